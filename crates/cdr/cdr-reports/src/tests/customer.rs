//! A customer's known calls and load, and the figures that come back.

use crate::incoming::IncomingCallsGrouping;
use crate::{TimeRange, TimeRangeInput, channels, incoming};
use cdr::Column::{self, *};
use cdr::{Cdr, MemoryStore, Period, Sink as _};
use jiff::Timestamp;
use primitives::clock::Wall;

const ANSWERED: (Column, &str) = (Answered, "1970-01-01T00:00:00Z");
const EARLIER: (Column, &str) = (Final, "false");

/// A row of a call to acme's DID, between two minutes of the first day of 1970.
fn row(call: &str, minutes: [i64; 2], more: &[(Column, &str)]) -> Cdr {
    let [started, ended] = minutes.map(|minute| Timestamp::from_second(minute * 60).unwrap().to_string());
    let usual = [(Final, "true"), (Did, "+1"), (DidAccount, "acme"), (EgressAccount, "acme")];
    Cdr::default().with(&usual).with(&[(CallId, call), (Started, &started), (Ended, &ended)]).with(more)
}

fn store(rows: Vec<Cdr>) -> MemoryStore {
    let rows: Vec<Cdr> = rows.iter().enumerate().map(|(id, row)| row.with(&[(Id, &id.to_string())])).collect();
    let mut store = MemoryStore::default();
    store.write(&rows).unwrap();
    store
}

fn day() -> TimeRange {
    TimeRangeInput::default().resolve("UTC", Wall(0)).unwrap()
}

#[test]
fn each_incoming_call_counts_once_and_is_missed_unless_a_party_answers() {
    let store = store(vec![
        row("group", [0, 1], &[EARLIER, (EgressUser, "bob")]),
        row("group", [0, 9], &[ANSWERED, (EgressUser, "ann"), (DurationMs, "480000")]),
        row("menu", [10, 11], &[ANSWERED, (EgressTrunk, "menu:main")]),
        row("menu", [10, 11], &[EARLIER, (EgressUser, "ann")]),
        row("menu", [10, 11], &[EARLIER, (EgressUser, "bob")]),
        row("rejected", [20, 20], &[(Did, "+2"), (EgressAccount, "")]),
        row("late", [21, 22], &[(Did, "+2"), (EgressAccount, "telco")]),
        row("late", [21, 22], &[EARLIER, ANSWERED, (Did, "+2"), (Reason, "answered too late")]),
        row("forwarded", [30, 31], &[ANSWERED, (Did, "+2"), (EgressAccount, "rival"), (EgressUser, "eve")]),
        row("colleague", [40, 41], &[(IngressAccount, "acme"), (EgressUser, "bob")]),
    ]);
    let counts = |did: bool| -> Vec<String> {
        let (rows, total) =
            incoming::report(&store, "acme", &day(), IncomingCallsGrouping { did, user: !did, period: None }).unwrap();
        assert_eq!((total.answered, total.missed, total.talk_ms), (2, 3, 480_000));
        rows.into_iter()
            .map(|row| format!("{} {} {}", row.did.or(row.user).unwrap(), row.answered, row.missed))
            .collect()
    };
    assert_eq!(counts(true), ["+1 1 1", "+2 1 2"]);
    assert_eq!(counts(false), [" 1 2", "ann 1 1", "bob 0 1"]);
}

#[test]
fn a_known_load_gives_its_peak_busy_hour_and_channels() {
    // Eight channels carry six-minute calls back to back from 09:30 to 10:30, and 20 more calls are refused.
    let mut rows = Vec::new();
    for call in 0..80 {
        let (id, start) = (call.to_string(), 570 + call / 8 * 6);
        rows.extend([row(&id, [start, start + 1], &[EARLIER]), row(&id, [start, start + 6], &[ANSWERED])]);
    }
    rows.extend((0..20).map(|call| row(&format!("r{call}"), [600, 600], &[(Reason, "account limit reached")])));
    let carrier_is_full = [(Reason, "no channel free on the carrier's trunk"), (EgressAccount, "telco")];
    rows.extend([row("carrier", [600, 600], &carrier_is_full), row("midnight", [1_437, 1_443], &[ANSWERED])]);
    let (hours, total) = channels::report(&store(rows), ("acme", None), &day(), Some(Period::Hour)).unwrap();
    assert_eq!((total.calls, total.peak, total.refused, total.erlangs), (102, 8, 20, 10.0));
    assert_eq!((total.busy_hour.as_deref(), total.channels_needed()), (Some("1970-01-01T09:30+00:00"), 18));
    assert_eq!(hours.iter().map(|it| (it.peak, it.erlangs)).collect::<Vec<_>>(), [(8, 4.0), (8, 6.0), (1, 0.05)]);
}

#[test]
fn channels_follow_the_erlang_b_table_for_one_percent() {
    let needed =
        |erlangs| channels::ChannelUsageRow { erlangs, ..channels::ChannelUsageRow::default() }.channels_needed();
    assert_eq!([0.0, 4.46, 4.47, 20.3, 20.4, 84.0, 84.1].map(needed), [0, 10, 11, 30, 31, 100, 101]);
}
