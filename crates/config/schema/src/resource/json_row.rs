//! The JSON form of a row, converted from its TOML export.

use super::Audience;
use crate::column::output::TomlOutputEntry;
use crate::column::value::to_json;
use crate::export::sections;
use crate::row::{Row, RowKey};
use crate::tables::Tables;
use primitives::secret::DigestAlgorithm;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use toml::de::DeValue;

/// Maximum number of rates or routes that are shown within their deck or plan. With more, none are.
pub const MAX_INLINE_CHILD_ROWS: usize = 1000;

/// A row as the API returns it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JsonRow {
    /// The row's key.
    pub key: RowKey,
    /// The row's fields, without secrets. Most fields at their default are omitted.
    pub row: Value,
    /// A quoted entity tag (RFC 9110 §8.8.3). It does not depend on secrets, which could be guessed from it.
    pub etag: String,
}

impl Row {
    /// The fields without secrets.
    pub(super) fn to_public_json(&self) -> Value {
        self.public_fields(&|_| true)
    }

    /// The columns that `is_wanted` accepts, without secrets, as the provider sees them. Others may be incomplete.
    #[must_use]
    pub fn public_fields(&self, is_wanted: &dyn Fn(&str) -> bool) -> Value {
        object(self, is_wanted, |entry| {
            let value = parsed(&entry.masked)?;
            if entry.masked == entry.value { Some(value) } else { without_secrets(value) }
        })
    }

    /// All fields, including secrets.
    pub(crate) fn to_full_json(&self) -> Value {
        object(self, &|_| true, |entry| parsed(&entry.value))
    }
}

impl Tables {
    /// The row with this key, if it exists and `audience` may see it.
    #[must_use]
    pub fn show(&self, key: &RowKey, audience: &Audience) -> Option<JsonRow> {
        let key = &self.addressed(key);
        let mut row = self.to_json(&self.get(key).filter(|row| audience.sees(self, row))?, audience);
        if let Some(child) = key.kind().child() {
            let id = key.id();
            let nested: Vec<Row> =
                self.list((child, Some(&id)), None, (None, None)).take(MAX_INLINE_CHILD_ROWS + 1).collect();
            if nested.len() <= MAX_INLINE_CHILD_ROWS {
                row[child.as_str()] = nested.iter().map(|row| self.to_json(row, audience)).collect();
            }
        }
        let etag = format!("\"{}\"", &DigestAlgorithm::Sha256.hex(row.to_string().as_bytes())[..20]);
        Some(JsonRow { key: key.clone(), row, etag })
    }
}

fn object(row: &Row, is_wanted: &dyn Fn(&str) -> bool, value: impl Fn(&TomlOutputEntry) -> Option<Value>) -> Value {
    let mut object = Value::Object(Map::new());
    for section in sections(row) {
        let table = section.name.split('.').next().filter(|name| !name.is_empty());
        let wanted = section.keys.iter().filter(|entry| is_wanted(table.unwrap_or(entry.key)));
        let fields = wanted.filter_map(|entry| Some((entry.key.to_owned(), value(entry)?))).collect();
        *section.name.split('.').filter(|name| !name.is_empty()).fold(&mut object, |table, name| &mut table[name]) =
            Value::Object(fields);
    }
    if let Row::Trunk(trunk) = row {
        trunk.add_overriding_defaults(&mut object);
    } else if let Row::Account(account) = row {
        account.add_overriding_defaults(&mut object);
    }
    object
}

/// Removes the fields that are masked as a whole.
fn without_secrets(value: Value) -> Option<Value> {
    if let Some(tables) = value.as_array().filter(|items| items.iter().all(Value::is_object)) {
        return tables.iter().cloned().map(without_secrets).collect();
    }
    if let Value::Object(fields) = value {
        let kept = |(key, field): (String, Value)| without_secrets(field).map(|field| (key, field));
        return Some(Value::Object(fields.into_iter().filter_map(kept).collect()));
    }
    (value != "***").then_some(value)
}

fn parsed(toml: &str) -> Option<Value> {
    // Most values are plain strings, and a sorted list converts thousands of rows.
    if let Some(text) = toml.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))
        && !text.as_bytes().contains(&b'\\')
    {
        return Some(text.into());
    }
    to_json(DeValue::parse(toml).ok()?.get_ref())
}
