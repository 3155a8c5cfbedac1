//! Selects the call legs that fraud control counts: high-risk ones, and those in a group that the account limits.

use crate::destination::{is_in_group, premium_prefix};
use ledger::credit::Money;
use primitives::clock::Wall;
use rating::{Deal, Tariff, exchange};
use rust_decimal::Decimal;
use schema::{Account, Currency, Name, Prefix, Tables};
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// The currencies in which the built-in amounts apply as they are. Other prices are converted to the first of them that
/// has an exchange rate.
static REFERENCE: LazyLock<Vec<Currency>> =
    LazyLock::new(|| ["EUR", "USD", "GBP", "CHF", "CAD", "AUD"].iter().filter_map(|code| code.parse().ok()).collect());

/// The price of a minute from which a destination is expensive: 0.20 in a reference currency.
const EXPENSIVE: Decimal = Decimal::from_parts(20, 0, 0, false, 2);

/// The most that one minute adds to the risk score, so that no single call can reach a detector's threshold.
const HEAVIEST: Money = Money(1_000_000);

/// What a leg is counted under.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Class {
    /// The groups of the account's limits that the number is in.
    pub(crate) groups: Vec<Name>,
    /// The prefix of a high-risk destination: a premium or an expensive one.
    pub(crate) destination: Option<Prefix>,
    pub(crate) is_premium: bool,
}

/// An outbound call leg that fraud control counts.
#[derive(Clone, PartialEq, Debug)]
pub struct Leg {
    /// The account that pays for the leg.
    pub account: Name,
    /// The called number, in international form.
    pub number: Prefix,
    pub(crate) class: Class,
    /// The tariff that counts as spend, and the exchange rate from its currency to the account's.
    tariff: Option<(Tariff, Decimal)>,
    /// The risk score per minute; zero unless the destination is high-risk.
    weight: Money,
}

impl Leg {
    /// Classifies a leg to the international `number` at the rates of `deal`. `None` for an ordinary leg, which is not
    /// counted.
    #[must_use]
    pub fn classify(tables: &Tables, account: &Account, number: Prefix, deal: Option<&Deal>, at: Wall) -> Option<Self> {
        let (sold, bought) = deal.map_or((None, None), |deal| (deal.sold, deal.bought));
        // The buy rate counts too, because fraud prefers destinations that are sold below cost.
        let priced = |tariff: &Tariff| Some((minute_price(tables, tariff, at)?, tariff.prefix));
        let dearest = sold.iter().chain(&bought).filter_map(priced).max();
        let premium = premium_prefix(tables, number);
        let expensive = dearest.filter(|(price, _)| *price >= EXPENSIVE);
        // A catch-all rate must not make the whole world one destination.
        let extent = |(_, prefix): (Decimal, Prefix)| number.first(prefix.len().max(3));
        let destination = premium.or(expensive.map(extent));
        let limits = account.fraud.iter().flat_map(|fraud| &fraud.limits);
        let limits = limits.filter(|limit| is_in_group(tables, account, &limit.group, number));
        let mut groups: Vec<Name> = limits.map(|limit| limit.group.clone()).collect();
        if destination.is_none() && groups.is_empty() {
            return None;
        }
        groups.sort_unstable();
        groups.dedup();
        let worth =
            |tariff: &Tariff| exchange::rate(tables, tariff.currency, account.currency, at).unwrap_or(Decimal::ONE);
        let weight = dearest.map_or(HEAVIEST, |(price, _)| Money::of_charge(price.max(EXPENSIVE)).min(HEAVIEST));
        Some(Self {
            account: account.name.clone(),
            number,
            class: Class { groups, destination, is_premium: premium.is_some() },
            tariff: sold.or(bought).map(|tariff| (tariff, worth(&tariff))),
            weight: if destination.is_some() { weight } else { Money::ZERO },
        })
    }

    /// The cost of the leg after this many milliseconds, in the account's currency.
    pub(crate) fn spend(&self, duration_ms: u64) -> Money {
        let Some((tariff, worth)) = self.tariff.as_ref().filter(|_| duration_ms > 0) else { return Money::ZERO };
        Money::of_charge(tariff.charge(duration_ms).amount.checked_mul(*worth).unwrap_or(Decimal::MAX))
    }

    /// The risk score of this many milliseconds.
    pub(crate) fn score(&self, duration_ms: u64) -> Money {
        Money(self.weight.0.saturating_mul(i64::try_from(duration_ms).unwrap_or(i64::MAX)) / 60_000)
    }
}

/// The price of a call's first minute in a reference currency; `None` without an exchange rate to any of them.
fn minute_price(tables: &Tables, tariff: &Tariff, at: Wall) -> Option<Decimal> {
    let price = tariff.rate.max(tariff.first_rate.unwrap_or_default()).checked_add(tariff.connect_fee)?;
    if REFERENCE.contains(&tariff.currency) {
        return Some(price);
    }
    REFERENCE.iter().find_map(|to| exchange::rate(tables, tariff.currency, *to, at))?.checked_mul(price)
}
