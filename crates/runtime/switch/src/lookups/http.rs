//! Sends the GET request of a lookup by HTTP.

use ::lookup::http::{self, MAX_BODY_BYTES};
use ::lookup::{Answer, Failure, Request};
use schema::Lookup;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The most concurrent requests per lookup, each on a blocking thread. Further ones wait within their timeout.
const MAX_CONCURRENT_HTTP_LOOKUPS: usize = 64;

/// The connections to one server. It follows no redirect and uses no proxy, since the operator has approved only that
/// URL.
pub(super) struct HttpLookupPool {
    agent: ureq::Agent,
    slots: Arc<Semaphore>,
}

impl HttpLookupPool {
    pub(super) fn new(row: &Lookup) -> Self {
        let config = net::http::config(Duration::from_millis(row.timeout_ms.into()))
            .max_idle_connections(MAX_CONCURRENT_HTTP_LOOKUPS)
            .max_idle_connections_per_host(MAX_CONCURRENT_HTTP_LOOKUPS);
        Self { agent: net::http::client(config, None), slots: Arc::new(Semaphore::new(MAX_CONCURRENT_HTTP_LOOKUPS)) }
    }

    pub(super) async fn query(&self, request: &Request) -> Result<Answer, Failure> {
        let slot = Arc::clone(&self.slots).acquire_owned().await;
        let (agent, request) = (self.agent.clone(), request.clone());
        let sent = tokio::task::spawn_blocking(move || {
            // The slot is held until the thread is free, even after the call's deadline.
            let _slot = slot;
            let mut get = agent.get(http::url(&request)).header("accept", "application/json, text/plain");
            if let Some(authorization) = http::authorization(&request) {
                get = get.header("authorization", authorization);
            }
            let mut response = get.call().map_err(|error| failure(&error))?;
            let body = response.body_mut().with_config().limit(MAX_BODY_BYTES).read_to_vec();
            http::answer(&request, response.status().as_u16(), &body.map_err(|error| failure(&error))?)
        });
        sent.await.unwrap_or(Err(Failure::Unreachable))
    }
}

/// Classifies an error. Its text is not logged, because it may contain the URL with a number or the password.
const fn failure(error: &ureq::Error) -> Failure {
    if matches!(error, ureq::Error::Timeout(_)) {
        Failure::Timeout
    } else if matches!(error, ureq::Error::BodyExceedsLimit(_) | ureq::Error::Protocol(_)) {
        Failure::Invalid
    } else {
        Failure::Unreachable
    }
}
