//! The rates of a deck. Qualified rates are stored apart, so that the others take no more space or time.

mod store;

use crate::digits::Prefix;
use crate::qualifier::{CallRatingClass, QualifierMatchRank, RateQualifier};
use crate::row::Row;
use crate::rows::{Deck, Price, Rate};
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::RateStore;

/// A deck with its rates.
#[derive(Clone, PartialEq, Debug)]
pub struct DeckRows {
    /// The deck's name and currency.
    pub head: Arc<Deck>,
    rates: Rates,
}

impl DeckRows {
    pub(super) fn new(head: Arc<Deck>) -> Self {
        Self { head, rates: Rates::default() }
    }

    /// The number of rates.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.rates.len()
    }

    /// Whether the deck has no rates.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether any prefix is blocked.
    #[must_use]
    pub const fn has_closed(&self) -> bool {
        self.rates.plain.has_closed() || self.rates.qualified.has_closed()
    }

    /// Whether any rate has a qualifier.
    #[must_use]
    pub const fn is_qualified(&self) -> bool {
        self.rates.qualified.len() > 0
    }

    /// The qualifiers that the rates use, each once and without [`RateQualifier::NONE`].
    pub fn qualifiers(&self) -> impl Iterator<Item = RateQualifier> + '_ {
        self.rates.qualifiers.keys().copied()
    }

    /// The rates, ordered by prefix, then by effective date, then by qualifier.
    pub fn rates(&self) -> impl Iterator<Item = Rate> + '_ {
        self.prices().map(|price| price.of_deck(&self.head.name))
    }

    /// The rates of the prefixes >= `prefix`, in order.
    pub(crate) fn rates_from(&self, prefix: Prefix) -> impl Iterator<Item = Rate> + '_ {
        self.rates.range(prefix, |_| true).map(|price| price.of_deck(&self.head.name))
    }

    /// Like [`DeckRows::rates`], without the deck name.
    pub fn prices(&self) -> impl Iterator<Item = Price> + '_ {
        self.rates.iter()
    }

    /// Every `every`-th rate, as a sample of a large deck.
    pub fn sample(&self, every: usize) -> impl Iterator<Item = Price> + '_ {
        merged(self.rates.plain.sample(every), self.rates.qualified.sample(every))
    }

    /// The rate with this key.
    #[must_use]
    pub fn rate(&self, prefix: Prefix, from: Option<Wall>, qualifier: RateQualifier) -> Option<Rate> {
        self.rates.get(prefix, from, qualifier).map(|price| price.of_deck(&self.head.name))
    }

    /// The deck's own unqualified rate for `number` at `at`: the most recent of the longest prefix that has one in
    /// effect. To price a call, use [`DeckChain::price`](super::DeckChain::price), which adds qualifiers and bases.
    #[must_use]
    pub fn price(&self, number: Prefix, at: Wall) -> Option<Price> {
        self.rates.plain.price(number, at)
    }

    /// Every rate that could apply to a number starting with `digits`: first those of shorter prefixes, shortest first,
    /// then those of prefixes that start with `digits`. Each prefix's rates are ordered by effective date.
    pub fn prices_around(&self, digits: Prefix) -> impl Iterator<Item = Price> + '_ {
        let is_used = |length: &usize| self.rates.plain.has_length(*length) || self.rates.qualified.has_length(*length);
        let above =
            (0..digits.len()).filter(is_used).flat_map(move |length| self.rates.of_prefix(digits.first(length)));
        above.chain(self.rates.range(digits, move |prefix| digits.begins(prefix)))
    }

    /// The longer prefixes that start with `digits`, in order, repeated once per rate.
    pub fn codes_below(&self, digits: Prefix) -> impl Iterator<Item = Prefix> + '_ {
        let codes = self.rates.range(digits, move |prefix| digits.begins(prefix)).map(|price| price.prefix);
        codes.skip_while(move |code| *code == digits)
    }

    /// Calls `visit` with the prefix of each rate added, removed or changed since `before`.
    pub fn codes_changed_since(&self, before: &Self, mut visit: impl FnMut(Prefix)) {
        before.rates.differences(&self.rates, |was, is| {
            if let Some(price) = is.or(was) {
                visit(price.prefix);
            }
        });
    }

    /// The deck's header, then its rates.
    pub fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        std::iter::once(Row::Deck(self.head.clone())).chain(self.rates().map(|rate| Row::Rate(rate.into())))
    }

    /// The rates of the deck.
    pub const fn body(&self) -> &Rates {
        &self.rates
    }

    pub(super) fn put(&mut self, price: &Price) {
        self.rates.put(price);
    }

    pub(super) fn delete(&mut self, prefix: Prefix, from: Option<Wall>, qualifier: RateQualifier) {
        self.rates.delete(prefix, from, qualifier);
    }
}

/// Rates ordered by prefix, then by effective date, then by qualifier.
#[derive(Clone, Debug, Default)]
pub struct Rates {
    plain: RateStore<()>,
    qualified: RateStore<RateQualifier>,
    /// The number of rates per qualifier, without [`RateQualifier::NONE`].
    qualifiers: BTreeMap<RateQualifier, usize>,
}

/// Equal if they have equal rates.
impl PartialEq for Rates {
    fn eq(&self, other: &Self) -> bool {
        let mut equal = self.len() == other.len();
        if equal {
            self.differences(other, |_, _| equal = false);
        }
        equal
    }
}

impl Rates {
    /// The number of rates.
    pub const fn len(&self) -> usize {
        self.plain.len() + self.qualified.len()
    }

    /// Whether there are no rates.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All rates, ordered by prefix.
    pub fn iter(&self) -> impl Iterator<Item = Price> + '_ {
        merged(self.plain.iter(), self.qualified.iter())
    }

    /// The rates from the first with a prefix >= `first`, while `holds` is true of their prefix.
    fn range(&self, first: Prefix, holds: impl Fn(Prefix) -> bool + Copy) -> impl Iterator<Item = Price> {
        merged(self.plain.range(first, holds), self.qualified.range(first, holds))
    }

    /// The rates of exactly this prefix, with any qualifier, by start of validity.
    pub fn of_prefix(&self, prefix: Prefix) -> impl Iterator<Item = Price> + '_ {
        self.range(prefix, move |found| found == prefix)
    }

    /// The rates with the prefix and qualifier of `like`, by start of validity.
    pub fn versions(&self, like: &Price) -> impl Iterator<Item = Price> + use<'_> {
        let qualifier = like.qualifier;
        self.of_prefix(like.prefix).filter(move |price| price.qualifier == qualifier)
    }

    /// The most recent of the [`Rates::versions`] of `like` that is in effect at `at`.
    pub fn version_at(&self, like: &Price, at: Wall) -> Option<Price> {
        self.versions(like).filter(|price| price.is_in_effect(at)).last()
    }

    /// The rate with this key.
    pub fn get(&self, prefix: Prefix, from: Option<Wall>, qualifier: RateQualifier) -> Option<Price> {
        match qualifier.is_none() {
            true => self.plain.get(prefix, from, ()),
            false => self.qualified.get(prefix, from, qualifier),
        }
    }

    /// The rate with the same key as `like`.
    pub fn same(&self, like: &Price) -> Option<Price> {
        self.get(like.prefix, like.from, like.qualifier)
    }

    /// Adds or replaces a rate.
    pub fn put(&mut self, price: &Price) {
        if price.qualifier.is_none() {
            return self.plain.put(price, ());
        }
        let before = self.qualified.len();
        self.qualified.put(price, price.qualifier);
        *self.qualifiers.entry(price.qualifier).or_default() += self.qualified.len() - before;
    }

    /// Removes the rate with this key.
    pub fn delete(&mut self, prefix: Prefix, from: Option<Wall>, qualifier: RateQualifier) {
        let Some(count) = self.qualifiers.get_mut(&qualifier) else {
            if qualifier.is_none() {
                self.plain.delete(prefix, from, ());
            }
            return;
        };
        let before = self.qualified.len();
        self.qualified.delete(prefix, from, qualifier);
        *count -= before - self.qualified.len();
        if *count == 0 {
            self.qualifiers.remove(&qualifier);
        }
    }

    /// Calls `differs` with the old and new rate of each difference from `after`: those of unqualified rates in order,
    /// then those of qualified rates in order.
    pub fn differences(&self, after: &Self, mut differs: impl FnMut(Option<Price>, Option<Price>)) {
        self.plain.differences(&after.plain, &mut differs);
        self.qualified.differences(&after.qualified, differs);
    }

    /// Calls `take` with each qualified rate in effect that applies to the call, longest prefix and most recent first.
    pub(super) fn each_qualified(
        &self,
        number: Prefix,
        at: Wall,
        class: &CallRatingClass<'_>,
        take: impl FnMut(QualifierMatchRank, Price),
    ) {
        self.qualified.each_fitting(number, at, class, take);
    }
}

/// Merges unqualified and qualified rates into key order.
fn merged(plain: impl Iterator<Item = Price>, qualified: impl Iterator<Item = Price>) -> impl Iterator<Item = Price> {
    let (mut plain, mut qualified) = (plain.peekable(), qualified.peekable());
    std::iter::from_fn(move || match qualified.peek().map(|next| (next.prefix, next.from)) {
        None => plain.next(),
        Some(next) => plain.next_if(|price| (price.prefix, price.from) <= next).or_else(|| qualified.next()),
    })
}

#[cfg(test)]
mod tests;
