//! Derives a call's events from its CDR rows, finished or not. Their data are CDR columns.
//!
//! A row implies every earlier event of its call too. The log drops those that it has, so this fills in whatever a
//! failed node did not get to report, in the right order.

use cdr_log::export;
use cdr_log::read::{Filter, RowByColumnName};
use events::Event;
use schema::EventType;
use serde_json::{Value, json};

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

const CALL_STARTED_EVENT_COLUMNS: &[&str] = &["call_id", "started"];
const CALL_ANSWERED_EVENT_COLUMNS: &[&str] = &["call_id", "started", "answered"];
const CALL_ENDED_EVENT_COLUMNS: &[&str] =
    &["call_id", "started", "answered", "ended", "duration_ms", "sip_code", "q850", "ended_by"];
const EMERGENCY_CALL_EVENT_COLUMNS: &[&str] =
    &["call_id", "started", "emergency", "emergency_location", "ingress_user", "caller_out"];
/// The CDR columns of the caller's leg, which events show to the caller's account.
const CALL_EVENT_INGRESS_COLUMNS: &[&str] =
    &["ingress_account", "ingress_trunk", "ingress_call_id", "caller_in", "called_in"];
/// The CDR columns of the callee's leg, which events show to the callee's account.
const CALL_EVENT_EGRESS_COLUMNS: &[&str] = &["egress_account", "egress_trunk", "egress_call_id", "called_out"];
const CALL_EVENT_CALLER_OUT_COLUMNS: &[&str] = &["caller_out"];
const CALL_EVENT_NODE_COLUMNS: &[&str] = &["node", "site"];

/// The call events that a CDR row implies, in order. Only those are built whose type `is_wanted` for the call.
pub(super) fn implied(
    row: &RowByColumnName,
    stage: CallStage,
    is_wanted: impl Fn(EventType, &str) -> bool,
) -> Vec<Event> {
    let (is_final, is_written) = (column(row, "final") == "true", stage == CallStage::Written);
    let is_wanted = |kind| is_wanted(kind, column(row, "call_id"));
    let event = |has_happened: bool, kind, columns| {
        (has_happened && is_wanted(kind)).then(|| of_call(row, stage, kind, columns))
    };
    let is_emergency = matches!(column(row, "emergency"), "call" | "test");
    let events = [
        event(true, EventType::CallStarted, ("started", CALL_STARTED_EVENT_COLUMNS)),
        (is_emergency && is_wanted(EventType::CallEmergency)).then(|| emergency(row)),
        event(
            is_final && !column(row, "answered").is_empty(),
            EventType::CallAnswered,
            ("answered", CALL_ANSWERED_EVENT_COLUMNS),
        ),
        event(is_final && is_written, EventType::CallEnded, ("ended", CALL_ENDED_EVENT_COLUMNS)),
        (is_written && is_wanted(EventType::CdrWritten)).then(|| written(row)),
    ];
    events.into_iter().flatten().collect()
}

fn of_call(row: &RowByColumnName, stage: CallStage, kind: EventType, (time, common): (&str, &[&str])) -> Event {
    let data = |parts: &[&[&str]]| {
        let names = parts.iter().copied().flatten().chain(common);
        Value::Object(names.map(|name| ((*name).to_owned(), column(row, name).into())).collect())
    };
    let (caller, callee) = (column(row, "ingress_account"), column(row, "egress_account"));
    let caller_out = if stage == CallStage::Offered { CALL_EVENT_CALLER_OUT_COLUMNS } else { &[] };
    let all = data(&[
        CALL_EVENT_INGRESS_COLUMNS,
        CALL_EVENT_EGRESS_COLUMNS,
        CALL_EVENT_CALLER_OUT_COLUMNS,
        CALL_EVENT_NODE_COLUMNS,
    ]);
    let event = Event::new(kind, (column(row, "call_id"), ""), column(row, time).to_owned(), &all);
    if caller == callee {
        return event.visible_to(caller, &data(&[CALL_EVENT_INGRESS_COLUMNS, CALL_EVENT_EGRESS_COLUMNS, caller_out]));
    }
    event
        .visible_to(caller, &data(&[CALL_EVENT_INGRESS_COLUMNS]))
        .visible_to(callee, &data(&[CALL_EVENT_EGRESS_COLUMNS, caller_out]))
}

/// The `call.emergency` event, which gives the caller's account the callback number and the address too.
fn emergency(row: &RowByColumnName) -> Event {
    let data = |parts: &[&[&str]]| {
        let names = parts.iter().copied().flatten();
        Value::Object(names.map(|name| ((*name).to_owned(), column(row, name).into())).collect())
    };
    let (subject, time) = ((column(row, "call_id"), ""), column(row, "started").to_owned());
    let mut own = data(&[EMERGENCY_CALL_EVENT_COLUMNS, CALL_EVENT_INGRESS_COLUMNS]);
    // The callback number of a transferred call may be the one that its caller withholds from the transferor.
    if column(row, "caller_in") == "anonymous" && column(row, "attempt") != "1" {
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
    .visible_to(column(row, "ingress_account"), &own)
}

/// The `cdr.written` event for a CDR row. Each paying account sees the row as in its own CDR export.
fn written(row: &RowByColumnName) -> Event {
    let name = (column(row, "call_id"), column(row, "id"));
    let event = Event::new(EventType::CdrWritten, name, column(row, "ended").to_owned(), &json!(row));
    let others: Vec<Value> = serde_json::from_str(column(row, "other_charges")).unwrap_or_default();
    let payers = others.iter().filter_map(|charge| charge["account"].as_str()).chain([column(row, "payer")]);
    payers.fold(event, |event, payer| {
        match export::row(&Filter { payer: Some(payer.to_owned()), ..Filter::default() }, row.clone()) {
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

fn column<'r>(row: &'r RowByColumnName, name: &str) -> &'r str {
    row.get(name).map_or("", String::as_str)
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
            let row: RowByColumnName =
                common.iter().chain(leg).map(|&(name, value)| (name.into(), value.into())).collect();
            let views = Value::from_iter(
                implied(&row, CallStage::Written, |_, _| true).iter().map(|it| json!(it)["views"].take()),
            );
            assert!(views.to_string().contains("acme") && !views.to_string().contains(secret), "{views}");
        }
    }
}
