//! Lets an import be committed although other rows have changed since it was compared with the tables.
//!
//! Only the leader decides this, while no other change can intervene. The log entry is that of any import, so nodes of
//! all releases apply it identically.

use crate::delta::owner;
use crate::priority::give_way;
use crate::replica::Replica;
use crate::{Error, Revision, store};
use schema::resource::Permits;
use schema::{RowKey, Tables};
use serde::{Deserialize, Serialize};

/// The conditions for committing an import on a later revision than the expected one. It never overwrites a row that
/// has changed since.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rebase {
    /// Further rows that must not have changed, such as the deck that gives imported rates their currency.
    pub depends_on: Vec<RowKey>,
    /// The decks from which the rows were computed. Neither they nor their rates may have changed.
    pub sources: Vec<RowKey>,
    /// The exceptions with which ownership is checked again; `None` if the rows belong to no account.
    pub permits: Option<Permits>,
}

impl Rebase {
    /// Checks an import that was prepared at revision `expected`, and turns the tables `now`, of revision `found`, into
    /// `after`.
    pub(crate) fn check(
        &self,
        replica: &Replica,
        (expected, found): (Revision, Revision),
        now: &Tables,
        after: &Tables,
    ) -> Result<(), Error> {
        if expected == found {
            return Ok(());
        }
        let moved = || Error::Moved { expected, found };
        // Changes that have left the history cannot be examined.
        replica.known(expected, found).map_err(|_| moved())?;
        let is_source = |key: &RowKey| self.sources.contains(owner(key).as_ref().unwrap_or(key));
        let conflicts =
            |key: &RowKey| is_source(key) || self.depends_on.contains(key) || now.get(key) != after.get(key);
        for revision in expected + 1..=found {
            let mut has_conflict = false;
            store::keys(&replica.engine, revision, |put, deleted| {
                give_way();
                has_conflict = has_conflict || put.iter().chain(deleted).any(conflicts);
            })?;
            if has_conflict {
                return Err(moved());
            }
        }
        self.permits.map_or(Ok(()), |permits| now.check_ownership(after, permits, false)).map_err(Error::Edit)
    }
}
