//! A document's rows with their source locations. There may be millions, so data that they share is interned.

use crate::column::fields::KeyLineNumbers;
use crate::error::{Error, SourceLine};
use crate::row::{Row, RowKey};
use crate::rows::{Destination, Name};
use rustc_hash::FxHashSet;
use std::path::Path;
use std::sync::Arc;

/// The most row names that are interned while a document is read.
const MAX_INTERNED_ROW_NAMES: usize = 1_000;

/// The most duplicate rows reported.
const MAX_REPORTED_DUPLICATES: usize = 100;

/// A row and its source location.
#[derive(Clone, Debug)]
struct LocatedRow {
    row: Row,
    file: Arc<Path>,
    line: u32,
    /// The keys that are not on the row's first line, with their line offsets.
    marks: Arc<KeyLineNumbers>,
}

/// A document's rows. They can be looked up by key after [`LocatedRows::settle`].
#[derive(Clone, Debug, Default)]
pub(super) struct LocatedRows {
    list: Vec<LocatedRow>,
    marks: FxHashSet<Arc<KeyLineNumbers>>,
    names: FxHashSet<Name>,
}

impl LocatedRows {
    /// Adds a row. `marks` has absolute line numbers.
    pub(super) fn add(&mut self, mut row: Row, SourceLine { file, line }: SourceLine, mut marks: KeyLineNumbers) {
        memory_budget::check();
        marks.iter_mut().for_each(|(_, at)| *at = at.wrapping_sub(line));
        let marks = self.marks.get(&marks).cloned().unwrap_or_else(|| {
            let new = Arc::new(marks);
            self.marks.insert(Arc::clone(&new));
            new
        });
        if let Row::Number(number) = &mut row {
            let number = Arc::make_mut(number);
            number.account.iter_mut().for_each(|name| self.share(name));
            if let Destination::Trunk(name) | Destination::User(name) | Destination::Plan(name) = &mut number.to {
                self.share(name);
            }
        }
        self.list.push(LocatedRow { row, file, line, marks });
    }

    fn share(&mut self, name: &mut Name) {
        match self.names.get(name) {
            Some(known) => name.clone_from(known),
            None if self.names.len() < MAX_INTERNED_ROW_NAMES => {
                self.names.insert(name.clone());
            }
            None => {}
        }
    }

    /// Sorts the rows by key. Of duplicates the first is kept and the others are reported.
    pub(super) fn settle(&mut self) -> Vec<Error> {
        self.list.sort_by_key(|written| written.row.key());
        let (mut errors, mut last) = (Vec::new(), None::<(RowKey, SourceLine)>);
        self.list.retain(|written| {
            let (key, place) = (written.row.key(), written.place(""));
            let Some((_, first)) = last.as_ref().filter(|(last, _)| *last == key) else {
                last = Some((key, place));
                return true;
            };
            if errors.len() < MAX_REPORTED_DUPLICATES {
                let what = format!("`{key}` is written a second time, first at {first}");
                errors.push(Error::Written { place, what, hint: "remove or rename one of them".into() });
            }
            false
        });
        errors
    }

    pub(super) const fn len(&self) -> usize {
        self.list.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Row> {
        self.list.iter().map(|written| &written.row)
    }

    pub(super) fn has(&self, key: &RowKey) -> bool {
        self.get(key).is_some()
    }

    /// The line of a row's field, or of the row if the field has no line of its own.
    pub(super) fn place(&self, key: &RowKey, field: &str) -> Option<SourceLine> {
        self.get(key).map(|written| written.place(field))
    }

    /// Every row with its location and the lines of its keys.
    pub(super) fn places(&self) -> impl Iterator<Item = (&Row, SourceLine, KeyLineNumbers)> {
        self.list.iter().map(|written| {
            let marks = written.marks.iter().map(|(name, below)| (name.clone(), written.line.wrapping_add(*below)));
            (&written.row, written.place(""), marks.collect())
        })
    }

    fn get(&self, key: &RowKey) -> Option<&LocatedRow> {
        let at = self.list.binary_search_by(|written| written.row.key().cmp(key)).ok()?;
        self.list.get(at)
    }
}

impl LocatedRow {
    fn place(&self, field: &str) -> SourceLine {
        let below = self.marks.iter().find(|(name, _)| *name == field).map_or(0, |(_, below)| *below);
        SourceLine { file: Arc::clone(&self.file), line: self.line.wrapping_add(below) }
    }
}
