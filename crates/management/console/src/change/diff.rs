//! The lines of a preview, in the labels of the forms.

use crate::ui;
use raft_store::EditReply;
use schema::Tables;
use schema::column::{Column, ReferenceKind, TableDescription};
use schema::resource::{Audience, EditAction, JsonRow, RowEdits};
use serde_json::Value;
use std::collections::HashMap;

/// The keys that Tandem maintains, which a summary leaves out.
const MAINTAINED_KEYS: [&str; 5] =
    ["overrides", "set_by_customer", "set_by_operator", "deleted_by_customer", "saved_settings"];

/// The most characters of one value.
const MAX_DIFF_VALUE_CHARS: usize = 4000;

/// One line per changed row. A customer gets only the rows that it has edited, as it sees them, because the leader's
/// lines may name a carrier as an old value.
pub(super) fn lines(before: &Tables, edits: &RowEdits, reply: &EditReply) -> Vec<String> {
    let mut described = HashMap::new();
    for (edit, shown) in edits.edits.iter().zip(&reply.rows) {
        let sent = match &edit.action {
            EditAction::Create { row, .. } | EditAction::Patch(_, row) => row,
            EditAction::Entries { .. } => &Value::Null,
            EditAction::Delete { key, .. } => {
                described.insert(format!("- {key}"), Vec::new());
                continue;
            }
        };
        let Some(JsonRow { key, row, .. }) = shown else { continue };
        let old = before.get(key).map(|old| before.to_json(&old, &edits.audience)).unwrap_or_default();
        let (kind, mut row) = (key.kind(), row.as_object().cloned().unwrap_or_default());
        // The key begins the line, and rates and routes have lines of their own.
        let is_key = |name: &str| old.is_null() && matches!(name, "name" | "number" | "prefix");
        row.retain(|name, _| !is_key(name) && kind.child().is_none_or(|child| child.as_str() != name));
        let found = differences(kind.section(), kind.as_str(), [&old, &Value::Object(row), sent], old.is_null());
        described.insert(format!("{} {key}", if old.is_null() { '+' } else { '~' }), found);
    }
    let line = |line: &String| {
        let head = line.split(": ").next().unwrap_or_default();
        match (described.get(head), &edits.audience) {
            (Some(found), _) if !found.is_empty() => Some(format!("{head}: {}", found.join("; "))),
            (found, Audience::Customer(_)) => found.map(|_| head.to_owned()),
            _ => Some(ui::revision_line(line)),
        }
    };
    reply.lines.iter().filter_map(line).collect()
}

/// Rows are shown without their secrets, so only the request, `sent`, reveals a new one.
fn differences(section: &TableDescription, above: &str, [old, new, sent]: [&Value; 3], is_new: bool) -> Vec<String> {
    let mut found = Vec::new();
    for column in section.columns.iter().filter(|column| !MAINTAINED_KEYS.contains(&column.key)) {
        let [old, new, sent] = [old, new, sent].map(|row| &row[column.key]);
        let path = || format!("{above}.{}", column.key);
        let shown = |value: &Value| {
            let value = column.default.as_ref().filter(|_| value.is_null()).unwrap_or(value);
            ui::shortened(&text(column, value), MAX_DIFF_VALUE_CHARS)
        };
        match column.nested().filter(|_| !column.is_list) {
            _ if column.key == "audio" => found.extend((!sent.is_null()).then(|| "a new recording".to_owned())),
            _ if column.is_secret() => {
                found.extend((!sent.is_null()).then(|| format!("a new {}", ui::label(&path()).to_lowercase())));
            }
            Some(inner) => {
                let inner = differences(inner, &path(), [old, new, sent], is_new);
                found.extend((!inner.is_empty()).then(|| format!("{} ({})", ui::label(&path()), inner.join("; "))));
            }
            None if old == new => {}
            None if is_new && sent.is_null() && column.default.as_ref() == Some(new) => {}
            None if is_new => found.push(format!("{} {}", ui::label(&path()), shown(new))),
            None => found.push(format!("{} {} -> {}", ui::label(&path()), shown(old), shown(new))),
        }
    }
    found
}

/// What a patch or a new row sets, such as `Channels: 30`. `above` is the path of `section`.
pub(crate) fn new_values(section: &TableDescription, above: &str, patch: &Value) -> String {
    let set = |column: &Column| {
        let (value, path) = (patch.get(column.key)?, format!("{above}.{}", column.key));
        Some(match column.nested().filter(|_| value.is_object()) {
            Some(inner) => format!("{} ({})", ui::label(&path), new_values(inner, &path, value)),
            None => format!("{}: {}", ui::label(&path), ui::shortened(&text(column, value), MAX_DIFF_VALUE_CHARS)),
        })
    };
    section.columns.iter().filter_map(set).collect::<Vec<_>>().join("; ")
}

fn text(column: &Column, value: &Value) -> String {
    match value {
        Value::Array(items) if !items.is_empty() => {
            items.iter().map(|item| text(column, item)).collect::<Vec<_>>().join(", ")
        }
        Value::Null | Value::Array(_) => "none".to_owned(),
        Value::Bool(is_set) => if *is_set { "yes" } else { "no" }.to_owned(),
        Value::String(to) if column.value.refers == Some(ReferenceKind::Destination) => ui::destination(to),
        Value::String(text) if !text.is_empty() && text == text.trim() => text.clone(),
        Value::String(_) | Value::Number(_) => value.to_string(),
        Value::Object(fields) => {
            let field = |inner: &Column| {
                let label = ui::label(&format!("{}.{}", column.key, inner.key));
                Some(format!("{label} {}", text(inner, fields.get(inner.key)?)))
            };
            let columns = column.nested().into_iter().flat_map(|section| &section.columns);
            format!("[{}]", columns.filter_map(field).collect::<Vec<_>>().join("; "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::resource::RowEdit;
    use schema::{Kind, RowKey};
    use serde_json::json;

    fn apply(tables: &mut Tables, audience: Audience, action: EditAction) -> String {
        let edits = RowEdits { edits: vec![RowEdit { action, if_match: None }], audience, ..RowEdits::default() };
        let edited = edits.apply(tables).unwrap();
        let (rows, all) = (edits.shown(&edited.after), edited.change.lines(tables));
        let reply = EditReply { revision: 1, rows, lines: all, losses: Vec::new(), is_replayed: false };
        lines(&std::mem::replace(tables, edited.after), &edits, &reply).concat()
    }

    #[test]
    fn preview_has_labels_and_neither_secrets_nor_carriers() {
        let mut tables = Tables::default();
        let mut create =
            |kind, row| apply(&mut tables, Audience::Provider, EditAction::Create { kind, parent: None, row });
        create(Kind::Account, json!({ "name": "acme", "currency": "EUR" }));
        let user = create(Kind::User, json!({ "name": "acme", "account": "acme", "password": "twelve and more" }));
        assert!(user.starts_with("+ user acme: Account acme; a new password"), "{user}");
        let trunk = create(Kind::Trunk, json!({ "name": "carrier", "egress": { "gateways": ["192.0.2.1"] } }));
        assert!(!trunk.contains("SRTP"), "defaults are left out: {trunk}");
        create(Kind::Number, json!({ "number": "+442071230000", "account": "acme", "to": "trunk:carrier" }));

        let patch =
            EditAction::Patch(RowKey::User("acme".into()), json!({ "password": "another long one", "channels": 3 }));
        assert_eq!(apply(&mut tables, Audience::Provider, patch), "~ user acme: a new password; Channels 10 -> 3");
        let patch = EditAction::Patch(RowKey::Number("+442071230000".parse().unwrap()), json!({ "to": "user:acme" }));
        let line = apply(&mut tables, Audience::Customer("acme".into()), patch);
        assert!(line.contains("Calls go to Set by your provider -> Phone acme") && !line.contains("carrier"), "{line}");
    }
}
