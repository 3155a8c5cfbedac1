//! `tandem accounts`: balances, payments and ledger entries.

use super::lists::{self, RowLimit, below};
use super::text_table::cell_of;
use super::text_table::with_cells;
use super::{Client, escape, rows, text_table, who};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::process::ExitCode;

/// The subcommands of `tandem accounts`.
#[derive(Subcommand)]
pub(crate) enum AccountsCommand {
    /// Post a payment. Repeating it with the same reference has no effect.
    Pay(PayArguments),
    /// Post a one-off charge, such as a setup fee, which the next invoice lists and taxes.
    Charge(super::invoices::ChargeArguments),
    /// List an account's payments, newest first.
    Payments {
        /// The account.
        #[arg(value_name = "NAME")]
        name: String,
        /// Continue the listing that printed this cursor.
        #[arg(long, value_name = "CURSOR")]
        after: Option<String>,
        /// List our payments to the account as a vendor.
        #[arg(long)]
        vendor: bool,
        #[command(flatten)]
        most: RowLimit,
    },
    /// Show how an account's balance changed in a period.
    Statement(super::statements::StatementArguments),
    /// Set what a partner owes as a customer against what it is owed as a vendor.
    Netting(super::statements::AccountPeriod),
    /// List a vendor's closed periods, newest first.
    VendorPeriods {
        /// The account.
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// List an account's payments, fees and bundle credits, newest first.
    Entries {
        /// The account.
        #[arg(value_name = "NAME")]
        name: String,
        /// Only this month, such as 2026-12.
        #[arg(long, value_name = "MONTH")]
        month: Option<String>,
        /// Continue the listing that printed this cursor.
        #[arg(long, value_name = "CURSOR")]
        after: Option<String>,
        #[command(flatten)]
        most: RowLimit,
    },
    #[command(flatten)]
    Intervene(super::operations::AccountAction),
}

/// `tandem accounts pay`
#[derive(Args, Clone)]
pub(crate) struct PayArguments {
    /// The account.
    #[arg(value_name = "NAME")]
    name: String,
    /// Amount in the account's currency, such as 250.00.
    #[arg(allow_negative_numbers = true)]
    amount: String,
    /// Unique reference, such as a bank transaction ID or an invoice number.
    #[arg(long = "ref", value_name = "TEXT")]
    reference: String,
    /// Reason for a correction. Required for a negative amount.
    #[arg(long, value_name = "WHY", default_value = "", hide_default_value = true)]
    correction: String,
    /// Post our payment to the account as a vendor, instead of a payment from it.
    #[arg(long)]
    vendor: bool,
}

const ACCOUNT_COLUMNS: [text_table::Column; 11] = [
    ("ACCOUNT", "name"),
    ("BILLING", "billing"),
    ("CURRENCY", "currency"),
    ("BALANCE", "balance"),
    ("RESERVED", "reserved"),
    ("SPENT TODAY", "spent_today"),
    ("RUNNING COST", "running_cost"),
    ("LASTS", "lasts"),
    ("CREDIT LIMIT", "credit_limit"),
    ("DAILY LIMIT", "daily_spend_limit"),
    ("TAX RESERVE", "tax_reserve"),
];

const VENDOR_COLUMNS: [text_table::Column; 6] = [
    ("VENDOR", "name"),
    ("CURRENCY", "currency"),
    ("BALANCE", "balance"),
    ("COST TODAY", "cost_today"),
    ("CREDIT LIMIT", "credit_limit"),
    ("ROUTING", "routing"),
];

const PAYMENT_COLUMNS: [text_table::Column; 5] =
    [("AT", "at"), ("AMOUNT", "amount"), ("REFERENCE", "reference"), ("WHO", "who"), ("CORRECTION", "correction")];

const LEDGER_ENTRY_COLUMNS: [text_table::Column; 5] =
    [("DATE", "date"), ("KIND", "kind"), ("NAME", "name"), ("AMOUNT", "amount"), ("DETAIL", "detail")];

const FEE_AND_BUNDLE_COLUMNS: [text_table::Column; 7] = [
    ("ACCOUNT", "account"),
    ("MONTHLY FEES", "fees"),
    ("BUNDLE", "name"),
    ("MINUTES", "minutes"),
    ("USED", "used"),
    ("LEFT", "left"),
    ("CREDITED", "credit"),
];

/// Lists the accounts.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn list(client: &Client) -> anyhow::Result<ExitCode> {
    let answer = client.get("accounts")?;
    let Some(api::Accounts { accounts, waits, .. }) = client.unless_json(&answer)? else {
        return Ok(ExitCode::SUCCESS);
    };
    let row = |account: &api::Account| with_cells(account, json!({ "lasts": account.lasts_hours.map(span) }));
    let has_no_tax = accounts.iter().all(|account| account.tax_reserve.is_none());
    text_table::print(
        &ACCOUNT_COLUMNS[..ACCOUNT_COLUMNS.len() - usize::from(has_no_tax)],
        &Vec::from_iter(accounts.iter().map(row)),
        "no account; apply a tables file",
    );
    let plans: Vec<Value> = accounts.iter().flat_map(plan_rows).collect();
    if !plans.is_empty() {
        print_line("");
        text_table::print(&FEE_AND_BUNDLE_COLUMNS, &plans, "");
    }
    let vendors: Vec<Value> = accounts.iter().filter_map(vendor_row).collect();
    if !vendors.is_empty() {
        print_line("");
        text_table::print(&VENDOR_COLUMNS, &vendors, "");
    }
    let states = ["suspended", "diverted", "prepaid without a balance, so with unlimited credit"];
    for (index, words) in states.iter().enumerate() {
        let affected = accounts.iter().filter(|it| [it.suspended, it.diverted, it.unfunded][index]);
        let names: Vec<&str> = affected.map(|account| &*account.name).collect();
        if !names.is_empty() {
            print_line(&format!("{words}: {}", names.join(", ")));
        }
    }
    waits.iter().chain(&below(&answer)).for_each(|why| print_line(why));
    Ok(ExitCode::SUCCESS)
}

/// The rows for an account's monthly fees and bundles: one per bundle, with the fees in the first.
fn plan_rows(account: &api::Account) -> Vec<Value> {
    let (name, mut fees) = (&account.name, account.monthly_fees.as_ref());
    let mut rows = Vec::from_iter(account.bundle_usage.iter().map(|bundle| {
        let [used, left] = [bundle.used_seconds, bundle.left_seconds].map(minutes);
        with_cells(bundle, json!({ "account": name, "used": used, "left": left, "fees": fees.take() }))
    }));
    rows.extend(fees.map(|fees| json!({ "account": name, "fees": fees })));
    rows
}

/// Formats seconds as minutes and seconds.
fn minutes(seconds: u64) -> String {
    format!("{}:{:02}", seconds / 60, seconds % 60)
}

/// Describes how an entry's amount comes about.
fn with_detail(entry: api::LedgerEntry) -> Value {
    let [price, per, through] = [entry.price, entry.per, entry.through].map(cell_of);
    let detail = match entry.kind.as_str() {
        "fee" => format!("{} x {price} per {per}, to {through}", cell_of(entry.quantity)),
        "bundle" => format!("{} minutes", minutes(entry.seconds.unwrap_or(0))),
        _ => entry.reason.unwrap_or_default(),
    };
    json!({ "detail": detail })
}

/// An account's row in the table of vendors, if it has a vendor balance.
fn vendor_row(account: &api::Account) -> Option<Value> {
    let vendor = account.vendor.as_ref()?;
    let routing = if vendor.exhausted { "skipped: no credit" } else { "in use" };
    Some(with_cells(vendor, json!({ "name": account.name, "currency": account.currency, "routing": routing })))
}

/// The API path of an account's payments.
fn payments_path(name: &str, vendor: bool) -> String {
    format!("accounts/{}/{}", escape(name), if vendor { "vendor-payments" } else { "payments" })
}

fn span(hours: u64) -> String {
    if hours < 48 { format!("{hours} h") } else { format!("{} days", hours / 24) }
}

/// Posts a payment, or lists payments or ledger entries.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request. Nothing is posted then.
pub(crate) fn run(client: &Client, what: &AccountsCommand) -> anyhow::Result<ExitCode> {
    match what {
        AccountsCommand::Intervene(action) => super::operations::on_account(client, action),
        AccountsCommand::Pay(pay) => book(client, pay),
        AccountsCommand::Charge(arguments) => super::invoices::charge(client, arguments),
        AccountsCommand::Statement(arguments) => super::statements::statement(client, arguments),
        AccountsCommand::Netting(arguments) => super::statements::netting(client, arguments),
        AccountsCommand::VendorPeriods { name } => super::statements::vendor_periods(client, name),
        AccountsCommand::Entries { name, month, after, most } => {
            let mut path = format!("accounts/{}/entries?limit={}", escape(name), most.limit());
            for (key, value) in [("month", month), ("after", after)] {
                path.extend(value.iter().map(|value| format!("&{key}={}", escape(value))));
            }
            lists::list(client, &path, &LEDGER_ENTRY_COLUMNS, "no entry", with_detail)
        }
        AccountsCommand::Payments { name, after, vendor, most } => {
            let after = after.as_deref().map(|after| format!("&after={}", escape(after))).unwrap_or_default();
            let answer = client.get(&format!("{}?limit={}{after}", payments_path(name, *vendor), most.limit()))?;
            if client.json {
                print_line(&answer.to_string());
            } else {
                let notes = below(&answer);
                text_table::print(&PAYMENT_COLUMNS, &rows(answer, "payments")?, "no payment");
                notes.iter().for_each(|line| print_line(line));
            }
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn book(client: &Client, pay: &PayArguments) -> anyhow::Result<ExitCode> {
    let PayArguments { name, amount, reference, correction, vendor } = pay.clone();
    let body = api::Pay { amount, reference, correction, who: who() };
    let answer = client.send("POST", &payments_path(&name, vendor), &serde_json::to_value(body)?)?;
    if client.json {
        print_line(&answer.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    let mut paid: api::Paid =
        serde_json::from_value(answer).context("the node's response is from an incompatible release")?;
    if vendor {
        paid.payment.account = format!("our account with {name}");
    }
    print_line(&describe(&paid));
    if let Some(warning) = &paid.warning {
        remark(warning);
    }
    Ok(ExitCode::SUCCESS)
}

fn describe(api::Paid { payment, known, balance, .. }: &api::Paid) -> String {
    let api::Payment { account, reference, amount, at, author: api::Author { who, .. }, .. } = payment;
    let by = if who.is_empty() { String::new() } else { format!(" by {who}") };
    match known {
        true => format!("`{reference}` was already posted at {at}{by}: nothing has changed; {account} has {balance}"),
        false => format!("{amount} posted as `{reference}`; {account} has {balance}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_payment_is_reported_as_already_posted() {
        let payment = api::Payment {
            account: "acme".into(),
            reference: "SEPA 1".into(),
            amount: "100.00".into(),
            at: "2026-01-01T00:00:00.000Z".into(),
            author: api::Author::new("", "anna"),
            correction: String::new(),
        };
        let paid = api::Paid { payment, known: false, balance: "350.00".into(), warning: None };
        assert_eq!(describe(&paid), "100.00 posted as `SEPA 1`; acme has 350.00");
        let again = describe(&api::Paid { known: true, ..paid });
        assert!(again.contains("by anna: nothing has changed"), "{again}");
    }

    #[test]
    fn long_durations_are_shown_in_days() {
        assert_eq!([3, 72].map(span), ["3 h", "3 days"]);
    }
}
