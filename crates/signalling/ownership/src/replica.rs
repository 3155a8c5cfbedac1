//! Decides when a standby offers the replica of a failed node's call.
//!
//! The secondary replica may be one checkpoint behind, so it is offered only once the primary one can no longer arrive,
//! or has had enough time to. A call that was taken over stays on its node even if the shard moves again at once, and
//! may have ended there. So any nodes that have owned the shard since the failure are asked first.

use placement::{NodeId, Shard};
use primitives::clock::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a call's secondary replica waits for the primary one to reach the shard's new owner. That normally takes
/// milliseconds.
const PRIMARY_REPLICA_WAIT: Duration = Duration::from_secs(2);

/// What the history of its shard says about a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReplicaVerdict {
    /// The primary replica may still reach the shard's owner.
    Wait,
    /// This is the last replica.
    Give,
    /// These nodes have owned the shard since the call's node failed. If one of them took the call over, this replica
    /// is redundant; otherwise it is the last one.
    Ask(Vec<NodeId>),
}

impl ReplicaVerdict {
    fn ask_or_give(nodes: BTreeSet<NodeId>) -> Self {
        if nodes.is_empty() { Self::Give } else { Self::Ask(nodes.into_iter().collect()) }
    }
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
    fn new(now: Instant, failed: NodeId, shard: &Shard) -> Self {
        let all = shard.past.iter().copied().chain(shard.owner.map(|owner| (shard.epoch, owner)));
        let lost = all.filter(|(_, owner)| *owner == failed).map(|(epoch, _)| epoch).max();
        Self { owner: shard.owner, epoch: shard.epoch, since: now, lost, after: lost.unwrap_or(shard.epoch) }
    }
}

/// The shard owners observed since one node's failure, by shard.
#[derive(Default, Debug)]
pub struct ShardOwnersSinceFailure(BTreeMap<u16, ObservedShardOwners>);

impl ShardOwnersSinceFailure {
    /// The verdict on a secondary replica of a call of the node `failed`, whose primary replica is on node `primary`.
    pub fn verdict_on_secondary(
        &mut self,
        now: Instant,
        failed: FailedNode,
        (number, shard): (u16, &Shard),
        primary: NodeId,
        is_up: impl Fn(NodeId) -> bool,
    ) -> ReplicaVerdict {
        let seen = self.0.entry(number).or_insert_with(|| ObservedShardOwners::new(now, failed.id, shard));
        if seen.owner != shard.owner || seen.epoch != shard.epoch {
            seen.owner = shard.owner;
            seen.epoch = shard.epoch;
            seen.since = now;
        }
        let between = || shard.past.iter().filter(|(epoch, _)| *epoch > seen.after).map(|(_, owner)| *owner);
        let is_direct =
            seen.lost.is_some() && shard.owner != Some(failed.id) && between().next().is_none() && !failed.has_rejoined;
        if is_direct && !is_up(primary) {
            return ReplicaVerdict::Give;
        }
        if now.since(seen.since) < PRIMARY_REPLICA_WAIT {
            return ReplicaVerdict::Wait;
        }
        // Calls taken over by owners that have since failed are stored under those owners' incarnations.
        let owners = between().chain(failed.interim_owners(seen.after, shard));
        ReplicaVerdict::ask_or_give(owners.filter(|node| is_up(*node)).collect())
    }
}

/// A node whose calls are offered.
#[derive(Clone, Copy, Debug)]
pub struct FailedNode {
    /// The node.
    pub id: NodeId,
    /// It has been a member again since, and may then have got its calls back.
    pub has_rejoined: bool,
}

impl FailedNode {
    /// The nodes besides the shard's owner that may have taken over a call of this one, which began in the `epoch`.
    #[must_use]
    pub fn interim_owners(self, epoch: u32, shard: &Shard) -> BTreeSet<NodeId> {
        let mut owners = BTreeSet::new();
        let has_lost_shard_again = self.has_rejoined && shard.owner != Some(self.id);
        for (since, owner) in shard.past.iter().rev() {
            if *since <= epoch || (*owner == self.id && !has_lost_shard_again) {
                break;
            }
            owners.insert(*owner);
        }
        if has_lost_shard_again {
            owners.insert(self.id);
        }
        owners
    }

    /// The verdict on a primary replica.
    ///
    /// While its standby changes, a call has two primary replicas, and the reply to an offer may be lost. So the
    /// [interim owners](Self::interim_owners) are asked first, as far as they `can_be_asked`.
    pub fn verdict_on_primary(
        self,
        epoch: u32,
        shard: &Shard,
        can_be_asked: impl Fn(NodeId) -> bool,
    ) -> ReplicaVerdict {
        ReplicaVerdict::ask_or_give(
            self.interim_owners(epoch, shard).into_iter().filter(|node| can_be_asked(*node)).collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    const FAILED_NODE: FailedNode = FailedNode { id: 1, has_rejoined: false };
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
    fn verdict(copies: &mut ShardOwnersSinceFailure, ms: u64, shard: &Shard, up: &[NodeId]) -> ReplicaVerdict {
        copies.verdict_on_secondary(at(ms), FAILED_NODE, (7, shard), PRIMARY_NODE, |node| up.contains(&node))
    }

    #[test]
    fn a_primary_replica_waits_only_if_another_node_has_owned_the_shard_since() {
        let verdict = |epoch, shard: Shard| FAILED_NODE.verdict_on_primary(epoch, &shard, |node| node != 4);
        assert_eq!(verdict(1, shard(2, &[(1, 1)])), ReplicaVerdict::Give, "an ordinary takeover");
        assert_eq!(verdict(2, shard(1, &[(1, 2)])), ReplicaVerdict::Give, "a fast restart");
        assert_eq!(verdict(1, shard(1, &[(1, 1), (2, 3)])), ReplicaVerdict::Ask(vec![3]), "the shard has returned");
        assert_eq!(verdict(1, shard(2, &[(1, 1), (2, 4)])), ReplicaVerdict::Give, "that owner has failed too");
    }

    #[test]
    fn node_that_has_rejoined_may_have_got_its_call_back() {
        let rejoined = FailedNode { has_rejoined: true, ..FAILED_NODE };
        assert_eq!(rejoined.interim_owners(1, &shard(1, &[])), [].into(), "it gets the offer itself");
        assert_eq!(rejoined.interim_owners(1, &shard(2, &[(1, 1)])), [1].into());
        assert_eq!(rejoined.interim_owners(1, &shard(2, &[(1, 1), (2, 3), (3, 1)])), [1, 3].into());
    }

    #[test]
    fn secondary_replica_waits_for_the_primary() {
        let (mut copies, moved) = (ShardOwnersSinceFailure::default(), shard(2, &[(1, 1)]));
        let up = [2, PRIMARY_NODE];
        assert_eq!(verdict(&mut copies, 0, &shard(1, &[]), &up), ReplicaVerdict::Wait, "nobody else owns it yet");
        assert_eq!(verdict(&mut copies, 1_900, &moved, &up), ReplicaVerdict::Wait, "the first copy is on its way");
        assert_eq!(
            verdict(&mut copies, 3_800, &moved, &up),
            ReplicaVerdict::Wait,
            "counted from the change of the owner"
        );
        assert_eq!(verdict(&mut copies, 3_900, &moved, &up), ReplicaVerdict::Give, "it never came");
        copies = ShardOwnersSinceFailure::default();
        assert_eq!(verdict(&mut copies, 9_000, &moved, &up), ReplicaVerdict::Wait, "the timer has been restarted");
    }

    #[test]
    fn without_the_first_replica_the_second_goes_at_once_unless_the_shard_had_an_interim_owner() {
        let (mut copies, moved) = (ShardOwnersSinceFailure::default(), shard(2, &[(1, 1)]));
        assert_eq!(verdict(&mut copies, 0, &shard(1, &[]), &[2, 3]), ReplicaVerdict::Wait, "it is its own still");
        assert_eq!(verdict(&mut copies, 0, &moved, &[2, 3]), ReplicaVerdict::Give);
        let later = shard(3, &[(1, 1), (2, 2)]);
        assert_eq!(
            verdict(&mut copies, 1, &later, &[3]),
            ReplicaVerdict::Wait,
            "node 2 may have taken the call, and ended it"
        );
        assert_eq!(verdict(&mut copies, 2_001, &later, &[3]), ReplicaVerdict::Give, "whatever it had has died with it");
    }

    #[test]
    fn a_live_interim_shard_owner_is_asked_for_the_call() {
        let mut copies = ShardOwnersSinceFailure::default();
        let later = shard(3, &[(1, 1), (2, 2)]);
        assert_eq!(verdict(&mut copies, 0, &shard(2, &[(1, 1)]), &[2, 3, PRIMARY_NODE]), ReplicaVerdict::Wait);
        assert_eq!(verdict(&mut copies, 100, &later, &[2, 3]), ReplicaVerdict::Wait);
        assert_eq!(
            verdict(&mut copies, 2_100, &later, &[2, 3]),
            ReplicaVerdict::Ask(vec![2]),
            "it took the first copy, or did not"
        );
        let back_and_forth = shard(3, &[(1, 1), (2, 2), (3, 4), (4, 2), (5, 5)]);
        assert_eq!(verdict(&mut copies, 2_200, &back_and_forth, &[2, 3, 4]), ReplicaVerdict::Wait);
        assert_eq!(verdict(&mut copies, 4_200, &back_and_forth, &[2, 3, 4]), ReplicaVerdict::Ask(vec![2, 4]));
    }

    #[test]
    fn shard_owner_before_the_dead_node_is_not_queried() {
        let mut copies = ShardOwnersSinceFailure::default();
        let moved = shard(3, &[(1, 2), (2, 1)]);
        assert_eq!(
            verdict(&mut copies, 0, &moved, &[2, 3]),
            ReplicaVerdict::Give,
            "node 2 may have had the call, and given it away"
        );
        let returned = shard(1, &[(1, 2), (2, 1), (3, 3)]);
        assert_eq!(verdict(&mut copies, 1, &returned, &[1, 2, 3]), ReplicaVerdict::Wait);
        assert_eq!(
            verdict(&mut copies, 2_001, &returned, &[1, 2, 3]),
            ReplicaVerdict::Ask(vec![3]),
            "to a new life of the dead node"
        );
    }
}
