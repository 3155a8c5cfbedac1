//! `tandem invoices`, `tandem rerate`, `tandem accounts statement` and `tandem accounts charge`.

use super::lists::{self, RowLimit};
use super::text_table::{self, Column, cell};
use super::{Client, escape, rows};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use clap::{Args, Subcommand};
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
        correction: CorrectionArguments,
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
    Cancel(CorrectionArguments),
    /// Cancel an invoice, and issue its charges again with the current details and taxes.
    Reissue(CorrectionArguments),
    /// Print the postings of a period's documents and payments as CSV, for accounting.
    Journal {
        /// A month, a day or a range, such as 2026-12 or 2026-12-01..2026-12-15.
        period: String,
    },
}

#[derive(Args)]
struct CorrectionArguments {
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
const CLOSING_COLUMNS: [Column; 7] = [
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
const DESTINATION_COLUMNS: [Column; 4] =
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
            lists::list(client, &path, &INVOICE_COLUMNS, "no invoice", add_status)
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

fn add_status(invoice: &mut Value) {
    for key in ["status", "outstanding"] {
        invoice[key] = invoice["settlement"][key].clone();
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn show(client: &Client, path: &str) -> anyhow::Result<ExitCode> {
    let mut invoice = client.get(path)?;
    if client.json {
        print_line(&invoice.to_string());
    } else {
        // A node of an older release has no status.
        invoice["settlement"] = client.get(&format!("{path}/status")).unwrap_or_default();
        add_status(&mut invoice);
        print_document(&invoice);
    }
    Ok(ExitCode::SUCCESS)
}

fn print_document(invoice: &Value) {
    let settlement = &invoice["settlement"];
    let columns =
        if settlement.is_null() { &INVOICE_COLUMNS[..INVOICE_COLUMNS.len() - 2] } else { &INVOICE_COLUMNS[..] };
    text_table::print(columns, std::slice::from_ref(invoice), "");
    let related = [
        ("corrects", &invoice["corrects"]),
        ("replaces", &invoice["replaces"]),
        ("corrected by", &settlement["credit_notes"]),
        ("replaced by", &settlement["replaced_by"]),
    ];
    for (relation, numbers) in related {
        for number in items(numbers).iter().chain([numbers]).filter_map(Value::as_str) {
            print_line(&format!("{relation} {number}"));
        }
    }
    print_lines(invoice);
}

fn print_lines(invoice: &Value) {
    let mut lines = items(&invoice["lines"]).to_vec();
    lines.iter_mut().zip(1..).for_each(|(line, number)| line["line"] = json!(number));
    let sum = |description: &str, amount: &Value| json!({ "description": description, "amount": amount });
    let tax = |of: &Value, [name, percent, amount]: [&str; 3]| {
        sum(&format!("{} {} %", cell(of.get(name)), cell(of.get(percent))), &of[amount])
    };
    lines.push(sum("Net", &invoice["net"]));
    match items(&invoice["taxes"]) {
        [] => lines.push(tax(invoice, ["tax_name", "tax_percent", "tax"])),
        taxes => lines.extend(taxes.iter().map(|one| tax(one, ["name", "percent", "amount"]))),
    }
    lines.push(sum("Total", &invoice["total"]));
    print_line("");
    text_table::print(&PRICED_LINE_COLUMNS, &lines, "");
    for line in &lines {
        if let Some(note) = line["note"].as_str() {
            print_line(&format!("line {}: {note}", line["line"]));
        }
    }
}

fn print_findings(answer: &Value) {
    let uninvoiced = items(&answer["uninvoiced"]).iter().map(|it| &it["message"]);
    uninvoiced.chain(items(&answer["warnings"])).filter_map(Value::as_str).for_each(remark);
}

fn amend(client: &Client, verb: &str, correction: &CorrectionArguments, mut body: Value) -> anyhow::Result<ExitCode> {
    (body["reason"], body["dry_run"]) = (json!(correction.reason), json!(correction.dry_run));
    let answer = client.send("POST", &format!("invoices/{}/{verb}", escape(&correction.number)), &body)?;
    if client.json {
        print_line(&answer.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    for document in items(&answer["documents"]) {
        print_document(document);
        print_line("");
    }
    if answer["issued"] != true {
        print_line(if correction.dry_run {
            "dry run: nothing has changed"
        } else {
            "already issued: nothing has changed"
        });
    }
    print_findings(&answer);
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
    let [amount, date] = ["amount", "date"].map(|key| cell(answer["entry"].get(key)));
    print_line(&match (client.json, answer["known"] == true) {
        (true, _) => answer.to_string(),
        (false, true) => format!("{reference} was already posted on {date}: nothing has changed"),
        (false, false) => format!("{reference} is posted on {date}, and changes the balance of {name} by {amount}"),
    });
    Ok(ExitCode::SUCCESS)
}

fn close(client: &Client, request: &api::ClosePeriod) -> anyhow::Result<ExitCode> {
    let answer = client.send("POST", "invoices", &serde_json::to_value(request)?)?;
    let accounts = flattened(&answer, "invoice")?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        text_table::print(&CLOSING_COLUMNS, &accounts, "no account has a `seller` in its [account.invoice]");
        accounts.iter().filter(|row| row["lines"].get(0).is_some()).for_each(print_lines);
        print_findings(&answer);
    }
    Ok(report_failures(&accounts))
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
    let mut accounts = flattened(&answer, "result")?;
    if client.json {
        print_line(&answer.to_string());
        return Ok(report_failures(&accounts));
    }
    for row in accounts.iter_mut().filter(|row| row["credit_note"].is_string()) {
        row["posted"] = row["credit_note"].clone();
    }
    text_table::print(&RERATING_COLUMNS, &accounts, "no account has calls in the period");
    if let [only] = &accounts[..]
        && let Some(destinations) = only["destinations"].as_array().filter(|list| !list.is_empty())
    {
        print_line("");
        text_table::print(&DESTINATION_COLUMNS, destinations, "");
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
            "is skipped, because its invoice is cancelled, or CDRs were lost, masked or erased since its last re-rating",
        );
    }
    if !request.post && accounts.iter().any(|row| row["posts"].is_string()) {
        print_line("nothing has changed; to post the difference, add --post REASON");
    }
    Ok(report_failures(&accounts))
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
