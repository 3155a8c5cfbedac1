//! Collects the keys of a row as TOML, the protocol versions that they need, and the rows that they name.

use super::{Column, ColumnExportPolicy, ReferenceKind};
use std::borrow::Cow;
use std::fmt::Write;

/// The keys of a row.
#[derive(Default)]
pub(crate) struct TomlRowOutput {
    pub(crate) entries: Vec<TomlOutputEntry>,
    pub(crate) additions: Vec<SchemaAddition>,
    /// The field and the text of each value that names another row.
    pub(crate) references: Vec<(Cow<'static, str>, ReferenceKind, String)>,
}

/// A key and its value as TOML.
pub(crate) struct TomlOutputEntry {
    pub(crate) key: &'static str,
    pub(crate) value: String,
    /// The value for display, with secrets masked.
    pub(crate) masked: String,
    pub(crate) is_exported: bool,
    /// The keys of the value, if it is a table.
    pub(crate) nested: Option<Vec<TomlOutputEntry>>,
}

/// A table, column or value that a row uses, and that the first protocol version did not have.
#[derive(PartialEq)]
pub(crate) struct SchemaAddition {
    pub(crate) key: &'static str,
    pub(crate) since: u32,
    /// Whether only the value is new, and not its column.
    pub(crate) is_value: bool,
}

impl TomlRowOutput {
    pub(crate) fn uses(&mut self, key: &'static str, since: u32, is_value: bool) {
        let addition = SchemaAddition { key, since, is_value };
        if since > 1 && !self.additions.contains(&addition) {
            self.additions.push(addition);
        }
    }

    /// Adds a key. `masked` is `None` if the value may be shown.
    pub(super) fn put(&mut self, column: &Column, value: String, masked: Option<String>) {
        for (_, since) in column.later_values.iter().filter(|(text, _)| value.contains(text)) {
            self.uses(column.key, *since, true);
        }
        let (masked, is_exported) =
            (masked.unwrap_or_else(|| value.clone()), column.exported != ColumnExportPolicy::Never);
        self.entries.push(TomlOutputEntry { key: column.key, value, masked, is_exported, nested: None });
    }

    /// Adds a nested table, which consists of the entries from `start` on.
    pub(super) fn put_table(&mut self, column: &Column, start: usize) {
        let keys = self.entries.split_off(start);
        let (value, masked) = (brace(&keys, |entry| &entry.value), brace(&keys, |entry| &entry.masked));
        self.entries.push(TomlOutputEntry { key: column.key, value, masked, is_exported: true, nested: Some(keys) });
    }

    /// Adds a list, whose items are the entries from `start` on.
    pub(super) fn put_list(&mut self, column: &Column, start: usize) {
        let items = self.entries.split_off(start);
        let has_short_form = column.nested().is_some_and(|section| section.short_form().is_some());
        let (mut values, mut masked) = (Vec::new(), Vec::new());
        for item in &items {
            let item = match item.nested.as_deref() {
                Some([only]) if has_short_form => only,
                Some(_) | None => item,
            };
            values.push(item.value.as_str());
            masked.push(item.masked.as_str());
        }
        self.put(column, format!("[{}]", values.join(", ")), Some(format!("[{}]", masked.join(", "))));
    }

    /// The first value. Strings, numbers, booleans and lists of them are written alike in TOML and JSON.
    pub(super) fn into_json(self) -> Option<serde_json::Value> {
        serde_json::from_str(&self.entries.first()?.value).ok()
    }
}

fn brace(keys: &[TomlOutputEntry], value: fn(&TomlOutputEntry) -> &String) -> String {
    let pairs: Vec<_> = keys.iter().map(|entry| format!("{} = {}", entry.key, value(entry))).collect();
    format!("{{ {} }}", pairs.join(", "))
}

/// Replaces the credentials in a URL (RFC 3986 §3.2.1) with `***`. Even the user name may be an API key.
pub(crate) fn masked_url(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    authority.rfind('@').map_or_else(|| url.to_owned(), |at| format!("{scheme}://***{}", &rest[at..]))
}

/// Quotes text as a TOML basic string.
pub(crate) fn quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    let is_plain = |byte: &&u8| matches!(**byte, b' ' | b'!' | b'#'..=b'[' | b']'..=b'~');
    let (plain, rest) = text.split_at(text.as_bytes().iter().take_while(is_plain).count());
    quoted.push_str(plain);
    for sign in rest.chars() {
        match sign {
            '"' | '\\' => quoted.extend(['\\', sign]),
            sign if sign.is_control() => {
                let _ = write!(quoted, "\\u{:04X}", u32::from(sign));
            }
            sign => quoted.push(sign),
        }
    }
    quoted.push('"');
    quoted
}
