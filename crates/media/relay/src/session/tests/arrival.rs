//! Media that does not follow a takeover.

use super::{A, MEDIA_TIMEOUT, STRANGER, at, rtp, to_a, update};
use crate::session::Session;
use crate::{Side, StreamSdpUpdate};

/// The seconds at which missing media is reported, if side A sends these packets and then stops.
fn reports(sequences: impl Iterator<Item = u16>, change: fn(&mut StreamSdpUpdate)) -> Vec<u64> {
    reports_after(A, sequences.map(|sequence| rtp(8, sequence, 7)), change)
}

fn reports_after(source: &str, packets: impl Iterator<Item = Vec<u8>>, change: fn(&mut StreamSdpUpdate)) -> Vec<u64> {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    for side in Side::BOTH {
        let mut update = StreamSdpUpdate { resumes: true, ..update(side) };
        change(&mut update);
        session.handle_update(at(0), update);
    }
    for (ms, packet) in (1..).zip(packets) {
        to_a(&mut session, ms, source, &packet);
    }
    (1..200).filter(|second| session.poll_missing(at(second * 1000)).is_some()).collect()
}

#[test]
fn parties_that_leave_again_are_reported_four_times() {
    assert_eq!(reports(1..3, |_| {}), [2, 6, 16, 44]);
    assert_eq!(reports((0..200).filter(|sequence| sequence / 10 % 2 == 0), |_| {}).len(), 4, "after alternating");
}

#[test]
fn other_silence_is_not_reported() {
    assert!(reports(1..30, |_| {}).is_empty(), "a party has arrived");
    assert!(reports(std::iter::empty(), |_| {}).is_empty(), "no media at all");
    assert!(reports(1..3, |update| update.receives = false).is_empty(), "on hold");
    assert!(reports(1..3, |update| update.resumes = false).is_empty(), "no takeover");
}

#[test]
fn dropped_packet_counts_as_contact_only_from_the_party() {
    let reports = |source| reports_after(source, std::iter::once(vec![0x80]), |_| {}).len();
    assert_eq!([A, STRANGER].map(reports), [4, 0]);
}
