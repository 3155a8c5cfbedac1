//! Lookups by ENUM (RFC 6116): builds the domain name of a number, and reads its NAPTR records.

use crate::portability::Portability;
use crate::redirect::target;
use crate::{Answer, Failure, MAX_ROUTE_TARGETS, Request};
use regex_lite::RegexBuilder;
use schema::{E164, LookupResult};
use sip::locate::Naptr;
use sip::uri::{Scheme, Uri};

/// The most bytes of a record's compiled regular expression, which comes from the network.
const MAX_COMPILED_NAPTR_REGEX_BYTES: usize = 64 << 10;

/// The domain name of a number in an ENUM tree (RFC 6116 §3.2).
#[must_use]
pub fn domain(number: E164, zone: &str) -> String {
    let digits = number.digits().to_string();
    digits.chars().rev().flat_map(|digit| [digit, '.']).chain(zone.chars()).collect()
}

/// Reads the terminal records of the services `sip` (RFC 3764), `voice:sip` and `pstn` (RFC 4769), and no others.
///
/// # Errors
/// [`Failure::Invalid`] if there are such records but none yields a URI, or if the routing number is invalid.
pub fn answer(request: &Request, records: &[Naptr]) -> Result<Answer, Failure> {
    let is_for_calls = |service: &str| {
        let service = service.to_ascii_lowercase();
        service.split('+').any(|one| one == "voice:sip" || matches!(one.split(':').next(), Some("sip" | "pstn")))
    };
    let mut records: Vec<&Naptr> = records
        .iter()
        .filter(|record| record.flags.eq_ignore_ascii_case("u") && is_for_calls(&record.service))
        .collect();
    records.sort_by_key(|record| (record.order, record.preference));
    let number = request.called.to_string();
    let texts: Vec<String> =
        records.iter().take(MAX_ROUTE_TARGETS).filter_map(|record| substitute(&record.regexp, &number)).collect();
    let uris: Vec<Uri<'_>> = texts.iter().filter_map(|text| Uri::parse(text)).collect();
    if uris.is_empty() && !records.is_empty() {
        return Err(Failure::Invalid);
    }
    let mut answer = Answer::no_data();
    for uri in &uris {
        if request.lookup.provides(LookupResult::Lrn) && answer.lrn.is_none() {
            let portability = Portability::of_uri(request.called, uri)?;
            answer.lrn = portability.lrn;
            answer.is_portability_unknown &= !portability.is_dipped;
        }
        if request.lookup.provides(LookupResult::Route) && uri.scheme != Scheme::Tel {
            answer.route.push(target(uri));
        }
    }
    Ok(answer)
}

/// Applies a substitution expression, such as `!^(.*)$!tel:\1!`, to a number (RFC 3402 §3.2).
fn substitute(expression: &str, number: &str) -> Option<String> {
    let mut parts = expression.split(expression.chars().next()?).skip(1);
    let (pattern, replacement) = (parts.next()?, parts.next()?);
    let groups =
        RegexBuilder::new(pattern).size_limit(MAX_COMPILED_NAPTR_REGEX_BYTES).build().ok()?.captures(number)?;
    let (mut uri, mut signs) = (String::new(), replacement.chars());
    while let Some(sign) = signs.next() {
        if sign != '\\' {
            uri.push(sign);
            continue;
        }
        let escaped = signs.next()?;
        match escaped.to_digit(10) {
            Some(group) => uri.push_str(groups.get(group as usize)?.as_str()),
            None => uri.push(escaped),
        }
    }
    Some(uri)
}
