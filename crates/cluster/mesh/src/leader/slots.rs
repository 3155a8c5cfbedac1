//! Tracks the leader's actions in progress: one fencing per node, one placement step and one Raft membership change.

use placement::NodeId;
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// The delay before the leader retries a failed fencing, shard move or Raft membership change.
const LEADER_DUTY_RETRY_DELAY: Duration = Duration::from_millis(300);
/// If an action of the leader, such as moving shards, has no result after this time, it counts as failed.
const LEADER_DUTY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a completed change to appear in the cluster state.
const CLUSTER_CHANGE_APPLY_TIMEOUT: Duration = Duration::from_millis(1000);

/// A kind of action by the leader. Only one action of each kind runs at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LeaderDutyKind {
    Fence(NodeId),
    Place,
    Raft,
}

#[derive(Clone, Copy, Debug)]
enum LeaderDutyStage {
    /// The action is waiting for its result.
    Open { ticket: u64, since: Instant, version: u64 },
    /// The action was completed on this version of the cluster state, which does not reflect it yet.
    Made { version: u64, since: Instant },
    /// The action failed, and must not be retried before this time.
    Failed(Instant),
}

#[derive(Debug, Default)]
pub(super) struct RunningLeaderDuties {
    stages: BTreeMap<LeaderDutyKind, LeaderDutyStage>,
    rests: BTreeMap<LeaderDutyKind, Instant>,
    last_ticket: u64,
}

impl RunningLeaderDuties {
    /// Whether the leader may start another action of the kind `slot`, given this version of the cluster state. Pass 0
    /// if the version is irrelevant.
    pub(super) fn is_free(&self, now: Instant, slot: LeaderDutyKind, version: u64) -> bool {
        let rested = self.rests.get(&slot).is_none_or(|until| now >= *until);
        rested
            && match self.stages.get(&slot) {
                None => true,
                Some(LeaderDutyStage::Open { .. }) => false,
                Some(LeaderDutyStage::Made { version: then, since }) => {
                    version == 0 || version > *then || now.since(*since) >= CLUSTER_CHANGE_APPLY_TIMEOUT
                }
                Some(LeaderDutyStage::Failed(until)) => now >= *until,
            }
    }

    /// Whether a fencing is in progress.
    pub(super) fn fencing(&self) -> bool {
        self.stages
            .iter()
            .any(|(slot, stage)| matches!((slot, stage), (LeaderDutyKind::Fence(_), LeaderDutyStage::Open { .. })))
    }

    pub(super) fn begin(&mut self, now: Instant, slot: LeaderDutyKind, version: u64) -> u64 {
        self.last_ticket += 1;
        self.stages.insert(slot, LeaderDutyStage::Open { ticket: self.last_ticket, since: now, version });
        self.last_ticket
    }

    /// Blocks duties of this kind until `until`.
    pub(super) fn rest(&mut self, slot: LeaderDutyKind, until: Instant) {
        self.rests.insert(slot, until);
    }

    pub(super) fn done(&mut self, now: Instant, ticket: u64, made: bool) {
        for stage in self.stages.values_mut() {
            match *stage {
                LeaderDutyStage::Open { ticket: open, version, .. } if open == ticket => {
                    *stage = if made {
                        LeaderDutyStage::Made { version, since: now }
                    } else {
                        LeaderDutyStage::Failed(now + LEADER_DUTY_RETRY_DELAY)
                    };
                }
                LeaderDutyStage::Open { .. } | LeaderDutyStage::Made { .. } | LeaderDutyStage::Failed(_) => {}
            }
        }
    }

    /// Forgets all of the leader's actions that are in progress. Their late results are ignored, because action IDs
    /// (tickets) are never reused.
    pub(super) fn drop_all(&mut self) {
        self.stages.clear();
        self.rests.clear();
    }

    /// Drops duties that timed out or finished long ago.
    pub(super) fn expire(&mut self, now: Instant) {
        self.stages.retain(|_, stage| match *stage {
            LeaderDutyStage::Open { since, .. } => now.since(since) < LEADER_DUTY_TIMEOUT,
            LeaderDutyStage::Made { since, .. } => now.since(since) < LEADER_DUTY_TIMEOUT,
            LeaderDutyStage::Failed(until) => now < until,
        });
    }
}
