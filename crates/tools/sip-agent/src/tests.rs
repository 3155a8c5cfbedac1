//! Agents against each other and against a bare socket.

use std::net::UdpSocket;
use std::time::Duration;

use crate::transport::frame_length;
use crate::{Connection, DialogId, DialogState, Endpoint, Flow, Message, Script, UserAgent};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Responds to every call with one status, and counts the calls.
struct Callee(u16, usize);

impl Script for Callee {
    fn on_call(&mut self, endpoint: &mut Endpoint, id: DialogId, _: &Message) {
        self.1 += 1;
        endpoint.respond(id, self.0, "");
    }
}

fn endpoint() -> Endpoint {
    Endpoint::bind(([127, 0, 0, 1], 0).into(), "test").unwrap()
}

/// An agent, a socket that is connected to it, and the agent's flow to that socket.
fn pair(status: u16) -> (UserAgent<Callee>, UdpSocket, Flow) {
    let (endpoint, socket) = (endpoint(), UdpSocket::bind("127.0.0.1:0").unwrap());
    socket.connect(endpoint.sockets.address()).unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let flow = Flow::udp(socket.local_addr().unwrap());
    (UserAgent::start(endpoint, Callee(status, 0)), socket, flow)
}

/// The next message that contains `part`.
fn receive(socket: &UdpSocket, part: &str) -> Message {
    let mut buffer = [0; 2048];
    let mut messages = std::iter::repeat_with(|| {
        socket.recv(&mut buffer).map(|length| Message::parse(&buffer[..length])).unwrap().unwrap()
    });
    messages.find(|message| message.text.contains(part)).unwrap()
}

#[test]
fn call_over_tcp_is_answered_and_ended() {
    // The TCP port with the number of a free UDP port may be in use.
    let listening = std::iter::repeat_with(endpoint).find_map(|mut it| it.sockets.listen().ok().map(|()| it)).unwrap();
    let (address, mut calling) = (listening.sockets.address(), endpoint());
    let flow = calling.sockets.add(Connection::tcp(address.ip(), address).unwrap());
    let id = calling.call("1", "2", flow, "v=0\r\n");
    let (caller, _callee) = (UserAgent::start(calling, ()), UserAgent::start(listening, Callee(200, 0)));
    assert!(caller.wait(WAIT_TIMEOUT, |endpoint, ()| endpoint[id].state == DialogState::Confirmed));
    for (method, code) in [("INVITE", 488), ("INFO", 200), ("BYE", 200), ("INFO", 481)] {
        caller.with(|endpoint, ()| endpoint.request(id, method, "", ""));
        assert_eq!(caller.final_response(id, WAIT_TIMEOUT).unwrap().code, Some(code), "{method}");
    }
}

#[test]
fn invite_is_retransmitted_and_every_answer_is_acknowledged() {
    let (agent, socket, flow) = pair(200);
    agent.with(|endpoint, _| endpoint.call("1", "2", flow, ""));
    let invite = receive(&socket, "INVITE");
    assert_eq!(receive(&socket, "INVITE").text, invite.text);
    for tag in ["first", "first", "fork"] {
        socket.send(invite.response("200 OK", tag, "").as_bytes()).unwrap();
        assert_eq!(receive(&socket, "1 ACK").to_tag.as_deref(), Some(tag));
    }
    assert_eq!(receive(&socket, "2 BYE").to_tag.as_deref(), Some("fork"));
}

#[test]
fn retransmitted_invite_is_one_call_and_its_final_response_is_retransmitted() {
    let (agent, socket, _) = pair(180);
    let invite = "INVITE sip:b SIP/2.0\r\nv: SIP/2.0/UDP a;branch=z9hG4bK1\r\nf: <sip:a>;tag=1\r\nt: <sip:b>\r\ni: c\r\n\
                  CSeq: 1 INVITE\r\n\r\n";
    for (method, status) in [("INVITE", "SIP/2.0 180"), ("INVITE", "SIP/2.0 180"), ("CANCEL", "SIP/2.0 200")] {
        socket.send(invite.replace("INVITE", method).as_bytes()).unwrap();
        receive(&socket, status);
    }
    assert_eq!(receive(&socket, "SIP/2.0 487").text, receive(&socket, "SIP/2.0 487").text);
    assert_eq!(agent.with(|_, callee| callee.1), 1);
}

#[test]
fn two_challenges_are_answered_and_the_third_is_final() {
    let (agent, socket, flow) = pair(200);
    let id = agent.with(|endpoint, _| endpoint.open_registration("alice", "example.com", "secret", flow));
    agent.with(|endpoint, _| endpoint.request(id, "REGISTER", "", ""));
    for (nonce, expected) in ["1 REGISTER", "nonce=\"0\"", "nonce=\"1\""].into_iter().enumerate() {
        let head = format!("401 Unauthorized\r\nWWW-Authenticate: Digest realm=\"r\", nonce=\"{nonce}\"");
        socket.send(receive(&socket, expected).response(&head, "t", "").as_bytes()).unwrap();
    }
    assert_eq!(agent.final_response(id, WAIT_TIMEOUT).unwrap().cseq, 3);
}

#[test]
#[should_panic(expected = "the SIP agent has failed")]
fn malformed_message_fails_the_test() {
    let (agent, socket, _) = pair(200);
    socket.send(b"SIP/2.0 OK\r\n\r\n").unwrap();
    agent.wait(WAIT_TIMEOUT, |_, _| false);
}

#[test]
fn stream_is_framed_by_content_length() {
    let text = b"SIP/2.0 200 OK\r\nContent-Length: 3\r\n\r\nabcSIP/2.0";
    assert_eq!(frame_length(text), Some(text.len() - 7));
    assert_eq!(frame_length(&text[..text.len() - 8]), None);
    assert_eq!(frame_length(b"\r\nSIP"), Some(2));
}
