//! Parses full phone numbers in common formats. A number without a country code belongs to the country that the
//! operator specifies. Without that option, ten bare digits count as North American only if another number in the file
//! has country code 1.

use super::file_errors::FileErrors;
use super::prefix_cell::is_shortened;
use super::values::{CellResult, problem, whole};
use schema::country::{Country, has_usual_length, may_be_block};
use schema::digits::{E164, ParseDigitsError};

/// The most numbers that a range may expand to.
const MAX_RANGE_NUMBERS: u64 = 10_000;

/// How many numbers are checked for a valid length in their country.
const MAX_NUMBER_LENGTH_CHECKS: usize = 10_000;

/// The phone number parser of one file.
#[derive(Debug, Default)]
pub(super) struct PhoneParser {
    /// The country for numbers without a country code.
    country: Option<Country>,
    looked_at: usize,
    /// How many numbers have an invalid length for their country, and the first of them with its line.
    odd: Option<(usize, E164, u32)>,
    /// The first number assumed to be North American, and its line.
    assumed: Option<(E164, u32)>,
    is_american: bool,
}

impl PhoneParser {
    pub(super) fn of(country: Option<Country>) -> Self {
        Self { country, ..Self::default() }
    }

    /// Checks a DID's length, because one with an extra digit would never be dialled.
    pub(super) fn look_at(&mut self, number: E164, line: u32) {
        self.looked_at += 1;
        if self.looked_at <= MAX_NUMBER_LENGTH_CHECKS && !has_usual_length(number) {
            let (count, first, line) = self.odd.unwrap_or((0, number, line));
            self.odd = Some((count + 1, first, line));
        }
    }

    /// The note for the operator about numbers of invalid length.
    pub(super) fn note(&self) -> Option<String> {
        let (count, first, line) = self.odd?;
        Some(format!("numbers of unusual length for their country: {count} (first {first} on line {line})"))
    }

    /// Reads `+44 (0)20 7946 0103`, `0044-20-7946-0102`, `442079460104`, `(202) 555-0143`.
    pub(super) fn read(&mut self, text: &str, line: u32) -> CellResult<E164> {
        let text = &*whole(text);
        if let Ok(number) = text.parse::<E164>() {
            self.is_american |= number.digits().symbols().next() == Some(b'1');
            return Ok(number);
        }
        if is_shortened(text) {
            let hint = "format the column as text and save it again, or import the workbook itself";
            return problem(format!("{text:?} is in scientific notation and has lost digits"), hint);
        }
        let bare = schema::phone::without_separators(text);
        // A shorter number that starts with 011 is national: `0113 496 0000` is in Leeds.
        let from_america = || bare.strip_prefix("011").filter(|rest| rest.len() >= 10);
        let abroad = ["+", "00"].iter().find_map(|way| bare.strip_prefix(way)).or_else(from_america);
        if let (None, Some(country)) = (abroad, self.country) {
            return within(country, &bare, text);
        }
        if abroad.is_none() && is_within_america(&bare) {
            let number = ["+1", &bare].concat().parse().or_else(|error| unread(text, error))?;
            self.assumed.get_or_insert((number, line));
            return Ok(number);
        }
        // Spreadsheets drop the `+` from values that they treat as numeric. With ten digits or fewer, the number may be
        // national.
        let full = abroad.or_else(|| (bare.len() > 10 && !bare.starts_with('0')).then_some(&*bare));
        let number: E164 = full
            .map_or(Err(ParseDigitsError::Local), |digits| ["+", digits].concat().parse())
            .or_else(|error| unread(text, error))?;
        if may_be_block(text, number) {
            let hint = "write one number per line, or put the last one in a `last_number` column";
            return problem(format!("{text:?} may be a block of numbers"), hint);
        }
        self.is_american |= number.digits().symbols().next() == Some(b'1');
        Ok(schema::phone::normalised(number))
    }

    /// After the last number, reports an unconfirmed assumption that numbers are North American.
    pub(super) fn finish(&self, errors: &mut FileErrors) {
        if let (Some((number, line)), false) = (self.assumed, self.is_american) {
            let bare = &number.to_string()[2..];
            let what = format!("{bare} has no country code, and no other number in the file shows that it is {number}");
            errors.line(line, what, format!("write it as {number}, or give --country"));
        }
    }
}

/// Reads one number that a person has typed: an international one, or a national one of `country`.
#[must_use]
pub fn typed_number(text: &str, country: Option<Country>) -> Option<E164> {
    schema::dialled::typed(text, country)
        .or_else(|| within(country?, &schema::phone::without_separators(text), text).ok())
}

/// Parses a national number, with or without its trunk prefix, which a spreadsheet may have dropped.
fn within(country: Country, digits: &str, text: &str) -> CellResult<E164> {
    let (code, trunk) = (country.code(), country.trunk_prefix());
    let is_long = |rest: &&str| country.has_length(rest.len()) && rest.bytes().all(|digit| digit.is_ascii_digit());
    let dialled = digits.strip_prefix(trunk).filter(|_| !trunk.is_empty());
    let bare = Some(digits).filter(|digits| country.dials_openly() || !digits.starts_with(trunk));
    let mut found: Vec<&str> =
        [dialled, digits.strip_prefix(code), bare].into_iter().flatten().filter(is_long).collect();
    found.sort_unstable();
    found.dedup();
    match found[..] {
        [rest] => match ["+", code, rest].concat().parse() {
            Ok(number) if may_be_block(text, number) => {
                problem(format!("{text:?} may be a block of numbers"), "write one number per line")
            }
            number => number.map(schema::phone::normalised).or_else(|error| unread(text, error)),
        },
        [] => problem(
            format!("{text:?} is not a number in {country}"),
            "write it in E.164 format, for example +442071230000",
        ),
        _ => {
            let ways = found.iter().map(|rest| format!("+{code}{rest}")).collect::<Vec<_>>().join(" or ");
            problem(format!("{text:?} can be {ways}"), "write it in E.164 format")
        }
    }
}

fn unread<T>(text: &str, error: ParseDigitsError) -> CellResult<T> {
    let beside = if matches!(error, ParseDigitsError::Local) { ", or give --country" } else { "" };
    problem(
        format!("{text:?} is not a valid number: {error}"),
        format!("write it in E.164 format, for example +442071230000{beside}"),
    )
}

/// Whether these are ten North American digits: neither the area code nor the exchange starts with 0 or 1.
fn is_within_america(digits: &str) -> bool {
    let bytes = digits.as_bytes();
    bytes.len() == 10 && bytes.iter().all(u8::is_ascii_digit) && bytes[0] > b'1' && bytes[3] > b'1'
}

/// Every number from the first to the last.
pub(super) fn range(first: E164, last: E164) -> CellResult<Vec<E164>> {
    let Some(numbers) = schema::phone::range(first, last, MAX_RANGE_NUMBERS) else {
        let hint = format!("a block has up to {MAX_RANGE_NUMBERS} ascending numbers of the same length");
        return problem(format!("{first} to {last} is not a valid block"), hint);
    };
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        PhoneParser::default().read(text, 1).map_or_else(|problem| problem.what, |number| number.to_string())
    }

    #[test]
    fn numbers_are_parsed_in_every_notation() {
        for text in [
            "+44 20 7946 0103",
            "0044 20 7946 0103",
            "+44 (0)20 7946 0103",
            "442079460103",
            "442079460103.0",
            "'+442079460103",
            "011-44-20-7946-0103",
        ] {
            assert_eq!(read(text), "+442079460103", "{text}");
        }
        for text in ["(202) 555-0143", "1 202 555 0143", "+1.202.555.0143", "2025550143", "2025550143.0"] {
            assert_eq!(read(text), "+12025550143", "{text}");
        }
        assert!(read("4.42079E+11").contains("has lost digits"));
        assert!(read("+442079460103-9").contains("may be a block"));
        assert!(read("020 7946 0103").contains("is not a valid number"));
        assert!(read("0113 496 0000").contains("is not a valid number"));
    }

    #[test]
    fn national_number_formats_are_parsed() {
        let read = |country: &str, text: &str| {
            let country = Some(country.parse().expect("a country"));
            PhoneParser::of(country).read(text, 1).map_or_else(|problem| problem.what, |number| number.to_string())
        };
        for text in ["020 7946 0103", "2079460103", "442079460103", "+44 20 7946 0103", "0044 20 7946 0103"] {
            assert_eq!(read("GB", text), "+442079460103", "{text}");
        }
        assert_eq!(read("US", "(202) 555-0143"), "+12025550143");
        assert_eq!(read("US", "1 202 555 0143"), "+12025550143");
        assert_eq!(read("IT", "06 1234 5678"), "+390612345678", "Italy keeps its 0");
        assert_eq!(read("GB", "112"), "\"112\" is not a number in GB");
        assert_eq!(read("DE", "49112345"), "\"49112345\" can be +49112345 or +4949112345");
    }

    #[test]
    fn number_block_expands_to_all_its_numbers() {
        let number = |text: &str| text.parse::<E164>().expect("a number");
        let numbers = range(number("+442079460208"), number("+442079460211")).expect("a block");
        assert_eq!(numbers.len(), 4);
        assert!(numbers.contains(&number("+442079460210")));
        assert!(range(number("+442079460211"), number("+442079460208")).is_err());
    }
}
