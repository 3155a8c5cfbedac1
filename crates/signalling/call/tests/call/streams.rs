//! Streams that come and go within a call, fax above all, and descriptions that are a little wrong (RFC 3264 §6, §8).

use call::effect::{MediaSide, RelayStreamUpdate};
use sip::sdp::{MediaProtocol, SessionDescription};
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const AUDIO: &str = "m=audio 4000 RTP/AVP 8\r\n";
const FAX: &str = "m=image 4002 udptl t38\r\na=T38FaxVersion:0\r\n";
const AUDIO_THEN_FAX: &str = "m=audio 0 RTP/AVP 8\r\nm=image 4002 udptl t38\r\na=T38FaxVersion:0\r\n";

fn with(media: &'static str) -> AgentScript {
    AgentScript { media: Some(media), ..AgentScript::default() }
}

fn call(caller: AgentScript, callee: AgentScript) -> World {
    let mut world = World::new(6, NetworkFaults::default(), caller, vec![callee]);
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world
}

/// One party offers these media, the other one answers with those.
fn reinvite(world: &mut World, agent: usize, offer: &'static str, answer: &'static str) {
    world.agents[agent].script.media = Some(offer);
    world.agents[1 - agent].script.media = Some(answer);
    world.node.media_updates.clear();
    world.act(agent, |agent, now| {
        let body = agent.describe("sendrecv");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
}

/// The kind and port of each `m=` line in the last SDP sent to an agent.
fn sent_sdp(world: &World, agent: usize) -> Vec<(String, u16)> {
    let sdp = world.agents[agent].seen.sdp.clone().expect("told");
    let session = SessionDescription::from_bytes(sdp).expect("valid");
    session.medias().map(|media| (media.kind().to_owned(), media.port())).collect()
}

fn medias<const N: usize>(medias: [(&str, u16); N]) -> Vec<(String, u16)> {
    medias.map(|(kind, port)| (kind.to_owned(), port)).to_vec()
}

fn last_update(world: &World, side: MediaSide, stream: usize) -> RelayStreamUpdate {
    let mut media_updates = world.node.media_updates.iter();
    media_updates.rfind(|update| update.side == side && update.stream == stream).cloned().expect("steered")
}

fn end(mut world: World) -> World {
    world.act(0, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    world
}

#[test]
fn audio_goes_over_to_fax_and_back() {
    for agent in [0, 1] {
        let mut world = call(with(AUDIO), with(AUDIO));
        reinvite(&mut world, agent, FAX, FAX);
        assert_eq!(world.agents[agent].seen.finals.last(), Some(&200), "{}", world.trace());
        assert_eq!(
            (sent_sdp(&world, 0), sent_sdp(&world, 1)),
            (medias([("image", 20_000)]), medias([("image", 20_002)]))
        );
        for side in [MediaSide::A, MediaSide::B] {
            let fax = last_update(&world, side, 0);
            assert!(fax.sends && fax.receives && fax.protocol == MediaProtocol::Datagrams, "{fax:?}");
            assert_eq!(fax.remote.map(|remote| remote.port()), Some(4002));
        }
        reinvite(&mut world, agent, AUDIO, AUDIO);
        assert_eq!(last_update(&world, MediaSide::A, 0).protocol, MediaProtocol::Rtp);
        end(world);
    }
}

#[test]
fn a_call_that_was_fax_at_its_end_reports_it() {
    let mut world = call(with(AUDIO), with(AUDIO));
    reinvite(&mut world, 1, AUDIO_THEN_FAX, AUDIO_THEN_FAX);
    assert_eq!(&*end(world).node.rows[0].codec, "t38");
}

#[test]
fn a_stream_is_added_and_gets_ports_of_its_own() {
    for agent in [0, 1] {
        let mut world = call(with(AUDIO), with(AUDIO));
        // Not all repeat the line that is refused.
        for answer in [AUDIO_THEN_FAX, FAX] {
            // A mere repetition would be answered at the relay.
            if answer == FAX {
                reinvite(&mut world, agent, AUDIO, "m=audio 4000 RTP/AVP 8\r\nm=image 0 udptl t38\r\n");
            }
            reinvite(&mut world, agent, AUDIO_THEN_FAX, answer);
            let fax = |side: u16| medias([("audio", 0), ("image", 20_004 + 2 * side)]);
            assert_eq!((sent_sdp(&world, 0), sent_sdp(&world, 1)), (fax(0), fax(1)), "{}", world.trace());
            let audio = last_update(&world, MediaSide::A, 0);
            let fax = last_update(&world, MediaSide::A, 1);
            assert!(!audio.sends && !audio.receives && audio.remote.is_none(), "{audio:?}");
            assert!(fax.sends && fax.receives && fax.protocol == MediaProtocol::Datagrams, "{fax:?}");
        }
        // A party that later omits the second line still talks to one that has it.
        reinvite(&mut world, agent, AUDIO, "m=audio 4000 RTP/AVP 8\r\nm=image 0 udptl t38\r\n");
        let other = 20_002 - 2 * u16::try_from(agent).expect("small");
        assert_eq!(sent_sdp(&world, 1 - agent), medias([("audio", other), ("image", 0)]), "{}", world.trace());
        assert_eq!(sent_sdp(&world, agent).len(), 1, "an answer has the lines of its offer");
        assert!(last_update(&world, MediaSide::A, 0).sends && !last_update(&world, MediaSide::A, 1).sends);
        end(world);
    }
}

#[test]
fn without_ports_a_stream_that_is_added_alone_is_refused_and_the_call_goes_on() {
    let mut world = call(with(AUDIO), with(AUDIO));
    world.node.policy.no_ports = true;
    reinvite(&mut world, 1, AUDIO_THEN_FAX, AUDIO_THEN_FAX);
    assert_eq!(world.agents[1].seen.finals, [488], "{}", world.trace());
    reinvite(&mut world, 1, "m=audio 4000 RTP/AVP 8\r\nm=video 4004 RTP/AVP 31\r\n", AUDIO);
    assert_eq!(world.agents[1].seen.finals, [488, 200], "{}", world.trace());
    assert_eq!(sent_sdp(&world, 0), medias([("audio", 20_000), ("video", 0)]));
    end(world);
}

#[test]
fn fax_call_survives_a_takeover() {
    let mut world = call(with(AUDIO), with(AUDIO));
    reinvite(&mut world, 1, AUDIO_THEN_FAX, AUDIO_THEN_FAX);
    world.run_for(SECOND * 58);
    world.node.media_updates.clear();
    world.fail_over(SECOND);
    for side in [MediaSide::A, MediaSide::B] {
        let fax = last_update(&world, side, 1);
        assert!(fax.sends && fax.receives && fax.protocol == MediaProtocol::Datagrams, "{fax:?}");
    }
    world.run_for(SECOND * 2);
    assert_eq!(sent_sdp(&world, 0), medias([("audio", 0), ("image", 20_004)]), "{}", world.trace());
    assert_eq!(sent_sdp(&world, 1), medias([("audio", 0), ("image", 20_006)]), "{}", world.trace());
    end(world);
}

#[test]
fn after_a_refused_fax_a_refresh_repeats_what_was_agreed() {
    let caller = AgentScript {
        headers: vec![
            ("Supported", "timer".to_owned()),
            ("Session-Expires", "90;refresher=uas".to_owned()),
            ("Allow", "INVITE, ACK, BYE".to_owned()),
        ],
        ..with(AUDIO)
    };
    let mut world = call(caller, with(AUDIO));
    world.agents[0].script.moves = vec![(488, &[])];
    reinvite(&mut world, 1, FAX, AUDIO);
    assert_eq!((world.agents[1].seen.finals.last(), sent_sdp(&world, 0)[0].0.as_str()), (Some(&488), "image"));
    world.run_for(SECOND * 50);
    assert_eq!(sent_sdp(&world, 0), medias([("audio", 20_000)]), "{}", world.trace());
    end(world);
}

#[test]
fn audio_answer_to_a_fax_offer_counts_as_rejection() {
    let mut world = call(with(AUDIO), with(AUDIO));
    reinvite(&mut world, 1, FAX, AUDIO);
    assert_eq!(world.agents[1].seen.finals, [488], "{}", world.trace());
    assert!(world.node.media_updates.is_empty(), "the audio goes on");
    reinvite(&mut world, 1, AUDIO, AUDIO);
    assert_eq!(world.agents[1].seen.finals, [488, 200], "{}", world.trace());
    end(world);
}

#[test]
fn answer_may_omit_rejected_streams() {
    let world = call(with("m=video 4004 RTP/AVP 31\r\nm=audio 4000 RTP/AVP 8\r\n"), with(AUDIO));
    assert_eq!(sent_sdp(&world, 0), medias([("video", 0), ("audio", 20_004)]), "{}", world.trace());
    assert!(last_update(&world, MediaSide::B, 1).sends);
    end(world);
}

#[test]
fn an_answer_repeated_after_an_update_changes_nothing() {
    let ring = ScriptedProvisionalResponse { after: SECOND, code: 183, sdp: true, reliable: true, fork: 0 };
    let callee = |quiet_answer| AgentScript {
        rings: vec![ring],
        answers: vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }],
        quiet_answer,
        ..AgentScript::default()
    };
    for quiet in [true, false] {
        let caller = AgentScript { headers: vec![("Supported", "100rel".to_owned())], ..AgentScript::default() };
        let mut world = call(caller, callee(quiet));
        world.act(0, |agent, now| {
            let body = agent.describe("sendrecv");
            agent.request(now, "UPDATE", "application/sdp", &body);
        });
        world.run_for(SECOND * 5);
        assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
        end(world);
    }
}

#[test]
fn an_offer_that_needs_a_dtls_handshake_is_refused() {
    const DTLS_OFFER: &str = "m=audio 4000 UDP/TLS/RTP/SAVP 8\r\na=setup:actpass\r\na=fingerprint:sha-256 AB:CD\r\n";
    let world = call(with(DTLS_OFFER), with(DTLS_OFFER));
    assert_eq!(world.agents[0].seen.finals, [488], "{}", world.trace());
    assert!(world.agents[1].seen.invite.is_none());
    // Next to another stream, only this one is rejected.
    const DTLS_AND_RTP_OFFER: &str =
        "m=audio 4000 UDP/TLS/RTP/SAVP 8\r\na=fingerprint:sha-256 AB:CD\r\nm=audio 4004 RTP/AVP 8\r\n";
    let world = call(with(DTLS_AND_RTP_OFFER), with("m=audio 0 UDP/TLS/RTP/SAVP 8\r\nm=audio 4000 RTP/AVP 8\r\n"));
    assert_eq!(sent_sdp(&world, 1), medias([("audio", 0), ("audio", 20_006)]), "{}", world.trace());
    end(world);
}

#[test]
fn dtmf_is_accepted_with_either_partys_payload_type() {
    const CALLER: &str = "m=audio 4000 RTP/AVP 8 101\r\na=rtpmap:101 telephone-event/8000\r\n";
    const CALLEE: &str = "m=audio 4000 RTP/AVP 8 96\r\na=rtpmap:96 telephone-event/8000\r\n";
    let world = call(with(CALLER), with(CALLEE));
    let numbers = |side| -> Vec<_> {
        let payloads = last_update(&world, side, 0).payloads;
        payloads.iter().filter(|payload| payload.is_event).map(|event| (event.number, event.forward_as)).collect()
    };
    assert_eq!(numbers(MediaSide::A), [(96, 96), (101, 96)]);
    assert_eq!(numbers(MediaSide::B), [(101, 101), (96, 101)]);
    end(world);
}

#[test]
fn each_party_gets_an_address_that_it_can_send_to() {
    const V6: &str = "m=audio 4000 RTP/AVP 8\r\nc=IN IP6 2001:db8::1\r\n";
    let at = |world: &World, agent: usize| {
        let session =
            SessionDescription::from_bytes(world.agents[agent].seen.sdp.clone().expect("told")).expect("valid");
        session.media(0).and_then(|media| media.rtp_address()).is_some_and(|address| address.is_ipv6())
    };
    let mut world = World::new(6, NetworkFaults::default(), with(V6), vec![with(AUDIO)]);
    world.node.policy.has_v6 = true;
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert_eq!((at(&world, 0), at(&world, 1)), (true, false), "{}", world.trace());
    // A phone moves to another network.
    reinvite(&mut world, 0, AUDIO, AUDIO);
    assert_eq!((at(&world, 0), at(&world, 1)), (false, false), "{}", world.trace());
    end(world);
}

#[test]
fn excess_streams_are_rejected_without_failing_the_call() {
    const MANY_STREAMS: &str = "m=audio 4000 RTP/AVP 8\r\nm=video 4 RTP/AVP 31\r\nm=video 4 RTP/AVP 31\r\nm=video 4 RTP/AVP 31\r\n\
                        m=video 4 RTP/AVP 31\r\nm=video 4 RTP/AVP 31\r\nm=video 4 RTP/AVP 31\r\nm=video 4 RTP/AVP 31\r\n\
                        m=video 4 RTP/AVP 31\r\n";
    let world = call(with(MANY_STREAMS), with(AUDIO));
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    assert_eq!(sent_sdp(&world, 1).last(), Some(&("video".to_owned(), 0)));
    end(world);
}
