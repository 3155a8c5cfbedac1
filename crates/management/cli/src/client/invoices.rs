//! `tandem invoices`, `tandem rerate`, `tandem accounts statement` and `tandem accounts charge`.

use super::lists::{self, RowLimit};
use super::parse;
use super::text_table::cell_of;
use super::text_table::with_cells;
use super::text_table::{self, Column};
use super::{Client, escape};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use invoicing::Invoice;
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::process::ExitCode;

/// `tandem invoices`
#[derive(Args)]
pub(crate) struct InvoicesArguments {
    #[command(subcommand)]
    action: Option<InvoicesCommand>,
    /// Only this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Only those with this status.
    #[arg(long, value_name = "STATUS", value_parser = ["open", "overdue", "paid", "cancelled", "credited"])]
    status: Option<String>,
    /// Continue the listing that printed this cursor.
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    #[command(flatten)]
    most: RowLimit,
}

#[derive(Subcommand)]
enum InvoicesCommand {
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
    /// Issue invoices again after a restore into a new cluster.
    Resume {
        /// The last number that the lost cluster issued in each series, such as INV-000042.
        #[arg(value_name = "NUMBER")]
        last: Vec<String>,
        /// No number was issued since the backup, except in the named series.
        #[arg(long)]
        none_issued: bool,
    },
    /// Show an invoice or credit note.
    Show {
        /// Its number, such as INV-000042.
        number: String,
        /// Print it as an HTML page.
        #[arg(long, group = "form")]
        html: bool,
        /// Print it as PDF; redirect the output to a file.
        #[arg(long, group = "form")]
        pdf: bool,
        /// Print it as an EN 16931 electronic invoice.
        #[arg(long, group = "form")]
        xml: bool,
        /// Print its itemised calls as CSV.
        #[arg(long, group = "form")]
        calls: bool,
    },
    /// Refund a part of an invoice with a credit note.
    Credit {
        #[command(flatten)]
        correction: InvoiceCorrectionArguments,
        /// The amount without tax, such as 25.00.
        #[arg(allow_negative_numbers = true)]
        amount: String,
        /// Identifies the credit within its account. Repeating it has no effect.
        #[arg(long = "ref", value_name = "REFERENCE")]
        reference: String,
        /// Refund the taxes of this line, instead of all in proportion.
        #[arg(long, value_name = "N")]
        line: Option<usize>,
    },
    /// Cancel an invoice with a credit note.
    Cancel(InvoiceCorrectionArguments),
    /// Cancel an invoice, and issue its charges again with the current details and taxes.
    Reissue(InvoiceCorrectionArguments),
    /// Print the postings of a period's documents and payments as CSV, for accounting.
    Journal {
        /// A month, a day or a range, such as 2026-12 or 2026-12-01..2026-12-15.
        period: String,
    },
}

#[derive(Args)]
struct InvoiceCorrectionArguments {
    /// The invoice's number, such as INV-000042.
    number: String,
    /// The explanation that the customer sees.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Only show what would be issued.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
pub(crate) struct ChargeArguments {
    /// The account.
    name: String,
    /// The price per unit without tax, such as 49.00. A negative one is a discount.
    #[arg(allow_negative_numbers = true)]
    amount: String,
    /// The text on the invoice.
    description: String,
    /// Identifies the charge within its account. Repeating it has no effect.
    #[arg(long = "ref", value_name = "REFERENCE")]
    reference: String,
    /// The number of units.
    #[arg(long, value_name = "N", default_value_t = 1)]
    quantity: u32,
    /// The day of the supply, instead of today.
    #[arg(long, value_name = "DAY")]
    date: Option<String>,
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
    /// Rate the costs by the vendors' decks, instead of the prices by the customers'.
    #[arg(long)]
    vendor: bool,
    /// Post the difference, with this explanation for the customer.
    #[arg(long, value_name = "REASON")]
    post: Option<String>,
}

const INVOICE_COLUMNS: [Column; 10] = [
    ("NUMBER", "number"),
    ("KIND", "kind"),
    ("ACCOUNT", "account"),
    ("DATE", "date"),
    ("FROM", "from"),
    ("THROUGH", "through"),
    ("TOTAL", "total"),
    ("CURRENCY", "currency"),
    ("STATUS", "status"),
    ("UNPAID", "outstanding"),
];
const PERIOD_CLOSING_COLUMNS: [Column; 7] = [
    ("ACCOUNT", "account"),
    ("RESULT", "result"),
    ("NUMBER", "number"),
    ("FROM", "from"),
    ("THROUGH", "through"),
    ("TOTAL", "total"),
    ("CURRENCY", "currency"),
];
const PRICED_LINE_COLUMNS: [Column; 7] = [
    ("LINE", "line"),
    ("DESCRIPTION", "description"),
    ("CALLS", "calls"),
    ("QUANTITY", "quantity"),
    ("UNIT", "unit"),
    ("PRICE", "unit_price"),
    ("AMOUNT", "amount"),
];
const RERATING_COLUMNS: [Column; 7] = [
    ("ACCOUNT", "account"),
    ("CALLS", "calls"),
    ("CHANGED", "changed"),
    ("DIFFERENCE", "difference"),
    ("CURRENCY", "currency"),
    ("AS", "posts"),
    ("POSTED", "posted"),
];
const RERATED_DESTINATION_COLUMNS: [Column; 4] =
    [("DESTINATION", "description"), ("CALLS", "calls"), ("CHARGED", "charged"), ("RERATED", "rerated")];

/// Lists, issues, shows or corrects invoices.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn run(
    client: &Client,
    InvoicesArguments { action, account, status, after, most }: InvoicesArguments,
) -> anyhow::Result<ExitCode> {
    match action {
        None => {
            let mut path = format!("invoices?limit={}", most.limit());
            for (key, value) in [("account", account), ("status", status), ("after", after)] {
                path.extend(value.iter().map(|value| format!("&{key}={}", escape(value))));
            }
            lists::list(client, &path, &INVOICE_COLUMNS, "no invoice", |invoice: Invoice| json!(invoice.settlement))
        }
        Some(InvoicesCommand::Close { period, account: named, dry_run }) => {
            close(client, &api::ClosePeriod { period, account: named.or(account), dry_run })
        }
        Some(InvoicesCommand::Resume { last, none_issued }) => {
            super::backup::resume_invoices(client, &api::ResumeInvoices { last, none_issued })
        }
        Some(InvoicesCommand::Show { number, html, pdf, xml, calls }) => {
            anyhow::ensure!(!pdf || !std::io::stdout().is_terminal(), "a PDF is not text; add `> {number}.pdf`");
            let path = format!("invoices/{}", escape(&number));
            match [("html", html), ("pdf", pdf), ("xml", xml), ("calls", calls)].into_iter().find(|(_, is_set)| *is_set)
            {
                Some((form, _)) => download(client, &format!("{path}/{form}")),
                None => show(client, &path),
            }
        }
        Some(InvoicesCommand::Credit { correction, amount, reference, line }) => {
            amend(client, "credit", &correction, json!({ "amount": amount, "reference": reference, "line": line }))
        }
        Some(InvoicesCommand::Cancel(correction)) => amend(client, "cancel", &correction, json!({})),
        Some(InvoicesCommand::Reissue(correction)) => amend(client, "reissue", &correction, json!({})),
        Some(InvoicesCommand::Journal { period }) => {
            anyhow::ensure!(account.is_none(), "the journal has all accounts; remove --account");
            download(client, &format!("journal?period={}", escape(&period)))
        }
    }
}

fn download(client: &Client, path: &str) -> anyhow::Result<ExitCode> {
    std::io::copy(&mut client.download(path)?, &mut std::io::stdout()).context("the output is incomplete")?;
    Ok(ExitCode::SUCCESS)
}

fn show(client: &Client, path: &str) -> anyhow::Result<ExitCode> {
    if let Some(invoice) = client.unless_json(&client.get(path)?)? {
        let settlement = client.get(&format!("{path}/status")).and_then(|status| parse(&status)).ok();
        print_document(&Invoice { settlement, ..invoice });
    }
    Ok(ExitCode::SUCCESS)
}

fn print_document(invoice: &Invoice) {
    let columns = &INVOICE_COLUMNS[..INVOICE_COLUMNS.len() - if invoice.settlement.is_none() { 2 } else { 0 }];
    text_table::print(columns, &[with_cells(invoice, json!(invoice.settlement))], "");
    let related =
        |relation: &str, numbers: &[String]| numbers.iter().for_each(|it| print_line(&format!("{relation} {it}")));
    related("corrects", &invoice.corrects);
    related("replaces", invoice.replaces.as_slice());
    if let Some(settlement) = &invoice.settlement {
        related("corrected by", &settlement.credit_notes);
        related("replaced by", settlement.replaced_by.as_slice());
    }
    print_lines(invoice);
}

fn print_lines(invoice: &Invoice) {
    let numbered = || invoice.lines.iter().zip(1..);
    let mut lines: Vec<Value> = numbered().map(|(line, number)| with_cells(line, json!({ "line": number }))).collect();
    let sum = |description: &str, amount: &str| json!({ "description": description, "amount": amount });
    let tax =
        |name: &str, percent: &str, amount: &str| sum(&format!("{} {} %", cell_of(name), cell_of(percent)), amount);
    lines.push(sum("Net", &invoice.net));
    lines.extend(invoice.taxes.is_empty().then(|| tax(&invoice.tax_name, &invoice.tax_percent, &invoice.tax)));
    lines.extend(invoice.taxes.iter().map(|it| tax(&it.name, &it.percent, &it.amount)));
    lines.push(sum("Total", &invoice.total));
    print_line("");
    text_table::print(&PRICED_LINE_COLUMNS, &lines, "");
    for (line, number) in numbered() {
        line.note.iter().for_each(|note| print_line(&format!("line {number}: {note}")));
    }
}

fn amend(
    client: &Client,
    verb: &str,
    correction: &InvoiceCorrectionArguments,
    body: Value,
) -> anyhow::Result<ExitCode> {
    let body = with_cells(api::CancelInvoice { reason: correction.reason.clone(), dry_run: correction.dry_run }, body);
    let answer = client.send("POST", &format!("invoices/{}/{verb}", escape(&correction.number)), &body)?;
    let Some(amended) = client.unless_json::<api::AmendedInvoice>(&answer)? else { return Ok(ExitCode::SUCCESS) };
    for document in &amended.documents {
        print_document(document);
        print_line("");
    }
    if !amended.issued {
        print_line(if correction.dry_run {
            "dry run: nothing has changed"
        } else {
            "already issued: nothing has changed"
        });
    }
    amended.warnings.iter().for_each(|warning| remark(warning));
    Ok(ExitCode::SUCCESS)
}

/// Posts a one-off charge.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn charge(client: &Client, arguments: &ChargeArguments) -> anyhow::Result<ExitCode> {
    let ChargeArguments { name, amount, description, reference, quantity, date } = arguments;
    let body = json!({
        "amount": amount, "description": description, "reference": reference, "quantity": quantity, "date": date,
    });
    let answer = client.send("POST", &format!("accounts/{}/charges", escape(name)), &body)?;
    let api::Charged { entry: api::LedgerEntry { amount, date, .. }, known } = parse(&answer)?;
    print_line(&match (client.json, known) {
        (true, _) => answer.to_string(),
        (false, true) => format!("{reference} was already posted on {date}: nothing has changed"),
        (false, false) => format!("{reference} is posted on {date}, and changes the balance of {name} by {amount}"),
    });
    Ok(ExitCode::SUCCESS)
}

fn close(client: &Client, request: &api::ClosePeriod) -> anyhow::Result<ExitCode> {
    let answer = client.send("POST", "invoices", &serde_json::to_value(request)?)?;
    let api::ClosedPeriod { accounts, uninvoiced, warnings } = parse(&answer)?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        let rows = Vec::from_iter(accounts.iter().map(|it| with_cells(it, json!(it.invoice))));
        text_table::print(&PERIOD_CLOSING_COLUMNS, &rows, "no account has a `seller` in its [account.invoice]");
        accounts.iter().filter_map(|it| it.invoice.as_ref()).filter(|it| !it.lines.is_empty()).for_each(print_lines);
        uninvoiced.iter().map(|it| &it.message).chain(&warnings).for_each(|line| remark(line));
    }
    Ok(report_failures(accounts.into_iter().map(|it| (it.account, it.error))))
}

/// Shows or posts the difference between a period's charges and the current decks.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn rerate(
    client: &Client,
    RerateArguments { period, account, deck, vendor, post }: RerateArguments,
) -> anyhow::Result<ExitCode> {
    let request = api::Rerate { period, account, deck, vendor, post: post.is_some(), reason: post.unwrap_or_default() };
    let answer = client.send("POST", "rerate", &serde_json::to_value(&request)?)?;
    let api::Rerated { accounts } = parse(&answer)?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        print_rerated(&accounts, request.post);
    }
    Ok(report_failures(accounts.into_iter().map(|it| (it.account, it.error))))
}

fn print_rerated(accounts: &[api::ReratedAccount], is_posted: bool) {
    let row = |it: &api::ReratedAccount| {
        let posted = it.credit_note.clone().unwrap_or_else(|| cell_of(it.posted));
        with_cells(json!({ "account": it.account, "posted": posted }), json!(it.result))
    };
    text_table::print(
        &RERATING_COLUMNS,
        &Vec::from_iter(accounts.iter().map(row)),
        "no account has calls in the period",
    );
    if let [api::ReratedAccount { result: Some(only), .. }] = accounts
        && !only.destinations.is_empty()
    {
        print_line("");
        text_table::print(&RERATED_DESTINATION_COLUMNS, &only.destinations, "");
    }
    let results = || accounts.iter().filter_map(|it| Some((&it.account, it.result.as_ref()?)));
    for (account, result) in results() {
        let warn = |figure: String, what: &str| {
            if figure.contains(|sign| ('1'..='9').contains(&sign)) {
                remark(&format!("{account}: {figure} {what}"));
            }
        };
        warn(
            cell_of(result.unrated),
            "calls keep their amount: the deck has no rate, or their number is masked or erased",
        );
        warn(cell_of(result.unpriced), "answered outbound calls had no price when they were made, and stay free");
        warn(cell_of(&result.in_bundles), "of the change is within bundles and is not posted");
        warn(cell_of(&result.already_posted), "of the change was posted earlier");
        warn(
            cell_of(&result.skipped_days),
            "is skipped, because its invoice is cancelled, or CDRs were lost, masked or erased since its last re-rating",
        );
    }
    if !is_posted && results().any(|(_, result)| result.posts.is_some()) {
        print_line("nothing has changed; to post the difference, add --post REASON");
    }
}

fn report_failures(accounts: impl Iterator<Item = (String, Option<String>)>) -> ExitCode {
    let failures: Vec<String> =
        accounts.filter_map(|(account, error)| Some(format!("{account}: {}", error?))).collect();
    failures.iter().for_each(|failure| remark(failure));
    if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
