//! The fees that an account has paid for, and the charges that keep them up to date.

use super::{FeeLine, FeeRenewal, Subscription};
use crate::credit::{Day, Money};
use crate::entry::{EntryKind, LedgerEntry, share};
use schema::{FeePeriod, FeeUnit, Name};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The most missed days with charges that one [`FeeRenewal`] posts. The next one continues.
const MAX_FEE_CATCH_UP_DAYS: usize = 12;

/// The fees that an account has been charged.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PostedFees {
    /// What is paid until the end of `month` and `year`.
    pub(crate) subscription: Subscription,
    /// The first day of the last month that was charged.
    month: Day,
    /// The newest revision of the tables that was applied.
    pub(crate) revision: u64,
    /// The number of entries so far.
    pub(super) count: u64,
    /// Their sum.
    total: Money,
    /// The time and day of the last renewal.
    last: (u64, Day),
    /// The first day of the last year that was charged, whose prices the yearly fees have. `None` without yearly fees.
    #[serde(skip_serializing_if = "Option::is_none")]
    year: Option<Day>,
    /// The day whose prices the monthly fees have for the rest of `month`. `None` stands for its first day.
    #[serde(skip_serializing_if = "Option::is_none")]
    priced_on: Option<Day>,
}

/// A fee at one price.
#[derive(Clone, PartialEq, Eq, Debug)]
struct PricedFee {
    name: Name,
    per: FeeUnit,
    every: FeePeriod,
    price: Money,
}

/// Units of a fee from a day to the end of their period.
pub(super) struct FeeCharge {
    fee: PricedFee,
    /// Negative in a refund.
    quantity: i64,
    day: Day,
    period: Range<Day>,
}

impl FeeCharge {
    /// What the account pays.
    pub(super) fn amount(&self) -> Money {
        let charged_days = i128::from(self.period.end.0 - self.day.0);
        let period_days = i128::from(self.period.end.0 - self.period.start.0);
        share(self.fee.price, i128::from(self.quantity) * charged_days, period_days)
    }
}

impl PostedFees {
    pub(super) fn needs_renewal(&self, wanted: &Subscription, day: Day) -> bool {
        if self.subscription.lines.is_empty() {
            return !wanted.lines.is_empty() || self.subscription.reseller != wanted.reseller;
        }
        self.subscription != *wanted || self.next_charge_day().is_some_and(|next| next <= day)
    }

    /// Applies a renewal that is not outdated, and returns the entries to post.
    pub(crate) fn renew(&mut self, renewal: &FeeRenewal) -> Vec<LedgerEntry> {
        self.revision = renewal.revision;
        self.last = (renewal.at, renewal.day);
        let charges = self.list_charges(&renewal.subscription, renewal.day);
        charges.into_iter().map(|charge| self.record_charge(renewal, charge)).collect()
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

    /// Brings the paid fees up to `today`, then replaces them by `wanted`.
    pub(super) fn list_charges(&mut self, wanted: &Subscription, today: Day) -> Vec<FeeCharge> {
        if self.subscription.lines.is_empty() {
            self.month = today.month().start;
        }
        // The tables cannot change while the cluster is down, so missed periods are charged as the last one was.
        let mut charges = Vec::new();
        let mut caught_up_days = 0;
        while let Some(day) = self.next_charge_day().filter(|day| *day <= today) {
            if caught_up_days == MAX_FEE_CATCH_UP_DAYS {
                return charges;
            }
            caught_up_days += 1;
            charges.extend(self.advance_to(day));
        }
        // After a step back of the clock or the time zone, the period that is paid has not begun yet.
        let day = today.max(self.price_day()).max(self.year.unwrap_or(today));
        let paid = self.list_paid_fees();
        self.subscription = wanted.clone();
        self.priced_on = wanted.lines.iter().any(|line| !line.price_changes.is_empty()).then_some(day);
        self.year = self.year.or(Some(day));
        charges.extend(self.charge_difference(&paid, day));
        if wanted.lines.iter().all(|line| line.every.is_month()) {
            self.year = None;
        }
        charges
    }

    /// The next day on which a month, a year or a monthly price begins; `None` without fees.
    pub(super) fn next_charge_day(&self) -> Option<Day> {
        if self.subscription.lines.is_empty() {
            return None;
        }
        let monthly_lines = self.subscription.lines.iter().filter(|line| line.every.is_month());
        let price_days = monthly_lines.flat_map(|line| &line.price_changes).map(|(from, _)| *from);
        let period_ends = self.year.map(|year| year.year_from().end).into_iter().chain([self.month.month().end]);
        price_days.filter(|from| *from > self.price_day()).chain(period_ends).min()
    }

    /// Charges what begins on `day`, which is [`Self::next_charge_day`].
    pub(super) fn advance_to(&mut self, day: Day) -> Vec<FeeCharge> {
        let mut still_paid = self.list_paid_fees();
        if day == self.month.month().end {
            self.month = day;
            still_paid.retain(|(fee, _)| fee.every != FeePeriod::Month);
        }
        if self.year.is_some_and(|year| day == year.year_from().end) {
            self.year = Some(day);
            still_paid.retain(|(fee, _)| fee.every != FeePeriod::Year);
        }
        if self.priced_on.is_some() {
            self.priced_on = Some(day);
        }
        self.charge_difference(&still_paid, day)
    }

    fn price_day(&self) -> Day {
        self.priced_on.unwrap_or(self.month)
    }

    fn current_period(&self, every: FeePeriod) -> Range<Day> {
        match every {
            FeePeriod::Month => self.month.month(),
            FeePeriod::Year => self.year.unwrap_or(self.month).year_from(),
        }
    }

    /// The fees with their units, at the prices of the current periods.
    fn list_paid_fees(&self) -> Vec<(PricedFee, i64)> {
        let with_price = |line: &FeeLine| {
            let price_day = match line.every {
                FeePeriod::Month => self.price_day(),
                FeePeriod::Year => self.year.unwrap_or(self.month),
            };
            let price = line.price_on(price_day);
            (PricedFee { name: line.name.clone(), per: line.per, every: line.every, price }, line.quantity.into())
        };
        self.subscription.lines.iter().map(with_price).collect()
    }

    /// The charges and refunds that turn the fees `before` into the current ones from `day` on.
    fn charge_difference(&self, before: &[(PricedFee, i64)], day: Day) -> Vec<FeeCharge> {
        let mut differences: Vec<(PricedFee, i64)> = before.iter().map(|(fee, units)| (fee.clone(), -units)).collect();
        for (fee, units) in self.list_paid_fees() {
            match differences.iter_mut().find(|(known, _)| *known == fee) {
                Some((_, difference)) => *difference += units,
                None => differences.push((fee, units)),
            }
        }
        differences.retain(|(_, quantity)| *quantity != 0);
        let to_charge = |(fee, quantity): (PricedFee, i64)| {
            let period = self.current_period(fee.every);
            FeeCharge { fee, quantity, day, period }
        };
        differences.into_iter().map(to_charge).collect()
    }

    fn record_charge(&mut self, renewal: &FeeRenewal, charge: FeeCharge) -> LedgerEntry {
        let amount = Money::ZERO - charge.amount();
        let FeeCharge { fee: PricedFee { name, per, every, price }, quantity, day, period } = charge;
        self.count += 1;
        self.total += amount;
        let year = (every == FeePeriod::Year).then_some(period);
        LedgerEntry {
            account: renewal.account.clone(),
            day,
            id: format!("fee-{}-{:06}", renewal.at, self.count),
            at: Some(renewal.at),
            amount,
            item: EntryKind::Fee { name, per, price, quantity, year },
        }
    }
}
