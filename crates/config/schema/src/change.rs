//! A change to the tables: the rows to put and delete, its inverse, and its human-readable diff.

mod diff;
mod lines;

pub use diff::RowDiff;
pub(crate) use diff::diff_named;

use crate::document::{ApplyScope, Document};
use crate::error::Error;
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Deck, Webhook};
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
    /// The change that a document specifies, validated against these tables.
    ///
    /// # Errors
    /// Returns each reason why the resulting tables would be invalid, with the row's file and line in the document.
    pub fn plan_change(&self, document: &Document, scope: ApplyScope) -> Result<Change, Vec<Error>> {
        let mut after = self.clone();
        self.unlisted(document, scope).iter().for_each(|key| after.delete(key));
        // Keys are in an order that has plans before routes and decks before rates.
        document.rows().for_each(|row| after.put(self.with_stored_values(row)));
        after.follow_port_orders(self, true);
        let faults = after.follow_profiles(self).err().unwrap_or_else(|| after.faults_since(self));
        if faults.is_empty() {
            return Ok(self.diff(&after));
        }
        Err(faults.into_iter().map(|fault| fault.into_error(Some(document))).collect())
    }

    /// Returns the row with the stored values that a document usually omits: a webhook's secret, which is never
    /// exported, and a deck's import profiles, which the importer writes.
    fn with_stored_values(&self, row: &Row) -> Row {
        if let Row::Deck(new) = row {
            let stored = || self.decks().get(&new.name)?.head.import.clone();
            let import = new.import.clone().or_else(stored).filter(|profiles| !profiles.is_empty());
            return Row::Deck(Deck { import, ..Deck::clone(new) }.into());
        }
        if let Row::Webhook(new) = row
            && let (None, Some(stored)) = (&new.secret, self.webhooks().get(&new.name))
        {
            return Row::Webhook(Webhook { secret: stored.secret.clone(), ..Webhook::clone(new) }.into());
        }
        row.clone()
    }

    /// The rows to delete because the document does not list them.
    fn unlisted(&self, document: &Document, scope: ApplyScope) -> Vec<RowKey> {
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
