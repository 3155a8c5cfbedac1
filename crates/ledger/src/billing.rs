//! Billing records: invoices, credit notes and re-ratings. The ledger orders and numbers them and posts their entries
//! in one step. The `billing` crate defines their content.

use crate::entry::{Item, LedgerEntry};
use crate::{Around, Key, Ledger, Outcome, Writes, total};
use model::Name;
use serde::{Deserialize, Serialize};

/// An immutable record of an account's billing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BillingRecord {
    /// The account.
    pub account: Name,
    /// The number of earlier records of the account. The record was computed from exactly those, so the ledger refuses
    /// it if there are more by now.
    pub sequence: u64,
    /// The number series of an invoice or credit note; `None` for a record without a number.
    pub series: Option<Name>,
    /// The position in the series, from 1. The ledger assigns it.
    pub serial: u64,
    /// The content, as JSON.
    pub body: String,
}

impl BillingRecord {
    /// The number of the invoice or credit note, such as `INV-000042`.
    #[must_use]
    pub fn number(&self) -> Option<String> {
        self.series.as_ref().map(|series| format!("{series}-{:06}", self.serial))
    }
}

/// A count that orders billing records.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Counter {
    /// The records of an account.
    Account(Name),
    /// The numbers issued in a series.
    Series(Name),
}

/// What an invoice or credit note posts to the balance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum InvoicePart {
    /// The tax, since charges are posted without it.
    Tax,
    /// The difference between the exact charges and the lines in whole minor units.
    Rounding,
    /// The charges that a credit note refunds.
    Refund,
}

impl Ledger {
    /// The value of a counter.
    #[must_use]
    pub fn count(&self, counter: &Counter) -> u64 {
        self.counters.get(counter).copied().unwrap_or(0)
    }

    /// Numbers and stores a record and posts its entries, if it is the account's next one.
    pub(crate) fn bill(
        &mut self,
        record: &BillingRecord,
        entries: &[LedgerEntry],
        around: Around<'_>,
        writes: &mut Writes,
    ) -> Outcome {
        let serial = record.series.clone().map_or(0, |series| self.count(&Counter::Series(series)) + 1);
        let record = BillingRecord { serial, ..record.clone() };
        if !self.append(&record, writes) {
            return Outcome::Elsewhere(Some(self.count(&Counter::Account(record.account))));
        }
        let mut entries = entries.to_vec();
        for entry in &mut entries {
            if let Item::Invoice { number, .. } = &mut entry.item {
                *number = record.number().unwrap_or_default();
            }
        }
        // A backup has the entries of the accounts that have a plan.
        self.plans.entry(record.account.clone()).or_default();
        self.post(&record.account, (total(&entries), entries), around, writes);
        Outcome::Done
    }

    /// Stores a numbered record if it is the account's next one, and returns whether it was.
    pub(crate) fn append(&mut self, record: &BillingRecord, writes: &mut Writes) -> bool {
        let account = Counter::Account(record.account.clone());
        if self.count(&account) != record.sequence {
            return false;
        }
        let series = record.series.clone().map(|series| (Counter::Series(series), record.serial));
        for (counter, count) in series.into_iter().chain([(account, record.sequence + 1)]) {
            self.counters.insert(counter.clone(), count.max(self.count(&counter)));
            writes.keys.insert(Key::Counter(counter));
        }
        writes.records.push(record.clone());
        true
    }
}
