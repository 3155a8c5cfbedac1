//! Another node goes on with a call that is not answered yet: the caller gets its answer from there.

use call::record::EndedBy;
use sip::{Message, MessageBuilder, Method, Name};
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;

/// The switch that takes over.
const SUCCESSOR: &str = "192.0.2.101";

/// Rings after 100 ms and answers after this many.
fn answering_after(ms: u64) -> AgentScript {
    AgentScript {
        answers: vec![ScriptedFinalResponse { after: Duration::from_millis(ms), code: 200, fork: 0 }],
        ..AgentScript::default()
    }
}

fn calling(alice: AgentScript, callees: Vec<AgentScript>) -> World {
    let mut world = World::new(5, NetworkFaults::default(), alice, callees);
    world.call("442071230000");
    world
}

fn initial(world: &World, who: usize) -> Message {
    world.agents[who].seen.invite.clone().unwrap_or_else(|| panic!("{}", world.trace()))
}

/// Asserts that the caller talks to `who` through the new node, then hangs up and checks that all resources are
/// released.
fn assert_talks(mut world: World, who: usize) -> World {
    let answer = world.agents[ALICE].seen.answer.clone().unwrap_or_else(|| panic!("{}", world.trace()));
    assert_eq!(answer.code(), Some(200), "{}", world.trace());
    assert!(answer.contact().is_some_and(|contact| contact.uri.contains(SUCCESSOR)), "{}", world.trace());
    assert!(String::from_utf8_lossy(&answer.body()).contains(SUCCESSOR), "{}", world.trace());
    assert!(answer.top_via().is_some_and(|via| via.host == "192.0.2.1"), "the caller's own Via");
    assert!(world.agents[who].seen.acks > 0 && world.agents[who].is_talking(), "{}", world.trace());
    world.act(ALICE, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!((row.takeovers, row.ended_by, &*row.reason), (1, EndedBy::Caller, "bye"));
    world
}

#[test]
fn a_ringing_call_is_answered_from_the_new_node() {
    for after in [1, 50, 150, 900] {
        let mut world = calling(AgentScript::default(), vec![answering_after(1_000), AgentScript::default()]);
        world.run_for(Duration::from_millis(after));
        let former = world.node.calls[0].summary(world.now).attempts;
        let old = world.agents[BOB].seen.invite.clone();
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        let new = initial(&world, BOB);
        if let Some(old) = old {
            assert_ne!(old.call_id(), new.call_id(), "a leg of its own");
            assert!(world.agents[BOB].seen.requests.contains(&Method::Cancel), "{after}\n{}", world.trace());
        }
        assert!(new.contact().is_some_and(|contact| contact.uri.contains(SUCCESSOR)));
        let world = assert_talks(world, BOB);
        assert!(world.agents[CAROL].seen.requests.is_empty(), "the same attempt again");
        assert_eq!(former, 1);
        // A leg that had no dialog may have been answered, and so has a row.
        assert_eq!(world.node.rows.len(), 1 + usize::from(after < 100), "{:?}", world.node.rows);
    }
}

#[test]
fn caller_gets_a_provisional_response_with_the_known_tag_right_after_takeover() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000), AgentScript::default()]);
    world.run_for(Duration::from_millis(500));
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(5));
    assert_eq!(world.agents[ALICE].seen.provisionals.last(), Some(&180), "{}", world.trace());
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[ALICE].seen.tags.len(), 1, "{:?}", world.agents[ALICE].seen.tags);
    let tag = world.agents[ALICE].seen.tags[0].clone();
    let answer = world.agents[ALICE].seen.answer.clone().expect("answered");
    assert_eq!(answer.to_tag(), Some(&*tag));
    assert_talks(world, BOB);
}

#[test]
fn cseq_continues_above_the_former_nodes_early_dialog_requests() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000), AgentScript::default()]);
    world.run_for(Duration::from_millis(500));
    world.act(BOB, |agent, now| agent.request(now, "INFO", "text/plain", b"x"));
    world.run_for(Duration::from_millis(50));
    assert_eq!(world.agents[ALICE].seen.requests, [Method::Info], "{}", world.trace());
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    world.act(BOB, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert!(world.agents[ALICE].seen.ended, "{}", world.trace());
}

#[test]
fn cseq_continues_above_all_former_nodes_however_old_the_checkpoint() {
    let mut world = calling(AgentScript::default(), vec![answering_after(600_000)]);
    world.run_for(Duration::from_millis(500));
    for silence in [150, 1] {
        world.node.is_dead = true;
        world.run_for(SECOND * silence);
        world.fail_over(SECOND);
        // It asks the caller whether it still waits.
        world.run_for(SECOND * 3);
    }
    let requests = world.agents[ALICE].seen.within.iter();
    let numbers: Vec<u32> = requests.filter_map(Message::cseq).map(|cseq| cseq.number).collect();
    assert!(numbers.len() == 2 && numbers[0] < numbers[1], "{numbers:?}\n{}", world.trace());
}

#[test]
fn pdd_after_a_takeover_is_that_seen_by_the_caller() {
    for skew_ms in [0, 420_000, -420_000] {
        let mut world =
            calling(AgentScript::default(), vec![AgentScript { rings: Vec::new(), ..answering_after(5_000) }]);
        world.run_for(SECOND * 2);
        world.node.is_dead = true;
        world.run_for(SECOND);
        world.agents[BOB].script.answers = answering_after(500).answers;
        world.now.wall.0 = world.now.wall.0.saturating_add_signed(skew_ms);
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        let world = assert_talks(world, BOB);
        let delay = world.node.rows[1].pdd_ms.expect("answered");
        assert!(delay.abs_diff(3_500) < 50, "{delay} ms with a clock skew of {skew_ms} ms");
    }
}

#[test]
fn pdd_ignores_clock_skew_in_an_attempt_that_began_after_a_takeover() {
    let delays = [0, 420_000, -420_000].map(|skew_ms| {
        let silent = || AgentScript { rings: Vec::new(), ..answering_after(60_000) };
        let mut world = calling(AgentScript::default(), vec![silent(), silent()]);
        world.run_for(SECOND);
        world.now.wall.0 = world.now.wall.0.saturating_add_signed(skew_ms);
        for (callee, code) in [(BOB, 503), (CAROL, 200)] {
            world.agents[callee].script.answers = vec![ScriptedFinalResponse { after: SECOND / 2, code, fork: 0 }];
            world.fail_over(SECOND);
            world.run_for(SECOND * 2);
        }
        world.act(ALICE, testkit::Agent::hang_up);
        world.run_for(SECOND * 120);
        world.node.rows.iter().find(|row| row.is_final).and_then(|row| row.pdd_ms).expect("answered")
    });
    assert!(delays.iter().all(|delay| delay.abs_diff(3_500) < 50), "{delays:?}");
}

#[test]
fn the_channels_stay_taken_until_the_call_ends() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000), AgentScript::default()]);
    world.run_for(Duration::from_millis(500));
    world.fail_over(SECOND);
    assert_eq!(world.node.books.acquired, 2);
    // By then nothing is left of the INVITE that was taken back.
    world.run_for(SECOND * 60);
    assert_eq!((world.node.books.acquired, world.node.books.anchored), (2, 1), "{}", world.trace());
    assert_talks(world, BOB);
}

#[test]
fn caller_with_early_media_gets_a_new_early_dialog() {
    let ring = ScriptedProvisionalResponse { sdp: true, ..ScriptedProvisionalResponse::plain(100, 183) };
    let mut world = calling(AgentScript::default(), vec![AgentScript { rings: vec![ring], ..answering_after(1_000) }]);
    world.run_for(Duration::from_millis(500));
    let tags = world.agents[ALICE].seen.tags.clone();
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    let answer = world.agents[ALICE].seen.answer.clone().expect("answered");
    assert!(!tags.iter().any(|tags| answer.to_tag() == Some(tags)), "it may not describe itself anew under {tags:?}");
    assert_talks(world, BOB);
}

#[test]
fn the_rest_of_the_plan_is_tried_when_the_attempt_fails() {
    let mut world = calling(AgentScript::default(), vec![answering_after(60_000), AgentScript::default()]);
    world.run_for(Duration::from_millis(500));
    world.agents[BOB].script = AgentScript::refuses(503);
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    let world = assert_talks(world, CAROL);
    let rows: Vec<_> = world.node.rows.iter().map(|row| (row.attempt, row.is_final, row.sip_code)).collect();
    assert_eq!(rows, [(1, false, 503), (2, true, 200)]);
}

#[test]
fn an_attempt_that_has_failed_is_not_made_again() {
    let mut world = calling(AgentScript::default(), vec![AgentScript::refuses(503), answering_after(1_000)]);
    world.run_for(Duration::from_millis(500));
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[BOB].seen.requests, [Method::Invite], "{}", world.trace());
    let world = assert_talks(world, CAROL);
    let rows: Vec<_> = world.node.rows.iter().map(|row| (row.attempt, row.is_final, row.sip_code)).collect();
    assert_eq!(rows, [(1, false, 503), (2, true, 200)]);
}

#[test]
fn caller_can_cancel_after_a_takeover() {
    let mut world =
        calling(AgentScript { cancel: Some(SECOND), ..AgentScript::default() }, vec![answering_after(60_000)]);
    world.run_for(Duration::from_millis(500));
    world.fail_over(SECOND);
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert_eq!(world.agents[ALICE].seen.finals, [487], "{}", world.trace());
    assert!(world.agents[BOB].seen.ended);
    assert_eq!((world.node.rows.len(), world.node.rows[0].ended_by), (1, EndedBy::Caller));
}

#[test]
fn call_cancelled_at_the_failed_node_stops_ringing() {
    let mut world = calling(AgentScript::default(), vec![answering_after(60_000)]);
    world.run_for(Duration::from_millis(500));
    // The caller received 487, but the standby did not learn of that.
    world.act(ALICE, |alice, _| alice.forget());
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(500));
    assert!(!world.agents[BOB].seen.ended, "it rings again\n{}", world.trace());
    world.run_for(SECOND);
    assert!(world.agents[BOB].seen.ended, "{}", world.trace());
    let row = &world.node.rows[0];
    assert_eq!((row.ended_by, row.sip_code, &*row.reason), (EndedBy::Caller, 487, "cancelled"));
    world.run_for(SECOND * 120);
    world.assert_settled();
}

#[test]
fn waiting_caller_is_probed_and_keeps_its_call() {
    for early_media in [false, true] {
        let ring = ScriptedProvisionalResponse { sdp: early_media, ..ScriptedProvisionalResponse::plain(100, 183) };
        let mut world =
            calling(AgentScript::default(), vec![AgentScript { rings: vec![ring], ..answering_after(60_000) }]);
        world.run_for(Duration::from_millis(500));
        world.fail_over(SECOND);
        world.run_for(Duration::from_millis(500));
        // After early media the caller gets a second early dialog, which some phones do not support.
        world.act(ALICE, |alice, _| alice.forget_forks());
        world.run_for(SECOND * 62);
        let requests = &world.agents[ALICE].seen.requests;
        let questions = requests.iter().filter(|method| **method == Method::Options).count();
        assert_eq!(questions, 2, "now and then, or in both dialogs\n{}", world.trace());
        assert_talks(world, BOB);
    }
}

#[test]
fn requests_after_the_answer_are_numbered_above_all_probes() {
    let ring = ScriptedProvisionalResponse { sdp: true, ..ScriptedProvisionalResponse::plain(100, 183) };
    let mut world = calling(AgentScript::default(), vec![AgentScript { rings: vec![ring], ..answering_after(5_000) }]);
    world.run_for(Duration::from_millis(500));
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(500));
    world.act(ALICE, |alice, _| alice.forget_forks());
    world.node.effects = Some(Vec::new());
    world.run_for(SECOND * 8);
    world.act(BOB, testkit::Agent::hang_up);
    world.run_for(SECOND);
    let numbers = Vec::from_iter(world.node.effects.iter().flatten().filter_map(|(_, effect)| {
        let call::Effect::Send { bytes, to, .. } = effect else { return None };
        if to.remote != world.agents[ALICE].address {
            return None;
        }
        let message = sip::Message::parse(bytes.clone()).ok()?;
        if matches!(message.method(), Method::Options | Method::Bye) {
            message.cseq().map(|cseq| cseq.number)
        } else {
            None
        }
    }));
    assert!(matches!(numbers[..], [first, second, bye] if first < second && second < bye), "{numbers:?}");
}

#[test]
fn probed_caller_that_knows_only_a_failed_carriers_dialog_keeps_its_call() {
    let rings = vec![ScriptedProvisionalResponse::plain(100, 180)];
    let busy = ScriptedFinalResponse { after: Duration::from_millis(300), code: 503, fork: 0 };
    let bob = AgentScript { rings: rings.clone(), answers: vec![busy], ..AgentScript::default() };
    let mut world = calling(AgentScript::default(), vec![bob, AgentScript { rings, ..answering_after(60_000) }]);
    world.run_for(SECOND);
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(500));
    world.act(ALICE, |alice, _| alice.forget_forks());
    world.run_for(SECOND * 62);
    assert!(world.agents[ALICE].seen.requests.contains(&Method::Options), "{}", world.trace());
    assert_talks(world, CAROL);
}

#[test]
fn caller_is_probed_soon_after_late_ringing() {
    let late = AgentScript { rings: vec![ScriptedProvisionalResponse::plain(3_000, 180)], ..answering_after(60_000) };
    let mut world = calling(AgentScript::default(), vec![late]);
    world.run_for(Duration::from_millis(500));
    world.fail_over(SECOND);
    // The callee rings three seconds after it is called again.
    world.run_for(Duration::from_millis(3_500));
    world.act(ALICE, |alice, _| alice.forget());
    world.run_for(SECOND * 2);
    assert!(world.agents[BOB].seen.ended, "{}", world.trace());
}

#[test]
fn the_callers_early_dialog_requests_are_handled() {
    let ring =
        ScriptedProvisionalResponse { reliable: true, sdp: true, ..ScriptedProvisionalResponse::plain(100, 183) };
    let alice = AgentScript { headers: vec![("Supported", "100rel".to_owned())], ..AgentScript::default() };
    let mut world = calling(alice, vec![AgentScript { rings: vec![ring], ..answering_after(60_000) }]);
    world.run_for(Duration::from_millis(500));
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(20));
    for (method, code) in [("PRACK", 200), ("INFO", 481), ("BYE", 200)] {
        // Its dialog points to the failed node, but a party that keeps using the switch's address reaches the new one.
        let target = format!("sip:x@{SUCCESSOR}:5060");
        world.act(ALICE, |agent, now| agent.request_at(now, 0, method, &target));
        world.run_for(Duration::from_millis(20));
        let replies = &world.agents[ALICE].seen.replies;
        assert_eq!(replies.last(), Some(&(Method::of(method.as_bytes()), code)), "{}", world.trace());
    }
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert_eq!(world.agents[ALICE].seen.finals, [487], "{}", world.trace());
}

#[test]
fn callee_whose_answer_was_lost_in_the_takeover_is_cancelled_and_called_again() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000), AgentScript::default()]);
    world.run_for(Duration::from_millis(999));
    // Its 200 is on the way when the node dies.
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(3));
    assert!(world.agents[BOB].seen.requests.contains(&Method::Cancel), "{}", world.trace());
    world.run_for(SECOND * 5);
    assert_talks(world, BOB);
}

/// The failed node had already sent 486, and the standby did not learn of that.
#[test]
fn caller_that_denies_the_dialog_is_released_and_the_cdr_has_ended_by() {
    let busy = ScriptedFinalResponse { after: Duration::from_millis(600), code: 486, fork: 0 };
    let mut world =
        calling(AgentScript::default(), vec![AgentScript { answers: vec![busy], ..AgentScript::default() }]);
    world.run_for(Duration::from_millis(500));
    world.node.unprotected = true;
    world.run_for(Duration::from_millis(500));
    assert_eq!(world.agents[ALICE].seen.finals, [486], "{}", world.trace());
    world.agents[BOB].script = AgentScript::default();
    world.fail_over(SECOND);
    world.run_for(SECOND);
    assert!(world.agents[BOB].is_talking(), "it is called again, and answers\n{}", world.trace());
    world.act(ALICE, |alice, _| alice.forget());
    world.run_for(SECOND * 9);
    assert_eq!(world.agents[ALICE].seen.requests, [Method::Invite], "there is nothing to end\n{}", world.trace());
    assert!(world.agents[BOB].seen.ended, "{}", world.trace());
    let row = world.node.rows.last().expect("closed");
    assert_eq!((row.takeovers, row.duration_ms, &*row.reason), (1, 0, "ended_while_down"));
    world.run_for(SECOND * 120);
    assert!(world.node.books.is_balanced(), "{:?}\n{}", world.node.books, world.trace());
}

/// The former node was cut off while the call rang, and answered it; the new one knows only that it rang.
#[test]
fn a_caller_that_the_former_node_has_answered_is_moved_to_the_new_one() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000)]);
    world.run_for(Duration::from_millis(500));
    world.node.unprotected = true;
    world.run_for(SECOND);
    let sends_to = |world: &World| world.agents[ALICE].media_target().map(|target| target.ip().to_string());
    assert!(
        world.agents[ALICE].is_talking() && sends_to(&world).is_some_and(|host| host != SUCCESSOR),
        "{}",
        world.trace()
    );
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    assert_eq!(sends_to(&world).as_deref(), Some(SUCCESSOR), "{}", world.trace());
    world.run_for(SECOND * 40);
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking(), "{}", world.trace());
    world.act(ALICE, testkit::Agent::hang_up);
    world.run_for(SECOND);
    let row = world.node.rows.last().expect("closed");
    assert_eq!((row.takeovers, row.ended_by, &*row.reason), (1, EndedBy::Caller, "bye"));
}

#[test]
fn a_call_that_waits_for_its_channel_is_routed() {
    let mut world = calling(AgentScript::default(), vec![AgentScript::default()]);
    world.run_for(Duration::from_millis(1));
    let call = &world.node.calls[0];
    assert!(!call.is_answered());
    assert_eq!(call.takeover_peer_addresses().len(), 1, "nobody was called yet");
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    assert_talks(world, BOB);
}

#[test]
fn lost_200_is_resent_by_the_new_node() {
    let mut world = calling(AgentScript::default(), vec![AgentScript::default(), AgentScript::default()]);
    world.run_for(Duration::from_millis(302));
    // The 200 of the former node is lost.
    world.net.set_faults(NetworkFaults { loss: 1_000, ..NetworkFaults::default() });
    world.run_for(Duration::from_millis(5));
    assert!(world.node.opened.len() == 1 && world.agents[ALICE].seen.finals.is_empty(), "{}", world.trace());
    world.net.set_faults(NetworkFaults::default());
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    let invites = world.agents[ALICE].seen.requests.iter().filter(|method| **method == Method::Invite).count();
    assert_eq!(invites, 0, "the 200 has told it everything\n{}", world.trace());
    assert_talks(world, BOB);
}

#[test]
fn caller_whose_ack_went_to_the_former_node_is_reinvited() {
    let mut world = calling(AgentScript::default(), vec![AgentScript::default(), AgentScript::default()]);
    world.run_for(Duration::from_millis(304));
    assert!(!world.agents[ALICE].seen.finals.is_empty() && !world.node.done.contains(&"Acknowledged".to_owned()));
    world.fail_over(SECOND);
    world.run_for(SECOND * 40);
    let within = &world.agents[ALICE].seen.within;
    assert!(within.iter().any(|message| message.method() == Method::Invite), "{}", world.trace());
    assert!(within.iter().all(|message| message.get(Name::Contact).is_none_or(|contact| contact.contains(SUCCESSOR))));
    assert!(world.agents.iter().take(2).all(testkit::Agent::is_talking), "{}", world.trace());
    world.act(ALICE, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert!(world.agents[BOB].seen.ended);
}

#[test]
fn caller_that_repeats_its_ack_of_the_former_200_is_reinvited() {
    repeated_ack_causes_a_reinvite(|world| world.fail_over(SECOND));
}

#[test]
fn a_repeated_ack_confirms_nothing_when_the_call_returns_to_its_first_node() {
    repeated_ack_causes_a_reinvite(|world| {
        let first = world.node.address;
        world.net.set_faults(NetworkFaults { loss: 1_000, ..NetworkFaults::default() });
        // The second node's checkpoint still shows no ACK.
        world.fail_over(SECOND);
        world.net.set_faults(NetworkFaults::default());
        // Each takeover moves to the next address.
        world.node.address = "192.0.2.99:5060".parse().expect("an address");
        world.fail_over(SECOND);
        assert_eq!(world.node.address, first);
    });
}

fn repeated_ack_causes_a_reinvite(fail_over: impl FnOnce(&mut World)) {
    let mut world = calling(AgentScript::default(), vec![AgentScript::default(), AgentScript::default()]);
    world.run_for(Duration::from_millis(304));
    let former = world.agents[ALICE].seen.answer.clone().unwrap_or_else(|| panic!("{}", world.trace()));
    fail_over(&mut world);
    world.run_for(Duration::from_millis(2));
    // A third node brings it: it is sent to where the former one was.
    let head = |name| former.get(name).unwrap_or_else(|| panic!("{}", world.trace())).to_owned();
    let ack = format!(
        "ACK {} SIP/2.0\r\nVia: SIP/2.0/UDP 192.0.2.1:5060;branch=z9hG4bKagain\r\nMax-Forwards: 70\r\nFrom: {}\r\nTo: {}\r\n\
         Call-ID: {}\r\nCSeq: 1 ACK\r\nContent-Length: 0\r\n\r\n",
        former.contact().map_or_else(String::new, |contact| contact.uri.to_string()),
        head(Name::From),
        head(Name::To),
        head(Name::CallId),
    );
    let at = |host: &str| format!("{host}:5060").parse().expect("an address");
    world.net.send(world.now.mono, at("192.0.2.1"), world.node.address, ack.into());
    world.run_for(Duration::from_millis(100));
    let within = &world.agents[ALICE].seen.within;
    assert!(within.iter().any(|message| message.method() == Method::Invite), "{}", world.trace());
    world.run_for(SECOND * 40);
    world.act(ALICE, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
}

#[test]
fn late_offer_completes_whichever_node_gets_the_ack() {
    // The 200 of the former node reaches the caller, or not; then its ACK goes there, or here.
    for heard in [false, true] {
        let mut world = calling(
            AgentScript { sdp: false, ..AgentScript::default() },
            vec![AgentScript::default(), AgentScript::default()],
        );
        world.run_for(Duration::from_millis(302));
        world.net.set_faults(NetworkFaults { loss: if heard { 0 } else { 1_000 }, ..NetworkFaults::default() });
        world.run_for(Duration::from_millis(2));
        world.net.set_faults(NetworkFaults::default());
        assert_eq!(world.agents[ALICE].seen.finals.len(), usize::from(heard), "{}", world.trace());
        world.fail_over(SECOND);
        world.run_for(SECOND * 60);
        assert!(world.agents.iter().take(2).all(testkit::Agent::is_talking), "{heard}\n{}", world.trace());
        assert!(world.agents[BOB].seen.acks > 0 && world.agents[BOB].seen.timeouts == 0, "{heard}\n{}", world.trace());
        let media_updates = &world.node.media_updates;
        assert!(
            media_updates.iter().any(|update| update.remote == Some("192.0.2.1:4000".parse().expect("an address")))
        );
        assert!(
            media_updates.iter().any(|update| update.remote == Some("192.0.2.2:4000".parse().expect("an address")))
        );
        world.act(BOB, testkit::Agent::hang_up);
        world.run_for(SECOND * 120);
        world.assert_settled();
        assert!(world.agents[ALICE].seen.ended);
    }
}

#[test]
fn a_callee_that_has_answered_the_failed_node_is_kept() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000)]);
    world.run_for(Duration::from_millis(500));
    let first = initial(&world, BOB);
    world.node.is_dead = true;
    world.run_for(SECOND);
    world.fail_over(SECOND);
    world.run_for(SECOND);
    let world = assert_talks(world, BOB);
    assert_eq!(initial(&world, BOB).call_id(), first.call_id(), "{}", world.trace());
    assert_eq!(Vec::from_iter(world.node.rows.iter().map(|row| &*row.egress_call_id)), [first.call_id()]);
}

#[test]
fn caller_that_cancelled_at_the_failed_node_does_not_pay_for_a_late_200() {
    let caller = AgentScript { cancel: Some(Duration::from_millis(600)), ..AgentScript::default() };
    let mut world = calling(caller, vec![answering_after(1_000)]);
    world.run_for(Duration::from_millis(500));
    world.node.is_dead = true;
    world.run_for(SECOND);
    world.agents[ALICE].script.unresponsive = true;
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    world.agents[ALICE].script.unresponsive = false;
    world.run_for(SECOND * 120);
    world.assert_settled();
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!((row.answered.is_some(), row.duration_ms), (true, 0), "{}", world.trace());
}

#[test]
fn a_callee_that_is_slow_to_respond_to_the_cancel_is_kept() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000)]);
    world.run_for(Duration::from_millis(500));
    let first = initial(&world, BOB);
    world.node.is_dead = true;
    world.run_for(SECOND);
    world.agents[BOB].script.unresponsive = true;
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    world.agents[BOB].script.unresponsive = false;
    world.run_for(SECOND * 2);
    assert!(!world.trace().contains("BYE sip:"), "{}", world.trace());
    let world = assert_talks(world, BOB);
    assert_eq!(initial(&world, BOB).call_id(), first.call_id(), "{}", world.trace());
}

#[test]
fn a_callee_that_has_answered_without_ringing_is_kept() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000)]);
    world.run_for(Duration::from_millis(50));
    let first = initial(&world, BOB);
    world.node.is_dead = true;
    world.run_for(SECOND * 2);
    world.node.policy.postpones_takeovers = true;
    world.fail_over(SECOND * 2);
    world.run_for(SECOND);
    let world = assert_talks(world, BOB);
    assert_eq!(initial(&world, BOB).call_id(), first.call_id(), "{}", world.trace());
}

#[test]
fn a_callee_that_repeats_its_answer_to_the_new_node_is_kept() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000)]);
    world.run_for(Duration::from_millis(500));
    world.node.is_dead = true;
    world.run_for(SECOND);
    let tag = format!("callee0-{}", world.agents[BOB].name);
    let answer = MessageBuilder::response(&initial(&world, BOB), 200, None, &tag).finish();
    world.fail_over(SECOND);
    world.net.send(world.now.mono, world.agents[BOB].address, world.node.address, answer);
    world.run_for(SECOND);
    assert!(!world.trace().contains("BYE sip:"), "{}", world.trace());
    assert_talks(world, BOB);
}

#[test]
fn a_callee_whose_answer_overtakes_the_response_to_the_cancel_is_kept() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000)]);
    world.run_for(Duration::from_millis(50));
    let first = initial(&world, BOB);
    world.node.is_dead = true;
    world.run_for(SECOND * 2);
    let tag = format!("callee0-{}", world.agents[BOB].name);
    let contact = format!("<sip:{}>", world.agents[BOB].address);
    let answer = MessageBuilder::response(&first, 200, None, &tag).header(Name::Contact, &*contact).finish();
    world.node.policy.postpones_takeovers = true;
    world.fail_over(SECOND * 2);
    world.net.send(world.now.mono, world.agents[BOB].address, world.node.address, answer);
    world.run_for(SECOND * 5);
    assert!(!world.trace().contains("BYE sip:"), "{}", world.trace());
    let world = assert_talks(world, BOB);
    assert_eq!(initial(&world, BOB).call_id(), first.call_id(), "{}", world.trace());
}

#[test]
fn a_kept_callee_is_not_cancelled_again_by_the_next_takeover() {
    let mut world = calling(AgentScript::default(), vec![answering_after(1_000)]);
    world.run_for(Duration::from_millis(500));
    world.node.is_dead = true;
    for _ in 0..2 {
        world.run_for(SECOND);
        world.fail_over(SECOND);
        world.run_for(SECOND);
    }
    assert_eq!(world.trace().matches("CANCEL sip:").count(), 1, "{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking(), "{}", world.trace());
}
