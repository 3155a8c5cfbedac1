//! Account balances as operators see them: payments and call charges, whatever fails between a CDR and the ledger.

use std::collections::HashSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use local_cluster::{FaultTarget, NetworkLink};
use serde_json::Value;
use tests::cdr::millionths;
use tests::cluster::Member;
use tests::node::finals;
use tests::process::{holds_within, sleep_until, wait_until};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::timing::{HANG_LIMIT, eventually};
use tests::{Agent, Cdr, Cluster, Lab, Node, Tool};

use crate::cdr::records::{remove, running, wait_copied, written};
use crate::signalling::calls::{wide, wide_of};

const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// Records of a node that died are decided on when it is back, and files have been written.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
const LOST_NODE: &str = "lon-1";
/// The host number of the billing system.
const BILLING_HOST: u8 = 60;
/// Every second of a call costs another amount with six decimals.
const PRICES: &str = "
[[account]]
name = \"acme\"
currency = \"EUR\"
billing = \"prepaid\"
balance = \"1000.00\"
plan = \"retail\"
sell_deck = \"acme-sell\"
[[deck]]
name = \"acme-sell\"
currency = \"EUR\"
[[deck.rate]]
prefix = \"44\"
rate = \"0.6173\"
connect_fee = \"0.0107\"
";

fn account<'a>(listing: &'a Value, name: &str) -> &'a Value {
    let all = listing["accounts"].as_array().unwrap_or_else(|| panic!("no list: {listing}"));
    all.iter().find(|account| account["name"] == name).unwrap_or_else(|| panic!("no {name}: {listing}"))
}

pub(crate) fn balance(listing: &Value, name: &str) -> i64 {
    millionths(account(listing, name)["balance"].as_str().expect("a balance"))
}

fn cost(rows: &[Cdr]) -> i64 {
    rows.iter().filter(|row| !row.sell_amount.is_empty()).map(|row| millionths(&row.sell_amount)).sum()
}

/// A call that costs something: one that is over within the same millisecond does not.
#[track_caller]
fn talk(pbx: &Agent, node: &Node<'_>) {
    let call = pbx.dial(&node.sip(), "4420123456", HANG_LIMIT).expect("answered");
    sleep_until(Instant::now() + Duration::from_millis(5));
    assert_eq!(pbx.ask(&call, "BYE", &node.sip()).map(|(code, _)| code), Some(200));
}

/// The spend of `acme`, on which all running nodes must agree.
fn spent(cluster: &Cluster<'_>) -> Option<i64> {
    let all: HashSet<i64> = running(cluster).map(|member| balance(&member.json(&["accounts"]), "acme")).collect();
    all.iter().next().filter(|_| all.len() == 1).map(|balance| 1_000_000_000 - balance)
}

/// The ledger has what these rows have charged, to the last digit.
#[track_caller]
fn agrees(cluster: &Cluster<'_>, rows: &[Cdr]) {
    let (cost, mut known) = (cost(rows), None);
    let agrees = eventually(Duration::from_secs(10), || {
        known = spent(cluster);
        known == Some(cost)
    });
    assert!(agrees, "the records say {cost}, the ledger {known:?}\n{}", cluster.logs());
    assert!(cost > 0, "no call has cost anything: {rows:#?}");
}

pub(crate) fn priced(cluster: &Cluster<'_>) {
    let revision = cluster.member("fra-1").put_tables(PRICES).expect("taken");
    cluster.wait_revision(revision, WAIT_TIMEOUT);
}

#[test]
fn every_call_is_charged_once_whichever_node_dies_while_posting() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    priced(&cluster);
    let mut answered = HashSet::new();
    for victim in [LOST_NODE, "fra-1", LOST_NODE] {
        let offered = cluster.sip().iter().flat_map(|node| (0..8).map(|_| pbx.call(node, "4420123456"))).collect();
        answered.extend(pbx.settle(offered, WAIT_TIMEOUT).answered);
        // These end while the node books, and dies, at another moment of its second each time.
        (0..12).for_each(|_| pbx.hang_up_one());
        holds_within(WAIT_TIMEOUT, || cluster.member(victim).metric("tandem_cdr_pending", "") > 0.0);
        cluster.kill(victim);
        cluster.restart(victim);
        cluster.wait_formed();
    }
    pbx.hang_up_all(WAIT_TIMEOUT);
    let rows = written(&cluster, &[], &answered);
    agrees(&cluster, &rows);
}

/// The other nodes know how most of these calls ended, but not all. Some had been taken over from another node before.
#[test]
fn calls_that_end_as_their_node_is_cut_off_are_charged_once() {
    const CALLS: usize = 24;
    if !tests::has(Tool::Nft) {
        return;
    }
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    // A row that is in a file, or about to be, is final and never re-examined.
    cluster.member(LOST_NODE).keep_records(10);
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    priced(&cluster);
    let offered = cluster.sip().iter().cycle().take(CALLS).map(|node| pbx.call(node, "4420123456")).collect();
    let calls = pbx.settle(offered, WAIT_TIMEOUT).answered;
    assert_eq!(calls.len(), CALLS, "{}", cluster.logs());
    let wait_replicated = |cluster: &Cluster<'_>| {
        wait_until("each call has a replica", SETTLE_TIMEOUT, || {
            running(cluster).map(|member| member.metric("tandem_checkpoints_kept", "")).sum::<f64>() >= CALLS as f64
        });
    };
    wait_replicated(&cluster);
    cluster.kill("fra-1");
    cluster.restart("fra-1");
    cluster.wait_formed();

    let (node, (late, early)) = (cluster.member(LOST_NODE).sip(), calls.split_at(3));
    for call in &calls {
        wait_until("a call goes on", SETTLE_TIMEOUT, || {
            pbx.ask(call, "INFO", &node).is_some_and(|(code, _)| code == 200)
        });
    }
    // The restarted node has lost its replicas, and the CDR of a call without one is final at once.
    wait_replicated(&cluster);
    for call in early {
        assert_eq!(pbx.ask(call, "BYE", &node).map(|(code, _)| code), Some(200), "{}", cluster.logs());
    }
    let cut =
        |other: &str| NetworkLink { one: FaultTarget::Site("lon".into()), other: FaultTarget::Site(other.into()) };
    ["fra", "ams"].iter().for_each(|other| cluster.set_cut(&cut(other), true));
    late.iter().for_each(|call| pbx.hang_up(call, &node));
    wait_until("it does not know who closes the last ones", SETTLE_TIMEOUT, || {
        cluster.member(LOST_NODE).metric("tandem_cdr_undecided", "") > 0.0
    });
    ["fra", "ams"].iter().for_each(|other| cluster.set_cut(&cut(other), false));
    cluster.wait_formed();
    pbx.hang_up_all(WAIT_TIMEOUT);
    let rows = written(&cluster, &[], &calls.into_iter().collect());
    assert_eq!(finals(&rows).len(), CALLS);
    agrees(&cluster, &rows);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_node_that_is_lost_with_its_disk_leaves_no_call_without_its_charge() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    priced(&cluster);
    let node = cluster.member(LOST_NODE).sip();
    let (mut answered, mut over) = (HashSet::new(), 0);
    wait_until("some of its records are in a file", SETTLE_TIMEOUT, || {
        let calls = pbx.settle((0..5).map(|_| pbx.call(&node, "4420123456")).collect(), WAIT_TIMEOUT).answered;
        for call in calls.iter().take(3) {
            assert_eq!(pbx.ask(call, "BYE", &node).map(|(code, _)| code), Some(200));
            over += 1;
        }
        answered.extend(calls);
        !cluster.member(LOST_NODE).cdrs().is_empty()
    });
    cluster.wait_removable(LOST_NODE);
    // A call whose end has no copy yet would live on with another node.
    wait_copied(cluster.member(LOST_NODE), over);
    cluster.kill(LOST_NODE);
    let collected = cluster.member(LOST_NODE).cdrs();
    fs::remove_dir_all(&cluster.member(LOST_NODE).node().data_dir).expect("its folder");
    remove(&cluster, LOST_NODE);
    pbx.hang_up_all(WAIT_TIMEOUT);
    let mut rows = written(&cluster, &collected, &answered);
    // The node may have died between writing a file and telling its replica, which then exports those rows again.
    let mut surviving = rows.drain(..rows.len() - collected.len()).collect::<Vec<_>>();
    rows.retain(|row| !surviving.iter().any(|other| other.id == row.id && other.sell_amount == row.sell_amount));
    rows.append(&mut surviving);
    agrees(&cluster, &rows);
}

/// The carrier, which is another account than its customer.
fn carrier(lab: &Lab) -> String {
    format!(
        "[[account]]\nname = \"carrier\"\ncurrency = \"EUR\"\n[[trunk]]\nname = \"alpha\"\naccount = \"carrier\"\n[trunk.egress]\n\
         gateways = [{{ address = \"{}:{PORT}\" }}]",
        lab.host(GATEWAY)
    )
}

fn node(lab: &Lab) -> Node<'_> {
    node_with(lab, PRICES)
}

fn node_with<'lab>(lab: &'lab Lab, prices: &str) -> Node<'lab> {
    let tables = Tables::default().ingress("pbx", lab.host(CALLER), "").plan("retail", &["alpha"]);
    Node::start(lab, &tables.with(&carrier(lab)).with(prices))
}

/// Accepts the next webhook request, and returns its body.
#[track_caller]
fn hooked(listener: &TcpListener) -> Value {
    let mut asked = None;
    wait_until("the web hook is called", SETTLE_TIMEOUT, || {
        asked = listener.accept().ok();
        asked.is_some()
    });
    let (mut stream, _) = asked.expect("somebody has come");
    let (mut request, mut piece) = (Vec::new(), [0; 1024]);
    while !request.ends_with(b"}") {
        let count = stream.read(&mut piece).expect("readable");
        assert!(count > 0, "the body comes whole");
        request.extend_from_slice(&piece[..count]);
    }
    stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").expect("answered");
    let text = String::from_utf8(request).expect("text");
    let (_, body) = text.split_once("\r\n\r\n").expect("a body");
    serde_json::from_str(body).expect("JSON")
}

#[test]
fn low_balance_webhook_fires_during_a_long_call() {
    let lab = Lab::shared();
    let billing = TcpListener::bind((lab.host(BILLING_HOST), 0)).expect("the lab's addresses are free");
    billing.set_nonblocking(true).expect("a socket can be asked without waiting");
    let url = format!("http://{}/low", billing.local_addr().expect("it is bound"));
    let warned = format!("prepaid\"\nwarn_below = \"9.50\"\nwarn_url = \"{url}\"");
    // A fifth of a unit per second.
    let prices = PRICES.replace("1000.00", "10.00").replace("0.6173", "12.00").replace("prepaid\"", &warned);
    let node = node_with(&lab, &prices);
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let call = pbx.dial(&node.sip(), "4420123456", HANG_LIMIT).expect("answered");
    let reported = hooked(&billing);
    assert_eq!(
        (reported["event"].as_str(), reported["account"].as_str()),
        (Some("balance_below"), Some("acme")),
        "{reported}"
    );
    assert!((0..9_500_000).contains(&millionths(reported["balance"].as_str().expect("an amount"))), "{reported}");
    let has = || balance(&node.json(&["accounts"]), "acme");
    assert_eq!((pbx.talking(), has()), (1, 10_000_000), "no record says it yet");
    assert_eq!(pbx.ask(&call, "BYE", &node.sip()).map(|(code, _)| code), Some(200));
    let cost = cost(&node.wait_cdrs(1));
    wait_until("the call is charged", WAIT_TIMEOUT, || has() == 10_000_000 - cost);
    assert!(billing.accept().is_err(), "once is enough");
}

#[test]
fn a_warn_url_that_does_not_respond_delays_no_other() {
    let lab = Lab::shared();
    let billing = TcpListener::bind((lab.host(BILLING_HOST), 0)).expect("the lab's addresses are free");
    billing.set_nonblocking(true).expect("a socket can be asked without waiting");
    let url = format!("http://{}/low", billing.local_addr().expect("it is bound"));
    let account = |number| {
        format!(
            "[[account]]\nname = 'low{number}'\ncurrency = 'EUR'\nbilling = 'prepaid'\n\
             balance = '1.00'\nwarn_below = '5.00'\nwarn_url = '{url}'\n"
        )
    };
    let _node = node_with(&lab, &format!("{PRICES}\n{}", String::from_iter((0..12).map(account))));
    let mut requests = Vec::new();
    // One at a time, their timeouts would take a minute.
    wait_until("all are called", Duration::from_secs(30), || {
        requests.extend(billing.accept().ok());
        requests.len() == 12
    });
}

#[track_caller]
fn run_cli(node: &Node<'_>, words: &[&str], status: i32, parts: &[&str]) {
    let (code, output) = node.cli(words);
    assert!(code == Some(status) && parts.iter().all(|part| output.contains(part)), "{words:?}: {code:?} {output}");
}

#[test]
fn payment_is_posted_once_and_an_invalid_one_is_reported() {
    let lab = Lab::shared();
    let node = node(&lab);
    let pay = |words: &[&'static str]| [&["accounts", "pay"][..], words].concat();
    run_cli(&node, &pay(&["acme", "100.00", "--ref", "SEPA 1"]), 0, &["100.00 posted as `SEPA 1`", "acme has 1100.00"]);
    run_cli(&node, &pay(&["acme", "100", "--ref", "SEPA 1"]), 0, &[": nothing has changed", "1100.00"]);
    run_cli(&node, &pay(&["acme", "90", "--ref", "SEPA 1"]), 2, &["SEPA 1", "with the amount 100.00, not 90.00"]);
    run_cli(&node, &pay(&["acme", "1.005", "--ref", "SEPA 2"]), 2, &["amount", "3 decimals, but EUR has 2"]);
    run_cli(&node, &pay(&["acme", "12,50", "--ref", "SEPA 2"]), 2, &["`12,50` is not a valid amount"]);
    run_cli(&node, &pay(&["acne", "5", "--ref", "SEPA 2"]), 2, &["no account `acne`", "did you mean `acme`?"]);
    run_cli(&node, &pay(&["acme", "-5", "--ref", "SEPA 2"]), 2, &["reduces the balance", "--correction"]);
    let correction = pay(&["acme", "-0.000001", "--ref", "note 9", "--correction", "paid twice"]);
    run_cli(&node, &correction, 0, &["acme has 1099.999999"]);
    run_cli(&node, &["accounts", "payments", "acme"], 0, &["SEPA 1", "note 9", "paid twice"]);
    assert_eq!(balance(&node.json(&["accounts"]), "acme"), 1_099_999_999);
}

#[test]
fn applying_tables_never_changes_a_balance() {
    let lab = Lab::shared();
    let mut node = node(&lab);
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    talk(&pbx, &node);
    let cost = cost(&node.wait_cdrs(1));
    let has = |node: &Node<'_>| balance(&node.json(&["accounts"]), "acme");
    wait_until("the call is charged", WAIT_TIMEOUT, || has(&node) == 1_000_000_000 - cost);
    assert!(
        cost > 0
            && millionths(account(&node.json(&["accounts"]), "acme")["spent_today"].as_str().expect("it is told"))
                == cost
    );

    let exported = node.cli(&["export"]).1;
    let exported = lab.write("exported.toml", &exported);
    run_cli(&node, &["apply", "-f", &exported.to_string_lossy()], 0, &["nothing to change"]);
    let more = lab.write("more.toml", &PRICES.replace("1000.00", "3000.00"));
    run_cli(&node, &["apply", "-f", &more.to_string_lossy()], 0, &["the opening balance is already posted"]);
    node.kill();
    node.restart();
    assert_eq!(has(&node), 1_000_000_000 - cost);

    // Renamed: the old one keeps what it has, and has it when it comes back.
    let called = |name: &str| {
        let tables = Tables::default().ingress("pbx", lab.host(CALLER), "").with(&carrier(&lab));
        let text = format!("{}\n{}", tables.text(), PRICES.replace("balance = \"1000.00\"\n", ""));
        let file = lab.write("renamed.toml", &text.replace("\"acme\"", &format!("\"{name}\"")));
        file.to_string_lossy().into_owned()
    };
    run_cli(
        &node,
        &["apply", "--prune", "-f", &called("acme-ltd")],
        0,
        &["account acme is deleted with a balance of 999."],
    );
    let listing = node.json(&["accounts"]);
    assert_eq!(account(&listing, "acme")["billing"], "removed");
    assert_eq!((balance(&listing, "acme"), balance(&listing, "acme-ltd")), (1_000_000_000 - cost, 0));
    run_cli(&node, &["accounts", "pay", "acme", "5", "--ref", "late"], 2, &["has been deleted"]);
    run_cli(&node, &["apply", "-f", &called("acme")], 0, &["+ account acme"]);
    assert_eq!(has(&node), 1_000_000_000 - cost);
}

#[test]
fn a_backup_brings_the_balances_to_another_cluster_once() {
    let lab = Lab::shared();
    let path = lab.path("accounts.backup");
    let file = path.to_string_lossy();
    let first = node(&lab);
    let (pbx, carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    talk(&pbx, &first);
    let cost = cost(&first.wait_cdrs(1));
    drop((pbx, carrier));
    run_cli(&first, &["accounts", "pay", "acme", "7.50", "--ref", "SEPA 1"], 0, &["posted"]);
    let has = |node: &Node<'_>| balance(&node.json(&["accounts"]), "acme");
    let left = 1_007_500_000 - cost;
    wait_until("the call is charged", WAIT_TIMEOUT, || has(&first) == left);
    run_cli(&first, &["backup", &file], 0, &["rows of revision"]);
    // In the backup's own cluster the ledger is unchanged.
    run_cli(&first, &["accounts", "pay", "acme", "1", "--ref", "SEPA 2"], 0, &["posted"]);
    run_cli(&first, &["restore", &file], 0, &["nothing to change"]);
    assert_eq!(has(&first), left + 1_000_000);
    first.stop();
    fs::remove_dir_all(lab.path("data")).expect("its disk is lost");

    let fresh = Node::start(&lab, &Tables::default().with("[[account]]\nname = \"else\"\ncurrency = \"EUR\""));
    for _ in 0..2 {
        run_cli(&fresh, &["restore", &file], 0, &["balances of"]);
        assert_eq!(has(&fresh), left);
    }
    run_cli(&fresh, &["accounts", "pay", "acme", "7.50", "--ref", "SEPA 1"], 0, &[": nothing has changed"]);
}

#[test]
fn calls_since_the_backup_are_charged_once_after_the_tables_are_lost() {
    let lab = Lab::shared();
    let (mut node, file) = (node(&lab), lab.path("accounts.backup").display().to_string());
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    run_cli(&node, &["backup", &file], 0, &["rows of revision"]);
    let before_any_posting = fs::read_to_string(&file).expect("written");
    assert!(before_any_posting.contains("\"logs\":["), "a restore needs them to charge unposted calls");
    fs::remove_file(&file).expect("written");
    talk(&pbx, &node);
    run_cli(&node, &["backup", &file], 0, &["rows of revision"]);
    talk(&pbx, &node);
    let has = |node: &Node<'_>| balance(&node.json(&["accounts"]), "acme");
    let left = 1_000_000_000 - cost(&node.wait_cdrs(2));
    wait_until("the calls are charged", WAIT_TIMEOUT, || has(&node) == left);
    node.kill();
    fs::remove_dir_all(lab.path("data/tables")).expect("the tables are lost");
    node.restart();
    for _ in 0..2 {
        run_cli(&node, &["restore", &file], 0, &["balances of"]);
        assert_eq!(has(&node), left);
    }
}

/// Those who are asked say which they are.
#[test]
fn every_node_reports_the_same_account_state() {
    let lab = Lab::shared();
    let (cluster, _pbx, _carrier) = wide(&lab);
    priced(&cluster);
    let paid = cluster.member(LOST_NODE).cli(&["accounts", "pay", "acme", "1", "--ref", "x"]);
    assert_eq!(paid.0, Some(0), "{}", paid.1);
    wait_until("all know it", WAIT_TIMEOUT, || spent(&cluster) == Some(-1_000_000));
    let measured =
        || running(&cluster).filter(|member: &&Member| member.metric("tandem_account_balance", "acme") > 0.0);
    wait_until("one of them tells it to Prometheus", WAIT_TIMEOUT, || measured().count() == 1);
}

#[test]
fn a_prepaid_carrier_is_used_only_while_we_have_credit_with_it() {
    let lab = Lab::shared();
    let vendor = format!(
        "[[account]]\nname = \"alpha\"\ncurrency = \"EUR\"\nvendor_credit_limit = \"0\"\n\
         [[trunk]]\nname = \"alpha\"\naccount = \"alpha\"\n\
         egress = {{ gateways = [\"{}:{PORT}\"], buy_deck = \"alpha\" }}\n\
         [[deck]]\nname = \"alpha\"\ncurrency = \"EUR\"\n\
         rate = [{{ prefix = \"44\", rate = \"0.25\", first_rate = \"1.25\", initial = 60, next = 60 }}]\n",
        lab.host(GATEWAY)
    );
    let tables = Tables::default().ingress("pbx", lab.host(CALLER), "").plan("retail", &["alpha"]);
    let mut node = Node::start(&lab, &tables.with(&vendor).with(PRICES));
    let (pbx, carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let is_routed = |node: &Node<'_>| node.cli(&["route", "pbx", "4420123456"]).0 == Some(0);
    let owed = |node: &Node<'_>| account(&node.json(&["accounts"]), "alpha")["vendor"]["balance"].clone();
    wait_until("the unpaid carrier is skipped", WAIT_TIMEOUT, || !is_routed(&node));
    run_cli(&node, &["accounts", "pay", "alpha", "1", "--vendor", "--ref", "wire 1"], 0, &["with alpha has 1.00"]);
    wait_until("the paid carrier is used", WAIT_TIMEOUT, || is_routed(&node));
    let explained = ["first increment at 1.25", "a call of 6 s loses 1.17757 EUR (sold 1/1, bought 60/60)"];
    run_cli(&node, &["route", "pbx", "4420123456"], 0, &explained);
    talk(&pbx, &node);
    assert_eq!(node.wait_cdrs(1)[0].buy_amount, "1.250000");
    wait_until("the carrier runs dry", WAIT_TIMEOUT, || !is_routed(&node));
    assert_eq!(pbx.dial(&node.sip(), "4420123456", HANG_LIMIT).err(), Some(404));
    run_cli(&node, &["route", "pbx", "4420123456"], 1, &["our credit with alpha is used up"]);
    assert_eq!(node.metric("tandem_vendor_balance", "account=\"alpha\""), -0.25);
    run_cli(&node, &["accounts"], 0, &["-0.25", "skipped: no credit"]);
    run_cli(&node, &["accounts", "payments", "alpha", "--vendor"], 0, &["wire 1"]);
    drop((pbx, carrier));

    node.kill();
    node.restart();
    wait_until("the carrier is still skipped", WAIT_TIMEOUT, || !is_routed(&node));
    assert_eq!((owed(&node), balance(&node.json(&["accounts"]), "alpha")), ("-0.25".into(), 0));
    let path = lab.path("vendors.backup");
    run_cli(&node, &["backup", &path.to_string_lossy()], 0, &["rows of revision"]);
    drop(node);
    let lab = Lab::shared();
    let fresh = Node::start(&lab, &Tables::default().with("[[account]]\nname = \"else\"\ncurrency = \"EUR\""));
    run_cli(&fresh, &["restore", &path.to_string_lossy()], 0, &["balances of"]);
    assert_eq!(owed(&fresh), "-0.25");
}
