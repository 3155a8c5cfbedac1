//! The mesh's control loop. Feeds time and messages to the state machines for liveness, lease, handover and leader
//! duties, and executes their effects. It makes no decisions itself.

mod effects;
mod former_leader;
mod leadership;
mod peers;

use crate::Error;
use crate::bootstrap::{self, IncarnationStartOutcome, JoinedIdentity};
use crate::clocks::{PeerClockReading, PeerClockTracker, wall_ms};
use crate::core::{JoinPhase, SharedState, count_refused};
use crate::divergence::{DivergenceDetector, DivergenceVerdict};
use crate::event::ControlLoopEvent;
use crate::handover::{self, ShardHandover};
use crate::leader::{LeaderDutyInput as LeaderInput, LeaderDutyMachine, LeaderTerm, RaftMember};
use crate::lease::{LeaseRenewalInput as LeaseInput, LeaseRenewalMachine, LeaseResponse};
use crate::liveness::{FailureDetector, FailureDetectorInput as LivenessInput, PeerState};
use crate::proto::{
    Astray, Content, ControlReply, Grant, Hearing, PROTOCOL_VERSION, ProbeAnswer, Release, Renew, control_reply,
    control_request,
};
use crate::queue::StreamQueueSender;
use crate::routes::PeerRouteSelector;
use crate::timing::{LEASE_RENEW_INTERVAL, MAX_LEASE};
use former_leader::FormerLeader;
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The timeout for asking Raft whether this node is the leader. No answer counts as no.
const LEADER_CHECK_TIMEOUT: Duration = Duration::from_millis(20);
/// How many log entries a node may lag behind the leader and still become a voter.
const MAX_NEW_VOTER_LAG_ENTRIES: u64 = 1000;
/// How often to log again why this node cannot start.
const START_FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The longest sleep, so that metrics stay current.
const MAX_CONTROL_LOOP_SLEEP: Duration = Duration::from_secs(1);
/// How often the peers and the metrics are published while nothing changes.
const STATUS_PUBLISH_INTERVAL: Duration = Duration::from_millis(100);

/// The result of a background task.
enum ControlTaskResult {
    Start(IncarnationStartOutcome),
    Duty {
        ticket: u64,
        made: bool,
    },
    SipProbed {
        about: NodeId,
        answered: bool,
    },
    /// The result of a Raft read barrier, after which all entries committed before this term are applied on this node.
    Barrier {
        term: u64,
        reached: bool,
    },
}

struct ControlLoop {
    core: Arc<SharedState>,
    me: NodeId,
    liveness: FailureDetector,
    holder: LeaseRenewalMachine,
    duties: LeaderDutyMachine,
    leads: Option<u64>,
    /// Raft did not answer the last question within [`LEADER_CHECK_TIMEOUT`].
    is_raft_late: bool,
    /// The incarnation for which the leader's renewal of its own lease waits for Raft's next answer.
    deferred_renewal: Option<u64>,
    leader: Option<NodeId>,
    former_leader: FormerLeader,
    /// When this node, as leader, sent the last request for a full lease that each node has granted.
    extensions: BTreeMap<NodeId, Instant>,
    /// The last Raft term in which this node, as leader, had applied all entries committed earlier (the read barrier).
    /// `settling` is the term for which that is still pending.
    settled_term: u64,
    settling: Option<u64>,
    /// The reply queue of each node's newest control stream, for replies that are sent later.
    replies: BTreeMap<NodeId, StreamQueueSender<ControlReply>>,
    agreement: DivergenceDetector,
    /// A leader has reported that this node's tables have diverged.
    diverged: bool,
    clocks: PeerClockTracker,
    router: PeerRouteSelector,
    /// The last reason why this node could not start, and when it was logged.
    logged: Option<(String, Instant)>,
    work: JoinSet<ControlTaskResult>,
    /// The control loop's state has changed and must be published to its readers.
    changed: bool,
    publish_at: Instant,
    raft_members_at: Instant,
}

/// Joins the cluster, then runs until stopped.
pub(crate) async fn run(core: Arc<SharedState>) -> String {
    let entered = match bootstrap::enter(&core).await {
        Ok(entered) => entered,
        Err(error) => {
            tracing::error!(%error, "cluster: this node cannot become an active member and will shut down");
            core.phase.send_replace(JoinPhase::Out(error));
            // Restarting the control loop would not help. The code that started the node shuts it down.
            return std::future::pending().await;
        }
    };
    ControlLoop::new(core, entered).run().await
}

/// The duration in a renewal or a grant. Nodes before protocol 20 send none.
fn lease_of(lease_ms: u32) -> Duration {
    if lease_ms == 0 { MAX_LEASE } else { Duration::from_millis(lease_ms.into()) }
}

impl ControlLoop {
    fn new(core: Arc<SharedState>, entered: JoinedIdentity) -> Self {
        let (me, now) = (entered.node, core.now());
        *core.status.handover().write() = Some(ShardHandover::new(me, core.options.waits));
        if entered.incarnation.is_some() {
            core.phase.send_replace(JoinPhase::In);
        }
        Self {
            me,
            liveness: FailureDetector::new(me, now),
            holder: LeaseRenewalMachine::new(me, entered.incarnation, now),
            duties: LeaderDutyMachine::new(me, core.options.waits),
            leads: None,
            is_raft_late: false,
            deferred_renewal: None,
            leader: None,
            former_leader: FormerLeader::default(),
            extensions: BTreeMap::new(),
            settled_term: 0,
            settling: None,
            replies: BTreeMap::new(),
            agreement: DivergenceDetector::default(),
            diverged: false,
            clocks: PeerClockTracker::default(),
            router: PeerRouteSelector::default(),
            logged: None,
            work: JoinSet::new(),
            changed: true,
            publish_at: Instant::ORIGIN,
            raft_members_at: Instant::ORIGIN,
            core,
        }
    }

    async fn run(mut self) -> String {
        let core = Arc::clone(&self.core);
        let mut events = core.events_in.lock().await;
        let mut versions = core.tables.cluster_watch();
        let mut leadership = core.tables.leadership();
        versions.mark_changed();
        leadership.mark_changed();
        loop {
            let pause = self.due().since(core.now());
            tokio::select! {
                biased;
                changed = versions.changed() => match changed {
                    Ok(()) => self.on_cluster(),
                    Err(_) => return "the table store has stopped".to_owned(),
                },
                changed = leadership.changed() => match changed {
                    Ok(()) => self.on_leadership(&leadership),
                    Err(_) => return "the table store has stopped".to_owned(),
                },
                Some(done) = self.work.join_next() => match done {
                    Ok(done) => self.on_done(done),
                    Err(failed) => return format!("a cluster task failed: {failed}"),
                },
                Some(event) = events.recv() => {
                    self.ask_raft(&leadership).await;
                    self.on_event(event);
                }
                () = tokio::time::sleep(pause) => self.ask_raft(&leadership).await,
            }
            self.settle();
        }
    }

    fn due(&self) -> Instant {
        let handover = self.core.status.handover().read().as_ref().and_then(ShardHandover::poll_timeout);
        let timeouts = [self.liveness.poll_timeout(), self.holder.poll_timeout(), self.duties.poll_timeout(), handover];
        let idle = self.core.now() + MAX_CONTROL_LOOP_SLEEP;
        timeouts.into_iter().flatten().fold(idle, Instant::min)
    }

    /// Processes all state machines' timers, then executes their effects until none remain.
    fn settle(&mut self) {
        let now = self.core.now();
        // Detecting a pause of this machine takes an echo from most peers, which must not wait for a slow heartbeat.
        self.liveness.set_leader(self.leader.filter(|_| !self.clocks.is_in_doubt(now)));
        self.liveness.handle_timeout(now);
        self.holder.handle_timeout(now);
        self.duties.handle_timeout(now);
        self.with_handover(ShardHandover::handle_timeout);
        while self.perform() {}
        self.publish();
    }

    fn with_handover(&self, act: impl FnOnce(&mut ShardHandover, Instant)) {
        let now = self.core.now();
        if let Some(handover) = self.core.status.handover().write().as_mut() {
            act(handover, now);
        }
    }

    fn on_cluster(&mut self) {
        let (cluster, now) = (self.core.tables.cluster(), self.core.now());
        self.replies.retain(|node, _| cluster.member(*node).is_some());
        self.extensions.retain(|node, _| cluster.member(*node).is_some());
        self.clocks.retain(|node| cluster.member(node).is_some());
        self.liveness.handle_input(now, LivenessInput::Cluster(Arc::clone(&cluster)));
        self.holder.handle_input(now, LeaseInput::Cluster(&cluster));
        self.duties.handle_input(now, LeaderInput::Cluster(Arc::clone(&cluster)));
        self.with_handover(|handover, now| handover.handle_input(now, handover::ShardHandoverInput::Cluster(&cluster)));
        let states: Vec<(NodeId, PeerState)> =
            self.liveness.figures(now).map(|(node, figures)| (node, figures.state)).collect();
        for (about, state) in states {
            self.duties.handle_input(now, LeaderInput::Opinion { observer: self.me, about, state });
        }
        self.changed = true;
    }

    fn on_leadership(&mut self, leadership: &watch::Receiver<raft_store::LeadershipStatus>) {
        let (now, leadership) = (self.core.now(), leadership.borrow().clone());
        self.raft_members_at = now + STATUS_PUBLISH_INTERVAL;
        let leader = leadership.leader.as_ref().map(|(node, _)| *node);
        self.leader = leader;
        self.former_leader.see(now, leader.filter(|leader| *leader != self.me), leadership.term);
        self.holder.handle_input(now, LeaseInput::Leader(leader));
        if !leadership.me {
            self.lead(None);
            return;
        }
        let matched: BTreeMap<NodeId, Option<u64>> = leadership.matched.iter().copied().collect();
        let voters = self.core.tables.voters();
        let cluster = self.core.tables.cluster();
        let raft_member = |node: NodeId| {
            let behind = matched.get(&node).copied().flatten();
            RaftMember {
                // Connections use the address in the tables, regardless of what Raft has stored.
                address: cluster.member(node).map(|member| member.mesh.to_string()).unwrap_or_default(),
                voter: voters.contains(&node),
                current: node == self.me
                    || behind.is_some_and(|index| index + MAX_NEW_VOTER_LAG_ENTRIES >= leadership.log),
            }
        };
        let raft_members =
            voters.iter().chain(&self.core.tables.learners()).map(|node| (*node, raft_member(*node))).collect();
        self.duties.handle_input(now, LeaderInput::Raft(raft_members));
    }

    /// Rechecks with Raft whether this node is the leader, before each decision that depends on it.
    async fn ask_raft(&mut self, leadership: &watch::Receiver<raft_store::LeadershipStatus>) {
        let (me, term) = {
            let leadership = leadership.borrow();
            (leadership.me, leadership.term)
        };
        let answer = if me {
            tokio::time::timeout(LEADER_CHECK_TIMEOUT, self.core.tables.leads()).await.ok()
        } else {
            Some(false)
        };
        self.is_raft_late = answer.is_none();
        let leads = answer == Some(true);
        if leads && self.settled_term != term && self.settling != Some(term) {
            self.settling = Some(term);
            let tables = self.core.tables.clone();
            self.work
                .spawn(async move { ControlTaskResult::Barrier { term, reached: tables.read_index().await.is_ok() } });
        }
        self.lead((leads && self.settled_term == term).then_some(term));
        // The leader's lease counts from Raft's last heartbeat, so it may not last until the next regular renewal.
        let remaining = self.holder.remaining(self.core.now());
        let expiring =
            (leads && !remaining.is_zero() && remaining < LEASE_RENEW_INTERVAL).then(|| self.holder.incarnation());
        if let Some(incarnation) = self.deferred_renewal.take().or(expiring).filter(|_| self.core.tables.is_whole()) {
            self.renew_here(incarnation);
        }
        // Raft membership can change without a leadership update.
        if leads && self.core.now() >= self.raft_members_at {
            self.on_leadership(leadership);
        }
    }

    fn lead(&mut self, leads: Option<u64>) {
        if self.leads != leads {
            self.leads = leads;
            self.agreement = DivergenceDetector::default();
            let now = self.core.now();
            // A transfer of leadership does not wait for the former leader's lease, as an election does.
            let tables = &self.core.tables;
            let former = self.former_leader.node(now, tables.former_leader()).filter(|_| !tables.was_just_led());
            let lead = leads.map(|term| LeaderTerm { term, former });
            self.duties.handle_input(now, LeaderInput::Leads(lead));
        }
    }

    fn on_done(&mut self, done: ControlTaskResult) {
        let now = self.core.now();
        match done {
            ControlTaskResult::Start(IncarnationStartOutcome::Begun(incarnation)) => {
                self.holder.handle_input(now, LeaseInput::Started(incarnation));
                // The tables may have shown the new incarnation before the response arrived.
                self.on_cluster();
            }
            ControlTaskResult::Start(IncarnationStartOutcome::Failed(why)) => {
                if self
                    .logged
                    .as_ref()
                    .is_none_or(|(logged, at)| *logged != why || now.since(*at) > START_FAILURE_LOG_INTERVAL)
                {
                    tracing::warn!(reason = %why, "cluster: failed to become an active member; retrying");
                    self.logged = Some((why, now));
                }
                self.holder.handle_input(now, LeaseInput::StartFailed);
            }
            ControlTaskResult::Start(IncarnationStartOutcome::Refused(error)) => {
                self.holder.handle_input(now, LeaseInput::Refused);
                self.core.phase.send_replace(JoinPhase::Out(error));
            }
            ControlTaskResult::Duty { ticket, made } => {
                self.duties.handle_input(now, LeaderInput::Done { ticket, made })
            }
            ControlTaskResult::SipProbed { about, answered } => {
                self.liveness.handle_input(now, LivenessInput::SipProbed { about, answered });
            }
            ControlTaskResult::Barrier { term, reached } => {
                self.settling = None;
                if reached {
                    self.settled_term = term;
                }
            }
        }
    }

    fn on_event(&mut self, event: ControlLoopEvent) {
        match event {
            ControlLoopEvent::Asked { node, incarnation, frame, replies } => {
                self.on_asked(node, incarnation, frame, &replies);
                self.replies.insert(node, replies);
            }
            ControlLoopEvent::Answered { node, incarnation, frame } => self.on_answered(node, incarnation, frame),
            ControlLoopEvent::Resign(successors) => self.resign(&successors),
            ControlLoopEvent::Disowned => self.holder.handle_input(self.core.now(), LeaseInput::Disowned),
        }
    }

    fn on_asked(
        &mut self,
        node: NodeId,
        incarnation: u64,
        frame: control_request::Frame,
        replies: &StreamQueueSender<ControlReply>,
    ) {
        let now = self.core.now();
        match frame {
            control_request::Frame::Heartbeat(heartbeat) => {
                self.liveness.note_reach(now, node, &heartbeat.reaches);
                self.router.heard(node, heartbeat.reaches);
                self.liveness.handle_input(now, LivenessInput::Heard { from: node, incarnation, rtt: None });
            }
            control_request::Frame::Renew(renew) => self.on_renew(node, incarnation, &renew, replies),
            control_request::Frame::Probe(probe) => {
                let asked = LivenessInput::Asked { from: node, about: probe.node, round: probe.round };
                self.liveness.handle_input(now, asked);
            }
            control_request::Frame::Release(release) => self.on_release(node, &release),
            control_request::Frame::Extend(extension) => {
                self.former_leader.extend(now);
                // If this is lost, the leader will ask again.
                let _ = replies.push(ControlReply { frame: Some(control_reply::Frame::Extended(extension)) }, 0);
            }
            control_request::Frame::Opening(_) => count_refused("unknown_frame"),
        }
    }

    fn on_renew(&mut self, node: NodeId, incarnation: u64, renew: &Renew, replies: &StreamQueueSender<ControlReply>) {
        let now = self.core.now();
        for opinion in &renew.opinions {
            let state = match opinion.hearing() {
                Hearing::Up => PeerState::Up,
                Hearing::Suspect => PeerState::Suspect,
                Hearing::Dead => PeerState::Dead,
                Hearing::Unspecified => continue,
            };
            self.duties.handle_input(now, LeaderInput::Opinion { observer: node, about: opinion.node, state });
        }
        if self.leads.is_none() || renew.incarnation != incarnation || !self.agrees(node, incarnation, renew, replies) {
            return;
        }
        match self.duties.renew(now, node, incarnation, lease_of(renew.lease_ms)) {
            LeaseResponse::Granted { version } => {
                let grant = Grant { sent_us: renew.sent_us, incarnation, version, lease_ms: renew.lease_ms };
                // A node whose queue is full is about to lose its stream, and with it its lease.
                let _ = replies.push(ControlReply { frame: Some(control_reply::Frame::Grant(grant)) }, 0);
            }
            LeaseResponse::Refused(denial) => {
                tracing::debug!(node, ?denial, "cluster: refused to renew a node's lease")
            }
        }
    }

    /// Compares a node's tables with this Raft leader's, and returns whether the node's lease may be renewed. A node
    /// whose tables have diverged would misroute calls.
    fn agrees(
        &mut self,
        node: NodeId,
        incarnation: u64,
        renew: &Renew,
        replies: &StreamQueueSender<ControlReply>,
    ) -> bool {
        let (now, tables) = (self.core.now(), self.core.tables.clone());
        let content = renew.content.filter(|content| content.protocol == PROTOCOL_VERSION);
        let is_same = content.and_then(|Content { entry, revision, cluster, digest, .. }| {
            tables.is_same(&raft_store::TablesDigest { entry, revision, cluster, digest })
        });
        self.agreement.retain(|node| self.liveness.state(node) == Some(PeerState::Up));
        match self.agreement.judge(now, node, is_same) {
            DivergenceVerdict::Alike => true,
            DivergenceVerdict::Open => false,
            DivergenceVerdict::Diverged => {
                tracing::error!(
                    node,
                    name = self.core.name(node),
                    "cluster: a node's tables have diverged from the cluster's; it gets no lease until it has reloaded them"
                );
                self.duties.handle_input(now, LeaderInput::Diverged { node, incarnation });
                let diverged = control_reply::Frame::Astray(Astray { incarnation });
                // If this is lost, the node will ask again.
                let _ = replies.push(ControlReply { frame: Some(diverged) }, 0);
                false
            }
            DivergenceVerdict::LeaderDiverged => {
                tracing::error!(
                    "cluster: this node is the Raft leader, but its tables differ from those of most nodes; transferring leadership"
                );
                self.agreement = DivergenceDetector::default();
                supervise::spawn(async move { tables.hand_over().await });
                false
            }
        }
    }

    fn on_release(&self, from: NodeId, release: &Release) {
        let shards: Vec<(u16, u32)> = release
            .shards
            .iter()
            .filter_map(|released| Some((u16::try_from(released.shard).ok()?, released.epoch)))
            .collect();
        self.with_handover(|handover, now| {
            handover.handle_input(now, handover::ShardHandoverInput::Released { from, shards: &shards });
        });
    }

    fn on_answered(&mut self, node: NodeId, incarnation: u64, frame: control_reply::Frame) {
        let now = self.core.now();
        match frame {
            control_reply::Frame::Echo(echo) => {
                let rtt = now.since(Instant::from_micros(echo.sent_us));
                let reading = PeerClockReading { wall_ms: echo.wall_ms, steady_us: echo.steady_us, rtt };
                self.core.transit.lock().on_echo(now, node, incarnation, reading);
                self.compare_clocks(node, reading);
                self.liveness.handle_input(now, LivenessInput::Heard { from: node, incarnation, rtt: Some(rtt) });
            }
            control_reply::Frame::Grant(Grant { sent_us, incarnation, version, lease_ms }) => {
                let stamp = Instant::from_micros(sent_us);
                self.diverged = false;
                self.holder
                    .handle_input(now, LeaseInput::Granted { stamp, incarnation, version, lease: lease_of(lease_ms) });
            }
            control_reply::Frame::Astray(Astray { incarnation }) => {
                if incarnation == self.core.connections.incarnation() {
                    self.diverged = true;
                    self.core.tables.renew("the leader has different tables at the same log entry");
                }
            }
            control_reply::Frame::Probe(ProbeAnswer { node: about, round, heard }) => {
                if !heard {
                    // The observer's last renewal may still vouch for the node.
                    self.duties
                        .handle_input(now, LeaderInput::Opinion { observer: node, about, state: PeerState::Suspect });
                }
                self.liveness.handle_input(now, LivenessInput::Answered { via: node, about, round, heard });
            }
            control_reply::Frame::Extended(extension) => {
                self.extensions.insert(node, Instant::from_micros(extension.sent_us).min(now));
            }
            control_reply::Frame::Opening(_) => count_refused("unknown_frame"),
        }
    }

    /// Processes another node's clock reading. Older releases send none.
    fn compare_clocks(&mut self, node: NodeId, there: PeerClockReading) {
        if there.wall_ms == 0 {
            return;
        }
        let now = self.core.now();
        if self.clocks.compare(now, wall_ms(), node, there) {
            tracing::warn!(
                "cluster: the other nodes' clocks jumped ahead, so this machine was probably paused; it stops acting as a shard owner until the leader renews its lease"
            );
            self.extensions.clear();
            self.lead(None);
            self.holder.handle_input(now, LeaseInput::Waived);
        }
    }

    /// Handles this node's removal from the cluster.
    fn on_expelled(&self) {
        let why = "this node was removed from the cluster; empty its data_dir to join again".to_owned();
        self.core.phase.send_if_modified(|phase| {
            let first = !matches!(phase, JoinPhase::Out(_));
            if first {
                *phase = JoinPhase::Out(Error::NotTaken { by: "the cluster".to_owned(), why });
            }
            first
        });
    }
}
