//! Messages that travel as the `body` of a frame in `mesh.proto`, after a byte that gives their encoding.

use crate::messages;
use bytes::Bytes;
use prost::Message;

/// The first byte of a body in protobuf.
const PROTOBUF_BODY_MARKER: u8 = 2;

/// The encoding of a body. A reply uses that of its request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyEncoding {
    /// An envelope of [`legacy`](crate::legacy), which nodes of every release read.
    Legacy,
    /// A [`FrameBody`]. Since protocol 14.
    Protobuf,
}

impl BodyEncoding {
    /// The encoding of a received body.
    #[must_use]
    pub fn of(body: &[u8]) -> Self {
        if body.first() == Some(&PROTOBUF_BODY_MARKER) { Self::Protobuf } else { Self::Legacy }
    }
}

/// A message that is sent as a body.
pub trait FrameBody: Sized {
    /// Encodes the body.
    fn to_body(&self) -> Bytes;

    /// Decodes a body; `None` if it is malformed or has another encoding.
    fn from_body(body: &[u8]) -> Option<Self>;
}

// With a blanket implementation, prost's generic code would be compiled in the optimised crates that use it.
macro_rules! bodies {
    ($($message:ident),*) => {$(
        impl FrameBody for messages::$message {
            fn to_body(&self) -> Bytes {
                let mut body = Vec::with_capacity(1 + self.encoded_len());
                body.push(PROTOBUF_BODY_MARKER);
                self.encode(&mut body).expect("a vector grows");
                body.into()
            }

            fn from_body(body: &[u8]) -> Option<Self> {
                Message::decode(body.strip_prefix(&[PROTOBUF_BODY_MARKER])?).ok()
            }
        }
    )*};
}

bodies!(TrunkMessage, RegistrarMessage, AorCopies, CdrLogMessage, ReplicaPosition, RecalledRows, TakeoverClaims);
bodies!(AppendRequest, AppendReply, VoteRequest, VoteReply, SnapshotRequest, SnapshotReply);
bodies!(LogStatusRequest, LogStatusReply, SnapshotWantedRequest, PrepareCommitRequest, RaftAccepted);
bodies!(HistoryReportRequest, HistoryReportReply);
bodies!(VisitMessage, VisitStatus);
bodies!(TransferLeaderRequest, TransferLeaderReply, LeaderRequest, LeaderReply);
bodies!(ForwardedSip, AuthEvents, ReachMessage, TakeoverMessage, CallIds, KnownCalls, CallHoldings, TakenInvites);
bodies!(
    FindDeliveredCall,
    DeliveredCall,
    WatchedUsers,
    BusyUsers,
    EventRecords,
    CountDependentCalls,
    DependentCalls,
    BridgeMessage,
    EmergencyCallbacks
);
