//! The keys and values below the event log: RocksDB, or memory in a simulation.

use parking_lot::Mutex;
use rocksdb::{
    DB, Direction, Error, IteratorMode, LogLevel, ReadOptions, WriteBatch, WriteBatchIterator, WriteOptions,
};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::path::PathBuf;
use std::sync::Arc;

type Bytes = Box<[u8]>;
type Entries<'d> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), Error>> + 'd>;

/// Where a node stores its event log.
#[derive(Clone, Debug)]
pub enum Storage {
    /// In this directory, which is created with the first event.
    Disk(PathBuf),
    /// In memory, for a simulation.
    Memory(MemoryStore),
}

/// A simulated node's event log, which outlives the node. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(Arc<Mutex<BTreeMap<Bytes, Bytes>>>);

impl MemoryStore {
    /// An independent copy.
    #[must_use]
    pub fn image(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().clone())))
    }
}

impl WriteBatchIterator for MemoryStore {
    fn put(&mut self, key: Bytes, value: Bytes) {
        self.0.lock().insert(key, value);
    }

    fn delete(&mut self, key: Bytes) {
        self.0.lock().remove(&key);
    }
}

impl Storage {
    pub(crate) fn exists(&self) -> bool {
        match self {
            Self::Disk(folder) => folder.exists(),
            Self::Memory(memory) => !memory.0.lock().is_empty(),
        }
    }

    pub(crate) fn open(&self) -> Result<Engine, Error> {
        match self {
            Self::Disk(folder) => open_db(folder).map(Engine::Disk),
            Self::Memory(memory) => Ok(Engine::Memory(memory.clone())),
        }
    }
}

/// An open [`Storage`].
pub(crate) enum Engine {
    Disk(DB),
    Memory(MemoryStore),
}

impl Engine {
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        match self {
            Self::Disk(db) => db.get_opt(key, &uncached()),
            Self::Memory(memory) => Ok(memory.0.lock().get(key).map(|value| value.to_vec())),
        }
    }

    /// The keys and values from `first` to before `end`.
    pub(crate) fn scan(&self, first: &[u8], end: &[u8]) -> Entries<'_> {
        match self {
            Self::Disk(db) => {
                let mut options = uncached();
                options.set_iterate_upper_bound(end);
                Box::new(db.iterator_opt(IteratorMode::From(first, Direction::Forward), options))
            }
            Self::Memory(memory) => {
                let entries = memory.0.lock();
                let found = entries.range::<[u8], _>((Included(first), Excluded(end)));
                Box::new(Vec::from_iter(found.map(|(key, value)| Ok((key.clone(), value.clone())))).into_iter())
            }
        }
    }

    /// Writes and syncs a batch.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), Error> {
        match self {
            Self::Disk(db) => {
                let mut synced = WriteOptions::default();
                synced.set_sync(true);
                db.write_opt(batch, &synced)?;
            }
            Self::Memory(memory) => batch.iterate(&mut memory.clone()),
        }
        Ok(())
    }
}

/// Events are read once and IDs at random, so their blocks would only displace those of other stores from the cache.
fn uncached() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options
}

fn open_db(folder: &std::path::Path) -> Result<DB, Error> {
    let (mut options, mut table) = (store_memory::Store::Events.options(), store_memory::table_options());
    // Nearly every ID that is looked up is new.
    table.set_bloom_filter(10.0, false);
    // Events are read in order, and larger blocks keep the index of each open file small.
    table.set_block_size(16 << 10);
    options.set_block_based_table_factory(&table);
    // Every flush spans all keys, so each compaction rewrites the whole first level. It must be small.
    options.set_max_bytes_for_level_base(4 << 20);
    options.set_target_file_size_base(2 << 20);
    options.set_target_file_size_multiplier(2);
    options.create_if_missing(true);
    options.set_max_background_jobs(1);
    // Only the files with IDs are read often, and each open file keeps its index in memory. With several shards, the
    // limit would be rounded up to one file for each.
    options.set_max_open_files(30);
    options.set_table_cache_num_shard_bits(0);
    options.set_keep_log_file_num(1);
    // A RocksDB built with assertions, such as Debian's, aborts when it writes its info log after the disk was full.
    options.set_log_level(LogLevel::Header);
    options.set_stats_dump_period_sec(0);
    DB::open(&options, folder)
}
