//! Parses dialled numbers by the rules of the caller's country. A number that fits none is rejected, since it could
//! otherwise become a chargeable call to another country.

use crate::Dials;
use crate::Numbering;
use crate::country::{Country, is_american_alone, may_be_block};
use crate::notation::MIN_NATIONAL_DIGITS;
use crate::phone::{self, without_trunk_prefix};
use crate::{E164, PeerNumberNotation, Prefix};
use std::fmt;

/// The fewest digits of an international number without `+` or `00`. Anything shorter is a short code or an emergency
/// number.
pub const MIN_INTERNATIONAL_DIGITS: usize = 7;
/// Most digits of an international number (E.164 §6.2.1).
pub const MAX_INTERNATIONAL_DIGITS: usize = 15;

/// A parsed dialled number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DialledNumber {
    /// The number in the switch's internal format.
    pub number: String,
    /// The dialling rule that matched; `None` for a number with `+`, a short number or a name.
    pub way: Option<Dials>,
}

impl DialledNumber {
    /// A number or name that needs no conversion.
    pub fn as_it_is(text: &str) -> Self {
        Self { number: text.to_owned(), way: None }
    }
}

/// Why dialled digits are not a valid number for the caller.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DiallingError {
    /// The digits match none of the peer's dialling rules.
    #[error("{0}")]
    Rule(DiallingRules),
    /// No country is configured, and the digits are a number only in North America.
    #[error("ten digits are a number in North America alone, and no `country` says that the caller stands there")]
    American,
    /// A service code contains a long run of digits that is not a valid number, or more than one number.
    #[error("the service code does not contain exactly one valid number")]
    ServiceCode,
}

/// A partner's dialling rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiallingRules(PeerNumberNotation);

/// Formats as in `no number in GB, where +, 00 and 0 are understood (dials = national, international)`.
impl fmt::Display for DiallingRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ways: Vec<_> = self.0.ways().map(Dials::as_str).collect();
        let Some(country) = self.0.country else {
            return write!(f, "no number where digits have a country code (dials = {})", ways.join(", "));
        };
        write!(f, "no number in {country}, where + is understood")?;
        if let Some(exit) = country.exits().next().filter(|_| self.0.understands(Dials::International)) {
            write!(f, ", {exit} before a foreign number")?;
        }
        if self.0.understands(Dials::National) && !country.trunk_prefix().is_empty() {
            write!(f, ", {} before one of the country", country.trunk_prefix())?;
        }
        write!(f, " (dials = {})", ways.join(", "))
    }
}

/// Reads a number without separators and tech prefix.
///
/// # Errors
/// The digits are not a number under these rules.
pub fn read(text: &str, notation: &PeerNumberNotation) -> Result<DialledNumber, DiallingError> {
    let mut found = by_rules(text, notation)?;
    while let Some(number) = without_trunk_prefix(&found.number) {
        found.number = number;
    }
    Ok(found)
}

/// Reads a number with separators exactly as if a caller in `country` had dialled it. Without a country, it needs a
/// `+`.
#[must_use]
pub fn typed(text: &str, country: Option<Country>) -> Option<E164> {
    if country.is_none() || text.trim_start().starts_with('+') {
        return phone::read(text).map(phone::normalised);
    }
    let notation = PeerNumberNotation::of(Some(&Numbering { country, ..Numbering::default() }), None);
    let number = read(&phone::without_separators(text), &notation).ok()?.number.parse().ok()?;
    (!may_be_block(text, number)).then_some(number)
}

fn by_rules(text: &str, notation: &PeerNumberNotation) -> Result<DialledNumber, DiallingError> {
    let digits = text.strip_prefix('+').unwrap_or(text);
    // Names and codes such as *21 are left to the routing plan.
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(DialledNumber::as_it_is(text));
    }
    if digits.len() < text.len() {
        return Ok(DialledNumber { number: marked(digits).unwrap_or_else(|| text.to_owned()), way: None });
    }
    let Some(country) = notation.country else { return anywhere(text, notation) };
    let found = international(text, country, notation)
        .map(|number| (number, Dials::International))
        .or_else(|| national(text, country, notation).map(|number| (number, Dials::National)))
        .or_else(|| local(text, country, notation).map(|number| (number, Dials::Local)))
        .or_else(|| nsn(text, country, notation).map(|number| (number, Dials::Nsn)))
        .or_else(|| e164(text, notation).map(|number| (number, Dials::E164)));
    match found {
        Some((number, way)) => Ok(DialledNumber { number, way: Some(way) }),
        None if text.len() < MIN_INTERNATIONAL_DIGITS => Ok(DialledNumber::as_it_is(text)),
        None => Err(DiallingError::Rule(DiallingRules(*notation))),
    }
}

/// The keypad symbols that are not digits.
const KEYPAD_SYMBOLS: [char; 2] = ['*', '#'];
/// Digits of a vertical service code that is directly followed by a number, as in `*67`.
const SERVICE_CODE_DIGITS: usize = 2;

/// Removes the `#` with which callers end a number. In a service code such as `*21#` it is part of the code.
pub fn without_terminator(text: &str) -> &str {
    let number = text.trim_end_matches('#');
    if number.is_empty() || number.contains(KEYPAD_SYMBOLS) { text } else { number }
}

/// Whether a dial string consists of keypad symbols and has a `*` or `#`. One that begins with `+` claims to be a
/// number.
pub fn is_service_code(text: &str) -> bool {
    text.contains(KEYPAD_SYMBOLS)
        && !text.starts_with('+')
        && text.bytes().all(|byte| byte.is_ascii_digit() || b"+*#".contains(&byte))
}

/// The digits after a leading service code such as `*67` or `#31#`, without surrounding symbols.
pub fn behind_code(text: &str) -> Option<&str> {
    let code = text.strip_prefix(KEYPAD_SYMBOLS)?.trim_start_matches(KEYPAD_SYMBOLS);
    Some(code.get(SERVICE_CODE_DIGITS..)?.trim_matches(KEYPAD_SYMBOLS))
}

/// Normalises the number inside a service code, if there is one, so that it is screened and priced like any other.
///
/// # Errors
/// The digits are not a number under these rules.
pub fn service_code(text: &str, notation: &PeerNumberNotation) -> Result<DialledNumber, DiallingError> {
    let signs = text.len() - text.trim_start_matches(KEYPAD_SYMBOLS).len();
    let code_digits = text[signs..].bytes().take(SERVICE_CODE_DIGITS).take_while(u8::is_ascii_digit).count();
    let (code, rest) = text.split_at(if signs > 0 { signs + code_digits } else { 0 });
    let (mut normalised, mut has_number) = (code.to_owned(), false);
    for field in rest.split_inclusive(KEYPAD_SYMBOLS) {
        let digits = field.trim_end_matches(KEYPAD_SYMBOLS);
        if digits.len() < MIN_INTERNATIONAL_DIGITS && !digits.contains('+') {
            normalised.push_str(field);
            continue;
        }
        let DialledNumber { number, way } = read(digits, notation)?;
        // After `*`, bare digits may be a second code and its number (`*82*6700…`) instead of a country code.
        let is_ambiguous = way == Some(Dials::E164) && normalised.ends_with('*');
        if is_ambiguous
            || std::mem::replace(&mut has_number, true)
            || number.strip_prefix('+').and_then(marked).is_none()
        {
            return Err(DiallingError::ServiceCode);
        }
        normalised.extend([&number, &field[digits.len()..]]);
    }
    Ok(DialledNumber { number: normalised, way: None })
}

/// Parses digits from a caller without a configured country, assuming that they include the country code.
fn anywhere(text: &str, notation: &PeerNumberNotation) -> Result<DialledNumber, DiallingError> {
    if let Some(number) = text.strip_prefix("00").and_then(marked) {
        return Ok(DialledNumber { number, way: Some(Dials::International) });
    }
    if is_american_alone(text) && !notation.means_e164() {
        return Err(DiallingError::American);
    }
    let number = unmarked(text);
    let way = number.as_ref().map(|_| Dials::E164);
    Ok(DialledNumber { number: number.unwrap_or_else(|| text.to_owned()), way })
}

/// Converts a calling number to international format. It also accepts a national number without its prefix, as ISDN
/// presents it. Such guessing is safe here, because no call is placed to this number.
pub fn shown(text: &str, notation: &PeerNumberNotation) -> Option<String> {
    let read = read(text, notation).ok().filter(|read| read.number.starts_with('+'));
    // Anything shorter is an extension.
    let country = notation.country.filter(|_| text.len() >= MIN_INTERNATIONAL_DIGITS);
    let bare = || country.and_then(|country| of_country(text, country));
    read.map(|read| read.number).filter(|number| marked(&number[1..]).is_some()).or_else(bare)
}

/// Normalises digits that were marked as international. They are accepted even if short, but routing needs at least
/// three digits.
fn marked(digits: &str) -> Option<String> {
    plausible(digits, 3)
}

fn unmarked(digits: &str) -> Option<String> {
    plausible(digits, MIN_INTERNATIONAL_DIGITS)
}

fn plausible(digits: &str, shortest: usize) -> Option<String> {
    let good = (shortest..=MAX_INTERNATIONAL_DIGITS).contains(&digits.len())
        && digits.bytes().all(|byte| byte.is_ascii_digit())
        && !digits.starts_with('0');
    good.then(|| ["+", digits].concat())
}

/// Prepends the country code to a national number, if its length is valid in that country.
fn of_country(nsn: &str, country: Country) -> Option<String> {
    let good = country.has_length(nsn.len()) && nsn.bytes().all(|byte| byte.is_ascii_digit());
    good.then(|| ["+", country.code(), nsn].concat())
}

fn international(text: &str, country: Country, notation: &PeerNumberNotation) -> Option<String> {
    let exits = country.exits().filter(|_| notation.understands(Dials::International));
    exits.filter_map(|exit| text.strip_prefix(exit).and_then(unmarked)).next()
}

/// Parses the national format, or the country's own code without an exit code, which is unambiguous.
fn national(text: &str, country: Country, notation: &PeerNumberNotation) -> Option<String> {
    if !notation.understands(Dials::National) {
        return None;
    }
    let trunk = country.trunk_prefix();
    let prefixed = || text.strip_prefix(trunk).filter(|_| !trunk.is_empty()).and_then(|nsn| of_country(nsn, country));
    // In countries with an optional trunk prefix, no national number begins with that prefix or with 0.
    let is_bare = country.dials_openly() && (trunk.is_empty() || !text.starts_with('0') && !text.starts_with(trunk));
    let bare = || Some(text).filter(|_| is_bare).and_then(|nsn| of_country(nsn, country));
    let coded = || text.strip_prefix(country.code()).and_then(|nsn| of_country(nsn, country));
    prefixed().or_else(bare).or_else(coded)
}

/// Parses a local number. It cannot begin with 0 or 1, which are used for services and long-distance calls.
fn local(text: &str, country: Country, notation: &PeerNumberNotation) -> Option<String> {
    let area: Prefix = notation.area_code;
    let good = notation.understands(Dials::Local)
        && !area.is_empty()
        && !text.starts_with(['0', '1'])
        && area.len() + text.len() >= MIN_NATIONAL_DIGITS;
    good.then(|| format!("{area}{text}")).and_then(|nsn| of_country(&nsn, country))
}

fn nsn(text: &str, country: Country, notation: &PeerNumberNotation) -> Option<String> {
    Some(text).filter(|_| notation.understands(Dials::Nsn)).and_then(|nsn| of_country(nsn, country))
}

fn e164(text: &str, notation: &PeerNumberNotation) -> Option<String> {
    Some(text).filter(|_| notation.understands(Dials::E164)).and_then(unmarked)
}
