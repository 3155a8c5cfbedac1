//! The public sans-I/O interface of a call: inputs and time go in, effects come out.

use crate::Error;
use crate::context::{NodeContext, NodeContextWithTime};
use crate::core::CommonState;
use crate::core::event::StateMachineEvent;
use crate::core::pending::TransferReinvite;
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::dialog::{checked_bye, digits, linked_pause, offers, waiting};
use crate::effect::{CheckpointKind, Effect, MediaSide, SIDES};
use crate::id::CallId;
use crate::input::{AudioGaps, Input};
use crate::media::CDR_REASON_RECORDING_FAILED;
use crate::record::{
    CDR_REASON_ENDED_ELSEWHERE, CDR_REASON_FRAUD_CONTROL, CDR_REASON_NO_CREDIT, CDR_REASON_UNDECRYPTABLE_MEDIA,
    CdrOperation, EndedBy,
};
use crate::records::audio::AudioReportParties;
use crate::records::charging::EndCause;
use crate::records::linked_calls;
use crate::state::{ClearingState, State, TransferringState, placing};
use crate::takeover::answered_call::TakeoverProgress;
use crate::takeover::checkpoint::{self, Checkpoint};
use crate::takeover::format::Snapshot;
use crate::takeover::linked_silence;
use crate::takeover::restore::restore_call;
use crate::takeover::undo::{InterruptedOperations, RestoreLocation};
use crate::takeover::{restart_setup, time_before};
use crate::{bridge, receive, siprec, steps};
use ledger::credit::{Money, book_of};
use primitives::clock::{Instant, Now};
use sip::{q850, status};
use std::sync::Arc;
use std::time::Duration;

/// The state machine of one call.
#[derive(Clone, Debug)]
pub struct Call {
    pub(crate) core: CommonState,
    pub(crate) state: State,
    /// Progress of the re-INVITEs that move both legs to this node after a takeover. Only set in [`State::Connected`].
    pub(crate) takeover_progress: Option<Box<TakeoverProgress>>,
    /// The requests and transfers that were in progress at the checkpoint, which the restored call still has to roll
    /// back.
    pub(crate) interrupted_operations: Option<Box<InterruptedOperations>>,
}

impl Call {
    /// Creates a call in its initial state. `seed` determines all its random values.
    #[must_use]
    pub fn new(id: CallId, seed: u64, _now: Now) -> Self {
        Self {
            core: CommonState::new(id, seed),
            state: State::Arriving,
            takeover_progress: None,
            interrupted_operations: None,
        }
    }

    /// Restores a call from the output of [`Self::checkpoint`]. Transactions are not restored: the side waiting for a
    /// result retransmits. The flows are those of the old node until [`Self::take_over`].
    ///
    /// `age` is the checkpoint's age. All durations in it (talk time, session timers, the duration limit) advance by
    /// that much.
    ///
    /// # Errors
    /// Fails if the bytes are not a checkpoint, or are one of another version.
    pub fn restore(bytes: &[u8], age: Duration, cx: &NodeContext<'_>, now: Now) -> Result<Self, Error> {
        let (core, state, interrupted) =
            restore_call(Snapshot::decode(bytes)?, age, &NodeContextWithTime::new(cx, now));
        Ok(Self { core, state, takeover_progress: None, interrupted_operations: interrupted })
    }

    /// The call's ID.
    #[must_use]
    pub const fn id(&self) -> CallId {
        self.core.id
    }

    /// Whether one of the effects that have not been polled yet [dials](Effect::sends_initial_invite).
    #[must_use]
    pub fn has_queued_dial(&self) -> bool {
        self.core.effects.iter().any(Effect::sends_initial_invite)
    }

    /// Processes one input.
    pub fn handle_input(&mut self, cx: &NodeContext<'_>, now: Now, input: Input) {
        let context = NodeContextWithTime::new(cx, now);
        self.core.borrow_effect_buffer();
        self.roll_back_interrupted_operations(&context);
        let event = self.apply_input(&context, input);
        self.process_events(&context, event);
    }

    /// Applies an input to the call's common state, and returns the event for its state machine, if any.
    fn apply_input(&mut self, context: &NodeContextWithTime<'_>, input: Input) -> Option<StateMachineEvent> {
        let core = &mut self.core;
        let mut event = None;
        match input {
            Input::Message { message, flow } => event = self.on_sip_message(context, message, &flow),
            Input::Admitted(result) => {
                core.resources.on_ingress_channel_result(result.is_ok());
                event = Some(StateMachineEvent::Admitted(result));
            }
            Input::DeliveryChecked(original) => event = Some(StateMachineEvent::DeliveryChecked(original)),
            Input::Replied { id, reply } => event = Some(StateMachineEvent::Replied(id, reply)),
            Input::EgressAcquired { attempt, result } => {
                let result = core.resources.on_egress_channel_result(&mut core.effects, attempt, result);
                event = result.map(|result| StateMachineEvent::EgressAcquired { attempt, result });
            }
            Input::AttemptReservations { attempt, totals } => self.on_attempt_reservations(attempt, &totals),
            Input::Reserved { attempt, account, total } => self.on_credit_reserved(context, attempt, &account, total),
            Input::Anchored(ports) => {
                core.resources.on_relay_ports_result(ports.is_some());
                event = core.on_ports_allocated(context, ports);
            }
            Input::MediaSurvivesCrash(survives) => self.on_kernel_offload(survives),
            Input::MediaGaps(gaps) => self.on_audio_gaps(context, gaps),
            Input::MediaMeasured(stats) if matches!(self.state, State::Transferring(_)) && stats.has_packets() => {
                core.audio.get_or_insert_default().stats_at_transfer = Some(stats);
            }
            Input::MediaMissing => event = self.restart_media(context, None),
            Input::MediaUnreadable(_) => event = self.on_undecryptable_media(),
            Input::MediaSilent { quiet } => {
                event = Some(StateMachineEvent::MediaSilent { since: time_before(context.now, quiet) })
            }
            Input::MediaFreed(stats) => {
                core.resources.on_media_freed();
                event = Some(StateMachineEvent::MediaFreed(stats));
            }
            Input::MediaSecured { side, stream, ours, theirs } => {
                let has_changed = core.media.note_dtls_keys(side, stream, [ours, theirs]);
                core.effects.extend(has_changed.then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
            }
            Input::MediaRenews { side, .. } => event = self.schedule_dtls_rekey_reinvite(side, context.now),
            Input::MediaInsecure { reason, .. } => event = Some(StateMachineEvent::Hangup { reason }),
            Input::MediaProgress { side, stream, progress } => {
                let has_changed = core.media.note_srtp_indices(side, stream, *progress);
                core.effects.extend(has_changed.then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
            }
            Input::MediaDigit { to, digit } => steps::on_digit(core, context, to, digit),
            Input::PauseRecording(is_paused) => self.set_recording_paused(None, is_paused),
            Input::PauseAccountRecording { account, is_paused } => self.set_recording_paused(Some(&account), is_paused),
            Input::Place(request) => self.state = placing::place_call(core, context, *request),
            Input::Action(action) => self.queue_api_action(*action),
            Input::Bridge(report) => event = self.on_bridge_report(context, *report),
            Input::Visit(verdict) => steps::visit::on_verdict(core, context, *verdict),
            Input::FraudBlock => event = self.end_unless_emergency(CDR_REASON_FRAUD_CONTROL),
            Input::RecordingLost if core.media.is_recording_required() => {
                event = self.end_unless_emergency(CDR_REASON_RECORDING_FAILED)
            }
            Input::RecordingLost | Input::MediaHeard(_) | Input::MediaMeasured(_) => {}
            Input::Voicemail(reply) => steps::voicemail::on_reply(core, context, *reply),
            Input::Siprec(reply) => siprec::on_reply(core, context, *reply),
            Input::Stream { attempt, end } => steps::on_stream_end(core, context, attempt, end),
            Input::Unreachable { mark, tls } => receive::on_transport_failure(core, context, mark, tls),
            Input::Returned { mark, flow } => core.on_party_reregistered(mark, flow),
            Input::Hangup { reason } => event = Some(StateMachineEvent::Hangup { reason }),
        }
        event
    }

    fn on_sip_message(
        &mut self,
        context: &NodeContextWithTime<'_>,
        message: sip::Message,
        flow: &sip::Flow,
    ) -> Option<StateMachineEvent> {
        let event = receive::receive_message(&mut self.core, context, message, flow)?;
        self.core.allocate_ports_for_offer(context, event)
    }

    fn on_bridge_report(
        &mut self,
        context: &NodeContextWithTime<'_>,
        report: (CallId, proto::BridgeReport),
    ) -> Option<StateMachineEvent> {
        if steps::action::on_admission(&mut self.core, context, &report) {
            return None;
        }
        let stable_call = if self.takeover_progress.is_none() { self.state.connected_call() } else { None };
        bridge::on_report(&mut self.core, context, stable_call, report)
    }

    fn on_attempt_reservations(&mut self, attempt: u32, totals: &[(Arc<str>, Money)]) {
        let Some(call) = self.state.answered_call_mut() else { return };
        let core = &mut self.core;
        call.note_attempt_reservations(attempt, totals);
        let replicates_all = |effect: &Effect| {
            matches!(effect, Effect::Checkpoint(CheckpointKind::Answered | CheckpointKind::SessionChanged))
        };
        if !core.effects.iter().any(replicates_all) {
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
    }

    fn on_credit_reserved(&mut self, context: &NodeContextWithTime<'_>, attempt: u32, account: &str, total: Money) {
        let Some(call) = self.state.answered_call_mut() else { return };
        let core = &mut self.core;
        let is_running_dry =
            core.media.services.is_some() && call.is_credit_running_out(context.now.mono, attempt, account, total);
        if call.set_reserved_credit(context.now.mono, attempt, account, total) {
            // Replicate the reservation, so that a node that takes over reserves the same amount.
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        if is_running_dry {
            let pays =
                |side: &MediaSide| core.party_on_side(*side).is_some_and(|it| *it.account_name() == *book_of(account));
            if let Some(payer) = [MediaSide::A, MediaSide::B].into_iter().find(pays) {
                core.media.warn_of_low_balance(&mut core.effects, context, payer);
            }
        }
    }

    fn queue_api_action(&mut self, action: proto::CallAction) {
        if self.api_action_refusal_reason().is_none() {
            steps::action::queue_action(&mut self.core, action);
        }
    }

    fn set_recording_paused(&mut self, account: Option<&str>, is_paused: bool) {
        if self.state.connected_call().is_some() {
            self.core.media.pause_recording(&mut self.core.effects, account, is_paused);
        }
    }

    /// Ends the call for a rule that it breaks, unless it has since been transferred to an emergency number.
    fn end_unless_emergency(&self, reason: &'static str) -> Option<StateMachineEvent> {
        (!self.core.has_emergency_exemption()).then_some(StateMachineEvent::Hangup { reason })
    }

    /// A busy call does nothing, because the relay repeats its report.
    fn restart_media(
        &mut self,
        context: &NodeContextWithTime<'_>,
        requester: Option<MediaSide>,
    ) -> Option<StateMachineEvent> {
        (self.is_ready_to_move() && self.is_ready_for_next_step()).then(|| {
            self.takeover_progress = Some(TakeoverProgress::restart_media(&mut self.core, context, requester));
            StateMachineEvent::Timer
        })
    }

    fn on_undecryptable_media(&self) -> Option<StateMachineEvent> {
        // For an emergency call one-way audio is better than none.
        (!self.core.is_emergency()).then_some(StateMachineEvent::Hangup { reason: CDR_REASON_UNDECRYPTABLE_MEDIA })
    }

    /// Processes expired timers. Does nothing if none is due.
    pub fn handle_timeout(&mut self, cx: &NodeContext<'_>, now: Now) {
        let context = NodeContextWithTime::new(cx, now);
        self.core.borrow_effect_buffer();
        self.roll_back_interrupted_operations(&context);
        receive::run_transaction_timers(&mut self.core, &context);
        let event = if self.renew_credit_and_check_exhausted(&context) {
            StateMachineEvent::Hangup { reason: CDR_REASON_NO_CREDIT }
        } else {
            StateMachineEvent::Timer
        };
        self.process_events(&context, Some(event));
    }

    /// Reserves more credit when due, and returns whether credit is exhausted. In that case media is stopped and the
    /// CDR records the end time, so charging ends even if this node has no lease and cannot send BYE.
    fn renew_credit_and_check_exhausted(&mut self, context: &NodeContextWithTime<'_>) -> bool {
        let core = &mut self.core;
        let state = &mut self.state;
        if core.end.has_run_dry {
            return false;
        }
        let Some(call) = state.answered_call_mut() else { return false };
        if core.has_emergency_exemption() {
            call.postpone_duration_and_credit_limits(context.now.mono);
        }
        core.end.has_run_dry = call.renew_credit_or_report_exhausted(core, context);
        if core.end.has_run_dry {
            let ending = EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Switch, CDR_REASON_NO_CREDIT);
            ClearingState::store_provisional_cdr_end(core, context, call, None, &ending);
            core.resources.release_relay_ports(&mut core.effects);
            SIDES.into_iter().for_each(|side| linked_silence::report_cut_off(core, context, side));
        }
        core.end.has_run_dry
    }

    /// Makes [`Self::take_over`] reject an unanswered call and cancel its INVITEs, instead of routing it again.
    pub fn mark_too_late_to_reroute(&mut self) {
        self.interrupted_operations.iter_mut().for_each(|interrupted| interrupted.is_overdue = true);
    }

    /// Notes for [`Self::take_over`] that the node has been looking for the [`Self::parties_to_reach_on_takeover`]
    /// since then.
    pub fn mark_takeover_postponed(&mut self, since: Instant) {
        self.interrupted_operations.get_or_insert_default().postponed_since = Some(since);
    }

    /// Whether `message` is a 487 to an INVITE of this unanswered call that it has not cancelled. Another node does
    /// that when it takes the call over.
    #[must_use]
    pub fn is_cancelled_by_other_node(&self, message: &sip::Message) -> bool {
        let is_its =
            |client: &ClientTransaction| client.request.as_ref().is_some_and(|it| it.call_id() == message.call_id());
        message.code() == Some(status::REQUEST_TERMINATED)
            && !self.is_answered_or_ended()
            && self.core.transactions.clients.iter().any(|client| {
                client.purpose == RequestPurpose::Setup && client.awaits_final_response() && is_its(client)
            })
    }

    /// Whether the caller has been sent a provisional response other than 100 Trying.
    #[must_use]
    pub fn caller_has_dialog(&self) -> bool {
        self.core.caller.as_ref().is_some_and(|caller| caller.has_dialog)
    }

    /// Whether a restored call had sent no INVITE that was still pending.
    #[must_use]
    pub fn was_waiting_to_dial(&self) -> bool {
        self.interrupted_operations
            .as_ref()
            .is_none_or(|interrupted| interrupted.invites.iter().all(|invite| invite.given_up))
    }

    /// Delays the session refreshes that are due, for a node that may originate no request. Call it before each
    /// [`Self::handle_timeout`], so that the call keeps forwarding requests and metering credit.
    pub fn delay_session_refreshes(&mut self, now: Now) {
        crate::dialog::session_timers::delay_due_refreshes(&mut self.core, now.mono);
    }

    /// Takes the call over on this node. Call it once, right after [`Self::restore`] and before any input. The channels
    /// in [`Self::trunks_with_channels`] must already be acquired here. `silent_for` is the time since the previous
    /// owner was last known to relay the call's media.
    pub fn take_over(&mut self, cx: &NodeContext<'_>, now: Now, silent_for: Duration) {
        let context = NodeContextWithTime::new(cx, now);
        self.core.takeover.count += 1;
        self.core.skip_values_of_previous_owner(&context);
        siprec::take_over(&mut self.core, &context);
        self.core.media.pause_playback_after_takeover(now.mono, silent_for);
        let former = self.core.caller.as_ref().map(|caller| caller.flow);
        let had_this_address = former.is_some_and(|flow| {
            context.locals.pick_listener(flow.transport, flow.remote).is_some_and(|local| local.bound == flow.local)
        });
        // A checkpoint has the address of the last node only, and the call may be returning to an earlier one.
        self.core.takeover.has_same_address = had_this_address || self.core.takeover.count > 1;
        let interrupted = self.interrupted_operations.take();
        let state = std::mem::replace(&mut self.state, State::Over);
        self.state = if let State::Connected(mut call) = state {
            call.reserve_credit_on_this_node(now.mono);
            if self.core.has_emergency_exemption() {
                call.postpone_duration_and_credit_limits(now.mono);
            }
            let heard = interrupted.as_ref().and_then(|interrupted| interrupted.last_known_up);
            let silent_for = heard.map_or(silent_for, |heard| now.mono.since(heard));
            self.takeover_progress = TakeoverProgress::begin_takeover(
                &mut self.core,
                &context,
                &call,
                interrupted,
                time_before(now, silent_for),
            );
            self.core.takeover.is_tentative &= self.takeover_progress.is_some();
            State::Connected(call)
        } else if let State::Admitting(state) = state {
            restart_setup::restart_setup(&mut self.core, &context, state, interrupted, silent_for)
        } else {
            state
        };
        self.process_events(&context, None);
    }

    /// Ends a call that another node has taken over. Unlike [`Input::Hangup`] it waits for no ACK, so the messages that
    /// end both legs are among the next effects.
    pub fn end_after_losing_ownership(&mut self, cx: &NodeContext<'_>, now: Now) {
        self.core.transactions.answers.clear();
        self.core.takeover.is_given_up = true;
        // The other node continues or ends the recording session.
        self.core.siprec = None;
        self.handle_input(cx, now, Input::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE });
    }

    /// Schedules a re-INVITE with this node's certificate fingerprint to the party on `side`, which wants to replace
    /// the DTLS keys that it negotiated with another node. Returns the event that triggers the re-INVITE, if one was
    /// scheduled.
    fn schedule_dtls_rekey_reinvite(&mut self, side: MediaSide, now: Now) -> Option<StateMachineEvent> {
        let core = &mut self.core;
        // If another re-INVITE is pending, skip this one: the request will be repeated.
        let is_free = core.change.reinvite.is_none() && self.takeover_progress.is_none();
        let is_reoffered = is_free && core.media.forget_dtls_keys(side);
        core.change.reinvite =
            core.change.reinvite.or_else(|| is_reoffered.then(|| TransferReinvite::optional_update(side, now.mono)));
        is_reoffered.then_some(StateMachineEvent::Timer)
    }

    fn on_audio_gaps(&mut self, context: &NodeContextWithTime<'_>, gaps: [AudioGaps; 2]) {
        if let Some(call) = self.state.answered_call() {
            AudioReportParties::from_call(&self.core, context, call).on_audio_gaps(
                &mut self.core,
                context.now.mono,
                gaps,
                true,
            );
        } else if let State::Clearing(clearing) = &self.state
            && let Some(parties) = clearing.audio_report_parties()
        {
            // A short call is judged when the relay releases it.
            parties.on_audio_gaps(&mut self.core, context.now.mono, gaps, false);
        }
    }

    fn on_kernel_offload(&mut self, survives_crash: bool) {
        self.core.audio.get_or_insert_default().survives_crash = survives_crash;
        self.core.effects.extend(
            self.state.answered_call().map(|_| Effect::Checkpoint(crate::effect::CheckpointKind::SessionChanged)),
        );
    }

    /// Like [`Self::start_audio_gap_tracking_on_takeover`] after a process has `crashed`, whose kernel forwarded for
    /// `grace` more.
    pub fn start_audio_gap_tracking_after_crash(&mut self, now: Now, crashed: Instant, grace: Duration) {
        let was_carried = self.core.audio.as_ref().is_some_and(|log| log.survives_crash);
        self.start_audio_gap_tracking_on_takeover(now, Some(if was_carried { crashed + grace } else { crashed }));
    }

    /// Notes that this node's relay will carry the audio of a restored call. If the former node has stopped doing so,
    /// the audio counts as interrupted from when it `failed` until the last [`Self::extend_takeover_audio_gap`].
    pub fn start_audio_gap_tracking_on_takeover(&mut self, now: Now, failed: Option<Instant>) {
        self.core.audio.iter_mut().for_each(|log| log.survives_crash = false);
        if self.state.answered_call().is_some() {
            self.core.audio.get_or_insert_default().note_takeover(now.mono, failed);
        }
    }

    /// Notes the time of a [`crate::effect::MetricEvent::Moved`].
    pub fn extend_takeover_audio_gap(&mut self, now: Now) {
        self.core.audio.iter_mut().for_each(|log| log.extend_interruption(now.mono));
    }

    /// Rolls back the operations that were in progress at the checkpoint, for a call that is restored on the same node.
    fn roll_back_interrupted_operations(&mut self, context: &NodeContextWithTime<'_>) {
        if let Some(interrupted) = self.interrupted_operations.take() {
            interrupted.roll_back(&mut self.core, context, RestoreLocation::Here);
        }
    }

    /// Feeds the queued events to the call's current state, then `last`, then any events that they produce.
    fn process_events(&mut self, context: &NodeContextWithTime<'_>, last: Option<StateMachineEvent>) {
        // Fast path: usually `last` is the only event and needs no queue.
        let mut next = last;
        if !self.core.events.is_empty() {
            self.core.events.extend(next.take());
        }
        self.note_legs_awaiting_reinvite();
        while let Some(event) = next.take().or_else(|| self.next_event(context)) {
            checked_bye::on_event(&mut self.core, context, &event);
            if let StateMachineEvent::Request(request) = &event
                && TakeoverProgress::is_restart_request(&self.core, request)
            {
                self.core.respond_with_status(context, request.server, status::OK);
                next = self.restart_media(context, Some(request.side));
                self.note_legs_awaiting_reinvite();
                continue;
            }
            if let (StateMachineEvent::Request(request), Some(call)) = (&event, self.state.answered_call_mut()) {
                linked_silence::on_request(&mut self.core, context, call, request);
            }
            let state = std::mem::replace(&mut self.state, State::Over);
            self.state = match (state, &mut self.takeover_progress) {
                (State::Connected(call), Some(moving)) => moving.on_event(&mut self.core, context, call, event),
                (state, _) => state.on_event(&mut self.core, context, event),
            };
            if std::mem::take(&mut self.core.takeover.must_move_caller) {
                self.takeover_progress = Some(TakeoverProgress::for_caller_reinvite(&mut self.core, context));
            }
            let is_connected = matches!(self.state, State::Connected(_));
            if self.takeover_progress.take_if(|moving| !is_connected || moving.is_done()).is_some()
                && let Some(call) = self.state.answered_call()
            {
                TakeoverProgress::resume_billed_time(&mut self.core, context, call);
            }
            self.core.takeover.is_tentative &= self.takeover_progress.is_some();
            self.note_legs_awaiting_reinvite();
        }
        // Clearing can complete without an event of its own, so poll the state once more.
        if let State::Clearing(_) = &self.state {
            let state = std::mem::replace(&mut self.state, State::Over);
            self.state = state.on_event(&mut self.core, context, StateMachineEvent::Timer);
        }
    }

    fn note_legs_awaiting_reinvite(&mut self) {
        self.core.takeover.is_leg_unmoved =
            self.takeover_progress.as_ref().map_or([false; 2], |moving| moving.unmoved_legs());
    }

    /// The next event that the call has raised itself.
    fn next_event(&mut self, context: &NodeContextWithTime<'_>) -> Option<StateMachineEvent> {
        let is_ready = self.is_ready_for_next_step();
        let core = &mut self.core;
        if let Some(call) = self.state.answered_call()
            && linked_calls::add_current_links(core)
            && self.takeover_progress.is_none()
        {
            // The open rows become the CDRs if the call is lost with its node. A takeover revises them when it ends.
            call.write_cdr_rows(core, context, "", CdrOperation::Revise);
        }
        if core.events.is_empty() && self.state.answered_call().is_some() {
            siprec::update_sessions(core, context);
            linked_pause::send_due_reports(core, context);
        }
        let event = core.events.pop_front().or_else(|| waiting::resume_request(core, context)).or_else(|| {
            digits::send_next(core, context);
            let call = self.state.connected_call();
            let ready_call = if is_ready { call } else { None };
            bridge::follow_members(core, context, ready_call, self.takeover_progress.is_some())
                .or_else(|| steps::run_steps(core, context, call, is_ready))
        });
        // The steps above may have scheduled a re-INVITE or a transfer.
        let is_unchanging = core.change.reinvite.is_none() && core.change.transfer.is_none();
        if event.is_none() && is_ready && is_unchanging && offers::schedule_update(core, context) {
            return Some(StateMachineEvent::Timer);
        }
        if event.is_none() && is_ready {
            core.start_relay_reachability_check(context);
        }
        if event.is_none()
            && is_ready
            && self.state.answered_call_mut().is_some_and(|call| call.end_inbound_charge(core, context))
        {
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        if event.is_none() && matches!(self.state, State::Transferring(_)) && steps::action::overrides_dialling(core) {
            return Some(StateMachineEvent::Timer);
        }
        if event.is_some()
            || !is_ready
            || core.change.transfer.is_none()
            || core.change.reinvite.is_some_and(|it| it.asks_for_offer)
        {
            return event;
        }
        if let State::Connected(call) = std::mem::replace(&mut self.state, State::Over) {
            self.state = TransferringState::begin_transfer(call, core, context);
        }
        Some(StateMachineEvent::Timer)
    }

    /// Whether the next step of a menu or a transfer could be taken now.
    pub(crate) fn is_ready_for_next_step(&self) -> bool {
        matches!(&self.state, State::Connected(call) if call.departed_party.is_none() || self.core.change.transfer.is_some())
            && self.takeover_progress.is_none()
            && !self.core.blocks_transfer()
    }

    /// Returns the next effect to execute, in order.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        let mut effect = self.core.effects.pop_front().or_else(|| self.core.media.poll_early_relay_update());
        if let Some(Effect::UpdateMedia(update)) = &mut effect {
            update.host = self.core.signalling_address_of(update.side);
        }
        if effect.is_none() {
            self.core.return_effect_buffer();
            // While a port allocation is pending, keep the offer that is waiting for it.
            if self.core.deferred.delayed.is_none() {
                self.core.media.clear_sdp_cache();
            }
            // A long-lived call must not retain its peak buffer capacity.
            if matches!(self.state, State::Answering(_) | State::Connected(_) | State::Clearing(_)) {
                self.core.free_unused_capacity();
            }
        }
        effect
    }

    /// Serialises the call. Returns no bytes if the call has no state to replicate yet, or is clearing.
    #[must_use]
    pub fn checkpoint(&self, now: Now) -> Vec<u8> {
        self.build_unencoded_checkpoint(now).map_or_else(Vec::new, |checkpoint| checkpoint.encode())
    }

    /// The checkpoint before encoding; `None` where [`Self::checkpoint`] would be empty.
    #[must_use]
    pub fn build_unencoded_checkpoint(&self, now: Now) -> Option<Checkpoint> {
        checkpoint::build_checkpoint(&self.core, &self.state, self.takeover_progress.as_deref(), now)
    }

    /// Whether the call only remains to answer retransmissions: it holds no resources and no response is outstanding in
    /// either direction. The driver may then move it to cheaper storage.
    #[must_use]
    pub fn only_answers_retransmissions(&self) -> bool {
        matches!(&self.state, State::Clearing(clearing) if !clearing.has_outstanding_work(&self.core))
            && self.core.resources.is_all_released()
    }

    /// Whether the call was ended, by a party or by the switch.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        matches!(self.state, State::Clearing(_) | State::Over)
    }

    /// Whether [`Self::poll_effect`] has yet to return a CDR row that the call has already built.
    #[must_use]
    pub fn has_queued_cdr_rows(&self) -> bool {
        let is_queued = self.core.effects.iter().any(|effect| matches!(effect, Effect::Record(_)));
        is_queued || matches!(&self.state, State::Clearing(clearing) if clearing.has_unwritten_final_cdr_row())
    }

    /// Whether call setup is over, because the call was answered or has failed. All decisions that depend on the
    /// configuration tables have then been made.
    #[must_use]
    pub const fn is_answered_or_ended(&self) -> bool {
        self.is_answered() || self.has_ended()
    }

    /// Whether [`Effect::Ended`] has been or is about to be polled.
    #[must_use]
    pub const fn is_fully_terminated(&self) -> bool {
        matches!(self.state, State::Over)
    }
}
