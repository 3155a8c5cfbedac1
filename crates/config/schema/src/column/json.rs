//! The JSON form of a row, as its columns describe it.

use super::{Column, JsonType, TableDescription};
use crate::spelling::nearest;
use serde_json::Value;

/// A field of a JSON row that is unknown or has the wrong type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JsonFieldError {
    /// Its path, such as `egress.gateways[0].weight`.
    pub field: String,
    /// What is wrong.
    pub what: String,
    /// How to fix it.
    pub hint: String,
}

impl TableDescription {
    /// The dotted paths of this section's keys that hold lists of strings.
    #[must_use]
    pub fn lists(&self) -> Vec<String> {
        let of_column = |column: &Column| match (column.kind(), column.is_list) {
            (JsonType::Text, true) => vec![column.key.to_owned()],
            (JsonType::Object(inner), false) => {
                inner.lists().iter().map(|path| format!("{}.{path}", column.key)).collect()
            }
            _ => Vec::new(),
        };
        self.columns.iter().flat_map(of_column).collect()
    }

    /// Adds the defaults that the export omits. An absent list of tables stays absent, since it may be very long.
    pub fn add_defaults(&self, row: &mut Value) {
        let Value::Object(fields) = row else { return };
        for column in &self.columns {
            match (fields.get_mut(column.key), column.kind()) {
                (Some(Value::Array(items)), JsonType::Object(inner)) => {
                    items.iter_mut().for_each(|item| inner.add_defaults(item))
                }
                (Some(value), JsonType::Object(inner)) => inner.add_defaults(value),
                (Some(_), _) | (None, JsonType::Object(_)) => {}
                (None, _) => fields.extend(column.default.clone().map(|default| (column.key.to_owned(), default))),
            }
        }
    }

    /// Rejects unknown keys and wrong JSON types, some of which the TOML reader would tolerate. `path` is empty or ends
    /// with a dot.
    ///
    /// # Errors
    /// Returns the first wrong field.
    pub fn check(&self, row: &Value, path: &str) -> Result<(), JsonFieldError> {
        for (key, value) in row.as_object().into_iter().flatten() {
            let field = format!("{path}{key}");
            let Some(column) = self.columns.iter().find(|column| column.key == key) else {
                let known: Vec<&str> = self.columns.iter().map(|column| column.key).collect();
                let near = nearest(key, &known).map(|near| format!("did you mean `{near}`?"));
                let hint = near.unwrap_or_else(|| format!("the fields are {}", known.join(", ")));
                return Err(JsonFieldError { what: format!("there is no field `{field}`"), field, hint });
            };
            match (value, column.is_list) {
                (Value::Null, _) => {}
                (Value::Array(items), true) => {
                    items
                        .iter()
                        .enumerate()
                        .try_for_each(|(at, item)| column.check(item, &format!("{field}[{at}]")))?;
                }
                (_, true) => return Err(wrong_type(&field, "an array")),
                (_, false) => column.check(value, &field)?,
            }
        }
        Ok(())
    }
}

impl Column {
    fn check(&self, value: &Value, field: &str) -> Result<(), JsonFieldError> {
        let (fits, wanted) = match self.kind() {
            JsonType::Text => (value.is_string(), "a string"),
            JsonType::Integer => (value.is_i64() || value.is_u64(), "a whole number"),
            JsonType::Boolean => (value.is_boolean(), "true or false"),
            JsonType::Object(inner) => {
                inner.check(value, &format!("{field}."))?;
                (value.is_object() || (value.is_string() && self.is_list && inner.short_form().is_some()), "an object")
            }
        };
        if fits { Ok(()) } else { Err(wrong_type(field, wanted)) }
    }
}

fn wrong_type(field: &str, wanted: &str) -> JsonFieldError {
    JsonFieldError {
        field: field.to_owned(),
        what: format!("`{field}` has the wrong type"),
        hint: format!("send {wanted}"),
    }
}
