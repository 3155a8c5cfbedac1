//! National dialling rules: each country's international prefix, trunk prefix and number lengths.
//!
//! This is a table rather than a phone number library. Those libraries guess what was meant, and a wrong guess here is
//! a billable call to another country. One line per country of their data is enough.

mod names;
mod ranges;
mod table;

pub use ranges::{is_premium, is_service_number, premium_range};

use crate::digits::{E164, Prefix, serde_by_text};
use rustc_hash::FxHashMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;
use table::NUMBERING_PLANS;

/// A country, identified by its ISO 3166-1 two-letter code.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Country(u8);

/// A country's numbering plan.
#[derive(Clone, Copy, Debug)]
struct NumberingPlan {
    letters: &'static str,
    /// The E.164 country code.
    code: &'static str,
    /// The international prefixes, separated by spaces, with the usual one first.
    exits: &'static str,
    /// The national trunk prefix; empty if there is none.
    trunk: &'static str,
    /// A bit set: bit n is set if national numbers may have n digits.
    lengths: u16,
    /// The digits that may follow the country code in a number of ten digits in total, as a bit set: bit n stands for
    /// digit n.
    ten: u16,
}

const fn plan(
    letters: &'static str,
    code: &'static str,
    exits: &'static str,
    trunk: &'static str,
    lengths: u16,
    ten: u16,
) -> NumberingPlan {
    NumberingPlan { letters, code, exits, trunk, lengths, ten }
}

/// The text is not a country code.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a country must be a two-letter ISO 3166 code in capitals, for example GB")]
pub struct ParseCountryError;

impl Country {
    fn plan(self) -> &'static NumberingPlan {
        // The index is valid, because it is only created from a position in the table.
        &NUMBERING_PLANS[usize::from(self.0)]
    }

    /// All countries, ordered by their two-letter codes.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..=u8::MAX).take(NUMBERING_PLANS.len()).map(Self)
    }

    /// The two-letter code.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.plan().letters
    }

    /// The country's E.164 calling code, without `+`. Several countries may share one.
    #[must_use]
    pub fn code(self) -> &'static str {
        self.plan().code
    }

    /// The international prefixes, with the usual one first.
    pub fn exits(self) -> impl Iterator<Item = &'static str> {
        self.plan().exits.split(' ')
    }

    /// The national trunk prefix; empty if there is none.
    #[must_use]
    pub fn trunk_prefix(self) -> &'static str {
        self.plan().trunk
    }

    /// Whether the trunk prefix is optional or absent, so that a national number may start with any digit.
    #[must_use]
    pub fn dials_openly(self) -> bool {
        self.trunk_prefix().is_empty() || self.code() == NANP_CODE
    }

    /// Whether a national number, without its trunk prefix, may have this many digits.
    #[must_use]
    pub fn has_length(self, digits: usize) -> bool {
        digits < 16 && self.plan().lengths >> digits & 1 == 1
    }
}

impl FromStr for Country {
    type Err = ParseCountryError;

    fn from_str(text: &str) -> Result<Self, ParseCountryError> {
        let place = NUMBERING_PLANS.binary_search_by(|plan| plan.letters.cmp(text)).map_err(|_| ParseCountryError)?;
        u8::try_from(place).map(Self).map_err(|_| ParseCountryError)
    }
}

impl fmt::Display for Country {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for Country {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

serde_by_text!(Country, "a country of two letters");

/// The most digits of a country code.
const MAX_COUNTRY_CODE_DIGITS: usize = 3;

/// All country codes, sorted by digits. None is a prefix of another.
#[must_use]
pub fn codes() -> &'static [Prefix] {
    static CALLING_CODES: LazyLock<Vec<Prefix>> = LazyLock::new(|| {
        let mut codes: Vec<Prefix> = NUMBERING_PLANS.iter().map(|plan| Prefix::leading(plan.code)).collect();
        codes.sort_unstable();
        codes.dedup();
        codes
    });
    &CALLING_CODES
}

/// The country code of an international number; `None` for non-geographic codes, such as satellite networks.
#[must_use]
pub fn code_of(digits: Prefix) -> Option<Prefix> {
    (1..=MAX_COUNTRY_CODE_DIGITS).map(|length| digits.first(length)).find(|code| codes().binary_search(code).is_ok())
}

/// The national trunk prefix of the countries with this code; empty if there is none.
#[must_use]
pub fn trunk_prefix_of(code: &str) -> &'static str {
    NUMBERING_PLANS.iter().find(|plan| plan.code == code).map_or("", |plan| plan.trunk)
}

/// Whether a number's length is valid in its country. Non-geographic numbers, such as those of satellite networks,
/// always pass.
#[must_use]
pub fn has_usual_length(number: E164) -> bool {
    let digits = number.digits().to_string();
    let mut plans = NUMBERING_PLANS.iter().filter(|plan| digits.starts_with(plan.code)).peekable();
    plans.peek().is_none() || plans.any(|plan| plan.lengths >> (digits.len() - plan.code.len()) & 1 == 1)
}

/// Whether digits are a possible caller ID: an assigned country code and a valid length, and in North America an NPA
/// and NXX that begin with 2 to 9. This is what carriers test before they bill a call as having an invalid origin.
#[must_use]
pub fn is_valid_caller(digits: Prefix) -> bool {
    /// Satellite and international networks, which have no national numbering plan.
    const GLOBAL_NETWORK_CODES: [&str; 4] = ["870", "881", "882", "883"];
    const GLOBAL_NETWORK_NUMBER_LENGTHS: u16 = 0b1_1111_1000_0000;
    static NUMBER_LENGTHS_BY_COUNTRY_CODE: LazyLock<FxHashMap<Prefix, u16>> = LazyLock::new(|| {
        let mut lengths = FxHashMap::from_iter(
            GLOBAL_NETWORK_CODES.map(|code| (Prefix::leading(code), GLOBAL_NETWORK_NUMBER_LENGTHS)),
        );
        NUMBERING_PLANS.iter().for_each(|plan| *lengths.entry(Prefix::leading(plan.code)).or_default() |= plan.lengths);
        lengths
    });
    if digits.symbols().next() == Some(b'1') {
        return digits.len() == 11 && digits.symbols().skip(1).step_by(3).take(2).all(|first| first >= b'2');
    }
    let fits = |code: usize| {
        NUMBER_LENGTHS_BY_COUNTRY_CODE.get(&digits.first(code)).is_some_and(|set| set >> (digits.len() - code) & 1 == 1)
    };
    (1..=MAX_COUNTRY_CODE_DIGITS.min(digits.len())).any(fits)
}

/// Whether text like `+442079460103-9` may mean a number block: the whole has an invalid length, but the part before
/// the last hyphen is valid.
#[must_use]
pub fn may_be_block(text: &str, number: E164) -> bool {
    // `99998-200 - 209` is a range of extensions, even where the whole would be a valid number.
    if text.replace('–', "-").split_once(" - ").is_some_and(|(first, _)| first.contains('-')) {
        return true;
    }
    let Some((_, last)) = text.rsplit_once(['-', '–']).filter(|_| !has_usual_length(number)) else { return false };
    let (whole, digits) = (number.to_string(), last.bytes().filter(u8::is_ascii_digit).count());
    let first = whole.get(..whole.len().saturating_sub(digits)).and_then(|first| first.parse().ok());
    digits > 0 && first.is_some_and(has_usual_length)
}

/// The country code of North America.
const NANP_CODE: &str = "1";

/// Whether unprefixed digits can only be a North American national number: ten digits, such as 202 555 0199, that are
/// not a valid number in the country whose code they start with (here Egypt).
#[must_use]
pub fn is_american_alone(digits: &str) -> bool {
    let bytes = digits.as_bytes();
    let dialled_there = bytes.len() == 10 && matches!((bytes[0], bytes[3]), (b'2'..=b'9', b'2'..=b'9'));
    let fits = |plan: &NumberingPlan| {
        let next = digits.strip_prefix(plan.code).and_then(|rest| rest.bytes().next());
        next.is_some_and(|next| next.is_ascii_digit() && plan.ten >> (next - b'0') & 1 == 1)
    };
    dialled_there && bytes.iter().all(u8::is_ascii_digit) && !NUMBERING_PLANS.iter().any(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn country(letters: &str) -> Country {
        letters.parse().unwrap_or_else(|_| panic!("{letters}"))
    }

    #[test]
    fn every_country_is_found_by_its_iso_code() {
        for plan in &NUMBERING_PLANS {
            let country = country(plan.letters);
            assert_eq!((country.as_str(), country.to_string()), (plan.letters, plan.letters.to_owned()));
            assert!(country.exits().all(|exit| !exit.is_empty()) && plan.lengths > 0, "{country}");
        }
        for text in ["", "gb", "UK", "GBR", "ZZ"] {
            assert_eq!(text.parse::<Country>(), Err(ParseCountryError), "{text}");
        }
    }

    #[test]
    fn a_number_begins_with_the_code_of_its_country() {
        let begins_another = |code: &Prefix| codes().iter().any(|other| other != code && code.begins(*other));
        assert!(!codes().iter().any(begins_another));
        for (number, code) in [
            ("442071230000", Some("44")),
            ("12025550199", Some("1")),
            ("233244123456", Some("233")),
            ("44", Some("44")),
            ("881612345678", None),
            ("", None),
        ] {
            assert_eq!(code_of(Prefix::leading(number)), code.map(Prefix::leading), "{number}");
        }
    }

    #[test]
    fn a_block_is_distinguished_from_a_number_with_hyphens() {
        let may_be = |text: &str| may_be_block(text, text.replace(['-', ' '], "").parse().expect("a number"));
        assert!(may_be("+442079460103-9") && may_be("+44 20 7946 0103-09"));
        assert!(!may_be("+44-20-7946-0103") && !may_be("+49 30 123456-78") && !may_be("+442079460103"));
    }

    #[test]
    fn countries_have_their_national_dialling_rules() {
        for (letters, code, exit, trunk) in [
            ("GB", "44", "00", "0"),
            ("US", "1", "011", "1"),
            ("AU", "61", "0011", "0"),
            ("HU", "36", "00", "06"),
            ("ES", "34", "00", ""),
            ("JP", "81", "010", "0"),
        ] {
            let country = country(letters);
            let dialled = (country.code(), country.exits().next(), country.trunk_prefix());
            assert_eq!(dialled, (code, Some(exit), trunk), "{country}");
        }
        assert!(country("US").dials_openly() && country("ES").dials_openly() && !country("GB").dials_openly());
        assert_eq!(
            [7, 8, 10, 11, 16].map(|digits| country("GB").has_length(digits)),
            [true, false, true, false, false]
        );
    }

    #[test]
    fn ten_digits_of_north_america_are_distinguished_from_numbers_of_other_countries() {
        for american in ["2025550199", "2125550199", "4155550199", "8085550199"] {
            assert!(is_american_alone(american), "{american}");
        }
        // Denmark, Norway, Singapore and Belgium have ten-digit numbers including the country code; the other examples
        // are not valid there.
        for other in [
            "4533123456",
            "4722345678",
            "6562345678",
            "3222345678",
            "442071230000",
            "202555019",
            "2021550199",
            "abcdefghij",
        ] {
            assert!(!is_american_alone(other), "{other}");
        }
    }
}
