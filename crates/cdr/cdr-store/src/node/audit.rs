//! Counts the copies of a node's rows, and notices rows that are lost.

use super::tallies::{DayCopyRowTallies, is_recent};
use super::{History, LocalHistoryNode};
use crate::cluster::REPLICATION_FACTOR;
use crate::database::Database;
use crate::day::day_of;
use crate::error::Result;
use crate::wire::{DayCopy, DayCopyRowTally, NodeHistoryStatus, PeerReply, Request};
use primitives::clock::{DAY_MS, Wall};
use proto::{AccessHistoryReply, AccessHistoryRequest, WireConvert as _};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The setting with [`ExpectedRowCensus::expected`] and [`ExpectedRowCensus::incomplete_days`].
const ROW_CENSUS_KEY: &str = "census";
/// The setting with [`ExpectedRowCensus::tallies`].
const DAY_COPY_TALLIES_KEY: &str = "tallies";
/// How often a census is saved in which only the counts have grown.
const ROW_CENSUS_SAVE_INTERVAL_MS: u64 = 60_000;

type SavedRowCensus = (BTreeMap<u64, u64>, Vec<u64>);

/// The rows that a node had at some moment.
#[derive(Clone, Debug)]
pub struct NodeRowCounts(Vec<DayCopy>);

impl NodeRowCounts {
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

    /// Reads the reply to [`NodeRowCounts::request`]; `None` if the holder failed.
    #[must_use]
    pub fn copied(reply: AccessHistoryReply) -> Option<u64> {
        if let PeerReply::Copied(rows) = PeerReply::from_wire(reply)? { Some(rows) } else { None }
    }
}

/// How many rows the history should have. Every node keeps it, so that it outlives both holders.
#[derive(Default)]
pub(super) struct ExpectedRowCensus {
    /// For each day, the most rows that any node is known to have had.
    pub(super) expected: BTreeMap<u64, u64>,
    /// The days of which the holders have fewer, in order.
    pub(super) incomplete_days: Vec<u64>,
    pub(super) tallies: DayCopyRowTallies,
    /// What is on the disk, and since when; `None` until it has been read.
    saved: Option<(SavedRowCensus, Vec<DayCopyRowTally>, Wall)>,
}

impl ExpectedRowCensus {
    fn expect(&mut self, counts: impl IntoIterator<Item = (u64, u64)>) {
        for (day, rows) in counts {
            let most = self.expected.entry(day).or_default();
            *most = rows.max(*most);
        }
    }

    /// Takes what another node knows. Of the days that this node has settled by `complete_until`, it takes only the
    /// tallies of losses, or else the nodes would keep returning the others to each other.
    pub(super) fn merge(&mut self, other: &NodeHistoryStatus, complete_until: Wall) {
        self.expect(other.expected.iter().copied());
        let is_open = |day| is_recent(day, complete_until) || other.incomplete_days.contains(&day);
        self.tallies.merge(other.tallies.iter().copied().filter(|tally| is_open(day_of(tally.latest))));
    }

    /// Takes the findings of a holder that has caught up.
    pub(super) fn follow(&mut self, holder: NodeHistoryStatus) {
        self.tallies.settle(holder.complete_until, &holder.incomplete_days);
        self.incomplete_days = holder.incomplete_days;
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
    pub fn extent(&self) -> Option<NodeRowCounts> {
        let has_loaded_files = self.0.progress.lock().has_loaded_files;
        let (database, first_day) = (self.0.database().ok().filter(|_| has_loaded_files)?, self.0.first_day());
        Some(NodeRowCounts(days(&database).into_iter().filter(|it| it.day >= first_day).collect()))
    }

    /// The IDs of the nodes that keep the whole history. It does not block.
    #[must_use]
    pub fn holders(&self) -> Vec<u64> {
        self.0.stores().iter().take(REPLICATION_FACTOR).map(|member| member.id).collect()
    }
}

impl LocalHistoryNode {
    /// The oldest day that no node has expired. Nodes pass midnight at slightly different times.
    fn first_certain_day(&self) -> u64 {
        day_of(self.cluster.expiry().rows) + 1
    }

    /// Adds this node's rows to the census, and loads or saves it.
    pub(super) fn update_census(&self, database: &Database) -> Result<()> {
        let (now, first_day) = (self.cluster.now(), self.first_certain_day());
        if self.progress.lock().census.saved.is_none() {
            let saved: SavedRowCensus = database.setting(ROW_CENSUS_KEY)?.unwrap_or_default();
            let (expected, incomplete_days) = saved.clone();
            let (stored, mut tallies) = (
                database.setting::<Vec<DayCopyRowTally>>(DAY_COPY_TALLIES_KEY)?.unwrap_or_default(),
                DayCopyRowTallies::default(),
            );
            tallies.merge(stored.clone());
            self.progress.lock().census =
                ExpectedRowCensus { expected, incomplete_days, tallies, saved: Some((saved, stored, now)) };
        }
        let (own, mut progress) = (database.days(), self.progress.lock());
        let census = &mut progress.census;
        census.expect(own.iter().map(|(day, state)| (*day, state.rows)));
        census.expected.retain(|day, _| *day >= first_day);
        let recent = own.iter().filter(|(day, _)| is_recent(**day, now));
        census.tallies.merge(
            recent.filter_map(|(_, it)| Some(DayCopyRowTally { copy: it.copy, rows: it.rows, latest: it.latest? })),
        );
        census.tallies.retain_days(|day| day >= first_day);
        let (new, tallies) = ((census.expected.clone(), census.incomplete_days.clone()), census.tallies.list());
        let is_due = |(old, old_tallies, at): &(SavedRowCensus, Vec<DayCopyRowTally>, Wall)| {
            let has_grown = old.0 != new.0 || *old_tallies != tallies;
            (old.0.len(), old_tallies.len()) != (new.0.len(), tallies.len())
                || old.1 != new.1
                || has_grown && now.0.abs_diff(at.0) >= ROW_CENSUS_SAVE_INTERVAL_MS
        };
        if !census.saved.as_ref().is_some_and(is_due) {
            return Ok(());
        }
        census.saved = Some((new.clone(), tallies.clone(), now));
        drop(progress);
        database.set(DAY_COPY_TALLIES_KEY, &tallies)?;
        database.set(ROW_CENSUS_KEY, &new)
    }

    /// Compares a holder's rows with the census from before its round of copying. `fetched` has the IDs of the other
    /// members' copies, or is `None` if a member did not answer.
    pub(super) fn find_losses(
        &self,
        database: &Database,
        (expected, mut tallies): (BTreeMap<u64, u64>, DayCopyRowTallies),
        fetched: Option<BTreeSet<u64>>,
    ) -> Result<()> {
        // The node that did not answer may have the rest, so the last findings stand.
        let Some(mut existing) = fetched else { return Ok(()) };
        let (own, checked) = (database.days(), tallies.list());
        existing.extend(own.values().map(|state| state.copy));
        let mut lost = tallies.lost_days(database, &existing, || self.cluster.now())?;
        let is_short = |(day, rows): &(u64, u64)| own.get(day).map_or(0, |state| state.rows) < *rows;
        lost.extend(expected.into_iter().filter(is_short).map(|(day, _)| day));
        let lost = Vec::from_iter(lost.split_off(&self.first_certain_day()));
        let mut progress = self.progress.lock();
        tallies.settle(progress.complete_until, &lost);
        let census = &mut progress.census;
        tallies.merge(census.tallies.list().into_iter().filter(|tally| !checked.contains(tally)));
        (census.tallies, census.incomplete_days) = (tallies, lost);
        Ok(())
    }
}
