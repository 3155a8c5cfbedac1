//! Stores and lists the ledger's entries. Like payments, they are kept only on disk.

use super::money;
use crate::size::portions;
use crate::{SideHandle, SideTransaction, StoredRecords, TableStoreError};
use ledger::credit::{Calendar, Day};
use ledger::{Change, EntryPosition, FeeRenewal, LedgerEntry, Payment, Subscriptions};
use primitives::clock::Wall;
use std::cmp::Reverse;
use std::ops::Range;

/// The most bytes of renewals in one Raft log entry.
const FEE_RENEWAL_BATCH_BYTES: usize = 256 << 10;

const LEDGER_ENTRY_KEY_PREFIX: &[u8] = b"$e";

/// Adds an entry to the batch, replacing one with the same account, day and ID.
pub(crate) fn put(tx: &mut SideTransaction<'_>, entry: &LedgerEntry) -> Result<(), TableStoreError> {
    let key = [&first_key(&entry.account, entry.day)[..], entry.id.as_bytes()].concat();
    tx.set(key, Some(entry))
}

/// The lowest key of an account's entries of a day. Account names never contain NUL.
fn first_key(account: &str, day: Day) -> Vec<u8> {
    [LEDGER_ENTRY_KEY_PREFIX, account.as_bytes(), b"\0", &u32::try_from(day.0).unwrap_or(0).to_be_bytes()[..]].concat()
}

/// Sorts entries, newest first, and keeps `limit` of them.
fn keep_newest(entries: &mut Vec<LedgerEntry>, limit: usize) {
    entries.sort_by_cached_key(|entry| Reverse(entry.position()));
    entries.truncate(limit);
}

/// The newest `limit` stored entries that `selects` accepts: of one account since a day, or of all accounts.
pub(crate) fn stored_entries(
    records: &dyn StoredRecords,
    from: Option<(&str, Day)>,
    selects: impl Fn(&LedgerEntry) -> bool,
    limit: usize,
) -> Result<Vec<LedgerEntry>, TableStoreError> {
    let start = from.map_or_else(|| LEDGER_ENTRY_KEY_PREFIX.to_vec(), |(account, day)| first_key(account, day));
    let prefix = &start[..from.map_or(LEDGER_ENTRY_KEY_PREFIX.len(), |_| start.len() - size_of::<u32>())];
    let mut entries = Vec::new();
    records.visit(prefix, &start, |_, entry| {
        if selects(&entry) {
            entries.push(entry);
        }
        if entries.len() > limit.saturating_mul(2) {
            keep_newest(&mut entries, limit);
        }
    })?;
    keep_newest(&mut entries, limit);
    Ok(entries)
}

impl SideHandle {
    /// Posts the monthly fees that are due at `now`. Repeating it, on any node, posts nothing twice.
    ///
    /// # Errors
    /// As [`SideHandle::submit`].
    pub async fn post_fees(&self, wanted: &Subscriptions, now: Wall) -> Result<(), TableStoreError> {
        let due: Vec<FeeRenewal> = self.ledger().renewals(wanted, now).collect();
        for renewals in portions(due, FEE_RENEWAL_BATCH_BYTES) {
            self.submit(Change::Renew(renewals)).await?;
        }
        Ok(())
    }

    /// Up to `limit` of an account's entries on `days`, payments included, newest first and continuing `after` a
    /// position.
    ///
    /// # Errors
    /// Fails if the entries cannot be read.
    pub async fn entries(
        &self,
        account: &str,
        days: Range<Day>,
        after: Option<EntryPosition>,
        limit: usize,
    ) -> Result<Vec<LedgerEntry>, TableStoreError> {
        let zone = self
            .0
            .view()
            .account(ledger::vendor::account_of(account).unwrap_or(account))
            .and_then(|row| row.timezone.clone());
        let account = account.to_owned();
        let read = move |records: &dyn StoredRecords| {
            let selects = |entry: &LedgerEntry| {
                days.contains(&entry.day) && after.as_ref().is_none_or(|after| entry.position() < *after)
            };
            let mut entries = stored_entries(records, Some((account.as_str(), days.start)), selects, limit)?;
            let mut calendar = Calendar::of(zone.as_deref());
            let dated = |payment: Payment| {
                let day = calendar.day(Wall(payment.at));
                LedgerEntry::of_payment(payment, day)
            };
            let payments = money::stored_payments(records, Some(&account), None, usize::MAX)?;
            entries.extend(payments.into_iter().map(dated).filter(selects));
            keep_newest(&mut entries, limit);
            Ok(entries)
        };
        self.read(read).await
    }
}
