//! The exchange with the ledger: sends one credit request at a time, and handles ledger updates.

use super::{CreditWaitTicket, Effect, NodeCredit};
use crate::credit::money::Money;
use crate::credit::request::{BalanceAndDailyAmounts, CreditRequest, CreditStanding};
use crate::credit::terms::LimitScope;
use crate::credit::{LEDGER_TIMEOUT, MIN_CREDIT_REQUEST_INTERVAL, TRUSTED_LEDGER_TIMEOUT};
use primitives::clock::Instant;

/// A node that names its spare credit asks for at most this fraction (1/n) of the free credit.
const FREE_CREDIT_DIVISOR: i64 = 8;

/// The credit request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingCreditRequest {
    /// When the ledger counts as unreachable, unless it has answered.
    pub(super) lost_at: Instant,
    /// The last of the waiting calls for which this request asks for credit.
    through: Option<CreditWaitTicket>,
}

impl NodeCredit {
    /// Processes the account's current ledger state, after this member's request or any other entry.
    pub fn read(&mut self, now: Instant, standing: &CreditStanding) {
        self.begin_day(standing.day);
        self.free.balance = standing.free.balance;
        self.free.today =
            if standing.day == self.day { standing.free.today } else { self.terms.daily.unwrap_or_default() };
        self.is_over_balance = standing.is_over_balance;
        self.is_over_daily = standing.is_over_daily && standing.day == self.day;
        self.recall = [self.recall[0].max(standing.followed), self.recall[1].max(standing.recall)];
        let answered = if standing.sequence == self.sequence { self.open.take() } else { None };
        if let Some(open) = answered {
            self.is_lost = false;
            self.allowance.balance = standing.allowance.balance;
            if standing.day == self.day {
                self.allowance.today = standing.allowance.today;
            }
            self.serve();
            self.low = Money(self.keeps().unwrap_or_default().0 / 2);
            // Calls that arrived later are covered by the next request.
            let is_short = self.waiting.front().is_some_and(|first| Some(first.ticket) <= open.through);
            if is_short {
                self.short.get_or_insert(now);
            }
        }
        let first = self.waiting.front().map(|first| first.want);
        let lacks = first.map_or(Money(1), |want| want.least - self.spare(want.limits).unwrap_or_default());
        let mut free = first.unwrap_or_default().limits.select(standing.free.balance, standing.free.today);
        self.may_get_more =
            self.short.is_none() && !self.waiting.is_empty() || free.all(|free| free >= lacks.max(Money(1)));
        if self.short.is_some() && standing.is_followed && !self.may_get_more {
            self.find_empty(now);
        }
        self.settle(now);
    }

    /// Handles a failed credit request. The request may not have been committed to the ledger, or may still be
    /// committed later.
    pub fn failed(&mut self, now: Instant, sequence: u64) {
        if self.sequence == sequence && self.open.take().is_some() {
            self.is_lost = true;
            self.retry_at = now + MIN_CREDIT_REQUEST_INTERVAL;
            self.settle(now);
        }
    }

    /// Ages the recent spending, and returns spare credit that far exceeds it to the ledger.
    pub fn review(&mut self, now: Instant) {
        self.demand.decay();
        let target = self.demand.target();
        let has_excess = |limits| self.spare(limits).is_some_and(|spare| spare > target + target);
        if self.open.is_none() && !self.is_lost && [LimitScope::Balance, LimitScope::Daily].into_iter().any(has_excess)
        {
            self.allowance = self.allowance.with(self.uses, |allowance, uses| allowance.min(uses + target));
            self.low = Money::ZERO;
            self.ask(now);
        }
    }

    /// The spare credit to hold after the next request. `None` if credit is so scarce that the ledger should divide it
    /// among the nodes.
    fn wanted_spare(&self) -> Option<BalanceAndDailyAmounts> {
        let target = self.demand.target() + self.waiting.iter().map(|waiter| waiter.want.most).sum::<Money>();
        let wanted = self
            .free
            .with(BalanceAndDailyAmounts::both(target), |free, target| target.min(Money(free.0 / FREE_CREDIT_DIVISOR)));
        let is_plentiful = self.terms.credit.is_some() && wanted.balance == target
            || self.terms.daily.is_some() && wanted.today == target;
        is_plentiful.then_some(wanted)
    }

    /// Whether a credit request is needed, to update the ledger or to probe whether it is reachable.
    pub(super) fn wants(&self) -> bool {
        self.owes()
            || self.has_inherited
            || self.is_lost
            || self.must_return_spare()
            || self.may_get_more && !self.waiting.is_empty()
    }

    /// Whether spare credit must be returned: another node needs it, or the account's limits no longer cover it.
    fn must_return_spare(&self) -> bool {
        let has_spare = |limits| self.spare(limits).is_some_and(|spare| spare > Money::ZERO);
        self.recall[0] < self.recall[1]
            || [LimitScope::Balance, LimitScope::Daily]
                .into_iter()
                .any(|limits| self.is_over(limits) && has_spare(limits))
    }

    /// Whether half of the spare credit is used and more may be available.
    pub(super) fn is_low(&self, now: Instant) -> bool {
        !self.is_lost
            && self.keeps().is_some_and(|keeps| keeps < self.low)
            && self.stocked_at.is_none_or(|at| now.since(at) >= MIN_CREDIT_REQUEST_INTERVAL)
    }

    /// Sends a credit request with this node's complete usage for the account. It supersedes all earlier requests.
    pub(super) fn ask(&mut self, now: Instant) {
        let follows = self.must_return_spare();
        self.recall[0] = self.recall[1];
        let mut keeps = self.allowance.with(self.uses, |allowance, uses| (allowance - uses).max(Money::ZERO));
        let mut lacks = BalanceAndDailyAmounts::default();
        if follows {
            // Request nothing, because that would take back the credit just returned. Usage that the ledger does not
            // know yet is still reported.
            (self.allowance, keeps) = (self.allowance.with(self.uses, Ord::min), BalanceAndDailyAmounts::default());
        } else {
            let needs = self.waiting.iter().map(|waiter| waiter.want.limits.funds(waiter.want.least));
            let needs =
                needs.fold(BalanceAndDailyAmounts::default(), |sum, need| sum.with(need, |sum, need| sum + need));
            lacks = needs.with(keeps, |needs, keeps| (needs - keeps).max(Money::ZERO));
        }
        let waits = !self.waiting.is_empty() && !follows;
        let recalls = waits && self.recalled_at.is_none_or(|at| now.since(at) >= MIN_CREDIT_REQUEST_INTERVAL);
        self.recalled_at = if recalls { Some(now) } else { self.recalled_at };
        let stocks = !follows && (waits || self.is_low(now));
        self.stocked_at = if stocks { Some(now) } else { self.stocked_at };
        let wanted_spare = if stocks { self.wanted_spare() } else { None };
        if let Some(wanted) = wanted_spare {
            lacks = wanted.with(keeps, |wanted, keeps| wanted - keeps).with(lacks, Ord::max);
        }
        // Keep no spare credit for a limit that is not set.
        let limited = |funds: BalanceAndDailyAmounts| BalanceAndDailyAmounts {
            balance: if self.terms.credit.is_some() { funds.balance } else { Money::ZERO },
            today: if self.terms.daily.is_some() { funds.today } else { Money::ZERO },
        };
        (keeps, lacks) = (limited(keeps), limited(lacks));
        self.may_get_more = false;
        self.has_inherited = false;
        self.sequence += 1;
        let through = self.waiting.back().filter(|_| waits).map(|waiter| waiter.ticket);
        let timeout = if self.trusts { TRUSTED_LEDGER_TIMEOUT } else { LEDGER_TIMEOUT };
        self.open = Some(PendingCreditRequest { lost_at: now + timeout, through });
        let bundled = self.inherited.iter().map(|(node, spent)| (*node, spent.today - spent.balance));
        self.effects.push_back(Effect::Enter(CreditRequest {
            run: self.run,
            sequence: self.sequence,
            day: self.day,
            uses: self.uses,
            keeps,
            lacks,
            stocks: stocks && wanted_spare.is_none(),
            recalls,
            recall: self.recall[0],
            inherited: self.inherited.iter().map(|(node, spent)| (*node, spent.balance)).collect(),
            inherited_bundled: bundled.filter(|(_, amount)| *amount != Money::ZERO).collect(),
        }));
    }
}
