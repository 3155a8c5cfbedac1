//! This node's share of a trunk's limits: the quota that calls use, and requests for more to the trunk's quota
//! coordinator (`Leader` in the code).

use super::trunk_actor::TrunkActorMessage;
use super::wire::TrunkMeshMessage;
use super::{TrunkRuntime, Trunks};
use crate::cluster::{Cluster, LeaseState, WireFormat as _};
use ::call::input::ChannelRefusal;
use ::trunk::quota::{
    self, AcquireOutcome, CapacityRefusal, Limits, MAX_CALLS_AWAITING_QUOTA, MAX_QUOTA_WAIT, QuotaLeaderReply,
    QuotaLeaderTerm, QuotaMember, QuotaWaitTicket,
};
use placement::shard_of;
use primitives::clock::Instant;
use routing::view::PoolKind;
use rustc_hash::FxHashMap;
use schema::{Trunk, WithoutLeader};
use std::sync::Arc;
use std::time::Duration;

/// How often calls that wait for a channel are retried while this node has briefly lost its lease (its permission to
/// use its quota).
const CHANNEL_WAIT_LEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A call waiting for a channel of a trunk.
pub(crate) trait ChannelWaiter: Send {
    /// Delivers the channel. Returns `false` if the waiter is gone and so cannot release it.
    fn on_granted(self: Box<Self>, trunk: &Arc<str>) -> bool;
    /// Reports that no channel is available.
    fn on_refused(self: Box<Self>, trunk: &Arc<str>, why: ChannelRefusal);
}

type BoxedChannelWaiter = Box<dyn ChannelWaiter>;

/// The result of a channel request.
pub(crate) enum ChannelAcquisition {
    /// The channel was granted immediately.
    Now,
    /// The channel was refused.
    Refused(ChannelRefusal),
    /// More quota was requested from the node that coordinates the trunk's channel limit, and the waiter will be
    /// notified of the result.
    Later,
}

/// A call that waits for a channel, and has no request to the quota coordinator yet.
struct ParkedCall {
    until: Instant,
    waiter: BoxedChannelWaiter,
}

/// This node's quota of one trunk, and the calls waiting for it.
pub(super) struct QuotaShare {
    member: QuotaMember,
    incarnation: u64,
    policy: WithoutLeader,
    waiting: FxHashMap<QuotaWaitTicket, BoxedChannelWaiter>,
    /// This node's lease state at the last check.
    lease: LeaseState,
    /// The number of nodes that share the trunk's limits.
    member_count: u32,
    /// The calls waiting for this node to regain its lease or to be declared isolated. If the CPS limit then refuses a
    /// call, it keeps waiting until the deadline stored with it.
    parked: Vec<ParkedCall>,
    /// The next wake-up of the trunk's actor.
    next_wake_up: Option<Instant>,
}

/// Work to do after the lock on this node's trunk quota is released.
#[derive(Default)]
pub(super) struct QuotaActions {
    send: Vec<(u64, quota::QuotaMemberRequest)>,
    granted: Vec<BoxedChannelWaiter>,
    denied: Vec<(BoxedChannelWaiter, CapacityRefusal)>,
    needs_wake_up: bool,
}

impl QuotaShare {
    pub(super) fn new(trunk: &Trunk, cluster: &Cluster) -> Self {
        let incarnation = cluster.incarnation();
        let member = QuotaMember::new(cluster.own_node_id(), incarnation, Limits::of(trunk), trunk.without_leader);
        let mut share = Self {
            member,
            incarnation,
            policy: trunk.without_leader,
            waiting: FxHashMap::default(),
            lease: LeaseState::Held,
            member_count: 1,
            parked: Vec::new(),
            next_wake_up: None,
        };
        share.sync_with_current_coordinator(&trunk.name, cluster, supervise::now().mono);
        share
    }

    /// The trunk's channels in use on this node.
    pub(super) const fn used_channels(&self) -> u32 {
        self.member.used()
    }

    /// The incarnation (membership period) of this node to which the channels are allocated.
    pub(super) const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// The trunk's channels allocated to this node, in use or free.
    pub(super) const fn allocated_channels(&self) -> u32 {
        self.member.granted()
    }

    /// Channels that this node may use while isolated.
    pub(super) fn channels_while_isolated(&self) -> Option<u32> {
        self.member.alone()
    }

    /// The trunk's cluster-wide channel and CPS limits.
    pub(super) const fn limits(&self) -> Limits {
        self.member.limits()
    }

    /// Applies the limits of a changed trunk to this node's quota.
    pub(super) fn apply_limits(&mut self, trunk: &Trunk, now: Instant) {
        self.policy = trunk.without_leader;
        self.member.resize(now, Limits::of(trunk), trunk.without_leader);
    }

    /// Updates this node's quota after the trunk's quota coordinator may have changed, or after this node has rejoined
    /// the cluster. Active calls keep their channels.
    pub(super) fn sync_with_current_coordinator(&mut self, trunk: &str, cluster: &Cluster, now: Instant) {
        if self.incarnation != cluster.incarnation() {
            self.reset_after_fence(cluster, now);
        }
        let replicated = cluster.replicated_state();
        let shard = replicated.shard(shard_of(trunk));
        let Some(owner) = shard.owner.and_then(|owner| replicated.member(owner)) else { return };
        let term = QuotaLeaderTerm { epoch: shard.epoch.into(), incarnation: owner.incarnation };
        // The quota state machine detects an unresponsive leader itself.
        self.member.handle_input(now, quota::member::QuotaMemberInput::Leader { node: owner.id, term });
    }

    /// Resets this node's quota of the trunk, which was reclaimed when the node was fenced. Active calls keep their
    /// channels, and waiting calls ask again.
    fn reset_after_fence(&mut self, cluster: &Cluster, now: Instant) {
        self.park_waiting_calls(now);
        let used = self.member.used();
        let limits = self.member.limits();
        let policy = self.policy;
        self.incarnation = cluster.incarnation();
        self.member = QuotaMember::new(cluster.own_node_id(), self.incarnation, limits, policy);
        (0..used).for_each(|_| self.member.adopt(now));
        self.next_wake_up = None;
    }

    /// Withdraws the requests of the calls that wait for the coordinator. [`Self::retry_parked_requests`] repeats them
    /// in order.
    fn park_waiting_calls(&mut self, now: Instant) {
        let mut tickets: Vec<QuotaWaitTicket> = self.waiting.keys().copied().collect();
        tickets.sort_unstable();
        for ticket in tickets {
            if self.member.cancel(ticket)
                && let Some(waiter) = self.waiting.remove(&ticket)
            {
                self.parked.push(ParkedCall { until: now + MAX_QUOTA_WAIT, waiter });
            }
        }
    }

    fn update_lease_state(&mut self, now: Instant, lease: LeaseState, cluster: &Cluster) {
        if self.lease == lease {
            return;
        }
        self.lease = lease;
        self.member_count = cluster.quota_member_count();
        if lease == LeaseState::Held {
            self.member.restart_leader_timeout(now);
        }
    }

    fn acquire_channel(&mut self, now: Instant, wait: impl FnOnce() -> BoxedChannelWaiter) -> ChannelAcquisition {
        match self.try_acquire(now) {
            Some(AcquireOutcome::Taken) => ChannelAcquisition::Now,
            Some(AcquireOutcome::Refused(refusal)) => ChannelAcquisition::Refused(to_channel_refusal(refusal)),
            Some(AcquireOutcome::Ask(ticket)) => {
                self.waiting.insert(ticket, wait());
                ChannelAcquisition::Later
            }
            None if self.parked.len() >= MAX_CALLS_AWAITING_QUOTA => {
                ChannelAcquisition::Refused(ChannelRefusal::NoLeader)
            }
            None => {
                self.parked.push(ParkedCall { until: now + MAX_QUOTA_WAIT, waiter: wait() });
                ChannelAcquisition::Later
            }
        }
    }

    /// Tries to acquire a channel from this node's quota. Returns `None` while the node's lease is briefly lost,
    /// because the quota may have been reallocated, or may soon be confirmed again, as after a Raft leader change.
    fn try_acquire(&mut self, now: Instant) -> Option<AcquireOutcome> {
        match self.lease {
            LeaseState::Held => Some(self.member.try_acquire(now)),
            LeaseState::Lost => None,
            LeaseState::Alone => Some(self.member.try_alone(now, self.member_count)),
        }
    }

    /// Retries the channel requests that were waiting because this node had briefly lost its lease.
    fn retry_parked_requests(&mut self, now: Instant) -> QuotaActions {
        let mut actions = QuotaActions::default();
        if self.lease == LeaseState::Lost {
            return actions;
        }
        if self.lease == LeaseState::Alone {
            self.park_waiting_calls(now);
        }
        for ParkedCall { until, waiter } in std::mem::take(&mut self.parked) {
            match self.try_acquire(now) {
                Some(AcquireOutcome::Taken) => actions.granted.push(waiter),
                // These calls queued up together, so the CPS limit admits them one by one.
                Some(AcquireOutcome::Refused(CapacityRefusal::Rate)) if now < until => {
                    self.parked.push(ParkedCall { until, waiter })
                }
                Some(AcquireOutcome::Refused(refusal)) => actions.denied.push((waiter, refusal)),
                Some(AcquireOutcome::Ask(ticket)) => drop(self.waiting.insert(ticket, waiter)),
                None => self.parked.push(ParkedCall { until, waiter }),
            }
        }
        actions
    }

    fn next_wake_up(&self, now: Instant) -> Option<Instant> {
        let parked = (!self.parked.is_empty()).then(|| now + CHANNEL_WAIT_LEASE_POLL_INTERVAL);
        self.member.poll_timeout().into_iter().chain(parked).min()
    }

    /// Returns and records the next wake-up of the trunk's actor.
    pub(super) fn schedule_wake_up(&mut self, now: Instant) -> Option<Instant> {
        self.next_wake_up = self.next_wake_up(now);
        self.next_wake_up
    }

    /// Collects the pending effects of the state machine that manages this node's quota of the trunk.
    fn collect_actions(&mut self, now: Instant) -> QuotaActions {
        let mut actions = QuotaActions::default();
        while let Some(effect) = self.member.poll_effect() {
            match effect {
                quota::member::Effect::Send { to, request } => actions.send.push((to, request)),
                quota::member::Effect::Granted(ticket) => actions.granted.extend(self.waiting.remove(&ticket)),
                quota::member::Effect::Denied(ticket, refusal) => {
                    let waited = self.waiting.remove(&ticket);
                    // The leader does not reply and this node has no lease, so wait until the lease is settled.
                    if refusal == CapacityRefusal::Leader && self.lease != LeaseState::Held {
                        self.parked.extend(waited.map(|waiter| ParkedCall { until: now + MAX_QUOTA_WAIT, waiter }));
                        continue;
                    }
                    actions.denied.extend(waited.map(|waiter| (waiter, refusal)));
                }
                quota::member::Effect::Reach(true) => {
                    tracing::debug!(
                        "trunk: the node that coordinates the trunk's channel and CPS limits responds again"
                    )
                }
                quota::member::Effect::Reach(false) => {
                    tracing::debug!(
                        "trunk: the node that coordinates the trunk's channel and CPS limits does not respond"
                    );
                    metrics::counter!("tandem_trunk_leader_lost_total").increment(1);
                }
            }
        }
        let next = self.next_wake_up(now);
        actions.needs_wake_up = next.is_some_and(|next| self.next_wake_up.is_none_or(|armed| next < armed));
        if actions.needs_wake_up {
            self.next_wake_up = next;
        }
        actions
    }
}

const fn to_channel_refusal(refusal: CapacityRefusal) -> ChannelRefusal {
    match refusal {
        CapacityRefusal::Channels => ChannelRefusal::Channels,
        CapacityRefusal::Rate => ChannelRefusal::Rate,
        CapacityRefusal::Leader | CapacityRefusal::Crowded => ChannelRefusal::NoLeader,
    }
}

impl Trunks {
    /// Acquires a channel of `trunk` within its CPS limit, from this node's quota if possible. Otherwise it asks the
    /// trunk's quota coordinator for more, and `wait` creates the waiter to notify.
    pub(crate) fn acquire_channel(
        &self,
        trunk: &Trunk,
        now: Instant,
        wait: impl FnOnce() -> Box<dyn ChannelWaiter>,
    ) -> ChannelAcquisition {
        let runtime = match self.current_runtime(trunk) {
            Some(runtime) => runtime,
            // A pool that was removed blocks no calls.
            None if PoolKind::parse(&trunk.name).is_some() => self.runtime_for(trunk),
            None => return ChannelAcquisition::Refused(ChannelRefusal::Gone),
        };
        let lease = if Limits::of(trunk).is_none() { LeaseState::Held } else { self.cluster.lease_for_quota(now) };
        let (acquired, actions) = runtime.with_quota_share(now, |share| {
            share.update_lease_state(now, lease, &self.cluster);
            // The lease belongs to this incarnation and does not cover a previous one's quota.
            if lease == LeaseState::Held && share.incarnation != self.cluster.incarnation() {
                share.sync_with_current_coordinator(&trunk.name, &self.cluster, now);
            }
            share.acquire_channel(now, wait)
        });
        runtime.perform_quota_actions(self, actions);
        acquired
    }

    /// Counts a channel of `trunk` as in use without checking its limits, for a taken-over or emergency call.
    pub(crate) fn count_channel_without_limit(&self, trunk: &Trunk) {
        let runtime = self.runtime_for(trunk);
        let now = supervise::now().mono;
        let ((), actions) = runtime.with_quota_share(now, |share| share.member.adopt(now));
        runtime.perform_quota_actions(self, actions);
    }

    /// Releases a channel.
    pub(crate) fn release_channel(&self, name: &str) {
        let Some(runtime) = self.find_runtime(name) else { return self.user_channels.release_channel(name) };
        let now = supervise::now().mono;
        let ((), actions) = runtime.with_quota_share(now, |share| share.member.release(now));
        runtime.perform_quota_actions(self, actions);
    }

    /// Applies the limits of a changed trunk, both to this node's quota and, if this node is the trunk's quota
    /// coordinator, to its allocations to the other nodes.
    pub(super) fn apply_limits(&self, runtime: &TrunkRuntime, trunk: &Trunk) -> QuotaActions {
        let now = supervise::now().mono;
        let ((), actions) = runtime.with_quota_share(now, |share| share.apply_limits(trunk, now));
        runtime.start_or_stop_coordinator_role(trunk, self);
        runtime.mailbox.cast(TrunkActorMessage::Look);
        actions
    }

    /// Handles a trunk message from another node. Returns `false` if it cannot be decoded.
    pub(crate) fn receive_message(&self, body: &[u8]) -> bool {
        match TrunkMeshMessage::decode(body) {
            Some(TrunkMeshMessage::Request { trunk, request }) => {
                // If the leader does not have the trunk yet, the member retries.
                if let Some(runtime) = self.find_runtime(&trunk) {
                    runtime.mailbox.cast(TrunkActorMessage::Quota(request));
                }
                true
            }
            Some(TrunkMeshMessage::Reply { trunk, version, reply }) => {
                if let Some(runtime) = self.find_runtime(&trunk) {
                    runtime.handle_coordinator_message(self, version, reply);
                }
                true
            }
            Some(TrunkMeshMessage::ServiceRoute { trunk, way, server, source, contact }) => {
                self.store_received_registration_route(
                    &trunk,
                    super::service_route::CarrierRegistrationRoute {
                        route: way.map(Arc::from),
                        server,
                        source,
                        contact,
                    },
                );
                true
            }
            Some(TrunkMeshMessage::Routes(report)) => {
                self.receive_route_health(report);
                true
            }
            Some(TrunkMeshMessage::Quality { node, counts }) => {
                self.quality.hear(node, counts);
                true
            }
            None => false,
        }
    }

    /// Updates each trunk's quota and quota coordinator after members, shards or liveness may have changed.
    pub(crate) fn update_quotas_on_cluster_change(&self) {
        if !self.fencings.check_for_membership_change(&self.cluster) {
            return;
        }
        for runtime in self.runtimes.load().values() {
            let now = supervise::now().mono;
            let ((), actions) = runtime
                .with_quota_share(now, |share| share.sync_with_current_coordinator(&runtime.name, &self.cluster, now));
            runtime.perform_quota_actions(self, actions);
            runtime.mailbox.cast(TrunkActorMessage::Follow);
        }
    }
}

impl TrunkRuntime {
    /// Runs `work` on this node's quota of the trunk, and returns what to do after the lock is released.
    fn with_quota_share<R>(&self, now: Instant, work: impl FnOnce(&mut QuotaShare) -> R) -> (R, QuotaActions) {
        let mut share = self.share.lock();
        let result = work(&mut share);
        (result, share.collect_actions(now))
    }

    /// Handles a message from the trunk's quota coordinator, the node that allocates its channels and CPS: a reply to
    /// our request, or a query for this node's usage. `version` is the coordinator's version of the cluster state.
    fn handle_coordinator_message(&self, trunks: &Trunks, version: u64, reply: QuotaLeaderReply) {
        let now = supervise::now().mono;
        let cluster = &trunks.cluster;
        // This node's usage is unknown until failed nodes' calls are redistributed and it knows of every failure that
        // the leader does. The leader will ask again.
        let is_early =
            || version > cluster.replicated_state().version || trunks.replica_store.has_pending_takeovers(cluster, now);
        if matches!(reply.notice, quota::QuotaLeaderNotice::Ask { .. }) && is_early() {
            return;
        }
        let ((), actions) = self.with_quota_share(now, |share| {
            share.member.handle_input(now, quota::member::QuotaMemberInput::Reply(reply))
        });
        self.perform_quota_actions(trunks, actions);
    }

    /// Handles the timeouts of this node's quota of the trunk, and returns the next deadline.
    pub(super) fn run_quota_timers(&self, trunks: &Trunks) -> Option<Instant> {
        let now = supervise::now().mono;
        let cluster = &trunks.cluster;
        let lease = cluster.lease_for_quota(now);
        let (unparked, actions) = self.with_quota_share(now, |share| {
            share.update_lease_state(now, lease, cluster);
            // As in `acquire`: this incarnation's lease does not cover a previous one's quota.
            if share.incarnation != cluster.incarnation() {
                share.sync_with_current_coordinator(&self.name, cluster, now);
            }
            share.member.handle_timeout(now);
            share.retry_parked_requests(now)
        });
        self.perform_quota_actions(trunks, unparked);
        self.perform_quota_actions(trunks, actions);
        self.share.lock().schedule_wake_up(now)
    }

    /// Checks again whether this node is the trunk's quota coordinator, and starts or stops that role.
    pub(super) fn start_or_stop_coordinator_role(&self, trunk: &Trunk, trunks: &Trunks) {
        self.coordinator.lock().update_role_members_and_limits(
            supervise::now().mono,
            trunk,
            &trunks.cluster,
            &trunks.fencings,
        );
    }

    /// Passes a node's request for channel or CPS quota to the trunk's quota coordinator, if that is this node.
    pub(super) fn handle_quota_request(&self, request: quota::QuotaMemberRequest) {
        self.coordinator.lock().handle_request(supervise::now().mono, request);
    }

    /// If this node is the trunk's quota coordinator, runs its timers and sends its replies. Returns its next deadline.
    pub(super) fn run_coordinator_timers(&self, trunks: &Trunks) -> Option<Instant> {
        let (replies, next) = self.coordinator.lock().run_due_work(supervise::now().mono);
        for (to, reply) in replies {
            let version = trunks.cluster.replicated_state().version;
            if to == trunks.cluster.own_node_id() {
                self.handle_coordinator_message(trunks, version, reply);
            } else {
                let message = TrunkMeshMessage::Reply { trunk: Arc::clone(&self.name), version, reply };
                message.send_to(&trunks.cluster, to);
            }
        }
        next
    }

    /// Executes the effects of this node's quota state machine, without holding its lock.
    pub(super) fn perform_quota_actions(&self, trunks: &Trunks, actions: QuotaActions) {
        for waiter in actions.granted {
            self.grant_channel(trunks, waiter);
        }
        for (waiter, refusal) in actions.denied {
            waiter.on_refused(&self.name, to_channel_refusal(refusal));
        }
        for (to, request) in actions.send {
            if to == trunks.cluster.own_node_id() {
                self.mailbox.cast(TrunkActorMessage::Quota(request));
            } else {
                let message = TrunkMeshMessage::Request { trunk: Arc::clone(&self.name), request };
                message.send_to(&trunks.cluster, to);
            }
        }
        if actions.needs_wake_up {
            self.mailbox.cast(TrunkActorMessage::Look);
        }
    }

    /// Gives a waiter its channel, unless the trunk was removed meanwhile. A pool that was removed blocks no
    /// calls.
    fn grant_channel(&self, trunks: &Trunks, waiter: BoxedChannelWaiter) {
        let is_there = PoolKind::parse(&self.name).is_some() || trunks.tables.load().limited(&self.name).is_some();
        if !is_there {
            waiter.on_refused(&self.name, ChannelRefusal::Gone);
            trunks.release_channel(&self.name);
        } else if !waiter.on_granted(&self.name) {
            trunks.release_channel(&self.name);
        }
    }
}
