//! Converts between RFC 3339 timestamps and milliseconds.

use clock::Wall;
use jiff::Timestamp;

/// Formats a time in UTC, for example `2026-01-01T00:00:00Z`.
pub(crate) fn show(at: Wall) -> String {
    let time = i64::try_from(at.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{} ms", at.0), |time| time.to_string())
}

/// As [`show`], but only the date if it is midnight UTC.
pub(crate) fn show_short(at: Wall) -> String {
    show(at).trim_end_matches("T00:00:00Z").to_owned()
}

/// Parses an RFC 3339 time; returns `None` if it is invalid or before 1970.
pub(crate) fn read(text: &str) -> Option<Wall> {
    let time: Timestamp = text.parse().ok()?;
    u64::try_from(time.as_millisecond()).ok().map(Wall)
}
