//! The checks of a scheduled change, which depend on the declarations of all other tables.

use crate::column::fields::FieldReader;
use crate::column::output::masked_url;
use crate::column::value::{SpannedTomlValue, ValueResult, problem, text};
use crate::row::{Kind, RowKey, all_columns};
use crate::rows::{Name, RowAction, ScheduledChange};
use serde_json::Value as Json;

impl ScheduledChange {
    /// Whether a new row or a patch can be scheduled, that is, has no secret.
    #[must_use]
    pub fn may_hold(row: &Json) -> bool {
        !has_secret(row)
    }

    pub(crate) fn check(&self, fields: &FieldReader<'_, '_>) {
        let Self { action, table, parent, key, .. } = self;
        let Some(kind) = Kind::of_plural(table) else { return };
        let needs = [
            ("parent", kind.parent().is_some()),
            ("key", *action != RowAction::Create),
            ("row", *action != RowAction::Delete),
        ];
        if let Some((field, is_needed)) = needs.into_iter().find(|(field, is_needed)| fields.has(field) != *is_needed) {
            let (what, hint) =
                if is_needed { ("is required for", "add it") } else { ("does not apply to", "remove it") };
            fields.wrong(field, &format!("`{field}` {what} this change"), hint);
        } else if let Some(key) = key.as_ref().filter(|key| RowKey::of_id(kind, parent.as_deref(), key).is_none()) {
            fields.wrong("key", &format!("{key:?} is not the key of a {kind}"), "write it as in the row's URL");
        }
    }

    pub(crate) fn read_table(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
        let text = text(value)?;
        let allowed: Vec<String> = Kind::all().filter(|kind| *kind != Kind::Schedule).map(Kind::plural).collect();
        if allowed.iter().any(|table| table == text) {
            return Ok(text.into());
        }
        let what = format!("{text:?} is not a table that a schedule can change");
        problem(value, what, format!("write {}", allowed.join(", ")))
    }

    /// Reads a JSON object. It must hold no secret, because schedules are shown and stored in plain text.
    pub(crate) fn read_row(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
        let example = r#"write it like '{"to": "trunk:acme-pbx"}'"#;
        match serde_json::from_str::<Json>(text(value)?) {
            Ok(row) if has_secret(&row) => problem(
                value,
                "a schedule cannot hold a password or secret",
                "set it now, and schedule the other fields",
            ),
            Ok(row @ Json::Object(_)) => Ok(row.to_string().into()),
            Ok(_) => problem(value, "the value is not a JSON object", example),
            Err(error) => problem(value, format!("the value is not JSON: {error}"), example),
        }
    }
}

fn has_secret(value: &Json) -> bool {
    let is_secret = |key: &str| all_columns().iter().any(|column| column.is_secret() && column.key == key);
    match value {
        Json::Object(fields) => fields.iter().any(|(key, field)| is_secret(key) || has_secret(field)),
        Json::Array(items) => items.iter().any(has_secret),
        Json::String(text) => masked_url(text) != *text,
        Json::Null | Json::Bool(_) | Json::Number(_) => false,
    }
}
