//! Takeover: moves the calls of a failed or draining node to other nodes.
//!
//! The crate `ownership` decides; these modules gather its inputs and execute its actions. Each has the calls of some
//! of its states:
//!
//! | module | states |
//! |---|---|
//! | [`offers`] | `Standby` to `OfferInDoubt`: replicas of a failed node's calls |
//! | [`claim`], [`queue`] | `Absent`: offers that arrive here, and takeovers that wait for the pacer |
//! | [`postponed`] | `Searching` to `SetupOutdated` |
//! | [`drain`] | `Kept` to `HandedOver` |
//! | [`reclaim`], [`teardown`], [`crashed`] | `InDoubt`, `HandedOver`, `Ceded` and `Crashed` |
//!
//! A call that runs here executes its own transitions, in `calls/turn/ownership.rs`.

mod audio_watch;
mod claim;
mod crashed;
mod drain;
mod host;
mod invites;
mod members;
mod offers;
mod party_keepalives;
mod postponed;
mod probes;
mod queue;
mod reclaim;
mod records;
mod replies;
mod successors;
mod teardown;

pub(crate) use host::LocalCalls;
pub(crate) use probes::TakeoverProber;
pub(crate) use queue::TakeoverOrigin;
pub(crate) use teardown::StoredTeardown;

use crate::calls::slot::CallSlot;
use crate::cluster::Cluster;
use crate::contexts::CallContextFactory;
use crate::effects::CallEffectExecutor;
use crate::replication::store::ReplicaStore;
use crate::replication::wire::{NodeIncarnation, instant_before, millis};
use ::call::CallId;
use ::call::effect::TakeoverReinviteResponse;
use ownership::Lease;
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// How old the mesh's report on its peers may be.
const MAX_MESH_PEER_REPORT_AGE: Duration = Duration::from_millis(100);

/// This node's takeover and drain state, and the components that it uses.
pub(crate) struct Takeover {
    cluster: Arc<Cluster>,
    contexts: Arc<CallContextFactory>,
    effects: Arc<CallEffectExecutor>,
    /// The checkpoints that this node stores for others.
    replicas: Arc<ReplicaStore>,
    calls: Box<dyn LocalCalls>,

    offers: offers::ReplicaOffers,
    queue: queue::TakeoverQueue,
    postponed: postponed::PostponedTakeovers,
    drain: drain::Drain,
    reclaim: reclaim::CallReclaimer,
    teardowns: teardown::Teardowns,
    audio: audio_watch::AudioWatch,
    party_keepalives: party_keepalives::PartyKeepalives,
    silent_nodes: probes::SilentNodeProbeResults,
    pub(crate) invites: invites::DuplicateInviteFilter,
    /// When the last heartbeat of each peer arrived.
    heartbeats: Mutex<BTreeMap<NodeId, Instant>>,
}

impl Takeover {
    pub(crate) fn new(
        contexts: Arc<CallContextFactory>,
        effects: Arc<CallEffectExecutor>,
        replicas: Arc<ReplicaStore>,
        calls: Box<dyn LocalCalls>,
    ) -> Self {
        Self {
            cluster: Arc::clone(&effects.sip_sender.cluster),
            contexts,
            effects,
            replicas,
            calls,
            offers: Default::default(),
            queue: Default::default(),
            postponed: Default::default(),
            drain: Default::default(),
            reclaim: Default::default(),
            teardowns: Default::default(),
            audio: Default::default(),
            party_keepalives: Default::default(),
            silent_nodes: Default::default(),
            invites: Default::default(),
            heartbeats: Mutex::default(),
        }
    }

    /// Starts any takeovers and drain work that the cluster state requires. Runs periodically and when
    /// members, shards or liveness may have changed, and must run after [`crate::replication`] is updated.
    pub(crate) fn follow_cluster(self: &Arc<Self>) {
        let now = supervise::now().mono;
        if let Some(mesh) = self.cluster.mesh() {
            self.note_heartbeats(&mesh.peers(), now);
            // A fenced node may have missed the end of the calls whose checkpoints it holds.
            if self.own_incarnation().is_over(&self.cluster.replicated_state()) {
                self.forget_postponed();
            } else {
                self.offer_replicas();
                self.probe_silent_nodes();
            }
            self.start_reclaim_if_due(now);
            self.start_drain_pass_if_draining();
            self.start_audio_watch_if_needed(now);
            self.start_party_keepalives_if_due(now);
        }
        self.invites.remove_expired(now);
        self.publish_undecided_cdr_status(now);
        let waiting = u32::try_from(self.queued_count() + self.postponed_count()).unwrap_or(u32::MAX);
        metrics::gauge!("tandem_takeover_waiting").set(f64::from(waiting));
    }

    /// Whether a call may be about to be taken over, here or from here.
    pub(crate) fn may_take_over(&self, call: CallId) -> bool {
        // In the order in which a call passes through them.
        self.replicas.has_call(call) || self.postponed.has_call(call) || self.queue.has_call(call)
    }

    /// The number of a trunk's channels that are held by taken-over calls which their parties have not confirmed yet.
    /// Some of these calls may have ended when their node failed.
    pub(crate) fn count_unconfirmed_channels(&self, trunk: &str) -> usize {
        let slots = self.calls.list_calls().into_iter().map(|(_, call)| call.slot);
        let unconfirmed = slots.filter(|slot| slot.with_replica_tracker(|replica| replica.is_takeover_unconfirmed()));
        let running: usize = unconfirmed.map(|slot| slot.count_channels_of(trunk)).sum();
        running + self.queue.count_channels(trunk) + self.postponed.count_channels(trunk)
    }

    /// Records the outcome of moving one leg of a taken-over call.
    pub(crate) fn note_reinvite_outcome(
        &self,
        id: CallId,
        slot: &CallSlot,
        now: Instant,
        remote: SocketAddr,
        outcome: TakeoverReinviteResponse,
    ) {
        self.queue.note_response(now, id, remote, outcome);
        match outcome {
            TakeoverReinviteResponse::Answered => {
                if let Some(took) = slot.with_replica_tracker(|replica| replica.count_moved_leg_and_measure_outage(now))
                {
                    count_takeover("kept");
                    metrics::histogram!("tandem_takeover_seconds").record(took.as_secs_f64());
                }
            }
            // A takeover that is given back is counted then.
            TakeoverReinviteResponse::Gone | TakeoverReinviteResponse::Silent if slot.ownership().is_tentative() => {}
            TakeoverReinviteResponse::Gone | TakeoverReinviteResponse::Silent => {
                if slot.with_replica_tracker(|replica| replica.note_takeover_failed()) {
                    count_takeover(if outcome == TakeoverReinviteResponse::Gone { "ended" } else { "silent" });
                }
            }
            TakeoverReinviteResponse::Busy => {}
        }
    }

    fn own_incarnation(&self) -> NodeIncarnation {
        NodeIncarnation::of_this_node(&self.cluster)
    }

    fn lease(&self) -> Lease {
        if self.cluster.holds_lease(supervise::now().mono) { Lease::Held } else { Lease::Lost }
    }

    fn note_heartbeats(&self, peers: &[mesh::Peer], now: Instant) {
        let replicated = self.cluster.replicated_state();
        let mut heartbeats = self.heartbeats.lock();
        heartbeats.retain(|node, _| peers.iter().any(|peer| peer.id == *node));
        for peer in peers.iter().filter(|peer| peer.is_heard()) {
            // A fenced node can send no keepalives, so its heartbeats do not show that a call is stale.
            if (NodeIncarnation { node: peer.id, incarnation: peer.incarnation }).is_over(&replicated) {
                continue;
            }
            let at = instant_before(now, millis(peer.silent + MAX_MESH_PEER_REPORT_AGE));
            let last = heartbeats.entry(peer.id).or_insert(at);
            *last = at.max(*last);
        }
    }

    /// When a node's last heartbeat arrived, at the earliest.
    fn last_heartbeat(&self, node: NodeId) -> Instant {
        self.heartbeats.lock().get(&node).copied().unwrap_or(Instant::ORIGIN)
    }
}

fn count_takeover(result: &'static str) {
    metrics::counter!("tandem_takeover_calls_total", "result" => result).increment(1);
}
