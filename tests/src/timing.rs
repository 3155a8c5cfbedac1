//! Performance targets, and waits whose deadline only detects a hang.

use std::time::{Duration, Instant};

pub use testenv::timing::{target, within};

use crate::process::holds_within;

/// The shortest wait after which a test assumes a hang. It is below the 32 s of a SIP transaction (RFC 3261 timer B),
/// so that a timeout cannot pass for a message that never arrived.
pub const HANG_LIMIT: Duration = Duration::from_secs(30);

/// Whether `condition` comes to hold within `expected` or [`HANG_LIMIT`], whichever is longer. Taking longer than
/// `expected` misses a [`target`].
#[track_caller]
pub fn eventually(expected: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    if holds_within(expected, &mut condition) {
        return true;
    }
    let holds = holds_within(HANG_LIMIT.saturating_sub(began.elapsed()), condition);
    if holds {
        within(&format!("the wait at {}", std::panic::Location::caller()), began.elapsed(), expected);
    }
    holds
}
