//! Mailboxes: the ways to them, who may listen, and what survives a takeover. The tests reply in place of the node.

use call::Input;
use call::effect::voicemail::{VoicemailAction, VoicemailPin, VoicemailReply};
use call::effect::{MediaEngineRequest, MediaSide};
use primitives::clock::Wall;
use prompts::Sound;
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};
use transcoder::Digit;

const SECOND: Duration = Duration::from_secs(1);
const DID: &str = "+442071230000";
const TO_MAILBOX: &str = "to = 'voicemail:alice'";
const TABLES: &str = "
account = [{ name = 'acme', currency = 'EUR', plan = 'all' }]
plan = [{ name = 'all', route = [{ prefix = '44', trunks = ['carrier'] }] }]
trunk = [
  { name = 'ingress', ingress = { from = ['INGRESS'], caller_policy = 'pass' } },
  { name = 'pbx', account = 'acme', refer = 'follow', egress = { gateways = ['192.0.2.2:5060'] } },
  { name = 'carrier', egress = { gateways = ['192.0.2.3:5060'] } },
]
user = [
  { name = 'alice', account = 'acme', password = 'p', extension = '201', voicemail = true, caller = '+442071230000' },
  { name = 'bob', account = 'acme', password = 'p' },
  { name = 'carol', account = 'acme', password = 'p', voicemail = true, record = true, caller = '+442071230000' },
]
group = [{ name = 'all', members = ['user:bob'], on_failure = 'voicemail:alice' }]
menu = [{ name = 'main', prompt = 'no-credit', on_failure = 'voicemail:alice' }]
[[number]]
number = '+442071230000'
account = 'acme'
";

fn dial(did: &str, caller: AgentScript, number: &str) -> World {
    let ingress = if caller.password.is_some() { "192.0.2.99" } else { "192.0.2.1" };
    let mut world =
        World::new(7, NetworkFaults::default(), caller, vec![AgentScript::default(), AgentScript::refuses(486)]);
    world.node.view = view(&(TABLES.replace("INGRESS", ingress) + did));
    world.call(number);
    world.run_for(SECOND * 10);
    world
}

fn phone(user: &'static str) -> AgentScript {
    AgentScript { user, password: Some((user, "p")), ..AgentScript::default() }
}

fn opened(is_full: bool) -> VoicemailReply {
    VoicemailReply::Opened { since: 3, deletions: 0, new_messages: 2, is_full, greeting: None }
}

#[track_caller]
fn asked(world: &World) -> VoicemailAction {
    let Some(request) = world.node.voicemail.last() else { panic!("no request\n{}", world.trace()) };
    request.action.clone()
}

/// Replies to the last request, which must be `action`.
#[track_caller]
fn reply(world: &mut World, action: VoicemailAction, reply: VoicemailReply) {
    assert_eq!(asked(world), action);
    let request = world.node.voicemail.pop().expect("a request");
    world.node.input(world.now, &mut world.net, 0, Input::Voicemail(Box::new((request, reply))));
    world.run_for(SECOND / 2);
}

fn press(world: &mut World, keys: &str) {
    for code in keys.bytes().filter_map(Digit::code_of) {
        let input = Input::MediaDigit { to: MediaSide::B, digit: Digit { code, duration_ms: 80 } };
        world.node.input(world.now, &mut world.net, 0, input);
        world.run_for(SECOND / 2);
    }
}

fn played(world: &World) -> Sound {
    let sound = |request: &MediaEngineRequest| {
        let MediaEngineRequest::Play { playback: Some(playback), .. } = request else { return None };
        Some(playback.sound.clone())
    };
    world.node.engine.iter().rev().find_map(sound).unwrap_or_default()
}

#[track_caller]
fn assert_says(world: &World, words: &str) {
    let start = prompts::built_in(&format!("say:{words}")).expect("known words");
    assert!(played(world).ulaw().starts_with(start.ulaw()), "{words}");
}

fn take_over(world: &mut World) {
    world.node.voicemail.clear();
    world.fail_over(SECOND);
    world.run_for(SECOND);
}

#[track_caller]
fn assert_ends(world: &mut World) {
    world.run_for(SECOND * 300);
    world.assert_settled();
    assert_eq!(world.node.rows.last().map(|row| &*row.reason), Some("voicemail ended"));
}

#[test]
fn every_route_to_a_mailbox_makes_one_recording_that_survives_a_takeover() {
    let failed_forward = "to = 'user:alice'\non_unreachable = 'number:+447700900123'";
    for did in
        [TO_MAILBOX, "to = 'group:all'", "to = 'menu:main'", "to = 'trunk:pbx'", "to = 'user:alice'", failed_forward]
    {
        println!("{did}");
        let mut world = dial(did, AgentScript::default(), DID);
        if world.agents[1].is_talking() {
            world.act(1, |agent, now| agent.refer(now, "<sip:*98201@192.0.2.100>"));
            world.run_for(SECOND * 2);
        }
        take_over(&mut world);
        reply(&mut world, VoicemailAction::Open, opened(false));
        assert_says(&world, "leave-message");
        world.run_for(SECOND * 10);
        let VoicemailAction::Record(take) = asked(&world) else { panic!("{}", world.trace()) };
        world.run_for(SECOND * 2);
        assert_says(&world, "pause");
        take_over(&mut world);
        assert_eq!((asked(&world), take.is_greeting), (VoicemailAction::Record(take.clone()), false));
        world.act(0, Agent::hang_up);
        world.run_for(SECOND * 300);
        assert_eq!((asked(&world), world.node.voicemail.len()), (VoicemailAction::Save(take.id), 2));
        world.assert_settled();
    }
}

#[test]
fn message_has_the_caller_id_unless_it_is_withheld() {
    for (privacy, shown) in [("none", "+447700900555"), ("id", "")] {
        let caller =
            AgentScript { user: "+447700900555", headers: vec![("Privacy", privacy.into())], ..AgentScript::default() };
        let mut world = dial(TO_MAILBOX, caller, DID);
        reply(&mut world, VoicemailAction::Open, opened(false));
        press(&mut world, "#");
        let VoicemailAction::Record(take) = asked(&world) else { panic!("{}", world.trace()) };
        assert_eq!(take.caller, shown);
        press(&mut world, "#");
        reply(&mut world, VoicemailAction::Save(take.id), VoicemailReply::Done);
        assert_says(&world, "saved");
        assert_ends(&mut world);
    }
}

#[test]
fn only_the_users_own_phone_needs_no_pin() {
    let forged = AgentScript { user: DID, ..AgentScript::default() };
    for (caller, number, words) in [
        (phone("alice"), "*97", "you-have 2 new-messages mailbox-menu"),
        (phone("bob"), "*98201", "leave-message"),
        (forged, DID, "leave-message"),
    ] {
        let mut world = dial(TO_MAILBOX, caller, number);
        reply(&mut world, VoicemailAction::Open, opened(false));
        assert_says(&world, words);
    }
    for (caller, number) in [(phone("bob"), "*97"), (AgentScript::default(), "*98201")] {
        assert!(dial(TO_MAILBOX, caller, number).node.voicemail.is_empty());
    }
}

#[test]
fn party_that_replaces_the_owner_gets_only_the_greeting() {
    // The switch itself performs the transfers of a recorded call.
    let mut world = dial("to = 'trunk:pbx'", phone("carol"), "*97");
    reply(&mut world, VoicemailAction::Open, opened(false));
    assert_says(&world, "you-have");
    world.act(0, |agent, now| agent.refer(now, &format!("<sip:{DID}@192.0.2.100>")));
    world.run_for(SECOND * 5);
    reply(&mut world, VoicemailAction::Open, opened(false));
    assert_says(&world, "leave-message");
}

#[test]
fn attended_transfer_in_either_call_closes_the_open_mailbox() {
    let to_mailbox = 0;
    let to_pbx = 3;
    for (referring, replaced) in [(to_mailbox, to_pbx), (to_pbx, to_mailbox)] {
        let mut world = dial("to = 'trunk:pbx'", phone("alice"), "*97");
        reply(&mut world, VoicemailAction::Open, opened(false));
        assert_says(&world, "you-have");
        world.agents.push(Agent::new(([192, 0, 2, 4], 5060).into(), world.node.address, phone("alice")));
        world.act(to_pbx, |agent, now| agent.call(now, DID));
        world.run_for(SECOND * 3);
        let target = format!("<sip:{DID}@192.0.2.100?Replaces={}>", world.agents[replaced].replaces());
        world.act(referring, |agent, now| agent.refer(now, &target));
        world.run_for(SECOND * 2);
        assert!(world.agents[1].is_talking() && !world.agents[replaced].is_talking(), "{}", world.trace());
        reply(&mut world, VoicemailAction::Open, opened(false));
        assert_says(&world, "leave-message");
        press(&mut world, "*2718#");
        assert_eq!(asked(&world), VoicemailAction::Verify(VoicemailPin("2718".into())));
    }
}

#[test]
fn mailbox_takes_no_channel_so_that_a_full_account_can_use_it() {
    let world = dial(TO_MAILBOX, AgentScript::default(), DID);
    assert!(world.agents[0].is_talking(), "{}", world.trace());
    assert!(world.node.calls.iter().flat_map(call::Call::accounts_with_channels).all(|it| &**it != "acme"));
}

#[test]
fn full_mailbox_records_nothing_and_three_wrong_pins_end_the_call() {
    let mut world = dial(TO_MAILBOX, AgentScript::default(), DID);
    reply(&mut world, VoicemailAction::Open, opened(true));
    assert_says(&world, "mailbox-full");
    press(&mut world, "*");
    for _ in 0..3 {
        press(&mut world, "27");
        take_over(&mut world);
        press(&mut world, "18#");
        reply(&mut world, VoicemailAction::Verify(VoicemailPin("2718".into())), VoicemailReply::Nothing);
        assert_says(&world, "wrong-pin");
    }
    press(&mut world, "1");
    assert_ends(&mut world);
    assert!(world.node.voicemail.is_empty());
}

#[test]
fn owner_types_ahead_hears_a_message_across_a_takeover_and_deletes_it() {
    let mut world = dial(TO_MAILBOX, AgentScript::default(), DID);
    let sound = Sound::from_ulaw(vec![7; 40_000]);
    let id = || "m".to_owned();
    let find = |at, id| VoicemailAction::Find { is_heard: false, after: (Wall(at), id) };
    press(&mut world, "*2718#1");
    reply(&mut world, VoicemailAction::Open, opened(false));
    reply(&mut world, VoicemailAction::Verify(VoicemailPin("2718".into())), VoicemailReply::Done);
    reply(&mut world, VoicemailAction::Open, opened(false));
    reply(&mut world, find(0, String::new()), VoicemailReply::Found(Wall(5), id(), "+4420".into()));
    reply(&mut world, VoicemailAction::Load(id()), VoicemailReply::Audio(sound.clone()));
    take_over(&mut world);
    reply(&mut world, VoicemailAction::Load(id()), VoicemailReply::Audio(sound.clone()));
    assert_eq!((played(&world), world.node.voicemail.len()), (sound, 0));
    world.run_for(SECOND * 6);
    reply(&mut world, VoicemailAction::Mark(id()), VoicemailReply::Done);
    assert_says(&world, "message-menu");
    press(&mut world, "5");
    assert_says(&world, "4 4 2 0");
    press(&mut world, "7");
    reply(&mut world, VoicemailAction::Delete(id()), VoicemailReply::Done);
    assert_says(&world, "deleted");
    world.run_for(SECOND * 4);
    reply(&mut world, find(5, id()), VoicemailReply::Nothing);
    assert_says(&world, "no-more");
    world.run_for(SECOND * 4);
    reply(&mut world, VoicemailAction::Open, opened(false));
    assert_ends(&mut world);
}
