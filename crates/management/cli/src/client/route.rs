//! `tandem route`: explains a routing decision.

use super::{Client, escape, rows, text_table};
use crate::client::ClientArgs;
use crate::output::print_line;
use anyhow::Context as _;
use clap::Args;
use serde_json::Value;
use std::path::PathBuf;
use std::process::ExitCode;

/// `tandem route TRUNK CALLED`
#[derive(Args)]
pub(crate) struct RouteArguments {
    /// The trunk or SIP user that places the call.
    trunk: String,
    /// The dialled number.
    called: String,
    /// The caller ID.
    #[arg(long, default_value = "", value_name = "NUMBER")]
    caller: String,
    /// The number in P-Asserted-Identity, if it differs from the caller ID.
    #[arg(long, value_name = "NUMBER")]
    asserted: Option<String>,
    /// Time of the call in RFC 3339; now by default.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Show the INVITE that each attempt would send, and the trunk rules that acted on it.
    #[arg(long)]
    invite: bool,
    /// A header of the caller's INVITE, as `Name: value`; may be repeated.
    #[arg(long, value_name = "HEADER", requires = "invite")]
    header: Vec<String>,
    /// The caller's SDP offer, or an empty file for none. By default it has the common audio codecs.
    #[arg(long, value_name = "FILE", requires = "invite")]
    sdp: Option<PathBuf>,
    /// How to reach the node.
    #[command(flatten)]
    pub reach: ClientArgs,
}

/// Queries the node and prints the explanation. Exits with 1 if the call would be rejected.
///
/// # Errors
/// Fails if the node is unreachable, or the trunk does not exist.
pub(crate) fn run(client: &Client, arguments: &RouteArguments) -> anyhow::Result<ExitCode> {
    let mut path = format!(
        "route?trunk={}&called={}&caller={}",
        escape(&arguments.trunk),
        escape(&arguments.called),
        escape(&arguments.caller)
    );
    if let Some(asserted) = &arguments.asserted {
        path.push_str(&format!("&asserted={}", escape(asserted)));
    }
    if let Some(at) = &arguments.at {
        path.push_str(&format!("&at={}", escape(at)));
    }
    if arguments.invite {
        path.push_str(&format!("&invite=true&headers={}", escape(&arguments.header.join("\n"))));
    }
    if let Some(file) = &arguments.sdp {
        let sdp = std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        path.push_str(&format!("&sdp={}", escape(&sdp)));
    }
    let answer = client.get(&path)?;
    let refused = answer.get("refused").is_some_and(|refused| !refused.is_null());
    let code = if refused { ExitCode::FAILURE } else { ExitCode::SUCCESS };
    if client.json {
        print_line(&answer.to_string());
        return Ok(code);
    }
    for step in answer.get("steps").and_then(Value::as_array).into_iter().flatten() {
        print_line(&text_table::cell(Some(step)));
    }
    if let Some(lrn) = answer.get("lrn").and_then(Value::as_str) {
        print_line(&format!("ported to {lrn}"));
    }
    if refused {
        print_line(&format!(
            "refused with {}: {}",
            text_table::cell(answer.get("sip_code")),
            text_table::cell(answer.get("refused"))
        ));
    }
    let attempts = answer.get("attempts").and_then(Value::as_array).cloned().unwrap_or_default();
    let mut shown = Vec::new();
    for (index, attempt) in attempts.iter().enumerate() {
        let part = |name: &str| text_table::cell(attempt.get(name));
        print_line(&format!(
            "{}. {} calls {} as {}, caller {} (plan {}, prefix {})",
            index + 1,
            part("target"),
            part("called"),
            part("called_out"),
            part("caller_out"),
            part("plan"),
            part("prefix")
        ));
        for charge in attempt.get("charges").and_then(Value::as_array).into_iter().flatten() {
            if shown.contains(&charge) {
                continue;
            }
            shown.push(charge);
            print_line(&charge_line(charge));
            super::tables::texts(charge, "reasons").iter().for_each(|reason| print_line(&format!("      {reason}")));
        }
        for (key, indent) in [("rules", "   "), ("invite", "      ")] {
            super::tables::texts(attempt, key).iter().for_each(|line| print_line(&format!("{indent}{line}")));
        }
    }
    let candidates = rows(answer, "candidates").unwrap_or_default();
    let columns =
        [("CANDIDATE", "what"), ("BY", "by"), ("KEPT", "kept"), ("COST", "cost"), ("PROFIT", "profit"), ("WHY", "why")];
    text_table::print(&columns, &candidates, "no candidate");
    Ok(code)
}

/// Describes one charge, indented below its attempt.
fn charge_line(charge: &Value) -> String {
    let [role, number, deck, prefix, rate, fee, currency, initial, next] =
        ["role", "number", "deck", "prefix", "rate", "connect_fee", "currency", "initial", "next"]
            .map(|name| text_table::cell(charge.get(name)));
    let account = charge.get("account").and_then(Value::as_str).map_or_else(String::new, |name| format!(" {name}"));
    let verb = if role.ends_with("vendor") { "is paid" } else { "pays" };
    let fee = if fee == "0" { String::new() } else { format!(" and {fee} per call") };
    let optional = |name: &str| charge.get(name).and_then(Value::as_str);
    let first = optional("first_rate").map_or_else(String::new, |rate| format!(", first increment at {rate}"));
    let short = optional("short_calls").map_or_else(String::new, |terms| format!(", {terms}"));
    let rounding = optional("rounding").map_or_else(String::new, |rounding| format!(", {rounding}"));
    format!(
        "   {role}{account} {verb} {rate} {currency} per minute{fee} for {number} \
         (deck {deck}, prefix {prefix}, increments {initial}/{next}{first}{short}{rounding})"
    )
}
