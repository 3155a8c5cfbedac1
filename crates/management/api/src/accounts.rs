//! Account balances and payments.
//!
//! Amounts are decimal strings in the account's currency.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The accounts with their balances.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Accounts {
    /// The accounts, sorted by name.
    pub accounts: Vec<Account>,
    /// There are more than these.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Why charging is currently suspended; absent if it is not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits: Option<String>,
    /// Nodes that did not respond. Their calls are missing from `running_cost`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<crate::Missing>,
}

/// One account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Account {
    /// Its name.
    pub name: String,
    /// `prepaid` or `postpaid`; `removed` if it was deleted from the tables but still has a balance.
    pub billing: String,
    /// Whether its calls are rejected, except emergency calls.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspended: bool,
    /// Whether calls to its DIDs are diverted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub diverted: bool,
    /// Whether it is prepaid but has had no opening balance or payment, so that its credit is unlimited.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfunded: bool,
    /// The currency of all amounts; absent if the account was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub currency: Option<String>,
    /// Payments and bundle credits, minus call charges and fees.
    #[schemars(extend("format" = "decimal"))]
    pub balance: String,
    /// The part of the balance reserved for active calls, calls not yet posted and future calls.
    #[schemars(extend("format" = "decimal"))]
    pub reserved: String,
    /// The part of a prepaid balance that calls cannot spend, because invoices will post it as tax; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub tax_reserve: Option<String>,
    /// Charges for calls and texts today, in the account's time zone.
    #[schemars(extend("format" = "decimal"))]
    pub spent_today: String,
    /// The cost so far of its active calls, which is not yet in `balance` or `spent_today`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub running_cost: Option<String>,
    /// How many whole hours the credit lasts, at today's spending rate and with its fees; absent if there is
    /// neither, or no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts_hours: Option<u64>,
    /// The day on which fees will take the last credit, if that happens within about a year.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date"))]
    pub stopped_by_fees_on: Option<String>,
    /// The fees that are charged or fall due on that day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub stopping_fees: Option<String>,
    /// The fees in `balance` that do not count against `credit_limit`, because they are not yet due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub undue_fees: Option<String>,
    /// Its product.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub product: Option<String>,
    /// How far the balance may go below zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub credit_limit: Option<String>,
    /// The limit on call charges per day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub daily_spend_limit: Option<String>,
    /// The fees for a whole month with the current numbers and channels; absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub monthly_fees: Option<String>,
    /// The yearly fees, which are not part of `monthly_fees`; absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub yearly_fees: Option<String>,
    /// The usage of each bundle in the current month; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bundle_usage: Vec<crate::BundleUsage>,
    /// The account's separate balance as a vendor; absent if it has none, and for tokens limited to one account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vendor: Option<VendorBalance>,
}

/// Our balance with a vendor.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct VendorBalance {
    /// Our payments minus the cost of calls. A negative balance is what we owe.
    #[schemars(extend("format" = "decimal"))]
    pub balance: String,
    /// The cost of calls today, in the account's time zone.
    #[schemars(extend("format" = "decimal"))]
    pub cost_today: String,
    /// How far the balance may go below zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub credit_limit: Option<String>,
    /// The credit limit is reached, so routes skip the vendor's trunks.
    pub exhausted: bool,
}

/// A request to post a payment.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pay {
    /// The amount in the account's currency, such as `25.00`.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
    /// The idempotency key: each reference is posted once per account.
    pub reference: String,
    /// The reason for a balance correction. Required if the amount is negative.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub correction: String,
    /// The person or program on whose behalf the token acts. It is recorded next to the token, but not verified.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub who: String,
}

/// A posted payment.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Payment {
    /// The account.
    pub account: String,
    /// The payment's reference.
    pub reference: String,
    /// The amount in the account's currency, such as `25.00`.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
    /// When it was posted.
    #[schemars(extend("format" = "date-time"))]
    pub at: String,
    /// Its author.
    #[serde(flatten)]
    pub author: crate::Author,
    /// Why the balance was corrected; absent for a payment.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub correction: String,
}

/// The result of posting a payment.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Paid {
    /// The payment as posted.
    pub payment: Payment,
    /// The payment was already posted, so nothing changed.
    pub known: bool,
    /// The balance now.
    #[schemars(extend("format" = "decimal"))]
    pub balance: String,
    /// Why the payment may belong to another account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The payments of an account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Payments {
    /// The payments, newest first.
    pub payments: Vec<Payment>,
    /// There are more than these.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}
