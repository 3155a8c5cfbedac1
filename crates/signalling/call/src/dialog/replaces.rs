//! INVITE with Replaces (RFC 3891): the sender replaces a party of an answered call. The other party sees a re-INVITE,
//! so the request is forwarded as one ([`crate::dialog::forward`]); this module handles the differences. Such an INVITE
//! is sent by another call of ours for an attended transfer ([`crate::transfer::attended`]), or by a phone to which a
//! user moves the call.

use crate::context::NodeContextWithTime;
use crate::core::encryption::key_exchange_properties_of;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::leg::Leg;
use crate::core::pending::IncomingReplacesInvite;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, response_flow, trunk_rules};
use crate::dialog::waiting;
use crate::effect::{CheckpointKind, Effect, MediaSide, SIDES};
use crate::id::CallId;
use crate::identity::authentication::{self, AuthOutcome};
use crate::identity::source::TrunkOrUser;
use schema::Srtp;
use sip::addr::NameAddr;
use sip::header::Replaces;
use sip::{Flow, Message, Method, Name, SentRequest, status};
use std::sync::Arc;

/// Whether `message` is an INVITE whose Replaces header refers to this call.
pub(crate) fn refers_to_this_call(core: &CommonState, message: &Message) -> bool {
    let tag = message.get(Name::Replaces).and_then(Replaces::parse).map(|replaces| replaces.to_tag);
    let call = tag.and_then(|tag| CallId::in_tag(tag.as_bytes()));
    message.method() == Method::Invite && call == Some(core.id)
}

/// Accepts or rejects an INVITE with Replaces.
pub(crate) fn receive_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    message: Arc<Message>,
    flow: &Flow,
) -> Option<StateMachineEvent> {
    screen_invite(core, context, &message, flow).unwrap_or_else(|code| {
        let server = core.create_server_transaction(context, MediaSide::A, flow, &message);
        core.respond_with_status(context, server, code);
        None
    })
}

fn screen_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    message: &Arc<Message>,
    flow: &Flow,
) -> Result<Option<StateMachineEvent>, u16> {
    // Without a Contact the new party would be unreachable.
    let replaces =
        message.contact().and(message.get(Name::Replaces)).and_then(Replaces::parse).ok_or(status::BAD_REQUEST)?;
    let rung = find_ringing_party(core, &replaces);
    let side =
        rung.as_ref().map_or_else(|| find_party_to_replace(core, &replaces, message, flow), |(side, _)| Ok(*side))?;
    let waits = core.setup.invite.is_some() && rung.is_none();
    let is_busy = if rung.is_some() {
        core.has_waiting_replacement()
    } else {
        core.change.transfer.is_some() && !core.is_program_dialling()
    };
    if is_busy {
        return Err(status::REQUEST_PENDING);
    }
    let is_pickup = rung.is_some();
    // Over UDP the request is retransmitted, so it can be accepted once the pending replacement has ended.
    if core.change.replacement.is_some() && !waits && !is_pickup {
        return if flow.transport.is_reliable() { Err(status::REQUEST_PENDING) } else { Ok(None) };
    }
    let source = match (!flow.is_between_calls()).then(|| authentication::identify_source(context, message, flow)) {
        None => None,
        Some(AuthOutcome::Known(known, _)) => Some(known),
        Some(AuthOutcome::Stranger | AuthOutcome::Wrong) => return Err(status::FORBIDDEN),
        Some(AuthOutcome::Refused(code)) => return Err(code),
        Some(AuthOutcome::Challenge(value)) => {
            let server = core.create_server_transaction(context, side, flow, message);
            core.respond_with_headers(context, server, status::UNAUTHORIZED, |reply| {
                reply.add(Name::WwwAuthenticate, value)
            });
            return Ok(None);
        }
    };
    if rung.is_some_and(|(_, account)| {
        account.is_empty() || source.as_ref().map(TrunkOrUser::account_name) != Some(account)
    }) {
        return Err(status::FORBIDDEN);
    }
    // The call that was waiting has been taken over, and asks again from its new node.
    if let Some(former) = core.change.replacement.take_if(|_| waits) {
        core.respond_with_status(context, former.server, status::REQUEST_TERMINATED);
    }
    let rewritten = source.as_ref().and_then(|it| trunk_rules::received_replacement(core, context, it, message, flow));
    let message = rewritten.map_or_else(|| Arc::clone(message), Arc::new);
    let request = begin_replacement(core, context, (side, source), message, flow).ok_or(status::BAD_REQUEST)?;
    if is_pickup {
        return Ok(Some(StateMachineEvent::Request(request)));
    }
    core.respond_with_status(context, request.server, if waits { status::RINGING } else { status::TRYING });
    Ok(waiting::defer_if_blocked(core, context, request))
}

/// Begins the replacement of the party on `side` by the authorised `source`; `None` if its INVITE forms no dialog.
pub(crate) fn begin_replacement(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    (side, source): (MediaSide, Option<TrunkOrUser>),
    message: Arc<Message>,
    flow: &Flow,
) -> Option<IncomingRequest> {
    let leg = Leg::from_joining_invite(
        &message,
        &core.generate_tag(side),
        response_flow(flow, &message),
        source,
        context.locals,
    )?;
    let server = core.create_server_transaction(context, side, flow, &message);
    core.change.replacement = Some(Box::new(IncomingReplacesInvite {
        server,
        side,
        leg,
        former_media: None,
        recording: None,
        accepted: None,
    }));
    // After our 100 the sender no longer retransmits, so the standby must have the request first.
    core.effects.push_back(Effect::Checkpoint(if core.setup.invite.is_some() {
        CheckpointKind::Provisional
    } else {
        CheckpointKind::Inviting
    }));
    Some(IncomingRequest { server, side, path: 0, message })
}

/// The side and the called account of the unanswered INVITE that `replaces` names. Only that account may pick it up.
fn find_ringing_party(core: &CommonState, replaces: &Replaces<'_>) -> Option<(MediaSide, Arc<str>)> {
    let is_named = |invite: Message| (invite.call_id(), invite.from_tag()) == (replaces.call_id, Some(replaces.to_tag));
    let mut invites = core
        .transactions
        .clients
        .iter()
        .filter(|client| client.purpose == RequestPurpose::Setup && client.awaits_final_response());
    let client = invites.find(|client| client.request.as_ref().and_then(SentRequest::message).is_some_and(is_named))?;
    Some((
        client.side,
        TrunkOrUser::from_attempt_target(core.resources.egress_target_of_attempt(client.attempt)?).account_name(),
    ))
}

/// The INVITE with Replaces that has not been answered yet.
pub(crate) fn pending_invite(core: &CommonState) -> Option<Arc<Message>> {
    let id = core.change.replacement.as_ref()?.server;
    core.transactions.servers.iter().find(|server| server.id == id)?.request.clone()
}

/// The party to replace, or the status for rejecting the request (RFC 3891 §3).
fn find_party_to_replace(
    core: &CommonState,
    replaces: &Replaces<'_>,
    invite: &Message,
    flow: &Flow,
) -> Result<MediaSide, u16> {
    let leg =
        core.leg_pairs.iter().flat_map(|path| path.legs.iter().zip([MediaSide::A, MediaSide::B])).find(|(leg, _)| {
            let dialog = &leg.dialog;
            (dialog.call_id(), dialog.local_tag(), dialog.remote_tag())
                == (replaces.call_id, replaces.to_tag, replaces.from_tag)
        });
    // The caller transfers its other call to our callee, which is still ringing (RFC 5589 §7.6).
    if let Some(caller) = core.caller.as_ref()
        && core.setup.invite.is_some()
        && flow.is_between_calls()
        && *caller.call_id == *replaces.call_id
        && (leg.is_some() || caller.early_tags.iter().any(|tag| **tag == *replaces.to_tag))
    {
        return Ok(MediaSide::A);
    }
    // A call that has been taken over asks again, although its first INVITE may have succeeded.
    let sender =
        if flow.is_between_calls() { invite.from_tag().and_then(|tag| CallId::in_tag(tag.as_bytes())) } else { None };
    let is_linked = |leg: &Leg| {
        leg.flow.is_between_calls() && sender.is_some() && CallId::in_tag(leg.dialog.remote_tag().as_bytes()) == sender
    };
    match leg.or_else(|| core.leg_pairs.first()?.legs.iter().zip(SIDES).find(|(leg, _)| is_linked(leg))) {
        Some((leg, _)) if leg.has_hung_up && sender.is_none() => Err(status::DECLINE),
        Some((leg, _)) if !leg.dialog.is_early() && replaces.early_only => Err(status::BUSY_HERE),
        Some((leg, side)) if !leg.dialog.is_early() => Ok(side),
        Some(_) | None => Err(status::CALL_DOES_NOT_EXIST),
    }
}

/// Ends the From header of a linked call whose offer needs transcoding.
pub(crate) const TRANSCODED_FROM_PARAMETER: &str = ";transcoded";

/// Applies the settings of the sender of `request`, an INVITE with Replaces that is about to be forwarded. Returns
/// `false` if the call cannot meet them.
pub(crate) fn apply_settings_of_sender(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) -> bool {
    let IncomingRequest { server, side, message: ref request, .. } = *request;
    let Some(flow) = core.transactions.server_by_id(server).map(|server| server.to) else { return false };
    if core
        .change
        .replacement
        .as_ref()
        .is_some_and(|pending| pending.server == server && pending.former_media.is_some())
    {
        // The request is forwarded again after a 491.
        return true;
    }
    let Some(mut pending) = core.change.replacement.take_if(|pending| pending.server == server) else { return false };
    pending.former_media = Some(core.media.clone());
    let offer = request.sdp().and_then(|body| core.media.parse_and_cache_sdp(body).ok());
    let guest = core.describe_joining_party(
        side,
        pending.leg.joined_party.as_deref().cloned(),
        key_exchange_properties_of(context, offer.as_deref(), &flow),
    );
    // A linked call widens its own offer after a rejection.
    let guest = crate::core::pairing::MediaPairingParty {
        offer: if guest.source.is_some() { offer.as_deref() } else { None },
        ..guest
    };
    let is_transcoded = flow.is_between_calls()
        && request.get(sip::Name::From).is_some_and(|from| from.ends_with(TRANSCODED_FROM_PARAMETER));
    let is_forbidden = is_transcoded && !core.may_transcode(context, [core.party_on_side(side.other()).as_ref(), None]);
    let (_, recording) = core.apply_media_settings_of_parties(context, &guest, None);
    let requires_srtp =
        !guest.is_emergency && guest.source.is_some_and(|source| source.srtp_policy() == Srtp::Required);
    let needs_relay = requires_srtp || recording.as_ref().is_some_and(|it| it.is_required);
    pending.recording = if core.media.bypasses_relay() { None } else { recording };
    core.change.replacement = Some(pending);
    !(is_forbidden || needs_relay && core.media.bypasses_relay())
}

/// Whether a REFER names a dialog that the new call is to replace.
pub(crate) fn names_dialog(message: &Message) -> bool {
    let uri = message.get(Name::ReferTo).and_then(NameAddr::parse);
    message.method() == Method::Refer
        && uri.and_then(|target| target.parsed_uri()).is_some_and(|uri| uri.header_values("Replaces").next().is_some())
}
