//! Discovery while this node has no lease: finds the other members if all have changed address at once, and detects a
//! node that founded a cluster although another cluster counts it as a member.
//!
//! Member addresses are in the tables, which cannot change without a quorum. So the nodes in `[cluster] join` are asked
//! instead, and they report the members that they know to have moved. Addresses learnt this way apply until the tables'
//! entry changes.

use crate::core::{JoinPhase, SharedState};
use crate::proto::{HelloRequest, Identity};
use crate::{Error, bootstrap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The discovery interval.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(2);
/// The timeout per queried node.
const DISCOVERY_HELLO_TIMEOUT: Duration = Duration::from_millis(1500);

/// Periodically looks for the other members while this node has no lease, until stopped.
pub(crate) async fn run(core: Arc<SharedState>) -> String {
    loop {
        tokio::time::sleep(DISCOVERY_INTERVAL).await;
        if let Some(error) = second(&core) {
            tracing::error!(%error, "cluster: this node must not continue as a separate cluster and will shut down");
            core.phase.send_replace(JoinPhase::Out(error));
            return std::future::pending().await;
        }
        let is_leased = core.status.lease_until() > core.now();
        if !is_leased && !core.connections.me().cluster.is_empty() {
            look(&core).await;
        }
    }
}

/// Returns an error if this node has founded a cluster of its own, still with empty tables, while another cluster
/// counts it as a member.
fn second(core: &SharedState) -> Option<Error> {
    let is_new = core.tables.revision() == 0 && core.tables.cluster().members().len() == 1;
    let claim = core.claim.borrow();
    let by_another = claim.as_ref().filter(|by| is_new && by.cluster != core.connections.me().cluster);
    by_another.map(bootstrap::claimed)
}

/// Queries the nodes at all addresses known from sources other than the tables, to find members that have moved.
async fn look(core: &SharedState) {
    let moved = core.connections.moved().into_iter().map(|member| member.mesh);
    let addresses: Vec<String> = core.options.join.iter().cloned().chain(moved).collect();
    for address in addresses.iter().filter(|address| **address != core.options.mesh) {
        let Ok(mut connection) = core.connections.dial(address, None) else { continue };
        let (from, mesh) = (Some(core.connections.identity()), core.options.mesh.clone());
        let request = HelloRequest { from, mesh, ..HelloRequest::default() };
        let Ok(Ok(reply)) = tokio::time::timeout(DISCOVERY_HELLO_TIMEOUT, connection.client.hello(request)).await
        else {
            continue;
        };
        let reply = reply.into_inner();
        let Identity { cluster, node, name, .. } = reply.from.unwrap_or_default();
        if cluster != core.connections.me().cluster {
            continue;
        }
        core.connections.is_at(node, &name, place(&reply.mesh, address));
        reply.moved.iter().for_each(|member| core.connections.is_at(member.node, &member.name, &member.mesh));
    }
}

/// Returns the address to record for a node that was reached at `address` and reported `advertised` as its own. Older
/// releases report none, so `address` is used for them, unless it is a host name that may resolve to several nodes. The
/// result is then empty.
fn place<'a>(advertised: &'a str, address: &'a str) -> &'a str {
    if advertised.is_empty() && address.parse::<SocketAddr>().is_ok() { address } else { advertised }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_resolves_only_to_a_node_that_confirms_it() {
        assert_eq!(place("127.0.0.2:7060", "nodes.example:7060"), "127.0.0.2:7060");
        assert_eq!(place("", "127.0.0.3:7060"), "127.0.0.3:7060");
        assert_eq!(place("", "[::1]:7060"), "[::1]:7060");
        assert_eq!(place("", "nodes.example:7060"), "", "several nodes may have it");
    }
}
