//! `tandem route`: explains a routing decision.

use super::parse;
use super::text_table::cell_of;
use super::{Client, escape, text_table};
use crate::client::ClientArgs;
use crate::output::print_line;
use anyhow::Context as _;
use clap::Args;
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
    /// A header of the caller's INVITE, as `Name: value`, for decisions by lookups and for `--invite`; may be repeated.
    #[arg(long, value_name = "HEADER")]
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
        path.push_str("&invite=true");
    }
    if !arguments.header.is_empty() {
        path.push_str(&format!("&headers={}", escape(&arguments.header.join("\n"))));
    }
    if let Some(file) = &arguments.sdp {
        let sdp = std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        path.push_str(&format!("&sdp={}", escape(&sdp)));
    }
    let answer = client.get(&path)?;
    let route: api::Route = parse(&answer)?;
    let code = if route.refused.is_some() { ExitCode::FAILURE } else { ExitCode::SUCCESS };
    if client.json {
        print_line(&answer.to_string());
        return Ok(code);
    }
    route.steps.iter().for_each(|step| print_line(&cell_of(step)));
    if let Some(lrn) = &route.lrn {
        print_line(&format!("ported to {lrn}"));
    }
    if let Some(reason) = &route.refused {
        print_line(&format!("refused with {}: {}", cell_of(route.sip_code), cell_of(reason)));
    }
    let mut shown = Vec::new();
    for (index, attempt) in route.attempts.iter().enumerate() {
        print_line(&format!(
            "{}. {} calls {} as {}, caller {} (plan {}, prefix {})",
            index + 1,
            cell_of(&attempt.target),
            cell_of(&attempt.called),
            cell_of(&attempt.called_out),
            cell_of(&attempt.caller_out),
            cell_of(&attempt.plan),
            cell_of(&attempt.prefix)
        ));
        for charge in &attempt.charges {
            if shown.contains(&charge) {
                continue;
            }
            shown.push(charge);
            print_line(&charge_line(charge));
            charge.reasons.iter().for_each(|reason| print_line(&format!("      {reason}")));
        }
        for (lines, indent) in [(&attempt.rules, "   "), (&attempt.invite, "      ")] {
            lines.iter().for_each(|line| print_line(&format!("{indent}{line}")));
        }
    }
    let columns =
        [("CANDIDATE", "what"), ("BY", "by"), ("KEPT", "kept"), ("COST", "cost"), ("PROFIT", "profit"), ("WHY", "why")];
    text_table::print(&columns, &route.candidates, "no candidate");
    Ok(code)
}

/// Describes one charge, indented below its attempt.
fn charge_line(charge: &api::Charge) -> String {
    let api::Charge { role, deck, rate, connect_fee: fee, currency, initial, next, .. } = charge;
    let [number, prefix] = [&charge.number, &charge.prefix].map(cell_of);
    let account = charge.account.as_ref().map_or_else(String::new, |name| format!(" {name}"));
    let verb = if role.ends_with("vendor") { "is paid" } else { "pays" };
    let fee = if fee == "0" { String::new() } else { format!(" and {fee} per call") };
    let first = charge.first_rate.as_ref().map_or_else(String::new, |rate| format!(", first increment at {rate}"));
    let short = charge.short_calls.as_ref().map_or_else(String::new, |terms| format!(", {terms}"));
    let rounding = charge.rounding.as_ref().map_or_else(String::new, |rounding| format!(", {rounding}"));
    format!(
        "   {role}{account} {verb} {rate} {currency} per minute{fee} for {number} \
         (deck {deck}, prefix {prefix}, increments {initial}/{next}{first}{short}{rounding})"
    )
}
