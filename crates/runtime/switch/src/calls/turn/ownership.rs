//! Executes the [`ownership`] transitions of a call that runs on this node.

use super::{CallTurn, SEND_PERMISSION_POLL_INTERVAL};
use crate::calls::message::{CallMessage, OwnershipMessage};
use crate::calls::send_permission::CallStanding;
use crate::calls::slot::{CallStage, HeldCancellation};
use crate::counters::check_stored;
use crate::takeover::StoredTeardown;
use ::call::effect::CheckpointKind;
use ::call::record::CDR_REASON_ENDED_ELSEWHERE;
use ::call::{Effect, NodeConnectivity, TentativeOutcome};
use bytes::Bytes;
use ownership::{Action, Input, Lease, Permission, State};
use primitives::clock::{Instant, Now};
use ractor::RpcReplyPort;
use sip::{Flow, Message};
use std::sync::Arc;
use std::time::Duration;

/// How long after a handover this node keeps relaying the call's media, at least, while its parties switch over.
const HANDOVER_MEDIA_OVERLAP: Duration = Duration::from_secs(3);
/// How long it does so after they are known to have moved, for the packets that are on their way.
const HANDOVER_FINAL_MEDIA_OVERLAP: Duration = Duration::from_secs(1);
/// How long a call whose callee was cancelled waits to learn its owner. No caller waits for longer.
const CANCELLED_CALL_OWNER_TIMEOUT: Duration = Duration::from_secs(300);

impl CallTurn<'_> {
    /// Runs the takeover of the restored call on this node. `alive` is when its previous node was last known to carry
    /// it.
    pub(in crate::calls) fn take_over(&mut self, now: Now, alive: Instant) {
        let silent = now.mono.since(alive);
        self.count_move_in_trunk_metrics(true);
        self.calls.contexts.with_context(|cx| self.call.take_over(cx, now, silent));
        self.calls.takeover.mark_audio_watch_due();
        self.execute_pending_effects(now);
    }

    /// Updates the trunk metrics after the call has moved to this node (`calls`) or away from it.
    pub(super) fn count_move_in_trunk_metrics(&mut self, calls: bool) {
        let call = &mut *self.call;
        // Still count events that already happened, although this node must not execute the other effects.
        let ended = std::iter::from_fn(|| if calls { None } else { call.poll_effect() });
        ended
            .filter_map(|effect| if let Effect::Event(event) = effect { Some(event) } else { None })
            .for_each(|event| self.calls.effects.trunks.count_call_event(&event));
        call.metric_events_for_move(calls).iter().for_each(|event| self.calls.effects.trunks.count_call_event(event));
    }

    /// Applies an input to the call's ownership, and executes the action. Returns that action.
    #[allow(clippy::wildcard_enum_match_arm, reason = "the other actions belong to calls that do not run here")]
    pub(super) fn apply_ownership_input(&mut self, now: Now, input: Input) -> Option<Action> {
        let CallStanding { mut state, lease } = CallStanding::of_slot(self.calls, self.slot, now.mono);
        let was_handed_over = state == State::HandedOver;
        let action = state.handle(input, lease);
        if action.is_some() {
            tracing::debug!(?input, ?lease, ?state, ?action, "takeover: the call's ownership calls for an action");
        }
        self.store_ownership(state, lease);
        match action {
            Some(Action::EndCall) => self.feed_input(now, ::call::Input::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE }),
            Some(Action::Resume) => self.resume_call(now, was_handed_over),
            Some(Action::Cede) => self.cede_call(now),
            Some(Action::GiveBack) => self.return_call_to_former_node(),
            Some(Action::WatchHandover) => self.start_handover_overlap(now),
            Some(Action::Leave) => self.finish_handover(now),
            _ => {}
        }
        action
    }

    /// Stores the call's ownership. The successor counts the channels of a call that has left, so this node gives them
    /// up until the call comes back. Counted twice, they would make a drain refuse calls that are within their limits.
    fn store_ownership(&self, state: State, lease: Lease) {
        let had_left = self.slot.ownership().has_left();
        self.slot.set_ownership(state);
        if state.has_left() && !had_left {
            self.calls.effects.release_all_channels(self.slot);
        } else if had_left && !state.has_left() && state.permission(lease) != Permission::Gone {
            self.calls.effects.adopt_channels(self.slot, self.call);
        }
    }

    /// Applies what has happened since the call's last input, and returns what the call may do now.
    pub(super) fn refresh_ownership_and_permission(&mut self, now: Now) -> Permission {
        let standing = CallStanding::of_slot(self.calls, self.slot, now.mono);
        if standing.state == State::Owner {
            return standing.send_permission();
        }
        self.store_ownership(standing.state, standing.lease);
        if self.calls.cluster.is_isolated() {
            self.apply_ownership_input(now, Input::Isolated);
        }
        if now.mono >= self.data.carries_until {
            self.apply_ownership_input(now, Input::OverlapOver);
        }
        self.send_permission(now)
    }

    /// Applies what the parties have shown about the ownership of a call that is restricted or mute.
    pub(super) fn apply_party_evidence_to_ownership(&mut self, now: Now) {
        if self.is_over {
            return;
        }
        if self.call.is_ended_by_party() {
            self.apply_ownership_input(now, Input::PartyHungUp);
        }
        if self.call.is_taken_over_by_other_node() {
            self.apply_ownership_input(now, Input::Superseded);
        }
    }

    /// Commits a tentative takeover once its parties have moved or its call has ended, and stores its rows.
    pub(super) fn commit_takeover_if_settled(&mut self, now: Now) {
        if self.call.tentative_outcome() != TentativeOutcome::Committed {
            return;
        }
        self.apply_ownership_input(now, Input::Committed);
        for row in self.data.tentative.take().into_iter().flat_map(|tentative| tentative.rows) {
            if let Some(effect) = self.store_before_effect(now, Effect::Record(row)) {
                self.perform_effect(now, effect);
            }
        }
    }

    pub(super) fn on_ownership_message(&mut self, now: Now, message: OwnershipMessage) {
        match message {
            OwnershipMessage::Location { incarnation, .. } if incarnation != self.calls.cluster.incarnation() => {}
            OwnershipMessage::Location { input: Input::TakenElsewhere, .. } if self.call.carries_audio() => {
                self.apply_ownership_input(now, Input::TakenWhileAudible);
            }
            OwnershipMessage::Input(input) | OwnershipMessage::Location { input, .. } => {
                self.apply_ownership_input(now, input);
            }
            OwnershipMessage::Drain { input, reply } => self.try_hand_over_for_drain(now, input, reply),
        }
    }

    fn try_hand_over_for_drain(&mut self, now: Now, mut input: Input, reply: RpcReplyPort<Option<Bytes>>) {
        let cluster = &self.calls.cluster;
        if cluster.reachability.would_drain_lose_call_audio(self.call, &self.calls.contexts.locals) {
            input = Input::PartyMissing;
        }
        // Without an uplink, pending transactions cannot finish here, so the call moves as after a crash.
        let is_stranded = cluster.has_lost_uplink() && self.call.build_unencoded_checkpoint(now).is_some();
        let has_no_effect = self.slot.effects_held_until().is_none() && self.data.held_effect.is_none();
        let is_idle = has_no_effect && (self.call.is_ready_to_move() || is_stranded);
        let may_apply = is_idle || input == Input::PartyMissing;
        if !may_apply || self.apply_ownership_input(now, input) != Some(Action::HandOver) {
            // The drain may have ended.
            let _ = reply.send(None);
            return;
        }
        // The new owner does this too, unless it runs a release before protocol 8.
        let mut leaving = self.call.clone();
        leaving.prepare_to_leave_node(self.calls.cluster.own_node_id(), true);
        if reply.send(Some(Bytes::from(leaving.checkpoint(now)))).is_err() {
            self.apply_ownership_input(now, Input::OfferRefused);
        }
    }

    fn resume_call(&mut self, now: Now, was_handed_over: bool) {
        let incarnation = self.calls.cluster.incarnation();
        self.slot.with_replica_tracker(|replica| replica.assign_to_incarnation(incarnation));
        self.calls.contexts.with_context(|cx| self.call.resume_after_attempted_takeover(cx, now, was_handed_over));
        metrics::counter!("tandem_calls_resumed_total").increment(1);
        self.write_checkpoint(now, CheckpointKind::SessionChanged);
    }

    fn start_handover_overlap(&mut self, now: Now) {
        self.data.carries_until = now.mono + HANDOVER_MEDIA_OVERLAP;
        self.calls.replication.release_replicas(self.calls, self.id, &**self.slot);
        self.calls.takeover.mark_reclaim_due();
        if !self.call.can_be_given_back() {
            self.stop_media_forks_and_conference();
        }
        // A party may have ended the call here during the move.
        self.notify_nodes_if_party_hung_up();
    }

    fn finish_handover(&mut self, now: Now) {
        self.data.carries_until = self.data.carries_until.max(now.mono + HANDOVER_FINAL_MEDIA_OVERLAP);
        self.stop_media_forks_and_conference();
        if self.call.is_answered() {
            check_stored(self.calls.effects.records.discard_open_rows(self.id));
        } else {
            self.calls.effects.records.abandon_call(self.id);
        }
        let owner = self.calls.cluster.replicated_state().shard(self.id.shard).owner;
        self.calls.effects.traces.went(&mut self.data.trace, now, owner);
    }

    /// A recorder must not get this node's streams besides those of the new owner. Nor must a participant hear itself
    /// through its former place in a room.
    fn stop_media_forks_and_conference(&self) {
        let Some(session) = self.slot.relay_session() else { return };
        let relay = &self.calls.effects.media.relay;
        relay.close_forks(session);
        if self.call.is_in_room() {
            relay.command_engine(session, relay::MediaEngineCommand::Configure(None));
        }
    }

    /// Leaves the call and its CDR to its former node, and goes back to waiting for that node.
    fn return_call_to_former_node(&mut self) {
        self.is_over = true;
        self.count_move_in_trunk_metrics(false);
        if let Some(tentative) = self.data.tentative.take() {
            self.calls.takeover.postpone_given_back_call(tentative.origin, self.slot);
        }
    }

    /// Drops the call without signalling its parties, because another node has or may have it.
    pub(super) fn abandon_call(&mut self) {
        self.is_over = true;
        self.count_move_in_trunk_metrics(false);
        // The caller may have had no response, and still retransmit to this node.
        if let Some(invite) = self.call.pending_caller_invite() {
            self.calls.takeover.invites.insert(invite);
        }
        // Remove the call first, because the CDR of a call in the directory counts as live.
        self.calls.directory.remove(self.id);
        self.calls.effects.records.abandon_call(self.id);
        metrics::counter!("tandem_calls_abandoned_total").increment(1);
        self.notify_nodes_if_party_hung_up();
    }

    /// Drops a call that another node took over while this node was fenced (excluded from the cluster). The BYEs and
    /// other messages that would end the call are stored, to be sent to any party that the other node does not reach.
    fn cede_call(&mut self, now: Now) {
        self.calls.contexts.with_context(|cx| self.call.stop_billing_at_last_audio(cx, now));
        let mut unsent = Vec::from_iter(self.data.held_effect.take().map(|effect| *effect));
        unsent.extend(std::iter::from_fn(|| self.call.poll_effect()));
        self.store_cdr_rows_without_finalising(&unsent);
        for effect in &unsent {
            if let Effect::Event(event) = effect {
                self.calls.effects.trunks.count_call_event(event);
            }
        }
        self.relay_until_parties_have_moved();
        self.abandon_call();
        self.calls.contexts.with_context(|cx| self.call.end_after_losing_ownership(cx, now));
        unsent.extend(std::iter::from_fn(|| self.call.poll_effect()));
        let teardowns = unsent.into_iter().filter_map(StoredTeardown::from_effect).collect();
        self.calls.takeover.store_teardowns(self.id, self.call.takeover_count(), teardowns);
    }

    /// Lets the relay session outlive the call, because a slow party follows the new owner only seconds later.
    fn relay_until_parties_have_moved(&self) {
        if !self.call.is_relayed_without_media_services() || !self.call.is_answered() {
            return;
        }
        self.stop_media_forks_and_conference();
        let Some(session) = self.slot.take_relay_session() else { return };
        let effects = Arc::clone(&self.calls.effects);
        supervise::spawn(async move {
            tokio::time::sleep(HANDOVER_MEDIA_OVERLAP).await;
            effects.media.relay.release(session);
        });
    }

    /// Notifies the other nodes if a party has hung up here, because a node that took the call over cannot know that.
    /// Other endings, such as a media timeout, are not reported: they may only mean that the parties have moved to that
    /// node.
    pub(super) fn notify_nodes_if_party_hung_up(&self) {
        if self.call.is_ended_by_party() {
            self.calls.takeover.announce_hangup(self.id, true);
        }
    }

    /// Keeps a 487 that another node's takeover may have caused, and returns any other message. Passing it on would
    /// fail the call that the other node is connecting.
    pub(super) fn hold_487_if_owner_uncertain(&mut self, now: Now, message: Message, flow: Flow) -> Option<Message> {
        if !self.call.is_cancelled_by_other_node(&message) || self.send_permission(now) == Permission::Free {
            return Some(message);
        }
        if let Some(session) = self.slot.relay_session() {
            self.calls.effects.media.relay.command_engine(session, relay::MediaEngineCommand::Configure(None));
        }
        let until = now.mono + CANCELLED_CALL_OWNER_TIMEOUT;
        self.data
            .held_cancellation
            .get_or_insert_with(|| Box::new(HeldCancellation { response: message, flow, until }));
        None
    }

    /// Suspends the timers of a call with such a 487 until it is known to be this node's. Returns whether it did.
    pub(super) fn defer_timer_while_487_held(&mut self, now: Now, message: &CallMessage) -> bool {
        let Some(held) = self.data.held_cancellation.take_if(|_| matches!(message, CallMessage::Timer)) else {
            return false;
        };
        if self.send_permission(now) == Permission::Free || self.call.is_answered_or_ended() {
            self.feed_input(now, ::call::Input::Message { message: held.response, flow: held.flow });
            return false;
        }
        if now.mono >= held.until {
            self.apply_ownership_input(now, Input::OwnerUnknown);
        }
        if !self.is_over {
            self.data.held_cancellation = Some(held);
            self.arm_timer(now, Some(now.mono + SEND_PERMISSION_POLL_INTERVAL));
        }
        true
    }

    pub(super) fn report_node_stall_to_call(&mut self, now: Now) {
        if let Some(began) = self.calls.stall.recent_start(now.mono)
            && self.is_live()
        {
            self.calls.contexts.with_context(|cx| self.call.pause_billing_after_node_stall(cx, now, began));
            self.store_cdr_row_revisions(now);
            self.calls.takeover.mark_audio_watch_due();
        }
    }

    fn node_connectivity(&self, now: Now, permission: Permission) -> NodeConnectivity {
        if permission == Permission::Free {
            self.calls.takeover.connectivity(now.mono)
        } else {
            NodeConnectivity::CutOff
        }
    }

    /// Call this before every timer, because a BYE may have left before this node noticed the partition.
    pub(super) fn extend_byes_during_partition(&mut self, now: Now, permission: Permission) {
        if self.call.has_unanswered_bye() && self.node_connectivity(now, permission) != NodeConnectivity::Whole {
            self.calls.contexts.with_context(|cx| self.call.extend_bye_timeouts(cx));
        }
    }

    pub(super) fn report_audio_silence_to_call(&mut self, now: Now, quiet: [Option<Duration>; 2]) {
        let permission = self.send_permission(now);
        let node = self.node_connectivity(now, permission);
        // Right after a stall, the relay reads packets that have waited in its sockets.
        if permission != Permission::Mute || self.calls.stall.recent_start(now.mono).is_none() {
            self.calls.contexts.with_context(|cx| self.call.on_silence_report(cx, now, quiet, node));
            self.store_cdr_row_revisions(now);
        }
    }

    /// Stores where the billed time stops, even while the call may not send. Otherwise a crash would bill the wait.
    fn store_cdr_row_revisions(&mut self, now: Now) {
        while self.is_live()
            && let Some(revision) = self.call.poll_cdr_revision()
        {
            self.perform_effect(now, revision);
        }
    }

    fn is_live(&self) -> bool {
        self.slot.stage() == CallStage::Live && !self.slot.ownership().is_departing()
    }
}
