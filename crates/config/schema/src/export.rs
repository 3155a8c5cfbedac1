//! Exports the tables as TOML, in a stable order. Default values are omitted.

use crate::column::output::{TomlOutputEntry, TomlRowOutput};
use crate::row::Row;
use crate::tables::Tables;
use std::fmt::Write;

impl Tables {
    /// A document that parses back to the same tables, with keys and rows in a stable order. Passwords of peers that
    /// authenticate to us appear only as HA1. Our passwords at carriers appear in plain text. Webhook secrets are
    /// omitted.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let mut text = String::new();
        for row in self.rows() {
            memory_budget::check();
            write_row(&mut text, &row);
        }
        text
    }
}

pub(crate) fn write_row(text: &mut String, row: &Row) {
    let kind = row.key().kind();
    let header = kind.parent().map_or_else(|| kind.to_string(), |parent| format!("{parent}.{kind}"));
    if !text.is_empty() {
        text.push('\n');
    }
    for section in split(row.own_output().unwrap_or_else(|| row.output())) {
        if section.name.is_empty() {
            let _ = writeln!(text, "[[{header}]]");
        } else {
            let _ = writeln!(text, "\n[{header}.{}]", section.name);
        }
        for entry in section.keys.iter().filter(|entry| entry.is_exported) {
            let _ = writeln!(text, "{} = {}", entry.key, entry.value);
        }
    }
}

/// The keys under one header. A row's first section has no name.
pub(crate) struct ExportSection {
    pub(crate) name: &'static str,
    pub(crate) keys: Vec<TomlOutputEntry>,
}

impl ExportSection {
    pub(crate) fn get(&self, key: &str) -> Option<&TomlOutputEntry> {
        self.keys.iter().find(|entry| entry.key == key)
    }
}

/// The TOML sections of a row. Tables that are nested more deeply stay inline.
pub(crate) fn sections(row: &Row) -> Vec<ExportSection> {
    split(row.output())
}

fn split(output: TomlRowOutput) -> Vec<ExportSection> {
    let mut sections = vec![ExportSection { name: "", keys: Vec::new() }];
    for entry in output.entries {
        match entry.nested {
            Some(keys) => sections.push(ExportSection { name: entry.key, keys }),
            None => sections[0].keys.push(entry),
        }
    }
    sections
}
