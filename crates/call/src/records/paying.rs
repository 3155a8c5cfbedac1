//! The money of whoever pays: some is reserved with each attempt and more while the call is up, before the former has run out. Where nothing is
//! left the call ends at that very moment.
//!
//! Accounts that are held to nothing are not looked at any further, nor is a call that costs nothing.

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
    /// Begins to reserve for a leg that was just answered: what its attempt has reserved is part of it.
    pub(crate) fn begin_to_pay(&mut self, core: &mut Core, env: &Env<'_>) {
        let now = env.now.mono;
        self.meter = Meter::new(env, self.deal.as_deref(), (self.started, now), Money::ZERO).map(Box::new);
        if let Some(meter) = &mut self.meter {
            meter.look(now);
            self.ask(core, now);
        }
    }

    /// Asks for the next stretch.
    fn ask(&mut self, core: &mut Core, now: Instant) {
        let talked = self.duration(now).unwrap_or_default().as_secs();
        if let (Some(meter), Some(deal)) = (&mut self.meter, &self.deal) {
            let wants = meter.next(now, &deal.payer, talked);
            core.out.push_back(Effect::Reserve { attempt: self.attempt, wants });
        }
    }
}

impl Connected {
    /// The rows of the legs that were called.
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

    /// So much is reserved for a leg. Whether that is more than before.
    pub(crate) fn reserved(&mut self, now: Instant, attempt: u32, total: Money) -> bool {
        let Some(callee) = self.callees_mut().find(|callee| callee.attempt == attempt) else { return false };
        let (Some(meter), Some(answered)) = (&mut callee.meter, callee.answered_mono) else { return false };
        let before = meter.reserved();
        meter.reserve(now, answered, total);
        total > before
    }

    /// Asks for more where it is time. Whether nothing is left for one of the legs: the call has ended when that ran out, and nobody is charged for
    /// the time that it took to look.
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

    /// As it was when the call was written down, with what was reserved for each row then.
    pub(crate) fn resume_paying(&mut self, env: &Env<'_>, reserved: &[Money]) {
        for (at, callee) in self.callees_mut().enumerate() {
            let reserved = reserved.get(at).copied().unwrap_or_default();
            let since = callee.answered_mono.map(|answered| (callee.started, answered));
            let meter = since.and_then(|since| Meter::new(env, callee.deal.as_deref(), since, reserved));
            callee.meter = meter.map(Box::new);
        }
    }

    /// Another node had the call: it does not end for want of money before this one has looked for some.
    pub(crate) fn pay_here(&mut self, now: Instant) {
        self.callees_mut().filter_map(|callee| callee.meter.as_mut()).for_each(|meter| meter.look(now));
    }
}

/// What an attempt has to have reserved before it is made. `payer` has transferred the call; else its caller pays.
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
    // Most accounts have no limit, and their prices are not looked up before somebody answers.
    env.view.account(sale.payer).filter(|payer| Terms::may_hold(payer))?;
    let deal = env.view.deal(&sale)?;
    Some(Price::of(env, &deal, at)?.wants(&deal.payer, 0))
}
