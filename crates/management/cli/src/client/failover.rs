//! Keeps a long-running command alive through the loss of its node, by continuing at the cluster's other nodes.

use super::{Client, is_fault_of_node, is_unreachable};
use crate::output::remark;
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;

/// The timeout per request. A node answers within 15 s, if only with an error.
const FAILOVER_REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause after all nodes have failed.
const ALL_NODES_FAILED_DELAY: Duration = Duration::from_secs(1);

/// Sends requests to one node of a cluster, and to the next one when that fails.
pub(super) struct FailoverClient {
    /// The API clients for the cluster's nodes. The node that the user named comes first.
    nodes: Vec<Client>,
    current: usize,
    has_answered: bool,
}

impl FailoverClient {
    /// Asks the node `first` for the cluster's other nodes. If the token may not list them, only `first` is used.
    pub(super) fn new(first: &Client) -> Self {
        let cluster = first.get_within("cluster", Some(FAILOVER_REQUEST_TIMEOUT)).ok();
        let cluster: api::Cluster = cluster.and_then(|json| serde_json::from_value(json).ok()).unwrap_or_default();
        let others = cluster.nodes.iter().filter(|member| member.name != cluster.me);
        let others =
            others.filter_map(|member| url_of(member, &first.base)).map(|base| Client { base, ..first.clone() });
        Self { nodes: std::iter::once(first.clone()).chain(others).collect(), current: 0, has_answered: false }
    }

    /// Reads a resource, retrying until a node answers.
    ///
    /// # Errors
    /// Fails if the very first request fails, or the node that the user named rejects a request. A rejection by another
    /// node is retried, because that node may not know the token.
    pub(super) fn get(&mut self, path: &str) -> anyhow::Result<Value> {
        let mut failures = 0;
        loop {
            let node = &self.nodes[self.current];
            let error = match node.get_within(path, Some(FAILOVER_REQUEST_TIMEOUT)) {
                Ok(answer) => {
                    if failures > 0 {
                        remark(&format!("continuing at {}", node.base));
                    }
                    self.has_answered = true;
                    return Ok(answer);
                }
                Err(error) => error,
            };
            if !self.has_answered || self.current == 0 && !is_unreachable(&error) && !is_fault_of_node(&error) {
                return Err(error);
            }
            if failures < self.nodes.len() {
                remark(&format!("retrying after: {error}"));
            }
            failures += 1;
            self.current = (self.current + 1) % self.nodes.len();
            if failures % self.nodes.len() == 0 {
                std::thread::sleep(ALL_NODES_FAILED_DELAY);
            }
        }
    }
}

/// The URL of a member's API, with the scheme of `first`; `None` if it cannot be reached from here.
fn url_of(member: &api::Member, first: &str) -> Option<String> {
    let (scheme, named) = first.split_once("://")?;
    let listen: SocketAddr = member.http.as_deref()?.parse().ok()?;
    if listen.ip().is_unspecified() {
        return Some(format!("{scheme}://{}:{}", member.address.rsplit_once(':')?.0, listen.port()));
    }
    // The loopback address of another machine would send the token to whatever listens on this one.
    let is_local = ["127.", "localhost:", "[::1]"].iter().any(|start| named.starts_with(start));
    (is_local || !listen.ip().is_loopback()).then(|| format!("{scheme}://{listen}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_of_a_member_is_reachable_from_the_client() {
        let url = |http: &str, first: &str| {
            let member =
                api::Member { http: Some(http.into()), address: "lon-1.example:7060".into(), ..Default::default() };
            url_of(&member, first)
        };
        assert_eq!(url("0.0.0.0:8060", "https://fra-1.example:8060").as_deref(), Some("https://lon-1.example:8060"));
        assert_eq!(url("127.0.2.1:8060", "http://127.0.1.1:8060").as_deref(), Some("http://127.0.2.1:8060"));
        assert_eq!(url("127.0.0.1:8060", "http://192.0.2.11:8060"), None);
    }
}
