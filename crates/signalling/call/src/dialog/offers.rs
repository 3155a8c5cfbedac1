//! Decides on a party's offer: its own leg admits it, and it is then answered at the relay, forwarded, or deferred.
//!
//! An INVITE without SDP is treated like an offer, because it asks for one.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::IncomingRequest;
use crate::core::exchanges::Obstacle;
use crate::core::negotiation::{Admission, NegotiationEvent};
use crate::core::pending::TransferReinvite;
use crate::dialog::{at_relay, local, waiting};
use crate::effect::{CheckpointKind, Effect, MediaSide, SIDES};
use sip::sdp::SdpError;
use sip::{Message, Method, Name, status};

/// Whether a request in a dialog begins an exchange that can be rejected. A PRACK cannot (RFC 3262 §3).
pub(crate) fn begins_exchange(message: &Message) -> bool {
    let method = message.method();
    message.to_tag().is_some() && (method == Method::Invite || (method == Method::Update && message.has_sdp()))
}

/// Makes `request` the exchange of its leg. Returns `false` if it was rejected or deferred instead.
pub(crate) fn begin_exchange(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) -> bool {
    let IncomingRequest { server, side, path, ref message } = *request;
    let leg = core.leg_pairs[path].leg(side);
    // The initial INVITE is still in progress, even if its offer is answered (RFC 3261 §14.2).
    let is_second_invite = leg.dialog.is_early() && message.method() == Method::Invite;
    let admission = match (is_second_invite, leg.attempt) {
        (true, 0) => Admission::RejectAsOverlap,
        (true, _) => Admission::RejectAsGlare,
        (false, _) => leg.negotiation.admit_request(server),
    };
    match admission {
        Admission::Accept => {
            core.advance_negotiation(path, side, NegotiationEvent::RequestReceived { transaction: server });
            return true;
        }
        Admission::AwaitAnswer
            if core.can_defer_request(server) && !waiting::is_overdue(core, server, context.now.mono) =>
        {
            core.defer_request(context, server, Obstacle::OwnLegNotReady);
        }
        Admission::AwaitAnswer | Admission::RejectAsGlare => {
            core.respond_with_status(context, server, status::REQUEST_PENDING)
        }
        Admission::RejectAsOverlap => {
            let seconds = core.rng.next_u64() % 10;
            core.respond_with_headers(context, server, status::SERVER_INTERNAL_ERROR, |reply| {
                reply.add(Name::RetryAfter, seconds)
            });
        }
    }
    false
}

/// Answers, defers or rejects an admitted request. Returns `false` if it is to be forwarded now instead.
pub(crate) fn answer_or_defer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) -> bool {
    let IncomingRequest { server, side, path, .. } = *request;
    let is_overdue = waiting::is_overdue(core, server, context.now.mono);
    let obstacle = waiting::find_obstacle(core, request);
    let is_for_relay = match obstacle {
        Some(Obstacle::OwnLegNotReady) => false,
        Some(Obstacle::RequestsCross | Obstacle::OtherLegUnavailable) => true,
        Some(Obstacle::OtherLegBusy) => is_overdue || concerns_one_leg(core, request),
        None => concerns_one_leg(core, request),
    };
    let mut error = SdpError::NoOffer;
    if is_for_relay {
        match answer_at_relay(core, context, request, obstacle) {
            Ok(()) => return true,
            Err(reason) => error = reason,
        }
    }
    let Some(obstacle) = obstacle else { return false };
    // The answer to an early UPDATE cannot wait for the answer to the call.
    let is_early = core.leg_pairs[path].leg(side).dialog.is_early();
    if obstacle == Obstacle::RequestsCross {
        if answer_both(core, context, request).is_some() {
            return true;
        }
        // The other party's offer is sent on this leg next.
        core.respond_with_status(context, server, status::REQUEST_PENDING);
    } else if is_overdue || (is_early && obstacle == Obstacle::OtherLegUnavailable) {
        core.reject_unacceptable_sdp(context, server, error);
    } else {
        acknowledge_receipt(core, context, request);
        core.defer_request(context, server, obstacle);
        return true;
    }
    checkpoint_rejection(core);
    true
}

/// Replicates a request that is not answered at once, and sends an INVITE its 100. After that the party no longer
/// retransmits it, so the standby must have it first.
pub(crate) fn acknowledge_receipt(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) {
    let is_new = core.transactions.server_by_id(request.server).is_some_and(|server| !server.has_responded());
    let needs_trying = is_new && request.message.method() == Method::Invite;
    if core.setup.invite.is_none() && request.message.to_tag().is_some() {
        let kind = if needs_trying { CheckpointKind::Inviting } else { CheckpointKind::SessionChanged };
        core.effects.push_back(Effect::Checkpoint(kind));
    }
    if needs_trying {
        core.respond_with_status(context, request.server, status::TRYING);
    }
}

/// Removes a rejected request from the standby's checkpoint, so that a takeover does not answer it.
pub(crate) fn checkpoint_rejection(core: &mut CommonState) {
    if core.setup.invite.is_none() {
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
}

/// Whether a request only refreshes the session, or changes an address or a key that the relay hides.
fn concerns_one_leg(core: &CommonState, request: &IncomingRequest) -> bool {
    let IncomingRequest { side, path, ref message, .. } = *request;
    let Some(offer) = message.sdp() else { return false };
    let has_other_content = message.body().len() != offer.len() || message.get_other("Geolocation").is_some();
    // Over a link, a re-INVITE also reports a new party.
    let needs_reinvite = core.is_linked_to_other_call(side)
        || (local::has_identity(message) && !core.leg_pairs[path].leg(side.other()).allows_update);
    !has_other_content && !needs_reinvite && core.media.is_offer_redundant_for_other_leg(side, &offer)
}

fn answer_at_relay(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
    obstacle: Option<Obstacle>,
) -> Result<(), SdpError> {
    if request.message.has_sdp() {
        let answer = at_relay::answer_offer(core, request)?;
        local::send_response(core, context, request, None, Some(answer), None);
        local::pass_identity(core, context, request);
        return Ok(());
    }
    // An offer of ours would keep the leg busy until the ACK, and would displace one that is open on the other leg.
    if obstacle != Some(Obstacle::OtherLegUnavailable) || core.media.side_with_open_offer().is_some() {
        return Err(SdpError::NoOffer);
    }
    local::offer_for_peer(core, context, request);
    Ok(())
}

/// Answers `request` and the other party's waiting offer from each other, as when both parties switch to fax at once.
fn answer_both(core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &IncomingRequest) -> Option<()> {
    let IncomingRequest { side, path, ref message, .. } = *request;
    let server = core.leg_pairs[path].leg(side.other()).negotiation.active_transaction()?;
    let other_request = core.unanswered_request(server).filter(|it| begins_exchange(&it.message))?;
    let offer = message.sdp()?;
    let other_offer = other_request.message.sdp()?;
    let answers = core.media.answer_crossed_offers(&mut core.effects, side, &offer, &other_offer).ok()?;
    core.note_sdp_exchange(path);
    local::send_response(core, context, &other_request, None, Some(answers[side.other().index()].clone()), None);
    local::send_response(core, context, request, None, Some(answers[side.index()].clone()), None);
    Some(())
}

/// Schedules the re-INVITE to a party whose peer has changed the session at the relay. Returns whether there is one.
pub(crate) fn schedule_update(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> bool {
    let is_due = |side: &MediaSide| core.leg(*side).is_some_and(|leg| leg.is_outdated && !leg.has_hung_up);
    let Some(side) = SIDES.into_iter().find(is_due) else { return false };
    core.change.reinvite = Some(TransferReinvite::optional_update(side, context.now.mono));
    true
}
