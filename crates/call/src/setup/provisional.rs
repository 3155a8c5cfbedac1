//! Forwards the callee's provisional responses to the caller.
//!
//! Reliability (RFC 3262) works end to end. Each early dialog of the callee has its own towards the caller, so RSeq is
//! unchanged, the callee's retransmissions drive ours, and PRACK goes back through [`crate::dialog::forward`].

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::effect::{Effect, MediaSide, Point};
use crate::message::body;
use crate::setup::{early_media, fork};
use bytes::Bytes;
use sip::{Message, Name};

/// Forwards the callee's provisional response (18x) to the caller.
pub(crate) fn relay(core: &mut Core, env: &Env<'_>, attempt: &Try, message: &Message) {
    let code = message.code().unwrap_or(180);
    let path = fork::path_of(core, env, attempt, message);
    let Some(caller) = &core.caller else { return };
    let (server, flow) = (caller.server, caller.flow);
    let understands = caller.options.contains(&"100rel");
    let primary = caller.tag.clone();
    let reliable =
        understands && path.is_some() && message.lists(Name::Require, "100rel") && message.get(Name::RSeq).is_some();
    let sdp = describe(core, message, reliable);
    if let Some(path) = path {
        if sdp.is_none() && !reliable && fork::is_covered(core, path) {
            return;
        }
        core.paths[path].is_told = true;
        if sdp.is_some() {
            core.paths[path].early = message.sdp();
        }
    }
    let tag = path.map_or(&*primary, |path| core.paths[path].leg(MediaSide::A).dialog.local_tag());
    let tag: Box<str> = tag.into();
    let Some(mut reply) = core.reply_as(server, code, message.reason_phrase(), &tag) else { return };
    if let Some(invite) = &core.invite {
        reply.copy_ref(invite, &[Name::RecordRoute]);
    }
    reply.add(Name::Contact, core.contact(env, &flow, MediaSide::A));
    reply.add(Name::Allow, crate::capabilities::ALLOW);
    if reliable {
        reply.add(Name::Require, "100rel");
        reply.copy_ref(message, &[Name::RSeq]);
    }
    core.pass_headers(env, &mut reply, message, MediaSide::A);
    Core::sign(env, &mut reply, Name::Server);
    let bytes = body::finish(reply, message, sdp.as_ref());
    if path.is_some() || sdp.is_some() {
        core.out.push_back(Effect::Checkpoint(Point::C1));
    }
    core.respond(env, server, code, bytes);
    if code == 180 {
        early_media::ring(core, env);
    }
}

/// Rewrites the callee's SDP for the caller.
fn describe(core: &mut Core, message: &Message, reliable: bool) -> Option<Bytes> {
    let body = message.sdp()?;
    let caller_offered = core.invite.as_ref().is_some_and(|invite| invite.has_sdp());
    if caller_offered {
        return core.media.answer(&mut core.out, MediaSide::B, &body, reliable, false).ok();
    }
    // Only a reliable response may carry an offer (RFC 3262 §5).
    let codecs = core.codecs_to[MediaSide::A.index()].clone();
    reliable.then(|| core.media.offer(MediaSide::B, &body, &codecs).ok()).flatten()
}
