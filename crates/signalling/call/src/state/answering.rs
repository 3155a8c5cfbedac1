//! The callee has answered: opens the CDR, sends 200 to the caller and waits for its ACK.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::bye::ByeReason;
use crate::core::event::StateMachineEvent;
use crate::dialog::{ack, forward, replaces};
use crate::effect::{CheckpointKind, Effect, MediaSide, MetricEvent as Count, TrunkDirection};
use crate::record::{CDR_REASON_ENDED_ELSEWHERE, EndedBy};
use crate::records::answered::ConnectedCall;
use crate::records::charging::EndCause;
use crate::rejection::SetupResult;
use crate::setup::caller_probe::TakeoverMissingAckCheck;
use crate::setup::direct_answer::EdgeBypassAnswer;
use crate::setup::fork::{self, AnsweredAttempt};
use crate::setup::{final_response, late_offer};
use crate::state::join::{JoiningParty, join_party};
use crate::state::{ClearingState, State};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use sip::sdp::SdpError;
use sip::{q850, status};

/// Waiting for the caller's ACK.
#[derive(Clone, Debug)]
pub(crate) struct AnsweringState {
    pub(crate) call: Box<ConnectedCall>,
    /// The number of egress channels held when the answer was checkpointed. If it has changed by the time of the ACK, a
    /// full checkpoint is needed.
    channels: usize,
    fallbacks: Option<Box<LateAckFallbacks>>,
}

/// What is done if the ACK is late. Few calls need either.
#[derive(Clone, Copy, Debug, Default)]
struct LateAckFallbacks {
    missing_ack_check: Option<TakeoverMissingAckCheck>,
    edge_bypass: Option<EdgeBypassAnswer>,
}

impl AnsweringState {
    /// Joins the party that has answered. If its SDP is unusable, it gets ACK and BYE.
    pub(super) fn join_answering_party(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        answer: &mut AnsweredAttempt,
    ) -> Result<State, SdpError> {
        match answer.attempt.media.take() {
            Some(media) => core.media.return_to_earlier_state(*media),
            None if core.leg_pairs[answer.path].has_early_update => {}
            None => core.restore_offer_of_attempt(context, &answer.attempt),
        }
        crate::setup::adoption::end_remaining(core, context);
        let attempt = &*answer.attempt;
        let path = answer.path;
        fork::reuse_callers_early_dialog(core, path);
        let kept = core.leg_pairs.swap_remove(path);
        core.leg_pairs.clear();
        core.leg_pairs.push(kept);
        let offered = core.setup.invite.as_ref().is_some_and(|invite| invite.has_sdp());
        let is_negotiated = late_offer::prepare_for_answer(core, context, answer);
        let described =
            if is_negotiated { Ok(None) } else { rewrite_sdp_for_caller(core, offered, answer.sdp.clone()) };
        core.leg_pairs[0].early_sdp = None;
        let sdp = described.inspect_err(|_| {
            ack::acknowledge_2xx(core, context, attempt.client, 0, b"");
            core.send_bye(context, MediaSide::B, &ByeReason::Ours("SIP;cause=488".into()));
        })?;
        let late = (!offered && sdp.is_some()).then_some(attempt.client);
        let Some(source) = core.caller.as_ref().map(|caller| caller.source.clone()) else { return Ok(State::Over) };
        let trunk = source.trunk_metric_label();
        let customer = source.customer_metric_labels();
        let result = SetupResult::Answered;
        core.effects.push_back(Effect::Event(Count::Answered { trunk, direction: TrunkDirection::Ingress }));
        core.effects.push_back(Effect::Event(Count::SetupEnded { customer, result, rejected: None }));
        let invite = late.is_none().then_some(attempt.client);
        let mut call = Box::new(join_party(
            core,
            context,
            JoiningParty { side: MediaSide::B, invite, attempt: Some(attempt) },
            None,
        ));
        core.transactions.shrink_answered_invite(attempt.client);
        let has_left = core.has_caller_left();
        final_response::send_200(core, context, answer.message.as_deref(), sdp, late);
        if let Some(caller) = &mut core.caller {
            caller.forget_setup();
            core.leg_pairs[0].leg_mut(MediaSide::A).is_outdated |= caller.has_offered_elsewhere;
        }
        if has_left {
            // The call that takes the caller's place answers a late offer in its stead.
            if let Some((client, invite)) = late.zip(replaces::pending_invite(core)) {
                forward::forward_late_answer(core, context, MediaSide::A, client, &invite);
                core.change.reinvite = None;
            }
            core.forget_invite();
            core.leg_pairs[0].leg_mut(MediaSide::A).dialog.confirm_as_uas();
            core.mark_party_departed(context, MediaSide::A);
            call.departed_party = Some((MediaSide::A, context.now));
            return Ok(State::Connected(call));
        }
        if core.is_placed_by_api() {
            core.forget_invite();
            core.leg_pairs[0].leg_mut(MediaSide::A).dialog.confirm_as_uas();
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
            return Ok(State::Connected(call));
        }
        let missing_ack_check = TakeoverMissingAckCheck::start_waiting_for_ack(core, context, late.is_some());
        let edge_bypass = EdgeBypassAnswer::start_waiting_for_ack(core, context);
        let fallbacks = (missing_ack_check.is_some() || edge_bypass.is_some())
            .then(|| Box::new(LateAckFallbacks { missing_ack_check, edge_bypass }));
        Ok(State::Answering(Self { call, channels: core.resources.held_egress_channels().len(), fallbacks }))
    }

    pub(super) fn poll_timeout(&self, core: &CommonState) -> Option<Instant> {
        let doubt = self.fallbacks.as_ref().and_then(|it| it.missing_ack_check.as_ref()?.poll_timeout());
        let direct = self.fallbacks.as_ref().and_then(|it| it.edge_bypass.as_ref()?.poll_timeout());
        doubt.into_iter().chain(direct).chain(self.call.poll_timeout(core)).min()
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "whatever else happens, happens as in a connected call")]
    pub(super) fn on_event(
        mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let mut none = LateAckFallbacks::default();
        let LateAckFallbacks { missing_ack_check, edge_bypass } = self.fallbacks.as_deref_mut().unwrap_or(&mut none);
        let is_in_doubt = missing_ack_check.is_some();
        if let (StateMachineEvent::Timer, Some(edge_bypass)) = (&event, edge_bypass.as_mut()) {
            edge_bypass.on_timer(core, context);
        }
        if let (StateMachineEvent::Timer, Some(missing_ack_check)) = (&event, missing_ack_check.as_mut())
            && missing_ack_check.on_timer(core, context)
        {
            core.takeover.must_move_caller = true;
            return State::Connected(self.call);
        }
        match event {
            StateMachineEvent::Acknowledged { side: MediaSide::A, late, message } => {
                // Until now, a request in an ended early dialog could have crossed the 200.
                if let Some(caller) = &mut core.caller {
                    caller.early_tags = Box::default();
                }
                let is_direct = edge_bypass.is_some_and(|edge_bypass| edge_bypass.on_ack(core, context, &message));
                core.takeover.must_move_caller =
                    missing_ack_check.is_some() && late.is_none() && !ack::is_for_this_node(core, context, &message);
                // A full checkpoint is needed if more changed than the ACK: a deferred request proceeds now, the
                // caller has moved or is re-invited, the recording or a prompt starts, or an earlier attempt's channel
                // was released meanwhile.
                let has_changed = !core.deferred.waiting.is_empty()
                    || core.leg_pairs[0].legs.iter().any(|leg| leg.is_outdated)
                    || is_direct
                    || core.takeover.must_move_caller
                    || core.media.has_recording()
                    || core.media.has_local_party()
                    || core.resources.held_egress_channels().len() != self.channels;
                let mut point = if has_changed { CheckpointKind::SessionChanged } else { CheckpointKind::Acknowledged };
                if let Some(client) = late {
                    forward::forward_late_answer(core, context, MediaSide::A, client, &message);
                    point = CheckpointKind::SessionChanged;
                }
                core.effects.push_back(Effect::Checkpoint(point));
                State::Connected(self.call)
            }
            StateMachineEvent::Unacknowledged { side: MediaSide::A } => {
                let ending = EndCause::new(status::OK, q850::RECOVERY_ON_TIMER_EXPIRY, EndedBy::Switch, "no ack");
                ClearingState::release_answered_call(core, context, &self.call, None, &ending, ByeReason::Unspecified)
            }
            StateMachineEvent::Response { about, message }
                if missing_ack_check.is_some_and(|missing_ack_check| {
                    missing_ack_check.shows_caller_lacks_dialog(about.client, message.code())
                }) =>
            {
                // The caller does not know the call, so expect no ACK and send no BYE.
                core.transactions.answers.clear();
                core.leg_pairs[0].leg_mut(MediaSide::A).has_hung_up = true;
                self.on_event(core, context, StateMachineEvent::Unacknowledged { side: MediaSide::A })
            }
            // The previous node has served the caller, which has therefore ignored this node's 200.
            StateMachineEvent::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE } if is_in_doubt => {
                self.call.with_backdated_end(Now::default()).on_event(core, context, event)
            }
            other => match self.call.on_event(core, context, other) {
                // Stay in this state until the ACK, whatever else happens in the dialog.
                State::Connected(call) => State::Answering(Self { call, ..self }),
                state => state,
            },
        }
    }
}

/// Rewrites the callee's SDP for the caller.
fn rewrite_sdp_for_caller(
    core: &mut CommonState,
    offered: bool,
    sdp: Option<Bytes>,
) -> Result<Option<Bytes>, SdpError> {
    let offer = core.callers_offer().ok().flatten();
    if let Some(offer) = offer.filter(|offer| !core.media.awaits_answer(MediaSide::A, offer)) {
        // An UPDATE followed a fork's early answer. If it was this fork, the caller's session stands (RFC 3261
        // §13.2.1, RFC 6337 §3.1.1).
        if core.leg_pairs[0].is_renegotiated {
            core.apply_changed_2xx_sdp(sdp.as_ref());
            return Ok(core.media.last_sent_sdp(MediaSide::A));
        }
        core.media.reopen_offer(MediaSide::A, offer);
    }
    let early_answer =
        || if core.has_generated_offer_for_callee() { core.leg_pairs[0].early_sdp.clone() } else { None };
    let Some(body) = sdp.or_else(early_answer) else {
        // RFC 3261 §13.2.1: the 2xx need not repeat this fork's early SDP. Apply it again, because the caller may have
        // missed it and another fork may have reconfigured the relay since.
        let early = core.leg_pairs[0].early_sdp.take();
        let early = if offered { early } else { None };
        if let Some(Ok(sdp)) =
            early.map(|body| core.media.process_answer(&mut core.effects, MediaSide::B, &body, true, true))
        {
            return Ok(Some(sdp));
        }
        core.media.close_offer();
        return Ok(if offered && core.media.has_sdp_from_both_sides() {
            core.media.last_sent_sdp(MediaSide::A)
        } else {
            None
        });
    };
    if offered {
        return core.media.process_answer(&mut core.effects, MediaSide::B, &body, true, true).map(Some);
    }
    core.media.process_offer(MediaSide::B, &body).map(Some)
}
