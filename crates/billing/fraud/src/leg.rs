//! Selects the call legs that fraud control counts: high-risk ones, and those in a group that the account limits.

use crate::currency::{approximate_rate, points_per_unit};
use crate::destination::{is_in_group, premium_prefix, zone_prefix};
use ledger::credit::Money;
use primitives::clock::Wall;
use rating::{LegRating, Tariff};
use rust_decimal::Decimal;
use schema::country::is_service_number;
use schema::{Account, FraudLimit, Name, Prefix, Tables};
use serde::{Deserialize, Serialize};

/// The price of a minute from which a destination is expensive: 0.20 in a reference currency.
const EXPENSIVE_MINUTE_PRICE: Decimal = Decimal::from_parts(20, 0, 0, false, 2);

/// The risk points per minute above which a call is costly. A premium number without a rate scores as much.
pub(crate) const COSTLY_POINTS_PER_MINUTE: Money = Money(1_000_000);

/// What a leg is counted under.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct LegClass {
    /// The groups of the account's limits that the number is in.
    pub(crate) groups: Vec<Name>,
    /// The prefix of a high-risk destination: a premium or an expensive one.
    pub(crate) destination: Option<Prefix>,
    pub(crate) is_premium: bool,
}

/// An outbound call leg that fraud control counts.
#[derive(Clone, PartialEq, Debug)]
pub struct MonitoredLeg {
    /// The account that pays for the leg.
    pub account: Name,
    /// The called number, in international form.
    pub number: Prefix,
    pub(crate) class: LegClass,
    /// The tariff that counts as spend, and the exchange rate from its currency to the account's.
    tariff: Option<(Tariff, Decimal)>,
    risk: LegRiskScoring,
}

/// How a leg adds to the risk score.
#[derive(Clone, PartialEq, Debug)]
enum LegRiskScoring {
    /// By its talk time; zero unless the destination is high-risk.
    PerMinute(Money),
    /// A costly leg adds what is billed, with connect fee and increments: its tariff, and the points per unit.
    Billed(Box<(Tariff, Decimal)>),
}

impl MonitoredLeg {
    /// Classifies a leg to the international `number` at the rates of `deal`. `None` for an ordinary leg, which is not
    /// counted.
    #[must_use]
    pub fn classify(
        tables: &Tables,
        account: &Account,
        number: Prefix,
        deal: Option<&LegRating>,
        at: Wall,
    ) -> Option<Self> {
        let (sold, bought) = deal.map_or((None, None), |deal| (deal.sold, deal.bought));
        // The provider's cost shows where revenue is shared. The retail price stands in for it without a buy rate, and
        // for a costly range that the buy deck does not single out.
        let (buy, sell) = (bought.as_ref().and_then(|tariff| RiskTariff::of(tables, tariff, at)), sold.as_ref());
        let sell =
            sell.filter(|sell| buy.is_none_or(|buy| !buy.is_costly() && buy.tariff.prefix.len() < sell.prefix.len()));
        let cost = sell
            .and_then(|tariff| RiskTariff::of(tables, tariff, at))
            .filter(|sell| buy.is_none() || sell.is_costly())
            .or(buy);
        let premium = premium_prefix(tables, number);
        let destination = high_risk_destination(tables, account, number, premium, cost);
        let limits = account.fraud.iter().flat_map(|fraud| &fraud.limits);
        let limits = limits.filter(|limit| is_in_group(tables, account, &limit.group, number));
        let mut groups: Vec<Name> = limits.map(|limit| limit.group.clone()).collect();
        if destination.is_none() && groups.is_empty() {
            return None;
        }
        groups.sort_unstable();
        groups.dedup();
        let worth =
            |tariff: &Tariff| approximate_rate(tables, tariff.currency, account.currency, at).unwrap_or(Decimal::ONE);
        let risk = match cost {
            _ if destination.is_none() => LegRiskScoring::PerMinute(Money::ZERO),
            None => LegRiskScoring::PerMinute(COSTLY_POINTS_PER_MINUTE),
            Some(cost) if cost.is_costly() => LegRiskScoring::Billed(Box::new((*cost.tariff, cost.points_per_unit))),
            Some(cost) => LegRiskScoring::PerMinute(Money::of_charge(cost.first_minute.max(EXPENSIVE_MINUTE_PRICE))),
        };
        Some(Self {
            account: account.name.clone(),
            number,
            class: LegClass { groups, destination, is_premium: premium.is_some() },
            tariff: sold.or(bought).map(|tariff| (tariff, worth(&tariff))),
            risk,
        })
    }

    /// Whether the detectors see the leg.
    #[must_use]
    pub const fn is_high_risk(&self) -> bool {
        self.class.destination.is_some()
    }

    /// The cost of the leg after this many milliseconds, in the account's currency.
    pub(crate) fn spend(&self, duration_ms: u64) -> Money {
        self.tariff.as_ref().map_or(Money::ZERO, |tariff| billed(tariff, duration_ms))
    }

    /// The risk score of the leg after this many milliseconds.
    pub(crate) fn score(&self, duration_ms: u64) -> Money {
        match &self.risk {
            LegRiskScoring::PerMinute(weight) => by_the_minute(*weight, duration_ms),
            LegRiskScoring::Billed(tariff) => billed(tariff, duration_ms),
        }
    }
}

/// `per_minute` times a talk time.
pub(crate) fn by_the_minute(per_minute: Money, duration_ms: u64) -> Money {
    Money(per_minute.0.saturating_mul(i64::try_from(duration_ms).unwrap_or(i64::MAX)) / 60_000)
}

fn billed((tariff, worth): &(Tariff, Decimal), duration_ms: u64) -> Money {
    if duration_ms == 0 {
        return Money::ZERO;
    }
    Money::of_charge(tariff.charge(duration_ms).amount.checked_mul(*worth).unwrap_or(Decimal::MAX))
}

/// A tariff in risk points.
#[derive(Clone, Copy)]
struct RiskTariff<'t> {
    tariff: &'t Tariff,
    points_per_unit: Decimal,
    first_minute: Decimal,
}

impl<'t> RiskTariff<'t> {
    /// Whether the first minute is above [`COSTLY_POINTS_PER_MINUTE`].
    fn is_costly(&self) -> bool {
        self.first_minute > Decimal::ONE
    }

    fn of(tables: &Tables, tariff: &'t Tariff, at: Wall) -> Option<Self> {
        let points_per_unit = points_per_unit(tables, tariff.currency, at)?;
        let price = tariff.rate.max(tariff.first_rate.unwrap_or_default()).checked_add(tariff.connect_fee)?;
        Some(Self { tariff, points_per_unit, first_minute: price.checked_mul(points_per_unit)? })
    }
}

/// The prefix under which a high-risk number is counted; `None` for any other number.
fn high_risk_destination(
    tables: &Tables,
    account: &Account,
    number: Prefix,
    premium: Option<Prefix>,
    cost: Option<RiskTariff<'_>>,
) -> Option<Prefix> {
    let is_domestic = || account.country().is_some_and(|home| home.has_number(number));
    if let Some(range) = premium {
        // Some countries class cheap hotlines as premium. Only a rate for the range itself shows that.
        let is_cheap =
            cost.is_some_and(|cost| cost.first_minute < EXPENSIVE_MINUTE_PRICE && range.begins(cost.tariff.prefix));
        return if is_cheap && is_domestic() {
            zone_prefix(tables, FraudLimit::GROUP_PREMIUM, number)
        } else {
            premium
        };
    }
    let cost = cost
        .filter(|cost| cost.first_minute >= EXPENSIVE_MINUTE_PRICE && (!is_domestic() || is_service_number(number)))?;
    // A catch-all rate must not make the whole world one destination.
    Some(number.first(cost.tariff.prefix.len().max(3)))
}
