//! Notices the loss of rows from a day that is still growing.
//!
//! New calls soon make up a day's row count, but they end later than the lost ones. So when a copy of a day disappears,
//! a holder counts its own rows up to that copy's latest.

use crate::database::Database;
use crate::day::day_of;
use crate::error::Result;
use crate::wire::DayCopyRowTally;
use cdr::TotalsQuery;
use primitives::clock::{DAY_MS, Wall};
use std::collections::{BTreeMap, BTreeSet};

/// A count reads rows, so it is repeated only after this multiple of its duration.
const ROW_RECOUNT_PAUSE_FACTOR: u64 = 50;

/// The last known tally of each copy, by the copy's ID.
#[derive(Clone, Default)]
pub(super) struct DayCopyRowTallies(BTreeMap<u64, (DayCopyRowTally, RowLossCheckStatus)>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum RowLossCheckStatus {
    Unchecked,
    Present,
    /// It is counted again when the day has `day_rows`, and `not_before` has passed.
    Lost {
        day_rows: u64,
        not_before: Wall,
    },
}

impl DayCopyRowTallies {
    pub(super) fn list(&self) -> Vec<DayCopyRowTally> {
        self.0.values().map(|(tally, _)| *tally).collect()
    }

    /// Drops the tallies of the days that were over when the history was complete, unless it has lost rows of them.
    pub(super) fn settle(&mut self, complete_until: Wall, incomplete_days: &[u64]) {
        self.retain_days(|day| is_recent(day, complete_until) || incomplete_days.contains(&day));
    }

    pub(super) fn merge(&mut self, tallies: impl IntoIterator<Item = DayCopyRowTally>) {
        for tally in tallies {
            if self.0.get(&tally.copy).is_none_or(|(known, _)| known.rows < tally.rows) {
                self.0.insert(tally.copy, (tally, RowLossCheckStatus::Unchecked));
            }
        }
    }

    pub(super) fn retain_days(&mut self, is_kept: impl Fn(u64) -> bool) {
        self.0.retain(|_, (tally, _)| is_kept(day_of(tally.latest)));
    }

    /// Returns the days of which a holder lacks rows. It must just have fetched the `existing` copies, which are those
    /// of all members.
    pub(super) fn lost_days(
        &mut self,
        database: &Database,
        existing: &BTreeSet<u64>,
        now: impl Fn() -> Wall,
    ) -> Result<BTreeSet<u64>> {
        let (days, mut lost) = (database.days(), BTreeSet::new());
        for (tally, verdict) in self.0.values_mut().filter(|(tally, _)| !existing.contains(&tally.copy)) {
            let (day, began) = (day_of(tally.latest), now());
            let rows = days.get(&day).map_or(0, |state| state.rows);
            let is_due = match *verdict {
                RowLossCheckStatus::Unchecked => true,
                RowLossCheckStatus::Present => false,
                RowLossCheckStatus::Lost { day_rows, not_before } => rows >= day_rows && began >= not_before,
            };
            if is_due {
                let (since, until) = (Wall(day * DAY_MS), Wall(tally.latest.0 + 1));
                let groups = database.totals(&TotalsQuery { since, until, ..TotalsQuery::default() })?.groups;
                let found: u64 = groups.iter().map(|group| group.measures.attempts).sum();
                let not_before = Wall(began.0 + now().0.saturating_sub(began.0) * ROW_RECOUNT_PAUSE_FACTOR);
                *verdict = match tally.rows.saturating_sub(found) {
                    0 => RowLossCheckStatus::Present,
                    missing => RowLossCheckStatus::Lost { day_rows: rows + missing, not_before },
                };
            }
            lost.extend((*verdict != RowLossCheckStatus::Present).then_some(day));
        }
        Ok(lost)
    }
}

/// Whether a day may still get many rows at this time.
pub(super) fn is_recent(day: u64, time: Wall) -> bool {
    day + 1 >= day_of(time)
}
