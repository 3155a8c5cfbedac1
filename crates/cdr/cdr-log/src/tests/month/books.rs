//! Ledger, invoices, statements, reports and re-rating agree, whatever changes in the tables between a call, its posting
//! and the end of its month. `BOOKS_SEEDS` sets the number of generated quarters.

use super::changing::{CUSTOMERS, Provider, place};
use super::*;
use cdr::{Amount, Cdr, Dimension, MemoryStore, Sink as _};
use cdr_reports::{BundleCredit, Kind, Request, Times};
use invoicing::{Billing, Closing, History, RerateOptions, invoice_of};
use ledger::credit::{Calendar, Day};
use ledger::{BillingRecord, LedgerEntry};

const CALLS: u64 = 180;
/// Each month, and the day after its end in every time zone, counted from 1 March. June has only late charges.
const MONTHS: [(&str, u64); 4] = [("2026-03", 32), ("2026-04", 62), ("2026-05", 93), ("2026-06", 123)];

struct Quarter {
    switch: Switch,
    store: MemoryStore,
    /// The rows that each node has yet to post and to deliver to the store.
    pending: [Vec<Cdr>; 2],
    /// Each invoice with its itemised calls at the time of issue.
    issued: Vec<(BillingRecord, BTreeSet<String>)>,
    now: u64,
}

fn money(text: &str) -> i64 {
    Amount::parse(text).expect(text).0
}

impl Quarter {
    async fn post(&mut self, site: usize) {
        self.switch.sites[site].post().await;
        self.store.write(&std::mem::take(&mut self.pending[site])).unwrap();
    }

    fn records(&self, account: &str) -> Vec<BillingRecord> {
        self.issued.iter().map(|(record, _)| record.clone()).filter(|record| *record.account == *account).collect()
    }

    fn billing(&self, account: &str) -> Billing<'_> {
        let (node, view) = (&self.switch.sites[0].node, &self.switch.view);
        let written = node.entries.lock().clone().into_iter().filter(|entry| *entry.account == *account);
        let latest: BTreeMap<_, _> = written.map(|entry| (entry.position(), entry)).collect();
        Billing {
            view,
            account: view.account(account).unwrap(),
            book: node.books.lock().books().book(account).cloned().unwrap(),
            entries: latest.into_values().collect(),
            history: History::parse(&self.records(account)).unwrap(),
            store: &self.store,
            now: Wall(self.now),
        }
    }

    fn itemised(&self, record: &BillingRecord) -> BTreeSet<String> {
        let mut calls = BTreeSet::new();
        invoicing::itemise(record, self.switch.view.tables(), &self.store, |row| {
            calls.extend((!row[0].is_empty()).then(|| row.join(",")));
            Ok::<_, invoicing::Error>(())
        })
        .unwrap();
        calls
    }

    fn close(&mut self, month: &str) {
        for (account, ..) in CUSTOMERS {
            let Closing::Draft(_, change) = self.billing(account).close(month.parse().unwrap(), "").unwrap() else {
                continue;
            };
            assert_eq!(self.switch.sites[0].node.apply(&change), ledger::Outcome::Done);
            let Change::Bill { record, .. } = *change else { panic!("an invoice is a billing record") };
            let record = BillingRecord { serial: self.issued.len() as u64 + 1, ..record };
            let calls = self.itemised(&record);
            self.issued.push((record, calls));
        }
    }

    /// An account's revenue in a month, summed over a report's rows.
    fn reported(&self, billing: &Billing<'_>, months: [&str; 2], kind: Kind, by: &[Dimension]) -> i64 {
        let (account, currency) = (billing.account.name.to_string(), billing.account.currency.to_string());
        let timezone = billing.account.timezone.as_deref().unwrap().to_owned();
        let calendar = Calendar::of(Some(&timezone));
        let credit = |entry: &LedgerEntry| {
            let Item::Bundle { name, .. } = &entry.item else { return None };
            let (day, amount) =
                (calendar.start(entry.day)..calendar.start(Day(entry.day.0 + 1)), Amount(entry.amount.0));
            Some(BundleCredit {
                account: account.clone(),
                bundle: name.to_string(),
                day,
                amount,
                currency: currency.clone(),
            })
        };
        let bundle_credits = billing.entries.iter().filter(|_| kind == Kind::Profit).filter_map(credit).collect();
        let times = Times { since: Some(months[0].to_owned()), until: Some(months[1].to_owned()) };
        let only = vec![(Dimension::Payer, account), (Dimension::Currency, currency)];
        let request = Request { kind, times, only, by: by.to_vec(), timezone, bundle_credits, ..Request::default() };
        request.run(&self.store, Wall(self.now)).unwrap().rows.iter().map(|row| row.figures.sums.revenue.0).sum()
    }

    fn check(&self, account: &str) {
        let (billing, mut balance) = (self.billing(account), 0);
        for (at, (month, _)) in MONTHS.into_iter().enumerate() {
            let (period, months) = (month.parse().unwrap(), [month, MONTHS.get(at + 1).map_or("2026-07", |it| it.0)]);
            let statement = billing.statement(period).unwrap();
            assert_eq!(money(&statement.opening_balance), balance, "{statement:?}");
            balance = money(&statement.closing_balance);
            let (calls, credits) = (-money(&statement.calls), money(&statement.bundle_credits));
            assert_eq!(self.reported(&billing, months, Kind::Spend, &[]), calls);
            for by in [&[][..], &[Dimension::EgressTrunk]] {
                assert_eq!(self.reported(&billing, months, Kind::Profit, by), calls - credits, "{statement:?}");
            }
            let options = RerateOptions { period, deck: None, reason: String::new(), token: String::new() };
            let (result, change) = billing.rerate(&options).unwrap();
            assert_eq!(
                (result.changed, result.unrated, money(&result.charged), change),
                (0, 0, calls, None),
                "{result:?}"
            );
        }
        let invoices: Vec<_> =
            self.records(account).iter().map(|record| invoice_of(record).unwrap().unwrap()).collect();
        let invoiced: i64 = invoices.iter().map(|invoice| money(&invoice.total)).sum();
        assert_eq!([balance, -invoiced], [billing.book.balance().0; 2], "{invoices:#?}");
        assert!(invoices.iter().flat_map(|it| &it.summary).all(|it| money(&it.not_itemised) == 0), "{invoices:#?}");
    }
}

/// Checks a new row's conversions against the rate of the moment, and names the features that it has.
fn features(row: &Cdr, provider: &Provider) -> Vec<&'static str> {
    let mut all = Vec::new();
    for charge in row.charges() {
        if (charge.currency.as_str(), charge.posted().1) == ("USD", "EUR") {
            assert_eq!(charge.exchange_rate(), provider.exchange_rate.parse().ok());
            all.push("converted");
        }
        let has = [
            (charge.role.name(), true),
            ("bundle", charge.bundle().is_some()),
            ("continued", charge.is_continued()),
            ("trunk_deck", charge.deck == "gold"),
            ("jurisdiction", charge.jurisdiction().is_some()),
            ("menu", row.get(cdr::Column::EgressTrunk) == "menu:main" && !row.is_final()),
        ];
        all.extend(has.into_iter().filter_map(|(name, has)| has.then_some(name)));
    }
    all
}

async fn run(seed: u64, seen: &mut BTreeSet<&'static str>) {
    let (mut random, start) = (Random(seed), (MARCH + 1) * DAY);
    let mut provider = Provider::new(&mut random, MARCH * DAY);
    let switch = Switch::start(&provider.toml()).await;
    let mut quarter =
        Quarter { switch, store: MemoryStore::default(), pending: Default::default(), issued: Vec::new(), now: start };
    let (mut months, origin) = (MONTHS.into_iter().peekable(), Origin { node: "n".into(), site: "s".into() });
    for id in 0..CALLS {
        quarter.now = start + id * DAY / 2 + random.below(DAY / 3);
        if random.below(3) == 0 {
            provider.change(&mut random, quarter.now);
            quarter.switch.configure(&provider.toml());
        }
        quarter.switch.post_fees(quarter.now);
        if let Some((month, _)) = months.next_if(|(_, day)| (MARCH + day) * DAY <= quarter.now) {
            quarter.close(month);
        }
        // The second node posts weeks late.
        let site = usize::from(random.below(3) == 0);
        if random.below([2, 12][site]) == 0 {
            quarter.post(site).await;
        }
        for row in place(&mut quarter.switch.view, &mut random, quarter.now) {
            let row = Row { call: CallId { shard: 7, epoch: 1, call: id }, ..row };
            quarter.switch.sites[site].outbox.put_closed(&row).unwrap();
            let stored = Finished::read(&Finished::bytes(&row, None).unwrap()).unwrap();
            let row = crate::csv_file::Line::default().cdr(&origin, &stored);
            seen.extend(features(&row, &provider));
            quarter.pending[site].push(row);
        }
    }
    for (site, (month, day)) in months.enumerate() {
        quarter.now = (MARCH + day) * DAY;
        quarter.post(site).await;
        quarter.close(month);
    }
    CUSTOMERS.iter().for_each(|(account, ..)| quarter.check(account));
    for (record, calls) in &quarter.issued {
        assert!(calls.is_subset(&quarter.itemised(record)), "the calls of {:?} have changed", record.number());
    }
}

#[tokio::test]
async fn books_agree_while_rates_taxes_bundles_and_exchange_rates_change() {
    let mut seen = BTreeSet::new();
    for seed in 0..setting("BOOKS_SEEDS", 2) {
        println!("seed {seed}");
        run(seed, &mut seen).await;
    }
    let all = "bundle called caller continued converted forwarder ingress_vendor jurisdiction menu trunk_deck vendor";
    assert_eq!(Vec::from_iter(seen).join(" "), all);
}
