//! One rule a test.

use crate::world::{MILLI, SECOND, World};
use primitives::clock::Instant;
use schema::WithoutLeader;
use std::time::Duration;
use trunk::quota::{
    AcquireOutcome, CPS_TOKEN_LIFETIME, CapacityRefusal, ChannelsAndCpsTokens, FAILED_NODE_QUOTA_HOLD_TIME, Limits,
    MAX_CALLS_AWAITING_QUOTA, NodeIncarnation, QUOTA_LEADER_TIMEOUT, QUOTA_MESSAGE_RETRY_INTERVAL, QuotaLeader,
    QuotaLeaderNotice, QuotaLeaderReply, QuotaLeaderTerm, QuotaMember, QuotaMemberRequest,
    UNREACHABLE_QUOTA_HOLDER_WAIT, leader, member,
};

const T0: Instant = Instant::from_micros(SECOND);
const TERM: QuotaLeaderTerm = QuotaLeaderTerm { epoch: 7, incarnation: 1 };
const TEN_CHANNELS: Limits = Limits { channels: Some(10), cps: None };

fn world(nodes: u64, limits: Limits) -> World {
    let mut world = World::new(1, nodes, limits, WithoutLeader::Spend);
    world.after(Duration::from_millis(100));
    world
}

/// A member that knows its leader, node 9, and has reported its quota.
fn member(limits: Limits, policy: WithoutLeader) -> QuotaMember {
    let mut member = QuotaMember::new(1, 1, limits, policy);
    member.handle_input(T0, member::QuotaMemberInput::Leader { node: 9, term: TERM });
    if let Some(first) = requests(&mut member).pop() {
        answer(&mut member, T0, first.sequence, (0, 0), None);
    }
    member
}

fn requests(member: &mut QuotaMember) -> Vec<QuotaMemberRequest> {
    let effects = std::iter::from_fn(|| member.poll_effect());
    let request = |effect| match effect {
        member::Effect::Send { to: 9, request } => Some(request),
        member::Effect::Send { .. } => panic!("it asks another than its leader"),
        member::Effect::Granted(_) | member::Effect::Denied(..) | member::Effect::Reach(_) => None,
    };
    effects.filter_map(request).collect()
}

fn hear(member: &mut QuotaMember, now: Instant, term: QuotaLeaderTerm, notice: QuotaLeaderNotice) {
    member.handle_input(
        now,
        member::QuotaMemberInput::Reply(QuotaLeaderReply { term, leader: 9, incarnation: 1, notice }),
    );
}

fn answer(member: &mut QuotaMember, now: Instant, sequence: u64, granted: (u32, u32), short: Option<CapacityRefusal>) {
    let granted = ChannelsAndCpsTokens { channels: granted.0, starts: granted.1 };
    hear(member, now, TERM, QuotaLeaderNotice::Answer { sequence, granted, short, round: 0, over: Some(false) });
}

/// Offers a call that has to wait, answers its request, and returns the call's result.
fn granted(member: &mut QuotaMember, channels: u32) {
    assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
    let sequence = requests(member).pop().unwrap().sequence;
    answer(member, T0, sequence, (channels, 0), None);
    assert_eq!((member.used(), member.granted()), (1, channels));
}

fn peers(nodes: &[u64]) -> Vec<NodeIncarnation> {
    nodes.iter().map(|node| NodeIncarnation { node: *node, incarnation: 1, alive: true }).collect()
}

/// A request as a member sends it.
fn request(node: u64, sequence: u64, held: u32, need: u32) -> QuotaMemberRequest {
    let amount = |channels| ChannelsAndCpsTokens { channels, starts: 0 };
    let (held, used, need, stock) = (amount(held), held, amount(need), amount(0));
    QuotaMemberRequest {
        term: TERM,
        node,
        incarnation: 1,
        sequence,
        round: 0,
        held,
        used,
        started: 0,
        last_start: None,
        need,
        stock,
    }
}

/// A leader that has finished counting: each node has reported twice that it holds nothing.
fn counted(limits: Limits, nodes: &[u64]) -> QuotaLeader {
    let mut leader = QuotaLeader::new(T0, 9, TERM, limits, &peers(nodes));
    for round in 1..=2 {
        for node in nodes {
            assert!(leader.is_counting());
            submit(&mut leader, T0, QuotaMemberRequest { round, ..request(*node, round, 0, 0) });
        }
    }
    assert!(!leader.is_counting());
    leader
}

fn submit(leader: &mut QuotaLeader, now: Instant, request: QuotaMemberRequest) -> Vec<(u64, QuotaLeaderNotice)> {
    leader.handle_input(now, leader::QuotaLeaderInput::Request(request));
    notices(leader)
}

fn notices(leader: &mut QuotaLeader) -> Vec<(u64, QuotaLeaderNotice)> {
    let effects = std::iter::from_fn(|| leader.poll_effect());
    let send = |effect| match effect {
        leader::Effect::Send { to, reply } => Some((to, reply.notice)),
        leader::Effect::Superseded(_) => None,
    };
    effects.filter_map(send).collect()
}

/// Channels granted by the answer to a node, if there is one.
fn given(notices: &[(u64, QuotaLeaderNotice)], node: u64) -> Option<u32> {
    notices.iter().find_map(|(to, notice)| match notice {
        QuotaLeaderNotice::Answer { granted, .. } if *to == node => Some(granted.channels),
        QuotaLeaderNotice::Answer { .. } | QuotaLeaderNotice::Wait { .. } | QuotaLeaderNotice::Ask { .. } => None,
    })
}

#[test]
fn ten_channels_allow_exactly_ten_of_sixty_calls_over_three_nodes_a_hundred_times_in_a_row() {
    let mut world = world(3, TEN_CHANNELS);
    world.duration = 500 * MILLI..600 * MILLI;
    for turn in 0..100 {
        let before = world.starts.len();
        (0..60).for_each(|call| world.offer(call % 3));
        world.after(Duration::from_millis(450));
        assert_eq!((world.starts.len() - before, world.used()), (10, 10), "turn {turn}");
        world.after(Duration::from_millis(700));
        assert_eq!(world.used(), 0);
        if turn % 3 == 0 {
            world.kill(turn / 3 % 3);
            world.after(Duration::from_millis(600));
            world.restart(turn / 3 % 3);
            // The failed incarnation's quota stays counted for this long.
            world.after(FAILED_NODE_QUOTA_HOLD_TIME);
            world.after(Duration::from_millis(20));
        }
    }
}

#[test]
fn one_second_of_calls_may_start_at_once_over_all_nodes_and_no_more() {
    let mut world = world(3, Limits { channels: None, cps: Some(10) });
    for turn in 0..20 {
        let before = world.starts.len();
        (0..60).for_each(|call| world.offer(call % 3));
        world.after(Duration::from_millis(50));
        assert_eq!(world.starts.len() - before, 10, "turn {turn}");
        assert_eq!(world.denied.last(), Some(&CapacityRefusal::Rate));
        world.after(Duration::from_millis(1000));
    }
    world.check_rate();
}

#[test]
fn under_steady_overload_the_whole_rate_is_used() {
    let mut world = world(3, Limits { channels: None, cps: Some(20) });
    for call in 0..2000 {
        world.offer(call % 3);
        world.after(Duration::from_millis(5));
    }
    assert!((218..=220).contains(&world.starts.len()), "{} of 20 and 200 starts", world.starts.len());
    world.check_rate();
}

#[test]
fn a_free_channel_is_taken_without_a_message() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    granted(&mut member, 3);
    assert_eq!((member.try_acquire(T0), member.try_acquire(T0)), (AcquireOutcome::Taken, AcquireOutcome::Taken));
    member.release(T0);
    assert_eq!(member.try_acquire(T0), AcquireOutcome::Taken);
    assert_eq!(requests(&mut member), []);
}

#[test]
fn a_trunk_without_limits_sends_no_requests() {
    let mut member = member(Limits::default(), WithoutLeader::Refuse);
    for _ in 0..1000 {
        assert_eq!(member.try_acquire(T0), AcquireOutcome::Taken);
    }
    assert_eq!((requests(&mut member), member.poll_timeout()), (vec![], None));
}

#[test]
fn most_calls_of_a_large_trunk_do_not_wait() {
    let mut world = world(3, Limits { channels: Some(3000), cps: None });
    world.duration = 2 * SECOND..4 * SECOND;
    let mut waited = 0;
    for call in 0..3000 {
        world.offer(call % 3);
        let node = world.node(call % 3);
        waited += node.member.waiting();
        world.after(Duration::from_millis(2));
    }
    assert!(waited < 30, "{waited} of 3000 waited");
}

#[test]
fn an_answer_counts_once_and_only_for_the_newest_request() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
    let sequence = requests(&mut member)[0].sequence;
    answer(&mut member, T0, sequence - 1, (5, 0), None);
    assert_eq!(member.granted(), 0, "an older one");
    for _ in 0..3 {
        answer(&mut member, T0, sequence, (2, 0), None);
        assert_eq!((member.granted(), member.used()), (2, 1));
    }
}

#[test]
fn leader_with_a_stale_term_is_ignored() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
    let old = requests(&mut member)[0].sequence;
    let next = QuotaLeaderTerm { epoch: 8, incarnation: 1 };
    hear(&mut member, T0, next, QuotaLeaderNotice::Ask { round: 1, recall: false, over: false });
    let asked = requests(&mut member);
    assert!(asked.iter().all(|request| request.term == next && request.sequence > old), "{asked:?}");
    answer(&mut member, T0, old, (2, 0), None);
    answer(&mut member, T0, asked[0].sequence, (2, 0), None);
    assert_eq!(member.granted(), 0);
}

#[test]
fn superseded_leader_grants_no_more_quota() {
    let mut leader = QuotaLeader::new(T0, 9, TERM, TEN_CHANNELS, &peers(&[1, 2]));
    submit(&mut leader, T0, request(1, 1, 0, 0));
    submit(
        &mut leader,
        T0,
        QuotaMemberRequest { term: QuotaLeaderTerm { epoch: 8, incarnation: 1 }, ..request(2, 1, 0, 0) },
    );
    assert_eq!(given(&submit(&mut leader, T0, request(1, 2, 0, 1)), 1), None);
}

#[test]
fn a_new_leader_grants_nothing_before_all_members_have_reported() {
    let mut leader = QuotaLeader::new(T0, 9, TERM, TEN_CHANNELS, &peers(&[1, 2, 3]));
    assert_eq!(notices(&mut leader).len(), 3, "all are asked");
    assert_eq!(given(&submit(&mut leader, T0, QuotaMemberRequest { round: 1, ..request(1, 1, 2, 20) }), 1), None);
    assert_eq!(given(&submit(&mut leader, T0, QuotaMemberRequest { round: 1, ..request(2, 1, 5, 0) }), 1), None);
    leader.handle_timeout(T0 + QUOTA_MESSAGE_RETRY_INTERVAL);
    assert!(
        matches!(notices(&mut leader)[..], [(3, QuotaLeaderNotice::Ask { .. })]),
        "who has not answered is asked again"
    );
    leader.handle_input(T0, leader::QuotaLeaderInput::Fenced { node: 3, incarnation: 1, at: T0 });
    assert_eq!(given(&notices(&mut leader), 1), None, "its calls are being taken over");
    let now = T0 + FAILED_NODE_QUOTA_HOLD_TIME;
    leader.handle_timeout(now);
    let asked = notices(&mut leader);
    let is_new = |node| {
        asked.iter().any(|(to, notice)| *to == node && matches!(notice, QuotaLeaderNotice::Ask { round: 3, .. }))
    };
    assert!(is_new(1) && is_new(2), "who has taken its calls over says so: {asked:?}");
    submit(&mut leader, now, QuotaMemberRequest { round: 3, ..request(1, 2, 2, 20) });
    assert!(leader.is_counting());
    submit(&mut leader, now, QuotaMemberRequest { round: 3, ..request(2, 2, 5, 0) });
    assert!(leader.is_counting(), "the first may have been handed something by the second since");
    submit(&mut leader, now, QuotaMemberRequest { round: 4, ..request(1, 3, 2, 20) });
    submit(&mut leader, now, QuotaMemberRequest { round: 4, ..request(2, 3, 5, 0) });
    // The other node must report that it has no idle quota before the rest is refused.
    submit(&mut leader, now, QuotaMemberRequest { round: 5, ..request(2, 4, 5, 0) });
    assert_eq!((leader.granted(), leader.is_counting()), (10, false));
}

#[test]
fn new_leader_does_not_count_an_unsolicited_request_as_a_report() {
    let mut leader = QuotaLeader::new(T0, 9, TERM, TEN_CHANNELS, &peers(&[1, 2]));
    submit(&mut leader, T0, QuotaMemberRequest { round: 1, ..request(2, 1, 0, 10) });
    // Node 1 requests quota before it knows where the failed node's calls in its store will go.
    let notices = submit(&mut leader, T0, request(1, 1, 0, 0));
    let asks_again = notices.iter().any(|(_, notice)| matches!(notice, QuotaLeaderNotice::Ask { round: 2, .. }));
    assert!(!asks_again && given(&notices, 2).is_none(), "it is no answer: {notices:?}");
    // By the time it responds it has handed three of them to node 2, which had already reported holding nothing.
    submit(&mut leader, T0, QuotaMemberRequest { round: 1, ..request(1, 2, 0, 0) });
    assert!(leader.is_counting());
    submit(&mut leader, T0, QuotaMemberRequest { round: 2, ..request(1, 3, 0, 0) });
    assert_eq!(given(&submit(&mut leader, T0, QuotaMemberRequest { round: 2, ..request(2, 2, 3, 10) }), 2), Some(7));
}

#[test]
fn request_from_an_earlier_term_is_answered_with_a_query() {
    let mut leader = QuotaLeader::new(T0, 9, TERM, TEN_CHANNELS, &peers(&[1]));
    notices(&mut leader);
    let old = QuotaMemberRequest { term: QuotaLeaderTerm { epoch: 6, incarnation: 1 }, ..request(1, 4, 0, 1) };
    assert!(matches!(submit(&mut leader, T0, old)[..], [(1, QuotaLeaderNotice::Ask { .. })]));
    assert!(leader.is_counting());
}

#[test]
fn quota_of_a_failed_node_returns_after_fencing_and_takeover() {
    let mut leader = counted(TEN_CHANNELS, &[1, 2]);
    assert_eq!(given(&submit(&mut leader, T0, request(2, 3, 0, 8)), 2), Some(8));
    assert_eq!(given(&submit(&mut leader, T0, request(1, 3, 0, 2)), 1), Some(2));
    leader.handle_input(T0, leader::QuotaLeaderInput::Fenced { node: 2, incarnation: 1, at: T0 });
    assert_eq!(given(&submit(&mut leader, T0, request(1, 4, 2, 8)), 1), None, "it waits");
    // Node 1 takes over three of the calls.
    submit(&mut leader, T0, request(1, 5, 5, 8));
    let now = T0 + FAILED_NODE_QUOTA_HOLD_TIME;
    leader.handle_timeout(now);
    let asked = notices(&mut leader);
    let [(1, QuotaLeaderNotice::Ask { round, .. })] = asked[..] else {
        panic!("it is asked whether it has taken more: {asked:?}")
    };
    assert_eq!(leader.granted(), 13, "until then the dead hold them");
    let asked = submit(&mut leader, now, QuotaMemberRequest { round, ..request(1, 6, 5, 8) });
    assert_eq!((given(&asked, 1), leader.granted()), (None, 13), "and once more");
    let answer = submit(&mut leader, now, QuotaMemberRequest { round: round + 1, ..request(1, 7, 6, 8) });
    assert_eq!(given(&answer, 1), Some(4), "it has taken over a fourth");
}

#[test]
fn no_call_is_refused_for_quota_held_by_a_newly_silent_node() {
    let mut leader = counted(TEN_CHANNELS, &[1, 2]);
    assert_eq!(given(&submit(&mut leader, T0, request(2, 3, 0, 8)), 2), Some(8));
    let mut silent = peers(&[1, 2]);
    silent[1].alive = false;
    leader.handle_input(T0, leader::QuotaLeaderInput::Members(silent));
    assert_eq!(
        given(&submit(&mut leader, T0, request(1, 3, 0, 5)), 1),
        None,
        "it may be dead, and its channels come back"
    );
    leader.handle_timeout(T0 + QUOTA_MESSAGE_RETRY_INTERVAL);
    assert_eq!((notices(&mut leader), leader.poll_timeout()), (vec![], Some(T0 + UNREACHABLE_QUOTA_HOLDER_WAIT)));
    leader.handle_timeout(T0 + UNREACHABLE_QUOTA_HOLDER_WAIT);
    assert_eq!(given(&notices(&mut leader), 1), Some(2), "nobody waits for long, and nobody takes what it holds");
    assert_eq!(leader.poll_timeout(), None);
}

#[test]
fn an_unknown_incarnation_gets_no_quota() {
    let mut leader = counted(TEN_CHANNELS, &[1]);
    assert_eq!(submit(&mut leader, T0, QuotaMemberRequest { incarnation: 2, ..request(1, 1, 0, 1) }), []);
    assert_eq!(submit(&mut leader, T0, request(5, 1, 0, 1)), []);
}

#[test]
fn recall_returns_only_idle_quota() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    granted(&mut member, 4);
    hear(&mut member, T0, TERM, QuotaLeaderNotice::Ask { round: 2, recall: true, over: false });
    let reported = requests(&mut member).pop().unwrap();
    assert_eq!((reported.held.channels, reported.round, member.granted()), (1, 2, 1));
}

#[test]
fn idle_channels_go_back_after_a_while() {
    let mut world = world(2, TEN_CHANNELS);
    world.duration = 100 * MILLI..200 * MILLI;
    (0..6).for_each(|call| world.offer(call % 2));
    world.after(Duration::from_secs(1));
    assert_eq!((world.used(), world.held()), (0, 6));
    // Those that were free all through one span go at its end; the last became free within the first.
    world.after(Duration::from_secs(11));
    assert_eq!(world.held(), 0);
    assert!(world.agrees());
}

#[test]
fn query_response_includes_newly_adopted_calls() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
    assert_eq!(requests(&mut member).pop().map(|asked| asked.held.channels), Some(0));
    (0..3).for_each(|_| member.adopt(T0));
    hear(&mut member, T0, TERM, QuotaLeaderNotice::Ask { round: 2, recall: true, over: false });
    let notices = requests(&mut member);
    assert_eq!(
        notices.iter().map(|asked| (asked.round, asked.held.channels)).collect::<Vec<_>>(),
        [(2, 3)],
        "{notices:?}"
    );
}

#[test]
fn without_its_leader_a_node_spends_its_block_or_refuses_as_the_trunk_specifies() {
    for (policy, first) in [
        (WithoutLeader::Spend, AcquireOutcome::Taken),
        (WithoutLeader::Refuse, AcquireOutcome::Refused(CapacityRefusal::Leader)),
    ] {
        let mut member = member(TEN_CHANNELS, policy);
        granted(&mut member, 2);
        assert_eq!(member.try_acquire(T0), AcquireOutcome::Taken);
        assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)), "it may be a moment only");
        let now = T0 + QUOTA_LEADER_TIMEOUT;
        member.handle_timeout(now);
        assert!(member.is_cut_off());
        member.release(now);
        assert_eq!(member.try_acquire(now), first);
        assert_eq!(member.try_acquire(now), AcquireOutcome::Refused(CapacityRefusal::Leader));
        let probe = requests(&mut member).pop().expect("it is asked again all the same");
        answer(&mut member, T0, probe.sequence, (0, 0), None);
        assert!(!member.is_cut_off());
    }
}

#[test]
fn node_without_a_lease_gets_the_larger_of_its_held_quota_and_an_even_share() {
    let taken = |member: &mut QuotaMember, nodes| {
        (0..20).take_while(|_| member.try_alone(T0, nodes) == AcquireOutcome::Taken).count()
    };
    let mut idle = member(TEN_CHANNELS, WithoutLeader::Spend);
    assert_eq!((taken(&mut idle, 3), idle.alone()), (4, Some(4)), "a third of ten, rounded up");
    idle.release(T0);
    assert_eq!(taken(&mut idle, 3), 1);
    let mut busy = member(TEN_CHANNELS, WithoutLeader::Spend);
    granted(&mut busy, 7);
    assert_eq!((taken(&mut busy, 3), busy.used()), (6, 7));
    assert_eq!(busy.try_alone(T0, 3), AcquireOutcome::Refused(CapacityRefusal::Channels));
    let mut fast = member(Limits { channels: None, cps: Some(10) }, WithoutLeader::Spend);
    assert_eq!((taken(&mut fast, 3), fast.try_alone(T0, 3)), (4, AcquireOutcome::Refused(CapacityRefusal::Rate)));
    assert_eq!(fast.try_alone(T0 + Duration::from_millis(250), 3), AcquireOutcome::Taken);
    let mut strict = member(TEN_CHANNELS, WithoutLeader::Refuse);
    assert_eq!(strict.try_alone(T0, 3), AcquireOutcome::Refused(CapacityRefusal::Leader));
}

#[test]
fn a_leader_that_does_not_answer_for_a_whole_failover_is_out_of_reach() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    let AcquireOutcome::Ask(ticket) = member.try_acquire(T0) else { panic!("nothing is free") };
    let mut now = T0;
    let mut sent = requests(&mut member).len();
    while !member.is_cut_off() {
        now = member.poll_timeout().unwrap();
        member.handle_timeout(now);
        let effects: Vec<_> = std::iter::from_fn(|| member.poll_effect()).collect();
        sent += effects.iter().filter(|effect| matches!(effect, member::Effect::Send { .. })).count();
        assert_eq!(effects.contains(&member::Effect::Denied(ticket, CapacityRefusal::Leader)), member.is_cut_off());
    }
    assert_eq!((now - T0, sent), (QUOTA_LEADER_TIMEOUT, 54));
    assert_eq!(member.try_acquire(now), AcquireOutcome::Refused(CapacityRefusal::Leader));
    member.restart_leader_timeout(now);
    assert!(matches!(member.try_acquire(now), AcquireOutcome::Ask(_)), "a node that was cut off itself waits again");
}

#[test]
fn lowered_limit_admits_no_call_until_usage_falls_below_it() {
    let mut world = world(2, TEN_CHANNELS);
    world.duration = SECOND..2 * SECOND;
    (0..10).for_each(|call| world.offer(call % 2));
    world.after(Duration::from_millis(20));
    world.resize(Limits { channels: Some(4), cps: None });
    let before = world.starts.len();
    while world.used() > 4 {
        world.offer(0);
        world.offer(1);
        world.after(Duration::from_millis(10));
        assert!(world.used() <= 4 || world.starts.len() == before, "a call began while too many went on");
    }
    world.after(Duration::from_millis(300));
    (0..10).for_each(|call| world.offer(call % 2));
    world.after(Duration::from_millis(20));
    assert_eq!(world.used(), 4);
}

#[test]
fn new_limit_counts_calls_already_in_progress() {
    let mut world = world(2, Limits { channels: None, cps: Some(1000) });
    world.duration = 5 * SECOND..6 * SECOND;
    (0..6).for_each(|call| world.offer(call % 2));
    world.after(Duration::from_millis(100));
    assert_eq!(world.used(), 6);
    world.allowed = 10;
    world.resize(TEN_CHANNELS);
    world.after(Duration::from_millis(100));
    (0..60).for_each(|call| world.offer(call % 2));
    world.after(Duration::from_millis(400));
    assert_eq!(world.used(), 10);
}

#[test]
fn cps_tokens_expire() {
    let mut member = member(Limits { channels: None, cps: Some(10) }, WithoutLeader::Spend);
    assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
    let sequence = requests(&mut member)[0].sequence;
    answer(&mut member, T0 + CPS_TOKEN_LIFETIME, sequence, (0, 5), None);
    assert_eq!(member.used(), 0, "they count from the moment of asking");
    let sequence = requests(&mut member)[0].sequence;
    let later = T0 + CPS_TOKEN_LIFETIME + Duration::from_millis(1);
    answer(&mut member, later, sequence, (0, 2), None);
    assert_eq!((member.used(), member.try_acquire(later)), (1, AcquireOutcome::Taken));
}

#[test]
fn a_new_leaders_bucket_has_been_filling_since_the_last_call_started() {
    let limits = Limits { channels: None, cps: Some(10) };
    for (ago, starts) in [(Some(Duration::from_millis(350)), 3), (Some(Duration::from_secs(1)), 10), (None, 10)] {
        let mut leader = QuotaLeader::new(T0, 9, TERM, limits, &peers(&[1]));
        let need = ChannelsAndCpsTokens { channels: 0, starts: 60 };
        submit(&mut leader, T0, QuotaMemberRequest { round: 1, last_start: ago, ..request(1, 1, 0, 0) });
        let notices = submit(&mut leader, T0, QuotaMemberRequest { round: 2, need, ..request(1, 2, 0, 0) });
        let given = notices.iter().find_map(|(_, notice)| match notice {
            QuotaLeaderNotice::Answer { granted, .. } => Some(granted.starts),
            QuotaLeaderNotice::Wait { .. } | QuotaLeaderNotice::Ask { .. } => None,
        });
        assert_eq!(given, Some(starts));
    }
}

#[test]
fn call_without_a_channel_spends_no_cps_token() {
    let mut world = world(2, Limits { channels: Some(2), cps: Some(5) });
    world.duration = 100 * MILLI..110 * MILLI;
    (0..20).for_each(|call| world.offer(call % 2));
    world.after(Duration::from_millis(120));
    assert_eq!((world.starts.len(), world.used()), (2, 0));
    world.offer(0);
    world.offer(1);
    world.after(Duration::from_millis(50));
    assert_eq!(world.starts.len(), 4);
}

#[test]
fn number_of_waiting_calls_is_bounded() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    for _ in 0..MAX_CALLS_AWAITING_QUOTA {
        assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
    }
    assert_eq!(member.try_acquire(T0), AcquireOutcome::Refused(CapacityRefusal::Crowded));
    assert_eq!(requests(&mut member).len(), 1, "one request for all");
}

#[test]
fn a_call_that_gives_up_waiting_takes_nothing() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    let AcquireOutcome::Ask(ticket) = member.try_acquire(T0) else { panic!("nothing is free") };
    assert!(member.cancel(ticket) && !member.cancel(ticket));
    let sequence = requests(&mut member)[0].sequence;
    answer(&mut member, T0, sequence, (1, 0), None);
    assert_eq!((member.used(), member.free()), (0, 1));
}

#[test]
fn an_adopted_call_counts_even_above_what_was_granted() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    granted(&mut member, 2);
    (0..3).for_each(|_| member.adopt(T0));
    assert_eq!((member.used(), member.granted()), (4, 4));
    assert_eq!(requests(&mut member).first().map(|request| request.held.channels), Some(3), "the leader hears at once");
}

#[test]
fn quota_freed_by_an_adopted_call_is_unusable_until_the_leader_has_counted_it() {
    let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
    (0..2).for_each(|_| member.adopt(T0));
    let sequence = requests(&mut member)[0].sequence;
    member.release(T0);
    assert_eq!((member.used(), member.free()), (1, 0));
    assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)), "its channel may have been lent anew");
    // Both are counted by now: the limit is not passed, and the next one stays here.
    answer(&mut member, T0, sequence, (2, 0), None);
    member.release(T0);
    assert_eq!(member.free(), 2);
}

/// The result for a call that finds a just-freed channel, after a new leader has responded to the member's report.
fn after_the_next_leader(mut member: QuotaMember, over: Option<bool>) -> AcquireOutcome {
    let next = QuotaLeaderTerm { epoch: TERM.epoch + 1, ..TERM };
    member.handle_input(T0, member::QuotaMemberInput::Leader { node: 9, term: next });
    member.handle_timeout(T0 + FAILED_NODE_QUOTA_HOLD_TIME);
    let sequence = requests(&mut member).pop().expect("it says what it holds").sequence;
    let granted = ChannelsAndCpsTokens::default();
    hear(
        &mut member,
        T0 + FAILED_NODE_QUOTA_HOLD_TIME,
        next,
        QuotaLeaderNotice::Answer { sequence, granted, short: None, round: 1, over },
    );
    member.release(T0 + FAILED_NODE_QUOTA_HOLD_TIME);
    member.try_acquire(T0 + FAILED_NODE_QUOTA_HOLD_TIME)
}

#[test]
fn an_excess_notice_stands_until_the_next_leader_has_counted() {
    let over = || {
        let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
        granted(&mut member, 1);
        assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
        let sequence = requests(&mut member).pop().unwrap().sequence;
        answer(&mut member, T0, sequence, (1, 0), None);
        hear(&mut member, T0, TERM, QuotaLeaderNotice::Ask { round: 2, recall: false, over: true });
        member
    };
    assert!(matches!(after_the_next_leader(over(), None), AcquireOutcome::Ask(_)), "it cannot tell yet");
    assert!(matches!(after_the_next_leader(over(), Some(false)), AcquireOutcome::Taken), "it has counted");
}

#[test]
fn quota_freed_by_an_adopted_call_waits_for_a_leaders_recount() {
    let adopted = || {
        let mut member = member(TEN_CHANNELS, WithoutLeader::Spend);
        (0..2).for_each(|_| member.adopt(T0));
        member
    };
    assert!(matches!(after_the_next_leader(adopted(), None), AcquireOutcome::Ask(_)), "it cannot tell yet");
    assert!(matches!(after_the_next_leader(adopted(), Some(false)), AcquireOutcome::Taken), "it has counted");
}

#[test]
fn a_member_without_its_grant_cannot_report_that_none_is_idle() {
    let mut leader = counted(TEN_CHANNELS, &[1, 2]);
    assert_eq!(given(&submit(&mut leader, T0, request(1, 3, 0, 10)), 1), Some(10));
    assert_eq!(given(&submit(&mut leader, T0, request(2, 3, 0, 1)), 2), None);
    // The question has overtaken the answer: node 1 asks the same again, and its calls have given up meanwhile.
    let again = submit(&mut leader, T0, QuotaMemberRequest { round: 3, ..request(1, 3, 0, 10) });
    assert_eq!((given(&again, 1), given(&again, 2)), (Some(10), None));
    assert!(matches!(again[..], [_, (1, QuotaLeaderNotice::Ask { round: 3, .. })]), "{again:?}");
    assert_eq!(given(&submit(&mut leader, T0, QuotaMemberRequest { round: 3, ..request(1, 4, 0, 0) }), 2), Some(1));
}

#[test]
fn cps_tokens_expire_with_the_term_of_their_leader() {
    let mut member = member(Limits { channels: None, cps: Some(10) }, WithoutLeader::Spend);
    assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
    let sequence = requests(&mut member)[0].sequence;
    answer(&mut member, T0, sequence, (0, 3), None);
    let next = QuotaLeaderTerm { epoch: 8, incarnation: 1 };
    member.handle_input(T0, member::QuotaMemberInput::Leader { node: 9, term: next });
    assert_eq!(requests(&mut member)[0].held.starts, 0);
    assert!(matches!(member.try_acquire(T0), AcquireOutcome::Ask(_)));
}
