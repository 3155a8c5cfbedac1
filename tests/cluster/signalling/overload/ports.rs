//! Ordinary calls use up a node's media ports.

use std::time::Duration;

use tests::datagram::{DatagramSocket, media_address, request};
use tests::tables::{CALLER, GATEWAY, PORT};
use tests::{Agent, Lab, Node};

use super::Trial;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn an_emergency_call_gets_the_reserved_media_ports() {
    let lab = Lab::shared();
    // Ports for 100 calls, of which 1% is reserved.
    let node = Node::start_with_ports(&lab, &Trial::tables(&lab), 400);
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let (sip, mut answered, mut rejected) = (node.sip(), 0, 0);
    // One at a time, so that no backlog starts overload control.
    for _ in 0..105 {
        let offered = pbx.settle(vec![pbx.call_on_hold(&sip, "4420123456")], WAIT_TIMEOUT);
        answered += offered.answered.len();
        rejected += offered.refused.values().sum::<usize>();
    }
    assert_eq!((answered, rejected), (99, 6), "{}", node.log());

    let (caller, service) = (DatagramSocket::bind(&lab, CALLER, 0), DatagramSocket::bind(&lab, GATEWAY + 2, PORT));
    let ip = caller.address().ip();
    let sdp = format!("v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\nm=audio 40000 RTP/AVP 0\r\n");
    let body = format!("Content-Type: application/sdp\r\nContent-Length: {}\r\n\r\n{sdp}", sdp.len());
    let invite = request("INVITE", &sip, caller.address(), "emergency").replace("441234@", "112@");
    caller.send(&sip, invite.replace("Content-Length: 0\r\n\r\n", &body).as_bytes());
    let offer = service.receive_start("INVITE ", WAIT_TIMEOUT).expect("the emergency call is routed");
    assert!(media_address(&offer).is_some_and(|relay| (20_000..20_400).contains(&relay.port())), "{offer}");
}
