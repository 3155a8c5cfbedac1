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
use crate::identity::asserted::asserted;
use crate::media::has_live_stream;
use crate::message::body;
use crate::message::topology_hiding::TopologyHiding;
use bytes::Bytes;
use sip::header::RAck;
use sip::sdp::SessionDescription;
use sip::{Message, Method, Name};

/// Forwards an in-dialog request to the opposite leg. If `refer_to` is given, it replaces the Refer-To of a REFER.
pub(crate) fn request(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    incoming: &IncomingRequest,
    refer_to: Option<String>,
) {
    let IncomingRequest { server, side, path, ref message } = *incoming;
    let method = message.method();
    if local::refuse_unknown(core, env, server, message, &capabilities::END_TO_END_OPTION_TAGS) {
        return;
    }
    let begins_exchange = offers::begins_exchange(message);
    if begins_exchange && !offers::admit(core, env, incoming) {
        return;
    }
    if matches!(method, Method::Invite | Method::Update) && session_timers::refuse_too_short(core, env, server, message)
    {
        return;
    }
    if local::answer(core, env, incoming) {
        return;
    }
    let Some(forwards) = message.max_forwards().unwrap_or(env.settings.max_forwards).checked_sub(1) else {
        return core.refuse(env, server, 483);
    };
    if begins_exchange && offers::answer_or_defer(core, env, incoming) {
        return;
    }
    if message.to_tag().is_none() && !prepare_replacement(core, env, incoming) {
        return;
    }
    if method == Method::Invite && !message.has_sdp() && core.needs_offer(side.other()) {
        return local::offer_for_peer(core, env, incoming);
    }
    let is_prack_answer = method == Method::Prack && core.media.open_offer() == Some(side.other());
    let sdp = match describe(core, incoming, is_prack_answer) {
        Ok(sdp) => sdp,
        Err(error) => {
            core.refuse_description(env, server, error);
            return offers::checkpoint_rejection(core);
        }
    };
    if core.paths[path].leg(side.other()).is_local() {
        return local::answer_for_player(core, env, incoming, sdp);
    }
    let has_offer = sdp.is_some() && !is_prack_answer;
    let (content_type, body) = body::dress(message, sdp.as_deref());
    // RFC 3311 §5.1: a peer that does not allow UPDATE gets the offer in a re-INVITE, once its dialog is confirmed.
    let callee = core.paths[path].leg(side.other());
    let as_invite = method == Method::Update && !callee.updates && !callee.dialog.is_early();
    let rack = (method == Method::Prack).then(|| rack_for(core, path, message)).flatten();
    let token = if as_invite { Method::Invite.token() } else { message.method_text() };
    let mut request = OutgoingDialogRequest::new(env, token, RequestPurpose::Bridge { server }, &body);
    request.begins_exchange |= has_offer;
    let hiding = TopologyHiding::new(core, env, message, side.other()).with_refer_to(refer_to);
    let required = local::required(core, message);
    let identity = identity_of_sender(core, env, incoming);
    core.request(
        env,
        side.other(),
        OutgoingDialogRequest { path, max_forwards: forwards, content_type, ..request },
        |builder| {
            hiding.copy_all(builder, message);
            identity.iter().for_each(|it| it.write(builder, "calling"));
            for option in required {
                builder.add(Name::Require, option);
            }
            if let Some(rack) = rack {
                builder.add(Name::RAck, rack);
            }
        },
    );
    if begins_exchange {
        offers::acknowledge_receipt(core, env, incoming);
    }
}

/// Prepares an INVITE with Replaces for forwarding. Returns `false` if it was deferred or rejected instead.
fn prepare_replacement(core: &mut CommonState, env: &NodeContextWithTime<'_>, request: &IncomingRequest) -> bool {
    offers::acknowledge_receipt(core, env, request);
    let obstacle = waiting::find_obstacle(core, request);
    if let Some(obstacle) = obstacle
        && !waiting::is_overdue(core, request.server, env.now.mono)
    {
        core.defer_request(env, request.server, obstacle);
        return false;
    }
    if obstacle.is_some() || !replaces::pair(core, env, request) {
        core.refuse(env, request.server, 488);
        return false;
    }
    true
}

/// The identity to add to an INVITE that names nobody, and may come from a new party: with Replaces, or over a link.
fn identity_of_sender(
    core: &CommonState,
    env: &NodeContextWithTime<'_>,
    IncomingRequest { side, message, .. }: &IncomingRequest,
) -> Option<ConnectedIdentity> {
    let leg = match message.to_tag() {
        None => &core.change.replacement.as_ref()?.leg,
        Some(_) => core.leg(*side).filter(|_| core.is_linked(*side))?,
    };
    ConnectedIdentity::new(core, env, leg, side.other())
        .filter(|_| message.method() == Method::Invite && asserted(message).is_empty())
}

/// Rewrites the SDP in a request for the other leg. Returns `None` if the request has no SDP. The PRACK of a reliable
/// offer carries its answer (RFC 3262 §5), and any other SDP is an offer.
fn describe(
    core: &mut CommonState,
    request: &IncomingRequest,
    is_prack_answer: bool,
) -> Result<Option<Bytes>, sip::sdp::SdpError> {
    let IncomingRequest { server, side, path, ref message } = *request;
    let Some(body) = message.sdp() else { return Ok(None) };
    if is_prack_answer {
        let answer = core.media.answer(&mut core.out, side, &body, true, true)?;
        let invite = core.paths[path].invite;
        core.advance_negotiation(path, side, NegotiationEvent::AnswerReceived);
        core.advance_negotiation(path, side.other(), NegotiationEvent::Finished { transaction: invite });
        return Ok(Some(answer));
    }
    let offer = core.media.offer(side, &body)?;
    if message.method() == Method::Prack {
        core.advance_negotiation(path, side, NegotiationEvent::RequestReceived { transaction: server });
    }
    core.paths[path].is_renegotiated = true;
    Ok(Some(offer))
}

/// Returns the RAck value for forwarding a PRACK: the received one, with the CSeq number that the INVITE has on the
/// other leg.
fn rack_for(core: &mut CommonState, path: usize, message: &Message) -> Option<String> {
    let rack = RAck::parse(message.get(Name::RAck)?)?;
    let invite = core.paths.get(path)?.invite;
    let number = core.tx.client(invite)?.request.as_ref()?.number();
    Some(format!("{} {number} INVITE", rack.rseq))
}

/// Forwards the response to a forwarded request.
pub(crate) fn response(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    client: u32,
    server: u32,
    message: &Message,
) {
    let code = message.code().unwrap_or(0);
    let (Some(request), 200..) = (core.open_request(server), code) else {
        return core.meet_stray(env, client, message);
    };
    if code >= 300 {
        return handle_failure(core, env, client, &request, message);
    }
    let (other, method) = (request.side.other(), request.message.method());
    if matches!(method, Method::Invite | Method::Update) {
        session_timers::refreshed(core, env, (request.path, other), message);
    }
    let asks = method == Method::Invite && !request.message.has_sdp();
    let described = if asks {
        offered(core, other, message)
    } else if method == Method::Invite || has_open_offer(core, &request) {
        answered(core, other, message)
    } else {
        Ok(None)
    };
    // The ACK has to wait if it must carry the SDP answer to a late offer.
    let late = (asks && matches!(described, Ok(Some(_)))).then_some(client);
    if message.method() == Method::Invite && late.is_none() {
        // An unacceptable offer is answered with the current SDP.
        let held = core.media.last(other).filter(|_| asks && message.has_sdp()).unwrap_or_default();
        ack::acknowledge(core, env, client, request.path, &held);
    }
    match described {
        Ok(sdp) => {
            if sdp.is_some() {
                core.note_exchange(request.path);
            }
            local::respond(core, env, &request, Some(message), sdp, late);
        }
        // An answer may not match the offer, such as audio for a fax, or lack keys. The previous session stays.
        Err(error) => {
            withdraw_offer(core, &request);
            core.refuse_description(env, server, error);
            offers::checkpoint_rejection(core);
        }
    }
}

/// Handles the failure `response` to the forwarded `request`.
fn handle_failure(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    client: u32,
    request: &IncomingRequest,
    response: &Message,
) {
    let IncomingRequest { server, side, path, ref message } = *request;
    let code = response.code().unwrap_or(0);
    if matches!(code, 405 | 415 | 501) && digits::convert(core, env, server, side, message, true) {
        return;
    }
    let is_exchange = matches!(message.method(), Method::Invite | Method::Update);
    let is_collision = code == 491 || (code == 500 && response.retry_after().is_some());
    let is_cancelled = core.tx.client(client).is_some_and(|client| client.cancelling != CancelState::No);
    let is_refresh = withdraw_offer(core, request);
    if is_exchange && is_collision {
        // The sender cannot see the other leg's exchange, so its request waits again.
        core.back_off(env.now.mono, path, side.other(), response.retry_after());
        if !is_cancelled {
            return core.defer_request(env, server, Obstacle::OtherLegBusy);
        }
        core.refuse(env, server, 487);
    } else if is_refresh && !matches!(code, 408 | 481 | 487) {
        return local::renew(core, env, request);
    } else if code != 487
        && removes_all_streams(message)
        && let Ok(answer) = at_relay::answer_offer(core, request)
    {
        // That needs no consent (RFC 3264 §8.2). Asterisk does it before it hangs up, and delays its BYE after a 488.
        return local::respond(core, env, request, None, Some(answer), None);
    } else {
        local::respond(core, env, request, Some(response), None, None);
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
    core.media.open_offer() == Some(request.side) && request.message.has_sdp()
}

/// Closes the offer of a request that has failed, if it has one. Returns whether it only refreshes the session.
fn withdraw_offer(core: &mut CommonState, request: &IncomingRequest) -> bool {
    let Some(offer) = request.message.sdp().filter(|_| has_open_offer(core, request)) else { return false };
    core.media.close_offer();
    // The relay has expected the held party's audio since the offer, and would report its absence.
    let was_holding = core.media.received(request.side).is_some_and(|sdp| sip::sdp::hold(&sdp));
    if was_holding && core.change.transfer.as_ref().is_none_or(|transfer| transfer.early.is_none()) {
        core.media.move_to(&mut core.out, core.media.ports.clone());
    }
    matches!(request.message.method(), Method::Invite | Method::Update)
        && request.message.to_tag().is_some()
        && core.media.is_no_news(request.side, &offer)
}

/// Takes the SDP answer from `message`, sent by side `from`, and returns it rewritten for the offerer. If the message
/// has no SDP, that side's previous SDP is used.
pub(crate) fn answered(
    core: &mut CommonState,
    from: MediaSide,
    message: &Message,
) -> Result<Option<Bytes>, sip::sdp::SdpError> {
    match message.sdp() {
        Some(body) => core.media.answer(&mut core.out, from, &body, true, true).map(Some),
        None => core.media.answer_as_before(&mut core.out, from),
    }
}

/// Takes the SDP offer from the response to an offerless re-INVITE, and returns it rewritten for the other side. If the
/// response has no SDP, the previous SDP of side `from` is used.
fn offered(core: &mut CommonState, from: MediaSide, message: &Message) -> Result<Option<Bytes>, sip::sdp::SdpError> {
    match message.sdp() {
        Some(body) => core.media.offer(from, &body).map(Some),
        None => Ok(core.media.offer_as_before(from)),
    }
}

/// Handles a forwarded request that got no response.
pub(crate) fn lost(core: &mut CommonState, env: &NodeContextWithTime<'_>, server: u32) {
    let Some(request) = core.open_request(server) else { return };
    if withdraw_offer(core, &request) {
        local::renew(core, env, &request);
    } else {
        core.refuse(env, server, local::relayed_status(request.message.method(), 408));
        if offers::begins_exchange(&request.message) {
            offers::checkpoint_rejection(core);
        }
    }
}

/// Handles the ACK of our 2xx to an offerless INVITE. Its SDP answer is forwarded in our own ACK to the leg that made
/// the offer.
pub(crate) fn late_answer(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    side: MediaSide,
    client: u32,
    message: &Message,
) {
    // A callee that has answered our own offer expects no SDP in the ACK, and learns the caller's choice afterwards.
    let is_settled =
        core.has_made_offer() && core.tx.client(client).is_some_and(|it| it.purpose == RequestPurpose::Setup);
    if is_settled {
        core.media.settle_own_offer();
        core.change.reinvite = Some(TransferReinvite::news(side.other(), env.now.mono));
    }
    let (other, before) = (side.other(), core.media.last(side.other()));
    let earlier_effects = core.out.len();
    let answered = answered(core, side, message);
    let other_leg = core.paths[0].leg_mut(other);
    if client == local::OWN_OFFER_TRANSACTION_ID && !other_leg.is_local() {
        // That party has had no part in this exchange, which may have begun or ended a hold.
        other_leg.is_outdated |= core.media.last(other) != before;
    }
    core.drop_updates_for_departed(other, earlier_effects);
    if let Err(sip::sdp::SdpError::NoKeys) = answered {
        // No further negotiation is possible, and unencrypted media is not allowed.
        core.events.push_back(StateMachineEvent::Hangup { reason: "no keys for encrypted media" });
    }
    let body = answered.ok().flatten().filter(|_| !is_settled).unwrap_or_default();
    core.media.close_offer();
    confirm(core, env, client, &body);
}

/// Completes the INVITE `transaction` of a leg: ours with an ACK that carries `sdp`, or that of a pickup with our 200.
pub(crate) fn confirm(core: &mut CommonState, env: &NodeContextWithTime<'_>, transaction: u32, sdp: &[u8]) {
    match core.open_request(transaction) {
        Some(pickup) => local::respond(core, env, &pickup, None, core.media.last(pickup.side), None),
        None => ack::acknowledge(core, env, transaction, 0, sdp),
    }
}

/// Forwards the CANCEL of a re-INVITE to the other leg, whose 487 is then forwarded back. One that waits ends at once.
pub(crate) fn cancel(core: &mut CommonState, env: &NodeContextWithTime<'_>, server: u32, reason: Option<&str>) {
    let purpose = RequestPurpose::Bridge { server };
    if let Some(client) = core.tx.clients.iter().find(|client| client.purpose == purpose && client.is_needed()) {
        abandoned_invite::send_cancel(core, env, client.id, reason);
    } else if core.waiting_request(server).is_some_and(|waiting| waiting.obstacle.is_some()) {
        core.refuse(env, server, 487);
        offers::checkpoint_rejection(core);
    }
}
