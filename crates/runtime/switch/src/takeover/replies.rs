//! Handles the replication and takeover messages of other nodes.

use super::claim::OfferOutcome;
use super::members::CallAndTakeovers;
use super::teardown::hash_call_id;
use super::{Takeover, count_takeover};
use crate::calls::message::{CallMessage, OwnershipMessage};
use crate::calls::slot::CallSlot;
use crate::cluster::WireFormat as _;
use crate::replication::store::ReplicaEntry;
use crate::replication::wire::{
    LocateCallsReply, NodeIncarnation, RefusedCheckpointsReply, ReplicaUpdate, ReplicationMessage, TakeoverClaimsReply,
    TimedReplicationMessage,
};
use ::call::CallId;
use mesh::ReplySender;
use ownership::location::{CallVersion, Holdings, LocalCallStatus, RunningCall};
use ownership::{Input, Lease, State};
use placement::NodeId;
use primitives::clock::Instant;
use std::sync::Arc;

impl Takeover {
    /// Handles a message from another node. Returns `false` if it cannot be decoded.
    pub(crate) fn receive_message(self: &Arc<Self>, from: NodeId, body: &[u8], reply: Option<ReplySender>) -> bool {
        let Some(timed) = TimedReplicationMessage::decode(body) else { return false };
        let sent = timed.sent_at(&self.cluster, from);
        let watermark = timed.watermark(sent);
        let encoding = proto::BodyEncoding::of(body);
        let is_over = |incarnation: NodeIncarnation| incarnation.is_over(&self.cluster.replicated_state());
        let answer = match timed.message {
            ReplicationMessage::Keep { incarnation, pieces } if incarnation.node == from && !is_over(incarnation) => {
                let not = self.replicas.apply_batch(sent, incarnation, pieces);
                if let Some(watermark) = watermark {
                    self.replicas.set_watermark(incarnation, watermark);
                }
                RefusedCheckpointsReply { not }.encode(encoding)
            }
            ReplicationMessage::Inherit { incarnation, pieces } if is_over(incarnation) => {
                self.reply_to_offers(incarnation, sent, pieces, false).encode(encoding)
            }
            ReplicationMessage::Hand { incarnation, pieces } if incarnation.node == from && !is_over(incarnation) => {
                self.reply_to_offers(incarnation, sent, pieces, false).encode(encoding)
            }
            ReplicationMessage::Substitute { incarnation, pieces }
                if (incarnation.node == from) != is_over(incarnation) =>
            {
                self.reply_to_offers(incarnation, sent, pieces, true).encode(encoding)
            }
            ReplicationMessage::Keep { pieces, .. }
            | ReplicationMessage::Inherit { pieces, .. }
            | ReplicationMessage::Hand { pieces, .. }
            | ReplicationMessage::Substitute { pieces, .. } => {
                RefusedCheckpointsReply { not: pieces.into_iter().map(|piece| piece.call).collect() }.encode(encoding)
            }
            ReplicationMessage::FindInvites { incarnation } => self.list_taken_invites(incarnation).encode(encoding),
            ReplicationMessage::Over { mut calls } => {
                calls.retain(|call| !self.on_hangup_reported(*call));
                RefusedCheckpointsReply { not: calls }.encode(encoding)
            }
            ReplicationMessage::Ask { incarnation, calls } => {
                self.reply_to_claims_query(incarnation, &calls).encode(encoding)
            }
            ReplicationMessage::Locate { incarnation, calls } => {
                let reports = calls.into_iter().map(|call| self.local_call_status(incarnation, call));
                LocateCallsReply(reports.collect()).encode(encoding)
            }
        };
        if let Some(reply) = reply {
            reply.send(answer);
        }
        true
    }

    fn reply_to_offers(
        self: &Arc<Self>,
        former: NodeIncarnation,
        sent: Instant,
        pieces: Vec<ReplicaUpdate>,
        is_substitute: bool,
    ) -> RefusedCheckpointsReply {
        let mut not = Vec::new();
        for ReplicaUpdate { call, what } in pieces {
            let Some(entry) = ReplicaEntry::from_update(what, sent) else { continue };
            if self.receive_offer(former, call, &entry, is_substitute) == OfferOutcome::Refused {
                not.push(call);
            }
        }
        RefusedCheckpointsReply { not }
    }

    /// Ends whatever this node has of a call whose party has hung up on its former node. Returns `false` if the call is
    /// queued for takeover, and cannot be ended yet.
    pub(super) fn on_hangup_reported(self: &Arc<Self>, id: CallId) -> bool {
        self.replicas.drop_call(id);
        self.apply_input_to_postponed_call(id, Input::HangupReported);
        if self.queue.has_call(id) {
            return false;
        }
        let message = CallMessage::Ownership(OwnershipMessage::Input(Input::HangupReported));
        if self.calls.find_call(id).is_some_and(|entry| entry.actor().is_some_and(|call| call.cast(message))) {
            count_takeover("ended_elsewhere");
        }
        true
    }

    fn reply_to_claims_query(&self, asker: NodeIncarnation, calls: &[CallId]) -> TakeoverClaimsReply {
        if calls.is_empty() {
            return TakeoverClaimsReply { owes: self.calls.owes_credit(), ..TakeoverClaimsReply::default() };
        }
        let replicated = self.cluster.replicated_state();
        let records = &self.effects.records;
        let mut claims = self.list_claims(asker, calls);
        claims.owes = self.may_have_open_rows(calls);
        for call in calls.iter().copied() {
            if records.is_cdr_owner_undecided(&replicated, call) {
                claims.undecided.push(call);
            }
            // A call that has ended here leaves the directory when this node is fenced, and must not count as lost.
            let has_ended_here = records.has_deferred_final_row(call)
                || records.has_undecided_hangup_row(call)
                || records.has_written_final_row(call);
            if has_ended_here || self.calls.find_call(call).is_some_and(|entry| entry.slot().ownership() != State::Left)
            {
                claims.present.push(call);
            }
            claims.durations_ms.push(records.duration_ms_of_undecided_call(call).unwrap_or(0));
        }
        claims
    }

    /// Which of these calls this node has taken over, and which it may still take over or resume.
    pub(super) fn list_claims(&self, asker: NodeIncarnation, calls: &[CallId]) -> TakeoverClaimsReply {
        let mut claims = TakeoverClaimsReply::default();
        let records = &self.effects.records;
        for call in calls.iter().copied() {
            if self.postponed.has_call(call) {
                claims.postponed.push(call);
                claims.linked.extend(self.postponed.describe_links(call));
                claims.undecided.push(call);
                continue;
            }
            let is_queued = self.queue.has_call(call);
            let entry = self.calls.find_call(call);
            let slot = entry.as_ref().map(|entry| entry.slot());
            let state = slot.map_or(State::Absent, |slot| slot.ownership_in_incarnation(self.cluster.incarnation()));
            // An ended call lingers here for a while, even if its CDRs were left to another node.
            let has_passed_on = slot.is_some_and(CallSlot::has_ended) && records.has_left_cdrs_to_other_node(call);
            let is_running = (state.bills() || state == State::Finished) && !has_passed_on;
            // A call with orphaned rows here has gone on elsewhere, so its replica is still needed.
            let has_finished = records.has_taken_over(call) && self.has_written_final_cdr(call);
            if is_queued || is_running || has_finished {
                claims.taken.push(call);
            } else if self.replicas.has_call_of_other_incarnation(call, asker) || state.needs_location() {
                claims.undecided.push(call);
            }
        }
        claims
    }

    /// This node's report on a call that the node `asker` has, or has had.
    pub(super) fn local_call_status(
        &self,
        asker: NodeIncarnation,
        (id, takeovers): CallAndTakeovers,
    ) -> LocalCallStatus {
        let records = &self.effects.records;
        let node = self.cluster.own_node_id();
        // A call passes from a replica through the postponed and the queued calls to the running ones, and back to the
        // postponed ones if it is given back.
        let has_replica = self.replicas.has_call_of_other_incarnation(id, asker);
        let was_postponed = self.postponed.has_call(id);
        let is_queued = self.queue.has_call(id);
        let running = self.calls.find_call(id).map(|entry| self.describe_running_call(entry.slot()));
        let holdings = Holdings {
            is_leased: self.lease() == Lease::Held,
            running,
            is_postponed: was_postponed || self.postponed.has_call(id),
            has_checkpoint: has_replica || is_queued,
            has_final_cdr: self.has_written_final_cdr(id) || (asker.node != node && records.has_deferred_final_row(id)),
            undecided_cdr: records
                .takeover_count_of_undecided_call(id)
                .map(|takeovers| CallVersion { takeovers, node }),
            past_legs: self.teardowns.find_reached_legs(id),
        };
        holdings.report(CallVersion { takeovers, node: asker.node })
    }

    /// The CDR log assumes this for every call that was taken over here and has no undecided rows. But a call that this
    /// node has handed over again keeps its open rows until the other node has both parties.
    fn has_written_final_cdr(&self, id: CallId) -> bool {
        self.effects.records.has_written_final_row(id)
            && !self.calls.find_call(id).is_some_and(|entry| entry.slot().has_moved_to_other_node())
    }

    /// Waits for the end of the call's turn.
    pub(super) fn describe_running_call(&self, slot: &CallSlot) -> RunningCall {
        let turn = slot.lock_for_turn();
        let call = turn.call();
        RunningCall {
            state: slot.ownership_in_incarnation(self.cluster.incarnation()),
            version: CallVersion {
                takeovers: call.map_or(0, ::call::Call::takeover_count),
                node: self.cluster.own_node_id(),
            },
            has_ended: slot.has_ended(),
            legs: call.and_then(::call::Call::call_ids_if_idle).map(|call_ids| call_ids.map(hash_call_id)),
        }
    }
}
