//! REFER that the switch follows (RFC 3515, RFC 5589): blind transfer of either party.

use call::Input;
use call::effect::{MediaSide, RelayStreamUpdate};
use call::record::EndedBy;
use sip::{Message, MessageBuilder, Method, Name};
use std::net::SocketAddr;
use std::time::Duration;
use testkit::agent::ScriptedFinalResponse;
use testkit::tables::{transfers, transfers_with};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;
const DAVE: usize = 3;

/// Where `49…` leads: Carol.
const TO_CAROL: &str = "<sip:+4930123456@example.com>";

/// Alice talks to Bob; Carol and Dave may be called.
fn talking(scripts: [AgentScript; 4]) -> World {
    let [alice, others @ ..] = scripts;
    let mut world = World::new(5, NetworkFaults::default(), alice, others.into());
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking(), "{}", world.trace());
    world
}

fn usual() -> [AgentScript; 4] {
    std::array::from_fn(|_| AgentScript::default())
}

fn with_carol(carol: AgentScript) -> [AgentScript; 4] {
    [AgentScript::default(), AgentScript::default(), carol, AgentScript::default()]
}

fn refer(world: &mut World, who: usize, target: &str) {
    world.act(who, |agent, now| agent.refer(now, target));
    world.run_for(Duration::from_millis(50));
}

/// The code that a REFER is answered with, whatever it holds.
fn answer_to(world: &mut World, who: usize, fill: impl FnOnce(&mut MessageBuilder)) -> u16 {
    world.act(who, |agent, now| agent.request_in(now, 0, "REFER", "", b"", fill));
    world.run_for(Duration::from_millis(50));
    let replies = &world.agents[who].seen.replies;
    replies.iter().rfind(|(method, _)| *method == Method::Refer).map_or(0, |(_, code)| *code)
}

fn last(world: &World, side: MediaSide) -> RelayStreamUpdate {
    world.node.media_updates.iter().rfind(|update| update.side == side).cloned().expect("steered")
}

fn media_of(world: &World, who: usize) -> Option<SocketAddr> {
    Some(SocketAddr::new(world.agents[who].address.ip(), 4000))
}

fn text(message: &Message) -> String {
    String::from_utf8_lossy(&message.body()).into_owned()
}

fn end(mut world: World, who: usize) -> World {
    world.act(who, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    world
}

#[test]
fn callee_transfers_the_caller() {
    let mut world = talking(usual());
    refer(&mut world, BOB, TO_CAROL);
    assert_eq!(world.agents[BOB].seen.replies, [(Method::Refer, 202)], "{}", world.trace());
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[BOB].seen.notified, [(100, false), (180, false), (200, true)], "{}", world.trace());
    assert_eq!(world.agents[BOB].seen.requests.last(), Some(&Method::Bye));
    assert!(world.agents[ALICE].is_talking() && world.agents[CAROL].is_talking(), "{}", world.trace());
    let invite = world.agents[CAROL].seen.invite.as_ref().expect("called");
    assert!(invite.uri().contains("+4930123456"), "{}", invite.uri());
    assert!(invite.get(Name::From).expect("checked").contains("+442071230001"), "the caller is shown");
    assert!(text(invite).contains("c=IN IP4 192.0.2.100"), "{}", text(invite));
    assert_eq!(world.agents[ALICE].seen.requests, [Method::Invite], "one re-INVITE");
    assert_eq!(last(&world, MediaSide::B).remote, media_of(&world, CAROL));
    assert_eq!(last(&world, MediaSide::A).remote, media_of(&world, ALICE));
    assert_eq!((world.node.books.admitted, world.node.books.acquired), (1, 1), "Bob's channel is given back");
    let world = end(world, ALICE);
    assert!(world.agents[CAROL].seen.ended);
    let rows: Vec<_> = world
        .node
        .rows
        .iter()
        .map(|row| (row.attempt, row.is_final, &*row.ingress_trunk, &*row.egress_trunk, row.ended_by, &*row.reason))
        .collect();
    assert_eq!(
        rows,
        [(1, false, "one", "two", EndedBy::Callee, "transferred"), (2, true, "two", "three", EndedBy::Caller, "bye"),]
    );
    assert_eq!(&*world.node.rows[1].called_in, "+4930123456");
}

#[test]
fn a_caller_transfers_its_callee_and_pays_for_both() {
    let mut world = talking(usual());
    refer(&mut world, ALICE, TO_CAROL);
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[ALICE].seen.notified, [(100, false), (180, false), (200, true)], "{}", world.trace());
    assert!(world.agents[ALICE].seen.ended);
    assert!(world.agents[BOB].is_talking() && world.agents[CAROL].is_talking(), "{}", world.trace());
    assert_eq!(last(&world, MediaSide::A).remote, media_of(&world, CAROL));
    assert_eq!(last(&world, MediaSide::B).remote, media_of(&world, BOB));
    assert_eq!((world.node.books.admitted, world.node.books.acquired), (0, 2), "Alice's channel is given back");
    world.run_for(SECOND * 60);
    let world = end(world, CAROL);
    let rows = &world.node.rows;
    assert_eq!(rows.len(), 2, "{rows:?}");
    for (row, trunk, by) in [(&rows[0], "two", EndedBy::Caller), (&rows[1], "three", EndedBy::Callee)] {
        assert_eq!((&*row.ingress_trunk, &*row.egress_trunk, row.ended_by), ("one", trunk, by), "{row:?}");
        assert!(row.duration_ms > 60_000, "each leg that was called is counted to its end: {row:?}");
    }
    assert!(!rows[0].is_final && rows[1].is_final);
}

#[test]
fn requests_after_a_transfer_pass_between_the_remaining_parties() {
    let mut world = talking(usual());
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 3);
    for (from, to) in [(ALICE, CAROL), (CAROL, ALICE)] {
        world.act(from, |agent, now| agent.request(now, "INFO", "application/dtmf-relay", b"Signal=1"));
        world.run_for(SECOND);
        assert_eq!(world.agents[to].seen.requests.last(), Some(&Method::Info), "{}", world.trace());
        world.act(from, |agent, now| {
            let body = agent.describe("sendonly");
            agent.request(now, "INVITE", "application/sdp", &body);
        });
        world.run_for(SECOND);
        assert_eq!(world.agents[from].seen.finals.last(), Some(&200), "{}", world.trace());
    }
    end(world, CAROL);
}

#[test]
fn held_transferee_is_resumed_after_the_transfer() {
    let mut world = talking(usual());
    world.act(BOB, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
    assert!(!last(&world, MediaSide::A).sends, "Alice is on hold");
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 3);
    let offer = text(world.agents[CAROL].seen.invite.as_ref().expect("called"));
    assert!(offer.contains("a=sendrecv"), "{offer}");
    let sent_sdp = String::from_utf8_lossy(world.agents[ALICE].seen.sdp.as_ref().expect("told")).into_owned();
    assert!(sent_sdp.contains("a=sendrecv"), "{sent_sdp}");
    for side in [MediaSide::A, MediaSide::B] {
        assert!(last(&world, side).sends && last(&world, side).receives, "{}", world.trace());
    }
    end(world, ALICE);
}

#[test]
fn a_transfer_that_fails_leaves_the_call_as_it_was() {
    let mut world = talking(with_carol(AgentScript::refuses(486)));
    let media_updates = world.node.media_updates.len();
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[BOB].seen.notified, [(100, false), (486, true)], "{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking());
    assert!(world.agents[ALICE].seen.requests.is_empty(), "she hears nothing of it");
    assert_eq!(world.node.media_updates.len(), media_updates);
    assert_eq!(world.node.books.acquired, 1);
    // And another one may be asked for.
    world.agents[CAROL].script = AgentScript::default();
    world.agents[CAROL].seen = Default::default();
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[BOB].seen.notified.last(), Some(&(200, true)), "{}", world.trace());
    let world = end(world, ALICE);
    let rows: Vec<_> = world.node.rows.iter().map(|row| (row.attempt, row.is_final, row.sip_code)).collect();
    assert_eq!(rows, [(2, false, 486), (1, false, 200), (3, true, 200)]);
}

#[test]
fn the_next_attempt_is_made_as_for_any_call() {
    let mut world = talking(with_carol(AgentScript::refuses(503)));
    refer(&mut world, BOB, "<sip:+33123456789@example.com>");
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[BOB].seen.notified, [(100, false), (180, false), (200, true)], "{}", world.trace());
    assert!(world.agents[DAVE].is_talking());
    let world = end(world, DAVE);
    let rows: Vec<_> = world.node.rows.iter().map(|row| (row.attempt, &*row.egress_trunk, row.sip_code)).collect();
    assert_eq!(rows, [(2, "three", 503), (1, "two", 200), (3, "four", 200)]);
}

#[test]
fn a_full_trunk_and_silence_fail_a_transfer_too() {
    for full in [true, false] {
        let mut world = talking(with_carol(AgentScript::unresponsive()));
        if full {
            world.node.policy.full = vec!["three"];
        }
        refer(&mut world, BOB, TO_CAROL);
        world.run_for(SECOND * 6);
        let expected = if full { 503 } else { 408 };
        assert_eq!(world.agents[BOB].seen.notified, [(100, false), (expected, true)], "{}", world.trace());
        assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking());
        end(world, BOB);
    }
}

#[test]
fn takeover_sends_nothing_to_a_released_transferor() {
    for hangs_up in [false, true] {
        let mut world = talking(usual());
        refer(&mut world, BOB, TO_CAROL);
        // Its leg outlasts the transfer's last checkpoint, because it answers the NOTIFY late.
        world.agents[BOB].script.unresponsive = true;
        world.run_for(SECOND * 3);
        world.agents[BOB].script.unresponsive = false;
        if hangs_up {
            world.act(BOB, testkit::Agent::hang_up);
        }
        world.run_for(SECOND * 10);
        let requests = world.agents[BOB].seen.requests.clone();
        world.fail_over(SECOND);
        world.run_for(SECOND * 5);
        assert_eq!(world.agents[BOB].seen.requests, requests, "{}", world.trace());
        end(world, ALICE);
    }
}

#[test]
fn transfer_completes_if_the_transferor_hangs_up_after_the_202() {
    for (who, stays) in [(ALICE, BOB), (BOB, ALICE)] {
        let mut world = talking(usual());
        refer(&mut world, who, TO_CAROL);
        world.act(who, testkit::Agent::hang_up);
        world.run_for(Duration::from_millis(100));
        assert!(world.agents[stays].is_talking(), "{}", world.trace());
        world.run_for(SECOND * 3);
        assert!(world.agents[stays].is_talking() && world.agents[CAROL].is_talking(), "{}", world.trace());
        assert_eq!(world.agents[who].seen.replies.last(), Some(&(Method::Bye, 200)));
        assert!(!world.agents[who].seen.requests.contains(&Method::Bye), "nobody says BYE twice\n{}", world.trace());
        let world = end(world, stays);
        assert!(world.agents[CAROL].seen.ended, "{}", world.trace());
    }
}

#[test]
fn failed_transfer_ends_the_call_if_the_transferor_hung_up_after_the_202() {
    for (who, stays, by) in [(ALICE, BOB, EndedBy::Caller), (BOB, ALICE, EndedBy::Callee)] {
        let mut world = talking(with_carol(AgentScript::refuses(486)));
        refer(&mut world, who, TO_CAROL);
        world.act(who, testkit::Agent::hang_up);
        let left = world.now.wall.0;
        world.run_for(SECOND * 120);
        world.assert_settled();
        assert!(world.agents[stays].seen.ended, "{}", world.trace());
        let row = world.node.rows.iter().find(|row| row.is_final).expect("a final row");
        assert_eq!((row.attempt, row.ended_by, &*row.reason), (1, by, "bye"), "{row:?}");
        assert!(row.ended.0 - left < 1_000);
    }
}

#[test]
fn transferee_hangup_cancels_the_new_leg() {
    let slow = AgentScript { answers: Vec::new(), ..AgentScript::default() };
    let mut world = talking(with_carol(slow));
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND);
    world.act(ALICE, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert_eq!(world.agents[CAROL].seen.requests, [Method::Invite, Method::Cancel], "{}", world.trace());
    assert_eq!(world.agents[BOB].seen.notified.last(), Some(&(487, true)));
    assert!(world.node.rows.last().is_some_and(|row| row.is_final && row.attempt == 1), "{:?}", world.node.rows);
}

#[test]
fn no_notify_is_sent_if_the_subscription_is_declined() {
    let mut world = talking(usual());
    let code = answer_to(&mut world, BOB, |builder| {
        builder.add(Name::ReferTo, TO_CAROL);
        builder.add(Name::Require, "norefersub");
        builder.add_as("Refer-Sub", "false");
        builder.add(Name::ReferredBy, "<sip:bob@example.com>");
    });
    assert_eq!(code, 202);
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[BOB].seen.requests, [Method::Invite, Method::Bye], "{}", world.trace());
    let invite = world.agents[CAROL].seen.invite.as_ref().expect("called");
    assert_eq!(invite.get(Name::ReferredBy), Some("<sip:bob@192.0.2.100>"), "she need not know his network");
    end(world, ALICE);
}

#[test]
fn unusable_refer_is_rejected_per_the_rfcs() {
    let mut world = talking(usual());
    let to = |target: &'static str| move |builder: &mut MessageBuilder| builder.add(Name::ReferTo, target);
    assert_eq!(answer_to(&mut world, BOB, |_| {}), 400, "no Refer-To");
    let twice = |builder: &mut MessageBuilder| {
        builder.add(Name::ReferTo, TO_CAROL);
        builder.add(Name::ReferTo, TO_CAROL);
    };
    assert_eq!(answer_to(&mut world, BOB, twice), 400, "two");
    assert_eq!(answer_to(&mut world, BOB, to("<sip:")), 400);
    assert_eq!(answer_to(&mut world, BOB, to("<sip:example.com>")), 404, "nobody in particular");
    assert_eq!(answer_to(&mut world, BOB, to("<sip:+4930@x;method=BYE>")), 603);
    assert_eq!(answer_to(&mut world, BOB, to("<sip:+4930@x?Replaces=a%3Bto-tag%3Db%3Bfrom-tag%3Dc>")), 603);
    assert_eq!(answer_to(&mut world, BOB, to("<sip:+7495123456@x>")), 403, "denied to the trunk that asks");
    assert_eq!(answer_to(&mut world, BOB, to("<sip:+81312345678@x>")), 404, "no route");
    let option = |builder: &mut MessageBuilder| {
        builder.add(Name::ReferTo, TO_CAROL);
        builder.add(Name::Require, "teleport");
    };
    assert_eq!(answer_to(&mut world, BOB, option), 420);
    assert!(world.agents[BOB].seen.notified.is_empty(), "{}", world.trace());
    assert_eq!(answer_to(&mut world, BOB, to(TO_CAROL)), 202);
    assert_eq!(answer_to(&mut world, BOB, to(TO_CAROL)), 491, "one at a time");
    assert_eq!(answer_to(&mut world, ALICE, to(TO_CAROL)), 491);
    world.run_for(SECOND * 3);
    assert!(world.agents[CAROL].is_talking());
    end(world, ALICE);
}

#[test]
fn an_answer_that_forms_no_session_is_ended_and_the_call_goes_on() {
    let mut world = talking(with_carol(AgentScript { sdp: false, ..AgentScript::default() }));
    world.agents[CAROL].script.quiet_answer = true;
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[BOB].seen.notified.last(), Some(&(488, true)), "{}", world.trace());
    assert!(world.agents[CAROL].seen.ended && world.agents[CAROL].seen.acks > 0, "{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking());
    end(world, ALICE);
}

#[test]
fn reinvite_is_retried_after_491() {
    let mut world = talking(usual());
    world.agents[ALICE].script.busy = 2;
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 20);
    assert_eq!(world.agents[ALICE].seen.requests, [Method::Invite; 3], "{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[CAROL].is_talking());
    let world = end(world, ALICE);
    assert_eq!(world.node.rows.len(), 2);
}

#[test]
fn transfer_target_can_transfer_again() {
    let mut world = talking(usual());
    refer(&mut world, ALICE, TO_CAROL);
    world.run_for(SECOND * 3);
    // Carol's own trunk would be the first to be tried.
    world.node.policy.full = vec!["three"];
    refer(&mut world, BOB, "<tel:+33123456789>");
    world.run_for(SECOND * 10);
    assert_eq!(world.agents[BOB].seen.notified.last(), Some(&(200, true)), "{}", world.trace());
    assert!(world.agents[CAROL].is_talking() && world.agents[DAVE].is_talking(), "{}", world.trace());
    let world = end(world, DAVE);
    let rows: Vec<_> = world.node.rows.iter().map(|row| (&*row.ingress_trunk, &*row.egress_trunk)).collect();
    assert_eq!(rows, [("two", "three"), ("one", "two"), ("one", "three"), ("two", "four")]);
}

#[test]
fn pending_requests_of_the_transferor_do_not_affect_the_new_party() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), usual()[1..].to_vec());
    world.node.view = transfers_with("session_expires = 90");
    world.call("442071230000");
    world.run_for(Duration::from_millis(45_290));
    // Bob's session is refreshed half a minute after it began, just after his request, without him noticing.
    world.act(BOB, |agent, now| agent.refer(now, TO_CAROL));
    world.run_for(Duration::from_millis(8));
    world.agents[BOB].script.unresponsive = true;
    world.run_for(SECOND * 60);
    let refreshed = world.net.trace.iter().any(|line| line.contains("> 192.0.2.2:5060 INVITE sip:agent"));
    assert!(refreshed, "{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[CAROL].is_talking(), "{}", world.trace());
    end(world, ALICE);
}

#[test]
fn media_that_bypasses_goes_to_the_new_party_at_once() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), usual()[1..].to_vec());
    world.node.view = transfers_with("media = \"bypass\"");
    world.call("442071230000");
    world.run_for(SECOND * 2);
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 3);
    let offer = text(world.agents[CAROL].seen.invite.as_ref().expect("called"));
    assert!(offer.contains("c=IN IP4 192.0.2.1\r"), "{offer}");
    let sent_sdp = String::from_utf8_lossy(world.agents[ALICE].seen.sdp.as_ref().expect("told")).into_owned();
    assert!(sent_sdp.contains("c=IN IP4 192.0.2.3\r"), "{sent_sdp}");
    assert_eq!(world.node.books.anchored, 0);
    end(world, CAROL);
}

#[test]
fn with_bypass_the_new_party_gets_the_transferees_changed_address() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), usual()[1..].to_vec());
    world.node.view = transfers_with("media = \"bypass\"");
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world.agents[ALICE].script.port = 5000;
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[CAROL].seen.requests, [Method::Invite, Method::Invite], "{}", world.trace());
    let sent_sdp = String::from_utf8_lossy(world.agents[CAROL].seen.sdp.as_ref().expect("told")).into_owned();
    assert!(sent_sdp.contains("m=audio 5000 "), "{sent_sdp}");
    assert_eq!(world.agents[ALICE].seen.requests, [Method::Invite], "and no more than that");
    end(world, CAROL);
}

#[test]
fn relay_ports_are_allocated_for_a_target_and_released_if_the_transfer_fails() {
    for answers in [true, false] {
        let carol = if answers { AgentScript::default() } else { AgentScript::refuses(486) };
        let mut world =
            World::new(5, NetworkFaults::default(), AgentScript::default(), with_carol(carol)[1..].to_vec());
        world.node.view = transfers_with("media = \"bypass\"");
        world.call("442071230000");
        world.run_for(SECOND * 2);
        world.node.view = transfers();
        refer(&mut world, BOB, TO_CAROL);
        world.run_for(SECOND * 3);
        assert_eq!(world.node.books.anchored, i64::from(answers), "{}", world.trace());
        let sent_sdp = world.agents[ALICE].seen.sdp.as_ref().map(|sdp| String::from_utf8_lossy(sdp).into_owned());
        let through = sent_sdp.is_some_and(|sent_sdp| sent_sdp.contains("c=IN IP4 192.0.2.100"));
        assert_eq!(through, answers, "{}", world.trace());
        end(world, ALICE);
    }
}

#[test]
fn a_refer_before_the_answer_is_refused() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), usual()[1..].to_vec());
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(Duration::from_millis(150));
    refer(&mut world, BOB, TO_CAROL);
    assert_eq!(world.agents[BOB].seen.replies, [(Method::Refer, 491)], "{}", world.trace());
    world.run_for(SECOND);
    end(world, ALICE);
}

#[test]
fn withheld_number_stays_hidden_from_the_transfer_target() {
    let alice = AgentScript { headers: vec![("Privacy", "id".to_owned())], ..AgentScript::default() };
    let mut world = talking([alice, AgentScript::default(), AgentScript::default(), AgentScript::default()]);
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND * 3);
    let invite = world.agents[CAROL].seen.invite.as_ref().expect("called");
    assert!(invite.get(Name::From).expect("checked").contains("anonymous"), "{:?}", invite.get(Name::From));
    assert_eq!(invite.get(Name::Privacy), Some("id"));
    end(world, ALICE);
}

#[test]
fn cdr_of_the_transferor_lacks_a_withheld_number() {
    for (privacy, expected) in [("id", "anonymous"), ("none", "+447700900123")] {
        let alice =
            AgentScript { user: "+447700900123", headers: vec![("Privacy", privacy.into())], ..AgentScript::default() };
        let mut world = talking([alice, AgentScript::default(), AgentScript::default(), AgentScript::default()]);
        world.fail_over(SECOND);
        world.run_for(SECOND * 5);
        refer(&mut world, BOB, TO_CAROL);
        world.run_for(SECOND * 3);
        let own = &world.node.rows[0];
        let transferred = world.node.opened.last().expect("answered");
        assert_eq!((&*own.caller_in, &*transferred.caller_in, transferred.attempt), ("+447700900123", expected, 2));
        end(world, ALICE);
    }
}

#[test]
fn a_crash_during_or_after_a_transfer_ends_every_leg() {
    let slow = || AgentScript {
        answers: vec![ScriptedFinalResponse { after: SECOND * 2, code: 200, fork: 0 }],
        ..AgentScript::default()
    };
    for after in [5, 60, 500, 2_040, 2_060, 4_000] {
        for who in [ALICE, BOB] {
            let mut world = talking(with_carol(slow()));
            world.act(who, |agent, now| agent.refer(now, TO_CAROL));
            world.run_for(Duration::from_millis(after));
            world.node.crash(world.now);
            let now = world.now;
            world.node.input(now, &mut world.net, 0, Input::Hangup { reason: "internal_error" });
            world.run_for(SECOND * 120);
            world.assert_settled();
            for agent in &world.agents[..3] {
                let called = agent.seen.invite.is_some() || agent.address == world.agents[ALICE].address;
                assert!(agent.seen.ended || !called, "{after} ms, {who}: {}\n{}", agent.address, world.trace());
            }
        }
    }
}

#[test]
fn a_restored_call_dials_its_transfer_again_and_reports_the_result() {
    let slow = AgentScript { answers: Vec::new(), ..AgentScript::default() };
    let mut world = talking(with_carol(slow));
    refer(&mut world, BOB, TO_CAROL);
    world.run_for(SECOND);
    world.agents[CAROL].script = AgentScript::refuses(486);
    world.node.crash(world.now);
    world.run_for(SECOND * 10);
    assert_eq!(world.agents[BOB].seen.notified.last(), Some(&(486, true)), "{}", world.trace());
    assert!(world.agents[CAROL].seen.cancel.is_some(), "its INVITE is taken back\n{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking());
    end(world, BOB);
}

/// `transferor` transfers the other party to Carol, who rings, and answers after the call's node has failed.
fn target_answers_the_failed_node(transferor: usize) -> World {
    let answer = ScriptedFinalResponse { after: SECOND, code: 200, fork: 0 };
    let mut world = talking(with_carol(AgentScript { answers: vec![answer], ..AgentScript::default() }));
    refer(&mut world, transferor, TO_CAROL);
    world.run_for(SECOND / 2);
    world.node.is_dead = true;
    world.run_for(SECOND);
    world
}

#[test]
fn a_target_that_has_answered_the_failed_node_is_kept() {
    for (transferor, remaining) in [(BOB, ALICE), (ALICE, BOB)] {
        let mut world = target_answers_the_failed_node(transferor);
        let first_invite = world.agents[CAROL].seen.invite.clone().expect("she is called");
        world.fail_over(SECOND);
        world.run_for(SECOND * 5);
        let last_invite = world.agents[CAROL].seen.invite.as_ref().expect("she is called");
        assert_eq!(last_invite.call_id(), first_invite.call_id(), "she is called only once\n{}", world.trace());
        assert!(world.agents[CAROL].seen.acks > 0, "{}", world.trace());
        assert!(world.agents[CAROL].is_talking() && world.agents[remaining].is_talking(), "{}", world.trace());
        assert_eq!(world.agents[transferor].seen.notified.last(), Some(&(200, true)), "{}", world.trace());

        world.act(remaining, testkit::Agent::hang_up);
        world.run_for(SECOND * 120);
        world.assert_settled();
        assert!(world.agents[CAROL].seen.ended, "{}", world.trace());
        let mut rows_of_target = world.node.rows.iter().filter(|row| &*row.egress_call_id == first_invite.call_id());
        assert!(rows_of_target.any(|row| row.answered.is_some() && row.duration_ms > 0), "{:#?}", world.node.rows);
    }
}

#[test]
fn a_target_that_has_answered_the_failed_node_gets_a_bye_if_the_call_is_over() {
    let mut world = target_answers_the_failed_node(BOB);
    world.agents[ALICE].script.forgets = true;
    world.act(ALICE, testkit::Agent::hang_up);
    world.fail_over(SECOND);
    // Carol would hang up herself after 32 s without an ACK.
    world.run_for(SECOND * 10);
    assert!(world.agents[CAROL].seen.ended, "{}", world.trace());
    world.run_for(SECOND * 120);
    world.assert_settled();
}

#[test]
fn a_target_that_has_answered_the_failed_node_is_kept_through_a_second_failure() {
    // Before the parties have moved, while the target is asked, and after that.
    for second_failure_ms in 0..10 {
        let mut world = target_answers_the_failed_node(BOB);
        let first_invite = world.agents[CAROL].seen.invite.clone().expect("she is called");
        world.fail_over(SECOND);
        world.run_for(Duration::from_millis(second_failure_ms));
        world.fail_over(SECOND);
        world.run_for(SECOND * 10);
        let last_invite = world.agents[CAROL].seen.invite.as_ref().expect("she is called");
        assert_eq!(last_invite.call_id(), first_invite.call_id(), "{second_failure_ms} ms\n{}", world.trace());
        assert!(world.agents[CAROL].is_talking() && world.agents[ALICE].is_talking(), "{}", world.trace());
    }
}
