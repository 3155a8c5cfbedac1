//! The interfaces for writing CDRs to a destination and for querying them. Both block, so callers run them off the
//! call path.

use crate::error::Error;
use crate::facts::TotalsContribution;
use crate::row::Cdr;
use crate::search::{Filter, Page, Search, SortOrder, SortPosition};
use crate::totals::{Totals, TotalsAggregator, TotalsQuery};
use primitives::clock::Wall;
use std::collections::BTreeMap;

/// The rows per request of a [`scan`]. The embedded store decodes a segment twice if a page ends within it.
const SCAN_PAGE_ROWS: usize = 10_000;

/// A row that a sink will never accept.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RejectedRow {
    /// The row's index in its batch.
    pub index: usize,
    /// The destination's reason.
    pub reason: String,
}

/// A destination for CDR rows.
pub trait Sink: Send {
    /// Stores a batch durably, except for the rows that it returns. A row may be written again after a failure, also by
    /// another node; a destination that can do so keeps one row per `id`.
    ///
    /// # Errors
    /// The batch may be stored in part, and must be written again.
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<RejectedRow>, Error>;
}

/// The CDR history of a whole cluster, with each row once.
pub trait Store: Send + Sync {
    /// One page of the matching rows.
    ///
    /// # Errors
    /// See [`Error`].
    fn search(&self, search: &Search) -> Result<Page, Error>;

    /// Sums by group.
    ///
    /// # Errors
    /// See [`Error`].
    fn totals(&self, query: &TotalsQuery) -> Result<Totals, Error>;

    /// The time before which every CDR that a node has finished is in the store. Rows of calls whose node failed can
    /// still arrive later.
    ///
    /// # Errors
    /// See [`Error`].
    fn complete_until(&self) -> Result<Wall, Error>;

    /// The first time in `span` of which CDRs were stored and have been lost, if there is one.
    fn first_loss(&self, _span: std::ops::Range<Wall>) -> Option<Wall> {
        None
    }

    /// [Erases](Cdr::erased) a number from the rows that a search for it finds. Searches reflect that on return.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the number is too short, or the store cannot be changed. After [`Error::Unavailable`],
    /// some rows may still have the number, and the request can be repeated.
    fn erase(&self, _number: &str) -> Result<(), Error> {
        Err(Error::Invalid("this store cannot erase numbers".to_owned()))
    }
}

/// Tells which rows a call has already, so that none is charged twice.
pub trait CallIndex: Send + Sync {
    /// Every stored row of the calls of `rows`, whichever node has it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] unless all nodes respond.
    fn rows_of_calls(&self, rows: &[Cdr]) -> Result<Vec<Cdr>, Error>;

    /// Whether the store would still have this row if it had ever been charged.
    fn covers(&self, row: &Cdr) -> bool;
}

/// Visits all matching rows, oldest first.
///
/// # Errors
/// The store or `visit` failed.
pub fn scan<E: From<Error>>(
    store: &dyn Store,
    filter: Filter,
    mut visit: impl FnMut(&Cdr) -> Result<(), E>,
) -> Result<(), E> {
    let mut search = Search { filter, order: SortOrder::Oldest, after: None, limit: SCAN_PAGE_ROWS };
    loop {
        memory_budget::check();
        let page = store.search(&search)?;
        page.rows.iter().try_for_each(&mut visit)?;
        let Some(next) = page.next else { return Ok(()) };
        search.after = Some(next);
    }
}

/// A store that scans rows in memory. It defines the answers against which the real stores are tested.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(BTreeMap<String, Cdr>);

impl Sink for MemoryStore {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<RejectedRow>, Error> {
        for row in rows {
            self.0.entry(row.id().to_owned()).or_insert_with(|| row.clone());
        }
        Ok(Vec::new())
    }
}

impl Store for MemoryStore {
    fn search(&self, Search { filter, order, after, limit }: &Search) -> Result<Page, Error> {
        let is_ahead = |row: &Cdr| {
            after.as_ref().is_none_or(|after| match order {
                SortOrder::Newest => SortPosition::of(row) < *after,
                SortOrder::Oldest => SortPosition::of(row) > *after,
            })
        };
        let mut rows: Vec<Cdr> = self.0.values().filter(|row| filter.matches(row) && is_ahead(row)).cloned().collect();
        rows.sort_by_cached_key(SortPosition::of);
        if *order == SortOrder::Newest {
            rows.reverse();
        }
        let has_more = rows.len() > *limit;
        rows.truncate(*limit);
        let next = rows.last().filter(|_| has_more).map(SortPosition::of);
        Ok(Page { rows, next })
    }

    fn totals(&self, query: &TotalsQuery) -> Result<Totals, Error> {
        let mut grouper = TotalsAggregator::new(query)?;
        for row in self.0.values() {
            TotalsContribution::of(row)
                .iter()
                .try_for_each(|fact| grouper.add(row.ended(), &fact.key, fact.measures))?;
        }
        Ok(grouper.finish())
    }

    fn complete_until(&self) -> Result<Wall, Error> {
        Ok(Wall(u64::MAX))
    }
}
