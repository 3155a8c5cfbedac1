//! The key-value engine below a node's stores: RocksDB, or memory in a simulation.
//!
//! Keys are grouped in named column families. One that does not exist reads as empty.

pub mod budget;
pub mod bulk;
mod change;
mod database;
mod memory;

pub use change::{Change, encode};
pub use database::{Cursor, Database, Snapshot, keys_from, set_aside, uncached};
pub use memory::MemoryStore;
pub use rocksdb::DEFAULT_COLUMN_FAMILY_NAME as DEFAULT_FAMILY;

/// RocksDB, with column families that can be created and dropped while it is shared.
pub type RocksDb = rocksdb::DBWithThreadMode<rocksdb::MultiThreaded>;

/// A key and its value.
pub type KeyValue = (Vec<u8>, Vec<u8>);

/// A failed read or write.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The disk has failed, or the files are damaged.
    #[error(transparent)]
    RocksDb(#[from] rocksdb::Error),
    /// A write names this column family, which was dropped or never created.
    #[error("there is no column family `{0}`")]
    NoFamily(String),
}

impl Error {
    /// Whether the files are damaged, so that trying again cannot help.
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        matches!(self, Self::RocksDb(error) if error.kind() == rocksdb::ErrorKind::Corruption)
    }

    /// Whether the cause lies outside the data, as with a full disk or another process's lock.
    #[must_use]
    pub fn is_environmental(&self) -> bool {
        use rocksdb::ErrorKind::{Aborted, Busy, IOError};
        matches!(self, Self::RocksDb(error) if matches!(error.kind(), IOError | Aborted | Busy))
    }
}
