//! The rows that nodes send to each other. A new field also needs a line in `proto/tandem/v1`.

proto::convert!(crate::Actor, ActorStatus);
proto::convert!(crate::Call, Call);
proto::convert!(crate::Delivery, Delivery);
proto::convert!(crate::DeliveryFilter, DeliveryFilter);
proto::convert!(crate::Finding, DoctorFinding);
proto::convert!(crate::Gateway, Gateway);
proto::convert!(crate::GatewaySite, GatewaySite);
proto::convert!(crate::MediaSide, MediaSide);
proto::convert!(crate::Missing, MissingNode);
proto::convert!(crate::Move, CallMove);
proto::convert!(crate::Node, NodeStatus);
proto::convert!(crate::Registration, Registration);
proto::convert!(crate::RejectedSource, RejectedSource);
proto::convert!(crate::Share, TrunkUsage);
proto::convert!(crate::TraceStep, TraceStep);
proto::convert!(crate::Traffic, TrunkTraffic);
proto::convert!(crate::Trunk, Trunk);
