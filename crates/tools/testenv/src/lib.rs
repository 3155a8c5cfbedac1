//! What a test may expect of its machine: the means to run at all, and spare CPU for performance targets. Tests
//! also generate the reference pages with it.
//!
//! It has no dependencies, so the tests of any crate can use it without being rebuilt after unrelated changes.

pub mod reference;
pub mod timing;

use std::fs::File;
use std::io::Write as _;
use std::panic::Location;

/// Set where every test has to run, as `.ci/run` does.
const RUN_ALL_TESTS_ENV: &str = "TANDEM_TEST_ALL";
/// Names a file that lists the skipped tests, because nextest hides the output of a test that passes.
const SKIPPED_TESTS_FILE_ENV: &str = "TANDEM_NOT_RUN";

/// Reports that the calling test, or a part of it, is skipped because the machine lacks `requirement`.
///
/// # Panics
/// `TANDEM_TEST_ALL` is set.
#[track_caller]
pub fn skip(requirement: &str) {
    let (thread, place) = (std::thread::current(), Location::caller());
    let line = format!("NOT RUN: {} ({place}) needs {requirement}\n", thread.name().unwrap_or("a test"));
    assert!(std::env::var_os(RUN_ALL_TESTS_ENV).is_none(), "{line}{RUN_ALL_TESTS_ENV} is set, so every test must run");
    // `cargo test` would capture the output of `eprintln`.
    let _ = std::io::stderr().write_all(line.as_bytes());
    if let Some(list) = std::env::var_os(SKIPPED_TESTS_FILE_ENV) {
        let file = File::options().create(true).append(true).open(list);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the list of skipped tests is writable");
    }
}

/// Returns `is_met`, after a [`skip`] if it is false.
#[track_caller]
#[must_use]
pub fn has(is_met: bool, requirement: &str) -> bool {
    if !is_met {
        skip(requirement);
    }
    is_met
}
