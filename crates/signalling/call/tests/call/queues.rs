//! Queues and conference rooms, with the real coordinator.

use call::Input;
use call::effect::{MediaEngineRequest, MediaSide};
use coordinator::PhoneStates;
use proto::VisitStatus;
use sip::Method;
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};
use transcoder::Digit;

const SECOND: Duration = Duration::from_secs(1);
/// Parties 0 to 3 are callers.
const CALLERS: [&str; 4] = ["+447700900000", "+447700900001", "+447700900002", "+447700900003"];
const ANN: usize = 4;
const BOB: usize = 5;
const SUPPORT: &str = "442071230000";
const SALES: &str = "442071230001";
const ROOM: &str = "442071230002";
const DIRECT: &str = "442071230003";
const PINS: &str = "pin = '111111'\nmoderator_pin = '222222'";

const TABLES: &str = "
account = [{ name = 'acme', currency = 'EUR' }]
trunk = [{ name = 'carrier', ingress = { from = ['192.0.2.0/24'], caller_policy = 'pass' } }]
user = [
  { name = 'ann', account = 'acme', password = 'secret of ann' },
  { name = 'bob', account = 'acme', password = 'secret of bob' },
]
number = [
  { number = '+442071230000', account = 'acme', to = 'queue:support' },
  { number = '+442071230001', account = 'acme', to = 'queue:sales' },
  { number = '+442071230002', account = 'acme', to = 'room:board' },
  { number = '+442071230003', account = 'acme', to = 'user:ann' },
]
[[queue]]
name = 'sales'
agents = ['ann']
";

fn configure(world: &mut World, queue: &str, room: &str) {
    world.node.view = view(&format!("{TABLES}[[queue]]\nname = 'support'\n{queue}\n[[room]]\nname = 'board'\n{room}"));
}

fn office(queue: &str, room: &str) -> World {
    let mut world = World::new(7, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 5]);
    world.agents.iter_mut().zip(CALLERS).for_each(|(caller, number)| caller.script.user = number);
    world.node.policy.users = vec!["ann", "bob"];
    world.node.policy.contacts = vec![world.agents[ANN].address, world.agents[BOB].address];
    configure(&mut world, queue, room);
    world
}

fn dial(world: &mut World, caller: usize, number: &str) {
    world.act(caller, |caller, now| caller.call(now, number));
    world.run_for(SECOND * 2);
}

fn hang_up(world: &mut World, party: usize) {
    world.act(party, Agent::hang_up);
    world.run_for(SECOND * 3);
}

/// Presses keys in the call with this index.
fn press(world: &mut World, call: usize, keys: &str) {
    for code in keys.bytes().filter_map(Digit::code_of) {
        let input = Input::MediaDigit { to: MediaSide::B, digit: Digit { code, duration_ms: 80 } };
        world.node.input(world.now, &mut world.net, call, input);
    }
    world.run_for(SECOND * 2);
}

fn status(world: &mut World, venue: &str) -> VisitStatus {
    world.node.coordinator.status(world.now.mono, world.node.view.tables(), venue, &PhoneStates::new())
}

/// The callers in a venue, in order.
fn present(world: &mut World, venue: &str) -> Vec<usize> {
    let index = |caller: &str| CALLERS.iter().position(|it| it.ends_with(caller)).expect("a caller");
    status(world, venue).visits.iter().map(|visit| index(&visit.caller)).collect()
}

/// The agents that have answered, in order.
fn answered(world: &World) -> Vec<usize> {
    let mut rows: Vec<_> = world.node.opened.iter().filter(|row| !row.egress_trunk.contains(':')).collect();
    rows.dedup_by_key(|row| row.call);
    rows.iter().map(|row| if row.extension.egress_user == "ann" { ANN } else { BOB }).collect()
}

fn last_reason(world: &World) -> &str {
    &world.node.rows.last().expect("a CDR").reason
}

fn settle(mut world: World) {
    (0..CALLERS.len()).for_each(|caller| world.act(caller, Agent::hang_up));
    world.run_for(SECOND * 300);
    world.assert_settled();
    assert!(!world.agents.iter().any(Agent::is_talking), "{}", world.trace());
}

#[test]
fn callers_keep_their_order_through_a_takeover() {
    let mut world = office("agents = ['ann']\npaused = ['ann']", "");
    [2, 0, 1].into_iter().for_each(|caller| dial(&mut world, caller, SUPPORT));
    world.fail_over(SECOND);
    dial(&mut world, 3, SUPPORT);
    assert_eq!(present(&mut world, "queue:support"), [2, 0, 1, 3]);
    configure(&mut world, "agents = ['ann']", "");
    world.run_for(SECOND * 3);
    assert_eq!(present(&mut world, "queue:support"), [0, 1, 3], "{}", world.trace());
    assert_eq!(last_reason(&world), "answered by agent");
    hang_up(&mut world, 2);
    assert_eq!(present(&mut world, "queue:support"), [1, 3], "{}", world.trace());
    settle(world);
}

#[test]
fn longest_idle_agent_gets_the_call() {
    let mut world = office("agents = ['ann', 'bob']", "");
    for caller in 0..3 {
        dial(&mut world, caller, SUPPORT);
        hang_up(&mut world, caller);
    }
    assert_eq!(answered(&world), [ANN, BOB, ANN], "{}", world.trace());
    settle(world);
}

#[test]
fn music_continues_while_a_call_passes_from_one_agent_to_the_next() {
    let mut world = office("agents = ['ann', 'bob']\nring_seconds = 3", "");
    world.agents[ANN].script.answers.clear();
    dial(&mut world, 0, SUPPORT);
    world.run_for(SECOND * 4);
    assert_eq!(answered(&world), [BOB], "{}", world.trace());
    assert_eq!(
        world.node.engine.iter().filter(|it| matches!(it, MediaEngineRequest::Play { playback: Some(_), .. })).count(),
        1
    );
    settle(world);
}

#[test]
fn ringing_agents_are_rung_again_after_a_takeover_and_released_when_the_caller_leaves() {
    let mut world = office("agents = ['ann', 'bob']\nring = 'all'", "");
    for agent in [ANN, BOB] {
        world.agents[agent].script.answers.clear();
    }
    let invites = |world: &World| {
        [ANN, BOB].map(|it| world.agents[it].seen.requests.iter().filter(|it| **it == Method::Invite).count())
    };
    (0..3).for_each(|caller| dial(&mut world, caller, SUPPORT));
    assert_eq!(invites(&world), [1, 1]);
    world.fail_over(SECOND);
    world.run_for(SECOND * 2);
    // Between the two calls, a re-INVITE asks whether the first was answered.
    assert_eq!(invites(&world), [3, 3], "{}", world.trace());
    for agent in [ANN, BOB] {
        world.agents[agent].script = AgentScript::default();
    }
    hang_up(&mut world, 0);
    world.run_for(SECOND * 2);
    assert_eq!(answered(&world), [ANN, BOB], "{}", world.trace());
    settle(world);
}

#[test]
fn agent_whose_answer_crosses_the_hangup_is_released() {
    let mut world = office("agents = ['ann']\nwrap_up_seconds = 60", "");
    world.agents[ANN].script =
        AgentScript { answers: Vec::new(), answer_crosses_cancel: true, ..AgentScript::default() };
    dial(&mut world, 0, SUPPORT);
    hang_up(&mut world, 0);
    assert!(world.agents[ANN].seen.requests.contains(&Method::Bye), "{}", world.trace());
    world.agents[ANN].script = AgentScript::default();
    dial(&mut world, 1, SUPPORT);
    assert_eq!(last_reason(&world), "answered by agent");
    settle(world);
}

#[test]
fn direct_call_and_wrap_up_keep_an_agent_from_all_queues() {
    let mut world = office("agents = ['ann']\nwrap_up_seconds = 10", "");
    [DIRECT, SUPPORT, SALES].into_iter().enumerate().for_each(|(caller, number)| dial(&mut world, caller, number));
    assert_eq!(present(&mut world, "queue:support"), [1]);
    hang_up(&mut world, 0);
    assert!(present(&mut world, "queue:support").is_empty(), "{}", world.trace());
    hang_up(&mut world, 1);
    world.run_for(SECOND * 6);
    assert_eq!(present(&mut world, "queue:sales"), [2]);
    world.run_for(SECOND * 4);
    assert_eq!(answered(&world), [ANN; 3]);
    settle(world);
}

#[test]
fn full_queue_and_long_wait_overflow() {
    let mut world = office("max_callers = 1\nmax_wait_seconds = 10", "");
    (0..2).for_each(|caller| dial(&mut world, caller, SUPPORT));
    assert_eq!(last_reason(&world), "queue full");
    world.fail_over(SECOND);
    world.run_for(SECOND * 8);
    assert_eq!(last_reason(&world), "queue timeout");
    configure(&mut world, "max_callers = 1\non_overflow = 'user:bob'", "");
    (2..4).for_each(|caller| dial(&mut world, caller, SUPPORT));
    assert_eq!((present(&mut world, "queue:support"), answered(&world)), (vec![2], vec![BOB]));
    settle(world);
}

#[test]
fn moderator_opens_a_full_room_and_mutes_and_removes_across_a_takeover() {
    let mut world = office("", &format!("{PINS}\nwait_for_moderator = true\nmax_participants = 2"));
    let states = |world: &mut World| {
        Vec::from_iter(status(world, "room:board").visits.iter().map(|it| (it.is_mixed, it.is_muted)))
    };
    for caller in 0..3 {
        dial(&mut world, caller, ROOM);
        press(&mut world, caller, "111111#");
    }
    world.run_for(SECOND * 60);
    assert_eq!(last_reason(&world), "room unavailable");
    assert_eq!(states(&mut world), [(false, false); 2]);
    dial(&mut world, 3, ROOM);
    press(&mut world, 2, "222");
    world.fail_over(SECOND);
    world.run_for(SECOND);
    press(&mut world, 2, "222#");
    press(&mut world, 0, "*5*3");
    assert_eq!(states(&mut world), [(true, false); 3], "only a moderator has these keys");
    press(&mut world, 2, "*5");
    world.fail_over(SECOND);
    press(&mut world, 0, "*6");
    assert_eq!(states(&mut world), [(true, false), (true, true), (true, false)]);
    press(&mut world, 2, "*3");
    assert_eq!(present(&mut world, "room:board"), [0, 3]);
    assert_eq!(last_reason(&world), "removed from room");
    settle(world);
}

#[test]
fn party_that_a_moderator_transfers_into_a_room_is_listed_as_itself() {
    let mut world = office("", PINS);
    dial(&mut world, 0, ROOM);
    press(&mut world, 0, "222222#");
    dial(&mut world, 1, DIRECT);
    let target = format!("<sip:{ROOM}@192.0.2.100?Replaces={}>", world.agents[0].replaces());
    world.act(ANN, |agent, now| agent.refer(now, &target));
    world.run_for(SECOND * 3);
    assert_eq!(present(&mut world, "room:board"), [1], "{}", world.trace());
    assert!(status(&mut world, "room:board").visits.iter().all(|it| it.is_mixed && !it.is_moderator));
    settle(world);
}

#[test]
fn wrong_pins_are_limited_over_all_calls() {
    let mut world = office("", PINS);
    world.agents.truncate(1);
    let attempt = |world: &mut World, user, pins: &[&str]| {
        let address = ([192, 0, 2, 1 + world.agents.len() as u8], 5060).into();
        world.agents.push(Agent::new(address, world.node.address, AgentScript { user, ..AgentScript::default() }));
        let caller = world.agents.len() - 1;
        dial(world, caller, ROOM);
        let call = world.node.calls.len() - 1;
        pins.iter().for_each(|pin| press(world, call, pin));
        world.run_for(SECOND * 8);
        hang_up(world, caller);
        world.run_for(SECOND * 15);
        last_reason(world).to_owned()
    };
    for user in [CALLERS[0], CALLERS[1]] {
        assert_eq!(attempt(&mut world, user, &["111111#"]), "bye", "another caller's guesses do not count");
        (0..3).for_each(|_| assert_eq!(attempt(&mut world, user, &["123456#"; 3]), "wrong room PIN"));
        assert_eq!(attempt(&mut world, user, &["111111#"]), "room locked");
    }
    (0..2).for_each(|_| assert_eq!(attempt(&mut world, CALLERS[2], &["1111111#"; 3]), "wrong room PIN"));
    assert_eq!(attempt(&mut world, CALLERS[3], &["1#", "222222#"]), "room locked", "after the 25th");
    assert!(status(&mut world, "room:board").is_locked);
    world.run_for(SECOND * 600);
    assert_eq!(attempt(&mut world, CALLERS[0], &["111111#"]), "bye");
}
