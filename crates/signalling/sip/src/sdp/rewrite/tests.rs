//! Which SDP lines stay byte for byte and which change when media goes through the relay.

use super::super::samples::{
    ALL_SDP_SAMPLES, BARESIP_SDP, IPV6_SDP, LINPHONE_SDP, MIXED_MEDIA_SDP, PJSIP_SDP, SeededRng, T38_SDP, WEBRTC_SDP,
};
use super::*;
use std::sync::Arc;

const RELAY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(203, 0, 113, 1));
const ORIGIN: LocalSdpOrigin = LocalSdpOrigin { id: 77, version: 1, address: RELAY };

fn relay(port: u16) -> MediaSectionHandling {
    MediaSectionHandling::Relay(RelayMediaAddress { rtp: (RELAY, port).into(), rtcp: None })
}

fn session(body: &str) -> SessionDescription {
    SessionDescription::parse(body.as_bytes()).unwrap()
}

fn write(body: &str, plan: &SdpRewritePlan<'_>) -> String {
    String::from_utf8(rewrite(&session(body), &ORIGIN, plan).unwrap().to_vec()).unwrap()
}

fn relayed(body: &str) -> String {
    write(body, &SdpRewritePlan { media: &[relay(20000), relay(20002)], ..SdpRewritePlan::default() })
}

fn codecs(names: &[&str]) -> Vec<Arc<str>> {
    names.iter().map(|name| Arc::from(*name)).collect()
}

fn with_codecs(body: &str, names: &[&str]) -> Result<String, SdpError> {
    let codecs = codecs(names);
    let plan =
        SdpRewritePlan { media: &[relay(20000), relay(20002)], codecs: Some(&codecs), ..SdpRewritePlan::default() };
    rewrite(&session(body), &ORIGIN, &plan).map(|body| String::from_utf8(body.to_vec()).unwrap())
}

#[test]
fn only_addresses_change_and_every_other_line_stays() {
    let expected = PJSIP_SDP
        .replace("o=- 3973500000 3973500000 IN IP4 192.0.2.10", "o=tandem 77 1 IN IP4 203.0.113.1")
        .replace("m=audio 4000", "m=audio 20000")
        .replace("c=IN IP4 192.0.2.10", "c=IN IP4 203.0.113.1")
        .replace("a=rtcp:4001 IN IP4 192.0.2.10", "a=rtcp:20001");
    assert_eq!(relayed(PJSIP_SDP), expected);
    let expected = BARESIP_SDP
        .replace("o=- 1764000001 764100002 IN IP4 192.0.2.20", "o=tandem 77 1 IN IP4 203.0.113.1")
        .replace("m=audio 11208", "m=audio 20000")
        .replace("c=IN IP4 192.0.2.20", "c=IN IP4 203.0.113.1");
    assert_eq!(relayed(BARESIP_SDP), expected);
}

#[test]
fn no_address_of_the_other_leg_survives_the_relay() {
    for body in [PJSIP_SDP, BARESIP_SDP, LINPHONE_SDP, WEBRTC_SDP, T38_SDP, IPV6_SDP] {
        let written = relayed(body);
        for secret in ["192.0.2.", "198.51.100.", "2001:db8", "ice-", "candidate", "BUNDLE"] {
            assert!(!written.contains(secret), "{secret} in {written}");
        }
    }
}

#[test]
fn untouched_lines_of_every_sample_keep_their_bytes_and_order() {
    for body in ALL_SDP_SAMPLES {
        let written = relayed(body);
        let touched = |line: &&str| !matches!(line.as_bytes()[0], b'o' | b'c' | b'm') && !line.starts_with("a=rtcp:");
        let old: Vec<_> = body.lines().filter(touched).filter(|line| !dropped(line)).collect();
        let new: Vec<_> = written.lines().filter(touched).collect();
        assert_eq!(old, new);
        assert!(written.split_inclusive('\n').all(|line| line.ends_with("\r\n")));
    }
}

fn dropped(line: &str) -> bool {
    let line = line.trim_start_matches("a=");
    ["ice-", "candidate", "remote-candidates", "group:BUNDLE"].iter().any(|name| line.starts_with(name))
}

#[test]
fn the_codec_policy_removes_reorders_and_takes_the_attributes_along() {
    let written = with_codecs(PJSIP_SDP, &["PCMA", "g722", "Opus", "telephone-event"]).unwrap();
    assert!(written.contains("m=audio 20000 RTP/AVP 8 9 96 101\r\n"), "{written}");
    assert!(!written.contains(":0 PCMU") && !written.contains(":18 "), "{written}");
    assert!(written.contains("a=fmtp:96 useinbandfec=1") && written.contains("a=fmtp:101 0-16"));
    let written = with_codecs(LINPHONE_SDP, &["H264", "opus"]).unwrap();
    assert!(written.contains("a=rtcp-fb:* trr-int 5000") && !written.contains("a=rtcp-fb:97"), "{written}");
    assert!(with_codecs(PJSIP_SDP, &["opus/16000"]).is_err() && with_codecs(PJSIP_SDP, &["opus/48000"]).is_ok());
}

#[test]
fn telephone_events_pass_any_codec_policy_unless_excluded() {
    let formats = |names: &[&str]| {
        let written = with_codecs(PJSIP_SDP, names).unwrap();
        written.lines().find_map(|line| line.strip_prefix("m=audio 20000 RTP/AVP ").map(str::to_owned)).unwrap()
    };
    assert_eq!(formats(&["PCMA"]), "8 101");
    assert_eq!(formats(&["telephone-event", "PCMA"]), "101 8", "in the order of the list");
    assert_eq!(formats(&["PCMA", "no-telephone-event"]), "8");
}

#[test]
fn a_media_without_a_codec_is_refused_and_a_call_without_any_too() {
    let written = with_codecs(LINPHONE_SDP, &["opus", "telephone-event"]).unwrap();
    assert!(written.contains("m=audio 20000 RTP/AVPF 96 101\r\n") && written.contains("m=video 0 RTP/AVPF 98\r\n"));
    assert_eq!(with_codecs(LINPHONE_SDP, &["GSM"]), Err(SdpError::NoCommonCodec));
    assert_eq!(with_codecs(BARESIP_SDP, &["telephone-event"]), Err(SdpError::NoCommonCodec), "DTMF alone is no call");
    assert!(with_codecs(T38_SDP, &["GSM"]).is_ok(), "the policy does not speak of fax");
}

#[test]
fn refused_media_stays_refused() {
    let written = relayed(T38_SDP);
    assert!(
        written.contains("m=audio 0 RTP/AVP 8\r\n") && written.contains("m=image 20002 udptl t38\r\n"),
        "{written}"
    );
    let written = write(LINPHONE_SDP, &SdpRewritePlan { media: &[relay(20000)], ..SdpRewritePlan::default() });
    assert!(written.contains("m=video 0 RTP/AVPF 98\r\n"), "{written}");
}

#[test]
fn an_old_style_hold_gets_a_direction_once_its_address_is_gone() {
    let held = relayed(&PJSIP_SDP.replace("c=IN IP4 192.0.2.10", "c=IN IP4 0.0.0.0"));
    assert!(held.contains("a=sendonly\r\n") && !held.contains("sendrecv") && !held.contains("0.0.0.0"), "{held}");
    let held = relayed("v=0\r\nc=IN IP4 0.0.0.0\r\na=recvonly\r\nm=audio 4 RTP/AVP 0\r\n");
    assert!(held.ends_with("m=audio 20000 RTP/AVP 0\r\na=inactive\r\n"), "{held}");
}

#[test]
fn our_own_direction_replaces_the_declared_one() {
    let plan = SdpRewritePlan {
        media: &[relay(20000)],
        direction: Some(MediaDirection::SendOnly),
        ..SdpRewritePlan::default()
    };
    let written = write(&BARESIP_SDP.replace("t=0 0\r\n", "t=0 0\r\na=sendrecv\r\n"), &plan);
    assert_eq!((written.matches("a=sendonly").count(), written.matches("sendrecv").count()), (1, 0), "{written}");
    assert!(written.contains("a=label:1\r\na=sendonly\r\na=ptime:20\r\n"));
}

#[test]
fn an_answer_does_no_more_than_its_offer_allows() {
    let answered = |offer: &str, answer: &str| {
        let with = |direction: &str| BARESIP_SDP.replace("a=sendrecv\r\n", direction);
        let offer = session(&with(offer));
        let plan = SdpRewritePlan { media: &[relay(20000)], offer: Some(&offer), ..SdpRewritePlan::default() };
        write(&with(answer), &plan)
    };
    for (offer, answer, right) in [
        ("a=sendonly\r\n", "a=sendrecv\r\n", "a=recvonly\r\n"),
        ("a=sendonly\r\n", "", "a=recvonly\r\n"),
        ("a=recvonly\r\n", "a=sendrecv\r\n", "a=sendonly\r\n"),
        ("a=inactive\r\n", "a=recvonly\r\n", "a=inactive\r\n"),
        ("a=sendrecv\r\n", "a=recvonly\r\n", "a=recvonly\r\n"),
    ] {
        let written = answered(offer, answer);
        assert!(written.contains(right) && written.matches("only").count() < 2, "{offer}{answer}{written}");
    }
    assert!(!answered("", "").contains("sendrecv"), "what needs not be said is not added");
}

#[test]
fn codecs_go_on_under_their_registered_names() {
    let body = "v=0\r\nm=audio 4 RTP/AVP 18 9 96 8\r\na=rtpmap:18 G729a/8000\r\na=rtpmap:9 G722/16000\r\n\
                a=rtpmap:96 opus/48000\r\na=rtpmap:8 pcma/8000/1\r\n";
    let written = relayed(body);
    assert!(
        written.contains("a=rtpmap:18 G729/8000\r\na=rtpmap:9 G722/8000\r\na=rtpmap:96 opus/48000/2\r\n"),
        "{written}"
    );
    assert!(written.contains("a=rtpmap:8 pcma/8000/1\r\n"), "it is right as it is");
}

#[test]
fn dtls_attributes_are_not_offered_with_plain_rtp() {
    let dtls = "a=setup:actpass\r\na=fingerprint:sha-256 AB:CD\r\n";
    let written =
        relayed(&BARESIP_SDP.replace("a=label:1\r\n", dtls).replace("t=0 0\r\n", &format!("t=0 0\r\n{dtls}")));
    assert!(!written.contains("setup") && !written.contains("fingerprint"), "{written}");
    let bfcp = format!("{BARESIP_SDP}m=application 5000 UDP/TLS/BFCP *\r\n{dtls}");
    assert!(relayed(&bfcp).ends_with(dtls));
}

#[test]
fn each_leg_is_keyed_by_itself() {
    let own = |proto: &str, attributes: &[&str]| {
        let attributes = attributes.iter().map(|attribute| (*attribute).to_owned()).collect();
        Some(SrtpKeying { proto: proto.to_owned(), attributes, strips: &["mid", "extmap", "ssrc"] })
    };
    let written = |body: &str, keying: &[Option<SrtpKeying>], session: &[String]| {
        write(body, &SdpRewritePlan { media: &[relay(20000)], keying, session, ..SdpRewritePlan::default() })
    };
    let clear = written(IPV6_SDP, &[own("RTP/AVP", &[])], &[]);
    assert!(clear.contains("m=audio 20000 RTP/AVP 8\r\n") && !clear.contains("crypto"), "{clear}");
    let keyed = written(BARESIP_SDP, &[own("RTP/SAVP", &["crypto:1 SUITE inline:k"])], &[]);
    assert!(keyed.contains("RTP/SAVP 8 0 101") && keyed.ends_with("a=crypto:1 SUITE inline:k\r\n"), "{keyed}");
    let phone = written(WEBRTC_SDP, &[own("RTP/AVP", &[])], &[]);
    for gone in ["fingerprint", "setup", "mid", "extmap:", "ssrc", "TLS"] {
        assert!(!phone.contains(gone), "{gone} in {phone}");
    }
    let browser = [own("UDP/TLS/RTP/SAVPF", &["rtcp-mux", "fingerprint:sha-256 AB", "setup:actpass"])];
    let browser = written(PJSIP_SDP, &browser, &["ice-lite".to_owned()]);
    assert!(browser.contains("a=ice-lite\r\nm=audio 20000 UDP/TLS/RTP/SAVPF"), "{browser}");
    assert!(!browser.contains("a=rtcp:") && browser.matches("rtcp-mux").count() == 1, "{browser}");
    // A rejected stream has no keys, and keeps the protocol that its leg knows.
    let both = format!("{BARESIP_SDP}m=message 9 TCP/MSRP *\r\n");
    let refused = write(&both, &SdpRewritePlan { keying: &[own("RTP/SAVP", &["crypto:1 S inline:k"])], ..refusing() });
    assert!(refused.contains("m=audio 0 RTP/SAVP") && !refused.contains("crypto"), "{refused}");
}

/// The audio is refused, and a fax behind it is not.
fn refusing() -> SdpRewritePlan<'static> {
    const TARGETS: [MediaSectionHandling; 2] = [MediaSectionHandling::Reject, MediaSectionHandling::Pass];
    SdpRewritePlan { media: &TARGETS, ..SdpRewritePlan::default() }
}

#[test]
fn media_that_passes_keeps_the_address_that_the_session_gave_it() {
    let written = write(
        MIXED_MEDIA_SDP,
        &SdpRewritePlan { media: &[relay(20000), MediaSectionHandling::Pass], ..SdpRewritePlan::default() },
    );
    let (session, message) = written.split_once("m=message").unwrap();
    assert!(!session.contains("192.0.2.70") && session.contains("m=audio 20000"), "{written}");
    assert_eq!(message.lines().nth(1), Some("i=chat"));
    assert_eq!(message.lines().nth(2), Some("c=IN IP4 192.0.2.70"));
}

#[test]
fn rtcp_is_named_where_it_is_not_the_next_port() {
    let at = |rtcp: &str| {
        let address = RelayMediaAddress { rtp: (RELAY, 20000).into(), rtcp: rtcp.parse().ok() };
        write(
            BARESIP_SDP,
            &SdpRewritePlan { media: &[MediaSectionHandling::Relay(address)], ..SdpRewritePlan::default() },
        )
    };
    assert!(!at("203.0.113.1:20001").contains("a=rtcp:"));
    assert!(at("203.0.113.1:30000").ends_with("a=rtcp:30000\r\n"));
    assert!(at("203.0.113.2:30000").ends_with("a=rtcp:30000 IN IP4 203.0.113.2\r\n"));
    assert!(!relayed(WEBRTC_SDP).contains("a=rtcp:"), "multiplexed RTCP needs no address");
}

#[test]
fn media_on_another_address_than_the_session_declares_it() {
    let elsewhere = RelayMediaAddress { rtp: "[2001:db8::1]:20000".parse().unwrap(), rtcp: None };
    let written = write(
        BARESIP_SDP,
        &SdpRewritePlan { media: &[MediaSectionHandling::Relay(elsewhere)], ..SdpRewritePlan::default() },
    );
    assert!(written.contains("m=audio 20000 RTP/AVP 8 0 101\r\nc=IN IP6 2001:db8::1\r\n"), "{written}");
    let bare = relayed("v=0\r\nm=audio 4 RTP/AVP 0\r\n");
    assert!(bare.ends_with("m=audio 20000 RTP/AVP 0\r\nc=IN IP4 203.0.113.1\r\n"), "{bare}");
    assert!(bare.contains("s=-\r\nt=0 0\r\n"), "{bare}");
}

#[test]
fn the_same_input_gives_the_same_bytes_and_what_is_written_can_be_read() {
    let codecs = codecs(&["PCMA", "PCMU", "telephone-event"]);
    let mut random = SeededRng(11);
    for round in 0..5_000 {
        let mut body = ALL_SDP_SAMPLES[round % ALL_SDP_SAMPLES.len()].as_bytes().to_vec();
        for _ in 0..random.below(4) {
            let at = random.below(body.len());
            body[at] = u8::try_from(random.below(128)).unwrap_or(b'x');
        }
        let Ok(session) = SessionDescription::parse(&body) else { continue };
        let media = [relay(20000), if random.below(2) == 0 { relay(20002) } else { MediaSectionHandling::Pass }];
        let codecs = (random.below(2) == 0).then_some(codecs.as_slice());
        let plan = SdpRewritePlan { media: &media, codecs, ..SdpRewritePlan::default() };
        let first = rewrite(&session, &ORIGIN, &plan);
        assert_eq!(first, rewrite(&session, &ORIGIN, &plan));
        let Ok(first) = first else { continue };
        let again = SessionDescription::parse(&first).expect("what we write can be read");
        assert_eq!(again.media_count(), session.media_count());
        // Written once more it stays as it is: nothing is added twice.
        assert_eq!(rewrite(&again, &ORIGIN, &plan).as_ref(), Ok(&first));
    }
}
