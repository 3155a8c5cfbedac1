//! An account's credit limits.

use crate::credit::money::Money;
use schema::{Account, Billing};

/// An account's credit limit and daily limit. `None` means unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Terms {
    /// How far the balance may go below zero.
    pub credit: Option<Money>,
    /// The limit on call charges per day.
    pub daily: Option<Money>,
}

impl Terms {
    /// The limits of an account. A prepaid account that was never funded, not even by an opening balance of zero, has
    /// no balance limit.
    #[must_use]
    pub fn of(account: &Account, is_open: bool) -> Self {
        let credit = match account.billing {
            Billing::Prepaid => is_open.then_some(Money::ZERO),
            Billing::Postpaid => account.credit_limit.map(Money::of_charge),
        };
        Self { credit, daily: account.daily_spend_limit.map(Money::of_charge) }
    }

    /// Whether the account has no limits.
    #[must_use]
    pub const fn is_none(&self) -> bool {
        self.credit.is_none() && self.daily.is_none()
    }

    /// Whether an account can have a limit at all. If not, credit control can be skipped.
    #[must_use]
    pub fn may_hold(account: &Account) -> bool {
        account.is_limited()
    }
}
