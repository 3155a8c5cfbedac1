//! A range of whole days in an account's time zone.

use ledger::credit::Day;
use schema::BillingPeriod;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// 2200-01-01. A later date is a typing error.
const LATEST_VALID_DAY: Day = Day(84_006);

/// The days from `first` to `last`, both included.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Period {
    /// The first day.
    pub first: Day,
    /// The last day.
    pub last: Day,
}

/// The text is not a period.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{0}` is not a period; write a month (2026-12), a day (2026-12-31) or a range (2026-12-01..2026-12-15)")]
pub struct ParsePeriodError(String);

impl Period {
    /// The calendar month of a day.
    #[must_use]
    pub fn month_of(day: Day) -> Self {
        let month = day.month();
        Self { first: month.start, last: Day(month.end.0 - 1) }
    }

    /// The billing period of a day.
    #[must_use]
    pub fn of(cycle: BillingPeriod, day: Day) -> Self {
        let month = Self::month_of(day);
        let sixteenth = Day(month.first.0 + 15);
        // Day 0 is a Thursday.
        let monday = day.0 - (day.0 + 3).rem_euclid(7);
        match cycle {
            BillingPeriod::Weekly => Self { first: Day(monday), last: Day(monday + 6) },
            BillingPeriod::TwiceMonthly if day < sixteenth => Self { last: Day(sixteenth.0 - 1), ..month },
            BillingPeriod::TwiceMonthly => Self { first: sixteenth, ..month },
            BillingPeriod::Monthly => month,
        }
    }

    /// The last billing period that has ended before `today`.
    #[must_use]
    pub fn before(cycle: BillingPeriod, today: Day) -> Self {
        Self::of(cycle, Day(Self::of(cycle, today).first.0 - 1))
    }

    pub(crate) const fn days(self) -> i32 {
        self.end().0 - self.first.0
    }

    /// The day after the period.
    pub(crate) const fn end(self) -> Day {
        Day(self.last.0 + 1)
    }

    pub(crate) fn contains(self, day: Day) -> bool {
        (self.first..=self.last).contains(&day)
    }
}

impl FromStr for Period {
    type Err = ParsePeriodError;

    fn from_str(text: &str) -> Result<Self, ParsePeriodError> {
        let days = |text: &str| {
            let month = || Day::parse(&format!("{text}-01")).map(Day::month).map(|it| (it.start, Day(it.end.0 - 1)));
            Day::parse(text).map(|day| (day, day)).or_else(month)
        };
        let (from, to) = text.split_once("..").unwrap_or((text, text));
        let period = days(from).zip(days(to)).map(|((first, _), (_, last))| Self { first, last });
        period
            .filter(|it| Day(0) <= it.first && it.first <= it.last && it.last < LATEST_VALID_DAY)
            .ok_or_else(|| ParsePeriodError(text.to_owned()))
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.first, self.last)
    }
}
