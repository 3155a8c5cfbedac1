//! Parses a REGISTER: its AoR, its sender and its contacts.

use super::{Registrar, grant, trunk_aor, user_aor};
use crate::counters;
use ::registrar::{Contact, Contacts, Register, RegisterResponse, Reject};
use routing::view::{AuthDomain, ExtensionOwner};
use routing::{CallOrigin, View};
use schema::{Destination, E164};
use sip::addr::NameAddr;
use sip::digest::{Credentials, DigestVerdict, Ha1};
use sip::header::expires_seconds;
use sip::uri::Uri;
use sip::{Flow, Message, Name, status};
use smallvec::SmallVec;
use std::sync::Arc;

/// The AoR that a REGISTER is for; `None` if To has no user. An unknown user gets an AoR that can never be registered.
pub(super) fn aor_of_register(registrar: &Registrar, request: &Message) -> Option<Arc<str>> {
    let view = registrar.contexts.tables.view();
    let login = user_name_of_register(&view, request)?;
    let name = domain_of(&view, request, &login).qualify(&login);
    let aor = match (view.user(&name), view.trunk_by_username(&name)) {
        (Some(user), _) => user_aor(user),
        (None, Some(trunk)) if trunk.registers() => trunk_aor(trunk),
        (None, _) => format!("sip:{login}@unknown.invalid"),
    };
    Some(aor.into())
}

/// The SIP domain of `login`: that in To, or else in the Request-URI (RFC 3261 §10.2).
fn domain_of<'v>(view: &'v View, request: &Message, login: &str) -> AuthDomain<'v> {
    let uris = [request.to().and_then(|to| to.parsed_uri()), Uri::parse(request.uri())];
    view.auth_domain(login, uris.iter().flatten().map(|uri| uri.host))
}

/// The user name of the party that a REGISTER is for. It is the name in To, unless that is a number of the party that
/// the credentials name. The binding is always that of the party whose password is checked, so it can never attract
/// another party's calls.
fn user_name_of_register(view: &View, request: &Message) -> Option<String> {
    let in_to = request.to()?.parsed_uri()?.number().filter(|name| !name.is_empty())?;
    let Some(credentials) = request.get(Name::Authorization).and_then(Credentials::parse) else { return Some(in_to) };
    let username = credentials.username();
    if username == in_to {
        return Some(in_to);
    }
    let name = domain_of(view, request, &username).qualify(&username);
    let party = match view.user(&name) {
        Some(user) => Some(CallOrigin::User(user)),
        None => view.trunk_by_username(&name).map(|trunk| CallOrigin::Trunk(trunk)),
    };
    let is_own_number = party.is_some_and(|party| has_number(view, party, &in_to));
    Some(if is_own_number { username.to_string() } else { in_to })
}

/// Whether `written` is a party's extension, or a number of its account. A SIP user does not have another user's DID,
/// because it would be registered without getting those calls.
fn has_number(view: &View, party: CallOrigin<'_>, written: &str) -> bool {
    let (as_owner, as_destination) = match party {
        CallOrigin::User(user) => (ExtensionOwner::User(&user.name), Destination::User(user.name.clone())),
        CallOrigin::Trunk(trunk) => (ExtensionOwner::Trunk(&trunk.name), Destination::Trunk(trunk.name.clone())),
    };
    if view.colleague(party, written) == Some(as_owner) {
        return true;
    }
    let international = trunk::translate::shown(written, &view.notation(party));
    let Some(number) = international.and_then(|number| number.parse::<E164>().ok()) else { return false };
    let destination = view.number(number).map(|did| &did.to);
    if destination == Some(&as_destination) {
        return true;
    }
    let is_colleagues = party.trunk().is_none() && matches!(destination, Some(Destination::User(_)));
    !is_colleagues && party.account().is_some_and(|account| view.owns(account, number))
}

/// The result of authenticating a REGISTER.
pub(super) enum RegisterAuth {
    /// Send a digest challenge, with this WWW-Authenticate value.
    Challenge(String),
    /// Reject the REGISTER with this status and reason phrase.
    Refuse(u16, &'static str),
    /// The REGISTER is authenticated.
    User {
        /// The name of the SIP user or PBX, as used in its AoR.
        name: String,
        /// A short hash of the credential used.
        grant: u32,
    },
}

/// Verifies the digest. An unknown user is challenged like a known one, so that usernames cannot be enumerated.
pub(super) fn authenticate(registrar: &Registrar, request: &Message, flow: &Flow) -> RegisterAuth {
    let view = registrar.contexts.tables.view();
    let name = user_name_of_register(&view, request);
    let domain = domain_of(&view, request, name.as_deref().unwrap_or_default());
    let algorithm = name.as_ref().and_then(|name| view.digest_of(&domain.qualify(name))).unwrap_or_default();
    let settings = registrar.contexts.settings();
    let exchange = settings.begin_digest_exchange(&view, supervise::now(), request, flow.remote.ip(), domain.realm());
    let Some(credentials) = exchange.credentials() else {
        return RegisterAuth::Challenge(exchange.challenge(algorithm, false));
    };
    let Some(name) = name else { return RegisterAuth::Refuse(status::BAD_REQUEST, "To names no user") };
    let user = domain.qualify(&name);
    let is_owner = credentials.username() == name;
    let of_user =
        view.user(&user).map(|row| (row.name.to_string(), ::call::secret_of(row, &exchange, &credentials).clone()));
    let secret = if is_owner { of_user.or_else(|| trunk_secret(&view, &user)) } else { None };
    match (exchange.verify(&credentials, secret.as_ref().map(|(_, ha1)| (&*user, ha1)), algorithm), secret) {
        (DigestVerdict::Valid { .. }, Some((owner, ha1))) => {
            RegisterAuth::User { name: owner, grant: grant::of_secret(&ha1) }
        }
        (DigestVerdict::Stale, _) => RegisterAuth::Challenge(exchange.challenge(algorithm, true)),
        (DigestVerdict::Wrong | DigestVerdict::Valid { .. }, _) => {
            counters::count_rejection("wrong_digest");
            ::call::record_wrong_credentials(&view, &exchange, &user);
            RegisterAuth::Refuse(
                status::FORBIDDEN,
                if is_owner { "Forbidden" } else { "Not the owner of this address of record" },
            )
        }
        (DigestVerdict::Malformed, _) => RegisterAuth::Refuse(status::BAD_REQUEST, "Malformed Authorization"),
    }
}

/// Looks up a digest username, and returns the name used in its AoR and its password hash (HA1).
fn trunk_secret(view: &View, name: &str) -> Option<(String, Ha1)> {
    let trunk = view.trunk_by_username(name).filter(|trunk| trunk.registers())?;
    Some((trunk.name.to_string(), trunk.ingress.as_ref()?.ha1.clone()?))
}

/// Parses the Contacts and passes the complete request to `then`.
pub(super) fn with_register(
    request: &Message,
    flow: Flow,
    (user, grant): (&str, u32),
    then: impl FnOnce(&Register<'_>) -> Result<RegisterResponse, Reject>,
) -> Result<RegisterResponse, Reject> {
    let malformed = |reason| Reject { code: status::BAD_REQUEST, reason, min_expires: None };
    let values: SmallVec<[&str; 2]> = request.values(Name::Contact).collect();
    let mut list: SmallVec<[Contact<'_>; 2]> = SmallVec::new();
    let contacts = match values.as_slice() {
        [] => Contacts::None,
        ["*"] => Contacts::Wildcard,
        values => {
            for value in values {
                list.push(parse_contact(value).ok_or_else(|| malformed("Malformed Contact"))?);
            }
            Contacts::List(&list)
        }
    };
    let path = request.values(Name::Path).collect::<Vec<_>>().join(", ");
    then(&Register {
        user,
        grant,
        contacts,
        expires: request.get(Name::Expires).map(expires_seconds),
        call_id: request.call_id(),
        cseq: request.cseq().map_or(0, |cseq| cseq.number),
        flow,
        path: (!path.is_empty()).then_some(path.as_str()),
        user_agent: request.get(Name::UserAgent),
    })
}

/// Whether the sender requested RFC 5626 outbound and we confirm it (§6). An intermediate proxy must support it too.
pub(super) fn uses_outbound(request: &Message) -> bool {
    let is_marked =
        |path| NameAddr::parse(path).and_then(|path| path.parsed_uri()).is_some_and(|uri| uri.params.has("ob"));
    let is_direct = request.values(Name::Via).nth(1).is_none();
    let names_flow =
        |value| parse_contact(value).is_some_and(|contact| contact.instance.is_some() && contact.reg_id.is_some());
    request.lists(Name::Supported, "outbound")
        && request.values(Name::Contact).any(names_flow)
        && (is_direct || request.values(Name::Path).last().is_some_and(is_marked))
}

/// Parses one Contact.
fn parse_contact(value: &str) -> Option<Contact<'_>> {
    let addr = NameAddr::parse(value)?;
    Uri::parse(addr.uri)?;
    let thousandths = |q: &str| q.parse::<f32>().ok().filter(|q| (0.0..=1.0).contains(q)).map(|q| (q * 1000.0).round());
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "between 0 and 1000")]
    let q = addr.params.get("q").and_then(thousandths).map(|q| q as u16);
    Some(Contact {
        uri: addr.uri,
        q,
        expires: addr.params.get("expires").map(expires_seconds),
        instance: addr.params.get("+sip.instance"),
        reg_id: addr.params.get("reg-id").and_then(|v| v.parse().ok()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flow_is_confirmed_where_it_was_requested_and_no_intermediary_breaks_it() {
        const FLOW_CONTACT: &str = "Contact: <sip:a@192.0.2.1>;+sip.instance=\"<urn:uuid:1>\";reg-id=1\r\n";
        const PROXY_VIA: &str = "Via: SIP/2.0/UDP 192.0.2.9;branch=z9hG4bK2\r\n";
        let uses_over = |transport: &str, headers: &[&str]| {
            let request = format!(
                "REGISTER sip:h SIP/2.0\r\nVia: SIP/2.0/{transport} 192.0.2.1;branch=z9hG4bK1\r\nFrom: <sip:a@h>;tag=1\r\n\
                 To: <sip:a@h>\r\nCall-ID: c\r\nCSeq: 1 REGISTER\r\n{}\r\n",
                headers.concat()
            );
            uses_outbound(&Message::parse(request.into()).expect("valid"))
        };
        let uses = |headers: &[&str]| uses_over("TLS", headers);
        let asks = "Supported: path, outbound\r\n";
        assert!(uses(&[asks, FLOW_CONTACT]) && !uses(&[FLOW_CONTACT]) && uses_over("UDP", &[asks, FLOW_CONTACT]));
        assert!(!uses(&[asks, "Contact: <sip:a@192.0.2.1>;reg-id=1\r\n"]) && !uses(&[asks, "Contact: *\r\n"]));
        assert!(
            !uses(&[asks, FLOW_CONTACT, PROXY_VIA])
                && !uses(&[asks, FLOW_CONTACT, PROXY_VIA, "Path: <sip:192.0.2.9;lr>\r\n"])
        );
        assert!(uses(&[asks, FLOW_CONTACT, PROXY_VIA, "Path: <sip:192.0.2.9;lr;ob>\r\n"]));
    }
}
