//! Final responses to the caller's INVITE.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::encryption::MediaMismatch;
use crate::dialog::ack;
use crate::dialog::session_timers::agree_session;
use crate::effect::MediaSide;
use crate::message::body;
use crate::setup::blocking;
use bytes::Bytes;
use sip::{Message, MessageBuilder, Name};
use std::sync::Arc;

/// Adds a `Reason: Q.850;cause=…` header (RFC 3326).
pub(crate) fn add_cause(builder: &mut MessageBuilder, q850: u16) {
    if q850 > 0 {
        builder.add(Name::Reason, format_args!("Q.850;cause={q850}"));
    }
}

/// Rejects the caller's INVITE with a response of our own, with status `code` and Q.850 cause `q850`.
pub(crate) fn refuse(core: &mut CommonState, env: &NodeContextWithTime<'_>, code: u16, q850: u16) {
    refuse_as(core, env, code, b"", q850);
}

/// Like [`refuse`], with a reason `phrase`. An empty one selects the default.
pub(crate) fn refuse_as(core: &mut CommonState, env: &NodeContextWithTime<'_>, code: u16, phrase: &[u8], q850: u16) {
    let Some(server) = core.caller.as_ref().map(|caller| caller.server) else { return };
    let blocked = blocking::reason(core, env, code);
    let phrase = if blocked.is_some() { crate::capabilities::NETWORK_BLOCKED_PHRASE } else { phrase };
    let Some(mut reply) = core.reply_as(server, code, phrase, "") else { return };
    match blocked {
        Some(reason) => reply.add(Name::Reason, reason),
        None => add_cause(&mut reply, q850),
    }
    warn(core, env, &mut reply, code);
    CommonState::sign(env, &mut reply, Name::Server);
    core.respond(env, server, code, reply.finish());
}

/// Adds a Warning header if the call is rejected for incompatible media or unparsable SDP.
fn warn(core: &CommonState, env: &NodeContextWithTime<'_>, reply: &mut MessageBuilder, code: u16) {
    let explains =
        |unfit: &MediaMismatch| code == 488 || matches!(unfit, MediaMismatch::BadSdp(error) if error.status() == code);
    if let (Some(caller), Some(unfit)) = (&core.caller, core.setup.unfit.filter(explains)) {
        unfit.warn(env, reply, &caller.flow);
    }
}

/// Forwards the callee's failure response to the caller. If `code` differs from its status, a response of our own is
/// sent instead.
pub(crate) fn pass_failure(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    message: &Message,
    code: u16,
    q850: u16,
) {
    if message.code() != Some(code) {
        return refuse(core, env, code, q850);
    }
    let Some((server, tag)) = core.caller.as_ref().map(|caller| (caller.server, caller.tag.clone())) else { return };
    let Some(mut reply) = core.reply_as(server, code, message.reason_phrase(), &tag) else { return };
    if message.get(Name::Reason).is_none() {
        add_cause(&mut reply, q850);
    }
    warn(core, env, &mut reply, code);
    if (300..400).contains(&code) {
        reply.copy_ref(message, &[Name::Contact]);
    }
    CommonState::sign(env, &mut reply, Name::Server);
    core.respond(env, server, code, core.finish_response(env, reply, MediaSide::A, Some(message), None));
}

/// Sends the 200 to the caller and waits for its ACK. With a late offer, `late` is the INVITE on leg B whose own ACK
/// must wait for the caller's.
pub(crate) fn answer(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    message: Option<&Message>,
    sdp: Option<Bytes>,
    late: Option<u32>,
) {
    let Some(invite) = core.setup.invite.clone() else { return };
    let Some(tag) = core.paths.first().map(|path| Box::<str>::from(path.leg(MediaSide::A).dialog.local_tag())) else {
        return;
    };
    let (code, phrase) = message.map_or((200, &b""[..]), |it| (it.code().unwrap_or(200), it.reason_phrase()));
    let Some((server, mut reply)) = core.reply_to_caller(env, (code, phrase), &tag) else { return };
    reply.add(Name::Supported, crate::capabilities::SUPPORTED_HEADER_VALUE);
    let own = core.caller.as_ref().and_then(|caller| caller.session);
    agree_session(env, &mut reply, core.paths[0].leg_mut(MediaSide::A), &invite, own);
    let bytes = core.finish_response(env, reply, MediaSide::A, message, sdp);
    core.paths[0].leg_mut(MediaSide::A).dialog.confirm_as_uas();
    ack::accept(core, env, server, code, bytes, late);
    core.forget_invite();
}

/// After a takeover, resends the 2xx that the call's previous node sent to `side`, changing only the Contact and SDP.
pub(crate) fn answer_again(core: &mut CommonState, env: &NodeContextWithTime<'_>, side: MediaSide, former: &Message) {
    let (code, flow) = (former.code().unwrap_or(200), core.paths[0].leg(side).flow);
    let sdp = former.sdp().and_then(|_| core.media.repeat(side, false));
    let server = core.serve(env, side, &flow, &Arc::new(former.clone()));
    let bytes = with_contact(former, &core.contact(env, &flow, side), sdp.as_ref());
    ack::accept(core, env, server, code, bytes, None);
}

/// A copy of a 2xx with another Contact and SDP.
pub(crate) fn with_contact(former: &Message, contact: &str, sdp: Option<&Bytes>) -> Bytes {
    let mut reply = MessageBuilder::status_as(former.code().unwrap_or(200), former.reason_phrase());
    let ours = [Name::Contact, Name::ContentType, Name::ContentLength];
    for field in former.fields().iter().filter(|field| !ours.contains(&field.name)) {
        reply.field_ref(former, field);
    }
    reply.add(Name::Contact, contact);
    body::finish(reply, former, sdp)
}
