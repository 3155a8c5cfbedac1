//! A cluster keeps every CDR through a crash, a database outage and the loss of a disk.

use crate::receiver::Receiver;
use crate::servers::{ClickHouse, Kafka, Postgres};
use cdr::{Cdr, Column};
use sinks::SinkConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tests::cdr::millionths;
use tests::cluster::{ALPHA, CARRIER_PORT, Member, row};
use tests::process::{holds_within, report, wait_until};
use tests::{Agent, Cluster, Lab, Tool};

const PBX: u8 = 141;
const WAIT: Duration = Duration::from_secs(4);
const RECOVERY: Duration = Duration::from_secs(60);
/// The account's opening balance in millionths.
const BALANCE: i64 = 1_000_000_000_000;
const CRASHED: &str = "ams-1";
const LOST: &str = "lon-1";

/// The `id` and sell amount of each row, sorted.
type Amounts = Vec<(String, i64)>;

fn tables(lab: &Lab) -> String {
    format!(
        "[[account]]\nname = 'thrifty'\ncurrency = 'EUR'\nbilling = 'prepaid'\nbalance = '1000000'\nsell_deck = 'thrifty'\n\
         [[deck]]\nname = 'thrifty'\ncurrency = 'EUR'\n[[deck.rate]]\nprefix = '44'\nrate = '0.07'\n\
         [[trunk]]\nname = 'thrifty'\naccount = 'thrifty'\nmedia = 'bypass'\n\
         ingress = {{ from = ['{}/32'], plan = 'direct', caller_policy = 'pass' }}\n\
         [[trunk]]\nname = 'direct'\nmedia = 'bypass'\negress = {{ gateways = ['{}:{CARRIER_PORT}'] }}\n\
         [[plan]]\nname = 'direct'\nroute = [{{ prefix = '44', trunks = ['direct'] }}]\n",
        lab.host(PBX),
        lab.host(ALPHA),
    )
}

fn section(sink: &SinkConfig) -> String {
    let secret = sink.secret.as_ref().map_or_else(String::new, |secret| format!("secret = '{secret}'\n"));
    format!("[[records.sink]]\nkind = '{}'\nurl = '{}'\n{secret}", sink.name(), sink.url)
}

fn running<'a>(cluster: &'a Cluster<'_>) -> impl Iterator<Item = &'a Member> {
    cluster.members().iter().filter(|member| member.is_started())
}

/// Places calls on all running nodes, and ends all but one per node and round. Returns the answered Call-IDs.
fn load(cluster: &Cluster<'_>, pbx: &Agent, duration: Duration) -> Vec<String> {
    let (began, mut answered) = (Instant::now(), Vec::new());
    while began.elapsed() < duration {
        let round = Instant::now();
        for node in running(cluster).map(Member::sip) {
            let calls = pbx.settle((0..10).map(|_| pbx.call(&node, "4420123456")).collect(), WAIT).answered;
            calls.iter().skip(1).for_each(|call| pbx.hang_up(call, &node));
            answered.extend(calls);
        }
        tests::process::sleep_until(round + Duration::from_millis(250));
    }
    answered
}

fn amounts<'a>(rows: impl Iterator<Item = (&'a str, &'a str)>) -> Amounts {
    let amount = |text: &str| if text.is_empty() { 0 } else { millionths(text) };
    let mut amounts: Amounts = rows.map(|(id, text)| (id.to_owned(), amount(text))).collect();
    amounts.sort();
    amounts
}

fn of_table(listing: Result<String, String>) -> Amounts {
    amounts(listing.unwrap_or_default().lines().filter_map(|line| line.split_once('|')))
}

/// The rows of a sink that delivers at least once, deduplicated by `id` as the manual tells receivers to do.
fn of_messages(rows: &[Cdr]) -> Amounts {
    let mut amounts = amounts(rows.iter().map(|row| (row.id(), row.get(Column::SellAmount))));
    amounts.dedup();
    amounts
}

fn of_store(member: &Member) -> Amounts {
    // With `--prefix`, the command never falls back to the CSV files.
    let (_, export) = member.cli(&["cdr", "--prefix", "44", "--all", "--csv"]);
    let rows: Vec<BTreeMap<String, String>> =
        csv::Reader::from_reader(export.as_bytes()).deserialize().flatten().collect();
    let rows: Vec<Cdr> = rows.iter().map(Cdr::from_map).collect();
    amounts(rows.iter().map(|row| (row.id(), row.get(Column::SellAmount))))
}

/// Kills a node and deletes its disk while its sinks are behind, and removes it. Returns the rows of its CSV files.
fn lose_node(cluster: &mut Cluster<'_>) -> Vec<tests::Cdr> {
    let lost = cluster.member(LOST);
    wait_until("its backlog is exported and replicated", RECOVERY, || {
        let is_settled = ["tandem_cdr_pending", "tandem_cdr_unreplicated"].iter().all(|it| lost.metric(it, "") == 0.0);
        is_settled && lost.metric("tandem_cdr_sink_lag_rows", "sink=\"postgres\"") > 0.0
    });
    cluster.kill(LOST);
    let collected = cluster.member(LOST).cdrs();
    std::fs::remove_dir_all(&cluster.member(LOST).node().data_dir).expect("its directory");
    wait_until("it is removed", RECOVERY, || cluster.other_than(LOST).cli(&["cluster", "remove", LOST]).0 == Some(0));
    collected
}

/// The rows of all CSV files, once each answered call has its final row.
fn exported(cluster: &Cluster<'_>, collected: &[tests::Cdr], answered: &[String]) -> Amounts {
    let mut rows = Vec::new();
    let is_complete = holds_within(RECOVERY, || {
        let waiting = ["tandem_calls_active", "tandem_cdr_pending", "tandem_cdr_legacies", "tandem_cdr_undecided"];
        let is_idle = running(cluster).all(|member| waiting.iter().all(|gauge| member.metric(gauge, "") == 0.0));
        rows = running(cluster).flat_map(Member::cdrs).chain(collected.iter().cloned()).collect();
        let calls: BTreeSet<&String> = rows.iter().filter(|row| row.last).map(|row| &row.ingress_call_id).collect();
        is_idle && answered.iter().all(|call| calls.contains(call))
    });
    assert!(is_complete, "an answered call has no CDR\n{}", cluster.logs());
    let mut amounts = amounts(rows.iter().map(|row| (row.id.as_str(), row.sell_amount.as_str())));
    // The lost node's very last file may be exported again, but not the backlog that only the sinks lack.
    let repeated = amounts.windows(2).filter(|pair| pair[0] == pair[1]).count();
    assert!(repeated < collected.len() / 4, "{repeated} of {} rows were exported again", collected.len());
    amounts.dedup();
    amounts
}

fn survive(outage: Duration, has_all_sinks: bool) {
    let lab = Lab::shared();
    let (mut postgres, receiver) = (Postgres::new(&lab), Receiver::start(&lab));
    let (clickhouse, kafka) = has_all_sinks.then(|| (ClickHouse::start(&lab), Kafka::start(&lab))).unzip();
    let mut sinks = vec![postgres.config(), receiver.config()];
    sinks.extend(clickhouse.iter().map(ClickHouse::config).chain(kafka.iter().map(Kafka::config)));
    let mut cluster = Cluster::new(&lab, topology::bundled::three_sites().expect("valid"));
    cluster.members().iter().for_each(|member| member.configure(&sinks.iter().map(section).collect::<String>()));
    cluster.serve();
    cluster.wait_revision(cluster.apply("fra-1", &tables(&lab)), WAIT);
    let (pbx, _carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));

    let mut answered = load(&cluster, &pbx, Duration::from_secs(2));
    cluster.kill(CRASHED);
    postgres.stop();
    receiver.set_down(true);
    drop(clickhouse);
    cluster.restart(CRASHED);
    cluster.wait_formed();
    let during_outage = load(&cluster, &pbx, outage);
    assert!(during_outage.len() >= 30, "calls do not depend on sinks\n{}", cluster.logs());
    answered.extend(during_outage);
    let collected = lose_node(&mut cluster);
    postgres.start();
    receiver.set_down(false);
    let clickhouse = has_all_sinks.then(|| ClickHouse::start(&lab));
    answered.extend(load(&cluster, &pbx, Duration::from_secs(1)));
    pbx.hang_up_all(RECOVERY / 4);

    let expected = exported(&cluster, &collected, &answered);
    let holds_all = |name: &str, read: &dyn Fn() -> Amounts| {
        let is_equal = holds_within(RECOVERY, || read() == expected);
        assert!(is_equal, "{name} has {} of {} rows\n{}", read().len(), expected.len(), cluster.logs());
    };
    holds_all("PostgreSQL", &|| of_table(postgres.psql("SELECT id, sell_amount FROM cdr")));
    holds_all("the HTTP endpoint", &|| of_messages(&receiver.rows()));
    if let Some((clickhouse, kafka)) = clickhouse.zip(kafka) {
        let select = "SELECT id, toDecimalString(coalesce(sell_amount, 0), 6) FROM cdr";
        holds_all("ClickHouse", &|| of_table(clickhouse.sql(select)));
        holds_all("Kafka", &|| of_messages(&kafka.rows()));
    }
    let charged: i64 = expected.iter().map(|(_, amount)| amount).sum();
    assert!(charged > 0);
    assert_eq!(postgres.psql("SELECT sum(revenue_micros) FROM cdr_totals"), Ok(charged.to_string()));
    for member in running(&cluster) {
        holds_all("the embedded store", &|| of_store(member));
        wait_until("the balance equals the CDRs", RECOVERY, || {
            let accounts = member.json(&["accounts"]);
            row(&accounts, "thrifty").and_then(|it| it["balance"].as_str().map(millionths)) == Some(BALANCE - charged)
        });
        assert!(!member.log().contains("p%40ss") && !member.log().contains("p@ss"));
    }
    report(&format!("{} CDRs, {} of them exported by the lost node", expected.len(), collected.len()));
}

#[test]
fn search_sink_makes_the_nodes_search_the_database() {
    if !tests::has(Tool::Postgres) {
        return;
    }
    let lab = Lab::shared();
    let postgres = Postgres::new(&lab);
    let mut cluster = Cluster::new(&lab, topology::bundled::three_sites().expect("valid"));
    for member in cluster.members() {
        let text = std::fs::read_to_string(member.file()).expect("written");
        let text = text.replace("[records]\n", "[records]\nsearch_sink = 'postgres'\n") + &section(&postgres.config());
        std::fs::write(member.file(), text).expect("written");
    }
    cluster.start_all();
    cluster.wait_formed();
    // No node has this row.
    let row = crate::rows::row(0, 1);
    assert_eq!(postgres.config().open().expect("valid").write(std::slice::from_ref(&row)), Ok(Vec::new()));
    wait_until("every node reports its progress", RECOVERY, || {
        postgres.psql("SELECT count(*) FROM cdr_progress").as_deref() == Ok("3")
    });
    assert_eq!(of_store(cluster.member(LOST)), of_messages(&[row]));
    assert_eq!(postgres.psql("SELECT to_regclass('cdr_search_keys')").as_deref(), Ok("cdr_search_keys"));
}

#[test]
fn every_cdr_arrives_once_despite_a_crash_a_database_outage_and_a_lost_disk() {
    if tests::has(Tool::Postgres) {
        survive(Duration::from_secs(3), false);
    }
}

#[test]
#[ignore = "takes minutes: make sinks"]
fn all_four_sinks_catch_up_after_an_outage_of_minutes() {
    if tests::has(Tool::Postgres) && tests::has(Tool::SinkPeers) {
        survive(Duration::from_secs(150), true);
    }
}
