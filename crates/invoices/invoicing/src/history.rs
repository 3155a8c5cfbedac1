//! The content of an account's billing records, and what they have covered so far.

use crate::calls::Usage;
use crate::draft::{DraftDocument, DraftLine, stored};
use crate::error::Error;
use crate::invoice::Invoice;
use crate::period::Period;
use crate::statement_types::VendorStatement;
use crate::tax::{TaxClass, TaxSplit};
use ledger::credit::{Day, Money};
use ledger::{BillingRecord, Change, LedgerEntry};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::{Name, Supply};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// The stored content of a [`BillingRecord`]. A new field needs `#[serde(default)]`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct BillingRecordBody {
    /// The invoice or credit note. Its number is kept in the record.
    pub(crate) invoice: Option<Invoice>,
    /// What an invoice has billed.
    pub(crate) billed: Option<BilledAmounts>,
    /// What a re-rating has added to the charges of each day's calls.
    pub(crate) rerated: Vec<DailyCallCorrection>,
    /// The token that authorised the record.
    pub(crate) token: String,
    /// Replaces `billed` for a period before an existing invoice. Older releases must not see it, because they continue
    /// from the last record's period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backfilled: Option<BilledAmounts>,
    /// What the invoice that this one replaces has billed, for its itemised calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reissued: Option<BilledAmounts>,
    /// The number of the invoice that this credit note cancels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cancels: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) one_off: Option<OneOffDetails>,
    /// The requester's key for a one-off charge or a credit note.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reference: Option<String>,
    /// A closed period of a vendor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) vendor_period: Option<(Period, VendorStatement)>,
}

/// The details of a one-off charge that its ledger entry lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OneOffDetails {
    /// The ID of the entry.
    pub(crate) entry: String,
    pub(crate) quantity: u32,
    pub(crate) price: Decimal,
}

/// A correction of one day's calls of one jurisdiction.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DailyCallCorrection {
    pub(crate) day: Day,
    /// The number of the whole day's charges that could be rated.
    pub(crate) rated: u64,
    /// The number of those that could not, in rows with an erased number. 0 before data format 11.
    #[serde(default)]
    pub(crate) erased: u64,
    /// `None` before data format 10.
    #[serde(default)]
    pub(crate) supply: Option<Supply>,
    pub(crate) amount: Money,
}

/// The exact amounts behind an invoice.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BilledAmounts {
    pub(crate) period: Period,
    /// The period as instants, which stay valid if the account's time zone changes.
    pub(crate) span: Range<Wall>,
    pub(crate) calls: Usage,
    /// The late calls of earlier invoices' periods.
    pub(crate) late: Vec<(Period, Usage)>,
    /// The amounts of ledger entries, or their changes since an earlier invoice.
    pub(crate) entries: Vec<(LedgerEntryKey, Money)>,
    pub(crate) closing_balance: Money,
    /// `None` before data format 11, when invoices showed it exactly.
    #[serde(default)]
    pub(crate) previous_balance: Option<Money>,
    /// The change of the balance that no stored CDR explains.
    #[serde(default)]
    pub(crate) not_itemised: Money,
    #[serde(default)]
    pub(crate) split: TaxSplit,
    /// `calls` and `late` by class.
    #[serde(default)]
    pub(crate) classes: Vec<(TaxClass, Usage)>,
}

/// Identifies a ledger entry by day and ID. A payment has no day here, because that depends on the time zone.
pub(crate) type LedgerEntryKey = (Option<Day>, String);

impl BillingRecordBody {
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
    BillingRecordBody::parse(record).map(|body| body.invoice)
}

/// An account's billing records, oldest first.
#[derive(Clone, Debug, Default)]
pub struct BillingHistory(Vec<BillingRecordBody>);

impl BillingHistory {
    /// Parses all records of one account.
    ///
    /// # Errors
    /// A record is unreadable.
    pub fn parse(records: &[BillingRecord]) -> Result<Self, Error> {
        records.iter().map(BillingRecordBody::parse).collect::<Result<_, _>>().map(Self)
    }

    /// All invoices and credit notes, in the order of issue.
    pub fn documents(&self) -> impl DoubleEndedIterator<Item = &Invoice> {
        self.0.iter().filter_map(|body| body.invoice.as_ref())
    }

    /// The documents that have closed a period, in the order of their periods.
    pub(crate) fn invoices(&self) -> impl DoubleEndedIterator<Item = (&Invoice, &BilledAmounts)> {
        let closings =
            self.0.iter().filter_map(|it| it.invoice.as_ref().zip(it.billed.as_ref().or(it.backfilled.as_ref())));
        let mut closings: Vec<_> = closings.collect();
        closings.sort_by_key(|(_, billed)| billed.period);
        closings.into_iter()
    }

    /// The closed periods of a vendor, oldest first.
    pub fn vendor_periods(&self) -> impl DoubleEndedIterator<Item = &(Period, VendorStatement)> {
        self.0.iter().filter_map(|body| body.vendor_period.as_ref())
    }

    /// The last day that is closed.
    #[must_use]
    pub fn closed_through(&self) -> Option<Day> {
        let invoiced = self.invoices().next_back().map(|(_, billed)| billed.period.last);
        invoiced.or_else(|| self.vendor_periods().next_back().map(|(period, _)| period.last))
    }

    /// The document that has closed a day.
    pub(crate) fn covering(&self, day: Day) -> Option<(&Invoice, &BilledAmounts)> {
        self.invoices().find(|(_, billed)| billed.period.contains(day))
    }

    /// Whether the invoice of a day is cancelled and not reissued.
    pub(crate) fn is_waived(&self, day: Day) -> bool {
        self.covering(day).is_some_and(|(invoice, _)| self.cancellation(self.current(invoice)).is_some())
    }

    pub(crate) fn cancellation(&self, invoice: &Invoice) -> Option<&Invoice> {
        self.0.iter().find(|body| body.cancels.as_ref() == Some(&invoice.number))?.invoice.as_ref()
    }

    pub(crate) fn replacement(&self, invoice: &Invoice) -> Option<&Invoice> {
        self.documents().find(|it| it.replaces.as_ref() == Some(&invoice.number))
    }

    /// The invoice itself, or its latest replacement.
    pub(crate) fn current<'a>(&'a self, invoice: &'a Invoice) -> &'a Invoice {
        self.documents().fold(invoice, |it, next| if next.replaces.as_ref() == Some(&it.number) { next } else { it })
    }

    /// An invoice's lines, followed by those with which credit notes have corrected it, except a cancellation.
    pub(crate) fn remainder(&self, invoice: &Invoice) -> Result<DraftDocument, Error> {
        let mut lines = DraftLine::all_of(invoice, 0)?;
        let notes = self.0.iter().filter(|body| body.cancels.is_none()).filter_map(|body| body.invoice.as_ref());
        for (note, batch) in notes.filter(|note| note.corrects.contains(&invoice.number)).zip(1..) {
            let all = DraftLine::all_of(note, batch)?.into_iter();
            lines.extend(all.filter(|line| line.text.corrects.as_ref() == Some(&invoice.number)));
        }
        Ok(DraftDocument { currency: stored(&invoice.currency)?, lines })
    }

    pub(crate) fn referenced(&self, reference: &str) -> Option<&BillingRecordBody> {
        self.0.iter().find(|body| body.reference.as_deref() == Some(reference))
    }

    /// The one-off charge that posted the entry with this ID.
    pub(crate) fn one_off(&self, entry: &str) -> Option<&OneOffDetails> {
        self.0.iter().filter_map(|body| body.one_off.as_ref()).find(|charge| charge.entry == entry)
    }

    /// The amounts by jurisdiction of the re-rating that posted the entry with this ID, if it has recorded them.
    pub(crate) fn rerating(&self, entry: &str) -> Option<BTreeMap<Supply, Money>> {
        let sequence: usize = entry.strip_prefix("rerating-")?.parse().ok()?;
        let mut amounts = BTreeMap::<Supply, Money>::new();
        for correction in &self.0.get(sequence)?.rerated {
            *amounts.entry(correction.supply?).or_default() += correction.amount;
        }
        Some(amounts)
    }

    /// The history once a record is appended.
    pub(crate) fn with(&self, body: &BillingRecordBody) -> Self {
        Self(self.0.iter().chain([body]).cloned().collect())
    }

    /// What re-ratings have added to the charges of each day.
    pub(crate) fn rerated(&self) -> impl Iterator<Item = DailyCallCorrection> {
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
        body: &BillingRecordBody,
        entries: Vec<LedgerEntry>,
    ) -> Change {
        let body = serde_json::to_string(body).expect("a body has no map, so it always serialises");
        let record = BillingRecord { account: account.clone(), sequence: self.sequence(), series, serial: 0, body };
        Change::Bill { record, entries }
    }
}
