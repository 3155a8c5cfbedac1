//! Authentication and scopes.

use crate::server::{CALL, TestServer, problem};
use http_server::{Error, Listener, Options, Token};
use serde_json::Value;

const READER_TOKEN: &str = "a-token-that-reads-only";
const ADMIN_TOKEN: &str = "a-token-that-may-do-all";

fn server() -> TestServer {
    let token = |token: &str, scope: &str| Token { name: None, token: token.into(), scopes: vec![scope.into()] };
    TestServer::with(vec![token(READER_TOKEN, "read"), token(ADMIN_TOKEN, "admin")])
}

/// Method, path and whether a scope is needed, of everything that the server says it has.
fn operations(server: &TestServer) -> Vec<(String, String, Option<String>)> {
    let document = server.json("/api/v1/openapi.json");
    let paths = document["paths"].as_object().unwrap();
    let all = paths.iter().flat_map(|(path, methods)| {
        methods.as_object().unwrap().iter().map(move |(method, operation)| {
            let scope = operation["security"][0]["token"][0].as_str().map(ToOwned::to_owned);
            (method.to_uppercase(), path.replace("{id}", "x").replace("{revision}", "0").replace("{name}", "x"), scope)
        })
    });
    all.collect()
}

#[test]
fn every_operation_asks_for_its_scope() {
    let mut server = server();
    let operations = operations(&server);
    assert!(operations.len() > 15, "{operations:?}");
    for (method, path, scope) in operations {
        server.token = None;
        let (status, text) = server.ask(&method, &path, None);
        assert_eq!(status == 401, scope.is_some(), "{method} {path}: {status} {text}");
        let Some(scope) = scope else { continue };
        server.token = Some("a-token-that-nobody-knows");
        assert_eq!(server.ask(&method, &path, None).0, 401, "{method} {path}");
        server.token = Some(READER_TOKEN);
        assert_eq!(server.ask(&method, &path, None).0 == 403, scope != "read", "{method} {path} {scope}");
        server.token = Some(ADMIN_TOKEN);
        let status = server.ask(&method, &path, None).0;
        assert!(!matches!(status, 401 | 403 | 405 | 500), "{method} {path}: {status}");
    }
}

#[test]
fn sip_message_text_needs_the_records_or_calls_scope() {
    let token =
        |token: &str, scope: &str| Token { name: None, token: token.into(), scopes: vec!["read".into(), scope.into()] };
    let scopes = [("records", 200), ("calls", 200), ("metrics", 403)];
    let tokens = scopes.map(|(scope, _)| token(&format!("a-token-for-the-{scope}"), scope));
    let mut server = TestServer::with(tokens.to_vec());
    let path = format!("/api/v1/calls/{CALL}");
    for (scope, expected) in scopes {
        let token = format!("a-token-for-the-{scope}");
        server.token = Some(token.leak());
        let (status, text) = server.get(&path);
        assert!(status == 200 && !text.contains("BYE"), "{scope}: {status} {text}");
        let (status, text) = server.get(&format!("{path}?messages=true"));
        assert_eq!((status, text.contains("BYE")), (expected, expected == 200), "{scope}: {text}");
    }
}

#[test]
fn openapi_document_has_the_core_paths() {
    let document = TestServer::new().json("/api/v1/openapi.json");
    for path in [
        "calls",
        "trunks",
        "registrations",
        "nodes",
        "numbers",
        "tables",
        "history",
        "rollback",
        "route",
        "cdrs",
        "cluster",
        "imports",
    ] {
        assert!(document["paths"][format!("/api/v1/{path}")].is_object(), "{path}");
    }
    let dry_run = |value: &Value| value["name"] == "dry_run";
    assert!(document["paths"]["/api/v1/tables"]["put"]["parameters"].as_array().unwrap().iter().any(dry_run));
}

#[test]
fn secrets_do_not_show() {
    let token = Token { name: None, token: ADMIN_TOKEN.into(), scopes: vec!["admin".into()] };
    let options = Options { tokens: vec![token], ..Options::new("127.0.0.1:0".parse().unwrap()) };
    assert!(!format!("{options:?}").contains(ADMIN_TOKEN));
}

#[test]
fn public_listener_without_tokens_does_not_start() {
    let options = Options::new("0.0.0.0:0".parse().unwrap());
    assert!(matches!(options.check(), Err(Error::Open(_))));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let bound = runtime.block_on(Listener::bind(&options));
    assert!(matches!(bound.map(|_| ()), Err(Error::Open(_))));
}

#[test]
fn a_foreign_host_name_is_refused_without_tokens() {
    let (status, text) = crate::bad_clients::ask(
        TestServer::new().address,
        "GET /api/v1/tables HTTP/1.1\r\nhost: evil.example\r\nconnection: close\r\n\r\n",
    );
    assert_eq!(status, 403, "{text}");
    assert!(problem(&text).hint.is_some());
}
