//! Moves this node's calls away during a drain. The shard owner takes each call over as if this node had failed, except
//! that this node keeps relaying media until the parties have switched.
//!
//! A call moves only while it is idle. Once its state is serialised it sends nothing more from here, and it resumes
//! only when it is certain that no other node has it.

use super::successors::{TakeoverNode, TakeoverNodeChooser};
use super::{TAKEOVER_REQUEST_TIMEOUT, records};
use crate::calls::Calls;
use crate::calls::call_ref::CallRef;
use crate::calls::message::{CallHandoverStep, CallMessage};
use crate::cluster::WireFormat as _;
use crate::replication::wire::{
    NodeIncarnation, RefusedCheckpointsReply, ReplicaUpdate, ReplicaUpdateKind, ReplicationMessage,
    TimedReplicationMessage,
};
use ::call::CallId;
use bytes::Bytes;
use mesh::MessageKind;
use placement::{Liveness, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The number of calls that a draining node moves per batch.
const DRAIN_CALLS_PER_BATCH: usize = 20;
/// The same for a node that has lost its uplink. The checkpoints must fit into one message.
const URGENT_DRAIN_CALLS_PER_BATCH: usize = 50;
/// Pause between batches, which limits the rate to 200 calls per second.
const DRAIN_BATCH_PAUSE: Duration = Duration::from_millis(100);

/// Ensures that only one drain pass runs at a time.
#[derive(Default)]
pub(super) struct DrainPassLock {
    is_moving: AtomicBool,
}

impl DrainPassLock {
    /// Starts moving calls to other nodes if this node is draining.
    pub(super) fn follow(&self, here: &Arc<Calls>) {
        if !is_draining(here) || here.directory.is_empty() || self.is_moving.swap(true, Ordering::AcqRel) {
            return;
        }
        let here = Arc::clone(here);
        supervise::spawn(async move {
            supervise::catch_panic("takeover", move_all(&here)).await;
            here.takeover.drain.is_moving.store(false, Ordering::Release);
        });
    }
}

fn is_draining(here: &Calls) -> bool {
    let (me, replicated) = (here.cluster.me(), here.cluster.replicated());
    replicated.member(me).is_some_and(|member| member.liveness == Liveness::Draining)
}

/// Makes one pass over this node's calls and moves those that can move to other nodes.
async fn move_all(here: &Arc<Calls>) {
    let calls: Vec<_> = (0..here.directory.parts()).flat_map(|part| here.directory.part(part)).collect();
    // Calls without an uplink are silent, so only the nodes that take them over set the pace.
    let (batch, pause) = if here.cluster.has_lost_uplink() {
        (URGENT_DRAIN_CALLS_PER_BATCH, Duration::ZERO)
    } else {
        (DRAIN_CALLS_PER_BATCH, DRAIN_BATCH_PAUSE)
    };
    for calls in calls.chunks(batch) {
        if !is_draining(here) {
            return;
        }
        if move_some(here, calls).await {
            tokio::time::sleep(pause).await;
        }
    }
}

/// Moves those of the given calls that can move now. Returns whether there were any.
async fn move_some(here: &Arc<Calls>, calls: &[(CallId, CallRef)]) -> bool {
    let (me, replicated) = (here.cluster.me(), here.cluster.replicated());
    let chooser = TakeoverNodeChooser::new(here);
    let mut by_owner: BTreeMap<TakeoverNode, Vec<(CallId, CallRef, Bytes)>> = BTreeMap::new();
    let is_full = |node| here.cluster.reach.report_matches(node, |report| report.is_full);
    let (are_all_full, is_lost) = (here.cluster.in_service().into_iter().all(is_full), here.cluster.has_lost_uplink());
    for (id, call) in calls.iter().filter(|(_, call)| !are_all_full || call.slot.media().is_none()) {
        // Shards move in paced steps. A silent call does not wait for its own, but goes to a substitute.
        let is_fit = |owner: &NodeId| if *owner == me { is_lost } else { here.cluster.is_up(*owner) };
        let Some(owner) = replicated.shard(id.shard).owner.filter(is_fit) else { continue };
        let Some(state) = pack(call).await else { continue };
        let successor = chooser.successor(owner, *id, &state);
        if successor.node == me {
            call.cast(CallMessage::Move(CallHandoverStep::Stay));
        } else {
            by_owner.entry(successor).or_default().push((*id, call.clone(), state));
        }
    }
    let moved = !by_owner.is_empty();
    for (successor, calls) in by_owner {
        hand(here, successor, calls).await;
    }
    moved
}

/// Serialises a call if it is idle. The call then stops sending.
async fn pack(call: &CallRef) -> Option<Bytes> {
    let (reply, packed) = tokio::sync::oneshot::channel();
    if !call.cast(CallMessage::Move(CallHandoverStep::Pack(reply.into()))) {
        return None;
    }
    packed.await.ok().flatten()
}

async fn hand(here: &Arc<Calls>, successor: TakeoverNode, calls: Vec<(CallId, CallRef, Bytes)>) {
    let piece = |(call, _, bytes): &(CallId, CallRef, Bytes)| {
        // Each checkpoint was just taken and is the last that this node writes.
        let what = ReplicaUpdateKind::State { number: u32::MAX, age_ms: 0, silent_ms: 0, bytes: bytes.clone() };
        ReplicaUpdate { call: *call, what }
    };
    let (incarnation, pieces) = (NodeIncarnation::of(&here.cluster), calls.iter().map(piece).collect());
    let message = if successor.is_substitute {
        ReplicationMessage::Substitute { incarnation, pieces }
    } else {
        ReplicationMessage::Hand { incarnation, pieces }
    };
    let message = TimedReplicationMessage::new(&here.cluster, supervise::now().mono, message);
    let answer = here.cluster.ask(successor.node, MessageKind::Checkpoint, message, TAKEOVER_REQUEST_TIMEOUT).await;
    let known = answer.as_deref().and_then(RefusedCheckpointsReply::decode).map(|kept| kept.not);
    for (id, call, _) in calls {
        let has_left = match &known {
            Some(not) => !not.contains(&id),
            None => has_left(here, id).await,
        };
        call.cast(CallMessage::Move(if has_left { CallHandoverStep::Left } else { CallHandoverStep::Stay }));
    }
}

/// Queries all nodes until it is certain whether the call was taken over. The call stays suspended meanwhile, so two
/// nodes never serve it.
async fn has_left(here: &Arc<Calls>, id: CallId) -> bool {
    loop {
        if let Some((taken, undecided)) = records::ask_all(here, &[id]).await
            && undecided.is_empty()
        {
            return taken.contains(&id);
        }
        tokio::time::sleep(DRAIN_BATCH_PAUSE).await;
    }
}
