//! Rollups: the sums of a day's sealed rows per day and per quarter of an hour, and the totals computed from them.
//!
//! Every time zone is offset by whole quarters of an hour, so its hours, days and months are sums of rollups. Whatever
//! the rollups do not cover is added from the rows, so totals are always exact.

use crate::day::{DaySnapshot, SEGMENT_BLOCKS, key};
use crate::engine::DayWriteBatch;
use crate::error::Result;
use crate::term::ExactMatchValue;
use crate::{cube, summary};
use cdr::{Cdr, Dimension, Error, GroupKey, Measures, TotalsAggregator, TotalsContribution, TotalsQuery};
use kv_store::Change;
use primitives::clock::Wall;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Instant;

const QUARTER_HOUR_MS: u64 = 900_000;
/// The quarters of a day, and the slot of the whole day's rollup.
const QUARTERS_PER_DAY: u64 = 96;

/// The combinations of dimensions that have rollups. A rollup of all dimensions would be about as large as the rows.
/// This list is part of the stored format.
const ROLLUP_DIMENSION_SETS: [&[Dimension]; 3] = [
    &[Dimension::Vendor, Dimension::EgressTrunk, Dimension::Currency],
    &[Dimension::Payer, Dimension::IngressTrunk, Dimension::Currency],
    &[Dimension::Destination, Dimension::Currency],
];

fn rollup_key(cube: usize, slot: u64) -> Vec<u8> {
    key(b'r', (cube as u64) << 8 | slot)
}

fn read(day: &DaySnapshot<'_>, cube: usize, slot: u64) -> Result<Vec<(GroupKey, Measures)>> {
    day.get(&rollup_key(cube, slot))?.map_or(Ok(Vec::new()), |bytes| cube::decode(&bytes))
}

/// Adds the rows of a new segment to the day's rollups.
pub(crate) fn add(day: &DaySnapshot<'_>, rows: &[(u16, Cdr)], batch: &mut DayWriteBatch) -> Result<()> {
    let facts: Vec<(u64, TotalsContribution)> = rows
        .iter()
        .flat_map(|(_, row)| {
            let quarter = (row.ended().0 - day.span.start.0) / QUARTER_HOUR_MS;
            TotalsContribution::of(row).into_iter().map(move |fact| (quarter, fact))
        })
        .collect();
    for (cube, dimensions) in ROLLUP_DIMENSION_SETS.into_iter().enumerate() {
        let mut slots: BTreeMap<u64, BTreeMap<GroupKey, Measures>> = BTreeMap::new();
        for (quarter, fact) in &facts {
            *slots.entry(*quarter).or_default().entry(fact.key.project(dimensions)).or_default() += fact.measures;
        }
        let mut whole: BTreeMap<GroupKey, Measures> = BTreeMap::new();
        for (key, measures) in slots.values().flatten() {
            *whole.entry(key.clone()).or_default() += *measures;
        }
        for (slot, mut sums) in slots.into_iter().chain([(QUARTERS_PER_DAY, whole)]) {
            for (key, measures) in read(day, cube, slot)? {
                *sums.entry(key).or_default() += measures;
            }
            batch.push(Change::Put(rollup_key(cube, slot), cube::encode(sums.into_iter().collect())?));
        }
    }
    Ok(())
}

/// Whether the query needs all of a span, and does not split it into periods.
fn is_whole(span: &Range<Wall>, query: &TotalsQuery, grouper: &TotalsAggregator<'_>) -> bool {
    query.since <= span.start
        && span.end <= query.until
        && grouper.period_start(span.start) == grouper.period_start(Wall(span.end.0 - 1))
}

/// Adds one day to the totals of a query.
pub(crate) fn sum(
    day: &DaySnapshot<'_>,
    query: &TotalsQuery,
    grouper: &mut TotalsAggregator<'_>,
    deadline: Instant,
) -> Result<()> {
    day.tail(|row| {
        // Most queries need few rows of the tail, and summing a row costs more than decoding it.
        if (query.since..query.until).contains(&row.ended()) { add_row(grouper, &row) } else { Ok(()) }
    })?;
    let (cube, is_whole_day) = (cube::find(&ROLLUP_DIMENSION_SETS, query), is_whole(&day.span, query, grouper));
    let mut try_rollup = |slot: u64, span: Range<Wall>| -> Result<bool> {
        let Some(cube) = cube.filter(|_| is_whole(&span, query, grouper)) else { return Ok(false) };
        read(day, cube, slot)?.iter().try_for_each(|(key, measures)| grouper.add(span.start, key, *measures))?;
        Ok(true)
    };
    if try_rollup(QUARTERS_PER_DAY, day.span.clone())? {
        return Ok(());
    }
    let mut uncovered = BTreeSet::new();
    for quarter in 0..QUARTERS_PER_DAY {
        let start = day.span.start.0 + quarter * QUARTER_HOUR_MS;
        let span = Wall(start)..Wall(start + QUARTER_HOUR_MS);
        if span.start < query.until && query.since < span.end && !try_rollup(quarter, span)? {
            uncovered.insert(start / QUARTER_HOUR_MS);
        }
    }
    let summarised = if is_whole_day { summary::sum(day, query, grouper)? } else { 0 };
    if uncovered.is_empty() || summarised == day.state.segments {
        return Ok(());
    }
    sum_rows(day, query, &uncovered, summarised, grouper, deadline)
}

/// Adds the rows from segment `first` on that ended in these quarters, which are counted from 1970.
fn sum_rows(
    day: &DaySnapshot<'_>,
    query: &TotalsQuery,
    quarters: &BTreeSet<u64>,
    first: u32,
    grouper: &mut TotalsAggregator<'_>,
    deadline: Instant,
) -> Result<()> {
    let names = query.only.iter().filter_map(|(dimension, value)| ExactMatchValue::of_fact(*dimension, value));
    let terms: Vec<_> = names.clone().filter_map(ExactMatchValue::term).collect();
    let needed: Vec<_> = names.map(ExactMatchValue::needed).collect();
    for (segment, blocks) in day.candidates(&terms)? {
        if quarters.range(segment.earliest.0 / QUARTER_HOUR_MS..=segment.latest.0 / QUARTER_HOUR_MS).next().is_none() {
            continue;
        }
        if Instant::now() > deadline {
            let advice = "shorten the range, or group and filter by less";
            return Err(Error::Invalid(format!("these totals need too many CDRs to be read; {advice}")));
        }
        for block in blocks.into_iter().filter(|block| block / SEGMENT_BLOCKS >= first) {
            let rows = day.block_with(block, &needed)?;
            let mut wanted = rows.iter().filter(|(_, row)| quarters.contains(&(row.ended().0 / QUARTER_HOUR_MS)));
            wanted.try_for_each(|(_, row)| add_row(grouper, row))?;
        }
    }
    Ok(())
}

fn add_row(grouper: &mut TotalsAggregator<'_>, row: &Cdr) -> Result<()> {
    let ended = row.ended();
    TotalsContribution::of(row).iter().try_for_each(|fact| grouper.add(ended, &fact.key, fact.measures))
}
