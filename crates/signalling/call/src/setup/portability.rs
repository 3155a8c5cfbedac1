//! Routing numbers from peers (RFC 4694): in the caller's INVITE, and in the 3xx of a carrier or LRN server in the
//! route.
//!
//! A routing number decides the route and the prices, so it is used only if the peer is trusted with it (RFC 4694 §5).

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::effect::Effect;
use crate::note::Note;
use crate::setup::{gate, lookups};
use lookup::Portability;
use routing::{Attempt, Refusal, Target};
use schema::E164;
use sip::addr::NameAddr;
use sip::param::Params;
use sip::uri::Uri;
use sip::{Message, Name};

/// Stores the portability parameters of a trusted caller's INVITE.
pub(crate) fn read_invite(core: &mut Core, env: &Env<'_>) {
    let (Some(caller), Some(invite)) = (core.caller.as_deref_mut(), &core.invite) else { return };
    let Some(uri) = Some(invite.uri()).filter(|uri| uri.contains(';')).and_then(Uri::parse) else { return };
    let Ok(called) = caller.called.parse() else { return };
    let Ok(Portability { is_dipped: true, lrn }) = Portability::of_uri(called, &uri) else { return };
    let is_blocked = |lrn: E164| env.view.blocks_routing_number(caller.source.origin(), &lrn.to_string());
    if gate::trusts_rn(env, &caller.source) && !lrn.is_some_and(is_blocked) {
        let findings = caller.findings.get_or_insert_default();
        findings.set_lrn(lrn);
        findings.is_dipped_by_caller = true;
    }
}

/// Uses the name and the routing number in a trusted trunk's 3xx to the dialled number. With a routing number, the
/// remaining attempts are replaced with its routes. `is_followed`: the first of them follows this 3xx.
///
/// # Errors
/// Fails if the call may not be placed to that routing number. No attempt remains then.
pub(crate) fn read_redirect(
    core: &mut Core,
    env: &Env<'_>,
    attempt: &Try,
    response: &Message,
    is_followed: bool,
) -> Result<(), Refusal> {
    let (Some(route), Some(caller)) = (core.route.as_deref_mut(), core.caller.as_deref_mut()) else { return Ok(()) };
    let (Target::Trunk(trunk), Ok(called)) = (&attempt.plan.target, caller.called.parse()) else { return Ok(()) };
    // By default, a carrier that we pay is not trusted.
    let is_trusted = trunk.trust_rn.unwrap_or_else(|| trunk.egress.as_ref().is_none_or(|to| to.buy_deck.is_none()));
    let is_as_dialled = route.requester.is_none() && attempt.plan.forwarded_by.is_none();
    if !is_trusted || !is_as_dialled || attempt.plan.plan.is_none() {
        return Ok(());
    }
    let notation = env.view.notation(attempt.plan.target.as_origin());
    let number = |uri: &Uri<'_>| trunk::translate::shown(&uri.number()?, &notation)?.parse::<E164>().ok();
    let shown = caller.number();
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
    core.out.push_back(Effect::Note(Note::Found { what: format!("trunk {}: LRN {lrn}", trunk.name).into() }));
    // If the same trunk is in the new route, it gets the number as it wrote it.
    let as_redirected = |next: Attempt| match &followed {
        Some(followed) if followed.target.same(&next.target) => next.with_parameters_of(&followed.called),
        Some(_) | None => next,
    };
    route.attempts.extend(gate::plan(env, caller, core.rng.next())?.attempts.into_iter().map(as_redirected));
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
    let is_other = |one: &&str| !one.is_empty() && !one.split('=').next().is_some_and(gate::is_portability_parameter);
    let others: String = parameters.split(';').filter(is_other).flat_map(|one| [";", one]).collect();
    let lrn = known.lrn().filter(|_| caller.ported().is_none_or(routing::plan::is_domestic_lrn));
    let rn = lrn.map(|lrn| format!(";rn={lrn}")).unwrap_or_default();
    *parameters = format!(";npdi{rn}{others}");
}

/// Like [`add_parameters`], for a forwarded or transferred number.
pub(crate) fn add_looked_up(core: &Core, attempt: &mut Try) {
    let known = core.route.as_ref().and_then(|route| route.findings_of(&attempt.plan));
    if known.is_some_and(|known| known.is_dipped) && attempt.ported.is_empty() {
        attempt.ported = attempt.lrn().map_or_else(|| ";npdi".into(), |lrn| format!(";npdi;rn={lrn}").into());
    }
}
