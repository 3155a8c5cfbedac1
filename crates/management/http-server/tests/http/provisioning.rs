//! Setup links, templates, and the settings of a customer's phone.

use crate::roles::{server, token};
use crate::server::TestServer;
use api::{Role, SetupLinks};
use serde_json::{Value, json};

/// Creates links, and returns the password and the path of one of them.
fn link(server: &TestServer, user: &str, template: &str) -> (String, String) {
    let (status, text) = server.ask("POST", &format!("/api/v1/users/{user}/setup-links"), Some(json!({})));
    assert_eq!(status, 200, "{text}");
    let created: SetupLinks = serde_json::from_str(&text).unwrap();
    let url = &created.links.iter().find(|link| link.template == template).unwrap().url;
    (created.password, url[url.find("/provision/").unwrap()..].to_owned())
}

fn change(server: &TestServer, method: &str, path: &str, body: Value) {
    let (status, text) = server.ask(method, &format!("/api/v1/{path}"), Some(body));
    assert!(status < 300, "{path}: {text}");
}

#[test]
fn link_needs_no_token_and_ends_with_its_password() {
    let mut server = server();
    let servers = ["sip.example.com", "[2001:db8::1]"];
    change(&server, "POST", "brands", json!({ "name": "own", "sip_servers": servers, "sip_transport": "tls" }));
    server.token = Some(token(&server, "customer", Role::Customer, Some("acme")));
    let [(_, old), (password, path)] = [(); 2].map(|()| link(&server, "alice", "settings.json"));
    server.token = Some("no-such-token");
    let file = server.json(&format!("{path}?mac=001565aabbcc"));
    let values = ["user", "password", "host", "port", "backup_port", "transport"].map(|key| file[key].clone());
    assert_eq!(json!(values), json!(["alice", password, "sip.example.com", 0, 5061, "tls"]));
    for template in ["linphone.xml", "yealink.cfg"] {
        assert!(server.ask("GET", &path.replace("settings.json", template), None).1.contains(&password));
    }
    let revoked = server.ask("GET", &old, None);
    assert_eq!((revoked.0, &revoked), (404, &server.ask("GET", &path.replace("alice", "absent"), None)));
}

#[test]
fn own_template_is_validated_and_filled_for_a_user_in_a_domain() {
    let server = server();
    change(&server, "PATCH", "accounts/rival", json!({ "domain": "rival.example", "realm": "legacy" }));
    let user = json!({ "name": "desk@rival.example", "account": "rival", "password": "a-long-enough-password" });
    change(&server, "POST", "users", user);
    let template = |content: &str| json!({ "name": "yealink.cfg", "content": content });
    for content in ["a\n{{pasword}}", "a\n{{user", "a\n{{srtp off}}"] {
        let (status, text) = server.ask("POST", "/api/v1/templates", Some(template(content)));
        assert!(status == 422 && text.contains("line 2 of the template"), "{text}");
    }
    change(&server, "POST", "templates", template("\u{feff}{{ user }} {{domain}}\r\n{{srtp off=0 required=2}}"));
    let (_, path) = link(&server, "desk@rival.example", "yealink.cfg");
    assert_eq!(server.ask("GET", &path, None), (200, "desk rival.example\n0".to_owned()));
}

#[test]
fn customer_sets_up_a_phone_only_within_its_rights_and_account() {
    let mut server = server();
    change(&server, "PATCH", "accounts/acme", json!({ "self_service": { "passwords": false } }));
    server.token = Some(token(&server, "customer", Role::Customer, Some("acme")));
    assert_eq!(server.ask("POST", "/api/v1/users/alice/setup-links", Some(json!({}))).0, 403);
    let allowed = json!({ "on_busy": "number:+447700900123", "codecs": ["PCMA", "VP8"], "webrtc_video": true });
    change(&server, "PATCH", "users/alice", allowed);
    for (patch, error) in [
        (json!({ "forward_to": "trunk:carrier-trunk" }), "your account has no"),
        (json!({ "forward_to": "number:+44999" }), "short or emergency number"),
        (json!({ "forward_to": "user:alice" }), "forwards to itself"),
        (json!({ "codecs": ["PCMA"] }), "no video codec"),
        (json!({ "transcode": true }), "may not change"),
    ] {
        let (status, text) = server.ask("PATCH", "/api/v1/users/alice", Some(patch));
        assert!(status >= 400 && text.contains(error), "{error}: {text}");
    }
}

#[test]
fn each_device_has_its_own_link_until_it_is_removed_or_the_password_changes() {
    let mut server = server();
    server.token = Some(token(&server, "customer", Role::Customer, Some("acme")));
    let paths = ["desk", "app", "tablet"].map(|device| {
        let (_, text) =
            server.ask("POST", &format!("/api/v1/users/alice/setup-links?device={device}"), Some(json!({})));
        let url = serde_json::from_str::<SetupLinks>(&text).expect(&text).links.remove(0).url;
        url[url.find("/provision/").unwrap()..].to_owned()
    });
    let statuses = || paths.each_ref().map(|path| server.ask("GET", path, None).0);
    assert_eq!(statuses(), [200; 3]);
    assert_eq!(server.ask("DELETE", "/api/v1/users/alice/devices/app", None).0, 204);
    let shown = server.json("/api/v1/users/alice")["device"].clone();
    assert_eq!(shown, json!([{ "name": "desk" }, { "name": "tablet" }]));
    change(&server, "PATCH", "users/alice", json!({ "device": shown, "extension": "177" }));
    assert_eq!(statuses(), [200, 404, 200]);
    let forged = json!({ "device": [{ "name": "x", "ha1": "0".repeat(32), "ha1_sha256": "0".repeat(64) }] });
    assert_eq!(server.ask("PATCH", "/api/v1/users/alice", Some(forged)).0, 403);
    link(&server, "alice", "settings.json");
    assert_eq!(statuses(), [404; 3]);
}
