//! `tandem invoices`, `tandem rerate` and `tandem accounts statement`.

use super::lists::{self, RowLimit};
use super::text_table::{self, Column, cell};
use super::{Client, escape, rows};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::process::ExitCode;

/// `tandem invoices`
#[derive(Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    action: Option<Action>,
    /// Only this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Continue the listing that printed this cursor.
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    #[command(flatten)]
    most: RowLimit,
}

#[derive(Subcommand)]
enum Action {
    /// Close a period and issue its invoices. Repeating it has no effect.
    Close {
        /// A month, a day or a range, such as 2026-12 or 2026-12-01..2026-12-15.
        #[arg(value_name = "PERIOD")]
        period: String,
        /// Only this account.
        #[arg(long, value_name = "NAME")]
        account: Option<String>,
        /// Only show what would be issued.
        #[arg(long)]
        dry_run: bool,
    },
    /// Show an invoice or credit note.
    Show {
        /// Its number, such as INV-000042.
        number: String,
        /// Print it as an HTML page.
        #[arg(long)]
        html: bool,
        /// Print its itemised calls as CSV.
        #[arg(long, conflicts_with = "html")]
        calls: bool,
    },
}

/// `tandem rerate`
#[derive(Args)]
pub(crate) struct RerateArguments {
    /// A month, a day or a range, such as 2026-12 or 2026-12-01..2026-12-15.
    period: String,
    /// Only this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Rate the account's outbound calls by this deck instead of its current one.
    #[arg(long, value_name = "NAME", requires = "account")]
    deck: Option<String>,
    /// Post the difference, with this explanation for the customer.
    #[arg(long, value_name = "REASON")]
    post: Option<String>,
}

const INVOICES: [Column; 8] = [
    ("NUMBER", "number"),
    ("KIND", "kind"),
    ("ACCOUNT", "account"),
    ("DATE", "date"),
    ("FROM", "from"),
    ("THROUGH", "through"),
    ("TOTAL", "total"),
    ("CURRENCY", "currency"),
];
const CLOSED: [Column; 7] = [
    ("ACCOUNT", "account"),
    ("RESULT", "result"),
    ("NUMBER", "number"),
    ("FROM", "from"),
    ("THROUGH", "through"),
    ("TOTAL", "total"),
    ("CURRENCY", "currency"),
];
const LINES: [Column; 3] = [("DESCRIPTION", "description"), ("CALLS", "calls"), ("AMOUNT", "amount")];
const RERATED: [Column; 7] = [
    ("ACCOUNT", "account"),
    ("CALLS", "calls"),
    ("CHANGED", "changed"),
    ("DIFFERENCE", "difference"),
    ("CURRENCY", "currency"),
    ("AS", "posts"),
    ("POSTED", "posted"),
];
const DESTINATIONS: [Column; 4] =
    [("DESTINATION", "description"), ("CALLS", "calls"), ("CHARGED", "charged"), ("RERATED", "rerated")];
const STATEMENT: [(&str, &str); 9] = [
    ("Opening balance", "opening_balance"),
    ("Calls", "calls"),
    ("Fees", "fees"),
    ("Bundle credits", "bundle_credits"),
    ("Adjustments", "adjustments"),
    ("Tax", "tax"),
    ("Rounding", "rounding"),
    ("Payments", "payments"),
    ("Closing balance", "closing_balance"),
];

/// Lists, issues or shows invoices.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn run(client: &Client, Arguments { action, account, after, most }: Arguments) -> anyhow::Result<ExitCode> {
    match action {
        None => {
            let mut path = format!("invoices?limit={}", most.limit());
            for (key, value) in [("account", account), ("after", after)] {
                path.extend(value.iter().map(|value| format!("&{key}={}", escape(value))));
            }
            lists::list(client, &path, &INVOICES, "no invoice", |_| {})
        }
        Some(Action::Close { period, account: named, dry_run }) => {
            close(client, &api::ClosePeriod { period, account: named.or(account), dry_run })
        }
        Some(Action::Show { number, html, calls }) if html || calls => {
            let path = format!("invoices/{}/{}", escape(&number), if html { "html" } else { "calls" });
            std::io::copy(&mut client.download(&path)?, &mut std::io::stdout()).context("the output is incomplete")?;
            Ok(ExitCode::SUCCESS)
        }
        Some(Action::Show { number, .. }) => {
            let invoice = client.get(&format!("invoices/{}", escape(&number)))?;
            if client.json {
                print_line(&invoice.to_string());
            } else {
                text_table::print(&INVOICES, std::slice::from_ref(&invoice), "");
                for corrected in invoice["corrects"].as_array().into_iter().flatten() {
                    print_line(&format!("corrects {}", cell(Some(corrected))));
                }
                print_lines(&invoice);
            }
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn print_lines(invoice: &Value) {
    let mut lines = invoice["lines"].as_array().cloned().unwrap_or_default();
    let tax = format!("{} {} %", cell(invoice.get("tax_name")), cell(invoice.get("tax_percent")));
    let sums = [("Net", "net"), (tax.as_str(), "tax"), ("Total", "total")];
    lines.extend(sums.map(|(description, key)| json!({ "description": description, "amount": invoice[key] })));
    print_line("");
    text_table::print(&LINES, &lines, "");
}

fn close(client: &Client, request: &api::ClosePeriod) -> anyhow::Result<ExitCode> {
    let answer = client.send("POST", "invoices", &serde_json::to_value(request)?)?;
    let accounts = flattened(&answer, "invoice")?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        text_table::print(&CLOSED, &accounts, "no account has a `seller` in its [account.invoice]");
        accounts.iter().filter(|row| row["lines"].get(0).is_some()).for_each(print_lines);
    }
    for row in &accounts {
        warn_unless_zero(row, &row["summary"]["not_itemised"], "of the balance is for calls without a stored CDR");
    }
    Ok(report_failures(&accounts))
}

/// Shows or posts the difference between a period's charges and the current decks.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn rerate(
    client: &Client,
    RerateArguments { period, account, deck, post }: RerateArguments,
) -> anyhow::Result<ExitCode> {
    let request = api::Rerate { period, account, deck, post: post.is_some(), reason: post.unwrap_or_default() };
    let answer = client.send("POST", "rerate", &serde_json::to_value(&request)?)?;
    let mut accounts = flattened(&answer, "result")?;
    if client.json {
        print_line(&answer.to_string());
        return Ok(report_failures(&accounts));
    }
    for row in accounts.iter_mut().filter(|row| row["credit_note"].is_string()) {
        row["posted"] = row["credit_note"].clone();
    }
    text_table::print(&RERATED, &accounts, "no account has calls in the period");
    if let [only] = &accounts[..]
        && let Some(destinations) = only["destinations"].as_array().filter(|list| !list.is_empty())
    {
        print_line("");
        text_table::print(&DESTINATIONS, destinations, "");
    }
    for row in &accounts {
        warn_unless_zero(
            row,
            &row["unrated"],
            "calls keep their amount: the deck has no rate, or their number is masked or erased",
        );
        warn_unless_zero(
            row,
            &row["unpriced"],
            "answered outbound calls had no price when they were made, and stay free",
        );
        warn_unless_zero(row, &row["in_bundles"], "of the change is within bundles and is not posted");
        warn_unless_zero(row, &row["already_posted"], "of the change was posted earlier");
        warn_unless_zero(
            row,
            &row["skipped_days"],
            "is skipped, because CDRs have expired or been masked since its last re-rating",
        );
    }
    if !request.post && accounts.iter().any(|row| row["posts"].is_string()) {
        print_line("nothing has changed; to post the difference, add --post REASON");
    }
    Ok(report_failures(&accounts))
}

/// Shows an account's statement.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn statement(client: &Client, name: &str, period: &str) -> anyhow::Result<ExitCode> {
    let answer = client.get(&format!("accounts/{}/statement?period={}", escape(name), escape(period)))?;
    if client.json {
        print_line(&answer.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    let [from, through, zone, currency] = ["from", "through", "timezone", "currency"].map(|key| cell(answer.get(key)));
    print_line(&format!("{name}, {from} to {through} ({zone}), in {currency}"));
    let mut lines = STATEMENT.map(|(description, key)| json!({ "description": description, "amount": answer[key] }));
    lines[1]["calls"] = answer["call_count"].clone();
    text_table::print(&LINES, &lines, "");
    if answer["complete"] != true {
        print_line("the period has not ended, or some of its CDRs are not stored yet or were lost");
    }
    Ok(ExitCode::SUCCESS)
}

/// The rows of `accounts`, each with the fields of its object `inner`.
fn flattened(answer: &Value, inner: &str) -> anyhow::Result<Vec<Value>> {
    let mut accounts = rows(answer.clone(), "accounts")?;
    for row in &mut accounts {
        for (key, value) in row[inner].as_object().cloned().unwrap_or_default() {
            row[key] = value;
        }
    }
    Ok(accounts)
}

fn warn_unless_zero(row: &Value, figure: &Value, what: &str) {
    let figure = cell(Some(figure));
    if figure.contains(|sign| ('1'..='9').contains(&sign)) {
        remark(&format!("{}: {figure} {what}", cell(row.get("account"))));
    }
}

fn report_failures(accounts: &[Value]) -> ExitCode {
    let mut status = ExitCode::SUCCESS;
    for row in accounts.iter().filter(|row| row["error"].is_string()) {
        remark(&format!("{}: {}", cell(row.get("account")), row["error"].as_str().unwrap_or_default()));
        status = ExitCode::FAILURE;
    }
    status
}
