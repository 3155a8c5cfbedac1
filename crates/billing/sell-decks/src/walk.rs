//! Visits the prefixes of several decks together, in sorted order.

use crate::Error;
use primitives::clock::Wall;
use schema::tables::{DeckChain, DeckRows};
use schema::{DestinationName, Name, Prefix, Price, Tables};
use std::iter::Peekable;

/// The most combinations of effective date and call class for one prefix.
pub(crate) const MAX_RATING_CASES_PER_PREFIX: usize = 20_000;

type RateIter<'t> = Peekable<Box<dyn Iterator<Item = Price> + 't>>;

/// A deck with its bases.
pub(crate) fn chain<'t>(tables: &'t Tables, name: &Name) -> Result<DeckChain<'t>, Error> {
    tables.deck_chain(name).ok_or_else(|| Error::NoDeck(name.clone()))
}

/// A merge of the sorted rates of several groups of decks.
pub(crate) struct PrefixWalk<'t> {
    /// The remaining rates of each deck, with its group.
    decks: Vec<(usize, RateIter<'t>)>,
    /// The rates of the current prefix in each group.
    pub(crate) rates: Vec<Vec<Price>>,
    pause: fn(),
}

impl<'t> PrefixWalk<'t> {
    /// Starts before the first prefix. Rates that have ended by `start` are skipped.
    pub(crate) fn new(groups: Vec<Vec<&'t DeckRows>>, start: Wall, pause: fn()) -> Self {
        let (rates, mut decks) = (vec![Vec::new(); groups.len()], Vec::new());
        for (group, members) in groups.into_iter().enumerate() {
            for deck in members {
                let rates: Box<dyn Iterator<Item = Price> + 't> =
                    Box::new(deck.prices().filter(move |rate| rate.to.is_none_or(|to| to > start)));
                decks.push((group, rates.peekable()));
            }
        }
        Self { decks, rates, pause }
    }

    /// Like [`PrefixWalk::new`], with one group for each deck and its bases.
    pub(crate) fn of_chains(chains: &[DeckChain<'t>], start: Wall, pause: fn()) -> Self {
        let members = |chain: &DeckChain<'t>| chain.decks().iter().map(|&deck| &**deck).collect();
        Self::new(chains.iter().map(members).collect(), start, pause)
    }

    /// Moves to the next prefix that any deck has.
    pub(crate) fn advance(&mut self) -> Option<Prefix> {
        (self.pause)();
        let prefix = self.decks.iter_mut().filter_map(|(_, rates)| rates.peek().map(|rate| rate.prefix)).min()?;
        self.rates.iter_mut().for_each(Vec::clear);
        for (group, rates) in &mut self.decks {
            while rates.peek().is_some_and(|rate| rate.prefix == prefix) {
                self.rates[*group].extend(rates.next());
            }
        }
        Some(prefix)
    }

    /// The destination name of the current prefix in the first group that has one.
    pub(crate) fn name(&self) -> Option<DestinationName> {
        let rates = self.rates.iter().flat_map(|rates| rates.iter().rev());
        rates.filter(|rate| !rate.qualifier.is_surcharge()).map(|rate| rate.destination).find(|name| !name.is_empty())
    }
}

/// A value for each visited prefix that the current one starts with.
pub(crate) struct PrefixAncestorStack<T> {
    root: T,
    stack: Vec<(Prefix, T)>,
}

impl<T> PrefixAncestorStack<T> {
    /// `root` is the value for numbers that match no prefix.
    pub(crate) const fn new(root: T) -> Self {
        Self { root, stack: Vec::new() }
    }

    /// The value of the longest visited prefix that `prefix` starts with.
    pub(crate) fn parent(&mut self, prefix: Prefix) -> &T {
        while self.stack.pop_if(|(above, _)| !above.begins(prefix)).is_some() {}
        self.stack.last().map_or(&self.root, |(_, value)| value)
    }

    pub(crate) fn push(&mut self, prefix: Prefix, value: T) {
        self.stack.push((prefix, value));
    }
}

/// The `known` times, and the later ones at which any of `rates` begins or ends, in order.
pub(crate) fn with_dates<'r>(known: &[Wall], rates: impl IntoIterator<Item = &'r Price>) -> Vec<Wall> {
    let dates = rates.into_iter().flat_map(|rate| [rate.from, rate.to]).flatten();
    let mut times = known.to_vec();
    times.extend(dates.filter(|date| known.first().is_some_and(|start| date > start)));
    times.sort_unstable();
    times.dedup();
    times
}

/// Checks that a prefix with this many dates and call classes is within the limit.
pub(crate) fn check_cases(prefix: Prefix, times: usize, classes: usize) -> Result<(), Error> {
    if times.saturating_mul(classes) > MAX_RATING_CASES_PER_PREFIX { Err(Error::TooComplex(prefix)) } else { Ok(()) }
}
