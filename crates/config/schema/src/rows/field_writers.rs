//! The record of who, other than a file, has set the keys of a row.

use super::Name;
use crate::column::field::FieldDeclaration;
use crate::column::syntax::TEXT_SYNTAX;
use crate::column::table::{flattened, table};
use serde::{Deserialize, Serialize};

table! {
    /// The keys of a row that `tandem apply` and imports keep.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    pub struct FieldWriters {
        /// The keys that the customer has set, which [files keep](../console/self-service.md#files-and-customers-changes).
        /// Tandem maintains it.
        set_by_customer: Vec<Name> = maintained_list(),
        /// Likewise for an operator's suspension or diversion, for devices, and for a customer's key that an operator
        /// has changed again.
        set_by_operator: Vec<Name> = maintained_list(),
    }
}

pub(super) fn maintained_list() -> FieldDeclaration<Vec<Name>> {
    TEXT_SYNTAX.called("keys").set().unset("none").since(26).provider_only()
}

/// The `writers` field of a row that a customer can change.
pub(super) fn field_writers() -> FieldDeclaration<Option<Box<FieldWriters>>> {
    flattened().if_any_set()
}

impl FieldWriters {
    /// The keys in which Tandem records writers.
    pub(crate) const RECORD_KEYS: [&str; 3] = ["set_by_customer", "set_by_operator", "deleted_by_customer"];
}
