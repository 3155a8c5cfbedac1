//! Opening hours of a route: `Mon-Fri 08:00-18:00 Europe/Berlin`, several separated by `;`.
//!
//! Opening hours are compared in local time, so they follow daylight saving changes. No clock is read here.

use crate::digits::serde_by_text;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use primitives::clock::Wall;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

const DAY_MINUTES: u16 = 24 * 60;
const WEEK_MINUTES: u16 = 7 * DAY_MINUTES;
const WEEKDAY_NAMES: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// When a route is open.
#[derive(Clone)]
pub struct Hours {
    text: Arc<str>,
    zone: TimeZone,
    /// Sorted ranges of minutes since Monday 00:00 local time. None crosses the end of the week.
    open: Arc<[Range<u16>]>,
}

/// Why text is not valid opening hours.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ParseHoursError {
    /// The text does not consist of days, times and a time zone.
    #[error("hours are days, times and a time zone, for example `Mon-Fri 08:00-18:00 Europe/Berlin`")]
    Form,
    /// No such day.
    #[error("`{0}` is not a day; write Mon, Tue, Wed, Thu, Fri, Sat or Sun")]
    Day(String),
    /// No such time of day.
    #[error("`{0}` is not a time of day; write 08:00 to 24:00")]
    Time(String),
    /// No such zone.
    #[error("`{0}` is not a known time zone; write one of the IANA names, for example Europe/Berlin")]
    Zone(String),
    /// The time ranges name different time zones.
    #[error("the ranges name two time zones; give each its own route")]
    Zones,
}

impl Hours {
    /// Whether the time `at` is within these opening hours.
    #[must_use]
    pub fn open_at(&self, at: Wall) -> bool {
        let Some(local) = self.local(at) else { return false };
        let day = u16::try_from(local.weekday().to_monday_zero_offset()).unwrap_or(0);
        let minute = u16::try_from(i16::from(local.hour()) * 60 + i16::from(local.minute())).unwrap_or(0);
        let minute = day * DAY_MINUTES + minute;
        self.open.iter().any(|range| range.contains(&minute))
    }

    /// The time `at` in the zone of these hours.
    pub(crate) fn local(&self, at: Wall) -> Option<DateTime> {
        Some(self.zone.to_datetime(Timestamp::from_millisecond(i64::try_from(at.0).ok()?).ok()?))
    }

    /// The name of the time zone.
    #[must_use]
    pub fn zone_name(&self) -> &str {
        self.text.split(';').find_map(|part| part.split_whitespace().nth(2)).unwrap_or_default()
    }

    /// The periods, such as `08:00-12:00`, that begin on each day from Monday to Sunday.
    #[must_use]
    pub fn by_day(&self) -> [Vec<&str>; 7] {
        let mut week = <[Vec<&str>; 7]>::default();
        for mut words in self.text.split(';').map(str::split_whitespace) {
            let (days, times) = (words.next().and_then(|days| parse_days(days).ok()), words.next());
            days.into_iter().flatten().for_each(|day| week[usize::from(day)].extend(times));
        }
        week
    }

    /// The opening hours as the operator wrote them.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The total length of the periods, in minutes per week.
    #[must_use]
    pub fn minutes(&self) -> usize {
        self.open.iter().map(ExactSizeIterator::len).sum()
    }

    /// Whether these opening hours overlap with `other`, or might because their time zones differ.
    #[must_use]
    pub fn may_overlap(&self, other: &Self) -> bool {
        self.zone != other.zone
            || self.open.iter().any(|a| other.open.iter().any(|b| a.start < b.end && b.start < a.end))
    }
}

impl FromStr for Hours {
    type Err = ParseHoursError;

    fn from_str(text: &str) -> Result<Self, ParseHoursError> {
        let mut zone_name: Option<&str> = None;
        let mut open = Vec::new();
        for part in text.split(';') {
            let mut words = part.split_whitespace();
            let (Some(days), Some(times)) = (words.next(), words.next()) else { return Err(ParseHoursError::Form) };
            match (words.next(), zone_name) {
                (Some(here), Some(before)) if here != before => return Err(ParseHoursError::Zones),
                (Some(here), _) => zone_name = Some(here),
                (None, _) => {}
            }
            if words.next().is_some() {
                return Err(ParseHoursError::Form);
            }
            let (from, to) = parse_times(times)?;
            for day in parse_days(days)? {
                add_range(&mut open, day, from, to);
            }
        }
        let zone_name = zone_name.ok_or(ParseHoursError::Form)?;
        let zone = zone_of(zone_name).ok_or_else(|| ParseHoursError::Zone(zone_name.to_owned()))?;
        open.sort_by_key(|range| range.start);
        Ok(Self { text: text.into(), zone, open: open.into() })
    }
}

/// Looks up a time zone. Names are checked against the bundled database, so that all nodes accept the same tables. The
/// system's rules are preferred if it has the zone, because countries change them at a few days' notice.
pub(crate) fn zone_of(name: &str) -> Option<TimeZone> {
    let carried = TimeZoneDatabase::bundled().get(name).ok()?;
    Some(TimeZone::get(name).unwrap_or(carried))
}

/// Whether this is the name of a time zone.
pub(crate) fn is_zone(name: &str) -> bool {
    zone_of(name).is_some()
}

/// Adds a time range on one day of the week to `open`. A range that passes midnight belongs to the day on which it
/// begins; Sunday's runs on into Monday.
fn add_range(open: &mut Vec<Range<u16>>, day: u16, from: u16, to: u16) {
    let start = day * DAY_MINUTES + from;
    let end = day * DAY_MINUTES + if to > from { to } else { to + DAY_MINUTES };
    open.push(start..end.min(WEEK_MINUTES));
    if end > WEEK_MINUTES {
        open.push(0..end - WEEK_MINUTES);
    }
}

fn parse_days(text: &str) -> Result<Vec<u16>, ParseHoursError> {
    if text.eq_ignore_ascii_case("daily") {
        return Ok((0..7).collect());
    }
    let mut days = Vec::new();
    for part in text.split(',') {
        match part.split_once('-') {
            None => days.push(parse_day(part)?),
            Some((first, last)) => {
                let (first, last) = (parse_day(first)?, parse_day(last)?);
                let count = (last + 7 - first) % 7;
                days.extend((0..=count).map(|step| (first + step) % 7));
            }
        }
    }
    days.sort_unstable();
    days.dedup();
    Ok(days)
}

fn parse_day(text: &str) -> Result<u16, ParseHoursError> {
    let found = WEEKDAY_NAMES.iter().position(|day| text.eq_ignore_ascii_case(day));
    found.and_then(|at| u16::try_from(at).ok()).ok_or_else(|| ParseHoursError::Day(text.to_owned()))
}

fn parse_times(text: &str) -> Result<(u16, u16), ParseHoursError> {
    let (from, to) = text.split_once('-').ok_or(ParseHoursError::Form)?;
    let (from_minute, to_minute) = (parse_time(from)?, parse_time(to)?);
    if from_minute == DAY_MINUTES {
        return Err(ParseHoursError::Time(from.to_owned()));
    }
    Ok((from_minute, to_minute))
}

fn parse_time(text: &str) -> Result<u16, ParseHoursError> {
    let bad = || ParseHoursError::Time(text.to_owned());
    let (hour, minute) = text.split_once(':').ok_or_else(bad)?;
    if hour.len() != 2 || minute.len() != 2 {
        return Err(bad());
    }
    let (hour, minute): (u16, u16) = (hour.parse().map_err(|_| bad())?, minute.parse().map_err(|_| bad())?);
    let total = hour * 60 + minute;
    if minute < 60 && total <= DAY_MINUTES { Ok(total) } else { Err(bad()) }
}

impl PartialEq for Hours {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Hours {}

impl Hash for Hours {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl fmt::Display for Hours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

impl fmt::Debug for Hours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.text)
    }
}

serde_by_text!(Hours, "opening hours");

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Wall {
        crate::time::read(text).unwrap()
    }

    fn open(hours: &str, time: &str) -> bool {
        hours.parse::<Hours>().unwrap().open_at(at(time))
    }

    #[test]
    fn a_range_opens_at_its_first_minute_and_closes_at_its_last() {
        let hours = "Mon-Fri 08:00-18:00 UTC";
        assert!(!open(hours, "2026-11-20T07:59:59Z"));
        assert!(open(hours, "2026-11-20T08:00:00Z"));
        assert!(open(hours, "2026-11-20T17:59:59.999Z"));
        assert!(!open(hours, "2026-11-20T18:00:00Z"));
        assert!(!open(hours, "2026-11-21T12:00:00Z"), "a Saturday");
    }

    #[test]
    fn hours_are_those_of_the_zone_in_summer_and_winter() {
        let hours = "Daily 08:00-18:00 Europe/Berlin";
        assert!(open(hours, "2026-01-05T07:00:00Z") && !open(hours, "2026-01-05T06:59:00Z"));
        assert!(open(hours, "2026-07-06T06:00:00Z") && !open(hours, "2026-07-06T05:59:00Z"));
    }

    /// Countries change their time zone rules at short notice, so an upgrade of the system's tzdata must take effect.
    #[test]
    fn system_time_zones_override_the_bundled_ones() {
        const CHILD_PROCESS_ENV: &str = "TANDEM_TEST_OTHER_ZONES";
        if std::env::var_os(CHILD_PROCESS_ENV).is_some() {
            assert!(open("Daily 08:00-18:00 Europe/Berlin", "2026-01-05T00:00:00Z"), "it is nine in Tokyo");
            return;
        }
        let tokyo = std::path::Path::new("/usr/share/zoneinfo/Asia/Tokyo");
        if !tokyo.exists() {
            return;
        }
        let zones = tempfile::tempdir().expect("a folder");
        std::fs::create_dir(zones.path().join("Europe")).expect("a folder");
        std::fs::copy(tokyo, zones.path().join("Europe/Berlin")).expect("a copy");
        // Rerun this test with a system database that has different rules for Berlin.
        let mut again = std::process::Command::new(std::env::current_exe().expect("it runs"));
        again.args(["--exact", "hours::tests::system_time_zones_override_the_bundled_ones"]);
        let output = again.env(CHILD_PROCESS_ENV, "1").env("TZDIR", zones.path()).output().expect("it starts");
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && stdout.contains("1 passed"), "{stdout}");
    }

    #[test]
    fn a_range_over_midnight_belongs_to_the_day_on_which_it_begins() {
        let hours = "Sun 22:00-06:00 UTC";
        assert!(open(hours, "2026-11-22T23:00:00Z"));
        assert!(open(hours, "2026-11-23T05:59:00Z"), "Monday morning");
        assert!(!open(hours, "2026-11-22T05:59:00Z"), "Sunday morning");
    }

    #[test]
    fn several_ranges_and_days_may_be_named() {
        let hours = "Mon,Wed 08:00-12:00 UTC; Sat-Mon 20:00-24:00";
        assert!(open(hours, "2026-11-18T09:00:00Z"), "Wednesday");
        assert!(!open(hours, "2026-11-17T09:00:00Z"), "Tuesday");
        assert!(open(hours, "2026-11-22T23:59:00Z"), "Sunday");
        assert!(!open(hours, "2026-11-24T20:00:00Z"), "Tuesday");
    }

    #[test]
    fn equal_times_are_a_whole_day() {
        assert!(open("Sat 00:00-00:00 UTC", "2026-11-21T23:59:00Z"));
        assert!(!open("Sat 00:00-00:00 UTC", "2026-11-22T00:00:00Z"));
    }

    #[test]
    fn two_zones_are_refused() {
        let error = "Mon 08:00-09:00 UTC; Tue 08:00-09:00 Europe/Berlin".parse::<Hours>().unwrap_err();
        assert_eq!(error, ParseHoursError::Zones);
    }
}
