//! The tables from TOML to a change of rows, through the public interface only.

mod announcements;
mod change;
mod chunks;
mod document;
mod documented;
mod fees;
mod life_cycle;
mod lookups;
mod mailers;
mod ownership;
mod profiles;
mod released;
mod resources;
mod schedules;
mod self_service;
mod storage;
mod streams;
mod validation;
mod webhooks;

use schema::column::{Column, TableDescription};
use schema::{ApplyScope, Change, Document, Error, Kind, Tables};
use std::collections::BTreeMap;

/// The example of the documentation, whole.
pub(crate) const EXAMPLE: &str = include_str!("example.toml");

/// Reads one file named `t.toml`.
pub(crate) fn read(text: &str) -> Result<Document, Vec<Error>> {
    Document::parse(&[("t.toml".into(), text.to_owned())])
}

/// The errors in one file, as an operator sees them.
pub(crate) fn complaints(text: &str) -> Vec<String> {
    let errors = match read(text) {
        Err(errors) => errors,
        Ok(document) => Tables::default().plan_change(&document, ApplyScope::Declare).err().unwrap_or_default(),
    };
    errors.iter().map(ToString::to_string).collect()
}

/// The change that a document asks of some tables.
pub(crate) fn change_of(tables: &Tables, text: &str, scope: ApplyScope) -> Change {
    let document = read(text).expect("the document reads");
    tables.plan_change(&document, scope).expect("the document is valid")
}

/// Tables of one document.
pub(crate) fn tables_of(text: &str) -> Tables {
    let mut tables = Tables::default();
    let change = change_of(&tables, text, ApplyScope::Declare);
    tables.apply(&change).expect("what was planned applies");
    tables
}

/// All tables and nested tables, by their headings.
pub(crate) fn sections() -> BTreeMap<&'static str, &'static TableDescription> {
    let nested = Kind::all().flat_map(|kind| kind.section().all_columns()).filter_map(Column::nested);
    let nested = nested.filter(|section| !section.is_partial);
    Kind::all().map(Kind::section).chain(nested).map(|section| (section.heading, section)).collect()
}
