//! Tracks the nodes that were fenced, have restarted or were removed (ended incarnations), so that a trunk's quota
//! coordinator can reclaim their quota.

use crate::cluster::Cluster;
use parking_lot::Mutex;
use placement::{Liveness, NodeId};
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a node's failure or restart is remembered, so that a trunk's new quota coordinator can be notified of it.
/// The quota of nodes that failed earlier has already been reclaimed.
const FENCING_RETENTION: Duration = ::trunk::quota::FAILED_NODE_QUOTA_HOLD_TIME;

/// The cluster membership as last observed, for detecting nodes that have failed or restarted.
#[derive(Default)]
pub(super) struct FencingTracker(Mutex<ObservedMembers>);

/// Everything in the cluster state that concerns trunks.
#[derive(Default, PartialEq, Eq)]
struct MembershipSummary {
    cluster_version: u64,
    own_incarnation: u64,
    served_shards_hash: u64,
    nodes_up: Vec<NodeId>,
    /// Without a quorum, nothing but this changes when another node fails.
    dead_node_count: usize,
    is_isolated: bool,
}

/// An incarnation of a node that has ended.
#[derive(Clone, Copy)]
pub(super) struct Fencing {
    pub(super) node: NodeId,
    pub(super) incarnation: u64,
    pub(super) observed_at: Instant,
}

#[derive(Default)]
struct ObservedMembers {
    /// A summary of the cluster state at the last check, to detect changes.
    summary: MembershipSummary,
    /// Each member's current incarnation (membership period). A member whose incarnation has ended is omitted.
    incarnations: BTreeMap<NodeId, u64>,
    ended: Vec<Fencing>,
}

impl FencingTracker {
    /// Checks the membership. Returns `false` if nothing relevant to trunks has changed since the last check.
    pub(super) fn check_for_membership_change(&self, cluster: &Cluster) -> bool {
        let replicated = cluster.replicated_state();
        let now = supervise::now().mono;
        let nodes = || replicated.members().keys().copied();
        let summary = MembershipSummary {
            cluster_version: replicated.version,
            own_incarnation: cluster.incarnation(),
            served_shards_hash: cluster.served_shards_hash(now),
            nodes_up: nodes().filter(|node| cluster.is_up(*node)).collect(),
            dead_node_count: nodes().filter(|node| !cluster.is_up(*node) && cluster.is_dead(*node)).count(),
            is_isolated: cluster.is_isolated(),
        };
        let mut seen = self.0.lock();
        let changed = seen.summary != summary;
        seen.summary = summary;
        let mut incarnations = BTreeMap::new();
        for member in replicated.members().values() {
            let before = seen.incarnations.get(&member.id).copied();
            if member.liveness == Liveness::Fenced {
                // Also report a node that was already fenced when this process started, since the time of its failure
                // is unknown.
                if before.is_some() || seen.incarnations.is_empty() {
                    seen.ended.push(Fencing { node: member.id, incarnation: member.incarnation, observed_at: now });
                }
                continue;
            }
            if let Some(before) = before.filter(|before| *before < member.incarnation) {
                seen.ended.push(Fencing { node: member.id, incarnation: before, observed_at: now });
            }
            incarnations.insert(member.id, member.incarnation);
        }
        let gone: Vec<_> = seen.incarnations.iter().filter(|(id, _)| replicated.member(**id).is_none()).collect();
        let gone: Vec<_> = gone
            .into_iter()
            .map(|(id, incarnation)| Fencing { node: *id, incarnation: *incarnation, observed_at: now })
            .collect();
        seen.ended.extend(gone);
        seen.ended.retain(|fencing| now.since(fencing.observed_at) < FENCING_RETENTION);
        seen.incarnations = incarnations;
        changed
    }

    /// The nodes that recently failed or restarted.
    pub(super) fn recent_fencings(&self, now: Instant) -> Vec<Fencing> {
        let seen = self.0.lock();
        seen.ended.iter().copied().filter(|fencing| now.since(fencing.observed_at) < FENCING_RETENTION).collect()
    }
}
