//! Applies a document to the tables, without overwriting what others have changed since.

use super::writers::{ChangeKeeper, KeptChanges};
use crate::change::Change;
use crate::document::{ApplyScope, Document};
use crate::error::Error;
use crate::row::Row;
use crate::rows::{Deck, PortOrder, PortStatus, Webhook};
use crate::tables::Tables;
use crate::validate::ValidationError;

impl Tables {
    /// The change that a document specifies, validated against these tables.
    ///
    /// # Errors
    /// Returns each reason why the resulting tables would be invalid, with the row's file and line in the document.
    pub fn plan_change(&self, document: &Document, scope: ApplyScope) -> Result<Change, Vec<Error>> {
        Ok(self.diff(&self.with_document(document, scope)?.0))
    }

    /// The tables that result from a document, and the changes of customers and operators that were kept against it.
    ///
    /// # Errors
    /// As [`Self::plan_change`].
    pub fn with_document(&self, document: &Document, scope: ApplyScope) -> Result<(Self, KeptChanges), Vec<Error>> {
        let mut after = self.clone();
        let mut keeper = ChangeKeeper::new(self, document.overwrites);
        let unlisted = self.unlisted(document, scope);
        unlisted.iter().for_each(|key| after.delete(key));
        // Keys are in an order that has plans before routes and decks before rates.
        for row in document.rows() {
            if !keeper.keeps_deleted(row) && !keeper.keeps_ported_out(row, document) {
                after.put(self.with_stored_values(row));
            }
        }
        for row in unlisted.iter().filter(|key| key.kind().has_writers()).filter_map(|key| self.get(key)) {
            let has_account = row.account().is_some_and(|name| after.accounts().contains_key(name));
            if has_account && keeper.keeps_unlisted(&row) {
                after.put(row);
            }
        }
        after.follow_port_orders(self, true);
        let merged = after.inherit_keys(self).and_then(|()| after.keep_recorded_keys(document, &mut keeper));
        let faults = merged.err().unwrap_or_else(|| after.faults_since(self));
        if faults.is_empty() {
            return Ok((after, keeper.kept));
        }
        let to_error = |mut fault: ValidationError| {
            keeper.kept.extend_hint(&mut fault);
            fault.into_error(Some(document))
        };
        Err(faults.into_iter().map(to_error).collect())
    }

    /// Restores in the rows of a document the keys that customers and operators have set.
    fn keep_recorded_keys(
        &mut self,
        document: &Document,
        keeper: &mut ChangeKeeper<'_>,
    ) -> Result<(), Vec<ValidationError>> {
        for key in document.rows().map(Row::key).filter(|key| key.kind().has_writers()) {
            let Some(listed) = self.get(&key) else { continue };
            let merged = keeper.merge(self, &listed).map_err(|fault| vec![*fault])?;
            if merged != listed {
                self.put(merged);
            }
        }
        Ok(())
    }

    /// Returns the row with the stored values that a document usually omits: a webhook's secret, which is never
    /// exported, a deck's import profiles, which the importer writes, and the settings that a port-out has saved.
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
        if let Row::Port(new) = row
            && let (PortStatus::Completed, Some(stored)) = (new.status, self.ports().get(&new.name))
        {
            return Row::Port(
                PortOrder { saved_settings: stored.saved_settings.clone(), ..PortOrder::clone(new) }.into(),
            );
        }
        row.clone()
    }
}
