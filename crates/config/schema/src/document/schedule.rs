//! Reads schedules.

use super::fields::Fields;
use super::value::{Problem, Read, Value, flag, moment, name, text, word, words};
use crate::export::masked_url;
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Name, RowAction, Schedule, ScheduledChange};
use serde_json::Value as Json;

/// The fields that hold a secret.
const SECRETS: [&str; 4] = ["password", "ha1", "ha1_sha256", "secret"];

pub(super) fn schedule(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let (row_name, at) = (fields.need("name", name), fields.need("at", moment));
    let mut changes = Vec::new();
    for mut item in fields.tables("changes").into_iter().flatten() {
        changes.push(change(&mut item));
        item.finish();
    }
    if !(1..=Schedule::MOST_CHANGES).contains(&changes.len()) {
        let hint = format!("list 1 to {} changes", Schedule::MOST_CHANGES);
        fields.wrong("changes", &format!("it has {} changes", changes.len()), &hint);
    }
    let row = Schedule {
        confirm: fields.get("confirm", flag).unwrap_or_default(),
        error: fields.get("error", words),
        changes: changes.into_iter().collect::<Option<_>>()?,
        name: row_name?,
        at: at?,
    };
    Some(Row::Schedule(row.into()))
}

fn change(fields: &mut Fields<'_, '_>) -> Option<ScheduledChange> {
    let action = fields.need("action", |value| word(value, RowAction::of_word, RowAction::WORDS));
    let kind = fields.need("table", table);
    let (parent, key, row) = (fields.get("parent", name), fields.get("key", words), fields.get("row", object));
    let (action, kind) = (action?, kind?);
    let needs = [
        ("parent", kind.parent().is_some()),
        ("key", action != RowAction::Create),
        ("row", action != RowAction::Delete),
    ];
    if let Some((field, is_needed)) = needs.into_iter().find(|(field, is_needed)| fields.has(field) != *is_needed) {
        let (what, hint) = if is_needed { ("is required for", "add it") } else { ("does not apply to", "remove it") };
        fields.wrong(field, &format!("`{field}` {what} this change"), hint);
    } else if let Some(key) = key.as_ref().filter(|key| RowKey::of_id(kind, parent.as_deref(), key).is_none()) {
        fields.wrong("key", &format!("{key:?} is not the key of a {kind}"), "write it as in the row's URL");
    }
    Some(ScheduledChange { action, table: kind.plural().into(), parent, key, row })
}

fn table(value: &Value<'_>) -> Read<Kind> {
    let text = text(value)?;
    let is_allowed = |kind: &Kind| *kind != Kind::Schedule;
    Kind::of_plural(text).filter(is_allowed).ok_or_else(|| {
        let kinds = Kind::WORDS.iter().filter_map(|word| Kind::of_word(word)).filter(is_allowed);
        let hint = format!("write {}", kinds.map(Kind::plural).collect::<Vec<_>>().join(", "));
        Problem { span: value.span(), what: format!("{text:?} is not a table that a schedule can change"), hint }
    })
}

/// Reads a JSON object. It must hold no secret, because schedules are shown and stored in plain text.
fn object(value: &Value<'_>) -> Read<Name> {
    let problem = |what: String, hint: &str| Err(Problem { span: value.span(), what, hint: hint.into() });
    let example = r#"write it like '{"to": "trunk:acme-pbx"}'"#;
    match serde_json::from_str::<Json>(text(value)?) {
        Ok(row) if has_secret(&row) => {
            problem("a schedule cannot hold a password or secret".into(), "set it now, and schedule the other fields")
        }
        Ok(row @ Json::Object(_)) => Ok(row.to_string().into()),
        Ok(_) => problem("the value is not a JSON object".into(), example),
        Err(error) => problem(format!("the value is not JSON: {error}"), example),
    }
}

fn has_secret(value: &Json) -> bool {
    match value {
        Json::Object(fields) => fields.iter().any(|(key, field)| SECRETS.contains(&&**key) || has_secret(field)),
        Json::Array(items) => items.iter().any(has_secret),
        Json::String(text) => masked_url(text) != *text,
        Json::Null | Json::Bool(_) | Json::Number(_) => false,
    }
}
