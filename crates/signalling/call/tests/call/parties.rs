//! Identity, ringing and codecs follow the parties through transfers, queues and pickups.

use call::Input;
use proto::{ActionKind, CallAction};
use sip::{Message, Name};
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const CALLER: usize = 0;
const ANN: usize = 1;
const BOB: usize = 2;
/// The phone from which Ann places her calls.
const ANN_CALLING: usize = 3;
const CARRIER: usize = 4;
const CALLER_ID: &str = "+447700900000";
const QUEUE: &str = "+442071230000";
const RECEPTION: &str = "+442071230001";
const GROUP: &str = "+442071230002";
const MOBILE: &str = "+447700900999";

const TABLES: &str = "
account = [{ name = 'acme', currency = 'EUR', plan = 'all' }]
plan = [{ name = 'all', route = [{ prefix = '44', trunks = ['out'] }] }]
screen = [{ name = 'all', emergency = [{ number = '999', trunks = ['out'] }] }]
trunk = [
  { name = 'in', refer = 'follow', ingress = { from = ['192.0.2.1'], caller_policy = 'pass' } },
  { name = 'out', egress = { gateways = ['192.0.2.5:5060'] } },
]
user = [
  { name = 'ann', account = 'acme', password = 'secret of ann', extension = '101', caller = '+442071230000' },
  { name = 'bob', account = 'acme', password = 'secret of bob', extension = '102', voicemail = true },
]
queue = [{ name = 'support', account = 'acme', agents = ['bob'] }]
group = [{ name = 'desk', account = 'acme', members = ['user:ann'] }]
number = [
  { number = '+442071230000', account = 'acme', to = 'queue:support' },
  { number = '+442071230001', account = 'acme', to = 'user:ann' },
  { number = '+442071230002', account = 'acme', to = 'group:desk' },
]
";

fn office() -> World {
    let caller = AgentScript { user: CALLER_ID, display_name: "Customer", ..AgentScript::default() };
    let mut world = World::new(7, NetworkFaults::default(), caller, vec![AgentScript::default(); 4]);
    world.agents[ANN_CALLING].script =
        AgentScript { user: "ann", password: Some(("ann", "secret of ann")), ..AgentScript::default() };
    world.node.policy.users = vec!["ann", "bob"];
    world.node.policy.contacts = vec![world.agents[ANN].address, world.agents[BOB].address];
    world.node.view = view(TABLES);
    world
}

fn dial(world: &mut World, party: usize, number: &str) {
    world.act(party, |agent, now| agent.call(now, number));
    world.run_for(SECOND * 3);
}

fn transfer(world: &mut World, party: usize, number: &str, other_line: Option<usize>) {
    let replaces = other_line.map(|line| format!("?Replaces={}", world.agents[line].replaces())).unwrap_or_default();
    world.act(party, |agent, now| agent.refer(now, &format!("<sip:{number}@192.0.2.100{replaces}>")));
    world.run_for(SECOND * 3);
}

fn request(world: &mut World, kind: ActionKind, ring_seconds: u32) {
    let action = CallAction {
        kind: kind.into(),
        is_for_caller: Some(true),
        argument: MOBILE.into(),
        ring_seconds,
        ..CallAction::default()
    };
    world.node.input(world.now, &mut world.net, 0, Input::Action(action.into()));
    world.run_for(SECOND * 2);
}

fn names_caller(message: Option<&Message>, header: Name) -> bool {
    message.and_then(|it| it.get(header)).is_some_and(|it| it.contains(CALLER_ID) && it.contains("Customer"))
}

fn settle(mut world: World) {
    (0..=CARRIER).for_each(|party| world.act(party, Agent::hang_up));
    world.run_for(SECOND * 300);
    // A challenged INVITE has no CDR, so `assert_settled` does not apply.
    assert!(world.node.calls.is_empty() && world.node.books.is_balanced(), "{}", world.trace());
    assert_eq!(world.node.wire.faults, [""; 0]);
}

#[test]
fn transferor_is_rung_by_its_own_queue_or_group_with_the_name_of_the_caller() {
    for (number, member) in [(QUEUE, BOB), (GROUP, ANN)] {
        let mut world = office();
        dial(&mut world, CALLER, number);
        // Its next call rings on a free line.
        world.node.policy.contacts[member - 1] = world.agents[CARRIER].address;
        transfer(&mut world, member, number, None);
        assert!(names_caller(world.agents[CARRIER].seen.invite.as_ref(), Name::From), "{number}\n{}", world.trace());
        settle(world);
    }
}

#[test]
fn attended_transfer_into_a_ringing_queue_rings_the_agent_again_for_the_caller() {
    let mut world = office();
    world.agents[BOB].script.answers.clear();
    dial(&mut world, CALLER, RECEPTION);
    dial(&mut world, ANN_CALLING, QUEUE);
    transfer(&mut world, ANN, QUEUE, Some(ANN_CALLING));
    assert_eq!(world.agents[ANN].seen.notified.last(), Some(&(200, true)), "{}", world.trace());
    for _ in 0..2 {
        assert!(names_caller(world.agents[BOB].seen.invite.take().as_ref(), Name::From), "{}", world.trace());
        world.fail_over(SECOND);
        world.run_for(SECOND * 6);
    }
    settle(world);
}

#[test]
fn attended_transfer_target_gets_the_caller_id_unless_withheld() {
    for (by, other_line) in [(ANN, ANN_CALLING), (ANN_CALLING, ANN)] {
        for is_withheld in [false, true] {
            let mut world = office();
            world.agents[CALLER].script.headers.extend(is_withheld.then(|| ("Privacy", "id".to_owned())));
            dial(&mut world, CALLER, RECEPTION);
            dial(&mut world, ANN_CALLING, "102");
            transfer(&mut world, by, "102", Some(other_line));
            let told = world.agents[BOB]
                .seen
                .within
                .iter()
                .filter_map(|it| it.get(Name::PAssertedIdentity))
                .collect::<String>();
            assert_eq!(
                (told.contains(CALLER_ID), told.contains("Anonymous")),
                (!is_withheld, is_withheld),
                "{}",
                world.trace()
            );
            settle(world);
        }
    }
}

#[test]
fn phone_that_picks_up_gets_the_caller_id_and_is_named_in_the_cdr() {
    let mut world = office();
    world.agents[BOB].script.answers.clear();
    dial(&mut world, CALLER, QUEUE);
    let dialog = world.agents[BOB].dialog_id();
    world.agents[ANN_CALLING].script.headers.push(("Replaces", dialog));
    dial(&mut world, ANN_CALLING, "102");
    assert!(names_caller(world.agents[ANN_CALLING].seen.answer.as_ref(), Name::PAssertedIdentity), "{}", world.trace());
    assert_eq!(world.node.opened.last().map(|row| &*row.extension.egress_user), Some("ann"));
    settle(world);
}

#[test]
fn ringing_queue_delays_no_transfer_or_hangup() {
    for kind in [ActionKind::Transfer, ActionKind::Hangup] {
        let mut world = office();
        world.agents[BOB].script.answers.clear();
        dial(&mut world, CALLER, QUEUE);
        request(&mut world, kind, 0);
        assert!(world.agents[BOB].seen.cancel.is_some(), "{}", world.trace());
        assert_eq!([CALLER, CARRIER].map(|it| world.agents[it].is_talking()), [kind == ActionKind::Transfer; 2]);
        settle(world);
    }
}

#[test]
fn transfer_by_api_times_out_and_leaves_the_call_as_it_was() {
    let mut world = office();
    world.agents[CARRIER].script.answers.clear();
    dial(&mut world, CALLER, RECEPTION);
    request(&mut world, ActionKind::Transfer, 3);
    assert!(world.agents[CARRIER].seen.cancel.is_none());
    world.run_for(SECOND * 2);
    assert!(world.agents[CARRIER].seen.cancel.is_some() && world.agents[ANN].is_talking(), "{}", world.trace());
    assert_eq!(world.node.rows.last().map(|row| &*row.reason), Some("no answer"));
    settle(world);
}

#[test]
fn target_that_rejects_the_codec_is_offered_transcoding_once() {
    let mut world = office();
    [CALLER, ANN].into_iter().for_each(|party| world.agents[party].script.formats = "9");
    world.agents[CARRIER].script = AgentScript::refuses(488);
    dial(&mut world, CALLER, RECEPTION);
    transfer(&mut world, ANN, MOBILE, None);
    let seen = &world.agents[CARRIER].seen;
    let offer = seen.invite.as_ref().and_then(Message::sdp).expect("an offer");
    assert!(String::from_utf8_lossy(&offer).contains("PCMA"), "{}", world.trace());
    assert_eq!(world.node.rows.len(), 2);
    assert!(world.agents[ANN].is_talking());
    settle(world);
}

#[test]
fn callback_to_a_shared_number_rings_the_emergency_caller_and_then_the_usual_destination() {
    for (script, answers) in [(AgentScript::default(), ANN), (AgentScript::refuses(486), BOB)] {
        let mut world = office();
        world.agents[ANN].script = script;
        dial(&mut world, ANN_CALLING, "999");
        world.act(ANN_CALLING, Agent::hang_up);
        dial(&mut world, CALLER, QUEUE);
        world.run_for(SECOND * 2);
        assert!(world.agents[ANN].seen.invite.is_some() && world.agents[answers].is_talking(), "{}", world.trace());
        settle(world);
    }
}

#[test]
fn redirect_of_a_member_reaches_no_mailbox() {
    let mut world = office();
    world.agents[ANN].script =
        AgentScript { headers: vec![("Contact", "<sip:102@192.0.2.100>".into())], ..AgentScript::refuses(302) };
    world.agents[BOB].script = AgentScript::refuses(486);
    dial(&mut world, CALLER, GROUP);
    assert_eq!(world.agents[CALLER].seen.finals, [486], "{}", world.trace());
    settle(world);
}

#[test]
fn account_departs_from_both_calls_when_it_joins_two_outside_parties() {
    for (target, departed) in [(MOBILE, 2), ("102", 0)] {
        let mut world = office();
        dial(&mut world, CALLER, RECEPTION);
        dial(&mut world, ANN_CALLING, target);
        transfer(&mut world, ANN, target, Some(ANN_CALLING));
        let accounts = world.node.calls.iter().flat_map(|call| call.summary(world.now).departed_accounts);
        assert_eq!(Vec::from_iter(accounts), vec!["acme".into(); departed]);
        settle(world);
    }
}

#[test]
fn remaining_party_is_asked_for_its_codecs_before_the_call_is_transcoded() {
    for (formats, is_forbidden, codec) in [("9 8", true, Some("PCMA")), ("9", false, Some("G722")), ("9", true, None)] {
        for is_attended in [false, true] {
            let mut world = office();
            let out = format!("name = 'out', no_automatic_transcoding = {is_forbidden},");
            world.node.view = view(
                &TABLES
                    .replace("name = 'out',", &out)
                    .replace("caller_policy", "plan = 'all', from = ['192.0.2.1', '192.0.2.4'], caller_policy")
                    .replace("from = ['192.0.2.1'], ", ""),
            );
            for (party, formats) in [(CALLER, "9"), (ANN, formats), (CARRIER, "8")] {
                world.agents[party].script = AgentScript { formats, negotiates: true, ..AgentScript::default() };
            }
            dial(&mut world, CALLER, RECEPTION);
            if is_attended {
                dial(&mut world, ANN_CALLING, MOBILE);
            }
            transfer(&mut world, CALLER, MOBILE, is_attended.then_some(ANN_CALLING));
            let summary = world.node.calls[0].summary(world.now);
            let case = format!("{formats} {is_forbidden} {is_attended}\n{}", world.trace());
            assert_eq!(
                world.agents[CALLER].seen.notified.last().map(|it| it.0),
                Some(codec.map_or(488, |_| 200)),
                "{case}"
            );
            assert!(
                world.agents[ANN].is_talking() && codec.is_none_or(|it| summary.codec.contains(it)),
                "{}: {case}",
                summary.codec
            );
            assert!([summary.egress_account, summary.remaining_account].contains(&"acme".into()), "{case}");
            settle(world);
        }
    }
}

#[test]
fn phone_without_a_common_codec_picks_up_or_replaces_a_call() {
    for is_answered in [false, true] {
        let mut world = office();
        world.agents[ANN].script.answers.retain(|_| is_answered);
        world.agents[CALLER].script.negotiates = true;
        dial(&mut world, CALLER, RECEPTION);
        let dialog = world.agents[ANN].dialog_id();
        world.agents[ANN_CALLING].script.headers.push(("Replaces", dialog));
        world.agents[ANN_CALLING].script.formats = "9";
        dial(&mut world, ANN_CALLING, "101");
        assert!([CALLER, ANN_CALLING].iter().all(|it| world.agents[*it].is_talking()), "{}", world.trace());
        assert!(world.node.calls[0].summary(world.now).codec.contains("G722"));
        settle(world);
    }
}

#[test]
fn callback_rings_the_device_that_called_before_the_others_of_its_user() {
    let mut world = office();
    world.node.policy.users.clear();
    world.node.policy.contacts = vec![world.agents[ANN].address, world.agents[ANN_CALLING].address];
    dial(&mut world, ANN_CALLING, "999");
    world.act(ANN_CALLING, Agent::hang_up);
    dial(&mut world, CALLER, QUEUE);
    assert_eq!([ANN, ANN_CALLING].map(|it| world.agents[it].seen.invite.is_some()), [false, true], "{}", world.trace());
}

#[test]
fn text_to_the_number_of_a_queue_goes_to_its_destination_for_texts() {
    let mut world = office();
    world.node.view = view(&TABLES.replace("'queue:support'", "'queue:support', texts_to = 'user:ann'"));
    world.act(CALLER, |agent, now| agent.page(now, QUEUE, "hello"));
    world.run_for(SECOND);
    assert_eq!([ANN, BOB].map(|it| world.agents[it].seen.requests.len()), [1, 0], "{}", world.trace());
}

#[test]
fn video_waits_inactive_in_a_queue_and_reaches_the_agent() {
    let mut world = office();
    let media = Some("m=audio 4000 RTP/AVP 8\r\nm=video 4010 RTP/AVP 96\r\na=rtpmap:96 VP8/90000\r\n");
    [CALLER, BOB].into_iter().for_each(|party| world.agents[party].script.media = media);
    dial(&mut world, CALLER, QUEUE);
    let seen = &world.agents[CALLER].seen;
    let directions = [seen.answer.as_ref().and_then(Message::sdp), seen.sdp.clone()]
        .map(|sdp| Some(sip::sdp::SessionDescription::from_bytes(sdp?).ok()?.live_video()?.1.direction().attribute()));
    assert_eq!(directions, [Some("inactive"), Some("sendrecv")], "{}", world.trace());
    settle(world);
}
