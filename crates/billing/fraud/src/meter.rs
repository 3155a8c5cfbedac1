//! Follows the counted legs of one node, and reports what they add while they are up.

use crate::leg::{LegClass, MonitoredLeg};
use crate::usage::Usage;
use primitives::clock::Instant;
use schema::{Name, Prefix};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// An answered call that ends sooner than this is a short call.
const SHORT_CALL_DURATION: Duration = Duration::from_secs(15);
/// How long a node's count of concurrent calls stays valid without a new report.
pub(crate) const CHANNEL_COUNT_TTL: Duration = Duration::from_secs(3);
/// The most high-risk numbers per account in one report, and in the sequential dialling detector.
pub(crate) const MAX_RISKY_NUMBERS_PER_ACCOUNT: usize = 256;

/// An event in the life of a counted leg.
#[derive(Clone, PartialEq, Debug)]
pub enum LegEvent {
    /// The leg is being set up.
    Attempted(Box<MonitoredLeg>),
    /// The leg was answered.
    Answered,
    /// The leg has lasted this long on another node or in another call, where that part was counted.
    Resumed(Box<MonitoredLeg>, Duration),
    /// The answered leg, which has lasted this long, also carries these charges from before a transfer or forward.
    Continued(Vec<MonitoredLeg>, Duration),
    /// The leg has ended, after this much talk time.
    Ended(Duration),
}

/// What one account's calls on one node have added since that node's previous report.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AccountActivityReport {
    pub(crate) account: Name,
    pub(crate) counts: Vec<ClassUsage>,
    /// The high-risk numbers that were dialled.
    pub(crate) numbers: Vec<Prefix>,
}

impl AccountActivityReport {
    /// The number of entries, which determines the size of the encoded report.
    #[must_use]
    pub const fn entries(&self) -> usize {
        self.counts.len() + self.numbers.len()
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ClassUsage {
    pub(crate) class: LegClass,
    pub(crate) usage: Usage,
    /// The answered calls that are up now.
    pub(crate) channels: u32,
}

#[derive(Debug)]
struct ActiveLeg {
    leg: Box<MonitoredLeg>,
    /// When this node saw the answer, and the talk time before that.
    answered: Option<(Instant, Duration)>,
    reported_ms: u64,
}

impl ActiveLeg {
    /// The usage between the previous report and this talk time.
    fn advance(&mut self, talked: Duration) -> Usage {
        let (from, to) = (self.reported_ms, millis(talked).max(self.reported_ms));
        self.reported_ms = to;
        let spend = self.leg.spend(to) - self.leg.spend(from);
        Usage { talk_ms: to - from, spend, score: self.leg.score(to) - self.leg.score(from), ..Usage::default() }
    }
}

/// An account's activity while it is being summed.
#[derive(Debug, Default)]
struct PendingActivity {
    counts: BTreeMap<LegClass, (Usage, u32)>,
    numbers: Vec<Prefix>,
}

/// The counted legs of one node, by call, attempt number and charge, of which 0 is the leg's own. `C` identifies a
/// call.
#[derive(Debug)]
pub struct LegUsageMeter<C> {
    legs: BTreeMap<(C, u32, usize), ActiveLeg>,
    pending: BTreeMap<Name, PendingActivity>,
}

impl<C> Default for LegUsageMeter<C> {
    fn default() -> Self {
        Self { legs: BTreeMap::new(), pending: BTreeMap::new() }
    }
}

impl<C: Copy + Ord> LegUsageMeter<C> {
    /// Records an event of a leg. Events of legs that are not counted are ignored.
    pub fn observe(&mut self, now: Instant, (call, attempt): (C, u32), observation: LegEvent) {
        let key = (call, attempt, 0);
        let resumed = |leg, talked| ActiveLeg { leg, answered: Some((now, talked)), reported_ms: millis(talked) };
        match observation {
            LegEvent::Attempted(leg) => {
                let mut earlier = self.legs.range((call, 0, 0)..=(call, u32::MAX, 0));
                let is_failover = earlier.any(|(_, live)| live.answered.is_none() && live.leg.number == leg.number);
                if !is_failover {
                    let pending = add(&mut self.pending, &leg, Usage { calls: 1, ..Usage::default() }, 0);
                    if leg.class.destination.is_some() && pending.numbers.len() < MAX_RISKY_NUMBERS_PER_ACCOUNT {
                        pending.numbers.push(leg.number);
                    }
                }
                self.legs.insert(key, ActiveLeg { leg, answered: None, reported_ms: 0 });
            }
            LegEvent::Answered => {
                if let Some(live) = self.legs.get_mut(&key) {
                    live.answered.get_or_insert((now, Duration::ZERO));
                }
            }
            LegEvent::Resumed(leg, talked) => {
                self.legs.entry(key).or_insert_with(|| resumed(leg, talked));
            }
            LegEvent::Continued(legs, talked) => {
                for (leg, charge) in legs.into_iter().zip(1..) {
                    self.legs.entry((call, attempt, charge)).or_insert_with(|| resumed(Box::new(leg), talked));
                }
            }
            LegEvent::Ended(talked) => {
                let keys: Vec<_> = self.legs.range(key..=(call, attempt, usize::MAX)).map(|(key, _)| *key).collect();
                for ended in keys {
                    let Some(mut live) = self.legs.remove(&ended).filter(|live| live.answered.is_some()) else {
                        continue;
                    };
                    let usage = Usage {
                        short_calls: u64::from(ended == key && talked < SHORT_CALL_DURATION),
                        ..live.advance(talked)
                    };
                    add(&mut self.pending, &live.leg, usage, 0);
                }
            }
        }
    }

    /// Drops the legs of calls that are no longer on this node.
    pub fn retain(&mut self, is_here: impl Fn(C) -> bool) {
        self.legs.retain(|(call, ..), _| is_here(*call));
    }

    /// The legs that are being set up or are up.
    pub fn legs(&self) -> impl Iterator<Item = (C, &MonitoredLeg)> {
        self.legs.iter().map(|((call, ..), live)| (*call, &*live.leg))
    }

    /// The activity since the previous report, including the running cost of the legs that are up.
    pub fn report(&mut self, now: Instant) -> Vec<AccountActivityReport> {
        for live in self.legs.values_mut() {
            let Some((since, before)) = live.answered else { continue };
            let usage = live.advance(before + now.since(since));
            // A leg that has just moved here is still in the last count of its previous node.
            let is_counted = before.is_zero() || now.since(since) > CHANNEL_COUNT_TTL;
            add(&mut self.pending, &live.leg, usage, u32::from(is_counted));
        }
        let activity = |(account, PendingActivity { counts, numbers }): (Name, PendingActivity)| {
            let counts = counts.into_iter().map(|(class, (usage, channels))| ClassUsage { class, usage, channels });
            AccountActivityReport { account, counts: counts.collect(), numbers }
        };
        std::mem::take(&mut self.pending).into_iter().map(activity).collect()
    }
}

fn add<'p>(
    all: &'p mut BTreeMap<Name, PendingActivity>,
    leg: &MonitoredLeg,
    usage: Usage,
    channels: u32,
) -> &'p mut PendingActivity {
    let pending = all.entry(leg.account.clone()).or_default();
    let count = pending.counts.entry(leg.class.clone()).or_default();
    count.0 += usage;
    count.1 += channels;
    pending
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
