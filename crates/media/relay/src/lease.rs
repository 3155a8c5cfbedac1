//! The relay's copy of the node's lease, which it passes on to the kernel fast path.

use fastpath::FastPath;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long the kernel forwards for a standalone node that has stalled.
const STANDALONE_FAST_PATH_LEASE: Duration = Duration::from_secs(1);
/// The smallest extension of the deadline that is worth a system call.
const MIN_LEASE_EXTENSION: Duration = Duration::from_millis(50);

/// The end of the node's lease, in microseconds of [`fastpath::now`].
pub(crate) struct NodeLeaseDeadline {
    /// `u64::MAX` on a standalone node.
    end: AtomicU64,
    /// The deadline that the kernel has.
    published: AtomicU64,
}

impl Default for NodeLeaseDeadline {
    fn default() -> Self {
        Self { end: AtomicU64::new(u64::MAX), published: AtomicU64::new(0) }
    }
}

impl NodeLeaseDeadline {
    pub(crate) fn has_ended(&self) -> bool {
        micros(fastpath::now()) >= self.end.load(Ordering::Relaxed)
    }

    /// See [`crate::Handle::follow_lease`].
    pub(crate) fn follow(&self, kernel: Option<&FastPath>, remaining: impl FnOnce() -> Option<Duration>) {
        // The clock is read first, so that a stall in between can only shorten the lease.
        let (now, remaining) = (fastpath::now(), remaining());
        let Self { end, published } = self;
        let deadline = match remaining {
            Some(Duration::ZERO) => Duration::ZERO,
            remaining => now + remaining.unwrap_or(STANDALONE_FAST_PATH_LEASE),
        };
        end.store(remaining.map_or(u64::MAX, |_| micros(deadline)), Ordering::Relaxed);
        let Some(kernel) = kernel else { return };
        let known = Duration::from_micros(published.load(Ordering::Relaxed));
        // A deadline that has not moved still varies by the time between the two readings of the clock.
        if deadline >= known + MIN_LEASE_EXTENSION || deadline + Duration::from_millis(1) < known {
            kernel.set_deadline(deadline);
            published.store(micros(deadline), Ordering::Relaxed);
        }
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(0)
}
