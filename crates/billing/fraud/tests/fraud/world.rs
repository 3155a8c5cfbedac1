//! Three meters, a monitor and a store, connected as a cluster connects them.

use fraud::{AccountMonitor, Incident, IncidentAndHistoryStore, LegEvent, LegUsageMeter, MonitoredLeg, StoreChange};
use primitives::clock::{Instant, Now, Wall};
use rating::{LegRating, Tariff};
use rust_decimal::Decimal;
use schema::{DestinationName, Document, Prefix, Tables};
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const HOUR: u64 = 3600;
pub(crate) const DAY: u64 = 24 * HOUR;
/// Monday 2026-11-30 00:00 UTC.
const MONDAY_MS: u64 = 1_795_996_800_000;
/// The sell deck, in cents per minute. The first match applies.
const RATES: [(&str, i64); 12] = [
    ("449", 150),
    ("44", 1),
    ("49", 2),
    ("1", 1),
    ("91", 3),
    ("53", 70),
    ("252", 55),
    ("216", 60),
    ("251", 25),
    ("232", 45),
    ("882", 400),
    ("", 30),
];

pub(crate) struct World {
    pub(crate) tables: Tables,
    pub(crate) store: IncidentAndHistoryStore,
    meters: [LegUsageMeter<u64>; 3],
    monitor: AccountMonitor,
    /// Seconds since [`MONDAY_MS`].
    pub(crate) time: u64,
    /// The talk time of each live call, by its end and its ID.
    live: BTreeMap<(u64, u64), u64>,
    pub(crate) calls: u64,
    pub(crate) counted: u64,
}

impl World {
    /// A world with British accounts, each given by its name and its `fraud` table.
    pub(crate) fn new(accounts: &[(&str, &str)]) -> Self {
        let account = |(name, fraud): &(&str, &str)| {
            format!(
                "[[account]]\nname = '{name}'\ncurrency = 'EUR'\nnumbering.country = 'GB'\n[account.fraud]\n{fraud}\n"
            )
        };
        let text = accounts.iter().map(account).collect::<String>() + "[[zone]]\nname = 'india'\nprefixes = ['91']\n";
        let document = Document::parse(&[("t.toml".into(), text)]).expect("it reads");
        let mut tables = Tables::default();
        tables.apply(&schema::Change { put: document.rows().cloned().collect(), delete: Vec::new() }).expect("valid");
        let (store, meters, monitor, live) = Default::default();
        Self { tables, store, meters, monitor, time: 0, live, calls: 0, counted: 0 }
    }

    pub(crate) const fn now(&self) -> Now {
        Now { mono: Instant::from_micros(self.time * 1_000_000), wall: Wall(MONDAY_MS + self.time * 1000) }
    }

    pub(crate) fn is_blocked(&self, account: &str, number: &str) -> bool {
        let (blocks, leg) = (self.store.blocks(), self.leg(account, number));
        blocks.blocking(&self.tables, account, Prefix::leading(number)).is_some()
            || (blocks.blocking_high_risk(account).is_some() && leg.is_some_and(|leg| leg.is_high_risk()))
    }

    pub(crate) fn leg(&self, account: &str, number: &str) -> Option<Box<MonitoredLeg>> {
        let (prefix, cents) = RATES.into_iter().find(|(prefix, _)| number.starts_with(prefix)).expect("a rate");
        let account = self.tables.accounts().get(account).expect("an account");
        let tariff = Tariff {
            prefix: Prefix::leading(prefix),
            destination: DestinationName::default(),
            currency: account.currency,
            rate: Decimal::new(cents, 2),
            connect_fee: Decimal::ZERO,
            initial: 1,
            next: 1,
            first_rate: None,
            rounding: schema::Rounding::DEFAULT,
            origin_class: None,
            earlier_ms: 0,
            short_calls: schema::ShortCalls::NONE,
            basis: None,
        };
        let deal = LegRating { sold: Some(tariff), ..LegRating::default() };
        MonitoredLeg::classify(&self.tables, account, Prefix::leading(number), Some(&deal), self.now().wall)
            .map(Box::new)
    }

    pub(crate) fn observe(&mut self, node: u64, leg: (u64, u32), observation: LegEvent) {
        let now = self.now().mono;
        self.meters[(node % 3) as usize].observe(now, leg, observation);
    }

    /// Places a call on the next node. It is unanswered if it has no `seconds` of talk time.
    pub(crate) fn call(&mut self, account: &str, number: &str, seconds: u64) {
        self.calls += 1;
        let (id, Some(leg)) = (self.calls, self.leg(account, number)) else { return };
        self.counted += 1;
        self.observe(id, (id, 1), LegEvent::Attempted(leg));
        if seconds > 0 {
            self.observe(id, (id, 1), LegEvent::Answered);
        }
        self.live.insert((self.time + seconds, id), seconds);
    }

    /// Advances the time, and then reports, checks and, every ten minutes, learns.
    pub(crate) fn step(&mut self, seconds: u64) {
        let is_upkeep = (self.time + seconds) / 600 > self.time / 600;
        self.time += seconds;
        let later = self.live.split_off(&(self.time + 1, 0));
        for ((_, id), talked) in std::mem::replace(&mut self.live, later) {
            self.observe(id, (id, 1), LegEvent::Ended(Duration::from_secs(talked)));
        }
        let now = self.now();
        for (node, meter) in (0..).zip(&mut self.meters) {
            meter.report(now.mono).into_iter().for_each(|activity| self.monitor.add(now.mono, node, activity));
        }
        let mut changes = self.monitor.check(now, &self.tables, &self.store);
        if is_upkeep {
            changes.extend(self.store.expired(now.wall, |_| true));
            changes.push(StoreChange::Learn(self.monitor.learn(now, &self.tables, &self.store)));
        }
        for change in &changes {
            self.store.apply(change);
        }
    }

    /// Runs in steps of a minute.
    pub(crate) fn run(&mut self, seconds: u64) {
        (0..seconds / 60).for_each(|_| self.step(60));
    }

    /// The rules of the open incidents.
    pub(crate) fn open(&self) -> Vec<&str> {
        let open = self.store.incidents.values().filter(|incident| incident.is_open());
        open.map(|incident: &Incident| incident.finding.rule.as_str()).collect()
    }
}
