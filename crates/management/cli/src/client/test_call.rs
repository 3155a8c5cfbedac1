//! `tandem trunks test`: places a test call and prints its report.

use super::{Client, escape, ladder};
use crate::output::print_line;
use anyhow::Context as _;
use api::{IncomingAudio, OutgoingAudio, TestAudio, TestCall, TestCallReport};
use clap::Args;
use serde_json::json;
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct Arguments {
    /// The trunk. It may be disabled.
    #[arg(value_name = "NAME")]
    name: String,
    /// The international number to call, ideally an echo test.
    #[arg(value_name = "NUMBER")]
    number: String,
    /// The caller ID. Without it the call is anonymous.
    #[arg(long, value_name = "NUMBER")]
    caller: Option<String>,
    /// How long to exchange audio after the answer.
    #[arg(long, default_value_t = TestCall::SECONDS, value_name = "SECONDS")]
    seconds: u32,
    /// How long to wait for the answer.
    #[arg(long, default_value_t = TestCall::RING_SECONDS, value_name = "SECONDS")]
    ring: u32,
}

/// Places the call. The exit code is 1 unless the test is passed.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let Arguments { name, number, caller, seconds, ring } = arguments;
    let body = json!({ "number": number, "caller": caller, "seconds": seconds, "ring_seconds": ring });
    let answer = client.send("POST", &format!("trunks/{}/test", escape(name)), &body)?;
    let report: TestCallReport =
        serde_json::from_value(answer.clone()).context("failed to parse the node's response")?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        if let Some(call) = &report.call {
            ladder::draw(call);
            print_line("");
        }
        describe(&report).iter().for_each(|(label, text)| print_line(&format!("{label:<11}{text}")));
    }
    Ok(if report.passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn describe(report: &TestCallReport) -> Vec<(&'static str, String)> {
    let reason = report.call.as_ref().and_then(|call| call.reason.as_ref()).map(|reason| format!(" ({reason})"));
    let answer = match (report.answer_ms, report.sip_code) {
        (Some(ms), _) => format!("after {ms} ms"),
        (None, Some(487) | None) => "none; cancelled".to_owned(),
        (None, Some(code)) => format!("none; rejected with {code}{}", reason.unwrap_or_default()),
    };
    let mut lines = vec![("PDD", report.pdd_ms.map_or_else(|| "no ringing".to_owned(), |ms| format!("{ms} ms")))];
    lines.push(("answer", answer));
    lines.extend(report.audio.iter().flat_map(|audio| [("audio in", incoming(audio)), ("audio out", outgoing(audio))]));
    lines.push(("result", if report.passed { "passed" } else { "failed" }.to_owned()));
    lines
}

fn incoming(audio: &TestAudio) -> String {
    let (packets, peak) = (audio.packets_received, audio.peak_dbov.map(|peak| format!(", peak {peak} dBov")));
    match audio.incoming {
        IncomingAudio::Sound => format!("sound: {packets} packets{}", peak.unwrap_or_default()),
        IncomingAudio::Silence => format!("only silence: {packets} packets{}", peak.unwrap_or_default()),
        IncomingAudio::Nothing => "no RTP arrived".to_owned(),
    }
}

fn outgoing(audio: &TestAudio) -> String {
    let verdict = match audio.outgoing {
        OutgoingAudio::Echoed => "our tone came back",
        OutgoingAudio::Reported => "the far end's RTCP confirms it",
        OutgoingAudio::Missing => "the far end's RTCP reports no stream",
        OutgoingAudio::Unconfirmed => "not confirmed, for lack of an echo or RTCP",
    };
    let lost = audio.reported_lost.map(|lost| format!(", {lost} lost")).unwrap_or_default();
    format!("{verdict}: {} packets sent{lost}", audio.packets_sent)
}
