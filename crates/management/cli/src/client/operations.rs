//! The operator's interventions: `tandem accounts suspend`, `tandem trunks disable`, `tandem calls hangup` and their
//! relatives.

use super::parse;
use super::{Client, escape, test_call, who};
use crate::output::{print_line, remark};
use api::{HungUp, Operation};
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};
use std::process::ExitCode;

/// The row to change, and the reason.
#[derive(Args)]
pub(crate) struct InterventionTarget {
    /// Its name.
    #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, value_name = "TEXT")]
    comment: Option<String>,
}

/// The subcommands of `tandem accounts` that affect calls.
#[derive(Subcommand)]
pub(crate) enum AccountAction {
    /// Reject all calls from and to an account, except emergency calls.
    Suspend {
        #[command(flatten)]
        account: InterventionTarget,
        /// Also end the account's calls.
        #[arg(long)]
        hangup: bool,
    },
    /// End the suspension of an account.
    Resume(InterventionTarget),
    /// Send calls to all DIDs of an account to one destination.
    Divert {
        #[command(flatten)]
        account: InterventionTarget,
        /// A phone number with its `+`, or a destination such as `trunk:NAME`.
        #[arg(value_name = "DESTINATION")]
        to: String,
    },
    /// End the diversion of an account's DIDs.
    Undivert(InterventionTarget),
}

/// The subcommands of `tandem trunks`.
#[derive(Subcommand)]
pub(crate) enum TrunkAction {
    /// Take a trunk out of all routing. Its calls continue.
    Disable {
        #[command(flatten)]
        trunk: InterventionTarget,
        /// Return it to service after this time, such as 30m, 2h or 1d.
        #[arg(long = "for", value_name = "DURATION")]
        span: Option<String>,
        /// Return it to service at this time, in RFC 3339.
        #[arg(long, value_name = "TIME", conflicts_with = "span")]
        until: Option<String>,
    },
    /// Return a disabled trunk to service.
    Enable(InterventionTarget),
    /// List the source addresses that customers have added and that are not approved.
    Addresses,
    /// Approve source addresses that a customer has added to its trunk.
    Approve(AddressApprovalArguments),
    /// Remove source addresses that a customer has added to its trunk.
    Reject(AddressApprovalArguments),
    /// Place a test call through each gateway of a trunk, and check audio, DTMF and caller ID.
    Test(test_call::TestCallArguments),
}

/// The addresses to approve or reject.
#[derive(Args)]
pub(crate) struct AddressApprovalArguments {
    #[command(flatten)]
    trunk: InterventionTarget,
    /// The addresses, as shown by `tandem trunks addresses`.
    #[arg(value_name = "ADDRESS", required = true)]
    addresses: Vec<String>,
}

/// The calls to hang up.
#[derive(Args)]
#[command(group = ArgGroup::new("which").args(["id", "trunk", "account", "prefix"]).required(true).multiple(true))]
pub(crate) struct HangupArguments {
    /// The call ID, as shown by `tandem calls`.
    #[arg(conflicts_with_all = ["trunk", "account", "prefix", "dry_run"])]
    id: Option<String>,
    /// Hang up every call from or to this trunk.
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), value_name = "NAME")]
    trunk: Option<String>,
    /// Hang up every call from or to this account, or paid by it.
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), value_name = "NAME")]
    account: Option<String>,
    /// Hang up every call to an international number that begins with these digits.
    #[arg(long, value_name = "DIGITS")]
    prefix: Option<String>,
    /// Only count the calls.
    #[arg(long)]
    dry_run: bool,
}

/// Runs a subcommand of `tandem accounts`.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn on_account(client: &Client, action: &AccountAction) -> anyhow::Result<ExitCode> {
    let (account, verb, body, result) = match action {
        AccountAction::Suspend { account, hangup } => {
            (account, "suspend", json!({ "hangup": hangup }), "is suspended; emergency calls still work".to_owned())
        }
        AccountAction::Resume(account) => (account, "resume", json!({}), "is in service".to_owned()),
        AccountAction::Divert { account, to } => {
            (account, "divert", json!({ "to": to }), format!("is diverted to {to}"))
        }
        AccountAction::Undivert(account) => (account, "undivert", json!({}), "is not diverted".to_owned()),
    };
    intervene(client, ("account", account), verb, body, &result)
}

/// Runs a subcommand of `tandem trunks`.
///
/// # Errors
/// The node is unreachable or rejects the request.
pub(crate) fn on_trunk(client: &Client, action: &TrunkAction) -> anyhow::Result<ExitCode> {
    let decide = |AddressApprovalArguments { trunk, addresses }: &AddressApprovalArguments, verb: &str, state: &str| {
        let result = format!("{state} calls from {}", addresses.join(", "));
        intervene(client, ("trunk", trunk), verb, json!({ "addresses": addresses }), &result)
    };
    match action {
        TrunkAction::Disable { trunk, span, until } => {
            let end = span.as_ref().map(|span| format!(" for {span}"));
            let end = end.or_else(|| until.as_ref().map(|until| format!(" until {until}"))).unwrap_or_default();
            let body = json!({ "until": span.as_ref().or(until.as_ref()) });
            intervene(client, ("trunk", trunk), "disable", body, &format!("is disabled{end}"))
        }
        TrunkAction::Enable(trunk) => intervene(client, ("trunk", trunk), "enable", json!({}), "is in service"),
        TrunkAction::Addresses => super::lists::customer_addresses(client),
        TrunkAction::Approve(decided) => decide(decided, "approve", "accepts"),
        TrunkAction::Reject(decided) => decide(decided, "reject", "does not accept"),
        TrunkAction::Test(arguments) => test_call::run(client, arguments),
    }
}

/// Posts `body` to the `verb` of a row, and prints the row's new state, `result`.
fn intervene(
    client: &Client,
    (kind, InterventionTarget { name, comment }): (&str, &InterventionTarget),
    verb: &str,
    mut body: Value,
    result: &str,
) -> anyhow::Result<ExitCode> {
    (body["who"], body["comment"]) = (json!(who()), json!(comment));
    let answer = client.send("POST", &format!("{kind}s/{}/{verb}", escape(name)), &body)?;
    let Operation { revision, changes, warnings, hangup } = parse(&answer)?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        let change = if changes.is_empty() { "nothing changed".to_owned() } else { format!("revision {revision}") };
        print_line(&format!("{kind} {name} {result} ({change})"));
        hangup
            .iter()
            .flat_map(|calls| describe(calls, &format!("of {name} are being ended")))
            .for_each(|line| print_line(&line));
        warnings.iter().for_each(|warning| remark(&format!("warning: {warning}")));
    }
    Ok(hangup.as_ref().map_or(ExitCode::SUCCESS, exit_code))
}

/// `tandem calls hangup`
///
/// # Errors
/// The node is unreachable or rejects the request, or there is no such call.
pub(crate) fn hangup(client: &Client, which: &HangupArguments) -> anyhow::Result<ExitCode> {
    let HangupArguments { id, trunk, account, prefix, dry_run } = which;
    if let Some(id) = id {
        client.delete(&format!("calls/{}", escape(id)))?;
        print_line(&format!("{id} is being ended"));
        return Ok(ExitCode::SUCCESS);
    }
    let body = json!({ "trunk": trunk, "account": account, "prefix": prefix, "dry_run": dry_run });
    let answer = client.send("POST", "calls/hangup", &body)?;
    let calls: HungUp = parse(&answer)?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        let parties = trunk.iter().chain(account).map(|name| format!("of {name} "));
        let which: String = parties.chain(prefix.iter().map(|prefix| format!("to {prefix} "))).collect();
        let outcome = if *dry_run { "would be ended" } else { "are being ended" };
        describe(&calls, &format!("{which}{outcome}")).iter().for_each(|line| print_line(line));
    }
    Ok(exit_code(&calls))
}

fn describe(calls: &HungUp, outcome: &str) -> Vec<String> {
    let HungUp { ended, emergency, failed, missing } = calls;
    let mut lines = vec![format!("{} call(s) {outcome}", ended.len())];
    lines.extend((*emergency > 0).then(|| format!("{emergency} emergency call(s) continue")));
    lines.extend((*failed > 0).then(|| format!("{failed} more call(s) may still be up; run the command again")));
    lines.extend(
        missing.iter().map(|one| format!("no answer from {} ({}): its calls may still be up", one.node, one.why)),
    );
    lines
}

/// Failure if some calls may still be up.
fn exit_code(calls: &HungUp) -> ExitCode {
    if calls.failed == 0 && calls.missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
