//! Masking and erasure of personal data in CDR rows. Neither changes a column that amounts or totals depend on.

use crate::term::{self, Term};
use cdr::{Cdr, Column, digits};
use clock::Wall;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// How many characters at the end of a number are masked.
const MASKED: usize = 4;
/// What replaces an erased number.
const ERASED: &str = "erased";
/// The fewest digits of a number to erase. Shorter ones would match other subscribers.
const ERASED_DIGITS: usize = 7;

const CALLER: [Column; 2] = [Column::CallerIn, Column::CallerOut];
const CALLED: [Column; 4] = [Column::CalledIn, Column::CalledOut, Column::CalledE164, Column::Lrn];

/// Replaces the last characters of each number with `x`, and removes the users and SIP Call-IDs.
pub(crate) fn mask(row: &Cdr) -> Cdr {
    let hide = |number: &str| {
        let length = if number == ERASED { 0 } else { number.chars().count().min(MASKED) };
        number.chars().take(number.chars().count() - length).chain(std::iter::repeat_n('x', length)).collect()
    };
    replace(row, true, true, hide)
}

/// Replaces the numbers of the caller, the called party or both.
fn replace(row: &Cdr, caller: bool, called: bool, hide: impl Fn(&str) -> String) -> Cdr {
    // A user agent may put its number or address into the Call-ID.
    let mut changes = vec![(Column::IngressCallId, String::new()), (Column::EgressCallId, String::new())];
    let sides = [(caller, &CALLER[..], Column::IngressUser), (called, &CALLED[..], Column::EgressUser)];
    for (_, numbers, user) in sides.into_iter().filter(|(is_hidden, ..)| *is_hidden) {
        let known = numbers.iter().filter(|column| !row.get(**column).is_empty());
        changes.extend(known.map(|column| (*column, hide(row.get(*column)))));
        changes.push((user, String::new()));
    }
    if called && let Ok(mut charges) = serde_json::from_str::<Vec<Value>>(row.get(Column::OtherCharges)) {
        for number in charges.iter_mut().filter_map(|charge| charge.get_mut("number")) {
            *number = hide(number.as_str().unwrap_or_default()).into();
        }
        changes.push((Column::OtherCharges, Value::from(charges).to_string()));
    }
    row.with(&changes.iter().map(|(column, value)| (*column, value.as_str())).collect::<Vec<_>>())
}

/// A request to erase a number from the calls that started before a time. It holds only hashes of the number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Erasure {
    pub(crate) term: Term,
    digits: usize,
    hash: u64,
    pub(crate) until: Wall,
}

impl Erasure {
    pub(crate) fn new(number: &str, until: Wall) -> Result<Self, String> {
        let digits = digits(number);
        let term = Term::number(number).filter(|_| digits.len() >= ERASED_DIGITS);
        let term = term.ok_or_else(|| format!("a number to erase needs at least {ERASED_DIGITS} digits"))?;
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
        let is_erased = |column: &Column| {
            let number = row.get(*column);
            let mut erasures = Term::number(number).and_then(|term| self.0.get(&term)).into_iter().flatten();
            erasures.any(|it| it.matches(number) && row.time(Column::Started).unwrap_or_default() < it.until)
        };
        // Many subscribers share an LRN, so it identifies none of them.
        let (caller, called) = (CALLER.iter().any(is_erased), CALLED[..3].iter().any(is_erased));
        (caller || called).then(|| replace(row, caller, called, |_| ERASED.to_owned()))
    }
}
