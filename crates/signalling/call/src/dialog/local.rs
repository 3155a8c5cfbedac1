//! In-dialog requests that concern only their own leg. A B2BUA is the endpoint of each of its dialogs, so it answers
//! them itself: the other phone's response, or lack of one, must not end the call.

use crate::capabilities::TRANSPARENT_OPTIONS;
use crate::context::Env;
use crate::core::event::Incoming;
use crate::core::transactions::Purpose;
use crate::core::{Core, Request};
use crate::dialog::session_timers::agree_session;
use crate::dialog::{ack, digits, replaces};
use crate::effect::{Effect, MediaSide, Point};
use crate::media::local_sdp;
use crate::message::topology_hiding::TopologyHiding;
use bytes::Bytes;
use sip::{Builder, Message, Method, Name};
use std::sync::Arc;

/// Answers a request locally. Returns `false` if it has to be forwarded.
pub(crate) fn answer(core: &mut Core, env: &Env<'_>, request: &Incoming) -> bool {
    let Incoming { server, side, ref message, .. } = *request;
    match (message.method(), message.has_sdp()) {
        // RFC 3261 §11.2: a check that the dialog still exists.
        (Method::Options, _) => accept(core, env, request, b"", None),
        (Method::Update, false) => refresh(core, env, request),
        (Method::Refer, _) if replaces::names_dialog(message) => core.refuse(env, server, 603),
        (Method::Info, _) => return digits::convert(core, env, server, side, message, false),
        (Method::Prack, has_offer) if core.is_prack_per_leg(core.trunk_at(MediaSide::B)) => {
            // An offer in a PRACK cannot be forwarded or rejected, so the session stays as it is (RFC 3262 §5).
            let sdp = core.media.last(side).filter(|_| has_offer).unwrap_or_default();
            accept(core, env, request, &sdp, None);
        }
        (Method::Invite, false) if message.to_tag().is_some() && core.needs_offer(side.other()) => {
            renew(core, env, request)
        }
        _ => return false,
    }
    true
}

/// Handles a session refresh, which concerns only one leg (RFC 4028 §7.4). Only a connected identity in it is forwarded
/// to the other leg.
fn refresh(core: &mut Core, env: &Env<'_>, request: &Incoming) {
    let Incoming { side, path, ref message, .. } = *request;
    accept(core, env, request, b"", None);
    let other = core.paths[path].leg(side.other());
    let names = message.get(Name::PAssertedIdentity).is_some() || message.get_other("Remote-Party-ID").is_some();
    if !names || !other.updates || other.gone {
        return;
    }
    let request = Request { path, ..Request::new(env, "UPDATE", Purpose::Refresh(side.other()), b"") };
    let hiding = TopologyHiding::new(core, env, message, side.other());
    core.request(env, side.other(), request, |builder| hiding.copy_all(builder, message));
}

/// Confirms the negotiated session to a re-INVITE or UPDATE that changes nothing for the other party. The session timer
/// and the media path belong to one leg, so the other party need not accept it.
pub(crate) fn renew(core: &mut Core, env: &Env<'_>, request: &Incoming) {
    let sdp = match request.message.sdp() {
        Some(body) => core.media.renew(&mut core.out, request.side, &body),
        None => core.media.last(request.side),
    };
    accept(core, env, request, &sdp.unwrap_or_default(), None);
}

/// Answers a request for a player or stream of ours. `offer` is its SDP as it was rewritten for that side.
pub(crate) fn answer_for_player(core: &mut Core, env: &Env<'_>, request: &Incoming, offer: Option<Bytes>) {
    let (own, method) = (request.side.other(), request.message.method());
    let (sdp, late) = match offer {
        Some(offer) => (core.media.answer_locally(&mut core.out, own, offer), None),
        // No transaction of ours waits for the answer in the ACK.
        None if method == Method::Invite => (core.media.offer(own, &local_sdp::offer()), Some(0)),
        None => return core.refuse(env, request.server, if method == Method::Info { 200 } else { 403 }),
    };
    match sdp {
        Ok(sdp) => accept(core, env, request, &sdp, late),
        Err(error) => core.refuse_description(env, request.server, error),
    }
}

/// Answers a request with a 200 of our own.
pub(crate) fn accept(core: &mut Core, env: &Env<'_>, request: &Incoming, sdp: &[u8], late: Option<u32>) {
    respond(core, env, request, (200, b""), late, |_, mut reply| {
        reply.add(Name::Accept, "application/sdp");
        Core::sign(env, &mut reply, Name::Server);
        reply.finish_with("application/sdp", sdp)
    });
}

/// Sends the final response that `finish` completes. A 2xx to an INVITE or UPDATE negotiates the leg's session timer,
/// and one to an INVITE with Replaces lets its sender in.
pub(crate) fn respond(
    core: &mut Core,
    env: &Env<'_>,
    request: &Incoming,
    (code, phrase): (u16, &[u8]),
    late: Option<u32>,
    finish: impl FnOnce(&Core, Builder) -> Bytes,
) -> Option<()> {
    let Incoming { server, side, path, ref message } = *request;
    let is_new = code < 300 && message.to_tag().is_none();
    let tag = if is_new { replaces::take_place(core, env, request)? } else { Arc::default() };
    let mut reply = core.reply_as(server, code, phrase, &tag)?;
    if is_new {
        reply.copy_ref(message, &[Name::RecordRoute]);
    }
    let refreshes = code < 300 && matches!(message.method(), Method::Invite | Method::Update);
    if refreshes || message.method() == Method::Options {
        reply.add(Name::Contact, core.contact(env, &core.paths[path].leg(side).flow, side));
        reply.add(Name::Allow, core.allow(side));
        reply.add(Name::Supported, crate::capabilities::SUPPORTED);
    }
    if refreshes {
        agree_session(env, &mut reply, core.paths[path].leg_mut(side), message, None);
        ack::accept(core, env, server, code, finish(core, reply), late);
        core.out.push_back(Effect::Checkpoint(Point::C4));
    } else {
        core.respond(env, server, code, finish(core, reply));
    }
    Some(())
}

/// Returns the status to send to a party whose forwarded request failed with `code` on the other leg. A challenge is
/// not forwarded (RFC 3261 §22), because the party has no credentials for the other side. A status that ends a dialog
/// (RFC 5057 §5.1) is replaced, because it would end this leg's dialog too. Responses about subscriptions, which are
/// end to end, keep their status.
pub(crate) const fn relayed_status(method: Method, code: u16) -> u16 {
    match code {
        401 | 407 => 403,
        _ if matches!(method, Method::Refer | Method::Subscribe | Method::Notify) => code,
        300..=399 | 404 | 408 | 410 | 416 | 480..=482 | 484 | 485 | 502 | 604 => {
            if matches!(method, Method::Invite | Method::Update) { 488 } else { 500 }
        }
        _ => code,
    }
}

/// Rejects a request that requires unsupported extensions (RFC 3261 §8.2.2.3).
pub(crate) fn refuse_extension(core: &mut Core, env: &Env<'_>, server: u32, unknown: String) {
    core.refuse_with(env, server, 420, |reply| reply.add(Name::Unsupported, unknown));
}

/// The required option tags to forward. `100rel` is excluded, because provisional responses to a re-INVITE are not
/// forwarded.
pub(crate) fn required(message: &Message) -> impl Iterator<Item = &'static str> {
    let required = |option: &&'static str| *option != "100rel" && message.lists(Name::Require, option);
    TRANSPARENT_OPTIONS.into_iter().filter(required)
}
