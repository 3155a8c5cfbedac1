//! An invoice or credit note as it is stored and shown.

use schema::{Invoicing, Supply, TaxCategory};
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
    /// The day of issue, in the seller's time zone.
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
    /// The names of the taxes.
    pub tax_name: String,
    /// The tax rate in percent. With several `taxes`, it is `tax` as a percentage of `net`.
    #[schemars(extend("format" = "decimal"))]
    pub tax_percent: String,
    /// The sum of the taxes.
    #[schemars(extend("format" = "decimal"))]
    pub tax: String,
    /// `net` plus `tax`.
    #[schemars(extend("format" = "decimal"))]
    pub total: String,
    /// How an invoice changes the balance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<AccountSummary>,
    /// Each tax and rate. Absent from documents that were issued before data format 10.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taxes: Vec<InvoiceTax>,
    /// `tax` in the seller's currency, if that is another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seller_tax: Option<SellerTax>,
    /// The sums of the calls by US jurisdiction.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jurisdictions: Vec<JurisdictionTotal>,
    /// The part of `total` that was already paid on the day of issue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub prepaid: Option<String>,
    /// The number of the cancelled invoice that this one replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// Why an invoice was cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Whether it is paid by now. This is not part of the document, and only listings have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settlement: Option<Settlement>,
}

/// The present state of an invoice or credit note.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Settlement {
    /// Whether it is paid.
    pub status: InvoiceStatus,
    /// The total, less credit notes and payments.
    #[schemars(extend("format" = "decimal"))]
    pub outstanding: String,
    /// The numbers of the credit notes that correct it.
    pub credit_notes: Vec<String>,
    /// The number of the invoice that replaces it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
}

/// Whether an invoice is paid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InvoiceStatus {
    /// An amount is outstanding, and the due date has not passed.
    Open,
    /// An amount is outstanding after the due date.
    Overdue,
    /// Nothing is outstanding.
    Paid,
    /// A credit note has cancelled it.
    Cancelled,
    /// It is a credit note.
    Credited,
}

/// One tax at one rate.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InvoiceTax {
    /// The name of the tax.
    pub name: String,
    /// `standard`, `zero`, `exempt`, `reverse_charge` or `outside_scope`.
    #[schemars(with = "String")]
    pub category: TaxCategory,
    /// The rate in percent.
    #[schemars(extend("format" = "decimal"))]
    pub percent: String,
    /// The sum of the lines that it applies to.
    #[schemars(extend("format" = "decimal"))]
    pub base: String,
    /// The tax, rounded to the currency's minor unit.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
    /// Why no tax is charged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The tax in the seller's currency (VAT Directive, Article 230).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SellerTax {
    /// The seller's currency.
    pub currency: String,
    /// Its units per unit of the invoice's currency.
    #[schemars(extend("format" = "decimal"))]
    pub rate: String,
    /// The converted tax.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
}

/// The calls of one US jurisdiction, less their credits.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct JurisdictionTotal {
    /// `interstate`, `intrastate`, `indeterminate` or `international`.
    #[schemars(with = "String")]
    pub jurisdiction: Supply,
    /// The sum of its lines.
    #[schemars(extend("format" = "decimal"))]
    pub amount: String,
}

/// What the quantity of a line counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InvoiceUnit {
    /// Billed minutes.
    Minute,
    /// Calls.
    Call,
    /// Months, times the number of DIDs, lines or channels.
    Month,
    /// Years, likewise.
    Year,
    /// Anything else.
    Piece,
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
    /// The postcode, unless `address` has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postcode: Option<String>,
    /// The city, unless `address` has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub city: Option<String>,
    /// The country (ISO 3166-1 alpha-2).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub country: Option<String>,
    /// The number in the company register.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registration: Option<String>,
    /// The customer's own reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The bank account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iban: Option<String>,
    /// The bank's code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bic: Option<String>,
    /// The electronic address, as `SCHEME:ID`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
}

/// One line of an invoice or credit note.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct InvoiceLine {
    /// `calls`, `late_calls`, `fee`, `one_off`, `bundle`, `credit` or `adjustment`.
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
    /// The number of units; negative in a refund.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub quantity: Option<String>,
    /// What `quantity` counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<InvoiceUnit>,
    /// The price per unit without tax. It is never negative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "decimal"))]
    pub unit_price: Option<String>,
    /// Further details, such as the DIDs of a fee.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The first day of the supply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date"))]
    pub from: Option<String>,
    /// The last day of the supply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date"))]
    pub through: Option<String>,
    /// The class by which it is taxed: `calls`, a US jurisdiction, `fees` or `one_off`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub supply: Option<Supply>,
    /// The positions of its taxes in the invoice's `taxes`, from 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taxes: Vec<usize>,
    /// The number of the invoice that this line of a credit note corrects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrects: Option<String>,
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
    /// Credit notes, reissued invoices, and the tax of earlier periods that were closed since.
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
            postcode: row.postcode.as_deref().map(str::to_owned),
            city: row.city.as_deref().map(str::to_owned),
            registration: row.registration.as_deref().map(str::to_owned),
            endpoint: row.endpoint.as_deref().map(str::to_owned),
            reference: row.reference.as_deref().map(str::to_owned),
            iban: row.iban.as_deref().map(str::to_owned),
            bic: row.bic.as_deref().map(str::to_owned),
            country: row.country.map(|country| country.as_str().to_owned()),
        }
    }
}

impl InvoiceUnit {
    /// The symbol after a quantity; empty for pieces.
    #[must_use]
    pub const fn symbol(self) -> &'static str {
        match self {
            Self::Minute => "min",
            Self::Call => "calls",
            Self::Month => "mo",
            Self::Year => "yr",
            Self::Piece => "",
        }
    }
}

impl Invoice {
    pub(crate) const INVOICE: &str = "invoice";
    pub(crate) const CREDIT_NOTE: &str = "credit_note";

    /// Whether it is a credit note.
    #[must_use]
    pub fn is_credit_note(&self) -> bool {
        self.kind == Self::CREDIT_NOTE
    }

    /// The document with `taxes`, and with a quantity, unit price and tax on every line. In one from before data format
    /// 10, each line becomes one piece. No amount changes.
    #[must_use]
    pub fn upgraded(mut self) -> Self {
        if !self.taxes.is_empty() {
            return self;
        }
        self.taxes.push(InvoiceTax {
            name: self.tax_name.clone(),
            category: if self.tax_percent == "0" { TaxCategory::Zero } else { TaxCategory::Standard },
            percent: self.tax_percent.clone(),
            base: self.net.clone(),
            amount: self.tax.clone(),
            reason: None,
        });
        for line in &mut self.lines {
            let (quantity, price) = line.amount.strip_prefix('-').map_or(("1", line.amount.as_str()), |it| ("-1", it));
            (line.quantity, line.unit_price) = (Some(quantity.to_owned()), Some(price.to_owned()));
            (line.from, line.through) = (Some(self.from.clone()), Some(self.through.clone()));
            (line.unit, line.taxes) = (Some(InvoiceUnit::Piece), vec![0]);
            line.supply = Some(if line.kind == "fee" { Supply::Fees } else { Supply::Calls });
            line.corrects = self.corrects.first().cloned();
        }
        self
    }
}
