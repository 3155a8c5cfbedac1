//! This node's view of the cluster: which shards it serves, which node has a call, and how to reach that node.
//!
//! A node without a mesh is a cluster of one and uses the same code paths. Decisions that belong to `routing` or `mesh`
//! are not made here, and only queries to other nodes wait.

mod absence;
pub(crate) mod auth_events;
pub(crate) mod body;
pub(crate) mod callbacks;
pub(crate) mod deliveries;
pub(crate) mod forwarded_sip;
mod isolation;
pub(crate) mod reachability;
mod shard_picker;
pub(crate) mod sip_probe;
mod time;

pub(crate) use body::WireFormat;
pub(crate) use forwarded_sip::ForwardedSipMessage;
pub(crate) use sip_probe::NodeSipProbe as SipProbe;
pub use time::majority_time;

use arc_swap::ArcSwap;
use bytes::Bytes;
use call::CallId;
use isolation::IsolationDetector;
use mesh::liveness::PeerState;
use mesh::{MessageKind, NodeMessage};
use parking_lot::Mutex;
use placement::{Cluster as Replicated, Liveness, Member, NodeId, SHARD_COUNT};
use primitives::clock::Instant;
use proto::BodyEncoding;
use rand::Rng;
use rustc_hash::FxHasher;
use shard_picker::ShardPicker;
use sip::Flow;
use std::hash::Hasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The inputs from which the shards for new call IDs were computed.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ShardRefresh {
    own_node: NodeId,
    cluster_version: u64,
}

/// This node's incarnation in the cluster state, and when it first appeared there.
struct OwnMembership {
    incarnation: u64,
    since: Instant,
}

/// The cluster as this node's actors see it.
pub struct Cluster {
    tables: raft_store::Handle,
    mesh: Option<mesh::Handle>,
    /// The shards that this node owns, in which it may generate IDs for new calls.
    call_id_shards: ArcSwap<ShardPicker>,
    /// The last non-empty value of `minting`: the shards in which this node last generated call IDs. An isolated node
    /// keeps using them, which is safe because no other node ever generates IDs with those shards' epochs.
    last_call_id_shards: ArcSwap<ShardPicker>,
    /// When this view of the cluster was created, at node startup.
    began: Instant,
    epochs: absence::ShardEpochs,
    last_refresh: Mutex<Option<ShardRefresh>>,
    /// Whether the node has served a shard since it started.
    has_served_shard: AtomicBool,
    membership: Mutex<OwnMembership>,
    /// Until when this node treats its lease as invalid after the machine may have been paused, in microseconds of the
    /// monotonic clock.
    doubtful_until: AtomicU64,
    isolation: IsolationDetector,
    pub(crate) reachability: reachability::ReachabilityState,
}

/// The state of this node's lease: its time-limited permission from the Raft leader to serve its shards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseState {
    /// The lease is held, so the node serves its shards.
    Held,
    /// The lease was lost a moment ago. Work that can be deferred waits for it to return.
    Lost,
    /// The lease has been lost for a long time, so the node is isolated and continues alone.
    Alone,
}

/// How long this node treats its lease (its permission to serve shards) as invalid after the machine may have been
/// paused. No lease lasts longer than this.
const LEASE_DISTRUST_AFTER_PAUSE: Duration = Duration::from_secs(1);

/// How long a starting node waits for its lease (its permission to serve shards). After that it finishes starting
/// anyway, and continues with its last configuration tables.
pub(crate) const STARTUP_LEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node that rejoins after a fence may need to open its links to distant sites again.
const REJOIN_TIME: Duration = Duration::from_secs(2);

/// Which node handles a call, registration or trunk, according to its shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ShardOwner {
    /// This node serves the shard, or is isolated and serves all requests.
    Ours,
    /// Another node owns the shard.
    Of(NodeId),
    /// This node owns the shard but may not serve it right now, or the shard has no owner.
    Unavailable,
}

impl Cluster {
    /// Creates this node's view of the cluster. Without a mesh (connections to other nodes), the node is standalone.
    pub(crate) fn new(tables: raft_store::Handle, mesh: Option<mesh::Handle>) -> Self {
        let replicated = tables.cluster();
        let began = supervise::now().mono;
        let returned = replicated.members().len() > 1;
        let cluster = Self {
            tables,
            mesh,
            epochs: absence::ShardEpochs::new(&replicated, returned, began),
            call_id_shards: ArcSwap::default(),
            last_call_id_shards: ArcSwap::default(),
            last_refresh: Mutex::default(),
            began,
            membership: Mutex::new(OwnMembership { incarnation: 0, since: began }),
            has_served_shard: AtomicBool::new(false),
            doubtful_until: AtomicU64::new(0),
            isolation: IsolationDetector::default(),
            reachability: reachability::ReachabilityState::default(),
        };
        cluster.refresh_call_id_shards();
        cluster
    }

    /// The connections to the other nodes; `None` if this node is standalone.
    #[must_use]
    pub const fn mesh(&self) -> Option<&mesh::Handle> {
        self.mesh.as_ref()
    }

    /// The cluster's members and shard assignments, as replicated through Raft.
    #[must_use]
    pub fn replicated_state(&self) -> Arc<Replicated> {
        self.tables.cluster()
    }

    /// This node's ID; 0 before it has one.
    #[must_use]
    pub fn own_node_id(&self) -> NodeId {
        self.mesh.as_ref().map_or(1, mesh::Handle::me)
    }

    /// This node's incarnation, a number that changes whenever it rejoins the cluster; 0 before it has started.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        // A standalone node begins a new one with each upgrade.
        let recorded = || self.replicated_state().member(self.own_node_id()).map_or(1, |member| member.incarnation);
        self.mesh.as_ref().map_or_else(recorded, mesh::Handle::incarnation)
    }

    /// Generates an unguessable ID for a new call, in a current or former shard of this node. `None` if it never had
    /// one.
    pub(crate) fn generate_call_id(&self, random: &mut impl Rng) -> Option<CallId> {
        let now = supervise::now().mono;
        let picked = self.call_id_shards.load().pick_shard(random, now);
        let (shard, epoch) = picked.or_else(|| self.last_call_id_shards.load().pick_shard(random, now))?;
        Some(CallId { shard, epoch, call: random.random() })
    }

    /// Whether this node may generate IDs for new calls. It may if it owns shards, or if it used to own some and
    /// cannot forward the calls. A fenced node hears the others before it has links to them.
    #[must_use]
    pub fn may_generate_call_ids(&self) -> bool {
        if !self.call_id_shards.load().shards().is_empty() {
            return true;
        }
        if self.last_call_id_shards.load().shards().is_empty() {
            return false;
        }
        let expects_links = self.has_just_joined() && self.has_other_call_nodes();
        !expects_links && !self.reaches_other_call_nodes()
    }

    /// Recomputes the shards in which this node generates call IDs. An isolated node continues with the shards that it
    /// had, since no other node can generate the same IDs.
    pub(crate) fn refresh_call_id_shards(&self) {
        let now = supervise::now().mono;
        let me = self.own_node_id();
        let mut last_refresh = self.last_refresh.lock();
        // Read under the lock, or a slower thread could restore an older version that would never be refreshed.
        let replicated = self.replicated_state();
        let refresh = ShardRefresh { own_node: me, cluster_version: replicated.version };
        if *last_refresh != Some(refresh) {
            self.apply_shard_assignments(me, &replicated, now);
            *last_refresh = Some(refresh);
        }
        drop(last_refresh);
        self.isolation.note_lease(now, self.holds_lease(now));
    }

    fn apply_shard_assignments(&self, me: NodeId, replicated: &Replicated, now: Instant) {
        let carries =
            replicated.member(me).is_none_or(|member| !member.witness && member.liveness != Liveness::Draining);
        let own = |number: u16| {
            let shard = replicated.shard(number);
            (carries && shard.owner == Some(me)).then_some((shard.backup, (number, shard.epoch)))
        };
        let minting = Arc::new(ShardPicker::new((0..SHARD_COUNT).filter_map(own).collect()));
        if !minting.shards().is_empty() {
            self.last_call_id_shards.store(Arc::clone(&minting));
        } else if self.last_call_id_shards.load().shards().is_empty() {
            let had = |number: u16| {
                let (epoch, _) = replicated.shard(number).past.iter().rfind(|(_, owner)| *owner == me)?;
                Some((None, (number, *epoch)))
            };
            self.last_call_id_shards.store(Arc::new(ShardPicker::new((0..SHARD_COUNT).filter_map(had).collect())));
        }
        self.call_id_shards.store(minting);
        let incarnation = replicated.member(me).map_or(0, |member| member.incarnation);
        let mut membership = self.membership.lock();
        if membership.incarnation != incarnation {
            *membership = OwnMembership { incarnation, since: now };
        }
        drop(membership);
        self.epochs.note_changed_epochs(replicated, now);
    }

    /// Whether this node has finished starting: it has served a shard, or its wait for one has timed out. Before that
    /// it would have to reject requests.
    #[must_use]
    pub fn has_finished_starting(&self) -> bool {
        if !self.has_served_shard.load(Ordering::Relaxed) {
            let now = supervise::now().mono;
            let minting = self.call_id_shards.load();
            let acts = minting.shards().iter().any(|(shard, _)| self.may_serve_shard(*shard, now));
            let settled = acts || (now.since(self.began) > STARTUP_LEASE_TIMEOUT && self.may_generate_call_ids());
            self.has_served_shard.store(settled, Ordering::Relaxed);
        }
        self.has_served_shard.load(Ordering::Relaxed) || self.is_drained_after_startup()
    }

    /// Whether this node is still in its startup period and has not served a shard yet.
    pub(crate) fn is_starting(&self) -> bool {
        !self.has_finished_starting() && supervise::now().mono.since(self.began) <= STARTUP_LEASE_TIMEOUT
    }

    /// Whether this node has just rejoined after a fence, and has neither shards nor links for forwarding calls yet.
    pub(crate) fn is_rejoining(&self) -> bool {
        !self.may_generate_call_ids() && self.has_just_joined()
    }

    fn has_just_joined(&self) -> bool {
        let since = self.membership.lock().since;
        supervise::now().mono.since(since) < REJOIN_TIME
    }

    /// Whether this node is drained and its startup period is over. It then counts as started although it has no
    /// shards, so that the calls from before its restart are still closed and charged.
    fn is_drained_after_startup(&self) -> bool {
        let is_drained = |member: &Member| member.liveness == Liveness::Draining;
        self.replicated_state().member(self.own_node_id()).is_some_and(is_drained)
            && supervise::now().mono.since(self.began) > STARTUP_LEASE_TIMEOUT
    }

    /// The next node to try for a call that is not in this node's directory: each node that may have it, and finally
    /// the shard's owner, which can confirm its absence. `None` if that is this node or is unreachable.
    pub(crate) fn next_node_to_search_for_call(&self, id: CallId, tried: &[NodeId]) -> Option<NodeId> {
        let me = self.own_node_id();
        let replicated = self.replicated_state();
        let shard = replicated.shard(id.shard);
        let other = |node: &NodeId| *node != me && self.is_up(*node);
        let is_untried = |node: &NodeId| other(node) && !tried.contains(node);
        // The last hop is kept for the owner.
        let host = || {
            if tried.len() + 1 < ForwardedSipMessage::MAX_HOPS {
                self.reachability.nodes_with_foreign_shard_calls().into_iter().find(is_untried)
            } else {
                None
            }
        };
        shard.owners_since(id.epoch).find(is_untried).or_else(host).or_else(|| shard.owner.filter(other))
    }

    /// Whether a call that no reachable node has may still exist: its shard belongs to an unreachable node, or came to
    /// this one so recently that the call may still be handed over.
    pub(crate) fn may_call_exist_elsewhere(&self, id: CallId) -> bool {
        let now = supervise::now().mono;
        self.mesh.is_some()
            && !(self.may_serve_shard(id.shard, now) && self.epochs.is_shard_handover_complete(id.shard, id.epoch, now))
    }

    /// Whether any shard has changed its owner `within` this time, so that calls may be between two nodes.
    pub(crate) fn has_recent_shard_move(&self, now: Instant, within: Duration) -> bool {
        self.epochs.last_move().is_some_and(|moved| now.since(moved) < within)
    }

    /// Which node serves a shard.
    pub(crate) fn shard_owner(&self, shard: u16, now: Instant) -> ShardOwner {
        if self.may_serve_shard(shard, now) {
            return ShardOwner::Ours;
        }
        let is_alone = self.is_isolated();
        match self.replicated_state().shard(shard).owner {
            Some(node) if node != self.own_node_id() && (!is_alone || self.is_up(node)) => ShardOwner::Of(node),
            Some(_) | None if is_alone => ShardOwner::Ours,
            Some(_) | None => ShardOwner::Unavailable,
        }
    }

    /// The current state of this node's lease.
    pub(crate) fn lease_state(&self, now: Instant) -> LeaseState {
        match self.holds_lease(now) {
            true => LeaseState::Held,
            false if self.is_isolated() => LeaseState::Alone,
            false => LeaseState::Lost,
        }
    }

    /// Like [`Self::lease_state`], but a node that reaches most members waits out a slow election. An isolated node's
    /// share of a limit is both too little for its calls and too much for the cluster.
    pub(crate) fn lease_for_quota(&self, now: Instant) -> LeaseState {
        let lease = self.lease_state(now);
        if lease != LeaseState::Alone || self.isolation.time_without_lease() >= ::trunk::quota::MAX_FAILOVER_TIME {
            return lease;
        }
        let replicated = self.replicated_state();
        let reachable = replicated.members().keys().filter(|node| self.is_up(**node)).count();
        if reachable * 2 > replicated.members().len() { LeaseState::Lost } else { LeaseState::Alone }
    }

    /// Whether this node is isolated and continuing without the others.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        // A node that is re-fetching its tables has no configuration to continue with.
        self.isolation.is_isolated() && self.mesh.as_ref().is_none_or(mesh::Handle::is_whole)
    }

    /// The number of cluster members that share each trunk's limits: all except witnesses, including failed nodes.
    pub(crate) fn quota_member_count(&self) -> u32 {
        let carriers = self.replicated_state().members().values().filter(|member| !member.witness).count();
        u32::try_from(carriers).unwrap_or(u32::MAX).max(1)
    }

    /// Whether this node may serve `shard` right now, which requires that it owns the shard and holds a valid lease.
    /// Always `true` for a standalone node.
    #[must_use]
    pub fn may_serve_shard(&self, shard: u16, now: Instant) -> bool {
        self.mesh.as_ref().is_none_or(|mesh| mesh.acts_for(shard, now) && !self.is_lease_distrusted(now))
    }

    /// A hash of the set of shards that this node currently serves, for detecting changes. The set changes with the
    /// node's lease, with shard ownership, and when the wait for a previous owner ends.
    pub(crate) fn served_shards_hash(&self, now: Instant) -> u64 {
        let mut sum = FxHasher::default();
        (0..SHARD_COUNT).filter(|shard| self.may_serve_shard(*shard, now)).for_each(|shard| sum.write_u16(shard));
        sum.finish()
    }

    /// A predicate for the shards that this node currently owns.
    pub fn owned_shard_filter(&self) -> impl Fn(u16) -> bool + use<> {
        let me = self.own_node_id();
        let replicated = self.replicated_state();
        move |shard| replicated.shard(shard).owner == Some(me)
    }

    /// Whether a node still owns any shard.
    #[must_use]
    pub fn owns_any_shard(&self, node: NodeId) -> bool {
        self.replicated_state().shards().iter().any(|shard| shard.owner == Some(node))
    }

    /// Whether a node is reachable.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        self.mesh.as_ref().map_or(node == 1, |mesh| mesh.is_up(node))
    }

    /// Whether another node that carries calls is up.
    pub(crate) fn has_other_call_nodes(&self) -> bool {
        let me = self.own_node_id();
        let replicated = self.replicated_state();
        replicated.members().values().any(|member| member.id != me && member.carries() && self.is_up(member.id))
    }

    /// The nodes that can be given a call now, possibly including this one.
    pub(crate) fn nodes_in_service(&self) -> Vec<NodeId> {
        let replicated = self.replicated_state();
        let peers = self.mesh.as_ref().map(mesh::Handle::peers).unwrap_or_default();
        let reached =
            peers.iter().filter(|peer| peer.is_up() && peer.linked).map(|peer| peer.id).chain([self.own_node_id()]);
        reached.filter(|node| replicated.member(*node).is_some_and(Member::carries)).collect()
    }

    /// Whether this node is out of service because SIP or media does not pass between it and its peers, or has only
    /// just started to again.
    #[must_use]
    pub fn has_lost_uplink(&self) -> bool {
        self.reachability.report_matches(self.own_node_id(), |report| report.is_lost)
    }

    /// Whether this node is still starting and would reject every request: it is waiting for its ID, its shards or, if
    /// it is drained, for a link to the nodes that take its calls.
    pub(crate) fn rejects_requests_at_startup(&self) -> bool {
        let is_due = |member: &Member| {
            !member.witness && (member.liveness != Liveness::Draining || !self.reaches_other_call_nodes())
        };
        self.own_node_id() == 0
            || self.replicated_state().member(self.own_node_id()).is_some_and(is_due) && !self.has_finished_starting()
    }

    /// Waits until the cluster permanently rejects this node. Never returns on a standalone node.
    pub(crate) async fn wait_until_expelled(&self) -> mesh::Error {
        match &self.mesh {
            Some(mesh) => mesh.expelled().await,
            None => std::future::pending().await,
        }
    }

    /// Whether a call can be forwarded to another node that carries calls.
    fn reaches_other_call_nodes(&self) -> bool {
        !self.list_forwarding_peers().is_empty()
    }

    /// The other nodes that carry calls, and to which a call can be forwarded now.
    pub(crate) fn list_forwarding_peers(&self) -> Vec<mesh::Peer> {
        let Some(mesh) = &self.mesh else { return Vec::new() };
        let replicated = self.replicated_state();
        let mut peers = mesh.peers();
        peers.retain(|peer| replicated.member(peer.id).is_some_and(Member::carries));
        peers.retain(|peer| peer.is_up() && peer.linked && mesh.can_cast(peer.id));
        peers
    }

    /// Whether a node is considered dead. A node that has not been reached yet, or is only briefly silent, is not.
    #[must_use]
    pub fn is_dead(&self, node: NodeId) -> bool {
        let Some(mesh) = &self.mesh else { return node != 1 };
        mesh.peers().iter().any(|peer| peer.id == node && peer.state == PeerState::Dead)
    }

    /// Sends a message to node `to` without waiting; returns `false` if it could not be queued.
    pub(crate) fn send_to_node(&self, to: NodeId, kind: MessageKind, message: impl WireFormat) -> bool {
        let body = message.encode(self.body_encoding_for(to));
        self.mesh.as_ref().is_some_and(|mesh| mesh.cast(to, NodeMessage { kind, body }).is_ok())
    }

    /// The encoding of message bodies for a node: the legacy one only if the node is known to need it.
    pub(crate) fn body_encoding_for(&self, to: NodeId) -> BodyEncoding {
        if self.mesh.as_ref().is_some_and(|mesh| mesh.needs_legacy_bodies(to)) {
            BodyEncoding::Legacy
        } else {
            BodyEncoding::Protobuf
        }
    }

    /// Sends a query to another node and waits for the response.
    pub(crate) async fn ask_node(
        &self,
        to: NodeId,
        kind: MessageKind,
        query: impl WireFormat,
        timeout: Duration,
    ) -> Option<Bytes> {
        self.ask_encoded(to, kind, query.encode(self.body_encoding_for(to)), timeout).await
    }

    /// Like [`Self::ask_node`], for a query that already has the node's [`Self::body_encoding_for`].
    pub(crate) async fn ask_encoded(
        &self,
        to: NodeId,
        kind: MessageKind,
        body: Bytes,
        timeout: Duration,
    ) -> Option<Bytes> {
        self.mesh.as_ref()?.ask(to, NodeMessage { kind, body }, timeout).await.ok()
    }

    /// Forwards a SIP message to a node that may have its call; returns `false` if it cannot be sent or has been
    /// forwarded too often.
    pub(crate) fn forward_sip_message(&self, to: NodeId, bytes: &[u8], flow: Flow, tried: &[NodeId]) -> bool {
        let edge = if flow.edge == 0 { self.own_node_id() } else { flow.edge };
        let tried: Vec<NodeId> = tried.iter().copied().chain([self.own_node_id()]).collect();
        let again = tried.len() <= ForwardedSipMessage::MAX_HOPS;
        let carried = ForwardedSipMessage { bytes: Bytes::copy_from_slice(bytes), flow: Flow { edge, ..flow }, tried };
        again && self.send_to_node(to, MessageKind::Sip, carried)
    }

    /// Whether a flow uses another node's socket.
    #[must_use]
    pub(crate) fn uses_remote_socket(&self, flow: &Flow) -> bool {
        flow.edge != 0 && flow.edge != self.own_node_id()
    }

    /// The flow of a registration as this node can use it. It goes through the node that holds the socket, the only
    /// one that a phone's NAT or a strict carrier admits. `None` if that node is down or SIP peers cannot reach it.
    pub(crate) fn usable_flow(&self, flow: Flow) -> Option<Flow> {
        if self.reachability.is_unreachable(flow.edge) {
            return None;
        }
        if flow.edge == self.own_node_id() {
            return Some(Flow { edge: 0, ..flow });
        }
        Some(flow).filter(|flow| flow.edge == 0 || self.is_up(flow.edge))
    }

    /// Sends a message through another node's socket. Returns `false` if that node is unreachable or has no uplink.
    pub(crate) fn send_through_remote_socket(&self, bytes: Bytes, flow: Flow) -> bool {
        !self.reachability.is_unreachable(flow.edge)
            && self.send_to_node(
                flow.edge,
                MessageKind::SipReply,
                ForwardedSipMessage { bytes, flow, tried: Vec::new() },
            )
    }

    /// The remaining lease time; `None` for a standalone node, which needs no lease.
    #[must_use]
    pub fn lease_remaining(&self, now: Instant) -> Option<Duration> {
        self.mesh.as_ref().map(|mesh| mesh.lease_remaining(now))
    }

    /// Like [`Self::lease_remaining`], but zero while the lease is in doubt.
    pub(crate) fn trusted_lease_remaining(&self, now: Instant) -> Option<Duration> {
        self.lease_remaining(now)
            .map(|remaining| if self.is_lease_distrusted(now) { Duration::ZERO } else { remaining })
    }

    /// Whether this node holds its lease, without which it may not serve any shard.
    #[must_use]
    pub fn holds_lease(&self, now: Instant) -> bool {
        self.mesh.as_ref().is_none_or(|mesh| mesh.holds_lease(now) && !self.is_lease_distrusted(now))
    }

    /// Treats this node's lease as invalid for a while. The machine and its clock may have been paused, so the other
    /// nodes may already consider the lease expired.
    pub(crate) fn distrust_lease_temporarily(&self, now: Instant) {
        self.doubtful_until.store((now + LEASE_DISTRUST_AFTER_PAUSE).as_micros(), Ordering::Release);
    }

    fn is_lease_distrusted(&self, now: Instant) -> bool {
        now.as_micros() < self.doubtful_until.load(Ordering::Acquire)
    }
}
