//! `tandem trunks test`: places a test call and prints its report.

use super::parse;
use super::{Client, escape, ladder};
use crate::output::{print_checks, print_line};
use api::{TestCall, TestCallReport, TestVerdict};
use clap::Args;
use serde_json::json;
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct TestCallArguments {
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
    #[arg(long, default_value_t = TestCall::DEFAULT_SECONDS, value_name = "SECONDS")]
    seconds: u32,
    /// How long to wait for the answer.
    #[arg(long, default_value_t = TestCall::DEFAULT_RING_SECONDS, value_name = "SECONDS")]
    ring: u32,
    /// Test only this gateway, or `registration`.
    #[arg(long, value_name = "ADDRESS")]
    gateway: Option<String>,
    /// Exit with 1 also if a check is unconfirmed.
    #[arg(long)]
    strict: bool,
}

/// Places the calls. The exit code is 1 if a check has failed.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, arguments: &TestCallArguments) -> anyhow::Result<ExitCode> {
    let TestCallArguments { name, number, caller, seconds, ring, gateway, strict } = arguments;
    let mut body = json!({ "number": number, "caller": caller, "seconds": seconds, "ring_seconds": ring });
    // An older node rejects the key.
    if let Some(gateway) = gateway {
        body["gateway"] = json!(gateway);
    }
    let answer = client.send("POST", &format!("trunks/{}/test", escape(name)), &body)?;
    let report: TestCallReport = parse(&answer)?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        if let Some(call) = &report.call {
            ladder::draw(call);
            print_line("");
        }
        for result in &report.gateways {
            print_line(&format!("gateway      {}", result.gateway));
            print_checks(&result.checks);
            print_line("");
        }
        print_line(match report.verdict {
            TestVerdict::Passed => "result       passed",
            TestVerdict::Unconfirmed if report.passed => {
                "result       unconfirmed  nothing failed, but some checks had no evidence"
            }
            TestVerdict::Unconfirmed | TestVerdict::Failed => "result       failed",
        });
    }
    let is_success = if *strict { report.verdict == TestVerdict::Passed } else { report.passed };
    Ok(if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
