//! The write-ahead log, as it lies on the disk after a machine or its disk has failed: looked through before RocksDB reads it.
//!
//! What was not forced to the disk may be there in part: a later page without an earlier one. RocksDB calls a log with such a hole damaged,
//! or passes over the hole in silence where that is all zeros. So each write says its number, and up to which one all was on the disk by then.
//! A hole behind that is none: nobody was told of anything that stood there, and the log ends before it. One in front of it is damage, which is
//! never repaired by guessing.
//!
//! Knows how RocksDB frames its records (`db/log_format.h`), and nothing of what is in them but that mark.

use super::batch::{Family, handle};
use crc::{CRC_32_ISCSI, Crc, Table};
use rocksdb::{DB, WriteBatch};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The key of the mark, in [`Family::Meta`].
const KEY: &[u8] = b"mark";
/// Three numbers of eight bytes.
const LENGTH: usize = 24;
/// No record's head or content lies on both sides of such a border.
const BLOCK: usize = 32 << 10;
/// Checksum, length and kind of a piece of a record.
const HEAD: usize = 7;
/// What RocksDB adds to a checksum that is stored beside what it is of.
const MASK: u32 = 0xa282_ead8;

/// Sixteen bytes at a time: a log may have 64 MB, and the start waits for them.
static CASTAGNOLI: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISCSI);

/// What a write says of itself and of those before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Mark {
    /// Which opening of the database it is of: later ones have higher numbers.
    life: u64,
    number: u64,
    /// All up to this one were on the disk when it was written.
    synced: u64,
}

impl Mark {
    /// Before the first write to a database that was just opened. Whatever was in its log then is in files of their own.
    pub(super) fn new(db: &DB) -> Self {
        Self { life: db.latest_sequence_number(), ..Self::default() }
    }

    /// Puts the mark of the next write behind all else that is in it.
    pub(super) fn put(&mut self, db: &DB, batch: &mut WriteBatch) {
        self.number += 1;
        let numbers = [self.life, self.number, self.synced].map(u64::to_be_bytes);
        batch.put_cf(handle(db, Family::Meta), KEY, numbers.concat());
    }

    /// The last write is on the disk, and so are all before it.
    pub(super) const fn note_synced(&mut self) {
        self.synced = self.number;
    }

    /// Of the changes of a write. RocksDB has a kind, a family of one byte, and lengths before key and value.
    fn of(changes: &[u8]) -> Option<Self> {
        let (rest, value) = changes.split_last_chunk::<LENGTH>()?;
        rest.strip_suffix(&[LENGTH as u8])?.strip_suffix(KEY)?.strip_suffix(&[KEY.len() as u8])?;
        let (numbers, _) = value.as_chunks::<8>();
        let [life, number, synced] = <[[u8; 8]; 3]>::try_from(numbers).ok()?.map(u64::from_be_bytes);
        Some(Self { life, number, synced })
    }
}

/// What is found in a file of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Found {
    /// A whole record that ends at this byte, with its mark if it has one.
    Record(usize, Option<Mark>),
    /// Something that cannot be read.
    Damage,
    /// Something that this version does not know.
    Unknown,
}

/// Where the log ends if what follows is not to count.
struct End {
    /// The last write that is whole; none is if its number is 0.
    last: Mark,
    file: usize,
    byte: usize,
    /// What follows is not the next write.
    is_broken: bool,
}

/// Ends the log before the first hole, if nothing was lost in it that was on the disk before. Answers what else is wrong.
///
/// Where RocksDB itself finds fault with a log, as with one of a release that made no marks, it is left to say so.
///
/// # Errors
/// A file cannot be read or shortened.
pub(super) fn mend(database: &Path) -> io::Result<Option<String>> {
    let files = files(database)?;
    let mut end = End { last: Mark::default(), file: 0, byte: 0, is_broken: false };
    for (file, path) in files.iter().enumerate() {
        let mut is_first = true;
        for found in read(&fs::read(path)?) {
            match found {
                Found::Unknown | Found::Record(_, None) => return Ok(None),
                Found::Damage => end.is_broken = true,
                Found::Record(byte, Some(mark)) => {
                    let is_next = mark.life == end.last.life && mark.number == end.last.number + 1;
                    // A file may begin anywhere: RocksDB deletes others as soon as all that is in them is in the tables. Behind damage it has
                    // to be that of a later opening, which has found the end of the log before.
                    let begins = is_first && (!end.is_broken || mark.number == 1);
                    if begins || is_next && !end.is_broken {
                        (end, is_first) = (End { last: mark, file, byte, is_broken: false }, false);
                        continue;
                    }
                    end.is_broken = true;
                    let known = if mark.life == end.last.life { end.last.number } else { 0 };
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
    // Without any whole write it may be a log without marks.
    if end.is_broken && end.last.number > 0 {
        end.cut(&files)?;
    }
    Ok(None)
}

impl End {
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

/// The records of a file. Behind something that cannot be read it goes on with the next block.
fn read(bytes: &[u8]) -> Vec<Found> {
    let (mut found, mut begun, mut at) = (Vec::new(), None::<Vec<u8>>, 0);
    while at < bytes.len() {
        let block = &bytes[at..bytes.len().min(at - at % BLOCK + BLOCK)];
        if block.len() < HEAD {
            // What a block has left for no head is zeros. Elsewhere the file ends in the middle of one.
            if (at + block.len()).is_multiple_of(BLOCK) {
                at += block.len();
                continue;
            }
            found.push(Found::Damage);
            break;
        }
        let Some((kind, content)) = piece(block) else {
            (begun, at) = (None, at + block.len());
            found.push(Found::Damage);
            continue;
        };
        at += HEAD + content.len();
        let is_first = matches!(kind, 1 | 2);
        if is_first != begun.is_none() {
            found.push(Found::Damage);
        }
        match (kind, begun.take()) {
            (1, _) => found.push(Found::Record(at, Mark::of(content))),
            (2, _) => begun = Some(content.to_vec()),
            (3 | 4, Some(mut record)) => {
                record.extend_from_slice(content);
                if kind == 3 {
                    begun = Some(record);
                } else {
                    found.push(Found::Record(at, Mark::of(&record)));
                }
            }
            // The end of something whose beginning is lost.
            (3 | 4, None) => {}
            _ => found.push(Found::Unknown),
        }
    }
    if begun.is_some() {
        found.push(Found::Damage);
    }
    found
}

/// The kind of the piece with which a block begins, and what is in it.
fn piece(block: &[u8]) -> Option<(u8, &[u8])> {
    let (sum, rest) = block.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    // The checksum is of the kind too. Zeros are no piece, though their length fits.
    let kind = *rest.first().filter(|kind| **kind != 0)?;
    let summed = rest.get(..=usize::from(u16::from_le_bytes(*length)))?;
    let masked = CASTAGNOLI.checksum(summed).rotate_right(15).wrapping_add(MASK);
    (masked == u32::from_le_bytes(*sum)).then(|| (kind, &summed[1..]))
}

#[cfg(test)]
mod tests {
    use crate::store::{Batch, Engine, Family};
    use crate::{Error, Storage};
    use std::fs;
    use std::path::Path;
    use std::time::{Duration, Instant};

    const PAGE: usize = 4096;
    /// Writes that are forced to the disk, and others behind them.
    const SYNCED: usize = 6;
    const ALL: usize = 16;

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

    fn writes(dir: &Path) -> Result<usize, Error> {
        let engine = Engine::open(&Storage::Disk(dir.into()))?;
        let mut found = Vec::new();
        engine.scan(Family::Staged, &[], |key, _| {
            found.extend_from_slice(key);
            Ok(true)
        })?;
        assert!(found.iter().copied().eq(0..found.len() as u8), "none is missing between others: {found:?}");
        Ok(found.len())
    }

    #[test]
    fn a_page_that_never_came_to_the_disk_costs_what_nobody_was_promised_and_nothing_else() {
        let folder = tempfile::tempdir().expect("a folder");
        let dir = folder.path().join("whole");
        let engine = Engine::open(&Storage::Disk(dir.clone())).expect("opens");
        // Where each write ends.
        let mut ends = Vec::new();
        for number in 0..ALL {
            let mut batch = Batch::default();
            batch.put(Family::Staged, [number as u8], vec![7; 3_000 + 7_001 * (number % 4)]);
            engine.write(batch, number < SYNCED).expect("a write");
            ends.push(fs::metadata(log(&dir)).expect("there").len() as usize);
        }
        let whole = fs::read(log(&dir)).expect("readable");
        for (round, at) in (0..whole.len()).step_by(PAGE).enumerate() {
            let damaged = folder.path().join(round.to_string());
            copy(&dir, &damaged);
            let mut bytes = whole.clone();
            let end = bytes.len().min(at + PAGE);
            bytes[at..end].fill(0);
            fs::write(log(&damaged), bytes).expect("written");
            let left = ends.iter().filter(|end| **end <= at).count();
            match writes(&damaged) {
                Ok(found) => assert!(found == left && left >= SYNCED, "{found} of {left} before byte {at}"),
                Err(error) => assert!(left < SYNCED && matches!(error, Error::Broken { .. }), "{left}: {error}"),
            }
        }
        drop(engine);
        assert_eq!(writes(&dir).expect("opens"), ALL);
    }

    #[test]
    fn a_log_whose_first_files_are_gone_is_whole() {
        let folder = tempfile::tempdir().expect("a folder");
        let storage = Storage::Disk(folder.path().into());
        let open = || Engine::open(&storage).expect("opens");
        let write = |engine: &Engine, number: u8, length| {
            let mut batch = Batch::default();
            batch.put(Family::Staged, [number], vec![7; length]);
            engine.write(batch, true).expect("a write");
        };
        let files = || super::files(&folder.path().join("db")).expect("a folder");
        let engine = open();
        let before = files();
        // More than is kept in memory: it goes into the tables, and its log is deleted.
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
        assert!(matches!(first, Some(super::Found::Record(_, Some(mark))) if mark.number > 1), "{first:?}");
        assert_eq!(writes(folder.path()).expect("opens"), usize::from(number) + 1);
    }

    #[test]
    fn a_log_is_read_as_rocksdb_writes_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = Engine::open(&Storage::Disk(folder.path().into())).expect("opens");
        // Of all lengths that end near the border of a block, where no head has room.
        for length in (32_600..32_800).step_by(3) {
            let mut batch = Batch::default();
            batch.put(Family::Staged, [1], vec![7; length]);
            engine.write(batch, false).expect("a write");
        }
        let found = super::read(&fs::read(log(folder.path())).expect("readable"));
        let number = |found: &super::Found| match found {
            super::Found::Record(_, mark) => mark.map(|mark| mark.number),
            super::Found::Damage | super::Found::Unknown => None,
        };
        assert!(found.iter().map(number).eq((1..=67).map(Some)), "{found:?}");
    }
}
