//! The reader of the CDR log that sums the charges of finished rows for posting to the ledger.
//!
//! The authoritative cursor is in the ledger, where it advances atomically with the sums. A crash before the local
//! cursor is written therefore only causes some rows to be read again. The local cursor only retains segments and skips
//! rows without a charge.

use super::files::ExportThrottle;
use super::orphans::OrphanReason;
use super::reader::ReaderCursor;
use super::{Outbox, OutboxState};
use crate::error::Error;
use crate::finished_row::FinishedRow;
use crate::log::{cursor_key, number_of};
use crate::op::{KeyValueBatch, row_key};
use crate::recent_rows::LoggedRow;
use call_record::CdrRow;
use ledger::credit::{Day, Money, NodeRun};
use ledger::{BundleUsage, BundleUsageSums, DailyCallCharge};
use placement::NodeId;
use primitives::clock::Instant;
use schema::Name;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The name under which the ledger's reader stores its cursor in the log.
pub(crate) const LEDGER_READER_NAME: &str = "ledger";
/// If the account balances were up to date within this time, the CSV export waits until each row's charge is posted to
/// them. An exported row stays replicated only up to a limit, so its charge could otherwise be lost with this node.
const EXPORT_WAIT_FOR_POSTING: Duration = Duration::from_secs(5);
/// The delay before the credit allocated to an earlier process of this node is released. Nodes that took over that
/// process's calls must first report the calls' credit to the ledger. Older releases do not confirm that they have, but
/// always do so within this time.
const RESTART_CREDIT_RELEASE_DELAY: Duration = Duration::from_secs(5);
/// The most per-account totals in one posting to the ledger; the row that reaches this number is the posting's last.
/// `MAX_ROWS_PER_LEDGER_POSTING` limits the rows per posting.
const MAX_ACCOUNT_TOTALS_PER_POSTING: usize = 2_000;
const MAX_ROWS_PER_LEDGER_POSTING: usize = 10_000;

/// A function that computes a row's charges, and passes the account, day and amount of each to its second argument.
/// It adds the charges that bundles cover to its third.
pub type ChargeFn = Box<dyn FnMut(&CdrRow, &mut dyn FnMut(Name, Day, Money), &mut BundleUsageSums) + Send>;

/// Tracks which finished rows are posted to the ledger.
#[derive(Debug, Default)]
pub(crate) struct PostedRows {
    /// The charges of the rows below this number are posted to the ledger, or are being posted.
    first_unposted: u64,
    /// The number of the first finished row that this process wrote.
    pub(crate) first: u64,
    /// The ledger's cursor before this process's first posting; `None` until it may have posted.
    pub(crate) found_at: Option<u64>,
    /// Rows of this process whose numbers the ledger had passed already, because the disk is an older image.
    overtaken: Vec<Range<u64>>,
    /// Ordered ranges of rows that this process wrote for calls other than its own.
    others: Vec<Range<u64>>,
    /// One more than the number of the last row that has a charge.
    priced_rows_end: u64,
    /// When the ledger was last fully up to date.
    up_to_date_at: Option<Instant>,
    /// The time since which all CDR rows left by this node's earlier processes and by removed nodes have been ready to
    /// be charged.
    earlier_rows_posted_since: Option<Instant>,
}

/// The summed charges of a range of rows.
#[derive(Debug, Default)]
pub(crate) struct ChargeTotals {
    pub(crate) charges: Vec<DailyCallCharge>,
    /// The part of `charges` that bundles cover.
    pub(crate) usage: Vec<BundleUsage>,
    /// One more than the number of the last row in the range.
    pub(crate) until: u64,
    /// More unposted rows follow the range.
    pub(crate) is_cut: bool,
    /// The range covers all remaining rows of this node's earlier processes and of removed nodes.
    pub(crate) completes_earlier_charges: bool,
}

impl PostedRows {
    pub(super) fn new(first: u64) -> Self {
        // Assume that earlier processes' rows are priced until they are read.
        Self { first, priced_rows_end: first, ..Self::default() }
    }

    /// Records newly written rows.
    pub(super) fn note_written_rows(&mut self, first: u64, count: u64, are_priced: bool) {
        if are_priced {
            self.priced_rows_end = first + count;
        }
    }

    /// Records newly written rows that do not belong to this process's calls.
    pub(super) fn note_foreign_rows(&mut self, first: u64, count: u64) {
        if count == 0 {
            return;
        }
        self.note_written_rows(first, count, true);
        match self.others.last_mut() {
            Some(last) if last.end == first => last.end += count,
            _ => self.others.push(first..first + count),
        }
    }

    /// Whether a row certainly belongs to a call of this process.
    fn is_own_row(&self, number: u64) -> bool {
        number >= self.first && !self.others.iter().any(|others| others.contains(&number))
    }
}

impl OutboxState {
    /// Limits the CSV export to rows whose charges are already posted, if the ledger was recently up to date. Returns
    /// the lowered `bound`.
    pub(super) fn limit_export_to_posted_rows(&self, bound: u64, now: Instant) -> u64 {
        let is_near = self.posted_rows.up_to_date_at.is_some_and(|heard| now.since(heard) < EXPORT_WAIT_FOR_POSTING);
        if is_near { bound.min(self.log.reader_cursor(LEDGER_READER_NAME)) } else { bound }
    }

    /// Records that the charges of the rows below `place` are posted to the ledger. A disk restored from an older image
    /// may have fewer rows than that, and new rows are then numbered from `place` on.
    pub(crate) fn note_posted(&mut self, place: u64) -> Result<(), Error> {
        let unread =
            self.posted_rows.first_unposted.max(self.posted_rows.first).max(self.log.reader_cursor(LEDGER_READER_NAME));
        self.posted_rows
            .overtaken
            .extend(Some(unread..place.min(self.log.next_row_number())).filter(|rows| !rows.is_empty()));
        self.posted_rows.first_unposted = self.posted_rows.first_unposted.max(place);
        if self.log.reader_cursor(LEDGER_READER_NAME) < place {
            let before = self.first_row_needed_in_replica(self.first_unexported_row());
            self.store_reader_cursor(LEDGER_READER_NAME, place, KeyValueBatch::default())?;
            self.trim_replica_if_start_advanced(before)?;
        }
        self.posted_rows.others.retain(|others| others.end > place);
        Ok(())
    }

    /// Chooses the first CDR row to charge when the ledger has no position for this node yet. If a local cursor is
    /// stored, charging resumes there. Otherwise it starts after the rows of earlier processes, or after all existing
    /// rows if some were written `before` the ledger existed. It never starts below `former`, the position reached
    /// under the node's identity in a previous cluster. The choice is stored, so that it survives a crash.
    pub(crate) fn begin_posting(&mut self, former: u64, before: bool) -> Result<u64, Error> {
        let first = match self.log.get(&cursor_key(LEDGER_READER_NAME)) {
            Some(_) => self.log.reader_cursor(LEDGER_READER_NAME),
            None if before => self.log.next_row_number(),
            None => self.posted_rows.first,
        };
        let first = first.max(former);
        self.store_reader_cursor(LEDGER_READER_NAME, first, KeyValueBatch::default())?;
        Ok(first)
    }

    /// Like [`Self::first_unposted_row`], but `None` until posting has begun.
    pub(super) fn ledger_cursor(&self) -> Option<u64> {
        self.log.get(&cursor_key(LEDGER_READER_NAME)).map(number_of)
    }

    /// The number of the first row that is not known to be posted.
    pub(crate) fn first_unposted_row(&self) -> u64 {
        self.log.reader_cursor(LEDGER_READER_NAME)
    }

    /// Records that the ledger is fully up to date.
    pub(crate) fn note_ledger_up_to_date(&mut self, now: Instant) {
        self.posted_rows.up_to_date_at = Some(now);
    }

    /// Whether all rows left by earlier processes and removed nodes were posted at the last check.
    pub(crate) const fn has_posted_earlier_rows(&self) -> bool {
        self.posted_rows.earlier_rows_posted_since.is_some()
    }

    /// Whether a posting of the rows below `until` completes the charges of this node's earlier processes and of
    /// removed nodes. Their rows must all be below `until`, and must have been ready for
    /// `RESTART_CREDIT_RELEASE_DELAY`.
    pub(crate) fn check_earlier_charges_complete(&mut self, until: u64, others: &[NodeId], now: Instant) -> bool {
        let is_clean = until >= self.posted_rows.first
            && self.posted_rows.others.last().is_none_or(|last| last.end <= until)
            && others.iter().all(|node| self.recovery.has_asked_node_for_replica(*node))
            && self
                .orphans
                .values()
                .flatten()
                .all(|orphan| orphan.reason == OrphanReason::Abandoned || orphan.is_continued);
        let since = if is_clean { *self.posted_rows.earlier_rows_posted_since.get_or_insert(now) } else { now };
        self.posted_rows.earlier_rows_posted_since = is_clean.then_some(since);
        is_clean && now.since(since) >= RESTART_CREDIT_RELEASE_DELAY
    }
}

impl Outbox {
    /// Writes the priced ones among [`PostedRows::overtaken`] again, under numbers that the ledger has yet to reach.
    fn renumber_rows_skipped_by_ledger(&self) -> Result<(), Error> {
        loop {
            let Some(rows) = self.lock_state().posted_rows.overtaken.first().cloned() else { return Ok(()) };
            let mut unposted = Vec::new();
            self.sync_written_entries()?;
            self.read_finished_rows(&mut ReaderCursor::starting_at(rows.start), rows.end, |row| {
                unposted.extend(
                    FinishedRow::decode(&row.bytes)
                        .ok()
                        .filter(|it| crate::finished_row::is_priced(&it.row) && !it.is_booked),
                );
                true
            })?;
            let mut state = self.lock_state();
            let mut batch = KeyValueBatch::default();
            // A round that has timed out may still be running.
            if state.posted_rows.overtaken.first() != Some(&rows) {
                continue;
            }
            let first = state.log.next_row_number();
            for (number, found) in (first..).zip(&mut unposted) {
                // The CSV export has the original.
                found.row.extension.is_exported = true;
                batch.put(row_key(number), found.encode()?);
            }
            state.write_batch(batch)?;
            state.posted_rows.note_written_rows(first, unposted.len() as u64, true);
            state.posted_rows.overtaken.remove(0);
        }
    }

    /// Sums the charges of the CDR rows that are not yet posted to the ledger. `others` are the members that may hold
    /// replicas of this node's rows.
    pub(crate) fn sum_unposted_charges(
        &self,
        reader: &mut ReaderCursor,
        (place, run): (u64, NodeRun),
        others: &[NodeId],
        scale: &mut ChargeFn,
    ) -> Result<ChargeTotals, Error> {
        self.lock_state().note_posted(place)?;
        self.renumber_rows_skipped_by_ledger()?;
        let bound = self.sync_and_get_readable_row_limit(true)?;
        let (own, first) = {
            let state = self.lock_state();
            let first = place.max(state.log.reader_cursor(LEDGER_READER_NAME));
            // No more rows are written below the bound, so this snapshot stays valid.
            let known = &state.posted_rows;
            let own = PostedRows {
                first: known.first,
                others: known.others.clone(),
                priced_rows_end: known.priced_rows_end,
                ..PostedRows::default()
            };
            (own, first)
        };
        reader.skip_to(first);
        if first >= own.first && first >= own.priced_rows_end {
            // Unpriced rows need not be read.
            reader.skip_to(bound);
        }
        let mut sums = BTreeMap::<(Name, Option<NodeRun>, Day), Money>::new();
        let mut rows = 0;
        let mut pace = ExportThrottle::throttled();
        let mut usage = BundleUsageSums::default();
        let mut take = |row: &LoggedRow| {
            if rows == MAX_ROWS_PER_LEDGER_POSTING || sums.len() + usage.count() >= MAX_ACCOUNT_TOTALS_PER_POSTING {
                return false;
            }
            rows += 1;
            pace.count_row();
            // The export quarantines unreadable rows.
            if let Some(found) = row.decode().ok().filter(|found| !found.is_booked) {
                let run = own.is_own_row(row.number).then_some(run);
                let mut add = |account, day, amount| *sums.entry((account, run, day)).or_default() += amount;
                scale(&found.row, &mut add, &mut usage);
            }
            true
        };
        if reader.next_row_number() < bound {
            self.read_finished_rows(reader, bound, &mut take)?;
        }
        let charge = |((account, run, day), amount)| DailyCallCharge { account, run, day, amount };
        let charges = sums.into_iter().map(charge).collect();
        let until = reader.next_row_number();
        let mut state = self.lock_state();
        // From now on these rows count as possibly posted, whatever the ledger responds.
        state.posted_rows.first_unposted = state.posted_rows.first_unposted.max(until);
        let completes_earlier_charges = state.check_earlier_charges_complete(until, others, supervise::now().mono);
        Ok(ChargeTotals {
            charges,
            usage: usage.into_vec(),
            until,
            is_cut: until < bound && rows > 0,
            completes_earlier_charges,
        })
    }
}
