//! Deletes, masks and compacts old days, and applies erasures. Only one thread calls the functions that change days.

use super::Database;
use super::append::SegmentIndexEntries;
use crate::day::{DayState, key};
use crate::engine::DayWriteBatch;
use crate::error::Result;
use crate::privacy::{NumberErasure, NumberErasures};
use crate::{block, summary};
use cdr::{Cdr, Error};
use kv_store::Change;
use primitives::clock::{DAY_MS, Wall};
use std::sync::Arc;

/// How long an erasure keeps its own entry at least, so that other numbers stay in traces and in the sinks' backlogs.
const ERASURE_RETENTION_MS: u64 = 90 * DAY_MS;
/// The most erased numbers with an entry of their own.
const MAX_ERASED_NUMBERS: usize = 100_000;

impl Database {
    /// Deletes a day, unless it has changed from `state`.
    pub(crate) fn delete(&self, day: u64, state: DayState) -> Result<()> {
        let _writing = self.writing.lock();
        if self.state(day).rows == state.rows {
            self.db.delete(day)?;
            self.days.write().remove(&day);
        }
        Ok(())
    }

    /// Seals a past day's tail, and summarises and compacts the day if it has grown by a tenth.
    pub(crate) fn close(&self, day: u64, state: DayState) -> Result<()> {
        if state.rows > state.sealed {
            let _writing = self.writing.lock();
            self.seal(day)?;
        }
        self.summarise(day)?;
        if state.rows > state.compacted + state.compacted / 10 { self.compact(day) } else { Ok(()) }
    }

    fn summarise(&self, number: u64) -> Result<()> {
        let DayState { segments, summarised, .. } = self.state(number);
        if segments > summarised + summarised / 10
            && let Some(day) = self.day(number)?
        {
            let mut batch = DayWriteBatch::default();
            summary::write(&day, &mut batch)?;
            let _writing = self.writing.lock();
            self.commit(number, DayState { summarised: day.state.segments, ..self.state(number) }, batch)?;
        }
        Ok(())
    }

    /// Rewrites a day's files, which removes overwritten values from the disk.
    fn compact(&self, day: u64) -> Result<()> {
        self.db.compact(day);
        let _writing = self.writing.lock();
        let state = self.state(day);
        self.commit(day, DayState { compacted: state.rows, ..state }, DayWriteBatch::default())
    }

    /// Masks the numbers in a day's rows, including the rows that arrive later.
    pub(crate) fn mask(&self, day: u64) -> Result<()> {
        self.rewrite(day, true, |row| Some(row.masked()))?;
        self.flush()
    }

    /// The remembered erasures.
    pub(crate) fn erasures(&self) -> Arc<NumberErasures> {
        Arc::clone(&self.erasures.read().0)
    }

    /// The number of erasures that the stored rows do not reflect yet.
    pub(crate) fn pending_erasures(&self) -> usize {
        self.erasures.read().1.iter().count()
    }

    /// Records a new erasure. If there is no room for it, the oldest become one erasure of all numbers up to their
    /// time. That fails unless their calls are older than `first_day`.
    pub(crate) fn erase(&self, erasure: NumberErasure, now: Wall, first_day: u64) -> Result<()> {
        let mut times = self.erasures().times_except(&erasure);
        let Some(excess) = times.len().checked_sub(MAX_ERASED_NUMBERS) else { return self.merge_erasures(&[erasure]) };
        let horizon = *times.select_nth_unstable(excess).1;
        if horizon.0 + ERASURE_RETENTION_MS > now.0 || horizon.0 / DAY_MS + 1 >= first_day {
            return Err(Error::Invalid(format!(
                "at most {MAX_ERASED_NUMBERS} numbers can be erased within `cdr_keep_days`, or 90 days if that is longer; \
                 shorten the period, or wait until the oldest erasure has left it"
            )));
        }
        self.merge_erasures(&[NumberErasure::of_all(horizon), erasure])
    }

    /// Records erasures that a node has accepted. Searches and new rows reflect them at once, and
    /// [`Self::apply_erasures`] changes the files. None expires, because CSV files and backups still have the numbers.
    pub(crate) fn merge_erasures(&self, erasures: &[NumberErasure]) -> Result<()> {
        let _writing = self.writing.lock();
        let (all, pending) = self.erasures.read().clone();
        let new: Vec<NumberErasure> = erasures.iter().copied().filter(|it| !all.contains(it)).collect();
        if new.is_empty() {
            return Ok(());
        }
        let pending = pending.iter().chain(new.iter().copied().filter(|it| !it.is_of_all())).collect();
        self.save_erasures(all.iter().chain(new).collect(), pending)
    }

    fn save_erasures(&self, all: Vec<NumberErasure>, pending: Vec<NumberErasure>) -> Result<()> {
        self.set("erasures", &(&all, &pending))?;
        *self.erasures.write() = (Arc::new(all.into_iter().collect()), Arc::new(pending.into_iter().collect()));
        Ok(())
    }

    /// Rewrites the days that have rows of the pending erasures.
    pub(crate) fn apply_erasures(&self) -> Result<()> {
        let applied = Arc::clone(&self.erasures.read().1);
        if applied.iter().next().is_none() {
            return Ok(());
        }
        for day in self.days().into_keys() {
            if self.has_erased_rows(day, &applied)? {
                self.rewrite(day, false, |row| applied.apply(row))?;
            }
        }
        self.flush()?;
        let _writing = self.writing.lock();
        let (all, pending) = self.erasures.read().clone();
        self.save_erasures(all.iter().collect(), pending.iter().filter(|it| !applied.contains(it)).collect())
    }

    fn has_erased_rows(&self, day: u64, erasures: &NumberErasures) -> Result<bool> {
        let Some(day) = self.day(day)? else { return Ok(false) };
        for erasure in erasures.iter() {
            for block in day.candidates(&[erasure.term])?.into_iter().flat_map(|(_, blocks)| blocks) {
                if day.block(block)?.iter().any(|(_, row)| erasures.apply(row).is_some()) {
                    return Ok(true);
                }
            }
        }
        let mut is_found = false;
        day.tail(|row| {
            is_found |= erasures.apply(&row).is_some();
            Ok(())
        })?;
        Ok(is_found)
    }

    /// Changes a day's rows and builds a new index, so that the old values leave no trace. It takes the write lock for
    /// one segment at a time. After a crash it starts again, so `change` must be idempotent.
    fn rewrite(&self, number: u64, masks: bool, change: impl Fn(&Cdr) -> Option<Cdr>) -> Result<()> {
        let old = self.state(number).index;
        let clear = |batch: &mut DayWriteBatch, index: u8| {
            batch.push(Change::DeleteRange(vec![b'p', index]..vec![b'p', index + 1]))
        };
        for segment in 0.. {
            let (_writing, mut batch) = (self.writing.lock(), DayWriteBatch::default());
            if segment == 0 {
                clear(&mut batch, old ^ 1);
            }
            let is_last = segment >= self.state(number).segments;
            if is_last {
                self.seal(number)?;
            }
            let Some(day) = self.day(number)? else { break };
            let (mut state, mut postings) = (day.state, SegmentIndexEntries::default());
            for block in if segment < state.segments { day.whole_segment(segment)?.1 } else { Vec::new() } {
                let (mut rows, mut is_changed) = (day.block(block)?, false);
                for (_, row) in &mut rows {
                    if let Some(changed) = change(row) {
                        (*row, is_changed) = (changed, true);
                    }
                }
                if is_changed {
                    batch.push(Change::Put(key(b'b', block), block::encode(&rows)?));
                }
                postings.add(block, &rows);
            }
            postings.write(old ^ 1, &mut batch);
            if is_last {
                clear(&mut batch, old);
                (state.index, state.is_masked, state.compacted) = (old ^ 1, state.is_masked || masks, 0);
            }
            self.commit(number, state, batch)?;
            if is_last {
                break;
            }
        }
        self.compact(number)
    }

    /// Flushes all column families, so that RocksDB deletes its write-ahead log with the old values in it.
    pub(crate) fn flush(&self) -> Result<()> {
        self.db.flush(self.days().into_keys())
    }
}
