//! Monthly fees and bundles.

use super::*;
use primitives::clock::Wall;

const RETAIL: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
timezone = "Pacific/Auckland"
fee = [{ name = "service", amount = "31" }, { name = "dids", per = "number", amount = "3.10", except = ["44800"] }]
[[account]]
name = "bolt"
currency = "EUR"
billing = "prepaid"
fee = [{ name = "dids", per = "number", amount = "6.20" }, { name = "lines", per = "channel", amount = "0.31" }]
[[plan]]
name = "p"
"#;

fn day(date: &str) -> Day {
    Day::parse(date).expect("a date")
}

fn at(date: &str, hour: u64) -> Wall {
    Wall((u64::try_from(day(date).0).expect("after 1970") * 24 + hour) * 3_600_000)
}

fn did(number: &str, account: &str) -> String {
    format!("[[number]]\nnumber = \"+{number}\"\naccount = \"{account}\"\nto = \"plan:p\"\n")
}

/// A ledger with the entries that its store would hold.
struct Office {
    world: World,
    revision: u64,
    entries: BTreeMap<(Name, EntryPosition), LedgerEntry>,
}

impl Office {
    fn new() -> Self {
        Self { world: World::new(RETAIL), revision: 1, entries: BTreeMap::new() }
    }

    fn rows(&mut self, text: &str) {
        self.world.rows(text);
        self.revision += 1;
    }

    /// Applies a change, and checks that the entries add up to each balance and that the state survives storage.
    fn make(&mut self, change: &Change) {
        let around = ApplyContext { tables: &self.world.tables, cluster: &self.world.cluster };
        let (_, writes) = self.world.ledger.apply(change, around, &[]);
        self.entries.extend(writes.entries.into_iter().map(|entry| ((entry.account.clone(), entry.position()), entry)));
        for key in &writes.keys {
            let text = serde_json::to_string(&self.world.ledger.kept(key)).expect("JSON");
            self.world.ledger.insert(serde_json::from_str(&text).expect("it reads"));
        }
        for (account, book) in self.world.ledger.books().all() {
            let listed = self.entries.values().filter(|entry| entry.account == *account).map(|entry| entry.amount);
            assert_eq!(listed.sum::<Money>(), book.paid(), "{account}");
        }
    }

    fn due(&self, now: Wall) -> Change {
        let wanted = Subscriptions::of(&self.world.tables, self.revision);
        Change::Renew(self.world.ledger.renewals(&wanted, now).collect())
    }

    /// Submits the due fees twice, as two leaders might.
    fn renew(&mut self, now: Wall) {
        let due = self.due(now);
        self.make(&due);
        self.make(&due);
        assert_eq!(self.due(now), Change::Renew(Vec::new()));
    }

    fn calls(&mut self, date: &str, seconds: u64, cents: i64) {
        let (account, bundle, amount) = ("acme".into(), "uk".into(), Money(cents * 10_000));
        let usage = vec![BundleUsage { account, bundle, minutes: 10, day: day(date), seconds, amount }];
        let after = self.world.ledger.place(OUTBOXES[0]);
        let Change::Book(booking) = booking(0, (after, after.unwrap_or(0) + 1), &[]) else { unreachable!() };
        let change = Change::Book(CdrPosting { usage, ..booking });
        self.make(&change);
        self.make(&change);
    }

    fn listed(&self, account: &str) -> Vec<String> {
        let own = self.entries.values().filter(|entry| *entry.account == *account);
        own.map(|entry| format!("{} {}", entry.day, shown(entry.amount, None))).collect()
    }
}

#[test]
fn moved_number_is_paid_by_one_account_on_each_day() {
    let mut office = Office::new();
    office.rows(&(did("442071230000", "acme") + &did("448001230000", "acme")));
    office.renew(at("2026-12-11", 0));
    office.rows(&did("442071230000", "bolt"));
    office.renew(at("2026-12-22", 0));
    assert_eq!(office.listed("acme"), ["2026-12-11 -2.10", "2026-12-11 -21.00", "2026-12-22 1.00"]);
    assert_eq!(office.listed("bolt"), ["2026-12-22 -2.00"]);
    assert!(!office.world.ledger.books().book("bolt").expect("charged").is_open(), "a fee is not funding");
}

#[test]
fn month_begins_in_the_time_zone_of_the_account() {
    let mut office = Office::new();
    office.renew(at("2026-12-31", 10));
    assert_eq!(office.listed("acme"), ["2026-12-31 -1.00"]);
    office.renew(at("2026-12-31", 11));
    assert_eq!(office.listed("acme"), ["2026-12-31 -1.00", "2027-01-01 -31.00"]);
    office.renew(at("2026-12-31", 10));
    office.renew(at("2026-12-31", 11));
    assert_eq!(office.listed("acme").len(), 2, "a step back of the clock posts nothing");
}

#[test]
fn missed_months_are_posted_before_a_change() {
    let mut office = Office::new();
    office.renew(at("2026-12-31", 0));
    office.rows(&RETAIL.replace("\"31\"", "\"56\""));
    office.renew(at("2027-02-15", 0));
    let expected =
        ["2026-12-31 -1.00", "2027-01-01 -31.00", "2027-02-01 -31.00", "2027-02-15 15.50", "2027-02-15 -28.00"];
    assert_eq!(office.listed("acme"), expected);
}

#[test]
fn deleted_account_is_refunded_and_a_delayed_renewal_is_ignored() {
    let mut office = Office::new();
    let first = office.due(at("2026-12-01", 0));
    office.make(&first);
    (office.world.tables, office.revision) = (Tables::default(), 2);
    office.renew(at("2026-12-20", 12));
    office.make(&first);
    office.renew(at("2027-01-05", 0));
    assert_eq!(office.listed("acme"), ["2026-12-01 -31.00", "2026-12-21 11.00"]);
}

#[test]
fn bundle_credit_does_not_depend_on_the_order_of_posting() {
    let calls = [("2026-12-01", 300, 50), ("2026-12-02", 300, 100), ("2026-12-02", 600, 500), ("2026-12-03", 60, 10)];
    for order in [[0, 1, 2, 3], [3, 2, 1, 0], [2, 0, 3, 1]] {
        let mut office = Office::new();
        office.calls("2027-01-01", 60, 10);
        order.map(|at| calls[at]).into_iter().for_each(|(date, seconds, cents)| office.calls(date, seconds, cents));
        let credited: Vec<_> = office.listed("acme").into_iter().filter(|line| !line.ends_with(" 0.00")).collect();
        assert_eq!(credited, ["2026-12-01 0.50", "2026-12-02 2.00", "2027-01-01 0.10"], "{order:?}");
    }
}

#[test]
fn restore_continues_fees_and_bundles_whatever_the_new_cluster_has_posted() {
    let mut old = Office::new();
    old.revision = 40;
    old.renew(at("2026-12-01", 0));
    old.calls("2026-12-02", 540, 90);
    let plans = old.world.ledger.plan_backups(old.entries.values().cloned().collect());
    let restore = Change::RestorePlans { cluster: "old".into(), plans };
    for has_begun in [false, true] {
        let mut new = Office::new();
        if has_begun {
            new.renew(at("2026-12-10", 0));
            new.calls("2026-12-10", 120, 20);
        }
        new.make(&restore);
        if !has_begun {
            new.calls("2026-12-10", 120, 20);
        }
        new.make(&restore);
        new.renew(at("2027-01-02", 0));
        assert_eq!(new.world.balance("acme"), "-61.000000", "two months of 31.00, and ten minutes of 0.10");
    }
}
