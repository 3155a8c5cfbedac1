//! Pings, verdicts and the order of trying, in made-up time.

use super::*;
use proptest::prelude::*;
use schema::Transport;

const ZERO: Instant = Instant::ORIGIN;

fn row(address: &str, priority: u16, weight: u16, ping_seconds: u32) -> schema::Gateway {
    schema::Gateway { address: address.into(), transport: Transport::Udp, priority, weight, ping_seconds }
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Runs the clock to `until` and answers each ping at once, or never. Returns when pings were sent.
fn run(gateway: &mut Gateway, until: Instant, answer: Option<u16>) -> Vec<Instant> {
    let mut sent = Vec::new();
    while let Some(due) = gateway.poll_timeout().filter(|due| *due <= until) {
        gateway.handle_timeout(due);
        while let Some(effect) = gateway.poll_effect() {
            if effect == Effect::Ping {
                sent.push(due);
                if let Some(code) = answer {
                    gateway.handle_ping(due, GatewayRequestOutcome::of(code, None));
                }
            }
        }
    }
    sent
}

#[test]
fn an_answering_gateway_is_up_and_pinged_at_its_interval() {
    let mut gateway = Gateway::new(row("a", 1, 1, 10), ZERO, 1);
    assert_eq!(gateway.state(), GatewayState::Unknown);
    let sent = run(&mut gateway, ZERO + seconds(100), Some(404));
    assert_eq!((gateway.state(), sent.len()), (GatewayState::Up, 10));
    assert!(sent.windows(2).all(|pair| pair[1] - pair[0] == seconds(10)), "{sent:?}");
}

#[test]
fn candidates_come_from_the_calls_own_rows_and_their_known_health() {
    let set = {
        let mut set = GatewaySet::new(&[row("a", 1, 1, 0), row("b", 1, 1, 0)], ZERO, 1);
        let pause = GatewayRequestOutcome::of(503, Some(seconds(30)));
        set.gateway_mut(0).expect("a gateway").handle_call(ZERO, pause);
        set
    };
    let order = |rows: &[schema::Gateway]| -> Vec<String> {
        set.candidates_of(rows, ZERO, 1).iter().map(|row| row.address.to_string()).collect()
    };
    assert_eq!(order(&[row("a", 1, 1, 0), row("b", 2, 1, 0), row("c", 3, 1, 0)]), ["b", "c"], "a rests, and c is new");
    assert_eq!(order(&[row("c", 1, 1, 0)]), ["c"], "what the set was made for is not tried");
    assert_eq!(order(&[row("a", 1, 1, 0)]), ["a"], "better than none");
}

#[test]
fn three_timeouts_mark_a_gateway_down_and_slow_its_pings() {
    let mut gateway = Gateway::new(row("a", 1, 1, 10), ZERO, 1);
    run(&mut gateway, ZERO + seconds(1), Some(200));
    let sent = run(&mut gateway, ZERO + seconds(30), None);
    assert_eq!((gateway.state(), sent.len()), (GatewayState::Down, 3), "three within 21 s, not three intervals");
    let gaps: Vec<_> = run(&mut gateway, ZERO + seconds(600), None).windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(
        gaps.iter().all(|gap| *gap <= MAX_GATEWAY_PING_BACKOFF + PING_TIMEOUT)
            && gaps.windows(2).all(|two| two[0] <= two[1])
    );
    let mut late = gateway.clone();
    late.handle_ping(ZERO + seconds(601), GatewayRequestOutcome::Response);
    assert!(late.is_usable(ZERO + seconds(601)), "one success is enough");
}

#[test]
fn a_503_counts_as_a_failure_and_its_retry_after_as_a_pause() {
    let mut gateway = Gateway::new(row("a", 1, 1, 10), ZERO, 1);
    run(&mut gateway, ZERO + seconds(20), Some(503));
    assert_eq!(gateway.state(), GatewayState::Down);
    let mut unpinged = Gateway::new(row("a", 1, 1, 0), ZERO, 1);
    unpinged.handle_call(ZERO, GatewayRequestOutcome::of(503, Some(seconds(30))));
    assert_eq!((unpinged.state(), unpinged.poll_timeout()), (GatewayState::Up, None));
    assert!(!unpinged.is_usable(ZERO + seconds(29)) && unpinged.is_usable(ZERO + seconds(30)));
    unpinged.handle_call(ZERO, GatewayRequestOutcome::of(503, Some(seconds(86_400))));
    assert!(unpinged.is_usable(ZERO + MAX_RETRY_AFTER), "a gateway cannot put itself out for a day");
}

#[test]
fn calls_rejected_with_a_bare_503_do_not_take_a_pinged_gateway_down() {
    let mut gateway = Gateway::new(row("a", 1, 1, 60), ZERO, 1);
    run(&mut gateway, ZERO + seconds(5), Some(200));
    let now = ZERO + seconds(10);
    (0..2 * GATEWAY_FAILURE_THRESHOLD).for_each(|_| gateway.handle_call(now, GatewayRequestOutcome::of(503, None)));
    assert!(gateway.is_usable(now));
    assert_eq!(gateway.poll_timeout(), Some(now + GATEWAY_RECHECK_DELAY));
}

#[test]
fn calls_affect_health_too_and_bring_the_ping_forward() {
    let mut gateway = Gateway::new(row("a", 1, 1, 60), ZERO, 1);
    run(&mut gateway, ZERO + seconds(5), Some(200));
    let now = ZERO + seconds(10);
    gateway.handle_call(now, GatewayRequestOutcome::Silence);
    assert_eq!((gateway.state(), gateway.poll_timeout()), (GatewayState::Up, Some(now + GATEWAY_RECHECK_DELAY)));
    gateway.handle_call(now + Duration::from_millis(500), GatewayRequestOutcome::Silence);
    gateway.handle_call(now + Duration::from_millis(500), GatewayRequestOutcome::Silence);
    assert_eq!(gateway.state(), GatewayState::Down);
    (0..50).for_each(|_| gateway.handle_call(now + Duration::from_millis(900), GatewayRequestOutcome::Silence));
    assert_eq!(gateway.poll_timeout(), Some(now + GATEWAY_RECHECK_DELAY), "calls never put the ping off");
    run(&mut gateway, now + GATEWAY_RECHECK_DELAY, Some(200));
    assert_eq!(gateway.state(), GatewayState::Up);
}

#[test]
fn a_gateway_without_pings_that_fails_is_tried_by_one_call_in_a_while() {
    let mut set = GatewaySet::new(&[row("a", 1, 1, 0), row("b", 2, 1, 0)], ZERO, 7);
    let tries = |set: &mut GatewaySet, now| {
        let order = set.candidates(now, 1);
        set.handle_trial(&order, now);
        order
    };
    for _ in 0..GATEWAY_FAILURE_THRESHOLD {
        assert_eq!(tries(&mut set, ZERO), [0, 1]);
        set.gateway_mut(0).unwrap().handle_call(ZERO, GatewayRequestOutcome::Silence);
    }
    assert_eq!(tries(&mut set, ZERO), [1]);
    let later = ZERO + PROBE_CALL_INTERVAL;
    assert_eq!(tries(&mut set, later), [0, 1], "one finds out");
    assert_eq!(tries(&mut set, later), [1], "and no other waits with it");
    assert_eq!(set.all(later, 1), [1, 0]);
    set.gateway_mut(0).unwrap().handle_call(later, GatewayRequestOutcome::Response);
    assert_eq!(tries(&mut set, later), [0, 1]);
    assert_eq!((set.gateways()[0].state(), set.poll_timeout()), (GatewayState::Up, None));
}

#[test]
fn changes_of_state_are_reported_once() {
    let mut gateway = Gateway::new(row("a", 1, 1, 10), ZERO, 1);
    gateway.handle_call(ZERO, GatewayRequestOutcome::Response);
    gateway.handle_call(ZERO, GatewayRequestOutcome::Response);
    assert_eq!(gateway.poll_effect(), Some(Effect::Changed(GatewayState::Up)));
    assert_eq!(gateway.poll_effect(), None);
}

#[test]
fn a_new_row_keeps_what_is_known_of_the_same_gateway() {
    let mut set = GatewaySet::new(&[row("a", 1, 1, 10), row("b", 1, 1, 10)], ZERO, 7);
    (0..3).for_each(|_| set.gateway_mut(1).unwrap().handle_call(ZERO, GatewayRequestOutcome::Silence));
    set.reconfigure(&[row("b", 5, 1, 10), row("c", 1, 1, 0)], ZERO, 7);
    assert_eq!(set.gateways()[0].state(), GatewayState::Down);
    assert_eq!((set.gateways()[0].row().priority, set.candidates(ZERO, 1)), (5, vec![1]));
    set.reconfigure(&[row("b", 5, 1, 0)], ZERO, 7);
    assert_eq!((set.gateways()[0].state(), set.poll_timeout()), (GatewayState::Up, None));
}

#[test]
fn weights_share_and_zero_comes_last() {
    let set = GatewaySet::new(&[row("a", 1, 75, 0), row("b", 1, 25, 0), row("z", 1, 0, 0)], ZERO, 7);
    let first = (0..10_000).filter(|seed| set.candidates(ZERO, *seed)[0] == 0).count();
    assert!((7300..7700).contains(&first), "{first} of 10000");
    assert!((0..100).all(|seed| set.candidates(ZERO, seed)[2] == 2));
}

proptest! {
    #[test]
    fn candidates_are_usable_ordered_and_never_empty(
        gateways in prop::collection::vec((0..3u16, 0..3u16, any::<bool>()), 1..8), seed: u64
    ) {
        let row_of = |(at, (priority, weight, _)): (usize, &(u16, u16, bool))| row(&format!("g{at}"), *priority, *weight, 10);
        let rows: Vec<_> = gateways.iter().enumerate().map(row_of).collect();
        let mut set = GatewaySet::new(&rows, ZERO, seed);
        for (index, (_, _, down)) in gateways.iter().enumerate() {
            for _ in 0..if *down { GATEWAY_FAILURE_THRESHOLD } else { 0 } {
                set.gateway_mut(index).unwrap().handle_call(ZERO, GatewayRequestOutcome::Silence);
            }
        }
        let order = set.candidates(ZERO, seed);
        let up = gateways.iter().filter(|(_, _, down)| !down).count();
        prop_assert_eq!(order.len(), if up == 0 { gateways.len() } else { up });
        prop_assert!(order.windows(2).all(|pair| gateways[pair[0]].0 <= gateways[pair[1]].0));
        prop_assert!(order.iter().collect::<std::collections::HashSet<_>>().len() == order.len());
        prop_assert!(up == 0 || order.iter().all(|index| !gateways[*index].2));
        prop_assert_eq!(&order, &set.candidates(ZERO, seed));
    }

    #[test]
    fn an_idle_gateway_never_spins(seed: u64, answers in prop::collection::vec(any::<Option<bool>>(), 0..60)) {
        let mut gateway = Gateway::new(row("a", 1, 1, 5), ZERO, seed);
        let mut now = ZERO;
        for answer in answers {
            let due = gateway.poll_timeout().expect("a pinged gateway always has something due");
            prop_assert!(due >= now);
            now = due;
            gateway.handle_timeout(now);
            prop_assert!(gateway.poll_timeout().is_some_and(|next| next > now), "nothing is due again at once");
            while let Some(effect) = gateway.poll_effect() {
                if let (Effect::Ping, Some(good)) = (effect, answer) {
                    gateway.handle_ping(now, GatewayRequestOutcome::of(if good { 200 } else { 503 }, None));
                }
            }
        }
    }
}
