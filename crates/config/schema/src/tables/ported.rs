//! Compact storage for ported numbers: 16 bytes each, because a country has tens of millions.

use crate::digits::E164;
use crate::routing_number::RoutingNumber;
use crate::rows::Ported;
use crate::sorted_array::{SortedArray, SortedEntry, walk};

/// Ported numbers with their routing numbers.
#[derive(Clone, Debug, Default)]
pub struct PortedRows {
    rows: SortedArray<Ported>,
}

impl SortedEntry for Ported {
    type Key = E164;
    const FULL: usize = 512;

    fn key(&self) -> E164 {
        self.number
    }
}

/// Equal if they have equal numbers.
impl PartialEq for PortedRows {
    fn eq(&self, other: &Self) -> bool {
        let mut equal = self.len() == other.len();
        if equal {
            self.differences(other, |_, _| equal = false);
        }
        equal
    }
}

impl PortedRows {
    /// The number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The routing number of a ported number.
    #[must_use]
    pub fn get(&self, number: E164) -> Option<RoutingNumber> {
        self.rows.get(number).map(|row| row.lrn)
    }

    /// All entries, ordered by number.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Ported> + '_ {
        self.rows.iter().copied()
    }

    /// The entries with numbers >= `from`, or all of them.
    pub(crate) fn iter_from(&self, from: Option<E164>) -> impl Iterator<Item = Ported> + '_ {
        let first = from.or_else(|| self.iter().next().map(|row| row.number));
        first.into_iter().flat_map(|first| self.rows.iter_from(first)).copied()
    }

    /// Adds or replaces a number.
    pub fn put(&mut self, row: Ported) {
        self.rows.put(row);
    }

    pub(crate) fn delete(&mut self, number: E164) {
        self.rows.remove(number);
    }

    /// Calls `differs` with the old and new row of each difference from `after`, in order.
    pub fn differences(&self, after: &Self, mut differs: impl FnMut(Option<Ported>, Option<Ported>)) {
        walk(&self.rows, &after.rows, |was, is| {
            if was != is {
                differs(was.copied(), is.copied());
            }
        });
    }
}
