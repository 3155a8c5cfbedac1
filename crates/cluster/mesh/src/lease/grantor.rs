//! The leader's side of leases: which node holds one until when, and when a node may be fenced.

use crate::timing::{MAX_LEASE, ShardTakeoverDelays};
use placement::{Cluster, Liveness, NodeId};
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// The response to a lease request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseResponse {
    /// The node holds the lease for the requested time from when it sent the request, provided that its
    /// view of the cluster has reached this version.
    Granted {
        /// The leader's [`Cluster::version`].
        version: u64,
    },
    /// The lease is refused.
    Refused(LeaseDenialReason),
}

/// Why a lease is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum LeaseDenialReason {
    /// This node is not the leader.
    NotLeading,
    /// The node is not a member.
    Unknown,
    /// The node was fenced, or is about to be; it must rejoin with a new incarnation (membership period).
    Fenced,
    /// The incarnation does not match: the node has restarted since, or the leader has not seen its start yet.
    Incarnation,
}

/// Grants leases while this node is the leader.
///
/// Use it only while Raft confirms the leadership: a leader that was deposed without knowing must not grant.
#[derive(Debug, Default)]
pub struct LeaseGrantor {
    leading_since: Option<Instant>,
    term: u64,
    /// The previous Raft leader, if its last lease was one that it granted itself. Such a lease expired before this
    /// node was elected, so there is no need to wait for it.
    former: Option<NodeId>,
    granted: BTreeMap<NodeId, NodeLeaseGrants>,
    waits: ShardTakeoverDelays,
    /// The nodes that this leader has started to declare failed (fence), each with its incarnation (membership period).
    /// They get no more leases, because the decision may already be in the Raft log even if it was not confirmed.
    being_fenced: BTreeMap<NodeId, u64>,
}

/// The leases granted to one node.
#[derive(Clone, Copy, Debug)]
struct NodeLeaseGrants {
    last_at: Instant,
    /// When all have expired, with their margins. An earlier lease can outlast a later one.
    free_at: Instant,
}

impl LeaseGrantor {
    /// Creates a grantor with these safety delays.
    #[must_use]
    pub fn new(waits: ShardTakeoverDelays) -> Self {
        Self { waits, ..Self::default() }
    }

    /// Starts granting leases in this Raft term, once all earlier committed entries are applied. Call it again after a
    /// possible stall, because another leader may have granted leases meanwhile.
    ///
    /// A fencing proposed in an earlier term is either committed or discarded by now. One from the same term may still
    /// be pending in the log.
    ///
    /// `former` is the previous leader, if no other node can have granted anything since and any lease that others
    /// granted it has expired. The lease that it granted itself ended before any node voted for this one
    /// ([`LEADER_LEASE`](crate::timing::LEADER_LEASE)). On a repeated call in the same term, `former` applies only if
    /// this node has not granted it a lease since.
    pub fn lead(&mut self, now: Instant, term: u64, former: Option<NodeId>) {
        let former = former.filter(|_| self.term != term || self.former == former);
        if self.term != term {
            self.being_fenced.clear();
        }
        (self.leading_since, self.term, self.former) = (Some(now), term, former);
    }

    /// Stops granting leases, because this node is no longer the leader or cannot be sure.
    pub fn resign(&mut self) {
        self.leading_since = None;
        self.granted.clear();
    }

    /// Handles a request for a lease that lasts for `lease`, but no longer than [`MAX_LEASE`].
    pub fn renew(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        node: NodeId,
        incarnation: u64,
        lease: Duration,
    ) -> LeaseResponse {
        let denial = match cluster.member(node) {
            _ if self.leading_since.is_none() => LeaseDenialReason::NotLeading,
            None => LeaseDenialReason::Unknown,
            Some(member) if member.incarnation != incarnation => LeaseDenialReason::Incarnation,
            Some(member) if member.liveness == Liveness::Fenced => LeaseDenialReason::Fenced,
            Some(_) if self.is_being_fenced(node, incarnation) => LeaseDenialReason::Fenced,
            Some(_) => {
                let free_at = now + self.waits.fence.mul_f64(lease.min(MAX_LEASE).div_duration_f64(MAX_LEASE));
                let free_at = self.granted.get(&node).map_or(free_at, |earlier| earlier.free_at.max(free_at));
                self.granted.insert(node, NodeLeaseGrants { last_at: now, free_at });
                self.former = self.former.filter(|former| *former != node);
                return LeaseResponse::Granted { version: cluster.version };
            }
        };
        LeaseResponse::Refused(denial)
    }

    /// The time from which the node certainly holds no lease; `None` if this node is not the leader. A new leader does
    /// not know its predecessor's grants, so it waits for the longest that they can last.
    #[must_use]
    pub fn free_at(&self, node: NodeId) -> Option<Instant> {
        let since = self.leading_since?;
        match self.granted.get(&node) {
            None if self.former == Some(node) => Some(since),
            granted => Some(granted.map_or(since, |granted| granted.free_at).max(since + self.waits.fence)),
        }
    }

    /// How long the node has not been granted a lease, as far as this leader knows. Zero if this node is not the
    /// leader.
    #[must_use]
    pub fn unleased(&self, node: NodeId, now: Instant) -> Duration {
        let last =
            self.leading_since.map(|since| self.granted.get(&node).map_or(since, |granted| since.max(granted.last_at)));
        last.map_or(Duration::ZERO, |last| now.since(last))
    }

    /// Whether the shards of a node that is fenced in this incarnation may move. If this leader has fenced it, its lease
    /// had expired by then, and no leader can have granted it another.
    #[must_use]
    pub fn may_reassign(&self, node: NodeId, incarnation: u64, now: Instant) -> bool {
        self.is_being_fenced(node, incarnation) || self.may_fence(node, now)
    }

    /// Whether the node certainly holds no lease.
    #[must_use]
    pub fn may_fence(&self, node: NodeId, now: Instant) -> bool {
        self.free_at(node).is_some_and(|free| now >= free)
    }

    /// Starts fencing a node. This incarnation (membership period) of the node never gets a lease again, even if the
    /// outcome of the fencing is unknown.
    pub fn begin_fence(&mut self, node: NodeId, incarnation: u64) {
        let being_fenced = self.being_fenced.entry(node).or_default();
        *being_fenced = incarnation.max(*being_fenced);
    }

    /// Whether fencing of the node in this incarnation (membership period) has started. The fencing must be completed
    /// even if the node responds again.
    #[must_use]
    pub fn is_being_fenced(&self, node: NodeId, incarnation: u64) -> bool {
        self.being_fenced.get(&node).is_some_and(|being_fenced| *being_fenced >= incarnation)
    }

    /// Drops nodes that are no longer members, once their grants have expired.
    pub fn keep(&mut self, now: Instant, cluster: &Cluster) {
        self.being_fenced.retain(|node, _| cluster.member(*node).is_some());
        self.granted.retain(|node, granted| cluster.member(*node).is_some() || now < granted.free_at);
    }
}
