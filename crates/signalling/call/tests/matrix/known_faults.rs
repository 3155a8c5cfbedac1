//! The combinations that do not work. An entry that passes fails the test, so a fix must remove its entry.

use super::setup::Check;

/// The ways of joining, the features, and the one check that fails in each of these ways.
pub(super) const KNOWN_FAULTS: &[(&[&str], &[&str], Check)] = &[
    // An early dialog cannot be replaced.
    (&["pickup"], &[], Check::Outcome),
    // A transfer that is still ringing is not in the checkpoint.
    (
        &["blind transfer", "transfer after menu", "transfer while ringing"],
        &["takeover after last step"],
        Check::Outcome,
    ),
];
