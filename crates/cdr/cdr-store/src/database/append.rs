//! Appends rows to their days, and seals full tails into segments.

use super::{Database, synced};
use crate::day::{BLOCK_ROWS, Day, Family, SEGMENT_BLOCKS, SEGMENT_ROWS, STATE_KEY, Segment, State};
use crate::day::{bucket_key, day_of, id_key, key, posting};
use crate::error::{Result, damaged, failed};
use crate::term::Term;
use crate::{block, rollup};
use cdr::{Cdr, Column};
use rand::{Rng as _, SeedableRng as _};
use rocksdb::WriteBatch;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

impl Database {
    /// Durably stores the rows whose `id` is new.
    pub(crate) fn append(&self, rows: &[Cdr]) -> Result<()> {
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
            if let Some(family) = self.db.cf_handle(&day.to_string())
                && self.db.get_pinned_cf(&family, &key).map_err(failed)?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn append_to(&self, day: u64, mut rows: &[&Cdr]) -> Result<()> {
        let family = self.family(day)?;
        while !rows.is_empty() {
            let (mut state, mut batch) = (self.state(day), WriteBatch::default());
            let room = SEGMENT_ROWS.saturating_sub(usize::try_from(state.rows - state.sealed).unwrap_or(usize::MAX));
            let (taken, rest) = rows.split_at(room.min(rows.len()));
            if !taken.is_empty() {
                state.rows += taken.len() as u64;
                batch.put_cf(&family, key(b't', state.rows), block::pack(taken));
                taken.iter().for_each(|row| batch.put_cf(&family, id_key(row), b""));
                self.commit(day, state, batch)?;
            }
            if taken.len() == room {
                self.seal(day)?;
            }
            rows = rest;
        }
        Ok(())
    }

    /// Turns a day's tail into a segment, with its index entries and rollups. The caller holds the write lock.
    pub(super) fn seal(&self, number: u64) -> Result<()> {
        let Some(day) = self.day(number)?.filter(|day| day.state.rows > day.state.sealed) else { return Ok(()) };
        let (mut state, mut batch, mut tail) = (day.state, WriteBatch::default(), Vec::new());
        for (key, rows) in day.tail_batches(0)? {
            batch.delete_cf(&day.family, key);
            tail.extend(rows);
        }
        let times: Vec<_> = tail.iter().map(Cdr::ended).collect();
        let (earliest, latest) = times.iter().min().zip(times.iter().max()).ok_or_else(damaged)?;
        let mut rows: Vec<(u16, Cdr)> = (0..).zip(tail).collect();
        rows.sort_by(|(_, one), (_, other)| one.customer().cmp(other.customer()));
        let (mut postings, mut blocks) = (Postings::default(), 0);
        for rows in rows.chunks(BLOCK_ROWS) {
            let block = state.segments * SEGMENT_BLOCKS + blocks;
            batch.put_cf(&day.family, key(b'b', block), block::encode(rows)?);
            postings.add(block, rows);
            blocks += 1;
        }
        postings.write(&day, state.index, &mut batch);
        rollup::add(&day, &rows, &mut batch)?;
        let segment = Segment { first: state.sealed, blocks, earliest: *earliest, latest: *latest };
        batch.put_cf(&day.family, key(b's', state.segments), serde_json::to_vec(&segment).map_err(failed)?);
        (state.sealed, state.segments) = (state.rows, state.segments + 1);
        self.commit(number, state, batch)
    }

    /// A day's column family, which is created if necessary.
    pub(super) fn family(&self, day: u64) -> Result<Family<'_>> {
        let name = day.to_string();
        if self.db.cf_handle(&name).is_none() {
            let created = self.db.create_cf(&name, &self.options);
            // Another thread may have created it meanwhile.
            created.or_else(|error| self.db.cf_handle(&name).map(drop).ok_or_else(|| failed(error)))?;
        }
        self.db.cf_handle(&name).ok_or_else(damaged)
    }

    pub(super) fn state(&self, day: u64) -> State {
        let new = || State { copy: rand::rngs::StdRng::from_os_rng().random(), ..State::default() };
        self.days.read().get(&day).copied().unwrap_or_else(new)
    }

    /// Writes a batch together with the day's new state. The caller holds the write lock.
    pub(super) fn commit(&self, day: u64, state: State, mut batch: WriteBatch) -> Result<()> {
        batch.put_cf(&self.family(day)?, STATE_KEY, serde_json::to_vec(&state).map_err(failed)?);
        // Another node must never copy a row whose number a crash could assign again.
        self.db.write_opt(batch, &synced()).map_err(failed)?;
        self.days.write().insert(day, state);
        Ok(())
    }
}

/// The index entries of one segment, by bucket.
#[derive(Default)]
pub(super) struct Postings(Vec<(u16, [u8; 5])>);

impl Postings {
    pub(super) fn add(&mut self, block: u32, rows: &[(u16, Cdr)]) {
        let mut terms = Vec::new();
        rows.iter().for_each(|(_, row)| Term::of_row(row, &mut terms));
        terms.sort_unstable();
        terms.dedup();
        self.0.extend(terms.into_iter().map(|term| (term.bucket, posting(term, block))));
    }

    pub(super) fn write(mut self, day: &Day<'_>, index: u8, batch: &mut WriteBatch) {
        self.0.sort_unstable();
        for bucket in self.0.chunk_by(|one, other| one.0 == other.0) {
            let postings: Vec<u8> = bucket.iter().flat_map(|(_, posting)| *posting).collect();
            batch.merge_cf(&day.family, bucket_key(index, bucket[0].0), postings);
        }
    }
}
