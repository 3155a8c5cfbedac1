//! Preconditions (RFC 3312) on one leg only. They work end to end only if reliable provisional responses do (§11).
//!
//! Our SDP answer depends on the callee's, so the callee is called without waiting for the caller's reservation. Its
//! 2xx waits instead.

use crate::context::NodeContextWithTime;
use crate::core::attempt::CallAttempt;
use crate::core::event::IncomingRequest;
use crate::core::{CommonState, peer, reliability};
use crate::dialog::{at_relay, local, offers};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::setup::{fork, offer, provisional};
use sip::sdp::preconditions::are_unmet;
use sip::{Message, Method, Name, status};
use std::time::Duration;

/// The longest wait of a callee's 2xx for the caller's reservation. The callee hears silence meanwhile.
const MAX_PRECONDITION_WAIT: Duration = Duration::from_secs(4);

/// Whether a request is an offer with which the caller may report its reservation to us.
pub(crate) fn is_report(core: &CommonState, request: &IncomingRequest) -> bool {
    core.media.has_local_preconditions(MediaSide::A)
        && core.media.has_sdp_from_both_sides()
        && request.side == MediaSide::A
        && matches!(request.message.method(), Method::Update | Method::Prack)
        && request.message.has_sdp()
}

/// Answers such a request. If it also changes the session, the callee gets a re-INVITE once it has answered.
pub(crate) fn answer_report(core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &IncomingRequest) {
    if request.message.method() == Method::Prack {
        local::answer_prack(core, context, request);
    } else if offers::begin_exchange(core, context, request) {
        match at_relay::answer_offer(core, request) {
            Ok(answer) => local::send_response(core, context, request, None, Some(answer), None),
            Err(error) => core.reject_unacceptable_sdp(context, request.server, error),
        }
    }
    if !is_reserving(core) {
        core.setup.reliability.iter_mut().for_each(|own| own.reserves_until = None);
    }
}

fn is_reserving(core: &CommonState) -> bool {
    core.media.last_received_description(MediaSide::A).is_some_and(|sdp| are_unmet(&sdp))
}

/// Makes the callee's `answer` wait if the caller has not reserved its resources yet. The caller needs the SDP answer
/// for that, and gets it in a 183 unless it has it already.
pub(crate) fn delay_answer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    answer: &Message,
) -> Option<()> {
    core.caller.as_deref().filter(|caller| reliability::is_wanted_by_caller(caller))?;
    let first = core.callers_offer().ok()?.filter(|offer| are_unmet(offer))?;
    let path = fork::path_of(core, context, attempt, answer)?;
    if core.leg_pairs[path].early_sdp.is_none() || offer::suppresses_early_media(core, attempt) {
        let body = core.leg_pairs[path]
            .callee_sdp_after_response(answer)
            .or_else(|| core.leg_pairs[path].early_sdp.clone())?;
        core.media.reopen_offer(MediaSide::A, first);
        if !core.leg_pairs[path].has_early_update {
            core.restore_offer_of_attempt(context, attempt);
        }
        let sdp = core.media.process_answer(&mut core.effects, MediaSide::B, &body, true, false).ok()?;
        provisional::note_sdp_to_caller(core, path, true);
        let path = &mut core.leg_pairs[path];
        path.early_sdp = Some(body);
        path.is_announced = true;
        let tag = path.leg(MediaSide::A).dialog.local_tag().to_owned();
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
        reliability::send_provisional_response(core, context, (status::SESSION_PROGRESS, b""), (&tag, true), |reply| {
            reply.header(Name::Require, peer::OPTION_PRECONDITION).finish_with("application/sdp", &sdp)
        });
    }
    core.setup.reliability.as_mut()?.reserves_until =
        is_reserving(core).then_some(context.now.mono + MAX_PRECONDITION_WAIT);
    Some(())
}
