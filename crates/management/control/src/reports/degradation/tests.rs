use super::*;
use api::show_time;
use cdr::{MemoryStore, Sink as _};
use std::ops::Range;

/// Ten minutes into a quarter of an hour.
const NOW: Wall = Wall(2_000_000 * QUARTER_HOUR_MS + 600_000);

const ANSWERED: &[(Column, &str)] = &[(Column::Answered, "2027-01-01T00:00:00.000Z"), (Column::Mos, "4.3")];
const NOISY: &[(Column, &str)] = &[(Column::Answered, "2027-01-01T00:00:00.000Z"), (Column::Mos, "2.9")];
const BUSY: &[(Column, &str)] = &[(Column::SipCode, "486"), (Column::Q850, "17")];
const NO_ROUTE: &[(Column, &str)] = &[(Column::SipCode, "404"), (Column::Q850, "3"), (Column::Reason, "no route")];

type Ending = &'static [(Column, &'static str)];

fn ago(seconds: u64) -> Wall {
    Wall(NOW.0 - seconds * 1_000)
}

/// A call of `acme` every `step` seconds in a range of ages. `ending` gets each call's age in seconds.
fn store(ages: Range<u64>, step: usize, ending: impl Fn(u64) -> Ending) -> MemoryStore {
    let call = |age: u64| {
        let (id, ended) = (age.to_string(), show_time(ago(age)));
        let columns = [(Column::Id, &*id), (Column::Ended, &ended), (Column::Final, "true"), (Column::Payer, "acme")];
        Cdr::default().with(&[&columns[..], ending(age)].concat())
    };
    let mut store = MemoryStore::default();
    store.write(&ages.step_by(step).map(call).collect::<Vec<_>>()).unwrap();
    store
}

fn found(store: &MemoryStore) -> Vec<Degradation> {
    CallQualitySurvey::take(store, NOW, None).unwrap().degradations
}

#[test]
fn a_small_customer_is_reported_from_its_first_failed_call_with_the_cause() {
    let [one] = &found(&store(60..10_000, 60, |age| if age <= 420 { NO_ROUTE } else { ANSWERED }))[..] else {
        panic!()
    };
    assert_eq!(
        (one.symptom, one.since, one.is_exact, one.until),
        (DegradationSymptom::Failures, Some(ago(420)), true, None)
    );
    assert_eq!((one.calls, one.value, one.usual), (7, 0.0, Some(100.0)));
    assert_eq!(one.cause, Some((404, "no route".to_owned())));
}

#[test]
fn a_busy_customer_is_dated_to_the_minute_from_rollups() {
    for onset in [450, 1_000] {
        let [one] = &found(&store(1..5_400, 2, |age| if age <= onset { NO_ROUTE } else { ANSWERED }))[..] else {
            panic!("{onset}")
        };
        assert!(!one.is_exact && one.since.unwrap().0.abs_diff(ago(onset).0) < 60_000, "{onset}: {one:?}");
    }
}

#[test]
fn a_customer_whose_calls_to_one_destination_fail_is_explained_by_that_destination() {
    const FAILING: Ending = &[(Column::Destination, "Nigeria"), (Column::SipCode, "503"), (Column::Q850, "41")];
    let found = found(&store(30..10_000, 30, |age| if age <= 1_200 && age % 60 == 0 { FAILING } else { ANSWERED }));
    let due_to = |name| found.iter().find(|one| one.subject.name == name).unwrap().due_to.clone().map(|it| it.name);
    assert_eq!([due_to("acme"), due_to("Nigeria")], [Some("Nigeria".to_owned()), None]);
}

#[test]
fn a_period_that_is_over_has_an_end() {
    let noisy = store(30..10_000, 30, |age| if (900..=1_800).contains(&age) { NOISY } else { ANSWERED });
    let [one] = &found(&noisy)[..] else { panic!() };
    assert_eq!((one.symptom, one.since, one.until), (DegradationSymptom::PoorAudio, Some(ago(1_800)), Some(ago(900))));
}

#[test]
fn a_steady_customer_that_stops_is_quiet_since_its_last_call() {
    let [one] = &found(&store(1_600..10_000, 30, |_| ANSWERED))[..] else { panic!() };
    assert_eq!((one.symptom, one.since, one.usual), (DegradationSymptom::Quiet, Some(ago(1_600)), Some(120.0)));
}

#[test]
fn a_low_asr_and_scattered_failures_are_not_reported_if_they_are_usual() {
    let dialler = |age: u64| match age.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 60 {
        0..2 => NO_ROUTE,
        2..5 => ANSWERED,
        _ => BUSY,
    };
    assert_eq!(found(&store(1..10_000, 7, dialler)), []);
}

#[test]
fn a_survey_that_reuses_the_previous_one_counts_each_call_once() {
    let first = CallQualitySurvey::take(&store(300..10_000, 60, |_| ANSWERED), ago(200), None).unwrap();
    let later = store(60..10_000, 60, |_| ANSWERED);
    let [reused, fresh] = [Some(&first), None].map(|previous| CallQualitySurvey::take(&later, NOW, previous).unwrap());
    assert_eq!((reused.total, reused.trends), (fresh.total, fresh.trends));
}
