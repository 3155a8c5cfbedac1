//! The messages of replication and takeover as those of `takeover.proto`.

use super::{
    LocateCallsReply, NodeIncarnation, PartyFailoverSample, RefusedCheckpointsReply, ReplicaUpdate, ReplicaUpdateKind,
    ReplicationMessage, TakenOverInvites, TakeoverClaimsReply, TimedReplicationMessage,
};
use crate::cluster::WireFormat;
use proto::call_update::Content as Update;
use proto::takeover_message::Content;
use proto::{
    CallCheckpoint, CallIds, CallUpdate, CallUpdates, FencedCall, FindCalls, LocateCalls, SecondaryCheckpoint,
    WireConvert,
};

proto::convert!(TakeoverClaimsReply, KnownCalls);
proto::convert!(PartyFailoverSample, PartyCensus);
proto::convert!(TakenOverInvites, TakenInvites);
proto::convert!(super::CompressedCheckpoint, CompressedCheckpoint);
proto::convert!(NodeIncarnation, NodeIncarnation);

impl WireFormat for ReplicationMessage {
    type Protobuf = proto::TakeoverMessage;

    fn has_legacy_form(&self) -> bool {
        match self {
            Self::Keep { .. }
            | Self::Inherit { .. }
            | Self::Hand { .. }
            | Self::Over { .. }
            | Self::Ask { .. }
            | Self::Substitute { .. }
            | Self::Locate { .. }
            | Self::FindInvites { .. } => true,
        }
    }

    fn into_protobuf(self) -> Self::Protobuf {
        let updates = |owner: NodeIncarnation, pieces: Vec<ReplicaUpdate>| CallUpdates {
            owner: owner.into_wire(),
            updates: pieces.into_wire(),
        };
        let content = match self {
            Self::Keep { incarnation, pieces } => Content::Keep(updates(incarnation, pieces)),
            Self::Inherit { incarnation, pieces } => Content::Inherit(updates(incarnation, pieces)),
            Self::Hand { incarnation, pieces } => Content::HandOver(updates(incarnation, pieces)),
            Self::Substitute { incarnation, pieces } => Content::Substitute(updates(incarnation, pieces)),
            Self::FindInvites { incarnation } => Content::FindInvites(incarnation.into_wire()),
            Self::Over { calls } => Content::Ended(CallIds { calls: calls.into_wire() }),
            Self::Ask { incarnation, calls } => {
                Content::Find(FindCalls { sender: incarnation.into_wire(), calls: calls.into_wire() })
            }
            Self::Locate { incarnation, calls } => {
                let calls = calls.into_iter().map(|(call, takeovers)| FencedCall { call: call.into_wire(), takeovers });
                Content::Locate(LocateCalls { sender: incarnation.into_wire(), calls: calls.collect() })
            }
        };
        proto::TakeoverMessage { content: Some(content), times: None }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        let read = |CallUpdates { owner, updates }, variant: fn(NodeIncarnation, Vec<ReplicaUpdate>) -> Self| {
            Some(variant(WireConvert::from_wire(owner)?, WireConvert::from_wire(updates)?))
        };
        Some(match message.content? {
            Content::Keep(updates) => read(updates, |incarnation, pieces| Self::Keep { incarnation, pieces })?,
            Content::Inherit(updates) => read(updates, |incarnation, pieces| Self::Inherit { incarnation, pieces })?,
            Content::HandOver(updates) => read(updates, |incarnation, pieces| Self::Hand { incarnation, pieces })?,
            Content::Substitute(updates) => {
                read(updates, |incarnation, pieces| Self::Substitute { incarnation, pieces })?
            }
            Content::FindInvites(sender) => Self::FindInvites { incarnation: WireConvert::from_wire(sender)? },
            Content::Ended(CallIds { calls }) => Self::Over { calls: WireConvert::from_wire(calls)? },
            Content::Find(FindCalls { sender, calls }) => {
                Self::Ask { incarnation: WireConvert::from_wire(sender)?, calls: WireConvert::from_wire(calls)? }
            }
            Content::Locate(LocateCalls { sender, calls }) => {
                let calls = calls.into_iter().map(|it| Some((::call::CallId::from_wire(it.call)?, it.takeovers)));
                Self::Locate { incarnation: WireConvert::from_wire(sender)?, calls: calls.collect::<Option<_>>()? }
            }
        })
    }
}

impl WireFormat for TimedReplicationMessage {
    type Protobuf = proto::TakeoverMessage;

    fn has_legacy_form(&self) -> bool {
        self.message.has_legacy_form()
    }

    fn into_protobuf(self) -> Self::Protobuf {
        proto::TakeoverMessage { times: self.times, ..self.message.into_protobuf() }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self { times: message.times, message: ReplicationMessage::from_protobuf(message)? })
    }
}

impl WireConvert<CallUpdate> for ReplicaUpdate {
    fn into_wire(self) -> CallUpdate {
        let content = match self.what {
            ReplicaUpdateKind::State { number, age_ms, silent_ms, bytes: state } => {
                Update::Checkpoint(CallCheckpoint { number, age_ms, silent_ms, state })
            }
            ReplicaUpdateKind::Alive => Update::Alive(true),
            ReplicaUpdateKind::Forget => Update::Alive(false),
            ReplicaUpdateKind::Second { first: standby, number, age_ms, bytes: state } => {
                Update::Secondary(SecondaryCheckpoint { standby, number, age_ms, state })
            }
            ReplicaUpdateKind::Acknowledged { number } => Update::Acknowledged(number),
            ReplicaUpdateKind::Compressed(checkpoint) => Update::Compressed(checkpoint.into_wire()),
        };
        CallUpdate { call: self.call.into_wire(), content: Some(content) }
    }

    fn from_wire(update: CallUpdate) -> Option<Self> {
        let what = match update.content? {
            Update::Checkpoint(CallCheckpoint { number, age_ms, silent_ms, state }) => {
                ReplicaUpdateKind::State { number, age_ms, silent_ms, bytes: state }
            }
            Update::Alive(true) => ReplicaUpdateKind::Alive,
            Update::Alive(false) => ReplicaUpdateKind::Forget,
            Update::Secondary(SecondaryCheckpoint { standby, number, age_ms, state }) => {
                ReplicaUpdateKind::Second { first: standby, number, age_ms, bytes: state }
            }
            Update::Acknowledged(number) => ReplicaUpdateKind::Acknowledged { number },
            Update::Compressed(checkpoint) => ReplicaUpdateKind::Compressed(WireConvert::from_wire(checkpoint)?),
        };
        Some(Self { call: WireConvert::from_wire(update.call)?, what })
    }
}

impl WireFormat for RefusedCheckpointsReply {
    type Protobuf = CallIds;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        CallIds { calls: self.not.into_wire() }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self { not: WireConvert::from_wire(message.calls)? })
    }
}

impl WireFormat for TakeoverClaimsReply {
    type Protobuf = proto::KnownCalls;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        self.into_wire()
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Self::from_wire(message)
    }
}

impl WireFormat for TakenOverInvites {
    type Protobuf = proto::TakenInvites;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        self.into_wire()
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Self::from_wire(message)
    }
}

impl WireFormat for LocateCallsReply {
    type Protobuf = proto::CallHoldings;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        proto::CallHoldings { calls: self.0.into_wire() }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self(WireConvert::from_wire(message.calls)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<TimedReplicationMessage>(&[
            &[1, 0, 4, 5, 2, 1, 2, 3, 0, 7, 8, 9, 1, 99, 1, 2, 3, 3, 6, 7, 8, 1, 99],
            &[1, 1, 4, 5, 1, 1, 2, 3, 1],
            &[1, 2, 4, 5, 1, 1, 2, 3, 2],
            &[1, 3, 1, 1, 2, 3],
            &[1, 4, 4, 5, 1, 1, 2, 3],
            &[1, 5, 4, 5, 1, 1, 2, 3, 4, 10],
            &[1, 6, 4, 5, 1, 1, 2, 3, 7],
        ]);
        assert_compatible::<RefusedCheckpointsReply>(&[&[1, 0], &[1, 1, 1, 2, 3]]);
        assert_compatible::<TakeoverClaimsReply>(&[&[1, 1, 1, 2, 3, 1, 4, 5, 6, 1]]);
        assert_compatible::<LocateCallsReply>(&[&[1, 6, 0, 1, 2, 3, 7, 8, 4, 5]]);
    }
}
