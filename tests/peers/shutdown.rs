//! Shutdown of a standalone node with calls. No other node can take them, so it waits for them until a deadline.

use std::time::{Duration, Instant};

use tests::process::wait_until;
use tests::sipp::RunningSipp;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node, Sipp, timing};

/// The target for clearing the remaining calls.
const CLEARING_TARGET: Duration = Duration::from_secs(8);

/// A call that is up and that its parties end after `talk`, or never.
fn connected(lab: &Lab, node: &Node<'_>, talk: Option<&str>) -> (RunningSipp, RunningSipp) {
    let callee = Sipp::new(lab, GATEWAY, "callee").set("ring", "0").serve(1);
    let caller = match talk {
        Some(talk) => Sipp::new(lab, CALLER, "caller").args(&["-d", talk]),
        None => Sipp::new(lab, CALLER, "caller_hung_up"),
    };
    let caller = caller.call(&node.sip(), "441234");
    wait_until("the call is up", Duration::from_secs(10), || node.metric("tandem_calls_active", "ingress") == 1.0);
    (caller, callee)
}

#[test]
fn a_node_alone_waits_for_its_calls_and_takes_no_new_ones() {
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &Tables::usual(&lab));
    let (caller, callee) = connected(&lab, &node, Some("4000"));
    node.terminate();
    wait_until("it says that it ends", Duration::from_secs(3), || {
        node.metric("tandem_calls_active", "ingress") == 1.0 && !is_ready(&node)
    });
    let other =
        Sipp::new(&lab, CALLER, "caller_refused").port(5063).set("code", "503").call(&node.sip(), "441234").done();
    assert!(other.received("SIP/2.0 503")[0].contains("Retry-After: "), "{:#?}", other.received("SIP/2.0 503"));
    caller.done();
    callee.done();
    let ended = Instant::now();
    assert!(node.wait_end().success());
    timing::within("the exit after the last call", ended.elapsed(), CLEARING_TARGET);
    let rows = node.cdrs();
    let row = rows.iter().find(|row| row.last && row.is_answered()).expect("a record");
    assert_eq!(row.ended_by, "caller", "{row:#?}");
}

#[test]
fn at_the_deadline_the_calls_that_are_left_are_hung_up() {
    let lab = Lab::shared();
    let mut node = Node::start_draining(&lab, &Tables::usual(&lab), 3);
    let (caller, callee) = connected(&lab, &node, None);
    let signalled = Instant::now();
    node.terminate();
    assert!(node.wait_end().success());
    let took = signalled.elapsed();
    assert!(took > Duration::from_secs(3), "{took:?}");
    timing::within("the exit at the deadline", took, Duration::from_secs(3) + CLEARING_TARGET);
    caller.done();
    callee.done();
    let rows = node.cdrs();
    let row = rows.iter().find(|row| row.last).expect("a record");
    assert_eq!((row.ended_by.as_str(), row.reason.as_str()), ("switch", "shutdown"), "{row:#?}");
}

#[test]
fn stopping_node_accepts_an_emergency_call_and_waits_for_it_past_the_deadline() {
    let lab = Lab::shared();
    let tables =
        Tables::usual(&lab).with("[[screen]]\nname = 'sos'\nemergency = [{ number = '112', trunks = ['alpha'] }]");
    let mut node = Node::start_draining(&lab, &tables, 0);
    let [pbx, carrier] = [CALLER, GATEWAY].map(|host| Agent::bind(&lab, host, PORT));
    pbx.dial(&node.sip(), "112", CLEARING_TARGET).expect("answered");
    node.terminate();
    wait_until("the deadline has passed", CLEARING_TARGET, || node.log().contains("waiting for an emergency call"));
    assert_eq!(pbx.dial(&node.sip(), "441234", CLEARING_TARGET), Err(503));
    pbx.dial(&node.sip(), "112", CLEARING_TARGET).expect("answered while stopping");
    assert!(carrier.talks(2, CLEARING_TARGET) && pbx.hang_up_all(CLEARING_TARGET));
    assert!(node.wait_end().success());
}

#[test]
fn second_signal_stops_the_node_immediately() {
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &Tables::usual(&lab));
    let (caller, callee) = connected(&lab, &node, None);
    node.terminate();
    wait_until("it waits", Duration::from_secs(3), || !is_ready(&node));
    let signalled = Instant::now();
    node.terminate();
    assert!(node.wait_end().success());
    timing::within("the exit after a second signal", signalled.elapsed(), CLEARING_TARGET);
    caller.done();
    callee.done();
}

fn is_ready(node: &Node<'_>) -> bool {
    ureq::get(format!("{}/readyz", node.url())).call().is_ok()
}
