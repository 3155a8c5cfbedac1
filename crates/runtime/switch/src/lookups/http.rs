//! Sends the GET request of a lookup by HTTP.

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

    pub(super) async fn query(&self, request: &Request) -> Result<Answer, Failure> {
        let _slot = self.slots.acquire().await;
        let get = HttpRequest::get(&http::url(request))
            .with_headers([("accept", "application/json, text/plain".to_owned())])
            .with_headers(http::authorization(request).map(|value| ("authorization", value)));
        let mut response = self.connections.send(get).await.map_err(|error| failure(&error))?;
        let body = response.read_body(MAX_BODY_BYTES).await.map_err(|error| failure(&error))?;
        http::answer(request, response.status, &body)
    }
}

const fn failure(error: &HttpError) -> Failure {
    match error {
        HttpError::Timeout(_) => Failure::Timeout,
        HttpError::InvalidResponse(_) => Failure::Invalid,
        HttpError::Connection(_) | HttpError::InvalidRequest(_) => Failure::Unreachable,
    }
}
