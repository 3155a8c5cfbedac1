//! Call counts, and their sums over a sliding window.

use ledger::credit::Money;
use primitives::clock::Instant;
use schema::FraudPeriod;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::iter::Sum;
use std::ops::AddAssign;
use std::time::Duration;

/// The buckets per window. A bucket leaves the window as a whole, so a sum may be too low by that share, never too
/// high.
const WINDOW_BUCKETS: u32 = 60;

/// What some calls have added in some interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Usage {
    /// Calls placed, answered or not.
    pub(crate) calls: u64,
    /// Answered calls that ended within seconds.
    pub(crate) short_calls: u64,
    pub(crate) talk_ms: u64,
    /// In the account's currency.
    pub(crate) spend: Money,
    /// The risk score: the cost of high-risk calls in a reference currency.
    pub(crate) score: Money,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, more: Self) {
        self.calls = self.calls.saturating_add(more.calls);
        self.short_calls = self.short_calls.saturating_add(more.short_calls);
        self.talk_ms = self.talk_ms.saturating_add(more.talk_ms);
        self.spend += more.spend;
        self.score += more.score;
    }
}

impl Sum for Usage {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        let mut total = Self::default();
        all.for_each(|usage| total += usage);
        total
    }
}

/// The usage of the last hour or day.
#[derive(Clone, Debug)]
pub(crate) struct UsageWindow {
    span: Duration,
    /// The start and the usage of each bucket that has any, oldest first.
    buckets: VecDeque<(Instant, Usage)>,
}

impl UsageWindow {
    pub(crate) const fn new(period: FraudPeriod) -> Self {
        let hours = match period {
            FraudPeriod::Hour => 1,
            FraudPeriod::Day => 24,
        };
        Self { span: Duration::from_secs(hours * 3600), buckets: VecDeque::new() }
    }

    pub(crate) fn add(&mut self, now: Instant, usage: Usage) {
        self.expire(now);
        match self.buckets.back_mut() {
            Some((start, bucket)) if now.since(*start) < self.span / WINDOW_BUCKETS => *bucket += usage,
            Some(_) | None => self.buckets.push_back((now, usage)),
        }
    }

    /// Drops the buckets that have left the window, and returns whether any remain.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        while self.buckets.front().is_some_and(|(start, _)| now.since(*start) >= self.span) {
            self.buckets.pop_front();
        }
        !self.buckets.is_empty()
    }

    /// The sum as of the last [`UsageWindow::expire`].
    pub(crate) fn total(&self) -> Usage {
        self.buckets.iter().map(|(_, usage)| *usage).sum()
    }
}
