//! `tandem registrations trace`: prints the REGISTER transactions of a SIP user, trunk or address as they happen.

use super::ladder::print_message;
use super::{Client, escape, parse};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

const REGISTER_TRACE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// `tandem registrations trace NAME`
#[derive(Args)]
pub(crate) struct RegisterTraceArguments {
    /// The SIP user, the trunk, or the IP address of the peer.
    name: String,
    /// How long to wait for messages.
    #[arg(long, default_value_t = 120)]
    seconds: u32,
    /// Also write the messages to a pcap file.
    #[arg(long, value_name = "FILE")]
    pcap: Option<PathBuf>,
}

/// # Errors
/// The node is unreachable or rejects the request, or the file cannot be written.
pub(crate) fn run(client: &Client, arguments: &RegisterTraceArguments) -> anyhow::Result<ExitCode> {
    let RegisterTraceArguments { name, seconds, pcap } = arguments;
    let end = Instant::now() + Duration::from_secs(u64::from(*seconds));
    let resource = format!("registrations/{}/trace", escape(name));
    let mut steps = Vec::new();
    let mut printed = BTreeSet::new();
    for poll in 0_u64.. {
        let trace: api::RegistrationTrace = parse(&client.send("POST", &resource, &json!({}))?)?;
        if poll == 0 {
            remark(&format!("capturing the REGISTER messages of {name} for {seconds} s"));
            trace.missing.iter().for_each(|it| remark(&format!("{} does not capture: {}", it.node, it.why)));
        }
        for step in trace.steps.into_iter().filter(|step| printed.insert((step.node.clone(), step.unix_us))) {
            if client.json {
                print_line(&json!(step).to_string());
            } else {
                print_message(&api::TraceStep { leg: step.node.clone(), ..step.clone() });
            }
            steps.push(step);
        }
        // The file is complete whenever the command is interrupted.
        if let Some(path) = pcap {
            let (bytes, _) = api::pcap::write(&steps);
            std::fs::write(path, bytes).with_context(|| format!("{}: cannot be written", path.display()))?;
        }
        if Instant::now() >= end {
            break;
        }
        std::thread::sleep(REGISTER_TRACE_POLL_INTERVAL);
    }
    if steps.is_empty() {
        remark("no REGISTER was captured; make the device register, or trace its IP address in case its name is wrong");
    }
    Ok(ExitCode::SUCCESS)
}
