//! Appends rows to their days, and seals full tails into segments.

use super::Database;
use crate::day::{BLOCK_ROWS, DAY_STATE_KEY, DayState, SEGMENT_BLOCKS, SEGMENT_ROWS, SegmentInfo};
use crate::day::{bucket_key, day_of, id_key, key, posting};
use crate::engine::DayWriteBatch;
use crate::error::{Result, damaged, failed};
use crate::term::IndexTerm;
use crate::{block, rollup};
use cdr::{Cdr, Column};
use kv_store::Change;
use rand::{Rng as _, SeedableRng as _};
use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

impl Database {
    /// Durably stores the rows whose `id` is new.
    pub(crate) fn append<'r>(&self, rows: impl IntoIterator<Item = &'r Cdr>) -> Result<()> {
        let _writing = self.writing.lock();
        let erasures = Arc::clone(&self.erasures.read().0);
        let (mut by_day, mut seen) = (BTreeMap::<u64, Vec<Cow<'_, Cdr>>>::new(), HashSet::new());
        for row in rows {
            let day = day_of(row.ended());
            if seen.insert(row.id()) && !self.has(row, day)? {
                by_day.entry(day).or_default().push(erasures.apply(row).map_or(Cow::Borrowed(row), Cow::Owned));
            }
        }
        for (day, mut rows) in by_day {
            if self.state(day).is_masked {
                rows.iter_mut().for_each(|row| *row = Cow::Owned(row.masked()));
            }
            self.append_to(day, &rows.iter().map(|row| &**row).collect::<Vec<_>>())?;
        }
        Ok(())
    }

    /// Whether a row's `id` is stored. Another version of the row, finished by another node after a failure, may have
    /// ended on another day.
    fn has(&self, row: &Cdr, day: u64) -> Result<bool> {
        let (key, started) = (id_key(row), row.time(Column::Started).map_or(day, day_of));
        for (day, _) in self.days.read().range(started.min(day)..=day + 1) {
            if self.db.get(*day, &key)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn append_to(&self, day: u64, mut rows: &[&Cdr]) -> Result<()> {
        while !rows.is_empty() {
            let (mut state, mut batch) = (self.state(day), DayWriteBatch::default());
            let room = SEGMENT_ROWS.saturating_sub(usize::try_from(state.rows - state.sealed).unwrap_or(usize::MAX));
            let (taken, rest) = rows.split_at(room.min(rows.len()));
            // Rows that complete a segment are not written to the tail first. Sealing needs a day that exists.
            if taken.len() == room && state.rows > 0 {
                self.seal_with(day, taken)?;
            } else {
                count(&mut state, &mut batch, taken);
                batch.push(Change::Put(key(b't', state.rows), block::pack(taken)));
                self.commit(day, state, batch)?;
                if taken.len() == room {
                    self.seal(day)?;
                }
            }
            rows = rest;
        }
        Ok(())
    }

    /// Turns a day's tail into a segment, with its index entries and rollups. The caller holds the write lock.
    pub(super) fn seal(&self, number: u64) -> Result<()> {
        self.seal_with(number, &[])
    }

    /// The same, with `new` rows after the tail.
    fn seal_with(&self, number: u64, new: &[&Cdr]) -> Result<()> {
        let _bulk = kv_store::bulk::enter();
        let Some(day) = self.day(number)?.filter(|day| day.state.rows > day.state.sealed || !new.is_empty()) else {
            return Ok(());
        };
        let (mut state, mut batch, mut tail) = (day.state, DayWriteBatch::default(), Vec::new());
        day.tail_batches(0, |key, rows| {
            batch.push(Change::Delete(key.to_vec()));
            tail.extend(rows);
            Ok(())
        })?;
        count(&mut state, &mut batch, new);
        tail.extend(new.iter().copied().cloned());
        let times: Vec<_> = tail.iter().map(Cdr::ended).collect();
        let (earliest, latest) = times.iter().min().zip(times.iter().max()).ok_or_else(damaged)?;
        let mut rows: Vec<(u16, Cdr)> = (0..).zip(tail).collect();
        rows.sort_by(|(_, one), (_, other)| one.customer().cmp(other.customer()));
        let (mut postings, mut blocks) = (SegmentIndexEntries::default(), 0);
        for rows in rows.chunks(BLOCK_ROWS) {
            let block = state.segments * SEGMENT_BLOCKS + blocks;
            batch.push(Change::Put(key(b'b', block), block::encode(rows)?));
            postings.add(block, rows);
            blocks += 1;
        }
        postings.write(state.index, &mut batch);
        rollup::add(&day, &rows, &mut batch)?;
        let segment = SegmentInfo { first: state.sealed, blocks, earliest: *earliest, latest: *latest };
        batch.push(Change::Put(key(b's', state.segments), serde_json::to_vec(&segment).map_err(failed)?));
        (state.sealed, state.segments) = (state.rows, state.segments + 1);
        self.commit(number, state, batch)
    }

    pub(super) fn state(&self, day: u64) -> DayState {
        let new = || DayState { copy: rand::rngs::StdRng::from_os_rng().random(), ..DayState::default() };
        self.days.read().get(&day).copied().unwrap_or_else(new)
    }

    /// Writes a batch together with the day's new state. The caller holds the write lock.
    pub(super) fn commit(&self, day: u64, state: DayState, mut batch: DayWriteBatch) -> Result<()> {
        batch.push(Change::Put(DAY_STATE_KEY.into(), serde_json::to_vec(&state).map_err(failed)?));
        // Another node must never copy a row whose number a crash could assign again.
        self.db.write(day, batch, true)?;
        self.days.write().insert(day, state);
        Ok(())
    }
}

/// Counts new rows in their day's state, and stores their IDs.
fn count(state: &mut DayState, batch: &mut DayWriteBatch, rows: &[&Cdr]) {
    if state.rows == 0 || state.latest.is_some() {
        state.latest = state.latest.max(rows.iter().map(|row| row.ended()).max());
    }
    state.rows += rows.len() as u64;
    // RocksDB inserts a key faster next to the one before it.
    let mut ids: Vec<_> = rows.iter().copied().map(id_key).collect();
    ids.sort_unstable();
    batch.extend(ids.into_iter().map(|id| Change::Put(id, Vec::new())));
}

/// The index entries of one segment, by bucket.
#[derive(Default)]
pub(super) struct SegmentIndexEntries(Vec<(u16, [u8; 5])>);

impl SegmentIndexEntries {
    pub(super) fn add(&mut self, block: u32, rows: &[(u16, Cdr)]) {
        let mut terms = Vec::new();
        rows.iter().for_each(|(_, row)| IndexTerm::of_row(row, &mut terms));
        terms.sort_unstable();
        terms.dedup();
        self.0.extend(terms.into_iter().map(|term| (term.bucket, posting(term, block))));
    }

    pub(super) fn write(mut self, index: u8, batch: &mut DayWriteBatch) {
        self.0.sort_unstable();
        for bucket in self.0.chunk_by(|one, other| one.0 == other.0) {
            let postings: Vec<u8> = bucket.iter().flat_map(|(_, posting)| *posting).collect();
            batch.push(Change::Append(bucket_key(index, bucket[0].0), postings));
        }
    }
}
