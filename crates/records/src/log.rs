//! The log: entries behind each other in segments, which survive the process once they are written and the machine once they are synced.
//!
//! What its changes come to is a table in memory, but for the finished rows: those are read from the segments by readers, each of which has a
//! place of its own (`outbox/reader.rs`). Behind the beginning of a segment the table is written once more, so that the segments before it can
//! go as soon as all readers have passed them.
//!
//! What is not known to be on the disk is in memory too, and each segment begins with it. So a write or a sync that fails costs that segment
//! and nothing else: Linux has let go of what it could not write, and says so once (fsync(2), "Errors"). Until another segment can be begun
//! nothing is written at all: a row that was closed never comes back as an open one, whose call would be charged until the next start.
//!
//! A segment is [`HEADER`] and its entries. An entry is its length and its CRC-32, four bytes each, little-endian, and by postcard its number,
//! the number before which all were on the disk by then, and its changes. One that comes twice counts once.

use super::folder::{File, Folder};
use super::op::{Batch, Op, row_number};
use crate::error::{Error, failed};
use bytes::Bytes;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// What a segment begins with: what it is, and the version of its format.
pub(crate) const HEADER: &[u8; 8] = b"tandemr\x01";
/// Length and checksum.
const HEAD: usize = 8;
/// Room for most entries.
const TYPICAL: usize = 512;
/// Bytes of changes that are taken while the disk takes none.
const RECENT: usize = 256 << 20;
/// With so many no new call is taken, whatever the disk says: the rest is for the ends of those that are up.
#[cfg(not(test))]
const WAITING: usize = RECENT / 2;
#[cfg(test)]
const WAITING: usize = 32 << 20;
/// A segment is ended at this length, or at twice what its table takes.
#[cfg(not(test))]
const SEGMENT: u64 = 32 << 20;
#[cfg(test)]
const SEGMENT: u64 = 16 << 10;
/// Bytes of the table that are written together.
const PAGE: usize = 64 << 10;
/// The reader that the CSV files are.
pub(crate) const FILES: &str = "files";
/// With a log of this length only the files hold segments: any other reader can have the older rows from them.
#[cfg(not(test))]
const LONGEST: u64 = 8 << 30;
#[cfg(test)]
const LONGEST: u64 = 1 << 20;

/// See the module.
#[derive(Default)]
pub(crate) struct Log {
    /// Everything but finished rows.
    table: BTreeMap<Vec<u8>, Box<[u8]>>,
    table_bytes: u64,
    /// By their numbers. The last one is written to.
    segments: BTreeMap<u64, Segment>,
    /// Where entries are written; nothing while the disk refuses them.
    file: Option<File>,
    /// The highest number that a segment was given.
    last_number: u64,
    /// Segments that could not be begun, and whose files are there still.
    left_over: Vec<u64>,
    refuses: Arc<AtomicBool>,
    /// The number of the next entry.
    next: u64,
    /// Entries before this number are on the disk.
    synced: u64,
    /// The entries that may not be, from that one on.
    recent: VecDeque<Bytes>,
    recent_bytes: usize,
    /// The number of the next finished row.
    next_row: u64,
    /// Finished rows that were taken back before any reader had them.
    withdrawn: BTreeSet<u64>,
    /// From which key on the table has still to be written behind the beginning of the last segment.
    carrying: Option<Vec<u8>>,
    /// The table is whole in the segments from this one on.
    whole_from: u64,
}

/// What is known of a segment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Segment {
    /// Bytes that are whole entries, and the header.
    pub(crate) bytes: u64,
    /// The disk keeps room for it up to here, however full it becomes.
    pub(crate) room: u64,
    /// Once it has ended: all finished rows in it have lower numbers.
    rows: u64,
}

impl Segment {
    /// One with so many bytes, for which the disk keeps room.
    pub(crate) const fn new(bytes: u64, room: u64) -> Self {
        Self { bytes, room, rows: 0 }
    }
}

impl Log {
    /// Reads what earlier processes have written. Nothing can be written before a segment is [begun](Self::begin).
    pub(crate) fn open(folder: &Folder, refuses: Arc<AtomicBool>) -> Result<Self, Error> {
        let mut log = Self { refuses, ..Self::default() };
        let (mut former, mut torn, mut lost) = (None, None, Vec::new());
        for number in folder.segments().map_err(failed)? {
            let bytes = folder.read(number, 0, u64::MAX).map_err(failed)?;
            let mut entries = Entries::of_segment(&bytes, number)?;
            let (mut at, mut is_first) = (entries.at(), true);
            while let Some(entry) = entries.next() {
                // What the segment before it has lost, this one begins with; unless a disk has broken its word.
                if std::mem::take(&mut is_first) {
                    let damaged = torn.take().or(former);
                    lost.extend(damaged.filter(|_| entry.number > log.next));
                }
                log.replay(entry, &bytes[at..entries.at()]);
                at = entries.at();
            }
            if entries.at() < bytes.len() {
                torn = Some(number);
            }
            log.segments.insert(number, Segment { bytes: entries.at() as u64, room: 0, rows: log.next_row });
            (former, log.last_number) = (Some(number), number);
        }
        lost.extend(torn);
        for number in lost {
            tracing::error!(
                segment = number,
                "cdr: part of the log is unreadable, probably after a machine crash; a copy is kept as .damaged"
            );
            metrics::counter!("tandem_cdr_failed_total").increment(1);
            if let Err(error) = folder.set_aside(number) {
                tracing::warn!(%error, segment = number, "cdr: failed to save the .damaged copy");
            }
        }
        log.forget_withdrawn();
        Ok(log)
    }

    /// Takes an entry of an earlier process. What that did not know to be on the disk may be in the memory of the machine alone, even
    /// though it can be read: it is written once more.
    fn replay(&mut self, entry: Entry, bytes: &[u8]) {
        if entry.number < self.next {
            return;
        }
        if entry.number > self.next {
            // The first of all, or behind something that is lost.
            self.recent.clear();
            (self.synced, self.recent_bytes) = (entry.number, 0);
        }
        self.next = entry.number + 1;
        self.recent_bytes += bytes.len();
        self.recent.push_back(Bytes::copy_from_slice(bytes));
        self.note_synced(entry.synced);
        entry.changes.into_iter().for_each(|op| self.apply(op));
    }

    /// Makes changes together. When this returns they survive the process, unless the disk [refuses](Self::is_behind) them. `note` is
    /// shown the entry.
    pub(crate) fn append(&mut self, batch: Batch, note: impl FnOnce(&Bytes, &[Op])) -> Result<(), Error> {
        let entry = self.write(&batch.0)?;
        note(&entry, &batch.0);
        batch.0.into_iter().for_each(|op| self.apply(op));
        Ok(())
    }

    fn write(&mut self, changes: &[Op]) -> Result<Bytes, Error> {
        if self.recent_bytes > RECENT {
            return Err(failed("too many writes are waiting for the disk"));
        }
        let entry = encode(self.next, self.synced, changes)?;
        match self.file.as_ref().map(|file| file.write(&entry)) {
            Some(Ok(())) => {
                if let Some(mut present) = self.segments.last_entry() {
                    present.get_mut().bytes += entry.len() as u64;
                }
            }
            Some(Err(error)) => self.refuse(&error),
            None => metrics::counter!("tandem_cdr_failed_total").increment(1),
        }
        self.next += 1;
        self.recent_bytes += entry.len();
        self.recent.push_back(entry.clone());
        if self.recent_bytes > WAITING && !self.refuses.swap(true, Ordering::AcqRel) {
            // Whoever forces the disk may wait for it, and would say so late.
            metrics::gauge!("tandem_cdr_storing").set(0.0);
            tracing::error!("cdr: the disk is too slow; rejecting new calls until it catches up");
        }
        Ok(entry)
    }

    fn apply(&mut self, op: Op) {
        let size = |key: &[u8], value: &[u8]| (HEAD + key.len() + value.len()) as u64;
        match op {
            Op::Put(key, value) => match row_number(&key) {
                Some(row) => self.next_row = self.next_row.max(row + 1),
                None => {
                    self.table_bytes += size(&key, &value);
                    if key.starts_with(b"c") {
                        self.next_row = self.next_row.max(number_of(&value));
                    }
                    let length = key.len();
                    if let Some(former) = self.table.insert(key, value.into()) {
                        self.table_bytes -= (HEAD + length + former.len()) as u64;
                    }
                }
            },
            Op::Delete(key) => match row_number(&key) {
                Some(row) => {
                    self.withdrawn.insert(row);
                }
                None => {
                    if let Some(former) = self.table.remove(&key) {
                        self.table_bytes -= size(&key, &former);
                    }
                }
            },
            Op::DeleteRange(from, to) if from < to => {
                let gone = self.table.extract_if(from..to, |_, _| true);
                self.table_bytes -= gone.map(|(key, value)| size(&key, &value)).sum::<u64>();
            }
            Op::DeleteRange(..) => {}
        }
    }

    /// The disk has refused an entry, or to force one.
    pub(crate) fn refuse(&mut self, error: &std::io::Error) {
        if self.file.take().is_some() {
            metrics::counter!("tandem_cdr_failed_total").increment(1);
            // It is tried again many times before the disk takes them.
            if !self.refuses.swap(true, Ordering::AcqRel) {
                tracing::error!(
                    %error,
                    "cdr: failed to store CDRs; keeping them in memory and rejecting new calls until they are written"
                );
            }
        }
    }

    /// Whether something is in memory alone.
    pub(crate) const fn is_behind(&self) -> bool {
        self.file.is_none()
    }

    /// Where entries are written, and the number of the next one.
    pub(crate) fn present(&self) -> (Option<File>, u64) {
        (self.file.clone(), self.next)
    }

    /// Entries before this number are on the disk.
    pub(crate) const fn synced(&self) -> u64 {
        self.synced
    }

    /// Entries before this number are on the disk from now on.
    pub(crate) fn note_synced(&mut self, next: u64) {
        while self.synced < next
            && let Some(entry) = self.recent.pop_front()
        {
            self.synced += 1;
            self.recent_bytes -= entry.len();
        }
        if !self.is_behind() && self.recent_bytes <= WAITING && self.refuses.swap(false, Ordering::AcqRel) {
            tracing::info!("cdr: storage has recovered; this process lost no CDRs");
        }
    }

    /// Entries that may not be on the disk, from a number on, of about so many bytes; and the number behind them.
    pub(crate) fn recent(&self, from: u64, limit: usize) -> (Vec<u8>, u64) {
        let (mut bytes, mut next) = (Vec::new(), from);
        let skipped = usize::try_from(from.saturating_sub(self.synced)).unwrap_or(usize::MAX);
        for entry in self.recent.iter().skip(skipped) {
            if bytes.len() >= limit {
                break;
            }
            bytes.extend_from_slice(entry);
            next += 1;
        }
        (bytes, next)
    }

    /// The entries that no segment has, while the disk refuses them.
    pub(crate) fn unwritten(&self) -> impl Iterator<Item = &Bytes> {
        self.recent.iter().filter(|_| self.is_behind())
    }

    /// The number of a segment that is to be begun, and the bytes that it will hold soon.
    pub(crate) fn next_segment(&mut self) -> (u64, u64) {
        self.last_number += 1;
        (self.last_number, self.recent_bytes as u64 + self.table_bytes)
    }

    /// From now on entries are written to this segment, which has all that may not be on the disk.
    pub(crate) fn begin(&mut self, number: u64, file: File, segment: Segment) {
        if let Some(mut former) = self.segments.last_entry() {
            former.get_mut().rows = self.next_row;
        }
        self.segments.insert(number, segment);
        self.file = Some(file);
        self.carrying = Some(Vec::new());
    }

    /// A segment could not be begun: all that is in it is in memory as well.
    pub(crate) fn give_up(&mut self, number: u64) {
        self.segments.remove(&number);
        self.left_over.push(number);
    }

    /// Forgets a segment whose file is gone.
    pub(crate) fn forget(&mut self, number: u64) {
        self.segments.remove(&number);
        self.left_over.retain(|left| *left != number);
    }

    /// The segment that is written, and its number.
    pub(crate) fn last_segment(&self) -> Option<(u64, Segment)> {
        self.segments.last_key_value().map(|(number, segment)| (*number, *segment))
    }

    /// The first segment from this number on.
    pub(crate) fn segment_from(&self, number: u64) -> Option<(u64, Segment)> {
        self.segments.range(number..).next().map(|(number, segment)| (*number, *segment))
    }

    /// The disk keeps room for a segment up to here.
    pub(crate) fn has_room_to(&mut self, number: u64, room: u64) {
        if let Some(segment) = self.segments.get_mut(&number) {
            segment.room = segment.room.max(room);
        }
    }

    /// Whether another segment is to be begun.
    pub(crate) fn is_long(&self) -> bool {
        !self.is_behind() && self.last_segment().is_some_and(|(_, last)| last.bytes > SEGMENT.max(2 * self.table_bytes))
    }

    /// Bytes of the table that have still to be written behind the beginning of the segment; at most.
    pub(crate) fn to_carry(&self) -> u64 {
        self.carrying.as_ref().map_or(0, |_| self.table_bytes)
    }

    /// Writes a page of the table once more behind the beginning of the segment; whether there is more. It says what is not there, too: where a
    /// disk has lost a part of the segments before, no open row comes back whose call has ended.
    pub(crate) fn carry(&mut self) -> Result<bool, Error> {
        let Some(from) = self.carrying.clone().filter(|_| !self.is_behind()) else { return Ok(false) };
        let (mut page, mut bytes, mut next) = (Vec::new(), 0, None);
        for (key, value) in self.table.range(from.clone()..) {
            if bytes >= PAGE {
                next = Some(key.clone());
                break;
            }
            bytes += key.len() + value.len();
            page.push(Op::Put(key.clone(), value.to_vec()));
        }
        let behind = next.clone().unwrap_or_else(|| vec![u8::MAX]);
        page.insert(0, Op::DeleteRange(from, behind));
        self.write(&page)?;
        self.carrying = next;
        Ok(self.carrying.is_some())
    }

    /// The segments that nobody needs any more, to be removed in this order: a later one may take back what an earlier one says. To be
    /// asked when all that was written so far is synced.
    pub(crate) fn passed_segments(&mut self) -> Vec<u64> {
        self.forget_withdrawn();
        if let (None, Some((last, _))) = (&self.carrying, self.last_segment()) {
            self.whole_from = last;
        }
        let (files, passed, mut bytes) = (self.cursor(FILES), self.passed(), self.bytes());
        if passed < files && bytes > LONGEST / 2 {
            tracing::error!(bytes, "cdr: a consumer is far behind; beyond {LONGEST} bytes it loses the oldest CDRs");
        }
        let before = self.segments.range(..self.whole_from).take_while(|(_, segment)| {
            let goes = segment.rows <= if bytes > LONGEST { files } else { passed };
            bytes -= segment.bytes;
            goes
        });
        self.left_over.iter().copied().chain(before.map(|(number, _)| *number)).collect()
    }

    fn forget_withdrawn(&mut self) {
        self.withdrawn = self.withdrawn.split_off(&self.passed());
    }

    /// All readers have the finished rows before this number.
    fn passed(&self) -> u64 {
        let readers = self.from(b"c").take_while(|(key, _)| key.starts_with(b"c"));
        readers.map(|(_, value)| number_of(value)).fold(self.cursor(FILES), u64::min)
    }

    /// A reader has the finished rows before this number.
    pub(crate) fn cursor(&self, reader: &str) -> u64 {
        self.get(&cursor_key(reader)).map_or(0, number_of)
    }

    /// Bytes of all segments.
    pub(crate) fn bytes(&self) -> u64 {
        self.segments.values().map(|segment| segment.bytes).sum()
    }

    /// The number of the next finished row.
    pub(crate) const fn next_row(&self) -> u64 {
        self.next_row
    }

    /// Finished rows that no file has.
    pub(crate) fn pending(&self) -> u64 {
        let passed = self.cursor(FILES);
        self.next_row.saturating_sub(passed).saturating_sub(self.withdrawn.range(passed..).count() as u64)
    }

    /// Finished rows that were taken back.
    pub(crate) const fn withdrawn(&self) -> &BTreeSet<u64> {
        &self.withdrawn
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.table.get(key).map(|value| &**value)
    }

    /// Everything but finished rows from a key on, in order.
    pub(crate) fn from<'l>(&'l self, key: &[u8]) -> impl Iterator<Item = (&'l [u8], &'l [u8])> + use<'l> {
        let there = self.table.range::<[u8], _>((Bound::Included(key), Bound::Unbounded));
        there.map(|(key, value)| (key.as_slice(), &**value))
    }

    /// The last key before this one.
    pub(crate) fn last_before(&self, key: &[u8]) -> Option<&[u8]> {
        self.table.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(key))).next_back().map(|(key, _)| key.as_slice())
    }
}

#[cfg(test)]
impl Log {
    /// From now on entries are written there.
    pub(crate) fn write_to(&mut self, file: File) {
        self.file = Some(file);
    }
}

/// Where it stands how far a reader is.
pub(crate) fn cursor_key(reader: &str) -> Vec<u8> {
    [b"c", reader.as_bytes()].concat()
}

fn number_of(value: &[u8]) -> u64 {
    value.try_into().map_or(0, u64::from_be_bytes)
}

fn encode(number: u64, synced: u64, changes: &[Op]) -> Result<Bytes, Error> {
    let mut entry = Vec::with_capacity(TYPICAL);
    entry.extend([0; HEAD]);
    let mut entry = postcard::to_extend(&(number, synced, changes), entry).map_err(failed)?;
    let length = u32::try_from(entry.len() - HEAD).map_err(failed)?;
    let sum = crc32fast::hash(&entry[HEAD..]);
    entry[..4].copy_from_slice(&length.to_le_bytes());
    entry[4..HEAD].copy_from_slice(&sum.to_le_bytes());
    Ok(entry.into())
}

/// What stands in an entry.
#[derive(Deserialize)]
pub(crate) struct Entry {
    number: u64,
    /// Those before this number were on the disk when it was written.
    synced: u64,
    pub(crate) changes: Vec<Op>,
}

/// Entries behind each other, up to the first that is not whole.
pub(crate) struct Entries<'b> {
    bytes: &'b [u8],
    at: usize,
}

impl<'b> Entries<'b> {
    pub(crate) const fn new(bytes: &'b [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// Of a whole segment.
    fn of_segment(bytes: &'b [u8], number: u64) -> Result<Self, Error> {
        let (kind, version) = HEADER.split_at(HEADER.len() - 1);
        match bytes.strip_prefix(kind).and_then(|rest| rest.first()) {
            Some(found) if *found > version[0] => Err(failed(format_args!(
                "segment {number} of the CDR log was written by a later version of Tandem (format {found}): run that version"
            ))),
            Some(found) if *found == version[0] => Ok(Self { bytes, at: HEADER.len() }),
            // It was being begun, or is damaged.
            _ => Ok(Self::new(bytes)),
        }
    }

    /// Bytes that were whole entries so far.
    pub(crate) const fn at(&self) -> usize {
        self.at
    }
}

impl Iterator for Entries<'_> {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        let (length, rest) = self.bytes.get(self.at..)?.split_first_chunk()?;
        let (sum, rest) = rest.split_first_chunk()?;
        let content = rest.get(..u32::from_le_bytes(*length) as usize)?;
        if content.is_empty() || crc32fast::hash(content) != u32::from_le_bytes(*sum) {
            return None;
        }
        let entry = postcard::from_bytes(content).ok()?;
        self.at += HEAD + content.len();
        Some(entry)
    }
}

/// The changes of one entry.
pub(crate) fn changes(entry: &[u8]) -> Vec<Op> {
    Entries::new(entry).next().map_or_else(Vec::new, |entry| entry.changes)
}
