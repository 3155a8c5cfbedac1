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
mod products;
mod profiles;
mod released;
mod reopening;
mod resources;
mod schedules;
mod self_service;
mod storage;
mod streams;
mod validation;
mod webhooks;
mod writers;

use schema::column::{Column, TableDescription};
use schema::resource::{Audience, EditAction, EditError, RiskyEditOptIns, RowEdit, RowEdits};
use schema::{ApplyScope, Change, Document, Error, Kind, RowKey, Tables};
use serde_json::Value;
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

/// The tables after a file is applied to them, and what it says it has kept.
pub(crate) fn apply_file(tables: &Tables, text: &str, overwrites: bool) -> (Tables, String) {
    let mut document = read(text).expect("the document reads");
    document.overwrites = overwrites;
    let (after, kept) = tables.with_document(&document, ApplyScope::Declare).expect("the document is valid");
    (after, kept.lines().join("\n"))
}

/// The tables without the record of who has set the keys of trunks and DIDs.
pub(crate) fn without_writers(tables: &Tables) -> Tables {
    let trunks = tables.trunks().values().cloned().map(schema::Row::Trunk);
    let mut put: Vec<_> = trunks.chain(tables.numbers().values().cloned().map(schema::Row::Number)).collect();
    put.iter_mut().for_each(|row| row.set_writers(None));
    let mut after = tables.clone();
    after.apply_unchecked(&Change { put, delete: Vec::new() });
    after
}

/// The key of a row that is written as `TABLE:ID`.
pub(crate) fn row_key(row: &str) -> RowKey {
    let (table, id) = row.split_once(':').expect(row);
    RowKey::of_id(Kind::of_word(table).expect(row), None, id).expect(row)
}

/// Patches the row `TABLE:ID`, and accepts any loss.
pub(crate) fn patch_as(audience: Audience, tables: &Tables, row: &str, fields: Value) -> Result<Tables, EditError> {
    let edits = vec![RowEdit { action: EditAction::Patch(row_key(row), fields), if_match: None }];
    let permits = RiskyEditOptIns { losses: true, ..RiskyEditOptIns::default() };
    let edited = RowEdits { edits, audience, permits }.apply(tables);
    edited.map(|it| it.after).map_err(|mut all| all.remove(0))
}

/// All tables and nested tables, by their headings.
pub(crate) fn sections() -> BTreeMap<&'static str, &'static TableDescription> {
    let nested = Kind::all().flat_map(|kind| kind.section().all_columns()).filter_map(Column::nested);
    let nested = nested.filter(|section| !section.is_partial);
    Kind::all().map(Kind::section).chain(nested).map(|section| (section.heading, section)).collect()
}
