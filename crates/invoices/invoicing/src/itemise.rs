//! The itemised calls of an invoice. They show only the customer's own side: no cost, carrier or other account.

use crate::calls::BalanceSide;
use crate::calls::{ChargeReader, Usage};
use crate::error::Error;
use crate::history::BillingRecordBody;
use cdr::{Column, Store};
use ledger::BillingRecord;
use ledger::credit::Money;
use rating::ChargeRole;
use schema::{Supply, Tables};

/// The header of the itemised calls.
pub const ITEMISED_COLUMNS: [&str; 13] = [
    "id",
    "answered",
    "ended",
    "role",
    "caller",
    "number",
    "destination",
    "duration_ms",
    "billed_seconds",
    "rate",
    "amount",
    "currency",
    "jurisdiction",
];

/// Passes an invoice's calls to `write`, oldest first. Rows without an `id` follow for late and expired CDRs, so that
/// the amounts always add up to the calls that the invoice has billed. A credit note has no rows.
///
/// # Errors
/// The record or the store is unreadable, or `write` failed.
pub fn itemise<E: From<Error> + From<cdr::Error>>(
    record: &BillingRecord,
    tables: &Tables,
    store: &dyn Store,
    mut write: impl FnMut([&str; ITEMISED_COLUMNS.len()]) -> Result<(), E>,
) -> Result<(), E> {
    let body = BillingRecordBody::parse(record)?;
    let Some((invoice, billed)) = body.invoice.zip(body.billed.or(body.backfilled).or(body.reissued)) else {
        return Ok(());
    };
    let currency = invoice.currency.parse().map_err(|_| Error::Unreadable("its currency".to_owned()))?;
    let mut listed = Usage::default();
    let calls = ChargeReader { store, tables, account: &record.account, currency, side: BalanceSide::Customer };
    calls.scan(&billed.span, |row, charge, usage| {
        listed += usage;
        // Another party's number may have been withheld, which the CDR does not record.
        let caller = if charge.role == ChargeRole::Caller { row.get(Column::CallerIn) } else { "" };
        write([
            row.id(),
            row.get(Column::Answered),
            row.get(Column::Ended),
            charge.role.name(),
            caller,
            &charge.number,
            &charge.destination,
            row.get(Column::DurationMs),
            &usage.seconds.to_string(),
            &calls.rate(row, charge).to_string(),
            &usage.amount.to_string(),
            &invoice.currency,
            Some(billed.split.supply(charge)).filter(|it| *it != Supply::Calls).map_or("", Supply::as_str),
        ])
    })?;
    let mut sum = |what: &str, amount: Money| {
        write(["", "", "", "", "", "", what, "", "", "", &amount.to_string(), &invoice.currency, ""])
    };
    let missing = billed.calls.amount - listed.amount;
    if missing > Money::ZERO {
        sum("Calls that are no longer stored", missing)?;
    } else if missing < Money::ZERO {
        sum("Calls above that were recorded late and belong to a later invoice", missing)?;
    }
    billed.late.iter().try_for_each(|(period, late)| sum(&format!("Calls of {period}, recorded late"), late.amount))
}
