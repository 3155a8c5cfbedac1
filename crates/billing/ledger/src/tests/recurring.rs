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

/// An office whose only account, `firm`, has these keys.
fn firm(keys: &str) -> Office {
    let mut office = Office { world: World::new(""), ..Office::new() };
    office.rows(&format!("[[account]]\nname = 'firm'\ncurrency = 'EUR'\n{keys}"));
    office
}

#[test]
fn dated_price_is_prorated_even_if_the_cluster_was_down_on_that_day() {
    let mut office =
        firm("fee = [{ name = 'f', amount = '31', price_changes = [{ from = '2027-01-22', amount = '62' }] }]");
    office.renew(at("2027-01-01", 0));
    let upcoming = office.world.ledger.upcoming_fees("firm");
    assert_eq!(upcoming[..2], [(day("2027-01-22"), Money(10_000_000)), (day("2027-02-01"), Money(62_000_000))]);
    office.renew(at("2027-02-03", 0));
    assert_eq!(
        office.listed("firm"),
        ["2027-01-01 -31.00", "2027-01-22 10.00", "2027-01-22 -20.00", "2027-02-01 -62.00"]
    );
}

#[test]
fn yearly_fee_keeps_its_price_until_the_anniversary_and_is_refunded_by_the_day() {
    let fee =
        "{ name = 'f', amount = '365', every = 'year', price_changes = [{ from = '2027-06-01', amount = '732' }] }";
    let mut office = firm(&format!("fee = [{fee}]"));
    for date in ["2027-01-10", "2027-06-01", "2028-01-09", "2028-01-10"] {
        office.renew(at(date, 0));
    }
    office.rows("[[account]]\nname = 'firm'\ncurrency = 'EUR'");
    office.renew(at("2028-12-31", 0));
    assert_eq!(office.listed("firm"), ["2027-01-10 -365.00", "2028-01-10 -732.00", "2028-12-31 20.00"]);
}

#[test]
fn deferred_fees_use_credit_only_once_they_are_due() {
    let mut office = firm("credit_limit = '100'\ndefer_fees = true\nfee = [{ name = 'f', amount = '300' }]");
    let credit_left = |office: &Office| {
        let (books, account) = (office.world.ledger.books(), office.world.tables.accounts().get("firm").unwrap());
        shown(books.book("firm").unwrap().balance() + books.terms(account).credit.unwrap(), None)
    };
    for date in ["2027-01-01", "2027-02-01", "2027-03-02"] {
        office.renew(at(date, 0));
        assert_eq!(credit_left(&office), "100.00", "{date}");
    }
    assert_eq!(office.world.ledger.upcoming_fees("firm")[0], (day("2027-03-03"), Money(300_000_000)));
    office.renew(at("2027-03-03", 0));
    assert_eq!(credit_left(&office), "-200.00", "January's invoice is 30 days old");
    office.world.make(&Change::Pay(payment("firm", "January and February", 600_000_000)));
    assert_eq!(credit_left(&office), "100.00", "paying early does not raise the limit");
}

/// The oracle accrues each day's share of the fees that are in force, without periods, renewals or refunds.
#[test]
fn fees_through_changes_of_product_equal_their_daily_shares() {
    const PRODUCTS: &str = "product = [
      { name = 'p0', fee = [{ name = 'f', per = 'channel', amount = '15', price_changes = [{ from = '2027-05-17', amount = '17' }] }] },
      { name = 'p1', fee = [{ name = 'f', amount = '40' }, { name = 'y', per = 'channel', amount = '73', every = 'year' }] },
    ]\n";
    for seed in 1..40_u64 {
        let (mut office, mut random) = (firm(""), seed);
        let (mut terms, mut expected) = ((0, 1_u32), 0.0);
        // All years that begin within one of these spans are equally long.
        let (first, end, year_days) =
            if seed % 2 == 0 { ("2026-03-01", "2027-02-27", 365.0) } else { ("2027-04-05", "2027-07-14", 366.0) };
        let days = day(first).0..day(end).0;
        for today in days.clone().map(Day) {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            if today.0 == days.start || (random >> 40) % 12 == 0 {
                terms = ((random >> 50) % 2, 1 + (random >> 58) as u32);
                let (product, channels) = terms;
                office.rows(&format!(
                    "{PRODUCTS}account = [{{ name = 'firm', currency = 'EUR', product = 'p{product}', channels = {channels} }}]"
                ));
            }
            office.renew(at(&today.to_string(), 12));
            let (month_days, channels) = (f64::from(today.month().end.0 - today.month().start.0), f64::from(terms.1));
            expected += match terms.0 {
                0 if today < day("2027-05-17") => 15.0 * channels / month_days,
                0 => 17.0 * channels / month_days,
                _ => 40.0 / month_days + 73.0 * channels / year_days,
            };
        }
        office.rows("[[account]]\nname = 'firm'\ncurrency = 'EUR'");
        office.renew(at(&Day(days.end).to_string(), 12));
        let charged = -office.world.ledger.books().book("firm").unwrap().balance().0 as f64 / 1e6;
        assert!((charged - expected).abs() < 0.0001, "seed {seed}: {charged} instead of {expected}");
    }
}
