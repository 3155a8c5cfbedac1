//! A large revision whose rows are written, but not yet committed. Other entries are applied meanwhile.
//!
//! The store is then in the state that a crash during a revision leaves, and is rolled back in the same way if another
//! revision comes first. Its lock is taken after that of the state.

use super::{Replica, ReplicaState, imports};
use crate::command::RequestId;
use crate::delta::ComputedDiff;
use crate::store::{self, KeyValueBatch, KeyValueEngine};
use crate::tables_digest::RowsDigest;
use crate::{Revision, TableStoreError};
use routing::IndexRebuildScope;
use schema::Tables;

/// Identifies the revision that an import's chunks make of the tables at `base`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StagedRevision {
    pub(crate) import: RequestId,
    pub(crate) pieces: u32,
    pub(crate) base: Revision,
}

/// What remains to be done to commit a [`StagedRevision`].
pub(super) struct PreparedRevision {
    staged: StagedRevision,
    pub(super) tables: Tables,
    /// The row count and digest of `tables`.
    pub(super) totals: (u64, RowsDigest),
    /// The writes that must go into the committing batch.
    pub(super) batch: KeyValueBatch,
    pub(super) touched: IndexRebuildScope,
}

impl std::fmt::Debug for PreparedRevision {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.staged.fmt(f)
    }
}

impl PreparedRevision {
    fn write(
        engine: &KeyValueEngine,
        staged: StagedRevision,
        before: &Tables,
        totals: (u64, RowsDigest),
    ) -> Result<Self, TableStoreError> {
        let heads = imports::heads(engine, staged.import, staged.pieces)?;
        let tables = imports::filled(engine, staged.import, staged.pieces, before, &heads)?;
        let mut batch = KeyValueBatch::default();
        let mut touched = IndexRebuildScope::default();
        let difference = ComputedDiff(before, &tables);
        match store::put_rows(engine, &mut batch, staged.base + 1, totals, &difference, &mut touched) {
            Ok(totals) => Ok(Self { staged, tables, totals, batch, touched }),
            Err(error) => {
                // After a failed write this fails too, and reopening the store rolls back instead.
                let _ = store::roll_back_uncommitted(engine, staged.base);
                Err(error)
            }
        }
    }
}

impl Replica {
    /// Writes the rows of a revision without holding up other entries. Does nothing if the revision is outdated, or
    /// one is being prepared. Blocks.
    pub(crate) fn prepare(&self, staged: StagedRevision) -> Result<(), TableStoreError> {
        let state = self.state();
        if state.revision != staged.base || state.imports.pieces(staged.import) != staged.pieces {
            return Ok(());
        }
        let Some(mut slot) = self.prepared.try_lock() else { return Ok(()) };
        let before = state.tables.clone();
        let totals = (state.rows, state.sum);
        drop(state);
        if slot.as_ref().is_none_or(|prepared| prepared.staged != staged) {
            self.roll_back_prepared(&mut slot)?;
            *slot = Some(PreparedRevision::write(&self.engine, staged, &before, totals)?);
        }
        Ok(())
    }

    /// Returns the prepared revision, which is written now if it was not before. Blocks.
    pub(super) fn take_prepared(
        &self,
        state: &ReplicaState,
        staged: StagedRevision,
    ) -> Result<PreparedRevision, TableStoreError> {
        let mut slot = self.prepared.lock();
        if let Some(prepared) = slot.take_if(|prepared| prepared.staged == staged) {
            return Ok(prepared);
        }
        self.roll_back_prepared(&mut slot)?;
        PreparedRevision::write(&self.engine, staged, &state.tables, (state.rows, state.sum))
    }

    /// Restores the committed rows, if a revision is prepared. Blocks.
    pub(super) fn roll_back_prepared(&self, slot: &mut Option<PreparedRevision>) -> Result<(), TableStoreError> {
        match slot.take() {
            Some(prepared) => store::roll_back_uncommitted(&self.engine, prepared.staged.base),
            None => Ok(()),
        }
    }

    /// Whether the store has rows that are not committed, or is getting them.
    pub(super) fn has_uncommitted_rows(&self) -> bool {
        self.prepared.try_lock().is_none_or(|slot| slot.is_some())
    }

    /// Whether a revision is prepared whose import has been discarded.
    pub(crate) fn has_abandoned_preparation(&self) -> bool {
        self.prepared.try_lock().is_some_and(|slot| self.is_abandoned(slot.as_ref()))
    }

    /// Rolls back a prepared revision whose import has been discarded. Blocks.
    pub(crate) fn roll_back_abandoned(&self) -> Result<(), TableStoreError> {
        let mut slot = self.prepared.lock();
        if self.is_abandoned(slot.as_ref()) {
            self.roll_back_prepared(&mut slot)?;
        }
        Ok(())
    }

    fn is_abandoned(&self, prepared: Option<&PreparedRevision>) -> bool {
        prepared.is_some_and(|prepared| self.summary().imports.iter().all(|(open, _)| *open != prepared.staged.import))
    }
}

#[cfg(test)]
mod tests;
