//! Trunk rules and options on a running node, configured as the manual shows.

use md5::{Digest, Md5};
use sip::{Message, MessageBuilder, Name};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use tests::datagram::{DatagramSocket, request};
use tests::node::HOST;
use tests::page::Page;
use tests::tables::{CALLER, GATEWAY, PORT, SECOND_GATEWAY, Tables};
use tests::{Lab, Node, Sipp};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The first block below a heading of a page, with the test's gateway as the carrier.
fn example(lab: &Lab, page: &str, heading: &str) -> String {
    Page::read(page).blocks(heading)[0].replace("192.0.2.20", &lab.host(GATEWAY).to_string())
}

fn next(socket: &DatagramSocket, start: &str) -> Message {
    let text = socket.receive_start(start, WAIT_TIMEOUT).unwrap_or_else(|| panic!("no {start}"));
    Message::parse(text.into()).expect("a SIP message")
}

fn respond(socket: &DatagramSocket, node: &Node<'_>, request: &Message, code: u16, header: (&str, &str)) {
    let mut response = MessageBuilder::response(request, code, None, "t");
    response.add_as(header.0, header.1);
    socket.send(&node.sip(), &response.finish());
}

#[test]
fn rules_act_on_a_call_and_show_in_its_route_trace_and_cdr() {
    let lab = Lab::shared();
    let tables = Tables::default()
        .with("[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nbilling = \"postpaid\"\nsell_deck = \"sell\"")
        .with("[[deck]]\nname = \"sell\"\ncurrency = \"EUR\"\nrate = [{ prefix = \"44\", rate = \"1\", destination = \"UK\" }]")
        .ingress("pbx", lab.host(CALLER), "")
        .with(&example(&lab, "partners/rules.md", "Example"))
        .with(&format!("[[trunk]]\nname = \"beta\"\negress.gateways = [\"{}\"]", lab.host(SECOND_GATEWAY)))
        .plan("retail", &["alpha", "beta"]);
    let node = Node::start(&lab, &tables);
    let [caller, alpha, beta] = [CALLER, GATEWAY, SECOND_GATEWAY].map(|host| DatagramSocket::bind(&lab, host, PORT));
    let invite = request("INVITE", &node.sip(), caller.address(), "rules").replace("441234", "+442071230000");
    caller.send(&node.sip(), invite.replace("Contact:", "X-Debug: 1\r\nContact:").as_bytes());

    let sent = next(&alpha, "INVITE sip:02071230000@");
    assert_eq!(
        [sent.get_other("X-Debug"), sent.get_other("P-Charge-Info")],
        [None, Some("<sip:acme@sbc.example.com>")]
    );
    respond(&alpha, &node, &sent, 403, ("X-Carrier-Ref", "88\"31"));
    let sent = next(&beta, "INVITE sip:+442071230000@");
    assert_eq!(sent.get_other("X-Debug"), Some("1"));
    respond(&beta, &node, &sent, 486, ("X-Carrier-Ref", "other"));
    next(&caller, "SIP/2.0 486");

    node.wait_cdrs(1);
    let mut rows = node.cdrs();
    rows.sort_by_key(|row| row.attempt);
    let columns: Vec<_> = rows.iter().map(|row| (row.sip_code, &*row.headers, &*row.destination)).collect();
    assert_eq!(columns, [(Some(503), r#"{"x-carrier-ref":"88\"31"}"#, "UK"), (Some(486), "", "UK")]);

    // The drawing wraps long notes.
    let trace = node.json(&["calls", "show", &rows[0].call_id]).to_string();
    let route = "route pbx +442071230000 --caller +442071230001 --invite --header X-Debug:1";
    let route = node.cli(&route.split(' ').collect::<Vec<_>>()).1;
    for note in ["1 of trunk alpha removed X-Debug", "3 of trunk alpha rewrote the called number +442071230000 to 020"]
    {
        assert!(trace.contains(note) && route.contains(note), "{note}\n{trace}\n{route}");
    }
    assert!(trace.contains("egress rule 4 of trunk alpha mapped 403 to 503"), "{trace}");
    for line in ["as 02071230000", "INVITE sip:02071230000@", "P-Charge-Info: <sip:acme@", "X-Debug: 1"] {
        assert!(route.contains(line), "{line}\n{route}");
    }

    let exported = node.cli(&["export"]).1;
    let revision = node.metric("tandem_table_revision", "");
    let apply = |text: &str| node.cli(&["apply", "-f", &lab.write("again.toml", text).to_string_lossy()]);
    assert_eq!(apply(&exported).0, Some(0), "{exported}");
    let (status, output) = apply(&tables.text().replace("P-Charge-Info", "Contact"));
    let line = tables.text().lines().position(|line| line.contains("P-Charge-Info")).expect("the rule") + 1;
    assert!(
        status == Some(2) && output.contains(&format!("again.toml:{line}")) && output.contains("protected"),
        "{output}"
    );
    assert_eq!(node.metric("tandem_table_revision", ""), revision);
}

#[test]
fn rules_shape_register_and_pings_and_the_digest_covers_the_result() {
    let lab = Lab::shared();
    let [registrar, gateway] = [GATEWAY, SECOND_GATEWAY].map(|host| DatagramSocket::bind(&lab, host, PORT));
    let trunk = example(&lab, "partners/rules.md", "REGISTER and OPTIONS");
    let trunk = trunk.replace("192.0.2.21", &lab.host(SECOND_GATEWAY).to_string());
    let node = Node::start(&lab, &Tables::default().with(&trunk.replace("ping_seconds = 30", "ping_seconds = 1")));
    let first = next(&registrar, "REGISTER sip:carrier.example ");
    respond(&registrar, &node, &first, 401, ("WWW-Authenticate", "Digest realm=\"carrier\", nonce=\"n1\""));
    let is_answer = |request: &Message| request.has(Name::Authorization);
    let second = std::iter::repeat_with(|| next(&registrar, "REGISTER")).find(is_answer).expect("it is endless");
    assert!(second.get(Name::Authorization).is_some_and(|it| it.contains("uri=\"sip:carrier.example\"")));
    assert_eq!(second.get(Name::Require), Some("gin"));
    let contact = second.contact().and_then(|contact| contact.parsed_uri()).expect("a Contact");
    assert_eq!((contact.user, contact.params.as_str()), (None, ";bnc"));
    let ping = next(&gateway, "OPTIONS");
    assert!(ping.from().is_some_and(|from| from.uri.starts_with("sip:pbx1@")) && !ping.has(Name::Require));
}

#[test]
fn a_carrier_without_registration_gets_credentials_through_its_proxy() {
    let lab = Lab::shared();
    let carrier = DatagramSocket::bind(&lab, GATEWAY, PORT);
    let trunk = example(&lab, "partners/trunk-options.md", "Credentials without registration");
    let plan = Page::read("partners/trunk-options.md").blocks("Credentials without registration")[1].clone();
    let tables = Tables::default().account("acme", "retail").ingress("pbx", lab.host(CALLER), "");
    let node = Node::start(&lab, &tables.with(&trunk.replace("ping_seconds = 30", "ping_seconds = 1")).with(&plan));
    let route = format!("<sip:{}:{PORT};lr>", lab.host(GATEWAY));
    let ping = next(&carrier, "OPTIONS sip:sip.carrier.example ");
    assert_eq!(ping.get(Name::Route), Some(&*route));
    respond(&carrier, &node, &ping, 200, ("Allow", "INVITE"));

    let caller = Sipp::new(&lab, CALLER, "caller_refused").set("code", "486").call(&node.sip(), "441234");
    let first = next(&carrier, "INVITE sip:441234@sip.carrier.example ");
    assert_eq!(first.get(Name::Route), Some(&*route));
    let challenge = "Digest realm=\"carrier\", nonce=\"n1\"";
    respond(&carrier, &node, &first, 407, ("Proxy-Authenticate", challenge));
    let is_answer = |invite: &Message| invite.has(Name::ProxyAuthorization);
    let second = std::iter::repeat_with(|| next(&carrier, "INVITE")).find(is_answer).expect("it is endless");
    let md5 = |text: &str| format!("{:x}", Md5::digest(text));
    let parts =
        [md5("0800123456:carrier:the carrier's password"), "n1".into(), md5(&format!("INVITE:{}", second.uri()))];
    let given = second.get(Name::ProxyAuthorization).unwrap_or_default();
    assert!(given.contains(&md5(&parts.join(":"))), "{given}");
    respond(&carrier, &node, &second, 486, ("Allow", "INVITE"));
    caller.done();
}

#[test]
fn requests_leave_from_the_local_address_of_the_trunk() {
    const OTHER_HOST: u8 = 2;
    let lab = Lab::shared();
    let carrier = DatagramSocket::bind(&lab, GATEWAY, PORT);
    let trunk = format!(
        "[[trunk]]\nname = \"alpha\"\nlocal_address = [\"{}\"]\negress.gateways = [{{ address = \"{}\", ping_seconds = 1 }}]",
        lab.host(OTHER_HOST),
        lab.host(GATEWAY)
    );
    let tables = Tables::default().account("acme", "retail").ingress("pbx", lab.host(CALLER), "");
    let mut node = Node::start(&lab, &tables.with(&trunk).plan("retail", &["alpha"]));
    node.kill();
    let config = std::fs::read_to_string(lab.path("node.toml")).expect("the configuration");
    let first = format!("udp = [\"{}\"", node.sip());
    lab.write("node.toml", &config.replace(&first, &format!("{first}, \"{}:{PORT}\"", lab.host(OTHER_HOST))));
    node.restart();
    let caller = DatagramSocket::bind(&lab, CALLER, PORT);
    let ping = next(&carrier, "OPTIONS");
    caller.send(&node.sip(), request("INVITE", &node.sip(), caller.address(), "local").as_bytes());
    for request in [ping, next(&carrier, "INVITE")] {
        assert_eq!(request.top_via().map(|via| via.host.to_owned()), Some(lab.host(OTHER_HOST).to_string()));
    }
}

/// The start of the node's response to a call over TCP that is preceded by `header`; empty if it closes the connection.
fn call_after(node: &Node<'_>, header: &[u8], call_id: &str) -> String {
    let mut stream = TcpStream::connect(node.sip()).expect("the node listens");
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    let invite = request("INVITE", &node.sip(), stream.local_addr().expect("bound"), call_id).replace("/UDP", "/TCP");
    stream.write_all(&[header, invite.as_bytes()].concat()).expect("the connection is open");
    let mut start = [0; 11];
    stream.read_exact(&mut start).map_or_else(|_| String::new(), |()| String::from_utf8_lossy(&start).into_owned())
}

#[test]
fn only_a_listed_load_balancer_names_the_client() {
    for (balancers, expected) in
        [("127.0.0.0/8", ["SIP/2.0 100", "SIP/2.0 100", ""]), ("192.0.2.1", ["", "", "SIP/2.0 403"])]
    {
        let lab = Lab::shared();
        let node =
            Node::start_with_sip(&lab, &Tables::usual(&lab), &format!("proxy_protocol_from = [\"{balancers}\"]"), "");
        let [client, server] = [CALLER, HOST].map(|host| lab.host(host).to_string());
        let octets = |address: &str| address.split('.').map(|part| part.parse().expect("IPv4")).collect::<Vec<u8>>();
        let text = format!("PROXY TCP4 {client} {server} 40000 {PORT}\r\n").into_bytes();
        let binary =
            [b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c", &octets(&client)[..], &octets(&server), b"\x9c\x41\x13\xc4"]
                .concat();
        let responses =
            [(&text[..], "v1"), (&binary, "v2"), (b"", "none")].map(|(header, id)| call_after(&node, header, id));
        assert_eq!(responses, expected, "{balancers}\n{}", node.log());
    }
}
