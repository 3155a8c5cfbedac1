//! Measures the executable in `TANDEM_BIN`: what indexing costs per call, and how fast each sink catches up.

use crate::carrier::{PBX, section, tables};
use crate::receiver::Receiver;
use crate::servers::{ClickHouse, Kafka, Postgres};
use cdr_sinks::SinkConfig;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tests::cluster::{ALPHA, CARRIER_PORT, Member};
use tests::process::{report, wait_until};
use tests::tables::Tables;
use tests::{Cluster, Lab, Node, Tool};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The rows per second that each sink must reach, unless its server is the limit.
const MIN_ROWS_PER_SECOND: f64 = 20_000.0;

/// Places calls at the nodes for some seconds, and returns how many were answered.
fn call(lab: &Lab, nodes: &[String], rate: f64, seconds: u64) -> u64 {
    let targets: Vec<SocketAddr> = nodes.iter().map(|node| node.parse().expect("an address")).collect();
    let (caller, callee) = (SocketAddr::new(lab.host(PBX), 0), SocketAddr::new(lab.host(ALPHA), CARRIER_PORT));
    let options = load::Options {
        rate,
        duration: Duration::from_secs(seconds),
        hold: Duration::from_millis(200),
        more_targets: targets[1..].to_vec(),
        ..load::Options::new(caller, Some(callee), targets[0])
    };
    load::run(&options, &load::Progress::default()).expect("the addresses are free").answered
}

/// The user and system time of a process and its children, in microseconds. The test's own running children are left
/// out, because the node is one.
fn cpu_us(process: u32) -> u64 {
    let id = process.to_string();
    let ticks = |entry: std::fs::DirEntry| {
        entry.file_name().to_str()?.parse::<u32>().ok()?;
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        let fields: Vec<&str> = stat.rsplit(')').next()?.split_whitespace().collect();
        let is_counted = entry.file_name() == id.as_str() || (fields[1] == id && process != std::process::id());
        is_counted.then(|| fields[11..15].iter().map(|ticks| ticks.parse::<u64>().expect("a number")).sum::<u64>())
    };
    std::fs::read_dir("/proc").expect("mounted").flatten().filter_map(ticks).sum::<u64>() * 10_000
}

/// The nodes that carry a lab's calls.
struct Side<'l> {
    lab: &'l Lab,
    nodes: Vec<String>,
    processes: Vec<u32>,
}

impl Side<'_> {
    fn cpu_us_per_call(&self, rate: f64) -> f64 {
        let used = || self.processes.iter().copied().map(cpu_us).sum::<u64>();
        call(self.lab, &self.nodes, rate, 2);
        let (before, calls) = (used(), call(self.lab, &self.nodes, rate, 16));
        (used() - before) as f64 / calls as f64
    }
}

/// Loads both sides at the same time, so that the machine's noise affects them alike. Returns the ratio of their costs.
fn compare(what: &str, sides: [Side<'_>; 2], rate: f64) -> f64 {
    let [with, without] = std::thread::scope(|scope| {
        sides
            .each_ref()
            .map(|side| scope.spawn(move || side.cpu_us_per_call(rate)))
            .map(|it| it.join().expect("it ran"))
    });
    report(&format!("{what} at {rate} CPS: {with:.0} µs per call with the history, {without:.0} µs without"));
    with / without
}

fn configure_records(member: &Member, line: &str) {
    let text = std::fs::read_to_string(member.file()).expect("written");
    std::fs::write(member.file(), text.replace("file_seconds = 0.2", line)).expect("written");
}

#[test]
#[ignore = "a measurement"]
fn figure_cpu_per_call_of_the_history() {
    let labs = [Lab::alone(), Lab::beside()];
    // Also drops the tests' short `file_seconds`, which would make writes more frequent than by default.
    let setting = |side: usize| format!("history = {}", side == 0);
    let nodes = [0, 1].map(|side| {
        let (lab, mut node) = (&labs[side], Node::start(&labs[side], &Tables::default().with(&tables(&labs[side]))));
        node.kill();
        let text = std::fs::read_to_string(lab.path("node.toml")).expect("written");
        lab.write("node.toml", &text.replace("file_seconds = 0.2", &setting(side)));
        node.restart();
        node
    });
    let sides = [0, 1].map(|it| Side { lab: &labs[it], nodes: vec![nodes[it].sip()], processes: vec![nodes[it].id()] });
    let standalone = compare("one node", sides, 800.0);
    drop(nodes);
    let clusters = [0, 1].map(|side| {
        let mut cluster = Cluster::new(&labs[side], local_cluster::bundled::three_sites().expect("valid"));
        cluster.members().iter().for_each(|member| configure_records(member, &setting(side)));
        cluster.serve();
        cluster.wait_revision(cluster.apply("fra-1", &tables(&labs[side])), WAIT_TIMEOUT);
        cluster
    });
    let processes = |side: usize| clusters[side].members().iter().map(Member::process_id).collect();
    let sides = [0, 1].map(|it| Side { lab: &labs[it], nodes: clusters[it].sip(), processes: processes(it) });
    let clustered = compare("three nodes", sides, 500.0);
    assert!(standalone <= 1.25 && clustered <= 1.25, "{standalone:.2} and {clustered:.2} times the CPU time");
}

/// Measures how a sink that has just come back takes the rest of its backlog, after its first batch. Returns whether it
/// reaches the target, or else the node would on one core and the process `server` needs more CPU time than the node.
fn catch_up(node: &Node<'_>, sink: &str, server: u32, backlog: u64) -> bool {
    let (label, mut first) = (format!("sink=\"{sink}\""), 0.0);
    let delivered = || node.metric("tandem_cdr_sink_rows_total", &label);
    wait_until("the sink takes a batch", WAIT_TIMEOUT, || {
        first = delivered();
        first > 0.0
    });
    let (began, before) = (Instant::now(), [node.id(), server].map(|process| (process, cpu_us(process))));
    wait_until("the sink has caught up", WAIT_TIMEOUT, || delivered() >= backlog as f64);
    let rows = backlog as f64 - first;
    let rate = rows / began.elapsed().as_secs_f64();
    let [own, server] = before.map(|(process, before)| cpu_us(process).saturating_sub(before) as f64 / rows);
    report(&format!(
        "{sink}: {rate:.0} rows per second for {rows} rows; CPU per row: node {own:.0} µs, server {server:.0} µs"
    ));
    rate >= MIN_ROWS_PER_SECOND || (own <= 1e6 / MIN_ROWS_PER_SECOND && server > own)
}

#[test]
#[ignore = "a measurement"]
fn figure_rows_per_second_of_each_sink() {
    if !tests::has(Tool::Postgres) || !tests::has(Tool::SinkPeers) {
        return;
    }
    let (lab, other) = (Lab::alone(), Lab::beside());
    let (mut postgres, mut searched, receiver) = (Postgres::new(&lab), Postgres::new(&other), Receiver::start(&lab));
    let (clickhouse, kafka) = (ClickHouse::start(&lab).config(), Kafka::start(&lab));
    let indexed = SinkConfig { name: Some("postgres-indexed".to_owned()), ..searched.config() };
    cdr::Store::complete_until(&indexed.open_store(Box::new(Vec::new)).expect("valid")).expect("the index is built");
    postgres.stop();
    searched.stop();
    receiver.set_down(true);
    kafka.set_hung(true);
    let sinks = [postgres.config(), indexed, clickhouse, receiver.config(), kafka.config()];
    let sinks: String = sinks.iter().map(section).collect();
    let node = Node::start_with(&lab, &Tables::default().with(&tables(&lab)), &sinks);
    let backlog = call(&lab, &[node.sip()], 2_000.0, 22);
    node.wait_idle();

    kafka.set_hung(false);
    let mut passed = vec![catch_up(&node, "kafka", kafka.process_id(), backlog)];
    drop(kafka);
    receiver.discard();
    receiver.set_down(false);
    passed.push(catch_up(&node, "http", std::process::id(), backlog));
    for (name, server) in [("postgres", &mut postgres), ("postgres-indexed", &mut searched)] {
        server.start();
        passed.push(catch_up(&node, name, server.process_id(), backlog));
        server.stop();
    }
    let clickhouse = ClickHouse::start(&lab);
    passed.push(catch_up(&node, "clickhouse", clickhouse.process_id(), backlog));
    let (began, replayed) = (Instant::now(), node.json(&["sinks", "replay", "http", "--since", "1h"]));
    let rows = replayed["delivered"].as_f64().expect("a number");
    report(&format!("replay of the history to http: {:.0} rows per second", rows / began.elapsed().as_secs_f64()));
    assert_eq!(rows, node.metric("tandem_cdr_sink_rows_total", "sink=\"http\""));
    assert_eq!(passed, [true; 5]);
}
