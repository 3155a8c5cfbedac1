//! `[account.invoice]`: how an account appears on invoices, as the customer or as the seller.

use super::Name;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

/// An account's legal details, and the terms on which it is invoiced.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invoicing {
    /// The legal name.
    pub name: Name,
    /// The lines of the postal address.
    pub address: Vec<Name>,
    /// The VAT or tax number.
    pub tax_id: Option<Name>,
    /// Text at the foot of each invoice, such as bank details or a reverse-charge notice.
    pub note: Option<Name>,
    /// The account that issues this account's invoices; `None` if it is not invoiced.
    pub seller: Option<Name>,
    /// The tax that is added to this account's charges, in percent.
    pub tax_percent: Decimal,
    /// The name of that tax.
    pub tax_name: Name,
    /// The days from the date of an invoice to its due date.
    pub due_days: u32,
    /// The start of the numbers of the invoices that this account issues as a seller.
    pub series: Name,
}

impl Invoicing {
    /// The default of `tax_name`.
    pub const TAX_NAME: &str = "VAT";
    /// The default of `due_days`.
    pub const DUE_DAYS: u32 = 30;
    /// The default of `series`.
    pub const SERIES: &str = "INV";
}
