//! The caller's SDP and provisional responses in calls to menus and ring groups.

use call::Input;
use call::effect::{MediaEncryption, MediaEngineRequest, MediaSide};
use sip::Method;
use sip::sdp::SessionDescription;
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};
use transcoder::Digit;

const SECOND: Duration = Duration::from_secs(1);
const CALLER: usize = 0;

const TABLES: &str = r#"
account = [{ name = "acme", currency = "EUR", plan = "retail" }]
trunk = [
  { name = "ingress", srtp = "optional", ingress = { from = ["192.0.2.1"], plan = "retail", caller_policy = "pass" } },
  { name = "one", account = "acme", egress = { gateways = ["192.0.2.2:5060"] } },
  { name = "two", account = "acme", egress = { gateways = ["192.0.2.3:5060"] } },
]
plan = [{ name = "retail", route = [{ prefix = "49", trunks = ["two"] }] }]
number = [
  { number = "+442071230000", account = "acme", to = "DESTINATION" },
  { number = "+442071230009", account = "acme", to = "menu:main" },
]
group = [
  { name = "all", members = ["trunk:one", "trunk:two"] },
  { name = "hunt", members = ["trunk:one", "trunk:two"], ring = "in_order", ring_seconds = 2 },
]

[[menu]]
name = "main"
prompt = "no-credit"
options = [{ digits = "1", to = "trunk:one" }, { digits = "2", to = "number:+442071230009" }]
"#;

/// A call to a DID that leads to `to`, after one second.
fn calling(to: &str, caller: AgentScript, callees: [AgentScript; 2]) -> World {
    let mut world = World::new(7, NetworkFaults::default(), caller, callees.into());
    world.node.view = view(&TABLES.replace("DESTINATION", to));
    world.call("442071230000");
    world.run_for(SECOND);
    world
}

/// A call to the menu, in which the destination answers with the payload types `formats`.
fn in_menu(caller: AgentScript, formats: &'static str) -> World {
    calling("menu:main", caller, [AgentScript { formats, ..AgentScript::default() }, AgentScript::default()])
}

/// Presses the key with this number, and asserts that the caller gets a re-INVITE.
fn choose(world: &mut World, code: u8) {
    let input = Input::MediaDigit { to: MediaSide::B, digit: Digit { code, duration_ms: 80 } };
    world.node.input(world.now, &mut world.net, 0, input);
    world.run_for(SECOND * 2);
    assert!(world.agents[CALLER].seen.requests.contains(&Method::Invite), "{}", world.trace());
}

fn has_engine(world: &World) -> bool {
    let last = world.node.engine.iter().rfind(|request| matches!(request, MediaEngineRequest::Configure(_)));
    matches!(last, Some(MediaEngineRequest::Configure(Some(_))))
}

fn answers_after(seconds: u32) -> AgentScript {
    AgentScript {
        answers: vec![ScriptedFinalResponse { after: SECOND * seconds, code: 200, fork: 0 }],
        ..AgentScript::default()
    }
}

#[track_caller]
fn hang_up(mut world: World) {
    assert!(world.agents[CALLER].is_talking(), "{}", world.trace());
    world.act(CALLER, testkit::Agent::hang_up);
    world.run_for(SECOND * 300);
    world.assert_settled();
}

#[test]
fn caller_keeps_its_srtp_key_after_a_choice() {
    let media = "m=audio 4000 RTP/SAVP 8\r\n\
         a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz\r\n";
    let protection = |world: &World| {
        world.node.media_updates.iter().rfind(|update| update.side == MediaSide::A).expect("steered").protection.clone()
    };
    let mut world = in_menu(AgentScript { media: Some(media), ..AgentScript::default() }, "8");
    let before = protection(&world);
    assert!(matches!(before, MediaEncryption::Keys { .. }), "{}", world.trace());
    choose(&mut world, 1);
    assert_eq!(protection(&world), before);
    hang_up(world);
}

#[test]
fn opus_caller_keeps_its_8_khz_events_in_a_second_menu() {
    let caller =
        AgentScript { formats: "111 101", more_sdp: "a=rtpmap:111 opus/48000/2\r\n", ..AgentScript::default() };
    let mut world = in_menu(caller, "8");
    choose(&mut world, 2);
    let offer = SessionDescription::from_bytes(world.agents[CALLER].seen.sdp.clone().expect("SDP")).expect("valid");
    let audio = offer.live_audio().expect("audio").1;
    assert!(audio.payloads().any(|payload| (payload.number, payload.clock) == (101, 8000)), "{}", world.trace());
    hang_up(world);
}

#[test]
fn rejected_reinvite_ends_the_call_only_if_the_dialog_is_gone() {
    for (code, formats, goes_on) in [(488, "8 101", true), (488, "0 101", true), (481, "8 101", false)] {
        let mut world = in_menu(AgentScript::default(), formats);
        world.agents[CALLER].script.moves.push((code, &[]));
        choose(&mut world, 1);
        assert_eq!(world.agents[1].is_talking(), goes_on, "{code} {formats}\n{}", world.trace());
        if goes_on {
            assert_eq!(has_engine(&world), formats == "0 101", "the caller's PCMA is transcoded");
            hang_up(world);
        }
    }
}

#[test]
fn ring_all_group_sends_a_reliable_180_to_a_caller_that_requires_it() {
    let caller = AgentScript { headers: vec![("Require", "100rel".into())], ..AgentScript::default() };
    let mut world = calling("group:all", caller, [answers_after(2), answers_after(9)]);
    assert_eq!(world.agents[CALLER].seen.provisionals, [100, 180], "{}", world.trace());
    assert!(world.agents[CALLER].seen.replies.contains(&(Method::Prack, 200)), "{}", world.trace());
    world.run_for(SECOND * 2);
    hang_up(world);
}

#[test]
fn ringback_follows_the_early_media_of_an_earlier_member() {
    for sdp in [true, false] {
        let first = AgentScript {
            rings: vec![ScriptedProvisionalResponse { sdp, ..ScriptedProvisionalResponse::plain(100, 183) }],
            ..answers_after(60)
        };
        let mut world = calling("group:hunt", AgentScript::default(), [first, answers_after(1)]);
        world.run_for(SECOND * 3);
        let plays =
            |request: &MediaEngineRequest| matches!(request, MediaEngineRequest::Play { playback: Some(_), .. });
        assert_eq!(world.node.engine.iter().any(plays), sdp, "{}", world.trace());
        world.run_for(SECOND * 3);
        hang_up(world);
    }
}

#[test]
fn late_offer_caller_reaches_a_destination_without_the_menus_codec() {
    let mut world = in_menu(AgentScript { sdp: false, formats: "8 101", ..AgentScript::default() }, "0 101");
    choose(&mut world, 1);
    assert!(world.agents[1].is_talking() && has_engine(&world), "{}", world.trace());
    hang_up(world);
}

#[test]
fn g722_caller_keeps_its_codec_after_a_choice() {
    let mut world = in_menu(AgentScript { formats: "9 8 101", ..AgentScript::default() }, "8 101");
    let input = Input::MediaDigit { to: MediaSide::B, digit: Digit { code: 1, duration_ms: 80 } };
    world.node.input(world.now, &mut world.net, 0, input);
    world.run_for(SECOND * 2);
    assert!(world.agents[1].is_talking() && has_engine(&world), "{}", world.trace());
    assert!(world.agents[CALLER].seen.within.is_empty(), "{}", world.trace());
    hang_up(world);
}
