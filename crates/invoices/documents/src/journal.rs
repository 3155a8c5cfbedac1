//! Double-entry postings for an accounting system. The debits of each document equal its credits.

use crate::{Error, decimal};
use invoicing::{Invoice, InvoiceTax};
use rust_decimal::Decimal;
use std::collections::BTreeMap;

/// The header of the journal. New columns are only appended.
pub const JOURNAL_COLUMNS: [&str; 17] = [
    "date",
    "kind",
    "document",
    "seller",
    "account",
    "customer",
    "customer_tax_id",
    "ledger_account",
    "item",
    "debit",
    "credit",
    "currency",
    "tax_name",
    "tax_category",
    "tax_percent",
    "seller_currency",
    "exchange_rate",
];

/// One posting, with a cell for each of [`JOURNAL_COLUMNS`].
pub type JournalRow = [String; JOURNAL_COLUMNS.len()];

/// What all postings of an invoice, a credit note or a payment have in common. Unknown values are empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct JournalVoucher<'v> {
    /// The day of issue or posting.
    pub date: &'v str,
    /// `invoice`, `credit_note`, `payment` or `correction`.
    pub kind: &'v str,
    /// The invoice's number, or the payment's reference.
    pub document: &'v str,
    /// The seller's legal name.
    pub seller: &'v str,
    /// The customer's account.
    pub account: &'v str,
    /// The customer's legal name.
    pub customer: &'v str,
    /// The customer's VAT or tax number.
    pub customer_tax_id: &'v str,
    /// The currency of the amounts.
    pub currency: &'v str,
    /// The seller's currency, and its units per unit of `currency`.
    pub exchange: (&'v str, &'v str),
}

impl JournalVoucher<'_> {
    /// The postings of an amount that reduces the customer's debt, against the ledger account `contra`.
    ///
    /// # Errors
    /// The amount is not a decimal number.
    pub fn receipt(&self, contra: &str, item: &str, amount: &str) -> Result<[JournalRow; 2], Error> {
        let amount = decimal(amount)?;
        Ok([self.post(contra, item, amount, &[]), self.post("receivable", item, -amount, &[])])
    }

    /// A debit, or a credit if the amount is negative.
    fn post(&self, ledger_account: &str, item: &str, amount: Decimal, taxes: &[&InvoiceTax]) -> JournalRow {
        let shown = amount.abs().to_string();
        let (debit, credit) = if amount.is_sign_negative() { ("", &*shown) } else { (&*shown, "") };
        let list = |part: fn(&InvoiceTax) -> &str| taxes.iter().map(|tax| part(tax)).collect::<Vec<_>>().join(" + ");
        [
            self.date,
            self.kind,
            self.document,
            self.seller,
            self.account,
            self.customer,
            self.customer_tax_id,
            ledger_account,
            item,
            debit,
            credit,
            self.currency,
            &list(|tax| &tax.name),
            &list(|tax| tax.category.as_str()),
            &list(|tax| &tax.percent),
            self.exchange.0,
            self.exchange.1,
        ]
        .map(str::to_owned)
    }
}

/// The postings of an invoice or credit note: the receivable, the revenue by kind of supply and tax, and each tax.
///
/// # Errors
/// The stored invoice is damaged.
pub fn postings(invoice: Invoice) -> Result<Vec<JournalRow>, Error> {
    let invoice = invoice.upgraded();
    let voucher = JournalVoucher {
        date: &invoice.date,
        kind: &invoice.kind,
        document: &invoice.number,
        seller: &invoice.seller.name,
        account: &invoice.account,
        customer: &invoice.customer.name,
        customer_tax_id: invoice.customer.tax_id.as_deref().unwrap_or_default(),
        currency: &invoice.currency,
        exchange: invoice.seller_tax.as_ref().map_or(("", ""), |tax| (&*tax.currency, &*tax.rate)),
    };
    let mut revenue = BTreeMap::<(&str, &[usize]), Decimal>::new();
    for line in &invoice.lines {
        let supply = line.supply.map_or("", |supply| supply.as_str());
        *revenue.entry((supply, &line.taxes)).or_default() += decimal(&line.amount)?;
    }
    let mut rows = vec![voucher.post("receivable", "", decimal(&invoice.total)?, &[])];
    for ((supply, taxes), amount) in revenue {
        let taxes: Vec<&InvoiceTax> = taxes.iter().filter_map(|index| invoice.taxes.get(*index)).collect();
        rows.push(voucher.post("revenue", supply, -amount, &taxes));
    }
    for tax in invoice.taxes.iter().filter(|tax| !crate::is_zero(&tax.amount)) {
        rows.push(voucher.post("tax", "", -decimal(&tax.amount)?, &[tax]));
    }
    Ok(rows)
}
