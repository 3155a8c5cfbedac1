//! Lookups by SIP: reads a redirect server's final response to our INVITE (RFC 3261 §8.3).

use crate::portability::{Portability, routing_number};
use crate::{Answer, Failure, MAX_IDENTITY_HEADERS, MAX_ROUTE_TARGETS, Request, caller_name};
use schema::LookupResult;
use sip::addr::NameAddr;
use sip::param::Params;
use sip::uri::{Uri, unescape};
use sip::{Message, Name};

/// Reads a final response.
///
/// # Errors
/// Fails for an unexpected status, and for a redirection without a usable Contact.
pub fn answer(request: &Request, response: &Message) -> Result<Answer, Failure> {
    let status = response.code().unwrap_or_default();
    if let Some(answer) = request.configured_answer(status) {
        return answer;
    }
    match status {
        300..=302 => redirection(request, response),
        404 | 604 => Ok(Answer::no_data()),
        // Declined, unwanted (RFC 8197) and rejected (RFC 8688). A 403 may mean that our account is closed.
        603 | 607 | 608 if request.lookup.provides(LookupResult::Block) => {
            Ok(Answer { is_blocked: true, ..Answer::default() })
        }
        status => Err(Failure::Status(status)),
    }
}

fn redirection(request: &Request, response: &Message) -> Result<Answer, Failure> {
    let mut contacts: Vec<&str> = response.values(Name::Contact).collect();
    contacts.sort_by(|a, b| preference(b).total_cmp(&preference(a)));
    let uris: Vec<Uri<'_>> = contacts.into_iter().filter_map(contact_uri).collect();
    let (lookup, mut answer) = (&request.lookup, Answer::default());
    if lookup.provides(LookupResult::Lrn) {
        let first = uris.first().ok_or(Failure::Invalid)?;
        let portability = Portability::of_uri(request.called, first)?;
        answer.lrn = match first.number() {
            // Some LRN servers return the LRN in place of the number. A routing server may add a tech prefix there.
            Some(number) if !portability.is_dipped && !lookup.provides(LookupResult::Route) => {
                routing_number(request.called, &number)?
            }
            Some(_) | None => portability.lrn,
        };
    }
    if lookup.provides(LookupResult::Route) {
        uris.first().ok_or(Failure::Invalid)?;
        answer.route = uris.iter().take(MAX_ROUTE_TARGETS).map(target).collect();
    }
    if lookup.provides(LookupResult::Name) {
        let name = asserted_name(response, |_| true);
        // An invalid name must not cost the other results.
        answer.name = if lookup.provides.len() > 1 { name.unwrap_or_default() } else { name? };
    }
    if lookup.provides(LookupResult::Signature) {
        let signatures = request.signatures(identities(response, uris.first()));
        answer.signatures = if lookup.provides.len() > 1 { signatures.unwrap_or_default() } else { signatures? };
    }
    Ok(answer)
}

/// The Identity values for one Contact of a 3xx: those embedded in it (RFC 3261 §19.1.1), or else the response's own.
#[must_use]
pub fn identities(response: &Message, contact: Option<&Uri<'_>>) -> Vec<String> {
    let embedded = contact.into_iter().flat_map(|uri| uri.header_values("Identity")).filter_map(unescape);
    let found: Vec<String> = embedded.take(MAX_IDENTITY_HEADERS).collect();
    if found.is_empty() {
        response.values(Name::Identity).take(MAX_IDENTITY_HEADERS).map(Into::into).collect()
    } else {
        found
    }
}

/// The `q` of a Contact value.
fn preference(contact: &str) -> f32 {
    NameAddr::parse(contact).and_then(|contact| contact.params.get("q")).and_then(|q| q.parse().ok()).unwrap_or(1.0)
}

/// The URI of a Contact value. Some servers omit the brackets that a URI with parameters needs (RFC 3261 §20.10), so a
/// value without them is read as one URI.
fn contact_uri(contact: &str) -> Option<Uri<'_>> {
    let bare = if contact.contains('<') { None } else { Uri::parse(contact.trim()) };
    bare.or_else(|| NameAddr::parse(contact)?.parsed_uri())
}

/// The first display name in the P-Asserted-Identity of a response whose URI `fits`.
///
/// # Errors
/// [`Failure::Invalid`] if the name is too long or has forbidden characters.
pub fn asserted_name(response: &Message, fits: impl Fn(&Uri<'_>) -> bool) -> Result<Option<String>, Failure> {
    let mut identities = response.values(Name::PAssertedIdentity).filter_map(NameAddr::parse);
    let named = identities.find(|one| !one.display.is_empty() && one.parsed_uri().is_some_and(|uri| fits(&uri)));
    named.map_or(Ok(None), |identity| caller_name(&identity.display_text()))
}

/// The target that a URI names: its trunk group (RFC 4904), or else its host and port.
pub(crate) fn target(uri: &Uri<'_>) -> String {
    let own = Params::new(uri.user.and_then(|user| user.split_once(';')).map_or("", |(_, params)| params));
    match (own.get("tgrp"), uri.port) {
        (Some(group), _) => group.to_owned(),
        (None, Some(port)) => format!("{}:{port}", uri.host),
        (None, None) => uri.host.to_owned(),
    }
}
