//! Readers of finished rows: the CSV export and any other consumer. Each has its own cursor, so one that is down blocks
//! no other and catches up later.
//!
//! A reader takes the [visible](Outbox::sync_and_get_readable_row_limit) rows, [reads](Outbox::read_finished_rows) them
//! in order, stores them and [commits its cursor](OutboxState::store_reader_cursor), from which it resumes after a
//! crash. Delivery is therefore at least once. A row's number and `id` never change, so either can be used to
//! deduplicate.

use super::{Outbox, OutboxState};
use crate::error::{Error, storage_error};
use crate::log::{EntryIter, SEGMENT_HEADER, cursor_key};
use crate::op::{KeyValueBatch, KeyValueOpRef};
use crate::recent_rows::LoggedRow;
use std::io;
use std::sync::Arc;

/// Bytes read from a segment at a time, unless one entry is longer.
#[cfg(not(test))]
const READ_CHUNK_BYTES: u64 = 4 << 20;
#[cfg(test)]
const READ_CHUNK_BYTES: u64 = 1 << 10;

/// A reader's cursor.
#[derive(Clone, Debug)]
pub(crate) struct ReaderCursor {
    /// The number of the next row.
    next: u64,
    /// The number of the earliest log segment that can contain the next row.
    segment: u64,
    byte: u64,
}

impl ReaderCursor {
    /// A cursor that starts at row `next`.
    pub(crate) const fn starting_at(next: u64) -> Self {
        Self { next, segment: 0, byte: 0 }
    }

    /// The number of the next row.
    pub(crate) const fn next_row_number(&self) -> u64 {
        self.next
    }

    /// Skips the rows below `next`.
    pub(crate) fn skip_to(&mut self, next: u64) {
        self.next = self.next.max(next);
    }

    /// Consumes the rows of one entry; returns `false` if reading should stop.
    fn consume_entry(
        &mut self,
        changes: &[KeyValueOpRef<'_>],
        bound: u64,
        mut wants: impl FnMut(u64, &[u8]) -> bool,
    ) -> bool {
        for (number, value) in changes.iter().filter_map(KeyValueOpRef::finished_row) {
            if number < self.next {
                continue;
            }
            if number >= bound || !wants(number, value) {
                return false;
            }
            self.next = number + 1;
        }
        true
    }
}

impl OutboxState {
    /// Stores that the named reader has consumed the CDR rows below `next`, together with the changes in `batch`. The
    /// reader resumes from there even after a crash.
    pub(crate) fn store_reader_cursor(
        &mut self,
        reader: &str,
        next: u64,
        mut batch: KeyValueBatch,
    ) -> Result<(), Error> {
        batch.put(cursor_key(reader), next.to_be_bytes());
        self.write_batch(batch)?;
        self.log.release_recent_rows();
        Ok(())
    }
}

impl Outbox {
    /// Returns the row number below which finished CDR rows may be given to readers, because they can no longer be
    /// withdrawn. Those rows are synced to disk. If `waits` is set, they have also been replicated or have waited too
    /// long for that.
    pub(crate) fn sync_and_get_readable_row_limit(&self, waits: bool) -> Result<u64, Error> {
        let (bound, synced) = {
            let state = self.lock_state();
            let copied =
                if waits { state.backlog.first_row_awaiting_replication(supervise::now().mono) } else { u64::MAX };
            (copied.min(state.log.next_row_number()), state.log.first_unsynced_row())
        };
        if synced < bound {
            self.sync_written_entries()?;
        }
        Ok(bound)
    }

    /// As [`Self::sync_and_get_readable_row_limit`] with `waits`, for a frequent reader, which leaves all syncing to
    /// the group sync.
    pub(crate) fn readable_row_limit(&self) -> u64 {
        let state = self.lock_state();
        state.backlog.first_row_awaiting_replication(supervise::now().mono).min(state.log.first_unsynced_row())
    }

    /// Reads a reader's unread finished rows below `bound`, until `take` declines one.
    pub(crate) fn read_finished_rows(
        &self,
        reader: &mut ReaderCursor,
        bound: u64,
        mut take: impl FnMut(&LoggedRow) -> bool,
    ) -> Result<(), Error> {
        let Some(rows) = self.recent_rows(reader.next, bound) else {
            return self.read_segments(reader, bound, |number, value| take(&LoggedRow::new(number, value.to_vec())));
        };
        for (row, is_withdrawn) in rows {
            if !is_withdrawn && !take(&row) {
                break;
            }
            reader.next = row.number + 1;
        }
        Ok(())
    }

    /// The rows from `first` and below `bound`, and whether each is withdrawn; `None` unless all are in memory.
    fn recent_rows(&self, first: u64, bound: u64) -> Option<Vec<(Arc<LoggedRow>, bool)>> {
        let state = self.lock_state();
        let rows = state.log.recent_rows.rows_from(first)?.take_while(|row| row.number < bound);
        Some(rows.map(|row| (Arc::clone(row), state.log.withdrawn_rows().contains(&row.number))).collect())
    }

    fn read_segments(
        &self,
        reader: &mut ReaderCursor,
        bound: u64,
        mut take: impl FnMut(u64, &[u8]) -> bool,
    ) -> Result<(), Error> {
        let mut length = READ_CHUNK_BYTES;
        loop {
            let (found, last, withdrawn) = {
                let state = self.lock_state();
                (state.log.segment_from(reader.segment), state.log.last_segment(), state.log.withdrawn_rows().clone())
            };
            let (Some((number, segment)), Some((last, _))) = (found, last) else { return Ok(()) };
            if number != reader.segment || reader.byte == 0 {
                reader.segment = number;
                reader.byte = SEGMENT_HEADER.len() as u64;
            }
            let end = segment.bytes.min(reader.byte + length);
            let (bytes, is_there) = match self.segment_directory().read_segment(number, reader.byte, end) {
                // The segment was deleted after all readers that retain it passed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => (Vec::new(), false),
                bytes => (bytes.map_err(storage_error)?, true),
            };
            let begin = reader.byte;
            let mut entries = EntryIter::new(&bytes);
            while let Some(entry) = entries.decode::<KeyValueOpRef<'_>>() {
                let wants = |number, value: &[u8]| withdrawn.contains(&number) || take(number, value);
                if !reader.consume_entry(&entry.changes, bound, wants) {
                    return Ok(());
                }
                reader.byte = begin + entries.offset() as u64;
            }
            if is_there && end < segment.bytes {
                // The next entry was truncated, and may be longer than the whole chunk.
                length = if reader.byte > begin { READ_CHUNK_BYTES } else { length * 2 };
                continue;
            }
            if is_there && reader.byte < end {
                tracing::error!(
                    segment = number,
                    byte = reader.byte,
                    "cdr: a segment of the CDR log is unreadable from this byte on; its reader skips the rest of the segment"
                );
                metrics::counter!("tandem_cdr_failed_total").increment(1);
            }
            if number == last {
                return Ok(());
            }
            // The next segment starts with any entries that were unreadable in this one.
            reader.segment = number + 1;
            reader.byte = 0;
        }
    }
}
