//! A line with several phones: all ring, the first takes the call (RFC 3261 §16.6), and its text messages.

use sip::{Method, Name};
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const CALLER: usize = 0;
const DESK: usize = 1;
const SOFTPHONE: usize = 2;

/// A partner and a line with a phone for each script, the first of them at 192.0.2.2.
fn line(caller: AgentScript, phones: Vec<AgentScript>) -> World {
    let toml = format!(
        "{PARTNER_TABLES}\n[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"x\"\n\
         [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"user:alice\"\n"
    );
    let mut world = World::new(8, NetworkFaults::default(), caller, phones);
    world.node.view = view(&toml);
    world.node.policy.contacts = world.agents[1..].iter().map(|phone| phone.address).collect();
    world
}

fn called(caller: AgentScript, phones: Vec<AgentScript>) -> World {
    let mut world = line(caller, phones);
    world.call("442071230000");
    world.run_for(SECOND * 60);
    world.assert_settled();
    world
}

fn rings(answers: Vec<ScriptedFinalResponse>) -> AgentScript {
    AgentScript { answers, ..AgentScript::default() }
}

const fn responds(after_ms: u64, code: u16) -> ScriptedFinalResponse {
    ScriptedFinalResponse { after: Duration::from_millis(after_ms), code, fork: 0 }
}

#[test]
fn all_phones_ring_and_the_first_to_answer_has_the_call() {
    for (desk, soft) in [(900, 500), (500, 900)] {
        let world = called(
            AgentScript::hanging_up(1_000),
            vec![rings(vec![responds(desk, 200)]), rings(vec![responds(soft, 200)])],
        );
        let (winner, other) = if desk < soft { (DESK, SOFTPHONE) } else { (SOFTPHONE, DESK) };
        assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
        assert_eq!(world.agents[winner].seen.requests, [Method::Invite, Method::Bye], "{}", world.trace());
        assert_eq!(world.agents[other].seen.requests, [Method::Invite, Method::Cancel], "{}", world.trace());
        let cancel = world.agents[other].seen.cancel.as_ref().expect("cancelled");
        assert!(cancel.get(Name::Reason).is_some_and(|reason| reason.contains("cause=200")), "no call was missed");
        assert_eq!(world.node.rows.len(), 1, "one attempt");
        // The caller sees one ringing, and the answer arrives in that dialog, whichever phone answers.
        let tag = world.agents[CALLER].seen.answer.as_ref().and_then(|answer| answer.to_tag());
        assert_eq!(world.agents[CALLER].seen.tags, [tag.expect("a tag")], "{}", world.trace());
        assert_eq!(world.agents[CALLER].seen.provisionals, [100, 180]);
    }
}

#[test]
fn one_of_two_simultaneous_answers_is_released() {
    let world =
        called(AgentScript::hanging_up(1_000), vec![rings(vec![responds(500, 200)]), rings(vec![responds(500, 200)])]);
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
    for phone in &world.agents[1..] {
        assert!(phone.seen.ended && phone.seen.acks == 1, "{}", world.trace());
    }
}

#[test]
fn early_media_of_one_phone_stays_a_dialog_of_its_own() {
    let announcing = AgentScript {
        rings: vec![ScriptedProvisionalResponse { sdp: true, ..ScriptedProvisionalResponse::plain(50, 183) }],
        answers: Vec::new(),
        ..AgentScript::default()
    };
    let world = called(AgentScript::hanging_up(1_000), vec![announcing, rings(vec![responds(500, 200)])]);
    let seen = &world.agents[CALLER].seen;
    let tag = seen.answer.as_ref().and_then(|answer| answer.to_tag()).expect("a tag");
    assert!(!seen.tags.contains(&tag.to_owned()), "another phone has answered\n{}", world.trace());
}

#[test]
fn busy_or_unreachable_phone_does_not_stop_the_others_ringing() {
    for code in [486, 480, 404, 500] {
        let world =
            called(AgentScript::hanging_up(500), vec![AgentScript::refuses(code), rings(vec![responds(900, 200)])]);
        assert_eq!(world.agents[CALLER].seen.finals, [200], "{code}\n{}", world.trace());
    }
    let world =
        called(AgentScript::hanging_up(500), vec![AgentScript::unresponsive(), rings(vec![responds(20_000, 200)])]);
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
}

#[test]
fn decline_from_one_phone_applies_to_all_phones_of_the_user() {
    let world = called(AgentScript::default(), vec![AgentScript::refuses(603), rings(vec![responds(900, 200)])]);
    assert_eq!(world.agents[CALLER].seen.finals, [603], "{}", world.trace());
    assert!(world.agents[SOFTPHONE].seen.ended, "{}", world.trace());
}

#[test]
fn when_all_refuse_the_caller_gets_the_most_informative_response() {
    for (codes, heard) in [([480, 486], 486), ([486, 480], 486), ([404, 500], 404), ([482, 480], 480)] {
        let world = called(AgentScript::default(), codes.map(AgentScript::refuses).into());
        assert_eq!(world.agents[CALLER].seen.finals, [heard], "{codes:?}\n{}", world.trace());
        assert_eq!(&*world.node.rows[0].reason, "the phone refused the call");
    }
    let mut world = line(AgentScript::default(), vec![AgentScript::unresponsive(), AgentScript::unresponsive()]);
    world.node.policy.unreachable = world.node.policy.contacts.clone();
    world.call("442071230000");
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.agents[CALLER].seen.finals, [480], "a phone that has gone is no fault of a switch");
}

#[test]
fn lower_priority_phones_ring_after_the_others_reject() {
    let phones = vec![AgentScript::refuses(480), AgentScript::refuses(480), rings(vec![responds(500, 200)])];
    let mut world = line(AgentScript::hanging_up(500), phones);
    world.node.policy.preferences = vec![1000, 1000, 500];
    world.call("442071230000");
    world.run_for(Duration::from_millis(150));
    let heard: Vec<_> = world.agents[1..].iter().map(|phone| phone.seen.requests.len()).collect();
    assert_eq!(heard, [1, 1, 0], "{}", world.trace());
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
}

#[test]
fn caller_hangup_cancels_all_phones() {
    let caller = AgentScript { cancel: Some(Duration::from_millis(400)), ..AgentScript::default() };
    let world = called(caller, vec![rings(Vec::new()), rings(Vec::new())]);
    for phone in &world.agents[1..] {
        assert_eq!(phone.seen.requests, [Method::Invite, Method::Cancel], "{}", world.trace());
        assert!(phone.seen.cancel.as_ref().is_some_and(|cancel| cancel.get(Name::Reason).is_none()), "it was missed");
    }
}

#[test]
fn all_phones_are_called_again_after_a_takeover() {
    let slow = || rings(vec![responds(3_000, 200)]);
    let mut world = line(AgentScript::default(), vec![slow(), slow()]);
    world.call("442071230000");
    world.run_for(SECOND);
    world.fail_over(SECOND);
    world.run_for(SECOND);
    for phone in &world.agents[1..] {
        let invites = phone.seen.requests.iter().filter(|method| **method == Method::Invite).count();
        // One of them asks whether the first was answered.
        assert_eq!(invites, 3, "{}", world.trace());
    }
    world.run_for(SECOND * 5);
    assert!(world.agents[CALLER].is_talking(), "{}", world.trace());
    world.act(CALLER, testkit::Agent::hang_up);
    world.run_for(SECOND * 60);
    world.assert_settled();
}

#[test]
fn a_text_message_reaches_every_phone_and_leaves_nothing_behind() {
    let mut world = line(AgentScript::default(), vec![AgentScript::default(), AgentScript::default()]);
    world.act(CALLER, |agent, now| agent.page(now, "442071230000", "hello"));
    world.run_for(SECOND);
    assert_eq!(world.agents[CALLER].seen.replies, [(Method::Message, 200)], "{}", world.trace());
    for phone in &world.agents[1..] {
        let last = phone.seen.last.as_ref().expect("a message");
        assert_eq!((last.method(), &last.body()[..]), (Method::Message, &b"hello"[..]));
        assert!(last.get(Name::From).is_some_and(|from| from.contains("+442071230001")));
    }
    world.run_for(SECOND * 60);
    assert!(world.node.calls.is_empty() && world.node.rows.is_empty() && world.node.books.is_balanced());
}

#[test]
fn an_undeliverable_text_message_is_reported_to_its_sender() {
    for (number, phones, code) in [
        ("442071230000", vec![AgentScript::refuses(486)], 486),
        ("442071230000", vec![], 480),
        ("442071230000", vec![AgentScript::unresponsive()], 480),
        // Carriers take none.
        ("447700900000", vec![AgentScript::default()], 404),
    ] {
        let mut world = line(AgentScript::default(), phones);
        world.act(CALLER, |agent, now| agent.page(now, number, "hello"));
        world.run_for(SECOND * 60);
        assert_eq!(world.agents[CALLER].seen.replies, [(Method::Message, code)], "{}", world.trace());
        assert!(world.node.calls.is_empty() && world.node.books.is_balanced());
    }
}
