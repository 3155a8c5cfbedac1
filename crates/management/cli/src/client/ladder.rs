//! `tandem calls show`: a call's SIP trace as a ladder diagram, JSON or a pcap file.

mod drawing;
mod row;

use super::text_table::{harmless, terminal};
use super::{Client, escape};
use crate::output::{print_line, print_styled};
use anyhow::{Context as _, bail};
use clap::Args;
pub(crate) use drawing::{LadderDiagram, wrapped};
use row::ColourMode;
pub(crate) use row::{Colour, StyledLine};
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Output width if standard output is not a terminal.
const DEFAULT_LADDER_WIDTH: usize = 80;

/// `tandem calls show ID`
#[derive(Args)]
pub(crate) struct ShowCallArguments {
    /// The call ID, as shown by `tandem calls`.
    id: String,
    /// Also print each SIP message in full. Requires the scope `calls` or `records`.
    #[arg(long)]
    messages: bool,
    /// Write the SIP messages to a pcap file. Requires the scope `calls` or `records`.
    #[arg(long, value_name = "FILE")]
    pcap: Option<PathBuf>,
}

/// `tandem calls show ID`
///
/// # Errors
/// Fails if the node cannot be reached, there is no such call, or the file cannot be written.
pub(crate) fn show(client: &Client, asked: &ShowCallArguments) -> anyhow::Result<ExitCode> {
    let ShowCallArguments { id, messages, pcap } = asked;
    let with = if *messages || pcap.is_some() { "?messages=true" } else { "" };
    let answer = client.get(&format!("{}{with}", resource(id)))?;
    if let Some(path) = pcap {
        return capture(client, &read(answer)?, path);
    }
    if client.json {
        print_line(&answer.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    let call = read(answer)?;
    draw(&call);
    if *messages {
        call.ladder.iter().for_each(print_message);
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the ladder diagram of a call.
pub(super) fn draw(call: &api::Call) {
    let width = Some(terminal()).filter(|width| *width < usize::MAX).unwrap_or(DEFAULT_LADDER_WIDTH);
    let paint =
        ColourMode::new(std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|no| no.is_empty()));
    LadderDiagram::new(call, width).rows().iter().for_each(|row| print_styled(&paint.text(row)));
}

/// Fetches a live or ended call with its SIP trace, merged from all nodes involved, without message text.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request, or no node still has the call.
pub(crate) fn fetch(client: &Client, id: &str) -> anyhow::Result<api::Call> {
    read(client.get(&resource(id))?)
}

fn resource(id: &str) -> String {
    format!("calls/{}", escape(id))
}

fn read(answer: Value) -> anyhow::Result<api::Call> {
    serde_json::from_value(answer)
        .context("failed to parse the node's response as a call; check that the node runs the same release")
}

/// Writes the messages of a call to a file.
fn capture(client: &Client, call: &api::Call, path: &Path) -> anyhow::Result<ExitCode> {
    let (bytes, count) = api::pcap::write(&call.ladder);
    if count == 0 {
        bail!("no SIP messages of `{}` are stored; see [ladder] in node.toml", call.id);
    }
    std::fs::write(path, bytes).with_context(|| format!("{}: cannot be written", path.display()))?;
    if client.json {
        print_line(&json!({ "file": path.display().to_string(), "packets": count }).to_string());
    } else {
        print_line(&format!("{}: {count} packets", path.display()));
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints one message in full.
pub(super) fn print_message(step: &api::TraceStep) {
    if step.way == "note" {
        return;
    }
    let [local, remote, transport] =
        [&step.local, &step.remote, &step.transport].map(|part| part.as_deref().unwrap_or("-"));
    let (from, to) = if step.way == "in" { (remote, local) } else { (local, remote) };
    print_line("");
    print_line(&format!("{} {} {transport} {from} > {to}, {} bytes", step.at, step.leg, step.length));
    match (&step.message, &step.message_base64) {
        (Some(text), _) => text.lines().for_each(|line| print_line(format!("    {}", harmless(line)).trim_end())),
        (None, Some(text)) => print_line(&format!("    (binary, in base64) {text}")),
        (None, None) => print_line("    (not kept)"),
    }
}
