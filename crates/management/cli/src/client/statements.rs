//! `tandem accounts statement`, `netting` and `vendor-periods`.

use super::parse;
use super::text_table::with_cells;
use super::text_table::{self, Column};
use super::{Client, escape, rows};
use crate::output::{print_line, remark};
use clap::Args;
use invoicing::{Netting, Statement, VendorDestination, VendorStatement};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::process::ExitCode;

/// An account and a period.
#[derive(Args)]
pub(crate) struct AccountPeriod {
    /// The account.
    #[arg(value_name = "NAME")]
    name: String,
    /// A month, a day or a range, such as 2026-12 or 2026-12-01..2026-12-15.
    period: String,
}

/// `tandem accounts statement`
#[derive(Args)]
pub(crate) struct StatementArguments {
    #[command(flatten)]
    subject: AccountPeriod,
    /// Show its balance as a vendor, with the cost of each destination.
    #[arg(long)]
    vendor: bool,
    /// Compare the cost with the total of the vendor's invoice, without tax.
    #[arg(long, value_name = "AMOUNT", requires = "vendor")]
    invoiced: Option<String>,
}

const STATEMENT_LINE_COLUMNS: [Column; 3] = [("DESCRIPTION", "description"), ("CALLS", "calls"), ("AMOUNT", "amount")];
const STATEMENT_DESTINATION_COLUMNS: [Column; 5] =
    [("DESTINATION", "description"), ("CALLS", "calls"), ("MINUTES", "minutes"), ("RATE", "rate"), ("COST", "amount")];
const VENDOR_PERIOD_COLUMNS: [Column; 6] = [
    ("FROM", "from"),
    ("THROUGH", "through"),
    ("CALLS", "call_count"),
    ("COST", "cost"),
    ("BALANCE", "closing_balance"),
    ("CURRENCY", "currency"),
];

impl AccountPeriod {
    fn path(&self, resource: &str) -> String {
        format!("accounts/{}/{resource}?period={}", escape(&self.name), escape(&self.period))
    }
}

/// Prints a resource as JSON if that is asked for, or else with `print`.
fn show<T: DeserializeOwned>(client: &Client, path: &str, print: impl FnOnce(T)) -> anyhow::Result<ExitCode> {
    let answer = super::progress_bar::while_waiting(|| client.get(path))?;
    if let Some(parsed) = client.unless_json(&answer)? {
        print(parsed);
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows an account's statement.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn statement(
    client: &Client,
    StatementArguments { subject, vendor, invoiced }: &StatementArguments,
) -> anyhow::Result<ExitCode> {
    if *vendor {
        let invoiced = invoiced.as_ref().map(|amount| format!("&invoiced={}", escape(amount))).unwrap_or_default();
        return show(client, &(subject.path("vendor-statement") + &invoiced), |it| print_vendor(&it));
    }
    show(client, &subject.path("statement"), |statement| {
        print_balance(&statement);
        if client
            .get(&format!("accounts/{}", escape(&subject.name)))
            .is_ok_and(|it| parse::<api::Account>(&it).is_ok_and(|it| it.vendor.is_some()))
        {
            remark("this is the account as a customer; --vendor shows what you owe it");
        }
    })
}

fn print_lines(of: &Statement, lines: &[(&str, Option<u64>, &str)]) {
    print_line(&format!("{}, {} to {} ({}), in {}", of.account, of.from, of.through, of.timezone, of.currency));
    let rows =
        lines.iter().map(|(text, calls, amount)| json!({ "description": text, "calls": calls, "amount": amount }));
    text_table::print(&STATEMENT_LINE_COLUMNS, &Vec::from_iter(rows), "");
    if !of.complete {
        print_line("the period has not ended, or some of its CDRs are not stored yet or were lost");
    }
}

fn print_balance(of: &Statement) {
    print_lines(
        of,
        &[
            ("Opening balance", None, &of.opening_balance),
            ("Calls", Some(of.call_count), &of.calls),
            ("Fees", None, &of.fees),
            ("Bundle credits", None, &of.bundle_credits),
            ("Adjustments", None, &of.adjustments),
            ("Tax", None, &of.tax),
            ("Rounding", None, &of.rounding),
            ("Payments", None, &of.payments),
            ("Closing balance", None, &of.closing_balance),
        ],
    );
}

fn minutes(seconds: u64) -> String {
    format!("{}.{:02}", seconds / 60, (seconds % 60 * 100 + 30) / 60)
}

fn is_zero(amount: &str) -> bool {
    !amount.contains(|sign| ('1'..='9').contains(&sign))
}

fn print_vendor(VendorStatement { balance, closed, late, cost, difference, destinations }: &VendorStatement) {
    let row = |it: &VendorDestination| with_cells(it, json!({ "minutes": minutes(it.billed_seconds) }));
    text_table::print(
        &STATEMENT_DESTINATION_COLUMNS,
        &Vec::from_iter(destinations.iter().map(row)),
        "the vendor carried no calls",
    );
    print_line("");
    print_balance(balance);
    closed.iter().for_each(|day| print_line(&format!("the period was closed on {day}")));
    if !is_zero(late) {
        print_line(&format!("{late} of the adjustments belongs to earlier periods"));
    }
    let (account, currency) = (&balance.account, &balance.currency);
    print_line(&format!("{account} should invoice {cost} {currency} for {} minutes", minutes(balance.billed_seconds)));
    if let Some(calls) = balance.calls_without_cost {
        print_line(&format!("answered calls that had no buy rate, and are in no figure above: {calls}"));
    }
    if cost != balance.calls.trim_start_matches('-') {
        print_line("that includes all re-ratings of these days, also those posted in a later period");
    }
    let Some(difference) = difference else { return };
    let (amount, direction) = difference.strip_prefix('-').map_or((&**difference, "higher"), |less| (less, "lower"));
    print_line(&match is_zero(amount) {
        true => "its invoice agrees".to_owned(),
        false => format!("its invoice is {amount} {direction}; compare its CDRs with `tandem reconcile --vendor`"),
    });
}

/// Shows a netting statement.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn netting(client: &Client, subject: &AccountPeriod) -> anyhow::Result<ExitCode> {
    show(client, &subject.path("netting"), |netting: Netting| {
        print_lines(
            &netting.customer,
            &[
                ("Partner owed at the start", None, &netting.opening),
                ("Sales", Some(netting.customer.call_count), &netting.sales),
                ("Purchases", Some(netting.vendor.call_count), &netting.purchases),
                ("Payments", None, &netting.payments),
                ("Partner owes at the end", None, &netting.closing),
            ],
        );
        if netting.awaits_invoice {
            remark("warning: the period is not invoiced yet, so its tax and rounding are missing");
        }
        let (name, currency, offset) = (&subject.name, &netting.customer.currency, &netting.offset);
        print_line(&match netting.closing.strip_prefix('-') {
            Some(debt) => format!("after an offset of {offset}, you owe {name} {debt} {currency}"),
            None => format!("after an offset of {offset}, {name} owes you {} {currency}", netting.closing),
        });
    })
}

/// Lists a vendor's closed periods.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn vendor_periods(client: &Client, name: &str) -> anyhow::Result<ExitCode> {
    show(client, &format!("accounts/{}/vendor-periods", escape(name)), |answer: Value| {
        let periods = rows(answer, "periods").unwrap_or_default();
        text_table::print(
            &VENDOR_PERIOD_COLUMNS,
            &periods,
            "no period is closed; that needs a `billing_period` and a vendor balance",
        );
    })
}
