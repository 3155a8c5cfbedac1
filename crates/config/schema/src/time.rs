//! Converts between RFC 3339 timestamps and milliseconds.

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use primitives::clock::Wall;

/// Formats a time in UTC, for example `2026-01-01T00:00:00Z`.
pub fn show(at: Wall) -> String {
    let time = i64::try_from(at.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{} ms", at.0), |time| time.to_string())
}

/// As [`show`], but only the date if it is midnight UTC.
pub fn show_short(at: Wall) -> String {
    show(at).trim_end_matches("T00:00:00Z").to_owned()
}

/// Parses an RFC 3339 time; returns `None` if it is invalid or before 1970.
pub fn read(text: &str) -> Option<Wall> {
    let time: Timestamp = text.parse().ok()?;
    u64::try_from(time.as_millisecond()).ok().map(Wall)
}

/// Parses an RFC 3339 time with its UTC offset, or a date such as `2026-01-31` as midnight UTC. `None` for anything
/// else, including every format in which day and month could be confused.
#[must_use]
pub fn date(text: &str) -> Option<Wall> {
    let day = text.len() == 10
        && text.bytes().enumerate().all(|(at, byte)| match at {
            4 | 7 => byte == b'-',
            _ => byte.is_ascii_digit(),
        });
    if day { read(&format!("{text}T00:00:00Z")) } else { read(text) }
}

/// Converts `local`, a local time in `zone` stored as if it were UTC, to the real time.
pub fn in_zone(local: Wall, zone: Option<&TimeZone>) -> Option<Wall> {
    let Some(zone) = zone else { return Some(local) };
    let civil = Offset::UTC.to_datetime(Timestamp::from_millisecond(i64::try_from(local.0).ok()?).ok()?);
    Some(Wall(u64::try_from(zone.to_timestamp(civil).ok()?.as_millisecond()).unwrap_or(0)))
}
