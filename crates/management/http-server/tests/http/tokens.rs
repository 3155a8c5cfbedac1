//! The life of a run-time token, and the audit trail.

use crate::roles::{server, token};
use crate::server::{TestServer, problem};
use api::Role;
use serde_json::{Value, json};

fn works(server: &mut TestServer, token: &'static str) -> bool {
    server.token = Some(token);
    let status = server.get("/api/v1/accounts").0;
    server.token = None;
    assert!(matches!(status, 200 | 401), "{status}");
    status == 200
}

fn apply(server: &TestServer, query: &str, text: &str) -> Value {
    let body = json!({ "files": [{ "name": "t.toml", "text": text }], "who": "mallory" });
    let (status, text) = server.ask("PUT", &format!("/api/v1/tables{query}"), Some(body));
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

fn rollback(server: &TestServer, revision: u64) {
    assert_eq!(server.ask("POST", "/api/v1/rollback", Some(json!({ "revision": revision }))).0, 200);
}

const ONE_ACCOUNT: &str = "[[account]]\nname = \"one\"\ncurrency = \"EUR\"\n";

#[test]
fn rollback_export_and_backup_neither_revive_remove_nor_reveal_a_token() {
    let mut server = server();
    let revoked = token(&server, "revoked-token", Role::Viewer, None);
    apply(&server, "", ONE_ACCOUNT);
    let kept = token(&server, "kept-token", Role::Customer, Some("acme"));
    assert!(works(&mut server, revoked));
    assert_eq!(server.ask("DELETE", "/api/v1/tokens/revoked-token", None).0, 204);
    rollback(&server, 1);
    assert!(works(&mut server, kept) && !works(&mut server, revoked));
    for path in ["tables", "backup", "history/3", "tokens?revoked=true"] {
        let (status, text) = server.get(&format!("/api/v1/{path}"));
        assert!(
            status == 200 && !text.contains(kept) && !text.contains(&access::tokens::hash(kept.as_bytes())),
            "{path}"
        );
        assert_eq!(text.contains("-token"), path.starts_with("tokens"), "{path}: {text}");
    }
}

#[test]
fn token_ends_with_its_account_and_does_not_serve_the_next_one_of_that_name() {
    let mut server = TestServer::new();
    apply(&server, "", ONE_ACCOUNT);
    let portal = token(&server, "portal", Role::Customer, Some("one"));
    let pruned = apply(&server, "?prune=True", &ONE_ACCOUNT.replace("one", "two"));
    assert!(pruned["losses"].to_string().contains("token portal is permanently revoked"), "{pruned}");
    rollback(&server, 1);
    assert!(!works(&mut server, portal));
    assert_eq!(server.json("/api/v1/tokens?revoked=1")["tokens"][0]["state"], "revoked");
    let successor = token(&server, "portal", Role::Customer, Some("one"));
    assert!(works(&mut server, successor) && !works(&mut server, portal));
}

#[test]
fn audit_trail_names_the_token_whatever_the_client_states() {
    let mut server = server();
    server.token = Some(token(&server, "billing", Role::Commercial, None));
    apply(&server, "", ONE_ACCOUNT);
    let payment = json!({ "amount": "1", "reference": "second", "who": "mallory" });
    assert_eq!(server.ask("POST", "/api/v1/accounts/one/payments", Some(payment)).0, 200);
    let import = ureq::post(format!("http://{}/api/v1/import/ported?who=mallory", server.address))
        .header("authorization", format!("Bearer {}", server.token.unwrap()));
    import.content_type("text/csv").send("number,lrn\n").unwrap();
    for (path, record) in
        [("history", "/revisions/1"), ("accounts/one/payments", "/payments/0"), ("imports", "/imports/0")]
    {
        let answer = server.json(&format!("/api/v1/{path}"));
        let author = ["who", "token", "on_behalf_of"].map(|field| answer.pointer(record).unwrap()[field].as_str());
        assert_eq!(author, [Some("billing"), Some("billing"), Some("mallory")], "{path}");
    }
}

#[test]
fn invalid_token_requests_name_the_field_and_create_nothing() {
    let server = server();
    token(&server, "taken", Role::Viewer, None);
    for (body, status, field) in [
        (json!({ "name": "taken", "role": "admin" }), 409, "name"),
        (json!({ "name": "a/b", "role": "admin" }), 422, "name"),
        (json!({ "role": "admin" }), 400, "name"),
        (json!({ "name": "a", "role": "root" }), 400, "role"),
        (json!({ "name": "a", "role": "customer" }), 422, "account"),
        (json!({ "name": "a", "role": "customer", "account": "absent" }), 422, "account"),
        (json!({ "name": "a", "role": "admin", "acount": "acme" }), 400, "acount"),
        (json!({ "name": "a", "role": "admin", "expires": "2020-01-01" }), 422, "expires"),
        (json!({ "name": "a", "role": "admin", "expires": "4000000000d" }), 422, "expires"),
    ] {
        let (found, text) = server.ask("POST", "/api/v1/tokens", Some(body));
        assert_eq!((found, problem(&text).field.as_deref()), (status, Some(field)), "{text}");
    }
    assert_eq!(server.tables.tokens().len(), 1);
}

#[test]
fn customer_manages_only_its_own_tokens_and_logins_and_only_with_the_right() {
    let mut server = server();
    token(&server, "staff", Role::Admin, Some("acme"));
    token(&server, "rivals", Role::Customer, Some("rival"));
    for login in [
        json!({ "name": "staff", "role": "admin" }),
        json!({ "name": "rivals", "role": "customer", "account": "rival" }),
    ] {
        assert_eq!(server.ask("POST", "/api/v1/logins", Some(login)).0, 201);
    }
    let [without, with] = ["carrier", "acme"].map(|account| token(&server, account, Role::Customer, Some(account)));
    for (list, name, stored) in [("tokens", "staff", "acme.staff"), ("logins", "staff", "acme.staff")] {
        let path = format!("/api/v1/{list}");
        let create = |server: &TestServer, role: &str, account: Option<&str>| {
            server.ask("POST", &path, Some(json!({ "name": name, "role": role, "account": account }))).0
        };
        let delete = |server: &TestServer, name: &str| server.ask("DELETE", &format!("{path}/{name}"), None).0;
        server.token = Some(without);
        assert_eq!([server.get(&path).0, create(&server, "customer", None), delete(&server, "carrier")], [403; 3]);
        server.token = Some(with);
        let asked = [("admin", None), ("customer", Some("rival")), ("customer", None)];
        assert_eq!(asked.map(|(role, account)| create(&server, role, account)), [403, 403, 201], "{list}");
        let listed = server.json(&path)[list].take();
        assert!(listed.as_array().unwrap().iter().all(|it| it["account"] == "acme" && it["role"] == "customer"));
        assert_eq!(["staff", "rivals", stored].map(|name| delete(&server, name)), [404, 404, 204], "{list}");
    }
}

#[test]
fn customers_token_creates_nothing_that_outlasts_it() {
    let mut server = server();
    let create = |server: &TestServer, name: &str, expires: Option<&str>| {
        let request = json!({ "name": name, "role": "customer", "account": "acme", "expires": expires });
        server.ask("POST", "/api/v1/tokens", Some(request))
    };
    let own: api::CreatedToken = serde_json::from_str(&create(&server, "own", Some("30d")).1).unwrap();
    server.token = Some(own.token.leak());
    assert_eq!(["31d", "29d"].map(|expires| create(&server, expires, Some(expires)).0), [403, 201]);
    assert_eq!(create(&server, "heir", None).0, 201);
    let expiry = |name: &str| server.tables.tokens().get(name).unwrap().expires;
    assert_eq!(expiry("acme.heir"), expiry("own"));
    assert_eq!(server.ask("POST", "/api/v1/logins", Some(json!({ "name": "bob", "role": "customer" }))).0, 403);
}

#[test]
fn recordings_can_be_withheld_from_a_customer() {
    let mut server = server();
    let patch = json!({ "self_service": { "recordings": false } });
    assert_eq!(server.ask("PATCH", "/api/v1/accounts/acme", Some(patch)).0, 200);
    server.account = Some("acme");
    for path in ["calls/x/recording", "calls/x/recording/audio", "cdrs/search?call_log=recorded"] {
        assert_eq!(server.get(&format!("/api/v1/{path}")).0, 403, "{path}");
    }
}
