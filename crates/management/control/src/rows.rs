//! What the API and the console add to a client's edits of rows.

use schema::resource::{Action, Edit, Edits};
use schema::{FraudAction, Kind, Withheld};

/// Gives new rows the defaults that are safer than those of a TOML file, whose meaning must not change.
pub fn add_defaults(edits: &mut Edits, tables: &raft_store::Handle) {
    if !Withheld::from(&tables.cluster()).has("fraud") {
        edits.edits.iter_mut().for_each(block_fraud_by_default);
    }
}

/// Makes a new account stop fraud, unless the request sets its actions.
fn block_fraud_by_default(edit: &mut Edit) {
    if let Action::Create { kind: Kind::Account, row, .. } = &mut edit.action
        && row.is_object()
        && (row["fraud"].is_null() || row["fraud"].is_object())
        && row["fraud"]["actions"].is_null()
    {
        row["fraud"]["actions"] = serde_json::json!([FraudAction::Block, FraudAction::Hangup]);
    }
}
