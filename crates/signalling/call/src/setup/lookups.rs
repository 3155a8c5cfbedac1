//! External lookups: which ones apply to a call, and what their answers do to it.

mod decision;

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::identity::numbers::signed_caller_number;
use crate::inquiry::ExternalQueryReply;
use crate::note::TraceNote;
use crate::record::Findings;
use crate::setup::gate;
use lookup::{Answer, Failure, Outcome, Request};
use rating::ChargeRole;
use routing::{Attempt, View};
use schema::{E164, Gateway, Lookup, LookupFallback, LookupResult, Name, Ported};
use sip::uri::split_host_port;
use sip::{q850, status};
use trunk::caller::DisplayNamePolicy;

/// The final response and CDR reason of a call that a lookup ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LookupRejection {
    pub(crate) code: u16,
    pub(crate) q850: u16,
    pub(crate) reason: &'static str,
}

const LOOKUP_BLOCKED: LookupRejection =
    LookupRejection { code: status::DECLINE, q850: q850::CALL_REJECTED, reason: "blocked by a lookup" };
const LRN_BLOCKED: LookupRejection =
    LookupRejection { code: status::FORBIDDEN, q850: q850::CALL_REJECTED, reason: "LRN not allowed" };
const LOOKUP_FAILED: LookupRejection =
    LookupRejection { code: status::SERVICE_UNAVAILABLE, q850: q850::TEMPORARY_FAILURE, reason: "lookup failed" };

/// The first lookup that applies to the call, has not been made, and could provide a result that is still missing. A
/// second lookup for the same result is thereby a backup of the first. A decision comes before all others, because it
/// may change the numbers that they ask about.
pub(crate) fn next_request(core: &CommonState, context: &NodeContextWithTime<'_>, caller: &Caller) -> Option<Request> {
    let lookups = context.view.tables().lookups();
    // Providers charge per query, and a suspended account's call is rejected anyway.
    let is_suspended = || context.view.is_suspended(caller.source.to_routing_origin().account());
    if lookups.is_empty() || is_suspended() || caller.source.trunk().is_some_and(|trunk| trunk.tested().is_some()) {
        return None;
    }
    let called = caller.called.parse::<E164>().ok()?;
    let shown = caller.presented_number();
    let did = context.view.number_from(caller.source.to_routing_origin(), called);
    let none = Findings::default();
    let known = caller.findings.as_deref().unwrap_or(&none);
    if let Some(request) = decision::next_request(core, context, caller, called, known) {
        return Some(request);
    }
    let account = did.map_or_else(|| Some(caller.source.account_name()), |did| did.account.clone());
    let trunk = caller.source.to_routing_origin().trunk().map(|trunk| &trunk.name);
    let applies = |row: &Lookup| row.applies_to(called, did.is_some(), trunk, account.as_ref());
    // The decided number gets its lookups as a forwarded attempt.
    let keeps_number = known.decision.as_ref().is_none_or(|decision| decision.destinations.is_empty());
    let keeps_trunks = known.decision.as_ref().is_none_or(|decision| decision.trunks.is_empty());
    let is_missing = |result: &LookupResult| match result {
        LookupResult::Lrn => keeps_number && did.is_none() && !known.is_dipped && context.view.lrn(called).is_none(),
        LookupResult::Name => shown.is_some() && !caller.requests_privacy && known.caller_name.is_empty(),
        LookupResult::Route => keeps_number && keeps_trunks && did.is_none() && known.route.is_empty(),
        LookupResult::Block => true,
        LookupResult::Signature => keeps_number && lacks_signature(core, context, caller, known),
        LookupResult::Decision => false,
    };
    let row =
        lookups.values().find(|row| applies(row) && row.provides.iter().any(is_missing) && !is_made(known, row))?;
    Some(Request { lookup: row.clone(), called, caller: shown, description: None })
}

/// Like [`next_request`], for the outside number of a forwarded or transferred attempt, as if its account had dialled
/// it. `payer` is the transferor.
pub(crate) fn next_request_for_attempt(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    payer: Option<&Caller>,
    attempt: &Attempt,
) -> Option<Request> {
    let is_redirected = attempt.bill_to.as_ref().is_some_and(|payer| payer.role == ChargeRole::Forwarder);
    let caller = payer.or(core.caller.as_deref())?;
    let lookups = context.view.tables().lookups();
    if lookups.is_empty() {
        return None;
    }
    let is_forwarded =
        is_redirected || attempt.forwarded_by.is_some() || caller.destination_number_from_lookup().is_some();
    let is_new = attempt.plan.is_some() && (payer.is_some() || is_forwarded);
    if !is_new || core.is_emergency() || context.view.may_be_emergency(&attempt.called) {
        return None;
    }
    let called = attempt.called.parse::<E164>().ok()?;
    let none = Findings::default();
    let known = core.setup.route.as_ref()?.lookup_findings_for(attempt).unwrap_or(&none);
    let trunk = context.view.forwarding_trunk(attempt).or(caller.source.to_routing_origin().trunk());
    let payer = attempt.payer(&caller.source.account_name());
    // A number to which a carrier has redirected the attempt keeps that carrier.
    let lacks_lrn = !known.is_dipped && context.view.lrn(called).is_none() && payer.number == attempt.called;
    let is_useful = |row: &Lookup| {
        row.provides(LookupResult::Block)
            || (lacks_lrn && row.provides(LookupResult::Lrn))
            || (row.provides(LookupResult::Signature) && lacks_signature(core, context, caller, known))
    };
    let mut rows = lookups.values().filter(|row| is_useful(row) && !is_made(known, row));
    let row = rows.find(|row| row.applies_to(called, false, trunk.map(|trunk| &trunk.name), Some(&payer.account)))?;
    Some(Request { lookup: row.clone(), called, caller: caller.presented_number(), description: None })
}

/// Whether the call has a caller ID that neither a lookup nor the caller has signed.
fn lacks_signature(core: &CommonState, context: &NodeContextWithTime<'_>, caller: &Caller, known: &Findings) -> bool {
    let has_signature = caller.stir.as_ref().is_some_and(|stir| !stir.origid.is_empty());
    let invite = if has_signature { core.setup.invite.as_deref() } else { None };
    let signed = invite.and_then(|invite| signed_caller_number(context, &caller.source, invite));
    let is_signed = signed.is_some() && (signed == caller.identity.asserted || signed == caller.identity.from);
    caller.presented_number().is_some() && known.signatures.is_empty() && !is_signed
}

/// The Identity values from the lookups for an attempt's number, or else from those for the dialled number.
pub(crate) fn looked_up_signatures<'a>(core: &'a CommonState, caller: &'a Caller, attempt: &Attempt) -> &'a [String] {
    let own = core.setup.route.as_ref().and_then(|route| route.lookup_findings_for(attempt));
    own.or(caller.findings.as_deref()).map(|findings| findings.signatures.as_slice()).unwrap_or_default()
}

fn is_made(known: &Findings, row: &Lookup) -> bool {
    known.lookups.split(' ').any(|made| made.split('=').next() == Some(&*row.name))
}

/// Adds the outcome of a lookup to the CDR column `lookups`.
fn add_outcome(findings: &mut Findings, row: &Lookup, outcome: &str) {
    let separator = if findings.lookups.is_empty() { "" } else { " " };
    findings.lookups.extend([separator, &row.name, "=", outcome]);
}

/// The outcome in a reply; `None` is a timeout.
fn read_outcome(reply: Option<ExternalQueryReply>) -> Outcome {
    if let Some(ExternalQueryReply::Lookup(outcome)) = reply { outcome } else { Outcome::Failed(Failure::Timeout) }
}

/// Applies the reply to a request of [`next_request`]; `None` is a timeout.
///
/// # Errors
/// Returns the rejection if the lookup blocks the call, or has failed and is configured to reject it then.
pub(crate) fn apply_reply(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &Request,
    reply: Option<ExternalQueryReply>,
) -> Result<(), LookupRejection> {
    let Some(mut caller) = core.caller.take() else { return Ok(()) };
    if request.description.is_some() {
        let verdict = decision::store_outcome(core, context, &mut caller, request, read_outcome(reply));
        core.caller = Some(caller);
        return verdict;
    }
    let name = record_outcome(core, context, caller.findings.get_or_insert_default(), request, reply);
    let caller = core.caller.insert(caller);
    name.map(|name| set_name(caller, name))
}

/// Like [`apply_reply`], for a request of [`next_request_for_attempt`]. An LRN replaces the attempt and its
/// alternatives.
pub(crate) fn apply_reply_for_attempt(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &mut CallAttempt,
    (request, reply): (&Request, Option<ExternalQueryReply>),
) -> Result<(), LookupRejection> {
    let mut known = core
        .setup
        .route
        .as_ref()
        .and_then(|route| route.lookup_findings_for(&attempt.plan))
        .cloned()
        .unwrap_or_default();
    let was_dipped = known.is_dipped;
    let verdict = record_outcome(core, context, &mut known, request, reply);
    let ported = if was_dipped { None } else { known.lrn().map(|lrn| Ported { number: request.called, lrn }) };
    let (Some(route), Some(caller)) =
        (&mut core.setup.route, attempt.forwarding_or_transferring_caller().or(core.caller.as_deref()))
    else {
        return Ok(());
    };
    let query = gate::build_routing_query(
        context,
        caller.source.to_routing_origin(),
        &attempt.plan.called,
        core.rng.next_u64(),
    );
    let trunks: &[String] = match caller.lookup_decision() {
        Some(decision) if caller.destination_number_from_lookup() == Some(request.called) => &decision.trunks,
        Some(_) | None => &[],
    };
    let planned = verdict.and_then(|_| {
        match ported.map(|ported| context.view.plan_ported(&query, &attempt.plan, ported, trunks)) {
            Some(Err(refusal)) if refusal.is_forbidden() => Err(LRN_BLOCKED),
            // A routing number without a route is ignored (RFC 4694 §5.1).
            planned => Ok(planned.and_then(Result::ok)),
        }
    });
    route.forwarding_lookups = planned.is_ok().then(|| Box::new((request.called, known)));
    let Some(planned) = planned.transpose() else { return Ok(()) };
    route.drop_alternatives(&attempt.plan);
    planned?.attempts.into_iter().rev().for_each(|next| route.attempts.push_front(next));
    if let Some(next) = route.take_next_attempt() {
        (attempt.plan, attempt.flags.has_others) = next;
    }
    Ok(())
}

/// Adds the outcome of a lookup to `findings` and the trace, and returns the caller's name if it has one.
fn record_outcome(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    findings: &mut Findings,
    request: &Request,
    reply: Option<ExternalQueryReply>,
) -> Result<Option<String>, LookupRejection> {
    let outcome = read_outcome(reply);
    let row = &request.lookup;
    let mut name = outcome.name();
    let result = match outcome {
        Outcome::Answered(answer) | Outcome::Cached(answer) => with_trunks(context.view, row, answer),
        Outcome::Failed(failure) => Err(failure),
    };
    let text = match &result {
        Ok(answer) => format!("{name}, {}", describe_answer(answer)),
        Err(failure) => {
            name = failure.name();
            format!("failed, {failure}")
        }
    };
    core.add_trace_note(TraceNote::Found { what: format!("lookup {}: {text}", row.name).into() });
    add_outcome(findings, row, name);
    match result {
        Ok(answer) if answer.is_blocked => Err(LOOKUP_BLOCKED),
        Ok(answer) => {
            let lacks_lrn =
                context.view.active_number(request.called).is_none() && context.view.lrn(request.called).is_none();
            if row.provides(LookupResult::Lrn) && lacks_lrn && !findings.is_dipped && !answer.is_portability_unknown {
                findings.set_lrn(answer.lrn);
            }
            if findings.route.is_empty() {
                findings.route = answer.route;
            }
            if findings.signatures.is_empty() {
                findings.signatures = answer.signatures;
            }
            Ok(answer.name)
        }
        Err(_) if row.on_failure == LookupFallback::Reject => Err(LOOKUP_FAILED),
        Err(_) => Ok(None),
    }
}

/// Replaces the targets of an answer's route with the trunks that they name, among those that the lookup may choose.
fn with_trunks(view: &View, row: &Lookup, answer: Answer) -> Result<Answer, Failure> {
    let mut trunks: Vec<String> = Vec::new();
    for target in &answer.route {
        let is_at = |gateway: &Gateway| {
            let (host, port) = split_host_port(target).unwrap_or_default();
            let (own_host, own_port) = gateway.host_port();
            host.trim_matches(['[', ']']).eq_ignore_ascii_case(own_host)
                && port.zip(own_port).is_none_or(|(a, b)| a == b)
        };
        let egress = |name: &Name| view.trunk(name).and_then(|trunk| trunk.egress.as_ref());
        let fits = |name: &&Name| ***name == **target || egress(name).is_some_and(|to| to.gateways.iter().any(is_at));
        if let Some(name) = row.routes.iter().find(fits).map(ToString::to_string)
            && !trunks.contains(&name)
        {
            trunks.push(name);
        }
    }
    if trunks.is_empty() && !answer.route.is_empty() && !answer.is_blocked {
        return Err(Failure::Invalid);
    }
    Ok(Answer { route: trunks, ..answer })
}

/// Describes an answer for the SIP trace.
fn describe_answer(answer: &Answer) -> String {
    let parts = [
        answer.is_blocked.then(|| "blocked".to_owned()),
        answer.lrn.map(|lrn| format!("LRN {lrn}")),
        answer.name.as_ref().map(|name| format!("name {name:?}")),
        (!answer.route.is_empty()).then(|| format!("route {}", answer.route.join(" "))),
        (!answer.signatures.is_empty()).then(|| "signature".to_owned()),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}

/// Stores the caller's looked-up name, unless the call has one already or the caller requests privacy.
pub(crate) fn set_name(caller: &mut Caller, name: Option<String>) {
    if caller.requests_privacy {
        return;
    }
    let Some(name) = name else { return };
    let findings = caller.findings.get_or_insert_default();
    if findings.caller_name.is_empty() {
        findings.caller_name = name;
    }
    allow_name(caller);
}

/// Lets a looked-up name be shown even if the caller's own name is not, because its caller ID was replaced.
pub(crate) fn allow_name(caller: &mut Caller) {
    let has_name = caller.findings.as_ref().is_some_and(|findings| !findings.caller_name.is_empty());
    if has_name && caller.identity.names == DisplayNamePolicy::None {
        caller.identity.names = DisplayNamePolicy::WithoutNumbers;
    }
}

/// The caller's looked-up name as a quoted string (RFC 3261 §25.1).
pub(crate) fn display_name(caller: &Caller) -> Option<String> {
    let name = Some(&caller.findings.as_ref()?.caller_name).filter(|name| !name.is_empty())?;
    Some(format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\"")))
}
