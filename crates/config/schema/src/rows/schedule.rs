//! `[[schedule]]`: changes of other rows that take effect at a set time.

use super::{Name, words};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};

words! {
    /// What a scheduled change does to its row.
    RowAction {
        /// Applies a JSON Merge Patch (RFC 7396).
        Patch = "patch",
        /// Adds a row.
        Create = "create",
        /// Deletes a row.
        Delete = "delete",
    }
}

/// Changes that become one revision at a set time. That revision also deletes this row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Schedule {
    /// The name, unique among schedules.
    pub name: Name,
    /// When the changes are due.
    pub at: Wall,
    /// The changes, in order. Never empty.
    pub changes: Vec<ScheduledChange>,
    /// Whether the changes may remove limits and prices, and move rows between accounts.
    pub confirm: bool,
    /// Why the changes were not made. A schedule with an error is not tried again.
    pub error: Option<Name>,
}

impl Schedule {
    /// The most schedules in the tables.
    pub const MOST: usize = 10_000;
    /// The most changes in one schedule.
    pub const MOST_CHANGES: usize = 1000;
}

/// A change of one row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ScheduledChange {
    /// What to do.
    pub action: RowAction,
    /// The table as in its URL, such as `numbers`.
    pub table: Name,
    /// The deck of a rate, or the plan of a route.
    pub parent: Option<Name>,
    /// The row's key as in its URL; `None` for a new row.
    pub key: Option<Name>,
    /// The new row or the merge patch, as a JSON object. It is text because TOML has no null.
    pub row: Option<Name>,
}
