//! Parties whose media has not followed a takeover are paused and resumed.

use crate::flows::talking;
use crate::unconfirmed::hang_up;
use call::Input;
use sip::sdp::{MediaDirection, SessionDescription};
use sip::{Method, Transport};
use std::time::Duration;
use testkit::{Agent, AgentScript, World};

const SECOND: Duration = Duration::from_secs(1);
const RESTART_DIRECTIONS: [MediaDirection; 3] =
    [MediaDirection::SendRecv, MediaDirection::Inactive, MediaDirection::SendRecv];

/// A call to a phone that has moved, and whose relay has just reported missing media.
fn restarting(change_callee: impl FnOnce(&mut AgentScript)) -> World {
    let mut world = talking(Some(Transport::Udp));
    world.fail_over(SECOND);
    world.run_for(2 * SECOND);
    change_callee(&mut world.callee().script);
    // The second report finds the call busy.
    for _ in 0..2 {
        world.node.input(world.now, &mut world.net, 0, Input::MediaMissing);
    }
    world
}

/// The directions of the re-INVITEs that a party got. A changed SDP must have a higher version.
#[track_caller]
fn offers(agent: &Agent) -> Vec<MediaDirection> {
    let invites = agent.seen.within.iter().filter(|message| message.method() == Method::Invite);
    let bodies: Vec<_> = invites.map(sip::Message::body).collect();
    let changed = bodies.chunk_by(PartialEq::eq).map(|repeated| &repeated[0]);
    let versions = changed.map(|body| String::from_utf8_lossy(body).split(' ').nth(2)?.parse::<u64>().ok());
    assert!(versions.is_sorted_by(|earlier, later| earlier < later), "{bodies:?}");
    let direction = |body| SessionDescription::from_bytes(body).expect("SDP").media(0).expect("audio").direction();
    bodies.into_iter().map(direction).collect()
}

#[track_caller]
fn assert_continues(mut world: World, expected: [&[MediaDirection]; 2]) {
    world.run_for(5 * SECOND);
    assert_eq!(world.agents.iter().map(offers).collect::<Vec<_>>(), expected, "{}", world.trace());
    assert!(world.agents.iter().all(Agent::is_talking), "{}", world.trace());
    world.act(0, Agent::hang_up);
    world.run_for(60 * SECOND);
    world.assert_settled();
    assert_eq!(world.node.rows.last().map(|row| &*row.reason), Some("bye"));
}

/// The CDR ends within 100 ms of `at`.
#[track_caller]
fn assert_ends(mut world: World, reason: &str, at: u64) {
    world.run_for(200 * SECOND);
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert!(&*row.reason == reason && row.ended.0.abs_diff(at) <= 100, "{} at {}, not {at}", row.reason, row.ended.0);
}

#[test]
fn neither_party_is_resumed_before_both_have_paused() {
    let mut world = restarting(|callee| callee.unresponsive = true);
    world.run_for(SECOND);
    assert_eq!(offers(world.caller()), RESTART_DIRECTIONS[..2]);
    world.callee().script.unresponsive = false;
    assert_continues(world, [&RESTART_DIRECTIONS; 2]);
}

#[test]
fn unreachable_party_neither_keeps_the_other_inactive_nor_ends_the_call() {
    let mut world = restarting(|callee| callee.unresponsive = true);
    world.run_for(3 * SECOND);
    assert_eq!(offers(world.caller()), RESTART_DIRECTIONS);
    world.run_for(65 * SECOND);
    world.callee().script.unresponsive = false;
    assert_continues(world, [&RESTART_DIRECTIONS, &RESTART_DIRECTIONS[..1]]);
}

#[test]
fn party_that_rejects_the_pause_keeps_its_call() {
    assert_continues(
        restarting(|callee| callee.moves = vec![(488, &[])]),
        [&RESTART_DIRECTIONS, &RESTART_DIRECTIONS[..2]],
    );
}

#[test]
fn another_takeover_resumes_paused_parties() {
    let mut world = restarting(|_| {});
    world.run_for(SECOND / 10);
    world.fail_over(SECOND);
    assert_continues(world, [&RESTART_DIRECTIONS; 2]);
}

#[test]
fn party_whose_responses_to_the_pause_are_lost_is_resumed() {
    let mut world = restarting(|callee| callee.mute = true);
    world.run_for(SECOND);
    world.callee().script.mute = false;
    world.run_for(32 * SECOND);
    assert_continues(world, [&RESTART_DIRECTIONS; 2]);
}

#[test]
fn time_is_billed_while_a_pause_is_unanswered() {
    for seconds in [20, 50] {
        let mut world = restarting(|callee| callee.unresponsive = true);
        world.run_for(seconds * SECOND);
        let ended = world.now.wall.0;
        hang_up(&mut world, "operator");
        assert_ends(world, "operator", ended);
    }
}

#[test]
fn time_of_an_unanswered_pause_is_billed_after_another_takeover() {
    let mut world = restarting(|callee| callee.unresponsive = true);
    world.run_for(20 * SECOND);
    world.fail_over(SECOND);
    let heard = world.now.wall.0 - 1_000;
    assert_ends(world, "ended_while_down", heard);
}

#[test]
fn party_that_rejects_the_resume_is_asked_again() {
    let mut world = restarting(|_| {});
    world.run_for(SECOND / 10);
    world.callee().script.moves = vec![(480, &[])];
    assert_continues(world, [&RESTART_DIRECTIONS, &[&RESTART_DIRECTIONS[..], &[MediaDirection::SendRecv]].concat()]);
}

#[test]
fn call_whose_party_stays_paused_is_ended_and_billed_to_the_pause() {
    let mut world = restarting(|_| {});
    world.run_for(SECOND / 10);
    let paused = world.now.wall.0;
    world.callee().script.moves = vec![(403, &[]); 20];
    assert_ends(world, "party does not follow", paused);
}
