//! The mesh's public handle.

use crate::core::{JoinPhase, SharedState};
use crate::link::{MessageRouting, PeerLink};
use crate::message::MAX_BODY_BYTES;
use crate::proto::Forwarding;
use crate::queue::{self, MESSAGE_QUEUE_LIMIT};
use crate::routes::PeerRoute;
use crate::status::Peer;
use crate::{Error, NodeMessage, ReplySender, RpcResult, rpc, streamed_rpc};
use ::proto::GrpcMethod;
use bytes::Bytes;
use placement::{Cluster, NodeId};
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Provides cluster state and sends messages to other nodes. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    core: Arc<SharedState>,
}

impl Handle {
    pub(crate) const fn new(core: Arc<SharedState>) -> Self {
        Self { core }
    }

    pub(crate) const fn core(&self) -> &Arc<SharedState> {
        &self.core
    }

    /// Waits until this node is an active member: it has founded, joined or rejoined the cluster.
    ///
    /// # Errors
    /// Returns [`Error::NotTaken`] if it never will be, or [`Error::Stopped`].
    pub async fn entered(&self) -> Result<(), Error> {
        let mut phase = self.core.phase.subscribe();
        let phase = phase.wait_for(|phase| !matches!(phase, JoinPhase::Entering)).await.map_err(|_| Error::Stopped)?;
        match &*phase {
            JoinPhase::Out(error) => Err(error.clone()),
            JoinPhase::In | JoinPhase::Entering => Ok(()),
        }
    }

    /// Waits until the cluster permanently rejects this node, which must then shut down.
    pub async fn expelled(&self) -> Error {
        let mut phase = self.core.phase.subscribe();
        let phase = phase.wait_for(|phase| matches!(phase, JoinPhase::Out(_))).await;
        match phase.as_deref() {
            Ok(JoinPhase::Out(error)) => error.clone(),
            Ok(JoinPhase::In | JoinPhase::Entering) | Err(_) => Error::Stopped,
        }
    }

    /// Why the cluster has permanently rejected this node, if it has.
    #[must_use]
    pub fn refusal(&self) -> Option<Error> {
        match &*self.core.phase.borrow() {
            JoinPhase::Out(error) => Some(error.clone()),
            JoinPhase::In | JoinPhase::Entering => None,
        }
    }

    /// This node's ID; 0 until it is known.
    #[must_use]
    pub fn me(&self) -> NodeId {
        self.core.connections.node()
    }

    /// This node's incarnation, which identifies its current period of membership; 0 until it has started.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.core.connections.incarnation()
    }

    /// The members and the owners of the shards, as this node knows them. Never waits.
    #[must_use]
    pub fn cluster(&self) -> Arc<Cluster> {
        self.core.tables.cluster()
    }

    /// Whether this node holds its lease: the Raft leader's time-limited permission to serve the shards (partitions of
    /// calls and registrations) that it owns. `now` must come from [`crate::Options::clock`].
    #[must_use]
    pub fn holds_lease(&self, now: Instant) -> bool {
        !self.lease_remaining(now).is_zero()
    }

    /// The measured loss and bandwidth of the link to a member.
    #[must_use]
    pub fn link_quality(&self, node: NodeId) -> crate::LinkQuality {
        self.core.connections.meter(node).read()
    }

    /// The time until the lease expires, unless it is renewed.
    #[must_use]
    pub fn lease_remaining(&self, now: Instant) -> Duration {
        // A node that is resynchronising its tables must not act as an owner, whatever it was granted.
        if self.core.tables.is_whole() { self.core.status.lease_until().since(now) } else { Duration::ZERO }
    }

    /// Whether this node's tables match the cluster's, as far as it knows. Otherwise no decision may be based on them.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.core.tables.is_whole()
    }

    /// The owner of a shard.
    #[must_use]
    pub fn owner(&self, shard: u16) -> Option<NodeId> {
        self.core.tables.cluster().shard(shard).owner
    }

    /// Whether this node may serve a shard: it is the owner, holds its lease, and no previous owner can still be
    /// serving it.
    #[must_use]
    pub fn acts_for(&self, shard: u16, now: Instant) -> bool {
        self.core.status.acts_for(shard, now, self.holds_lease(now))
    }

    /// All shards for which [`Handle::acts_for`] is true.
    #[must_use]
    pub fn acting(&self, now: Instant) -> Vec<u16> {
        if self.holds_lease(now) { self.core.status.acting(now) } else { Vec::new() }
    }

    /// Whether a node is reachable, directly or through a third node. Always true for this node.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        node == self.me() || self.core.status.peers().iter().any(|peer| peer.id == node && peer.is_up())
    }

    /// How long ago a node sent a message, given its incarnation and its [`crate::Options::clock`] at that moment. The
    /// result may omit the link's usual latency, and is zero without a recent heartbeat of that incarnation.
    #[must_use]
    pub fn transit_time(&self, from: NodeId, incarnation: u64, sent: Instant) -> Duration {
        self.core.transit.lock().since(self.core.now(), from, incarnation, sent)
    }

    /// The other members, as this node sees them.
    #[must_use]
    pub fn peers(&self) -> Vec<Peer> {
        self.core.status.peers().to_vec()
    }

    /// Sends a message at most once, without waiting. A message to this node is delivered immediately.
    ///
    /// # Errors
    /// Returns [`Error::Full`], [`Error::Unreachable`] or [`Error::TooLarge`] if it was not sent.
    pub fn cast(&self, to: NodeId, message: NodeMessage) -> Result<(), Error> {
        check(&message)?;
        if to == self.me() {
            self.core.receiver.receive(to, message, None);
            return Ok(());
        }
        let (link, envelope) = self.route(to, Duration::ZERO)?;
        link.cast(envelope, message.kind.code(), message.body)
    }

    /// Whether [`Handle::cast`] has an open stream to another node. A linked peer has none while that stream reconnects.
    #[must_use]
    pub fn can_cast(&self, to: NodeId) -> bool {
        self.route(to, Duration::ZERO).is_ok_and(|(link, _)| link.has_parcel_stream())
    }

    /// Sends a request at most once and waits for the response. The target may be this node.
    ///
    /// # Errors
    /// As [`Handle::cast`], or [`Error::Refused`]. [`Error::TimedOut`] and [`Error::Unreachable`] can also occur after
    /// the request was sent.
    pub async fn ask(&self, to: NodeId, message: NodeMessage, timeout: Duration) -> Result<Bytes, Error> {
        check(&message)?;
        if to == self.me() {
            return self.ask_here(message, timeout).await;
        }
        let (link, envelope) = self.route(to, timeout)?;
        link.ask(envelope, message.kind.code(), message.body)?.answer(timeout).await
    }

    /// Whether [`Handle::call`] can reach a node: the link is up, and neither the node nor one that forwards to it is
    /// of an older release.
    #[must_use]
    pub fn has_rpcs(&self, to: NodeId) -> bool {
        let is_upgraded = || self.cluster().member(to).is_some_and(|member| member.protocol >= rpc::RPC_MIN_PROTOCOL);
        let is_usable = |(link, _): (Arc<PeerLink>, MessageRouting)| {
            link.protocol() >= rpc::RPC_MIN_PROTOCOL && (link.node == to || is_upgraded())
        };
        to == self.me() || self.route(to, Duration::ZERO).is_ok_and(is_usable)
    }

    /// Whether a node is known to run a release that reads only the legacy encoding of message bodies. A node of unknown
    /// version is not: an old one rejects a newer encoding, whereas a new one would accept the old and miss its fields.
    #[must_use]
    pub fn needs_legacy_bodies(&self, to: NodeId) -> bool {
        (1..rpc::RPC_MIN_PROTOCOL).contains(&self.protocol_of(to))
    }

    /// Calls a gRPC method at most once, with its encoded request. The target may be this node.
    ///
    /// # Errors
    /// Returns [`Error::Full`] if the request was not sent. After [`Error::TimedOut`] or [`Error::Unreachable`], it may
    /// still be processed.
    pub async fn call(
        &self,
        to: NodeId,
        method: GrpcMethod,
        request: Bytes,
        timeout: Duration,
    ) -> Result<RpcResult, Error> {
        if to == self.me() {
            let result = tokio::time::timeout(timeout, self.core.deliver_rpc(method, request)).await;
            return result.map_err(|_| Error::TimedOut(to));
        }
        let (link, envelope) = self.route(to, timeout)?;
        rpc::send(&self.core, &link, envelope, (method, request), timeout)?.await
    }

    /// Like [`Handle::call`], but in the stream that carries the calls' messages, if the node accepts that. It is for
    /// frequent requests and replies of at most a few tens of kilobytes.
    ///
    /// # Errors
    /// As [`Handle::ask`].
    pub async fn call_on_stream(
        &self,
        to: NodeId,
        method: GrpcMethod,
        request: Bytes,
        timeout: Duration,
    ) -> Result<RpcResult, Error> {
        if to == self.me() || self.protocol_of(to) < rpc::STREAMED_RPC_MIN_PROTOCOL {
            return self.call(to, method, request, timeout).await;
        }
        let answer = self.ask(to, streamed_rpc::encode_request(method, request), timeout).await?;
        streamed_rpc::decode_reply(answer).ok_or(Error::Refused(to))
    }

    /// The protocol version of another node: that of the direct link, or else the one that it has recorded.
    #[must_use]
    pub fn protocol_of(&self, node: NodeId) -> u32 {
        match self.core.link(node).map(|link| link.protocol()) {
            Some(0) | None => self.cluster().member(node).map_or(0, |member| member.protocol),
            Some(protocol) => protocol,
        }
    }

    /// A counter that increases with every change of members, shards, liveness, the lease or the shards that this node
    /// acts for.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.core.status.watch()
    }

    /// The link to send a message on: the direct one, or the one to the forwarding node.
    fn route(&self, to: NodeId, timeout: Duration) -> Result<(Arc<PeerLink>, MessageRouting), Error> {
        let PeerRoute { via, generation } = self.core.routes.load().get(&to).copied().unwrap_or_default();
        let forwarding = via.map(|_| {
            let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
            Forwarding { from: self.me(), incarnation: self.incarnation(), to, timeout_ms }
        });
        let link = self.core.link(via.unwrap_or(to)).ok_or(Error::Unreachable(to))?;
        Ok((link, MessageRouting { generation, forwarding }))
    }

    async fn ask_here(&self, message: NodeMessage, timeout: Duration) -> Result<Bytes, Error> {
        let me = self.me();
        let (replies, mut answers) = queue::queue(MESSAGE_QUEUE_LIMIT);
        self.core.receiver.receive(me, message, Some(ReplySender::new(0, replies)));
        let answered = tokio::time::timeout(timeout, answers.next()).await;
        let answer = answered.map_err(|_| Error::TimedOut(me))?.and_then(|reply| reply.frame);
        match answer {
            Some(crate::proto::parcel_reply::Frame::Answer(answer)) if !answer.refused => Ok(answer.body),
            Some(_) | None => Err(Error::Refused(me)),
        }
    }
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handle").field("me", &self.core.connections.me()).finish_non_exhaustive()
    }
}

fn check(message: &NodeMessage) -> Result<(), Error> {
    let found = message.body.len();
    if found > MAX_BODY_BYTES { Err(Error::TooLarge { found, limit: MAX_BODY_BYTES }) } else { Ok(()) }
}
