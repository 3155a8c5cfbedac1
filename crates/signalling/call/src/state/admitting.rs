//! The steps before routing: the check of a forwarded caller ID, the ingress channel, and inquiries to external
//! servers.
//!
//! Inquiries are made one at a time, each with its own deadline. They follow the channel, so a trunk's CPS limit also
//! limits them. Emergency calls and their callbacks make none.

use crate::bridge;
use crate::context::NodeContextWithTime;
use crate::core::event::StateMachineEvent;
use crate::core::{CommonState, forwarded};
use crate::effect::{CheckpointKind, DeliveredCallerId, Effect};
use crate::inquiry::{ExternalQuery, ExternalQueryReply};
use crate::records::charging::EndCause;
use crate::setup::lookups::{self, LookupRejection};
use crate::setup::{final_response, portability, shaken};
use crate::state::{CallingState, ClearingState, State};
use primitives::clock::Instant;
use std::time::Duration;

/// A call that waits for one of those steps.
#[derive(Clone, Debug)]
pub(crate) struct AdmittingState {
    /// When the caller started waiting.
    pub(crate) since: Instant,
    pub(crate) until: Instant,
    /// The pending inquiry, with its ID.
    inquiry: Option<Box<(u32, ExternalQuery)>>,
}

impl AdmittingState {
    /// Creates the state for a caller that has been waiting since `since`.
    pub(crate) fn new(env: &NodeContextWithTime<'_>, since: Instant) -> Self {
        Self { since, until: env.now.mono + env.settings.max_admission_wait, inquiry: None }
    }

    /// Asks the cluster to verify the original caller ID of a call that a PBX forwards.
    pub(super) fn check_delivery(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        claim: DeliveredCallerId,
    ) -> State {
        core.out.push_back(Effect::CheckDelivery(claim));
        State::Admitting(Self::new(env, env.now.mono))
    }

    /// Delays the routing of a call that may be a loop ([`crate::loops`]).
    fn hold(core: &mut CommonState, env: &NodeContextWithTime<'_>, since: Instant) -> State {
        core.setup.held_steps += 1;
        core.out.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
        State::Admitting(Self { since, until: env.now.mono + crate::loops::SUSPECTED_LOOP_DELAY_STEP, inquiry: None })
    }

    /// Requests the caller's channel, unless it needs none or has one from the call's previous node.
    pub(crate) fn enter(core: &mut CommonState, env: &NodeContextWithTime<'_>, since: Instant) -> State {
        let caller =
            core.caller.as_ref().filter(|it| it.needs_channel(env) && core.resources.admitted_trunk().is_none());
        let state = Self::new(env, since);
        let Some(place) = caller.and_then(|caller| caller.source.place(env.view)) else {
            return state.inquire(core, env);
        };
        core.note_callers_line(env);
        core.resources.admit(&mut core.out, place);
        State::Admitting(state)
    }

    fn inquire(self, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        let has_joined = !core.media.members().is_empty();
        if !has_joined && bridge::header(core).is_some() {
            let Err((code, reason)) = bridge::request(core, env) else { return State::Admitting(self) };
            return ClearingState::refused(core, env, code, 21, reason);
        }
        let Some(caller) = &core.caller else { return State::Over };
        if has_joined || caller.emergency || caller.is_callback() || env.view.may_be_emergency(&caller.called) {
            return CallingState::plan(core, env, Ok(()), self.since, Self::hold);
        }
        portability::read_invite(core, env);
        let missing = shaken::missing_certificates(core, env);
        if missing.is_empty() {
            return self.verify(core, env);
        }
        self.wait(core, env, shaken::SHAKEN_CERTIFICATE_WAIT, ExternalQuery::Certificates(missing))
    }

    /// Verifies the caller's signature with the certificates that the node has. This comes before the lookups, which
    /// may cost money.
    fn verify(self, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        match shaken::verify(core, env) {
            Ok(()) => self.look_up(core, env),
            Err(failure) => {
                final_response::refuse_as(core, env, failure.code(), failure.phrase().as_bytes(), 21);
                ClearingState::refused(core, env, failure.code(), 21, &failure.to_string())
            }
        }
    }

    /// Makes the next lookup, or routes the call if there is none. The call's results so far decide which one is next,
    /// so a node that takes over repeats only the one that was pending.
    fn look_up(self, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        match core.caller.as_deref().and_then(|caller| lookups::next(core, env, caller)) {
            Some(request) => self.wait(core, env, request.timeout(), ExternalQuery::Lookup(request)),
            None => CallingState::plan(core, env, Ok(()), self.since, Self::hold),
        }
    }

    fn wait(
        self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        timeout: Duration,
        inquiry: ExternalQuery,
    ) -> State {
        let id = core.number();
        // After our 100 the caller no longer retransmits, so no other node would learn of the call.
        core.out.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
        core.out.push_back(Effect::Inquire { id, inquiry: Box::new(inquiry.clone()) });
        State::Admitting(Self { until: env.now.mono + timeout, inquiry: Some(Box::new((id, inquiry))), ..self })
    }

    /// Uses the reply to the inquiry, or its absence at the deadline.
    fn conclude(
        self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        reply: Option<ExternalQueryReply>,
    ) -> State {
        let Some((_, ExternalQuery::Lookup(request))) = self.inquiry.as_deref() else { return self.verify(core, env) };
        match lookups::conclude(core, env, request, reply) {
            Ok(()) => self.look_up(core, env),
            Err(LookupRejection { code, q850, reason }) => ClearingState::refused(core, env, code, q850, reason),
        }
    }

    pub(super) fn on_event(
        self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let is_late = env.now.mono >= self.until;
        match (event, self.inquiry.as_ref().map(|inquiry| inquiry.0)) {
            (StateMachineEvent::DeliveryChecked(original), None) if !core.resources.is_waiting() => {
                if let Some((caller, original)) = core.caller.as_deref_mut().zip(original) {
                    forwarded::show(caller, original);
                }
                Self::enter(core, env, self.since)
            }
            (StateMachineEvent::Admitted(Ok(())), None) => self.inquire(core, env),
            (StateMachineEvent::Admitted(result), None) => {
                CallingState::plan(core, env, result, self.since, Self::hold)
            }
            (StateMachineEvent::Replied(id, reply), Some(awaited)) if id == awaited => {
                self.conclude(core, env, Some(*reply))
            }
            (StateMachineEvent::Replied(_, ref reply), None)
                if let ExternalQueryReply::Join(code, reason) = &**reply =>
            {
                match code {
                    0 if core.resources.is_waiting() => State::Admitting(self),
                    0 => self.inquire(core, env),
                    _ => ClearingState::refused(core, env, *code, 21, reason),
                }
            }
            (StateMachineEvent::Timer, Some(_)) if is_late => self.conclude(core, env, None),
            (StateMachineEvent::Timer, None) if is_late && core.setup.held_steps > 0 => {
                CallingState::plan(core, env, Ok(()), self.since, Self::hold)
            }
            (StateMachineEvent::Timer, None) if is_late => {
                ClearingState::refused(core, env, 503, 41, "trunk did not answer")
            }
            (StateMachineEvent::Cancelled { .. }, _) => {
                ClearingState::ended_early(core, env, None, &EndCause::cancelled())
            }
            (StateMachineEvent::Hangup { reason }, _) => ClearingState::refused(core, env, 503, 41, reason),
            _ => State::Admitting(self),
        }
    }
}
