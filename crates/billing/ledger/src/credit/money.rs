//! Amounts in the ledger: integer millionths of a currency unit, the precision of call charges.

use rating::AMOUNT_DECIMALS;
use rust_decimal::{Decimal, RoundingStrategy};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::iter::Sum;
use std::ops::{Add, AddAssign, Sub, SubAssign};

/// Millionths of an account's currency. Arithmetic saturates.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash, Serialize, Deserialize)]
pub struct Money(pub i64);

impl Money {
    /// Zero.
    pub const ZERO: Self = Self(0);

    /// Converts an amount exactly; `None` if it is finer than a millionth or out of range.
    #[must_use]
    pub fn from_decimal(amount: Decimal) -> Option<Self> {
        let mut amount = amount.normalize();
        if amount.scale() > AMOUNT_DECIMALS {
            return None;
        }
        amount.rescale(AMOUNT_DECIMALS);
        let is_whole = amount.scale() == AMOUNT_DECIMALS;
        i64::try_from(amount.mantissa()).ok().filter(|_| is_whole).map(Self)
    }

    /// Converts a call charge, which has no finer precision. Saturates if it is out of range.
    #[must_use]
    pub fn of_charge(amount: Decimal) -> Self {
        let rounded = amount.round_dp_with_strategy(AMOUNT_DECIMALS, RoundingStrategy::AwayFromZero);
        let greatest = if amount.is_sign_negative() { i64::MIN } else { i64::MAX };
        Self::from_decimal(rounded).unwrap_or(Self(greatest))
    }

    /// The most seconds whose `cost` this amount covers; `None` if it covers `longest`. The cost must not fall with the
    /// duration. The search is quickest for a result up to `likely`.
    pub fn lasts(self, likely: u64, longest: u64, cost: impl Fn(u64) -> Self) -> Option<u64> {
        if cost(longest) <= self {
            return None;
        }
        let (mut paid, mut unpaid) = (0, likely + 1);
        while cost(unpaid) <= self {
            (paid, unpaid) = (unpaid, unpaid * 2);
        }
        while unpaid - paid > 1 {
            let between = paid + (unpaid - paid) / 2;
            if cost(between) <= self { paid = between } else { unpaid = between }
        }
        Some(paid)
    }

    /// The amount in currency units, with all decimal places.
    #[must_use]
    pub fn to_decimal(self) -> Decimal {
        Decimal::new(self.0, AMOUNT_DECIMALS)
    }
}

impl fmt::Display for Money {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.to_decimal(), f)
    }
}

impl Add for Money {
    type Output = Self;

    fn add(self, more: Self) -> Self {
        Self(self.0.saturating_add(more.0))
    }
}

impl Sub for Money {
    type Output = Self;

    fn sub(self, less: Self) -> Self {
        Self(self.0.saturating_sub(less.0))
    }
}

impl AddAssign for Money {
    fn add_assign(&mut self, more: Self) {
        *self = *self + more;
    }
}

impl SubAssign for Money {
    fn sub_assign(&mut self, less: Self) {
        *self = *self - less;
    }
}

impl Sum for Money {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::ZERO, Add::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decimal(text: &str) -> Decimal {
        text.parse().expect("a decimal")
    }

    #[test]
    fn amount_converts_exactly_or_is_rejected() {
        assert_eq!(Money::from_decimal(decimal("250.00")), Some(Money(250_000_000)));
        assert_eq!(Money::from_decimal(decimal("-0.000001")), Some(Money(-1)));
        assert_eq!(Money::from_decimal(decimal("0.0000010")), Some(Money(1)), "zeros are no places");
        for finer in ["0.0000001", "10000000000000", "79228162514264337593543950335"] {
            assert_eq!(Money::from_decimal(decimal(finer)), None, "{finer}");
        }
        assert_eq!(Money(1_500_000).to_string(), "1.500000");
    }

    #[test]
    fn no_call_is_undercharged() {
        assert_eq!(Money::of_charge(decimal("0.0000001")), Money(1));
        assert_eq!(Money::of_charge(Decimal::MAX), Money(i64::MAX));
        assert_eq!(Money::of_charge(Decimal::MIN), Money(i64::MIN));
        assert_eq!(Money(i64::MAX) + Money(1), Money(i64::MAX));
    }
}
