//! Searches in the CDR history, erasures, and replays to sinks.

use crate::{Cdr, Missing};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A search in the CDR history. All given conditions must hold.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CdrSearch {
    /// Ended at or after this time (RFC 3339, or a date in UTC).
    pub since: Option<String>,
    /// Ended before this time (RFC 3339, or a date in UTC).
    pub until: Option<String>,
    /// From or to this number. Six or more digits also match the end of a number.
    pub number: Option<String>,
    /// The called number begins with these digits, in E.164.
    pub prefix: Option<String>,
    /// Only CDRs in which this account takes part.
    pub account: Option<String>,
    /// Charged to this account; only the columns that a customer may see.
    pub payer: Option<String>,
    /// Sent to this trunk; only the columns that a carrier may see.
    pub carrier: Option<String>,
    /// Only CDRs with this ingress or egress trunk.
    pub trunk: Option<String>,
    /// Only calls that this account pays for, or would have paid for. Unlike `payer`, it hides no column.
    pub charged_to: Option<String>,
    /// Only attempts to this account's trunks, and calls for which it is owed a charge.
    pub vendor: Option<String>,
    /// Only CDRs with this ingress trunk; empty for those without one.
    pub ingress_trunk: Option<String>,
    /// Only CDRs with this egress trunk. Unlike `carrier`, it hides no column.
    pub egress_trunk: Option<String>,
    /// Only `answered` attempts, the `final` attempt of each call, or that of each `failed` call.
    pub outcome: Option<String>,
    /// From or to this SIP user.
    pub user: Option<String>,
    /// Only CDRs with this destination name.
    pub destination: Option<String>,
    /// Only attempts with this final SIP status code.
    pub sip_code: Option<u16>,
    /// Tandem's call ID, the SIP Call-ID of either leg, or the STIR/SHAKEN `origid`.
    pub call_id: Option<String>,
    /// Only CDRs with this STIR/SHAKEN attestation: `A`, `B` or `C`.
    pub attestation: Option<String>,
    /// The call log of `account`, without the attempts that repeat a call: `all`, `incoming`, `missed`, `outgoing` or
    /// `recorded`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call_log: Option<String>,
    /// Only unanswered calls.
    #[serde(default)]
    pub failed: bool,
    /// Return the oldest CDRs first, instead of the newest.
    #[serde(default)]
    pub oldest_first: bool,
    /// Continue after this position, the `next` of the previous response.
    pub after: Option<String>,
    /// The most CDRs to return.
    #[schemars(range(min = 1, max = crate::MAX_LISTING_ROWS))]
    pub limit: Option<usize>,
}

/// A page of a search in the CDR history.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CdrPage {
    /// The CDRs, sorted by `ended` and `id`.
    #[schemars(with = "Vec<crate::cdr::CdrSchema>")]
    pub cdrs: Vec<Cdr>,
    /// The search continues at `next`. A slow search can return a short page with more to come.
    pub more: bool,
    /// The position for `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// CDRs that ended after this time may be missing, because a node is down or has not delivered them. It is the
    /// start of 1970 during an upgrade that adds the history. Absent if only the last few seconds may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub incomplete_after: Option<String>,
}

/// A request to erase a subscriber from the CDR history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CdrErasure {
    /// The subscriber's number, with at least seven digits. It matches like `number` in a search. Without a leading `+`,
    /// it is refused if it matches several international numbers.
    pub number: String,
}

/// The result of an erasure.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CdrsErased {
    /// The number, as requested.
    pub number: String,
    /// How many stored CDRs had it.
    pub cdrs: u64,
}

/// A request to send CDRs to a sink again. Without a period, it sends those that the sink has rejected.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SinkReplay {
    /// Send the CDRs of the history that ended at or after this time (RFC 3339, or a date in UTC).
    pub since: Option<String>,
    /// Only those that ended before this time. It needs `since`.
    pub until: Option<String>,
    /// Continue after this position, the `next` of the previous response.
    pub after: Option<String>,
}

/// The result of one step of a replay.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SinkReplayed {
    /// How many CDRs the sink has accepted, including those that it already had.
    pub delivered: u64,
    /// How many it has rejected. A later replay sends them again.
    pub rejected: u64,
    /// Why it rejected the first of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The position for `after`. Absent when the replay is finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The nodes that could not send their rejected CDRs.
    pub missing: Vec<Missing>,
    /// The history may lack CDRs of the period that ended after this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub incomplete_after: Option<String>,
}
