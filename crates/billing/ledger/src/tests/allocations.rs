//! Allocations of bundle seconds, and of the credit of calls that were taken over.

use super::*;
use crate::credit::{BalanceAndDailyAmounts, CreditRequest, LimitScope, member};

const ACME: &str = "[[account]]\nname = 'acme'\ncurrency = 'EUR'\nbilling = 'prepaid'\nbalance = '0'\n\
                    bundle = [{ name = 'uk', minutes = 10, prefixes = ['44'] }]";
/// The month of day 20,000.
const OCTOBER_BUNDLE_BOOK: &str = "bundle:acme:uk:19997";

fn request(node: u64, sequence: u64, uses: i64, lacks: i64) -> CreditRequest {
    let (run, uses, lacks) = (
        NodeRun { node, number: 1 },
        BalanceAndDailyAmounts::both(Money(uses)),
        BalanceAndDailyAmounts::both(Money(lacks)),
    );
    CreditRequest { run, sequence, uses, lacks, ..CreditRequest::default() }
}

impl World {
    /// Returns the requester's allowance.
    fn lend(&mut self, book: &str, request: CreditRequest) -> i64 {
        let run = request.run;
        self.make(&Change::Enter(vec![BalanceOperation::Lend { account: book.into(), request }]));
        self.ledger.standing(self.tables.accounts().get("acme").unwrap(), book, run).allowance.balance.0
    }
}

#[test]
fn nodes_share_the_seconds_of_a_bundle_and_each_month_starts_anew() {
    let mut world = World::new(ACME);
    assert_eq!(world.lend(OCTOBER_BUNDLE_BOOK, request(1, 1, 0, 400)), 400);
    assert_eq!(world.lend(OCTOBER_BUNDLE_BOOK, request(2, 1, 0, 400)), 200);
    let Change::Book(charged) = booking(0, (None, 1), &[("acme", 5)]) else { panic!("a booking") };
    let (account, bundle) = ("acme".into(), "uk".into());
    let usage = vec![BundleUsage { account, bundle, minutes: 10, day: Day(20_000), seconds: 300, amount: Money(5) }];
    world.make(&Change::Book(CdrPosting { usage, ..charged }));
    assert_eq!(world.lend(OCTOBER_BUNDLE_BOOK, request(2, 2, 200, 400)), 200, "posting frees nothing");
    world.lend(OCTOBER_BUNDLE_BOOK, request(1, 2, 300, 0));
    assert_eq!(world.lend(OCTOBER_BUNDLE_BOOK, request(2, 3, 200, 400)), 300);
    assert_eq!(world.lend("bundle:acme:uk:20058", request(1, 1, 0, 900)), 600);
    assert!(world.ledger.books().book(OCTOBER_BUNDLE_BOOK).is_none());
    assert_eq!((world.ledger.books().all().count(), world.balance("acme").as_str()), (1, "0.000000"));
}

#[test]
fn overdrawn_account_and_one_at_its_daily_limit_cannot_use_bundles() {
    for (paid, charged, may) in [(5, 5, true), (4, 5, false), (20, 10, false)] {
        let mut world = World::new(&format!("{ACME}\ndaily_spend_limit = '0.00001'"));
        world.make(&Change::Pay(payment("acme", "r", paid)));
        world.make(&booking(0, (None, 1), &[("acme", charged)]));
        assert_eq!(world.ledger.may_use_bundles(world.tables.accounts().get("acme").unwrap(), Day(20_000)), may);
    }
}

#[test]
fn spent_credit_of_an_adopted_call_leaves_only_a_fenced_node_and_only_once() {
    for (is_fenced, allowance) in [(true, 220), (false, 130)] {
        let mut world = World::new(ACME);
        world.make(&Change::Pay(payment("acme", "r", 240)));
        world.lend("acme", request(2, 1, 130, 10));
        if is_fenced {
            let incarnation = world.cluster.member(2).unwrap().incarnation;
            world.cluster.apply(&ClusterChange::Fence { node: 2, incarnation, ends_drain: false });
        }
        for sequence in [1, 1, 2] {
            let adopted = CreditRequest { inherited: vec![(2, Money(120))], ..request(1, sequence, 130, 500) };
            assert_eq!(world.lend("acme", adopted), allowance);
        }
    }
}

#[test]
fn adopted_call_within_a_bundle_counts_once_against_the_daily_limit() {
    let parts = [LimitScope::Balance.funds(Money(10)), LimitScope::Daily.funds(Money(60))];
    for parts in [parts, [parts[1], parts[0]]] {
        let mut world = World::new(&format!("{ACME}\ndaily_spend_limit = '0.0001'"));
        world.make(&Change::Pay(payment("acme", "r", 50)));
        // The failed node has also spent 20 on calls that have ended.
        world.lend(
            "acme",
            CreditRequest {
                uses: BalanceAndDailyAmounts { balance: Money(30), today: Money(80) },
                ..request(2, 1, 0, 0)
            },
        );
        let incarnation = world.cluster.member(2).unwrap().incarnation;
        world.cluster.apply(&ClusterChange::Fence { node: 2, incarnation, ends_drain: false });
        let (account, run) = (world.tables.accounts()["acme"].clone(), NodeRun { node: 1, number: 1 });
        let (mut heir, now) = (
            member::NodeCredit::new(run, world.ledger.terms(&account, "acme"), false),
            primitives::clock::Instant::ORIGIN,
        );
        for spent in parts {
            heir.inherit(2, spent);
            heir.adopt(now, Day(0), spent);
            while let Some(member::Effect::Enter(request)) = heir.poll_effect() {
                // Spare credit for the new node would hide what is left.
                world.lend("acme", CreditRequest { stocks: false, ..request });
                heir.read(now, &world.ledger.standing(&account, "acme", run));
            }
        }
        assert_eq!(world.ledger.standing(&account, "acme", run).free, BalanceAndDailyAmounts::both(Money(20)));
    }
}

#[test]
fn replica_that_knows_no_tax_reserve_allocates_the_same_credit() {
    let mut worlds = [World::new(ACME), World::new(ACME)];
    let reserve = TaxReserve { percent: 20.into(), ..TaxReserve::default() };
    worlds[0].ledger.set_tax_reserve(&"acme".into(), Some(reserve));
    for world in &mut worlds {
        world.make(&Change::Pay(payment("acme", "r", 1_200)));
    }
    let change = Change::Enter(worlds[0].ledger.credit_entries(&"acme".into(), request(1, 1, 0, 1_200)).collect());
    for world in &mut worlds {
        world.make(&change);
        assert_eq!((world.ledger.books().lent("acme"), world.balance("acme").as_str()), (Money(1_000), "0.001200"));
    }
    assert_eq!(worlds[0].ledger.books().book("acme"), worlds[1].ledger.books().book("acme"));
}
