//! Live state (calls, trunks, registrations, nodes and DIDs) and CDRs.

use super::ladder::{MediaSide, Move, TraceStep};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node that did not respond to a query.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Missing {
    /// Its name.
    pub node: String,
    /// Its failure domain.
    pub site: String,
    /// The reason, such as `down` or `silent for 1 s`.
    pub why: String,
}

/// A filter for live calls.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CallFilter {
    /// Only calls from or to this trunk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trunk: Option<String>,
    /// From or to a trunk or SIP user of this account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// Only calls with this SIP Call-ID on either leg.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub call_id: Option<String>,
    /// Only calls after this ID, the `next` of the previous page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Maximum number of calls to return; 1,000 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = crate::MAX_LISTING_ROWS))]
    pub limit: Option<usize>,
}

/// Selects a page of a listing.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, JsonSchema)]
pub struct Listing {
    /// Only the rows of this account.
    pub account: Option<String>,
    /// Continue after this key, the `next` of the previous page.
    pub after: Option<String>,
    /// Maximum number of rows to return. By default 1,000; but all rows for accounts and trunks.
    #[schemars(range(min = 1, max = crate::MAX_LISTING_ROWS))]
    pub limit: Option<usize>,
}

impl Listing {
    /// Whether a row with this key, of this account, is selected.
    #[must_use]
    pub fn selects(&self, key: &str, account: Option<&str>) -> bool {
        self.after.as_deref().is_none_or(|after| key > after) && self.includes(account)
    }

    /// Whether the rows of this account are selected.
    #[must_use]
    pub fn includes(&self, account: Option<&str>) -> bool {
        self.account.is_none() || self.account.as_deref() == account
    }
}

/// Live calls.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Calls {
    /// The calls, sorted numerically by ID: shard, epoch and call.
    pub calls: Vec<Call>,
    /// Whether more calls follow.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Nodes that did not respond. Their calls are missing.
    #[serde(default)]
    pub missing: Vec<Missing>,
}

/// A live call or, if requested by ID, a recently ended one.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Call {
    /// The call ID.
    pub id: String,
    /// `setup`, `ringing`, `answered`, `connected`, `clearing` or `ended`; `undecided` if neither its node nor all its
    /// parties can be reached; `moved` if only a previous owner reported
    /// the call.
    pub state: String,
    /// The ingress trunk; empty for a SIP user.
    pub ingress_trunk: String,
    /// The egress trunk; empty for a SIP user, or before the first attempt.
    pub egress_trunk: String,
    /// The account of the calling trunk or SIP user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ingress_account: Option<String>,
    /// The account of the called trunk or SIP user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub egress_account: Option<String>,
    /// The calling SIP user; only while the call is live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ingress_user: Option<String>,
    /// The called SIP user; only while the call is live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub egress_user: Option<String>,
    /// The caller as received.
    pub caller: String,
    /// The called number as received.
    pub called: String,
    /// The target of the last blind transfer, as received; only while the call is live. Hidden from customers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transferred_to: Option<String>,
    /// The caller ID that the callee is shown; absent if it is withheld, and after the call has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller_out: Option<String>,
    /// The called number as sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub called_out: Option<String>,
    /// The called number in E.164 format, after any forwarding; only while the call is live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,
    /// The accounts that pay, including those that forwarded the call; only while the call is live.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub payers: Vec<String>,
    /// Those of `ingress_account` and `egress_account` that have no party left in the live call, as after a transfer.
    /// They can no longer see or control it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub departed_accounts: Vec<String>,
    /// The account of a called party that has stayed through a transfer of its caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_account: Option<String>,
    /// Whether it is a live emergency call.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub emergency: bool,
    /// `on` or `paused`, while the call is live and recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recording: Option<String>,
    /// When its INVITE was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub started: Option<String>,
    /// When it was answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub answered: Option<String>,
    /// Seconds since the answer.
    pub seconds: u64,
    /// Seconds since the INVITE; only while the call is being set up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup_seconds: Option<u64>,
    /// Encoding name of the audio; empty if not known.
    pub codec: String,
    /// Attempts so far.
    pub attempts: u32,
    /// The node that owns it.
    pub node: String,
    /// The site of that node.
    #[serde(default)]
    pub site: String,
    /// When it ended; absent while it is live. This and the following fields are only present for a call requested by
    /// ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub ended: Option<String>,
    /// The final SIP status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 699))]
    pub sip_code: Option<u16>,
    /// The Q.850 cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub q850: Option<u16>,
    /// `caller`, `callee` or `switch`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_by: Option<String>,
    /// A short reason for the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The SIP trace: messages and decisions in chronological order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ladder: Vec<TraceStep>,
    /// The number of entries dropped from the middle of an overlong trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<u32>,
    /// The audio statistics of each side.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub media: Vec<MediaSide>,
    /// Where the audio of an ended call went wrong: `customer`, `carrier`, `tandem`, `unknown` or `unconfirmed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audio_fault: Option<String>,
    /// What went wrong with the audio and where, in one sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audio_diagnosis: Option<String>,
    /// The nodes that owned it before.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<Move>,
    /// Previous owners that reported nothing, so their part of the trace is missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<Missing>,
}

impl Call {
    /// Whether the caller or the callee belongs to this account.
    #[must_use]
    pub fn involves(&self, account: &str) -> bool {
        [&self.ingress_account, &self.egress_account, &self.remaining_account]
            .into_iter()
            .any(|party| party.as_deref() == Some(account))
    }

    /// The call as this account may see it; `None` if it has no party in it. Fields are copied one by one, so that a new
    /// one stays hidden until it is added here.
    #[must_use]
    pub fn seen_by(self, account: &str) -> Option<Self> {
        if !self.involves(account) || self.departed_accounts.iter().any(|departed| departed == account) {
            return None;
        }
        let Self { id, state, started, answered, seconds, codec, node, site, ended, sip_code, q850, ended_by, .. } =
            self;
        let mut seen = Self {
            id,
            state,
            started,
            answered,
            seconds,
            codec,
            node,
            site,
            ended,
            sip_code,
            q850,
            ended_by,
            ..Self::default()
        };
        seen.egress_account = self.remaining_account.filter(|remaining| remaining == account);
        if self.egress_account.as_deref() == Some(account) {
            (seen.egress_account, seen.egress_trunk, seen.egress_user) =
                (self.egress_account, self.egress_trunk, self.egress_user);
            // As received, the numbers may have a carrier's prefix, or be withheld.
            (seen.caller, seen.called) = (self.caller_out.unwrap_or_default(), self.called_out.unwrap_or_default());
        }
        if self.ingress_account.as_deref() == Some(account) {
            (seen.ingress_account, seen.ingress_trunk, seen.ingress_user) =
                (self.ingress_account, self.ingress_trunk, self.ingress_user);
            (seen.caller, seen.called) = (self.caller, self.called);
        }
        Some(seen)
    }
}

/// A page of trunks.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Trunks {
    /// The trunks, sorted by name.
    pub trunks: Vec<Trunk>,
    /// There are more than these.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Nodes that did not respond. Their data is missing.
    #[serde(default)]
    pub missing: Vec<Missing>,
}

/// A trunk's current state.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Trunk {
    /// Its name.
    pub name: String,
    /// Its account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// Whether routing currently skips it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    /// When it returns to service; absent unless it is disabled for a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub disabled_until: Option<String>,
    /// Channels in use on all nodes that answer.
    pub channels_used: u32,
    /// The channel limit; absent if unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub channels_limit: Option<u32>,
    /// The CPS limit; absent if unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cps_limit: Option<u32>,
    /// Usage on each responding node.
    pub nodes: Vec<Share>,
    /// Its gateways.
    pub gateways: Vec<Gateway>,
    /// Whether a node is registered with the carrier; absent if the trunk does not register.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registered: Option<bool>,
}

/// One node's usage of a trunk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Share {
    /// The node.
    pub node: String,
    /// Channels in use there.
    pub channels_used: u32,
    /// The node's channel quota, usable without asking the trunk's leader; absent if there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub channels_leased: Option<u32>,
    /// Whether this node is registered with the carrier; absent if it is not supposed to register.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registered: Option<bool>,
    /// Why registration failed, such as `registration refused: 403`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// Calls from the trunk to this node.
    #[serde(default)]
    pub ingress: Traffic,
    /// Attempts from this node to the trunk.
    #[serde(default)]
    pub egress: Traffic,
    /// Calls from the trunk that this node has rejected since it started, by reason; absent if there were none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rejected: BTreeMap<String, u64>,
}

/// A trunk's traffic counters in one direction, on one node since it started. Subtract two readings for an interval.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Traffic {
    /// Active answered calls.
    pub active: i64,
    /// Calls or attempts.
    pub attempts: u64,
    /// The number that were answered.
    pub answered: u64,
    /// The number that ended unanswered; absent for a node of an older release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed: Option<u64>,
    /// The number that rang, or were answered at once.
    pub rang: u64,
    /// The sum of their post-dial delays, in milliseconds.
    pub pdd_ms_sum: u64,
    /// Ended legs with a quality measurement.
    pub heard: u64,
    /// The sum of their MOS values, in thousandths.
    pub mos_milli_sum: u64,
}

/// A gateway of a trunk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Gateway {
    /// The gateway's address as written in the tables.
    pub address: String,
    /// `up` if any site sees it as up, else `unknown` if any site reports that, else `down`.
    #[schemars(extend("enum" = ["up", "down", "unknown"]))]
    pub state: String,
    /// The gateway's state as seen from each responding site.
    #[serde(default)]
    pub sites: Vec<GatewaySite>,
    /// It is `up` only because it is not pinged, and has not responded to any node since that node started. The
    /// commands and the console show it as unknown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unconfirmed: bool,
}

impl Gateway {
    /// A `state` of this gateway, overall or from one site, as it is shown to people.
    #[must_use]
    pub fn show_state<'s>(&self, state: &'s str) -> &'s str {
        if self.unconfirmed && state == "up" { "unknown" } else { state }
    }
}

/// A gateway as it is seen from one site.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GatewaySite {
    /// The site.
    pub site: String,
    /// `up`, `down` or `unknown`. Several nodes are combined by the same rule as several sites.
    #[schemars(extend("enum" = ["up", "down", "unknown"]))]
    pub state: String,
    /// Its last failure, such as `answers 503` or `name does not resolve`; absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// The current registrations.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Registrations {
    /// One entry per contact, in the order of the cursor. The contacts of one name are never split across pages.
    pub registrations: Vec<Registration>,
    /// Whether more registrations follow.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Nodes that did not respond. Their registrations are missing.
    #[serde(default)]
    pub missing: Vec<Missing>,
}

/// One binding of a contact.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Registration {
    /// The SIP user or trunk.
    pub name: String,
    /// Its contact.
    pub contact: String,
    /// Seconds until it expires.
    pub expires_seconds: u32,
    /// The transport that it came over.
    pub transport: String,
    /// Its User-Agent header.
    pub user_agent: String,
    /// The account of the SIP user or trunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The IP address and port from which its last REGISTER came.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Seconds since its last REGISTER; at most the uptime of the node that holds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<u64>,
    /// The node that holds it.
    pub node: String,
    /// The site of that node.
    #[serde(default)]
    pub site: String,
}

/// The nodes of the cluster.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Nodes {
    /// The nodes, sorted by name.
    pub nodes: Vec<Node>,
    /// Nodes that did not respond. They still appear in `nodes`, with the data that the cluster has.
    #[serde(default)]
    pub missing: Vec<Missing>,
}

/// One node. Fields that only the node itself knows are absent while it does not respond.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    /// The node name, unique in the cluster.
    pub name: String,
    /// Its failure domain.
    pub site: String,
    /// `up`, `draining`, `down` (it does not answer), or `fenced` (its shards were given to others).
    pub state: String,
    /// The node is out of service because it receives no traffic from SIP peers while other nodes do. Absent if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uplink_lost: bool,
    /// Calls that it owns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls: Option<u64>,
    /// Other nodes' calls that signal through this node's sockets. Present only while it drains, and if all other nodes
    /// have responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dependent_calls: Option<u64>,
    /// Its calls that a drain cannot move, because a party does not respond or does not follow. Present only while it
    /// drains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmovable_calls: Option<u64>,
    /// Addresses of record in its own shards, excluding replicas held for other nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registrations: Option<u64>,
    /// Sessions on its relay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay_sessions: Option<u64>,
    /// The revision of its tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The digest of all rows. Equal on nodes with the same revision and release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Milliseconds until its lease runs out, by its own clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_remaining_ms: Option<u64>,
    /// The round-trip time in milliseconds; absent for the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rtt_ms: Option<f64>,
    /// When it started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub started: Option<String>,
    /// Its software version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// The DIDs.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Numbers {
    /// The DIDs, sorted by number.
    pub numbers: Vec<Number>,
    /// Whether more DIDs follow.
    #[serde(default)]
    pub more: bool,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Nodes that did not respond, so the state of their destinations is unknown.
    #[serde(default)]
    pub missing: Vec<Missing>,
}

/// A DID.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Number {
    /// The number in E.164 format, with its `+`.
    pub number: String,
    /// Its account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The destination of calls to the DID; empty if it is not in service.
    pub to: String,
    /// Its label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Its place in the life cycle; absent if it is active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// When its reservation or quarantine ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Where its calls go instead, while its account is diverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diverted_to: Option<String>,
    /// The fallback if the destination fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<String>,
    /// The fallback if the destination is busy or declines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_busy: Option<String>,
    /// The fallback if the destination does not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_no_answer: Option<String>,
    /// The fallback if the destination is unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_unreachable: Option<String>,
    /// The destination's state: `registered`, `not registered`, `up`, `down` or `unknown`; absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
}

/// A filter for CDRs. Unknown parameters are rejected, because ignoring a misspelt one would expose all accounts' CDRs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CdrFilter {
    /// Ended at or after this time (RFC 3339, or a date in UTC).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Ended before this time (RFC 3339, or a date in UTC).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Only CDRs with this ingress or egress trunk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trunk: Option<String>,
    /// Only CDRs with this ingress, egress or paying account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// Charged to this account; only the columns that a customer may see.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payer: Option<String>,
    /// Sent to this trunk; only the columns that a carrier may see.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub carrier: Option<String>,
    /// From or to this number, as received or as sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<String>,
    /// Only unanswered calls.
    #[serde(default)]
    pub failed: bool,
    /// Only CDRs written after this cursor, the `next` of the previous response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The most CDRs to return: the oldest after `after` or `since`, or else the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = crate::MAX_LISTING_ROWS))]
    pub limit: Option<usize>,
    /// Show each CDR as `account` itself may see it. Set by the server, never by a request.
    #[serde(skip)]
    pub customer_view: bool,
}

/// A page of CDRs.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Cdrs {
    /// The CDRs, oldest first. Each node's are in the order in which it wrote them.
    #[schemars(with = "Vec<crate::cdr::CdrSchema>")]
    pub cdrs: Vec<Cdr>,
    /// There are more: newer ones after `next` or, if the newest were requested, older ones.
    #[serde(default)]
    pub more: bool,
    /// The cursor for `after`. Continuing from it returns each CDR exactly once.
    #[serde(default)]
    pub next: String,
    /// Files with CDRs from before this time have been collected and are not searched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub collected: Option<String>,
    /// The search for the newest CDRs ran out of time, and omits some from before this time. Use `since` to read those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub searched_since: Option<String>,
    /// The cluster was restored from a backup, so the feed may lack CDRs that were written after this time. Read them
    /// from `/api/v1/cdrs/search`. A reader gets this once per restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub gap_after: Option<String>,
    /// Nodes that did not respond. Their CDRs will follow `next` once they do.
    #[serde(default)]
    pub missing: Vec<Missing>,
}

/// One CDR, as a map from CSV column name to value.
pub type Cdr = BTreeMap<String, String>;

/// The REGISTER transactions that have been captured for a SIP user, trunk or address.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RegistrationTrace {
    /// The messages of all nodes, the oldest first, with secrets redacted.
    pub steps: Vec<TraceStep>,
    /// The nodes that did not respond, and so do not capture.
    #[serde(default)]
    pub missing: Vec<Missing>,
}
