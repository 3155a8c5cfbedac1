//! Requests that change several rows or list entries. The fields of the rows themselves are those of the TOML tables.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The most changes in one request.
pub const MAX_ROW_CHANGES_PER_REQUEST: usize = 1000;

/// Changes of rows that become one revision, or fail together.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Changes {
    /// Applied in order. References between rows are checked after the last one.
    #[schemars(length(max = MAX_ROW_CHANGES_PER_REQUEST))]
    pub changes: Vec<RowChange>,
}

/// What a change does to its row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "documented variants would become `oneOf` instead of `enum` in the schema")]
pub enum RowAction {
    Create,
    Patch,
    Delete,
}

/// A change of one row.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RowChange {
    /// Like POST, PATCH or DELETE on the row's own URL.
    pub action: RowAction,
    /// The table as in its URL, such as `users` or `rates`.
    pub table: String,
    /// The deck of a rate, or the plan of a route.
    pub parent: Option<String>,
    /// The row's key as in its URL. Required to patch or delete.
    pub key: Option<String>,
    /// The new row, or the merge patch.
    pub row: Option<Map<String, Value>>,
    /// Fail unless the row had this ETag before the request.
    pub if_match: Option<String>,
    /// When deleting an account: also delete the rows that belong to it.
    pub cascade: Option<bool>,
}

/// The result of changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Changed {
    /// The resulting revision; the current one if nothing changed or in a dry run.
    pub revision: u64,
    /// Nothing was changed.
    pub dry_run: bool,
    /// The result of each change, in order.
    pub results: Vec<ChangedRow>,
    /// The differences, one line per row. May be empty when an `Idempotency-Key` is replayed.
    pub changes: Vec<String>,
    /// The limits and prices that are removed.
    pub losses: Vec<String>,
    /// Settings that are probably unintended, and calls that would lose money.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// A row after a change. It has no fields if the row is deleted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChangedRow {
    /// The row's key as in its URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The value for `If-Match`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etag: Option<String>,
    /// The row, as GET returns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row: Option<Map<String, Value>>,
}

/// Entries to add to and remove from a list in a row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Entries {
    /// The list, such as `block_caller` or `ingress.from`.
    pub field: String,
    /// Entries to append, unless the list has them.
    #[serde(default)]
    pub add: Vec<String>,
    /// Entries to remove, if the list has them.
    #[serde(default)]
    pub remove: Vec<String>,
}
