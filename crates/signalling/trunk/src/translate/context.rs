//! Local numbers with a `phone-context` (RFC 3966 §5.1.5).
//!
//! A context is not always a prefix of the number: it names the area in which the digits can be dialled. So they are
//! read by that country's rules. A domain name says nothing about those, and short numbers have no international form.

use super::{MIN_INTERNATIONAL, called_by_rule, dialled, emergency_in_plain, plain, without_own_prefix};
use routing::{Origin, View};
use schema::country::Country;
use schema::{Dials, E164, Notation, Numbering};

/// The international form of `number` in `context`. `None` if the context adds nothing to the sender's `notation`, or
/// if the digits are no number there.
#[must_use]
pub fn in_context(number: &str, context: &str, notation: &Notation) -> Option<String> {
    let is_digits = |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (number, context) = (plain(number), plain(context));
    let digits = Some(dialled::without_terminator(&number)).filter(is_digits)?;
    let prefix = context.strip_prefix('+').filter(is_digits).filter(|_| digits.len() >= MIN_INTERNATIONAL)?;
    let own = dialled::read(digits, notation).ok();
    if own.is_some_and(|own| own.number.starts_with(&*context) && notation.country.is_some()) {
        return None;
    }
    let mut countries = Country::all().filter(|country| prefix.starts_with(country.code())).peekable();
    if countries.peek().is_none() {
        // A network such as +882 has no dialling rules.
        return Some([&*context, digits].concat()).filter(|number| number.parse::<E164>().is_ok());
    }
    countries.find_map(|country| {
        let area_code = prefix[country.code().len()..].parse().ok();
        let dials = vec![Dials::International, Dials::National, Dials::Local, Dials::Nsn];
        let rules = Numbering { country: Some(country), area_code, dials, ..Numbering::default() };
        dialled::read(digits, &Notation::of(Some(&rules), None)).ok().map(|read| read.number)
    })
}

/// [`in_context`] for a number that `origin` calls. Its emergency numbers, extensions and rules take precedence.
#[must_use]
pub fn called_in_context(view: &View, origin: Origin<'_>, dialled: &str, context: &str) -> Option<String> {
    let plain = plain(dialled);
    let number = without_own_prefix(origin, &plain);
    let is_configured = emergency_in_plain(view, origin, &plain).is_some()
        || view.is_internal_number(origin, dialled::without_terminator(number))
        || called_by_rule(view, origin, dialled).is_some();
    let global = in_context(number, context, &view.notation(origin)).filter(|_| !is_configured)?;
    // Keep the tech prefix, so that a country code with the same digits is not removed in its place.
    Some([&plain[..plain.len() - number.len()], &global].concat())
}
