//! One account cannot use up what the provider and other accounts need.

use crate::rows::{Reply, ask, send, send_with, two_customers};
use crate::server::TestServer;
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

fn send_as(server: &TestServer, account: &str, request: &str, body: &Value) -> Reply {
    send_with(server, request, &[("tandem-account", account)], body)
}

fn assert_others_are_served(server: &TestServer) {
    send_as(server, "b", "PATCH users/user-b", &json!({ "password": "chosen by the customer" })).is(200);
    send(server, "POST accounts/a/suspend", json!({})).is(200);
}

#[test]
fn account_over_its_rate_gets_429() {
    let server = two_customers();
    send(&server, "PATCH accounts/a", json!({ "api_rate": 1 })).is(200);
    let replies = (0..100).map(|_| send_as(&server, "a", "GET numbers", &Value::Null));
    let (served, refused) = replies.enumerate().find(|(_, reply)| reply.status != 200).unwrap();
    refused.fails(429, "too_many_requests", "");
    assert!(served >= 4 && refused.header("retry-after") == "1", "{served}");
    ask(&server, "GET numbers?account=a").is(200);
    assert_others_are_served(&server);
}

#[test]
fn stalled_requests_take_only_their_accounts_slots() {
    let server = two_customers();
    let stall = || {
        let (mut stream, mut status) = (TcpStream::connect(server.address).unwrap(), [0; 12]);
        let head = "PATCH /api/v1/users/user-a HTTP/1.1\r\nHost: localhost\r\nTandem-Account: a\r\n";
        write!(stream, "{head}Content-Length: 2\r\nExpect: 100-continue\r\n\r\n").unwrap();
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 100");
        stream
    };
    let _stalled: Vec<TcpStream> = (0..16).map(|_| stall()).collect();
    send_as(&server, "a", "GET numbers", &Value::Null).fails(429, "too_many_requests", "");
    assert_others_are_served(&server);
}

#[test]
fn size_and_permission_are_checked_before_a_row_is_parsed() {
    let server = two_customers();
    // The parser would answer 422.
    let list = |length: usize| vec!["not an address"; length];
    for (patch, status, code, field) in [
        (json!({ "ingress": { "from": list(5_000) } }), 413, "too_large", ""),
        (json!({ "ingress": { "from": list(300) } }), 403, "forbidden", "ingress.from"),
        (json!({ "ingress": { "default_caller": "nobody" } }), 403, "forbidden", "ingress.default_caller"),
    ] {
        send_as(&server, "a", "PATCH trunks/pbx-a", &patch).fails(status, code, field);
    }
    for path in ["trunks/pbx-a", "users/user-a", "numbers/+442071230001"] {
        let shown = send_as(&server, "a", &format!("GET {path}"), &Value::Null).is(200).body;
        send_as(&server, "a", &format!("PATCH {path}"), &shown).is(200);
    }
}
