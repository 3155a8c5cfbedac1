//! What the API and the console add to a client's edits of rows.

use schema::resource::{Audience, EditAction, RowEdit, RowEdits};
use schema::{FraudAction, Kind, VersionGate};

/// Gives new rows the defaults that are safer than those of a TOML file, whose meaning must not change.
pub fn add_defaults(edits: &mut RowEdits, tables: &raft_store::Handle) {
    // A reseller's new customers get theirs with the reseller's terms.
    if matches!(edits.audience, Audience::Customer(_)) {
        return;
    }
    edits.edits.iter_mut().for_each(start_prepaid_at_zero);
    if !VersionGate::from(&tables.cluster()).has("fraud") {
        edits.edits.iter_mut().for_each(block_fraud_by_default);
    }
}

/// Without an opening balance, a prepaid account has unlimited credit until its first payment.
fn start_prepaid_at_zero(edit: &mut RowEdit) {
    if let EditAction::Create { kind: Kind::Account, row, .. } = &mut edit.action
        && row["billing"] == "prepaid"
        && row["balance"].is_null()
    {
        row["balance"] = "0".into();
    }
}

/// Makes a new account stop fraud, unless the request sets its actions.
fn block_fraud_by_default(edit: &mut RowEdit) {
    if let EditAction::Create { kind: Kind::Account, row, .. } = &mut edit.action
        && row.is_object()
        && (row["fraud"].is_null() || row["fraud"].is_object())
        && row["fraud"]["actions"].is_null()
    {
        row["fraud"]["actions"] = serde_json::json!([FraudAction::Block, FraudAction::Hangup]);
    }
}
