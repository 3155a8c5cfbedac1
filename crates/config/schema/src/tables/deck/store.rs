//! Compact storage for rates: 40 bytes each, or 48 with a qualifier, because a deck may have a million.

use crate::breakout::DestinationName;
use crate::digits::{MAX_PHONE_NUMBER_DIGITS, Prefix};
use crate::qualifier::{CallRatingClass, QualifierMatchRank, RateQualifier};
use crate::rows::{Price, ShortCalls};
use crate::sorted_array::{SortedArray, SortedEntry, walk};
use primitives::clock::Wall;
use rust_decimal::Decimal;

/// How a stored rate holds its qualifier. Unqualified rates use `()`, which takes no space.
pub(super) trait QualifierSlot: Copy + Ord + Default {
    fn get(self) -> RateQualifier;

    /// A key that no rate of `prefix` that has started by `moment` exceeds, and every later one does.
    fn last_key(prefix: u64, moment: u64) -> (u64, u64, Self);
}

impl QualifierSlot for () {
    fn get(self) -> RateQualifier {
        RateQualifier::NONE
    }

    fn last_key(prefix: u64, moment: u64) -> (u64, u64, Self) {
        (prefix, moment, ())
    }
}

impl QualifierSlot for RateQualifier {
    fn get(self) -> Self {
        self
    }

    fn last_key(prefix: u64, moment: u64) -> (u64, u64, Self) {
        // `NONE` sorts first, and no qualified rate has it.
        (prefix, moment + 1, Self::NONE)
    }
}

/// Rates ordered by prefix, then by effective date, then by qualifier.
#[derive(Clone, Debug, Default)]
pub(super) struct RateStore<Q: QualifierSlot> {
    pub(super) packed: SortedArray<PackedRate<Q>>,
    /// Rates that do not fit into [`PackedRate`]. Each also has a placeholder among the packed rates. Changing such a
    /// rate copies the placeholder's chunk, so a chunk that two decks share always stands for the same rates.
    pub(super) wide: SortedArray<WideRate<Q>>,
    /// The number of rates whose prefix is blocked.
    pub(super) closed: usize,
    /// The number of rates per prefix length, so that lookups can skip unused lengths.
    pub(super) lengths: [u32; MAX_PHONE_NUMBER_DIGITS + 1],
}

impl<Q: QualifierSlot> RateStore<Q> {
    pub(super) const fn len(&self) -> usize {
        self.packed.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Price> + '_ {
        self.packed.iter().map(|packed| self.unpack(packed))
    }

    /// Every `every`-th rate.
    pub(super) fn sample(&self, every: usize) -> impl Iterator<Item = Price> + '_ {
        self.packed.iter().step_by(every.max(1)).map(|packed| self.unpack(packed))
    }

    /// The rates from the first with a prefix >= `first`, while `holds` is true of their prefix.
    pub(super) fn range(&self, first: Prefix, holds: impl Fn(Prefix) -> bool) -> impl Iterator<Item = Price> {
        let rows = self.packed.iter_from((first.word(), 0, Q::default()));
        rows.take_while(move |packed| holds(Prefix::of_packed(packed.prefix))).map(|packed| self.unpack(packed))
    }

    /// Whether any rate has a prefix of this length.
    pub(super) const fn has_length(&self, length: usize) -> bool {
        self.lengths[length] > 0
    }

    pub(super) const fn has_closed(&self) -> bool {
        self.closed > 0
    }

    pub(super) fn get(&self, prefix: Prefix, from: Option<Wall>, qualifier: Q) -> Option<Price> {
        self.packed.get((prefix.word(), pack_moment(from), qualifier)).map(|packed| self.unpack(packed))
    }

    pub(super) fn put(&mut self, price: &Price, qualifier: Q) {
        let (packed, wide) = pack(price, qualifier);
        if self.closed > 0 && self.packed.get(packed.key()).is_some_and(PackedRate::is_closed) {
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

    pub(super) fn delete(&mut self, prefix: Prefix, from: Option<Wall>, qualifier: Q) {
        let key = (prefix.word(), pack_moment(from), qualifier);
        if self.closed > 0 && self.packed.get(key).is_some_and(PackedRate::is_closed) {
            self.closed -= 1;
        }
        self.lengths[prefix.len()] -= u32::from(self.packed.remove(key));
        self.wide.remove(key);
    }

    /// Calls `differs` with the old and new rate of each difference from `after`, in order.
    pub(super) fn differences(&self, after: &Self, mut differs: impl FnMut(Option<Price>, Option<Price>)) {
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

    /// The most recent rate in effect of the longest prefix of `number` that has one.
    pub(super) fn price(&self, number: Prefix, at: Wall) -> Option<Price> {
        let mut found = None;
        self.search(number, at, |packed| {
            found = Some(self.unpack(packed));
            false
        });
        found
    }

    /// Calls `take` with each rate in effect for `number` that applies to the call, longest prefix and most recent
    /// first.
    pub(super) fn each_fitting(
        &self,
        number: Prefix,
        at: Wall,
        class: &CallRatingClass<'_>,
        mut take: impl FnMut(QualifierMatchRank, Price),
    ) {
        self.search(number, at, |packed| {
            if let Some(fit) = class.fit(packed.qualifier.get()) {
                take(fit, self.unpack(packed));
            }
            true
        });
    }

    /// Visits the rates in effect for `number`, longest prefix and most recent first, while `go_on` returns `true`.
    fn search(&self, number: Prefix, at: Wall, mut go_on: impl FnMut(&PackedRate<Q>) -> bool) -> Option<()> {
        let (moment, mut sought) = (pack_moment(Some(at)), number);
        let mut place = self.packed.last_up_to(Q::last_key(number.word(), moment))?;
        loop {
            let packed = self.packed.at(place);
            if packed.prefix == sought.word() {
                if packed.lasts_past(moment) && !go_on(packed) {
                    return Some(());
                }
                place = self.packed.before(place)?;
                continue;
            }
            // Any prefix of `sought` that sorts no later than this entry is also a prefix of this entry, so no match
            // can be longer than their common prefix.
            let common = Prefix::of_packed(packed.prefix).common(sought);
            sought = sought.first((0..=common).rev().find(|length| self.lengths[*length] > 0)?);
            place = self.packed.last_up_to_before(place, Q::last_key(sought.word(), moment))?;
        }
    }

    fn unpack(&self, packed: &PackedRate<Q>) -> Price {
        let prefix = Prefix::of_packed(packed.prefix);
        let (from, to) = (unpack_moment(packed.from >> 16), unpack_moment(packed.to >> 16));
        let (closed, qualifier) = (packed.is_closed(), packed.qualifier.get());
        if let Some(wide) = packed.is_wide().then(|| self.wide.get(packed.key())).flatten() {
            let &WideRate { rate, first_rate, connect_fee, initial, next, destination, short_calls, .. } = wide;
            return Price {
                prefix,
                qualifier,
                rate,
                first_rate,
                connect_fee,
                initial,
                next,
                from,
                to,
                closed,
                destination,
                short_calls,
            };
        }
        Price {
            prefix,
            qualifier,
            rate: unpack_money(packed.rate),
            first_rate: None,
            short_calls: ShortCalls::NONE,
            connect_fee: unpack_money(packed.connect_fee >> DESTINATION_NAME_INDEX_BITS),
            initial: (packed.from & 0xffff) as u32,
            next: (packed.to & (PACKED_RATE_CLOSED_FLAG - 1)) as u32,
            from,
            to,
            closed,
            destination: DestinationName::of_number(
                (packed.connect_fee & ((1 << DESTINATION_NAME_INDEX_BITS) - 1)) as u32,
            ),
        }
    }
}

/// A rate packed into five 64-bit words, and a sixth if it has a qualifier.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PackedRate<Q> {
    prefix: u64,
    qualifier: Q,
    /// The start time, with `initial` in the low 16 bits.
    from: u64,
    /// The end time, followed by the [`PACKED_RATE_CLOSED_FLAG`] bit and 15 bits of `next`.
    to: u64,
    /// The price per minute: a 59-bit decimal coefficient, with the scale in the low bits.
    rate: u64,
    /// The connect fee, packed like `rate` but with a shorter coefficient. The low [`DESTINATION_NAME_INDEX_BITS`] hold
    /// the index of the destination name.
    connect_fee: u64,
}

/// An impossible decimal scale, marking an entry stored as `WideRate`.
const WIDE_RATE_MARKER: u64 = 31;

/// The flag for a blocked prefix.
const PACKED_RATE_CLOSED_FLAG: u64 = 1 << 15;

/// The number of bits for the index of a rate's destination name. It is too few only if a process imports more than a
/// million distinct names.
const DESTINATION_NAME_INDEX_BITS: u32 = 20;

impl<Q> PackedRate<Q> {
    pub(super) const fn is_wide(&self) -> bool {
        self.rate == WIDE_RATE_MARKER
    }

    const fn is_closed(&self) -> bool {
        self.to & PACKED_RATE_CLOSED_FLAG != 0
    }

    /// Whether a rate that has already started is still valid at `moment`.
    const fn lasts_past(&self, moment: u64) -> bool {
        let to = self.to >> 16;
        to == 0 || to > moment
    }
}

impl<Q: QualifierSlot> SortedEntry for PackedRate<Q> {
    type Key = (u64, u64, Q);
    const FULL: usize = 128;

    fn key(&self) -> Self::Key {
        (self.prefix, self.from >> 16, self.qualifier)
    }
}

/// A rate that does not fit the packed form: an amount is negative or too long (18 digits, 12 for a fee), an increment
/// exceeds nine hours, its name's index is beyond a million, or it has a `first_rate` or terms for short calls.
#[derive(Clone, Copy, Debug)]
pub(super) struct WideRate<Q> {
    key: (u64, u64, Q),
    rate: Decimal,
    first_rate: Option<Decimal>,
    connect_fee: Decimal,
    initial: u32,
    next: u32,
    destination: DestinationName,
    short_calls: ShortCalls,
}

impl<Q: QualifierSlot> SortedEntry for WideRate<Q> {
    type Key = (u64, u64, Q);
    const FULL: usize = 128;

    fn key(&self) -> Self::Key {
        self.key
    }
}

fn pack<Q: QualifierSlot>(price: &Price, qualifier: Q) -> (PackedRate<Q>, Option<WideRate<Q>>) {
    let &Price {
        prefix,
        qualifier: _,
        rate,
        first_rate,
        connect_fee,
        initial,
        next,
        from,
        to,
        closed,
        destination,
        short_calls,
    } = price;
    let (prefix, from, to) = (prefix.word(), pack_moment(from), pack_moment(to));
    let closed = if closed { PACKED_RATE_CLOSED_FLAG } else { 0 };
    let has_room = u64::from(initial) <= 0xffff
        && u64::from(next) < PACKED_RATE_CLOSED_FLAG
        && destination.number() >> DESTINATION_NAME_INDEX_BITS == 0;
    let fee = pack_money(connect_fee).filter(|fee| has_room && fee.leading_zeros() >= DESTINATION_NAME_INDEX_BITS);
    match pack_money(rate).zip(fee).filter(|_| first_rate.is_none() && short_calls.is_none()) {
        Some((rate, fee)) => {
            let (from, to) = (from << 16 | u64::from(initial), to << 16 | closed | u64::from(next));
            let connect_fee = fee << DESTINATION_NAME_INDEX_BITS | u64::from(destination.number());
            (PackedRate { prefix, qualifier, from, to, rate, connect_fee }, None)
        }
        None => {
            let packed = PackedRate {
                prefix,
                qualifier,
                from: from << 16,
                to: to << 16 | closed,
                rate: WIDE_RATE_MARKER,
                connect_fee: 0,
            };
            (
                packed,
                Some(WideRate {
                    key: (prefix, from, qualifier),
                    rate,
                    first_rate,
                    connect_fee,
                    initial,
                    next,
                    destination,
                    short_calls,
                }),
            )
        }
    }
}

/// The latest representable time, about 10,000 years from now. Later times are clamped; RFC 3339 cannot express them
/// anyway.
pub(super) const MAX_RATE_TIMESTAMP_MS: u64 = (1 << 48) - 2;

/// Packs an optional time into an integer that sorts chronologically, with `None` first.
fn pack_moment(moment: Option<Wall>) -> u64 {
    moment.map_or(0, |moment| moment.0.min(MAX_RATE_TIMESTAMP_MS) + 1)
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
