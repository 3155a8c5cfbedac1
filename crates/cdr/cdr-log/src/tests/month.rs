//! A generated month with every rating feature. Each call runs through call control and routing, is stored in the CDR
//! log of one of two nodes, and is posted to the ledger and exported. Every CDR, ledger entry and balance must equal
//! that of [`reference`], to the last decimal.
//!
//! `MONTH_CALLS` and `MONTH_SEED` select another size and month.

mod books;
mod business;
mod changing_provider;
mod reference;

use super::posting::Node;
use super::*;
use crate::posting::PostingProgress;
use business::{Business, Call, EVENTS, SeededRng};
use ledger::credit::Money;
use ledger::{Change, EntryKind, Payment, Subscriptions};
use reference::{DAY, ExpectedCharge, ExpectedLedger, MARCH};
use routing::View;
use std::collections::{BTreeMap, BTreeSet};
use testkit::{AgentScript, NetworkFaults, World};

/// The calls begin two days before March and end two days after it.
const START_MS: u64 = (MARCH - 2) * DAY;
const DAYS: u64 = 35;
/// The cluster is down while April begins in every account's time zone.
const OUTAGE: std::ops::Range<u64> = (MARCH + 30) * DAY + DAY / 2..(MARCH + 31) * DAY + DAY / 2;

/// A node with its CDR log.
struct Site {
    dir: tempfile::TempDir,
    outbox: Arc<Outbox>,
    node: Node,
    progress: PostingProgress,
}

impl Site {
    async fn start(node: Node) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let outbox = Arc::new(Outbox::open(options(dir.path())).expect("opens"));
        let mut site = Self { dir, outbox, node, progress: PostingProgress::default() };
        site.post().await;
        site
    }

    async fn post(&mut self) {
        // After a lost response, the next round continues from the ledger's cursor.
        if self.progress.post_pending_charges(&self.outbox, &self.node).await.is_err() {
            self.progress.post_pending_charges(&self.outbox, &self.node).await.expect("posted");
        }
    }
}

/// The product's side of the comparison.
struct Switch {
    view: View,
    revision: u64,
    sites: [Site; 2],
}

impl Switch {
    async fn start(tables: &str) -> Self {
        let first = Node::new();
        let second = first.next(2);
        let sites = [Site::start(first).await, Site::start(second).await];
        let mut switch = Self { view: testkit::tables::view(""), revision: 0, sites };
        switch.configure(tables);
        switch
    }

    fn configure(&mut self, tables: &str) {
        self.view = testkit::tables::view(tables);
        self.revision += 1;
        self.sites.iter_mut().for_each(|site| site.node.tables = self.view.tables().clone());
    }

    /// Posts the fees that are due from both nodes, as during a change of leader.
    fn post_fees(&self, now: u64) {
        let wanted = Subscriptions::of(self.view.tables(), self.revision);
        let due = Change::Renew(self.sites[0].node.books.lock().renewals(&wanted, Wall(now)).collect());
        self.sites.iter().for_each(|site| drop(site.node.apply(&due)));
    }

    fn pay(&self, account: &str, amount: i64, at: u64) {
        let (who, token, correction) = Default::default();
        let node = &self.sites[0].node;
        let reference = at.to_string();
        let amount = Money(amount);
        // Like the API, which opens a vendor's balance before its first payment.
        node.apply(&Change::Enter(vec![ledger::credit::BalanceOperation::Open { account: account.into() }]));
        let payment = Payment { account: account.into(), reference, amount, at, who, token, correction, request: 0 };
        assert_eq!(node.apply(&Change::Pay(payment)), ledger::ChangeOutcome::Done);
    }

    /// Makes a call between simulated user agents, and returns its CDR.
    fn place(&mut self, id: u64, call: &Call) -> CdrRow {
        let mut world =
            World::new(id, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 5]);
        std::mem::swap(&mut world.node.view, &mut self.view);
        // Such a call continues from its checkpoint after every message, as it would on another node.
        world.node.restores = id.is_multiple_of(5);
        world.now.wall = Wall(call.at);
        world.act(call.source.agent, |agent, now| {
            agent.name = id.to_string();
            agent.script.user = call.caller;
            agent.call(now, &format!("{}{}", call.source.tech_prefix, call.called));
        });
        world.run_for(Duration::from_millis(call.talk_ms + 500));
        if world.agents[call.source.agent].is_talking() {
            world.act(call.source.agent, testkit::Agent::hang_up);
        }
        world.run_for(Duration::from_secs(5));
        std::mem::swap(&mut world.node.view, &mut self.view);
        assert_eq!(world.node.rows.len(), 1, "{call:?}\n{}", world.trace());
        CdrRow { call: CallId { shard: 7, epoch: 1, call: id }, ..world.node.rows.remove(0) }
    }

    /// The sums of the ledger entries by account, day and name.
    fn entries(&self) -> BTreeMap<(String, u64, String), i128> {
        let written = self.sites[0].node.entries.lock();
        let latest: BTreeMap<_, _> = written.iter().map(|entry| ((&entry.account, entry.position()), entry)).collect();
        let mut sums = BTreeMap::new();
        for entry in latest.into_values() {
            let (EntryKind::Fee { name, .. } | EntryKind::Bundle { name, .. }) = &entry.item else {
                panic!("{entry:?}")
            };
            let key = (entry.account.to_string(), u64::try_from(entry.day.0).expect("after 1970"), name.to_string());
            *sums.entry(key).or_default() += i128::from(entry.amount.0);
        }
        sums.retain(|_, sum| *sum != 0);
        sums
    }

    fn balances(&self) -> BTreeMap<String, i128> {
        let ledger = self.sites[0].node.books.lock();
        ledger.books().all().map(|(name, book)| (name.to_string(), book.balance().0.into())).collect()
    }
}

/// The charges in an exported CDR.
fn charges(cdr: &read::RowByColumnName) -> BTreeSet<ExpectedCharge> {
    let priced = |role: &str, account: &str, seconds: &str, amount: &str| ExpectedCharge {
        role: role.to_owned(),
        account: account.to_owned(),
        seconds: seconds.parse().expect("seconds"),
        amount: Money::of_charge(amount.parse().expect("an amount")).0.into(),
    };
    let mut all = BTreeSet::new();
    if !cdr["sell_amount"].is_empty() {
        all.insert(priced(&cdr["payer_role"], &cdr["payer"], &cdr["billed_seconds"], &cdr["sell_amount"]));
    }
    if !cdr["buy_amount"].is_empty() {
        all.insert(priced("vendor", &cdr["egress_account"], &cdr["buy_billed_seconds"], &cdr["buy_amount"]));
    }
    for other in serde_json::from_str::<Vec<serde_json::Value>>(&cdr["other_charges"]).unwrap_or_default() {
        let text = |key: &str| other[key].as_str().expect("a string");
        all.insert(priced(text("role"), text("account"), &other["billed_seconds"].to_string(), text("amount")));
    }
    all
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}

#[tokio::test]
async fn month_with_every_rating_feature_agrees_with_the_reference_model() {
    let calls = setting("MONTH_CALLS", 1_000);
    let mut random = SeededRng(setting("MONTH_SEED", 1));
    let mut business = Business::generate(&mut random, calls);
    let mut switch = Switch::start(&business.toml()).await;
    let mut books = ExpectedLedger::default();
    let mut expected = BTreeMap::new();
    let mut events = EVENTS.iter().peekable();
    for id in 0..calls {
        let now = START_MS + id * DAYS * DAY / calls + random.below(DAYS * DAY / calls);
        if OUTAGE.contains(&now) {
            continue;
        }
        while let Some((_, change)) = events.next_if(|(hour, _)| MARCH * DAY + hour * DAY / 24 <= now) {
            change(&mut business);
            switch.configure(&business.toml());
        }
        switch.post_fees(now);
        books.charge_fees(&business, now);
        if id.is_multiple_of(200) {
            let account = random.pick(&["acme", "bolt", "cora", "vendor:alpha"]);
            let amount = 10_000 * (1 + random.below(90_000)).cast_signed();
            switch.pay(account, amount, now);
            books.pay(account, amount.into());
        }
        let call = business.call(&mut random, now);
        let row = switch.place(id, &call);
        let outcome = row.answered.map(|_| (&*row.egress_account, row.duration_ms, row.ended.0));
        assert!(outcome.is_none() || row.duration_ms.abs_diff(call.talk_ms) < 1_000, "{call:?}: {row:?}");
        expected.insert(row.ingress_call_id.to_string(), (books.charge_call(&business, &call, outcome), call));
        // The second node posts days late, so that the ledger gets CDRs out of order.
        let late = random.below(3) == 0;
        let site = &mut switch.sites[usize::from(late)];
        site.outbox.put_closed_row(&row).expect("stored");
        if random.below(if late { 60 } else { 4 }) == 0 {
            site.node.loses.store(random.below(4) == 0, Ordering::Relaxed);
            site.post().await;
        }
    }
    for site in &mut switch.sites {
        site.post().await;
        site.outbox.export_all(ExportThrottle::unthrottled()).expect("exported");
        for cdr in all(site.dir.path()) {
            let (wanted, call) = expected.remove(&*cdr["ingress_call_id"]).expect("each call has one CDR");
            assert_eq!(charges(&cdr), wanted, "{call:?}\n{cdr:?}");
        }
    }
    assert!(expected.is_empty(), "{} calls have no CDR", expected.len());
    books.credit_bundles(&business);
    assert_eq!(switch.entries(), books.entries);
    assert_eq!(switch.balances(), books.balances);
    assert_eq!(books.unused_features(), [""; 0], "the generated month must use every feature");
}
