//! Ordinary calls use up a node's media ports.

use std::time::Duration;

use load::Options;
use tests::datagram::{Datagrams, media_address, request};
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT};
use tests::{Lab, Node};

use super::{Generator, Trial};

const LIMIT: Duration = Duration::from_secs(20);

#[test]
fn an_emergency_call_gets_the_reserved_media_ports() {
    let lab = Lab::shared();
    // Ports for 100 calls, of which 1% is reserved.
    let trial = Trial { lab: &lab, node: Node::start_with_ports(&lab, &Trial::tables(&lab), 400) };
    let options = trial.options((CALLER, GATEWAY), 15.0, LIMIT);
    let calls = Generator::start(Options { calls: Some(105), hold: 3 * LIMIT, ..options }, load::run);
    let counts = || {
        let now = calls.progress.snapshot();
        (now.answered, now.failed)
    };
    wait_until("all calls to be answered or rejected", LIMIT, || counts().0 + counts().1 == 105);
    assert_eq!(counts(), (99, 6));

    let (caller, service) = (Datagrams::bind(&lab, CALLER, 0), Datagrams::bind(&lab, GATEWAY + 2, PORT));
    let (node, ip) = (trial.node.sip(), caller.address().ip());
    let sdp = format!("v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\nm=audio 40000 RTP/AVP 0\r\n");
    let body = format!("Content-Type: application/sdp\r\nContent-Length: {}\r\n\r\n{sdp}", sdp.len());
    let invite = request("INVITE", &node, caller.address(), "emergency").replace("441234@", "112@");
    caller.send(&node, invite.replace("Content-Length: 0\r\n\r\n", &body).as_bytes());
    let offer = service.receive_start("INVITE ", LIMIT).expect("the emergency call is routed");
    assert!(media_address(&offer).is_some_and(|relay| (20_000..20_400).contains(&relay.port())), "{offer}");
    trial.node.hang_up_all();
    calls.stop();
}
