//! Requests that change the tables.

use crate::Authorship;
use crate::Revision;
use schema::Change;
use serde::{Deserialize, Serialize};

/// A change to be made as one revision.
#[derive(Clone, Debug, Default)]
pub struct Proposal {
    /// The rows to add, modify or delete.
    pub change: Change,
    /// Author and comment.
    pub by: Authorship,
    /// Fail with [`Error::Moved`](crate::TableStoreError::Moved) unless the tables are at this revision.
    pub expect: Option<Revision>,
}

/// Options for applying a document.
///
/// Listed rows are inserted or updated. A listed plan is replaced together with its routes, as is a deck with listed
/// rates, since authors treat each as a unit. Other rows are kept unless `prune` is set.
#[derive(Clone, Debug, Default)]
pub struct DocumentApplyOptions {
    /// Replace every table that the document names ([`schema::ApplyScope::Declare`]), deleting unlisted rows.
    pub prune: bool,
    /// Only report what would change.
    pub dry_run: bool,
    /// Author and comment.
    pub by: Authorship,
    /// Fail with [`Error::Moved`](crate::TableStoreError::Moved) unless the tables are at this revision.
    pub expect: Option<Revision>,
    /// The digests (checksums) of the tables at the time when the document was exported. If the document would revert
    /// changes made since then, applying it fails with [`Error::Overtaken`](crate::TableStoreError::Overtaken).
    pub since: Vec<u64>,
}

/// The result of an apply or rollback, or of its dry run.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DocumentApplyOutcome {
    /// The resulting revision; the current one if nothing changed or in a dry run.
    pub revision: Revision,
    /// The diff, one line per row; see [`Change::lines`]. Empty if nothing changes. For an applied change, the first
    /// 10,000 lines and a count of the rest.
    pub lines: Vec<String>,
}
