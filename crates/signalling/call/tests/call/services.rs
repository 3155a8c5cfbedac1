//! Transcoding and DTMF conversion: what each leg is offered, and how the media engine is configured.

use call::Input;
use call::effect::{MediaEncryption, MediaEngineRequest, MediaSide};
use sip::Method;
use sip::sdp::SessionDescription;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};
use transcoder::{Codec, CpuBudget, Digit, DigitMethod, EnginePlan, TelephoneEventFormat};

const SECOND: Duration = Duration::from_secs(1);
const TO_PCMU: &str = "codecs = ['PCMU']\ntranscode = true";
const TO_OPUS: &str = "codecs = ['opus']\ntranscode = true";
const EVENTS: DigitMethod = DigitMethod::Events(TelephoneEventFormat { number: 101, clock_hz: 8000 });

fn speaking(formats: &'static str) -> AgentScript {
    AgentScript { formats, more_sdp: "a=rtpmap:111 opus/48000/2\r\n", ..AgentScript::default() }
}

/// Three trunks with these settings. Prefix 44 leads to the second and then the third, and 49 to the third.
fn world(trunks: [&str; 3], scripts: [AgentScript; 3]) -> World {
    let [caller, others @ ..] = scripts;
    let mut world = World::new(5, NetworkFaults::default(), caller, others.into());
    let mut toml = String::from("[[plan]]\nname = 'all'\norder = 'priority'\n");
    toml += "route = [{ prefix = '44', trunks = ['t2', 't3'] }, { prefix = '49', trunks = ['t3'] }]\n";
    for (last, more) in (1..).zip(trunks) {
        let _ = writeln!(
            toml,
            "[[trunk]]\nname = 't{last}'\nrefer = 'follow'\n{more}\ningress = {{ from = ['192.0.2.{last}'], plan = 'all' }}\n\
             egress = {{ gateways = ['192.0.2.{last}:5060'] }}"
        );
    }
    toml += "[[account]]\nname = 'acme'\ncurrency = 'EUR'\n[[account]]\nname = 'bravo'\ncurrency = 'EUR'\n";
    toml += "announcements = { hold = 'hold-music', ringback = 'ringback' }";
    world.node.view = view(&toml);
    world.node.settings.key_secret = Some(call::SrtpDerivationSecret::new([7; 32]));
    world
}

fn call(mut world: World) -> World {
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world
}

fn talking(trunks: [&str; 3], formats: [&'static str; 3]) -> World {
    let world = call(world(trunks, formats.map(speaking)));
    assert!(world.agents[0].is_talking(), "{}", world.trace());
    world
}

/// The formats in the last SDP that an agent received.
fn sent_sdp(world: &World, agent: usize) -> String {
    let session = SessionDescription::from_bytes(world.agents[agent].seen.sdp.clone().expect("SDP")).expect("valid");
    let audio = session.live_audio().expect("audio").1;
    audio.payloads().map(|payload| format!("{}/{}", payload.name, payload.clock / 1000)).collect::<Vec<_>>().join(" ")
}

/// The plan of the engine, if it runs.
fn plan(world: &World) -> Option<EnginePlan> {
    world.node.engine.iter().rev().find_map(|request| match request {
        MediaEngineRequest::Configure(plan) => Some(plan.clone()),
        MediaEngineRequest::Info { .. } | MediaEngineRequest::Play { .. } => None,
    })?
}

fn codecs(world: &World) -> Option<[Codec; 2]> {
    plan(world).map(|plan| plan.legs.map(|leg| leg.encoding.expect("an encoding").codec))
}

fn reinvite(world: &mut World, agent: usize, direction: &'static str) {
    world.act(agent, |agent, now| {
        let body = agent.describe(direction);
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
    assert_eq!(world.agents[agent].seen.finals.last(), Some(&200), "{}", world.trace());
}

fn end(mut world: World) -> World {
    world.act(0, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    world
}

/// Whether the optional libraries for G.729 and AMR are installed. If not, the test is reported as skipped.
#[track_caller]
fn has_licensed_codecs() -> bool {
    let is_installed = |name| Codec::described(name, None).is_some_and(Codec::is_available);
    testenv::has(["G729", "AMR", "AMR-WB"].into_iter().all(is_installed), "G.729 and AMR: scripts/install system")
}

#[test]
fn payload_type_101_is_offered_only_for_events_at_8_khz() {
    // Some peers answer and send 101 at 8 kHz, whatever they are offered.
    for (formats, more_sdp) in [
        ("8 96", "a=rtpmap:96 telephone-event/8000\r\n"),
        (
            "111 8 96 97",
            "a=rtpmap:111 opus/48000/2\r\na=rtpmap:96 telephone-event/48000\r\na=rtpmap:97 telephone-event/8000\r\n",
        ),
        ("111", "a=rtpmap:111 opus/48000/2\r\n"),
    ] {
        let caller = AgentScript { formats, more_sdp, ..AgentScript::default() };
        let trunks = ["", "transcode = true\ndtmf = 'rfc4733'", ""];
        let world = call(world(trunks, [caller, speaking("8 101"), speaking("8")]));
        let offer = world.agents[1].seen.sdp.clone().expect("SDP");
        let offer = String::from_utf8_lossy(&offer);
        assert!(offer.contains("telephone-event/48000") && !offer.contains(":101 telephone-event/48000"), "{offer}");
    }
}

#[test]
fn legs_without_a_common_codec_are_transcoded() {
    let world = talking(["", TO_OPUS, ""], ["18 8 101", "111 101", "8"]);
    assert_eq!(sent_sdp(&world, 1), "opus/48 telephone-event/8 telephone-event/48");
    assert_eq!(sent_sdp(&world, 0), "PCMA/8 telephone-event/8");
    assert_eq!(codecs(&world), Some([Codec::Pcma, Codec::Opus]));
    assert_eq!(&*end(world).node.rows[0].codec, "PCMA/opus");
}

#[test]
fn licensed_codecs_are_converted_only_for_a_trunk_that_enables_them_and_survive_a_takeover() {
    if !has_licensed_codecs() {
        return;
    }
    assert!(!call(world(["", TO_PCMU, TO_PCMU], ["18", "0", "0"].map(speaking))).agents[0].is_talking());
    let mut world = talking(["licensed_codecs = ['G.729']", "transcode = true", ""], ["18", "0", "8"]);
    assert_eq!(codecs(&world), Some([Codec::G729, Codec::Pcmu]));
    world.node.engine.clear();
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    assert_eq!(codecs(&world), Some([Codec::G729, Codec::Pcmu]), "{}", world.trace());
    assert_eq!(sent_sdp(&talking(["", "transcode = true", ""], ["8"; 3]), 1), "PCMA/8 PCMU/8 G722/8 opus/48");
}

#[test]
fn the_two_framings_of_amr_are_different_formats() {
    if !has_licensed_codecs() {
        return;
    }
    let amr = "licensed_codecs = ['AMR']\ncodecs = ['AMR']\ntranscode = true";
    let aligned = "a=rtpmap:97 AMR/8000\r\na=fmtp:97 octet-align=1; mode-set=0,2\r\n";
    let caller = AgentScript { more_sdp: aligned, ..speaking("97") };
    let callee = AgentScript { more_sdp: "a=rtpmap:111 AMR/8000\r\n", ..speaking("111") };
    let world = call(world([amr, amr, ""], [caller, callee, speaking("8")]));
    let encodings = plan(&world).expect("the framings differ").legs.map(|leg| leg.encoding.expect("an encoding"));
    let framing =
        |is_octet_aligned| Codec::Amr(transcoder::AmrFormat { band: transcoder::AmrBand::Narrow, is_octet_aligned });
    assert_eq!(encodings.map(|it| (it.codec, it.max_bitrate)), [(framing(true), Some(5900)), (framing(false), None)]);
    let answer = world.agents[0].seen.sdp.clone().expect("SDP");
    assert!(String::from_utf8_lossy(&answer).contains("a=fmtp:97 octet-align=1; mode-set=0,2"), "{}", world.trace());
}

#[test]
fn shared_codec_is_offered_first_and_relayed() {
    let world = talking(["", "codecs = ['G722', 'PCMU']\ntranscode = true", ""], ["8 0 101", "0 9 101", "8"]);
    assert_eq!(sent_sdp(&world, 1), "PCMU/8 G722/8 telephone-event/8");
    assert_eq!((sent_sdp(&world, 0).as_str(), plan(&world)), ("PCMU/8 telephone-event/8", None));
}

#[test]
fn call_without_services_never_mentions_the_engine() {
    assert!(end(talking(["", "", ""], ["8 101"; 3])).node.engine.is_empty());
}

#[test]
fn codec_list_of_the_caller_holds_although_it_offers_more() {
    let world = talking(["codecs = ['PCMA']", TO_PCMU, ""], ["0 8", "0", "8"]);
    assert_eq!((sent_sdp(&world, 0).as_str(), codecs(&world)), ("PCMA/8", Some([Codec::Pcma, Codec::Pcmu])));
}

#[test]
fn late_offer_is_transcoded() {
    let scripts = [AgentScript { sdp: false, ..speaking("8") }, speaking("0"), speaking("8")];
    let world = call(world(["", TO_PCMU, ""], scripts));
    assert_eq!(sent_sdp(&world, 0), "PCMU/8 PCMA/8 G722/8 opus/48");
    assert_eq!((sent_sdp(&world, 1).as_str(), codecs(&world)), ("PCMU/8", Some([Codec::Pcma, Codec::Pcmu])));
}

#[test]
fn transcoding_follows_hold_codec_changes_and_fax() {
    let mut world = talking(["", TO_PCMU, ""], ["8 101", "0 101", "8"]);
    for (agent, direction) in [(0, "sendonly"), (0, "sendrecv"), (1, "sendonly"), (1, "sendrecv")] {
        reinvite(&mut world, agent, direction);
        assert_eq!(codecs(&world), Some([Codec::Pcma, Codec::Pcmu]), "{agent} {direction}");
    }
    world.agents[0].script.formats = "9";
    reinvite(&mut world, 0, "sendrecv");
    assert_eq!(codecs(&world), Some([Codec::G722, Codec::Pcmu]));
    world.agents.iter_mut().for_each(|agent| agent.script.media = Some("m=image 4002 udptl t38\r\n"));
    reinvite(&mut world, 1, "sendrecv");
    assert_eq!(plan(&world), None);
    end(world);
}

#[test]
fn transcoding_starts_and_stops_with_a_transfer() {
    for (trunks, formats, after) in [
        (["", "", TO_OPUS], ["8", "8", "111"], Some([Codec::Pcma, Codec::Opus])),
        (["", TO_PCMU, ""], ["8", "0", "8"], None),
    ] {
        let mut world = talking(trunks, formats);
        world.act(1, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
        world.run_for(SECOND * 4);
        assert!(world.agents[0].is_talking() && world.agents[2].is_talking(), "{}", world.trace());
        assert_eq!(codecs(&world), after);
        end(world);
    }
}

#[test]
fn transcoding_survives_takeovers_and_a_change_of_the_tables() {
    let mut world = talking(["", TO_OPUS, ""], ["8 0 101", "111 101", "8"]);
    world.node.view = self::world([""; 3], ["8"; 3].map(speaking)).node.view;
    for _ in 0..2 {
        world.node.engine.clear();
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        assert_eq!(
            [sent_sdp(&world, 0), sent_sdp(&world, 1)],
            ["PCMA/8 telephone-event/8", "opus/48 telephone-event/8"]
        );
        assert_eq!(codecs(&world), Some([Codec::Pcma, Codec::Opus]), "{}", world.trace());
    }
    assert_eq!(world.agents[1].seen.within.len(), 2, "one re-INVITE per takeover: {}", world.trace());
    reinvite(&mut world, 0, "sendonly");
    assert_eq!(codecs(&world), Some([Codec::Pcma, Codec::Opus]));
    end(world);
}

#[test]
fn keys_that_would_pass_end_to_end_terminate_here() {
    let key = "a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:PS1uQCVeeCFCanVmcjkpPywjNWhcYD0mXXtxaVBR\r\n";
    let world = call(world(
        ["", TO_PCMU, ""],
        ["8", "0", "8"].map(|formats| AgentScript { more_sdp: key, ..speaking(formats) }),
    ));
    assert_eq!(codecs(&world), Some([Codec::Pcma, Codec::Pcmu]), "{}", world.trace());
    assert!(world.node.media_updates.iter().all(|update| matches!(update.protection, MediaEncryption::Keys { .. })));
}

#[test]
fn spent_budget_prefers_a_route_without_transcoding_and_otherwise_rejects() {
    let without_budget = |third| {
        let mut world = world(["", TO_PCMU, third], ["8", "0", "8"].map(speaking));
        world.node.settings.engine_budget = Arc::new(CpuBudget::of_cores(0.0));
        call(world)
    };
    let world = without_budget("");
    assert!(world.agents[2].is_talking() && world.agents[1].seen.invite.is_none() && plan(&world).is_none());
    let world = without_budget(TO_PCMU);
    assert_eq!(world.agents[0].seen.finals, [503]);
    assert!(world.node.rows.iter().all(|row| &*row.reason == "no capacity to transcode"), "{:?}", world.node.rows);
}

#[test]
fn each_leg_negotiates_its_own_dtmf_method() {
    let methods = |world: &World| plan(world).map(|plan| plan.legs.map(|leg| (leg.digits, leg.detects_tones)));
    let world = talking(["", "dtmf = 'rfc4733'", ""], ["8", "8 101", "8"]);
    assert_eq!([sent_sdp(&world, 0), sent_sdp(&world, 1)], ["PCMA/8", "PCMA/8 telephone-event/8"]);
    assert_eq!(methods(&world), Some([(DigitMethod::Tones, true), (EVENTS, false)]));
    let world = talking(["", "dtmf = 'info'", ""], ["18 101", "18", "8"]);
    assert_eq!([sent_sdp(&world, 0), sent_sdp(&world, 1)], ["G729/8 telephone-event/8", "G729/8"]);
    assert_eq!(methods(&world), Some([(EVENTS, false), (DigitMethod::Info, false)]));
    assert_eq!(plan(&talking(["", "dtmf = 'rfc4733'", ""], ["8 101"; 3])), None, "the same method needs no engine");
}

#[test]
fn info_digits_go_through_the_engine_in_both_directions() {
    let mut world = talking(["dtmf = 'info'", "", ""], ["8", "8 101", "8"]);
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    world.act(0, |agent, now| agent.request(now, "INFO", "application/dtmf-relay", b"Signal= #\r\nDuration=90\r\n"));
    world.run_for(SECOND);
    let digit = Digit { code: 11, duration_ms: 90 };
    assert_eq!(world.node.engine.last(), Some(&MediaEngineRequest::Info { from: MediaSide::A, digit }));
    assert_eq!(world.agents[0].seen.replies, [(Method::Info, 200)]);
    assert!(!world.agents[1].seen.requests.contains(&Method::Info));
    for code in [1, 1, 10] {
        let input = Input::MediaDigit { to: MediaSide::A, digit: Digit { code, duration_ms: 80 } };
        world.node.input(world.now, &mut world.net, 0, input);
    }
    world.run_for(SECOND);
    let infos = world.agents[0].seen.within.iter().filter(|request| request.method() == Method::Info);
    let bodies: Vec<_> = infos.map(|info| String::from_utf8_lossy(&info.body()).into_owned()).collect();
    assert_eq!(bodies, ["1", "1", "*"].map(|key| format!("Signal={key}\r\nDuration=80\r\n")));
    end(world);
}

/// The parties that something was played to, in order.
fn notified(world: &World) -> Vec<MediaSide> {
    let listener =
        |request: &MediaEngineRequest| if let MediaEngineRequest::Play { to, .. } = request { Some(*to) } else { None };
    world.node.engine.iter().filter_map(listener).collect()
}

fn pause(world: &mut World, is_paused: bool) {
    world.node.input(world.now, &mut world.net, 0, Input::PauseRecording(is_paused));
}

#[test]
fn paused_recording_stays_paused_through_transfer_and_takeover() {
    let mut world = talking(["", "record = true\nrecord_notice = 'low-balance'", ""], ["8"; 3]);
    world.run_for(SECOND * 4);
    pause(&mut world, true);
    world.act(1, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(SECOND * 6);
    assert!(world.agents[2].is_talking() && plan(&world).is_some_and(|plan| plan.is_paused), "{}", world.trace());
    assert_eq!((notified(&world), world.node.recordings.len()), (vec![MediaSide::A, MediaSide::B, MediaSide::B], 1));

    world.node.engine.clear();
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    let is_paused =
        |request: &MediaEngineRequest| matches!(request, MediaEngineRequest::Configure(Some(plan)) if plan.is_paused);
    assert!(!world.node.engine.is_empty() && world.node.engine.iter().all(is_paused), "{:?}", world.node.engine);
    assert_eq!(world.node.recordings.len(), 2);
    pause(&mut world, false);
    assert!(plan(&world).is_some_and(|plan| !plan.is_paused));
    assert!(end(world).node.rows.iter().all(|row| row.extension.is_recorded));
}

#[test]
fn account_pauses_only_its_own_recording_also_after_a_takeover() {
    let mut world = talking(["account = 'acme'\nrecord = true", "account = 'bravo'\nsiprec = 't3'", ""], ["8"; 3]);
    for (account, is_paused, continuing) in [
        ("other", true, None),
        ("acme", true, Some(("", true))),
        ("bravo", false, Some(("", true))),
        ("bravo", true, Some(("", false))),
        ("acme", false, Some(("acme", false))),
        ("bravo", false, None),
    ] {
        let input = Input::PauseAccountRecording { account: account.into(), is_paused };
        world.node.input(world.now, &mut world.net, 0, input);
        world.node.engine.clear();
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        let EnginePlan { is_paused, unpaused, .. } = plan(&world).expect("a recorded call");
        assert_eq!(is_paused.then_some((&*unpaused.accounts.concat(), unpaused.recorders == ["t3"])), continuing);
    }
}

#[test]
fn notice_waits_for_a_party_that_accepts_no_audio() {
    let sending = AgentScript { media: Some("m=audio 4000 RTP/AVP 8\r\na=sendonly\r\n"), ..AgentScript::default() };
    let mut world =
        call(world(["", "record = true\nrecord_notice = 'low-balance'", ""], [speaking("8"), sending, speaking("8")]));
    world.run_for(SECOND * 10);
    assert_eq!(notified(&world), [MediaSide::A], "{}", world.trace());
    world.act(1, |agent, now| {
        agent.script.media = None;
        let offer = agent.describe("sendrecv");
        agent.request(now, "INVITE", "application/sdp", &offer);
    });
    world.run_for(SECOND * 10);
    assert_eq!(notified(&world), [MediaSide::A, MediaSide::B], "{}", world.trace());
    end(world);
}

#[test]
fn recorded_did_rules_out_bypass_and_an_unanswered_attempt_does_not_count() {
    let toml = "[[trunk]]\nname = 't1'\nmedia = 'bypass'\ningress = { from = ['192.0.2.1'] }\n\
                [[trunk]]\nname = 't2'\nmedia = 'bypass'\negress = { gateways = ['192.0.2.2:5060'] }\n\
                [[number]]\nnumber = '+442071230000'\nto = 'trunk:t2'\nrecord = true";
    let mut direct = world([""; 3], ["8"; 3].map(speaking));
    direct.node.view = view(toml);
    let direct = call(direct);
    assert!(
        plan(&direct).is_some_and(|plan| plan.is_passive) && direct.node.recordings.len() == 1,
        "{}",
        direct.trace()
    );

    let rerouted = call(world(["", "record = true", ""], [speaking("8"), AgentScript::refuses(503), speaking("8")]));
    assert!(rerouted.agents[2].is_talking() && plan(&rerouted).is_none() && rerouted.node.recordings.is_empty());
}

#[test]
fn codec_that_cannot_be_decoded_ends_only_a_call_whose_recording_is_required() {
    talking(["record = true", "", ""], ["3"; 3]);
    let mut world = call(world(["record = true\nrecord_required = true", "", ""], ["3"; 3].map(speaking)));
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert_eq!(Vec::from_iter(world.node.rows.iter().map(|row| &*row.reason)), ["recording failed"]);
}

#[test]
fn held_party_that_refreshes_an_inactive_hold_may_still_receive_music() {
    let mut world = talking(["", "account = 'bravo'", ""], ["8"; 3]);
    reinvite(&mut world, 1, "inactive");
    world.agents[1].script.media = Some("m=audio 4000 RTP/AVP 8\r\na=inactive\r\n");
    for (offered, answered) in [("sendrecv", "a=sendonly"), ("recvonly", "a=sendonly"), ("sendonly", "a=inactive")] {
        reinvite(&mut world, 0, offered);
        let answer = world.agents[0].seen.sdp.clone().expect("SDP");
        assert!(String::from_utf8_lossy(&answer).contains(answered), "{offered}: {}", world.trace());
    }
}

#[test]
fn fallback_to_g711_is_offered_alone_to_a_party_that_has_listed_it() {
    let mut world = talking(["transcode = true\nlicensed_codecs = ['G729']", "", ""], ["18 8", "18", "8"]);
    world.agents[1].script.formats = "8";
    reinvite(&mut world, 1, "sendrecv");
    assert_eq!((sent_sdp(&world, 0).as_str(), plan(&world)), ("PCMA/8", None));
}

#[test]
fn recording_and_music_prefer_codecs_that_can_be_decoded() {
    for (trunk, offered) in [
        ("", "G729/8 PCMA/8"),
        ("record = true", "PCMA/8 G729/8"),
        ("account = 'bravo'", "PCMA/8 G729/8"),
        ("record = true\nrecord_required = true", "PCMA/8"),
    ] {
        assert_eq!(sent_sdp(&talking(["", trunk, ""], ["18 8", "8", "8"]), 1), offered, "{trunk}");
    }
}

#[test]
fn licence_of_one_trunk_covers_its_ringback_and_both_recorded_channels() {
    if !has_licensed_codecs() {
        return;
    }
    let licensed = "account = 'bravo'\nlicensed_codecs = ['G729']\ntranscode = true";
    let mut scripts = ["18"; 3].map(speaking);
    scripts[1].answers[0].after = SECOND * 3;
    let mut world = call(world([licensed, "record = true\nrecord_required = true", ""], scripts));
    assert_eq!((notified(&world), sent_sdp(&world, 0).as_str()), (vec![MediaSide::A], "G729/8"), "{}", world.trace());
    world.run_for(SECOND * 3);
    assert!(world.agents[0].is_talking() && codecs(&world) == Some([Codec::G729; 2]), "{}", world.trace());
}

#[test]
fn fax_fallback_is_offered_alone_to_a_callee_that_has_answered_one_codec() {
    let mut world = talking(["", "transcode = true\nlicensed_codecs = ['G729']", ""], ["18 8", "18", "8"]);
    world.agents[0].script = AgentScript { more_sdp: "a=silenceSupp:off - - - -\r\n", ..speaking("8") };
    world.agents[1].script.formats = "8";
    reinvite(&mut world, 0, "sendrecv");
    assert_eq!(sent_sdp(&world, 1), "PCMA/8");
}
