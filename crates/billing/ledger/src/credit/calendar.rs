//! Calendar days in an account's time zone.

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;

const EPOCH: Date = jiff::civil::date(1970, 1, 1);

/// Days since 1970-01-01.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash, Serialize, Deserialize)]
pub struct Day(pub i32);

impl Day {
    /// Parses a date such as `2026-12-31`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Date::strptime("%Y-%m-%d", text).ok().map(|date| Self(number(date)))
    }

    /// The days of this day's calendar month.
    #[must_use]
    pub fn month(self) -> Range<Self> {
        let date = self.date();
        let first = number(date.first_of_month());
        Self(first)..Self(first + i32::from(date.days_in_month()))
    }

    /// The twelve months that begin on this day. Those from 29 February end before 28 February.
    #[must_use]
    pub fn year_from(self) -> Range<Self> {
        self..Self(number(self.date().saturating_add(jiff::Span::new().years(1))))
    }

    fn date(self) -> Date {
        EPOCH.saturating_add(jiff::SignedDuration::from_hours(i64::from(self.0) * 24))
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.date(), f)
    }
}

/// Maps times to days. It caches the last day, so most lookups cost two comparisons.
#[derive(Clone, Debug)]
pub struct Calendar {
    zone: TimeZone,
    day: Day,
    /// When the cached day begins and ends, in milliseconds since 1970.
    span: Range<u64>,
}

impl Calendar {
    /// Creates the calendar for an IANA time zone name; UTC if there is none.
    #[must_use]
    pub fn of(zone: Option<&str>) -> Self {
        // The system's rules are newer than the bundled ones, but the system may lack the zone.
        let find = |name: &str| TimeZone::get(name).or_else(|_| TimeZoneDatabase::bundled().get(name)).ok();
        Self { zone: zone.and_then(find).unwrap_or(TimeZone::UTC), day: Day::default(), span: 0..0 }
    }

    /// The day at a moment.
    pub fn day(&mut self, at: Wall) -> Day {
        if !self.span.contains(&at.0) {
            (self.day, self.span) = self.look_up(at);
        }
        self.day
    }

    /// The first instant of a day.
    #[must_use]
    pub fn start(&self, day: Day) -> Wall {
        let midnight = day.date().to_zoned_datetime(self.zone.clone());
        Wall(midnight.map_or(u64::MAX, |at| u64::try_from(at.timestamp().as_millisecond()).unwrap_or(0)))
    }

    fn look_up(&self, at: Wall) -> (Day, Range<u64>) {
        let time = i64::try_from(at.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let date = self.zone.to_datetime(time.unwrap_or(Timestamp::MAX)).date();
        let start = |date: Date| {
            let midnight = date.to_zoned_datetime(self.zone.clone()).ok()?.timestamp().as_millisecond();
            Some(u64::try_from(midnight).unwrap_or(0))
        };
        let next = date.tomorrow().ok().and_then(start);
        let span = start(date).zip(next).map_or(at.0..at.0.saturating_add(1), |(from, to)| from..to);
        (Day(number(date)), span)
    }
}

fn number(date: Date) -> i32 {
    date.since(EPOCH).map_or(0, |span| span.get_days())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Converts a UTC time to milliseconds.
    fn wall(text: &str) -> Wall {
        let time: Timestamp = text.parse().expect("a time");
        Wall(u64::try_from(time.as_millisecond()).expect("after 1970"))
    }

    #[test]
    fn days_without_a_time_zone_are_utc_days() {
        let mut calendar = Calendar::of(None);
        for at in (0..200_000_u64).map(|step| Wall(step * 25_000_000)) {
            let expected = i32::try_from(at.0 / 86_400_000).expect("it fits");
            assert_eq!(calendar.day(at), Day(expected), "{at:?}");
        }
    }

    #[test]
    fn a_day_begins_at_midnight_of_its_zone_in_summer_and_in_winter() {
        let mut berlin = Calendar::of(Some("Europe/Berlin"));
        let mut utc = Calendar::of(None);
        for (before, begun) in
            [("2026-07-01T21:59:59.999Z", "2026-07-01T22:00:00Z"), ("2026-12-23T22:59:59.999Z", "2026-12-23T23:00:00Z")]
        {
            let (before, begun) = (wall(before), wall(begun));
            assert_eq!(berlin.day(before), utc.day(before));
            assert_eq!(berlin.day(begun), Day(utc.day(begun).0 + 1));
        }
        // A day of 23 hours.
        let (first, last) = (wall("2026-03-28T23:00:00Z"), wall("2026-03-29T21:59:59Z"));
        assert_eq!(berlin.day(first), berlin.day(last));
        assert_ne!(berlin.day(wall("2026-03-29T22:00:00Z")), berlin.day(last));
    }
}
