//! Exchange rates for thresholds. A provider with one currency has no `[[exchange]]` rows, so approximate rates are
//! built in. They never price a call.

use primitives::clock::Wall;
use rating::exchange;
use rust_decimal::Decimal;
use schema::{Currency, Tables};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The currencies in which the built-in amounts apply as they are, the euro first.
static REFERENCE_CURRENCIES: LazyLock<[Currency; 6]> =
    LazyLock::new(|| ["EUR", "USD", "GBP", "CHF", "CAD", "AUD"].map(|code| code.parse().expect("a currency")));

/// The approximate worth of one unit of each currency in euros.
static EURO_RATES: LazyLock<BTreeMap<Currency, Decimal>> = LazyLock::new(|| {
    let read = |line: &str| -> Option<(Currency, Decimal)> {
        let (code, per_euro) = line.split_once(' ')?;
        Some((code.parse().ok()?, Decimal::ONE.checked_div(per_euro.parse().ok()?)?.round_dp(12)))
    };
    include_str!("currencies.txt").lines().filter_map(read).collect()
});

/// The exchange rate of the tables, or else an approximate one; `None` for an unknown currency.
#[must_use]
pub fn approximate_rate(tables: &Tables, from: Currency, to: Currency, at: Wall) -> Option<Decimal> {
    exchange::rate(tables, from, to, at).or_else(|| EURO_RATES.get(&from)?.checked_div(*EURO_RATES.get(&to)?))
}

/// The risk points of one unit of a currency; `None` for an unknown one.
pub(crate) fn points_per_unit(tables: &Tables, currency: Currency, at: Wall) -> Option<Decimal> {
    if REFERENCE_CURRENCIES.contains(&currency) {
        return Some(Decimal::ONE);
    }
    REFERENCE_CURRENCIES
        .iter()
        .find_map(|to| exchange::rate(tables, currency, *to, at))
        .or_else(|| EURO_RATES.get(&currency).copied())
}
