//! The fees that are in a postpaid balance, but do not count against its credit limit before their invoice is due.

use crate::credit::calendar::Day;
use crate::credit::money::Money;
use serde::{Deserialize, Serialize};

/// Amounts above zero with the day on which each falls due, earliest first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct UndueFees(Vec<(Day, Money)>);

impl UndueFees {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn sum(&self) -> Money {
        self.0.iter().map(|(_, amount)| *amount).sum()
    }

    pub(crate) fn by_due_day(&self) -> impl Iterator<Item = (Day, Money)> {
        self.0.iter().copied()
    }

    pub(crate) fn has_due(&self, today: Day) -> bool {
        self.0.first().is_some_and(|(due, _)| *due <= today)
    }

    /// Adds a fee that falls due on a day. A refund is negative, and reduces the latest fees.
    pub(crate) fn add(&mut self, due: Day, fee: Money) {
        match self.0.binary_search_by_key(&due, |(day, _)| *day) {
            _ if fee < Money::ZERO => subtract(self.0.iter_mut().rev(), Money::ZERO - fee),
            Ok(index) => self.0[index].1 += fee,
            Err(index) => self.0.insert(index, (due, fee)),
        }
        self.0.retain(|(_, amount)| *amount > Money::ZERO);
    }

    pub(crate) fn remove_due(&mut self, today: Day) {
        self.0.retain(|(due, _)| *due > today);
    }

    /// Removes the oldest fees as far as they are paid, so that paying early does not raise the credit limit.
    pub(crate) fn remove_paid(&mut self, balance: Money) {
        let debt = (Money::ZERO - balance).max(Money::ZERO);
        let paid = (self.sum() - debt).max(Money::ZERO);
        subtract(self.0.iter_mut(), paid);
        self.0.retain(|(_, amount)| *amount > Money::ZERO);
    }
}

/// Takes `amount` from the fees in their order.
fn subtract<'f>(fees: impl Iterator<Item = &'f mut (Day, Money)>, mut amount: Money) {
    for (_, fee) in fees {
        let taken = amount.min(*fee);
        *fee -= taken;
        amount -= taken;
    }
}
