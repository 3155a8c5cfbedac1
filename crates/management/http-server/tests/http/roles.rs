//! Every route with every role and with the tokens of accounts. The routes come from the OpenAPI document, so a new one
//! is covered without a change here.

use crate::server::{CALL, TestServer};
use api::{Code, Role};
use serde_json::{Value, json};

/// Every name of the provider's side contains `carrier`.
const TABLES: &str = r#"
[[account]]
name = "acme"
api_rate = 100000
self_service = { phones = 9, call_flows = true, api_keys = true, colleagues = true, delete_recordings = true }
currency = "EUR"
plan = "carrier-plan"
[[account]]
name = "rival"
api_rate = 100000
self_service = { phones = 9, call_flows = true, api_keys = true, colleagues = true, delete_recordings = true }
currency = "EUR"
[[account]]
name = "carrier"
currency = "EUR"
[[trunk]]
name = "carrier-trunk"
account = "carrier"
egress = { gateways = [{ address = "192.0.2.1:5060" }] }
[[trunk]]
name = "pbx"
account = "acme"
ingress = { from = ["192.0.2.2/32"], plan = "carrier-plan" }
[[plan]]
name = "carrier-plan"
[[plan.route]]
prefix = "44"
trunks = ["carrier-trunk"]
[[user]]
name = "alice"
account = "acme"
password = "a-long-enough-password"
[[number]]
number = "+442071230000"
account = "acme"
to = "user:alice"
on_failure = "plan:carrier-plan"
"#;

const KEYS_OF_ACME: [&str; 5] = ["acme", "pbx", "alice", "+442071230000", CALL];
const KEYS_OF_PROVIDER: [&str; 4] = ["carrier", "carrier-trunk", "carrier-plan", "1"];

/// A server with [`TABLES`] and one payment.
pub(crate) fn server() -> TestServer {
    let server = TestServer::new();
    let files = json!({ "files": [{ "name": "t.toml", "text": TABLES }] });
    assert_eq!(server.ask("PUT", "/api/v1/tables", Some(files)).0, 200);
    let payment = json!({ "amount": "5", "reference": "first", "who": "carrier-desk" });
    assert_eq!(server.ask("POST", "/api/v1/accounts/acme/payments", Some(payment)).0, 200);
    server
}

/// Creates a token and returns its secret.
pub(crate) fn token(server: &TestServer, name: &str, role: Role, account: Option<&str>) -> &'static str {
    let (status, text) =
        server.ask("POST", "/api/v1/tokens", Some(json!({ "name": name, "role": role, "account": account })));
    assert_eq!(status, 201, "{text}");
    serde_json::from_str::<api::CreatedToken>(&text).unwrap().token.leak()
}

pub(crate) struct Operation {
    pub(crate) method: String,
    pub(crate) path: String,
    scope: String,
    for_accounts: bool,
    /// Open to the role `customer` whatever the scope.
    for_customers: bool,
}

impl Operation {
    /// The path with `key` for every placeholder.
    pub(crate) fn path_with(&self, key: &str) -> String {
        self.path.split('/').map(|part| if part.starts_with('{') { key } else { part }).collect::<Vec<_>>().join("/")
    }

    pub(crate) fn send(&self, server: &TestServer, path: &str) -> (u16, String) {
        server.ask(&self.method, path, matches!(&*self.method, "POST" | "PUT" | "PATCH").then(|| json!({})))
    }
}

/// The operations that need a token.
pub(crate) fn operations(server: &TestServer) -> Vec<Operation> {
    let (document, mut all) = (server.json("/api/v1/openapi.json"), Vec::new());
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let has_header =
                operation["parameters"].as_array().unwrap().iter().any(|one| one["name"] == "Tandem-Account");
            assert_eq!(has_header, operation["x-account-tokens"] == true, "{method} {path}");
            all.extend(operation["security"][0]["token"][0].as_str().map(|scope| Operation {
                method: method.to_uppercase(),
                path: path.clone(),
                scope: scope.to_owned(),
                for_accounts: operation["x-account-tokens"] == true,
                for_customers: operation["x-customer-role"] == true,
            }));
        }
    }
    assert!(all.len() > 30, "only {} operations", all.len());
    all
}

#[test]
fn each_role_reaches_exactly_the_routes_of_its_scopes() {
    let mut server = server();
    let operations = operations(&server);
    for (role, scopes) in [
        (Role::Viewer, "read records metrics"),
        (Role::Operator, "read records recordings metrics tables calls cluster"),
        (Role::Commercial, "read records metrics tables accounts"),
        (Role::Admin, "read records recordings metrics tables calls cluster accounts secrets tokens"),
        (Role::Customer, "read records recordings calls"),
    ] {
        // The account of the token, and the one in the header.
        let limits = [(None, None), (Some("acme"), None), (None, Some("acme"))];
        for (own, header) in limits.into_iter().filter(|(own, _)| own.is_some() || role != Role::Customer) {
            (server.token, server.account) = (None, None);
            let name = format!("{role:?}{}-{}", own.unwrap_or_default(), header.unwrap_or("plain"));
            server.token = Some(token(&server, &name, role, own));
            server.account = header;
            let account = own.or(header);
            for operation in &operations {
                let has_scope = scopes.split(' ').any(|scope| scope == operation.scope)
                    || role == Role::Customer && operation.for_customers;
                let is_allowed = has_scope && (account.is_none() || operation.for_accounts);
                let (status, text) = operation.send(&server, &operation.path_with("x"));
                let context =
                    format!("{role:?} of {account:?}: {} {}: {status} {text}", operation.method, operation.path);
                assert!(status != 401 && status != 500 && (status != 403) == is_allowed, "{context}");
                assert!(role != Role::Viewer || operation.method == "GET" || status == 403, "{context}");
            }
        }
    }
}

/// A key of the same form that nothing has.
pub(crate) fn absent_like(key: &str) -> &'static str {
    match key.trim_start_matches('+').parse::<u64>() {
        Ok(0..10) => "7",
        Ok(_) => "+442079999999",
        Err(_) => "absent",
    }
}

#[test]
fn no_route_shows_or_changes_anything_of_another_account_or_of_the_provider() {
    let mut server = server();
    let (operations, revision) = (operations(&server), server.tables.revision());
    let tokens = [("acme", Role::Customer), ("acme", Role::Admin), ("rival", Role::Customer), ("rival", Role::Admin)]
        .map(|(account, role)| (account, token(&server, &format!("{account}{role:?}"), role, Some(account))));
    let portal = token(&server, "portal", Role::Admin, None);
    let limited = tokens.map(|(account, token)| (account, token, None));
    let narrowed = ["acme", "rival"].map(|account| (account, portal, Some(account)));
    for (account, token, header) in limited.into_iter().chain(narrowed) {
        (server.token, server.account) = (Some(token), header);
        let own: &[&str] = if account == "acme" { &KEYS_OF_ACME } else { &[] };
        let hidden: &[&str] = if account == "acme" {
            &["carrier", "rival"]
        } else {
            &["carrier", "acme", "pbx", "alice", "442071230000", CALL]
        };
        for operation in &operations {
            let has_key = operation.path.contains('{');
            // `acm` would draw the suggestion `acme`.
            let keys = KEYS_OF_ACME.into_iter().chain(KEYS_OF_PROVIDER).chain(["acm"]).take(if has_key {
                usize::MAX
            } else {
                1
            });
            for key in keys.filter(|key| !has_key || operation.method == "GET" || !own.contains(key)) {
                let path = operation.path_with(key);
                let (status, text) = operation.send(&server, &path);
                let context = format!("{account}: {} {path}: {status} {text}", operation.method);
                // An error may repeat the key that the request named.
                let rest = if has_key && key != "acm" { text.replace(key, "") } else { text.clone() };
                assert!(!hidden.iter().any(|word| rest.contains(word)), "{context}");
                if has_key && !own.contains(&key) {
                    let absent = operation.send(&server, &operation.path_with(absent_like(key))).0;
                    assert!(status >= 400 && status == absent, "{context}, but {absent} for an absent key");
                }
            }
        }
    }
    assert_eq!(server.tables.revision(), revision);
    assert!(!server.control.hung_up.load(std::sync::atomic::Ordering::Relaxed));
}

#[test]
fn account_header_allows_no_route_that_a_customer_lacks() {
    for operation in operations(&server()).iter().filter(|operation| operation.for_accounts) {
        let has_scope = Role::Customer.scopes().iter().any(|scope| scope.as_str() == operation.scope);
        assert!(has_scope || operation.for_customers, "{} {}", operation.method, operation.path);
    }
}

#[test]
fn account_header_applies_the_rules_of_a_customer_and_keeps_the_token_in_the_history() {
    let mut server = server();
    let rival = token(&server, "rival", Role::Customer, Some("rival"));
    server.token = Some(token(&server, "portal", Role::Commercial, None));
    server.account = Some("acme");
    let number = "/api/v1/numbers/+442071230000";
    for (path, patch, status) in [
        (number, json!({ "to": "plan:carrier-plan" }), 422),
        ("/api/v1/trunks/pbx", json!({ "ingress": { "from": ["0.0.0.0/0"] } }), 403),
        (number, json!({ "to": "number:+447700900123" }), 200),
    ] {
        let (found, text) = server.ask("PATCH", path, Some(patch));
        assert_eq!(found, status, "{text}");
    }
    assert_eq!(&*server.tables.history().pop().unwrap().token, "portal");
    for (token, account, status) in [(server.token, "", 400), (server.token, "acm", 404), (Some(rival), "acme", 403)] {
        (server.token, server.account) = (token, Some(account));
        let (found, text) = server.get("/api/v1/calls");
        assert_eq!((found, crate::server::problem(&text).field.as_deref()), (status, Some("Tandem-Account")));
    }
}

#[test]
fn customer_sees_and_ends_what_is_its_own() {
    let mut server = server();
    server.token = Some(token(&server, "portal", Role::Customer, Some("acme")));
    let only = |list: &str| -> Value {
        let rows = server.json(&format!("/api/v1/{list}"))[list.rsplit('/').next().unwrap()].take();
        assert_eq!(rows.as_array().map(Vec::len), Some(1), "{list}: {rows}");
        rows[0].clone()
    };
    assert_eq!((&only("calls")["id"], &only("trunks")["name"]), (&json!(CALL), &json!("pbx")));
    assert_eq!((&only("accounts")["balance"], &only("registrations")["name"]), (&json!("5.00"), &json!("alice")));
    assert_eq!((&only("numbers")["to"], &only("numbers")["on_failure"]), (&json!("user:alice"), &json!("other")));
    assert_eq!(
        (&only("cdrs")["account"], &only("accounts/acme/payments")["reference"]),
        (&json!("acme"), &json!("first"))
    );
    let (status, trace) = server.get(&format!("/api/v1/calls/{CALL}?messages=true"));
    assert!(status == 200 && !trace.contains("BYE"), "the only message went to a carrier: {trace}");
    assert_eq!(server.ask("DELETE", "/api/v1/registrations/alice", None).0, 204);
    assert_eq!(server.ask("DELETE", &format!("/api/v1/calls/{CALL}"), None).0, 204);
    for probe in [
        "calls?trunk=carrier-trunk",
        "calls?account=rival",
        "numbers?account=rival",
        "cdrs?trunk=carrier-trunk",
        "cdrs?carrier=carrier-trunk",
        "cdrs?payer=rival",
        "cdrs?account=rival",
        "cdrs/search?trunk=carrier-trunk",
        "cdrs/search?carrier=carrier-trunk",
        "cdrs/search?payer=rival",
        "cdrs/search?account=rival",
        "cdrs/search?user=bob",
    ] {
        assert_eq!(server.get(&format!("/api/v1/{probe}")).0, 403, "{probe}");
    }
}

#[test]
fn every_route_rejects_an_unknown_parameter() {
    let server = server();
    for operation in operations(&server).iter().filter(|operation| operation.path.starts_with("/api/")) {
        let (status, text) = operation.send(&server, &format!("{}?acount=acme", operation.path_with("x")));
        let problem = crate::server::problem(&text);
        let found = (status, problem.code, problem.field.as_deref());
        assert_eq!(found, (400, Code::UnknownParameter, Some("acount")), "{} {}", operation.method, operation.path);
    }
}

#[test]
fn a_vendor_balance_is_separate_and_hidden_from_the_account() {
    let mut server = server();
    let payment = json!({ "amount": "70", "reference": "first" });
    for known in [false, true] {
        let (status, text) = server.ask("POST", "/api/v1/accounts/acme/vendor-payments", Some(payment.clone()));
        let paid: api::Paid = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{status} {text}"));
        assert_eq!((paid.known, &*paid.balance, &*paid.payment.account), (known, "70.00", "acme"));
    }
    let acme = |server: &TestServer| server.json("/api/v1/accounts?account=acme")["accounts"][0].take();
    assert_eq!((&acme(&server)["balance"], &acme(&server)["vendor"]["balance"]), (&json!("5.00"), &json!("70.00")));
    assert!(!server.get("/api/v1/accounts").1.contains("vendor:"));
    for path in ["nobody/vendor-payments", "vendor:acme/payments"] {
        assert_eq!(server.ask("POST", &format!("/api/v1/accounts/{path}"), Some(payment.clone())).0, 404, "{path}");
    }
    server.token = Some(token(&server, "portal", Role::Customer, Some("acme")));
    assert_eq!(acme(&server).get("vendor"), None);
    assert_eq!(server.get("/api/v1/accounts/acme/vendor-payments").0, 403);
}
