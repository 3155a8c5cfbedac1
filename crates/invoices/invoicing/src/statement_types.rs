//! Statements as they are stored and shown.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The changes of a balance in a period. Each amount is an effect on the balance, so charges are negative, and the
/// amounts from `opening_balance` to `payments` add up to `closing_balance`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Statement {
    /// The account.
    pub account: String,
    /// The currency of all amounts.
    pub currency: String,
    /// The time zone of the days.
    pub timezone: String,
    /// The first day.
    #[schemars(extend("format" = "date"))]
    pub from: String,
    /// The last day.
    #[schemars(extend("format" = "date"))]
    pub through: String,
    /// Whether the period has ended and the CDR store has all its calls.
    pub complete: bool,
    /// The number of call charges.
    pub call_count: u64,
    /// Their billed seconds.
    pub billed_seconds: u64,
    /// Of a vendor: its answered calls that had no rate, and so are in no amount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls_without_cost: Option<u64>,
    /// The balance at the start of the first day.
    #[schemars(extend("format" = "decimal"))]
    pub opening_balance: String,
    /// The charges of the calls that ended in the period.
    #[schemars(extend("format" = "decimal"))]
    pub calls: String,
    /// Monthly fees and their refunds.
    #[schemars(extend("format" = "decimal"))]
    pub fees: String,
    /// Credits for calls within bundles.
    #[schemars(extend("format" = "decimal"))]
    pub bundle_credits: String,
    /// Re-ratings, credit notes and corrections.
    #[schemars(extend("format" = "decimal"))]
    pub adjustments: String,
    /// The tax of invoices and credit notes.
    #[schemars(extend("format" = "decimal"))]
    pub tax: String,
    /// The rounding differences of invoices and credit notes.
    #[schemars(extend("format" = "decimal"))]
    pub rounding: String,
    /// Payments received.
    #[schemars(extend("format" = "decimal"))]
    pub payments: String,
    /// The balance at the end of the last day.
    #[schemars(extend("format" = "decimal"))]
    pub closing_balance: String,
}

/// The changes of a vendor balance in a period, and what the vendor should invoice. A negative balance is owed to it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct VendorStatement {
    /// The changes of the balance. Its payments are ours.
    #[serde(flatten)]
    pub balance: Statement,
    /// The day on which the period was closed. Its balances and calls no longer change then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date"))]
    pub closed: Option<String>,
    /// The part of `adjustments` that belongs to earlier closed periods, such as calls that were recorded late.
    #[schemars(extend("format" = "decimal"))]
    pub late: String,
    /// The cost of the period's calls without tax, after all re-ratings.
    #[schemars(extend("format" = "decimal"))]
    pub cost: String,
    /// The amount that the vendor has invoiced minus `cost`, if the request gave that amount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub difference: Option<String>,
    /// The calls by destination and rate, as they were charged, the dearest first.
    pub destinations: Vec<VendorDestination>,
}

/// The calls that a vendor has carried to one destination.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct VendorDestination {
    /// The destination, as on an invoice.
    pub description: String,
    /// The number of calls.
    pub calls: u64,
    /// Their billed seconds.
    pub billed_seconds: u64,
    /// The price per minute, if all have the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub rate: Option<String>,
    /// Their cost.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
}

/// A netting statement: what a partner owes as a customer, set against what it is owed as a vendor. Its own amounts are
/// positive if the partner owes them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Netting {
    /// The partner's statement as a customer.
    pub customer: Statement,
    /// Its statement as a vendor.
    pub vendor: Statement,
    /// The net debt at the start of the period.
    #[schemars(extend("format" = "decimal"))]
    pub opening: String,
    /// Everything that the period has charged to the partner, with the tax of issued invoices.
    #[schemars(extend("format" = "decimal"))]
    pub sales: String,
    /// Everything that the period has charged to us.
    #[schemars(extend("format" = "decimal"))]
    pub purchases: String,
    /// Our payments minus the partner's.
    #[schemars(extend("format" = "decimal"))]
    pub payments: String,
    /// The net debt at the end of the period: the sum of the four amounts above.
    #[schemars(extend("format" = "decimal"))]
    pub closing: String,
    /// The debt that both sides can cancel without a transfer: the smaller of the two, in whole minor units.
    #[schemars(extend("format" = "decimal"))]
    pub offset: String,
    /// Whether the partner's invoice for the period is still to be issued, so that `sales` lacks its tax and rounding.
    pub awaits_invoice: bool,
}
