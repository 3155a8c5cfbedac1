//! Reads the keys of one row by name, and rejects any key that was not requested.

use super::value::{SpannedTomlValue, ValueError, ValueResult, items, kind_of, table_to_json};
use std::borrow::Cow;
use std::ops::Range;
use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

/// The nested TOML tables, with their headers.
pub(crate) const NESTED_TABLES: [(&str, &str); 7] = [
    ("fee", "[[account.fee]]"),
    ("bundle", "[[account.bundle]]"),
    ("rate", "[[deck.rate]]"),
    ("route", "[[plan.route]]"),
    ("ingress", "[trunk.ingress]"),
    ("egress", "[trunk.egress]"),
    ("emergency", "[[screen.emergency]]"),
];

/// The TOML keys of one row, each with its line number.
pub(crate) type KeyLineNumbers = Vec<(Cow<'static, str>, u32)>;

/// The file that a table is read from, which collects the errors.
pub(crate) trait ErrorReporter {
    /// The number of the line that contains a byte offset.
    fn line(&self, offset: usize) -> u32;

    fn report(&self, span: Range<usize>, what: String, hint: String);

    /// Notes that the next error is about `key`, which the table at `offset` lacks.
    fn misses(&self, offset: usize, key: &str);

    /// Reports a key that `owner` does not have.
    fn unknown(&self, key: &Spanned<DeString<'_>>, owner: &str, known: &[&str]);
}

/// Discards all errors.
struct NullReporter;

impl ErrorReporter for NullReporter {
    fn line(&self, _: usize) -> u32 {
        1
    }
    fn report(&self, _: Range<usize>, _: String, _: String) {}
    fn misses(&self, _: usize, _: &str) {}
    fn unknown(&self, _: &Spanned<DeString<'_>>, _: &str, _: &[&str]) {}
}

/// A TOML table being read into a row.
pub(crate) struct FieldReader<'t, 'i> {
    source: &'t dyn ErrorReporter,
    owner: &'static str,
    /// The key that errors name, if the table stands for a string in that list.
    list: Option<&'static str>,
    table: &'t DeTable<'i>,
    span: Range<usize>,
    asked: Vec<&'static str>,
    marks: KeyLineNumbers,
    is_partial: bool,
}

impl<'t, 'i> FieldReader<'t, 'i> {
    /// Wraps a value that should be a table, and reports an error if it is not.
    pub(crate) fn of_value(
        source: &'t dyn ErrorReporter,
        owner: &'static str,
        value: &'t SpannedTomlValue<'i>,
    ) -> Option<Self> {
        let Some(table) = value.get_ref().as_table() else {
            let what = format!("`{owner}` is {}, not a table", kind_of(value.get_ref()));
            let heading = NESTED_TABLES.iter().find(|(within, _)| *within == owner).map(|(_, heading)| *heading);
            let hint = match heading {
                Some(heading) => format!("write `{heading}`, and its keys below"),
                None => "write it with its keys: { key = … }".to_owned(),
            };
            source.report(value.span(), what, hint);
            return None;
        };
        // The span of a `[header]` may cover only the header, or be empty. Its first key is on a later line.
        let span = value.span();
        Some(Self { source, owner, list: None, table, span, asked: Vec::new(), marks: Vec::new(), is_partial: false })
    }

    /// Stops reporting missing and conflicting keys, also of nested tables, because more keys are added later. The
    /// entries of lists must still be complete.
    pub(crate) const fn allow_partial(&mut self) {
        self.is_partial = true;
    }

    /// The keys as written.
    pub(crate) fn to_json(&self) -> serde_json::Value {
        table_to_json(self.table)
    }

    /// The byte range in the source text at which the TOML table begins.
    pub(crate) fn span(&self) -> Range<usize> {
        self.span.clone()
    }

    /// Reads TOML text, ignoring the errors of `read`.
    pub(super) fn unchecked<T>(text: &str, read: fn(&mut FieldReader<'_, '_>) -> Option<T>) -> Option<T> {
        let table = Spanned::new(0..0, DeValue::Table(DeTable::parse(text).ok()?.into_inner()));
        read(&mut FieldReader::of_value(&NullReporter, "", &table)?)
    }

    /// Notes that the table may have this key, and returns its value.
    pub(crate) fn ask(&mut self, key: &'static str) -> Option<&'t SpannedTomlValue<'i>> {
        if self.asked.last() != Some(&key) {
            self.asked.push(key);
        }
        self.table.get(key)
    }

    /// Reads a key and notes its line; `None` if it is absent, or after an error has been reported.
    pub(crate) fn get<T>(
        &mut self,
        key: &'static str,
        read: impl FnOnce(&'t SpannedTomlValue<'i>) -> ValueResult<T>,
    ) -> Option<T> {
        match read(self.mark(key)?) {
            Ok(read) => Some(read),
            Err(problem) => {
                self.invalid(key, problem);
                None
            }
        }
    }

    fn mark(&mut self, key: &'static str) -> Option<&'t SpannedTomlValue<'i>> {
        let value = self.ask(key)?;
        let line = self.source.line(value.span().start);
        // A partial table is checked later, and if it is nested, its first line is not the row's.
        if self.is_partial || line != self.source.line(self.span.start) {
            self.marks.push((key.into(), line));
        }
        Some(value)
    }

    fn invalid(&self, key: &str, ValueError { span, what, hint }: ValueError) {
        self.source.report(span, format!("`{}` of `{}`: {what}", self.list.unwrap_or(key), self.owner), hint);
    }

    /// Reports that a required key is missing.
    pub(crate) fn lacks(&self, key: &str) {
        if self.is_partial {
            return;
        }
        self.misses(key);
        self.source.report(self.span(), format!("`{}` has no `{key}`", self.owner), format!("write `{key} = …`"));
    }

    /// The value of a key as written, which may be invalid.
    pub(crate) fn peek(&self, key: &str) -> Option<&'t DeValue<'i>> {
        self.table.get(key).map(Spanned::get_ref)
    }

    /// Like [`FieldReader::peek`], for a string.
    pub(crate) fn text(&self, key: &str) -> Option<&'t str> {
        self.peek(key)?.as_str()
    }

    /// Whether the TOML table contains this key.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.table.get(key).is_some()
    }

    /// Whether a key is present with a value other than `false`.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.table.get(key).is_some_and(|value| value.get_ref().as_bool() != Some(false))
    }

    /// Whether a key is an empty list.
    pub(crate) fn is_empty_list(&self, key: &str) -> bool {
        self.table.get(key).and_then(|value| value.get_ref().as_array()).is_some_and(|list| list.is_empty())
    }

    /// A nested table.
    pub(crate) fn table(&mut self, key: &'static str) -> Option<Self> {
        let inner = Self::of_value(self.source, key, self.ask(key)?)?;
        Some(Self { is_partial: self.is_partial, ..inner })
    }

    /// A nested list of tables; `None` if the key is absent.
    pub(crate) fn tables(&mut self, key: &'static str) -> Option<Vec<Self>> {
        let value = self.ask(key)?;
        let Some(items) = value.get_ref().as_array() else {
            let what = format!("`{key}` of `{}` is {}, not a list of tables", self.owner, kind_of(value.get_ref()));
            let hint = match self.owner {
                "plan" | "deck" => format!("write each one as `[[{}.{key}]]`", self.owner),
                _ => format!("write a list of them: {key} = [{{ … }}]"),
            };
            self.source.report(value.span(), what, hint);
            return None;
        };
        Some(items.iter().filter_map(|item| Self::of_value(self.source, key, item)).collect())
    }

    /// Reads each table of a list; `None` if the value is not a list. A string stands for a table whose only key is
    /// `short_form`. The entries' line numbers are discarded, because they would be mistaken for those of this table.
    pub(super) fn each_table(
        &mut self,
        key: &'static str,
        short_form: Option<&'static str>,
        read: &mut dyn FnMut(&mut FieldReader<'_, '_>),
    ) -> Option<()> {
        let mut read_entry = |mut entry: FieldReader<'_, '_>| {
            read(&mut entry);
            entry.finish();
        };
        let Some(only) = short_form.filter(|_| !self.peek(key).is_some_and(DeValue::is_table)) else {
            self.tables(key)?.into_iter().for_each(read_entry);
            return Some(());
        };
        for item in self.get(key, items)? {
            if item.get_ref().is_str() {
                let table = DeTable::from_iter([(Spanned::new(item.span(), Cow::Borrowed(only)), item.clone())]);
                let table = Spanned::new(item.span(), DeValue::Table(table));
                read_entry(FieldReader { list: Some(key), ..FieldReader::of_value(self.source, self.owner, &table)? });
            } else if let Some(entry) = Self::of_value(self.source, key, item) {
                read_entry(entry);
            }
        }
        Some(())
    }

    /// Attributes the next error to `key`, which is missing from the table. JSON has no lines, so its errors name a
    /// field.
    pub(crate) fn misses(&self, key: &str) {
        if !self.is_partial {
            self.source.misses(self.span.start, key);
        }
    }

    /// Reports conflicting keys, at `key` or else at the table.
    pub(crate) fn wrong(&self, key: &str, what: &str, hint: &str) {
        if self.is_partial {
            return;
        }
        if !self.has(key) {
            self.misses(key);
        }
        let span = self.table.get(key).map_or(self.span(), |value| value.span());
        self.source.report(span, format!("`{}`: {what}", self.owner), hint.into());
    }

    /// Finishes a nested table and adopts the line numbers of its keys.
    pub(crate) fn absorb(&mut self, inner: Self) {
        let marks = inner.finish();
        self.marks.extend(marks);
    }

    /// Reports the keys that no reader asked for as unknown, and returns the line numbers of the other keys.
    pub(crate) fn finish(self) -> KeyLineNumbers {
        for (key, _) in self.table.iter().filter(|(key, _)| !self.asked.contains(&&**key.get_ref())) {
            self.source.unknown(key, &format!("`{}`", self.owner), &self.asked);
        }
        self.marks
    }
}
