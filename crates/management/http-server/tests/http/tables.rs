//! The tables over HTTP.

use crate::server::{TestServer, problem};
use serde_json::{Value, json};

const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
[[plan]]
name = "retail"
[[plan.route]]
prefix = "44"
trunks = ["alpha"]
[[trunk]]
name = "alpha"
[trunk.egress]
gateways = [{ address = "192.0.2.1:5060" }]
[[trunk]]
name = "pbx"
[trunk.ingress]
from = ["192.0.2.2/32"]
plan = "retail"
tech_prefix = "77"
[[number]]
number = "+442071230000"
to = "user:alice"
on_failure = "trunk:alpha"
[[number]]
number = "+442071230001"
to = "trunk:alpha"
[[user]]
name = "alice"
password = "wonderland"
"#;

fn put(server: &TestServer, parameters: &str, text: &str) -> (u16, String) {
    let body = json!({ "files": [{ "name": "t.toml", "text": text }], "who": "ops", "comment": "try" });
    server.ask("PUT", &format!("/api/v1/tables{parameters}"), Some(body))
}

fn json(answer: (u16, String)) -> Value {
    assert_eq!(answer.0, 200, "{}", answer.1);
    serde_json::from_str(&answer.1).unwrap()
}

#[test]
fn tables_are_applied_shown_and_exported() {
    let server = TestServer::new();
    let dry = json(put(&server, "?dry_run=true", TABLES));
    assert_eq!((&dry["revision"], &dry["dry_run"]), (&json!(0), &json!(true)));
    assert_eq!(server.tables.revision(), 0);
    let applied = json(put(&server, "", TABLES));
    assert_eq!(applied["revision"], 1);
    assert_eq!(applied["changes"], dry["changes"]);
    let (status, text) = server.get("/api/v1/tables");
    assert_eq!((status, &text), (200, &server.tables.export()));
    assert_eq!(json(put(&server, "", &text))["changes"], json!([]), "an export applied changes nothing");
    assert_eq!(server.json("/api/v1/history")["revisions"][0]["who"], "ops");
    let revision = server.json("/api/v1/history/1");
    assert_eq!(revision["changes"], applied["changes"]);
}

#[test]
fn pruning_and_rolling_back() {
    let server = TestServer::new();
    json(put(&server, "", TABLES));
    let account = "[[account]]\nname = \"other\"\ncurrency = \"EUR\"\n";
    assert_eq!(json(put(&server, "?dry_run=true", account))["changes"].as_array().unwrap().len(), 1);
    assert_eq!(json(put(&server, "?prune=true", account))["changes"].as_array().unwrap().len(), 2);
    let (status, text) = server.ask("POST", "/api/v1/rollback?expect=1", Some(json!({ "revision": 1 })));
    assert_eq!(status, 409, "somebody has changed them since: {text}");
    let back = json(server.ask("POST", "/api/v1/rollback?expect=2", Some(json!({ "revision": 1 }))));
    assert_eq!(back["revision"], 3);
    assert_eq!(server.json("/api/v1/history")["revisions"][2]["rollback_to"], 1);
    let (status, text) = server.ask("POST", "/api/v1/rollback", Some(json!({ "revision": 9 })));
    assert_eq!(status, 404, "{text}");
}

#[test]
fn one_change_is_undone_alone_and_a_wider_undo_is_reported() {
    let server = TestServer::new();
    let account = |name: &str| format!("[[account]]\nname = \"{name}\"\ncurrency = \"EUR\"\n");
    json(put(&server, "", TABLES));
    json(put(&server, "", &TABLES.replace("prefix = \"44\"", "prefix = \"33\"")));
    json(put(&server, "", &account("later")));
    let would = json(server.ask("POST", "/api/v1/rollback", Some(json!({ "revision": 1, "dry_run": true }))));
    assert_eq!(
        would["notes"][0],
        "undoes 2 revisions: 3 by ops (try), 2 by ops (try); use `--only` to undo a single one"
    );
    let back = json(server.ask("POST", "/api/v1/rollback?only=true", Some(json!({ "revision": 2 }))));
    assert_eq!(back["changes"], json!(["- route retail \"33\"", "+ route retail \"44\""]));
    assert!(server.tables.view().tables().accounts().contains_key("later"));
    assert_eq!(server.json("/api/v1/history")["revisions"][3]["comment"], "undoes 2");
    let (status, text) = server.ask("POST", "/api/v1/rollback?only=true", Some(json!({ "revision": 1 })));
    assert_eq!((status, problem(&text).error.contains("plan retail: revision 4")), (409, true), "{text}");
}

#[test]
fn a_large_document_that_does_not_fit_is_refused_with_its_line() {
    let server = TestServer::new();
    let user = |at: u32| format!("[[user]]\nname = \"u{at}\"\npassword = \"p\"\n");
    let rows: String = (0..30_000).map(user).collect();
    let (status, text) =
        put(&server, "", &format!("{rows}[[user]]\nname = \"u\"\naccount = \"nobody\"\npassword = \"p\"\n"));
    assert_eq!((status, problem(&text).place.as_deref()), (422, Some("t.toml:90003")), "{text}");
    assert_eq!(server.tables.revision(), 0);
}

#[test]
fn invalid_document_is_refused_with_every_error_location() {
    let server = TestServer::new();
    json(put(&server, "", TABLES));
    let wrong = "[[user]]\nname = \"bob\"\naccount = \"nobody\"\npassword = \"x\"\n[[user]]\nname = \"eve\"\naccount = \"none\"\npassword = \"x\"\n";
    let (status, text) = put(&server, "", wrong);
    let first = problem(&text);
    assert_eq!((status, first.place.as_deref()), (422, Some("t.toml:3")), "{text}");
    assert_eq!(first.more[0].place.as_deref(), Some("t.toml:7"), "{text}");
    assert!(first.hint.is_some());
    let (status, text) = put(&server, "", "[[acount]]\n");
    assert_eq!((status, problem(&text).place.as_deref()), (422, Some("t.toml:1")), "{text}");
    let (status, text) = put(&server, "?expect=7", TABLES);
    assert_eq!(status, 409, "{text}");
    assert_eq!(server.tables.revision(), 1);
}

#[test]
fn a_route_is_explained() {
    let server = TestServer::new();
    json(put(&server, "", TABLES));
    let route = server.json("/api/v1/route?trunk=pbx&called=77441234567&caller=%2B4420");
    assert_eq!(route["attempts"][0]["target"], "trunk:alpha", "{route}");
    assert_eq!(route["attempts"][0]["prefix"], "44");
    assert_eq!(route["candidates"][0]["kept"], true);
    assert_eq!((&route["called"], &route["attempts"][0]["caller_out"]), (&json!("+441234567"), &json!("+4420")));
    for called in ["7700441234567", "77-44-123-4567", "77+441234567", "77 441234567"] {
        let called = called.replace('+', "%2B").replace(' ', "%20");
        let same = server.json(&format!("/api/v1/route?trunk=pbx&called={called}&caller=+4420"));
        assert_eq!(same["attempts"], route["attempts"], "{called} is read as that of a call");
    }
    assert!(route["steps"][0].as_str().is_some_and(|step| step.contains("+441234567")), "{route}");
    let local = server.json("/api/v1/route?trunk=pbx&called=tel:7702071230000;phone-context=+44");
    assert_eq!(local["called"], "+442071230000");
    let refused = server.json("/api/v1/route?trunk=pbx&called=77331234567");
    assert_eq!((&refused["attempts"], &refused["sip_code"]), (&json!([]), &json!(404)));
    let (status, text) = server.get("/api/v1/route?trunk=nobody&called=44");
    assert_eq!((status, problem(&text).place.as_deref()), (404, Some("trunk")));
    assert_eq!(server.get("/api/v1/route?trunk=pbx&called=44&at=noon").0, 400);
}

#[test]
fn a_colleague_sees_the_short_number_in_an_explained_route_as_in_a_call() {
    let server = TestServer::new();
    let lines = r#"
[[user]]
name = "ann"
account = "acme"
password = "wonderland"
extension = "11"
caller = "+442071230011"
[[user]]
name = "joe"
account = "acme"
password = "wonderland"
extension = "12"
"#;
    json(put(&server, "", &[TABLES, lines].concat()));
    let route = server.json("/api/v1/route?trunk=ann&called=12");
    assert_eq!(
        (&route["attempts"][0]["target"], &route["attempts"][0]["caller_out"]),
        (&json!("user:joe"), &json!("11"))
    );
}

#[test]
fn numbers_are_listed_with_the_state_of_their_destination() {
    let server = TestServer::new();
    let line = |number: u8, name: &str| {
        let user = format!("[[user]]\nname = \"{name}\"\npassword = \"{name}-secret\"\n");
        format!("{user}[[number]]\nnumber = \"+44207123000{number}\"\nto = \"user:{name}\"\n")
    };
    json(put(&server, "", &format!("{TABLES}{}{}", line(2, "bob"), line(3, "carol"))));
    let numbers = server.json("/api/v1/numbers");
    let states: Vec<&Value> = (0..4).map(|row| &numbers["numbers"][row]["state"]).collect();
    assert_eq!(states, ["registered", "up", "not registered", "unknown"]);
    assert_eq!(numbers["numbers"][0]["on_failure"], "trunk:alpha");
    assert_eq!((&numbers["more"], &numbers["missing"][0]["node"]), (&json!(false), &json!("n2")));
    let first = server.json("/api/v1/numbers?limit=1");
    assert_eq!((first["numbers"].as_array().unwrap().len(), &first["more"]), (1, &json!(true)));
}
