//! Compact storage for the rates of a deck: 40 bytes each, because a deck may have a million.

use crate::breakout::Breakout;
use crate::digits::{MAX_DIGITS, Prefix};
use crate::row::Row;
use crate::rows::{Deck, Price, Rate};
use crate::runs::{Entry, Runs, walk};
use clock::Wall;
use rust_decimal::Decimal;
use std::sync::Arc;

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
        self.rates.packed.len()
    }

    /// Whether the deck has no rates.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether any prefix is blocked.
    #[must_use]
    pub const fn has_closed(&self) -> bool {
        self.rates.closed > 0
    }

    /// The rates, ordered by prefix, then by effective date.
    pub fn rates(&self) -> impl Iterator<Item = Rate> + '_ {
        self.prices().map(|price| price.of_deck(&self.head.name))
    }

    /// The rates of the prefixes >= `prefix`, in order.
    pub(crate) fn rates_from(&self, prefix: Prefix) -> impl Iterator<Item = Rate> + '_ {
        self.rates.packed.iter_from((prefix.word(), 0)).map(|packed| self.rates.unpack(packed).of_deck(&self.head.name))
    }

    /// Like [`DeckRows::rates`], without the deck name.
    pub fn prices(&self) -> impl Iterator<Item = Price> + '_ {
        self.rates.iter()
    }

    /// Every `every`-th rate, as a sample of a large deck.
    pub fn sample(&self, every: usize) -> impl Iterator<Item = Price> + '_ {
        self.rates.packed.iter().step_by(every.max(1)).map(|packed| self.rates.unpack(packed))
    }

    /// The rate with this key.
    #[must_use]
    pub fn rate(&self, prefix: Prefix, from: Option<Wall>) -> Option<Rate> {
        self.rates.get(prefix, from).map(|price| price.of_deck(&self.head.name))
    }

    /// The rate for a call to `number` starting at `at`: the most recent rate of the longest prefix that has one in
    /// effect. A prefix's expired rates are skipped linearly.
    #[must_use]
    pub fn price(&self, number: Prefix, at: Wall) -> Option<Price> {
        self.rates.price(number, at)
    }

    /// Every rate that could apply to a number starting with `digits`: first those of shorter prefixes, shortest first,
    /// then those of prefixes that start with `digits`. Each prefix's rates are ordered by effective date.
    pub fn prices_around(&self, digits: Prefix) -> impl Iterator<Item = Price> + '_ {
        let above = (0..digits.len()).filter(move |length| self.rates.lengths[*length] > 0).flat_map(move |length| {
            let code = digits.first(length).word();
            self.rates.packed.iter_from((code, 0)).take_while(move |packed| packed.prefix == code)
        });
        let begun = move |packed: &&Packed| digits.begins(Prefix::of_packed(packed.prefix));
        let below = self.rates.packed.iter_from((digits.word(), 0)).take_while(begun);
        above.chain(below).map(|packed| self.rates.unpack(packed))
    }

    /// The longer prefixes that start with `digits`, in order, repeated once per rate.
    pub fn codes_below(&self, digits: Prefix) -> impl Iterator<Item = Prefix> + '_ {
        let codes = self.rates.packed.iter_from((digits.word() + 1, 0)).map(|packed| Prefix::of_packed(packed.prefix));
        codes.take_while(move |code| digits.begins(*code))
    }

    /// Calls `tell` with the prefix of each rate added, removed or changed since `before`.
    pub fn codes_changed_since(&self, before: &Self, mut tell: impl FnMut(Prefix)) {
        before.rates.differences(&self.rates, |was, is| {
            if let Some(price) = is.or(was) {
                tell(price.prefix);
            }
        });
    }

    /// The deck's header, then its rates.
    pub fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        std::iter::once(Row::Deck(self.head.clone())).chain(self.rates().map(|rate| Row::Rate(rate.into())))
    }

    pub(crate) const fn body(&self) -> &Rates {
        &self.rates
    }

    pub(super) fn put(&mut self, price: &Price) {
        self.rates.put(price);
    }

    pub(super) fn delete(&mut self, prefix: Prefix, from: Option<Wall>) {
        self.rates.delete(prefix, from);
    }
}

/// Rates ordered by prefix, then by effective date.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rates {
    packed: Runs<Packed>,
    /// Rates that do not fit into [`Packed`]. Each also has a placeholder among the packed rates. Changing such a rate
    /// copies the placeholder's chunk, so a chunk that two decks share always stands for the same rates.
    wide: Runs<Wide>,
    /// The number of rates whose prefix is blocked.
    closed: usize,
    /// The number of rates per prefix length, so that lookups can skip unused lengths.
    lengths: [u32; MAX_DIGITS + 1],
}

/// Equal if they have equal rates.
impl PartialEq for Rates {
    fn eq(&self, other: &Self) -> bool {
        let mut equal = self.packed.len() == other.packed.len();
        if equal {
            self.differences(other, |_, _| equal = false);
        }
        equal
    }
}

impl Rates {
    pub(crate) const fn len(&self) -> usize {
        self.packed.len()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Price> + '_ {
        self.packed.iter().map(|packed| self.unpack(packed))
    }

    /// The rates of exactly this prefix, by start of validity.
    pub(crate) fn of_prefix(&self, prefix: Prefix) -> impl Iterator<Item = Price> + '_ {
        let own = self.packed.iter_from((prefix.word(), 0)).take_while(move |packed| packed.prefix == prefix.word());
        own.map(|packed| self.unpack(packed))
    }

    pub(crate) fn get(&self, prefix: Prefix, from: Option<Wall>) -> Option<Price> {
        self.packed.get((prefix.word(), pack_moment(from))).map(|packed| self.unpack(packed))
    }

    pub(crate) fn put(&mut self, price: &Price) {
        let (packed, wide) = pack(price);
        if self.closed > 0 && self.packed.get(packed.key()).is_some_and(Packed::is_closed) {
            self.closed -= 1;
        }
        self.closed += usize::from(price.closed);
        match wide {
            Some(wide) => self.wide.put(wide),
            None if self.wide.len() > 0 => drop(self.wide.remove(packed.key())),
            None => {}
        }
        let before = self.packed.len();
        self.packed.put(packed);
        self.lengths[price.prefix.len()] += u32::from(self.packed.len() > before);
    }

    pub(crate) fn delete(&mut self, prefix: Prefix, from: Option<Wall>) {
        let key = (prefix.word(), pack_moment(from));
        if self.closed > 0 && self.packed.get(key).is_some_and(Packed::is_closed) {
            self.closed -= 1;
        }
        self.lengths[prefix.len()] -= u32::from(self.packed.remove(key));
        self.wide.remove(key);
    }

    /// Calls `differs` with the old and new rate of each difference from `after`, in order.
    pub(crate) fn differences(&self, after: &Self, mut differs: impl FnMut(Option<Price>, Option<Price>)) {
        walk(&self.packed, &after.packed, |was, is| {
            if was == is && was.is_none_or(|packed| !packed.is_wide()) {
                return;
            }
            let (was, is) = (was.map(|packed| self.unpack(packed)), is.map(|packed| after.unpack(packed)));
            if was != is {
                differs(was, is);
            }
        });
    }

    pub(crate) fn price(&self, number: Prefix, at: Wall) -> Option<Price> {
        let (moment, mut sought) = (pack_moment(Some(at)), number);
        let mut place = self.packed.last_up_to((number.word(), moment))?;
        loop {
            let packed = self.packed.at(place);
            if packed.prefix == sought.word() {
                if packed.lasts_past(moment) {
                    return Some(self.unpack(packed));
                }
                place = self.packed.before(place)?;
                continue;
            }
            // Any prefix of `sought` that sorts no later than this entry is also a prefix of this entry, so no match
            // can be longer than their common prefix.
            let common = Prefix::of_packed(packed.prefix).common(sought);
            sought = sought.first((0..=common).rev().find(|length| self.lengths[*length] > 0)?);
            place = self.packed.last_up_to_before(place, (sought.word(), moment))?;
        }
    }

    fn unpack(&self, packed: &Packed) -> Price {
        let prefix = Prefix::of_packed(packed.prefix);
        let (from, to) = (unpack_moment(packed.from >> 16), unpack_moment(packed.to >> 16));
        let closed = packed.is_closed();
        if let Some(wide) = packed.is_wide().then(|| self.wide.get(packed.key())).flatten() {
            let &Wide { rate, connect_fee, initial, next, destination, .. } = wide;
            return Price { prefix, rate, connect_fee, initial, next, from, to, closed, destination };
        }
        Price {
            prefix,
            rate: unpack_money(packed.rate),
            connect_fee: unpack_money(packed.connect_fee >> NAME_BITS),
            initial: (packed.from & 0xffff) as u32,
            next: (packed.to & (CLOSED - 1)) as u32,
            from,
            to,
            closed,
            destination: Breakout::of_number((packed.connect_fee & ((1 << NAME_BITS) - 1)) as u32),
        }
    }
}

/// A rate packed into five 64-bit words.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Packed {
    prefix: u64,
    /// The start time, with `initial` in the low 16 bits.
    from: u64,
    /// The end time, followed by the [`CLOSED`] bit and 15 bits of `next`.
    to: u64,
    /// The price per minute: a 59-bit decimal coefficient, with the scale in the low bits.
    rate: u64,
    /// The connect fee, packed like `rate` but with a shorter coefficient. The low [`NAME_BITS`] hold the index of the
    /// destination name.
    connect_fee: u64,
}

/// An impossible decimal scale, marking an entry stored as `Wide`.
const WIDE: u64 = 31;

/// The flag for a blocked prefix.
const CLOSED: u64 = 1 << 15;

/// The number of bits for the index of a rate's destination name. It is too few only if a process imports more than a
/// million distinct names.
const NAME_BITS: u32 = 20;

impl Packed {
    const fn is_wide(&self) -> bool {
        self.rate == WIDE
    }

    const fn is_closed(&self) -> bool {
        self.to & CLOSED != 0
    }

    /// Whether a rate that has already started is still valid at `moment`.
    const fn lasts_past(&self, moment: u64) -> bool {
        let to = self.to >> 16;
        to == 0 || to > moment
    }
}

impl Entry for Packed {
    type Key = (u64, u64);
    const FULL: usize = 128;

    fn key(&self) -> Self::Key {
        (self.prefix, self.from >> 16)
    }
}

/// A rate that does not fit the packed form: an amount is negative or too long (18 digits, 12 for a fee), an increment
/// exceeds nine hours, or its name's index is beyond a million.
#[derive(Clone, Copy, Debug)]
struct Wide {
    key: (u64, u64),
    rate: Decimal,
    connect_fee: Decimal,
    initial: u32,
    next: u32,
    destination: Breakout,
}

impl Entry for Wide {
    type Key = (u64, u64);
    const FULL: usize = 128;

    fn key(&self) -> Self::Key {
        self.key
    }
}

fn pack(price: &Price) -> (Packed, Option<Wide>) {
    let &Price { prefix, rate, connect_fee, initial, next, from, to, closed, destination } = price;
    let (prefix, from, to) = (prefix.word(), pack_moment(from), pack_moment(to));
    let closed = if closed { CLOSED } else { 0 };
    let has_room = u64::from(initial) <= 0xffff && u64::from(next) < CLOSED && destination.number() >> NAME_BITS == 0;
    let fee = pack_money(connect_fee).filter(|fee| has_room && fee.leading_zeros() >= NAME_BITS);
    match pack_money(rate).zip(fee) {
        Some((rate, fee)) => {
            let (from, to) = (from << 16 | u64::from(initial), to << 16 | closed | u64::from(next));
            let connect_fee = fee << NAME_BITS | u64::from(destination.number());
            (Packed { prefix, from, to, rate, connect_fee }, None)
        }
        None => {
            let packed = Packed { prefix, from: from << 16, to: to << 16 | closed, rate: WIDE, connect_fee: 0 };
            (packed, Some(Wide { key: (prefix, from), rate, connect_fee, initial, next, destination }))
        }
    }
}

/// The latest representable time, about 10,000 years from now. Later times are clamped; RFC 3339 cannot express them
/// anyway.
const LAST: u64 = (1 << 48) - 2;

/// Packs an optional time into an integer that sorts chronologically, with `None` first.
fn pack_moment(moment: Option<Wall>) -> u64 {
    moment.map_or(0, |moment| moment.0.min(LAST) + 1)
}

fn unpack_moment(packed: u64) -> Option<Wall> {
    packed.checked_sub(1).map(Wall)
}

/// Packs an amount into 64 bits, if it fits. The scale is preserved, so that `0.0100` stays `0.0100`.
fn pack_money(money: Decimal) -> Option<u64> {
    let coefficient = u64::try_from(money.mantissa()).ok().filter(|coefficient| *coefficient < 1 << 59)?;
    (!money.is_sign_negative()).then_some(coefficient << 5 | u64::from(money.scale()))
}

fn unpack_money(packed: u64) -> Decimal {
    let (low, middle) = ((packed >> 5) as u32, (packed >> 37) as u32);
    Decimal::from_parts(low, middle, 0, false, (packed & 31) as u32)
}

#[cfg(test)]
mod tests;
