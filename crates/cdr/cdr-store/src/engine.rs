//! The keys and values below the database: RocksDB with a column family per day, or memory in a simulation.

use crate::error::{Result, damaged, failed};
use parking_lot::Mutex;
use rocksdb::{
    BottommostLevelCompaction, BoundColumnFamily, CompactOptions, DBCompressionType, DBWithThreadMode, ErrorKind,
    IteratorMode, LogLevel, MergeOperands, MultiThreaded, Options, ReadOptions, SnapshotWithThreadMode, WriteBatch,
    WriteOptions,
};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use store_memory::Store;

/// The column family of the settings.
const SETTINGS_FAMILY: &str = rocksdb::DEFAULT_COLUMN_FAMILY_NAME;

type Db = DBWithThreadMode<MultiThreaded>;
type Family<'d> = Arc<BoundColumnFamily<'d>>;
type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// A simulated node's history, which outlives the node. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct MemoryStorage(Arc<Mutex<MemoryContent>>);

#[derive(Clone, Debug, Default)]
struct MemoryContent {
    settings: BTreeMap<String, Vec<u8>>,
    days: BTreeMap<u64, Arc<Entries>>,
}

impl MemoryStorage {
    /// An independent copy.
    #[must_use]
    pub fn image(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().clone())))
    }

    pub(crate) fn days(&self) -> Vec<u64> {
        self.0.lock().days.keys().copied().collect()
    }

    fn write(&self, day: u64, batch: Batch) {
        let mut content = self.0.lock();
        let entries = Arc::make_mut(content.days.entry(day).or_default());
        for change in batch {
            match change {
                Change::Put(key, value) => _ = entries.insert(key, value),
                Change::Append(key, value) => entries.entry(key).or_default().extend(value),
                Change::Delete(key) => _ = entries.remove(&key),
                Change::DeleteRange(keys) => entries.retain(|key, _| !keys.contains(key)),
            }
        }
    }
}

/// Changes of one day that are written atomically.
pub(crate) type Batch = Vec<Change>;

pub(crate) enum Change {
    Put(Vec<u8>, Vec<u8>),
    Append(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    DeleteRange(Range<Vec<u8>>),
}

pub(crate) enum Engine {
    Disk(Db, Options),
    Memory(MemoryStorage),
}

impl Engine {
    /// Opens or creates RocksDB in `folder`, and lists its days. A corrupt one is renamed and replaced by an empty one.
    pub(crate) fn open(folder: &Path) -> Result<(Self, Vec<u64>)> {
        let options = options();
        let open = || {
            let names = Db::list_cf(&options, folder).unwrap_or_else(|_| vec![SETTINGS_FAMILY.to_owned()]);
            let families = names
                .iter()
                .map(|name| (name, if name == SETTINGS_FAMILY { settings_options() } else { options.clone() }));
            Db::open_cf_with_opts(&options, folder, families).map(|db| (db, names))
        };
        let (db, names) = match open() {
            Err(error) if error.kind() == ErrorKind::Corruption => {
                let aside = folder.with_extension("damaged");
                tracing::error!(%error, "history: the CDR database is damaged; moving it to {} and refilling it", aside.display());
                // An earlier damaged database, if there is one, gives way.
                let _ = std::fs::remove_dir_all(&aside);
                std::fs::rename(folder, aside).map_err(failed)?;
                open()
            }
            opened => opened,
        }
        .map_err(failed)?;
        Ok((Self::Disk(db, options), names.iter().filter_map(|name| name.parse().ok()).collect()))
    }

    pub(crate) fn setting(&self, name: &str) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Disk(db, _) => db.get(name).map_err(failed),
            Self::Memory(memory) => Ok(memory.0.lock().settings.get(name).cloned()),
        }
    }

    pub(crate) fn set(&self, name: &str, value: Vec<u8>) -> Result<()> {
        match self {
            Self::Disk(db, _) => db.put_opt(name, value, &write_options(true)).map_err(failed)?,
            Self::Memory(memory) => _ = memory.0.lock().settings.insert(name.to_owned(), value),
        }
        Ok(())
    }

    /// Reads past the cache: nearly all keys are hashed IDs, whose blocks are not read again. RocksDB caches a file's
    /// filter when it writes the file.
    pub(crate) fn get(&self, day: u64, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Disk(db, _) => {
                family(db, day).map_or(Ok(None), |family| db.get_cf_opt(&family, key, &uncached()).map_err(failed))
            }
            Self::Memory(_) => self.snapshot(day).map_or(Ok(None), |snapshot| snapshot.get(key)),
        }
    }

    pub(crate) fn snapshot(&self, day: u64) -> Option<Snapshot<'_>> {
        match self {
            Self::Disk(db, _) => family(db, day).map(|family| Snapshot::Disk(db.snapshot(), family)),
            Self::Memory(memory) => memory.0.lock().days.get(&day).cloned().map(Snapshot::Memory),
        }
    }

    /// Writes to a day, which is created if necessary.
    pub(crate) fn write(&self, day: u64, batch: Batch, is_synced: bool) -> Result<()> {
        match self {
            Self::Disk(db, options) => {
                let (family, mut encoded) = (create_family(db, options, day)?, WriteBatch::default());
                for change in batch {
                    match change {
                        Change::Put(key, value) => encoded.put_cf(&family, key, value),
                        Change::Append(key, value) => encoded.merge_cf(&family, key, value),
                        Change::Delete(key) => encoded.delete_cf(&family, key),
                        Change::DeleteRange(keys) => encoded.delete_range_cf(&family, keys.start, keys.end),
                    }
                }
                db.write_opt(encoded, &write_options(is_synced)).map_err(failed)?;
            }
            Self::Memory(memory) => memory.write(day, batch),
        }
        Ok(())
    }

    pub(crate) fn delete(&self, day: u64) -> Result<()> {
        match self {
            Self::Disk(db, _) => db.drop_cf(&day.to_string()).map_err(failed)?,
            Self::Memory(memory) => _ = memory.0.lock().days.remove(&day),
        }
        Ok(())
    }

    pub(crate) fn compact(&self, day: u64) {
        if let Self::Disk(db, _) = self
            && let Some(family) = family(db, day)
        {
            let mut options = CompactOptions::default();
            options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
            db.compact_range_cf_opt(&family, None::<&[u8]>, None::<&[u8]>, &options);
        }
    }

    /// Flushes `days` and the settings.
    pub(crate) fn flush(&self, days: impl Iterator<Item = u64>) -> Result<()> {
        let Self::Disk(db, _) = self else { return Ok(()) };
        days.filter_map(|day| family(db, day)).try_for_each(|family| db.flush_cf(&family)).map_err(failed)?;
        db.flush().map_err(failed)
    }

    pub(crate) fn bytes(&self) -> u64 {
        let Self::Disk(db, _) = self else { return 0 };
        db.live_files().unwrap_or_default().iter().map(|file| file.size as u64).sum()
    }
}

/// One day's keys and values at one moment.
pub(crate) enum Snapshot<'d> {
    Disk(SnapshotWithThreadMode<'d, Db>, Family<'d>),
    Memory(Arc<Entries>),
}

impl Snapshot<'_> {
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Disk(snapshot, family) => snapshot.get_cf(family, key).map_err(failed),
            Self::Memory(entries) => Ok(entries.get(key).cloned()),
        }
    }

    /// Like [`Self::get`], but leaves the cache to the filters and indexes that every write needs.
    pub(crate) fn get_uncached(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Disk(snapshot, family) => snapshot.get_cf_opt(family, key, uncached()).map_err(failed),
            Self::Memory(_) => self.get(key),
        }
    }

    /// Calls `visit` with each key in a range and its value, in order.
    pub(crate) fn scan(&self, keys: Range<Vec<u8>>, mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        match self {
            Self::Disk(snapshot, family) => {
                // Only the tail is scanned. Its blocks would stay in the cache long after it is sealed.
                let mut options = uncached();
                options.set_iterate_lower_bound(keys.start);
                options.set_iterate_upper_bound(keys.end);
                let mut entries = snapshot.iterator_cf_opt(family, options, IteratorMode::Start);
                entries.try_for_each(|entry| entry.map_err(failed).and_then(|(key, value)| visit(&key, &value)))
            }
            Self::Memory(entries) => entries.range(keys).try_for_each(|(key, value)| visit(key, value)),
        }
    }
}

fn uncached() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options
}

fn family(db: &Db, day: u64) -> Option<Family<'_>> {
    db.cf_handle(&day.to_string())
}

fn create_family<'d>(db: &'d Db, options: &Options, day: u64) -> Result<Family<'d>> {
    if family(db, day).is_none() {
        let created = db.create_cf(day.to_string(), options);
        // Another thread may have created it meanwhile.
        created.or_else(|error| family(db, day).map(drop).ok_or_else(|| failed(error)))?;
    }
    family(db, day).ok_or_else(damaged)
}

fn options() -> Options {
    let (mut options, mut table) = (Store::History.options(), store_memory::table_options());
    table.set_cache_index_and_filter_blocks(true);
    table.set_block_size(8 << 10);
    table.set_bloom_filter(10.0, false);
    table.set_index_type(rocksdb::BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    options.set_block_based_table_factory(&table);
    options.create_if_missing(true);
    // glibc puts a block into any free part of its heap that fits, which then outlives the write buffer. These blocks
    // are too large for that, so they are mapped, and returned after each flush.
    options.set_arena_block_size(Store::History.write_bytes() / 8);
    options.set_compression_type(DBCompressionType::None);
    options.set_merge_operator_associative("append", append_postings);
    // The settings never fill a write buffer, and keep every log file until this limit flushes them.
    options.set_max_total_wal_size(Store::History.write_bytes() as u64 / 2);
    options.set_manifest_preallocation_size(64 << 10);
    options.set_max_open_files(256);
    options.set_log_level(LogLevel::Warn);
    options.set_keep_log_file_num(2);
    options
}

/// The settings are a few values that are overwritten, so their tiny files are merged at once.
fn settings_options() -> Options {
    let mut options = options();
    options.set_level_zero_file_num_compaction_trigger(1);
    options
}

fn append_postings(_: &[u8], stored: Option<&[u8]>, added: &MergeOperands) -> Option<Vec<u8>> {
    let mut all = stored.unwrap_or_default().to_vec();
    added.iter().for_each(|postings| all.extend_from_slice(postings));
    Some(all)
}

fn write_options(is_synced: bool) -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(is_synced);
    options
}
