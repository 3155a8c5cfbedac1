//! Changes the JSON form of a row: JSON Merge Patch (RFC 7396), and adding or removing list entries.

use super::{EditError, EditErrorCode};
use serde_json::{Map, Value};
use std::collections::HashSet;

/// The fields that replace each other when a password changes.
const PASSWORD_FIELDS: [&str; 3] = ["password", "ha1", "ha1_sha256"];
/// The fields that a stored password hash depends on.
const PASSWORD_HASH_INPUT_FIELDS: [&str; 2] = ["username", "realm"];

/// Applies a merge patch. `path` locates `target` in the row and is empty or ends with a dot.
pub(super) fn merge(target: &mut Value, patch: &Value, path: &str) -> Result<(), Vec<EditError>> {
    let Value::Object(patch) = patch else {
        target.clone_from(patch);
        return Ok(());
    };
    let mut fields = if let Value::Object(fields) = target.take() { fields } else { Map::new() };
    if fields.contains_key("ha1") {
        let rehashed = PASSWORD_HASH_INPUT_FIELDS
            .into_iter()
            .find(|key| patch.get(*key).is_some_and(|new| Some(new) != fields.get(*key)));
        if PASSWORD_FIELDS.iter().any(|key| patch.contains_key(*key))
            || patch.get("username").is_some_and(Value::is_null)
        {
            fields.retain(|key, _| !PASSWORD_FIELDS.contains(&key.as_str()) && key != "realm" && key != "device");
        } else if let Some(key) = rehashed {
            let what = format!("the stored password hash depends on `{key}`");
            return Err(vec![
                EditError::new(EditErrorCode::Invalid, what, "send `password` too").field(format!("{path}{key}")),
            ]);
        }
    }
    for (key, value) in patch {
        if value.is_null() {
            fields.remove(key);
        } else if key == "device"
            && let Some(Value::Array(known)) = fields.get_mut(key)
            && let Value::Array(sent) = value
        {
            // The API shows only a device's name, which therefore stands for the stored device.
            let stored = |item: &Value| known.iter().find(|old| *item == serde_json::json!({ "name": old["name"] }));
            *known = sent.iter().map(|item| stored(item).unwrap_or(item).clone()).collect();
        } else {
            merge(fields.entry(key).or_insert(Value::Null), value, &format!("{path}{key}."))?;
        }
    }
    *target = Value::Object(fields);
    Ok(())
}

/// The merge patch that removes and adds entries of the list at `field`, a dotted path.
pub(super) fn of_entries(row: &Value, field: &str, add: &[String], remove: &[String]) -> Value {
    let old = field.split('.').fold(row, |table, key| &table[key]).as_array().into_iter().flatten();
    // The export writes a single address as a block.
    let bare =
        |entry: &str| entry.strip_suffix(if entry.contains(':') { "/128" } else { "/32" }).unwrap_or(entry).to_owned();
    let mut seen: HashSet<String> = remove.iter().map(|entry| bare(entry)).collect();
    let entries = old.filter_map(Value::as_str).chain(add.iter().map(String::as_str));
    let list = entries.filter(|entry| seen.insert(bare(entry))).collect();
    field.rsplit('.').fold(list, |value, key| Value::Object(Map::from_iter([(key.to_owned(), value)])))
}

/// The dotted paths of the fields that differ between two forms of a row.
pub(super) fn changed_fields(was: &Value, now: &Value) -> Vec<String> {
    let (Value::Object(old), Value::Object(new)) = (was, now) else { return vec![String::new()] };
    let keys = old.keys().chain(new.keys().filter(|key| !old.contains_key(*key)));
    let paths = |key: &String| {
        let within = changed_fields(&was[key], &now[key]).into_iter();
        within.map(|path| if path.is_empty() { key.clone() } else { format!("{key}.{path}") }).collect::<Vec<_>>()
    };
    keys.filter(|key| was[*key] != now[*key]).flat_map(paths).collect()
}
