//! Monthly and yearly fees, charged in advance.
//!
//! For each account the ledger stores the fee lines that are paid, and until when. The Raft leader submits the lines
//! that the tables call for, and the ledger posts the difference. Submitting the same lines again therefore posts
//! nothing, whichever node does it.

mod posted;

pub(crate) use posted::PostedFees;

use crate::Ledger;
use crate::credit::{Calendar, Day, Money, UndueFees};
use crate::entry::{EntryKind, LedgerEntry, share};
use primitives::clock::Wall;
use schema::tables::IndexTerm;
use schema::{Account, Fee, FeePeriod, FeeUnit, Name, Number, NumberStatus, Tables};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The days on which fees are charged that [`Ledger::upcoming_fees`] looks ahead: a year of months, an anniversary and
/// a few price changes.
const UPCOMING_FEE_DAYS: usize = 16;

/// One fee of an account with its number of units.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeeLine {
    /// The fee's name.
    pub name: Name,
    /// What is counted.
    pub per: FeeUnit,
    /// The price per unit and period, before the first of `price_changes`.
    pub price: Money,
    /// The number of units, above zero.
    pub quantity: u32,
    /// The period. Since inter-node protocol 26.
    #[serde(default = "monthly", skip_serializing_if = "FeePeriod::is_month")]
    pub every: FeePeriod,
    /// Other prices, each with its first day, in order. Since inter-node protocol 26.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub price_changes: Vec<(Day, Money)>,
}

const fn monthly() -> FeePeriod {
    FeePeriod::Month
}

impl FeeLine {
    fn of(tables: &Tables, account: &Account, fee: &Fee) -> Self {
        let mut price_changes = Vec::new();
        for change in &fee.price_changes {
            if let Some(day) = Day::parse(&change.from) {
                price_changes.push((day, Money::of_charge(change.amount)));
            }
        }
        price_changes.sort();
        Self {
            name: fee.name.clone(),
            per: fee.per,
            price: Money::of_charge(fee.amount),
            quantity: fee_units(tables, account, fee),
            every: fee.every,
            price_changes,
        }
    }

    /// The price per unit and period on a day.
    #[must_use]
    pub fn price_on(&self, day: Day) -> Money {
        let last_change = self.price_changes.iter().rfind(|(from, _)| *from <= day);
        last_change.map_or(self.price, |(_, price)| *price)
    }
}

/// What an account is charged regularly.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Subscription {
    /// The account's time zone, which is still needed for the refund after the account is deleted.
    pub timezone: Option<Name>,
    /// The fees, sorted by name.
    pub lines: Vec<FeeLine>,
    /// For how many days after the end of its month a fee stays out of the credit limit; `None` if it counts at once.
    /// Since inter-node protocol 26.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_days: Option<u32>,
    /// The account's reseller, which is still needed for reports after the account is deleted. Since inter-node protocol
    /// 29.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseller: Option<Name>,
}

impl Subscription {
    /// The fees that the tables call for.
    #[must_use]
    pub fn of(tables: &Tables, account: &Account) -> Self {
        let mut lines: Vec<FeeLine> = account.fees.iter().map(|fee| FeeLine::of(tables, account, fee)).collect();
        lines.retain(|line| line.quantity > 0);
        lines.sort_by(|a, b| a.name.cmp(&b.name));
        let due_days = account.defers_fees().then(|| account.due_days());
        Self { timezone: account.timezone.clone(), lines, due_days, reseller: account.parent.clone() }
    }

    /// What the fees of one kind cost for a whole period, at the prices of `day`.
    #[must_use]
    pub fn total(&self, every: FeePeriod, day: Day) -> Money {
        let lines = self.lines.iter().filter(|line| line.every == every);
        lines.map(|line| share(line.price_on(day), line.quantity.into(), 1)).sum()
    }

    /// What all fees cost in an average month, at the prices of `day`.
    #[must_use]
    pub fn average_per_month(&self, day: Day) -> Money {
        self.total(FeePeriod::Month, day) + share(self.total(FeePeriod::Year, day), 1, 12)
    }

    /// Adds the fees among `entries` to those that are not yet due, or ends the deferral if the account has none.
    pub(crate) fn defer<'e>(&self, entries: impl Iterator<Item = &'e LedgerEntry>, undue: &mut UndueFees) {
        if self.due_days.is_none() {
            *undue = UndueFees::default();
            return;
        }
        for entry in entries.filter(|entry| matches!(entry.item, EntryKind::Fee { .. })) {
            undue.add(self.due_day(entry.day), Money::ZERO - entry.amount);
        }
    }

    /// The day from which a fee that is charged on `day` counts against the account's credit.
    fn due_day(&self, day: Day) -> Day {
        self.due_days.map_or(day, |days| Day(day.month().end.0.saturating_add_unsigned(days)))
    }
}

/// The number of units that an account pays a fee for. A reseller also pays for those of its customers.
#[must_use]
pub fn fee_units(tables: &Tables, account: &Account, fee: &Fee) -> u32 {
    let is_reseller = account.may_resell() || tables.customers_of(&account.name).next().is_some();
    let customers = tables.customers_of(&account.name).map(|customer| &**customer);
    let counted = std::iter::once(account).chain(customers);
    let count_units = |counted: &Account| {
        let owned = IndexTerm::Account(&counted.name);
        match fee.per {
            FeeUnit::Account => usize::from(counted.name == account.name),
            FeeUnit::Customer => usize::from(counted.name != account.name),
            FeeUnit::Channel if counted.channels > 0 => counted.channels as usize,
            FeeUnit::Channel => tables.trunks().find(owned).map(|trunk| trunk.channels as usize).sum(),
            FeeUnit::Line => tables.users().find(owned).count(),
            // A reseller can take a DID out of service itself, so it pays for its stock too.
            FeeUnit::Number => {
                let is_in_stock = |row: &Number| {
                    is_reseller && row.status == NumberStatus::Reserved && fee.numbers.covers(row.number.digits())
                };
                tables.numbers().find(owned).filter(|row| fee.counts(row) || is_in_stock(row)).count()
            }
        }
    };
    // A reseller's own limit covers the calls of its customers.
    if fee.per == FeeUnit::Channel && account.channels > 0 {
        return account.channels;
    }
    u32::try_from(counted.map(count_units).sum::<usize>()).unwrap_or(u32::MAX)
}

/// The subscriptions that one revision of the tables calls for.
#[derive(Clone, Debug, Default)]
pub struct Subscriptions {
    /// The revision of the tables.
    pub revision: u64,
    accounts: BTreeMap<Name, Subscription>,
    /// All accounts of that revision.
    existing: BTreeSet<Name>,
}

impl Subscriptions {
    /// Counts the units of all fees. This reads every DID of each account with a fee per number.
    #[must_use]
    pub fn of(tables: &Tables, revision: u64) -> Self {
        let with_fees =
            tables.accounts().values().filter(|account| !account.fees.is_empty() || account.parent.is_some());
        let accounts = with_fees.map(|account| (account.name.clone(), Subscription::of(tables, account))).collect();
        Self { revision, accounts, existing: tables.accounts().keys().cloned().collect() }
    }
}

/// A request to bring an account's fees up to date.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeeRenewal {
    /// The account.
    pub account: Name,
    /// The revision of the tables from which `subscription` was counted.
    pub revision: u64,
    /// The leader's time, in milliseconds since 1970.
    pub at: u64,
    /// The account's day at that time. Only the leader computes it, because nodes may have different time zone rules.
    pub day: Day,
    /// What the account is charged from that day.
    pub subscription: Subscription,
}

impl Ledger {
    /// The renewals that are due at `now`: for accounts whose paid period or price has ended, whose fees or units
    /// have changed, or whose deferred fees have fallen due.
    pub fn renewals<'a>(&'a self, wanted: &'a Subscriptions, now: Wall) -> impl Iterator<Item = FeeRenewal> + 'a {
        let mut days = BTreeMap::<Option<Name>, Day>::new();
        let ended = self.plans.iter().filter(move |(account, _)| !wanted.accounts.contains_key(*account));
        let ended = ended.map(|(account, plan)| {
            let Subscription { timezone, due_days, reseller, .. } = &plan.fees.subscription;
            let reseller = if wanted.existing.contains(account) { None } else { reseller.clone() };
            (account, Subscription { timezone: timezone.clone(), lines: Vec::new(), due_days: *due_days, reseller })
        });
        let current = wanted.accounts.iter().map(|(account, subscription)| (account, subscription.clone()));
        current.chain(ended).filter_map(move |(account, subscription)| {
            let zone = &subscription.timezone;
            let day = *days.entry(zone.clone()).or_insert_with(|| Calendar::of(zone.as_deref()).day(now));
            let is_due = match self.plans.get(account) {
                Some(plan) if plan.fees.revision > wanted.revision => false,
                Some(plan) => {
                    let has_due_fees = self.books.book(account).is_some_and(|book| book.undue.has_due(day));
                    has_due_fees || plan.fees.needs_renewal(&subscription, day)
                }
                None => !subscription.lines.is_empty() || subscription.reseller.is_some(),
            };
            let (account, revision) = (account.clone(), wanted.revision);
            is_due.then_some(FeeRenewal { account, revision, at: now.0, day, subscription })
        })
    }

    /// The days on which fees will reduce an account's credit, in order, with their sums. They span about a year.
    #[must_use]
    pub fn upcoming_fees(&self, account: &str) -> Vec<(Day, Money)> {
        let Some(plan) = self.plans.get(account) else { return Vec::new() };
        let mut by_day = BTreeMap::<Day, Money>::new();
        if let Some(book) = self.books.book(account) {
            by_day.extend(book.undue.by_due_day());
        }
        let mut fees = plan.fees.clone();
        for _ in 0..UPCOMING_FEE_DAYS {
            let Some(day) = fees.next_charge_day() else { break };
            let charged: Money = fees.advance_to(day).iter().map(posted::FeeCharge::amount).sum();
            *by_day.entry(fees.subscription.due_day(day)).or_default() += charged;
        }
        by_day.into_iter().filter(|(_, amount)| *amount != Money::ZERO).collect()
    }

    /// What would be charged at once if an account got `subscription` on `day`. A refund is negative.
    #[must_use]
    pub fn cost_of_change(&self, account: &str, subscription: &Subscription, day: Day) -> Money {
        let mut fees = self.plans.get(account).map(|plan| plan.fees.clone()).unwrap_or_default();
        fees.list_charges(subscription, day).iter().map(posted::FeeCharge::amount).sum()
    }

    /// The accounts that have ever been charged a fee.
    #[must_use]
    pub fn fee_payers(&self) -> Vec<Name> {
        self.plans.iter().filter(|(_, plan)| plan.fees.count > 0).map(|(name, _)| name.clone()).collect()
    }

    /// The fees that an account is currently charged; `None` if it has none.
    #[must_use]
    pub fn subscription(&self, account: &str) -> Option<&Subscription> {
        self.plans.get(account).map(|plan| &plan.fees.subscription).filter(|current| !current.lines.is_empty())
    }
}
