//! Failure detection.
//!
//! Within a site, silence alone makes a peer dead. Between sites the link may be at fault, so an observer (a third
//! node) with a different network path must agree, and a peer is not dead if an observer reaches it or its SIP address
//! responds. A stall of *this* node never marks a peer dead: a late timer restarts all timeouts.
//!
//! In a large cluster, only the Raft voters monitor every node all the time. The other nodes send slow heartbeats,
//! until they miss a peer themselves or a voter's heartbeat shows that it does.

mod peer;
#[cfg(test)]
mod tests;

use crate::timing::{
    FULL_MONITORING_PERIOD, LARGE_CLUSTER_THRESHOLD, LONG_PROCESS_STALL_THRESHOLD, PROCESS_STALL_THRESHOLD,
};
use peer::{PeerLiveness, PeerMonitoringLevel};
use placement::{Cluster, NodeId, observers};
use primitives::clock::Instant;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

pub use peer::{PeerState, PeerStats};

/// An input to the failure detector.
#[derive(Clone, Debug)]
pub enum FailureDetectorInput {
    /// This node's current view of the cluster, which lists the peers to monitor.
    Cluster(Arc<Cluster>),
    /// A heartbeat.
    Heard {
        /// The sender.
        from: NodeId,
        /// The incarnation (membership period) that the sender reports.
        incarnation: u64,
        /// The round-trip time, if the heartbeat echoes one of ours.
        rtt: Option<Duration>,
    },
    /// A peer asks whether we can reach another.
    Asked {
        /// The asking peer.
        from: NodeId,
        /// The peer whose reachability is asked about.
        about: NodeId,
        /// The probe's round number, echoed in the response.
        round: u32,
    },
    /// An observer's answer to [`Effect::Probe`].
    Answered {
        /// The third node that was asked and has answered.
        via: NodeId,
        /// The peer whose reachability was asked about.
        about: NodeId,
        /// The round number of the probe that is answered.
        round: u32,
        /// Whether the answering node can reach the peer.
        heard: bool,
    },
    /// The result of an OPTIONS to a silent peer's SIP address ([`Effect::ProbeSip`]).
    SipProbed {
        /// The silent peer.
        about: NodeId,
        /// Whether any response arrived.
        answered: bool,
    },
}

/// An effect of the failure detector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Send a heartbeat, with our incarnation.
    Beat {
        /// The recipient.
        to: NodeId,
    },
    /// Ask a third node (an observer) whether it can reach a silent peer.
    Probe {
        /// The third node to ask.
        via: NodeId,
        /// The silent peer.
        about: NodeId,
        /// The probe's round number, echoed in the response.
        round: u32,
    },
    /// Send an OPTIONS to a SIP address of a silent peer.
    ProbeSip {
        /// The silent peer.
        about: NodeId,
    },
    /// Answer a peer's probe.
    Answer {
        /// The asking peer.
        to: NodeId,
        /// The peer whose reachability was asked about.
        about: NodeId,
        /// The round number of the probe that is answered.
        round: u32,
        /// Whether this node can reach the peer that was asked about.
        heard: bool,
    },
    /// A peer's state or incarnation has changed.
    Changed {
        /// The peer.
        node: NodeId,
        /// The peer's new liveness state.
        state: PeerState,
        /// The peer's newest known incarnation (membership period).
        incarnation: u64,
    },
}

/// Counters since this process started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LivenessCounters {
    /// Peers declared dead.
    pub deaths: u64,
    /// Peers declared dead that came back without having restarted or rejoined.
    pub false_positives: u64,
    /// The probes sent to third nodes to ask whether they reach a silent peer.
    pub probes: u64,
    /// How often a third node's report or a SIP response kept a peer from being declared dead.
    pub vetoes: u64,
    /// Detected stalls of this process.
    pub stalls: u64,
    /// Heartbeats from an unknown node, or from a node's incarnation that has since been replaced.
    pub strays: u64,
}

/// The failure detector: this node's view of all peers' liveness.
#[derive(Debug)]
pub struct FailureDetector {
    me: NodeId,
    cluster: Arc<Cluster>,
    peers: BTreeMap<NodeId, PeerLiveness>,
    leader: Option<NodeId>,
    voters: BTreeSet<NodeId>,
    /// Until when this node monitors every peer, because another node misses one.
    alert_until: Instant,
    /// When this state machine last ran. `expected` is when it should run next.
    called: Instant,
    expected: Option<Instant>,
    totals: LivenessCounters,
    effects: VecDeque<Effect>,
}

impl FailureDetector {
    /// Creates a detector with no peers.
    #[must_use]
    pub fn new(me: NodeId, now: Instant) -> Self {
        Self {
            me,
            cluster: Arc::new(Cluster::default()),
            peers: BTreeMap::new(),
            leader: None,
            voters: BTreeSet::new(),
            alert_until: Instant::ORIGIN,
            called: now,
            expected: None,
            totals: LivenessCounters::default(),
            effects: VecDeque::new(),
        }
    }

    /// A peer's state; `None` for unknown nodes and for this node.
    #[must_use]
    pub fn state(&self, node: NodeId) -> Option<PeerState> {
        self.peers.get(&node).map(PeerLiveness::state)
    }

    /// The peers that are up.
    #[must_use]
    pub fn live(&self) -> BTreeSet<NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.state() == PeerState::Up).map(|(node, _)| *node).collect()
    }

    /// The statistics of each peer.
    pub fn figures(&self, now: Instant) -> impl Iterator<Item = (NodeId, PeerStats)> + '_ {
        self.peers.iter().map(move |(node, peer)| (*node, peer.figures(now)))
    }

    /// The failure detector's counters since this process started.
    #[must_use]
    pub const fn totals(&self) -> LivenessCounters {
        self.totals
    }

    /// Sets the Raft leader, with effect from the next input or timeout. With `None`, this node monitors every peer.
    pub const fn set_leader(&mut self, leader: Option<NodeId>) {
        self.leader = leader;
    }

    /// Sets the Raft voters, with effect from the next input or timeout.
    pub fn set_voters(&mut self, voters: BTreeSet<NodeId>) {
        self.voters = voters;
    }

    /// Notes the members that a peer's heartbeat lists as reachable. If a voter misses one, this node checks for
    /// itself.
    pub fn note_reach(&mut self, now: Instant, from: NodeId, reaches: &[NodeId]) {
        if self.voters.contains(&from) && self.unfenced().any(|node| node != from && !reaches.contains(&node)) {
            self.alert_until = now + FULL_MONITORING_PERIOD;
        }
    }

    /// Processes an input. `now` is the time of processing, not of arrival, so inputs queued during a stall count from
    /// the end of the stall.
    pub fn handle_input(&mut self, now: Instant, input: FailureDetectorInput) {
        self.notice_stall(now);
        match input {
            FailureDetectorInput::Cluster(cluster) => self.on_cluster(now, cluster),
            FailureDetectorInput::Heard { from, incarnation, rtt } => self.on_heard(now, from, incarnation, rtt),
            FailureDetectorInput::Asked { from, about, round } => {
                if let Some(peer) = self.peers.get(&about).filter(|_| self.peers.contains_key(&from)) {
                    self.alert_until = now + FULL_MONITORING_PERIOD;
                    // Without recent heartbeats there is no answer yet. The question will be repeated.
                    if let Some(state) = peer.opinion(now) {
                        self.effects.push_back(Effect::Answer {
                            to: from,
                            about,
                            round,
                            heard: state == PeerState::Up,
                        });
                    }
                }
            }
            FailureDetectorInput::Answered { via, about, round, heard } => {
                if let Some(peer) = self.peers.get_mut(&about).filter(|_| via != about) {
                    peer.on_answer(now, via, round, heard);
                }
            }
            FailureDetectorInput::SipProbed { about, answered } => {
                if let Some(peer) = self.peers.get_mut(&about) {
                    peer.on_sip_probe(now, answered);
                }
            }
        }
        self.run(now);
    }

    /// Processes expired timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.notice_stall(now);
        self.run(now);
    }

    /// When [`Self::handle_timeout`] is due. Running it much later is treated as a process stall.
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        self.expected
    }

    /// Returns the next effect. Drain the effects after each input or timeout.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    fn notice_stall(&mut self, now: Instant) {
        let late = self.expected.is_some_and(|expected| now > expected + PROCESS_STALL_THRESHOLD);
        if late || now < self.called {
            self.totals.stalls += 1;
            let slept = now < self.called || now.since(self.called) >= LONG_PROCESS_STALL_THRESHOLD;
            self.peers.values_mut().for_each(|peer| peer.rejoin(now, slept));
        }
        self.called = now;
    }

    fn on_cluster(&mut self, now: Instant, cluster: Arc<Cluster>) {
        self.peers.retain(|node, _| cluster.member(*node).is_some());
        let site = cluster.member(self.me).map(|member| member.site.clone());
        for member in cluster.members().values().filter(|member| member.id != self.me) {
            let near = site.as_ref() == Some(&member.site);
            let peer = self.peers.entry(member.id).or_insert_with(|| PeerLiveness::new(now));
            let before = (peer.state(), peer.incarnation());
            peer.on_member(now, near, member.incarnation);
            let (node, state, incarnation) = (member.id, peer.state(), peer.incarnation());
            if (state, incarnation) != before {
                self.effects.push_back(Effect::Changed { node, state, incarnation });
            }
        }
        self.cluster = cluster;
    }

    fn on_heard(&mut self, now: Instant, from: NodeId, incarnation: u64, rtt: Option<Duration>) {
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| incarnation >= peer.incarnation()) else {
            self.totals.strays += 1;
            return;
        };
        let (before, instance) = (peer.state(), peer.incarnation());
        peer.on_beat(now, incarnation, rtt);
        if before == PeerState::Dead && peer.state() == PeerState::Up && instance == incarnation {
            self.totals.false_positives += 1;
        }
        if (peer.state(), peer.incarnation()) != (before, instance) {
            self.effects.push_back(Effect::Changed { node: from, state: peer.state(), incarnation });
        }
    }

    fn unfenced(&self) -> impl Iterator<Item = NodeId> + '_ {
        let members = self.cluster.members().values();
        members.filter(|member| member.liveness != placement::Liveness::Fenced).map(|member| member.id)
    }

    fn is_large(&self) -> bool {
        self.cluster.members().len() > LARGE_CLUSTER_THRESHOLD
    }

    /// Whether this node leaves the monitoring of its peers to the voters.
    fn relies_on_voters(&self, now: Instant) -> bool {
        let is_led = self.leader.is_some_and(|leader| leader != self.me && self.voters.contains(&leader));
        let is_missed = |(node, peer): (&NodeId, &PeerLiveness)| {
            peer.state() != PeerState::Up && self.unfenced().any(|it| it == *node)
        };
        self.is_large()
            && is_led
            && !self.voters.contains(&self.me)
            && now >= self.alert_until
            && !self.peers.iter().any(is_missed)
    }

    /// The peers that may be asked about a silent one. In a large cluster, only voters can answer at once.
    fn candidate_observers(&self) -> BTreeSet<NodeId> {
        let live = self.live();
        let voters = &live & &self.voters;
        if self.is_large() && !voters.is_empty() { voters } else { live }
    }

    fn run(&mut self, now: Instant) {
        let relies_on_voters = self.relies_on_voters(now);
        for (node, peer) in &mut self.peers {
            // The leader's echoes reveal a pause of this machine in time.
            peer.set_watch(match relies_on_voters && self.leader != Some(*node) {
                true if self.voters.contains(node) => PeerMonitoringLevel::Listening,
                true => PeerMonitoringLevel::Slow,
                false => PeerMonitoringLevel::Full,
            });
        }
        // This runs for every heartbeat, so the set is built only if it is needed.
        let is_asking = self.peers.values().any(|peer| peer.needs_observers(now));
        let live = if is_asking { self.candidate_observers() } else { BTreeSet::new() };
        for (node, peer) in &mut self.peers {
            if peer.beat_is_due(now) {
                self.effects.push_back(Effect::Beat { to: *node });
            }
            let before = peer.state();
            let asks = peer.asks(now);
            let others = || observers(&self.cluster, self.me, *node, &live);
            if let Some(round) = asks {
                let asked = others();
                self.totals.probes += asked.len() as u64;
                peer.observed_by(&asked);
                self.effects.extend(asked.into_iter().map(|via| Effect::Probe { via, about: *node, round }));
                if self.cluster.member(*node).is_some_and(|member| !member.sip.is_empty()) {
                    self.effects.push_back(Effect::ProbeSip { about: *node });
                }
            }
            self.totals.vetoes += u64::from(peer.judge(now));
            if peer.state() != before {
                self.totals.deaths += u64::from(peer.state() == PeerState::Dead);
                let (state, incarnation) = (peer.state(), peer.incarnation());
                self.effects.push_back(Effect::Changed { node: *node, state, incarnation });
            }
        }
        self.expected = self.peers.values().map(|peer| peer.due(now)).min();
    }
}
