//! The API's time format: RFC 3339 in UTC with milliseconds.

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use primitives::clock::Wall;
use std::time::SystemTime;

/// Formats a time, for example `2026-01-01T00:00:00.000Z`.
#[must_use]
pub fn show_time(at: Wall) -> String {
    let time = i64::try_from(at.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
    format!("{time:.3}")
}

/// Parses an RFC 3339 time, or a date as midnight UTC. `None` for anything else, or before 1970. A space is accepted
/// for the `+` of an offset, as decoded from an unescaped query string.
#[must_use]
pub fn parse_time(text: &str) -> Option<Wall> {
    let read = |text: &str| text.parse::<Timestamp>().ok();
    // Given a time without an offset, jiff would parse the date and drop the time.
    let day = text.parse::<Date>().ok().filter(|day| day.to_string() == text);
    let date = || day?.to_zoned_datetime(TimeZone::UTC).ok().map(|begin| begin.timestamp());
    let time = read(text).or_else(|| read(&text.replace(' ', "+"))).or_else(date)?;
    u64::try_from(time.as_millisecond()).ok().map(Wall)
}

/// Parses a duration such as `90s`, `30m`, `1h` or `1d` into milliseconds.
#[must_use]
pub fn span_ms(text: &str) -> Option<u64> {
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let seconds = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        "d" => 86_400,
        _ => return None,
    };
    count.parse::<u32>().ok().filter(|count| *count > 0).map(|count| u64::from(count) * seconds * 1000)
}

/// Parses a time as [`parse_time`] does, or a duration from `now` as [`span_ms`] does. `None` unless it is after `now`.
#[must_use]
pub fn parse_future(text: &str, now: Wall) -> Option<Wall> {
    // Whole seconds are easier to read in the tables.
    let after = || span_ms(text).map(|span| Wall((now.0 + span).next_multiple_of(1000)));
    parse_time(text).or_else(after).filter(|at| *at > now)
}

/// The current wall-clock time.
#[must_use]
pub fn now() -> Wall {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Wall(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shown_in_utc_with_milliseconds() {
        assert_eq!(show_time(Wall(1_767_225_600_007)), "2026-01-01T00:00:00.007Z");
        assert_eq!(show_time(Wall(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(parse_time("2026-01-01T01:00:00.007+01:00"), Some(Wall(1_767_225_600_007)));
        assert_eq!(parse_time("2026-01-01T01:00:00.007 01:00"), Some(Wall(1_767_225_600_007)));
        assert_eq!(parse_time("2026-01-01"), Some(Wall(1_767_225_600_000)));
        assert_eq!((parse_time("yesterday"), parse_time("2026-01-32")), (None, None));
        assert_eq!(parse_time("2026-01-01T18:00:00"), None, "it is not said where");
    }
}
