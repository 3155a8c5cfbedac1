//! Summaries: a past day's sums by account and destination together.
//!
//! There are too many such combinations to update a rollup for each segment, or to keep one per quarter of an hour. So
//! a summary is computed from the rows once the day is over, and covers the segments that the day had then.

use crate::day::{DaySnapshot, key};
use crate::engine::DayWriteBatch;
use crate::error::Result;
use crate::{cube, term};
use cdr::{Dimension, GroupKey, GroupTotals, Measures, TotalsAggregator, TotalsQuery};
use kv_store::Change;

/// The combinations of dimensions that have summaries, each with its account first. Part of the stored format.
const DAY_SUMMARY_DIMENSION_SETS: [&[Dimension]; 2] = [
    &[Dimension::Vendor, Dimension::EgressTrunk, Dimension::Destination, Dimension::Currency],
    &[Dimension::Payer, Dimension::IngressTrunk, Dimension::Destination, Dimension::Currency],
];
/// A summary is stored in this many parts, so that a query for one account reads only one.
const DAY_SUMMARY_ACCOUNT_BUCKETS: u8 = 32;

fn part_of(account: &str) -> u8 {
    term::hash(0, account)[0] % DAY_SUMMARY_ACCOUNT_BUCKETS
}

fn part_key(cube: usize, part: u8) -> Vec<u8> {
    key(b'd', (cube as u64) << 8 | u64::from(part))
}

/// Computes the summaries of a day's segments. One with more than [`TotalsAggregator::MAX_GROUPS`] groups is left out.
pub(crate) fn write(day: &DaySnapshot<'_>, batch: &mut DayWriteBatch) -> Result<()> {
    let (since, until) = (day.span.start, day.span.end);
    let queries = DAY_SUMMARY_DIMENSION_SETS.map(|cube| TotalsQuery {
        since,
        until,
        by: cube.to_vec(),
        ..TotalsQuery::default()
    });
    let mut groupers = queries.each_ref().map(|query| TotalsAggregator::new(query).ok());
    for block in day.candidates(&[])?.into_iter().flat_map(|(_, blocks)| blocks) {
        for fact in day.block(block)?.iter().flat_map(|(_, row)| cdr::TotalsContribution::of(row)) {
            for grouper in &mut groupers {
                grouper.take_if(|grouper| grouper.add(since, &fact.key, fact.measures).is_err());
            }
        }
    }
    for (cube, grouper) in groupers.into_iter().enumerate() {
        let Some(grouper) = grouper else {
            batch.extend((0..DAY_SUMMARY_ACCOUNT_BUCKETS).map(|part| Change::Delete(part_key(cube, part))));
            continue;
        };
        let mut parts = vec![Vec::<(GroupKey, Measures)>::new(); DAY_SUMMARY_ACCOUNT_BUCKETS.into()];
        for GroupTotals { key, measures, .. } in grouper.finish().groups {
            parts[usize::from(part_of(key.get(DAY_SUMMARY_DIMENSION_SETS[cube][0])))].push((key, measures));
        }
        for (part, sums) in (0..).zip(parts) {
            batch.push(Change::Put(part_key(cube, part), cube::encode(sums)?));
        }
    }
    Ok(())
}

/// Adds a day's summary to a query that needs the whole day. Returns how many segments it covers: none if no summary
/// has the query's dimensions.
pub(crate) fn sum(day: &DaySnapshot<'_>, query: &TotalsQuery, grouper: &mut TotalsAggregator<'_>) -> Result<u32> {
    let Some(cube) = cube::find(&DAY_SUMMARY_DIMENSION_SETS, query).filter(|_| day.state.summarised > 0) else {
        return Ok(0);
    };
    let wanted = query
        .only
        .iter()
        .find(|(dimension, _)| *dimension == DAY_SUMMARY_DIMENSION_SETS[cube][0])
        .map(|(_, name)| part_of(name));
    for part in wanted.map_or(0..DAY_SUMMARY_ACCOUNT_BUCKETS, |part| part..part + 1) {
        // A summary has all of its parts or none.
        let Some(bytes) = day.get(&part_key(cube, part))? else { return Ok(0) };
        cube::decode(&bytes)?.iter().try_for_each(|(key, measures)| grouper.add(day.span.start, key, *measures))?;
    }
    Ok(day.state.summarised)
}
