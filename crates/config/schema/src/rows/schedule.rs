//! `[[schedule]]`: changes of other rows that take effect at a set time.

use super::{Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{BOOLEAN_SYNTAX, NAME_SYNTAX, TEXT_SYNTAX, TIMESTAMP_SYNTAX, keyword};
use crate::column::table::{table, tables};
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

table! {
    /// Changes of other rows that [take effect at a set time](../operate/interventions.md#schedule-a-change), as one
    /// revision. That revision deletes the schedule. There can be up to 10,000.
    #[section(heading = "`[[schedule]]`", since = 11)]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Schedule {
        /// Unique name of this schedule.
        name: Name = NAME_SYNTAX.required(),
        /// When the changes are made.
        at: Wall = TIMESTAMP_SYNTAX.required(),
        /// 1 to 1,000 changes, applied in order.
        changes: Vec<ScheduledChange> =
            tables("changes").required().at_most(Schedule::MAX_CHANGES, "use several schedules"),
        /// Allows what a request needs
        /// [`confirm`, `move` or `allow_foreign`](resources.md#parameters-and-headers-of-a-change) for, such as
        /// removing a limit or ending a suspension.
        confirm: bool = BOOLEAN_SYNTAX.or(false),
        /// Why the changes were not made. Tandem sets it, and does not try again until it is removed.
        error: Option<Name> = TEXT_SYNTAX.optional(),
    }
}

impl Schedule {
    /// The most schedules in the tables.
    pub const MAX_ROWS: usize = 10_000;
    /// The most changes in one schedule.
    pub const MAX_CHANGES: usize = 1000;
}

table! {
    /// A change of one row.
    #[section(heading = "`[[schedule.changes]]`")]
    #[check(ScheduledChange::check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct ScheduledChange {
        /// Like PATCH, POST or DELETE on the row's [resource](resources.md).
        action: RowAction = keyword().required(),
        /// The table as in its URL, such as `"numbers"`.
        table: Name = TEXT_SYNTAX.read_by(ScheduledChange::read_table).required(),
        /// The deck of a rate, or the plan of a route.
        parent: Option<Name> = NAME_SYNTAX.optional(),
        /// The row's [key](resources.md#keys). Required to patch or delete.
        key: Option<Name> = TEXT_SYNTAX.optional(),
        /// The new row or the merge patch, such as `'{"to": "trunk:acme-pbx"}'`. It cannot contain a password or
        /// secret.
        row: Option<Name> = TEXT_SYNTAX.called("JSON object in a string").read_by(ScheduledChange::read_row).optional(),
    }
}

fn check(_: &Schedule, fields: &FieldReader<'_, '_>) {
    if fields.is_empty_list("changes") {
        fields.wrong("changes", "it has 0 changes", &format!("list 1 to {} changes", Schedule::MAX_CHANGES));
    }
}
