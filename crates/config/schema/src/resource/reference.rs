//! The references from a row to other rows, as its columns declare them.

use crate::column::ReferenceKind;
use crate::row::{Kind, Row, RowKey};
use std::borrow::Cow;

/// A value that names another row, which need not exist.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct RowReference {
    /// The dotted path of the column, or of the list of tables that contains it.
    pub(super) field: Cow<'static, str>,
    pub(super) how: ReferenceKind,
    pub(super) target: RowKey,
}

/// The row that the value `text` names, if any.
pub(super) fn target_of(how: ReferenceKind, text: &str) -> Option<RowKey> {
    let (table, id) = match how {
        ReferenceKind::Table(table) => (table, text),
        ReferenceKind::Destination if let Some(user) = text.strip_prefix(crate::Trunk::MAILBOX_PREFIX) => {
            ("user", user)
        }
        ReferenceKind::Destination => text.split_once(':').filter(|(table, _)| *table != "number")?,
        ReferenceKind::CallerId | ReferenceKind::Number => ("number", text),
    };
    RowKey::of_id(Kind::of_word(table)?, None, id)
}

impl Row {
    pub(super) fn references(&self) -> Vec<RowReference> {
        let named = self.output().references.into_iter();
        named
            .filter_map(|(field, how, text)| Some(RowReference { field, how, target: target_of(how, &text)? }))
            .collect()
    }
}
