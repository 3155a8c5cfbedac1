//! Parties whose media has not followed a takeover are paused and resumed.

use call::Input;
use sip::Method;
use sip::sdp::{Direction, Session};
use std::time::Duration;
use testkit::{Agent, Faults, Script, World};

const SECOND: Duration = Duration::from_secs(1);
const RESTARTED: [Direction; 3] = [Direction::SendRecv, Direction::Inactive, Direction::SendRecv];

/// A call that has moved, and whose relay has just reported missing media.
fn restarting(change_callee: impl FnOnce(&mut Script)) -> World {
    let mut world = World::new(5, Faults::default(), Script::default(), vec![Script::default()]);
    world.call("442071230000");
    world.run_for(2 * SECOND);
    world.fail_over(SECOND);
    world.run_for(2 * SECOND);
    change_callee(&mut world.callee().script);
    // The second report finds the call busy.
    for _ in 0..2 {
        world.node.input(world.now, &mut world.net, 0, Input::MediaMissing);
    }
    world
}

/// The directions of the re-INVITEs that a party got. Their SDP versions must rise.
#[track_caller]
fn offers(agent: &Agent) -> Vec<Direction> {
    let invites = agent.seen.within.iter().filter(|message| message.method() == Method::Invite);
    let bodies: Vec<_> = invites.map(sip::Message::body).collect();
    let versions = bodies.iter().map(|body| String::from_utf8_lossy(body).split(' ').nth(2)?.parse::<u64>().ok());
    assert!(versions.is_sorted_by(|earlier, later| earlier < later), "{bodies:?}");
    let direction = |body| Session::from_bytes(body).expect("SDP").media(0).expect("audio").direction();
    bodies.into_iter().map(direction).collect()
}

#[track_caller]
fn assert_continues(mut world: World, expected: [&[Direction]; 2]) {
    world.run_for(5 * SECOND);
    assert_eq!(world.agents.iter().map(offers).collect::<Vec<_>>(), expected, "{}", world.trace());
    assert!(world.agents.iter().all(Agent::is_talking), "{}", world.trace());
    world.act(0, Agent::hang_up);
    world.run_for(60 * SECOND);
    world.assert_settled();
    assert_eq!(world.node.rows.last().map(|row| &*row.reason), Some("bye"));
}

#[test]
fn neither_party_is_resumed_before_both_have_paused() {
    let mut world = restarting(|callee| callee.unresponsive = true);
    world.run_for(SECOND);
    assert_eq!(offers(world.caller()), RESTARTED[..2]);
    world.callee().script.unresponsive = false;
    assert_continues(world, [&RESTARTED; 2]);
}

#[test]
fn unreachable_party_neither_keeps_the_other_inactive_nor_ends_the_call() {
    let mut world = restarting(|callee| callee.unresponsive = true);
    world.run_for(3 * SECOND);
    assert_eq!(offers(world.caller()), RESTARTED);
    world.run_for(60 * SECOND);
    world.callee().script.unresponsive = false;
    assert_continues(world, [&RESTARTED, &RESTARTED[..1]]);
}

#[test]
fn party_that_rejects_the_pause_keeps_its_call() {
    assert_continues(restarting(|callee| callee.moves = vec![(488, &[])]), [&RESTARTED, &RESTARTED[..2]]);
}

#[test]
fn another_takeover_resumes_paused_parties() {
    let mut world = restarting(|_| {});
    world.run_for(SECOND / 10);
    world.fail_over(SECOND);
    assert_continues(world, [&RESTARTED; 2]);
}
