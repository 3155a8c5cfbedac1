//! A browser calls a telephone, and is called by one: Chromium with the page of `examples/browser`, and baresip.

use std::sync::mpsc;
use std::time::Duration;

use tests::browser::{share_of, tone};
use tests::datagram::{DatagramSocket, media_address, parse, rtp};
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Baresip, Browser, Lab, Node, Page, Tool, node};

const BROWSER: u8 = 40;
const NUMBER: &str = "+442071230001";
const TELEPHONE: &str = "+447700900123";
const PORT: u16 = 8443;
/// The pitches of the browser's microphone input and of the phone's audio, in hertz.
const TONES_HZ: [f64; 2] = [440.0, 1_000.0];

/// A node that browsers reach, with the lines of the manual: another address, and a certificate for it.
fn start(lab: &Lab) -> Node<'_> {
    let address = lab.host(node::HOST);
    let folder = lab.path("certs");
    let (status, output) =
        node::run(&["cluster", "certs", "--out", &folder.to_string_lossy(), &format!("one={address}")]);
    assert_eq!(status, Some(0), "{output}");
    let page = Page::read("partners/browsers.md");
    let lines = page.blocks("Configure the node").concat().replace("192.0.2.11", &address.to_string());
    let lines = lines.replace("/etc/tandem/sip", &folder.join("one").display().to_string());
    let (sip, tls) = lines.split_once("[sip.tls]").expect("the page has both");
    // Every node of a test listens on UDP already.
    let sip = sip.lines().filter(|line| !line.starts_with("udp") && *line != "[sip]").collect::<Vec<_>>().join("\n");
    let tables = Tables::usual(lab).with(&page.blocks("Configure the user").concat());
    Node::start_with_sip(lab, &tables, &sip, &format!("[sip.tls]{tls}"))
}

fn browser(lab: &Lab) -> Browser {
    let server = format!("wss://{}:{PORT}", lab.host(node::HOST));
    let browser = Browser::start(lab, BROWSER, &server, "carol", TONES_HZ[0]);
    browser.register("carol-secret");
    browser.wait_state("Registered");
    browser
}

fn telephone(lab: &Lab, host: u8) -> Baresip {
    let telephone = Baresip::start(lab, host, TELEPHONE, 1);
    telephone.set_audio(&tone(TONES_HZ[1], 60));
    telephone
}

/// Each hears the pitch of the other.
#[track_caller]
fn assert_both_hear(browser: &Browser, telephone: &Baresip) {
    browser.wait_pitch(TONES_HZ[1]);
    // A busy machine causes gaps in the microphone's audio; other sounds reach a tenth of this.
    wait_until("the telephone hears the browser", Duration::from_secs(40), || {
        share_of(TONES_HZ[0], &telephone.last_heard(2)) > 0.5
    });
}

#[test]
fn browser_calls_a_phone_with_two_way_audio() {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let lab = Lab::shared();
    let node = start(&lab);
    let telephone = telephone(&lab, GATEWAY);
    let browser = browser(&lab);
    browser.dial("+44 7700 900123");
    browser.wait_state("Connected");
    assert_both_hear(&browser, &telephone);
    browser.click("hangup");
    let rows = node.wait_cdrs(1);
    assert!(rows[0].is_answered() && rows[0].ended_by == "caller", "{rows:#?}");
    node.wait_idle();
}

#[test]
fn phone_calls_a_browser_with_two_way_audio() {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let lab = Lab::shared();
    let node = start(&lab);
    let mut telephone = telephone(&lab, CALLER);
    let browser = browser(&lab);
    telephone.dial(NUMBER, &node.sip());
    browser.click("answer");
    browser.wait_state("Connected");
    assert_both_hear(&browser, &telephone);
    telephone.hang_up();
    browser.wait_state("The call has ended");
    let rows = node.wait_cdrs(1);
    assert!(rows[0].is_answered() && rows[0].ended_by == "caller", "{rows:#?}");
    node.wait_idle();
}

#[test]
fn browser_plays_early_media_and_takes_the_answer_of_another_fork() {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let lab = Lab::shared();
    let node = start(&lab);
    let (carrier, audio) = (DatagramSocket::bind(&lab, GATEWAY, 5060), DatagramSocket::bind(&lab, GATEWAY, 6000));
    let browser = browser(&lab);
    browser.dial(TELEPHONE);
    let invite = carrier.receive_start("INVITE", Duration::from_secs(40)).expect("the carrier is called");
    // Formats that browsers reject are offered next to PCMU.
    let respond = |status: &str, tag: &str, ptime: u8| {
        let host = lab.host(GATEWAY);
        let sdp = format!(
            "v=0\r\no=- 1 1 IN IP4 {host}\r\ns=-\r\nc=IN IP4 {host}\r\nt=0 0\r\nm=audio 6000 RTP/AVP 0 2 80\r\n\
             a=rtpmap:80 telephone-event/8000\r\na=fmtp:99 x\r\na=ptime:{ptime}\r\n"
        );
        let response = parse(invite.as_bytes()).response(&format!("{status}\r\nContact: <sip:{host}>"), tag, &sdp);
        carrier.send(&node.sip(), response.as_bytes());
    };
    let relay = media_address(&invite).expect("an offer").to_string();
    // A square wave of 1,000 Hz, until `_playing` is dropped.
    let (_playing, stopped) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        let began = std::time::Instant::now();
        for sequence in 0..u16::MAX {
            let mut packet = rtp(sequence, 7, 0);
            packet[12..]
                .iter_mut()
                .zip([0xa0, 0xa0, 0xa0, 0xa0, 0x20, 0x20, 0x20, 0x20].iter().cycle())
                .for_each(|(byte, sample)| *byte = *sample);
            audio.send(&relay, &packet);
            let pause = (Duration::from_millis(20) * u32::from(sequence)).saturating_sub(began.elapsed());
            if stopped.recv_timeout(pause) == Err(mpsc::RecvTimeoutError::Disconnected) {
                return;
            }
        }
    });
    respond("183 Session Progress", "announcement", 20);
    browser.wait_pitch(TONES_HZ[1]);
    assert_eq!(browser.state(), "Calling");
    respond("200 OK", "person", 40);
    browser.wait_state("Connected");
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_call_without_keys_ends_and_reports_why() {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let lab = Lab::shared();
    let node = start(&lab);
    let _telephone = telephone(&lab, GATEWAY);
    let browser = browser(&lab);
    let spoilt = [
        ("ours", "(a=fingerprint:sha-256) ..:..:..:..", "$1 00:00:00:00", "another certificate than in the SDP"),
        ("theirs", "(a=ice-pwd:)....", "$1wron", "ICE checks with another password"),
        ("theirs", "a=setup:passive", "a=setup:active", "no DTLS handshake"),
    ];
    for (number, (side, found, into, reason)) in spoilt.into_iter().enumerate() {
        browser.spoil(side, found, into);
        browser.dial(TELEPHONE);
        let rows = node.wait_cdrs(number + 1);
        let reported: Vec<_> = rows.iter().filter(|row| row.last).map(|row| row.reason.as_str()).collect();
        assert!(reported.contains(&reason), "{reason}: {rows:#?}");
        browser.wait_state(reason);
    }
    node.wait_idle();
}

#[test]
fn browser_gets_the_reason_why_it_cannot_register_or_call() {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let lab = Lab::shared();
    let node = start(&lab);
    let server = format!("wss://{}:{PORT}", lab.host(node::HOST));
    let browser = Browser::start(&lab, BROWSER, &server, "carol", TONES_HZ[0]);
    browser.register("a guess");
    browser.wait_state("Not registered: ");
    browser.register("carol-secret");
    browser.wait_state("Registered");
    // Neither carrier answers.
    browser.dial(TELEPHONE);
    browser.wait_state("408");
    node.wait_idle();
}
