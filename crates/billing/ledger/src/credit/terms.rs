//! An account's credit limits.

use crate::credit::money::Money;
use crate::credit::request::BalanceAndDailyAmounts;
use schema::{Account, Billing, Name};

/// Begins the name under which a call reserves from a daily limit alone. No account can have such a name.
const DAILY_LIMIT_NAME_PREFIX: &str = "daily:";

/// The name of a call's reservation from the daily limit of `account`; see [`LimitScope::Daily`].
#[must_use]
pub fn daily_name(account: &str) -> Name {
    format!("{DAILY_LIMIT_NAME_PREFIX}{account}").into()
}

/// The ledger book that holds the reservations of this name.
#[must_use]
pub fn book_of(name: &str) -> &str {
    name.strip_prefix(DAILY_LIMIT_NAME_PREFIX).unwrap_or(name)
}

/// The limits of an account against which a reservation counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LimitScope {
    /// The balance and the daily limit.
    #[default]
    Both,
    /// The balance, for the time beyond a bundle. The call also has a [`Self::Daily`] reservation.
    Balance,
    /// The daily limit, for the full price of a call that a bundle may cover.
    Daily,
}

impl LimitScope {
    /// The limits of the reservation `name`, given the names of `all` reservations of its leg.
    pub fn of<'a>(name: &str, mut all: impl Iterator<Item = &'a str>) -> Self {
        if name.starts_with(DAILY_LIMIT_NAME_PREFIX) {
            Self::Daily
        } else if all.any(|other| other.strip_prefix(DAILY_LIMIT_NAME_PREFIX) == Some(name)) {
            Self::Balance
        } else {
            Self::Both
        }
    }

    /// What an amount takes from each limit.
    #[must_use]
    pub fn funds(self, amount: Money) -> BalanceAndDailyAmounts {
        let unless = |other| if self == other { Money::ZERO } else { amount };
        BalanceAndDailyAmounts { balance: unless(Self::Daily), today: unless(Self::Balance) }
    }

    /// Those of two values that belong to these limits.
    pub(crate) fn select<T>(self, balance: T, daily: T) -> impl Iterator<Item = T> {
        (self != Self::Daily).then_some(balance).into_iter().chain((self != Self::Balance).then_some(daily))
    }
}

/// An account's credit limit and daily limit. `None` means unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CreditTerms {
    /// How far the balance may go below zero.
    pub credit: Option<Money>,
    /// The limit on call charges per day.
    pub daily: Option<Money>,
}

impl CreditTerms {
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
