//! Counts the copies of a node's rows, and notices rows that are lost.

use super::{History, Node};
use crate::cluster::COPIES;
use crate::database::Database;
use crate::day::day_of;
use crate::error::Result;
use crate::wire::{DayCopy, Reply, Request};
use primitives::clock::{DAY_MS, Wall};
use proto::{AccessHistoryReply, AccessHistoryRequest, Convert as _};
use std::collections::BTreeMap;
use std::ops::Range;

/// The setting with [`Census::expected`] and [`Census::incomplete_days`].
const CENSUS: &str = "census";
/// How often a census is saved in which only the counts have grown.
const SAVE_MS: u64 = 60_000;

type Saved = (BTreeMap<u64, u64>, Vec<u64>);

/// The rows that a node had at some moment.
#[derive(Clone, Debug)]
pub struct Extent(Vec<DayCopy>);

impl Extent {
    /// The number of rows.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.0.iter().map(|it| it.rows).sum()
    }

    /// Without the days that were expired or handed over before the `later` extent.
    #[must_use]
    pub fn within(mut self, Self(later): &Self) -> Self {
        self.0.retain(|day| later.binary_search_by_key(&(day.day, day.copy), |it| (it.day, it.copy)).is_ok());
        self
    }

    /// Asks a holder of protocol 15 how many of the rows it has copied.
    #[must_use]
    pub fn request(&self) -> AccessHistoryRequest {
        Request::CountCopied(self.0.clone()).into_wire()
    }

    /// Reads the reply to [`Extent::request`]; `None` if the holder failed.
    #[must_use]
    pub fn copied(reply: AccessHistoryReply) -> Option<u64> {
        if let Reply::Copied(rows) = Reply::from_wire(reply)? { Some(rows) } else { None }
    }
}

/// How many rows the history should have. Every node keeps it, so that it outlives both holders.
#[derive(Default)]
pub(super) struct Census {
    /// For each day, the most rows that any node is known to have had.
    pub(super) expected: BTreeMap<u64, u64>,
    /// The days of which the holders have fewer, in order.
    pub(super) incomplete_days: Vec<u64>,
    /// What is on the disk, and since when; `None` until it has been read.
    saved: Option<(Saved, Wall)>,
}

impl Census {
    pub(super) fn expect(&mut self, counts: impl IntoIterator<Item = (u64, u64)>) {
        for (day, rows) in counts {
            let most = self.expected.entry(day).or_default();
            *most = rows.max(*most);
        }
    }

    pub(super) fn first_loss(&self, span: &Range<Wall>) -> Option<Wall> {
        let day = self.incomplete_days.iter().find(|day| **day >= day_of(span.start))?;
        Some(Wall(day * DAY_MS).max(span.start)).filter(|time| *time < span.end)
    }
}

pub(super) fn days(database: &Database) -> Vec<DayCopy> {
    database.days().into_iter().map(|(day, state)| DayCopy { day, copy: state.copy, rows: state.rows }).collect()
}

impl History {
    /// The rows on this node's disk; `None` while it loads its CSV files, or cannot open its database.
    #[must_use]
    pub fn extent(&self) -> Option<Extent> {
        let has_loaded_files = self.0.progress.lock().has_loaded_files;
        let (database, first_day) = (self.0.database().ok().filter(|_| has_loaded_files)?, self.0.first_day());
        Some(Extent(days(&database).into_iter().filter(|it| it.day >= first_day).collect()))
    }

    /// The IDs of the nodes that keep the whole history. It does not block.
    #[must_use]
    pub fn holders(&self) -> Vec<u64> {
        self.0.stores().iter().take(COPIES).map(|member| member.id).collect()
    }
}

impl Node {
    /// The oldest day that no node has expired. Nodes pass midnight at slightly different times.
    fn first_certain_day(&self) -> u64 {
        day_of(self.cluster.expiry().rows) + 1
    }

    /// Adds this node's rows to the census, and loads or saves it.
    pub(super) fn update_census(&self, database: &Database) -> Result<()> {
        let (now, first_day) = (self.cluster.now(), self.first_certain_day());
        if self.progress.lock().census.saved.is_none() {
            let saved: Saved = database.setting(CENSUS)?.unwrap_or_default();
            let (expected, incomplete_days) = saved.clone();
            self.progress.lock().census = Census { expected, incomplete_days, saved: Some((saved, now)) };
        }
        let (own, mut progress) = (days(database), self.progress.lock());
        let census = &mut progress.census;
        census.expect(own.iter().map(|it| (it.day, it.rows)));
        census.expected.retain(|day, _| *day >= first_day);
        let new = (census.expected.clone(), census.incomplete_days.clone());
        let is_due = |(old, at): &(Saved, Wall)| {
            old.0.len() != new.0.len() || old.1 != new.1 || old.0 != new.0 && now.0.abs_diff(at.0) >= SAVE_MS
        };
        if !census.saved.as_ref().is_some_and(is_due) {
            return Ok(());
        }
        census.saved = Some((new.clone(), now));
        drop(progress);
        database.set(CENSUS, &new)
    }

    /// Compares a holder's rows with those that were `expected` before its round of copying. `is_sole_successor` means
    /// that it is a new holder, and has found no earlier one.
    pub(super) fn find_losses(
        &self,
        database: &Database,
        mut expected: BTreeMap<u64, u64>,
        has_met_all: bool,
        is_sole_successor: bool,
    ) {
        let (own, today, first_day) = (database.days(), day_of(self.cluster.now()), self.first_certain_day());
        let census = &mut self.progress.lock().census;
        expected.retain(|day, rows| {
            // A node that did not answer may have the rest.
            let is_certain = has_met_all || census.incomplete_days.contains(day);
            is_certain && *day >= first_day && own.get(day).map_or(0, |state| state.rows) < *rows
        });
        if is_sole_successor && expected.contains_key(&today) {
            // Later calls of the day would make up the count.
            census.expect([(today, u64::MAX)]);
        }
        census.incomplete_days = expected.into_keys().collect();
    }
}
