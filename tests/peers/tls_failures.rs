//! Peers with which TLS cannot be negotiated. Each gets the reason where possible, and is logged and counted.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tests::process::{Process, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, SECOND_GATEWAY, Tables};
use tests::{Baresip, Lab, Node, Sipp};

use crate::certificates::{self, CUSTOMER, Certificates, tls};

const THIRD_GATEWAY: u8 = 22;
/// Longer than a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// A year that is over.
const PAST_YEAR: i32 = 2020;
const FUTURE_YEAR: i32 = 2999;
/// A fatal alert of TLS: `handshake_failure` (RFC 8446 §6.2).
const TLS_FAILURE_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];

/// Waits until a line of the log has a peer and why nothing comes of it, and a metric has counted that.
#[track_caller]
fn assert_reported(node: &Node<'_>, peer: IpAddr, why: &str, reason: &str) {
    let peer = peer.to_string();
    let names = |line: &str| line.split(|c: char| c != '.' && !c.is_ascii_digit()).any(|word| word == peer);
    let is_its = |line: &str| line.contains(why) && names(line);
    wait_until(&format!("the log says of {peer}: {why}"), HANDSHAKE_TIMEOUT, || node.log().lines().any(is_its));
    node.wait_metric("tandem_sip_rejected_total", &format!("reason=\"{reason}\""), |count| count >= 1.0);
}

#[test]
fn a_peer_with_the_wrong_protocol_or_none_gets_a_reason_and_is_logged() {
    let lab = Lab::shared();
    Certificates::make(&lab);
    let node = certificates::start(&lab, &Tables::usual(&lab));
    let plain = "OPTIONS sip:a@b SIP/2.0\r\nVia: SIP/2.0/TCP b;branch=z9hG4bK1\r\nFrom: <sip:b@b>;tag=1\r\nTo: <sip:a@b>\r\n\
                 Call-ID: 1\r\nCSeq: 1 OPTIONS\r\nContent-Length: 0\r\n\r\n";
    let hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
    for (address, output, answer, why, reason) in [
        (tls(&lab), plain.as_bytes(), &b"SIP/2.0 400 TLS"[..], "plain text to a TLS port", "plain_on_tls"),
        (node.sip(), &hello[..], &TLS_FAILURE_ALERT[..], "started TLS on a plain-text port", "tls_on_plain"),
        (tls(&lab), &hello[..3], &b""[..], "timed out", "tls_handshake"),
    ] {
        let mut peer = TcpStream::connect(&address).expect("somebody listens");
        peer.set_read_timeout(Some(HANDSHAKE_TIMEOUT)).expect("a timeout");
        peer.write_all(output).expect("written");
        let mut heard = Vec::new();
        peer.read_to_end(&mut heard).expect("it is answered, and the connection closed");
        assert!(heard.starts_with(answer), "{why}: {}", String::from_utf8_lossy(&heard));
        assert_reported(&node, peer.local_addr().expect("bound").ip(), why, reason);
    }
}

/// A gateway whose certificate is this one.
fn gateway(lab: &Lab, host: u8, certificate: &Path) -> Process {
    let mut command = Command::new("openssl");
    command.args(["s_server", "-www", "-accept", &format!("{}:{PORT}", lab.host(host))]);
    command.arg("-cert").arg(certificate).arg("-key").arg(certificate);
    let process = Process::start(&mut command, lab.dir(), &format!("gateway-{host}"));
    wait_until("the gateway listens", HANDSHAKE_TIMEOUT, || process.output().contains("ACCEPT"));
    process
}

#[test]
fn no_call_goes_to_a_gateway_that_fails_tls_verification() {
    let lab = Lab::shared();
    let authority = Certificates::make(&lab);
    let host = |number| lab.host(number).to_string();
    let _gateways = [
        gateway(&lab, GATEWAY, &authority.sign("expired", &host(GATEWAY), PAST_YEAR)),
        gateway(&lab, SECOND_GATEWAY, &authority.sign("misnamed", "sip.other.test", FUTURE_YEAR)),
        gateway(
            &lab,
            THIRD_GATEWAY,
            &Certificates::of(&lab, "other-ca").sign("foreign", &host(THIRD_GATEWAY), FUTURE_YEAR),
        ),
    ];
    let trunks = [("expired", GATEWAY), ("misnamed", SECOND_GATEWAY), ("foreign", THIRD_GATEWAY)];
    let tables = Tables::default().account("acme", "retail").ingress("pbx", lab.host(CALLER), "");
    let tables = trunks.iter().fold(tables, |tables, (name, gateway)| tables.egress(name, lab.host(*gateway), "tls"));
    let node = certificates::start(&lab, &tables.plan("retail", &trunks.map(|(name, _)| name)));
    Sipp::new(&lab, CALLER, "caller_refused").set("code", "503").call(&node.sip(), "441234").done();
    let causes = [
        (GATEWAY, "TLS certificate expired or not yet valid"),
        (SECOND_GATEWAY, "TLS certificate is for another name"),
        (THIRD_GATEWAY, "TLS certificate not trusted"),
    ];
    let rows = node.wait_cdrs(1);
    assert_eq!(rows.len(), 3, "{rows:#?}");
    for (gateway, cause) in causes {
        assert_reported(&node, lab.host(gateway), cause, "tls_handshake");
        assert!(rows.iter().any(|row| row.reason == cause), "{cause}: {rows:#?}");
    }
    node.wait_idle();
}

#[test]
fn a_customer_with_an_expired_certificate_is_unidentified() {
    let lab = Lab::shared();
    let authority = Certificates::make(&lab);
    let trunk = format!(
        "[[trunk]]\nname = \"customer\"\naccount = \"acme\"\n[trunk.ingress]\ncertificate = \"{CUSTOMER}\"\nplan = \"retail\"\n\
         caller_policy = \"pass\""
    );
    let node = certificates::start(&lab, &Tables::usual(&lab).with(&trunk));
    let certificate = authority.sign("ended", CUSTOMER, PAST_YEAR);
    // Do not use the address of a peer that is identified by address.
    let host = THIRD_GATEWAY;
    let mut customer = Baresip::start_encrypted(&lab, host, "442071230000", 11, "srtp-mand", Some(&certificate));
    customer.dial("441234", &format!("{};transport=tls", tls(&lab)));
    wait_until("it is refused", HANDSHAKE_TIMEOUT, || customer.count_events("CALL_CLOSED", "403") == 1);
    wait_until("the log says why", HANDSHAKE_TIMEOUT, || {
        let log = node.log();
        log.lines().any(|line| line.contains("ignored a client certificate") && line.contains("Expired"))
    });
    node.wait_metric("tandem_sip_rejected_total", "reason=\"certificate\"", |count| count >= 1.0);
    // The authorities of partners end when they will.
    let ends = |file: &str| node.metric("tandem_certificate_expiry_timestamp_seconds", file) > 0.0;
    assert!(ends("/node.pem") && !ends("/ca.pem"));
}

#[test]
fn phone_without_a_supported_cipher_suite_is_logged_with_the_suites_that_it_needs() {
    let lab = Lab::shared();
    Certificates::make(&lab);
    let node = certificates::start(&lab, &Tables::usual(&lab));
    let mut phone = std::process::Command::new("openssl");
    phone.args(["s_client", "-tls1_2", "-cipher", "ECDHE-ECDSA-AES256-SHA:AES256-SHA256", "-connect", &tls(&lab)]);
    assert!(!phone.stdin(std::process::Stdio::null()).output().expect("openssl runs").status.success());
    let advice = "TLS 1.2 with ECDHE and AES-GCM or ChaCha20";
    wait_until("the log names the supported suites", HANDSHAKE_TIMEOUT, || node.log().contains(advice));
}
