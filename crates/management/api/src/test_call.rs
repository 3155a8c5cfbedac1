//! Test calls through a trunk, calls to the echo test, and their reports.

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
    /// The address of the only gateway to test, or `registration`. By default each gets one call.
    pub gateway: Option<String>,
    /// How long to exchange audio after the answer; 8 by default.
    #[schemars(range(min = 1, max = TestCall::MAX_SECONDS), extend("x-unit" = "seconds"))]
    pub seconds: Option<u32>,
    /// How long to wait for the answer; 30 by default.
    #[schemars(range(min = 1, max = TestCall::MAX_SECONDS), extend("x-unit" = "seconds"))]
    pub ring_seconds: Option<u32>,
}

impl TestCall {
    /// The default of `seconds`. It exceeds the usual RTCP interval of up to 7.5 s (RFC 3550 §6.2).
    pub const DEFAULT_SECONDS: u32 = 8;
    /// The default of `ring_seconds`.
    pub const DEFAULT_RING_SECONDS: u32 = 30;
    /// The limit of both.
    pub const MAX_SECONDS: u32 = 120;
    /// The longest that the calls to all gateways take together.
    pub const MAX_TOTAL_SECONDS: u64 = 570;
}

/// The result of a check or of a whole test, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "documented variants would become `oneOf` instead of `enum` in the schema")]
pub enum TestVerdict {
    Passed,
    #[default]
    Unconfirmed,
    Failed,
}

impl TestVerdict {
    /// The worst verdict among `checks`. Without any, nothing is confirmed.
    #[must_use]
    pub fn of(checks: &[TestCheck]) -> Self {
        checks.iter().map(|check| check.verdict).max().unwrap_or_default()
    }

    /// The value in JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Unconfirmed => "unconfirmed",
            Self::Failed => "failed",
        }
    }
}

/// One property that a test has examined.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TestCheck {
    /// The property, such as `loss in` or `DTMF`.
    pub name: String,
    /// `unconfirmed` if the test had no evidence either way.
    pub verdict: TestVerdict,
    /// The measurement, if there is one: percent for loss, seconds for a NAT timeout, and milliseconds for other times.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<f64>,
    /// The finding in words.
    pub detail: String,
}

/// The test call to one gateway.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GatewayTest {
    /// The gateway's address and transport, or `registration`.
    pub gateway: String,
    /// The worst verdict of the checks.
    pub verdict: TestVerdict,
    /// The checks.
    pub checks: Vec<TestCheck>,
    /// The ID of the call, if one was placed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call_id: Option<String>,
}

/// An account's latest calls to the echo test.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct EchoTests {
    /// The number to dial.
    pub number: String,
    /// Up to 20 calls of the last 7 days, the newest first.
    pub tests: Vec<EchoTest>,
}

/// The report of one call to the echo test.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct EchoTest {
    /// The ID of the call.
    pub call_id: String,
    /// When it ended.
    pub ended: String,
    /// The calling trunk or SIP user.
    pub from: String,
    /// The caller ID as received, or the SIP user's current `caller` if the phone sent its user name.
    pub caller: String,
    /// Encoding name of the audio.
    pub codec: String,
    /// The number of DTMF digits that were received as RFC 4733 events.
    pub digits: u32,
    /// The DSCP with which the audio arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dscp: Option<u8>,
    /// The worst verdict of the checks.
    pub verdict: TestVerdict,
    /// The checks. `out` is the direction from the caller, and `in` the one to it.
    pub checks: Vec<TestCheck>,
}

/// The result of a trunk's test. The fields after `gateways` describe the first call with the worst verdict.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TestCallReport {
    /// Whether no check has failed. Some may be unconfirmed, which `verdict` shows.
    pub passed: bool,
    /// The worst verdict of the gateways.
    #[serde(default)]
    pub verdict: TestVerdict,
    /// The result for each gateway.
    #[serde(default)]
    pub gateways: Vec<GatewayTest>,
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
