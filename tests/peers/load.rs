//! 200 CPS without a lost call.

use std::time::Duration;

use tests::node::finals;
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Lab, Node, Sipp};

/// Calls per second.
const CPS: usize = 200;

/// Carries [`CPS`] CPS for `seconds`: no failure, no retransmission by SIPp, and one final CDR per call.
#[track_caller]
fn carry(seconds: usize) {
    let calls = CPS * seconds;
    let lab = Lab::alone();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let limit = Duration::from_secs(30 + 2 * seconds as u64);
    let callee = Sipp::new(&lab, GATEWAY, "callee_load").load(calls, CPS).limit(limit).serve(calls);
    let caller = Sipp::new(&lab, CALLER, "caller").args(&["-d", "500"]).load(calls, CPS).limit(limit);
    let caller = caller.call(&node.sip(), "441234").done();
    callee.done();
    assert_eq!(caller.statistic("SuccessfulCall(C)"), calls as u64);
    assert_eq!(caller.statistic("FailedCall(C)"), 0);
    let rows = node.wait_cdrs(calls);
    let finals = finals(&rows);
    for call in caller.logged().iter().filter_map(|line| line.strip_prefix("ANSWERED ")) {
        let row = finals.get(call).unwrap_or_else(|| panic!("no record of {call}"));
        assert!(row.is_answered() && row.ended_by == "caller", "{row:#?}");
    }
    node.wait_idle();
    node.stop();
}

#[test]
#[ignore = "a load test"]
fn no_call_is_lost_in_ten_seconds_at_200_cps() {
    carry(10);
}

/// `make test-long SUITE=peers`: the acceptance test of a release build.
#[test]
#[ignore = "takes a minute and wants a release build"]
fn no_call_is_lost_in_sixty_seconds_at_200_cps() {
    carry(60);
}
