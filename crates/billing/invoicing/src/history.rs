//! The content of an account's billing records, and what they have covered so far.

use crate::calls::Usage;
use crate::error::Error;
use crate::invoice::Invoice;
use crate::period::Period;
use ledger::credit::{Day, Money};
use ledger::{BillingRecord, Change, LedgerEntry};
use primitives::clock::Wall;
use schema::Name;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The stored content of a [`BillingRecord`]. A new field needs `#[serde(default)]`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Body {
    /// The invoice or credit note. Its number is kept in the record.
    pub(crate) invoice: Option<Invoice>,
    /// What an invoice has billed.
    pub(crate) billed: Option<Billed>,
    /// What a re-rating has added to the charges of each day's calls.
    pub(crate) rerated: Vec<Correction>,
    /// The token that authorised the record.
    pub(crate) token: String,
}

/// A correction of one day's calls.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Correction {
    pub(crate) day: Day,
    /// The number of charges that could be rated.
    pub(crate) rated: u64,
    pub(crate) amount: Money,
}

/// The exact amounts behind an invoice.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Billed {
    pub(crate) period: Period,
    /// The period as instants, which stay valid if the account's time zone changes.
    pub(crate) span: Range<Wall>,
    pub(crate) calls: Usage,
    /// The late calls of earlier invoices' periods.
    pub(crate) late: Vec<(Period, Usage)>,
    /// The amounts of ledger entries, or their changes since an earlier invoice.
    pub(crate) entries: Vec<(EntryKey, Money)>,
    pub(crate) closing_balance: Money,
}

/// Identifies a ledger entry by day and ID. A payment has no day here, because that depends on the time zone.
pub(crate) type EntryKey = (Option<Day>, String);

impl Body {
    pub(crate) fn parse(record: &BillingRecord) -> Result<Self, Error> {
        let mut body: Self =
            serde_json::from_str(&record.body).map_err(|error| Error::Unreadable(error.to_string()))?;
        if let Some(invoice) = &mut body.invoice {
            invoice.number = record.number().unwrap_or_default();
        }
        Ok(body)
    }
}

/// The invoice or credit note in a record; `None` for an adjustment.
///
/// # Errors
/// The record is unreadable.
pub fn invoice_of(record: &BillingRecord) -> Result<Option<Invoice>, Error> {
    Body::parse(record).map(|body| body.invoice)
}

/// An account's billing records, oldest first.
#[derive(Clone, Debug, Default)]
pub struct History(Vec<Body>);

impl History {
    /// Parses all records of one account.
    ///
    /// # Errors
    /// A record is unreadable.
    pub fn parse(records: &[BillingRecord]) -> Result<Self, Error> {
        records.iter().map(Body::parse).collect::<Result<_, _>>().map(Self)
    }

    /// The invoices, without credit notes.
    pub(crate) fn invoices(&self) -> impl Iterator<Item = (&Invoice, &Billed)> {
        self.0.iter().filter_map(|body| body.invoice.as_ref().zip(body.billed.as_ref()))
    }

    /// What re-ratings have added to the charges of each day.
    pub(crate) fn rerated(&self) -> impl Iterator<Item = Correction> {
        self.0.iter().flat_map(|body| body.rerated.iter().copied())
    }

    /// The sequence number of the next record.
    pub(crate) const fn sequence(&self) -> u64 {
        self.0.len() as u64
    }

    /// The change that appends a record to exactly this history.
    pub(crate) fn append(
        &self,
        account: &Name,
        series: Option<Name>,
        body: &Body,
        entries: Vec<LedgerEntry>,
    ) -> Change {
        let body = serde_json::to_string(body).expect("a body has no map, so it always serialises");
        let record = BillingRecord { account: account.clone(), sequence: self.sequence(), series, serial: 0, body };
        Change::Bill { record, entries }
    }
}
