//! How people dial in each country: what stands before a foreign number and before one of the country, and how long numbers are.
//!
//! A table and no library of the field: those guess what was probably meant, and a guess here is a call to another country that
//! somebody pays for. What is needed of their data is a line a country.

mod table;

use crate::digits::{E164, Prefix, serde_by_text};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;
use table::PLANS;

/// A country by its two letters (ISO 3166-1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Country(u8);

/// Its numbering plan.
#[derive(Clone, Copy, Debug)]
struct Plan {
    letters: &'static str,
    /// Of E.164.
    code: &'static str,
    /// What is dialled before a foreign number, the usual one first, parted by blanks.
    exits: &'static str,
    /// What is dialled before a number of the country; empty where nothing is.
    trunk: &'static str,
    /// Bit n: national numbers may have n digits.
    lengths: u16,
    /// Bit n: a number of ten digits that begins with the country code may go on with the digit n.
    ten: u16,
}

const fn plan(
    letters: &'static str,
    code: &'static str,
    exits: &'static str,
    trunk: &'static str,
    lengths: u16,
    ten: u16,
) -> Plan {
    Plan { letters, code, exits, trunk, lengths, ten }
}

/// Some text names no country.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a country must be a two-letter ISO 3166 code in capitals, for example GB")]
pub struct BadCountry;

impl Country {
    fn plan(self) -> &'static Plan {
        // Made by `from_str` alone, from a place in the table.
        &PLANS[usize::from(self.0)]
    }

    /// Its two letters.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.plan().letters
    }

    /// Its country code, without `+`. Several countries may share one.
    #[must_use]
    pub fn code(self) -> &'static str {
        self.plan().code
    }

    /// What people dial there before a foreign number, the usual prefix first.
    pub fn exits(self) -> impl Iterator<Item = &'static str> {
        self.plan().exits.split(' ')
    }

    /// What people dial there before a number of the country; empty where nothing is.
    #[must_use]
    pub fn trunk_prefix(self) -> &'static str {
        self.plan().trunk
    }

    /// Whether people leave the trunk prefix out or there is none, so that a number of the country may begin with any digit.
    #[must_use]
    pub fn dials_openly(self) -> bool {
        self.trunk_prefix().is_empty() || self.code() == AMERICA
    }

    /// Whether a national number, without its trunk prefix, may have so many digits.
    #[must_use]
    pub fn has_length(self, digits: usize) -> bool {
        digits < 16 && self.plan().lengths >> digits & 1 == 1
    }
}

impl FromStr for Country {
    type Err = BadCountry;

    fn from_str(text: &str) -> Result<Self, BadCountry> {
        let place = PLANS.binary_search_by(|plan| plan.letters.cmp(text)).map_err(|_| BadCountry)?;
        u8::try_from(place).map(Self).map_err(|_| BadCountry)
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
const LONGEST_CODE: usize = 3;

/// The country codes of the world, in the order of their digits. None begins another.
#[must_use]
pub fn codes() -> &'static [Prefix] {
    static CODES: LazyLock<Vec<Prefix>> = LazyLock::new(|| {
        let mut codes: Vec<Prefix> = PLANS.iter().map(|plan| Prefix::leading(plan.code)).collect();
        codes.sort_unstable();
        codes.dedup();
        codes
    });
    &CODES
}

/// The country code that an international number begins with; nothing for those of no country, such as satellites'.
#[must_use]
pub fn code_of(digits: Prefix) -> Option<Prefix> {
    (1..=LONGEST_CODE).map(|length| digits.first(length)).find(|code| codes().binary_search(code).is_ok())
}

/// Whether a number has as many digits as those of its country may have. Of numbers of no country, such as satellites', nothing is known.
#[must_use]
pub fn has_usual_length(number: E164) -> bool {
    let digits = number.digits().to_string();
    let mut plans = PLANS.iter().filter(|plan| digits.starts_with(plan.code)).peekable();
    plans.peek().is_none() || plans.any(|plan| plan.lengths >> (digits.len() - plan.code.len()) & 1 == 1)
}

/// Whether `+442079460103-9` may be meant as a block: the whole is no number of its country, and what stands before the last hyphen is one.
#[must_use]
pub fn may_be_block(text: &str, number: E164) -> bool {
    let Some((_, last)) = text.rsplit_once(['-', '–']).filter(|_| !has_usual_length(number)) else { return false };
    let (whole, digits) = (number.to_string(), last.bytes().filter(u8::is_ascii_digit).count());
    let first = whole.get(..whole.len().saturating_sub(digits)).and_then(|first| first.parse().ok());
    digits > 0 && first.is_some_and(has_usual_length)
}

/// The country code of North America.
const AMERICA: &str = "1";

/// Whether digits without any mark can only be a number as people in North America dial it: ten of them, such as 202 555 0199,
/// that make no number of the country whose code they begin with, here Egypt.
#[must_use]
pub fn is_american_alone(digits: &str) -> bool {
    let bytes = digits.as_bytes();
    let dialled_there = bytes.len() == 10 && matches!((bytes[0], bytes[3]), (b'2'..=b'9', b'2'..=b'9'));
    let fits = |plan: &Plan| {
        let next = digits.strip_prefix(plan.code).and_then(|rest| rest.bytes().next());
        next.is_some_and(|next| next.is_ascii_digit() && plan.ten >> (next - b'0') & 1 == 1)
    };
    dialled_there && bytes.iter().all(u8::is_ascii_digit) && !PLANS.iter().any(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn country(letters: &str) -> Country {
        letters.parse().unwrap_or_else(|_| panic!("{letters}"))
    }

    #[test]
    fn every_country_is_found_by_its_letters() {
        for plan in &PLANS {
            let country = country(plan.letters);
            assert_eq!((country.as_str(), country.to_string()), (plan.letters, plan.letters.to_owned()));
            assert!(country.exits().all(|exit| !exit.is_empty()) && plan.lengths > 0, "{country}");
        }
        for text in ["", "gb", "UK", "GBR", "ZZ"] {
            assert_eq!(text.parse::<Country>(), Err(BadCountry), "{text}");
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
    fn a_block_is_told_from_a_number_with_hyphens() {
        let may_be = |text: &str| may_be_block(text, text.replace(['-', ' '], "").parse().expect("a number"));
        assert!(may_be("+442079460103-9") && may_be("+44 20 7946 0103-09"));
        assert!(!may_be("+44-20-7946-0103") && !may_be("+49 30 123456-78") && !may_be("+442079460103"));
    }

    #[test]
    fn countries_dial_as_people_there_do() {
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
    fn ten_digits_of_north_america_are_told_from_numbers_of_other_countries() {
        for american in ["2025550199", "2125550199", "4155550199", "8085550199"] {
            assert!(is_american_alone(american), "{american}");
        }
        // Denmark, Norway, Singapore and Belgium have numbers of ten digits with their code; the others are none.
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
