//! Compares vendors' prices by destination.

use crate::Error;
use crate::class::{ZoneIndex, bands_at, is_north_american, ranked};
use crate::derive::exchange;
use crate::terms::PriceTerms;
use crate::walk::{PrefixAncestorStack, PrefixWalk, chain};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::qualifier::ZoneOrBandName;
use schema::tables::DeckChain;
use schema::{CallRatingClass, Currency, DestinationName, Jurisdiction, Name, Prefix, Tables};
use std::collections::BTreeMap;

/// The most decks in a comparison.
const MAX_COMPARED_DECKS: usize = 100;
/// The most rows in a comparison: destinations times decks.
const MAX_COMPARISON_ROWS: usize = 1_000_000;

/// Which decks to compare, and for which calls.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ComparisonRequest {
    /// The vendors' decks.
    pub decks: Vec<Name>,
    /// Only numbers that start with this prefix.
    pub prefix: Prefix,
    /// Whether each prefix is a destination of its own, even if others have the same name.
    pub by_prefix: bool,
    /// The currency of the result.
    pub currency: Currency,
    /// The start of the calls, which also selects the time band.
    pub at: Wall,
    /// The leading digits of the caller; `None` for a caller in no zone.
    pub caller: Option<Prefix>,
    /// The jurisdiction of calls to North America.
    pub jurisdiction: Jurisdiction,
}

/// The prefixes with one name, and what each deck offers for them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ComparedDestination {
    /// The name in the first deck that has one for the prefix, or else that of a shorter prefix.
    pub name: DestinationName,
    /// The first prefix.
    pub prefix: Prefix,
    /// The number of prefixes.
    pub prefixes: u64,
    /// One per deck, starting with the one that is the cheapest most often.
    pub offers: Vec<DestinationOffer>,
}

/// What one deck offers for a destination.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DestinationOffer {
    /// The deck's index in [`ComparisonRequest::decks`].
    pub deck: usize,
    /// The number of prefixes for which it has a price.
    pub offered: u64,
    /// The number of prefixes for which no deck is cheaper.
    pub cheapest: u64,
    /// Its prices, if it has any.
    pub prices: Option<PriceRange>,
}

/// The range of a deck's prices for a destination.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PriceRange {
    /// The lowest rate per minute.
    pub min_rate: Decimal,
    /// The highest rate per minute.
    pub max_rate: Decimal,
    /// The highest price of a three-minute call.
    pub max_cost: Decimal,
}

impl DestinationOffer {
    fn add(&mut self, terms: &PriceTerms, exchange: Decimal, is_cheapest: bool) {
        let shown = |amount: Decimal| amount.round_dp(rating::AMOUNT_DECIMALS).normalize();
        let (rate, cost) = (shown(terms.rate.saturating_mul(exchange)), shown(terms.usual_cost(exchange)));
        let range = self.prices.get_or_insert(PriceRange { min_rate: rate, max_rate: rate, max_cost: cost });
        (range.min_rate, range.max_rate) = (range.min_rate.min(rate), range.max_rate.max(rate));
        range.max_cost = range.max_cost.max(cost);
        self.offered += 1;
        self.cheapest += u64::from(is_cheapest);
    }
}

/// The destinations that any of the decks offers, ordered by their first prefix.
///
/// # Errors
/// Fails if a deck or an exchange rate is missing, or the result would be too large.
pub fn compare(
    tables: &Tables,
    comparison: &ComparisonRequest,
    pause: fn(),
) -> Result<Vec<ComparedDestination>, Error> {
    let ComparisonRequest { ref decks, by_prefix, currency, at, caller, jurisdiction, .. } = *comparison;
    let too_many = |field, what: &str, hint| Err(Error::Setting { field, what: what.to_owned(), hint });
    if decks.len() > MAX_COMPARED_DECKS {
        return too_many("decks", "there are more than 100 decks to compare", "name fewer decks");
    }
    let chains = decks.iter().map(|name| chain(tables, name)).collect::<Result<Vec<_>, _>>()?;
    let rates =
        chains.iter().map(|chain| exchange(tables, chain.head(), currency, at)).collect::<Result<Vec<_>, _>>()?;
    let zones = caller.map(|caller| ZoneIndex::new(tables.zones().values().map(|zone| &**zone)).zones_of(caller));
    let origins: Vec<ZoneOrBandName> = zones.into_iter().flatten().map(ZoneOrBandName::of).collect();
    let bands = bands_at(&ranked(tables.bands().values().map(|band| &**band)), at)
        .into_iter()
        .map(ZoneOrBandName::of)
        .collect();
    let mut class = CallRatingClass { origins: &origins, jurisdiction: None, bands };

    let (mut destinations, mut by_name) = (Vec::<ComparedDestination>::new(), BTreeMap::new());
    for (prefix, name) in prefixes(&chains, comparison, pause) {
        pause();
        class.jurisdiction = is_north_american(prefix).then_some(jurisdiction);
        let quote = |(deck, chain): (usize, &DeckChain<'_>)| {
            PriceTerms::offered(chain.price(prefix, at, &class)).map(|terms| (deck, terms, terms.rank(rates[deck])))
        };
        let quotes: Vec<_> = chains.iter().enumerate().filter_map(quote).collect();
        let Some(lowest) = quotes.iter().map(|(_, _, rank)| *rank).min() else { continue };
        let next = destinations.len();
        let index = if by_prefix || name.is_empty() { next } else { *by_name.entry(name.as_str()).or_insert(next) };
        if index == next {
            if (next + 1) * decks.len() > MAX_COMPARISON_ROWS {
                return too_many("prefix", "the comparison has more than 1,000,000 rows", "limit it to a prefix");
            }
            let offers =
                (0..decks.len()).map(|deck| DestinationOffer { deck, ..DestinationOffer::default() }).collect();
            destinations.push(ComparedDestination { name, prefix, prefixes: 0, offers });
        }
        destinations[index].prefixes += 1;
        for (deck, terms, rank) in quotes {
            destinations[index].offers[deck].add(&terms, rates[deck], rank == lowest);
        }
    }
    for destination in &mut destinations {
        destination.offers.sort_by_key(|offer| {
            (std::cmp::Reverse(offer.cheapest), offer.prices.map_or(Decimal::MAX, |prices| prices.max_cost))
        });
    }
    Ok(destinations)
}

/// The requested prefix and the longer ones in any deck, each with its name.
fn prefixes(chains: &[DeckChain<'_>], comparison: &ComparisonRequest, pause: fn()) -> Vec<(Prefix, DestinationName)> {
    let (mut walk, mut ancestors) =
        (PrefixWalk::of_chains(chains, comparison.at, pause), PrefixAncestorStack::new(DestinationName::NONE));
    let mut found = vec![(comparison.prefix, DestinationName::NONE)];
    while let Some(prefix) = walk.advance() {
        let inherited = *ancestors.parent(prefix);
        let name = walk.name().unwrap_or(inherited);
        ancestors.push(prefix, name);
        if prefix.begins(comparison.prefix) {
            found[0].1 = name;
        } else if comparison.prefix.begins(prefix) {
            found.push((prefix, name));
        }
    }
    found
}
