//! Ledger entries and bundle usage.
//!
//! Amounts are decimal strings in the account's currency.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The ledger entries of an account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LedgerEntries {
    /// The entries, newest first.
    pub entries: Vec<LedgerEntry>,
    /// There are more than these.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A change of an account's balance other than a call charge.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LedgerEntry {
    /// Identifies the entry within its account and date.
    pub id: String,
    /// The day to which it belongs, in the account's time zone.
    #[schemars(extend("format" = "date"))]
    pub date: String,
    /// `payment`, `correction`, `fee`, `bundle`, `adjustment`, `tax`, `rounding` or `credit_note`. Later releases may
    /// add kinds.
    pub kind: String,
    /// The payment's reference, the name of the fee or bundle, or the number of the invoice or credit note.
    pub name: String,
    /// The effect on the balance: a fee is negative.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
    /// When it was posted; absent for the sum of a day's bundled calls or text messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub at: Option<String>,
    /// The reason for a correction or an adjustment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The unit of a fee: `account`, `number` or `channel`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per: Option<String>,
    /// A fee's price per unit and whole month.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub price: Option<String>,
    /// A fee's number of units; negative in a refund.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quantity: Option<i64>,
    /// The last day that a fee covers. The first is `date`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date"))]
    pub through: Option<String>,
    /// The billed seconds that a bundle credit covers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
}

/// The usage of a bundle in the current month.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BundleUsage {
    /// The bundle's name.
    pub name: String,
    /// The included minutes.
    pub minutes: u32,
    /// The billed seconds of all calls to the bundle's destinations, which may exceed the included minutes.
    pub used_seconds: u64,
    /// The included seconds that are not used yet.
    pub left_seconds: u64,
    /// The amount credited so far.
    #[schemars(extend("format" = "decimal"))]
    pub credit: String,
}
