//! Raft's messages to one other node, through the [`Transport`].

pub(super) mod snapshot_sender;

use super::machine::SnapshotSource;
use super::messages::{self, AppendReply, Candidacy, RpcMessage, VoteOrPreVote};
use super::{Entry, Types, Vote};
use crate::command::Command;
use crate::replica::Replica;
use crate::transport::extend_timeout;
use crate::{MessageClass, RpcKind, Transport};
use bytes::Bytes;
use openraft::alias::SnapshotOf;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{BasicNode, EntryPayload, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use placement::NodeId;
use std::sync::Arc;
use std::time::Duration;

/// Minimum RPC timeout: a round trip between distant sites plus a sync.
const MIN_RPC_TIMEOUT: Duration = Duration::from_millis(600);
/// The same for chunks of an import. Repeating them while TCP recovers from a loss would only add to the backlog.
const MIN_CHUNKS_RPC_TIMEOUT: Duration = Duration::from_secs(3);

/// The state shared by this node's Raft connections to all other nodes.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) me: NodeId,
    pub(super) replica: Arc<Replica>,
    pub(super) transport: Arc<dyn Transport>,
}

/// The Raft connection to one other node.
pub(super) struct PeerConnection {
    pub(super) network: Network,
    pub(super) to: NodeId,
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

    /// Sends a small message.
    async fn call<T: RpcMessage>(
        &self,
        call: RpcKind,
        message: impl RpcMessage,
        timeout: Duration,
    ) -> Result<T, PeerRpcError> {
        let body = self.encode(call, &message)?;
        decode(self.exchange(call, MessageClass::Urgent, body, timeout).await?)
    }

    pub(super) fn encode(&self, call: RpcKind, message: &impl RpcMessage) -> Result<Bytes, PeerRpcError> {
        let encoding = call.encoding(self.network.transport.protocol(self.to));
        messages::write(message, encoding).map_err(|error| PeerRpcError::Malformed(error.to_string()))
    }

    pub(super) async fn exchange(
        &self,
        call: RpcKind,
        class: MessageClass,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, PeerRpcError> {
        let timeout = extend_timeout(timeout, &body);
        let answer = self.network.transport.call(self.to, &self.address(), call, class, body, timeout);
        let answer = tokio::time::timeout(timeout, answer).await;
        let bytes = answer.map_err(|_| PeerRpcError::Unreachable(format!("node {} does not answer", self.to)))?;
        bytes.map_err(|unreachable| PeerRpcError::Unreachable(unreachable.0))
    }
}

pub(super) fn decode<T: RpcMessage>(reply: Bytes) -> Result<T, PeerRpcError> {
    messages::read(reply).map_err(PeerRpcError::Malformed)
}

/// Why an RPC failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum PeerRpcError {
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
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
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let is_chunk = |entry: &Entry| matches!(entry.payload, EntryPayload::Normal(Command::Stage { .. }));
        let body = self.encode(RpcKind::Append, &rpc)?;
        let class = MessageClass::of(&body, rpc.entries.iter().any(is_chunk));
        let least = if class == MessageClass::Urgent { MIN_RPC_TIMEOUT } else { MIN_CHUNKS_RPC_TIMEOUT };
        let reply: AppendReply =
            decode(self.exchange(RpcKind::Append, class, body, option.hard_ttl().max(least)).await?)?;
        Ok(reply.into_result(&rpc).map_err(PeerRpcError::Malformed)?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let message = VoteOrPreVote::Vote(Candidacy::from_request(&rpc));
        Ok(self.call(RpcKind::Vote, message, option.hard_ttl()).await?)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let message = VoteOrPreVote::PreVote(Candidacy::from_request(&rpc));
        Ok(self.call(RpcKind::Vote, message, option.hard_ttl()).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        _: SnapshotOf<Types, SnapshotSource>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        // Snapshot the current state, which is newer than Raft requested but equally valid.
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = snapshot_sender::send(self, vote) => sent.map_err(StreamingError::from),
        }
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
    /// A connection to a member, at its address in the tables.
    pub(super) fn connect(&self, to: NodeId) -> PeerConnection {
        PeerConnection { network: self.clone(), to, address: String::new() }
    }

    pub(super) fn address_of(&self, node: NodeId, members: &super::Members) -> String {
        let cluster = self.replica.publisher.cluster();
        let known = cluster.member(node).map(|member| member.mesh.to_string()).filter(|mesh| !mesh.is_empty());
        known.or_else(|| members.get_node(&node).map(|node| node.addr.clone())).unwrap_or_default()
    }
}
