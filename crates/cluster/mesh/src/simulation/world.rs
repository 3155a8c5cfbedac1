//! The simulated environment: time, the network, the log, fault injection and invariant checks.

use super::node::{SimulatedNode, SimulatedNodeAction, SimulatedNodeStatus};
use super::oracle::{SimulatedProposal, SimulatedProposer, SimulatedRaft};
use super::tcp::SimulatedTcp;
use super::{SeededRng, SimulatedMessage};
use crate::leader::{self, LeaderDuty};
use crate::testing::{balanced, founded, member};
use placement::{ClusterChange, ClusterChangeOutcome, Member, NodeId, SHARD_COUNT};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SIMULATION_TICK_US: u64 = 20_000;

#[derive(Debug)]
enum SimulationEvent {
    Wake(NodeId),
    Deliver { to: NodeId, process: u32, from: NodeId, message: SimulatedMessage },
    Decide(u64),
    Tick,
}

#[derive(Debug)]
pub(super) struct SimulationWorld {
    pub(super) now: u64,
    pub(super) rng: SeededRng,
    events: BTreeMap<(u64, u64), SimulationEvent>,
    sequence: u64,
    pub(super) nodes: BTreeMap<NodeId, SimulatedNode>,
    pub(super) oracle: SimulatedRaft,
    /// The broken links, as (from, to).
    pub(super) cut: BTreeSet<(NodeId, NodeId)>,
    /// Whether SIP addresses stay reachable across broken links.
    pub(super) edges: bool,
    pub(super) loss_percent: u64,
    /// Replaces the links that drop and reorder messages.
    pub(super) tcp: Option<SimulatedTcp>,
    /// Changes that were made, for the tests to read.
    pub(super) made: Vec<(u64, ClusterChange)>,
}

impl SimulationWorld {
    /// Creates a cluster of nodes 1, 2, … in these sites, optionally with balanced shards.
    pub(super) fn new(seed: u64, sites: &[&'static str], spread: bool) -> Self {
        let mut rng = SeededRng(seed);
        let cluster = if spread { balanced(sites) } else { founded(sites) };
        let nodes: BTreeMap<NodeId, SimulatedNode> = (1..)
            .zip(sites)
            .map(|(id, site)| (id, SimulatedNode::new(id, site, rng.between(0, 1_000_000_000_000), 0, Some(1))))
            .collect();
        let oracle = SimulatedRaft {
            states: vec![Arc::new(cluster)],
            voters: nodes.keys().copied().take(if sites.len() >= 5 { 5 } else { 3 }).collect(),
            learners: nodes.keys().copied().skip(if sites.len() >= 5 { 5 } else { 3 }).collect(),
            leader: None,
            term: 0,
            quorate_at: 0,
            open: Vec::new(),
        };
        let mut world = Self {
            now: 0,
            rng,
            events: BTreeMap::new(),
            sequence: 0,
            nodes,
            oracle,
            cut: BTreeSet::new(),
            edges: false,
            loss_percent: 0,
            tcp: None,
            made: Vec::new(),
        };
        for id in world.ids() {
            world.with(id, |node, now, oracle| node.see(now, 0, oracle.newest()));
        }
        world.after(SIMULATION_TICK_US, SimulationEvent::Tick);
        world
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Advances the simulation.
    pub(super) fn run(&mut self, ms: u64) {
        let until = self.now + ms * 1000;
        while let Some(((at, _), event)) = self.events.pop_first() {
            if at > until {
                self.sequence += 1;
                self.events.insert((at, self.sequence), event);
                break;
            }
            self.now = at;
            self.happen(event);
        }
        self.now = until;
    }

    /// Advances the simulation until a condition holds, and returns the elapsed milliseconds.
    pub(super) fn run_until(&mut self, most_ms: u64, holds: impl Fn(&Self) -> bool) -> Option<u64> {
        (0..=most_ms / 10).find_map(|round| {
            if holds(self) {
                return Some(round * 10);
            }
            self.run(10);
            None
        })
    }

    pub(super) fn pause(&mut self, id: NodeId) {
        self.node(id).status = SimulatedNodeStatus::Paused;
    }

    /// Resumes a paused node. Its links may have been lost meanwhile, and its timers and queued messages are processed
    /// in random order.
    pub(super) fn resume(&mut self, id: NodeId) {
        self.node(id).status = SimulatedNodeStatus::Running;
        let mut backlog = std::mem::take(&mut self.node(id).backlog);
        let wake_first = self.rng.percent(50);
        let lost = self.rng.percent(50);
        if wake_first {
            self.with(id, |node, now, _| node.wake(now));
        }
        for (from, message) in backlog.drain(..) {
            if message.is_local() || !lost {
                self.deliver(id, from, message);
            }
        }
        self.with(id, |node, now, _| node.wake(now));
    }

    pub(super) fn kill(&mut self, id: NodeId) {
        // A restarted process does not keep its previous leadership.
        self.oracle.leader = self.oracle.leader.filter(|leader| *leader != id);
        self.node(id).status = SimulatedNodeStatus::Dead;
        self.node(id).process += 1;
    }

    pub(super) fn restart(&mut self, id: NodeId) {
        let (now, offset) = (self.now, self.rng.between(0, 1_000_000_000_000));
        let node = self.node(id).reborn(now, offset);
        let applied = node.applied;
        self.nodes.insert(id, node);
        self.with(id, |node, now, oracle| node.see(now, applied, &oracle.states[applied]));
    }

    /// Breaks or restores all links between two sets of nodes.
    pub(super) fn link(&mut self, one: &[NodeId], other: &[NodeId], up: bool) {
        for (from, to) in one.iter().flat_map(|a| other.iter().flat_map(move |b| [(*a, *b), (*b, *a)])) {
            if up {
                self.cut.remove(&(from, to))
            } else {
                self.cut.insert((from, to))
            };
        }
    }

    pub(super) fn in_site(&self, site: &str) -> Vec<NodeId> {
        self.nodes.values().filter(|node| node.site == site).map(|node| node.id).collect()
    }

    /// The number of shards that some node is serving.
    pub(super) fn served(&self) -> usize {
        let acts = |shard: &u16| self.nodes.values().any(|node| node.acts_for(*shard, self.now));
        (0..SHARD_COUNT).filter(acts).count()
    }

    /// Applies an operator's change, if there is a leader.
    pub(super) fn change(&mut self, change: ClusterChange) {
        if let Some(leader) = self.oracle.leader {
            self.propose(SimulatedProposer::Duty(leader, u32::MAX, 0), change);
        }
    }

    fn node(&mut self, id: NodeId) -> &mut SimulatedNode {
        self.nodes.get_mut(&id).expect("a node of this world")
    }

    fn after(&mut self, micros: u64, event: SimulationEvent) {
        self.sequence += 1;
        self.events.insert((self.now + micros, self.sequence), event);
    }

    fn happen(&mut self, event: SimulationEvent) {
        match event {
            SimulationEvent::Wake(id) => {
                if self.nodes[&id].status == SimulatedNodeStatus::Running && self.nodes[&id].wake_at == self.now {
                    self.with(id, |node, now, _| node.wake(now));
                }
            }
            SimulationEvent::Deliver { to, process, from, message } => {
                let node = self.node(to);
                match node.status {
                    _ if node.process != process => {}
                    SimulatedNodeStatus::Running => self.deliver(to, from, message),
                    SimulatedNodeStatus::Paused if node.backlog.len() < 500 || message.is_local() => {
                        node.backlog.push((from, message))
                    }
                    SimulatedNodeStatus::Paused | SimulatedNodeStatus::Dead => {}
                }
            }
            SimulationEvent::Decide(number) => self.decide(number),
            SimulationEvent::Tick => self.tick(),
        }
    }

    fn deliver(&mut self, to: NodeId, from: NodeId, message: SimulatedMessage) {
        if let SimulatedMessage::Applied(index) = message {
            return self.with(to, |node, now, oracle| {
                if index > node.applied {
                    node.see(now, index, &oracle.states[index]);
                }
            });
        }
        let action = {
            let now = self.now;
            self.node(to).take(now, from, message)
        };
        if let Some(action) = action {
            self.perform(to, action);
        }
        self.with(to, |_, _, _| {});
    }

    /// Runs an action on a node, executes its effects and checks the invariants.
    fn with(&mut self, id: NodeId, happening: impl FnOnce(&mut SimulatedNode, u64, &SimulatedRaft)) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).expect("a node of this world");
        happening(node, now, &self.oracle);
        for action in self.node(id).actions(now) {
            self.perform(id, action);
        }
        let next = self.nodes[&id].next_wake().map_or(u64::MAX, |at| at.max(now + 1));
        if next != self.nodes[&id].wake_at && next != u64::MAX {
            self.node(id).wake_at = next;
            self.after(next - now, SimulationEvent::Wake(id));
        }
        self.look(id);
    }

    fn perform(&mut self, by: NodeId, action: SimulatedNodeAction) {
        match action {
            SimulatedNodeAction::Send(to, message) => self.send(by, to, message),
            SimulatedNodeAction::ProbeSip(about) => {
                let is_lost = self.tcp.is_some() && self.rng.percent(2 * self.loss_percent);
                if self.edges
                    && !is_lost
                    && self.nodes.get(&about).is_some_and(|node| node.status == SimulatedNodeStatus::Running)
                {
                    let delay = self.rng.between(20_000, 90_000);
                    self.post(by, about, SimulatedMessage::SipAnswered { about }, delay);
                }
            }
            SimulatedNodeAction::Start => {
                let node = &self.nodes[&by];
                let incarnation = node.view.member(by).map_or(0, |member| member.incarnation);
                let member = Member { incarnation, ..member(by, node.site) };
                let client = SimulatedProposer::Starting(by, node.process);
                match self.oracle.leader {
                    Some(leader) if self.reach(by, leader) => self.propose(client, ClusterChange::Start(member)),
                    Some(_) | None => self.answer(client, None),
                }
            }
            SimulatedNodeAction::Duty(ticket, duty) => self.on_duty(by, ticket, duty),
        }
    }

    fn on_duty(&mut self, by: NodeId, ticket: u64, duty: LeaderDuty) {
        let client = SimulatedProposer::Duty(by, self.nodes[&by].process, ticket);
        if self.oracle.leader != Some(by) || self.nodes[&by].leads != Some(self.oracle.term) {
            return self.answer(client, None);
        }
        match duty {
            LeaderDuty::Fence { node, incarnation } => {
                self.propose(client, ClusterChange::Fence { node, incarnation, ends_drain: false })
            }
            LeaderDuty::Place(moves) => self.propose(client, ClusterChange::Place(moves)),
            LeaderDuty::AddLearner { node, .. } => {
                self.oracle.learners.insert(node);
                self.answer(client, Some(0));
            }
            LeaderDuty::DropLearner(node) => {
                self.oracle.learners.remove(&node);
                self.answer(client, Some(0));
            }
            LeaderDuty::SetVoters(voters) => {
                let all: BTreeSet<NodeId> = self.oracle.voters.union(&self.oracle.learners).copied().collect();
                assert!(voters.is_subset(&all), "a voter that never learned");
                self.oracle.learners = all.difference(&voters).copied().collect();
                self.oracle.voters = voters;
                self.answer(client, Some(0));
            }
            LeaderDuty::TransferLead(successor) => {
                assert!(self.oracle.voters.contains(&successor), "it gives its lead to one that does not vote");
                // The node no longer confirms its leadership, whatever the outcome.
                self.deliver(by, by, SimulatedMessage::Leads(None));
                if self.reach(by, successor) && self.quorate(successor) {
                    self.elected(successor);
                }
            }
        }
    }

    fn post(&mut self, to: NodeId, from: NodeId, message: SimulatedMessage, delay: u64) {
        let process = self.nodes[&to].process;
        self.after(delay, SimulationEvent::Deliver { to, process, from, message });
    }

    fn send(&mut self, from: NodeId, to: NodeId, mut message: SimulatedMessage) {
        if let SimulatedMessage::Grant { stamp, sent, .. } = &mut message {
            *sent = self.nodes[&to].true_time(*stamp);
        }
        if let Some(tcp) = self.tcp.as_mut().filter(|_| from != to && !self.cut.contains(&(from, to))) {
            let arrival = self.now + tcp.transit(&mut self.rng, self.loss_percent);
            let delay = tcp.in_order(from, to, &message, arrival) - self.now;
            return self.post(to, from, message, delay);
        }
        let lost = self.rng.percent(self.loss_percent) || self.cut.contains(&(from, to));
        if lost && from != to || !self.nodes.contains_key(&to) {
            return;
        }
        let near = self.nodes[&from].site == self.nodes[&to].site;
        let delay = match near {
            _ if from == to => 1,
            true => self.rng.between(200, 3_000),
            false => self.rng.between(5_000, 60_000),
        };
        self.post(to, from, message, delay);
    }

    /// Whether two nodes reach each other in both directions.
    fn reach(&self, one: NodeId, other: NodeId) -> bool {
        let running = |id: NodeId| self.nodes[&id].status == SimulatedNodeStatus::Running;
        let open = !self.cut.contains(&(one, other)) && !self.cut.contains(&(other, one));
        running(one) && running(other) && (open || one == other)
    }

    fn quorate(&self, id: NodeId) -> bool {
        let with = self.oracle.voters.iter().filter(|voter| self.reach(id, **voter)).count();
        with * 2 > self.oracle.voters.len()
    }

    fn propose(&mut self, client: SimulatedProposer, change: ClusterChange) {
        self.sequence += 1;
        let number = self.sequence;
        self.oracle.open.push((number, SimulatedProposal { client, change, stuck: false }));
        let delay = self.rng.between(1_000, 90_000);
        self.after(delay, SimulationEvent::Decide(number));
    }

    /// Commits a proposal if its leader still has a quorum. Otherwise no result is reported, and the next leader may or
    /// may not commit it.
    fn decide(&mut self, number: u64) {
        let Some(at) = self.oracle.open.iter().position(|(open, _)| *open == number) else { return };
        let Some(leader) = self.oracle.leader.filter(|leader| self.quorate(*leader)) else {
            self.oracle.open[at].1.stuck = true;
            return self.answer(self.oracle.open[at].1.client, None);
        };
        let (_, proposal) = self.oracle.open.remove(at);
        self.commit(&proposal, Some(leader));
    }

    fn commit(&mut self, proposal: &SimulatedProposal, leader: Option<NodeId>) {
        if let ClusterChange::Fence { node, incarnation, .. } = proposal.change {
            let struck = &self.nodes[&node];
            let holds = struck.leased(self.now) && struck.holder.incarnation() == incarnation;
            assert!(!holds, "{}: node {node} is fenced with its lease in hand", self.now);
        }
        let outcome = self.oracle.commit(&proposal.change);
        let index = self.oracle.states.len() - 1;
        let made = match outcome {
            ClusterChangeOutcome::Done { incarnation, .. } => {
                self.made.push((self.now, proposal.change.clone()));
                Some(incarnation)
            }
            ClusterChangeOutcome::Stale(_) => None,
        };
        for id in self.ids() {
            let delay = if leader == Some(id) { self.rng.between(1, 20_000) } else { self.rng.between(1_000, 90_000) };
            if leader.is_some_and(|leader| self.reach(leader, id)) {
                self.post(id, id, SimulatedMessage::Applied(index), delay);
            }
        }
        // Occasionally the result is lost.
        let reported = made.filter(|_| self.rng.percent(95));
        self.answer(proposal.client, reported);
    }

    fn answer(&mut self, client: SimulatedProposer, made: Option<u64>) {
        let delay = self.rng.between(1_000, 60_000);
        let (to, process, message) = match client {
            SimulatedProposer::Starting(node, process) => (node, process, SimulatedMessage::Started(made)),
            SimulatedProposer::Duty(node, process, ticket) => {
                (node, process, SimulatedMessage::Done { ticket, made: made.is_some() })
            }
        };
        self.after(delay, SimulationEvent::Deliver { to, process, from: to, message });
    }

    /// Runs every 20 ms: elections, leadership confirmations, log replication and the nodes' periodic reports.
    fn tick(&mut self) {
        self.after(SIMULATION_TICK_US, SimulationEvent::Tick);
        self.elect();
        let newest = self.oracle.states.len() - 1;
        for id in self
            .ids()
            .into_iter()
            .filter(|id| self.nodes[id].status == SimulatedNodeStatus::Running)
            .collect::<Vec<_>>()
        {
            let stale = self.nodes[&id].leads.is_some() && self.now > self.nodes[&id].confirmed + 500_000;
            if stale || self.nodes[&id].leads.is_some_and(|term| term != self.oracle.term && self.rng.percent(20)) {
                self.deliver(id, id, SimulatedMessage::Leads(None));
            }
            let Some(leader) = self.oracle.leader.filter(|leader| self.reach(id, *leader)) else { continue };
            self.deliver(id, leader, SimulatedMessage::Leader(leader, self.oracle.voters.clone()));
            if self.nodes[&id].applied < newest && self.quorate(leader) && self.rng.percent(20) {
                self.deliver(id, id, SimulatedMessage::Applied(newest));
            }
            if self.rng.percent(10) {
                let mono = self.nodes[&id].mono(self.now);
                let opinions = self.nodes[&id].liveness.figures(mono).map(|(node, figures)| (node, figures.opinion));
                let opinions = SimulatedMessage::Opinions(opinions.collect());
                self.send(id, leader, opinions);
            }
        }
    }

    fn elect(&mut self) {
        if let Some(leader) = self.oracle.leader.filter(|leader| self.quorate(*leader)) {
            self.oracle.quorate_at = self.now;
            let (now, term) = (self.now, self.oracle.term);
            self.node(leader).confirmed = now;
            // Commit the proposals that were waiting for a quorum.
            let stuck = self.oracle.open.iter().position(|(_, proposal)| proposal.stuck);
            if let Some(at) = stuck.filter(|_| self.rng.percent(30)) {
                let (_, proposal) = self.oracle.open.remove(at);
                self.commit(&proposal, Some(leader));
            }
            if self.nodes[&leader].leads != Some(term) && self.rng.percent(20) {
                self.lead(leader);
            }
            return;
        }
        if self.now < self.oracle.quorate_at + 1_000_000 {
            return;
        }
        let fit: Vec<NodeId> = self.oracle.voters.iter().copied().filter(|id| self.quorate(*id)).collect();
        if fit.is_empty() || self.rng.percent(80) {
            return;
        }
        let leader = *self.rng.pick(&fit);
        self.elected(leader);
    }

    fn elected(&mut self, leader: NodeId) {
        (self.oracle.leader, self.oracle.quorate_at) = (Some(leader), self.now);
        self.oracle.term += 1;
        // Decide the previous leader's pending proposals first; some of them had reached a quorum.
        for (_, proposal) in std::mem::take(&mut self.oracle.open) {
            if self.rng.percent(50) {
                self.commit(&proposal, None);
            }
        }
    }

    /// Makes a node the leader once it has applied all entries.
    fn lead(&mut self, id: NodeId) {
        let newest = self.oracle.states.len() - 1;
        self.deliver(id, id, SimulatedMessage::Applied(newest));
        let raft_members: BTreeMap<NodeId, leader::RaftMember> = self.raft_members();
        self.with(id, |node, now, _| {
            let mono = node.mono(now);
            node.duties.handle_input(mono, leader::LeaderDutyInput::Raft(raft_members));
        });
        let term = self.oracle.term;
        self.deliver(id, id, SimulatedMessage::Leads(Some(term)));
    }

    fn raft_members(&self) -> BTreeMap<NodeId, leader::RaftMember> {
        let newest = self.oracle.states.len() - 1;
        let raft_member = |id: &NodeId| leader::RaftMember {
            address: format!("127.0.0.{id}:7000"),
            voter: self.oracle.voters.contains(id),
            current: self.nodes.get(id).is_some_and(|node| node.applied + 5 > newest),
        };
        self.oracle.voters.union(&self.oracle.learners).map(|id| (*id, raft_member(id))).collect()
    }

    /// Checks the invariants. Two nodes with the same view agree on every owner, so only differing views are compared.
    fn look(&self, id: NodeId) {
        let node = &self.nodes[&id];
        if !node.leased(self.now) {
            assert!(!node.acts_for(0, self.now), "node {id} acts without a lease");
            return;
        }
        assert!(self.now < node.lease_truth, "{}: node {id} has a lease that ended at {}", self.now, node.lease_truth);
        for other in self.nodes.values() {
            if other.id == id || other.applied == node.applied || !other.leased(self.now) {
                continue;
            }
            for shard in 0..SHARD_COUNT {
                let both = node.acts_for(shard, self.now) && other.acts_for(shard, self.now);
                assert!(!both, "{}: nodes {id} and {} both act for shard {shard}", self.now, other.id);
            }
        }
    }
}
