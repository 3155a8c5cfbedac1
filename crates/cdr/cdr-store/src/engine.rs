//! The layout of the history: a column family per day, and the default one for settings.

use crate::error::{Result, failed};
use kv_store::budget::RocksDbStoreKind;
use kv_store::{Change, DEFAULT_FAMILY, Database, MemoryStore, Snapshot, uncached};
use rocksdb::{BottommostLevelCompaction, CompactOptions, DBCompressionType, MergeOperands, Options};
use std::path::Path;

/// Changes of one day that are written atomically.
pub(crate) type DayWriteBatch = Vec<Change>;

pub(crate) struct Engine(Database);

impl Engine {
    /// Opens or creates RocksDB in `folder`, and lists its days. A corrupt one is renamed and replaced by an empty one.
    pub(crate) fn open(folder: &Path) -> Result<(Self, Vec<u64>)> {
        let mut opened = Database::open(folder, options);
        if let Err(error) = &opened
            && error.is_corruption()
        {
            let aside = kv_store::set_aside(folder).map_err(failed)?;
            tracing::error!(%error, "history: the CDR database is damaged; moving it to {} and refilling it", aside.display());
            opened = Database::open(folder, options);
        }
        opened.map(|(db, families)| (Self(db), days(&families))).map_err(failed)
    }

    pub(crate) fn in_memory(memory: &MemoryStore) -> (Self, Vec<u64>) {
        (Self(Database::in_memory(memory)), days(&memory.families()))
    }

    pub(crate) fn setting(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.0.get(DEFAULT_FAMILY, name.as_bytes(), &rocksdb::ReadOptions::default()).map_err(failed)
    }

    pub(crate) fn set(&self, name: &str, value: Vec<u8>) -> Result<()> {
        self.0.write(DEFAULT_FAMILY, vec![Change::Put(name.into(), value)], true).map_err(failed)
    }

    /// Reads past the cache: nearly all keys are hashed IDs, whose blocks are not read again. RocksDB caches a file's
    /// filter when it writes the file.
    pub(crate) fn get(&self, day: u64, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.0.get(&day.to_string(), key, &uncached()).map_err(failed)
    }

    pub(crate) fn snapshot(&self, day: u64) -> Option<Snapshot<'_>> {
        self.0.snapshot(&day.to_string())
    }

    /// Writes to a day, which is created if necessary.
    pub(crate) fn write(&self, day: u64, batch: DayWriteBatch, is_synced: bool) -> Result<()> {
        let family = day.to_string();
        self.0.create_family(&family, options).map_err(failed)?;
        self.0.write(&family, batch, is_synced).map_err(failed)
    }

    pub(crate) fn delete(&self, day: u64) -> Result<()> {
        self.0.drop_family(&day.to_string()).map_err(failed)
    }

    pub(crate) fn compact(&self, day: u64) {
        if let Database::Disk(db) = &self.0
            && let Some(family) = db.cf_handle(&day.to_string())
        {
            let mut options = CompactOptions::default();
            options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
            db.compact_range_cf_opt(&family, None::<&[u8]>, None::<&[u8]>, &options);
        }
    }

    /// Flushes `days` and the settings.
    pub(crate) fn flush(&self, days: impl Iterator<Item = u64>) -> Result<()> {
        let Database::Disk(db) = &self.0 else { return self.0.sync().map_err(failed) };
        let mut families = days.filter_map(|day| db.cf_handle(&day.to_string()));
        families.try_for_each(|family| db.flush_cf(&family)).and_then(|()| db.flush()).map_err(failed)
    }

    pub(crate) fn bytes(&self) -> u64 {
        let Database::Disk(db) = &self.0 else { return 0 };
        db.live_files().unwrap_or_default().iter().map(|file| file.size as u64).sum()
    }
}

fn days(families: &[String]) -> Vec<u64> {
    families.iter().filter_map(|name| name.parse().ok()).collect()
}

fn options(family: &str) -> Options {
    let (mut options, mut table) = (RocksDbStoreKind::History.options(), kv_store::budget::table_options());
    table.set_cache_index_and_filter_blocks(true);
    table.set_block_size(8 << 10);
    table.set_bloom_filter(10.0, false);
    table.set_index_type(rocksdb::BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    options.set_block_based_table_factory(&table);
    // glibc puts a block into any free part of its heap that fits, which then outlives the write buffer. These blocks
    // are too large for that, so they are mapped, and returned after each flush.
    options.set_arena_block_size(RocksDbStoreKind::History.write_bytes() / 8);
    options.set_compression_type(DBCompressionType::None);
    options.set_merge_operator_associative("append", append_postings);
    // The settings never fill a write buffer, and keep every log file until this limit flushes them.
    options.set_max_total_wal_size(RocksDbStoreKind::History.write_bytes() as u64 / 2);
    options.set_manifest_preallocation_size(64 << 10);
    options.set_max_open_files(256);
    if family == DEFAULT_FAMILY {
        // The settings are a few values that are overwritten, so their tiny files are merged at once.
        options.set_level_zero_file_num_compaction_trigger(1);
    }
    options
}

fn append_postings(_: &[u8], stored: Option<&[u8]>, added: &MergeOperands) -> Option<Vec<u8>> {
    let mut all = stored.unwrap_or_default().to_vec();
    added.iter().for_each(|postings| all.extend_from_slice(postings));
    Some(all)
}
