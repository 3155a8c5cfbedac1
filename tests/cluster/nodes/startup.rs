//! Requests that reach a node while it starts.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tests::datagram::{DatagramSocket, request};
use tests::tables::{CALLER, GATEWAY, Tables};
use tests::{Lab, Node};

const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn datagrams_that_were_queued_during_startup_are_discarded() {
    let lab = Lab::shared();
    let tables = Tables::default()
        .account("acme", "retail")
        .egress("alpha", lab.host(GATEWAY), "udp")
        .plan("retail", &["alpha"]);
    let mut node = Node::start(&lab, &tables);
    let (peer, sip, is_ready) = (DatagramSocket::bind(&lab, CALLER, 0), node.sip(), AtomicBool::new(false));
    node.kill();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let began = Instant::now();
            while !is_ready.load(Relaxed) && began.elapsed() < STARTUP_TIMEOUT {
                peer.send(&sip, request("INVITE", &sip, peer.address(), "early").as_bytes());
                std::thread::sleep(Duration::from_millis(2));
            }
        });
        node.restart();
        is_ready.store(true, Relaxed);
    });
    assert!(node.metric("tandem_sip_rejected_total", "reason=\"stalled\"") > 0.0, "{}", node.log());
}
