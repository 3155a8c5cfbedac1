//! The combinations that do not work. An entry that passes fails the test, so a fix must remove its entry.

use super::setup::Check;

/// The ways of joining, the features, and the one check that fails in each of these ways.
pub(super) const KNOWN_FAULTS: &[(&[&str], &[&str], Check)] = &[];
