//! One node's CDR database, divided into days.

mod append;
mod retention;

use crate::day::{DaySnapshot, DayState, day_of, key};
use crate::engine::Engine;
use crate::error::{Result, failed};
use crate::privacy::{NumberErasure, NumberErasures};
use crate::rollup;
use crate::search::PageSearcher;
use crate::term::IndexTerm;
use crate::wire::CallIdsInTimeRange;
use cdr::{Cdr, Page, Search, SortOrder, Totals, TotalsAggregator, TotalsQuery};
use kv_store::{Change, MemoryStore};
use parking_lot::{Mutex, RwLock};
use primitives::clock::{DAY_MS, Wall};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The version of the layout.
const FORMAT_VERSION: u32 = 1;
/// The most blocks read for one page of a search: about half a million rows.
const MAX_SEARCH_BLOCKS: usize = 4_000;
/// The longest time for one query of totals.
pub(crate) const TOTALS_TIMEOUT: Duration = Duration::from_secs(50);

/// An open database.
pub(crate) struct Database {
    db: Engine,
    /// Serialises changes of the days.
    writing: Mutex<()>,
    /// The stored state of each day.
    days: RwLock<BTreeMap<u64, DayState>>,
    /// All erasures, and those among them that the stored rows do not reflect yet.
    erasures: RwLock<(Arc<NumberErasures>, Arc<NumberErasures>)>,
}

impl Database {
    /// Opens or creates the database in `folder`. A corrupt one is renamed and replaced by an empty one.
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let (db, days) = Engine::open(folder)?;
        Self::load(db, days)
    }

    /// Opens a simulated node's database. `folder` gets only the record of the loaded CSV files.
    pub(crate) fn in_memory(memory: &MemoryStore, folder: &Path) -> Result<Self> {
        std::fs::create_dir_all(folder).map_err(failed)?;
        let (db, days) = Engine::in_memory(memory);
        Self::load(db, days)
    }

    fn load(db: Engine, days: Vec<u64>) -> Result<Self> {
        let database = Self { db, writing: Mutex::default(), days: RwLock::default(), erasures: RwLock::default() };
        match database.setting::<u32>("format")? {
            Some(format) if format > FORMAT_VERSION => return Err(failed("a later release of Tandem wrote it")),
            Some(_) => {}
            None => database.set("format", &FORMAT_VERSION)?,
        }
        for day in days {
            let state = database.day(day)?.map(|view| view.state);
            database.days.write().extend(state.map(|state| (day, state)));
        }
        let (all, pending): (Vec<NumberErasure>, Vec<NumberErasure>) =
            database.setting("erasures")?.unwrap_or_default();
        *database.erasures.write() = (Arc::new(all.into_iter().collect()), Arc::new(pending.into_iter().collect()));
        Ok(database)
    }

    /// Reads a value that belongs to no day.
    pub(crate) fn setting<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.db.setting(name)?.map(|bytes| serde_json::from_slice(&bytes).map_err(failed)).transpose()
    }

    pub(crate) fn set(&self, name: &str, value: &impl Serialize) -> Result<()> {
        self.db.set(name, serde_json::to_vec(value).map_err(failed)?)
    }

    pub(crate) fn days(&self) -> BTreeMap<u64, DayState> {
        self.days.read().clone()
    }

    fn day(&self, day: u64) -> Result<Option<DaySnapshot<'_>>> {
        DaySnapshot::open(&self.db, day)
    }

    /// The days with rows between two times, oldest first.
    fn days_between(&self, first: Wall, last: Wall) -> Vec<u64> {
        self.days.read().range(day_of(first)..).map(|(day, _)| *day).take_while(|day| day * DAY_MS <= last.0).collect()
    }

    pub(crate) fn search(&self, search: &Search) -> Result<Page> {
        self.search_within(search, MAX_SEARCH_BLOCKS)
    }

    /// Searches until the page is full or about `blocks` blocks are read.
    pub(crate) fn search_within(&self, search: &Search, blocks: usize) -> Result<Page> {
        // Not only the pending ones: older releases did not index the numbers of further charges, so rewriting misses
        // them.
        let erasures = self.erasures();
        let mut finder = PageSearcher::new(search, &erasures, blocks);
        let (first, last) = finder.times().into_inner();
        let mut days = self.days_between(first, last);
        if search.order == SortOrder::Newest {
            days.reverse();
        }
        for day in days {
            if let Some(day) = self.day(day)?
                && !finder.search(&day)?
            {
                break;
            }
        }
        Ok(finder.finish())
    }

    /// All rows of some calls. Unlike a search for each, it reads a tail or block once.
    pub(crate) fn rows_of_calls(&self, calls: &CallIdsInTimeRange) -> Result<Vec<Cdr>> {
        let (ids, mut rows) = (BTreeSet::from_iter(calls.ids.iter().map(String::as_str)), Vec::new());
        let mut take = |row: Cdr| {
            rows.extend(ids.contains(row.get(cdr::Column::CallId)).then_some(row));
            Ok(())
        };
        for day in self.days_between(calls.first, calls.last) {
            let (Some(day), mut blocks) = (self.day(day)?, BTreeSet::new()) else { continue };
            for term in ids.iter().filter_map(|id| IndexTerm::call_id(id)) {
                blocks.extend(day.candidates(&[term])?.into_iter().flat_map(|(_, blocks)| blocks));
            }
            for block in blocks {
                day.block(block)?.into_iter().try_for_each(|(_, row)| take(row))?;
            }
            day.tail(&mut take)?;
        }
        Ok(rows)
    }

    pub(crate) fn totals(&self, query: &TotalsQuery) -> Result<Totals> {
        let (mut grouper, deadline) = (TotalsAggregator::new(query)?, Instant::now() + TOTALS_TIMEOUT);
        for day in self.days_between(query.since, Wall(query.until.0.saturating_sub(1))) {
            if let Some(day) = self.day(day)? {
                rollup::sum(&day, query, &mut grouper, deadline)?;
            }
        }
        Ok(grouper.finish())
    }

    /// The next rows of a copy of a day, and the number after them.
    pub(crate) fn rows_from(&self, day: u64, copy: u64, from: u64) -> Result<(Vec<Cdr>, u64)> {
        let day = self.day(day)?.filter(|day| day.state.copy == copy);
        day.ok_or_else(|| failed("the day has been deleted"))?.rows_from(from)
    }

    /// How many rows of another node's copy of a day are stored here.
    pub(crate) fn copied(&self, day: u64, copy: u64) -> Result<u64> {
        let bytes = self.db.get(day, &key(b'c', copy))?;
        Ok(bytes.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    pub(crate) fn set_copied(&self, day: u64, copy: u64, rows: u64) -> Result<()> {
        self.db.write(day, vec![Change::Put(key(b'c', copy), rows.to_be_bytes().into())], false)
    }

    /// The bytes of all table files.
    pub(crate) fn bytes(&self) -> u64 {
        self.db.bytes()
    }
}
