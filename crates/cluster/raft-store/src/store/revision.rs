//! Writes a revision of any size to the store, in bounded batches.
//!
//! The order is: the inverse change, a pending marker, the rows, and finally one batch that commits the revision. If
//! the store is opened in between, the rows are rolled back unseen, and the log reapplies the revision.

use super::batch::{ColumnFamilyId, KeyValueBatch};
use super::change_log::{self, ChangeDirection, ChangeHistoryWriter};
use super::engine::KeyValueEngine;
use super::{PENDING_REVISION_KEY, delete_row, encode, encode_into, read};
use crate::Revision;
use crate::TableStoreError;
use crate::delta::{ChangedRowCounts, TablesDiff};
use crate::tables_digest::RowsDigest;
use routing::IndexRebuildScope;
use schema::RowDiff;

/// Writes the changed rows of a revision, and returns the tables' new row count and digest. Most rows of a large
/// revision are written directly; the rest are added to `batch`, which must also get [`super::put_head`].
pub(crate) fn put_rows(
    engine: &KeyValueEngine,
    batch: &mut KeyValueBatch,
    revision: Revision,
    (rows, mut sum): (u64, RowsDigest),
    difference: &dyn TablesDiff,
    touched: &mut IndexRebuildScope,
) -> Result<(u64, RowsDigest), TableStoreError> {
    let json = &mut Vec::new();
    let mut back = ChangeHistoryWriter::new(engine, revision, ChangeDirection::Back);
    difference.back(&mut |step| match step {
        RowDiff::Added(row) | RowDiff::Changed(row) => {
            sum.take(row);
            back.put(encode_into(json, row)?)
        }
        RowDiff::Gone(key, _) => back.delete(encode_into(json, key)?),
    })?;
    let mut counts = ChangedRowCounts::default();
    let mut there = ChangeHistoryWriter::new(engine, revision, ChangeDirection::There);
    let back = Some(back.finish()?);
    // Earlier writes in the batch must not land after this revision's rows.
    let may_go = batch.is_empty();
    let mut ahead = RevisionBuffer { engine, revision, may_go, back, rows: KeyValueBatch::default() };
    difference.there(&mut |step| {
        counts.add(step);
        match step {
            RowDiff::Added(row) | RowDiff::Changed(row) => {
                let (key, value) = (row.key(), encode_into(json, row)?);
                touched.add(&key);
                sum.add(row);
                there.put(value)?;
                ahead.rows.put(ColumnFamilyId::Rows, key.to_bytes(), value.to_vec());
            }
            RowDiff::Gone(key, _) => {
                touched.add(key);
                there.delete(encode_into(json, key)?)?;
                delete_row(&mut ahead.rows, key);
            }
        }
        ahead.write_much()
    })?;
    let rows = (rows + counts.added).saturating_sub(counts.deleted);
    ahead.finish(batch)?;
    batch.append(there.finish()?);
    Ok((rows, sum))
}

/// Buffers a revision's rows, and writes them ahead of the commit if there are many.
struct RevisionBuffer<'e> {
    engine: &'e KeyValueEngine,
    revision: Revision,
    /// Whether rows may be written ahead of the batch that commits the revision.
    may_go: bool,
    /// The undo data of the revision that is not written yet. It is held here until just before the revision's first
    /// row is written.
    back: Option<KeyValueBatch>,
    rows: KeyValueBatch,
}

impl RevisionBuffer<'_> {
    fn write_much(&mut self) -> Result<(), TableStoreError> {
        if !self.may_go || self.rows.size() < self.engine.batch_bytes {
            return Ok(());
        }
        if let Some(mut back) = self.back.take() {
            back.put(ColumnFamilyId::Meta, PENDING_REVISION_KEY, encode(&self.revision)?);
            // Rows are durable as soon as they are written, so this must be synced first.
            self.engine.write(back, true)?;
        }
        if self.rows.size() < self.engine.ingest_bytes() {
            return Ok(());
        }
        self.engine.write_apart(std::mem::take(&mut self.rows))
    }

    /// Adds the remaining writes to the revision's batch.
    fn finish(self, batch: &mut KeyValueBatch) -> Result<(), TableStoreError> {
        let Some(back) = self.back else {
            batch.delete(ColumnFamilyId::Meta, PENDING_REVISION_KEY);
            return self.engine.write_apart(self.rows);
        };
        batch.append(back);
        batch.append(self.rows);
        Ok(())
    }
}

/// Removes what was written ahead of a revision after `head`, so that any other revision can take its number.
pub(crate) fn roll_back_uncommitted(engine: &KeyValueEngine, head: Revision) -> Result<(), TableStoreError> {
    undo(engine)?;
    change_log::forget_uncommitted(engine, head + 1)
}

/// Rolls back the rows of a partially written revision.
fn undo(engine: &KeyValueEngine) -> Result<(), TableStoreError> {
    let Some(revision) = read::<Revision>(engine, ColumnFamilyId::Meta, PENDING_REVISION_KEY)? else { return Ok(()) };
    tracing::info!(revision, "tables: rolling back a revision that was written to disk but not committed");
    let mut batch = KeyValueBatch::default();
    let mut number = 0;
    while let Some(piece) = change_log::piece(engine, revision, ChangeDirection::Back, number)? {
        number += 1;
        piece.delete.iter().for_each(|key| delete_row(&mut batch, key));
        for row in &piece.put {
            batch.put(ColumnFamilyId::Rows, row.key().to_bytes(), encode(row)?);
        }
        if batch.size() >= engine.batch_bytes {
            // Rollback is idempotent, so a crash here is harmless.
            engine.write(std::mem::take(&mut batch), false)?;
        }
    }
    if number == 0 {
        return Err(engine.broken(format!("revision {revision} was partly written, and its undo data is missing")));
    }
    [ChangeDirection::There, ChangeDirection::Back]
        .into_iter()
        .for_each(|way| change_log::forget(&mut batch, revision, way));
    batch.delete(ColumnFamilyId::Meta, PENDING_REVISION_KEY);
    engine.write(batch, true)
}

#[cfg(test)]
mod tests;
