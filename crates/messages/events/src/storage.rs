//! The database below the event log: RocksDB, or memory in a simulation.

use kv_store::{Database, Error, MemoryStore};
use std::path::PathBuf;

/// Where a node stores its event log.
#[derive(Clone, Debug)]
pub enum Storage {
    /// In this directory, which is created with the first event.
    Disk(PathBuf),
    /// In memory, for a simulation.
    Memory(MemoryStore),
}

impl Storage {
    pub(crate) fn exists(&self) -> bool {
        match self {
            Self::Disk(folder) => folder.exists(),
            Self::Memory(memory) => !memory.families().is_empty(),
        }
    }

    pub(crate) fn open(&self) -> Result<Database, Error> {
        match self {
            Self::Disk(folder) => Ok(Database::open(folder, |_| options())?.0),
            Self::Memory(memory) => Ok(Database::in_memory(memory)),
        }
    }
}

fn options() -> rocksdb::Options {
    let (mut options, mut table) =
        (kv_store::budget::RocksDbStoreKind::Events.options(), kv_store::budget::table_options());
    // Nearly every ID that is looked up is new.
    table.set_bloom_filter(10.0, false);
    // Events are read in order, and larger blocks keep the index of each open file small.
    table.set_block_size(16 << 10);
    options.set_block_based_table_factory(&table);
    // Every flush spans all keys, so each compaction rewrites the whole first level. It must be small.
    options.set_max_bytes_for_level_base(4 << 20);
    options.set_target_file_size_base(2 << 20);
    options.set_target_file_size_multiplier(2);
    options.set_max_background_jobs(1);
    // Only the files with IDs are read often, and each open file keeps its index in memory. With several shards, the
    // limit would be rounded up to one file for each.
    options.set_max_open_files(30);
    options.set_table_cache_num_shard_bits(0);
    options
}
