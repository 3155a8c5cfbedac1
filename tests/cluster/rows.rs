//! Table rows as REST resources on three nodes: retries across a leader change, SIP domains, imports and speed.

use serde_json::{Value, json};
use std::net::UdpSocket;
use std::time::{Duration, Instant};
use tests::agent::digest;
use tests::cluster::{ALPHA, CARRIER_PORT, Member, PBX};
use tests::process::{report, wait_until};
use tests::{Agent, Cluster, Lab};

const WAIT: Duration = Duration::from_secs(10);
const PASSWORD: &str = "twelve letters";

/// Sends `request`, a method and a path below `/api/v1/`. A string `body` is sent as CSV.
fn send(at: &Member, request: &str, key: Option<&str>, body: &Value) -> (u16, Value) {
    static AGENT: std::sync::LazyLock<ureq::Agent> =
        std::sync::LazyLock::new(|| ureq::Agent::config_builder().http_status_as_error(false).build().into());
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let builder = ureq::http::Request::builder().method(method).uri(format!("{}/api/v1/{path}", at.node().url()));
    let builder = key.into_iter().fold(builder, |builder, key| builder.header("idempotency-key", key));
    let (kind, text) =
        body.as_str().map_or_else(|| ("application/json", body.to_string()), |csv| ("text/csv", csv.to_owned()));
    let response = match body.is_null() {
        true => AGENT.run(builder.body(()).expect("a request")),
        false => AGENT.run(builder.header("content-type", kind).body(text).expect("a request")),
    };
    let Ok(mut response) = response else { return (0, Value::Null) };
    let text = response.body_mut().read_to_string().unwrap_or_default();
    (response.status().as_u16(), serde_json::from_str(&text).unwrap_or_default())
}

#[track_caller]
fn expect(status: u16, at: &Member, request: &str, body: Value) -> Value {
    let (found, body) = send(at, request, None, &body);
    assert_eq!(found, status, "{request}: {body}");
    body
}

#[test]
fn row_changes_respect_ownership_and_idempotency_keys() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    import_takes_no_row_of_another_account_unless_asked_to(&lab, &cluster);
    idempotency_key_holds_on_another_node_after_the_leader_dies(&mut cluster);
}

fn idempotency_key_holds_on_another_node_after_the_leader_dies(cluster: &mut Cluster<'_>) {
    let (leader, row) = (cluster.leader().expect("a leader"), json!({ "name": "new", "currency": "EUR" }));
    let first = send(cluster.member(&leader), "POST accounts", Some("order-1"), &row);
    assert_eq!(first.0, 201, "{first:?}");
    cluster.kill(&leader);
    let (survivor, mut again) = (cluster.other_than(&leader), (0, Value::Null));
    wait_until("a new leader answers", 3 * WAIT, || {
        again = send(survivor, "POST accounts", Some("order-1"), &row);
        again.0 != 503
    });
    assert_eq!(again, first);
    assert_eq!(send(survivor, "POST accounts", Some("order-2"), &row).0, 409);
}

fn import_takes_no_row_of_another_account_unless_asked_to(lab: &Lab, cluster: &Cluster<'_>) {
    let at = &cluster.members()[0];
    for (request, csv, status, field) in [
        ("numbers?account=beta&to=trunk:beta", "number\n+442071230000\n", 409, "account"),
        ("users?account=beta", "name,password\nalice,stolen\n", 409, "account"),
        ("numbers?account=beta&to=user:alice", "number\n+442071239999\n", 422, "to"),
        ("users?account=beta", "name,password,caller\ncarol,secret,+442071230001\n", 422, "caller"),
    ] {
        assert_eq!(expect(status, at, &format!("POST import/{request}"), json!(csv))["field"], field);
    }
    let file = lab.write("moved.csv", "number\n+442071230000\n");
    let file = file.to_str().expect("a path");
    let (code, output) = at.cli(&["import", "numbers", file, "--account", "beta", "--to", "trunk:beta", "--move"]);
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(expect(200, at, "GET numbers/+442071230000", Value::Null)["account"], "beta");
}

/// A phone in a SIP domain, which sends requests and answers one digest challenge.
struct Phone {
    socket: UdpSocket,
    node: String,
    domain: &'static str,
}

impl Phone {
    fn new(lab: &Lab, host: u8, node: &Member, domain: &'static str) -> Self {
        let socket = UdpSocket::bind((lab.host(host), 5060)).expect("a free address");
        socket.set_read_timeout(Some(WAIT)).expect("a timeout");
        Self { socket, node: node.sip(), domain }
    }

    /// The last headers and the body of an INVITE.
    fn offer(&self) -> String {
        let ip = self.socket.local_addr().expect("an address").ip();
        let sdp = format!("v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\nm=audio 4000 RTP/AVP 0\r\n");
        format!("Content-Type: application/sdp\r\nContent-Length: {}\r\n\r\n{sdp}", sdp.len())
    }

    /// Acknowledges a 200 to the second attempt of an INVITE.
    fn acknowledge(&self, answer: &str) {
        let is_of_dialog = |line: &&str| ["From:", "To:", "Call-ID:"].iter().any(|name| line.starts_with(name));
        let dialog = answer.lines().filter(is_of_dialog).collect::<Vec<_>>().join("\r\n");
        let (node, here) = (&self.node, self.socket.local_addr().expect("an address"));
        let ack = format!(
            "ACK sip:{node} SIP/2.0\r\nVia: SIP/2.0/UDP {here};branch=z9hG4bKack\r\nMax-Forwards: 70\r\n{dialog}\r\n\
             CSeq: 2 ACK\r\nContent-Length: 0\r\n\r\n"
        );
        self.socket.send_to(ack.as_bytes(), node.as_str()).expect("it is sent");
    }

    /// Waits for a message that starts with `start` and contains `part`.
    #[track_caller]
    fn receive(&self, start: &str, part: &str) -> String {
        let mut buffer = [0; 4096];
        loop {
            let length = self.socket.recv(&mut buffer).unwrap_or_else(|_| panic!("no {start} with {part}"));
            let text = String::from_utf8_lossy(&buffer[..length]);
            if text.starts_with(start) && text.contains(part) && !text.starts_with("SIP/2.0 100") {
                return text.into_owned();
            }
        }
    }

    /// Sends a request with credentials. Returns the challenge and the CSeq header of the second attempt.
    #[track_caller]
    fn request(&self, method: &str, (from, to): (&str, &str), password: &str, rest: &str) -> (String, String) {
        let (domain, here) = (self.domain, self.socket.local_addr().expect("an address"));
        let uri = if method == "REGISTER" { format!("sip:{domain}") } else { format!("sip:{to}@{domain}") };
        let id = format!("{method}-{from}-{to}-{domain}-{}", password.len());
        let send = |cseq: u32, authorization: &str| {
            let text = format!(
                "{method} {uri} SIP/2.0\r\nVia: SIP/2.0/UDP {here};branch=z9hG4bK{id}-{cseq}\r\nMax-Forwards: 70\r\n\
                 From: <sip:{from}@{domain}>;tag=1\r\nTo: <sip:{to}@{domain}>\r\nCall-ID: {id}\r\n\
                 CSeq: {cseq} {method}\r\nContact: <sip:{from}@{here}>\r\n{authorization}{rest}"
            );
            self.socket.send_to(text.as_bytes(), &self.node).expect("it is sent");
        };
        send(1, "");
        let challenge = self.receive("SIP/2.0 401", &id);
        send(2, &format!("Authorization: {}\r\n", digest::answer(&challenge, from, password, method, &uri)));
        (challenge, format!("CSeq: 2 {method}"))
    }
}

#[test]
fn two_customers_both_have_a_reception() {
    let lab = Lab::shared();
    let cluster = Cluster::serving(&lab);
    let at = &cluster.members()[0];
    expect(200, at, "PATCH accounts/acme", json!({ "domain": "acme.test", "realm": "asterisk" }));
    expect(201, at, "POST accounts", json!({ "name": "zeta", "currency": "EUR", "domain": "zeta.test" }));
    // MD5 of `reception:asterisk:old`, as exported from the previous switch.
    expect(
        201,
        at,
        "POST users?account=acme",
        json!({ "name": "reception@acme.test", "ha1": "db236e28ae10c9756e009c2a568ff4f0" }),
    );
    expect(201, at, "POST users?account=acme", json!({ "name": "sales@acme.test", "password": PASSWORD }));
    expect(201, at, "POST users?account=zeta", json!({ "name": "reception@zeta.test", "password": PASSWORD }));
    expect(201, at, "POST users?account=zeta", json!({ "name": "sales@zeta.test", "password": PASSWORD }));
    cluster.wait_revision(at.own_revision(), WAIT);
    let phone = |host, node: usize, domain| Phone::new(&lab, host, &cluster.members()[node], domain);
    let (own, empty) = (("reception", "reception"), "Content-Length: 0\r\n\r\n");
    let customers =
        [(130, "acme.test", "asterisk", ["old", PASSWORD]), (131, "zeta.test", "zeta.test", [PASSWORD, "old"])];
    let receptions = customers.map(|(host, domain, realm, [password, others])| {
        let reception = phone(host, 0, domain);
        reception.receive("SIP/2.0 403", &reception.request("REGISTER", own, others, empty).1);
        let (challenge, cseq) = reception.request("REGISTER", own, password, empty);
        assert!(challenge.contains(&format!("realm=\"{realm}\"")), "{challenge}");
        reception.receive("SIP/2.0 200", &cseq);
        reception
    });
    for (reception, host) in receptions.iter().zip([132, 133]) {
        let sales = phone(host, 1, reception.domain);
        sales.request("SUBSCRIBE", ("sales", "reception"), PASSWORD, &format!("Event: dialog\r\n{empty}"));
        sales.receive("NOTIFY", &format!("entity=\"sip:reception@{}\"", reception.domain));
        sales.request("INVITE", ("sales", "reception"), PASSWORD, &sales.offer());
        reception.receive("INVITE sip:reception@", "sip:sales@");
    }
}

#[test]
fn call_of_a_user_in_a_domain_is_taken_over() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let _carrier = Agent::bind(&lab, ALPHA, CARRIER_PORT);
    let at = &cluster.members()[0];
    expect(200, at, "PATCH accounts/acme", json!({ "domain": "acme.test" }));
    expect(201, at, "POST users?account=acme", json!({ "name": "sales@acme.test", "password": PASSWORD }));
    cluster.wait_revision(at.own_revision(), WAIT);
    let sales = Phone::new(&lab, 130, at, "acme.test");
    let (_, cseq) = sales.request("INVITE", ("sales", "+442079460000"), PASSWORD, &sales.offer());
    sales.acknowledge(&sales.receive("SIP/2.0 200", &cseq));
    // The challenged INVITE is listed too, because this phone does not acknowledge the 401.
    let call = |at: &Member| {
        let calls = send(at, "GET calls", None, &Value::Null).1["calls"].as_array().cloned().unwrap_or_default();
        calls.into_iter().find(|call| call["answered"].is_string()).unwrap_or_default()
    };
    wait_until("the call is connected", WAIT, || call(at)["state"] == "connected");
    let owner = at.name().to_owned();
    cluster.kill(&owner);
    let survivor = cluster.other_than(&owner);
    wait_until("another node has the call of that user", 2 * WAIT, || {
        let call = call(survivor);
        call["ingress_user"] == "sales@acme.test" && call["ingress_account"] == "acme"
    });
}

/// The median and the 99th percentile.
fn percentiles(mut times: Vec<Duration>) -> (Duration, Duration) {
    times.sort();
    (times[times.len() / 2], times[times.len() * 99 / 100])
}

/// Runs `work` every `interval`, and returns how long each run took from when it was due.
fn paced(count: u32, interval: Duration, work: impl Fn(u32)) -> Vec<Duration> {
    let began = Instant::now();
    let run = |step| {
        let due = began + interval * step;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        work(step);
        due.elapsed()
    };
    (0..count).map(run).collect()
}

#[test]
#[ignore = "a figure of a release build: make figures"]
fn figure_rows_among_a_million_numbers() {
    let lab = Lab::alone();
    let cluster = Cluster::serving(&lab);
    let (pbx, _carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let number = |index: u32| format!("+4930{}", 10_000_000 + index.wrapping_mul(7919) % 1_000_000);
    let csv: String = (10_000_000..11_000_000).map(|digits| format!("+4930{digits}\n")).collect();
    let request = "POST import/numbers?account=acme&to=trunk:acme-pbx";
    let imported = expect(200, &cluster.members()[0], request, format!("number\n{csv}").into());
    cluster.wait_revision(imported["revision"].as_u64().expect("a revision"), 6 * WAIT);
    let (members, nodes) = (cluster.members(), cluster.sip());
    let at = |step: u32| &members[step as usize % 3];
    let calls = || {
        paced(500, Duration::from_millis(20), |step| {
            let node = &nodes[step as usize % 3];
            pbx.hang_up(&pbx.dial(node, "442079460000", WAIT).expect("the call is answered"), node);
        })
    };
    let reads = paced(1000, Duration::from_millis(5), |step| {
        drop(expect(200, at(step), &format!("GET numbers/{}", number(step)), Value::Null))
    });
    let quiet = calls();
    // Ten clients make ten changes per second each.
    let change = |client: u32| {
        std::thread::sleep(Duration::from_millis(10) * client);
        paced(100, Duration::from_millis(100), |step| {
            expect(
                200,
                at(client),
                &format!("PATCH numbers/{}", number(client * 100 + step)),
                json!({ "ring_seconds": 20 }),
            );
        })
    };
    let (busy, changes) = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..10).map(|client| scope.spawn(move || change(client))).collect();
        (calls(), clients.into_iter().flat_map(|client| client.join().expect("every change is made")).collect())
    });
    let [reads, changes, quiet, busy] = [reads, changes, quiet, busy].map(percentiles);
    report(&format!(
        "median and p99 with a million DIDs: read {reads:?}, change {changes:?}, call setup {quiet:?}, and {busy:?} at 100 changes per second"
    ));
    assert!(reads.1 < Duration::from_millis(5) && changes.1 < Duration::from_millis(50));
    assert!(busy.0 < quiet.0 + Duration::from_millis(1) && busy.1 < quiet.1 + Duration::from_millis(10));
}
