//! Amounts as CDRs state them.

use rust_decimal::{Decimal, RoundingStrategy};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Add, AddAssign, Sub};

const AMOUNT_DECIMAL_PLACES: usize = 6;
const MICROS_PER_CURRENCY_UNIT: u64 = 1_000_000;

/// An amount in millionths of a currency unit, which is the precision of a CDR. Arithmetic saturates.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Amount(pub i64);

impl Amount {
    /// Rounds a decimal number to six places, halves away from zero.
    #[must_use]
    pub fn of(value: Decimal) -> Self {
        let millionths = value
            .saturating_mul(MICROS_PER_CURRENCY_UNIT.into())
            .round_dp_with_strategy(0, RoundingStrategy::MidpointAwayFromZero);
        Self(millionths.try_into().unwrap_or(if value.is_sign_negative() { i64::MIN } else { i64::MAX }))
    }

    /// The amount in currency units.
    #[must_use]
    pub fn to_decimal(self) -> Decimal {
        Decimal::new(self.0, rating::AMOUNT_DECIMALS)
    }

    /// Parses a decimal number with at most six decimal places.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        if whole.is_empty() || fraction.len() > AMOUNT_DECIMAL_PLACES {
            return None;
        }
        let mut digits = whole
            .chars()
            .chain(fraction.chars())
            .chain(std::iter::repeat_n('0', AMOUNT_DECIMAL_PLACES - fraction.len()));
        let append = |sum: i64, digit: char| sum.checked_mul(10)?.checked_add(digit.to_digit(10)?.into());
        digits.try_fold(0, append).map(|millionths| Self(sign * millionths))
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, size) = (if self.0 < 0 { "-" } else { "" }, self.0.unsigned_abs());
        write!(f, "{sign}{}.{:06}", size / MICROS_PER_CURRENCY_UNIT, size % MICROS_PER_CURRENCY_UNIT)
    }
}

impl Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sub for Amount {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_parsed_exactly_or_not_at_all() {
        for (text, written) in [("0.020988", "0.020988"), ("-0.5", "-0.500000"), ("12", "12.000000")] {
            assert_eq!(Amount::parse(text).expect(text).to_string(), written);
        }
        for text in ["", "-", "0.0000001", "1e3", "1,5", "99999999999999999999"] {
            assert_eq!(Amount::parse(text), None, "{text}");
        }
    }
}
