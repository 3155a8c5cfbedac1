//! The erasures that a node remembers, for rows that arrive later and for copies outside the history.

use crate::day::day_of;
use crate::error::{Result, failed};
use crate::term::{self, IndexTerm};
use cdr::{Cdr, Column, digits};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A request to erase a number from the calls that started before a time. It holds only hashes of the number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct NumberErasure {
    pub(crate) term: IndexTerm,
    digits: usize,
    hash: u64,
    pub(crate) until: Wall,
}

proto::convert!(NumberErasure, Erasure);

impl NumberErasure {
    pub(crate) fn new(number: &str, until: Wall) -> Result<Self> {
        let digits = cdr::digits_to_erase(number)?;
        let term = IndexTerm::number(&digits).ok_or_else(|| failed("the number has no index term"))?;
        Ok(Self { term, digits: digits.len(), hash: hash(&digits), until })
    }

    /// Erases every number from the calls that started before `until`, and so replaces all erasures up to then. It
    /// sorts first. Releases before protocol 16 match no number with it.
    pub(crate) const fn of_all(until: Wall) -> Self {
        Self { term: IndexTerm { bucket: 0, tag: [0; 2] }, digits: 0, hash: 0, until }
    }

    pub(crate) const fn is_of_all(&self) -> bool {
        self.digits == 0
    }

    fn has_number_of(&self, other: &Self) -> bool {
        (self.term, self.digits, self.hash) == (other.term, other.digits, other.hash)
    }

    /// Whether a search for the erased number would match this one.
    fn matches(&self, number: &str) -> bool {
        let digits = digits(number);
        digits.len().checked_sub(self.digits).is_some_and(|start| hash(&digits[start..]) == self.hash)
    }

    /// A summand of [`NumberErasures::checksum`].
    const fn checksum(&self) -> u64 {
        self.hash.wrapping_mul(self.until.0 | 1)
    }
}

fn hash(digits: &str) -> u64 {
    let [first @ .., _, _, _, _, _, _, _, _] = term::hash(u64::MAX, digits);
    u64::from_le_bytes(first)
}

/// A set of erasures, without those that another implies. Nodes that merge their sets in any order get the same one.
#[derive(Clone, Debug, Default)]
pub(crate) struct NumberErasures {
    sorted: Vec<NumberErasure>,
    /// The time of [`NumberErasure::of_all`]; 0 without one.
    horizon: Wall,
    checksum: u64,
}

impl FromIterator<NumberErasure> for NumberErasures {
    fn from_iter<I: IntoIterator<Item = NumberErasure>>(erasures: I) -> Self {
        let mut all = Vec::from_iter(erasures);
        let horizon = all.iter().filter(|it| it.is_of_all()).map(|it| it.until).max().unwrap_or_default();
        all.retain(|it| it.is_of_all() || it.until > horizon);
        all.sort();
        let sorted: Vec<_> =
            all.chunk_by(NumberErasure::has_number_of).filter_map(|same| same.last().copied()).collect();
        let checksum = sorted.iter().fold(horizon.0, |sum, erasure| sum.wrapping_add(erasure.checksum()));
        Self { sorted, horizon, checksum }
    }
}

impl NumberErasures {
    pub(crate) fn iter(&self) -> impl Iterator<Item = NumberErasure> {
        self.sorted.iter().copied()
    }

    fn with_term(&self, term: IndexTerm) -> impl Iterator<Item = &NumberErasure> {
        self.sorted[self.sorted.partition_point(|it| it.term < term)..].iter().take_while(move |it| it.term == term)
    }

    /// Whether the set has this erasure, or one that implies it.
    pub(crate) fn contains(&self, erasure: &NumberErasure) -> bool {
        erasure.until <= self.horizon
            || self.with_term(erasure.term).any(|it| it.has_number_of(erasure) && it.until >= erasure.until)
    }

    /// The times of the erasures of all other numbers.
    pub(crate) fn times_except(&self, erasure: &NumberErasure) -> Vec<Wall> {
        self.iter().filter(|it| !it.is_of_all() && !it.has_number_of(erasure)).map(|it| it.until).collect()
    }

    /// A number that differs between different sets.
    pub(crate) const fn checksum(&self) -> u64 {
        self.checksum
    }

    /// The row without the erased parties; `None` if it has none of them.
    pub(crate) fn apply(&self, row: &Cdr) -> Option<Cdr> {
        if self.sorted.is_empty() {
            return None;
        }
        row.erased(|number| self.covers(number, || row.time(Column::Started).unwrap_or_else(|| row.ended())))
    }

    fn covers(&self, number: &str, started: impl Fn() -> Wall) -> bool {
        let Some(term) = IndexTerm::number(number) else { return false };
        self.horizon > Wall(0) && started() < self.horizon
            || self.with_term(term).any(|it| it.matches(number) && started() < it.until)
    }
}

/// The history's erasures and retention, for data that is served from elsewhere: CSV files, events and SIP traces.
#[derive(Clone, Debug, Default)]
pub struct RedactionRules {
    pub(crate) erasures: Arc<NumberErasures>,
    pub(crate) first_day: u64,
    pub(crate) first_unmasked_day: u64,
}

impl RedactionRules {
    /// The row without the numbers that the history no longer has; `None` if it has them all.
    #[must_use]
    pub fn apply(&self, row: &Cdr) -> Option<Cdr> {
        let day = day_of(row.ended());
        if day < self.first_day {
            return row.erased(|_| true);
        }
        let erased = self.erasures.apply(row);
        if day < self.first_unmasked_day { Some(erased.as_ref().unwrap_or(row).masked()) } else { erased }
    }

    /// The row without the erased parties, whatever its age; `None` if it has none of them.
    #[must_use]
    pub fn erased(&self, row: &Cdr) -> Option<Cdr> {
        self.erasures.apply(row)
    }

    /// A number that changes with every erasure.
    #[must_use]
    pub fn checksum(&self) -> u64 {
        self.erasures.checksum()
    }

    /// Whether any number is erased.
    #[must_use]
    pub fn has_erasures(&self) -> bool {
        !self.erasures.sorted.is_empty()
    }

    /// Whether text about a call that `started` then contains an erased number.
    #[must_use]
    pub fn is_mentioned(&self, text: &str, started: Wall) -> bool {
        let mut numbers =
            text.split(|sign: char| !sign.is_ascii_digit()).filter(|it| it.len() >= cdr::MIN_NUMBER_SUFFIX_DIGITS);
        self.has_erasures() && numbers.any(|number| self.erasures.covers(number, || started))
    }
}
