//! Asks the provider's service for a [decision](crate::decision) on a new call, and stores it with the caller.

use super::{LOOKUP_FAILED, LookupRejection, add_outcome, is_made};
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::caller::Caller;
use crate::decision::{self, UndecidedCall};
use crate::note::TraceNote;
use crate::record::Findings;
use lookup::{Answer, Failure, Outcome, Request};
use schema::{E164, LookupFallback};

fn describe_call<'a>(context: &'a NodeContextWithTime<'_>, caller: &'a Caller, called: E164) -> UndecidedCall<'a> {
    UndecidedCall {
        view: context.view,
        origin: caller.source.to_routing_origin(),
        called,
        identity: &caller.identity,
        at: caller.started,
    }
}

/// The next request for a decision, unless the call has one or every lookup that could give one has been made.
pub(super) fn next_request(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &Caller,
    called: E164,
    known: &Findings,
) -> Option<Request> {
    if known.decision.is_some() {
        return None;
    }
    let call = describe_call(context, caller, called);
    let row = call.list_lookups().find(|row| !is_made(known, row))?;
    let mut headers = Vec::new();
    if let Some(invite) = core.setup.invite.as_deref() {
        for field in invite.fields() {
            let name = std::str::from_utf8(invite.field_name(field));
            let value = std::str::from_utf8(invite.field_value(field));
            headers.extend(name.ok().zip(value.ok()));
        }
    }
    Some(call.build_request(row, Some(core.id.to_string()), &headers))
}

/// Stores the outcome of a request of [`next_request`] in the caller's findings and the trace.
///
/// # Errors
/// Returns the rejection if the service rejects the call, or has failed and is configured to reject it then.
pub(super) fn store_outcome(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    caller: &mut Caller,
    request: &Request,
    outcome: Outcome,
) -> Result<(), LookupRejection> {
    let row = &request.lookup;
    let mut record = |caller: &mut Caller, outcome: &str, text: &str| {
        core.add_trace_note(TraceNote::Found { what: format!("lookup {}: {text}", row.name).into() });
        add_outcome(caller.findings.get_or_insert_default(), row, outcome);
    };
    let failure: Failure = match outcome {
        Outcome::Failed(failure) => failure,
        Outcome::Answered(Answer { decision, .. }) | Outcome::Cached(Answer { decision, .. }) => {
            let Some(reply) = decision else {
                record(caller, "answered", "answered, nothing");
                return Ok(());
            };
            if let Some(code) = reply.reject {
                record(caller, "answered:reject", &format!("answered, rejects with {code}"));
                let q850 = trunk::cause::q850_of_sip(code).into();
                return Err(LookupRejection { code, q850, reason: "rejected by a lookup" });
            }
            match describe_call(context, caller, request.called).validate_lookup_decision(row, &reply) {
                Ok(accepted) => {
                    let outcome = format!("answered{}", decision::list_changes(&reply, &accepted));
                    record(caller, &outcome, &format!("answered, {}", decision::describe_decision(&accepted)));
                    caller.findings.get_or_insert_default().decision = Some(Box::new(accepted));
                    caller.apply_caller_id_from_lookup();
                    return Ok(());
                }
                Err(failure) => failure,
            }
        }
    };
    record(caller, failure.name(), &format!("failed, {failure}"));
    if row.on_failure == LookupFallback::Reject { Err(LOOKUP_FAILED) } else { Ok(()) }
}
