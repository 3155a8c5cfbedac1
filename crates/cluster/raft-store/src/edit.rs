//! Edits of single rows. The Raft leader evaluates them, so their preconditions are checked against the very tables
//! that they change.

use crate::Authorship;
use crate::Revision;
use crate::command::RequestId;
use ledger::Ledger;
use schema::Tables;
use schema::resource::{Edits, JsonRow};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// A request to edit rows as one revision.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct EditRequest {
    /// The edits.
    pub edits: Edits,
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

/// Warnings about the account balances that a change of the tables would abandon, or relabel with another currency.
pub(crate) fn balance_losses(before: &Tables, after: &Tables, ledger: &Ledger) -> Vec<String> {
    let mut lines = Vec::new();
    before.accounts().differences(after.accounts(), |name, was, now| {
        if let Some(was) = was {
            lines.extend(ledger.vendor_balance_loss(was, now.map(|now| &**now)));
        }
        let balance = ledger
            .books()
            .book(name)
            .map(ledger::credit::AccountBook::balance)
            .filter(|left| *left != ledger::credit::Money::ZERO);
        let Some(balance) = balance else { return };
        let Some(was) = was else {
            // The ledger does not record a currency, so this cannot be limited to a different one.
            lines.extend(now.map(|now| {
                let (balance, currency) = (ledger::shown(balance, Some(now.currency)), now.currency);
                format!("account {name} inherits a deleted account's balance of {balance}, unconverted, as {currency}")
            }));
            return;
        };
        let balance = format!("{} {}", ledger::shown(balance, Some(was.currency)), was.currency);
        match now {
            None => lines.push(format!("account {name} is deleted with a balance of {balance}")),
            Some(now) if now.currency != was.currency => {
                lines.push(format!("account {name}: its balance of {balance} is not converted to {}", now.currency));
            }
            Some(_) => {}
        }
    });
    lines
}
