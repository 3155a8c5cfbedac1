//! Paging and errors, as a program uses them.

use crate::roles::server;
use crate::server::{CALL, TestServer, problem};
use api::Code;
use serde_json::{Value, json};

/// All rows of a list, read in pages of two.
fn paged(server: &TestServer, path: &str, list: &str) -> Vec<Value> {
    let (mut rows, mut after) = (Vec::new(), String::new());
    loop {
        let page = server.json(&format!("/api/v1/{path}limit=2{after}"));
        rows.extend(page[list].as_array().unwrap().iter().cloned());
        assert!(page["more"] == page["next"].is_string() && rows.len() < 20, "{page}");
        match page["next"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => return rows,
        }
    }
}

#[test]
fn lists_page_to_their_end_and_filter_by_account() {
    let server = server();
    for at in 1..=5 {
        let account = ["acme", "rival"][at % 2];
        let text =
            format!("[[number]]\nnumber = \"+44207123000{at}\"\naccount = \"{account}\"\nto = \"plan:carrier-plan\"\n");
        let changes = [
            ("PUT", "tables", json!({ "files": [{ "name": "t.toml", "text": text }] })),
            ("POST", "accounts/acme/payments", json!({ "amount": "1", "reference": format!("r{at}") })),
            ("POST", "tokens", json!({ "name": format!("t{at}"), "role": "customer", "account": account })),
        ];
        for (method, path, body) in changes {
            let (status, text) = server.ask(method, &format!("/api/v1/{path}"), Some(body));
            assert!(status < 300, "{text}");
        }
    }
    for (path, list, count) in [
        ("numbers?", "numbers", 6),
        ("numbers?account=rival&", "numbers", 3),
        ("accounts?", "accounts", 3),
        ("accounts?account=rival&", "accounts", 1),
        ("trunks?account=acme&", "trunks", 1),
        ("calls?account=rival&", "calls", 0),
        ("registrations?account=rival&", "registrations", 0),
        ("accounts/acme/payments?", "payments", 6),
        ("tokens?account=rival&", "tokens", 3),
        ("history?", "revisions", 6),
    ] {
        let rows = paged(&server, path, list);
        assert_eq!((rows.len(), json!(rows)), (count, server.json(&format!("/api/v1/{path}"))[list].take()), "{path}");
    }
}

#[test]
fn errors_are_json_with_code_line_and_revision() {
    let server = server();
    let put = |query: &str, text: &str| {
        let body = json!({ "files": [{ "name": "t.toml", "text": text }] });
        problem(&server.ask("PUT", &format!("/api/v1/tables{query}"), Some(body)).1)
    };
    let account = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n";
    let stale = put("?expect=7", account);
    assert_eq!((stale.code, stale.revision), (Code::RevisionMismatch, Some(1)));
    let misspelt = put("", &format!("{account}curency = \"EUR\"\n"));
    assert_eq!((misspelt.code, misspelt.line.map(u32::from)), (Code::Invalid, Some(4)));
    assert_eq!(put("?dry_run=maybe", account).field.as_deref(), Some("dry_run"));
    assert_eq!(problem(&server.get("/api/v1/calls/%ff").1).code, Code::BadRequest);
    let advice = problem(&server.get("/api/v1/calls/7.7.7").1).hint.unwrap();
    assert!(advice.contains("`GET /api/v1/calls`") && !advice.contains("tandem"), "{advice}");
}

#[test]
fn pcap_of_a_call_can_be_downloaded() {
    let server = TestServer::new();
    let mut response = ureq::get(format!("http://{}/api/v1/calls/{CALL}/pcap", server.address)).call().unwrap();
    let file = response.body_mut().read_to_vec().unwrap();
    assert!(file.starts_with(&0xa1b2_c3d4_u32.to_le_bytes()) && file.ends_with(b"BYE sip:h SIP/2.0"));
}
