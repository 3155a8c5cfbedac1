//! Sums of [facts](crate::TotalsContribution) by group and period.

use crate::error::Error;
use crate::facts::{GroupKey, Measures};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A field of [`GroupKey`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dimension {
    /// [`GroupKey::payer`].
    Payer,
    /// [`GroupKey::ingress_trunk`].
    IngressTrunk,
    /// [`GroupKey::vendor`].
    Vendor,
    /// [`GroupKey::egress_trunk`].
    EgressTrunk,
    /// [`GroupKey::destination`].
    Destination,
    /// [`GroupKey::currency`]. Amounts are meaningful only if it is grouped or filtered by.
    Currency,
}

/// A calendar period in the query's time zone.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Period {
    /// A clock hour. An hour that repeats at the end of summer time is two periods.
    Hour,
    /// A day.
    Day,
    /// A month.
    Month,
}

impl Period {
    /// The start of the period that contains `time`.
    #[must_use]
    pub fn start(self, zone: &TimeZone, time: Wall) -> Option<Wall> {
        let local = Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok()?.to_zoned_datetime(zone.clone());
        let start = match self {
            Self::Hour => local.checked_sub(local.minute().minutes().seconds(local.second())),
            Self::Day => local.start_of_day(),
            Self::Month => local.first_of_month().and_then(|first| first.start_of_day()),
        };
        u64::try_from(start.ok()?.timestamp().as_second()).ok().map(|seconds| Wall(seconds * 1_000))
    }
}

/// A request for totals. They are exact for any range and time zone.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TotalsQuery {
    /// Counts rows that ended at or after this time.
    pub since: Wall,
    /// Counts rows that ended before this time.
    pub until: Wall,
    /// Counts only facts with these values.
    pub only: Vec<(Dimension, String)>,
    /// The dimensions to group by.
    pub by: Vec<Dimension>,
    /// The period to group by.
    pub period: Option<Period>,
    /// The IANA time zone of the periods; UTC if unset.
    pub timezone: Option<String>,
}

/// The totals of one group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupTotals {
    /// The start of the period, if the query has one.
    pub start: Option<Wall>,
    /// The values of the grouped dimensions.
    pub key: GroupKey,
    /// The sums.
    pub measures: Measures,
}

/// The result of a [`TotalsQuery`], sorted by period and key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Totals {
    /// The groups that have at least one fact.
    pub groups: Vec<GroupTotals>,
}

impl GroupKey {
    /// The value of a dimension.
    #[must_use]
    pub fn get(&self, dimension: Dimension) -> &str {
        match dimension {
            Dimension::Payer => &self.payer,
            Dimension::IngressTrunk => &self.ingress_trunk,
            Dimension::Vendor => &self.vendor,
            Dimension::EgressTrunk => &self.egress_trunk,
            Dimension::Destination => &self.destination,
            Dimension::Currency => &self.currency,
        }
    }

    /// A copy with only these dimensions.
    #[must_use]
    pub fn project(&self, dimensions: &[Dimension]) -> Self {
        let keep = |dimension| if dimensions.contains(&dimension) { self.get(dimension) } else { "" }.to_owned();
        Self {
            payer: keep(Dimension::Payer),
            ingress_trunk: keep(Dimension::IngressTrunk),
            vendor: keep(Dimension::Vendor),
            egress_trunk: keep(Dimension::EgressTrunk),
            destination: keep(Dimension::Destination),
            currency: keep(Dimension::Currency),
        }
    }
}

/// Adds up facts or partial sums into the groups of a query.
pub struct TotalsAggregator<'q> {
    query: &'q TotalsQuery,
    zone: TimeZone,
    groups: BTreeMap<(Option<Wall>, GroupKey), Measures>,
}

impl<'q> TotalsAggregator<'q> {
    /// The most groups in a result.
    pub const MAX_GROUPS: usize = 200_000;

    /// Starts with no groups.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the time zone is unknown.
    pub fn new(query: &'q TotalsQuery) -> Result<Self, Error> {
        let named = |name: &str| TimeZone::get(name).map_err(|_| Error::Invalid(format!("unknown time zone `{name}`")));
        let zone = query.timezone.as_deref().map_or(Ok(TimeZone::UTC), named)?;
        Ok(Self { query, zone, groups: BTreeMap::new() })
    }

    /// Adds the measures of rows that ended at `time`, or in a span from there that lies within one period and within
    /// the query's range. Ignores those that the query excludes.
    ///
    /// # Errors
    /// [`Error::Invalid`] if there would be more than [`Self::MAX_GROUPS`] groups.
    pub fn add(&mut self, time: Wall, key: &GroupKey, measures: Measures) -> Result<(), Error> {
        let TotalsQuery { since, until, only, by, .. } = self.query;
        if (*since..*until).contains(&time) && only.iter().all(|(dimension, value)| key.get(*dimension) == value) {
            let start = self.period_start(time);
            *self.groups.entry((start, key.project(by))).or_default() += measures;
        }
        if self.groups.len() > Self::MAX_GROUPS {
            let limit = Self::MAX_GROUPS;
            return Err(Error::Invalid(format!("more than {limit} groups; shorten the range or group by less")));
        }
        Ok(())
    }

    /// The start of the period that contains `time`; `None` if the query has no period.
    #[must_use]
    pub fn period_start(&self, time: Wall) -> Option<Wall> {
        self.query.period?.start(&self.zone, time)
    }

    /// The groups.
    #[must_use]
    pub fn finish(self) -> Totals {
        Totals {
            groups: self
                .groups
                .into_iter()
                .map(|((start, key), measures)| GroupTotals { start, key, measures })
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(time: &str) -> Wall {
        Wall(time.parse::<Timestamp>().unwrap().as_millisecond().unsigned_abs())
    }

    #[test]
    fn periods_follow_the_clock_of_the_time_zone() {
        for (zone, period, time, start) in [
            // The hour from 02:00 occurs twice on this day.
            ("Europe/Berlin", Period::Hour, "2026-10-25T00:59:59.999Z", "2026-10-25T00:00:00Z"),
            ("Europe/Berlin", Period::Hour, "2026-10-25T01:30:00Z", "2026-10-25T01:00:00Z"),
            ("Europe/Berlin", Period::Day, "2026-10-25T22:59:00Z", "2026-10-24T22:00:00Z"),
            ("Europe/Berlin", Period::Month, "2026-10-31T22:59:00Z", "2026-09-30T22:00:00Z"),
            ("Asia/Kathmandu", Period::Hour, "2026-01-01T00:10:00Z", "2025-12-31T23:15:00Z"),
        ] {
            let query = TotalsQuery { period: Some(period), timezone: Some(zone.to_owned()), ..TotalsQuery::default() };
            assert_eq!(TotalsAggregator::new(&query).unwrap().period_start(at(time)), Some(at(start)), "{zone} {time}");
        }
    }
}
