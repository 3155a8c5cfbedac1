//! A node's credit request for one account, and the ledger state that it reads back. Plain data for any serde format.

use crate::credit::calendar::Day;
use crate::credit::money::Money;
use serde::{Deserialize, Serialize};

/// One process of a node. Its credit is tracked separately until all its calls' charges are posted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash, Serialize, Deserialize)]
pub struct NodeRun {
    /// The node.
    pub node: u64,
    /// The process's number, which increases with each start of the node.
    pub number: u64,
}

/// A pair of amounts: one against the balance and one against the daily limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BalanceAndDailyAmounts {
    /// The amount that counts against the account's balance.
    pub balance: Money,
    /// The amount that counts against the account's daily limit.
    pub today: Money,
}

impl BalanceAndDailyAmounts {
    /// The same amount against the balance and against the daily limit.
    #[must_use]
    pub const fn both(amount: Money) -> Self {
        Self { balance: amount, today: amount }
    }

    pub(crate) fn with(self, other: Self, work: impl Fn(Money, Money) -> Money) -> Self {
        Self { balance: work(self.balance, other.balance), today: work(self.today, other.today) }
    }
}

/// A credit request: one node process's used, spare and requested credit for an account. It holds totals rather than
/// deltas, so a duplicate or late one has no effect.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CreditRequest {
    /// The requesting node process.
    pub run: NodeRun,
    /// Increases with each request of this process for this account.
    pub sequence: u64,
    /// The day that the daily amounts refer to.
    pub day: Day,
    /// The cost of all the process's calls since it started, plus current reservations.
    pub uses: BalanceAndDailyAmounts,
    /// The spare credit that the node keeps. Anything beyond that is returned.
    pub keeps: BalanceAndDailyAmounts,
    /// The additional credit that the node asks for, for waiting calls and as spare credit.
    pub lacks: BalanceAndDailyAmounts,
    /// Whether the node wants a fair share of the free credit as spare credit.
    pub stocks: bool,
    /// Whether other nodes should return unused credit (a recall) if there is too little.
    pub recalls: bool,
    /// The last request to return unused credit (recall) that the node has responded to.
    pub recall: u64,
    /// For each failed node, the part of `uses` that calls had spent there before this process took them over. Since
    /// inter-node protocol 15.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inherited: Vec<(u64, Money)>,
    /// For each failed node, by how much that part is greater under the daily limit, because bundles covered it. Since
    /// inter-node protocol 16.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inherited_bundled: Vec<(u64, Money)>,
}

/// An account's ledger state as seen by one node process (run).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CreditStanding {
    /// The sequence number of this node process's last applied credit request; 0 if there is none.
    pub sequence: u64,
    /// The day that the daily amounts refer to.
    pub day: Day,
    /// The total that this node process's calls may cost, since it started and on `day`.
    pub allowance: BalanceAndDailyAmounts,
    /// The unallocated credit under each limit; the greatest amount where there is none.
    pub free: BalanceAndDailyAmounts,
    /// Whether more is allocated than the balance and credit limit cover, as after a correction or a lowered limit.
    pub is_over_balance: bool,
    /// Whether more is allocated or charged on `day` than the daily limit allows.
    pub is_over_daily: bool,
    /// The number of the last request to return unused credit (recall).
    pub recall: u64,
    /// The last request to return unused credit (recall) that this process has responded to.
    pub followed: u64,
    /// Whether all other nodes that may have unused credit have responded to the last request to return it (recall).
    pub is_followed: bool,
}
