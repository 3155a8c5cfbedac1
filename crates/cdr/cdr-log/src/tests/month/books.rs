//! Ledger, invoices, statements, reports and re-rating agree, whatever changes in the tables between a call, its
//! posting and the end of its month. `BOOKS_SEEDS` sets the number of generated quarters.

mod resellers;
mod vendors;

use super::changing_provider::{CUSTOMERS, Provider, RESELLER, place};
use super::*;
use cdr::{Amount, Cdr, Dimension, MemoryStore, Sink as _};
use cdr_reports::{BundleCredit, Kind, Request, TimeRangeInput};
use invoicing::BalanceSide;
use invoicing::{AccountSnapshot, Amendment, BillingHistory, CloseOutcome, OneOffCharge, RerateOptions, invoice_of};
use ledger::credit::{Calendar, Day};
use ledger::{BillingRecord, LedgerEntry};
use schema::BillingPeriod;

const CALLS: u64 = 180;
const BILLED_ACCOUNTS: [&str; 3] = [CUSTOMERS[0].0, CUSTOMERS[1].0, RESELLER];
/// Each month, and the day after its end in every time zone, counted from 1 March. June has only late charges.
const MONTHS: [(&str, u64); 4] = [("2026-03", 32), ("2026-04", 62), ("2026-05", 93), ("2026-06", 123)];

struct Quarter {
    switch: Switch,
    store: MemoryStore,
    /// The rows that each node has yet to post and to deliver to the store.
    pending: [Vec<Cdr>; 2],
    issued: Vec<Issued>,
    now: u64,
}

/// A billing record, with its itemised calls at the time of issue and the IDs of the rows that were late for it.
struct Issued {
    record: BillingRecord,
    calls: BTreeSet<String>,
    late: Vec<String>,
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
        self.issued.iter().map(|it| it.record.clone()).filter(|record| *record.account == *account).collect()
    }

    /// The snapshot of a balance, by its name in the ledger.
    fn billing(&self, account: &str) -> AccountSnapshot<'_> {
        let (side, owner) = ledger::vendor::account_of(account)
            .map_or((BalanceSide::Customer, account), |it| (BalanceSide::Vendor, it));
        let node = &self.switch.sites[0].node;
        let view = &self.switch.view;
        let written = node.entries.lock().clone().into_iter().filter(|entry| *entry.account == *account);
        let latest: BTreeMap<_, _> = written.map(|entry| (entry.position(), entry)).collect();
        AccountSnapshot {
            view,
            side,
            account: view.account(owner).unwrap(),
            book: node.books.lock().books().book(account).cloned().unwrap_or_default(),
            entries: latest.into_values().collect(),
            history: BillingHistory::parse(&self.records(account)).unwrap(),
            store: &self.store,
            now: Wall(self.now),
        }
    }

    fn itemised(&self, record: &BillingRecord, except: &[String]) -> BTreeSet<String> {
        let mut calls = BTreeSet::new();
        invoicing::itemise(record, self.switch.view.tables(), &self.store, |row| {
            calls.extend((!row[0].is_empty() && except.iter().all(|id| id != row[0])).then(|| row.join(",")));
            Ok::<_, invoicing::Error>(())
        })
        .unwrap();
        calls
    }

    /// The last period of a cycle that has ended in an account's time zone.
    fn last_period(&self, book: &str, cycle: BillingPeriod) -> invoicing::Period {
        let today = Calendar::of(self.billing(book).account.timezone.as_deref()).day(Wall(self.now));
        invoicing::Period::before(cycle, today)
    }

    /// Closes the periods that have ended. The first customer is invoiced monthly, and all others by `cycle`.
    fn close(&mut self, cycle: BillingPeriod) {
        self.close_vendors(cycle);
        for (account, cycle) in BILLED_ACCOUNTS.into_iter().zip([BillingPeriod::Monthly, cycle, cycle]) {
            let billing = self.billing(account);
            let period = self.last_period(account, cycle);
            if billing.history.closed_through() >= Some(period.last) {
                continue;
            }
            let sums = billing.read_calls(period, None).unwrap();
            let closing = billing.close_with(period, &sums, "").unwrap();
            let left = billing.uninvoiced(period, &sums, &closing).unwrap();
            assert!(left.iter().all(|it| it.cause != invoicing::UninvoicedCause::NotItemised), "{left:?}");
            if let CloseOutcome::Draft(_, change) = closing {
                self.issue(*change);
            }
        }
    }

    fn issue(&mut self, change: Change) {
        assert_eq!(self.switch.sites[0].node.apply(&change), ledger::ChangeOutcome::Done);
        let Change::Bill { record, .. } = change else { panic!("{change:?}") };
        let serial = self.issued.iter().filter(|it| it.record.series == record.series).count() as u64 + 1;
        let record = BillingRecord { serial, ..record };
        let late = self.pending.iter().flatten().map(|row| row.id().to_owned()).collect();
        self.issued.push(Issued { calls: self.itemised(&record, &[]), record, late });
    }

    /// Credits, cancels or reissues an account's last invoice, or posts a one-off charge. Returns which it did.
    fn correct(&mut self, random: &mut SeededRng) -> &'static str {
        let account = random.pick(&BILLED_ACCOUNTS);
        let amount = "0.37".to_owned();
        let reference = self.now.to_string();
        let billing = self.billing(account);
        let records = self.records(account);
        let last =
            records.iter().rev().find_map(|record| invoice_of(record).unwrap()).filter(|it| !it.is_credit_note());
        let (kind, changes) = if let Some(invoice) = last {
            let (kind, amendment) = match random.below(4) {
                0 if money(&invoice.net) >= money(&amount) => {
                    ("credit", Amendment::Credit { amount, line: None, reference })
                }
                1 => ("cancel", Amendment::Cancel),
                _ => ("reissue", Amendment::Reissue),
            };
            (kind, billing.amend(&invoice.number, &amendment, "Mistake", "").unwrap().changes)
        } else {
            let charge = OneOffCharge { description: "Setup".into(), amount, quantity: Some(3), date: None, reference };
            ("one_off", Vec::from_iter(billing.charge(&charge, "").unwrap().1))
        };
        changes.into_iter().for_each(|change| self.issue(change));
        kind
    }

    /// An account's revenue in a month, summed over a report's rows.
    fn reported(&self, billing: &AccountSnapshot<'_>, months: [&str; 2], kind: Kind, by: &[Dimension]) -> i64 {
        let account = billing.account.name.to_string();
        let currency = billing.account.currency.to_string();
        let timezone = billing.account.timezone.as_deref().unwrap().to_owned();
        let calendar = Calendar::of(Some(&timezone));
        let credit = |entry: &LedgerEntry| {
            let EntryKind::Bundle { name, .. } = &entry.item else { return None };
            let day = calendar.start(entry.day)..calendar.start(Day(entry.day.0 + 1));
            let amount = Amount(entry.amount.0);
            Some(BundleCredit {
                account: account.clone(),
                bundle: name.to_string(),
                day,
                amount,
                currency: currency.clone(),
            })
        };
        let bundle_credits = billing.entries.iter().filter(|_| kind == Kind::Profit).filter_map(credit).collect();
        let times = TimeRangeInput { since: Some(months[0].to_owned()), until: Some(months[1].to_owned()) };
        let only = vec![(Dimension::Payer, account), (Dimension::Currency, currency)];
        let request = Request { kind, times, only, by: by.to_vec(), timezone, bundle_credits, ..Request::default() };
        request.run(&self.store, Wall(self.now)).unwrap().rows.iter().map(|row| row.figures.sums.revenue.0).sum()
    }

    /// The money behind the tax reserve is the balance plus the calls that no invoice has.
    fn check_tax_reserve(&self, account: &str) {
        let billing = self.billing(account);
        let reserve = billing.tax_reserve(ledger::credit::Money::ZERO).unwrap().unwrap();
        let lines = billing.history.documents().filter(|it| it.summary.is_some()).flat_map(|it| &it.lines);
        let invoiced: Vec<i64> =
            lines.filter(|it| !["fee", "one_off"].contains(&&*it.kind)).map(|it| money(&it.amount)).collect();
        let credits =
            billing.entries.iter().filter(|it| matches!(it.item, EntryKind::Bundle { .. })).map(|it| it.amount.0);
        let calls = billing.book.charged().0 - credits.sum::<i64>() - invoiced.iter().sum::<i64>();
        let error = (reserve.for_calls + reserve.on_fees - billing.book.balance()).0.abs_diff(calls);
        assert!(error <= 5_000 * invoiced.len() as u64, "more than the rounding of the lines: {reserve:?}, {calls}");
    }

    /// Re-rating by another deck corrects no day whose invoice is cancelled, and by the same decks none at all.
    fn check_rerating(&self, account: &str) {
        let billing = self.billing(account);
        let settlements = billing.history.settlements(&billing.entries, Day(0)).unwrap();
        let invoice_of_day = |day: &str| {
            billing
                .history
                .documents()
                .rfind(|it| !it.is_credit_note() && *it.from <= *day && *day <= *it.through)
                .map(|it| &it.number)
        };
        let mut periods: Vec<invoicing::Period> = MONTHS.iter().map(|(month, _)| month.parse().unwrap()).collect();
        while let Some(period) = periods.pop() {
            let options = RerateOptions { period, deck: None, reason: String::new(), token: String::new() };
            let (result, change) = billing.rerate(&options).unwrap();
            assert_eq!((result.changed, change), (0, None), "{result:?}");
            let is_cancelled = |day: &String| {
                invoice_of_day(day).is_some_and(|it| settlements[it].status == invoicing::InvoiceStatus::Cancelled)
            };
            let days = Vec::from_iter((period.first.0..=period.last.0).map(Day));
            let is_all_cancelled = days.iter().all(|day| is_cancelled(&day.to_string()));
            let by_invoice = Vec::from_iter(
                days.chunk_by(|one, next| invoice_of_day(&one.to_string()) == invoice_of_day(&next.to_string())),
            );
            let (result, change) = match billing.rerate(&RerateOptions { deck: Some("cost".into()), ..options }) {
                // The error advises re-rating each invoice's period, which must then work.
                Err(invoicing::Error::MixedTerms) if by_invoice.len() > 1 => {
                    periods
                        .extend(by_invoice.iter().map(|it| invoicing::Period { first: it[0], last: it[it.len() - 1] }));
                    continue;
                }
                outcome => outcome.unwrap(),
            };
            assert!(
                result.skipped_days.iter().all(is_cancelled) && !(is_all_cancelled && change.is_some()),
                "{result:?}"
            );
        }
    }

    fn erase(&mut self, digits: &str) {
        let mut rows = Vec::new();
        let erase = |row: &Cdr| {
            rows.push(row.erased(|number| number.ends_with(digits)).unwrap_or_else(|| row.clone()));
            Ok::<_, cdr::Error>(())
        };
        cdr::scan(&std::mem::take(&mut self.store), cdr::Filter::default(), erase).unwrap();
        assert!(rows.iter().any(Cdr::has_erased_party));
        self.store.write(&rows).unwrap();
    }

    fn check(&self, account: &str) {
        let billing = self.billing(account);
        let mut balance = 0;
        for (at, (month, _)) in MONTHS.into_iter().enumerate() {
            let period = month.parse().unwrap();
            let months = [month, MONTHS.get(at + 1).map_or("2026-07", |it| it.0)];
            let statement = billing.statement(period).unwrap();
            assert_eq!(money(&statement.opening_balance), balance, "{statement:?}");
            balance = money(&statement.closing_balance);
            let calls = -money(&statement.calls);
            let credits = money(&statement.bundle_credits);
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
        let invoices: Vec<_> = self.records(account).iter().filter_map(|record| invoice_of(record).unwrap()).collect();
        let invoiced: i64 = invoices.iter().map(|invoice| money(&invoice.total)).sum();
        assert_eq!([balance, -invoiced], [billing.book.balance().0; 2], "{invoices:#?}");
        assert!(invoices.iter().flat_map(|it| &it.summary).all(|it| money(&it.not_itemised) == 0), "{invoices:#?}");
    }
}

/// Checks a new row's conversions against the rate of the moment, and names the features that it has.
fn features(row: &Cdr, provider: &Provider) -> Vec<&'static str> {
    let mut all = Vec::new();
    // Searches, exports, events and the portal all give customers this view.
    for shown in BILLED_ACCOUNTS.iter().filter_map(|account| export::customer_row(account, row.to_map())) {
        let shown = format!("{shown:?}");
        assert!(!["deck", "terms", "buy_", "rated_", "gold", "cost"].iter().any(|it| shown.contains(it)), "{shown}");
    }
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

/// An account pays for bursting at most once per row, for no longer than the row lasts.
fn check_bursting(row: &Cdr) {
    let bursts: Vec<_> = row.charges().filter(|charge| charge.role.name() == "burst").collect();
    let accounts: BTreeSet<&str> = bursts.iter().map(|charge| &*charge.account).collect();
    assert_eq!(accounts.len(), bursts.len(), "{row:?}");
    let seconds = row.integer(cdr::Column::DurationMs).unwrap_or(0).div_ceil(1_000);
    assert!(bursts.iter().all(|charge| charge.billed_seconds <= seconds), "{row:?}");
}

async fn run(seed: u64, seen: &mut BTreeSet<&'static str>) {
    let mut random = SeededRng(seed);
    let start = (MARCH + 1) * DAY;
    let mut provider = Provider::new(&mut random, MARCH * DAY, seed % 2 == 1);
    let switch = Switch::start(&provider.toml()).await;
    let mut quarter =
        Quarter { switch, store: MemoryStore::default(), pending: Default::default(), issued: Vec::new(), now: start };
    let origin = OriginNode { node: "n".into(), site: "s".into() };
    let cycle = [BillingPeriod::Weekly, BillingPeriod::TwiceMonthly, BillingPeriod::Monthly][seed as usize % 3];
    quarter.open_books();
    for id in 0..CALLS {
        quarter.now = start + id * DAY / 2 + random.below(DAY / 3);
        if random.below(3) == 0 {
            provider.change(&mut random, quarter.now);
            quarter.switch.configure(&provider.toml());
        }
        quarter.switch.post_fees(quarter.now);
        quarter.close(cycle);
        if random.below(8) == 0 {
            seen.insert(quarter.correct(&mut random));
            BILLED_ACCOUNTS.iter().for_each(|account| quarter.check_tax_reserve(account));
        }
        // The second node posts weeks late.
        let site = usize::from(random.below(3) == 0);
        if random.below([2, 12][site]) == 0 {
            quarter.post(site).await;
        }
        for row in place(&mut quarter.switch.view, &mut random, quarter.now) {
            let row = CdrRow { call: CallId { shard: 7, epoch: 1, call: id }, ..row };
            quarter.switch.sites[site].outbox.put_closed_row(&row).unwrap();
            let stored = FinishedRow::decode(&FinishedRow::encode_unposted(&row, None).unwrap()).unwrap();
            let row = crate::csv_row::CsvRowBuffers::default().build_cdr(&origin, &stored);
            seen.extend(features(&row, &provider));
            check_bursting(&row);
            resellers::check_both_levels_are_charged(quarter.switch.view.tables(), &row);
            quarter.pending[site].push(row);
        }
    }
    for (site, (_, day)) in MONTHS.into_iter().skip(2).enumerate() {
        quarter.now = (MARCH + day) * DAY;
        quarter.post(site).await;
        quarter.close(cycle);
    }
    seen.extend(quarter.check_vendors(cycle));
    for entry in quarter.switch.sites[0].node.entries.lock().iter() {
        if let EntryKind::Fee { name, year, quantity, .. } = &entry.item {
            seen.extend(year.as_ref().map(|_| "yearly_fee"));
            seen.extend((**name == *"channels" && *quantity < 0).then_some("product_refund"));
        }
    }
    BILLED_ACCOUNTS.iter().for_each(|account| quarter.check(account));
    quarter.check_profit_from_reseller();
    for Issued { record, calls, late } in &quarter.issued {
        assert_eq!(quarter.itemised(record, late), *calls, "{:?}", record.number());
    }
    quarter.erase(random.pick(&["33142685300", "12012340001", "447400123456", "442071230003"]));
    BILLED_ACCOUNTS.iter().for_each(|account| quarter.check_rerating(account));
}

#[tokio::test]
async fn books_agree_while_products_rates_taxes_bundles_and_exchange_rates_change() {
    let mut seen = BTreeSet::new();
    for seed in 0..setting("BOOKS_SEEDS", 2) {
        println!("seed {seed}");
        run(seed, &mut seen).await;
    }
    let all = "bundle burst called caller cancel continued converted credit forwarder ingress_vendor jurisdiction \
               late_cost menu offset one_off product_refund reissue reseller reseller_inbound trunk_deck vendor yearly_fee";
    assert_eq!(Vec::from_iter(seen).join(" "), all);
}
