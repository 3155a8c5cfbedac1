//! Every service of a node panics repeatedly during calls. The services come from `tandem actors`, so a new one is
//! included without a change here.

use crate::carrier::{self, BALANCE_MICROS, PBX, section};
use crate::receiver::Receiver;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::time::Duration;
use tests::cdr::millionths;
use tests::cluster::{ALPHA, CARRIER_PORT, row};
use tests::node::{backup_section, finals};
use tests::process::wait_until;
use tests::tables::Tables;
use tests::{Agent, Cluster, Lab, Node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// One more than a supervisor of the call path tolerates.
const PANIC_ROUNDS: usize = supervise::MAX_RESTARTS + 1;
/// Per round of panics, one call stays up and one ends. One more is the premium call.
const CALLS: usize = 2 * PANIC_ROUNDS + 1;
/// Services that the node's configuration must enable, so that they panic too.
const EXPECTED_SERVICES: &str = "http reload fraud_meter fees schedules events recordings sink:store traces mail monthly_close \
    backup inventories copies:history copies:recordings";
/// The host of a stolen PBX.
const THIEF: u8 = 142;
/// An account that needs its opening balance and a fee posted.
const NEW_ACCOUNT: &str = "[[account]]\nname = 'new'\ncurrency = 'EUR'\nbilling = 'prepaid'\nbalance = '100'\n\
    fee = [{ name = 'service', amount = '31.00' }]\n";

/// The carrier's tables, and an account whose premium calls cost 1.00 per second and are ended at `limit`.
fn tables(lab: &Lab, limit: u32) -> Tables {
    Tables::default().with(&carrier::tables(lab)).with(&format!(
        "[[account]]\nname = 'stolen'\ncurrency = 'EUR'\nsell_deck = 'world'\n\
         numbering = {{ country = 'GB', dials = ['e164'] }}\n\
         fraud = {{ actions = ['block', 'hangup'], tolerance = 100, limits = [{{ group = 'premium', spend = '{limit}' }}] }}\n\
         [[deck]]\nname = 'world'\ncurrency = 'EUR'\nrate = [{{ prefix = '882', rate = '60.00', initial = 1, next = 1 }}]\n\
         [[trunk]]\nname = 'stolen'\naccount = 'stolen'\nmedia = 'bypass'\n\
         ingress = {{ from = ['{}'], plan = 'world', caller_policy = 'pass' }}\n\
         [[plan]]\nname = 'world'\nroute = [{{ prefix = '882', trunks = ['direct'] }}]\n",
        lab.host(THIEF)
    ))
}

/// The services that have work, and the other actors.
fn actors(node: &Node<'_>) -> (Vec<Value>, Vec<Value>) {
    let all = node.json(&["actors"])["actors"].as_array().expect("a list").clone();
    all.into_iter().partition(|actor| actor["depth"] == 0 && actor["name"] != "node" && actor["state"] != "finished")
}

fn balance(node: &Node<'_>, name: &str) -> i64 {
    (node.metric("tandem_account_balance", &format!("account=\"{name}\"")) * 1e6).round() as i64
}

#[test]
fn panicking_services_restart_and_lose_no_call_cdr_or_charge() {
    let lab = Lab::shared();
    let sink = Receiver::start(&lab);
    let config = format!("{}[ladder]\ndisk_percent = 100\n{}", section(&sink.config()), backup_section(&lab));
    let node = Node::start_with(&lab, &tables(&lab, 10_000), &config);
    let [pbx, thief, callee] =
        [(PBX, 5060), (THIEF, 5060), (ALPHA, CARRIER_PORT)].map(|(host, port)| Agent::bind(&lab, host, port));
    let stream =
        ureq::get(format!("{}/api/v1/events", node.url())).config().proxy(None).timeout_global(Some(WAIT_TIMEOUT * 6));
    let stream = BufReader::new(stream.build().call().expect("an event stream").into_body().into_reader());
    wait_until("the opening balance", WAIT_TIMEOUT, || balance(&node, "thrifty") == BALANCE_MICROS);
    let premium = thief.dial(&node.sip(), "8821300000", WAIT_TIMEOUT).expect("answered");
    let names: Vec<Value> = actors(&node).0.iter().map(|service| service["name"].clone()).collect();
    for name in EXPECTED_SERVICES.split_whitespace() {
        assert!(names.contains(&name.into()), "{name} is not in {names:?}");
    }

    for round in 1..=PANIC_ROUNDS {
        let ending = pbx.dial(&node.sip(), "4420123456", WAIT_TIMEOUT).expect("answered");
        node.signal("USR1");
        pbx.dial(&node.sip(), "4420123457", WAIT_TIMEOUT).expect("answered while the services are down");
        pbx.hang_up(&ending, &node.sip());
        let is_back = |service: &&Value| service["restarts"] == round && service["state"] == "running";
        wait_until("every service to restart", WAIT_TIMEOUT, || {
            actors(&node).0.iter().filter(is_back).count() == names.len()
        });
    }
    assert!(callee.talks(PANIC_ROUNDS + 1, WAIT_TIMEOUT), "the other calls are still up");
    let call_path = actors(&node).1;
    assert!(
        call_path.iter().any(|actor| actor["name"] == "calls" && actor["workers"].as_u64() > Some(PANIC_ROUNDS as u64))
    );
    let restarts = node.metric("tandem_actor_restarts_total", "");
    assert_eq!(restarts as usize, PANIC_ROUNDS * names.len(), "only the services restarted: {call_path:?}");

    node.apply(&tables(&lab, 1).with(NEW_ACCOUNT));
    assert!(thief.talks(0, WAIT_TIMEOUT), "fraud control still meters the call from before the panics");
    wait_until("the new account's balance and fee", WAIT_TIMEOUT, || (1..100_000_000).contains(&balance(&node, "new")));
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));
    let rows = node.wait_cdrs(CALLS);
    assert_eq!(finals(&rows)[premium.as_str()].reason, "ended by fraud control");
    let charged: i64 = rows.iter().filter(|row| row.payer == "thrifty").map(|row| millionths(&row.sell_amount)).sum();
    assert!(charged > 0);
    wait_until("every charge in the balance", WAIT_TIMEOUT, || balance(&node, "thrifty") == BALANCE_MICROS - charged);
    let ids: BTreeSet<&str> = rows.iter().map(|row| row.id.as_str()).collect();
    wait_until("every CDR in the sink", WAIT_TIMEOUT, || {
        ids == sink.rows().iter().map(cdr::Cdr::id).collect::<BTreeSet<_>>()
    });
    node.wait_metric("tandem_history_rows", "", |stored| stored as usize == CALLS);
    node.wait_metric("tandem_ladders_saved_total", "result=\"written\"", |saved| saved as usize >= CALLS);
    let ended = stream.lines().map_while(Result::ok).filter(|line| line.contains("\"call.ended\""));
    assert_eq!(ended.take(CALLS).count(), CALLS, "the stream stayed open and has every call");
    node.json(&["backup", "now"]);
    node.wait_metric("tandem_backup_timestamp_seconds", "", |made| made > 0.0);
    node.stop();
}

/// `undrain` runs only until a restarted node has a quorum, and `sink_progress` only with a searched database.
#[test]
fn node_returns_to_service_after_panics_while_it_waits_for_a_quorum() {
    const NODES: [&str; 3] = ["ams-1", "fra-1", "lon-1"];
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    let (status, output) = cluster.member(NODES[0]).cli(&["cluster", "drain", NODES[0]]);
    assert_eq!(status, Some(0), "{output}");
    NODES.iter().for_each(|name| cluster.kill(name));
    // A node leaves this marker if it has drained itself, as on SIGTERM during calls.
    let marker = lab.write("ams-1/drains-to-end", "");
    let (file, database) = (cluster.member(NODES[0]).file(), lab.host(THIEF));
    let config =
        std::fs::read_to_string(&file).expect("written").replace("[records]\n", "[records]\nsearch_sink = 'db'\n");
    let sink = format!("[[records.sink]]\nkind = 'clickhouse'\nname = 'db'\nurl = 'http://{database}:1/'\n");
    std::fs::write(file, config + &sink).expect("written");
    cluster.restart(NODES[0]);

    let member = cluster.member(NODES[0]);
    let are_running = |restarts: usize| {
        let listing = member.json(&["actors"]);
        ["undrain", "sink_progress"].iter().all(|name| {
            row(&listing["actors"], name).is_some_and(|it| it["restarts"] == restarts && it["state"] == "running")
        })
    };
    wait_until("both services to start", WAIT_TIMEOUT, || are_running(0));
    member.signal("USR1");
    wait_until("both services to restart", WAIT_TIMEOUT, || are_running(1));
    cluster.start_all();
    wait_until("the end of the drain", WAIT_TIMEOUT, || !marker.exists());
    cluster.wait_formed();
}
