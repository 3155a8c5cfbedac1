//! The part of a rate that determines what a call costs.

use rating::TYPICAL_CALL_MS;
use rust_decimal::Decimal;
use schema::{Price, ShortCalls};

/// The amounts and billing increments of a rate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PriceTerms {
    /// Price per minute.
    pub rate: Decimal,
    /// Price per minute of the initial increment, if it differs.
    pub first_rate: Option<Decimal>,
    /// Charged once per call.
    pub connect_fee: Decimal,
    /// Initial billing increment in seconds.
    pub initial: u32,
    /// Subsequent billing increment in seconds.
    pub next: u32,
    /// The grace period and the fee for short calls.
    pub short_calls: ShortCalls,
}

impl PriceTerms {
    /// The terms of a rate, even if it is blocked.
    #[must_use]
    pub const fn of(price: &Price) -> Self {
        let Price { rate, first_rate, connect_fee, initial, next, short_calls, .. } = *price;
        Self { rate, first_rate, connect_fee, initial, next, short_calls }
    }

    /// The terms of a lookup result; `None` if the number is blocked or has no rate.
    pub(crate) fn offered(price: Option<Price>) -> Option<Self> {
        price.filter(|price| !price.closed).as_ref().map(Self::of)
    }

    /// Sixty times the price of a call of `seconds`, which needs no division and is therefore exact.
    fn sixtieths(&self, seconds: u64) -> Decimal {
        let short = self.short_calls;
        if seconds <= u64::from(short.grace_seconds) {
            return Decimal::ZERO;
        }
        let short_call_fee = if seconds <= u64::from(short.seconds) { short.fee } else { Decimal::ZERO };
        let (initial, next) = (u64::from(self.initial), u64::from(self.next.max(1)));
        let rest = seconds.saturating_sub(initial).div_ceil(next) * next;
        let first = self.first_rate.unwrap_or(self.rate).saturating_mul(initial.into());
        self.connect_fee
            .saturating_add(short_call_fee)
            .saturating_mul(60.into())
            .saturating_add(first)
            .saturating_add(self.rate.saturating_mul(rest.into()))
    }

    /// Sixty times the price of a call of `seconds` without fees or a grace period.
    pub(crate) fn time_sixtieths(&self, seconds: u32) -> Decimal {
        Self { connect_fee: Decimal::ZERO, short_calls: ShortCalls::NONE, ..*self }.sixtieths(seconds.into())
    }

    /// The price of a three-minute call at an exchange rate.
    pub(crate) fn usual_cost(&self, exchange: Decimal) -> Decimal {
        self.sixtieths(TYPICAL_CALL_MS / 1000).saturating_mul(exchange) / Decimal::from(60)
    }

    /// An integer that orders terms by [`PriceTerms::usual_cost`], as LCR does.
    pub(crate) fn rank(&self, exchange: Decimal) -> i128 {
        const COST_RANK_DECIMALS: u32 = 16;
        let cost = self.sixtieths(TYPICAL_CALL_MS / 1000).saturating_mul(exchange).round_dp(COST_RANK_DECIMALS);
        cost.mantissa().saturating_mul(10i128.pow(COST_RANK_DECIMALS - cost.scale()))
    }

    /// Whether a call of some duration costs more than under `old`.
    fn exceeds(&self, old: &Self) -> bool {
        if self == old || self.rate > old.rate {
            return self != old;
        }
        // The old price is constant within each of its increments, so it suffices to test their last seconds. After the
        // new initial increment, the pattern repeats every `self.next` increments, at a rate that is no higher.
        let next = u64::from(old.next.max(1));
        let increments = u64::from(self.initial.saturating_sub(old.initial)).div_ceil(next) + u64::from(self.next) + 1;
        let increments = if (self.initial, self.next) == (old.initial, old.next) { 1 } else { increments };
        // Short calls follow no such pattern, so each of their durations is tested.
        let limit = |terms: &Self| u64::from(terms.short_calls.grace_seconds.max(terms.short_calls.seconds));
        let short = limit(self).max(limit(old));
        let ends = (0..=increments + short.div_ceil(next)).map(|count| u64::from(old.initial) + count * next);
        (1..=short).chain(ends).any(|seconds| self.sixtieths(seconds) > old.sixtieths(seconds))
    }
}

/// Whether a change needs notice: it closes the destination, or makes a call of some duration more expensive.
#[must_use]
pub fn is_increase(old: Option<PriceTerms>, new: Option<PriceTerms>) -> bool {
    old.is_some_and(|old| new.is_none_or(|new| new.exceeds(&old)))
}
