//! All screens (blocklists and emergency numbers), merged and indexed for lookups.

use crate::index::PrefixIndex;
use schema::country::{Country, code_of, is_valid_caller};
use schema::digits::{E164, Prefix};
use schema::tables::Tables;
use schema::{Emergency, NumberLength, Redress, Screen};
use std::collections::{BTreeMap, BTreeSet};

/// Well-known emergency numbers that people dial in any country.
pub(super) const GLOBAL_EMERGENCY_NUMBERS: [&str; 3] = ["112", "911", "999"];
/// The usual prefixes for an outside line, which a PBX may fail to remove.
const OUTSIDE_LINE_PREFIXES: [char; 2] = ['9', '0'];
/// The most characters before an emergency number: `+` and a country code.
const MAX_EMERGENCY_PREFIX_LEN: usize = 4;
/// The sub-services of `urn:service:sos` (RFC 5031 §4.2) that have their own numbers in some countries.
const SOS_SERVICES: [&str; 3] = ["police", "fire", "ambulance"];
/// The numbers of [`SOS_SERVICES`]. They depend on the country: 112 is the fire service in Germany, the police in
/// Korea.
const SOS_SERVICE_NUMBERS_BY_COUNTRY: [(&str, [&str; 3]); 7] = [
    ("BR", ["190", "193", "192"]),
    ("CH", ["117", "118", "144"]),
    ("CN", ["110", "119", "120"]),
    ("DE", ["110", "112", "112"]),
    ("FR", ["17", "18", "15"]),
    ("JP", ["110", "119", "119"]),
    ("KR", ["112", "119", "119"]),
];

/// The blocked called and calling prefixes, and the emergency numbers.
#[derive(Debug, Default)]
pub(crate) struct Screening {
    called: PrefixIndex,
    caller: PrefixIndex,
    blocks_invalid_callers: bool,
    /// Several entries for a prefix are alternatives.
    lengths: BTreeMap<Prefix, Vec<NumberLength>>,
    /// The contacts of the first screen that has any.
    pub(crate) redress: Option<Box<Redress>>,
    emergency: Vec<Emergency>,
    /// [`GLOBAL_EMERGENCY_NUMBERS`] on the trunks of the first entry without a country, for callers whom no listed
    /// number suits.
    fallbacks: Vec<Emergency>,
}

impl Screening {
    pub(crate) fn build(tables: &Tables) -> Self {
        let screens = || tables.screens().values();
        let index = |prefixes: fn(&Screen) -> &[Prefix]| {
            let sorted: BTreeSet<Prefix> = screens().flat_map(|screen| prefixes(screen)).copied().collect();
            PrefixIndex::build(sorted.into_iter().map(|prefix| (prefix, 0)))
        };
        let global = screens().flat_map(|screen| &screen.emergency).find(|it| it.country.is_none() && !it.test);
        let fallback = |number| Some(Emergency { number: Prefix::leading(number), ..global?.clone() });
        let mut lengths = BTreeMap::<Prefix, Vec<NumberLength>>::new();
        for length in screens().flat_map(|screen| &screen.length) {
            lengths.entry(length.prefix).or_default().push(length.clone());
        }
        Self {
            lengths,
            fallbacks: GLOBAL_EMERGENCY_NUMBERS.into_iter().filter_map(fallback).collect(),
            called: index(|screen| &screen.block_called),
            caller: index(|screen| &screen.block_caller),
            blocks_invalid_callers: screens().any(|screen| screen.block_invalid_callers),
            redress: screens().find_map(|screen| screen.redress.clone()),
            emergency: screens().flat_map(|screen| screen.emergency.iter().cloned()).collect(),
        }
    }

    pub(crate) fn blocks_called(&self, digits: Prefix) -> bool {
        self.called.longest(digits).is_some()
    }

    /// The lengths of the longest matching prefix, if an international number has none of them.
    pub(crate) fn find_violated_lengths(&self, number: Prefix) -> Option<&[NumberLength]> {
        if self.lengths.is_empty() {
            return None;
        }
        let lengths = (0..=number.len()).rev().find_map(|length| self.lengths.get(&number.first(length)))?;
        let is_valid = |it: &NumberLength| (it.min_digits as usize..=it.max_digits as usize).contains(&number.len());
        if lengths.iter().any(is_valid) { None } else { Some(lengths) }
    }

    /// Whether a caller number is blocked. A caller without a number is blocked only by the empty prefix.
    pub(crate) fn blocks_caller(&self, digits: Prefix) -> bool {
        self.caller.longest(digits).is_some()
    }

    /// Whether a caller ID is blocked as a number that cannot exist. A name, such as `anonymous`, is no number.
    pub(crate) fn blocks_as_invalid(&self, caller: &str) -> bool {
        let digits = caller.strip_prefix('+').unwrap_or(caller);
        self.blocks_invalid_callers
            && !digits.is_empty()
            && digits.bytes().all(|byte| byte.is_ascii_digit())
            && !caller.parse().is_ok_and(|number: E164| is_valid_caller(number.digits()))
    }

    /// Rules out most numbers by their length, before the caller's country is looked up.
    pub(crate) fn is_too_long_for_emergency(&self, called: &str) -> bool {
        !called.starts_with(['u', 'U'])
            && self.emergency.iter().all(|entry| called.len() > entry.number.len() + MAX_EMERGENCY_PREFIX_LEN)
    }

    /// Matches `called` against the emergency numbers for a caller's country, or `urn:service:sos` (RFC 5031 §4.2) with
    /// or without a sub-service. A leading `+`, with or without the country code, is accepted because no ordinary
    /// number is that short.
    pub(crate) fn emergency(&self, called: &str, country: Option<Country>) -> Option<&Emergency> {
        if self.emergency.is_empty() {
            return None;
        }
        if let Some(service) = called.get(..15).filter(|head| head.eq_ignore_ascii_case("urn:service:sos")) {
            let first = self.default_for(country)?;
            return match &called[service.len()..] {
                "" => Some(first),
                rest => self.of_service(rest.strip_prefix('.')?, country.or(first.country)).or(Some(first)),
            };
        }
        let dialled = called.strip_prefix('+');
        let digits: Prefix = dialled.unwrap_or(called).parse().ok()?;
        let national = || {
            let code = code_of(digits)?;
            let rest = dialled?.get(code.len()..)?.parse().ok()?;
            let has_code = |country: Country| Prefix::leading(country.code()) == code;
            self.serving(country, |entry| entry.number == rest && country.or(entry.country).is_none_or(has_code))
        };
        self.serving(country, |entry| entry.number == digits).or_else(national)
    }

    /// The entry for an emergency call that names no listed number.
    fn default_for(&self, country: Option<Country>) -> Option<&Emergency> {
        let fallback = || self.fallbacks.iter().find(|entry| is_suitable(entry, country)).or(self.fallbacks.first());
        self.serving(country, |entry| is_suitable(entry, country)).or_else(fallback)
    }

    /// The entry for a sub-service such as `fire`: its own number, or else one that reaches all services.
    fn of_service(&self, service: &str, country: Option<Country>) -> Option<&Emergency> {
        let listed = |numbers: &[&str]| {
            self.serving(country, |entry| {
                is_suitable(entry, country) && numbers.iter().any(|number| entry.number == Prefix::leading(number))
            })
        };
        let own = || {
            let (_, numbers) =
                SOS_SERVICE_NUMBERS_BY_COUNTRY.iter().find(|(name, _)| country.map(Country::as_str) == Some(*name))?;
            listed(&[numbers[SOS_SERVICES.iter().position(|known| known.eq_ignore_ascii_case(service))?]])
        };
        own().or_else(|| listed(&GLOBAL_EMERGENCY_NUMBERS))
    }

    /// The entry that a caller means by an unlisted number: another country's emergency number, or its own after the
    /// prefix for an outside line or the North American 1.
    pub(crate) fn implied_emergency(&self, called: &str, country: Option<Country>) -> Option<&Emergency> {
        if GLOBAL_EMERGENCY_NUMBERS.contains(&called.strip_prefix('+').unwrap_or(called)) {
            return self.default_for(Some(country?));
        }
        let rest = called.strip_prefix(OUTSIDE_LINE_PREFIXES).unwrap_or(called);
        let number: Prefix = if rest == "1911" { "911" } else { rest }.parse().ok()?;
        // With a prefix, a two-digit number cannot be told from another short code.
        self.serving(country, |entry| entry.number == number && number.len() > 2)
    }

    /// The emergency number entry for the caller's country, or else the global one. If the caller's country is unknown,
    /// any entry is better than none.
    fn serving(&self, country: Option<Country>, fits: impl Fn(&Emergency) -> bool) -> Option<&Emergency> {
        let find = |of: Option<Country>| self.emergency.iter().find(|entry| entry.country == of && fits(entry));
        let any = || self.emergency.iter().find(|entry| country.is_none() && fits(entry));
        country.and_then(|_| find(country)).or_else(|| find(None)).or_else(any)
    }

    /// Whether a prefix is a complete emergency number, and so must not match longer numbers. 911 is built in;
    /// otherwise calls to Delhi (+91 11) would match it.
    pub(crate) fn is_emergency(&self, prefix: Prefix) -> bool {
        prefix == Prefix::leading("911") || self.emergency.iter().any(|entry| entry.number == prefix)
    }
}

fn is_suitable(entry: &Emergency, country: Option<Country>) -> bool {
    country.map_or(!entry.test, |country| entry.is_suitable_in(country))
}
