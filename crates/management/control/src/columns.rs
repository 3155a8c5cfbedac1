//! The columns of each table, read from the tables of keys in `docs/reference/tables.md`.
//!
//! That page is the one declaration of a column's type, default and meaning, and tests compare it with the TOML reader.
//! The REST resources, their OpenAPI schemas and the console's forms are derived from it.

use api::Problem;
use schema::Kind;
use serde_json::Value;
use std::sync::LazyLock;

const PAGE: &str = include_str!("../../../../docs/reference/tables.md");
const KEYS_HEADER: &str = "| key | type | default | meaning |";

/// The keys whose values are never returned.
const SECRETS: [&str; 4] = ["password", "ha1", "ha1_sha256", "secret"];

/// The prefixes by which the type column of `docs/reference/tables.md` denotes a whole number.
const INTEGERS: [&str; 5] = ["number", "seconds", "calls per second", "SIP codes", "0 to "];

/// The keys of a table, or of a table nested in a row.
#[derive(Debug)]
pub struct Section {
    /// The section's heading as written in Markdown, such as `` `[trunk.ingress]` ``.
    pub heading: &'static str,
    /// The text below the heading.
    text: &'static str,
    /// The keys, in the order of the page.
    pub columns: Vec<Column>,
}

/// One key of a configuration table, as the reference page documents it.
#[derive(Debug)]
pub struct Column {
    /// The key.
    pub key: &'static str,
    /// The key's type as written on the reference page, without a leading "list of".
    pub written: &'static str,
    /// Whether the value is a list.
    pub is_list: bool,
    /// Whether a new row must have it.
    pub is_required: bool,
    /// The default, if it is a constant.
    pub default: Option<Value>,
    /// The description, in Markdown.
    pub meaning: &'static str,
}

/// The type of a column, or of the items of a list.
#[derive(Clone, Copy)]
pub enum Type {
    /// A string.
    Text,
    /// A whole number.
    Integer,
    /// `true` or `false`.
    Boolean,
    /// A nested table.
    Object(&'static Section),
}

static SECTIONS: LazyLock<Vec<Section>> = LazyLock::new(|| PAGE.split("\n## ").filter_map(Section::parse).collect());

impl Section {
    fn parse(text: &'static str) -> Option<Self> {
        let rows =
            text.lines().skip_while(|line| *line != KEYS_HEADER).skip(2).take_while(|line| line.starts_with('|'));
        let columns: Vec<Column> = rows.filter_map(Column::parse).collect();
        (!columns.is_empty()).then_some(Self { heading: text.lines().next()?, text, columns })
    }

    /// The columns of a table; `None` if operators cannot write it.
    #[must_use]
    pub fn of(kind: Kind) -> Option<&'static Self> {
        let heading = kind.parent().map_or(format!("`[[{kind}]]`"), |parent| format!("`[[{parent}.{kind}]]`"));
        SECTIONS.iter().find(|section| section.heading == heading)
    }

    /// The first sentence about the table, without links.
    #[must_use]
    pub fn summary(&self) -> String {
        let paragraph = plain(&self.text.split("\n\n").nth(1).unwrap_or_default().replace('\n', " "));
        paragraph.split_inclusive(". ").next().unwrap_or_default().trim_end().to_owned()
    }

    fn anchor(&self) -> String {
        self.heading.to_lowercase().replace(' ', "-").replace(['`', '[', ']', '.'], "")
    }

    /// Whether a string may stand for the table in a list, because it has only one required key.
    #[must_use]
    pub fn has_short_form(&self) -> bool {
        self.columns.iter().filter(|column| column.is_required).count() == 1
    }

    /// The dotted paths of this section's keys that hold lists of strings.
    #[must_use]
    pub fn lists(&self) -> Vec<String> {
        let of_column = |column: &Column| match (column.kind(), column.is_list) {
            (Type::Text, true) => vec![column.key.to_owned()],
            (Type::Object(inner), false) => inner.lists().iter().map(|path| format!("{}.{path}", column.key)).collect(),
            _ => Vec::new(),
        };
        self.columns.iter().flat_map(of_column).collect()
    }

    /// Adds the defaults that the export omits. An absent list of tables stays absent, since it may be too long to show.
    pub fn add_defaults(&self, row: &mut Value) {
        let Value::Object(fields) = row else { return };
        for column in &self.columns {
            match (fields.get_mut(column.key), column.kind()) {
                (Some(Value::Array(items)), Type::Object(inner)) => {
                    items.iter_mut().for_each(|item| inner.add_defaults(item))
                }
                (Some(value), Type::Object(inner)) => inner.add_defaults(value),
                (Some(_), _) | (None, Type::Object(_)) => {}
                (None, _) => fields.extend(column.default.clone().map(|default| (column.key.to_owned(), default))),
            }
        }
    }

    /// Rejects unknown keys and wrong JSON types, some of which the TOML reader would tolerate. `path` is empty or ends
    /// with a dot.
    ///
    /// # Errors
    /// 422, naming the first wrong field.
    pub fn check(&self, row: &Value, path: &str) -> Result<(), Problem> {
        for (key, value) in row.as_object().into_iter().flatten() {
            let field = format!("{path}{key}");
            let Some(column) = self.columns.iter().find(|column| column.key == key) else {
                let known: Vec<&str> = self.columns.iter().map(|column| column.key).collect();
                let near = schema::document::nearest(key, &known).map(|near| format!("did you mean `{near}`?"));
                let hint = near.unwrap_or_else(|| format!("the fields are {}", known.join(", ")));
                return Err(Problem::new(422, format!("there is no field `{field}`")).field(field).hint(hint));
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
    fn parse(line: &'static str) -> Option<Self> {
        let cells: Vec<&str> = line.strip_prefix("| ")?.strip_suffix(" |")?.splitn(4, " | ").collect();
        let [key, kind, default, meaning] = cells[..] else { return None };
        let item = kind.strip_prefix("list of ");
        Some(Self {
            key: key.trim_matches('`'),
            written: item.unwrap_or(kind),
            is_list: item.is_some(),
            is_required: default == "required" && !meaning.contains("Optional if"),
            default: default.strip_prefix('`').and_then(|code| serde_json::from_str(code.strip_suffix('`')?).ok()),
            meaning,
        })
    }

    /// Whether the value is never returned.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        SECRETS.contains(&self.key)
    }

    /// The only values of a column that takes a keyword.
    #[must_use]
    pub fn keywords(&self) -> Option<Vec<&'static str>> {
        let words: Vec<&str> = self.written.split('"').skip(1).step_by(2).collect();
        (self.written.starts_with("`\"") && !words.iter().any(|word| word.contains(':'))).then_some(words)
    }

    /// The type of the value, or of its items.
    #[must_use]
    pub fn kind(&self) -> Type {
        let anchor = self.written.split_once("](#").and_then(|(_, link)| link.split(')').next());
        match anchor.and_then(|anchor| SECTIONS.iter().find(|section| section.anchor() == anchor)) {
            Some(section) => Type::Object(section),
            None if self.written == "true or false" => Type::Boolean,
            None if INTEGERS.iter().any(|start| self.written.starts_with(start)) => Type::Integer,
            None => Type::Text,
        }
    }

    fn check(&self, value: &Value, field: &str) -> Result<(), Problem> {
        let (fits, wanted) = match self.kind() {
            Type::Text => (value.is_string(), "a string"),
            Type::Integer => (value.is_i64() || value.is_u64(), "a whole number"),
            Type::Boolean => (value.is_boolean(), "true or false"),
            Type::Object(inner) => {
                inner.check(value, &format!("{field}."))?;
                (value.is_object() || (value.is_string() && self.is_list && inner.has_short_form()), "an object")
            }
        };
        if fits { Ok(()) } else { Err(wrong_type(field, wanted)) }
    }
}

fn wrong_type(field: &str, wanted: &str) -> Problem {
    Problem::new(422, format!("`{field}` has the wrong type")).field(field).hint(format!("send {wanted}"))
}

/// Replaces Markdown links by their text, since they point into the manual.
#[must_use]
pub fn plain(markdown: &str) -> String {
    let mut text = markdown.to_owned();
    while let Some(middle) = text.find("](") {
        let end = text[middle..].find(')').map_or(text.len(), |end| middle + end + 1);
        text.replace_range(middle..end, "");
        // The text may itself contain brackets, as in [`[sip.tls]`](…).
        let mut depth = 0;
        let opens = |(_, sign): &(usize, char)| {
            depth += i32::from(*sign == ']') - i32::from(*sign == '[');
            depth < 0
        };
        if let Some((start, _)) = text[..middle].char_indices().rev().find(opens) {
            text.remove(start);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::resource::{Action, Edit, Edits};
    use serde_json::json;

    /// A row with a value of the declared type in every column.
    fn sample(section: &Section) -> Value {
        let value = |column: &Column| {
            let item = match column.kind() {
                Type::Text => json!("twelve-letters"),
                Type::Integer => json!(300),
                Type::Boolean => json!(true),
                Type::Object(inner) => sample(inner),
            };
            if column.is_list { json!([item]) } else { item }
        };
        section.columns.iter().map(|column| (column.key, value(column))).collect()
    }

    #[test]
    fn every_table_has_columns_whose_types_the_reader_accepts() {
        let kinds = Kind::WORDS.iter().filter_map(|word| Kind::of_word(word));
        for kind in kinds.filter(|kind| kind.parent().is_none()) {
            let section = Section::of(kind).unwrap_or_else(|| panic!("tables.md has no section for {kind}"));
            let action = Action::Create { kind, parent: None, row: sample(section) };
            let edits = Edits { edits: vec![Edit { action, if_match: None }], ..Edits::default() };
            for refusal in edits.apply(&schema::Tables::default()).err().unwrap_or_default() {
                let is_mistyped = ["a string", "a whole number", "true or false", "a list", "a table"]
                    .iter()
                    .any(|kind| refusal.what.contains(&format!("is {kind},")));
                assert!(!is_mistyped && !refusal.what.contains("has no key"), "{kind}: {refusal:?}");
            }
        }
    }
}
