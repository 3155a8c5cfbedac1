//! Plans the transfers of registrations that are needed for this node's shards to be complete here and on their
//! standbys. It performs none of them.

use placement::{Cluster, Liveness, NodeId, SHARD_COUNT};
use primitives::clock::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a shard's new owner waits for an unreachable node before it gives up fetching that node's registrations. It
/// must wait because a node that has just started cannot reach any other yet.
const AOR_FETCH_UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node keeps the registrations of a shard that has moved away, since the new owner may die before its
/// standby has a replica.
const MOVED_SHARD_AOR_RETENTION: Duration = Duration::from_secs(60);
/// The interval for dropping the registrations of shards that have moved away and for updating the registration
/// metrics.
const MOVED_AOR_CLEANUP_INTERVAL: Duration = Duration::from_millis(500);

/// The inputs from which the shards' roles were computed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PlacementCheck {
    cluster_version: u64,
    /// Just after startup, the node has no ID and so owns no shards.
    own_node: NodeId,
}

/// The pending transfers of registrations between this node and others.
#[derive(Debug)]
pub(super) struct RegistrationSyncPlan {
    last_check: Option<PlacementCheck>,
    shards: Vec<ShardRole>,
    /// The nodes whose registrations are still to be fetched, each with the shards to fetch.
    pending_fetches: BTreeMap<NodeId, PendingAorFetch>,
    /// The standbys that still need a full copy of some shards' registrations, each with those shards.
    pending_copies: BTreeMap<NodeId, BTreeSet<u16>>,
    last_maintenance: Instant,
}

/// This node's role for one shard at the last check.
#[derive(Clone, Copy, Debug, Default)]
struct ShardRole {
    /// The epoch (ownership period) in which this node owns the shard; 0 if it does not own it.
    epoch: u32,
    standby: Option<NodeId>,
    /// Since when this node has been neither the shard's owner nor its standby.
    without_role_since: Option<Instant>,
}

#[derive(Debug)]
struct PendingAorFetch {
    since: Instant,
    shards: BTreeSet<u16>,
}

/// The transfers of registrations that can start now, by node to fetch from or copy to.
#[derive(Default, Debug, PartialEq, Eq)]
pub(super) struct ReadyAorTransfers {
    pub(super) fetches: BTreeMap<NodeId, Vec<u16>>,
    pub(super) copies: BTreeMap<NodeId, Vec<u16>>,
}

impl Default for RegistrationSyncPlan {
    fn default() -> Self {
        Self {
            last_check: None,
            shards: vec![ShardRole::default(); usize::from(SHARD_COUNT)],
            pending_fetches: BTreeMap::new(),
            pending_copies: BTreeMap::new(),
            last_maintenance: Instant::default(),
        }
    }
}

impl RegistrationSyncPlan {
    /// Updates the pending transfers from the current shard placement, and returns whether anything may have changed. A
    /// new owner fetches from all nodes, because if the owner died before the next one had the registrations, only a
    /// former standby may have them.
    pub(super) fn follow_placement(&mut self, cluster: &Cluster, me: NodeId, now: Instant) -> bool {
        let check = PlacementCheck { cluster_version: cluster.version, own_node: me };
        if self.last_check.replace(check) == Some(check) {
            return false;
        }
        let others: Vec<NodeId> = cluster
            .members()
            .values()
            .filter(|member| member.id != me && !member.witness)
            .map(|member| member.id)
            .collect();
        let is_ours = |shard: &u16| cluster.shard(*shard).owner == Some(me);
        self.pending_fetches.values_mut().for_each(|waiting| waiting.shards.retain(is_ours));
        self.pending_copies.iter_mut().for_each(|(node, shards)| {
            shards.retain(|shard| is_ours(shard) && cluster.shard(*shard).backup == Some(*node));
        });
        for number in 0..SHARD_COUNT {
            let shard = cluster.shard(number);
            let before = self.shards[usize::from(number)];
            let epoch = if is_ours(&number) { shard.epoch } else { 0 };
            let has_come = epoch != 0 && epoch != before.epoch;
            if has_come {
                others.iter().for_each(|node| self.add_pending_shard_fetch(*node, number, now));
            }
            if let Some(backup) = shard.backup
                && epoch != 0
                && (has_come || shard.backup != before.standby)
            {
                self.pending_copies.entry(backup).or_default().insert(number);
            }
            let keeps = epoch != 0 || shard.backup == Some(me);
            let without_role_since = (!keeps).then(|| before.without_role_since.unwrap_or(now));
            self.shards[usize::from(number)] = ShardRole { epoch, standby: shard.backup, without_role_since };
        }
        true
    }

    /// Whether it is time to drop the registrations of moved shards and update the metrics again. If so, restarts the
    /// interval.
    pub(super) fn start_maintenance_if_due(&mut self, now: Instant) -> bool {
        let is_time = now.since(self.last_maintenance) >= MOVED_AOR_CLEANUP_INTERVAL;
        if is_time {
            self.last_maintenance = now;
        }
        is_time
    }

    fn add_pending_shard_fetch(&mut self, node: NodeId, shard: u16, now: Instant) {
        let waiting =
            self.pending_fetches.entry(node).or_insert_with(|| PendingAorFetch { since: now, shards: BTreeSet::new() });
        waiting.since = now;
        waiting.shards.insert(shard);
    }

    /// Stops waiting for nodes that are gone or have been unreachable too long. Returns whether there were any.
    pub(super) fn stop_waiting_for_gone_nodes(
        &mut self,
        cluster: &Cluster,
        is_up: impl Fn(NodeId) -> bool,
        now: Instant,
    ) -> bool {
        let before = self.pending_fetches.len();
        self.pending_fetches.retain(|node, waiting| {
            let incarnations = cluster.member(*node).is_some_and(|member| member.liveness != Liveness::Fenced);
            !waiting.shards.is_empty()
                && (is_up(*node) || incarnations && now.since(waiting.since) < AOR_FETCH_UNREACHABLE_TIMEOUT)
        });
        self.pending_copies.retain(|_, shards| !shards.is_empty());
        self.pending_fetches.len() < before
    }

    /// The transfers of registrations that can start now, because the other node is up.
    pub(super) fn ready_transfers(&self, is_up: impl Fn(NodeId) -> bool) -> ReadyAorTransfers {
        let now = |(node, shards): (&NodeId, &BTreeSet<u16>)| {
            (is_up(*node) && !shards.is_empty()).then(|| (*node, shards.iter().copied().collect()))
        };
        ReadyAorTransfers {
            fetches: self.pending_fetches.iter().filter_map(|(node, waiting)| now((node, &waiting.shards))).collect(),
            copies: self.pending_copies.iter().filter_map(now).collect(),
        }
    }

    /// Records that a node's registrations in these shards have been fetched. The shards in `news` changed and must be
    /// copied to their standbys.
    pub(super) fn mark_fetched(&mut self, node: NodeId, shards: &[u16], news: &BTreeSet<u16>, cluster: &Cluster) {
        if let Some(waiting) = self.pending_fetches.get_mut(&node) {
            waiting.shards.retain(|shard| !shards.contains(shard));
        }
        for shard in news {
            if let Some(backup) = cluster.shard(*shard).backup {
                self.pending_copies.entry(backup).or_default().insert(*shard);
            }
        }
    }

    /// Records that a copy of these shards' registrations to a standby is starting.
    pub(super) fn note_copy_started(&mut self, node: NodeId, shards: &[u16]) {
        if let Some(lacks) = self.pending_copies.get_mut(&node) {
            lacks.retain(|shard| !shards.contains(shard));
        }
    }

    /// Records that copying these shards' registrations to a standby failed.
    pub(super) fn note_copy_failed(&mut self, node: NodeId, shards: &[u16]) {
        self.pending_copies.entry(node).or_default().extend(shards);
    }

    /// This node's shards whose registrations have been fetched from all nodes, with their epochs.
    pub(super) fn fetched_shards(&self) -> impl Iterator<Item = (u16, u32)> + '_ {
        let awaited = |shard: &u16| self.pending_fetches.values().any(|waiting| waiting.shards.contains(shard));
        let ours = (0..SHARD_COUNT)
            .map(|shard| (shard, self.shards[usize::from(shard)].epoch))
            .filter(|(_, epoch)| *epoch != 0);
        ours.filter(move |(shard, _)| !awaited(shard))
    }

    /// Restarts a shard's retention time when rows for it arrive; the sender may already know that this node is its new
    /// standby.
    pub(super) fn note_rows_received(&mut self, shard: u16, now: Instant) {
        if let Some(left) = &mut self.shards[usize::from(shard)].without_role_since {
            *left = now;
        }
    }

    /// The shards whose registrations should be dropped because the shards moved away long ago. Each is returned
    /// periodically, since registrations may still arrive. A node without a lease drops nothing, because its phones may
    /// reach no other node; the retention time restarts when it reconnects.
    pub(super) fn shards_to_drop(&mut self, now: Instant, is_leased: bool) -> impl Iterator<Item = u16> {
        (0..SHARD_COUNT).zip(&mut self.shards).filter_map(move |(number, shard)| {
            if !is_leased {
                shard.without_role_since = shard.without_role_since.map(|_| now);
            }
            let since = shard.without_role_since.filter(|left| now.since(*left) >= MOVED_SHARD_AOR_RETENTION)?;
            // Check again later, because rows may arrive late.
            shard.without_role_since = Some(since + MOVED_SHARD_AOR_RETENTION);
            Some(number)
        })
    }
}

#[cfg(test)]
mod tests;
