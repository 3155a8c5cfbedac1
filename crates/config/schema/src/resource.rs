//! Table rows as JSON resources: their identifiers, their JSON form, and edits of single rows.
//!
//! Rows are read by the TOML readers and written by the TOML exporter, so a new table or column needs no code here.

mod address;
mod customer;
mod documents;
mod edit;
mod gateways;
mod json_row;
mod ownership;
mod patch;
mod reference;
mod reseller_rights;
mod rights;
mod sources;
mod writers;

pub use customer::CustomerEditContext;
pub use edit::{EditAction, EditOutcome, MIN_PASSWORD_CHARS, RowEdit, RowEdits};
pub use json_row::{JsonRow, MAX_INLINE_CHILD_ROWS};
pub use ownership::{Audience, RiskyEditOptIns};
pub use reseller_rights::{is_seller_column, may_reseller_set};
pub use sources::SourceAddressApproval;
pub use writers::{ChangeKeeper, KeptChanges};

use serde::{Deserialize, Serialize};

/// What a customer sees of a destination outside its account.
pub const MASKED_DESTINATION: &str = "other";

/// Why an edit is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EditErrorCode {
    /// A field, type or reference is wrong.
    Invalid,
    /// The row does not exist, or belongs to another account.
    NotFound,
    /// A row with this key exists.
    Exists,
    /// Another row refers to the deleted one.
    InUse,
    /// The row would move to another account.
    OtherAccount,
    /// A caller ID or destination does not belong to the row's account.
    Foreign,
    /// A customer may not make this change.
    Forbidden,
    /// The row has changed since it was read.
    Stale,
    /// The change removes a limit or a price and was not confirmed.
    Unconfirmed,
    /// The idempotency key was used for a different request.
    KeyReused,
}

/// One reason for refusing an edit. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EditError {
    /// The kind of reason.
    pub code: EditErrorCode,
    /// What is wrong.
    pub what: String,
    /// How to fix it.
    #[serde(rename = "mend")]
    pub hint: String,
    /// The row, such as `user alice`.
    pub row: Option<String>,
    /// The path of the field within the row, such as `egress.gateways[0].address`.
    pub field: Option<String>,
    /// The position of the edit in its request.
    pub edit: Option<usize>,
}

impl EditError {
    /// Creates a refusal without a location.
    #[must_use]
    pub fn new(code: EditErrorCode, what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { code, what: what.into(), hint: hint.into(), row: None, field: None, edit: None }
    }

    /// Sets the field, unless `path` is empty.
    #[must_use]
    pub fn field(self, path: impl Into<String>) -> Self {
        Self { field: Some(path.into()).filter(|path| !path.is_empty()), ..self }
    }

    fn of_row(self, key: &crate::RowKey) -> Self {
        Self { row: Some(key.to_string()), ..self }
    }

    /// The refusal for a row that does not exist or is not visible.
    #[must_use]
    pub fn not_found(key: &crate::RowKey) -> Self {
        Self::new(EditErrorCode::NotFound, format!("there is no {key}"), "check the key, or list the table").of_row(key)
    }
}
