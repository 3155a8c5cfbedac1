//! Requests and responses for invoices and re-rating.

use crate::LedgerEntry;
use invoicing::{Invoice, RerateResult, Uninvoiced};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to close a period and issue its invoices.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClosePeriod {
    /// A month, a day or a range, such as `2026-12` or `2026-12-01..2026-12-15`.
    pub period: String,
    /// The account; by default all that have a `seller`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// Only show what would be issued.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of closing a period.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClosedPeriod {
    /// The result for each account.
    pub accounts: Vec<ClosedAccount>,
    /// The charges and unpriced calls that no invoice covers afterwards.
    #[serde(default)]
    pub uninvoiced: Vec<Uninvoiced>,
    /// Missing legal details, and settings that are probably not intended.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The result of closing a period for one account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClosedAccount {
    /// The account.
    pub account: String,
    /// `issued`, `draft` in a dry run, `already_closed`, `nothing_to_invoice` or `failed`.
    pub result: String,
    /// The invoice. Its `lines` are empty unless the request named the account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invoice: Option<Invoice>,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A page of invoices and credit notes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Invoices {
    /// The invoices and credit notes, newest first, with empty `lines`.
    pub invoices: Vec<Invoice>,
    /// There are more than these.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A request to refund a part of an invoice.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreditInvoice {
    /// The amount without tax.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
    /// The line whose taxes apply, from 1; by default all in proportion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
    /// Identifies the credit within its account. Each is issued once.
    pub reference: String,
    /// The explanation that the customer sees, up to 200 characters.
    pub reason: String,
    /// Only show what would be issued.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to cancel or reissue an invoice.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CancelInvoice {
    /// The explanation that the customer sees, up to 200 characters.
    pub reason: String,
    /// Only show what would be issued.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of correcting an invoice.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AmendedInvoice {
    /// The credit note, and the replacement of a reissued invoice. Drafts have no number.
    pub documents: Vec<Invoice>,
    /// Whether this request issued any of them.
    pub issued: bool,
    /// Missing legal details, and settings that are probably not intended.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The result of posting a one-off charge.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Charged {
    /// Its entry in the ledger.
    pub entry: LedgerEntry,
    /// The reference was already posted, so nothing has changed.
    pub known: bool,
}

/// A request to rate a period's calls again with the current decks.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rerate {
    /// A month, a day or a range, such as `2026-12` or `2026-12-01..2026-12-15`.
    pub period: String,
    /// The account; by default all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The deck for the outbound calls of `account`, instead of its current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deck: Option<String>,
    /// Rate the costs by the vendors' decks, instead of the prices by the customers'.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub vendor: bool,
    /// Post the difference. Otherwise it is only shown.
    #[serde(default)]
    pub post: bool,
    /// The explanation that the customer sees, up to 200 characters. Required with `post`.
    #[serde(default)]
    pub reason: String,
}

/// The result of re-rating.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Rerated {
    /// The result for each account. Unless one was named, those without calls are left out.
    pub accounts: Vec<ReratedAccount>,
}

/// The result of re-rating one account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReratedAccount {
    /// The account.
    pub account: String,
    /// The old and new charges, unless it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<RerateResult>,
    /// Whether this request posted the difference.
    pub posted: bool,
    /// The number of the credit note that it issued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credit_note: Option<String>,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// What a reseller has earned in a period, without tax.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Margin {
    /// The first day, in each account's time zone.
    pub from: String,
    /// The last day.
    pub through: String,
    /// Whether the period has ended and the CDR store has all its calls.
    pub complete: bool,
    /// The sums for each currency. Nothing is converted.
    pub totals: Vec<MarginTotal>,
    /// The customers that had calls or charges.
    pub customers: Vec<CustomerRevenue>,
}

/// A reseller's sums in one currency.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MarginTotal {
    /// The currency.
    pub currency: String,
    /// The customers' calls, fees and adjustments, less their bundle credits.
    pub revenue: String,
    /// The same for the reseller's own account.
    pub cost: String,
    /// Revenue minus cost.
    pub margin: String,
}

/// What one customer of a reseller was charged.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CustomerRevenue {
    /// The customer's account.
    pub account: String,
    /// The currency of `revenue`.
    pub currency: String,
    /// The number of call charges.
    pub call_count: u64,
    /// Its calls, fees and adjustments, less its bundle credits.
    pub revenue: String,
}
