//! Orders and numbers billing records, and posts their entries in the same step.

use crate::billing_record::{BillingRecord, BillingRecordCounter};
use crate::entry::{EntryKind, LedgerEntry};
use crate::{ApplyContext, ChangeOutcome, Ledger, StorageKey, StorageWrites, total};

impl Ledger {
    /// The value of a counter.
    #[must_use]
    pub fn count(&self, counter: &BillingRecordCounter) -> u64 {
        self.counters.get(counter).copied().unwrap_or(0)
    }

    /// Numbers and stores a record and posts its entries, if it is the account's next one.
    pub(crate) fn bill(
        &mut self,
        record: &BillingRecord,
        entries: &[LedgerEntry],
        around: ApplyContext<'_>,
        writes: &mut StorageWrites,
    ) -> ChangeOutcome {
        let serial = record.series.clone().map_or(0, |series| self.count(&BillingRecordCounter::Series(series)) + 1);
        let record = BillingRecord { serial, ..record.clone() };
        if !self.append(&record, writes) {
            return ChangeOutcome::Elsewhere(Some(self.count(&BillingRecordCounter::Account(record.account))));
        }
        let mut entries = entries.to_vec();
        for entry in &mut entries {
            if let EntryKind::Invoice { number, .. } = &mut entry.item {
                *number = record.number().unwrap_or_default();
            }
        }
        // A backup has the entries of the accounts that have a plan.
        self.plans.entry(record.account.clone()).or_default();
        self.post(&record.account, (total(&entries), entries), around, writes);
        ChangeOutcome::Done
    }

    /// Stores a numbered record if it is the account's next one, and returns whether it was.
    pub(crate) fn append(&mut self, record: &BillingRecord, writes: &mut StorageWrites) -> bool {
        let account = BillingRecordCounter::Account(record.account.clone());
        if self.count(&account) != record.sequence {
            return false;
        }
        let series = record.series.clone().map(|series| (BillingRecordCounter::Series(series), record.serial));
        for (counter, count) in series.into_iter().chain([(account, record.sequence + 1)]) {
            self.counters.insert(counter.clone(), count.max(self.count(&counter)));
            writes.keys.insert(StorageKey::Counter(counter));
        }
        writes.records.push(record.clone());
        true
    }
}
