//! One node's allocation of an account's credit. It does not track which call holds a reservation.
//!
//! At all times, used plus spare credit equals the allowance. A call reserves from the spare credit locally. Calls that
//! find too little wait in order, while one credit request ([`CreditRequest`]) is in flight for all of them.

mod demand;
mod requests;

use crate::credit::calendar::Day;
use crate::credit::money::Money;
use crate::credit::request::{BalanceAndDailyAmounts, CreditRequest, NodeRun};
use crate::credit::terms::{CreditTerms, LimitScope};
use crate::credit::{CREDIT_RECALL_TIMEOUT, EXHAUSTED_CREDIT_BACKOFF, MAX_CREDIT_WAIT, MAX_WAITING_CALLS};
use demand::CreditDemand;
use primitives::clock::Instant;
use requests::PendingCreditRequest;
use std::collections::{BTreeMap, VecDeque};

/// A call may reserve at most this fraction (1/n) of the node's spare credit, unless its minimum is higher.
const RESERVATION_DIVISOR: i64 = 8;

/// Identifies a call that waits for credit, uniquely among the account's waiting calls on this node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct CreditWaitTicket(u64);

/// The amount that a call wants to reserve.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReservationRequest {
    /// The least credit that the call needs to continue.
    pub least: Money,
    /// The amount to reserve if it is available.
    pub most: Money,
    /// What it counts against.
    pub limits: LimitScope,
}

/// A call's reservation, and the part of it that counts against a day's limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reservation {
    /// The total that counts against the balance.
    pub amount: Money,
    /// The total that counts against the daily limits of all days.
    pub daily: Money,
    day: Day,
    today: Money,
}

impl Reservation {
    /// The part of the reservation that counts against the daily limit of `day`.
    #[must_use]
    pub fn on(&self, day: Day) -> Money {
        if self.day == day { self.today } else { Money::ZERO }
    }

    /// The sum of two reservations.
    #[must_use]
    pub fn with(self, more: Self) -> Self {
        // Drop the older day's part, which no longer counts against any limit.
        let day = self.day.max(more.day);
        Self {
            amount: self.amount + more.amount,
            daily: self.daily + more.daily,
            day,
            today: self.on(day) + more.on(day),
        }
    }
}

/// Why no credit was reserved for a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum CreditRefusal {
    /// The account has too little credit left.
    Empty,
    /// This node has too little credit, and the ledger is unreachable.
    Unreachable,
    /// [`MAX_WAITING_CALLS`] calls are already waiting.
    Crowded,
}

/// The result of [`NodeCredit::reserve`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum ReservationResult {
    /// The credit is reserved.
    Taken(Reservation),
    /// The reservation was refused.
    Refused(CreditRefusal),
    /// The call waits until [`Effect::Granted`] or [`Effect::Denied`].
    Ask(CreditWaitTicket),
}

/// An action that the code hosting a `NodeCredit` must perform.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Propose this credit request to the ledger. Report the resulting state with [`NodeCredit::read`], or a possible
    /// failure with [`NodeCredit::failed`].
    Enter(CreditRequest),
    /// A waiting call got this reservation. If the call has ended meanwhile, release it.
    Granted(CreditWaitTicket, Reservation),
    /// A waiting call is refused.
    Denied(CreditWaitTicket, CreditRefusal),
}

#[derive(Clone, Copy, Debug)]
struct CreditWaiter {
    ticket: CreditWaitTicket,
    want: ReservationRequest,
    until: Instant,
}

/// One node's allocation of one account's credit.
#[derive(Clone, Debug)]
pub struct NodeCredit {
    run: NodeRun,
    terms: CreditTerms,
    /// Calls may proceed without credit while the ledger is unreachable.
    trusts: bool,
    /// The cost of all calls since this process started, plus current reservations.
    uses: BalanceAndDailyAmounts,
    /// The total that calls may cost.
    allowance: BalanceAndDailyAmounts,
    day: Day,
    waiting: VecDeque<CreditWaiter>,
    tickets: u64,
    sequence: u64,
    open: Option<PendingCreditRequest>,
    /// Whether the account is over its balance, so that this node's spare credit is no longer covered. The next field
    /// says the same of the daily limit.
    is_over_balance: bool,
    is_over_daily: bool,
    /// The ledger is unreachable.
    is_lost: bool,
    /// After a failed credit request, no further one is sent before this time.
    retry_at: Instant,
    /// The last request to return unused credit that this node has responded to, and the last one seen.
    recall: [u64; 2],
    /// Since when calls have been waiting although the ledger has responded to their credit request.
    short: Option<Instant>,
    /// Until when the account is treated as exhausted, by [`LimitScope`].
    empty_until: [Instant; 3],
    /// More credit may be available than at the last request.
    may_get_more: bool,
    /// The level below which spare credit is replenished.
    low: Money,
    demand: CreditDemand,
    /// The unallocated credit when the ledger was last read.
    free: BalanceAndDailyAmounts,
    /// When other nodes were last asked to return unused credit. `stocked_at` is when spare credit was last requested.
    recalled_at: Option<Instant>,
    stocked_at: Option<Instant>,
    /// See [`CreditRequest::inherited`].
    inherited: BTreeMap<u64, BalanceAndDailyAmounts>,
    /// Whether `inherited` has changed since the last credit request.
    has_inherited: bool,
    effects: VecDeque<Effect>,
}

impl NodeCredit {
    /// Creates the state for a newly started process, with no credit.
    #[must_use]
    pub fn new(run: NodeRun, terms: CreditTerms, trusts: bool) -> Self {
        Self {
            run,
            terms,
            trusts,
            uses: BalanceAndDailyAmounts::default(),
            allowance: BalanceAndDailyAmounts::default(),
            day: Day::default(),
            waiting: VecDeque::new(),
            tickets: 0,
            sequence: 0,
            open: None,
            is_over_balance: false,
            is_over_daily: false,
            is_lost: false,
            retry_at: Instant::ORIGIN,
            recall: [0; 2],
            short: None,
            empty_until: [Instant::ORIGIN; 3],
            may_get_more: true,
            low: Money::ZERO,
            demand: CreditDemand::default(),
            free: BalanceAndDailyAmounts::default(),
            recalled_at: None,
            stocked_at: None,
            inherited: BTreeMap::new(),
            has_inherited: false,
            effects: VecDeque::new(),
        }
    }

    /// Reserves credit for a call. `day` is in the account's time zone.
    pub fn reserve(&mut self, now: Instant, day: Day, want: ReservationRequest) -> ReservationResult {
        self.begin_day(day);
        self.demand.note_wanted(want.most);
        if self.waiting.is_empty()
            && let Some(reservation) = self.take(want)
        {
            self.settle(now);
            return ReservationResult::Taken(reservation);
        }
        if self.is_lost {
            return match self.trusts {
                true => ReservationResult::Taken(self.adopt(now, day, want.limits.funds(want.most))),
                false => ReservationResult::Refused(CreditRefusal::Unreachable),
            };
        }
        if now < self.empty_until[want.limits as usize] && !self.may_get_more {
            return ReservationResult::Refused(CreditRefusal::Empty);
        }
        if self.waiting.len() >= MAX_WAITING_CALLS {
            return ReservationResult::Refused(CreditRefusal::Crowded);
        }
        self.tickets += 1;
        let ticket = CreditWaitTicket(self.tickets);
        self.waiting.push_back(CreditWaiter { ticket, want, until: now + MAX_CREDIT_WAIT });
        self.may_get_more |= self.short.is_none();
        self.settle(now);
        ReservationResult::Ask(ticket)
    }

    /// Cancels a waiting call's request. Returns `false` if it was already granted or denied.
    pub fn cancel(&mut self, ticket: CreditWaitTicket) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|waiter| waiter.ticket != ticket);
        before != self.waiting.len()
    }

    /// Reserves credit regardless of limits, for a call that was taken over or that proceeds while the ledger is
    /// unreachable.
    pub fn adopt(&mut self, now: Instant, day: Day, amount: BalanceAndDailyAmounts) -> Reservation {
        self.begin_day(day);
        let reservation = self.add(amount);
        self.settle(now);
        reservation
    }

    /// Notes what the call that is [adopted](Self::adopt) next had spent from the allocation of a failed node.
    pub fn inherit(&mut self, node: u64, spent: BalanceAndDailyAmounts) {
        let total = self.inherited.entry(node).or_default();
        *total = total.with(spent, |total, more| total + more);
        self.has_inherited = true;
    }

    /// Drops what later requests would report as [`CreditRequest::inherited_bundled`].
    pub fn forget_inherited_bundled(&mut self) {
        self.inherited.values_mut().for_each(|spent| spent.today = spent.balance);
    }

    /// Gives up the reservation of a call that may continue on another node. It does not become spare credit, because
    /// the ledger may have moved it to that node.
    pub fn surrender(&mut self, now: Instant, day: Day, reservation: Reservation) {
        self.begin_day(day);
        self.allowance.balance -= reservation.amount;
        self.allowance.today -= reservation.on(self.day);
        self.release(now, day, reservation, Money::ZERO);
    }

    /// Releases a call's reservation and records its cost.
    pub fn release(&mut self, now: Instant, day: Day, reservation: Reservation, cost: Money) {
        self.begin_day(day);
        self.demand.note_unspent(reservation.amount.max(reservation.daily) - cost);
        self.uses.balance -= reservation.amount - cost;
        // Releasing yesterday's reservation does not reduce today's usage.
        self.uses.today -= (reservation.daily - cost).min(reservation.on(self.day));
        self.settle(now);
    }

    /// Updates the limits after the account's row changed or the account was first funded.
    pub fn hold_to(&mut self, now: Instant, terms: CreditTerms, trusts: bool) {
        self.trusts = trusts;
        if std::mem::replace(&mut self.terms, terms) != terms {
            self.may_get_more = true;
            self.settle(now);
        }
    }

    /// Processes expired timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.settle(now);
    }

    /// When [`NodeCredit::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let lost = self.open.as_ref().filter(|_| !self.is_lost).map(|open| open.lost_at);
        let overdue = self.waiting.front().map(|waiter| waiter.until);
        let given_up = self.short.map(|since| since + CREDIT_RECALL_TIMEOUT).filter(|_| !self.waiting.is_empty());
        let retry = (self.open.is_none() && self.wants()).then_some(self.retry_at);
        lost.into_iter().chain(overdue).chain(given_up).chain(retry).min()
    }

    /// Returns the next effect, if any.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// The cost of all calls since this process started, plus current reservations.
    #[must_use]
    pub const fn uses(&self) -> BalanceAndDailyAmounts {
        self.uses
    }

    /// The spare credit that calls can reserve locally; `None` if there is no limit.
    #[must_use]
    pub fn keeps(&self) -> Option<Money> {
        self.spare(LimitScope::Both)
    }

    fn spare(&self, limits: LimitScope) -> Option<Money> {
        let kept = |is_limited: bool, allowance: Money, uses: Money| is_limited.then(|| allowance - uses);
        let balance = kept(self.terms.credit.is_some(), self.allowance.balance, self.uses.balance);
        let today = kept(self.terms.daily.is_some(), self.allowance.today, self.uses.today);
        limits.select(balance, today).flatten().min()
    }

    /// The number of waiting calls.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The sequence number of the last credit request.
    #[must_use]
    pub const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Whether usage exceeds the allowance because calls were taken over from another node. The next request reports
    /// it.
    #[must_use]
    pub fn owes(&self) -> bool {
        self.keeps().is_some_and(|keeps| keeps < Money::ZERO)
    }

    /// Whether the ledger is unreachable.
    #[must_use]
    pub const fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Resets the daily amounts on a new day. The day never goes back, because node clocks may differ.
    fn begin_day(&mut self, day: Day) {
        if day > self.day {
            self.day = day;
            (self.uses.today, self.allowance.today) = (Money::ZERO, Money::ZERO);
            self.is_over_daily = false;
            self.free.today = self.terms.daily.unwrap_or_default();
        }
    }

    /// Whether the account is over its balance or daily limit. The node then returns its spare credit instead of
    /// spending it. Once every node has done so, the remaining credit is allocated again.
    fn is_over(&self, limits: LimitScope) -> bool {
        limits.select(self.is_over_balance, self.is_over_daily).any(|is_over| is_over)
    }

    /// Reserves the wanted amount, or a share of the spare credit if that meets the minimum. When credit is low, one
    /// call must not take all of it.
    fn take(&mut self, ReservationRequest { least, most, limits }: ReservationRequest) -> Option<Reservation> {
        let Some(spare) = self.spare(limits) else { return Some(self.add(limits.funds(most))) };
        let spare = if self.is_over(limits) { Money::ZERO } else { spare.max(Money::ZERO) };
        let part = Money(spare.0 / RESERVATION_DIVISOR);
        (spare >= least).then(|| self.add(limits.funds(most.min(part).max(least))))
    }

    fn add(&mut self, amount: BalanceAndDailyAmounts) -> Reservation {
        self.demand.note_reserved(amount);
        self.uses = self.uses.with(amount, |uses, more| uses + more);
        Reservation { amount: amount.balance, daily: amount.today, day: self.day, today: amount.today }
    }

    /// Grants the available credit to waiting calls, in order.
    fn serve(&mut self) {
        while let Some(first) = self.waiting.front().copied()
            && let Some(reservation) = self.take(first.want)
        {
            self.waiting.pop_front();
            self.effects.push_back(Effect::Granted(first.ticket, reservation));
        }
        if self.waiting.is_empty() {
            self.short = None;
        }
    }

    fn settle(&mut self, now: Instant) {
        self.serve();
        self.give_up(now);
        if self.open.is_none() && self.retry_at <= now && (self.wants() || self.is_low(now)) {
            self.ask(now);
        }
    }

    /// Resolves the waiting calls that can no longer get credit in time.
    fn give_up(&mut self, now: Instant) {
        self.is_lost |= self.open.as_ref().is_some_and(|open| open.lost_at <= now);
        if self.short.is_some_and(|since| since + CREDIT_RECALL_TIMEOUT <= now) {
            self.find_empty(now);
        }
        while let Some(CreditWaiter { ticket, want, until }) = self.waiting.front().copied()
            && (self.is_lost || until <= now)
        {
            self.waiting.pop_front();
            let effect = match self.trusts {
                true => Effect::Granted(ticket, self.add(want.limits.funds(want.most))),
                false => Effect::Denied(ticket, CreditRefusal::Unreachable),
            };
            self.effects.push_back(effect);
            // The next call may need less.
            self.serve();
        }
    }

    /// Marks the limits of the first waiting call as exhausted, which briefly suppresses requests. Calls that wait for
    /// other limits get another request, because an empty balance must not stop a call within a bundle.
    fn find_empty(&mut self, now: Instant) {
        let limits = self.waiting.front().map_or(LimitScope::Both, |first| first.want.limits);
        for waiter in std::mem::take(&mut self.waiting) {
            match self.take(waiter.want) {
                Some(reservation) => self.effects.push_back(Effect::Granted(waiter.ticket, reservation)),
                None if waiter.want.limits == limits => {
                    self.effects.push_back(Effect::Denied(waiter.ticket, CreditRefusal::Empty))
                }
                None => self.waiting.push_back(waiter),
            }
        }
        (self.short, self.may_get_more) = (None, !self.waiting.is_empty());
        self.empty_until[limits as usize] = now + EXHAUSTED_CREDIT_BACKOFF;
    }
}
