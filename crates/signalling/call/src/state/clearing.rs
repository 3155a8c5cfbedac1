//! The call has ended. Channels and ports are released at once, the final CDR is written after the media statistics,
//! and the call remains until no peer can be waiting for a response.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::bye::ByeReason;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::dialog::checked_bye;
use crate::effect::{CheckpointKind, Effect, MediaSide, MetricEvent as Count, TrunkDirection};
use crate::record::{CDR_REASON_ENDED_ELSEWHERE, CDR_REASON_ENDED_WHILE_DOWN, CdrOperation, CdrRow, EndedBy};
use crate::records::answered::ConnectedCall;
use crate::records::audio::AudioReportParties;
use crate::records::charging::{self, CdrCalleeFields, EndCause};
use crate::rejection::{self, SetupResult};
use crate::setup::dialling::FailedAttempt;
use crate::setup::{adoption, final_response};
use crate::state::State;
use crate::transfer::{progress, transferor};
use primitives::clock::Instant;
use sip::{Method, q850, status};
use std::time::Duration;

/// How long a finished call keeps answering retransmissions. A peer that misses a response sends four in this time.
const ENDED_CALL_LINGER_TIME: Duration = Duration::from_secs(9);

/// The same once a BYE was retransmitted: all of timer J (RFC 3261 §17.2.2). For every call, it would triple the memory
/// of ended calls.
const LINGER_AFTER_REPEATED_BYE: Duration = Duration::from_secs(32);

/// The overall timeout for clearing. It is longer than any chain of transactions.
const CLEARING_TIMEOUT: Duration = Duration::from_secs(150);

/// The final CDR row of an answered call, and its parties.
type FinalCdrRow = (Box<CdrRow>, Box<AudioReportParties>);

/// The state of an ended call that is waiting for its last transactions and media statistics.
#[derive(Clone, Debug)]
pub(crate) struct ClearingState {
    /// The final CDR row, held until the media statistics arrive or until `figures_until`.
    row: Option<FinalCdrRow>,
    figures_until: Instant,
    ended_at: Instant,
    /// A BYE to the caller that must wait for the ACK of our 200 (RFC 3261 §15).
    bye_waits: Option<ByeReason>,
}

impl ClearingState {
    /// Starts clearing without sending a response or writing a CDR. Used for requests that never became a call, such as
    /// challenged INVITEs and those from unknown sources.
    pub(crate) fn without_response_or_cdr(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        Self::start_clearing(core, context, None, None)
    }

    /// Rejects the call before any attempt.
    pub(super) fn reject_before_dialling(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        code: u16,
        q850: u16,
        reason: &str,
    ) -> State {
        Self::reject_invite_and_end_call(core, context, None, &EndCause::new(code, q850, EndedBy::Switch, reason))
    }

    /// Ends the call before the answer, responding to the caller with the status of `ending`.
    pub(super) fn reject_invite_and_end_call(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: Option<&CallAttempt>,
        ending: &EndCause,
    ) -> State {
        let EndCause { code, q850, by, .. } = *ending;
        if by == EndedBy::Caller {
            core.end.is_ended_by_party = true;
            // The caller is gone, so checkpoint the end first: no other node may continue the call.
            end_unanswered_call(core, context, attempt, ending, code);
            final_response::reject_invite(core, context, code, q850);
        } else {
            final_response::reject_invite(core, context, code, q850);
            end_unanswered_call(core, context, attempt, ending, code);
        }
        Self::start_clearing(core, context, None, None)
    }

    /// Ends the call after its last attempt failed.
    pub(super) fn after_failed_attempt(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        failed: &FailedAttempt,
    ) -> State {
        let FailedAttempt { attempt, ending, failure, message, .. } = failed;
        let reject = failure.reject();
        match message {
            // The customer would take these for its own lack of credit or rights, and not try another carrier.
            Some(_)
                if matches!(reject.code, status::PAYMENT_REQUIRED | status::FORBIDDEN)
                    && core.is_vendor_refusal(context, attempt, *failure) =>
            {
                final_response::reject_invite(core, context, status::SERVICE_UNAVAILABLE, q850::NO_CIRCUIT_AVAILABLE)
            }
            Some(message) => final_response::pass_failure(core, context, message, reject.code, u16::from(reject.q850)),
            None => final_response::reject_invite(core, context, reject.code, u16::from(reject.q850)),
        }
        end_unanswered_call(core, context, Some(attempt), ending, reject.code);
        Self::start_clearing(core, context, None, None)
    }

    /// Ends an answered call, sending BYE to each party that did not send one.
    pub(crate) fn release_answered_call(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        call: &ConnectedCall,
        from: Option<MediaSide>,
        ending: &EndCause,
        why: ByeReason,
    ) -> State {
        let unacknowledged = core.transactions.unacknowledged_answer(MediaSide::A).is_some();
        let parties = Box::new(AudioReportParties::from_call(core, context, call));
        core.end.is_ended_by_party = from.is_some();
        core.cancel_reinvites(context);
        core.change.reinvite = None;
        progress::report_status(core, context, status::REQUEST_TERMINATED);
        core.change.transfer = None;
        transferor::end_now(core, context);
        adoption::end_remaining(core, context);
        let mut bye_waits = None;
        let is_taken_over = core.takeover.count > 0;
        let has_ended_elsewhere = is_taken_over && &*ending.reason == CDR_REASON_ENDED_ELSEWHERE;
        let may_have_ended = has_ended_elsewhere || &*ending.reason == CDR_REASON_ENDED_WHILE_DOWN;
        for side in [MediaSide::A, MediaSide::B].into_iter().filter(|side| Some(*side) != from) {
            if side == MediaSide::A && unacknowledged {
                bye_waits = Some(why.clone());
            } else if !core.takeover.is_given_up
                && (may_have_ended || is_taken_over && core.takeover.is_leg_unmoved[side.index()])
            {
                checked_bye::end_leg(core, context, side, &why);
            } else {
                core.send_bye(context, side, &why);
            }
        }
        if from == Some(MediaSide::A) {
            // The caller's BYE shows that the 200 arrived, and no ACK will follow.
            core.transactions.answers.clear();
        }
        for side in [MediaSide::A, MediaSide::B] {
            if let Some(leg) = core.leg_pairs.first().map(|path| path.leg(side).clone()) {
                core.count_ended_leg(&call.context_at_leg_end(side, context), &leg, side, call);
            }
        }
        call.charge_wait_for_transfer(core, context);
        let [other, last] = last_rows(core, context, call, from, ending);
        core.effects.extend(other.map(|row| Effect::Record(CdrOperation::Close(row))));
        Self::start_clearing(core, context, last.map(|row| (row, parties)), bye_waits)
    }

    /// Stores the end time of an answered call early, before it is certain that this node may close its CDR. Used when
    /// a party's BYE is about to be answered, and when Tandem ends the call itself.
    pub(crate) fn store_provisional_cdr_end(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        call: &ConnectedCall,
        from: Option<MediaSide>,
        ending: &EndCause,
    ) {
        let rows = last_rows(core, context, call, from, ending);
        core.effects.extend(rows.into_iter().flatten().map(|row| Effect::Record(CdrOperation::End(row))));
    }

    fn start_clearing(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        row: Option<FinalCdrRow>,
        bye_waits: Option<ByeReason>,
    ) -> State {
        let rejection = if row.is_none() { core.effects.iter().rposition(Effect::rejects_invite) } else { None };
        core.change.replacement = None;
        core.reject_open_requests(context);
        crate::siprec::end_sessions(core, context);
        release_channels(core, rejection);
        let freeing = core.resources.release_relay_ports(&mut core.effects);
        core.free_invite_and_sdp();
        let now = context.now.mono;
        let figures_until = now + context.settings.max_figures;
        let mut state = Box::new(Self { row, figures_until, ended_at: now, bye_waits });
        if !freeing {
            state.write_final_cdr_row(core);
        }
        state.finish_if_idle(core, context)
    }

    /// Until when the ended call stays to answer retransmissions, if it still has transactions.
    fn linger_until(&self, core: &CommonState) -> Instant {
        self.ended_at + if core.end.has_repeated_bye { LINGER_AFTER_REPEATED_BYE } else { ENDED_CALL_LINGER_TIME }
    }

    pub(super) fn poll_timeout(&self, core: &CommonState) -> Option<Instant> {
        let figures = self.row.is_some().then_some(self.figures_until);
        // An unfinished transaction has its own timer.
        let linger = (!core.transactions.has_unfinished() && !core.resources.has_pending_requests())
            .then_some(self.linger_until(core));
        figures.into_iter().chain(linger).chain([self.ended_at + CLEARING_TIMEOUT]).min()
    }

    pub(super) fn on_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        match event {
            StateMachineEvent::MediaFreed(stats) => {
                if let Some((row, parties)) = &mut self.row {
                    parties.add_final_statistics(core, row, *stats);
                }
                self.write_final_cdr_row(core);
            }
            StateMachineEvent::Acknowledged { side: MediaSide::A, late, .. } => {
                if let Some(client) = late {
                    crate::dialog::ack::acknowledge_2xx(core, context, client, 0, b"");
                }
                self.send_waiting_bye(core, context);
            }
            StateMachineEvent::Unacknowledged { side: MediaSide::A } => self.send_waiting_bye(core, context),
            StateMachineEvent::Request(IncomingRequest { server, message, .. }) => {
                let code = if message.method() == Method::Bye { status::OK } else { status::CALL_DOES_NOT_EXIST };
                core.respond_with_status(context, server, code);
            }
            StateMachineEvent::Response { about, message } => {
                core.ack_or_cancel_crossed_reinvite(context, about.client, &message)
            }
            // A request made before the end was granted late, so release the result at once.
            StateMachineEvent::Admitted(_) | StateMachineEvent::EgressAcquired { .. } => {
                core.resources.release_channels(&mut core.effects)
            }
            StateMachineEvent::Anchored(_) => {
                core.resources.release_relay_ports(&mut core.effects);
            }
            StateMachineEvent::Timer if context.now.mono >= self.figures_until => self.write_final_cdr_row(core),
            StateMachineEvent::Timer
            | StateMachineEvent::Lost { .. }
            | StateMachineEvent::Acknowledged { .. }
            | StateMachineEvent::Unacknowledged { .. }
            | StateMachineEvent::Invite { .. }
            | StateMachineEvent::DeliveryChecked(_)
            | StateMachineEvent::Cancelled { .. }
            | StateMachineEvent::Replied(..)
            | StateMachineEvent::ForkAnswered { .. }
            | StateMachineEvent::MediaSilent { .. }
            | StateMachineEvent::Hangup { .. } => {}
        }
        self.finish_if_idle(core, context)
    }

    /// The parties of the ended call, while its media statistics are awaited.
    pub(crate) fn audio_report_parties(&self) -> Option<&AudioReportParties> {
        self.row.as_ref().map(|(_, parties)| &**parties)
    }

    /// Whether the final CDR row still waits for the media statistics.
    pub(crate) const fn has_unwritten_final_cdr_row(&self) -> bool {
        self.row.is_some()
    }

    fn write_final_cdr_row(&mut self, core: &mut CommonState) {
        if let Some((row, _)) = self.row.take() {
            write_final_row(core, row);
        }
    }

    fn send_waiting_bye(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        let Some(why) = self.bye_waits.take() else { return };
        // The caller may have hung up at the call's previous node, and still acknowledges every copy of the 200.
        if core.takeover.count > 0 && !core.takeover.is_given_up {
            checked_bye::end_leg(core, context, MediaSide::A, &why);
        } else {
            core.send_bye(context, MediaSide::A, &why);
        }
    }

    /// Whether media statistics, a response or an ACK are still outstanding.
    pub(crate) fn has_outstanding_work(&self, core: &CommonState) -> bool {
        let owes_bye = self.bye_waits.is_some() || !core.takeover.byes_awaiting_dialog_check().is_empty();
        self.row.is_some() || owes_bye || core.transactions.has_unfinished() || core.resources.has_pending_requests()
    }

    /// Moves the call to the `Over` state if it is not waiting for anything more.
    fn finish_if_idle(self: Box<Self>, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        let waits = self.has_outstanding_work(core);
        if !waits {
            core.free_all_but_transactions();
        }
        let lingers = !core.transactions.is_empty() && context.now.mono < self.linger_until(core);
        if (waits || lingers) && context.now.mono < self.ended_at + CLEARING_TIMEOUT {
            return State::Clearing(self);
        }
        debug_assert!(core.resources.is_all_released(), "a call that is over holds nothing");
        core.effects.push_back(Effect::Ended);
        State::Over
    }
}

/// Releases the call's channels. A caller at its limit may redial as soon as it learns of the end, so they are released
/// before the queued effect at index `rejection`, or the ingress channel before the response to a BYE. An egress
/// channel stays counted until its CANCEL or BYE is sent, and so does every channel if a node without a lease may hold
/// that back.
fn release_channels(core: &mut CommonState, rejection: Option<usize>) {
    if rejection.is_none() && core.end.is_ended_by_party {
        core.resources.release_ingress_before_other_effects(&mut core.effects);
    }
    let queued = core.effects.len();
    core.resources.release_channels(&mut core.effects);
    if let Some(rejection) = rejection {
        let releases = core.effects.len() - queued;
        core.effects.make_contiguous()[rejection..].rotate_right(releases);
    }
}

/// The CDR rows to close when an answered call ends: the other leg's, if we called that leg too, and the final one.
fn last_rows(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    from: Option<MediaSide>,
    ending: &EndCause,
) -> [Option<Box<CdrRow>>; 2] {
    let row = |side: MediaSide, callee: &CdrCalleeFields, is_final| {
        // Each row describes a called leg, so the party on the other side counts as its caller.
        let by = match from {
            Some(from) if from == side => EndedBy::Callee,
            Some(_) => EndedBy::Caller,
            None => ending.by,
        };
        let caller = core.caller.as_ref()?;
        let ending = EndCause { by, ..ending.clone() };
        Some(Box::new(charging::build_cdr_row(
            core,
            &call.context_at_leg_end(side, context),
            caller,
            callee,
            &ending,
            is_final,
        )))
    };
    let other = call.other_leg_row.as_deref().and_then(|other| row(call.side.other(), other, false));
    [other, row(call.side, &call.callee, true)]
}

/// Ends an unanswered call and writes its final CDR at once, without media statistics. `notified` is the status sent to
/// the caller.
fn end_unanswered_call(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: Option<&CallAttempt>,
    ending: &EndCause,
    notified: u16,
) {
    adoption::end_remaining(core, context);
    let callee = attempt
        .map(CdrCalleeFields::from_attempt)
        .unwrap_or_default()
        .with_unrated_destination_names(core, context, attempt, ending);
    if let Some(attempt) = attempt {
        core.count_failed_attempt(context, attempt, ending);
    }
    if let Some(caller) = &core.caller {
        let trunk = caller.source.trunk_metric_label();
        let customer = caller.source.customer_metric_labels();
        core.count_failure(trunk, TrunkDirection::Ingress, notified);
        // The caller may be sent an earlier attempt's response instead of the last failure.
        let is_ours = ending.by == EndedBy::Switch && ending.code == notified;
        let rejected = if is_ours { rejection::reason_of(notified, ending.q850, attempt.is_some()) } else { None };
        let result = SetupResult::of_failure(notified);
        core.effects.push_back(Effect::Event(Count::SetupEnded { customer, result, rejected }));
    }
    let row = core.caller.as_ref().map(|caller| charging::build_cdr_row(core, context, caller, &callee, ending, true));
    if let Some(row) = row {
        write_final_row(core, Box::new(row));
    }
}

fn write_final_row(core: &mut CommonState, row: Box<CdrRow>) {
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::Ended));
    core.effects.push_back(Effect::Record(CdrOperation::Close(row)));
}
