//! Exponential backoff for retry loops.

use crate::splitmix;
use std::time::Duration;

/// A delay that doubles with each consecutive failure, up to a ceiling.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    failures: u32,
    /// The state of the random generator.
    jitter: Option<u64>,
}

impl Backoff {
    /// Waits `first` after one failure, and never more than `longest`.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, failures: 0, jitter: None }
    }

    /// Shortens each delay by up to half, so that nodes with different seeds do not retry in lockstep.
    #[must_use]
    pub const fn with_jitter(self, seed: u64) -> Self {
        Self { jitter: Some(seed), ..self }
    }

    /// The delay, without jitter, after this many consecutive failures.
    #[must_use]
    pub fn delay_after(&self, failures: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(self.longest)
    }

    /// Counts a failure, and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        let delay = self.delay_after(self.failures);
        let thousandths = self.jitter.as_mut().map_or(0, |state| splitmix::next(state) % 500);
        delay - delay / 1_000 * thousandths as u32
    }

    /// Whether a failure was counted since the last reset.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        self.failures > 0
    }

    /// Returns to the first delay after a success.
    pub const fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));

    #[test]
    fn delay_doubles_up_to_the_ceiling_until_it_is_reset() {
        let mut backoff = BACKOFF;
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!((backoff.next_delay().as_secs(), backoff.delay_after(u32::MAX).as_secs()), (1, 5));
    }

    #[test]
    fn jitter_depends_on_the_seed_and_takes_at_most_half() {
        let delays: Vec<_> = (0..100).map(|seed| BACKOFF.with_jitter(seed).next_delay().as_millis()).collect();
        assert!(delays.iter().all(|delay| (500..=1_000).contains(delay)) && delays[0] != delays[1], "{delays:?}");
    }
}
