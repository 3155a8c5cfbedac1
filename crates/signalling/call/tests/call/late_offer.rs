//! Calls between a caller that sends INVITEs without SDP and a trunk that needs SDP in all of them.

use crate::trunk_options::{CALLEE, CALLER, SECOND, calling, dial, early, invite, last_sdp, with_100rel, world};
use sip::{Message, Method, Name};
use testkit::agent::ScriptedFinalResponse;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const NO_LATE_OFFER: &str = "late_offer = 'never'";
const PRACK: &str = "prack = 'local'";

fn caller() -> AgentScript {
    AgentScript { sdp: false, negotiates: true, ..with_100rel("Supported") }
}

fn callee() -> AgentScript {
    AgentScript { negotiates: true, ..early(false) }
}

/// Asserts that both parties send their audio to the node, and that the callee had SDP in every INVITE.
#[track_caller]
fn assert_connected(world: &World) {
    let sends_here = |agent: &Agent| agent.media_target().is_some_and(|to| to.ip() == world.node.address.ip());
    assert!(world.agents[..2].iter().all(|agent| agent.is_talking() && sends_here(agent)), "{}", world.trace());
    let reinvites = world.agents[CALLEE].seen.within.iter().filter(|it| it.method() == Method::Invite);
    assert!(reinvites.chain([invite(world)]).all(Message::has_sdp));
    assert_eq!(world.node.wire.faults, [""; 0]);
}

#[test]
fn reinvites_without_sdp_move_hold_and_resume_the_call() {
    let mut world = calling("", NO_LATE_OFFER, caller(), callee());
    for (direction, port) in [("inactive", 4000), ("sendonly", 5000), ("sendrecv", 6000)] {
        world.act(CALLER, |agent, now| agent.reinvite_without_offer(now, direction));
        world.caller().script.port = port;
        world.run_for(SECOND);
        assert!(last_sdp(&world, CALLEE).contains(direction), "{direction}\n{}", world.trace());
    }
    let mut relayed = world.node.media_updates.iter().rev().take(2);
    assert!(relayed.any(|it| it.sends && it.receives && it.remote.is_some_and(|to| to.port() == 6000)));
    assert_connected(&world);
}

#[test]
fn a_hold_can_be_ended_after_the_held_party_has_refreshed_it() {
    let mut world = calling("", NO_LATE_OFFER, caller(), AgentScript::default());
    world.act(CALLER, |agent, now| agent.reinvite_without_offer(now, "inactive"));
    world.run_for(SECOND);
    world.act(CALLEE, |agent, now| {
        let offer = agent.describe("inactive");
        agent.request(now, "INVITE", "application/sdp", &offer);
    });
    world.run_for(SECOND);
    world.act(CALLER, |agent, now| agent.reinvite_without_offer(now, "sendrecv"));
    world.run_for(SECOND);
    assert!([CALLER, CALLEE].iter().all(|at| last_sdp(&world, *at).contains("a=sendrecv")), "{}", world.trace());
}

#[test]
fn an_invite_with_replaces_and_without_sdp_gets_our_offer() {
    let mut world = calling("", NO_LATE_OFFER, caller(), callee());
    let address = "192.0.2.1:5062".parse().expect("an address");
    let dialog = world.caller().dialog_id();
    let script = AgentScript { headers: vec![("Replaces", dialog)], ..caller() };
    world.agents[2] = Agent::new(address, world.node.address, script);
    world.agents[2].name = "second-phone".into();
    world.act(2, |agent, now| agent.call(now, "442071230000"));
    world.run_for(SECOND * 2);
    assert!(!world.caller().is_talking(), "{}", world.trace());
    world.agents.swap(CALLER, 2);
    assert_connected(&world);
}

#[test]
fn the_callee_is_offered_100rel_with_our_offer() {
    let callee = AgentScript { requires_100rel: true, quiet_answer: true, ..early(true) };
    let world = calling("", &format!("{NO_LATE_OFFER}\n{PRACK}"), caller(), callee);
    assert!(invite(&world).lists(Name::Supported, "100rel"));
    assert!(world.agents[CALLEE].seen.requests.contains(&Method::Prack));
    assert_connected(&world);
}

#[test]
fn early_media_is_negotiated_in_the_prack_and_any_fork_may_answer() {
    for (fork, srtp) in [(0, "off"), (0, "required"), (1, "off"), (1, "required")] {
        let answers = vec![ScriptedFinalResponse { after: SECOND * 3, code: 200, fork }];
        let callee = AgentScript { answers, requires_sdes: srtp == "required", ..callee() };
        let mut world = calling(PRACK, &format!("{NO_LATE_OFFER}\nsrtp = '{srtp}'"), caller(), callee);
        let relayed = &world.node.media_updates;
        assert!(relayed.len() == 2 && relayed.iter().all(|it| it.receives), "{}", world.trace());
        world.run_for(SECOND * 2);
        assert_connected(&world);
        // A dialog has only one offer per INVITE.
        assert_eq!(world.caller().seen.answer.as_ref().map(Message::has_sdp), Some(fork == 1));
    }
}

#[test]
fn the_next_trunk_is_called_without_sdp_after_a_failure() {
    let world = calling(PRACK, NO_LATE_OFFER, caller(), AgentScript::refuses(503));
    assert_eq!(world.agents[2].seen.invite.as_ref().map(Message::has_sdp), Some(false));
    assert!([CALLER, 2].iter().all(|at| world.agents[*at].media_target().is_some()), "{}", world.trace());
}

#[test]
fn a_takeover_before_the_ack_moves_both_parties() {
    for ingress in ["", PRACK] {
        let mut world =
            dial(world(ingress, NO_LATE_OFFER, NetworkFaults::default(), 1, caller(), callee()), SECOND / 4);
        world.caller().script.unresponsive = true;
        world.run_for(SECOND / 4);
        world.caller().script.unresponsive = false;
        world.fail_over(SECOND / 10);
        world.run_for(SECOND * 5);
        assert_connected(&world);
    }
}

#[test]
fn calls_end_cleanly_on_a_bad_network() {
    for seed in 0..60 {
        let caller = AgentScript { hangup: Some(SECOND), ..caller() };
        let faults = NetworkFaults { loss: 150, duplication: 100, jitter_ms: 200 };
        dial(world(PRACK, NO_LATE_OFFER, faults, seed, caller, callee()), SECOND * 400).assert_settled_for(seed);
    }
}
