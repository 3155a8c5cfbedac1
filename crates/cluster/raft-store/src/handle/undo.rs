//! Undoes one revision and keeps later changes.

use super::Handle;
use crate::Authorship;
use crate::Revision;
use crate::blocking::blocking;
use crate::proposal::{DocumentApplyOutcome, Proposal};
use crate::replica::Replica;
use crate::{ImportRebaseConditions, TableStoreError, limits, lost_updates};
use routing::View;
use schema::Change;
use std::sync::Arc;

impl Handle {
    /// The tables of `view` after a rollback to `revision`, or with `only` after undoing that revision alone. Blocks.
    ///
    /// # Errors
    /// [`TableStoreError::NoRevision`] or [`TableStoreError::Entangled`].
    pub fn reverted(&self, view: &View, revision: Revision, only: bool) -> Result<schema::Tables, TableStoreError> {
        let replica = &self.shared.core.replica;
        if !only {
            return replica.tables_at(view.tables(), view.revision, revision);
        }
        let mut tables = view.tables().clone();
        tables.apply(&back(replica, view, revision)?).map_err(TableStoreError::Refused)?;
        Ok(tables)
    }

    /// The rows that a revision changed or deleted, as they were before it. Blocks.
    ///
    /// # Errors
    /// [`TableStoreError::NoRevision`], or the history cannot be read.
    pub fn read_replaced_rows(&self, revision: Revision) -> Result<Vec<schema::Row>, TableStoreError> {
        Ok(self.shared.core.replica.inverse(revision, self.revision())?.put)
    }

    /// Reverts the rows that a revision changed, as a new revision, or reports the diff in a dry run. With `expect`,
    /// the tables must be at that revision.
    ///
    /// # Errors
    /// [`TableStoreError::NoRevision`], [`TableStoreError::Entangled`] if the revision cannot be undone alone, or as
    /// [`Handle::propose`].
    pub async fn undo(
        &self,
        revision: Revision,
        expect: Option<Revision>,
        by: Authorship,
        dry_run: bool,
    ) -> Result<DocumentApplyOutcome, TableStoreError> {
        let (view, replica) = (self.view(), Arc::clone(&self.shared.core.replica));
        let seen = view.revision;
        if let Some(expected) = expect.filter(|expected| *expected != seen) {
            return Err(TableStoreError::Moved { expected, found: seen });
        }
        let look = move || {
            let change = back(&replica, &view, revision)?;
            // The leader validates too, but never sees a dry run.
            view.tables().clone().apply(&change).map_err(TableStoreError::Refused)?;
            Ok((change.lines(view.tables()), change))
        };
        let (lines, change) = blocking(&self.shared.core.replica, look).await?;
        if dry_run || change.is_empty() {
            return Ok(DocumentApplyOutcome { revision: seen, lines });
        }
        // The rows must still be as they were checked. Customers may keep changing others.
        let rebase = expect.is_none().then(ImportRebaseConditions::default);
        match self.propose_rebased(Proposal { change, by, expect: Some(seen) }, rebase).await {
            Err(TableStoreError::Edit(refusals)) => Err(TableStoreError::Entangled {
                revision,
                why: refusals.into_iter().map(|refusal| refusal.what).collect(),
            }),
            made => made.map(|revision| DocumentApplyOutcome { revision, lines }),
        }
    }
}

/// Builds the change that reverts one revision. Fails if any row of that revision has been changed again since.
fn back(replica: &Replica, view: &View, revision: Revision) -> Result<Change, TableStoreError> {
    let alone = |why: String| TableStoreError::Entangled { revision, why };
    let Change { mut put, mut delete } = replica.inverse(revision, view.revision)?;
    // Skip rows that have already been reverted.
    let now = view.tables();
    put.retain(|row| now.get(&row.key()).as_ref() != Some(row));
    delete.retain(|key| now.get(key).is_some());
    let change = Change { put, delete };
    let found = lost_updates::since(replica, view, &change, revision)?;
    if !found.is_empty() {
        return Err(alone(format!("its rows have changed since:\n{}", found.join("\n"))));
    }
    let change = now.with_inherited_keys(change).map_err(TableStoreError::Refused)?;
    if limits::length(&change) > limits::MAX_ENTRY_BYTES {
        return Err(alone("it has changed too many rows".to_owned()));
    }
    Ok(change)
}
