//! Account channel limits, shared by an account's trunks and SIP users. They are acquired in addition to the trunk's or
//! user's channel, and enforced just as exactly.
//!
//! For cluster-wide limits, an account is a trunk without gateways ([`routing::View::pool`]). A call takes one account
//! channel however many of the account's parties it involves, since legs within the company use no outside capacity.

use crate::calls::call_ref::CallRef;
use crate::calls::slot::CallSlot;
use crate::effects::{CallEffects, Performed, Purpose};
use crate::trunks::{Acquired, noted};
use ::call::input::Refused;
use ::call::{Call, Input};
use primitives::clock::Now;
use routing::view::pool_of;
use routing::{Target, View};
use schema::User;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The prefix for a SIP user's entry in a call's list of channels, used when the user's account has a channel limit.
const PHONE: &str = "phone:";

impl CallEffects {
    /// Acquires a channel within the account's shared limit, if it has one, once the leg has the channel of its trunk
    /// or SIP user. Returns `Continue` if the call can proceed immediately. Otherwise returns `Break`, with a refusal
    /// or with `Done` if the call must wait.
    pub(crate) fn enter_pool(&self, me: &CallRef, now: Now, purpose: Purpose) -> ControlFlow<Performed, Purpose> {
        let view = self.trunks.view();
        let leg = purpose.leg();
        let Some(pool) = leg.as_origin().account().and_then(|account| view.pool(account)) else {
            return ControlFlow::Continue(purpose);
        };
        if let (Purpose::Egress { .. }, Target::User(user)) = (&purpose, leg) {
            me.slot.took(&phone(user));
        }
        if purpose.is_emergency() || me.slot.holds(&pool.name) > 0 {
            return ControlFlow::Continue(purpose);
        }
        match self.acquire(me, pool, now, &purpose) {
            Acquired::Now => ControlFlow::Continue(purpose),
            Acquired::Refused(refused) => {
                self.leave(&me.slot, leg, matches!(purpose, Purpose::Admit { .. }));
                ControlFlow::Break(Performed::Answer(purpose.refusal().input(refused)))
            }
            Acquired::Later => ControlFlow::Break(Performed::Done),
        }
    }

    /// Releases a leg's own channel, and also its account's channel if no other leg of the call belongs to that
    /// account.
    pub(crate) fn leave(&self, slot: &CallSlot, leg: &Target, is_caller: bool) {
        match leg {
            Target::Trunk(trunk) | Target::Registered(trunk) => self.release(slot, &trunk.name),
            Target::User(user) if is_caller => self.release(slot, &noted(user)),
            Target::User(_) => {}
        }
        let Some(account) = leg.as_origin().account() else { return };
        let held = slot.held();
        // The phone is recorded even if the account had no free channel, but not if the limit is newer than the leg.
        if let Target::User(user) = leg
            && held.iter().any(|name| name.starts_with(PHONE))
        {
            let _ = slot.gave(&phone(user));
        }
        let Some(pool) = held.iter().find(|name| pool_of(name) == Some(&**account)) else { return };
        let view = self.trunks.view();
        if !slot.held().iter().any(|name| account_of(&view, name) == Some(&**account)) {
            self.release(slot, pool);
        }
    }

    /// Acquires the account channels of a call taken over from another node.
    pub(crate) fn adopt_pools(&self, slot: &CallSlot, call: &Call) {
        let view = self.trunks.view();
        for party in call.parties() {
            let Some(pool) = party.as_origin().account().and_then(|account| view.pool(account)) else { continue };
            if let Target::User(user) = &party {
                slot.took(&phone(user));
            }
            if slot.holds(&pool.name) == 0 {
                slot.took(&pool.name);
                self.trunks.adopt(pool);
            }
        }
    }
}

/// The name under which a phone is recorded among a call's channels.
fn phone(user: &User) -> Arc<str> {
    [PHONE, &user.name].concat().into()
}

/// The account that an entry in a call's list of channels belongs to. `name` is that of a trunk, or of a SIP user with
/// its prefix.
fn account_of<'v>(view: &'v View, name: &str) -> Option<&'v str> {
    match name.split_once(':') {
        Some(("line" | "phone", user)) => view.user(user)?.account.as_deref(),
        Some(_) => None,
        None => view.trunk(name)?.account.as_deref(),
    }
}

/// The kind of channel request, ingress or egress, which determines the input that reports its refusal to the call.
#[derive(Clone, Copy)]
pub(crate) enum Refusal {
    Admit,
    Egress(u32),
}

impl Refusal {
    pub(crate) const fn input(self, why: Refused) -> Input {
        match self {
            Self::Admit => Input::Admitted(Err(why)),
            Self::Egress(attempt) => Input::EgressAcquired { attempt, result: Err(why) },
        }
    }
}
