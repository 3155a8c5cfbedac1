//! The schema of a CDR. Its columns are described once, in the manual, which `tests/layering` compares with the files.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};
use std::borrow::Cow;

const MANUAL: &str = include_str!("../../../../docs/reference/records.md");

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
    let section = MANUAL.split("\n## Columns\n").nth(1).and_then(|rest| rest.split("\n#").next()).unwrap_or_default();
    let rows = section.lines().filter_map(|line| line.strip_prefix("| `")?.strip_suffix(" |")?.split_once("` | "));
    let column = |(name, description): (&str, &str)| {
        let mut schema = json!({ "type": "string", "description": without_links(description) });
        if let Some(pattern) = pattern(name) {
            schema["pattern"] = format!("^({pattern})?$").into();
        }
        (name.to_owned(), schema)
    };
    rows.map(column).collect()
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
    fn columns_are_read_from_the_manual_without_links() {
        let columns = columns();
        assert!(columns.len() >= 50 && columns.contains_key("id") && columns.contains_key("payer"));
        assert_eq!(columns["reason"]["description"], "Why the call ended; see Reasons");
        assert_eq!(columns["final"]["pattern"], "^(true|false)?$");
        assert!(columns["ended_by"].get("pattern").is_none());
    }
}
