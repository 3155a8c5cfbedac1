//! A disk or a process that stands still for a while costs no call its BYE, and bills no extra time.

use std::time::{Duration, Instant};

use tests::disk::FaultyDisk;
use tests::node::finals;
use tests::process::{sleep_until, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node, Tool};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Long enough for the node to treat the packets in its sockets as stale.
const PROCESS_STALL: Duration = Duration::from_secs(2);

#[test]
fn stalled_disk_delays_no_call_and_closes_admission_until_it_recovers() {
    if !tests::has(Tool::Mount) {
        return;
    }
    let lab = Lab::shared();
    let Some(disk) = FaultyDisk::mount(&lab.path("data"), &lab.path("disk")) else {
        tests::prerequisites::skip("loop devices (losetup)");
        return;
    };
    let node = Node::start(&lab, &Tables::usual(&lab));
    let pbx = Agent::bind(&lab, CALLER, PORT);
    let _gateway = Agent::bind(&lab, GATEWAY, PORT);
    let sip = node.sip();
    let began = Instant::now();
    let call = pbx.dial(&sip, "441234", WAIT_TIMEOUT).expect("answered");

    let stall = disk.stall();
    assert_eq!(pbx.ask(&call, "BYE", &sip).map(|(code, _)| code), Some(200));
    let talked = began.elapsed();
    wait_until("it takes no calls", WAIT_TIMEOUT, || !node.is_ready());
    assert_eq!(node.metric("tandem_cdr_storing", ""), 0.0);
    assert_eq!(pbx.dial(&sip, "441234", WAIT_TIMEOUT), Err(503));
    drop(stall);

    wait_until("it takes calls again", WAIT_TIMEOUT, || node.is_ready());
    let rows = node.wait_cdrs(1);
    let billed = Duration::from_millis(finals(&rows)[call.as_str()].duration_ms.expect("answered"));
    assert!(billed <= talked, "{billed:?} of {talked:?}");
}

#[test]
fn bye_that_waited_for_a_stalled_process_is_not_dropped() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &Tables::usual(&lab));
    let pbx = Agent::bind(&lab, CALLER, PORT);
    let gateway = Agent::bind(&lab, GATEWAY, PORT);
    let call = pbx.dial(&node.sip(), "441234", WAIT_TIMEOUT).expect("answered");

    node.signal("STOP");
    pbx.hang_up_once(&call, &node.sip());
    sleep_until(Instant::now() + PROCESS_STALL);
    node.signal("CONT");

    assert!(gateway.talks(0, WAIT_TIMEOUT), "{}", node.log());
    assert_eq!(finals(&node.wait_cdrs(1))[call.as_str()].ended_by, "caller");
}
