//! The transport for Raft messages. The bytes are opaque to it, and no socket is opened here.

use bytes::Bytes;
use placement::NodeId;
use proto::BodyEncoding;
use std::pin::Pin;
use std::time::Duration;

/// The RPC type. The discriminant is its wire code and must never change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
#[repr(u8)]
pub enum RpcKind {
    /// Entries of the log, or a heartbeat.
    Append = 1,
    /// A vote or pre-vote request.
    Vote = 2,
    /// A snapshot chunk.
    Snapshot = 3,
    /// A leadership transfer.
    Transfer = 4,
    /// A request forwarded to the leader.
    Forward = 5,
}

impl RpcKind {
    /// The wire code.
    #[must_use]
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// The newest encoding of this RPC that a node of a protocol version reads.
    pub(crate) const fn encoding(self, protocol: u32) -> BodyEncoding {
        let since = match self {
            Self::Append | Self::Vote | Self::Snapshot => 14,
            Self::Transfer | Self::Forward => 16,
        };
        if protocol >= since { BodyEncoding::Protobuf } else { BodyEncoding::Legacy }
    }

    /// The RPC type for a wire code; `None` if this version does not know it.
    #[must_use]
    pub const fn of_code(code: u8) -> Option<Self> {
        match code {
            1 => Some(Self::Append),
            2 => Some(Self::Vote),
            3 => Some(Self::Snapshot),
            4 => Some(Self::Transfer),
            5 => Some(Self::Forward),
            _ => None,
        }
    }
}

/// A pending reply.
pub type ReplyFuture = Pin<Box<dyn Future<Output = Result<Bytes, UnreachableError>> + Send>>;

/// Carries Raft's messages to other nodes.
pub trait Transport: Send + Sync + 'static {
    /// Calls the node at `address` (gRPC host and port), with timeout `timeout`.
    fn call(&self, to: NodeId, address: &str, call: RpcKind, body: Bytes, timeout: Duration) -> ReplyFuture;

    /// The protocol version of the link to a node; 0 while it is down. It must not be taken from the tables, because a
    /// downgraded node needs Raft to record its version there.
    fn protocol(&self, _to: NodeId) -> u32 {
        0
    }
}

/// Why a node could not be reached.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnreachableError(pub String);

/// The transport of a standalone node. Every call fails.
#[derive(Clone, Copy, Debug, Default)]
pub struct StandaloneTransport;

impl Transport for StandaloneTransport {
    fn call(&self, to: NodeId, _: &str, _: RpcKind, _: Bytes, _: Duration) -> ReplyFuture {
        Box::pin(
            async move { Err(UnreachableError(format!("node {to} cannot be reached: this node runs without a mesh"))) },
        )
    }
}
