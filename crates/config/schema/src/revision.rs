//! The types that the table store shares with its clients: revision numbers, their authors, and errors.

mod error;

pub use error::TableStoreError;
use serde::{Deserialize, Serialize};

/// A revision number. Revision 0 is the empty tables, and every change increments it.
pub type Revision = u64;

/// The author and reason of a change, stored with the revision.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Authorship {
    /// The person or program that made the change, as stated by the client.
    pub who: String,
    /// The name of the API token that authorised the change; empty if there was none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// The reason for the change.
    pub comment: String,
}
