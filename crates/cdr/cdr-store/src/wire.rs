//! The requests between the nodes' histories, and their messages in `history.proto`.

use crate::block;
use crate::error::Result;
use crate::privacy::NumberErasure;
use bytes::Bytes;
use cdr::{Cdr, Search, SortPosition, Totals, TotalsQuery};
use primitives::clock::Wall;
use proto::access_history_reply::Outcome;
use proto::access_history_request::Operation;
use proto::{AccessHistoryReply, AccessHistoryRequest, CdrPage, DayCopies, DayRows, Empty, Erasures, WireConvert};
use serde::{Deserialize, Serialize};

/// Encoded rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct EncodedRows(#[serde(with = "proto::legacy::query::as_base64")] Bytes);

impl EncodedRows {
    pub(crate) fn new<'r>(rows: impl IntoIterator<Item = &'r Cdr>) -> Self {
        Self(block::pack(&Vec::from_iter(rows)).into())
    }

    pub(crate) fn decode(&self) -> Result<Vec<Cdr>> {
        block::unpack(&self.0)
    }
}

/// One node's copy of a day, with its number of rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DayCopy {
    pub(crate) day: u64,
    pub(crate) copy: u64,
    pub(crate) rows: u64,
}

/// A copy of a day had this many rows, none of which ended after `latest`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DayCopyRowTally {
    pub(crate) copy: u64,
    pub(crate) rows: u64,
    pub(crate) latest: Wall,
}

/// What a node has stored and delivered.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NodeHistoryStatus {
    /// The time before which the node has delivered all of its own rows.
    pub(crate) delivered_until: Wall,
    /// The time before which the node's database has the rows of all nodes.
    pub(crate) complete_until: Wall,
    pub(crate) days: Vec<DayCopy>,
    /// The checksum of the node's erasures.
    pub(crate) erasures: u64,
    /// For each day, the most rows that any node is known to have had.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) expected: Vec<(u64, u64)>,
    /// The days of which this holder has fewer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) incomplete_days: Vec<u64>,
    /// The last known state of each copy of the recent and the incomplete days.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) tallies: Vec<DayCopyRowTally>,
    /// Since when the history has received every node's rows; 0 unless the node is a holder.
    #[serde(skip)]
    pub(crate) kept_since: Wall,
}

/// The IDs of calls whose rows ended from `first` to `last`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CallIdsInTimeRange {
    pub(crate) ids: Vec<String>,
    pub(crate) first: Wall,
    pub(crate) last: Wall,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    Status,
    /// Store rows.
    Append(EncodedRows),
    /// The next rows of a day, after the number in `rows`.
    Read(DayCopy),
    /// Whether the node has copied all these rows.
    HasCopied(Vec<DayCopy>),
    /// How many of these rows the node has copied.
    CountCopied(Vec<DayCopy>),
    Erasures,
    Erase(NumberErasure),
    Search(Box<Search>),
    Totals(TotalsQuery),
    CompleteUntil,
    Calls(CallIdsInTimeRange),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PeerReply {
    Status(NodeHistoryStatus),
    Done,
    /// Rows of a day, and the number after them.
    Rows(EncodedRows, u64),
    HasCopied(bool),
    Copied(u64),
    Erasures(Vec<NumberErasure>),
    Page(EncodedRows, Option<SortPosition>),
    Totals(Totals),
    CompleteUntil(Wall),
    /// The history is switched off on the node.
    Off,
    Invalid(String),
    Unavailable(String),
}

proto::convert!(CallIdsInTimeRange, HistoryCalls);
proto::convert!(DayCopy, DayCopy);
proto::convert!(DayCopyRowTally, DayTally);
proto::convert!(NodeHistoryStatus, HistoryStatus);

impl WireConvert<AccessHistoryRequest> for Request {
    fn into_wire(self) -> AccessHistoryRequest {
        let operation = match self {
            Self::Status => Operation::Status(Empty {}),
            Self::Append(EncodedRows(rows)) => Operation::Append(rows),
            Self::Read(day) => Operation::Read(day.into_wire()),
            Self::HasCopied(days) => Operation::HasCopied(DayCopies { days: days.into_wire() }),
            Self::CountCopied(days) => Operation::CountCopied(DayCopies { days: days.into_wire() }),
            Self::Calls(calls) => Operation::Calls(calls.into_wire()),
            Self::Erasures => Operation::Erasures(Empty {}),
            Self::Erase(erasure) => Operation::Erase(erasure.into_wire()),
            Self::Search(search) => Operation::Search(search.into_wire()),
            Self::Totals(query) => Operation::Totals(query.into_wire()),
            Self::CompleteUntil => Operation::CompleteUntil(Empty {}),
        };
        AccessHistoryRequest { operation: Some(operation) }
    }

    fn from_wire(wire: AccessHistoryRequest) -> Option<Self> {
        Some(match wire.operation? {
            Operation::Status(_) => Self::Status,
            Operation::Append(rows) => Self::Append(EncodedRows(rows)),
            Operation::Read(day) => Self::Read(WireConvert::from_wire(day)?),
            Operation::HasCopied(DayCopies { days }) => Self::HasCopied(WireConvert::from_wire(days)?),
            Operation::CountCopied(DayCopies { days }) => Self::CountCopied(WireConvert::from_wire(days)?),
            Operation::Calls(calls) => Self::Calls(WireConvert::from_wire(calls)?),
            Operation::Erasures(_) => Self::Erasures,
            Operation::Erase(erasure) => Self::Erase(WireConvert::from_wire(erasure)?),
            Operation::Search(search) => Self::Search(WireConvert::from_wire(search)?),
            Operation::Totals(query) => Self::Totals(WireConvert::from_wire(query)?),
            Operation::CompleteUntil(_) => Self::CompleteUntil,
        })
    }
}

impl WireConvert<AccessHistoryReply> for PeerReply {
    fn into_wire(self) -> AccessHistoryReply {
        let outcome = match self {
            Self::Status(status) => Outcome::Status(status.into_wire()),
            Self::Done => Outcome::Done(Empty {}),
            Self::Rows(EncodedRows(rows), next) => Outcome::Rows(DayRows { rows, next }),
            Self::Copied(rows) => Outcome::Copied(rows),
            Self::HasCopied(has) => Outcome::HasCopied(has),
            Self::Erasures(erasures) => Outcome::Erasures(Erasures { erasures: erasures.into_wire() }),
            Self::Page(EncodedRows(rows), next) => Outcome::Page(CdrPage { rows, next: next.into_wire() }),
            Self::Totals(totals) => Outcome::Totals(totals.into_wire()),
            Self::CompleteUntil(Wall(ms)) => Outcome::CompleteUntil(ms),
            Self::Off => Outcome::Off(Empty {}),
            Self::Invalid(why) => Outcome::Invalid(why),
            Self::Unavailable(why) => Outcome::Unavailable(why),
        };
        AccessHistoryReply { outcome: Some(outcome) }
    }

    fn from_wire(wire: AccessHistoryReply) -> Option<Self> {
        Some(match wire.outcome? {
            Outcome::Status(status) => Self::Status(WireConvert::from_wire(status)?),
            Outcome::Done(_) => Self::Done,
            Outcome::Rows(DayRows { rows, next }) => Self::Rows(EncodedRows(rows), next),
            Outcome::Copied(rows) => Self::Copied(rows),
            Outcome::HasCopied(has) => Self::HasCopied(has),
            Outcome::Erasures(Erasures { erasures }) => Self::Erasures(WireConvert::from_wire(erasures)?),
            Outcome::Page(CdrPage { rows, next }) => Self::Page(EncodedRows(rows), WireConvert::from_wire(next)?),
            Outcome::Totals(totals) => Self::Totals(WireConvert::from_wire(totals)?),
            Outcome::CompleteUntil(ms) => Self::CompleteUntil(Wall(ms)),
            Outcome::Off(_) => Self::Off,
            Outcome::Invalid(why) => Self::Invalid(why),
            Outcome::Unavailable(why) => Self::Unavailable(why),
        })
    }
}
