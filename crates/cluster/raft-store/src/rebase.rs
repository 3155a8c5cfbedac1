//! Lets an import be committed although other rows have changed since it was compared with the tables.
//!
//! Only the leader decides this, while no other change can intervene. The log entry is that of any import, so nodes of
//! all releases apply it identically.

use crate::delta::owner;
use crate::priority::give_way;
use crate::replica::Replica;
use crate::{Revision, TableStoreError, store};
use schema::resource::{EditError, EditErrorCode, RiskyEditOptIns};
use schema::{RowKey, Tables};
use serde::{Deserialize, Serialize};

/// The conditions for committing an import on a later revision than the expected one. It never overwrites a row that
/// has changed since, and is refused with [`EditErrorCode::Stale`] instead.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ImportRebaseConditions {
    /// Further rows that must not have changed, such as the deck that gives imported rates their currency.
    pub depends_on: Vec<RowKey>,
    /// The decks from which the rows were computed. Neither they nor their rates may have changed.
    pub sources: Vec<RowKey>,
    /// The exceptions with which ownership is checked again; `None` if the rows belong to no account.
    pub permits: Option<RiskyEditOptIns>,
}

impl ImportRebaseConditions {
    /// Checks an import that was prepared at revision `expected`, and turns the tables `now`, of revision `found`, into
    /// `after`.
    pub(crate) fn check(
        &self,
        replica: &Replica,
        (expected, found): (Revision, Revision),
        now: &Tables,
        after: &Tables,
    ) -> Result<(), TableStoreError> {
        if expected == found {
            return Ok(());
        }
        // Changes that have left the history cannot be examined.
        replica.known(expected, found).map_err(|_| TableStoreError::Moved { expected, found })?;
        let is_source = |key: &RowKey| self.sources.contains(owner(key).as_ref().unwrap_or(key));
        let conflicts =
            |key: &RowKey| is_source(key) || self.depends_on.contains(key) || now.get(key) != after.get(key);
        for revision in expected + 1..=found {
            let mut conflict = None;
            store::keys(&replica.engine, revision, |put, deleted| {
                give_way();
                if conflict.is_none() {
                    conflict = put.iter().chain(deleted).find(|key| conflicts(key)).cloned();
                }
            })?;
            if let Some(key) = conflict {
                let what = format!("{key} was changed meanwhile, by revision {revision}");
                return Err(TableStoreError::Edit(vec![EditError::new(
                    EditErrorCode::Stale,
                    what,
                    "check that revision, and try again",
                )]));
            }
        }
        self.permits.map_or(Ok(()), |permits| now.check_ownership(after, permits, false)).map_err(TableStoreError::Edit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leader_op::LeaderOp;

    #[test]
    fn leader_that_ignores_the_field_still_gets_the_expected_revision() {
        let (change, by) = (schema::Change::default(), crate::Authorship::default());
        let ask = LeaderOp::Propose { change, by, expect: Some(7), rebase: Some(ImportRebaseConditions::default()) };
        let unknown = serde_json::to_string(&ask).expect("JSON").replace("rebase", "unknown");
        assert!(matches!(serde_json::from_str(&unknown), Ok(LeaderOp::Propose { expect: Some(7), rebase: None, .. })));
    }
}
