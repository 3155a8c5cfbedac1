//! Known outages and a known load on real nodes, and the reports that must show them.

use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Cluster, Lab, Node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(40);
const OUTAGES_COMMAND: [&str; 4] = ["report", "outages", "--since", "1h"];
const ALICE: &str = "+442079460001";
const BOB: &str = "+442079460002";
const EXTERNAL_NUMBER: &str = "+441632960001";
/// How much earlier than a crash its outage may begin, in milliseconds: the interval of saving, and a busy disk.
const UNSAVED_MS: u64 = 10_000;

fn tables(lab: &Lab, ping_seconds: u32) -> Tables {
    let carrier = lab.host(GATEWAY);
    let alpha = format!(
        "[[trunk]]\nname = 'alpha'\ningress = {{ from = ['{carrier}'] }}\n\
         egress = {{ gateways = [{{ address = '{carrier}:{PORT}', ping_seconds = {ping_seconds} }}] }}"
    );
    let acme = Tables::default().account("acme", "retail").with("channels = 2").ingress("pbx", lab.host(CALLER), "");
    acme.user("alice", "alice-secret", ALICE).user("bob", "bob-secret", BOB).with(&alpha).plan("retail", &["alpha"])
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as u64
}

fn with_cause(report: &Value, cause: &str) -> Vec<Value> {
    report["rows"].as_array().expect("rows").iter().filter(|row| row["cause"] == cause).cloned().collect()
}

fn is_within(time: &Value, range: RangeInclusive<u64>) -> bool {
    let time = time.as_str().and_then(|text| text.parse::<jiff::Timestamp>().ok());
    time.is_some_and(|time| range.contains(&time.as_millisecond().unsigned_abs()))
}

#[test]
fn a_dead_carrier_and_a_crash_are_outages_of_the_trunk_and_the_customer() {
    let lab = Lab::shared();
    let carrier = Agent::bind(&lab, GATEWAY, PORT);
    let mut node = Node::start(&lab, &tables(&lab, 1));
    let outages = |node: &Node<'_>, cause: &str| with_cause(&node.json(&OUTAGES_COMMAND), cause);
    let total = |node: &Node<'_>, [filter, name]: [&str; 2]| {
        node.json(&["report", "availability", "--since", "1h", filter, name])["totals"][0].clone()
    };
    wait_until("full availability", WAIT_TIMEOUT, || total(&node, ["--trunk", "alpha"])["availability"] == 100.0);

    let died = now_ms();
    drop(carrier);
    wait_until("the outage", WAIT_TIMEOUT, || !outages(&node, "no_carrier").is_empty());
    let (returned, _carrier) = (now_ms(), Agent::bind(&lab, GATEWAY, PORT));
    wait_until("its end", WAIT_TIMEOUT, || outages(&node, "gateways_down")[0]["ended"].is_string());
    let dead = outages(&node, "gateways_down").remove(0);
    assert!(is_within(&dead["started"], died..=returned) && is_within(&dead["ended"], returned..=now_ms()), "{dead}");
    for subject in [["--trunk", "alpha"], ["--account", "acme"]] {
        assert_eq!(total(&node, subject)["downtime_seconds"], dead["downtime_seconds"]);
    }

    node.kill();
    let killed = now_ms();
    node.restart();
    wait_until("the crash in the list", WAIT_TIMEOUT, || {
        let is_crash = |it: &Value| {
            is_within(&it["started"], killed - UNSAVED_MS..=killed) && is_within(&it["ended"], killed..=now_ms())
        };
        outages(&node, "switch_down").iter().any(is_crash)
    });
    assert!(total(&node, ["--account", "acme"])["downtime_seconds"].as_f64() > dead["downtime_seconds"].as_f64());
    assert_eq!(outages(&node, "gateways_down"), std::slice::from_ref(&dead));

    let file = lab.path("backup").display().to_string();
    assert_eq!(node.cli(&["backup", &file]).0, Some(0));
    node.stop();
    let lost = now_ms();
    std::fs::remove_dir_all(lab.path("data")).expect("its disk is lost");
    let node = Node::start(&lab, &tables(&lab, 0));
    assert_eq!(node.cli(&["restore", &file]).0, Some(0));
    wait_until("the time since the backup, which is no downtime", WAIT_TIMEOUT, || {
        outages(&node, "not_measured").iter().any(|it| is_within(&it["ended"], lost..=now_ms()))
    });
    assert_eq!(outages(&node, "gateways_down"), [dead]);
}

#[test]
fn a_failed_registration_and_a_lack_of_media_ports_are_outages() {
    let lab = Lab::shared();
    // The node is its own registrar, and has no such user.
    let node = Node::start_with_ports(&lab, &tables(&lab, 0), 4);
    let beta = format!(
        "[[trunk]]\nname = 'beta'\n[trunk.egress]\ngateways = ['{0}']\n\
         register = {{ registrar = '{0}', username = 'nobody', password = 'wrong-secret' }}",
        node.sip()
    );
    let began = now_ms();
    node.apply(&tables(&lab, 0).with(&beta));
    let [carrier, alice] = [GATEWAY, 67].map(|host| Agent::bind(&lab, host, PORT));
    assert_eq!(alice.register(&node.sip(), "alice", "alice-secret"), 200);
    assert!((0..8).any(|_| carrier.dial(&node.sip(), ALICE, WAIT_TIMEOUT).is_err()), "the ports run out");
    (0..10).for_each(|_| assert_eq!(carrier.dial(&node.sip(), ALICE, WAIT_TIMEOUT), Err(503)));
    for (cause, column, name) in [("not_registered", "trunk", "beta"), ("incoming_failed", "account", "acme")] {
        wait_until(cause, WAIT_TIMEOUT, || {
            let found = with_cause(&node.json(&OUTAGES_COMMAND), cause);
            matches!(&found[..], [it] if it[column] == name && is_within(&it["started"], began..=now_ms()))
        });
    }
}

#[test]
fn a_customers_missed_refused_and_failed_calls_are_reported() {
    let lab = Lab::shared();
    // The plan keeps its default route, so only the calls reveal that the route to France has failed.
    let france = "[[plan.route]]\nprefix = '33'\ntrunks = ['beta']\n[[trunk]]\nname = 'beta'\ndisabled = true";
    let gateway = format!("egress = {{ gateways = ['{}'] }}", lab.host(68));
    let node = Node::start(&lab, &tables(&lab, 0).with(france).with(&gateway));
    let [pbx, carrier, alice] = [CALLER, GATEWAY, 67].map(|host| Agent::bind(&lab, host, PORT));
    let dial = |from: &Agent, number: &str| from.dial(&node.sip(), number, WAIT_TIMEOUT);
    assert_eq!(alice.register(&node.sip(), "alice", "alice-secret"), 200);
    dial(&carrier, BOB).expect_err("bob is not registered");
    dial(&carrier, ALICE).expect("answered");
    dial(&pbx, EXTERNAL_NUMBER).expect("answered");
    dial(&carrier, ALICE).expect_err("both channels are in use");
    (0..10).for_each(|_| assert_eq!(dial(&pbx, EXTERNAL_NUMBER), Err(503)));
    assert!(carrier.hang_up_all(WAIT_TIMEOUT));

    let report = |kind: &str, by: &str| node.json(&["report", kind, "--account", "acme", "--since", "1h", "--by", by]);
    wait_until("all calls in the store", WAIT_TIMEOUT, || report("channels", "day")["totals"][0]["attempts"] == 14);
    let channels = report("channels", "day")["totals"][0].clone();
    assert!(channels["peak_calls"] == 2 && channels["refused"] == 11, "{channels}");
    let incoming = report("incoming", "did,user");
    let rows = incoming["rows"].as_array().expect("rows").iter();
    let rows: Vec<_> = rows.map(|row| json!([row["did"], row["user"], row["answered"], row["missed"]])).collect();
    assert_eq!(rows, [json!([ALICE, "alice", 1, 1]), json!([BOB, "bob", 0, 1])]);

    let failed = || with_cause(&node.json(&OUTAGES_COMMAND), "calls_failed");
    assert!(failed().is_empty(), "the customer's own limit is no outage");
    (0..10).for_each(|_| assert_eq!(dial(&pbx, "+33123456789"), Err(503)));
    wait_until("the failed calls in the list", WAIT_TIMEOUT, || failed().iter().any(|it| it["account"] == "acme"));

    dial(&pbx, "*3246").expect("the echo answers");
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));
    let names_echo = |kind: &str| report(kind, "trunk")["rows"].to_string().contains("echo:test");
    wait_until("the echo call in the store", WAIT_TIMEOUT, || names_echo("traffic"));
    assert!(!names_echo("availability"));
}

#[test]
fn only_the_loss_of_all_nodes_is_an_outage_and_every_node_lists_it() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let names: Vec<String> = cluster.members().iter().map(|node| node.name().to_owned()).collect();
    wait_until("the first measurement", WAIT_TIMEOUT, || {
        cluster.members().iter().all(|node| node.json(&["report", "availability"])["totals"][0]["outages"] == 0)
    });
    cluster.kill(&names[0]);
    cluster.start_all();
    cluster.wait_formed();
    assert_eq!(cluster.member(&names[1]).json(&OUTAGES_COMMAND)["rows"], json!([]));
    let first = now_ms();
    names.iter().for_each(|name| cluster.kill(name));
    let last = now_ms();
    cluster.start_all();
    cluster.wait_formed();
    wait_until("the same outage on all nodes", WAIT_TIMEOUT, || {
        let lists: Vec<_> =
            cluster.members().iter().map(|it| with_cause(&it.json(&OUTAGES_COMMAND), "switch_down")).collect();
        let [outage] = &lists[0][..] else { return false };
        lists.iter().all(|list| *list == lists[0])
            && is_within(&outage["started"], first - UNSAVED_MS..=last)
            && is_within(&outage["ended"], last..=now_ms())
    });
}
