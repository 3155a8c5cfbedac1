//! Least-cost routing and margin checks: the cost and profit of a standard-length call on each trunk of a route, and
//! which trunks that excludes.

use crate::view::{BuyCostLookup, MinimumMargin, PlanIndex, View};
use crate::{CallOrigin, CallerId};
use primitives::clock::Wall;
use rating::{BilledAmount, RateLookupResult, TYPICAL_CALL_MS, Tariff, exchange};
use rust_decimal::Decimal;
use schema::{CallRatingClass, Currency, Name, Order, Prefix, Trunk};
use smallvec::SmallVec;
use std::sync::Arc;

/// A route's trunks, each with the cost and profit of a call on it.
pub(super) type TrunkQuotes<'t> = SmallVec<[(&'t Arc<Trunk>, TrunkQuote); 8]>;

/// The paying account and the number being rated.
#[derive(Clone, Copy)]
pub(super) struct PayerAndRatedNumber<'v> {
    /// The account whose sell deck applies, if any.
    pub(super) account: Option<&'v Name>,
    /// The sell deck, if it is not that of `account`.
    pub(super) deck: Option<&'v Name>,
    /// The number to rate; the LRN if it is ported.
    pub(super) number: Prefix,
    /// Whether it is a short number, valid only within its country.
    pub(super) is_short: bool,
    /// The digits that the buyer pays for and whether they are a short number, if they differ from `number`.
    pub(super) sold_as: Option<(Prefix, bool)>,
    pub(super) caller: CallerId,
    pub(super) at: Wall,
}

/// What a call needs from the rates besides its plan's order and margin.
#[derive(Clone, Copy, Default)]
pub(super) struct CostNeeds {
    /// A trunk has a commitment, which depends on costs.
    pub(super) has_commitment: bool,
    /// The customer is a carrier, so every trunk needs a rate.
    pub(super) is_from_carrier: bool,
    /// A trunk belongs to a carrier, and so needs a rate.
    pub(super) is_to_carrier: bool,
}

impl CostNeeds {
    pub(super) const fn any(self) -> bool {
        self.has_commitment || self.is_from_carrier || self.is_to_carrier
    }
}

/// The pricing context shared by all trunks of a route.
pub(super) struct PricingContext<'v> {
    view: &'v View,
    buyer: PayerAndRatedNumber<'v>,
    /// The call's class by the caller's network number.
    class: CallRatingClass<'v>,
    by_cost: bool,
    margin: Option<MinimumMargin>,
    needs: CostNeeds,
    /// The duration in milliseconds of a short call that must also earn the margin.
    short_ms: Option<u64>,
    /// The sell tariff, if the sell deck has one for the number.
    sell_tariff: Option<Tariff>,
    /// Whether this is an analysis of scattered prefixes, for which filling the cost cache is not worthwhile.
    is_study: bool,
    /// The sell price of a standard (three-minute) call.
    sold: SellPrice,
    /// The currency in which costs are compared: the sell currency, or else the first trunk's.
    currency: Option<Currency>,
    /// Cached exchange rates from other currencies.
    rates: SmallVec<[(Currency, Option<Decimal>); 4]>,
}

#[derive(Clone, Copy)]
enum SellPrice {
    /// The paying account has no sell deck.
    Freely,
    /// The sell deck has no rate for this number.
    Unpriced,
    At(BilledAmount, Currency),
}

/// The buyer's sell deck blocks the number with this prefix.
pub(super) struct BlockedPrefixError(pub(super) Prefix);

/// The cost and profit of a call on one trunk.
#[derive(Clone, Copy, Default)]
pub(super) struct TrunkQuote {
    /// The cost in the trunk's currency.
    pub(super) cost: Option<(Decimal, Currency)>,
    /// The cost in the comparison currency.
    pub(super) comparable: Option<Decimal>,
    /// The profit, in the sell currency.
    pub(super) profit: Option<(Decimal, Currency)>,
    pub(super) why_not: Option<ExclusionReason>,
    /// Why the cost is unknown or the call earns nothing. This alone does not exclude the trunk.
    pub(super) doubt: Option<ExclusionReason>,
}

/// Why a trunk is excluded or cannot be compared.
#[derive(Clone, Copy)]
pub(super) enum ExclusionReason {
    Closed(Prefix),
    /// The trunk's buy deck has no rate for the number.
    Unpriced,
    /// The trunk has no buy deck.
    NoList,
    NoExchange(Currency, Currency),
    /// The buyer's sell deck has no rate for the number.
    Unsold,
    /// The profit is below the required margin.
    Margin,
    /// The profit on a short call, in the sell currency, is below the required margin.
    ShortCall(Decimal),
}

impl<'v> PricingContext<'v> {
    /// Creates the pricing context for a call from the routing plan's order and margin.
    pub(super) fn of(
        view: &'v View,
        plan: &PlanIndex,
        order: Order,
        needs: CostNeeds,
        buyer: PayerAndRatedNumber<'v>,
    ) -> Result<Self, BlockedPrefixError> {
        let class = view.classify(buyer.caller.network(), buyer.number, buyer.at);
        Ok(Self {
            short_ms: plan.short_call_ms,
            ..Self::by(view, order == Order::Cost, plan.margin, needs, buyer, class)?
        })
    }

    /// Creates a pricing context for analysis, which computes every trunk's profit regardless of the plan's order.
    pub(super) fn study(
        view: &'v View,
        buyer: PayerAndRatedNumber<'v>,
        class: CallRatingClass<'v>,
    ) -> Result<Self, BlockedPrefixError> {
        Ok(Self { is_study: true, ..Self::by(view, true, None, CostNeeds::default(), buyer, class)? })
    }

    /// Creates the pricing context, looking up the sell price.
    fn by(
        view: &'v View,
        by_cost: bool,
        margin: Option<MinimumMargin>,
        needs: CostNeeds,
        buyer: PayerAndRatedNumber<'v>,
        class: CallRatingClass<'v>,
    ) -> Result<Self, BlockedPrefixError> {
        let mut deck = buyer.account.and_then(|account| view.tables().deck_chain(view.sell_deck(account, buyer.deck)?));
        // We earn the reseller's price. The customer's own deck can only block the call.
        if let Some(reseller) = buyer.account.and_then(|account| view.reseller_of(account)) {
            let digits = buyer.sold_as.unwrap_or((buyer.number, buyer.is_short));
            let quote = deck.map(|deck| view.quote(&deck, digits, buyer.caller.network(), buyer.at));
            if let Some(RateLookupResult::Closed(prefix)) = quote {
                return Err(BlockedPrefixError(prefix));
            }
            deck = reseller.sell_deck.as_ref().and_then(|name| view.tables().deck_chain(name));
        }
        let mut trade = Self {
            view,
            buyer,
            class,
            by_cost,
            margin,
            needs,
            short_ms: None,
            sell_tariff: None,
            is_study: false,
            sold: SellPrice::Freely,
            currency: None,
            rates: SmallVec::new(),
        };
        let Some(deck) = deck.filter(|deck| trade.affects_routing(deck.is_empty(), deck.has_closed())) else {
            return Ok(trade);
        };
        let (number, is_short) = buyer.sold_as.unwrap_or((buyer.number, buyer.is_short));
        let quote = match buyer.sold_as {
            Some(sold_as) => view.quote(&deck, sold_as, buyer.caller.network(), buyer.at),
            None => RateLookupResult::of_call(&deck, number, is_short, buyer.at, &trade.class),
        };
        trade.sell_tariff = quote.tariff();
        trade.sold = match quote {
            RateLookupResult::Closed(prefix) => return Err(BlockedPrefixError(prefix)),
            // Rate decks do not list emergency numbers.
            RateLookupResult::Unknown if is_short => SellPrice::Freely,
            RateLookupResult::Unknown => SellPrice::Unpriced,
            RateLookupResult::Price(tariff) => SellPrice::At(tariff.charge(TYPICAL_CALL_MS), tariff.currency),
        };
        trade.currency = Some(deck.head().currency);
        Ok(trade)
    }

    /// The sell price of a standard (three-minute) call.
    pub(super) const fn sold(&self) -> Option<(Decimal, Currency)> {
        match self.sold {
            SellPrice::At(charge, currency) => Some((charge.amount, currency)),
            SellPrice::Unpriced | SellPrice::Freely => None,
        }
    }

    /// Whether the call depends on costs.
    pub(super) const fn is_asked(&self) -> bool {
        self.by_cost || self.margin.is_some() || self.needs.any()
    }

    /// Whether a deck affects routing. An empty deck is treated as not yet imported.
    fn affects_routing(&self, is_empty: bool, has_closed: bool) -> bool {
        !is_empty && (self.is_asked() || has_closed)
    }

    /// Computes the cost and profit on each trunk.
    pub(super) fn offers<'t>(&mut self, trunks: &[&'t Arc<Trunk>]) -> TrunkQuotes<'t> {
        let (view, PayerAndRatedNumber { number, is_short, caller, at, .. }) = (self.view, self.buyer);
        let market = view.market();
        // The cost cache does not handle short numbers.
        let costs = if is_short || self.is_study { SmallVec::new() } else { market.costs(number, at, &self.class) };
        let offer = |trunk: &&'t Arc<Trunk>| {
            let name = trunk.egress.as_ref().and_then(|egress| egress.buy_deck.as_deref());
            let list = name
                .and_then(|name| market.list(name))
                .filter(|(_, deck)| self.affects_routing(deck.is_empty, deck.has_closed));
            let Some((name, (place, deck))) = name.zip(list) else {
                return (*trunk, self.unknown(ExclusionReason::NoList));
            };
            // The cached costs are those of the network number, which a few trunks do not receive.
            let other =
                deck.is_qualified.then(|| view.caller_at(caller, trunk)).filter(|sent| *sent != caller.network());
            let quote = |class: &CallRatingClass<'_>| match (view.tables().deck_chain(name), other) {
                (Some(chain), Some(sent)) => view.quote(&chain, (number, is_short), sent, at),
                (Some(chain), None) => RateLookupResult::of_call(&chain, number, is_short, at, class),
                (None, _) => RateLookupResult::Unknown,
            };
            let cost = costs.get(place).copied().flatten().filter(|_| other.is_none());
            let cost = cost.unwrap_or_else(|| quote(&self.class).into());
            let mut offer = self.offer(cost, deck.currency);
            if cost == BuyCostLookup::Unknown && self.requires_rate(trunk) {
                offer.why_not = offer.why_not.or(Some(ExclusionReason::Unpriced));
            }
            if self.short_ms.is_some() && offer.why_not.is_none() {
                let bought = quote(&self.class);
                offer.why_not = self.check_short_call(bought);
            }
            (*trunk, offer)
        };
        trunks.iter().map(offer).collect()
    }

    /// Carriers charge their highest rate for a destination that their deck lacks. No deck lists short numbers.
    fn requires_rate(&self, trunk: &Trunk) -> bool {
        let is_to_carrier = self.needs.is_to_carrier && self.view.is_carrier(CallOrigin::Trunk(trunk));
        !self.buyer.is_short && (self.needs.is_from_carrier || is_to_carrier)
    }

    /// Checks the margin of a short call, on which the first increments and connection fees weigh the most.
    fn check_short_call(&mut self, bought: RateLookupResult) -> Option<ExclusionReason> {
        let (duration_ms, margin, sold, bought) = (self.short_ms?, self.margin?, self.sell_tariff?, bought.tariff()?);
        let cost = bought.charge(duration_ms).amount.saturating_mul(self.rate(bought.currency, sold.currency)?);
        let price = sold.charge(duration_ms).amount;
        let profit = price.saturating_sub(cost);
        (!margin.allows(price, profit, duration_ms)).then_some(ExclusionReason::ShortCall(profit))
    }

    fn offer(&mut self, cost: BuyCostLookup, currency: Currency) -> TrunkQuote {
        match cost {
            BuyCostLookup::Closed(prefix) => {
                TrunkQuote { why_not: Some(ExclusionReason::Closed(prefix)), ..TrunkQuote::default() }
            }
            BuyCostLookup::Unknown => self.unknown(ExclusionReason::Unpriced),
            BuyCostLookup::Amount(amount) if self.is_asked() => self.weigh(amount, currency),
            BuyCostLookup::Amount(_) => TrunkQuote::default(),
        }
    }

    /// The result for a trunk with unknown cost. If the plan has a margin, the trunk is excluded when it has a buy deck
    /// without a rate for the number.
    fn unknown(&self, doubt: ExclusionReason) -> TrunkQuote {
        if !self.is_asked() {
            return TrunkQuote::default();
        }
        let why_not = match self.sold {
            SellPrice::Unpriced => Some(ExclusionReason::Unsold),
            SellPrice::At(..) if matches!(doubt, ExclusionReason::Unpriced) && !self.buyer.is_short => Some(doubt),
            SellPrice::At(..) | SellPrice::Freely => None,
        };
        TrunkQuote { why_not: why_not.filter(|_| self.margin.is_some()), doubt: Some(doubt), ..TrunkQuote::default() }
    }

    fn weigh(&mut self, amount: Decimal, currency: Currency) -> TrunkQuote {
        let to = *self.currency.get_or_insert(currency);
        let offer = TrunkQuote { cost: Some((amount, currency)), ..TrunkQuote::default() };
        let comparable = match currency == to {
            true => Some(amount),
            false => self.rate(currency, to).and_then(|rate| amount.checked_mul(rate)),
        };
        let Some(comparable) = comparable else {
            return TrunkQuote { cost: offer.cost, ..self.unknown(ExclusionReason::NoExchange(currency, to)) };
        };
        let (sold, currency) = match self.sold {
            SellPrice::At(charge, currency) => (charge.amount, currency),
            SellPrice::Unpriced if self.margin.is_some() => {
                return TrunkQuote { why_not: Some(ExclusionReason::Unsold), ..offer };
            }
            SellPrice::Unpriced => {
                return TrunkQuote { comparable: Some(comparable), doubt: Some(ExclusionReason::Unsold), ..offer };
            }
            SellPrice::Freely => return TrunkQuote { comparable: Some(comparable), ..offer },
        };
        let profit = sold.saturating_sub(comparable);
        let is_enough = self.margin.is_none_or(|margin| margin.allows(sold, profit, TYPICAL_CALL_MS));
        let why_not = (!is_enough).then_some(ExclusionReason::Margin);
        TrunkQuote { comparable: Some(comparable), profit: Some((profit, currency)), why_not, ..offer }
    }

    fn rate(&mut self, from: Currency, to: Currency) -> Option<Decimal> {
        if let Some((_, rate)) = self.rates.iter().find(|(known, _)| *known == from) {
            return *rate;
        }
        let rate = exchange::rate(self.view.tables(), from, to, self.buyer.at);
        self.rates.push((from, rate));
        rate
    }

    /// Returns the trunk indices in the order to try: cheapest first, ties in their existing order, unknown costs last.
    /// The flag is `false` if the plan uses LCR but no cost is known.
    ///
    /// With a margin, trunks of unknown cost are excluded if any cost is known; otherwise they would get exactly the
    /// calls that lose money on all others. If no cost is known, none is excluded, so that calls still work when a
    /// margin is configured before the decks are imported.
    pub(super) fn arrange<T>(&self, offers: &mut [(T, TrunkQuote)]) -> (SmallVec<[usize; 64]>, bool) {
        let is_known = offers.iter().any(|(_, offer)| offer.comparable.is_some());
        if is_known && self.margin.is_some() && matches!(self.sold, SellPrice::At(..)) && !self.buyer.is_short {
            offers.iter_mut().for_each(|(_, offer)| offer.why_not = offer.why_not.or(offer.doubt));
        }
        let is_meant = is_known || !self.by_cost || offers.iter().any(|(_, offer)| offer.why_not.is_some());
        if !self.by_cost {
            return ((0..offers.len()).collect(), is_meant);
        }
        // Sort keys rather than offers, which are large.
        let key = |(place, (_, offer)): (usize, &(T, TrunkQuote))| {
            (offer.comparable.map_or(i128::MAX, smallest_units), place)
        };
        let mut keys: SmallVec<[(i128, usize); 64]> = offers.iter().enumerate().map(key).collect();
        keys.sort_unstable();
        (keys.into_iter().map(|(_, place)| place).collect(), is_meant)
    }

    /// Describes why a trunk is excluded or cannot be compared, for route explanations.
    pub(super) fn words(&self, why: ExclusionReason) -> String {
        let buyer = self.buyer.account.map_or("nobody", |account| &**account);
        match why {
            ExclusionReason::Closed(prefix) => format!("its rate deck blocks {prefix}"),
            ExclusionReason::Unpriced => "its rate deck has no rate for this number".to_owned(),
            ExclusionReason::NoList => "it has no `buy_deck` with rates, so its cost is unknown".to_owned(),
            ExclusionReason::NoExchange(from, to) => format!("there is no [[exchange]] rate from {from} to {to}"),
            ExclusionReason::Unsold => {
                format!("the rate deck of {buyer} has no rate for this number, so the call earns nothing")
            }
            ExclusionReason::Margin => match self.margin {
                Some(MinimumMargin::Percent(least)) => format!("it earns less than {least}% of the price"),
                Some(MinimumMargin::Amount(least)) => format!("it earns less than {least} per minute"),
                None => "it earns too little".to_owned(),
            },
            ExclusionReason::ShortCall(profit) => {
                let (seconds, profit) = (self.short_ms.unwrap_or_default() / 1000, profit.round_dp(6).normalize());
                format!("a call of {seconds} s would earn {profit}, which is below the margin")
            }
        }
    }
}

/// Converts an amount to an integer at the maximum scale. Integers compare much faster than decimals of different
/// scales.
fn smallest_units(amount: Decimal) -> i128 {
    const POWERS_OF_TEN: [i128; Decimal::MAX_SCALE as usize + 1] = {
        let (mut tens, mut place) = ([1; Decimal::MAX_SCALE as usize + 1], 1);
        while place < tens.len() {
            tens[place] = tens[place - 1] * 10;
            place += 1;
        }
        tens
    };
    let missing = Decimal::MAX_SCALE.saturating_sub(amount.scale()) as usize;
    amount.mantissa().saturating_mul(POWERS_OF_TEN[missing])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_in_the_same_order_as_their_smallest_units() {
        let amounts = ["-1", "-0.000001", "0", "0.0599999999", "0.06", "0.060000", "1", "17000000000"];
        let amounts = amounts.map(|amount| amount.parse::<Decimal>().expect("a decimal"));
        for (one, other) in amounts.iter().flat_map(|one| amounts.iter().map(move |other| (*one, *other))) {
            assert_eq!(smallest_units(one).cmp(&smallest_units(other)), one.cmp(&other), "{one} {other}");
        }
    }
}
