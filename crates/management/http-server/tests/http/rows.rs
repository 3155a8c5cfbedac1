//! Table rows as REST resources.

use crate::server::TestServer;
use serde_json::{Value, json};

const PASSWORD: &str = "a \"quoted\" password";

pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) body: Value,
    headers: ureq::http::HeaderMap,
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    #[track_caller]
    pub(crate) fn is(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}", self.body);
        self
    }

    #[track_caller]
    pub(crate) fn fails(&self, status: u16, code: &str, field: &str) {
        let found = (self.status, self.body["code"].as_str(), self.body["field"].as_str().unwrap_or_default());
        assert_eq!(found, (status, Some(code), field), "{}", self.body);
    }
}

/// `request` is a method and a path below `/api/v1/`. A string `body` is sent as it is.
pub(crate) fn send_with(server: &TestServer, request: &str, headers: &[(&str, &str)], body: &Value) -> Reply {
    let (method, path) = request.split_once(' ').unwrap();
    let agent: ureq::Agent = ureq::Agent::config_builder().http_status_as_error(false).build().into();
    let mut builder =
        ureq::http::Request::builder().method(method).uri(format!("http://{}/api/v1/{path}", server.address));
    let kind = match method {
        "PATCH" => "application/merge-patch+json",
        _ if body.is_string() => "text/csv",
        _ => "application/json",
    };
    let bearer = server.token.map(|token| format!("Bearer {token}"));
    for (name, value) in headers.iter().copied().chain(bearer.as_deref().map(|value| ("authorization", value))) {
        builder = builder.header(name, value);
    }
    let text = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
    let response = match body.is_null() {
        true => agent.run(builder.body(()).unwrap()),
        false => agent.run(builder.header("content-type", kind).body(text).unwrap()),
    };
    let (parts, mut body) = response.unwrap().into_parts();
    let body = serde_json::from_str(&body.read_to_string().unwrap()).unwrap_or_default();
    Reply { status: parts.status.as_u16(), body, headers: parts.headers }
}

pub(crate) fn send(server: &TestServer, request: &str, body: Value) -> Reply {
    send_with(server, request, &[], &body)
}

pub(crate) fn ask(server: &TestServer, request: &str) -> Reply {
    send(server, request, Value::Null)
}

/// A server with a carrier, and the customers `a` and `b` with a PBX, a user and a DID each.
pub(crate) fn two_customers() -> TestServer {
    let server = TestServer::new();
    let create = |table: &str, row: Value| json!({ "action": "create", "table": table, "row": row });
    let register = json!({ "registrar": "carrier.test", "username": "us", "password": "short" });
    let mut changes = vec![
        create("plans", json!({ "name": "p", "route": [{ "prefix": "", "trunks": ["carrier"] }] })),
        create("decks", json!({ "name": "sell", "currency": "EUR", "rate": [{ "prefix": "44", "rate": "0.02" }] })),
        create("decks", json!({ "name": "buy", "currency": "EUR" })),
        create(
            "trunks",
            json!({ "name": "carrier", "egress": { "gateways": ["192.0.2.9"], "buy_deck": "buy", "register": register } }),
        ),
    ];
    for (name, digit) in [("a", 1), ("b", 2)] {
        let (user, number) = (format!("user-{name}"), format!("+44207123000{digit}"));
        let ingress = json!({ "from": [format!("10.0.{digit}.0/24")], "plan": "p" });
        changes.extend([
            create("users", json!({ "name": user, "account": name, "password": PASSWORD, "caller": number })),
            create("accounts", json!({ "name": name, "currency": "EUR", "sell_deck": "sell", "plan": "p", "channels": 5 })),
            create("trunks", json!({ "name": format!("pbx-{name}"), "account": name, "ingress": ingress })),
            create("numbers", json!({ "number": number, "account": name, "to": format!("user:{user}"), "external_id": digit.to_string() })),
        ]);
    }
    assert_eq!(send(&server, "POST changes", json!({ "changes": changes })).is(200).body["revision"], 1);
    server
}

#[test]
fn a_row_is_created_read_patched_and_deleted() {
    let server = two_customers();
    let user = json!({ "name": "carol", "password": PASSWORD, "external_id": "crm-7" });
    send(&server, "POST users?account=a&dry_run=true", user.clone()).is(201);
    ask(&server, "GET users/carol").fails(404, "not_found", "");
    let created = send(&server, "POST users?account=a", user.clone()).is(201);
    assert_eq!((created.header("location"), created.header("x-tandem-revision")), ("/api/v1/users/carol", "2"));
    let expected = json!({
        "name": "carol", "account": "a", "external_id": "crm-7", "channels": 10, "digest": "MD5", "srtp": "off",
        "record": false, "record_required": false, "codecs": [], "transcode": false, "webrtc_video": false,
        "voicemail": false, "voicemail_days": 90, "voicemail_messages": 50, "voicemail_seconds": 180,
    });
    assert_eq!((&created.body, &ask(&server, "GET users/carol").body), (&expected, &expected));
    send(&server, "POST users?account=b", user).fails(409, "already_exists", "name");

    let (etag, stored) =
        ([("if-match", created.header("etag"))], || server.tables.view().user("carol").unwrap().ha1.clone());
    let before = stored();
    assert_eq!(send_with(&server, "PATCH users/carol", &etag, &json!({ "channels": 2 })).is(200).body["account"], "a");
    assert_eq!(stored(), before);
    send_with(&server, "PATCH users/carol", &etag, &json!({ "channels": 3 })).fails(412, "precondition_failed", "");
    send_with(&server, "DELETE users/carol", &etag, &Value::Null).fails(412, "precondition_failed", "");
    send(&server, "PATCH users/carol", json!({ "password": "another long one" })).is(200);
    assert_ne!(stored(), before);

    assert_eq!(ask(&server, "GET users?external_id=crm-7").body["users"][0]["channels"], 2);
    let first = ask(&server, "GET users?account=a&limit=1").body;
    let second = ask(&server, &format!("GET users?account=a&limit=1&after={}", first["next"].as_str().unwrap())).body;
    assert_eq!(
        (&first["users"][0]["name"], &second["users"][0]["name"], &second["more"]),
        (&json!("carol"), &json!("user-a"), &json!(false))
    );
    let numbers = ask(&server, "GET numbers?external_id=2&include_row=true").body["numbers"].take();
    assert_eq!((numbers.as_array().map(Vec::len), &numbers[0]["row"]["account"]), (Some(1), &json!("b")));
    ask(&server, "DELETE users/carol?account=b").is(404);
    ask(&server, "DELETE users/carol").is(204);
    ask(&server, "DELETE users/carol").is(404);
}

#[test]
fn a_carriers_password_is_kept_by_a_patch_and_never_returned() {
    let server = two_customers();
    let patched =
        send(&server, "PATCH trunks/carrier", json!({ "egress": { "register": { "expires": 600 } } })).is(200);
    assert_eq!(
        patched.body["egress"]["register"],
        json!({ "registrar": "carrier.test", "username": "us", "expires": 600, "same_source": false })
    );
    assert!(server.tables.export().contains("password = \"short\", expires = 600"));
}

#[test]
fn bad_input_names_its_field_and_changes_nothing() {
    let server = two_customers();
    for (request, body, field) in [
        ("POST accounts", json!({ "name": "c" }), "currency"),
        ("POST accounts", json!({ "name": "c", "currency": "EUR", "chanels": 1 }), "chanels"),
        ("POST accounts", json!({ "name": "c", "currency": "EUR", "credit_limit": 1.5 }), "credit_limit"),
        ("POST users", json!({ "name": "c" }), "password"),
        ("POST users", json!({ "name": "c", "password": "1" }), "password"),
        ("POST users", json!({ "name": "c", "password": "long enough\"\naccount = \"b" }), "password"),
        ("POST users", json!({ "name": "c@b.test", "account": "a", "password": PASSWORD }), "name"),
        ("PATCH accounts/a", json!({ "name": "c" }), "name"),
        ("PATCH accounts/a", json!({ "channels": -1 }), "channels"),
        ("PATCH trunks/pbx-a", json!({ "ingress": { "plan": "none" } }), "ingress.plan"),
        ("PATCH trunks/pbx-a", json!({ "ingress": { "from": ["10.1.1.1", "x"] } }), "ingress.from[1]"),
        ("PATCH trunks/carrier", json!({ "egress": { "gateways": [{ "weight": 1 }] } }), "egress.gateways[0].address"),
        ("POST decks/sell/rates", json!({ "prefix": "49", "rate": "cheap" }), "rate"),
        (
            "POST changes",
            json!({ "changes": [
                { "action": "patch", "table": "accounts", "key": "a", "row": { "cps": 1 } },
                { "action": "patch", "table": "numbers", "key": "+442071230001", "row": { "to": "user:none" } },
            ] }),
            "changes[1].row.to",
        ),
    ] {
        send(&server, request, body).fails(422, "invalid", field);
    }
    assert_eq!(server.tables.revision(), 1);
}

#[test]
fn removing_a_limit_or_price_needs_confirmation() {
    let server = two_customers();
    let stopped = send(&server, "PATCH accounts/a", json!({ "daily_spend_limit": "0" })).is(200);
    assert_eq!((&stopped.body["sell_deck"], &stopped.body["plan"]), (&json!("sell"), &json!("p")));
    for (request, body) in [
        ("PATCH accounts/a?who=x", json!({ "sell_deck": null })),
        ("PATCH accounts/a?who=x", json!({ "channels": 0 })),
        ("DELETE decks/sell/rates/44?who=x", Value::Null),
    ] {
        send(&server, request, body.clone()).fails(409, "confirmation_required", "");
        assert!(send(&server, &format!("{request}&confirm=true"), body).status < 300);
    }
}

#[test]
fn single_rates_routes_and_list_entries_change_alone() {
    let server = two_customers();
    let rate =
        send(&server, "POST decks/sell/rates", json!({ "prefix": "44", "rate": "0.03", "from": "2030-01-01" })).is(201);
    let path = rate.header("location").trim_start_matches("/api/v1/");
    send(&server, &format!("PATCH {path}"), json!({ "rate": "0.04" })).is(200);
    send(&server, "PATCH decks/sell", json!({ "external_id": "x" })).is(200);
    let rates = ask(&server, "GET decks/sell/rates").body["rates"].take();
    assert_eq!((&rates[0]["rate"], &rates[1]["rate"]), (&json!("0.02"), &json!("0.04")));
    assert_eq!(ask(&server, "GET decks/sell").body["rate"], rates);
    send(&server, "POST decks/none/rates", json!({ "prefix": "44", "rate": "1" })).is(404);
    assert_eq!(ask(&server, "GET plans/p/routes/default").body["trunks"], json!(["carrier"]));
    send(&server, "POST screens", json!({ "name": "s", "block_caller": ["1", "2"] })).is(201);
    send(&server, "POST screens/s/entries", json!({ "field": "block_caller", "add": ["2", "3"], "remove": ["1"] }))
        .is(204);
    assert_eq!(ask(&server, "GET screens/s").body["block_caller"], json!(["2", "3"]));
}

#[test]
fn a_customer_is_deleted_with_its_rows_only_on_request() {
    let server = two_customers();
    ask(&server, "DELETE users/user-a").fails(409, "in_use", "to");
    ask(&server, "DELETE accounts/a").fails(409, "in_use", "account");
    ask(&server, "DELETE accounts/a?cascade=true").is(204);
    let left = server.tables.export();
    assert!(!left.contains("\"a\"") && left.contains("user-b") && left.contains("+442071230002"), "{left}");
}

#[test]
fn a_did_is_not_deleted_while_it_is_a_caller_id() {
    let server = two_customers();
    ask(&server, "DELETE numbers/+442071230001").fails(409, "in_use", "caller");
    send(&server, "PATCH users/user-a", json!({ "caller": null })).is(200);
    ask(&server, "DELETE numbers/+442071230001").is(204);
    ask(&server, "DELETE numbers/+442071230002?allow_foreign=true").is(204);
}

#[test]
fn errors_suggest_only_what_applies() {
    let server = two_customers();
    let suggests_cascade = |request: &str| ask(&server, request).is(409).body.to_string().contains("cascade");
    assert!(suggests_cascade("DELETE accounts/a") && !suggests_cascade("DELETE decks/sell"));
    let refused = send(&server, "POST users", json!({ "name": "Desk@A.test", "password": PASSWORD })).is(422);
    assert!(refused.body.to_string().contains("Desk@a.test"), "{}", refused.body);
}

#[test]
fn changing_the_realm_of_imported_hashes_needs_confirmation() {
    let server = two_customers();
    send(&server, "PATCH accounts/a", json!({ "domain": "a.test", "realm": "old" })).is(200);
    send(&server, "POST users", json!({ "name": "desk@a.test", "account": "a", "ha1": "0".repeat(32) })).is(201);
    send(&server, "PATCH accounts/a", json!({ "realm": null })).fails(409, "confirmation_required", "");
    send(&server, "PATCH accounts/a", json!({ "domain": "other.test" })).fails(422, "invalid", "name");
    send(&server, "PATCH accounts/a?confirm=true", json!({ "realm": null })).is(200);
}

#[test]
fn inheriting_the_balance_of_a_deleted_account_needs_confirmation() {
    let server = two_customers();
    send(&server, "POST accounts/a/payments", json!({ "amount": "5", "reference": "first", "who": "x" })).is(200);
    ask(&server, "DELETE accounts/a?cascade=true&confirm=true").is(204);
    let account = json!({ "name": "a", "currency": "USD" });
    send(&server, "POST accounts", account.clone()).fails(409, "confirmation_required", "");
    send(&server, "POST accounts?confirm=true", account).is(201);
}

#[test]
fn a_new_account_blocks_fraud_unless_the_request_disables_it() {
    let server = two_customers();
    let create = |name: &str, fraud| {
        send(&server, "POST accounts", json!({ "name": name, "currency": "EUR", "fraud": fraud })).is(201).body
    };
    assert_eq!(create("c", json!({}))["fraud"]["actions"], json!(["block", "hangup"]));
    assert_eq!(create("d", json!({ "actions": [] }))["fraud"], json!(null));
    let limits = |group: &str| json!({ "fraud": { "limits": [{ "group": group, "calls": 5 }] } });
    send(&server, "PATCH accounts/c", limits("premium")).is(200);
    send(&server, "PATCH accounts/c", limits("atlantis")).is(422);
    send(&server, "PATCH accounts/c", json!({ "fraud": null })).fails(409, "confirmation_required", "");
}

#[test]
fn credentials_in_urls_are_masked_and_a_webhook_is_widened_only_on_confirmation() {
    let server = two_customers();
    let (url, masked) = ("http://u:hunter2@127.0.0.1:9/a@b", "http://***@127.0.0.1:9/a@b");
    let secret = format!("whsec_{}", "A".repeat(32));
    let webhook = json!({ "name": "w", "url": url, "secret": secret, "account": "a" });
    assert_eq!(send(&server, "POST webhooks", webhook).is(201).body["url"], masked);
    let warned = json!({ "billing": "prepaid", "warn_below": "1", "warn_url": url });
    assert_eq!(send(&server, "PATCH accounts/a", warned).is(200).body["warn_url"], masked);
    let history = ask(&server, "GET history/3").is(200).body.to_string();
    assert!(history.contains(masked) && !history.contains("hunter2"), "{history}");
    send(&server, "PATCH webhooks/w", json!({ "url": masked })).is(200);
    assert_eq!(server.tables.export().matches(url).count(), 2);
    send(&server, "PATCH webhooks/w", json!({ "url": "http://***@127.0.0.1:9/other" })).fails(422, "invalid", "url");
    send(&server, "PATCH webhooks/w", json!({ "account": null })).fails(409, "confirmation_required", "");
}

#[test]
fn rows_and_numbers_of_another_account_are_refused() {
    let server = two_customers();
    let number = "PATCH numbers/+442071230002";
    send(&server, number, json!({ "account": "a", "to": "user:user-a" })).fails(409, "other_account", "account");
    send(&server, number, json!({ "on_busy": "user:user-a" })).fails(422, "foreign_reference", "on_busy");
    send(&server, "PATCH users/user-a?move=true", json!({ "account": "b", "caller": null })).fails(
        422,
        "foreign_reference",
        "to",
    );
    for caller in ["+442071230002", "+12025550100"] {
        send(&server, "PATCH users/user-a", json!({ "caller": caller })).fails(422, "foreign_reference", "caller");
    }
    let taken = json!({ "account": "a", "to": "user:user-a" });
    send(&server, &format!("{number}?move=true"), taken.clone()).fails(422, "foreign_reference", "caller");
    assert_eq!(server.tables.revision(), 1);
    send(&server, "PATCH users/user-b?allow_foreign=true", json!({ "caller": "+12025550100" })).is(200);
    send(&server, "PATCH users/user-b", json!({ "channels": 2 })).is(200);
    send(&server, &format!("{number}?move=true"), taken).is(200);
}

#[test]
fn a_repeated_idempotency_key_returns_the_first_result() {
    let server = two_customers();
    let (key, row) = ([("idempotency-key", "k1")], json!({ "name": "c", "currency": "EUR" }));
    let first = send_with(&server, "POST accounts", &key, &row).is(201);
    send(&server, "PATCH accounts/c", json!({ "cps": 1 })).is(200);
    let again = send_with(&server, "POST accounts", &key, &row).is(201);
    assert_eq!((&again.body, again.header("idempotent-replayed"), server.tables.revision()), (&first.body, "true", 3));
    send_with(&server, "POST accounts", &key, &json!({ "name": "d", "currency": "EUR" })).fails(
        422,
        "idempotency_key_reused",
        "",
    );
    let files = json!({ "files": [{ "name": "t.toml", "text": "[[account]]\nname = 'e'\ncurrency = 'EUR'" }] });
    for _ in 0..2 {
        assert_eq!(
            send_with(&server, "PUT tables?expect=3", &[("idempotency-key", "k2")], &files).is(200).body["revision"],
            4
        );
    }
}

#[test]
fn a_customer_changes_only_its_forwarding_addresses_and_passwords() {
    let mut server = two_customers();
    send(&server, "PATCH trunks/pbx-a", json!({ "ingress": { "username": "pbx-a", "password": PASSWORD } })).is(200);
    let created = send(&server, "POST tokens", json!({ "name": "portal-a", "role": "customer", "account": "a" }));
    server.token = Some(created.is(201).body["token"].as_str().unwrap().to_owned().leak());
    assert_eq!(ask(&server, "GET decks").body["decks"].as_array().map(Vec::len), Some(1));
    assert_eq!(ask(&server, "GET decks/sell/rates/44").is(200).body["rate"], "0.02");
    assert!(ask(&server, "GET accounts/a").is(200).body.get("plan").is_none());
    for path in ["decks/buy", "decks/buy/rates", "trunks/carrier", "users/user-b", "accounts/b"] {
        ask(&server, &format!("GET {path}")).is(404);
    }
    let (number, pbx) = ("PATCH numbers/+442071230001", "PATCH trunks/pbx-a");
    let from = |block: &str| json!({ "ingress": { "from": [block] } });
    for (request, body, status) in [
        ("PATCH accounts/a", json!({ "channels": 50 }), 403),
        ("PATCH users/user-a", json!({ "channels": 50 }), 403),
        ("PATCH users/user-a", json!({ "account": "b" }), 403),
        ("PATCH users/user-b", json!({ "password": "taken over by a" }), 404),
        ("DELETE users/user-a", Value::Null, 403),
        (pbx, json!({ "ingress": { "plan": null } }), 403),
        (pbx, json!({ "ingress": null, "egress": { "gateways": ["h"] } }), 403),
        (pbx, from("10.0.2.7"), 403),
        (pbx, from("11.0.0.0/8"), 403),
        (number, json!({ "to": "trunk:carrier" }), 422),
        (number, json!({ "to": "plan:p" }), 422),
        (number, json!({ "to": "user:user-b" }), 422),
        (number, json!({ "to": "number:+112" }), 403),
        ("PATCH users/user-a", json!({ "ha1": "0".repeat(32) }), 403),
        (pbx, json!({ "ingress": { "ha1": "0".repeat(32) } }), 403),
        (pbx, json!({ "ingress": { "from": null } }), 403),
        (pbx, from("10.0.3.7"), 200),
        (number, json!({ "on_busy": "number:+447700900123" }), 200),
        ("PATCH users/user-a", json!({ "password": "chosen by the customer" }), 200),
    ] {
        let reply = send(&server, request, body.clone());
        assert_eq!(reply.status, status, "{request} {body}: {}", reply.body);
    }
    let last = server.tables.history().pop().unwrap();
    assert_eq!((last.revision, &*last.token), (5, "portal-a"));
}

#[test]
fn provider_approves_or_rejects_the_addresses_that_a_customer_requests() {
    let server = two_customers();
    server.tables.set_listeners(vec!["10.0.9.1".parse().unwrap()]);
    send(&server, "PATCH accounts/a", json!({ "approve_addresses": true })).is(200);
    let as_customer = |request: &str, body: Value| send_with(&server, request, &[("tandem-account", "a")], &body);
    as_customer("PATCH trunks/pbx-a", json!({ "ingress": { "from": ["10.0.9.1"] } })).is(403);
    as_customer("PATCH trunks/pbx-a", json!({ "ingress": { "from": ["10.0.5.1", "10.0.6.1"] } })).is(200);
    let first = json!({ "trunk": "pbx-a", "account": "a", "address": "10.0.5.1/32", "state": "requested" });
    assert_eq!(ask(&server, "GET addresses").is(200).body["addresses"][0], first);
    let naming = |address: &str| json!({ "addresses": [address] });
    as_customer("POST trunks/pbx-a/approve", naming("10.0.5.1")).is(403);
    send(&server, "POST trunks/pbx-a/approve", naming("10.0.7.1")).is(422);
    for _ in 0..2 {
        send_with(&server, "POST trunks/pbx-a/approve", &[("idempotency-key", "k")], &naming("10.0.5.1")).is(200);
    }
    send(&server, "POST trunks/pbx-a/reject", naming("10.0.6.1")).is(200);
    assert_eq!(ask(&server, "GET trunks/pbx-a").body["ingress"]["from"], json!(["10.0.5.1/32"]));
    assert_eq!(ask(&server, "GET addresses").body["addresses"], json!([]));
}

#[test]
fn every_way_of_making_a_change_gives_the_same_warnings() {
    let server = two_customers();
    let row = json!({ "name": "nord", "currency": "SEK", "sell_deck": "sell", "credit_limit": "1.000" });
    let text = "[[account]]\nname = 'nord'\ncurrency = 'SEK'\nsell_deck = 'sell'\ncredit_limit = '1.000'\n";
    let files = json!({ "files": [{ "name": "a.toml", "text": text }] });
    let mut warnings = send(&server, "PUT tables?dry_run=true", files).is(200).body["warnings"].take();
    let of_others = warnings.as_array_mut().unwrap().remove(1).to_string();
    assert!(of_others.contains("no price for accounts a, b"), "only a document checks all customers: {of_others}");
    for expected in ["`credit_limit` 1.000 is ambiguous; write 1000", "no `[[exchange]]` rate to SEK"] {
        assert!(warnings.to_string().contains(expected), "{warnings}");
    }
    let batch = json!({ "changes": [{ "action": "create", "table": "accounts", "row": row }] });
    assert_eq!(send(&server, "POST changes?dry_run=true", batch).is(200).body["warnings"], warnings);
    let created = send(&server, "POST accounts", row).is(201);
    let headers = created.headers.get_all("x-tandem-warning").into_iter().map(|value| value.to_str().unwrap());
    assert_eq!(Value::from_iter(headers), warnings);
    let later = send(&server, "PATCH accounts/nord", json!({ "channels": 2 })).is(200);
    assert!(!later.header("x-tandem-warning").contains("ambiguous"), "the amount is not new");
    ask(&server, "DELETE accounts/nord").is(204);
    assert_eq!(send(&server, "POST rollback", json!({ "revision": 2 })).is(200).body["warnings"], warnings);
}

#[test]
fn customer_gets_no_warnings_about_the_providers_business() {
    let mut server = two_customers();
    let number = json!({ "number": "+4402071230009", "account": "a", "to": "user:user-a" });
    send(&server, "POST numbers", number).is(201);
    let warning = |server: &TestServer, seconds: u32| {
        let reply = send(server, "PATCH numbers/+4402071230009", json!({ "ring_seconds": seconds })).is(200);
        reply.header("x-tandem-warning").to_owned()
    };
    send(&server, "POST screens", json!({ "name": "premium", "block_called": ["1900"] })).is(201);
    assert!(warning(&server, 20).contains("too long for its country"));
    let created = send(&server, "POST tokens", json!({ "name": "portal-a", "role": "customer", "account": "a" }));
    server.token = Some(created.is(201).body["token"].as_str().unwrap().to_owned().leak());
    assert_eq!(warning(&server, 30), "");
    let forwarded = send(&server, "PATCH numbers/+4402071230009", json!({ "on_busy": "number:+19005550100" })).is(200);
    assert!(forwarded.header("x-tandem-warning").contains("will fail: the destination is blocked"));
}

#[test]
fn rate_increase_is_judged_on_the_routes_that_calls_will_take() {
    let server = two_customers();
    let rate = json!({ "prefix": "44", "rate": "0.01" });
    send(&server, "POST decks", json!({ "name": "cheap", "currency": "EUR", "rate": [rate] })).is(201);
    send(&server, "POST decks/buy/rates", rate).is(201);
    let egress = json!({ "gateways": ["127.0.0.1:9"], "buy_deck": "cheap" });
    send(&server, "POST trunks", json!({ "name": "backup", "egress": egress })).is(201);
    let warns_after = |path: &str, patch: Value| {
        send(&server, &format!("PATCH {path}?confirm=true"), patch).is(200);
        let raised = send(&server, "PATCH decks/buy/rates/44?dry_run=true", json!({ "rate": "0.25" })).is(200);
        format!("{:?}", raised.headers).contains("carrier first, where three minutes cost 0.75 EUR")
    };
    let cheap_first = json!({ "prefix": "", "trunks": ["backup", "carrier"] });
    assert!(!warns_after("plans/p", json!({ "route": [cheap_first] })));
    assert!(warns_after("trunks/backup", json!({ "disabled": true })), "while the cheap trunk is out");
    assert!(!warns_after("trunks/backup", json!({ "disabled": false })));
    assert!(warns_after("plans/p", json!({ "order": "weight" })), "for a share of the calls");
    let routes = json!([cheap_first, { "prefix": "447", "trunks": ["carrier", "backup"] }]);
    assert!(warns_after("plans/p", json!({ "order": "priority", "route": routes })), "on a longer prefix");
    assert!(warns_after("trunks/carrier", json!({ "disabled_until": "2099-01-01" })), "once the carrier is back");

    send(&server, "PATCH decks/buy/rates/44", json!({ "rate": "0.25" })).is(200);
    let route = json!({ "prefix": "4420", "trunks": ["carrier", "backup"] });
    let rerouted = format!("{:?}", send(&server, "POST plans/p/routes", route).is(201).headers);
    assert!(rerouted.contains("accounts a, b: calls to 4420 go to"), "{rerouted}");
}

#[test]
fn edit_warns_of_its_own_consequences_only() {
    let server = two_customers();
    let warnings = |request: &str, body: Value| {
        let reply = send(&server, request, body);
        assert!(reply.status < 300, "{}", reply.body);
        reply.headers.get_all("x-tandem-warning").iter().map(|line| line.to_str().unwrap()).collect::<String>()
    };
    assert_eq!(warnings("POST accounts", json!({ "name": "c", "currency": "EUR", "plan": "p" })), "");
    let user = |name: &str| json!({ "name": name, "account": "c", "password": PASSWORD });
    assert!(warnings("POST users", user("c1")).contains("account c: its calls are not priced"));
    assert_eq!(warnings("POST users", user("c2")), "");
    assert!(warnings("PATCH accounts/c", json!({ "sell_deck": "sell" })).contains("no price for account c (+1"));
    assert_eq!(warnings("PATCH trunks/carrier", json!({ "channels": 30 })), "");
    assert!(warnings("PATCH trunks/carrier", json!({ "disabled": true })).contains("plan p has no trunk in service"));
    assert!(warnings("PATCH accounts/c", json!({ "divert": "user:c1" })).contains("no DID has"));
}

#[test]
fn if_match_is_never_ignored_and_survives_a_compressing_proxy() {
    let server = two_customers();
    let batch = json!({ "changes": [{ "action": "patch", "table": "accounts", "key": "a", "row": { "cps": 7 } }] });
    for (request, body, form) in [
        ("POST changes", batch, "\"other\", \"TAG\""),
        ("PATCH accounts/a", json!({ "cps": 6 }), "W/\"TAG\""),
        ("POST accounts/a/suspend", json!({}), "\"TAG-gzip\""),
    ] {
        let tag = form.replace("TAG", ask(&server, "GET accounts/a").header("etag").trim_matches('"'));
        send_with(&server, request, &[("if-match", &tag)], &body).is(200);
        send_with(&server, request, &[("if-match", &tag)], &body).is(412);
    }
    for (request, body) in [("POST changes", json!({ "changes": [] })), ("POST rollback", json!({ "revision": 1 }))] {
        send_with(&server, request, &[("if-match", "\"1\"")], &body).fails(400, "bad_request", "If-Match");
    }
}
