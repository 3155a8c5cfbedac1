//! `[account.invoice]`: how an account appears on invoices, as the customer or as the seller.

use super::Name;
use crate::column::syntax::{AMOUNT, COUNT, NAME, TEXT};
use crate::column::table::table;
use crate::column::value::{Read, Value, price, problem, whole};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

table! {
    /// The account's details on [invoices](../operate/invoices.md), as the customer or as the seller.
    #[section(heading = "`[account.invoice]`")]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Invoicing {
        /// The legal name.
        name: Name = TEXT.required(),
        /// The postal address, in up to 8 lines.
        address: Vec<Name> = TEXT.list().at_most(8, "join some lines"),
        /// The VAT or tax number.
        tax_id: Option<Name> = TEXT.optional(),
        /// Printed at the foot of each invoice to or from this account, such as bank details or a reverse-charge
        /// notice.
        note: Option<Name> = TEXT.optional(),
        /// The account that issues this account's invoices. Without it, the account is not invoiced.
        seller: Option<Name> = NAME.optional(),
        /// The tax that is added to this account's charges, in percent.
        tax_percent: Decimal = AMOUNT.read_by(tax_percent).or(Decimal::ZERO),
        /// The name of that tax.
        tax_name: Name = TEXT.or("VAT".into()),
        /// Days from the date of an invoice to its due date, up to 365.
        due_days: u32 = COUNT.read_by(|value| whole(value, 0..=365)).or(30),
        /// The start of the invoice numbers that this account issues as a seller. Each series counts from 1.
        series: Name = NAME.or("INV".into()),
    }
}

fn tax_percent(value: &Value<'_>) -> Read<Decimal> {
    let percent = price(value)?.normalize();
    if percent > Decimal::ONE_HUNDRED {
        return problem(value, "the tax is above 100 %", "write a percentage, such as \"19\"");
    }
    Ok(percent)
}
