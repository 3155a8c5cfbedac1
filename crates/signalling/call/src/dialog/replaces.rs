//! INVITE with Replaces (RFC 3891): the sender replaces a party of an answered call. The other party sees a re-INVITE,
//! so the request is forwarded as one ([`crate::dialog::forward`]); this module handles the differences. Such an INVITE
//! is sent by another call of ours for an attended transfer ([`crate::transfer::attended`]), or by a phone to which a
//! user moves the call.

use crate::context::Env;
use crate::core::Core;
use crate::core::encryption::link_of;
use crate::core::event::{Event, Incoming};
use crate::core::leg::Leg;
use crate::core::pending::Replacement;
use crate::core::transactions::{Purpose, Server};
use crate::dialog::bye::ByeReason;
use crate::dialog::glare;
use crate::effect::{Effect, MediaSide, Point, SIDES};
use crate::id::CallId;
use crate::identity::authentication::{self, AuthOutcome};
use crate::identity::source::Source;
use crate::media::Recording;
use schema::Srtp;
use sip::addr::NameAddr;
use sip::header::Replaces;
use sip::{Flow, Message, Method, Name, Sent};
use std::sync::Arc;

/// Whether `message` is an INVITE whose Replaces header refers to this call.
pub(crate) fn is_meant(core: &Core, message: &Message) -> bool {
    let tag = message.get(Name::Replaces).and_then(Replaces::parse).map(|replaces| replaces.to_tag);
    let call = tag.and_then(|tag| CallId::in_tag(tag.as_bytes()));
    message.method() == Method::Invite && call == Some(core.id)
}

/// Accepts or rejects an INVITE with Replaces.
pub(crate) fn receive(core: &mut Core, env: &Env<'_>, message: Arc<Message>, flow: &Flow) -> Option<Event> {
    // Without a Contact the new party would be unreachable.
    let replaces = message.get(Name::Replaces).and_then(Replaces::parse).filter(|_| message.contact().is_some());
    let rung = replaces.as_ref().and_then(|replaces| ringing(core, replaces));
    let found = replaces
        .map(|replaces| rung.as_ref().map_or_else(|| find(core, &replaces, &message, flow), |(side, _)| Ok(*side)));
    let side = match found.unwrap_or(Err(400)) {
        Ok(side) => side,
        Err(code) => return refuse(core, env, &message, flow, code),
    };
    let waits = core.invite.is_some() && rung.is_none();
    let is_busy = if rung.is_some() { is_waiting(core) } else { core.transfer.is_some() };
    if is_busy {
        return refuse(core, env, &message, flow, 491);
    }
    // Over UDP the request is retransmitted, so it can be accepted once the pending exchange has ended.
    let glare = glare::glare(core, side, 0, &message).or(core.held.as_ref().map(|_| 491));
    if let Some(code) = glare.filter(|_| !waits && rung.is_none()) {
        return if flow.transport.is_reliable() { refuse(core, env, &message, flow, code) } else { None };
    }
    let mut source = None;
    if !flow.is_between_calls() {
        match authentication::identify_source(env, &message, flow) {
            AuthOutcome::Known(known, _) => source = Some(known),
            AuthOutcome::Stranger | AuthOutcome::Wrong => return refuse(core, env, &message, flow, 403),
            AuthOutcome::Refused(code) => return refuse(core, env, &message, flow, code),
            AuthOutcome::Challenge(value) => {
                let server = core.serve(env, side, flow, &message);
                core.refuse_with(env, server, 401, |reply| reply.add(Name::WwwAuthenticate, value));
                return None;
            }
        }
    }
    if rung.is_some_and(|(_, account)| account.is_empty() || source.as_ref().map(Source::account) != Some(account)) {
        return refuse(core, env, &message, flow, 403);
    }
    // The call that was waiting has been taken over, and asks again from its new node.
    if let Some(former) = core.replacement.take_if(|_| waits) {
        core.held = None;
        core.refuse(env, former.server, 487);
    }
    let server = core.serve(env, side, flow, &message);
    core.replacement = Some(Box::new(Replacement { server, source, ..Replacement::default() }));
    let event = Event::Request(Incoming { server, side, path: 0, message });
    core.out.push_back(Effect::Checkpoint(if core.invite.is_some() { Point::C1 } else { Point::C4 }));
    if !waits {
        return Some(event);
    }
    core.refuse(env, server, 180);
    core.hold_back(event)
}

/// The side and the called account of the unanswered INVITE that `replaces` names. Only that account may pick it up.
fn ringing(core: &Core, replaces: &Replaces<'_>) -> Option<(MediaSide, Arc<str>)> {
    let is_named = |invite: Message| (invite.call_id(), invite.from_tag()) == (replaces.call_id, Some(replaces.to_tag));
    let mut invites = core.tx.clients.iter().filter(|client| client.purpose == Purpose::Setup && client.is_needed());
    let client = invites.find(|client| client.request.as_ref().and_then(Sent::message).is_some_and(is_named))?;
    Some((client.side, Source::at(core.resources.acquired_target(client.attempt)?).account()))
}

/// The INVITE with Replaces that has not been answered yet.
pub(crate) fn pending_invite(core: &Core) -> Option<Arc<Message>> {
    let id = core.replacement.as_ref()?.server;
    core.tx.servers.iter().find(|server| server.id == id)?.request.clone()
}

/// Whether another call is waiting to take the caller's place once the callee has answered.
pub(crate) fn is_waiting(core: &Core) -> bool {
    core.invite.is_some() && core.replacement.is_some()
}

/// Whether the caller has hung up since that call began to wait.
pub(crate) fn has_caller_left(core: &Core) -> bool {
    let own = core.caller.as_ref().map(|caller| caller.server);
    is_waiting(core) && !core.tx.servers.iter().any(|server| Some(server.id) == own && server.is_open())
}

fn refuse(core: &mut Core, env: &Env<'_>, message: &Arc<Message>, flow: &Flow, code: u16) -> Option<Event> {
    let server = core.serve(env, MediaSide::A, flow, message);
    core.refuse(env, server, code);
    None
}

/// The party to replace, or the status for rejecting the request (RFC 3891 §3).
fn find(core: &Core, replaces: &Replaces<'_>, invite: &Message, flow: &Flow) -> Result<MediaSide, u16> {
    let leg = core.paths.iter().flat_map(|path| path.legs.iter().zip([MediaSide::A, MediaSide::B])).find(|(leg, _)| {
        let dialog = &leg.dialog;
        (dialog.call_id(), dialog.local_tag(), dialog.remote_tag())
            == (replaces.call_id, replaces.to_tag, replaces.from_tag)
    });
    // The caller transfers its other call to our callee, which is still ringing (RFC 5589 §7.6).
    if let Some(caller) = core.caller.as_ref().filter(|_| core.invite.is_some())
        && flow.is_between_calls()
        && *caller.call_id == *replaces.call_id
        && (leg.is_some() || caller.early_tags.iter().any(|tag| **tag == *replaces.to_tag))
    {
        return Ok(MediaSide::A);
    }
    // A call that has been taken over asks again, although its first INVITE may have succeeded.
    let sender = invite.from_tag().filter(|_| flow.is_between_calls()).and_then(|tag| CallId::in_tag(tag.as_bytes()));
    let is_linked = |leg: &Leg| {
        leg.flow.is_between_calls() && sender.is_some() && CallId::in_tag(leg.dialog.remote_tag().as_bytes()) == sender
    };
    match leg.or_else(|| core.paths.first()?.legs.iter().zip(SIDES).find(|(leg, _)| is_linked(leg))) {
        Some((leg, _)) if leg.gone && sender.is_none() => Err(603),
        Some((leg, _)) if !leg.dialog.is_early() && replaces.early_only => Err(486),
        Some((leg, side)) if !leg.dialog.is_early() => Ok(side),
        Some(_) | None => Err(481),
    }
}

/// The side whose party the request of transaction `server` would replace; `None` unless it is an INVITE with Replaces.
pub(crate) fn wants(core: &mut Core, server: u32) -> Option<MediaSide> {
    core.tx.server(server).filter(|server| is_replacing(server)).map(|server| server.side)
}

/// Whether an INVITE with Replaces is pending for the party on `side`.
pub(crate) fn is_under_way(core: &Core, side: MediaSide) -> bool {
    core.tx.servers.iter().any(|server| server.side == side && server.is_open() && is_replacing(server))
}

fn is_replacing(server: &Server) -> bool {
    let request = server.request.as_ref();
    server.method == Method::Invite && request.is_some_and(|request| request.to_tag().is_none())
}

/// Applies the settings of the sender of `request`, an INVITE with Replaces that is about to be forwarded. Returns
/// `false` if the call cannot meet them.
pub(crate) fn pair(core: &mut Core, env: &Env<'_>, request: &Incoming) -> bool {
    let Incoming { server, side, message: ref request, .. } = *request;
    let Some(flow) = core.tx.server(server).map(|server| server.to) else { return false };
    let Some(mut pending) = core.replacement.take_if(|pending| pending.server == server) else { return false };
    pending.former = Some(core.media.clone());
    let offer = request.sdp().and_then(|body| core.media.read(body).ok());
    let guest = core.guest(side, pending.source.clone(), link_of(env, offer.as_deref(), &flow));
    let (_, recording) = core.pair(env, &guest, None);
    let requires_srtp = !guest.is_emergency && guest.source.is_some_and(|source| source.srtp() == Srtp::Required);
    let needs_relay = requires_srtp || recording.as_ref().is_some_and(Recording::is_required);
    pending.recording = recording.filter(|_| !core.media.bypasses());
    core.replacement = Some(pending);
    !(needs_relay && core.media.bypasses())
}

/// Ends an INVITE with Replaces for `side`. Returns the replaced leg, or else restores the settings of its party.
pub(crate) fn finish(core: &mut Core, side: MediaSide) -> Option<Leg> {
    let Replacement { former, replaced, .. } = *core.replacement.take()?;
    if let Some(media) = former.filter(|_| replaced.is_none()) {
        core.media.revert(side, &media);
    }
    replaced
}

/// Replaces the party on `side` with the sender of `request`, an INVITE with Replaces that the other party has
/// accepted, and ends the old leg. Returns our tag in the new dialog.
pub(crate) fn take_place(core: &mut Core, env: &Env<'_>, request: &Incoming) -> Option<Arc<str>> {
    let Incoming { server, side, message: ref request, .. } = *request;
    // A party that has picked the call up is in its place already.
    let Some(mut pending) = core.replacement.take() else {
        return Some(core.paths[0].leg(side).dialog.local_tag().into());
    };
    let (tag, flow) = (core.tag(side), core.tx.server(server)?.to);
    let leg = Leg::of_guest(request, &tag, flow, pending.source.take(), env.locals)?;
    // Reject the requests still pending between the departing and the remaining party.
    core.refuse_each(env, |_, other| (other.id != server).then_some(if other.side == side { 481 } else { 480 }));
    core.bye(env, side, &ByeReason::Unspecified);
    pending.replaced = Some(core.join(env, side, leg, pending.recording.take()));
    core.replacement = Some(pending);
    Some(tag)
}

/// Whether a REFER names a dialog that the new call is to replace.
pub(crate) fn names_dialog(message: &Message) -> bool {
    let uri = message.get(Name::ReferTo).and_then(NameAddr::parse);
    message.method() == Method::Refer
        && uri.and_then(|target| target.parsed_uri()).is_some_and(|uri| replacement(uri.headers).is_some())
}

/// The Replaces header (RFC 3891) embedded in a Refer-To URI.
pub(crate) fn replacement(headers: &str) -> Option<&str> {
    let named = headers.split('&').map(|header| header.split_once('=').unwrap_or((header, "")));
    named.filter(|(name, _)| name.eq_ignore_ascii_case("Replaces")).map(|(_, value)| value).next()
}
