//! One simulated node: its state machines, and a driver that executes their effects.

use super::SimulatedMessage;
use crate::handover::{self, ShardHandover};
use crate::leader::{self, LeaderDuty, LeaderDutyMachine};
use crate::lease::{self, LeaseRenewalMachine, LeaseResponse};
use crate::liveness::{self, FailureDetector};
use crate::timing::ShardTakeoverDelays;
use placement::{Cluster, NodeId};
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SimulatedNodeStatus {
    Running,
    Paused,
    Dead,
}

/// An action of a node that the simulation executes.
#[derive(Debug)]
pub(super) enum SimulatedNodeAction {
    Send(NodeId, SimulatedMessage),
    ProbeSip(NodeId),
    Start,
    Duty(u64, LeaderDuty),
}

#[derive(Debug)]
pub(super) struct SimulatedNode {
    pub(super) id: NodeId,
    pub(super) site: &'static str,
    pub(super) status: SimulatedNodeStatus,
    /// The offset of the node's clock from the global time, in microseconds.
    offset: u64,
    /// Increases with every restart.
    pub(super) process: u32,
    pub(super) applied: usize,
    pub(super) view: Arc<Cluster>,
    pub(super) liveness: FailureDetector,
    pub(super) holder: LeaseRenewalMachine,
    pub(super) duties: LeaderDutyMachine,
    pub(super) handover: ShardHandover,
    /// The term in which the node considers itself the leader.
    pub(super) leads: Option<u64>,
    /// When a quorum last confirmed its leadership, in global time.
    pub(super) confirmed: u64,
    /// The latest global time at which its lease may end, computed independently of the node.
    pub(super) lease_truth: u64,
    pub(super) expelled: bool,
    pub(super) backlog: Vec<(NodeId, SimulatedMessage)>,
    pub(super) wake_at: u64,
}

impl SimulatedNode {
    pub(super) fn new(id: NodeId, site: &'static str, offset: u64, now: u64, incarnation: Option<u64>) -> Self {
        let mono = Instant::from_micros(now + offset);
        Self {
            id,
            site,
            status: SimulatedNodeStatus::Running,
            offset,
            process: 0,
            applied: 0,
            view: Arc::new(Cluster::default()),
            liveness: FailureDetector::new(id, mono),
            holder: LeaseRenewalMachine::new(id, incarnation, mono),
            duties: LeaderDutyMachine::new(id, ShardTakeoverDelays::default()),
            handover: ShardHandover::new(id, ShardTakeoverDelays::default()),
            leads: None,
            confirmed: 0,
            lease_truth: 0,
            expelled: false,
            backlog: Vec::new(),
            wake_at: u64::MAX,
        }
    }

    /// Restarts the node on the same data, with a new clock origin.
    pub(super) fn reborn(&self, now: u64, offset: u64) -> Self {
        let mut node = Self::new(self.id, self.site, offset, now, None);
        (node.process, node.lease_truth, node.applied) = (self.process + 1, self.lease_truth, self.applied);
        node
    }

    pub(super) fn mono(&self, now: u64) -> Instant {
        Instant::from_micros(now + self.offset)
    }

    pub(super) fn leased(&self, now: u64) -> bool {
        self.status == SimulatedNodeStatus::Running && self.holder.holds(self.mono(now))
    }

    pub(super) fn acts_for(&self, shard: u16, now: u64) -> bool {
        self.status == SimulatedNodeStatus::Running && self.handover.acts_for(shard, self.mono(now), self.leased(now))
    }

    /// Applies a newer view of the cluster.
    pub(super) fn see(&mut self, now: u64, index: usize, cluster: &Arc<Cluster>) {
        let mono = self.mono(now);
        (self.applied, self.view) = (index, Arc::clone(cluster));
        self.handover.handle_input(mono, handover::ShardHandoverInput::Cluster(cluster));
        self.liveness.handle_input(mono, liveness::FailureDetectorInput::Cluster(Arc::clone(cluster)));
        self.duties.handle_input(mono, leader::LeaderDutyInput::Cluster(Arc::clone(cluster)));
        self.holder.handle_input(mono, lease::LeaseRenewalInput::Cluster(cluster));
    }

    pub(super) fn wake(&mut self, now: u64) {
        let mono = self.mono(now);
        self.liveness.handle_timeout(mono);
        self.holder.handle_timeout(mono);
        self.duties.handle_timeout(mono);
        self.handover.handle_timeout(mono);
    }

    pub(super) fn take(&mut self, now: u64, from: NodeId, message: SimulatedMessage) -> Option<SimulatedNodeAction> {
        let mono = self.mono(now);
        match message {
            SimulatedMessage::Beat { sent, incarnation, reaches } => {
                self.liveness.note_reach(mono, from, &reaches);
                self.liveness
                    .handle_input(mono, liveness::FailureDetectorInput::Heard { from, incarnation, rtt: None });
                return Some(SimulatedNodeAction::Send(
                    from,
                    SimulatedMessage::Echo { sent, incarnation: self.holder.incarnation() },
                ));
            }
            SimulatedMessage::Echo { sent, incarnation } => {
                self.liveness.handle_input(
                    mono,
                    liveness::FailureDetectorInput::Heard { from, incarnation, rtt: Some(mono.since(sent)) },
                );
            }
            SimulatedMessage::Ask { about, round } => {
                self.liveness.handle_input(mono, liveness::FailureDetectorInput::Asked { from, about, round });
            }
            SimulatedMessage::ProbeReply { about, round, heard } => {
                if !heard {
                    let state = liveness::PeerState::Suspect;
                    self.duties.handle_input(mono, leader::LeaderDutyInput::Opinion { observer: from, about, state });
                }
                self.liveness
                    .handle_input(mono, liveness::FailureDetectorInput::Answered { via: from, about, round, heard });
            }
            SimulatedMessage::SipAnswered { about } => {
                self.liveness.handle_input(mono, liveness::FailureDetectorInput::SipProbed { about, answered: true });
            }
            SimulatedMessage::Renew { stamp, incarnation, lease } => {
                return self.grant(now, from, stamp, incarnation, lease);
            }
            SimulatedMessage::Grant { stamp, incarnation, version, lease, sent } => {
                self.lease_truth = self.lease_truth.max(sent + micros(lease));
                self.holder
                    .handle_input(mono, lease::LeaseRenewalInput::Granted { stamp, incarnation, version, lease });
            }
            SimulatedMessage::Opinions(opinions) => {
                for (about, state) in opinions {
                    self.duties.handle_input(mono, leader::LeaderDutyInput::Opinion { observer: from, about, state });
                }
            }
            SimulatedMessage::Release(shards) => {
                self.handover.handle_input(mono, handover::ShardHandoverInput::Released { from, shards: &shards });
            }
            SimulatedMessage::Started(incarnation) => {
                let input =
                    incarnation.map_or(lease::LeaseRenewalInput::StartFailed, lease::LeaseRenewalInput::Started);
                self.holder.handle_input(mono, input);
            }
            SimulatedMessage::Done { ticket, made } => {
                self.duties.handle_input(mono, leader::LeaderDutyInput::Done { ticket, made })
            }
            SimulatedMessage::Leads(term) => {
                self.leads = term;
                self.duties.handle_input(
                    mono,
                    leader::LeaderDutyInput::Leads(term.map(|term| leader::LeaderTerm { term, former: None })),
                );
            }
            SimulatedMessage::Leader(leader, voters) => {
                self.liveness.set_voters(voters);
                self.liveness.set_leader(Some(leader));
                self.holder.handle_input(mono, lease::LeaseRenewalInput::Leader(Some(leader)));
            }
            SimulatedMessage::Applied(_) => {}
        }
        None
    }

    /// Grants a lease only if a quorum confirmed the leadership so recently that no other leader can have been elected.
    fn grant(
        &mut self,
        now: u64,
        to: NodeId,
        stamp: Instant,
        incarnation: u64,
        lease: Duration,
    ) -> Option<SimulatedNodeAction> {
        if self.leads.is_none() || now > self.confirmed + 500_000 {
            return None;
        }
        match self.duties.renew(self.mono(now), to, incarnation, lease) {
            // `sent` is filled in by the world, which knows the sender's clock.
            LeaseResponse::Granted { version } => Some(SimulatedNodeAction::Send(
                to,
                SimulatedMessage::Grant { stamp, incarnation, version, lease, sent: 0 },
            )),
            LeaseResponse::Refused(_) => None,
        }
    }

    /// Collects the pending effects of all state machines.
    pub(super) fn actions(&mut self, now: u64) -> Vec<SimulatedNodeAction> {
        let mut actions = Vec::new();
        while let Some(effect) = self.liveness.poll_effect() {
            match effect {
                liveness::Effect::Beat { to } => {
                    actions.push(SimulatedNodeAction::Send(
                        to,
                        SimulatedMessage::Beat {
                            sent: self.mono(now),
                            incarnation: self.holder.incarnation(),
                            reaches: Vec::from_iter(self.liveness.live()),
                        },
                    ));
                }
                liveness::Effect::Probe { via, about, round } => {
                    actions.push(SimulatedNodeAction::Send(via, SimulatedMessage::Ask { about, round }));
                }
                liveness::Effect::ProbeSip { about } => actions.push(SimulatedNodeAction::ProbeSip(about)),
                liveness::Effect::Answer { to, about, round, heard } => {
                    actions.push(SimulatedNodeAction::Send(to, SimulatedMessage::ProbeReply { about, round, heard }));
                }
                liveness::Effect::Changed { node, state, .. } => {
                    let input = leader::LeaderDutyInput::Opinion { observer: self.id, about: node, state };
                    self.duties.handle_input(self.mono(now), input);
                }
            }
        }
        while let Some(effect) = self.holder.poll_effect() {
            match effect {
                lease::Effect::Renew { to, stamp, incarnation } => {
                    actions.push(SimulatedNodeAction::Send(
                        to,
                        SimulatedMessage::Renew { stamp, incarnation, lease: self.holder.wanted() },
                    ));
                }
                lease::Effect::Start => actions.push(SimulatedNodeAction::Start),
                lease::Effect::Begun(_) | lease::Effect::Held(_) => {}
                lease::Effect::Expelled => self.expelled = true,
            }
        }
        while let Some(effect) = self.handover.poll_effect() {
            match effect {
                handover::Effect::Release { to, shards } => {
                    actions.push(SimulatedNodeAction::Send(to, SimulatedMessage::Release(shards)))
                }
                handover::Effect::Changed => {}
            }
        }
        while let Some(leader::Effect { ticket, duty }) = self.duties.poll_effect() {
            actions.push(SimulatedNodeAction::Duty(ticket, duty));
        }
        actions
    }

    /// The next timer deadline, in global time.
    pub(super) fn next_wake(&self) -> Option<u64> {
        let timeouts = [
            self.liveness.poll_timeout(),
            self.holder.poll_timeout(),
            self.duties.poll_timeout(),
            self.handover.poll_timeout(),
        ];
        timeouts.into_iter().flatten().min().map(|at| at.as_micros().saturating_sub(self.offset))
    }

    /// Converts one of the node's timestamps to global time.
    pub(super) fn true_time(&self, stamp: Instant) -> u64 {
        stamp.as_micros().saturating_sub(self.offset)
    }
}

pub(super) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).expect("a short time")
}
