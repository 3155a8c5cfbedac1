//! Raft status and data directory identity.

use placement::NodeId;
use serde::{Deserialize, Serialize};

/// A node's Raft status, for mesh decisions and metrics.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LeadershipStatus {
    /// The leader and its address, as far as this node knows.
    pub leader: Option<(NodeId, String)>,
    /// Raft's term.
    pub term: u64,
    /// Whether this node was leader at its last contact with the others. [`Handle::leads`](crate::Handle::leads) is
    /// authoritative.
    pub me: bool,
    /// The index of the last entry in this node's Raft log.
    pub log: u64,
    /// The index of the last Raft log entry known to be committed.
    pub committed: u64,
    /// The index of the last Raft log entry applied to this node's tables.
    pub applied: u64,
    /// For each other node, the index of the last Raft log entry known to be replicated to it. Only the leader has
    /// these.
    pub matched: Vec<(NodeId, Option<u64>)>,
}

/// The owner of a data directory, written once when the node creates or joins a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DataDirIdentity {
    /// The cluster's ID ([`placement::Cluster::id`]).
    pub cluster: String,
    /// The node's number.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
}
