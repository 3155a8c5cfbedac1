//! One CDR row.

use crate::amount::Amount;
use crate::column::{COLUMN_COUNT, Column};
use jiff::Timestamp;
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

/// The columns in the order of a map's keys, which spares sorting or searching for each row.
static COLUMNS_BY_NAME: LazyLock<[Column; COLUMN_COUNT]> = LazyLock::new(|| {
    let mut columns = Column::ALL;
    columns.sort_unstable_by_key(|column| column.name());
    columns
});

/// One CDR row, with the values that its CSV file has. They share one allocation, because rows come in millions.
#[derive(Clone, PartialEq, Eq)]
pub struct Cdr {
    text: String,
    ends: [u32; COLUMN_COUNT],
}

impl Cdr {
    /// Builds a row from values in column order. Missing trailing values are empty, as in rows of earlier releases, and
    /// those of later releases are dropped.
    pub fn from_values<S: AsRef<str>>(values: impl IntoIterator<Item = S>) -> Self {
        let (mut text, mut values) = (String::with_capacity(512), values.into_iter().fuse());
        let ends = std::array::from_fn(|_| {
            if let Some(value) = values.next() {
                text.push_str(value.as_ref());
            }
            u32::try_from(text.len()).expect("a CDR row is smaller than 4 GB")
        });
        Self { text, ends }
    }

    /// Like [`Self::from_values`] for values that are already joined, with the offset in bytes at which each ends.
    /// `None` unless every value is UTF-8, and the last one ends with `text`.
    #[must_use]
    pub fn from_joined(text: &[u8], offsets: impl IntoIterator<Item = usize>) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?;
        let (mut ends, mut start) = ([u32::try_from(text.len()).ok()?; COLUMN_COUNT], 0);
        for (end, offset) in ends.iter_mut().zip(offsets) {
            text.get(start..offset)?;
            (*end, start) = (u32::try_from(offset).ok()?, offset);
        }
        (start == text.len()).then(|| Self { text: text.to_owned(), ends })
    }

    /// Builds a row from values by column name.
    #[must_use]
    pub fn from_map(values: &BTreeMap<String, String>) -> Self {
        let (mut row, mut columns) = ([""; COLUMN_COUNT], COLUMNS_BY_NAME.iter().peekable());
        for (name, value) in values.iter().filter(|(_, value)| !value.is_empty()) {
            while columns.next_if(|column| column.name() < name.as_str()).is_some() {}
            if let Some(&column) = columns.next_if(|column| column.name() == name) {
                row[column as usize] = value;
            }
        }
        Self::from_values(row)
    }

    /// The values by column name.
    #[must_use]
    pub fn to_map(&self) -> BTreeMap<String, String> {
        COLUMNS_BY_NAME.iter().map(|&column| (column.name().to_owned(), self.get(column).to_owned())).collect()
    }

    /// A copy with some values replaced.
    #[must_use]
    pub fn with(&self, changes: &[(Column, &str)]) -> Self {
        let changed = |column| changes.iter().find(|(changed, _)| *changed == column).map(|(_, value)| *value);
        Self::from_values(Column::ALL.map(|column| changed(column).unwrap_or_else(|| self.get(column))))
    }

    /// A column's value; empty if it is unknown.
    #[must_use]
    #[inline]
    pub fn get(&self, column: Column) -> &str {
        let index = column as usize;
        let start = index.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        &self.text[start as usize..self.ends[index] as usize]
    }

    /// All values in column order.
    pub fn values(&self) -> impl Iterator<Item = &str> {
        Column::ALL.into_iter().map(|column| self.get(column))
    }

    /// The value of an integer column.
    #[must_use]
    pub fn integer(&self, column: Column) -> Option<u64> {
        self.get(column).parse().ok()
    }

    /// The value of an amount column.
    #[must_use]
    pub fn amount(&self, column: Column) -> Option<Amount> {
        Amount::parse(self.get(column))
    }

    /// The value of a time column.
    #[must_use]
    pub fn time(&self, column: Column) -> Option<Wall> {
        let time: Timestamp = Some(self.get(column)).filter(|text| !text.is_empty())?.parse().ok()?;
        u64::try_from(time.as_millisecond()).ok().map(Wall)
    }

    /// The row's unique key.
    #[must_use]
    pub fn id(&self) -> &str {
        self.get(Column::Id)
    }

    /// When the attempt ended. This time decides the hour, day and billing period of the row.
    #[must_use]
    pub fn ended(&self) -> Wall {
        self.time(Column::Ended).unwrap_or_default()
    }

    /// Whether this is the last row of its call.
    #[must_use]
    pub fn is_final(&self) -> bool {
        self.get(Column::Final) == "true"
    }

    /// Whether the attempt was answered.
    #[must_use]
    pub fn is_answered(&self) -> bool {
        !self.get(Column::Answered).is_empty()
    }

    /// Whether the row only corrects the duration and the amounts of an earlier one.
    #[must_use]
    pub fn is_correction(&self) -> bool {
        !self.get(Column::Corrects).is_empty()
    }

    /// The customer of the row: its `payer`, or the calling account if the row names none.
    #[must_use]
    pub fn customer(&self) -> &str {
        self.first_of(Column::Payer, Column::IngressAccount)
    }

    /// The called number in E.164, or as received if the row has none.
    #[must_use]
    pub fn called_number(&self) -> &str {
        self.first_of(Column::CalledE164, Column::CalledIn)
    }

    pub(crate) fn first_of(&self, column: Column, fallback: Column) -> &str {
        Some(self.get(column)).filter(|value| !value.is_empty()).unwrap_or_else(|| self.get(fallback))
    }
}

impl Default for Cdr {
    fn default() -> Self {
        Self { text: String::new(), ends: [0; COLUMN_COUNT] }
    }
}

impl fmt::Debug for Cdr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = Column::ALL.into_iter().filter(|column| !self.get(*column).is_empty());
        f.debug_map().entries(known.map(|column| (column.name(), self.get(column)))).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_values_must_end_between_characters() {
        let joined = |offsets: &[usize]| Cdr::from_joined("aé".as_bytes(), offsets.iter().copied());
        assert_eq!(joined(&[1, 1, 3]), Some(Cdr::from_values(["a", "", "é"])));
        for wrong in [&[2, 3][..], &[3, 1, 3], &[1], &[4]] {
            assert_eq!(joined(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn a_map_may_lack_columns_and_have_unknown_ones() {
        let row = Cdr::from_values(Column::ALL.map(Column::name));
        let mut map = row.to_map();
        assert!(map.len() == COLUMN_COUNT && map.iter().all(|(name, value)| name == value));
        map.extend(["a", "ended_later", "zz"].map(|name| (name.to_owned(), "x".to_owned())));
        map.remove("payer");
        assert_eq!(Cdr::from_map(&map), row.with(&[(Column::Payer, "")]));
    }
}
