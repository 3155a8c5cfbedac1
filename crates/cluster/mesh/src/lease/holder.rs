//! The holder's side of a lease: this node's incarnation (membership period), and until when it may serve its shards.

use crate::delays::DelayEstimator;
use crate::timing::{LEASE_RENEW_INTERVAL, MAX_LEASE, next_tick};
use placement::{Cluster, Liveness, NodeId};
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// The delay before a failed attempt to rejoin the cluster is retried.
const REJOIN_RETRY_DELAY: Duration = Duration::from_millis(300);
/// The timeout after which an attempt to rejoin the cluster is retried if it has no result.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The most lease grants that can wait for this node to catch up. A grant takes effect only once this node has applied
/// the version of the cluster state that the leader had. This many covers all renewals within one lease period.
const MAX_PENDING_LEASE_GRANTS: usize = 8;

/// An input to the state machine that holds this node's lease.
#[derive(Debug)]
pub enum LeaseRenewalInput<'a> {
    /// The current leader, as far as this node knows.
    Leader(Option<NodeId>),
    /// The cluster as this node sees it now.
    Cluster(&'a Cluster),
    /// The leader has granted a renewal.
    Granted {
        /// When the request was sent, by our clock: the stamp of [`Effect::Renew`].
        stamp: Instant,
        /// The incarnation (membership period) of this node that the lease is granted to.
        incarnation: u64,
        /// The cluster version that the leader knew.
        version: u64,
        /// How long the lease lasts from `stamp`.
        lease: Duration,
    },
    /// An [`Effect::Start`] succeeded, so this node has rejoined the cluster. Holds its new incarnation number.
    Started(u64),
    /// An [`Effect::Start`] failed: no quorum, no leader or no response.
    StartFailed,
    /// The cluster permanently rejects this node, for example because it was removed.
    Refused,
    /// This node must give up its lease, because other nodes may consider the lease expired earlier than this node
    /// does. This happens when it transfers Raft leadership, or was paused together with its clocks.
    Waived,
    /// Another node does not recognise this one as a member. Its view may be stale, but if this node also has no lease,
    /// it may have been removed. Trying to rejoin with a new incarnation shows whether it was.
    Disowned,
}

/// An effect of the state machine that holds this node's lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Ask the leader for the lease.
    Renew {
        /// The leader.
        to: NodeId,
        /// The current time, which the grant echoes.
        stamp: Instant,
        /// This node's incarnation (membership period), for which the lease is requested.
        incarnation: u64,
    },
    /// Rejoin the cluster: propose `ClusterChange::Start` with this node's last incarnation (membership period) in its
    /// view of the cluster, and report the result. If that incarnation turns out to be outdated, report a failed
    /// attempt rather than a permanent rejection.
    Start,
    /// This node has rejoined the cluster with this incarnation number, which it must use from now on.
    Begun(u64),
    /// The lease was gained or lost. Between these effects, [`LeaseRenewalMachine::holds`] is more accurate.
    Held(bool),
    /// This node is no longer a member and must stop.
    Expelled,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum IncarnationState {
    /// The node has not rejoined the cluster yet. `due` is when to propose that, or to retry.
    Starting { due: Instant },
    /// The node is an active member in this incarnation (membership period). `shown` is whether its view of the cluster
    /// shows that yet.
    Running { incarnation: u64, shown: bool },
    /// No longer a member.
    Expelled,
}

/// The state machine that obtains and renews this node's lease.
#[derive(Debug)]
pub struct LeaseRenewalMachine {
    me: NodeId,
    incarnation: IncarnationState,
    /// The number of proposals to rejoin the cluster that have no result yet.
    asked: u32,
    leader: Option<NodeId>,
    /// The version of this node's view of the cluster state. `known` is this node's newest incarnation in that view.
    version: u64,
    known: u64,
    until: Instant,
    /// The lease grants for cluster versions that this node's view has not reached yet, as (version, stamp, lease).
    waiting: VecDeque<(u64, Instant, Duration)>,
    /// When the newest renewal that has taken effect was sent.
    renewed: Option<Instant>,
    delays: DelayEstimator,
    renew_at: Instant,
    reported: bool,
    effects: VecDeque<Effect>,
}

impl LeaseRenewalMachine {
    /// Creates the lease holder. A node that joined or founded the cluster in this process passes its incarnation
    /// (membership period); any other must first rejoin to get one.
    #[must_use]
    pub fn new(me: NodeId, incarnation: Option<u64>, now: Instant) -> Self {
        let instance = match incarnation {
            Some(incarnation) => IncarnationState::Running { incarnation, shown: false },
            None => IncarnationState::Starting { due: now },
        };
        Self {
            me,
            incarnation: instance,
            asked: 0,
            leader: None,
            version: 0,
            known: 0,
            until: Instant::ORIGIN,
            waiting: VecDeque::new(),
            renewed: None,
            delays: DelayEstimator::default(),
            renew_at: now,
            reported: false,
            effects: VecDeque::new(),
        }
    }

    /// Whether this node holds its lease, and so may serve the shards that it owns.
    #[must_use]
    pub fn holds(&self, now: Instant) -> bool {
        matches!(self.incarnation, IncarnationState::Running { .. }) && now < self.until
    }

    /// The time until the lease expires, unless it is renewed.
    #[must_use]
    pub fn remaining(&self, now: Instant) -> Duration {
        if self.holds(now) { self.until.since(now) } else { Duration::ZERO }
    }

    /// The duration to request with the next renewal.
    #[must_use]
    pub fn wanted(&self) -> Duration {
        self.delays.timeout()
    }

    /// This node's incarnation, which identifies its current period of membership; 0 while it has none.
    #[must_use]
    pub const fn incarnation(&self) -> u64 {
        match self.incarnation {
            IncarnationState::Running { incarnation, .. } => incarnation,
            IncarnationState::Starting { .. } | IncarnationState::Expelled => 0,
        }
    }

    /// Processes an input.
    pub fn handle_input(&mut self, now: Instant, input: LeaseRenewalInput<'_>) {
        match input {
            LeaseRenewalInput::Leader(leader) => {
                if leader != self.leader {
                    self.renew_at = now;
                }
                self.leader = leader;
            }
            LeaseRenewalInput::Cluster(cluster) => self.on_cluster(now, cluster),
            LeaseRenewalInput::Granted { stamp, incarnation, version, lease } => {
                self.on_grant(now, stamp, incarnation, version, lease)
            }
            LeaseRenewalInput::Started(incarnation) => {
                self.asked = self.asked.saturating_sub(1);
                // The result of an older start may arrive last, when its incarnation is already over.
                if matches!(self.incarnation, IncarnationState::Starting { .. }) && incarnation >= self.known {
                    self.incarnation = IncarnationState::Running { incarnation, shown: false };
                    self.renew_at = now;
                    self.effects.push_back(Effect::Begun(incarnation));
                }
            }
            LeaseRenewalInput::StartFailed => {
                self.asked = self.asked.saturating_sub(1);
                if let IncarnationState::Starting { due } = &mut self.incarnation
                    && self.asked == 0
                {
                    *due = now + REJOIN_RETRY_DELAY;
                }
            }
            LeaseRenewalInput::Refused => self.expel(),
            LeaseRenewalInput::Waived => self.drop_lease(),
            LeaseRenewalInput::Disowned => {
                if matches!(self.incarnation, IncarnationState::Running { shown: true, .. }) && !self.holds(now) {
                    self.incarnation = IncarnationState::Starting { due: now };
                    self.drop_lease();
                }
            }
        }
        self.handle_timeout(now);
    }

    /// Processes expired timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        match &mut self.incarnation {
            IncarnationState::Starting { due } if now >= *due => {
                *due = now + REJOIN_TIMEOUT;
                self.asked += 1;
                self.effects.push_back(Effect::Start);
            }
            IncarnationState::Running { incarnation, .. } => {
                if let Some(to) = self.leader.filter(|_| now >= self.renew_at) {
                    self.renew_at = next_tick(now, LEASE_RENEW_INTERVAL);
                    self.effects.push_back(Effect::Renew { to, stamp: now, incarnation: *incarnation });
                }
            }
            IncarnationState::Starting { .. } | IncarnationState::Expelled => {}
        }
        let holds = self.holds(now);
        if holds != self.reported {
            self.reported = holds;
            self.effects.push_back(Effect::Held(holds));
        }
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let due = match self.incarnation {
            IncarnationState::Starting { due } => Some(due),
            IncarnationState::Running { .. } => self.leader.map(|_| self.renew_at),
            IncarnationState::Expelled => None,
        };
        due.into_iter().chain(self.reported.then_some(self.until)).min()
    }

    /// Returns the next effect. Drain the effects after each input or timeout.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    fn on_cluster(&mut self, now: Instant, cluster: &Cluster) {
        self.version = cluster.version;
        self.known = cluster.member(self.me).map_or(0, |member| member.incarnation);
        let IncarnationState::Running { incarnation, shown } = self.incarnation else { return };
        match cluster.member(self.me) {
            // A view from before we joined does not list us. If an earlier view did, we were removed.
            None if shown => self.expel(),
            None => {}
            // A view from before we started.
            Some(member) if member.incarnation < incarnation => {}
            Some(member) if member.incarnation > incarnation || member.liveness == Liveness::Fenced => {
                // The newer incarnation may stem from another start of ours whose result is in flight. Starting again
                // would supersede it, and so on indefinitely.
                let is_ours = self.asked > 0 && member.liveness != Liveness::Fenced;
                self.incarnation = IncarnationState::Starting { due: if is_ours { now + REJOIN_TIMEOUT } else { now } };
                self.drop_lease();
            }
            Some(_) => {
                self.incarnation = IncarnationState::Running { incarnation, shown: true };
                self.count_grants(now);
            }
        }
    }

    fn on_grant(&mut self, now: Instant, stamp: Instant, incarnation: u64, version: u64, lease: Duration) {
        if !matches!(self.incarnation, IncarnationState::Running { incarnation: ours, .. } if ours == incarnation)
            || stamp > now
        {
            return;
        }
        if self.waiting.len() == MAX_PENDING_LEASE_GRANTS {
            self.waiting.pop_front();
        }
        self.waiting.push_back((version, stamp, lease.min(MAX_LEASE)));
        self.count_grants(now);
    }

    /// Activates the pending lease grants whose cluster version our view has reached.
    fn count_grants(&mut self, now: Instant) {
        for &(_, stamp, lease) in self.waiting.iter().filter(|(version, ..)| *version <= self.version) {
            self.until = self.until.max(stamp + lease);
            // Counting from when the renewal was due includes those that were sent late or never granted.
            let due = self.renewed.map_or(stamp, |renewed| stamp.min(renewed + LEASE_RENEW_INTERVAL));
            self.delays.record(now, now.since(due));
            self.renewed = self.renewed.max(Some(stamp));
        }
        self.waiting.retain(|(version, ..)| *version > self.version);
    }

    fn drop_lease(&mut self) {
        self.until = Instant::ORIGIN;
        self.waiting.clear();
    }

    fn expel(&mut self) {
        if self.incarnation != IncarnationState::Expelled {
            self.incarnation = IncarnationState::Expelled;
            self.drop_lease();
            self.effects.push_back(Effect::Expelled);
        }
    }
}
