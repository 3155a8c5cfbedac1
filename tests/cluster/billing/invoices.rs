//! The page on invoices, typed on real nodes with real calls.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use serde_json::Value;
use tests::cdr::millionths;
use tests::cluster::Member;
use tests::page::Page;
use tests::process::wait_until;
use tests::tables::Tables;
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Cluster, Lab, Node};

use crate::billing::accounts::balance;
use crate::cdr::records::{running, written};
use crate::signalling::calls::wide_of;

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const NODES: [&str; 3] = ["fra-1", "lon-1", "ams-1"];
/// 2031-01-31T20:00:00Z, three hours before February begins in Berlin.
const MONTH_END_EVENING: i64 = 22_310 * 24 * HOUR_SECONDS + 20 * HOUR_SECONDS;
const CALLS: i64 = 6;

/// The accounts of the page, and a deck by which each call costs `fee`.
fn tables(page: &Page, fee: &str) -> String {
    let accounts = page.blocks("").concat().replace("sell_deck", "plan = \"retail\"\nsell_deck");
    let rate = format!("{{ prefix = '44', rate = '0', connect_fee = '{fee}', destination = '=UK' }}");
    format!("{accounts}[[deck]]\nname = 'sell'\ncurrency = 'EUR'\nrate = [{rate}]\n")
}

fn typed(member: &Member, page: &Page, heading: &str) -> String {
    typed_for("2031-01", |words| member.cli(words), page, heading)
}

fn typed_for(month: &str, cli: impl Fn(&[&str]) -> (Option<i32>, String), page: &Page, heading: &str) -> String {
    let run = |command: &String| {
        let command = command.replace("2026-12", month);
        let mut parts = command.split('"');
        let words: Vec<&str> =
            parts.next().unwrap_or_default().split_whitespace().skip(1).chain(parts.next()).collect();
        let (status, output) = cli(&words);
        assert_eq!(status, Some(0), "{command}: {output}");
        output
    };
    page.commands(heading).iter().filter(|command| command.starts_with("tandem")).map(run).collect()
}

fn customer_token(member: &Member, account: &str) -> String {
    let created = member.json(&["tokens", "create", account, "--role", "customer", "--account", account]);
    created["token"].as_str().expect("a token").to_owned()
}

#[test]
fn a_month_is_invoiced_once_on_any_node_then_rerated_and_restored() {
    let (lab, page) = (Lab::shared(), Page::read("billing/invoices.md"));
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let [clock, ..] = NODES.map(|name| WallClock::of(&mut cluster, &lab, name));
    let ahead = MONTH_END_EVENING - SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs().cast_signed();
    clock.set(ahead);
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let revision = cluster.apply(NODES[0], &tables(&page, "1.111111"));
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let offered = cluster.sip().iter().cycle().take(CALLS as usize).map(|node| pbx.call(node, "4420123456")).collect();
    let answered: HashSet<String> = pbx.settle(offered, WAIT_TIMEOUT).answered.into_iter().collect();
    assert_eq!(cluster.member(NODES[0]).cli(&["invoices", "close", "2031-01", "--account", "acme"]).0, Some(2));
    pbx.hang_up_all(WAIT_TIMEOUT);
    written(&cluster, &[], &answered);
    let owed = |member: &Member| -balance(&member.json(&["accounts"]), "acme");
    wait_until("the calls are charged", WAIT_TIMEOUT, || owed(cluster.member(NODES[0])) == CALLS * 1_111_111);

    clock.set(ahead + 4 * HOUR_SECONDS);
    let is_ready = |member: &Member| member.cli(&["invoices", "close", "2031-01", "--dry-run"]).0 == Some(0);
    wait_until("the store is complete", WAIT_TIMEOUT, || NODES.iter().all(|name| is_ready(cluster.member(name))));
    let urls = NODES.map(|name| cluster.member(name).node().url());
    let results = std::thread::scope(|scope| {
        let close = |url: &String| tests::node::run(&["invoices", "close", "2031-01", "--node", url]).1;
        urls.each_ref().map(|url| scope.spawn(move || close(url))).map(|thread| thread.join().expect("it ran"))
    });
    assert!(results.iter().all(|result| result.contains("INV-000001")), "{results:?}");
    assert_eq!(results.concat().matches("already_closed").count(), 2, "{results:?}");
    let shown = typed(cluster.member(NODES[1]), &page, "Close a period");
    assert!(
        shown.contains("Example Telecom GmbH") && shown.contains("7.94 EUR") && !shown.contains("alpha"),
        "{shown}"
    );
    assert_eq!(shown.matches(",%3DUK,").count(), CALLS as usize, "{shown}");
    assert!(typed(cluster.member(NODES[2]), &page, "Statements").contains("-7.94"));

    let revision = cluster.apply(NODES[0], &tables(&page, "1"));
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    assert!(typed(cluster.member(NODES[0]), &page, "Re-rating").contains("INV-000002"));
    cluster.kill(NODES[2]);
    cluster.restart(NODES[2]);
    cluster.wait_formed();
    wait_until("the store is complete", WAIT_TIMEOUT, || {
        cluster.member(NODES[2]).cli(&["rerate", "2031-01"]).0 == Some(0)
    });
    assert!(!typed(cluster.member(NODES[2]), &page, "Re-rating").contains("INV-"));
    // Paid, so that its status is the same by the true clock of the restored node.
    cluster.member(NODES[0]).json(&["accounts", "pay", "acme", "10.00", "--ref", "INV-000001"]);
    wait_until("all nodes have the payment", WAIT_TIMEOUT, || NODES.iter().all(|name| owed(cluster.member(name)) < 0));
    let listing = cluster.member(NODES[0]).json(&["invoices"]);
    let total = |invoice: &Value| millionths(invoice["total"].as_str().expect("a total"));
    let totals: Vec<i64> = listing["invoices"].as_array().expect("a list").iter().map(total).collect();
    assert_eq!(totals, [-800_000, 7_940_000]);
    for member in running(&cluster) {
        assert_eq!((member.json(&["invoices"]), owed(member)), (listing.clone(), -2_860_000), "{}", member.name());
    }

    let (first, backup) = (cluster.member(NODES[0]), lab.path("invoices.backup").to_string_lossy().into_owned());
    assert_eq!(first.cli(&["backup", &backup]).0, Some(0));
    assert_only_the_customer_sees_its_invoice(first);
    let other = Lab::shared();
    let fresh = Node::start(&other, &Tables::default());
    for _ in 0..2 {
        let (status, output) = fresh.cli(&["restore", &backup, "--yes"]);
        assert_eq!(status, Some(0), "{output}");
        assert_eq!(
            (fresh.json(&["invoices"]), balance(&fresh.json(&["accounts"]), "acme")),
            (listing.clone(), 2_860_000)
        );
    }
    assert_no_number_is_reused(&fresh);
}

fn assert_no_number_is_reused(restored: &Node<'_>) {
    let credit = || restored.cli(&["invoices", "credit", "INV-000001", "1.00", "--reason", "Outage", "--ref", "1"]).1;
    assert!(credit().contains("tandem invoices resume"));
    for (last, status) in [("INV-000001", 2), ("INX-000007", 2), ("INV-000007", 0)] {
        assert_eq!(restored.cli(&["invoices", "resume", last]).0, Some(status), "{last}");
    }
    assert!(credit().contains("INV-000008"));
}

fn assert_only_the_customer_sees_its_invoice(member: &Member) {
    for (token, status) in [("acme", 0), ("us", 2)].map(|(account, status)| (customer_token(member, account), status)) {
        let ask = |command: &str| member.cli(&[command.split(' ').collect(), vec!["--token", &token]].concat());
        for form in ["--json", "--html", "--calls"] {
            assert_eq!(ask(&format!("invoices show INV-000001 {form}")).0, Some(status), "{form}");
        }
        assert_eq!(ask("accounts statement acme 2031-01").0, Some(status));
        assert_eq!(ask("invoices").1.contains("INV-000001"), status == 0);
        for command in [
            "rerate 2031-01",
            "accounts charge acme -5 Discount --ref own",
            "invoices credit INV-000001 1 --ref own --reason Own",
            "invoices cancel INV-000001 --reason Own",
            "invoices reissue INV-000001 --reason Own",
        ] {
            let (status, output) = ask(command);
            assert!(status == Some(2) && output.contains("token"), "{command}: {output}");
        }
    }
}

/// The total and the status of each document, oldest first.
fn documents(node: &Node<'_>) -> Vec<String> {
    let brief = |it: &Value| format!("{} {}", it["total"], it["settlement"]["status"]).replace('"', "");
    node.json(&["invoices"])["invoices"].as_array().expect("a list").iter().rev().map(brief).collect()
}

#[test]
fn one_off_charges_are_invoiced_corrected_paid_and_closed_automatically() {
    let (lab, page, taxes) = (Lab::shared(), Page::read("billing/invoices.md"), Page::read("billing/taxes.md"));
    let node = Node::start(&lab, &Tables::default());
    let run = |command: &str| node.json(&command.split(' ').collect::<Vec<_>>());
    let type_twice = |heading| [(); 2].map(|()| typed_for("2020-12", |words| node.cli(words), &page, heading));
    let configure = |seller: &str, customer: &str| {
        let (blocks, file) = (page.blocks(""), lab.path("accounts.toml"));
        let text = [&*blocks[0], seller, &*blocks[1], customer].concat().replace("sell_deck", "# sell_deck");
        std::fs::write(&file, text).expect("writable");
        let (status, output) = node.cli(&["apply", "-f", &file.to_string_lossy()]);
        assert_eq!(status, Some(0), "{output}");
    };
    configure("", "");
    type_twice("One-off charges");
    run("accounts charge acme 100 Setup --date 2020-10-05 --ref setup");
    run("accounts charge us 7 Rent --date 2020-12-05 --ref rent");
    wait_until("the store is complete", WAIT_TIMEOUT, || {
        node.cli(&["invoices", "close", "2020-12", "--dry-run"]).0 == Some(0)
    });
    let left = run("invoices close 2020-12")["uninvoiced"].take();
    let left: Vec<_> =
        left.as_array().expect("a list").iter().map(|it| [it["cause"].clone(), it["amount"].clone()]).collect();
    assert_eq!(left, [["earlier_period", "100.00"], ["no_seller", "7.00"]]);

    let reverse_charge = taxes.blocks("Reverse charge and exemptions").concat();
    configure("", &reverse_charge);
    let (status, output) = node.cli(&["invoices", "reissue", "INV-000001", "--reason", "Wrong tax"]);
    assert!(status == Some(2) && output.contains("acme has no `tax_id`"), "{output}");
    assert_eq!(documents(&node), ["116.62 open"], "a refused reissue cancels nothing");
    configure("", &format!("tax_id = 'ATU12345678'\n{reverse_charge}"));
    type_twice("Correct an invoice");
    let corrected = ["116.62 cancelled", "-11.90 credited", "-104.72 credited", "88.00 cancelled", "-88.00 credited"];
    assert_eq!(documents(&node), corrected);
    assert!(node.cli(&["invoices", "show", "INV-000004", "--html"]).1.contains("Reverse charge: Article 196"));

    configure("", "");
    run("invoices close 2020-10");
    run("accounts charge acme 10 Support --date 2021-01-05 --ref support");
    configure(&page.blocks("Close periods automatically").concat(), "");
    wait_until("the month closes by itself", WAIT_TIMEOUT, || documents(&node).len() == corrected.len() + 2);
    assert!(run("accounts pay us 11.90 --ref SEPA/INV-000007")["warning"].is_string(), "it is the invoice of acme");
    run("accounts pay acme 11.90 --ref SEPA/INV-000007");
    assert_eq!(documents(&node)[corrected.len()..], ["119.00 open", "11.90 paid"]);
    assert!(!type_twice("Paid and overdue").concat().contains("INV-"), "none is due yet");
    assert_eq!(run("invoices show INV-000007")["summary"]["not_itemised"], "0.00");
    assert_eq!(balance(&run("accounts"), "acme"), -119_000_000);
}
