//! Answers a party's offer without asking the other party, which gets a re-INVITE later if the session has changed.

use crate::core::CommonState;
use crate::core::event::IncomingRequest;
use crate::core::negotiation::Negotiation;
use crate::effect::MediaSide;
use bytes::Bytes;
use sip::sdp::SdpError;
use std::sync::Arc;

/// Returns the answer to the offer in `request`, and applies it to the relay.
///
/// # Errors
/// Fails if only the other party could answer, as for a new codec or stream. Nothing changes then.
pub(crate) fn answer_offer(core: &mut CommonState, request: &IncomingRequest) -> Result<Bytes, SdpError> {
    let offer = request.message.sdp().ok_or(SdpError::NoOffer)?;
    if core.setup.invite.is_none() {
        return answer_in_session(core, request, &offer);
    }
    let caller_leg = core.leg_pairs[request.path].leg(MediaSide::A);
    let is_unanswered = core.caller.as_ref().is_some_and(|caller| {
        core.has_caller_left() || caller_leg.negotiation == Negotiation::PartyRequest { transaction: caller.server }
    });
    let has_session = !is_unanswered && caller_leg.negotiation != Negotiation::AwaitingAnswer;
    if has_session {
        let answer = answer_in_early_session(core, request, &offer);
        if answer.is_ok() || request.side == MediaSide::A {
            return answer;
        }
    }
    replace_early_answer(core, request.path, &offer, has_session)
}

fn answer_in_session(core: &mut CommonState, request: &IncomingRequest, offer: &Bytes) -> Result<Bytes, SdpError> {
    let other_leg = core.leg_pairs[request.path].leg_mut(request.side.other());
    let answer = core.media.answer_at_relay(&mut core.effects, request.side, offer, other_leg.is_outdated)?;
    other_leg.is_outdated |= answer.changes_session;
    Ok(answer.sdp)
}

/// Answers in an early dialog in which the caller has the callee's SDP.
fn answer_in_early_session(
    core: &mut CommonState,
    request: &IncomingRequest,
    offer: &Bytes,
) -> Result<Bytes, SdpError> {
    let early = core.leg_pairs[request.path].early_sdp.clone().ok_or(SdpError::NoOffer)?;
    if core.leg_pairs.len() > 1 && core.media.legs[MediaSide::B.index()].remote.as_ref() != Some(&early) {
        // The relay has the session of another fork.
        core.media.apply_answer_to_own_offer(&mut core.effects, MediaSide::B, &early)?;
    }
    let answer = answer_in_session(core, request, offer)?;
    core.media.close_answered_offer();
    core.leg_pairs[request.path].is_renegotiated = true;
    if request.side == MediaSide::B {
        core.note_early_update(request.path);
    }
    Ok(answer)
}

/// Answers a callee's offer from the caller's. It then counts as the callee's answer (RFC 3311 §5.2), which reaches
/// the relay at once if the caller `has_session`, and otherwise with the 2xx.
fn replace_early_answer(
    core: &mut CommonState,
    path: usize,
    offer: &Bytes,
    has_session: bool,
) -> Result<Bytes, SdpError> {
    let early = core.leg_pairs[path].early_sdp.clone().ok_or(SdpError::NoOffer)?;
    let standing = if has_session {
        core.media.last_received_description(MediaSide::A).map(Arc::new)
    } else {
        core.callers_offer()?
    };
    let mut media = core.media.clone();
    if !core.leg_pairs[path].has_early_update
        && media.may_terminate_srtp()
        && let Some(sent) = core.pending_sdp_offer(core.leg_pairs[path].invite)
    {
        // Each of a user's phones has had its own keys.
        media.set_last_sent_offer(MediaSide::B, &sent);
    }
    let replacement = media.answer_early_update(MediaSide::B, offer, early, standing)?;
    let answer = media.last_sent_sdp(MediaSide::B).ok_or(SdpError::NoOffer)?;
    if has_session {
        media.process_answer(&mut core.effects, MediaSide::B, &replacement, true, true)?;
        core.media = media;
        core.leg_pairs[path].is_renegotiated = true;
        core.leg_pairs[path].leg_mut(MediaSide::A).is_outdated = true;
    } else {
        core.media.copy_sent_sdp_and_security_from(MediaSide::B, media);
    }
    core.leg_pairs[path].replace_early_sdp(replacement);
    Ok(answer)
}

impl CommonState {
    /// Notes that both parties of `path` have taken part in an exchange, and so know the current session.
    pub(super) fn note_sdp_exchange(&mut self, path: usize) {
        for leg in &mut self.leg_pairs[path].legs {
            leg.is_outdated = false;
        }
        if self.setup.invite.is_some() {
            self.leg_pairs[path].is_renegotiated = true;
            self.note_early_update(path);
        }
    }

    /// Notes that the callee of the early dialog `path` has completed a further exchange.
    fn note_early_update(&mut self, path: usize) {
        if let Some(sdp) = self.media.legs[MediaSide::B.index()].remote.clone() {
            self.leg_pairs[path].replace_early_sdp(sdp);
        }
    }
}
