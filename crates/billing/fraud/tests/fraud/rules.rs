//! Each limit, detector and action, at both sides of its threshold.

use crate::world::{DAY, HOUR, World};
use fraud::{ActionStamp, ChangeOutcome, IncidentAndHistoryStore, LegEvent, StoreChange};
use schema::FraudAction;
use std::time::Duration;

const BLOCK_ACTIONS: &str = "actions = ['block']";
const NONE: [&str; 0] = [];
const CUBA: &str = "5352000000";
const SATELLITE: &str = "8821300000";
const INDIA: &str = "919800000000";

fn limited(limit: &str) -> World {
    World::new(&[("a", &format!("{BLOCK_ACTIONS}\nlimits = [{{ {limit} }}]"))])
}

fn place(world: &mut World, calls: u64, number: &str, seconds: u64) {
    (0..calls).for_each(|_| world.call("a", number, seconds));
}

fn undo(world: &mut World, action: FraudAction) {
    let stamp = ActionStamp { at: world.now().wall, by: Some("noc".into()) };
    assert_eq!(world.store.apply(&StoreChange::Undo { id: 1, action, stamp }).0, ChangeOutcome::Done);
}

/// An account that has had three parallel calls to Cuba from 10:00 to 11:00 every day for three weeks.
fn established() -> World {
    let mut world = World::new(&[("a", &format!("{BLOCK_ACTIONS}\nignore = ['new_account']"))]);
    for _ in 0..21 {
        world.step(10 * HOUR);
        place(&mut world, 3, CUBA, HOUR);
        world.run(2 * HOUR);
        world.step(12 * HOUR);
    }
    world
}

#[test]
fn ordinary_legs_are_not_counted() {
    let world = limited("group = 'india', calls = 1");
    assert!(world.leg("a", "442071230000").is_none() && world.leg("a", "4930123456").is_none());
    assert!([INDIA, CUBA, "449012345678"].iter().all(|number| world.leg("a", number).is_some()));
}

#[test]
fn each_limit_triggers_on_the_sum_of_all_nodes_while_the_calls_are_up() {
    // Six calls to India at 0.03 per minute: each limit is reached after this many seconds, and exceeded one later.
    for (limit, seconds) in [("minutes = 12", 120), ("spend = '0.09'", 30), ("calls = 5", 0), ("channels = 5", 0)] {
        let mut world = limited(&format!("group = 'international', {limit}"));
        place(&mut world, 6, INDIA, HOUR);
        (0..seconds).for_each(|_| world.step(1));
        assert_eq!(world.open(), NONE, "{limit}");
        world.step(1);
        assert_eq!(world.open(), ["limit"], "{limit}");
        assert!(world.is_blocked("a", "4930123456") && world.is_blocked("a", "18765550100"));
        assert!(!world.is_blocked("a", "442071230000"));
    }
}

#[test]
fn calls_leave_the_window_of_a_limit() {
    for (per, open) in [("hour", 0), ("day", 1)] {
        let mut world = limited(&format!("group = 'india', per = '{per}', calls = 5"));
        for _ in 0..2 {
            place(&mut world, 5, INDIA, 0);
            world.run(HOUR + 120);
        }
        assert_eq!(world.open().len(), open, "{per}");
    }
}

#[test]
fn failover_and_takeover_count_a_call_once() {
    let mut world = limited("group = 'india', calls = 1, channels = 1, minutes = 2");
    let leg = world.leg("a", INDIA).expect("counted");
    world.observe(0, (1, 1), LegEvent::Attempted(leg.clone()));
    world.observe(0, (1, 2), LegEvent::Attempted(leg.clone()));
    world.observe(0, (1, 1), LegEvent::Ended(Duration::ZERO));
    world.observe(0, (1, 2), LegEvent::Answered);
    world.step(59);
    // Node 0 reports the call once more while node 1 already has it.
    world.observe(1, (1, 2), LegEvent::Resumed(leg, Duration::from_secs(59)));
    world.step(1);
    world.observe(0, (1, 2), LegEvent::Ended(Duration::from_secs(60)));
    (0..59).for_each(|_| world.step(1));
    assert_eq!(world.open(), NONE);
    world.step(1);
    assert_eq!(world.open(), ["limit"]);
}

#[test]
fn charge_that_continues_after_a_transfer_counts_until_its_leg_ends() {
    for (seconds, open) in [(50, 0), (70, 1)] {
        let mut world = limited("group = 'india', calls = 1, channels = 1, minutes = 2");
        let leg = world.leg("a", INDIA).expect("counted");
        world.observe(0, (1, 1), LegEvent::Attempted(leg.clone()));
        world.observe(0, (1, 1), LegEvent::Answered);
        world.step(60);
        world.observe(0, (1, 1), LegEvent::Ended(Duration::from_secs(60)));
        world.observe(0, (1, 2), LegEvent::Continued(vec![*leg], Duration::ZERO));
        world.step(seconds);
        world.observe(0, (1, 2), LegEvent::Ended(Duration::from_secs(seconds)));
        world.step(60);
        assert_eq!(world.open().len(), open, "{seconds}");
    }
}

#[test]
fn new_account_has_absolute_thresholds() {
    for (calls, seconds, open) in [(1, 4 * HOUR, 0), (2, HOUR, 1), (8, 120, 0), (9, 120, 1), (150, 0, 0), (151, 0, 1)] {
        let mut world = World::new(&[("a", BLOCK_ACTIONS)]);
        place(&mut world, calls, CUBA, seconds);
        world.run(4 * HOUR);
        assert_eq!(world.open(), vec!["new_account"; open], "{calls} calls of {seconds} s");
    }
    let mut tolerant = World::new(&[("a", "tolerance = 2")]);
    place(&mut tolerant, 16, CUBA, 120);
    tolerant.run(HOUR);
    assert_eq!(tolerant.open(), NONE);
}

#[test]
fn costly_calls_count_in_full_with_room_for_one_long_call() {
    // At 4.00 per minute, and whatever other destinations the account has in its history.
    for (calls, seconds) in [(1, 2250), (2, 1125), (3, 150)] {
        for mut world in [World::new(&[("a", BLOCK_ACTIONS)]), established()] {
            world.step(10 * HOUR);
            place(&mut world, calls, SATELLITE, HOUR);
            world.step(seconds - 1);
            assert_eq!(world.open(), NONE, "{calls} calls");
            world.step(2);
            assert_eq!(world.open().len(), 1, "{calls} calls");
        }
    }
}

#[test]
fn habitual_costly_calls_are_learnt() {
    let mut world = World::new(&[("a", "ignore = ['new_account']")]);
    for _ in 0..21 {
        place(&mut world, 3, SATELLITE, 1200);
        world.run(HOUR);
        world.step(23 * HOUR);
    }
    assert!(world.store.incidents.is_empty(), "{:?}", world.store.incidents);
}

#[test]
fn the_same_traffic_is_ordinary_by_day_and_unusual_at_night_or_to_a_new_destination() {
    for (hour, number, open) in
        [(10, CUBA, &[][..]), (3, CUBA, &["unusual_hours"]), (10, "252610000000", &["new_destination"])]
    {
        let mut world = established();
        world.step(hour * HOUR);
        place(&mut world, 6, number, HOUR);
        world.run(HOUR);
        assert_eq!(world.open(), open, "{number} at {hour}");
        assert_eq!(world.is_blocked("a", CUBA), !open.is_empty());
    }
}

#[test]
fn slowly_rising_traffic_does_not_raise_its_own_threshold() {
    let mut world = established();
    world.step(HOUR);
    for calls in 1..=3 {
        place(&mut world, calls, CUBA, HOUR);
        world.run(HOUR);
    }
    assert_eq!(world.open(), ["unusual_hours"]);
}

#[test]
fn sequential_dialling_is_detected_in_any_order_and_only_at_high_risk_destinations() {
    for (first, stride, calls, open) in [
        (5_352_000_000_u64, 4, 21, 1),
        (5_352_000_000, 4, 20, 0),
        (5_352_000_000, 10, 60, 0),
        (442_071_230_000, 1, 99, 0),
    ] {
        let mut world = World::new(&[("a", BLOCK_ACTIONS)]);
        (0..calls).for_each(|call| world.call("a", &(first + call * 13 % calls * stride).to_string(), 0));
        world.step(1);
        assert_eq!(world.open(), vec!["sequential"; open], "{calls} numbers from {first}, {stride} apart");
    }
}

#[test]
fn short_calls_are_detected_only_to_premium_numbers() {
    for (number, calls, seconds, open) in
        [(SATELLITE, 31, 5, 1), (SATELLITE, 30, 5, 0), (SATELLITE, 31, 20, 0), (CUBA, 60, 5, 0)]
    {
        let mut world = World::new(&[("a", BLOCK_ACTIONS)]);
        for _ in 0..calls {
            world.call("a", number, seconds);
            world.step(30);
        }
        assert_eq!(world.open(), vec!["short_calls"; open], "{calls} calls of {seconds} s to {number}");
    }
}

#[test]
fn an_incident_covers_the_accounts_other_high_risk_destinations() {
    let mut world = World::new(&[("a", BLOCK_ACTIONS), ("b", BLOCK_ACTIONS)]);
    place(&mut world, 9, SATELLITE, HOUR);
    world.step(1);
    assert!(world.is_blocked("a", SATELLITE) && world.is_blocked("a", CUBA) && !world.is_blocked("b", SATELLITE));
    world.call("a", CUBA, HOUR);
    world.step(1);
    assert!(world.is_blocked("a", CUBA) && !world.is_blocked("a", INDIA));
    assert_eq!(world.store.incidents.len(), 1);
}

#[test]
fn undone_actions_stay_undone_and_a_closed_incident_has_an_hour_of_grace() {
    let mut world = World::new(&[("a", "actions = ['block_international', 'hangup']")]);
    let leg = world.leg("a", SATELLITE).expect("counted");
    place(&mut world, 9, SATELLITE, DAY);
    world.step(1);
    assert!(world.is_blocked("a", INDIA) && world.store.blocks().ends(&world.tables, &leg));
    undo(&mut world, FraudAction::Hangup);
    world.run(600);
    assert!(world.is_blocked("a", INDIA) && !world.store.blocks().ends(&world.tables, &leg));
    undo(&mut world, FraudAction::Alert);
    world.run(HOUR - 60);
    assert!(world.open().is_empty() && world.store.blocks().is_empty());
    world.run(60);
    assert!(world.is_blocked("a", INDIA) && world.store.incidents.len() == 2);
}

#[test]
fn closing_an_incident_excuses_only_the_threshold_that_opened_it() {
    let mut world = limited("group = 'india', calls = 2 }, { group = 'india', calls = 6, per = 'day'");
    place(&mut world, 3, INDIA, 10);
    world.run(60);
    undo(&mut world, FraudAction::Alert);
    place(&mut world, 3, INDIA, 10);
    world.run(60);
    assert!(!world.is_blocked("a", INDIA));
    place(&mut world, 1, INDIA, 10);
    world.run(60);
    assert_eq!(world.store.incidents[&2].finding.reason, "india: 7 calls in the last day, limit 6");

    let stamp = ActionStamp { at: world.now().wall, by: Some("noc".into()) };
    world.store.apply(&StoreChange::Undo { id: 2, action: FraudAction::Alert, stamp });
    place(&mut world, 1, INDIA, 10);
    world.run(60);
    assert!(!world.is_blocked("a", INDIA), "both thresholds are excused");
}

#[test]
fn an_alert_expires_after_a_day_and_a_block_never_does() {
    for (actions, open) in [("", 0), (BLOCK_ACTIONS, 1)] {
        let mut world = World::new(&[("a", actions)]);
        place(&mut world, 9, SATELLITE, 120);
        world.run(HOUR);
        assert_eq!((world.open().len(), world.is_blocked("a", SATELLITE)), (1, open == 1));
        world.step(DAY);
        assert_eq!(world.open().len(), open);
    }
}

#[test]
fn stored_records_read_back_unchanged() {
    let mut world = established();
    place(&mut world, 9, SATELLITE, 120);
    world.run(60);
    let IncidentAndHistoryStore { incidents, histories } = &world.store;
    assert_eq!((incidents.len(), histories.len()), (1, 1));
    let text = serde_json::to_string(&(incidents, histories)).expect("written");
    let (incidents, histories) = serde_json::from_str(&text).expect("read");
    assert_eq!(IncidentAndHistoryStore { incidents, histories }, world.store);
}
