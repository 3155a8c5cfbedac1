//! Local numbers with a `phone-context` (RFC 3966 §5.1.5).
//!
//! A context is not always a prefix of the number: it names the area in which the digits can be dialled. So they are
//! read by that country's rules. A domain name says nothing about those, and short numbers have no international form.

use super::{MIN_INTERNATIONAL_DIGITS, called_by_rule, dialled, emergency_in_plain, plain, without_own_prefix};
use routing::{CallOrigin, View};
use schema::country::Country;
use schema::notation::MIN_NATIONAL_DIGITS;
use schema::{Dials, E164, Numbering, PeerNumberNotation};

/// The country codes of satellite and international networks, which have no dialling rules.
const NON_GEOGRAPHIC_CODES: [&str; 4] = ["870", "881", "882", "883"];
/// The fewest digits of a subscriber's number within its area.
const MIN_SUBSCRIBER_DIGITS: usize = 5;

/// The international form of `number` in `context`. `None` if the context adds nothing to the sender's `notation`, or
/// if the digits are no number there.
#[must_use]
pub fn in_context(number: &str, context: &str, notation: &PeerNumberNotation) -> Option<String> {
    let is_digits = |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (number, context) = (plain(number), plain(context));
    let digits = Some(dialled::without_terminator(&number)).filter(is_digits)?;
    let prefix = context.strip_prefix('+').filter(is_digits)?;
    let own = dialled::read(digits, notation).ok().map(|read| read.number);
    if notation.country.is_some() && own.as_ref().is_some_and(|own| own.starts_with(&*context)) {
        return None;
    }
    let global = if NON_GEOGRAPHIC_CODES.iter().any(|code| prefix.starts_with(code)) {
        Some([&*context, digits].concat())
            .filter(|_| digits.len() >= MIN_INTERNATIONAL_DIGITS && !digits.starts_with('0'))
    } else {
        Country::all().find_map(|country| in_area(digits, country, prefix.strip_prefix(country.code())?))
    };
    global.filter(|global| global.parse::<E164>().is_ok() && Some(global) != own.as_ref())
}

/// Reads digits that are dialled in `country`, and in its `area` unless that is empty.
fn in_area(digits: &str, country: Country, area: &str) -> Option<String> {
    let (is_short, length) = (digits.len() < MIN_INTERNATIONAL_DIGITS, area.len() + digits.len());
    let is_service = is_short && (digits.starts_with('1') || digits.len() < MIN_SUBSCRIBER_DIGITS);
    let is_subscriber = !area.is_empty() && !digits.starts_with('0') && !is_service;
    if is_subscriber && length >= MIN_NATIONAL_DIGITS && country.has_length(length) {
        return Some(["+", country.code(), area, digits].concat());
    }
    let dials = vec![Dials::International, Dials::National, Dials::Nsn];
    let rules = Numbering { country: Some(country), dials, ..Numbering::default() };
    dialled::read(digits, &PeerNumberNotation::of(Some(&rules), None))
        .ok()
        .filter(|_| !is_short)
        .map(|read| read.number)
}

/// [`in_context`] for a number that `origin` calls. Its emergency numbers, extensions and rules take precedence.
#[must_use]
pub fn called_in_context(view: &View, origin: CallOrigin<'_>, dialled: &str, context: &str) -> Option<String> {
    let plain = plain(dialled);
    let number = without_own_prefix(origin, &plain);
    let is_configured = emergency_in_plain(view, origin, &plain).is_some()
        || view.is_internal_number(origin, dialled::without_terminator(number))
        || called_by_rule(view, origin, dialled).is_some();
    let global = in_context(number, context, &view.notation(origin)).filter(|_| !is_configured)?;
    // Keep the tech prefix, so that a country code with the same digits is not removed in its place.
    Some([&plain[..plain.len() - number.len()], &global].concat())
}
