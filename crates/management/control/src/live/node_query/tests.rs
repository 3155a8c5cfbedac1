//! Queries and replies in both of their forms, and paging.

use super::*;
use proto::legacy;
use serde_json::{Value, json};

/// Decodes the JSON of protocol 13, and checks that this release writes the same.
fn released<T: Serialize + serde::de::DeserializeOwned>(mut json: Value) -> T {
    json["version"] = 1.into();
    let read: T = legacy::query::decode(json.to_string().as_bytes()).unwrap_or_else(|| panic!("{json}"));
    assert_eq!(serde_json::from_slice::<Value>(&legacy::query::encode(&read).unwrap()).unwrap(), json);
    read
}

/// Checks that a query and its reply arrive unchanged in both forms.
fn check(question: Value, answer: Value) {
    let (question, answer): (NodeQuery, NodeReply) = (released(question), released(answer));
    let (request, reply) = (question.clone().into_message().unwrap(), answer.clone().into_message().unwrap());
    assert_eq!(NodeQuery::decode(request.method(), request.encode()), Some(question));
    assert_eq!(NodeReply::decode(request.method(), reply.encode()), Some(answer));
}

#[test]
fn queries_about_live_state_arrive_unchanged() {
    let ladder = vec![api::TraceStep { what: "INVITE".into(), ..api::TraceStep::default() }];
    let call =
        api::Call { id: "1.2.3".into(), sip_code: Some(486), setup_seconds: Some(0), ladder, ..api::Call::default() };
    check(json!({"ask": "calls", "trunk": "a", "limit": 5}), json!({"tell": "calls", "rows": [call], "next": "1"}));
    check(json!({"ask": "call", "id": "1", "messages": true}), json!({"tell": "call", "call": call}));
    check(json!({"ask": "call", "id": "1", "messages": false}), json!({"tell": "call", "call": null}));
    check(json!({"ask": "hangup", "id": "1"}), json!({"tell": "hangup", "found": true}));
    check(json!({"ask": "unbilled", "accounts": ["a"]}), json!({"tell": "unbilled", "accounts": {"a": -7}}));
    let node = json!({"name": "n", "site": "s", "state": "up", "calls": 0, "rtt_ms": 1.5});
    check(json!({"ask": "node"}), json!({"tell": "node", "node": node}));
    check(json!({"ask": "leave"}), json!({"tell": "leave", "ready": true}));
    let trunk = api::Trunk { nodes: vec![api::Share::default()], registered: Some(false), ..api::Trunk::default() };
    check(json!({"ask": "trunks", "after": "a"}), json!({"tell": "trunks", "rows": [trunk]}));
    let rows = [api::Registration::default()];
    check(json!({"ask": "registrations", "limit": 7}), json!({"tell": "registrations", "rows": rows}));
    check(json!({"ask": "registered", "aors": ["a", "b"]}), json!({"tell": "registered", "aors": ["a"]}));
    check(json!({"ask": "unregister", "aor": "a"}), json!({"tell": "unregistered", "found": true}));
    check(json!({"ask": "rejections"}), json!({"tell": "rejections", "rows": [api::RejectedSource::default()]}));
    let class = json!({"groups": ["premium"], "destination": "449", "is_premium": true});
    let usage = json!({"calls": 1, "short_calls": 2, "talk_ms": 3, "spend": 4, "score": 5});
    let counts = json!([{"class": class, "usage": usage, "channels": 6}]);
    let activity = json!([{"account": "a", "counts": counts, "numbers": ["4490"]}]);
    check(json!({"ask": "fraud", "node": 2, "activity": activity}), json!({"tell": "fraud"}));
}

#[test]
fn queries_about_stored_data_arrive_unchanged() {
    let rows = json!([{"at": "x.1", "row": {"id": "1"}}, {"at": "x.2"}]);
    check(json!({"ask": "records", "which": {"failed": true}, "limit": 7}), json!({"tell": "records", "rows": rows}));
    let event = json!({"id": "i", "kind": "k", "subject": "s", "timestamp": "t", "data": "{}", "views": {"a": "1"}});
    let runs = json!([{"origin": "o", "trimmed": 8, "events": [[9, event], [10, event]]}]);
    let request = json!({"heads": {"o": 8}, "skip": ["p"], "wanted_until": 5});
    let reply = json!({"origin": "o", "runs": runs, "more": true, "wanted_until": 6, "delivered": {"w": {"o": 3}}});
    check(json!({"ask": "events", "request": request}), json!({"tell": "events", "reply": reply}));
    let (filter, rows) = (api::DeliveryFilter::default(), [api::Delivery::default()]);
    check(json!({"ask": "deliveries", "filter": filter}), json!({"tell": "deliveries", "rows": rows}));
    check(json!({"ask": "recording_names", "call": "1"}), json!({"tell": "recording_names", "rows": ["1.start"]}));
    check(
        json!({"ask": "read_recording", "call": "1", "name": "n"}),
        json!({"tell": "read_recording", "content": "/wA="}),
    );
    check(
        json!({"ask": "store_recording", "call": "1", "name": "n", "content": "/wA="}),
        json!({"tell": "store_recording"}),
    );
    for outcome in [None, Some("done"), Some("not_recorded"), Some("not_replicated")] {
        let pause = json!({"ask": "pause_recording", "call": "1", "paused": true, "account": "a"});
        check(pause, json!({"tell": "pause_recording", "outcome": outcome}));
    }
}

#[test]
fn history_requests_and_refusals_keep_their_json() {
    let question: NodeQuery = released(json!({"ask": "history", "request": "x"}));
    assert_eq!(question, NodeQuery::LegacyHistory { request: "x".into() });
    let answer: NodeReply = released(json!({"tell": "history", "reply": "x"}));
    assert_eq!(answer, NodeReply::LegacyHistory { reply: "x".into() });
    assert_eq!(released::<NodeReply>(json!({"tell": "refused", "why": "is busy"})), NodeReply::refused("is busy"));
}

#[test]
fn unknown_json_fields_are_ignored_and_unknown_queries_are_rejected() {
    let decode = |text: &str| legacy::query::decode::<NodeQuery>(text.as_bytes());
    let call = NodeQuery::Call { id: "1.2.3".into(), messages: false };
    assert_eq!(decode(r#"{"version":1,"ask":"call","id":"1.2.3","sorted":true}"#), Some(call));
    for text in [r#"{"version":1,"ask":"weather"}"#, r#"{"version":2,"ask":"node"}"#, "{", ""] {
        assert_eq!(decode(text), None);
    }
}

#[test]
fn a_page_ends_where_it_is_full_and_reports_it() {
    let rows = || (0..10).map(|number: u32| (number.to_string(), "x".repeat(98)));
    let all = |page: &Page<String>| (page.rows.len(), page.next.clone());
    assert_eq!(all(&Page::fill(rows(), 100, 1 << 20, false)), (10, None));
    assert_eq!(all(&Page::fill(rows(), 10, 1 << 20, false)), (10, None));
    assert_eq!(all(&Page::fill(rows(), 10, 1 << 20, true)), (10, Some("9".into())));
    assert_eq!(all(&Page::fill(rows(), 4, 1 << 20, false)), (4, Some("3".into())), "by rows");
    assert_eq!(all(&Page::fill(rows(), 100, 303, false)), (3, Some("2".into())), "by bytes");
    assert_eq!(all(&Page::fill(rows(), 100, 1, false)), (1, Some("0".into())), "one always fits");
    assert_eq!(all(&Page::fill(std::iter::empty(), 100, 1, true)), (0, None));
}
