//! Encrypted audio with third-party user agents over TLS, and the effect of mandatory encryption.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use primitives::clock::Wall;
use serde_json::json;
use srtp::{IndexSnapshot, Keys, MAX_TRAILER_BYTES, Protector, Suite, Unprotector};
use tests::capture::tshark;
use tests::datagram::rtp;
use tests::pjsua::{self, ALICE, ALICE_NUMBER, BOB, BOB_NUMBER, CALLEE_SEED, CALLER_SEED};
use tests::process::{Process, wait_until};
use tests::sipp::RunningSipp;
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::timing::eventually;
use tests::{Baresip, Lab, Node, Sipp, Telephone, Tool, audio};

use crate::certificates::{CUSTOMER, Certificates, start, tls};
use crate::media::{CALL_TIMEOUT, MediaEndpoint, assert_silent, connect, end};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of an RTP packet of 20 ms: its header, and PCMU.
const RTP_PACKET_BYTES: usize = 12 + 160;
/// The same with the tag of AES_CM_128_HMAC_SHA1_80.
const SRTP_PACKET_BYTES: usize = RTP_PACKET_BYTES + 10;
/// The caller's SRTP key: the example of RFC 4568 §9.1.
const KEY: &str = "inline:d0RmdmcmVCspeEc3QGZiNWpVLFJhQX1cfHAwJSoj";

/// Two SIP users, configured with the policies `srtp` and `other`.
fn lines(srtp: &str, other: &str) -> Tables {
    let line = |name: &str, number: &str, srtp: &str| {
        format!(
            "[[user]]\nname = \"{name}\"\naccount = \"acme\"\npassword = \"{name}-secret\"\ncaller = \"{number}\"\nsrtp = \"{srtp}\"\n\n\
             [[number]]\nnumber = \"{number}\"\naccount = \"acme\"\nto = \"user:{name}\""
        )
    };
    Tables::default()
        .account("acme", "retail")
        .with("[[plan]]\nname = \"retail\"\norder = \"priority\"")
        .with(&line("alice", ALICE_NUMBER, srtp))
        .with(&line("bob", BOB_NUMBER, other))
}

/// A capture of the loopback traffic from or to a test's phones, until dropped.
struct Wire {
    process: Process,
    file: PathBuf,
}

impl Wire {
    #[track_caller]
    fn tap(lab: &Lab) -> Self {
        let file = lab.path("wire.pcap");
        let filter = format!("udp and (host {} or host {})", lab.host(ALICE), lab.host(BOB));
        let mut command = Command::new("tshark");
        command.args(["-n", "-q", "-i", "lo", "-f", &filter, "-w"]).arg(&file);
        let process = Process::start(&mut command, lab.dir(), "tshark");
        wait_until("tshark captures", WAIT_TIMEOUT, || process.output().contains("Capturing on") && file.exists());
        Self { process, file }
    }

    /// The packets of audio that a phone has sent or got.
    #[track_caller]
    fn audio(&self, lab: &Lab, phone: u8) -> Vec<Vec<u8>> {
        // Its first call has port 4000, the second the next even one; in between are reports.
        let filter = format!("ip.addr == {} && udp.port in {{4000, 4002}}", lab.host(phone));
        let byte = |digits: &[u8]| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
        let packet =
            |hex: &String| hex.as_bytes().chunks(2).map(byte).collect::<Option<Vec<u8>>>().expect("hexadecimal");
        tshark(&self.file, &filter, &["udp.payload"]).iter().map(|fields| packet(&fields[0])).collect()
    }
}

#[test]
fn no_cleartext_audio_appears_on_an_encrypted_leg() {
    if !tests::has(Tool::Wire) {
        return;
    }
    let lab = Lab::shared();
    Certificates::make(&lab);
    let node = start(&lab, &lines("required", "off"));
    let mut wire = Wire::tap(&lab);
    let seen = pjsua::play(&lab, Some(&node), "talk", &["--encrypted", "alice", "--tls", &tls(&lab)]);
    assert_eq!(seen.get("error"), None, "{seen}\n{}", node.log());
    wire.process.stop(WAIT_TIMEOUT);
    for (caller, callee) in [("alice", "bob"), ("bob", "alice")] {
        pjsua::assert_heard(&lab, &format!("heard-by-{callee}-called-by-{caller}"), CALLER_SEED, 4);
        pjsua::assert_heard(&lab, &format!("heard-by-{caller}-calling-{callee}"), CALLEE_SEED, 4);
    }
    assert_eq!(node.metric("tandem_keys_readable_total", ""), 0.0, "its keys went over TLS");
    let [sealed, plain] = [ALICE, BOB].map(|phone| wire.audio(&lab, phone));
    // Two calls of five seconds, both ways.
    assert!(sealed.len() > 800 && plain.len() > 800, "{} and {} packets", sealed.len(), plain.len());
    assert!(
        plain.iter().all(|packet| packet.len() == RTP_PACKET_BYTES)
            && sealed.iter().all(|packet| packet.len() == SRTP_PACKET_BYTES)
    );
    let sent: HashSet<&[u8]> = plain.iter().map(|packet| &packet[12..]).collect();
    assert!(sealed.iter().all(|packet| !sent.contains(&packet[12..RTP_PACKET_BYTES])), "a packet went in the clear");
    node.wait_idle();
}

#[test]
fn a_call_between_encrypted_phones_is_held_and_comes_back() {
    let lab = Lab::shared();
    Certificates::make(&lab);
    let node = start(&lab, &lines("required", "optional"));
    let seen = pjsua::play(&lab, Some(&node), "hold", &["--encrypted", "alice,bob", "--tls", &tls(&lab)]);
    assert_eq!(seen.get("error"), None, "{seen}\n{}", node.log());
    assert_eq!(seen["packets_while_held"][1], json!(0), "{seen}");
    for phase in ["before", "after"] {
        pjsua::assert_heard(&lab, &format!("bob-{phase}"), CALLER_SEED, 1);
        pjsua::assert_heard(&lab, &format!("alice-{phase}"), CALLEE_SEED, 1);
    }
    node.wait_idle();
}

/// A node with a customer and a carrier over TLS, each of which takes encrypted audio alone.
fn between_trunks(lab: &Lab) -> Node<'_> {
    let trunk = |name: &str, more: &str| {
        format!("[[trunk]]\nname = \"{name}\"\naccount = \"acme\"\nmedia = \"relay\"\nsrtp = \"required\"\n{more}")
    };
    let customer =
        format!("[trunk.ingress]\ncertificate = \"{CUSTOMER}\"\nplan = \"retail\"\ncaller_policy = \"pass\"");
    let carrier =
        format!("[trunk.egress]\ngateways = [ {{ address = \"{}:5061\", transport = \"tls\" }} ]", lab.host(GATEWAY));
    let tables = Tables::default().account("acme", "retail").plan("retail", &["alpha"]);
    start(lab, &tables.with(&trunk("pbx", &customer)).with(&trunk("alpha", &carrier)))
}

/// A customer calls a carrier. Each uses its own encryption and receives the other's audio, sample by sample.
#[track_caller]
fn trunks_talk([customers, carriers]: [&str; 2]) {
    let lab = Lab::shared();
    let certificates = Certificates::make(&lab);
    let node = between_trunks(&lab);
    let start = |host, number, seed, encryption, partner| {
        Baresip::start_encrypted(&lab, host, number, seed, encryption, Some(&certificates.both(partner)))
    };
    let mut callee = start(GATEWAY, "441234", 21, carriers, "callee");
    let mut caller = start(CALLER, "442071230000", 11, customers, "caller");
    caller.dial("441234", &format!("{};transport=tls", tls(&lab)));
    let hears = |agent: &mut Baresip, seed| {
        // Three seconds, two bytes a sample.
        if !agent.is_talking() || agent.heard() < 48_000 {
            return false;
        }
        let found = agent.compare(seed, 3);
        found.samples > 2 * audio::SAMPLE_RATE && found.exact >= 0.9
    };
    let up = eventually(2 * WAIT_TIMEOUT, || hears(&mut caller, 21) && hears(&mut callee, 11));
    assert!(up, "{}\n{}\n{}", caller.account(), callee.account(), node.log());
    caller.hang_up();
    node.wait_idle();
}

#[test]
fn trunks_talk_encrypted_over_tls() {
    trunks_talk(["srtp-mand", "srtp-mand"]);
}

/// Debian's baresip has a certificate of RSA. Called with keys it answers by that, and is called once more.
#[test]
fn trunks_negotiate_dtls_srtp_as_caller_and_as_callee() {
    trunks_talk(["dtls_srtp", "dtls_srtp"]);
}

#[test]
fn pjsua_negotiates_dtls_srtp_as_caller_and_as_callee() {
    if !tests::has(Tool::Pjsua) {
        return;
    }
    let lab = Lab::shared();
    Certificates::make(&lab);
    let node = between_trunks(&lab);
    // It continues only with a peer that also uses `sips:`.
    let target = format!("sips:441234@{}", tls(&lab));
    let called = Telephone::start_over_tls(&lab, GATEWAY, "441234", 21, "callee", None);
    let caller = Telephone::start_over_tls(&lab, CALLER, "442071230000", 11, "caller", Some(&target));
    for (phone, seed) in [(&called, 11), (&caller, 21)] {
        let spoken: Vec<i16> = audio::long_speech(seed, 120).into_iter().map(audio::through_pcmu).collect();
        let is_heard = || {
            // At first it drops what has waited for the keys. Of what is decrypted wrongly nothing is as it was spoken.
            let heard = phone.heard();
            let found = audio::compare(&spoken, &heard[heard.len().saturating_sub(3 * audio::SAMPLE_RATE)..]);
            found.samples > 2 * audio::SAMPLE_RATE && found.exact >= 0.9
        };
        assert!(eventually(2 * WAIT_TIMEOUT, is_heard), "{}\n{}", phone.account(), node.log());
    }
    node.hang_up_all();
    node.wait_idle();
}

#[test]
fn a_handshake_that_never_starts_ends_the_call_and_the_cdr_shows_it() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let callee = Sipp::new(&lab, GATEWAY, "callee").set("ring", "0").serve(1);
    let caller = Sipp::new(&lab, CALLER, "caller_shaken").call(&node.sip(), "441234");
    let rows = node.wait_cdrs(1);
    assert_eq!((&*rows[0].ended_by, &*rows[0].reason), ("switch", "no DTLS handshake"), "{}", node.log());
    caller.done();
    callee.done();
    node.wait_idle();
}

/// A node, and a trunk that may call it with encrypted media alone; what that is sent is plain.
fn guarded(lab: &Lab) -> Node<'_> {
    let caller = format!(
        "[[trunk]]\nname = \"pbx\"\naccount = \"acme\"\nmedia = \"relay\"\nsrtp = \"required\"\n\
         [trunk.ingress]\nfrom = [\"{}/32\"]\nplan = \"retail\"\ncaller_policy = \"pass\"",
        lab.host(CALLER)
    );
    let tables = Tables::default().account("acme", "retail").plan("retail", &["alpha"]);
    Node::start(lab, &tables.with(&caller).egress("alpha", lab.host(GATEWAY), "udp"))
}

/// A call from there whose caller has offered [`KEY`].
fn call(lab: &Lab, node: &Node<'_>) -> (MediaEndpoint, MediaEndpoint, RunningSipp, RunningSipp) {
    let callee = Sipp::new(lab, GATEWAY, "callee").set("ring", "0");
    connect(lab, node, Sipp::new(lab, CALLER, "caller_keyed").set("key", KEY), callee)
}

fn keys(text: &str) -> Keys {
    Keys::from_sdes(Suite::AesCm128HmacSha1_80, text).expect("a key")
}

fn seal(protector: &mut Protector, packet: &[u8]) -> Vec<u8> {
    let mut sealed = packet.to_vec();
    sealed.resize(RTP_PACKET_BYTES + MAX_TRAILER_BYTES, 0);
    let length = protector.seal_rtp(&mut sealed, RTP_PACKET_BYTES).expect("it is sealed");
    sealed.truncate(length);
    sealed
}

#[test]
fn no_plain_packet_comes_or_goes_where_encryption_is_required() {
    let lab = Lab::shared();
    let node = guarded(&lab);
    let (a, b, caller, callee) = call(&lab, &node);
    let messages = caller.messages();
    let reported = messages.lines().rev().find_map(|line| line.strip_prefix("a=crypto:1 AES_CM_128_HMAC_SHA1_80 "));
    let reported = reported.filter(|reported| *reported != KEY).expect("the answer has a key of its own");
    let mut protector = Protector::new(&keys(KEY));
    let mut unprotector = Unprotector::new(&keys(reported), &IndexSnapshot::default(), Wall(0));

    assert_silent(&a, &b, 100);
    for sequence in 200..220 {
        let packet = rtp(sequence, a.ssrc, 7);
        a.socket.send(&a.relay, &seal(&mut protector, &packet));
        let heard = b.socket.receive(CALL_TIMEOUT).unwrap_or_else(|| panic!("packet {sequence} did not arrive"));
        assert_eq!(heard[12..], packet[12..]);
    }
    assert_silent(&a, &b, 300);
    for sequence in 400..420 {
        let sent = b.send(sequence);
        let mut heard = a.socket.receive(CALL_TIMEOUT).unwrap_or_else(|| panic!("packet {sequence} did not arrive"));
        assert!(
            heard.len() == SRTP_PACKET_BYTES && heard[12..RTP_PACKET_BYTES] != sent[12..],
            "a packet went in the clear"
        );
        assert_eq!(unprotector.open_rtp(&mut heard), Ok(RTP_PACKET_BYTES));
        assert_eq!(heard[12..RTP_PACKET_BYTES], sent[12..]);
    }
    end(&node, caller, callee);
}

#[test]
fn a_call_of_which_nothing_can_be_decrypted_ends_and_its_cdr_shows_it() {
    let lab = Lab::shared();
    let node = guarded(&lab);
    let (a, b, caller, callee) = call(&lab, &node);
    let mut protector = Protector::new(&keys(&KEY.replace("0Rmd", "AAAA")));
    let mut sequence = 0;
    wait_until("the call has ended", Duration::from_secs(30), || {
        for _ in 0..5 {
            sequence += 1;
            a.socket.send(&a.relay, &seal(&mut protector, &rtp(sequence, a.ssrc, 7)));
            b.send(sequence);
        }
        !node.cdrs().is_empty()
    });
    let rows = node.wait_cdrs(1);
    assert_eq!((&*rows[0].ended_by, &*rows[0].reason), ("switch", "media cannot be decrypted"), "{}", node.log());
    // The customer has no TLS, so an eavesdropper on its signalling could decrypt the audio.
    node.wait_metric("tandem_keys_readable_total", "", |count| count > 0.0);
    assert!(node.log().contains("SRTP keys are sent without TLS"), "{}", node.log());
    let names_party = |line: &str| line.contains("call: failed to decrypt a party's audio") && line.contains("pbx");
    assert!(node.log().lines().any(names_party), "{}", node.log());
    assert!(node.metric("tandem_rtp_dropped_total", "reason=\"forged\"") > 0.0);
    caller.done();
    callee.done();
    node.wait_idle();
}
