//! The store's directory: ownership, locking and RocksDB options.
//!
//! `lock` is held while the store is open, and `db` is the database. A new database is created as `new` and renamed
//! when complete, so an interrupted start leaves nothing half-created.

use super::batch::{ColumnFamilyId, rocks_batch};
use super::{ENCRYPTED_STORAGE_FORMAT, FORMAT_KEY, FORMAT_VERSION, first_content, wal};
use crate::TableStoreError;
use crate::priority::lower_rocksdb;
use kv_store::RocksDb;
use kv_store::budget::RocksDbStoreKind;
use rocksdb::{ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode, Options, WriteOptions};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The storage format of releases before Raft. It has the same rows but lacks Raft's column families, and is migrated
/// in place.
const PRE_RAFT_FORMAT: u32 = 1;

const LOCK_FILE: &str = "lock";
const DATABASE_DIR: &str = "db";
const UNFINISHED_DATABASE_DIR: &str = "new";
/// The subdirectory for snapshots in transit and files to ingest. Leftovers from a crash can be deleted.
pub(super) const SNAPSHOT_DIR: &str = "snapshot";

/// A directory that is locked until this is dropped.
#[derive(Debug)]
pub(crate) struct LockedDir {
    pub(super) dir: PathBuf,
    _lock: File,
}

impl LockedDir {
    /// Creates the directory if needed and locks it.
    pub(super) fn lock(dir: &Path) -> Result<Self, TableStoreError> {
        // The rows contain partners' secrets, so other users must not read them.
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|error| file_error(dir, error))?;
        refuse_foreign(dir)?;
        let path = dir.join(LOCK_FILE);
        let lock = File::options().create(true).truncate(false).write(true).open(&path);
        let lock = lock.map_err(|error| file_error(&path, error))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { dir: dir.to_path_buf(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(TableStoreError::Locked { dir: dir.to_path_buf() }),
            Err(TryLockError::Error(error)) => Err(file_error(&path, error)),
        }
    }

    /// Opens the database, creating it if needed.
    pub(super) fn open_db(&self) -> Result<RocksDb, TableStoreError> {
        let path = self.dir.join(DATABASE_DIR);
        if !path.try_exists().map_err(|error| file_error(&path, error))? {
            self.create(&path)?;
        }
        if let Some(what) = wal::repair(&path).map_err(|error| file_error(&path, error))? {
            return Err(self.broken(what));
        }
        let mut families = RocksDb::list_cf(&Options::default(), &path).map_err(|error| self.not_opened(error))?;
        let lacks = |name: &&str| !families.iter().any(|found| found == name);
        let missing: Vec<&str> = ColumnFamilyId::ALL.map(ColumnFamilyId::name).into_iter().filter(lacks).collect();
        let mut options = options();
        if missing == RAFT_FAMILIES {
            options.create_missing_column_families(true);
            families.extend(RAFT_FAMILIES.map(str::to_owned));
        } else if let Some(missing) = missing.first() {
            return Err(self.broken(format!("there is no column family `{missing}`")));
        }
        let descriptors = families.iter().map(|name| ColumnFamilyDescriptor::new(name, family_options(name)));
        let db = RocksDb::open_cf_descriptors(&options, &path, descriptors);
        let db = db.map_err(|error| self.not_opened(error))?;
        lower_rocksdb();
        self.check_format(&db)?;
        let snapshots = self.dir.join(SNAPSHOT_DIR);
        if snapshots.exists() {
            fs::remove_dir_all(&snapshots).map_err(|error| file_error(&snapshots, error))?;
        }
        Ok(db)
    }

    pub(super) fn broken(&self, what: impl Into<String>) -> TableStoreError {
        TableStoreError::Broken { dir: self.dir.clone(), what: what.into() }
    }

    /// Classifies an open error. RocksDB reports missing files as corruption, so I/O errors must come from the
    /// environment.
    fn not_opened(&self, error: rocksdb::Error) -> TableStoreError {
        let error = kv_store::Error::from(error);
        if error.is_environmental() {
            return TableStoreError::Database { dir: self.dir.clone(), what: error.to_string() };
        }
        self.broken(error.to_string())
    }

    fn create(&self, path: &Path) -> Result<(), TableStoreError> {
        let unfinished = self.dir.join(UNFINISHED_DATABASE_DIR);
        if unfinished.exists() {
            fs::remove_dir_all(&unfinished).map_err(|error| file_error(&unfinished, error))?;
        }
        self.fill(&unfinished)?;
        fs::rename(&unfinished, path).map_err(|error| file_error(path, error))?;
        let synced = File::open(&self.dir).and_then(|dir| dir.sync_all());
        synced.map_err(|error| file_error(&self.dir, error))
    }

    fn fill(&self, path: &Path) -> Result<(), TableStoreError> {
        let mut options = options();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        let write_error = |error: rocksdb::Error| TableStoreError::Write(error.into_string());
        let families = ColumnFamilyId::ALL.map(ColumnFamilyId::name);
        let descriptors = families.map(|name| ColumnFamilyDescriptor::new(name, family_options(name)));
        let db = RocksDb::open_cf_descriptors(&options, path, descriptors).map_err(write_error)?;
        db.write_opt(rocks_batch(&db, first_content()?), &synced()).map_err(write_error)
    }

    fn check_format(&self, db: &RocksDb) -> Result<(), TableStoreError> {
        let meta = db.cf_handle(ColumnFamilyId::Meta.name()).expect("a column family that was opened with the store");
        let bytes = db.get_cf(&meta, FORMAT_KEY).map_err(|error| self.broken(error.into_string()))?;
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        match text.and_then(|text| text.parse::<u32>().ok()) {
            Some(FORMAT_VERSION | ENCRYPTED_STORAGE_FORMAT) => Ok(()),
            Some(PRE_RAFT_FORMAT) => {
                tracing::info!(dir = %self.dir.display(), "tables: migrated the store to format {FORMAT_VERSION}");
                let migrated = db.put_cf_opt(&meta, FORMAT_KEY, FORMAT_VERSION.to_string(), &synced());
                migrated.map_err(|error| TableStoreError::Write(error.into_string()))
            }
            Some(found) if found > FORMAT_VERSION => {
                Err(TableStoreError::Newer { dir: self.dir.clone(), found, known: ENCRYPTED_STORAGE_FORMAT })
            }
            Some(_) | None => Err(self.broken("its format is not readable")),
        }
    }
}

/// The column families that storage format 1 does not have.
const RAFT_FAMILIES: [&str; 3] =
    [ColumnFamilyId::Log.name(), ColumnFamilyId::Cluster.name(), ColumnFamilyId::Staged.name()];

fn synced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}

/// Rejects a directory with foreign content before anything is written to it.
fn refuse_foreign(dir: &Path) -> Result<(), TableStoreError> {
    for entry in fs::read_dir(dir).map_err(|error| file_error(dir, error))? {
        let name = entry.map_err(|error| file_error(dir, error))?.file_name();
        if ![LOCK_FILE, DATABASE_DIR, UNFINISHED_DATABASE_DIR, SNAPSHOT_DIR].iter().any(|known| name == *known) {
            return Err(TableStoreError::Foreign {
                dir: dir.to_path_buf(),
                found: name.to_string_lossy().into_owned(),
            });
        }
    }
    Ok(())
}

fn options() -> Options {
    let mut options = RocksDbStoreKind::Tables.options();
    options.set_paranoid_checks(true);
    // `wal.rs` has already truncated unacknowledged writes. Any other damage must be reported, not skipped.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_max_total_wal_size(64 << 20);
    options.set_max_open_files(256);
    options
}

/// The RocksDB options for a column family. Staged import chunks are not compressed, because they are deleted within
/// seconds.
pub(super) fn family_options(name: &str) -> Options {
    let mut options = RocksDbStoreKind::Tables.options();
    if name == ColumnFamilyId::Staged.name() {
        options.set_compression_type(DBCompressionType::None);
    }
    // Credit control writes to these all the time. Small buffers level off within minutes, and there are enough of
    // them that an import does not stall the log.
    if [ColumnFamilyId::Log, ColumnFamilyId::Cluster, ColumnFamilyId::Meta].map(ColumnFamilyId::name).contains(&name) {
        options.set_write_buffer_size(RocksDbStoreKind::Tables.write_bytes() / 16);
        options.set_max_write_buffer_number(32);
        // Their keys are overwritten or appended, so compacting at once is cheap and keeps few files open.
        options.set_level_zero_file_num_compaction_trigger(1);
        options.set_level_zero_slowdown_writes_trigger(128);
        options.set_level_zero_stop_writes_trigger(192);
    } else {
        options.set_write_buffer_size(RocksDbStoreKind::Tables.write_bytes());
    }
    // It gets only a few bytes per write.
    if name == ColumnFamilyId::Meta.name() {
        options.set_write_buffer_size(RocksDbStoreKind::Tables.write_bytes() / 64);
        options.set_arena_block_size(RocksDbStoreKind::Tables.write_bytes() / 512);
    }
    options
}

fn file_error(path: &Path, source: std::io::Error) -> TableStoreError {
    TableStoreError::file(path, source)
}
