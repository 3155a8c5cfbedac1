//! A node's log never contains called numbers or secrets.

use std::net::UdpSocket;
use std::time::Duration;

use serde_json::Value;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node, Sipp};

/// Called, answered.
const ANSWERED: &str = "447700900981";
/// Called, busy.
const BUSY: &str = "447700900982";
/// The number that an unknown source calls.
const REFUSED: &str = "447700900983";
/// In a message that is none.
const BROKEN: &str = "447700900984";
/// Called, and up when the node dies.
const ORPHANED: &str = "447700900985";
/// Of a PBX that is not registered.
const ABSENT: &str = "+442079460987";
/// The secrets that must not be logged.
const SECRETS: [&str; 2] = ["s3cret-of-branch", "guess-of-nobody"];

/// A host that no table names.
const STRANGER: u8 = 40;
const SIP_TIMEOUT: Duration = Duration::from_secs(20);

fn tables(lab: &Lab) -> Tables {
    let trunk = format!(
        "[[trunk]]\nname = \"branch\"\naccount = \"acme\"\n[trunk.ingress]\nusername = \"branch\"\npassword = \"{}\"\n\
         registers = true\nplan = \"retail\"\ncaller_policy = \"pass\"",
        SECRETS[0]
    );
    let number = format!("[[number]]\nnumber = \"{ABSENT}\"\naccount = \"acme\"\nto = \"trunk:branch\"");
    Tables::usual(lab).with(&trunk).with(&number)
}

/// Calls and registers in every way that may be worth a line.
fn misbehave(lab: &Lab, node: &Node<'_>) {
    let callee = Sipp::new(lab, GATEWAY, "callee").set("ring", "50").serve(1);
    Sipp::new(lab, CALLER, "caller").args(&["-d", "100"]).call(&node.sip(), ANSWERED).done();
    callee.done();
    let busy = Sipp::new(lab, GATEWAY, "callee_refuses").set("answer", "486 Busy Here").serve(1);
    Sipp::new(lab, CALLER, "caller_refused").set("code", "486").call(&node.sip(), BUSY).done();
    busy.done();
    Sipp::new(lab, CALLER, "caller_refused").set("code", "480").call(&node.sip(), ABSENT).done();
    Sipp::new(lab, STRANGER, "caller_refused").set("code", "401").call(&node.sip(), REFUSED).done();
    let pbx = Sipp::new(lab, GATEWAY, "pbx_registers_wrongly").set("user", "branch").set("password", SECRETS[1]);
    pbx.set("expires", "300").set("final", "403").call(&node.sip(), "branch").done();
    let socket = UdpSocket::bind((lab.host(CALLER), 0)).expect("a port");
    let broken = format!(
        "INVITE sip:{BROKEN}@x SIP/2.0\r\nVia: SIP/2.0/UDP x;branch=z9hG4bKx\r\nFrom: <sip:{BROKEN}@x>;tag=x\r\n\r\n"
    );
    socket.send_to(broken.as_bytes(), node.sip()).expect("sent");
    node.wait_metric("tandem_sip_rejected_total", "", |count| count >= 1.0);
}

/// Forbidden text in a node's output, with its context.
fn found(log: &str) -> Vec<String> {
    let numbers = [ANSWERED, BUSY, REFUSED, BROKEN, ORPHANED, &ABSENT[1..]];
    let lines = log.lines().filter(|line| numbers.iter().chain(&SECRETS).any(|never| line.contains(never)));
    lines.map(str::to_owned).collect()
}

#[test]
fn no_number_and_no_secret_is_logged() {
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &tables(&lab));
    misbehave(&lab, &node);
    let (caller, callee) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    caller.dial(&node.sip(), ORPHANED, SIP_TIMEOUT).expect("answered");
    assert!(callee.talks(1, SIP_TIMEOUT));
    let first = node.log();
    node.kill();
    node.restart_with(&["--log", "json"]);
    // An unanswered BYE would be retransmitted to the next peers at these addresses.
    assert!(caller.talks(0, SIP_TIMEOUT) && callee.talks(0, SIP_TIMEOUT));
    drop((caller, callee));
    node.wait_cdrs(4);
    misbehave(&lab, &node);
    let second = node.log();
    assert!(first.lines().count() > 3, "it says nothing at all: {first}");
    assert_eq!(found(&first), [""; 0]);
    assert_eq!(found(&second), [""; 0]);
    // The second process has written behind the first.
    let lines = second.lines().filter(|line| line.starts_with('{'));
    let lines: Vec<Value> =
        lines.map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))).collect();
    assert!(lines.iter().all(|line| line["timestamp"].is_string() && line["level"].is_string()), "{lines:?}");
    let reports_orphans = |line: &Value| line["fields"]["orphans"].as_u64() == Some(1);
    assert!(lines.iter().any(reports_orphans), "the call that was up is spoken of, without its number: {second}");
}
