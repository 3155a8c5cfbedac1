//! Handles the initial INVITE: identifies the sender, validates the request and reads the called number.

use crate::capabilities;
use crate::context::Env;
use crate::core::Core;
use crate::core::caller::{self, Caller};
use crate::core::encryption::Unfit;
use crate::core::event::Event;
use crate::core::forwarded;
use crate::core::trunk_rules::{self, TooLarge};
use crate::effect::{Direction, Effect, Event as Count, MediaSide};
use crate::identity::authentication::{self, AuthOutcome};
use crate::identity::source::Source;
use crate::media::is_keyed;
use crate::note::Note;
use crate::settings::UnknownSource;
use crate::setup::shaken;
use crate::state::{Admitting, Clearing, PagerMessage, State};
use schema::Srtp;
use sip::session_timer::Policy;
use sip::{Flow, Message, Method, Name};
use std::sync::Arc;

/// The value of the `trunk` metrics label for calls from unauthenticated sources.
const STRANGER: &str = "unknown";

pub(super) fn on_event(core: &mut Core, env: &Env<'_>, event: Event) -> State {
    match event {
        Event::Invite { message, flow } => arrive(core, env, &message, &flow),
        Event::Hangup { .. } => Clearing::silent(core, env),
        Event::Request { .. }
        | Event::Response { .. }
        | Event::Lost { .. }
        | Event::Acknowledged { .. }
        | Event::Unacknowledged { .. }
        | Event::Cancelled { .. }
        | Event::Admitted(_)
        | Event::EgressAcquired { .. }
        | Event::Anchored(_)
        | Event::MediaSilent { .. }
        | Event::Replied(..)
        | Event::MediaFreed(_)
        | Event::Timer => State::Arriving,
    }
}

fn arrive(core: &mut Core, env: &Env<'_>, invite: &Arc<Message>, flow: &Flow) -> State {
    let source = match authentication::identify_source(env, invite, flow) {
        AuthOutcome::Known(source, by) => {
            core.note(Note::Recognised { from: source.party(), by });
            source
        }
        AuthOutcome::Stranger if env.settings.unknown_source == UnknownSource::Silent => {
            core.count_failure(STRANGER.into(), Direction::Ingress, 0);
            core.note(Note::TurnedAway { code: 0 });
            return Clearing::silent(core, env);
        }
        AuthOutcome::Stranger | AuthOutcome::Wrong => return turn_away(core, env, invite, flow, 403),
        AuthOutcome::Refused(code) => return turn_away(core, env, invite, flow, code),
        AuthOutcome::Challenge(value) => {
            return challenge(core, env, invite, flow, value);
        }
    };
    if invite.method() == Method::Message {
        return PagerMessage::begin(core, env, source, invite, flow);
    }
    let server = core.serve(env, MediaSide::A, flow, invite);
    if let Some(reply) = core.reply(server, 100, "") {
        core.respond(env, server, 100, reply.finish());
    }
    core.out.push_back(Effect::Event(Count::Attempt { trunk: source.metric(), direction: Direction::Ingress }));
    let Ok(invite) = &adopt(core, env, source, server, invite, flow) else {
        return Clearing::refused(core, env, 513, 127, "too large for the trunk's rules");
    };
    if let Some(caller) = &mut core.caller {
        crate::setup::emergency::recognise_callback(env, caller, invite);
    }
    let claim = core.caller.as_ref().and_then(|caller| forwarded::claim(env, caller, invite));
    if let Some(state) = refuse_unfit(core, env, invite) {
        return state;
    }
    match claim {
        Some(claim) => Admitting::check_delivery(core, env, claim),
        None => Admitting::enter(core, env, env.now.mono),
    }
}

/// Makes `source` the call's caller, and returns its INVITE as the trunk's rules leave it.
///
/// # Errors
/// Fails if the rules make the INVITE too large. An emergency call then continues without them.
pub(crate) fn adopt(
    core: &mut Core,
    env: &Env<'_>,
    source: Source,
    server: u32,
    invite: &Arc<Message>,
    flow: &Flow,
) -> Result<Arc<Message>, TooLarge> {
    let tag = core.tag(MediaSide::A);
    let mut caller = Caller::of_invite(env, source, server, invite, flow, tag);
    core.invite = Some(Arc::clone(invite));
    let rewritten = trunk_rules::received_invite(core, &caller, invite).map(|new| new.map(Arc::new));
    let rewritten = if caller.emergency { rewritten.or(Ok(None)) } else { rewritten };
    if let Ok(Some(invite)) = &rewritten {
        caller = Caller::of_invite(env, caller.source, server, invite, flow, caller.tag);
        core.invite = Some(Arc::clone(invite));
    }
    caller.stir = core.invite.as_ref().and_then(|invite| shaken::claims(env, &caller.source, invite));
    trunk_rules::note_received_numbers(core, env.view, &caller);
    core.caller = Some(Box::new(caller));
    Ok(rewritten?.unwrap_or_else(|| Arc::clone(invite)))
}

/// Rejects an authenticated INVITE that cannot become a call, for example for an unsupported extension or an invalid
/// number. Returns the next state if it was rejected.
fn refuse_unfit(core: &mut Core, env: &Env<'_>, invite: &Message) -> Option<State> {
    if invite.max_forwards() == Some(0) {
        return Some(Clearing::refused(core, env, 483, 25, "too many hops"));
    }
    if let Some(tags) = capabilities::unsupported(invite) {
        let (server, tag) = core.caller.as_ref().map(|caller| (caller.server, caller.tag.clone()))?;
        let mut reply = core.reply(server, 420, &tag)?;
        reply.add(Name::Unsupported, tags);
        core.respond(env, server, 420, reply.finish());
        return Some(Clearing::refused(core, env, 420, 127, "extension not supported"));
    }
    if let Some(why) = core.caller.as_ref().and_then(|caller| caller::unread(env, caller)) {
        let (server, tag) = core.caller.as_ref().map(|caller| (caller.server, caller.tag.clone()))?;
        let mut reply = core.reply(server, 404, &tag)?;
        // The reason text shows the PBX's administrator the expected number format.
        reply.add(Name::Reason, format_args!("Q.850;cause=28;text=\"{why}\""));
        core.respond(env, server, 404, reply.finish());
        return Some(Clearing::refused(core, env, 404, 28, &why.to_string()));
    }
    let session = core.caller.as_ref().and_then(|caller| caller.session);
    let policy = session.unwrap_or(Policy { seconds: env.settings.min_se, min_seconds: env.settings.min_se });
    if invite.session_expires().is_some() && policy.answer(env.now.mono, invite).is_err() {
        let (server, tag) = core.caller.as_ref().map(|caller| (caller.server, caller.tag.clone()))?;
        let mut reply = core.reply(server, 422, &tag)?;
        reply.add(Name::MinSe, env.settings.min_se);
        core.respond(env, server, 422, reply.finish());
        return Some(Clearing::refused(core, env, 422, 127, "session interval too small"));
    }
    if invite.contact().is_none() {
        return Some(Clearing::refused(core, env, 400, 127, "no contact"));
    }
    if lacks_keys(core, env) {
        let unfit = Unfit::BadSdp(sip::sdp::Error::NoKeys);
        core.unfit = Some(unfit);
        return Some(Clearing::refused(core, env, 488, 65, unfit.reason()));
    }
    None
}

/// Whether the caller must use SRTP but offers no keys. A caller without an offer is offered keys later.
fn lacks_keys(core: &mut Core, env: &Env<'_>) -> bool {
    let needs = |caller: &Caller| caller.source.srtp() == Srtp::Required && !caller.emergency;
    let offer = if core.caller.as_deref().is_some_and(needs) { core.callers_offer() } else { return false };
    env.settings.key_secret.is_none() || offer.is_ok_and(|offer| offer.is_some_and(|offer| !is_keyed(&offer)))
}

/// Rejects an unauthenticated sender, without a CDR or a channel.
fn turn_away(core: &mut Core, env: &Env<'_>, invite: &Arc<Message>, flow: &Flow, code: u16) -> State {
    core.count_failure(STRANGER.into(), Direction::Ingress, code);
    core.note(Note::TurnedAway { code });
    let server = core.serve(env, MediaSide::A, flow, invite);
    let tag = core.tag(MediaSide::A);
    core.invite = Some(invite.clone());
    if let Some(mut reply) = core.reply(server, code, &tag) {
        Core::sign(env, &mut reply, Name::Server);
        core.respond(env, server, code, reply.finish());
    }
    Clearing::silent(core, env)
}

fn challenge(core: &mut Core, env: &Env<'_>, invite: &Arc<Message>, flow: &Flow, value: String) -> State {
    core.note(Note::TurnedAway { code: 401 });
    let server = core.serve(env, MediaSide::A, flow, invite);
    let tag = core.tag(MediaSide::A);
    core.invite = Some(invite.clone());
    if let Some(mut reply) = core.reply(server, 401, &tag) {
        reply.add(Name::WwwAuthenticate, value);
        Core::sign(env, &mut reply, Name::Server);
        core.respond(env, server, 401, reply.finish());
    }
    Clearing::silent(core, env)
}
