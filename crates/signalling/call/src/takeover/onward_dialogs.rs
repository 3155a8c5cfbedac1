//! The early dialogs of the legs that an answered call is dialling, for a transfer, a menu or a queue.
//!
//! Such a callee may answer the failed node, and then ignores the new node's CANCEL (RFC 3261 §9.2). With its dialog in
//! the checkpoint, the new node can [keep that leg](crate::setup::adoption), or at least end it.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::PreTakeoverEarlyDialog;
use crate::core::leg::LegPair;
use crate::identity::source::TrunkOrUser;
use crate::state::State;
use crate::stored::StoredOnwardDialog;
use crate::takeover::checkpoint::{serialise, snapshot_leg};
use crate::takeover::restore::restore_leg;
use primitives::clock::Now;
use routing::AttemptTarget;
use std::time::Duration;

impl StoredOnwardDialog {
    /// The dialogs of the current attempts of a call in `state`, and those of its previous node that are undecided.
    pub(crate) fn list_for_call(core: &CommonState, state: &State, now: Now) -> Vec<Self> {
        let mut dialogs = Vec::new();
        if let Some(unsettled) = &core.takeover.unsettled {
            dialogs.extend(unsettled.former_callees.iter().filter_map(|early| Self::from_former_dialog(early, now)));
        }
        let State::Transferring(transferring) = state else { return dialogs };
        let Some(dialler) = transferring.dialler() else { return dialogs };
        dialogs.extend(dialler.dialogs_being_adopted().filter_map(|early| Self::from_former_dialog(early, now)));
        for attempt in dialler.current_attempts() {
            // The first pair is the call itself.
            for pair in core.leg_pairs.iter().skip(1).filter(|pair| pair.attempt == attempt.number) {
                dialogs.extend(Self::from_leg_pair(core, attempt, pair, now));
            }
        }
        dialogs
    }

    fn from_leg_pair(core: &CommonState, attempt: &CallAttempt, pair: &LegPair, now: Now) -> Option<Self> {
        let leg = pair.leg(attempt.new_leg_side());
        // Another call is asked again after a takeover.
        if leg.flow.is_between_calls() {
            return None;
        }
        let invite = core.transactions.clients.iter().find(|client| client.id == pair.invite)?;
        let callee = attempt.callee();
        Some(Self {
            leg: serialise(&snapshot_leg(leg, now))?,
            invite_cseq: invite.request.as_ref()?.number(),
            callee: callee.name().to_string(),
            is_user: callee.trunk().is_none(),
            called: attempt.plan.called.to_string(),
            is_gateway: matches!(attempt.plan.target, AttemptTarget::Trunk(_)),
        })
    }

    /// The reverse of [`Self::restore_on_this_node`]; `None` for the callee of an unanswered call.
    fn from_former_dialog(early: &PreTakeoverEarlyDialog, now: Now) -> Option<Self> {
        let called = early.called.as_deref()?;
        Some(Self {
            leg: serialise(&snapshot_leg(&early.leg, now))?,
            invite_cseq: early.invite_seq,
            callee: early.callee.to_string(),
            is_user: early.leg.joined_party.as_ref()?.trunk().is_none(),
            called: called.to_owned(),
            is_gateway: early.is_reachable,
        })
    }

    /// The dialog with a flow from this node; `None` if it cannot be decoded.
    pub(crate) fn restore_on_this_node(
        &self,
        core: &CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Option<PreTakeoverEarlyDialog> {
        let snapshot = postcard::from_bytes(&self.leg).ok()?;
        let mut leg = restore_leg(snapshot, Duration::ZERO, context.now.mono);
        leg.adapt_after_takeover(context.locals, core.takeover_cseq_gap(), false);
        // Its requests need the trunk's credentials, and its channel, by which a leg finds its trunk, is released.
        leg.joined_party = Some(Box::new(TrunkOrUser::from_stored_name(context.view, &self.callee, self.is_user)));
        Some(PreTakeoverEarlyDialog {
            callee: self.callee.as_str().into(),
            called: Some(self.called.as_str().into()),
            leg,
            invite_seq: self.invite_cseq,
            caller_tag: None,
            is_reachable: self.is_gateway,
        })
    }
}
