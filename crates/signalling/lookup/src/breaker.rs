//! The circuit breaker of one lookup server.
//!
//! While it is open, calls do not wait for the server. The server is probed with the request of an occasional call,
//! which does not wait either.

use primitives::clock::Instant;
use std::time::Duration;

/// The consecutive failures that open the breaker.
const BREAKER_FAILURE_THRESHOLD: u32 = 5;
/// The interval between probes while the breaker is open.
const BREAKER_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// A change of a circuit breaker's state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BreakerTransition {
    /// Calls no longer wait for the server.
    Opened,
    /// The server responds again.
    Closed,
}

#[derive(Debug, Default)]
pub(crate) struct Breaker {
    failures: u32,
    /// When the next probe is due; `None` while the breaker is closed.
    next_probe: Option<Instant>,
}

impl Breaker {
    pub(crate) const fn is_open(&self) -> bool {
        self.next_probe.is_some()
    }

    /// Whether a probe is to be sent now. If so, the next one is scheduled.
    pub(crate) fn take_probe(&mut self, now: Instant) -> bool {
        let is_due = self.next_probe.is_some_and(|at| at <= now);
        if is_due {
            self.next_probe = Some(now + BREAKER_PROBE_INTERVAL);
        }
        is_due
    }

    /// Records the end of a request.
    pub(crate) fn record(&mut self, now: Instant, has_failed: bool) -> Option<BreakerTransition> {
        if !has_failed {
            self.failures = 0;
            return self.next_probe.take().map(|_| BreakerTransition::Closed);
        }
        self.failures = self.failures.saturating_add(1);
        (self.failures == BREAKER_FAILURE_THRESHOLD).then(|| {
            self.next_probe = Some(now + BREAKER_PROBE_INTERVAL);
            BreakerTransition::Opened
        })
    }
}
