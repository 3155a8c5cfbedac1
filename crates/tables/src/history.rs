//! Revision metadata.

use clock::Wall;
use serde::{Deserialize, Serialize};

/// A state of the tables, counted from 0, which is empty. Every change makes the next one.
pub type Revision = u64;

/// One revision: when, by whom, why, how much.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RevisionInfo {
    /// Its number.
    pub revision: Revision,
    /// When it was made.
    pub at: Wall,
    /// The author, if given.
    pub who: String,
    /// The reason, if given.
    pub comment: String,
    /// Rows that were not there before.
    pub added: u64,
    /// Rows that were there with other content.
    pub changed: u64,
    /// Rows that are gone.
    pub deleted: u64,
    /// The revision that this one returned to.
    pub rollback_to: Option<Revision>,
    /// [`Content::digest`](crate::Content::digest) at this revision, computed by each node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<u64>,
}
