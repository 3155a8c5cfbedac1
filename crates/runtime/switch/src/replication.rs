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
use standbys::{StandbyNodes, StandbysByShard, backups};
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
    pub(crate) kept: Arc<ReplicaStore>,
    /// The checkpoints of this node's calls that other nodes have yet to delete.
    pub(crate) releases: PendingReplicaDeletions,
    /// The checkpoint stream to each standby node. It is read without a lock, because each call looks up a stream
    /// several times.
    streams: ArcSwap<CheckpointStreams>,
    /// Held while starting the checkpoint stream to a standby.
    beginning: Mutex<()>,
    backups: ArcSwap<StandbysByShard>,
    /// This node's incarnation (membership period) when it received the checkpoints that it holds for other nodes.
    incarnation: Mutex<u64>,
    /// The partition of the call directory that the periodic replication scan visits next.
    next: AtomicUsize,
    /// The number of unreplicated calls in each partition of the call directory.
    unprotected: Mutex<Vec<usize>>,
}

/// A checkpoint to send: its sequence number, its time, and its bytes if already serialised.
type OutgoingCheckpoint = (u32, Instant, Option<Bytes>);

impl CallReplication {
    /// Creates the state for a node without calls. `kept` stores other nodes' checkpoints.
    pub(crate) fn new(kept: Arc<ReplicaStore>) -> Self {
        Self {
            kept,
            releases: PendingReplicaDeletions::default(),
            streams: ArcSwap::default(),
            beginning: Mutex::default(),
            backups: ArcSwap::default(),
            incarnation: Mutex::default(),
            next: AtomicUsize::new(0),
            unprotected: Mutex::default(),
        }
    }

    fn backup(&self, id: CallId) -> Option<StandbyNodes> {
        self.backups.load().get(usize::from(id.shard)).copied().flatten()
    }

    /// Whether the call has a standby.
    pub(crate) fn has_backup(&self, id: CallId) -> bool {
        self.backup(id).is_some()
    }

    /// Records that a call's state changed while it has no standby, so that a standby assigned later is sent that
    /// state.
    pub(crate) fn note(&self, slot: &dyn ReplicatedCall, point: CheckpointKind, now: Now) {
        slot.replica(|replica| replica.write(None, point, now.mono, |_| ()));
    }

    /// Sends a call's changed state to its standby node. If `bytes` is `None`, the latest state is serialised at the
    /// time of sending. Empty `bytes` mean that the standby can delete the checkpoint. A message that waits for the
    /// confirmation does so for `extra_wait` longer than usual.
    pub(crate) fn write(
        &self,
        host: &impl ReplicationHost,
        id: CallId,
        (slot, waiter): (&dyn ReplicatedCall, Option<SharedCall>),
        (bytes, point): (Option<Bytes>, CheckpointKind),
        extra_wait: Duration,
        now: Now,
    ) {
        if bytes.as_ref().is_some_and(Bytes::is_empty) {
            return self.release(host, id, slot);
        }
        let backup = self.backup(id);
        let to = backup.map(|backup| (backup.node, host.cluster().incarnation()));
        let until = now.mono + backup.map_or(Duration::ZERO, |backup| backup.timeout + extra_wait);
        let again =
            (waiter.as_ref().filter(|_| backup.is_some_and(|backup| backup.second.is_some())).cloned(), bytes.clone());
        let put = |WrittenCheckpoint { number, former, outgoing, is_known }| {
            let Some(backup) = backup else { return };
            let urgency =
                if is_awaited(point) { StandbyUpdateUrgency::Awaited } else { StandbyUpdateUrgency::Gathered };
            if let Some(outgoing) = outgoing
                && Some(outgoing) != backup.second
            {
                let what = StandbyUpdate::State { number, written: now.mono, bytes: bytes.clone() };
                let update = QueuedStandbyUpdate { waiter: waiter.clone(), what, since: now.mono, urgency };
                self.put(host, outgoing, id, update);
            }
            let is_known = point == CheckpointKind::Acknowledged && backup.acknowledges && is_known;
            let what = StandbyUpdate::at(point, is_known, (number, now.mono, bytes));
            self.put(host, backup.node, id, QueuedStandbyUpdate { waiter, what, since: now.mono, urgency });
            self.forget_at(host, id, former.filter(|former| Some(*former) != backup.second));
        };
        let number = slot.replica(|replica| replica.write(to, point, until, put));
        if let Some(backup) = backup {
            // A 2xx sent to the caller cannot be undone, so this replica must have it in case both other nodes fail
            // now.
            let urgency = if point == CheckpointKind::Answered {
                StandbyUpdateUrgency::Awaited
            } else {
                StandbyUpdateUrgency::Gathered
            };
            self.write_second(host, id, (slot, again.0.as_ref()), backup, (number, now.mono, again.1), urgency);
        }
    }

    /// Sends a call's state to its second standby, if any, and asks a previous second standby to drop it.
    fn write_second(
        &self,
        host: &impl ReplicationHost,
        id: CallId,
        (slot, waiter): (&dyn ReplicatedCall, Option<&SharedCall>),
        backup: StandbyNodes,
        (number, written, bytes): OutgoingCheckpoint,
        urgency: StandbyUpdateUrgency,
    ) {
        let put = |former| {
            self.forget_at(host, id, former);
            if let Some(second) = backup.second {
                let what = StandbyUpdate::Second { first: backup.node, number, written, bytes };
                let (waiter, since) = (waiter.cloned(), supervise::now().mono);
                self.put(host, second, id, QueuedStandbyUpdate { waiter, what, since, urgency });
            }
        };
        slot.replica(|replica| replica.send_second(backup.second, number, put));
    }

    /// Asks a node to drop a call's checkpoint.
    fn forget_at(&self, host: &impl ReplicationHost, id: CallId, node: Option<NodeId>) {
        let Some(node) = node else { return };
        let since = supervise::now().mono;
        let ticket = self.releases.expect(host, id, node, since);
        let item = QueuedStandbyUpdate {
            waiter: None,
            what: StandbyUpdate::Forget(ticket),
            since,
            urgency: StandbyUpdateUrgency::Gathered,
        };
        self.put(host, node, id, item);
    }

    /// Records that `node` has stored checkpoint `number` of a call. Returns whether the call was waiting for that.
    fn confirm(
        &self,
        host: &impl ReplicationHost,
        id: CallId,
        slot: &dyn ReplicatedCall,
        node: NodeId,
        number: u32,
    ) -> bool {
        slot.replica(|replica| {
            let was_awaited = replica.confirm(node, number);
            replica.dismiss_outgoing(|outgoing| self.forget_at(host, id, outgoing));
            was_awaited
        })
    }

    /// Asks the standbys of an ended call to drop its checkpoint.
    pub(crate) fn release(&self, host: &impl ReplicationHost, id: CallId, slot: &dyn ReplicatedCall) {
        slot.replica(|replica| replica.release(|node| self.forget_at(host, id, Some(node))));
    }

    /// Sends a taken-over call's checkpoint to its new standby. It notes when the call was last known to be `alive`,
    /// because this node's keepalives and watermarks do not show that before the parties have moved.
    pub(crate) fn renew(
        &self,
        host: &impl ReplicationHost,
        id: CallId,
        slot: &dyn ReplicatedCall,
        entry: &ReplicaEntry,
        alive: Instant,
    ) {
        let state = entry.state();
        let bytes = Checkpoint::unconfirmed(&state, entry.written, alive).map_or(state, Bytes::from);
        let (backup, now) = (self.backup(id), supervise::now().mono);
        let to = backup.map(|backup| (backup.node, host.cluster().incarnation()));
        let put = |WrittenCheckpoint { number, former, .. }| {
            self.forget_at(host, id, former);
            if let Some(StandbyNodes { node, .. }) = backup {
                let what = StandbyUpdate::State { number, written: entry.written, bytes: Some(bytes) };
                self.put(
                    host,
                    node,
                    id,
                    QueuedStandbyUpdate { waiter: None, what, since: now, urgency: StandbyUpdateUrgency::Awaited },
                );
            }
        };
        slot.replica(|replica| replica.write(to, CheckpointKind::SessionChanged, now, put));
    }

    /// Brings call replication up to date with the cluster. Runs periodically and when members, shards or liveness may
    /// have changed.
    pub(crate) fn follow(&self, host: &impl ReplicationHost) {
        let Some(mesh) = host.cluster().mesh() else { return };
        let (now, incarnation) = (supervise::now().mono, host.cluster().incarnation());
        if std::mem::replace(&mut *self.incarnation.lock(), incarnation) != incarnation {
            self.kept.clear();
            host.on_new_incarnation();
        }
        let peers = mesh.peers();
        self.releases.follow(host, &peers);
        let backups = backups(host.cluster(), &peers);
        let moved = **self.backups.load() != backups;
        if moved {
            self.backups.store(Arc::new(backups));
        }
        let lost = self.streams.load().values().fold(false, |lost, (stream, _)| stream.has_lost() | lost);
        self.scan(host, now, moved || lost);
        for (node, (stream, _)) in self.streams.load().iter() {
            if let Some(watermark) = self.releases.watermark(host, *node, now) {
                stream.put_watermark(watermark, now);
            }
        }
        let count = |number: usize| f64::from(u32::try_from(number).unwrap_or(u32::MAX));
        metrics::gauge!("tandem_calls_unprotected").set(count(self.unprotected.lock().iter().sum()));
        metrics::gauge!("tandem_checkpoints_kept").set(count(self.kept.len()));
    }

    /// Scans the next share of this node's calls, or all of them with `at_all`, and sends their standbys any missing
    /// state.
    fn scan(&self, host: &impl ReplicationHost, now: Instant, at_all: bool) {
        let parts = host.partitions();
        let count = if at_all { parts } else { parts.div_ceil(REPLICATION_SCAN_PASSES) };
        let first = self.next.fetch_add(count, Ordering::Relaxed);
        for part in (first..first + count).map(|part| part % parts) {
            let calls = host.partition(part);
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
        let Some(backup) = self.backup(id) else {
            return slot.replica(|replica| replica.newest()) == PendingStandbySync::Nothing;
        };
        self.sync_second_standby(host, now, id, call, backup);
        let node = backup.node;
        let (wants, urgency) = slot.replica(|replica| (replica.wants(node), replica.urgency()));
        match wants {
            PendingStandbySync::Nothing => true,
            PendingStandbySync::Alive => {
                slot.drop_cached_checkpoint(now);
                let waiter = Some(call.clone());
                self.put(
                    host,
                    node,
                    id,
                    QueuedStandbyUpdate { waiter, what: StandbyUpdate::Alive, since: now, urgency },
                );
                true
            }
            PendingStandbySync::State(number) => {
                let Some((bytes, written)) = slot.checkpoint(supervise::now()) else { return true };
                let put = |former: Option<NodeId>| {
                    let what = StandbyUpdate::State { number, written, bytes: Some(bytes) };
                    self.put(
                        host,
                        node,
                        id,
                        QueuedStandbyUpdate { waiter: Some(call.clone()), what, since: now, urgency },
                    );
                    self.forget_at(host, id, former.filter(|former| Some(*former) != backup.second));
                };
                slot.replica(|replica| replica.send(node, host.cluster().incarnation(), number, put));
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
        let PendingStandbySync::State(number) = slot.replica(|replica| replica.newest()) else { return };
        match backup.second {
            None => {
                let put = |former| self.forget_at(host, id, former);
                slot.replica(|replica| replica.send_second(None, number, put));
            }
            Some(second) if slot.replica(|replica| replica.has_second(second)) => {
                let (waiter, urgency) = (Some(call.clone()), StandbyUpdateUrgency::Gathered);
                self.put(
                    host,
                    second,
                    id,
                    QueuedStandbyUpdate { waiter, what: StandbyUpdate::Alive, since: now, urgency },
                );
            }
            Some(_) => {
                if let Some((bytes, written)) = slot.checkpoint(supervise::now()) {
                    let state = (number, written, Some(bytes));
                    self.write_second(host, id, (slot, Some(call)), backup, state, StandbyUpdateUrgency::Gathered);
                }
            }
        }
    }

    /// Queues an update for a call on the checkpoint stream to a standby.
    fn put(&self, host: &impl ReplicationHost, node: NodeId, id: CallId, item: QueuedStandbyUpdate) {
        if let Some((stream, _)) = self.streams.load().get(&node) {
            stream.put(id, item);
        } else {
            self.start_stream(host, node).put(id, item);
        }
    }

    /// Starts the checkpoint stream to a standby, unless another thread just did.
    fn start_stream(&self, host: &impl ReplicationHost, node: NodeId) -> Arc<CheckpointStream> {
        let _one_at_a_time = self.beginning.lock();
        let mut streams = CheckpointStreams::clone(&self.streams.load());
        if let Some((stream, _)) = streams.get(&node) {
            return Arc::clone(stream);
        }
        let stream = Arc::new(CheckpointStream::new(node));
        let (host, shared) = (host.clone(), Arc::clone(&stream));
        let task = supervise::spawn(async move {
            while supervise::catch_panic("checkpoints", stream::run(host.clone(), Arc::clone(&shared))).await.is_none()
            {
            }
        });
        streams.insert(node, (Arc::clone(&stream), task.abort_handle()));
        self.streams.store(Arc::new(streams));
        stream
    }

    /// Stops the background tasks.
    pub(crate) fn stop(&self) {
        let _none_begins = self.beginning.lock();
        for (_, task) in self.streams.swap(Arc::default()).values() {
            task.abort();
        }
    }
}
