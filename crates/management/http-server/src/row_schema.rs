//! JSON Schemas of rows.

use schema::column::{Column, JsonType, TableDescription, plain};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

/// The fields of a rate that are not columns. They replace names that would reveal a vendor.
const CUSTOMER_RATE_FIELDS: [(&str, &str); 2] = [
    ("origin_prefixes", "For a token of an account: the callers' prefixes, separated by commas, if `origin` is hidden"),
    ("band_hours", "For a token of an account: the hours and time zone of the rate's band"),
];

/// The three JSON forms of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowSchemaVariant {
    /// The body of POST.
    New,
    /// The body of PATCH: every field is optional, and null restores its default.
    Patch,
    /// A response: without secrets, and with defaults.
    Row,
}

/// A reference to the schema of a section, which is added to the generator's definitions.
pub(crate) fn schema(section: &TableDescription, form: RowSchemaVariant, generator: &mut SchemaGenerator) -> Schema {
    let words = section.heading.split(|sign: char| !sign.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let title: String = words.map(|word| word[..1].to_uppercase() + &word[1..]).collect();
    let name = match form {
        RowSchemaVariant::New => format!("New{title}"),
        RowSchemaVariant::Patch => format!("{title}Patch"),
        RowSchemaVariant::Row => format!("{title}Row"),
    };
    if !generator.definitions().contains_key(&name) {
        let columns = section.columns.iter().filter(|column| form != RowSchemaVariant::Row || !column.is_secret());
        let required = columns.clone().filter(|column| column.is_required && form != RowSchemaVariant::Patch);
        let required: Vec<&str> = required.map(|column| column.key).collect();
        let properties: Value = columns.map(|column| (column.key, property(column, form, generator))).collect();
        let mut object = json!({ "type": "object", "properties": properties });
        if !required.is_empty() {
            object["required"] = required.into();
        }
        if form != RowSchemaVariant::Row {
            object["additionalProperties"] = false.into();
        } else if section.heading == "`[[deck.rate]]`" {
            for (key, description) in CUSTOMER_RATE_FIELDS {
                object["properties"][key] = json!({ "type": "string", "description": description });
            }
        }
        generator.definitions_mut().insert(name.clone(), object);
    }
    json_schema!({ "$ref": format!("#/components/schemas/{name}") })
}

fn property(column: &Column, form: RowSchemaVariant, generator: &mut SchemaGenerator) -> Value {
    let mut value = match column.kind() {
        JsonType::Text => text(column, form),
        JsonType::Integer => {
            json!({ "type": "integer", "minimum": column.value.range.0, "maximum": column.value.range.1 })
        }
        JsonType::Boolean => json!({ "type": "boolean" }),
        // A merge patch replaces a list as a whole.
        JsonType::Object(inner) if column.is_list => {
            let item =
                schema(inner, if form == RowSchemaVariant::Row { form } else { RowSchemaVariant::New }, generator);
            if inner.short_form().is_some() { json!({ "anyOf": [item, { "type": "string" }] }) } else { item.into() }
        }
        JsonType::Object(inner) => schema(inner, form, generator).into(),
    };
    if column.is_list {
        value = json!({ "type": "array", "items": value });
    }
    if form != RowSchemaVariant::Row && !column.is_required {
        value = json!({ "anyOf": [value, { "type": "null" }] });
    }
    // Generated clients send a schema's `default`, which would overwrite the stored value in a patch.
    let default = column.default.as_ref().map(|default| format!(". Default: `{default}`")).unwrap_or_default();
    value["description"] = format!("{}. Type: {}{default}", plain(column.meaning), plain(&column.label)).into();
    if let Some(unit) = column.value.unit {
        value["x-unit"] = unit.into();
    }
    if column.is_secret() {
        value["writeOnly"] = true.into();
    }
    value
}

fn text(column: &Column, form: RowSchemaVariant) -> Value {
    let mut value = json!({ "type": "string" });
    if let Some(words) = column.keywords() {
        value["enum"] = words.into();
    } else if let Some(format) = column.value.format {
        // A request may give a date for a time.
        if format != "date-time" || form == RowSchemaVariant::Row {
            value["format"] = format.into();
        }
    }
    value
}
