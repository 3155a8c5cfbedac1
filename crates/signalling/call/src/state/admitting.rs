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
use sip::{q850, status};
use std::time::Duration;

#[derive(Clone, Debug)]
struct PendingInquiry {
    id: u32,
    query: ExternalQuery,
}

/// A call that waits for one of those steps.
#[derive(Clone, Debug)]
pub(crate) struct AdmittingState {
    /// When the caller started waiting.
    pub(crate) since: Instant,
    pub(crate) until: Instant,

    inquiry: Option<Box<PendingInquiry>>,
}

impl AdmittingState {
    /// Creates the state for a caller that has been waiting since `since`.
    pub(crate) fn new(context: &NodeContextWithTime<'_>, since: Instant) -> Self {
        Self { since, until: context.now.mono + context.settings.max_admission_wait, inquiry: None }
    }

    /// Asks the cluster to verify the original caller ID of a call that a PBX forwards.
    pub(super) fn request_forwarded_caller_id_check(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        claim: DeliveredCallerId,
    ) -> State {
        core.effects.push_back(Effect::CheckDelivery(claim));
        State::Admitting(Self::new(context, context.now.mono))
    }

    /// Delays the routing of a call that may be a loop ([`crate::loops`]).
    fn delay_possible_loop(core: &mut CommonState, context: &NodeContextWithTime<'_>, since: Instant) -> State {
        core.setup.held_steps += 1;
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
        State::Admitting(Self {
            since,
            until: context.now.mono + crate::loops::SUSPECTED_LOOP_DELAY_STEP,
            inquiry: None,
        })
    }

    /// Requests the caller's channel, unless it needs none or has one from the call's previous node.
    pub(crate) fn request_ingress_channel(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        since: Instant,
    ) -> State {
        let caller = core
            .caller
            .as_ref()
            .filter(|it| it.needs_channel(context) && core.resources.ingress_trunk_with_channel().is_none());
        let state = Self::new(context, since);
        let Some(place) = caller.and_then(|caller| caller.source.channel_limit_target(context.view)) else {
            return state.start_next_inquiry(core, context);
        };
        core.add_caller_channel_pool(context);
        core.resources.request_ingress_channel(&mut core.effects, place);
        State::Admitting(state)
    }

    fn start_next_inquiry(self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        let has_joined = !core.media.bridge_members().is_empty();
        if !has_joined && bridge::join_header(core).is_some() {
            let Err((code, reason)) = bridge::request_admission(core, context) else { return State::Admitting(self) };
            return ClearingState::reject_before_dialling(core, context, code, q850::CALL_REJECTED, reason);
        }
        let Some(caller) = &core.caller else { return State::Over };
        if has_joined
            || caller.is_emergency
            || caller.is_emergency_callback()
            || context.view.may_be_emergency(&caller.called)
        {
            return CallingState::route_call(core, context, Ok(()), self.since, Self::delay_possible_loop);
        }
        portability::read_invite(core, context);
        let missing = shaken::missing_certificates(core, context);
        if missing.is_empty() {
            return self.verify_signature(core, context);
        }
        self.wait_for_inquiry(core, context, shaken::SHAKEN_CERTIFICATE_WAIT, ExternalQuery::Certificates(missing))
    }

    /// Verifies the caller's signature with the certificates that the node has. This comes before the lookups, which
    /// may cost money.
    fn verify_signature(self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        match shaken::verify_call(core, context) {
            Ok(()) => self.start_next_lookup_or_route(core, context),
            Err(failure) => {
                final_response::reject_invite_with_phrase(
                    core,
                    context,
                    failure.code(),
                    failure.phrase().as_bytes(),
                    q850::CALL_REJECTED,
                );
                ClearingState::reject_before_dialling(
                    core,
                    context,
                    failure.code(),
                    q850::CALL_REJECTED,
                    &failure.to_string(),
                )
            }
        }
    }

    /// Makes the next lookup, or routes the call if there is none. The call's results so far decide which one is next,
    /// so a node that takes over repeats only the one that was pending.
    fn start_next_lookup_or_route(self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        match core.caller.as_deref().and_then(|caller| lookups::next_request(core, context, caller)) {
            Some(request) => self.wait_for_inquiry(core, context, request.timeout(), ExternalQuery::Lookup(request)),
            None => CallingState::route_call(core, context, Ok(()), self.since, Self::delay_possible_loop),
        }
    }

    fn wait_for_inquiry(
        self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        timeout: Duration,
        inquiry: ExternalQuery,
    ) -> State {
        let id = core.allocate_transaction_number();
        // After our 100 the caller no longer retransmits, so no other node would learn of the call.
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
        core.effects.push_back(Effect::Inquire { id, inquiry: Box::new(inquiry.clone()) });
        State::Admitting(Self {
            until: context.now.mono + timeout,
            inquiry: Some(Box::new(PendingInquiry { id, query: inquiry })),
            ..self
        })
    }

    /// Uses the reply to the inquiry, or its absence at the deadline.
    fn apply_inquiry_reply(
        self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        reply: Option<ExternalQueryReply>,
    ) -> State {
        let Some(PendingInquiry { query: ExternalQuery::Lookup(request), .. }) = self.inquiry.as_deref() else {
            return self.verify_signature(core, context);
        };
        match lookups::apply_reply(core, context, request, reply) {
            Ok(()) => self.start_next_lookup_or_route(core, context),
            Err(LookupRejection { code, q850, reason }) => {
                ClearingState::reject_before_dialling(core, context, code, q850, reason)
            }
        }
    }

    pub(super) fn on_event(
        self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let is_late = context.now.mono >= self.until;
        match (event, self.inquiry.as_ref().map(|inquiry| inquiry.id)) {
            (StateMachineEvent::DeliveryChecked(original), None) if !core.resources.has_pending_requests() => {
                if let Some((caller, original)) = core.caller.as_deref_mut().zip(original) {
                    forwarded::present_original_caller(caller, original);
                }
                Self::request_ingress_channel(core, context, self.since)
            }
            (StateMachineEvent::Admitted(Ok(())), None) => self.start_next_inquiry(core, context),
            (StateMachineEvent::Admitted(result), None) => {
                CallingState::route_call(core, context, result, self.since, Self::delay_possible_loop)
            }
            (StateMachineEvent::Replied(id, reply), Some(awaited)) if id == awaited => {
                self.apply_inquiry_reply(core, context, Some(*reply))
            }
            (StateMachineEvent::Replied(_, ref reply), None)
                if let ExternalQueryReply::Join(code, reason) = &**reply =>
            {
                match code {
                    0 if core.resources.has_pending_requests() => State::Admitting(self),
                    0 => self.start_next_inquiry(core, context),
                    _ => ClearingState::reject_before_dialling(core, context, *code, q850::CALL_REJECTED, reason),
                }
            }
            (StateMachineEvent::Timer, Some(_)) if is_late => self.apply_inquiry_reply(core, context, None),
            (StateMachineEvent::Timer, None) if is_late && core.setup.held_steps > 0 => {
                CallingState::route_call(core, context, Ok(()), self.since, Self::delay_possible_loop)
            }
            (StateMachineEvent::Timer, None) if is_late => ClearingState::reject_before_dialling(
                core,
                context,
                status::SERVICE_UNAVAILABLE,
                q850::TEMPORARY_FAILURE,
                "trunk did not answer",
            ),
            (StateMachineEvent::Cancelled { .. }, _) => {
                ClearingState::reject_invite_and_end_call(core, context, None, &EndCause::cancelled())
            }
            (StateMachineEvent::Hangup { reason }, _) => ClearingState::reject_before_dialling(
                core,
                context,
                status::SERVICE_UNAVAILABLE,
                q850::TEMPORARY_FAILURE,
                reason,
            ),
            _ => State::Admitting(self),
        }
    }
}
