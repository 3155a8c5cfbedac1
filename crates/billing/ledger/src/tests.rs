mod allocations;
mod recurring;

use super::*;
use crate::credit::{Day, NodeRun};
use placement::{ClusterChange, Member, PROTOCOL_VERSION};
use schema::Document;

/// The outbox of node 1, and that of node 2.
const OUTBOXES: [u64; 2] = [71, 72];

struct World {
    ledger: Ledger,
    tables: Tables,
    cluster: Cluster,
    payments: Vec<Payment>,
}

fn member(name: &str) -> Member {
    Member {
        id: 0,
        name: name.into(),
        site: name.into(),
        mesh: "127.0.0.1:7060".into(),
        http: "".into(),
        sip: Vec::new(),
        witness: false,
        incarnation: 0,
        liveness: Liveness::Up,
        protocol: PROTOCOL_VERSION,
    }
}

impl World {
    fn new(accounts: &str) -> Self {
        let mut cluster = Cluster::default();
        cluster.apply(&ClusterChange::Found { id: "c".into(), secret: [0; 32], founder: member("fra-1") });
        cluster.apply(&ClusterChange::Join(member("lon-1")));
        let (ledger, payments) = (Ledger::default(), Vec::new());
        let mut world = Self { ledger, tables: Tables::default(), cluster, payments };
        world.rows(accounts);
        world
    }

    /// Applies a document.
    fn rows(&mut self, text: &str) {
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads");
        self.tables = self.tables.with_document(&document, schema::ApplyScope::Merge).expect("it is valid").0;
    }

    fn make(&mut self, change: &Change) -> ChangeOutcome {
        let asked: Vec<&Payment> = match change {
            Change::Pay(payment) => vec![payment],
            Change::Restore(payments) => payments.iter().collect(),
            Change::Enter(_) | Change::Book(_) | Change::Warned { .. } => Vec::new(),
            Change::Renew(_) | Change::RestorePlans { .. } => Vec::new(),
            Change::Bill { .. } | Change::RestoreBilling(_) | Change::Recover(_) => Vec::new(),
        };
        let is_known = |known: &&Payment| asked.iter().any(|payment| payment.is_of(known));
        let known: Vec<Payment> = self.payments.iter().filter(is_known).cloned().collect();
        let around = ApplyContext { tables: &self.tables, cluster: &self.cluster };
        let (outcome, _) = self.ledger.apply(change, around, &known);
        if outcome == ChangeOutcome::Done {
            let news = asked.into_iter().filter(|payment| !known.iter().any(|known| known.is_of(payment)));
            self.payments.extend(news.cloned().collect::<Vec<_>>());
        }
        outcome
    }

    fn open(&mut self) {
        let entries =
            self.ledger.unopened(&self.tables).map(|account| BalanceOperation::Open { account: account.clone() });
        let entries = entries.collect();
        self.make(&Change::Enter(entries));
    }

    fn balance(&self, account: &str) -> String {
        self.ledger.books().book(account).map_or_else(String::new, |book| book.balance().to_string())
    }
}

fn payment(account: &str, reference: &str, millionths: i64) -> Payment {
    Payment {
        account: account.into(),
        reference: reference.to_owned(),
        amount: Money(millionths),
        at: 1,
        who: "anna".to_owned(),
        correction: String::new(),
        token: String::new(),
        request: 7,
    }
}

fn booking(node: usize, (after, until): (Option<u64>, u64), charges: &[(&str, i64)]) -> Change {
    let charge = |(account, amount): &(&str, i64)| DailyCallCharge {
        account: (*account).into(),
        run: Some(NodeRun { node: node as u64 + 1, number: 1 }),
        day: Day(20_000),
        amount: Money(*amount),
    };
    let (outbox, node) = (OUTBOXES[node], node as u64 + 1);
    Change::Book(CdrPosting {
        usage: Vec::new(),
        node,
        outbox,
        after,
        until,
        charges: charges.iter().map(charge).collect(),
        settled: Vec::new(),
    })
}

const ACME: &str = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nbilling = \"prepaid\"\nbalance = \"250.00\"\n";

#[test]
fn reapplying_a_file_does_not_refill_the_balance() {
    let mut world = World::new(ACME);
    assert_eq!(world.ledger.unopened(&world.tables).count(), 1);
    world.open();
    assert_eq!(world.make(&booking(0, (None, 5), &[("acme", 236_800_000)])), ChangeOutcome::Done);
    assert_eq!(world.balance("acme"), "13.200000");
    world.rows(ACME);
    world.rows(&ACME.replace("250", "300"));
    world.open();
    assert_eq!((world.balance("acme").as_str(), world.ledger.unopened(&world.tables).count()), ("13.200000", 0));
    // Neither does it come back with the account.
    world.tables.delete(&schema::RowKey::Account("acme".into()));
    world.rows(ACME);
    world.open();
    assert_eq!(world.balance("acme"), "13.200000");
}

#[test]
fn an_account_may_get_its_opening_balance_later() {
    let mut world = World::new("[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\n");
    world.open();
    assert_eq!((world.balance("acme").as_str(), world.ledger.unopened(&world.tables).count()), ("0.000000", 0));
    world.rows(ACME);
    assert_eq!(world.ledger.unopened(&world.tables).count(), 1);
    world.open();
    assert_eq!(world.balance("acme"), "250.000000");
}

#[test]
fn a_payment_counts_once_for_each_reference_of_its_account() {
    let mut world = World::new(&format!("{ACME}[[account]]\nname = \"other\"\ncurrency = \"EUR\"\n"));
    let first = payment("acme", "SEPA 1", 100_000_000);
    assert_eq!(world.make(&Change::Pay(first.clone())), ChangeOutcome::Done);
    let again = Payment { amount: Money(5), at: 2, ..first.clone() };
    assert_eq!(world.make(&Change::Pay(again)), ChangeOutcome::Known(first));
    assert_eq!(world.balance("acme"), "350.000000", "with its opening balance");
    assert_eq!(world.make(&Change::Pay(payment("other", "SEPA 1", 1))), ChangeOutcome::Done, "another account's");
    assert_eq!(world.make(&Change::Pay(payment("acne", "SEPA 2", 1))), ChangeOutcome::NoAccount);
    // One that was taken out of the tables can still be settled.
    world.tables.delete(&schema::RowKey::Account("acme".into()));
    assert_eq!(world.make(&Change::Pay(payment("acme", "back", -350_000_000))), ChangeOutcome::Done);
    assert_eq!(world.balance("acme"), "0.000000");
}

#[test]
fn cdrs_are_posted_from_the_previous_offset() {
    let mut world = World::new(ACME);
    let first = booking(0, (None, 5), &[("acme", 1)]);
    assert_eq!(world.make(&first), ChangeOutcome::Done);
    assert_eq!(world.make(&first), ChangeOutcome::Elsewhere(Some(5)), "asked again over a lost answer");
    assert_eq!(world.make(&booking(0, (Some(4), 9), &[("acme", 1)])), ChangeOutcome::Elsewhere(Some(5)));
    assert_eq!(world.make(&booking(0, (Some(5), 9), &[("acme", 2), ("gone", 3)])), ChangeOutcome::Done);
    assert_eq!(world.make(&booking(0, (Some(9), 8), &[])), ChangeOutcome::Elsewhere(Some(9)), "never back");
    assert_eq!(world.make(&booking(1, (None, 3), &[("acme", 10)])), ChangeOutcome::Done, "another outbox");
    assert_eq!((world.balance("acme").as_str(), world.balance("gone").as_str()), ("249.999987", "-0.000003"));
    world.cluster.apply(&ClusterChange::Remove(2));
    assert_eq!(world.make(&booking(1, (Some(3), 4), &[("acme", 10)])), ChangeOutcome::Stranger);
}

#[test]
fn ledger_is_rebuilt_from_its_stored_values() {
    let mut world = World::new(ACME);
    let changes = [
        booking(0, (None, 5), &[("acme", 11)]),
        Change::Pay(payment("acme", "x", 5)),
        Change::Warned { account: "acme".into(), below: Some(Money(3)) },
    ];
    let (mut written, around) = (Vec::new(), ApplyContext { tables: &world.tables, cluster: &world.cluster });
    for change in &changes {
        let (outcome, StorageWrites { keys, .. }) = world.ledger.apply(change, around, &[]);
        assert_eq!(outcome, ChangeOutcome::Done);
        written.extend(keys.iter().filter_map(|key| world.ledger.kept(key)));
    }
    let mut again = Ledger::default();
    for kept in written {
        let text = serde_json::to_string(&kept).expect("it is written");
        again.insert(serde_json::from_str(&text).expect("it reads"));
    }
    assert_eq!(again.books().book("acme"), world.ledger.books().book("acme"));
    assert_eq!((again.place(OUTBOXES[0]), again.warned("acme")), (Some(5), Some(Money(3))));
}

#[test]
fn a_backup_of_another_cluster_is_entered_once() {
    let mut world = World::new(ACME);
    let restored = vec![payment("acme", "SEPA 1", 100_000_000), payment("acme", "calls until then", -40_000_000)];
    world.make(&Change::Restore(restored.clone()));
    assert_eq!(world.balance("acme"), "310.000000");
    world.make(&Change::Restore(restored));
    assert_eq!(world.balance("acme"), "310.000000");
    let known = world.make(&Change::Pay(payment("acme", "SEPA 1", 100_000_000)));
    assert!(matches!(known, ChangeOutcome::Known(_)), "its references are known here");
}
