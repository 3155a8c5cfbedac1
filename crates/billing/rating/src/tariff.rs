//! The tariff for one prefix, and the charge for a call of a given duration.

use crate::{RatingBasis, exchange};
use primitives::clock::Wall;
use rust_decimal::{Decimal, RoundingStrategy};
use schema::qualifier::ZoneOrBandName;
use schema::tables::{DeckChain, DeckRows};
use schema::{CallRatingClass, Currency, DestinationName, Prefix, Price, Round, Rounding, ShortCalls, Tables};
use serde::{Deserialize, Serialize};

/// Decimal places of every amount.
pub const AMOUNT_DECIMALS: u32 = 6;

/// The call duration used to compare prices, in milliseconds: three minutes.
pub const TYPICAL_CALL_MS: u64 = 180_000;

/// Minimum prefix length for rating a short number. Shorter prefixes are country codes.
const MIN_SHORT_CODE_PREFIX_DIGITS: usize = 3;

/// A rate in effect: one row of a rate deck, with the deck's currency.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Tariff {
    /// The matched prefix.
    pub prefix: Prefix,
    /// The destination's name in the rate deck.
    pub destination: DestinationName,
    /// The currency of all prices.
    pub currency: Currency,
    /// Price per minute.
    #[serde(with = "crate::packed")]
    pub rate: Decimal,
    /// Charged once per call.
    #[serde(with = "crate::packed")]
    pub connect_fee: Decimal,
    /// Initial billing increment in seconds.
    pub initial: u32,
    /// Subsequent billing increment in seconds.
    pub next: u32,
    /// Price per minute during the initial increment, if it differs from `rate`. This struct's positional encoding
    /// cannot change, so this field and the following ones are serialised separately, in extension blocks.
    #[serde(skip)]
    pub first_rate: Option<Decimal>,
    /// The deck's rounding rules.
    #[serde(skip)]
    pub rounding: Rounding,
    /// The origin zone or jurisdiction by which the rate or its surcharge was selected, if any.
    #[serde(skip)]
    pub origin_class: Option<ZoneOrBandName>,
    /// The milliseconds of the same call that earlier CDRs have billed; see [`Tariff::after`].
    #[serde(skip)]
    pub earlier_ms: u32,
    /// The grace period and the short-call surcharge.
    #[serde(skip)]
    pub short_calls: ShortCalls,
    /// `None` in a mere quote, and for a call that an older release answered.
    #[serde(skip)]
    pub basis: Option<RatingBasis>,
}

/// What a tariff bills for one call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BilledAmount {
    /// Billed seconds, in whole increments.
    pub seconds: u64,
    /// The amount, with [`AMOUNT_DECIMALS`] decimal places.
    pub amount: Decimal,
}

/// The result of looking up a number in a rate deck.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum RateLookupResult {
    /// The number has a rate.
    Price(Tariff),
    /// The number is blocked by this prefix.
    Closed(Prefix),
    /// No prefix matches.
    Unknown,
}

impl RateLookupResult {
    /// Looks up the rate for a call of this class in a deck and its bases, including any surcharge. The currency and
    /// rounding are the deck's own.
    #[must_use]
    pub fn of_call(
        chain: &DeckChain<'_>,
        number: Prefix,
        is_short: bool,
        at: Wall,
        class: &CallRatingClass<'_>,
    ) -> Self {
        if !chain.is_qualified() {
            return Self::of_price(chain.deck(), chain.price(number, at, class), is_short);
        }
        let Some(selection) = chain.select(number, at, class) else { return Self::Unknown };
        let mut quote = Self::of_price(chain.deck(), Some(selection.total()), is_short);
        if let Self::Price(tariff) = &mut quote {
            tariff.origin_class = selection.origin_class(class);
        }
        quote
    }

    /// Looks up the unqualified rate in `deck` alone for a call to `number` starting at `at`. A short number, valid
    /// only within its country, must match a prefix of at least three digits.
    #[must_use]
    pub fn of(deck: &DeckRows, number: Prefix, is_short: bool, at: Wall) -> Self {
        Self::of_price(deck, deck.price(number, at), is_short)
    }

    /// Like [`RateLookupResult::of`], with the deck lookup already done.
    #[must_use]
    pub fn of_price(deck: &DeckRows, price: Option<Price>, is_short: bool) -> Self {
        match price.filter(|price| !is_short || price.prefix.len() >= MIN_SHORT_CODE_PREFIX_DIGITS) {
            None => Self::Unknown,
            Some(price) if price.closed => Self::Closed(price.prefix),
            Some(price) => Self::Price(Tariff {
                prefix: price.prefix,
                destination: price.destination,
                currency: deck.head.currency,
                rate: price.rate,
                connect_fee: price.connect_fee,
                initial: price.initial,
                next: price.next,
                first_rate: price.first_rate,
                rounding: deck.head.rounding,
                origin_class: None,
                earlier_ms: 0,
                short_calls: price.short_calls,
                basis: None,
            }),
        }
    }

    /// The price, if there is one.
    #[must_use]
    pub const fn tariff(self) -> Option<Tariff> {
        match self {
            Self::Price(tariff) => Some(tariff),
            Self::Closed(_) | Self::Unknown => None,
        }
    }
}

impl Tariff {
    /// The charge for an answered call. A zero duration is free: the call ended immediately, or its end time is
    /// unknown. The amount is negative if it returns the short-call fee of an earlier CDR of the same call.
    #[must_use]
    pub fn charge(&self, duration_ms: u64) -> BilledAmount {
        if self.earlier_ms == 0 {
            return self.charge_from_start(duration_ms);
        }
        let earlier = self.charge_from_start(self.earlier_ms.into());
        let whole = self.charge_from_start(duration_ms.saturating_add(self.earlier_ms.into()));
        let amount = rounded(whole.amount.saturating_sub(earlier.amount));
        BilledAmount { seconds: whole.seconds.saturating_sub(earlier.seconds), amount }
    }

    fn charge_from_start(&self, duration_ms: u64) -> BilledAmount {
        match self.billed(duration_ms) {
            0 => BilledAmount { seconds: 0, amount: Decimal::new(0, AMOUNT_DECIMALS) },
            seconds => BilledAmount { seconds, amount: self.amount(seconds, self.fee(duration_ms)) },
        }
    }

    /// The highest amount of a call that lasts at most this long. With a short-call fee, a shorter call can cost more.
    #[must_use]
    pub fn highest_amount(&self, duration_ms: u64) -> Decimal {
        let amount = self.charge(duration_ms).amount;
        match (u64::from(self.short_calls.seconds) * 1000).saturating_sub(self.earlier_ms.into()) {
            0 => amount.max(Decimal::ZERO),
            short_ms => amount.max(self.charge(short_ms.min(duration_ms)).amount),
        }
    }

    /// The exchange rate by which amounts are posted to `account`. A tariff without a [`RatingBasis`] takes it from the
    /// tables.
    #[must_use]
    pub fn exchange_rate(&self, tables: &Tables, account: &str, at: Wall) -> Decimal {
        let conversion = match self.basis {
            Some(basis) => basis.conversion,
            None => tables.accounts().get(account).and_then(|row| self.conversion(tables, row.currency, at)),
        };
        conversion.map_or(Decimal::ONE, |(_, rate)| rate)
    }

    /// The value for [`RatingBasis::conversion`]. Without an exchange rate it is 1:1, so that such calls are not free.
    #[must_use]
    pub fn conversion(&self, tables: &Tables, to: Currency, at: Wall) -> Option<(Currency, Decimal)> {
        (to != self.currency).then(|| (to, exchange::rate(tables, self.currency, to, at).unwrap_or(Decimal::ONE)))
    }

    /// The part of the price that is charged per call.
    fn fee(&self, duration_ms: u64) -> Decimal {
        let is_short = divided(duration_ms, 1000, self.rounding.seconds) <= u64::from(self.short_calls.seconds);
        if is_short { self.connect_fee.saturating_add(self.short_calls.fee) } else { self.connect_fee }
    }

    /// Rounds a duration to whole seconds, then up to the billing increments. It is 0 within the grace period.
    #[must_use]
    pub fn billed(&self, duration_ms: u64) -> u64 {
        let (initial, next) = (u64::from(self.initial), u64::from(self.next.max(1)));
        match divided(duration_ms, 1000, self.rounding.seconds) {
            talked if talked <= u64::from(self.short_calls.grace_seconds) => 0,
            talked => initial + talked.saturating_sub(initial).div_ceil(next) * next,
        }
    }

    /// The tariff for the rest of a call whose beginning was billed in another CDR: without the connection fee and the
    /// first increment.
    #[must_use]
    pub const fn continued(self) -> Self {
        Self { connect_fee: Decimal::ZERO, first_rate: None, initial: self.next, earlier_ms: 0, ..self }
    }

    /// The tariff for the leg that follows one of `duration_ms` at this tariff, such that the legs together are billed
    /// as one call. Unlike with [`Self::continued`], the rest of an increment that is already paid is not lost.
    #[must_use]
    pub fn after(self, duration_ms: u64) -> Self {
        let earlier_ms = u32::try_from(duration_ms).unwrap_or(u32::MAX).saturating_add(self.earlier_ms);
        // The fee would cancel out, but the CDR must not show it again.
        let connect_fee = if self.billed(earlier_ms.into()) == 0 { self.connect_fee } else { Decimal::ZERO };
        Self { connect_fee, earlier_ms, ..self }
    }

    /// The parts of an amount, each a price per minute and a number of seconds.
    fn parts(&self, seconds: u64, fee: Decimal) -> [(Decimal, u64); 3] {
        let first = if self.first_rate.is_some() { seconds.min(self.initial.into()) } else { 0 };
        [(fee, 60), (self.first_rate.unwrap_or_default(), first), (self.rate, seconds - first)]
    }

    /// The charge for this many billed seconds. Saturates at the maximum decimal on overflow.
    fn amount(&self, seconds: u64, fee: Decimal) -> Decimal {
        if let Some(amount) = self.amount_in_integers(seconds, fee) {
            return amount;
        }
        let add = |sum: Decimal, (price, seconds): (Decimal, u64)| sum.checked_add(price.checked_mul(seconds.into())?);
        let Some(sixtieths) = self.parts(seconds, fee).into_iter().try_fold(Decimal::ZERO, add) else {
            return Decimal::MAX;
        };
        let strategy = match self.rounding.amount {
            Round::Nearest => RoundingStrategy::MidpointAwayFromZero,
            Round::Up => RoundingStrategy::AwayFromZero,
            Round::Down => RoundingStrategy::ToZero,
        };
        // Divide and round only once.
        rounded((sixtieths / Decimal::from(60u32)).round_dp_with_strategy(self.rounding.decimals.into(), strategy))
    }

    /// Computes the charge in integers, which is ten times cheaper than with decimals. It applies to nearly all prices:
    /// those with no more decimal places than a charged amount.
    fn amount_in_integers(&self, seconds: u64, fee: Decimal) -> Option<Decimal> {
        let add = |sum: u64, (price, seconds): (Decimal, u64)| {
            let missing = AMOUNT_DECIMALS.checked_sub(price.scale())?;
            let units = u64::try_from(price.mantissa()).ok()?.checked_mul(10u64.pow(missing))?;
            sum.checked_add(units.checked_mul(seconds)?)
        };
        let sixtieths = self.parts(seconds, fee).into_iter().try_fold(0, add)?;
        let step = 10u64.pow(AMOUNT_DECIMALS.saturating_sub(self.rounding.decimals.into()));
        let units = divided(sixtieths, 60 * step, self.rounding.amount) * step;
        Some(Decimal::new(i64::try_from(units).ok()?, AMOUNT_DECIMALS))
    }
}

/// Divides by an even number, and rounds the quotient.
const fn divided(value: u64, by: u64, round: Round) -> u64 {
    match round {
        Round::Nearest => value.saturating_add(by / 2) / by,
        Round::Up => value.div_ceil(by),
        Round::Down => value / by,
    }
}

/// Rounds to the decimal places of an amount, keeping trailing zeros.
pub(crate) fn rounded(amount: Decimal) -> Decimal {
    let mut amount = amount.round_dp_with_strategy(AMOUNT_DECIMALS, RoundingStrategy::MidpointAwayFromZero);
    amount.rescale(AMOUNT_DECIMALS);
    amount
}

#[cfg(test)]
mod tests;
