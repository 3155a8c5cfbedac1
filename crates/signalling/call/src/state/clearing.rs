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
use crate::setup::final_response;
use crate::state::State;
use crate::transfer::{progress, transferor};
use primitives::clock::Instant;
use sip::Method;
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
    pub(crate) fn silent(core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        Self::enter(core, env, None, None)
    }

    /// Rejects the call before any attempt.
    pub(super) fn refused(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        code: u16,
        q850: u16,
        reason: &str,
    ) -> State {
        Self::ended_early(core, env, None, &EndCause::new(code, q850, EndedBy::Switch, reason))
    }

    /// Ends the call before the answer, responding to the caller with the status of `ending`.
    pub(super) fn ended_early(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        attempt: Option<&CallAttempt>,
        ending: &EndCause,
    ) -> State {
        let EndCause { code, q850, by, .. } = *ending;
        if by == EndedBy::Caller {
            core.end.is_ended_by_party = true;
            // The caller is gone, so checkpoint the end first: no other node may continue the call.
            conclude(core, env, attempt, ending, code);
            final_response::refuse(core, env, code, q850);
        } else {
            final_response::refuse(core, env, code, q850);
            conclude(core, env, attempt, ending, code);
        }
        Self::enter(core, env, None, None)
    }

    /// Ends the call after its last attempt failed.
    pub(super) fn failed(core: &mut CommonState, env: &NodeContextWithTime<'_>, failed: &FailedAttempt) -> State {
        let FailedAttempt { attempt, ending, failure, message, .. } = failed;
        let reject = failure.reject();
        match message {
            // The customer would take these for its own lack of credit or rights, and not try another carrier.
            Some(_) if matches!(reject.code, 402 | 403) && core.is_vendor_refusal(env, attempt, *failure) => {
                final_response::refuse(core, env, 503, 34)
            }
            Some(message) => final_response::pass_failure(core, env, message, reject.code, u16::from(reject.q850)),
            None => final_response::refuse(core, env, reject.code, u16::from(reject.q850)),
        }
        conclude(core, env, Some(attempt), ending, reject.code);
        Self::enter(core, env, None, None)
    }

    /// Ends an answered call, sending BYE to each party that did not send one.
    pub(crate) fn release(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        call: &ConnectedCall,
        from: Option<MediaSide>,
        ending: &EndCause,
        why: ByeReason,
    ) -> State {
        let unacknowledged = core.tx.unacknowledged(MediaSide::A).is_some();
        let parties = Box::new(AudioReportParties::of(core, env, call));
        core.end.is_ended_by_party = from.is_some();
        core.cancel_reinvites(env);
        core.change.reinvite = None;
        progress::report(core, env, 487);
        core.change.transfer = None;
        transferor::end_now(core, env);
        let mut bye_waits = None;
        let is_taken_over = core.takeover.count > 0;
        let has_ended_elsewhere = is_taken_over && &*ending.reason == CDR_REASON_ENDED_ELSEWHERE;
        let may_have_ended = has_ended_elsewhere || &*ending.reason == CDR_REASON_ENDED_WHILE_DOWN;
        for side in [MediaSide::A, MediaSide::B].into_iter().filter(|side| Some(*side) != from) {
            if side == MediaSide::A && unacknowledged {
                bye_waits = Some(why.clone());
            } else if !core.takeover.is_given_up
                && (may_have_ended || is_taken_over && core.takeover.unmoved[side.index()])
            {
                checked_bye::end_leg(core, env, side, &why);
            } else {
                core.bye(env, side, &why);
            }
        }
        if from == Some(MediaSide::A) {
            // The caller's BYE shows that the 200 arrived, and no ACK will follow.
            core.tx.answers.clear();
        }
        for side in [MediaSide::A, MediaSide::B] {
            if let Some(leg) = core.paths.first().map(|path| path.leg(side).clone()) {
                core.count_end(&call.end_of(side, env), &leg, side, call);
            }
        }
        call.record_wait(core, env);
        let [other, last] = last_rows(core, env, call, from, ending);
        core.out.extend(other.map(|row| Effect::Record(CdrOperation::Close(row))));
        Self::enter(core, env, last.map(|row| (row, parties)), bye_waits)
    }

    /// Stores the end time of an answered call early, before it is certain that this node may close its CDR. Used when
    /// a party's BYE is about to be answered, and when Tandem ends the call itself.
    pub(crate) fn note_end(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        call: &ConnectedCall,
        from: Option<MediaSide>,
        ending: &EndCause,
    ) {
        let rows = last_rows(core, env, call, from, ending);
        core.out.extend(rows.into_iter().flatten().map(|row| Effect::Record(CdrOperation::End(row))));
    }

    fn enter(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        row: Option<FinalCdrRow>,
        bye_waits: Option<ByeReason>,
    ) -> State {
        let rejection = core.out.iter().rposition(Effect::rejects_invite).filter(|_| row.is_none());
        core.change.replacement = None;
        core.refuse_open(env);
        crate::siprec::end(core, env);
        release_channels(core, rejection);
        let freeing = core.resources.free_media(&mut core.out);
        core.shed();
        let now = env.now.mono;
        let figures_until = now + env.settings.max_figures;
        let mut state = Box::new(Self { row, figures_until, ended_at: now, bye_waits });
        if !freeing {
            state.write_row(core);
        }
        state.settle(core, env)
    }

    /// Until when the ended call stays to answer retransmissions, if it still has transactions.
    fn linger_until(&self, core: &CommonState) -> Instant {
        self.ended_at + if core.end.has_repeated_bye { LINGER_AFTER_REPEATED_BYE } else { ENDED_CALL_LINGER_TIME }
    }

    pub(super) fn poll_timeout(&self, core: &CommonState) -> Option<Instant> {
        let figures = self.row.is_some().then_some(self.figures_until);
        // An unfinished transaction has its own timer.
        let linger = (!core.tx.is_needed() && !core.resources.is_waiting()).then_some(self.linger_until(core));
        figures.into_iter().chain(linger).chain([self.ended_at + CLEARING_TIMEOUT]).min()
    }

    pub(super) fn on_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        match event {
            StateMachineEvent::MediaFreed(stats) => {
                if let Some((row, parties)) = &mut self.row {
                    parties.conclude(core, row, *stats);
                }
                self.write_row(core);
            }
            StateMachineEvent::Acknowledged { side: MediaSide::A, late, .. } => {
                if let Some(client) = late {
                    crate::dialog::ack::acknowledge(core, env, client, 0, b"");
                }
                self.send_waiting_bye(core, env);
            }
            StateMachineEvent::Unacknowledged { side: MediaSide::A } => self.send_waiting_bye(core, env),
            StateMachineEvent::Request(IncomingRequest { server, message, .. }) => {
                let code = if message.method() == Method::Bye { 200 } else { 481 };
                core.refuse(env, server, code);
            }
            StateMachineEvent::Response { about, message } => core.meet_stray(env, about.client, &message),
            // A request made before the end was granted late, so release the result at once.
            StateMachineEvent::Admitted(_) | StateMachineEvent::EgressAcquired { .. } => {
                core.resources.release_channels(&mut core.out)
            }
            StateMachineEvent::Anchored(_) => {
                core.resources.free_media(&mut core.out);
            }
            StateMachineEvent::Timer if env.now.mono >= self.figures_until => self.write_row(core),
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
        self.settle(core, env)
    }

    /// The parties of the ended call, while its media statistics are awaited.
    pub(crate) fn parties(&self) -> Option<&AudioReportParties> {
        self.row.as_ref().map(|(_, parties)| &**parties)
    }

    /// Whether the final CDR row still waits for the media statistics.
    pub(crate) const fn has_final_row(&self) -> bool {
        self.row.is_some()
    }

    fn write_row(&mut self, core: &mut CommonState) {
        if let Some((row, _)) = self.row.take() {
            write_final(core, row);
        }
    }

    fn send_waiting_bye(&mut self, core: &mut CommonState, env: &NodeContextWithTime<'_>) {
        let Some(why) = self.bye_waits.take() else { return };
        // The caller may have hung up at the call's previous node, and still acknowledges every copy of the 200.
        if core.takeover.count > 0 && !core.takeover.is_given_up {
            checked_bye::end_leg(core, env, MediaSide::A, &why);
        } else {
            core.bye(env, MediaSide::A, &why);
        }
    }

    /// Whether media statistics, a response or an ACK are still outstanding.
    pub(crate) fn waits(&self, core: &CommonState) -> bool {
        let owes_bye = self.bye_waits.is_some() || !core.takeover.checked_byes().is_empty();
        self.row.is_some() || owes_bye || core.tx.is_needed() || core.resources.is_waiting()
    }

    /// Moves the call to the `Over` state if it is not waiting for anything more.
    fn settle(self: Box<Self>, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        let waits = self.waits(core);
        if !waits {
            core.rest();
        }
        let lingers = !core.tx.is_empty() && env.now.mono < self.linger_until(core);
        if (waits || lingers) && env.now.mono < self.ended_at + CLEARING_TIMEOUT {
            return State::Clearing(self);
        }
        debug_assert!(core.resources.is_balanced(), "a call that is over holds nothing");
        core.out.push_back(Effect::Ended);
        State::Over
    }
}

/// Releases the call's channels. A caller at its limit may redial as soon as it learns of the end, so they are released
/// before the queued effect at index `rejection`, or the ingress channel before the response to a BYE. An egress channel
/// stays counted until its CANCEL or BYE is sent, and so does every channel if a node without a lease may hold that back.
fn release_channels(core: &mut CommonState, rejection: Option<usize>) {
    if rejection.is_none() && core.end.is_ended_by_party {
        core.resources.release_ingress_first(&mut core.out);
    }
    let queued = core.out.len();
    core.resources.release_channels(&mut core.out);
    if let Some(rejection) = rejection {
        let releases = core.out.len() - queued;
        core.out.make_contiguous()[rejection..].rotate_right(releases);
    }
}

/// The CDR rows to close when an answered call ends: the other leg's, if we called that leg too, and the final one.
fn last_rows(
    core: &CommonState,
    env: &NodeContextWithTime<'_>,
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
        let (caller, ending) = (core.caller.as_ref()?, EndCause { by, ..ending.clone() });
        Some(Box::new(charging::row(core, &call.end_of(side, env), caller, callee, &ending, is_final)))
    };
    let other = call.other.as_deref().and_then(|other| row(call.side.other(), other, false));
    [other, row(call.side, &call.callee, true)]
}

/// Ends an unanswered call and writes its final CDR at once, without media statistics. `notified` is the status sent to
/// the caller.
fn conclude(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: Option<&CallAttempt>,
    ending: &EndCause,
    notified: u16,
) {
    crate::setup::adoption::end_remaining(core, env);
    let callee = attempt.map(CdrCalleeFields::of).unwrap_or_default().unanswered(core, env, attempt, ending);
    if let Some(attempt) = attempt {
        core.count_failed_attempt(env, attempt, ending);
    }
    if let Some(caller) = &core.caller {
        let (trunk, customer) = (caller.source.metric(), caller.source.customer());
        core.count_failure(trunk, TrunkDirection::Ingress, notified);
        // The caller may be sent an earlier attempt's response instead of the last failure.
        let is_ours = ending.by == EndedBy::Switch && ending.code == notified;
        let rejected = rejection::reason_of(notified, ending.q850, attempt.is_some()).filter(|_| is_ours);
        let result = SetupResult::of_failure(notified);
        core.out.push_back(Effect::Event(Count::SetupEnded { customer, result, rejected }));
    }
    let row = core.caller.as_ref().map(|caller| charging::row(core, env, caller, &callee, ending, true));
    if let Some(row) = row {
        write_final(core, Box::new(row));
    }
}

fn write_final(core: &mut CommonState, row: Box<CdrRow>) {
    core.out.push_back(Effect::Checkpoint(CheckpointKind::Ended));
    core.out.push_back(Effect::Record(CdrOperation::Close(row)));
}
