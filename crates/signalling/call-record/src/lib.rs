//! Call detail records (CDRs): one row per attempt, and exactly one row per call with `is_final`.

pub mod address;
mod destination;
mod error;
mod extension;
mod findings;
pub mod id;
pub mod stored;
mod stored_charge;
pub mod tail;

pub use crate::stored::{AcceptedDecision, AudioLeg, AudioRecord, DecidedHeader, StirRecord};
pub use destination::{CallDirection, Destination};
pub use error::Error;
pub use extension::{Extension, RecordedHeader};
pub use findings::{EmergencyRole, Findings};
pub use id::CallId;
pub use stored_charge::{DealTerms, StoredCharge};

use primitives::clock::Wall;
use rating::{CdrPrices, LegRating};
use serde::de::{self, Deserializer, Visitor};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The CDR reason for a call that was rejected or ended because credit ran out.
pub const CDR_REASON_NO_CREDIT: &str = "no credit left";
/// The reason of a queue's row if an agent has taken the caller.
pub const CDR_REASON_AGENT_ANSWERED: &str = "answered by agent";
/// The reason if a full queue has no `on_overflow`.
pub const CDR_REASON_QUEUE_FULL: &str = "queue full";
/// The same after the maximum wait.
pub const CDR_REASON_QUEUE_TIMEOUT: &str = "queue timeout";

/// The CDR reason for a call that a party has ended on another node.
pub const CDR_REASON_ENDED_ELSEWHERE: &str = "ended elsewhere";
/// The CDR reason for a call that ended while its node was down.
pub const CDR_REASON_ENDED_WHILE_DOWN: &str = "ended_while_down";
/// The reason in the extra row of a carrier's answer that was released at once.
pub const CDR_REASON_ANSWER_NOT_USED: &str = "answer not used";
/// The CDR reason of a call that a fraud incident ends.
pub const CDR_REASON_FRAUD_CONTROL: &str = "ended by fraud control";

/// The CDR reason for a call that ended because none of a party's media could be decrypted.
pub const CDR_REASON_UNDECRYPTABLE_MEDIA: &str = "media cannot be decrypted";

/// An operation on a call's CDRs.
#[derive(Clone, PartialEq, Debug)]
pub enum CdrOperation {
    /// Opens a row when the call is answered or transferred. If the row is never closed, it is finalised unchanged,
    /// with `ended_by = switch`. With `is_final` it replaces the previously opened row; otherwise it is an additional
    /// leg of the call.
    Open(Box<CdrRow>),
    /// The call or one of its legs has ended, and only the media statistics are missing. If the open row is never
    /// closed, this row is used.
    End(Box<CdrRow>),
    /// Replaces an open row in the CDR log, without being an answer or an end. It has a reason and a fixed duration
    /// until the parties have confirmed a takeover, and no reason afterwards.
    Revise(Box<CdrRow>),
    /// A finished row: of a failed attempt or, with `is_final`, of the call. The latter closes the open row.
    Close(Box<CdrRow>),
}

/// Who ended a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the field's own words")]
pub enum EndedBy {
    Caller,
    Callee,
    #[default]
    Switch,
}

/// One CDR row, with fields in CSV column order. Unknown text fields are empty.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct CdrRow {
    /// The call.
    pub call: CallId,
    /// The attempt number, starting at 1. The row's `id` is `call-attempt`.
    pub attempt: u32,
    /// Whether this row closes the call.
    pub is_final: bool,
    /// When the INVITE was received or, for a later attempt, sent.
    pub started: Wall,
    /// When the first 180 or 183 arrived.
    pub ringing: Option<Wall>,
    /// When the call was answered (2xx).
    pub answered: Option<Wall>,
    /// When the BYE, CANCEL or final failure response ended the attempt or call.
    pub ended: Wall,
    /// The time from answer to end, by the monotonic clock, in milliseconds.
    pub duration_ms: u64,
    /// The ingress trunk; empty for a SIP user.
    #[serde(deserialize_with = "text")]
    pub ingress_trunk: Arc<str>,
    /// The egress trunk; empty for a SIP user.
    #[serde(deserialize_with = "text")]
    pub egress_trunk: Arc<str>,
    /// The account of the ingress trunk or SIP user.
    #[serde(deserialize_with = "text")]
    pub ingress_account: Arc<str>,
    /// The account of the egress trunk or SIP user.
    #[serde(deserialize_with = "text")]
    pub egress_account: Arc<str>,
    /// The calling number as received.
    #[serde(deserialize_with = "text")]
    pub caller_in: Arc<str>,
    /// The called number as received.
    #[serde(deserialize_with = "text")]
    pub called_in: Arc<str>,
    /// The calling number as sent.
    #[serde(deserialize_with = "text")]
    pub caller_out: Arc<str>,
    /// The called number as sent.
    #[serde(deserialize_with = "text")]
    pub called_out: Arc<str>,
    /// The LRN of a ported number.
    #[serde(deserialize_with = "text")]
    pub lrn: Arc<str>,
    /// The prefix of the matching route.
    #[serde(deserialize_with = "text")]
    pub prefix: Arc<str>,
    /// Post-dial delay in milliseconds, from the INVITE to the first 180 or 183.
    pub pdd_ms: Option<u64>,
    /// The final status of the attempt.
    pub sip_code: u16,
    /// Q.850 cause.
    pub q850: u16,
    /// Which side ended the call.
    pub ended_by: EndedBy,
    /// A short text that explains why the attempt or call ended.
    #[serde(deserialize_with = "text")]
    pub reason: Arc<str>,
    /// Encoding name of the audio, such as `PCMA`.
    #[serde(deserialize_with = "text")]
    pub codec: Arc<str>,
    /// The MOS of the worse side; 0 if unknown.
    pub mos: f32,
    /// The jitter of the worse side, in milliseconds.
    pub jitter_ms: f32,
    /// The packet loss of the worse side, in percent.
    pub loss_percent: f32,
    /// The number of takeovers by another node.
    pub takeovers: u32,
    /// Call-ID of leg A.
    #[serde(deserialize_with = "text")]
    pub ingress_call_id: Arc<str>,
    /// Call-ID of leg B.
    #[serde(deserialize_with = "text")]
    pub egress_call_id: Arc<str>,
    /// The charges; `None` if the call was not answered or no party has a rate. The stored row has a fixed field order
    /// that does not include this field, so code that stores a row appends it separately.
    #[serde(skip)]
    pub deal: Option<Arc<LegRating>>,
    /// For route health: how the trunk was chosen, if this is the first attempt of its route. It is not stored.
    #[serde(skip)]
    pub route_choice: Option<Arc<proto::RouteChoice>>,
    /// The fields added after the fixed field order of stored rows was frozen. Stored last, after `deal`.
    #[serde(skip)]
    pub extension: Extension,
}

impl CdrRow {
    /// The values of the CDR's amount columns, and the billed seconds.
    #[must_use]
    pub fn bill(&self) -> CdrPrices {
        CdrPrices::of(self.deal.as_deref(), self.duration_ms)
    }
}

/// Deserialises a string with one allocation, or none if it is empty. Rows are read as often as they are written.
fn text<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
    struct TextVisitor;

    impl Visitor<'_> for TextVisitor {
        type Value = Arc<str>;

        fn expecting(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
            to.write_str("a text")
        }

        fn visit_str<E: de::Error>(self, text: &str) -> Result<Arc<str>, E> {
            Ok(if text.is_empty() { Arc::default() } else { text.into() })
        }
    }

    from.deserialize_str(TextVisitor)
}
