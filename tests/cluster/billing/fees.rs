//! Monthly fees and bundles on real nodes, together with inbound, forwarded and vendor charges.

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, SystemTime};

use serde_json::Value;
use tests::cdr::millionths;
use tests::cluster::Member;
use tests::page::Page;
use tests::process::wait_until;
use tests::tables::Tables;
use tests::timing::eventually;
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Agent, Cdr, Cluster, Lab, Node};

use crate::billing::accounts::balance;
use crate::cdr::records::{running, written};
use crate::signalling::calls::wide_of;

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const NODES: [&str; 3] = ["fra-1", "lon-1", "ams-1"];
/// 2031-01-31T20:00:00Z, three hours before February begins in Berlin.
const MONTH_END_EVENING: i64 = 22_310 * 24 * HOUR_SECONDS + 20 * HOUR_SECONDS;
const OPENING_BALANCE: i64 = 1_000_000_000;
/// A call within the bundle of `acme`, and one to a toll-free number that `bolt` forwards.
const CALLED: [&str; 2] = ["4420123456", "448001230000"];

const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
timezone = "Europe/Berlin"
billing = "prepaid"
balance = "1000.00"
plan = "retail"
sell_deck = "special"
fee = [{ name = "service", amount = "31.00" }, { name = "dids", per = "number", amount = "3.10" }]
bundle = [{ name = "london", minutes = 1, prefixes = ["4420"] }]
[[account]]
name = "bolt"
currency = "EUR"
plan = "retail"
sell_deck = "list"
inbound_deck = "inbound"
fee = [{ name = "dids", per = "number", amount = "6.20" }]
[[number]]
number = "+448001230000"
account = "bolt"
to = "number:+447700900123"
[[zone]]
name = "uk"
prefixes = ["44"]
[[deck]]
name = "list"
currency = "EUR"
rate = [
  { prefix = "44", rate = "0.6173", first_rate = "0.9", initial = 6 },
  { prefix = "447", rate = "0.0111", origin = "uk", surcharge = true },
]
[[deck]]
name = "special"
currency = "EUR"
base = "list"
decimals = 4
round_amount = "up"
rate = [{ prefix = "4420", rate = "0.3331", connect_fee = "0.0107", initial = 7 }]
[[deck]]
name = "inbound"
currency = "EUR"
rate = [{ prefix = "44800", rate = "0.0719", initial = 2 }]
[[deck]]
name = "cost"
currency = "EUR"
rate = [{ prefix = "44", rate = "0.0913" }]
[[trunk]]
name = "alpha"
account = "alpha"
egress = { gateways = ["GATEWAY"], tech_prefix = "9900", buy_deck = "cost" }
"#;

fn spare_number(account: &str) -> String {
    format!("[[number]]\nnumber = \"+442071239999\"\naccount = \"{account}\"\nto = \"number:+447700900124\"\n")
}

fn entries(listing: &Value) -> Vec<Value> {
    listing["entries"].as_array().unwrap_or_else(|| panic!("no list: {listing}")).clone()
}

fn amount(entry: &Value) -> i64 {
    millionths(entry["amount"].as_str().expect("an amount"))
}

/// An account's fees as `DATE NAME AMOUNT`, oldest first.
fn fees(member: &Member, account: &str) -> Vec<String> {
    let all = entries(&member.json(&["accounts", "entries", account]));
    let line = |entry: &Value| ["date", "name", "amount"].map(|key| entry[key].as_str().unwrap_or_default()).join(" ");
    all.iter().rev().filter(|entry| entry["kind"] == "fee").map(line).collect()
}

/// What the CDRs charge to an account.
fn charged(rows: &[Cdr], account: &str) -> i64 {
    let of_row = |row: &Cdr| {
        let others: Vec<Value> = serde_json::from_str(&row.other_charges).unwrap_or_default();
        let others: i64 = others.iter().filter(|charge| charge["account"] == account).map(amount).sum();
        others + if row.payer == account { millionths(&row.sell_amount) } else { 0 }
    };
    rows.iter().map(of_row).sum()
}

/// The credit for the one-minute bundle. Each month's calls are on one day.
fn bundle_credit(rows: &[Cdr]) -> i64 {
    let mut months = BTreeMap::<bool, (i64, i64)>::new();
    for row in rows.iter().filter(|row| row.called_in.ends_with(CALLED[0]) && !row.sell_amount.is_empty()) {
        let (seconds, cost) = months.entry(row.ended.as_str() >= "2031-01-31T23").or_default();
        *seconds += row.billed_seconds.parse::<i64>().expect("seconds");
        *cost += millionths(&row.sell_amount);
    }
    assert!(months.len() == 2 && months[&false].0 > 60, "the bundle must run out in January: {months:?}");
    months.values().map(|(seconds, cost)| (2 * cost * seconds.min(&60) + seconds) / (2 * seconds)).sum()
}

fn call_through_each_node(cluster: &Cluster<'_>, pbx: &Agent) -> Vec<String> {
    let nodes = cluster.sip();
    let offered = nodes.iter().flat_map(|node| CALLED.iter().cycle().take(6).map(|called| pbx.call(node, called)));
    pbx.settle(offered.collect(), WAIT_TIMEOUT).answered
}

#[test]
fn balances_equal_entries_minus_cdrs_through_node_failures_and_an_outage_at_the_end_of_a_month() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let [clock, ..] = NODES.map(|name| WallClock::of(&mut cluster, &lab, name));
    let ahead = MONTH_END_EVENING - SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs().cast_signed();
    clock.set(ahead);
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let gateway = format!("{}:{}", lab.host(tests::cluster::ALPHA), tests::cluster::CARRIER_PORT);
    let revision = cluster.apply(NODES[0], &(TABLES.replace("GATEWAY", &gateway) + &spare_number("acme")));
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    wait_until("the first fees are posted", WAIT_TIMEOUT, || fees(cluster.member(NODES[0]), "acme").len() == 2);

    // The leader fails with a change of fees and the CDRs of some calls still to post. Then another node fails.
    let mut answered = HashSet::new();
    for is_leader in [true, false] {
        answered.extend(call_through_each_node(&cluster, &pbx));
        let leader = cluster.leader().expect("a leader");
        let victim = if is_leader { leader } else { cluster.other_than(&leader).name().to_owned() };
        cluster.member(&victim).put_tables(&spare_number("bolt")).expect("applied");
        (0..9).for_each(|_| pbx.hang_up_one());
        cluster.kill(&victim);
        cluster.restart(&victim);
        cluster.wait_formed();
    }
    pbx.hang_up_all(WAIT_TIMEOUT);
    NODES.iter().for_each(|name| cluster.kill(name));
    clock.set(ahead + 3 * HOUR_SECONDS);
    cluster.start_all();
    cluster.wait_formed();
    answered.extend(call_through_each_node(&cluster, &pbx));
    pbx.hang_up_all(WAIT_TIMEOUT);
    assert_eq!(cluster.member(NODES[1]).cli(&["accounts", "pay", "bolt", "5.00", "--ref", "1"]).0, Some(0));

    let explained = cluster.member(NODES[0]).cli(&["route", "wide", CALLED[0]]).1;
    assert!(explained.contains("the bundle london of acme covers the call"), "{explained}");
    let rows = written(&cluster, &[], &answered);
    let cost: i64 = rows.iter().filter(|row| !row.buy_amount.is_empty()).map(|row| millionths(&row.buy_amount)).sum();
    let (acme, bolt) = (bundle_credit(&rows) - 41_600_000, 5_000_000 - 400_000);
    let wanted = [acme, OPENING_BALANCE + acme - charged(&rows, "acme"), bolt, bolt - charged(&rows, "bolt"), -cost];
    assert!(cost > 0 && charged(&rows, "bolt") > 0, "{rows:#?}");
    for member in running(&cluster) {
        let listed = |account| entries(&member.json(&["accounts", "entries", account])).iter().map(amount).sum::<i64>();
        let mut found = [0; 5];
        let agrees = eventually(WAIT_TIMEOUT, || {
            let all = member.json(&["accounts"]);
            let alpha = all["accounts"].as_array().into_iter().flatten().find(|account| account["name"] == "alpha");
            let owed = alpha.and_then(|alpha| alpha["vendor"]["balance"].as_str()).map_or(0, millionths);
            found = [listed("acme"), balance(&all, "acme"), listed("bolt"), balance(&all, "bolt"), owed];
            found == wanted
        });
        assert!(agrees, "{}: {found:?}, not {wanted:?}\n{}", member.name(), cluster.logs());
        let january = ["2031-01-31 dids -0.40", "2031-01-31 service -1.00", "2031-01-31 dids 0.10"];
        assert_eq!(
            fees(member, "acme"),
            [&january[..], &["2031-02-01 dids -9.30", "2031-02-01 service -31.00"]].concat()
        );
        assert_eq!(fees(member, "bolt"), ["2031-01-31 dids -0.20"; 2], "it is still January in UTC");
    }
}

#[test]
fn fees_of_the_manual_are_listed_and_a_restore_does_not_charge_them_again() {
    let (lab, page) = (Lab::shared(), Page::read("billing/fees.md"));
    let path = lab.path("fees.backup");
    let (file, listing) = (path.to_string_lossy(), ["accounts", "entries", "acme"]);
    let first = Node::start(&lab, &Tables::default().with(&page.blocks("")[0]));
    wait_until("the fees are posted", WAIT_TIMEOUT, || entries(&first.json(&listing)).len() == 2);
    let typed = |command: &String| first.cli(&command.split(' ').skip(1).collect::<Vec<_>>()).1;
    let shown: String = page.commands("").iter().map(typed).collect();
    for part in ["40.00", "uk-fixed", "1000:00", "10 x 2.00 per channel"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    let newest = first.json(&["accounts", "entries", "acme", "--limit", "1"]);
    let rest = first.json(&["accounts", "entries", "acme", "--after", newest["next"].as_str().expect("a cursor")]);
    let posted = entries(&first.json(&listing));
    assert_eq!([entries(&newest), entries(&rest)].concat(), posted);
    assert!(entries(&first.json(&["accounts", "entries", "acme", "--month", "2020-01"])).is_empty());
    assert_eq!(first.cli(&["accounts", "entries", "acme", "--month", "May"]).0, Some(2));
    assert_eq!(first.cli(&["backup", &file]).0, Some(0));
    first.stop();
    std::fs::remove_dir_all(lab.path("data")).expect("its disk is lost");

    // The operator applies the tables first, so the new cluster has charged the same days.
    let fresh = Node::start(&lab, &Tables::default().with(&page.blocks("")[0]));
    wait_until("the fees are posted", WAIT_TIMEOUT, || entries(&fresh.json(&listing)).len() == 2);
    for _ in 0..2 {
        assert_eq!(fresh.cli(&["restore", &file]).0, Some(0));
        let restored = entries(&fresh.json(&listing));
        assert!(restored.len() == 5 && posted.iter().all(|entry| restored.contains(entry)), "{restored:#?}");
        let sums = [&posted, &restored].map(|entries| entries.iter().map(amount).sum::<i64>());
        assert_eq!(sums, [balance(&fresh.json(&["accounts"]), "acme"); 2]);
    }
}
