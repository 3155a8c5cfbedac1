//! Decides whether a node is starved of CPU time, from how late a periodic timer fires.
//!
//! A single stall does not count, however long: it is over when the node notices it. Neither does overload, under
//! which the node sheds requests and its timers stay punctual.

use primitives::clock::Instant;
use std::time::Duration;

/// A timer that fires this late shows a stall that callers hear.
const CPU_STALL_THRESHOLD: Duration = Duration::from_millis(150);
/// The most that one stall adds to the debt.
const MAX_CPU_DEBT_PER_STALL: Duration = Duration::from_millis(1500);
/// The debt at which a node is starved.
const CPU_STARVATION_DEBT_LIMIT: Duration = Duration::from_secs(6);
/// How long a node stays starved after its debt was last at the limit. A drained node has little to do and may only
/// seem well, so this doubles with each relapse within [`MAX_CPU_STARVATION_HOLD`].
const INITIAL_CPU_STARVATION_HOLD: Duration = Duration::from_secs(30);
const MAX_CPU_STARVATION_HOLD: Duration = Duration::from_secs(480);

/// The scheduling delays of one node.
#[derive(Clone, Debug, Default)]
pub struct CpuStarvationDetector {
    /// The time in intervals that ended late, less the time in the others.
    debt: Duration,
    hold: Duration,
    until: Option<Instant>,
}

impl CpuStarvationDetector {
    /// Records that a timer, set for `wanted`, has fired after `took`.
    pub fn handle_timer(&mut self, now: Instant, wanted: Duration, took: Duration) {
        let is_late = took >= wanted + CPU_STALL_THRESHOLD;
        self.debt = if is_late {
            (self.debt + took.min(MAX_CPU_DEBT_PER_STALL)).min(CPU_STARVATION_DEBT_LIMIT)
        } else {
            self.debt.saturating_sub(took)
        };
        if self.debt < CPU_STARVATION_DEBT_LIMIT {
            return;
        }
        self.hold = match self.until {
            Some(until) if now < until => self.hold,
            Some(until) if now < until + MAX_CPU_STARVATION_HOLD => (self.hold * 2).min(MAX_CPU_STARVATION_HOLD),
            Some(_) | None => INITIAL_CPU_STARVATION_HOLD,
        };
        self.until = Some(now + self.hold);
    }

    /// Whether the node has stalled recently, and so is no relief for a starved one.
    #[must_use]
    pub const fn is_slow(&self) -> bool {
        !self.debt.is_zero()
    }

    /// Whether the node should leave its work to others.
    #[must_use]
    pub fn is_starved(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs timers of 250 ms that take `pattern` milliseconds, `times` over. Returns whether the node is then starved.
    fn run((node, now): &mut (CpuStarvationDetector, Instant), pattern: &[u64], times: usize) -> bool {
        for took in pattern.repeat(times).into_iter().map(Duration::from_millis) {
            *now = *now + took;
            node.handle_timer(*now, Duration::from_millis(250), took);
        }
        node.is_starved(*now)
    }

    #[test]
    fn one_long_stall_occasional_ones_and_small_delays_are_no_starvation() {
        assert!(!run(&mut Default::default(), &[60_000], 1));
        assert!(!run(&mut Default::default(), &[700, 250, 250, 250], 100));
        assert!(!run(&mut Default::default(), &[390], 100));
    }

    #[test]
    fn a_starved_node_returns_later_after_each_relapse() {
        let mut node = Default::default();
        for hold_seconds in [30, 60, 120] {
            assert!(!run(&mut node, &[500], 11) && node.0.is_slow());
            assert!(run(&mut node, &[500], 1));
            assert!(run(&mut node, &[250; 4], hold_seconds - 1) && !node.0.is_slow());
            assert!(!run(&mut node, &[250; 4], 1));
        }
    }
}
