//! The published layouts of switches and carriers, from the files in `layouts/`.
//!
//! A layout supplies the options that the operator has not given. They are not stored with the deck.

use crate::columns::MAX_COLUMNS;
use crate::header_search::header_candidates;
use crate::record::CsvRecord;
use crate::spelling::plain;
use crate::values::flag;
use crate::values::whole;
use schema::import_options::{ImportOptions, PrefixStatus};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::LazyLock;

const LAYOUT_FILES: [&str; 6] = [
    include_str!("../../layouts/astpp.toml"),
    include_str!("../../layouts/magnusbilling.toml"),
    include_str!("../../layouts/portabilling.toml"),
    include_str!("../../layouts/sippy.toml"),
    include_str!("../../layouts/tata.toml"),
    include_str!("../../layouts/yeti.toml"),
];

static KNOWN_LAYOUTS: LazyLock<[KnownLayout; LAYOUT_FILES.len()]> =
    LazyLock::new(|| LAYOUT_FILES.map(|text| toml::from_str(text).expect("the shipped layouts are valid")));

/// How one switch or carrier writes its rate sheets.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KnownLayout {
    pub(super) name: String,
    /// Where the format is published.
    pub(super) source: String,
    /// A warning for every import.
    pub(super) caution: Option<String>,
    /// The headers by which it is recognised, with `|` between alternatives.
    headers: Vec<String>,
    /// The values of import options.
    options: BTreeMap<String, Vec<String>>,
    /// The field of each header whose meaning is particular to the layout.
    fields: BTreeMap<String, String>,
    /// The headers of columns that affect no price.
    ignored: Vec<String>,
    #[serde(default)]
    rules: BTreeMap<String, ColumnValueRule>,
}

/// The values that a column may have. Without any, all rows must have the same one.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ColumnValueRule {
    #[serde(default)]
    open: Vec<String>,
    #[serde(default)]
    deleted: Vec<String>,
    /// Why any other value stops the import.
    pub(super) otherwise: String,
}

/// A header without its unit or legend, as in `Cost / Min (USD)` and `Action [A|D]`.
fn stem(header: &str) -> String {
    plain(header.split(['(', '[']).next().unwrap_or_default())
}

fn by_header<'m, T>(map: &'m BTreeMap<String, T>, header: &str) -> Option<&'m T> {
    map.iter().find(|(known, _)| stem(known) == stem(header)).map(|(_, value)| value)
}

impl KnownLayout {
    /// Finds the layout of the table that begins in `head`, and completes `profile` with its options.
    pub(super) fn recognise(head: &[u8], profile: &mut ImportOptions) -> Option<&'static Self> {
        header_candidates(head).find_map(|line| {
            let stems: Vec<String> = line.written().take(MAX_COLUMNS).map(stem).collect();
            let is_present = |wanted: &String| wanted.split('|').any(|header| stems.contains(&stem(header)));
            let layout = KNOWN_LAYOUTS.iter().find(|layout| layout.headers.iter().all(is_present))?;
            layout.complete(&line, profile);
            Some(layout)
        })
    }

    fn complete(&self, line: &CsvRecord, profile: &mut ImportOptions) {
        let mapped: Vec<String> = profile.columns.iter().filter_map(|(_, field)| field.clone()).collect();
        for header in line.written().take(MAX_COLUMNS) {
            if let Some(field) = by_header(&self.fields, header).filter(|field| !mapped.contains(field)) {
                profile.set_default("column", &format!("{header}={field}"));
            } else if self.rule(header).is_some() {
                profile.set_default("column", &format!("{header}=status"));
            } else if self.ignored.iter().any(|ignored| stem(ignored) == stem(header)) {
                profile.set_default("ignore_column", header);
            }
        }
        let has_increment = profile.increment.is_some();
        for (option, values) in self.options.iter().filter(|(it, _)| !has_increment || *it != "prefix_increment") {
            values.iter().for_each(|value| profile.set_default(option, value));
        }
    }

    pub(super) fn rule(&self, header: &str) -> Option<&ColumnValueRule> {
        by_header(&self.rules, header)
    }
}

impl ColumnValueRule {
    /// The status that a cell gives to its row. `previous` is the last accepted cell above it.
    pub(super) fn status(&self, text: &str, previous: Option<&str>) -> Option<PrefixStatus> {
        let is = |value: &String| {
            value.eq_ignore_ascii_case(&whole(text)) || flag(text).is_some_and(|it| flag(value) == Some(it))
        };
        if self.open.iter().any(is) || self.open.is_empty() && previous.is_none_or(|previous| previous == text) {
            return Some(PrefixStatus::Open);
        }
        self.deleted.iter().any(is).then_some(PrefixStatus::Deleted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_layout_has_a_source_and_valid_options() {
        for layout in &*KNOWN_LAYOUTS {
            assert!(layout.source.contains("https://"), "{}", layout.name);
            for (option, values) in &layout.options {
                values.iter().for_each(|value| assert_eq!(ImportOptions::default().set(option, value), Ok(())));
            }
        }
    }
}
