//! A call's SIP trace: its messages, routing decisions, takeovers and media statistics.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Selects a call and the level of detail.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CallQuery {
    /// The call ID. HTTP takes it from the path.
    #[serde(default)]
    #[schemars(skip)]
    pub id: String,
    /// Include the text of each SIP message. Requires the scope `calls` or `records`.
    #[serde(default)]
    pub messages: bool,
}

/// One entry of a SIP trace: a message or a decision.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename = "Step")]
pub struct TraceStep {
    /// When it was recorded.
    #[schemars(extend("format" = "date-time"))]
    pub at: String,
    /// The same time in microseconds since 1970.
    #[serde(default)]
    pub unix_us: u64,
    /// The node that recorded it.
    #[serde(default)]
    pub node: String,
    /// `a` for the caller's leg, `b1`, `b2` … for each attempt, `?` if unknown; empty for a note on the whole call.
    pub leg: String,
    /// `in`, `out`, `unsent` (sending failed), or `note` (a decision rather than a message).
    #[schemars(extend("enum" = ["in", "out", "unsent", "note"]))]
    pub way: String,
    /// The method, the status code and reason of a response, or the text of a note.
    pub what: String,
    /// For a note: `source`, `plan`, `attempt`, `gateway`, `rule`, `stir`, `failed`, `ended`, `media`,
    /// `moved` or `party`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// For a note: the trunk or SIP user that it concerns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub party: Option<String>,
    /// The method of a message: for a response that of its request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// The SIP transport, such as `udp` or `tcp`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transport: Option<String>,
    /// The node's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local: Option<String>,
    /// The peer's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<String>,
    /// Retransmissions of the message.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub repeats: u32,
    /// The time of the last retransmission, in microseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_unix_us: Option<u64>,
    /// The times of the first 32 retransmissions, in microseconds since 1970.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeat_unix_us: Vec<u64>,
    /// The message contains SDP.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sdp: bool,
    /// The size of the whole message in bytes.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[schemars(extend("x-unit" = "bytes"))]
    pub length: u32,
    /// The stored part of the message with secrets redacted, if it is text. Only present if messages were requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Like `message`, in base64, if it is not text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_base64: Option<String>,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// A call moved to another node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Move {
    /// When the call moved.
    #[schemars(extend("format" = "date-time"))]
    pub at: String,
    /// The previous node.
    pub from: String,
    /// The new node.
    pub to: String,
    /// `node_lost` or `drain`.
    pub why: String,
}

/// Statistics for one side's audio while one node relayed it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MediaSide {
    /// The node.
    pub node: String,
    /// `caller` or `callee`.
    #[schemars(extend("enum" = ["caller", "callee"]))]
    pub side: String,
    /// Packets received from the side.
    pub packets: u64,
    /// Packets from the side that were lost.
    pub lost: u64,
    /// Interarrival jitter in milliseconds (RFC 3550 §6.4.1).
    pub jitter_ms: f64,
    /// Listening quality of the side's leg by the E-model, lowered for `silent_ms`; 0 if it is not known.
    #[schemars(range(min = 0, max = 5))]
    pub mos: f64,
    /// The last payload type received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_type: Option<u8>,
    /// For how long the side's audio was missing, in milliseconds. Hold and silence suppression do not count.
    #[serde(default)]
    pub silent_ms: u64,
    /// The loss on the way to the side in percent, if its RTCP shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downstream_loss_percent: Option<f64>,
    /// The round-trip time to the side in milliseconds, if its RTCP shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<f64>,
    /// The DSCP with which the side's RTP arrived, if the call used the media engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dscp: Option<u8>,
}
