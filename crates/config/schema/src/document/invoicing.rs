//! Reads `invoice` of accounts.

use super::fields::Fields;
use super::value::{list, name, price, whole, words};
use crate::rows::Invoicing;
use rust_decimal::Decimal;

const MAX_ADDRESS_LINES: usize = 8;

/// Reads an account's `invoice` table.
pub(super) fn invoicing(fields: &mut Fields<'_, '_>) -> Option<Box<Invoicing>> {
    let mut inner = fields.table("invoice")?;
    let row = read(&mut inner);
    fields.absorb(inner);
    row.map(Box::new)
}

fn read(fields: &mut Fields<'_, '_>) -> Option<Invoicing> {
    let legal_name = fields.need("name", words);
    let address = fields.get("address", |value| list(value, words)).unwrap_or_default();
    if address.len() > MAX_ADDRESS_LINES {
        fields.wrong("address", &format!("the address has more than {MAX_ADDRESS_LINES} lines"), "join some lines");
    }
    let tax_percent = fields.get("tax_percent", price).unwrap_or_default().normalize();
    if tax_percent > Decimal::ONE_HUNDRED {
        fields.wrong("tax_percent", "the tax is above 100 %", "write a percentage, such as \"19\"");
    }
    Some(Invoicing {
        address,
        tax_id: fields.get("tax_id", words),
        note: fields.get("note", words),
        seller: fields.get("seller", name),
        tax_percent,
        tax_name: fields.get("tax_name", words).unwrap_or_else(|| Invoicing::TAX_NAME.into()),
        due_days: fields.get("due_days", |value| whole(value, 0..=365)).unwrap_or(Invoicing::DUE_DAYS),
        series: fields.get("series", name).unwrap_or_else(|| Invoicing::SERIES.into()),
        name: legal_name?,
    })
}
