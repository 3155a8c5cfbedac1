//! Partial rows: some keys of a declared table, kept as JSON because an absent key differs from one at its default.

use super::field::FieldDeclaration;
use super::output::{TomlRowOutput, quote};
use super::table::DeclaredTable;
use super::{Column, CustomerAccess, JsonFieldError, JsonType, TableDescription, ValueType};
use serde_json::Value;

impl TableDescription {
    /// The columns that `keeps` accepts, all optional and without defaults. Call it once: the result is never freed.
    pub(crate) fn partial(&self, heading: String, keeps: fn(&Column) -> bool) -> &'static Self {
        let mut columns: Vec<Column> = self.columns.iter().filter(|column| keeps(column)).cloned().collect();
        for column in &mut columns {
            (column.is_required, column.default, column.customer) = (false, None, CustomerAccess::Read);
            if let Some(inner) = column.table() {
                column.value.kind = JsonType::Object(inner.partial(format!("{heading}.{}", column.key), keeps));
            }
        }
        Box::leak(Box::new(Self { heading: heading.leak(), is_partial: true, ..Self::new(&self.about, &[&columns]) }))
    }

    /// The dotted paths of all values and lists.
    pub(crate) fn paths(&self) -> Vec<String> {
        let of_column = |column: &Column| match column.table() {
            Some(inner) => inner.paths().iter().map(|path| format!("{}.{path}", column.key)).collect(),
            None => vec![column.key.to_owned()],
        };
        self.columns.iter().flat_map(of_column).collect()
    }

    /// Writes exactly the keys that `row` has. Secrets are not masked.
    pub(crate) fn write_json(&self, row: &Value, output: &mut TomlRowOutput) {
        for column in &self.columns {
            row.get(column.key).into_iter().for_each(|value| write(column, value, output));
        }
    }
}

impl Column {
    fn table(&self) -> Option<&'static TableDescription> {
        self.nested().filter(|_| !self.is_list)
    }
}

/// A nested table with any of the keys of `T` that `allowed`, a [partial](TableDescription::partial) section, has.
pub(crate) fn partial<T: DeclaredTable>(allowed: &'static TableDescription) -> FieldDeclaration<Value> {
    FieldDeclaration::new(
        Column::new(ValueType::new(JsonType::Object(allowed)), String::new()),
        Box::new(move |column, fields| {
            let mut inner = fields.table(column.key)?;
            inner.allow_partial();
            let row = inner.to_json();
            // Only its errors are needed.
            T::read(&mut inner);
            fields.absorb(inner);
            if let Err(JsonFieldError { field, what, hint }) = allowed.check(&row, "") {
                let key = column.key;
                match T::section().column(&field).is_some() && allowed.column(&field).is_none() {
                    true => fields.wrong(key, &format!("`{field}` cannot be shared"), &format!("set it in each {key}")),
                    false => fields.wrong(key, &what, &hint),
                }
            }
            Some(row)
        }),
        Box::new(write),
    )
}

fn write(column: &Column, value: &Value, output: &mut TomlRowOutput) {
    output.uses(column.key, column.since, false);
    let Some(inner) = column.table() else { return output.put(column, inline(value), None) };
    let start = output.entries.len();
    inner.write_json(value, output);
    output.put_table(column, start);
}

/// A value as TOML on one line.
fn inline(value: &Value) -> String {
    match value {
        Value::String(text) => quote(text),
        Value::Array(items) => format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", ")),
        Value::Object(fields) => {
            let pairs: Vec<_> = fields.iter().map(|(key, field)| format!("{key} = {}", inline(field))).collect();
            format!("{{ {} }}", pairs.join(", "))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}
