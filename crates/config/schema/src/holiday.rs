//! Holidays: the days on which a ring group or menu is closed despite its opening hours.

use crate::digits::serde_by_text;
use jiff::civil::Date;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;

/// The year in which yearly holidays are stored, so that 29 February is valid.
const YEARLY_HOLIDAY_LEAP_YEAR: i16 = 2000;

/// A day or a range of days, once (`2026-12-24..2027-01-01`) or every year (`12-25`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Holiday {
    /// The first day.
    pub first: Date,
    /// The last day. It precedes `first` if a yearly range spans the turn of the year.
    pub last: Date,
    /// Whether the years are ignored.
    pub is_yearly: bool,
}

/// Why text is not a holiday.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ParseHolidayError {
    /// It is not a date, or a range of two dates in the same form.
    #[error("a holiday is a date such as `2026-12-25`, `12-25` for every year, or a range such as `12-24..01-01`")]
    Form,
    /// The range is reversed.
    #[error("the last day of a holiday must not precede its first")]
    Order,
}

impl Holiday {
    /// Whether `day` is part of this holiday.
    #[must_use]
    pub fn includes(&self, day: Date) -> bool {
        let key = |date: Date| (if self.is_yearly { 0 } else { date.year() }, date.month(), date.day());
        let [first, last, day] = [self.first, self.last, day].map(key);
        if first <= last { first <= day && day <= last } else { first <= day || day <= last }
    }
}

impl FromStr for Holiday {
    type Err = ParseHolidayError;

    fn from_str(text: &str) -> Result<Self, ParseHolidayError> {
        let (first, last) = text.split_once("..").unwrap_or((text, text));
        let is_yearly = first.trim().len() == "12-25".len();
        let date = |text: &str| {
            let full =
                if is_yearly { format!("{YEARLY_HOLIDAY_LEAP_YEAR}-{}", text.trim()) } else { text.trim().to_owned() };
            // The parser would also accept a time of day, and drop it.
            full.parse::<Date>().ok().filter(|_| full.len() == "2026-12-25".len()).ok_or(ParseHolidayError::Form)
        };
        let (first, last) = (date(first)?, date(last)?);
        if is_yearly || first <= last { Ok(Self { first, last, is_yearly }) } else { Err(ParseHolidayError::Order) }
    }
}

impl fmt::Display for Holiday {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |date: Date| if self.is_yearly { date.strftime("%m-%d").to_string() } else { date.to_string() };
        let (first, last) = (show(self.first), show(self.last));
        if first == last { f.write_str(&first) } else { write!(f, "{first}..{last}") }
    }
}

serde_by_text!(Holiday, "a holiday");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holidays_include_both_ends_and_only_yearly_ones_repeat() {
        for (text, within, outside) in [
            ("2026-12-24..2027-01-01", ["2026-12-24", "2027-01-01"], ["2026-12-23", "2027-12-25"]),
            ("12-24..01-01", ["2031-12-24", "2031-01-01"], ["2031-12-23", "2031-01-02"]),
            ("02-29", ["2028-02-29", "2032-02-29"], ["2027-02-28", "2027-03-01"]),
        ] {
            let holiday: Holiday = text.parse().unwrap();
            let includes = |day: &str| holiday.includes(day.parse().unwrap());
            assert_eq!((within.map(includes), outside.map(includes)), ([true; 2], [false; 2]), "{text}");
            assert_eq!(holiday.to_string(), text);
        }
    }

    #[test]
    fn ambiguous_and_impossible_dates_are_refused() {
        for text in ["", "25-12", "01/02", "2027-02-29", "12-24..2027-01-01", "2026-12-24..01-01", "2026-12-24T12:00"] {
            assert_eq!(text.parse::<Holiday>(), Err(ParseHolidayError::Form), "{text}");
        }
        assert_eq!("2026-12-24..2026-01-01".parse::<Holiday>(), Err(ParseHolidayError::Order));
    }
}
