//! Who may intervene, and how.

use crate::roles::{server, token};
use api::Role;
use serde_json::json;
use std::sync::atomic::Ordering;

#[test]
fn customer_ends_only_its_own_calls_and_cannot_probe_carriers_or_numbers() {
    let mut server = server();
    let [acme, rival] = ["acme", "rival"].map(|account| token(&server, account, Role::Customer, Some(account)));
    for (token, body, status) in [
        (acme, json!({ "trunk": "carrier-trunk" }), 403),
        (acme, json!({ "prefix": "44" }), 403),
        (rival, json!({ "account": "acme" }), 403),
        (rival, json!({ "account": "rival" }), 200),
        (acme, json!({ "account": "acme", "dry_run": true }), 200),
    ] {
        server.token = Some(token);
        assert_eq!(server.ask("POST", "/api/v1/calls/hangup", Some(body.clone())).0, status, "{body}");
        assert!(!server.control.hung_up.load(Ordering::Relaxed), "{body}");
    }
    assert_eq!(server.ask("POST", "/api/v1/calls/hangup", Some(json!({ "account": "acme" }))).0, 200);
    assert!(server.control.hung_up.load(Ordering::Relaxed));
}

#[test]
fn ending_and_placing_calls_needs_the_scope_calls() {
    let mut server = server();
    server.token = Some(token(&server, "finance", Role::Commercial, None));
    let revision = server.tables.revision();
    let suspend =
        |hangup: bool| server.ask("POST", "/api/v1/accounts/acme/suspend", Some(json!({ "hangup": hangup }))).0;
    assert_eq!((suspend(true), server.tables.revision()), (403, revision));
    assert_eq!((suspend(false), server.tables.revision()), (200, revision + 1));
    let call = json!({ "number": "+442079460000" });
    assert_eq!(server.ask("POST", "/api/v1/trunks/carrier-trunk/test", Some(call)).0, 403);
}
