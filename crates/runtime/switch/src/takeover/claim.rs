//! Handles the calls that a standby or a draining node offers to this node.

use super::queue::{RestoredCall, TakeoverOrigin};
use super::{Takeover, count_takeover};
use crate::calls::message::{CallMessage, OwnershipMessage};
use crate::replication::store::ReplicaEntry;
use crate::replication::wire::{NodeIncarnation, POSTPONED_TAKEOVER_PROTOCOL};
use ::call::{Call, CallId, PartyToReachOnTakeover};
use ownership::claim::{Claim, FormerNode};
use ownership::{Action, Input, Lease, State};
use std::sync::Arc;
use std::time::Duration;

/// How long after its last sign of life a failed node's call may wait for a node with ports. The holder of its
/// checkpoint may be unable to choose another node.
const TAKEOVER_MEDIA_PORT_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's reply to an offer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OfferOutcome {
    /// This node has taken the call over, or has postponed that.
    Taken,
    /// The checkpoint can be deleted: this node has had the call already, or no node can take it over.
    Ignored,
    /// The call must be offered again.
    Refused,
}

impl Takeover {
    /// Handles the offer of a call of the node `former`, to the owner of its shard or that owner's substitute.
    pub(super) fn receive_offer(
        self: &Arc<Self>,
        former: NodeIncarnation,
        id: CallId,
        entry: &ReplicaEntry,
        is_substitute: bool,
    ) -> OfferOutcome {
        let now = supervise::now().mono;
        let may_act =
            if is_substitute { self.cluster.holds_lease(now) } else { self.cluster.may_serve_shard(id.shard, now) };
        // The sender deletes the checkpoint of an accepted call, so a call that cannot start here would be lost.
        let lease = if may_act && self.calls.can_start(id) { Lease::Held } else { Lease::Lost };
        // The failed node may itself only have waited for another.
        let is_own = entry.awaited_former_node().unwrap_or(former).node == self.cluster.own_node_id();
        let input = if is_own { Input::OwnCheckpointReceived } else { Input::OfferReceived };
        let action = self.find_ownership_state(id).next(input, lease).and_then(|transition| transition.action);
        if action == Some(Action::IgnoreOffer) {
            return OfferOutcome::Ignored;
        }
        if action == Some(Action::RefuseOfferAndCede) {
            self.calls.deliver_message(id, CallMessage::Ownership(OwnershipMessage::Input(Input::TakenElsewhere)));
        }
        if action != Some(Action::Examine) {
            return OfferOutcome::Refused;
        }
        // A call that had ended before this node was fenced leaves the directory with its next message.
        if self.calls.deliver_message(id, CallMessage::Timer) {
            return OfferOutcome::Refused;
        }
        let newer = self.replicas.find_newer_replica(former, id, entry);
        let outcome = self.decide_and_apply_offer(former, id, newer.as_ref().unwrap_or(entry));
        if is_substitute && outcome == OfferOutcome::Taken {
            self.cluster.reachability.add_foreign_shard_call(id);
            metrics::counter!("tandem_calls_redirected_total", "stage" => "takeover").increment(1);
        }
        outcome
    }

    /// The state of a call on this node, apart from any replica of it.
    fn find_ownership_state(&self, id: CallId) -> State {
        if let Some(state) = self.postponed.find_ownership_state(id) {
            return state;
        }
        if self.queue.has_call(id) {
            return State::Owner;
        }
        if let Some(entry) = self.calls.find_call(id) {
            return entry.slot().ownership_in_incarnation(self.cluster.incarnation());
        }
        // A call that has left the directory without being abandoned has ended here.
        let records = &self.effects.records;
        if records.has_deferred_final_row(id)
            || records.has_taken_over_in_this_process(id)
            || records.has_written_final_row(id)
        {
            State::Finished
        } else {
            State::Absent
        }
    }

    fn decide_and_apply_offer(
        self: &Arc<Self>,
        sender: NodeIncarnation,
        id: CallId,
        entry: &ReplicaEntry,
    ) -> OfferOutcome {
        let now = supervise::now();
        let call = match self.contexts.restore_call(&entry.checkpoint_bytes(), now.mono.since(entry.written), now) {
            Ok(call) => Box::new(call),
            Err(error) => {
                tracing::error!(call = %id, %error, "takeover: a checkpoint from a failed node is unreadable; the call is lost");
                count_takeover("unreadable");
                return OfferOutcome::Ignored;
            }
        };
        // This node has answered the call before its restart, with a callee that the checkpoint lacks.
        if !call.is_answered()
            && !call.caller_has_dialog()
            && self.effects.records.duration_ms_of_undecided_call(id) > Some(0)
        {
            return OfferOutcome::Ignored;
        }
        let former = entry.awaited_former_node().unwrap_or(sender);
        let former_node = self.assess_former_node(former);
        let awaited = self.list_awaited_parties(former, former_node, &call);
        let claim = Claim {
            former: former_node,
            is_answered: call.is_answered(),
            age: now.mono.since(entry.alive),
            overdue: self.last_heartbeat(sender.node).since(entry.alive),
            awaited_parties: awaited.len(),
            parties: call.party_count(),
            is_linked: !call.linked_calls().is_empty(),
        };
        let mut state = State::Absent;
        let action = state.handle(claim.classify(), Lease::Held);
        let may_continue = matches!(action, Some(Action::TakeOver | Action::Search));
        if may_continue && !self.reserve_ports(former, &call, claim.age) {
            return OfferOutcome::Refused;
        }
        if let Some(invite) = call.pending_caller_invite() {
            self.invites.insert(invite);
        }
        let has_unasked_owner = self.may_have_unreachable_owner(sender, id);
        let was_postponed_elsewhere = entry.awaited_former_node().is_some();
        let origin = TakeoverOrigin { former, entry: entry.clone(), has_unasked_owner, was_postponed_elsewhere };
        if action == Some(Action::TakeOver) {
            let slot = self.create_slot(&call, state);
            self.enqueue_takeover(origin, RestoredCall { call, slot, messages: Vec::new(), since: now.mono });
        } else if action == Some(Action::EndParties) {
            self.end_call_without_takeover(*call, entry.alive);
        } else if state.is_postponed() {
            self.postpone_takeover(origin, call, state, awaited);
        }
        if may_continue {
            return OfferOutcome::Taken;
        }
        tracing::debug!(call = %id, ?claim, "takeover: skipping a call of a failed node; its checkpoint is so old that the call has probably ended");
        count_takeover("stale");
        OfferOutcome::Ignored
    }

    /// Whether a node that is down may have taken the call over from `sender`, and have written its final CDR.
    fn may_have_unreachable_owner(&self, sender: NodeIncarnation, id: CallId) -> bool {
        let replicated = self.cluster.replicated_state();
        let owners = self.describe_failed_node(sender).interim_owners(id.epoch, replicated.shard(id.shard));
        sender.is_over(&replicated)
            && owners.into_iter().any(|node| node != self.cluster.own_node_id() && !self.cluster.is_up(node))
    }

    fn assess_former_node(&self, former: NodeIncarnation) -> FormerNode {
        let reach = &self.cluster.reachability;
        if former.node == self.cluster.own_node_id() || reach.is_unreachable(former.node) {
            return FormerNode::NotServing;
        }
        if !former.is_over(&self.cluster.replicated_state()) {
            let has_lost_uplink = reach.report_matches(former.node, |report| report.is_lost);
            return if has_lost_uplink { FormerNode::NotServing } else { FormerNode::Draining };
        }
        // An older node would not see that the call is postponed here, and pass on another replica of it.
        if self.other_members().iter().any(|member| member.protocol < POSTPONED_TAKEOVER_PROTOCOL) {
            return FormerNode::NotServing;
        }
        if self.is_node_down(former.node) { FormerNode::Down } else { FormerNode::Silent }
    }

    /// The parties of a call that must respond to this node before it is taken over.
    fn list_awaited_parties(
        &self,
        former: NodeIncarnation,
        node: FormerNode,
        call: &Call,
    ) -> Vec<PartyToReachOnTakeover> {
        let mut parties = call.parties_to_reach_on_takeover(&self.contexts.locals);
        parties.retain(|party| {
            let has_live_edge =
                ![0, former.node].contains(&party.flow.edge) && self.cluster.usable_flow(party.flow).is_some();
            // A tied party cannot be probed from here, and the node that it is tied to will pass the re-INVITE on.
            !(has_live_edge && party.is_tied) && node.awaits_party(call.is_answered(), party.is_tied)
        });
        parties
    }

    /// Reserves the ports for a call of the node `former`, last known to be up `age` ago. Returns `false` if there are
    /// too few and the call is better off elsewhere: on its draining node, or on a node that has ports.
    fn reserve_ports(&self, former: NodeIncarnation, call: &Call, age: Duration) -> bool {
        if self.effects.media.reserve_port_pairs(call.id(), call.relay_port_pair_count()) {
            return true;
        }
        let cluster = &self.cluster;
        cluster.reachability.changed.notify_one();
        if !former.is_over(&cluster.replicated_state()) {
            return false;
        }
        let has_ports =
            |node| node != cluster.own_node_id() && !cluster.reachability.report_matches(node, |report| report.is_full);
        // An emergency call can use the ports that are kept for it.
        call.is_emergency()
            || age >= TAKEOVER_MEDIA_PORT_TIMEOUT
            || !cluster.nodes_in_service().into_iter().any(has_ports)
    }
}
