//! `Idempotency-Key`. The routes come from the OpenAPI document, so a new one is covered without a change here.

use crate::rows::{Reply, ask, send, send_with, two_customers};
use crate::server::{CALL, TestServer};
use access::receipts::{IdempotencyReceipt, IdempotentRequestState, ReceiptChange, ReceiptOwner};
use primitives::clock::Wall;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

fn keyed(server: &TestServer, request: &str, key: &str, body: &Value) -> Reply {
    send_with(server, request, &[("idempotency-key", key)], body)
}

/// The stored form of a local client's key.
fn stored(key: &str) -> String {
    access::tokens::hash(format!(" \0{key}").as_bytes())
}

#[test]
fn every_route_with_an_effect_consults_the_receipts() {
    let server = two_customers();
    keyed(&server, "POST accounts/a/suspend", "used", &json!({})).is(200);
    let (document, mut exempt, mut checked) = (server.json("/api/v1/openapi.json"), Vec::new(), 0);
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap().iter().filter(|(method, _)| *method != "get") {
            if !operation["parameters"].as_array().unwrap().iter().any(|one| one["name"] == "Idempotency-Key") {
                exempt.push(path.as_str());
                continue;
            }
            let request = format!("{} {}", method.to_uppercase(), path["/api/v1/".len()..].replace(['{', '}'], ""));
            let reply = keyed(&server, &request, "used", &if method == "delete" { Value::Null } else { json!({}) });
            assert_eq!(reply.body["code"], "idempotency_key_reused", "{request}");
            checked += 1;
        }
    }
    assert!(checked > 100, "only {checked} routes");
    assert_eq!(exempt, ["/api/v1/cluster/enrol", "/api/v1/reconcile", "/api/v1/reconcile/simulate"]);
}

#[test]
fn late_retry_gets_the_first_response_and_has_no_effect() {
    let server = two_customers();
    let (hangup, file) = (format!("DELETE calls/{CALL}"), format!("{}\n", "1".repeat(999)).repeat(1_500));
    let requests = [
        ("POST accounts/a/suspend", json!({})),
        ("POST accounts/b/resume", json!({ "comment": "changes nothing" })),
        ("POST accounts/a/payments", json!({ "amount": "5", "reference": "r" })),
        (hangup.as_str(), Value::Null),
        ("POST import/dno", json!(file)),
    ];
    let send_all = || requests.each_ref().map(|(request, body)| keyed(&server, request, request, body));
    let first = send_all();
    send(&server, "POST accounts/a/resume", json!({})).is(200);
    send(&server, "POST accounts/b/suspend", json!({})).is(200);
    assert!(server.control.hung_up.swap(false, Ordering::Relaxed));
    let revision = server.tables.revision();
    for (first, again) in first.iter().zip(send_all()) {
        assert_eq!((first.status, &first.body), (again.status, &again.body));
        assert_eq!([first, &again].map(|reply| reply.header("idempotent-replayed")), ["", "true"], "{}", first.body);
    }
    assert_eq!((server.tables.revision(), server.control.hung_up.load(Ordering::Relaxed)), (revision, false));
    keyed(&server, "POST import/dno", "POST import/dno", &json!(file + "2\n")).fails(422, "idempotency_key_reused", "");
}

#[test]
fn dry_runs_and_refusals_leave_the_key_free_and_secrets_are_not_stored() {
    let server = two_customers();
    keyed(&server, "PATCH accounts/a?dry_run=1", "k", &json!({ "cps": 1 })).is(200);
    keyed(&server, "POST rollback", "k", &json!({ "revision": 1, "dry_run": true })).is(200);
    keyed(&server, "POST accounts/absent/suspend", "k", &json!({})).is(404);
    let token = json!({ "name": "t", "role": "viewer" });
    let created = keyed(&server, "POST tokens", "k", &token).is(201);
    let receipt = format!("{:?}", server.tables.receipt(&stored("k")).unwrap());
    assert!(!receipt.contains(created.body["token"].as_str().unwrap()), "{receipt}");
    ask(&server, "DELETE tokens/t").is(204);
    keyed(&server, "POST tokens", "k", &token).fails(409, "already_exists", "");
}

#[test]
fn interrupted_request_is_run_again_only_if_that_is_safe() {
    let server = two_customers();
    for (key, progress, status, code) in [
        ("running", IdempotentRequestState::RunningUntil(Wall(u64::MAX)), 503, "unavailable"),
        ("node failed", IdempotentRequestState::RunningUntil(Wall(1)), 409, "outcome_unknown"),
        ("timed out", IdempotentRequestState::Unknown, 409, "outcome_unknown"),
    ] {
        let receipt =
            IdempotencyReceipt { key: stored(key), owner: ReceiptOwner::Token(String::new()), attempt: 0, progress };
        server.runtime.block_on(server.tables.submit(ReceiptChange::Put(receipt))).unwrap();
        keyed(&server, &format!("DELETE calls/{CALL}"), key, &Value::Null).fails(status, code, "");
        keyed(&server, "POST accounts/a/suspend", key, &json!({})).is(200);
    }
    assert!(!server.control.hung_up.load(Ordering::Relaxed));
}
