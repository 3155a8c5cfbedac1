//! `tandem cluster resolve`: keeps one of several diverged histories.

use super::{Client, text_table, who};
use crate::output::print_line;
use serde_json::json;
use std::process::ExitCode;

const PAYMENT_COLUMNS: [text_table::Column; 5] = [
    ("ACCOUNT", "account"),
    ("REFERENCE", "reference"),
    ("AMOUNT", "amount"),
    ("AT", "at"),
    ("CORRECTION", "correction"),
];
const INVOICE_COLUMNS: [text_table::Column; 2] = [("NUMBER", "number"), ("ACCOUNT", "account")];
const CHARGE_COLUMNS: [text_table::Column; 2] = [("ACCOUNT", "account"), ("AMOUNT", "amount")];
const BALANCE_COLUMNS: [text_table::Column; 3] = [("ACCOUNT", "account"), ("KEPT", "kept"), ("OTHER", "other")];

/// # Errors
/// Fails if the node is unreachable, is not `keep`, has no conflict, or reaches too few other nodes.
pub(crate) fn resolve(client: &Client, keep: String, dry_run: bool) -> anyhow::Result<ExitCode> {
    let request = api::ResolveRequest { keep, dry_run, who: who() };
    let response = client.send("POST", "cluster/resolve", &json!(request))?;
    let Some(resolution) = client.unless_json::<api::Resolution>(&response)? else { return Ok(ExitCode::SUCCESS) };
    let keep = &resolution.keep;
    for other in &resolution.others {
        print_history(keep, other);
    }
    for node in &resolution.missing {
        print_line(&format!("{node} does not answer; if it returns with another history, run this command again"));
    }
    if dry_run {
        print_line("dry run: nothing was changed");
    } else {
        print_line(&format!("all nodes continue with the history of {keep}; enter again what you need of the above"));
        print_line(&format!("{keep} is now the leader and a voter; `tandem cluster status` shows the other voters"));
    }
    Ok(ExitCode::SUCCESS)
}

fn print_history(keep: &str, other: &api::ReplacedHistory) {
    let node = &other.node;
    print_line(&format!("changes on {node} that {keep} lacks:"));
    for revision in &other.revisions {
        let api::ReplacedRevision { revision: number, at, who, comment, rows, changes } = revision;
        let author = if who.is_empty() { String::new() } else { format!(" by {who}") };
        let reason = if comment.is_empty() { String::new() } else { format!(": {comment}") };
        print_line(&format!("revision {number} at {at}{author}{reason}"));
        for line in changes {
            print_line(&format!("  {line}"));
        }
        if changes.is_empty() && *rows > 0 {
            print_line(&format!("  {rows} rows, not shown"));
        }
    }
    if other.revisions.is_empty() {
        print_line("none");
    }
    print_line(&format!("\npayments on {node} that {keep} lacks:"));
    text_table::print(&PAYMENT_COLUMNS, &other.payments, "none");
    if !other.invoices.is_empty() {
        print_line(&format!("\ninvoices on {node} that {keep} lacks:"));
        text_table::print(&INVOICE_COLUMNS, &other.invoices, "none");
    }
    print_line(&format!("\ncalls charged on {node} that {keep} lacks:"));
    match &other.call_charges {
        Some(charges) => text_table::print(&CHARGE_COLUMNS, charges, "none"),
        None => print_line("no longer known; compare each account's balance with its statement"),
    }
    print_line(&format!("\nbalances that differ between {keep} and {node}:"));
    text_table::print(&BALANCE_COLUMNS, &other.balances, "none");
    if let Some(path) = &other.saved_in {
        print_line(&format!("\n{node} has saved its tables and balances in {path}"));
    }
    print_line("");
}
