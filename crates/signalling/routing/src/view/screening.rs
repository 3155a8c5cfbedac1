//! All screens (blocklists and emergency numbers), merged and indexed for lookups.

use crate::index::PrefixIndex;
use schema::country::{Country, is_valid_caller};
use schema::digits::{E164, Prefix};
use schema::tables::Tables;
use schema::{Emergency, Redress, Screen};
use std::collections::BTreeSet;

/// Well-known emergency numbers that people dial in any country.
pub(super) const KNOWN_ABROAD: [&str; 3] = ["112", "911", "999"];

/// The blocked called and calling prefixes, and the emergency numbers.
#[derive(Debug, Default)]
pub(crate) struct Screening {
    called: PrefixIndex,
    caller: PrefixIndex,
    blocks_invalid_callers: bool,
    /// The contacts of the first screen that has any.
    pub(crate) redress: Option<Box<Redress>>,
    emergency: Vec<Emergency>,
}

impl Screening {
    pub(crate) fn build(tables: &Tables) -> Self {
        let screens = || tables.screens().values();
        let index = |prefixes: fn(&Screen) -> &[Prefix]| {
            let sorted: BTreeSet<Prefix> = screens().flat_map(|screen| prefixes(screen)).copied().collect();
            PrefixIndex::build(sorted.into_iter().map(|prefix| (prefix, 0)))
        };
        Self {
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

    /// Matches `called` against the emergency numbers for a caller's country, or `urn:service:sos` (RFC 5031 §4.2) with
    /// or without a sub-service. A leading `+`, with or without the country code, is accepted because no ordinary
    /// number is that short.
    pub(crate) fn emergency(&self, called: &str, country: Option<Country>) -> Option<&Emergency> {
        if self.emergency.is_empty() {
            return None;
        }
        if let Some(service) = called.get(..15).filter(|head| head.eq_ignore_ascii_case("urn:service:sos")) {
            let exact = called.len() == service.len() || called.as_bytes()[15] == b'.';
            return self.serving(country, |entry| exact && !entry.test);
        }
        let dialled = called.strip_prefix('+');
        let digits: Prefix = dialled.unwrap_or(called).parse().ok()?;
        let national = || {
            let rest = dialled?.strip_prefix(country?.code())?.parse().ok()?;
            self.serving(country, |entry| entry.number == rest)
        };
        self.serving(country, |entry| entry.number == digits).or_else(national)
    }

    /// The local emergency entry for a caller who dials another country's emergency number.
    pub(crate) fn emergency_here(&self, called: &str, country: Option<Country>) -> Option<&Emergency> {
        let known = country.is_some() && KNOWN_ABROAD.contains(&called.strip_prefix('+').unwrap_or(called));
        if known { self.serving(country, |entry| !entry.test) } else { None }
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
