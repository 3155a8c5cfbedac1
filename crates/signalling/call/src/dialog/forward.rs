//! Forwards in-dialog requests from leg to leg, with a separate transaction on each. Requests that concern only one leg
//! are answered locally ([`crate::dialog::local`]).
//!
//! [`crate::dialog::offers`] decides whether and when an offer is forwarded.

use crate::capabilities;
use crate::context::NodeContextWithTime;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::exchanges::Obstacle;
use crate::core::negotiation::NegotiationEvent;
use crate::core::party::ConnectedIdentity;
use crate::core::pending::TransferReinvite;
use crate::core::transactions::{CancelState, RequestPurpose};
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::dialog::{abandoned_invite, ack, at_relay, digits, local, offers, replaces, session_timers, waiting};
use crate::effect::MediaSide;
use crate::identity::asserted::asserted_identities;
use crate::media::has_live_stream;
use crate::message::body;
use crate::message::topology_hiding::TopologyHiding;
use bytes::Bytes;
use sip::header::RAck;
use sip::sdp::SessionDescription;
use sip::{Message, Method, Name, status};

/// Forwards an in-dialog request to the opposite leg. If `refer_to` is given, it replaces the Refer-To of a REFER.
pub(crate) fn forward_request(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    incoming: &IncomingRequest,
    refer_to: Option<String>,
) {
    let IncomingRequest { server, side, path, ref message } = *incoming;
    let method = message.method();
    if local::reject_unknown_extensions(core, context, server, message, &capabilities::END_TO_END_OPTION_TAGS) {
        return;
    }
    let begins_exchange = offers::begins_exchange(message);
    if begins_exchange && !offers::begin_exchange(core, context, incoming) {
        return;
    }
    if matches!(method, Method::Invite | Method::Update)
        && session_timers::reject_short_interval(core, context, server, message)
    {
        return;
    }
    if local::answer_request(core, context, incoming) {
        return;
    }
    let Some(forwards) = message.max_forwards().unwrap_or(context.settings.max_forwards).checked_sub(1) else {
        return core.respond_with_status(context, server, status::TOO_MANY_HOPS);
    };
    if begins_exchange && offers::answer_or_defer(core, context, incoming) {
        return;
    }
    if message.to_tag().is_none() && !prepare_replacement(core, context, incoming) {
        return;
    }
    if method == Method::Invite && !message.has_sdp() && core.forbids_late_offer(side.other()) {
        return local::offer_for_peer(core, context, incoming);
    }
    let is_prack_answer = method == Method::Prack && core.media.side_with_open_offer() == Some(side.other());
    let sdp = match rewrite_request_sdp(core, incoming, is_prack_answer) {
        Ok(sdp) => sdp,
        Err(error) => {
            core.reject_unacceptable_sdp(context, server, error);
            return offers::checkpoint_rejection(core);
        }
    };
    if core.leg_pairs[path].leg(side.other()).is_internal_media_endpoint() {
        return local::answer_for_player(core, context, incoming, sdp);
    }
    let has_offer = sdp.is_some() && !is_prack_answer;
    let (content_type, body) = body::body_with_sdp(message, sdp.as_deref());
    // RFC 3311 §5.1: a peer that does not allow UPDATE gets the offer in a re-INVITE, once its dialog is confirmed.
    let callee = core.leg_pairs[path].leg(side.other());
    let as_invite = method == Method::Update && !callee.allows_update && !callee.dialog.is_early();
    let rack = (method == Method::Prack).then(|| rack_for(core, path, message)).flatten();
    let token = if as_invite { Method::Invite.token() } else { message.method_text() };
    let mut request = OutgoingDialogRequest::new(context, token, RequestPurpose::Bridge { server }, &body);
    request.begins_exchange |= has_offer;
    let hiding = TopologyHiding::new(core, context, message, side.other()).with_refer_to(refer_to);
    let required = local::required_option_tags(core, message);
    let identity = identity_of_sender(core, context, incoming);
    core.send_dialog_request(
        context,
        side.other(),
        OutgoingDialogRequest { path, max_forwards: forwards, content_type, ..request },
        |builder| {
            hiding.copy_headers_with_identity(builder, message);
            identity.iter().for_each(|it| it.write_headers(builder, "calling"));
            for option in required {
                builder.add(Name::Require, option);
            }
            if let Some(rack) = rack {
                builder.add(Name::RAck, rack);
            }
        },
    );
    if begins_exchange {
        offers::acknowledge_receipt(core, context, incoming);
    }
}

/// Prepares an INVITE with Replaces for forwarding. Returns `false` if it was deferred or rejected instead.
fn prepare_replacement(core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &IncomingRequest) -> bool {
    offers::acknowledge_receipt(core, context, request);
    let obstacle = waiting::find_obstacle(core, request);
    if let Some(obstacle) = obstacle
        && !waiting::is_overdue(core, request.server, context.now.mono)
    {
        core.defer_request(context, request.server, obstacle);
        return false;
    }
    if obstacle.is_some() || !replaces::apply_settings_of_sender(core, context, request) {
        core.respond_with_status(context, request.server, status::NOT_ACCEPTABLE_HERE);
        return false;
    }
    true
}

/// The identity to add to an INVITE that names nobody, and may come from a new party: with Replaces, or over a link.
fn identity_of_sender(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    IncomingRequest { side, message, .. }: &IncomingRequest,
) -> Option<ConnectedIdentity> {
    let leg = match message.to_tag() {
        None => &core.change.replacement.as_ref()?.leg,
        Some(_) if core.is_linked_to_other_call(*side) => core.leg(*side)?,
        Some(_) => return None,
    };
    let identity = ConnectedIdentity::new(core, context, leg, side.other())?;
    if message.method() == Method::Invite && asserted_identities(message).is_empty() { Some(identity) } else { None }
}

/// Rewrites the SDP in a request for the other leg. Returns `None` if the request has no SDP. The PRACK of a reliable
/// offer carries its answer (RFC 3262 §5), and any other SDP is an offer.
fn rewrite_request_sdp(
    core: &mut CommonState,
    request: &IncomingRequest,
    is_prack_answer: bool,
) -> Result<Option<Bytes>, sip::sdp::SdpError> {
    let IncomingRequest { server, side, path, ref message } = *request;
    let Some(body) = message.sdp() else { return Ok(None) };
    if is_prack_answer {
        let answer = core.media.process_answer(&mut core.effects, side, &body, true, true)?;
        let invite = core.leg_pairs[path].invite;
        core.advance_negotiation(path, side, NegotiationEvent::AnswerReceived);
        core.advance_negotiation(path, side.other(), NegotiationEvent::Finished { transaction: invite });
        return Ok(Some(answer));
    }
    let offer = core.media.process_offer(side, &body)?;
    if message.method() == Method::Prack {
        core.advance_negotiation(path, side, NegotiationEvent::RequestReceived { transaction: server });
    }
    core.leg_pairs[path].is_renegotiated = true;
    Ok(Some(offer))
}

/// Returns the RAck value for forwarding a PRACK: the received one, with the CSeq number that the INVITE has on the
/// other leg.
fn rack_for(core: &mut CommonState, path: usize, message: &Message) -> Option<String> {
    let rack = RAck::parse(message.get(Name::RAck)?)?;
    let invite = core.leg_pairs.get(path)?.invite;
    let number = core.transactions.client_by_id(invite)?.request.as_ref()?.number();
    Some(format!("{} {number} INVITE", rack.rseq))
}

/// Forwards the response to a forwarded request.
pub(crate) fn forward_response(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    server: u32,
    message: &Message,
) {
    let code = message.code().unwrap_or(0);
    let (Some(request), 200..) = (core.unanswered_request(server), code) else {
        return core.ack_or_cancel_crossed_reinvite(context, client, message);
    };
    if code >= 300 {
        return handle_failure(core, context, client, &request, message);
    }
    let other = request.side.other();
    let method = request.message.method();
    if matches!(method, Method::Invite | Method::Update) {
        session_timers::on_refresh_accepted(core, context, (request.path, other), message);
    }
    let asks = method == Method::Invite && !request.message.has_sdp();
    let described = if asks {
        rewrite_late_offer(core, other, message)
    } else if method == Method::Invite || has_open_offer(core, &request) {
        rewrite_sdp_answer(core, other, message)
    } else {
        Ok(None)
    };
    // The ACK has to wait if it must carry the SDP answer to a late offer.
    let late = (asks && matches!(described, Ok(Some(_)))).then_some(client);
    if message.method() == Method::Invite && late.is_none() {
        // An unacceptable offer is answered with the current SDP.
        let held =
            if asks && message.has_sdp() { core.media.last_sent_sdp(other).unwrap_or_default() } else { Bytes::new() };
        ack::acknowledge_2xx(core, context, client, request.path, &held);
    }
    match described {
        Ok(sdp) => {
            if sdp.is_some() {
                core.note_sdp_exchange(request.path);
            }
            local::send_response(core, context, &request, Some(message), sdp, late);
        }
        // An answer may not match the offer, such as audio for a fax, or lack keys. The previous session stays.
        Err(error) => {
            withdraw_offer(core, &request);
            core.reject_unacceptable_sdp(context, server, error);
            offers::checkpoint_rejection(core);
        }
    }
}

/// Handles the failure `response` to the forwarded `request`.
fn handle_failure(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    request: &IncomingRequest,
    response: &Message,
) {
    let IncomingRequest { server, side, path, ref message } = *request;
    let code = response.code().unwrap_or(0);
    if matches!(code, status::METHOD_NOT_ALLOWED | status::UNSUPPORTED_MEDIA_TYPE | status::NOT_IMPLEMENTED)
        && digits::convert_info_digit(core, context, server, side, message, true)
    {
        return;
    }
    let is_exchange = matches!(message.method(), Method::Invite | Method::Update);
    let is_collision =
        code == status::REQUEST_PENDING || (code == status::SERVER_INTERNAL_ERROR && response.retry_after().is_some());
    let is_cancelled =
        core.transactions.client_by_id(client).is_some_and(|client| client.cancelling != CancelState::No);
    let is_refresh = withdraw_offer(core, request);
    if is_exchange && is_collision {
        // The sender cannot see the other leg's exchange, so its request waits again.
        core.back_off_after_glare(context.now.mono, path, side.other(), response.retry_after());
        if !is_cancelled {
            return core.defer_request(context, server, Obstacle::OtherLegBusy);
        }
        core.respond_with_status(context, server, status::REQUEST_TERMINATED);
    } else if is_refresh
        && !matches!(code, status::REQUEST_TIMEOUT | status::CALL_DOES_NOT_EXIST | status::REQUEST_TERMINATED)
    {
        return local::confirm_unchanged_session(core, context, request);
    } else if code != status::REQUEST_TERMINATED
        && removes_all_streams(message)
        && let Ok(answer) = at_relay::answer_offer(core, request)
    {
        // That needs no consent (RFC 3264 §8.2). Asterisk does it before it hangs up, and delays its BYE after a 488.
        return local::send_response(core, context, request, None, Some(answer), None);
    } else {
        local::send_response(core, context, request, Some(response), None, None);
    }
    if is_exchange {
        offers::checkpoint_rejection(core);
    }
}

fn removes_all_streams(request: &Message) -> bool {
    let offer = request.sdp().and_then(|body| SessionDescription::from_bytes(body).ok());
    offers::begins_exchange(request) && offer.is_some_and(|offer| !has_live_stream(&offer))
}

fn has_open_offer(core: &CommonState, request: &IncomingRequest) -> bool {
    core.media.side_with_open_offer() == Some(request.side) && request.message.has_sdp()
}

/// Closes the offer of a request that has failed, if it has one. Returns whether it only refreshes the session.
fn withdraw_offer(core: &mut CommonState, request: &IncomingRequest) -> bool {
    let Some(offer) = request.message.sdp() else { return false };
    if !has_open_offer(core, request) {
        return false;
    }
    core.media.close_offer();
    // The relay has expected the held party's audio since the offer, and would report its absence.
    let was_holding = core.media.last_received_description(request.side).is_some_and(|sdp| sip::sdp::hold(&sdp));
    if was_holding && core.change.transfer.as_ref().is_none_or(|transfer| transfer.early_sdp.is_none()) {
        core.media.configure_new_relay(&mut core.effects, core.media.ports.clone());
    }
    matches!(request.message.method(), Method::Invite | Method::Update)
        && request.message.to_tag().is_some()
        && core.media.changes_nothing_for_peer(request.side, &offer)
}

/// Takes the SDP answer from `message`, sent by side `from`, and returns it rewritten for the offerer. If the message
/// has no SDP, that side's previous SDP is used.
pub(crate) fn rewrite_sdp_answer(
    core: &mut CommonState,
    from: MediaSide,
    message: &Message,
) -> Result<Option<Bytes>, sip::sdp::SdpError> {
    match message.sdp() {
        Some(body) => core.media.process_answer(&mut core.effects, from, &body, true, true).map(Some),
        None => core.media.answer_with_last_sdp(&mut core.effects, from),
    }
}

/// Takes the SDP offer from the response to an offerless re-INVITE, and returns it rewritten for the other side. If the
/// response has no SDP, the previous SDP of side `from` is used.
fn rewrite_late_offer(
    core: &mut CommonState,
    from: MediaSide,
    message: &Message,
) -> Result<Option<Bytes>, sip::sdp::SdpError> {
    match message.sdp() {
        Some(body) => core.media.process_offer(from, &body).map(Some),
        None => Ok(core.media.offer_current_sdp(from)),
    }
}

/// Handles a forwarded request that got no response.
pub(crate) fn on_request_lost(core: &mut CommonState, context: &NodeContextWithTime<'_>, server: u32) {
    let Some(request) = core.unanswered_request(server) else { return };
    if withdraw_offer(core, &request) {
        local::confirm_unchanged_session(core, context, &request);
    } else {
        core.respond_with_status(
            context,
            server,
            local::relayed_status(request.message.method(), status::REQUEST_TIMEOUT),
        );
        if offers::begins_exchange(&request.message) {
            offers::checkpoint_rejection(core);
        }
    }
}

/// Handles the ACK of our 2xx to an offerless INVITE. Its SDP answer is forwarded in our own ACK to the leg that made
/// the offer.
pub(crate) fn forward_late_answer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    client: u32,
    message: &Message,
) {
    // A callee that has answered our own offer expects no SDP in the ACK, and learns the caller's choice afterwards.
    let is_settled = core.has_generated_offer_for_callee()
        && core.transactions.client_by_id(client).is_some_and(|it| it.purpose == RequestPurpose::Setup);
    if is_settled {
        core.media.store_open_offer_as_callee_answer();
        core.change.reinvite = Some(TransferReinvite::optional_update(side.other(), context.now.mono));
    }
    let other = side.other();
    let before = core.media.last_sent_sdp(side.other());
    let earlier_effects = core.effects.len();
    let answered = rewrite_sdp_answer(core, side, message);
    let other_leg = core.leg_pairs[0].leg_mut(other);
    if client == local::OWN_OFFER_TRANSACTION_ID && !other_leg.is_internal_media_endpoint() {
        // That party has had no part in this exchange, which may have begun or ended a hold.
        other_leg.is_outdated |= core.media.last_sent_sdp(other) != before;
    }
    core.drop_relay_updates_for_departed(other, earlier_effects);
    if let Err(sip::sdp::SdpError::NoKeys) = answered {
        // No further negotiation is possible, and unencrypted media is not allowed.
        core.events.push_back(StateMachineEvent::Hangup { reason: "no keys for encrypted media" });
    }
    let body = if is_settled { Bytes::new() } else { answered.ok().flatten().unwrap_or_default() };
    core.media.close_offer();
    complete_invite(core, context, client, &body);
}

/// Completes the INVITE `transaction` of a leg: ours with an ACK that carries `sdp`, or that of a pickup with our 200.
pub(crate) fn complete_invite(core: &mut CommonState, context: &NodeContextWithTime<'_>, transaction: u32, sdp: &[u8]) {
    match core.unanswered_request(transaction) {
        Some(pickup) => local::send_response(core, context, &pickup, None, core.media.last_sent_sdp(pickup.side), None),
        None => ack::acknowledge_2xx(core, context, transaction, 0, sdp),
    }
}

/// Forwards the CANCEL of a re-INVITE to the other leg, whose 487 is then forwarded back. One that waits ends at once.
pub(crate) fn forward_cancel(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    reason: Option<&str>,
) {
    let purpose = RequestPurpose::Bridge { server };
    if let Some(client) =
        core.transactions.clients.iter().find(|client| client.purpose == purpose && client.awaits_final_response())
    {
        abandoned_invite::send_cancel(core, context, client.id, reason);
    } else if core.waiting_request(server).is_some_and(|waiting| waiting.obstacle.is_some()) {
        core.respond_with_status(context, server, status::REQUEST_TERMINATED);
        offers::checkpoint_rejection(core);
    }
}
