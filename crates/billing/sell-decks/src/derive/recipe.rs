//! The settings of a derivation, their validation, and the markup.

use crate::Error;
use crate::terms::PriceTerms;
use primitives::clock::{DAY_MS, Wall};
use rust_decimal::{Decimal, RoundingStrategy};
use schema::tables::DeckChain;
use schema::{Currency, Deck, Name, ShortCalls, Tables, Trunk};

/// The most vendors of one derivation.
const MAX_DERIVATION_VENDORS: usize = 100;

/// How sell prices follow from vendors' prices.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DerivationSettings {
    /// The vendors' decks. Among equally cheap ones, the first counts as the cheapest.
    pub vendors: Vec<Name>,
    /// Which vendor sets the price: 1 is the cheapest for a three-minute call.
    pub nth: usize,
    /// The markup on rates and fees, in percent.
    pub markup: Decimal,
    /// Added to each rate per minute after the markup, in the sell deck's currency.
    pub add: Decimal,
    /// Amounts are rounded up to this many decimals.
    pub decimals: u32,
    /// The initial and subsequent increment in seconds; `None` for the chosen vendor's.
    pub increment: Option<(u32, u32)>,
    /// The least number of days until an increase or closure takes effect.
    pub notice_days: u32,
    /// The deck's rates that had ended by this time are deleted.
    pub kept_since: Wall,
}

/// The exchange rate from a deck's currency.
pub(crate) fn exchange(tables: &Tables, deck: &Deck, to: Currency, at: Wall) -> Result<Decimal, Error> {
    let missing = || Error::NoExchange { deck: deck.name.clone(), from: deck.currency, to };
    rating::exchange::rate(tables, deck.currency, to, at).ok_or_else(missing)
}

impl DerivationSettings {
    /// The earliest time for a new increase: midnight UTC after the notice period, or `now` if there is none.
    #[must_use]
    pub fn notice_end(&self, now: Wall) -> Wall {
        match u64::from(self.notice_days) {
            0 => now,
            days => Wall((now.0.div_ceil(DAY_MS) + days) * DAY_MS),
        }
    }

    /// The sell price for a vendor's price.
    pub(super) fn sell(&self, cost: &PriceTerms, exchange: Decimal) -> PriceTerms {
        let factor = exchange.saturating_mul(Decimal::ONE + self.markup / Decimal::ONE_HUNDRED);
        // Divides last, so that rounding up sees an exact amount.
        let sell = |cost: Decimal, divisor: u32, add: Decimal| {
            let marked_up = cost.saturating_mul(factor);
            let exact = if divisor == 1 { marked_up } else { marked_up / Decimal::from(divisor) }.saturating_add(add);
            let mut price = exact.round_dp_with_strategy(self.decimals, RoundingStrategy::ToPositiveInfinity);
            price.rescale(if price.is_zero() { 0 } else { self.decimals });
            price
        };
        let (initial, next) = self.increment.unwrap_or((cost.initial, cost.next));
        let (rate, mut connect_fee) = (sell(cost.rate, 1, self.add), sell(cost.connect_fee, 1, Decimal::ZERO));
        let first_rate = match cost.first_rate {
            Some(first) if initial == cost.initial => Some(sell(first, 1, self.add)),
            Some(_) if initial > 0 => Some(sell(cost.time_sixtieths(initial), initial, self.add)),
            Some(first) => {
                // Without an initial increment, only the fee can recover the vendor's premium for it.
                let premium = first.saturating_sub(cost.rate).max(Decimal::ZERO).saturating_mul(cost.initial.into());
                connect_fee =
                    sell(cost.connect_fee.saturating_mul(60.into()).saturating_add(premium), 60, Decimal::ZERO);
                None
            }
            None => None,
        };
        let short_calls = ShortCalls { fee: sell(cost.short_calls.fee, 1, Decimal::ZERO), ..cost.short_calls };
        PriceTerms {
            rate,
            first_rate: first_rate.filter(|first| *first != rate),
            connect_fee,
            initial,
            next,
            short_calls,
        }
    }

    pub(super) fn check(
        &self,
        tables: &Tables,
        deck: &DeckChain<'_>,
        vendors: &[DeckChain<'_>],
        now: Wall,
    ) -> Result<(), Error> {
        self.check_ranges()?;
        let Deck { name, base, currency, .. } = deck.head();
        let wrong = |field, what, hint| Err(Error::Setting { field, what, hint });
        if let Some(base) = base {
            let what = format!("deck `{name}` holds exceptions over the base deck `{base}`");
            return wrong("name", what, "derive the base deck instead, or remove `base`");
        }
        let buys = |trunk: &Trunk| {
            let inbound = trunk.ingress.as_ref().and_then(|ingress| ingress.buy_deck.as_ref());
            [inbound, trunk.egress.as_ref().and_then(|egress| egress.buy_deck.as_ref())].contains(&Some(name))
        };
        if let Some(trunk) = tables.trunks().values().find(|trunk| buys(trunk)) {
            let what = format!("deck `{name}` is the `buy_deck` of trunk `{}`", trunk.name);
            return wrong("name", what, "name the sell deck first, and the vendors' decks with --vendors");
        }
        for (index, vendor) in vendors.iter().enumerate() {
            let own = &vendor.head().name;
            if self.vendors[..index].contains(own) {
                return wrong("vendors", format!("deck `{own}` is listed twice"), "list each deck once");
            }
            if vendor.decks().iter().any(|deck| deck.head.name == *name) {
                let what = format!("deck `{name}` cannot be derived from its own rates in `{own}`");
                return wrong("vendors", what, "list only the vendors' decks");
            }
            // Otherwise a forgotten import would close destinations.
            if !vendor.decks().iter().flat_map(|deck| deck.prices()).any(|rate| rate.to.is_none_or(|to| to > now)) {
                let what = format!("deck `{own}` has no current or future rates");
                return wrong("vendors", what, "import its rate sheet, or leave it out");
            }
            exchange(tables, vendor.head(), *currency, now)?;
        }
        Ok(())
    }

    fn check_ranges(&self) -> Result<(), Error> {
        let is_up_to = |value: Decimal, most: u32| (Decimal::ZERO..=most.into()).contains(&value);
        let is_increment = |(initial, next): (u32, u32)| initial <= 86_400 && (1..=86_400).contains(&next);
        let rules = [
            ("vendors", (1..=MAX_DERIVATION_VENDORS).contains(&self.vendors.len()), "name 1 to 100 decks"),
            ("nth", (1..=self.vendors.len()).contains(&self.nth), "choose from 1 to the number of vendors"),
            ("markup", is_up_to(self.markup, 10_000), "choose from 0% to 10000%"),
            ("add", is_up_to(self.add, 1_000_000), "choose from 0 to 1000000"),
            ("decimals", self.decimals <= 8, "choose from 0 to 8"),
            ("increment", self.increment.is_none_or(is_increment), "use 1 to 86400 seconds, such as 60/1"),
            ("notice_days", self.notice_days <= 366, "choose from 0 to 366"),
        ];
        match rules.into_iter().find(|(_, holds, _)| !holds) {
            Some((field, _, hint)) => Err(Error::Setting { field, what: format!("`{field}` is out of range"), hint }),
            None => Ok(()),
        }
    }
}
