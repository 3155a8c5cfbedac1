//! External lookups: which ones apply to a call, and what their answers do to it.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::reason_of;
use crate::core::caller::Caller;
use crate::identity::numbers;
use crate::input::Refused;
use crate::note::Note;
use crate::record::Findings;
use lookup::{Answer, Failure, Outcome, Request};
use routing::{Attempt, View};
use schema::{E164, Gateway, Lookup, LookupCalls, LookupFallback, LookupResult, Name, Trunk};
use sip::uri::split_host_port;
use trunk::caller::Names;

/// The final response and CDR reason of a call that a lookup ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rejected {
    pub(crate) code: u16,
    pub(crate) q850: u16,
    pub(crate) reason: &'static str,
}

const BLOCKED: Rejected = Rejected { code: 603, q850: 21, reason: reason_of(Refused::Blocked) };
const FAILED: Rejected = Rejected { code: 503, q850: 41, reason: reason_of(Refused::LookupFailed) };

/// The first lookup that applies to the call, has not been made, and could provide a result that is still missing. A
/// second lookup for the same result is thereby a backup of the first.
pub(crate) fn next(env: &Env<'_>, caller: &Caller) -> Option<Request> {
    let lookups = env.view.tables().lookups();
    // Providers charge per query, and a suspended account's call is rejected anyway.
    let is_suspended = || env.view.is_suspended(numbers::origin(&caller.source).account());
    if lookups.is_empty() || is_suspended() || caller.source.trunk().is_some_and(|trunk| trunk.tested().is_some()) {
        return None;
    }
    let (called, shown) = (caller.called.parse::<E164>().ok()?, caller.number());
    let (did, none) = (env.view.number(called), Findings::default());
    let known = caller.findings.as_deref().unwrap_or(&none);
    let account = did.map_or_else(|| Some(caller.source.account()), |did| did.account.clone());
    let applies =
        |row: &Lookup| applies(row, called, did.is_some(), numbers::origin(&caller.source).trunk(), account.as_ref());
    let is_missing = |result: &LookupResult| match result {
        LookupResult::Lrn => did.is_none() && !known.is_dipped && env.view.lrn(called).is_none(),
        LookupResult::Name => shown.is_some() && !caller.hidden && known.caller_name.is_empty(),
        LookupResult::Route => did.is_none() && known.route.is_empty(),
        LookupResult::Block => true,
    };
    let is_made = |name: &str| known.lookups.split(' ').any(|made| made.split('=').next() == Some(name));
    let row =
        lookups.values().find(|row| applies(row) && row.provides.iter().any(is_missing) && !is_made(&row.name))?;
    Some(Request { lookup: row.clone(), called, caller: shown })
}

/// The blocking lookups that an attempt to an outside number would have passed if its payer had dialled it. `caller`
/// placed or transferred the call.
pub(crate) fn blocking(env: &Env<'_>, caller: &Caller, attempt: &Attempt) -> Box<[Request]> {
    let Some(called) = attempt.plan.as_ref().and_then(|_| attempt.called.parse::<E164>().ok()) else {
        return Box::default();
    };
    let trunk = env.view.forwarding_trunk(attempt).or(numbers::origin(&caller.source).trunk());
    let account = attempt.payer(&caller.source.account()).account;
    let rows = env.view.tables().lookups().values();
    rows.filter(|row| row.provides(LookupResult::Block) && applies(row, called, false, trunk, Some(&account)))
        .map(|row| Request { lookup: row.clone(), called, caller: caller.number() })
        .collect()
}

fn applies(row: &Lookup, called: E164, is_inbound: bool, trunk: Option<&Trunk>, account: Option<&Name>) -> bool {
    let is_in = |names: &[Name], name: Option<&Name>| names.is_empty() || name.is_some_and(|name| names.contains(name));
    row.calls != if is_inbound { LookupCalls::Outbound } else { LookupCalls::Inbound }
        && (row.prefixes.is_empty() || row.prefixes.iter().any(|prefix| prefix.begins(called.digits())))
        && is_in(&row.trunks, trunk.map(|trunk| &trunk.name))
        && is_in(&row.accounts, account)
}

/// Records the outcome of a lookup in the call and its trace.
///
/// # Errors
/// Returns the rejection if the lookup blocks the call, or has failed and is configured to reject it then.
pub(crate) fn conclude(core: &mut Core, env: &Env<'_>, request: &Request, outcome: Outcome) -> Result<(), Rejected> {
    let (row, mut name) = (&request.lookup, outcome.name());
    let result = match outcome {
        Outcome::Answered(answer) | Outcome::Cached(answer) => with_trunks(env.view, row, answer),
        Outcome::Failed(failure) => Err(failure),
    };
    let text = match &result {
        Ok(answer) => format!("{name}, {}", describe(answer)),
        Err(failure) => {
            name = failure.name();
            format!("failed, {failure}")
        }
    };
    core.note(Note::Found { what: format!("lookup {}: {text}", row.name).into() });
    let Some(caller) = core.caller.as_deref_mut() else { return Ok(()) };
    let findings = caller.findings.get_or_insert_default();
    let separator = if findings.lookups.is_empty() { "" } else { " " };
    findings.lookups.extend([separator, &row.name, "=", name]);
    match result {
        Ok(answer) if answer.is_blocked => Err(BLOCKED),
        Ok(answer) => {
            let lacks_lrn = env.view.number(request.called).is_none() && env.view.lrn(request.called).is_none();
            if row.provides(LookupResult::Lrn) && lacks_lrn && !findings.is_dipped && !answer.is_portability_unknown {
                findings.set_lrn(answer.lrn);
            }
            if findings.route.is_empty() {
                findings.route = answer.route;
            }
            set_name(caller, answer.name);
            Ok(())
        }
        Err(_) if row.on_failure == LookupFallback::Reject => Err(FAILED),
        Err(_) => Ok(()),
    }
}

/// Replaces the targets of an answer's route with the trunks that they name, among those that the lookup may choose.
fn with_trunks(view: &View, row: &Lookup, answer: Answer) -> Result<Answer, Failure> {
    let mut trunks: Vec<String> = Vec::new();
    for target in &answer.route {
        let is_at = |gateway: &Gateway| {
            let ((host, port), own) = (split_host_port(target).unwrap_or_default(), gateway.host_port());
            host.trim_matches(['[', ']']).eq_ignore_ascii_case(own.0) && port.zip(own.1).is_none_or(|(a, b)| a == b)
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
fn describe(answer: &Answer) -> String {
    let parts = [
        answer.is_blocked.then(|| "blocked".to_owned()),
        answer.lrn.map(|lrn| format!("LRN {lrn}")),
        answer.name.as_ref().map(|name| format!("name {name:?}")),
        (!answer.route.is_empty()).then(|| format!("route {}", answer.route.join(" "))),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}

/// Stores the caller's looked-up name, unless the call has one already or the caller requests privacy.
pub(crate) fn set_name(caller: &mut Caller, name: Option<String>) {
    let Some(name) = name.filter(|_| !caller.hidden) else { return };
    let findings = caller.findings.get_or_insert_default();
    if findings.caller_name.is_empty() {
        findings.caller_name = name;
    }
    allow_name(caller);
}

/// Lets a looked-up name be shown even if the caller's own name is not, because its caller ID was replaced.
pub(crate) fn allow_name(caller: &mut Caller) {
    let has_name = caller.findings.as_ref().is_some_and(|findings| !findings.caller_name.is_empty());
    if has_name && caller.identity.names == Names::None {
        caller.identity.names = Names::WithoutNumbers;
    }
}

/// The caller's looked-up name as a quoted string (RFC 3261 §25.1).
pub(crate) fn display_name(caller: &Caller) -> Option<String> {
    let name = Some(&caller.findings.as_ref()?.caller_name).filter(|name| !name.is_empty())?;
    Some(format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\"")))
}
