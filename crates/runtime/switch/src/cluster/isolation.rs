//! Detects isolation: this node has had no lease for longer than a leader election takes. Either most other nodes are
//! dead or they continue without this one. It cannot tell which, and serves all requests within its previous share of
//! the limits.

use primitives::clock::Instant;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// How long this node must be without a lease (its permission to serve shards) before it counts as isolated. During a
/// shorter gap, calls wait.
const ISOLATION_THRESHOLD: Duration = Duration::from_secs(2);
/// The most time without a lease that is counted between two checks. This keeps a stalled process from counting as
/// isolated: it has no lease when it resumes, but regains one immediately.
const MAX_LEASELESS_TIME_PER_CHECK: Duration = Duration::from_millis(400);

/// Detects that this node is isolated, by tracking how long it has been without a lease (its permission to serve
/// shards).
#[derive(Default)]
pub(super) struct IsolationDetector {
    last_check_us: AtomicU64,
    /// The observed time without a lease, in microseconds.
    time_without_lease_us: AtomicU64,
    is_long: AtomicBool,
}

impl IsolationDetector {
    /// Records whether this node holds its lease (`leased`), and updates whether it counts as isolated. Call this
    /// several times per second.
    pub(super) fn note_lease(&self, now: Instant, leased: bool) {
        let before = Instant::from_micros(self.last_check_us.swap(now.as_micros(), Ordering::Relaxed));
        if leased {
            self.time_without_lease_us.store(0, Ordering::Relaxed);
            if self.is_long.swap(false, Ordering::Relaxed) {
                tracing::info!(
                    "cluster: this node is no longer isolated; reporting the trunk channels and account credit that it used without a quorum"
                );
            }
            return;
        }
        let step = if before == Instant::ORIGIN {
            Duration::ZERO
        } else {
            now.since(before).min(MAX_LEASELESS_TIME_PER_CHECK)
        };
        let step = u64::try_from(step.as_micros()).unwrap_or(0);
        let lasts = self.time_without_lease_us.fetch_add(step, Ordering::Relaxed) + step;
        if u128::from(lasts) >= ISOLATION_THRESHOLD.as_micros() && !self.is_long.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "cluster: this node is isolated; calls and registrations continue within its share of each trunk's limits, and the tables cannot change"
            );
        }
    }

    /// For how long the node has been seen without a lease.
    pub(super) fn time_without_lease(&self) -> Duration {
        Duration::from_micros(self.time_without_lease_us.load(Ordering::Relaxed))
    }

    /// Whether the node is isolated.
    pub(super) fn is_isolated(&self) -> bool {
        self.is_long.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Instant {
        Instant::from_micros(1_000_000 + ms * 1_000)
    }

    #[test]
    fn brief_lease_gaps_and_unobserved_time_are_not_isolation() {
        let isolation = IsolationDetector::default();
        let looks = |from: u64, to: u64| (from..to).step_by(200).for_each(|at| isolation.note_lease(ms(at), false));
        isolation.note_lease(ms(0), true);
        looks(200, 2_000);
        assert!(!isolation.is_isolated());
        isolation.note_lease(ms(2_000), true);
        looks(2_200, 3_600);
        assert!(!isolation.is_isolated(), "there was one in between");
        looks(60_000, 60_200);
        assert!(!isolation.is_isolated(), "this process has stood still");
        looks(60_200, 61_000);
        assert!(isolation.is_isolated());
        isolation.note_lease(ms(61_000), true);
        assert!(!isolation.is_isolated());
    }
}
