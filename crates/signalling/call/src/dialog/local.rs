//! In-dialog requests that concern only their own leg. A B2BUA is the endpoint of each of its dialogs, so it answers
//! them itself: the other phone's response, or lack of one, must not end the call.

use crate::capabilities::TRANSPARENT_OPTIONS;
use crate::context::Env;
use crate::core::transactions::Purpose;
use crate::core::{Core, Request};
use crate::dialog::session_timers::{agree_session, session_of};
use crate::dialog::{digits, replaces};
use crate::effect::{Effect, MediaSide, Point};
use crate::message::topology_hiding::TopologyHiding;
use sip::{Message, Method, Name};

/// Answers a request locally. Returns `false` if it has to be forwarded.
pub(crate) fn answer(
    core: &mut Core,
    env: &Env<'_>,
    server: u32,
    side: MediaSide,
    path: usize,
    message: &Message,
) -> bool {
    match message.method() {
        // RFC 3261 §11.2: a check that the dialog still exists.
        Method::Options => {
            accept(core, env, server, path, None);
            true
        }
        Method::Update if !message.has_sdp() => {
            refresh(core, env, server, side, path, message);
            true
        }
        Method::Refer if replaces::names_dialog(message) => {
            core.refuse(env, server, 603);
            true
        }
        Method::Info => digits::convert(core, env, server, side, message, false),
        Method::Prack if core.is_prack_per_leg(core.trunk_at(MediaSide::B)) => {
            // An offer in a PRACK cannot be forwarded or rejected, so the session stays as it is (RFC 3262 §5).
            let sdp = core.media.last(side).filter(|_| message.has_sdp()).unwrap_or_default();
            if let Some(reply) = core.reply(server, 200, "") {
                core.respond(env, server, 200, reply.finish_with("application/sdp", &sdp));
            }
            true
        }
        Method::Invite
        | Method::Ack
        | Method::Bye
        | Method::Cancel
        | Method::Register
        | Method::Prack
        | Method::Update
        | Method::Message
        | Method::Refer
        | Method::Subscribe
        | Method::Notify
        | Method::Publish
        | Method::Other => false,
    }
}

/// Handles a session refresh, which concerns only one leg (RFC 4028 §7.4). Only a connected identity in it is forwarded
/// to the other leg.
fn refresh(core: &mut Core, env: &Env<'_>, server: u32, side: MediaSide, path: usize, message: &Message) {
    accept(core, env, server, path, Some((side, message)));
    core.out.push_back(Effect::Checkpoint(Point::C4));
    let other = core.paths[path].leg(side.other());
    let names = message.get(Name::PAssertedIdentity).is_some() || message.get_other("Remote-Party-ID").is_some();
    if !names || !other.updates || other.gone {
        return;
    }
    let request = Request { path, ..Request::new(env, "UPDATE", Purpose::Refresh(side.other()), b"") };
    let hiding = TopologyHiding::new(core, env, message, side.other());
    core.request(env, side.other(), request, |builder| hiding.copy_all(builder, message));
}

/// Answers a request locally with 200. If it is a session refresh (`refreshed`), the response also negotiates the
/// session timer.
fn accept(core: &mut Core, env: &Env<'_>, server: u32, path: usize, refreshed: Option<(MediaSide, &Message)>) {
    let Some((to, side)) = core.tx.server(server).map(|server| (server.to, server.side)) else { return };
    let Some(mut reply) = core.reply(server, 200, "") else { return };
    reply.add(Name::Contact, core.contact(env, &to, side));
    reply.add(Name::Allow, core.allow(side));
    reply.add(Name::Accept, "application/sdp");
    reply.add(Name::Supported, crate::capabilities::SUPPORTED);
    if let Some((side, message)) = refreshed {
        let running = core.paths[path].leg(side).session(message, env.settings.min_se);
        let agreed = session_of(env, running, message);
        agree_session(env, &mut reply, &mut core.paths[path], side, agreed.as_ref());
    }
    Core::sign(env, &mut reply, Name::Server);
    core.respond(env, server, 200, reply.finish());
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
    let Some(mut reply) = core.reply(server, 420, "") else { return };
    reply.add(Name::Unsupported, unknown);
    core.respond(env, server, 420, reply.finish());
}

/// The required option tags to forward. `100rel` is excluded, because provisional responses to a re-INVITE are not
/// forwarded.
pub(crate) fn required(message: &Message) -> impl Iterator<Item = &'static str> {
    let required = |option: &&'static str| *option != "100rel" && message.lists(Name::Require, option);
    TRANSPARENT_OPTIONS.into_iter().filter(required)
}
