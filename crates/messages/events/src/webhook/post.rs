//! One webhook request, and its signature according to the Standard Webhooks specification 1.0.

use crate::event::SubscriberMessage;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use net::http::pool::{HttpPool, HttpRequest};
use primitives::clock::Wall;
use ring::hmac;
use std::sync::Arc;
use std::time::Duration;

/// The timeout for a whole request.
const WEBHOOK_REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The most bytes read of a response. Reading it to its end lets the connection be reused.
const MAX_WEBHOOK_RESPONSE_BYTES: usize = 64 << 10;

type Headers = Vec<(&'static str, String)>;

/// What matters of a receiver's response.
pub(crate) struct WebhookResponse {
    pub(super) status: u16,
    /// The `Retry-After` of a failure.
    pub(super) retry_after: Option<Duration>,
}

/// Posts JSON to one URL. It follows no redirect and uses no proxy, since the operator has approved only that URL.
#[derive(Clone)]
pub struct JsonPostClient {
    connections: HttpPool,
    url: Arc<str>,
}

impl JsonPostClient {
    /// A client that trusts the system's and the node's private CAs.
    #[must_use]
    pub fn new(url: &str) -> Self {
        Self { connections: HttpPool::new(WEBHOOK_REQUEST_TIMEOUT, None), url: url.into() }
    }

    /// Posts an unsigned body.
    ///
    /// # Errors
    /// Returns the reason if there was no 2xx response.
    pub async fn post(&self, body: String) -> Result<(), String> {
        accepted(self.send(Vec::new(), body).await)
    }

    /// Posts a body and returns the response.
    pub(crate) async fn send(&self, mut headers: Headers, body: String) -> Result<WebhookResponse, String> {
        headers.push(("content-type", "application/json".to_owned()));
        let request = HttpRequest::post(&self.url, body).with_headers(headers);
        let mut response = self.connections.send(request).await.map_err(|error| error.to_string())?;
        // The status decides, whatever happens to the body.
        let _ = response.read_body(MAX_WEBHOOK_RESPONSE_BYTES).await;
        let retry_after = match response.status {
            200..300 => None,
            _ => response.header("retry-after").and_then(|value| delay(value, supervise::now().wall)),
        };
        Ok(WebhookResponse { status: response.status, retry_after })
    }
}

/// Reads `Retry-After`: seconds, or a date (RFC 9110 §10.2.3).
fn delay(value: &str, now: Wall) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(value).ok()?;
    u64::try_from(date.as_millisecond()).ok()?.checked_sub(now.0).map(Duration::from_millis)
}

pub(crate) fn accepted(response: Result<WebhookResponse, String>) -> Result<(), String> {
    match response?.status {
        200..300 => Ok(()),
        status => Err(format!("HTTP status {status}")),
    }
}

/// The headers for a message that is sent at `timestamp`, in Unix seconds.
#[must_use]
pub fn signed_headers(key: &[u8], message: &SubscriberMessage, timestamp: u64) -> Vec<(&'static str, String)> {
    let signed = format!("{}.{timestamp}.{}", message.id, message.body);
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), signed.as_bytes());
    vec![
        ("webhook-id", message.id.clone()),
        ("webhook-timestamp", timestamp.to_string()),
        ("webhook-signature", format!("v1,{}", BASE64_STANDARD.encode(tag))),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    /// The example that the specification's reference libraries test with.
    #[test]
    fn signature_matches_the_standard_webhooks_test_vector() {
        let secret = schema::WebhookSecret::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").expect("valid");
        let (id, body) = ("msg_p5jXN8AQM9LWM0D4loKWxJek".to_owned(), r#"{"test": 2432232314}"#.to_owned());
        let headers = signed_headers(secret.key(), &SubscriberMessage { id, kind: String::new(), body }, 1_614_265_330);
        assert_eq!(headers[2], ("webhook-signature", "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=".to_owned()));
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_in_the_future() {
        let values = ["120", "Thu, 01 Jan 1970 00:01:30 GMT", "Thu, 01 Jan 1970 00:00:30 GMT", "-1", "soon"];
        let seconds = values.map(|value| delay(value, Wall(60_000)).map(|delay| delay.as_secs()));
        assert_eq!(seconds, [Some(120), Some(30), None, None, None]);
    }

    #[tokio::test]
    async fn credentials_are_percent_decoded_and_a_redirect_is_a_failure() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let client =
            JsonPostClient::new(&format!("http://ops%40acme:a%3Ab%25@{}/low", listener.local_addr().expect("bound")));
        let served = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let (mut request, mut piece) = (Vec::new(), [0; 1024]);
            while !request.ends_with(b"}") {
                let count = stream.read(&mut piece).expect("readable");
                assert!(count > 0, "the body is complete");
                request.extend_from_slice(&piece[..count]);
            }
            let response = b"HTTP/1.1 307 Moved\r\nLocation: /elsewhere\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(response).expect("written");
            String::from_utf8(request).expect("text")
        });
        assert_eq!(client.post("{}".to_owned()).await, Err("HTTP status 307".to_owned()));
        let request = served.join().expect("served");
        let sent: Vec<_> = request.lines().filter_map(|line| line.strip_prefix("authorization: Basic ")).collect();
        assert_eq!(sent, [BASE64_STANDARD.encode("ops@acme:a:b%")], "{request}");
    }
}
