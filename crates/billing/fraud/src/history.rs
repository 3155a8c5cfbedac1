//! An account's history of high-risk calls. Only earlier days count, so that an attack cannot raise its own threshold.

use jiff::Timestamp;
use jiff::civil::Weekday;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use primitives::clock::Wall;
use schema::{Account, Prefix};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The days after its first high-risk call during which an account has absolute thresholds.
const LEARNING_DAYS: i64 = 14;
/// The days after which an unused hour or destination is forgotten.
const HISTORY_RETENTION_DAYS: i64 = 90;
/// On how many earlier days a destination must have been called to be familiar.
const MIN_FAMILIAR_DESTINATION_DAYS: u32 = 3;
/// The leading digits that identify a destination in the history.
const DESTINATION_DIGITS: usize = 4;
/// The most destinations per account. Further ones stay unfamiliar.
const MAX_HISTORY_DESTINATIONS: usize = 2000;

/// A time in an account's time zone.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalTime {
    /// Days since 1970.
    day: i64,
    pub(crate) hour: u8,
    pub(crate) is_weekend: bool,
}

impl LocalTime {
    pub(crate) fn of(account: &Account, at: Wall) -> Self {
        let find = |name: &str| TimeZone::get(name).or_else(|_| TimeZoneDatabase::bundled().get(name)).ok();
        let zone = account.timezone.as_deref().and_then(find).unwrap_or(TimeZone::UTC);
        let time = i64::try_from(at.0).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
        let (local, offset) = (zone.to_datetime(time), i64::from(zone.to_offset(time).seconds()));
        Self {
            day: (time.as_second() + offset).div_euclid(86_400),
            hour: local.hour().unsigned_abs(),
            is_weekend: matches!(local.weekday(), Weekday::Saturday | Weekday::Sunday),
        }
    }

    /// The key of the hour that is `later` hours on: 0 to 23 on weekdays, 24 to 47 at weekends.
    fn slot(self, later: u8) -> u8 {
        (self.hour + later) % 24 + 24 * u8::from(self.is_weekend)
    }
}

/// The highest hourly risk score at one hour of the day.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct HourlyPeakScore {
    /// The last day with calls at this hour, and the score on that day.
    day: i64,
    latest: u64,
    /// The score on the days before.
    earlier: u64,
}

impl HourlyPeakScore {
    /// The peak before `day`. Older peaks lose a twentieth with each day that has calls at this hour.
    fn before(self, day: i64) -> u64 {
        match day - self.day {
            ..=0 => self.earlier,
            1..=HISTORY_RETENTION_DAYS => self.latest.max(self.earlier - self.earlier / 20),
            _ => 0,
        }
    }
}

/// On how many days a destination was called, up to one more than [`MIN_FAMILIAR_DESTINATION_DAYS`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct DestinationHistory {
    days: u32,
    last: i64,
}

/// When and where an account usually places high-risk calls.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AccountRiskHistory {
    first_day: Option<i64>,
    /// The scores with at most one point per minute.
    hours: BTreeMap<u8, HourlyPeakScore>,
    /// The full scores of costly calls.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    costly_hours: BTreeMap<u8, HourlyPeakScore>,
    destinations: BTreeMap<Prefix, DestinationHistory>,
}

impl AccountRiskHistory {
    /// Records the capped and the `costly` risk score, and the destinations of the last hour.
    pub(crate) fn learn(
        &mut self,
        time: LocalTime,
        score: u64,
        costly: u64,
        destinations: impl Iterator<Item = Prefix>,
    ) {
        let day = time.day;
        self.first_day.get_or_insert(day);
        record(&mut self.hours, time, score);
        if costly > 0 {
            record(&mut self.costly_hours, time, costly);
        }
        self.destinations.retain(|_, seen| day - seen.last <= HISTORY_RETENTION_DAYS);
        for key in destinations.map(key) {
            if self.destinations.len() < MAX_HISTORY_DESTINATIONS || self.destinations.contains_key(&key) {
                let seen = self.destinations.entry(key).or_insert(DestinationHistory { days: 1, last: day });
                *seen = DestinationHistory {
                    days: (seen.days + u32::from(seen.last < day)).min(MIN_FAMILIAR_DESTINATION_DAYS + 1),
                    last: day,
                };
            }
        }
    }

    pub(crate) fn is_established(&self, time: LocalTime) -> bool {
        self.first_day.is_some_and(|first| time.day - first >= LEARNING_DAYS)
    }

    /// The highest hourly score on earlier days, at this hour or a neighbouring one.
    pub(crate) fn usual(&self, time: LocalTime) -> u64 {
        around(&self.hours, time)
    }

    /// Like [`AccountRiskHistory::usual`], for costly calls.
    pub(crate) fn usual_costly(&self, time: LocalTime) -> u64 {
        around(&self.costly_hours, time)
    }

    /// The highest hourly score on earlier days, at any hour.
    pub(crate) fn busiest(&self, time: LocalTime) -> u64 {
        self.hours.values().map(|peak| peak.before(time.day)).max().unwrap_or(0)
    }

    pub(crate) fn is_familiar(&self, time: LocalTime, destination: Prefix) -> bool {
        self.destinations.get(&key(destination)).is_some_and(|seen| {
            let earlier_days = seen.days.saturating_sub(u32::from(seen.last >= time.day));
            earlier_days >= MIN_FAMILIAR_DESTINATION_DAYS && time.day - seen.last <= HISTORY_RETENTION_DAYS
        })
    }
}

fn record(hours: &mut BTreeMap<u8, HourlyPeakScore>, time: LocalTime, score: u64) {
    let day = time.day;
    let peak = hours.entry(time.slot(0)).or_insert(HourlyPeakScore { day, latest: 0, earlier: 0 });
    let latest = if peak.day < day { score } else { peak.latest.max(score) };
    *peak = HourlyPeakScore { day, latest, earlier: peak.before(day) };
}

fn around(hours: &BTreeMap<u8, HourlyPeakScore>, time: LocalTime) -> u64 {
    let peaks = [23, 0, 1].into_iter().filter_map(|later| hours.get(&time.slot(later)));
    peaks.map(|peak| peak.before(time.day)).max().unwrap_or(0)
}

fn key(destination: Prefix) -> Prefix {
    destination.first(DESTINATION_DIGITS)
}
