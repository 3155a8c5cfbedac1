//! The rows of past changes, in chunks of bounded size: a million rows become many small values instead of one of 100
//! MB.
//!
//! The chunks of a large change are written ahead of its revision. Those of an uncommitted revision are read only to
//! roll it back, and are then deleted.

use super::batch::{ColumnFamilyId, KeyValueBatch};
use super::engine::KeyValueEngine;
use crate::Revision;
use crate::TableStoreError;
use schema::Change;

/// The most rows in one stored chunk of a past change. A chunk's size in bytes, excluding its last row, is limited too.
const MAX_HISTORY_CHUNK_ROWS: usize = 1024;
const MAX_HISTORY_CHUNK_BYTES: usize = 1 << 20;

/// Whether a stored change makes its revision or undoes it. This is part of its storage key.
#[derive(Clone, Copy)]
pub(super) enum ChangeDirection {
    /// From the previous revision to this one.
    There = 0,
    /// From the revision to the one before.
    Back = 1,
}

/// Writes a revision's change, or its inverse, to the store row by row.
pub(super) struct ChangeHistoryWriter<'e> {
    engine: &'e KeyValueEngine,
    revision: Revision,
    way: ChangeDirection,
    /// The number of the next chunk.
    number: u32,
    /// Rows and keys of the next chunk, as JSON.
    put: Vec<u8>,
    delete: Vec<u8>,
    /// Number of rows and keys in the next chunk.
    rows: usize,
    /// Chunks not yet written.
    pieces: KeyValueBatch,
    is_ahead: bool,
}

impl<'e> ChangeHistoryWriter<'e> {
    pub(super) fn new(engine: &'e KeyValueEngine, revision: Revision, way: ChangeDirection) -> Self {
        let (put, delete, pieces) = Default::default();
        Self { engine, revision, way, number: 0, put, delete, rows: 0, pieces, is_ahead: false }
    }

    /// Adds a JSON-encoded row.
    pub(super) fn put(&mut self, row: &[u8]) -> Result<(), TableStoreError> {
        push(&mut self.put, row);
        self.counted()
    }

    /// Adds a JSON-encoded row key.
    pub(super) fn delete(&mut self, key: &[u8]) -> Result<(), TableStoreError> {
        push(&mut self.delete, key);
        self.counted()
    }

    /// Returns a write batch with the chunks of the change that are not on disk yet, to be written with the revision's
    /// commit. If some chunks were already written separately, writes the rest that way too and returns an empty batch.
    pub(super) fn finish(mut self) -> Result<KeyValueBatch, TableStoreError> {
        self.end_piece()?;
        if self.is_ahead {
            self.engine.write_apart(std::mem::take(&mut self.pieces))?;
        }
        Ok(self.pieces)
    }

    fn counted(&mut self) -> Result<(), TableStoreError> {
        self.rows += 1;
        let full = self.rows >= MAX_HISTORY_CHUNK_ROWS || self.put.len() + self.delete.len() >= MAX_HISTORY_CHUNK_BYTES;
        if full { self.end_piece() } else { Ok(()) }
    }

    fn end_piece(&mut self) -> Result<(), TableStoreError> {
        if self.rows == 0 {
            return Ok(());
        }
        if self.pieces.size() >= self.engine.batch_bytes {
            self.is_ahead = true;
        }
        if self.pieces.size() >= self.engine.ingest_bytes() {
            self.engine.write_apart(std::mem::take(&mut self.pieces))?;
        }
        let (put, delete) = (&mut self.put, &mut self.delete);
        let piece = [b"{\"put\":[", put.as_slice(), b"],\"delete\":[", delete, b"]}"].concat();
        self.pieces.put(ColumnFamilyId::Changes, key(self.revision, self.way, self.number), piece);
        put.clear();
        delete.clear();
        (self.number, self.rows) = (self.number + 1, 0);
        Ok(())
    }
}

fn push(list: &mut Vec<u8>, item: &[u8]) {
    if !list.is_empty() {
        list.push(b',');
    }
    list.extend_from_slice(item);
}

/// Deletes the stored chunks of a revision's change or of its inverse, as `way` selects.
pub(super) fn forget(batch: &mut KeyValueBatch, revision: Revision, way: ChangeDirection) {
    let mut end = start(revision, way);
    end.extend_from_slice(&[0xff; 5]);
    batch.delete_range(ColumnFamilyId::Changes, start(revision, way), end);
}

/// Deletes any chunks that were written ahead for `revision` or a later one, none of which is committed.
pub(super) fn forget_uncommitted(engine: &KeyValueEngine, revision: Revision) -> Result<(), TableStoreError> {
    let mut has_chunks = false;
    engine.scan(ColumnFamilyId::Changes, &revision.to_be_bytes(), |_, _| {
        has_chunks = true;
        Ok(false)
    })?;
    if !has_chunks {
        // Avoid a needless range tombstone, above which later chunks would have to be ingested.
        return Ok(());
    }
    let mut batch = KeyValueBatch::default();
    batch.delete_range(ColumnFamilyId::Changes, revision.to_be_bytes(), Revision::MAX.to_be_bytes());
    // Later chunks may be ingested, which is durable at once.
    engine.write(batch, true)
}

/// Reads one chunk, if it exists.
pub(super) fn piece(
    engine: &KeyValueEngine,
    revision: Revision,
    way: ChangeDirection,
    number: u32,
) -> Result<Option<Change>, TableStoreError> {
    let stored = engine.get(ColumnFamilyId::Changes, &key(revision, way, number))?;
    stored.map(|bytes| of_bytes(engine, revision, &bytes)).transpose()
}

pub(super) fn read(
    engine: &KeyValueEngine,
    revision: Revision,
    way: ChangeDirection,
) -> Result<Change, TableStoreError> {
    let start = start(revision, way);
    let mut change = Change::default();
    engine.scan(ColumnFamilyId::Changes, &start, |key, value| {
        if !key.starts_with(&start) {
            return Ok(false);
        }
        memory_budget::check();
        let piece = of_bytes(engine, revision, value)?;
        change.put.extend(piece.put);
        change.delete.extend(piece.delete);
        Ok(true)
    })?;
    if change.is_empty() && has_rows(engine, revision)? {
        return Err(engine.broken(format!("the change of revision {revision} is missing")));
    }
    Ok(change)
}

/// Only the revision that records a resolution of diverged histories has none.
fn has_rows(engine: &KeyValueEngine, revision: Revision) -> Result<bool, TableStoreError> {
    let stored = engine.get(ColumnFamilyId::History, &revision.to_be_bytes())?;
    let info = stored.and_then(|bytes| serde_json::from_slice::<crate::RevisionInfo>(&bytes).ok());
    Ok(info.is_none_or(|info| info.rows() > 0))
}

fn of_bytes(engine: &KeyValueEngine, revision: Revision, bytes: &[u8]) -> Result<Change, TableStoreError> {
    serde_json::from_slice(bytes).map_err(|error| engine.broken(format!("the change of revision {revision}: {error}")))
}

fn start(revision: Revision, way: ChangeDirection) -> Vec<u8> {
    let mut key = revision.to_be_bytes().to_vec();
    key.push(way as u8);
    key
}

fn key(revision: Revision, way: ChangeDirection, number: u32) -> Vec<u8> {
    let mut key = start(revision, way);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Storage;
    use crate::store::encode;
    use schema::Ported;
    use schema::{E164, Row};

    fn ported(from: u64, rows: u64) -> Change {
        let number = |at: u64| -> E164 { format!("+44{at}").parse().expect("a number") };
        let row = |at| {
            Row::Ported(Ported { number: number(from + at), lrn: schema::RoutingNumber::from(number(at % 7 + 100)) })
        };
        Change { put: (0..rows).map(row).collect(), delete: Vec::new() }
    }

    /// Adds the chunks to the revision's batch. If there are many, they are already in the store on return.
    fn write(engine: &KeyValueEngine, batch: &mut KeyValueBatch, way: ChangeDirection, change: &Change) {
        let mut writer = ChangeHistoryWriter::new(engine, 5, way);
        change.put.iter().for_each(|row| writer.put(&encode(row).expect("JSON")).expect("memory"));
        batch.append(writer.finish().expect("memory"));
    }

    /// Writes a change as the store does, and returns how much went into the revision's batch, which a crash would
    /// lose.
    fn put(engine: &KeyValueEngine, change: &Change, crashes: bool) -> usize {
        let mut batch = KeyValueBatch::default();
        write(engine, &mut batch, ChangeDirection::There, change);
        let size = batch.size();
        if !crashes {
            engine.write(batch, false).expect("memory");
        }
        size
    }

    #[test]
    fn large_change_is_mostly_written_ahead_and_reads_back_whole() {
        let engine = KeyValueEngine::open(&Storage::Memory).expect("memory");
        let change = ported(1_000_000_000, 8_000);
        assert!(put(&engine, &change, false) <= engine.batch_bytes);
        assert_eq!(read(&engine, 5, ChangeDirection::There).expect("it reads"), change);
    }

    #[test]
    fn chunks_left_by_a_crash_are_not_part_of_the_next_change() {
        let engine = KeyValueEngine::open(&Storage::Memory).expect("memory");
        let back = ported(3_000_000_000, 10);
        let mut other_way = KeyValueBatch::default();
        write(&engine, &mut other_way, ChangeDirection::Back, &back);
        engine.write(other_way, false).expect("memory");
        put(&engine, &ported(1_000_000_000, 12_000), true);
        assert!(read(&engine, 5, ChangeDirection::There).is_ok(), "some of it is there");
        forget_uncommitted(&engine, 6).expect("memory");
        assert_eq!(read(&engine, 5, ChangeDirection::Back).expect("a committed revision keeps its chunks"), back);
        forget_uncommitted(&engine, 4).expect("memory");
        let change = ported(2_000_000_000, 6_000);
        put(&engine, &change, false);
        assert_eq!(read(&engine, 5, ChangeDirection::There).expect("it reads"), change);
        assert!(piece(&engine, 5, ChangeDirection::Back, 0).expect("it reads").is_none());
    }
}
