//! Tracks which node of which cluster owns an outbox.
//!
//! If most nodes of a cluster are permanently lost, the survivors form a new cluster and keep their outboxes. The nodes
//! whose replicas they hold get a grace period to join the new cluster with their own outboxes. Until then, those
//! replicas use an ID that includes the former cluster, because a third cluster may be formed within the grace period.

use super::OutboxState;
use crate::error::{Error, storage_error};
use crate::log::Log;
use crate::op::{KeyValueBatch, OUTDATED_REPLICAS_KEY, copied_key, copy_key};
use crate::wire::ReplicaVersion;
use placement::NodeId;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const OUTBOX_OWNER_KEY: &[u8] = b"i";
/// This bit marks the ID of a node of a previous cluster.
const FORMER_CLUSTER_NODE_BIT: NodeId = 1 << 63;
/// In the ID for a node of a previous cluster, the number of low bits that hold its ID in that cluster. The bits above
/// come from the cluster's name, which earlier releases omitted.
const FORMER_CLUSTER_NODE_ID_BITS: u32 = 32;
/// After this node has moved to a new cluster, how long it keeps the CDR replicas of the previous cluster's nodes
/// without exporting them. Those nodes may still join and export their own rows.
const FORMER_CLUSTER_REPLICA_GRACE: Duration = Duration::from_hours(1);
/// The number of previous clusters for which this node's ID is remembered.
const MAX_FORMER_CLUSTERS: usize = 16;

/// The identity of the outbox's owner.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct OutboxOwner {
    cluster: String,
    node: NodeId,
    /// The incarnation (membership period) of the node that last wrote to the outbox.
    incarnation: u64,
    /// The node's identities in previous clusters, oldest first.
    formers: Vec<FormerClusterIdentity>,
}

/// This node's ID in a previous cluster, and the wall time in milliseconds when it left.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct FormerClusterIdentity {
    node: NodeId,
    until: u64,
}

/// Whether an ID denotes a node of a previous cluster.
pub(crate) const fn is_former(node: NodeId) -> bool {
    node & FORMER_CLUSTER_NODE_BIT != 0
}

/// Builds the ID for a node of a previous cluster.
fn former_cluster_node_id(cluster: &str, node: NodeId) -> NodeId {
    let name = u64::from(crc32fast::hash(cluster.as_bytes()) >> 1);
    FORMER_CLUSTER_NODE_BIT | name << FORMER_CLUSTER_NODE_ID_BITS | node & ((1 << FORMER_CLUSTER_NODE_ID_BITS) - 1)
}

/// The permanent ID of a node's outbox, which survives a change of cluster.
#[must_use]
pub fn number_of(cluster: &str, node: NodeId) -> u64 {
    former_cluster_node_id(cluster, node)
}

/// The ID that a node had within its previous cluster.
pub(crate) const fn id_in_former_cluster(node: NodeId) -> NodeId {
    node & ((1 << FORMER_CLUSTER_NODE_ID_BITS) - 1)
}

/// The cluster part of an ID; 0 in IDs from earlier releases.
const fn cluster_of(node: NodeId) -> u64 {
    (node & !FORMER_CLUSTER_NODE_BIT) >> FORMER_CLUSTER_NODE_ID_BITS
}

/// The node and cluster that own the outbox: as stored by an earlier process, and as they are now.
#[derive(Default)]
pub(crate) struct OutboxOwnership {
    stored_owner: OutboxOwner,
    now: Option<OutboxOwner>,
}

impl OutboxOwnership {
    /// Loads the owner stored by an earlier process.
    pub(crate) fn load_from_log(log: &Log) -> Result<Self, Error> {
        let stored_owner = log
            .get(OUTBOX_OWNER_KEY)
            .map_or(Ok(OutboxOwner::default()), postcard::from_bytes)
            .map_err(storage_error)?;
        Ok(Self { stored_owner, now: None })
    }

    /// Whether this process has joined its cluster, so that the outbox's current owner is known.
    pub(crate) const fn is_owner_known(&self) -> bool {
        self.now.is_some()
    }

    /// This node's last incarnation (membership period) in `cluster` that wrote to the outbox; 0 if unknown.
    pub(crate) fn last_incarnation(&self, cluster: &str) -> u64 {
        if self.stored_owner.cluster == cluster { self.stored_owner.incarnation } else { 0 }
    }

    /// The IDs that this outbox may have had before.
    pub(crate) fn former_ids(&self) -> impl Iterator<Item = u64> {
        let homes = self.now.iter().chain(std::iter::once(&self.stored_owner));
        homes.flat_map(|home| {
            let noted = home.formers.iter().map(|former| former.node);
            noted.chain(std::iter::once(number_of(&home.cluster, home.node)))
        })
    }

    /// Whether the wait for `node`, a node of a previous cluster, to join and export its own CDRs has ended.
    pub(crate) fn has_rejoin_grace_expired(&self, node: NodeId) -> bool {
        let formers = self.now.iter().flat_map(|home| &home.formers);
        let since = formers.rev().find(|former| cluster_of(former.node) == cluster_of(node));
        let passed = supervise::now().wall.0.saturating_sub(since.map_or(0, |former| former.until));
        passed >= u64::try_from(FORMER_CLUSTER_REPLICA_GRACE.as_millis()).unwrap_or(u64::MAX)
    }

    /// Whether `node` is a former identity of this node.
    fn is_former_identity(&self, node: NodeId) -> bool {
        let mut formers = self.now.iter().flat_map(|home| &home.formers).rev();
        if cluster_of(node) != 0 {
            return formers.any(|former| former.node == node);
        }
        let number = |node: NodeId| node & ((1 << FORMER_CLUSTER_NODE_ID_BITS) - 1);
        is_former(node) && formers.next().is_some_and(|former| number(former.node) == number(node))
    }
}

impl OutboxState {
    /// Records the outbox's owner: once per process, and again if the node continues as a new cluster.
    pub(crate) fn record_owner(&mut self, cluster: &str, node: NodeId, incarnation: u64) -> Result<(), Error> {
        let found = &self.ownership.stored_owner;
        let (mut formers, is_rescued) = match &self.ownership.now {
            Some(home) if home.cluster == cluster => return Ok(()),
            // The replicas belong to nodes that are still members.
            Some(home) => (home.formers.clone(), true),
            None => (found.formers.clone(), false),
        };
        let mut batch = KeyValueBatch::default();
        let mut moved = Vec::new();
        if !is_rescued && !found.cluster.is_empty() && found.cluster != cluster {
            // The new cluster uses the same IDs for other nodes.
            batch.delete(OUTDATED_REPLICAS_KEY);
            // Replicas from even earlier clusters already have their final IDs.
            let copies = self.replicas.replicated_nodes().into_iter().filter(|node| !is_former(*node));
            moved.extend(copies.map(|node| (node, former_cluster_node_id(&found.cluster, node))));
            formers.push(FormerClusterIdentity {
                node: former_cluster_node_id(&found.cluster, found.node),
                until: supervise::now().wall.0,
            });
            formers.drain(..formers.len().saturating_sub(MAX_FORMER_CLUSTERS));
            tracing::warn!(
                copies = moved.len(),
                "cdr: the CDR log was written in a previous cluster; in an hour, this node exports its replicas of CDRs from that cluster's nodes that have not joined the current one"
            );
        }
        for (node, number) in &moved {
            if let Some(mark) = self.log.get(&copy_key(*node)) {
                batch.put(copy_key(*number), mark);
            }
            self.iter_replica_rows(*node, b"").for_each(|(key, value)| batch.put(copied_key(*number, key), value));
            batch.delete_range(copy_key(*node), copy_key(node + 1));
        }
        let home = OutboxOwner { cluster: cluster.to_owned(), node, incarnation, formers };
        batch.put(OUTBOX_OWNER_KEY, postcard::to_allocvec(&home).map_err(storage_error)?);
        self.write_batch(batch)?;
        moved.iter().for_each(|(node, number)| self.replicas.rename_replica(*node, *number));
        self.ownership.now = Some(home);
        Ok(())
    }

    /// The position (last replication batch) of the replica that this node holds of `node`'s CDRs. If this node itself
    /// had the ID `node` in a previous cluster, it has the original rows, and the position ranks above that of any
    /// replica.
    pub(crate) fn replica_version_of(&self, node: NodeId) -> Option<ReplicaVersion> {
        if self.ownership.is_former_identity(node) {
            return Some(ReplicaVersion { incarnation: u64::MAX, term: u64::MAX, number: 0, is_whole: true });
        }
        self.replicas.replica_info(node).map(|copy| copy.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first release stored at most one former identity.
    #[test]
    fn owner_record_of_the_first_release_is_read() {
        let written =
            |former: Option<(u64, u64)>| postcard::to_allocvec(&("c", 3_u64, 7_u64, former)).expect("written");
        let read = |bytes: &[u8]| postcard::from_bytes::<OutboxOwner>(bytes).expect("reads");
        assert_eq!(
            read(&written(None)),
            OutboxOwner { cluster: "c".into(), node: 3, incarnation: 7, formers: Vec::new() }
        );
        assert_eq!(read(&written(Some((2, 9)))).formers, [FormerClusterIdentity { node: 2, until: 9 }]);
        let homes = OutboxOwnership { now: Some(read(&written(Some((2, 9))))), ..OutboxOwnership::default() };
        assert!(
            homes.is_former_identity(FORMER_CLUSTER_NODE_BIT | 2)
                && !homes.is_former_identity(FORMER_CLUSTER_NODE_BIT | 3)
                && !homes.is_former_identity(2)
                && homes.has_rejoin_grace_expired(FORMER_CLUSTER_NODE_BIT | 5)
        );
    }

    #[test]
    fn nodes_of_two_previous_clusters_are_distinguished() {
        let one = former_cluster_node_id("one", 2);
        let other = former_cluster_node_id("other", 2);
        assert!(one != other && is_former(one) && cluster_of(one) != 0);
        let now = supervise::now().wall.0;
        let formers = vec![
            FormerClusterIdentity { node: one, until: 0 },
            FormerClusterIdentity { node: former_cluster_node_id("other", 3), until: now },
        ];
        let homes = OutboxOwnership {
            now: Some(OutboxOwner { formers, ..OutboxOwner::default() }),
            ..OutboxOwnership::default()
        };
        assert!(
            homes.is_former_identity(one)
                && !homes.is_former_identity(other)
                && homes.has_rejoin_grace_expired(one)
                && !homes.has_rejoin_grace_expired(other)
        );
    }
}
