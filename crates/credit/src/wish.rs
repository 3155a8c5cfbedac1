//! What a node says to the books about one account, and what it reads in them. Plain data: any serde format carries it.

use crate::calendar::Day;
use crate::money::Money;
use serde::{Deserialize, Serialize};

/// One process of a node: what it holds of an account's money is counted apart from that of any other, until all that its calls have cost is
/// booked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash, Serialize, Deserialize)]
pub struct Run {
    /// The node.
    pub node: u64,
    /// Rises with each process of that node.
    pub number: u64,
}

/// An amount of the balance, and one of what may be spent on one day.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Funds {
    /// Of the balance.
    pub balance: Money,
    /// Of the day.
    pub today: Money,
}

impl Funds {
    /// The same of both.
    #[must_use]
    pub const fn both(amount: Money) -> Self {
        Self { balance: amount, today: amount }
    }

    pub(crate) fn with(self, other: Self, work: impl Fn(Money, Money) -> Money) -> Self {
        Self { balance: work(self.balance, other.balance), today: work(self.today, other.today) }
    }
}

/// What a run has of an account, and what it would like. It says all, not a difference, so one that comes twice or late changes nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Wish {
    /// Whose.
    pub run: Run,
    /// Rises with each wish of this run for this account.
    pub sequence: u64,
    /// By which it counts.
    pub day: Day,
    /// All that its calls have cost since it began, and what they have reserved.
    pub uses: Funds,
    /// What it has for the next ones. What it had beyond that it has given back.
    pub keeps: Funds,
    /// What calls that wait lack beyond that.
    pub lacks: Funds,
    /// It would like a fair part in stock.
    pub stocks: bool,
    /// Others are to give back what is idle, if there is too little.
    pub recalls: bool,
    /// The last recall that it has followed.
    pub recall: u64,
}

/// What a run reads of its account in the books.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Standing {
    /// Its last wish that they have taken; 0 for none.
    pub sequence: u64,
    /// By which they count.
    pub day: Day,
    /// All that its calls may cost, from the beginning of the run and on that day.
    pub allowance: Funds,
    /// What could be given to somebody.
    pub free: Money,
    /// Whether more is allocated than the balance and credit limit cover, as after a correction or a lowered limit.
    pub is_over_balance: bool,
    /// Whether more is allocated or charged on `day` than the daily limit allows.
    pub is_over_daily: bool,
    /// The last recall.
    pub recall: u64,
    /// The last one that this run has followed.
    pub followed: u64,
    /// Everybody else who may have had something idle has followed it.
    pub is_followed: bool,
}
