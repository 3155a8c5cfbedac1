//! Media that does not follow a takeover.

use super::{A, SILENCE, at, rtp, to_a, update};
use crate::session::Session;
use crate::{Side, Update};

/// The seconds at which missing media is reported, if side A sends these packets and then stops.
fn reports(sequences: impl Iterator<Item = u16>, change: fn(&mut Update)) -> Vec<u64> {
    let mut session = Session::new(at(0), 1, SILENCE);
    for side in Side::BOTH {
        let mut update = Update { resumes: true, ..update(side) };
        change(&mut update);
        session.handle_update(at(0), update);
    }
    for sequence in sequences {
        to_a(&mut session, sequence.into(), A, &rtp(8, sequence, 7));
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
