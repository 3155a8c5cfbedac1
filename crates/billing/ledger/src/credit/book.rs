//! The balance of one account: payments, call charges, and the credit allocated to each run (process) of a node.
//!
//! An allocation is an *allowance*: the total that a run's calls may ever cost. Posting CDRs charges both the run's
//! allowance and the balance, so the free credit does not depend on when they are posted.

use crate::credit::calendar::Day;
use crate::credit::money::Money;
use crate::credit::request::{BalanceAndDailyAmounts, CreditRequest, CreditStanding, NodeRun};
use crate::credit::terms::CreditTerms;
use crate::credit::undue::UndueFees;
use schema::Account;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// Records, for each node, which of its processes (runs) have all their CDRs posted to the ledger. It stores the number
/// of the first run that does not.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SettledNodeRuns(BTreeMap<u64, u64>);

impl SettledNodeRuns {
    pub(crate) fn note(&mut self, node: u64, before: u64) -> bool {
        let known = self.0.entry(node).or_default();
        let is_news = *known < before;
        *known = before.max(*known);
        is_news
    }

    pub(crate) fn of(&self, node: u64) -> u64 {
        self.0.get(&node).copied().unwrap_or(0)
    }

    fn has(&self, run: NodeRun) -> bool {
        run.number < self.of(run.node)
    }
}

/// The sums of two days, newest first.
type LastTwoDaySums = [(Day, Money); 2];

fn is_unused(days: &LastTwoDaySums) -> bool {
    *days == LastTwoDaySums::default()
}

fn sum_on(days: &LastTwoDaySums, day: Day) -> Money {
    days.iter().filter(|(known, _)| *known == day).map(|(_, amount)| *amount).sum()
}

fn add_on(days: &mut LastTwoDaySums, day: Day, amount: Money) {
    if let Some((_, sum)) = days.iter_mut().find(|(known, _)| *known == day) {
        *sum += amount;
    } else if days[1].0 < day {
        days[1] = (day, amount);
        days.sort_by_key(|(day, _)| std::cmp::Reverse(*day));
    }
}

/// One account's balance and credit allocations.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AccountBook {
    /// The opening balance; `None` until the account's configuration has specified one.
    opening: Option<Money>,
    /// The sum of payments, corrections, fees and bundle credits. One sum keeps the balance right for older releases.
    paid: Money,
    /// Whether there has been any payment or correction.
    is_paid: bool,
    /// The total of all posted CDRs.
    charged: Money,
    /// The charges of the most recent days that had any, newest first.
    days: LastTwoDaySums,
    /// The same for texts, which are part of `paid` and need no allocation.
    #[serde(skip_serializing_if = "is_unused")]
    texts: LastTwoDaySums,
    /// The day to which the nodes' allocations under the daily spending limit apply.
    day: Day,
    /// A counter that increases when a node lacks credit, which makes the other nodes return their unused credit.
    recall: u64,
    #[serde(rename = "purses")]
    allocations: Vec<NodeCreditAllocation>,
    /// The fees in `paid` that do not yet count against the credit limit.
    #[serde(skip_serializing_if = "UndueFees::is_empty")]
    pub(crate) undue: UndueFees,
}

/// The credit allocated to one node process (run).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct NodeCreditAllocation {
    run: NodeRun,
    sequence: u64,
    /// The total that this node process's calls may cost, since it started.
    allowance: Money,
    /// The part of the allowance that has been posted to the ledger as call charges.
    charged: Money,
    day: Day,
    /// The total that this node process's calls may cost on the account's current day.
    today: Money,
    /// The last request to return unused credit (recall) that this node process has responded to.
    recall: u64,
    /// The last applied [`CreditRequest::inherited`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    inherited: Vec<(u64, Money)>,
    /// The last applied [`CreditRequest::inherited_bundled`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    inherited_bundled: Vec<(u64, Money)>,
}

impl NodeCreditAllocation {
    /// The part of the allowance that is unspent, or spent but not yet posted.
    fn rest(&self) -> Money {
        (self.allowance - self.charged).max(Money::ZERO)
    }
}

impl AccountBook {
    /// The account's opening balance: the first `balance` that its configuration specified.
    #[must_use]
    pub fn opening(&self) -> Money {
        self.opening.unwrap_or_default()
    }

    /// Whether the account's row has ever had an opening balance.
    #[must_use]
    pub const fn has_opening(&self) -> bool {
        self.opening.is_some()
    }

    /// The sum of payments, corrections, fees and bundle credits.
    #[must_use]
    pub const fn paid(&self) -> Money {
        self.paid
    }

    /// The total of all posted CDRs.
    #[must_use]
    pub const fn charged(&self) -> Money {
        self.charged
    }

    /// The charges of one day, if it is one of the last two with any.
    #[must_use]
    pub fn charged_on(&self, day: Day) -> Money {
        sum_on(&self.days, day)
    }

    /// The posted calls and the texts of a recent day, which count against its spending limit.
    #[must_use]
    pub fn spent_on(&self, day: Day) -> Money {
        self.charged_on(day) + sum_on(&self.texts, day)
    }

    /// Like [`Self::spent_on`], with the credit that nodes hold for that day's calls.
    #[must_use]
    pub fn committed_on(&self, day: Day) -> Money {
        self.charged_on(day).max(self.allocated_on(day)) + sum_on(&self.texts, day)
    }

    fn allocated_on(&self, day: Day) -> Money {
        self.allocations.iter().filter(|allocation| allocation.day == day).map(|allocation| allocation.today).sum()
    }

    /// Counts the price of texts against a day's spending limit. A refund is negative.
    pub(crate) fn count_texts(&mut self, day: Day, price: Money) {
        add_on(&mut self.texts, day, price);
    }

    /// The last two days that had charges, with their sums.
    pub fn recent_charges(&self) -> impl Iterator<Item = (Day, Money)> + use<> {
        self.days.into_iter().filter(|(_, amount)| *amount != Money::ZERO)
    }

    /// Counts an amount that is already within the balance towards a day's charges.
    pub(crate) fn date(&mut self, day: Day, amount: Money) {
        add_on(&mut self.days, day, amount);
    }

    /// The opening balance plus payments, minus charges.
    #[must_use]
    pub fn balance(&self) -> Money {
        self.opening() + self.paid - self.charged
    }

    /// The fees in the balance that do not yet count against the credit limit.
    #[must_use]
    pub fn undue_fees(&self) -> Money {
        self.undue.sum()
    }

    pub(crate) fn remove_paid_fees(&mut self) {
        let balance = self.balance();
        self.undue.remove_paid(balance);
    }

    /// Whether the account has ever been funded, even by an opening balance of zero.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.opening.is_some() || self.is_paid
    }

    /// The credit allocated to nodes: reserved by calls, spent but not yet posted, or kept for future calls.
    #[must_use]
    pub fn lent(&self, settled: &SettledNodeRuns) -> Money {
        self.allocations.iter().filter(|allocation| !settled.has(allocation.run)).map(NodeCreditAllocation::rest).sum()
    }

    /// Whether any of the given processes (runs) of a node has credit allocated.
    pub(crate) fn has_lent(&self, node: u64, runs: &Range<u64>) -> bool {
        self.allocations.iter().any(|allocation| allocation.run.node == node && runs.contains(&allocation.run.number))
    }

    /// The number of a node's last process (run) that has credit allocated.
    pub(crate) fn last_run(&self, node: u64) -> u64 {
        let runs = self.allocations.iter().map(|allocation| allocation.run).filter(|run| run.node == node);
        runs.map(|run| run.number).max().unwrap_or(0)
    }

    /// Takes the opening balance from the account's row, once. Returns whether it did.
    pub(crate) fn open(&mut self, account: &Account) -> bool {
        self.open_with(account.balance)
    }

    /// Like [`Self::open`], for any of the row's balances.
    pub(crate) fn open_with(&mut self, balance: Option<rust_decimal::Decimal>) -> bool {
        let opening = balance.filter(|_| self.opening.is_none());
        self.opening = self.opening.or(opening.map(Money::of_charge));
        opening.is_some()
    }

    /// Adds a fee or a bundle credit. Unlike a payment, it does not count as funding the account.
    pub(crate) fn post(&mut self, amount: Money) {
        self.paid += amount;
    }

    pub(crate) fn pay(&mut self, amount: Money) {
        self.paid += amount;
        self.is_paid = true;
    }

    /// Posts the total charge of some CDRs. `run` is the node process that carried the calls, if that is certain.
    pub(crate) fn charge(&mut self, run: Option<NodeRun>, day: Day, amount: Money, settled: &SettledNodeRuns) {
        self.charged += amount;
        if self.days[0].0 < day {
            self.days = [(day, Money::ZERO), self.days[0]];
        }
        if let Some((_, charged)) = self.days.iter_mut().find(|(known, _)| *known == day) {
            *charged += amount;
        }
        let Some(run) = run else { return };
        match self.allocations.iter_mut().find(|allocation| allocation.run == run) {
            Some(allocation) => allocation.charged += amount,
            // The run took over calls before it had an allocation, and will report them in its usage.
            None if !settled.has(run) => {
                self.forget_settled(settled);
                let (day, recall) = (self.day, self.recall);
                self.allocations.push(NodeCreditAllocation {
                    run,
                    charged: amount,
                    day,
                    recall,
                    ..NodeCreditAllocation::default()
                });
            }
            None => {}
        }
    }

    /// Marks a part of a run's allowance as posted, without changing the balance.
    pub(crate) fn consume(&mut self, run: Option<NodeRun>, amount: Money) {
        if let Some(allocation) = self.allocations.iter_mut().find(|allocation| Some(allocation.run) == run) {
            allocation.charged += amount.min(allocation.rest());
        }
    }

    /// Takes what the requester's adopted calls had spent out of the allocations of their failed nodes, because the
    /// request counts it again. A node that is not fenced reports its own usage, and may already have left it out.
    pub(crate) fn inherit(
        &mut self,
        request: &CreditRequest,
        is_fenced: impl Fn(u64) -> bool,
        settled: &SettledNodeRuns,
    ) {
        let known = self.allocations.iter().position(|allocation| allocation.run == request.run);
        if settled.has(request.run) || known.is_some_and(|at| self.allocations[at].sequence >= request.sequence) {
            return;
        }
        let own = known.unwrap_or_else(|| {
            self.allocations.push(NodeCreditAllocation { run: request.run, ..NodeCreditAllocation::default() });
            self.allocations.len() - 1
        });
        let before = std::mem::replace(&mut self.allocations[own].inherited, request.inherited.clone());
        let bundled =
            std::mem::replace(&mut self.allocations[own].inherited_bundled, request.inherited_bundled.clone());
        for &(node, total) in request.inherited.iter().filter(|(node, _)| *node != request.run.node && is_fenced(*node))
        {
            let of_node = |all: &[(u64, Money)]| {
                all.iter().find(|(from, _)| *from == node).map_or(Money::ZERO, |(_, total)| *total)
            };
            let run = NodeRun { node, number: self.last_run(node) };
            if let Some(failed) = self.allocations.iter_mut().find(|it| it.run == run && !settled.has(run)) {
                let moved = (total - of_node(&before)).clamp(Money::ZERO, failed.rest());
                failed.allowance -= moved;
                let of_day = moved + of_node(&request.inherited_bundled) - of_node(&bundled);
                failed.today -= of_day.max(Money::ZERO).min(failed.today);
            }
        }
    }

    /// Frees the unspent credit of node processes whose CDRs are all posted. Their spending today still counts against
    /// the daily limit, capped at the day's posted charges.
    fn forget_settled(&mut self, settled: &SettledNodeRuns) {
        let day = self.day;
        let mut charged = self.charged_on(day);
        for allocation in
            self.allocations.iter_mut().filter(|allocation| settled.has(allocation.run) && allocation.day == day)
        {
            allocation.today = allocation.today.min(charged);
            charged -= allocation.today;
        }
        self.allocations.retain(|allocation| {
            !settled.has(allocation.run) || allocation.day == day && allocation.today > Money::ZERO
        });
    }

    /// The credit available for allocation, under the balance and the daily limit; `None` where there is no limit.
    fn free(&self, terms: &CreditTerms, settled: &SettledNodeRuns) -> [Option<Money>; 2] {
        let spent = || self.allocated_on(self.day) + sum_on(&self.texts, self.day);
        let balance = terms.credit.map(|credit| self.balance() + credit - self.lent(settled));
        [balance, terms.daily.map(|daily| daily - spent())]
    }

    /// Applies a node's credit request: takes back what it returns, and grants what it lacks as far as available. If it
    /// wants spare credit, grants a fair share of the rest, leaving some for the other `nodes`. Returns whether the
    /// request was new.
    pub(crate) fn lend(
        &mut self,
        request: &CreditRequest,
        terms: &CreditTerms,
        nodes: u32,
        settled: &SettledNodeRuns,
    ) -> bool {
        let known = self.allocations.iter().position(|allocation| allocation.run == request.run);
        if settled.has(request.run) || known.is_some_and(|at| self.allocations[at].sequence >= request.sequence) {
            return false;
        }
        let mut allocation = known.map_or_else(NodeCreditAllocation::default, |at| self.allocations.swap_remove(at));
        let day = self.day.max(request.day);
        self.day = day;
        self.forget_settled(settled);
        let of_day = |funds: BalanceAndDailyAmounts| if request.day == day { funds.today } else { Money::ZERO };
        (allocation.run, allocation.sequence, allocation.day) = (request.run, request.sequence, day);
        (allocation.allowance, allocation.today) = (request.uses.balance, of_day(request.uses));
        allocation.recall = allocation.recall.max(request.recall);
        self.allocations.push(allocation);
        let [balance, today] = self.free(terms, settled);
        let part = |free: Money| if request.stocks { Money(free.0 / i64::from(nodes.max(1)) / 2) } else { Money::ZERO };
        // Never revoke credit that the run keeps, because it may be spending it right now.
        let give = |free: Option<Money>, keeps: Money, lacks: Money| {
            let wanted = keeps + lacks;
            free.map_or(keeps, |free| wanted.max(part(free)).min(free).max(keeps))
        };
        let given = [
            give(balance, request.keeps.balance, request.lacks.balance),
            give(today, of_day(request.keeps), request.lacks.today),
        ];
        let is_short = balance.is_some() && given[0] < request.keeps.balance + request.lacks.balance
            || today.is_some() && given[1] < of_day(request.keeps) + request.lacks.today;
        let recalls = is_short && request.recalls;
        self.recall += u64::from(recalls);
        if let Some(allocation) = self.allocations.last_mut() {
            allocation.allowance += given[0];
            allocation.today += given[1];
            if recalls {
                // The run has just reported all its credit, so it has responded to this recall.
                allocation.recall = self.recall;
            }
        }
        true
    }

    /// The account's ledger state as seen by one node process.
    pub(crate) fn standing(&self, run: NodeRun, terms: &CreditTerms, settled: &SettledNodeRuns) -> CreditStanding {
        let own = self.allocations.iter().find(|allocation| allocation.run == run);
        let may_give = |allocation: &&NodeCreditAllocation| {
            let has_daily = terms.daily.is_some() && allocation.day == self.day && allocation.today > Money::ZERO;
            allocation.run != run && !settled.has(allocation.run) && (has_daily || allocation.rest() > Money::ZERO)
        };
        let [balance, today] = self.free(terms, settled);
        // Calls made before the account had a limit were charged without any allocation.
        let is_day_spent = terms.daily.is_some_and(|daily| self.spent_on(self.day) >= daily);
        let is_over = |free: Option<Money>| free.is_some_and(|free| free < Money::ZERO);
        let free = |free: Option<Money>| free.map_or(Money(i64::MAX), |free| free.max(Money::ZERO));
        CreditStanding {
            sequence: own.map_or(0, |allocation| allocation.sequence),
            day: self.day,
            allowance: own.map_or_else(BalanceAndDailyAmounts::default, |allocation| BalanceAndDailyAmounts {
                balance: allocation.allowance,
                today: if allocation.day == self.day { allocation.today } else { Money::ZERO },
            }),
            free: BalanceAndDailyAmounts {
                balance: free(balance),
                today: if is_day_spent { Money::ZERO } else { free(today) },
            },
            is_over_balance: is_over(balance),
            is_over_daily: is_day_spent || is_over(today),
            recall: self.recall,
            followed: own.map_or(self.recall, |allocation| allocation.recall),
            is_followed: self.allocations.iter().filter(may_give).all(|allocation| allocation.recall >= self.recall),
        }
    }
}
