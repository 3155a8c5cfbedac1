//! Redirections (RFC 3261 §8.1.3.4): turns a 3xx into new attempts, if the trunk's policy is to follow it.
//!
//! A carrier may redirect only to a number. The new attempt calls the Contact's number through the same trunk, ignoring
//! the Contact's host, and the paying account is still charged for the original number. A redirect by a customer (a SIP
//! user or PBX) is routed as that customer's own call. Both are screened and authorised like any outbound leg. Contacts
//! without a number are not followed.
//!
//! No target is tried twice (RFC 3261 §8.1.3.4). The same number counts as a new target if the 3xx adds a routing
//! number (RFC 4694), as number portability servers do, or an Identity signature (RFC 8224), as STIR signing services
//! do. The signature may be a header of the 3xx or embedded in its Contact (RFC 3261 §19.1.1). Every later attempt to
//! that number carries it, on any trunk. A trusted trunk's routing number also replaces the route (`portability.rs`).

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::{CallAttempt, RouteProgress, SignedIdentityHeader};
use crate::identity::numbers;
use crate::identity::source::TrunkOrUser;
use crate::setup::{emergency, gate, portability};
use routing::{Attempt, AttemptTarget, CallOrigin, PlannedAttempts, Refusal};
use schema::Redirect;
use sip::addr::NameAddr;
use sip::param::Params;
use sip::uri::Uri;
use sip::{Message, Name, q850, status};
use trunk::AttemptFailure;

/// The most Contacts followed per response.
const MAX_REDIRECT_CONTACTS: usize = 4;

/// The failure for a customer's redirect to a number that it may not call: call rejected.
const CUSTOMER_REDIRECT_FORBIDDEN: AttemptFailure = AttemptFailure::with_cause(status::FORBIDDEN, q850::CALL_REJECTED);
/// The failure for a carrier's forbidden redirect: no route to destination, so that the next carrier is tried with the
/// original number.
const CARRIER_REDIRECT_FORBIDDEN: AttemptFailure =
    AttemptFailure::with_cause(status::SERVICE_UNAVAILABLE, q850::NO_ROUTE_TO_DESTINATION);

/// The outcome of a 3xx.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RedirectOutcome {
    /// New attempts were inserted before the remaining ones.
    Yes,
    /// The 3xx is forwarded to the caller.
    No,
    /// None of the targets is allowed, so the attempt fails with this status.
    Refused(AttemptFailure),
    /// The redirection is a loop.
    Loop,
}

/// Decides whether a 3xx is followed with new attempts, forwarded to the caller or refused. Its targets are screened
/// even if it is forwarded, as for a forwarded REFER.
pub(crate) fn follow_redirect(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    message: &Message,
) -> RedirectOutcome {
    let sender = attempt.callee();
    let is_emergency = attempt.flags.is_emergency;
    // The caller would dial the target of an emergency call as an ordinary number.
    let is_passed = !is_emergency && sender.trunk().is_some_and(|trunk| trunk.redirect != Redirect::Follow);
    let is_customer = is_customer(context, &attempt.plan, is_emergency);
    // A carrier would place the new call in its own network, without a CDR of ours.
    let is_for_carrier = core.caller.as_ref().is_some_and(|caller| !caller.source.is_customer());
    let is_metered =
        (is_customer || attempt.plan.plan.is_none()) && is_for_carrier && gate::is_metered(context, &sender);
    let followed = if is_passed && !(is_metered && is_customer) {
        RedirectOutcome::No
    } else {
        insert(core, context, attempt, message)
    };
    if !is_passed && !is_customer {
        match portability::read_redirect(core, context, attempt, message, followed == RedirectOutcome::Yes) {
            Err(refusal) if refusal.is_forbidden() => return RedirectOutcome::Refused(CUSTOMER_REDIRECT_FORBIDDEN),
            Err(_) => return RedirectOutcome::Refused(CARRIER_REDIRECT_FORBIDDEN),
            Ok(()) => {}
        }
    }
    let may_redirect = followed == RedirectOutcome::No && !is_emergency;
    let originator =
        if may_redirect { attempt.forwarding_or_transferring_caller().or(core.caller.as_deref()) } else { None };
    let Some(origin) = originator.map(|caller| caller.source.to_routing_origin()) else { return followed };
    let is_refused = |dialled: String| {
        let refusal = match is_customer {
            true => gate::plan_target(core, context, &sender, &dialled).err(),
            false => gate::normalise_target(context, &sender, &dialled)
                .and_then(|number| {
                    context.view.carrier_redirect(origin, &attempt.plan, &number, context.now.wall).err()
                })
                .filter(Refusal::is_forbidden),
        };
        is_metered || refusal.is_some_and(|refusal| refusal.is_forbidden() || (is_passed && is_for_carrier))
    };
    let contacts = message.values(Name::Contact).filter_map(NameAddr::parse);
    // The caller may apply or ignore a `phone-context`, so both readings must be allowed.
    let readings =
        |uri: Uri<'_>| [numbers::target_of_uri(context.view, sender.to_routing_origin(), &uri), uri.number()];
    let mut targets = contacts.filter_map(|contact| contact.parsed_uri()).flat_map(readings).flatten();
    let failure = if is_customer { CUSTOMER_REDIRECT_FORBIDDEN } else { CARRIER_REDIRECT_FORBIDDEN };
    if targets.any(is_refused) { RedirectOutcome::Refused(failure) } else { RedirectOutcome::No }
}

/// Inserts the attempts that a 3xx requests before the remaining ones.
fn insert(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: &CallAttempt,
    message: &Message,
) -> RedirectOutcome {
    let seed = core.rng.next_u64();
    let (Some(route), Some(caller)) = (core.setup.route.as_mut(), core.caller.as_ref()) else {
        return RedirectOutcome::No;
    };
    if route.redirects >= context.settings.max_redirects {
        return RedirectOutcome::No;
    }
    let originator = attempt.forwarding_or_transferring_caller().unwrap_or(caller).source.clone();
    let redirected = &attempt.plan;
    let is_emergency = attempt.flags.is_emergency;
    let is_customer = is_customer(context, redirected, is_emergency);
    let mut found = Vec::new();
    let mut signed = Vec::new();
    let mut refused = None;
    let notation = context.view.notation(redirected.target.as_origin());
    for contact in preferred_contacts(message) {
        let Some(uri) = contact.parsed_uri() else { continue };
        let target = || numbers::target_of_uri(context.view, redirected.target.as_origin(), &uri);
        let Some(dialled) = uri.is_emergency().then(|| contact.uri.to_owned()).or_else(target) else {
            continue;
        };
        // A carrier redirects only to numbers, because names are local to an account.
        let number = trunk::translate::shown(&dialled, &notation);
        let is_gateway = matches!(redirected.target, AttemptTarget::Trunk(_));
        let is_same_number = is_gateway && number.as_deref() == Some(number_of(&redirected.called));
        if is_customer && !is_same_number {
            match plan_paid_redirect(context, &originator, &dialled, seed, redirected) {
                Ok(plan) if plan.emergency => {
                    plan.attempts.iter().rev().for_each(|next| route.attempts.push_front(next.clone()));
                    route.redirects += 1;
                    emergency::prepare_redirect(core, context, &plan, &originator);
                    return RedirectOutcome::Yes;
                }
                Ok(plan) => found.extend(plan.attempts),
                Err(refusal) if refusal.is_forbidden() => refused = Some(CUSTOMER_REDIRECT_FORBIDDEN),
                Err(_) => {}
            }
            continue;
        }
        let Some(number) = number else { continue };
        let next = match is_same_number {
            true => Ok(redirected.clone()),
            false if is_emergency => Ok(redirected.emergency_redirect(&number)),
            false => {
                context.view.carrier_redirect(originator.to_routing_origin(), redirected, &number, context.now.wall)
            }
        };
        let Ok(next) = next else {
            refused = Some(CARRIER_REDIRECT_FORBIDDEN);
            continue;
        };
        let identities = lookup::redirect::identities(message, Some(&uri));
        if route.store_identity_headers(&number, identities) {
            signed.push(number.clone());
        }
        found.push(next.with_parameters_of(&append_portability_parameters(number, &uri)));
    }
    if found.is_empty() {
        return refused.map_or(RedirectOutcome::No, RedirectOutcome::Refused);
    }
    route.redirected.push(attempt.plan.clone());
    let is_news = |next: &Attempt| signed.iter().any(|number| **number == *number_of(&next.called));
    found.retain(|next| is_news(next) || !route.redirected.iter().any(|former| is_same(former, next)));
    if found.is_empty() {
        return RedirectOutcome::Loop;
    }
    // A target that another redirection already added keeps its position.
    found.retain(|next| !route.attempts.iter().any(|later| is_same(later, next)));
    route.redirects += 1;
    found.into_iter().rev().for_each(|next| route.attempts.push_front(next));
    RedirectOutcome::Yes
}

/// The Contacts of a 3xx to follow: at most `MAX_REDIRECT_CONTACTS`, in descending order of `q` (RFC 3261 §8.1.3.4).
fn preferred_contacts(message: &Message) -> impl Iterator<Item = NameAddr<'_>> {
    let mut contacts: Vec<_> = message.values(Name::Contact).filter_map(NameAddr::parse).collect();
    let q = |contact: &NameAddr<'_>| contact.params.get("q").and_then(|q| q.parse().ok()).unwrap_or(1.0_f32);
    contacts.sort_by(|a, b| q(b).total_cmp(&q(a)));
    contacts.into_iter().take(MAX_REDIRECT_CONTACTS)
}

/// Appends a URI's number portability parameters to a number, in user part syntax.
fn append_portability_parameters(mut number: String, uri: &Uri<'_>) -> String {
    let own = uri.user.and_then(|user| user.split_once(';')).map_or("", |(_, params)| params);
    // Some peers put them after the host, contrary to RFC 4694.
    for (name, value) in Params::new(own).iter().chain(uri.params.iter()) {
        let is_known = gate::is_portability_parameter(name) || name.eq_ignore_ascii_case("cic");
        if is_known && !number.contains(&format!(";{name}")) {
            let value = value.unwrap_or("");
            number.extend([";", name, if value.is_empty() { "" } else { "=" }, value]);
        }
    }
    number
}

fn is_same(former: &Attempt, next: &Attempt) -> bool {
    former.called == next.called
        && TrunkOrUser::from_attempt_target(&former.target).to_trace_party()
            == TrunkOrUser::from_attempt_target(&next.target).to_trace_party()
}

/// Whether an attempt's callee is a customer with its own routing plan, rather than a carrier.
fn is_customer(context: &NodeContextWithTime<'_>, attempt: &Attempt, is_emergency: bool) -> bool {
    let AttemptTarget::Trunk(trunk) = &attempt.target else { return true };
    let has_plan = trunk.ingress.as_ref().is_some_and(|ingress| ingress.plan.is_some());
    // A route may also lead to a customer's PBX. Unlike a carrier that also sends us calls, it has a sell deck and no
    // buy deck.
    let only_buys = || {
        context.view.sell_deck_of(CallOrigin::Trunk(trunk)).is_some()
            && trunk.egress.as_ref().is_none_or(|egress| egress.buy_deck.is_none())
    };
    has_plan && !is_emergency && (attempt.plan.is_none() || only_buys())
}

/// Routes a redirection by a SIP user or PBX, which pays for the new call. The resulting attempts name the DID that
/// forwarded the call (RFC 5806), because carriers would not otherwise let us present the original caller's number.
fn plan_paid_redirect(
    context: &NodeContextWithTime<'_>,
    originator: &TrunkOrUser,
    dialled: &str,
    seed: u64,
    by: &Attempt,
) -> Result<PlannedAttempts, Refusal> {
    let origin = by.target.as_origin();
    let called = trunk::translate::called(context.view, origin, dialled).map_err(|_| Refusal::InvalidNumber)?.number;
    let mut plan = context.view.customer_redirect(
        &gate::build_routing_query(context, origin, &called, seed),
        by,
        &originator.account_name(),
    )?;
    let own = match origin {
        CallOrigin::User(user) => user.caller.and_then(|number| context.view.number(number).cloned()),
        CallOrigin::Trunk(_) => None,
    };
    let forwarder = by.forwarded_by.clone().or(own);
    // The ring time of a DID or group must not cancel an emergency call.
    if !plan.emergency {
        plan.attempts = plan.attempts.into_iter().map(|next| next.in_place_of(by, forwarder.as_ref())).collect();
    }
    Ok(plan)
}

/// A called number without its parameters.
fn number_of(called: &str) -> &str {
    called.split_once(';').map_or(called, |(number, _)| number)
}

/// The stored Identity headers (RFC 8224) for a call to the number `called`. Empty unless `is_known`, which means that
/// the callee may see the caller ID.
pub(crate) fn stored_signatures(core: &CommonState, called: &str, is_known: bool) -> Vec<Box<str>> {
    let route = if is_known { core.setup.route.as_ref() } else { None };
    let route = route.into_iter();
    let all = route.flat_map(|route| &route.signatures).filter(|signature| *signature.called == *number_of(called));
    all.map(|signature| signature.identity.clone()).collect()
}

impl RouteProgress {
    /// Stores the Identity headers for the number `called`, replacing earlier ones. Returns whether they are the first
    /// for that number.
    fn store_identity_headers(&mut self, called: &str, identities: Vec<String>) -> bool {
        if identities.is_empty() {
            return false;
        }
        let before = self.signatures.len();
        self.signatures.retain(|signature| *signature.called != *called);
        let is_first = self.signatures.len() == before;
        self.signatures.extend(
            identities
                .into_iter()
                .map(|identity| SignedIdentityHeader { called: called.into(), identity: identity.into() }),
        );
        is_first
    }
}
