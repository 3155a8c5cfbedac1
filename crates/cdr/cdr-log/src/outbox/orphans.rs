//! Orphaned rows, of calls that this process does not carry: from before a restart, of calls that another node may have
//! taken over, and of removed nodes. They stay open until they are [merged](crate::observations) into their calls'
//! CDRs.

use super::{Outbox, OutboxState, close_orphan};
use crate::error::{Error, storage_error};
use crate::finished_row::{FinishedRow, encode_own_row, row_of};
use crate::op::KeyValueBatch;
use call_record::CallId;
use call_record::CdrRow;
use primitives::clock::Wall;
use rustc_hash::FxHashMap;
use std::time::Duration;

/// How long this node remembers that it took a call over (key `t` + call), or wrote its final row (`u`). Without a
/// history, only this prevents a second charge.
pub(crate) const TAKEOVER_RETENTION: Duration = Duration::from_hours(7 * 24);

/// After another node takes a call from this one, how long this node answers queries about the call with "undecided". A
/// node that asks all members in turn may have asked the new owner before the call arrived there.
const TAKEOVER_UNDECIDED_PERIOD: Duration = Duration::from_secs(5);

/// Rows processed per batch.
const ORPHAN_BATCH_ROWS: usize = 1_024;

/// A CDR row of a call that this process does not handle, for example one interrupted by a crash. A provisional row
/// already stores when the call was last active on this node, because only a later process may be able to finalise it.
pub(crate) struct OrphanedRow {
    pub(crate) key: [u8; 9],
    pub(crate) reason: OrphanReason,
    /// Another node has taken the call over, so this row can at most correct its CDR.
    pub(crate) is_continued: bool,
}

impl OrphanedRow {
    pub(crate) const fn new(key: [u8; 9], reason: OrphanReason) -> Self {
        Self { key, reason, is_continued: false }
    }
}

/// Why a row is orphaned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OrphanReason {
    /// An earlier process or a removed node left the row open.
    Left,
    /// This process abandoned the call.
    Abandoned,
}

/// All orphaned rows, bounded by the calls that one node carries.
pub(crate) type OrphanedRowsByCall = FxHashMap<CallId, Vec<OrphanedRow>>;

/// The calls taken over by this process, and when. Those taken over by an earlier process died with it.
#[derive(Default)]
pub(crate) struct TakenOverCalls(FxHashMap<CallId, Wall>);

impl TakenOverCalls {
    /// The most takeovers remembered: as many calls as a node carries. When the table is full, entries older than an
    /// hour are evicted. If there are none, the new call is not recorded, which matters only if this node also carried
    /// it before it last restarted or rejoined.
    const MAX_CALLS: usize = 200_000;

    pub(crate) fn add_call(&mut self, call: CallId, now: Wall) {
        if self.0.len() >= Self::MAX_CALLS {
            let oldest = now.0.saturating_sub(3_600_000);
            self.0.retain(|_, at| at.0 > oldest);
        }
        if self.0.len() < Self::MAX_CALLS {
            self.0.insert(call, now);
        }
    }

    /// Whether this process took the call over and still has it.
    pub(crate) fn has_call(&self, call: CallId) -> bool {
        self.0.contains_key(&call)
    }
}

impl Outbox {
    /// Turns every open row of an earlier process into a final one.
    pub(crate) fn close_orphans(&self) -> Result<usize, Error> {
        let closed = {
            let mut state = self.lock_state();
            let calls: Vec<CallId> = state.orphans.keys().copied().collect();
            calls
                .into_iter()
                .try_fold(0, |closed, call| Ok::<_, Error>(closed + state.resolve_orphaned_rows(call, true)?))?
        };
        self.sync_with_heartbeat()?;
        Ok(closed)
    }

    /// Gives up a live call. Its open rows wait like those of a crashed process.
    pub(crate) fn abandon_call(&self, call: CallId) {
        let ended = self.steady_wall_time();
        self.lock_state().abandon_call(call, ended);
    }

    /// Deletes the expired records of calls that this node took over. It works in small batches, because every call
    /// needs the lock that it holds.
    pub(crate) fn forget_expired_takeovers(&self, now: Wall) -> Result<(), Error> {
        let oldest = now.0.saturating_sub(u64::try_from(TAKEOVER_RETENTION.as_millis()).unwrap_or(0));
        let mut from = b"t".to_vec();
        loop {
            let mut state = self.lock_state();
            let mut batch = KeyValueBatch::default();
            let mut last = None;
            for (key, value) in state
                .log
                .table_entries_from(&from)
                .take_while(|(key, _)| matches!(key.first(), Some(b't' | b'u')))
                .take(ORPHAN_BATCH_ROWS)
            {
                if postcard::from_bytes::<u64>(value).is_ok_and(|at| at < oldest) {
                    batch.delete(key);
                }
                last = Some(key.to_vec());
            }
            state.write_batch(batch)?;
            let Some(mut behind) = last else { return Ok(()) };
            behind.push(0);
            from = behind;
        }
    }
}

impl OutboxState {
    /// Finds the rows that an earlier process left open, and returns their count.
    pub(crate) fn load_orphans_and_set_end_times(&mut self) -> Result<usize, Error> {
        let ended = self.last_heartbeat()?;
        let there = self.log.table_entries_from(b"o").take_while(|(key, _)| key.starts_with(b"o"));
        let keys: Vec<[u8; 9]> = there.filter_map(|(key, _)| key.try_into().ok()).collect();
        let mut found = 0;
        for page in keys.chunks(ORPHAN_BATCH_ROWS) {
            let mut ends = KeyValueBatch::default();
            for key in page {
                let value = self.log.get(key).unwrap_or_default().to_vec();
                match row_of(&value) {
                    Ok(row) => {
                        let orphan = OrphanedRow::new(*key, OrphanReason::Left);
                        self.orphans.entry(row.call).or_default().push(orphan);
                        store_end_time(&mut ends, key, row, ended)?;
                        found += 1;
                    }
                    Err(error) => self.set_aside_unreadable_value(key, &value, &error)?,
                }
            }
            self.write_batch(ends)?;
        }
        Ok(found)
    }

    /// The call's takeover count when this node last carried it; see
    /// [`crate::Handle::takeover_count_of_undecided_call`].
    pub(crate) fn takeover_count_of_undecided_call(&self, call: CallId) -> Option<u32> {
        let open = self.orphans.get(&call)?.iter().filter_map(|orphan| row_of(self.log.get(&orphan.key)?).ok());
        open.map(|row| row.takeovers).max()
    }

    /// See [`crate::Handle::duration_ms_of_undecided_call`].
    pub(crate) fn duration_ms_of_undecided_call(&self, call: CallId) -> Option<u64> {
        let open = self.orphans.get(&call)?.iter().filter_map(|orphan| row_of(self.log.get(&orphan.key)?).ok());
        open.filter(|row| row.is_final).map(|row| row.duration_ms).max()
    }

    /// See [`crate::Handle::has_undecided_hangup_row`].
    pub(crate) fn has_undecided_hangup_row(&self, call: CallId) -> bool {
        let Some(orphans) = self.orphans.get(&call) else { return false };
        let mut rows = orphans.iter().filter_map(|orphan| row_of(self.log.get(&orphan.key)?).ok());
        rows.any(|row| row.is_final && !row.reason.is_empty() && row.ended_by != call_record::EndedBy::Switch)
    }

    /// Gives up a live call, whose open rows then wait for a decision on which node closes them; see
    /// [`Outbox::abandon_call`].
    pub(crate) fn abandon_call(&mut self, call: CallId, ended: Wall) {
        self.taken_over_calls.0.remove(&call);
        let keys = self.forget_open_rows(call);
        if keys.is_empty() {
            return;
        }
        if let Err(error) = self.end_all_open_rows(call, &keys, ended) {
            tracing::error!(%error, "cdr: failed to store the end time of a call that this node gave up to another node; after a restart its duration may be too long");
        }
        let orphans = keys.into_iter().map(|key| OrphanedRow::new(key, OrphanReason::Abandoned));
        self.orphans.entry(call).or_default().extend(orphans);
    }

    fn end_all_open_rows(&mut self, call: CallId, keys: &[[u8; 9]], ended: Wall) -> Result<(), Error> {
        let mut ends = KeyValueBatch::default();
        self.delete_teardown(&mut ends, call);
        for key in keys {
            if let Some(Ok(row)) = self.log.get(key).map(row_of) {
                store_end_time(&mut ends, key, row, ended)?;
            }
        }
        self.write_batch(ends)
    }

    /// Deletes the open rows of a call that certainly continues on another node.
    pub(crate) fn discard_open_rows(&mut self, call: CallId) -> Result<(), Error> {
        let mut batch = KeyValueBatch::default();
        self.taken_over_calls.0.remove(&call);
        self.delete_teardown(&mut batch, call);
        self.forget_open_rows(call).into_iter().for_each(|key| batch.delete(key));
        self.write_batch(batch)?;
        self.note_cdrs_left_to_other_node(call)
    }

    /// A call's orphaned rows.
    pub(crate) fn orphaned_rows(&self, call: CallId) -> Vec<FinishedRow> {
        let orphans = self.orphans.get(&call).into_iter().flatten();
        // They were readable when they became orphans.
        orphans.filter_map(|orphan| FinishedRow::decode(self.log.get(&orphan.key)?).ok()).collect()
    }

    /// Finalises the rows from this node's last ownership of a call if it `is_ours`, and deletes all other orphaned
    /// rows of it. Returns the count of the former.
    pub(crate) fn resolve_orphaned_rows(&mut self, call: CallId, is_ours: bool) -> Result<usize, Error> {
        let mut rows = self.orphaned_rows(call);
        rows.retain(|found| Some(found.row.takeovers) == self.takeover_count_of_undecided_call(call));
        let is_new = is_ours && !self.has_written_final_row(call);
        self.replace_orphans(call, if is_new { &rows } else { &[] }).map(|()| rows.len())
    }

    /// Atomically replaces a call's orphaned rows with the finished rows that they add to its CDRs.
    pub(crate) fn replace_orphans(&mut self, call: CallId, added: &[FinishedRow]) -> Result<(), Error> {
        let Some(orphans) = self.orphans.get(&call) else { return Ok(()) };
        let mut batch = KeyValueBatch::default();
        orphans.iter().for_each(|orphan| batch.delete(orphan.key));
        if added.iter().any(|found| found.row.is_final) {
            note_published(&mut batch, call);
        }
        self.append_foreign_rows(batch, added)?;
        self.orphans.remove(&call);
        if self.log.get(&published_key(call)).is_some() { Ok(()) } else { self.note_cdrs_left_to_other_node(call) }
    }

    /// Whether this node has written the final row of a call that it no longer carries, after a takeover or a merge.
    pub(crate) fn has_written_final_row(&self, call: CallId) -> bool {
        self.log.get(&published_key(call)).is_some() || self.has_taken_over(call) && !self.orphans.contains_key(&call)
    }

    /// Records that another node will finalise this call's CDR. This node must stop reporting that it once took the
    /// call over, or the call's current node would leave the CDR to this one.
    fn note_cdrs_left_to_other_node(&mut self, call: CallId) -> Result<(), Error> {
        if self.taken_over_calls.has_call(call) {
            return Ok(());
        }
        let now = supervise::now().wall.0;
        let until = now + u64::try_from(TAKEOVER_UNDECIDED_PERIOD.as_millis()).unwrap_or(0);
        let mut batch = KeyValueBatch::default();
        // `forget_expired_takeovers` expires entries by the first number, and earlier releases read it as a takeover.
        batch.put(taken_key(call), postcard::to_allocvec(&(now, until)).map_err(storage_error)?);
        self.write_batch(batch)
    }

    /// Whether this node took the call over and has not lost it since.
    pub(crate) fn has_taken_over(&self, call: CallId) -> bool {
        self.log.get(&taken_key(call)).is_some_and(|value| passed_on_until(value).is_none())
    }

    /// Whether this node left the call's CDRs to another node in the last few days.
    pub(crate) fn has_left_cdrs_to_other_node(&self, call: CallId) -> bool {
        self.log.get(&taken_key(call)).and_then(passed_on_until).is_some()
    }

    /// Whether another node has only just taken the call from this one.
    pub(crate) fn was_call_just_lost_to_takeover(&self, call: CallId, now: Wall) -> bool {
        self.log.get(&taken_key(call)).and_then(passed_on_until).is_some_and(|until| now < until)
    }
}

/// Until when a call passed on to another node is reported as undecided; `None` if this node still has it or has closed
/// it.
fn passed_on_until(value: &[u8]) -> Option<Wall> {
    postcard::from_bytes::<(u64, u64)>(value).ok().map(|(_, until)| Wall(until))
}

/// Stores in an open row when its call was last active here.
fn store_end_time(batch: &mut KeyValueBatch, key: &[u8], mut row: CdrRow, ended: Wall) -> Result<(), Error> {
    if close_orphan(&mut row, ended) {
        batch.put(key, encode_own_row(&row)?);
    }
    Ok(())
}

/// Adds to `batch` a record that this node took the row's call over.
pub(crate) fn note_taken(batch: &mut KeyValueBatch, row: &CdrRow, now: Wall) {
    // Writing a number to a vector cannot fail.
    let at = postcard::to_allocvec(&now.0).expect("a number can be written");
    batch.put(taken_key(row.call), at);
}

/// Adds to `batch` that a call has a final row, whatever orphaned rows it has here.
pub(crate) fn note_published(batch: &mut KeyValueBatch, call: CallId) {
    batch.put(published_key(call), postcard::to_allocvec(&supervise::now().wall.0).expect("a number can be written"));
}

fn published_key(call: CallId) -> [u8; 15] {
    call_key(b'u', call)
}

fn taken_key(call: CallId) -> [u8; 15] {
    call_key(b't', call)
}

pub(super) fn call_key(kind: u8, call: CallId) -> [u8; 15] {
    let mut key = [kind; 15];
    key[1..3].copy_from_slice(&call.shard.to_be_bytes());
    key[3..7].copy_from_slice(&call.epoch.to_be_bytes());
    key[7..].copy_from_slice(&call.call.to_be_bytes());
    key
}
