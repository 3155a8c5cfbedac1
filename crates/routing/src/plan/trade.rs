//! Routing by money: what a call of the usual length costs by each trunk of a route, what it earns, and which trunk may not take it for that.

use crate::view::{Cost, Margin, PlanIndex, View};
use clock::Wall;
use model::tables::DeckRows;
use model::{Currency, Name, Order, Prefix, Trunk};
use rating::{Charge, Quote, USUAL_MS, exchange};
use rust_decimal::Decimal;
use smallvec::SmallVec;
use std::sync::Arc;

/// Trunks with their offers.
pub(super) type Offers<'t> = SmallVec<[(&'t Arc<Trunk>, Offer); 8]>;

/// Who pays for a call, and for which number.
#[derive(Clone, Copy)]
pub(super) struct Buyer<'v> {
    /// Whose price list holds; absent if nobody's does.
    pub(super) account: Option<&'v Name>,
    /// The routing number of a ported one.
    pub(super) number: Prefix,
    /// Only its country knows it.
    pub(super) is_short: bool,
    /// The digits that the buyer pays for and whether they are a short number, if they differ from `number`.
    pub(super) sold_as: Option<(Prefix, bool)>,
    pub(super) at: Wall,
}

/// The prices that hold for all trunks of a route.
pub(super) struct Trade<'v> {
    view: &'v View,
    buyer: Buyer<'v>,
    by_cost: bool,
    margin: Option<Margin>,
    /// Whether single codes are looked at, here and there: for one call to each no costs are put side by side.
    is_study: bool,
    /// What the buyer pays for the usual call.
    sold: Sold,
    /// In which costs are compared: that in which the call is sold, else the first that a trunk has.
    currency: Option<Currency>,
    /// Of other currencies, once they were asked for.
    rates: SmallVec<[(Currency, Option<Decimal>); 4]>,
}

#[derive(Clone, Copy)]
enum Sold {
    /// The buyer has no price list.
    Freely,
    /// It has one, without this number.
    Unpriced,
    At(Charge, Currency),
}

/// The price list of a buyer says that a number is not sold.
pub(super) struct NotSold(pub(super) Prefix);

/// What a trunk would cost and earn.
#[derive(Clone, Copy, Default)]
pub(super) struct Offer {
    /// As the trunk charges it.
    pub(super) cost: Option<(Decimal, Currency)>,
    /// To be compared with others.
    comparable: Option<Decimal>,
    /// In the currency that the call is sold in.
    pub(super) profit: Option<(Decimal, Currency)>,
    pub(super) why_not: Option<WhyNot>,
    /// Why nobody knows what it costs, or that it earns nothing. By itself that is no reason against it.
    pub(super) doubt: Option<WhyNot>,
}

/// Why a trunk may not take a call, or cannot be weighed.
#[derive(Clone, Copy)]
pub(super) enum WhyNot {
    Closed(Prefix),
    /// Its price list does not have the number.
    Unpriced,
    /// It has no price list.
    NoList,
    NoExchange(Currency, Currency),
    /// The buyer's price list does not have the number.
    Unsold,
    /// It earns less than it has to.
    Margin,
}

impl<'v> Trade<'v> {
    /// As a plan has it.
    pub(super) fn of(view: &'v View, plan: &PlanIndex, buyer: Buyer<'v>) -> Result<Self, NotSold> {
        Self::by(view, plan.order == Order::Cost, plan.margin, buyer)
    }

    /// For whoever wants to know what each trunk earns, whatever a plan goes by.
    pub(super) fn study(view: &'v View, buyer: Buyer<'v>) -> Result<Self, NotSold> {
        Ok(Self { is_study: true, ..Self::by(view, true, None, buyer)? })
    }

    /// Looks what the buyer pays.
    fn by(view: &'v View, by_cost: bool, margin: Option<Margin>, buyer: Buyer<'v>) -> Result<Self, NotSold> {
        let deck = buyer.account.and_then(|account| view.deck(view.account(account)?.sell_deck.as_deref()?));
        let mut trade = Self {
            view,
            buyer,
            by_cost,
            margin,
            is_study: false,
            sold: Sold::Freely,
            currency: None,
            rates: SmallVec::new(),
        };
        let Some(deck) = deck.filter(|deck| trade.has_say(deck)) else { return Ok(trade) };
        let (number, is_short) = buyer.sold_as.unwrap_or((buyer.number, buyer.is_short));
        trade.sold = match Quote::of(deck, number, is_short, buyer.at) {
            Quote::Closed(prefix) => return Err(NotSold(prefix)),
            // Price lists have no emergency numbers.
            Quote::Unknown if is_short => Sold::Freely,
            Quote::Unknown => Sold::Unpriced,
            Quote::Price(tariff) => Sold::At(tariff.charge(USUAL_MS), tariff.currency),
        };
        trade.currency = Some(deck.head.currency);
        Ok(trade)
    }

    /// What the buyer pays for the usual call.
    pub(super) const fn sold(&self) -> Option<(Decimal, Currency)> {
        match self.sold {
            Sold::At(charge, currency) => Some((charge.amount, currency)),
            Sold::Unpriced | Sold::Freely => None,
        }
    }

    /// Whether the plan goes by money.
    pub(super) const fn is_asked(&self) -> bool {
        self.by_cost || self.margin.is_some()
    }

    /// Whether a price list decides anything. One without any price is still to be filled.
    fn has_say(&self, deck: &DeckRows) -> bool {
        !deck.is_empty() && (self.is_asked() || deck.has_closed())
    }

    /// What trunks offer, each with its own.
    pub(super) fn offers<'t>(&mut self, trunks: &[&'t Arc<Trunk>]) -> Offers<'t> {
        let (view, Buyer { number, is_short, at, .. }) = (self.view, self.buyer);
        let market = view.market();
        // The shelves know nothing of short numbers.
        let costs = if is_short || self.is_study { SmallVec::new() } else { market.costs(number, at) };
        let offer = |trunk: &&'t Arc<Trunk>| {
            let list = trunk.egress.as_ref().and_then(|egress| market.list(egress.buy_deck.as_deref()?));
            let Some((place, deck)) = list.filter(|(_, deck)| self.has_say(deck)) else {
                return (*trunk, self.unknown(WhyNot::NoList));
            };
            let cost = costs.get(place).copied().flatten();
            let cost = cost.unwrap_or_else(|| Quote::of(deck, number, is_short, at).into());
            (*trunk, self.offer(cost, deck.head.currency))
        };
        trunks.iter().map(offer).collect()
    }

    fn offer(&mut self, cost: Cost, currency: Currency) -> Offer {
        match cost {
            Cost::Closed(prefix) => Offer { why_not: Some(WhyNot::Closed(prefix)), ..Offer::default() },
            Cost::Unknown => self.unknown(WhyNot::Unpriced),
            Cost::Amount(amount) if self.is_asked() => self.weigh(amount, currency),
            Cost::Amount(_) => Offer::default(),
        }
    }

    /// Of a trunk that may cost anything. A margin leaves it out where somebody has said that there is no price.
    fn unknown(&self, doubt: WhyNot) -> Offer {
        if !self.is_asked() {
            return Offer::default();
        }
        let why_not = match self.sold {
            Sold::Unpriced => Some(WhyNot::Unsold),
            Sold::At(..) if matches!(doubt, WhyNot::Unpriced) && !self.buyer.is_short => Some(doubt),
            Sold::At(..) | Sold::Freely => None,
        };
        Offer { why_not: why_not.filter(|_| self.margin.is_some()), doubt: Some(doubt), ..Offer::default() }
    }

    fn weigh(&mut self, amount: Decimal, currency: Currency) -> Offer {
        let to = *self.currency.get_or_insert(currency);
        let offer = Offer { cost: Some((amount, currency)), ..Offer::default() };
        let comparable = match currency == to {
            true => Some(amount),
            false => self.rate(currency, to).and_then(|rate| amount.checked_mul(rate)),
        };
        let Some(comparable) = comparable else {
            return Offer { cost: offer.cost, ..self.unknown(WhyNot::NoExchange(currency, to)) };
        };
        let (sold, currency) = match self.sold {
            Sold::At(charge, currency) => (charge.amount, currency),
            Sold::Unpriced if self.margin.is_some() => return Offer { why_not: Some(WhyNot::Unsold), ..offer },
            Sold::Unpriced => return Offer { comparable: Some(comparable), doubt: Some(WhyNot::Unsold), ..offer },
            Sold::Freely => return Offer { comparable: Some(comparable), ..offer },
        };
        let profit = sold.saturating_sub(comparable);
        let is_enough = self.margin.is_none_or(|margin| margin.allows(sold, profit));
        let why_not = (!is_enough).then_some(WhyNot::Margin);
        Offer { comparable: Some(comparable), profit: Some((profit, currency)), why_not, ..offer }
    }

    fn rate(&mut self, from: Currency, to: Currency) -> Option<Decimal> {
        if let Some((_, rate)) = self.rates.iter().find(|(known, _)| *known == from) {
            return *rate;
        }
        let rate = exchange::rate(self.view.tables(), from, to, self.buyer.at);
        self.rates.push((from, rate));
        rate
    }

    /// The places of the trunks in the order of trying, the cheapest first; those that cost the same stay as they are, and those of which nobody
    /// knows it come last. And `false` where the plan goes by cost and nobody knows any.
    ///
    /// With a margin, what is unknown is left out beside what is known: else just the calls that lose money by all others would go there.
    /// Where nothing is known of any trunk, nothing is left out: whoever has written a margin before his price lists wants calls to go on.
    pub(super) fn arrange<T>(&self, offers: &mut [(T, Offer)]) -> (SmallVec<[usize; 64]>, bool) {
        let is_known = offers.iter().any(|(_, offer)| offer.comparable.is_some());
        if is_known && self.margin.is_some() && matches!(self.sold, Sold::At(..)) && !self.buyer.is_short {
            offers.iter_mut().for_each(|(_, offer)| offer.why_not = offer.why_not.or(offer.doubt));
        }
        let is_meant = is_known || !self.by_cost || offers.iter().any(|(_, offer)| offer.why_not.is_some());
        if !self.by_cost {
            return ((0..offers.len()).collect(), is_meant);
        }
        // An offer is large: its key is moved about, not it.
        let key =
            |(place, (_, offer)): (usize, &(T, Offer))| (offer.comparable.map_or(i128::MAX, smallest_units), place);
        let mut keys: SmallVec<[(i128, usize); 64]> = offers.iter().enumerate().map(key).collect();
        keys.sort_unstable();
        (keys.into_iter().map(|(_, place)| place).collect(), is_meant)
    }

    /// In words, for whoever asks why.
    pub(super) fn words(&self, why: WhyNot) -> String {
        let buyer = self.buyer.account.map_or("nobody", |account| &**account);
        match why {
            WhyNot::Closed(prefix) => format!("its rate deck blocks {prefix}"),
            WhyNot::Unpriced => "its rate deck has no rate for this number".to_owned(),
            WhyNot::NoList => "it has no `buy_deck` with rates, so its cost is unknown".to_owned(),
            WhyNot::NoExchange(from, to) => format!("there is no [[exchange]] rate from {from} to {to}"),
            WhyNot::Unsold => {
                format!("the rate deck of {buyer} has no rate for this number, so the call earns nothing")
            }
            WhyNot::Margin => match self.margin {
                Some(Margin::Percent(least)) => format!("it earns less than {least}% of the price"),
                Some(Margin::Amount(least)) => format!("it earns less than {least} per minute"),
                None => "it earns too little".to_owned(),
            },
        }
    }
}

/// An amount in units of the last place that a decimal has: numbers are compared at once, and decimals digit by digit where they have other scales.
fn smallest_units(amount: Decimal) -> i128 {
    const TENS: [i128; Decimal::MAX_SCALE as usize + 1] = {
        let (mut tens, mut place) = ([1; Decimal::MAX_SCALE as usize + 1], 1);
        while place < tens.len() {
            tens[place] = tens[place - 1] * 10;
            place += 1;
        }
        tens
    };
    let missing = Decimal::MAX_SCALE.saturating_sub(amount.scale()) as usize;
    amount.mantissa().saturating_mul(TENS[missing])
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
