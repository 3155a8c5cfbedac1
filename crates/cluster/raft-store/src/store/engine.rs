//! A key-value store with column families and atomic batches: RocksDB in a directory, or maps in memory.
//!
//! It does not interpret the data, except to [encrypt secrets](super::encryption) on disk. After a failed write, it rejects writes until reopened.

use super::batch::{Batch, FLUSH_THRESHOLD_BYTES, Family, Op, handle, rocks_batch};
use super::folder::LockedDir;
use super::memory_store::MemoryStore;
use super::wal::WriteMarker;
use crate::priority::give_way;
use crate::{Error, Keyring, Storage};
use parking_lot::{Mutex, RwLock};
use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DB, FlushOptions, IngestExternalFileOptions, ReadOptions, SstFileWriter,
    WriteOptions,
};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// A key and its value.
type KeyValue = (Vec<u8>, Vec<u8>);

/// A key and its new value; `None` deletes it.
type KeyUpdate = (Vec<u8>, Option<Vec<u8>>);

/// A scan callback, which returns whether to continue.
type ScanCallback<'t> = &'t mut dyn FnMut(&[u8], &[u8]) -> Result<bool, Error>;

/// An open store, with exclusive use of its directory.
pub(crate) struct Engine {
    dir: PathBuf,
    kind: Backend,
    failed: AtomicBool,
    keys: Keyring,
    /// See [`crate::Options::batch_bytes`].
    pub(super) batch_bytes: usize,
}

enum Backend {
    Disk(RwLock<DiskStore>),
    Memory(MemoryStore),
}

/// A store in RocksDB. `folder` and `db` are `None` after closing; `db` is also `None` after a failed reopen.
#[derive(Default)]
struct DiskStore {
    folder: Option<LockedDir>,
    db: Option<DB>,
    /// The marker appended to the last write, for checking the write-ahead log. It is locked during each write, which
    /// costs nothing because RocksDB serialises writes anyway.
    mark: Mutex<WriteMarker>,
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Engine {
    /// Opens a store without encryption, in which a few thousand rows make a large revision.
    #[cfg(test)]
    pub(crate) fn open(storage: &Storage) -> Result<Self, Error> {
        Self::open_with(storage, Keyring::EMPTY, 64 << 10)
    }

    /// Opens the store, creating it if needed, and converts it to the current key.
    pub(crate) fn open_with(storage: &Storage, keys: Keyring, batch_bytes: usize) -> Result<Self, Error> {
        let (dir, kind) = match storage {
            Storage::Disk(dir) => (dir.clone(), Backend::Disk(RwLock::default())),
            Storage::Memory => (PathBuf::from("memory"), Backend::Memory(MemoryStore::default())),
            Storage::MemoryStore(memory) => (PathBuf::from("memory"), Backend::Memory(memory.clone())),
        };
        let engine = Self { dir, kind, failed: AtomicBool::new(false), keys, batch_bytes };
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
    pub(super) fn rewrite_files(&self, families: &[Family]) -> Result<(), Error> {
        let Backend::Disk(disk) = &self.kind else { return Ok(()) };
        let disk = disk.read();
        let db = disk.db.as_ref().ok_or_else(closed)?;
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        for family in Family::ALL {
            db.flush_cf(handle(db, family)).map_err(|error| Error::Write(error.into_string()))?;
        }
        for family in families {
            db.compact_range_cf_opt(handle(db, *family), None::<&[u8]>, None::<&[u8]>, &options);
        }
        Ok(())
    }

    /// Whether operations may block.
    pub(crate) const fn blocks(&self) -> bool {
        matches!(self.kind, Backend::Disk(_))
    }

    /// The directory for snapshots in transit; `None` for in-memory storage.
    pub(crate) fn snapshot_dir(&self) -> Option<PathBuf> {
        self.blocks().then(|| self.dir.join(super::folder::SNAPSHOT_DIR))
    }

    /// Closes and reopens the store, keeping the directory lock.
    pub(crate) fn reopen(&self) -> Result<(), Error> {
        match &self.kind {
            Backend::Memory(memory) => memory.start()?,
            Backend::Disk(disk) => {
                let mut disk = disk.write();
                self.failed.store(true, Ordering::SeqCst);
                disk.db = None;
                let folder = match disk.folder.take() {
                    Some(folder) => folder,
                    None => LockedDir::lock(&self.dir)?,
                };
                let db = disk.folder.insert(folder).open_db()?;
                disk.mark = Mutex::new(WriteMarker::new(&db));
                disk.db = Some(db);
            }
        }
        self.failed.store(false, Ordering::SeqCst);
        Ok(())
    }

    /// Releases the directory. Later operations fail until it is reopened.
    pub(crate) fn close(&self) {
        if let Backend::Disk(disk) = &self.kind {
            let mut disk = disk.write();
            self.failed.store(true, Ordering::SeqCst);
            *disk = DiskStore::default();
        }
    }

    /// Whether a write has failed since the store was last opened, or the store is closed.
    pub(crate) fn is_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }

    /// Writes a batch. With `sync` it is durable on return; otherwise after the next synced batch.
    pub(crate) fn write(&self, batch: Batch, sync: bool) -> Result<(), Error> {
        match &self.kind {
            Backend::Memory(memory) => memory.lock().write(batch, sync),
            Backend::Disk(disk) => {
                let disk = disk.read();
                let db = disk.db.as_ref().ok_or_else(closed)?;
                let large = batch.size > FLUSH_THRESHOLD_BYTES;
                let mut options = WriteOptions::default();
                options.set_sync(sync);
                let mut written = rocks_batch(db, batch.encrypted(&self.keys));
                let mut mark = disk.mark.lock();
                if self.is_failed() {
                    return Err(closed());
                }
                mark.put(db, &mut written);
                db.write_opt(written, &options).map_err(|error| {
                    self.failed.store(true, Ordering::SeqCst);
                    Error::Write(error.into_string())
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
    pub(super) fn write_apart(&self, batch: Batch) -> Result<(), Error> {
        match &self.kind {
            Backend::Memory(memory) => memory.lock().write_apart(&batch),
            Backend::Disk(disk) => {
                let mut ranges = Batch::default();
                let mut files: [Vec<KeyUpdate>; Family::ALL.len()] = Default::default();
                for op in batch.encrypted(&self.keys).ops {
                    match op {
                        Op::Put(family, key, value) => files[family as usize].push((key, Some(value))),
                        Op::Delete(family, key) => files[family as usize].push((key, None)),
                        Op::DeleteRange(..) => ranges.ops.push(op),
                    }
                }
                if !ranges.ops.is_empty() {
                    self.write(ranges, false)?;
                }
                let disk = disk.read();
                let db = disk.db.as_ref().ok_or_else(closed)?;
                for (family, content) in Family::ALL.into_iter().zip(files) {
                    if !content.is_empty() {
                        self.take_in(db, family, content)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn take_in(&self, db: &DB, family: Family, mut content: Vec<KeyUpdate>) -> Result<(), Error> {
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
            db.ingest_external_file_cf_opts(handle(db, family), &options, vec![&path])
        };
        let made = std::fs::create_dir_all(&dir).map_err(|error| format!("{}: {error}", dir.display()));
        made.and_then(|()| write().map_err(rocksdb::Error::into_string)).map_err(|what| {
            self.failed.store(true, Ordering::SeqCst);
            Error::Write(what)
        })
    }

    pub(crate) fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        match &self.kind {
            Backend::Memory(memory) => Ok(memory.lock().family(family).get(key).cloned()),
            Backend::Disk(disk) => {
                let disk = disk.read();
                let db = disk.db.as_ref().ok_or_else(closed)?;
                let value = db.get_cf(handle(db, family), key).map_err(|error| self.broken(error.into_string()))?;
                value.map(|value| Ok(self.decrypt(key, &value)?.unwrap_or(value))).transpose()
            }
        }
    }

    /// Scans a consistent view of the keys from `from` until `take` returns `false`.
    pub(crate) fn scan(
        &self,
        family: Family,
        from: &[u8],
        mut take: impl FnMut(&[u8], &[u8]) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        match &self.kind {
            Backend::Memory(memory) => {
                for (key, value) in memory.lock().family(family).range(from.to_vec()..) {
                    if !take(key, value)? {
                        break;
                    }
                }
                Ok(())
            }
            Backend::Disk(disk) => {
                let disk = disk.read();
                let db = disk.db.as_ref().ok_or_else(closed)?;
                let mut cursor = db.raw_iterator_cf_opt(handle(db, family), careful());
                self.walk(&mut cursor, from, &mut take)
            }
        }
    }

    /// The last key of a family.
    pub(crate) fn last(&self, family: Family) -> Result<Option<KeyValue>, Error> {
        match &self.kind {
            Backend::Memory(memory) => {
                let last = |(key, value): (&Vec<u8>, &Vec<u8>)| (key.clone(), value.clone());
                Ok(memory.lock().family(family).last_key_value().map(last))
            }
            Backend::Disk(disk) => {
                let disk = disk.read();
                let db = disk.db.as_ref().ok_or_else(closed)?;
                let mut cursor = db.raw_iterator_cf_opt(handle(db, family), careful());
                cursor.seek_to_last();
                cursor.status().map_err(|error| self.broken(error.into_string()))?;
                let Some((key, value)) = cursor.item() else { return Ok(None) };
                Ok(Some((key.to_vec(), self.decrypt(key, value)?.unwrap_or_else(|| value.to_vec()))))
            }
        }
    }

    /// Scans one consistent snapshot of several column families while writes continue. `at_rest` is a guard that blocks
    /// writers until the snapshot is taken.
    pub(crate) fn dump(
        &self,
        families: &[Family],
        at_rest: impl Sized,
        mut take: impl FnMut(Family, &[u8], &[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match &self.kind {
            Backend::Memory(memory) => {
                let content = memory.lock();
                drop(at_rest);
                families.iter().try_for_each(|family| {
                    content.family(*family).iter().try_for_each(|(key, value)| take(*family, key, value))
                })
            }
            Backend::Disk(disk) => {
                let disk = disk.read();
                let db = disk.db.as_ref().ok_or_else(closed)?;
                let moment = db.snapshot();
                drop(at_rest);
                for family in families {
                    let mut cursor = moment.raw_iterator_cf_opt(handle(db, *family), careful());
                    self.walk(&mut cursor, &[], &mut |key, value| take(*family, key, value).map(|()| true))?;
                }
                Ok(())
            }
        }
    }

    fn walk(
        &self,
        cursor: &mut rocksdb::DBRawIteratorWithThreadMode<'_, DB>,
        from: &[u8],
        take: ScanCallback<'_>,
    ) -> Result<(), Error> {
        cursor.seek(from);
        while let Some((key, value)) = cursor.item() {
            give_way();
            if !take(key, self.decrypt(key, value)?.as_deref().unwrap_or(value))? {
                return Ok(());
            }
            cursor.next();
        }
        cursor.status().map_err(|error| self.broken(error.into_string()))
    }

    pub(crate) fn broken(&self, what: impl Into<String>) -> Error {
        Error::Broken { dir: self.dir.clone(), what: what.into() }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }
}

fn closed() -> Error {
    Error::Write("the store is closed after a failed write".into())
}

fn careful() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    options.set_readahead_size(1 << 20);
    options.fill_cache(false);
    options
}

/// Flushes a large change from the memtables and WAL, so that it is not replayed at the next start. The next write
/// reports any failure.
fn start_flush(db: &DB) {
    let mut options = FlushOptions::default();
    options.set_wait(false);
    for family in Family::ALL {
        if let Err(error) = db.flush_cf_opt(handle(db, family), &options) {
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
        let engine = Engine::open(&Storage::Disk(folder.path().into())).expect("a store");
        let Backend::Disk(disk) = &engine.kind else { panic!("it is on disk") };
        let disk = disk.read();
        let db = disk.db.as_ref().expect("it is open");
        let value = vec![7; 1 << 20];
        let mut batch = Batch::default();
        for key in 0..10u8 {
            batch.put(Family::Rows, [key], value.clone());
        }
        assert!(batch.size() > FLUSH_THRESHOLD_BYTES);
        let written = rocks_batch(db, batch);
        assert_eq!(written.len(), 10);
        db.write(written).expect("a write");
        assert_eq!(db.get_cf(handle(db, Family::Rows), [9]).expect("a read"), Some(value));
    }

    #[test]
    fn overwritten_state_stays_in_one_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = Engine::open(&Storage::Disk(folder.path().into())).expect("a store");
        let Backend::Disk(disk) = &engine.kind else { panic!("it is on disk") };
        let disk = disk.read();
        let db = disk.db.as_ref().expect("it is open");
        let family = handle(db, Family::Cluster);
        for value in 0..3 {
            db.put_cf(family, b"key", [value]).expect("a write");
            db.flush_cf(family).expect("a flush");
        }
        let is_ours = |file: &rocksdb::LiveFile| file.column_family_name == Family::Cluster.name();
        let began = std::time::Instant::now();
        while db.live_files().expect("a list").into_iter().filter(is_ours).count() != 1 {
            assert!(began.elapsed().as_secs() < 60, "the files are not merged");
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    }

    fn engines(folder: &Path) -> [Engine; 2] {
        [Storage::Disk(folder.into()), Storage::Memory].map(|storage| Engine::open(&storage).expect("a store"))
    }

    fn put(batch: &mut Batch, family: Family, keys: impl IntoIterator<Item = u16>, value: &str) {
        keys.into_iter().for_each(|key| batch.put(family, key.to_be_bytes(), value.into()));
    }

    fn content(engine: &Engine, family: Family) -> Vec<(u16, String)> {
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
            let mut early = Batch::default();
            put(&mut early, Family::Rows, 0..1000, "early");
            put(&mut early, Family::Changes, [7], "early");
            engine.write(early, false).expect("a write");
            let mut apart = Batch::default();
            apart.delete_range(Family::Rows, 650u16.to_be_bytes(), 900u16.to_be_bytes());
            // The keys are deliberately unordered.
            put(&mut apart, Family::Rows, (500..700).rev(), "apart");
            put(&mut apart, Family::Changes, [9, 8], "apart");
            apart.delete(Family::Rows, 3u16.to_be_bytes());
            engine.write_apart(apart).expect("a write");
            let left = engine.snapshot_dir().map_or(0, |dir| std::fs::read_dir(dir).expect("a folder").count());
            assert_eq!(left, 0, "its files are the database's now");
            let mut late = Batch::default();
            put(&mut late, Family::Rows, [501], "late");
            late.delete(Family::Rows, 502u16.to_be_bytes());
            engine.write(late, true).expect("a write");
            let value = |key: u16| match key {
                3 | 502 | 700..900 => None,
                501 => Some((key, "late".to_owned())),
                500..700 => Some((key, "apart".to_owned())),
                _ => Some((key, "early".to_owned())),
            };
            let expected: Vec<_> = (0..1000).filter_map(value).collect();
            for _ in 0..2 {
                assert_eq!(content(&engine, Family::Rows), expected);
                let changes: Vec<u16> = content(&engine, Family::Changes).iter().map(|(key, _)| *key).collect();
                assert_eq!(changes, [7, 8, 9]);
                engine.reopen().expect("it opens again");
            }
        }
    }

    #[test]
    fn earlier_snapshot_does_not_see_an_ingested_batch() {
        let folder = tempfile::tempdir().expect("a folder");
        for engine in engines(folder.path()) {
            let mut early = Batch::default();
            put(&mut early, Family::Rows, 0..10, "early");
            engine.write(early, true).expect("a write");
            let mut seen = 0;
            let look = |family: Family, _: &[u8], _: &[u8]| {
                if engine.blocks() && seen == 0 {
                    let mut apart = Batch::default();
                    put(&mut apart, Family::Changes, 5..20, "apart");
                    engine.write_apart(apart).expect("a write");
                }
                seen += 1;
                assert!(family == Family::Rows, "there were no others");
                Ok(())
            };
            engine.dump(&[Family::Rows, Family::Changes], (), look).expect("it reads");
            assert_eq!(seen, 10);
        }
    }

    #[test]
    fn a_file_that_cannot_be_written_is_an_error_and_leaves_no_row() {
        let folder = tempfile::tempdir().expect("a folder");
        let [engine, _] = engines(folder.path());
        let mut early = Batch::default();
        put(&mut early, Family::Rows, 0..10, "early");
        engine.write(early, true).expect("a write");
        let dir = folder.path().join("snapshot");
        for is_folder in [true, false] {
            if is_folder {
                std::fs::create_dir_all(dir.join("rows.sst")).expect("a folder where the file would be");
            } else {
                std::fs::write(&dir, "").expect("a file where the folder would be");
            }
            let mut apart = Batch::default();
            put(&mut apart, Family::Rows, 5..20, "apart");
            let error = engine.write_apart(apart.clone()).expect_err("it cannot be");
            assert!(matches!(error, Error::Write(_)), "{error}");
            assert!(engine.is_failed(), "nothing is written before it is opened again");
            assert!(engine.write(apart, true).is_err());
            if !is_folder {
                std::fs::remove_file(&dir).expect("it goes");
            }
            engine.reopen().expect("it opens again");
            assert_eq!(content(&engine, Family::Rows).len(), 10);
        }
    }
}
