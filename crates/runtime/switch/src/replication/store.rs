//! In-memory replicas of other nodes' calls: each call's latest checkpoint, and when its node was last known to serve
//! it.

use super::MAX_REPLICA_KEEPALIVE_INTERVAL;
use super::wire::{NodeIncarnation, ReplicaUpdate, ReplicaUpdateKind, instant_before, millis};
use crate::cluster::Cluster;
use ::call::{CallId, Checkpoint};
use bytes::Bytes;
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::time::Duration;

/// The most calls whose checkpoints this node stores for other nodes: the capacity of two nodes.
const MAX_STORED_CALL_REPLICAS: usize = 400_000;
/// Maximum total size of the checkpoints, in bytes.
const MAX_REPLICA_STORE_BYTES: usize = 2 << 30;

/// The replica of one call.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaEntry {
    number: u32,
    /// When the checkpoint was taken.
    pub(crate) written: Instant,
    /// When the call's node was last known to serve it.
    pub(crate) alive: Instant,
    bytes: Bytes,
    /// The caller's ACK has arrived since `bytes` was written.
    has_caller_ack: bool,
    /// For a secondary replica, the node that holds the primary one.
    pub(crate) primary_holder: Option<NodeId>,
}

/// The longest that the reallocation of a failed node's trunk channels and credit is delayed while its calls are being
/// taken over.
const MAX_QUOTA_REALLOCATION_DELAY: Duration = Duration::from_secs(3);

/// All checkpoints that this node holds for other nodes' calls, grouped by owning node and its incarnation (membership
/// period).
#[derive(Default)]
pub(crate) struct ReplicaStore {
    inner: Mutex<ReplicaStoreInner>,
    /// The ended incarnations (membership periods) of other nodes that still have calls stored here, and when each was
    /// first seen to have ended.
    ended_incarnations: Mutex<BTreeMap<NodeIncarnation, Instant>>,
}

#[derive(Default)]
struct ReplicaStoreInner {
    incarnations: BTreeMap<NodeIncarnation, FxHashMap<CallId, ReplicaEntry>>,
    /// When all stored calls of an incarnation were last known to be up.
    watermarks: BTreeMap<NodeIncarnation, Instant>,
    calls: usize,
    bytes: usize,
}

impl ReplicaStoreInner {
    fn remove(&mut self, incarnation: NodeIncarnation, call: CallId) -> Option<ReplicaEntry> {
        let calls = self.incarnations.get_mut(&incarnation)?;
        let entry = calls.remove(&call)?;
        if calls.is_empty() {
            self.incarnations.remove(&incarnation);
            self.watermarks.remove(&incarnation);
        }
        self.calls -= 1;
        self.bytes -= entry.bytes.len();
        Some(entry)
    }

    fn store_entry(&mut self, incarnation: NodeIncarnation, call: CallId, entry: ReplicaEntry) -> bool {
        let known = self.incarnations.get(&incarnation).and_then(|calls| calls.get(&call));
        if known.is_some_and(|known| known.number > entry.number) {
            return true;
        }
        let before = known.map(|known| known.bytes.len());
        let calls = self.calls + usize::from(before.is_none());
        let bytes = self.bytes + entry.bytes.len();
        if calls > MAX_STORED_CALL_REPLICAS || bytes > MAX_REPLICA_STORE_BYTES {
            metrics::counter!("tandem_queue_full_total", "queue" => "checkpoints_kept").increment(1);
            return false;
        }
        self.calls = calls;
        self.bytes = bytes - before.unwrap_or(0);
        self.incarnations.entry(incarnation).or_default().insert(call, entry);
        true
    }
}

impl ReplicaStore {
    /// Applies a batch of checkpoint updates that a node sent at `sent`. Returns the calls for which no checkpoint is
    /// stored afterwards.
    pub(crate) fn apply_batch(
        &self,
        sent: Instant,
        incarnation: NodeIncarnation,
        pieces: Vec<ReplicaUpdate>,
    ) -> Vec<CallId> {
        let mut inside = self.inner.lock();
        let mut not = Vec::new();
        for ReplicaUpdate { call, what } in pieces {
            let kept = match what {
                ReplicaUpdateKind::State { .. } | ReplicaUpdateKind::Second { .. } => {
                    ReplicaEntry::from_update(what, sent)
                        .is_some_and(|entry| inside.store_entry(incarnation, call, entry))
                }
                ReplicaUpdateKind::Compressed(checkpoint) => {
                    let stored = inside.incarnations.get(&incarnation).and_then(|calls| calls.get(&call));
                    let update = super::delta::expand_checkpoint(&checkpoint, stored.map(|entry| &*entry.bytes));
                    let entry = update.and_then(|update| ReplicaEntry::from_update(update, sent));
                    entry.is_some_and(|entry| inside.store_entry(incarnation, call, entry))
                }
                ReplicaUpdateKind::Alive => {
                    let entry = inside.incarnations.get_mut(&incarnation).and_then(|calls| calls.get_mut(&call));
                    entry.is_some_and(|entry| {
                        entry.alive = sent;
                        true
                    })
                }
                ReplicaUpdateKind::Acknowledged { number } => {
                    let entry = inside.incarnations.get_mut(&incarnation).and_then(|calls| calls.get_mut(&call));
                    entry.is_some_and(|entry| entry.record_caller_ack(number, sent))
                }
                ReplicaUpdateKind::Forget => {
                    inside.remove(incarnation, call);
                    true
                }
            };
            if !kept {
                not.push(call);
            }
        }
        not
    }

    /// Records that all stored calls of a node were still up at `watermark`.
    pub(crate) fn set_watermark(&self, incarnation: NodeIncarnation, watermark: Instant) {
        let mut inside = self.inner.lock();
        if inside.incarnations.contains_key(&incarnation) {
            inside.watermarks.insert(incarnation, watermark);
        }
    }

    /// Removes a call's checkpoint, regardless of which node sent it.
    pub(crate) fn drop_call(&self, call: CallId) {
        let mut inside = self.inner.lock();
        let incarnations: Vec<NodeIncarnation> = inside.incarnations.keys().copied().collect();
        for incarnation in incarnations {
            inside.remove(incarnation, call);
        }
    }

    /// Removes all stored checkpoints, after this node was fenced (excluded from the cluster). It has received no
    /// deletion requests since then, so the checkpoints may belong to calls that ended long ago, and live calls are
    /// replicated elsewhere by now.
    pub(crate) fn clear(&self) {
        *self.inner.lock() = ReplicaStoreInner::default();
    }

    /// The node incarnations (membership periods) whose calls have checkpoints stored here.
    pub(crate) fn stored_incarnations(&self) -> Vec<NodeIncarnation> {
        self.inner.lock().incarnations.keys().copied().collect()
    }

    /// The stored calls of one incarnation (membership period) of a node. Secondary replicas come with the node that
    /// holds the primary one.
    pub(crate) fn list_calls_of(&self, incarnation: NodeIncarnation) -> Vec<(CallId, Option<NodeId>)> {
        let inside = self.inner.lock();
        let calls = inside.incarnations.get(&incarnation).into_iter().flatten();
        calls.map(|(call, entry)| (*call, entry.primary_holder)).collect()
    }

    /// Whether this node is responsible for handing on any call of the node incarnation `incarnation`: it holds the
    /// call's primary replica, or a secondary one while the node with the primary `is_gone`.
    pub(crate) fn must_offer_calls_of(&self, incarnation: NodeIncarnation, is_gone: impl Fn(NodeId) -> bool) -> bool {
        let inside = self.inner.lock();
        inside
            .incarnations
            .get(&incarnation)
            .is_some_and(|calls| calls.values().any(|entry| entry.primary_holder.is_none_or(&is_gone)))
    }

    /// Whether calls of failed nodes may be about to be taken over here or handed from here to their new owners.
    /// Ignores calls that could not be handed over within [`MAX_QUOTA_REALLOCATION_DELAY`], and those whose primary
    /// replica is elsewhere.
    pub(crate) fn has_pending_takeovers(&self, cluster: &Cluster, now: Instant) -> bool {
        let replicated = cluster.replicated_state();
        let is_gone = |node| !cluster.is_up(node);
        let incarnations =
            self.stored_incarnations().into_iter().filter(|incarnation| incarnation.is_over(&replicated));
        let incarnations: Vec<NodeIncarnation> =
            incarnations.filter(|incarnation| self.must_offer_calls_of(*incarnation, is_gone)).collect();
        self.has_recently_ended_incarnation(&incarnations, now)
    }

    /// Whether any of these ended node incarnations was first seen to have ended less than
    /// `MAX_QUOTA_REALLOCATION_DELAY` ago, so that its calls may still be in the middle of a takeover.
    fn has_recently_ended_incarnation(&self, incarnations: &[NodeIncarnation], now: Instant) -> bool {
        let mut over = self.ended_incarnations.lock();
        over.retain(|incarnation, _| incarnations.contains(incarnation));
        for incarnation in incarnations {
            over.entry(*incarnation).or_insert(now);
        }
        over.values().any(|since| now.since(*since) < MAX_QUOTA_REALLOCATION_DELAY)
    }

    /// Removes and returns one replica.
    pub(crate) fn remove(&self, incarnation: NodeIncarnation, call: CallId) -> Option<ReplicaEntry> {
        self.inner.lock().remove(incarnation, call)
    }

    /// Returns copies of the given calls' replicas, with [`ReplicaEntry::alive`] advanced to their node's watermark.
    pub(crate) fn copy_entries(&self, incarnation: NodeIncarnation, calls: &[CallId]) -> Vec<(CallId, ReplicaEntry)> {
        let inside = self.inner.lock();
        let Some(kept) = inside.incarnations.get(&incarnation) else { return Vec::new() };
        let advanced = |entry: &ReplicaEntry| {
            // A call whose keepalives have stopped is no longer replicated to this node.
            let watermark =
                inside.watermarks.get(&incarnation).filter(|at| **at <= entry.alive + MAX_REPLICA_KEEPALIVE_INTERVAL);
            ReplicaEntry { alive: watermark.map_or(entry.alive, |at| entry.alive.max(*at)), ..entry.clone() }
        };
        calls.iter().filter_map(|call| Some((*call, advanced(kept.get(call)?)))).collect()
    }

    /// This node's replica of a call, if it is newer than the `offered` one. A previous standby may have missed the
    /// last checkpoints.
    pub(crate) fn find_newer_replica(
        &self,
        incarnation: NodeIncarnation,
        call: CallId,
        offered: &ReplicaEntry,
    ) -> Option<ReplicaEntry> {
        let (_, own) = self.copy_entries(incarnation, &[call]).pop()?;
        (own.number > offered.number).then_some(own)
    }

    /// Whether the call's checkpoint is stored for any node incarnation other than `but`. The call's own node uses this
    /// to ask whether others could take the call over.
    pub(crate) fn has_call_of_other_incarnation(&self, call: CallId, but: NodeIncarnation) -> bool {
        self.inner
            .lock()
            .incarnations
            .iter()
            .any(|(incarnation, calls)| *incarnation != but && calls.contains_key(&call))
    }

    /// Whether a checkpoint of this call is stored.
    pub(crate) fn has_call(&self, call: CallId) -> bool {
        self.inner.lock().incarnations.values().any(|calls| calls.contains_key(&call))
    }

    /// The number of stored calls.
    pub(crate) fn len(&self) -> usize {
        self.inner.lock().calls
    }
}

impl ReplicaEntry {
    /// Builds an entry from one update that a node sent at `sent`. Returns `None` if the update has no checkpoint.
    pub(crate) fn from_update(what: ReplicaUpdateKind, sent: Instant) -> Option<Self> {
        match what {
            ReplicaUpdateKind::State { number, age_ms, silent_ms, bytes } => {
                let written = instant_before(sent, age_ms);
                let alive = instant_before(sent, silent_ms);
                Some(Self { number, written, alive, bytes, has_caller_ack: false, primary_holder: None })
            }
            ReplicaUpdateKind::Second { first, number, age_ms, bytes } => {
                let written = instant_before(sent, age_ms);
                Some(Self { number, written, alive: sent, bytes, has_caller_ack: false, primary_holder: Some(first) })
            }
            ReplicaUpdateKind::Alive
            | ReplicaUpdateKind::Forget
            | ReplicaUpdateKind::Acknowledged { .. }
            | ReplicaUpdateKind::Compressed(_) => None,
        }
    }

    /// Records the caller's ACK as checkpoint `number`, and returns whether the entry is now up to date. The update
    /// applies only to the directly preceding checkpoint.
    fn record_caller_ack(&mut self, number: u32, now: Instant) -> bool {
        if number == self.number.wrapping_add(1) {
            self.number = number;
            self.has_caller_ack = true;
        }
        self.alive = now;
        self.number >= number
    }

    /// The serialised checkpoint, with the ACK applied if one was recorded.
    pub(crate) fn checkpoint_bytes(&self) -> Bytes {
        let acknowledged = || Checkpoint::with_caller_ack(&self.bytes).ok();
        // An unreadable checkpoint is reported when it is restored.
        let acknowledged = if self.has_caller_ack { acknowledged() } else { None };
        acknowledged.map_or_else(|| self.bytes.clone(), Bytes::from)
    }

    /// A copy that names the node that may still carry the call, for the next node to wait for.
    pub(crate) fn with_awaited_former_node(&self, former: Option<NodeIncarnation>) -> Self {
        let (node, incarnation) = former.map_or((0, 0), |it| (it.node, it.incarnation));
        let named = Checkpoint::with_former_node(&self.bytes, node, incarnation);
        Self { bytes: named.map_or_else(|_| self.bytes.clone(), Bytes::from), ..self.clone() }
    }

    /// The node from [`Self::with_awaited_former_node`].
    pub(crate) fn awaited_former_node(&self) -> Option<NodeIncarnation> {
        Checkpoint::former_node(&self.bytes).map(|(node, incarnation)| NodeIncarnation { node, incarnation })
    }

    /// Size of the stored checkpoint, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Converts the stored checkpoint to the update message that forwards it to another node.
    pub(crate) fn to_update(&self, call: CallId, now: Instant) -> ReplicaUpdate {
        let what = ReplicaUpdateKind::State {
            number: self.number,
            age_ms: millis(now.since(self.written)),
            silent_ms: millis(now.since(self.alive)),
            bytes: self.checkpoint_bytes(),
        };
        ReplicaUpdate { call, what }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INCARNATION: NodeIncarnation = NodeIncarnation { node: 2, incarnation: 3 };

    fn at(ms: u64) -> Instant {
        Instant::from_micros(10_000_000 + ms * 1_000)
    }

    fn id(call: u64) -> CallId {
        CallId { shard: 1, epoch: 1, call }
    }

    fn state(call: u64, number: u32, bytes: &'static [u8]) -> ReplicaUpdate {
        let what = ReplicaUpdateKind::State { number, age_ms: 100, silent_ms: 50, bytes: Bytes::from_static(bytes) };
        ReplicaUpdate { call: id(call), what }
    }

    #[test]
    fn call_is_up_until_the_watermark_unless_its_keepalives_have_stopped() {
        let store = ReplicaStore::default();
        for (call, ms) in [(1, 50), (2, 2_050), (3, 3_550)] {
            store.apply_batch(at(ms), INCARNATION, vec![state(call, 1, b"up")]);
        }
        let alive = || [1, 2, 3].map(|call| store.copy_entries(INCARNATION, &[id(call)])[0].1.alive);
        store.set_watermark(NodeIncarnation { incarnation: 4, ..INCARNATION }, at(3_000));
        assert_eq!(alive(), [0, 2_000, 3_500].map(at), "a restarted node does not carry them");
        store.set_watermark(INCARNATION, at(3_000));
        assert_eq!(alive(), [0, 3_000, 3_500].map(at));
    }

    #[test]
    fn newest_checkpoint_wins_in_any_arrival_order() {
        let store = ReplicaStore::default();
        assert!(store.apply_batch(at(0), INCARNATION, vec![state(1, 2, b"new"), state(1, 1, b"old")]).is_empty());
        let kept = store.copy_entries(INCARNATION, &[id(1), id(2)]);
        assert_eq!(kept.len(), 1);
        assert_eq!(
            (&kept[0].1.bytes[..], kept[0].1.written, kept[0].1.alive),
            (&b"new"[..], instant_before(at(0), 100), instant_before(at(0), 50))
        );
        assert!(
            store
                .apply_batch(at(9), INCARNATION, vec![ReplicaUpdate { call: id(1), what: ReplicaUpdateKind::Alive }])
                .is_empty()
        );
        assert_eq!(store.copy_entries(INCARNATION, &[id(1)])[0].1.alive, at(9));
    }

    #[test]
    fn own_replica_outranks_only_an_older_offer() {
        let store = ReplicaStore::default();
        store.apply_batch(at(0), INCARNATION, vec![state(1, 2, b"answered")]);
        let find_newer = |call, number| {
            let offered = ReplicaEntry::from_update(state(call, number, b"offered").what, at(0)).expect("a checkpoint");
            store.find_newer_replica(INCARNATION, id(call), &offered).map(|entry| entry.checkpoint_bytes())
        };
        assert_eq!(find_newer(1, 1), Some(Bytes::from_static(b"answered")));
        assert_eq!([find_newer(1, 2), find_newer(1, 3), find_newer(2, 1)], [None, None, None]);
    }

    #[test]
    fn ack_update_applies_only_to_the_preceding_checkpoint() {
        let store = ReplicaStore::default();
        let acknowledged =
            |number| vec![ReplicaUpdate { call: id(1), what: ReplicaUpdateKind::Acknowledged { number } }];
        let kept = || {
            store
                .copy_entries(INCARNATION, &[id(1)])
                .pop()
                .map(|(_, entry)| (entry.number, entry.has_caller_ack, entry.alive))
        };
        assert_eq!(store.apply_batch(at(0), INCARNATION, acknowledged(2)), [id(1)], "without a state before");
        store.apply_batch(at(0), INCARNATION, vec![state(1, 2, b"answered")]);
        assert_eq!(store.apply_batch(at(1), INCARNATION, acknowledged(4)), [id(1)], "there is one in between");
        assert!(store.apply_batch(at(2), INCARNATION, acknowledged(2)).is_empty(), "it is in there");
        assert_eq!(kept(), Some((2, false, at(2))));
        assert!(store.apply_batch(at(3), INCARNATION, acknowledged(3)).is_empty());
        assert_eq!(kept(), Some((3, true, at(3))));
        store.apply_batch(at(4), INCARNATION, vec![state(1, 2, b"answered")]);
        assert_eq!(kept(), Some((3, true, at(3))), "an older state comes too late");
        store.apply_batch(at(5), INCARNATION, vec![state(1, 4, b"changed")]);
        assert_eq!(kept(), Some((4, false, instant_before(at(5), 50))));
    }

    #[test]
    fn incarnations_that_end_together_expire_together() {
        let store = ReplicaStore::default();
        let other = NodeIncarnation { node: 3, ..INCARNATION };
        let late = NodeIncarnation { node: 4, ..INCARNATION };
        assert!(
            store.has_recently_ended_incarnation(&[INCARNATION, other], at(0))
                && store.has_recently_ended_incarnation(&[INCARNATION, other], at(2_999))
        );
        assert!(
            !store.has_recently_ended_incarnation(&[INCARNATION, other], at(3_000)),
            "none begins when the one before it is done"
        );
        assert!(
            store.has_recently_ended_incarnation(&[INCARNATION, other, late], at(3_100)),
            "one that ends later has a time of its own"
        );
        assert!(!store.has_recently_ended_incarnation(&[], at(3_200)));
    }

    #[test]
    fn unknown_call_is_requested_and_ended_call_is_deleted() {
        let store = ReplicaStore::default();
        let unknown =
            store.apply_batch(at(0), INCARNATION, vec![ReplicaUpdate { call: id(5), what: ReplicaUpdateKind::Alive }]);
        assert_eq!(unknown, [id(5)], "a state is wanted first");
        store.apply_batch(at(0), INCARNATION, vec![state(1, 1, b"a"), state(2, 1, b"bcd"), state(2, 2, b"b")]);
        assert_eq!((store.len(), store.inner.lock().bytes), (2, 2));
        let other = NodeIncarnation { incarnation: 4, ..INCARNATION };
        store.apply_batch(at(0), other, vec![ReplicaUpdate { call: id(1), what: ReplicaUpdateKind::Forget }]);
        assert!(store.has_call_of_other_incarnation(id(1), other), "another life says nothing about it");
        assert!(!store.has_call_of_other_incarnation(id(1), INCARNATION), "nobody else can have it");
        store.apply_batch(at(0), INCARNATION, vec![ReplicaUpdate { call: id(1), what: ReplicaUpdateKind::Forget }]);
        assert!(!store.has_call_of_other_incarnation(id(1), other) && store.remove(INCARNATION, id(2)).is_some());
        let rest = |store: &ReplicaStore| {
            let bytes = store.inner.lock().bytes;
            (store.len(), bytes, store.stored_incarnations().len())
        };
        assert_eq!(rest(&store), (0, 0, 0));
        store.apply_batch(at(0), INCARNATION, vec![state(1, 1, b"a")]);
        store.clear();
        assert_eq!(rest(&store), (0, 0, 0));
    }
}
