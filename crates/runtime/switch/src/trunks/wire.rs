//! Inter-node messages about a trunk's limits.

use crate::cluster::{Cluster, WireFormat};
use ::trunk::quota::{QuotaLeaderReply, QuotaMemberRequest};
use mesh::MessageKind;
use placement::NodeId;
use proto::trunk_message::Content;
use proto::{QualityReport, ServiceRoute, TrunkMessage, WireConvert};
use routing::quality::QualityBucketStats;
use schema::Name;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// An inter-node message about a trunk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum TrunkMeshMessage {
    /// A request for channel or CPS quota, sent to the trunk's quota coordinator.
    Request {
        /// The trunk's name.
        trunk: Name,
        /// The sending node's request for quota.
        request: QuotaMemberRequest,
    },
    /// A reply from the trunk's quota coordinator, the node that allocates its channels and CPS.
    Reply {
        /// The trunk's name.
        trunk: Name,
        /// The quota coordinator's version of the cluster state (members and shards).
        version: u64,
        /// The quota coordinator's reply.
        reply: QuotaLeaderReply,
    },
    /// The service route, from the node that registered with the carrier. Requires protocol 4.
    ServiceRoute {
        /// The trunk's name.
        trunk: Name,
        /// The carrier's service route, if any.
        way: Option<Box<str>>,
        /// The server that accepted the registration.
        #[serde(skip)]
        server: Option<SocketAddr>,
        /// The node that has registered, and its listener.
        #[serde(skip)]
        source: Option<(NodeId, SocketAddr)>,
        /// The registered Contact URI.
        #[serde(skip)]
        contact: Option<Name>,
    },
    /// One node's trunk quality statistics. Requires protocol 5.
    Quality {
        /// The node that measured the statistics.
        node: u64,
        /// The node's trunk quality counts for the last few minutes.
        counts: Vec<QualityBucketStats>,
    },
    #[serde(skip)]
    Routes(proto::RouteReport),
}

impl TrunkMeshMessage {
    /// Sends the message at most once.
    pub(super) fn send_to(self, cluster: &Cluster, to: NodeId) {
        cluster.send_to_node(to, MessageKind::Trunk, self);
    }
}

impl WireFormat for TrunkMeshMessage {
    type Protobuf = TrunkMessage;

    fn has_legacy_form(&self) -> bool {
        match self {
            Self::Request { .. } | Self::Reply { .. } | Self::ServiceRoute { .. } | Self::Quality { .. } => true,
            Self::Routes(_) => false,
        }
    }

    fn into_protobuf(self) -> TrunkMessage {
        let message =
            |trunk: &str, content| TrunkMessage { trunk: trunk.to_owned(), content: Some(content), version: 0 };
        match self {
            Self::Request { trunk, request } => message(&trunk, Content::Request(request.into_wire())),
            Self::Reply { trunk, version, reply } => {
                TrunkMessage { version, ..message(&trunk, Content::Reply(reply.into_wire())) }
            }
            Self::ServiceRoute { trunk, way, server, source, contact } => {
                let route = way.map(String::from);
                let contact = contact.as_deref().map(String::from);
                let (node, listener) = source.map_or((0, None), |(node, listener)| (node, Some(listener.to_string())));
                let server = server.map(|server| server.to_string());
                message(&trunk, Content::ServiceRoute(ServiceRoute { route, server, node, listener, contact }))
            }
            Self::Routes(report) => message("", Content::Routes(report)),
            Self::Quality { node, counts } => {
                message("", Content::Quality(QualityReport { node, counts: counts.into_wire() }))
            }
        }
    }

    fn from_protobuf(TrunkMessage { trunk, content, version }: TrunkMessage) -> Option<Self> {
        let trunk = Name::from(trunk);
        Some(match content? {
            Content::Request(request) => Self::Request { trunk, request: WireConvert::from_wire(request)? },
            Content::Reply(reply) => Self::Reply { trunk, version, reply: WireConvert::from_wire(reply)? },
            Content::ServiceRoute(ServiceRoute { route, server, node, listener, contact }) => Self::ServiceRoute {
                trunk,
                contact: contact.map(Name::from),
                way: route.map(Box::from),
                server: server.and_then(|server| server.parse().ok()),
                source: listener.and_then(|listener| Some((node, listener.parse().ok()?))),
            },
            Content::Routes(report) => Self::Routes(report),
            Content::Quality(QualityReport { node, counts }) => {
                Self::Quality { node, counts: WireConvert::from_wire(counts)? }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn route_report_can_be_written_for_a_node_that_is_down() {
        let body = TrunkMeshMessage::Routes(proto::RouteReport::default()).encode(proto::BodyEncoding::Legacy);
        assert!(matches!(TrunkMeshMessage::decode(&body), Some(TrunkMeshMessage::Routes(_))));
    }

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<TrunkMeshMessage>(&[
            &[1, 0, 1, b't', 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 1, 11, 12, 13, 14, 15, 16],
            &[1, 1, 1, b't', 9, 1, 2, 3, 4, 0, 5, 6, 7, 1, 0, 8, 1, 0],
            &[1, 1, 1, b't', 9, 1, 2, 3, 4, 1, 0],
            &[1, 1, 1, b't', 9, 1, 2, 3, 4, 2, 5, 1, 0],
            &[1, 2, 1, b't', 1, 1, b'r'],
            &[1, 3, 2, 1, 1, b't', 2, b'4', b'4', 9, 1, 2, 3, 4, 5, 6, 7, 8],
        ]);
    }
}
