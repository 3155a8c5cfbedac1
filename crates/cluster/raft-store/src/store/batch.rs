//! Write batches and column families, for both RocksDB and in-memory storage.

use crate::priority::give_way;
use kv_store::{Change, RocksDb, keys_from};
use rocksdb::{BoundColumnFamily, WriteBatch};
use std::sync::Arc;

/// A column family. Its number appears in snapshots and must never change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum ColumnFamilyId {
    /// The rows of the tables, keyed by [`schema::RowKey::to_bytes`].
    Rows = 0,
    /// The history: one [`crate::RevisionInfo`] per revision number.
    History = 1,
    /// The rows of each change and of its inverse, in chunks.
    Changes = 2,
    /// The storage format number, the current revision's head record, the node's identity, and Raft's state other than
    /// the log.
    Meta = 3,
    /// The Raft log entries, keyed by index.
    Log = 4,
    /// The cluster state, Raft's applied state and cached replies.
    Cluster = 5,
    /// Chunks of uncommitted imports.
    Staged = 6,
}

impl ColumnFamilyId {
    pub(crate) const ALL: [Self; 7] =
        [Self::Rows, Self::History, Self::Changes, Self::Meta, Self::Log, Self::Cluster, Self::Staged];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Rows => "rows",
            Self::History => "history",
            Self::Changes => "changes",
            Self::Meta => "meta",
            Self::Log => "log",
            Self::Cluster => "cluster",
            Self::Staged => "staged",
        }
    }

    pub(crate) fn of_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|family| *family as u8 == code)
    }
}

/// The size of a write batch, in bytes, above which RocksDB is told to flush its memtables to disk immediately.
pub(super) const MEMTABLE_FLUSH_THRESHOLD_BYTES: usize = 8 << 20;

/// Maximum overhead per batch operation, in bytes: type, column family, and key and value lengths.
const BATCH_OP_OVERHEAD_BYTES: usize = 16;

/// An atomic, ordered batch of writes.
#[derive(Clone, Default)]
pub(crate) struct KeyValueBatch {
    pub(super) ops: Vec<(ColumnFamilyId, Change)>,
    pub(super) size: usize,
}

impl KeyValueBatch {
    pub(crate) fn put(&mut self, family: ColumnFamilyId, key: impl Into<Vec<u8>>, value: Vec<u8>) {
        let key = key.into();
        self.size += key.len() + value.len();
        self.ops.push((family, Change::Put(key, value)));
    }

    pub(crate) fn delete(&mut self, family: ColumnFamilyId, key: impl Into<Vec<u8>>) {
        let key = key.into();
        self.size += key.len();
        self.ops.push((family, Change::Delete(key)));
    }

    pub(crate) fn delete_range(&mut self, family: ColumnFamilyId, from: impl Into<Vec<u8>>, to: impl Into<Vec<u8>>) {
        self.ops.push((family, Change::DeleteRange(from.into()..to.into())));
    }

    pub(crate) fn delete_all(&mut self, family: ColumnFamilyId) {
        self.ops.push((family, Change::DeleteRange(keys_from(&[]))));
    }

    pub(crate) fn append(&mut self, mut other: Self) {
        self.ops.append(&mut other.ops);
        self.size += other.size;
    }

    pub(crate) const fn size(&self) -> usize {
        self.size
    }

    /// Whether the batch is empty.
    pub(crate) const fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    pub(super) fn into_changes(self) -> impl Iterator<Item = (&'static str, Change)> {
        self.ops.into_iter().map(|(family, change)| (family.name(), change))
    }
}

/// A column family's handle. All families are opened with the store, so it always exists.
pub(super) fn handle(db: &RocksDb, family: ColumnFamilyId) -> Arc<BoundColumnFamily<'_>> {
    db.cf_handle(family.name()).expect("a column family that was opened with the store")
}

pub(super) fn rocks_batch(db: &RocksDb, batch: KeyValueBatch) -> WriteBatch {
    let mut written = WriteBatch::default();
    if batch.size > MEMTABLE_FLUSH_THRESHOLD_BYTES {
        // Reserve capacity with a dummy put, to avoid copying on every doubling.
        written.put(b"", vec![0; batch.size + batch.ops.len() * BATCH_OP_OVERHEAD_BYTES]);
        written.clear();
    }
    let changes = batch.into_changes().inspect(|_| give_way());
    kv_store::encode(db, &mut written, changes).expect("a column family that was opened with the store");
    written
}
