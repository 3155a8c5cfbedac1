//! The rating of a call leg: sell price, buy price, profit and the charges of other accounts.

use crate::tariff::rounded;
use crate::{BilledAmount, Charge, ChargeRole, Tariff};
use rust_decimal::Decimal;
use schema::{Currency, DestinationName, Name, Prefix};
use serde::{Deserialize, Serialize};

/// The charges of a call leg, fixed when it starts. A side without a rate is `None`.
///
/// Nearly all legs have only a payer and a vendor, so those two are stored inline, without an allocation. Code that
/// handles balances must use [`LegRating::payers`] and [`LegRating::tariffs_of`], which cover all charges.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct LegRating {
    /// The account that pays for the number that is finally called; empty if there is none.
    pub payer: Name,
    /// The tariff from that account's sell deck.
    pub sold: Option<Tariff>,
    /// The tariff from the egress trunk's buy deck.
    pub bought: Option<Tariff>,
    /// The exchange rate from the buy currency to the sell currency. 1 if the call needs no carrier; `None` if its cost
    /// is unknown.
    #[serde(with = "crate::packed::optional")]
    pub exchange: Option<Decimal>,
    /// The charges of further accounts, such as those that forwarded the call. This struct's positional encoding cannot
    /// change, so they are serialised separately, in extension blocks.
    #[serde(skip)]
    pub other_charges: Box<[Charge]>,
}

/// A rated call. The fields are the CDR columns of the same name.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct CdrPrices {
    /// Billed seconds on the sell side; without a sell tariff, the duration rounded up to whole seconds.
    pub billed_seconds: u64,
    /// The sell rate per minute.
    pub sell_rate: Option<Decimal>,
    /// The sell amount, in `currency`.
    pub sell_amount: Option<Decimal>,
    /// The buy rate per minute.
    pub buy_rate: Option<Decimal>,
    /// The buy amount, in `buy_currency`.
    pub buy_amount: Option<Decimal>,
    /// The sell currency.
    pub currency: Option<Currency>,
    /// Billed seconds on the buy side.
    pub buy_billed_seconds: Option<u64>,
    /// The buy currency.
    pub buy_currency: Option<Currency>,
    /// The exchange rate from `buy_currency` to `currency`.
    pub exchange_rate: Option<Decimal>,
    /// Sell amount minus buy amount, in `currency`. A reseller's charge takes the place of its customer's.
    pub profit: Option<Decimal>,
    /// The destination name from the sell deck, or else from the buy deck.
    pub destination: DestinationName,
    /// The matched prefix in the sell deck.
    pub sell_prefix: Option<Prefix>,
    /// The matched prefix in the buy deck.
    pub buy_prefix: Option<Prefix>,
}

impl LegRating {
    /// The account and tariff of each charge that is taken from a balance.
    fn debits(&self) -> impl Iterator<Item = (&Name, &Tariff)> {
        let others = self.other_charges.iter().filter(|charge| charge.role.pays());
        self.sold.iter().map(|sold| (&self.payer, sold)).chain(others.map(|charge| (&charge.account, &charge.tariff)))
    }

    /// The accounts that pay, each once.
    pub fn payers(&self) -> impl Iterator<Item = &Name> {
        let accounts = || self.debits().map(|(account, _)| account);
        let is_first = move |(at, account): &(usize, &Name)| !accounts().take(*at).any(|earlier| earlier == *account);
        accounts().enumerate().filter(is_first).map(|(_, account)| account)
    }

    /// The tariffs that an account pays. There are several if the call was forwarded back through that account.
    pub fn tariffs_of<'a>(&'a self, account: &'a str) -> impl Iterator<Item = &'a Tariff> {
        self.debits().filter(move |(payer, _)| ***payer == *account).map(|(_, tariff)| tariff)
    }

    /// The account and tariff of each charge that we owe to a vendor. `egress_account` owns the egress trunk. Vendors
    /// without an account are left out.
    pub fn credits<'a>(&'a self, egress_account: &'a Name) -> impl Iterator<Item = (&'a Name, &'a Tariff)> {
        let others = self.other_charges.iter().filter(|charge| !charge.role.pays());
        let bought = self.bought.iter().map(move |bought| (egress_account, bought));
        let all = bought.chain(others.map(|charge| (&charge.account, &charge.tariff)));
        all.filter(|(account, _)| !account.is_empty())
    }

    /// The role of `payer` in a leg that `ingress_account` placed.
    #[must_use]
    pub fn payer_role(&self, ingress_account: &str) -> ChargeRole {
        let has_other_caller = self.other_charges.iter().any(|charge| charge.role == ChargeRole::Caller);
        if has_other_caller || *self.payer != *ingress_account { ChargeRole::Forwarder } else { ChargeRole::Caller }
    }

    /// The tariff by which we earn from `payer`'s call: that of its reseller, if it has one. `None` if that is in another
    /// currency than the sell columns.
    #[must_use]
    pub fn earning_tariff(&self) -> Option<&Tariff> {
        let sold = self.sold.as_ref()?;
        match self.other_charges.iter().rfind(|charge| charge.is_resale_of(sold)) {
            Some(resale) => Some(&resale.tariff).filter(|tariff| tariff.currency == sold.currency),
            None => Some(sold),
        }
    }

    /// The profit from a sell and a buy charge.
    #[must_use]
    pub fn profit(&self, sold: &BilledAmount, bought: &BilledAmount) -> Option<Decimal> {
        let cost = bought.amount.checked_mul(self.exchange?)?;
        sold.amount.checked_sub(cost).map(rounded)
    }
}

impl CdrPrices {
    /// Rates a call from its duration in milliseconds. An unanswered call has no deal and no duration.
    #[must_use]
    pub fn of(deal: Option<&LegRating>, duration_ms: u64) -> Self {
        let begun = duration_ms.div_ceil(1000);
        let Some(deal) = deal else { return Self { billed_seconds: begun, ..Self::default() } };
        let (sold, bought) = (deal.sold.as_ref(), deal.bought.as_ref());
        let charge = |tariff: Option<&Tariff>| tariff.map(|tariff| tariff.charge(duration_ms));
        let (sell, buy) = (charge(sold), charge(bought));
        let earned = if deal.other_charges.is_empty() { sell } else { charge(deal.earning_tariff()) };
        let named = [sold, bought].into_iter().flatten().map(|tariff| tariff.destination);
        Self {
            billed_seconds: sell.map_or(begun, |charge| charge.seconds),
            sell_rate: sold.map(|tariff| tariff.rate),
            sell_amount: sell.map(|charge| charge.amount),
            buy_rate: bought.map(|tariff| tariff.rate),
            buy_amount: buy.map(|charge| charge.amount),
            currency: sold.map(|tariff| tariff.currency),
            buy_billed_seconds: buy.map(|charge| charge.seconds),
            buy_currency: bought.map(|tariff| tariff.currency),
            exchange_rate: sell.and(buy).and(deal.exchange),
            profit: earned.and_then(|earned| deal.profit(&earned, &buy.unwrap_or_default())),
            destination: named.into_iter().find(|name| !name.is_empty()).unwrap_or_default(),
            sell_prefix: sold.map(|tariff| tariff.prefix),
            buy_prefix: bought.map(|tariff| tariff.prefix),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tariff(currency: &str, rate: &str, steps: (u32, u32), destination: &str) -> Tariff {
        Tariff {
            prefix: "44".parse().expect("digits"),
            destination: DestinationName::named(destination),
            currency: currency.parse().expect("a currency"),
            rate: rate.parse().expect("a decimal"),
            connect_fee: Decimal::ZERO,
            initial: steps.0,
            next: steps.1,
            first_rate: None,
            rounding: schema::Rounding::DEFAULT,
            origin_class: None,
            earlier_ms: 0,
            short_calls: schema::ShortCalls::NONE,
            basis: None,
        }
    }

    fn deal() -> LegRating {
        LegRating {
            payer: "acme".into(),
            sold: Some(tariff("EUR", "0.06", (60, 60), "")),
            bought: Some(tariff("USD", "0.03", (1, 1), "UK mobile")),
            exchange: Some("0.9".parse().expect("a decimal")),
            other_charges: Box::default(),
        }
    }

    #[test]
    fn sides_are_rated_separately_and_profit_is_in_the_sell_currency() {
        let bill = CdrPrices::of(Some(&deal()), 61_000);
        assert_eq!((bill.billed_seconds, bill.buy_billed_seconds), (120, Some(61)));
        let shown = |money: Option<Decimal>| money.map_or_else(String::new, |money| money.to_string());
        // €0.12 minus $0.0305, which is €0.02745.
        assert_eq!((shown(bill.sell_amount), shown(bill.buy_amount)), ("0.120000".into(), "0.030500".into()));
        assert_eq!(shown(bill.profit), "0.092550");
        assert_eq!(bill.destination.as_str(), "UK mobile", "where the payer's list has no name for it");
    }

    #[test]
    fn unpriced_call_has_no_profit() {
        let unsold = CdrPrices::of(Some(&LegRating { sold: None, ..deal() }), 61_000);
        assert_eq!((unsold.billed_seconds, unsold.sell_amount, unsold.profit), (61, None, None));
        assert_eq!(unsold.exchange_rate, None);
        let unknown = CdrPrices::of(Some(&LegRating { exchange: None, ..deal() }), 61_000);
        assert!(unknown.sell_amount.is_some() && unknown.buy_amount.is_some() && unknown.profit.is_none());
        let unbought = CdrPrices::of(Some(&LegRating { bought: None, exchange: None, ..deal() }), 61_000);
        assert!(unbought.sell_amount.is_some() && unbought.profit.is_none());
        assert_eq!(CdrPrices::of(None, 1), CdrPrices { billed_seconds: 1, ..CdrPrices::default() });
    }

    #[test]
    fn profit_without_a_carrier_is_the_sell_amount() {
        let bill = CdrPrices::of(Some(&LegRating { bought: None, exchange: Some(Decimal::ONE), ..deal() }), 61_000);
        assert_eq!((bill.profit, bill.profit.map(|profit| profit.scale())), (bill.sell_amount, Some(6)));
        assert_eq!((bill.sell_amount.is_some(), bill.buy_amount, bill.exchange_rate), (true, None, None));
    }

    /// The reference calculation uses integers: prices in units of 10^-4, and sums in units of 10^-10.
    #[test]
    fn a_month_of_calls_matches_integer_arithmetic() {
        let mut rng: u64 = 7;
        let mut below = |limit: u64| {
            rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (rng >> 33) % limit
        };
        let amount = |rate: i128, billed: u64| (rate * i128::from(billed) * 100 + 30) / 60;
        let (mut profits, mut by_hand) = (Decimal::ZERO, 0);
        for _ in 0..20_000 {
            let steps = [(60, 60), (30, 6), (1, 1), (60, 1)][below(4) as usize];
            let [sold, bought, exchange] =
                [below(9_000), below(9_000), 5_000 + below(10_000)].map(|units| units as i64);
            let price = |units: i64| Decimal::new(units, 4).to_string();
            let deal = LegRating {
                payer: "acme".into(),
                sold: Some(tariff("EUR", &price(sold), steps, "")),
                bought: Some(tariff("USD", &price(bought), (1, 1), "")),
                exchange: Some(Decimal::new(exchange, 4)),
                other_charges: Box::default(),
            };
            let seconds = 1 + below(3_600);
            let bill = CdrPrices::of(Some(&deal), seconds * 1000);
            let mut billed = u64::from(steps.0);
            while billed < seconds {
                billed += u64::from(steps.1);
            }
            let (sell, buy) = (amount(sold.into(), billed), amount(bought.into(), seconds));
            let micros = |money: Option<Decimal>| money.expect("a price").mantissa();
            assert_eq!((bill.billed_seconds, micros(bill.sell_amount), micros(bill.buy_amount)), (billed, sell, buy));
            let left = sell * 10_000 - buy * i128::from(exchange);
            let rounded = (left.abs() + 5_000) / 10_000 * left.signum();
            assert_eq!(micros(bill.profit), rounded);
            profits += bill.profit.expect("both have a price");
            by_hand += rounded;
        }
        assert_eq!(profits.mantissa(), by_hand);
    }

    #[test]
    fn leg_rating_survives_serialisation() {
        let bytes = postcard::to_allocvec(&deal()).expect("it is written");
        assert_eq!(postcard::from_bytes::<LegRating>(&bytes), Ok(deal()));
    }
}
