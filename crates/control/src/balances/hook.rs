//! An account's webhook: one POST, only to the URL that the operator configured.

use api::show_time;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use certificates::trust::client_config;
use credit::Money;
use ledger::shown;
use model::Account;
use serde_json::{Value, json};
use sip::uri::unescape;
use std::time::Duration;

/// The webhook timeout.
const PATIENCE: Duration = Duration::from_secs(5);

/// The webhook payload.
pub(super) fn body(account: &Account, balance: Money, below: Money) -> Value {
    json!({
        "event": "balance_below",
        "account": account.name,
        "currency": account.currency.to_string(),
        "balance": shown(balance, Some(account.currency)),
        "below": shown(below, Some(account.currency)),
        "at": show_time(supervise::now().wall),
    })
}

/// The Authorization value for a URL with `user:password@` (RFC 7617). The HTTP client would send both still
/// percent-encoded.
fn basic_credentials(url: &str) -> Option<String> {
    let url: ureq::http::Uri = url.parse().ok()?;
    let (userinfo, _) = url.authority()?.as_str().rsplit_once('@')?;
    let (user, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
    Some(format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", unescape(user)?, unescape(password)?))))
}

/// Posts the payload. Redirects are not followed, since the operator has not approved their targets.
///
/// # Errors
/// Fails if the endpoint is unreachable or rejects the request.
pub(super) async fn post(url: &str, body: Value) -> Result<(), String> {
    let url = url.to_owned();
    let sent = tokio::task::spawn_blocking(move || {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .timeout_global(Some(PATIENCE))
            .max_redirects(0)
            .proxy(None);
        let config = if url.starts_with("https:") { config.tls_config(client_config(None)) } else { config };
        let agent = ureq::Agent::from(config.build());
        let mut request = agent.post(&url).header("content-type", "application/json");
        if let Some(credentials) = basic_credentials(&url) {
            request = request.header("authorization", credentials);
        }
        let answer = request.send(body.to_string());
        let status = answer.map_err(|error| error.to_string())?.status();
        if status.is_success() { Ok(()) } else { Err(format!("it answers {status}")) }
    });
    sent.await.map_err(|error| error.to_string())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::thread::JoinHandle;

    /// Answers one request on loopback, and returns that request.
    fn answer(with: &'static str) -> (String, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/low", listener.local_addr().expect("bound"));
        let served = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("somebody asks");
            let (mut request, mut piece) = (Vec::new(), [0; 1024]);
            while !request.ends_with(b"}") {
                let count = stream.read(&mut piece).expect("readable");
                assert!(count > 0, "the body comes whole");
                request.extend_from_slice(&piece[..count]);
            }
            stream.write_all(with.as_bytes()).expect("answered");
            String::from_utf8(request).expect("text")
        });
        (url, served)
    }

    #[tokio::test]
    async fn credentials_in_the_url_are_percent_decoded() {
        let (url, served) = answer("HTTP/1.1 204 No Content\r\n\r\n");
        post(&url.replace("//", "//ops%40acme:a%3Ab%25@"), json!({})).await.expect("accepted");
        let request = served.join().expect("served");
        let sent: Vec<_> = request.lines().filter_map(|line| line.strip_prefix("authorization: Basic ")).collect();
        assert_eq!(sent, [BASE64_STANDARD.encode("ops@acme:a:b%")], "{request}");
    }

    #[tokio::test]
    async fn who_is_told_must_take_it_and_no_redirection_is_followed() {
        let (url, served) = answer("HTTP/1.1 204 No Content\r\n\r\n");
        post(&url, json!({ "account": "acme" })).await.expect("taken");
        let request = served.join().expect("served");
        assert!(
            request.starts_with("POST /low HTTP/1.1\r\n") && request.ends_with("{\"account\":\"acme\"}"),
            "{request}"
        );
        let (url, served) = answer("HTTP/1.1 307 Moved\r\nLocation: /elsewhere\r\nContent-Length: 0\r\n\r\n");
        let refused = post(&url, json!({ "account": "acme" })).await.expect_err("it is somewhere else");
        served.join().expect("served");
        assert!(refused.contains("307"), "{refused}");
    }
}
