//! How long an account's credit lasts, with its calls at today's rate and its fees.

use ledger::credit::{Calendar, Day, Money};
use primitives::clock::Wall;

const HOUR_MS: u64 = 3_600_000;
/// A twelfth of a year.
const AVERAGE_MONTH_MS: u64 = 730 * HOUR_MS;
/// How long before fees stop an account's calls the customer and the provider are warned, in hours.
const FEE_WARNING_HOURS: u64 = 7 * 24;

/// What an account has, and what it spends.
#[derive(Clone, Copy, Debug)]
pub(super) struct CreditUse<'a> {
    /// The credit that it has left.
    pub(super) left: Money,
    /// What its calls have cost since midnight.
    pub(super) spent_today: Money,
    /// The next days on which fees reduce its credit, with their sums.
    pub(super) upcoming_fees: &'a [(Day, Money)],
    /// Its fees in an average month after those days.
    pub(super) later_monthly_fees: Money,
    /// The time zone of its days and months.
    pub(super) timezone: Option<&'a str>,
}

/// When the credit runs out, unless the customer pays.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CreditForecast {
    /// Whole hours from now.
    pub(super) hours: u64,
    /// The day and sum of the upcoming fees that take the last credit, if any do.
    pub(super) stopping_fees: Option<(Day, Money)>,
}

impl CreditUse<'_> {
    /// `None` if the account spends nothing.
    pub(super) fn forecast(&self, now: Wall) -> Option<CreditForecast> {
        let spent = i128::from(self.spent_today.0.max(0));
        if spent == 0 && self.upcoming_fees.is_empty() {
            return None;
        }
        let mut left = i128::from(self.left.0);
        if left <= 0 {
            return Some(ends_after(0));
        }
        let mut calendar = Calendar::of(self.timezone);
        let today = calendar.day(now);
        // Spending in the first minutes of a day is not representative.
        let spent_in_ms = i128::from(now.0.saturating_sub(calendar.start(today).0).max(HOUR_MS));
        let cost_of_calls = |ms: i128| spent * ms / spent_in_ms;
        let calls_last_ms = |credit: i128| (credit * spent_in_ms).checked_div(spent);
        let mut elapsed_ms = 0;
        for &(day, fees) in self.upcoming_fees {
            let until_fees_ms = i128::from(calendar.start(day).0.saturating_sub(now.0)) - elapsed_ms;
            if let Some(lasts_ms) = calls_last_ms(left).filter(|lasts_ms| *lasts_ms < until_fees_ms) {
                return Some(ends_after(elapsed_ms + lasts_ms));
            }
            elapsed_ms += until_fees_ms;
            left -= cost_of_calls(until_fees_ms) + i128::from(fees.0);
            if left <= 0 {
                return Some(CreditForecast { stopping_fees: Some((day, fees)), ..ends_after(elapsed_ms) });
            }
        }
        // Later fees count as if they were spent evenly.
        let month_ms = i128::from(AVERAGE_MONTH_MS);
        let per_month = cost_of_calls(month_ms) + i128::from(self.later_monthly_fees.0);
        let lasts_ms = match self.later_monthly_fees {
            Money::ZERO => calls_last_ms(left)?,
            _ => left * month_ms / per_month,
        };
        Some(ends_after(elapsed_ms + lasts_ms))
    }
}

/// The day on which fees will stop an account's calls, once it is time to warn of that.
pub(crate) fn day_to_warn_of(account: &api::Account) -> Option<&str> {
    if account.suspended || account.lasts_hours? > FEE_WARNING_HOURS {
        return None;
    }
    account.stopped_by_fees_on.as_deref()
}

fn ends_after(ms: i128) -> CreditForecast {
    CreditForecast { hours: u64::try_from(ms / i128::from(HOUR_MS)).unwrap_or(u64::MAX), stopping_fees: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With `monthly_fees` on 1 August and 1 September, and later.
    fn forecast(now: &str, left: i64, spent_today: i64, monthly_fees: i64) -> Option<(u64, Option<String>)> {
        let days = ["2026-08-01", "2026-09-01"].map(|day| (Day::parse(day).expect("a date"), Money(monthly_fees)));
        let credit = CreditUse {
            left: Money(left),
            spent_today: Money(spent_today),
            upcoming_fees: if monthly_fees == 0 { &[] } else { &days },
            later_monthly_fees: Money(monthly_fees),
            timezone: Some("Europe/Berlin"),
        };
        let forecast = credit.forecast(api::parse_time(now).expect("a time"))?;
        Some((forecast.hours, forecast.stopping_fees.map(|(day, _)| day.to_string())))
    }

    #[test]
    fn credit_lasts_at_the_rate_since_local_midnight() {
        let at_six = "2026-07-01T04:00:00Z";
        assert_eq!(forecast(at_six, 100, 60, 0), Some((10, None)), "ten an hour");
        assert_eq!(forecast(at_six, 109, 60, 0), Some((10, None)), "whole hours");
        assert_eq!(forecast("2026-06-30T22:01:00Z", 100, 60, 0), Some((1, None)), "as if it had been an hour");
        assert_eq!(forecast(at_six, -5, 60, 0), Some((0, None)));
        assert_eq!(forecast(at_six, 100, 0, 0), None);
    }

    #[test]
    fn fees_of_the_next_month_end_the_credit_at_local_midnight() {
        let (at_six, august) = ("2026-07-31T04:00:00Z", Some("2026-08-01".to_owned()));
        assert_eq!(forecast(at_six, 200, 0, 300), Some((18, august.clone())));
        assert_eq!(forecast(at_six, 300, 0, 300), Some((18, august.clone())), "nothing is left for a call");
        assert_eq!(forecast(at_six, 310, 6, 300), Some((18, august)), "today's calls take the rest");
        assert_eq!(forecast(at_six, 100, 60, 300), Some((10, None)), "the calls come first");
        assert_eq!(forecast(at_six, 330, 6, 300), Some((30, None)), "calls after the fees");
        assert_eq!(forecast(at_six, 500, 0, 300), Some((18 + 744, Some("2026-09-01".to_owned()))));
        assert_eq!(forecast(at_six, 1_200, 0, 300), Some((18 + 744 + 2 * 730, None)), "later months");
    }
}
