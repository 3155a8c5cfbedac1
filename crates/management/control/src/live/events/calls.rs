//! Derives a call's events from its CDR rows, finished or not. Their data are CDR columns.
//!
//! A row implies every earlier event of its call too. The log drops those that it has, so this fills in whatever a
//! failed node did not get to report, in the right order.

use cdr::{Cdr, Column};
use cdr_log::export;
use cdr_log::read::Filter;
use events::Event;
use schema::EventType;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The stage of the call that a CDR row describes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallStage {
    /// The call was sent to a destination. Only at this stage is the row's `caller_out` known to be empty for a
    /// withheld number.
    Offered,
    /// Answered and not ended.
    Answered,
    /// A finished row from the CDR log.
    Written,
}

const CALL_STARTED_EVENT_COLUMNS: &[Column] = &[Column::CallId, Column::Started];
const CALL_ANSWERED_EVENT_COLUMNS: &[Column] = &[Column::CallId, Column::Started, Column::Answered];
const CALL_ENDED_EVENT_COLUMNS: &[Column] = &[
    Column::CallId,
    Column::Started,
    Column::Answered,
    Column::Ended,
    Column::DurationMs,
    Column::SipCode,
    Column::Q850,
    Column::EndedBy,
];
const EMERGENCY_CALL_EVENT_COLUMNS: &[Column] = &[
    Column::CallId,
    Column::Started,
    Column::Emergency,
    Column::EmergencyLocation,
    Column::IngressUser,
    Column::CallerOut,
];
/// The CDR columns of the caller's leg, which events show to the caller's account.
const CALL_EVENT_INGRESS_COLUMNS: &[Column] =
    &[Column::IngressAccount, Column::IngressTrunk, Column::IngressCallId, Column::CallerIn, Column::CalledIn];
/// The CDR columns of the callee's leg, which events show to the callee's account.
const CALL_EVENT_EGRESS_COLUMNS: &[Column] =
    &[Column::EgressAccount, Column::EgressTrunk, Column::EgressCallId, Column::CalledOut];
const CALL_EVENT_CALLER_OUT_COLUMNS: &[Column] = &[Column::CallerOut];
const CALL_EVENT_NODE_COLUMNS: &[Column] = &[Column::Node, Column::Site];

/// The call events that a CDR row implies, in order. Only those are built whose type `is_wanted` for the call.
pub(super) fn implied(row: &Cdr, stage: CallStage, is_wanted: impl Fn(EventType, &str) -> bool) -> Vec<Event> {
    let (is_final, is_written) = (row.get(Column::Final) == "true", stage == CallStage::Written);
    let is_wanted = |kind| is_wanted(kind, row.get(Column::CallId));
    let event = |has_happened: bool, kind, columns| {
        (has_happened && is_wanted(kind)).then(|| of_call(row, stage, kind, columns))
    };
    let is_emergency = matches!(row.get(Column::Emergency), "call" | "test");
    let events = [
        event(true, EventType::CallStarted, (Column::Started, CALL_STARTED_EVENT_COLUMNS)),
        (is_emergency && is_wanted(EventType::CallEmergency)).then(|| emergency(row)),
        event(
            is_final && !row.get(Column::Answered).is_empty(),
            EventType::CallAnswered,
            (Column::Answered, CALL_ANSWERED_EVENT_COLUMNS),
        ),
        event(is_final && is_written, EventType::CallEnded, (Column::Ended, CALL_ENDED_EVENT_COLUMNS)),
        (is_written && is_wanted(EventType::CdrWritten)).then(|| written(row)),
    ];
    events.into_iter().flatten().collect()
}

fn of_call(row: &Cdr, stage: CallStage, kind: EventType, (time, common): (Column, &[Column])) -> Event {
    let (caller, callee) = (row.get(Column::IngressAccount), row.get(Column::EgressAccount));
    let caller_out = if stage == CallStage::Offered { CALL_EVENT_CALLER_OUT_COLUMNS } else { &[] };
    let parts = [
        common,
        CALL_EVENT_INGRESS_COLUMNS,
        CALL_EVENT_EGRESS_COLUMNS,
        CALL_EVENT_CALLER_OUT_COLUMNS,
        CALL_EVENT_NODE_COLUMNS,
    ];
    let mut columns = parts.concat();
    columns.sort_unstable_by_key(|column| column.name());
    let data: BTreeMap<&str, &str> = columns.iter().map(|column| (column.name(), row.get(*column))).collect();
    let show = |event: Event, account: &str, parts: &[&[Column]]| {
        let is_shown = |column| common.contains(column) || parts.iter().any(|part| part.contains(column));
        event.visible_in_part_to(account, columns.iter().map(is_shown))
    };
    let event = Event::new(kind, (row.get(Column::CallId), ""), row.get(time).to_owned(), &data);
    if caller == callee {
        return show(event, caller, &[CALL_EVENT_INGRESS_COLUMNS, CALL_EVENT_EGRESS_COLUMNS, caller_out]);
    }
    let event = show(event, caller, &[CALL_EVENT_INGRESS_COLUMNS]);
    show(event, callee, &[CALL_EVENT_EGRESS_COLUMNS, caller_out])
}

/// The `call.emergency` event, which gives the caller's account the callback number and the address too.
fn emergency(row: &Cdr) -> Event {
    let data = |parts: &[&[Column]]| {
        let columns = parts.iter().copied().flatten();
        Value::Object(columns.map(|column| (column.name().to_owned(), row.get(*column).into())).collect())
    };
    let (subject, time) = ((row.get(Column::CallId), ""), row.get(Column::Started).to_owned());
    let mut own = data(&[EMERGENCY_CALL_EVENT_COLUMNS, CALL_EVENT_INGRESS_COLUMNS]);
    // The callback number of a transferred call may be the one that its caller withholds from the transferor.
    if row.get(Column::CallerIn) == "anonymous" && row.get(Column::Attempt) != "1" {
        own["caller_out"] = "".into();
    }
    Event::new(
        EventType::CallEmergency,
        subject,
        time,
        &data(&[
            EMERGENCY_CALL_EVENT_COLUMNS,
            CALL_EVENT_INGRESS_COLUMNS,
            CALL_EVENT_EGRESS_COLUMNS,
            CALL_EVENT_NODE_COLUMNS,
        ]),
    )
    .visible_to(row.get(Column::IngressAccount), &own)
}

/// The `cdr.written` event for a CDR row. Each paying account sees the row as in its own CDR export.
fn written(row: &Cdr) -> Event {
    let name = (row.get(Column::CallId), row.get(Column::Id));
    let columns = row.to_map();
    let event = Event::new(EventType::CdrWritten, name, row.get(Column::Ended).to_owned(), &columns);
    let others: Vec<Value> = serde_json::from_str(row.get(Column::OtherCharges)).unwrap_or_default();
    let payers = others.iter().filter_map(|charge| charge["account"].as_str()).chain([row.get(Column::Payer)]);
    payers.fold(event, |event, payer| {
        match export::export_row(&Filter { payer: Some(payer.to_owned()), ..Filter::default() }, columns.clone()) {
            Some(exported) => event.visible_to(payer, &json!(exported)),
            None => event,
        }
    })
}

/// The `call.action` event, which only the account that has requested the action sees.
pub(super) fn of_action(call: &str, action: &proto::CallAction, at: primitives::clock::Wall) -> Event {
    let mut data = json!(api::CallAction::from(action));
    data["call_id"] = call.into();
    let event = Event::new(EventType::CallAction, (call, &action.id.to_string()), api::show_time(at), &data);
    event.visible_to(action.account(), &data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_event_shows_a_withheld_number_to_the_account_that_receives_forwards_or_transfers_the_call() {
        let secret = "+447700900123";
        let charge = json!({ "role": "forwarder", "account": "acme", "number": "+331", "amount": "1", "currency": "EUR",
            "prefix": "33", "destination": "", "rate": "1", "billed_seconds": 60, "terms": { "rated_caller": secret } });
        let charges = json!([charge, charge]).to_string();
        for leg in [
            &[("egress_account", "acme")][..],
            &[("payer", "acme")],
            &[("other_charges", &*charges)],
            &[("payer", "acme"), ("ingress_account", "acme"), ("caller_in", "anonymous"), ("emergency", "call")],
        ] {
            let common = [
                ("caller_in", secret),
                ("caller_out", secret),
                ("identity", secret),
                ("attempt", "2"),
                ("final", "true"),
            ];
            let row: BTreeMap<String, String> =
                common.iter().chain(leg).map(|&(name, value)| (name.into(), value.into())).collect();
            let events = implied(&Cdr::from_map(&row), CallStage::Written, |_, _| true);
            let views: String = events.iter().filter_map(|event| event.data_for("acme")).collect();
            assert!(!views.is_empty() && !views.contains(secret), "{views}");
        }
    }
}
