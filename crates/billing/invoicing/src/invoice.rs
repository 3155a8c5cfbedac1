//! An invoice or credit note as it is stored and shown, and the arithmetic of its totals.

use ledger::credit::{Day, Money};
use ledger::{InvoicePart, Item, LedgerEntry};
use rust_decimal::{Decimal, RoundingStrategy};
use schema::{Currency, Invoicing, Name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An invoice or credit note, which never changes. A positive amount is one that the customer owes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Invoice {
    /// The series and a serial number without gaps, such as `INV-000042`.
    pub number: String,
    /// `invoice` or `credit_note`.
    pub kind: String,
    /// The customer's account.
    pub account: String,
    /// The day of issue.
    #[schemars(extend("format" = "date"))]
    pub date: String,
    /// The day by which an invoice must be paid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date"))]
    pub due: Option<String>,
    /// The first day of the period.
    #[schemars(extend("format" = "date"))]
    pub from: String,
    /// The last day of the period.
    #[schemars(extend("format" = "date"))]
    pub through: String,
    /// The time zone of the days.
    pub timezone: String,
    /// The currency of all amounts.
    pub currency: String,
    /// The issuer.
    pub seller: InvoiceParty,
    /// The recipient.
    pub customer: InvoiceParty,
    /// The numbers of the invoices that a credit note corrects.
    #[serde(default)]
    pub corrects: Vec<String>,
    /// What is charged or refunded.
    pub lines: Vec<InvoiceLine>,
    /// The sum of the lines.
    #[schemars(extend("format" = "decimal"))]
    pub net: String,
    /// The name of the tax.
    pub tax_name: String,
    /// The tax rate in percent.
    #[schemars(extend("format" = "decimal"))]
    pub tax_percent: String,
    /// The tax on `net`, rounded to the currency's minor unit.
    #[schemars(extend("format" = "decimal"))]
    pub tax: String,
    /// `net` plus `tax`.
    #[schemars(extend("format" = "decimal"))]
    pub total: String,
    /// How an invoice changes the balance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<AccountSummary>,
}

/// The seller or the customer.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InvoiceParty {
    /// The legal name.
    pub name: String,
    /// The lines of the postal address.
    pub address: Vec<String>,
    /// The VAT or tax number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tax_id: Option<String>,
    /// Text for the foot of the invoice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// One line of an invoice or credit note.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InvoiceLine {
    /// `calls`, `late_calls`, `fee`, `bundle` or `adjustment`.
    pub kind: String,
    /// What the line is for.
    pub description: String,
    /// The number of calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls: Option<u64>,
    /// Their billed seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub billed_seconds: Option<u64>,
    /// The amount without tax, rounded to the currency's minor unit.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
}

/// The effects on the balance since the previous invoice. With the invoice's `total` subtracted, they add up to
/// `closing_balance`. A negative balance is owed by the customer.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AccountSummary {
    /// The previous invoice's closing balance, or the balance at the start of the first invoice's period.
    #[schemars(extend("format" = "decimal"))]
    pub previous_balance: String,
    /// Payments and corrections.
    #[schemars(extend("format" = "decimal"))]
    pub payments: String,
    /// The totals of credit notes.
    #[schemars(extend("format" = "decimal"))]
    pub credit_notes: String,
    /// Call charges in the balance for which the store has no CDR. They are not invoiced. Normally zero.
    #[schemars(extend("format" = "decimal"))]
    pub not_itemised: String,
    /// The balance at the end of the period.
    #[schemars(extend("format" = "decimal"))]
    pub closing_balance: String,
}

impl From<&Invoicing> for InvoiceParty {
    fn from(row: &Invoicing) -> Self {
        Self {
            name: row.name.to_string(),
            address: row.address.iter().map(ToString::to_string).collect(),
            tax_id: row.tax_id.as_deref().map(str::to_owned),
            note: row.note.as_deref().map(str::to_owned),
        }
    }
}

/// The lines of an invoice that is being written, with their sums.
pub(crate) struct Lines {
    currency: Currency,
    tax_percent: Decimal,
    lines: Vec<InvoiceLine>,
    /// The sum of the amounts as the ledger has them.
    exact: Money,
    /// The sum of the rounded amounts.
    net: Money,
}

impl Lines {
    pub(crate) const fn new(currency: Currency, tax_percent: Decimal) -> Self {
        Self { currency, tax_percent, lines: Vec::new(), exact: Money::ZERO, net: Money::ZERO }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Adds a line, and returns it for further details.
    pub(crate) fn add(&mut self, kind: &str, description: String, amount: Money) -> &mut InvoiceLine {
        let rounded = self.round(amount.to_decimal());
        self.exact += amount;
        self.net += rounded;
        let (at, amount) = (self.lines.len(), ledger::shown(rounded, Some(self.currency)));
        self.lines.push(InvoiceLine { kind: kind.to_owned(), description, amount, ..InvoiceLine::default() });
        &mut self.lines[at]
    }

    fn round(&self, amount: Decimal) -> Money {
        let places = ledger::places(self.currency);
        Money::of_charge(amount.round_dp_with_strategy(places, RoundingStrategy::MidpointAwayFromZero))
    }

    fn tax(&self) -> Money {
        self.round(self.net.to_decimal() * self.tax_percent / Decimal::ONE_HUNDRED)
    }

    pub(crate) fn total(&self) -> Money {
        self.net + self.tax()
    }

    /// The entries that make the balance change by exactly the total, given that it has the exact amounts of the lines
    /// except for `refund`. The ledger fills in the number.
    pub(crate) fn entries(
        &self,
        account: &Name,
        sequence: u64,
        (day, at): (Day, u64),
        refund: Money,
    ) -> Vec<LedgerEntry> {
        let parts = [
            ("refund", InvoicePart::Refund, refund),
            ("rounding", InvoicePart::Rounding, self.exact - self.net),
            ("tax", InvoicePart::Tax, Money::ZERO - self.tax()),
        ];
        let entry = |(name, part, amount): (&str, InvoicePart, Money)| {
            let item = Item::Invoice { number: String::new(), part };
            LedgerEntry { account: account.clone(), day, id: format!("{name}-{sequence}"), at: Some(at), amount, item }
        };
        parts.into_iter().filter(|(_, _, amount)| *amount != Money::ZERO).map(entry).collect()
    }

    /// Completes an invoice with these lines and their totals.
    pub(crate) fn fill(self, heading: Invoice) -> Invoice {
        let [net, tax, total] = [self.net, self.tax(), self.total()].map(|it| ledger::shown(it, Some(self.currency)));
        let (currency, tax_percent) = (self.currency.to_string(), self.tax_percent.to_string());
        Invoice { currency, lines: self.lines, net, tax_percent, tax, total, ..heading }
    }
}
