//! Credit control for calls: each attempt reserves credit first, an answered leg extends its reservation periodically,
//! and closing the CDR releases the unspent part.

use crate::booking;
use crate::calls::message::CallMessage;
use crate::calls::place::CallRef;
use crate::calls::slot::CallSlot;
use crate::credit::{Reserved, Stakes, Waiter};
use crate::effects::{CallEffects, Performed, Purpose, Step, Waited};
use ::call::effect::Reservation;
use ::call::input::Refused;
use ::call::record::{NO_CREDIT, Record, Row};
use ::call::{Call, Input};
use ::credit::{Money, Refusal, Stake, Want};
use model::Name;
use std::ops::ControlFlow;

/// An attempt waiting for credit.
struct Attempt {
    call: CallRef,
    purpose: Purpose,
    number: u32,
}

/// An answered leg waiting for more credit.
struct Talking {
    call: CallRef,
    attempt: u32,
}

impl Waiter for Attempt {
    fn granted(self: Box<Self>, account: &Name, stake: Stake) -> Option<Stake> {
        let Self { call, purpose, number } = *self;
        // Record it before notifying the call, so that it is released if the call is removed.
        let unclaimed = call.slot.stake(number, account, stake);
        if unclaimed.is_some() || call.tell(waited(purpose, Ok(()))) {
            return unclaimed;
        }
        call.slot.stakes(|stakes| stakes.take(number)).map(|(_, stake)| stake)
    }

    fn refused(self: Box<Self>, why: Refusal) {
        let Self { call, purpose, .. } = *self;
        call.tell(waited(purpose, Err(refused(why))));
    }
}

impl Waiter for Talking {
    fn granted(self: Box<Self>, account: &Name, stake: Stake) -> Option<Stake> {
        let unclaimed = self.call.slot.stake(self.attempt, account, stake);
        self.tell();
        unclaimed
    }

    fn refused(self: Box<Self>, why: Refusal) {
        count(why);
        self.tell();
    }
}

impl Talking {
    /// Reports the leg's total reservation to the call, which continues on that amount.
    fn tell(&self) {
        let total = reserved(&self.call.slot, self.attempt);
        self.call.tell(CallMessage::Input(Box::new(Input::Reserved { attempt: self.attempt, total })));
    }
}

fn waited(purpose: Purpose, result: Result<(), Refused>) -> CallMessage {
    CallMessage::Channel(Box::new(Waited { purpose, step: Step::Money, result }))
}

fn refused(why: Refusal) -> Refused {
    count(why);
    match why {
        Refusal::Empty => Refused::Credit,
        Refusal::Unreachable | Refusal::Crowded => Refused::NoBooks,
    }
}

fn count(why: Refusal) {
    let reason = match why {
        Refusal::Empty => "empty",
        Refusal::Unreachable => "unreachable",
        Refusal::Crowded => "crowded",
    };
    metrics::counter!("tandem_credit_refused_total", "reason" => reason).increment(1);
}

impl CallEffects {
    /// Reserves the payer's credit, if it is under credit control, once an attempt has all its channels. If it is not
    /// granted immediately, returns the effect's result instead of the purpose.
    pub(crate) fn enter_credit(&self, me: &CallRef, purpose: Purpose) -> ControlFlow<Performed, Purpose> {
        let Purpose::Seize { attempt, wants: Some(wants), .. } = &purpose else {
            return ControlFlow::Continue(purpose);
        };
        let (number, want) = (*attempt, missing(&me.slot, *attempt, wants));
        let wait = || -> Box<dyn Waiter> { Box::new(Attempt { call: me.clone(), purpose: purpose.clone(), number }) };
        match self.credit.reserve(&wants.account, want, wait) {
            Reserved::Now(stake) => {
                self.credit.begun.kept.increment(1);
                self.note_stake(&me.slot, number, &wants.account, stake);
                ControlFlow::Continue(purpose)
            }
            Reserved::Uncounted => ControlFlow::Continue(purpose),
            Reserved::Refused(why) => {
                self.leave(&me.slot, purpose.leg(), false);
                ControlFlow::Break(Performed::Answer(purpose.refusal().input(refused(why))))
            }
            Reserved::Later => {
                self.credit.begun.asked.increment(1);
                ControlFlow::Break(Performed::Done)
            }
        }
    }

    /// Extends an answered leg's reservation. A call that has ended keeps what it has.
    pub(crate) fn reserve(&self, slot: &CallSlot, me: Option<CallRef>, attempt: u32, wants: &Reservation) -> Performed {
        let want = missing(slot, attempt, wants);
        if let Some(me) = me.filter(|_| want.most > Money::ZERO) {
            let wait = || -> Box<dyn Waiter> { Box::new(Talking { call: me, attempt }) };
            match self.credit.reserve(&wants.account, want, wait) {
                Reserved::Now(stake) => self.note_stake(slot, attempt, &wants.account, stake),
                // Report enough for the next period; with nothing, the call would end immediately.
                Reserved::Uncounted => return Performed::Answer(Input::Reserved { attempt, total: wants.most }),
                Reserved::Refused(why) => count(why),
                Reserved::Later => return Performed::Done,
            }
        }
        Performed::Answer(Input::Reserved { attempt, total: reserved(slot, attempt) })
    }

    fn note_stake(&self, slot: &CallSlot, attempt: u32, account: &Name, stake: Stake) {
        if let Some(unclaimed) = slot.stake(attempt, account, stake) {
            self.credit.release(account, unclaimed, Money::ZERO);
        }
    }

    /// Releases the unspent reservation of a leg that has ended.
    pub(crate) fn charge(&self, slot: &CallSlot, record: &Record) {
        let Record::Close(row) = record else { return };
        if row.answered.is_some() && *row.reason == *NO_CREDIT {
            metrics::counter!("tandem_credit_ended_total").increment(1);
        }
        let (payer, cost) = self.cost(row).unwrap_or_default();
        match slot.stakes(|stakes| stakes.take(row.attempt)) {
            Some((account, stake)) => self.credit.release(&account, stake, cost),
            None => self.credit.release(&payer, Stake::default(), cost),
        }
        if row.is_final {
            self.return_stakes(slot);
        }
    }

    /// A leg's payer and cost, as the ledger counts it.
    fn cost(&self, row: &Row) -> Option<(Name, Money)> {
        let deal = row.deal.as_deref().filter(|_| row.answered.is_some())?;
        let view = self.trunks.view();
        view.account(&deal.payer).filter(|account| ::credit::Terms::may_hold(account))?;
        Some((deal.payer.clone(), booking::cost(&view, deal, row.duration_ms, row.started)?))
    }

    /// Releases all of a call's remaining reservations.
    pub(crate) fn return_stakes(&self, slot: &CallSlot) {
        for (account, stake) in slot.stakes(Stakes::take_all) {
            self.credit.release(&account, stake, Money::ZERO);
        }
    }

    /// Recreates the reservations of a call taken over from another node.
    pub(crate) fn adopt_stakes(&self, slot: &CallSlot, call: &Call) {
        for (attempt, account, amount) in call.reservations() {
            let stake = self.credit.adopt(&account, amount);
            self.note_stake(slot, attempt, &account, stake);
        }
    }
}

/// The total reserved for a leg.
fn reserved(slot: &CallSlot, attempt: u32) -> Money {
    slot.stakes(|stakes| stakes.total(attempt))
}

/// The amount that a leg still needs beyond its reservation.
fn missing(slot: &CallSlot, attempt: u32, wants: &Reservation) -> Want {
    let total = reserved(slot, attempt);
    let rest = |amount: Money| (amount - total).max(Money::ZERO);
    Want { least: rest(wants.least), most: rest(wants.most) }
}
