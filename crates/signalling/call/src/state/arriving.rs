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
use crate::media::has_usable_keys;
use crate::note::TraceNote;
use crate::settings::UnknownSourcePolicy;
use crate::setup::shaken;
use crate::state::{AdmittingState, ClearingState, PagerMessage, State};
use schema::Srtp;
use sip::{Flow, Message, Method, Name, q850, status};
use std::sync::Arc;

/// The value of the `trunk` metrics label for calls from unauthenticated sources.
const UNKNOWN_TRUNK_LABEL: &str = "unknown";

pub(super) fn on_event(core: &mut CommonState, context: &NodeContextWithTime<'_>, event: StateMachineEvent) -> State {
    if let StateMachineEvent::Invite { message, flow } = event {
        return on_initial_invite(core, context, &message, &flow);
    }
    if let StateMachineEvent::Hangup { .. } = event {
        ClearingState::without_response_or_cdr(core, context)
    } else {
        State::Arriving
    }
}

fn on_initial_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    invite: &Arc<Message>,
    flow: &Flow,
) -> State {
    let source = match authentication::identify_source(context, invite, flow) {
        AuthOutcome::Known(source, by) => {
            core.add_trace_note(TraceNote::Recognised { from: source.to_trace_party(), by });
            source
        }
        AuthOutcome::Stranger if context.settings.unknown_source == UnknownSourcePolicy::Silent => {
            core.count_failure(UNKNOWN_TRUNK_LABEL.into(), TrunkDirection::Ingress, 0);
            core.add_trace_note(TraceNote::TurnedAway { code: 0 });
            return ClearingState::without_response_or_cdr(core, context);
        }
        AuthOutcome::Stranger | AuthOutcome::Wrong => {
            return reject_without_cdr(core, context, invite, flow, status::FORBIDDEN, None);
        }
        AuthOutcome::Refused(code) => return reject_without_cdr(core, context, invite, flow, code, None),
        AuthOutcome::Challenge(value) => {
            return reject_without_cdr(core, context, invite, flow, status::UNAUTHORIZED, Some(value));
        }
    };
    if invite.method() == Method::Message {
        return PagerMessage::receive_message(core, context, source, invite, flow);
    }
    let server = core.create_server_transaction(context, MediaSide::A, flow, invite);
    core.respond_with_status(context, server, status::TRYING);
    begin_call(core, context, source, server, invite, flow)
}

/// Begins the call of an authenticated `source`. `server` is the transaction of its INVITE, or 0 without one.
pub(super) fn begin_call(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    source: TrunkOrUser,
    server: u32,
    invite: &Arc<Message>,
    flow: &Flow,
) -> State {
    core.effects.push_back(Effect::Event(Count::Attempt {
        trunk: source.trunk_metric_label(),
        direction: TrunkDirection::Ingress,
    }));
    let Ok(invite) = &adopt_caller(core, context, source, server, invite, flow) else {
        return ClearingState::reject_before_dialling(
            core,
            context,
            status::MESSAGE_TOO_LARGE,
            q850::INTERWORKING,
            "too large for the trunk's rules",
        );
    };
    if let Some(caller) = &mut core.caller {
        crate::setup::emergency::recognise_callback(context, caller, invite);
    }
    let claim = core.caller.as_ref().and_then(|caller| forwarded::find_claimed_delivery(context, caller, invite));
    if let Some(state) = reject_unsupported_invite(core, context, server, invite) {
        return state;
    }
    match claim {
        Some(claim) => AdmittingState::request_forwarded_caller_id_check(core, context, claim),
        None => AdmittingState::request_ingress_channel(core, context, context.now.mono),
    }
}

/// Makes `source` the call's caller, and returns its INVITE as its ISUP and the trunk's rules leave it.
///
/// # Errors
/// Fails if the rules make the INVITE too large. An emergency call then continues without them.
pub(crate) fn adopt_caller(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    source: TrunkOrUser,
    server: u32,
    invite: &Arc<Message>,
    flow: &Flow,
) -> Result<Arc<Message>, RewriteTooLargeError> {
    let tag = core.generate_tag(MediaSide::A);
    let read = sip_i::received_invite(core, context, &source, invite);
    let is_too_large = read.is_err();
    let read = read.ok().flatten().map(Arc::new);
    let invite = read.as_ref().unwrap_or(invite);
    let mut caller = Caller::from_invite(context, source, server, invite, flow, tag);
    core.setup.invite = Some(Arc::clone(invite));
    let rewritten = trunk_rules::received_invite(core, &caller, invite).map(|new| new.map(Arc::new));
    let rewritten = if is_too_large { Err(RewriteTooLargeError) } else { rewritten };
    let rewritten = if caller.is_emergency { rewritten.or(Ok(None)) } else { rewritten };
    if let Ok(Some(invite)) = &rewritten {
        caller = Caller::from_invite(context, caller.source, server, invite, flow, caller.tag);
        core.setup.invite = Some(Arc::clone(invite));
    }
    caller.stir = core.setup.invite.as_ref().and_then(|invite| shaken::read_claims(context, &caller.source, invite));
    trunk_rules::begin_leg(core, &caller, None);
    trunk_rules::note_received_numbers(core, context.view, &caller);
    core.caller = Some(Box::new(caller));
    Ok(rewritten?.unwrap_or_else(|| Arc::clone(invite)))
}

/// Rejects an authenticated INVITE that cannot become a call, for example for an unsupported extension or an invalid
/// number. Returns the next state if it was rejected.
fn reject_unsupported_invite(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    invite: &Message,
) -> Option<State> {
    if invite.max_forwards() == Some(0) {
        return Some(ClearingState::reject_before_dialling(
            core,
            context,
            status::TOO_MANY_HOPS,
            q850::EXCHANGE_ROUTING_ERROR,
            "too many hops",
        ));
    }
    if local::reject_unknown_extensions(core, context, server, invite, &capabilities::END_TO_END_OPTION_TAGS) {
        return Some(ClearingState::reject_before_dialling(
            core,
            context,
            status::BAD_EXTENSION,
            q850::INTERWORKING,
            "extension not supported",
        ));
    }
    if let Some(why) = core.caller.as_ref().and_then(|caller| caller::find_dialling_error(context, caller))
        && crate::bridge::join_header(core).is_none()
    {
        // The reason text shows the PBX's administrator the expected number format.
        core.respond_with_headers(context, server, status::NOT_FOUND, |reply| {
            reply.add(Name::Reason, format!("Q.850;cause=28;text=\"{why}\""))
        });
        return Some(ClearingState::reject_before_dialling(
            core,
            context,
            status::NOT_FOUND,
            q850::INVALID_NUMBER_FORMAT,
            &why.to_string(),
        ));
    }
    if session_timers::reject_short_interval(core, context, server, invite) {
        return Some(ClearingState::reject_before_dialling(
            core,
            context,
            status::SESSION_INTERVAL_TOO_SMALL,
            q850::INTERWORKING,
            "session interval too small",
        ));
    }
    if invite.contact().is_none() {
        return Some(ClearingState::reject_before_dialling(
            core,
            context,
            status::BAD_REQUEST,
            q850::INTERWORKING,
            "no contact",
        ));
    }
    if !core.is_placed_by_api() && lacks_keys(core, context) {
        let unfit = MediaMismatch::BadSdp(sip::sdp::SdpError::NoKeys);
        core.setup.media_mismatch = Some(unfit);
        return Some(ClearingState::reject_before_dialling(
            core,
            context,
            status::NOT_ACCEPTABLE_HERE,
            q850::BEARER_CAPABILITY_NOT_IMPLEMENTED,
            unfit.cdr_reason(),
        ));
    }
    None
}

/// Whether the caller must use SRTP but offers no keys. A caller without an offer is offered keys later.
fn lacks_keys(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> bool {
    let needs = |caller: &Caller| caller.source.srtp_policy() == Srtp::Required && !caller.is_emergency;
    let offer = if core.caller.as_deref().is_some_and(needs) { core.callers_offer() } else { return false };
    context.settings.key_secret.is_none()
        || offer.is_ok_and(|offer| offer.is_some_and(|offer| !has_usable_keys(&offer)))
}

/// Rejects an unauthenticated sender, or sends it a `digest` challenge, without a CDR or a channel.
fn reject_without_cdr(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    invite: &Arc<Message>,
    flow: &Flow,
    code: u16,
    digest: Option<String>,
) -> State {
    if digest.is_none() {
        core.count_failure(UNKNOWN_TRUNK_LABEL.into(), TrunkDirection::Ingress, code);
    }
    core.add_trace_note(TraceNote::TurnedAway { code });
    let server = core.create_server_transaction(context, MediaSide::A, flow, invite);
    core.respond_with_headers(context, server, code, |reply| {
        digest.into_iter().for_each(|challenge| reply.add(Name::WwwAuthenticate, challenge));
        CommonState::add_product_header(context, reply, Name::Server);
    });
    ClearingState::without_response_or_cdr(core, context)
}
