//! The comparison of a partner's CDR file with our CDRs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whose file is compared, and for which period. Exactly one of `payer`, `vendor` and `carrier` is required.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReconcileQuery {
    /// The file is from the customer with this account.
    pub payer: Option<String>,
    /// The file is from the vendor with this account, for all its trunks.
    pub vendor: Option<String>,
    /// The file is from the carrier behind this trunk.
    pub carrier: Option<String>,
    /// The start of the billing period: RFC 3339, or a time, date or month in the partner account's time zone. By
    /// default the comparison covers the time from the file's first call to its last.
    pub since: Option<String>,
    /// The exclusive end of the billing period; required with `since`.
    pub until: Option<String>,
    /// The name of the file, for messages.
    pub file: Option<String>,
}

/// The result of a reconciliation. Every difference of amounts is the partner's amount minus ours.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Reconciliation {
    /// The start of the compared period.
    pub since: String,
    /// Its exclusive end.
    pub until: String,
    /// The currency of all amounts; empty if neither side names one.
    pub currency: String,
    /// How far the file's times are ahead of ours. They were corrected by this before the calls were paired.
    pub clock_offset_seconds: i64,
    /// The answered calls in the file.
    pub their_calls: u64,
    /// Their total. If the file has no amounts, it is estimated at our rates.
    pub their_amount: String,
    /// Our answered calls in the period.
    pub our_calls: u64,
    /// Our total.
    pub our_amount: String,
    /// The calls on which both sides agree.
    pub matched: u64,
    /// The sum of the matched calls' rounding differences.
    pub rounding: String,
    /// The net amount in dispute: the sum of `findings`.
    pub disputed: String,
    /// The differences, summed by kind and cause.
    pub findings: Vec<ReconciliationFinding>,
    /// The calls that differ, at most 100,000.
    pub differences: Vec<ReconciliationDifference>,
    /// How the file was read, and what to check.
    pub notes: Vec<String>,
}

/// The calls that differ in the same way and for the same cause.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReconciliationFinding {
    /// `only_theirs`, `only_ours`, `duration` or `price`.
    pub finding: String,
    /// The likely cause: `increments`, `ringing_billed`, `rate`, `connect_fee`, `rounding`, `duplicate`,
    /// `not_answered`, `period_edge`, `masked` or `unknown`.
    pub cause: String,
    /// The number of calls.
    pub calls: u64,
    /// The sum of their differences.
    pub difference: String,
}

/// One call on which the two sides disagree.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReconciliationDifference {
    /// How it differs, as in `findings`.
    pub finding: String,
    /// The likely cause, as in `findings`.
    pub cause: String,
    /// The time in the file, or else when our call started.
    pub time: String,
    /// The digits of the called number.
    pub called: String,
    /// The line in the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u32>,
    /// The `id` of our CDR.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The duration in the file, rounded up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub their_seconds: Option<u64>,
    /// Our talk time, rounded up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub our_seconds: Option<u64>,
    /// Our billed duration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub our_billed_seconds: Option<u64>,
    /// The amount in the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub their_amount: Option<String>,
    /// The amount in our CDR.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub our_amount: Option<String>,
    /// The amount in dispute.
    pub difference: String,
}
