//! Stores and lists the ledger's entries. Like payments, they are kept only on disk.

use crate::size::portions;
use crate::{SideHandle, SideTransaction, StoredRecords, TableStoreError};
use ledger::credit::Day;
use ledger::{Change, FeeRenewal, LedgerEntry, Subscriptions};
use primitives::clock::Wall;
use std::cmp::Reverse;

/// The most bytes of renewals in one Raft log entry.
const FEE_RENEWAL_BATCH_BYTES: usize = 64 << 10;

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
pub(crate) fn keep_newest(entries: &mut Vec<LedgerEntry>, limit: usize) {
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
}
