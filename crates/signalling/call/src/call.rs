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
use crate::records::answered::ConnectedCall;
use crate::records::audio::AudioReportParties;
use crate::records::charging::EndCause;
use crate::records::linked_calls;
use crate::state::{ClearingState, State, TransferringState, placing};
use crate::takeover::answered_call::TakeoverProgress;
use crate::takeover::checkpoint::{self, Checkpoint};
use crate::takeover::format::Snapshot;
use crate::takeover::linked_silence;
use crate::takeover::restore::restore;
use crate::takeover::undo::{InterruptedOperations, RestoreLocation};
use crate::takeover::{ago, restart_setup};
use crate::{bridge, receive, siprec, steps};
use ledger::credit::{Money, book_of};
use primitives::clock::{Instant, Now};
use std::sync::Arc;
use std::time::Duration;

/// The state machine of one call.
#[derive(Clone, Debug)]
pub struct Call {
    pub(crate) core: CommonState,
    pub(crate) state: State,
    /// Progress of the re-INVITEs that move both legs to this node after a takeover. Only set in [`State::Connected`].
    pub(crate) moving: Option<Box<TakeoverProgress>>,
    /// The requests and transfers that were in progress at the checkpoint, which the restored call still has to roll
    /// back.
    pub(crate) undone: Option<Box<InterruptedOperations>>,
}

impl Call {
    /// Creates a call in its initial state. `seed` determines all its random values.
    #[must_use]
    pub fn new(id: CallId, seed: u64, _now: Now) -> Self {
        Self { core: CommonState::new(id, seed), state: State::Arriving, moving: None, undone: None }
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
        let (core, state, undone) = restore(Snapshot::read(bytes)?, age, &NodeContextWithTime::new(cx, now));
        Ok(Self { core, state, moving: None, undone })
    }

    /// The call's ID.
    #[must_use]
    pub const fn id(&self) -> CallId {
        self.core.id
    }

    /// Whether one of the effects that have not been polled yet [dials](Effect::dials).
    #[must_use]
    pub fn has_queued_dial(&self) -> bool {
        self.core.out.iter().any(Effect::dials)
    }

    /// Processes one input.
    pub fn handle_input(&mut self, cx: &NodeContext<'_>, now: Now, input: Input) {
        let env = NodeContextWithTime::new(cx, now);
        self.core.take_room();
        self.take_back(&env);
        let core = &mut self.core;
        let mut event = None;
        match input {
            Input::Message { message, flow } => {
                event = receive::receive(core, &env, message, &flow).and_then(|event| core.make_room(&env, event));
            }
            Input::Admitted(result) => {
                core.resources.admitted(result.is_ok());
                event = Some(StateMachineEvent::Admitted(result));
            }
            Input::DeliveryChecked(original) => event = Some(StateMachineEvent::DeliveryChecked(original)),
            Input::Replied { id, reply } => event = Some(StateMachineEvent::Replied(id, reply)),
            Input::EgressAcquired { attempt, result } => {
                let result = core.resources.on_acquired(&mut core.out, attempt, result);
                event = result.map(|result| StateMachineEvent::EgressAcquired { attempt, result });
            }
            Input::AttemptReservations { attempt, totals } => self.on_attempt_reservations(attempt, &totals),
            Input::Reserved { attempt, account, total } => self.on_reserved(&env, attempt, &account, total),
            Input::Anchored(ports) => {
                core.resources.anchored(ports.is_some());
                event = core.room_made(&env, ports);
            }
            Input::MediaSurvivesCrash(survives) => self.on_offload(survives),
            Input::MediaGaps(gaps) => self.on_gaps(&env, gaps),
            Input::MediaMeasured(stats) if matches!(self.state, State::Transferring(_)) && stats.has_packets() => {
                core.audio.get_or_insert_default().measured = Some(stats);
            }
            Input::MediaMissing => event = self.restart_media(&env, None),
            Input::MediaUnreadable(_) => event = self.on_undecryptable(),
            Input::MediaSilent { quiet } => event = Some(StateMachineEvent::MediaSilent { since: ago(env.now, quiet) }),
            Input::MediaFreed(stats) => {
                core.resources.freed();
                event = Some(StateMachineEvent::MediaFreed(stats));
            }
            Input::MediaSecured { side, stream, ours, theirs } => {
                let has_changed = core.media.note_keys(side, stream, [ours, theirs]);
                core.out.extend(has_changed.then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
            }
            Input::MediaRenews { side, .. } => event = self.renew_keys(side, now),
            Input::MediaInsecure { reason, .. } => event = Some(StateMachineEvent::Hangup { reason }),
            Input::MediaProgress { side, stream, progress } => {
                let has_changed = core.media.note_progress(side, stream, *progress);
                core.out.extend(has_changed.then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
            }
            Input::MediaDigit { to, digit } => steps::on_digit(core, &env, to, digit),
            Input::PauseRecording(is_paused) => self.pause_recording(None, is_paused),
            Input::PauseAccountRecording { account, is_paused } => self.pause_recording(Some(&account), is_paused),
            Input::Place(request) => self.state = placing::place(core, &env, *request),
            Input::Action(action) => self.add_action(*action),
            Input::Bridge(it) if steps::action::on_admission(core, &env, &it) => {}
            Input::Bridge(it) => {
                event = bridge::on_report(core, &env, self.state.connected().filter(|_| self.moving.is_none()), *it);
            }
            Input::Visit(verdict) => steps::visit::on_verdict(core, &env, *verdict),
            Input::FraudBlock => event = self.enforce(CDR_REASON_FRAUD_CONTROL),
            Input::RecordingLost if core.media.is_recording_required() => {
                event = self.enforce(CDR_REASON_RECORDING_FAILED)
            }
            Input::RecordingLost | Input::MediaHeard(_) | Input::MediaMeasured(_) => {}
            Input::Voicemail(it) => steps::voicemail::on_reply(core, &env, *it),
            Input::Siprec(reply) => siprec::on_reply(core, &env, *reply),
            Input::Stream { attempt, end } => steps::on_stream_end(core, &env, attempt, end),
            Input::Unreachable { mark, tls } => receive::unreachable(core, &env, mark, tls),
            Input::Returned { mark, flow } => core.on_return(mark, flow),
            Input::Hangup { reason } => event = Some(StateMachineEvent::Hangup { reason }),
        }
        self.run(&env, event);
    }

    fn on_attempt_reservations(&mut self, attempt: u32, totals: &[(Arc<str>, Money)]) {
        let (core, Some(call)) = (&mut self.core, self.state.answered_mut()) else { return };
        call.note_attempt_reservations(attempt, totals);
        let replicates_all = |effect: &Effect| {
            matches!(effect, Effect::Checkpoint(CheckpointKind::Answered | CheckpointKind::SessionChanged))
        };
        if !core.out.iter().any(replicates_all) {
            core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
    }

    fn on_reserved(&mut self, env: &NodeContextWithTime<'_>, attempt: u32, account: &str, total: Money) {
        let (core, Some(call)) = (&mut self.core, self.state.answered_mut()) else { return };
        let is_running_dry =
            core.media.services.is_some() && call.is_running_dry(env.now.mono, attempt, account, total);
        if call.reserved(env.now.mono, attempt, account, total) {
            // Replicate the reservation, so that a node that takes over reserves the same amount.
            core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        if is_running_dry {
            let pays = |side: &MediaSide| core.party(*side).is_some_and(|it| *it.account() == *book_of(account));
            if let Some(payer) = [MediaSide::A, MediaSide::B].into_iter().find(pays) {
                core.media.warn_of_low_balance(&mut core.out, env, payer);
            }
        }
    }

    fn add_action(&mut self, action: proto::CallAction) {
        if self.action_refusal().is_none() {
            steps::action::add(&mut self.core, action);
        }
    }

    fn pause_recording(&mut self, account: Option<&str>, is_paused: bool) {
        if self.state.connected().is_some() {
            self.core.media.pause_recording(&mut self.core.out, account, is_paused);
        }
    }

    /// Ends the call for a rule that it breaks, unless it has since been transferred to an emergency number.
    fn enforce(&self, reason: &'static str) -> Option<StateMachineEvent> {
        (!self.core.has_emergency_service()).then_some(StateMachineEvent::Hangup { reason })
    }

    /// A busy call does nothing, because the relay repeats its report.
    fn restart_media(
        &mut self,
        env: &NodeContextWithTime<'_>,
        requester: Option<MediaSide>,
    ) -> Option<StateMachineEvent> {
        (self.is_quiet() && self.is_ready()).then(|| {
            self.moving = Some(TakeoverProgress::restart(&mut self.core, env, requester));
            StateMachineEvent::Timer
        })
    }

    fn on_undecryptable(&self) -> Option<StateMachineEvent> {
        // For an emergency call one-way audio is better than none.
        (!self.core.is_emergency()).then_some(StateMachineEvent::Hangup { reason: CDR_REASON_UNDECRYPTABLE_MEDIA })
    }

    /// Processes expired timers. Does nothing if none is due.
    pub fn handle_timeout(&mut self, cx: &NodeContext<'_>, now: Now) {
        let env = NodeContextWithTime::new(cx, now);
        self.core.take_room();
        self.take_back(&env);
        receive::tick(&mut self.core, &env);
        let event = if self.pay(&env) {
            StateMachineEvent::Hangup { reason: CDR_REASON_NO_CREDIT }
        } else {
            StateMachineEvent::Timer
        };
        self.run(&env, Some(event));
    }

    /// Reserves more credit when due, and returns whether credit is exhausted. In that case media is stopped and the
    /// CDR records the end time, so charging ends even if this node has no lease and cannot send BYE.
    fn pay(&mut self, env: &NodeContextWithTime<'_>) -> bool {
        let (core, state) = (&mut self.core, &mut self.state);
        let Some(call) = state.answered_mut().filter(|_| !core.end.has_run_dry) else { return false };
        if core.has_emergency_service() {
            call.postpone_limits(env.now.mono);
        }
        core.end.has_run_dry = call.pay(core, env);
        if core.end.has_run_dry {
            let ending = EndCause::new(200, 16, EndedBy::Switch, CDR_REASON_NO_CREDIT);
            ClearingState::note_end(core, env, call, None, &ending);
            core.resources.free_media(&mut core.out);
            SIDES.into_iter().for_each(|side| linked_silence::report_cut_off(core, env, side));
        }
        core.end.has_run_dry
    }

    /// Makes [`Self::take_over`] reject an unanswered call and cancel its INVITEs, instead of routing it again.
    pub fn mark_overdue(&mut self) {
        self.undone.iter_mut().for_each(|undone| undone.is_overdue = true);
    }

    /// Notes for [`Self::take_over`] that the node has been looking for the [`Self::remote_parties`] since then.
    pub fn mark_postponed(&mut self, since: Instant) {
        self.undone.get_or_insert_default().postponed = Some(since);
    }

    /// Whether `message` is a 487 to an INVITE of this unanswered call that it has not cancelled. Another node does
    /// that when it takes the call over.
    #[must_use]
    pub fn is_cancelled_elsewhere(&self, message: &sip::Message) -> bool {
        let is_its =
            |client: &ClientTransaction| client.request.as_ref().is_some_and(|it| it.call_id() == message.call_id());
        message.code() == Some(487)
            && !self.is_set_up()
            && self
                .core
                .tx
                .clients
                .iter()
                .any(|client| client.purpose == RequestPurpose::Setup && client.is_needed() && is_its(client))
    }

    /// Whether the caller has been sent a provisional response other than 100 Trying.
    #[must_use]
    pub fn caller_has_dialog(&self) -> bool {
        self.core.caller.as_ref().is_some_and(|caller| caller.has_dialog)
    }

    /// Whether a restored call had sent no INVITE that was still pending.
    #[must_use]
    pub fn was_waiting_to_dial(&self) -> bool {
        self.undone.as_ref().is_none_or(|undone| undone.invites.iter().all(|invite| invite.given_up))
    }

    /// Delays the session refreshes that are due, for a node that may originate no request. Call it before each
    /// [`Self::handle_timeout`], so that the call keeps forwarding requests and metering credit.
    pub fn delay_refreshes(&mut self, now: Now) {
        crate::dialog::session_timers::delay(&mut self.core, now.mono);
    }

    /// Takes the call over on this node. Call it once, right after [`Self::restore`] and before any input. The channels
    /// in [`Self::channels`] must already be acquired here. `silent_for` is the time since the previous owner was last
    /// known to relay the call's media.
    pub fn take_over(&mut self, cx: &NodeContext<'_>, now: Now, silent_for: Duration) {
        let env = NodeContextWithTime::new(cx, now);
        self.core.takeover.count += 1;
        self.core.diverge(&env);
        siprec::take_over(&mut self.core, &env);
        self.core.media.pause_playback(now.mono, silent_for);
        let former = self.core.caller.as_ref().map(|caller| caller.flow);
        let had_this_address = former.is_some_and(|flow| {
            env.locals.pick(flow.transport, flow.remote).is_some_and(|local| local.bound == flow.local)
        });
        // A checkpoint has the address of the last node only, and the call may be returning to an earlier one.
        self.core.takeover.has_same_address = had_this_address || self.core.takeover.count > 1;
        let undone = self.undone.take();
        let state = std::mem::replace(&mut self.state, State::Over);
        self.state = if let State::Connected(mut call) = state {
            call.pay_here(now.mono);
            if self.core.has_emergency_service() {
                call.postpone_limits(now.mono);
            }
            let heard = undone.as_ref().and_then(|undone| undone.heard);
            let silent_for = heard.map_or(silent_for, |heard| now.mono.since(heard));
            self.moving = TakeoverProgress::begin(&mut self.core, &env, &call, undone, ago(now, silent_for));
            self.core.takeover.is_tentative &= self.moving.is_some();
            State::Connected(call)
        } else if let State::Admitting(state) = state {
            restart_setup::begin(&mut self.core, &env, state, undone, silent_for)
        } else {
            state
        };
        self.run(&env, None);
    }

    /// Ends a call that another node has taken over. Unlike [`Input::Hangup`] it waits for no ACK, so the messages that
    /// end both legs are among the next effects.
    pub fn give_up(&mut self, cx: &NodeContext<'_>, now: Now) {
        self.core.tx.answers.clear();
        self.core.takeover.is_given_up = true;
        // The other node continues or ends the recording session.
        self.core.siprec = None;
        self.handle_input(cx, now, Input::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE });
    }

    /// Schedules a re-INVITE with this node's certificate fingerprint to the party on `side`, which wants to replace
    /// the DTLS keys that it negotiated with another node. Returns the event that triggers the re-INVITE, if one was
    /// scheduled.
    fn renew_keys(&mut self, side: MediaSide, now: Now) -> Option<StateMachineEvent> {
        let core = &mut self.core;
        // If another re-INVITE is pending, skip this one: the request will be repeated.
        let is_free = core.change.reinvite.is_none() && self.moving.is_none();
        let is_reoffered = is_free && core.media.forget_keys(side);
        core.change.reinvite =
            core.change.reinvite.or_else(|| is_reoffered.then(|| TransferReinvite::news(side, now.mono)));
        is_reoffered.then_some(StateMachineEvent::Timer)
    }

    fn on_gaps(&mut self, env: &NodeContextWithTime<'_>, gaps: [AudioGaps; 2]) {
        if let Some(call) = self.state.answered() {
            AudioReportParties::of(&self.core, env, call).on_gaps(&mut self.core, env.now.mono, gaps, true);
        } else if let State::Clearing(clearing) = &self.state
            && let Some(parties) = clearing.parties()
        {
            // A short call is judged when the relay releases it.
            parties.on_gaps(&mut self.core, env.now.mono, gaps, false);
        }
    }

    fn on_offload(&mut self, survives_crash: bool) {
        self.core.audio.get_or_insert_default().survives_crash = survives_crash;
        self.core
            .out
            .extend(self.state.answered().map(|_| Effect::Checkpoint(crate::effect::CheckpointKind::SessionChanged)));
    }

    /// Like [`Self::adopt_audio`] after a process has `crashed`, whose kernel forwarded for `grace` more.
    pub fn adopt_audio_after_crash(&mut self, now: Now, crashed: Instant, grace: Duration) {
        let was_carried = self.core.audio.as_ref().is_some_and(|log| log.survives_crash);
        self.adopt_audio(now, Some(if was_carried { crashed + grace } else { crashed }));
    }

    /// Notes that this node's relay will carry the audio of a restored call. If the former node has stopped doing so,
    /// the audio counts as interrupted from when it `failed` until the last [`Self::note_moved`].
    pub fn adopt_audio(&mut self, now: Now, failed: Option<Instant>) {
        self.core.audio.iter_mut().for_each(|log| log.survives_crash = false);
        if self.state.answered().is_some() {
            self.core.audio.get_or_insert_default().take_over(now.mono, failed);
        }
    }

    /// Notes the time of a [`crate::effect::MetricEvent::Moved`].
    pub fn note_moved(&mut self, now: Now) {
        self.core.audio.iter_mut().for_each(|log| log.extend_interruption(now.mono));
    }

    /// Rolls back the operations that were in progress at the checkpoint, for a call that is restored on the same node.
    fn take_back(&mut self, env: &NodeContextWithTime<'_>) {
        if let Some(undone) = self.undone.take() {
            undone.take_back(&mut self.core, env, RestoreLocation::Here);
        }
    }

    /// Feeds the queued events to the call's current state, then `last`, then any events that they produce.
    fn run(&mut self, env: &NodeContextWithTime<'_>, last: Option<StateMachineEvent>) {
        // Fast path: usually `last` is the only event and needs no queue.
        let mut next = last;
        if !self.core.events.is_empty() {
            self.core.events.extend(next.take());
        }
        self.note_unmoved_legs();
        while let Some(event) = next.take().or_else(|| self.next_event(env)) {
            checked_bye::on_event(&mut self.core, env, &event);
            if let StateMachineEvent::Request(request) = &event
                && TakeoverProgress::is_restart_request(&self.core, request)
            {
                self.core.refuse(env, request.server, 200);
                next = self.restart_media(env, Some(request.side));
                self.note_unmoved_legs();
                continue;
            }
            if let (StateMachineEvent::Request(request), Some(call)) = (&event, self.state.answered_mut()) {
                linked_silence::on_request(&mut self.core, env, call, request);
            }
            let state = std::mem::replace(&mut self.state, State::Over);
            self.state = match (state, &mut self.moving) {
                (State::Connected(call), Some(moving)) => moving.on_event(&mut self.core, env, call, event),
                (state, _) => state.on_event(&mut self.core, env, event),
            };
            if std::mem::take(&mut self.core.takeover.must_move_caller) {
                self.moving = Some(TakeoverProgress::of_caller(&mut self.core, env));
            }
            let is_connected = matches!(self.state, State::Connected(_));
            if self.moving.take_if(|moving| !is_connected || moving.is_done()).is_some()
                && let Some(call) = self.state.answered()
            {
                TakeoverProgress::finish(&mut self.core, env, call);
            }
            self.core.takeover.is_tentative &= self.moving.is_some();
            self.note_unmoved_legs();
        }
        // Clearing can complete without an event of its own, so poll the state once more.
        if let State::Clearing(_) = &self.state {
            let state = std::mem::replace(&mut self.state, State::Over);
            self.state = state.on_event(&mut self.core, env, StateMachineEvent::Timer);
        }
    }

    fn note_unmoved_legs(&mut self) {
        self.core.takeover.unmoved = self.moving.as_ref().map_or([false; 2], |moving| moving.unmoved_legs());
    }

    /// The next event that the call has raised itself.
    fn next_event(&mut self, env: &NodeContextWithTime<'_>) -> Option<StateMachineEvent> {
        let (is_ready, core) = (self.is_ready(), &mut self.core);
        if let Some(call) = self.state.answered()
            && linked_calls::update(core)
            && self.moving.is_none()
        {
            // The open rows become the CDRs if the call is lost with its node. A takeover revises them when it ends.
            call.write_rows(core, env, "", CdrOperation::Revise);
        }
        if core.events.is_empty() && self.state.answered().is_some() {
            siprec::update(core, env);
            linked_pause::update(core, env);
        }
        let event = core.events.pop_front().or_else(|| waiting::resume_request(core, env)).or_else(|| {
            digits::send_next(core, env);
            let call = self.state.connected();
            bridge::update(core, env, call.filter(|_| is_ready), self.moving.is_some())
                .or_else(|| steps::run(core, env, call, is_ready))
        });
        // The steps above may have scheduled a re-INVITE or a transfer.
        let is_unchanging = core.change.reinvite.is_none() && core.change.transfer.is_none();
        if event.is_none() && is_ready && is_unchanging && offers::schedule_update(core, env) {
            return Some(StateMachineEvent::Timer);
        }
        if event.is_none() && is_ready {
            core.check_ports(env);
        }
        if event.is_none()
            && is_ready
            && self.state.answered_mut().is_some_and(|call| call.end_inbound_charge(core, env))
        {
            core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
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
            self.state = TransferringState::begin(call, core, env);
        }
        Some(StateMachineEvent::Timer)
    }

    /// Whether the next step of a menu or a transfer could be taken now.
    fn is_ready(&self) -> bool {
        matches!(&self.state, State::Connected(call) if call.left.is_none() || self.core.change.transfer.is_some())
            && self.moving.is_none()
            && !self.core.blocks_transfer()
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.is_over() {
            return None;
        }
        let undone = self.undone.as_ref().map(|_| Instant::ORIGIN);
        let own = match (&self.state, &self.moving) {
            (State::Connected(call), Some(moving)) => Some(moving.poll_timeout(call)),
            (state, _) => state.poll_timeout(&self.core),
        };
        let pays = self.state.answered().and_then(ConnectedCall::pays_at);
        self.core
            .tx
            .poll_timeout()
            .into_iter()
            .chain(undone)
            .chain(own)
            .chain(pays)
            .chain(self.core.takeover.checked_byes().iter().map(|bye| bye.until))
            .chain(self.core.negotiation_timeout())
            .chain(self.core.setup.reliability.as_ref().and_then(|own| own.poll_timeout()))
            .chain(self.core.actions.as_ref().and_then(|actions| actions.until).filter(|_| self.is_ready()))
            .chain(steps::poll_timeout(&self.core).filter(|_| self.is_ready()))
            .chain(self.state.answered().and_then(|_| siprec::poll_timeout(&self.core)))
            .chain(self.state.answered().and_then(|_| linked_pause::poll_timeout(&self.core)))
            .chain(self.core.media.playback_timeout())
            .chain(steps::visit::poll_timeout(&self.core).filter(|_| self.state.connected().is_some()))
            .chain(self.core.media.bridge_timeout())
            .min()
    }

    /// Returns the next effect to execute, in order.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        let mut effect = self.core.out.pop_front().or_else(|| self.core.media.poll_early());
        if let Some(Effect::UpdateMedia(update)) = &mut effect {
            update.host = self.core.host_of(update.side);
        }
        if effect.is_none() {
            self.core.leave_room();
            // While a port allocation is pending, keep the offer that is waiting for it.
            if self.core.deferred.delayed.is_none() {
                self.core.media.put_away();
            }
            // A long-lived call must not retain its peak buffer capacity.
            if matches!(self.state, State::Answering(_) | State::Connected(_) | State::Clearing(_)) {
                self.core.shrink();
            }
        }
        effect
    }

    /// Serialises the call. Returns no bytes if the call has no state to replicate yet, or is clearing.
    #[must_use]
    pub fn checkpoint(&self, now: Now) -> Vec<u8> {
        self.snapshot(now).map_or_else(Vec::new, |checkpoint| checkpoint.encode())
    }

    /// The checkpoint before encoding; `None` where [`Self::checkpoint`] would be empty.
    #[must_use]
    pub fn snapshot(&self, now: Now) -> Option<Checkpoint> {
        checkpoint::of(&self.core, &self.state, self.moving.as_deref(), now)
    }

    /// Whether the call only remains to answer retransmissions: it holds no resources and no response is outstanding in
    /// either direction. The driver may then move it to cheaper storage.
    #[must_use]
    pub fn is_lingering(&self) -> bool {
        matches!(&self.state, State::Clearing(clearing) if !clearing.waits(&self.core))
            && self.core.resources.is_balanced()
    }

    /// Whether the call was ended, by a party or by the switch.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        matches!(self.state, State::Clearing(_) | State::Over)
    }

    /// Whether [`Self::poll_effect`] has yet to return a CDR row that the call has already built.
    #[must_use]
    pub fn has_unwritten_rows(&self) -> bool {
        let is_queued = self.core.out.iter().any(|effect| matches!(effect, Effect::Record(_)));
        is_queued || matches!(&self.state, State::Clearing(clearing) if clearing.has_final_row())
    }

    /// Whether call setup is over, because the call was answered or has failed. All decisions that depend on the
    /// configuration tables have then been made.
    #[must_use]
    pub const fn is_set_up(&self) -> bool {
        self.is_answered() || self.has_ended()
    }

    /// Whether [`Effect::Ended`] has been or is about to be polled.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        matches!(self.state, State::Over)
    }
}
