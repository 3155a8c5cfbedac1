//! Which leg is encrypted, and with which keys, according to both parties' configuration (RFC 4568, RFC 8643).

use call::effect::{MediaEncryption, MediaSide};
use routing::View;
use sip::sdp::{MediaProtocol, SessionDescription};
use sip::{Method, Name};
use srtp::Keys;
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, transfers_with, view};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;

const ALICE_KEY: &str = "inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz";
const BOB_KEY: &str = "inline:d0RmdmcmVCspeEc3QGZiNWpVLFJhQX1cfHAwJSoj";
const PLAIN: &str = "m=audio 4000 RTP/AVP 8\r\n";
const ALICE_SAVP: &str = "m=audio 4000 RTP/SAVP 8\r\n\
     a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz|2^20|1:4\r\n";
const ALICE_HOLD: &str = "m=audio 4000 RTP/SAVP 8\r\na=sendonly\r\n\
     a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz|2^20|1:4\r\n";
const ALICE_AVP: &str = "m=audio 4000 RTP/AVP 8\r\n\
     a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz\r\n";
const BOB_SAVP: &str = "m=audio 4000 RTP/SAVP 8\r\n\
     a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:d0RmdmcmVCspeEc3QGZiNWpVLFJhQX1cfHAwJSoj\r\n";
const BOB_AVP: &str = "m=audio 4000 RTP/AVP 8\r\n\
     a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:d0RmdmcmVCspeEc3QGZiNWpVLFJhQX1cfHAwJSoj\r\n";

fn with_media(media: &'static str) -> AgentScript {
    AgentScript { media: Some(media), ..AgentScript::default() }
}

/// The usual partners with these words in their rows.
fn partners(ingress: &str, egress: &str) -> View {
    let row =
        |name: &str, srtp: &str| (format!("name = \"{name}\"\n"), format!("name = \"{name}\"\nsrtp = \"{srtp}\"\n"));
    let rows = [row("ingress", ingress), row("egress", egress)];
    view(&rows.iter().fold(PARTNER_TABLES.to_owned(), |tables, (plain, secured)| tables.replace(plain, secured)))
}

fn call(tables: View, alice: &'static str, callees: &[&'static str]) -> World {
    let callees = callees.iter().map(|media| with_media(media)).collect();
    let mut world = World::new(3, NetworkFaults::default(), with_media(alice), callees);
    world.node.view = tables;
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world
}

fn sent_sdp(world: &World, who: usize) -> SessionDescription {
    SessionDescription::from_bytes(world.agents[who].seen.sdp.clone().expect("told")).expect("valid")
}

/// The transport protocol and keys in the SDP sent to a party.
fn keys(world: &World, who: usize) -> (String, Vec<Keys>) {
    let session = sent_sdp(world, who);
    let media = session.media(0).expect("audio");
    let key =
        |crypto: sip::sdp::SdpCryptoAttribute<'_>| Keys::from_sdes(crypto.suite.parse().expect("known"), crypto.key);
    (media.proto().to_owned(), media.cryptos().map(|crypto| key(crypto).expect("valid")).collect())
}

fn protection(world: &World, side: MediaSide) -> MediaEncryption {
    let update = world.node.media_updates.iter().rfind(|update| update.side == side).expect("steered");
    assert_eq!(update.protocol, MediaProtocol::Rtp, "whatever is encrypted, RTP is in it");
    update.protection.clone()
}

/// The relay configuration for a leg whose party has this key.
fn sealed(ours: &Keys, theirs: &str) -> MediaEncryption {
    let theirs = Keys::from_sdes(ours.suite(), theirs).expect("valid");
    MediaEncryption::Keys { ours: ours.clone(), theirs }
}

/// A party sends a re-INVITE with new SDP.
fn reinvite(world: &mut World, who: usize, media: &'static str) {
    world.agents[who].script.media = Some(media);
    world.act(who, |agent, now| {
        let body = agent.describe("");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
}

fn end(world: World) -> World {
    end_by(world, ALICE)
}

fn end_by(mut world: World, who: usize) -> World {
    world.act(who, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    world
}

#[test]
fn each_leg_is_encrypted_as_its_row_specifies() {
    for (ingress, alice, to_alice) in [
        ("off", PLAIN, "RTP/AVP"),
        ("optional", PLAIN, "RTP/AVP"),
        ("optional", ALICE_AVP, "RTP/AVP"),
        ("optional", ALICE_SAVP, "RTP/SAVP"),
        ("required", ALICE_AVP, "RTP/AVP"),
        ("required", ALICE_SAVP, "RTP/SAVP"),
    ] {
        for (egress, bob, to_bob) in [
            ("off", PLAIN, "RTP/AVP"),
            ("optional", PLAIN, "RTP/AVP"),
            ("optional", BOB_AVP, "RTP/AVP"),
            ("required", BOB_SAVP, "RTP/SAVP"),
        ] {
            let world = call(partners(ingress, egress), alice, &[bob]);
            assert_eq!(world.agents[ALICE].seen.finals, [200], "{ingress} {egress}\n{}", world.trace());
            let (alices, ours_a) = keys(&world, ALICE);
            let (bobs, ours_b) = keys(&world, BOB);
            assert_eq!((&*alices, &*bobs), (to_alice, to_bob), "{ingress} {alice} {egress} {bob}");
            let is_keyed = |media: &str| media.contains("crypto");
            assert_eq!(ours_a.len(), usize::from(is_keyed(alice)), "an answer has one line");
            assert_eq!(ours_b.len(), if egress == "off" { 0 } else { 4 });
            let mut early = world.node.offers.iter();
            assert!(egress == "off" || early.all(|update| !update.receives), "the keys come with the answer");
            for (side, sent, ours) in [(MediaSide::A, alice, &ours_a), (MediaSide::B, bob, &ours_b)] {
                let theirs = sent.find("inline").map(|at| sent[at..].trim_end());
                let expected = theirs.map_or(MediaEncryption::Clear, |theirs| sealed(&ours[0], theirs));
                assert_eq!(protection(&world, side), expected, "{ingress} {alice} {egress} {bob}");
            }
            for (who, foreign) in [(ALICE, BOB_KEY), (BOB, ALICE_KEY)] {
                let text = String::from_utf8_lossy(sent_sdp(&world, who).body()).into_owned();
                assert!(!text.contains(foreign), "no key passes: {text}");
            }
            end(world);
        }
    }
}

#[test]
fn no_form_of_a_key_reaches_the_other_leg() {
    const KEY: &str = "AES_CM_128_HMAC_SHA1_80 inline:SECRETSECRETSECRETSECRETSECRETSECRETSECR";
    let keys = format!(
        "k=base64:SECRET\r\na=key-mgmt:mikey SECRET\r\na=acap:7 crypto:1 {KEY}\r\na=CRYPTO:2 {KEY}\r\n\
         a=cryptoscale:1 client {KEY}\r\na=X-cpar: a=crypto:1 {KEY}\r\n"
    );
    let offers =
        "a=tcap:1 RTP/SAVP\r\na=pcfg:1 t=1 a=7\r\na=cryptex\r\na=extmap:2 urn:ietf:params:rtp-hdrext:encrypt x\r\n";
    let others =
        format!("m=image 4002 udptl t38\r\n{keys}m=message 9 TCP/MSRP *\r\n{keys}m=video 0 RTP/SAVP 31\r\n{keys}");
    let media: &'static str = format!("{keys}{offers}{PLAIN}{keys}{offers}{others}").leak();
    let text = |world: &World, who| String::from_utf8_lossy(sent_sdp(world, who).body()).into_owned();
    let world = call(partners("optional", "off"), media, &[media]);
    for who in [ALICE, BOB] {
        let text = text(&world, who);
        for gone in ["SECRET", "tcap", "pcfg", "cryptex", "encrypt"] {
            assert!(!text.contains(gone), "{gone} in {text}");
        }
    }
    end(world);
    // Without the relay, where keys must not travel over UDP.
    let mut world = World::new(3, NetworkFaults::default(), with_media(media), vec![with_media(media)]);
    world.node.view = bypassing("");
    world.node.settings.clear_keys = false;
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert!([ALICE, BOB].iter().all(|who| !text(&world, *who).contains("SECRET")), "{}", world.trace());
    end(world);
}

#[test]
fn keys_pass_end_to_end_without_an_srtp_policy() {
    let world = call(partners("off", "off"), ALICE_SAVP, &[BOB_SAVP]);
    for (who, foreign) in [(ALICE, BOB_KEY), (BOB, ALICE_KEY)] {
        assert!(String::from_utf8_lossy(sent_sdp(&world, who).body()).contains(foreign));
    }
    let update = world.node.media_updates.last().expect("steered");
    assert_eq!((update.protocol, &update.protection), (MediaProtocol::Srtp, &MediaEncryption::Passed));
    end(world);
}

#[test]
fn a_caller_without_a_mandatory_key_is_refused_with_a_reason() {
    const UNSUPPORTED_CRYPTO: &str =
        "m=audio 4000 RTP/SAVP 8\r\na=crypto:1 F8_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz\r\n";
    const WEAK: &str = "m=audio 4000 RTP/SAVP 8\r\n\
         a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz UNENCRYPTED_SRTP\r\n";
    for (srtp_policy, media) in
        [("required", PLAIN), ("required", UNSUPPORTED_CRYPTO), ("required", WEAK), ("optional", UNSUPPORTED_CRYPTO)]
    {
        let world = call(partners(srtp_policy, "off"), media, &[PLAIN]);
        assert_eq!(world.agents[ALICE].seen.finals, [488], "{srtp_policy} {media}\n{}", world.trace());
        let answer = world.agents[ALICE].seen.answer.clone().expect("refused");
        let warning = answer.get(Name::Warning).expect("a reason");
        assert!(warning.starts_with("302 192.0.2.100:5060 \"") && warning.contains("no usable keys"), "{warning}");
        assert!(world.agents[BOB].seen.invite.is_none());
        assert!(world.node.media_updates.is_empty() && world.node.offers.is_empty());
    }
}

#[test]
fn carrier_without_srtp_keys_causes_failover() {
    for refuses in [true, false] {
        let bob = if refuses { AgentScript::refuses(488) } else { with_media(PLAIN) };
        let mut world = World::new(3, NetworkFaults::default(), with_media(PLAIN), vec![bob, with_media(PLAIN)]);
        world.node.view = partners("off", "required");
        world.call("442071230000");
        world.run_for(SECOND * 2);
        assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
        assert!(world.agents[CAROL].is_talking() && !world.agents[BOB].is_talking(), "{}", world.trace());
        assert!(
            world.node.media_updates.iter().all(|update| update.protection == MediaEncryption::Clear),
            "the second row says off"
        );
        let row = world.node.rows.iter().find(|row| row.attempt == 1).expect("closed");
        assert_eq!((row.sip_code, &*row.reason), (488, "encrypted media refused"));
        end(world);
    }
}

#[test]
fn the_caller_learns_that_no_callee_had_keys() {
    let mut world = World::new(3, NetworkFaults::default(), with_media(PLAIN), vec![AgentScript::refuses(488)]);
    world.node.view = partners("off", "required");
    // Only that one carrier goes there.
    world.call("33123456789");
    world.run_for(SECOND * 2);
    let answer = world.agents[ALICE].seen.answer.clone().expect("refused");
    assert_eq!(answer.code(), Some(488));
    assert!(answer.get(Name::Warning).is_some_and(|warning| warning.contains("takes no encrypted media")));
    world.run_for(SECOND * 60);
    world.assert_settled();
}

#[test]
fn srtp_only_callee_is_offered_savp() {
    let bob = AgentScript {
        answers: vec![testkit::agent::ScriptedFinalResponse { after: SECOND / 10, code: 488, fork: 0 }],
        ..with_media(BOB_SAVP)
    };
    let mut world = World::new(3, NetworkFaults::default(), with_media(PLAIN), vec![bob]);
    world.node.view = partners("off", "optional");
    world.call("33123456789");
    world.run_for(SECOND / 20);
    assert_eq!(keys(&world, BOB).0, "RTP/AVP");
    world.agents[BOB].script.answers = AgentScript::default().answers;
    world.run_for(SECOND * 2);
    assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
    let (proto, ours) = keys(&world, BOB);
    assert_eq!(proto, "RTP/SAVP");
    assert_eq!(protection(&world, MediaSide::B), sealed(&ours[0], BOB_KEY));
    end(world);
}

/// As baresip does, which takes its keys out of a handshake alone.
#[test]
fn callee_that_answers_sdes_with_a_fingerprint_is_retried_with_dtls() {
    const SAVP_DTLS_ANSWER: &str = "m=audio 4000 RTP/SAVP 8\r\na=setup:active\r\na=fingerprint:sha-256 \
         7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08\r\n";
    const DTLS_ANSWER: &str = "m=audio 4000 UDP/TLS/RTP/SAVPF 8\r\na=setup:active\r\na=fingerprint:sha-256 \
         7B:8B:F0:65:5F:78:E2:51:3B:AC:6F:F3:3F:46:1B:35:DC:B8:5F:64:1A:24:C2:43:F0:A1:58:D0:A1:2C:19:08\r\n";
    let mut world = World::new(3, NetworkFaults::default(), with_media(PLAIN), vec![with_media(SAVP_DTLS_ANSWER)]);
    world.node.view = partners("off", "required");
    world.node.settings.fingerprint = Some("sha-256 0A:0B:0C".into());
    // Only that one carrier goes there.
    world.call("33123456789");
    world.run_for(SECOND / 2);
    assert_eq!(keys(&world, BOB).0, "UDP/TLS/RTP/SAVPF", "{}", world.trace());
    world.agents[BOB].script.media = Some(DTLS_ANSWER);
    world.run_for(SECOND * 2);
    assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
    assert_eq!(protection(&world, MediaSide::B), MediaEncryption::Awaited);
    assert!(
        world
            .node
            .media_updates
            .iter()
            .rfind(|update| update.side == MediaSide::B)
            .is_some_and(|update| update.handshake.is_some())
    );
    let world = end(world);
    assert_eq!(world.node.rows.iter().map(|row| row.attempt).collect::<Vec<_>>(), [1], "it is one attempt");
}

#[test]
fn a_hold_keeps_the_keys_and_a_new_key_is_answered_with_a_new_one() {
    let mut world = call(partners("required", "required"), ALICE_SAVP, &[BOB_SAVP]);
    let before = [MediaSide::A, MediaSide::B].map(|side| protection(&world, side));
    for media in [ALICE_HOLD, ALICE_SAVP] {
        reinvite(&mut world, ALICE, media);
        assert_eq!([MediaSide::A, MediaSide::B].map(|side| protection(&world, side)), before, "{}", world.trace());
    }
    assert_eq!(keys(&world, BOB).1.len(), 1, "within a call only the key in use is offered");
    reinvite(&mut world, ALICE, BOB_SAVP);
    let (_, ours) = keys(&world, ALICE);
    assert_eq!(protection(&world, MediaSide::A), sealed(&ours[0], BOB_KEY));
    let MediaEncryption::Keys { ours: former, .. } = &before[0] else { panic!("encrypted") };
    assert_ne!(former, &ours[0], "whoever begins anew expects us to");
    assert_eq!(protection(&world, MediaSide::B), before[1], "the other leg is another matter");
    end(world);
}

#[test]
fn rejected_offer_keeps_the_current_keys() {
    let mut world = call(partners("required", "required"), ALICE_SAVP, &[BOB_SAVP]);
    let before = [MediaSide::A, MediaSide::B].map(|side| protection(&world, side));
    world.agents[BOB].script.moves = vec![(488, &[])];
    reinvite(&mut world, ALICE, ALICE_HOLD);
    assert_eq!(world.agents[ALICE].seen.finals, [200, 488], "{}", world.trace());
    reinvite(&mut world, ALICE, PLAIN);
    assert_eq!(world.agents[ALICE].seen.finals, [200, 488, 488], "nobody leaves the encryption");
    let answer = world.agents[ALICE].seen.answer.clone().expect("refused");
    assert!(answer.get(Name::Warning).is_some_and(|warning| warning.contains("no usable keys")), "{}", world.trace());
    world.agents[ALICE].script.media = Some(ALICE_SAVP);
    reinvite(&mut world, BOB, BOB_SAVP);
    assert_eq!([MediaSide::A, MediaSide::B].map(|side| protection(&world, side)), before, "{}", world.trace());
    end(world);
}

#[test]
fn a_late_offer_brings_keys_and_an_answer_without_them_ends_the_call() {
    let silent = |media| AgentScript { sdp: false, ..with_media(media) };
    for (srtp_policy, is_up) in [("required", false), ("optional", true)] {
        let mut world = World::new(3, NetworkFaults::default(), silent(PLAIN), vec![with_media(PLAIN)]);
        world.node.view = partners(srtp_policy, "off");
        world.call("442071230000");
        world.run_for(SECOND * 2);
        let (proto, ours) = keys(&world, ALICE);
        assert_eq!((&*proto, ours.len()), (if is_up { "RTP/AVP" } else { "RTP/SAVP" }, 4));
        assert_eq!(world.agents[ALICE].is_talking(), is_up, "{}", world.trace());
        assert_eq!(world.node.media_updates.is_empty(), !is_up, "nothing passes");
        end(world);
    }
}

#[test]
fn crypto_lines_of_real_peers_are_accepted() {
    const SECOND_LINE: &str = "m=audio 4000 RTP/SAVP 8\r\n\
         a=crypto:1 AES_256_CM_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz\r\n\
         a=crypto:5 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz|2^31|1:1;inline:d0RmdmcmVCspeEc3QGZiNWpVLFJhQX1cfHAwJSoj|2^31|2:1\r\n";
    let world = call(partners("required", "off"), SECOND_LINE, &[PLAIN]);
    let session = sent_sdp(&world, ALICE);
    let line =
        session.media(0).and_then(|media| media.cryptos().next()).map(|crypto| (crypto.tag, crypto.suite.to_owned()));
    assert_eq!(line, Some((5, "AES_CM_128_HMAC_SHA1_80".to_owned())));
    assert_eq!(protection(&world, MediaSide::A), sealed(&keys(&world, ALICE).1[0], &format!("{ALICE_KEY}|2^31|1:1")));
    end(world);
    // An answer that renumbers its crypto line.
    const RENUMBERED: &str =
        "m=audio 4000 RTP/SAVP 8\r\na=crypto:9 AEAD_AES_128_GCM inline:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA==\r\n";
    let world = call(partners("off", "required"), PLAIN, &[RENUMBERED]);
    let ours = keys(&world, BOB).1;
    let chosen = ours.iter().find(|key| key.suite() == srtp::Suite::AeadAes128Gcm).expect("offered");
    let theirs = "inline:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA==";
    assert_eq!(protection(&world, MediaSide::B), sealed(chosen, theirs), "{}", world.trace());
    end(world);
}

#[test]
fn long_auth_tag_and_key_without_mki_are_preferred() {
    const TEAMS: &str = "m=audio 4000 RTP/SAVP 8\r\n\
         a=crypto:0 AES_CM_128_HMAC_SHA1_32 inline:d0RmdmcmVCspeEc3QGZiNWpVLFJhQX1cfHAwJSoj|2^31\r\n\
         a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz|2^31\r\n";
    let world = call(partners("required", "off"), TEAMS, &[PLAIN]);
    assert_eq!(protection(&world, MediaSide::A), sealed(&keys(&world, ALICE).1[0], ALICE_KEY), "{}", world.trace());
    end(world);
    const TWO_KEY_ANSWER: &str = "m=audio 4000 RTP/SAVP 8\r\n\
         a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz|2^31|1:1\r\n\
         a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:d0RmdmcmVCspeEc3QGZiNWpVLFJhQX1cfHAwJSoj|2^31\r\n";
    let world = call(partners("off", "required"), PLAIN, &[TWO_KEY_ANSWER]);
    assert_eq!(protection(&world, MediaSide::B), sealed(&keys(&world, BOB).1[0], BOB_KEY), "{}", world.trace());
    end(world);
}

#[test]
fn only_one_of_two_alternative_audio_streams_is_accepted() {
    const SRTP_AND_RTP_OFFER: &str = "m=audio 4000 RTP/SAVP 8\r\n\
         a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz\r\nm=audio 4002 RTP/AVP 8\r\n";
    const ANSWER: &str = "m=audio 4000 RTP/AVP 8\r\nm=audio 0 RTP/AVP 8\r\n";
    let world = call(partners("optional", "off"), SRTP_AND_RTP_OFFER, &[ANSWER]);
    let ports = |who| -> Vec<(String, bool)> {
        let session = sent_sdp(&world, who);
        session.medias().map(|media| (media.proto().to_owned(), media.is_rejected())).collect()
    };
    assert_eq!(ports(BOB), [("RTP/AVP".to_owned(), false), ("RTP/AVP".to_owned(), true)], "{}", world.trace());
    assert_eq!(ports(ALICE), [("RTP/SAVP".to_owned(), false), ("RTP/AVP".to_owned(), true)]);
    end(world);
}

#[test]
fn a_fax_that_cannot_be_encrypted_is_refused() {
    let mut world = call(partners("required", "off"), ALICE_SAVP, &[PLAIN]);
    reinvite(&mut world, BOB, "m=image 4002 udptl t38\r\n");
    assert!(!world.agents[ALICE].seen.requests.contains(&Method::Invite), "{}", world.trace());
    assert_eq!(world.agents[BOB].seen.finals, [488]);
    end(world);
}

#[test]
fn encrypted_call_keeps_its_keys_through_a_takeover() {
    let mut world = call(partners("required", "required"), ALICE_SAVP, &[BOB_SAVP]);
    world.run_for(SECOND * 58);
    let before = [MediaSide::A, MediaSide::B].map(|side| protection(&world, side));
    world.node.media_updates.clear();
    let progress = Box::new([srtp::IndexSnapshot::default(), srtp::IndexSnapshot::default()]);
    let heard = call::Input::MediaProgress { side: MediaSide::A, stream: 0, progress };
    world.node.input(world.now, &mut world.net, 0, heard);
    world.fail_over(SECOND);
    let sent_sdp = |world: &World| -> Vec<bool> {
        world.node.media_updates.iter().map(|update| update.progress.is_some()).collect()
    };
    assert_eq!(sent_sdp(&world), [true, false], "of the side that is known");
    assert_eq!(
        [MediaSide::A, MediaSide::B].map(|side| protection(&world, side)),
        before,
        "before anybody has answered"
    );
    world.run_for(SECOND * 2);
    assert_eq!([MediaSide::A, MediaSide::B].map(|side| protection(&world, side)), before, "{}", world.trace());
    for who in [ALICE, BOB] {
        assert_eq!(keys(&world, who).0, "RTP/SAVP");
    }
    end(world);
}

#[test]
fn restored_call_derives_the_same_keys_as_the_original() {
    let run = |restores| {
        let mut world = call(partners("required", "optional"), ALICE_SAVP, &[BOB_AVP]);
        world.node.restores = restores;
        world.run_for(SECOND * 58);
        reinvite(&mut world, ALICE, BOB_SAVP);
        world.run_for(SECOND * 58);
        reinvite(&mut world, BOB, BOB_AVP);
        assert_eq!(world.node.restored > 0, restores);
        world.node.media_updates.clone()
    };
    assert_eq!(run(true), run(false));
}

#[test]
fn the_transferee_keeps_our_key_and_the_new_party_gets_its_own() {
    let mut world = World::new(
        3,
        NetworkFaults::default(),
        with_media(ALICE_SAVP),
        vec![with_media(BOB_SAVP), with_media(BOB_SAVP)],
    );
    world.node.view = transfers_with("srtp = \"required\"");
    world.call("442071230000");
    world.run_for(SECOND * 2);
    let former = [keys(&world, ALICE).1, keys(&world, BOB).1];
    world.act(BOB, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(SECOND * 3);
    assert!(world.agents[ALICE].is_talking() && world.agents[CAROL].is_talking(), "{}", world.trace());
    let alices = keys(&world, ALICE).1;
    let carols = keys(&world, CAROL).1;
    assert_eq!(former[0], alices, "some phones fail to apply a new key");
    assert!(carols.iter().all(|key| !former[1].contains(key) && !alices.contains(key)));
    assert_eq!(protection(&world, MediaSide::A), sealed(&alices[0], &format!("{ALICE_KEY}|2^20|1:4")));
    assert_eq!(protection(&world, MediaSide::B), sealed(&carols[0], BOB_KEY));
    end(world);
}

#[test]
fn keys_are_sent_only_over_tls_if_clear_keys_is_off() {
    let call = |egress: &str, alice, bob| {
        let mut world =
            World::new(3, NetworkFaults::default(), with_media(alice), vec![with_media(bob), with_media(PLAIN)]);
        world.node.view = partners("off", egress);
        world.node.settings.clear_keys = false;
        world.call("442071230000");
        world.run_for(SECOND * 2);
        world
    };
    let world = call("optional", PLAIN, PLAIN);
    assert_eq!(keys(&world, BOB), ("RTP/AVP".to_owned(), Vec::new()), "{}", world.trace());
    end(world);
    let world = call("required", PLAIN, BOB_SAVP);
    assert!(world.agents[BOB].seen.sdp.is_none(), "the next carrier is asked\n{}", world.trace());
    assert_eq!(world.agents[ALICE].seen.finals, [200]);
    end(world);
    let mut world = call("off", ALICE_SAVP, PLAIN);
    assert_eq!(world.agents[ALICE].seen.finals, [488], "{}", world.trace());
    assert!(world.agents[BOB].seen.sdp.is_none(), "nobody was offered a key");
    world.run_for(SECOND * 60);
    world.assert_settled();
}

#[test]
fn callee_that_rejects_plain_rtp_gets_no_key_in_cleartext() {
    let mut world = World::new(3, NetworkFaults::default(), with_media(PLAIN), vec![AgentScript::refuses(488)]);
    world.node.view = partners("off", "optional");
    world.node.settings.clear_keys = false;
    world.call("33123456789");
    world.run_for(SECOND * 60);
    assert_eq!(keys(&world, BOB), ("RTP/AVP".to_owned(), Vec::new()), "{}", world.trace());
    assert_eq!(world.agents[ALICE].seen.finals, [488]);
    world.assert_settled();
}

#[test]
fn each_phones_answer_is_checked_against_its_own_offer() {
    let responds = |after, code| vec![testkit::agent::ScriptedFinalResponse { after, code, fork: 0 }];
    // The first is offered encryption alone once it has refused the choice.
    let strict = AgentScript { answers: responds(SECOND / 10, 488), ..with_media(PLAIN) };
    let plain = AgentScript { answers: responds(SECOND, 200), ..with_media(PLAIN) };
    let line = "[[user]]\nname = \"bob\"\naccount = \"acme\"\npassword = \"x\"\nsrtp = \"optional\"\n\
                [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"user:bob\"\n";
    let mut world = World::new(3, NetworkFaults::default(), with_media(PLAIN), vec![strict, plain]);
    world.node.view = view(&format!("{PARTNER_TABLES}\n{line}"));
    world.node.policy.contacts = world.agents[1..].iter().map(|phone| phone.address).collect();
    world.call("442071230000");
    world.run_for(SECOND * 3);
    assert_eq!([BOB, CAROL].map(|who| keys(&world, who).0), ["RTP/SAVP", "RTP/AVP"], "{}", world.trace());
    assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
    assert!(world.agents[CAROL].is_talking());
    assert_eq!(protection(&world, MediaSide::B), MediaEncryption::Clear);
    end_by(world, CAROL);
}

#[test]
fn each_transfer_targets_answer_is_checked_against_its_own_offer() {
    let responds = |after, code| vec![testkit::agent::ScriptedFinalResponse { after, code, fork: 0 }];
    let strict = AgentScript { answers: responds(SECOND / 10, 488), ..with_media(PLAIN) };
    let plain = AgentScript { answers: responds(SECOND, 200), ..with_media(PLAIN) };
    let partner = |name: &str, last: u8| {
        format!(
            "[[trunk]]\nname = \"{name}\"\naccount = \"acme\"\nrefer = \"follow\"\n[trunk.ingress]\nfrom = [\"192.0.2.{last}/32\"]\n\
             plan = \"all\"\ncaller_policy = \"pass\"\n[trunk.egress]\ngateways = [ {{ address = \"192.0.2.{last}:5060\" }} ]\n"
        )
    };
    let line = "[[plan]]\nname = \"all\"\norder = \"priority\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [\"two\"]\n\
                [[user]]\nname = \"carol\"\naccount = \"acme\"\npassword = \"x\"\nsrtp = \"optional\"\n\
                [[number]]\nnumber = \"+4930123456\"\naccount = \"acme\"\nto = \"user:carol\"\n";
    let account = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\n";
    let mut world = World::new(3, NetworkFaults::default(), with_media(PLAIN), vec![with_media(PLAIN), strict, plain]);
    world.node.view = view(&[account, &partner("one", 1), &partner("two", 2), line].concat());
    world.node.policy.contacts = world.agents[CAROL..].iter().map(|phone| phone.address).collect();
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world.act(BOB, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(SECOND * 4);
    assert!(world.agents[ALICE].is_talking() && world.agents[CAROL + 1].is_talking(), "{}", world.trace());
    assert_eq!(protection(&world, MediaSide::B), MediaEncryption::Clear);
    end_by(world, CAROL + 1);
}

/// The usual partners with these lines in their rows, where the media bypasses us.
fn bypassing(more: &str) -> View {
    let row = |name: &str| format!("name = \"{name}\"\n");
    let bypasses =
        |tables: String, name| tables.replace(&row(name), &format!("{}media = \"bypass\"\n{more}", row(name)));
    view(&["ingress", "egress"].into_iter().fold(PARTNER_TABLES.to_owned(), bypasses))
}

#[test]
fn a_new_key_reaches_the_other_party_where_the_media_bypasses_us() {
    let mut world = call(bypassing("srtp = \"optional\"\n"), ALICE_SAVP, &[BOB_SAVP]);
    assert!(String::from_utf8_lossy(sent_sdp(&world, BOB).body()).contains(ALICE_KEY), "{}", world.trace());
    reinvite(&mut world, ALICE, BOB_SAVP);
    assert!(String::from_utf8_lossy(sent_sdp(&world, BOB).body()).contains(BOB_KEY), "{}", world.trace());
    end(world);
}

#[test]
fn optional_key_is_omitted_from_cleartext_signalling() {
    let mut world = World::new(3, NetworkFaults::default(), with_media(ALICE_AVP), vec![with_media(PLAIN)]);
    world.node.view = bypassing("srtp = \"optional\"\n");
    world.node.settings.clear_keys = false;
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert_eq!(world.agents[ALICE].seen.finals, [200], "{}", world.trace());
    assert_eq!(keys(&world, BOB), ("RTP/AVP".to_owned(), Vec::new()), "{}", world.trace());
    // A refresh is answered with the previous SDP.
    reinvite(&mut world, BOB, PLAIN);
    assert_eq!(keys(&world, BOB), ("RTP/AVP".to_owned(), Vec::new()), "{}", world.trace());
    end(world);
}

#[test]
fn undecryptable_media_ends_any_call_but_an_emergency_call() {
    let sos = "\n[[screen]]\nname = \"sos\"\nemergency = [ { number = \"112\", trunks = [\"egress\"] } ]\n";
    for (number, goes_on) in [("442071230000", false), ("112", true)] {
        let mut world = World::new(3, NetworkFaults::default(), with_media(ALICE_SAVP), vec![with_media(PLAIN)]);
        world.node.view = view(&format!(
            "{}{sos}",
            PARTNER_TABLES.replace("name = \"ingress\"\n", "name = \"ingress\"\nsrtp = \"required\"\n")
        ));
        world.call(number);
        world.run_for(SECOND * 2);
        world.node.input(world.now, &mut world.net, 0, call::Input::MediaUnreadable(MediaSide::A));
        world.run_for(SECOND);
        assert_eq!(world.agents[BOB].is_talking(), goes_on, "{}", world.trace());
        if goes_on {
            end(world);
        } else {
            world.run_for(SECOND * 60);
            let row = world.node.rows.last().expect("closed");
            assert_eq!(&*row.reason, "media cannot be decrypted");
            world.assert_settled();
        }
    }
}

#[test]
fn bypass_call_is_rejected_if_its_key_would_pass_in_cleartext() {
    let mut world = World::new(
        3,
        NetworkFaults::default(),
        with_media(ALICE_SAVP),
        vec![with_media(BOB_SAVP), with_media(BOB_SAVP)],
    );
    world.node.view = bypassing("");
    world.node.settings.clear_keys = false;
    world.call("442071230000");
    world.run_for(SECOND * 60);
    assert_eq!(world.agents[ALICE].seen.finals, [488], "{}", world.trace());
    assert!(world.agents[BOB].seen.sdp.is_none() && world.agents[CAROL].seen.sdp.is_none());
    world.assert_settled();
}
