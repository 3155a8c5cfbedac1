//! Credit control for calls: each attempt reserves credit first, an answered leg extends its reservation periodically,
//! and closing the CDR releases the unspent part.

use crate::calls::call_ref::CallRef;
use crate::calls::message::CallMessage;
use crate::calls::slot::CallSlot;
use crate::credit::{CallCreditReservations, CreditReserveOutcome, CreditWaiter};
use crate::effects::{AdmissionResult, AdmissionStage, CallEffectExecutor, ChannelPurpose, EffectOutcome};
use ::call::effect::CreditReservation as RequiredCredit;
use ::call::input::ChannelRefusal;
use ::call::record::{CDR_REASON_NO_CREDIT, CdrOperation, CdrRow};
use ::call::{Call, Input};
use ledger::bundle_book::{BundleBookName, units};
use ledger::credit::{CreditRefusal, CreditTerms, LimitScope, Money, Reservation, ReservationRequest};
use schema::{Account, Name};
use std::ops::ControlFlow;

/// An attempt waiting for credit.
struct AttemptCreditWaiter {
    call: CallRef,
    purpose: ChannelPurpose,
    number: u32,
    account: Name,
    fallback: Option<Box<RequiredCredit>>,
}

/// An answered leg waiting for more credit.
struct AnsweredLegCreditWaiter {
    call: CallRef,
    attempt: u32,
    account: Name,
}

impl CreditWaiter for AttemptCreditWaiter {
    fn on_granted(self: Box<Self>, reservation: Reservation) -> Option<Reservation> {
        let Self { call, purpose, number, account, .. } = *self;
        // Record it before notifying the call, so that it is released if the call is removed.
        let unclaimed = call.slot.add_reservation(number, &account, reservation);
        if unclaimed.is_some() || call.cast(admission_result_message(purpose, Ok(()))) {
            return unclaimed;
        }
        call.slot.with_reservations(|reservations| reservations.take_reservation(number, &account))
    }

    fn on_refused(self: Box<Self>, why: CreditRefusal) {
        let Self { call, mut purpose, fallback, .. } = *self;
        let result =
            if use_fallback_reservation(&mut purpose, fallback) { Ok(()) } else { Err(count_and_convert_refusal(why)) };
        call.cast(admission_result_message(purpose, result));
    }
}

impl CreditWaiter for AnsweredLegCreditWaiter {
    fn on_granted(self: Box<Self>, reservation: Reservation) -> Option<Reservation> {
        let unclaimed = self.call.slot.add_reservation(self.attempt, &self.account, reservation);
        self.report_reservation_to_call();
        unclaimed
    }

    fn on_refused(self: Box<Self>, why: CreditRefusal) {
        count_unless_bundle(&self.account, why);
        self.report_reservation_to_call();
    }
}

impl AnsweredLegCreditWaiter {
    /// Reports the leg's total credit reservation to its call, which then computes how long it may continue.
    fn report_reservation_to_call(&self) {
        self.call.cast(CallMessage::Input(Box::new(reserved_credit_input(
            &self.call.slot,
            self.attempt,
            &self.account,
        ))));
    }
}

/// Makes `fallback` an attempt's next reservation, and returns whether there is one.
fn use_fallback_reservation(purpose: &mut ChannelPurpose, fallback: Option<Box<RequiredCredit>>) -> bool {
    let (ChannelPurpose::Egress { wants, .. }, Some(fallback)) = (purpose, fallback) else { return false };
    wants.push(*fallback);
    true
}

fn admission_result_message(purpose: ChannelPurpose, result: Result<(), ChannelRefusal>) -> CallMessage {
    CallMessage::Channel(Box::new(AdmissionResult { purpose, stage: AdmissionStage::Money, result }))
}

fn count_and_convert_refusal(why: CreditRefusal) -> ChannelRefusal {
    count_refusal(why);
    match why {
        CreditRefusal::Empty => ChannelRefusal::Credit,
        CreditRefusal::Unreachable | CreditRefusal::Crowded => ChannelRefusal::NoBooks,
    }
}

/// A call that a bundle refuses continues with money.
fn count_unless_bundle(book: &str, why: CreditRefusal) {
    if BundleBookName::named(book).is_none() {
        count_refusal(why);
    }
}

fn count_refusal(why: CreditRefusal) {
    let reason = match why {
        CreditRefusal::Empty => "empty",
        CreditRefusal::Unreachable => "unreachable",
        CreditRefusal::Crowded => "crowded",
    };
    metrics::counter!("tandem_credit_refused_total", "reason" => reason).increment(1);
}

impl CallEffectExecutor {
    /// Reserves credit from each paying account, once an attempt has all its channels. Returns `Continue` if all of it
    /// is granted immediately. Otherwise returns `Break`, with a refusal or with `Done` if the call must wait. After a
    /// refusal, closing the attempt's CDR releases the reservations already made.
    pub(crate) fn reserve_credit_for_attempt(
        &self,
        me: &CallRef,
        mut purpose: ChannelPurpose,
    ) -> ControlFlow<EffectOutcome, ChannelPurpose> {
        while let ChannelPurpose::Egress { attempt, wants, .. } = &mut purpose
            && let Some(wants) = wants.pop()
        {
            let number = *attempt;
            let wait = || -> Box<dyn CreditWaiter> {
                Box::new(AttemptCreditWaiter {
                    call: me.clone(),
                    purpose: purpose.clone(),
                    number,
                    account: wants.account.clone(),
                    fallback: wants.fallback.clone(),
                })
            };
            match self.credit.reserve_credit(&wants.account, missing_credit(&me.slot, number, &wants), wait) {
                CreditReserveOutcome::Now(reservation) => {
                    self.credit.attempt_counters.served_locally.increment(1);
                    self.add_or_release_reservation(&me.slot, number, &wants.account, reservation);
                }
                CreditReserveOutcome::Uncounted => {}
                CreditReserveOutcome::Refused(why) => {
                    if use_fallback_reservation(&mut purpose, wants.fallback) {
                        continue;
                    }
                    self.release_leg_channel(&me.slot, purpose.channel_target(), false);
                    return ControlFlow::Break(EffectOutcome::Answer(
                        purpose.channel_direction().refusal_input(count_and_convert_refusal(why)),
                    ));
                }
                CreditReserveOutcome::Later => {
                    self.credit.attempt_counters.sent_to_ledger.increment(1);
                    return ControlFlow::Break(EffectOutcome::Done);
                }
            }
        }
        ControlFlow::Continue(purpose)
    }

    /// Extends an answered leg's credit reservation. The reservation of a call that has ended is left unchanged.
    pub(crate) fn extend_leg_reservation(
        &self,
        slot: &CallSlot,
        me: Option<CallRef>,
        attempt: u32,
        wants: &RequiredCredit,
    ) -> EffectOutcome {
        let want = missing_credit(slot, attempt, wants);
        if let Some(me) = me
            && want.most > Money::ZERO
        {
            let wait = || -> Box<dyn CreditWaiter> {
                Box::new(AnsweredLegCreditWaiter { call: me, attempt, account: wants.account.clone() })
            };
            match self.credit.reserve_credit(&wants.account, want, wait) {
                CreditReserveOutcome::Now(reservation) => {
                    self.add_or_release_reservation(slot, attempt, &wants.account, reservation)
                }
                // Report enough for the next period; with nothing, the call would end immediately.
                CreditReserveOutcome::Uncounted => {
                    let account = wants.account.clone();
                    return EffectOutcome::Answer(Input::Reserved { attempt, account, total: wants.amount.most });
                }
                CreditReserveOutcome::Refused(why) => count_unless_bundle(&wants.account, why),
                CreditReserveOutcome::Later => return EffectOutcome::Done,
            }
        }
        EffectOutcome::Answer(reserved_credit_input(slot, attempt, &wants.account))
    }

    fn add_or_release_reservation(&self, slot: &CallSlot, attempt: u32, account: &Name, reservation: Reservation) {
        if let Some(unclaimed) = slot.add_reservation(attempt, account, reservation) {
            self.credit.release_reservation(account, unclaimed, Money::ZERO);
        }
    }

    /// Settles a leg's credit when `record` closes its CDR row: the cost counts as spent, and the rest of its
    /// reservations is released.
    pub(crate) fn settle_leg_credit(&self, slot: &CallSlot, record: &CdrOperation) {
        let CdrOperation::Close(row) = record else { return };
        if row.answered.is_some() && *row.reason == *CDR_REASON_NO_CREDIT {
            metrics::counter!("tandem_credit_ended_total").increment(1);
        }
        if let Some(rating) = row.deal.as_deref()
            && row.answered.is_some()
        {
            let view = self.trunks.view();
            let is_limited = |payer: &Name| view.account(payer).is_some_and(|account| CreditTerms::may_hold(account));
            // Most accounts have no credit limit, so their amounts are not computed here.
            let costs = rating
                .payers()
                .any(is_limited)
                .then(|| ledger::costs(view.tables(), rating, row.duration_ms, row.started));
            for (payer, cost) in costs.into_iter().flatten().filter(|(payer, _)| is_limited(payer)) {
                let reservation =
                    slot.with_reservations(|reservations| reservations.take_account_reservations(row.attempt, payer));
                self.credit.release_reservation(payer, reservation, cost);
                if let Some(account) = view.account(payer) {
                    self.charge_bundles(slot, row, account);
                }
            }
        }
        self.release_reservations_at_no_cost(
            slot.with_reservations(|reservations| {
                reservations.take_reservations_of_closed_row(row.attempt, row.is_final)
            }),
        );
    }

    /// Counts a leg's billed seconds against an account's bundles, also those for which it has reserved money.
    fn charge_bundles(&self, slot: &CallSlot, row: &CdrRow, account: &Account) {
        for tariff in row.deal.iter().flat_map(|rating| rating.tariffs_of(&account.name)) {
            let Some(bundle) = BundleBookName::of(account, tariff, row.ended) else { continue };
            let book = bundle.name();
            let billed = tariff.charge(row.duration_ms);
            let reservation = slot.with_reservations(|reservations| reservations.take_reservation(row.attempt, &book));
            let left = self.credit.tables.ledger().bundle_left(account, bundle);
            let used = if billed.amount.is_zero() { Money::ZERO } else { units(billed.seconds).min(left) };
            self.credit.release_reservation(&book, reservation.unwrap_or_default(), used);
        }
    }

    /// Releases the credit that was kept for late answers which can no longer come, or have been charged.
    pub(crate) fn release_late_answer_credit(&self, slot: &CallSlot, call: &Call) {
        let is_over = |attempt| call.chargeable_abandoned_attempts().all(|pending| pending != attempt);
        self.release_reservations_at_no_cost(
            slot.with_reservations(|reservations| reservations.take_late_answer_reservations(is_over)),
        );
    }

    /// Gives up the credit reservations that a call still has when it is removed from this node.
    pub(crate) fn release_reservations_of_removed_call(&self, slot: &CallSlot) {
        for (account, reservation) in slot.with_reservations(CallCreditReservations::take_all) {
            self.credit.release_reservation_without_cdr(&account, reservation);
        }
    }

    fn release_reservations_at_no_cost(&self, reservations: Vec<(Name, Reservation)>) {
        for (account, reservation) in reservations {
            self.credit.release_reservation(&account, reservation, Money::ZERO);
        }
    }

    /// Recreates the credit reservations of a call taken over from another node. `failed` is that node if it has
    /// failed.
    pub(crate) fn adopt_reservations(&self, slot: &CallSlot, call: &Call, failed: Option<u64>) {
        let all = call.credit_reservations();
        for (attempt, account, amount) in all.iter().cloned() {
            let of_leg = all.iter().filter(|(other, ..)| *other == attempt).map(|(_, name, _)| &**name);
            let limits = LimitScope::of(&account, of_leg);
            let inherited = failed.map(|node| (node, limits.funds(call.spent_credit(attempt, &account))));
            let reservation = self.credit.adopt_reservation(&account, limits.funds(amount), inherited);
            self.add_or_release_reservation(slot, attempt, &account, reservation);
        }
    }
}

/// Builds the input that lists all the credit reservations of a call's attempt.
pub(crate) fn attempt_reservations(slot: &CallSlot, attempt: u32) -> Input {
    Input::AttemptReservations {
        attempt,
        totals: slot.with_reservations(|reservations| reservations.totals_by_account(attempt)),
    }
}

/// Builds the input that reports to a call how much credit one of its legs has reserved from an account.
fn reserved_credit_input(slot: &CallSlot, attempt: u32, account: &Name) -> Input {
    Input::Reserved {
        attempt,
        account: account.clone(),
        total: slot.with_reservations(|reservations| reservations.total_from_account(attempt, account)),
    }
}

/// The credit that a leg still needs beyond what it has reserved.
fn missing_credit(slot: &CallSlot, attempt: u32, wants: &RequiredCredit) -> ReservationRequest {
    let total = slot.with_reservations(|reservations| reservations.total_from_account(attempt, &wants.account));
    let rest = |amount: Money| (amount - total).max(Money::ZERO);
    ReservationRequest { least: rest(wants.amount.least), most: rest(wants.amount.most), ..wants.amount }
}
