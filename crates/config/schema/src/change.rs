//! A change to the tables: the rows to put and delete, its inverse, and its human-readable diff.

mod diff;
mod lines;

pub use diff::RowDiff;
pub(crate) use diff::diff_named;

use crate::document::{ApplyScope, Document};
use crate::row::{Kind, Row, RowKey};
use crate::tables::Tables;
use serde::{Deserialize, Serialize};

/// Rows to put (new or replaced) and to delete. Applying it is one revision.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Change {
    /// New rows, and rows that replace those of the same key.
    pub put: Vec<Row>,
    /// Keys of rows to delete, before any are put. Deleting a plan or deck also deletes its routes or rates.
    pub delete: Vec<RowKey>,
}

impl Change {
    /// Whether nothing changes.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.put.is_empty() && self.delete.is_empty()
    }

    /// The change that undoes this one. `before` are the tables that this change is about to be applied to.
    #[must_use]
    pub fn inverse(&self, before: &Tables) -> Self {
        let mut after = before.clone();
        after.apply_unchecked(self);
        after.diff(before)
    }
}

impl Tables {
    /// The rows to delete because the document does not list them.
    pub(crate) fn unlisted(&self, document: &Document, scope: ApplyScope) -> Vec<RowKey> {
        let declared = Kind::all().filter(|kind| scope == ApplyScope::Declare && document.names(*kind));
        let rows = declared.flat_map(|kind| self.list((kind, None), None, (None, None)));
        let mut keys: Vec<RowKey> = rows.map(|row| row.key()).collect();
        let plans = self.plans().iter().filter(|(name, _)| document.lists(&RowKey::Plan((*name).clone())));
        keys.extend(plans.flat_map(|(_, plan)| plan.rows()).map(|row| row.key()));
        let decks = self.decks().iter().filter(|(name, _)| document.lists(&RowKey::Deck((*name).clone())));
        let decks = decks.filter(|(name, _)| !document.keeps_rates_of(name));
        keys.extend(decks.flat_map(|(_, deck)| deck.rows()).map(|row| row.key()));
        keys.retain(|key| !document.lists(key));
        keys
    }
}
