//! Compact storage for the do-not-originate (DNO) list: 8 bytes per number, because such lists have millions.

use crate::digits::E164;
use crate::sorted_array::{SortedArray, SortedEntry, walk};

/// The numbers that never place calls.
#[derive(Clone, Debug, Default)]
pub struct DnoRows {
    numbers: SortedArray<E164>,
}

impl SortedEntry for E164 {
    type Key = Self;
    const FULL: usize = 1024;

    fn key(&self) -> Self {
        *self
    }
}

impl PartialEq for DnoRows {
    fn eq(&self, other: &Self) -> bool {
        let mut equal = self.len() == other.len();
        if equal {
            self.differences(other, |_, _| equal = false);
        }
        equal
    }
}

impl DnoRows {
    /// The number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.numbers.len()
    }

    /// Whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether a number is listed.
    #[must_use]
    pub fn contains(&self, number: E164) -> bool {
        self.numbers.get(number).is_some()
    }

    /// All numbers, in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = E164> + '_ {
        self.numbers.iter().copied()
    }

    /// The numbers >= `from`, or all of them.
    pub(crate) fn iter_from(&self, from: Option<E164>) -> impl Iterator<Item = E164> + '_ {
        from.or_else(|| self.iter().next()).into_iter().flat_map(|first| self.numbers.iter_from(first)).copied()
    }

    /// Adds or replaces a number.
    pub fn put(&mut self, number: E164) {
        self.numbers.put(number);
    }

    pub(crate) fn delete(&mut self, number: E164) {
        self.numbers.remove(number);
    }

    /// Calls `differs` in order with each number that only one of the lists has, and whether that list is `after`.
    pub fn differences(&self, after: &Self, mut differs: impl FnMut(E164, bool)) {
        walk(&self.numbers, &after.numbers, |was, is| {
            if let Some(number) = was.xor(is) {
                differs(*number, is.is_some());
            }
        });
    }
}
