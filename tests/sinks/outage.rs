//! A cluster keeps and invoices every CDR through a crash, a database outage and the loss of a disk.

use crate::carrier::{BALANCE_MICROS, PBX, section, tables};
use crate::receiver::Receiver;
use crate::servers::{ClickHouse, Kafka, Postgres};
use cdr::{Cdr, Column};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, SystemTime};
use tests::cdr::millionths;
use tests::cluster::{ALPHA, CARRIER_PORT, Member, row};
use tests::process::{holds_within, report, sleep_until, wait_until};
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Agent, Cluster, Lab, Tool};

const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const CRASHED_NODE: &str = "ams-1";
const LOST_NODE: &str = "lon-1";
/// 2031-02-01T00:00:00Z, when a billing period ends.
const PERIOD_END: i64 = 22_311 * 24 * HOUR_SECONDS;

/// The size of a trial.
#[derive(Clone, Copy)]
struct Trial {
    /// How long the sinks are down.
    outage: Duration,
    /// The interval between rounds of calls, which is also the duration of most calls.
    pace: Duration,
    /// Whether it includes ClickHouse and Kafka, and loses a disk while calls begin and end.
    is_full: bool,
}

/// The `id` and sell amount of each row, sorted.
type Amounts = Vec<(String, i64)>;

fn running<'a>(cluster: &'a Cluster<'_>) -> impl Iterator<Item = &'a Member> {
    cluster.members().iter().filter(|member| member.is_started())
}

/// Calls on all running nodes, in rounds. One call per node and round stays up until the end of the trial.
struct Load {
    pbx: Agent,
    pace: Duration,
    /// The Call-IDs of all answered calls.
    answered: Vec<String>,
    /// The calls that the next round ends, with their nodes.
    ending: Vec<(String, String)>,
}

impl Load {
    /// Places the calls of one round and ends those of the previous one, without waiting for responses.
    fn offer(&mut self, cluster: &Cluster<'_>) -> Vec<(String, Vec<String>)> {
        let place = |node: String| (node.clone(), (0..10).map(|_| self.pbx.call(&node, "4420123456")).collect());
        let offered = running(cluster).map(Member::sip).map(place).collect();
        self.ending.drain(..).for_each(|(call, node)| self.pbx.hang_up(&call, &node));
        offered
    }

    fn settle(&mut self, offered: Vec<(String, Vec<String>)>, limit: Duration) {
        for (node, calls) in offered {
            let calls = self.pbx.settle(calls, limit).answered;
            self.ending.extend(calls.iter().skip(1).map(|call| (call.clone(), node.clone())));
            self.answered.extend(calls);
        }
    }

    /// Runs rounds for some time, and returns how many calls were answered.
    fn run(&mut self, cluster: &Cluster<'_>, duration: Duration) -> usize {
        let (began, before) = (Instant::now(), self.answered.len());
        while began.elapsed() < duration {
            let (round, offered) = (Instant::now(), self.offer(cluster));
            self.settle(offered, WAIT_TIMEOUT);
            sleep_until(round + self.pace);
        }
        self.answered.len() - before
    }

    /// Kills a node in the middle of a round, when it has answered its first call. If it loses its disk, its calls of
    /// this round need not get a CDR: on a busy machine, it answers before its standby has acknowledged them.
    fn kill(&mut self, cluster: &mut Cluster<'_>, name: &str) {
        let (mut offered, victim) = (self.offer(cluster), cluster.member(name).sip());
        let first = offered.iter().filter(|(node, _)| *node == victim).map(|(_, calls)| calls[0].clone());
        self.pbx.settle(first.collect(), WAIT_TIMEOUT);
        cluster.kill(name);
        offered.retain(|(node, _)| name != LOST_NODE || *node != victim);
        self.settle(offered, self.pace);
    }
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
fn lose_node(cluster: &mut Cluster<'_>, load: &mut Load, trial: Trial) -> Vec<tests::Cdr> {
    let lost = cluster.member(LOST_NODE);
    assert!(holds_within(RECOVERY_TIMEOUT, || lost.metric("tandem_cdr_sink_lag_rows", "sink=\"postgres\"") > 0.0));
    cluster.wait_removable(LOST_NODE);
    if trial.is_full {
        load.kill(cluster, LOST_NODE);
    } else {
        // The calls of the short trial are so short that their CDRs could be lost before they are replicated.
        wait_until("its backlog is exported and replicated", RECOVERY_TIMEOUT, || {
            ["tandem_cdr_pending", "tandem_cdr_unreplicated"].iter().all(|it| lost.metric(it, "") == 0.0)
        });
        cluster.kill(LOST_NODE);
    }
    let collected = cluster.member(LOST_NODE).cdrs();
    std::fs::remove_dir_all(&cluster.member(LOST_NODE).node().data_dir).expect("its directory");
    wait_until("it is removed", RECOVERY_TIMEOUT, || {
        cluster.other_than(LOST_NODE).cli(&["cluster", "remove", LOST_NODE]).0 == Some(0)
    });
    collected
}

/// The rows of all CSV files, once each answered call has its final row.
fn exported(cluster: &Cluster<'_>, collected: &[tests::Cdr], answered: &[String]) -> Amounts {
    let mut rows = Vec::new();
    let is_complete = holds_within(RECOVERY_TIMEOUT, || {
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

fn balance(member: &Member) -> Option<i64> {
    row(&member.json(&["accounts"]), "thrifty").and_then(|it| it["balance"].as_str().map(millionths))
}

/// Invoices the days before and after [`PERIOD_END`]. The invoices must list each charged call, and explain the
/// balance.
fn assert_invoiced(cluster: &Cluster<'_>, expected: &Amounts) {
    let (member, mut invoices) = (cluster.member(CRASHED_NODE), Vec::new());
    for day in ["2031-01-31", "2031-02-01"] {
        let close = ["invoices", "close", day, "--account", "thrifty"];
        let is_ready = || member.cli(&[&close[..], &["--dry-run"]].concat()).0 == Some(0);
        assert!(holds_within(RECOVERY_TIMEOUT, is_ready), "{:?}\n{}", member.cli(&close), cluster.logs());
        invoices.extend(member.json(&close)["accounts"][0].get("invoice").cloned());
    }
    let amount = |value: &Value| millionths(value.as_str().expect("an amount"));
    let lines = invoices.iter().flat_map(|invoice| invoice["lines"].as_array().expect("a list"));
    let calls: u64 = lines.filter_map(|line| line["calls"].as_u64()).sum();
    assert_eq!(calls, expected.iter().filter(|(_, amount)| *amount > 0).count() as u64, "{invoices:#?}");
    assert!(invoices.iter().all(|invoice| amount(&invoice["summary"]["not_itemised"]) == 0), "{invoices:#?}");
    let invoiced: i64 = invoices.iter().map(|invoice| amount(&invoice["total"])).sum();
    for member in running(cluster) {
        wait_until("the invoices add up to the balance", RECOVERY_TIMEOUT, || {
            balance(member) == Some(BALANCE_MICROS - invoiced)
        });
    }
    report(&format!("{} invoices for {calls} calls and {invoiced} millionths", invoices.len()));
}

fn survive(trial: Trial) {
    let lab = Lab::shared();
    let (mut postgres, receiver) = (Postgres::new(&lab), Receiver::start(&lab));
    let (clickhouse, kafka) = trial.is_full.then(|| (ClickHouse::start(&lab), Kafka::start(&lab))).unzip();
    let mut sinks = vec![postgres.config(), receiver.config()];
    sinks.extend(clickhouse.iter().map(ClickHouse::config).chain(kafka.iter().map(Kafka::config)));
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    cluster.members().iter().for_each(|member| member.configure(&sinks.iter().map(section).collect::<String>()));
    let [clock, ..] = ["fra-1", CRASHED_NODE, LOST_NODE].map(|name| WallClock::of(&mut cluster, &lab, name));
    // The period ends during the outage.
    let midnight = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970") + Duration::from_secs(8) + trial.outage / 2;
    let ahead = PERIOD_END - midnight.as_secs().cast_signed();
    clock.set(ahead);
    cluster.serve();
    cluster.wait_revision(cluster.apply("fra-1", &tables(&lab)), WAIT_TIMEOUT);
    let (pbx, _carrier) = (Agent::bind(&lab, PBX, 5060), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    let mut load = Load { pbx, pace: trial.pace, answered: Vec::new(), ending: Vec::new() };

    load.run(&cluster, 8 * trial.pace);
    load.kill(&mut cluster, CRASHED_NODE);
    postgres.stop();
    receiver.set_down(true);
    drop(clickhouse);
    kafka.iter().for_each(|kafka| kafka.set_hung(true));
    load.run(&cluster, 2 * trial.pace);
    cluster.restart(CRASHED_NODE);
    cluster.wait_formed();
    assert!(load.run(&cluster, trial.outage) >= 30, "calls do not depend on sinks\n{}", cluster.logs());
    let collected = lose_node(&mut cluster, &mut load, trial);
    postgres.start();
    receiver.set_down(false);
    let clickhouse = trial.is_full.then(|| ClickHouse::start(&lab));
    kafka.iter().for_each(|kafka| kafka.set_hung(false));
    load.run(&cluster, 4 * trial.pace);
    load.pbx.hang_up_all(RECOVERY_TIMEOUT / 4);

    // What the crashed node saw of a call is added some time after that call ends, so the files are read each time.
    let in_files = || exported(&cluster, &collected, &load.answered);
    let holds_all = |name: &str, read: &dyn Fn() -> Amounts| {
        let is_equal = holds_within(RECOVERY_TIMEOUT, || read() == in_files());
        assert!(is_equal, "{name} has {} of {} rows\n{}", read().len(), in_files().len(), cluster.logs());
    };
    holds_all("PostgreSQL", &|| of_table(postgres.psql("SELECT id, sell_amount FROM cdr")));
    holds_all("the HTTP endpoint", &|| of_messages(&receiver.rows()));
    if let Some((clickhouse, kafka)) = clickhouse.zip(kafka) {
        let select = "SELECT id, toDecimalString(coalesce(sell_amount, 0), 6) FROM cdr";
        holds_all("ClickHouse", &|| of_table(clickhouse.sql(select)));
        holds_all("Kafka", &|| of_messages(&kafka.rows()));
    }
    let expected = in_files();
    let charged: i64 = expected.iter().map(|(_, amount)| amount).sum();
    assert!(charged > 0);
    assert_eq!(postgres.psql("SELECT sum(revenue_micros) FROM cdr_totals"), Ok(charged.to_string()));
    for member in running(&cluster) {
        holds_all("the embedded store", &|| of_store(member));
        wait_until("the balance equals the CDRs", RECOVERY_TIMEOUT, || {
            balance(member) == Some(BALANCE_MICROS - charged)
        });
        assert!(!member.log().contains("p%40ss") && !member.log().contains("p@ss"));
    }
    report(&format!("{} CDRs, {} of them exported by the lost node", expected.len(), collected.len()));
    clock.set(ahead + 25 * HOUR_SECONDS);
    assert_invoiced(&cluster, &expected);
}

#[test]
fn search_sink_makes_the_nodes_search_the_database() {
    if !tests::has(Tool::Postgres) {
        return;
    }
    let lab = Lab::shared();
    let postgres = Postgres::new(&lab);
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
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
    wait_until("every node reports its progress", RECOVERY_TIMEOUT, || {
        postgres.psql("SELECT count(*) FROM cdr_progress").as_deref() == Ok("3")
    });
    assert_eq!(of_store(cluster.member(LOST_NODE)), of_messages(&[row]));
    assert_eq!(postgres.psql("SELECT to_regclass('cdr_search_keys')").as_deref(), Ok("cdr_search_keys"));
}

#[test]
fn every_cdr_arrives_once_despite_a_crash_a_database_outage_and_a_lost_disk() {
    if tests::has(Tool::Postgres) {
        survive(Trial { outage: Duration::from_secs(3), pace: Duration::from_millis(250), is_full: false });
    }
}

#[test]
#[ignore = "takes minutes"]
fn all_four_sinks_and_the_invoices_are_complete_after_an_outage_of_minutes() {
    if tests::has(Tool::Postgres) && tests::has(Tool::SinkPeers) {
        survive(Trial { outage: Duration::from_secs(150), pace: Duration::from_secs(2), is_full: true });
    }
}
