//! Moves this node's calls away during a drain. The successor takes each call over as if this node had failed, except
//! that this node keeps the call until both parties have moved.
//!
//! A call is offered only while it is idle, and after its parties have responded to OPTIONS. One that no longer gets
//! SIP, for example behind a firewall that has forgotten its flow, would otherwise lose its audio.

use super::Takeover;
use super::offers::input_for_reply;
use super::successors::{Successor, SuccessorChooser};
use crate::calls::call_ref::CallRef;
use crate::calls::message::{CallMessage, OwnershipMessage};
use crate::replication::wire::{ReplicaUpdate, ReplicaUpdateKind};
use ::call::{CallId, PartyToReachOnTakeover};
use bytes::Bytes;
use ownership::{Action, Input};
use parking_lot::Mutex;
use placement::{Liveness, NodeId};
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use sip::Flow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The number of calls that a draining node moves per batch.
const DRAIN_CALLS_PER_BATCH: usize = 20;
/// The same for a node that has lost its uplink. The checkpoints must fit into one message.
const URGENT_DRAIN_CALLS_PER_BATCH: usize = 50;
/// The interval between batches, which limits the rate to 200 calls per second.
const DRAIN_BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a batch waits for its parties. The calls of slower ones move in a later pass.
const DRAIN_BATCH_PROBE_WAIT: Duration = Duration::from_millis(300);
/// After this time without a response, a party's call is reported as unmovable. The probes go on.
const DRAIN_PARTY_MISSING_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a response shows that a party is reachable. A NAT keeps a flow for at least twice as long.
const DRAIN_PROBE_VALIDITY: Duration = Duration::from_secs(10);

/// The state of this node's drain.
#[derive(Default)]
pub(super) struct Drain {
    /// The node was draining at the last check.
    is_active: AtomicBool,
    /// A pass over the calls is running.
    is_moving: AtomicBool,
    /// The node is about to stop, so a call that stayed would be lost anyway.
    is_urgent: AtomicBool,
    /// The last probe of each party. A carrier gets one for all its calls.
    probes: Mutex<FxHashMap<Flow, PartyProbe>>,
}

#[derive(Clone, Copy)]
struct PartyProbe {
    /// When it was sent or, if it `has_response`, answered.
    at: Instant,
    has_response: bool,
}

/// A call that is ready to be offered.
struct PackedCall {
    id: CallId,
    call: CallRef,
    checkpoint: Bytes,
}

impl Takeover {
    /// Moves the remaining calls without asking their parties, because this node is about to stop.
    pub(crate) fn skip_party_probes_in_drain(&self) {
        self.drain.is_urgent.store(true, Ordering::Relaxed);
    }

    /// Starts a pass over the calls if this node is draining.
    pub(super) fn start_drain_pass_if_draining(self: &Arc<Self>) {
        let is_draining = self.is_draining();
        let was_draining = self.drain.is_active.swap(is_draining, Ordering::Relaxed);
        if was_draining && !is_draining {
            self.drain.probes.lock().clear();
        }
        if is_draining && !was_draining {
            for (_, call) in self.calls.list_calls().iter().filter(|(_, call)| call.slot.ownership().is_unmovable()) {
                send_input(call, Input::DrainBegan);
            }
        }
        if !is_draining || self.drain.is_moving.swap(true, Ordering::AcqRel) {
            return;
        }
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            supervise::catch_panic("takeover", takeover.move_all_calls()).await;
            takeover.drain.is_moving.store(false, Ordering::Release);
        });
    }

    fn is_draining(&self) -> bool {
        let replicated = self.cluster.replicated_state();
        replicated.member(self.cluster.own_node_id()).is_some_and(|member| member.liveness == Liveness::Draining)
    }

    /// Makes one pass over this node's calls, and moves those that can move.
    async fn move_all_calls(self: &Arc<Self>) {
        let now = supervise::now().mono;
        self.drain.probes.lock().retain(|_, probe| now.since(probe.at) < DRAIN_PROBE_VALIDITY);
        // Calls without an uplink are silent, so only the nodes that take them over set the pace.
        let has_lost_uplink = self.cluster.has_lost_uplink();
        let batch_size = if has_lost_uplink { URGENT_DRAIN_CALLS_PER_BATCH } else { DRAIN_CALLS_PER_BATCH };
        for batch in self.calls.list_calls().chunks(batch_size) {
            if !self.is_draining() {
                return;
            }
            let next_batch = tokio::time::Instant::now() + DRAIN_BATCH_INTERVAL;
            if self.move_batch(batch).await && !has_lost_uplink {
                tokio::time::sleep_until(next_batch).await;
            }
        }
    }

    /// Moves those of the given calls that can move now. Returns whether there were any.
    async fn move_batch(self: &Arc<Self>, batch: &[(CallId, CallRef)]) -> bool {
        let is_urgent = self.cluster.has_lost_uplink() || self.drain.is_urgent.load(Ordering::Relaxed);
        let candidates = self.list_movable_calls(batch);
        let mut inputs = vec![Some(Input::UrgentDrain); candidates.len()];
        if !is_urgent {
            inputs = self.probe_calls(candidates.iter().map(|(_, call, _)| *call).collect()).await;
        }
        let chooser = SuccessorChooser::new(self);
        let mut packed: BTreeMap<Successor, Vec<PackedCall>> = BTreeMap::new();
        for ((id, call, owner), input) in candidates.into_iter().zip(inputs) {
            let Some(input) = input else { continue };
            let Some(checkpoint) = request_handover_checkpoint(call, input).await else { continue };
            let successor = chooser.choose_successor(owner, id, &checkpoint);
            if successor.node == self.cluster.own_node_id() {
                send_input(call, Input::OfferRefused);
            } else {
                packed.entry(successor).or_default().push(PackedCall { id, call: call.clone(), checkpoint });
            }
        }
        let has_moved = !packed.is_empty();
        for (successor, calls) in packed {
            self.hand_over(successor, calls).await;
        }
        has_moved
    }

    /// The calls of a batch that another node could take now, each with the owner of its shard.
    fn list_movable_calls<'b>(&self, batch: &'b [(CallId, CallRef)]) -> Vec<(CallId, &'b CallRef, NodeId)> {
        let cluster = &self.cluster;
        let replicated = cluster.replicated_state();
        let is_full = |node| cluster.reachability.report_matches(node, |report| report.is_full);
        let are_all_full = cluster.nodes_in_service().into_iter().all(is_full);
        let mut candidates = Vec::new();
        for (id, call) in batch {
            let Some(owner) = replicated.shard(id.shard).owner else { continue };
            // Shards move in paced steps. A silent call does not wait for its own, but goes to a substitute.
            let is_ready =
                if owner == cluster.own_node_id() { cluster.has_lost_uplink() } else { cluster.is_up(owner) };
            if is_ready && !(are_all_full && call.slot.relay_session().is_some()) {
                candidates.push((*id, call, owner));
            }
        }
        candidates
    }

    /// Probes the parties of these calls, and returns the input for each; `None` while it is too early to tell.
    async fn probe_calls(self: &Arc<Self>, calls: Vec<&CallRef>) -> Vec<Option<Input>> {
        let parties = Vec::from_iter(calls.into_iter().map(|call| self.list_parties_to_probe(call)));
        let started = Vec::from_iter(parties.iter().flatten().flatten().filter_map(|party| self.start_probe(party)));
        let deadline = tokio::time::Instant::now() + DRAIN_BATCH_PROBE_WAIT;
        for probe in started {
            // A probe that is still open goes on by itself.
            let _ = tokio::time::timeout_at(deadline, probe).await;
        }
        let now = supervise::now().mono;
        let probes = self.drain.probes.lock();
        let input = |parties: Option<Vec<PartyToReachOnTakeover>>| {
            let mut input = Some(Input::PartiesFound);
            for party in parties? {
                let probe = probes.get(&party.flow)?;
                if !probe.has_response && now.since(probe.at) >= DRAIN_PARTY_MISSING_TIMEOUT {
                    return Some(Input::PartyMissing);
                }
                if !probe.has_response {
                    input = None;
                }
            }
            input
        };
        parties.into_iter().map(input).collect()
    }

    /// `None` if the call cannot move now in any case.
    fn list_parties_to_probe(&self, call: &CallRef) -> Option<Vec<PartyToReachOnTakeover>> {
        let transition =
            call.slot.ownership_in_incarnation(self.cluster.incarnation()).next(Input::Drain, self.lease())?;
        let turn = call.slot.lock_for_turn();
        let call = turn.call()?;
        let may_move = transition.action == Some(Action::ProbeParties) && call.is_ready_to_move();
        may_move.then(|| call.parties_to_reach_on_takeover(&self.contexts.locals))
    }

    /// Probes a party over the flow of its call, unless that is under way or has just been done.
    fn start_probe(self: &Arc<Self>, party: &PartyToReachOnTakeover) -> Option<tokio::task::JoinHandle<()>> {
        let now = supervise::now().mono;
        let mut probes = self.drain.probes.lock();
        if probes.get(&party.flow).is_some_and(|probe| now.since(probe.at) < DRAIN_PROBE_VALIDITY) {
            return None;
        }
        probes.insert(party.flow, PartyProbe { at: now, has_response: false });
        let party = PartyToReachOnTakeover { direct_flow: Some(party.flow), is_tied: false, ..party.clone() };
        let takeover = Arc::clone(self);
        Some(supervise::spawn(async move {
            let is_wanted = || takeover.is_draining();
            let search = takeover.search_for_flow(None, &party, is_wanted, is_wanted);
            if let Ok(Some(_)) = tokio::time::timeout(DRAIN_PROBE_VALIDITY, search).await {
                let probe = PartyProbe { at: supervise::now().mono, has_response: true };
                takeover.drain.probes.lock().insert(party.flow, probe);
            }
        }))
    }

    async fn hand_over(&self, successor: Successor, calls: Vec<PackedCall>) {
        let piece = |packed: &PackedCall| {
            // Each checkpoint was just taken and is the last that this node writes.
            let bytes = packed.checkpoint.clone();
            ReplicaUpdate {
                call: packed.id,
                what: ReplicaUpdateKind::State { number: u32::MAX, age_ms: 0, silent_ms: 0, bytes },
            }
        };
        let offer = successor.build_offer(self.own_incarnation(), true, calls.iter().map(piece).collect());
        let refused = self.send_offer(successor.node, supervise::now().mono, offer).await;
        for PackedCall { id, call, .. } in calls {
            let mut input = input_for_reply(refused.as_deref(), id);
            let transition = call.slot.ownership().next(input, self.lease());
            if transition.is_some_and(|transition| transition.action == Some(Action::AskMembers)) {
                input = self.poll_until_offer_outcome_known(id).await;
            }
            send_input(&call, input);
        }
    }

    /// Asks all nodes until it is certain whether a call was taken over. It stays mute meanwhile, so that two nodes
    /// never serve it.
    async fn poll_until_offer_outcome_known(&self, id: CallId) -> Input {
        // A call may move from a node that is asked later to one that was asked before, so two rounds must miss it.
        let mut empty_rounds = 0;
        while empty_rounds < 2 {
            let mut is_certain = true;
            for member in self.other_members() {
                match self.ask_for_claims(member.id, &[id]).await {
                    Some(claims) if claims.taken.contains(&id) => return Input::OfferAccepted,
                    Some(claims) => is_certain &= claims.undecided.is_empty(),
                    None => is_certain = false,
                }
            }
            if is_certain {
                empty_rounds += 1;
            } else {
                empty_rounds = 0;
                tokio::time::sleep(DRAIN_BATCH_INTERVAL).await;
            }
        }
        Input::OfferRefused
    }
}

fn send_input(call: &CallRef, input: Input) {
    call.cast(CallMessage::Ownership(OwnershipMessage::Input(input)));
}

/// Reports an input to a call, and returns its checkpoint if it is to be handed over. The call then stops sending.
async fn request_handover_checkpoint(call: &CallRef, input: Input) -> Option<Bytes> {
    let (reply, checkpoint) = tokio::sync::oneshot::channel();
    if !call.cast(CallMessage::Ownership(OwnershipMessage::Drain { input, reply: reply.into() })) {
        return None;
    }
    checkpoint.await.ok().flatten()
}
