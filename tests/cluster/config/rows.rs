//! Table rows as REST resources on three nodes: retries across a leader change, SIP domains, imports and speed.

use serde_json::{Value, json};
use sip_agent::{DialogId, Endpoint, Flow, Message, Script, UserAgent};
use std::time::{Duration, Instant};
use tests::agent::{endpoint, silent_sdp, udp};
use tests::cluster::{ALPHA, CARRIER_PORT, Member, PBX};
use tests::process::{report, wait_until};
use tests::{Agent, Cluster, Lab};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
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
    // It changes nothing, so only its receipt can stop the retry.
    let resume = |at: &Member| send(at, "POST accounts/new/resume", Some("paid-1"), &json!({}));
    let resumed = resume(cluster.member(&leader));
    expect(200, cluster.member(&leader), "POST accounts/new/suspend", json!({}));
    cluster.kill(&leader);
    let (survivor, mut again) = (cluster.other_than(&leader), (0, Value::Null));
    wait_until("another node answers", 3 * WAIT_TIMEOUT, || {
        again = send(survivor, "POST accounts", Some("order-1"), &row);
        again.0 != 503
    });
    assert_eq!(again, first);
    wait_until("a new key is executed", 3 * WAIT_TIMEOUT, || {
        again = send(survivor, "POST accounts", Some("order-2"), &row);
        again.0 != 503
    });
    assert_eq!((again.0, &again.1["code"]), (409, &json!("already_exists")));
    assert_eq!((resumed.0, resume(survivor)), (200, resumed));
    assert_eq!(expect(200, survivor, "GET accounts/new", Value::Null)["suspended"], true);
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

/// A phone in a SIP domain.
struct Phone {
    agent: UserAgent<Inbox>,
    node: Flow,
    domain: &'static str,
}

/// Keeps the text of every message. It lets calls ring, and accepts re-INVITEs.
struct Inbox(Vec<String>);

impl Script for Inbox {
    fn on_call(&mut self, endpoint: &mut Endpoint, id: DialogId, _: &Message) {
        endpoint.respond(id, 180, "");
    }

    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, _: &Message) {
        endpoint.respond(id, 200, &silent_sdp(endpoint));
    }

    fn on_message(&mut self, _: &mut Endpoint, _: Option<DialogId>, message: &Message) {
        self.0.push(message.text.clone());
    }
}

impl Phone {
    fn new(lab: &Lab, host: u8, node: &Member, domain: &'static str) -> Self {
        let agent = UserAgent::start(endpoint(lab, host, 5060, "phone"), Inbox(Vec::new()));
        Self { agent, node: udp(&node.sip()), domain }
    }

    /// Waits for a message that starts with `start` and contains `part`.
    #[track_caller]
    fn receive(&self, start: &str, part: &str) {
        let fits = |text: &String| text.starts_with(start) && text.contains(part);
        assert!(self.agent.wait(WAIT_TIMEOUT, |_, inbox| inbox.0.iter().any(fits)), "no {start} with {part}");
    }

    /// Sends a request, and returns its From tag. Without a password it answers no challenge.
    fn request(&self, method: &str, (from, to): (&str, &str), password: Option<&str>, headers: &str) -> String {
        let domain = self.domain;
        self.agent.with(|endpoint, _| {
            let id = endpoint.open(&format!("sip:{from}@{domain}"), &format!("sip:{to}@{domain}"), self.node);
            endpoint[id].user = Some(from.to_owned());
            endpoint[id].credentials = password.map(|password| (from.to_owned(), password.to_owned()));
            if method == "REGISTER" {
                endpoint[id].target = format!("sip:{domain}");
            }
            let body = if method == "INVITE" { silent_sdp(endpoint) } else { String::new() };
            endpoint.request(id, method, headers, &body);
            id.tag()
        })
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
    cluster.wait_revision(at.own_revision(), WAIT_TIMEOUT);
    let phone = |host, node: usize, domain| Phone::new(&lab, host, &cluster.members()[node], domain);
    let own = ("reception", "reception");
    let customers =
        [(130, "acme.test", "asterisk", ["old", PASSWORD]), (131, "zeta.test", "zeta.test", [PASSWORD, "old"])];
    let receptions = customers.map(|(host, domain, realm, [password, others])| {
        let reception = phone(host, 0, domain);
        reception.request("REGISTER", own, None, "");
        reception.receive("SIP/2.0 401", &format!("realm=\"{realm}\""));
        reception.receive("SIP/2.0 403", &reception.request("REGISTER", own, Some(others), ""));
        reception.receive("SIP/2.0 200", &reception.request("REGISTER", own, Some(password), ""));
        reception
    });
    for (reception, host) in receptions.iter().zip([132, 133]) {
        let sales = phone(host, 1, reception.domain);
        sales.request("SUBSCRIBE", ("sales", "reception"), Some(PASSWORD), "Event: dialog\r\n");
        // The second request is the one with credentials.
        sales.receive("SIP/2.0 2", "CSeq: 2 SUBSCRIBE");
        sales.receive("NOTIFY", &format!("entity=\"sip:reception@{}\"", reception.domain));
        sales.request("INVITE", ("sales", "reception"), Some(PASSWORD), "");
        reception.receive("INVITE sip:reception@", "sip:sales@");
        sales.receive("SIP/2.0 1", "CSeq: 2 INVITE");
    }
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn call_of_a_user_in_a_domain_is_taken_over() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let _carrier = Agent::bind(&lab, ALPHA, CARRIER_PORT);
    let at = &cluster.members()[0];
    expect(200, at, "PATCH accounts/acme", json!({ "domain": "acme.test" }));
    expect(201, at, "POST users?account=acme", json!({ "name": "sales@acme.test", "password": PASSWORD }));
    cluster.wait_revision(at.own_revision(), WAIT_TIMEOUT);
    let sales = Phone::new(&lab, 130, at, "acme.test");
    sales.request("INVITE", ("sales", "+442079460000"), Some(PASSWORD), "");
    sales.receive("SIP/2.0 200", "CSeq: 2 INVITE");
    // The challenged INVITE may be listed too.
    let call = |at: &Member| {
        let calls = send(at, "GET calls", None, &Value::Null).1["calls"].as_array().cloned().unwrap_or_default();
        calls.into_iter().find(|call| call["answered"].is_string()).unwrap_or_default()
    };
    wait_until("the call is connected", WAIT_TIMEOUT, || call(at)["state"] == "connected");
    let owner = at.name().to_owned();
    cluster.kill(&owner);
    let survivor = cluster.other_than(&owner);
    wait_until("another node has the call of that user", 2 * WAIT_TIMEOUT, || {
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
#[ignore = "a figure of a release build"]
fn figure_rows_among_a_million_numbers() {
    let lab = Lab::alone();
    let cluster = Cluster::serving(&lab);
    let (pbx, _carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let number = |index: u32| format!("+4930{}", 10_000_000 + index.wrapping_mul(7919) % 1_000_000);
    let csv: String = (10_000_000..11_000_000).map(|digits| format!("+4930{digits}\n")).collect();
    let request = "POST import/numbers?account=acme&to=trunk:acme-pbx";
    let imported = expect(200, &cluster.members()[0], request, format!("number\n{csv}").into());
    cluster.wait_revision(imported["revision"].as_u64().expect("a revision"), 6 * WAIT_TIMEOUT);
    let (members, nodes) = (cluster.members(), cluster.sip());
    let at = |step: u32| &members[step as usize % 3];
    let calls = || {
        paced(500, Duration::from_millis(20), |step| {
            let node = &nodes[step as usize % 3];
            pbx.hang_up(&pbx.dial(node, "442079460000", WAIT_TIMEOUT).expect("the call is answered"), node);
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
