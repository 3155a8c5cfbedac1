//! The `table!` macro, and the fields that hold other declared tables.

use super::field::{FieldDeclaration, FieldValue};
use super::fields::FieldReader;
use super::output::TomlRowOutput;
use super::{Column, JsonType, TableDescription, ValueType};
use std::sync::Arc;

/// Declares a struct together with its columns, or with `impl NAME` the columns of an existing struct.
///
/// A field is written `name: Type = FIELD`, where `FIELD` is a [`FieldDeclaration`] of that type. The doc comments are the
/// descriptions in the manual, the API and the console. Fields are stored in the order of their declaration,
/// which is part of a row's digest, so do not reorder them.
///
/// - `#[section(heading = "…", since = 13)]` calls these methods of [`TableDescription`].
/// - `#[check(function)]` checks columns against each other, once the required ones have been read.
macro_rules! table {
    (
        $(#[doc = $about:literal])+ $(#[section $section:tt])? $(#[check $check:tt])?
        #[derive $derive:tt] $(#[serde $serde:tt])?
        $vis:vis struct $name:ident {
            $($(#[doc = $doc:literal])+ $(#[serde $stored:tt])? $field:ident: $ty:ty = $declaration:expr,)+
        }
    ) => {
        $(#[doc = $about])+ #[derive $derive] $(#[serde $serde])?
        $vis struct $name {
            $($(#[doc = $doc])+ $(#[serde $stored])? $vis $field: $ty,)+
        }

        $crate::column::table::table! {
            $(#[doc = $about])+ $(#[section $section])? $(#[check $check])?
            impl $name { $($(#[doc = $doc])+ $field: $ty = $declaration,)+ }
        }
    };
    (
        $(#[doc = $about:literal])+ $(#[section($($option:ident = $setting:expr),+)])? $(#[check($check:path)])?
        impl $name:ident { $($(#[doc = $doc:literal])+ $field:ident: $ty:ty = $declaration:expr,)+ }
    ) => {
        const _: () = {
            use $crate::column::{TableDescription, field::FieldDeclaration, fields::FieldReader, output::TomlRowOutput, table::DeclaredTable};
            use std::sync::LazyLock;

            struct FieldDeclarations {
                $($field: FieldDeclaration<$ty>,)+
            }
            static DECLARED_FIELDS: LazyLock<FieldDeclarations> = LazyLock::new(|| FieldDeclarations {
                $($field: FieldDeclaration::<$ty>::named($declaration, stringify!($field), concat!($($doc),+)),)+
            });
            static TABLE_DESCRIPTION: LazyLock<TableDescription> = LazyLock::new(|| {
                TableDescription::new(concat!($($about, "\n"),+), &[$(DECLARED_FIELDS.$field.columns()),+])
                    $($(.$option($setting))+)?
            });

            impl DeclaredTable for $name {
                fn section() -> &'static TableDescription {
                    &TABLE_DESCRIPTION
                }

                fn read(fields: &mut FieldReader<'_, '_>) -> Option<Self> {
                    let declared = &*DECLARED_FIELDS;
                    // Read every key before giving up, or the rest would be reported as unknown.
                    $(let $field = declared.$field.read(fields);)+
                    let row = Self { $($field: $field?,)+ };
                    $($check(&row, fields);)?
                    Some(row)
                }

                fn write(&self, output: &mut TomlRowOutput) {
                    let declared = &*DECLARED_FIELDS;
                    $(declared.$field.write(&self.$field, output);)+
                }
            }
        };
    };
}
pub(crate) use table;

/// A type whose columns are declared with `table!`.
pub(crate) trait DeclaredTable: FieldValue {
    fn section() -> &'static TableDescription;

    /// Reads the keys and reports their errors; `None` if a required one is missing or invalid.
    fn read(fields: &mut FieldReader<'_, '_>) -> Option<Self>;

    fn write(&self, output: &mut TomlRowOutput);
}

macro_rules! declared_behind {
    ($($pointer:ident),+) => {$(
        impl<T: DeclaredTable> DeclaredTable for $pointer<T> {
            fn section() -> &'static TableDescription {
                T::section()
            }

            fn read(fields: &mut FieldReader<'_, '_>) -> Option<Self> {
                T::read(fields).map(Self::new)
            }

            fn write(&self, output: &mut TomlRowOutput) {
                T::write(self, output);
            }
        }
    )+};
}
declared_behind!(Box, Arc);

impl TableDescription {
    pub(crate) fn new(about: &str, fields: &[&[Column]]) -> Self {
        let mut columns = fields.concat();
        // Adjacent fields may share a key. The first describes it.
        columns.dedup_by_key(|column| column.key);
        let about = about.trim().replace("\n ", "\n");
        Self { heading: "", about, columns, since: 1, is_partial: false, short_form: None, export_order: &[] }
    }

    pub(crate) fn heading(self, heading: &'static str) -> Self {
        Self { heading, ..self }
    }

    /// Rows are refused until all nodes support this inter-node protocol version.
    pub(crate) fn since(self, since: u32) -> Self {
        Self { since, ..self }
    }

    /// Puts these keys first in the manual, forms and CSV downloads.
    pub(crate) fn order(mut self, order: &[&str]) -> Self {
        self.columns.sort_by_key(|column| rank(order, column.key));
        self
    }

    /// Puts these keys first in exported TOML.
    pub(crate) fn export_order(self, export_order: &'static [&'static str]) -> Self {
        Self { export_order, ..self }
    }

    /// In a list, a string stands for a table that has only this key.
    pub(crate) fn string_means(self, key: &'static str) -> Self {
        Self { short_form: Some(key), ..self }
    }

    /// Adds the key below which the rows of another table are written.
    pub(crate) fn child<T>(mut self, rows: FieldDeclaration<T>) -> Self {
        self.columns.push(rows.column);
        self
    }

    /// Sorts the keys of a row for an export.
    pub(crate) fn sort(&self, output: &mut TomlRowOutput) {
        output.entries.sort_by_key(|entry| rank(self.export_order, entry.key));
    }

    fn link(&'static self, noun: &str) -> Column {
        let anchor = self.heading.to_lowercase().replace(' ', "-").replace(['`', '[', ']', '.'], "");
        Column::new(ValueType::new(JsonType::Object(self)), format!("[{noun}](#{anchor})"))
    }
}

fn rank(order: &[&str], key: &str) -> usize {
    order.iter().position(|first| *first == key).unwrap_or(order.len())
}

/// A row with the declared defaults. `required` has its other keys, as TOML.
pub(crate) fn defaults<T: DeclaredTable>(required: &str) -> T {
    FieldReader::unchecked(required, T::read).expect("all required keys are given")
}

/// A nested table.
pub(crate) fn nested<T: DeclaredTable>() -> FieldDeclaration<T> {
    FieldDeclaration::new(
        T::section().link("table"),
        Box::new(|column, fields| {
            let mut inner = fields.table(column.key)?;
            let row = T::read(&mut inner);
            fields.absorb(inner);
            row
        }),
        Box::new(write_table),
    )
}

fn write_table<T: DeclaredTable>(column: &Column, row: &T, output: &mut TomlRowOutput) {
    let (start, known) = (output.entries.len(), output.references.len());
    row.write(output);
    for (field, ..) in &mut output.references[known..] {
        *field = if column.is_list { column.key.into() } else { format!("{}.{field}", column.key).into() };
    }
    output.put_table(column, start);
}

/// A list of nested tables, which is empty by default. `noun` names them in the manual.
pub(crate) fn tables<T: DeclaredTable>(noun: &str) -> FieldDeclaration<Vec<T>> {
    distinct_tables(noun, |_, _, _| {})
}

/// Like [`tables`]. `check` compares each entry with those before it.
pub(crate) fn distinct_tables<T: DeclaredTable>(
    noun: &str,
    check: fn(&T, &[T], &FieldReader<'_, '_>),
) -> FieldDeclaration<Vec<T>> {
    let short_form = T::section().short_form();
    let field = FieldDeclaration::<Vec<T>>::new(
        Column { is_list: true, ..T::section().link(noun) },
        Box::new(move |column, fields| {
            let mut rows = Vec::new();
            fields.each_table(column.key, short_form, &mut |entry| {
                if let Some(row) = T::read(entry) {
                    check(&row, &rows, entry);
                    rows.push(row);
                }
            })?;
            Some(rows)
        }),
        Box::new(|column, rows, output| {
            let start = output.entries.len();
            for row in rows {
                write_table(column, row, output);
            }
            output.put_list(column, start);
        }),
    );
    field.or(Vec::new())
}

/// A struct whose keys are written directly in the enclosing table.
pub(crate) fn flattened<T: DeclaredTable>() -> FieldDeclaration<T> {
    let columns = T::section().columns.clone();
    FieldDeclaration::<T>::group(
        columns,
        Box::new(|_, fields| T::read(fields)),
        Box::new(|_, row, output| row.write(output)),
    )
}

/// Several keys of one type, which are stored as pairs of a tag and a value.
pub(crate) fn tagged<K: FieldValue, T: FieldValue>(
    members: Vec<(K, FieldDeclaration<T>)>,
) -> FieldDeclaration<Vec<(K, T)>> {
    let columns = members.iter().map(|(_, field)| field.column.clone()).collect();
    let readers = Arc::new(members);
    let writers = Arc::clone(&readers);
    FieldDeclaration::<Vec<(K, T)>>::group(
        columns,
        Box::new(move |_, fields| {
            Some(readers.iter().filter_map(|(tag, field)| Some((tag.clone(), field.read(fields)?))).collect())
        }),
        Box::new(move |_, pairs, output| {
            for (tag, value) in pairs {
                writers.iter().filter(|(own, _)| own == tag).for_each(|(_, field)| field.write(value, output));
            }
        }),
    )
}

/// A field without a key, which the reader of the enclosing table fills in.
pub(crate) fn implied<T: FieldValue + Default>() -> FieldDeclaration<T> {
    FieldDeclaration::group(Vec::new(), Box::new(|_, _| Some(T::default())), Box::new(|_, _, _| {}))
}

impl<T: DeclaredTable> FieldDeclaration<T> {
    /// The field is `None` if all keys of its table have their defaults.
    pub(crate) fn if_any_set(self) -> FieldDeclaration<Option<T>> {
        let store = |row: T, _: &FieldReader<'_, '_>| {
            let mut output = TomlRowOutput::default();
            row.write(&mut output);
            (!output.entries.is_empty()).then_some(row)
        };
        self.convert(store, T::clone).optional()
    }
}
