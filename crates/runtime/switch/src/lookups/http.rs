//! Sends the request of a lookup by HTTP: a GET, or a POST for a decision.

use ::lookup::decision::{self, CallDescription};
use ::lookup::http::{self, MAX_BODY_BYTES};
use ::lookup::{Answer, Failure, Request};
use net::http::pool::{HttpError, HttpPool, HttpRequest};
use schema::Lookup;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The most concurrent requests per lookup. Further ones wait within their timeout.
const MAX_CONCURRENT_HTTP_LOOKUPS: usize = 64;

/// The connections to one server.
pub(super) struct HttpLookupPool {
    connections: HttpPool,
    slots: Semaphore,
}

impl HttpLookupPool {
    pub(super) fn new(row: &Lookup) -> Self {
        let connections = HttpPool::new(Duration::from_millis(row.timeout_ms.into()), None);
        Self { connections, slots: Semaphore::new(MAX_CONCURRENT_HTTP_LOOKUPS) }
    }

    pub(super) async fn send_query(&self, request: &Request) -> Result<Answer, Failure> {
        let _slot = self.slots.acquire().await;
        let http_request = match &request.description {
            Some(call) => build_post(request, call),
            None => HttpRequest::get(&http::url(request))
                .with_headers([("accept", "application/json, text/plain".to_owned())]),
        };
        let http_request =
            http_request.with_headers(http::authorization(request).map(|value| ("authorization", value)));
        let mut response = self.connections.send(http_request).await.map_err(|error| to_lookup_failure(&error))?;
        let body = response.read_body(MAX_BODY_BYTES).await.map_err(|error| to_lookup_failure(&error))?;
        if request.description.is_some() {
            decision::answer(request, response.status, &body)
        } else {
            http::answer(request, response.status, &body)
        }
    }
}

/// The request for a decision. Its ID is the same if a takeover repeats it.
fn build_post(request: &Request, call: &CallDescription) -> HttpRequest {
    let now = supervise::now().wall;
    let id = match &call.call_id {
        Some(call_id) => format!("{call_id}-{}", request.lookup.name),
        None => format!("dry-run-{}-{}", now.0, request.lookup.name),
    };
    let message = events::SubscriberMessage { id, kind: String::new(), body: decision::request_body(request, call) };
    let secret = request.lookup.secret.as_ref();
    let signature = secret.map(|secret| events::signed_headers(secret.key(), &message, now.0 / 1000));
    HttpRequest::post(&http::url(request), message.body)
        .with_headers([("content-type", "application/json".to_owned()), ("accept", "application/json".to_owned())])
        .with_headers(signature.unwrap_or_default())
}

const fn to_lookup_failure(error: &HttpError) -> Failure {
    match error {
        HttpError::Timeout(_) => Failure::Timeout,
        HttpError::InvalidResponse(_) => Failure::Invalid,
        HttpError::Connection(_) | HttpError::InvalidRequest(_) => Failure::Unreachable,
    }
}
