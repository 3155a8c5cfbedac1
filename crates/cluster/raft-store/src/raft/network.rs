//! Raft's messages to one other node, through the [`Transport`].

use super::machine::{SnapshotSource, on_blocking};
use super::messages::{self, RpcMessage, SnapshotChunk, SnapshotChunkReply, VoteOrPreVote};
use super::{EntryId, Types, Vote};
use crate::replica::{OutgoingSnapshot, ReceivedSnapshot, Replica, remove};
use crate::{RpcKind, Transport};
use bytes::Bytes;
use openraft::alias::SnapshotOf;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2, SnapshotMeta};
use placement::NodeId;
use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Minimum RPC timeout: a round trip between distant sites plus a sync.
const MIN_RPC_TIMEOUT: Duration = Duration::from_millis(600);
/// Timeout for a snapshot chunk. The last chunk is acknowledged only after the snapshot is installed.
const SNAPSHOT_CHUNK_TIMEOUT: Duration = Duration::from_secs(5);
const SNAPSHOT_INSTALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The time added to a Raft message's timeout for each of its bytes, assuming a link of 1 Mbit/s. Without it, a large
/// log entry could time out on every attempt and block all later ones.
const RPC_TIMEOUT_PER_BYTE: Duration = Duration::from_micros(8);
/// Snapshot chunk size in bytes.
const SNAPSHOT_CHUNK_BYTES: usize = 768 << 10;
/// How many times a snapshot chunk is retried before the transfer is abandoned.
const MAX_SNAPSHOT_CHUNK_RETRIES: u32 = 20;

/// The state shared by this node's Raft connections to all other nodes.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) me: NodeId,
    pub(super) replica: Arc<Replica>,
    pub(super) transport: Arc<dyn Transport>,
}

/// The Raft connection to one other node.
pub(super) struct PeerConnection {
    network: Network,
    to: NodeId,
    /// The node's address when it joined Raft.
    address: String,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = PeerConnection;

    async fn new_client(&mut self, target: NodeId, node: &BasicNode) -> PeerConnection {
        PeerConnection { network: self.clone(), to: target, address: node.addr.clone() }
    }
}

impl PeerConnection {
    /// The node's current address, which may change when it restarts.
    fn address(&self) -> String {
        let cluster = self.network.replica.publisher.cluster();
        let known = cluster.member(self.to).map(|member| member.mesh.to_string()).filter(|mesh| !mesh.is_empty());
        known.unwrap_or_else(|| self.address.clone())
    }

    async fn call<T: RpcMessage>(
        &self,
        call: RpcKind,
        message: impl RpcMessage,
        timeout: Duration,
    ) -> Result<T, PeerRpcError> {
        let encoding = call.encoding(self.network.transport.protocol(self.to));
        let body = messages::write(&message, encoding).map_err(|error| PeerRpcError::Malformed(error.to_string()))?;
        messages::read(self.exchange(call, body, timeout).await?).map_err(PeerRpcError::Malformed)
    }

    async fn exchange(&self, call: RpcKind, body: Bytes, timeout: Duration) -> Result<Bytes, PeerRpcError> {
        let timeout = timeout + RPC_TIMEOUT_PER_BYTE * u32::try_from(body.len()).unwrap_or(u32::MAX);
        let answer = self.network.transport.call(self.to, &self.address(), call, body, timeout);
        let answer = tokio::time::timeout(timeout, answer).await;
        let bytes = answer.map_err(|_| PeerRpcError::Unreachable(format!("node {} does not answer", self.to)))?;
        bytes.map_err(|unreachable| PeerRpcError::Unreachable(unreachable.0))
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        taken: &mut OutgoingSnapshot,
    ) -> Result<SnapshotResponse<Types>, PeerRpcError> {
        static NEXT_SNAPSHOT_TRANSFER_ID: AtomicU64 = AtomicU64::new(1);
        let number = NEXT_SNAPSHOT_TRANSFER_ID.fetch_add(1, Ordering::Relaxed);
        let last_log_id: Option<EntryId> = taken.applied;
        let meta = SnapshotMeta { last_log_id, last_membership: taken.members.clone() };
        let (mut offset, mut failures) = (0, 0);
        loop {
            let bytes = read_piece(taken, offset).map_err(|error| PeerRpcError::Malformed(error.to_string()))?;
            let last = offset + bytes.len() as u64 == taken.length;
            let (length, crc) = (taken.length, taken.crc);
            let piece = SnapshotChunk { vote, meta: meta.clone(), number, offset, length, crc, data: bytes.into() };
            let timeout = if last { SNAPSHOT_INSTALL_TIMEOUT } else { SNAPSHOT_CHUNK_TIMEOUT };
            match self.call(RpcKind::Snapshot, piece, timeout).await {
                Ok(SnapshotChunkReply::Done(response)) => return Ok(response),
                Ok(SnapshotChunkReply::From(next)) => (offset, failures) = (next.min(taken.length), 0),
                Err(fault) if failures >= MAX_SNAPSHOT_CHUNK_RETRIES => return Err(fault),
                Err(_) => {
                    failures += 1;
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
            }
        }
    }
}

fn read_piece(taken: &mut OutgoingSnapshot, offset: u64) -> std::io::Result<Vec<u8>> {
    let length =
        usize::try_from(taken.length.saturating_sub(offset)).unwrap_or(SNAPSHOT_CHUNK_BYTES).min(SNAPSHOT_CHUNK_BYTES);
    match &taken.body {
        ReceivedSnapshot::Bytes(bytes) => {
            let at = usize::try_from(offset).map_err(std::io::Error::other)?;
            Ok(bytes[at..at + length].to_vec())
        }
        ReceivedSnapshot::File(spool) => {
            let mut file = spool.open(offset)?;
            let mut piece = vec![0; length];
            file.read_exact(&mut piece)?;
            Ok(piece)
        }
    }
}

/// Why an RPC failed.
enum PeerRpcError {
    Unreachable(String),
    Malformed(String),
}

impl From<PeerRpcError> for RPCError<Types> {
    fn from(fault: PeerRpcError) -> Self {
        match fault {
            PeerRpcError::Unreachable(what) => Self::Unreachable(Unreachable::from_string(what)),
            PeerRpcError::Malformed(what) => Self::Network(NetworkError::from_string(what)),
        }
    }
}

impl From<PeerRpcError> for StreamingError<Types> {
    fn from(fault: PeerRpcError) -> Self {
        match fault {
            PeerRpcError::Unreachable(what) => Self::Unreachable(Unreachable::from_string(what)),
            PeerRpcError::Malformed(what) => Self::Network(NetworkError::from_string(what)),
        }
    }
}

impl RaftNetworkV2<Types> for PeerConnection {
    type SnapshotData = SnapshotSource;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        Ok(self.call(RpcKind::Append, rpc, option.hard_ttl().max(MIN_RPC_TIMEOUT)).await?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.call(RpcKind::Vote, VoteOrPreVote::Vote(rpc), option.hard_ttl()).await?)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.call(RpcKind::Vote, VoteOrPreVote::PreVote(rpc), option.hard_ttl()).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        _: SnapshotOf<Types, SnapshotSource>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        // Snapshot the current state, which is newer than Raft requested but equally valid.
        let replica = Arc::clone(&self.network.replica);
        let name = format!("to-{}", self.to);
        let job = move || replica.take_snapshot(&name);
        let taken = on_blocking(&self.network.replica, job).await;
        let mut taken = taken.map_err(|error| StreamingError::Network(NetworkError::from_string(error)))?;
        tracing::info!(to = self.to, bytes = taken.length, "tables: sending a snapshot");
        let result = tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, &mut taken) => sent.map_err(StreamingError::from),
        };
        if let ReceivedSnapshot::File(spool) = &taken.body {
            remove(&spool.path);
        }
        result
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        Ok(self.call(RpcKind::Transfer, rpc, option.hard_ttl()).await?)
    }

    fn backoff(&self) -> Option<Backoff> {
        // Retry often, so that a returning node catches up at once. An attempt costs only one message.
        Some(Backoff::new(std::iter::repeat(Duration::from_millis(200))))
    }
}

impl Network {
    pub(super) fn address_of(&self, node: NodeId, members: &super::Members) -> String {
        let cluster = self.replica.publisher.cluster();
        let known = cluster.member(node).map(|member| member.mesh.to_string()).filter(|mesh| !mesh.is_empty());
        known.or_else(|| members.get_node(&node).map(|node| node.addr.clone())).unwrap_or_default()
    }
}
