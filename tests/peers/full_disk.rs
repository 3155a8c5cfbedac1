//! A node with a full disk accepts no call whose CDR it could not store, and never charges for more than the talk time.

use std::time::{Duration, Instant};

use tests::node::finals;
use tests::process::{sleep_until, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node, Tool, Volume};

/// Three times the space that a node and its tables need.
const SIZE_MB: u32 = 256;
const CALLS: usize = 8;
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long unended calls continue after the node is asked to stop.
const DRAIN_SECONDS: u32 = 1;
/// The disk stays full for so long after the node was started again.
const DISK_FULL_TIME: Duration = Duration::from_secs(3);

/// The disk fills up under calls; some end then, the others with the node, which is started again before there is room.
#[track_caller]
fn survives(end: impl Fn(&mut Node<'_>)) {
    if !tests::has(Tool::Mount) {
        return;
    }
    let lab = Lab::shared();
    let volume = Volume::mount(&lab.path("data"), SIZE_MB);
    let mut node = Node::start_draining(&lab, &Tables::usual(&lab), DRAIN_SECONDS);
    let (pbx, _gateway) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let (sip, began) = (node.sip(), Instant::now());
    let calls = pbx.settle((0..CALLS).map(|_| pbx.call(&sip, "441234")).collect(), WAIT_TIMEOUT).answered;
    assert_eq!(calls.len(), CALLS);

    volume.fill();
    wait_until("it says that it takes no calls", WAIT_TIMEOUT, || !node.is_ready());
    for _ in 0..CALLS {
        assert_eq!(pbx.dial(&sip, "441234", WAIT_TIMEOUT), Err(503), "the disk is almost full");
    }
    let (over, up) = calls.split_at(CALLS / 2);
    for call in over {
        assert_eq!(pbx.ask(call, "BYE", &sip).map(|(code, _)| code), Some(200));
    }
    let talked = began.elapsed();
    // The row of a call is closed with its last figures, a moment behind the answer to its BYE.
    let live = |calls: &serde_json::Value| calls["calls"].as_array().map_or(0, Vec::len);
    wait_until("those that have ended are closed", WAIT_TIMEOUT, || live(&node.json(&["calls"])) == up.len());
    end(&mut node);
    let ended = began.elapsed();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            sleep_until(Instant::now() + DISK_FULL_TIME);
            volume.clear();
        });
        node.restart_as_a_service();
    });

    let rows = node.wait_cdrs(CALLS);
    let finals = finals(&rows);
    for (calls, most, by) in [(over, talked, "caller"), (up, ended, "switch")] {
        for call in calls {
            let row = finals[call.as_str()];
            let charged = Duration::from_millis(row.duration_ms.expect("it was answered"));
            assert!(charged <= most && row.ended_by == by, "at most {most:?}: {row:#?}\n{}", node.log());
        }
    }
    wait_until("it has seen that there is room again", WAIT_TIMEOUT, || node.is_ready());
    let call = pbx.dial(&sip, "441234", WAIT_TIMEOUT).expect("it takes calls");
    assert_eq!(pbx.ask(&call, "BYE", &sip).map(|(code, _)| code), Some(200));
    node.wait_cdrs(CALLS + 1);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn node_with_a_full_disk_refuses_calls_and_does_not_overcharge_when_stopped() {
    survives(|node| {
        node.terminate();
        let status = node.wait_end();
        assert!(status.success(), "{status}: {}", node.log());
    });
}

#[test]
fn node_with_a_full_disk_refuses_calls_and_does_not_overcharge_when_killed() {
    survives(|node| node.kill());
}

#[test]
fn a_node_whose_disk_is_full_still_takes_emergency_calls() {
    if !tests::has(Tool::Mount) {
        return;
    }
    let lab = Lab::shared();
    let volume = Volume::mount(&lab.path("data"), SIZE_MB);
    let tables =
        Tables::usual(&lab).with("[[screen]]\nname = 'sos'\nemergency = [{ number = '112', trunks = ['alpha'] }]");
    let node = Node::start_draining(&lab, &tables, DRAIN_SECONDS);
    let (pbx, _gateway) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    volume.fill();
    wait_until("it says that it takes no calls", WAIT_TIMEOUT, || !node.is_ready());
    assert_eq!(pbx.dial(&node.sip(), "442071230112", WAIT_TIMEOUT), Err(503));
    let call = pbx.dial(&node.sip(), "112", WAIT_TIMEOUT).expect("answered");
    assert_eq!(pbx.ask(&call, "BYE", &node.sip()).map(|(code, _)| code), Some(200));
    volume.clear();
}
