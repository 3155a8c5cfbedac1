//! A browser calls a telephone, and is called by one: Chromium with the page of `examples/browser`, and baresip.

use std::time::Duration;

use tests::browser::{share_of, tone};
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Baresip, Browser, Lab, Node, Page, Tool, node};

const BROWSER: u8 = 40;
const NUMBER: &str = "+442071230001";
const TELEPHONE: &str = "+447700900123";
const PORT: u16 = 8443;
/// What the browser's microphone hears, and what the telephone says, in hertz.
const PITCHES: [f64; 2] = [440.0, 1_000.0];

/// A node that browsers reach, with the lines of the manual: another address, and a certificate for it.
fn start(lab: &Lab) -> Node<'_> {
    let address = lab.host(node::HOST);
    let folder = lab.path("certs");
    let (status, said) =
        node::run(&["cluster", "certs", "--out", &folder.to_string_lossy(), &format!("one={address}")]);
    assert_eq!(status, Some(0), "{said}");
    let page = Page::read("partners/browsers.md");
    let lines = page.blocks("Configure the node").concat().replace("192.0.2.11", &address.to_string());
    let lines = lines.replace("/etc/tandem/sip", &folder.join("one").display().to_string());
    let (sip, tls) = lines.split_once("[sip.tls]").expect("the page has both");
    let tables = Tables::usual(lab).with(&page.blocks("Configure the user").concat());
    Node::start_with_sip(lab, &tables, sip.trim_start_matches("[sip]\n"), &format!("[sip.tls]{tls}"))
}

fn browser(lab: &Lab) -> Browser {
    let server = format!("wss://{}:{PORT}", lab.host(node::HOST));
    let browser = Browser::start(lab, BROWSER, &server, "carol", PITCHES[0]);
    browser.register("carol-secret");
    browser.wait_state("Registered");
    browser
}

fn telephone(lab: &Lab, host: u8) -> Baresip {
    let telephone = Baresip::start(lab, host, TELEPHONE, 1);
    telephone.says(&tone(PITCHES[1], 60));
    telephone
}

/// Each hears the pitch of the other.
#[track_caller]
fn assert_both_hear(browser: &Browser, telephone: &Baresip) {
    browser.wait_pitch(PITCHES[1]);
    // A busy machine leaves gaps in what the microphone hears; other sounds have a tenth of this.
    wait_until("the telephone hears the browser", Duration::from_secs(40), || {
        share_of(PITCHES[0], &telephone.last_heard(2)) > 0.5
    });
}

#[test]
fn it_calls_a_telephone_and_each_hears_the_other() {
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
fn it_is_called_by_a_telephone_and_each_hears_the_other() {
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
fn a_call_without_keys_ends_and_says_why() {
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
    for (number, (whose, found, into, reason)) in spoilt.into_iter().enumerate() {
        browser.spoil(whose, found, into);
        browser.dial(TELEPHONE);
        let rows = node.wait_cdrs(number + 1);
        let told: Vec<_> = rows.iter().filter(|row| row.last).map(|row| row.reason.as_str()).collect();
        assert!(told.contains(&reason), "{reason}: {rows:#?}");
        browser.wait_state(reason);
    }
    node.wait_idle();
}

#[test]
fn it_is_told_why_it_cannot_register_or_call() {
    if !tests::has(Tool::Chromium) {
        return;
    }
    let lab = Lab::shared();
    let node = start(&lab);
    let server = format!("wss://{}:{PORT}", lab.host(node::HOST));
    let browser = Browser::start(&lab, BROWSER, &server, "carol", PITCHES[0]);
    browser.register("a guess");
    browser.wait_state("Not registered: ");
    browser.register("carol-secret");
    browser.wait_state("Registered");
    // Nobody answers at either carrier.
    browser.dial(TELEPHONE);
    browser.wait_state("408");
    node.wait_idle();
}
