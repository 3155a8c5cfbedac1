//! `tandem sinks replay`.

use crate::carrier::{PBX, section, tables};
use crate::receiver::Receiver;
use crate::servers::{Kafka, Postgres};
use cdr::{Cdr, Column};
use std::time::Duration;
use tests::cluster::{ALPHA, CARRIER_PORT};
use tests::process::wait_until;
use tests::tables::Tables;
use tests::{Agent, Cluster, Lab, Node, Tool};

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const REFUSED_NUMBER: &str = "4420999999";

fn call(pbx: &Agent, node: &str, number: &str) {
    assert_eq!(pbx.settle(vec![pbx.call(node, number)], WAIT_TIMEOUT).answered.len(), 1);
    pbx.hang_up_all(WAIT_TIMEOUT);
}

#[track_caller]
fn assert_output((status, output): (Option<i32>, String), is_success: bool, expected: &str) {
    assert!((status == Some(0)) == is_success && output.contains(expected), "{status:?}: {output}");
}

#[test]
fn rejected_rows_of_all_nodes_and_a_period_are_replayed_without_erased_numbers() {
    if !tests::has(Tool::Postgres) {
        return;
    }
    let lab = Lab::shared();
    let postgres = Postgres::new(&lab);
    let run = |statement: &str| postgres.psql(statement).expect(statement);
    assert_eq!(postgres.config().open().expect("valid").write(&[]), Ok(Vec::new()));
    run(&format!("ALTER TABLE cdr ADD CONSTRAINT picky CHECK (called_in <> '{REFUSED_NUMBER}')"));
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    for member in cluster.members() {
        let text = std::fs::read_to_string(member.file()).expect("written");
        let text = text.replace("[records]\n", "[records]\nsearch_sink = 'postgres'\n") + &section(&postgres.config());
        std::fs::write(member.file(), text).expect("written");
    }
    cluster.serve();
    cluster.wait_revision(cluster.apply("fra-1", &tables(&lab)), WAIT_TIMEOUT);
    let (pbx, _carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    for node in cluster.sip() {
        [REFUSED_NUMBER, "4420123456"].iter().for_each(|number| call(&pbx, &node, number));
    }
    let rejected =
        || cluster.members().iter().map(|it| it.metric("tandem_cdr_sink_rejected_total", "sink=\"postgres\""));
    wait_until("the rows are set aside", WAIT_TIMEOUT, || rejected().sum::<f64>() == 3.0);
    let member = cluster.member("fra-1");
    let replay = |more: &[&str]| member.cli(&[&["sinks", "replay", "postgres"][..], more].concat());
    assert_output(replay(&[]), false, "0 CDR(s) delivered, 3 rejected: new row");
    assert_output(member.cli(&["sinks", "replay", "other"]), false, "no sink `other`");
    assert_output(replay(&["--since", "soon"]), false, "not a valid time");

    assert_output(member.cli(&["cdr", "--erase", REFUSED_NUMBER]), true, "");
    let is_complete = || run("SELECT min(complete_until) > (SELECT max(ended) FROM cdr) FROM cdr_progress") == "t";
    run("DELETE FROM cdr_progress");
    wait_until("all nodes report again", WAIT_TIMEOUT, || run("SELECT count(*) FROM cdr_progress") == "3");
    assert!(!is_complete());
    // The constraint passes only the erased rows. A node may get the erasure a moment later.
    wait_until("the rows are delivered", WAIT_TIMEOUT, || replay(&[]).0 == Some(0));
    assert_output(replay(&[]), true, "0 CDR(s) delivered, 0 rejected");
    let counts = "SELECT count(*), count(nullif(called_in, 'erased')), (SELECT sum(attempts) FROM cdr_totals) FROM cdr";
    assert_eq!(run(counts), "6|3|6");
    wait_until("the database counts as complete", WAIT_TIMEOUT, is_complete);

    run("DELETE FROM cdr WHERE called_in = 'erased'");
    wait_until("the period is delivered", WAIT_TIMEOUT, || replay(&["--since", "1h"]).1.contains("6 CDR(s) delivered"));
    assert_eq!(run(counts), "6|3|6");
}

/// Leaves rows in the file of a standalone node, as if the sink had rejected them.
fn set_aside(lab: &Lab, sink: &str, rows: &[Cdr]) {
    std::fs::create_dir_all(lab.path("data/cdr-rejected")).expect("created");
    let lines: Vec<String> = rows.iter().map(|row| serde_json::json!({ "cdr": row.to_map() }).to_string()).collect();
    lab.write(&format!("data/cdr-rejected/{sink}.jsonl"), &lines.join("\n"));
}

#[test]
fn replay_keeps_its_rows_through_an_outage_and_masks_old_numbers() {
    let lab = Lab::shared();
    let receiver = Receiver::start(&lab);
    let tables = Tables::default().with("[[storage]]\nname = 'all'\ncdr_mask_days = 1\n");
    let node = Node::start_with(&lab, &tables, &section(&receiver.config()));
    let ended = format!("{:.3}", jiff::Timestamp::now() - Duration::from_secs(5 * 86_400));
    let row = crate::rows::row(1, 1).with(&[(Column::Ended, &ended)]);
    set_aside(&lab, "http", std::slice::from_ref(&row));
    receiver.set_down(true);
    assert_output(node.cli(&["sinks", "replay", "http"]), false, "503");
    receiver.set_down(false);
    assert_output(node.cli(&["sinks", "replay", "http"]), true, "1 CDR(s) delivered");
    assert_eq!(receiver.rows(), [row.masked()]);
}

#[test]
#[ignore = "needs librdkafka and the feature `kafka`"]
fn kafka_sasl_delivers_with_each_mechanism_and_reports_a_wrong_password() {
    if !tests::has(Tool::SinkPeers) {
        return;
    }
    let lab = Lab::shared();
    let (kafka, _proxy, brokers) = Kafka::with_sasl(&lab);
    let sink = |name: &str, mechanism: &str, password: &str| {
        let options = format!("sasl_mechanism={mechanism}&sslrootcert={}", lab.path("cert").display());
        let url = format!("kafka+tls://{mechanism}:{password}@{brokers}/cdr?{options}");
        section(&cdr_sinks::SinkConfig { name: Some(name.to_owned()), url, ..kafka.config() })
    };
    let mechanisms = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];
    let sinks = mechanisms.map(|name| sink(name, name, "p%40ss")).concat() + &sink("wrong", "PLAIN", "hunter2");
    let (node, rows) = (Node::start_with(&lab, &Tables::default(), &sinks), crate::delivery::rows(0..5));
    for name in mechanisms {
        set_aside(&lab, name, &rows);
        assert_output(node.cli(&["sinks", "replay", name]), true, "5 CDR(s) delivered");
    }
    wait_until("all rows are consumed", WAIT_TIMEOUT, || kafka.rows().len() == 15);
    set_aside(&lab, "wrong", &rows);
    assert_output(node.cli(&["sinks", "replay", "wrong"]), false, "SaslAuthenticationFailed");
    assert!(!node.log().contains("hunter2"));
}
