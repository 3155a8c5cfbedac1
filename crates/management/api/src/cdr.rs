//! The schema of a CDR.

use ::cdr::Column;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};
use std::borrow::Cow;

/// Stands for [`Cdr`](crate::Cdr) in schemas.
pub(crate) struct CdrSchema;

impl JsonSchema for CdrSchema {
    fn schema_name() -> Cow<'static, str> {
        "Cdr".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "One CDR with the columns of the CSV files. Every value is a string, empty if it is unknown. \
                An export for a customer or carrier omits the columns that concern the other party.",
            "type": "object",
            "properties": columns(),
            "required": ["id", "call_id", "ended"],
            "additionalProperties": { "type": "string" },
        })
    }
}

fn columns() -> Map<String, Value> {
    let column = |column: Column| {
        let (name, description) = (column.name(), column.meaning());
        let mut schema = json!({ "type": "string", "description": without_links(description) });
        if let Some(pattern) = pattern(name) {
            schema["pattern"] = format!("^({pattern})?$").into();
        }
        (name.to_owned(), schema)
    };
    Column::ALL.into_iter().map(column).collect()
}

/// The notation of a column that is not free text. A `format` would not allow the empty value.
fn pattern(column: &str) -> Option<&'static str> {
    match column.rsplit('_').next()? {
        "started" | "ringing" | "answered" | "ended" => Some(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z"),
        "attempt" | "seconds" | "code" | "q850" | "takeovers" => Some(r"\d+"),
        "ms" | "rate" | "amount" | "profit" | "mos" | "percent" => Some(r"-?\d+(\.\d+)?"),
        "final" => Some("true|false"),
        _ => None,
    }
}

/// Reduces `[text](target)` to its text, because the targets are relative to the manual.
fn without_links(markdown: &str) -> String {
    let mut parts = markdown.split('[');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        match part.split_once("](").and_then(|(label, rest)| Some((label, rest.split_once(')')?.1))) {
            Some((label, rest)) => text + label + rest,
            None => text + "[" + part,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_described_without_links() {
        let columns = columns();
        assert!(columns.len() >= 50 && columns.contains_key("id") && columns.contains_key("payer"));
        assert_eq!(columns["reason"]["description"], "Why the call ended; see Reasons");
        assert_eq!(columns["final"]["pattern"], "^(true|false)?$");
        assert!(columns["ended_by"].get("pattern").is_none());
    }
}
