//! Known outages, in seconds of virtual time, and the figures that come back.

use super::*;
use ServiceCondition::{CallsFailed, GatewaysDown, InService, NotMeasured, SwitchDown};
use primitives::clock::{Instant, Now, Wall};

fn at(second: u64) -> Wall {
    Wall(second * 1_000)
}

fn clocks(mono: u64, wall: u64) -> Now {
    Now { mono: Instant::from_micros(mono * 1_000_000), wall: at(wall) }
}

fn alpha() -> Subject {
    Subject::Trunk("alpha".into())
}

fn span(subject: Subject, condition: ServiceCondition, since: u64, until: u64) -> Span {
    Span { subject, condition, since: at(since), until: Some(at(until)) }
}

fn served(since: u64, until: u64) -> Span {
    span(Subject::Cluster, InService, since, until)
}

#[test]
fn the_cluster_is_down_only_while_no_node_serves() {
    let (mut drained, mut frozen, mut spans) = (NodeUptime::default(), NodeUptime::default(), Vec::new());
    for second in 1_000..=2_000 {
        spans.extend(drained.tick(clocks(second, second), !(1_101..1_500).contains(&second), true));
        if !(1_401..1_700).contains(&second) {
            spans.extend(frozen.tick(clocks(second, second), true, true));
        }
    }
    let timeline = OutageTimeline::new(spans.into_iter().chain(drained.current()).chain(frozen.current()), at(2_000));
    let outages: Vec<_> = timeline.outages(at(0)..at(9_000)).cloned().collect();
    assert_eq!(outages, [span(Subject::Cluster, SwitchDown, 1_400, 1_500)]);
    let percent = |since, until| timeline.service_time(&[alpha()], at(since)..at(until)).percent();
    assert_eq!([percent(0, 9_000), percent(1_450, 1_650), percent(0, 1_000)], [Some(90.0), Some(75.0), None]);
}

#[test]
fn a_node_that_fails_after_the_first_tick_of_a_new_cluster_leaves_no_gap() {
    let began = |since, until| span(Subject::Cluster, ServiceCondition::Resumed, since, until);
    let gaps = |next| OutageTimeline::new([began(100, 100), next], at(200)).outages(at(0)..at(200)).count();
    assert_eq!(gaps(began(101, 200)), 0, "another node began to measure");
    assert_eq!(gaps(served(101, 200)), 1, "the only node restarted");
}

#[test]
fn a_node_that_starts_just_before_all_fail_does_not_split_the_outage() {
    let gaps = |between| {
        let timeline = OutageTimeline::new([served(0, 100), between, served(150, 200)], at(200));
        Vec::from_iter(timeline.outages(at(0)..at(200)).cloned())
    };
    let down = |since, until| span(Subject::Cluster, SwitchDown, since, until);
    assert_eq!(gaps(served(102, 102)), [down(100, 150)]);
    assert_eq!(gaps(served(102, 110)), [down(100, 102), down(110, 150)]);
}

#[test]
fn a_node_is_in_service_between_ticks_unless_it_stalls() {
    let mut uptime = NodeUptime::default();
    uptime.tick(clocks(100, 100), true, true);
    let spans = [101, 200].map(|second| uptime.until(clocks(second, second).mono));
    assert_eq!(spans, [Some(served(100, 101)), Some(served(100, 100))]);
}

#[test]
fn overlapping_outages_count_once_and_an_open_one_lasts_until_now() {
    let mut log = SpanLog::from_iter([served(0, 250), served(400, 1_000), span(alpha(), CallsFailed, 190, 210)]);
    for (second, is_down, changes) in [(200, true, 1), (220, true, 0), (300, false, 1), (900, true, 1)] {
        let spans = log.transitions(is_down.then(|| (alpha(), GatewaysDown)).into_iter().collect(), at(second));
        assert_eq!(log.apply(&SpanLogChange { spans, expire: None }).len(), changes);
    }
    // A late copy of the first report must not open the outage again.
    log.insert(&Span { until: None, ..span(alpha(), GatewaysDown, 200, 0) });
    let timeline = OutageTimeline::new(log.spans(), at(1_000));
    let time = timeline.service_time(&[alpha()], at(0)..at(5_000));
    assert_eq!(time, ServiceTime { measured_ms: 1_000_000, down_ms: 310_000, outages: 2 });
    assert_eq!(timeline.outages(at(0)..at(200)).collect::<Vec<_>>(), [&span(alpha(), GatewaysDown, 190, 300)]);
    assert_eq!(ServiceTime { down_ms: 1, ..time }.percent(), Some(99.999));
}

#[test]
fn a_node_records_its_time_in_service_when_another_starts() {
    let mut log = SpanLog::from_iter([served(0, 100), served(9_000, 9_001)]);
    assert!(!log.lacks(&served(0, 300), 600_000) && log.lacks(&served(0, 700), 600_000));
    log.insert(&served(299, 299));
    assert!(log.lacks(&served(0, 300), 600_000));
    log.insert(&served(0, 300));
    assert!(!log.lacks(&served(0, 301), 600_000));
}

#[test]
fn only_a_run_of_failures_is_an_outage() {
    let mut failures = FailedCallTracker::default();
    for call in 0..100 {
        assert_eq!(failures.fail(alpha(), CallsFailed, None, Wall(call)), None);
        if call % 9 == 0 {
            failures.succeed(alpha(), CallsFailed);
        }
    }
    let found = [100, 2_000, 2_030, 2_060].map(|second| failures.fail(alpha(), CallsFailed, Some(second), at(second)));
    let outage = Span { until: Some(Wall(2_060_001)), ..span(alpha(), CallsFailed, 2_000, 0) };
    assert_eq!(found, [None, None, None, Some(outage)]);
    assert!(failures.expire(at(2_100)) && !failures.expire(at(4_000)));
}

#[test]
fn a_flapping_trunk_keeps_its_longest_outages_until_they_expire() {
    let long = span(alpha(), GatewaysDown, 0, 50);
    let mut log = SpanLog::from_iter([long.clone(), served(0, 9_000)]);
    let spans = (100..1_200).map(|it| span(alpha(), CallsFailed, 2 * it, 2 * it + 1)).collect();
    log.apply(&SpanLogChange { spans, expire: None });
    assert_eq!((log.of(&alpha()).count(), log.get(&long)), (1_000, Some(long)));
    assert_eq!(log.apply(&SpanLogChange { spans: Vec::new(), expire: Some(at(5_000)) }).len(), 1_000);
    assert_eq!(log.spans().collect::<Vec<_>>(), [served(0, 9_000)]);
}

#[test]
fn a_restore_and_a_clock_step_are_not_measured_but_a_later_outage_is() {
    let (mut node, mut spans) = (NodeUptime::default(), vec![served(0, 100), span(alpha(), GatewaysDown, 90, 1_020)]);
    // The backup arrives in second 10. The clock is set forward in second 101, and a little back in second 150.
    for second in 0..=316 {
        let wall = second + 1_000 + 3_600 * u64::from(second > 100) - 5 * u64::from(second >= 150);
        spans.extend(node.tick(clocks(second, wall), second >= 10 && !(201..240).contains(&second), second >= 10));
    }
    let timeline = OutageTimeline::new(spans.into_iter().chain(node.current()), at(4_911));
    let gaps = [(NotMeasured, 100, 1_010), (NotMeasured, 1_100, 4_701), (SwitchDown, 4_795, 4_835)];
    let listed: Vec<_> = timeline.outages(at(0)..at(9_000)).filter(|it| it.subject != alpha()).cloned().collect();
    assert_eq!(listed, gaps.map(|(condition, since, until)| span(Subject::Cluster, condition, since, until)));
    let time = timeline.service_time(&[alpha()], at(0)..at(9_000));
    assert_eq!((time.measured_ms, time.down_ms), (400_000, 60_000));
}

#[test]
fn redialling_one_rejected_number_is_no_outage() {
    for (rejected, is_outage) in [(Some(1), false), (None, true)] {
        let mut failures = FailedCallTracker::default();
        let mut seconds = [0, 8, 16].into_iter().chain((1..30).map(|minute| minute * 60));
        assert_eq!(seconds.any(|it| failures.fail(alpha(), CallsFailed, rejected, at(it)).is_some()), is_outage);
    }
}
