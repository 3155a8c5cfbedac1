//! The health of each vendor for each destination, and the calls that it answered falsely.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Selects destinations.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RouteHealthQuery {
    /// Only destinations within this prefix, or the one that has it, such as `233`.
    pub prefix: Option<String>,
}

/// Destinations against vendors.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RouteHealthList {
    /// The routes of up to 200 destinations: first those with trouble, then the busiest.
    pub routes: Vec<RouteHealth>,
    /// The parts of those destinations that a rate deck names or prices by themselves, where a trunk is not healthy.
    /// Their figures count only first attempts.
    #[serde(default)]
    pub breakouts: Vec<RouteHealth>,
    /// There are further destinations.
    pub more: bool,
}

/// One trunk for one destination. In the figures, a call's weight halves every 15 minutes.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RouteHealth {
    /// The route's prefix, or the country code. For a breakout, the deck's prefix of its last call.
    pub prefix: String,
    /// A breakout's name in the rate deck.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// The destination's country.
    pub country: String,
    /// The egress trunk.
    pub trunk: String,
    /// The buy rate per minute for the last called number, with its currency.
    pub price: Option<String>,
    /// The recent attempts.
    pub attempts: f32,
    /// The trunk's percentage of the destination's attempts.
    pub share: f32,
    /// In percent.
    pub asr: Option<f32>,
    /// The mean duration of answered calls.
    pub acd_seconds: Option<f32>,
    /// The mean post-dial delay.
    pub pdd_seconds: Option<f32>,
    /// `healthy`, `unused`, `compared`, `failing`, `false_answers`, `misses_limit`, `capped`, `pinned` or `blocked`.
    pub state: String,
    /// Why the trunk is compared or demoted.
    pub reason: Option<String>,
    /// The conversations that such a trunk is expected to deliver, in percent of those of a healthy one.
    #[serde(default)]
    pub delivery: Option<f32>,
    /// The probability that it has a fault, in percent.
    #[serde(default)]
    pub fault_probability: Option<f32>,
}

/// Selects the calls of a claim.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FalseAnswersQuery {
    /// The egress trunk.
    pub trunk: String,
    /// Only calls to this prefix.
    pub prefix: Option<String>,
    /// The start of the range in UTC, as in reports. By default one day.
    pub since: Option<String>,
    /// The end of the range.
    pub until: Option<String>,
}

/// A trunk's short calls to the destinations where it has far more of them than other trunks.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FalseAnswers {
    /// All its answered calls in the range.
    pub answered: u64,
    /// The vendor's charges for all of `calls`, by currency. The amount to claim is in `destinations`.
    pub cost: std::collections::BTreeMap<String, String>,
    /// The calls, oldest first.
    pub calls: Vec<FalseAnswer>,
    /// Those destinations. It is empty if the comparison shows no false answers.
    #[serde(default)]
    pub destinations: Vec<FalseAnswerDestination>,
}

/// The comparison of a trunk's first attempts to one destination with those of the other trunks.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FalseAnswerDestination {
    /// The route's prefix, or the country code.
    pub prefix: String,
    /// The trunk's first attempts.
    pub attempts: u64,
    /// A call is short if it lasts less than this.
    pub short_seconds: u32,
    /// Its short calls.
    pub short_calls: u64,
    /// How many more that is than other trunks have for the same customers.
    pub excess_calls: u64,
    /// The charges for that many of its short calls, by currency. This is the amount to claim.
    pub excess_cost: std::collections::BTreeMap<String, String>,
    /// The confidence that the excess is not chance, in percent.
    pub confidence: f64,
}

/// One call of a claim. It has nothing that the vendor does not know already.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FalseAnswer {
    /// The time of the answer.
    pub answered: String,
    /// The Call-ID towards the vendor.
    pub call_id: String,
    /// The number as sent.
    pub called: String,
    /// The time from the INVITE to the answer.
    pub answer_ms: u32,
    /// The time from the answer to the hangup.
    pub duration_ms: u32,
    /// The vendor's charge.
    pub cost: String,
    /// `no ringing`, `uniform answer time`, or else `short call`.
    pub sign: String,
}
