//! Routing numbers from peers (RFC 4694): in the caller's INVITE, and in the 3xx of a carrier or LRN server in the
//! route. Also the routing number in our own INVITE.
//!
//! A routing number decides the route and the prices, so it is used only if the peer is trusted with it (RFC 4694 §5).

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::effect::Effect;
use crate::note::TraceNote;
use crate::setup::{gate, lookups};
use lookup::Portability;
use routing::plan::is_domestic_lrn;
use routing::{Attempt, AttemptTarget, Refusal};
use schema::{E164, Ported, Porting};
use sip::addr::NameAddr;
use sip::param::Params;
use sip::uri::Uri;
use sip::{Message, Name};
use std::borrow::Cow;
use trunk::translate;

/// Stores the portability parameters or the porting prefix of a trusted caller's INVITE.
pub(crate) fn read_invite(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let (Some(caller), Some(invite)) = (core.caller.as_deref_mut(), &core.setup.invite) else { return };
    let uri = Some(invite.uri()).filter(|uri| uri.contains(';')).and_then(Uri::parse);
    let is_plain = caller.called_in.trim_start_matches('+') == caller.called.trim_start_matches('+');
    let prefixed = if is_plain {
        None
    } else {
        translate::porting_prefix(context.view, caller.source.to_routing_origin(), &caller.called_in)
    };
    if uri.is_none() && prefixed.is_none() {
        return;
    }
    let Ok(number) = caller.called.parse() else { return };
    let given = uri.and_then(|uri| Portability::of_uri(number, &uri).ok()).unwrap_or_default();
    let lrn = given.lrn.or(prefixed.map(|ported| ported.lrn));
    let is_blocked =
        |lrn| context.view.blocks_routing_number(caller.source.to_routing_origin(), &Ported { number, lrn }.global());
    if (given.is_dipped || lrn.is_some()) && gate::trusts_rn(context, &caller.source) && !lrn.is_some_and(is_blocked) {
        let findings = caller.findings.get_or_insert_default();
        findings.set_lrn(lrn);
        // The caller's parameters can be passed on unless a prefix adds to them.
        findings.is_dipped_by_caller = lrn == given.lrn;
    }
}

/// Uses the name and the routing number in a trusted trunk's 3xx to the dialled number. With a routing number, the
/// remaining attempts are replaced with its routes. `is_followed`: the first of them follows this 3xx.
///
/// # Errors
/// Fails if the call may not be placed to that routing number. No attempt remains then.
pub(crate) fn read_redirect(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    response: &Message,
    is_followed: bool,
) -> Result<(), Refusal> {
    let (Some(route), Some(caller)) = (core.setup.route.as_deref_mut(), core.caller.as_deref_mut()) else {
        return Ok(());
    };
    let (AttemptTarget::Trunk(trunk), Ok(called)) = (&attempt.plan.target, caller.called.parse()) else {
        return Ok(());
    };
    // By default, a carrier that we pay is not trusted.
    let is_trusted = trunk.trust_rn.unwrap_or_else(|| trunk.egress.as_ref().is_none_or(|to| to.buy_deck.is_none()));
    let is_as_dialled = route.requester.is_none() && attempt.plan.forwarded_by.is_none();
    if !is_trusted || !is_as_dialled || attempt.plan.plan.is_none() {
        return Ok(());
    }
    let notation = context.view.notation(attempt.plan.target.as_origin());
    let number = |uri: &Uri<'_>| translate::shown(&uri.number()?, &notation)?.parse::<E164>().ok();
    let shown = caller.presented_number();
    let name = lookup::redirect::asserted_name(response, |uri| shown.is_some() && number(uri) == shown);
    lookups::set_name(caller, name.ok().flatten());
    let contacts = response.values(Name::Contact).filter_map(NameAddr::parse);
    let uri = contacts.filter_map(|contact| contact.parsed_uri()).find(|uri| number(uri) == Some(called));
    let portability = uri.and_then(|uri| Portability::of_uri(called, &uri).ok()).unwrap_or_default();
    if !is_followed || !portability.is_dipped || caller.findings.as_ref().is_some_and(|known| known.is_dipped) {
        return Ok(());
    }
    caller.findings.get_or_insert_default().set_lrn(portability.lrn);
    let Some(lrn) = portability.lrn else { return Ok(()) };
    caller.lrn = lrn.to_string().into();
    let followed = route.attempts.pop_front();
    route.attempts.clear();
    route.put_off = 0;
    core.effects.push_back(Effect::Note(TraceNote::Found { what: format!("trunk {}: LRN {lrn}", trunk.name).into() }));
    // If the same trunk is in the new route, it gets the number as it wrote it.
    let as_redirected = |next: Attempt| match &followed {
        Some(followed) if followed.target.same(&next.target) => next.with_parameters_of(&followed.called),
        Some(_) | None => next,
    };
    route
        .attempts
        .extend(gate::plan_route(context, caller, core.rng.next_u64())?.attempts.into_iter().map(as_redirected));
    Ok(())
}

/// Adds what is known about the dialled number's portability to the `parameters` that the caller gave it.
pub(crate) fn add_parameters(caller: &Caller, attempt: &Attempt, parameters: &mut String) {
    let Some(known) = caller.findings.as_ref().filter(|known| known.is_dipped && attempt.plan.is_some()) else {
        return;
    };
    if known.is_dipped_by_caller && Params::new(parameters).iter().any(|(name, _)| gate::is_portability_parameter(name))
    {
        return;
    }
    *parameters = dipped_parameters(caller.ported_number().filter(|ported| is_domestic_lrn(*ported)), parameters);
}

/// The parameters of a number that has been looked up, followed by those of `parameters` that have another subject.
fn dipped_parameters(ported: Option<Ported>, parameters: &str) -> String {
    let rn = ported.map(|ported| {
        let global = ported.global();
        // In global form, a decimal network code would be taken for an LRN.
        if ported.lrn.as_lrn().is_none() && global.parse::<E164>().is_ok() {
            format!(";rn={};rn-context=+{}", ported.lrn, ported.country_code())
        } else {
            format!(";rn={global}")
        }
    });
    format!(";npdi{}{}", rn.unwrap_or_default(), without_portability(parameters))
}

fn without_portability(parameters: &str) -> String {
    let is_other = |one: &&str| !one.is_empty() && !one.split('=').next().is_some_and(gate::is_portability_parameter);
    parameters.split(';').filter(is_other).flat_map(|one| [";", one]).collect()
}

/// Like [`add_parameters`], for a forwarded or transferred number.
pub(crate) fn add_looked_up(core: &CommonState, attempt: &mut CallAttempt) {
    let known = core.setup.route.as_ref().and_then(|route| route.lookup_findings_for(&attempt.plan));
    if known.is_some_and(|known| known.is_dipped) && attempt.portability_parameters.is_empty() {
        attempt.portability_parameters = dipped_parameters(attempt.lrn().and(attempt.plan.ported), "").into();
    }
}

/// The number and parameters of an attempt's Request-URI. The routing number in `known`, or else that in the tables, is
/// written as the peer wants it.
pub(crate) fn request_uri_number<'a>(
    context: &NodeContextWithTime<'_>,
    attempt: &'a CallAttempt,
    known: &'a str,
    porting: Porting,
) -> (Cow<'a, str>, Cow<'a, str>) {
    let number = || attempt.plan.called.split(';').next()?.parse::<E164>().ok();
    let called = Cow::Borrowed(&*attempt.called_out);
    let mut parameters = Cow::Borrowed(known);
    if !context.view.tables().ported().is_empty()
        && attempt.plan.plan.is_some()
        && !Params::new(known).has("rn")
        && let Some(ported) = number().and_then(|number| Some(Ported { number, lrn: context.view.lrn(number)? }))
        && is_domestic_lrn(ported)
    {
        parameters = dipped_parameters(Some(ported), known).into();
    }
    let called = match porting {
        Porting::Parameter => return (called, parameters),
        Porting::Omitted => called,
        Porting::Prefix => {
            number().and_then(|number| with_routing_prefix(&called, number, &parameters)).map_or(called, Cow::Owned)
        }
    };
    (called, without_portability(&parameters).into())
}

/// `number`, as it is `written` for a peer, with the routing number in its `parameters` as a prefix.
fn with_routing_prefix(written: &str, number: E164, parameters: &str) -> Option<String> {
    let lrn = Portability::of_uri(number, &Uri::parse(&format!("tel:{number}{parameters}"))?).ok()?.lrn?;
    translate::with_porting_prefix(written, Ported { number, lrn })
}
