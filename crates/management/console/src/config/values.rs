//! The values of a row as text.

use crate::list::Cell;
use crate::row_url;
use crate::ui::{label, shortened};
use maud::{Markup, html};
use schema::column::{Column, JsonType, TableDescription};
use schema::{Kind, RowKey};
use serde_json::Value;

/// The most characters of a value in a list, and on a row's page.
const MAX_LIST_CELL_CHARS: usize = 60;
const MAX_DETAIL_VALUE_CHARS: usize = 2000;

pub(super) fn is_number(column: &Column) -> bool {
    !column.is_list && (matches!(column.kind(), JsonType::Integer) || column.value.unit.is_some())
}

/// The table whose rows a column names.
fn referenced(column: &Column) -> Option<Kind> {
    Kind::of_word(column.value.table?)
}

/// A value on one line.
fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(", "),
        Value::Object(fields) => {
            let given = fields.iter().map(|(key, field)| (key, text(field))).filter(|(_, text)| !text.is_empty());
            given.map(|(key, text)| format!("{key} {text}")).collect::<Vec<_>>().join(" · ")
        }
    }
}

fn link(column: &Column, value: &Value) -> Option<String> {
    RowKey::of_id(referenced(column)?, None, value.as_str()?).map(|key| row_url(&key))
}

pub(super) fn cell(column: &Column, value: &Value) -> Cell {
    let text = text(if value.is_null() { column.default.as_ref().unwrap_or(value) } else { value });
    let cell = match text.len() {
        _ if is_number(column) => Cell::number(text),
        ..=MAX_LIST_CELL_CHARS => Cell::text(text),
        _ => Cell::markup(&text, html! { (shortened(&text, MAX_LIST_CELL_CHARS)) }),
    };
    link(column, value).into_iter().fold(cell, Cell::link)
}

/// The fields of the table at `path` that have a value. Nested tables are included only `with_nested`.
pub(super) fn facts(section: &TableDescription, path: &str, row: &Value, with_nested: bool) -> Markup {
    let is_shown =
        |column: &&Column| !text(&row[column.key]).is_empty() && (with_nested || !row[column.key].is_object());
    html! {
        dl.facts {
            @for column in section.columns.iter().filter(is_shown) {
                @let value = &row[column.key];
                dt { (label(&format!("{path}.{}", column.key))) }
                dd.muted[column.default.as_ref() == Some(value)] {
                    @match (value, link(column, value)) {
                        (_, Some(url)) => { a href=(url) { (text(value)) } }
                        (Value::Array(items), _) if items.iter().any(Value::is_object) => {
                            @for item in items { div { (text(item)) } }
                        }
                        _ => { (shortened(&text(value), MAX_DETAIL_VALUE_CHARS)) }
                    }
                }
            }
        }
    }
}
