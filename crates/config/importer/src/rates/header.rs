//! Interprets a rate sheet's header beyond its field names: units, time zones, and the column with destination names.

use super::fields::{CONNECT_FEE_FIELD, RATE_FIELD};
use super::vocabulary::{LOCAL_CURRENCY_WORDS, PRICE_UNITS, PricingAspect, TIME_ZONE_WORDS, UNSUPPORTED_UNITS};
use crate::columns::ColumnLayout;
use crate::currency;
use crate::money::PriceUnit;
use crate::phrase::header_words;
use crate::spelling::{plain, words};

/// The error and its fix, if a header names a unit that a deck does not have or that is ambiguous.
pub(super) fn other_unit(column: usize, header: &str) -> Option<(&'static str, &'static str)> {
    let words: Vec<String> = words(header).collect();
    let has = |units: &[&str]| words.iter().skip(1).any(|word| units.contains(&word.as_str()));
    let is_money = matches!(column, RATE_FIELD | CONNECT_FEE_FIELD);
    let is_plural = header.to_lowercase().contains("e(s)");
    if column == RATE_FIELD && has(&["s", "sec", "secs", "second", "seconds", "hour"]) && !is_plural {
        return Some((
            "the rates are not per minute",
            "give their unit, for example with --rate-unit whole/1 for rates per second",
        ));
    }
    if is_money && header.contains('%') {
        return Some(("the values are percentages", "convert them to amounts"));
    }
    if !is_money && PriceUnit::of_header(header) != PriceUnit::default() {
        let hint = "a deck has no minimum charge; skip the column with --ignore-column, or correct the header";
        return Some(("the values are amounts of money, not seconds", hint));
    }
    if !is_money && has(&["ms", "msec", "milliseconds"]) {
        return Some(("the increments are in milliseconds", "convert them to seconds"));
    }
    if !is_money && has(&["min", "mins", "minute", "minutes", "minuten"]) {
        return Some(("the increments are in minutes", "convert them to seconds"));
    }
    // `Preis p. Min.` is not a price in pence, but `Rate (p/min)` is.
    let is_open = words.windows(2).any(|pair| pair[0] == "p" && pair[1].starts_with("min"));
    let is_unclear = is_money && is_open && !header.to_lowercase().contains("(p");
    if is_unclear {
        return Some((
            "`p` in the header can mean pence or per",
            "give the unit with --rate-unit cents or --rate-unit whole",
        ));
    }
    let hint = if column == RATE_FIELD {
        "make sure that the rates are per minute and in the deck's currency, then give --rate-unit whole or \
         --rate-unit cents; for rates per 30 seconds, --rate-unit whole/30"
    } else {
        "make sure that the fees are per call and in the deck's currency, then give --fee-unit whole or \
         --fee-unit cents"
    };
    (is_money && !is_understood(column, header)).then_some(("the unit or currency is not understood", hint))
}

/// Whether the unit of a price header is understood. The header may begin with any name, because the operator can map
/// any column. The unit begins at a bracket, a slash or a word such as `per`, and every word of it must be known.
fn is_understood(column: usize, header: &str) -> bool {
    let text = header.replace("e(s)", "e").replace('¢', " cent ").replace(['(', '[', '/'], " per ");
    let is_separator = |sign: char| sign.is_whitespace() || sign.is_ascii_punctuation() && sign != '$';
    let tokens: Vec<&str> = text.split(is_separator).filter(|token| !token.is_empty()).collect();
    let mut is_unit = false;
    for (at, token) in tokens.iter().copied().enumerate() {
        let word = plain(token);
        is_unit |= matches!(word.as_str(), "per" | "pro" | "par" | "por" | "je" | "in" | "en" | "x");
        let is_basis = if column == RATE_FIELD {
            matches!(word.as_str(), "min" | "mins" | "minute" | "minutes" | "minuten" | "minuto")
        } else {
            matches!(word.as_str(), "call" | "anruf" | "appel" | "llamada")
        };
        let is_currency = currency::named(token).is_some() && !currency::mentioned(token).is_empty();
        // `Rate 2` and `Rate 2027` are names, `Rate 30s` and `Rate 3 min` are not.
        let is_label = at + 1 == tokens.len() && matches!(word.parse::<u16>(), Ok(1..=9 | 2000..=2099));
        let is_suspect = word.starts_with(|sign: char| sign.is_ascii_digit()) && !is_label
            || UNSUPPORTED_UNITS.has(&word)
            || at > 0 && (LOCAL_CURRENCY_WORDS.has(&word) || currency::named(token).is_some())
            || token.contains(is_currency_sign) && currency::mentioned(token).is_empty()
            || PricingAspect::of(std::slice::from_ref(&word)).any(|concern| concern == PricingAspect::Currency);
        let is_known = is_basis || is_currency || PRICE_UNITS.has(&word);
        if !is_known && (is_unit || is_suspect) {
            return false;
        }
    }
    currency::mentioned(header).len() <= 1
}

/// Whether a character is in Unicode's block of currency symbols, or is the sign of the yuan, yen or won in its script.
const fn is_currency_sign(sign: char) -> bool {
    matches!(sign, '\u{20a0}'..='\u{20cf}' | '元' | '円' | '원')
}

/// The time zone that the header of a date column names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HeaderTimeZone {
    Unnamed,
    Utc,
    Other,
}

pub(super) fn zone(header: &str) -> HeaderTimeZone {
    let words = header_words(header);
    let has = |wanted: &[&str]| words.iter().any(|word| wanted.contains(&word.as_str()));
    match () {
        () if TIME_ZONE_WORDS.has_any(&words) || has(&["est", "local"]) => HeaderTimeZone::Other,
        () if !has(&["utc", "gmt"]) => HeaderTimeZone::Unnamed,
        () if header.contains(|sign: char| matches!(sign, '1'..='9')) => HeaderTimeZone::Other,
        () => HeaderTimeZone::Utc,
    }
}

/// The unmapped column that names the destination of each row; the most specific one if there are several.
pub(super) fn names_destinations(layout: &ColumnLayout) -> Option<usize> {
    const DESTINATION_HEADERS: [&str; 22] = [
        "destinationname",
        "destinations",
        "destname",
        "prefixname",
        "codename",
        "breakout",
        "description",
        "areaname",
        "location",
        "ziel",
        "zielland",
        "destino",
        "destinazione",
        "bestimmung",
        "ratename",
        "name",
        "country",
        "countryname",
        "land",
        "pays",
        "pais",
        "region",
    ];
    let is = |place: usize, name: &str| words(&layout.headers[place]).collect::<String>() == name;
    DESTINATION_HEADERS.iter().find_map(|name| layout.unmapped.iter().copied().find(|place| is(*place, name)))
}
