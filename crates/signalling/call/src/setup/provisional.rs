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
use sip::{Message, Name, status};

/// Forwards the callee's provisional response (18x) to the caller, unless it comes from a group or a transfer.
pub(crate) fn forward_to_caller(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    message: &Message,
) {
    if attempt.media.is_some() || core.has_caller_left() {
        return acknowledge_without_forwarding(core, context, attempt, message);
    }
    let known = core.leg_pairs.len();
    let path = fork::path_of(core, context, attempt, message);
    let is_updated = path.is_some_and(|path| core.leg_pairs[path].has_early_update);
    if !is_updated {
        core.restore_offer_of_attempt(context, attempt);
    }
    let Some(caller) = &core.caller else { return };
    let primary = caller.tag.clone();
    let callee = attempt.plan.target.trunk();
    let is_per_leg = peer::is_prack_per_leg(caller, callee);
    let suppresses = peer::suppresses_early_media(caller, callee);
    let came_reliably =
        path.is_some() && message.lists(Name::Require, OPTION_100REL) && message.get(Name::RSeq).is_some();
    let is_passed = !is_per_leg && came_reliably && caller.supported_option_tags.contains(&OPTION_100REL);
    let is_wanted = reliability::is_wanted_by_caller(caller);
    let is_required = caller.required_option_tags.contains(&OPTION_100REL);
    if let Some(path) = path
        && is_per_leg
        && came_reliably
        && !reliability::send_prack(core, context, (path, attempt.new_leg_side()), message)
    {
        return;
    }
    let early_offer =
        if suppresses { path.and_then(|path| late_offer::offer_early(core, attempt, path, message)) } else { None };
    let has_our_offer = path.is_some() && late_offer::dialog_with_offer(core) == path;
    // Without an offer in the INVITE, the first reliable response has to make one (RFC 3262 §5).
    let is_own = is_per_leg && path.is_some() && is_wanted && (has_our_offer || reliability::has_offer(core));
    let is_unsendable = is_per_leg && !is_own && is_required;
    let suppresses = suppresses && !has_our_offer;
    let is_held_back = suppresses || is_unsendable;
    let is_settled = is_passed || (is_own && came_reliably);
    let sdp = if is_held_back || has_our_offer || is_updated {
        early_offer
    } else {
        rewrite_sdp_for_caller(core, message, is_settled)
    };
    let has_preconditions = (is_passed && message.lists(Name::Require, peer::OPTION_PRECONDITION))
        || (is_own && sdp.is_some() && core.media.has_local_preconditions(MediaSide::A));
    if let Some(path) = path {
        // A 2xx need not repeat this SDP.
        if sdp.is_some() || (is_held_back && message.has_sdp()) {
            core.leg_pairs[path].early_sdp = core.leg_pairs[path].callee_sdp_after_response(message);
        }
        note_callees_sdp(core, attempt, path, message, came_reliably && (is_per_leg || is_passed));
        if sdp.is_some() {
            note_sdp_to_caller(core, path, is_passed || is_own);
        }
        if is_unsendable || (sdp.is_none() && !is_passed && fork::is_covered(core, path)) {
            // As in `absorb`.
            return core.effects.extend((path >= known).then_some(Effect::Checkpoint(CheckpointKind::Provisional)));
        }
        core.leg_pairs[path].is_announced = true;
    } else if is_unsendable {
        return;
    }
    let forwarding = ProvisionalForwarding {
        path,
        sdp,
        suppresses_early_media: suppresses,
        is_passed_reliably: is_passed,
        is_own_reliable: is_own,
        has_preconditions,
    };
    send_to_caller(core, context, attempt, message, &primary, forwarding);
}

/// How a provisional response is forwarded.
struct ProvisionalForwarding {
    /// The index of its early dialog, if it has one.
    path: Option<usize>,
    sdp: Option<Bytes>,
    suppresses_early_media: bool,
    /// The callee's RSeq is passed on, and the caller's PRACK goes to the callee.
    is_passed_reliably: bool,
    /// This node sends the response reliably, and answers the PRACK itself.
    is_own_reliable: bool,
    has_preconditions: bool,
}

fn send_to_caller(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    message: &Message,
    primary_tag: &str,
    forwarding: ProvisionalForwarding,
) {
    let ProvisionalForwarding {
        path,
        sdp,
        suppresses_early_media,
        is_passed_reliably,
        is_own_reliable,
        has_preconditions,
    } = forwarding;
    let (code, phrase) = status_for_caller(message, suppresses_early_media);
    let tag: Box<str> =
        path.map_or(primary_tag, |path| core.leg_pairs[path].leg(MediaSide::A).dialog.local_tag()).into();
    // The header would make the caller wait for early media instead of playing a ringing tone (RFC 5009).
    let omitted: &[&str] = if suppresses_early_media { &["P-Early-Media"] } else { &[] };
    let hiding = TopologyHiding::new(core, context, message, MediaSide::A).without_headers(omitted);
    if path.is_some() || sdp.is_some() {
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
    }
    reliability::send_provisional_response(core, context, (code, phrase), (&tag, is_own_reliable), |mut reply| {
        if is_passed_reliably {
            reply.copy_ref(message, &[Name::RSeq]);
            reply.add(Name::Require, OPTION_100REL);
        }
        if has_preconditions {
            reply.add(Name::Require, peer::OPTION_PRECONDITION);
        }
        hiding.copy_headers_with_identity(&mut reply, message);
        body::finish_with_forwarded_body(reply, message, sdp.as_ref())
    });
    if code == status::RINGING {
        play_ringback(core, context, attempt);
    }
}

/// The status and reason phrase for the caller. A 183 whose early media is suppressed becomes a 180.
fn status_for_caller(message: &Message, suppresses_early_media: bool) -> (u16, &[u8]) {
    match message.code() {
        Some(status::SESSION_PROGRESS) if suppresses_early_media && message.has_sdp() => (status::RINGING, b""),
        code => (code.unwrap_or(status::RINGING), message.reason_phrase()),
    }
}

fn play_ringback(core: &mut CommonState, context: &NodeContextWithTime<'_>, attempt: &CallAttempt) {
    early_media::start_ringback(core, context);
    if attempt.plan.member.is_some() {
        early_media::ring_after_early_media(core, context);
    }
}

/// Acknowledges a provisional response that is not forwarded, and keeps its SDP, which a 2xx need not repeat.
fn acknowledge_without_forwarding(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    message: &Message,
) {
    let known = core.leg_pairs.len();
    let Some(path) = fork::path_of(core, context, attempt, message) else { return };
    // A node that takes the call over needs the dialog to find out whether this callee has answered.
    core.effects.extend(
        (path >= known && core.setup.invite.is_some()).then_some(Effect::Checkpoint(CheckpointKind::Provisional)),
    );
    let has_offer = reliability::has_offer(core) || offer::makes_offer(core, attempt);
    let needs_prack = message.lists(Name::Require, OPTION_100REL) && has_offer;
    if (!needs_prack || reliability::send_prack(core, context, (path, attempt.new_leg_side()), message))
        && message.has_sdp()
    {
        core.leg_pairs[path].early_sdp = core.leg_pairs[path].callee_sdp_after_response(message);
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
    core.advance_negotiation(path, attempt.new_leg_side(), event);
}

/// Advances the caller's leg in the early dialog `path`, in which it is sent a provisional response with SDP.
pub(super) fn note_sdp_to_caller(core: &mut CommonState, path: usize, is_reliable: bool) {
    let Some(transaction) = core.caller.as_ref().map(|caller| caller.server) else { return };
    let event = if !is_reliable {
        NegotiationEvent::AnswerPreviewed { transaction }
    } else if reliability::has_offer(core) {
        NegotiationEvent::Finished { transaction }
    } else if core.leg_pairs[path].leg(MediaSide::A).negotiation == (Negotiation::PartyRequest { transaction }) {
        NegotiationEvent::OfferSentInResponse
    } else {
        // A retransmission, whose offer has been answered.
        return;
    };
    core.advance_negotiation(path, MediaSide::A, event);
}

/// Rewrites the callee's SDP for the caller.
fn rewrite_sdp_for_caller(core: &mut CommonState, message: &Message, reliable: bool) -> Option<Bytes> {
    let body = message.sdp()?;
    let caller_offered = core.setup.invite.as_ref().is_some_and(|invite| invite.has_sdp());
    if caller_offered {
        return core.media.process_answer(&mut core.effects, MediaSide::B, &body, reliable, false).ok();
    }
    // Only a reliable response may carry an offer (RFC 3262 §5).
    reliable.then(|| core.media.process_offer(MediaSide::B, &body).ok()).flatten()
}
