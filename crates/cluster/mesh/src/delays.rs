//! Derives a timeout from the measured delays of an exchange that repeats every [`LEASE_RENEW_INTERVAL`].

use crate::timing::{LEASE_RENEW_INTERVAL, MAX_LEASE, MIN_LEASE};
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// The least time after which Linux retransmits a lost TCP segment, in addition to the round trip.
const TCP_MIN_RTO: Duration = Duration::from_millis(200);
/// How long a delay is remembered.
const DELAY_SAMPLE_WINDOW: Duration = Duration::from_secs(10);
/// How long delays are measured before they shorten the timeout.
const DELAY_ESTIMATOR_WARM_UP: Duration = Duration::from_secs(5);

/// Recent delays. They include the round trip, retransmissions, and the time that either end waited for a CPU.
#[derive(Debug, Default)]
pub(crate) struct DelayEstimator {
    first_at: Option<Instant>,
    /// The delays within [`DELAY_SAMPLE_WINDOW`] that no later one has exceeded, so the worst comes first.
    peaks: VecDeque<(Instant, Duration)>,
}

impl DelayEstimator {
    pub(crate) fn record(&mut self, now: Instant, delay: Duration) {
        self.first_at.get_or_insert(now);
        // Whole milliseconds up to a second bound the number of peaks.
        let delay = Duration::from_millis(delay.min(MAX_LEASE).as_millis() as u64);
        self.peaks.retain(|(at, peak)| *peak > delay && now.since(*at) < DELAY_SAMPLE_WINDOW);
        self.peaks.push_back((now, delay));
    }

    /// A timeout in whole milliseconds that outlasts one interval, one lost segment and twice the worst delay.
    pub(crate) fn timeout(&self) -> Duration {
        match (self.first_at, self.peaks.front(), self.peaks.back()) {
            (Some(first_at), Some((_, worst)), Some((last_at, _)))
                if last_at.since(first_at) >= DELAY_ESTIMATOR_WARM_UP =>
            {
                (LEASE_RENEW_INTERVAL + TCP_MIN_RTO + *worst * 2).clamp(MIN_LEASE, MAX_LEASE)
            }
            _ => MAX_LEASE,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::at;

    #[test]
    fn the_timeout_grows_at_once_and_shrinks_after_a_calm_window() {
        let mut delays = DelayEstimator::default();
        let timeouts = [(0, 20), (4999, 20), (5000, 20), (6000, 150), (15_999, 60), (16_000, 20), (17_000, 9000)].map(
            |(ms, delay)| {
                delays.record(at(ms), Duration::from_millis(delay));
                delays.timeout().as_millis()
            },
        );
        assert_eq!(timeouts, [1000, 1000, 450, 700, 700, 520, 1000]);
    }
}
