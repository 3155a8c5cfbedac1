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
use sip::{Method, q850, status};
use std::sync::Arc;

/// The state of a call that has been routed and is waiting for an answer.
#[derive(Clone, Debug)]
pub(crate) struct CallingState {
    pub(crate) dialler: Dialler,
    /// Periodically probes whether the caller is still waiting. Only set after a takeover.
    caller_probe: Option<Box<CallerProbe>>,
    /// The callee's 2xx, while it waits for the caller's PRACK or preconditions.
    deferred_answer: Option<Box<StateMachineEvent>>,
}

impl CallingState {
    fn new(core: &CommonState, context: &NodeContextWithTime<'_>, dialler: Dialler) -> Box<Self> {
        Box::new(Self { dialler, caller_probe: CallerProbe::start_probing(core, context), deferred_answer: None })
    }

    /// Routes the call and requests the first egress channel. `admitted` is the result for the ingress channel; only an
    /// emergency call continues without one. The caller has been waiting since `since`. `hold` delays a call that
    /// may be a loop.
    pub(crate) fn route_call(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        admitted: Result<(), ChannelRefusal>,
        since: Instant,
        hold: fn(&mut CommonState, &NodeContextWithTime<'_>, Instant) -> State,
    ) -> State {
        let seed = core.rng.next_u64();
        let joined = crate::bridge::plan_bridge_leg(core);
        let Some(caller) = &mut core.caller else { return State::Over };
        let mut planned = joined.map_or_else(|| gate::plan_route(context, caller, seed), Ok);
        if let Err(refused) = admitted
            && !planned.as_ref().is_ok_and(|plan| plan.emergency)
        {
            let (q850, reason) = if refused == ChannelRefusal::Rate {
                (q850::SWITCHING_EQUIPMENT_CONGESTION, "over the rate")
            } else if refused == ChannelRefusal::NoLeader {
                (q850::TEMPORARY_FAILURE, "the trunk's limits cannot be asked")
            } else {
                (q850::NO_CIRCUIT_AVAILABLE, "no channel free")
            };
            return ClearingState::reject_before_dialling(core, context, status::SERVICE_UNAVAILABLE, q850, reason);
        }
        match planned.as_mut().ok().and_then(|plan| core.check_loop_and_demote_vendors(context, plan)) {
            Some(LoopVerdict::Hold) => return hold(core, context, since),
            Some(LoopVerdict::Reject) => {
                return ClearingState::reject_before_dialling(
                    core,
                    context,
                    status::LOOP_DETECTED,
                    q850::EXCHANGE_ROUTING_ERROR,
                    "loop through a vendor",
                );
            }
            Some(LoopVerdict::Avoid(_)) | None => {}
        }
        let Some(caller) = &mut core.caller else { return State::Over };
        match planned {
            Ok(plan) => {
                caller.lrn = plan.lrn.map_or_else(Arc::default, |lrn| lrn.to_string().into());
                caller.is_emergency = plan.emergency;
                let lrn = caller.lrn.clone();
                let emergency = plan.emergency;
                let planned = u32::try_from(plan.attempts.len()).unwrap_or(u32::MAX);
                core.add_trace_note(TraceNote::Planned { attempts: planned, lrn, emergency });
                if emergency {
                    emergency::prepare_call(core, context, &plan);
                }
                core.setup.route = Some(Box::new(RouteProgress::new(plan.attempts, since)));
                Self::begin_dialling(core, context).unwrap_or_else(|| {
                    ClearingState::reject_before_dialling(
                        core,
                        context,
                        status::NOT_FOUND,
                        q850::NO_ROUTE_TO_DESTINATION,
                        "no route",
                    )
                })
            }
            Err(refusal) => AnnouncingRejectionState::reject_call(core, context, Rejection::Unrouted(refusal)),
        }
    }

    /// Begins to dial the call's route; `None` if it is empty.
    pub(crate) fn begin_dialling(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<State> {
        let dialling = Dialler::begin_next_attempt(core, context)?;
        Some(State::Calling(Self::new(core, context, dialling)))
    }

    /// Resumes the attempt that was in progress on the call's previous node.
    pub(crate) fn resume_attempt(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        attempt: CallAttempt,
    ) -> State {
        let (dialling, progress) = Dialler::resume_attempt(core, context, attempt);
        Self::new(core, context, dialling).follow_dial_progress(core, context, progress)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let caller_probe = self.caller_probe.as_deref().and_then(CallerProbe::poll_timeout);
        if self.deferred_answer.is_some() {
            return None;
        }
        caller_probe.into_iter().chain(self.dialler.poll_timeout()).min()
    }

    /// Handles an event. The answer is held back while a reliable response with SDP has no PRACK (RFC 3262 §3), or
    /// the caller has not met its preconditions.
    pub(super) fn on_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let is_prack = matches!(&event, StateMachineEvent::Request(IncomingRequest { message, .. }) if message.method() == Method::Prack);
        if core.media.has_local_preconditions(MediaSide::A)
            && let (None, StateMachineEvent::Response { about, message }) = (&self.deferred_answer, &event)
            && matches!(message.code(), Some(200..300))
            && let Some(attempt) = self.dialler.outgoing_invite().and_then(|outgoing| outgoing.attempt_of(about.client))
        {
            preconditions::delay_answer(core, context, attempt, message);
        }
        let mut waits = reliability::delays_answer(core);
        let is_awaited = self.dialler.awaits_event(&event);
        let answer = match (self.deferred_answer.take(), &event) {
            (None, StateMachineEvent::Response { message, .. })
                if waits && is_awaited && matches!(message.code(), Some(200..300)) =>
            {
                Box::new(event)
            }
            (None, _) => return self.handle_event(core, context, event),
            (Some(answer), StateMachineEvent::Request(request)) if preconditions::is_report(core, request) => {
                preconditions::answer_report(core, context, request);
                waits = reliability::delays_answer(core);
                answer
            }
            (Some(answer), StateMachineEvent::Request(request)) if is_prack => {
                forward::forward_request(core, context, request, None);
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
            return self.handle_event(core, context, *answer);
        }
        self.deferred_answer = Some(answer);
        State::Calling(self)
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "`Dialler::awaits` selects among the other events")]
    fn handle_event(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        if let (StateMachineEvent::Timer, Some(caller_probe)) = (&event, &mut self.caller_probe) {
            caller_probe.on_timer(core, context);
        }
        match event {
            event if matches!(event, StateMachineEvent::Timer) || self.dialler.awaits_event(&event) => {
                if let StateMachineEvent::EgressAcquired { .. } = event {
                    self.caller_probe = CallerProbe::start_probing(core, context);
                }
                let progress = self.dialler.on_event(core, context, event);
                return self.follow_dial_progress(core, context, progress);
            }
            StateMachineEvent::Cancelled { server, .. } if withdraw_caller(core, context, Some(server)) => {}
            StateMachineEvent::Cancelled { reason, .. } => {
                return self.end_call(core, context, &EndCause::cancelled(), reason.as_deref());
            }
            StateMachineEvent::Hangup { reason } => {
                return self.end_call(
                    core,
                    context,
                    &EndCause::new(status::SERVICE_UNAVAILABLE, q850::TEMPORARY_FAILURE, EndedBy::Switch, reason),
                    None,
                );
            }
            // RFC 3261 §15.1.2: a BYE in the early dialog ends the call as CANCEL would.
            StateMachineEvent::Request(IncomingRequest { server, side: MediaSide::A, message, .. })
                if message.method() == Method::Bye =>
            {
                core.respond_with_status(context, server, status::OK);
                if !withdraw_caller(core, context, None) {
                    return self.end_call(
                        core,
                        context,
                        &EndCause::new(
                            status::REQUEST_TERMINATED,
                            q850::NORMAL_CLEARING,
                            EndedBy::Caller,
                            "ended early",
                        ),
                        None,
                    );
                }
            }
            StateMachineEvent::Request(request) => self.on_request(core, context, &request),
            StateMachineEvent::Response {
                about: OutgoingRequestRef { purpose: RequestPurpose::StillWaits, .. },
                message,
            } => {
                let code = message.code().unwrap_or(0);
                if self
                    .caller_probe
                    .as_mut()
                    .is_some_and(|caller_probe| caller_probe.on_response_check_caller_gone(core, context, code))
                    && !withdraw_caller(core, context, None)
                {
                    return self.end_call(core, context, &EndCause::cancelled(), None);
                }
            }
            StateMachineEvent::Response {
                about: about @ OutgoingRequestRef { purpose: RequestPurpose::Bridge { server }, .. },
                message,
            } => {
                forward::forward_response(core, context, about.client, server, &message);
            }
            StateMachineEvent::Lost {
                about: OutgoingRequestRef { purpose: RequestPurpose::Bridge { server }, .. },
                ..
            } => forward::on_request_lost(core, context, server),
            _ => {}
        }
        State::Calling(self)
    }

    fn follow_dial_progress(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        progress: DialProgress,
    ) -> State {
        match progress {
            DialProgress::Pending | DialProgress::Rings(_) => State::Calling(self),
            DialProgress::Failed(failed) => {
                AnnouncingRejectionState::reject_call(core, context, Rejection::Failed(failed))
            }
            DialProgress::Answered(mut answer) => AnsweringState::join_answering_party(core, context, &mut answer)
                .unwrap_or_else(|error| {
                    let progress = self.dialler.continue_after_unusable_answer(core, context, answer, error);
                    self.follow_dial_progress(core, context, progress)
                }),
        }
    }

    /// Handles a request in an early dialog.
    fn on_request(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>, request: &IncomingRequest) {
        let IncomingRequest { server, side, ref message, .. } = *request;
        let is_offer = offers::begins_exchange(message);
        let ends_here =
            self.dialler.outgoing_invite().is_none_or(|outgoing| is_offer && outgoing.attempt().media.is_some());
        if ends_here || (core.has_caller_left() && !is_offer) || message.method() == Method::Bye {
            fork::answer_locally(core, context, request);
        } else if preconditions::is_report(core, request) {
            preconditions::answer_report(core, context, request);
        } else if message.method() != Method::Refer {
            forward::forward_request(core, context, request, None);
        } else if refer::referral_policy(core, side) == Referral::Refuse {
            core.respond_with_status(context, server, status::DECLINE);
        } else if refer::referral_policy(core, side) == Referral::Follow
            || !pass_through::forward_refer(core, context, request)
        {
            // We would have to perform the transfer ourselves, which requires an answered call.
            core.respond_with_status(context, server, status::REQUEST_PENDING);
        }
    }

    /// Ends the call. Of several attempts, the first one gets the final CDR row.
    fn end_call(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        ending: &EndCause,
        cancel_reason: Option<&str>,
    ) -> State {
        self.dialler.abandon_attempts(core, context, cancel_reason);
        let mut attempts = self.dialler.current_attempts();
        let first = attempts.next();
        attempts.for_each(|attempt| core.close_and_count_failed_attempt(context, attempt, ending));
        ClearingState::reject_invite_and_end_call(core, context, first, ending)
    }
}

/// Ends the INVITE of transaction `server`, or else the caller's, while another call waits to take the caller's place.
/// Returns whether one of the two is left, so that the callee keeps ringing.
fn withdraw_caller(core: &mut CommonState, context: &NodeContextWithTime<'_>, server: Option<u32>) -> bool {
    core.effects.extend(core.has_waiting_replacement().then_some(Effect::Checkpoint(CheckpointKind::Provisional)));
    let has_caller = !core.has_caller_left();
    if let Some(pending) = core.change.replacement.take_if(|pending| Some(pending.server) == server) {
        core.respond_with_status(context, pending.server, status::REQUEST_TERMINATED);
        return has_caller;
    }
    if core.has_waiting_replacement() {
        final_response::reject_invite(core, context, status::REQUEST_TERMINATED, q850::NORMAL_CLEARING);
    }
    core.has_waiting_replacement()
}
