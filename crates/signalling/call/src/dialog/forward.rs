//! Forwards in-dialog requests from leg to leg, with a separate transaction on each. Requests that concern only one leg
//! are answered locally ([`crate::dialog::local`]).
//!
//! An offer is forwarded only if no other offer is open. After a 491, the back-off of RFC 3261 §14.1 is left to the
//! user agent.

use crate::capabilities;
use crate::context::Env;
use crate::core::event::{About, Event};
use crate::core::pending::TransferReinvite;
use crate::core::transactions::{Cancelling, Client, Purpose};
use crate::core::{Core, Request};
use crate::dialog::ack::{self, await_ack};
use crate::dialog::glare::{glare, refuse_glare};
use crate::dialog::session_timers::{self, agree_session, session_of};
use crate::dialog::{abandoned_invite, digits, local, replaces};
use crate::effect::{Effect, MediaSide, Point};
use crate::message::body;
use crate::message::topology_hiding::TopologyHiding;
use bytes::Bytes;
use sip::header::RAck;
use sip::{Builder, Message, Method, Name};
use std::sync::Arc;

/// Forwards an in-dialog request to the opposite leg.
pub(crate) fn request(
    core: &mut Core,
    env: &Env<'_>,
    server: u32,
    side: MediaSide,
    path: usize,
    message: &Arc<Message>,
) {
    request_with(core, env, server, side, path, message, None);
}

/// Forwards an in-dialog request to the opposite leg like [`request`]. If `refer_to` is given, it replaces the Refer-To
/// of a REFER.
pub(crate) fn request_with(
    core: &mut Core,
    env: &Env<'_>,
    server: u32,
    side: MediaSide,
    path: usize,
    message: &Arc<Message>,
    refer_to: Option<String>,
) {
    let method = message.method();
    if let Some(unknown) = capabilities::unsupported(message) {
        return local::refuse_extension(core, env, server, unknown);
    }
    let refreshes = matches!(method, Method::Invite | Method::Update);
    if refreshes && let Some(code) = glare(core, side, path, message) {
        return refuse_glare(core, env, server, code);
    }
    if refreshes && is_too_short(core, env, server, message) {
        return;
    }
    if method == Method::Invite
        && let Some(reply) = core.reply(server, 100, "")
    {
        core.respond(env, server, 100, reply.finish());
    }
    if local::answer(core, env, server, side, path, message) {
        return;
    }
    if method == Method::Invite && message.to_tag().is_some() && !message.has_sdp() && core.needs_offer(side.other()) {
        return renew(core, env, server, path, message);
    }
    let Some(forwards) = message.max_forwards().unwrap_or(env.settings.max_forwards).checked_sub(1) else {
        return core.refuse(env, server, 483);
    };
    let Ok(sdp) = prepare(core, env, server, side, message) else { return };
    let (content_type, body) = body::dress(message, sdp.as_deref());
    // RFC 3311 §5.1: a peer that does not allow UPDATE gets the offer in a re-INVITE, once its dialog is confirmed.
    let callee = core.paths[path].leg(side.other());
    let as_invite = method == Method::Update && !callee.updates && !callee.dialog.is_early();
    let rack = (method == Method::Prack).then(|| rack_for(core, path, message)).flatten();
    let token = if as_invite { Method::Invite.token() } else { message.method_text() };
    let request = Request::new(env, token, Purpose::Bridge { server }, &body);
    let hiding = TopologyHiding::new(core, env, message, side.other()).with_refer_to(refer_to);
    core.request(env, side.other(), Request { path, max_forwards: forwards, content_type, ..request }, |builder| {
        hiding.copy_all(builder, message);
        for option in local::required(message) {
            builder.add(Name::Require, option);
        }
        if let Some(rack) = rack {
            builder.add(Name::RAck, rack);
        }
    });
}

/// Prepares the media for forwarding a request and returns its SDP, or rejects the request.
fn prepare(
    core: &mut Core,
    env: &Env<'_>,
    server: u32,
    side: MediaSide,
    message: &Message,
) -> Result<Option<Bytes>, ()> {
    let is_replacing = message.to_tag().is_none();
    if is_replacing && !replaces::pair(core, env, server, side, message) {
        core.refuse(env, server, 488);
    } else {
        match describe(core, side, message) {
            Ok(sdp) => return Ok(sdp),
            Err(error) => core.refuse_description(env, server, error),
        }
    }
    if is_replacing {
        replaces::finish(core, side);
    }
    Err(())
}

/// Rewrites the SDP in a request from `side` for the other leg. Returns `None` if the request has no SDP.
fn describe(core: &mut Core, side: MediaSide, message: &Message) -> Result<Option<Bytes>, sip::sdp::Error> {
    let Some(body) = message.sdp() else { return Ok(None) };
    // The PRACK of a reliable offer carries its answer (RFC 3262 §5). Any other SDP is an offer.
    if message.method() == Method::Prack && core.media.open_offer() == Some(side.other()) {
        return core.media.answer(&mut core.out, side, &body, true, true).map(Some);
    }
    let codecs = core.codecs_to[side.other().index()].clone();
    core.media.offer(side, &body, &codecs).map(Some)
}

/// Returns whether the request's session interval is below our minimum, and if so rejects the request with 422 (RFC
/// 4028 §9).
fn is_too_short(core: &mut Core, env: &Env<'_>, server: u32, message: &Message) -> bool {
    let policy = sip::session_timer::Policy { seconds: env.settings.min_se, min_seconds: env.settings.min_se };
    if message.session_expires().is_none() || policy.answer(env.now.mono, message).is_ok() {
        return false;
    }
    if let Some(mut reply) = core.reply(server, 422, "") {
        reply.add(Name::MinSe, env.settings.min_se);
        core.respond(env, server, 422, reply.finish());
    }
    true
}

/// Returns the RAck value for forwarding a PRACK: the received one, with the CSeq number that the INVITE has on the
/// other leg.
fn rack_for(core: &mut Core, path: usize, message: &Message) -> Option<String> {
    let rack = RAck::parse(message.get(Name::RAck)?)?;
    let invite = core.paths.get(path)?.invite;
    let number = core.tx.client(invite)?.request.as_ref()?.number();
    Some(format!("{} {number} INVITE", rack.rseq))
}

/// Forwards the response to a forwarded request.
pub(crate) fn response(core: &mut Core, env: &Env<'_>, about: About, server: u32, message: &Message) {
    let code = message.code().unwrap_or(0);
    if code < 200 {
        if core.tx.client(about.client).is_some_and(|client| client.cancelling == Cancelling::Wanted) {
            abandoned_invite::send_cancel(core, env, about.client, None);
        }
        return;
    }
    let Some((side, method, request)) = core.tx.server(server).map(|s| (s.side, s.method, s.request.clone())) else {
        return decline_stray(core, env, about, message);
    };
    let Some(request) = request else { return decline_stray(core, env, about, message) };
    let Some(path) = path_at(core, &request) else { return };
    let other = side.other();
    let offers = core.media.open_offer() == Some(side) && request.has_sdp();
    if matches!(code, 405 | 415 | 501) && digits::convert(core, env, server, side, &request, true) {
        return;
    }
    if code >= 300 {
        let refreshes = offers && !matches!(code, 408 | 481 | 487) && is_refresh(core, side, &request);
        if offers {
            core.media.close_offer();
            // The rejected offer has used up an SDP version.
            core.out.push_back(Effect::Checkpoint(Point::C4));
        }
        if refreshes {
            return renew(core, env, server, path, &request);
        }
        return pass(core, env, server, code, message, None, |_, _| {});
    }
    if matches!(method, Method::Invite | Method::Update) {
        session_timers::refreshed_at(core, env, (path, other), message);
    }
    if method == Method::Invite {
        return accepted(core, env, about, server, path, &request, message);
    }
    if core.tx.client(about.client).is_some_and(|client| client.method == Method::Invite) {
        ack::acknowledge(core, env, about.client, path, "", b"");
    }
    let described = if offers { answered(core, other, message) } else { Ok(None) };
    let sdp = match described {
        Ok(sdp) => sdp,
        Err(error) => return refuse_answer(core, env, server, error),
    };
    let running = core.paths[path].leg(side).session(&request, env.settings.min_se);
    let srtp_policies = session_of(env, running, &request);
    pass(core, env, server, code, message, sdp, |core, reply| {
        if method == Method::Update {
            agree_session(env, reply, &mut core.paths[path], side, srtp_policies.as_ref());
        }
    });
    if method == Method::Update {
        core.out.push_back(Effect::Checkpoint(Point::C4));
    }
}

/// Whether the other leg reports that it no longer knows the session (481). The call is then over, regardless of the
/// response that is forwarded.
pub(crate) fn is_gone(core: &mut Core, about: About, message: &Message) -> bool {
    let asks = |client: &mut Client| matches!(client.method, Method::Invite | Method::Update);
    message.code() == Some(481) && core.tx.client(about.client).is_some_and(asks)
}

/// Takes the SDP answer from `message`, sent by side `from`, and returns it rewritten for the offerer. If the message
/// has no SDP, that side's previous SDP is used.
fn answered(core: &mut Core, from: MediaSide, message: &Message) -> Result<Option<Bytes>, sip::sdp::Error> {
    match message.sdp() {
        Some(body) => core.media.answer(&mut core.out, from, &body, true, true).map(Some),
        None => core.media.answer_as_before(&mut core.out, from),
    }
}

/// Takes the SDP offer from the response to an offerless re-INVITE, and returns it rewritten for the other side. If the
/// response has no SDP, the previous SDP of side `from` is used.
fn offered(core: &mut Core, from: MediaSide, message: &Message) -> Result<Option<Bytes>, sip::sdp::Error> {
    let codecs = core.codecs_to[from.other().index()].clone();
    match message.sdp() {
        Some(body) => core.media.offer(from, &body, &codecs).map(Some),
        None => Ok(core.media.offer_as_before(from, &codecs)),
    }
}

/// Rejects an answer that does not match the offer (such as audio for a fax offer) or lacks keys. The offerer keeps its
/// previous session.
fn refuse_answer(core: &mut Core, env: &Env<'_>, server: u32, error: sip::sdp::Error) {
    core.media.close_offer();
    core.out.push_back(Effect::Checkpoint(Point::C4));
    core.refuse_description(env, server, error);
}

/// Handles the 2xx to a forwarded re-INVITE. Sends the ACK at once, unless it has to carry the SDP answer to a late
/// offer.
fn accepted(
    core: &mut Core,
    env: &Env<'_>,
    about: About,
    server: u32,
    path: usize,
    request: &Message,
    message: &Message,
) {
    let Some(side) = core.tx.server(server).map(|server| server.side) else { return };
    let other = side.other();
    let asks = !request.has_sdp();
    let described = if asks { offered(core, other, message) } else { answered(core, other, message) };
    let late = asks && matches!(described, Ok(Some(_)));
    if !late {
        // An unacceptable offer is answered with the current SDP.
        let held = core.media.last(other).filter(|_| asks && message.has_sdp()).unwrap_or_default();
        ack::acknowledge(core, env, about.client, path, "application/sdp", &held);
    }
    let sdp = match described {
        Ok(sdp) => sdp,
        Err(error) => return refuse_answer(core, env, server, error),
    };
    let code = message.code().unwrap_or(200);
    let Some(mut reply) = accept(core, env, server, path, request, (code, message.reason_phrase())) else { return };
    core.pass_headers(env, &mut reply, message, side);
    let bytes = body::finish(reply, message, sdp.as_ref());
    let cseq = request.cseq().map_or(0, |cseq| cseq.number);
    await_ack(core, env, server, code, bytes, cseq, side, late.then_some(about.client));
    core.out.push_back(Effect::Checkpoint(Point::C4));
}

/// Starts building a 2xx to a re-INVITE, an UPDATE or an INVITE with Replaces, including the leg's session timer.
fn accept(
    core: &mut Core,
    env: &Env<'_>,
    server: u32,
    path: usize,
    request: &Message,
    (code, phrase): (u16, &[u8]),
) -> Option<Builder> {
    let side = core.tx.server(server)?.side;
    let tag = match request.to_tag() {
        Some(_) => Arc::default(),
        None => replaces::take_place(core, env, server, side, request)?,
    };
    let mut reply = core.reply_as(server, code, phrase, &tag)?;
    if !tag.is_empty() {
        reply.copy_ref(request, &[Name::RecordRoute]);
    }
    let flow = core.paths[path].leg(side).flow;
    reply.add(Name::Contact, core.contact(env, &flow, side));
    reply.add(Name::Allow, core.allow(side));
    reply.add(Name::Supported, crate::capabilities::SUPPORTED);
    let running = core.paths[path].leg(side).session(request, env.settings.min_se);
    let srtp_policies = session_of(env, running, request);
    agree_session(env, &mut reply, &mut core.paths[path], side, srtp_policies.as_ref());
    Some(reply)
}

/// Whether a request's offer contains no change that affects the other party.
fn is_refresh(core: &Core, side: MediaSide, request: &Message) -> bool {
    matches!(request.method(), Method::Invite | Method::Update)
        && request.to_tag().is_some()
        && request.sdp().is_some_and(|body| core.media.is_no_news(side, &body))
}

/// Answers a re-INVITE or UPDATE with 200 locally, after the other party failed to accept its unchanged offer. The
/// session timer and the media path belong to one leg, so we can confirm both, and the negotiated session stays valid.
pub(crate) fn renew(core: &mut Core, env: &Env<'_>, server: u32, path: usize, request: &Message) {
    let Some(side) = core.tx.server(server).map(|server| server.side) else { return };
    let sdp = match request.sdp() {
        Some(body) => core.media.renew(&mut core.out, side, &body),
        None => core.media.last(side),
    };
    let sdp = sdp.unwrap_or_default();
    let Some(reply) = accept(core, env, server, path, request, (200, b"")) else { return };
    let bytes = reply.finish_with("application/sdp", &sdp);
    if request.method() == Method::Invite {
        let cseq = request.cseq().map_or(0, |cseq| cseq.number);
        await_ack(core, env, server, 200, bytes, cseq, side, None);
    } else {
        core.respond(env, server, 200, bytes);
    }
    core.out.push_back(Effect::Checkpoint(Point::C4));
}

/// The index of the pair of legs (path) that a request belongs to. For an INVITE with Replaces, the call has only one.
fn path_at(core: &Core, request: &Message) -> Option<usize> {
    let Some(tag) = request.to_tag() else { return Some(0) };
    core.paths.iter().position(|path| path.legs.iter().any(|leg| leg.dialog.local_tag() == tag))
}

/// Discards a response that is no longer needed. A 2xx to an INVITE still gets its ACK.
fn decline_stray(core: &mut Core, env: &Env<'_>, about: About, message: &Message) {
    let is_invite = core.tx.client(about.client).is_some_and(|client| client.method == Method::Invite);
    if is_invite && message.code().is_some_and(|code| (200..300).contains(&code)) && !core.paths.is_empty() {
        ack::acknowledge(core, env, about.client, 0, "", b"");
    }
}

/// Forwards a response with its end-to-end headers and body.
fn pass(
    core: &mut Core,
    env: &Env<'_>,
    server: u32,
    code: u16,
    message: &Message,
    sdp: Option<Bytes>,
    fill: impl FnOnce(&mut Core, &mut Builder),
) {
    let code = local::relayed_status(message.method(), code);
    let phrase = if message.code() == Some(code) { message.reason_phrase() } else { b"" };
    let Some(mut reply) = core.reply_as(server, code, phrase, "") else { return };
    if code < 300
        && let Some(request) = core.tx.server(server).filter(|server| server.method == Method::Update)
    {
        let (to, side) = (request.to, request.side);
        reply.add(Name::Contact, core.contact(env, &to, side));
    }
    fill(core, &mut reply);
    if let Some(side) = core.tx.server(server).map(|server| server.side) {
        core.pass_headers(env, &mut reply, message, side);
    }
    match code {
        420 => reply.copy_ref(message, &[Name::Unsupported]),
        422 => reply.copy_ref(message, &[Name::MinSe]),
        _ => {}
    }
    let bytes = body::finish(reply, message, sdp.as_ref());
    core.respond(env, server, code, bytes);
}

/// Handles a forwarded request that got no response.
pub(crate) fn lost(core: &mut Core, env: &Env<'_>, server: u32) {
    let Some((side, request)) = core.tx.server(server).and_then(|s| Some((s.side, s.request.clone()?))) else { return };
    let offers = core.media.open_offer() == Some(side) && request.has_sdp();
    let refreshes = offers && is_refresh(core, side, &request);
    if offers {
        core.media.close_offer();
        core.out.push_back(Effect::Checkpoint(Point::C4));
    }
    match path_at(core, &request).filter(|_| refreshes) {
        Some(path) => renew(core, env, server, path, &request),
        None => core.refuse(env, server, local::relayed_status(request.method(), 408)),
    }
}

/// Handles the ACK of our 2xx to an offerless INVITE. Its SDP answer is forwarded in our own ACK to the leg that made
/// the offer.
pub(crate) fn late_answer(core: &mut Core, env: &Env<'_>, side: MediaSide, client: u32, message: &Message) {
    // A callee that has answered our own offer expects no SDP in the ACK, and learns the caller's choice afterwards.
    let is_settled = core.has_made_offer() && core.tx.client(client).is_some_and(|it| it.purpose == Purpose::Setup);
    if is_settled {
        core.media.settle_own_offer();
        core.reinvite = Some(TransferReinvite::news(side.other(), env.now.mono));
    }
    let answered = answered(core, side, message);
    if let Err(sip::sdp::Error::NoKeys) = answered {
        // No further negotiation is possible, and unencrypted media is not allowed.
        core.events.push_back(Event::Hangup { reason: "no keys for encrypted media" });
    }
    let body = answered.ok().flatten().filter(|_| !is_settled).unwrap_or_default();
    core.media.close_offer();
    ack::acknowledge(core, env, client, 0, "application/sdp", &body);
}

/// Forwards the CANCEL of a re-INVITE to the other leg, whose 487 is then forwarded back.
pub(crate) fn cancel(core: &mut Core, env: &Env<'_>, server: u32, reason: Option<&str>) {
    let client =
        core.tx.clients.iter().find(|client| client.purpose == Purpose::Bridge { server }).map(|client| client.id);
    if let Some(client) = client {
        abandoned_invite::send_cancel(core, env, client, reason);
    }
}
