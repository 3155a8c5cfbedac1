//! Reads and writes that work alike on disk and in memory. They fail only on disk, with RocksDB's error.

use crate::memory::FamilyEntries;
use crate::{Change, DEFAULT_FAMILY, Error, KeyValue, MemoryStore, RocksDb, encode};
use rocksdb::{
    BoundColumnFamily, DBRawIteratorWithThreadMode, Options, ReadOptions, SnapshotWithThreadMode, WriteBatch,
    WriteOptions,
};
use std::ops::{Bound, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// An open database. Compaction and other upkeep of files go to RocksDB directly.
pub enum Database {
    /// In a directory.
    Disk(RocksDb),
    /// In a simulation.
    Memory(MemoryStore),
}

impl Database {
    /// Opens or creates RocksDB in `folder`, and lists its column families. `options` gives those of a column family;
    /// those of [`DEFAULT_FAMILY`] also apply to the database.
    pub fn open(folder: &Path, options: impl Fn(&str) -> Options) -> Result<(Self, Vec<String>), Error> {
        let mut common = options(DEFAULT_FAMILY);
        common.create_if_missing(true);
        let names = RocksDb::list_cf(&common, folder).unwrap_or_else(|_| vec![DEFAULT_FAMILY.to_owned()]);
        let db = RocksDb::open_cf_with_opts(&common, folder, names.iter().map(|name| (name, options(name))))?;
        Ok((Self::Disk(db), names))
    }

    /// Opens a simulated disk as after a crash.
    #[must_use]
    pub fn in_memory(memory: &MemoryStore) -> Self {
        memory.lose_unsynced();
        Self::Memory(memory.clone())
    }

    /// A key's value.
    pub fn get(&self, family: &str, key: &[u8], options: &ReadOptions) -> Result<Option<Vec<u8>>, Error> {
        match self {
            Self::Disk(db) => {
                Ok(db.cf_handle(family).map_or(Ok(None), |family| db.get_cf_opt(&family, key, options))?)
            }
            Self::Memory(memory) => Ok(memory.family(family).and_then(|entries| entries.get(key).cloned())),
        }
    }

    /// Reads a range of keys in order, as they are now.
    #[must_use]
    pub fn scan(&self, family: &str, keys: Range<Vec<u8>>, options: ReadOptions) -> Cursor<'_> {
        match self {
            Self::Disk(db) => match db.cf_handle(family) {
                Some(family) => Cursor::on_disk(db.raw_iterator_cf_opt(&family, bounded(options, keys))),
                None => Cursor::in_memory(FamilyEntries::default(), keys),
            },
            Self::Memory(memory) => Cursor::in_memory(memory.family(family).unwrap_or_default(), keys),
        }
    }

    /// The greatest key of a column family, with its value.
    pub fn last(&self, family: &str) -> Result<Option<KeyValue>, Error> {
        match self.snapshot(family) {
            Some(Snapshot::Disk(snapshot, family)) => {
                let mut iterator = snapshot.raw_iterator_cf_opt(&family, uncached());
                iterator.seek_to_last();
                iterator.status()?;
                Ok(iterator.item().map(|(key, value)| (key.into(), value.into())))
            }
            Some(Snapshot::Memory(entries)) => {
                Ok(entries.last_key_value().map(|(key, value)| (key.clone(), value.clone())))
            }
            None => Ok(None),
        }
    }

    /// A column family as it is now, if it exists.
    #[must_use]
    pub fn snapshot(&self, family: &str) -> Option<Snapshot<'_>> {
        match self {
            Self::Disk(db) => db.cf_handle(family).map(|family| Snapshot::Disk(db.snapshot(), family)),
            Self::Memory(memory) => memory.family(family).map(Snapshot::Memory),
        }
    }

    /// Writes changes of a column family atomically. Unless `is_synced`, they are durable only after the next sync.
    pub fn write(&self, family: &str, changes: Vec<Change>, is_synced: bool) -> Result<(), Error> {
        let changes = changes.into_iter().map(|change| (family, change));
        match self {
            Self::Disk(db) => {
                let (mut batch, mut options) = (WriteBatch::default(), WriteOptions::default());
                encode(db, &mut batch, changes)?;
                options.set_sync(is_synced);
                db.write_opt(batch, &options)?;
            }
            Self::Memory(memory) => memory.write(changes, is_synced),
        }
        Ok(())
    }

    /// Makes all writes so far durable.
    pub fn sync(&self) -> Result<(), Error> {
        match self {
            Self::Disk(db) => db.flush_wal(true)?,
            Self::Memory(memory) => memory.write([], true),
        }
        Ok(())
    }

    /// Creates a column family, unless it exists or another thread creates it meanwhile.
    pub fn create_family(&self, family: &str, options: impl FnOnce(&str) -> Options) -> Result<(), Error> {
        if let Self::Disk(db) = self
            && db.cf_handle(family).is_none()
        {
            db.create_cf(family, &options(family)).or_else(|error| db.cf_handle(family).map(drop).ok_or(error))?;
        }
        Ok(())
    }

    /// Deletes a column family.
    pub fn drop_family(&self, family: &str) -> Result<(), Error> {
        match self {
            Self::Disk(db) => db.drop_cf(family)?,
            Self::Memory(memory) => memory.drop_family(family),
        }
        Ok(())
    }
}

/// One column family at one moment.
pub enum Snapshot<'d> {
    /// It stays readable if the column family is dropped.
    Disk(SnapshotWithThreadMode<'d, RocksDb>, Arc<BoundColumnFamily<'d>>),
    /// The next write copies the entries.
    Memory(FamilyEntries),
}

impl Snapshot<'_> {
    /// A key's value.
    pub fn get(&self, key: &[u8], options: ReadOptions) -> Result<Option<Vec<u8>>, Error> {
        match self {
            Self::Disk(snapshot, family) => Ok(snapshot.get_cf_opt(family, key, options)?),
            Self::Memory(entries) => Ok(entries.get(key).cloned()),
        }
    }

    /// Reads a range of keys in order.
    #[must_use]
    pub fn scan(&self, keys: Range<Vec<u8>>, options: ReadOptions) -> Cursor<'_> {
        match self {
            Self::Disk(snapshot, family) => {
                Cursor::on_disk(snapshot.raw_iterator_cf_opt(family, bounded(options, keys)))
            }
            Self::Memory(entries) => Cursor::in_memory(Arc::clone(entries), keys),
        }
    }
}

/// A scan in progress. It lends each entry instead of copying it.
pub struct Cursor<'d>(CursorPosition<'d>);

enum CursorPosition<'d> {
    Disk { iterator: DBRawIteratorWithThreadMode<'d, RocksDb>, has_started: bool },
    Memory { entries: FamilyEntries, from: Bound<Vec<u8>>, end: Vec<u8> },
}

type BorrowedKeyValue<'c> = (&'c [u8], &'c [u8]);

impl<'d> Cursor<'d> {
    fn on_disk(mut iterator: DBRawIteratorWithThreadMode<'d, RocksDb>) -> Self {
        iterator.seek_to_first();
        Self(CursorPosition::Disk { iterator, has_started: false })
    }

    fn in_memory(entries: FamilyEntries, keys: Range<Vec<u8>>) -> Self {
        Self(CursorPosition::Memory { entries, from: Bound::Included(keys.start), end: keys.end })
    }

    /// The next key and its value.
    pub fn advance(&mut self) -> Result<Option<BorrowedKeyValue<'_>>, Error> {
        match &mut self.0 {
            CursorPosition::Disk { iterator, has_started } => {
                if std::mem::replace(has_started, true) && iterator.valid() {
                    iterator.next();
                }
                iterator.status()?;
                Ok(iterator.item())
            }
            CursorPosition::Memory { entries, from, end } => {
                let next = entries.range((from.clone(), Bound::Unbounded)).next();
                let Some((key, value)) = next.filter(|(key, _)| **key < *end) else { return Ok(None) };
                *from = Bound::Excluded(key.clone());
                Ok(Some((key, value)))
            }
        }
    }
}

/// The keys from `first` on. No store has a key that begins with 64 bytes of `0xff`.
#[must_use]
pub fn keys_from(first: &[u8]) -> Range<Vec<u8>> {
    first.to_vec()..vec![0xff; 64]
}

/// Options for data that is read once, and would only displace other blocks from the shared cache.
#[must_use]
pub fn uncached() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options
}

fn bounded(mut options: ReadOptions, keys: Range<Vec<u8>>) -> ReadOptions {
    options.set_iterate_range(keys);
    options
}

/// Renames a damaged database, replacing any earlier damaged one, and returns its new path.
pub fn set_aside(folder: &Path) -> std::io::Result<PathBuf> {
    let aside = folder.with_extension("damaged");
    if aside.exists() {
        std::fs::remove_dir_all(&aside)?;
    }
    std::fs::rename(folder, &aside).map(|()| aside)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(mut cursor: Cursor<'_>) -> Vec<(u8, u8)> {
        let all = std::iter::from_fn(|| cursor.advance().unwrap().map(|(key, value)| (key[0], value[0]))).collect();
        assert_eq!(cursor.advance().unwrap(), None);
        all
    }

    #[test]
    fn disk_and_memory_give_the_same_results() {
        let (folder, options) = (tempfile::tempdir().unwrap(), |_: &str| crate::budget::portable_options());
        for db in [Database::open(folder.path(), options).unwrap().0, Database::in_memory(&MemoryStore::default())] {
            db.create_family("day", options).unwrap();
            db.write("day", (1..=5).map(|key| Change::Put(vec![key], vec![0])).collect(), false).unwrap();
            let before = db.snapshot("day").unwrap();
            let changes =
                vec![Change::DeleteRange(vec![2]..vec![4]), Change::Put(vec![3], vec![9]), Change::Delete(vec![5])];
            db.write("day", changes, true).unwrap();
            assert_eq!(entries(db.scan("day", keys_from(&[]), uncached())), [(1, 0), (3, 9), (4, 0)]);
            assert_eq!(entries(db.scan("day", vec![3]..vec![3], uncached())), []);
            assert_eq!(db.last("day").unwrap(), Some((vec![4], vec![0])));
            db.drop_family("day").unwrap();
            assert_eq!(db.get("day", &[1], &uncached()).unwrap(), None);
            assert_eq!(entries(before.scan(vec![2]..vec![4], uncached())), [(2, 0), (3, 0)]);
        }
    }
}
