//! Adds up the activity of all nodes per account, and checks it against the account's limits and the detectors.

use crate::detectors::{self, DestinationUsage, DetectorInput};
use crate::history::{AccountRiskHistory, LocalTime};
use crate::incident::{Finding, IncidentTrigger};
use crate::leg::LegClass;
use crate::meter::{AccountActivityReport, CHANNEL_COUNT_TTL, ClassUsage, MAX_RISKY_NUMBERS_PER_ACCOUNT};
use crate::store::{IncidentAndHistoryStore, StoreChange};
use crate::usage::UsageWindow;
use ledger::credit::Money;
use primitives::clock::{Instant, Now};
use schema::{Account, FraudLimit, FraudPeriod, Name, Prefix, Tables};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::time::Duration;

/// How long a dialled number counts towards sequential dialling.
const SEQUENTIAL_DIALLING_WINDOW: Duration = Duration::from_secs(15 * 60);
/// The number of destinations per account beyond which further ones are widened to three digits.
const MAX_EXACT_ACCOUNT_DESTINATIONS: usize = 1000;

/// One account's recent calls on all nodes.
#[derive(Debug, Default)]
struct AccountCounters {
    groups: BTreeMap<(Name, FraudPeriod), UsageWindow>,
    /// The last hour per high-risk destination, and whether it is a premium one.
    destinations: BTreeMap<(Prefix, bool), UsageWindow>,
    /// Each node's latest counts, for their concurrent calls.
    nodes: BTreeMap<u64, (Instant, Vec<ClassUsage>)>,
    numbers: VecDeque<(Instant, Prefix)>,
}

impl AccountCounters {
    /// Drops what is too old to count, and returns whether anything remains.
    fn expire(&mut self, now: Instant) -> bool {
        self.groups.retain(|_, window| window.expire(now));
        self.destinations.retain(|_, window| window.expire(now));
        self.nodes.retain(|_, (at, _)| now.since(*at) <= CHANNEL_COUNT_TTL);
        self.numbers.retain(|(at, _)| now.since(*at) <= SEQUENTIAL_DIALLING_WINDOW);
        !self.groups.is_empty() || !self.destinations.is_empty()
    }

    fn live(&self) -> impl Iterator<Item = (&LegClass, u64)> {
        self.nodes.values().flat_map(|(_, counts)| counts).map(|count| (&count.class, u64::from(count.channels)))
    }

    /// A finding for each threshold of `limit` that the account exceeds.
    fn exceeded(&self, account: &Account, limit: &FraudLimit) -> impl Iterator<Item = Finding> + use<> {
        let FraudLimit { group, per, .. } = limit;
        let usage = self.groups.get(&(group.clone(), *per)).map(UsageWindow::total).unwrap_or_default();
        let channels = self.live().filter(|(class, _)| class.groups.contains(group)).map(|(_, up)| up).sum::<u64>();
        let over = |value: u64, most: u32, unit: u64| (most > 0 && value > u64::from(most) * unit).then_some(most);
        let finding = |value: &dyn Display, unit: &str, most: &dyn Display| Finding {
            account: account.name.clone(),
            rule: IncidentTrigger::Limit(group.clone()),
            reason: format!("{group}: {value} {unit}, limit {most}"),
            threshold: Some(format!("{most} {unit}")),
            destinations: BTreeSet::new(),
        };
        let recent = |unit: &str| format!("{unit} in the last {per}");
        let (minutes, spend) = (usage.talk_ms.div_ceil(60_000), usage.spend.to_decimal().round_dp(2));
        let overspent = limit.spend.filter(|most| usage.spend > Money::of_charge(*most));
        [
            over(channels, limit.channels, 1).map(|most| finding(&channels, "concurrent calls", &most)),
            over(usage.calls, limit.calls, 1).map(|most| finding(&usage.calls, &recent("calls"), &most)),
            over(usage.talk_ms, limit.minutes, 60_000).map(|most| finding(&minutes, &recent("minutes"), &most)),
            overspent.map(|most| finding(&spend, &recent(&format!("{} spent", account.currency)), &most)),
        ]
        .into_iter()
        .flatten()
    }

    fn high_risk(&self) -> Vec<DestinationUsage> {
        let mut channels = BTreeMap::<Prefix, u64>::new();
        for (class, up) in self.live() {
            if let Some(prefix) = class.destination {
                *channels.entry(prefix).or_default() += up;
            }
        }
        let destination = |(&(prefix, is_premium), window): (&(Prefix, bool), &UsageWindow)| DestinationUsage {
            prefix,
            is_premium,
            usage: window.total(),
            channels: channels.remove(&prefix).unwrap_or(0),
        };
        self.destinations.iter().map(destination).collect()
    }

    fn findings(&self, account: &Account, history: &AccountRiskHistory, now: Now) -> Vec<Finding> {
        let limits = account.fraud.iter().flat_map(|fraud| &fraud.limits);
        let exceeded = limits.flat_map(|limit| self.exceeded(account, limit));
        let (destinations, numbers) = (self.high_risk(), self.numbers.iter().map(|(_, number)| *number).collect());
        let evidence =
            DetectorInput { account, history, time: LocalTime::of(account, now.wall), destinations, numbers };
        let detected = detectors::run(&evidence).map(|(by, hit)| Finding {
            account: account.name.clone(),
            rule: IncidentTrigger::Detector(by),
            reason: hit.reason,
            threshold: None,
            destinations: hit.destinations,
        });
        exceeded.chain(detected).collect()
    }
}

/// The recent calls of all accounts that have counted legs. Its size is bounded by the accounts in the tables.
#[derive(Debug, Default)]
pub struct AccountMonitor {
    accounts: BTreeMap<Name, AccountCounters>,
    /// The accounts with activity since the last check.
    active: BTreeSet<Name>,
}

impl AccountMonitor {
    /// Adds an account's activity on one node.
    pub fn add(&mut self, now: Instant, node: u64, activity: AccountActivityReport) {
        let AccountActivityReport { account, counts, numbers } = activity;
        let counters = self.accounts.entry(account.clone()).or_default();
        for ClassUsage { class, usage, .. } in &counts {
            for group in &class.groups {
                for per in [FraudPeriod::Hour, FraudPeriod::Day] {
                    counters
                        .groups
                        .entry((group.clone(), per))
                        .or_insert_with(|| UsageWindow::new(per))
                        .add(now, *usage);
                }
            }
            if let Some(prefix) = class.destination {
                let (all, exact) = (&mut counters.destinations, (prefix, class.is_premium));
                let fits = all.len() < MAX_EXACT_ACCOUNT_DESTINATIONS || all.contains_key(&exact);
                let key = if fits { exact } else { (prefix.first(3), class.is_premium) };
                all.entry(key).or_insert_with(|| UsageWindow::new(FraudPeriod::Hour)).add(now, *usage);
            }
        }
        counters.nodes.insert(node, (now, counts));
        counters.numbers.extend(numbers.into_iter().map(|number| (now, number)));
        counters.numbers.drain(..counters.numbers.len().saturating_sub(MAX_RISKY_NUMBERS_PER_ACCOUNT));
        self.active.insert(account);
    }

    /// Checks the accounts that had activity since the last check, and returns the changes that open or extend
    /// incidents.
    pub fn check(&mut self, now: Now, tables: &Tables, store: &IncidentAndHistoryStore) -> Vec<StoreChange> {
        let (mut changes, none) = (Vec::new(), AccountRiskHistory::default());
        for name in std::mem::take(&mut self.active) {
            let Some((account, counters)) = tables.accounts().get(&name).zip(self.accounts.get_mut(&name)) else {
                continue;
            };
            counters.expire(now.mono);
            let actions = account.fraud.as_ref().map_or(&[][..], |fraud| &fraud.actions);
            let findings = counters.findings(account, store.histories.get(&name).unwrap_or(&none), now);
            let news = findings.into_iter().filter(|finding| store.is_news(finding, actions, now.wall));
            changes.extend(news.map(|finding| StoreChange::Detect {
                finding,
                actions: actions.to_vec(),
                at: now.wall,
            }));
        }
        changes
    }

    /// Drops old counts, and the accounts that have none left.
    pub fn expire(&mut self, now: Instant) {
        self.accounts.retain(|_, counters| counters.expire(now));
        self.active.retain(|account| self.accounts.contains_key(account));
    }

    /// The histories that the last hour has changed. An account whose calls are being blocked or ended learns nothing.
    pub fn learn(
        &mut self,
        now: Now,
        tables: &Tables,
        store: &IncidentAndHistoryStore,
    ) -> Vec<(Name, Option<AccountRiskHistory>)> {
        self.expire(now.mono);
        let enforced = store.incidents.values().filter(|incident| incident.is_enforced());
        let enforced: BTreeSet<&Name> = enforced.map(|incident| &incident.finding.account).collect();
        let learnt = |(name, counters): (&Name, &AccountCounters)| {
            let account = tables.accounts().get(name).filter(|_| !enforced.contains(name))?;
            let mut called = counters.high_risk();
            called.retain(|destination| destination.usage.talk_ms > 0);
            let score = detectors::points(called.iter().map(DestinationUsage::capped_score).sum());
            let costly =
                detectors::points(called.iter().filter(|one| one.is_costly()).map(|one| one.usage.score).sum());
            let known = store.histories.get(name);
            let mut history = (!called.is_empty()).then(|| known.cloned().unwrap_or_default())?;
            history.learn(LocalTime::of(account, now.wall), score, costly, called.iter().map(|one| one.prefix));
            (known != Some(&history)).then(|| (name.clone(), Some(history)))
        };
        self.accounts.iter().filter_map(learnt).collect()
    }
}
