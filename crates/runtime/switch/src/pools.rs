//! Account channel limits, shared by an account's trunks and SIP users. They are acquired in addition to the trunk's or
//! user's channel, and enforced just as exactly.
//!
//! For cluster-wide limits, an account is a trunk without gateways ([`routing::View::pool`]). A call takes one account
//! channel however many of the account's parties it involves, since legs within the company use no outside capacity.
//! [`Call::accounts`] decides which channels a call keeps, both while it runs and after a takeover.

use crate::calls::call_ref::CallRef;
use crate::calls::slot::CallSlot;
use crate::effects::{CallEffectExecutor, ChannelPurpose, EffectOutcome};
use crate::trunks::{ChannelAcquisition, noted};
use ::call::input::ChannelRefusal;
use ::call::{Call, Input};
use primitives::clock::Now;
use routing::AttemptTarget;
use routing::view::pool_of;
use schema::{Name, Trunk};
use std::ops::ControlFlow;

impl CallEffectExecutor {
    /// Acquires a channel of each of a leg's accounts that has a limit, once the leg has the channel of its trunk or
    /// SIP user. Returns `Continue` if the call can proceed immediately. Otherwise returns `Break`, with a refusal or
    /// with `Done` if the call must wait.
    pub(crate) fn enter_pools(
        &self,
        me: &CallRef,
        now: Now,
        purpose: ChannelPurpose,
    ) -> ControlFlow<EffectOutcome, ChannelPurpose> {
        let view = self.trunks.view();
        for pool in accounts(&purpose).filter_map(|account| view.pool(account)) {
            if purpose.bypasses_limits() {
                self.adopt_pool(&me.slot, pool);
            } else if me.slot.holds(&pool.name) == 0 {
                match self.acquire(me, pool, now, &purpose) {
                    ChannelAcquisition::Now => {}
                    ChannelAcquisition::Refused(refused) => {
                        self.leave(&me.slot, purpose.leg(), matches!(purpose, ChannelPurpose::Admit { .. }));
                        return ControlFlow::Break(EffectOutcome::Answer(purpose.refusal().of_account(refused)));
                    }
                    ChannelAcquisition::Later => return ControlFlow::Break(EffectOutcome::Done),
                }
            }
        }
        ControlFlow::Continue(purpose)
    }

    /// Whether the call has all the account channels that a leg needs.
    pub(crate) fn holds_pools(&self, slot: &CallSlot, purpose: &ChannelPurpose) -> bool {
        let view = self.trunks.view();
        accounts(purpose).filter_map(|account| view.pool(account)).all(|pool| slot.holds(&pool.name) > 0)
    }

    /// Releases the channel of a leg's trunk or SIP user.
    pub(crate) fn leave(&self, slot: &CallSlot, leg: &AttemptTarget, is_caller: bool) {
        match leg {
            AttemptTarget::Trunk(trunk) | AttemptTarget::Registered(trunk) => self.release(slot, &trunk.name),
            AttemptTarget::User(user) if is_caller => self.release(slot, &noted(user)),
            AttemptTarget::User(_) => {}
        }
    }

    /// Releases the account channels that the call no longer needs, and those that it has twice because several legs
    /// waited for one at the same time. Only the accounts that `selects` accepts are considered.
    pub(crate) fn release_pools(&self, slot: &CallSlot, call: &Call, selects: impl Fn(&str) -> bool) {
        let is_spare = |name: &Name, earlier: &[Name]| {
            pool_of(name)
                .filter(|pool| selects(pool))
                .is_some_and(|pool| earlier.contains(name) || call.accounts().all(|account| **account != *pool))
        };
        while let Some(pool) = slot.take_pool(is_spare) {
            self.trunks.release(&pool);
        }
    }

    /// Acquires the account channels of a call taken over from another node.
    pub(crate) fn adopt_pools(&self, slot: &CallSlot, call: &Call) {
        let view = self.trunks.view();
        call.accounts().filter_map(|account| view.pool(account)).for_each(|pool| self.adopt_pool(slot, pool));
    }

    /// Counts the call for an account without checking its limits.
    fn adopt_pool(&self, slot: &CallSlot, pool: &Trunk) {
        if slot.holds(&pool.name) == 0 && slot.took(&pool.name) {
            self.trunks.adopt(pool);
        }
    }
}

/// The accounts whose limits apply to a leg: that of its party, and its payers.
fn accounts(purpose: &ChannelPurpose) -> impl Iterator<Item = &Name> {
    let payers = if let ChannelPurpose::Egress { payers, .. } = purpose { &**payers } else { &[] };
    purpose.leg().counted_account().into_iter().chain(payers)
}

/// The kind of channel request, ingress or egress, which determines the input that reports its refusal to the call.
#[derive(Clone, Copy)]
pub(crate) enum ChannelDirection {
    Admit,
    Egress(u32),
}

impl ChannelDirection {
    /// Like [`Self::input`], for an account's limit, which the CDR must not attribute to the carrier.
    pub(crate) const fn of_account(self, why: ChannelRefusal) -> Input {
        let is_full = matches!((self, why), (Self::Egress(_), ChannelRefusal::Channels | ChannelRefusal::Rate));
        self.input(if is_full { ChannelRefusal::AccountLimit } else { why })
    }

    pub(crate) const fn input(self, why: ChannelRefusal) -> Input {
        match self {
            Self::Admit => Input::Admitted(Err(why)),
            Self::Egress(attempt) => Input::EgressAcquired { attempt, result: Err(why) },
        }
    }
}
