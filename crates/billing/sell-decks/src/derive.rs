//! Derives a sell deck from vendors' decks.
//!
//! For each prefix, each time at which one of its prices changes, and each class of call, this chooses a vendor, adds
//! the markup and applies the notice period. The prefix gets rates of its own only while its price or its name differs
//! from that of the next shorter prefix.

mod recipe;
mod rows;

pub use recipe::DerivationSettings;
pub(crate) use recipe::exchange;

use crate::Error;
use crate::class::{RatingClass, classes};
use crate::terms::{PriceTerms, is_increase};
use crate::walk::{PrefixAncestorStack, PrefixWalk, chain, check_cases, with_dates};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::tables::DeckChain;
use schema::{DestinationName, Name, Prefix, Price, Tables};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The most rates of a derived deck, as for an import.
const MAX_DERIVED_RATES: usize = 10_000_000;

/// A value per class of call, for consecutive periods.
struct RatingClassTimeline<T> {
    /// The start of each period. The first is the time of the derivation, and the last period has no end.
    times: Vec<Wall>,
    /// The values of each period: one per class, or a single one for all classes. `None` if calls are not offered.
    values: Vec<Option<T>>,
    /// The number of values per period.
    width: usize,
}

impl<T> RatingClassTimeline<T> {
    fn unoffered(times: Vec<Wall>) -> Self {
        Self { values: times.iter().map(|_| None).collect(), times, width: 1 }
    }

    fn get(&self, at: Wall, class: usize) -> Option<&T> {
        let period = self.times.partition_point(|start| *start <= at).saturating_sub(1);
        self.values[period * self.width + class.min(self.width - 1)].as_ref()
    }
}

/// A deck's price for a call.
struct Quote {
    /// In the deck's currency.
    terms: PriceTerms,
    /// The exchange rate to the sell deck's currency.
    exchange: Decimal,
    rank: i128,
}

/// Whether a prefix needs rates for the sake of its destination name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DestinationNameSource {
    /// The rates of a shorter prefix have the same name.
    Inherited,
    /// A vendor lists it, and its calls would otherwise be billed under another name.
    Own,
    /// No vendor lists it any more, so it goes with its price. Longer prefixes cannot rely on its name.
    Leftover,
}

/// The prices of one prefix.
struct PrefixNode {
    name: DestinationName,
    naming: DestinationNameSource,
    /// What the sell deck has promised so far, then what each vendor charges.
    quotes: Vec<Rc<RatingClassTimeline<Quote>>>,
    derived: RatingClassTimeline<PriceTerms>,
    /// Whether a vendor offers calls that the sell deck does not.
    is_omitted: bool,
}

struct Deriver<'t> {
    tables: &'t Tables,
    recipe: &'t DerivationSettings,
    /// The sell deck, then the vendors' decks.
    chains: Vec<DeckChain<'t>>,
    classes: Vec<RatingClass>,
    /// The classes, grouped by their closest qualifier. A deck can have only one price for a group.
    groups: Vec<Vec<usize>>,
    now: Wall,
    notice_end: Wall,
}

/// The result of a derivation.
#[derive(Clone, PartialEq, Debug)]
pub struct DerivedDeck {
    /// All rates of the deck, in order. Its recent history is among them.
    pub rates: Vec<Price>,
    /// The prefixes that are not sold, for some or all calls, because the vendors' offer ends within the notice period.
    pub omitted: Vec<Prefix>,
}

/// Derives `deck` at `now`.
///
/// # Errors
/// Fails if the recipe is invalid, an exchange rate is missing, or the result exceeds a limit.
pub fn derive(
    tables: &Tables,
    deck: &Name,
    recipe: &DerivationSettings,
    now: Wall,
    pause: fn(),
) -> Result<DerivedDeck, Error> {
    let names = std::iter::once(deck).chain(&recipe.vendors);
    let chains = names.map(|name| chain(tables, name)).collect::<Result<Vec<_>, _>>()?;
    recipe.check(tables, &chains[0], &chains[1..], now)?;
    let classes = classes(tables, &chains)?;
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    classes.iter().enumerate().for_each(|(index, class)| groups.entry(class.closest()).or_default().push(index));
    let (groups, notice_end) = (groups.into_values().collect(), recipe.notice_end(now));
    let deriver = Deriver { tables, recipe, chains, classes, groups, now, notice_end };

    let (mut walk, mut rates) = (PrefixWalk::of_chains(&deriver.chains, now, pause), Vec::new());
    let (mut ancestors, mut omitted) = (PrefixAncestorStack::new(deriver.root()), Vec::new());
    while let Some(prefix) = walk.advance() {
        let parent = ancestors.parent(prefix);
        let node = deriver.node(prefix, parent, &walk)?;
        rows::write(&mut rates, prefix, &node, parent, &deriver.classes);
        if rates.len() > MAX_DERIVED_RATES {
            return Err(Error::TooLarge);
        }
        omitted.extend(node.is_omitted.then_some(prefix));
        ancestors.push(prefix, node);
    }
    Ok(DerivedDeck { rates: rows::with_history(rates, deriver.chains[0].deck(), now, recipe.kept_since), omitted })
}

impl Deriver<'_> {
    fn root(&self) -> PrefixNode {
        let quotes = self.chains.iter().map(|chain| {
            let is_foreign = chain.head().currency != self.chains[0].head().currency;
            let dates = self.tables.exchanges().filter_map(|exchange| exchange.since);
            let mut times: Vec<Wall> =
                dates.filter(|since| is_foreign && *since > self.now).chain([self.now]).collect();
            times.sort_unstable();
            times.dedup();
            Rc::new(RatingClassTimeline::unoffered(times))
        });
        PrefixNode {
            name: DestinationName::NONE,
            naming: DestinationNameSource::Inherited,
            quotes: quotes.collect(),
            derived: RatingClassTimeline::unoffered(vec![self.now]),
            is_omitted: false,
        }
    }

    fn node(&self, prefix: Prefix, parent: &PrefixNode, walk: &PrefixWalk<'_>) -> Result<PrefixNode, Error> {
        let (mut quotes, mut times) = (parent.quotes.clone(), vec![self.now, self.notice_end]);
        for ((chain, quotes), rates) in self.chains.iter().zip(&mut quotes).zip(&walk.rates) {
            if !rates.is_empty() {
                *quotes = Rc::new(self.quotes(chain, prefix, with_dates(&quotes.times, rates))?);
            }
            times.extend(&quotes.times[1..]);
        }
        times.sort_unstable();
        times.dedup();
        check_cases(prefix, times.len(), self.classes.len())?;
        let (derived, is_omitted) = self.prices(prefix, times, &quotes);
        let name = walk.name().unwrap_or(parent.name);
        let naming = if name == parent.name && parent.naming != DestinationNameSource::Leftover {
            DestinationNameSource::Inherited
        } else if walk.rates[1..].iter().all(Vec::is_empty) {
            DestinationNameSource::Leftover
        } else {
            DestinationNameSource::Own
        };
        Ok(PrefixNode { name, naming, quotes, derived, is_omitted })
    }

    /// Looks up a prefix in a deck, at each of `times`.
    fn quotes(
        &self,
        chain: &DeckChain<'_>,
        prefix: Prefix,
        times: Vec<Wall>,
    ) -> Result<RatingClassTimeline<Quote>, Error> {
        let width = if chain.is_qualified() { self.classes.len() } else { 1 };
        check_cases(prefix, times.len(), width)?;
        let mut values = Vec::with_capacity(times.len() * width);
        for &at in &times {
            let exchange = exchange(self.tables, chain.head(), self.chains[0].head().currency, at)?;
            values.extend(self.classes[..width].iter().map(|class| {
                let terms = PriceTerms::offered(chain.price(prefix, at, &class.call()))?;
                Some(Quote { terms, exchange, rank: terms.rank(exchange) })
            }));
        }
        Ok(RatingClassTimeline { times, values, width })
    }

    /// The sell prices of a prefix. Works backwards in time, because a decrease must not be undone without notice.
    /// Also returns whether an offer was left out for that reason.
    fn prices(
        &self,
        prefix: Prefix,
        times: Vec<Wall>,
        quotes: &[Rc<RatingClassTimeline<Quote>>],
    ) -> (RatingClassTimeline<PriceTerms>, bool) {
        let (width, mut is_omitted) = (self.classes.len(), false);
        let mut values = vec![None; times.len() * width];
        for group in self.groups.iter().filter(|group| self.classes[group[0]].occurs(prefix)) {
            let promised = |at: Wall| {
                let quotes = group.iter().filter_map(|class| quotes[0].get(at, *class));
                quotes.min_by_key(|quote| quote.rank).map(|quote| quote.terms)
            };
            let mut later = None;
            for (period, &at) in times.iter().enumerate().rev() {
                let chosen = group.iter().filter_map(|class| self.choose(&quotes[1..], at, *class));
                let wanted = chosen.max_by_key(|quote| quote.rank);
                let wanted = wanted.map(|quote| self.recipe.sell(&quote.terms, quote.exchange));
                let price = match times.get(period + 1).filter(|_| at < self.notice_end) {
                    None => wanted,
                    Some(_) if is_increase(promised(at), wanted) => promised(at),
                    Some(&end) => {
                        let may_rise = end >= self.notice_end || is_increase(promised(at), promised(end));
                        if !may_rise && is_increase(wanted, later) { later } else { wanted }
                    }
                };
                group.iter().for_each(|class| values[period * width + class] = price);
                is_omitted |= wanted.is_some() && price.is_none();
                later = price;
            }
        }
        (RatingClassTimeline { times, values, width }, is_omitted)
    }

    /// The quote of the nth cheapest vendor, or of the most expensive if there are fewer.
    fn choose<'q>(&self, vendors: &'q [Rc<RatingClassTimeline<Quote>>], at: Wall, class: usize) -> Option<&'q Quote> {
        let mut quotes: Vec<&Quote> = vendors.iter().filter_map(|vendor| vendor.get(at, class)).collect();
        quotes.sort_by_key(|quote| quote.rank);
        quotes.get(self.recipe.nth - 1).or(quotes.last()).copied()
    }
}
