//! Reads a node's state over HTTP.

use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;

/// Timeout for one request. A paused node accepts the connection but never responds.
const API_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The body of a successful GET; `None` on any failure, or after five seconds.
///
/// Connections are not reused, because nodes in different network namespaces can have the same address.
#[must_use]
pub fn http_get(url: &str) -> Option<String> {
    let agent: ureq::Agent =
        ureq::Agent::config_builder().timeout_global(Some(API_REQUEST_TIMEOUT)).proxy(None).build().into();
    agent.get(url).call().ok()?.body_mut().read_to_string().ok()
}

/// The HTTP API at an address, in the network namespace of the calling thread.
#[derive(Clone, Copy, Debug)]
pub struct ApiClient(pub SocketAddr);

impl ApiClient {
    /// The base URL.
    #[must_use]
    pub fn url(self) -> String {
        format!("http://{}", self.0)
    }

    /// The resource `/api/v1/PATH`; `None` if the request fails.
    #[must_use]
    pub fn json(self, path: &str) -> Option<Value> {
        serde_json::from_str(&http_get(&format!("{}/api/v1/{path}", self.url()))?).ok()
    }

    /// The cluster as the node sees it; `None` if the node does not respond or has not joined one.
    #[must_use]
    pub fn cluster(self) -> Option<Value> {
        self.json("cluster")
    }

    /// The revision of the node's tables; 0 if the node does not respond.
    #[must_use]
    pub fn revision(self) -> u64 {
        self.cluster().and_then(|cluster| cluster["revision"].as_u64()).unwrap_or(0)
    }

    /// Whether the node accepts calls. A witness or a drained node does not.
    #[must_use]
    pub fn is_ready(self) -> bool {
        http_get(&format!("{}/readyz", self.url())).is_some()
    }

    /// The node's metrics in the Prometheus text format; `None` if the request fails.
    #[must_use]
    pub fn metrics(self) -> Option<String> {
        http_get(&format!("{}/metrics", self.url()))
    }

    /// The sum of a metric's series that contain `labels`, such as `trunk="pbx"`; 0 if the node does not respond.
    #[must_use]
    pub fn metric(self, name: &str, labels: &str) -> f64 {
        let text = self.metrics().unwrap_or_default();
        let samples = text.lines().filter(|line| {
            line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' '])) && line.contains(labels)
        });
        samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }
}
