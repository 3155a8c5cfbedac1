//! Credit control for calls: each attempt reserves credit first, an answered leg extends its reservation periodically,
//! and closing the CDR releases the unspent part.

use crate::calls::message::CallMessage;
use crate::calls::place::CallRef;
use crate::calls::slot::CallSlot;
use crate::credit::{Reserved, Stakes, Waiter};
use crate::effects::{CallEffects, Performed, Purpose, Step, Waited};
use ::call::effect::Reservation;
use ::call::input::Refused;
use ::call::record::{NO_CREDIT, Record};
use ::call::{Call, Input};
use ledger::credit::{Money, Refusal, Stake, Terms, Want};
use schema::Name;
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
    account: Name,
}

impl Waiter for Attempt {
    fn granted(self: Box<Self>, account: &Name, stake: Stake) -> Option<Stake> {
        let Self { call, purpose, number } = *self;
        // Record it before notifying the call, so that it is released if the call is removed.
        let unclaimed = call.slot.stake(number, account, stake);
        if unclaimed.is_some() || call.tell(waited(purpose, Ok(()))) {
            return unclaimed;
        }
        call.slot.stakes(|stakes| stakes.take(number, account))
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
    /// Reports the leg's total credit reservation to its call, which then computes how long it may continue.
    fn tell(&self) {
        self.call.tell(CallMessage::Input(Box::new(reserved(&self.call.slot, self.attempt, &self.account))));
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
    /// Reserves credit from each paying account, once an attempt has all its channels. Returns `Continue` if all of it
    /// is granted immediately. Otherwise returns `Break`, with a refusal or with `Done` if the call must wait. After a
    /// refusal, closing the attempt's CDR releases the reservations already made.
    pub(crate) fn enter_credit(&self, me: &CallRef, mut purpose: Purpose) -> ControlFlow<Performed, Purpose> {
        while let Purpose::Seize { attempt, wants, .. } = &mut purpose
            && let Some(wants) = wants.pop()
        {
            let number = *attempt;
            let wait =
                || -> Box<dyn Waiter> { Box::new(Attempt { call: me.clone(), purpose: purpose.clone(), number }) };
            match self.credit.reserve(&wants.account, missing(&me.slot, number, &wants), wait) {
                Reserved::Now(stake) => {
                    self.credit.begun.kept.increment(1);
                    self.note_stake(&me.slot, number, &wants.account, stake);
                }
                Reserved::Uncounted => {}
                Reserved::Refused(why) => {
                    self.leave(&me.slot, purpose.leg(), false);
                    return ControlFlow::Break(Performed::Answer(purpose.refusal().input(refused(why))));
                }
                Reserved::Later => {
                    self.credit.begun.asked.increment(1);
                    return ControlFlow::Break(Performed::Done);
                }
            }
        }
        ControlFlow::Continue(purpose)
    }

    /// Extends an answered leg's credit reservation. The reservation of a call that has ended is left unchanged.
    pub(crate) fn reserve(&self, slot: &CallSlot, me: Option<CallRef>, attempt: u32, wants: &Reservation) -> Performed {
        let want = missing(slot, attempt, wants);
        if let Some(me) = me.filter(|_| want.most > Money::ZERO) {
            let wait =
                || -> Box<dyn Waiter> { Box::new(Talking { call: me, attempt, account: wants.account.clone() }) };
            match self.credit.reserve(&wants.account, want, wait) {
                Reserved::Now(stake) => self.note_stake(slot, attempt, &wants.account, stake),
                // Report enough for the next period; with nothing, the call would end immediately.
                Reserved::Uncounted => {
                    let account = wants.account.clone();
                    return Performed::Answer(Input::Reserved { attempt, account, total: wants.most });
                }
                Reserved::Refused(why) => count(why),
                Reserved::Later => return Performed::Done,
            }
        }
        Performed::Answer(reserved(slot, attempt, &wants.account))
    }

    fn note_stake(&self, slot: &CallSlot, attempt: u32, account: &Name, stake: Stake) {
        if let Some(unclaimed) = slot.stake(attempt, account, stake) {
            self.credit.release(account, unclaimed, Money::ZERO);
        }
    }

    /// Settles a leg's credit when `record` closes its CDR row: the cost counts as spent, and the rest of its
    /// reservations is released.
    pub(crate) fn charge(&self, slot: &CallSlot, record: &Record) {
        let Record::Close(row) = record else { return };
        if row.answered.is_some() && *row.reason == *NO_CREDIT {
            metrics::counter!("tandem_credit_ended_total").increment(1);
        }
        if let Some(deal) = row.deal.as_deref().filter(|_| row.answered.is_some()) {
            let view = self.trunks.view();
            let is_limited = |payer: &Name| view.account(payer).is_some_and(|account| Terms::may_hold(account));
            // Most accounts have no credit limit, so their amounts are not computed here.
            let costs =
                deal.payers().any(is_limited).then(|| ledger::costs(view.tables(), deal, row.duration_ms, row.started));
            for (payer, cost) in costs.into_iter().flatten().filter(|(payer, _)| is_limited(payer)) {
                let stake = slot.stakes(|stakes| stakes.take(row.attempt, payer));
                self.credit.release(payer, stake.unwrap_or_default(), cost);
            }
        }
        if row.is_final {
            return self.return_stakes(slot);
        }
        for (account, stake) in slot.stakes(|stakes| stakes.take_leg(row.attempt)) {
            self.credit.release(&account, stake, Money::ZERO);
        }
    }

    /// Releases all of a call's remaining credit reservations.
    pub(crate) fn return_stakes(&self, slot: &CallSlot) {
        for (account, stake) in slot.stakes(Stakes::take_all) {
            self.credit.release(&account, stake, Money::ZERO);
        }
    }

    /// Recreates the credit reservations of a call taken over from another node.
    pub(crate) fn adopt_stakes(&self, slot: &CallSlot, call: &Call) {
        for (attempt, account, amount) in call.reservations() {
            let stake = self.credit.adopt(&account, amount);
            self.note_stake(slot, attempt, &account, stake);
        }
    }
}

/// Builds the input that reports to a call how much credit one of its legs has reserved from an account.
fn reserved(slot: &CallSlot, attempt: u32, account: &Name) -> Input {
    Input::Reserved { attempt, account: account.clone(), total: slot.stakes(|stakes| stakes.total(attempt, account)) }
}

/// The credit that a leg still needs beyond what it has reserved.
fn missing(slot: &CallSlot, attempt: u32, wants: &Reservation) -> Want {
    let total = slot.stakes(|stakes| stakes.total(attempt, &wants.account));
    let rest = |amount: Money| (amount - total).max(Money::ZERO);
    Want { least: rest(wants.least), most: rest(wants.most) }
}
