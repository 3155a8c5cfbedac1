//! The append-only CDR log, in segments. Appending only queues an entry in memory. It survives a process crash once
//! written (`outbox/writer.rs`), and a machine crash once synced.
//!
//! Changes are applied to an in-memory table, except for finished rows, which readers fetch with their own cursors
//! (`outbox/reader.rs`). The table is rewritten after the start of each segment, so older segments
//! can be deleted once all readers have passed them.
//!
//! Unsynced entries are also kept in memory, and each new segment starts with them. A failed write or sync therefore
//! costs only that segment: Linux discards the data it could not write and reports this only once (fsync(2), "Errors").
//! Nothing is written until a new segment can be created, so a closed row never reappears as open, which would charge
//! its call until the next start.
//!
//! A segment is [`SEGMENT_HEADER`] followed by entries. An entry is its length and CRC-32, four little-endian bytes
//! each, then, in postcard: its number, the number below which all entries were synced at that time, and its changes.
//! Duplicate entries are applied once.

use super::folder::{SegmentDir, SegmentFile};
use super::op::{KeyValueBatch, KeyValueOp, file_key, file_number, row_number};
use crate::error::{Error, storage_error};
use crate::recent_rows::{LoggedRow, RecentRows};
use bytes::Bytes;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The segment header: magic bytes and format version.
pub(crate) const SEGMENT_HEADER: &[u8; 8] = b"tandemr\x01";
/// The size of an entry's length and checksum.
const ENTRY_HEADER_BYTES: usize = 8;
/// Room for the numbers and lengths in most entries, in bytes.
const TYPICAL_ENTRY_FRAMING_BYTES: usize = 48;
/// The most bytes of CDR changes buffered in memory while disk writes fail.
const MAX_UNWRITTEN_BYTES: usize = 256 << 20;
/// Above this many buffered bytes, new calls are rejected even without a disk error. The rest of the buffer is reserved
/// for ending established calls.
#[cfg(not(test))]
const BACKPRESSURE_BYTES: usize = MAX_UNWRITTEN_BYTES / 2;
#[cfg(test)]
const BACKPRESSURE_BYTES: usize = 32 << 20;
/// A new log segment is started when the active one reaches this length or twice the size of the log's in-memory table,
/// whichever is larger.
#[cfg(not(test))]
const SEGMENT_BYTES: u64 = 32 << 20;
#[cfg(test)]
const SEGMENT_BYTES: u64 = 16 << 10;
/// The bytes of the log's in-memory table that are rewritten into a new segment at a time.
const SEGMENT_REWRITE_CHUNK_BYTES: usize = 64 << 10;
/// About the most bytes in one write to a segment.
const MAX_WRITE_BYTES: usize = 256 << 10;
/// The name under which the CSV export stores its cursor in the log.
pub(crate) const CSV_READER_NAME: &str = "files";
/// Beyond this log size, a segment is kept only while the CSV export still needs it. Other readers can get older rows
/// from the CSV files.
#[cfg(not(test))]
const MAX_LOG_BYTES: u64 = 8 << 30;
#[cfg(test)]
const MAX_LOG_BYTES: u64 = 1 << 20;

/// An unsynced entry that adds finished rows.
struct UnsyncedRows {
    entry: u64,
    first_row: u64,
}

/// The CDR log and its in-memory table.
#[derive(Default)]
pub(crate) struct Log {
    /// The log's in-memory table: the current value of every key, except finished CDR rows.
    table: BTreeMap<Vec<u8>, Box<[u8]>>,
    table_bytes: u64,
    /// Segments by number. The last is the active one.
    segments: BTreeMap<u64, SegmentInfo>,
    /// The active segment's file; `None` while disk writes fail.
    file: Option<SegmentFile>,
    /// The highest segment number used.
    last_number: u64,
    /// Segments whose creation failed and whose files still exist.
    left_over: Vec<u64>,
    is_failing: Arc<AtomicBool>,
    /// The number of the next entry.
    next_entry: u64,
    /// Entries below this number are in the active segment or an earlier one.
    first_unwritten: u64,
    /// Entries below this number are synced.
    first_unsynced: u64,
    /// The entries from `synced` on, which may not be on disk.
    unsynced_entries: VecDeque<Bytes>,
    recent_bytes: usize,
    /// The number of the next finished row.
    next_row: u64,
    pub(crate) recent_rows: RecentRows,

    unsynced_rows: VecDeque<UnsyncedRows>,
    /// The numbers of the finished CDR rows that were deleted again before any reader consumed them. Readers skip them.
    withdrawn: BTreeSet<u64>,
    /// The key from which the log's in-memory table still has to be rewritten into the active segment.
    table_copy_cursor: Option<Vec<u8>>,
    /// The segments from this number on contain everything needed to rebuild the log's in-memory table.
    whole_from: u64,
}

/// Entries that are to be appended to the active segment.
pub(crate) struct PendingWrite {
    file: SegmentFile,
    bytes: Vec<u8>,
    /// The number of the entry after them.
    next: u64,
}

impl PendingWrite {
    /// Writes the entries, which may block for as long as the disk stalls.
    pub(crate) fn write_entries(&self) -> std::io::Result<()> {
        self.file.append_bytes(&self.bytes)
    }
}

/// Segment metadata.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SegmentInfo {
    /// The length of the header and all complete entries.
    pub(crate) bytes: u64,
    /// Disk space is preallocated up to this offset.
    pub(crate) preallocated_bytes: u64,
    /// For a segment that is no longer written: a number above that of every finished CDR row in it.
    rows: u64,
}

impl SegmentInfo {
    /// A segment with the given length and preallocation.
    pub(crate) const fn new(bytes: u64, space_bytes: u64) -> Self {
        Self { bytes, preallocated_bytes: space_bytes, rows: 0 }
    }
}

impl Log {
    /// Replays the segments of earlier processes. Nothing can be written until a segment is
    /// [started](Self::activate_segment).
    pub(crate) fn open(folder: &SegmentDir, is_failing: Arc<AtomicBool>) -> Result<Self, Error> {
        let mut log = Self { is_failing, ..Self::default() };
        let mut former = None;
        let mut torn = None;
        let mut lost = Vec::new();
        for number in folder.list_segments().map_err(storage_error)? {
            let bytes = folder.read_segment(number, 0, u64::MAX).map_err(storage_error)?;
            let mut entries = EntryIter::of_segment(&bytes, number)?;
            let mut at = entries.offset();
            let mut is_first = true;
            while let Some(entry) = entries.next() {
                // A segment starts with the entries its predecessor lost, so a gap means that the disk lost synced
                // data.
                if std::mem::take(&mut is_first) {
                    let damaged = torn.take().or(former);
                    if entry.number > log.next_entry {
                        lost.extend(damaged);
                    }
                }
                log.replay_entry(entry, &bytes[at..entries.offset()]);
                at = entries.offset();
            }
            if entries.offset() < bytes.len() {
                torn = Some(number);
            }
            log.segments.insert(
                number,
                SegmentInfo { bytes: entries.offset() as u64, preallocated_bytes: 0, rows: log.next_row },
            );
            former = Some(number);
            log.last_number = number;
        }
        lost.extend(torn);
        for number in lost {
            tracing::error!(
                segment = number,
                "cdr: part of the CDR log is unreadable, probably after a machine crash; a copy is kept as .damaged"
            );
            metrics::counter!("tandem_cdr_failed_total").increment(1);
            if let Err(error) = folder.set_aside_damaged_segment(number) {
                tracing::warn!(%error, segment = number, "cdr: failed to save a .damaged copy of the unreadable CDR log segment");
            }
        }
        log.forget_withdrawn();
        log.recent_rows = RecentRows::starting_at(log.next_row);
        Ok(log)
    }

    /// Applies a log entry that an earlier process wrote. If the entry is not known to have been synced, it is queued
    /// to be written again, because it may exist only in the page cache.
    fn replay_entry(&mut self, entry: LogEntry, bytes: &[u8]) {
        if entry.number < self.next_entry {
            return;
        }
        if entry.number > self.next_entry {
            // The very first entry, or the first after a gap.
            self.unsynced_entries.clear();
            self.first_unsynced = entry.number;
            self.recent_bytes = 0;
        }
        self.next_entry = entry.number + 1;
        self.recent_bytes += bytes.len();
        self.unsynced_entries.push_back(Bytes::copy_from_slice(bytes));
        self.note_synced(entry.synced);
        entry.changes.into_iter().for_each(|op| self.apply_to_table(op));
    }

    /// Appends a batch of changes to the CDR log as one atomic entry, and passes that entry to `note`. It does not
    /// touch the disk.
    pub(crate) fn append_batch(
        &mut self,
        batch: KeyValueBatch,
        note: impl FnOnce(&Bytes, &[KeyValueOp]),
    ) -> Result<(), Error> {
        let entry = self.queue_entry(&batch.0)?;
        note(&entry, &batch.0);
        if let Some((first_row, _)) = batch.0.iter().find_map(KeyValueOp::finished_row) {
            self.unsynced_rows.push_back(UnsyncedRows { entry: self.next_entry - 1, first_row });
        }
        batch.0.into_iter().for_each(|op| self.apply_to_table(op));
        Ok(())
    }

    fn queue_entry(&mut self, changes: &[KeyValueOp]) -> Result<Bytes, Error> {
        if self.recent_bytes > MAX_UNWRITTEN_BYTES {
            return Err(storage_error("too many writes are waiting for the disk"));
        }
        let entry = encode(self.next_entry, self.first_unsynced, changes)?;
        if self.has_no_writable_segment() {
            metrics::counter!("tandem_cdr_failed_total").increment(1);
        }
        self.next_entry += 1;
        self.recent_bytes += entry.len();
        self.unsynced_entries.push_back(entry.clone());
        if self.recent_bytes > BACKPRESSURE_BYTES && !self.is_failing.swap(true, Ordering::AcqRel) {
            // Set the gauge here, because the syncing task may be blocked on the disk and would report it late.
            metrics::gauge!("tandem_cdr_storing").set(0.0);
            tracing::error!("cdr: the disk is too slow; rejecting new calls until it catches up");
        }
        Ok(entry)
    }

    /// Whether entries wait to be written to a working segment.
    pub(crate) const fn has_pending_write(&self) -> bool {
        self.file.is_some() && self.first_unwritten < self.next_entry
    }

    /// The oldest of those entries. The active segment must not change until [`Self::finish_write`].
    pub(crate) fn pending_write(&self) -> Option<PendingWrite> {
        if !self.has_pending_write() {
            return None;
        }
        let (bytes, next) = self.read_unsynced_entries(self.first_unwritten, MAX_WRITE_BYTES);
        Some(PendingWrite { file: self.file.clone()?, bytes, next })
    }

    /// Records the result of a write.
    pub(crate) fn finish_write(&mut self, write: &PendingWrite, result: std::io::Result<()>) {
        if let Err(error) = result {
            return self.on_write_failure(&error);
        }
        self.first_unwritten = write.next;
        if let Some(mut active) = self.segments.last_entry() {
            active.get_mut().bytes += write.bytes.len() as u64;
        }
    }

    fn apply_to_table(&mut self, op: KeyValueOp) {
        let size = |key: &[u8], value: &[u8]| (ENTRY_HEADER_BYTES + key.len() + value.len()) as u64;
        match op {
            KeyValueOp::Put(key, value) => match row_number(&key) {
                Some(row) => {
                    self.recent_rows.push(LoggedRow::new(row, value), self.next_row);
                    self.next_row = self.next_row.max(row + 1);
                }
                None => {
                    self.table_bytes += size(&key, &value);
                    if key.starts_with(b"c") {
                        self.next_row = self.next_row.max(number_of(&value));
                    }
                    let length = key.len();
                    if let Some(former) = self.table.insert(key, value.into()) {
                        self.table_bytes -= (ENTRY_HEADER_BYTES + length + former.len()) as u64;
                    }
                }
            },
            KeyValueOp::Delete(key) => match row_number(&key) {
                Some(row) => {
                    self.withdrawn.insert(row);
                }
                None => {
                    if let Some(former) = self.table.remove(&key) {
                        self.table_bytes -= size(&key, &former);
                    }
                }
            },
            KeyValueOp::DeleteRange(from, to) if from < to => {
                let gone = self.table.extract_if(from..to, |_, _| true);
                self.table_bytes -= gone.map(|(key, value)| size(&key, &value)).sum::<u64>();
            }
            KeyValueOp::DeleteRange(..) => {}
        }
    }

    /// Handles a failed write or sync.
    pub(crate) fn on_write_failure(&mut self, error: &std::io::Error) {
        if self.file.take().is_some() {
            metrics::counter!("tandem_cdr_failed_total").increment(1);
            // Log only once; there are many retries before the disk recovers.
            if !self.is_failing.swap(true, Ordering::AcqRel) {
                tracing::error!(
                    %error,
                    "cdr: failed to store CDRs; keeping them in memory and rejecting new calls until they are written"
                );
            }
        }
    }

    /// Whether some entries exist only in memory.
    pub(crate) const fn has_no_writable_segment(&self) -> bool {
        self.file.is_none()
    }

    /// The active segment's file; `None` while disk writes fail.
    pub(crate) fn active_file(&self) -> Option<SegmentFile> {
        self.file.clone()
    }

    /// The number of the next entry.
    pub(crate) const fn next_entry_number(&self) -> u64 {
        self.next_entry
    }

    /// Entries below this number are written.
    pub(crate) const fn first_unwritten_entry(&self) -> u64 {
        self.first_unwritten
    }

    /// Entries below this number are synced.
    pub(crate) const fn first_unsynced_entry(&self) -> u64 {
        self.first_unsynced
    }

    /// The finished rows below this number are synced.
    pub(crate) fn first_unsynced_row(&self) -> u64 {
        self.unsynced_rows.front().map_or(self.next_row, |rows| rows.first_row)
    }

    /// Frees the finished rows in memory that their readers have consumed.
    pub(crate) fn release_recent_rows(&mut self) {
        let cursors = self.table.range::<[u8], _>((Bound::Included(&b"c"[..]), Bound::Excluded(&b"d"[..])));
        self.recent_rows.release_consumed_rows(cursors.map(|(_, cursor)| number_of(cursor)));
    }

    /// Marks the entries below `next` as synced.
    pub(crate) fn note_synced(&mut self, next: u64) {
        while self.first_unsynced < next
            && let Some(entry) = self.unsynced_entries.pop_front()
        {
            self.first_unsynced += 1;
            self.recent_bytes -= entry.len();
        }
        while self.unsynced_rows.pop_front_if(|rows| rows.entry < self.first_unsynced).is_some() {}
        if !self.has_no_writable_segment()
            && self.recent_bytes <= BACKPRESSURE_BYTES
            && self.is_failing.swap(false, Ordering::AcqRel)
        {
            tracing::info!("cdr: storage has recovered; this process lost no CDRs");
        }
    }

    /// Returns about `limit` bytes of unsynced entries starting at `from`, and the next entry number.
    pub(crate) fn read_unsynced_entries(&self, from: u64, limit: usize) -> (Vec<u8>, u64) {
        let mut bytes = Vec::new();
        let mut next = from;
        let skipped = usize::try_from(from.saturating_sub(self.first_unsynced)).unwrap_or(usize::MAX);
        for entry in self.unsynced_entries.iter().skip(skipped) {
            if bytes.len() >= limit {
                break;
            }
            bytes.extend_from_slice(entry);
            next += 1;
        }
        (bytes, next)
    }

    /// The entries that may exist only in memory.
    pub(crate) fn unwritten_entries(&self) -> impl Iterator<Item = &Bytes> {
        let on_disk = if self.has_no_writable_segment() { 0 } else { self.first_unwritten - self.first_unsynced };
        self.unsynced_entries.iter().skip(usize::try_from(on_disk).unwrap_or(usize::MAX))
    }

    /// Allocates the next segment number, and estimates the segment's initial size.
    pub(crate) fn allocate_segment_number(&mut self) -> (u64, u64) {
        self.last_number += 1;
        (self.last_number, self.recent_bytes as u64 + self.table_bytes)
    }

    /// Makes this the active segment. It must already contain the unsynced entries below `written`.
    pub(crate) fn activate_segment(&mut self, number: u64, file: SegmentFile, segment: SegmentInfo, written: u64) {
        self.first_unwritten = written;
        if let Some(mut former) = self.segments.last_entry() {
            former.get_mut().rows = self.next_row;
        }
        self.segments.insert(number, segment);
        self.file = Some(file);
        self.table_copy_cursor = Some(Vec::new());
    }

    /// Abandons a log segment that could not be created. Nothing is lost, because its entries are also in memory.
    pub(crate) fn abandon_segment(&mut self, number: u64) {
        self.segments.remove(&number);
        self.left_over.push(number);
    }

    /// Forgets a segment whose file is gone.
    pub(crate) fn forget_segment(&mut self, number: u64) {
        self.segments.remove(&number);
        self.left_over.retain(|left| *left != number);
    }

    /// The active segment and its number.
    pub(crate) fn last_segment(&self) -> Option<(u64, SegmentInfo)> {
        self.segments.last_key_value().map(|(number, segment)| (*number, *segment))
    }

    /// The first segment from this number on.
    pub(crate) fn segment_from(&self, number: u64) -> Option<(u64, SegmentInfo)> {
        self.segments.range(number..).next().map(|(number, segment)| (*number, *segment))
    }

    /// Records that a segment is preallocated up to `space_bytes`.
    pub(crate) fn note_preallocated(&mut self, number: u64, space_bytes: u64) {
        if let Some(segment) = self.segments.get_mut(&number) {
            segment.preallocated_bytes = segment.preallocated_bytes.max(space_bytes);
        }
    }

    /// Whether the active segment is long enough that a new one should be started.
    pub(crate) fn is_active_segment_full(&self) -> bool {
        !self.has_no_writable_segment()
            && self.last_segment().is_some_and(|(_, last)| last.bytes > SEGMENT_BYTES.max(2 * self.table_bytes))
    }

    /// An upper bound on the bytes of the log's in-memory table that are still to be rewritten into the active segment.
    pub(crate) fn table_bytes_to_copy(&self) -> u64 {
        self.table_copy_cursor.as_ref().map_or(0, |_| self.table_bytes)
    }

    /// Copies the next range of keys from the log's in-memory table into the active segment, and returns whether more
    /// remain. It also records that all other keys in that range are deleted. Otherwise, losing a deletion in an
    /// earlier segment could bring back the provisional CDR of an ended call.
    pub(crate) fn copy_next_table_range(&mut self) -> Result<bool, Error> {
        let Some(from) = self.table_copy_cursor.clone() else { return Ok(false) };
        if self.has_no_writable_segment() {
            return Ok(false);
        }
        let mut page = Vec::new();
        let mut bytes = 0;
        let mut next = None;
        for (key, value) in self.table.range(from.clone()..) {
            if bytes >= SEGMENT_REWRITE_CHUNK_BYTES {
                next = Some(key.clone());
                break;
            }
            bytes += key.len() + value.len();
            page.push(KeyValueOp::Put(key.clone(), value.to_vec()));
        }
        let behind = next.clone().unwrap_or_else(|| vec![u8::MAX]);
        page.insert(0, KeyValueOp::DeleteRange(from, behind));
        self.queue_entry(&page)?;
        self.table_copy_cursor = next;
        Ok(self.table_copy_cursor.is_some())
    }

    /// Lists the log segments that are no longer needed. Delete them in the listed order, because a later segment may
    /// undo an earlier one's changes. Call this only when everything written so far is synced.
    pub(crate) fn list_obsolete_segments(&mut self) -> Vec<u64> {
        self.forget_withdrawn();
        if let (None, Some((last, _))) = (&self.table_copy_cursor, self.last_segment()) {
            self.whole_from = last;
        }
        let files = self.reader_cursor(CSV_READER_NAME);
        let passed = self.first_unconsumed_row();
        let mut bytes = self.total_bytes();
        if passed < files && bytes > MAX_LOG_BYTES / 2 {
            tracing::error!(
                bytes,
                "cdr: a reader of the CDR log (ledger, events or a sink) is far behind; it will miss the oldest CDRs once the log exceeds {MAX_LOG_BYTES} bytes"
            );
        }
        let before = self.segments.range(..self.whole_from).take_while(|(_, segment)| {
            let goes = segment.rows <= if bytes > MAX_LOG_BYTES { files } else { passed };
            bytes -= segment.bytes;
            goes
        });
        self.left_over.iter().copied().chain(before.map(|(number, _)| *number)).collect()
    }

    fn forget_withdrawn(&mut self) {
        self.withdrawn = self.withdrawn.split_off(&self.first_unconsumed_row());
    }

    /// All readers have consumed the finished rows below this number.
    fn first_unconsumed_row(&self) -> u64 {
        let readers = self.table_entries_from(b"c").take_while(|(key, _)| key.starts_with(b"c"));
        readers
            .map(|(_, value)| number_of(value))
            .chain(self.first_unmirrored_row())
            .fold(self.reader_cursor(CSV_READER_NAME), u64::min)
    }

    /// The first row of the oldest CSV file that waits for its mirror.
    pub(crate) fn first_unmirrored_row(&self) -> Option<u64> {
        file_number(self.table_entries_from(&file_key(0)).next()?.0)
    }

    /// A reader's cursor: its first unconsumed finished row.
    pub(crate) fn reader_cursor(&self, reader: &str) -> u64 {
        self.get(&cursor_key(reader)).map_or(0, number_of)
    }

    /// The total size of all segments.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.segments.values().map(|segment| segment.bytes).sum()
    }

    /// The number of the next finished row.
    pub(crate) const fn next_row_number(&self) -> u64 {
        self.next_row
    }

    /// The number of finished rows not yet exported.
    pub(crate) fn unexported_row_count(&self) -> u64 {
        let passed = self.reader_cursor(CSV_READER_NAME);
        self.next_row.saturating_sub(passed).saturating_sub(self.withdrawn.range(passed..).count() as u64)
    }

    /// The numbers of the finished CDR rows that were withdrawn before any reader consumed them.
    pub(crate) const fn withdrawn_rows(&self) -> &BTreeSet<u64> {
        &self.withdrawn
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.table.get(key).map(|value| &**value)
    }

    /// Iterates over the log's in-memory table in order from `key`. Excludes finished rows.
    pub(crate) fn table_entries_from<'l>(&'l self, key: &[u8]) -> impl Iterator<Item = (&'l [u8], &'l [u8])> + use<'l> {
        let there = self.table.range::<[u8], _>((Bound::Included(key), Bound::Unbounded));
        there.map(|(key, value)| (key.as_slice(), &**value))
    }

    /// The last key in the log's in-memory table that sorts before `key`.
    pub(crate) fn last_key_before(&self, key: &[u8]) -> Option<&[u8]> {
        self.table.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(key))).next_back().map(|(key, _)| key.as_slice())
    }
}

#[cfg(test)]
impl Log {
    /// Redirects writes to `file`.
    pub(crate) fn redirect_writes_to(&mut self, file: SegmentFile) {
        self.file = Some(file);
    }
}

/// The key of a reader's cursor.
pub(crate) fn cursor_key(reader: &str) -> Vec<u8> {
    [b"c", reader.as_bytes()].concat()
}

/// Decodes a stored cursor.
pub(crate) fn number_of(value: &[u8]) -> u64 {
    value.try_into().map_or(0, u64::from_be_bytes)
}

fn encode(number: u64, synced: u64, changes: &[KeyValueOp]) -> Result<Bytes, Error> {
    let mut entry = Vec::with_capacity(
        ENTRY_HEADER_BYTES + TYPICAL_ENTRY_FRAMING_BYTES + changes.iter().map(KeyValueOp::size_bytes).sum::<usize>(),
    );
    entry.extend([0; ENTRY_HEADER_BYTES]);
    let mut entry = postcard::to_io(&(number, synced, changes), entry).map_err(storage_error)?;
    let length = u32::try_from(entry.len() - ENTRY_HEADER_BYTES).map_err(storage_error)?;
    let sum = crc32fast::hash(&entry[ENTRY_HEADER_BYTES..]);
    entry[..4].copy_from_slice(&length.to_le_bytes());
    entry[4..ENTRY_HEADER_BYTES].copy_from_slice(&sum.to_le_bytes());
    Ok(entry.into())
}

/// A decoded log entry.
#[derive(Deserialize)]
pub(crate) struct LogEntry<C = KeyValueOp> {
    number: u64,
    /// Entries below this number were synced when this one was written.
    synced: u64,
    pub(crate) changes: Vec<C>,
}

/// Iterates over entries up to the first incomplete one.
pub(crate) struct EntryIter<'b> {
    bytes: &'b [u8],
    at: usize,
}

impl<'b> EntryIter<'b> {
    pub(crate) const fn new(bytes: &'b [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// Iterates over a whole segment, after checking its header.
    fn of_segment(bytes: &'b [u8], number: u64) -> Result<Self, Error> {
        let (kind, version) = SEGMENT_HEADER.split_at(SEGMENT_HEADER.len() - 1);
        match bytes.strip_prefix(kind).and_then(|rest| rest.first()) {
            Some(found) if *found > version[0] => Err(storage_error(format_args!(
                "segment {number} of the CDR log was written by a later version of Tandem (format {found}): run that version"
            ))),
            Some(found) if *found == version[0] => Ok(Self { bytes, at: SEGMENT_HEADER.len() }),
            // The segment was only partly created, or is damaged.
            _ => Ok(Self::new(bytes)),
        }
    }

    /// The offset after the last complete entry read.
    pub(crate) const fn offset(&self) -> usize {
        self.at
    }

    /// The next entry, with its changes decoded as `C`.
    pub(crate) fn decode<C: Deserialize<'b>>(&mut self) -> Option<LogEntry<C>> {
        let (length, rest) = self.bytes.get(self.at..)?.split_first_chunk()?;
        let (sum, rest) = rest.split_first_chunk()?;
        let content = rest.get(..u32::from_le_bytes(*length) as usize)?;
        if content.is_empty() || crc32fast::hash(content) != u32::from_le_bytes(*sum) {
            return None;
        }
        let entry = postcard::from_bytes(content).ok()?;
        self.at += ENTRY_HEADER_BYTES + content.len();
        Some(entry)
    }
}

impl Iterator for EntryIter<'_> {
    type Item = LogEntry;

    fn next(&mut self) -> Option<LogEntry> {
        self.decode()
    }
}

/// The changes of one entry.
pub(crate) fn changes_of_entry(entry: &[u8]) -> Vec<KeyValueOp> {
    EntryIter::new(entry).next().map_or_else(Vec::new, |entry| entry.changes)
}
