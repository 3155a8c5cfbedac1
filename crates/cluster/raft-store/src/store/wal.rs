//! Checks the write-ahead log after a machine or disk failure, before RocksDB reads it.
//!
//! Unsynced data may be partly present: a later page without an earlier one. RocksDB reports such a hole as corruption,
//! or silently skips it if it is all zeros. So each write carries a mark with its number and the last number synced. A
//! hole after that point is harmless, since nothing in it was acknowledged, and the log is truncated there. A hole
//! before it is damage and is never repaired.
//!
//! This module knows RocksDB's record framing (`db/log_format.h`), and of the contents only the mark.

use super::batch::{ColumnFamilyId, handle};
use crc::{CRC_32_ISCSI, Crc, Table};
use kv_store::RocksDb;
use rocksdb::WriteBatch;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The key in [`ColumnFamilyId::Meta`] of the marker that each write carries for checking the write-ahead log.
const WAL_MARKER_KEY: &[u8] = b"mark";
/// The size of a write's marker (`WalWriteMarker`): three 8-byte numbers.
const WAL_MARKER_BYTES: usize = 24;
/// The WAL block size. No fragment crosses a block boundary.
const WAL_BLOCK_BYTES: usize = 32 << 10;
/// Size of a fragment header: checksum, length and type.
const WAL_FRAGMENT_HEADER_BYTES: usize = 7;
/// RocksDB's mask for stored checksums.
const WAL_CRC_MASK: u32 = 0xa282_ead8;

/// CRC-32C, 16 bytes at a time, since startup waits while up to 64 MB of WAL is checked.
static CASTAGNOLI: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISCSI);

/// The marker appended to every write, with which holes in the write-ahead log are found after a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct WalWriteMarker {
    /// A number that identifies the time the database was opened. It increases with each opening.
    generation: u64,
    number: u64,
    /// All writes up to this number were durable when this one was written.
    synced: u64,
}

impl WalWriteMarker {
    /// Creates the initial write marker for a database that was just opened. Its previous write-ahead log has been
    /// flushed to SST files by then.
    pub(super) fn new(db: &RocksDb) -> Self {
        Self { generation: db.latest_sequence_number(), ..Self::default() }
    }

    /// Appends the next write's marker to the end of a batch.
    pub(super) fn put(&mut self, db: &RocksDb, batch: &mut WriteBatch) {
        self.number += 1;
        let numbers = [self.generation, self.number, self.synced].map(u64::to_be_bytes);
        batch.put_cf(&handle(db, ColumnFamilyId::Meta), WAL_MARKER_KEY, numbers.concat());
    }

    /// Records that all writes so far are durable.
    pub(super) const fn note_synced(&mut self) {
        self.synced = self.number;
    }

    /// Parses the mark at the end of a write batch. RocksDB encodes a type, a one-byte column family, and
    /// length-prefixed key and value.
    fn of(changes: &[u8]) -> Option<Self> {
        let (rest, value) = changes.split_last_chunk::<WAL_MARKER_BYTES>()?;
        rest.strip_suffix(&[WAL_MARKER_BYTES as u8])?
            .strip_suffix(WAL_MARKER_KEY)?
            .strip_suffix(&[WAL_MARKER_KEY.len() as u8])?;
        let (numbers, _) = value.as_chunks::<8>();
        let [generation, number, synced] = <[[u8; 8]; 3]>::try_from(numbers).ok()?.map(u64::from_be_bytes);
        Some(Self { generation, number, synced })
    }
}

/// An item read from a WAL file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WalItem {
    /// A whole record that ends at this byte, with its mark if it has one.
    Record(usize, Option<WalWriteMarker>),
    /// Unreadable data.
    Damage,
    /// A record type that this version does not know.
    Unknown,
}

/// The point at which to truncate the log.
struct WalTruncationPoint {
    /// The last intact write; number 0 means none.
    last: WalWriteMarker,
    file: usize,
    byte: usize,
    /// Whether the data after the last intact write is something other than the next write in sequence.
    is_broken: bool,
}

/// Truncates the log at the first hole, provided no synced write is lost. Otherwise returns a description of the
/// damage.
///
/// Logs that cannot be checked, such as those of a release without marks, are left to RocksDB.
///
/// # Errors
/// A file cannot be read or truncated.
pub(super) fn repair(database: &Path) -> io::Result<Option<String>> {
    let files = files(database)?;
    let mut end = WalTruncationPoint { last: WalWriteMarker::default(), file: 0, byte: 0, is_broken: false };
    for (file, path) in files.iter().enumerate() {
        let mut is_first = true;
        for found in read(&fs::read(path)?) {
            match found {
                WalItem::Unknown | WalItem::Record(_, None) => return Ok(None),
                WalItem::Damage => end.is_broken = true,
                WalItem::Record(byte, Some(mark)) => {
                    let is_next = mark.generation == end.last.generation && mark.number == end.last.number + 1;
                    // A file may start at any number, since RocksDB deletes files once they are flushed. After damage
                    // it must belong to a later opening, which already found the end of the log.
                    let begins = is_first && (!end.is_broken || mark.number == 1);
                    if begins || is_next && !end.is_broken {
                        (end, is_first) = (WalTruncationPoint { last: mark, file, byte, is_broken: false }, false);
                        continue;
                    }
                    end.is_broken = true;
                    let known = if mark.generation == end.last.generation { end.last.number } else { 0 };
                    if mark.synced > known {
                        let what = "was synced to disk but is no longer readable";
                        return Ok(Some(format!(
                            "{}: the data after byte {} {what}",
                            files[end.file].display(),
                            end.byte
                        )));
                    }
                }
            }
            is_first = false;
        }
    }
    // With no intact write at all, this may be a log without marks.
    if end.is_broken && end.last.number > 0 {
        end.cut(&files)?;
    }
    Ok(None)
}

impl WalTruncationPoint {
    fn cut(&self, files: &[PathBuf]) -> io::Result<()> {
        let mut lost = 0;
        for (path, keeps) in files[self.file..].iter().zip([self.byte].into_iter().chain(std::iter::repeat(0))) {
            let (file, keeps) = (File::options().write(true).open(path)?, keeps as u64);
            lost += file.metadata()?.len().saturating_sub(keeps);
            file.set_len(keeps)?;
        }
        tracing::warn!(
            bytes = lost,
            "tables: the write-ahead log ends with a partial write, probably after a machine or disk failure; no acknowledged change was lost"
        );
        Ok(())
    }
}

/// The files of the log, the oldest first.
fn files(database: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(database)? {
        let path = entry?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        files
            .extend(number.filter(|_| path.extension().is_some_and(|kind| kind == "log")).map(|number| (number, path)));
    }
    files.sort_unstable();
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

/// Reads the records of a WAL file. After damage, reading resumes at the next block.
fn read(bytes: &[u8]) -> Vec<WalItem> {
    let (mut found, mut begun, mut at) = (Vec::new(), None::<Vec<u8>>, 0);
    while at < bytes.len() {
        let block = &bytes[at..bytes.len().min(at - at % WAL_BLOCK_BYTES + WAL_BLOCK_BYTES)];
        if block.len() < WAL_FRAGMENT_HEADER_BYTES {
            // A block remainder too short for a header is zero padding. Anywhere else, the file ends within a header.
            if (at + block.len()).is_multiple_of(WAL_BLOCK_BYTES) {
                at += block.len();
                continue;
            }
            found.push(WalItem::Damage);
            break;
        }
        let Some((kind, content)) = piece(block) else {
            (begun, at) = (None, at + block.len());
            found.push(WalItem::Damage);
            continue;
        };
        at += WAL_FRAGMENT_HEADER_BYTES + content.len();
        let is_first = matches!(kind, 1 | 2);
        if is_first != begun.is_none() {
            found.push(WalItem::Damage);
        }
        match (kind, begun.take()) {
            (1, _) => found.push(WalItem::Record(at, WalWriteMarker::of(content))),
            (2, _) => begun = Some(content.to_vec()),
            (3 | 4, Some(mut record)) => {
                record.extend_from_slice(content);
                if kind == 3 {
                    begun = Some(record);
                } else {
                    found.push(WalItem::Record(at, WalWriteMarker::of(&record)));
                }
            }
            // The rest of a record whose first fragment is lost.
            (3 | 4, None) => {}
            _ => found.push(WalItem::Unknown),
        }
    }
    if begun.is_some() {
        found.push(WalItem::Damage);
    }
    found
}

/// The type and payload of the fragment at the start of `block`.
fn piece(block: &[u8]) -> Option<(u8, &[u8])> {
    let (sum, rest) = block.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    // The checksum covers the type too. Zeros are not a fragment, even though their length is valid.
    let kind = *rest.first().filter(|kind| **kind != 0)?;
    let summed = rest.get(..=usize::from(u16::from_le_bytes(*length)))?;
    let masked = CASTAGNOLI.checksum(summed).rotate_right(15).wrapping_add(WAL_CRC_MASK);
    (masked == u32::from_le_bytes(*sum)).then(|| (kind, &summed[1..]))
}

#[cfg(test)]
mod tests {
    use crate::store::{ColumnFamilyId, KeyValueBatch, KeyValueEngine};
    use crate::{Storage, TableStoreError};
    use std::fs;
    use std::path::Path;
    use std::time::{Duration, Instant};

    const PAGE_BYTES: usize = 4096;
    /// The number of synced writes, which unsynced ones follow.
    const SYNCED_WRITES: usize = 6;
    const TOTAL_WRITES: usize = 16;

    fn log(dir: &Path) -> std::path::PathBuf {
        let files = super::files(&dir.join("db")).expect("a folder");
        files.into_iter().max_by_key(|file| fs::metadata(file).expect("there").len()).expect("a log")
    }

    fn copy(from: &Path, to: &Path) {
        fs::create_dir_all(to.join("db")).expect("a folder");
        for entry in fs::read_dir(from.join("db")).expect("a folder") {
            let path = entry.expect("readable").path();
            fs::copy(&path, to.join("db").join(path.file_name().expect("a name"))).expect("a copy");
        }
    }

    fn writes(dir: &Path) -> Result<usize, TableStoreError> {
        let engine = KeyValueEngine::open(&Storage::Disk(dir.into()))?;
        let mut found = Vec::new();
        engine.scan(ColumnFamilyId::Staged, &[], |key, _| {
            found.extend_from_slice(key);
            Ok(true)
        })?;
        assert!(found.iter().copied().eq(0..found.len() as u8), "none is missing between others: {found:?}");
        Ok(found.len())
    }

    #[test]
    fn an_unwritten_page_loses_only_unsynced_writes() {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = folder.path().join("whole");
        let engine = KeyValueEngine::open(&Storage::Disk(dir.clone())).expect("opens");
        // Where each write ends.
        let mut ends = Vec::new();
        for number in 0..TOTAL_WRITES {
            let mut batch = KeyValueBatch::default();
            batch.put(ColumnFamilyId::Staged, [number as u8], vec![7; 3_000 + 7_001 * (number % 4)]);
            engine.write(batch, number < SYNCED_WRITES).expect("a write");
            ends.push(fs::metadata(log(&dir)).expect("there").len() as usize);
        }
        let whole = fs::read(log(&dir)).expect("readable");
        for (round, at) in (0..whole.len()).step_by(PAGE_BYTES).enumerate() {
            let damaged = folder.path().join(round.to_string());
            copy(&dir, &damaged);
            let mut bytes = whole.clone();
            let end = bytes.len().min(at + PAGE_BYTES);
            bytes[at..end].fill(0);
            fs::write(log(&damaged), bytes).expect("written");
            let left = ends.iter().filter(|end| **end <= at).count();
            match writes(&damaged) {
                Ok(found) => assert!(found == left && left >= SYNCED_WRITES, "{found} of {left} before byte {at}"),
                Err(error) => {
                    assert!(left < SYNCED_WRITES && matches!(error, TableStoreError::Broken { .. }), "{left}: {error}")
                }
            }
        }
        drop(engine);
        assert_eq!(writes(&dir).expect("opens"), TOTAL_WRITES);
    }

    #[test]
    fn a_log_whose_first_files_are_gone_is_whole() {
        let folder = tempfile::tempdir().expect("a folder");
        let storage = Storage::Disk(folder.path().into());
        let open = || KeyValueEngine::open(&storage).expect("opens");
        let write = |engine: &KeyValueEngine, number: u8, length| {
            let mut batch = KeyValueBatch::default();
            batch.put(ColumnFamilyId::Staged, [number], vec![7; length]);
            engine.write(batch, true).expect("a write");
        };
        let files = || super::files(&folder.path().join("db")).expect("a folder");
        let engine = open();
        let before = files();
        // Write more than the memtable holds, so that it is flushed to SST files and its WAL is deleted.
        write(&engine, 0, 20 << 20);
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut number = 1;
        while files().iter().any(|file| before.contains(file)) {
            assert!(Instant::now() < deadline, "{:?} is still there", before);
            write(&engine, number, 9 << 20);
            number += 1;
        }
        write(&engine, number, 10);
        drop(engine);
        let first = files().iter().flat_map(|file| super::read(&fs::read(file).expect("readable"))).next();
        assert!(matches!(first, Some(super::WalItem::Record(_, Some(mark))) if mark.number > 1), "{first:?}");
        assert_eq!(writes(folder.path()).expect("opens"), usize::from(number) + 1);
    }

    #[test]
    fn a_log_is_read_as_rocksdb_writes_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = KeyValueEngine::open(&Storage::Disk(folder.path().into())).expect("opens");
        // Try all lengths that end near a block boundary, where a fragment header does not fit.
        for length in (32_600..32_800).step_by(3) {
            let mut batch = KeyValueBatch::default();
            batch.put(ColumnFamilyId::Staged, [1], vec![7; length]);
            engine.write(batch, false).expect("a write");
        }
        let found = super::read(&fs::read(log(folder.path())).expect("readable"));
        let number = |found: &super::WalItem| match found {
            super::WalItem::Record(_, mark) => mark.map(|mark| mark.number),
            super::WalItem::Damage | super::WalItem::Unknown => None,
        };
        assert!(found.iter().map(number).eq((1..=67).map(Some)), "{found:?}");
    }
}
