//! The ledger of accounts: on all nodes alike, once, and spared from members that would lack a part of it.

use crate::fixture::{Fixture, document};
use crate::fleet::{Fleet, Node, until};
use ledger::credit::{AccountBook, Money};
use ledger::{CdrPosting, Change, ChangeOutcome, DailyCallCharge, Payment};
use raft_store::{DocumentApplyOptions, RpcKind, TableStoreError};

const ACME: &str = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"250.00\"\n";

fn payment(reference: &str, units: i64) -> Payment {
    Payment {
        account: "acme".into(),
        reference: reference.to_owned(),
        amount: Money(units * 1_000_000),
        at: units.unsigned_abs(),
        who: "anna".to_owned(),
        correction: String::new(),
        token: String::new(),
        request: 0,
    }
}

fn balance(node: &Node) -> String {
    node.handle.books().book("acme").map(AccountBook::balance).map_or_else(String::new, |balance| balance.to_string())
}

async fn apply(node: &Node, text: &str) {
    node.handle.apply(document(text), DocumentApplyOptions::default()).await.expect("applied");
    node.handle.open_accounts().await.expect("opened");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_payment_counts_once_over_lost_answers_and_restarts() {
    let mut fleet = Fleet::new(3, true).await;
    apply(fleet.node(1), ACME).await;
    let follower = fleet.follower().await;
    fleet.net.lose_answers(follower.id, RpcKind::Forward, 2);
    let paid = follower.handle.pay(payment("SEPA 1", 100)).await.expect("booked");
    assert_eq!(paid, ChangeOutcome::Done, "a repeated payment is posted only once");
    assert_eq!(balance(follower), "350.000000", "who asked sees it at once");
    until("all have it", || fleet.up().all(|node| balance(node) == "350.000000")).await;
    let again = fleet.node(1).handle.pay(payment("SEPA 1", 100)).await.expect("answered");
    assert!(matches!(again, ChangeOutcome::Known(known) if known.who == "anna"));
    // Neither does the same file refill it, nor a way back.
    fleet.node(2).handle.pay(payment("SEPA 2", 7)).await.expect("booked");
    apply(fleet.node(3), ACME).await;
    fleet.node(3).handle.rollback(0, raft_store::Authorship::default(), false).await.expect("back");
    apply(fleet.node(3), ACME).await;
    for number in 1..=3 {
        fleet.stop(number).await;
    }
    for number in 1..=3 {
        fleet.start(number).await;
    }
    until("all have it again", || fleet.up().all(|node| balance(node) == "357.000000")).await;
    let payments = fleet.node(2).handle.payments(Some("acme"), 10).await.expect("readable");
    let references: Vec<&str> = payments.iter().map(|payment| payment.reference.as_str()).collect();
    assert_eq!(references, ["SEPA 1", "SEPA 2"], "the newest first");
    assert!(fleet.node(1).handle.history().len() < 4, "the history of the tables lists none of it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_later_has_the_ledger_and_all_can_compare_it() {
    let mut fleet = Fleet::new(1, false).await;
    apply(fleet.node(1), ACME).await;
    let charge = DailyCallCharge { account: "acme".into(), run: None, day: ledger::credit::Day(1), amount: Money(1) };
    let booking = |after, until| CdrPosting {
        node: 1,
        outbox: 9,
        after,
        until,
        charges: vec![charge.clone()],
        usage: Vec::new(),
        settled: Vec::new(),
    };
    for at in 0..20 {
        let after = (at > 0).then_some(at);
        let change = Change::Book(booking(after, at + 1));
        assert_eq!(fleet.node(1).handle.submit(change).await.expect("booked"), ChangeOutcome::Done);
    }
    let late = fleet.node(1).handle.submit(Change::Book(booking(Some(3), 30))).await.expect("answered");
    assert_eq!(late, ChangeOutcome::Elsewhere(Some(20)));
    let newcomer = fleet.add().await;
    until("it has the ledger", || balance(fleet.node(newcomer)) == "249.999980").await;
    assert_eq!(fleet.node(newcomer).handle.ledger().place(9), Some(20));
    let [one, other] = [1, newcomer].map(|node| fleet.node(node).handle.content());
    assert_eq!(fleet.node(1).handle.is_same(&other), Some(true));
    let lacking = raft_store::TablesDigest { cluster: one.cluster.wrapping_add(1), ..one };
    assert_eq!(fleet.node(1).handle.is_same(&lacking), Some(false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_omits_the_balances_of_accounts_that_never_prepaid() {
    let fleet = Fleet::new(1, false).await;
    let handle = &fleet.node(1).handle;
    apply(fleet.node(1), &ACME.replace("balance = \"250.00\"\n", "")).await;
    let charges =
        vec![DailyCallCharge { account: "acme".into(), run: None, day: ledger::credit::Day(1), amount: Money(7) }];
    let booking =
        CdrPosting { node: 1, outbox: 9, after: None, until: 1, charges, usage: Vec::new(), settled: Vec::new() };
    assert_eq!(handle.submit(Change::Book(booking)).await.expect("booked"), ChangeOutcome::Done);
    assert_eq!(balance(fleet.node(1)), "-0.000007");
    // A correction of it would hold its calls to money elsewhere, and end them.
    assert!(handle.statement().await.expect("readable").accounts.is_empty());
    handle.pay(payment("SEPA 1", 1)).await.expect("booked");
    assert_eq!(handle.statement().await.expect("readable").accounts, [("acme".into(), Money(999_993))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_number_of_accounts_is_opened_at_once() {
    let fleet = Fleet::new(1, false).await;
    let prepaid = |at: usize| crate::fixture::account(&format!("a{at}")) + "billing = \"prepaid\"\nbalance = \"1\"\n";
    apply(fleet.node(1), &(0..2_100).map(prepaid).collect::<String>()).await;
    let handle = &fleet.node(1).handle;
    assert_eq!(handle.ledger().unopened(handle.view().tables()).count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ledger_is_not_written_while_a_member_does_not_support_it() {
    let fleet = Fleet::speaking(5, 2).await;
    fleet.node(1).handle.apply(document(ACME), DocumentApplyOptions::default()).await.expect("applied");
    for node in fleet.up() {
        let refused = node.handle.pay(payment("SEPA 1", 1)).await.expect_err("it waits for both");
        assert!(matches!(&refused, TableStoreError::Older(why) if why.contains("n1, n2")), "{refused}");
    }
    assert!(fleet.up().all(|node| node.handle.books().book("acme").is_none()));
}

/// The node founded its cluster with the previous release, and nothing makes it start a new incarnation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_alone_keeps_accounts_once_it_is_upgraded() {
    let dir = tempfile::tempdir().expect("a folder");
    let speaking = |protocol: u32| {
        let me = placement::Member { protocol, ..raft_store::member("node", "here", "") };
        raft_store::Options { alone: Some(me), ..raft_store::Options::new(dir.path()) }
    };
    let older = Fixture::with(speaking(5)).await.expect("opens");
    assert!(older.handle.keeps_ledger().is_err());
    older.close().await;
    let fixture = Fixture::with(speaking(placement::PROTOCOL_VERSION)).await.expect("opens again");
    until("it is known as what it is", || fixture.handle.keeps_ledger().is_ok()).await;
    fixture.apply(ACME).await.expect("applied");
    assert_eq!(fixture.handle.pay(payment("SEPA 1", 1)).await.expect("booked"), ChangeOutcome::Done);
    fixture.close().await;
}
