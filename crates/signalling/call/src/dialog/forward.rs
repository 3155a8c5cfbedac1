//! Forwards in-dialog requests from leg to leg, with a separate transaction on each. Requests that concern only one leg
//! are answered locally ([`crate::dialog::local`]).
//!
//! An offer is forwarded only if no other offer is open. After a 491, the back-off of RFC 3261 §14.1 is left to the
//! user agent.

use crate::capabilities;
use crate::context::NodeContextWithTime;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::leg::Leg;
use crate::core::party::ConnectedIdentity;
use crate::core::pending::TransferReinvite;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::dialog::glare::{glare, refuse_glare};
use crate::dialog::{abandoned_invite, ack, digits, local, replaces, session_timers};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::identity::asserted::asserted;
use crate::message::body;
use crate::message::topology_hiding::TopologyHiding;
use bytes::Bytes;
use sip::header::RAck;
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
    let refreshes = matches!(method, Method::Invite | Method::Update);
    if refreshes && let Some(code) = glare(core, side, path, message) {
        return refuse_glare(core, env, server, code);
    }
    if refreshes && session_timers::refuse_too_short(core, env, server, message) {
        return;
    }
    if method == Method::Invite {
        core.refuse(env, server, 100);
    }
    if local::answer(core, env, incoming) {
        return;
    }
    let Some(forwards) = message.max_forwards().unwrap_or(env.settings.max_forwards).checked_sub(1) else {
        return core.refuse(env, server, 483);
    };
    if message.to_tag().is_none() && !replaces::pair(core, env, incoming) {
        return core.refuse(env, server, 488);
    }
    if method == Method::Invite && !message.has_sdp() && core.needs_offer(side.other()) {
        return local::offer_for_peer(core, env, incoming);
    }
    let Ok(sdp) = describe(core, side, message).map_err(|error| core.refuse_description(env, server, error)) else {
        return;
    };
    if core.paths[path].leg(side.other()).is_local() {
        return local::answer_for_player(core, env, incoming, sdp);
    }
    let (content_type, body) = body::dress(message, sdp.as_deref());
    // RFC 3311 §5.1: a peer that does not allow UPDATE gets the offer in a re-INVITE, once its dialog is confirmed.
    let callee = core.paths[path].leg(side.other());
    let as_invite = method == Method::Update && !callee.updates && !callee.dialog.is_early();
    let rack = (method == Method::Prack).then(|| rack_for(core, path, message)).flatten();
    let token = if as_invite { Method::Invite.token() } else { message.method_text() };
    let request = OutgoingDialogRequest::new(env, token, RequestPurpose::Bridge { server }, &body);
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

/// Rewrites the SDP in a request from `side` for the other leg. Returns `None` if the request has no SDP.
fn describe(core: &mut CommonState, side: MediaSide, message: &Message) -> Result<Option<Bytes>, sip::sdp::SdpError> {
    let Some(body) = message.sdp() else { return Ok(None) };
    // The PRACK of a reliable offer carries its answer (RFC 3262 §5). Any other SDP is an offer.
    if message.method() == Method::Prack && core.media.open_offer() == Some(side.other()) {
        return core.media.answer(&mut core.out, side, &body, true, true).map(Some);
    }
    core.media.offer(side, &body).map(Some)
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
    let Some(request) = pending(core, server).filter(|_| code >= 200) else {
        return core.meet_stray(env, client, message);
    };
    if code >= 300 {
        let is_converted =
            matches!(code, 405 | 415 | 501) && digits::convert(core, env, server, request.side, &request.message, true);
        if withdraw_offer(core, &request) && !matches!(code, 408 | 481 | 487) {
            local::renew(core, env, &request);
        } else if !is_converted {
            local::respond(core, env, &request, Some(message), None, None);
        }
        return;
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
        Ok(sdp) => local::respond(core, env, &request, Some(message), sdp, late),
        // An answer may not match the offer, such as audio for a fax, or lack keys. The previous session stays.
        Err(error) => {
            withdraw_offer(core, &request);
            core.refuse_description(env, server, error);
        }
    }
}

fn has_open_offer(core: &CommonState, request: &IncomingRequest) -> bool {
    core.media.open_offer() == Some(request.side) && request.message.has_sdp()
}

/// Closes the offer of a request that has failed, if it has one. Returns whether it only refreshes the session.
fn withdraw_offer(core: &mut CommonState, request: &IncomingRequest) -> bool {
    let Some(offer) = request.message.sdp().filter(|_| has_open_offer(core, request)) else { return false };
    core.media.close_offer();
    // The offer has used up an SDP version.
    core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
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

/// The request of transaction `server`, unless it has been answered or its dialog is gone.
pub(crate) fn pending(core: &mut CommonState, server: u32) -> Option<IncomingRequest> {
    let (side, message) = core.tx.server(server).and_then(|server| Some((server.side, server.request.clone()?)))?;
    // An INVITE with Replaces has no tag, and is for the first pair of legs.
    let is_its = |leg: &Leg| message.to_tag().is_none_or(|tag| leg.dialog.local_tag() == tag);
    Some(IncomingRequest { server, side, path: core.paths.iter().position(|path| is_its(path.leg(side)))?, message })
}

/// Handles a forwarded request that got no response.
pub(crate) fn lost(core: &mut CommonState, env: &NodeContextWithTime<'_>, server: u32) {
    let Some(request) = pending(core, server) else { return };
    if withdraw_offer(core, &request) {
        local::renew(core, env, &request);
    } else {
        core.refuse(env, server, local::relayed_status(request.message.method(), 408));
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
    let answered = answered(core, side, message);
    if client == local::OWN_OFFER_TRANSACTION_ID && core.needs_offer(other) && core.media.last(other) != before {
        // That party has had no part in this exchange, which may have begun or ended a hold.
        core.change.reinvite =
            core.change.reinvite.filter(|it| it.side == other).or(Some(TransferReinvite::news(other, env.now.mono)));
    }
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
    match pending(core, transaction) {
        Some(pickup) => local::respond(core, env, &pickup, None, core.media.last(pickup.side), None),
        None => ack::acknowledge(core, env, transaction, 0, sdp),
    }
}

/// Forwards the CANCEL of a re-INVITE to the other leg, whose 487 is then forwarded back.
pub(crate) fn cancel(core: &mut CommonState, env: &NodeContextWithTime<'_>, server: u32, reason: Option<&str>) {
    let client = core
        .tx
        .clients
        .iter()
        .find(|client| client.purpose == RequestPurpose::Bridge { server })
        .map(|client| client.id);
    if let Some(client) = client {
        abandoned_invite::send_cancel(core, env, client, reason);
    }
}
