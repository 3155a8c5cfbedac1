//! The checkpoint stream to one standby: the latest checkpoint of each call, in batches, several of which may be in
//! flight. Awaited checkpoints are sent almost immediately. Others are batched for longer, and most are superseded
//! before they are sent.
//!
//! A slow standby costs only the memory of one checkpoint per call, because a newer checkpoint replaces a queued one.

use super::MAX_REPLICA_KEEPALIVE_INTERVAL;
use super::delta::SentCheckpoints;
use super::host::{ReplicationHost, SharedCall};
use super::releases::ReplicaDeletionTicket;
use super::replica::StandbyUpdateUrgency;
use super::wire::{
    COMPRESSED_CHECKPOINT_PROTOCOL, NodeIncarnation, RefusedCheckpointsReply, ReplicaUpdate, ReplicaUpdateKind,
    ReplicationMessage, TimedReplicationMessage, millis,
};
use crate::cluster::{Cluster, WireFormat as _};
use ::call::CallId;
use ::call::effect::CheckpointKind;
use bytes::Bytes;
use mesh::MessageKind;
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// The most calls that may have an update queued for one standby.
const MAX_QUEUED_UPDATES_PER_STANDBY: usize = 200_000;
/// The size limit of a batch of checkpoints, in bytes, well below the limit of an inter-node message.
const MAX_CHECKPOINT_BATCH_BYTES: usize = 256 << 10;
/// Assumed size of a checkpoint that is not serialised yet.
const TYPICAL_CHECKPOINT_BYTES: usize = 2_048;
/// Maximum number of items preallocated for a batch.
const MAX_CHECKPOINT_BATCH_PREALLOCATION: usize = 64;
/// The most unacknowledged batches of checkpoints in flight to one standby.
const MAX_CHECKPOINT_BATCHES_IN_FLIGHT: usize = 4;
/// When a standby acknowledges a batch, this many of the waiting calls are resumed on the current thread instead of
/// through their actors.
const MAX_INLINE_CALL_RESUMES: usize = 8;
/// Timeout after which a batch is assumed not to be stored by the standby.
pub(super) const CHECKPOINT_BATCH_ACK_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest that a checkpoint update is held for batching if no SIP message waits for it. Batching pays because a
/// batch costs each side about as much as a checkpoint. A batch sent for another reason also includes updates that have
/// waited half this time.
const CHECKPOINT_BATCH_DELAY: Duration = supervise::BATCH_TICK;
/// The minimum interval after a batch of checkpoints before an urgent batch (one that a SIP message waits for) is sent.
/// Callers do not notice this delay, and at 1,000 CPS it saves several batches.
const URGENT_CHECKPOINT_BATCH_INTERVAL: Duration = Duration::from_micros(2_500);

/// How much longer a batch of checkpoints that timed out counts against the limit of batches in flight. This slows down
/// retries.
const CHECKPOINT_BATCH_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The queue of checkpoints for one standby.
pub(super) struct CheckpointStream {
    node: NodeId,
    queue: Mutex<StandbyUpdateQueue>,
    sent: Mutex<SentCheckpoints>,
    /// The number of the next batch.
    next_batch_number: AtomicU64,
    wake: Notify,
    /// A batch has been lost since the flag was last read.
    has_lost_batch: AtomicBool,
    /// The histogram of the longest replication delay in each batch.
    lag: metrics::Histogram,
    /// The histogram of the replication delays of checkpoints that a SIP message waits for.
    waits: metrics::Histogram,
}

struct DeferredUpdate {
    call: CallId,
    due: Instant,
}

#[derive(Clone, Copy)]
struct PendingWatermark {
    watermark: Instant,
    /// When it is sent even without updates.
    due: Instant,
}

#[derive(Default)]
struct StandbyUpdateQueue {
    items: FxHashMap<CallId, QueuedStandbyUpdate>,
    /// The calls with a queued checkpoint that a SIP message waits for, oldest first.
    urgent: VecDeque<CallId>,
    /// When the urgent checkpoints listed in `brief` must be sent.
    urgent_due: Option<Instant>,
    /// The calls whose queued updates are not urgent, with their due times. Entries that have since been sent or become
    /// urgent are skipped.
    deferred: VecDeque<DeferredUpdate>,
    /// When the last batch was sent.
    last_batch_at: Option<Instant>,
    /// When the latest update was queued.
    updated: Instant,
    /// The watermark for the next batch.
    watermark: Option<PendingWatermark>,
}

/// The queued update for one call.
pub(super) struct QueuedStandbyUpdate {
    /// The call to notify on acknowledgement, if any.
    pub(super) waiter: Option<SharedCall>,
    /// The update to send to the standby.
    pub(super) update: StandbyUpdate,
    /// When the update was queued.
    pub(super) since: Instant,
    /// How soon the update must be sent.
    pub(super) urgency: StandbyUpdateUrgency,
}

/// An update for a standby.
pub(super) enum StandbyUpdate {
    /// A checkpoint with its number and time. Without `bytes`, the call's latest state is serialised at send time.
    State { number: u32, written: Instant, bytes: Option<Bytes> },
    /// A checkpoint for the secondary replica. `first` holds the primary one.
    Second { first: NodeId, number: u32, written: Instant, bytes: Option<Bytes> },
    /// The caller's ACK, as a delta to the preceding checkpoint, which has been sent.
    Acknowledged { number: u32, written: Instant },
    /// Keepalive: the call is unchanged.
    Alive,
    /// Delete the replica.
    Forget(ReplicaDeletionTicket),
}

impl StandbyUpdate {
    /// The update for a checkpoint written at `point`. `is_known` means that the standby has the preceding checkpoint
    /// and can apply a delta.
    pub(super) fn for_checkpoint(
        point: CheckpointKind,
        is_known: bool,
        (number, written, bytes): (u32, Instant, Option<Bytes>),
    ) -> Self {
        if is_known && point == CheckpointKind::Acknowledged && bytes.is_none() {
            Self::Acknowledged { number, written }
        } else {
            Self::State { number, written, bytes }
        }
    }

    fn estimated_bytes(&self) -> usize {
        match self {
            Self::State { bytes, .. } | Self::Second { bytes, .. } => {
                bytes.as_ref().map_or(TYPICAL_CHECKPOINT_BYTES, Bytes::len)
            }
            Self::Acknowledged { .. } | Self::Alive | Self::Forget(_) => 0,
        }
    }
}

impl CheckpointStream {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            queue: Mutex::default(),
            sent: Mutex::default(),
            next_batch_number: AtomicU64::new(0),
            wake: Notify::new(),
            has_lost_batch: AtomicBool::new(false),
            lag: metrics::histogram!("tandem_checkpoint_lag_seconds"),
            waits: metrics::histogram!("tandem_checkpoint_wait_seconds"),
        }
    }

    /// Queues an update. Returns `false` if the queue is full.
    pub(super) fn queue_update(&self, call: CallId, mut item: QueuedStandbyUpdate) -> bool {
        let mut waiting = self.queue.lock();
        let before = waiting.next_batch_due();
        // The runtime's timers fire up to a millisecond late, so an update that arrives after the due time wakes the
        // sender.
        let is_due =
            item.urgency == StandbyUpdateUrgency::Awaited && waiting.urgent_due.is_some_and(|due| due <= item.since);
        let known = waiting.items.get(&call).map(|known| (known.urgency, known.since));
        if known.is_some() && matches!(item.update, StandbyUpdate::Alive) {
            return true;
        }
        // A CDR may be waiting for a release, and releases have their own limit.
        let is_expected =
            matches!(item.update, StandbyUpdate::Forget(ticket) if ticket != ReplicaDeletionTicket::default());
        if known.is_none() && waiting.items.len() >= MAX_QUEUED_UPDATES_PER_STANDBY && !is_expected {
            metrics::counter!("tandem_queue_full_total", "queue" => "checkpoints").increment(1);
            return false;
        }
        if let (Some(_), StandbyUpdate::Acknowledged { number, written }) = (known, &item.update) {
            // The preceding checkpoint may still be queued, so merge both into a full one.
            item.update = StandbyUpdate::State { number: *number, written: *written, bytes: None };
        }
        match (known, item.urgency) {
            // Effects that waited for an earlier checkpoint now wait for this one.
            (Some((StandbyUpdateUrgency::Awaited, since)), _) => {
                item.urgency = StandbyUpdateUrgency::Awaited;
                item.since = since;
            }
            (_, StandbyUpdateUrgency::Awaited) => {
                let due = waiting
                    .last_batch_at
                    .map_or(item.since, |left| item.since.max(left + URGENT_CHECKPOINT_BATCH_INTERVAL));
                waiting.urgent_due = waiting.urgent_due.or(Some(due));
                waiting.urgent.push_back(call);
            }
            (Some((StandbyUpdateUrgency::Gathered, _)), StandbyUpdateUrgency::Gathered) => {}
            (None, StandbyUpdateUrgency::Gathered) => {
                waiting.deferred.push_back(DeferredUpdate { call, due: item.since + CHECKPOINT_BATCH_DELAY })
            }
        }
        waiting.updated = waiting.updated.max(item.since);
        waiting.items.insert(call, item);
        let is_sooner = waiting.next_batch_due().is_some_and(|due| before.is_none_or(|before| due < before));
        drop(waiting);
        if is_sooner || is_due {
            self.wake.notify_one();
        }
        true
    }

    /// Queues the time at which all calls that the standby holds were still up. A standby that gets no keepalives holds
    /// no calls, and is sent nothing.
    pub(super) fn put_watermark(&self, watermark: Instant, now: Instant) {
        let mut waiting = self.queue.lock();
        if now.since(waiting.updated) <= MAX_REPLICA_KEEPALIVE_INTERVAL {
            if waiting.next_batch_due().is_none() {
                self.wake.notify_one();
            }
            let due = waiting.watermark.map_or(now + CHECKPOINT_BATCH_DELAY, |pending| pending.due);
            waiting.watermark = Some(PendingWatermark { watermark, due });
        }
    }

    fn take_watermark(&self) -> Option<Instant> {
        self.queue.lock().watermark.take().map(|pending| pending.watermark)
    }

    /// When the next batch is due, or `None` if the queue is empty.
    fn next_batch_due(&self) -> Option<Instant> {
        self.queue.lock().next_batch_due()
    }

    /// Takes the next batch: the urgent updates, which SIP messages wait for, and other updates that have been queued
    /// long enough. If none is urgent, takes the others regardless of age.
    fn take_batch(&self, now: Instant) -> Vec<(CallId, QueuedStandbyUpdate)> {
        let mut waiting = self.queue.lock();
        let mut batch = Vec::with_capacity(waiting.items.len().min(MAX_CHECKPOINT_BATCH_PREALLOCATION));
        let mut bytes = 0;
        let mut add = |call, item: QueuedStandbyUpdate| {
            bytes += 24 + item.update.estimated_bytes();
            batch.push((call, item));
            bytes < MAX_CHECKPOINT_BATCH_BYTES
        };
        let mut has_room = true;
        let takes_all = waiting.urgent.is_empty();
        while has_room && let Some(call) = waiting.urgent.pop_front() {
            has_room = waiting.items.remove(&call).is_none_or(|item| add(call, item));
        }
        if waiting.urgent.is_empty() {
            waiting.urgent_due = None;
        }
        while has_room
            && let Some(DeferredUpdate { call, .. }) =
                waiting.deferred.pop_front_if(|update| takes_all || update.due <= now + CHECKPOINT_BATCH_DELAY / 2)
        {
            has_room = waiting.items.remove(&call).is_none_or(|item| add(call, item));
        }
        if !batch.is_empty() {
            waiting.last_batch_at = Some(now);
        }
        batch
    }

    /// Returns and clears the flag that a batch was lost.
    pub(super) fn take_lost_flag(&self) -> bool {
        self.has_lost_batch.swap(false, Ordering::Relaxed)
    }
}

impl StandbyUpdateQueue {
    fn next_batch_due(&self) -> Option<Instant> {
        [self.urgent_due, self.deferred.front().map(|update| update.due), self.watermark.map(|pending| pending.due)]
            .into_iter()
            .flatten()
            .min()
    }
}

/// Sends queued updates for as long as the stream is needed.
pub(super) async fn run_stream(host: impl ReplicationHost, stream: Arc<CheckpointStream>) {
    let mut flights = JoinSet::new();
    let timer = tokio::time::sleep(Duration::ZERO);
    tokio::pin!(timer);
    // The timer's current deadline, which most iterations leave unchanged.
    let mut rings = None;
    loop {
        let is_free = flights.len() < MAX_CHECKPOINT_BATCHES_IN_FLIGHT;
        let now = supervise::now().mono;
        let due = stream.next_batch_due();
        if is_free && due.is_some_and(|due| due <= now) {
            let batch = stream.take_batch(now);
            let watermark = stream.take_watermark();
            // On a slow link, watermarks must leave room for checkpoints.
            if !batch.is_empty() || watermark.is_some() && flights.len() < MAX_CHECKPOINT_BATCHES_IN_FLIGHT / 2 {
                start_sending(&mut flights, send_batch(host.clone(), Arc::clone(&stream), batch, watermark)).await;
            }
            continue;
        }
        if let Some(at) = due
            && due != rings
        {
            timer.as_mut().reset(tokio::time::Instant::now() + at.since(now));
            rings = due;
        }
        tokio::select! {
            () = stream.wake.notified(), if is_free => {}
            () = timer.as_mut(), if is_free && due.is_some() => rings = None,
            Some(_) = flights.join_next() => {}
        }
    }
}

/// Starts sending a batch of checkpoints, and polls that future once so that the batch is queued ahead of later ones.
/// Spawned tasks may run out of order. A checkpoint could then arrive after the request to delete it, and the ended
/// call could later be taken over.
async fn start_sending(flights: &mut JoinSet<()>, flight: impl Future<Output = ()> + Send + 'static) {
    let mut flight = Box::pin(flight);
    let begun = poll_fn(|context| Poll::Ready(flight.as_mut().poll(context))).await;
    if begun.is_pending() {
        flights.spawn(flight);
    }
}

async fn send_batch(
    host: impl ReplicationHost,
    stream: Arc<CheckpointStream>,
    mut batch: Vec<(CallId, QueuedStandbyUpdate)>,
    watermark: Option<Instant>,
) {
    let now = supervise::now().mono;
    let mut pieces = Vec::with_capacity(batch.len());
    batch.retain(|(call, item)| {
        let what = to_wire(item, now);
        let is_sent = what.is_some();
        pieces.extend(what.map(|what| ReplicaUpdate { call: *call, what }));
        is_sent
    });
    if batch.is_empty() && watermark.is_none() {
        return;
    }
    let incarnation = NodeIncarnation::of_this_node(host.cluster());
    let batch_number = stream.next_batch_number.fetch_add(1, Ordering::Relaxed);
    if let Some(standby) = decompressing_incarnation(host.cluster(), stream.node) {
        stream.sent.lock().compress_batch([incarnation, standby], batch_number, now, &mut pieces);
    }
    let message = ReplicationMessage::Keep { incarnation, pieces };
    let message = TimedReplicationMessage::new(host.cluster(), now, message).with_watermark(watermark);
    let answer =
        host.cluster().ask_node(stream.node, MessageKind::Checkpoint, message, CHECKPOINT_BATCH_ACK_TIMEOUT).await;
    if batch.is_empty() {
        return;
    }
    let Some(RefusedCheckpointsReply { not }) = answer.as_deref().and_then(RefusedCheckpointsReply::decode) else {
        return on_batch_lost(&host, &stream, batch).await;
    };
    stream.sent.lock().confirm_batch(batch_number, batch.iter().map(|(call, _)| *call), &not);
    record_waits(&stream, &batch);
    let mut driven = 0;
    for (call, item) in batch {
        if let StandbyUpdate::Forget(ticket) = item.update
            && !not.contains(&call)
        {
            host.replication().pending_deletions.confirm_deletion(&host, call, ticket);
        }
        let Some(waiter) = item.waiter else { continue };
        match item.update {
            StandbyUpdate::State { number, .. }
            | StandbyUpdate::Second { number, .. }
            | StandbyUpdate::Acknowledged { number, .. }
                if !not.contains(&call) =>
            {
                if host.replication().on_checkpoint_stored(&host, call, &*waiter, stream.node, number) {
                    // Waking an actor costs more than processing the input, but spreads the work.
                    driven += 1;
                    host.resume_call(call, driven <= MAX_INLINE_CALL_RESUMES);
                }
            }
            // The standby has lost the call or is full. The next scan resends it.
            StandbyUpdate::State { .. }
            | StandbyUpdate::Second { .. }
            | StandbyUpdate::Acknowledged { .. }
            | StandbyUpdate::Alive
                if not.contains(&call) =>
            {
                waiter.with_replica_tracker(|replica| replica.note_replica_lost(stream.node));
                stream.has_lost_batch.store(true, Ordering::Relaxed);
            }
            StandbyUpdate::State { .. }
            | StandbyUpdate::Second { .. }
            | StandbyUpdate::Acknowledged { .. }
            | StandbyUpdate::Alive
            | StandbyUpdate::Forget(_) => {}
        }
    }
}

/// Records how long the updates of a batch that the standby has just confirmed were waiting.
fn record_waits(stream: &CheckpointStream, batch: &[(CallId, QueuedStandbyUpdate)]) {
    let kept = supervise::now().mono;
    let waited = |item: &QueuedStandbyUpdate| kept.since(item.since).as_secs_f64();
    if let Some(lag) = batch.iter().map(|(_, item)| waited(item)).reduce(f64::max) {
        stream.lag.record(lag);
    }
    for (_, item) in batch {
        // No SIP message waits for a secondary replica, whatever its urgency.
        if item.urgency == StandbyUpdateUrgency::Awaited && !matches!(item.update, StandbyUpdate::Second { .. }) {
            stream.waits.record(waited(item));
        }
    }
}

/// The standby's incarnation, if it accepts compressed checkpoints.
fn decompressing_incarnation(cluster: &Cluster, node: NodeId) -> Option<NodeIncarnation> {
    if cluster.mesh()?.protocol_of(node) < COMPRESSED_CHECKPOINT_PROTOCOL {
        return None;
    }
    Some(NodeIncarnation { node, incarnation: cluster.replicated_state().member(node)?.incarnation })
}

/// Handles a batch that the standby did not acknowledge. The next periodic scan resends its checkpoints. Deletion
/// requests are requeued until acknowledged, or the standby could later take over a call that has ended.
async fn on_batch_lost(
    host: &impl ReplicationHost,
    stream: &CheckpointStream,
    batch: Vec<(CallId, QueuedStandbyUpdate)>,
) {
    metrics::counter!("tandem_checkpoint_batches_lost_total").increment(1);
    stream.sent.lock().clear();
    stream.has_lost_batch.store(true, Ordering::Relaxed);
    for (call, item) in batch.into_iter().filter(|(_, item)| matches!(item.update, StandbyUpdate::Forget(_))) {
        // This replaces any later release in the queue, so it must carry the latest ticket.
        if let Some(ticket) = host.replication().pending_deletions.pending_deletion(host, call, stream.node) {
            stream.queue_update(call, QueuedStandbyUpdate { update: StandbyUpdate::Forget(ticket), ..item });
        }
    }
    tokio::time::sleep(CHECKPOINT_BATCH_RETRY_DELAY).await;
}

/// Converts an update to its wire form. Returns `None` if the call no longer has a checkpoint, in which case another
/// update follows.
fn to_wire(item: &QueuedStandbyUpdate, now: Instant) -> Option<ReplicaUpdateKind> {
    let newest = || item.waiter.as_ref()?.latest_checkpoint(supervise::now());
    // The age must be that of the bytes that are sent, because the standby adds it to the talk time.
    let state = |bytes: &Option<Bytes>, written: Instant| {
        let (bytes, written) = bytes.clone().map(|bytes| (bytes, written)).or_else(newest)?;
        (!bytes.is_empty()).then(|| (bytes, millis(now.since(written))))
    };
    Some(match &item.update {
        StandbyUpdate::State { number, written, bytes } => {
            let (bytes, age_ms) = state(bytes, *written)?;
            ReplicaUpdateKind::State { number: *number, age_ms, silent_ms: 0, bytes }
        }
        StandbyUpdate::Second { first, number, written, bytes } => {
            let (bytes, age_ms) = state(bytes, *written)?;
            ReplicaUpdateKind::Second { first: *first, number: *number, age_ms, bytes }
        }
        StandbyUpdate::Acknowledged { number, .. } => ReplicaUpdateKind::Acknowledged { number: *number },
        StandbyUpdate::Alive => ReplicaUpdateKind::Alive,
        StandbyUpdate::Forget(_) => ReplicaUpdateKind::Forget,
    })
}

#[cfg(test)]
mod tests;
