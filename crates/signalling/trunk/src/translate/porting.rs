//! Porting prefixes: the code of the serving network, written before the national part of a ported number.

use super::dialled;
use routing::{CallOrigin, View};
use schema::country::has_usual_length;
use schema::{E164, PeerNumberNotation, Ported, PortingPrefix};

/// Splits a number without separators and tech prefix, if it has one of the origin's `porting_prefixes`.
pub(super) fn split(view: &View, origin: CallOrigin<'_>, notation: &PeerNumberNotation, text: &str) -> Option<Ported> {
    let country = notation.country.filter(|_| notation.has_porting_prefixes)?;
    let account = origin.account().and_then(|account| view.account(account)?.numbering.as_deref());
    let row = origin.numbering().into_iter().chain(account).find(|row| !row.porting_prefixes.is_empty())?;
    let nationals = match country.exits().chain(["+"]).find_map(|exit| text.strip_prefix(exit)) {
        Some(international) => [international.strip_prefix(country.code()), None, None],
        None => [text.strip_prefix(country.code()), text.strip_prefix(country.trunk_prefix()), Some(text)],
    };
    // A valid local or foreign number may begin with the same digits as a code.
    let is_valid = |number: &String| number.parse().is_ok_and(has_usual_length);
    let ordinary = dialled::read(text, notation).ok().map(|read| read.number).filter(is_valid);
    let nationals =
        ordinary.as_ref().map_or(nationals, |number| [number[1..].strip_prefix(country.code()), None, None]);
    let read = |national: &str, pattern: &PortingPrefix| {
        let (lrn, rest) = pattern.split(national)?;
        // This also removes the trunk prefix that some countries leave after the code.
        let number: E164 = dialled::read(&["+", country.code(), rest].concat(), notation).ok()?.number.parse().ok()?;
        country.has_length(number.digits().len() - country.code().len()).then_some(Ported { number, lrn })
    };
    nationals.into_iter().flatten().find_map(|national| row.porting_prefixes.iter().find_map(|it| read(national, it)))
}

/// Inserts the routing number into `written`, the ported number in a peer's format. `None` if that does not end with
/// the national number.
#[must_use]
pub fn with_porting_prefix(written: &str, ported: Ported) -> Option<String> {
    let (country, number, code) = (format!("+{}", ported.country_code()), ported.number.to_string(), ported.global());
    let national = number.strip_prefix(&country)?;
    Some([written.strip_suffix(national)?, code.strip_prefix(&country)?, national].concat())
}
