//! Performance targets: rates and latencies that hold only for a release build on an idle machine.
//!
//! A target is always reported, and enforced only with `TANDEM_TEST_TIMING=1`. Safety properties, such as counts,
//! limits and lower bounds on a duration, are plain assertions.

use std::time::Duration;

/// Reports a measurement and whether it meets its target.
///
/// # Panics
/// The target is missed, and targets are enforced.
#[track_caller]
#[allow(clippy::print_stderr, reason = "measurements are part of a test's output")]
pub fn target(is_met: bool, measurement: &str) {
    eprintln!("target {}: {measurement}", if is_met { "met" } else { "MISSED" });
    let is_enforced = std::env::var_os("TANDEM_TEST_TIMING").is_some_and(|value| value == "1");
    assert!(is_met || !is_enforced, "missed a performance target: {measurement}");
}

/// A [`target`] that `what` takes no longer than `limit`.
#[track_caller]
pub fn within(what: &str, took: Duration, limit: Duration) {
    target(took <= limit, &format!("{what}: {took:.1?}, at most {limit:.1?}"));
}
