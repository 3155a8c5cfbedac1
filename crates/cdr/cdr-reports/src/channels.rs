//! How many channels an account uses and needs: concurrent calls, refused calls, and Erlang B for the busy hour.

use crate::calls::fold;
use crate::range::TimeRange;
use cdr::{Cdr, Column, Error, Filter, Period, Store};
use primitives::clock::Wall;
use std::collections::BTreeMap;

/// The share of the busy hour's calls that may find no free channel.
const BLOCKING_PROBABILITY: f64 = 0.01;
const HOUR_MS: u64 = 3_600_000;
/// The busy hour begins at a quarter of an hour, as do the periods of every time zone.
const QUARTER_HOUR_MS: u64 = HOUR_MS / 4;
/// The longest call with its setup. CDRs are stored by their end, so this much is read beyond the range.
const MAX_CALL_MS: u64 = 4 * HOUR_MS + QUARTER_HOUR_MS;

/// The use of channels in one period.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ChannelUsageRow {
    /// The name of the period, in local time.
    pub period: Option<String>,
    /// The calls that began, including the refused ones.
    pub calls: u64,
    /// The calls for which the account, its trunk or its user had no free channel.
    pub refused: u64,
    /// The most concurrent calls.
    pub peak: u64,
    /// The start of the hour with the most offered traffic, in local time with its UTC offset.
    pub busy_hour: Option<String>,
    /// The traffic offered in that hour. A refused call counts with the average holding time.
    pub erlangs: f64,
}

impl ChannelUsageRow {
    /// The fewest channels that refuse at most 1 % of the busy hour's calls, by Erlang B.
    #[must_use]
    pub fn channels_needed(&self) -> u64 {
        let (mut channels, mut blocking) = (0, 1.0);
        while self.erlangs > 0.0 && blocking > BLOCKING_PROBABILITY {
            channels += 1;
            blocking = self.erlangs * blocking / (channels as f64 + self.erlangs * blocking);
        }
        channels
    }
}

/// Like an account's channel limit, this counts a call once from its INVITE to its end, however many legs it has.
#[derive(Default)]
struct Call {
    held: Option<(u64, u64)>,
    refused_at: Option<u64>,
    is_connected: bool,
}

impl Call {
    fn add(&mut self, account: &str, row: &Cdr) {
        let is = |column| row.get(column) == account;
        let end = row.ended().0;
        let start = row.time(Column::Started).map_or(end, |it| it.0.clamp(end.saturating_sub(MAX_CALL_MS), end));
        let is_refused = match row.get(Column::Reason) {
            "no channel free" => is(Column::IngressAccount),
            "no channel free on the carrier's trunk" => is(Column::EgressAccount),
            "account limit reached" => row.incoming_did(account).is_some(),
            _ => false,
        };
        if is_refused {
            self.refused_at = Some(start);
        } else {
            self.held = Some(self.held.map_or((start, end), |(first, last)| (first.min(start), last.max(end))));
            self.is_connected |= row.is_answered() && is(Column::EgressAccount) && row.service().is_none();
        }
    }
}

#[derive(Clone, Copy, Default)]
struct QuarterHourChannelUsage {
    calls: u64,
    refused: u64,
    peak: u64,
    held_ms: u64,
}

/// The periods that have calls, and the whole range. With `trunk`, only the account's calls on that trunk count.
///
/// # Errors
/// The store failed, or there are too many calls.
pub fn report(
    store: &dyn Store,
    (account, trunk): (&str, Option<String>),
    range: &TimeRange,
    period: Option<Period>,
) -> Result<(Vec<ChannelUsageRow>, ChannelUsageRow), Error> {
    let (since, until) = (Some(range.since), Some(Wall(range.until.0 + MAX_CALL_MS)));
    let filter = Filter { since, until, account: Some(account.to_owned()), trunk, ..Filter::default() };
    let (mut quarters, mut edges) = (BTreeMap::<u64, QuarterHourChannelUsage>::new(), Vec::new());
    let (within, mut carried, mut carried_ms) = (range.since.0..range.until.0, 0_u64, 0_u64);
    let finish = |call: Call| {
        if let Some(start) = call.held.map(|(start, _)| start).or(call.refused_at).filter(|it| within.contains(it)) {
            let quarter = quarters.entry(start / QUARTER_HOUR_MS).or_default();
            quarter.calls += 1;
            quarter.refused += u64::from(call.refused_at.is_some() && !call.is_connected);
        }
        if let Some((start, end)) = call.held.filter(|(start, end)| start < end && *start < within.end) {
            (carried, carried_ms) = (carried + 1, carried_ms + end - start);
            edges.extend([(start.max(within.start), 1), (end.min(within.end), -1)]);
        }
    };
    fold(store, filter, |call: &mut Call, row| call.add(account, row), finish)?;
    add_occupancy(edges, &mut quarters);
    let (quarters, holding_ms) = (Vec::from_iter(quarters), carried_ms.checked_div(carried).unwrap_or(0));
    let start = |(index, _): &(u64, QuarterHourChannelUsage)| range.start_of(period, Wall(index * QUARTER_HOUR_MS));
    let rows = quarters.chunk_by(|one, next| start(one) == start(next)).map(|some| ChannelUsageRow {
        period: period.zip(start(&some[0])).and_then(|(period, start)| range.label(period, start)),
        ..summarise(some, holding_ms, range)
    });
    Ok((rows.collect(), summarise(&quarters, holding_ms, range)))
}

/// Adds the peaks and the channel time, from the times at which the number of calls changes by one.
fn add_occupancy(mut edges: Vec<(u64, i64)>, quarters: &mut BTreeMap<u64, QuarterHourChannelUsage>) {
    edges.sort_unstable();
    let (mut level, mut at) = (0_i64, 0);
    for (time, step) in edges {
        while level > 0 && at < time {
            let (index, calls) = (at / QUARTER_HOUR_MS, level.unsigned_abs());
            let (quarter, end) = (quarters.entry(index).or_default(), time.min((index + 1) * QUARTER_HOUR_MS));
            quarter.peak = quarter.peak.max(calls);
            quarter.held_ms += calls * (end - at);
            at = end;
        }
        (level, at) = (level + step, time);
    }
}

fn summarise(quarters: &[(u64, QuarterHourChannelUsage)], holding_ms: u64, range: &TimeRange) -> ChannelUsageRow {
    let hours = quarters.iter().enumerate().map(|(at, (first, _))| {
        let hour = quarters[at..].iter().take_while(|(index, _)| *index < first + 4);
        (hour.map(|(_, it)| it.held_ms + it.refused * holding_ms).sum::<u64>(), *first)
    });
    let busiest = hours.max();
    ChannelUsageRow {
        period: None,
        calls: quarters.iter().map(|(_, it)| it.calls).sum(),
        refused: quarters.iter().map(|(_, it)| it.refused).sum(),
        peak: quarters.iter().map(|(_, it)| it.peak).max().unwrap_or(0),
        busy_hour: busiest.and_then(|(_, first)| range.label(Period::Hour, Wall(first * QUARTER_HOUR_MS))),
        erlangs: busiest.map_or(0.0, |(offered_ms, _)| offered_ms as f64 / HOUR_MS as f64),
    }
}
