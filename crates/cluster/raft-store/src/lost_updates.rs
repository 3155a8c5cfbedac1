//! Detects when applying an exported and edited document would silently revert changes made since the export.

use crate::Revision;
use crate::TableStoreError;
use crate::delta::owner;
use crate::history::RevisionInfo;
use crate::replica::Replica;
use crate::store;
use routing::View;
use schema::{Change, Row, RowKey};
use std::collections::BTreeSet;

/// The most rows listed in the error for a document that would revert later changes.
const MAX_LISTED_LOST_UPDATES: usize = 20;

/// The newest revision at which the tables had this digest.
pub(crate) fn revision_of(history: &[RevisionInfo], digest: u64) -> Option<Revision> {
    let known = history.iter().rev().find(|info| info.digest == Some(digest)).map(|info| info.revision);
    // The tables are empty before the first revision, with digest 0.
    known.or_else(|| (digest == 0 && history.first().is_none_or(|first| first.revision == 1)).then_some(0))
}

/// Rejects a change from an exported file if it would overwrite rows that were modified after the export. `digests`
/// identify the states of the tables that were exported, and the oldest of them is used. Unknown digests, such as
/// another cluster's, are ignored.
pub(crate) fn check(replica: &Replica, view: &View, change: &Change, digests: &[u64]) -> Result<(), TableStoreError> {
    let history = replica.publisher.history();
    let Some(oldest) = digests.iter().filter_map(|digest| revision_of(&history, *digest)).min() else { return Ok(()) };
    let found = since(replica, view, change, oldest)?;
    if found.is_empty() { Ok(()) } else { Err(TableStoreError::Overtaken(found)) }
}

/// The rows of a change that were modified after a revision, one line per row.
pub(crate) fn since(
    replica: &Replica,
    view: &View,
    change: &Change,
    since: Revision,
) -> Result<Vec<String>, TableStoreError> {
    let history = replica.publisher.history();
    let mut open: BTreeSet<RowKey> = change.put.iter().map(Row::key).chain(change.delete.iter().cloned()).collect();
    let mut found = Vec::new();
    for info in history.iter().rev().filter(|info| info.revision > since && info.revision <= view.revision) {
        let mut note = |key: &RowKey| {
            if open.remove(key) {
                found.push(format!("{key}: revision {} by {}", info.revision, named(&info.author())));
            }
        };
        let deleted: BTreeSet<&RowKey> = change.delete.iter().collect();
        store::keys(&replica.engine, info.revision, |put, gone| {
            for key in put.iter().chain(gone) {
                note(key);
                // Deleting a plan or deck also deletes rows that others have added to it.
                owner(key).filter(|owner| deleted.contains(owner)).iter().for_each(&mut note);
            }
        })?;
        if open.is_empty() || found.len() > MAX_LISTED_LOST_UPDATES {
            break;
        }
    }
    if found.len() > MAX_LISTED_LOST_UPDATES {
        found.truncate(MAX_LISTED_LOST_UPDATES);
        found.push("and more".to_owned());
    }
    Ok(found)
}

fn named(who: &str) -> &str {
    if who.is_empty() { "an unknown author" } else { who }
}
