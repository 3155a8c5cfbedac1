//! The history as the record of which calls have been charged.

use super::{History, LocalHistoryNode, PEER_REQUEST_TIMEOUT, unexpected};
use crate::database::Database;
use crate::day::day_of;
use crate::error::{Result, failed};
use crate::wire::{CallIdsInTimeRange, PeerReply, Request};
use cdr::{CallIndex, Cdr, Column, Store};
use primitives::clock::{DAY_MS, Wall};
use std::collections::{BTreeMap, BTreeSet};

/// The setting with the time since which a holder's history has received every node's rows.
pub(super) const COMPLETE_SINCE_KEY: &str = "kept_since";

impl CallIndex for History {
    fn rows_of_calls(&self, rows: &[Cdr]) -> Result<Vec<Cdr>> {
        self.0.progress.lock().kept_since.ok_or_else(|| failed("the history is still starting"))?;
        let ids = BTreeSet::from_iter(rows.iter().map(|row| row.get(Column::CallId).to_owned()));
        let first = rows.iter().map(started).min().unwrap_or_default();
        // Another node may have carried a call for any time after its last observation.
        let calls = CallIdsInTimeRange {
            ids: Vec::from_iter(ids),
            first: Wall(first.0.saturating_sub(DAY_MS)),
            last: Wall(u64::MAX),
        };
        let (request, mut found) = (Request::Calls(calls), BTreeMap::new());
        // The holders come last, because another node deletes its rows once they have them.
        for member in self.0.stores().iter().rev() {
            let PeerReply::Page(rows, _) = self.0.ask(member.id, &request, PEER_REQUEST_TIMEOUT)? else {
                return Err(unexpected());
            };
            found.extend(rows.decode()?.into_iter().map(|row| (row.id().to_owned(), row)));
        }
        Ok(found.into_values().collect())
    }

    fn covers(&self, row: &Cdr) -> bool {
        let (ended, kept_since) = (row.ended(), self.0.progress.lock().kept_since);
        kept_since.is_some_and(|since| since <= ended)
            && day_of(started(row)) >= day_of(self.0.cluster.expiry().rows)
            && self.first_loss(started(row)..Wall(ended.0.saturating_add(DAY_MS))).is_none()
    }
}

fn started(row: &Cdr) -> Wall {
    row.time(Column::Started).unwrap_or_else(|| row.ended())
}

impl LocalHistoryNode {
    /// Updates [`COMPLETE_SINCE_KEY`] on a holder that has caught up. A new one continues the history `of_others`.
    pub(super) fn note_kept_since(&self, database: &Database, of_others: Option<Wall>) -> Result<()> {
        let (saved, now) = (database.setting::<Option<Wall>>(COMPLETE_SINCE_KEY)?.flatten(), self.cluster.now());
        let is_fed_by_all = self.stores().len() == self.cluster.members().len();
        let since = is_fed_by_all.then(|| saved.max(of_others).unwrap_or(now));
        if since != saved {
            database.set(COMPLETE_SINCE_KEY, &since)?;
        }
        self.progress.lock().kept_since = since.or(Some(now));
        Ok(())
    }
}
