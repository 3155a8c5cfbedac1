//! Video between a SIP phone and a browser, which bundles it with its audio.

use crate::browsers::{ALICE, ANSWER, BOB, PLAIN, SECOND, call_user, end, reinvite, sent_sdp, with_media};
use crate::dtls_legs::{joined, secure, streams, text};
use call::effect::{MediaEncryption, MediaSide, RelayStreamUpdate};
use testkit::World;

const VP8: &str = "m=video 4010 RTP/AVP 96\r\na=rtpmap:96 VP8/90000\r\n";

/// A browser's SDP, with VP8 under this payload type.
fn browser(number: u8) -> &'static str {
    let video = ANSWER.replace("m=audio", "m=video").replace("SAVPF 8", &format!("SAVPF {number} 120"));
    let formats = format!("a=rtpmap:{number} VP8/90000\r\na=rtpmap:120 rtx/90000\r\n");
    joined(&["a=group:BUNDLE 0 1\r\n", ANSWER, &video.replace("mid:0", "mid:1"), &formats])
}

fn call(phone: &'static str, browser: &'static str) -> World {
    call_user("webrtc_video = true", phone, with_media(browser), true)
}

fn browsers_update(world: &World, stream: usize) -> &RelayStreamUpdate {
    world.node.media_updates.iter().rfind(|it| (it.side, it.stream) == (MediaSide::B, stream)).expect("configured")
}

#[test]
fn video_shares_the_transport_of_the_audio_through_reinvites_and_a_takeover() {
    for (offer, audio, video) in [(joined(&[PLAIN, VP8]), 0, 1), (joined(&[VP8, PLAIN]), 1, 0)] {
        let mut world = call(offer, browser(96));
        secure(&mut world, MediaSide::B, audio);
        let check = |world: &World, step: &str| {
            let sdp = sent_sdp(world, BOB);
            let update = browsers_update(world, video);
            assert_eq!((&*streams(world, BOB), sdp.attribute("group")), ("audio video", Some("BUNDLE 0 1")), "{step}");
            let transports: Vec<_> = sdp.medias().map(|it| (it.port(), it.attribute("ice-ufrag"))).collect();
            assert_eq!(transports[0], transports[1], "{step}");
            assert!(!streams(world, ALICE).contains('(') && !text(world, ALICE).contains("rtx"), "{step}");
            assert_eq!((update.bundle.map(usize::from), &update.protection), (Some(audio), &MediaEncryption::Awaited));
            assert!(update.sends && update.receives && update.handshake.is_none(), "{step}: {update:?}");
        };
        check(&world, "answer");
        reinvite(&mut world, ALICE, offer);
        check(&world, "re-INVITE of the phone");
        reinvite(&mut world, BOB, browser(96));
        check(&world, "re-INVITE of the browser");
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        check(&world, "takeover");
        end(world);
    }
}

#[test]
fn either_party_adds_video_to_a_call() {
    let sdp = [joined(&[PLAIN, VP8]), browser(96)];
    for (offerer, answerer) in [(ALICE, BOB), (BOB, ALICE)] {
        let mut world = call(PLAIN, ANSWER);
        world.agents[answerer].script.media = Some(sdp[answerer]);
        reinvite(&mut world, offerer, sdp[offerer]);
        assert_eq!([ALICE, BOB].map(|party| streams(&world, party)), ["audio video"; 2], "{}", world.trace());
        assert_eq!(browsers_update(&world, 1).bundle, Some(0));
        end(world);
    }
}

#[test]
fn video_is_renumbered_if_the_phone_uses_its_payload_type_for_audio_too() {
    let world = call(joined(&["m=audio 4000 RTP/AVP 96 8\r\na=rtpmap:96 opus/48000/2\r\n", VP8]), browser(97));
    assert!(text(&world, BOB).contains("a=rtpmap:97 VP8/90000"), "{}", text(&world, BOB));
    let numbers: Vec<_> = browsers_update(&world, 1).payloads.iter().map(|it| (it.number, it.forward_as)).collect();
    assert_eq!(numbers, [(97, 96)]);
}

#[test]
fn call_keeps_its_audio_without_a_common_codec_or_a_bundle() {
    let unbundled = joined(&[&browser(96).replace("BUNDLE 0 1", "BUNDLE 0")]);
    for (video, answer) in [("m=video 4010 RTP/AVP 34\r\n", ANSWER), (VP8, unbundled)] {
        let world = call(joined(&[PLAIN, video]), answer);
        assert_eq!(streams(&world, ALICE), "audio (video)", "{}", world.trace());
        end(world);
    }
}
