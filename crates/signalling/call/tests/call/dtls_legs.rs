//! The SDP that is written for browsers and other DTLS-SRTP peers, whatever the other leg has sent.

use crate::browsers::{
    ALICE, ANSWER, BOB, OFFER, PLAIN, SECOND, call, encrypted_line, end, keys, last_update, reinvite, sent_sdp,
    with_media,
};
use call::Input;
use call::effect::{MediaEncryption, MediaSide, RelayStreamUpdate};
use testkit::agent::ScriptedFinalResponse;
use testkit::{AgentScript, World};

const CRYPTO: &str = "a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz\r\n";
const VIDEO: &str = "m=video 4010 RTP/AVP 102\r\na=rtpmap:102 VP8/90000\r\n";
const FAX: &str = "m=image 4012 udptl t38\r\na=T38FaxVersion:0\r\n";

pub(crate) fn joined(parts: &[&str]) -> &'static str {
    parts.concat().leak()
}

pub(crate) fn text(world: &World, who: usize) -> String {
    String::from_utf8_lossy(sent_sdp(world, who).body()).into_owned()
}

/// The kind of each `m=` line in the last SDP to a party; in brackets if it is refused.
pub(crate) fn streams(world: &World, who: usize) -> String {
    let session = sent_sdp(world, who);
    let kind = |media: sip::sdp::MediaDescription<'_>| match media.is_rejected() {
        true => format!("({})", media.kind()),
        false => media.kind().to_owned(),
    };
    session.medias().map(kind).collect::<Vec<_>>().join(" ")
}

/// The relay's last update of the one stream on which a side has a handshake.
fn dtls_stream(world: &World, side: MediaSide) -> RelayStreamUpdate {
    let last = |stream| world.node.media_updates.iter().rfind(|update| (update.side, update.stream) == (side, stream));
    let found: Vec<&RelayStreamUpdate> = (0..4).filter_map(last).filter(|update| update.handshake.is_some()).collect();
    assert_eq!(found.len(), 1, "{}", world.trace());
    found[0].clone()
}

pub(crate) fn secure(world: &mut World, side: MediaSide, stream: usize) -> MediaEncryption {
    let [ours, theirs] = keys();
    let secured = Input::MediaSecured { side, stream, ours: ours.clone(), theirs: theirs.clone() };
    world.node.input(world.now, &mut world.net, 0, secured);
    MediaEncryption::Keys { ours, theirs }
}

#[test]
fn a_browser_gets_only_the_audio_wherever_it_is_in_the_offer() {
    let savp = joined(&["m=audio 4002 RTP/SAVP 8\r\n", CRYPTO]);
    for (offer, answered, stream) in [
        (joined(&[PLAIN, FAX, VIDEO]), "audio (image) (video)", 0),
        (joined(&[VIDEO, FAX, PLAIN]), "(video) (image) audio", 2),
        (joined(&[savp, PLAIN]), "(audio) audio", 1),
        (joined(&["m=audio 0 RTP/AVP 0\r\n", PLAIN, VIDEO]), "(audio) audio (video)", 1),
    ] {
        let mut world = call(offer, with_media(ANSWER), true);
        assert_eq!(world.agents[ALICE].seen.finals, [200], "{offer}{}", world.trace());
        let keyed = secure(&mut world, MediaSide::B, stream);
        let check = |world: &World, step: &str| {
            let seen = (streams(world, ALICE), streams(world, BOB));
            assert_eq!(seen, (answered.to_owned(), "audio".to_owned()), "{step}\n{}", world.trace());
            assert!(text(world, BOB).contains("a=mid:0\r\n") && text(world, BOB).contains("a=group:BUNDLE 0\r\n"));
            let browser = dtls_stream(world, MediaSide::B);
            assert!(browser.stream == stream && browser.sends && browser.rtcp_mux, "{step}: {browser:?}");
            assert!(step == "answered" || browser.protection == keyed, "{step}: {browser:?}");
        };
        check(&world, "answered");
        // A mere repetition would be answered at the relay.
        reinvite(&mut world, ALICE, offer.replace("RTP/AVP 8", "RTP/AVP 0 8").leak());
        check(&world, "re-INVITE of the phone");
        reinvite(&mut world, BOB, joined(&["a=group:BUNDLE 0\r\n", &ANSWER.replace("setup:active", "setup:actpass")]));
        check(&world, "re-INVITE of the browser");
        world.agents[BOB].script.media = Some(ANSWER);
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        check(&world, "takeover");
        end(world);
    }
}

#[test]
fn a_browser_keeps_its_keys_when_the_phone_moves_the_audio_to_another_line() {
    let mut world = call(joined(&["m=audio 4002 RTP/SAVP 8\r\n", CRYPTO, PLAIN]), with_media(ANSWER), true);
    let keyed = secure(&mut world, MediaSide::B, 1);
    reinvite(&mut world, ALICE, PLAIN);
    assert_eq!((&*streams(&world, ALICE), &*streams(&world, BOB)), ("audio", "audio"), "{}", world.trace());
    let browser = dtls_stream(&world, MediaSide::B);
    assert_eq!((browser.stream, browser.protection), (0, keyed));
    end(world);
}

#[test]
fn streams_that_a_browser_offers_are_refused_with_their_mid_and_keep_their_place() {
    let video = OFFER.replace("m=audio", "m=video").replace("mid:audio-0", "mid:camera");
    let data = "m=application 9 UDP/DTLS/SCTP webrtc-datachannel\r\na=mid:data\r\na=sctp-port:5000\r\n";
    let phone = joined(&["m=video 0 RTP/AVP 111\r\n", PLAIN, "m=application 0 UDP/DTLS/SCTP webrtc-datachannel\r\n"]);
    let mut world = call(joined(&[&video, OFFER, data]), with_media(phone), false);
    assert_eq!(
        sent_sdp(&world, BOB).media(0).map(|video| video.attributes().count()),
        Some(0),
        "{}",
        text(&world, BOB)
    );
    let mids = |world: &World| {
        let session = sent_sdp(world, ALICE);
        session.medias().map(|media| media.attribute("mid").unwrap_or("none").to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(mids(&world), ["camera", "audio-0", "data"]);
    world.agents[ALICE].script.media = Some(joined(&["m=video 0 UDP/TLS/RTP/SAVPF 111\r\n", ANSWER]));
    reinvite(&mut world, BOB, joined(&[phone, FAX]));
    assert_eq!(mids(&world), ["camera", "audio-0", "data"], "{}", world.trace());
    assert_eq!(streams(&world, ALICE), "(video) audio (application)");
    assert_eq!(dtls_stream(&world, MediaSide::A).stream, 1);
    end(world);
}

const ADAPTER: &str = "m=audio 4000 RTP/AVP 18 2 8 8 19 4 72 97\r\nb=AS:x\r\na=rtpmap:2 G726-32/8000\r\na=fmtp:18 annexb=no\r\n\
     a=rtpmap:72 telephone-event/8000\r\na=fmtp:72 0-15, flash\r\na=fmtp:8 vad\r\na=rtpmap:104 AMR/8000\r\na=fmtp:105 x\r\n\
     a=silenceSupp:off - - - -\r\na=ptime:30\r\n";

#[test]
fn a_browser_is_offered_webrtc_codecs_under_payload_types_that_it_accepts() {
    let answer = ANSWER.replace("SAVPF 8\r\n", "SAVPF 8 96\r\na=rtpmap:96 telephone-event/8000\r\n");
    let world = call(ADAPTER, with_media(joined(&[&answer])), true);
    let expected = "UDP/TLS/RTP/SAVPF 8 96\r\na=rtpmap:8 PCMA/8000\r\n\
         a=rtpmap:96 telephone-event/8000\r\na=fmtp:96 0-15\r\na=ptime:30\r\na=sendrecv\r\na=mid:0\r\n";
    assert!(text(&world, BOB).contains(expected), "{}", text(&world, BOB));
    let forwarded = |side, number| {
        let payloads = last_update(&world, side).payloads;
        payloads.iter().find(|payload| payload.number == number).map(|payload| payload.forward_as)
    };
    assert_eq!((forwarded(MediaSide::A, 72), forwarded(MediaSide::B, 96)), (Some(96), Some(72)), "DTMF is translated");
    end(world);
}

#[test]
fn the_answer_to_a_browser_has_only_its_own_formats() {
    let mut world = call(OFFER, with_media(ADAPTER), false);
    let expected = "SAVPF 8 126\r\na=rtpmap:8 PCMA/8000\r\na=rtpmap:126 telephone-event/8000\r\na=fmtp:126 0-15\r\n";
    assert!(text(&world, ALICE).contains(expected), "{}", text(&world, ALICE));
    // 111 is the browser's number for Opus.
    reinvite(&mut world, BOB, "m=audio 4000 RTP/AVP 8 111\r\na=rtpmap:111 telephone-event/8000\r\n");
    assert!(text(&world, ALICE).contains("SAVPF 8 126\r\n"), "{}", text(&world, ALICE));
    reinvite(&mut world, BOB, "m=audio 4000 RTP/AVP 18\r\n");
    assert_eq!(world.agents[BOB].seen.finals, [200, 488], "{}", world.trace());
    assert!(world.agents[ALICE].is_talking());
    end(world);
}

#[test]
fn a_pbx_that_refuses_savpf_is_offered_savp_with_all_codecs() {
    let answer = joined(&[&ANSWER.replace("SAVPF 8", "SAVP 18")]);
    let refuses = AgentScript {
        answers: vec![ScriptedFinalResponse { after: SECOND / 10, code: 488, fork: 0 }],
        ..with_media(answer)
    };
    let mut world = encrypted_line(vec![refuses]);
    world.agents[ALICE].script.media = Some("m=audio 4000 RTP/AVP 18 2 8\r\n");
    world.call("442071230000");
    while world.agents[BOB].seen.sdp.is_none() || !text(&world, BOB).contains("SAVPF") {
        world.run_for(SECOND / 100);
        assert!(world.agents[ALICE].seen.finals.is_empty(), "{}", world.trace());
    }
    world.agents[BOB].script.answers = AgentScript::default().answers;
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
    assert!(text(&world, BOB).contains(" UDP/TLS/RTP/SAVP 18 2 8\r\n"), "{}", text(&world, BOB));
    end(world);
}

#[test]
fn no_ice_checks_are_expected_from_a_lite_peer_or_after_a_mismatch() {
    for (mark, expects_checks) in [("", true), ("a=ice-lite\r\n", false)] {
        let world = call(PLAIN, with_media(joined(&[mark, ANSWER])), true);
        let peer = last_update(&world, MediaSide::B);
        assert_eq!(peer.handshake.map(|terms| terms.ice.is_some()), Some(expects_checks), "{mark}");
        assert_eq!(peer.remote.map(|remote| remote.port()), Some(50000));
    }
    let world = call(PLAIN, with_media(joined(&[ANSWER, "a=ice-mismatch\r\n"])), true);
    assert!(last_update(&world, MediaSide::B).handshake.is_some_and(|terms| terms.ice.is_none()));
}

#[test]
fn the_dtls_role_stays_unless_the_peer_wants_a_new_association() {
    let with = |setup: &str, id: &str| joined(&[&ANSWER.replace("setup:active", setup), "a=tls-id:", id, "\r\n"]);
    let mut world = call(PLAIN, with_media(with("setup:passive", "first")), true);
    secure(&mut world, MediaSide::B, 0);
    for (id, role) in [("first", "active"), ("first", "active"), ("second", "passive"), ("second", "passive")] {
        reinvite(&mut world, BOB, with("setup:actpass", id));
        assert!(text(&world, BOB).contains(&format!("a=setup:{role}\r\n")), "{id}\n{}", world.trace());
        assert_eq!(last_update(&world, MediaSide::B).handshake.map(|terms| terms.active), Some(role == "active"));
    }
    end(world);
}
