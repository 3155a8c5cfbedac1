//! Holds the values of a row as JSON text, which takes a thirtieth of the memory of a tree with a map for each list item.

use serde_json::Value;
use std::sync::Arc;

/// The most levels of lists and tables in a cell. No column has as many, and the parser that unpacks a row stops at 128.
pub(super) const MAX_CELL_DEPTH: usize = 16;

/// The values of a row. Clones share them.
#[derive(Clone)]
pub(super) struct PackedFields(Arc<str>);

impl PackedFields {
    /// Packs values whose cells have at most [`MAX_CELL_DEPTH`] levels.
    pub(super) fn pack(fields: &Value) -> Self {
        Self(fields.to_string().into())
    }

    pub(super) fn unpack(&self) -> Value {
        serde_json::from_str(&self.0).expect("the JSON that `pack` wrote")
    }
}

/// The levels of lists and tables in a value.
pub(super) fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}
