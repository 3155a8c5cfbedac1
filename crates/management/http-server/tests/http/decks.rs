//! Deriving, exporting and comparing decks, and what a customer's token gets of them.

use crate::roles::token;
use crate::server::{TestServer, problem};
use api::Role;
use serde_json::{Value, json};

const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
sell_deck = "acme"
[[deck]]
name = "acme"
currency = "EUR"
base = "retail"
rate = [{ prefix = "33", rate = "0.5", destination = "=1+1" }]
[[deck]]
name = "retail"
currency = "EUR"
[[deck]]
name = "vendor"
currency = "EUR"
rate = [{ prefix = "44", rate = "0.0137", destination = "UK" }, { prefix = "447", rate = "0.0137" },
  { prefix = "44", rate = "0.005", origin = "vendor-eea" }]
[[zone]]
name = "vendor-eea"
prefixes = ["33", "49"]
[[deck]]
name = "foreign"
currency = "USD"
rate = [{ prefix = "44", rate = "0.01" }]
"#;

fn server() -> TestServer {
    let server = TestServer::new();
    let (status, text) =
        server.ask("PUT", "/api/v1/tables", Some(json!({ "files": [{ "name": "t.toml", "text": TABLES }] })));
    assert_eq!(status, 200, "{text}");
    server
}

fn derive(server: &TestServer, body: Value) -> api::DerivedDeck {
    let (status, text) = server.ask("POST", "/api/v1/decks/retail/derive", Some(body));
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

#[test]
fn a_dry_run_changes_nothing_and_a_derivation_is_one_revision() {
    let server = server();
    let revision = server.tables.revision();
    let preview = derive(&server, json!({ "vendors": ["vendor"], "markup": "20%", "dry_run": true }));
    assert_eq!((preview.changed, preview.rates, server.tables.revision()), (true, 3, revision));
    assert_eq!(preview.notice.changes[0].price.as_ref().unwrap().rate, "0.0165");
    for is_new in [true, false] {
        let derived = derive(&server, json!({ "vendors": ["vendor"], "markup": "20%" }));
        assert_eq!((derived.changed, derived.revision), (is_new, revision + 1));
    }
}

#[test]
fn invalid_settings_are_refused_with_their_field() {
    let server = server();
    for (body, status, field) in [
        (json!({ "vendors": [] }), 422, Some("vendors")),
        (json!({ "vendors": ["vendr"] }), 404, Some("vendors")),
        (json!({ "vendors": ["vendor"], "markup": "0.2" }), 422, Some("markup")),
        (json!({ "vendors": ["vendor"], "markup": "-5%" }), 422, Some("markup")),
        (json!({ "vendors": ["vendor"], "nth": 0 }), 422, Some("nth")),
        (json!({ "vendors": ["vendor"], "decimals": 99 }), 422, Some("decimals")),
        (json!({ "vendors": ["foreign"] }), 422, None),
        (json!({ "vendors": ["vendor"], "expect": 99 }), 409, None),
    ] {
        let (found, text) = server.ask("POST", "/api/v1/decks/retail/derive", Some(body));
        assert_eq!((found, problem(&text).field.as_deref()), (status, field), "{text}");
    }
    assert!(server.tables.view().tables().decks()["retail"].is_empty());
}

#[test]
fn a_customer_gets_its_own_prices_and_notice_and_no_other_deck() {
    let mut server = server();
    derive(&server, json!({ "vendors": ["vendor"], "markup": "20%" }));
    server.token = Some(token(&server, "portal", Role::Customer, Some("acme")));
    for path in ["export?", "notice?since=2026-01-01&"] {
        for format in ["json", "csv"] {
            let (status, text) = server.get(&format!("/api/v1/decks/acme/{path}format={format}"));
            assert!(status == 200 && text.contains("0.0165") && text.contains("33, 49"), "{text}");
            assert!(!["0.0137", "vendor", "retail"].iter().any(|secret| text.contains(secret)), "{text}");
        }
        for deck in ["retail", "vendor", "vendr"] {
            let (status, text) = server.get(&format!("/api/v1/decks/{deck}/{path}format=csv"));
            assert!(status == 404 && !text.contains("did you mean"), "{text}");
        }
    }
    assert!(server.get("/api/v1/decks/acme/export?format=csv").1.contains("\n33,%3D1+1,,0.5,"), "no formula");
    assert_eq!(server.get("/api/v1/deck-comparison?decks=acme").0, 403);
}

#[test]
fn a_customer_sees_prefixes_and_hours_instead_of_vendors_names() {
    let mut server = TestServer::new();
    let own = r#"{ prefix = "33", rate = "0.4", origin = "vendor-eea" }, { prefix = "33", rate = "0.3", band = "vendor-peak" },"#;
    let text = TABLES.replacen("rate = [", &format!("rate = [{own}"), 1)
        + "[[band]]\nname = \"vendor-peak\"\nhours = \"Mon-Fri 08:00-18:00 UTC\"\n";
    assert_eq!(
        server.ask("PUT", "/api/v1/tables", Some(json!({ "files": [{ "name": "t.toml", "text": text }] }))).0,
        200
    );
    server.token = Some(token(&server, "portal", Role::Customer, Some("acme")));
    let mut pages = vec![server.get("/api/v1/decks/acme/rates?limit=1").1];
    while let Some(next) = serde_json::from_str::<Value>(pages.last().unwrap()).unwrap()["next"].as_str() {
        assert!(pages.len() < 3, "{pages:?}");
        pages.push(server.get(&format!("/api/v1/decks/acme/rates?limit=1&after={next}")).1);
    }
    let paths = ["", "/export", "/export?format=csv"];
    for text in paths.map(|path| server.get(&format!("/api/v1/decks/acme{path}")).1).into_iter().chain([pages.concat()])
    {
        assert!(text.contains("33, 49") && text.contains("Mon-Fri 08:00-18:00 UTC"), "{text}");
        assert!(!text.contains("vendor") && !text.contains("retail"), "{text}");
    }
}
