//! Identifies the sender of an INVITE by source address, certificate name or digest. Nothing is reserved here.
//!
//! Responses must not reveal whether a user name exists. If any user or trunk may call from any address, every unknown
//! address is challenged, and an unknown name is treated like a wrong password.

#[cfg(test)]
mod isolation_tests;
mod unverified;

use crate::context::{NodeContext, NodeContextWithTime};
use crate::identity::numbers::{dialled_target, is_own_number, presented_number, registration_of_dialled_account};
use crate::identity::rejected;
use crate::identity::source::TrunkOrUser;
use crate::note::IdentificationMethod;
use primitives::clock::Now;
use protection::auth::DigestExchange;
use protection::rejections::AuthRejectionReason;
use routing::view::AuthDomain;
use routing::{CallOrigin, View};
use schema::Trunk;
use sip::digest::{Credentials, DigestVerdict};
use sip::uri::Uri;
use sip::{Flow, Message, Name, Transport, status};
use std::borrow::Cow;
use std::sync::Arc;
use trunk::translate;

/// The result of authenticating an INVITE.
#[derive(Clone, Debug)]
pub(crate) enum AuthOutcome {
    /// The sender is authenticated. Holds its trunk or SIP user, and how it was identified.
    Known(TrunkOrUser, IdentificationMethod),
    /// A digest challenge is required, with this WWW-Authenticate value.
    Challenge(String),
    /// The INVITE is rejected with this status, for example for a malformed digest or a missing tech prefix.
    Refused(u16),
    /// A wrong password or an unknown user name.
    Wrong,
    /// The sender matches no trunk or SIP user and is not challenged.
    Stranger,
}

/// Identifies the sender of an INVITE by source address, certificate or digest, or by the combination that the trunk
/// requires.
pub(crate) fn identify_source(context: &NodeContextWithTime<'_>, invite: &Message, flow: &Flow) -> AuthOutcome {
    if let Some(origin) = context.settings.test_calls.find_origin_trunk(invite, flow) {
        return AuthOutcome::Known(TrunkOrUser::Trunk(origin), IdentificationMethod::Address);
    }
    let trunks = without_other_accounts(context.view, invite, find_trunks_by_connection(context, invite, flow));
    let trunks = yield_to_phone(context, invite, flow, without_unverified(context, invite, flow, trunks));
    let dialled = dialled_target(invite).unwrap_or_default();
    let fits = |trunk: &&Arc<Trunk>| {
        trunk.ingress.as_ref().is_some_and(|ingress| translate::has_tech_prefix(&dialled, &ingress.tech_prefix))
    };
    // Among trunks that share an address, prefer the one whose carrier account name was called, then the longest tech
    // prefix.
    let belongs = |trunk: &&Arc<Trunk>| {
        let prefix = trunk.ingress.as_ref().map_or(0, |ingress| ingress.tech_prefix.len());
        (registration_of_dialled_account(trunk, &dialled).is_some(), prefix)
    };
    let by_prefix = trunks.iter().filter(fits).filter(|trunk| needs_no_password(trunk)).max_by_key(belongs);
    if let Some(trunk) = of_emergency_call(context, invite, &dialled, &trunks, by_prefix).or(by_prefix) {
        let by = match needs_certificate(trunk) {
            true => IdentificationMethod::Certificate,
            false if trunks.len() > 1 => IdentificationMethod::TechPrefix,
            false => IdentificationMethod::Address,
        };
        return AuthOutcome::Known(TrunkOrUser::Trunk(trunk.clone()), by);
    }
    let domain = domain_of(context.view, invite, &trunks);
    let exchange =
        &context.settings.begin_digest_exchange(context.view, context.now, invite, flow.remote.ip(), domain.realm());
    let credentials = exchange.credentials();
    let verdict = match &credentials {
        Some(credentials) => authenticate_by_digest(context, exchange, flow, credentials, domain),
        None if trunks.iter().any(|trunk| !needs_no_password(trunk)) => {
            build_first_challenge(context, exchange, &trunks, domain)
        }
        None if !trunks.is_empty() && !claims_known_name(context, invite, domain) => {
            AuthOutcome::Refused(status::FORBIDDEN)
        }
        // A caller from an unknown address is identified only by its credentials: From may hold a number, and the
        // response must not reveal whether a name exists.
        None if accepts_calls_from_any_address(context) => build_first_challenge(context, exchange, &[], domain),
        None => AuthOutcome::Stranger,
    };
    if matches!(verdict, AuthOutcome::Stranger) {
        exchange.monitor.unauthenticated(context.now.mono, exchange.peer);
    }
    let login = credentials.as_ref().map(Credentials::username);
    let name = domain.qualify(login.as_deref().unwrap_or_else(|| user_in_from_header(invite)));
    record_auth_result(context, exchange, (&name, &trunks), &verdict, login.is_some());
    verdict
}

/// The trunk that has sent a request outside any call, identified as for an INVITE.
///
/// # Errors
/// The value of WWW-Authenticate if the sender must be challenged, or `None` if it is no trunk.
pub fn identify_trunk(
    cx: &NodeContext<'_>,
    now: Now,
    request: &Message,
    flow: &Flow,
) -> Result<Arc<Trunk>, Option<String>> {
    match identify_source(&NodeContextWithTime::new(cx, now), request, flow) {
        AuthOutcome::Known(source, _) => source.trunk().cloned().ok_or(None),
        AuthOutcome::Challenge(value) => Err(Some(value)),
        AuthOutcome::Refused(_) | AuthOutcome::Wrong | AuthOutcome::Stranger => Err(None),
    }
}

/// Whether a trunk needs no password.
fn needs_no_password(trunk: &Trunk) -> bool {
    trunk.ingress.as_ref().is_some_and(|ingress| ingress.ha1.is_none())
}

fn needs_certificate(trunk: &Trunk) -> bool {
    trunk.ingress.as_ref().is_some_and(|ingress| ingress.certificate.is_some())
}

/// The trunk of an emergency call, which needs no tech prefix. Among `trunks` that share an address, the one that owns
/// the caller ID has the right location. `by_prefix` is the trunk that an ordinary call would belong to.
fn of_emergency_call<'t>(
    context: &NodeContextWithTime<'_>,
    invite: &Message,
    dialled: &str,
    trunks: &'t [Arc<Trunk>],
    by_prefix: Option<&Arc<Trunk>>,
) -> Option<&'t Arc<Trunk>> {
    if trunks.len() == 1 && by_prefix.is_some() {
        return None;
    }
    let owns = |trunk: &Arc<Trunk>| {
        let source = TrunkOrUser::Trunk(trunk.clone());
        let number = presented_number(context, &source, invite).and_then(|number| number.parse().ok());
        number.is_some_and(|number| is_own_number(context.view, &source, number))
    };
    let trunk = trunks
        .iter()
        .filter(|trunk| {
            needs_no_password(trunk) && translate::emergency(context.view, CallOrigin::Trunk(trunk), dialled).is_some()
        })
        .max_by_key(|trunk| (owns(trunk), by_prefix.is_some_and(|usual| usual.name == trunk.name)))?;
    // A phone or a trunk with a password at the same address has its own location, so it must still authenticate.
    let may_authenticate = invite.has(Name::Authorization)
        || claims_known_name(context, invite, domain_of(context.view, invite, trunks))
        || (!owns(trunk) && trunks.iter().any(|trunk| !needs_no_password(trunk)));
    let is_identified = match by_prefix {
        Some(usual) => translate::emergency(context.view, CallOrigin::Trunk(usual), dialled).is_some(),
        None => !may_authenticate,
    };
    is_identified.then_some(trunk)
}

/// Updates the list of rejected sources. `claim` is the sender's user name, and the trunks with its address.
fn record_auth_result(
    context: &NodeContextWithTime<'_>,
    exchange: &DigestExchange<'_>,
    claim: (&str, &[Arc<Trunk>]),
    verdict: &AuthOutcome,
    has_digest: bool,
) {
    let rejections = &exchange.monitor.rejections;
    let described = |reason| rejected::describe_rejection(context.view, exchange, claim, reason);
    if has_digest {
        rejections.answer(context.now, exchange.call_id_hash());
    }
    let reason = match verdict {
        AuthOutcome::Known(..) => return,
        AuthOutcome::Challenge(_) => {
            return rejections.challenge(
                context.now,
                exchange.call_id_hash(),
                described(AuthRejectionReason::NoCredentials),
            );
        }
        AuthOutcome::Stranger => AuthRejectionReason::UnknownSource,
        AuthOutcome::Wrong => AuthRejectionReason::WrongPassword,
        AuthOutcome::Refused(status::FORBIDDEN) if has_digest => AuthRejectionReason::WrongAddress,
        AuthOutcome::Refused(status::FORBIDDEN) => AuthRejectionReason::WrongPrefix,
        AuthOutcome::Refused(_) => AuthRejectionReason::UnknownUser,
    };
    rejections.reject(context.now, described(reason));
}

/// The SIP domain in which the sender is authenticated. It comes from the From header or, because From may be
/// anonymous, from the Request-URI. A trunk may pass on calls with any From, so at a trunk's address the default domain
/// applies unless From names an existing SIP user.
fn domain_of<'v>(view: &'v View, invite: &Message, trunks: &[Arc<Trunk>]) -> AuthDomain<'v> {
    let uris = [invite.from().and_then(|from| from.parsed_uri()), Uri::parse(invite.uri())];
    let domain = view.auth_domain(user_in_from_header(invite), uris.iter().flatten().map(|uri| uri.host));
    let is_user = || view.user(&domain.qualify(user_in_from_header(invite))).is_some();
    if trunks.is_empty() || is_user() { domain } else { AuthDomain::default() }
}

fn user_in_from_header(invite: &Message) -> &str {
    invite.from().and_then(|from| from.parsed_uri()).and_then(|uri| uri.user).unwrap_or("")
}

/// The candidate trunks for a connection: those named by its certificate, or else those with its address that require
/// no certificate.
fn find_trunks_by_connection<'v>(
    context: &NodeContextWithTime<'v>,
    invite: &Message,
    flow: &Flow,
) -> Cow<'v, [Arc<Trunk>]> {
    let named = find_trunks_by_certificate(context.view, invite.proven())
        .into_iter()
        .filter(|trunk| allows_address(trunk, flow));
    let named = of_tenant(invite, named.collect());
    if !named.is_empty() {
        return Cow::Owned(named);
    }
    let trunks = context.view.trunks_from(flow.remote.ip());
    // Any web page can make a browser open a WebSocket from a customer's address (RFC 6455 §10.2).
    let is_web = matches!(flow.transport, Transport::Ws | Transport::Wss);
    let has_password = |trunk: &Trunk| trunk.ingress.as_ref().is_some_and(|ingress| ingress.ha1.is_some());
    let is_proven = |trunk: &&Arc<Trunk>| {
        has_certificate(trunk, invite.proven()) && (!is_web || has_password(trunk)) && !is_tenant(trunk)
    };
    if trunks.iter().all(|trunk| is_proven(&trunk)) {
        return Cow::Borrowed(trunks);
    }
    Cow::Owned(trunks.iter().filter(is_proven).cloned().collect())
}

/// Whether a trunk shares its certificate with other tenants, so that only [`of_tenant`] may select it.
fn is_tenant(trunk: &Trunk) -> bool {
    trunk.tenant.is_some() && needs_certificate(trunk)
}

/// Among the trunks with the sender's certificate, those whose `tenant` begins the host of the Request-URI, or else
/// those without a tenant.
fn of_tenant(invite: &Message, mut trunks: Vec<&Arc<Trunk>>) -> Vec<Arc<Trunk>> {
    if trunks.iter().any(|trunk| trunk.tenant.is_some()) {
        let label = Uri::parse(invite.uri()).and_then(|uri| uri.host.split('.').next()).unwrap_or("");
        let is_named = |trunk: &Trunk| trunk.tenant.as_ref().is_some_and(|tenant| tenant.eq_ignore_ascii_case(label));
        let is_known = trunks.iter().any(|trunk| is_named(trunk));
        trunks.retain(|trunk| if is_known { is_named(trunk) } else { trunk.tenant.is_none() });
    }
    trunks.into_iter().cloned().collect()
}

/// Drops the trunks that only the source address identifies if From is in another account's SIP domain. Customers may
/// share a NAT address or list each other's addresses, so the address must not decide whose call that is.
///
/// The user part and the Request-URI do not count: a carrier's caller ID may equal any user name, and a carrier may
/// call a DID in its customer's domain.
fn without_other_accounts<'v>(view: &View, invite: &Message, trunks: Cow<'v, [Arc<Trunk>]>) -> Cow<'v, [Arc<Trunk>]> {
    if trunks.is_empty() || !view.has_domains() {
        return trunks;
    }
    let from = invite.from().and_then(|from| from.parsed_uri());
    let Some(owner) = from.and_then(|uri| view.domain_owner(uri.host)) else { return trunks };
    let needs_proof = |trunk: &Trunk| {
        trunk.ingress.as_ref().is_some_and(|ingress| ingress.ha1.is_some() || ingress.certificate.is_some())
    };
    let stays = |trunk: &&Arc<Trunk>| trunk.account.as_ref() == Some(&owner.name) || needs_proof(trunk);
    Cow::Owned(trunks.iter().filter(stays).cloned().collect())
}

/// Drops the trunks whose customer has listed the source address itself if the request may be another party's. It is
/// then treated like one from an unknown address.
fn without_unverified<'v>(
    context: &NodeContextWithTime<'_>,
    invite: &Message,
    flow: &Flow,
    trunks: Cow<'v, [Arc<Trunk>]>,
) -> Cow<'v, [Arc<Trunk>]> {
    let is_unverified = |trunk: &Arc<Trunk>| trunk.is_unverified_at(flow.remote.ip()) && !needs_certificate(trunk);
    if !trunks.iter().any(is_unverified) {
        return trunks;
    }
    // A trunk with a password would still select the realm and algorithm of another party's challenge.
    let yields = |trunk: &Arc<Trunk>| {
        is_unverified(trunk)
            && (needs_no_password(trunk) || accepts_calls_from_any_address(context))
            && !unverified::identifies_trunk(context, trunk, invite, flow)
    };
    Cow::Owned(trunks.iter().filter(|trunk| !yields(trunk)).cloned().collect())
}

/// Drops the customers' trunks that would take the call of another account's phone, which has authenticated from the
/// same address. A carrier's trunk stays: it has no plan, and its caller IDs may equal user names.
fn yield_to_phone<'v>(
    context: &NodeContextWithTime<'_>,
    invite: &Message,
    flow: &Flow,
    trunks: Cow<'v, [Arc<Trunk>]>,
) -> Cow<'v, [Arc<Trunk>]> {
    if trunks.is_empty() || context.view.tables().users().is_empty() {
        return trunks;
    }
    let names = [invite.from(), invite.contact()].into_iter().filter_map(|address| address?.parsed_uri()?.user);
    let is_there =
        |name: &str| context.settings.auth.has_authenticated(flow.remote.ip().to_canonical(), std::iter::once(name));
    let phone = names.filter_map(|name| context.view.user(name)).find(|user| is_there(&user.name) == Some(true));
    let Some(phone) = phone else { return trunks };
    let yields = |trunk: &Arc<Trunk>| {
        let has_plan = trunk.ingress.as_ref().is_some_and(|ingress| ingress.trusts_address() && ingress.plan.is_some());
        has_plan && trunk.account.is_some() && trunk.account != phone.account
    };
    Cow::Owned(trunks.iter().filter(|trunk| !yields(trunk)).cloned().collect())
}

/// Whether a TLS certificate with the names `proven` belongs to a configured trunk.
#[must_use]
pub fn is_partner(view: &View, proven: &[Box<str>]) -> bool {
    !find_trunks_by_certificate(view, proven).is_empty()
}

/// The trunks whose configured certificate name matches one of the `proven` names. A name in a certificate may begin
/// with a wildcard for one label. RFC 5922 §7.2 forbids that, but large carriers do it.
fn find_trunks_by_certificate<'v>(view: &'v View, proven: &[Box<str>]) -> Vec<&'v Arc<Trunk>> {
    let exact: Vec<_> = proven.iter().flat_map(|name| view.trunks_by_certificate(name)).collect();
    if !exact.is_empty() || !proven.iter().any(|name| name.starts_with("*.")) {
        return exact;
    }
    let is_named = |trunk: &&Arc<Trunk>| needs_certificate(trunk) && has_certificate(trunk, proven);
    view.trunks().filter(is_named).collect()
}

/// Whether the sender's certificate names include the one that the trunk requires, if any.
fn has_certificate(trunk: &Trunk, proven: &[Box<str>]) -> bool {
    let Some(name) = trunk.ingress.as_ref().and_then(|ingress| ingress.certificate.as_deref()) else { return true };
    let domain = name.split_once('.').map(|(_, domain)| domain);
    let covers = |proven: &str| proven == name || proven.strip_prefix("*.").is_some_and(|of| Some(of) == domain);
    proven.iter().any(|proven| covers(proven))
}

/// Builds the first digest challenge for an INVITE. Its algorithm comes from the user name in From, if known, or else
/// from the trunks with this address. A sender that turns out to need a stronger algorithm is challenged again.
fn build_first_challenge(
    context: &NodeContextWithTime<'_>,
    exchange: &DigestExchange<'_>,
    trunks: &[Arc<Trunk>],
    domain: AuthDomain<'_>,
) -> AuthOutcome {
    let from = &*domain.qualify(user_in_from_header(exchange.request));
    let by_address = || trunks.iter().filter_map(|trunk| trunk.ingress.as_ref()).map(|ingress| ingress.digest).max();
    let algorithm = context.view.digest_of(from).or_else(by_address).unwrap_or_default();
    AuthOutcome::Challenge(exchange.challenge(algorithm, false))
}

/// Whether calls from any address are possible: there is a SIP user, or a trunk authenticated only by password.
fn accepts_calls_from_any_address(context: &NodeContextWithTime<'_>) -> bool {
    let roams = |trunk: &Arc<Trunk>| {
        trunk.ingress.as_ref().is_some_and(|ingress| ingress.from.is_empty() && ingress.ha1.is_some())
    };
    !context.view.tables().users().is_empty() || context.view.trunks().any(roams)
}

/// Whether the user name in From belongs to a party that authenticates by digest, such as a phone at the same address
/// as a trunk's gateway.
fn claims_known_name(context: &NodeContextWithTime<'_>, invite: &Message, domain: AuthDomain<'_>) -> bool {
    let from = &*domain.qualify(user_in_from_header(invite));
    context.view.user(from).is_some() || context.view.trunk_by_username(from).is_some()
}

/// The password against which to verify `credentials`: that of the device that has sent them, or else the user's own.
#[must_use]
pub fn secret_of<'u>(
    user: &'u schema::User,
    exchange: &DigestExchange<'_>,
    credentials: &Credentials<'_>,
) -> &'u sip::digest::Ha1 {
    exchange.find_secret(credentials, user.devices.iter().map(|device| &device.ha1)).unwrap_or(&user.ha1)
}

fn authenticate_by_digest(
    context: &NodeContextWithTime<'_>,
    exchange: &DigestExchange<'_>,
    flow: &Flow,
    credentials: &Credentials<'_>,
    domain: AuthDomain<'_>,
) -> AuthOutcome {
    let login = credentials.username();
    let name = domain.qualify(&login);
    let least = context.view.digest_of(&name).unwrap_or_default();
    let (source, ha1) = match (context.view.user(&name), context.view.trunk_by_username(&name)) {
        (_, Some(trunk)) => {
            (Some(TrunkOrUser::Trunk(trunk.clone())), trunk.ingress.as_ref().and_then(|ingress| ingress.ha1.as_ref()))
        }
        (Some(user), None) => (Some(TrunkOrUser::User(user.clone())), Some(secret_of(user, exchange, credentials))),
        (None, None) if !accepts_calls_from_any_address(context) => return AuthOutcome::Stranger,
        (None, None) => (None, None),
    };
    match (exchange.verify(credentials, ha1.map(|ha1| (&*name, ha1)), least), source) {
        (DigestVerdict::Malformed, _) => AuthOutcome::Refused(status::BAD_REQUEST),
        (DigestVerdict::Wrong, _) | (_, None) => AuthOutcome::Wrong,
        (DigestVerdict::Stale, Some(_)) => AuthOutcome::Challenge(exchange.challenge(least, true)),
        (DigestVerdict::Valid { .. }, Some(TrunkOrUser::Trunk(trunk)))
            if !allows_address(&trunk, flow) || !has_certificate(&trunk, exchange.request.proven()) =>
        {
            AuthOutcome::Refused(status::FORBIDDEN)
        }
        (DigestVerdict::Valid { .. }, Some(source)) => AuthOutcome::Known(source, IdentificationMethod::Digest),
    }
}

/// Whether the source address is allowed. A trunk with both addresses and a password requires both.
fn allows_address(trunk: &Trunk, flow: &Flow) -> bool {
    let from = trunk.ingress.as_ref().map_or(&[][..], |ingress| &ingress.from);
    from.is_empty() || from.iter().any(|block| block.holds(flow.remote.ip()))
}
