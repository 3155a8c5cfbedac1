//! WebRTC calls: keys come from a DTLS-SRTP handshake (RFC 5763), and the DTLS attributes stay on the browser's leg.

use call::Input;
use call::effect::{MediaEncryption, MediaSide, RelayStreamUpdate};
use sip::Transport;
use sip::sdp::{MediaProtocol, SessionDescription};
use srtp::{Keys, Suite};
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const ALICE: usize = 0;
pub(crate) const BOB: usize = 1;

const OUR_FINGERPRINT: &str =
    "sha-256 0A:0B:0C:0D:0E:0F:10:11:12:13:14:15:16:17:18:19:1A:1B:1C:1D:1E:1F:20:21:22:23:24:25:26:27:28:29";
pub(crate) const PLAIN: &str = "m=audio 4000 RTP/AVP 8\r\na=rtcp-mux\r\n";
pub(crate) const OFFER: &str = "m=audio 9 UDP/TLS/RTP/SAVPF 111 8 126\r\nc=IN IP4 0.0.0.0\r\na=rtcp:9 IN IP4 0.0.0.0\r\na=ice-ufrag:T0dA\r\n\
     a=ice-pwd:Ux3DzU7ifUqgrPGpJDz3dVbW\r\na=ice-options:trickle\r\n\
     a=fingerprint:sha-256 7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08\r\n\
     a=setup:actpass\r\na=mid:audio-0\r\na=extmap:1 urn:ietf:params:rtp-hdrext:ssrc-audio-level\r\na=sendrecv\r\na=msid:s t\r\n\
     a=rtcp-mux\r\na=rtcp-rsize\r\na=rtpmap:111 opus/48000/2\r\na=rtcp-fb:111 transport-cc\r\na=rtpmap:126 telephone-event/8000\r\n\
     a=ssrc:1187862233 cname:8Hq\r\n";
/// The same after an ICE restart.
const ICE_RESTART_OFFER: &str = "m=audio 9 UDP/TLS/RTP/SAVPF 111 8\r\nc=IN IP4 0.0.0.0\r\na=ice-ufrag:uQ3x\r\na=ice-pwd:0x3DzU7ifUqgrPGpJDz3dVbW\r\n\
     a=fingerprint:sha-256 7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08\r\n\
     a=setup:actpass\r\na=mid:audio-0\r\na=rtcp-mux\r\na=rtpmap:111 opus/48000/2\r\n";
pub(crate) const ANSWER: &str = "m=audio 50000 UDP/TLS/RTP/SAVPF 8\r\na=ice-ufrag:T0dA\r\na=ice-pwd:Ux3DzU7ifUqgrPGpJDz3dVbW\r\n\
     a=fingerprint:sha-256 7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08\r\n\
     a=setup:active\r\na=mid:0\r\na=rtcp-mux\r\n";

pub(crate) fn with_media(media: &'static str) -> AgentScript {
    AgentScript { media: Some(media), ..AgentScript::default() }
}

/// A partner calls a line, or is called by a browser; the node has a certificate.
pub(crate) fn call(alice: &'static str, bob: AgentScript, is_web: bool) -> World {
    call_user("", alice, bob, is_web)
}

/// [`call()`], with further `keys` in the user's row.
pub(crate) fn call_user(keys: &str, alice: &'static str, bob: AgentScript, is_web: bool) -> World {
    let line = format!(
        "[[user]]\nname = \"bob\"\naccount = \"acme\"\npassword = \"x\"\n{keys}\n\
         [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"user:bob\"\n"
    );
    let mut world = World::new(4, NetworkFaults::default(), with_media(alice), vec![bob]);
    world.node.view = view(&format!("{PARTNER_TABLES}\n{line}"));
    world.node.settings.fingerprint = Some(OUR_FINGERPRINT.into());
    world.node.policy.contacts = vec![world.agents[BOB].address];
    world.node.policy.over = is_web.then_some(Transport::Ws);
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world
}

pub(crate) fn sent_sdp(world: &World, who: usize) -> SessionDescription {
    SessionDescription::from_bytes(world.agents[who].seen.sdp.clone().expect("told")).expect("valid")
}

pub(crate) fn last_update(world: &World, side: MediaSide) -> RelayStreamUpdate {
    world.node.media_updates.iter().rfind(|update| update.side == side).cloned().expect("steered")
}

pub(crate) fn reinvite(world: &mut World, who: usize, media: &'static str) {
    world.agents[who].script.media = Some(media);
    world.act(who, |agent, now| {
        let body = agent.describe("");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
}

pub(crate) fn end(mut world: World) {
    world.act(ALICE, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
}

/// The keys from a handshake.
pub(crate) fn keys() -> [Keys; 2] {
    [1, 2].map(|byte| Keys::from_bytes(Suite::AeadAes128Gcm, &[byte; 28]).expect("as long as it must be"))
}

#[test]
fn a_browser_calls_a_phone() {
    let world = call(OFFER, with_media(PLAIN), false);
    assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
    let phone = String::from_utf8_lossy(sent_sdp(&world, BOB).body()).into_owned();
    assert!(phone.contains("m=audio 20002 RTP/AVP 111 8 126\r\n"), "{phone}");
    for gone in
        ["fingerprint", "setup", "ice", "mid:", "extmap", "ssrc", "msid", "mux", "rtcp-fb", "sendonly", "0.0.0.0"]
    {
        assert!(!phone.contains(gone), "{gone} in {phone}");
    }
    let session = sent_sdp(&world, ALICE);
    let audio = session.media(0).expect("audio");
    assert!(session.attribute("ice-lite").is_some() && audio.rtcp_mux());
    assert_eq!(
        (audio.proto(), audio.setup(), audio.attribute("mid")),
        ("UDP/TLS/RTP/SAVPF", Some("passive"), Some("audio-0"))
    );
    assert_eq!(audio.attribute("fingerprint"), Some(OUR_FINGERPRINT));
    let candidates: Vec<&str> = audio.candidates().collect();
    assert_eq!(candidates, ["1 1 udp 2130706431 192.0.2.100 20000 typ host"]);
    let browser = last_update(&world, MediaSide::A);
    let terms = browser.handshake.expect("a handshake");
    let ice = terms.ice.as_ref().expect("ICE");
    assert_eq!((Some(&*ice.ufrag), Some(&*ice.password)), (audio.attribute("ice-ufrag"), audio.attribute("ice-pwd")));
    assert!(!terms.active && terms.theirs.len() == 1 && browser.rtcp_mux && browser.sends && browser.receives);
    assert_eq!((browser.protocol, browser.protection), (MediaProtocol::Rtp, MediaEncryption::Awaited));
    let phone = last_update(&world, MediaSide::B);
    assert!(!phone.rtcp_mux && phone.handshake.is_none() && phone.protection == MediaEncryption::Clear);
    end(world);
}

#[test]
fn called_browser_keeps_its_keys_through_a_takeover() {
    let mut world = call(PLAIN, with_media(ANSWER), true);
    assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
    let offer = sent_sdp(&world, BOB);
    let audio = offer.media(0).expect("audio");
    assert_eq!(
        (audio.proto(), audio.setup(), audio.attribute("mid")),
        ("UDP/TLS/RTP/SAVPF", Some("actpass"), Some("0"))
    );
    assert_eq!(offer.attribute("group"), Some("BUNDLE 0"));
    assert!(last_update(&world, MediaSide::B).handshake.is_some_and(|terms| !terms.active));
    let [ours, theirs] = keys();
    let secured = Input::MediaSecured { side: MediaSide::B, stream: 0, ours: ours.clone(), theirs: theirs.clone() };
    world.node.input(world.now, &mut world.net, 0, secured);
    world.fail_over(SECOND);
    assert_eq!(last_update(&world, MediaSide::B).protection, MediaEncryption::Keys { ours, theirs });
    world.run_for(SECOND * 3);
    let moved = sent_sdp(&world, BOB);
    let again = moved.media(0).expect("audio");
    for same in ["fingerprint", "mid"] {
        assert_eq!(again.attribute(same), audio.attribute(same), "no new handshake: {same}");
    }
    for new in ["ice-ufrag", "ice-pwd"] {
        assert_ne!(again.attribute(new), audio.attribute(new), "it looks for a way to the new address: {new}");
    }
    assert!(again.candidates().all(|candidate| candidate.contains("192.0.2.101")), "{}", world.trace());
    end(world);
}

#[test]
fn takeover_reinvite_reaches_a_browser_at_its_new_registration() {
    let mut world = call(PLAIN, with_media(ANSWER), true);
    let [ours, theirs] = keys();
    world.node.input(world.now, &mut world.net, 0, Input::MediaSecured { side: MediaSide::B, stream: 0, ours, theirs });
    let before = world.agents[BOB].address;
    let after = "192.0.2.77:41000".parse().expect("an address");
    world.agents[BOB].address = after;
    world.node.policy.unreachable.push(before);
    world.node.policy.returned = Some(after);
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    let moved = sent_sdp(&world, BOB);
    let audio = moved.media(0).expect("audio");
    assert!(audio.candidates().all(|candidate| candidate.contains("192.0.2.101")), "{}", world.trace());
    assert_eq!(world.node.moved.len(), 2, "both have followed: {:?}", world.node.moved);
    world.act(ALICE, testkit::Agent::hang_up);
    world.run_for(SECOND);
    assert!(world.agents[BOB].seen.ended, "{}", world.trace());
    world.run_for(SECOND * 120);
    world.assert_settled();
}

/// So do gateways that take keys for those of one address alone (RFC 5763 §6.6).
#[test]
fn a_new_handshake_after_a_takeover_gets_the_new_nodes_certificate() {
    let mut world = call(PLAIN, with_media(ANSWER), true);
    let [ours, theirs] = keys();
    world.node.input(world.now, &mut world.net, 0, Input::MediaSecured { side: MediaSide::B, stream: 0, ours, theirs });
    let other = OUR_FINGERPRINT.replace("0A:0B", "1A:1B");
    world.node.settings.fingerprint = Some(other.as_str().into());
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    let fingerprint = |world: &World| {
        sent_sdp(world, BOB).media(0).and_then(|audio| audio.attribute("fingerprint").map(str::to_owned))
    };
    assert_eq!(fingerprint(&world).as_deref(), Some(OUR_FINGERPRINT), "its keys hold");
    for _ in 0..2 {
        // Its first words are repeated.
        world.node.input(world.now, &mut world.net, 0, Input::MediaRenews { side: MediaSide::B, stream: 0 });
    }
    world.run_for(SECOND);
    assert_eq!(fingerprint(&world), Some(other), "{}", world.trace());
    let update = last_update(&world, MediaSide::B);
    assert!(update.handshake.is_some() && update.protection == MediaEncryption::Awaited, "{}", world.trace());
    end(world);
}

#[test]
fn a_refused_certificate_is_offered_again_a_few_times() {
    for refusals in [1, 20] {
        let mut world = call(PLAIN, with_media(ANSWER), true);
        let [ours, theirs] = keys();
        let secured = Input::MediaSecured { side: MediaSide::B, stream: 0, ours, theirs };
        world.node.input(world.now, &mut world.net, 0, secured);
        world.node.settings.fingerprint = Some(OUR_FINGERPRINT.replace("0A:0B", "1A:1B").into());
        world.fail_over(SECOND);
        world.run_for(SECOND * 3);
        let invites = |world: &World| {
            let requests = world.agents[BOB].seen.requests.iter();
            requests.filter(|method| **method == sip::Method::Invite).count()
        };
        let before = invites(&world);
        world.agents[BOB].script.moves = vec![(488, &[]); refusals];
        // It begins its handshake again and again.
        for _ in 0..20 {
            world.node.input(world.now, &mut world.net, 0, Input::MediaRenews { side: MediaSide::B, stream: 0 });
            world.run_for(SECOND);
        }
        let is_taken = last_update(&world, MediaSide::B).protection == MediaEncryption::Awaited;
        assert_eq!(is_taken, refusals == 1, "{}", world.trace());
        let times = invites(&world) - before;
        assert!((2..10).contains(&times), "{times}\n{}", world.trace());
        end(world);
    }
}

#[test]
fn a_browser_that_comes_back_with_another_certificate_of_ours_makes_a_new_handshake() {
    let mut world = call(PLAIN, with_media(ANSWER), true);
    let other = OUR_FINGERPRINT.replace("0A:0B", "1A:1B");
    world.node.settings.fingerprint = Some(other.as_str().into());
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    let moved = sent_sdp(&world, BOB);
    // There were no keys yet, and the former node cannot make them any more.
    assert_eq!(moved.media(0).and_then(|audio| audio.attribute("fingerprint")), Some(&*other), "{}", world.trace());
    end(world);
}

#[test]
fn ice_restarts_only_where_the_browser_does() {
    let mut world = call(OFFER, with_media(PLAIN), false);
    let ufrag = |world: &World| {
        sent_sdp(world, ALICE).media(0).and_then(|audio| audio.attribute("ice-ufrag").map(str::to_owned))
    };
    let first = ufrag(&world);
    reinvite(&mut world, ALICE, OFFER);
    assert_eq!(ufrag(&world), first, "{}", world.trace());
    reinvite(&mut world, ALICE, ICE_RESTART_OFFER);
    assert!(ufrag(&world).is_some() && ufrag(&world) != first, "{}", world.trace());
    end(world);
}

#[test]
fn non_webrtc_websocket_client_is_offered_plain_rtp() {
    let bob = AgentScript {
        answers: vec![testkit::agent::ScriptedFinalResponse { after: SECOND / 10, code: 488, fork: 0 }],
        ..with_media(PLAIN)
    };
    let mut world = call(PLAIN, bob, true);
    assert_eq!(world.agents[ALICE].seen.finals, [488], "it refuses both");
    assert_eq!(sent_sdp(&world, BOB).media(0).map(|audio| audio.proto().to_owned()), Some("RTP/AVP".to_owned()));
    world.run_for(SECOND * 60);
    world.assert_settled();
}

#[test]
fn video_is_rejected_when_the_browser_leg_carries_only_audio() {
    const VIDEO: &str = "m=audio 4000 RTP/AVP 8\r\nm=video 4002 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\n";
    const NO_VIDEO_ANSWER: &str = "m=audio 50000 UDP/TLS/RTP/SAVPF 8\r\na=ice-ufrag:T0dA\r\na=ice-pwd:Ux3DzU7ifUqgrPGpJDz3dVbW\r\n\
         a=fingerprint:sha-256 7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08\r\n\
         a=setup:active\r\na=rtcp-mux\r\n";
    let world = call(VIDEO, with_media(NO_VIDEO_ANSWER), true);
    let ports = |who| -> Vec<bool> { sent_sdp(&world, who).medias().map(|media| media.is_rejected()).collect() };
    assert_eq!((ports(ALICE), ports(BOB)), (vec![false, true], vec![false]), "{}", world.trace());
    end(world);
}

#[test]
fn dtls_phone_without_ice_gets_a_dtls_answer_without_ice() {
    const PHONE: &str = "m=audio 4000 UDP/TLS/RTP/SAVPF 8\r\na=setup:actpass\r\n\
         a=fingerprint:SHA-256 7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08\r\n";
    let world = call(PHONE, with_media(PLAIN), false);
    let session = sent_sdp(&world, ALICE);
    let audio = session.media(0).expect("audio");
    assert_eq!((audio.proto(), audio.setup()), ("UDP/TLS/RTP/SAVPF", Some("passive")), "{}", world.trace());
    assert!(!audio.rtcp_mux() && audio.candidates().next().is_none() && session.attribute("ice-lite").is_none());
    let phone = last_update(&world, MediaSide::A);
    assert!(phone.remote.is_some() && phone.handshake.is_some_and(|terms| terms.ice.is_none() && !terms.active));
    end(world);
}

/// The SDP attributes of a phone that supports only DTLS-SRTP.
const DTLS_ONLY_SDP: &str = "m=audio 4000 UDP/TLS/RTP/SAVPF 8\r\na=setup:active\r\n\
     a=fingerprint:sha-256 7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08\r\n";

/// A partner, and a line with these phones that takes encrypted audio alone; the node has a certificate.
pub(crate) fn encrypted_line(phones: Vec<AgentScript>) -> World {
    let line = "[[user]]\nname = \"bob\"\naccount = \"acme\"\npassword = \"x\"\nsrtp = \"required\"\n\
                [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"user:bob\"\n";
    let mut world = World::new(4, NetworkFaults::default(), with_media(PLAIN), phones);
    world.node.view = view(&format!("{PARTNER_TABLES}\n{line}"));
    world.node.settings.fingerprint = Some(OUR_FINGERPRINT.into());
    world.node.policy.contacts = world.agents[BOB..].iter().map(|phone| phone.address).collect();
    world
}

fn proto(world: &World, who: usize) -> Option<String> {
    sent_sdp(world, who).media(0).map(|audio| audio.proto().to_owned())
}

#[test]
fn phone_that_rejects_sdes_is_offered_dtls() {
    // Each case has the phone's response to SDES, its response to DTLS-SRTP if it rejects that too, and the status that
    // the caller gets. An absent phone stays absent.
    for (code, then, caller_status) in
        [(488, None, 200), (488, Some(488), 488), (480, None, 200), (480, Some(488), 480)]
    {
        let takes_it = then.is_none();
        let refuses = |code| vec![testkit::agent::ScriptedFinalResponse { after: SECOND / 10, code, fork: 0 }];
        // Of one that has rung, 480 would be the answer of a person.
        let rings = if code == 480 { Vec::new() } else { AgentScript::default().rings };
        let mut world =
            encrypted_line(vec![AgentScript { answers: refuses(code), rings, ..with_media(DTLS_ONLY_SDP) }]);
        world.call("442071230000");
        world.run_for(SECOND / 20);
        assert_eq!(proto(&world, BOB).as_deref(), Some("RTP/SAVP"));
        world.agents[BOB].script.answers = then.map_or_else(|| AgentScript::default().answers, refuses);
        world.run_for(SECOND * 3);
        let last = if (code, then) == (488, Some(488)) { "UDP/TLS/RTP/SAVP" } else { "UDP/TLS/RTP/SAVPF" };
        assert_eq!(proto(&world, BOB).as_deref(), Some(last), "{}", world.trace());
        assert_eq!(world.agents[ALICE].seen.finals, [caller_status], "{}", world.trace());
        if takes_it {
            assert!(
                last_update(&world, MediaSide::B).handshake.is_some_and(|terms| !terms.active && terms.ice.is_none())
            );
            end(world);
        } else {
            world.run_for(SECOND * 60);
            world.assert_settled();
        }
    }
}

#[test]
fn phone_that_rejects_sdes_is_offered_dtls_while_another_phone_rings() {
    const SOFTPHONE: usize = 2;
    let desk = AgentScript { answers: Vec::new(), ..with_media(DTLS_ONLY_SDP) };
    let soft = AgentScript { media: Some(DTLS_ONLY_SDP), ..AgentScript::refuses(480) };
    let mut world = encrypted_line(vec![desk, soft]);
    world.call("442071230000");
    world.run_for(SECOND / 20);
    world.agents[SOFTPHONE].script.answers = AgentScript::default().answers;
    world.run_for(SECOND * 3);
    assert!(world.agents[ALICE].seen.provisionals.contains(&180), "the other one rang\n{}", world.trace());
    assert_eq!(proto(&world, SOFTPHONE).as_deref(), Some("UDP/TLS/RTP/SAVPF"), "{}", world.trace());
    assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
    end(world);
}

#[test]
fn one_absent_phone_implies_nothing_about_the_next() {
    // The first refuses keys and a handshake with 480. The second takes neither, and is there.
    let mut world = encrypted_line(vec![AgentScript::refuses(480), AgentScript::refuses(488)]);
    world.node.policy.preferences = vec![1000, 500];
    world.call("442071230000");
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.agents[ALICE].seen.finals, [488], "{}", world.trace());
}
