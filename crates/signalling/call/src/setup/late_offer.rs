//! Early media for a caller without an offer, from a callee that got an offer of ours.
//!
//! The callee's early answer is the offer in a reliable provisional response, and the caller answers it in the PRACK
//! (RFC 3262 §5). Only one early dialog at a time does this, because the relay has one session with the caller.

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::pending::TransferReinvite;
use crate::core::{CommonState, peer, reliability};
use crate::effect::MediaSide;
use crate::setup::fork::AnsweredAttempt;
use bytes::Bytes;
use sip::Message;
use sip::sdp::{SessionDescription, resumed};

/// The index of the early dialog in which the caller has been sent an offer, unless that dialog has ended.
pub(super) fn dialog_with_offer(core: &CommonState) -> Option<usize> {
    let tag = core.setup.reliability.as_ref()?.offered_in.as_deref()?;
    core.leg_pairs.iter().position(|path| path.leg(MediaSide::A).dialog.local_tag() == tag)
}

/// Makes the offer for the caller from a provisional `response` in the dialog `path`, if it can have one now.
pub(super) fn offer_early(
    core: &mut CommonState,
    attempt: &CallAttempt,
    path: usize,
    response: &Message,
) -> Option<Bytes> {
    let caller = core.caller.as_deref()?;
    let callee = attempt.plan.target.trunk();
    let is_wanted = peer::makes_offer(caller, callee) && reliability::is_wanted_by_caller(caller);
    if !is_wanted || peer::forbids_early_media(caller, callee) || dialog_with_offer(core).is_some() {
        return None;
    }
    // An announcement may be one-way, but this offer also serves the conversation.
    let session = resumed(SessionDescription::from_bytes(response.sdp()?).ok()?);
    let offer = core.media.process_offer(MediaSide::B, session.body()).ok()?;
    core.setup.reliability.get_or_insert_default().offered_in =
        Some(core.leg_pairs[path].leg(MediaSide::A).dialog.local_tag().into());
    Some(offer)
}

/// Prepares the media for the callee's `answer`, whose dialog is the only one left. Returns whether the caller has
/// answered an offer in that dialog, so that our 2xx must not make another.
pub(crate) fn prepare_for_answer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    answer: &AnsweredAttempt,
) -> bool {
    let has_offered = core.setup.reliability.as_ref().is_some_and(|own| own.offered_in.is_some());
    if !has_offered || answer.message.is_none() || !core.has_generated_offer_for_callee() {
        return false;
    }
    if dialog_with_offer(core).is_none() || core.media.side_with_open_offer().is_some() {
        // The keys in this answer refer to our first offer, whatever another fork has chosen from it.
        core.media.legs[MediaSide::B.index()].remote = None;
        if let Some(offer) = core.pending_sdp_offer(answer.attempt.client) {
            core.media.set_last_sent_offer(MediaSide::B, &offer);
        }
        return false;
    }
    core.apply_changed_2xx_sdp(answer.sdp.as_ref());
    core.change.reinvite = Some(TransferReinvite::optional_update(MediaSide::B, context.now.mono));
    true
}
