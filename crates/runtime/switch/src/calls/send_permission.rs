//! Applies a call's [`Permission`] to its effects. Another node may have the call, and a party must never get messages
//! from both.

use super::Calls;
use super::slot::CallSlot;
use ::call::Effect;
use ownership::{Input, Lease, Permission, State};
use primitives::clock::Instant;

/// A call's ownership at one moment, and the lease under which it runs.
#[derive(Clone, Copy)]
pub(super) struct CallStanding {
    pub(super) state: State,
    pub(super) lease: Lease,
}

impl CallStanding {
    pub(super) fn of_slot(calls: &Calls, slot: &CallSlot, now: Instant) -> Self {
        let mut state = slot.ownership();
        // No other node can take over a call that was never replicated.
        let Some(incarnation) = slot.replicated_in_incarnation() else { return Self { state, lease: Lease::Held } };
        let mut lease = if calls.cluster.holds_lease(now) { Lease::Held } else { Lease::Lost };
        let was_fenced = incarnation != calls.cluster.incarnation();
        if was_fenced {
            state.handle(Input::Fenced, lease);
        }
        // A call that began after a stall cannot have been taken over during it.
        if (was_fenced || lease == Lease::Lost) && calls.stall.has_just_woken(slot.began, now) {
            lease = Lease::Stalled;
        }
        Self { state, lease }
    }

    pub(super) const fn send_permission(self) -> Permission {
        self.state.permission(self.lease)
    }
}

/// Whether a call may report to the other calls of its bridge. A copy that another node may have taken over must not
/// end them on its own initiative.
pub(super) fn may_report_to_bridge(permission: Permission, ends_unasked: bool) -> bool {
    permission == Permission::Free || (permission == Permission::Restricted && !ends_unasked)
}

/// Whether an effect must wait until this node is known to own the call, because it sends an in-dialog request that no
/// party has `asked` for. OPTIONS changes nothing.
pub(super) fn must_wait_for_ownership(permission: Permission, effect: &Effect, asked: bool) -> bool {
    let Effect::Send { outline: summary, to, .. } = effect else { return false };
    let changes_dialog = summary.is_within && (summary.method != sip::Method::Options || to.is_between_calls());
    permission == Permission::Restricted && !asked && changes_dialog && !effect.only_stops_linked_billing()
}
