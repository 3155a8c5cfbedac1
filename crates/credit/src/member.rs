//! What one node has of an account's money. It never knows which call has reserved it.
//!
//! Uses + keeps = what it may spend, at any time. A call takes from what the node keeps and asks nobody. Calls that find too little wait in order
//! while one [`Wish`] is under way for all of them.

mod asking;

use crate::calendar::Day;
use crate::money::Money;
use crate::terms::Terms;
use crate::wish::{Funds, Run, Wish};
use crate::{EMPTY, MAX_WAIT, MAX_WAITING, RECALL};
use asking::Open;
use clock::Instant;
use std::collections::VecDeque;

/// A call gets no more than it needs if that is more than such a part of what the node keeps.
const PARTS: i64 = 8;

/// Stands for a call that waits. It is unique within its member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Ticket(u64);

/// What a call wants to reserve.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Want {
    /// With less it cannot go on.
    pub least: Money,
    /// So much if it is there.
    pub most: Money,
}

/// What a call has reserved, and what of that counts for which day.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stake {
    /// All of it.
    pub amount: Money,
    day: Day,
    today: Money,
}

impl Stake {
    /// What of it counts for a day.
    #[must_use]
    pub fn on(&self, day: Day) -> Money {
        if self.day == day { self.today } else { Money::ZERO }
    }

    /// Both together.
    #[must_use]
    pub fn with(self, more: Self) -> Self {
        // The older day is over.
        let day = self.day.max(more.day);
        Self { amount: self.amount + more.amount, day, today: self.on(day) + more.on(day) }
    }
}

/// Why nothing was reserved.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Refusal {
    /// The account has too little left.
    Empty,
    /// This node has too little, and the books cannot be reached.
    Unreachable,
    /// [`MAX_WAITING`] calls wait already.
    Crowded,
}

/// What [`Member::reserve`] says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Reserve {
    /// It is reserved.
    Taken(Stake),
    /// It is not.
    Refused(Refusal),
    /// The call waits until [`Effect::Granted`] or [`Effect::Denied`].
    Ask(Ticket),
}

/// What a member asks its shell to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Enter this in the books. [`Member::read`] hears what stands there then, or [`Member::failed`] that it may not have been entered.
    Enter(Wish),
    /// A call that waited has this; if it is gone meanwhile, it is to be given back.
    Granted(Ticket, Stake),
    /// It gets nothing.
    Denied(Ticket, Refusal),
}

#[derive(Clone, Copy, Debug)]
struct Waiter {
    ticket: Ticket,
    want: Want,
    until: Instant,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct Member {
    run: Run,
    terms: Terms,
    /// On a node that cannot reach the books calls go on without money.
    trusts: bool,
    /// All that calls have cost since the run began, and what they have reserved.
    uses: Funds,
    /// All that they may cost.
    allowance: Funds,
    day: Day,
    waiting: VecDeque<Waiter>,
    tickets: u64,
    sequence: u64,
    open: Option<Open>,
    /// The account is over its balance, or over its daily limit: this node's spare credit is no longer covered.
    is_over_balance: bool,
    is_over_daily: bool,
    /// The books do not answer.
    is_lost: bool,
    /// After a failure nothing is asked before this.
    retry_at: Instant,
    /// The last recall that was followed, and the last that was heard of.
    recall: [u64; 2],
    /// Since when calls wait though the books were asked for them.
    short: Option<Instant>,
    /// There is nothing left, as it was found just now.
    empty_until: Instant,
    /// Something is free in the books that was not when they were asked last.
    has_hope: bool,
    /// Below this the stock is filled up.
    low: Money,
    /// Others were last asked to give back what is idle, and the stock was last asked for.
    recalled_at: Option<Instant>,
    stocked_at: Option<Instant>,
    effects: VecDeque<Effect>,
}

impl Member {
    /// The part of a run that has just begun: it has nothing.
    #[must_use]
    pub fn new(run: Run, terms: Terms, trusts: bool) -> Self {
        Self {
            run,
            terms,
            trusts,
            uses: Funds::default(),
            allowance: Funds::default(),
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
            empty_until: Instant::ORIGIN,
            has_hope: true,
            low: Money::ZERO,
            recalled_at: None,
            stocked_at: None,
            effects: VecDeque::new(),
        }
    }

    /// Reserves for a call, on a day of the account.
    pub fn reserve(&mut self, now: Instant, day: Day, want: Want) -> Reserve {
        self.begin_day(day);
        if self.waiting.is_empty()
            && let Some(stake) = self.take(want)
        {
            self.settle(now);
            return Reserve::Taken(stake);
        }
        if self.is_lost {
            return match self.trusts {
                true => Reserve::Taken(self.adopt(now, day, want.most)),
                false => Reserve::Refused(Refusal::Unreachable),
            };
        }
        if now < self.empty_until && !self.has_hope {
            return Reserve::Refused(Refusal::Empty);
        }
        if self.waiting.len() >= MAX_WAITING {
            return Reserve::Refused(Refusal::Crowded);
        }
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.waiting.push_back(Waiter { ticket, want, until: now + MAX_WAIT });
        self.has_hope |= self.short.is_none();
        self.settle(now);
        Reserve::Ask(ticket)
    }

    /// A waiting call gives up. False if it does not wait any more: it has its money then, or was denied it.
    pub fn cancel(&mut self, ticket: Ticket) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|waiter| waiter.ticket != ticket);
        before != self.waiting.len()
    }

    /// Reserves for a call that no limit may end: one that another node had, or that goes on though the books cannot be reached.
    pub fn adopt(&mut self, now: Instant, day: Day, amount: Money) -> Stake {
        self.begin_day(day);
        let stake = self.add(amount);
        self.settle(now);
        stake
    }

    /// A call gives back what it has reserved, and has cost this.
    pub fn release(&mut self, now: Instant, day: Day, stake: Stake, cost: Money) {
        self.begin_day(day);
        let back = stake.amount - cost;
        self.uses.balance -= back;
        // What was reserved yesterday and is given back is none of today's.
        self.uses.today -= back.min(stake.on(self.day));
        self.settle(now);
    }

    /// The row of the account has changed, or money has come in for the first time.
    pub fn hold_to(&mut self, now: Instant, terms: Terms, trusts: bool) {
        self.trusts = trusts;
        if std::mem::replace(&mut self.terms, terms) != terms {
            self.has_hope = true;
            self.settle(now);
        }
    }

    /// Does what is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.settle(now);
    }

    /// When [`Member::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let lost = self.open.as_ref().filter(|_| !self.is_lost).map(Open::lost_at);
        let overdue = self.waiting.front().map(|waiter| waiter.until);
        let given_up = self.short.map(|since| since + RECALL).filter(|_| !self.waiting.is_empty());
        let retry = (self.open.is_none() && self.wants()).then_some(self.retry_at);
        lost.into_iter().chain(overdue).chain(given_up).chain(retry).min()
    }

    /// The next thing to do, until there is none.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// All that calls have cost since the run began, and what they have reserved.
    #[must_use]
    pub const fn uses(&self) -> Funds {
        self.uses
    }

    /// What the next calls may reserve here without asking; nothing where there is no limit.
    #[must_use]
    pub fn keeps(&self) -> Option<Money> {
        let kept = |is_limited: bool, allowance: Money, uses: Money| is_limited.then(|| allowance - uses);
        let balance = kept(self.terms.credit.is_some(), self.allowance.balance, self.uses.balance);
        let today = kept(self.terms.daily.is_some(), self.allowance.today, self.uses.today);
        balance.into_iter().chain(today).min()
    }

    /// Calls that wait.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The number of its last wish.
    #[must_use]
    pub const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Whether calls here may cost more than the books know of: they were taken over from another node, and the next wish says so.
    #[must_use]
    pub fn owes(&self) -> bool {
        self.keeps().is_some_and(|keeps| keeps < Money::ZERO)
    }

    /// Whether the books do not answer.
    #[must_use]
    pub const fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// A new day begins with nothing spent. Clocks of two nodes may differ, so it never goes back.
    fn begin_day(&mut self, day: Day) {
        if day > self.day {
            self.day = day;
            (self.uses.today, self.allowance.today) = (Money::ZERO, Money::ZERO);
            self.is_over_daily = false;
        }
    }

    /// While this holds the node spends none of its spare credit and returns it. Once every node has done so, whatever
    /// the account still has is allocated again.
    const fn is_over_limit(&self) -> bool {
        self.is_over_balance || self.is_over_daily
    }

    /// Reserves what is wanted, or a part of what there is if it is enough: where little is left, one call must not have all of it.
    fn take(&mut self, want: Want) -> Option<Stake> {
        let Some(keeps) = self.keeps().map(|keeps| keeps.max(Money::ZERO)) else { return Some(self.add(want.most)) };
        let keeps = if self.is_over_limit() { Money::ZERO } else { keeps };
        let part = Money(keeps.0 / PARTS);
        (keeps >= want.least).then(|| self.add(want.most.min(part).max(want.least)))
    }

    fn add(&mut self, amount: Money) -> Stake {
        self.uses = self.uses.with(Funds::both(amount), |uses, more| uses + more);
        Stake { amount, day: self.day, today: amount }
    }

    /// Gives what is there to those who wait, in order.
    fn serve(&mut self) {
        while let Some(first) = self.waiting.front().copied()
            && let Some(stake) = self.take(first.want)
        {
            self.waiting.pop_front();
            self.effects.push_back(Effect::Granted(first.ticket, stake));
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

    /// Denies those who wait in vain.
    fn give_up(&mut self, now: Instant) {
        self.is_lost |= self.open.as_ref().is_some_and(|open| open.lost_at() <= now);
        let is_empty = self.short.is_some_and(|since| since + RECALL <= now);
        while let Some(first) = self.waiting.front().copied()
            && (is_empty || self.is_lost || first.until <= now)
        {
            self.waiting.pop_front();
            let effect = match (is_empty, self.trusts) {
                (true, _) => Effect::Denied(first.ticket, Refusal::Empty),
                (false, true) => Effect::Granted(first.ticket, self.add(first.want.most)),
                (false, false) => Effect::Denied(first.ticket, Refusal::Unreachable),
            };
            self.effects.push_back(effect);
            // Whoever stands behind it may need less.
            self.serve();
        }
        if is_empty {
            self.find_empty(now);
        }
    }

    /// Nothing is left, and for a moment nobody is asked again.
    fn find_empty(&mut self, now: Instant) {
        (self.short, self.has_hope) = (None, false);
        self.empty_until = now + EMPTY;
    }
}
