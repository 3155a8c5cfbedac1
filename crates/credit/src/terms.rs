//! What an account is held to.

use crate::money::Money;
use model::{Account, Billing};

/// See the module. What is absent is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Terms {
    /// How far below zero its balance may come.
    pub credit: Option<Money>,
    /// What its calls may cost a day.
    pub daily: Option<Money>,
}

impl Terms {
    /// Of a row. A prepaid account into which nothing has ever come, be it an opening balance of zero, is not held to a balance.
    #[must_use]
    pub fn of(account: &Account, is_open: bool) -> Self {
        let credit = match account.billing {
            Billing::Prepaid => is_open.then_some(Money::ZERO),
            Billing::Postpaid => account.credit_limit.map(Money::of_charge),
        };
        Self { credit, daily: account.daily_spend_limit.map(Money::of_charge) }
    }

    /// Whether it is held to nothing.
    #[must_use]
    pub const fn is_none(&self) -> bool {
        self.credit.is_none() && self.daily.is_none()
    }

    /// Whether a row may come to hold its account to something: where it does not, nobody has to look further.
    #[must_use]
    pub fn may_hold(account: &Account) -> bool {
        account.is_limited()
    }
}
