//! The comparison of another switch's CDRs with what our tables would do.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How to compare the CDRs of another switch.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MigrationQuery {
    /// Use the rates that apply now, instead of those of each call's time.
    #[serde(default)]
    pub current_rates: bool,
    /// List the calls that differ.
    #[serde(default)]
    pub differences: bool,
    /// The name of the file, for messages.
    pub file: Option<String>,
}

/// How our tables would route and price the calls of another switch.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MigrationCheck {
    /// The answered calls in the file.
    pub calls: u64,
    /// The calls without a finding other than `order`.
    pub matched: u64,
    /// The differences by cause, at most 1,000.
    pub findings: Vec<MigrationFinding>,
    /// The first 100,000 differences other than `order`, if they were requested.
    pub differences: Vec<MigrationDifference>,
    /// How the file was read, and what was not compared.
    pub notes: Vec<String>,
}

/// Calls whose difference probably has one explanation.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MigrationFinding {
    /// What differs: `customer`, `vendor`, `refused`, `route`, `order`, `price` or `cost`.
    pub finding: String,
    /// The likely cause, or the reason for a refusal.
    pub cause: String,
    /// The deck or plan to check; empty if there is none.
    pub table: String,
    /// The first three customers or vendors.
    pub parties: Vec<String>,
    /// The number of all of them.
    pub party_count: usize,
    /// The first three prefixes of our rates, or else calling codes.
    pub prefixes: Vec<String>,
    /// The number of all of them.
    pub prefix_count: usize,
    /// The number of calls.
    pub calls: u64,
    /// The line of the first call.
    pub line: u32,
    /// The file's amounts minus ours, for a price or a cost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub difference: Option<String>,
    /// The currency of `difference`.
    pub currency: String,
}

/// One difference of one call.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MigrationDifference {
    /// The line in the file.
    pub line: u32,
    /// What differs, as in `findings`.
    pub finding: String,
    /// The likely cause, judged by this call alone.
    pub cause: String,
    /// The customer or vendor.
    pub party: String,
    /// The digits of the called number.
    pub called: String,
    /// The duration, rounded up.
    pub seconds: u64,
    /// The amount in the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub their_amount: Option<String>,
    /// The amount by our tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub our_amount: Option<String>,
}
