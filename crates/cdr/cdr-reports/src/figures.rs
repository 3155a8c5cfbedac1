//! The ratios and averages of a report row. Each is `None` if there is nothing to divide by.

use cdr::{Amount, Measures};

/// The point of view from which traffic is counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrafficSide {
    /// Each call counts once, with its final result.
    Customer,
    /// Each attempt counts, so a call that fails over counts for every trunk that it tried.
    Vendor,
}

/// The sums of a group of CDRs, as one side sees them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TrafficFigures {
    /// The point of view.
    pub side: TrafficSide,
    /// The sums.
    pub sums: Measures,
}

impl TrafficFigures {
    const fn by_side(&self, customer: u64, vendor: u64) -> u64 {
        match self.side {
            TrafficSide::Customer => customer,
            TrafficSide::Vendor => vendor,
        }
    }

    /// The number of calls or attempts.
    #[must_use]
    pub const fn attempts(&self) -> u64 {
        self.by_side(self.sums.calls, self.sums.attempts)
    }

    /// The number of answered calls or attempts.
    #[must_use]
    pub const fn answered(&self) -> u64 {
        self.by_side(self.sums.answered_calls, self.sums.answered)
    }

    /// The answer-seizure ratio (ASR), in percent.
    #[must_use]
    pub fn asr(&self) -> Option<f64> {
        quotient(i128::from(self.answered()) * 100, self.attempts(), 1)
    }

    /// The network effectiveness ratio (NER), in percent.
    #[must_use]
    pub fn ner(&self) -> Option<f64> {
        let effective = self.by_side(self.sums.effective_calls, self.sums.effective_attempts);
        quotient(i128::from(effective) * 100, self.attempts(), 1)
    }

    /// The average call duration (ACD), in seconds.
    #[must_use]
    pub fn acd_seconds(&self) -> Option<f64> {
        quotient(self.sums.duration_ms, i128::from(self.answered()) * 1_000, 1)
    }

    /// The average post-dial delay (PDD), in milliseconds.
    #[must_use]
    pub const fn pdd_ms(&self) -> Option<u64> {
        self.by_side(self.sums.pdd_ms, self.sums.attempt_pdd_ms).checked_div(self.sums.pdd_count)
    }

    /// The average MOS.
    #[must_use]
    pub fn mos(&self) -> Option<f64> {
        quotient(self.sums.mos_hundredths, i128::from(self.sums.mos_count) * 100, 2)
    }

    /// The talk time, in minutes.
    #[must_use]
    pub fn minutes(&self) -> Option<f64> {
        quotient(self.sums.duration_ms, 60_000, 2)
    }

    /// The time billed to customers, in minutes.
    #[must_use]
    pub fn billed_minutes(&self) -> Option<f64> {
        quotient(self.sums.billed_seconds, 60, 2)
    }

    /// Revenue minus cost.
    #[must_use]
    pub fn profit(&self) -> Amount {
        self.sums.revenue - self.sums.cost
    }

    /// The profit in percent of the revenue.
    #[must_use]
    pub fn margin(&self) -> Option<f64> {
        quotient(i128::from(self.profit().0) * 100, self.sums.revenue.0, 1)
    }
}

#[expect(clippy::cast_precision_loss, reason = "the result is rounded to a few digits")]
fn quotient(dividend: impl Into<i128>, divisor: impl Into<i128>, decimals: i32) -> Option<f64> {
    let (dividend, divisor, scale) = (dividend.into(), divisor.into(), 10_f64.powi(decimals));
    (divisor != 0).then(|| (dividend as f64 * scale / divisor as f64).round() / scale)
}
