//! One memory budget for all RocksDB stores of a process: a shared block cache, and a share for each store's writes.
//!
//! By default, RocksDB gives every column family its own cache and 64 MB write buffers. Under light traffic these take
//! hours to fill, which looks like a leak.
//!
//! The options also fix the file format, so that data moves between builds with different versions of RocksDB.

use rocksdb::{BlockBasedOptions, Cache, DBCompressionType, Options};
use std::sync::{LazyLock, OnceLock};

/// The budget unless [`set_budget`] is called.
pub const DEFAULT_BUDGET_MEGABYTES: usize = 160;
/// The cache has what the stores' shares leave.
const CACHE_PERCENT: usize = 30;
/// The buffer of each file that RocksDB writes. It is outside the budget, and by default grows to 1 MB with the file.
const FILE_BUFFER_BYTES: u64 = 64 << 10;
/// The newest table format that RocksDB 7 reads. Version 9 would write format 6.
const SST_FORMAT_VERSION: i32 = 5;

static BUDGET_MEGABYTES: OnceLock<usize> = OnceLock::new();
static BLOCK_CACHE: LazyLock<Cache> =
    LazyLock::new(|| Cache::new_lru_cache(share(CACHE_PERCENT)).expect("creating an empty cache cannot fail"));

/// Sets the budget. It has no effect once a store is open.
pub fn set_budget(megabytes: usize) {
    BUDGET_MEGABYTES.get_or_init(|| megabytes);
}

fn share(percent: usize) -> usize {
    (*BUDGET_MEGABYTES.get_or_init(|| DEFAULT_BUDGET_MEGABYTES) << 20) * percent / 100
}

/// The bytes in the shared cache.
#[must_use]
pub fn cached_bytes() -> usize {
    BLOCK_CACHE.get_usage()
}

/// Table options that use the shared cache.
#[must_use]
pub fn table_options() -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&BLOCK_CACHE);
    table.set_format_version(SST_FORMAT_VERSION);
    table
}

/// Options whose files every supported RocksDB can read, whatever the defaults of the linked version.
#[must_use]
pub fn portable_options() -> Options {
    let mut options = Options::default();
    options.set_block_based_table_factory(&table_options());
    options.set_compression_type(DBCompressionType::Snappy);
    options
}

/// A RocksDB database of a node.
#[derive(Clone, Copy, Debug)]
pub enum RocksDbStoreKind {
    /// The tables and the Raft log.
    Tables,
    /// The CDR history.
    History,
    /// The event log.
    Events,
    /// The registrations.
    Registrations,
}

impl RocksDbStoreKind {
    /// The memory for the unflushed writes of all its column families.
    #[must_use]
    pub fn write_bytes(self) -> usize {
        share(match self {
            Self::Tables => 40,
            Self::History => 20,
            Self::Events | Self::Registrations => 5,
        })
    }

    /// Options for the database and for each of its column families, to which the caller adds its own.
    #[must_use]
    pub fn options(self) -> Options {
        let (mut options, bytes) = (portable_options(), self.write_bytes());
        options.set_db_write_buffer_size(bytes);
        // One buffer fills while the other is flushed.
        options.set_write_buffer_size(bytes / 2);
        // Even a nearly empty column family counts with a whole block.
        options.set_arena_block_size((bytes / 64).min(1 << 20));
        options.set_writable_file_max_buffer_size(FILE_BUFFER_BYTES);
        // A RocksDB built with assertions, such as Debian's, aborts when it writes its info log after the disk was
        // full. Failures are returned as errors anyway.
        options.set_log_level(rocksdb::LogLevel::Header);
        options.set_stats_dump_period_sec(0);
        options.set_keep_log_file_num(1);
        options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_and_reads_beyond_the_budget_stay_within_it() {
        set_budget(16);
        let (folder, mut options) = (tempfile::tempdir().unwrap(), RocksDbStoreKind::Events.options());
        options.create_if_missing(true);
        let db = rocksdb::DB::open(&options, folder.path()).unwrap();
        let bytes = |property: &str| db.property_int_value(property).unwrap().unwrap() as usize;
        for key in 0..2_000_u32 {
            db.put(key.to_be_bytes(), [7; 4_000]).unwrap();
            assert!(bytes("rocksdb.cur-size-all-mem-tables") < RocksDbStoreKind::Events.write_bytes() * 11 / 10);
        }
        assert_eq!(db.iterator(rocksdb::IteratorMode::Start).count(), 2_000);
        assert!((1..=share(CACHE_PERCENT)).contains(&cached_bytes()));
    }
}
