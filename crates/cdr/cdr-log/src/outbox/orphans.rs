//! Orphaned rows, of calls that this process does not carry: open rows from before this node restarted or of calls that
//! another node may have taken over, and rows closed just before a crash, which the standby may not know about. They
//! wait until it is known which node closes them, so that every call gets exactly one final row.

use super::reader::Reader;
use super::{Outbox, State, close_orphan};
use crate::error::{Error, failed};
use crate::finished::{Finished, row_of, written};
use crate::op::{Batch, row_key, row_number};
use call::CallId;
use call::record::Row;
use primitives::clock::Wall;
use rustc_hash::FxHashMap;
use std::time::Duration;

/// How long this node remembers that it took a call over (key `t` + call). The previous owner asks within this time.
const REMEMBERED: Duration = Duration::from_hours(7 * 24);

/// If a call's CDR was finalised within this time before a crash, the standby node may have missed the end of the call
/// and taken it over. This affects only releases before inter-node protocol 9; later ones [defer](crate::Handle::defer)
/// the row until the standby confirms the end.
pub(crate) const LAST_MOMENTS: Duration = Duration::from_secs(3);
/// After another node takes a call from this one, how long this node answers queries about the call with "undecided". A
/// node that asks all members in turn may have asked the new owner before the call arrived there.
const PASSED_ON: Duration = Duration::from_secs(5);
/// Rows closed just before a crash are exported after this timeout even if their calls are still undecided, so that a
/// long outage of another node does not block them.
const HELD_UP: Duration = Duration::from_secs(60);

/// Rows processed per batch.
const PAGE: usize = 1_024;

/// A CDR row of a call that this process does not handle, for example one interrupted by a crash. A provisional row
/// already stores when the call was last active on this node, because only a later process may be able to finalise it.
pub(crate) struct Orphan {
    pub(crate) key: [u8; 9],
    pub(crate) why: OrphanReason,
}

/// Why a row is orphaned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OrphanReason {
    /// An earlier process left the row open.
    Left,
    /// This process abandoned the call.
    Abandoned,
    /// The row is finished, but the call's standby may not know that.
    Closed,
}

/// All orphaned rows, bounded by the calls that one node carries.
pub(crate) type Orphans = FxHashMap<CallId, Vec<Orphan>>;

/// The calls taken over by this process, and when. Those taken over by an earlier process died with it.
#[derive(Default)]
pub(crate) struct Retaken(FxHashMap<CallId, Wall>);

impl Retaken {
    /// The most takeovers remembered: as many calls as a node carries. When the table is full, entries older than an
    /// hour are evicted. If there are none, the new call is not recorded, which matters only if this node also carried
    /// it before it last restarted or rejoined.
    const MOST: usize = 200_000;

    pub(crate) fn note(&mut self, call: CallId, now: Wall) {
        if self.0.len() >= Self::MOST {
            let oldest = now.0.saturating_sub(3_600_000);
            self.0.retain(|_, at| at.0 > oldest);
        }
        if self.0.len() < Self::MOST {
            self.0.insert(call, now);
        }
    }

    /// Whether this process took the call over and still has it.
    pub(crate) fn has(&self, call: CallId) -> bool {
        self.0.contains_key(&call)
    }
}

impl Outbox {
    /// Finds the rows that an earlier process finished shortly before `last_alive`.
    pub(crate) fn find_closed(&self, last_alive: Wall) -> Result<(), Error> {
        let since = last_alive.0.saturating_sub(u64::try_from(LAST_MOMENTS.as_millis()).unwrap_or(0));
        let (passed, mut closed) = (self.state().passed_by_files(), Vec::new());
        self.read(&mut Reader::at(passed), u64::MAX, |number, value| {
            // The export quarantines unreadable rows.
            let row = row_of(value).ok().filter(|row| row.is_final && row.ended.0 >= since);
            closed.extend(row.map(|row| (row.call, number)));
            true
        })?;
        let mut state = self.state();
        for (call, number) in closed {
            let orphan = Orphan { key: row_key(number), why: OrphanReason::Closed };
            state.orphans.entry(call).or_default().push(orphan);
        }
        Ok(())
    }

    /// Turns every open row of an earlier process into a final one.
    pub(crate) fn close_orphans(&self) -> Result<usize, Error> {
        let closed = {
            let mut state = self.state();
            let calls: Vec<CallId> = state.orphans.keys().copied().collect();
            calls.into_iter().try_fold(0, |closed, call| Ok::<_, Error>(closed + state.resolve(call, true)?))?
        };
        self.sync()?;
        Ok(closed)
    }

    /// Gives up a live call. Its open rows wait like those of a crashed process.
    pub(crate) fn abandon(&self, call: CallId) {
        let ended = self.steady();
        self.state().abandon(call, ended);
    }

    /// Deletes the expired records of calls that this node took over. It works in small batches, because every call
    /// needs the lock that it holds.
    pub(crate) fn forget_taken(&self, now: Wall) -> Result<(), Error> {
        let oldest = now.0.saturating_sub(u64::try_from(REMEMBERED.as_millis()).unwrap_or(0));
        let mut from = b"t".to_vec();
        loop {
            let (mut state, mut batch, mut last) = (self.state(), Batch::default(), None);
            for (key, value) in state.log.from(&from).take_while(|(key, _)| key.starts_with(b"t")).take(PAGE) {
                if postcard::from_bytes::<u64>(value).is_ok_and(|at| at < oldest) {
                    batch.delete(key);
                }
                last = Some(key.to_vec());
            }
            state.write(batch)?;
            let Some(mut behind) = last else { return Ok(()) };
            behind.push(0);
            from = behind;
        }
    }
}

impl State {
    /// Finds the rows that an earlier process left open, and returns their count.
    pub(crate) fn find_orphans(&mut self) -> Result<usize, Error> {
        let ended = self.last_beat()?;
        let there = self.log.from(b"o").take_while(|(key, _)| key.starts_with(b"o"));
        let keys: Vec<[u8; 9]> = there.filter_map(|(key, _)| key.try_into().ok()).collect();
        let mut found = 0;
        for page in keys.chunks(PAGE) {
            let mut ends = Batch::default();
            for key in page {
                let value = self.log.get(key).unwrap_or_default().to_vec();
                match row_of(&value) {
                    Ok(row) => {
                        let orphan = Orphan { key: *key, why: OrphanReason::Left };
                        self.orphans.entry(row.call).or_default().push(orphan);
                        end(&mut ends, key, row, ended)?;
                        found += 1;
                    }
                    Err(error) => self.set_aside(key, &value, &error)?,
                }
            }
            self.write(ends)?;
        }
        Ok(found)
    }

    /// Whether the CSV export must wait for a decision on rows that were closed just before a crash. `age` is the time
    /// since this process started.
    pub(crate) fn is_held_up(&self, age: Duration) -> bool {
        age < HELD_UP && self.orphans.values().flatten().any(|orphan| orphan.why == OrphanReason::Closed)
    }

    /// The call's takeover count when this node last carried it; see [`crate::Handle::waiting_takeovers`].
    pub(crate) fn waiting_takeovers(&self, call: CallId) -> Option<u32> {
        let open = self.orphans.get(&call)?.iter().filter_map(|orphan| row_of(self.log.get(&orphan.key)?).ok());
        open.map(|row| row.takeovers).max()
    }

    /// See [`crate::Handle::waiting_duration_ms`].
    pub(crate) fn waiting_duration_ms(&self, call: CallId) -> Option<u64> {
        let open = self.orphans.get(&call)?.iter().filter_map(|orphan| row_of(self.log.get(&orphan.key)?).ok());
        open.filter(|row| row.is_final).map(|row| row.duration_ms).max()
    }

    /// Records that another node may have taken over a call, and may therefore be the one to finalise its CDR. Deletes
    /// the call's rows from before this process took it over, because newer rows replace them.
    pub(crate) fn doubt(&mut self, call: CallId) -> Result<(), Error> {
        let left = if self.retaken.has(call) { self.resolve(call, false) } else { Ok(0) };
        self.retaken.0.remove(&call);
        left.map(|_| ())
    }

    /// Gives up a live call, whose open rows then wait for a decision on which node closes them; see
    /// [`Outbox::abandon`].
    pub(crate) fn abandon(&mut self, call: CallId, ended: Wall) {
        if let Err(error) = self.doubt(call) {
            tracing::error!(%error, "cdr: failed to delete a call's open CDR from before this node was restarted or fenced; the call may get two CDRs");
        }
        let keys = self.forget_open(call);
        if keys.is_empty() {
            return;
        }
        if let Err(error) = self.end_all(call, &keys, ended) {
            tracing::error!(%error, "cdr: failed to store the end time of a call that this node gave up to another node; after a restart its duration may be too long");
        }
        let orphans = keys.into_iter().map(|key| Orphan { key, why: OrphanReason::Abandoned });
        self.orphans.entry(call).or_default().extend(orphans);
    }

    fn end_all(&mut self, call: CallId, keys: &[[u8; 9]], ended: Wall) -> Result<(), Error> {
        let mut ends = Batch::default();
        self.delete_teardown(&mut ends, call);
        for key in keys {
            if let Some(Ok(row)) = self.log.get(key).map(row_of) {
                end(&mut ends, key, row, ended)?;
            }
        }
        self.write(ends)
    }

    /// Settles the undecided CDR rows of a call that this process does not handle, and returns their count. If
    /// `is_ours`, no other node took the call over, so the rows are finalised here. Otherwise they are left to the node
    /// that did.
    pub(crate) fn resolve(&mut self, call: CallId, is_ours: bool) -> Result<usize, Error> {
        let Some(rows) = self.orphans.remove(&call) else { return Ok(0) };
        let (count, mut rows) = (rows.iter().filter(|row| row.why != OrphanReason::Closed).count(), rows.into_iter());
        while let Some(orphan) = rows.next() {
            if let Err(error) = self.resolve_one(&orphan, is_ours) {
                self.orphans.entry(call).or_default().extend(std::iter::once(orphan).chain(rows));
                return Err(error);
            }
        }
        if !is_ours {
            self.pass_on(call)?;
        }
        Ok(count)
    }

    /// Records that another node will finalise this call's CDR. This node must stop reporting that it once took the
    /// call over, or the call's current node would leave the CDR to this one.
    fn pass_on(&mut self, call: CallId) -> Result<(), Error> {
        if self.retaken.has(call) {
            return Ok(());
        }
        let now = supervise::now().wall.0;
        let until = now + u64::try_from(PASSED_ON.as_millis()).unwrap_or(0);
        let mut batch = Batch::default();
        // `forget_taken` expires entries by the first number, and earlier releases read it as a takeover.
        batch.put(taken_key(call), postcard::to_allocvec(&(now, until)).map_err(failed)?);
        self.write(batch)
    }

    fn resolve_one(&mut self, orphan: &Orphan, is_ours: bool) -> Result<(), Error> {
        let mut batch = Batch::default();
        batch.delete(orphan.key);
        if let Some(number) = row_number(&orphan.key) {
            // Withdraw the row unless it is already exported or posted.
            let is_there = !is_ours && number >= self.passed_by_files() && !self.booked.has(number);
            return if is_there { self.write(batch) } else { Ok(()) };
        }
        let Some(value) = self.log.get(&orphan.key).map(<[u8]>::to_vec) else { return Ok(()) };
        match row_of(&value) {
            Ok(row) if is_ours => self.append(batch, &[Finished::own(row)]),
            Ok(_) => self.write(batch),
            Err(error) => self.set_aside(&orphan.key, &value, &error),
        }
    }

    /// Whether this node took the call over and has not lost it since.
    pub(crate) fn has_taken(&self, call: CallId) -> bool {
        self.log.get(&taken_key(call)).is_some_and(|value| passed_on(value).is_none())
    }

    /// Whether this node left the call's CDRs to another node in the last few days.
    pub(crate) fn has_passed_on(&self, call: CallId) -> bool {
        self.log.get(&taken_key(call)).and_then(passed_on).is_some()
    }

    /// Whether another node has only just taken the call from this one.
    pub(crate) fn has_just_passed_on(&self, call: CallId, now: Wall) -> bool {
        self.log.get(&taken_key(call)).and_then(passed_on).is_some_and(|until| now < until)
    }
}

/// Until when a call passed on to another node is reported as undecided; `None` if this node still has it or has closed
/// it.
fn passed_on(value: &[u8]) -> Option<Wall> {
    postcard::from_bytes::<(u64, u64)>(value).ok().map(|(_, until)| Wall(until))
}

/// Stores in an open row when its call was last active here.
fn end(batch: &mut Batch, key: &[u8], mut row: Row, ended: Wall) -> Result<(), Error> {
    if close_orphan(&mut row, ended) {
        batch.put(key, written(&row)?);
    }
    Ok(())
}

/// Adds to `batch` a record that this node took the row's call over.
pub(crate) fn note_taken(batch: &mut Batch, row: &Row, now: Wall) {
    // Writing a number to a vector cannot fail.
    let at = postcard::to_allocvec(&now.0).expect("a number can be written");
    batch.put(taken_key(row.call), at);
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
