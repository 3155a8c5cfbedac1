//! The LCR cost cache: every vendor's cost for the standard call to a number, stored together.
//!
//! An LCR route looks up each trunk's buy deck, and some have fifty. Those rates are scattered in memory, and the cache
//! misses dominated routing time. Here the costs for numbers with the same leading digits are stored in one bucket (a
//! "shelf"), eight bytes each, ordered by prefix and then by deck, so a call reads only a few adjacent cache lines.
//!
//! A shelf is filled from the decks on its first call and kept until one of its rates changes. Configuration changes
//! therefore never wait for shelves, and uncalled destinations use no memory.

mod qualified;

use primitives::clock::Wall;
use rating::{AMOUNT_DECIMALS, RateLookupResult, TYPICAL_CALL_MS};
use rust_decimal::Decimal;
use rustc_hash::FxHashMap;
use schema::digits::Prefix;
use schema::tables::{DeckChain, DeckRows, Tables};
use schema::{CallRatingClass, Currency, Name, Price, RateQualifier};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The number of leading digits that select a cache bucket (shelf). With fewer, filling a bucket takes longer; with
/// more, there are more buckets to fill.
const COST_CACHE_BUCKET_DIGITS: usize = 4;

/// The most costs per cache bucket; filling this many delays the first call by a few milliseconds. Above it, each deck
/// is queried directly.
const MAX_COSTS_PER_CACHE_BUCKET: usize = 1 << 17;

/// The result of looking up a number in a buy deck.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum BuyCostLookup {
    /// The cost of the standard call, in the deck's currency.
    Amount(Decimal),
    /// The number is blocked by this prefix.
    Closed(Prefix),
    /// No prefix matches.
    Unknown,
}

impl From<RateLookupResult> for BuyCostLookup {
    fn from(quote: RateLookupResult) -> Self {
        match quote {
            RateLookupResult::Price(tariff) => Self::Amount(tariff.charge(TYPICAL_CALL_MS).amount),
            RateLookupResult::Closed(prefix) => Self::Closed(prefix),
            RateLookupResult::Unknown => Self::Unknown,
        }
    }
}

impl BuyCostLookup {
    /// The cost in a cache row; `None` if the deck must be queried directly.
    fn unpacked(units: u32, prefix: Prefix) -> Option<Self> {
        match units {
            COST_NOT_CACHED => None,
            COST_BLOCKED => Some(Self::Closed(prefix)),
            amount => Some(Self::Amount(Decimal::new(amount.into(), AMOUNT_DECIMALS))),
        }
    }
}

/// A buy deck with its bases. The properties that every call reads are copied here, to avoid CPU cache misses.
#[derive(Debug)]
pub(crate) struct BuyDeck {
    /// The deck itself, then each base.
    decks: Box<[Arc<DeckRows>]>,
    pub(crate) currency: Currency,
    pub(crate) is_empty: bool,
    pub(crate) has_closed: bool,
    pub(crate) is_qualified: bool,
}

impl BuyDeck {
    fn of(chain: DeckChain<'_>) -> Self {
        Self {
            decks: chain.decks().iter().copied().cloned().collect(),
            currency: chain.head().currency,
            is_empty: chain.is_empty(),
            has_closed: chain.has_closed(),
            is_qualified: chain.is_qualified(),
        }
    }

    fn name(&self) -> &Name {
        &self.decks[0].head.name
    }

    /// Whether both consist of the same decks with the same rounding, so that only changed rates change a cost.
    fn has_terms_of(&self, other: &Self) -> bool {
        let terms = |deck: &Arc<DeckRows>| (deck.head.name.clone(), deck.head.rounding);
        self.decks.iter().map(terms).eq(other.decks.iter().map(terms))
    }
}

/// The trunks' buy decks and their cost cache.
#[derive(Debug, Default)]
pub(crate) struct CostCache {
    lists: Vec<BuyDeck>,
    places: FxHashMap<Name, usize>,
    /// The cache buckets, indexed by leading digits. `None` if a bucket would have too many costs.
    buckets: Vec<OnceLock<Option<Arc<CostCacheBucket>>>>,
}

impl CostCache {
    pub(crate) fn build(tables: &Tables) -> Arc<Self> {
        Arc::new(Self::of(buy_decks(tables)))
    }

    /// Updates the cache after a configuration change, reusing the cache buckets whose rates are unchanged.
    pub(crate) fn renew(self: &Arc<Self>, tables: &Tables, has_other_trunks: bool) -> Arc<Self> {
        let lists: Vec<_> = match has_other_trunks {
            true => buy_decks(tables),
            false => self.lists.iter().filter_map(|list| tables.deck_chain(list.name())).map(BuyDeck::of).collect(),
        };
        if self.lists.len() != lists.len() || !self.lists.iter().zip(&lists).all(|(was, is)| was.has_terms_of(is)) {
            return Arc::new(Self::of(lists));
        }
        let mut is_stale = vec![false; self.buckets.len()];
        let mut is_same = true;
        let pairs = self.lists.iter().zip(&lists).flat_map(|(was, is)| was.decks.iter().zip(&is.decks));
        for (was, is) in pairs.filter(|(was, is)| !Arc::ptr_eq(was, is)) {
            is_same = false;
            is.codes_changed_since(was, |code| is_stale[buckets_of(code)].fill(true));
        }
        if is_same {
            return self.clone();
        }
        let bucket = |(bucket, is_stale): (&OnceLock<_>, bool)| if is_stale { OnceLock::new() } else { bucket.clone() };
        let buckets = self.buckets.iter().zip(is_stale).map(bucket).collect();
        Arc::new(Self { lists, places: self.places.clone(), buckets })
    }

    fn of(lists: Vec<BuyDeck>) -> Self {
        let places = lists.iter().enumerate().map(|(place, list)| (list.name().clone(), place)).collect();
        let buckets = if lists.is_empty() { 0 } else { 10usize.pow(COST_CACHE_BUCKET_DIGITS as u32) };
        Self { lists, places, buckets: std::iter::repeat_with(OnceLock::new).take(buckets).collect() }
    }

    /// A buy deck and its index in the result of [`CostCache::costs`].
    pub(crate) fn list(&self, name: &str) -> Option<(usize, &BuyDeck)> {
        let place = *self.places.get(name)?;
        Some((place, &self.lists[place]))
    }

    /// Each deck's cost for the standard call to `number` starting at `at`. `None` where the deck must be queried
    /// directly.
    pub(crate) fn costs(
        &self,
        number: Prefix,
        at: Wall,
        class: &CallRatingClass<'_>,
    ) -> SmallVec<[Option<BuyCostLookup>; 64]> {
        let bucket = self.find_bucket(number);
        let mut costs = SmallVec::from_elem(bucket.map(|_| BuyCostLookup::Unknown), self.lists.len());
        match bucket {
            Some(bucket) if bucket.is_qualified => bucket.read_qualified(number, at, class, &mut costs),
            Some(bucket) => bucket.read(number, at, &mut costs),
            None => {}
        }
        costs
    }

    /// The rate for `number` in the buy deck that has the longest prefix for it.
    pub(crate) fn find_most_specific_rate(&self, number: Prefix, at: Wall) -> Option<Price> {
        let rate_in = |list: &BuyDeck| {
            list.decks.iter().rev().filter_map(|deck| deck.price(number, at)).max_by_key(|price| price.prefix.len())
        };
        let Some(bucket) = self.find_bucket(number) else {
            return self.lists.iter().filter_map(rate_in).max_by_key(|price| price.prefix.len());
        };
        let mut rows = bucket.matches(number).flat_map(|(_, rows)| rows);
        let row = rows.find(|row| bucket.spans[usize::from(row.span)].holds(at))?;
        rate_in(&self.lists[usize::from(row.list)])
    }

    fn find_bucket(&self, number: Prefix) -> Option<&CostCacheBucket> {
        let buckets = buckets_of(number);
        if buckets.len() != 1 {
            return None;
        }
        let fill = || CostCacheBucket::fill(&self.lists, number.first(COST_CACHE_BUCKET_DIGITS)).map(Arc::new);
        self.buckets.get(buckets.start)?.get_or_init(fill).as_deref()
    }
}

/// The buy decks used by trunks, ordered by name.
fn buy_decks(tables: &Tables) -> Vec<BuyDeck> {
    let egress = tables.trunks().values().filter_map(|trunk| trunk.egress.as_ref());
    let names: BTreeSet<&Name> = egress.filter_map(|egress| egress.buy_deck.as_ref()).collect();
    names.into_iter().filter_map(|name| tables.deck_chain(name)).map(BuyDeck::of).collect()
}

/// The cache buckets that a prefix covers; none if it contains non-digits.
fn buckets_of(code: Prefix) -> Range<usize> {
    let mut first = 0;
    for symbol in code.symbols().take(COST_CACHE_BUCKET_DIGITS) {
        if !symbol.is_ascii_digit() {
            return 0..0;
        }
        first = first * 10 + usize::from(symbol - b'0');
    }
    let each = 10usize.pow(COST_CACHE_BUCKET_DIGITS.saturating_sub(code.len()) as u32);
    first * each..(first + 1) * each
}

/// One bucket of the LCR cost cache: every buy deck's costs for the numbers with the same leading digits.
#[derive(Debug)]
struct CostCacheBucket {
    /// The prefixes in sorted order, including the shorter ones that cover the whole bucket.
    codes: Box<[CostCachePrefix]>,
    /// The costs, ordered by prefix, deck (a base before its exceptions) and effective date.
    rows: Box<[CostCacheRow]>,
    /// The conditions of the rows; the first has none.
    spans: SmallVec<[RateValidityAndQualifier; 4]>,
    is_qualified: bool,
}

#[derive(Debug)]
struct CostCachePrefix {
    prefix: Prefix,
    /// One plus the index of this prefix's parent (its next shorter prefix); 0 if there is none.
    outer: u32,
    /// The exclusive end index of this prefix's cost rows, which start where the previous prefix's rows end.
    end: u32,
}

#[derive(Clone, Copy, Debug)]
struct CostCacheRow {
    /// The cost in units of an amount's last decimal place, or `COST_BLOCKED` or `COST_NOT_CACHED`.
    cost: u32,
    list: u16,
    span: u16,
}

const COST_BLOCKED: u32 = u32::MAX;
/// A marker in place of a cached cost: the cost does not fit in the cache, so the deck must be queried directly.
const COST_NOT_CACHED: u32 = u32::MAX - 1;

/// A rate's validity period and qualifier, which many rows share.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct RateValidityAndQualifier {
    from: Option<Wall>,
    to: Option<Wall>,
    qualifier: RateQualifier,
    is_surcharge: bool,
    /// The position of the rate's deck in its chain; 0 is the buy deck itself.
    level: u8,
    /// Whether the standard call is billed for exactly its duration and without rounding, so that the costs of a rate
    /// and a surcharge can be added. Set only in qualified decks.
    is_additive: bool,
}

impl RateValidityAndQualifier {
    fn holds(&self, at: Wall) -> bool {
        self.from.is_none_or(|from| from <= at) && self.to.is_none_or(|to| to > at)
    }
}

/// The packed cost of the standard call at one rate of a deck, and the rate's conditions.
fn cached(list: &BuyDeck, level: u8, price: Price) -> (u32, RateValidityAndQualifier) {
    let is_surcharge = price.qualifier.is_surcharge();
    // A surcharge has no increments of its own.
    let price = if is_surcharge { Price { initial: 1, next: 1, ..price } } else { price };
    let quote = RateLookupResult::of_price(&list.decks[0], Some(price), false);
    let is_additive = list.is_qualified
        && quote.tariff().is_some_and(|tariff| {
            let is_exact =
                tariff.rate.scale().max(tariff.connect_fee.scale()) <= AMOUNT_DECIMALS && tariff.rounding.is_default();
            let is_flat = tariff.first_rate.is_none() && tariff.short_calls.is_none();
            is_exact && is_flat && tariff.billed(TYPICAL_CALL_MS) * 1000 == TYPICAL_CALL_MS
        });
    let cost = match BuyCostLookup::from(quote) {
        BuyCostLookup::Closed(_) => COST_BLOCKED,
        BuyCostLookup::Amount(amount) => packed(amount),
        BuyCostLookup::Unknown => COST_NOT_CACHED,
    };
    (
        cost,
        RateValidityAndQualifier {
            from: price.from,
            to: price.to,
            qualifier: price.qualifier,
            is_surcharge,
            level,
            is_additive,
        },
    )
}

impl CostCacheBucket {
    /// Builds a cache bucket from each deck's rates for numbers starting with `digits`. `None` if they do not fit.
    fn fill(lists: &[BuyDeck], digits: Prefix) -> Option<Self> {
        let mut rows: Vec<(Prefix, CostCacheRow)> = Vec::new();
        let (mut spans, mut known): (SmallVec<[RateValidityAndQualifier; 4]>, _) = (
            SmallVec::from_elem(RateValidityAndQualifier::default(), 1),
            FxHashMap::from_iter([(RateValidityAndQualifier::default(), 0)]),
        );
        for (place, list) in lists.iter().enumerate() {
            let place = u16::try_from(place).ok()?;
            let decks = list.decks.iter().enumerate().rev();
            for (level, price) in
                decks.flat_map(|(level, deck)| deck.prices_around(digits).map(move |price| (level, price)))
            {
                if rows.len() == MAX_COSTS_PER_CACHE_BUCKET {
                    return None;
                }
                let (cost, span) = cached(list, u8::try_from(level).ok()?, price);
                let span = known.get(&span).copied().or_else(|| {
                    let number = u16::try_from(spans.len()).ok()?;
                    spans.push(span);
                    known.insert(span, number);
                    Some(number)
                })?;
                rows.push((price.prefix, CostCacheRow { cost, list: place, span }));
            }
        }
        // Each deck's rows are already sorted, which this sort exploits.
        rows.sort_by_key(|(code, _)| *code);
        let codes = codes(rows.iter().map(|(code, _)| *code));
        let is_qualified = spans.iter().any(|span| !span.qualifier.is_none());
        Some(Self { codes, rows: rows.iter().map(|(_, row)| *row).collect(), spans, is_qualified })
    }

    /// The prefixes of `number`, longest first, each with its rows.
    fn matches(&self, number: Prefix) -> impl Iterator<Item = (Prefix, &[CostCacheRow])> {
        // Every prefix of the number is also a prefix of the last entry not above it.
        let last = self.codes.partition_point(|code| code.prefix <= number).checked_sub(1);
        let outward = std::iter::successors(last, |at| (self.codes[*at].outer as usize).checked_sub(1));
        outward.filter(move |at| self.codes[*at].prefix.begins(number)).map(|at| {
            let begin = at.checked_sub(1).map_or(0, |before| self.codes[before].end);
            (self.codes[at].prefix, &self.rows[begin as usize..self.codes[at].end as usize])
        })
    }

    /// Fills in each deck's cost: the most recent rate of the longest prefix that has one in effect at `at`.
    fn read(&self, number: Prefix, at: Wall, costs: &mut [Option<BuyCostLookup>]) {
        let mut left = costs.len();
        for (prefix, rows) in self.matches(number) {
            for row in rows.iter().rev() {
                let cost = &mut costs[usize::from(row.list)];
                if matches!(cost, Some(BuyCostLookup::Unknown)) && self.spans[usize::from(row.span)].holds(at) {
                    *cost = BuyCostLookup::unpacked(row.cost, prefix);
                    left -= 1;
                }
            }
            if left == 0 {
                return;
            }
        }
    }
}

/// Builds the prefix entries for sorted rows.
fn codes(rows: impl Iterator<Item = Prefix>) -> Box<[CostCachePrefix]> {
    let mut codes: Vec<CostCachePrefix> = Vec::new();
    for (end, prefix) in (1..).zip(rows) {
        if let Some(last) = codes.last_mut().filter(|last| last.prefix == prefix) {
            last.end = end;
            continue;
        }
        let mut outer = codes.len();
        while outer > 0 && !codes[outer - 1].prefix.begins(prefix) {
            outer = codes[outer - 1].outer as usize;
        }
        codes.push(CostCachePrefix { prefix, outer: outer as u32, end });
    }
    codes.into()
}

/// Packs an amount for a row; `COST_NOT_CACHED` if it does not fit.
fn packed(amount: Decimal) -> u32 {
    let fits = |cost: &u32| amount.scale() == AMOUNT_DECIMALS && *cost < COST_NOT_CACHED;
    u32::try_from(amount.mantissa()).ok().filter(fits).unwrap_or(COST_NOT_CACHED)
}

#[cfg(test)]
mod tests;
