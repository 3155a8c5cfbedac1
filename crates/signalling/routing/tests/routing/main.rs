//! The tables from TOML to a planned call, through the public interface only.

mod affected;
mod essential;
mod gate;
mod index;
mod interventions;
mod lcr;
mod market;
mod memory;
mod menus;
mod month;
mod numbering;
mod planning;
mod qualifiers;
mod restrictions;
mod steering;
mod toll_fraud;
mod vendors;
mod view;

use routing::View;
use schema::{ApplyScope, Change, Document, Error, Tables};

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

/// A view of one document.
pub(crate) fn view_of(text: &str) -> View {
    View::build(&tables_of(text), 1)
}
