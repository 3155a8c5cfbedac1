//! Screens a REFER that is forwarded under the policy `pass`.
//!
//! A phone or PBX that receives the REFER places the new call through this switch, where it is screened like any other.
//! A carrier places it in its own network, without a CDR of ours, so the sender must be allowed to dial the target
//! itself.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::IncomingRequest;
use crate::dialog::{forward, replaces};
use crate::identity::numbers;
use crate::records::charging::EndCause;
use crate::setup::gate::{is_metered, plan_target};
use crate::transfer::{refer, refused};
use routing::Refusal;

/// Forwards the REFER to the other leg or rejects it. Returns `false`, with nothing done, if the switch must perform
/// the transfer itself.
#[must_use]
pub(crate) fn pass(core: &mut CommonState, env: &NodeContextWithTime<'_>, request: &IncomingRequest) -> bool {
    try_pass(core, env, request).inspect_err(|why| refused::reject(core, env, request, why)).unwrap_or(true)
}

fn try_pass(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) -> Result<bool, EndCause> {
    let IncomingRequest { side, path, ref message, .. } = *request;
    let forward = |core: &mut CommonState, refer_to| {
        forward::request(core, env, request, refer_to);
        Ok(true)
    };
    // A REFER without a party comes from another call of ours, which has already screened it. One with Replaces is
    // never forwarded.
    let Some(sender) = core.party(side).filter(|_| !replaces::names_dialog(message)) else {
        return forward(core, None);
    };
    let receiver = core.party(side.other());
    // The receiver's new call would not be in the bridge or the recording, which may be those of a linked call.
    let is_shared = core.media.has_recording() || !core.media.members().is_empty() || receiver.is_none();
    if receiver.as_ref().is_some_and(|party| party.dials_through_us()) {
        // The target may be a name or an extension that only the receiver knows.
        let planned =
            refer::read(core, env, side, message).ok().map(|asked| plan_target(core, env, &sender, &asked.number));
        if core.media.is_recording_required() || (is_shared && matches!(planned, Some(Ok(_)))) {
            return Ok(false);
        }
        let forbidden = planned.and_then(Result::err).filter(Refusal::is_forbidden);
        return forbidden.map_or_else(|| forward(core, None), |refusal| Err(refused::by_gate(refusal)));
    }
    let asked = refer::read(core, env, side, message).map_err(refused::unreadable)?;
    let (called, plan) = plan_target(core, env, &sender, &asked.number).map_err(refused::by_gate)?;
    // A carrier would misinterpret an extension or a user name.
    let is_internal = !called.starts_with('+') && plan.attempts.iter().any(|attempt| attempt.plan.is_none());
    if is_metered(env, &sender) || is_internal || is_shared || plan.emergency {
        return Ok(false);
    }
    // Written in the carrier's format, so that it calls the number that was screened.
    let notation = receiver.as_ref().map(|receiver| numbers::notation(env, receiver)).unwrap_or_default();
    let number = trunk::translate::egress(&called, "", &notation, false).replace('#', "%23");
    let host = core.paths[path].leg(side.other()).flow.remote;
    forward(core, Some(format!("<sip:{number}@{host}>")))
}
