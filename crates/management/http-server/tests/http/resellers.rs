//! Two resellers with two customers each, which they set up themselves: what each may do, and that none sees or changes
//! more than its own on any route.

use crate::roles::{absent_like, operations, token};
use crate::server::{TestServer, problem};
use api::Role;
use serde_json::{Value, json};

/// Every name of the provider's side contains `carrier`, and so does its brand.
const PROVIDER_TABLES: &str = "
brand = [{ name = 'carrier-brand', title = 'carrier telecom' }]
plan = [{ name = 'carrier-plan', route = [{ prefix = '', trunks = ['carrier-trunk'] }] }]
product = [{ name = 'carrier-product' }]
[[account]]
name = 'carrier'
currency = 'EUR'
invoice = { name = 'Telecom', address = ['1 Quay'] }
[[deck]]
name = 'carrier-cost'
currency = 'EUR'
rate = [{ prefix = '44', rate = '0.001' }]
[[trunk]]
name = 'carrier-trunk'
account = 'carrier'
ingress = { from = '192.0.2.1' }
egress = { gateways = ['192.0.2.1:5060'], buy_deck = 'carrier-cost' }
";

/// Each reseller with its customers. The index gives them their DIDs and addresses.
const RESELLERS: [(&str, [&str; 2]); 2] = [("north", ["bakery", "garage"]), ("south", ["clinic", "school"])];

fn did(reseller: usize, index: usize) -> String {
    format!("+44207946{reseller}10{index}")
}

fn reseller_tables(index: usize, name: &str) -> String {
    let stock = (0..3)
        .map(|at| format!("[[number]]\nnumber = '{}'\naccount = '{name}'\nstatus = 'reserved'\n", did(index, at)));
    format!(
        "[[account]]\nname = '{name}'\ncurrency = 'EUR'\nplan = 'carrier-plan'\nsell_deck = 'wholesale-{name}'\n\
         api_rate = 100000\nself_service = {{ customers = 3 }}\nfee = [{{ name = 'dids', per = 'number', amount = '1' }}]\n\
         invoice = {{ name = '{name} voice', address = ['2 Quay'] }}\n\
         [[deck]]\nname = 'wholesale-{name}'\ncurrency = 'EUR'\nrate = [{{ prefix = '44', rate = '0.01' }}]\n{}",
        stock.collect::<String>()
    )
}

#[track_caller]
fn expect(server: &TestServer, status: u16, method: &str, path: &str, body: Value) -> String {
    let (found, text) = server.ask(method, &format!("/api/v1/{path}"), Some(body).filter(|body| !body.is_null()));
    assert_eq!(found, status, "{method} {path}: {text}");
    text
}

/// Builds a reseller's business with its own token.
fn set_up_business(server: &TestServer, index: usize) {
    let (reseller, customers) = RESELLERS[index];
    let deck = format!("{reseller}.retail");
    expect(server, 201, "POST", "decks", json!({ "name": "retail", "currency": "EUR" }));
    let derivation = json!({ "vendors": [format!("wholesale-{reseller}")], "markup": "50%" });
    expect(server, 200, "POST", &format!("decks/{deck}/derive"), derivation);
    let rights = json!({ "api_keys": true, "colleagues": true, "phones": 5 });
    expect(server, 201, "POST", "products", json!({ "name": "office", "sell_deck": deck, "self_service": rights }));
    expect(server, 201, "POST", "brands", json!({ "name": "portal", "title": format!("{reseller} voice") }));
    for (at, name) in customers.into_iter().enumerate() {
        let account = format!("{reseller}.{name}");
        expect(server, 201, "POST", "accounts", json!({ "name": name, "product": format!("{reseller}.office") }));
        expect(
            server,
            201,
            "POST",
            "users",
            json!({ "name": "desk", "account": account, "password": "a long password" }),
        );
        let ingress = json!({ "from": [format!("198.51.100.{}", 1 + 2 * index + at)] });
        expect(server, 201, "POST", "trunks", json!({ "name": "pbx", "account": account, "ingress": ingress }));
        let assignment = json!({ "account": account, "to": format!("user:{account}.desk") });
        expect(server, 200, "PATCH", &format!("numbers/{}", did(index, at)), assignment);
        expect(
            server,
            200,
            "POST",
            &format!("accounts/{account}/payments"),
            json!({ "amount": "5", "reference": "first" }),
        );
        expect(server, 201, "POST", "logins", json!({ "name": "boss", "role": "customer", "account": account }));
    }
}

/// A server with both businesses, and the resellers' tokens.
fn start_server() -> (TestServer, [&'static str; 2]) {
    let mut server = TestServer::new();
    let text = [PROVIDER_TABLES.to_owned(), reseller_tables(0, "north"), reseller_tables(1, "south")].concat();
    expect(&server, 200, "PUT", "tables", json!({ "files": [{ "name": "t.toml", "text": text }] }));
    let tokens = RESELLERS.map(|(name, _)| token(&server, name, Role::Customer, Some(name)));
    for (index, token) in tokens.into_iter().enumerate() {
        server.token = Some(token);
        set_up_business(&server, index);
    }
    server.token = None;
    (server, tokens)
}

/// The keys of a customer's rows.
fn list_customer_keys(reseller: usize, customer: usize) -> Vec<String> {
    let account = format!("{}.{}", RESELLERS[reseller].0, RESELLERS[reseller].1[customer]);
    let mut keys = Vec::from(["", ".desk", ".pbx", ".boss"].map(|suffix| format!("{account}{suffix}")));
    keys.push(did(reseller, customer));
    keys
}

/// The keys of a reseller's own rows, except the deck that its customers see.
fn list_reseller_keys(reseller: usize) -> Vec<String> {
    let name = RESELLERS[reseller].0;
    vec![
        name.to_owned(),
        format!("wholesale-{name}"),
        format!("{name}.office"),
        format!("{name}.portal"),
        did(reseller, 2),
    ]
}

/// Sends each operation with each key. A foreign key must get the answer of an absent one, and no reply may contain a
/// hidden word. The viewer's own rows are only read.
fn check_every_route(server: &TestServer, own_keys: &[String], foreign_keys: &[String], hidden_words: &[&str]) {
    let no_key = [String::new()];
    for operation in operations(server) {
        let has_key = operation.path.contains('{');
        let readable = if operation.method == "GET" { own_keys } else { &[] };
        let keys: Vec<&String> =
            if has_key { readable.iter().chain(foreign_keys).collect() } else { no_key.iter().collect() };
        for key in keys {
            let (status, text) = send_valid_request(server, &operation, key);
            let context = format!("{} {}: {status} {text}", operation.method, operation.path_with(key));
            let is_foreign = foreign_keys.contains(key);
            // An error may repeat the key that the request named.
            let rest = if is_foreign { text.replace(key, "") } else { text };
            assert!(
                status != 500 && status != 429 && !hidden_words.iter().any(|word| rest.contains(word)),
                "{context}"
            );
            if is_foreign {
                let absent = send_valid_request(server, &operation, absent_like(key)).0;
                assert!(status >= 400 && status == absent, "{context}, but {absent} for an absent key");
            }
        }
    }
}

/// With a body and parameters that pass the parser where an empty request would stop before the check of rights.
fn send_valid_request(server: &TestServer, operation: &crate::roles::Operation, key: &str) -> (u16, String) {
    let path = operation.path_with(key);
    let body = match (&*operation.method, operation.path.rsplit('/').next().unwrap()) {
        ("GET", "statement" | "margin") => return server.get(&format!("{path}?period=2026-01")),
        ("POST", "payments" | "vendor-payments") => json!({ "amount": "1", "reference": "probe" }),
        ("POST", "charges") => json!({ "amount": "1", "reference": "probe", "description": "Probe" }),
        ("POST", "derive") => json!({ "vendors": [key] }),
        ("POST", "rates") => json!({ "prefix": "49", "rate": "1" }),
        ("POST", "invoices" | "rerate") => json!({ "period": "2026-01" }),
        _ => return operation.send(server, &path),
    };
    server.ask("POST", &path, Some(body))
}

#[test]
fn no_route_shows_or_changes_more_than_a_reseller_or_its_customer_owns() {
    let (mut server, reseller_tokens) = start_server();
    let provider_keys =
        ["carrier", "carrier-trunk", "carrier-plan", "carrier-cost", "carrier-product", "carrier-brand"];
    let mut viewers = Vec::new();
    for (index, (reseller, customers)) in RESELLERS.into_iter().enumerate() {
        let (rival, rival_customers) = RESELLERS[1 - index];
        let mut foreign = [list_reseller_keys(1 - index), list_customer_keys(1 - index, 0)].concat();
        foreign.extend(provider_keys.map(str::to_owned));
        foreign.push(format!("{rival}.retail"));
        let hidden = vec!["carrier", rival, rival_customers[0], rival_customers[1]];
        let own =
            [list_reseller_keys(index), list_customer_keys(index, 0), vec![format!("{reseller}.retail")]].concat();
        viewers.push((reseller_tokens[index], own, foreign.clone(), hidden.clone()));
        for (at, customer) in customers.into_iter().enumerate() {
            let account = format!("{reseller}.{customer}");
            expect(&server, 200, "PATCH", &format!("accounts/{account}"), json!({ "api_rate": 100_000 }));
            let foreign = [foreign.clone(), list_reseller_keys(index), list_customer_keys(index, 1 - at)].concat();
            let hidden = [hidden.clone(), vec!["wholesale", customers[1 - at]]].concat();
            let token = token(&server, customer, Role::Customer, Some(&account));
            viewers.push((token, list_customer_keys(index, at), foreign, hidden));
        }
    }
    let revision = server.tables.revision();
    let balances = server.json("/api/v1/accounts");
    for (token, own_keys, foreign_keys, hidden_words) in viewers {
        server.token = Some(token);
        check_every_route(&server, &own_keys, &foreign_keys, &hidden_words);
    }
    server.token = None;
    assert_eq!(server.tables.revision(), revision);
    assert_eq!(server.json("/api/v1/accounts"), balances);
}

#[test]
fn reseller_can_set_nothing_that_takes_calls_or_moves_cost() {
    let (mut server, [north, _]) = start_server();
    expect(&server, 200, "PATCH", "accounts/north.garage", json!({ "suspended": true }));
    server.token = Some(north);
    let revision = server.tables.revision();
    let own_did = format!("numbers/{}", did(0, 0));
    let refused_patches = [
        ("accounts/north", json!({ "sell_deck": "north.retail" })),
        ("accounts/north", json!({ "credit_limit": "99999" })),
        ("accounts/north", json!({ "self_service": { "customers": 99 } })),
        ("accounts/north", json!({ "invoice": { "series": "SOUTH" } })),
        ("accounts/north.bakery", json!({ "parent": null })),
        ("accounts/north.bakery", json!({ "parent": "south" })),
        ("accounts/north.bakery", json!({ "plan": null })),
        ("accounts/north.bakery", json!({ "sell_deck": "carrier-cost" })),
        ("accounts/north.bakery", json!({ "sell_deck": "wholesale-north" })),
        ("accounts/north.bakery", json!({ "product": "south.office" })),
        ("accounts/north.bakery", json!({ "self_service": { "customers": 5 } })),
        ("accounts/north.bakery", json!({ "invoice": { "seller": "carrier" } })),
        ("accounts/north.garage", json!({ "suspended": false })),
        ("decks/wholesale-north/rates/44", json!({ "rate": "0" })),
        ("decks/north.retail", json!({ "base": "carrier-cost" })),
        ("brands/north.portal", json!({ "portal_url": "https://portal.example" })),
        ("trunks/north.bakery.pbx", json!({ "account": "south.clinic" })),
        ("trunks/north.bakery.pbx", json!({ "ingress": { "from": ["192.0.2.1"] } })),
        ("trunks/north.bakery.pbx", json!({ "ingress": { "caller_policy": "pass" } })),
        ("trunks/north.bakery.pbx", json!({ "egress": { "gateways": ["192.0.2.1:5060"] } })),
        ("trunks/north.bakery.pbx", json!({ "egress": { "buy_deck": "north.retail" } })),
        ("users/north.bakery.desk", json!({ "caller": did(1, 0) })),
        (&own_did, json!({ "to": "trunk:carrier-trunk" })),
        (&own_did, json!({ "to": "user:south.clinic.desk" })),
        (&own_did, json!({ "account": "south.clinic" })),
    ];
    let refused_posts = [
        ("accounts/north/payments", json!({ "amount": "100", "reference": "gift" })),
        ("accounts/north/charges", json!({ "amount": "-100", "reference": "gift", "description": "Gift" })),
        ("invoices", json!({ "period": "2026-01", "account": "north" })),
        ("rerate", json!({ "period": "2026-01", "account": "north", "deck": "north.retail" })),
        ("rerate", json!({ "period": "2026-01", "account": "north.bakery", "deck": "carrier-cost" })),
        ("rerate", json!({ "period": "2026-01", "vendor": true })),
        ("decks/wholesale-north/derive", json!({ "vendors": ["north.retail"] })),
        ("decks/wholesale-north/rates", json!({ "prefix": "49", "rate": "0" })),
        ("decks/north.retail/derive", json!({ "vendors": ["carrier-cost"] })),
        ("numbers", json!({ "number": "+442079469999", "account": "north.bakery", "to": "user:north.bakery.desk" })),
        ("trunks", json!({ "name": "own", "account": "north", "ingress": { "from": ["198.51.100.9"] } })),
        ("logins", json!({ "name": "spy", "role": "customer", "account": "south.clinic" })),
        ("logins", json!({ "name": "spy", "role": "admin", "account": "north.bakery" })),
    ];
    let patches = refused_patches.into_iter().map(|(path, body)| ("PATCH", format!("{path}?confirm=true"), body));
    for (method, path, body) in patches.chain(refused_posts.map(|(path, body)| ("POST", path.to_owned(), body))) {
        let (status, text) = server.ask(method, &format!("/api/v1/{path}"), Some(body.clone()));
        assert!([403, 404, 409, 422].contains(&status), "{method} {path} {body}: {status} {text}");
        for word in ["carrier", "south"] {
            assert!(body.to_string().contains(word) || !text.contains(word), "{path} {body}: {text}");
        }
    }
    assert_eq!(server.tables.revision(), revision);

    // The address of another account's trunk waits for the provider's decision.
    expect(&server, 200, "PATCH", "trunks/north.bakery.pbx", json!({ "ingress": { "from": ["198.51.100.3"] } }));
    let ingress = server.json("/api/v1/trunks/north.bakery.pbx")["ingress"].take();
    assert_eq!([&ingress["from"][0], &ingress["requested"][0]], ["198.51.100.1/32", "198.51.100.3/32"]);
}

#[test]
fn reseller_reads_its_customers_and_is_warned_of_a_price_below_its_cost() {
    let (mut server, [north, _]) = start_server();
    server.token = Some(north);
    let accounts = server.json("/api/v1/accounts")["accounts"].take();
    let names: Vec<&str> = accounts.as_array().unwrap().iter().map(|row| row["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["north", "north.bakery", "north.garage"]);
    assert_eq!(server.json("/api/v1/decks/north.retail/export")["rates"][0]["rate"], "0.0150");

    let derivation = json!({ "vendors": ["wholesale-north"], "markup": "0%", "dry_run": true });
    assert!(!expect(&server, 200, "POST", "decks/north.retail/derive", derivation).contains("below your cost"));
    let cheap_rate = schema::resource::EditAction::Create {
        kind: schema::Kind::Rate,
        parent: Some("north.retail".into()),
        row: json!({ "prefix": "447", "rate": "0.009" }),
    };
    let edits = schema::resource::RowEdits {
        edits: vec![schema::resource::RowEdit { action: cheap_rate, if_match: None }],
        audience: schema::resource::Audience::Customer("north".into()),
        ..Default::default()
    };
    let advice = server.runtime.block_on(control::changes::advice::ChangeAdvice::on_edits(&server.tables, &edits));
    assert_eq!(advice.warnings, ["deck north.retail: its price for +447 is below your cost"]);

    server.account = Some("north.garage");
    assert_eq!(server.json("/api/v1/users")["users"][0]["name"], "north.garage.desk");
    server.account = Some("south.clinic");
    assert_eq!(server.get("/api/v1/users").0, 403);
    server.account = None;

    expect(&server, 204, "DELETE", "accounts/north.garage?cascade=true&confirm=true", Value::Null);
    let returned = server.json(&format!("/api/v1/numbers/{}", did(0, 1)));
    assert_eq!(
        [&returned["account"], &returned["status"], &returned["to"]],
        [&json!("north"), &json!("reserved"), &Value::Null]
    );
}

#[test]
fn provider_is_told_why_a_parent_is_refused() {
    let (server, _) = start_server();
    expect(&server, 201, "POST", "accounts", json!({ "name": "fresh", "currency": "EUR" }));
    for (account, parent, reason) in [
        ("fresh", "fresh", "its own `parent`"),
        ("fresh", "north.bakery", "only one level"),
        ("south", "north", "only one level"),
        ("north", "north.bakery", "each other's `parent`"),
    ] {
        let text = expect(&server, 422, "PATCH", &format!("accounts/{account}"), json!({ "parent": parent }));
        assert!(text.contains(reason), "{account} under {parent}: {text}");
    }
    expect(&server, 200, "PATCH", "accounts/fresh", json!({ "parent": "north" }));
    expect(&server, 200, "POST", "accounts/fresh/payments", json!({ "amount": "5", "reference": "first" }));
    let text = expect(&server, 422, "PATCH", "accounts/fresh", json!({ "parent": "south" }));
    assert!(problem(&text).error.contains("charges or payments with reseller north"), "{text}");
}
