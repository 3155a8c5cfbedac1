//! A party gets the same treatment however it enters a call.

use call::Input;
use call::effect::{MediaEncryption, MediaEngineRequest, MediaSide};
use sip::{Method, Name};
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};
use transcoder::Digit;

const SECOND: Duration = Duration::from_secs(1);
const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;
const KEY: &str = "a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:PS1uQCVeeCFCanVmcjkpPywjNWhcYD0mXXtxaVBR\r\n";

const TABLES: &str = "
account = [{ name = 'acme', currency = 'EUR', plan = 'all' }]
plan = [{ name = 'all', route = [{ prefix = '49', trunks = ['t3'] }] }]
group = [{ name = 'desk', members = ['trunk:t2'], ring_seconds = 1, on_failure = 'trunk:t4' }, { name = 'all', members = ['trunk:t4', 'trunk:t3'] }]
menu = [{ name = 'main', prompt = 'no-credit', options = [{ digits = '1', to = 'trunk:t3' }] }]
[[number]]
number = '+442071230000'
account = 'acme'
";

/// Alice has called the DID with the keys `did`. The four trunks have further keys, and the last one never answers.
fn calling(did: &str, trunks: [&str; 4], [alice, bob, carol]: [AgentScript; 3]) -> World {
    let dave = AgentScript { answers: Vec::new(), ..AgentScript::default() };
    let mut world = World::new(5, NetworkFaults::default(), alice, vec![bob, carol, dave]);
    let trunk = |(last, more): (u8, &str)| {
        format!(
            "\n[[trunk]]\nname = 't{last}'\naccount = 'acme'\nrefer = 'follow'\n{more}\n\
             ingress = {{ from = ['192.0.2.{last}'], plan = 'all', caller_policy = 'pass' }}\n\
             egress = {{ gateways = ['192.0.2.{last}:5060'] }}"
        )
    };
    world.node.view = view(&[TABLES, did, &(1..).zip(trunks).map(trunk).collect::<String>()].concat());
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world
}

fn with_bob(trunks: [&str; 4], carol: AgentScript) -> World {
    calling("to = 'trunk:t2'", trunks, [AgentScript::default(), AgentScript::default(), carol])
}

fn transfer(world: &mut World) {
    world.act(BOB, |bob, now| bob.refer(now, "<sip:+4930123456@192.0.2.100>"));
    world.run_for(SECOND);
}

/// Alice talks to Carol: directly, through a ring-all group, after a menu, and after a transfer by Bob.
fn every_way(trunks: [&str; 4], alice: &AgentScript, carol: &AgentScript) -> [World; 4] {
    ["trunk:t3", "group:all", "menu:main", "trunk:t2"].map(|to| {
        let mut world = calling(&format!("to = '{to}'"), trunks, [alice.clone(), alice.clone(), carol.clone()]);
        if to == "menu:main" {
            let input = Input::MediaDigit { to: MediaSide::B, digit: Digit { code: 1, duration_ms: 80 } };
            world.node.input(world.now, &mut world.net, 0, input);
        } else if to == "trunk:t2" {
            transfer(&mut world);
        }
        world.run_for(SECOND * 2);
        assert!(world.agents[CAROL].is_talking() && relays(&world, CAROL), "{to}\n{}", world.trace());
        world
    })
}

/// Whether the relay has this agent on leg B.
fn relays(world: &World, agent: usize) -> bool {
    let update = world.node.media_updates.iter().rfind(|update| update.side == MediaSide::B);
    update.and_then(|update| update.remote).is_some_and(|remote| remote.ip() == world.agents[agent].address.ip())
}

fn end(mut world: World) {
    assert!(world.agents[ALICE].is_talking(), "{}", world.trace());
    world.act(ALICE, Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
}

fn replace_bob(world: &mut World) {
    let replaces = world.agents[BOB].replaces().replace("%3B", ";").replace("%3D", "=").replace("%40", "@");
    world.agents[CAROL].script.headers = vec![("Replaces", replaces)];
    world.act(CAROL, |carol, now| carol.call(now, "442071230000"));
    world.run_for(SECOND * 2);
}

#[test]
fn encrypted_caller_reaches_the_callee_encrypted() {
    let keyed = AgentScript { more_sdp: KEY, ..AgentScript::default() };
    for trunks in [[""; 4], ["", "", "record = true", ""], ["", "dtmf = 'info'", "", ""]] {
        for world in every_way(trunks, &keyed, &keyed) {
            let mut last = world.node.media_updates.iter().rev().take(2);
            assert!(last.all(|update| update.protection != MediaEncryption::Clear), "{trunks:?}\n{}", world.trace());
            end(world);
        }
    }
}

#[test]
fn party_that_joins_with_replaces_is_recorded_only_if_it_gets_in() {
    for gets_in in [true, false] {
        let mut world = with_bob(["", "", "record = true", ""], AgentScript::default());
        if !gets_in {
            world.agents[ALICE].script.moves = vec![(488, &[])];
        }
        replace_bob(&mut world);
        let has_engine = matches!(world.node.engine.last(), Some(MediaEngineRequest::Configure(Some(_))));
        assert_eq!([relays(&world, CAROL), has_engine, world.node.recordings.len() == 1], [gets_in; 3]);
        end(world);
    }
}

#[test]
fn replaces_completes_whichever_effect_the_node_fails_at() {
    for (old, stays, has_offer) in [(BOB, ALICE, true), (ALICE, BOB, true), (BOB, ALICE, false)] {
        for (fuse, hangs_up) in (0..30).flat_map(|fuse| [(fuse, false), (fuse, true)]) {
            let mut world = with_bob([""; 4], AgentScript { sdp: has_offer, ..AgentScript::default() });
            let dialog = world.agents[old].replaces().replace("%3B", ";").replace("%3D", "=").replace("%40", "@");
            world.agents[CAROL].script.headers = vec![("Replaces", dialog)];
            // Before its first effect, the checkpoint, the node has not accepted the request.
            world.node.fuse = Some(1 + fuse);
            world.act(CAROL, |carol, now| carol.call(now, "442071230000"));
            world.run_for(Duration::from_millis(1));
            if hangs_up {
                world.act(old, Agent::hang_up);
            }
            world.run_for(SECOND);
            world.fail_over(SECOND);
            world.run_for(SECOND * 60);
            let talking = [stays, CAROL, old].map(|agent| world.agents[agent].is_talking());
            assert_eq!(talking, [true, true, false], "{old} {has_offer} {fuse} {hangs_up}\n{}", world.trace());
            world.act(CAROL, Agent::hang_up);
            world.run_for(SECOND * 120);
            assert!(!world.agents[stays].is_talking(), "{fuse}\n{}", world.trace());
            world.assert_balanced_for(fuse);
        }
    }
}

#[test]
fn replaces_is_rejected_if_the_senders_requirements_cannot_be_met() {
    let required = "record = true\nrecord_required = true";
    for (others, own) in [("", "srtp = 'required'"), ("media = 'bypass'", required)] {
        let mut world = with_bob([others, others, own, ""], AgentScript::default());
        replace_bob(&mut world);
        assert_eq!(world.agents[CAROL].seen.finals, [488], "{own}\n{}", world.trace());
        reinvite(&mut world, "sendonly");
        end(world);
    }
}

fn reinvite(world: &mut World, direction: &str) {
    world.act(BOB, |bob, now| {
        let offer = bob.describe(direction);
        bob.request(now, "INVITE", "application/sdp", &offer);
    });
    world.run_for(SECOND);
    assert_eq!(world.agents[BOB].seen.finals.last(), Some(&200), "{}", world.trace());
}

#[test]
fn sdp_of_a_183_is_acknowledged_and_serves_as_the_answer() {
    for reliable in [false, true] {
        let rings =
            vec![ScriptedProvisionalResponse { sdp: true, reliable, ..ScriptedProvisionalResponse::plain(150, 183) }];
        let carol = AgentScript { rings, quiet_answer: true, ..AgentScript::default() };
        for mut world in every_way(["", "", "prack = 'local'", ""], &AgentScript::default(), &carol) {
            world.act(ALICE, |alice, now| alice.request(now, "INFO", "text/plain", b"x"));
            world.run_for(SECOND);
            let seen = &world.agents[CAROL].seen;
            assert!(seen.invite.as_ref().is_some_and(|invite| invite.lists(Name::Supported, "100rel")));
            let within = Vec::from_iter(seen.within.iter().filter_map(|it| Some((it.method(), it.cseq()?.number))));
            let expected: &[_] = if reliable { &[(Method::Prack, 2), (Method::Info, 3)] } else { &[(Method::Info, 2)] };
            assert_eq!(within, expected, "{}", world.trace());
            end(world);
        }
    }
}

#[test]
fn update_is_answered_while_a_group_or_a_transfer_target_rings() {
    let rings = || AgentScript { answers: Vec::new(), ..AgentScript::default() };
    let group = || calling("to = 'group:all'", [""; 4], [AgentScript::default(), rings(), rings()]);
    let mut transferred = with_bob([""; 4], rings());
    transfer(&mut transferred);
    for (mut world, who) in [(group(), ALICE), (group(), CAROL), (transferred, CAROL)] {
        world.act(who, |agent, now| agent.request(now, "UPDATE", "", b""));
        world.run_for(SECOND);
        assert_eq!(world.agents[who].seen.replies, [(Method::Update, 200)], "{}", world.trace());
    }
}

#[test]
fn transfer_offers_the_codecs_that_the_callers_last_answer_left_out() {
    let mut world =
        with_bob(["", "", "codecs = ['PCMU']", ""], AgentScript { formats: "0 101", ..AgentScript::default() });
    world.agents[ALICE].script.formats = "8 101";
    reinvite(&mut world, "sendonly");
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    world.agents[ALICE].script.formats = "0 101";
    transfer(&mut world);
    assert!(world.agents[CAROL].is_talking(), "{}", world.trace());
    end(world);
}

#[test]
fn caller_hears_ringback_and_then_early_media_after_the_transferor_has_left() {
    let plays = |world: &World| {
        world.node.engine.iter().rev().find_map(|request| {
            if let MediaEngineRequest::Play { to: MediaSide::A, playback } = request {
                Some(playback.is_some())
            } else {
                None
            }
        })
    };
    for sdp in [true, false] {
        let rings = vec![
            ScriptedProvisionalResponse::plain(100, 180),
            ScriptedProvisionalResponse { sdp, ..ScriptedProvisionalResponse::plain(2_500, 183) },
        ];
        let answers = vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }];
        let mut world = with_bob([""; 4], AgentScript { rings, answers, ..AgentScript::default() });
        transfer(&mut world);
        assert_eq!(plays(&world), None);
        world.act(BOB, Agent::hang_up);
        for (seconds, expected) in [(1, true), (1, !sdp), (2, false)] {
            world.run_for(SECOND * seconds);
            assert_eq!((plays(&world), relays(&world, CAROL)), (Some(expected), !expected), "{}", world.trace());
        }
        assert_eq!(world.node.engine.last(), Some(&MediaEngineRequest::Configure(None)));
        end(world);
    }
}

#[test]
fn voicemail_gets_the_actual_reason_also_from_a_group_and_after_a_takeover() {
    let own = "to = 'trunk:t2'\nring_seconds = 1\non_busy = 'trunk:t4'\non_no_answer = 'trunk:t4'\non_unreachable = 'trunk:t4'";
    for did in [own, "to = 'group:desk'"] {
        let rings = AgentScript { answers: Vec::new(), ..AgentScript::default() };
        for (bob, reason) in
            [(AgentScript::refuses(486), "user-busy"), (AgentScript::refuses(503), "unavailable"), (rings, "no-answer")]
        {
            let mut world = calling(did, [""; 4], [AgentScript::default(), bob, AgentScript::default()]);
            for _ in 0..2 {
                let invite = world.agents[3].seen.invite.take().expect("voicemail is called");
                assert!(invite.get(Name::Diversion).is_some_and(|value| value.ends_with(reason)), "{did} {reason}");
                world.fail_over(SECOND);
                world.run_for(SECOND / 2);
            }
        }
    }
}

#[test]
fn callee_is_offered_100rel_however_it_is_reached() {
    let alice = AgentScript { headers: vec![("Supported", "100rel".into())], ..AgentScript::default() };
    for (keys, expected) in [("", true), ("prack = 'off'", false)] {
        for world in every_way(["", "", keys, ""], &alice, &AgentScript::default()) {
            let invite = world.agents[CAROL].seen.invite.as_ref().expect("called");
            assert_eq!(invite.lists(Name::Supported, "100rel"), expected, "{}", world.trace());
        }
    }
}

#[test]
fn party_that_joined_with_replaces_can_transfer_the_call_also_after_a_takeover() {
    let mut world = with_bob([""; 4], AgentScript::default());
    replace_bob(&mut world);
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    world.act(CAROL, |carol, now| carol.refer(now, "<sip:+442071230000@192.0.2.100>"));
    world.run_for(SECOND * 2);
    assert!(world.agents[BOB].is_talking() && world.agents[CAROL].seen.ended, "{}", world.trace());
    assert_eq!(world.node.opened.last().map(|row| &*row.ingress_trunk), Some("t3"), "it pays for the new leg");
    end(world);
}

fn ringing() -> AgentScript {
    AgentScript { answers: Vec::new(), ..AgentScript::default() }
}

fn is_playing(world: &World) -> bool {
    let last = world.node.engine.iter().rfind(|request| matches!(request, MediaEngineRequest::Play { .. }));
    matches!(last, Some(MediaEngineRequest::Play { playback: Some(_), .. }))
}

#[test]
fn pickup_cancels_the_ringing_phone_and_gives_both_parties_one_codec() {
    let carol = AgentScript { formats: "0 8 101", ..AgentScript::default() };
    let mut world = calling("to = 'trunk:t2'", [""; 4], [AgentScript::default(), ringing(), carol]);
    replace_bob(&mut world);
    let reason = world.agents[BOB].seen.cancel.as_ref().and_then(|cancel| cancel.get(Name::Reason));
    assert!(reason.is_some_and(|reason| reason.contains("cause=200")) && relays(&world, CAROL), "{}", world.trace());
    for party in [ALICE, CAROL] {
        let sdp = world.agents[party].seen.sdp.clone().expect("answered");
        assert!(String::from_utf8_lossy(&sdp).contains("RTP/AVP 8 101\r\n"), "{sdp:?}");
    }
    end(world);
}

#[test]
fn rejected_pickup_leaves_the_call_ringing() {
    let slow = AgentScript {
        answers: vec![ScriptedFinalResponse { after: SECOND * 6, code: 200, fork: 0 }],
        ..AgentScript::default()
    };
    let stranger = "to = 'trunk:t2'\n[[trunk]]\nname = 'stranger'\ningress = { from = ['192.0.2.3'], plan = 'all', tech_prefix = '4420' }";
    for (did, keys, formats, code) in [
        ("to = 'trunk:t2'", "no_automatic_transcoding = true", "9", 488),
        ("to = 'trunk:t2'", "srtp = 'required'", "8", 488),
        (stranger, "", "8", 403),
    ] {
        let carol = AgentScript { formats, ..AgentScript::default() };
        let mut world = calling(did, ["", "", keys, ""], [AgentScript::default(), slow.clone(), carol]);
        replace_bob(&mut world);
        world.run_for(SECOND * 4);
        assert_eq!(world.agents[CAROL].seen.finals, [code], "{}", world.trace());
        assert!(relays(&world, BOB));
        end(world);
    }
}

#[test]
fn transferor_gets_its_audio_back_after_the_early_media_of_a_failed_target() {
    let rings = vec![ScriptedProvisionalResponse { sdp: true, ..ScriptedProvisionalResponse::plain(100, 183) }];
    let answers = vec![ScriptedFinalResponse { after: SECOND * 2, code: 486, fork: 0 }];
    for keys in ["", "srtp = 'required'"] {
        let alice = AgentScript { negotiates: true, requires_sdes: !keys.is_empty(), ..AgentScript::default() };
        let carol = AgentScript { rings: rings.clone(), answers: answers.clone(), ..alice.clone() };
        let mut world = calling("to = 'trunk:t2'", [keys; 4], [alice.clone(), alice, carol]);
        transfer(&mut world);
        assert!(relays(&world, CAROL), "{keys}\n{}", world.trace());
        world.run_for(SECOND * 3);
        assert!(relays(&world, BOB) && world.agents[BOB].is_talking(), "{}", world.trace());
        end(world);
    }
}

#[test]
fn ringback_of_a_transfer_is_encrypted_if_the_keys_passed_end_to_end() {
    let keyed = AgentScript { negotiates: true, requires_sdes: true, ..AgentScript::default() };
    let carol =
        AgentScript { answers: vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }], ..keyed.clone() };
    let mut world = calling("to = 'trunk:t2'", [""; 4], [keyed.clone(), keyed, carol]);
    transfer(&mut world);
    world.act(BOB, Agent::hang_up);
    world.run_for(SECOND);
    let alice = world.node.media_updates.iter().rfind(|update| update.side == MediaSide::A).expect("relayed");
    assert!(is_playing(&world) && matches!(alice.protection, MediaEncryption::Keys { .. }), "{}", world.trace());
    world.run_for(SECOND * 3);
    assert!(world.node.engine.last() == Some(&MediaEngineRequest::Configure(None)) && relays(&world, CAROL));
    end(world);
}

#[test]
fn transfer_target_gets_a_media_address_of_its_own_family() {
    let did = "to = 'trunk:t2'\n[[trunk]]\nname = 'six'\naccount = 'acme'\negress.gateways = ['[2001:db8::3]:5060']\n\
               [[number]]\nnumber = '+4930123456'\naccount = 'acme'\nto = 'trunk:six'";
    let mut world = calling(did, [""; 4], [AgentScript::default(), AgentScript::default(), AgentScript::default()]);
    let bound = "[2001:db8::100]:5060".parse().expect("an address");
    world.node.locals.sip.push(call::LocalListener {
        transport: sip::Transport::Udp,
        bound,
        advertised: bound.to_string().into(),
    });
    world.node.effects = Some(Vec::new());
    world.node.policy.has_v6 = true;
    transfer(&mut world);
    world.run_for(SECOND * 40);
    let is_offer = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains("c=IN IP6");
    let mut effects = world.node.effects.iter().flatten();
    assert!(
        effects
            .any(|(_, it)| matches!(it, call::Effect::Send { bytes, to, .. } if to.local == bound && is_offer(bytes)))
    );
    // The target is silent, so the transferor gets a port of its family again.
    assert!(world.agents[BOB].seen.within.iter().any(|it| it.method() == Method::Invite), "{}", world.trace());
    assert!(world.agents[BOB].media_target().is_some_and(|address| address.is_ipv4()));
    end(world);
}

#[test]
fn keys_of_a_pickup_reach_a_caller_without_an_offer() {
    let keyed = AgentScript { negotiates: true, requires_sdes: true, ..AgentScript::default() };
    let mut world =
        calling("to = 'trunk:t2'", [""; 4], [AgentScript { sdp: false, ..keyed.clone() }, ringing(), keyed]);
    replace_bob(&mut world);
    let mut last = world.node.media_updates.iter().rev().take(2);
    assert!(
        relays(&world, CAROL) && last.all(|update| update.protection == MediaEncryption::Passed),
        "{}",
        world.trace()
    );
    end(world);
}

/// The SDES keys in the last SDP that an agent has received.
fn keys_of(agent: &Agent) -> Vec<String> {
    let sdp = String::from_utf8_lossy(agent.seen.sdp.as_ref().expect("SDP"));
    sdp.lines().filter_map(|line| Some(line[line.find("inline:")?..].to_owned())).collect()
}

#[test]
fn offer_in_an_early_update_replaces_the_early_answer_of_a_member_or_transfer_target() {
    for (to, srtp) in
        ["to = 'group:all'", "to = 'trunk:t2'"].into_iter().flat_map(|to| [(to, ""), (to, "srtp = 'required'")])
    {
        let carol = AgentScript {
            rings: vec![ScriptedProvisionalResponse {
                sdp: true,
                reliable: true,
                ..ScriptedProvisionalResponse::plain(100, 183)
            }],
            answers: vec![ScriptedFinalResponse { after: SECOND * 5, code: 200, fork: 0 }],
            negotiates: true,
            requires_sdes: !srtp.is_empty(),
            ..AgentScript::default()
        };
        let mut world = calling(to, ["", "", srtp, ""], [AgentScript::default(), AgentScript::default(), carol]);
        transfer(&mut world);
        let key = keys_of(&world.agents[CAROL]).into_iter().next();
        world.act(CAROL, |carol, now| {
            carol.script.port = 4444;
            let offer = carol.describe("sendrecv");
            carol.request(now, "UPDATE", "application/sdp", &offer);
            // Its 2xx repeats the SDP of its 183.
            carol.script.port = 4000;
        });
        world.run_for(SECOND * 6);
        assert_eq!(world.agents[CAROL].seen.replies, [(Method::Update, 200)], "{}", world.trace());
        let relayed = world.node.media_updates.iter().rfind(|update| update.side == MediaSide::B).expect("relayed");
        assert_eq!(relayed.remote, "192.0.2.3:4444".parse().ok(), "{to} {srtp}");
        let ours =
            if let MediaEncryption::Keys { ours, .. } = &relayed.protection { Some(ours.to_sdes()) } else { None };
        assert_eq!((&ours, keys_of(&world.agents[CAROL]).pop()), (&key, key.clone()));
        end(world);
    }
}

#[test]
fn phone_keeps_its_sdes_key_when_its_peer_is_replaced() {
    let keyed = AgentScript { negotiates: true, requires_sdes: true, ..AgentScript::default() };
    let phone = AgentScript { user: "alice", password: Some(("alice", "p")), ..keyed.clone() };
    let mut world = World::new(5, NetworkFaults::default(), phone, vec![keyed; 2]);
    world.node.view = view(
        "account = [{ name = 'acme', currency = 'EUR', plan = 'all' }]
         user = [{ name = 'alice', account = 'acme', password = 'p', plan = 'all' }]
         plan = [{ name = 'all', route = [{ prefix = '44', trunks = ['bob'] }, { prefix = '49', trunks = ['carol'] }] }]
         [[trunk]]\nname = 'carol'\negress.gateways = ['192.0.2.3:5060']
         [[trunk]]\nname = 'bob'\nrefer = 'follow'\negress.gateways = ['192.0.2.2:5060']
         ingress = { from = ['192.0.2.2'], plan = 'all' }",
    );
    world.call("+442071230000");
    world.run_for(SECOND * 2);
    let keys = keys_of(&world.agents[ALICE]);
    transfer(&mut world);
    assert!(relays(&world, CAROL) && keys.len() == 1, "{}", world.trace());
    assert_eq!(keys_of(&world.agents[ALICE]), keys);
}
