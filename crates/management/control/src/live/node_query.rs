//! The queries that a node answers, for itself and for other nodes. Their rows are those of the API.

mod rpc;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum row bytes per reply. It must not delay other messages on the same link, and must stay well below the message
/// size limit.
pub(super) const MAX_NODE_REPLY_PAGE_BYTES: usize = 256 << 10;

/// Maximum AoRs or accounts per query.
pub(super) const MAX_AORS_PER_QUERY: usize = 1000;

/// The first inter-node protocol version with [`NodeQuery::Unbilled`].
pub(super) const UNBILLED_QUERY_MIN_PROTOCOL: u32 = 7;

/// The first inter-node protocol version with [`NodeQuery::Events`] and [`NodeQuery::Deliveries`].
pub(super) const EVENTS_QUERY_MIN_PROTOCOL: u32 = 9;

/// The first inter-node protocol version with [`NodeQuery::Fraud`].
pub(super) const FRAUD_QUERY_MIN_PROTOCOL: u32 = 10;

/// The first inter-node protocol version with a CDR history.
pub(super) const CDR_HISTORY_MIN_PROTOCOL: u32 = 10;

/// The first inter-node protocol version with [`NodeQuery::Rejections`].
pub(super) const REJECTIONS_QUERY_MIN_PROTOCOL: u32 = 11;

/// The first inter-node protocol version with the queries about recordings.
pub(super) const RECORDINGS_QUERY_MIN_PROTOCOL: u32 = 13;

/// The first inter-node protocol version with [`NodeQuery::Settings`] and [`NodeQuery::Posted`].
pub(super) const SETTINGS_QUERY_MIN_PROTOCOL: u32 = 15;

/// The first inter-node protocol version with the queries of `copies.proto`.
pub(super) const REPLICA_QUERY_MIN_PROTOCOL: u32 = 15;

/// The first inter-node protocol version with the queries of `control.proto`.
pub(super) const CALL_CONTROL_MIN_PROTOCOL: u32 = 20;

/// The first inter-node protocol version with [`NodeQuery::Diagnose`].
pub(super) const DIAGNOSE_QUERY_MIN_PROTOCOL: u32 = 15;

/// The first inter-node protocol version with [`NodeQuery::ReplayRejected`].
const SINK_REPLAY_MIN_PROTOCOL: u32 = 17;

/// A query to another node about its live state.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub(super) enum NodeQuery {
    /// The node's status.
    Node,
    /// The node's supervision tree. Requires protocol 14.
    Actors,
    /// The node's part of `tandem doctor`.
    Diagnose {
        /// The sender reports the cluster's findings, and the recipient is to keep `open`.
        #[serde(default)]
        is_report: bool,
        /// The start time of each open finding, by its ID.
        #[serde(default)]
        open: BTreeMap<String, String>,
    },
    /// The node's latest log lines or its metrics.
    Diagnostics {
        /// The metrics instead of the log.
        is_metrics: bool,
    },
    /// Start or prolong a capture of REGISTER transactions, and read it.
    TraceRegistration {
        /// A SIP user, a trunk or an IP address.
        name: String,
    },
    /// The node's calls, ordered by ID.
    Calls {
        /// Only calls from or to this trunk.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        trunk: Option<String>,
        /// Only calls of this account. A node with an inter-node protocol version before 9 ignores this filter.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        /// Only calls with this SIP Call-ID on either leg. Ignored before protocol version 19.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        call_id: Option<String>,
        /// Only calls whose ID sorts after this one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
        /// Maximum number of rows.
        limit: usize,
    },
    /// One call, live or ended, as far as the node knows it.
    Call {
        /// The call ID.
        id: String,
        /// Whether to include message text.
        #[serde(default)]
        messages: bool,
    },
    /// Hang up a call.
    Hangup {
        /// The call ID.
        id: String,
    },
    /// The node's trunks, ordered by name.
    Trunks {
        /// Only trunks whose name sorts after this one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
    },
    /// The registrations in the node's shards, ordered by AoR.
    Registrations {
        /// Only registrations of this account. A node with an inter-node protocol version before 9 ignores this filter.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        /// Only registrations whose address of record sorts after this one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
        /// Maximum number of rows.
        limit: usize,
    },
    /// Remove all bindings of an AoR in the node's shards. Requires protocol 9.
    Unregister {
        /// The address of record.
        aor: String,
    },
    /// Which of these AoRs are registered on the node.
    Registered {
        /// Addresses of record, at most [`MAX_AORS_PER_QUERY`].
        aors: Vec<String>,
    },
    /// The node's CDRs from closed files, in write order.
    Records {
        /// The filter.
        which: CdrFileQuery,
        /// Maximum number of rows.
        limit: usize,
    },
    /// The cost so far of the node's active calls, for these accounts. Requires protocol
    /// [`UNBILLED_QUERY_MIN_PROTOCOL`].
    Unbilled {
        /// The account names, at most [`MAX_AORS_PER_QUERY`].
        accounts: Vec<String>,
    },
    /// The sources that failed authentication on the node. Requires protocol [`REJECTIONS_QUERY_MIN_PROTOCOL`].
    Rejections,
    /// The events that the requester lacks. Requires protocol [`EVENTS_QUERY_MIN_PROTOCOL`].
    Events {
        /// The requester's position in the event log.
        request: events::Request,
    },
    /// The node's webhook requests, the newest first. Requires protocol [`EVENTS_QUERY_MIN_PROTOCOL`].
    Deliveries {
        /// The filter.
        filter: api::DeliveryFilter,
    },
    /// Add a node's activity to the counts of fraud control. Requires protocol [`FRAUD_QUERY_MIN_PROTOCOL`].
    Fraud {
        /// The node that has the calls.
        node: u64,
        /// What the calls have added since that node's previous report.
        activity: Vec<fraud::AccountActivityReport>,
    },
    /// A request to the node's CDR history. Requires protocol 14.
    #[serde(skip)]
    History(Box<proto::AccessHistoryRequest>),
    /// The same for an older node. Requires protocol [`CDR_HISTORY_MIN_PROTOCOL`].
    #[serde(rename = "history")]
    LegacyHistory {
        /// The request, in the history's own format.
        request: String,
    },
    /// The objects of a recording on the node's disk, ordered by name. Requires protocol
    /// [`RECORDINGS_QUERY_MIN_PROTOCOL`].
    RecordingNames {
        /// The call ID.
        call: String,
        /// Only names that sort after this one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
    },
    /// One object of a recording.
    ReadRecording {
        /// The call ID.
        call: String,
        /// The object's name.
        name: String,
    },
    /// Store a copy of an object of a recording.
    StoreRecording {
        /// The call ID.
        call: String,
        /// The object's name.
        name: String,
        /// Its content.
        #[serde(with = "proto::legacy::query::as_base64")]
        content: Bytes,
    },
    /// Place a call.
    #[serde(skip)]
    PlaceCall(Box<proto::PlaceCallRequest>),
    /// Read the actions of a call, or add one.
    #[serde(skip)]
    ControlCall(Box<proto::ControlCallRequest>),
    /// Pause or resume a call's recording. Requires protocol [`RECORDINGS_QUERY_MIN_PROTOCOL`].
    PauseRecording {
        /// The call ID.
        call: String,
        /// `false` resumes it.
        paused: bool,
        /// Only if it is this account's recording.
        account: Option<String>,
    },
    /// Send some of the CDRs again that a sink has rejected on the node.
    ReplayRejected {
        /// The sink's name.
        sink: String,
        /// How many CDRs to pass over.
        skip: u64,
    },
    /// The node's storage settings.
    Settings,
    /// How far the node's CDRs are charged.
    Posted,
    /// The node's inventory. Requires protocol [`REPLICA_QUERY_MIN_PROTOCOL`].
    Inventories {
        /// The nodes whose last known inventory is wanted too.
        of: Vec<u64>,
    },
    /// The checksums of recordings on the node's disk.
    RecordingDigests {
        /// The call IDs.
        calls: Vec<String>,
    },
    /// Change a mirror of CDR files.
    #[serde(skip)]
    Mirror(cdr_log::mirror::CsvMirrorUpdate),
    /// The node is about to be removed and must hand over its CDRs.
    Leave,
}

impl NodeQuery {
    /// The protocol version below which a member is left out when all are asked.
    pub(super) const fn since(&self) -> u32 {
        match self {
            Self::Unbilled { .. } => UNBILLED_QUERY_MIN_PROTOCOL,
            Self::Fraud { .. } => FRAUD_QUERY_MIN_PROTOCOL,
            Self::PlaceCall(_) | Self::ControlCall(_) => CALL_CONTROL_MIN_PROTOCOL,
            Self::Rejections => REJECTIONS_QUERY_MIN_PROTOCOL,
            Self::RecordingNames { .. }
            | Self::ReadRecording { .. }
            | Self::StoreRecording { .. }
            | Self::PauseRecording { .. } => RECORDINGS_QUERY_MIN_PROTOCOL,
            Self::Diagnose { .. } => DIAGNOSE_QUERY_MIN_PROTOCOL,
            Self::ReplayRejected { .. } => SINK_REPLAY_MIN_PROTOCOL,
            Self::Settings | Self::Posted => SETTINGS_QUERY_MIN_PROTOCOL,
            Self::Inventories { .. } | Self::RecordingDigests { .. } | Self::Mirror(_) => REPLICA_QUERY_MIN_PROTOCOL,
            // A member that lacks one of these is reported as missing.
            Self::Node
            | Self::Actors
            | Self::Diagnostics { .. }
            | Self::TraceRegistration { .. }
            | Self::Calls { .. }
            | Self::Call { .. }
            | Self::Hangup { .. }
            | Self::Trunks { .. }
            | Self::Registrations { .. }
            | Self::Unregister { .. }
            | Self::Registered { .. }
            | Self::Records { .. }
            | Self::Events { .. }
            | Self::Deliveries { .. }
            | Self::History(_)
            | Self::LegacyHistory { .. }
            | Self::Leave => 0,
        }
    }
}

/// A CDR filter. Absent fields match everything.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct CdrFileQuery {
    /// Start after this cursor. Without it, start at `since`, or else return the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Only calls that ended at or after this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Only calls that ended before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Only CDRs of this trunk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trunk: Option<String>,
    /// Only CDRs of this account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// Only calls charged to this account. A node with an inter-node protocol version before 8 ignores this filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payer: Option<String>,
    /// Only calls sent to this trunk. A node with an inter-node protocol version before 8 ignores this filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub carrier: Option<String>,
    /// Only calls from or to this number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<String>,
    /// Only unanswered calls.
    pub failed: bool,
    /// Read the mirror of this series instead of the node's own files. Requires protocol
    /// [`REPLICA_QUERY_MIN_PROTOCOL`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub series: Option<String>,
}

/// A CDR with the cursor after it, or only a cursor up to which nothing matched.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct CdrWithCursor {
    /// The cursor, for [`CdrFileQuery::after`].
    pub at: String,
    /// The CDR.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row: Option<api::Cdr>,
    /// CDR files from before this time have been moved off the node by a collector. Set only on the last item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collected: Option<String>,
    /// A search for the newest CDRs ran out of time at this point. Set only on the last item.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub searched_since: Option<String>,
}

/// A node's reply to a query about its live state.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "tell", rename_all = "snake_case")]
pub(super) enum NodeReply {
    /// The reply to [`NodeQuery::Node`].
    Node {
        /// The node's status.
        node: Box<api::Node>,
    },
    /// The reply to [`NodeQuery::Actors`].
    Actors {
        /// In starting order, each supervisor before its children.
        actors: Vec<api::Actor>,
    },
    /// The reply to [`NodeQuery::Diagnose`].
    Diagnosis(crate::node::machine::Diagnosis),
    /// The reply to [`NodeQuery::Diagnostics`].
    Diagnostics {
        /// The log or the metrics.
        text: String,
    },
    /// The reply to [`NodeQuery::TraceRegistration`].
    TraceRegistration {
        /// The captured messages, the oldest first.
        steps: Vec<api::TraceStep>,
    },
    /// The reply to [`NodeQuery::Calls`].
    Calls(Page<api::Call>),
    /// The reply to [`NodeQuery::Call`].
    Call {
        /// The call, if the node knows it.
        #[serde(default)]
        call: Option<Box<api::Call>>,
    },
    /// The reply to [`NodeQuery::Hangup`].
    Hangup {
        /// The node has the call and is hanging it up.
        found: bool,
    },
    /// The reply to [`NodeQuery::Trunks`].
    Trunks(Page<api::Trunk>),
    /// The reply to [`NodeQuery::Registrations`].
    Registrations(Page<api::Registration>),
    /// The reply to [`NodeQuery::Unregister`].
    Unregistered {
        /// The AoR had bindings.
        found: bool,
    },
    /// The reply to [`NodeQuery::Records`].
    Records(Page<CdrWithCursor>),
    /// The reply to [`NodeQuery::Registered`].
    Registered {
        /// The queried addresses of record that are registered.
        aors: Vec<String>,
    },
    /// The reply to [`NodeQuery::Unbilled`].
    Unbilled {
        /// Cost in millionths of each account's currency. Accounts with no cost are omitted.
        accounts: BTreeMap<String, i64>,
    },
    /// The reply to [`NodeQuery::Rejections`].
    Rejections(Page<api::RejectedSource>),
    /// The reply to [`NodeQuery::Events`].
    Events {
        /// The events.
        reply: events::ReplicationReply,
    },
    /// The reply to [`NodeQuery::Deliveries`].
    Deliveries(Page<api::Delivery>),
    /// The reply to [`NodeQuery::Fraud`].
    Fraud,
    /// The reply to [`NodeQuery::History`].
    #[serde(skip)]
    History(proto::AccessHistoryReply),
    /// The reply to [`NodeQuery::LegacyHistory`].
    #[serde(rename = "history")]
    LegacyHistory {
        /// The reply, in the history's own format.
        reply: String,
    },
    /// The reply to [`NodeQuery::RecordingNames`].
    RecordingNames(Page<String>),
    /// The reply to [`NodeQuery::ReadRecording`].
    ReadRecording {
        /// The object's content.
        #[serde(with = "proto::legacy::query::as_base64")]
        content: Bytes,
    },
    /// The reply to [`NodeQuery::StoreRecording`].
    StoreRecording,
    /// The reply to [`NodeQuery::PlaceCall`].
    #[serde(skip)]
    PlaceCall(proto::CallControlReply),
    /// The reply to [`NodeQuery::ControlCall`].
    #[serde(skip)]
    ControlCall(proto::CallControlReply),
    /// The reply to [`NodeQuery::PauseRecording`].
    PauseRecording {
        /// The result, if the node has the call.
        outcome: Option<switch::RecordingPauseOutcome>,
    },
    /// The reply to [`NodeQuery::ReplayRejected`].
    ReplayRejected {
        /// How many CDRs the sink has accepted.
        delivered: u64,
        /// How many it has rejected again.
        rejected: u64,
        /// Why it rejected the first.
        reason: Option<String>,
        /// The node has further CDRs to send.
        more: bool,
    },
    /// The reply to [`NodeQuery::Settings`].
    Settings(crate::storage::policy::ReportedStorageSettings),
    /// The reply to [`NodeQuery::Posted`].
    Posted {
        /// The number of the next row in the CDR log.
        written: u64,
        /// The rows below this number are in the ledger.
        posted: u64,
    },
    /// The reply to [`NodeQuery::Inventories`].
    Inventories {
        /// Those that the node knows.
        inventories: Vec<crate::storage::inventory::NodeDataInventory>,
    },
    /// The reply to [`NodeQuery::RecordingDigests`].
    RecordingDigests {
        /// In the order of the calls.
        digests: Vec<u64>,
    },
    /// The reply to [`NodeQuery::Mirror`].
    Mirror {
        /// The ID of the mirror's newest file.
        newest: String,
    },
    /// The reply to [`NodeQuery::Leave`].
    Leave {
        /// Whether another node now holds all CDRs of the leaving node.
        ready: bool,
    },
    /// An error reply to any query.
    Refused {
        /// The reason, phrased to follow the node's name.
        why: String,
    },
}

/// One page of a listing.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Page<T> {
    /// The rows, in order.
    pub rows: Vec<T>,
    /// The cursor of the next page, if there may be one.
    #[serde(default = "none", skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

fn none() -> Option<String> {
    None
}

impl NodeReply {
    pub(super) fn refused(why: &str) -> Self {
        Self::Refused { why: why.to_owned() }
    }
}

impl<T: Serialize> Page<T> {
    /// Fills a page from rows with their cursors, up to the row and byte limits. One row always fits, since none is
    /// larger than a SIP message. `more` means that further rows follow these.
    pub(super) fn fill(rows: impl IntoIterator<Item = (String, T)>, limit: usize, bytes: usize, more: bool) -> Self {
        let mut page = Self { rows: Vec::new(), next: None };
        let (mut size, mut last) = (0, None);
        for (key, row) in rows {
            size += serde_json::to_vec(&row).map_or(0, |written| written.len() + 1);
            if page.rows.len() == limit || (size > bytes && !page.rows.is_empty()) {
                page.next = last;
                return page;
            }
            page.rows.push(row);
            last = Some(key);
        }
        page.next = last.filter(|_| more);
        page
    }
}
