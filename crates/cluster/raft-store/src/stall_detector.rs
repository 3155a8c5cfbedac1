//! Detects a stalled Raft log: one whose new entries no quorum accepts. While it is stalled, no changes and no
//! takeovers are possible.

use crate::LeadershipStatus;
use std::time::Duration;
use tokio::time::Instant;

/// How long a stall lasts before it is logged. Elections finish much sooner.
const COMMIT_STALL_THRESHOLD: Duration = Duration::from_secs(5);
/// Interval between repeated log messages.
const COMMIT_STALL_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The stall detector's last observation of the log.
#[derive(Debug, Default)]
pub(crate) struct CommitStallDetector {
    committed: u64,
    /// Since when uncommitted entries have been waiting.
    since: Option<Instant>,
    logged: Option<Instant>,
}

impl CommitStallDetector {
    /// How long the log has been stalled.
    fn look(&mut self, now: Instant, raft: &LeadershipStatus) -> Duration {
        if raft.log <= raft.committed || raft.committed != self.committed {
            (self.since, self.logged) = (None, None);
        }
        self.committed = raft.committed;
        if raft.log <= raft.committed {
            return Duration::ZERO;
        }
        now.duration_since(*self.since.get_or_insert(now))
    }

    /// Checks the log, updates the metric and logs a stall.
    pub(crate) fn watch(&mut self, raft: &LeadershipStatus) {
        let now = Instant::now();
        let waits = self.look(now, raft);
        metrics::gauge!("tandem_raft_waiting_seconds").set(waits.as_secs_f64());
        if waits < COMMIT_STALL_THRESHOLD
            || self.logged.is_some_and(|logged| now.duration_since(logged) < COMMIT_STALL_WARNING_INTERVAL)
        {
            return;
        }
        self.logged = Some(now);
        let next = raft.committed + 1;
        let lacking = raft.matched.iter().filter(|(_, last)| last.is_none_or(|last| last < next));
        tracing::error!(
            entry = next,
            waiting = raft.log - raft.committed,
            nodes_without_it = ?lacking.map(|(node, _)| node).collect::<Vec<_>>(),
            "tables: the Raft log has stalled for {} s: no change can be made, and calls of failed nodes are not taken over",
            waits.as_secs()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_stalled_only_if_entries_wait_and_none_commits() {
        let began = Instant::now();
        let mut stall_detector = CommitStallDetector::default();
        let mut look = |second: u64, log: u64, committed: u64| {
            let raft = LeadershipStatus { log, committed, ..LeadershipStatus::default() };
            stall_detector.look(began + Duration::from_secs(second), &raft).as_secs()
        };
        assert_eq!([look(0, 10, 10), look(100, 10, 10)], [0, 0], "nothing waits");
        assert_eq!([look(101, 12, 10), look(104, 13, 10), look(110, 13, 10)], [0, 3, 9], "it waits");
        assert_eq!([look(111, 14, 11), look(112, 14, 12), look(113, 15, 13)], [0, 0, 0], "it moves on, if slowly");
        assert_eq!([look(115, 15, 13), look(116, 15, 15)], [2, 0]);
    }
}
