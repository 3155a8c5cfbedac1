//! Restricts a call while this node has no lease or is handing the call over. Another node may have the call, and a
//! party must never get messages from both.

use super::Calls;
use super::slot::{CallSlot, CallStage};
use ::call::Effect;
use primitives::clock::Instant;

/// Which messages and CDRs a call may currently produce, given that another node may have taken it over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SendPermission {
    /// The call is not restricted.
    Free,
    /// This node has no lease, or has rejoined the cluster and does not yet know whether another node has taken the
    /// call over. The parties' requests are forwarded, but we originate no in-dialog requests, and CDRs are held back.
    Restricted,
    /// The call sends nothing, because this node has just stalled or is asking another node to take the call.
    Mute,
    /// The call never sends again: another node has taken it over, or it ended before this node rejoined the cluster.
    Gone,
}

impl SendPermission {
    /// Determines what a call may currently send. A replicated call may be taken over as soon as this node has no
    /// lease. `carries_until` is when this node stops relaying a moved call's media.
    pub(super) fn of(here: &Calls, slot: &CallSlot, now: Instant, carries_until: Instant) -> Self {
        match slot.stage() {
            CallStage::Leaving => return Self::Mute,
            CallStage::Left if now < carries_until => return Self::Mute,
            CallStage::Left => return Self::Gone,
            CallStage::New | CallStage::Live | CallStage::Ended | CallStage::Lingering | CallStage::Failed => {}
        }
        let Some(incarnation) = slot.replicated_in() else { return Self::Free };
        match (here.cluster.holds_lease(now), incarnation == here.cluster.incarnation()) {
            (true, true) => Self::Free,
            (true, false) if slot.stage() == CallStage::Lingering => Self::Gone,
            // A call that began after a stall cannot have been taken over during it.
            _ if here.stall.has_just_woken(slot.began, now) => Self::Mute,
            _ => Self::Restricted,
        }
    }

    /// Whether a call may report to the other calls of its bridge. A copy that another node may have taken over must
    /// not end them on its own initiative.
    pub(super) fn may_report(self, ends_unasked: bool) -> bool {
        self == Self::Free || (self == Self::Restricted && !ends_unasked)
    }

    /// Whether an effect must wait until this node is known to own the call, because it sends an in-dialog request that
    /// no party has `asked` for. A party's own request is safe to forward, because after a takeover it would have gone
    /// to the new node. OPTIONS changes nothing.
    pub(super) fn holds_back(self, effect: &Effect, asked: bool) -> bool {
        self == Self::Restricted
            && !asked
            && matches!(effect, Effect::Send { outline, to, .. } if outline.is_within && (outline.method != sip::Method::Options || to.is_between_calls()))
            && !effect.reports_cut_off()
    }
}
