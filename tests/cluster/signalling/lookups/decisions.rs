//! The service in `examples/decision` decides real calls, and those of `tandem route`.

use std::net::{TcpStream, UdpSocket};
use std::process::Command;

use tests::process::{Process, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, SECOND_GATEWAY, Tables};
use tests::{Agent, Lab, Node, Page};

use super::WAIT_TIMEOUT;

const SERVICE_HOST: u8 = 160;
const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// Sends an INVITE with the header `X-Team`, whose Call-ID is the team.
fn send_invite(socket: &UdpSocket, node: &Node<'_>, team: &str) {
    let local = socket.local_addr().expect("bound");
    let invite = format!(
        "INVITE sip:+12025550122@{node} SIP/2.0\r\nVia: SIP/2.0/UDP {local};branch=z9hG4bK{team}\r\n\
         From: <sip:+442071230000@{local}>;tag=1\r\nTo: <sip:+12025550122@{node}>\r\nCall-ID: {team}\r\n\
         CSeq: 1 INVITE\r\nContact: <sip:{local}>\r\nMax-Forwards: 70\r\nX-Team: {team}\r\nContent-Length: 0\r\n\r\n",
        node = node.sip()
    );
    socket.send_to(invite.as_bytes(), node.sip()).expect("sent");
}

#[test]
fn example_service_checks_the_signature_and_routes_by_a_header() {
    let lab = Lab::shared();
    let address = (lab.host(SERVICE_HOST), 8090);
    let mut command = Command::new("python3");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/decision/service.py"));
    command.args([address.0.to_string(), address.1.to_string()]).env("SECRET", SECRET);
    let _service = Process::start(&mut command, lab.dir(), "service");
    wait_until("the service listens", WAIT_TIMEOUT, || TcpStream::connect(address).is_ok());

    let page = Page::read("routing/decisions.md");
    let signed = page.listings("toml")[0]
        .replace("127.0.0.1", &address.0.to_string())
        .replace("timeout_ms = 500", "timeout_ms = 5000");
    let unsigned = signed.replace("\"rules\"", "\"a-unsigned\"").replace("secret = ", "# ");
    let tables = Tables::default()
        .account("acme", "retail")
        .ingress("acme-pbx", lab.host(CALLER), "")
        .egress("alpha", lab.host(GATEWAY), "udp")
        .egress("beta", lab.host(SECOND_GATEWAY), "udp")
        .with("[[plan]]\nname = 'retail'\nroute = [{ prefix = '', trunks = 'alpha' }, { prefix = '1303', trunks = 'beta' }]")
        .with(&unsigned)
        .with(&signed);
    let node = Node::start(&lab, &tables);

    assert!(page.listings("sh")[0].contains("tandem route acme-pbx +12025550122 --header 'X-Team: sales'"));
    let (_, shown) = node.cli(&["route", "acme-pbx", "+12025550122", "--header", "X-Team: sales"]);
    for line in [
        "lookup a-unsigned: failed, the server responded with 401",
        "lookup rules: it decides: to number:+13035550100, removes X-Team",
        "beta",
    ] {
        assert!(shown.contains(line), "{shown}");
    }

    let socket = UdpSocket::bind((lab.host(CALLER), PORT)).expect("free");
    let beta = Agent::bind(&lab, SECOND_GATEWAY, PORT);
    send_invite(&socket, &node, "unknown");
    let find = || node.cdrs().into_iter().find(|row| row.ingress_call_id == "unknown");
    wait_until("the CDR", WAIT_TIMEOUT, || find().is_some());
    let row = find().expect("found");
    assert_eq!((&*row.lookups, &*row.reason), ("a-unsigned=error rules=answered:reject", "rejected by a lookup"));
    let (_, trace) = node.cli(&["calls", "show", &row.call_id]);
    assert!(trace.contains("lookup rules: answered, rejects with 404"), "{trace}");

    send_invite(&socket, &node, "support");
    assert!(beta.talks(1, WAIT_TIMEOUT), "{}", node.log());
}
