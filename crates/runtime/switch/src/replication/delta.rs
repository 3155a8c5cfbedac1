//! Sends a checkpoint as its difference from the one that the standby has: an LZ4 block with that one as dictionary.
//!
//! Calls are never compressed together. The size of the result would tell a caller who can watch the link something
//! about the SRTP keys of other calls.

use super::wire::{CompressedCheckpoint, NodeIncarnation, ReplicaUpdate, ReplicaUpdateKind};
use ::call::CallId;
use bytes::Bytes;
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use std::time::Duration;

/// A sent checkpoint is kept for at least this long, which covers the ringing of most calls.
const SENT_CHECKPOINT_RETENTION: Duration = Duration::from_secs(20);
/// It is dropped sooner after this many later ones, which limits them to about 8 MB per standby.
const MAX_SENT_CHECKPOINTS_PER_GENERATION: usize = 2_048;

/// The checkpoints that were recently sent to one standby.
#[derive(Default)]
pub(super) struct SentCheckpoints {
    /// This node and the standby. A new incarnation of either voids what the standby holds.
    endpoints: Option<[NodeIncarnation; 2]>,
    newer: FxHashMap<CallId, SentCheckpoint>,
    older: FxHashMap<CallId, SentCheckpoint>,
    rotated: Instant,
}

struct SentCheckpoint {
    state: Bytes,
    /// The batch that has carried it, until the standby confirms that.
    pending_batch: Option<u64>,
}

impl SentCheckpoints {
    /// Compresses the checkpoints of a batch, which has a number of its own.
    pub(super) fn compress_batch(
        &mut self,
        ends: [NodeIncarnation; 2],
        batch: u64,
        now: Instant,
        updates: &mut [ReplicaUpdate],
    ) {
        if self.endpoints.replace(ends) != Some(ends) {
            self.clear();
        }
        if self.newer.len() >= MAX_SENT_CHECKPOINTS_PER_GENERATION
            || now.since(self.rotated) > SENT_CHECKPOINT_RETENTION
        {
            self.older = std::mem::take(&mut self.newer);
            self.rotated = now;
        }
        for ReplicaUpdate { call, what } in updates {
            match what {
                ReplicaUpdateKind::State { number, age_ms, bytes, .. } => {
                    let base = self.remove(*call).filter(|sent| sent.pending_batch.is_none());
                    let compressed =
                        compress_checkpoint(*number, *age_ms, bytes, base.as_ref().map(|sent| &*sent.state));
                    self.newer.insert(*call, SentCheckpoint { state: bytes.clone(), pending_batch: Some(batch) });
                    *what = ReplicaUpdateKind::Compressed(compressed);
                }
                ReplicaUpdateKind::Forget | ReplicaUpdateKind::Second { .. } => drop(self.remove(*call)),
                ReplicaUpdateKind::Alive
                | ReplicaUpdateKind::Acknowledged { .. }
                | ReplicaUpdateKind::Compressed(_) => {}
            }
        }
    }

    /// Records that the standby has stored the updates of these calls in a batch, except the `refused` ones.
    pub(super) fn confirm_batch(&mut self, batch: u64, calls: impl Iterator<Item = CallId>, refused: &[CallId]) {
        for call in calls {
            if let Some(sent) = self.newer.get_mut(&call).or_else(|| self.older.get_mut(&call)) {
                sent.pending_batch.take_if(|pending| *pending == batch);
            }
        }
        for call in refused {
            self.remove(*call);
        }
    }

    /// Forgets everything, because it is unknown what the standby holds.
    pub(super) fn clear(&mut self) {
        self.newer.clear();
        self.older.clear();
    }

    fn remove(&mut self, call: CallId) -> Option<SentCheckpoint> {
        self.newer.remove(&call).or_else(|| self.older.remove(&call))
    }
}

fn compress_checkpoint(number: u32, age_ms: u32, state: &[u8], base: Option<&[u8]>) -> CompressedCheckpoint {
    let block = match base {
        Some(base) => lz4_flex::block::compress_with_dict(state, base),
        None => lz4_flex::block::compress(state),
    };
    CompressedCheckpoint {
        number,
        age_ms,
        is_delta: base.is_some(),
        length: u32::try_from(state.len()).unwrap_or(u32::MAX),
        checksum: crc32fast::hash(state),
        block: block.into(),
    }
}

/// The original update, given the state that is stored for the call; `None` if the sender has assumed another.
pub(super) fn expand_checkpoint(checkpoint: &CompressedCheckpoint, stored: Option<&[u8]>) -> Option<ReplicaUpdateKind> {
    let length = usize::try_from(checkpoint.length).ok().filter(|length| *length <= mesh::MAX_BODY_BYTES)?;
    let dictionary = if checkpoint.is_delta { stored? } else { &[] };
    let state = lz4_flex::block::decompress_with_dict(&checkpoint.block, length, dictionary).ok()?;
    if crc32fast::hash(&state) != checkpoint.checksum {
        return None;
    }
    let CompressedCheckpoint { number, age_ms, .. } = *checkpoint;
    Some(ReplicaUpdateKind::State { number, age_ms, silent_ms: 0, bytes: state.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: CallId = CallId { shard: 1, epoch: 2, call: 3 };

    /// A state that does not compress by itself, and ends with `last`.
    fn state(last: u8) -> Bytes {
        (0..400_u32).flat_map(|index| crc32fast::hash(&index.to_le_bytes()).to_le_bytes()).chain([last]).collect()
    }

    fn send(sent: &mut SentCheckpoints, standby_incarnation: u64, batch: u8) -> CompressedCheckpoint {
        let ends = [1, standby_incarnation].map(|incarnation| NodeIncarnation { node: 1, incarnation });
        let what = ReplicaUpdateKind::State { number: 7, age_ms: 8, silent_ms: 0, bytes: state(batch) };
        let mut updates = [ReplicaUpdate { call: CALL, what }];
        sent.compress_batch(ends, batch.into(), Instant::ORIGIN, &mut updates);
        let [ReplicaUpdate { what: ReplicaUpdateKind::Compressed(checkpoint), .. }] = updates else {
            panic!("it is not compressed")
        };
        checkpoint
    }

    #[test]
    fn only_a_confirmed_checkpoint_of_the_same_standby_is_a_base() {
        let mut sent = SentCheckpoints::default();
        assert!(!send(&mut sent, 1, 1).is_delta && !send(&mut sent, 1, 2).is_delta);
        sent.confirm_batch(1, [CALL].into_iter(), &[]);
        assert!(!send(&mut sent, 1, 3).is_delta, "batch 2 is not confirmed");
        sent.confirm_batch(3, [CALL].into_iter(), &[]);
        assert!(send(&mut sent, 1, 4).is_delta);
        sent.confirm_batch(4, [CALL].into_iter(), &[CALL]);
        assert!(!send(&mut sent, 1, 5).is_delta, "it was refused");
        sent.confirm_batch(5, [CALL].into_iter(), &[]);
        assert!(!send(&mut sent, 2, 6).is_delta, "the standby has restarted");
    }

    #[test]
    fn delta_is_small_and_needs_its_base() {
        let delta = compress_checkpoint(7, 8, &state(2), Some(&state(1)));
        assert!(delta.block.len() < 60, "{}", delta.block.len());
        let original = ReplicaUpdateKind::State { number: 7, age_ms: 8, silent_ms: 0, bytes: state(2) };
        assert_eq!(expand_checkpoint(&delta, Some(&state(1))), Some(original));
        assert_eq!((expand_checkpoint(&delta, None), expand_checkpoint(&delta, Some(&[0; 1_601]))), (None, None));
    }
}
