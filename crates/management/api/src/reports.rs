//! Reports on traffic, spend, profit, availability, incoming calls and channels.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The parameters of a report.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReportQuery {
    /// What to group by, separated by commas: `account`, `ingress_trunk`, `vendor`, `trunk`, `destination`, for
    /// traffic `sip_code`, and one of
    /// `hour`, `day` and `month`. Incoming calls are grouped by `did`, `user` and a period, and channels
    /// only by a period.
    pub by: Option<String>,
    /// Count calls that ended at or after this time: RFC 3339, a local time, date or month, or an age such as `7d`. By
    /// default the report covers one day.
    pub since: Option<String>,
    /// Count calls that ended before this time; by default the end of today.
    pub until: Option<String>,
    /// The IANA time zone of local times and periods; by default the account's, or else UTC.
    pub timezone: Option<String>,
    /// Only calls that this account pays for. Reports on availability, incoming calls and channels are about it.
    pub account: Option<String>,
    /// Only calls from this trunk.
    pub ingress_trunk: Option<String>,
    /// Only attempts to this account's trunks.
    pub vendor: Option<String>,
    /// Only attempts to this trunk. For a token of an account, only calls from this trunk.
    pub trunk: Option<String>,
    /// Only calls with this destination name.
    pub destination: Option<String>,
}

/// A report.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// The start of the range in `timezone`.
    pub since: String,
    /// The exclusive end of the range in `timezone`.
    pub until: String,
    /// The time zone.
    pub timezone: String,
    /// Whether the rows of an account that has its own time zone use that one instead, for the range and the periods.
    #[serde(default)]
    pub account_timezones: bool,
    /// What `attempts` counts: `calls` on the customer side, `attempts` on the vendor side.
    pub counts: String,
    /// The fields of the rows, in the order of a table.
    pub columns: Vec<String>,
    /// The groups, sorted by their columns.
    pub rows: Vec<ReportRow>,
    /// The sums of all rows, one for each currency.
    pub totals: Vec<ReportRow>,
    /// Present if the CDR store is more than a minute behind, or has lost CDRs of the range: calls that ended after
    /// this time may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_until: Option<String>,
}

macro_rules! row {
    ($($(#[$doc:meta])* $field:ident: $type:ty,)*) => {
        /// One row of a report. It has the fields in the report's `columns`, except for unknown ratios and averages.
        #[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
        pub struct ReportRow {
            $($(#[$doc])* #[serde(default, skip_serializing_if = "Option::is_none")] pub $field: Option<$type>,)*
        }
    };
}

row! {
    /// The hour with its UTC offset, such as `2026-01-31T12:00+01:00`.
    hour: String,
    /// The local date.
    day: String,
    /// The local month, such as `2026-01`.
    month: String,
    /// The paying account.
    account: String,
    /// The trunk that the calls came from.
    ingress_trunk: String,
    /// The account of the egress trunk.
    vendor: String,
    /// The egress trunk. For a token of an account, its own ingress trunk.
    trunk: String,
    /// The destination name.
    destination: String,
    /// The final SIP status code.
    sip_code: u16,
    /// The currency of the amounts.
    currency: String,
    /// The number of calls or attempts; see the report's `counts`.
    attempts: u64,
    /// How many of them were answered.
    answered: u64,
    /// The answer-seizure ratio, in percent.
    asr: f64,
    /// The network effectiveness ratio, in percent.
    ner: f64,
    /// The average duration of answered calls.
    acd_seconds: f64,
    /// The average post-dial delay.
    pdd_ms: u64,
    /// The average mean opinion score.
    mos: f64,
    /// The talk time.
    minutes: f64,
    /// The number of charges to customers. Most answered calls have one.
    charges: u64,
    /// The time billed to customers.
    billed_minutes: f64,
    /// What the account pays.
    spend: String,
    /// What customers pay.
    revenue: String,
    /// What vendors charge.
    cost: String,
    /// Revenue minus cost.
    profit: String,
    /// The profit in percent of the revenue.
    margin: f64,
    /// Answered calls whose vendor had no rate, so that the profit is too high. It is absent if there are none.
    calls_without_cost: u64,
    /// Attempts on which the trunk timed out, or responded with 408 or 5xx.
    failures: u64,
    /// The time in service, in percent of the time that was measured.
    availability: f64,
    /// The time out of service.
    downtime_seconds: f64,
    /// The number of outages.
    outages: u64,
    /// When the outage began.
    started: String,
    /// When it ended; absent while it lasts.
    ended: String,
    /// `switch_down`, `gateways_down`, `not_registered`, `disabled`, `no_carrier`, `overloaded`, `calls_failed` or
    /// `incoming_failed`; or `not_measured`, which is no downtime.
    cause: String,
    /// The DID that was called.
    did: String,
    /// The SIP user that answered or missed the calls.
    user: String,
    /// Incoming calls that no party answered.
    missed: u64,
    /// The most concurrent calls.
    peak_calls: u64,
    /// Calls that were refused for lack of channels.
    refused: u64,
    /// The start of the busy hour, with its UTC offset.
    busy_hour: String,
    /// The traffic offered in the busy hour.
    erlangs: f64,
    /// The channels that refuse at most 1 % of that traffic, by Erlang B.
    channels_needed: u64,
    /// The parameters of the CDR search that lists the row's calls. Totals have none.
    search: BTreeMap<String, String>,
}
