//! Judges measurements. A check without evidence is unconfirmed, never passed.

#[cfg(test)]
mod tests;

use crate::agent::Outcome;
use crate::audio::Measurements;
use crate::digits::TEST_DIGITS;
use api::TestVerdict::{Failed, Passed, Unconfirmed};
use api::{IncomingAudio, OutgoingAudio, TestAudio, TestCheck, TestVerdict};

/// The most loss at which G.711 with concealment keeps a MOS above 4.
const MAX_LOSS_PERCENT: f64 = 2.0;
/// The most jitter that usual jitter buffers absorb.
const MAX_JITTER_MS: f64 = 30.0;
/// Twice the one-way delay of ITU-T G.114.
const MAX_ROUND_TRIP_MS: f64 = 300.0;
/// The longest interruption of the audio.
const MAX_AUDIO_GAP_MS: u32 = 1000;
/// An echo may lack a tenth of the tone or this much, because jitter buffers grow.
const MAX_MISSING_ECHO_MS: u32 = 500;

/// A check without a measurement.
pub fn check(name: &str, verdict: TestVerdict, detail: impl Into<String>) -> TestCheck {
    TestCheck { name: name.to_owned(), verdict, value: None, detail: detail.into() }
}

fn at_most(name: &str, value: Option<f64>, limit: f64, unit: &str) -> TestCheck {
    let value = value.map(|value| (value * 10.0).round() / 10.0);
    let (verdict, detail) = match value {
        Some(value) if value <= limit => (Passed, format!("{value} {unit}")),
        Some(value) => (Failed, format!("{value} {unit}; the limit is {limit} {unit}")),
        None => (Unconfirmed, "not measured, for lack of RTCP reports or audio".to_owned()),
    };
    TestCheck { value, ..check(name, verdict, detail) }
}

/// The checks of a network path. Each pair has the incoming direction first.
#[must_use]
pub fn network(
    loss_percent: [Option<f64>; 2],
    jitter_ms: [Option<f64>; 2],
    round_trip_ms: Option<f64>,
) -> [TestCheck; 5] {
    [
        at_most("loss in", loss_percent[0], MAX_LOSS_PERCENT, "%"),
        at_most("loss out", loss_percent[1], MAX_LOSS_PERCENT, "%"),
        at_most("jitter in", jitter_ms[0], MAX_JITTER_MS, "ms"),
        at_most("jitter out", jitter_ms[1], MAX_JITTER_MS, "ms"),
        at_most("round trip", round_trip_ms, MAX_ROUND_TRIP_MS, "ms"),
    ]
}

/// Whether the call was answered. `reason` explains a rejection.
#[must_use]
pub fn answer(outcome: &Outcome, reason: Option<&str>) -> TestCheck {
    let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
    let (verdict, detail) = match (outcome.answer_ms, outcome.sip_code) {
        (Some(ms), _) => (Passed, format!("after {ms} ms, with a PDD of {} ms", outcome.pdd_ms.unwrap_or(ms))),
        (None, Some(487)) => (Failed, "no answer in time; cancelled".to_owned()),
        (None, Some(code)) => (Failed, format!("rejected with {code}{reason}")),
        (None, None) => (Failed, "no response".to_owned()),
    };
    check("answer", verdict, detail)
}

/// The checks of an answered call's audio and digits, always in the same order.
#[must_use]
pub fn audio(measured: &Measurements) -> Vec<TestCheck> {
    let mut checks = vec![incoming(&measured.sound), outgoing(&measured.sound), continuity(measured)];
    checks.extend(network(measured.loss_percent, measured.jitter_ms, measured.round_trip_ms));
    checks.push(dtmf(measured));
    checks
}

fn incoming(audio: &TestAudio) -> TestCheck {
    let peak = audio.peak_dbov.map(|peak| format!(", peak {peak} dBov")).unwrap_or_default();
    let (verdict, detail) = match audio.incoming {
        IncomingAudio::Sound => (Passed, format!("sound: {} packets{peak}", audio.packets_received)),
        IncomingAudio::Silence => (Failed, format!("only silence: {} packets{peak}", audio.packets_received)),
        IncomingAudio::Nothing => (Failed, "no RTP arrived".to_owned()),
    };
    check("audio in", verdict, detail)
}

fn outgoing(audio: &TestAudio) -> TestCheck {
    let (verdict, evidence) = match audio.outgoing {
        OutgoingAudio::Echoed => (Passed, "our tone came back"),
        OutgoingAudio::Reported => (Passed, "the far end's RTCP confirms it"),
        OutgoingAudio::Missing => (Failed, "the far end's RTCP reports no stream"),
        OutgoingAudio::Unconfirmed => (Unconfirmed, "neither an echo nor RTCP came back"),
    };
    check("audio out", verdict, format!("{evidence}: {} packets sent", audio.packets_sent))
}

fn continuity(measured: &Measurements) -> TestCheck {
    let Measurements { gap_ms, pause_ms, echo_missing_ms: (missing_ms, period_ms), .. } = *measured;
    let (verdict, detail) = if measured.is_cut_short {
        (Failed, "the far end hung up before the test was over".to_owned())
    } else if gap_ms > MAX_AUDIO_GAP_MS || measured.sound.packets_received == 0 {
        (Failed, format!("the audio stopped for {gap_ms} ms"))
    } else if missing_ms > MAX_MISSING_ECHO_MS.max(period_ms / 10) {
        (Failed, format!("the echo lacks {missing_ms} of {period_ms} ms"))
    } else if pause_ms > MAX_AUDIO_GAP_MS {
        (Unconfirmed, format!("no RTP for {pause_ms} ms, which may be silence suppression"))
    } else {
        (Passed, format!("the longest gap was {gap_ms} ms"))
    };
    TestCheck { value: Some(gap_ms.into()), ..check("continuity", verdict, detail) }
}

fn dtmf(measured: &Measurements) -> TestCheck {
    let (verdict, detail) = match measured.digits.as_deref() {
        Some(TEST_DIGITS) => (Passed, format!("{TEST_DIGITS} came back")),
        Some("") => (Unconfirmed, format!("sent {TEST_DIGITS}, but none came back; some echo tests return only audio")),
        Some(other) => (Failed, format!("sent {TEST_DIGITS}, but {other} came back")),
        None if measured.has_events => (Unconfirmed, "RFC 4733 was negotiated; only an echo can confirm it".to_owned()),
        None => (Unconfirmed, "the far end does not accept RFC 4733 events".to_owned()),
    };
    check("DTMF", verdict, detail)
}
