//! Parses dates in common formats. Whether `03/02/2027` starts with the day or the month is inferred from the file's
//! other dates, such as `18/02/2027`.

use super::preview::ImportQuestionAnswer;
use super::values::{CellResult, problem, question};
use jiff::tz::TimeZone;
use primitives::clock::{DAY_MS, Wall};
use schema::import_options::DateOrder;
use schema::time::in_zone;

/// An end time at or after this second of the day means the end of that day.
const END_OF_DAY_THRESHOLD_SECONDS: u32 = 86_340;

/// The date of a cell, with its time of day.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CellDateTime {
    day: ParsedDate,
    /// The time of day in seconds since midnight.
    seconds: u32,
    /// Whether the cell specifies UTC.
    is_utc: bool,
    /// Whether the cell has a time of day, even if that is midnight.
    has_time: bool,
}

/// A parsed date: a whole day, or an exact time with its UTC offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ParsedDate {
    /// Midnight UTC of a day.
    Whole(Wall),
    Moment(Wall),
    /// A date whose first two numbers may be day and month in either order.
    Either {
        first: u8,
        second: u8,
        year: u16,
    },
}

/// The date parser of one file.
#[derive(Debug, Default)]
pub(super) struct DateParser {
    /// The last value of each column, cached because most rows have the same one.
    last: [Option<(String, CellDateTime)>; 2],
    order: Option<DateOrder>,
    /// The file's time zone. Without one, a date begins at midnight UTC and a time of day is an error.
    pub(super) zone: Option<TimeZone>,
}

impl DateParser {
    pub(super) fn new(order: Option<DateOrder>) -> Self {
        Self { order, ..Self::default() }
    }

    pub(super) const fn order(&self) -> Option<DateOrder> {
        self.order
    }

    /// Reads a cell of the column of start dates (0) or of end dates (1).
    pub(super) fn read(&mut self, column: usize, text: &str) -> CellResult<CellDateTime> {
        if let Some((last, stamp)) = &self.last[column]
            && last == text
        {
            return Ok(*stamp);
        }
        let stamp = self.stamp(text)?;
        let is_end_of_day = column == 1 && stamp.seconds >= END_OF_DAY_THRESHOLD_SECONDS;
        if stamp.seconds > 0 && !stamp.is_utc && self.zone.is_none() && !is_end_of_day {
            let hint = "give it with --timezone, for example --timezone UTC or --timezone Europe/Berlin";
            return question(
                format!("{text:?} has a time of day but no time zone"),
                hint,
                ImportQuestionAnswer::timezones(),
            );
        }
        self.last[column] = Some((text.to_owned(), stamp));
        Ok(stamp)
    }

    fn stamp(&mut self, text: &str) -> CellResult<CellDateTime> {
        if let Some(at) = super::date(text).or_else(|| with_offset(text)) {
            let day = if text.len() == 10 { ParsedDate::Whole(at) } else { ParsedDate::Moment(at) };
            return Ok(CellDateTime { day, seconds: 0, is_utc: false, has_time: false });
        }
        let Some(colon) = text.find(':') else {
            return Ok(CellDateTime { day: self.day(text)?, seconds: 0, is_utc: false, has_time: false });
        };
        let date = text[..colon].trim_end_matches(|sign: char| sign.is_ascii_digit());
        let Some((seconds, is_utc)) = time_of_day(&text[date.len()..]) else {
            return problem(format!("{text:?} is not a valid date and time"), DATE_FORMAT_HINT);
        };
        Ok(CellDateTime { day: self.day(date.trim_end())?, seconds, is_utc, has_time: true })
    }

    fn day(&mut self, text: &str) -> CellResult<ParsedDate> {
        // Treat the `T` of a timestamp as a separator, but not that of `OCT`.
        let parts_time = |(at, sign): (usize, char)| at == 10 && sign == 'T';
        let bare: String = text.char_indices().map(|sign| if parts_time(sign) { ' ' } else { sign.1 }).collect();
        let parts: Vec<&str> =
            bare.split(|sign: char| !sign.is_alphanumeric()).filter(|part| !part.is_empty()).collect();
        let numbers: Vec<Option<u32>> = parts.iter().map(|part| part.parse().ok()).collect();
        let no_date = || problem(format!("{text:?} is not a date"), DATE_FORMAT_HINT);
        let whole = |year: u32, month: u32, day: u32| match midnight(year, month, day) {
            Some(at) => Ok(ParsedDate::Whole(at)),
            None => no_date(),
        };
        // A time of midnight can be ignored. Any other time would need a UTC offset.
        if parts.len() > 3 && numbers[3..].iter().any(|number| *number != Some(0)) {
            return no_date();
        }
        match (&parts[..], &numbers[..]) {
            // Spreadsheets count the days since the end of 1899.
            ([_], [Some(days @ 36_526..=73_050)]) => Ok(ParsedDate::Whole(Wall(u64::from(days - 25_569) * DAY_MS))),
            ([one], [Some(number)]) if one.len() == 8 => whole(number / 10_000, number / 100 % 100, number % 100),
            ([year, ..], [Some(number), Some(month), Some(day), ..]) if year.len() == 4 => whole(*number, *month, *day),
            ([_, name, ..], [Some(day), None, Some(year), ..]) if month(name).is_some() => {
                whole(full(*year), month(name).unwrap_or(0), *day)
            }
            ([name, ..], [None, Some(day), Some(year), ..]) if month(name).is_some() => {
                whole(full(*year), month(name).unwrap_or(0), *day)
            }
            (_, [Some(first), Some(second), Some(year), ..]) => {
                // `27-02-14` may begin with its year as well.
                if *year < 100 && text.contains('-') {
                    return problem(
                        format!("{text:?} is ambiguous: the year can be first or last"),
                        "write 2026-01-31",
                    );
                }
                let year = full(*year);
                let implied = match (first, second) {
                    (13.., 1..=12) => Some(DateOrder::DayFirst),
                    (1..=12, 13..) => Some(DateOrder::MonthFirst),
                    // `05.01.2027` is the European standard, but Americans write `5.01.27`.
                    _ if text.contains('.') && text.len() >= 10 && self.order.is_none() => Some(DateOrder::DayFirst),
                    _ => None,
                };
                if let (Some(implied), Some(order)) = (implied, self.order)
                    && implied != order
                {
                    return problem(
                        format!("{text:?} has day and month in a different order than other dates in the file"),
                        "use one format for all dates, preferably 2026-01-31",
                    );
                }
                self.order = self.order.or(implied);
                let (Ok(first), Ok(second), Ok(year)) =
                    (u8::try_from(*first), u8::try_from(*second), u16::try_from(year))
                else {
                    return no_date();
                };
                let day = ParsedDate::Either { first, second, year };
                match self.order {
                    None if first == second => whole(year.into(), first.into(), second.into()),
                    None if day.settled(DateOrder::DayFirst).is_none() => no_date(),
                    None => Ok(day),
                    Some(order) => match day.settled(order) {
                        Some(at) => Ok(ParsedDate::Whole(at)),
                        None => no_date(),
                    },
                }
            }
            _ => no_date(),
        }
    }
}

const DATE_FORMAT_HINT: &str = "write 2026-01-31 or 2026-01-31T12:00:00Z";

/// Reads `2026-01-31 12:00:00 +0200`.
fn with_offset(text: &str) -> Option<Wall> {
    let (time, offset) = text.rsplit_once(' ').filter(|(_, offset)| offset.starts_with(['+', '-']))?;
    let moment: jiff::Timestamp = [time, offset].concat().parse().ok()?;
    u64::try_from(moment.as_millisecond()).ok().map(Wall)
}

/// Reads `14:30`, `2:30:00 PM` or `14:30 UTC`: the seconds since midnight, and whether it says UTC.
fn time_of_day(text: &str) -> Option<(u32, bool)> {
    let (clock, rest) =
        text.split_at(text.find(|sign: char| !sign.is_ascii_digit() && !":.".contains(sign)).unwrap_or(text.len()));
    let numbers: Vec<u32> = clock.split('.').next()?.split(':').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let (mut hour, minute, second) = match numbers[..] {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let mut is_utc = false;
    for word in rest.to_lowercase().split_whitespace() {
        match word {
            "am" | "pm" if hour <= 12 => hour = hour % 12 + if word == "pm" { 12 } else { 0 },
            "z" | "utc" | "gmt" | "+00" | "+0000" | "+00:00" => is_utc = true,
            _ => return None,
        }
    }
    (hour < 24 && minute < 60 && second < 60).then(|| (hour * 3600 + minute * 60 + second, is_utc))
}

impl CellDateTime {
    /// A moment that depends on neither a time zone nor the order of day and month.
    pub(super) const fn at(moment: Wall) -> Self {
        Self { day: ParsedDate::Moment(moment), seconds: 0, is_utc: false, has_time: false }
    }

    /// Whether the date's meaning depends on the order of day and month.
    pub(super) const fn is_ambiguous(self) -> bool {
        matches!(self.day, ParsedDate::Either { .. })
    }

    /// The start time of the date; `None` if the date does not exist in this day/month order.
    pub(super) fn begin(self, order: DateOrder, zone: Option<&TimeZone>) -> Option<Wall> {
        self.after_midnight(u64::from(self.seconds) * 1000, order, zone)
    }

    /// The exclusive end time, for a date that is the last day of validity.
    pub(super) fn end(self, order: DateOrder, zone: Option<&TimeZone>) -> Option<Wall> {
        match self.seconds {
            0 if self.has_time => self.begin(order, zone),
            0 | END_OF_DAY_THRESHOLD_SECONDS.. => self.after_midnight(DAY_MS, order, zone),
            _ => self.begin(order, zone),
        }
    }

    fn after_midnight(self, ms: u64, order: DateOrder, zone: Option<&TimeZone>) -> Option<Wall> {
        if let ParsedDate::Moment(at) = self.day {
            return Some(at);
        }
        in_zone(Wall(self.day.settled(order)?.0 + ms), zone.filter(|_| !self.is_utc))
    }
}

impl ParsedDate {
    /// The start of the date in this order; `None` if the date does not exist.
    fn settled(self, order: DateOrder) -> Option<Wall> {
        match (self, order) {
            (Self::Whole(at) | Self::Moment(at), _) => Some(at),
            (Self::Either { first, second, year }, DateOrder::DayFirst) => {
                midnight(year.into(), second.into(), first.into())
            }
            (Self::Either { first, second, year }, DateOrder::MonthFirst) => {
                midnight(year.into(), first.into(), second.into())
            }
        }
    }
}

pub(super) fn midnight(year: u32, month: u32, day: u32) -> Option<Wall> {
    schema::time::read(&format!("{year:04}-{month:02}-{day:02}T00:00:00Z"))
}

/// Expands a two-digit year: `27` is 2027.
const fn full(year: u32) -> u32 {
    if year < 100 { 2000 + year } else { year }
}

/// The number of a month from its English, German, French or Spanish name, matched by its first letters.
pub(super) fn month(name: &str) -> Option<u32> {
    const MONTH_NAMES: [&[&str]; 12] = [
        &["jan", "ene"],
        &["feb", "fév", "fev"],
        &["mar", "mär", "mrz"],
        &["apr", "avr", "abr"],
        &["may", "mai"],
        &["jun", "juin"],
        &["jul", "juil"],
        &["aug", "aoû", "aou", "ago"],
        &["sep"],
        &["oct", "okt"],
        &["nov"],
        &["dec", "dez", "déc", "dic"],
    ];
    let name = name.to_lowercase();
    let at = MONTH_NAMES.iter().position(|names| names.iter().any(|begin| name.starts_with(begin)))?;
    u32::try_from(at + 1).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(dates: &mut DateParser, text: &str) -> String {
        match dates.read(0, text) {
            Ok(stamp) if stamp.is_ambiguous() => "?".into(),
            Ok(stamp) => stamp.begin(DateOrder::DayFirst, None).map(schema::time::show_short).unwrap_or_default(),
            Err(problem) => problem.what,
        }
    }

    #[test]
    fn dates_are_read_as_people_write_them() {
        for (text, expected) in [
            ("2027-02-14", "2027-02-14"),
            ("2027/02/14", "2027-02-14"),
            ("20270214", "2027-02-14"),
            ("14.02.2027", "2027-02-14"),
            ("2.3.27", "?"),
            ("22-Dec-2026", "2026-12-22"),
            ("Dec 22, 2026", "2026-12-22"),
            ("1. März 2027", "2027-03-01"),
            ("2/14/2027", "2027-02-14"),
            ("2027-01-01 00:00:00", "2027-01-01"),
            ("46432", "2027-02-14"),
            ("2027-01-01T12:00:00+01:00", "2027-01-01T11:00:00Z"),
            ("5/5/2027", "2027-05-05"),
            ("5/6/2027", "?"),
            ("31/02/2027", "\"31/02/2027\" is not a date"),
            ("20/25/2027", "\"20/25/2027\" is not a date"),
            ("2027-01-01 12:00:00", "\"2027-01-01 12:00:00\" has a time of day but no time zone"),
            ("2/14/2027 2:30 PM UTC", "2027-02-14T14:30:00Z"),
            ("2/14/2027 12:00:00 AM", "2027-02-14"),
            ("27-02-14", "\"27-02-14\" is ambiguous: the year can be first or last"),
            ("soon", "\"soon\" is not a date"),
        ] {
            assert_eq!(read(&mut DateParser::default(), text), expected, "{text}");
        }
    }

    #[test]
    fn one_date_determines_the_order_of_all() {
        let mut dates = DateParser::default();
        assert_eq!(
            ["3/2/2027", "18/2/2027", "3/2/2027", "4/2/2027"].map(|text| read(&mut dates, text)),
            ["?", "2027-02-18", "2027-02-03", "2027-02-04"]
        );
        assert!(read(&mut dates, "2/18/2027").contains("a different order"));
        let open = DateParser::default().read(1, "3/2/2027").expect("a date");
        let days =
            [DateOrder::DayFirst, DateOrder::MonthFirst].map(|order| open.end(order, None).map(schema::time::show));
        assert_eq!(days.map(Option::unwrap_or_default), ["2027-02-04T00:00:00Z", "2027-03-03T00:00:00Z"]);
    }
}
