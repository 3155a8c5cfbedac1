//! Imports from a file to a change of rows, through the public interface only.

mod cdr_layouts;
mod countries;
mod documented;
mod import;
mod import_profiles;
mod layouts;
mod lists;
mod memory;
mod proposals;
mod rate_history;
mod rate_sheets;
mod table_rows;
mod workbooks;

use schema::{ApplyScope, Document, Error, Tables};

/// Parses one file named `t.toml`.
pub(crate) fn read(text: &str) -> Result<Document, Vec<Error>> {
    Document::parse(&[("t.toml".into(), text.to_owned())])
}

/// The tables that a valid document declares.
pub(crate) fn tables_of(text: &str) -> Tables {
    let mut tables = Tables::default();
    let change = tables.plan_change(&read(text).expect("valid TOML"), ApplyScope::Declare).expect("valid tables");
    tables.apply(&change).expect("a planned change applies");
    tables
}
