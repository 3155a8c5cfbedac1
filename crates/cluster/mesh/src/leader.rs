//! The leader's duties: fencing dead nodes, placing shards, and maintaining Raft's voters and learners.
//!
//! Decisions are made one at a time in small steps, each on the cluster state that the previous one produced. None is
//! made without leadership, or on state that may have changed while this process was stalled. Leases are granted here
//! too, so that granting a lease and fencing its holder are decided in one place.

mod slots;
#[cfg(test)]
mod tests;

use crate::lease::{LeaseGrantor, LeaseResponse};
use crate::liveness::PeerState;
use crate::timing::{FIRST_CONTACT_TIMEOUT, OBSERVER_REPORT_TTL, PROCESS_STALL_THRESHOLD, ShardTakeoverDelays};
use placement::{Cluster, Liveness, NodeId, ShardMove, balance, voters};
use primitives::clock::Instant;
use slots::{LeaderDutyKind, RunningLeaderDuties};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// How often the leader checks whether it must fence a node, move shards or change the Raft voters.
const LEADER_TICK_INTERVAL: Duration = Duration::from_millis(50);
/// The pause between two rounds of moving shards away from live owners. Shards of dead nodes move without a pause.
const SHARD_MOVE_PAUSE: Duration = Duration::from_millis(200);
/// The pause between Raft membership changes, and after gaining leadership.
const VOTER_CHANGE_PAUSE: Duration = Duration::from_millis(2000);
/// The longest that the leader postpones non-urgent shard moves while a node that carries calls is suspected of having
/// failed.
const MAX_SHARD_MOVE_DELAY: Duration = Duration::from_secs(10);
/// If the leader has not renewed a node's lease for this long, it declares the node failed (fences it), even if other
/// nodes can reach it. A node may not serve its shards without a lease.
const UNLEASED_FENCE_TIMEOUT: Duration = Duration::from_millis(4000);
/// If a node has not renewed its lease for this long, it is assumed to be unable to reach this Raft leader. Leadership
/// then moves to a voter that the node can reach, if there is one.
const LEADER_UNREACHABLE_TIMEOUT: Duration = Duration::from_millis(2000);
/// The minimum interval between leadership transfers by this node.
const MIN_LEADER_TRANSFER_INTERVAL: Duration = Duration::from_secs(30);

/// An input to the leader's duties. All except [`LeaderDutyInput::Done`] are delivered whether or not this node is the
/// leader.
#[derive(Clone, Debug)]
pub enum LeaderDutyInput {
    /// The term in which this node is the leader: it was elected, a quorum confirms it, and it has applied all entries
    /// committed before that term. `None` if it is not the leader or cannot be sure.
    Leads(Option<LeaderTerm>),
    /// The cluster as this node sees it now.
    Cluster(Arc<Cluster>),
    /// One node's report on whether another node is alive. This node reports each change at once; other nodes report
    /// about every 200 ms, if at all.
    Opinion {
        /// The observing node.
        observer: NodeId,
        /// The observed node.
        about: NodeId,
        /// The observed state.
        state: PeerState,
    },
    /// The members of the Raft group as the leader sees them.
    Raft(BTreeMap<NodeId, RaftMember>),
    /// A node's tables have diverged, so it gets no lease until it rejoins.
    Diverged {
        /// The node whose tables have diverged.
        node: NodeId,
        /// The node's incarnation (membership period) in which its tables diverged.
        incarnation: u64,
    },
    /// The result of an action (`LeaderDuty`) that the leader performed.
    Done {
        /// The ID from the duty's [`Effect`].
        ticket: u64,
        /// Whether the change was applied. A change based on stale state is not.
        made: bool,
    },
}

/// A term of leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaderTerm {
    /// Raft's term.
    pub term: u64,
    /// The previous leader, if its lease need not be waited for; see [`LeaseGrantor::lead`].
    pub former: Option<NodeId>,
}

/// A member of the Raft group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RaftMember {
    /// The host and port at which Raft reaches the member.
    pub address: String,
    /// Whether the member is a Raft voter.
    pub voter: bool,
    /// Whether the member's Raft log has nearly caught up with the leader's.
    pub current: bool,
}

/// A duty for this node to perform as the leader. It is never forwarded to a later leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Effect {
    /// An ID that is returned in [`LeaderDutyInput::Done`].
    pub ticket: u64,
    /// The action to perform.
    pub duty: LeaderDuty,
}

/// An action of the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaderDuty {
    /// Propose fencing a node whose lease has expired.
    Fence {
        /// The node to fence.
        node: NodeId,
        /// The incarnation (membership period) of the node that the fencing ends.
        incarnation: u64,
    },
    /// Propose these shard moves.
    Place(Vec<ShardMove>),
    /// Add a member to Raft as a learner, or update its address.
    AddLearner {
        /// The node to add as a learner.
        node: NodeId,
        /// The host and port of the node's gRPC server.
        address: String,
    },
    /// Remove a learner that is no longer a member.
    DropLearner(NodeId),
    /// Make these nodes the voters, and all others learners.
    SetVoters(BTreeSet<NodeId>),
    /// Transfer leadership to this voter, which more nodes can reach.
    TransferLead(NodeId),
}

/// The state machine for the Raft leader's duties: leases, fencing, shard placement and voters. It is idle on every
/// other node.
#[derive(Debug)]
pub struct LeaderDutyMachine {
    me: NodeId,
    leads: Option<u64>,
    cluster: Arc<Cluster>,
    grantor: LeaseGrantor,
    /// Liveness reports by (observer, subject): the state, since when it has been reported, and when it was last
    /// reported.
    opinions: BTreeMap<(NodeId, NodeId), LivenessReport>,
    fenced_since: BTreeMap<NodeId, Instant>,
    /// Each member's incarnation (membership period), and when this node first saw that incarnation.
    incarnations: BTreeMap<NodeId, (u64, Instant)>,
    raft: BTreeMap<NodeId, RaftMember>,
    /// The nodes whose tables have diverged, each with the incarnation (membership period) in which that was found.
    diverged: BTreeMap<NodeId, u64>,
    slots: RunningLeaderDuties,
    /// The planned shard moves, and the version of the cluster state that they were planned for.
    plan: Option<(u64, Vec<ShardMove>)>,
    tick_at: Instant,
    /// The earliest time for the next leadership transfer.
    transfer_at: Instant,
    /// Whether something has changed that the duties depend on.
    fresh: bool,
    effects: VecDeque<Effect>,
}

#[derive(Clone, Copy, Debug)]
struct LivenessReport {
    state: PeerState,
    since: Instant,
    reported: Instant,
}

impl LeaderDutyMachine {
    /// Creates the state for a node that is not yet the leader.
    #[must_use]
    pub fn new(me: NodeId, waits: ShardTakeoverDelays) -> Self {
        Self {
            me,
            leads: None,
            cluster: Arc::new(Cluster::default()),
            grantor: LeaseGrantor::new(waits),
            opinions: BTreeMap::new(),
            fenced_since: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            raft: BTreeMap::new(),
            diverged: BTreeMap::new(),
            slots: RunningLeaderDuties::default(),
            plan: None,
            fresh: false,
            tick_at: Instant::ORIGIN,
            transfer_at: Instant::ORIGIN,
            effects: VecDeque::new(),
        }
    }

    /// Handles a lease renewal. Call it only while Raft confirms that this node is the leader.
    pub fn renew(&mut self, now: Instant, node: NodeId, incarnation: u64, lease: Duration) -> LeaseResponse {
        self.notice_stall(now);
        self.grantor.renew(now, &self.cluster, node, incarnation, lease)
    }

    /// Processes an input.
    pub fn handle_input(&mut self, now: Instant, input: LeaderDutyInput) {
        self.notice_stall(now);
        match input {
            LeaderDutyInput::Leads(leads) => self.on_leads(now, leads),
            LeaderDutyInput::Cluster(cluster) => self.on_cluster(now, cluster),
            LeaderDutyInput::Opinion { observer, about, state } => self.on_opinion(now, observer, about, state),
            LeaderDutyInput::Raft(raft) => self.raft = raft,
            LeaderDutyInput::Diverged { node, incarnation } => {
                self.fresh |= self.diverged.insert(node, incarnation) != Some(incarnation);
            }
            LeaderDutyInput::Done { ticket, made } => {
                self.fresh = true;
                self.slots.done(now, ticket, made);
            }
        }
        self.work(now);
    }

    /// Processes expired timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.notice_stall(now);
        self.work(now);
    }

    /// When [`Self::handle_timeout`] is due. Running it much later is treated as a process stall.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.leads.map(|_| self.tick_at)
    }

    /// Returns the next effect. Drain the effects after each input or timeout.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Detects that this process was stalled. Another Raft leader may have been elected and granted leases meanwhile,
    /// so this node waits for such leases to expire before it declares any node failed, as a new leader does.
    fn notice_stall(&mut self, now: Instant) {
        if let Some(term) = self.leads.filter(|_| now > self.tick_at + PROCESS_STALL_THRESHOLD) {
            self.grantor.lead(now, term, None);
            self.tick_at = now;
        }
    }

    fn on_leads(&mut self, now: Instant, leads: Option<LeaderTerm>) {
        let term = leads.map(|lead| lead.term);
        if term == self.leads {
            return;
        }
        (self.leads, self.tick_at, self.plan) = (term, now, None);
        self.slots.drop_all();
        self.effects.clear();
        self.grantor.resign();
        if let Some(LeaderTerm { term, former }) = leads {
            self.grantor.lead(now, term, former);
            self.slots.rest(LeaderDutyKind::Raft, now + VOTER_CHANGE_PAUSE);
        }
    }

    fn on_cluster(&mut self, now: Instant, cluster: Arc<Cluster>) {
        if cluster.version < self.cluster.version {
            return;
        }
        let fenced = |node: &NodeId| cluster.member(*node).is_some_and(|member| member.liveness == Liveness::Fenced);
        self.fenced_since.retain(|node, _| fenced(node));
        for node in cluster.members().keys().filter(|node| fenced(node)) {
            self.fenced_since.entry(*node).or_insert(now);
        }
        self.incarnations.retain(|node, _| cluster.member(*node).is_some());
        self.diverged.retain(|node, _| cluster.member(*node).is_some());
        for member in cluster.members().values() {
            let incarnation = self.incarnations.entry(member.id).or_insert((member.incarnation, now));
            if incarnation.0 != member.incarnation {
                *incarnation = (member.incarnation, now);
            }
        }
        self.opinions.retain(|(observer, about), _| {
            (cluster.member(*observer).is_some() || *observer == self.me) && cluster.member(*about).is_some()
        });
        self.grantor.keep(now, &cluster);
        if self.cluster.members().keys().any(|node| cluster.member(*node).is_none()) {
            // A node that has lost its disk is removed just before it joins again, and can then take its former seat.
            self.slots.rest(LeaderDutyKind::Raft, now + VOTER_CHANGE_PAUSE);
        }
        self.fresh |= cluster.version != self.cluster.version;
        self.cluster = cluster;
    }

    fn on_opinion(&mut self, now: Instant, observer: NodeId, about: NodeId, state: PeerState) {
        let known = |node: NodeId| self.cluster.member(node).is_some();
        if !known(about) || (!known(observer) && observer != self.me) {
            return;
        }
        let opinion =
            self.opinions.entry((observer, about)).or_insert(LivenessReport { state, since: now, reported: now });
        if opinion.state != state {
            (opinion.since, self.fresh) = (now, true);
        }
        (opinion.state, opinion.reported) = (state, now);
    }

    fn work(&mut self, now: Instant) {
        let due = std::mem::take(&mut self.fresh) || now >= self.tick_at;
        if self.leads.is_none() || self.cluster.id.is_empty() || !due {
            return;
        }
        self.tick_at = now + LEADER_TICK_INTERVAL;
        self.slots.expire(now);
        self.transfer_lead(now);
        self.fence(now);
        self.place(now);
        self.keep_raft(now);
    }

    fn act(&mut self, now: Instant, slot: LeaderDutyKind, duty: LeaderDuty) {
        let ticket = self.slots.begin(now, slot, self.cluster.version);
        self.effects.push_back(Effect { ticket, duty });
    }

    fn own_opinion(&self, about: NodeId) -> Option<&LivenessReport> {
        self.opinions.get(&(self.me, about))
    }

    /// Whether this leader considers a node dead and no other live node has recently reported it alive. Earlier reports
    /// do not count for a node that has just rejoined. Such a node is dead only if it has failed since, or has sent no
    /// first heartbeat within the timeout.
    fn is_dead(&self, now: Instant, node: NodeId) -> bool {
        let heard = |observer: NodeId| self.own_opinion(observer).is_some_and(|opinion| opinion.state == PeerState::Up);
        let vetoes = |((observer, about), opinion): (&(NodeId, NodeId), &LivenessReport)| {
            *about == node
                && opinion.state == PeerState::Up
                && now.since(opinion.reported) < OBSERVER_REPORT_TTL * 2
                && heard(*observer)
        };
        let of_this_incarnation = |opinion: &LivenessReport| {
            self.incarnations
                .get(&node)
                .is_some_and(|(_, since)| opinion.since > *since || now >= *since + FIRST_CONTACT_TIMEOUT)
        };
        let dead = |opinion: &LivenessReport| opinion.state == PeerState::Dead && of_this_incarnation(opinion);
        // There is an opinion for each pair of nodes, so they are searched last.
        self.own_opinion(node).is_some_and(dead) && !self.opinions.iter().any(vetoes)
    }

    /// Whether a node has had no lease for `long` since it last joined the cluster.
    fn is_unleased(&self, now: Instant, node: NodeId, long: Duration) -> bool {
        let incarnations = self.incarnations.get(&node).is_some_and(|(_, since)| now >= *since + long);
        incarnations && self.grantor.unleased(node, now) >= long
    }

    /// Transfers Raft leadership to a voter that more nodes can reach. If the link between two sites is cut, the nodes
    /// at the far end cannot renew their leases with this leader, although other nodes still reach them. A voter in a
    /// third site may be reachable from both ends.
    fn transfer_lead(&mut self, now: Instant) {
        if now < self.transfer_at || !self.slots.is_free(now, LeaderDutyKind::Raft, 0) {
            return;
        }
        let others = self.cluster.members().values().filter(|member| member.id != self.me);
        let others = others.filter(|member| member.liveness != Liveness::Fenced).map(|member| member.id);
        let is_up = |node: NodeId| self.own_opinion(node).is_some_and(|opinion| opinion.state == PeerState::Up);
        let (lost, reached): (Vec<NodeId>, Vec<NodeId>) =
            others.partition(|node| !is_up(*node) && self.is_unleased(now, *node, LEADER_UNREACHABLE_TIMEOUT));
        let heard = |by: NodeId, node: NodeId| {
            let reports = |opinion: &LivenessReport| {
                opinion.state == PeerState::Up && now.since(opinion.reported) < OBSERVER_REPORT_TTL * 2
            };
            by == node || self.opinions.get(&(by, node)).is_some_and(reports)
        };
        let reaches_more = |successor: &NodeId| {
            lost.iter().any(|node| heard(*successor, *node)) && reached.iter().all(|node| heard(*successor, *node))
        };
        let may_lead =
            |node: &NodeId| self.raft.get(node).is_some_and(|raft_member| raft_member.voter && raft_member.current);
        let successor = reached.iter().copied().find(|node| may_lead(node) && reaches_more(node));
        if let Some(successor) = successor {
            self.transfer_at = now + MIN_LEADER_TRANSFER_INTERVAL;
            self.act(now, LeaderDutyKind::Raft, LeaderDuty::TransferLead(successor));
        }
    }

    /// Declares nodes failed (fences them) if they are dead or have been without a lease for too long. Also completes
    /// any fencing that was already started, because the leader never grants that node a lease again until it is
    /// complete.
    fn fence(&mut self, now: Instant) {
        let cluster = Arc::clone(&self.cluster);
        for member in cluster.members().values() {
            let slot = LeaderDutyKind::Fence(member.id);
            let known = member.id != self.me && member.liveness != Liveness::Fenced;
            let begun = self.grantor.is_being_fenced(member.id, member.incarnation);
            let is_diverged = self.diverged.get(&member.id) == Some(&member.incarnation);
            let is_idle = is_diverged || self.is_unleased(now, member.id, UNLEASED_FENCE_TIMEOUT);
            let due = known && (begun || is_idle || self.is_dead(now, member.id));
            if let Some(free_at) = self.grantor.free_at(member.id).filter(|free_at| due && *free_at > now) {
                self.tick_at = self.tick_at.min(free_at);
            }
            if due && self.grantor.may_fence(member.id, now) && self.slots.is_free(now, slot, cluster.version) {
                self.grantor.begin_fence(member.id, member.incarnation);
                self.act(now, slot, LeaderDuty::Fence { node: member.id, incarnation: member.incarnation });
            }
        }
    }

    /// Proposes the next set of shard moves. It skips the shards of a node that another leader declared failed, for as
    /// long as that node may still hold a lease and be serving them.
    fn place(&mut self, now: Instant) {
        if self.slots.fencing() || !self.slots.is_free(now, LeaderDutyKind::Place, self.cluster.version) {
            return;
        }
        let cluster = Arc::clone(&self.cluster);
        if self.plan.as_ref().is_none_or(|(version, _)| *version != cluster.version) {
            self.plan = Some((cluster.version, balance(&cluster)));
        }
        let fenced = |node: NodeId| cluster.member(node).is_none_or(|member| member.liveness == Liveness::Fenced);
        let needed = |step: &ShardMove| cluster.shard(step.shard).owner.is_none_or(fenced);
        let free = |step: &ShardMove| {
            let owner = cluster.shard(step.shard).owner.filter(|owner| fenced(*owner));
            owner.is_none_or(|owner| {
                let incarnation = cluster.member(owner).map_or(u64::MAX, |member| member.incarnation);
                self.grantor.may_reassign(owner, incarnation, now)
            })
        };
        let trouble = self.in_trouble(now);
        let plan = self.plan.iter().flat_map(|(_, moves)| moves);
        let moves: Vec<ShardMove> = plan.filter(|step| free(step) && (!trouble || needed(step))).copied().collect();
        if moves.is_empty() {
            return;
        }
        let bare = |step: &ShardMove| cluster.shard(step.shard).backup.is_none_or(fenced);
        let urgent = moves.iter().any(|step| needed(step) || bare(step));
        self.act(now, LeaderDutyKind::Place, LeaderDuty::Place(moves));
        if !urgent {
            self.slots.rest(LeaderDutyKind::Place, now + SHARD_MOVE_PAUSE);
        }
    }

    /// Whether a node that carries calls has just stopped responding, or has never responded. If it turns out to have
    /// failed, shards that are moved now might have to move again.
    fn in_trouble(&self, now: Instant) -> bool {
        let carriers = self.cluster.members().values().filter(|member| member.carries() && member.id != self.me);
        carriers.map(|member| self.own_opinion(member.id)).any(|opinion| {
            opinion
                .is_none_or(|opinion| opinion.state != PeerState::Up && now.since(opinion.since) < MAX_SHARD_MOVE_DELAY)
        })
    }

    fn keep_raft(&mut self, now: Instant) {
        if !self.raft.contains_key(&self.me) || !self.slots.is_free(now, LeaderDutyKind::Raft, 0) {
            return;
        }
        let Some(duty) = self.enlisting().or_else(|| self.electing(now)) else { return };
        self.act(now, LeaderDutyKind::Raft, duty);
        self.slots.rest(LeaderDutyKind::Raft, now + VOTER_CHANGE_PAUSE);
    }

    fn enlisting(&self) -> Option<LeaderDuty> {
        let missing = self
            .cluster
            .members()
            .values()
            .find(|member| self.raft.get(&member.id).is_none_or(|raft_member| raft_member.address != *member.mesh));
        if let Some(member) = missing {
            return Some(LeaderDuty::AddLearner { node: member.id, address: member.mesh.to_string() });
        }
        let gone =
            self.raft.iter().find(|(node, raft_member)| !raft_member.voter && self.cluster.member(**node).is_none());
        gone.map(|(node, _)| LeaderDuty::DropLearner(*node))
    }

    fn electing(&self, now: Instant) -> Option<LeaderDuty> {
        let current: BTreeSet<NodeId> =
            self.raft.iter().filter(|(_, raft_member)| raft_member.voter).map(|(node, _)| *node).collect();
        let heard = |node: &NodeId| {
            *node == self.me || self.own_opinion(*node).is_some_and(|opinion| opinion.state == PeerState::Up)
        };
        let live: BTreeSet<NodeId> = self
            .raft
            .iter()
            .filter(|(node, raft_member)| heard(node) && raft_member.current)
            .map(|(node, _)| *node)
            .collect();
        let gone = |node: NodeId| self.fenced_since.get(&node).map(|since| now.since(*since));
        voters(&self.cluster, &current, &live, gone).map(LeaderDuty::SetVoters)
    }
}
