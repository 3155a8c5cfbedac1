//! The result of parsing a file: rows that can be compared with the tables, applied to them, and sent.

use primitives::clock::Wall;
use schema::Name;
use schema::change::Change;
use schema::digits::Prefix;
use schema::error::Error;
use schema::resource::ChangeKeeper;
use schema::row::Row;
use schema::sorted_array::{SortedArray, SortedEntry};
use schema::tables::Tables;
use schema::time::show_short;
use std::fmt;

/// The rows imported from one file. No two have the same key.
pub trait ImportList {
    /// Every row in order.
    fn rows(&self) -> impl Iterator<Item = Row> + '_;

    /// The row count, the range covered, and the changes that the list would make to these tables.
    fn summary(&self, tables: &Tables) -> ChangeSummary;

    /// The report of how the file's columns and lines were interpreted.
    fn report(&self) -> &InterpretationReport;

    /// A few rows as they were understood, for the operator to compare with the file.
    fn samples(&self) -> Vec<SampleRow>;

    /// Copies the values of columns that the file lacks from the existing rows, so that the import leaves those values
    /// unchanged.
    fn complete(&mut self, _tables: &Tables) {}

    /// Keeps what customers and operators have changed in the existing rows, as far as `keeper` says so.
    ///
    /// # Errors
    /// A kept key contradicts the file.
    fn keep_changes(&mut self, _tables: &Tables, _keeper: &mut ChangeKeeper<'_>) -> Result<(), Error> {
        Ok(())
    }

    /// The deck whose rates the list changes, if any.
    fn prices_of(&self) -> Option<&Name> {
        None
    }

    /// Quickly checks that the list applies to these tables. `change` finds the same errors.
    ///
    /// # Errors
    /// Fails if the list cannot be applied.
    fn check(&self, _tables: &Tables) -> Result<(), Vec<Error>> {
        Ok(())
    }

    /// Checks that the tables are valid with these rows, without listing the change as `change` does.
    ///
    /// # Errors
    /// Returns the invalid rows, each with its line if that is known.
    fn fits(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        let mut after = tables.clone();
        self.put_into(&mut after);
        after.validate_since(tables)
    }

    /// Puts the rows into the tables without validation, replacing the existing ones if the list says so.
    fn put_into(&self, tables: &mut Tables);

    /// The change that the list makes to these tables.
    ///
    /// # Errors
    /// Fails if the resulting tables would be invalid.
    fn change(&self, tables: &Tables) -> Result<Change, Vec<Error>> {
        let mut after = tables.clone();
        self.put_into(&mut after);
        after.validate()?;
        Ok(tables.diff(&after))
    }

    /// The rows in order, at most `size` of them at a time.
    fn batches(&self, size: usize) -> impl Iterator<Item = Vec<Row>> + '_ {
        batches(self.rows(), size)
    }
}

/// A report of how a file was interpreted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct InterpretationReport {
    /// Each header, with its field if the column was imported.
    pub columns: Vec<(String, Option<&'static str>)>,
    /// Notes on what was skipped or counted.
    pub notes: Vec<String>,
    /// Warnings that the operator should check.
    pub warnings: Vec<String>,
}

/// One imported row shown as an example: the name and value of each field.
pub type SampleRow = Vec<(&'static str, String)>;

/// The first and the last of `count` rows, and three evenly between them.
pub(super) fn spread<T>(rows: impl Iterator<Item = T>, count: usize) -> impl Iterator<Item = T> {
    let picked: [usize; 5] = std::array::from_fn(|at| at * count.saturating_sub(1) / 4);
    rows.enumerate().filter(move |(at, _)| picked.contains(at)).map(|(_, row)| row)
}

/// A value of a [`SampleRow`] that may be absent.
pub(super) fn optional(value: Option<impl fmt::Display>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}

/// Splits rows into batches of `size`. The last may be shorter.
pub(super) fn batches<T>(mut rows: impl Iterator<Item = T>, size: usize) -> impl Iterator<Item = Vec<T>> {
    std::iter::from_fn(move || {
        let batch: Vec<T> = rows.by_ref().take(size.max(1)).collect();
        (!batch.is_empty()).then_some(batch)
    })
}

/// What a list holds, and what it would change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ChangeSummary {
    /// The number of rows in the list.
    pub rows: usize,
    /// The first prefix or number, in the order of the digits; absent if there is no row.
    pub first: Option<Prefix>,
    /// The last prefix or number.
    pub last: Option<Prefix>,
    /// The earliest and latest effective date among the rates that have one.
    pub begins: Option<(Wall, Wall)>,
    /// Rows whose key is not in the tables.
    pub added: usize,
    /// Rows that differ from the existing row with their key.
    pub changed: usize,
    /// Existing rows that are deleted because the list replaces them.
    pub removed: usize,
    /// Rows that are already in the tables unchanged.
    pub same: usize,
}

impl ChangeSummary {
    /// Counts a key by whether its row existed before, exists now, and is unchanged.
    pub(super) const fn count(&mut self, was: bool, is: bool, alike: bool) {
        match (was, is) {
            (true, true) if !alike => self.changed += 1,
            (true, true) => self.same += 1,
            (false, true) => self.added += 1,
            (true, false) => self.removed += 1,
            (false, false) => {}
        }
    }

    pub(super) fn span(&mut self, digits: Prefix) {
        self.rows += 1;
        self.first = Some(self.first.map_or(digits, |first| first.min(digits)));
        self.last = Some(self.last.map_or(digits, |last| last.max(digits)));
    }

    pub(super) fn begin(&mut self, from: Wall) {
        let (earliest, latest) = self.begins.unwrap_or((from, from));
        self.begins = Some((earliest.min(from), latest.max(from)));
    }
}

/// The summary that an operator reads before confirming.
impl fmt::Display for ChangeSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.rows, if self.rows == 1 { "row" } else { "rows" })?;
        if let (Some(first), Some(last)) = (self.first, self.last) {
            write!(f, ", {first} to {last}")?;
        }
        match self.begins {
            Some((earliest, latest)) if earliest == latest => write!(f, ", effective {}", show_short(earliest))?,
            Some((earliest, latest)) => {
                write!(f, ", effective between {} and {}", show_short(earliest), show_short(latest))?;
            }
            None => {}
        }
        let Self { added, changed, removed, same, .. } = self;
        write!(f, ": {added} added, {changed} changed, {removed} removed, {same} unchanged")
    }
}

/// The line number of each prefix or number seen so far in a file, for detecting duplicates.
#[derive(Debug, Default)]
pub(super) struct DuplicateTracker {
    lines: SortedArray<KeyWithLineNumber>,
}

#[derive(Clone, Copy, Debug)]
struct KeyWithLineNumber {
    key: (u64, u64),
    line: u32,
}

impl SortedEntry for KeyWithLineNumber {
    type Key = (u64, u64);
    const FULL: usize = 512;

    fn key(&self) -> Self::Key {
        self.key
    }
}

impl DuplicateTracker {
    /// Records a key's line. Returns its earlier line if it is a duplicate.
    pub(super) fn again(&mut self, digits: Prefix, from: Option<Wall>, line: u32) -> Option<u32> {
        let key = (digits.word(), from.map_or(0, |from| from.0.saturating_add(1)));
        let before = self.lines.get(key).map(|seen| seen.line);
        if before.is_none() {
            self.lines.put(KeyWithLineNumber { key, line });
        }
        before
    }

    pub(super) fn line(&self, digits: Prefix) -> Option<u32> {
        self.lines.get((digits.word(), 0)).map(|seen| seen.line)
    }
}
