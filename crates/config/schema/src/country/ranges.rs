//! What a number is: its country, premium-rate and service ranges, and each country's short codes.
//!
//! `ranges.py` reduces libphonenumber's regular expressions to the prefixes in `ranges.txt`, so that a call costs a
//! binary search.

use super::{Country, NANP_CODE, NUMBERING_PLANS};
use crate::digits::Prefix;
use std::sync::LazyLock;

/// Values by prefix, sorted. No prefix begins another.
struct PrefixRanges<T>(Vec<(Prefix, T)>);

impl<T: Copy> PrefixRanges<T> {
    fn read(kind: &'static str, entry: impl Fn(&str, &str) -> Option<(Prefix, T)>) -> Self {
        let words = lines(kind).flat_map(|(of, words)| words.split(' ').map(move |word| (of, word)));
        let mut all: Vec<_> = words.map(|(of, word)| entry(of, word).expect("a generated range")).collect();
        all.sort_unstable_by_key(|(prefix, _)| *prefix);
        Self(all)
    }

    fn find(&self, number: Prefix) -> Option<(Prefix, T)> {
        let before = &self.0[..self.0.partition_point(|(prefix, _)| *prefix <= number)];
        before.last().copied().filter(|(prefix, _)| prefix.begins(number))
    }
}

/// Ranges with their lengths: bit n is set if numbers of n digits belong to the range.
impl PrefixRanges<u16> {
    fn with_lengths(kind: &'static str) -> Self {
        Self::read(kind, |code, word| {
            let (digits, lengths) = word.split_once('/').unwrap_or((word, "ffff"));
            Some((Prefix::leading(&[code, digits].concat()), u16::from_str_radix(lengths, 16).ok()?))
        })
    }

    fn range(&self, number: Prefix) -> Option<Prefix> {
        self.find(number).filter(|(_, lengths)| lengths >> number.len() & 1 == 1).map(|(prefix, _)| prefix)
    }
}

/// The country or calling code, and the rest, of each line of one kind.
fn lines(kind: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    include_str!("ranges.txt").lines().filter_map(move |line| line.strip_prefix(kind)?.trim_start().split_once(' '))
}

/// Each country's line of one kind, in the order of [`NUMBERING_PLANS`]; empty if it has none.
fn by_country(kind: &'static str) -> Vec<&'static str> {
    let mut all = vec![""; NUMBERING_PLANS.len()];
    for (letters, text) in lines(kind) {
        all[usize::from(letters.parse::<Country>().expect("a generated country").0)] = text;
    }
    all
}

/// Whether `dialled` fits one of the `patterns`, in which `x` is any digit.
fn is_listed(patterns: &str, dialled: &str) -> bool {
    let fits = |(wanted, digit): (u8, u8)| digit.is_ascii_digit() && (wanted == digit || wanted == b'x');
    patterns.split_whitespace().any(|one| one.len() == dialled.len() && one.bytes().zip(dialled.bytes()).all(fits))
}

/// The premium-rate range, or the satellite or international network, that an international number is in.
#[must_use]
pub fn premium_range(number: Prefix) -> Option<Prefix> {
    static PREMIUM_RANGES: LazyLock<PrefixRanges<u16>> = LazyLock::new(|| PrefixRanges::with_lengths("premium"));
    PREMIUM_RANGES.range(number)
}

/// Whether an international number is in a [`premium_range`].
#[must_use]
pub fn is_premium(number: Prefix) -> bool {
    premium_range(number).is_some()
}

/// Whether an international number is a personal, shared-cost, pager or universal access number. Some of these share
/// their revenue as premium-rate numbers do.
#[must_use]
pub fn is_service_number(number: Prefix) -> bool {
    static SERVICE_NUMBER_RANGES: LazyLock<PrefixRanges<u16>> = LazyLock::new(|| PrefixRanges::with_lengths("service"));
    SERVICE_NUMBER_RANGES.range(number).is_some()
}

impl Country {
    /// The country of an international number; `None` for a network without one. Only +1 and +7 are divided: a
    /// territory within another country's plan, such as Jersey, counts as that country.
    #[must_use]
    pub fn of(number: Prefix) -> Option<Self> {
        fn read(kind: &'static str) -> PrefixRanges<Country> {
            PrefixRanges::read(kind, |letters, digits| Some((Prefix::leading(digits), letters.parse().ok()?)))
        }
        static COUNTRY_RANGES: LazyLock<[PrefixRanges<Country>; 2]> = LazyLock::new(|| [read("area"), read("code")]);
        COUNTRY_RANGES.iter().find_map(|ranges| ranges.find(number)).map(|(_, country)| country)
    }

    /// Whether an international number is in this country. The countries of +1 share their toll-free numbers.
    #[must_use]
    pub fn has_number(self, number: Prefix) -> bool {
        let is_toll_free = || {
            let mut area = number.symbols().skip(1);
            self.code() == NANP_CODE && area.next() == Some(b'8') && area.next() == area.next()
        };
        Prefix::leading(self.code()).begins(number)
            && (self.code().len() > 1 || Self::of(number) == Some(self) || is_toll_free())
    }

    /// The English name.
    #[must_use]
    pub fn name(self) -> &'static str {
        static COUNTRY_NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| by_country("name"));
        COUNTRY_NAMES[usize::from(self.0)]
    }

    /// The country's crisis and medical helplines, which callers reach free of charge.
    pub fn helplines(self) -> impl Iterator<Item = &'static str> {
        let numbers = match self.as_str() {
            "US" | "CA" => "988",
            "DE" => "116000 116111 116117 116123",
            "AT" => "116000 116123",
            "GB" => "111 116000 116123",
            "IE" => "116000 116123",
            "FR" => "3114 116000",
            "BE" | "DK" | "ES" | "FI" | "IT" | "NL" | "PL" | "PT" | "SE" => "116000",
            _ => "",
        };
        numbers.split_whitespace()
    }

    /// The country's emergency numbers.
    pub fn emergency_numbers(self) -> impl Iterator<Item = &'static str> {
        static EMERGENCY_NUMBERS: LazyLock<Vec<&str>> = LazyLock::new(|| by_country("emergency"));
        EMERGENCY_NUMBERS[usize::from(self.0)].split_whitespace()
    }

    /// Whether `dialled` is one of the country's emergency numbers.
    #[must_use]
    pub fn is_emergency(self, dialled: &str) -> bool {
        self.emergency_numbers().any(|number| number == dialled)
    }

    /// Whether `dialled` is a public short code, such as a helpline. In a country without data, any number may be one.
    #[must_use]
    pub fn may_be_short_code(self, dialled: &str) -> bool {
        static SHORT_CODES: LazyLock<Vec<&str>> = LazyLock::new(|| by_country("short"));
        let codes = SHORT_CODES[usize::from(self.0)];
        codes.is_empty() || is_listed(codes, dialled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn premium_ranges_depend_on_the_length_and_survive_extra_digits() {
        for number in ["3531550123456", "449098790001", "44909879000199", "447012345678", "19005550123", "8821612345"] {
            assert!(is_premium(Prefix::leading(number)), "{number}");
        }
        for number in ["35315501234", "442079460000", "448451234567", "18005550123", ""] {
            assert!(!is_premium(Prefix::leading(number)), "{number}");
        }
        assert!(is_service_number(Prefix::leading("448451234567")));
    }

    #[test]
    fn countries_that_share_a_code_are_distinguished() {
        for (number, name) in [
            ("12025550123", Some("United States")),
            ("14165550123", Some("Canada")),
            ("18765550123", Some("Jamaica")),
            ("77710009998", Some("Kazakhstan")),
            ("441534456789", Some("United Kingdom")),
            ("8821612345", None),
        ] {
            assert_eq!(Country::of(Prefix::leading(number)).map(Country::name), name);
        }
        let canada: Country = "CA".parse().expect("a country");
        assert!(
            canada.has_number(Prefix::leading("18885550123")) && !canada.has_number(Prefix::leading("18095550123"))
        );
    }

    #[test]
    fn every_country_has_a_name_and_its_emergency_numbers_are_short_codes() {
        for country in Country::all() {
            assert!(!country.name().is_empty(), "{country}");
            assert!(country.emergency_numbers().all(|number| country.may_be_short_code(number)), "{country}");
        }
    }
}
