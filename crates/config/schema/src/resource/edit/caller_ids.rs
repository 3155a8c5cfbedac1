//! Removes the caller IDs that present a DID which leaves its account.

use crate::column::ReferenceKind;
use crate::digits::E164;
use crate::row::{Row, RowKey};
use crate::rows::CallerPolicy;
use serde_json::{Value, json};

/// The patch that removes a row's caller ID and emergency callback number, if they have left service.
pub(super) fn without_caller_ids(row: &Row, has_left: impl Fn(E164) -> bool) -> Option<Value> {
    let mut patch = Value::Null;
    for reference in row.references() {
        if matches!(reference.target, RowKey::Number(number) if has_left(number)) {
            *reference.field.split('.').fold(&mut patch, |table, key| &mut table[key]) = Value::Null;
            if let (Row::Trunk(trunk), ReferenceKind::CallerId) = (row, reference.how)
                && trunk.ingress.as_ref().is_some_and(|ingress| ingress.caller_policy == CallerPolicy::Replace)
            {
                patch["ingress"]["caller_policy"] = json!("owned");
            }
        }
    }
    patch.is_object().then_some(patch)
}
