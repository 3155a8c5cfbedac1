//! Number translation on each side of a trunk. It does not decide whether a number may be called.
//!
//! Internally, international numbers are E.164 with `+`. A partner may send and receive them in its country's format
//! ([`dialled`], [`formatting`]), with a tech prefix or with visual separators (RFC 3966 §5.1.1). Anything else, such
//! as `112`, `*21` or a user name, is left unchanged.

mod context;
mod formatting;
mod porting;

pub use context::{called_in_context, in_context};
pub use schema::dialled::{DialledNumber, DiallingError, MAX_INTERNATIONAL_DIGITS, MIN_INTERNATIONAL_DIGITS};

pub use porting::with_porting_prefix;
use schema::dialled;

use routing::{CallOrigin, View};
use schema::{Emergency, PeerNumberNotation, Ported};
use std::borrow::Cow;

/// Whether the dialled string begins with the trunk's tech prefix.
#[must_use]
pub fn has_tech_prefix(dialled: &str, tech_prefix: &str) -> bool {
    without_prefix(&plain(dialled), tech_prefix).is_some()
}

/// The emergency number in a dial string, with or without the tech prefix, separators, a service code such as `*67` or
/// a final `#`.
#[must_use]
pub fn emergency<'v>(view: &'v View, origin: CallOrigin<'_>, dialled: &str) -> Option<&'v Emergency> {
    emergency_in_plain(view, origin, &plain(dialled))
}

fn emergency_in_plain<'v>(view: &'v View, origin: CallOrigin<'_>, plain: &str) -> Option<&'v Emergency> {
    let find = |number: &str| {
        let number = dialled::without_terminator(number);
        view.emergency(origin, dialled::behind_code(number).unwrap_or(number))
    };
    // An emergency number may itself begin with the digits of the tech prefix.
    let rest = without_own_prefix(origin, plain);
    find(rest).or_else(|| (rest.len() < plain.len()).then(|| find(plain))?)
}

/// Normalises a dialled number to the internal format and reports the rule that matched. Strips any tech prefix,
/// separators and a final `#`, and adds `+` to an international number. A number inside a service code is normalised in
/// place (`*67+12025550199`). `dialled` is the user part of the Request-URI, or a `tel:` URI.
///
/// # Errors
/// [`DiallingError`] if the digits are not a valid number under the caller's dialling rules.
pub fn called(view: &View, origin: CallOrigin<'_>, dialled: &str) -> Result<DialledNumber, DiallingError> {
    if dialled.get(..4).is_some_and(|scheme| scheme.eq_ignore_ascii_case("urn:")) {
        return Ok(DialledNumber::as_it_is(dialled));
    }
    let (plain, rewritten) = (plain(dialled), called_by_rule(view, origin, dialled));
    let rewritten = rewritten.as_ref().map(|(number, _)| number.as_str());
    if let Some(emergency) = emergency_in_plain(view, origin, rewritten.unwrap_or(&plain)) {
        return Ok(DialledNumber::as_it_is(&emergency.number.to_string()));
    }
    let number = dialled::without_terminator(rewritten.unwrap_or_else(|| without_own_prefix(origin, &plain)));
    if view.is_internal_number(origin, number) {
        return Ok(DialledNumber::as_it_is(number));
    }
    let notation = view.notation(origin);
    if let Some(ported) = porting::split(view, origin, &notation, number) {
        Ok(DialledNumber::as_it_is(&ported.number.to_string()))
    } else if dialled::is_service_code(number) {
        dialled::service_code(number, &notation)
    } else {
        dialled::read(number, &notation)
    }
}

/// The dialled number with the porting prefix that [`called`] removes from it, if any.
#[must_use]
pub fn porting_prefix(view: &View, origin: CallOrigin<'_>, dialled: &str) -> Option<Ported> {
    let notation = view.notation(origin);
    if !notation.has_porting_prefixes {
        return None;
    }
    let (plain, rewritten) = (plain(dialled), called_by_rule(view, origin, dialled));
    let number = rewritten.as_ref().map_or_else(|| without_own_prefix(origin, &plain), |(number, _)| number.as_str());
    porting::split(view, origin, &notation, dialled::without_terminator(number))
}

/// The dialled number as an ingress rule rewrites it; `None` if no rule applies. A rule cannot divert an emergency
/// call.
#[must_use]
pub fn called_by_rule(view: &View, origin: CallOrigin<'_>, dialled: &str) -> Option<(String, rules::AppliedRule)> {
    let ingress = origin.trunk()?.ingress.as_ref().filter(|ingress| !ingress.rules.is_empty())?;
    let plain = plain(dialled);
    let number = without_own_prefix(origin, &plain);
    let is_emergency = emergency_in_plain(view, origin, &plain).is_some();
    ingress.rules.number(rules::NumberField::Called, number).filter(|_| !is_emergency && !dialled.starts_with("urn:"))
}

/// Strips the origin's tech prefix. A call without it was authenticated by digest. Emergency calls need no prefix.
fn without_own_prefix<'n>(origin: CallOrigin<'_>, plain: &'n str) -> &'n str {
    let ingress = origin.trunk().and_then(|trunk| trunk.ingress.as_ref());
    ingress.and_then(|ingress| without_prefix(plain, &ingress.tech_prefix)).unwrap_or(plain)
}

/// Formats the called number for a partner. A tech prefix replaces the `+`.
#[must_use]
pub fn egress(number: &str, tech_prefix: &str, notation: &PeerNumberNotation, is_emergency: bool) -> String {
    let text = if number.starts_with('+') {
        formatting::number(number, notation.called, notation)
    } else if let Some(plus) = number.find('+') {
        // The number inside a service code.
        let (code, rest) = number.split_at(plus);
        let (inner, suffix) = rest.split_at(rest.find(['*', '#']).unwrap_or(rest.len()));
        Cow::Owned([code, &formatting::number(inner, notation.called, notation), suffix].concat())
    } else {
        let how = if is_emergency { notation.emergency } else { notation.short };
        formatting::short(number, how, notation)
    };
    if tech_prefix.is_empty() || text.starts_with("urn:") {
        return text.into_owned();
    }
    format!("{tech_prefix}{}", text.strip_prefix('+').unwrap_or(&text))
}

/// The inverse of [`egress`].
#[must_use]
pub fn sent(text: &str, tech_prefix: &str, notation: &PeerNumberNotation) -> String {
    let rest = text.strip_prefix(tech_prefix).unwrap_or(text);
    formatting::back(rest, notation.called, notation).unwrap_or_else(|| rest.to_owned())
}

/// Formats a caller number for a partner.
#[must_use]
pub fn caller<'n>(number: &'n str, notation: &PeerNumberNotation) -> Cow<'n, str> {
    formatting::number(number, notation.caller, notation)
}

/// Normalises a presented caller number; `None` if it is not an international number.
#[must_use]
pub fn shown(number: &str, notation: &PeerNumberNotation) -> Option<String> {
    dialled::shown(&plain(number), notation)
}

/// Converts a number from one partner's format to another's. Non-international numbers are unchanged.
#[must_use]
pub fn restated<'n>(number: &'n str, from: &PeerNumberNotation, to: &PeerNumberNotation) -> Cow<'n, str> {
    // Leave the number unchanged if neither side configures a format.
    if *from == PeerNumberNotation::default() && *to == PeerNumberNotation::default() {
        return Cow::Borrowed(number);
    }
    shown(number, from).map_or(Cow::Borrowed(number), |number| Cow::Owned(caller(&number, to).into_owned()))
}

/// Strips the tech prefix, which some partners precede with `+`.
fn without_prefix<'n>(plain: &'n str, tech_prefix: &str) -> Option<&'n str> {
    plain.strip_prefix(tech_prefix).or_else(|| plain.strip_prefix('+')?.strip_prefix(tech_prefix))
}

/// Strips `tel:` and parameters, and visual separators from numbers.
fn plain(dialled: &str) -> Cow<'_, str> {
    let scheme = dialled.get(..4).filter(|scheme| scheme.eq_ignore_ascii_case("tel:"));
    let dialled = &dialled[scheme.map_or(0, str::len)..];
    let user = dialled.split_once(';').map_or(dialled, |(user, _)| user);
    let separator = |sign: char| matches!(sign, '-' | '.' | '(' | ')' | ' ');
    let number = |sign: char| sign.is_ascii_digit() || matches!(sign, '+' | '*' | '#') || separator(sign);
    // A user's name may hold a hyphen or a dot that is part of it.
    if user.contains(separator) && user.chars().all(number) {
        Cow::Owned(user.chars().filter(|sign| !separator(*sign)).collect())
    } else {
        Cow::Borrowed(user)
    }
}

#[cfg(test)]
mod tests;
