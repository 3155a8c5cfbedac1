//! Formats numbers for a partner, and parses them back.

use super::MIN_INTERNATIONAL_DIGITS;
use schema::PeerNumberNotation;
use schema::country::Country;
use schema::{Format, Short};
use std::borrow::Cow;

/// Formats a number that starts with `+`. Anything else is unchanged.
pub(super) fn number<'n>(number: &'n str, format: Format, notation: &PeerNumberNotation) -> Cow<'n, str> {
    let Some(digits) = number.strip_prefix('+') else { return Cow::Borrowed(number) };
    // Validation requires a country for formats that need one, but a call must not fail if it is missing.
    let Some(country) = notation.country else {
        return Cow::Borrowed(if format == Format::E164 { digits } else { number });
    };
    let foreign = || Cow::Owned([exit(country), digits].concat());
    let trunk = if format == Format::National { country.trunk_prefix() } else { "" };
    // A national form that would look international is written in international form.
    let is_clear = |nsn: &&str| !exit(country).starts_with(trunk) || !nsn.starts_with(&exit(country)[trunk.len()..]);
    let own = digits.strip_prefix(country.code()).filter(|nsn| country.has_length(nsn.len())).filter(is_clear);
    match (format, own) {
        (Format::Plus, _) => Cow::Borrowed(number),
        (Format::E164, _) => Cow::Borrowed(digits),
        (Format::National, Some(nsn)) => Cow::Owned([trunk, nsn].concat()),
        (Format::Nsn, Some(nsn)) => Cow::Borrowed(nsn),
        (Format::International, _) | (Format::National | Format::Nsn, None) => foreign(),
    }
}

/// Formats a short code or emergency number.
pub(super) fn short<'n>(number: &'n str, how: Short, notation: &PeerNumberNotation) -> Cow<'n, str> {
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    match (how, notation.country) {
        (Short::Urn, _) if is_number => Cow::Borrowed("urn:service:sos"),
        (Short::E164, Some(country)) if is_number => Cow::Owned(["+", country.code(), number].concat()),
        (Short::Dialled | Short::E164 | Short::Urn, _) => Cow::Borrowed(number),
    }
}

/// The inverse of [`number`]; `None` if the text is not a number.
pub(super) fn back(text: &str, format: Format, notation: &PeerNumberNotation) -> Option<String> {
    if text.starts_with('+') {
        return Some(text.to_owned());
    }
    let is_number = text.len() >= MIN_INTERNATIONAL_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit());
    let marked = |digits: &str| Some(["+", digits].concat());
    let Some(country) = notation.country.filter(|_| is_number) else {
        return is_number.then(|| ["+", text].concat());
    };
    let own = |nsn: &str| marked(&[country.code(), nsn].concat());
    match format {
        // A number with a tech prefix was written without its `+`.
        Format::Plus | Format::E164 => marked(text),
        Format::International | Format::National | Format::Nsn => match (text.strip_prefix(exit(country)), format) {
            (Some(digits), _) => marked(digits),
            (None, Format::National) => own(text.strip_prefix(country.trunk_prefix())?),
            (None, _) => own(text),
        },
    }
}

fn exit(country: Country) -> &'static str {
    country.exits().next().unwrap_or("00")
}
