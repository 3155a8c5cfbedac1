//! Credit control within a call. Credit is reserved for each attempt, and extended during the call before it runs out.
//! The call ends at the moment that credit is exhausted.
//!
//! Accounts without a credit limit and free calls are skipped.

use crate::context::Env;
use crate::core::Core;
use crate::core::caller::Caller;
use crate::effect::{Effect, Reservation};
use crate::records::answered::Connected;
use crate::records::charging::Callee;
use crate::records::meter::{Meter, Price};
use clock::{Instant, Now, Wall};
use credit::{Money, Terms};
use routing::Attempt;

impl Callee {
    /// Starts reserving credit for a leg that was just answered. The total includes the attempt's reservation.
    pub(crate) fn begin_to_pay(&mut self, core: &mut Core, env: &Env<'_>) {
        let now = env.now.mono;
        self.meter = Meter::new(env, self.deal.as_deref(), (self.started, now), Money::ZERO).map(Box::new);
        if let Some(meter) = &mut self.meter {
            meter.look(now);
            self.ask(core, now);
        }
    }

    /// Requests the next reservation.
    fn ask(&mut self, core: &mut Core, now: Instant) {
        let talked = self.duration(now).unwrap_or_default().as_secs();
        if let (Some(meter), Some(deal)) = (&mut self.meter, &self.deal) {
            let wants = meter.next(now, &deal.payer, talked);
            core.out.push_back(Effect::Reserve { attempt: self.attempt, wants });
        }
    }
}

impl Connected {
    /// The CDR rows of the legs that we called.
    pub(crate) fn callees(&self) -> impl Iterator<Item = &Callee> {
        std::iter::once(&self.callee).chain(self.other.as_deref())
    }

    fn callees_mut(&mut self) -> impl Iterator<Item = &mut Callee> {
        std::iter::once(&mut self.callee).chain(self.other.as_deref_mut())
    }

    /// When [`Self::pay`] is due.
    pub(crate) fn pays_at(&self) -> Option<Instant> {
        self.callees().filter_map(|callee| callee.meter.as_deref()).flat_map(Meter::deadlines).min()
    }

    /// Sets a leg's total reservation and returns whether it increased.
    pub(crate) fn reserved(&mut self, now: Instant, attempt: u32, total: Money) -> bool {
        let Some(callee) = self.callees_mut().find(|callee| callee.attempt == attempt) else { return false };
        let (Some(meter), Some(answered)) = (&mut callee.meter, callee.answered_mono) else { return false };
        let before = meter.reserved();
        meter.reserve(now, answered, total);
        total > before
    }

    /// Requests more credit when due, and returns whether a leg's credit is exhausted. The call then counts as ended
    /// when the credit ran out, so the delay in noticing is not charged.
    pub(crate) fn pay(&mut self, core: &mut Core, env: &Env<'_>) -> bool {
        let now = env.now.mono;
        let ended = self.callees().filter_map(|callee| callee.meter.as_ref()?.ended(now)).min();
        if let Some(end) = ended {
            let late = u64::try_from(now.since(end).as_millis()).unwrap_or(u64::MAX);
            let over = Now { mono: end, wall: Wall(env.now.wall.0.saturating_sub(late)) };
            self.over_since.get_or_insert_with(|| Box::new(over));
            return true;
        }
        for callee in self.callees_mut().filter(|callee| callee.meter.as_ref().is_some_and(|meter| meter.is_due(now))) {
            callee.ask(core, now);
        }
        false
    }

    /// Restores the meters from a checkpoint, with the amount that was reserved for each row.
    pub(crate) fn resume_paying(&mut self, env: &Env<'_>, reserved: &[Money]) {
        for (at, callee) in self.callees_mut().enumerate() {
            let reserved = reserved.get(at).copied().unwrap_or_default();
            let since = callee.answered_mono.map(|answered| (callee.started, answered));
            let meter = since.and_then(|since| Meter::new(env, callee.deal.as_deref(), since, reserved));
            callee.meter = meter.map(Box::new);
        }
    }

    /// After a takeover, keeps the call from ending for lack of credit before this node has requested some.
    pub(crate) fn pay_here(&mut self, now: Instant) {
        self.callees_mut().filter_map(|callee| callee.meter.as_mut()).for_each(|meter| meter.look(now));
    }
}

/// The reservation that an attempt needs before it starts. `payer` is the transferor; without one, the caller pays.
pub(crate) fn wanted(core: &Core, env: &Env<'_>, payer: Option<&Caller>, plan: &Attempt) -> Option<Reservation> {
    let (caller, at) = match payer {
        Some(payer) => (payer, env.now.wall),
        None => core.caller.as_deref().map(|caller| (caller, caller.started))?,
    };
    if caller.emergency {
        return None;
    }
    let account = caller.source.account();
    let sale = plan.sale(&account, at);
    // Most accounts have no credit limit, so their rates are not looked up before the answer.
    env.view.account(sale.payer).filter(|payer| Terms::may_hold(payer))?;
    let deal = env.view.deal(&sale)?;
    Some(Price::of(env, &deal, at)?.wants(&deal.payer, 0))
}
