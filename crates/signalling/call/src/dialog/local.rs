//! In-dialog requests that concern only their own leg. A B2BUA is the endpoint of each of its dialogs, so it answers
//! them itself: the other phone's response, or lack of one, must not end the call.

use crate::capabilities::{END_TO_END_OPTION_TAGS, SUPPORTED_HEADER_VALUE};
use crate::context::NodeContextWithTime;
use crate::core::event::IncomingRequest;
use crate::core::negotiation::{Negotiation, NegotiationEvent};
use crate::core::party::ConnectedIdentity;
use crate::core::pending::ReplacesAnswer;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest, peer};
use crate::dialog::session_timers::agree_session;
use crate::dialog::{ack, at_relay, digits, replaces};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::identity::asserted::asserted_identities;
use crate::media::local_sdp;
use crate::message::topology_hiding::TopologyHiding;
use bytes::Bytes;
use sip::{Message, Method, Name, status};

/// In place of a transaction of ours that waits for the SDP answer in an ACK, when the offer was our own.
pub(super) const OWN_OFFER_TRANSACTION_ID: u32 = 0;

/// The Subject of a takeover re-INVITE to a linked call.
pub(crate) const TAKEOVER_REINVITE_SUBJECT: &str = "Takeover";

/// Answers a request locally. Returns `false` if it has to be forwarded.
pub(crate) fn answer_request(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) -> bool {
    let IncomingRequest { server, side, ref message, .. } = *request;
    match (message.method(), message.has_sdp()) {
        // RFC 3261 §11.2: a check that the dialog still exists.
        (Method::Options, _) => send_response(core, context, request, None, None, None),
        // RFC 4028 §7.4: a session refresh.
        (Method::Update, false) => {
            send_response(core, context, request, None, None, None);
            pass_identity(core, context, request);
        }
        (Method::Invite, true) if is_move_of_link(core, request) => confirm_unchanged_session(core, context, request),
        (Method::Refer, _) if replaces::names_dialog(message) => {
            core.respond_with_status(context, server, status::DECLINE)
        }
        (Method::Info, _) => return digits::convert_info_digit(core, context, server, side, message, false),
        (Method::Prack, _) if core.is_prack_per_leg(core.trunk_on_side(MediaSide::B)) => {
            answer_prack(core, context, request)
        }
        _ => return false,
    }
    true
}

/// Whether a re-INVITE only says that the linked call has moved. Our party may have audio but get no SIP, so it is not
/// asked. A further linked call is, because the request also withdraws a report of silence.
fn is_move_of_link(core: &CommonState, IncomingRequest { side, message, .. }: &IncomingRequest) -> bool {
    (core.is_linked_to_other_call(*side) && !core.is_linked_to_other_call(side.other()))
        && message.to_tag().is_some()
        && message.get(Name::Subject) == Some(TAKEOVER_REINVITE_SUBJECT)
        && message.sdp().is_some_and(|offer| core.media.is_repeated_takeover_offer(*side, &offer))
}

/// Answers the PRACK of a reliable response of ours (RFC 3262 §5).
pub(crate) fn answer_prack(core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &IncomingRequest) {
    let IncomingRequest { side, path, ref message, .. } = *request;
    let Some(sdp) = message.sdp() else { return send_response(core, context, request, None, None, None) };
    if core.leg_pairs[path].leg(side).negotiation == Negotiation::AwaitingAnswer {
        core.advance_negotiation(path, side, NegotiationEvent::AnswerReceived);
        core.media.store_open_offer_as_callee_answer();
        // After an unusable answer the offer stays open, and the 2xx repeats it.
        let _ = core.media.process_answer(&mut core.effects, side, &sdp, true, true);
        return send_response(core, context, request, None, None, None);
    }
    // A PRACK cannot be rejected (RFC 3262 §3), so after an unusable offer the session stays as it is.
    let answer = at_relay::answer_offer(core, request).ok().or_else(|| core.media.last_sent_sdp(side));
    send_response(core, context, request, None, answer, None);
}

/// Answers an INVITE without SDP that cannot be forwarded with an offer of the other party's current session.
pub(super) fn offer_for_peer(core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &IncomingRequest) {
    match core.media.offer_current_sdp_resuming_inactive(request.side.other()) {
        Ok(offer) => send_response(core, context, request, None, Some(offer), Some(OWN_OFFER_TRANSACTION_ID)),
        Err(error) => core.reject_unacceptable_sdp(context, request.server, error),
    }
}

/// Whether a request names its sender's connected identity.
pub(super) fn has_identity(message: &Message) -> bool {
    message.get(Name::PAssertedIdentity).is_some() || message.get_other("Remote-Party-ID").is_some()
}

/// Sends the other party the connected identity in a request that was answered here, in an UPDATE without SDP.
pub(super) fn pass_identity(core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &IncomingRequest) {
    let IncomingRequest { side, path, ref message, .. } = *request;
    let other = core.leg_pairs[path].leg(side.other());
    if !has_identity(message) || !other.allows_update || other.has_hung_up {
        return;
    }
    let request = OutgoingDialogRequest {
        path,
        ..OutgoingDialogRequest::new(context, "UPDATE", RequestPurpose::Refresh(side.other()), b"")
    };
    let hiding = TopologyHiding::new(core, context, message, side.other());
    core.send_dialog_request(context, side.other(), request, |builder| {
        hiding.copy_headers_with_identity(builder, message)
    });
}

/// Confirms the negotiated session to a re-INVITE or UPDATE that changes nothing for the other party. The session timer
/// and the media path belong to one leg, so the other party need not accept it.
pub(crate) fn confirm_unchanged_session(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) {
    let sdp = match request.message.sdp() {
        Some(body) => core.media.answer_repeated_offer(&mut core.effects, request.side, &body),
        None => core.media.last_sent_sdp(request.side),
    };
    send_response(core, context, request, None, sdp, None);
}

/// Answers a request for a player or stream of ours. `offer` is its SDP as it was rewritten for that side.
pub(crate) fn answer_for_player(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
    offer: Option<Bytes>,
) {
    let own = request.side.other();
    let method = request.message.method();
    let (sdp, late) = match offer {
        Some(offer) => (core.media.answer_locally(&mut core.effects, own, offer), None),
        None if method == Method::Invite => {
            (core.media.process_offer(own, &local_sdp::build_offer()), Some(OWN_OFFER_TRANSACTION_ID))
        }
        None => {
            return core.respond_with_status(
                context,
                request.server,
                if method == Method::Info { status::OK } else { status::FORBIDDEN },
            );
        }
    };
    match sdp {
        Ok(sdp) => send_response(core, context, request, None, Some(sdp), late),
        Err(error) => core.reject_unacceptable_sdp(context, request.server, error),
    }
}

/// Sends the other party's `passed` response with its end-to-end headers and body, or else a 200 of our own. A 2xx to
/// an INVITE or UPDATE negotiates the leg's session timer. `late_offer_transaction` is as in [`ack::send_2xx`].
pub(crate) fn send_response(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
    passed: Option<&Message>,
    sdp: Option<Bytes>,
    late_offer_transaction: Option<u32>,
) {
    let IncomingRequest { server, side, path, ref message } = *request;
    let code = passed.map_or(status::OK, |passed| relayed_status(passed.method(), passed.code().unwrap_or(0)));
    let phrase = passed.filter(|passed| passed.code() == Some(code)).map_or(&b""[..], Message::reason_phrase);
    let is_new = code < 300 && message.to_tag().is_none();
    if let Some(pending) = core.change.replacement.as_mut().filter(|pending| is_new && pending.server == server) {
        pending.accepted = Some(ReplacesAnswer {
            request: request.clone(),
            forwarded_response: passed.cloned(),
            sdp,
            late_offer_transaction,
        });
        return;
    }
    let tag = if is_new { core.leg_pairs[path].leg(side).dialog.local_tag() } else { "" }.to_owned();
    let Some(mut reply) = core.begin_response(server, code, phrase, &tag) else { return };
    if is_new {
        reply.copy_ref(message, &[Name::RecordRoute]);
        let identity = ConnectedIdentity::new(core, context, core.leg_pairs[path].leg(side.other()), side);
        if let Some(identity) = &identity
            && passed.is_none_or(|response| asserted_identities(response).is_empty())
        {
            identity.write_headers(&mut reply, "called");
        }
    }
    match (passed, code) {
        (None, _) => {
            reply.add(Name::Accept, "application/sdp");
            CommonState::add_product_header(context, &mut reply, Name::Server);
        }
        (Some(passed), status::SESSION_INTERVAL_TOO_SMALL) => reply.copy_ref(passed, &[Name::MinSe]),
        _ => {}
    }
    let refreshes = code < 300 && matches!(message.method(), Method::Invite | Method::Update);
    if refreshes || message.method() == Method::Options {
        reply.add(Name::Contact, core.build_leg_contact(context, &core.leg_pairs[path].leg(side).flow, side));
        reply.add(Name::Allow, core.allow_header_for(side));
        reply.add(Name::Supported, SUPPORTED_HEADER_VALUE);
    }
    if refreshes {
        agree_session(context, &mut reply, core.leg_pairs[path].leg_mut(side), message, None);
    }
    let bytes = core.finish_response(context, reply, side, passed, sdp);
    if refreshes {
        ack::send_2xx(core, context, server, code, bytes, late_offer_transaction);
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    } else {
        core.send_response(context, server, code, bytes);
    }
}

/// Returns the status to send to a party whose forwarded request failed with `code` on the other leg. A challenge is
/// not forwarded (RFC 3261 §22), because the party has no credentials for the other side. A status that ends a dialog
/// (RFC 5057 §5.1) is replaced, because it would end this leg's dialog too. So is one that reports overlapping offers,
/// which this leg does not have. Responses about subscriptions, which are end to end, keep their status.
pub(crate) const fn relayed_status(method: Method, code: u16) -> u16 {
    match code {
        status::UNAUTHORIZED | status::PROXY_AUTHENTICATION_REQUIRED => status::FORBIDDEN,
        _ if matches!(method, Method::Refer | Method::Subscribe | Method::Notify) => code,
        status::REQUEST_PENDING | status::SERVER_INTERNAL_ERROR
            if matches!(method, Method::Invite | Method::Update) =>
        {
            status::NOT_ACCEPTABLE_HERE
        }
        300..=399
        | status::NOT_FOUND
        | status::REQUEST_TIMEOUT
        | status::GONE
        | status::UNSUPPORTED_URI_SCHEME
        | 480..=482
        | status::ADDRESS_INCOMPLETE
        | status::AMBIGUOUS
        | status::BAD_GATEWAY
        | status::DOES_NOT_EXIST_ANYWHERE => {
            if matches!(method, Method::Invite | Method::Update) {
                status::NOT_ACCEPTABLE_HERE
            } else {
                status::SERVER_INTERNAL_ERROR
            }
        }
        _ => code,
    }
}

/// Rejects a request that requires extensions other than ours and the `known` ones (RFC 3261 §8.2.2.3), and returns
/// whether it does.
pub(crate) fn reject_unknown_extensions(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    request: &Message,
    known: &[&str],
) -> bool {
    let is_known = |tag: &str| {
        SUPPORTED_HEADER_VALUE.split(", ").chain(known.iter().copied()).any(|own| own.eq_ignore_ascii_case(tag))
    };
    let unknown: Vec<&str> = request.values(Name::Require).filter(|tag| !is_known(tag)).collect();
    if !unknown.is_empty() {
        core.respond_with_headers(context, server, status::BAD_EXTENSION, |reply| {
            reply.add(Name::Unsupported, unknown.join(", "))
        });
    }
    !unknown.is_empty()
}

/// The required option tags to forward. `100rel` is excluded, because provisional responses to a re-INVITE are not
/// forwarded, and so are preconditions that end here.
pub(crate) fn required_option_tags<'m>(
    core: &CommonState,
    message: &'m Message,
) -> impl Iterator<Item = &'static str> + use<'m> {
    let ours: &[&str] =
        if core.media.preconditions.is_some() { &["100rel", peer::OPTION_PRECONDITION] } else { &["100rel"] };
    let required = move |option: &&'static str| !ours.contains(option) && message.lists(Name::Require, option);
    END_TO_END_OPTION_TAGS.into_iter().filter(required)
}
