//! The controller in virtual time, in front of one CPU with one first-in, first-out queue.

use super::*;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

const T1: Duration = Duration::from_millis(500);
const SECOND: u64 = 1_000_000;
/// Calls per second. A call takes 1,000 µs in all.
const PEAK_CPS: u64 = 1_000;
const INVITE_US: u64 = 400;
/// When a call's answer and its BYE arrive after its admission, and what they cost.
const IN_DIALOG_US: [(u64, u64); 2] = [(50_000, 300), (SECOND, 300)];
const REGISTER_US: u64 = 200;
const REJECTION_US: u64 = 10;

/// Requests per second from one source, during these seconds.
struct Load(FairShareGroup, u64, Range<u64>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    New { load: usize, first_sent: u64 },
    InDialog { cost_us: u64 },
    Stall { cost_us: u64 },
}

#[derive(Default)]
struct Outcome {
    /// For each new request: its load, its arrival in microseconds, and whether it was admitted.
    decisions: Vec<(usize, u64, bool)>,
    /// The longest time from a request's first transmission to its admission.
    longest_setup: Duration,
    /// The load of each deferred transmission.
    deferred: Vec<usize>,
    /// For each in-dialog message: its arrival and its delay, in microseconds.
    delays: Vec<(u64, u64)>,
    controller: OverloadController,
}

impl Outcome {
    fn count(&self, load: usize, seconds: &Range<u64>, is_admitted: bool) -> u64 {
        let fits = |(of, at, was): &&_| *of == load && seconds.contains(&(at / SECOND)) && *was == is_admitted;
        self.decisions.iter().filter(fits).count() as u64
    }

    fn admitted_per_second(&self, load: usize, seconds: Range<u64>) -> u64 {
        self.count(load, &seconds, true) / (seconds.end - seconds.start)
    }

    fn rejected(&self, load: usize, seconds: Range<u64>) -> u64 {
        self.count(load, &seconds, false)
    }

    fn longest_delay(&self, seconds: Range<u64>) -> Duration {
        let delays = self.delays.iter().filter(|(at, _)| seconds.contains(&(at / SECOND)));
        Duration::from_micros(delays.map(|(_, delay)| *delay).max().unwrap())
    }
}

fn trunk(name: &str) -> FairShareGroup {
    FairShareGroup::Trunk(name.into())
}

/// Runs `loads` over UDP, with `stalls` given as start and length in milliseconds.
fn run(loads: &[Load], stalls: &[(u64, u64)]) -> Outcome {
    run_over(true, loads, stalls)
}

fn run_over(is_retransmitted: bool, loads: &[Load], stalls: &[(u64, u64)]) -> Outcome {
    let mut queue = BinaryHeap::new();
    for (load, Load(_, rate, seconds)) in loads.iter().enumerate() {
        let arrivals = (seconds.start * rate..seconds.end * rate).map(|nth| nth * SECOND / rate);
        queue.extend(arrivals.map(|at| Reverse((at, Work::New { load, first_sent: at }))));
    }
    queue.extend(stalls.iter().map(|(at, ms)| Reverse((at * 1_000, Work::Stall { cost_us: ms * 1_000 }))));
    let (mut now, mut outcome) = (0, Outcome::default());
    while let Some(Reverse((at, work))) = queue.pop() {
        now = at.max(now);
        now += match work {
            Work::Stall { cost_us } => cost_us,
            Work::InDialog { cost_us } => {
                outcome.delays.push((at, now - at));
                cost_us
            }
            Work::New { load, first_sent } => {
                let source = &loads[load].0;
                let delay = Duration::from_micros(now - at);
                let request =
                    AdmissionRequest { source: source.clone(), delay, needs_challenge: false, is_retransmitted };
                let decision = outcome.controller.decide(Instant::from_micros(now), request);
                let is_admitted = decision == AdmissionDecision::Admit;
                if decision == AdmissionDecision::Defer {
                    // The interval starts at T1 and doubles.
                    queue.push(Reverse((2 * at - first_sent + SECOND / 2, work)));
                    outcome.deferred.push(load);
                } else {
                    outcome.decisions.push((load, at, is_admitted));
                }
                if is_admitted {
                    outcome.longest_setup = outcome.longest_setup.max(Duration::from_micros(now - first_sent));
                }
                if !is_admitted {
                    REJECTION_US
                } else if *source == FairShareGroup::Registrations {
                    REGISTER_US
                } else {
                    let later = |(after, cost_us)| Reverse((now + after, Work::InDialog { cost_us }));
                    queue.extend(IN_DIALOG_US.map(later));
                    INVITE_US
                }
            }
        };
    }
    outcome
}

#[test]
fn throughput_holds_at_two_five_and_ten_times_the_peak() {
    for (times, percent) in [(2, 95), (5, 90), (10, 85)] {
        let outcome = run(&[Load(trunk("a"), times * PEAK_CPS, 0..15)], &[]);
        let admitted = outcome.admitted_per_second(0, 5..15);
        assert!(admitted * 100 >= percent * PEAK_CPS, "{admitted} calls per second at {times} times the peak");
        let delay = outcome.longest_delay(5..15);
        assert!(delay < T1 / 2, "in-dialog messages waited {delay:?} at {times} times the peak");
    }
}

#[test]
fn the_start_of_a_flood_makes_no_other_call_retransmit() {
    for times in [2, 5, 10] {
        let outcome = run(&[Load(trunk("flood"), times * PEAK_CPS, 2..10), Load(trunk("b"), 100, 0..10)], &[]);
        let delay = outcome.longest_delay(0..10);
        assert!(delay < T1, "in-dialog messages waited {delay:?} at {times} times the peak");
        assert!(outcome.rejected(0, 2..4) > 0, "deferring keeps overload control from starting");
        assert!(!outcome.deferred.contains(&1));
    }
}

#[test]
fn requests_over_tcp_are_rejected_but_never_deferred() {
    let outcome = run_over(false, &[Load(trunk("a"), 10 * PEAK_CPS, 0..15)], &[]);
    assert_eq!(outcome.deferred, [0; 0]);
    assert!(outcome.admitted_per_second(0, 5..15) * 100 >= 85 * PEAK_CPS);
}

#[test]
fn rejection_ends_with_the_overload() {
    let outcome = run(&[Load(trunk("a"), 10 * PEAK_CPS, 0..5), Load(trunk("a"), PEAK_CPS / 2, 5..10)], &[]);
    assert!(outcome.rejected(0, 0..5) > 30 * PEAK_CPS);
    assert_eq!(outcome.rejected(1, 6..10), 0);
    assert!(!outcome.controller.is_engaged());
    assert_eq!(outcome.controller.level(), 0.0);
}

#[test]
fn the_level_is_the_share_of_rejected_calls() {
    let controller = run(&[Load(trunk("a"), 4 * PEAK_CPS, 0..10), Load(trunk("b"), 1, 0..10)], &[]).controller;
    assert!((0.7..0.8).contains(&controller.level()), "{}", controller.level());
    assert_eq!(controller.heaviest(), Some(&trunk("a")));
}

#[test]
fn a_flood_from_one_trunk_spares_the_others() {
    let loads = [
        Load(trunk("flood"), 10 * PEAK_CPS, 2..20),
        Load(trunk("b"), 200, 0..20),
        Load(FairShareGroup::Unidentified, 100, 0..20),
    ];
    let outcome = run(&loads, &[]);
    assert_eq!([1, 2].map(|load| outcome.rejected(load, 0..20)), [0, 0]);
    assert!(outcome.admitted_per_second(0, 5..20) > 550, "the flooding trunk gets the rest");
}

#[test]
fn trunks_above_their_share_get_equal_shares() {
    let outcome = run(&[Load(trunk("a"), 3 * PEAK_CPS, 0..20), Load(trunk("b"), PEAK_CPS, 0..20)], &[]);
    let shares = [0, 1].map(|load| outcome.admitted_per_second(load, 5..20));
    assert!(shares.iter().all(|share| (400..600).contains(share)), "{shares:?}");
}

#[test]
fn small_trunks_are_limited_too_if_rejecting_the_flood_is_not_enough() {
    let mut loads = vec![Load(trunk("flood"), 10 * PEAK_CPS, 0..15)];
    loads.extend((0..30).map(|nth| Load(trunk(&nth.to_string()), PEAK_CPS / 15, 0..15)));
    let delay = run(&loads, &[]).longest_delay(10..15);
    assert!(delay < T1 / 2, "{delay:?}");
}

#[test]
fn a_registration_storm_yields_to_calls() {
    let outcome =
        run(&[Load(trunk("a"), PEAK_CPS / 2, 0..15), Load(FairShareGroup::Registrations, 10_000, 2..15)], &[]);
    assert_eq!(outcome.rejected(0, 0..15), 0);
    assert!(outcome.admitted_per_second(1, 5..15) > 2_000, "registrations get the rest");
}

#[test]
fn a_flood_of_calls_does_not_starve_registrations() {
    let outcome = run(&[Load(trunk("a"), 10 * PEAK_CPS, 0..15), Load(FairShareGroup::Registrations, 100, 0..15)], &[]);
    assert_eq!(outcome.rejected(1, 6..15), 0);
}

#[test]
fn stalls_reject_nothing() {
    let every_second: Vec<_> = (1..10).map(|second| (second * 1_000, 300)).collect();
    for (rate, stalls) in [(800, vec![(2_000, 900)]), (500, vec![(2_000, 2_000)]), (300, every_second)] {
        let outcome = run(&[Load(trunk("a"), rate, 0..15)], &stalls);
        assert!(outcome.longest_delay(0..15) > OVERLOAD_ONSET_QUEUE_DELAY);
        assert_eq!(outcome.rejected(0, 0..15), 0, "{rate} calls per second, stalls {stalls:?}");
        assert!(outcome.longest_setup < Duration::from_secs(4), "{:?}, stalls {stalls:?}", outcome.longest_setup);
    }
}

#[test]
fn a_starved_node_with_few_calls_rejects_none() {
    let stalls: Vec<_> = (0..100).map(|nth| (nth * 100, 110)).collect();
    let outcome = run(&[Load(trunk("a"), 20, 0..10)], &stalls);
    assert!(outcome.longest_delay(0..10) > T1);
    assert_eq!((outcome.rejected(0, 0..10), outcome.deferred.len()), (0, 0));
}

#[test]
fn only_a_source_that_is_being_rejected_has_an_outage() {
    for (end, losing) in [(10, vec![trunk("flood")]), (15, vec![])] {
        let outcome = run(&[Load(trunk("flood"), 3 * PEAK_CPS, 0..10), Load(trunk("office"), 20, 0..end)], &[]);
        assert_eq!(outcome.controller.losing().cloned().collect::<Vec<_>>(), losing);
    }
}
