//! The programs in `examples/api`, with a client generated from a running node's OpenAPI document.

use std::collections::HashSet;
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;
use tests::cdr::millionths;
use tests::process::{Process, holds_within, sleep_until, wait_until};
use tests::{Agent, Cluster, Lab, pjsua};

use crate::cdr::records::written;
use crate::signalling::calls::wide;

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const CUSTOMERS: usize = 30;
/// The host number of the portal.
const PORTAL: u8 = 61;
const PRICES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
billing = "postpaid"
plan = "retail"
sell_deck = "sell"
[[deck]]
name = "sell"
currency = "EUR"
[[deck.rate]]
prefix = "44"
rate = "0.6173"
connect_fee = "0.0107"
"#;

fn http() -> ureq::Agent {
    ureq::Agent::config_builder().http_status_as_error(false).max_redirects(0).proxy(None).build().into()
}

fn get(url: &str) -> String {
    http().get(url).call().expect("a response").body_mut().read_to_string().expect("text")
}

fn submit(url: &str, form: &[(&str, &str)]) -> (u16, String) {
    let mut response = http().post(url).send_form(form.iter().copied()).expect("the portal responds");
    (response.status().as_u16(), response.body_mut().read_to_string().expect("text"))
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}; run scripts/install system"));
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{command:?}: {printed}");
    printed
}

/// Generates the package `tandem_client` in the lab, and checks that it has a module for every operation.
fn generate_client(lab: &Lab, node: &str) {
    let text = get(&format!("{node}/api/v1/openapi.json"));
    let mut command = Command::new(pjsua::folder().join("bin/openapi-python-client"));
    command.args(["generate", "--meta", "none", "--fail-on-warning", "--path"]).arg(lab.write("openapi.json", &text));
    // The hooks only format the code.
    command.arg("--config").arg(lab.write("generator.yml", "post_hooks: []\n"));
    run(command.arg("--output-path").arg(lab.path("tandem_client")));
    let document: Value = serde_json::from_str(&text).expect("JSON");
    let paths = document["paths"].as_object().expect("paths").values();
    for operation in paths.flat_map(|path| path.as_object().expect("operations").values()) {
        let id = operation["operationId"].as_str().expect("an ID");
        assert!(lab.path(&format!("tandem_client/api/default/{id}.py")).is_file(), "{id} was not generated");
    }
}

/// Makes the command for an example. It tries `first` before the other nodes.
fn examples(lab: &Lab, cluster: &Cluster<'_>, first: &str) -> impl Fn(&str) -> Command + use<> {
    let mut members: Vec<_> = cluster.members().iter().collect();
    members.sort_by_key(|member| member.name() != first);
    let nodes = members.iter().map(|member| member.node().url()).collect::<Vec<_>>().join(",");
    let created = members[0].json(&["tokens", "create", "portal", "--role", "commercial"]);
    let (token, client) = (created["token"].as_str().expect("a token").to_owned(), lab.dir().to_owned());
    move |program| {
        let mut command = Command::new(pjsua::folder().join("bin/python"));
        command.arg("-B").arg(format!("{}/../examples/api/{program}", env!("CARGO_MANIFEST_DIR")));
        command.env("TANDEM_NODES", &nodes).env("TANDEM_TOKEN", &token).env("PYTHONPATH", &client);
        command
    }
}

fn sign_up(portal: &str, customer: usize, key: &str) -> (u16, String) {
    let (name, number) = (format!("customer-{customer}"), format!("+4420777000{customer:02}"));
    submit(portal, &[("name", &name), ("number", &number), ("password", "a long enough password"), ("key", key)])
}

/// Places a few charged calls at each of these nodes, and returns their Call-IDs.
fn talk(pbx: &Agent, nodes: &[String]) -> Vec<String> {
    let one = |node: &String| {
        let call = pbx.dial(node, "4420123456", WAIT_TIMEOUT).expect("answered");
        // A call that ends in the millisecond of its answer is free.
        sleep_until(Instant::now() + Duration::from_millis(5));
        assert_eq!(pbx.ask(&call, "BYE", node).map(|(code, _)| code), Some(200));
        call
    };
    nodes.iter().cycle().take(nodes.len() * 4).map(one).collect()
}

/// Changes a customer's forwarding through its page, and then tries again with the outdated form.
fn forwarding_is_changed_once(portal: &str) {
    let url = format!("{portal}customers/customer-0");
    let page = get(&url);
    let etag = page.split("name=\"etag\" value=\"").nth(1).and_then(|rest| rest.split('"').next());
    let etag = etag.unwrap_or_else(|| panic!("no form: {page}")).replace("&quot;", "\"");
    let forward = |number, to, key| submit(&url, &[("number", number), ("to", to), ("etag", &etag), ("key", key)]).0;
    assert_eq!(forward("+442077700000", "plan:retail", "forward-0"), 422, "only the provider may choose a plan");
    assert_eq!(forward("+442077700000", "number:+442079460000", "forward-1"), 303);
    assert!(get(&url).contains("+442079460000"));
    assert_eq!(forward("+442077700000", "number:+442079460001", "forward-2"), 412);
    assert_eq!(forward("+442077700001", "number:+442079460001", "forward-3"), 404, "the DID of another customer");
}

#[test]
fn the_example_portal_and_billing_job_lose_and_duplicate_nothing_when_their_node_is_killed() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    cluster.wait_revision(cluster.apply("fra-1", PRICES), WAIT_TIMEOUT);
    generate_client(&lab, &cluster.member("fra-1").node().url());
    let lost = cluster.leader().expect("a leader");
    let example = examples(&lab, &cluster, &lost);
    let billing = |action: &str| {
        let mut command = example("billing.py");
        command.arg(lab.path("billing.db")).arg(action);
        command
    };
    let address = format!("{}:8070", lab.host(PORTAL));
    let arguments = ["--listen", &address, "--plan", "retail", "--deck", "sell"];
    let server = Process::start(example("portal.py").args(arguments), lab.dir(), "portal");
    let job = Process::start(&mut billing("follow"), lab.dir(), "billing");
    assert!(holds_within(WAIT_TIMEOUT, || TcpStream::connect(&address).is_ok()), "{}", server.output());
    let portal = format!("http://{address}/");

    let (before, done) = (cluster.member(&lost).revision(), AtomicUsize::new(0));
    let mut calls: HashSet<String> = talk(&pbx, &cluster.sip()).into_iter().collect();
    std::thread::scope(|scope| {
        // Several at once, so that some are in flight when the node dies.
        for first in 0..3 {
            let (portal, done) = (&portal, &done);
            scope.spawn(move || {
                for customer in (first..CUSTOMERS).step_by(3) {
                    let (status, page) = sign_up(portal, customer, &format!("key-{customer}"));
                    assert_eq!(status, 303, "customer {customer}: {page}");
                    done.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        wait_until("the first sign-ups", WAIT_TIMEOUT, || done.load(Ordering::Relaxed) >= 3);
        cluster.kill(&lost);
    });
    assert_eq!(sign_up(&portal, 0, "key-0").0, 303, "a form that is submitted again, now at another node");
    assert_eq!(sign_up(&portal, 0, "another-key").0, 409);
    let survivor = cluster.other_than(&lost);
    cluster.wait_revision(before + CUSTOMERS as u64, WAIT_TIMEOUT);
    assert_eq!(survivor.revision(), before + CUSTOMERS as u64, "one revision per customer");
    let accounts = survivor.json(&["accounts"]).to_string();
    assert_eq!(accounts.matches("\"customer-").count(), CUSTOMERS);
    forwarding_is_changed_once(&portal);

    calls.extend(talk(&pbx, &[survivor.sip()]));
    cluster.start(&lost);
    let rows = written(&cluster, &[], &calls);
    let total: i64 = rows.iter().map(|row| millionths(&row.sell_amount)).sum();
    let expected = format!("acme {} {}.{:06} EUR\n", calls.len(), total / 1_000_000, total % 1_000_000);
    let mut report = String::new();
    let agrees = holds_within(WAIT_TIMEOUT, || {
        report = run(&mut billing("report"));
        report == expected
    });
    assert!(agrees, "the CDR files say {expected}, the billing job {report}\n{}", job.output());
}
