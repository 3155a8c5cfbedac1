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
    pub(crate) fn begin_to_pay(&mut self, core: &mut CommonState, env: &NodeContextWithTime<'_>) {
        let now = env.now.mono;
        self.meters = self.new_meters(env, core.caller.as_deref());
        self.meters.iter_mut().for_each(|meter| meter.look(now));
        core.out.extend((!self.meters.is_empty()).then_some(Effect::ListReservations { attempt: self.attempt }));
        self.ask(core, now);
    }

    /// An emergency callback to one of our customers is charged as usual, but needs only its caller's credit.
    fn new_meters(&self, env: &NodeContextWithTime<'_>, caller: Option<&Caller>) -> CreditMeters {
        let is_inbound = self.payer.is_none() && self.destination.direction() == CallDirection::Inbound;
        let only = caller.filter(|caller| is_inbound && caller.is_callback()).map(|caller| caller.source.account());
        let prices = self.deal.iter().flat_map(|deal| AccountLegPrice::all(env, deal, self.started));
        let prices = prices.filter(|price| only.as_ref().is_none_or(|account| account == price.account()));
        prices.flat_map(AccountLegPrice::with_daily).map(CreditMeter::new).collect()
    }

    /// Requests the next reservation from each account for which it is due.
    fn ask(&mut self, core: &mut CommonState, now: Instant) {
        let talked = self.duration(now).unwrap_or_default().as_secs();
        for meter in self.meters.iter_mut().filter(|meter| meter.is_due(now)) {
            core.out.push_back(Effect::Reserve { attempt: self.attempt, wants: meter.next(now, talked) });
        }
    }
}

impl ConnectedCall {
    /// The CDR rows of the legs whose INVITE we sent.
    pub(crate) fn callees(&self) -> impl Iterator<Item = &CdrCalleeFields> + Clone {
        std::iter::once(&self.callee).chain(self.other.as_deref())
    }

    fn callees_mut(&mut self) -> impl Iterator<Item = &mut CdrCalleeFields> {
        std::iter::once(&mut self.callee).chain(self.other.as_deref_mut())
    }

    /// When [`Self::pay`] must next run, to request more credit or because a reservation runs out.
    pub(crate) fn pays_at(&self) -> Option<Instant> {
        self.callees().flat_map(|callee| callee.meters.iter()).flat_map(CreditMeter::deadlines).min()
    }

    /// Notes what a leg has reserved as an attempt. Without this in the answer's checkpoint, a node that takes over
    /// would need that credit a second time, and end the call of an account that has no more.
    pub(crate) fn note_attempt_reservations(&mut self, attempt: u32, totals: &[(Name, Money)]) {
        let callees = self.callees_mut().filter(|callee| callee.attempt == attempt);
        for meter in callees.flat_map(|callee| callee.meters.iter_mut()) {
            meter.note_attempt_reservations(totals);
        }
    }

    /// Sets a leg's total reservation from an account or bundle, and returns whether it increased.
    pub(crate) fn reserved(&mut self, now: Instant, attempt: u32, account: &str, total: Money) -> bool {
        let Some(callee) = self.callees_mut().find(|callee| callee.attempt == attempt) else { return false };
        let found = callee.meters.iter_mut().find_map(|meter| Some((meter.reserved_from(account)?, meter)));
        let (Some((before, meter)), Some(answered)) = (found, callee.answered_mono) else { return false };
        meter.reserve(now, answered, account, total);
        total > before
    }

    /// Whether the call is about to end unless `account` gets more credit. Call it before [`Self::reserved`].
    pub(crate) fn is_running_dry(&self, now: Instant, attempt: u32, account: &str, total: Money) -> bool {
        self.callees().filter(|callee| callee.attempt == attempt).any(|callee| {
            let talked = callee.duration(now).unwrap_or_default().as_secs();
            callee.meters.iter().any(|meter| **meter.account() == *account && meter.is_running_dry(talked, total))
        })
    }

    /// Postpones the limits that a call had before its transfer to an emergency number. They move by only a second at
    /// a time, so that they apply again if the transfer fails.
    pub(crate) fn postpone_limits(&mut self, now: Instant) {
        let later = now + std::time::Duration::from_secs(1);
        if now.since(self.answered) < MAX_EMERGENCY_DURATION {
            self.until = self.until.max(later);
        }
        self.callees_mut().flat_map(|callee| callee.meters.iter_mut()).for_each(|meter| meter.postpone(now, later));
    }

    /// Requests more credit when due, and returns whether a leg's credit is exhausted. The call then counts as ended
    /// when the credit ran out, so the delay in noticing is not charged.
    pub(crate) fn pay(&mut self, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> bool {
        let now = env.now.mono;
        let ended = self.callees().flat_map(|callee| callee.meters.iter()).filter_map(|meter| meter.ended(now)).min();
        if let Some(end) = ended {
            let late = u64::try_from(now.since(end).as_millis()).unwrap_or(u64::MAX);
            let over = Now { mono: end, wall: Wall(env.now.wall.0.saturating_sub(late)) };
            self.early_end.get_or_insert_default().over_since.get_or_insert(over);
            return true;
        }
        self.callees_mut().for_each(|callee| callee.ask(core, now));
        false
    }

    /// Restores the legs' credit reservations from a checkpoint. `reserved` returns the amount and the leg's duration
    /// when it was reserved, given the index of the leg's CDR row and an account or bundle.
    pub(crate) fn resume_paying(
        &mut self,
        env: &NodeContextWithTime<'_>,
        caller: &Caller,
        reserved: impl Fn(usize, &str) -> (Money, u64),
    ) {
        for (at, callee) in self.callees_mut().enumerate() {
            let Some(answered) = callee.answered_mono else { continue };
            callee.meters = callee.new_meters(env, Some(caller));
            for meter in callee.meters.iter_mut() {
                meter.resume(env.now.mono, answered, |book| reserved(at, book));
            }
        }
    }

    /// After a takeover, schedules new credit requests from this node. The call is not ended for lack of credit before
    /// they are answered.
    pub(crate) fn pay_here(&mut self, now: Instant) {
        self.callees_mut().flat_map(|callee| callee.meters.iter_mut()).for_each(|meter| meter.look(now));
    }
}

/// The credit reservations that an attempt needs before it starts. `payer` is the transferor; without one, the caller
/// pays.
pub(crate) fn wanted(
    core: &CommonState,
    env: &NodeContextWithTime<'_>,
    payer: Option<&Caller>,
    plan: &Attempt,
) -> CreditReservations {
    let pays_first = |caller: &&Caller| !caller.emergency;
    let Some(caller) = payer.or(core.caller.as_deref()).filter(pays_first) else {
        return CreditReservations::new();
    };
    let at = if payer.is_some() { env.now.wall } else { caller.started };
    let account = caller.source.account();
    let sale = plan.sale(&account, at);
    // Most accounts have no credit limit, so their rates are not looked up before the answer.
    let is_limited = sale.accounts().any(|name| {
        let mut payers = env.view.account(name).into_iter().chain(env.view.reseller_of(name));
        payers.any(|payer| CreditTerms::may_hold(payer))
    });
    let mut deal = is_limited.then(|| env.view.binding_deal(&sale)).flatten();
    // The charges that continue from a menu are covered by the menu's reservation until this attempt is answered.
    if let Some((deal, onward)) = deal.as_mut().zip(core.change.transfer.as_ref().and_then(|it| core.program(it.by))) {
        let charged = &onward.answered.payer;
        if plan.bill_to.as_ref().is_some_and(|new| is_charged(charged, new.role, &new.account, &new.number)) {
            deal.sold = None;
        }
        let others = deal.other_charges.iter().filter(|new| !is_covered_by_menu(env, charged, new));
        deal.other_charges = others.cloned().collect();
    }
    let prices = deal.iter().flat_map(|deal| AccountLegPrice::all(env, deal, at));
    let prices = prices.filter(|price| !caller.is_callback_to(plan) || *price.account() == account);
    prices.flat_map(AccountLegPrice::with_daily).map(|price| price.first_reservation()).collect()
}

/// Whether a menu that was answered with the charges `charged` has already reserved credit for `charge`.
fn is_covered_by_menu(env: &NodeContextWithTime<'_>, charged: &BillTo, charge: &Charge) -> bool {
    if charge.role != ChargeRole::Reseller {
        return is_charged(charged, charge.role, &charge.account, &charge.number);
    }
    charged.chain().any(|party| {
        let is_its_reseller = env.view.reseller_of(&party.account).is_some_and(|it| *it.name == *charge.account);
        is_its_reseller && party.role.pays_outbound() && *party.number == *charge.number
    })
}
