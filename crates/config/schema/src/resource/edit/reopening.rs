//! The fallback of a port: a completed order can be reopened, because the other carrier may be late or reverse it.
//!
//! A port-out clears its DIDs and the caller IDs that present them. The order therefore saves the changes that restore
//! both.

use super::caller_ids::without_caller_ids;
use super::schedule::action_of;
use super::{EditAction, EditResult, RowEdit, RowEdits};
use crate::digits::E164;
use crate::json_path::{get, set};
use crate::resource::{CustomerEditContext, EditError, EditErrorCode};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Number, NumberStatus, PortDirection, PortOrder, PortStatus, RowAction, ScheduledChange};
use crate::tables::Tables;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The keys that present a DID as caller ID.
const CALLER_ID_PATHS: [&str; 3] = ["caller", "ingress.default_caller", "location.callback"];
/// The key that a trunk changes when it loses its caller ID.
const CALLER_POLICY_PATH: &str = "ingress.caller_policy";

fn is_completed(tables: &Tables, name: &str) -> bool {
    tables.ports().get(name).is_some_and(|order| order.status == PortStatus::Completed)
}

/// Saves the settings of the port-outs that `after` completes. `callers` are the rows that may present their numbers.
pub(super) fn save_settings(before: &Tables, after: &mut Tables, callers: &BTreeSet<RowKey>) {
    let is_new = |order: &&Arc<PortOrder>| {
        order.direction == PortDirection::Out
            && order.status == PortStatus::Completed
            && !is_completed(before, &order.name)
    };
    let completed: Vec<Arc<PortOrder>> = after.ports().values().filter(is_new).cloned().collect();
    for order in completed {
        let mut saved_settings = Vec::new();
        for key in order.numbers.iter().copied().map(RowKey::Number) {
            // A number within a block had no row of its own.
            let fields = before.get(&key).map(|did| {
                let mut fields = did.to_full_json();
                fields["status"] = NumberStatus::Active.as_str().into();
                fields
            });
            saved_settings.push(saved_change(&key, fields.as_ref()));
        }
        let leaves = |number: E164| {
            order.numbers.contains(&number) || before.did(number).is_some_and(|did| order.numbers.contains(&did.number))
        };
        for row in callers.iter().filter_map(|key| after.get(key)) {
            let Some(removal) = without_caller_ids(&row, leaves) else { continue };
            let (fields, mut restoration) = (row.to_full_json(), json!({}));
            for path in CALLER_ID_PATHS.into_iter().chain([CALLER_POLICY_PATH]) {
                if removal.pointer(&format!("/{}", path.replace('.', "/"))).is_some() {
                    set(&mut restoration, path, get(&fields, path));
                }
            }
            saved_settings.push(saved_change(&row.key(), Some(&restoration)));
        }
        after.put(Row::Port(PortOrder { saved_settings, ..PortOrder::clone(&order) }.into()));
    }
}

/// The change that patches a row with `fields`, or else deletes it.
fn saved_change(key: &RowKey, fields: Option<&Value>) -> ScheduledChange {
    ScheduledChange {
        action: if fields.is_some() { RowAction::Patch } else { RowAction::Delete },
        table: key.kind().plural().into(),
        parent: None,
        key: Some(key.id().into()),
        row: fields.map(|fields| fields.to_string().into()),
    }
}

/// Undoes the cut-over of the orders that were completed in `before`, and no longer are.
pub(super) fn restore_numbers(before: &Tables, after: &mut Tables, nodes: &CustomerEditContext) -> EditResult<()> {
    for was in before.ports().values().filter(|was| was.status == PortStatus::Completed) {
        let Some(now) = after.ports().get(&was.name).filter(|now| now.status != PortStatus::Completed).cloned() else {
            continue;
        };
        check_numbers(after, was)?;
        match was.direction {
            PortDirection::In => {
                for number in &was.numbers {
                    let Some(did) = after.numbers().get(number).cloned() else { continue };
                    after.put(Row::Number(Number { status: NumberStatus::PortingIn, ..Number::clone(&did) }.into()));
                }
            }
            PortDirection::Out => {
                for action in was.saved_settings.iter().filter_map(action_of) {
                    let Some(action) = without_outdated_keys(after, was, action) else { continue };
                    RowEdits::default().one(before, after, &RowEdit { action, if_match: None }, nodes)?;
                }
            }
        }
        after.put(Row::Port(PortOrder { saved_settings: Vec::new(), ..PortOrder::clone(&now) }.into()));
    }
    Ok(())
}

/// Checks that the numbers of a completed order are still as its cut-over left them.
fn check_numbers(tables: &Tables, order: &PortOrder) -> EditResult<()> {
    let refuse = |what: String, hint: &str| {
        let refusal = EditError::new(EditErrorCode::Invalid, what, hint);
        Err(vec![refusal.field("status").of_row(&RowKey::Port(order.name.clone()))])
    };
    if order.direction == PortDirection::Out && order.saved_settings.is_empty() {
        let what = "the order has no saved settings, because a file or an older release completed it".to_owned();
        return refuse(what, "undo the revision of its cut-over with `tandem rollback REVISION --only`");
    }
    for number in &order.numbers {
        let is_unchanged = tables.numbers().get(number).is_some_and(|did| match order.direction {
            PortDirection::In => did.status.is_active() && did.account.as_ref() == Some(&order.account),
            PortDirection::Out => did.status == NumberStatus::PortedOut,
        });
        if !is_unchanged {
            let what = format!("{number} has been deleted, released or assigned since the cut-over");
            return refuse(what, "undo that change first, or open a new order for the other numbers");
        }
    }
    Ok(())
}

/// Leaves out of a saved change the caller IDs that have been replaced since; `None` if its row has gone.
fn without_outdated_keys(tables: &Tables, order: &PortOrder, action: EditAction) -> Option<EditAction> {
    let EditAction::Patch(key, saved) = &action else { return Some(action) };
    if key.kind() == Kind::Number && !saved["status"].is_null() {
        return Some(action);
    }
    let fields = tables.get(key).filter(|row| row.account() == Some(&order.account))?.to_full_json();
    let mut patch = json!({});
    for path in CALLER_ID_PATHS {
        let has_table = path.split_once('.').is_none_or(|(table, _)| !fields[table].is_null());
        if has_table && get(&fields, path).is_null() {
            set(&mut patch, path, get(saved, path));
        }
    }
    if !patch["ingress"].is_null() {
        set(&mut patch, CALLER_POLICY_PATH, get(saved, CALLER_POLICY_PATH));
    }
    Some(EditAction::Patch(key.clone(), patch))
}
