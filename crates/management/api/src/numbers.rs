//! The number stock, and changes of many DIDs at once.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Selects DIDs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NumberSearch {
    /// Only the DIDs with this status.
    #[schemars(extend("enum" = ["active", "free", "reserved", "porting_in", "quarantined", "ported_out"]))]
    pub status: Option<String>,
    /// Only the DIDs that begin with these digits, such as `4420`.
    pub prefix: Option<String>,
    /// Only the DIDs with exactly this label.
    pub label: Option<String>,
}

/// What is done to the selected DIDs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "documented variants would become `oneOf` instead of `enum` in the schema")]
pub enum NumberAction {
    Add,
    Reserve,
    Assign,
    Release,
    Free,
    Edit,
    Delete,
}

/// A change of up to 1,000 DIDs, as one revision. Give either `numbers` or `matching`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NumberChange {
    /// `add` puts new numbers into stock. `release` quarantines active ones, and `free` returns others to stock.
    pub action: NumberAction,
    /// Numbers, and ranges such as `+442079460100..+442079460199`.
    #[serde(default)]
    pub numbers: Vec<String>,
    /// Selects the DIDs that match and that the action applies to.
    pub matching: Option<NumberMatch>,
    /// A merge patch for each DID. `reserve` needs `account`, and `assign` also `to`. By default, `until` is in 30 days
    /// for `reserve`, and in 90 for `release`.
    #[serde(default)]
    pub row: Map<String, Value>,
}

/// The conditions for the DIDs of a change. At least one is required.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NumberMatch {
    /// Their account.
    pub account: Option<String>,
    /// Their status. Without `account`, it is `free` by default for `reserve` and `assign`.
    pub status: Option<String>,
    /// Their first digits, such as `4420`.
    pub prefix: Option<String>,
    /// Their label.
    pub label: Option<String>,
    /// Take exactly this many, lowest first.
    pub count: Option<usize>,
}

/// The size of the number stock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NumberStock {
    /// The number of DIDs per status.
    pub counts: BTreeMap<String, usize>,
}
