//! A test call through one trunk, and its report.

use crate::live::Call;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request for a test call.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TestCall {
    /// The international number to call.
    pub number: String,
    /// The caller ID. By default the call is anonymous.
    pub caller: Option<String>,
    /// How long to exchange audio after the answer; 8 by default.
    #[schemars(range(min = 1, max = TestCall::MAX_SECONDS), extend("x-unit" = "seconds"))]
    pub seconds: Option<u32>,
    /// How long to wait for the answer; 30 by default.
    #[schemars(range(min = 1, max = TestCall::MAX_SECONDS), extend("x-unit" = "seconds"))]
    pub ring_seconds: Option<u32>,
}

impl TestCall {
    /// The default of `seconds`. It exceeds the usual RTCP interval of up to 7.5 s (RFC 3550 §6.2).
    pub const SECONDS: u32 = 8;
    /// The default of `ring_seconds`.
    pub const RING_SECONDS: u32 = 30;
    /// The limit of both.
    pub const MAX_SECONDS: u32 = 120;
}

/// The result of a test call.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TestCallReport {
    /// Whether the call was answered, sound was received, and nothing shows that ours did not arrive.
    pub passed: bool,
    /// The final SIP status; 487 if the call still rang after `ring_seconds`, and absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sip_code: Option<u16>,
    /// The post-dial delay (PDD): from the INVITE to the first ringing, progress or answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pdd_ms: Option<u64>,
    /// The time from the INVITE to the answer; absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer_ms: Option<u64>,
    /// The audio after the answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audio: Option<TestAudio>,
    /// The call with its SIP trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call: Option<Call>,
}

/// The audio of a test call in both directions.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TestAudio {
    /// What the far end sent: `sound`, RTP with only `silence`, or `nothing`.
    pub incoming: IncomingAudio,
    /// RTP packets received.
    pub packets_received: u64,
    /// The level of the loudest packet in dBov; absent if none could be decoded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peak_dbov: Option<f64>,
    /// Whether our tone arrived: the far end `echoed` it, `reported` it by RTCP, reported it as `missing`, or gave no
    /// sign (`unconfirmed`).
    pub outgoing: OutgoingAudio,
    /// RTP packets sent.
    pub packets_sent: u64,
    /// How many of those the far end reported as lost; absent without a report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported_lost: Option<u32>,
}

/// What the far end of a test call sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "documented variants would become `oneOf` instead of `enum` in the schema")]
pub enum IncomingAudio {
    Sound,
    Silence,
    Nothing,
}

/// The evidence that the far end of a test call received our audio.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "documented variants would become `oneOf` instead of `enum` in the schema")]
pub enum OutgoingAudio {
    Echoed,
    Reported,
    Missing,
    Unconfirmed,
}
