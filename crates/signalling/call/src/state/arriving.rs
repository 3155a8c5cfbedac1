//! Handles the initial INVITE: identifies the sender, validates the request and reads the called number.

use crate::capabilities;
use crate::context::NodeContextWithTime;
use crate::core::caller::{self, Caller};
use crate::core::encryption::MediaMismatch;
use crate::core::event::StateMachineEvent;
use crate::core::trunk_rules::{self, RewriteTooLargeError};
use crate::core::{CommonState, forwarded, sip_i};
use crate::dialog::{local, session_timers};
use crate::effect::{Effect, MediaSide, MetricEvent as Count, TrunkDirection};
use crate::identity::authentication::{self, AuthOutcome};
use crate::identity::source::TrunkOrUser;
use crate::media::is_keyed;
use crate::note::TraceNote;
use crate::settings::UnknownSourcePolicy;
use crate::setup::shaken;
use crate::state::{AdmittingState, ClearingState, PagerMessage, State};
use schema::Srtp;
use sip::{Flow, Message, Method, Name};
use std::sync::Arc;

/// The value of the `trunk` metrics label for calls from unauthenticated sources.
const UNKNOWN_TRUNK_LABEL: &str = "unknown";

pub(super) fn on_event(core: &mut CommonState, env: &NodeContextWithTime<'_>, event: StateMachineEvent) -> State {
    if let StateMachineEvent::Invite { message, flow } = event {
        return arrive(core, env, &message, &flow);
    }
    if let StateMachineEvent::Hangup { .. } = event { ClearingState::silent(core, env) } else { State::Arriving }
}

fn arrive(core: &mut CommonState, env: &NodeContextWithTime<'_>, invite: &Arc<Message>, flow: &Flow) -> State {
    let source = match authentication::identify_source(env, invite, flow) {
        AuthOutcome::Known(source, by) => {
            core.note(TraceNote::Recognised { from: source.party(), by });
            source
        }
        AuthOutcome::Stranger if env.settings.unknown_source == UnknownSourcePolicy::Silent => {
            core.count_failure(UNKNOWN_TRUNK_LABEL.into(), TrunkDirection::Ingress, 0);
            core.note(TraceNote::TurnedAway { code: 0 });
            return ClearingState::silent(core, env);
        }
        AuthOutcome::Stranger | AuthOutcome::Wrong => return turn_away(core, env, invite, flow, 403, None),
        AuthOutcome::Refused(code) => return turn_away(core, env, invite, flow, code, None),
        AuthOutcome::Challenge(value) => return turn_away(core, env, invite, flow, 401, Some(value)),
    };
    if invite.method() == Method::Message {
        return PagerMessage::begin(core, env, source, invite, flow);
    }
    let server = core.serve(env, MediaSide::A, flow, invite);
    core.refuse(env, server, 100);
    begin(core, env, source, server, invite, flow)
}

/// Begins the call of an authenticated `source`. `server` is the transaction of its INVITE, or 0 without one.
pub(super) fn begin(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    source: TrunkOrUser,
    server: u32,
    invite: &Arc<Message>,
    flow: &Flow,
) -> State {
    core.out.push_back(Effect::Event(Count::Attempt { trunk: source.metric(), direction: TrunkDirection::Ingress }));
    let Ok(invite) = &adopt(core, env, source, server, invite, flow) else {
        return ClearingState::refused(core, env, 513, 127, "too large for the trunk's rules");
    };
    if let Some(caller) = &mut core.caller {
        crate::setup::emergency::recognise_callback(env, caller, invite);
    }
    let claim = core.caller.as_ref().and_then(|caller| forwarded::claim(env, caller, invite));
    if let Some(state) = refuse_unfit(core, env, server, invite) {
        return state;
    }
    match claim {
        Some(claim) => AdmittingState::check_delivery(core, env, claim),
        None => AdmittingState::enter(core, env, env.now.mono),
    }
}

/// Makes `source` the call's caller, and returns its INVITE as its ISUP and the trunk's rules leave it.
///
/// # Errors
/// Fails if the rules make the INVITE too large. An emergency call then continues without them.
pub(crate) fn adopt(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    source: TrunkOrUser,
    server: u32,
    invite: &Arc<Message>,
    flow: &Flow,
) -> Result<Arc<Message>, RewriteTooLargeError> {
    let tag = core.tag(MediaSide::A);
    let read = sip_i::received_invite(core, env, &source, invite);
    let is_too_large = read.is_err();
    let read = read.ok().flatten().map(Arc::new);
    let invite = read.as_ref().unwrap_or(invite);
    let mut caller = Caller::of_invite(env, source, server, invite, flow, tag);
    core.setup.invite = Some(Arc::clone(invite));
    let rewritten = trunk_rules::received_invite(core, &caller, invite).map(|new| new.map(Arc::new));
    let rewritten = if is_too_large { Err(RewriteTooLargeError) } else { rewritten };
    let rewritten = if caller.emergency { rewritten.or(Ok(None)) } else { rewritten };
    if let Ok(Some(invite)) = &rewritten {
        caller = Caller::of_invite(env, caller.source, server, invite, flow, caller.tag);
        core.setup.invite = Some(Arc::clone(invite));
    }
    caller.stir = core.setup.invite.as_ref().and_then(|invite| shaken::claims(env, &caller.source, invite));
    trunk_rules::begin_leg(core, &caller, None);
    trunk_rules::note_received_numbers(core, env.view, &caller);
    core.caller = Some(Box::new(caller));
    Ok(rewritten?.unwrap_or_else(|| Arc::clone(invite)))
}

/// Rejects an authenticated INVITE that cannot become a call, for example for an unsupported extension or an invalid
/// number. Returns the next state if it was rejected.
fn refuse_unfit(core: &mut CommonState, env: &NodeContextWithTime<'_>, server: u32, invite: &Message) -> Option<State> {
    if invite.max_forwards() == Some(0) {
        return Some(ClearingState::refused(core, env, 483, 25, "too many hops"));
    }
    if local::refuse_unknown(core, env, server, invite, &capabilities::END_TO_END_OPTION_TAGS) {
        return Some(ClearingState::refused(core, env, 420, 127, "extension not supported"));
    }
    if let Some(why) = core.caller.as_ref().and_then(|caller| caller::unread(env, caller))
        && crate::bridge::header(core).is_none()
    {
        // The reason text shows the PBX's administrator the expected number format.
        core.refuse_with(env, server, 404, |reply| reply.add(Name::Reason, format!("Q.850;cause=28;text=\"{why}\"")));
        return Some(ClearingState::refused(core, env, 404, 28, &why.to_string()));
    }
    if session_timers::refuse_too_short(core, env, server, invite) {
        return Some(ClearingState::refused(core, env, 422, 127, "session interval too small"));
    }
    if invite.contact().is_none() {
        return Some(ClearingState::refused(core, env, 400, 127, "no contact"));
    }
    if !core.is_placed() && lacks_keys(core, env) {
        let unfit = MediaMismatch::BadSdp(sip::sdp::SdpError::NoKeys);
        core.setup.unfit = Some(unfit);
        return Some(ClearingState::refused(core, env, 488, 65, unfit.reason()));
    }
    None
}

/// Whether the caller must use SRTP but offers no keys. A caller without an offer is offered keys later.
fn lacks_keys(core: &mut CommonState, env: &NodeContextWithTime<'_>) -> bool {
    let needs = |caller: &Caller| caller.source.srtp() == Srtp::Required && !caller.emergency;
    let offer = if core.caller.as_deref().is_some_and(needs) { core.callers_offer() } else { return false };
    env.settings.key_secret.is_none() || offer.is_ok_and(|offer| offer.is_some_and(|offer| !is_keyed(&offer)))
}

/// Rejects an unauthenticated sender, or sends it a `digest` challenge, without a CDR or a channel.
fn turn_away(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    invite: &Arc<Message>,
    flow: &Flow,
    code: u16,
    digest: Option<String>,
) -> State {
    if digest.is_none() {
        core.count_failure(UNKNOWN_TRUNK_LABEL.into(), TrunkDirection::Ingress, code);
    }
    core.note(TraceNote::TurnedAway { code });
    let server = core.serve(env, MediaSide::A, flow, invite);
    core.refuse_with(env, server, code, |reply| {
        digest.into_iter().for_each(|challenge| reply.add(Name::WwwAuthenticate, challenge));
        CommonState::sign(env, reply, Name::Server);
    });
    ClearingState::silent(core, env)
}
