//! The channel limits of accounts, SIP users and DIDs. They are acquired in addition to a trunk's channel, and enforced
//! just as exactly, since each is a trunk without gateways: a [pool](PoolKind).
//!
//! A call takes one channel of a pool however many of its legs need it. [`Call::accounts_with_channels`] and
//! [`Call::channel_pools`] decide which channels a call keeps, both while it runs and after a takeover.

use crate::calls::call_ref::CallRef;
use crate::calls::slot::CallSlot;
use crate::effects::{CallEffectExecutor, ChannelPurpose, EffectOutcome};
use crate::trunks::{ChannelAcquisition, channel_key};
use ::call::input::ChannelRefusal;
use ::call::{Call, Input};
use primitives::clock::Now;
use routing::view::{PoolKind, pool_of};
use routing::{AttemptTarget, View};
use schema::{Name, Trunk};
use std::ops::ControlFlow;
use std::sync::Arc;

impl CallEffectExecutor {
    /// Acquires a channel of each of a leg's pools, once the leg has the channel of its trunk or SIP user. Returns
    /// `Continue` if the call can proceed immediately. Otherwise returns `Break`, with a refusal or with `Done` if the
    /// call must wait.
    pub(crate) fn acquire_pool_channels(
        &self,
        me: &CallRef,
        now: Now,
        purpose: ChannelPurpose,
    ) -> ControlFlow<EffectOutcome, ChannelPurpose> {
        let view = self.trunks.view();
        for pool in with_paid_pools(&view, list_pools(&view, &purpose)) {
            if holds_pool(&me.slot, &pool.name) {
                continue;
            }
            if purpose.bypasses_limits() {
                self.acquire_pool_channel_without_limit(&me.slot, pool);
                continue;
            }
            match self.acquire_channel(me, pool, now, &purpose) {
                ChannelAcquisition::Now => {}
                ChannelAcquisition::Refused(why) if self.try_admit_despite_pool_refusal(&me.slot, &pool.name, why) => {}
                ChannelAcquisition::Refused(why) => {
                    self.release_leg_channel(
                        &me.slot,
                        purpose.channel_target(),
                        matches!(purpose, ChannelPurpose::Admit { .. }),
                    );
                    return ControlFlow::Break(EffectOutcome::Answer(
                        purpose.channel_direction().account_limit_refusal_input(why),
                    ));
                }
                ChannelAcquisition::Later => return ControlFlow::Break(EffectOutcome::Done),
            }
        }
        ControlFlow::Continue(purpose)
    }

    /// Whether a call goes on although a pool has refused it. Without a paid channel, it bursts if it can pay for that.
    pub(crate) fn try_admit_despite_pool_refusal(&self, slot: &CallSlot, pool: &str, why: ChannelRefusal) -> bool {
        // Another member of a ring group may have got the last channel for this call.
        if holds_pool(slot, pool) {
            return true;
        }
        let Some((PoolKind::Paid, account)) = PoolKind::parse(pool) else { return false };
        let view = self.trunks.view();
        let (Some(paid), Some(row)) = (view.limited(pool), view.account(account)) else { return true };
        if why != ChannelRefusal::Channels {
            // It is unknown whether the paid channels are in use, so the customer is not charged.
            self.acquire_pool_channel_without_limit(slot, paid);
            return true;
        }
        let is_free = row.limits.burst_price.is_none_or(|price| price.is_zero());
        let may_burst = is_free || self.sip_sender.tables.ledger().books().has_credit(row);
        may_burst && slot.add_channel(&PoolKind::Burst.name_for(account))
    }

    /// Releases the channel of a leg's trunk or SIP user.
    pub(crate) fn release_leg_channel(&self, slot: &CallSlot, leg: &AttemptTarget, is_caller: bool) {
        match leg {
            AttemptTarget::Trunk(trunk) | AttemptTarget::Registered(trunk) => self.release_channel(slot, &trunk.name),
            AttemptTarget::User(user) if is_caller => self.release_channel(slot, &channel_key(user)),
            AttemptTarget::User(_) => {}
        }
    }

    /// Releases the pools' channels that the call no longer needs, and those that it has twice because several legs
    /// waited for one at the same time. Only the pools that `selects` accepts, by kind and subject, are considered.
    pub(crate) fn release_spare_pool_channels(
        &self,
        slot: &CallSlot,
        call: &Call,
        selects: impl Fn(PoolKind, &str) -> bool,
    ) {
        let is_spare = |name: &Name, earlier: &[Name]| {
            let Some((kind, subject)) = PoolKind::parse(name) else { return false };
            let is_needed = || {
                if kind.follows_account() {
                    with_resellers(&self.trunks.view(), call.accounts_with_channels())
                        .any(|account| **account == *subject)
                } else {
                    call.channel_pools().any(|pool| pool == name)
                }
            };
            selects(kind, subject) && (earlier.contains(name) || !is_needed())
        };
        while let Some(pool) = slot.take_spare_pool_channel(is_spare) {
            self.trunks.release_channel(&pool);
        }
    }

    /// Releases every channel of a call that may [adopt](Self::adopt_channels) them again.
    pub(crate) fn release_all_channels(&self, slot: &CallSlot) {
        for trunk in slot.take_channels() {
            self.trunks.release_channel(&trunk);
        }
    }

    /// Counts the channels of a call that comes from another node in its trunks and pools, even above their limits.
    pub(crate) fn adopt_channels(&self, slot: &CallSlot, call: &Call) {
        for trunk in call.trunks_with_channels() {
            slot.add_channel(&trunk.name);
            self.trunks.count_channel_without_limit(trunk);
        }
        for account in call.bursting_accounts() {
            slot.add_channel(&PoolKind::Burst.name_for(account));
        }
        let view = self.trunks.view();
        let of_legs = call.channel_pools().filter_map(|name| view.limited(name));
        let of_accounts = with_resellers(&view, call.accounts_with_channels()).filter_map(|account| view.pool(account));
        for pool in with_paid_pools(&view, of_legs.chain(of_accounts)) {
            self.acquire_pool_channel_without_limit(slot, pool);
        }
    }

    /// Counts the call in a pool without checking its limits.
    fn acquire_pool_channel_without_limit(&self, slot: &CallSlot, pool: &Trunk) {
        if !holds_pool(slot, &pool.name) && slot.add_channel(&pool.name) {
            self.trunks.count_channel_without_limit(pool);
        }
    }
}

/// Whether the call has a channel of a pool, or bursts in place of one.
fn holds_pool(slot: &CallSlot, pool: &str) -> bool {
    if slot.count_channels_of(pool) > 0 {
        return true;
    }
    match PoolKind::parse(pool) {
        Some((PoolKind::Paid, account)) => slot.count_channels_of(&PoolKind::Burst.name_for(account)) > 0,
        _ => false,
    }
}

/// The pools whose limits apply to a leg: its own, then those of its party's account and of its payers.
fn list_pools<'v>(view: &'v View, purpose: &'v ChannelPurpose) -> impl Iterator<Item = &'v Arc<Trunk>> {
    let (line, pools, payers): (_, &[Name], &[Name]) = match purpose {
        ChannelPurpose::Admit { from: AttemptTarget::User(user) } => {
            (view.find_pool(PoolKind::Line, &user.name), &[], &[])
        }
        ChannelPurpose::Admit { .. } => (None, &[], &[]),
        ChannelPurpose::Egress { pools, payers, .. } => (None, pools, payers),
    };
    let accounts = with_resellers(view, purpose.channel_target().counted_account().into_iter().chain(payers));
    let of_leg = line.into_iter().chain(pools.iter().filter_map(|name| view.limited(name)));
    of_leg.chain(accounts.filter_map(|account| view.pool(account)))
}

/// Adds each account's reseller, whose limits count the calls of its customers.
fn with_resellers<'v>(view: &'v View, accounts: impl Iterator<Item = &'v Name>) -> impl Iterator<Item = &'v Name> {
    accounts
        .flat_map(|account| std::iter::once(account).chain(view.reseller_of(account).map(|reseller| &reseller.name)))
}

/// Adds the pool of an account's paid channels after its total, if the account may burst.
fn with_paid_pools<'v>(
    view: &'v View,
    pools: impl Iterator<Item = &'v Arc<Trunk>>,
) -> impl Iterator<Item = &'v Arc<Trunk>> {
    pools.flat_map(|pool| {
        let paid = pool_of(&pool.name).and_then(|account| view.find_pool(PoolKind::Paid, account));
        std::iter::once(pool).chain(paid)
    })
}

/// The kind of channel request, ingress or egress, which determines the input that reports its refusal to the call.
#[derive(Clone, Copy)]
pub(crate) enum ChannelDirection {
    Admit,
    Egress(u32),
}

impl ChannelDirection {
    /// Like [`Self::refusal_input`], for an account's limit, which the CDR must not attribute to the carrier.
    pub(crate) const fn account_limit_refusal_input(self, why: ChannelRefusal) -> Input {
        match (self, why) {
            (Self::Egress(_), ChannelRefusal::Channels) => self.refusal_input(ChannelRefusal::AccountLimit),
            (Self::Egress(_), ChannelRefusal::Rate) => self.refusal_input(ChannelRefusal::AccountRate),
            _ => self.refusal_input(why),
        }
    }

    pub(crate) const fn refusal_input(self, why: ChannelRefusal) -> Input {
        match self {
            Self::Admit => Input::Admitted(Err(why)),
            Self::Egress(attempt) => Input::EgressAcquired { attempt, result: Err(why) },
        }
    }
}
