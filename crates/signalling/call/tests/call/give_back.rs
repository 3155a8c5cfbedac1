//! A takeover that only one party follows goes back to the former node, and no party gets a needless BYE.

use call::record::CDR_REASON_ENDED_ELSEWHERE;
use call::{Input, TentativeOutcome};
use sip::Method;
use std::net::SocketAddr;
use std::time::Duration;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ALICE: usize = 0;
const BOB: usize = 1;

/// An answered call, whose takeover will be tentative.
fn talking() -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert!(world.agents.iter().all(Agent::is_talking), "{}", world.trace());
    world.node.policy.takes_over_tentatively = true;
    world
}

fn media_targets(world: &World) -> [Option<SocketAddr>; 2] {
    [ALICE, BOB].map(|party| world.agents[party].media_target())
}

fn count(world: &World, party: usize, method: Method) -> usize {
    world.agents[party].seen.requests.iter().filter(|request| **request == method).count()
}

#[track_caller]
fn assert_given_back(world: &World, before: [Option<SocketAddr>; 2]) {
    assert_eq!(world.node.calls[0].tentative_outcome(), TentativeOutcome::PartyStayed, "{}", world.trace());
    assert_eq!(media_targets(world), before, "{}", world.trace());
    assert!(!world.trace().contains("BYE sip:") && world.node.rows.is_empty(), "{}", world.trace());
    assert!(world.agents.iter().all(|agent| agent.seen.origin_faults.is_empty()), "{}", world.trace());
}

#[test]
fn takeover_that_both_parties_follow_is_committed() {
    let mut world = talking();
    let before = media_targets(&world);
    world.fail_over(SECOND);
    assert_eq!(world.node.calls[0].tentative_outcome(), TentativeOutcome::Pending);
    world.run_for(SECOND);
    assert_eq!(world.node.calls[0].tentative_outcome(), TentativeOutcome::Committed);
    assert!(media_targets(&world).iter().zip(before).all(|(now, before)| *now != before), "{}", world.trace());
}

#[test]
fn party_that_refuses_brings_the_other_one_back_at_once() {
    for refusing in [ALICE, BOB] {
        let mut world = talking();
        let before = media_targets(&world);
        world.agents[refusing].script.moves = vec![(403, &[])];
        world.fail_over(SECOND);
        world.run_for(SECOND);
        assert_eq!(media_targets(&world), before, "{}", world.trace());
        world.run_for(SECOND * 3);
        assert_given_back(&world, before);
    }
}

#[test]
fn silent_party_costs_the_other_one_two_seconds_of_audio() {
    let mut world = talking();
    let before = media_targets(&world);
    world.agents[BOB].script.unresponsive = true;
    world.fail_over(SECOND);
    world.run_for(SECOND);
    assert_ne!(media_targets(&world), before);
    world.run_for(SECOND * 2);
    assert_eq!(media_targets(&world), before, "{}", world.trace());
    assert_eq!(world.node.calls[0].tentative_outcome(), TentativeOutcome::Pending, "its response may still come");
    world.run_for(SECOND * 35);
    assert_given_back(&world, before);
}

#[test]
fn party_that_follows_late_moves_the_other_one_again() {
    let mut world = talking();
    let before = media_targets(&world);
    world.agents[BOB].script.unresponsive = true;
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    world.agents[BOB].script.unresponsive = false;
    world.run_for(SECOND * 5);
    assert_eq!(world.node.calls[0].tentative_outcome(), TentativeOutcome::Committed, "{}", world.trace());
    assert!(media_targets(&world).iter().zip(before).all(|(now, before)| *now != before), "{}", world.trace());
    world.act(ALICE, Agent::hang_up);
    world.run_for(SECOND * 60);
    world.assert_settled();
}

#[test]
fn party_whose_audio_arrives_has_moved_without_a_response() {
    let mut world = talking();
    let before = media_targets(&world);
    world.agents[BOB].script.unresponsive = true;
    world.fail_over(SECOND);
    for _ in 0..5 {
        world.run_for(SECOND);
        let node = &mut world.node;
        let cx = call::NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
        node.calls[0].on_silence_report(&cx, world.now, [Some(Duration::ZERO); 2], call::NodeConnectivity::Whole);
        assert_ne!(media_targets(&world)[ALICE], before[ALICE], "{}", world.trace());
    }
}

#[test]
fn takeover_without_ports_is_given_back() {
    let mut world = talking();
    let before = media_targets(&world);
    world.node.policy.no_ports = true;
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    assert_given_back(&world, before);
}

#[test]
fn former_node_ends_a_call_that_was_given_back() {
    for has_resumed in [false, true] {
        let mut world = talking();
        let mut former = world.node.calls[0].clone();
        let former_address = world.node.address;
        world.agents[BOB].script.moves = vec![(403, &[])];
        world.fail_over(SECOND);
        world.run_for(SECOND * 4);
        if has_resumed {
            let node = &world.node;
            let cx = call::NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
            former.resume_after_attempted_takeover(&cx, world.now, false);
        } else {
            former.note_lost_lease();
        }
        world.node.calls[0] = former;
        world.node.address = former_address;
        world.act(BOB, Agent::hang_up);
        world.run_for(SECOND);
        assert!(world.agents[ALICE].seen.ended, "{}", world.trace());
        assert_eq!(world.trace().contains("SIP/2.0 500"), !has_resumed, "{}", world.trace());
    }
}

#[test]
fn former_node_fetches_back_a_party_whose_new_node_has_failed() {
    let mut world = talking();
    let before = media_targets(&world);
    let mut former = world.node.calls[0].clone();
    let former_address = world.node.address;
    world.agents[BOB].script.unresponsive = true;
    world.fail_over(SECOND);
    world.run_for(SECOND);
    let node = &world.node;
    let cx = call::NodeContext { view: &node.view, settings: &node.settings, locals: &node.locals };
    former.resume_after_attempted_takeover(&cx, world.now, true);
    world.node.calls[0] = former;
    world.node.address = former_address;
    world.run_for(SECOND * 40);
    assert_eq!(media_targets(&world), before, "{}", world.trace());
    assert!(world.node.calls[0].is_ready_to_move() && !world.trace().contains("BYE sip:"), "{}", world.trace());
}

#[test]
fn parties_that_left_before_the_takeover_get_no_bye() {
    let mut world = talking();
    world.agents.iter_mut().for_each(Agent::forget);
    world.fail_over(SECOND);
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert!(!world.trace().contains("BYE sip:"), "{}", world.trace());
}

#[test]
fn hangup_on_the_former_node_sends_bye_only_to_the_party_that_is_left() {
    let mut world = talking();
    world.fail_over(SECOND);
    world.run_for(SECOND);
    world.agents[BOB].forget();
    world.node.input(world.now, &mut world.net, 0, Input::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE });
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!([ALICE, BOB].map(|party| count(&world, party, Method::Bye)), [1, 0], "{}", world.trace());
}
