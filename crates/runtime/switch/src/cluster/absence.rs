//! Decides whether this node may report that a call does not exist. A 481 ends the call at its recipient (RFC 5057
//! §5.1), so only the shard's owner sends one, and only after the shard's calls have had time to be handed over.

use arc_swap::ArcSwap;
use placement::{Cluster, SHARD_COUNT};
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;

/// The time allowed for a shard's calls to be handed over after the shard moves to this node. Until it has passed, an
/// unknown call of that shard may still arrive.
const SHARD_HANDOVER_GRACE: Duration = Duration::from_secs(10);

/// For each shard, when this node first saw its current epoch, which changes with the shard's owner.
pub(super) struct ShardEpochs(ArcSwap<Vec<ObservedShardEpoch>>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ObservedShardEpoch {
    epoch: u32,
    /// When this node first saw the shard's current epoch; `None` if no calls from before that time can exist.
    since: Option<Instant>,
}

impl ShardEpochs {
    /// Records each shard's epoch at node startup. A member that has `returned` after a restart may still be given its
    /// calls back.
    pub(super) fn new(cluster: &Cluster, returned: bool, now: Instant) -> Self {
        let since = returned.then_some(now);
        let seen = (0..SHARD_COUNT).map(|number| ObservedShardEpoch { epoch: cluster.shard(number).epoch, since });
        Self(ArcSwap::from_pointee(seen.collect()))
    }

    /// Records the shards whose epoch has changed in the cluster state.
    pub(super) fn note_changed_epochs(&self, cluster: &Cluster, now: Instant) {
        let before = self.0.load();
        let moved = |number: u16, was: ObservedShardEpoch| cluster.shard(number).epoch != was.epoch;
        if !(0..SHARD_COUNT).zip(before.iter()).any(|(number, was)| moved(number, *was)) {
            return;
        }
        let seen = (0..SHARD_COUNT).zip(before.iter()).map(|(number, was)| match moved(number, *was) {
            // A shard's first owner has no calls to take over.
            true if was.epoch == 0 => ObservedShardEpoch { epoch: cluster.shard(number).epoch, since: was.since },
            true => ObservedShardEpoch { epoch: cluster.shard(number).epoch, since: Some(now) },
            false => *was,
        });
        self.0.store(Arc::new(seen.collect()));
    }

    /// When a shard last changed its owner, or this node returned.
    pub(super) fn last_move(&self) -> Option<Instant> {
        self.0.load().iter().filter_map(|seen| seen.since).max()
    }

    /// Whether every call of one of this node's shards must have been handed over to it by now, so that an unknown call
    /// ID from `epoch` means that the call does not exist.
    pub(super) fn is_shard_handover_complete(&self, shard: u16, epoch: u32, now: Instant) -> bool {
        let Some(seen) = self.0.load().get(usize::from(shard)).copied() else { return true };
        epoch <= seen.epoch && seen.since.is_none_or(|since| now.since(since) > SHARD_HANDOVER_GRACE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement::{ClusterChange, ClusterChangeOutcome, ShardMove};

    fn after(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    fn change(cluster: &mut Cluster, change: ClusterChange) {
        assert!(matches!(cluster.apply(&change), ClusterChangeOutcome::Done { .. }), "{change:?}");
    }

    fn founded() -> Cluster {
        let mut cluster = Cluster::default();
        let founder = raft_store::member("fra-1", "fra", "127.0.1.1:7060");
        change(&mut cluster, ClusterChange::Found { id: "one".to_owned(), secret: [1; 32], founder });
        cluster
    }

    fn move_first(cluster: &mut Cluster, owner: Option<u64>) {
        let epoch = cluster.shard(0).epoch;
        change(cluster, ClusterChange::Place(vec![ShardMove { shard: 0, epoch, owner, backup: None }]));
    }

    #[test]
    fn a_new_cluster_knows_all_of_its_calls_and_a_node_that_returns_waits() {
        let epochs = ShardEpochs::new(&Cluster::default(), false, after(1));
        let cluster = founded();
        epochs.note_changed_epochs(&cluster, after(2));
        assert!(epochs.is_shard_handover_complete(0, 1, after(2)));
        let epochs = ShardEpochs::new(&cluster, true, after(1));
        assert!(!epochs.is_shard_handover_complete(0, 1, after(11)));
        assert!(epochs.is_shard_handover_complete(0, 1, after(12)));
    }

    #[test]
    fn a_shard_that_moved_is_complete_later_and_the_others_stay_so() {
        let mut cluster = founded();
        let epochs = ShardEpochs::new(&cluster, false, after(1));
        move_first(&mut cluster, None);
        epochs.note_changed_epochs(&cluster, after(20));
        epochs.note_changed_epochs(&cluster, after(25));
        assert!(!epochs.is_shard_handover_complete(0, 1, after(30)), "counted from the first look");
        assert!(epochs.is_shard_handover_complete(1, 1, after(20)));
        assert!(epochs.is_shard_handover_complete(0, 1, after(31)));
    }

    #[test]
    fn a_call_of_an_unknown_epoch_is_not_reported_absent() {
        let epochs = ShardEpochs::new(&founded(), false, after(1));
        assert!(!epochs.is_shard_handover_complete(0, 2, after(100)));
    }
}
