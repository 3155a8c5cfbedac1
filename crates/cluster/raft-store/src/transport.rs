//! The transport for Raft messages. The bytes are opaque to it, and no socket is opened here.

use bytes::Bytes;
use futures_util::future::BoxFuture;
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
    /// A query for the end of a member's committed log.
    LogStatus = 6,
    /// A request for a snapshot from a member that is not the leader.
    SnapshotWanted = 7,
    /// A request to write an import's rows ahead of its commit.
    PrepareCommit = 8,
    /// A query for what a member has, in order to resolve diverged histories.
    HistoryReport = 9,
}

/// The first protocol version with [`RpcKind::LogStatus`] and the calls after it.
pub(crate) const LOG_STATUS_MIN_PROTOCOL: u32 = 23;
/// The time added to a message's timeout for each of its bytes, assuming a link of 1 Mbit/s. Without it, a large
/// message could time out on every attempt.
const TIMEOUT_PER_BYTE: Duration = Duration::from_micros(8);
/// A longer message would delay heartbeats on a slow link.
const MAX_URGENT_MESSAGE_BYTES: usize = 64 << 10;

/// Which messages may wait for each other. Each class needs its own connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageClass {
    /// Heartbeats, votes and small changes.
    Urgent,
    /// Chunks of imports, and other large requests or batches of entries. Urgent entries may follow them in the log.
    Chunks,
    /// Snapshots, for which only their recipient waits.
    Snapshot,
}

impl MessageClass {
    /// The class of a message with entries or a request.
    pub(crate) const fn of(body: &Bytes, has_chunks: bool) -> Self {
        if has_chunks || body.len() > MAX_URGENT_MESSAGE_BYTES { Self::Chunks } else { Self::Urgent }
    }
}

/// Extends a timeout by the time that a slow link needs for the message.
pub(crate) fn extend_timeout(timeout: Duration, body: &Bytes) -> Duration {
    timeout + TIMEOUT_PER_BYTE * u32::try_from(body.len()).unwrap_or(u32::MAX)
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
            Self::LogStatus | Self::SnapshotWanted | Self::PrepareCommit | Self::HistoryReport => 0,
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
            6 => Some(Self::LogStatus),
            7 => Some(Self::SnapshotWanted),
            8 => Some(Self::PrepareCommit),
            9 => Some(Self::HistoryReport),
            _ => None,
        }
    }
}

/// A pending reply.
pub type ReplyFuture = Pin<Box<dyn Future<Output = Result<Bytes, UnreachableError>> + Send>>;

/// Carries Raft's messages to other nodes.
pub trait Transport: Send + Sync + 'static {
    /// Calls the node at `address` (gRPC host and port). The reply is empty if its release does not know the call.
    fn call(
        &self,
        to: NodeId,
        address: &str,
        call: RpcKind,
        class: MessageClass,
        body: Bytes,
        timeout: Duration,
    ) -> ReplyFuture;

    /// Waits until other nodes accept this node's calls.
    fn wait_until_ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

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
    fn call(&self, to: NodeId, _: &str, _: RpcKind, _: MessageClass, _: Bytes, _: Duration) -> ReplyFuture {
        Box::pin(
            async move { Err(UnreachableError(format!("node {to} cannot be reached: this node runs without a mesh"))) },
        )
    }
}
