//! What edits imply for the life cycle of DIDs: the settings and caller IDs that a new status ends.

use super::caller_ids::without_caller_ids;
use super::{EditResult, RowEdits, reopening};
use crate::digits::E164;
use crate::resource::ownership::forbidden;
use crate::resource::{CustomerEditContext, EditError, EditErrorCode};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Number, NumberStatus, PortDirection, PortStatus};
use crate::tables::Tables;
use serde_json::Value;
use std::collections::BTreeSet;

/// Whether a new row assigns a DID from stock, and so may replace the row `old`.
pub(super) fn assigns(old: &Row, new: &Row) -> bool {
    let (Row::Number(old), Row::Number(new)) = (old, new) else { return false };
    new.status.is_active() && old.is_available_to(new.account.as_deref())
}

impl RowEdits {
    /// Removes the fields of a DID that end with its status, if `patch` changes that. The next customer must inherit
    /// nothing from the last one.
    pub(super) fn leave_status(&self, was: &Number, patch: &Value, fields: &mut Value) -> EditResult<()> {
        if self.audience.is_customer() && !was.in_service() {
            return Err(vec![forbidden("the number is not in service yet")]);
        }
        let status = patch.get("status").map(|new| new.as_str().and_then(NumberStatus::of_word).unwrap_or_default());
        if let (Some(status), Value::Object(fields)) = (status.filter(|new| *new != was.status), fields) {
            fields.retain(|key, _| match key.as_str() {
                "number" | "open_length" => true,
                "until" => false,
                "account" => status.in_service() || status == NumberStatus::Reserved,
                "label" | "external_id" => status.in_service() || !was.in_service(),
                _ => status.in_service(),
            });
        }
        Ok(())
    }
}

/// Completes the edited tables `after` with the effects of port orders and of DIDs that leave service.
pub(super) fn follow(before: &Tables, after: &mut Tables, nodes: &CustomerEditContext) -> EditResult<()> {
    if !std::ptr::eq(before.ports(), after.ports()) {
        check_completions(before, after)?;
        reopening::restore_numbers(before, after, nodes)?;
        after.follow_port_orders(before, false);
    }
    let (mut left, mut keys) = (BTreeSet::new(), BTreeSet::new());
    before.numbers().differences(after.numbers(), |number, _, now| {
        let Some(was) = before.did(*number).filter(|was| was.in_service()) else { return };
        if now.map_or(was.status == NumberStatus::PortingIn, |now| !now.in_service()) {
            left.insert(*number);
            keys.extend(after.referring_to(&RowKey::Number(*number)).iter().map(Row::key));
            if let Some(account) = was.account.as_deref().filter(|_| was.open_length) {
                for kind in [Kind::Account, Kind::Trunk, Kind::User] {
                    keys.extend(after.list((kind, None), None, (Some(account), None)).map(|row| row.key()));
                }
            }
        }
    });
    let has_left =
        |number: E164| left.contains(&number) || before.did(number).is_some_and(|did| left.contains(&did.number));
    if !std::ptr::eq(before.ports(), after.ports()) && !nodes.withheld.has("saved_settings") {
        reopening::save_settings(before, after, &keys);
    }
    for key in keys {
        let Some(row) = after.get(&key) else { continue };
        if let Some(patch) = without_caller_ids(&row, has_left) {
            let placed = |all: Vec<EditError>| all.into_iter().map(|refusal| refusal.of_row(&key)).collect::<Vec<_>>();
            RowEdits::default().patch(after, &row, &patch, nodes).map_err(placed)?;
        }
    }
    Ok(())
}

/// Checks that an order says `completed` exactly if its numbers have moved.
fn check_completions(before: &Tables, after: &Tables) -> EditResult<()> {
    for now in after.ports().values() {
        let was = before.ports().get(&now.name);
        let was_completed = was.is_some_and(|was| was.status == PortStatus::Completed);
        let is_completed = now.status == PortStatus::Completed;
        let same = was
            .filter(|was| (was.direction, &was.account, &was.numbers) == (now.direction, &now.account, &now.numbers));
        let (what, hint) = if was_completed && same.is_none() {
            ("the order is completed, and its numbers have moved", "reopen it before you change them")
        } else if was_completed && now.status == PortStatus::Cancelled && now.direction == PortDirection::In {
            ("the port-in is completed, and cancelling it would delete active DIDs", "reopen it first")
        } else if is_completed && same.is_none_or(|was| was.status == PortStatus::Cancelled) {
            ("only an open order can be completed, with the numbers that it has", "save it as requested first")
        } else {
            continue;
        };
        return Err(vec![
            EditError::new(EditErrorCode::Invalid, what, hint).field("status").of_row(&RowKey::Port(now.name.clone())),
        ]);
    }
    Ok(())
}
