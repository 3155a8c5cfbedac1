//! Starts the calls that this node takes over, at the pace of their peers' responses.
//!
//! Their channels are counted at once, before the trunk's coordinator releases the failed node's quota.

use super::{Takeover, count_takeover};
use crate::calls::message::CallMessage;
use crate::calls::slot::{CallSlot, TentativeTakeover};
use crate::replication::store::ReplicaEntry;
use crate::replication::wire::{GIVE_BACK_PROTOCOL, NodeIncarnation};
use ::call::effect::TakeoverReinviteResponse;
use ::call::{Call, CallId};
use ::trunk::pacing::{PeerTakeoverResponse, TakeoverPacer, TakeoverPriority, TakeoverRequests};
use ownership::State;
use parking_lot::Mutex;
use primitives::clock::Instant;
use rustc_hash::FxHashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use trace::CallTakeoverReason;

/// The most jitter, in milliseconds, that spreads out the first re-INVITEs when several nodes take over one node's
/// calls.
const MAX_TAKEOVER_REINVITE_JITTER_MS: u64 = 40;
/// The polling interval of the pacer, which limits the rate of takeover re-INVITEs.
const TAKEOVER_PACER_INTERVAL: Duration = Duration::from_millis(10);

/// Where a call comes from, which is also all that is needed to give it back.
#[derive(Clone)]
pub(crate) struct TakeoverOrigin {
    /// The node that may still have the call.
    pub(super) former: NodeIncarnation,
    /// Its last checkpoint.
    pub(super) entry: ReplicaEntry,
    /// A node that could not be asked may have had the call since.
    pub(super) has_unasked_owner: bool,
    /// Another node has postponed the takeover before, and what it learned from the parties is lost.
    pub(super) was_postponed_elsewhere: bool,
}

/// A call that is about to be taken over.
pub(super) struct RestoredCall {
    pub(super) call: Box<Call>,
    pub(super) slot: Arc<CallSlot>,
    /// The messages that the call gets right after its takeover.
    pub(super) messages: Vec<CallMessage>,
    /// When this node got the checkpoint.
    pub(super) since: Instant,
}

/// A call that waits for the pacer.
struct QueuedCall {
    restored: RestoredCall,
    /// When it was last known to be up.
    alive: Instant,
}

/// The takeovers that have not sent their re-INVITEs yet.
pub(super) struct TakeoverQueue {
    pacer: Mutex<TakeoverPacer<QueuedCall>>,
    /// The IDs of those calls, until they are in the directory.
    ids: Mutex<FxHashSet<CallId>>,
    is_pacing: AtomicBool,
}

impl Default for TakeoverQueue {
    fn default() -> Self {
        let pacer = Mutex::new(TakeoverPacer::new(supervise::now().mono));
        Self { pacer, ids: Mutex::default(), is_pacing: AtomicBool::new(false) }
    }
}

impl TakeoverQueue {
    pub(super) fn has_call(&self, call: CallId) -> bool {
        self.ids.lock().contains(&call)
    }

    pub(super) fn count_channels(&self, trunk: &str) -> usize {
        self.pacer.lock().iter().map(|queued| queued.restored.slot.count_channels_of(trunk)).sum()
    }

    /// Reports a peer's response to a takeover re-INVITE to the pacer, which adapts the rate of further takeovers.
    pub(super) fn note_response(&self, now: Instant, id: CallId, peer: SocketAddr, outcome: TakeoverReinviteResponse) {
        let response = match outcome {
            TakeoverReinviteResponse::Answered | TakeoverReinviteResponse::Gone => PeerTakeoverResponse::Success,
            TakeoverReinviteResponse::Busy | TakeoverReinviteResponse::Silent => PeerTakeoverResponse::Failure,
        };
        self.pacer.lock().on_response(now, id.call, peer, response);
    }
}

impl Takeover {
    /// The number of other nodes' calls that are queued for takeover on this node.
    pub(crate) fn queued_count(&self) -> usize {
        self.queue.pacer.lock().len()
    }

    pub(super) fn create_slot(&self, call: &Call, state: State) -> Arc<CallSlot> {
        let slot = CallSlot::new(call.pending_caller_invite().and_then(|invite| self.calls.invite_key(invite)));
        slot.set_ownership(state);
        Arc::new(slot)
    }

    /// Counts the channels of a restored call, even above their limits, unless it holds them already.
    pub(super) fn force_acquire_channels(&self, slot: &CallSlot, call: &Call) {
        if !slot.holds_channel_or_media() {
            self.effects.adopt_channels(slot, call);
        }
    }

    /// Counts a restored call's channels and credit, replicates it, and queues it for the pacer.
    pub(super) fn enqueue_takeover(self: &Arc<Self>, origin: TakeoverOrigin, mut restored: RestoredCall) {
        let RestoredCall { call, slot, since, .. } = &mut restored;
        let id = call.id();
        let now = supervise::now();
        let node = origin.former.node;
        let replicated = self.cluster.replicated_state();
        let has_failed = origin.former.is_over(&replicated);
        self.force_acquire_channels(slot, call);
        self.effects.adopt_reservations(slot, call, has_failed.then_some(node));
        if node != self.cluster.own_node_id() {
            call.prepare_to_leave_node(node, !has_failed);
        }
        let reason = if has_failed { CallTakeoverReason::NodeLost } else { CallTakeoverReason::Drain };
        self.effects.traces.came(call, &mut slot.lock_for_turn().data.trace, now, (node, reason));
        // A node without an uplink is still reachable within the cluster, but may have missed hangups and audio.
        let reach = &self.cluster.reachability;
        let alive = reach.uplink_lost_since(node).map_or(origin.entry.alive, |since| since.min(origin.entry.alive));
        let has_lost_audio = has_failed || reach.is_unreachable(node);
        // A closed SIP port shows that the machine has outlived the process.
        if has_failed && self.silent_nodes.is_node_running(node) == Some(false) {
            call.start_audio_gap_tracking_after_crash(now, alive, relay::CRASH_FORWARDING_PERIOD);
        } else {
            call.start_audio_gap_tracking_on_takeover(now, has_lost_audio.then_some(alive));
        }
        // A draining node of an earlier release drops the call a few seconds after the handover.
        let waits = has_failed || replicated.member(node).is_some_and(|member| member.protocol >= GIVE_BACK_PROTOCOL);
        let may_go_back = slot.ownership().is_tentative() && waits && call.can_be_given_back();
        // Only this node has the call now, so replicate it to the standby before contacting its peers.
        self.calls.replicate_entry(
            id,
            slot,
            &origin.entry.with_awaited_former_node(may_go_back.then_some(origin.former)),
            alive,
        );
        slot.with_replica_tracker(|replica| replica.note_taken_over(alive));
        slot.lock_for_turn().data.has_unasked_owner = origin.has_unasked_owner;
        if may_go_back {
            call.mark_takeover_tentative();
            slot.lock_for_turn().data.tentative = Some(Box::new(TentativeTakeover { origin, rows: Vec::new() }));
        }
        // A few calls are no burst for their peers, and would only stay silent for longer.
        let jitter_range_ms = MAX_TAKEOVER_REINVITE_JITTER_MS.min(self.queued_count() as u64 + 1);
        let requests = TakeoverRequests {
            call: id.call,
            peers: call.takeover_peer_addresses(),
            is_ringing: !call.is_answered(),
            not_before: *since + Duration::from_millis(id.call % jitter_range_ms),
        };
        let priority = if call.is_emergency() {
            TakeoverPriority::Emergency
        } else if !call.is_answered() || (call.is_relayed() && has_lost_audio) {
            TakeoverPriority::Silent
        } else {
            TakeoverPriority::Audible
        };
        self.queue.ids.lock().insert(id);
        self.queue.pacer.lock().push(QueuedCall { restored, alive }, priority, requests);
        if !self.queue.is_pacing.swap(true, Ordering::AcqRel) {
            supervise::spawn(Arc::clone(self).pace_takeovers());
        }
    }

    /// Starts the queued calls at the rate that the pacer allows, until the queue is empty.
    async fn pace_takeovers(self: Arc<Self>) {
        let TakeoverQueue { pacer, is_pacing, .. } = &self.queue;
        loop {
            if let Some(at) = self.calls.last_delayed_request() {
                pacer.lock().on_delayed_request(at);
            }
            let due = pacer.lock().due(supervise::now().mono);
            for queued in due {
                self.start_call(queued).await;
            }
            if pacer.lock().is_empty() {
                is_pacing.store(false, Ordering::Release);
                // A call queued between the check and clearing the flag would otherwise wait for the next one.
                if pacer.lock().is_empty() || is_pacing.swap(true, Ordering::AcqRel) {
                    return;
                }
            }
            tokio::time::sleep(TAKEOVER_PACER_INTERVAL).await;
        }
    }

    async fn start_call(&self, QueuedCall { restored, alive }: QueuedCall) {
        let RestoredCall { call, slot, messages, .. } = restored;
        let id = call.id();
        let is_answered = call.is_answered();
        let start = async { self.calls.start_call(id, Arc::clone(&slot), call, alive) };
        if supervise::catch_panic("takeover", start).await != Some(true) {
            count_takeover("refused");
            self.calls.discard_slot(id, &slot);
        } else if !is_answered {
            // No re-INVITE is sent, so the outcome is taken from the CDR.
            count_takeover("ringing");
        }
        for message in messages {
            self.calls.deliver_message(id, message);
        }
        self.queue.ids.lock().remove(&id);
    }
}
