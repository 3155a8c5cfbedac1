//! The LCR cost cache: every vendor's cost for the standard call to a number, stored together.
//!
//! An LCR route looks up each trunk's buy deck, and some have fifty. Those rates are scattered in memory, and the cache
//! misses dominated routing time. Here the costs for numbers with the same leading digits are stored in one bucket (a
//! "shelf"), eight bytes each, ordered by prefix and then by deck, so a call reads only a few adjacent cache lines.
//!
//! A shelf is filled from the decks on its first call and kept until one of its rates changes. Configuration changes
//! therefore never wait for shelves, and uncalled destinations use no memory.

use clock::Wall;
use model::Name;
use model::digits::Prefix;
use model::tables::{DeckRows, Tables};
use rating::{PLACES, Quote, USUAL_MS};
use rust_decimal::Decimal;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The number of leading digits that select a cache bucket (shelf). With fewer, filling a bucket takes longer; with
/// more, there are more buckets to fill.
const DIGITS: usize = 4;

/// The most costs per cache bucket; filling this many delays the first call by a few milliseconds. Above it, each deck
/// is queried directly.
const ROOM: usize = 1 << 17;

/// The result of looking up a number in a buy deck.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Cost {
    /// The cost of the standard call, in the deck's currency.
    Amount(Decimal),
    /// The number is blocked by this prefix.
    Closed(Prefix),
    /// No prefix matches.
    Unknown,
}

impl From<Quote> for Cost {
    fn from(quote: Quote) -> Self {
        match quote {
            Quote::Price(tariff) => Self::Amount(tariff.charge(USUAL_MS).amount),
            Quote::Closed(prefix) => Self::Closed(prefix),
            Quote::Unknown => Self::Unknown,
        }
    }
}

/// The trunks' buy decks and their cost cache.
#[derive(Debug, Default)]
pub(crate) struct Market {
    lists: Vec<Arc<DeckRows>>,
    places: FxHashMap<Name, usize>,
    /// The cache buckets, indexed by leading digits. `None` if a bucket would have too many costs.
    shelves: Vec<OnceLock<Option<Arc<Shelf>>>>,
}

impl Market {
    pub(crate) fn build(tables: &Tables) -> Arc<Self> {
        Arc::new(Self::of(buy_decks(tables)))
    }

    /// Updates the cache after a configuration change, reusing the cache buckets whose rates are unchanged.
    pub(crate) fn renew(self: &Arc<Self>, tables: &Tables, has_other_trunks: bool) -> Arc<Self> {
        let lists: Vec<_> = match has_other_trunks {
            true => buy_decks(tables),
            false => self.lists.iter().filter_map(|list| tables.decks().get(&list.head.name)).cloned().collect(),
        };
        // Rounding affects every cost of a deck.
        let key = |list: &Arc<DeckRows>| (list.head.name.clone(), list.head.rounding);
        if !self.lists.iter().map(key).eq(lists.iter().map(key)) {
            return Arc::new(Self::of(lists));
        }
        let mut is_stale = vec![false; self.shelves.len()];
        let mut is_same = true;
        for (was, is) in self.lists.iter().zip(&lists).filter(|(was, is)| !Arc::ptr_eq(was, is)) {
            is_same = false;
            is.codes_changed_since(was, |code| is_stale[shelves_of(code)].fill(true));
        }
        if is_same {
            return self.clone();
        }
        let shelf = |(shelf, is_stale): (&OnceLock<_>, bool)| if is_stale { OnceLock::new() } else { shelf.clone() };
        let shelves = self.shelves.iter().zip(is_stale).map(shelf).collect();
        Arc::new(Self { lists, places: self.places.clone(), shelves })
    }

    fn of(lists: Vec<Arc<DeckRows>>) -> Self {
        let places = lists.iter().enumerate().map(|(place, list)| (list.head.name.clone(), place)).collect();
        let shelves = if lists.is_empty() { 0 } else { 10usize.pow(DIGITS as u32) };
        Self { lists, places, shelves: std::iter::repeat_with(OnceLock::new).take(shelves).collect() }
    }

    /// A buy deck and its index in the result of [`Market::costs`].
    pub(crate) fn list(&self, name: &str) -> Option<(usize, &DeckRows)> {
        let place = *self.places.get(name)?;
        Some((place, &self.lists[place]))
    }

    /// Each deck's cost for the standard call to `number` starting at `at`. `None` where the deck must be queried
    /// directly.
    pub(crate) fn costs(&self, number: Prefix, at: Wall) -> SmallVec<[Option<Cost>; 64]> {
        let shelves = shelves_of(number);
        let shelf = self.shelves.get(shelves.start).filter(|_| shelves.len() == 1);
        let shelf = shelf.and_then(|shelf| {
            shelf.get_or_init(|| Shelf::fill(&self.lists, number.first(DIGITS)).map(Arc::new)).as_ref()
        });
        let mut costs = SmallVec::from_elem(shelf.map(|_| Cost::Unknown), self.lists.len());
        if let Some(shelf) = shelf {
            shelf.read(number, at, &mut costs);
        }
        costs
    }
}

/// The buy decks used by trunks, ordered by name.
fn buy_decks(tables: &Tables) -> Vec<Arc<DeckRows>> {
    let egress = tables.trunks().values().filter_map(|trunk| trunk.egress.as_ref());
    let names: BTreeSet<&Name> = egress.filter_map(|egress| egress.buy_deck.as_ref()).collect();
    names.into_iter().filter_map(|name| tables.decks().get(name)).cloned().collect()
}

/// The cache buckets that a prefix covers; none if it contains non-digits.
fn shelves_of(code: Prefix) -> Range<usize> {
    let mut first = 0;
    for symbol in code.symbols().take(DIGITS) {
        if !symbol.is_ascii_digit() {
            return 0..0;
        }
        first = first * 10 + usize::from(symbol - b'0');
    }
    let each = 10usize.pow(DIGITS.saturating_sub(code.len()) as u32);
    first * each..(first + 1) * each
}

/// One bucket of the LCR cost cache: every buy deck's costs for the numbers with the same leading digits.
#[derive(Debug)]
struct Shelf {
    /// The prefixes in sorted order, including the shorter ones that cover the whole bucket.
    codes: Box<[Code]>,
    /// The costs, ordered by prefix, deck and effective date.
    rows: Box<[Row]>,
    /// The validity periods; the first is unbounded.
    spans: SmallVec<[Span; 4]>,
}

#[derive(Debug)]
struct Code {
    prefix: Prefix,
    /// One plus the index of this prefix's parent (its next shorter prefix); 0 if there is none.
    outer: u32,
    /// The exclusive end index of this prefix's cost rows, which start where the previous prefix's rows end.
    end: u32,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    /// The cost in units of an amount's last decimal place, or `CLOSED` or `ASK`.
    cost: u32,
    list: u16,
    span: u16,
}

const CLOSED: u32 = u32::MAX;
/// A marker in place of a cached cost: the cost or its validity period does not fit in the cache, so the deck must be
/// queried directly.
const ASK: u32 = u32::MAX - 1;

/// A rate's validity period.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Span {
    from: Option<Wall>,
    to: Option<Wall>,
}

impl Span {
    fn holds(self, at: Wall) -> bool {
        self.from.is_none_or(|from| from <= at) && self.to.is_none_or(|to| to > at)
    }
}

impl Shelf {
    /// Builds a cache bucket from each deck's rates for numbers starting with `digits`.
    fn fill(lists: &[Arc<DeckRows>], digits: Prefix) -> Option<Self> {
        let mut rows: Vec<(Prefix, Row)> = Vec::new();
        let (mut spans, mut known) =
            (SmallVec::from_elem(Span::default(), 1), FxHashMap::from_iter([(Span::default(), 0)]));
        for (place, list) in lists.iter().enumerate() {
            let place = u16::try_from(place).ok()?;
            for price in list.prices_around(digits) {
                if rows.len() == ROOM {
                    return None;
                }
                let span = Span { from: price.from, to: price.to };
                let number = known.get(&span).copied().or_else(|| {
                    let number = u16::try_from(spans.len()).ok()?;
                    spans.push(span);
                    known.insert(span, number);
                    Some(number)
                });
                let cost = match Cost::from(Quote::of_price(list, Some(price), false)) {
                    Cost::Closed(_) => CLOSED,
                    Cost::Amount(amount) => packed(amount),
                    Cost::Unknown => ASK,
                };
                let (cost, span) = number.map_or((ASK, 0), |span| (cost, span));
                rows.push((price.prefix, Row { cost, list: place, span }));
            }
        }
        // Each deck's rows are already sorted, which this sort exploits.
        rows.sort_by_key(|(code, _)| *code);
        let codes = codes(rows.iter().map(|(code, _)| *code));
        Some(Self { codes, rows: rows.iter().map(|(_, row)| *row).collect(), spans })
    }

    /// Fills in each deck's cost: the most recent rate of the longest prefix that has one in effect at `at`.
    fn read(&self, number: Prefix, at: Wall, costs: &mut [Option<Cost>]) {
        let mut left = costs.len();
        // Every prefix of the number is also a prefix of the last entry not above it.
        let mut up_to = self.codes.partition_point(|code| code.prefix <= number);
        while let Some((code, before)) = self.codes[..up_to].split_last() {
            up_to = code.outer as usize;
            if !code.prefix.begins(number) {
                continue;
            }
            let begin = before.last().map_or(0, |before| before.end);
            for row in self.rows[begin as usize..code.end as usize].iter().rev() {
                let cost = &mut costs[usize::from(row.list)];
                if !matches!(cost, Some(Cost::Unknown)) || !self.spans[usize::from(row.span)].holds(at) {
                    continue;
                }
                *cost = match row.cost {
                    ASK => None,
                    CLOSED => Some(Cost::Closed(code.prefix)),
                    amount => Some(Cost::Amount(Decimal::new(amount.into(), PLACES))),
                };
                left -= 1;
            }
            if left == 0 {
                return;
            }
        }
    }
}

/// Builds the prefix entries for sorted rows.
fn codes(rows: impl Iterator<Item = Prefix>) -> Box<[Code]> {
    let mut codes: Vec<Code> = Vec::new();
    for (end, prefix) in (1..).zip(rows) {
        if let Some(last) = codes.last_mut().filter(|last| last.prefix == prefix) {
            last.end = end;
            continue;
        }
        let mut outer = codes.len();
        while outer > 0 && !codes[outer - 1].prefix.begins(prefix) {
            outer = codes[outer - 1].outer as usize;
        }
        codes.push(Code { prefix, outer: outer as u32, end });
    }
    codes.into()
}

/// Packs an amount for a row; `ASK` if it does not fit.
fn packed(amount: Decimal) -> u32 {
    let fits = |cost: &u32| amount.scale() == PLACES && *cost < ASK;
    u32::try_from(amount.mantissa()).ok().filter(fits).unwrap_or(ASK)
}

#[cfg(test)]
mod tests;
