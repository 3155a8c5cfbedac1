//! The time after a failover in which the CPS limit delays calls instead of refusing them.
//!
//! Calls that arrive within the limit pile up while nothing is granted, and then ask for their tokens at once. That
//! burst is the cluster's doing. So they start at the limit's pace, and newer calls queue with them.

use crate::quota::MAX_FAILOVER_TIME;
use primitives::clock::Instant;
use std::time::Duration;

/// The backlog is gone once no call has lacked a token for this long. Nodes regain their leases at different times.
const BACKLOG_QUIET_TIME: Duration = Duration::from_secs(2);
/// Traffic that leaves no room to catch up in this time is at the limit, and is refused again.
const MAX_CATCH_UP_TIME: Duration = Duration::from_secs(30);

/// Whether the leader is working off the backlog of a failover.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CatchUp {
    ends_at: Instant,
    must_end_at: Instant,
}

impl CatchUp {
    /// Records that calls have been held up until `now` by something other than the limits.
    pub(super) fn begin(&mut self, now: Instant) {
        self.ends_at = now + BACKLOG_QUIET_TIME;
        self.must_end_at = now + MAX_CATCH_UP_TIME;
    }

    /// Records that calls lack CPS tokens.
    pub(super) fn note_shortage(&mut self, now: Instant) {
        if self.is_running(now) {
            self.ends_at = self.must_end_at.min(now + BACKLOG_QUIET_TIME);
        }
    }

    /// Ends the catch-up if more calls wait than a failover can pile up within the limit.
    pub(super) fn check_backlog(&mut self, waiting_calls: u64, cps: u32) {
        if waiting_calls > u64::from(cps) * MAX_FAILOVER_TIME.as_secs() {
            *self = Self::default();
        }
    }

    pub(super) fn is_running(&self, now: Instant) -> bool {
        now < self.ends_at
    }
}
