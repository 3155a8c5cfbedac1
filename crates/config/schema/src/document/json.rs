//! Reads a row from JSON with the TOML readers, so that both formats have the same keys, defaults and checks.
//!
//! The JSON value is written as TOML with one value per line. The line of an error then identifies its field.

use super::source::{SourceErrors, SourceFile};
use super::{Document, ParentRow};
use crate::column::output::quote;
use crate::error::Error;
use crate::row::{Kind, Row};
use crate::rows::Name;
use serde_json::Value;
use std::path::Path;
use std::sync::Arc;
use toml::de::DeTable;

/// An error in a row given as JSON.
pub(crate) struct JsonRowError {
    /// The path of the field; empty for the whole row.
    pub(crate) field: String,
    pub(crate) what: String,
    pub(crate) hint: String,
}

impl JsonRowError {
    pub(crate) fn new(field: &str, what: &str, hint: &str) -> Self {
        Self { field: field.into(), what: what.into(), hint: hint.into() }
    }
}

/// Reads one row, followed by the routes or rates nested in it. `parent` is the plan of a route or the deck of a rate.
pub(crate) fn read(kind: Kind, parent: Option<&Name>, row: &Value) -> Result<Vec<Row>, Vec<JsonRowError>> {
    let mut lines = TomlWithJsonPaths::default();
    let (open, close) = match kind.parent() {
        Some(above) => (format!("{above} = {{ {kind} = ["), "] }"),
        None => (format!("{kind} = ["), "]"),
    };
    lines.value("", &open, row).map_err(|problem| vec![problem])?;
    lines.line("", close);
    let file: Arc<Path> = Path::new("body").into();
    let source = SourceFile::new(&file, &lines.text, 1);
    let unreadable = |_| vec![JsonRowError::new("", "the row is nested too deeply", "send only its own fields")];
    let tables = DeTable::parse(&lines.text).map_err(unreadable)?;
    let mut document = Document { last: (ParentRow::of(parent), ParentRow::of(parent)), ..Document::default() };
    match kind.parent() {
        Some(above) => document.read_on(&source, above.as_str(), tables.get_ref()),
        None => document.read_tables(&source, tables.get_ref()),
    }
    let (missing, mut found) = (source.take_missing(), SourceErrors::default());
    source.append_to(&mut found);
    let mut errors = found.into_errors(&file, None);
    errors.extend(document.rows.settle());
    if errors.is_empty() {
        return Ok(document.rows().cloned().collect());
    }
    let problem = |(index, error): (usize, Error)| {
        let Error::Written { place, what, hint } = error else { return None };
        let path = |line: u32| lines.paths.get(line as usize - 1).map_or("", String::as_str);
        let absent = missing.iter().find(|(of, ..)| *of == index);
        let field = absent.map_or_else(|| path(place.line).to_owned(), |(_, line, key)| joined(path(*line), key));
        Some(JsonRowError { field, what, hint: hint.replace(" = …`", "`") })
    };
    Err(errors.into_iter().enumerate().filter_map(problem).collect())
}

fn joined(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

/// TOML text, and the JSON path of each line.
#[derive(Default)]
struct TomlWithJsonPaths {
    text: String,
    paths: Vec<String>,
}

impl TomlWithJsonPaths {
    fn line(&mut self, path: &str, text: &str) {
        self.text.push_str(text);
        self.text.push('\n');
        self.paths.push(path.to_owned());
    }

    /// Writes `lead`, the value and a comma. A null field counts as absent.
    fn value(&mut self, path: &str, lead: &str, value: &Value) -> Result<(), JsonRowError> {
        match value {
            Value::Null => {
                return Err(JsonRowError::new(path, "a list contains null", "remove it"));
            }
            Value::Bool(_) | Value::Number(_) => self.line(path, &format!("{lead}{value},")),
            Value::String(text) => self.line(path, &format!("{lead}{},", quote(text))),
            Value::Array(items) => {
                self.line(path, &format!("{lead}["));
                for (index, item) in items.iter().enumerate() {
                    self.value(&format!("{path}[{index}]"), "", item)?;
                }
                self.line(path, "],");
            }
            Value::Object(fields) => {
                self.line(path, &format!("{lead}{{"));
                for (key, field) in fields.iter().filter(|(_, field)| !field.is_null()) {
                    self.value(&joined(path, key), &format!("{} = ", quote(key)), field)?;
                }
                self.line(path, "},");
            }
        }
        Ok(())
    }
}
