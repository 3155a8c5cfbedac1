//! Credit control within a call. Credit is reserved for each attempt, and extended during the call before it runs out.
//! Each paying account has its own reservation, and the call ends at the moment that any of them is exhausted.
//!
//! Accounts without a credit limit and free calls are skipped.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::MAX_EMERGENCY_DURATION;
use crate::core::caller::Caller;
use crate::effect::{CreditReservations, Effect};
use crate::record::CallDirection;
use crate::records::answered::ConnectedCall;
use crate::records::charging::{CdrCalleeFields, is_charged};
use crate::records::meter::{AccountLegPrice, CreditMeter, CreditMeters};
use ledger::credit::{CreditTerms, Money};
use primitives::clock::{Instant, Now, Wall};
use rating::{Charge, ChargeRole};
use routing::{Attempt, BillTo};
use schema::Name;

impl CdrCalleeFields {
    /// Starts reserving credit for a leg that was just answered. The total includes the attempt's reservation.
    pub(crate) fn start_credit_meters(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        let now = context.now.mono;
        self.meters = self.new_meters(context, core.caller.as_deref());
        self.meters.iter_mut().for_each(|meter| meter.request_credit_now(now));
        core.effects.extend((!self.meters.is_empty()).then_some(Effect::ListReservations { attempt: self.attempt }));
        self.request_due_reservations(core, now);
    }

    /// An emergency callback to one of our customers is charged as usual, but needs only its caller's credit.
    fn new_meters(&self, context: &NodeContextWithTime<'_>, caller: Option<&Caller>) -> CreditMeters {
        let is_inbound = self.payer.is_none() && self.destination.direction() == CallDirection::Inbound;
        let only = caller
            .filter(|caller| is_inbound && caller.is_emergency_callback())
            .map(|caller| caller.source.account_name());
        let prices = self
            .rating
            .iter()
            .flat_map(|rating| AccountLegPrice::for_credit_limited_payers(context, rating, self.started));
        let prices = prices.filter(|price| only.as_ref().is_none_or(|account| account == price.account()));
        prices.flat_map(AccountLegPrice::with_daily_limit).map(CreditMeter::new).collect()
    }

    /// Requests the next reservation from each account for which it is due.
    fn request_due_reservations(&mut self, core: &mut CommonState, now: Instant) {
        let talked = self.time_since_answer(now).unwrap_or_default().as_secs();
        for meter in self.meters.iter_mut().filter(|meter| meter.is_request_due(now)) {
            core.effects
                .push_back(Effect::Reserve { attempt: self.attempt, wants: meter.take_next_request(now, talked) });
        }
    }
}

impl ConnectedCall {
    /// The CDR rows of the legs whose INVITE we sent.
    pub(crate) fn called_leg_rows(&self) -> impl Iterator<Item = &CdrCalleeFields> + Clone {
        std::iter::once(&self.callee).chain(self.other_leg_row.as_deref())
    }

    fn called_leg_rows_mut(&mut self) -> impl Iterator<Item = &mut CdrCalleeFields> {
        std::iter::once(&mut self.callee).chain(self.other_leg_row.as_deref_mut())
    }

    /// When [`Self::renew_credit_or_report_exhausted`] must next run, to request more credit or because a reservation
    /// runs out.
    pub(crate) fn next_credit_deadline(&self) -> Option<Instant> {
        self.called_leg_rows().flat_map(|callee| callee.meters.iter()).flat_map(CreditMeter::deadlines).min()
    }

    /// Notes what a leg has reserved as an attempt. Without this in the answer's checkpoint, a node that takes over
    /// would need that credit a second time, and end the call of an account that has no more.
    pub(crate) fn note_attempt_reservations(&mut self, attempt: u32, totals: &[(Name, Money)]) {
        let callees = self.called_leg_rows_mut().filter(|callee| callee.attempt == attempt);
        for meter in callees.flat_map(|callee| callee.meters.iter_mut()) {
            meter.note_attempt_reservations(totals);
        }
    }

    /// Sets a leg's total reservation from an account or bundle, and returns whether it increased.
    pub(crate) fn set_reserved_credit(&mut self, now: Instant, attempt: u32, account: &str, total: Money) -> bool {
        let Some(callee) = self.called_leg_rows_mut().find(|callee| callee.attempt == attempt) else { return false };
        let found = callee.meters.iter_mut().find_map(|meter| Some((meter.reserved_from(account)?, meter)));
        let (Some((before, meter)), Some(answered)) = (found, callee.answered_mono) else { return false };
        meter.set_reserved_total(now, answered, account, total);
        total > before
    }

    /// Whether the call is about to end unless `account` gets more credit. Call it before
    /// [`Self::set_reserved_credit`].
    pub(crate) fn is_credit_running_out(&self, now: Instant, attempt: u32, account: &str, total: Money) -> bool {
        self.called_leg_rows().filter(|callee| callee.attempt == attempt).any(|callee| {
            let talked = callee.time_since_answer(now).unwrap_or_default().as_secs();
            callee.meters.iter().any(|meter| **meter.account() == *account && meter.is_running_out(talked, total))
        })
    }

    /// Postpones the limits that a call had before its transfer to an emergency number. They move by only a second at
    /// a time, so that they apply again if the transfer fails.
    pub(crate) fn postpone_duration_and_credit_limits(&mut self, now: Instant) {
        let later = now + std::time::Duration::from_secs(1);
        if now.since(self.answered) < MAX_EMERGENCY_DURATION {
            self.until = self.until.max(later);
        }
        self.called_leg_rows_mut()
            .flat_map(|callee| callee.meters.iter_mut())
            .for_each(|meter| meter.postpone_exhaustion(now, later));
    }

    /// Requests more credit when due, and returns whether a leg's credit is exhausted. The call then counts as ended
    /// when the credit ran out, so the delay in noticing is not charged.
    pub(crate) fn renew_credit_or_report_exhausted(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> bool {
        let now = context.now.mono;
        let ended = self
            .called_leg_rows()
            .flat_map(|callee| callee.meters.iter())
            .filter_map(|meter| meter.exhausted_at(now))
            .min();
        if let Some(end) = ended {
            let late = u64::try_from(now.since(end).as_millis()).unwrap_or(u64::MAX);
            let over = Now { mono: end, wall: Wall(context.now.wall.0.saturating_sub(late)) };
            self.early_end.get_or_insert_default().over_since.get_or_insert(over);
            return true;
        }
        self.called_leg_rows_mut().for_each(|callee| callee.request_due_reservations(core, now));
        false
    }

    /// Restores the legs' credit reservations from a checkpoint. `reserved` returns the amount and the leg's duration
    /// when it was reserved, given the index of the leg's CDR row and an account or bundle.
    pub(crate) fn resume_credit_meters(
        &mut self,
        context: &NodeContextWithTime<'_>,
        caller: &Caller,
        reserved: impl Fn(usize, &str) -> (Money, u64),
    ) {
        for (at, callee) in self.called_leg_rows_mut().enumerate() {
            let Some(answered) = callee.answered_mono else { continue };
            callee.meters = callee.new_meters(context, Some(caller));
            for meter in callee.meters.iter_mut() {
                meter.resume_from_checkpoint(context.now.mono, answered, |book| reserved(at, book));
            }
        }
    }

    /// After a takeover, schedules new credit requests from this node. The call is not ended for lack of credit before
    /// they are answered.
    pub(crate) fn reserve_credit_on_this_node(&mut self, now: Instant) {
        self.called_leg_rows_mut()
            .flat_map(|callee| callee.meters.iter_mut())
            .for_each(|meter| meter.request_credit_now(now));
    }
}

/// The credit reservations that an attempt needs before it starts. `payer` is the transferor; without one, the caller
/// pays.
pub(crate) fn initial_reservations(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    payer: Option<&Caller>,
    plan: &Attempt,
) -> CreditReservations {
    let pays_first = |caller: &&Caller| !caller.is_emergency;
    let Some(caller) = payer.or(core.caller.as_deref()).filter(pays_first) else {
        return CreditReservations::new();
    };
    let at = if payer.is_some() { context.now.wall } else { caller.started };
    let account = caller.source.account_name();
    let sale = plan.sale(&account, at);
    // Most accounts have no credit limit, so their rates are not looked up before the answer.
    let is_limited = sale.accounts().any(|name| {
        let mut payers = context.view.account(name).into_iter().chain(context.view.reseller_of(name));
        payers.any(|payer| CreditTerms::may_hold(payer))
    });
    let mut rating = is_limited.then(|| context.view.binding_deal(&sale)).flatten();
    // The charges that continue from a menu are covered by the menu's reservation until this attempt is answered.
    if let Some((rating, onward)) =
        rating.as_mut().zip(core.change.transfer.as_ref().and_then(|it| core.program(it.replaced_side)))
    {
        let charged = &onward.answered.payer;
        if plan.bill_to.as_ref().is_some_and(|new| is_charged(charged, new.role, &new.account, &new.number)) {
            rating.sold = None;
        }
        let others = rating.other_charges.iter().filter(|new| !is_covered_by_menu(context, charged, new));
        rating.other_charges = others.cloned().collect();
    }
    let prices = rating.iter().flat_map(|rating| AccountLegPrice::for_credit_limited_payers(context, rating, at));
    let prices = prices.filter(|price| !caller.is_emergency_callback_to(plan) || *price.account() == account);
    prices.flat_map(AccountLegPrice::with_daily_limit).map(|price| price.first_reservation()).collect()
}

/// Whether a menu that was answered with the charges `charged` has already reserved credit for `charge`.
fn is_covered_by_menu(context: &NodeContextWithTime<'_>, charged: &BillTo, charge: &Charge) -> bool {
    if charge.role != ChargeRole::Reseller {
        return is_charged(charged, charge.role, &charge.account, &charge.number);
    }
    charged.chain().any(|party| {
        let is_its_reseller = context.view.reseller_of(&party.account).is_some_and(|it| *it.name == *charge.account);
        is_its_reseller && party.role.pays_outbound() && *party.number == *charge.number
    })
}
