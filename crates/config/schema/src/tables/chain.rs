//! Rate lookup in a deck and its bases: by longest prefix, then by qualifiers.

use super::{DeckRows, Tables};
use crate::digits::Prefix;
use crate::qualifier::{CallRatingClass, QualifierMatchRank, ZoneOrBandName};
use crate::rows::{Deck, Name, Price};
use primitives::clock::Wall;
use smallvec::SmallVec;
use std::cmp::Reverse;
use std::sync::Arc;

/// The most decks in a chain: a deck and three levels of bases.
pub const MAX_DECK_CHAIN: usize = 4;

/// A deck with its bases, which are searched as one deck.
#[derive(Clone, Debug)]
pub struct DeckChain<'t> {
    /// The deck itself, then each base. Never empty.
    decks: SmallVec<[&'t Arc<DeckRows>; MAX_DECK_CHAIN]>,
}

/// A rate that applies to a call, and the deck of the chain that has it.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct MatchedRate<'t> {
    /// The name of the deck.
    pub deck: &'t Name,
    /// The rate as the deck has it.
    pub price: Price,
}

/// The rows that determine a call's price.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct RateSelection<'t> {
    /// The destination's rate.
    pub rate: MatchedRate<'t>,
    /// The surcharge that is added to it.
    pub surcharge: Option<MatchedRate<'t>>,
}

impl RateSelection<'_> {
    /// The origin that the rate or its surcharge names, or else the call's jurisdiction if either depends on it.
    #[must_use]
    pub fn origin_class(&self, class: &CallRatingClass<'_>) -> Option<ZoneOrBandName> {
        let qualifiers = || std::iter::once(self.rate).chain(self.surcharge).map(|matched| matched.price.qualifier);
        let jurisdiction = class.jurisdiction.filter(|_| qualifiers().any(|found| found.jurisdiction().is_some()));
        qualifiers().find_map(|found| found.origin()).or_else(|| Some(ZoneOrBandName::of(jurisdiction?.as_str())))
    }

    /// The rate with the surcharge added to its amounts.
    #[must_use]
    pub fn total(&self) -> Price {
        self.surcharge.map_or(self.rate.price, |surcharge| self.rate.price.plus(&surcharge.price))
    }
}

impl Tables {
    /// The deck with this name, with its bases.
    #[must_use]
    pub fn deck_chain(&self, name: &str) -> Option<DeckChain<'_>> {
        let base = |deck: &&Arc<DeckRows>| self.decks().get(deck.head.base.as_ref()?);
        let decks = std::iter::successors(Some(self.decks().get(name)?), base);
        Some(DeckChain { decks: decks.take(MAX_DECK_CHAIN).collect() })
    }
}

impl<'t> DeckChain<'t> {
    /// The deck itself, without its bases.
    #[must_use]
    pub fn deck(&self) -> &'t DeckRows {
        self.decks[0]
    }

    /// The header of the deck itself.
    #[must_use]
    pub fn head(&self) -> &'t Deck {
        &self.deck().head
    }

    /// The deck itself, then each base.
    #[must_use]
    pub fn decks(&self) -> &[&'t Arc<DeckRows>] {
        &self.decks
    }

    /// Whether neither the deck nor a base has rates.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.decks.iter().all(|deck| deck.is_empty())
    }

    /// Whether the deck or a base blocks any prefix.
    #[must_use]
    pub fn has_closed(&self) -> bool {
        self.decks.iter().any(|deck| deck.has_closed())
    }

    /// Whether the deck or a base has qualified rates. If not, the [`CallRatingClass`] does not matter.
    #[must_use]
    #[inline]
    pub fn is_qualified(&self) -> bool {
        self.decks.iter().any(|deck| deck.is_qualified())
    }

    /// The price of a call to `number` starting at `at`, including any surcharge. See [`DeckChain::select`].
    #[must_use]
    pub fn price(&self, number: Prefix, at: Wall, class: &CallRatingClass<'_>) -> Option<Price> {
        match self.decks[..] {
            [deck] if !deck.is_qualified() => deck.price(number, at),
            _ => self.select(number, at, class).map(|selection| selection.total()),
        }
    }

    /// Selects among the rates that are in effect and apply to the call: the longest prefix, then the deck before its
    /// base, then the closest [fit](CallRatingClass::fit), then the most recent. A surcharge is selected in the same
    /// way, independently of the rate's prefix.
    #[must_use]
    pub fn select(&self, number: Prefix, at: Wall, class: &CallRatingClass<'_>) -> Option<RateSelection<'t>> {
        type Best<'t> = Option<((usize, Reverse<usize>, QualifierMatchRank), MatchedRate<'t>)>;
        let (mut rate, mut surcharge): (Best<'t>, Best<'t>) = (None, None);
        for (level, &deck) in self.decks.iter().enumerate() {
            let mut offer = |fit: QualifierMatchRank, price: Price| {
                let best = if price.qualifier.is_surcharge() { &mut surcharge } else { &mut rate };
                let rank = (price.prefix.len(), Reverse(level), fit);
                if best.as_ref().is_none_or(|(known, _)| rank > *known) {
                    *best = Some((rank, MatchedRate { deck: &deck.head.name, price }));
                }
            };
            if let Some(price) = deck.price(number, at) {
                offer(QualifierMatchRank::default(), price);
            }
            deck.body().each_qualified(number, at, class, offer);
        }
        Some(RateSelection { rate: rate?.1, surcharge: surcharge.map(|(_, matched)| matched) })
    }
}
