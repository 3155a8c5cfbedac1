//! Edits of single rows. The Raft leader evaluates them, so their preconditions are checked against the very tables
//! that they change.

use crate::Authorship;
use crate::Revision;
use crate::command::RequestId;
use schema::resource::{JsonRow, RowEdits};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// A request to edit rows as one revision.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct EditRequest {
    /// The edits.
    pub edits: RowEdits,
    /// Only report what would change.
    pub dry_run: bool,
    /// Author and comment.
    pub by: Authorship,
}

/// The result of an [`EditRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EditReply {
    /// The resulting revision; the current one if nothing changed or in a dry run.
    pub revision: Revision,
    /// Each edit's row at that revision; `None` if it is deleted.
    pub rows: Vec<Option<JsonRow>>,
    /// The diff, one line per row. Empty if the reply repeats the result of an earlier attempt (`is_replayed`).
    pub lines: Vec<String>,
    /// Warnings about the limits and prices that the edits remove. Empty if the reply repeats the result of an earlier
    /// attempt (`is_replayed`).
    pub losses: Vec<String>,
    /// Whether an earlier attempt of this request had already made the revision.
    pub is_replayed: bool,
}

/// A client's idempotency key, in a form that is the same on every node. Repeating a request with the same key returns
/// the first result instead of executing it again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IdempotencyKey(pub(crate) RequestId);

impl IdempotencyKey {
    /// Builds the key from a client's idempotency `key`. `client` keeps the keys of different clients apart. `request`
    /// is the request's content, which a repetition must match.
    #[must_use]
    pub fn new(client: &str, key: &str, request: &[u8]) -> Self {
        let hash =
            |bytes: &[u8]| Sha256::digest(bytes).iter().take(8).fold(0, |word, byte| word << 8 | u64::from(*byte));
        let process = hash(format!("{client}\0{key}").as_bytes());
        Self(RequestId { process, number: hash(request) | RequestId::IDEMPOTENCY_BIT })
    }
}
