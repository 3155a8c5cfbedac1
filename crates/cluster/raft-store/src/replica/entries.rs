//! Stores and lists the ledger's entries. Like payments, they are kept only on disk.

use super::Replica;
use crate::Error;
use crate::store::{self, Batch, Family};
use ledger::LedgerEntry;
use ledger::credit::Day;
use std::cmp::Reverse;

const ENTRY_PREFIX: &[u8] = b"$e";

/// Adds an entry to the batch, replacing one with the same account, day and ID.
pub(super) fn put(batch: &mut Batch, entry: &LedgerEntry) -> Result<(), Error> {
    let key = [&first_key(&entry.account, entry.day)[..], entry.id.as_bytes()].concat();
    batch.put(Family::Cluster, key, store::encode(entry)?);
    Ok(())
}

/// The lowest key of an account's entries of a day. Account names never contain NUL.
fn first_key(account: &str, day: Day) -> Vec<u8> {
    [ENTRY_PREFIX, account.as_bytes(), b"\0", &u32::try_from(day.0).unwrap_or(0).to_be_bytes()[..]].concat()
}

/// Sorts entries, newest first, and keeps `limit` of them.
pub(crate) fn keep_newest(entries: &mut Vec<LedgerEntry>, limit: usize) {
    entries.sort_by_cached_key(|entry| Reverse(entry.position()));
    entries.truncate(limit);
}

impl Replica {
    /// The newest `limit` stored entries that `selects` accepts: of one account since a day, or of all accounts.
    pub(crate) fn entries(
        &self,
        from: Option<(&str, Day)>,
        selects: impl Fn(&LedgerEntry) -> bool,
        limit: usize,
    ) -> Result<Vec<LedgerEntry>, Error> {
        let start = from.map_or_else(|| ENTRY_PREFIX.to_vec(), |(account, day)| first_key(account, day));
        let prefix = &start[..from.map_or(ENTRY_PREFIX.len(), |_| start.len() - size_of::<u32>())];
        let mut entries = Vec::new();
        self.engine.scan(Family::Cluster, &start, |key, value| {
            if !key.starts_with(prefix) {
                return Ok(false);
            }
            let entry: LedgerEntry = serde_json::from_slice(value)
                .map_err(|error| self.engine.broken(format!("a ledger entry: {error}")))?;
            if selects(&entry) {
                entries.push(entry);
            }
            if entries.len() > limit.saturating_mul(2) {
                keep_newest(&mut entries, limit);
            }
            Ok(true)
        })?;
        keep_newest(&mut entries, limit);
        Ok(entries)
    }
}
