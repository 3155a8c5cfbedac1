//! Takes over the calls of nodes that were fenced, have restarted or were removed. This node restores the calls in its
//! own shards and forwards the other checkpoints to their shards' owners.
//!
//! Only a shard's owner takes its calls, and Raft moves the shard only after the failed node's lease has expired, so no
//! call has two owners ([`super::successors`] has the one exception). Channels are counted at once, before the trunk's
//! leader releases the failed node's quota; the re-INVITEs are paced.

use super::secondary_replicas::{SecondaryReplicaVerdict, ShardOwnersSinceFailure, verdict_on_primary};
use super::successors::{TakeoverNode, TakeoverNodeChoices, TakeoverNodeChooser};
use super::{TAKEOVER_REQUEST_TIMEOUT, ports};
use crate::calls::Calls;
use crate::calls::message::{CallHandoverStep, CallMessage};
use crate::calls::slot::CallSlot;
use crate::cluster::WireFormat as _;
use crate::replication::store::ReplicaEntry;
use crate::replication::wire::{
    NodeIncarnation, RefusedCheckpointsReply, ReplicaUpdate, ReplicationMessage, TakeoverClaimsReply,
    TimedReplicationMessage,
};
use crate::transport::DispatchMode;
use ::call::effect::TakeoverReinviteResponse;
use ::call::{Call, CallId};
use ::trunk::pacing::{self, TakeoverPacer, TakeoverPriority, TakeoverRequests};
use mesh::MessageKind;
use parking_lot::Mutex;
use placement::{Cluster as Replicated, NodeId};
use primitives::clock::Instant;
use rustc_hash::FxHashSet;
use sip::peek::UnparsedMessagePeek;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use trace::CallTakeoverReason;

/// The target size of one inter-node message that hands over checkpoints, in bytes.
const CHECKPOINT_HANDOVER_MESSAGE_BYTES: usize = 256 << 10;
/// The most calls listed in one query to another node.
const CALLS_PER_TAKEOVER_QUERY: usize = 1_024;
/// The jitter, in milliseconds, that spreads out the first re-INVITEs when several nodes take over one node's calls.
const TAKEOVER_REINVITE_JITTER_MS: u64 = 40;
/// The polling interval of the pacer, which limits the rate of takeover re-INVITEs.
const TAKEOVER_PACER_INTERVAL: Duration = Duration::from_millis(10);

/// A failed node's call is not taken over if its last checkpoint or keepalive is this much older than that node's last
/// message. The call has then presumably ended, and the request to delete its checkpoint was lost. In doubtful cases
/// the parties' responses decide.
const MAX_TAKEOVER_CHECKPOINT_AGE: Duration = Duration::from_secs(15);
/// A failed node's unanswered call is not routed again if it has had no update for this long, because it may have been
/// answered or cancelled meanwhile.
pub(super) const MAX_UNANSWERED_TAKEOVER_AGE: Duration = Duration::from_secs(6);

/// The result of trying to take over a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TakeoverClaimOutcome {
    /// The call was taken over.
    Now,
    /// This node already had the call.
    Before,
    /// This node cannot serve the call yet, has no ports for it, or still has an instance of it from a previous
    /// incarnation or a drain.
    NotYet,
    /// No node can take the call over.
    Never,
}

/// A call that is about to be taken over.
pub(super) struct RestoredCall {
    pub(super) call: Box<Call>,
    pub(super) slot: Arc<CallSlot>,
    /// A message that the call gets right after its takeover.
    pub(super) first: Option<CallMessage>,
    /// When this node got the checkpoint.
    pub(super) since: Instant,
}

impl RestoredCall {
    pub(super) fn new(here: &Calls, call: Box<Call>) -> Self {
        Self { slot: Arc::new(slot_for(here, &call)), call, first: None, since: supervise::now().mono }
    }
}

pub(super) fn slot_for(here: &Calls, call: &Call) -> CallSlot {
    CallSlot::new(call.invite().and_then(UnparsedMessagePeek::of).map(|peek| here.directory.key(&peek.whole())))
}

/// Counts the channels of a restored call, even above their limits, unless it holds them already.
pub(super) fn count_channels(here: &Calls, slot: &CallSlot, call: &Call) {
    if slot.holds_any() {
        return;
    }
    for trunk in call.channels() {
        slot.took(&trunk.name);
        here.effects.trunks.adopt(trunk);
    }
    here.effects.adopt_pools(slot, call);
}

/// A taken-over call that is queued until the pacer lets it send its re-INVITEs.
struct PacedTakeoverCall {
    id: CallId,
    call: Box<Call>,
    slot: Arc<CallSlot>,
    first: Option<CallMessage>,
    alive: Instant,
    /// The call is unanswered, and will be routed again.
    is_ringing: bool,
}

/// A failed node's call whose replica on this node may be redundant, and the nodes to ask whether they have
/// already taken it over.
struct PossiblyTakenOverCall {
    call: CallId,
    /// The epoch of the call's shard.
    epoch: u32,
    nodes: Vec<NodeId>,
}

/// Takeovers in progress on this node.
pub(super) struct TakeoversInProgress {
    waiting: Mutex<TakeoverPacer<PacedTakeoverCall>>,
    /// The IDs of the taken-over calls that are queued to send their re-INVITEs.
    names: Mutex<FxHashSet<CallId>>,
    is_pacing: AtomicBool,
    /// The failed nodes, by incarnation, whose calls this node is currently handing to other nodes.
    handing: Mutex<FxHashSet<NodeIncarnation>>,
    /// The failed nodes, by incarnation, about whose calls this node is currently querying other nodes.
    asking: Mutex<FxHashSet<NodeIncarnation>>,
    second_copies: Mutex<ShardOwnersSinceFailure>,
    choices: TakeoverNodeChoices,
}

impl Default for TakeoversInProgress {
    fn default() -> Self {
        Self {
            waiting: Mutex::new(TakeoverPacer::new(supervise::now().mono)),
            names: Mutex::default(),
            is_pacing: AtomicBool::new(false),
            handing: Mutex::default(),
            asking: Mutex::default(),
            second_copies: Mutex::default(),
            choices: TakeoverNodeChoices::default(),
        }
    }
}

impl TakeoversInProgress {
    /// Whether a call has been taken over and is still queued to send its re-INVITEs.
    pub(super) fn has(&self, call: CallId) -> bool {
        self.names.lock().contains(&call)
    }

    /// Distributes the checkpoints stored for failed or restarted nodes to the nodes that take their calls over.
    pub(super) fn follow(&self, here: &Arc<Calls>) {
        let replicated = here.cluster.replicated();
        self.second_copies.lock().retain(|incarnation| incarnation.is_over(&replicated));
        let incarnations = here.replication.kept.incarnations();
        self.choices.retain(&incarnations);
        for incarnation in incarnations {
            if incarnation.is_over(&replicated) {
                self.share_out(here, &replicated, incarnation);
            }
        }
    }

    /// Passes each stored call of a failed or restarted node to its shard's owner, once the call is due for takeover.
    fn share_out(&self, here: &Arc<Calls>, replicated: &Replicated, incarnation: NodeIncarnation) {
        let now = supervise::now().mono;
        let (mut due, mut doubtful) = (Vec::new(), Vec::new());
        {
            let mut second_copies = self.second_copies.lock();
            for (call, first) in here.replication.kept.of(incarnation) {
                let shard = replicated.shard(call.shard);
                let is_up = |node| here.cluster.is_up(node);
                let verdict = match first {
                    Some(first) => second_copies.verdict(now, incarnation, (call.shard, shard), first, is_up),
                    None => verdict_on_primary(incarnation, call.epoch, shard, |node| {
                        node != here.cluster.me() && is_up(node)
                    }),
                };
                match verdict {
                    SecondaryReplicaVerdict::Wait => {}
                    SecondaryReplicaVerdict::Give => due.push(call),
                    SecondaryReplicaVerdict::Ask(mut nodes) => {
                        nodes.extend(here.cluster.reach.hosts().into_iter().filter(|host| here.cluster.is_up(*host)));
                        doubtful.push(PossiblyTakenOverCall { call, epoch: shard.epoch, nodes });
                    }
                }
            }
        }
        self.give(here, replicated, incarnation, due);
        if !doubtful.is_empty() && self.asking.lock().insert(incarnation) {
            let here = Arc::clone(here);
            supervise::spawn(async move {
                let claim = async {
                    let last = last_copies(&here, incarnation, doubtful).await;
                    here.takeover.claims.give(&here, &here.cluster.replicated(), incarnation, last);
                };
                supervise::catch_panic("takeover", claim).await;
                here.takeover.claims.asking.lock().remove(&incarnation);
            });
        }
    }

    /// Takes over those of a failed node's `calls` that fall to this node, and hands the others to the nodes chosen for
    /// them, usually their shards' owners.
    fn give(&self, here: &Arc<Calls>, replicated: &Replicated, incarnation: NodeIncarnation, calls: Vec<CallId>) {
        let me = here.cluster.me();
        let mut others: BTreeMap<TakeoverNode, Vec<CallId>> = BTreeMap::new();
        let (chooser, mut taken) = (TakeoverNodeChooser::new(here), 0_u64);
        for call in calls {
            match self.choices.successor(&chooser, incarnation, call) {
                Some(TakeoverNode { node, is_substitute }) if node == me => {
                    let kept = here.replication.kept.some(incarnation, &[call]).pop();
                    let took = kept.map_or(TakeoverClaimOutcome::Never, |(_, entry)| {
                        self.accept(here, incarnation, call, &entry, is_substitute)
                    });
                    if took == TakeoverClaimOutcome::NotYet {
                        self.choices.reopen(incarnation, call);
                    } else {
                        here.replication.kept.remove(incarnation, call);
                    }
                    taken += u64::from(took == TakeoverClaimOutcome::Now);
                }
                Some(successor) if here.cluster.is_up(successor.node) => {
                    others.entry(successor).or_default().push(call)
                }
                Some(_) | None => {}
            }
        }
        if taken > 0 {
            let name = replicated.member(incarnation.node).map_or("", |member| &*member.name);
            tracing::warn!(node = name, calls = taken, "takeover: taking over the calls of a failed node");
        }
        if !others.is_empty() && self.handing.lock().insert(incarnation) {
            let here = Arc::clone(here);
            supervise::spawn(async move {
                for (successor, calls) in others {
                    supervise::catch_panic("takeover", hand_on(&here, incarnation, successor, calls)).await;
                }
                here.takeover.claims.handing.lock().remove(&incarnation);
            });
        }
    }

    /// Takes over calls sent by a standby or a draining node. Returns those that this node cannot accept.
    pub(super) fn inherit(
        &self,
        here: &Arc<Calls>,
        incarnation: NodeIncarnation,
        entries: Vec<(CallId, ReplicaEntry)>,
        is_substitute: bool,
    ) -> Vec<CallId> {
        let mut not = Vec::new();
        for (call, entry) in entries {
            // An unreadable checkpoint is not rejected, since resending it would not help.
            if self.accept(here, incarnation, call, &entry, is_substitute) == TakeoverClaimOutcome::NotYet {
                not.push(call);
            }
        }
        not
    }

    /// Takes a call over if this node is the owner of its shard or that owner's substitute.
    fn accept(
        &self,
        here: &Arc<Calls>,
        incarnation: NodeIncarnation,
        id: CallId,
        entry: &ReplicaEntry,
        is_substitute: bool,
    ) -> TakeoverClaimOutcome {
        let now = supervise::now().mono;
        let may = if is_substitute { here.cluster.holds_lease(now) } else { here.cluster.acts_for(id.shard, now) };
        // The sender deletes the checkpoint of an accepted call, so a call that cannot start here would be lost.
        let took = if may && here.has_supervisor(id) {
            self.take(here, incarnation, id, entry)
        } else {
            TakeoverClaimOutcome::NotYet
        };
        if is_substitute && took == TakeoverClaimOutcome::Now {
            here.cluster.reach.add_guest(id);
            metrics::counter!("tandem_calls_redirected_total", "stage" => "takeover").increment(1);
        }
        took
    }

    /// Takes over a call, unless this node already has it.
    fn take(
        &self,
        here: &Arc<Calls>,
        incarnation: NodeIncarnation,
        id: CallId,
        entry: &ReplicaEntry,
    ) -> TakeoverClaimOutcome {
        let now = supervise::now();
        let silent = here.takeover.last_heard(incarnation.node).since(entry.alive);
        // The failed node may itself only have waited for another.
        let incarnation = entry.former().unwrap_or(incarnation);
        if let Some(place) = here.directory.find(id) {
            // This node's own checkpoint has come back. The call that is still here is newer, and resumes once no
            // replica remains.
            if incarnation.node == here.cluster.me() && place.slot().is_in_doubt(here.cluster.incarnation()) {
                return TakeoverClaimOutcome::Before;
            }
            // An instance from this node's previous incarnation must be dropped first.
            if place.slot().is_of_former_incarnation(here.cluster.incarnation()) {
                place.hand(here, id, CallMessage::Move(CallHandoverStep::GiveUp), DispatchMode::Queued);
                return TakeoverClaimOutcome::NotYet;
            }
            // A drained call is returning while this node still relays its media, which will end shortly.
            return if place.slot().has_left() { TakeoverClaimOutcome::NotYet } else { TakeoverClaimOutcome::Before };
        }
        // A call that has left the directory without being abandoned has ended here, so the checkpoint is outdated.
        let records = &here.effects.records;
        if here.takeover.postponed.has(id) || self.has(id) || records.is_deferred(id) || records.has_retaken(id) {
            return TakeoverClaimOutcome::Before;
        }
        let call = match here.contexts.restore(&entry.state(), now.mono.since(entry.written), now) {
            Ok(call) => Box::new(call),
            Err(error) => {
                tracing::error!(call = %id, %error, "takeover: a checkpoint from a failed node is unreadable; the call is lost");
                metrics::counter!("tandem_takeover_calls_total", "result" => "unreadable").increment(1);
                return TakeoverClaimOutcome::Never;
            }
        };
        let (age, is_ringing) = (now.mono.since(entry.alive), !call.is_answered());
        // This node has answered the call before its restart, with a callee that the checkpoint lacks.
        if is_ringing && !call.caller_has_dialog() && records.waiting_duration_ms(id) > Some(0) {
            return TakeoverClaimOutcome::Never;
        }
        let is_stale = silent > MAX_TAKEOVER_CHECKPOINT_AGE || is_ringing && age > MAX_UNANSWERED_TAKEOVER_AGE;
        if !is_stale && !ports::admit(here, incarnation, &call, age) {
            return TakeoverClaimOutcome::NotYet;
        }
        call.invite().into_iter().for_each(|invite| here.takeover.invites.insert(invite));
        if is_stale {
            tracing::debug!(call = %id, ?silent, "takeover: skipping a call of a failed node; its checkpoint is so old that the call has probably ended");
            metrics::counter!("tandem_takeover_calls_total", "result" => "stale").increment(1);
            if is_ringing
                && silent <= MAX_TAKEOVER_CHECKPOINT_AGE
                && !here.takeover.postponed.insert(here, incarnation, &call, entry)
            {
                super::reclaim::end_unseen(here, *call, entry.alive);
            }
            return TakeoverClaimOutcome::Never;
        }
        if !here.takeover.postponed.insert(here, incarnation, &call, entry) {
            self.enqueue(here, incarnation, RestoredCall::new(here, call), entry, is_ringing);
        }
        TakeoverClaimOutcome::Now
    }

    /// Counts a restored call's channels, replicates it, and queues it for the pacer.
    pub(super) fn enqueue(
        &self,
        here: &Arc<Calls>,
        incarnation: NodeIncarnation,
        RestoredCall { mut call, slot, first, since }: RestoredCall,
        entry: &ReplicaEntry,
        is_ringing: bool,
    ) {
        let (id, now) = (call.id(), supervise::now());
        count_channels(here, &slot, &call);
        let has_failed = incarnation.is_over(&here.cluster.replicated());
        here.effects.adopt_reservations(&slot, &call, has_failed.then_some(incarnation.node));
        let why = if has_failed { CallTakeoverReason::NodeLost } else { CallTakeoverReason::Drain };
        if incarnation.node != here.cluster.me() {
            call.leave_node(incarnation.node, matches!(why, CallTakeoverReason::Drain));
        }
        here.effects.traces.came(&call, &mut slot.turn().memory.trace, now, (incarnation.node, why));
        // A node without an uplink is still reachable within the cluster, but may have missed hangups and audio.
        let reach = &here.cluster.reach;
        let alive = reach.lost_since(incarnation.node).map_or(entry.alive, |since| since.min(entry.alive));
        // A closed SIP port shows that the machine has outlived the process.
        if has_failed && here.takeover.health.is_running(incarnation.node) == Some(false) {
            call.adopt_audio_after_crash(now, alive, relay::CRASH_FORWARDING_PERIOD);
        } else {
            call.adopt_audio(now, (has_failed || reach.is_unreachable(incarnation.node)).then_some(alive));
        }
        // Only this node has the call now, so replicate it to the standby before contacting its peers.
        here.replication.renew(here, id, &*slot, &entry.waiting_for(None), alive);
        slot.replica(|replica| replica.came(alive));
        let not_before = since + Duration::from_millis(id.call % TAKEOVER_REINVITE_JITTER_MS);
        let requests =
            TakeoverRequests { call: id.call, peers: call.peers(), is_ringing: !call.is_answered(), not_before };
        let is_silent = is_ringing || call.is_relayed() && (has_failed || reach.is_unreachable(incarnation.node));
        let priority = match (call.is_emergency(), is_silent) {
            (true, _) => TakeoverPriority::Emergency,
            (false, true) => TakeoverPriority::Silent,
            (false, false) => TakeoverPriority::Audible,
        };
        self.names.lock().insert(id);
        self.waiting.lock().push(PacedTakeoverCall { id, call, slot, first, alive, is_ringing }, priority, requests);
        self.pace(here);
    }

    /// Handles calls that the parties have ended on the former owner: drops their replicas and hangs up those already
    /// taken over. Returns the calls that are still queued and cannot be ended yet.
    pub(super) fn end(&self, here: &Arc<Calls>, calls: &[CallId]) -> Vec<CallId> {
        let mut not = Vec::new();
        for call in calls.iter().copied() {
            here.replication.kept.drop_call(call);
            here.takeover.postponed.remove(here, call);
            if self.has(call) {
                not.push(call);
            } else if here.hangup(call, ::call::record::CDR_REASON_ENDED_ELSEWHERE) {
                metrics::counter!("tandem_takeover_calls_total", "result" => "ended_elsewhere").increment(1);
            }
        }
        not
    }

    /// Resumes the queued taken-over calls at the rate that the pacer allows, until the queue is empty.
    fn pace(&self, here: &Arc<Calls>) {
        if self.is_pacing.swap(true, Ordering::AcqRel) {
            return;
        }
        let here = Arc::clone(here);
        supervise::spawn(async move {
            let claims = &here.takeover.claims;
            loop {
                let now = supervise::now().mono;
                if let Some(at) = here.overload.last_delayed_request() {
                    claims.waiting.lock().on_delayed_request(at);
                }
                let due = claims.waiting.lock().due(now);
                for orphan in due {
                    let PacedTakeoverCall { id, call, slot, first, alive, is_ringing } = orphan;
                    let adopt = async { here.adopt(id, Arc::clone(&slot), call, alive).is_ok() };
                    if supervise::catch_panic("takeover", adopt).await != Some(true) {
                        metrics::counter!("tandem_takeover_calls_total", "result" => "refused").increment(1);
                        if here.directory.find(id).is_some() {
                            // The call is already running here, so leave it in place.
                            here.effects.give_back(&slot);
                        } else {
                            here.forget(id, &slot);
                        }
                    } else if is_ringing {
                        // No re-INVITE is sent, so the outcome is taken from the CDR.
                        metrics::counter!("tandem_takeover_calls_total", "result" => "ringing").increment(1);
                    }
                    if let Some((message, place)) = first.zip(here.directory.find(id)) {
                        place.hand(&here, id, message, DispatchMode::Queued);
                    }
                    claims.names.lock().remove(&id);
                }
                if claims.waiting.lock().is_empty() {
                    claims.is_pacing.store(false, Ordering::Release);
                    // A call queued between the check and clearing the flag would otherwise wait for the next one.
                    if claims.waiting.lock().is_empty() || claims.is_pacing.swap(true, Ordering::AcqRel) {
                        return;
                    }
                }
                tokio::time::sleep(TAKEOVER_PACER_INTERVAL).await;
            }
        });
    }

    /// The number of a trunk's channels held by taken-over calls that are still queued.
    pub(super) fn holds(&self, trunk: &str) -> usize {
        self.waiting.lock().iter().map(|orphan| orphan.slot.holds(trunk)).sum()
    }

    /// Reports a peer's response to a takeover re-INVITE to the pacer, which adapts the rate of further takeovers.
    pub(super) fn on_response(&self, now: Instant, id: CallId, peer: SocketAddr, outcome: TakeoverReinviteResponse) {
        let response = match outcome {
            TakeoverReinviteResponse::Answered | TakeoverReinviteResponse::Gone => {
                pacing::PeerTakeoverResponse::Success
            }
            TakeoverReinviteResponse::Busy | TakeoverReinviteResponse::Silent => pacing::PeerTakeoverResponse::Failure,
        };
        self.waiting.lock().on_response(now, id.call, peer, response);
    }

    /// The number of taken-over calls that are queued to send their re-INVITEs.
    pub(super) fn len(&self) -> usize {
        self.waiting.lock().len()
    }
}

/// Queries other nodes about calls whose replicas here may be redundant. Drops the calls that a node has taken
/// over, and returns those that none has. A node that does not reply is queried again on the next scan.
async fn last_copies(
    here: &Arc<Calls>,
    incarnation: NodeIncarnation,
    doubtful: Vec<PossiblyTakenOverCall>,
) -> Vec<CallId> {
    let mut questions: BTreeMap<NodeId, Vec<CallId>> = BTreeMap::new();
    for PossiblyTakenOverCall { call, nodes, .. } in &doubtful {
        nodes.iter().for_each(|node| questions.entry(*node).or_default().push(*call));
    }
    let mut stay = FxHashSet::default();
    for (node, calls) in questions {
        for calls in calls.chunks(CALLS_PER_TAKEOVER_QUERY) {
            let message =
                ReplicationMessage::Ask { incarnation: NodeIncarnation::of(&here.cluster), calls: calls.to_vec() };
            let answer = here.cluster.ask(node, MessageKind::Checkpoint, message, TAKEOVER_REQUEST_TIMEOUT).await;
            let Some(TakeoverClaimsReply { taken, postponed, .. }) =
                answer.as_deref().and_then(TakeoverClaimsReply::decode)
            else {
                stay.extend(calls.iter().copied());
                continue;
            };
            for call in taken.into_iter().chain(postponed) {
                here.replication.kept.remove(incarnation, call);
                stay.insert(call);
            }
        }
    }
    // If the shard has moved meanwhile, yet another node may have taken the call over.
    let replicated = here.cluster.replicated();
    let is_last = |doubtful: &PossiblyTakenOverCall| {
        !stay.contains(&doubtful.call) && replicated.shard(doubtful.call.shard).epoch == doubtful.epoch
    };
    doubtful.into_iter().filter(is_last).map(|doubtful| doubtful.call).collect()
}

/// Hands calls to the node that takes them over. Calls that it does not accept stay here and are retried.
async fn hand_on(here: &Arc<Calls>, incarnation: NodeIncarnation, successor: TakeoverNode, calls: Vec<CallId>) {
    let (mut rest, choices) = (&calls[..], &here.takeover.claims.choices);
    while !rest.is_empty() {
        let (mut bytes, mut count) = (0, 0);
        let (now, mut pieces) = (supervise::now().mono, Vec::new());
        while bytes < CHECKPOINT_HANDOVER_MESSAGE_BYTES && count < rest.len() {
            for (call, entry) in here.replication.kept.some(incarnation, &rest[count..=count]) {
                if choices.offer(incarnation, call, successor) {
                    bytes += entry.size();
                    pieces.push(entry.piece(call, now));
                }
            }
            count += 1;
        }
        let sent: Vec<CallId> = pieces.iter().map(|piece: &ReplicaUpdate| piece.call).collect();
        let message = if successor.is_substitute {
            ReplicationMessage::Substitute { incarnation, pieces }
        } else {
            ReplicationMessage::Inherit { incarnation, pieces }
        };
        let message = TimedReplicationMessage::new(&here.cluster, now, message);
        let answer = here.cluster.ask(successor.node, MessageKind::Checkpoint, message, TAKEOVER_REQUEST_TIMEOUT).await;
        let Some(RefusedCheckpointsReply { not }) = answer.as_deref().and_then(RefusedCheckpointsReply::decode) else {
            return;
        };
        for call in sent {
            if not.contains(&call) {
                choices.refused(incarnation, call);
            } else {
                here.replication.kept.remove(incarnation, call);
            }
        }
        rest = &rest[count..];
    }
}
