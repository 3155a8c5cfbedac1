//! The cost of a call in the currency of each paying account.

use crate::credit::Money;
use primitives::clock::Wall;
use rating::{LegRating, Tariff};
use rust_decimal::Decimal;
use schema::{Name, Tables};

/// An amount as it is posted at an exchange rate.
#[must_use]
pub fn converted(amount: Decimal, exchange_rate: Decimal) -> Money {
    Money::of_charge(amount.saturating_mul(exchange_rate))
}

/// What a tariff posts to an account for a call of this duration that started at `at`.
pub(crate) fn posted(tables: &Tables, account: &str, tariff: &Tariff, duration_ms: u64, at: Wall) -> Money {
    converted(tariff.charge(duration_ms).amount, tariff.exchange_rate(tables, account, at))
}

/// What a call of this duration costs each paying account, in that account's currency. Accounts for which it is free
/// are left out. An account that was deleted meanwhile is still charged.
pub fn costs<'a>(
    tables: &'a Tables,
    deal: &'a LegRating,
    duration_ms: u64,
    at: Wall,
) -> impl Iterator<Item = (&'a Name, Money)> {
    deal.payers().filter_map(move |payer| {
        let cost = |tariff: &Tariff| posted(tables, payer, tariff, duration_ms, at);
        let total: Money = deal.tariffs_of(payer).map(cost).sum();
        (total != Money::ZERO).then_some((payer, total))
    })
}
