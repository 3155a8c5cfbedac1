//! Revision metadata.

use crate::Revision;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};

/// A revision's metadata: time, author, comment and row counts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RevisionInfo {
    /// The revision number.
    pub revision: Revision,
    /// When the revision was made.
    pub at: Wall,
    /// The author as stated by the client, if given.
    pub who: String,
    /// The name of the API token that authorised the change; empty if there was none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// The reason for the change, if given.
    pub comment: String,
    /// Number of rows added.
    pub added: u64,
    /// Number of rows modified.
    pub changed: u64,
    /// Number of rows deleted.
    pub deleted: u64,
    /// The target revision, if this one is a rollback.
    pub rollback_to: Option<Revision>,
    /// The digest of all rows at this revision ([`crate::TablesDigest::digest`]), which each node
    /// computes itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<u64>,
}

impl RevisionInfo {
    /// The number of rows that it has added, changed or deleted.
    #[must_use]
    pub const fn rows(&self) -> u64 {
        self.added + self.changed + self.deleted
    }

    /// The author as shown in messages: the API token's name, followed by the name that the client stated. Empty if
    /// there is neither.
    #[must_use]
    pub fn author(&self) -> String {
        match (self.token.as_str(), self.who.as_str()) {
            ("", name) | (name, "") => name.to_owned(),
            (token, who) => format!("{token} (for {who})"),
        }
    }
}
