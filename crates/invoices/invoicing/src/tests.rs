//! Bills generated CDRs against the real ledger and the reference store.

mod corrections;
mod invoices;
mod rerating;
mod taxes;
mod uninvoiced;

use crate::{AccountSnapshot, BillingHistory, CloseOutcome, Error, Invoice, invoice_of};
use cdr::{Amount, Cdr, Column, MemoryStore, Page, Search, Sink, Store, Totals, TotalsQuery};
use ledger::credit::{Calendar, Day, Money};
use ledger::{
    ApplyContext, BillingRecord, BundleUsage, CdrPosting, Change, ChangeOutcome, Ledger, LedgerEntry, Payment,
    Subscriptions,
};
use placement::{Cluster, ClusterChange, Liveness, Member, PROTOCOL_VERSION};
use primitives::clock::Wall;
use routing::View;
use schema::{Document, Tables};
use std::collections::BTreeMap;

const TABLES: &str = r#"
[[account]]
name = "us"
currency = "EUR"
invoice = { name = "Seller" }
[[account]]
name = "acme"
currency = "CURRENCY"
timezone = "Europe/Berlin"
sell_deck = "sell"
invoice = { name = "Acme <script>", seller = "us", tax_percent = "19" }
MORE
[[zone]]
name = "eea"
prefixes = ["33", "49"]
[[deck]]
name = "sell"
currency = "CURRENCY"
rate = [{ prefix = "44", rate = "1", initial = 60, next = 60 }]
"#;

/// The reference store, complete up to a settable time, and with the time of a lost CDR.
struct Stored(MemoryStore, Wall, Option<Wall>);

impl Store for Stored {
    fn search(&self, search: &Search) -> Result<Page, cdr::Error> {
        self.0.search(&Search { limit: 2, ..search.clone() })
    }

    fn totals(&self, query: &TotalsQuery) -> Result<Totals, cdr::Error> {
        self.0.totals(query)
    }

    fn complete_until(&self) -> Result<Wall, cdr::Error> {
        Ok(self.1)
    }

    fn first_loss(&self, span: std::ops::Range<Wall>) -> Option<Wall> {
        self.2.filter(|time| span.contains(time))
    }
}

struct World {
    tables: Tables,
    cluster: Cluster,
    ledger: Ledger,
    entries: BTreeMap<(Day, String), LedgerEntry>,
    records: Vec<BillingRecord>,
    store: Stored,
    now: Wall,
}

fn at(time: &str) -> Wall {
    Wall(format!("2027-{time}:00Z").parse::<jiff::Timestamp>().unwrap().as_millisecond().unsigned_abs())
}

fn money(text: &str) -> Money {
    Money(Amount::parse(text).unwrap().0)
}

fn day_of(time: Wall) -> Day {
    Calendar::of(Some("Europe/Berlin")).day(time)
}

impl World {
    fn new(currency: &str, more: &str) -> Self {
        let (name, site, mesh, http) = ("n".into(), "s".into(), "127.0.0.1:7060".into(), "".into());
        let (sip, liveness, protocol) = (Vec::new(), Liveness::Up, PROTOCOL_VERSION);
        let founder = Member { id: 0, name, site, mesh, http, sip, witness: false, incarnation: 0, liveness, protocol };
        let mut cluster = Cluster::default();
        cluster.apply(&ClusterChange::Found { id: "c".into(), secret: [0; 32], founder });
        let (tables, ledger, entries, records) = Default::default();
        let (store, now) = (Stored(MemoryStore::default(), Wall(u64::MAX), None), at("02-02T09:00"));
        let mut world = Self { tables, cluster, ledger, entries, records, store, now };
        world.configure(&TABLES.replace("MORE", more).replace("CURRENCY", currency));
        world
    }

    fn configure(&mut self, text: &str) {
        let document = Document::parse(&[("t.toml".into(), text.to_owned())]).unwrap();
        self.tables.apply(&schema::Change { put: document.rows().cloned().collect(), delete: Vec::new() }).unwrap();
    }

    /// Replaces the keys of both parties' `[account.invoice]`, except the names.
    fn set_details(&mut self, seller: &str, customer: &str) {
        let currency = self.tables.accounts().get("acme").unwrap().currency;
        let tables = TABLES.replace("MORE", "").replace("CURRENCY", currency.as_str());
        self.configure(
            &tables.replace("\"Seller\"", &format!("'Seller', {seller}")).replace("tax_percent = \"19\"", customer),
        );
    }

    fn apply(&mut self, change: &Change) -> ChangeOutcome {
        let (outcome, writes) =
            self.ledger.apply(change, ApplyContext { tables: &self.tables, cluster: &self.cluster }, &[]);
        self.entries.extend(writes.entries.into_iter().map(|entry| ((entry.day, entry.id.clone()), entry)));
        self.records.extend(writes.records);
        outcome
    }

    /// Posts a one-minute call to the ledger only, and returns its number.
    fn charge(&mut self, ended: &str, amount: Money, bundle: Option<u32>) -> u64 {
        let (account, day, after) = (schema::Name::from("acme"), day_of(at(ended)), self.ledger.place(1));
        let usage =
            |minutes| BundleUsage { account: account.clone(), bundle: "uk".into(), minutes, day, seconds: 60, amount };
        let (usage, until) = (bundle.map(usage).into_iter().collect(), after.unwrap_or(0) + 1);
        let charges = vec![ledger::DailyCallCharge { account, run: None, day, amount }];
        let booking = CdrPosting { node: 1, outbox: 1, after, until, charges, usage, settled: Vec::new() };
        assert_eq!(self.apply(&Change::Book(booking)), ChangeOutcome::Done);
        until
    }

    /// Posts and stores a one-minute call that costs `amount`, whatever `more` changes in its CDR.
    fn call(&mut self, ended: &str, amount: &str, more: &[(Column, &str)]) {
        let account = self.tables.accounts().get("acme").unwrap().clone();
        let id = self.charge(ended, money(amount), account.bundles.first().map(|bundle| bundle.minutes));
        let time = |ms: u64| jiff::Timestamp::from_millisecond(ms.cast_signed()).unwrap().to_string();
        let (started, ended) = (time(at(ended).0 - 60_000), time(at(ended).0));
        let row = Cdr::default().with(&[
            (Column::Id, &id.to_string()),
            (Column::Attempt, "1"),
            (Column::Started, &started),
            (Column::Answered, &started),
            (Column::Ended, &ended),
            (Column::DurationMs, "60000"),
            (Column::BilledSeconds, "60"),
            (Column::Payer, "acme"),
            (Column::CallerIn, "+12125550100"),
            (Column::CalledIn, "02079460000"),
            (Column::CalledE164, "+442079460000"),
            (Column::SellPrefix, "44"),
            (Column::SellAmount, amount),
            (Column::Currency, account.currency.as_str()),
            (Column::EgressTrunk, "carrier"),
            (Column::Destination, "carrier's name"),
            (Column::BuyAmount, "0.777777"),
        ]);
        self.store.0.write(&[row.with(more)]).unwrap();
    }

    fn post_fees(&mut self, time: &str) {
        let renewals = self.ledger.renewals(&Subscriptions::of(&self.tables, 1), at(time)).collect();
        self.apply(&Change::Renew(renewals));
    }

    fn pay(&mut self, time: &str, amount: &str) {
        self.pay_for(time, amount, time);
    }

    fn pay_for(&mut self, time: &str, amount: &str, reference: &str) {
        let (who, token, correction) = Default::default();
        let (account, reference, amount) = ("acme".into(), reference.to_owned(), money(amount));
        let payment = Payment { account, reference, amount, at: at(time).0, who, token, correction, request: 0 };
        self.apply(&Change::Pay(payment.clone()));
        let entry = LedgerEntry::of_payment(payment, day_of(at(time)));
        self.entries.insert((entry.day, entry.id.clone()), entry);
    }

    fn with<T>(&self, job: impl FnOnce(&AccountSnapshot<'_>) -> T) -> T {
        let view = View::build(&self.tables, 1);
        job(&AccountSnapshot {
            side: crate::BalanceSide::Customer,
            view: &view,
            account: view.account("acme").unwrap(),
            book: self.ledger.books().book("acme").cloned().unwrap_or_default(),
            entries: self.entries.values().cloned().collect(),
            history: BillingHistory::parse(&self.records).unwrap(),
            store: &self.store,
            now: self.now,
        })
    }

    fn draft(&self, period: &str) -> Result<CloseOutcome, Error> {
        self.with(|billing| billing.close(period.parse().unwrap(), ""))
    }

    fn close(&mut self, period: &str) -> Invoice {
        let Ok(CloseOutcome::Draft(_, change)) = self.draft(period) else { panic!("{:?}", self.draft(period)) };
        assert_eq!(self.apply(&change), ChangeOutcome::Done);
        self.last()
    }

    fn last(&self) -> Invoice {
        invoice_of(self.records.last().unwrap()).unwrap().unwrap()
    }

    fn balance(&self) -> Money {
        self.ledger.books().book("acme").unwrap().balance()
    }
}
