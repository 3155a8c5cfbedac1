//! Decides when a call's secondary replica is handed to the shard owner: only once the primary replica can no longer
//! arrive, or has had enough time to.
//!
//! The secondary replica may be one checkpoint behind and does not reflect later events. A call taken over from its
//! primary replica stays on that node even if the shard moves again immediately, and may have ended there. So any nodes
//! that have owned the shard since the failure are queried, and only calls that none of them took over are handed on.

use crate::replication::wire::NodeIncarnation;
use placement::{NodeId, Shard};
use primitives::clock::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a call's secondary replica waits for the primary one to reach the shard's new owner. That normally takes
/// milliseconds.
const PRIMARY_REPLICA_WAIT: Duration = Duration::from_secs(2);

/// What to do now with the secondary replica of a failed node's call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum SecondaryReplicaVerdict {
    /// Keep the secondary replica for now, because the primary one may still reach the shard's owner.
    Wait,
    /// Hand the secondary replica to the shard's owner.
    Give,
    /// Query these nodes, which have owned the shard since the call's node failed. If one of them took the call over,
    /// this replica is redundant; otherwise it is the last one.
    Ask(Vec<NodeId>),
}

/// The owners of one shard that this node has observed since another node failed.
#[derive(Clone, Copy, Debug)]
struct ObservedShardOwners {
    owner: Option<NodeId>,
    epoch: u32,
    /// When the current owner was first seen.
    since: Instant,
    /// The last epoch in which the failed node owned the shard, if still known.
    lost: Option<u32>,
    /// Any owner after this epoch may have taken over the shard's calls.
    after: u32,
}

impl ObservedShardOwners {
    fn new(now: Instant, incarnation: NodeIncarnation, shard: &Shard) -> Self {
        let all = shard.past.iter().copied().chain(shard.owner.map(|owner| (shard.epoch, owner)));
        let lost = all.filter(|(_, owner)| *owner == incarnation.node).map(|(epoch, _)| epoch).max();
        Self { owner: shard.owner, epoch: shard.epoch, since: now, lost, after: lost.unwrap_or(shard.epoch) }
    }
}

/// The shard owners observed since each node failure, by failed incarnation and shard.
#[derive(Default)]
pub(super) struct ShardOwnersSinceFailure(BTreeMap<(NodeIncarnation, u16), ObservedShardOwners>);

impl ShardOwnersSinceFailure {
    /// Decides what to do with the secondary replica of a call of the failed node `incarnation`, whose primary replica
    /// is on node `first`.
    pub(super) fn verdict(
        &mut self,
        now: Instant,
        incarnation: NodeIncarnation,
        (number, shard): (u16, &Shard),
        first: NodeId,
        is_up: impl Fn(NodeId) -> bool,
    ) -> SecondaryReplicaVerdict {
        let seen =
            self.0.entry((incarnation, number)).or_insert_with(|| ObservedShardOwners::new(now, incarnation, shard));
        if (seen.owner, seen.epoch) != (shard.owner, shard.epoch) {
            (seen.owner, seen.epoch, seen.since) = (shard.owner, shard.epoch, now);
        }
        let between = || shard.past.iter().filter(|(epoch, _)| *epoch > seen.after).map(|(_, owner)| *owner);
        let is_direct = seen.lost.is_some() && shard.owner != Some(incarnation.node) && between().next().is_none();
        if is_direct && !is_up(first) {
            return SecondaryReplicaVerdict::Give;
        }
        if now.since(seen.since) < PRIMARY_REPLICA_WAIT {
            return SecondaryReplicaVerdict::Wait;
        }
        // Calls taken over by owners that have since failed are stored under those owners' incarnations.
        let mut asked: Vec<NodeId> = between().filter(|node| is_up(*node)).collect();
        asked.sort_unstable();
        asked.dedup();
        if asked.is_empty() { SecondaryReplicaVerdict::Give } else { SecondaryReplicaVerdict::Ask(asked) }
    }

    /// Keeps the observations only for the failed nodes for which `keep` is true.
    pub(super) fn retain(&mut self, keep: impl Fn(&NodeIncarnation) -> bool) {
        self.0.retain(|(incarnation, _), _| keep(incarnation));
    }
}

/// Decides what to do with a primary replica of a call that began in the shard's `epoch`, on the failed node
/// `incarnation`.
///
/// While its standby changes, a call has two primary replicas. A node that learns of the failure late must therefore
/// query the nodes that have owned the shard in between, as far as they `can_be_asked`.
pub(super) fn verdict_on_primary(
    incarnation: NodeIncarnation,
    epoch: u32,
    shard: &Shard,
    can_be_asked: impl Fn(NodeId) -> bool,
) -> SecondaryReplicaVerdict {
    let between = shard.past.iter().rev().take_while(|(since, owner)| *since > epoch && *owner != incarnation.node);
    let asked: BTreeSet<NodeId> = between.map(|(_, owner)| *owner).filter(|node| can_be_asked(*node)).collect();
    if asked.is_empty() {
        SecondaryReplicaVerdict::Give
    } else {
        SecondaryReplicaVerdict::Ask(asked.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    const INCARNATION: NodeIncarnation = NodeIncarnation { node: 1, incarnation: 1 };
    /// The node with the primary replica.
    const PRIMARY_NODE: NodeId = 9;

    fn at(ms: u64) -> Instant {
        Instant::from_micros(10_000_000 + ms * 1_000)
    }

    fn shard(owner: NodeId, past: &[(u32, NodeId)]) -> Shard {
        let epoch = past.last().map_or(1, |(epoch, _)| epoch + 1);
        Shard { owner: Some(owner), backup: None, epoch, past: past.to_vec() }
    }

    /// The verdict on a call of shard 7 while these nodes are up.
    fn verdict(copies: &mut ShardOwnersSinceFailure, ms: u64, shard: &Shard, up: &[NodeId]) -> SecondaryReplicaVerdict {
        copies.verdict(at(ms), INCARNATION, (7, shard), PRIMARY_NODE, |node| up.contains(&node))
    }

    #[test]
    fn a_primary_replica_waits_only_if_another_node_has_owned_the_shard_since() {
        let verdict = |epoch, shard: Shard| verdict_on_primary(INCARNATION, epoch, &shard, |node| node != 4);
        assert_eq!(verdict(1, shard(2, &[(1, 1)])), SecondaryReplicaVerdict::Give, "an ordinary takeover");
        assert_eq!(verdict(2, shard(1, &[(1, 2)])), SecondaryReplicaVerdict::Give, "a fast restart");
        assert_eq!(
            verdict(1, shard(1, &[(1, 1), (2, 3)])),
            SecondaryReplicaVerdict::Ask(vec![3]),
            "the shard has returned"
        );
        assert_eq!(verdict(1, shard(2, &[(1, 1), (2, 4)])), SecondaryReplicaVerdict::Give, "that owner has failed too");
    }

    #[test]
    fn secondary_replica_waits_for_the_primary() {
        let (mut copies, moved) = (ShardOwnersSinceFailure::default(), shard(2, &[(1, 1)]));
        let up = [2, PRIMARY_NODE];
        assert_eq!(
            verdict(&mut copies, 0, &shard(1, &[]), &up),
            SecondaryReplicaVerdict::Wait,
            "nobody else owns it yet"
        );
        assert_eq!(
            verdict(&mut copies, 1_900, &moved, &up),
            SecondaryReplicaVerdict::Wait,
            "the first copy is on its way"
        );
        assert_eq!(
            verdict(&mut copies, 3_800, &moved, &up),
            SecondaryReplicaVerdict::Wait,
            "counted from the change of the owner"
        );
        assert_eq!(verdict(&mut copies, 3_900, &moved, &up), SecondaryReplicaVerdict::Give, "it never came");
        copies.retain(|_| false);
        assert_eq!(
            verdict(&mut copies, 9_000, &moved, &up),
            SecondaryReplicaVerdict::Wait,
            "the timer has been restarted"
        );
    }

    #[test]
    fn without_the_first_replica_the_second_goes_at_once_unless_the_shard_had_an_interim_owner() {
        let (mut copies, moved) = (ShardOwnersSinceFailure::default(), shard(2, &[(1, 1)]));
        assert_eq!(
            verdict(&mut copies, 0, &shard(1, &[]), &[2, 3]),
            SecondaryReplicaVerdict::Wait,
            "it is its own still"
        );
        assert_eq!(verdict(&mut copies, 0, &moved, &[2, 3]), SecondaryReplicaVerdict::Give);
        let later = shard(3, &[(1, 1), (2, 2)]);
        assert_eq!(
            verdict(&mut copies, 1, &later, &[3]),
            SecondaryReplicaVerdict::Wait,
            "node 2 may have taken the call, and ended it"
        );
        assert_eq!(
            verdict(&mut copies, 2_001, &later, &[3]),
            SecondaryReplicaVerdict::Give,
            "whatever it had has died with it"
        );
    }

    #[test]
    fn a_live_interim_shard_owner_is_asked_for_the_call() {
        let mut copies = ShardOwnersSinceFailure::default();
        let later = shard(3, &[(1, 1), (2, 2)]);
        assert_eq!(verdict(&mut copies, 0, &shard(2, &[(1, 1)]), &[2, 3, PRIMARY_NODE]), SecondaryReplicaVerdict::Wait);
        assert_eq!(verdict(&mut copies, 100, &later, &[2, 3]), SecondaryReplicaVerdict::Wait);
        assert_eq!(
            verdict(&mut copies, 2_100, &later, &[2, 3]),
            SecondaryReplicaVerdict::Ask(vec![2]),
            "it took the first copy, or did not"
        );
        let back_and_forth = shard(3, &[(1, 1), (2, 2), (3, 4), (4, 2), (5, 5)]);
        assert_eq!(verdict(&mut copies, 2_200, &back_and_forth, &[2, 3, 4]), SecondaryReplicaVerdict::Wait);
        assert_eq!(verdict(&mut copies, 4_200, &back_and_forth, &[2, 3, 4]), SecondaryReplicaVerdict::Ask(vec![2, 4]));
    }

    #[test]
    fn shard_owner_before_the_dead_node_is_not_queried() {
        let mut copies = ShardOwnersSinceFailure::default();
        let moved = shard(3, &[(1, 2), (2, 1)]);
        assert_eq!(
            verdict(&mut copies, 0, &moved, &[2, 3]),
            SecondaryReplicaVerdict::Give,
            "node 2 may have had the call, and given it away"
        );
        let returned = shard(1, &[(1, 2), (2, 1), (3, 3)]);
        assert_eq!(verdict(&mut copies, 1, &returned, &[1, 2, 3]), SecondaryReplicaVerdict::Wait);
        assert_eq!(
            verdict(&mut copies, 2_001, &returned, &[1, 2, 3]),
            SecondaryReplicaVerdict::Ask(vec![3]),
            "to a new life of the dead node"
        );
    }
}
