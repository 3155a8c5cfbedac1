//! Chooses the shard for each new call ID. It uses the shards of one standby for a while, then those of another.
//! Checkpoints of calls that start together then travel in one batch, which is cheaper for both nodes than many small
//! batches.

use placement::NodeId;
use primitives::clock::Instant;
use rand::Rng;
use std::time::Duration;

/// How long new calls get IDs in the shards that share one standby node, before those of the next standby are used.
/// This is long compared with the time to answer, so that the checkpoints at a call's setup and answer can both be
/// batched with others.
const NEW_CALL_STANDBY_ROTATION_INTERVAL: Duration = Duration::from_millis(500);

/// A shard number, and the epoch (ownership period) in which this node owns that shard.
pub(super) type ShardEpoch = (u16, u32);

/// The shards in which this node generates call IDs, grouped by their standby node.
#[derive(Default)]
pub(super) struct ShardPicker {
    /// Sorted so that shards with the same standby are adjacent.
    shards: Vec<ShardEpoch>,
    /// For each standby, the index in `shards` at which its group of shards ends.
    group_ends: Vec<usize>,
}

impl ShardPicker {
    /// Groups the given shards by their standby.
    pub(super) fn new(mut shards: Vec<(Option<NodeId>, ShardEpoch)>) -> Self {
        shards.sort_unstable();
        let by_backup = shards.chunk_by(|(backup, _), (next, _)| backup == next);
        let ends = by_backup.scan(0, |end, group| {
            *end += group.len();
            Some(*end)
        });
        Self { group_ends: ends.collect(), shards: shards.iter().map(|(_, shard)| *shard).collect() }
    }

    /// All shards in which this node may generate call IDs, each with its epoch.
    pub(super) fn shards(&self) -> &[ShardEpoch] {
        &self.shards
    }

    /// Picks the shard for a new call from those of the standby currently in use. Each standby is used for a share of
    /// the time proportional to its shards. `None` if there are no shards.
    pub(super) fn pick_shard(&self, random: &mut impl Rng, now: Instant) -> Option<ShardEpoch> {
        /// 2^64 divided by the golden ratio, whose multiples are spread as evenly as possible.
        const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;
        let turn = now.as_micros() / u64::try_from(NEW_CALL_STANDBY_ROTATION_INTERVAL.as_micros()).unwrap_or(u64::MAX);
        let part = u128::from(turn.wrapping_mul(GOLDEN_GAMMA));
        let place = usize::try_from((part * self.shards.len() as u128) >> u64::BITS).ok()?;
        let group = self.group_ends.partition_point(|end| *end <= place);
        let begin = group.checked_sub(1).map_or(0, |before| self.group_ends[before]);
        let end = *self.group_ends.get(group)?;
        self.shards.get(random.random_range(begin..end)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;
    use rand::rngs::StdRng;
    use std::collections::{BTreeMap, BTreeSet};

    fn at(turn: u64) -> Instant {
        Instant::from_micros(turn * 500_000 + 1)
    }

    #[test]
    fn simultaneous_calls_share_a_standby_and_all_standbys_get_their_share() {
        // 300 shards with standby node 2, 100 with node 3 and 20 without a standby, unordered.
        let backup = |shard: u16| match shard % 21 {
            0 => None,
            of if of % 4 == 1 => Some(3),
            _ => Some(2),
        };
        let minting = ShardPicker::new((0..420).map(|shard| (backup(shard), (shard, 7))).collect());
        let mut random = StdRng::seed_from_u64(1);
        let mut turns = BTreeMap::<_, usize>::new();
        let mut seen = BTreeSet::new();
        for turn in 0..4_200 {
            let picked: Vec<ShardEpoch> = (0..9).filter_map(|_| minting.pick_shard(&mut random, at(turn))).collect();
            assert!(picked.len() == 9 && picked.iter().all(|(_, epoch)| *epoch == 7));
            let backups: BTreeSet<_> = picked.iter().map(|(shard, _)| backup(*shard)).collect();
            assert_eq!(backups.len(), 1, "in turn {turn}: {backups:?}");
            *turns.entry(backups.into_iter().next().flatten()).or_default() += 1;
            seen.extend(picked);
        }
        for of in [None, Some(2), Some(3)] {
            let share = 10 * (0..420).filter(|shard| backup(*shard) == of).count();
            let had = turns[&of];
            assert!(had.abs_diff(share) < 20, "{of:?} had {had} turns of {share}");
        }
        assert_eq!(seen.len(), 420, "every shard is named in");
    }

    #[test]
    fn node_without_shards_picks_none() {
        let mut random = StdRng::seed_from_u64(1);
        assert_eq!(ShardPicker::new(Vec::new()).pick_shard(&mut random, at(3)), None);
        assert_eq!(ShardPicker::default().pick_shard(&mut random, at(3)), None);
        let one = ShardPicker::new(vec![(Some(2), (5, 1))]);
        assert!((0..100).all(|turn| one.pick_shard(&mut random, at(turn)) == Some((5, 1))));
    }
}
