//! One-time migration of the outbox from releases before the log: a RocksDB plus a journal of recent changes.
//!
//! The old outbox is kept until all of it is in the log and synced, which is recorded under the log's key `m`. An
//! interrupted migration restarts and assigns the same row numbers, so duplicates in the log count once.
//!
//! A journal record is its length and CRC-32, four little-endian bytes each, then changes: 0 put, 1 delete, 2 delete
//! range, with length-prefixed keys and values. A segment whose first change deletes [`LEGACY_JOURNAL_RESET_KEY`]
//! supersedes all earlier ones.

use super::{OpenRowId, Outbox, name_of};
use crate::error::{Error, storage_error};
use crate::log::{CSV_READER_NAME, cursor_key};
use crate::op::{KeyValueBatch, KeyValueOp, open_key, open_number, row_key, row_number};
use call_record::CdrRow;
use rocksdb::{ColumnFamilyDescriptor, DB, IteratorMode, WriteBatch, WriteOptions};
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The journal's directory, inside RocksDB's.
const LEGACY_JOURNAL_DIR: &str = "journal";
const LEGACY_JOURNAL_EXTENSION: &str = "journal";
const DAMAGED_JOURNAL_EXTENSION: &str = "damaged";
const LEGACY_JOURNAL_RESET_KEY: &[u8] = b"w";
/// Key prefixes that have their own column family.
const LEGACY_COLUMN_FAMILIES: [(u8, &str); 2] = [(b'k', "kept"), (b'o', "open")];
/// Bytes of changes written per batch.
const MIGRATION_BATCH_BYTES: usize = 256 << 10;
const MIGRATION_PROGRESS_KEY: &[u8] = b"m";

/// The progress of migrating an earlier release's outbox into the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct MigrationProgress {
    /// The row number in the new log that the first finished CDR row of the old store gets.
    finished: u64,
    /// The key number that precedes that of the first migrated open row.
    open: u64,
    /// Everything is in the log, so the old outbox can be deleted.
    is_done: bool,
}

/// Migrates an earlier release's outbox from this directory.
pub(crate) fn migrate_legacy_outbox(outbox: &Outbox, folder: &Path) -> Result<(), Error> {
    let is_there = folder.join("CURRENT").exists()
        || !list_journal_segments(&folder.join(LEGACY_JOURNAL_DIR)).map_err(storage_error)?.is_empty();
    let mark = outbox
        .lock_state()
        .log
        .get(MIGRATION_PROGRESS_KEY)
        .map(postcard::from_bytes::<MigrationProgress>)
        .transpose()
        .map_err(storage_error)?;
    if !is_there && mark.is_none() {
        return Ok(());
    }
    if is_there && !mark.is_some_and(|mark| mark.is_done) {
        let former = LegacyOutbox::open(folder)?;
        former.delete_rows_of_completed_file(&outbox.csv_directory())?;
        let mark = match mark {
            Some(mark) => mark,
            None => former.begin_migration(outbox)?,
        };
        let rows = former.copy_into_log(outbox, mark)?;
        store_progress(outbox, Some(MigrationProgress { is_done: true, ..mark }))?;
        tracing::info!(rows, "cdr: migrated the pending CDRs of an earlier release");
    }
    remove(folder).map_err(storage_error)?;
    store_progress(outbox, None)
}

fn store_progress(outbox: &Outbox, mark: Option<MigrationProgress>) -> Result<(), Error> {
    let mut batch = KeyValueBatch::default();
    match mark {
        Some(mark) => batch.put(MIGRATION_PROGRESS_KEY, postcard::to_allocvec(&mark).map_err(storage_error)?),
        None => batch.delete(MIGRATION_PROGRESS_KEY),
    }
    outbox.lock_state().write_batch(batch)?;
    outbox.sync_written_entries()
}

/// Removes the old outbox, keeping the log and any damaged files.
fn remove(folder: &Path) -> io::Result<()> {
    for folder in [folder.join(LEGACY_JOURNAL_DIR), folder.to_owned()] {
        for entry in fs::read_dir(&folder).into_iter().flatten() {
            let path = entry?.path();
            if path.is_file() && path.extension().is_none_or(|extension| extension != DAMAGED_JOURNAL_EXTENSION) {
                fs::remove_file(path)?;
            }
        }
    }
    // The directory stays if it contains damaged files.
    let _ = fs::remove_dir(folder.join(LEGACY_JOURNAL_DIR));
    Ok(())
}

type KeyValue = (Box<[u8]>, Box<[u8]>);

/// The complete old outbox, in RocksDB.
pub(crate) struct LegacyOutbox(DB);

impl LegacyOutbox {
    /// Opens the database and replays the journal. The journal is kept, since replay is idempotent.
    pub(crate) fn open(folder: &Path) -> Result<Self, Error> {
        let mut settings = kv_store::budget::portable_options();
        settings.create_if_missing(true);
        settings.create_missing_column_families(true);
        settings.set_keep_log_file_num(1);
        let names = LEGACY_COLUMN_FAMILIES.iter().map(|(_, name)| *name).chain([rocksdb::DEFAULT_COLUMN_FAMILY_NAME]);
        let families = names.map(|name| ColumnFamilyDescriptor::new(name, settings.clone()));
        let former = Self(DB::open_cf_descriptors(&settings, folder, families).map_err(storage_error)?);
        let mut lost = 0;
        for path in list_journal_segments(&folder.join(LEGACY_JOURNAL_DIR)).map_err(storage_error)?.values() {
            let bytes = fs::read(path).map_err(storage_error)?;
            if is_reset(&bytes) {
                lost = 0;
            }
            // Skip segments after a loss, because they were written later than the lost data.
            let mut ops = Vec::new();
            let whole = if lost == 0 { decode(&bytes, &mut ops) } else { 0 };
            former.apply_operations(ops)?;
            if whole < bytes.len() {
                lost += bytes.len() - whole;
                fs::copy(path, path.with_extension(DAMAGED_JOURNAL_EXTENSION)).map_err(storage_error)?;
            }
        }
        if lost > 0 {
            tracing::error!(
                bytes = lost,
                "cdr: the end of an earlier release's CDR journal is unreadable, probably after a machine crash; a copy is kept as .damaged"
            );
            metrics::counter!("tandem_cdr_failed_total").increment(1);
        }
        Ok(former)
    }

    /// A column family's handle. Every column family is opened with the database, so it always exists.
    fn column_family(&self, name: &str) -> &rocksdb::ColumnFamily {
        self.0.cf_handle(name).expect("a column family that was opened with the store")
    }

    fn apply_operations(&self, ops: Vec<KeyValueOp>) -> Result<(), Error> {
        let default = rocksdb::DEFAULT_COLUMN_FAMILY_NAME;
        let family = |key: &[u8]| {
            let own = LEGACY_COLUMN_FAMILIES.iter().find(|(byte, _)| key.first() == Some(byte));
            self.column_family(own.map_or(default, |(_, name)| name))
        };
        let mut batch = WriteBatch::default();
        for op in ops {
            match op {
                KeyValueOp::Put(key, value) => batch.put_cf(family(&key), &key, value),
                KeyValueOp::Delete(key) => batch.delete_cf(family(&key), &key),
                KeyValueOp::DeleteRange(from, to) if from < to => {
                    let all = LEGACY_COLUMN_FAMILIES.iter().map(|(_, name)| *name).chain([default]);
                    all.for_each(|name| batch.delete_range_cf(self.column_family(name), &from, &to));
                }
                KeyValueOp::DeleteRange(..) => {}
            }
        }
        self.0.write(batch).map_err(storage_error)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.0.get(key).map_err(storage_error)
    }

    /// Iterates over all column families, in key order within each.
    fn scan_all(&self) -> impl Iterator<Item = Result<KeyValue, Error>> {
        let names =
            [rocksdb::DEFAULT_COLUMN_FAMILY_NAME].into_iter().chain(LEGACY_COLUMN_FAMILIES.map(|(_, name)| name));
        let families = names.flat_map(|name| self.0.iterator_cf(self.column_family(name), IteratorMode::Start));
        families.map(|entry| entry.map_err(storage_error))
    }

    /// Deletes from the old store the rows of a CSV file that was already complete. This must happen before the
    /// migration, because a billing system may collect and remove the file meanwhile.
    fn delete_rows_of_completed_file(&self, files: &Path) -> Result<(), Error> {
        let Some(intent) = self.get(b"f")? else { return Ok(()) };
        let (first, last, name): (u64, u64, String) = postcard::from_bytes(&intent).map_err(storage_error)?;
        let mut batch = WriteBatch::default();
        if files.join(name).exists() {
            batch.delete_range(row_key(first), row_key(last + 1));
            batch.put(b"n", postcard::to_allocvec(&(last + 1)).map_err(storage_error)?);
        }
        batch.delete(b"f");
        let mut synced = WriteOptions::default();
        synced.set_sync(true);
        self.0.write_opt(batch, &synced).map_err(storage_error)
    }

    /// Starts the migration by choosing the numbers for the migrated CDR rows. They are above all numbers ever used, so
    /// that CSV file names stay unique.
    fn begin_migration(&self, outbox: &Outbox) -> Result<MigrationProgress, Error> {
        {
            // Rows left open by a process of this release ended with that process, regardless of the earlier release's
            // last heartbeat.
            let mut state = outbox.lock_state();
            state.load_orphans_and_set_end_times()?;
            state.orphans.clear();
        }
        let next: u64 = self.get(b"n")?.map_or(Ok(0), |next| postcard::from_bytes(&next)).map_err(storage_error)?;
        let before = row_key(u64::MAX);
        let last = self.0.iterator(IteratorMode::From(&before, rocksdb::Direction::Reverse)).next();
        let last =
            last.transpose().map_err(storage_error)?.and_then(|(key, _)| row_number(&key)).map_or(0, |last| last + 1);
        let mark = {
            let state = outbox.lock_state();
            let open = state.log.last_key_before(b"p").and_then(open_number).unwrap_or(0);
            MigrationProgress { finished: state.log.next_row_number().max(next).max(last), open, is_done: false }
        };
        let mut batch = KeyValueBatch::default();
        // Any replicas already in the log are older than those being migrated.
        batch.delete_range(b"k", b"l");
        let pending = outbox.unexported_row_count();
        if pending == 0 {
            batch.put(cursor_key(CSV_READER_NAME), mark.finished.to_be_bytes());
        }
        outbox.lock_state().write_batch(batch)?;
        store_progress(outbox, Some(mark))?;
        Ok(mark)
    }

    /// Copies everything into the log and returns the row count.
    fn copy_into_log(&self, outbox: &Outbox, mark: MigrationProgress) -> Result<u64, Error> {
        let mut finished = mark.finished;
        let mut open = BTreeMap::new();
        let mut names: FxHashMap<OpenRowId, Box<[u8]>> = FxHashMap::default();
        for entry in self.scan_all() {
            let (key, value) = entry?;
            if key.starts_with(b"o") {
                let row = postcard::from_bytes::<CdrRow>(&value).ok();
                names.extend(row.map(|row| (name_of(&row), key.clone())));
                open.insert(key, value);
            }
        }
        let mut copied = MigrationBuffer { outbox, batch: KeyValueBatch::default(), bytes: 0 };
        for entry in self.scan_all() {
            let (key, value) = entry?;
            match key.first() {
                Some(b'r') => {
                    // An even earlier release kept open rows until their finished rows were exported.
                    let row = postcard::from_bytes::<CdrRow>(&value).ok();
                    if let Some(key) = row.and_then(|row| names.get(&name_of(&row))) {
                        open.remove(key);
                    }
                    copied.add_entry(&row_key(finished), value)?;
                    finished += 1;
                }
                Some(b'h' | b'i' | b'k' | b't' | b'x') => copied.add_entry(&key, value)?,
                // Open rows were collected above, and the other keys are internal to the old outbox.
                _ => {}
            }
        }
        let rows = finished - mark.finished + open.len() as u64;
        for (number, value) in (mark.open + 1..).zip(open.into_values()) {
            copied.add_entry(&open_key(number), value)?;
        }
        copied.write_to_log()?;
        Ok(rows)
    }
}

/// A buffer of changes to write to the log.
struct MigrationBuffer<'o> {
    outbox: &'o Outbox,
    batch: KeyValueBatch,
    bytes: usize,
}

impl MigrationBuffer<'_> {
    fn add_entry(&mut self, key: &[u8], value: Box<[u8]>) -> Result<(), Error> {
        self.bytes += key.len() + value.len();
        self.batch.put(key, value);
        if self.bytes < MIGRATION_BATCH_BYTES { Ok(()) } else { self.write_to_log() }
    }

    fn write_to_log(&mut self) -> Result<(), Error> {
        self.bytes = 0;
        self.outbox.lock_state().write_batch(std::mem::take(&mut self.batch))?;
        // Unsynced entries stay in memory, so sync to avoid holding the whole outbox there.
        self.outbox.sync_written_entries()
    }
}

/// The segments of a journal by their numbers.
fn list_journal_segments(folder: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry?.path();
        let is_segment = path.extension().is_some_and(|extension| extension == LEGACY_JOURNAL_EXTENSION);
        let number = if is_segment { path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()) } else { None };
        all.extend(number.map(|number: u64| (number, path)));
    }
    Ok(all)
}

/// Whether a segment supersedes all earlier ones.
fn is_reset(bytes: &[u8]) -> bool {
    let mut ops = Vec::new();
    let content = first_journal_record(bytes)
        .map(|content| &content[..content.len().min(1 + 4 + LEGACY_JOURNAL_RESET_KEY.len())]);
    content.and_then(|first| read_journal_operations(first, &mut ops)).is_some()
        && ops == [KeyValueOp::Delete(LEGACY_JOURNAL_RESET_KEY.to_vec())]
}

/// Decodes records up to the first incomplete one, and returns the bytes consumed.
fn decode(bytes: &[u8], ops: &mut Vec<KeyValueOp>) -> usize {
    let mut whole = 0;
    while let Some(content) = first_journal_record(&bytes[whole..]) {
        let before = ops.len();
        if read_journal_operations(content, ops).is_none() {
            ops.truncate(before);
            break;
        }
        whole += 8 + content.len();
    }
    whole
}

/// The changes of the first record.
fn first_journal_record(bytes: &[u8]) -> Option<&[u8]> {
    let (sum, content) = bytes.get(4..)?.split_first_chunk()?;
    let (length, _) = bytes.split_first_chunk()?;
    let content = content.get(..u32::from_le_bytes(*length) as usize)?;
    (!content.is_empty() && crc32fast::hash(content) == u32::from_le_bytes(*sum)).then_some(content)
}

fn read_journal_operations(mut content: &[u8], ops: &mut Vec<KeyValueOp>) -> Option<()> {
    while let Some((kind, rest)) = content.split_first() {
        let (key, rest) = split_length_prefixed(rest)?;
        let op;
        (op, content) = match kind {
            0 => split_length_prefixed(rest).map(|(value, rest)| (KeyValueOp::Put(key, value), rest))?,
            1 => (KeyValueOp::Delete(key), rest),
            2 => split_length_prefixed(rest).map(|(to, rest)| (KeyValueOp::DeleteRange(key, to), rest))?,
            _ => return None,
        };
        ops.push(op);
    }
    Some(())
}

fn split_length_prefixed(bytes: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some((part.to_vec(), rest))
}
