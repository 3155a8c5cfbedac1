//! Import logic shared by DIDs and SIP users: rows with a unique number or name, compared with their table.

use super::list::ChangeSummary;
use schema::CowMap;
use schema::change::Change;
use schema::digits::E164;
use schema::error::{Error, SourceLine};
use schema::resource::ChangeKeeper;
use schema::row::{Row, RowKey};
use schema::tables::Tables;
use schema::{Name, Number, User};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::path::Path;
use std::sync::Arc;

/// A row with a unique key.
pub(super) trait KeyedRow: PartialEq + Sized {
    /// The row's unique key.
    type Key: Ord + Clone + Display + Debug;

    /// All rows of this type in the tables.
    fn there(tables: &Tables) -> &CowMap<Self::Key, Arc<Self>>;

    fn row(row: Arc<Self>) -> Row;

    /// The inverse of [`Self::row`]; `None` for a row of another table.
    fn of_row(row: Row) -> Option<Arc<Self>>;

    fn row_key(key: Self::Key) -> RowKey;

    /// Extracts this row type's key from a `RowKey`; `None` if it is the key of another table.
    fn key_of(key: &RowKey) -> Option<&Self::Key>;
}

impl KeyedRow for Number {
    type Key = E164;

    fn there(tables: &Tables) -> &CowMap<E164, Arc<Self>> {
        tables.numbers()
    }

    fn row(row: Arc<Self>) -> Row {
        Row::Number(row)
    }

    fn of_row(row: Row) -> Option<Arc<Self>> {
        if let Row::Number(row) = row { Some(row) } else { None }
    }

    fn row_key(key: E164) -> RowKey {
        RowKey::Number(key)
    }

    fn key_of(key: &RowKey) -> Option<&E164> {
        if let RowKey::Number(number) = key { Some(number) } else { None }
    }
}

impl KeyedRow for User {
    type Key = Name;

    fn there(tables: &Tables) -> &CowMap<Name, Arc<Self>> {
        tables.users()
    }

    fn row(row: Arc<Self>) -> Row {
        Row::User(row)
    }

    fn of_row(row: Row) -> Option<Arc<Self>> {
        if let Row::User(row) = row { Some(row) } else { None }
    }

    fn row_key(key: Name) -> RowKey {
        RowKey::User(key)
    }

    fn key_of(key: &RowKey) -> Option<&Name> {
        if let RowKey::User(name) = key { Some(name) } else { None }
    }
}

/// The rows of a file, by key.
#[derive(Debug)]
pub(super) struct RowsByKey<T: KeyedRow> {
    /// Whether these rows replace the whole table.
    pub(super) replace: bool,
    pub(super) rows: BTreeMap<T::Key, Arc<T>>,
}

impl<T: KeyedRow> RowsByKey<T> {
    pub(super) const fn new(replace: bool) -> Self {
        Self { replace, rows: BTreeMap::new() }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.rows.values().cloned().map(T::row)
    }

    /// The table's rows that are deleted because the list does not have them.
    fn gone<'t>(&'t self, tables: &'t Tables) -> impl Iterator<Item = &'t T::Key> {
        T::there(tables).keys().filter(|key| self.replace && !self.rows.contains_key(*key))
    }

    /// See [`crate::ImportList::keep_changes`].
    pub(super) fn keep_changes(&mut self, tables: &Tables, keeper: &mut ChangeKeeper<'_>) -> Result<(), Error> {
        let unlisted: Vec<T::Key> = self.gone(tables).cloned().collect();
        self.rows.retain(|_, row| !keeper.keeps_deleted(&T::row(Arc::clone(row))));
        for row in self.rows.values_mut() {
            if let Some(merged) = T::of_row(keeper.merge_imported(&T::row(Arc::clone(row)))?) {
                *row = merged;
            }
        }
        for key in unlisted {
            let Some(stored) = T::there(tables).get(&key) else { continue };
            if keeper.keeps_unlisted(&T::row(Arc::clone(stored))) {
                self.rows.insert(key, Arc::clone(stored));
            }
        }
        Ok(())
    }

    /// Counts the rows that the import would add, change, remove or leave unchanged.
    pub(super) fn count(&self, tables: &Tables, summary: &mut ChangeSummary) {
        for (key, row) in &self.rows {
            let was = T::there(tables).get(key);
            summary.count(was.is_some(), true, was == Some(row));
        }
        self.gone(tables).for_each(|_| summary.count(true, false, false));
    }

    pub(super) fn put_into(&self, tables: &mut Tables) {
        let gone: Vec<RowKey> = self.gone(tables).cloned().map(T::row_key).collect();
        gone.iter().for_each(|key| tables.delete(key));
        self.rows().for_each(|row| tables.put(row));
    }

    /// The change to the tables, if the result is valid. Otherwise the errors, each with `file` and its row's line if
    /// known.
    pub(super) fn change(
        &self,
        tables: &Tables,
        file: Option<&Arc<Path>>,
        line: impl Fn(&T::Key) -> Option<u32>,
    ) -> Result<Change, Vec<Error>> {
        let mut after = tables.clone();
        self.put_into(&mut after);
        let placed = |error: Error| {
            let Error::Row { key, what, hint } = error else { return error };
            let known = T::key_of(&key)
                .and_then(|own| Some((own.to_string(), SourceLine { file: file.cloned()?, line: line(own)? })));
            match known {
                Some((own, place)) => Error::Written { place, what: format!("{own}: {what}"), hint },
                None => Error::Row { key, what, hint },
            }
        };
        match after.validate_since(tables) {
            Ok(()) => Ok(tables.diff(&after)),
            Err(errors) => Err(errors.into_iter().map(placed).collect()),
        }
    }
}
