//! The time range of a report, read in a time zone.

use cdr::{Error, Period};
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _, ZonedDateTime};
use primitives::clock::Wall;

/// The start and end of a range as the user wrote them. Each is an RFC 3339 time, or a local time, date or month.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TimeRangeInput {
    /// The start; by default that of the range's last day.
    pub since: Option<String>,
    /// The exclusive end; by default the end of today.
    pub until: Option<String>,
}

/// A range of time in a time zone.
#[derive(Clone, Debug)]
pub struct TimeRange {
    /// The start.
    pub since: Wall,
    /// The exclusive end.
    pub until: Wall,
    zone: TimeZone,
}

impl TimeRangeInput {
    /// Reads the times in the IANA time zone `zone`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the zone or a time is not valid, or the range is empty.
    pub fn resolve(&self, zone: &str, now: Wall) -> Result<TimeRange, Error> {
        let unknown = |_| Error::Invalid(format!("unknown time zone `{zone}`; write a name such as Europe/Berlin"));
        let mut range = TimeRange { since: now, until: now, zone: TimeZone::get(zone).map_err(unknown)? };
        range.until = match &self.until {
            Some(text) => range.parse("until", text)?,
            None => range.end_of(Period::Day, now).unwrap_or(now),
        };
        range.since = match &self.since {
            Some(text) => range.parse("since", text)?,
            None => range.start_of_day(Wall(range.until.0.saturating_sub(1))).unwrap_or_default(),
        };
        if range.since >= range.until {
            return Err(Error::Invalid("`since` must be before `until`, which is exclusive".to_owned()));
        }
        Ok(range)
    }
}

impl TimeRange {
    fn parse(&self, name: &str, text: &str) -> Result<Wall, Error> {
        let text = text.trim();
        // An unescaped `+` in a query string arrives as a space.
        let exact = text.parse::<Timestamp>().or_else(|_| text.replace(' ', "+").parse()).ok();
        let local = || text.parse::<DateTime>().or_else(|_| format!("{text}-01").parse()).ok();
        exact.or_else(|| self.zone.to_timestamp(local()?).ok()).and_then(wall).ok_or_else(|| {
            Error::Invalid(format!("`{name}` is not a valid time; write 2026-01, 2026-01-31 or 2026-01-31T12:00:00Z"))
        })
    }

    fn local(&self, time: Wall) -> Option<ZonedDateTime> {
        Some(Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()?.to_zoned_datetime(self.zone.clone()))
    }

    fn start_of_day(&self, time: Wall) -> Option<Wall> {
        wall(self.local(time)?.start_of_day().ok()?.timestamp())
    }

    /// The starts of the periods that reach into the range.
    pub(crate) fn starts(&self, period: Period) -> impl Iterator<Item = Wall> {
        let next = move |start: &Wall| self.end_of(period, *start);
        std::iter::successors(period.start(&self.zone, self.since), next).take_while(|start| *start < self.until)
    }

    /// The start of the period that contains `time`, if there are periods.
    pub(crate) fn start_of(&self, period: Option<Period>, time: Wall) -> Option<Wall> {
        period?.start(&self.zone, time)
    }

    /// The exclusive end of the period that begins at `start`.
    pub(crate) fn end_of(&self, period: Period, start: Wall) -> Option<Wall> {
        let start = self.local(start)?;
        let end = match period {
            Period::Hour => start.checked_add(1.hour()),
            Period::Day => start.tomorrow().and_then(|next| next.start_of_day()),
            Period::Month => start.checked_add(1.month()).and_then(|next| next.start_of_day()),
        };
        wall(end.ok()?.timestamp())
    }

    /// The name of a period. An hour has its UTC offset, because one local hour can occur twice.
    pub(crate) fn label(&self, period: Period, start: Wall) -> Option<String> {
        let format = match period {
            Period::Hour => "%Y-%m-%dT%H:%M%:z",
            Period::Day => "%Y-%m-%d",
            Period::Month => "%Y-%m",
        };
        Some(self.local(start)?.strftime(format).to_string())
    }
}

fn wall(time: Timestamp) -> Option<Wall> {
    u64::try_from(time.as_millisecond()).ok().map(Wall)
}
