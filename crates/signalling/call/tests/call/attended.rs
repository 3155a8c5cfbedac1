//! Attended transfer (RFC 5589 §7): two calls with one party in common are joined, by REFER with Replaces and by INVITE
//! with Replaces (RFC 3891). Bob's second line is Dave's agent.

use call::record::EndedBy;
use sip::{Method, Name};
use std::time::Duration;
use testkit::agent::ScriptedFinalResponse;
use testkit::tables::transfers;
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;
const LINE_TWO: usize = 3;
const CAROL_LINE_TWO: usize = 4;
const ERIN: usize = 5;

/// Alice talks to Bob, who holds her and talks to Carol on his second line.
fn consulting() -> World {
    consulting_with(transfers())
}

fn consulting_with(view: routing::View) -> World {
    consulting_among(4, view)
}

fn consulting_among(agents: usize, view: routing::View) -> World {
    let mut world = World::new(
        5,
        NetworkFaults::default(),
        AgentScript::default(),
        (1..agents).map(|_| AgentScript::default()).collect(),
    );
    world.node.view = view;
    world.call("442071230000");
    world.run_for(SECOND * 2);
    hold(&mut world, BOB);
    world.act(LINE_TWO, |agent, now| agent.call(now, "4930123456"));
    world.run_for(SECOND * 2);
    assert!((0..4).all(|who| world.agents[who].is_talking()), "{}", world.trace());
    world
}

fn hold(world: &mut World, who: usize) {
    world.act(who, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
}

/// A party asks for the other call of its own.
fn refer(world: &mut World, who: usize, other_line: usize) {
    let target = format!("<sip:4930123456@192.0.2.100?Replaces={}>", world.agents[other_line].replaces());
    world.act(who, |agent, now| agent.refer(now, &target));
}

/// Runs until Bob has received his 202 and nothing else has been delivered.
fn until_accepted(world: &mut World) {
    while world.agents[BOB].seen.replies.last() != Some(&(Method::Refer, 202)) {
        world.run_for(Duration::from_millis(1));
    }
}

fn assert_joined(world: &World) {
    for who in [ALICE, CAROL] {
        assert!(world.agents[who].is_talking(), "{who}\n{}", world.trace());
        let sent_sdp = world.agents[who].seen.sdp.as_ref().expect("told");
        assert!(String::from_utf8_lossy(sent_sdp).contains("a=sendrecv"), "{who} is not on hold\n{}", world.trace());
    }
    for who in [BOB, LINE_TWO] {
        assert!(world.agents[who].seen.ended, "{who} is free\n{}", world.trace());
    }
}

#[test]
fn open_and_final_rows_name_the_other_call_also_after_a_takeover() {
    let assert_linked = |rows: &[call::record::CdrRow]| {
        let [one, other] = rows else { panic!("{rows:?}") };
        for (row, other) in [(one, other), (other, one)] {
            assert_eq!(row.extension.findings.as_ref().expect("a link").linked_calls, [other.call.to_string()]);
        }
    };
    let mut world = consulting();
    refer(&mut world, BOB, LINE_TWO);
    world.run_for(SECOND * 5);
    assert_linked(&world.node.revised);
    world.fail_over(SECOND / 10);
    world.run_for(SECOND * 10);
    assert_linked(&end(world, ALICE).node.rows);
}

fn end(mut world: World, who: usize) -> World {
    world.act(who, testkit::Agent::hang_up);
    world.run_for(SECOND * 150);
    assert!(world.agents.iter().all(|agent| agent.seen.ended), "{}", world.trace());
    world.assert_settled();
    world
}

#[test]
fn attended_transfer_joins_both_peers_and_releases_the_transferor() {
    let mut world = consulting();
    refer(&mut world, BOB, LINE_TWO);
    world.run_for(SECOND * 5);
    assert_eq!(world.agents[BOB].seen.replies.last(), Some(&(Method::Refer, 202)), "{}", world.trace());
    assert_eq!(world.agents[BOB].seen.notified, [(100, false), (200, true)], "{}", world.trace());
    assert_joined(&world);
    assert_eq!((world.node.books.admitted, world.node.books.acquired), (1, 1), "Bob's channels are given back");
    // Messages between the two parties pass through both calls.
    for (from, to) in [(ALICE, CAROL), (CAROL, ALICE)] {
        world.act(from, |agent, now| agent.request(now, "INFO", "application/dtmf-relay", b"Signal=1"));
        world.run_for(SECOND);
        assert_eq!(world.agents[to].seen.requests.last(), Some(&Method::Info), "{}", world.trace());
        hold(&mut world, from);
        assert_eq!(world.agents[from].seen.finals.last(), Some(&200), "{}", world.trace());
        let sent_sdp = world.agents[to].seen.sdp.as_ref().expect("told");
        assert!(String::from_utf8_lossy(sent_sdp).contains("a=sendonly"), "{}", world.trace());
    }
    world.run_for(SECOND * 60);
    let world = end(world, CAROL);
    let rows: Vec<_> =
        world.node.rows.iter().map(|row| (&*row.ingress_trunk, &*row.egress_trunk, row.is_final)).collect();
    assert!(rows.contains(&("one", "two", true)) && rows.contains(&("four", "three", true)), "{rows:?}");
    assert!(world.node.rows.iter().all(|row| row.duration_ms > 60_000), "both go on: {:?}", world.node.rows);
}

#[test]
fn refer_may_be_sent_in_the_consultation_call() {
    let mut world = consulting();
    refer(&mut world, LINE_TWO, BOB);
    world.run_for(SECOND * 5);
    assert_joined(&world);
    end(world, ALICE);
}

#[test]
fn transferor_hangup_after_the_202_does_not_abort_the_transfer() {
    for which in [&[BOB][..], &[LINE_TWO], &[BOB, LINE_TWO]] {
        let mut world = consulting();
        refer(&mut world, BOB, LINE_TWO);
        until_accepted(&mut world);
        which.iter().for_each(|who| world.act(*who, testkit::Agent::hang_up));
        world.run_for(SECOND * 5);
        assert_joined(&world);
        end(world, CAROL);
    }
}

#[test]
fn rejected_attended_transfer_leaves_both_calls_unchanged() {
    let mut world = consulting();
    world.agents[CAROL].script.busy = 100;
    refer(&mut world, BOB, LINE_TWO);
    world.run_for(SECOND * 40);
    let sent_sdp = world.agents[BOB].seen.notified.last().copied();
    assert!(sent_sdp.is_some_and(|(code, is_last)| code >= 400 && is_last), "{sent_sdp:?}\n{}", world.trace());
    assert!((0..4).all(|who| world.agents[who].is_talking()), "{}", world.trace());
    world.act(LINE_TWO, testkit::Agent::hang_up);
    world.run_for(SECOND * 5);
    assert!(world.agents[CAROL].seen.ended && world.agents[ALICE].is_talking());
    end(world, ALICE);
}

#[test]
fn failed_transfer_ends_the_call_if_the_transferor_has_hung_up() {
    let mut world = consulting();
    world.agents[CAROL].script.busy = 100;
    refer(&mut world, BOB, LINE_TWO);
    until_accepted(&mut world);
    world.act(BOB, testkit::Agent::hang_up);
    world.act(LINE_TWO, testkit::Agent::hang_up);
    world.run_for(SECOND * 200);
    assert!(world.agents.iter().all(|agent| agent.seen.ended), "{}", world.trace());
    world.assert_settled();
}

#[test]
fn unknown_dialog_cannot_be_replaced() {
    let mut world = consulting();
    let own = world.agents[BOB].replaces();
    for named in ["a%3Bto-tag%3Db%3Bfrom-tag%3Dc", "nonsense", &*own] {
        let target = format!("<sip:4930123456@192.0.2.100?Replaces={named}>");
        world.act(BOB, |agent, now| agent.refer(now, &target));
        world.run_for(SECOND);
        assert_eq!(world.agents[BOB].seen.replies.last(), Some(&(Method::Refer, 603)), "{named}");
    }
    // One of ours that is over by now.
    let former = world.agents[LINE_TWO].replaces();
    world.act(LINE_TWO, testkit::Agent::hang_up);
    world.run_for(SECOND);
    world.act(BOB, |agent, now| agent.refer(now, &format!("<sip:1@192.0.2.100?Replaces={former}>")));
    world.run_for(SECOND * 2);
    assert_eq!(world.agents[BOB].seen.notified.last(), Some(&(481, true)), "{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking());
    end(world, ALICE);
}

#[test]
fn invite_with_replaces_moves_the_call_to_another_phone() {
    let [alice, bob] = std::array::from_fn(|_| AgentScript::default());
    let mut world = World::new(5, NetworkFaults::default(), alice, vec![bob, AgentScript::default()]);
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(SECOND * 2);
    let replaces = world.agents[BOB].replaces().replace("%3B", ";").replace("%3D", "=").replace("%40", "@");
    world.agents[CAROL].script.headers = vec![("Replaces", replaces), ("Require", "replaces".to_owned())];
    world.act(CAROL, |agent, now| agent.call(now, "442071230000"));
    world.run_for(SECOND * 2);
    assert!(world.agents[ALICE].is_talking() && world.agents[CAROL].is_talking(), "{}", world.trace());
    assert!(world.agents[BOB].seen.ended, "{}", world.trace());
    let answer = world.agents[CAROL].seen.answer.as_ref().expect("answered");
    assert!(answer.lists(Name::Supported, "replaces"), "it is said where it is true");
    world.run_for(SECOND * 10);
    world.act(CAROL, testkit::Agent::hang_up);
    world.run_for(SECOND * 150);
    assert!(world.agents[ALICE].seen.ended, "{}", world.trace());
    let rows = &world.node.rows;
    assert_eq!((rows.len(), rows[0].ended_by), (1, EndedBy::Callee), "one call, one row: {rows:?}");
}

#[test]
fn attended_transfer_survives_message_loss() {
    for seed in 0..60 {
        let faults = NetworkFaults { loss: 100, duplication: 100, jitter_ms: 20 };
        let mut world = consulting();
        world.net = testkit::net::SimulatedNetwork::new(seed, faults);
        refer(&mut world, BOB, LINE_TWO);
        world.run_for(SECOND * 60);
        assert_joined(&world);
        end(world, if seed % 2 == 0 { ALICE } else { CAROL });
    }
}

#[test]
fn linked_calls_survive_a_node_failure() {
    for at in [5_000, 200, 60, 20] {
        let mut world = consulting();
        refer(&mut world, BOB, LINE_TWO);
        world.run_for(SECOND * 5);
        world.run_for(Duration::from_millis(at));
        world.fail_over(SECOND);
        world.run_for(SECOND * 30);
        assert!(world.agents[ALICE].is_talking() && world.agents[CAROL].is_talking(), "{}", world.trace());
        world.act(ALICE, |agent, now| agent.request(now, "INFO", "application/dtmf-relay", b"Signal=1"));
        world.run_for(SECOND);
        assert_eq!(world.agents[CAROL].seen.requests.last(), Some(&Method::Info), "{}", world.trace());
        end(world, CAROL);
    }
}

#[test]
fn linked_calls_survive_lost_messages_in_a_takeover() {
    for seed in 0..60 {
        let mut world = consulting();
        refer(&mut world, BOB, LINE_TWO);
        world.run_for(SECOND * 10);
        world.net =
            testkit::net::SimulatedNetwork::new(seed, NetworkFaults { loss: 300, duplication: 0, jitter_ms: 20 });
        world.fail_over(SECOND);
        world.run_for(SECOND);
        world.net.set_faults(NetworkFaults::default());
        world.run_for(SECOND * 60);
        assert_joined(&world);
    }
}

/// Bob has transferred Alice to Carol. With three `calls`, Carol has transferred her on to Erin.
fn chain(calls: usize) -> World {
    let more = "[[plan.route]]\nprefix = '31'\ntrunks = ['erin']\n\
                [[trunk]]\nname = 'erin'\negress.gateways = [{ address = '192.0.2.6:5060' }]\n\
                [[trunk]]\nname = 'carol-2'\naccount = 'acme'\n\
                ingress = { from = ['192.0.2.5'], plan = 'all', caller_policy = 'pass' }\n";
    let mut world = consulting_among(6, testkit::tables::view(&(testkit::tables::transfers_toml("") + more)));
    refer(&mut world, BOB, LINE_TWO);
    world.run_for(SECOND * 10);
    if calls == 3 {
        world.act(CAROL_LINE_TWO, |agent, now| agent.call(now, "31201234567"));
        world.run_for(SECOND * 2);
        refer(&mut world, CAROL, CAROL_LINE_TWO);
        world.run_for(SECOND * 10);
        assert!(world.agents[CAROL].seen.ended, "{}", world.trace());
    }
    world
}

#[test]
fn linked_calls_continue_when_both_parties_return_late() {
    for (calls, last) in [(2, CAROL), (3, ERIN)] {
        let mut world = chain(calls);
        [ALICE, last].into_iter().for_each(|party| world.agents[party].script.unresponsive = true);
        world.fail_over(SECOND);
        for party in [ALICE, last] {
            world.run_for(SECOND * 10);
            world.agents[party].script.unresponsive = false;
        }
        world.run_for(SECOND * 20);
        let expected = world.now.wall.0;
        world.act(ALICE, testkit::Agent::hang_up);
        world.run_for(SECOND * 150);
        let in_full = world.node.rows.iter().filter(|row| row.is_final && row.ended.0.abs_diff(expected) < 100);
        assert_eq!(in_full.count(), calls, "{}", world.trace());
    }
}

#[test]
fn no_linked_call_bills_the_wait_for_a_party_unless_it_returns() {
    for (calls, missing, other) in [(2, ALICE, CAROL), (2, CAROL, ALICE), (3, ALICE, ERIN), (3, ERIN, ALICE)] {
        for (returns, hangs_up) in [(false, false), (false, true), (true, true)] {
            let mut world = chain(calls);
            world.agents[missing].script.unresponsive = true;
            world.fail_over(SECOND);
            let heard = world.now.wall.0 - 1_000;
            world.run_for(SECOND * 10);
            world.agents[missing].script.unresponsive = !returns;
            let requests = world.agents[other].seen.requests.len();
            world.run_for(SECOND * 10);
            assert_eq!(world.agents[other].seen.requests.len(), requests, "{}", world.trace());
            let expected = if returns { world.now.wall.0 } else { heard };
            if hangs_up {
                world.act(other, testkit::Agent::hang_up);
            }
            world.run_for(SECOND * 150);
            let ends: Vec<u64> = world.node.rows.iter().filter(|row| row.is_final).map(|row| row.ended.0).collect();
            let is_right = ends.len() == calls && ends.iter().all(|end| end.abs_diff(expected) < 100);
            assert!(is_right, "{ends:?}, not {expected}: {calls} {missing} {returns} {hangs_up}");
            assert!(hangs_up || world.node.rows.iter().all(|row| &*row.reason == "ended_while_down"));
        }
    }
}

#[test]
fn linked_calls_restart_their_media_together() {
    for reported in [&[0][..], &[1], &[0, 1]] {
        let mut world = consulting();
        refer(&mut world, BOB, LINE_TWO);
        world.run_for(SECOND * 10);
        for &at in reported {
            world.node.input(world.now, &mut world.net, at, call::Input::MediaMissing);
        }
        world.run_for(SECOND / 10);
        for who in [ALICE, CAROL] {
            let sdp = world.agents[who].seen.sdp.as_ref().expect("an offer");
            assert!(String::from_utf8_lossy(sdp).contains("a=inactive"), "{who}\n{}", world.trace());
        }
        world.run_for(SECOND);
        assert_joined(&world);
    }
}

#[test]
fn pause_applies_to_both_linked_calls_until_its_own_call_resumes() {
    let paused = |world: &mut World| {
        world.run_for(SECOND * 10);
        let states = [0, 1].map(|at| world.node.calls[at].summary(world.now).recording.expect("recorded"));
        assert!(states.iter().all(|state| !state.is_pending), "{}", world.trace());
        states.map(|state| state.is_paused)
    };
    let request = |world: &mut World, at, is_paused| {
        world.node.input(world.now, &mut world.net, at, call::Input::PauseRecording(is_paused));
    };
    for at in [0, 1] {
        let mut world = consulting_with(testkit::tables::transfers_with("record = true"));
        request(&mut world, at, true);
        refer(&mut world, BOB, LINE_TWO);
        assert_eq!(paused(&mut world), [true; 2], "a pause from before the transfer");
        request(&mut world, 1 - at, false);
        world.fail_over(SECOND);
        assert_eq!(paused(&mut world), [true; 2]);
        request(&mut world, at, false);
        assert_eq!(paused(&mut world), [false; 2]);
        world.net.set_faults(NetworkFaults { loss: 1000, ..NetworkFaults::default() });
        request(&mut world, at, true);
        assert!(world.node.calls[at].summary(world.now).recording.is_some_and(|state| state.is_pending));
        world.net.set_faults(NetworkFaults::default());
        assert_eq!(paused(&mut world), [true; 2]);
        assert!(world.agents.iter().all(|agent| !agent.seen.requests.contains(&Method::Options)));
        end(world, ALICE);
    }
}

/// Bob has transferred Alice to Carol, who responds with `code` after ringing for 50 seconds. If he `leaves`, he has
/// also hung up both lines.
fn transferred_while_ringing(code: u16, leaves: bool, has_offer: bool) -> World {
    let carol = AgentScript {
        answers: vec![ScriptedFinalResponse { after: SECOND * 50, code, fork: 0 }],
        ..AgentScript::default()
    };
    let line_two = AgentScript { sdp: has_offer, cancel: leaves.then_some(SECOND * 2), ..AgentScript::default() };
    let mut world =
        World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(), carol, line_two]);
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(SECOND);
    world.act(LINE_TWO, |agent, now| agent.call(now, "4930123456"));
    world.run_for(SECOND);
    refer(&mut world, BOB, LINE_TWO);
    world.run_for(SECOND * 2);
    assert_eq!(world.agents[BOB].seen.notified, [(100, false), (180, false)], "{}", world.trace());
    if leaves {
        world.act(BOB, testkit::Agent::hang_up);
    }
    world
}

#[test]
fn party_that_is_still_ringing_gets_the_transferred_call() {
    for leaves in [false, true] {
        let mut world = transferred_while_ringing(200, leaves, true);
        world.run_for(SECOND * 55);
        let talking = [ALICE, BOB, CAROL, LINE_TWO].map(|who| world.agents[who].is_talking());
        assert_eq!(talking, [true, false, true, false], "{}", world.trace());
        assert!(world.agents[CAROL].seen.cancel.is_none(), "her phone rings only once");
        world.act(ALICE, testkit::Agent::hang_up);
        world.run_for(SECOND * 150);
        world.assert_settled();
    }
}

#[test]
fn transfer_to_a_ringing_party_survives_takeovers_and_a_late_offer() {
    for (leaves, has_offer, takeovers) in [(true, true, 2), (false, true, 1), (true, false, 0), (false, false, 0)] {
        let mut world = transferred_while_ringing(200, leaves, has_offer);
        for _ in 0..takeovers {
            world.run_for(SECOND * 2);
            world.fail_over(SECOND);
        }
        world.run_for(SECOND * 100);
        let talking = [ALICE, BOB, CAROL, LINE_TWO].map(|who| world.agents[who].is_talking());
        assert_eq!(talking, [true, false, true, false], "{leaves} {has_offer}\n{}", world.trace());
        world.act(ALICE, testkit::Agent::hang_up);
        world.run_for(SECOND * 150);
        assert!(world.node.calls.is_empty() && world.node.books.is_balanced(), "{}", world.trace());
    }
}

#[test]
fn ringing_party_is_cancelled_once_no_party_is_waiting() {
    for leaves in [false, true] {
        let mut world = transferred_while_ringing(486, leaves, true);
        world.act(ALICE, testkit::Agent::hang_up);
        world.run_for(SECOND * 200);
        assert_eq!(world.agents[CAROL].seen.cancel.is_some(), leaves, "{}", world.trace());
        world.assert_settled();
    }
}

#[test]
fn transferor_keeps_its_call_if_the_ringing_party_does_not_answer() {
    let mut world = transferred_while_ringing(486, false, true);
    world.run_for(SECOND * 55);
    assert_eq!(world.agents[BOB].seen.notified.last(), Some(&(487, true)), "{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking());
}

#[test]
fn attended_transfer_survives_a_takeover_while_the_other_party_is_asked() {
    for leaving in [&[][..], &[BOB], &[BOB, LINE_TWO]] {
        let mut world = consulting_with(transfers());
        world.agents[CAROL].script.mute = true;
        refer(&mut world, BOB, LINE_TWO);
        world.run_for(SECOND / 10);
        leaving.iter().for_each(|line| world.act(*line, testkit::Agent::hang_up));
        world.run_for(SECOND / 10);
        assert!(!world.agents[BOB].seen.notified.contains(&(200, true)), "the transfer is pending");
        world.fail_over(SECOND / 10);
        world.agents[CAROL].script.mute = false;
        world.run_for(SECOND * 60);
        let talking = [ALICE, BOB, CAROL, LINE_TWO].map(|who| world.agents[who].is_talking());
        assert_eq!(talking, [true, false, true, false], "{leaving:?}\n{}", world.trace());
        end(world, ALICE);
    }
}
