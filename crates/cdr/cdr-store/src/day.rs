//! The layout of one UTC day's column family, and reading it.
//!
//! New rows are appended to the day's *tail*. A full tail is sealed into a *segment*: its rows are sorted by customer
//! and cut into compressed *blocks*, so that a customer's rows are in few blocks. Rows are numbered in the order of
//! their arrival, which lets another node copy them incrementally. `docs/internals/formats.md` lists the keys.

use crate::block::{self, RequiredColumnValue};
use crate::engine::Engine;
use crate::error::{Result, damaged, failed};
use crate::term::{self, IndexTerm};
use cdr::Cdr;
use kv_store::{Snapshot, uncached};
use primitives::clock::{DAY_MS, Wall};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(crate) const BLOCK_ROWS: usize = 128;
pub(crate) const SEGMENT_BLOCKS: u32 = 32;
pub(crate) const SEGMENT_ROWS: usize = BLOCK_ROWS * SEGMENT_BLOCKS as usize;
pub(crate) const DAY_STATE_KEY: &[u8] = b"m";

/// The days since 1970 in UTC.
pub(crate) fn day_of(time: Wall) -> u64 {
    time.0 / DAY_MS
}

/// A day's counters, which are written in the same batch as the rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DayState {
    /// A random number that identifies this copy of the day, and with it the numbering of its rows.
    pub(crate) copy: u64,
    pub(crate) rows: u64,
    /// The rows in segments. The others are in the tail.
    pub(crate) sealed: u64,
    pub(crate) segments: u32,
    /// Selects one of two indexes, so that the other can be rebuilt.
    pub(crate) index: u8,
    pub(crate) is_masked: bool,
    /// The number of rows at the last full compaction.
    pub(crate) compacted: u64,
    /// The number of segments in the day's summaries.
    pub(crate) summarised: u32,
    /// The latest end of any row; `None` if a release before data format 12 has written to the day.
    pub(crate) latest: Option<Wall>,
}

/// The description of a segment.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SegmentInfo {
    /// The number of its first row.
    pub(crate) first: u64,
    pub(crate) blocks: u32,
    pub(crate) earliest: Wall,
    pub(crate) latest: Wall,
}

/// A key that consists of a letter and a number.
pub(crate) fn key(letter: u8, number: impl Into<u64>) -> Vec<u8> {
    [&[letter][..], &number.into().to_be_bytes()].concat()
}

/// The key that marks a row's `id` as stored. With 80 bits, two IDs of one day never collide in practice.
pub(crate) fn id_key(row: &Cdr) -> Vec<u8> {
    [b"i", &term::hash(0, row.id())[..10]].concat()
}

pub(crate) fn bucket_key(index: u8, bucket: u16) -> Vec<u8> {
    [[b'p', index], bucket.to_be_bytes()].concat()
}

/// An index entry: a term's tag and a block that has the term.
pub(crate) fn posting(term: IndexTerm, block: u32) -> [u8; 5] {
    let ([a, b], [_, c, d, e]) = (term.tag, block.to_be_bytes());
    [a, b, c, d, e]
}

/// A consistent view of one day.
pub(crate) struct DaySnapshot<'d> {
    snapshot: Snapshot<'d>,
    pub(crate) state: DayState,
    pub(crate) span: Range<Wall>,
}

impl<'d> DaySnapshot<'d> {
    /// Opens a day; `None` if it has no rows.
    pub(crate) fn open(db: &'d Engine, day: u64) -> Result<Option<Self>> {
        let Some(snapshot) = db.snapshot(day) else { return Ok(None) };
        let span = Wall(day * DAY_MS)..Wall((day + 1) * DAY_MS);
        let view = Self { snapshot, state: DayState::default(), span };
        Ok(view.json(DAY_STATE_KEY)?.map(|state| Self { state, ..view }))
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.snapshot.get(key, rocksdb::ReadOptions::default()).map_err(failed)
    }

    pub(crate) fn json<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>> {
        self.get(key)?.map(|bytes| serde_json::from_slice(&bytes).map_err(failed)).transpose()
    }

    pub(crate) fn segment(&self, number: u32) -> Result<SegmentInfo> {
        self.json(&key(b's', number))?.ok_or_else(damaged)
    }

    pub(crate) fn block(&self, number: u32) -> Result<Vec<(u16, Cdr)>> {
        self.block_with(number, &[])
    }

    /// At least those rows of a block that have the needed values.
    pub(crate) fn block_with(&self, number: u32, needed: &[RequiredColumnValue<'_>]) -> Result<Vec<(u16, Cdr)>> {
        // Decoding costs far more than reading, and the operating system caches the file anyway.
        // The cache is left to the filters and indexes that every write needs.
        block::decode(&self.snapshot.get(&key(b'b', number), uncached()).map_err(failed)?.ok_or_else(damaged)?, needed)
    }

    /// Visits the batches of the tail that have rows from number `from` on, with their keys. A batch's key is the
    /// number after its last row.
    pub(crate) fn tail_batches(&self, from: u64, mut visit: impl FnMut(&[u8], Vec<Cdr>) -> Result<()>) -> Result<()> {
        if from.max(self.state.sealed) >= self.state.rows {
            return Ok(());
        }
        let keys = key(b't', from.max(self.state.sealed) + 1)..key(b't', self.state.rows + 1);
        // The blocks of the tail would stay in the cache long after it is sealed.
        let mut cursor = self.snapshot.scan(keys, uncached());
        while let Some((key, value)) = cursor.advance().map_err(failed)? {
            visit(key, block::unpack(value)?)?;
        }
        Ok(())
    }

    /// Visits the rows of the tail one at a time, because together they take megabytes and every query reads them.
    pub(crate) fn tail(&self, mut visit: impl FnMut(Cdr) -> Result<()>) -> Result<()> {
        self.tail_batches(0, |_, rows| rows.into_iter().try_for_each(&mut visit))
    }

    /// The segments and their blocks that may have rows with all of the terms.
    pub(crate) fn candidates(&self, terms: &[IndexTerm]) -> Result<Vec<(SegmentInfo, Vec<u32>)>> {
        let mut found: Option<BTreeSet<u32>> = None;
        for term in terms {
            let bucket = self.get(&bucket_key(self.state.index, term.bucket))?.unwrap_or_default();
            let postings = bucket.as_chunks::<5>().0.iter().filter(|posting| posting[..2] == term.tag);
            let blocks = postings.map(|[_, _, c, d, e]| u32::from_be_bytes([0, *c, *d, *e]));
            found = Some(blocks.filter(|block| found.as_ref().is_none_or(|found| found.contains(block))).collect());
        }
        let Some(found) = found else {
            return (0..self.state.segments).map(|number| self.whole_segment(number)).collect();
        };
        let mut by_segment: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for block in found {
            by_segment.entry(block / SEGMENT_BLOCKS).or_default().push(block);
        }
        by_segment.into_iter().map(|(number, blocks)| Ok((self.segment(number)?, blocks))).collect()
    }

    pub(crate) fn whole_segment(&self, number: u32) -> Result<(SegmentInfo, Vec<u32>)> {
        let segment = self.segment(number)?;
        Ok((segment, (0..segment.blocks).map(|block| number * SEGMENT_BLOCKS + block).collect()))
    }

    /// The rows from number `from` to the end of their segment or of the tail, and the number after them.
    pub(crate) fn rows_from(&self, from: u64) -> Result<(Vec<Cdr>, u64)> {
        if from >= self.state.sealed {
            let mut tail = Vec::new();
            self.tail_batches(from, |_, rows| {
                tail.extend(rows);
                Ok(())
            })?;
            return Ok((tail, self.state.rows));
        }
        let (mut low, mut high) = (0, self.state.segments);
        while high - low > 1 {
            let middle = low.midpoint(high);
            (low, high) = if self.segment(middle)?.first <= from { (middle, high) } else { (low, middle) };
        }
        let ((segment, blocks), mut rows) = (self.whole_segment(low)?, Vec::new());
        for block in blocks {
            rows.extend(
                self.block(block)?.into_iter().filter(|(offset, _)| segment.first + u64::from(*offset) >= from),
            );
        }
        let next = from + rows.len() as u64;
        Ok((rows.into_iter().map(|(_, row)| row).collect(), next))
    }
}
