//! The erasures that a node remembers, for rows that arrive later and for copies outside the history.

use crate::day::day_of;
use crate::error::{Result, failed};
use crate::term::{self, Term};
use cdr::{Cdr, Column, digits};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A request to erase a number from the calls that started before a time. It holds only hashes of the number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Erasure {
    pub(crate) term: Term,
    digits: usize,
    hash: u64,
    pub(crate) until: Wall,
}

proto::convert!(Erasure, Erasure);

impl Erasure {
    pub(crate) fn new(number: &str, until: Wall) -> Result<Self> {
        let digits = cdr::digits_to_erase(number)?;
        let term = Term::number(&digits).ok_or_else(|| failed("the number has no index term"))?;
        Ok(Self { term, digits: digits.len(), hash: hash(&digits), until })
    }

    /// Whether a search for the erased number would match this one.
    fn matches(&self, number: &str) -> bool {
        let digits = digits(number);
        digits.len().checked_sub(self.digits).is_some_and(|start| hash(&digits[start..]) == self.hash)
    }

    /// A summand of [`Erasures::checksum`].
    const fn checksum(&self) -> u64 {
        self.hash.wrapping_mul(self.until.0 | 1)
    }
}

fn hash(digits: &str) -> u64 {
    let [first @ .., _, _, _, _, _, _, _, _] = term::hash(u64::MAX, digits);
    u64::from_le_bytes(first)
}

/// A set of erasures.
#[derive(Clone, Debug, Default)]
pub(crate) struct Erasures(BTreeMap<Term, Vec<Erasure>>);

impl FromIterator<Erasure> for Erasures {
    fn from_iter<I: IntoIterator<Item = Erasure>>(erasures: I) -> Self {
        let mut by_term: BTreeMap<Term, Vec<Erasure>> = BTreeMap::new();
        for erasure in erasures {
            by_term.entry(erasure.term).or_default().push(erasure);
        }
        Self(by_term)
    }
}

impl Erasures {
    pub(crate) fn iter(&self) -> impl Iterator<Item = Erasure> {
        self.0.values().flatten().copied()
    }

    pub(crate) fn contains(&self, erasure: &Erasure) -> bool {
        self.0.get(&erasure.term).is_some_and(|known| known.contains(erasure))
    }

    /// A number that differs between different sets.
    pub(crate) fn checksum(&self) -> u64 {
        self.iter().fold(0, |sum, erasure| sum.wrapping_add(erasure.checksum()))
    }

    /// The row without the erased parties; `None` if it has none of them.
    pub(crate) fn apply(&self, row: &Cdr) -> Option<Cdr> {
        if self.0.is_empty() {
            return None;
        }
        row.erased(|number| self.covers(number, || row.time(Column::Started).unwrap_or_default()))
    }

    fn covers(&self, number: &str, started: impl Fn() -> Wall) -> bool {
        let mut erasures = Term::number(number).and_then(|term| self.0.get(&term)).into_iter().flatten();
        erasures.any(|it| it.matches(number) && started() < it.until)
    }
}

/// The history's erasures and retention, for data that is served from elsewhere: CSV files, events and SIP traces.
#[derive(Clone, Debug, Default)]
pub struct Redaction {
    pub(crate) erasures: Arc<Erasures>,
    pub(crate) first_day: u64,
    pub(crate) first_unmasked_day: u64,
}

impl Redaction {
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

    /// Whether any number is erased.
    #[must_use]
    pub fn has_erasures(&self) -> bool {
        !self.erasures.0.is_empty()
    }

    /// Whether text about a call that `started` then contains an erased number.
    #[must_use]
    pub fn is_mentioned(&self, text: &str, started: Wall) -> bool {
        let mut numbers = text.split(|sign: char| !sign.is_ascii_digit()).filter(|it| it.len() >= cdr::SUFFIX_DIGITS);
        self.has_erasures() && numbers.any(|number| self.erasures.covers(number, || started))
    }
}
