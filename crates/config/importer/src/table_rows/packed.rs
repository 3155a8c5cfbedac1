//! Holds the values of a row as JSON text. As a tree, each item of a list would take a map of over 600 bytes.

use serde_json::Value;
use std::sync::Arc;

/// The most levels of lists and tables in a cell. No column has as many, and unpacking fails at 128.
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
