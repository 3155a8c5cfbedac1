//! Monthly fees, charged in advance.
//!
//! For each account the ledger stores the fee lines that are paid, and for which month. The Raft leader submits the
//! lines that the tables call for, and the ledger posts the difference. Submitting the same lines again therefore posts
//! nothing, whichever node does it.

use crate::Ledger;
use crate::credit::{Calendar, Day, Money};
use crate::entry::{EntryKind, LedgerEntry, share};
use primitives::clock::Wall;
use schema::tables::IndexTerm;
use schema::{Account, Fee, FeeUnit, Name, Tables};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most missed months that one [`FeeRenewal`] posts. The next one continues.
const MAX_FEE_CATCH_UP_MONTHS: usize = 12;

/// One fee of an account with its number of units.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeeLine {
    /// The fee's name.
    pub name: Name,
    /// What is counted.
    pub per: FeeUnit,
    /// The price per unit and month.
    pub price: Money,
    /// The number of units, above zero.
    pub quantity: u32,
}

/// What an account is charged per month.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Subscription {
    /// The account's time zone, which is still needed for the refund after the account is deleted.
    pub timezone: Option<Name>,
    /// The fees, sorted by name.
    pub lines: Vec<FeeLine>,
}

impl Subscription {
    fn of(tables: &Tables, account: &Account) -> Self {
        let line = |fee: &Fee| FeeLine {
            name: fee.name.clone(),
            per: fee.per,
            price: Money::of_charge(fee.amount),
            quantity: fee_units(tables, account, fee),
        };
        let mut lines: Vec<FeeLine> = account.fees.iter().map(line).filter(|line| line.quantity > 0).collect();
        lines.sort_by(|a, b| a.name.cmp(&b.name));
        Self { timezone: account.timezone.clone(), lines }
    }

    /// The price of a whole month.
    #[must_use]
    pub fn per_month(&self) -> Money {
        self.lines.iter().map(|line| share(line.price, line.quantity.into(), 1)).sum()
    }
}

/// The number of units that an account pays a fee for.
#[must_use]
pub fn fee_units(tables: &Tables, account: &Account, fee: &Fee) -> u32 {
    let owned = IndexTerm::Account(&account.name);
    match fee.per {
        FeeUnit::Account => 1,
        FeeUnit::Channel if account.channels > 0 => account.channels,
        FeeUnit::Channel => tables.trunks().find(owned).fold(0, |sum: u32, trunk| sum.saturating_add(trunk.channels)),
        FeeUnit::Number => {
            let numbers = tables.numbers().find(owned).filter(|row| fee.counts(row));
            u32::try_from(numbers.count()).unwrap_or(u32::MAX)
        }
    }
}

/// The subscriptions that one revision of the tables calls for.
#[derive(Clone, Debug, Default)]
pub struct Subscriptions {
    /// The revision of the tables.
    pub revision: u64,
    accounts: BTreeMap<Name, Subscription>,
}

impl Subscriptions {
    /// Counts the units of all fees. This reads every DID of each account with a fee per number.
    #[must_use]
    pub fn of(tables: &Tables, revision: u64) -> Self {
        let with_fees = tables.accounts().values().filter(|account| !account.fees.is_empty());
        let accounts = with_fees.map(|account| (account.name.clone(), Subscription::of(tables, account))).collect();
        Self { revision, accounts }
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

/// The fees that an account has been charged.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PostedFees {
    /// What is paid until the end of `month`.
    subscription: Subscription,
    /// The first day of the last month that was charged.
    month: Day,
    /// The newest revision of the tables that was applied.
    revision: u64,
    /// The number of entries so far.
    count: u64,
    /// Their sum.
    total: Money,
    /// The time and day of the last renewal.
    last: (u64, Day),
}

impl PostedFees {
    fn is_due(&self, wanted: &Subscription, day: Day) -> bool {
        let lines = &self.subscription.lines;
        *lines != wanted.lines
            || !lines.is_empty() && (day >= self.month.month().end || self.subscription.timezone != wanted.timezone)
    }

    /// Applies a renewal and returns the entries to post.
    pub(crate) fn renew(&mut self, renewal: &FeeRenewal) -> Vec<LedgerEntry> {
        let mut entries = Vec::new();
        // A delayed request, or one from a leader that lagged behind, would undo a newer change.
        if renewal.revision < self.revision {
            return entries;
        }
        (self.revision, self.last) = (renewal.revision, (renewal.at, renewal.day));
        let paid = self.subscription.lines.clone();
        if paid.is_empty() {
            self.month = renewal.day.month().start;
        }
        // The tables cannot change while the cluster is down, so missed months are charged as the last one was.
        for _ in 0..MAX_FEE_CATCH_UP_MONTHS {
            let next = self.month.month().end;
            if renewal.day < next {
                break;
            }
            self.month = next;
            entries.extend(paid.iter().map(|line| self.entry(renewal, next, line, line.quantity.into())));
        }
        if renewal.day >= self.month.month().end {
            return entries;
        }
        // After a step back of the clock or the time zone, the month that is paid has not begun yet.
        let day = renewal.day.max(self.month);
        entries.extend(self.change(renewal, day, &paid, &renewal.subscription.lines));
        self.subscription = renewal.subscription.clone();
        entries
    }

    /// Continues from another cluster's backup, and returns the entry that cancels the fees posted so far, if any.
    pub(crate) fn replace_by(&mut self, backup: &Self, account: &Name) -> Vec<LedgerEntry> {
        // The other cluster's revisions mean nothing here.
        let Self { total, last: (at, day), .. } = std::mem::replace(self, Self { revision: 0, ..backup.clone() });
        let reason = "fees that the restored backup replaces".to_owned();
        let (id, amount) = (format!("fee-{at}-cancelled"), Money::ZERO - total);
        let entry = LedgerEntry {
            account: account.clone(),
            day,
            id,
            at: Some(at),
            amount,
            item: EntryKind::Adjustment { reason },
        };
        if total == Money::ZERO { Vec::new() } else { vec![entry] }
    }

    /// The entries that replace the lines `from` by `to` for the rest of the month.
    fn change(&mut self, renewal: &FeeRenewal, day: Day, from: &[FeeLine], to: &[FeeLine]) -> Vec<LedgerEntry> {
        let units = |lines: &[FeeLine], like: &FeeLine| {
            let same =
                lines.iter().find(|line| (&line.name, line.per, line.price) == (&like.name, like.per, like.price));
            same.map_or(0, |line| i64::from(line.quantity))
        };
        let lines = from.iter().chain(to.iter().filter(|line| units(from, line) == 0));
        let changes = lines.map(|line| (line, units(to, line) - units(from, line))).filter(|(_, more)| *more != 0);
        changes.map(|(line, more)| self.entry(renewal, day, line, more)).collect()
    }

    /// The entry for `quantity` units from `day` to the end of its month.
    fn entry(&mut self, renewal: &FeeRenewal, day: Day, line: &FeeLine, quantity: i64) -> LedgerEntry {
        self.count += 1;
        let month = day.month();
        let (days, of) = (month.end.0 - day.0, month.end.0 - month.start.0);
        let amount = share(line.price, -i128::from(quantity) * i128::from(days), of.into());
        self.total += amount;
        LedgerEntry {
            account: renewal.account.clone(),
            day,
            id: format!("fee-{}-{:06}", renewal.at, self.count),
            at: Some(renewal.at),
            amount,
            item: EntryKind::Fee { name: line.name.clone(), per: line.per, price: line.price, quantity },
        }
    }
}

impl Ledger {
    /// The renewals that are due at `now`: for accounts whose month has ended, or whose fees or units have changed.
    pub fn renewals<'a>(&'a self, wanted: &'a Subscriptions, now: Wall) -> impl Iterator<Item = FeeRenewal> + 'a {
        let mut days = BTreeMap::<Option<Name>, Day>::new();
        let ended = self.plans.iter().filter(move |(account, _)| !wanted.accounts.contains_key(*account));
        let ended = ended.map(|(account, plan)| {
            (account, Subscription { timezone: plan.fees.subscription.timezone.clone(), lines: Vec::new() })
        });
        let current = wanted.accounts.iter().map(|(account, subscription)| (account, subscription.clone()));
        current.chain(ended).filter_map(move |(account, subscription)| {
            let zone = &subscription.timezone;
            let day = *days.entry(zone.clone()).or_insert_with(|| Calendar::of(zone.as_deref()).day(now));
            let is_due = match self.plans.get(account) {
                Some(plan) => plan.fees.revision <= wanted.revision && plan.fees.is_due(&subscription, day),
                None => !subscription.lines.is_empty(),
            };
            let (account, revision) = (account.clone(), wanted.revision);
            is_due.then_some(FeeRenewal { account, revision, at: now.0, day, subscription })
        })
    }

    /// The fees that an account is currently charged; `None` if it has none.
    #[must_use]
    pub fn subscription(&self, account: &str) -> Option<&Subscription> {
        self.plans.get(account).map(|plan| &plan.fees.subscription).filter(|current| !current.lines.is_empty())
    }
}
