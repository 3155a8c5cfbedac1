//! The caller waits while its route is dialled: handles its early dialogs, its CANCEL and the dialler's result.

use crate::context::NodeContextWithTime;
use crate::core::attempt::{CallAttempt, RouteProgress};
use crate::core::event::{IncomingRequest, OutgoingRequestRef, StateMachineEvent};
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, reliability};
use crate::dialog::{forward, offers};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::input::ChannelRefusal;
use crate::loops::LoopVerdict;
use crate::note::TraceNote;
use crate::record::EndedBy;
use crate::records::charging::EndCause;
use crate::setup::caller_probe::CallerProbe;
use crate::setup::dialling::{DialProgress, Dialler};
use crate::setup::{emergency, final_response, fork, gate, preconditions};
use crate::state::announcing::Rejection;
use crate::state::{AnnouncingRejectionState, AnsweringState, ClearingState, State};
use crate::transfer::{pass_through, refer};
use primitives::clock::Instant;
use schema::Referral;
use sip::Method;
use std::sync::Arc;

/// The state of a call that has been routed and is waiting for an answer.
#[derive(Clone, Debug)]
pub(crate) struct CallingState {
    pub(crate) dialling: Dialler,
    /// Periodically probes whether the caller is still waiting. Only set after a takeover.
    caller_probe: Option<Box<CallerProbe>>,
    /// The callee's 2xx, while it waits for the caller's PRACK or preconditions.
    held: Option<Box<StateMachineEvent>>,
}

impl CallingState {
    fn new(core: &CommonState, env: &NodeContextWithTime<'_>, dialling: Dialler) -> Box<Self> {
        Box::new(Self { dialling, caller_probe: CallerProbe::begin(core, env), held: None })
    }

    /// Routes the call and requests the first egress channel. `admitted` is the result for the ingress channel; only an
    /// emergency call continues without one. The caller has been waiting since `since`. `hold` delays a call that
    /// may be a loop.
    pub(crate) fn plan(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        admitted: Result<(), ChannelRefusal>,
        since: Instant,
        hold: fn(&mut CommonState, &NodeContextWithTime<'_>, Instant) -> State,
    ) -> State {
        let (seed, joined) = (core.rng.next(), crate::bridge::plan(core));
        let Some(caller) = &mut core.caller else { return State::Over };
        let mut planned = joined.map_or_else(|| gate::plan(env, caller, seed), Ok);
        if let Err(refused) = admitted
            && !planned.as_ref().is_ok_and(|plan| plan.emergency)
        {
            let (q850, reason) = if refused == ChannelRefusal::Rate {
                (42, "over the rate")
            } else if refused == ChannelRefusal::NoLeader {
                (41, "the trunk's limits cannot be asked")
            } else {
                (34, "no channel free")
            };
            return ClearingState::refused(core, env, 503, q850, reason);
        }
        match planned.as_mut().ok().and_then(|plan| core.check_loop(env, plan)) {
            Some(LoopVerdict::Hold) => return hold(core, env, since),
            Some(LoopVerdict::Reject) => return ClearingState::refused(core, env, 482, 25, "loop through a vendor"),
            Some(LoopVerdict::Avoid(_)) | None => {}
        }
        let Some(caller) = &mut core.caller else { return State::Over };
        match planned {
            Ok(plan) => {
                caller.lrn = plan.lrn.map_or_else(Arc::default, |lrn| lrn.to_string().into());
                caller.emergency = plan.emergency;
                let (lrn, emergency) = (caller.lrn.clone(), plan.emergency);
                let planned = u32::try_from(plan.attempts.len()).unwrap_or(u32::MAX);
                core.note(TraceNote::Planned { attempts: planned, lrn, emergency });
                if emergency {
                    emergency::prepare(core, env, &plan);
                }
                core.setup.route = Some(Box::new(RouteProgress::new(plan.attempts, since)));
                Self::begin(core, env).unwrap_or_else(|| ClearingState::refused(core, env, 404, 3, "no route"))
            }
            Err(refusal) => AnnouncingRejectionState::enter(core, env, Rejection::Unrouted(refusal)),
        }
    }

    /// Begins to dial the call's route; `None` if it is empty.
    pub(crate) fn begin(core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Option<State> {
        let dialling = Dialler::begin(core, env)?;
        Some(State::Calling(Self::new(core, env, dialling)))
    }

    /// Resumes the attempt that was in progress on the call's previous node.
    pub(crate) fn resume(core: &mut CommonState, env: &NodeContextWithTime<'_>, attempt: CallAttempt) -> State {
        let (dialling, progress) = Dialler::resume(core, env, attempt);
        Self::new(core, env, dialling).follow(core, env, progress)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let caller_probe = self.caller_probe.as_deref().and_then(CallerProbe::poll_timeout);
        caller_probe.into_iter().chain(self.dialling.poll_timeout()).filter(|_| self.held.is_none()).min()
    }

    /// Handles an event. The answer is held back while a reliable response with SDP has no PRACK (RFC 3262 §3), or
    /// the caller has not met its preconditions.
    pub(super) fn on_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let is_prack = matches!(&event, StateMachineEvent::Request(IncomingRequest { message, .. }) if message.method() == Method::Prack);
        if core.media.has_local_preconditions(MediaSide::A)
            && let (None, StateMachineEvent::Response { about, message }) = (&self.held, &event)
            && matches!(message.code(), Some(200..300))
            && let Some(attempt) = self.dialling.outgoing().and_then(|outgoing| outgoing.attempt_of(about.client))
        {
            preconditions::delay_answer(core, env, attempt, message);
        }
        let (mut waits, is_awaited) = (reliability::delays_answer(core), self.dialling.awaits(&event));
        let answer = match (self.held.take(), &event) {
            (None, StateMachineEvent::Response { message, .. })
                if waits && is_awaited && matches!(message.code(), Some(200..300)) =>
            {
                Box::new(event)
            }
            (None, _) => return self.handle(core, env, event),
            (Some(answer), StateMachineEvent::Request(request)) if preconditions::is_report(core, request) => {
                preconditions::answer_report(core, env, request);
                waits = reliability::delays_answer(core);
                answer
            }
            (Some(answer), StateMachineEvent::Request(request)) if is_prack => {
                forward::request(core, env, request, None);
                answer
            }
            (Some(answer), StateMachineEvent::Timer) => answer,
            (Some(answer), StateMachineEvent::Response { about, .. })
                if is_awaited || about.purpose == RequestPurpose::FireAndForget =>
            {
                answer
            }
            // Any other event, such as a CANCEL, crossed the answer.
            (Some(answer), _) => {
                core.events.push_back(event);
                waits = false;
                answer
            }
        };
        if !waits {
            return self.handle(core, env, *answer);
        }
        self.held = Some(answer);
        State::Calling(self)
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "`Dialler::awaits` selects among the other events")]
    fn handle(
        mut self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        if let (StateMachineEvent::Timer, Some(caller_probe)) = (&event, &mut self.caller_probe) {
            caller_probe.on_timer(core, env);
        }
        match event {
            event if matches!(event, StateMachineEvent::Timer) || self.dialling.awaits(&event) => {
                if let StateMachineEvent::EgressAcquired { .. } = event {
                    self.caller_probe = CallerProbe::begin(core, env);
                }
                let progress = self.dialling.on_event(core, env, event);
                return self.follow(core, env, progress);
            }
            StateMachineEvent::Cancelled { server, .. } if withdraw(core, env, Some(server)) => {}
            StateMachineEvent::Cancelled { reason, .. } => {
                return self.give_up(core, env, &EndCause::cancelled(), reason.as_deref());
            }
            StateMachineEvent::Hangup { reason } => {
                return self.give_up(core, env, &EndCause::new(503, 41, EndedBy::Switch, reason), None);
            }
            // RFC 3261 §15.1.2: a BYE in the early dialog ends the call as CANCEL would.
            StateMachineEvent::Request(IncomingRequest { server, side: MediaSide::A, message, .. })
                if message.method() == Method::Bye =>
            {
                core.refuse(env, server, 200);
                if !withdraw(core, env, None) {
                    return self.give_up(core, env, &EndCause::new(487, 16, EndedBy::Caller, "ended early"), None);
                }
            }
            StateMachineEvent::Request(request) => self.on_request(core, env, &request),
            StateMachineEvent::Response {
                about: OutgoingRequestRef { purpose: RequestPurpose::StillWaits, .. },
                message,
            } => {
                let code = message.code().unwrap_or(0);
                if self.caller_probe.as_mut().is_some_and(|caller_probe| caller_probe.has_gone(core, env, code))
                    && !withdraw(core, env, None)
                {
                    return self.give_up(core, env, &EndCause::cancelled(), None);
                }
            }
            StateMachineEvent::Response {
                about: about @ OutgoingRequestRef { purpose: RequestPurpose::Bridge { server }, .. },
                message,
            } => {
                forward::response(core, env, about.client, server, &message);
            }
            StateMachineEvent::Lost {
                about: OutgoingRequestRef { purpose: RequestPurpose::Bridge { server }, .. },
                ..
            } => forward::lost(core, env, server),
            _ => {}
        }
        State::Calling(self)
    }

    fn follow(
        mut self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        progress: DialProgress,
    ) -> State {
        match progress {
            DialProgress::Pending | DialProgress::Rings(_) => State::Calling(self),
            DialProgress::Failed(failed) => AnnouncingRejectionState::enter(core, env, Rejection::Failed(failed)),
            DialProgress::Answered(mut answer) => {
                AnsweringState::enter(core, env, &mut answer).unwrap_or_else(|error| {
                    let progress = self.dialling.reject(core, env, answer, error);
                    self.follow(core, env, progress)
                })
            }
        }
    }

    /// Handles a request in an early dialog.
    fn on_request(&self, core: &mut CommonState, env: &NodeContextWithTime<'_>, request: &IncomingRequest) {
        let IncomingRequest { server, side, ref message, .. } = *request;
        let is_offer = offers::begins_exchange(message);
        let ends_here = self.dialling.outgoing().is_none_or(|outgoing| is_offer && outgoing.attempt().media.is_some());
        if ends_here || (core.has_caller_left() && !is_offer) || message.method() == Method::Bye {
            fork::answer_locally(core, env, request);
        } else if preconditions::is_report(core, request) {
            preconditions::answer_report(core, env, request);
        } else if message.method() != Method::Refer {
            forward::request(core, env, request, None);
        } else if refer::policy(core, side) == Referral::Refuse {
            core.refuse(env, server, 603);
        } else if refer::policy(core, side) == Referral::Follow || !pass_through::pass(core, env, request) {
            // We would have to perform the transfer ourselves, which requires an answered call.
            core.refuse(env, server, 491);
        }
    }

    /// Ends the call. Of several attempts, the first one gets the final CDR row.
    fn give_up(
        &self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        ending: &EndCause,
        cancel_reason: Option<&str>,
    ) -> State {
        self.dialling.give_up(core, env, cancel_reason);
        let mut attempts = self.dialling.attempts();
        let first = attempts.next();
        attempts.for_each(|attempt| core.fail_attempt(env, attempt, ending));
        ClearingState::ended_early(core, env, first, ending)
    }
}

/// Ends the INVITE of transaction `server`, or else the caller's, while another call waits to take the caller's place.
/// Returns whether one of the two is left, so that the callee keeps ringing.
fn withdraw(core: &mut CommonState, env: &NodeContextWithTime<'_>, server: Option<u32>) -> bool {
    core.out.extend(core.has_waiting_replacement().then_some(Effect::Checkpoint(CheckpointKind::Provisional)));
    let has_caller = !core.has_caller_left();
    if let Some(pending) = core.change.replacement.take_if(|pending| Some(pending.server) == server) {
        core.refuse(env, pending.server, 487);
        return has_caller;
    }
    if core.has_waiting_replacement() {
        final_response::refuse(core, env, 487, 16);
    }
    core.has_waiting_replacement()
}
