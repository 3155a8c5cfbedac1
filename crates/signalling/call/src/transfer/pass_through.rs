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
pub(crate) fn forward_refer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) -> bool {
    try_pass(core, context, request)
        .inspect_err(|why| refused::reject_refer(core, context, request, why))
        .unwrap_or(true)
}

fn try_pass(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &IncomingRequest,
) -> Result<bool, EndCause> {
    let IncomingRequest { side, path, ref message, .. } = *request;
    let forward = |core: &mut CommonState, refer_to| {
        forward::forward_request(core, context, request, refer_to);
        Ok(true)
    };
    // A REFER without a party comes from another call of ours, which has already screened it. One with Replaces is
    // never forwarded.
    if replaces::names_dialog(message) {
        return forward(core, None);
    }
    let Some(sender) = core.party_on_side(side) else { return forward(core, None) };
    let receiver = core.party_on_side(side.other());
    // The receiver's new call would not be in the bridge or the recording, which may be those of a linked call.
    let is_shared = core.media.has_recording() || !core.media.bridge_members().is_empty() || receiver.is_none();
    if receiver.as_ref().is_some_and(|party| party.is_customer()) {
        // The target may be a name or an extension that only the receiver knows.
        let planned = refer::parse_refer(core, context, side, message)
            .ok()
            .map(|asked| plan_target(core, context, &sender, &asked.number));
        if core.media.is_recording_required() || (is_shared && matches!(planned, Some(Ok(_)))) {
            return Ok(false);
        }
        let forbidden = planned.and_then(Result::err).filter(Refusal::is_forbidden);
        return forbidden
            .map_or_else(|| forward(core, None), |refusal| Err(refused::end_cause_for_routing_refusal(refusal)));
    }
    let asked = refer::parse_refer(core, context, side, message).map_err(refused::end_cause_for_invalid_refer)?;
    let (called, plan) =
        plan_target(core, context, &sender, &asked.number).map_err(refused::end_cause_for_routing_refusal)?;
    // A carrier would misinterpret an extension or a user name.
    let is_internal = !called.starts_with('+') && plan.attempts.iter().any(|attempt| attempt.plan.is_none());
    if is_metered(context, &sender) || is_internal || is_shared || plan.emergency {
        return Ok(false);
    }
    // Written in the carrier's format, so that it calls the number that was screened.
    let notation = receiver.as_ref().map(|receiver| numbers::notation_of_party(context, receiver)).unwrap_or_default();
    let number = trunk::translate::egress(&called, "", &notation, false).replace('#', "%23");
    let host = core.leg_pairs[path].leg(side.other()).flow.remote;
    forward(core, Some(format!("<sip:{number}@{host}>")))
}
