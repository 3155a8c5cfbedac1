//! The changes that a write consists of.

use crate::{Error, RocksDb};
use rocksdb::WriteBatch;
use std::ops::Range;

/// A change of one column family.
#[derive(Clone)]
pub enum Change {
    /// Sets a key's value.
    Put(Vec<u8>, Vec<u8>),
    /// Extends a key's value. On disk, the column family needs a merge operator that concatenates.
    Append(Vec<u8>, Vec<u8>),
    /// Deletes a key.
    Delete(Vec<u8>),
    /// Deletes a range of keys.
    DeleteRange(Range<Vec<u8>>),
}

/// Adds changes, each with the name of its column family, to a RocksDB batch.
///
/// # Errors
/// [`Error::NoFamily`].
pub fn encode<'f>(
    db: &RocksDb,
    batch: &mut WriteBatch,
    changes: impl IntoIterator<Item = (&'f str, Change)>,
) -> Result<(), Error> {
    let mut changes = changes.into_iter().peekable();
    while let Some(&(name, _)) = changes.peek() {
        let family = db.cf_handle(name).ok_or_else(|| Error::NoFamily(name.to_owned()))?;
        while let Some((_, change)) = changes.next_if(|(next, _)| *next == name) {
            match change {
                Change::Put(key, value) => batch.put_cf(&family, key, value),
                Change::Append(key, value) => batch.merge_cf(&family, key, value),
                Change::Delete(key) => batch.delete_cf(&family, key),
                Change::DeleteRange(keys) => batch.delete_range_cf(&family, keys.start, keys.end),
            }
        }
    }
    Ok(())
}
