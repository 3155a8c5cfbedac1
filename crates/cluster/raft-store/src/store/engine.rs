//! The tables' database. It adds to [`kv_store`] a lock on the directory, a check of the write-ahead log, and the
//! [encryption of secrets](super::encryption) on disk. After a failed write, it rejects writes until reopened.

use super::batch::{ColumnFamilyId, KeyValueBatch, MEMTABLE_FLUSH_THRESHOLD_BYTES, handle, rocks_batch};
use super::folder::LockedDir;
use super::wal::WalWriteMarker;
use crate::priority::give_way;
use crate::{Keyring, Storage, TableStoreError};
use kv_store::{Change, Cursor, Database, KeyValue, MemoryStore, RocksDb, keys_from};
use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};
use rocksdb::{
    BottommostLevelCompaction, CompactOptions, FlushOptions, IngestExternalFileOptions, ReadOptions, SstFileWriter,
    WriteOptions,
};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// A key and its new value; `None` deletes it.
type KeyUpdate = (Vec<u8>, Option<Vec<u8>>);

/// A scan callback, which returns whether to continue.
type ScanCallback<'t> = &'t mut dyn FnMut(&[u8], &[u8]) -> Result<bool, TableStoreError>;

/// An open store, with exclusive use of its directory.
pub(crate) struct KeyValueEngine {
    dir: PathBuf,
    /// The simulated disk, if the store is not in `dir`.
    memory: Option<MemoryStore>,
    /// `None` after closing, and after a failed reopen.
    db: RwLock<Option<Database>>,
    folder: Mutex<Option<LockedDir>>,
    /// The marker appended to the last write, for checking the write-ahead log. It is locked during each write, which
    /// costs nothing because RocksDB serialises writes anyway.
    marker: Mutex<WalWriteMarker>,
    failed: AtomicBool,
    keys: Keyring,
    /// See [`crate::Options::batch_bytes`].
    pub(super) batch_bytes: usize,
}

impl std::fmt::Debug for KeyValueEngine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl KeyValueEngine {
    /// Opens a store without encryption, in which a few thousand rows make a large revision.
    #[cfg(test)]
    pub(crate) fn open(storage: &Storage) -> Result<Self, TableStoreError> {
        Self::open_with(storage, Keyring::EMPTY, 64 << 10)
    }

    /// Opens the store, creating it if needed, and converts it to the current key.
    pub(crate) fn open_with(storage: &Storage, keys: Keyring, batch_bytes: usize) -> Result<Self, TableStoreError> {
        let (dir, memory) = match storage {
            Storage::Disk(dir) => (dir.clone(), None),
            Storage::Memory => (PathBuf::from("memory"), Some(MemoryStore::default())),
            Storage::MemoryStore(memory) => (PathBuf::from("memory"), Some(memory.clone())),
        };
        let (db, folder, marker, failed) = Default::default();
        let engine = Self { dir, memory, db, folder, marker, failed, keys, batch_bytes };
        engine.reopen()?;
        engine.convert()?;
        Ok(engine)
    }

    /// The size in bytes at which data that is written ahead of its commit is ingested as an SST file.
    pub(super) const fn ingest_bytes(&self) -> usize {
        4 * self.batch_bytes
    }

    pub(crate) const fn keys(&self) -> &Keyring {
        &self.keys
    }

    /// Rewrites all files of these column families and drops the write-ahead log, so that no overwritten value remains.
    pub(super) fn rewrite_files(&self, families: &[ColumnFamilyId]) -> Result<(), TableStoreError> {
        let Database::Disk(db) = &*self.db()? else { return Ok(()) };
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        for family in ColumnFamilyId::ALL {
            db.flush_cf(&handle(db, family)).map_err(|error| TableStoreError::Write(error.into_string()))?;
        }
        for family in families {
            db.compact_range_cf_opt(&handle(db, *family), None::<&[u8]>, None::<&[u8]>, &options);
        }
        Ok(())
    }

    /// Whether operations may block.
    pub(crate) const fn blocks(&self) -> bool {
        self.memory.is_none()
    }

    /// The directory for snapshots in transit; `None` for in-memory storage.
    pub(crate) fn snapshot_dir(&self) -> Option<PathBuf> {
        self.blocks().then(|| self.dir.join(super::folder::SNAPSHOT_DIR))
    }

    /// Closes and reopens the store, keeping the directory lock.
    pub(crate) fn reopen(&self) -> Result<(), TableStoreError> {
        let (mut db, mut folder) = (self.db.write(), self.folder.lock());
        self.failed.store(true, Ordering::SeqCst);
        *db = None;
        if let Some(memory) = &self.memory {
            *db = Some(Database::in_memory(memory));
            if memory.families().is_empty() {
                memory.write(super::first_content()?.into_changes(), true);
            }
        } else {
            let locked = folder.take().map_or_else(|| LockedDir::lock(&self.dir), Ok)?;
            let opened = folder.insert(locked).open_db()?;
            *self.marker.lock() = WalWriteMarker::new(&opened);
            *db = Some(Database::Disk(opened));
        }
        self.failed.store(false, Ordering::SeqCst);
        Ok(())
    }

    /// Releases the directory. Later operations fail until it is reopened.
    pub(crate) fn close(&self) {
        if self.blocks() {
            let mut db = self.db.write();
            self.failed.store(true, Ordering::SeqCst);
            *db = None;
            *self.folder.lock() = None;
        }
    }

    fn db(&self) -> Result<MappedRwLockReadGuard<'_, Database>, TableStoreError> {
        RwLockReadGuard::try_map(self.db.read(), Option::as_ref).map_err(|_| closed())
    }

    /// Whether a write has failed since the store was last opened, or the store is closed.
    pub(crate) fn is_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }

    /// Writes a batch. With `sync` it is durable on return; otherwise after the next synced batch.
    pub(crate) fn write(&self, batch: KeyValueBatch, sync: bool) -> Result<(), TableStoreError> {
        match &*self.db()? {
            Database::Memory(memory) => memory.write(batch.into_changes(), sync),
            Database::Disk(db) => {
                let large = batch.size > MEMTABLE_FLUSH_THRESHOLD_BYTES;
                let mut options = WriteOptions::default();
                options.set_sync(sync);
                let mut written = rocks_batch(db, batch.encrypted(&self.keys));
                let mut mark = self.marker.lock();
                if self.is_failed() {
                    return Err(closed());
                }
                mark.put(db, &mut written);
                db.write_opt(written, &options).map_err(|error| {
                    self.failed.store(true, Ordering::SeqCst);
                    TableStoreError::Write(error.into_string())
                })?;
                if sync {
                    mark.note_synced();
                }
                drop(mark);
                if large {
                    start_flush(db);
                }
            }
        }
        Ok(())
    }

    /// Writes a large batch non-atomically, bypassing the WAL and memtables: each column family is ingested as an SST
    /// file. The data is durable on return, though earlier unsynced writes may not be. Range deletions are written
    /// first, unsynced. Keys must be unique.
    pub(super) fn write_apart(&self, batch: KeyValueBatch) -> Result<(), TableStoreError> {
        if let Some(memory) = &self.memory {
            memory.ingest(batch.into_changes());
            return Ok(());
        }
        let mut ranges = KeyValueBatch::default();
        let mut files: [Vec<KeyUpdate>; ColumnFamilyId::ALL.len()] = Default::default();
        for (family, change) in batch.encrypted(&self.keys).ops {
            match change {
                Change::Put(key, value) => files[family as usize].push((key, Some(value))),
                Change::Delete(key) => files[family as usize].push((key, None)),
                Change::DeleteRange(_) | Change::Append(..) => ranges.ops.push((family, change)),
            }
        }
        if !ranges.is_empty() {
            self.write(ranges, false)?;
        }
        if let Database::Disk(db) = &*self.db()? {
            for (family, content) in
                ColumnFamilyId::ALL.into_iter().zip(files).filter(|(_, content)| !content.is_empty())
            {
                self.ingest(db, family, content)?;
            }
        }
        Ok(())
    }

    fn ingest(&self, db: &RocksDb, family: ColumnFamilyId, mut content: Vec<KeyUpdate>) -> Result<(), TableStoreError> {
        if self.is_failed() {
            return Err(closed());
        }
        content.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let dir = self.dir.join(super::folder::SNAPSHOT_DIR);
        let path = dir.join(format!("{}.sst", family.name()));
        let write = || {
            let options = super::folder::family_options(family.name());
            let mut file = SstFileWriter::create(&options);
            file.open(&path)?;
            for (key, value) in content {
                give_way();
                match value {
                    Some(value) => file.put(key, value)?,
                    None => file.delete(key)?,
                }
            }
            file.finish()?;
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            db.ingest_external_file_cf_opts(&handle(db, family), &options, vec![&path])
        };
        let made = std::fs::create_dir_all(&dir).map_err(|error| format!("{}: {error}", dir.display()));
        made.and_then(|()| write().map_err(rocksdb::Error::into_string)).map_err(|what| {
            self.failed.store(true, Ordering::SeqCst);
            TableStoreError::Write(what)
        })
    }

    pub(crate) fn get(&self, family: ColumnFamilyId, key: &[u8]) -> Result<Option<Vec<u8>>, TableStoreError> {
        let value = self.db()?.get(family.name(), key, &ReadOptions::default());
        let value = value.map_err(|error| self.broken(error.to_string()))?;
        value.map(|value| Ok(self.decrypt(key, &value)?.unwrap_or(value))).transpose()
    }

    /// Scans a consistent view of the keys from `from` until `take` returns `false`.
    pub(crate) fn scan(
        &self,
        family: ColumnFamilyId,
        from: &[u8],
        mut take: impl FnMut(&[u8], &[u8]) -> Result<bool, TableStoreError>,
    ) -> Result<(), TableStoreError> {
        self.walk(self.db()?.scan(family.name(), keys_from(from), sequential()), &mut take)
    }

    /// The last key of a family.
    pub(crate) fn last(&self, family: ColumnFamilyId) -> Result<Option<KeyValue>, TableStoreError> {
        let last = self.db()?.last(family.name()).map_err(|error| self.broken(error.to_string()))?;
        let Some((key, value)) = last else { return Ok(None) };
        let value = self.decrypt(&key, &value)?.unwrap_or(value);
        Ok(Some((key, value)))
    }

    /// Scans one consistent snapshot of several column families while writes continue. `at_rest` is a guard that blocks
    /// writers until the snapshot is taken.
    pub(crate) fn dump(
        &self,
        families: &[ColumnFamilyId],
        at_rest: impl Sized,
        mut take: impl FnMut(ColumnFamilyId, &[u8], &[u8]) -> Result<(), TableStoreError>,
    ) -> Result<(), TableStoreError> {
        let db = self.db()?;
        let snapshots: Vec<_> = families.iter().filter_map(|it| Some((*it, db.snapshot(it.name())?))).collect();
        drop(at_rest);
        snapshots.iter().try_for_each(|(family, snapshot)| {
            let cursor = snapshot.scan(keys_from(&[]), sequential());
            self.walk(cursor, &mut |key, value| take(*family, key, value).map(|()| true))
        })
    }

    fn walk(&self, mut cursor: Cursor<'_>, take: ScanCallback<'_>) -> Result<(), TableStoreError> {
        while let Some((key, value)) = cursor.advance().map_err(|error| self.broken(error.to_string()))? {
            give_way();
            if !take(key, self.decrypt(key, value)?.as_deref().unwrap_or(value))? {
                break;
            }
        }
        Ok(())
    }

    pub(crate) fn broken(&self, what: impl Into<String>) -> TableStoreError {
        TableStoreError::Broken { dir: self.dir.clone(), what: what.into() }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }
}

fn closed() -> TableStoreError {
    TableStoreError::Write("the store is closed after a failed write".into())
}

fn sequential() -> ReadOptions {
    let mut options = kv_store::uncached();
    options.set_readahead_size(1 << 20);
    options
}

/// Flushes a large change from the memtables and WAL, so that it is not replayed at the next start. The next write
/// reports any failure.
fn start_flush(db: &RocksDb) {
    let mut options = FlushOptions::default();
    options.set_wait(false);
    for family in ColumnFamilyId::ALL {
        if let Err(error) = db.flush_cf_opt(&handle(db, family), &options) {
            tracing::warn!(%error, "tables: RocksDB failed to flush a large change; it is not lost, but stays in the write-ahead log");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_batch_writes_what_was_put_and_no_more() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = KeyValueEngine::open(&Storage::Disk(folder.path().into())).expect("a store");
        let Database::Disk(db) = &*engine.db().expect("it is open") else { panic!("it is on disk") };
        let value = vec![7; 1 << 20];
        let mut batch = KeyValueBatch::default();
        for key in 0..10u8 {
            batch.put(ColumnFamilyId::Rows, [key], value.clone());
        }
        assert!(batch.size() > MEMTABLE_FLUSH_THRESHOLD_BYTES);
        let written = rocks_batch(db, batch);
        assert_eq!(written.len(), 10);
        db.write(written).expect("a write");
        assert_eq!(db.get_cf(&handle(db, ColumnFamilyId::Rows), [9]).expect("a read"), Some(value));
    }

    #[test]
    fn overwritten_state_stays_in_one_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = KeyValueEngine::open(&Storage::Disk(folder.path().into())).expect("a store");
        let Database::Disk(db) = &*engine.db().expect("it is open") else { panic!("it is on disk") };
        let family = &handle(db, ColumnFamilyId::Cluster);
        for value in 0..3 {
            db.put_cf(family, b"key", [value]).expect("a write");
            db.flush_cf(family).expect("a flush");
        }
        let is_ours = |file: &rocksdb::LiveFile| file.column_family_name == ColumnFamilyId::Cluster.name();
        let began = std::time::Instant::now();
        while db.live_files().expect("a list").into_iter().filter(is_ours).count() != 1 {
            assert!(began.elapsed().as_secs() < 60, "the files are not merged");
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    }

    fn engines(folder: &Path) -> [KeyValueEngine; 2] {
        [Storage::Disk(folder.into()), Storage::Memory].map(|storage| KeyValueEngine::open(&storage).expect("a store"))
    }

    fn put(batch: &mut KeyValueBatch, family: ColumnFamilyId, keys: impl IntoIterator<Item = u16>, value: &str) {
        keys.into_iter().for_each(|key| batch.put(family, key.to_be_bytes(), value.into()));
    }

    fn content(engine: &KeyValueEngine, family: ColumnFamilyId) -> Vec<(u16, String)> {
        let mut found = Vec::new();
        let take = |key: &[u8], value: &[u8]| {
            let key = u16::from_be_bytes(key.try_into().expect("two bytes"));
            found.push((key, String::from_utf8_lossy(value).into_owned()));
            Ok(true)
        };
        engine.scan(family, &[], take).expect("it reads");
        found
    }

    #[test]
    fn ingested_batch_overrides_earlier_writes_but_not_later_ones() {
        let folder = tempfile::tempdir().expect("a folder");
        for engine in engines(folder.path()) {
            let mut early = KeyValueBatch::default();
            put(&mut early, ColumnFamilyId::Rows, 0..1000, "early");
            put(&mut early, ColumnFamilyId::Changes, [7], "early");
            engine.write(early, false).expect("a write");
            let mut apart = KeyValueBatch::default();
            apart.delete_range(ColumnFamilyId::Rows, 650u16.to_be_bytes(), 900u16.to_be_bytes());
            // The keys are deliberately unordered.
            put(&mut apart, ColumnFamilyId::Rows, (500..700).rev(), "apart");
            put(&mut apart, ColumnFamilyId::Changes, [9, 8], "apart");
            apart.delete(ColumnFamilyId::Rows, 3u16.to_be_bytes());
            engine.write_apart(apart).expect("a write");
            let left = engine.snapshot_dir().map_or(0, |dir| std::fs::read_dir(dir).expect("a folder").count());
            assert_eq!(left, 0, "its files are the database's now");
            let mut late = KeyValueBatch::default();
            put(&mut late, ColumnFamilyId::Rows, [501], "late");
            late.delete(ColumnFamilyId::Rows, 502u16.to_be_bytes());
            engine.write(late, true).expect("a write");
            let value = |key: u16| match key {
                3 | 502 | 700..900 => None,
                501 => Some((key, "late".to_owned())),
                500..700 => Some((key, "apart".to_owned())),
                _ => Some((key, "early".to_owned())),
            };
            let expected: Vec<_> = (0..1000).filter_map(value).collect();
            for _ in 0..2 {
                assert_eq!(content(&engine, ColumnFamilyId::Rows), expected);
                let changes: Vec<u16> = content(&engine, ColumnFamilyId::Changes).iter().map(|(key, _)| *key).collect();
                assert_eq!(changes, [7, 8, 9]);
                engine.reopen().expect("it opens again");
            }
        }
    }

    #[test]
    fn earlier_snapshot_does_not_see_an_ingested_batch() {
        let folder = tempfile::tempdir().expect("a folder");
        for engine in engines(folder.path()) {
            let mut early = KeyValueBatch::default();
            put(&mut early, ColumnFamilyId::Rows, 0..10, "early");
            engine.write(early, true).expect("a write");
            let mut seen = 0;
            let look = |family: ColumnFamilyId, _: &[u8], _: &[u8]| {
                if engine.blocks() && seen == 0 {
                    let mut apart = KeyValueBatch::default();
                    put(&mut apart, ColumnFamilyId::Changes, 5..20, "apart");
                    engine.write_apart(apart).expect("a write");
                }
                seen += 1;
                assert!(family == ColumnFamilyId::Rows, "there were no others");
                Ok(())
            };
            engine.dump(&[ColumnFamilyId::Rows, ColumnFamilyId::Changes], (), look).expect("it reads");
            assert_eq!(seen, 10);
        }
    }

    #[test]
    fn a_file_that_cannot_be_written_is_an_error_and_leaves_no_row() {
        let folder = tempfile::tempdir().expect("a folder");
        let [engine, _] = engines(folder.path());
        let mut early = KeyValueBatch::default();
        put(&mut early, ColumnFamilyId::Rows, 0..10, "early");
        engine.write(early, true).expect("a write");
        let dir = folder.path().join("snapshot");
        for is_folder in [true, false] {
            if is_folder {
                std::fs::create_dir_all(dir.join("rows.sst")).expect("a folder where the file would be");
            } else {
                std::fs::write(&dir, "").expect("a file where the folder would be");
            }
            let mut apart = KeyValueBatch::default();
            put(&mut apart, ColumnFamilyId::Rows, 5..20, "apart");
            let error = engine.write_apart(apart.clone()).expect_err("it cannot be");
            assert!(matches!(error, TableStoreError::Write(_)), "{error}");
            assert!(engine.is_failed(), "nothing is written before it is opened again");
            assert!(engine.write(apart, true).is_err());
            if !is_folder {
                std::fs::remove_file(&dir).expect("it goes");
            }
            engine.reopen().expect("it opens again");
            assert_eq!(content(&engine, ColumnFamilyId::Rows).len(), 10);
        }
    }

    fn put_row(engine: &KeyValueEngine, key: &str, sync: bool) {
        let mut batch = KeyValueBatch::default();
        batch.put(ColumnFamilyId::Rows, key, b"1".to_vec());
        engine.write(batch, sync).expect("memory");
    }

    #[test]
    fn crash_loses_exactly_the_unsynced_writes() {
        let memory = MemoryStore::default();
        let engine = KeyValueEngine::open(&Storage::MemoryStore(memory.clone())).expect("opens");
        put_row(&engine, "early", false);
        put_row(&engine, "synced", true);
        put_row(&engine, "late", false);
        drop(engine);
        let engine = KeyValueEngine::open(&Storage::MemoryStore(memory)).expect("opens again");
        let there = |key: &str| engine.get(ColumnFamilyId::Rows, key.as_bytes()).expect("memory").is_some();
        assert_eq!(["early", "synced", "late"].map(there), [true, true, false]);
        assert!(engine.get(ColumnFamilyId::Meta, b"format").expect("memory").is_some());
    }

    #[test]
    fn ingested_batch_survives_a_crash_but_earlier_unsynced_writes_do_not() {
        let memory = MemoryStore::default();
        let open = || KeyValueEngine::open(&Storage::MemoryStore(memory.clone())).expect("opens");
        let engine = open();
        put_row(&engine, "early", false);
        let mut apart = KeyValueBatch::default();
        apart.put(ColumnFamilyId::Rows, "apart", b"1".to_vec());
        engine.write_apart(apart).expect("memory");
        drop(engine);
        let there = |engine: &KeyValueEngine| {
            ["early", "apart", "late"]
                .map(|key| engine.get(ColumnFamilyId::Rows, key.as_bytes()).expect("memory").is_some())
        };
        let engine = open();
        assert_eq!(there(&engine), [false, true, false]);
        let mut late = KeyValueBatch::default();
        late.delete(ColumnFamilyId::Rows, "apart");
        engine.write(late, false).expect("memory");
        put_row(&engine, "late", true);
        drop(engine);
        assert_eq!(there(&open()), [false, false, true]);
    }
}
