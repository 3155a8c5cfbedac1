//! Bundles of minutes, settled as a credit when CDRs are posted.
//!
//! A call is rated and charged as if there were no bundle. The same Raft entry carries the billed seconds and amounts
//! of the calls that a bundle covers, summed per day. The bundle is used up day by day, and the day on which it runs
//! out is credited in proportion to its seconds. The credit thus depends only on the month's CDRs, and not on the order
//! or the batches in which the nodes post them.

use crate::Ledger;
use crate::call_cost::posted;
use crate::credit::{Day, Money};
use crate::entry::{EntryKind, LedgerEntry, share};
use primitives::clock::Wall;
use rating::{ChargeRole, LegRating, covering_bundle};
use schema::{Bundle, E164, Name, Prefix, Tables};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How many months of an account's usage are kept for late CDRs. A CDR of an earlier month gets no credit.
const BUNDLE_USAGE_RETENTION_MONTHS: usize = 3;

/// The calls of one account and day that one bundle covers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BundleUsage {
    /// The account.
    pub account: Name,
    /// The bundle's name.
    pub bundle: Name,
    /// The bundle's minutes per month.
    pub minutes: u32,
    /// The day on which the calls ended, in the account's time zone.
    pub day: Day,
    /// The billed seconds.
    pub seconds: u64,
    /// What the calls were charged, in the account's currency.
    pub amount: Money,
}

/// The facts of a CDR that decide its bundle usage.
#[derive(Clone, Copy, Debug)]
pub struct RatedCall<'a> {
    /// The call's charges.
    pub deal: &'a LegRating,
    /// The number that was finally called, if it is an E.164 number.
    pub destination: Option<E164>,
    /// When the call began.
    pub started: Wall,
    /// The time from answer to end, in milliseconds.
    pub duration_ms: u64,
}

/// Sums the bundle usage of a batch of CDRs.
#[derive(Debug, Default)]
pub struct BundleUsageSums(BTreeMap<(Name, Name, Day), BundleUsage>);

impl BundleUsageSums {
    /// Adds a call's outbound charges, each to the bundle that covered it at the answer. `day_of` returns
    /// the day on which the call ended for an account.
    pub fn add(&mut self, tables: &Tables, call: RatedCall<'_>, mut day_of: impl FnMut(&Name) -> Day) {
        let (deal, destination) = (call.deal, call.destination.map_or(Prefix::EMPTY, E164::digits));
        let others = deal.other_charges.iter().filter(|charge| charge.role.pays_outbound());
        let others = others.map(|charge| (&charge.account, Prefix::leading(&charge.number), &charge.tariff));
        for (account, number, tariff) in deal.sold.iter().map(|sold| (&deal.payer, destination, sold)).chain(others) {
            let bundle = match tariff.basis {
                Some(basis) => basis.bundle.map(|(name, minutes)| (Name::from(name.as_str()), minutes)),
                None => tables.accounts().get(account).and_then(|row| {
                    let bundle = covering_bundle(&row.bundles, ChargeRole::Caller, number, tariff.prefix)?;
                    Some((bundle.name.clone(), bundle.minutes))
                }),
            };
            let Some((name, minutes)) = bundle else { continue };
            let billed = tariff.charge(call.duration_ms);
            let amount = posted(tables, account, tariff, call.duration_ms, call.started);
            // A free call uses no minutes.
            if amount == Money::ZERO {
                continue;
            }
            let day = day_of(account);
            self.add_usage(&BundleUsage {
                account: account.clone(),
                bundle: name,
                minutes,
                day,
                seconds: billed.seconds,
                amount,
            });
        }
    }

    /// Adds one charge that a bundle covers.
    pub fn add_usage(&mut self, usage: &BundleUsage) {
        let key = (usage.account.clone(), usage.bundle.clone(), usage.day);
        let sum = self.0.entry(key).or_insert_with(|| BundleUsage { seconds: 0, amount: Money::ZERO, ..usage.clone() });
        sum.seconds = sum.seconds.saturating_add(usage.seconds);
        sum.amount += usage.amount;
        sum.minutes = sum.minutes.max(usage.minutes);
    }

    /// The number of sums.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The sums, for [`CdrPosting::usage`](crate::CdrPosting::usage).
    #[must_use]
    pub fn into_vec(self) -> Vec<BundleUsage> {
        self.0.into_values().collect()
    }
}

/// Billed seconds and their cost.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct BilledSecondsAndCost(u64, Money);

impl BilledSecondsAndCost {
    fn plus(self, more: Self) -> Self {
        Self(self.0.saturating_add(more.0), self.1 + more.1)
    }
}

/// The usage of one bundle in one month.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct BundleMeter {
    minutes: u32,
    days: BTreeMap<Day, BilledSecondsAndCost>,
}

impl BundleMeter {
    /// The part of each day's calls that the bundle covers.
    fn credits(&self) -> impl Iterator<Item = (Day, BilledSecondsAndCost)> {
        let mut left = u64::from(self.minutes) * 60;
        self.days.iter().map(move |(day, BilledSecondsAndCost(seconds, amount))| {
            let covered = left.min(*seconds);
            let credit = match (left, *seconds) {
                (0, _) => Money::ZERO,
                (_, 0) => *amount,
                _ => share(*amount, covered.into(), (*seconds).into()),
            };
            left -= covered;
            (*day, BilledSecondsAndCost(covered, credit))
        })
    }

    /// Adds usage, and returns the days whose credit has changed with their new credit.
    fn add(&mut self, minutes: u32, day: Day, more: BilledSecondsAndCost) -> Vec<(Day, BilledSecondsAndCost)> {
        let before: BTreeMap<Day, BilledSecondsAndCost> = self.credits().collect();
        // Lowering the minutes must not take back credit that was given.
        self.minutes = self.minutes.max(minutes);
        let volume = self.days.entry(day).or_default();
        *volume = volume.plus(more);
        self.credits().filter(|(day, credit)| before.get(day).copied().unwrap_or_default() != *credit).collect()
    }

    fn credit(&self) -> Money {
        self.credits().map(|(_, BilledSecondsAndCost(_, credit))| credit).sum()
    }
}

/// An account's bundle usage, by the first day of the month and the bundle's name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct BundleMeters(BTreeMap<Day, BTreeMap<Name, BundleMeter>>);

impl BundleMeters {
    /// Adds usage. Returns the change of the balance, and the entries to write or rewrite.
    pub(crate) fn add(&mut self, usage: &BundleUsage) -> (Money, Vec<LedgerEntry>) {
        let month = usage.day.month().start;
        self.0.entry(month).or_default();
        if self.0.len() > BUNDLE_USAGE_RETENTION_MONTHS {
            self.0.pop_first();
        }
        let is_past = self.0.last_key_value().is_some_and(|(last, _)| *last > month);
        let Some(meters) = self.0.get_mut(&month) else { return (Money::ZERO, Vec::new()) };
        let meter = meters.entry(usage.bundle.clone()).or_default();
        // A late CDR of an older release comes with today's minutes, which do not apply to its month.
        let minutes = if is_past && meter.minutes > 0 { meter.minutes } else { usage.minutes };
        let before = meter.credit();
        let changed = meter.add(minutes, usage.day, BilledSecondsAndCost(usage.seconds, usage.amount));
        let entries = changed.into_iter().map(|credit| entry(&usage.account, &usage.bundle, credit));
        (meter.credit() - before, entries.collect())
    }

    fn all(&self) -> impl Iterator<Item = (&Name, &BundleMeter)> {
        self.0.values().flatten()
    }

    /// The credit of the months that are kept.
    pub(crate) fn credit(&self) -> Money {
        self.all().map(|(_, meter)| meter.credit()).sum()
    }

    /// The usage from which these meters can be rebuilt.
    pub(crate) fn usage(&self, account: &Name) -> Vec<BundleUsage> {
        let mut usage = Vec::new();
        for (bundle, meter) in self.all() {
            usage.extend(meter.days.iter().map(|(day, BilledSecondsAndCost(seconds, amount))| BundleUsage {
                account: account.clone(),
                bundle: bundle.clone(),
                minutes: meter.minutes,
                day: *day,
                seconds: *seconds,
                amount: *amount,
            }));
        }
        usage
    }

    /// The current entries of the months that are kept.
    pub(crate) fn entries(&self, account: &Name) -> Vec<LedgerEntry> {
        let mut entries = Vec::new();
        for (bundle, meter) in self.all() {
            let credits = meter.credits().filter(|(_, credit)| *credit != BilledSecondsAndCost::default());
            entries.extend(credits.map(|credit| entry(account, bundle, credit)));
        }
        entries
    }
}

fn entry(
    account: &Name,
    bundle: &Name,
    (day, BilledSecondsAndCost(seconds, amount)): (Day, BilledSecondsAndCost),
) -> LedgerEntry {
    let item = EntryKind::Bundle { name: bundle.clone(), seconds };
    LedgerEntry { account: account.clone(), day, id: format!("bundle-{bundle}"), at: None, amount, item }
}

/// The state of a bundle in one month.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BundleStatus {
    /// The included minutes.
    pub minutes: u32,
    /// The billed seconds of all calls to the bundle's destinations, which may exceed the included minutes.
    pub used_seconds: u64,
    /// The credit so far.
    pub credit: Money,
}

impl BundleStatus {
    /// The included seconds that are not used yet.
    #[must_use]
    pub fn left_seconds(&self) -> u64 {
        (u64::from(self.minutes) * 60).saturating_sub(self.used_seconds)
    }
}

impl Ledger {
    /// The accounts that have ever used a bundle.
    #[must_use]
    pub fn bundle_users(&self) -> Vec<Name> {
        self.plans.iter().filter(|(_, plan)| !plan.bundles.0.is_empty()).map(|(name, _)| name.clone()).collect()
    }

    /// The state of an account's bundle in the month of `day`.
    #[must_use]
    pub fn bundle_status(&self, account: &str, bundle: &Bundle, day: Day) -> BundleStatus {
        let meter = self.plans.get(account).and_then(|plan| plan.bundles.0.get(&day.month().start)?.get(&bundle.name));
        BundleStatus {
            minutes: meter.map_or(0, |meter| meter.minutes).max(bundle.minutes),
            used_seconds: meter
                .map_or(0, |meter| meter.days.values().map(|BilledSecondsAndCost(seconds, _)| seconds).sum()),
            credit: meter.map_or(Money::ZERO, BundleMeter::credit),
        }
    }
}
