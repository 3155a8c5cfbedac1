//! Whether a text was stored or charged, and why not.

use serde::{Deserialize, Serialize};

/// The outcome of a change. Unless it is `Done`, nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ChangeOutcome {
    /// The change is applied.
    #[default]
    Done,
    /// The user or account does not exist.
    NotFound,
    /// The text exceeds [`crate::MAX_TEXT_BYTES`].
    TooLarge,
    /// The user, its account or the cluster has no room for the text.
    Full,
    /// The account has no `message_price`.
    Unpriced,
    /// The account has reached its `daily_messages`.
    OverLimit,
    /// The price exceeds the account's credit or its daily spending limit.
    NoCredit,
}
