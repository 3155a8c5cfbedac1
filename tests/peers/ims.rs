//! Registration with an IMS-style carrier over TCP, configured as the manual shows.

use md5::{Digest, Md5};
use sip::frame::{Frame, Framer};
use sip::{Message, MessageBuilder, Method, Name};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;
use tests::cluster::PBX;
use tests::datagram::{DatagramSocket, request};
use tests::page::Page;
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Cluster, Lab, Node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

struct Connection(TcpStream, Framer);

impl Connection {
    fn accept(listener: &TcpListener) -> Self {
        let mut accepted = None;
        wait_until("the node connects", WAIT_TIMEOUT, || {
            accepted = listener.accept().ok();
            accepted.is_some()
        });
        let (stream, _) = accepted.expect("a connection");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
        Self(stream, Framer::default())
    }

    fn receive(&mut self, method: Method) -> Message {
        loop {
            while let Some(Frame::Message(bytes)) = self.1.next_frame().expect("a SIP stream") {
                let message = Message::parse(bytes).expect("a SIP message");
                if message.method() == method {
                    return message;
                }
            }
            let mut buffer = [0; 4096];
            let length = self.0.read(&mut buffer).expect("a request");
            assert_ne!(length, 0, "the connection closed");
            self.1.push(&buffer[..length]);
        }
    }

    fn respond(&mut self, request: &Message, code: u16, (name, value): (&str, &str)) {
        let mut response = MessageBuilder::response(request, code, None, "t");
        response.add_as(name, value);
        self.0.write_all(&response.finish()).expect("the connection is open");
    }

    /// Challenges the next request as both proxy and registrar, and returns it with both credentials verified.
    fn authenticate(&mut self, method: Method) -> Message {
        for (code, header) in [(407, "Proxy-Authenticate"), (401, "WWW-Authenticate")] {
            let request = self.receive(method);
            self.respond(&request, code, (header, "Digest realm=\"ims\", nonce=\"n\""));
        }
        let (request, md5) = (self.receive(method), |text: &str| format!("{:x}", Md5::digest(text)));
        let secret = md5("551100@private.example:ims:the carrier's password");
        let digest = md5(&format!("{secret}:n:{}", md5(&format!("{}:{}", method.token(), request.uri()))));
        for name in [Name::ProxyAuthorization, Name::Authorization] {
            assert!(request.get(name).is_some_and(|given| given.contains(&digest)), "{:?}", request.get(name));
        }
        request
    }
}

/// The carrier's socket, and the manual's trunk to it.
fn carrier(lab: &Lab) -> (TcpListener, String) {
    let listener = TcpListener::bind((lab.host(GATEWAY), PORT)).expect("a free port");
    listener.set_nonblocking(true).expect("a socket");
    let trunk = Page::read("partners/trunk-options.md").blocks("Registration").remove(0);
    (listener, trunk.replace("192.0.2.20", &lab.host(GATEWAY).to_string()))
}

#[test]
fn calls_of_every_node_use_the_registered_connection() {
    let lab = Lab::shared();
    let (listener, trunk) = carrier(&lab);
    let cluster = Cluster::serving(&lab);
    let tables = Tables::default().with(&trunk).with("same_source = true").plan("retail", &["ims"]);
    cluster.wait_revision(cluster.apply("fra-1", tables.text()), WAIT_TIMEOUT);
    let mut carrier = Connection::accept(&listener);
    let register = carrier.authenticate(Method::Register);
    carrier.respond(&register, 200, ("Expires", "300"));

    for (member, port) in cluster.members().iter().zip(PORT..) {
        let is_registered = || member.json(&["trunks"]).to_string().contains("\"registered\":true");
        wait_until("the trunk is registered", WAIT_TIMEOUT, is_registered);
        let caller = DatagramSocket::bind(&lab, PBX, port);
        caller.send(&member.sip(), request("INVITE", &member.sip(), caller.address(), member.name()).as_bytes());
        let invite = carrier.authenticate(Method::Invite);
        carrier.respond(&invite, 486, ("Reason", "Q.850;cause=17"));
        carrier.receive(Method::Ack);
        assert!(caller.receive_start("SIP/2.0 486", WAIT_TIMEOUT).is_some(), "{}", member.name());
    }
}

#[test]
fn trunk_registers_with_its_private_identity_reconnects_and_follows_the_service_route() {
    let lab = Lab::shared();
    let (listener, trunk) = carrier(&lab);
    let tables = Tables::default().account("acme", "retail").ingress("pbx", lab.host(CALLER), "");
    let node = Node::start(&lab, &tables.with(&trunk).plan("retail", &["ims"]));
    let route = ("Service-Route", "<sip:orig@scscf.example;lr>");

    let mut carrier = Connection::accept(&listener);
    let register = carrier.authenticate(Method::Register);
    assert_eq!(register.get(Name::To), Some("<sip:+493055500@tel.example>"));
    carrier.respond(&register, 200, route);
    drop(carrier);
    let mut carrier = Connection::accept(&listener);
    let register = carrier.receive(Method::Register);
    carrier.respond(&register, 200, route);

    let caller = DatagramSocket::bind(&lab, CALLER, PORT);
    caller.send(&node.sip(), request("INVITE", &node.sip(), caller.address(), "ims").as_bytes());
    let invite = carrier.authenticate(Method::Invite);
    let proxy = format!("<sip:{}:{PORT};transport=tcp;lr>", lab.host(GATEWAY));
    assert_eq!(invite.values(Name::Route).collect::<Vec<_>>(), [&*proxy, route.1]);
    assert_eq!(invite.from().map(|from| from.uri), Some("sip:+493055500@tel.example"));
}
