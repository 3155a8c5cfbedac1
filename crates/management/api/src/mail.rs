//! Requests and responses for outgoing mail.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A mail to one recipient.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Mail {
    /// Its number in the queue; 0 for a draft or a test.
    pub id: u64,
    /// `queued`, `retrying`, `sent`, `failed`, `cancelled`, or `draft` in a dry run.
    pub status: String,
    /// The recipient's address.
    pub to: String,
    /// The account that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The number of the invoice or credit note, or else the subject.
    pub content: String,
    /// The attempts since it was queued, or retried by an operator.
    pub attempts: u32,
    /// The time of the last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub attempted: Option<String>,
    /// Why the last attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A page of mails, or those that a request has queued or changed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Mails {
    /// The mails. A listing has the newest first.
    pub mail: Vec<Mail>,
    /// The accounts that get no rate notice, because they have no `email`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_email: Vec<String>,
    /// There are more than these.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Which mails to list.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, JsonSchema)]
pub struct MailFilter {
    /// Only those about this account.
    pub account: Option<String>,
    /// Only those with this invoice or credit note.
    pub invoice: Option<String>,
    /// Only those with the status `retrying` or `failed`.
    #[serde(default)]
    pub failed: bool,
    /// The `next` of the previous page.
    pub after: Option<u64>,
    /// Maximum number of rows to return, from 1 to 10,000; 1,000 by default.
    pub limit: Option<usize>,
}

/// A request to mail an invoice or credit note.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailInvoice {
    /// Its number.
    pub number: String,
    /// The recipient's address; by default the account's `email`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// A request to mail rate notices. Repeating it sends nothing more until the tables change.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailNotice {
    /// The deck. Each account that pays by it, or by a deck based on it, gets the changes of its own prices.
    pub deck: String,
    /// List the changes that take effect at or after this date or time; by default the start of today in UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Only list the recipients.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to send a test message from this node at once, without the queue.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailTest {
    /// The recipient's address.
    pub to: String,
}

/// A request to try unsent mail again now.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailRetry {
    /// The mail; by default all with the status `retrying` or `failed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
}

/// A request to withdraw an unsent mail.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailCancel {
    /// The mail.
    pub id: u64,
}
