//! Forwards the callee's provisional responses to the caller.
//!
//! Reliability (RFC 3262) works end to end. Each early dialog of the callee has its own towards the caller, so RSeq is
//! unchanged, the callee's retransmissions drive ours, and PRACK goes back through [`crate::dialog::forward`].
//! A trunk can instead have it per leg ([`crate::core::reliability`]).

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::negotiation::{Negotiation, NegotiationEvent};
use crate::core::reliability::{self, OPTION_100REL};
use crate::core::{CommonState, peer};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::message::body;
use crate::message::topology_hiding::TopologyHiding;
use crate::setup::{early_media, fork, late_offer, offer};
use bytes::Bytes;
use sip::{Message, Name};

/// Forwards the callee's provisional response (18x) to the caller, unless it comes from a group or a transfer.
pub(crate) fn receive(core: &mut CommonState, env: &NodeContextWithTime<'_>, attempt: &CallAttempt, message: &Message) {
    if attempt.media.is_some() || core.has_caller_left() {
        return absorb(core, env, attempt, message);
    }
    let known = core.paths.len();
    let path = fork::path_of(core, env, attempt, message);
    let is_updated = path.is_some_and(|path| core.paths[path].has_early_update);
    if !is_updated {
        core.recall_offer(env, attempt);
    }
    let Some(caller) = &core.caller else { return };
    let primary = caller.tag.clone();
    let callee = attempt.plan.target.trunk();
    let (is_per_leg, suppresses) =
        (peer::is_prack_per_leg(caller, callee), peer::suppresses_early_media(caller, callee));
    let came_reliably =
        path.is_some() && message.lists(Name::Require, OPTION_100REL) && message.get(Name::RSeq).is_some();
    let is_passed = !is_per_leg && came_reliably && caller.options.contains(&OPTION_100REL);
    let (is_wanted, is_required) = (reliability::is_wanted(caller), caller.required.contains(&OPTION_100REL));
    if let Some(path) = path.filter(|_| is_per_leg && came_reliably)
        && !reliability::acknowledge(core, env, (path, attempt.side()), message)
    {
        return;
    }
    let early_offer =
        path.filter(|_| suppresses).and_then(|path| late_offer::offer_early(core, attempt, path, message));
    let has_our_offer = path.is_some() && late_offer::dialog(core) == path;
    // Without an offer in the INVITE, the first reliable response has to make one (RFC 3262 §5).
    let is_own = is_per_leg && path.is_some() && is_wanted && (has_our_offer || reliability::has_offer(core));
    let (is_unsendable, suppresses) = (is_per_leg && !is_own && is_required, suppresses && !has_our_offer);
    let (is_held_back, is_settled) = (suppresses || is_unsendable, is_passed || (is_own && came_reliably));
    let sdp =
        if is_held_back || has_our_offer || is_updated { early_offer } else { describe(core, message, is_settled) };
    let has_preconditions = (is_passed && message.lists(Name::Require, peer::OPTION_PRECONDITION))
        || (is_own && sdp.is_some() && core.media.has_local_preconditions(MediaSide::A));
    if let Some(path) = path {
        // A 2xx need not repeat this SDP.
        if sdp.is_some() || (is_held_back && message.has_sdp()) {
            core.paths[path].early = core.paths[path].sdp_after(message);
        }
        note_callees_sdp(core, attempt, path, message, came_reliably && (is_per_leg || is_passed));
        if sdp.is_some() {
            note_sdp_to_caller(core, path, is_passed || is_own);
        }
        if is_unsendable || (sdp.is_none() && !is_passed && fork::is_covered(core, path)) {
            // As in `absorb`.
            return core.out.extend((path >= known).then_some(Effect::Checkpoint(CheckpointKind::Provisional)));
        }
        core.paths[path].is_announced = true;
    } else if is_unsendable {
        return;
    }
    let (code, phrase) = status_for_caller(message, suppresses);
    let tag: Box<str> = path.map_or(&*primary, |path| core.paths[path].leg(MediaSide::A).dialog.local_tag()).into();
    // The header would make the caller wait for early media instead of playing a ringing tone (RFC 5009).
    let omitted: &[&str] = if suppresses { &["P-Early-Media"] } else { &[] };
    let hiding = TopologyHiding::new(core, env, message, MediaSide::A).without(omitted);
    if path.is_some() || sdp.is_some() {
        core.out.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
    }
    reliability::send(core, env, (code, phrase), (&tag, is_own), |mut reply| {
        if is_passed {
            reply.copy_ref(message, &[Name::RSeq]);
            reply.add(Name::Require, OPTION_100REL);
        }
        if has_preconditions {
            reply.add(Name::Require, peer::OPTION_PRECONDITION);
        }
        hiding.copy_all(&mut reply, message);
        body::finish(reply, message, sdp.as_ref())
    });
    if code == 180 {
        play_ringback(core, env, attempt);
    }
}

/// The status and reason phrase for the caller. A 183 whose early media is suppressed becomes a 180.
fn status_for_caller(message: &Message, suppresses_early_media: bool) -> (u16, &[u8]) {
    match message.code() {
        Some(183) if suppresses_early_media && message.has_sdp() => (180, b""),
        code => (code.unwrap_or(180), message.reason_phrase()),
    }
}

fn play_ringback(core: &mut CommonState, env: &NodeContextWithTime<'_>, attempt: &CallAttempt) {
    early_media::ring(core, env);
    if attempt.plan.member.is_some() {
        early_media::ring_after_early_media(core, env);
    }
}

/// Acknowledges a provisional response that is not forwarded, and keeps its SDP, which a 2xx need not repeat.
fn absorb(core: &mut CommonState, env: &NodeContextWithTime<'_>, attempt: &CallAttempt, message: &Message) {
    let known = core.paths.len();
    let Some(path) = fork::path_of(core, env, attempt, message) else { return };
    // A node that takes the call over needs the dialog to find out whether this callee has answered.
    core.out.extend(
        (path >= known && core.setup.invite.is_some()).then_some(Effect::Checkpoint(CheckpointKind::Provisional)),
    );
    let has_offer = reliability::has_offer(core) || offer::makes_offer(core, attempt);
    let needs_prack = message.lists(Name::Require, OPTION_100REL) && has_offer;
    if (!needs_prack || reliability::acknowledge(core, env, (path, attempt.side()), message)) && message.has_sdp() {
        core.paths[path].early = core.paths[path].sdp_after(message);
        note_callees_sdp(core, attempt, path, message, needs_prack);
    }
}

/// Advances the callee's leg in the early dialog `path`, if `response` answers our offer.
fn note_callees_sdp(core: &mut CommonState, attempt: &CallAttempt, path: usize, response: &Message, is_reliable: bool) {
    if !response.has_sdp() || !(reliability::has_offer(core) || offer::makes_offer(core, attempt)) {
        return;
    }
    let transaction = attempt.client;
    let event = if is_reliable {
        NegotiationEvent::Finished { transaction }
    } else {
        NegotiationEvent::AnswerPreviewed { transaction }
    };
    core.advance_negotiation(path, attempt.side(), event);
}

/// Advances the caller's leg in the early dialog `path`, in which it is sent a provisional response with SDP.
pub(super) fn note_sdp_to_caller(core: &mut CommonState, path: usize, is_reliable: bool) {
    let Some(transaction) = core.caller.as_ref().map(|caller| caller.server) else { return };
    let event = if !is_reliable {
        NegotiationEvent::AnswerPreviewed { transaction }
    } else if reliability::has_offer(core) {
        NegotiationEvent::Finished { transaction }
    } else if core.paths[path].leg(MediaSide::A).negotiation == (Negotiation::PartyRequest { transaction }) {
        NegotiationEvent::OfferSentInResponse
    } else {
        // A retransmission, whose offer has been answered.
        return;
    };
    core.advance_negotiation(path, MediaSide::A, event);
}

/// Rewrites the callee's SDP for the caller.
fn describe(core: &mut CommonState, message: &Message, reliable: bool) -> Option<Bytes> {
    let body = message.sdp()?;
    let caller_offered = core.setup.invite.as_ref().is_some_and(|invite| invite.has_sdp());
    if caller_offered {
        return core.media.answer(&mut core.out, MediaSide::B, &body, reliable, false).ok();
    }
    // Only a reliable response may carry an offer (RFC 3262 §5).
    reliable.then(|| core.media.offer(MediaSide::B, &body).ok()).flatten()
}
