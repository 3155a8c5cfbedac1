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
use sip::{Message, MessageBuilder, Name, status};
use std::sync::Arc;

/// Adds a `Reason: Q.850;cause=…` header (RFC 3326).
pub(crate) fn add_cause(builder: &mut MessageBuilder, q850: u16) {
    if q850 > 0 {
        builder.add(Name::Reason, format_args!("Q.850;cause={q850}"));
    }
}

/// Rejects the caller's INVITE with a response of our own, with status `code` and Q.850 cause `q850`.
pub(crate) fn reject_invite(core: &mut CommonState, context: &NodeContextWithTime<'_>, code: u16, q850: u16) {
    reject_invite_with_phrase(core, context, code, b"", q850);
}

/// Like [`reject_invite`], with a reason `phrase`. An empty one selects the default.
pub(crate) fn reject_invite_with_phrase(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    code: u16,
    phrase: &[u8],
    q850: u16,
) {
    let Some(server) = core.caller.as_ref().map(|caller| caller.server) else { return };
    let blocked = blocking::blocking_reason_header(core, context, code);
    let phrase = if blocked.is_some() { crate::capabilities::NETWORK_BLOCKED_PHRASE } else { phrase };
    let Some(mut reply) = core.begin_response(server, code, phrase, "") else { return };
    match blocked {
        Some(reason) => reply.add(Name::Reason, reason),
        None => add_cause(&mut reply, q850),
    }
    add_media_warning(core, context, &mut reply, code);
    CommonState::add_product_header(context, &mut reply, Name::Server);
    core.send_response(context, server, code, reply.finish());
}

/// Adds a Warning header if the call is rejected for incompatible media or unparsable SDP.
fn add_media_warning(core: &CommonState, context: &NodeContextWithTime<'_>, reply: &mut MessageBuilder, code: u16) {
    let explains = |unfit: &MediaMismatch| {
        code == status::NOT_ACCEPTABLE_HERE || matches!(unfit, MediaMismatch::BadSdp(error) if error.status() == code)
    };
    if let (Some(caller), Some(unfit)) = (&core.caller, core.setup.media_mismatch.filter(explains)) {
        unfit.add_warning_header(context, reply, &caller.flow);
    }
}

/// Forwards the callee's failure response to the caller. If `code` differs from its status, a response of our own is
/// sent instead.
pub(crate) fn pass_failure(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    message: &Message,
    code: u16,
    q850: u16,
) {
    if message.code() != Some(code) {
        return reject_invite(core, context, code, q850);
    }
    let Some((server, tag)) = core.caller.as_ref().map(|caller| (caller.server, caller.tag.clone())) else { return };
    let Some(mut reply) = core.begin_response(server, code, message.reason_phrase(), &tag) else { return };
    if message.get(Name::Reason).is_none() {
        add_cause(&mut reply, q850);
    }
    add_media_warning(core, context, &mut reply, code);
    if (300..400).contains(&code) {
        reply.copy_ref(message, &[Name::Contact]);
    }
    CommonState::add_product_header(context, &mut reply, Name::Server);
    core.send_response(context, server, code, core.finish_response(context, reply, MediaSide::A, Some(message), None));
}

/// Sends the 200 to the caller and waits for its ACK. With a late offer, `late` is the INVITE on leg B whose own ACK
/// must wait for the caller's.
pub(crate) fn send_200(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    message: Option<&Message>,
    sdp: Option<Bytes>,
    late: Option<u32>,
) {
    let Some(invite) = core.setup.invite.clone() else { return };
    let Some(tag) = core.leg_pairs.first().map(|path| Box::<str>::from(path.leg(MediaSide::A).dialog.local_tag()))
    else {
        return;
    };
    let (code, phrase) =
        message.map_or((status::OK, &b""[..]), |it| (it.code().unwrap_or(status::OK), it.reason_phrase()));
    let Some((server, mut reply)) = core.begin_response_to_caller(context, (code, phrase), &tag) else { return };
    reply.add(Name::Supported, crate::capabilities::SUPPORTED_HEADER_VALUE);
    let own = core.caller.as_ref().and_then(|caller| caller.session);
    agree_session(context, &mut reply, core.leg_pairs[0].leg_mut(MediaSide::A), &invite, own);
    let bytes = core.finish_response(context, reply, MediaSide::A, message, sdp);
    core.leg_pairs[0].leg_mut(MediaSide::A).dialog.confirm_as_uas();
    ack::send_2xx(core, context, server, code, bytes, late);
    core.forget_invite();
}

/// After a takeover, resends the 2xx that the call's previous node sent to `side`, changing only the Contact and SDP.
pub(crate) fn answer_again(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    former: &Message,
) {
    let code = former.code().unwrap_or(status::OK);
    let flow = core.leg_pairs[0].leg(side).flow;
    let sdp = former.sdp().and_then(|_| core.media.repeat_last_sdp_as_offer(side, false));
    let server = core.create_server_transaction(context, side, &flow, &Arc::new(former.clone()));
    let bytes = with_contact(former, &core.build_leg_contact(context, &flow, side), sdp.as_ref());
    ack::send_2xx(core, context, server, code, bytes, None);
}

/// A copy of a 2xx with another Contact and SDP.
pub(crate) fn with_contact(former: &Message, contact: &str, sdp: Option<&Bytes>) -> Bytes {
    let mut reply = MessageBuilder::status_as(former.code().unwrap_or(status::OK), former.reason_phrase());
    let ours = [Name::Contact, Name::ContentType, Name::ContentLength];
    for field in former.fields().iter().filter(|field| !ours.contains(&field.name)) {
        reply.field_ref(former, field);
    }
    reply.add(Name::Contact, contact);
    body::finish_with_forwarded_body(reply, former, sdp)
}
