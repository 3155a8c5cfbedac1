//! Call replication: sends each call's checkpoint to a standby in another site, and stores other nodes' checkpoints.
//!
//! Failure detection and shard ownership are decided by the mesh, and takeovers by [`crate::takeover`]. A call never
//! waits here beyond its timeout: without a responding standby, it continues unreplicated and is counted.

mod delta;
pub(crate) mod host;
mod releases;
mod replica;
mod standbys;
pub(crate) mod store;
mod stream;
pub(crate) mod wire;

use ::call::effect::CheckpointKind;
use ::call::{CallId, Checkpoint};
use arc_swap::ArcSwap;
use bytes::Bytes;
use host::{ReplicatedCall, ReplicationHost, SharedCall};
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::{Instant, Now};
use releases::PendingReplicaDeletions;
pub(crate) use replica::CallReplicaTracker;
use replica::{PendingStandbySync, StandbyUpdateUrgency, WrittenCheckpoint, is_awaited};
use standbys::{StandbyNodes, StandbysByShard, pick_standbys};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use store::{ReplicaEntry, ReplicaStore};
use stream::{CheckpointStream, QueuedStandbyUpdate, StandbyUpdate};
use tokio::task::AbortHandle;

/// The number of passes in which the periodic replication scan covers all calls. Each visit sends the call's standby a
/// keepalive.
const REPLICATION_SCAN_PASSES: usize = 10;
/// The longest interval between two keepalives of a call: [`REPLICATION_SCAN_PASSES`] passes of 200 ms, and one for
/// jitter.
const MAX_REPLICA_KEEPALIVE_INTERVAL: Duration = Duration::from_millis(2_200);

/// The checkpoint streams to the standby nodes, each with the task that drains it.
type CheckpointStreams = BTreeMap<NodeId, (Arc<CheckpointStream>, AbortHandle)>;

/// This node's call replication state.
pub(crate) struct CallReplication {
    /// The checkpoints held for other nodes' calls.
    pub(crate) replica_store: Arc<ReplicaStore>,
    /// The checkpoints of this node's calls that other nodes have yet to delete.
    pub(crate) pending_deletions: PendingReplicaDeletions,
    /// The checkpoint stream to each standby node. It is read without a lock, because each call looks up a stream
    /// several times.
    streams: ArcSwap<CheckpointStreams>,
    /// Held while starting the checkpoint stream to a standby.
    stream_start_lock: Mutex<()>,
    standbys: ArcSwap<StandbysByShard>,
    /// This node's incarnation (membership period) when it received the checkpoints that it holds for other nodes.
    incarnation: Mutex<u64>,
    /// The partition of the call directory that the periodic replication scan visits next.
    next_partition: AtomicUsize,
    /// The number of unreplicated calls in each partition of the call directory.
    unprotected: Mutex<Vec<usize>>,
}

/// A checkpoint to send: its sequence number, its time, and its bytes if already serialised.
type OutgoingCheckpoint = (u32, Instant, Option<Bytes>);

impl CallReplication {
    /// Creates the state for a node without calls. `replica_store` stores other nodes' checkpoints.
    pub(crate) fn new(replica_store: Arc<ReplicaStore>) -> Self {
        Self {
            replica_store,
            pending_deletions: PendingReplicaDeletions::default(),
            streams: ArcSwap::default(),
            stream_start_lock: Mutex::default(),
            standbys: ArcSwap::default(),
            incarnation: Mutex::default(),
            next_partition: AtomicUsize::new(0),
            unprotected: Mutex::default(),
        }
    }

    fn standbys_of(&self, id: CallId) -> Option<StandbyNodes> {
        self.standbys.load().get(usize::from(id.shard)).copied().flatten()
    }

    /// Whether the call has a standby.
    pub(crate) fn has_standby(&self, id: CallId) -> bool {
        self.standbys_of(id).is_some()
    }

    /// Records that a call's state changed while it has no standby, so that a standby assigned later is sent that
    /// state.
    pub(crate) fn note_unreplicated_change(&self, slot: &dyn ReplicatedCall, point: CheckpointKind, now: Now) {
        slot.with_replica_tracker(|replica| replica.record_checkpoint(None, point, now.mono, |_| ()));
    }

    /// Sends a call's changed state to its standby node. If `bytes` is `None`, the latest state is serialised at the
    /// time of sending. Empty `bytes` mean that the standby can delete the checkpoint. A message that waits for the
    /// confirmation does so for `extra_wait` longer than usual.
    pub(crate) fn replicate_checkpoint(
        &self,
        host: &impl ReplicationHost,
        id: CallId,
        (slot, waiter): (&dyn ReplicatedCall, Option<SharedCall>),
        (bytes, point): (Option<Bytes>, CheckpointKind),
        extra_wait: Duration,
        now: Now,
    ) {
        if bytes.as_ref().is_some_and(Bytes::is_empty) {
            return self.release_replicas(host, id, slot);
        }
        let backup = self.standbys_of(id);
        let to = backup.map(|backup| (backup.node, host.cluster().incarnation()));
        let until = now.mono + backup.map_or(Duration::ZERO, |backup| backup.timeout + extra_wait);
        let has_second_standby = backup.is_some_and(|backup| backup.second.is_some());
        let second_waiter = if has_second_standby { waiter.clone() } else { None };
        let second_bytes = bytes.clone();
        let put = |WrittenCheckpoint { number, dismissed_standby, previous_standby, is_known }| {
            let Some(backup) = backup else { return };
            let urgency =
                if is_awaited(point) { StandbyUpdateUrgency::Awaited } else { StandbyUpdateUrgency::Gathered };
            if let Some(previous_standby) = previous_standby
                && Some(previous_standby) != backup.second
            {
                let what = StandbyUpdate::State { number, written: now.mono, bytes: bytes.clone() };
                let update = QueuedStandbyUpdate { waiter: waiter.clone(), update: what, since: now.mono, urgency };
                self.queue_update(host, previous_standby, id, update);
            }
            let is_known = point == CheckpointKind::Acknowledged && backup.supports_ack_update && is_known;
            let what = StandbyUpdate::for_checkpoint(point, is_known, (number, now.mono, bytes));
            self.queue_update(
                host,
                backup.node,
                id,
                QueuedStandbyUpdate { waiter, update: what, since: now.mono, urgency },
            );
            self.release_replica_at(
                host,
                id,
                dismissed_standby.filter(|dismissed_standby| Some(*dismissed_standby) != backup.second),
            );
        };
        let number = slot.with_replica_tracker(|replica| replica.record_checkpoint(to, point, until, put));
        if let Some(backup) = backup {
            // A 2xx sent to the caller cannot be undone, so this replica must have it in case both other nodes fail
            // now.
            let urgency = if point == CheckpointKind::Answered {
                StandbyUpdateUrgency::Awaited
            } else {
                StandbyUpdateUrgency::Gathered
            };
            self.replicate_to_second_standby(
                host,
                id,
                (slot, second_waiter.as_ref()),
                backup,
                (number, now.mono, second_bytes),
                urgency,
            );
        }
    }

    /// Sends a call's state to its second standby, if any, and asks a previous second standby to drop it.
    fn replicate_to_second_standby(
        &self,
        host: &impl ReplicationHost,
        id: CallId,
        (slot, waiter): (&dyn ReplicatedCall, Option<&SharedCall>),
        backup: StandbyNodes,
        (number, written, bytes): OutgoingCheckpoint,
        urgency: StandbyUpdateUrgency,
    ) {
        let put = |former| {
            self.release_replica_at(host, id, former);
            if let Some(second) = backup.second {
                let update = StandbyUpdate::Second { first: backup.node, number, written, bytes };
                let waiter = waiter.cloned();
                let since = supervise::now().mono;
                self.queue_update(host, second, id, QueuedStandbyUpdate { waiter, update, since, urgency });
            }
        };
        slot.with_replica_tracker(|replica| replica.send_to_second_standby(backup.second, number, put));
    }

    /// Asks a node to drop a call's checkpoint.
    fn release_replica_at(&self, host: &impl ReplicationHost, id: CallId, node: Option<NodeId>) {
        let Some(node) = node else { return };
        let since = supervise::now().mono;
        let ticket = self.pending_deletions.expect_deletion(host, id, node, since);
        let item = QueuedStandbyUpdate {
            waiter: None,
            update: StandbyUpdate::Forget(ticket),
            since,
            urgency: StandbyUpdateUrgency::Gathered,
        };
        self.queue_update(host, node, id, item);
    }

    /// Records that `node` has stored checkpoint `number` of a call. Returns whether the call was waiting for that.
    fn on_checkpoint_stored(
        &self,
        host: &impl ReplicationHost,
        id: CallId,
        slot: &dyn ReplicatedCall,
        node: NodeId,
        number: u32,
    ) -> bool {
        slot.with_replica_tracker(|replica| {
            let was_awaited = replica.record_acknowledgement(node, number);
            replica.dismiss_previous_standby(|outgoing| self.release_replica_at(host, id, outgoing));
            was_awaited
        })
    }

    /// Asks the standbys of an ended call to drop its checkpoint.
    pub(crate) fn release_replicas(&self, host: &impl ReplicationHost, id: CallId, slot: &dyn ReplicatedCall) {
        slot.with_replica_tracker(|replica| {
            replica.stop_replicating(|node| self.release_replica_at(host, id, Some(node)))
        });
    }

    /// Sends a taken-over call's checkpoint to its new standby. It notes when the call was last known to be `alive`,
    /// because this node's keepalives and watermarks do not show that before the parties have moved.
    pub(crate) fn replicate_taken_over_call(
        &self,
        host: &impl ReplicationHost,
        id: CallId,
        slot: &dyn ReplicatedCall,
        entry: &ReplicaEntry,
        alive: Instant,
    ) {
        let state = entry.checkpoint_bytes();
        let bytes = Checkpoint::with_last_known_alive(&state, entry.written, alive).map_or(state, Bytes::from);
        let backup = self.standbys_of(id);
        let now = supervise::now().mono;
        let to = backup.map(|backup| (backup.node, host.cluster().incarnation()));
        let put = |WrittenCheckpoint { number, dismissed_standby, .. }| {
            self.release_replica_at(host, id, dismissed_standby);
            if let Some(StandbyNodes { node, .. }) = backup {
                let update = StandbyUpdate::State { number, written: entry.written, bytes: Some(bytes) };
                self.queue_update(
                    host,
                    node,
                    id,
                    QueuedStandbyUpdate { waiter: None, update, since: now, urgency: StandbyUpdateUrgency::Awaited },
                );
            }
        };
        slot.with_replica_tracker(|replica| replica.record_checkpoint(to, CheckpointKind::SessionChanged, now, put));
    }

    /// Brings call replication up to date with the cluster. Runs periodically and when members, shards or liveness may
    /// have changed.
    pub(crate) fn follow_cluster(&self, host: &impl ReplicationHost) {
        let Some(mesh) = host.cluster().mesh() else { return };
        let now = supervise::now().mono;
        let incarnation = host.cluster().incarnation();
        if std::mem::replace(&mut *self.incarnation.lock(), incarnation) != incarnation {
            self.replica_store.clear();
            host.on_new_incarnation();
        }
        let peers = mesh.peers();
        self.pending_deletions.stop_waiting_for_fenced_standbys(host, &peers);
        let backups = pick_standbys(host.cluster(), &peers);
        let moved = **self.standbys.load() != backups;
        if moved {
            self.standbys.store(Arc::new(backups));
        }
        let lost = self.streams.load().values().fold(false, |lost, (stream, _)| stream.take_lost_flag() | lost);
        self.sync_standbys_of_calls(host, now, moved || lost);
        for (node, (stream, _)) in self.streams.load().iter() {
            if let Some(watermark) = self.pending_deletions.deletions_confirmed_until(host, *node, now) {
                stream.put_watermark(watermark, now);
            }
        }
        let count = |number: usize| f64::from(u32::try_from(number).unwrap_or(u32::MAX));
        metrics::gauge!("tandem_calls_unprotected").set(count(self.unprotected.lock().iter().sum()));
        metrics::gauge!("tandem_checkpoints_kept").set(count(self.replica_store.len()));
    }

    /// Scans the next share of this node's calls, or all of them with `at_all`, and sends their standbys any missing
    /// state.
    fn sync_standbys_of_calls(&self, host: &impl ReplicationHost, now: Instant, at_all: bool) {
        let parts = host.partition_count();
        let count = if at_all { parts } else { parts.div_ceil(REPLICATION_SCAN_PASSES) };
        let first = self.next_partition.fetch_add(count, Ordering::Relaxed);
        for part in (first..first + count).map(|part| part % parts) {
            let calls = host.list_partition(part);
            let unprotected = calls.iter().filter(|(id, call)| !self.sync_standby(host, now, *id, call)).count();
            let mut counts = self.unprotected.lock();
            counts.resize(parts, 0);
            counts[part] = unprotected;
        }
    }

    /// Sends a call's standby any missing state. Returns whether the call is already replicated.
    fn sync_standby(&self, host: &impl ReplicationHost, now: Instant, id: CallId, call: &SharedCall) -> bool {
        let slot = &**call;
        if slot.is_in_doubt(host.cluster().incarnation()) {
            // Do not replicate the call until its owner is known.
            host.on_call_in_doubt();
            return false;
        }
        // Any previous standby is gone too, or carries no calls.
        let Some(backup) = self.standbys_of(id) else {
            return slot.with_replica_tracker(|replica| replica.latest_checkpoint_sync())
                == PendingStandbySync::Nothing;
        };
        self.sync_second_standby(host, now, id, call, backup);
        let node = backup.node;
        let (wants, urgency) =
            slot.with_replica_tracker(|replica| (replica.pending_sync_for(node), replica.resend_urgency()));
        match wants {
            PendingStandbySync::Nothing => true,
            PendingStandbySync::Alive => {
                slot.drop_cached_checkpoint(now);
                let waiter = Some(call.clone());
                self.queue_update(
                    host,
                    node,
                    id,
                    QueuedStandbyUpdate { waiter, update: StandbyUpdate::Alive, since: now, urgency },
                );
                true
            }
            PendingStandbySync::State(number) => {
                let Some((bytes, written)) = slot.latest_checkpoint(supervise::now()) else { return true };
                let put = |former: Option<NodeId>| {
                    let update = StandbyUpdate::State { number, written, bytes: Some(bytes) };
                    self.queue_update(
                        host,
                        node,
                        id,
                        QueuedStandbyUpdate { waiter: Some(call.clone()), update, since: now, urgency },
                    );
                    self.release_replica_at(host, id, former.filter(|former| Some(*former) != backup.second));
                };
                slot.with_replica_tracker(|replica| {
                    replica.resend_checkpoint(node, host.cluster().incarnation(), number, put)
                });
                false
            }
        }
    }

    /// Sends a call's second standby any missing state.
    fn sync_second_standby(
        &self,
        host: &impl ReplicationHost,
        now: Instant,
        id: CallId,
        call: &SharedCall,
        backup: StandbyNodes,
    ) {
        let slot = &**call;
        let PendingStandbySync::State(number) = slot.with_replica_tracker(|replica| replica.latest_checkpoint_sync())
        else {
            return;
        };
        match backup.second {
            None => {
                let put = |former| self.release_replica_at(host, id, former);
                slot.with_replica_tracker(|replica| replica.send_to_second_standby(None, number, put));
            }
            Some(second) if slot.with_replica_tracker(|replica| replica.is_second_standby_current(second)) => {
                let waiter = Some(call.clone());
                let urgency = StandbyUpdateUrgency::Gathered;
                self.queue_update(
                    host,
                    second,
                    id,
                    QueuedStandbyUpdate { waiter, update: StandbyUpdate::Alive, since: now, urgency },
                );
            }
            Some(_) => {
                if let Some((bytes, written)) = slot.latest_checkpoint(supervise::now()) {
                    let state = (number, written, Some(bytes));
                    self.replicate_to_second_standby(
                        host,
                        id,
                        (slot, Some(call)),
                        backup,
                        state,
                        StandbyUpdateUrgency::Gathered,
                    );
                }
            }
        }
    }

    /// Queues an update for a call on the checkpoint stream to a standby.
    fn queue_update(&self, host: &impl ReplicationHost, node: NodeId, id: CallId, item: QueuedStandbyUpdate) {
        if let Some((stream, _)) = self.streams.load().get(&node) {
            stream.queue_update(id, item);
        } else {
            self.start_stream(host, node).queue_update(id, item);
        }
    }

    /// Starts the checkpoint stream to a standby, unless another thread just did.
    fn start_stream(&self, host: &impl ReplicationHost, node: NodeId) -> Arc<CheckpointStream> {
        let _one_at_a_time = self.stream_start_lock.lock();
        let mut streams = CheckpointStreams::clone(&self.streams.load());
        if let Some((stream, _)) = streams.get(&node) {
            return Arc::clone(stream);
        }
        let stream = Arc::new(CheckpointStream::new(node));
        let host = host.clone();
        let shared = Arc::clone(&stream);
        let task = supervise::spawn(async move {
            while supervise::catch_panic("checkpoints", stream::run_stream(host.clone(), Arc::clone(&shared)))
                .await
                .is_none()
            {}
        });
        streams.insert(node, (Arc::clone(&stream), task.abort_handle()));
        self.streams.store(Arc::new(streams));
        stream
    }

    /// Stops the background tasks.
    pub(crate) fn stop_tasks(&self) {
        let _none_begins = self.stream_start_lock.lock();
        for (_, task) in self.streams.swap(Arc::default()).values() {
            task.abort();
        }
    }
}
