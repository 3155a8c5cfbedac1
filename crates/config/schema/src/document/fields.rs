//! Reads the keys of one row by name, and rejects any key that was not requested.

use super::source::Source;
use super::value::{Read, Value, kind_of};
use std::ops::Range;
use toml::de::DeTable;

/// A TOML table being read into a row.
pub(super) struct Fields<'t, 'i> {
    source: &'t Source,
    owner: &'static str,
    table: &'t DeTable<'i>,
    span: Range<usize>,
    asked: Vec<&'static str>,
    marks: super::Marks,
}

impl<'t, 'i> Fields<'t, 'i> {
    /// Wraps a value that should be a table, and reports an error if it is not.
    pub(super) fn of_value(source: &'t Source, owner: &'static str, value: &'t Value<'i>) -> Option<Self> {
        let Some(table) = value.get_ref().as_table() else {
            let what = format!("`{owner}` is {}, not a table", kind_of(value.get_ref()));
            let heading = super::WITHIN.iter().find(|(within, _)| *within == owner).map(|(_, heading)| *heading);
            let hint = match heading {
                Some(heading) => format!("write `{heading}`, and its keys below"),
                None => "write it with its keys: { key = … }".to_owned(),
            };
            source.report(value.span(), what, hint);
            return None;
        };
        // The span of a `[header]` may cover only the header, or be empty. Its first key is on a later line.
        let span = value.span();
        Some(Self { source, owner, table, span, asked: Vec::new(), marks: Vec::new() })
    }

    /// The byte range in the source text at which the TOML table begins.
    pub(super) fn span(&self) -> Range<usize> {
        self.span.clone()
    }

    /// Reads an optional key.
    pub(super) fn get<T>(&mut self, key: &'static str, read: impl FnOnce(&'t Value<'i>) -> Read<T>) -> Option<T> {
        self.asked.push(key);
        let value = self.table.get(key)?;
        let line = self.source.line(value.span().start);
        if line != self.source.line(self.span.start) {
            self.marks.push((key.into(), line));
        }
        self.read(key, value, read)
    }

    /// Reads a value or list item of this table, reporting errors under its key.
    pub(super) fn read<T>(
        &self,
        key: &str,
        value: &'t Value<'i>,
        read: impl FnOnce(&'t Value<'i>) -> Read<T>,
    ) -> Option<T> {
        match read(value) {
            Ok(read) => Some(read),
            Err(problem) => {
                self.source.report(
                    problem.span,
                    format!("`{key}` of `{}`: {}", self.owner, problem.what),
                    problem.hint,
                );
                None
            }
        }
    }

    /// Reads a required key.
    pub(super) fn need<T>(&mut self, key: &'static str, read: impl FnOnce(&'t Value<'i>) -> Read<T>) -> Option<T> {
        if self.table.get(key).is_none() {
            self.asked.push(key);
            self.misses(key);
            self.source.report(self.span(), format!("`{}` has no `{key}`", self.owner), format!("write `{key} = …`"));
            return None;
        }
        self.get(key, read)
    }

    /// Whether the TOML table contains this key.
    pub(super) fn has(&self, key: &str) -> bool {
        self.table.get(key).is_some()
    }

    /// Whether a key is present with a value other than `false`.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.table.get(key).is_some_and(|value| value.get_ref().as_bool() != Some(false))
    }

    /// Whether a key is an empty list.
    pub(super) fn is_empty_list(&self, key: &str) -> bool {
        self.table.get(key).and_then(|value| value.get_ref().as_array()).is_some_and(|list| list.is_empty())
    }

    /// A nested table.
    pub(super) fn table(&mut self, key: &'static str) -> Option<Self> {
        self.asked.push(key);
        Self::of_value(self.source, key, self.table.get(key)?)
    }

    /// A nested list of tables; `None` if the key is absent.
    pub(super) fn tables(&mut self, key: &'static str) -> Option<Vec<Self>> {
        let items = self.items(key)?;
        Some(items.into_iter().filter_map(|item| Self::of_value(self.source, key, item)).collect())
    }

    /// Like [`Fields::tables`], for items that need not be tables.
    pub(super) fn items(&mut self, key: &'static str) -> Option<Vec<&'t Value<'i>>> {
        self.asked.push(key);
        let value = self.table.get(key)?;
        let Some(items) = value.get_ref().as_array() else {
            let what = format!("`{key}` of `{}` is {}, not a list of tables", self.owner, kind_of(value.get_ref()));
            let hint = match self.owner {
                "plan" | "deck" => format!("write each one as `[[{}.{key}]]`", self.owner),
                _ => format!("write a list of them: {key} = [{{ … }}]"),
            };
            self.source.report(value.span(), what, hint);
            return None;
        };
        Some(items.iter().collect())
    }

    /// Reads a list item as a table, in a list that allows both strings and tables.
    pub(super) fn item(&self, owner: &'static str, value: &'t Value<'i>) -> Option<Self> {
        Self::of_value(self.source, owner, value)
    }

    /// Attributes the next error to `key`, which is missing from the table. JSON has no lines, so its errors name a
    /// field.
    pub(super) fn misses(&self, key: &str) {
        self.source.misses(self.span.start, key);
    }

    /// Reports conflicting keys, at `key` or else at the table.
    pub(super) fn wrong(&self, key: &str, what: &str, hint: &str) {
        if !self.has(key) {
            self.misses(key);
        }
        let span = self.table.get(key).map_or(self.span(), |value| value.span());
        self.source.report(span, format!("`{}`: {what}", self.owner), hint.into());
    }

    /// Finishes a nested table and adopts the line numbers of its keys.
    pub(super) fn absorb(&mut self, inner: Self) {
        let marks = inner.finish();
        self.marks.extend(marks);
    }

    /// Reports the keys that no reader asked for as unknown, and returns the line numbers of the other keys.
    pub(super) fn finish(self) -> super::Marks {
        for (key, _) in self.table.iter().filter(|(key, _)| !self.asked.contains(&&**key.get_ref())) {
            self.source.unknown(key, &format!("`{}`", self.owner), &self.asked);
        }
        self.marks
    }
}
