//! A turn, one processing step of a call: the state machine handles an input, its effects are executed in order, and
//! one timer is set.
//!
//! Turns run one at a time, on whichever thread delivers the message ([`super::call_ref`]). A panic is caught here and
//! passed to the call's actor, which then fails, so supervision works as usual. Log lines within a turn carry the
//! call's ID ([`super::span`]).

mod api;
mod ownership;
mod storage;
mod trying;

use super::Calls;
use super::call_ref::CallRef;
use super::crash::CallPanicRecoveryState;
use super::inter_call;
use super::message::{CallActorMessage, CallMessage};
use super::redirect;
use super::send_permission::{self, CallStanding};
use super::slot::{CallData, CallSlot, CallStage, CallTurnState};
use super::span;
use crate::counters;
use crate::effects::{AdmissionResult, EffectOutcome};
use crate::feed::EventReport;
use ::call::effect::{MediaSide, MetricEvent};
use ::call::record::CdrOperation;
use ::call::{Call, CallId, Effect, Input, TentativeOutcome};
use ::ownership::{Lease, Permission};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use ractor::{ActorRef, ActorStatus};
use routing::view::PoolKind;
use sip::{Flow, Message, MessageBuilder, OutgoingMessageSummary};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// How often a call that may not send, for example while this node has no lease, checks whether it may again. Meanwhile
/// its peers retransmit and its timers wait.
const SEND_PERMISSION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of delivering a message to a call.
pub(super) enum CallMessageOutcome {
    /// The call has handled the message.
    Done,
    /// The call has not begun or is already over, so the message is returned.
    Vacant(CallMessage),
    /// The call panicked with this message. It is gone, and its actor must fail.
    Failed(String),
}

/// Processes the inputs of one call, one at a time.
#[derive(Clone, Copy)]
pub(super) struct CallTurnRunner<'a> {
    pub(super) id: CallId,
    pub(super) slot: &'a Arc<CallSlot>,
    /// The mailbox of the call's actor; `None` if the call no longer has an actor.
    pub(super) actor: Option<&'a ActorRef<CallActorMessage>>,
    pub(super) calls: &'a Arc<Calls>,
}

impl CallTurnRunner<'_> {
    /// Puts a restored call into its slot and lets `take` process its first input.
    ///
    /// # Errors
    /// Returns the panic message if the call panics.
    pub(super) fn start_restored_call(
        &self,
        call: Box<Call>,
        take: impl FnOnce(&mut CallTurn<'_>),
    ) -> Result<(), String> {
        let mut state = self.slot.lock_for_turn();
        let trace = std::mem::take(&mut state.data.trace);
        let tentative = state.data.tentative.take();
        let has_unasked_owner = state.data.has_unasked_owner;
        *state = CallTurnState {
            call: Some(call),
            span: state.span.take(),
            data: CallData { trace, tentative, has_unasked_owner, ..CallData::default() },
        };
        self.slot.set_stage(CallStage::Live);
        self.process_catching_panics(&mut state, take)
    }

    /// Processes one message.
    pub(super) fn process_message(&self, message: CallMessage) -> CallMessageOutcome {
        let mut state = self.slot.lock_for_turn();
        if state.call.is_none() {
            return CallMessageOutcome::Vacant(message);
        }
        match self.process_catching_panics(&mut state, |turn| turn.process_message(supervise::now(), message)) {
            Ok(()) => CallMessageOutcome::Done,
            Err(why) => CallMessageOutcome::Failed(why),
        }
    }

    /// Processes an input, catching panics, and cleans up if the call has ended.
    fn process_catching_panics(
        &self,
        state: &mut CallTurnState,
        take: impl FnOnce(&mut CallTurn<'_>),
    ) -> Result<(), String> {
        state.data.trace.fetch();
        let own_snapshot_since = self.slot.snapshot_before_input(state);
        let CallTurnState { call: Some(call), span, data } = state else { return Ok(()) };
        let within = span::enter_log_scope(span, self.id);
        let done = catch_unwind(AssertUnwindSafe(|| {
            let CallTurnRunner { id, slot, actor, calls } = *self;
            let mut turn = CallTurn {
                id,
                call,
                slot,
                actor,
                calls,
                data,
                own_snapshot_since,
                is_party_message: false,
                is_over: false,
            };
            take(&mut turn);
            (turn.is_over, turn.own_snapshot_since)
        }));
        drop(within);
        match done {
            Ok((over, own_snapshot_since)) => {
                if let Some(since) = own_snapshot_since {
                    self.slot.drop_snapshot_after_input(since);
                }
                self.remove_or_stop_actor(state, over);
                Ok(())
            }
            Err(panic) => {
                state.call = None;
                state.data.held_effect = None;
                state.data.held_rows.clear();
                self.mark_failed(state);
                Err(panic_message(panic.as_ref()))
            }
        }
    }

    /// Marks the call as failed after a panic. In two cases it is also removed at once, without sending its parties
    /// anything. One is an ended call that only answers retransmissions, because it holds nothing and its CDR is
    /// closed. The other is a call that another node may have, because this node must not contact its parties.
    fn mark_failed(&self, state: &mut CallTurnState) {
        let stage = self.slot.stage();
        let is_elsewhere = self.slot.ownership().is_departing();
        if is_elsewhere || stage == CallStage::Lingering {
            state.span = None;
            self.calls.remove_call_during_turn(self.id, self.slot, &mut state.data.trace);
        }
        if is_elsewhere {
            self.calls.effects.records.abandon_call(self.id);
        }
        self.slot.set_stage(CallStage::Failed);
    }

    /// Removes a finished call, or stops the actor of one that only has retransmissions left to answer.
    fn remove_or_stop_actor(&self, state: &mut CallTurnState, over: bool) {
        if over {
            state.call = None;
            state.span = None;
            self.calls.remove_call_during_turn(self.id, self.slot, &mut state.data.trace);
            if let Some(actor) = self.actor {
                actor.stop(None);
            }
            return;
        }
        let Some(call) = &state.call else { return };
        if self.slot.stage() == CallStage::Live && call.has_ended() {
            self.slot.set_stage(CallStage::Ended);
        }
        if let Some(actor) = self.actor
            && self.slot.stage() == CallStage::Ended
            && state.data.held_effect.is_none()
            && state.data.held_rows.is_empty()
            && call.only_answers_retransmissions()
            && let Some(transition) = self.slot.ownership().next(::ownership::Input::Closed, Lease::Held)
        {
            self.slot.set_ownership(transition.state);
            self.slot.set_stage(CallStage::Lingering);
            self.calls.directory.keep_without_actor(self.id, Arc::clone(self.slot));
            // Queued messages are handled first, and new ones find the call in the directory. An actor that has not
            // started reading its mailbox cannot be drained, but its mailbox is empty, because every message found the
            // call idle.
            if actor.get_status() < ActorStatus::Running {
                actor.stop(None);
            } else {
                // It can fail only where the actor has ended already.
                let _ = actor.get_cell().drain();
            }
        }
    }
}

/// Extracts a panic's message.
fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "a panic without a message".to_owned())
}

/// The context in which a call processes one input (a turn): its state machine, its slot and the node's components.
pub(super) struct CallTurn<'a> {
    id: CallId,
    call: &'a mut Call,
    slot: &'a Arc<CallSlot>,
    actor: Option<&'a ActorRef<CallActorMessage>>,
    calls: &'a Arc<Calls>,
    data: &'a mut CallData,
    /// Set if no snapshot for recovery from a panic has to be kept after this input, because the idle call itself can
    /// serve as one. Holds the time of the last checkpoint.
    own_snapshot_since: Option<Instant>,
    /// Whether the input being processed is a SIP message from one of the call's parties.
    is_party_message: bool,
    is_over: bool,
}

impl CallTurn<'_> {
    /// Processes one message for the call, and executes the resulting effects.
    pub(super) fn process_message(&mut self, now: Now, message: CallMessage) {
        if self.defer_timer_while_487_held(now, &message) {
            return;
        }
        let permission = self.refresh_ownership_and_permission(now);
        // A BYE may have waited in its socket, also on a node that needs no lease.
        if permission == Permission::Mute || self.calls.stall.is_stale(now.mono) {
            self.report_node_stall_to_call(now);
        }
        if matches!(message, CallMessage::Timer) {
            self.extend_byes_during_partition(now, permission);
        }
        match permission {
            Permission::Gone => return self.abandon_call(),
            // A hangup ends the call and its billing on whichever node gets it, however long it has waited.
            Permission::Mute
                if !self.slot.has_moved_to_other_node()
                    && matches!(&message, CallMessage::Sip { bytes, .. } if bytes.starts_with(b"BYE ")) =>
            {
                self.call.note_lost_lease();
            }
            Permission::Mute if matches!(message, CallMessage::Sip { .. } | CallMessage::Timer) => {
                return self.arm_timer(now, Some(now.mono + SEND_PERMISSION_POLL_INTERVAL));
            }
            // Timers are suspended while an effect is held back.
            Permission::Restricted if self.data.held_effect.is_some() && matches!(message, CallMessage::Timer) => {
                return self.arm_timer(now, Some(now.mono + SEND_PERMISSION_POLL_INTERVAL));
            }
            Permission::Restricted => self.call.note_lost_lease(),
            Permission::Mute | Permission::Free => {}
        }
        if self.call.takeover_count() > 0
            && let Some(call_ids) = self.call.call_ids_if_idle()
        {
            // Any input may end the call, and its former owner may query this node only afterwards.
            self.calls.takeover.note_both_legs_moved(self.id, call_ids);
        }
        match message {
            CallMessage::Sip { bytes, flow } => {
                self.is_party_message = true;
                let after_takeover = (self.call.takeover_count() > 0).then(|| bytes.clone());
                self.receive_sip(now, bytes, flow);
                if let Some(bytes) = after_takeover
                    && self.call.is_ended_by_party()
                {
                    self.calls.takeover.note_hangup(self.id, bytes);
                }
            }
            CallMessage::Timer => self.on_timer(now),
            CallMessage::Quiet(quiet) => self.report_audio_silence_to_call(now, quiet),
            CallMessage::Input(input) => {
                if let Input::MediaHeard(side) = *input {
                    self.on_first_audio(now, side);
                }
                if let Some((side, reason)) = input.decryption_failure() {
                    self.log_media_security_failure(now, side, reason);
                }
                self.feed_input(now, *input);
            }
            CallMessage::Show(reply) => {
                let _ = reply.send(self.call.summary(now));
            }
            CallMessage::Api(request) => return self.handle_api_request(now, *request),
            CallMessage::Channel(waited) => self.on_admission_result(now, *waited),
            // The held effects resume below.
            CallMessage::Kept => {}
            CallMessage::Ownership(message) => self.on_ownership_message(now, message),
            CallMessage::Fail => panic!("a test asked for it"),
        }
        if permission != Permission::Free {
            self.apply_party_evidence_to_ownership(now);
        }
        if !self.is_over {
            self.execute_pending_effects(now);
        }
    }

    fn feed_input(&mut self, now: Now, input: Input) {
        if let Some(accounts) = self.slot.list_bursting_accounts() {
            self.call.set_bursting_accounts(accounts);
        }
        if self.slot.stage() == CallStage::New {
            self.slot.set_stage(CallStage::Live);
        }
        if let Input::MediaFreed(stats) = &input {
            self.calls.effects.traces.figures(&mut self.data.trace, now, stats);
        }
        let is_set_up = self.call.is_answered_or_ended();
        self.calls
            .contexts
            .with_pinned_context(&mut self.data.view, is_set_up, |cx| self.call.handle_input(cx, now, input));
    }

    /// Resumes the call with the result of its wait for a channel.
    fn on_admission_result(&mut self, now: Now, waited: AdmissionResult) {
        // Without an actor the call has ended, and the resources in its slot are released with it.
        let Some(me) = self.own_call_ref() else { return };
        if let EffectOutcome::Answer(input) = self.calls.effects.resume_admission_after_wait(&me, now, waited) {
            self.feed_input(now, input);
        }
    }

    /// A reference to this call, if it has an actor.
    fn own_call_ref(&self) -> Option<CallRef> {
        self.actor.map(|actor| CallRef { actor: actor.clone(), slot: Arc::clone(self.slot) })
    }

    /// Logs which party's audio cannot be decrypted, since an operator must fix that at one end.
    fn log_media_security_failure(&self, now: Now, side: MediaSide, reason: &str) {
        let call = self.call.summary(now);
        let trunk = if side == MediaSide::A { call.ingress_trunk } else { call.egress_trunk };
        if reason == ::call::record::CDR_REASON_UNDECRYPTABLE_MEDIA {
            tracing::info!(%trunk, ?side, reason, "call: failed to decrypt a party's audio");
        } else {
            tracing::info!(%trunk, ?side, reason, "media: ICE or DTLS with a party failed; ending the call");
        }
    }

    /// Records the first audio received from `side` on this node in the SIP trace and, after a takeover, in the media
    /// gap metric.
    fn on_first_audio(&mut self, now: Now, side: MediaSide) {
        self.calls.effects.traces.heard(&mut self.data.trace, now, side);
        if let Some(gap) = self.slot.with_replica_tracker(|replica| replica.note_first_media(now.mono)) {
            metrics::histogram!("tandem_media_gap_seconds").record(gap.as_secs_f64());
        }
    }

    fn receive_sip(&mut self, now: Now, bytes: Bytes, flow: Flow) {
        self.calls.effects.traces.received(self.id, &mut self.data.trace, now, &bytes, &flow);
        let is_new = self.slot.stage() == CallStage::New;
        let Ok(message) = Message::parse(bytes) else {
            counters::count_rejection("unparsable");
            // The first message can only be the initial INVITE, so without it there is no call.
            self.is_over |= is_new;
            return;
        };
        if is_new {
            self.slot.set_panic_recovery_state(CallPanicRecoveryState::Invite(message.bytes().clone(), flow));
        }
        let names = || self.calls.effects.sip_sender.transports.names(&flow);
        let message = if message.is_request() { message.from_source(flow.remote).proven_by(names()) } else { message };
        if let Err(refusal) = message.check() {
            counters::count_rejection("malformed");
            let wants_answer = message.is_request() && message.method() != sip::Method::Ack;
            if wants_answer {
                let bytes = MessageBuilder::response(&message, refusal.code, Some(refusal.reason), "").finish();
                let summary = OutgoingMessageSummary::response(message.method(), refusal.code, &bytes);
                let sent = trace::OutgoingMessage { bytes: &bytes, to: &flow, outline: summary, handed: true };
                self.calls.effects.traces.sent(self.id, &mut self.data.trace, now, sent);
                self.calls.effects.sip_sender.send_response(bytes, &message, &flow);
            }
            self.is_over |= is_new;
            return;
        }
        if let Some(message) = self.hold_487_if_owner_uncertain(now, message, flow) {
            self.feed_input(now, Input::Message { message, flow });
        }
    }

    fn on_timer(&mut self, now: Now) {
        if self.slot.expire_standby_ack_wait(now.mono) {
            metrics::counter!("tandem_checkpoints_late_total").increment(1);
        }
        if self.send_permission(now) == Permission::Restricted {
            self.call.delay_session_refreshes(now);
        }
        let is_set_up = self.call.is_answered_or_ended();
        self.calls.contexts.with_pinned_context(&mut self.data.view, is_set_up, |cx| self.call.handle_timeout(cx, now));
    }

    fn send_permission(&self, now: Now) -> Permission {
        CallStanding::of_slot(self.calls, self.slot, now.mono).send_permission()
    }

    fn may_have_been_taken_over(&self) -> bool {
        self.slot.may_have_been_taken_over(self.calls.cluster.incarnation())
    }

    fn arm_timer(&self, now: Now, deadline: Option<Instant>) {
        if let Some(at) = self.slot.with_timer(|timer| timer.set_deadline(now.mono, deadline)) {
            self.calls.timers.arm_timer(at, self.id);
        }
    }

    /// Executes the call's effects, up to the first that must be held back, then arms the timer.
    fn execute_pending_effects(&mut self, now: Now) {
        let mut permission = self.send_permission(now);
        if permission == Permission::Free {
            for row in std::mem::take(&mut self.data.held_rows) {
                self.store_finished_cdr_row(now, Box::new(row));
            }
        }
        // Holding back the rest of a reaction could leave one party moved and the other not.
        self.is_party_message |= self.data.has_delayed_reaction;
        while permission != Permission::Mute && self.slot.effects_held_until().is_none() {
            if self.slot.ownership().is_tentative() {
                self.commit_takeover_if_settled(now);
            }
            let stashed = self.data.held_effect.take();
            let is_new = stashed.is_none();
            let Some(effect) = stashed.map(|effect| *effect).or_else(|| self.next_effect()) else { break };
            // Once a party has hung up here, the call is over on every node.
            let mut asked = self.is_party_message && is_new || self.call.is_ended_by_party();
            if let Effect::Send { mark: mark @ 1.., .. } = effect
                && send_permission::must_wait_for_ownership(permission, &effect, false)
            {
                asked |= mark == self.data.reaction_mark;
                if asked {
                    self.data.reaction_mark = mark;
                }
            }
            let outlives_rows = matches!(effect, Effect::Ended) && !self.data.held_rows.is_empty();
            if send_permission::must_wait_for_ownership(permission, &effect, asked) || outlives_rows {
                self.data.held_effect = Some(Box::new(effect));
                break;
            }
            if redirect::forward_if_trunk_is_elsewhere(self.calls, self.id, self.slot, self.call, &effect) {
                self.is_over = true;
                break;
            }
            let may_wait_for_disk = matches!(effect, Effect::Record(CdrOperation::Open(_) | CdrOperation::End(_)));
            if let Some(effect) = self.store_before_effect(now, effect) {
                self.execute_effect(now, effect, permission, asked);
            }
            // A process that is paused during that wait may find its call taken over when it continues.
            if may_wait_for_disk && self.send_permission(supervise::now()) == Permission::Mute {
                permission = Permission::Mute;
            }
        }
        self.data.has_delayed_reaction = self.is_party_message && self.slot.effects_held_until().is_some();
        if self.slot.ownership().is_tentative() && self.call.tentative_outcome() == TentativeOutcome::PartyStayed {
            self.apply_ownership_input(now, ::ownership::Input::PartyStayed);
        }
        self.finish_turn_and_arm_timer(now, permission);
    }

    /// Executes one effect, for which a party may have `asked`.
    fn execute_effect(&mut self, now: Now, effect: Effect, permission: Permission, asked: bool) {
        match effect {
            Effect::Ended => self.is_over = true,
            Effect::Record(CdrOperation::Close(row)) if permission != Permission::Free => {
                self.hold_row_until_owner_is_known(*row);
            }
            Effect::Record(CdrOperation::Close(row)) => self.store_finished_cdr_row(now, row),
            Effect::Checkpoint(point) => self.write_checkpoint(now, point),
            Effect::Send { bytes, to, outline: summary, .. } if to.is_between_calls() => {
                let sent = trace::OutgoingMessage { bytes: &bytes, to: &to, outline: summary, handed: true };
                self.calls.effects.traces.sent(self.id, &mut self.data.trace, now, sent);
                inter_call::send_from_task(self.calls, bytes);
            }
            Effect::Bridge(report)
                if !send_permission::may_report_to_bridge(permission, report.1.status != 0 && !asked) => {}
            Effect::Bridge(report) => super::bridges::send_report(self.calls, self.id, *report),
            Effect::Visit(report) => {
                super::visits::deliver_report(self.calls, self.calls.cluster.own_node_id(), *report)
            }
            Effect::Event(MetricEvent::Moved { remote, outcome }) => {
                self.calls.effects.traces.followed(&mut self.data.trace, now, remote, outcome);
                self.call.extend_takeover_audio_gap(now);
                self.calls.takeover.note_reinvite_outcome(self.id, self.slot, now.mono, remote, outcome);
            }
            other @ (Effect::Send { .. }
            | Effect::AcquireIngress { .. }
            | Effect::Watch { .. }
            | Effect::Delivered(_)
            | Effect::CheckDelivery(_)
            | Effect::Inquire { .. }
            | Effect::ExpectCallback { .. }
            | Effect::AcquireEgress { .. }
            | Effect::ListReservations { .. }
            | Effect::Reserve { .. }
            | Effect::AwaitReconnect(_)
            | Effect::ReleaseIngress { .. }
            | Effect::ReleaseEgress { .. }
            | Effect::Outcome { .. }
            | Effect::Anchor { .. }
            | Effect::UpdateMedia(_)
            | Effect::Engine(_)
            | Effect::Voicemail(_)
            | Effect::StartRecording { .. }
            | Effect::Siprec(_)
            | Effect::Stream(_)
            | Effect::FreeMedia
            | Effect::Record(_)
            | Effect::ActionEnded(_)
            | Effect::Event(_)
            | Effect::Note(_)) => match self.perform_effect(now, other) {
                EffectOutcome::Done => {}
                EffectOutcome::Answer(input) => self.feed_input(now, input),
            },
        }
    }

    /// Prepares the call for its next input, or for the time at which its held effects may resume.
    fn finish_turn_and_arm_timer(&mut self, now: Now, permission: Permission) {
        if permission != Permission::Mute {
            self.send_held_100_trying_when_safe(now);
        }
        let waits = permission == Permission::Mute || self.data.held_effect.is_some();
        // The audio of an ended call stops with its billing, even if its BYEs must wait. A moving call may continue on
        // its new node.
        if waits && self.call.has_ended() && !self.slot.ownership().is_departing() {
            self.calls.effects.media.release_ports(self.slot);
        }
        if !self.is_over {
            self.arm_next_timer(now, waits);
        }
    }

    /// Takes the call's next effect. The pools' channels are released together with a leg's, and before a rejection and
    /// after the last effect, because a refused leg has no channel to release.
    fn next_effect(&mut self) -> Option<Effect> {
        let effect = self.call.poll_effect();
        if let Some(Effect::ReleaseIngress { from }) = &effect {
            // The callee's account keeps its channel until the BYE or CANCEL has been sent.
            self.calls.effects.release_spare_pool_channels(self.slot, self.call, |kind, subject| match kind {
                PoolKind::Line => **from.name() == *subject,
                PoolKind::Inbound | PoolKind::Number => false,
                PoolKind::Account | PoolKind::Paid | PoolKind::Burst | PoolKind::Outbound => {
                    from.counted_account().is_some_and(|own| **own == *subject)
                }
            });
        } else if effect.as_ref().is_none_or(|it| matches!(it, Effect::ReleaseEgress { .. }) || it.rejects_invite()) {
            self.calls.effects.release_spare_pool_channels(self.slot, self.call, |_, _| true);
        }
        // By now the CDR row of a late answer has been charged.
        let is_due = matches!(effect, None | Some(Effect::AcquireEgress { .. }));
        if self.data.keeps_credit && is_due && self.data.held_rows.is_empty() {
            self.calls.effects.release_late_answer_credit(self.slot, self.call);
        }
        effect
    }

    fn arm_next_timer(&self, now: Now, waits: bool) {
        let holds_back = self.data.held_cancellation.is_some() || !self.data.held_rows.is_empty();
        // A call is given back only under a lease.
        let may_go_back = self.data.tentative.is_some();
        let look = (waits || holds_back || may_go_back).then(|| now.mono + SEND_PERMISSION_POLL_INTERVAL);
        let own =
            if waits { None } else { self.call.poll_timeout().into_iter().chain(self.deadline_for_100_trying()).min() };
        self.arm_timer(now, own.into_iter().chain(look).chain(self.slot.effects_held_until()).min());
    }

    fn perform_effect(&mut self, now: Now, effect: Effect) -> EffectOutcome {
        if let Effect::Event(MetricEvent::Attempt { direction: ::call::effect::TrunkDirection::Egress, .. }) = effect {
            let row = || self.calls.contexts.with_context(|cx| self.call.cdr_row_of_sent_attempt(cx, now));
            self.calls.effects.feed.queue_reports(|| row().map(Box::new).map(EventReport::Offered));
        }
        self.calls.effects.perform_effect(
            self.id,
            (self.slot, &mut self.data.trace),
            self.actor,
            now,
            self.call,
            effect,
        )
    }
}
