//! Calls that are refused, given up, or carried by the second trunk.

use std::time::{Duration, Instant};

use tests::datagram::{DatagramSocket, request};
use tests::tables::{CALLER, GATEWAY, PORT, SECOND_GATEWAY, Tables};
use tests::{Agent, Cdr, Lab, Node, Sipp, timing};

/// A host that no table names.
const STRANGER: u8 = 40;

/// The final record of the only call of this node.
#[track_caller]
fn only_call(node: &Node<'_>) -> Cdr {
    node.wait_cdrs(1).into_iter().find(|row| row.last).expect("one is final")
}

#[test]
fn busy_is_reported_to_the_caller_and_ends_the_call() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let callee = Sipp::new(&lab, GATEWAY, "callee_refuses").set("answer", "486 Busy Here").serve(1);
    Sipp::new(&lab, CALLER, "caller_refused").set("code", "486").call(&node.sip(), "441234").done();
    callee.done();
    let row = only_call(&node);
    assert!(!row.is_answered() && row.sip_code == Some(486) && row.egress_trunk == "alpha", "{row:#?}");
    node.wait_idle();
}

#[test]
fn cancel_from_the_caller_reaches_the_callee() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let callee = Sipp::new(&lab, GATEWAY, "callee_cancelled").serve(1);
    Sipp::new(&lab, CALLER, "caller_cancels").call(&node.sip(), "441234").done();
    callee.done();
    let row = only_call(&node);
    assert!(!row.is_answered() && row.sip_code == Some(487) && row.ended_by == "caller", "{row:#?}");
    node.wait_idle();
}

#[test]
fn refused_call_fails_over_to_the_second_trunk() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let first = Sipp::new(&lab, GATEWAY, "callee_refuses").set("answer", "503 Service Unavailable").serve(1);
    let second = Sipp::new(&lab, SECOND_GATEWAY, "callee").set("ring", "50").serve(1);
    Sipp::new(&lab, CALLER, "caller").args(&["-d", "200"]).call(&node.sip(), "441234").done();
    first.done();
    second.done();
    let rows = node.wait_cdrs(1);
    assert_eq!(rows.len(), 2, "one row an attempt: {rows:#?}");
    let failed = rows.iter().find(|row| !row.last).expect("the first attempt is not final");
    assert!(failed.egress_trunk == "alpha" && failed.sip_code == Some(503) && failed.attempt == 1, "{failed:#?}");
    let carried = rows.iter().find(|row| row.last).expect("one is final");
    assert!(carried.egress_trunk == "beta" && carried.is_answered() && carried.attempt == 2, "{carried:#?}");
    assert_eq!(failed.call_id, carried.call_id);
}

#[test]
fn a_silent_gateway_is_skipped() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let first = Sipp::new(&lab, GATEWAY, "callee_silent").set("silence", "20000").serve(1);
    let second = Sipp::new(&lab, SECOND_GATEWAY, "callee").set("ring", "50").serve(1);
    Sipp::new(&lab, CALLER, "caller").args(&["-d", "200"]).call(&node.sip(), "441234").done();
    second.done();
    drop(first);
    let row = only_call(&node);
    assert!(row.egress_trunk == "beta" && row.is_answered(), "{row:#?}");
}

#[test]
fn when_all_attempts_fail_the_caller_gets_one_response() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let first = Sipp::new(&lab, GATEWAY, "callee_refuses").set("answer", "503 Service Unavailable").serve(1);
    let second =
        Sipp::new(&lab, SECOND_GATEWAY, "callee_refuses").set("answer", "480 Temporarily Unavailable").serve(1);
    Sipp::new(&lab, CALLER, "caller_refused").set("code", "480").call(&node.sip(), "441234").done();
    first.done();
    second.done();
    let rows = node.wait_cdrs(1);
    assert_eq!(rows.len(), 2, "{rows:#?}");
    assert!(rows.iter().all(|row| !row.is_answered()), "{rows:#?}");
}

#[test]
fn a_number_that_rings_too_long_is_given_up() {
    let lab = Lab::shared();
    let number = "[[number]]\nnumber = \"+442079460000\"\naccount = \"acme\"\nto = \"trunk:alpha\"\nring_seconds = 2";
    let node = Node::start(&lab, &Tables::usual(&lab).with(number));
    let callee = Sipp::new(&lab, GATEWAY, "callee_cancelled").serve(1);
    let caller = Sipp::new(&lab, CALLER, "caller_refused").set("code", "480");
    caller.call(&node.sip(), "+442079460000").done();
    callee.done();
    let row = only_call(&node);
    assert!(!row.is_answered() && row.ended_by == "switch", "{row:#?}");
}

#[test]
fn unknown_source_is_refused_and_counted() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let stranger = DatagramSocket::bind(&lab, STRANGER, PORT);
    let invite = request("INVITE", &node.sip(), stranger.address(), "stranger");
    stranger.send(&node.sip(), invite.as_bytes());
    let answer = stranger.receive_start("SIP/2.0 403", Duration::from_secs(5));
    assert!(answer.is_some(), "no 403 for an unknown source");
    node.wait_metric("tandem_sip_rejected_total", "", |count| count >= 1.0);
    assert!(node.cdrs().is_empty(), "a stranger's INVITE is no call");
}

#[test]
fn a_silent_carrier_delays_only_its_first_callers() {
    const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
    /// `timeout_seconds` of the usual trunks.
    const TRUNK_TIMEOUT: Duration = Duration::from_secs(2);
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    // It accepts messages and never responds.
    let _silent = DatagramSocket::bind(&lab, GATEWAY, PORT);
    let (pbx, _second) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, SECOND_GATEWAY, PORT));
    let sip = node.sip();
    let first = pbx.settle((0..3).map(|_| pbx.call(&sip, "441234")).collect(), WAIT_TIMEOUT).answered;
    assert_eq!(first.len(), 3, "the second carrier takes them");
    for _ in 0..4 {
        let began = Instant::now();
        pbx.dial(&sip, "441234", WAIT_TIMEOUT).expect("the second carrier takes it");
        timing::within("a call past the silent carrier", began.elapsed(), TRUNK_TIMEOUT / 2);
    }
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));
    let rows = node.wait_cdrs(7);
    let waited = rows
        .iter()
        .filter(|row| row.last && row.pdd_ms.is_some_and(|pdd| u128::from(pdd) >= TRUNK_TIMEOUT.as_millis()));
    assert_eq!(waited.count(), 3, "their records say how long they waited: {rows:#?}");
}
