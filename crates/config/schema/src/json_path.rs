//! Reads and changes the JSON form of a row by dotted paths, such as `ingress.from`.

use crate::rows::Name;
use serde_json::Value;

/// The value at a path; `Null` if there is none.
pub(crate) fn get<'v>(row: &'v Value, path: &str) -> &'v Value {
    path.split('.').fold(row, |table, key| &table[key])
}

/// Replaces the value at a path, and creates the tables above it. `Null` removes the key.
pub(crate) fn set(row: &mut Value, path: &str, value: &Value) {
    if value.is_null() {
        remove(row, path);
    } else {
        *path.split('.').fold(row, |table, key| &mut table[key]) = value.clone();
    }
}

pub(crate) fn set_if_absent(row: &mut Value, path: &str, value: &Value) {
    if !value.is_null() && get(row, path).is_null() {
        set(row, path, value);
    }
}

pub(crate) fn remove(row: &mut Value, path: &str) {
    let Value::Object(fields) = row else { return };
    match path.split_once('.') {
        Some((table, rest)) => fields.get_mut(table).into_iter().for_each(|inner| remove(inner, rest)),
        None => drop(fields.remove(path)),
    }
}

/// Whether an `unset` key lists a path, or a table above it.
pub(crate) fn is_unset(unset: &[Name], path: &str) -> bool {
    unset.iter().filter_map(|it| path.strip_prefix(&**it)).any(|rest| rest.is_empty() || rest.starts_with('.'))
}
