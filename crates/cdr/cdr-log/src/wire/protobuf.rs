//! The messages about CDRs as those of `cdrs.proto`.

use super::{InterNodeMessage, ReplicaRowPage, ReplicaVersion, ReplicationBatch, WireFormat};
use crate::cluster::TakeoverClaims;
use crate::op::KeyValueOp;
use bytes::Bytes;
use proto::cdr_log_message::Content;
use proto::{
    CallIds, CdrLogChange, CdrLogMessage, FrameBody as _, RecallRows, RecalledRows, ReplicaPosition, WireConvert,
};

proto::convert!(ReplicaVersion, ReplicaMark);
proto::convert!(ReplicaRowPage, ReplicaPage);
proto::convert!(ReplicationBatch, CdrLogBatch);

impl WireConvert<CdrLogChange> for KeyValueOp {
    fn into_wire(self) -> CdrLogChange {
        match self {
            Self::Put(key, value) => CdrLogChange { key: key.into(), value: Some(value.into()), end: None },
            Self::Delete(key) => CdrLogChange { key: key.into(), value: None, end: None },
            Self::DeleteRange(key, end) => CdrLogChange { key: key.into(), value: None, end: Some(end.into()) },
        }
    }

    fn from_wire(CdrLogChange { key, value, end }: CdrLogChange) -> Option<Self> {
        match (value, end) {
            (Some(value), None) => Some(Self::Put(key.into(), value.into())),
            (None, None) => Some(Self::Delete(key.into())),
            (None, Some(end)) => Some(Self::DeleteRange(key.into(), end.into())),
            (Some(_), Some(_)) => None,
        }
    }
}

impl WireFormat for InterNodeMessage {
    fn into_protobuf(self) -> Bytes {
        let content = match self {
            Self::Part(part) => Content::Batch(part.into_wire()),
            Self::LetGo(mark) => Content::Release(mark.into_wire()),
            Self::ReplicaPosition { node } => Content::Position(node),
            Self::FormerReplicaPosition { node } => Content::FormerPosition(node),
            Self::Where { calls } => Content::Claims(CallIds { calls: calls.into_wire() }),
            Self::Mine { incarnation, after, from } => {
                Content::Recall(RecallRows { incarnation, after, from: from.into() })
            }
        };
        CdrLogMessage { content: Some(content) }.to_body()
    }

    fn from_protobuf(body: &[u8]) -> Option<Self> {
        Some(match CdrLogMessage::from_body(body)?.content? {
            Content::Batch(batch) => Self::Part(WireConvert::from_wire(batch)?),
            Content::Release(mark) => Self::LetGo(WireConvert::from_wire(mark)?),
            Content::Position(node) => Self::ReplicaPosition { node },
            Content::FormerPosition(node) => Self::FormerReplicaPosition { node },
            Content::Claims(CallIds { calls }) => Self::Where { calls: WireConvert::from_wire(calls)? },
            Content::Recall(RecallRows { incarnation, after, from }) => {
                Self::Mine { incarnation, after, from: from.into() }
            }
        })
    }
}

impl WireFormat for Option<ReplicaVersion> {
    fn into_protobuf(self) -> Bytes {
        ReplicaPosition { mark: self.into_wire() }.to_body()
    }

    fn from_protobuf(body: &[u8]) -> Option<Self> {
        WireConvert::from_wire(ReplicaPosition::from_body(body)?.mark)
    }
}

impl WireFormat for Option<ReplicaRowPage> {
    fn into_protobuf(self) -> Bytes {
        RecalledRows { page: self.into_wire() }.to_body()
    }

    fn from_protobuf(body: &[u8]) -> Option<Self> {
        WireConvert::from_wire(RecalledRows::from_body(body)?.page)
    }
}

impl WireFormat for TakeoverClaims {
    fn into_protobuf(self) -> Bytes {
        proto::TakeoverClaims {
            taken: self.taken.into_wire(),
            undecided: self.undecided.into_wire(),
            merge: self.merge.into_wire(),
        }
        .to_body()
    }

    fn from_protobuf(body: &[u8]) -> Option<Self> {
        let claims = proto::TakeoverClaims::from_body(body)?;
        Some(Self {
            taken: WireConvert::from_wire(claims.taken)?,
            undecided: WireConvert::from_wire(claims.undecided)?,
            merge: WireConvert::from_wire(claims.merge)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{decode, encode, reencode_for};
    use super::*;
    use proto::BodyEncoding;

    fn check<T: WireFormat>(released: &[u8]) {
        let protobuf = encode(decode::<T>(released).unwrap(), BodyEncoding::Protobuf);
        assert_eq!(encode(decode::<T>(&protobuf).unwrap(), BodyEncoding::Legacy), released);
    }

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        check::<InterNodeMessage>(&[1, 0, 1, 2, 3, 1, 4, 5, 4, 0, 1, 6, 1, 7, 0, 1, 6, 0, 1, 1, 8, 2, 1, 8, 1, 9]);
        check::<InterNodeMessage>(&[1, 1, 1, 2, 3, 1]);
        check::<InterNodeMessage>(&[1, 2, 7]);
        check::<InterNodeMessage>(&[1, 3, 1, 1, 2, 3]);
        check::<InterNodeMessage>(&[1, 4, 1, 2, 1, b'o']);
        check::<InterNodeMessage>(&[1, 5, 7]);
        check::<Option<ReplicaVersion>>(&[1, 0]);
        check::<Option<ReplicaVersion>>(&[1, 1, 0, 0, 0, 0]);
        check::<Option<ReplicaRowPage>>(&[1, 0]);
        check::<Option<ReplicaRowPage>>(&[1, 1, 9, 1, 0, 1, 6, 1, 7, 1, 1, 8]);
        check::<TakeoverClaims>(&[1, 1, 1, 2, 3, 1, 4, 5, 6]);
    }

    #[test]
    fn a_repeated_message_is_readable_by_a_downgraded_node() {
        let sent = InterNodeMessage::ReplicaPosition { node: 7 }.encode(BodyEncoding::Protobuf);
        assert_eq!(*reencode_for(&sent, BodyEncoding::Legacy), [1, 2, 7]);
    }
}
