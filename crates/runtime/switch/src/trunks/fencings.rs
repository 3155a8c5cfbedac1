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

#[derive(Default)]
struct ObservedMembers {
    /// A summary of the cluster state at the last check, to detect changes.
    stamp: (u64, u64, u64, Vec<NodeId>, usize, bool),
    /// Each member's current incarnation (membership period). A member whose incarnation has ended is omitted.
    incarnations: BTreeMap<NodeId, u64>,
    ended: Vec<(NodeId, u64, Instant)>,
}

impl FencingTracker {
    /// Checks the membership. Returns `false` if nothing relevant to trunks has changed since the last check.
    pub(super) fn follow_membership(&self, cluster: &Cluster) -> bool {
        let replicated = cluster.replicated_state();
        let now = supervise::now().mono;
        let up = replicated.members().keys().copied().filter(|node| cluster.is_up(*node)).collect();
        // Without a quorum, nothing but this changes when another node fails.
        let dead = replicated.members().keys().filter(|node| !cluster.is_up(**node) && cluster.is_dead(**node)).count();
        let stamp = (
            replicated.version,
            cluster.incarnation(),
            cluster.served_shards_hash(now),
            up,
            dead,
            cluster.is_isolated(),
        );
        let mut seen = self.0.lock();
        let changed = seen.stamp != stamp;
        seen.stamp = stamp;
        let mut incarnations = BTreeMap::new();
        for member in replicated.members().values() {
            let before = seen.incarnations.get(&member.id).copied();
            if member.liveness == Liveness::Fenced {
                // Also report a node that was already fenced when this process started, since the time of its failure
                // is unknown.
                let is_news = before.is_some() || seen.incarnations.is_empty();
                seen.ended.extend(is_news.then_some((member.id, member.incarnation, now)));
                continue;
            }
            if let Some(before) = before.filter(|before| *before < member.incarnation) {
                seen.ended.push((member.id, before, now));
            }
            incarnations.insert(member.id, member.incarnation);
        }
        let gone: Vec<_> = seen.incarnations.iter().filter(|(id, _)| replicated.member(**id).is_none()).collect();
        let gone: Vec<_> = gone.into_iter().map(|(id, incarnation)| (*id, *incarnation, now)).collect();
        seen.ended.extend(gone);
        seen.ended.retain(|(_, _, at)| now.since(*at) < FENCING_RETENTION);
        seen.incarnations = incarnations;
        changed
    }

    /// The nodes that recently failed or restarted, each with the incarnation that ended and the time when that was
    /// observed.
    pub(super) fn recent_fencings(&self, now: Instant) -> Vec<(NodeId, u64, Instant)> {
        let seen = self.0.lock();
        seen.ended.iter().copied().filter(|(_, _, at)| now.since(*at) < FENCING_RETENTION).collect()
    }
}
