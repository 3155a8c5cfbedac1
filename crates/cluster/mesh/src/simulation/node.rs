//! One simulated node: its state machines, and a driver that executes their effects.

use super::Message;
use crate::handover::{self, Handover};
use crate::leader::{self, Duties, Duty};
use crate::lease::{self, LeaseHolder, LeaseResponse};
use crate::liveness::{self, Liveness};
use crate::timing::SafetyDelays;
use placement::{Cluster, NodeId};
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Status {
    Running,
    Paused,
    Dead,
}

/// An action of a node that the simulation executes.
#[derive(Debug)]
pub(super) enum NodeAction {
    Send(NodeId, Message),
    ProbeSip(NodeId),
    Start,
    Duty(u64, Duty),
}

#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) site: &'static str,
    pub(super) status: Status,
    /// The offset of the node's clock from the global time, in microseconds.
    offset: u64,
    /// Increases with every restart.
    pub(super) process: u32,
    pub(super) applied: usize,
    pub(super) view: Arc<Cluster>,
    pub(super) liveness: Liveness,
    pub(super) holder: LeaseHolder,
    pub(super) duties: Duties,
    pub(super) handover: Handover,
    /// The term in which the node considers itself the leader.
    pub(super) leads: Option<u64>,
    /// When a quorum last confirmed its leadership, in global time.
    pub(super) confirmed: u64,
    /// The latest global time at which its lease may end, computed independently of the node.
    pub(super) lease_truth: u64,
    pub(super) expelled: bool,
    pub(super) backlog: Vec<(NodeId, Message)>,
    pub(super) wake_at: u64,
}

impl Node {
    pub(super) fn new(id: NodeId, site: &'static str, offset: u64, now: u64, incarnation: Option<u64>) -> Self {
        let mono = Instant::from_micros(now + offset);
        Self {
            id,
            site,
            status: Status::Running,
            offset,
            process: 0,
            applied: 0,
            view: Arc::new(Cluster::default()),
            liveness: Liveness::new(id, mono),
            holder: LeaseHolder::new(id, incarnation, mono),
            duties: Duties::new(id, SafetyDelays::default()),
            handover: Handover::new(id, SafetyDelays::default()),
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
        self.status == Status::Running && self.holder.holds(self.mono(now))
    }

    pub(super) fn acts_for(&self, shard: u16, now: u64) -> bool {
        self.status == Status::Running && self.handover.acts_for(shard, self.mono(now), self.leased(now))
    }

    /// Applies a newer view of the cluster.
    pub(super) fn see(&mut self, now: u64, index: usize, cluster: &Arc<Cluster>) {
        let mono = self.mono(now);
        (self.applied, self.view) = (index, Arc::clone(cluster));
        self.handover.handle_input(mono, handover::Input::Cluster(cluster));
        self.liveness.handle_input(mono, liveness::Input::Cluster(Arc::clone(cluster)));
        self.duties.handle_input(mono, leader::Input::Cluster(Arc::clone(cluster)));
        self.holder.handle_input(mono, lease::Input::Cluster(cluster));
    }

    pub(super) fn wake(&mut self, now: u64) {
        let mono = self.mono(now);
        self.liveness.handle_timeout(mono);
        self.holder.handle_timeout(mono);
        self.duties.handle_timeout(mono);
        self.handover.handle_timeout(mono);
    }

    pub(super) fn take(&mut self, now: u64, from: NodeId, message: Message) -> Option<NodeAction> {
        let mono = self.mono(now);
        match message {
            Message::Beat { sent, incarnation, reaches } => {
                self.liveness.note_reach(mono, from, &reaches);
                self.liveness.handle_input(mono, liveness::Input::Heard { from, incarnation, rtt: None });
                return Some(NodeAction::Send(from, Message::Echo { sent, incarnation: self.holder.incarnation() }));
            }
            Message::Echo { sent, incarnation } => {
                self.liveness
                    .handle_input(mono, liveness::Input::Heard { from, incarnation, rtt: Some(mono.since(sent)) });
            }
            Message::Ask { about, round } => {
                self.liveness.handle_input(mono, liveness::Input::Asked { from, about, round });
            }
            Message::ProbeReply { about, round, heard } => {
                if !heard {
                    let state = liveness::PeerState::Suspect;
                    self.duties.handle_input(mono, leader::Input::Opinion { observer: from, about, state });
                }
                self.liveness.handle_input(mono, liveness::Input::Answered { via: from, about, round, heard });
            }
            Message::SipAnswered { about } => {
                self.liveness.handle_input(mono, liveness::Input::SipProbed { about, answered: true });
            }
            Message::Renew { stamp, incarnation, lease } => return self.grant(now, from, stamp, incarnation, lease),
            Message::Grant { stamp, incarnation, version, lease, sent } => {
                self.lease_truth = self.lease_truth.max(sent + micros(lease));
                self.holder.handle_input(mono, lease::Input::Granted { stamp, incarnation, version, lease });
            }
            Message::Opinions(opinions) => {
                for (about, state) in opinions {
                    self.duties.handle_input(mono, leader::Input::Opinion { observer: from, about, state });
                }
            }
            Message::Release(shards) => {
                self.handover.handle_input(mono, handover::Input::Released { from, shards: &shards });
            }
            Message::Started(incarnation) => {
                let input = incarnation.map_or(lease::Input::StartFailed, lease::Input::Started);
                self.holder.handle_input(mono, input);
            }
            Message::Done { ticket, made } => self.duties.handle_input(mono, leader::Input::Done { ticket, made }),
            Message::Leads(term) => {
                self.leads = term;
                self.duties.handle_input(
                    mono,
                    leader::Input::Leads(term.map(|term| leader::LeaderTerm { term, former: None })),
                );
            }
            Message::Leader(leader, voters) => {
                self.liveness.set_voters(voters);
                self.liveness.set_leader(Some(leader));
                self.holder.handle_input(mono, lease::Input::Leader(Some(leader)));
            }
            Message::Applied(_) => {}
        }
        None
    }

    /// Grants a lease only if a quorum confirmed the leadership so recently that no other leader can have been elected.
    fn grant(&mut self, now: u64, to: NodeId, stamp: Instant, incarnation: u64, lease: Duration) -> Option<NodeAction> {
        if self.leads.is_none() || now > self.confirmed + 500_000 {
            return None;
        }
        match self.duties.renew(self.mono(now), to, incarnation, lease) {
            // `sent` is filled in by the world, which knows the sender's clock.
            LeaseResponse::Granted { version } => {
                Some(NodeAction::Send(to, Message::Grant { stamp, incarnation, version, lease, sent: 0 }))
            }
            LeaseResponse::Refused(_) => None,
        }
    }

    /// Collects the pending effects of all state machines.
    pub(super) fn actions(&mut self, now: u64) -> Vec<NodeAction> {
        let mut actions = Vec::new();
        while let Some(effect) = self.liveness.poll_effect() {
            match effect {
                liveness::Effect::Beat { to } => {
                    actions.push(NodeAction::Send(
                        to,
                        Message::Beat {
                            sent: self.mono(now),
                            incarnation: self.holder.incarnation(),
                            reaches: Vec::from_iter(self.liveness.live()),
                        },
                    ));
                }
                liveness::Effect::Probe { via, about, round } => {
                    actions.push(NodeAction::Send(via, Message::Ask { about, round }));
                }
                liveness::Effect::ProbeSip { about } => actions.push(NodeAction::ProbeSip(about)),
                liveness::Effect::Answer { to, about, round, heard } => {
                    actions.push(NodeAction::Send(to, Message::ProbeReply { about, round, heard }));
                }
                liveness::Effect::Changed { node, state, .. } => {
                    let input = leader::Input::Opinion { observer: self.id, about: node, state };
                    self.duties.handle_input(self.mono(now), input);
                }
            }
        }
        while let Some(effect) = self.holder.poll_effect() {
            match effect {
                lease::Effect::Renew { to, stamp, incarnation } => {
                    actions
                        .push(NodeAction::Send(to, Message::Renew { stamp, incarnation, lease: self.holder.wanted() }));
                }
                lease::Effect::Start => actions.push(NodeAction::Start),
                lease::Effect::Begun(_) | lease::Effect::Held(_) => {}
                lease::Effect::Expelled => self.expelled = true,
            }
        }
        while let Some(effect) = self.handover.poll_effect() {
            match effect {
                handover::Effect::Release { to, shards } => {
                    actions.push(NodeAction::Send(to, Message::Release(shards)))
                }
                handover::Effect::Changed => {}
            }
        }
        while let Some(leader::Effect { ticket, duty }) = self.duties.poll_effect() {
            actions.push(NodeAction::Duty(ticket, duty));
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
