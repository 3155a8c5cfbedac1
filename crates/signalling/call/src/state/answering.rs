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
use crate::state::join::{JoiningParty, join};
use crate::state::{ClearingState, State};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use sip::sdp::SdpError;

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
    doubt: Option<TakeoverMissingAckCheck>,
    direct: Option<EdgeBypassAnswer>,
}

impl AnsweringState {
    /// Joins the party that has answered. If its SDP is unusable, it gets ACK and BYE.
    pub(super) fn enter(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        answer: &mut AnsweredAttempt,
    ) -> Result<State, SdpError> {
        match answer.attempt.media.take() {
            Some(media) => core.media.resume(*media),
            None if core.paths[answer.path].has_early_update => {}
            None => core.recall_offer(env, &answer.attempt),
        }
        crate::setup::adoption::end_remaining(core, env);
        let (attempt, path) = (&*answer.attempt, answer.path);
        fork::reveal(core, path);
        let kept = core.paths.swap_remove(path);
        core.paths.clear();
        core.paths.push(kept);
        let offered = core.setup.invite.as_ref().is_some_and(|invite| invite.has_sdp());
        let is_negotiated = late_offer::conclude(core, env, answer);
        let described = if is_negotiated { Ok(None) } else { describe(core, offered, answer.sdp.clone()) };
        core.paths[0].early = None;
        let sdp = described.inspect_err(|_| {
            ack::acknowledge(core, env, attempt.client, 0, b"");
            core.bye(env, MediaSide::B, &ByeReason::Ours("SIP;cause=488".into()));
        })?;
        let late = (!offered && sdp.is_some()).then_some(attempt.client);
        let Some(source) = core.caller.as_ref().map(|caller| caller.source.clone()) else { return Ok(State::Over) };
        let (trunk, customer, result) = (source.metric(), source.customer(), SetupResult::Answered);
        core.out.push_back(Effect::Event(Count::Answered { trunk, direction: TrunkDirection::Ingress }));
        core.out.push_back(Effect::Event(Count::SetupEnded { customer, result, rejected: None }));
        let invite = late.is_none().then_some(attempt.client);
        let mut call =
            Box::new(join(core, env, JoiningParty { side: MediaSide::B, invite, attempt: Some(attempt) }, None));
        core.tx.answered(attempt.client);
        let has_left = core.has_caller_left();
        final_response::answer(core, env, answer.message.as_deref(), sdp, late);
        if let Some(caller) = &mut core.caller {
            caller.forget_setup();
            core.paths[0].leg_mut(MediaSide::A).is_outdated |= caller.has_offered_elsewhere;
        }
        if has_left {
            // The call that takes the caller's place answers a late offer in its stead.
            if let Some((client, invite)) = late.zip(replaces::pending_invite(core)) {
                forward::late_answer(core, env, MediaSide::A, client, &invite);
                core.change.reinvite = None;
            }
            core.forget_invite();
            core.paths[0].leg_mut(MediaSide::A).dialog.confirm_as_uas();
            core.depart(env, MediaSide::A);
            call.left = Some((MediaSide::A, env.now));
            return Ok(State::Connected(call));
        }
        if core.is_placed() {
            core.forget_invite();
            core.paths[0].leg_mut(MediaSide::A).dialog.confirm_as_uas();
            core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
            return Ok(State::Connected(call));
        }
        let (doubt, direct) =
            (TakeoverMissingAckCheck::begin(core, env, late.is_some()), EdgeBypassAnswer::begin(core, env));
        let fallbacks = (doubt.is_some() || direct.is_some()).then(|| Box::new(LateAckFallbacks { doubt, direct }));
        Ok(State::Answering(Self { call, channels: core.resources.acquired_targets().len(), fallbacks }))
    }

    pub(super) fn poll_timeout(&self, core: &CommonState) -> Option<Instant> {
        let doubt = self.fallbacks.as_ref().and_then(|it| it.doubt.as_ref()?.poll_timeout());
        let direct = self.fallbacks.as_ref().and_then(|it| it.direct.as_ref()?.poll_timeout());
        doubt.into_iter().chain(direct).chain(self.call.poll_timeout(core)).min()
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "whatever else happens, happens as in a connected call")]
    pub(super) fn on_event(
        mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let mut none = LateAckFallbacks::default();
        let LateAckFallbacks { doubt, direct } = self.fallbacks.as_deref_mut().unwrap_or(&mut none);
        let is_in_doubt = doubt.is_some();
        if let (StateMachineEvent::Timer, Some(direct)) = (&event, direct.as_mut()) {
            direct.on_timer(core, env);
        }
        if let (StateMachineEvent::Timer, Some(doubt)) = (&event, doubt.as_mut())
            && doubt.on_timer(core, env)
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
                let is_direct = direct.is_some_and(|direct| direct.on_ack(core, env, &message));
                core.takeover.must_move_caller =
                    doubt.is_some() && late.is_none() && !ack::is_for_this_node(core, env, &message);
                // A full checkpoint is needed if more changed than the ACK: a deferred request proceeds now, the
                // caller has moved or is re-invited, the recording or a prompt starts, or an earlier attempt's channel
                // was released meanwhile.
                let has_changed = !core.deferred.waiting.is_empty()
                    || core.paths[0].legs.iter().any(|leg| leg.is_outdated)
                    || is_direct
                    || core.takeover.must_move_caller
                    || core.media.has_recording()
                    || core.media.has_local_party()
                    || core.resources.acquired_targets().len() != self.channels;
                let mut point = if has_changed { CheckpointKind::SessionChanged } else { CheckpointKind::Acknowledged };
                if let Some(client) = late {
                    forward::late_answer(core, env, MediaSide::A, client, &message);
                    point = CheckpointKind::SessionChanged;
                }
                core.out.push_back(Effect::Checkpoint(point));
                State::Connected(self.call)
            }
            StateMachineEvent::Unacknowledged { side: MediaSide::A } => {
                let ending = EndCause::new(200, 102, EndedBy::Switch, "no ack");
                ClearingState::release(core, env, &self.call, None, &ending, ByeReason::Unspecified)
            }
            StateMachineEvent::Response { about, message }
                if doubt.is_some_and(|doubt| doubt.is_confirmed(about.client, message.code())) =>
            {
                // The caller does not know the call, so expect no ACK and send no BYE.
                core.tx.answers.clear();
                core.paths[0].leg_mut(MediaSide::A).gone = true;
                self.on_event(core, env, StateMachineEvent::Unacknowledged { side: MediaSide::A })
            }
            // The previous node has served the caller, which has therefore ignored this node's 200.
            StateMachineEvent::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE } if is_in_doubt => {
                self.call.ended_at(Now::default()).on_event(core, env, event)
            }
            other => match self.call.on_event(core, env, other) {
                // Stay in this state until the ACK, whatever else happens in the dialog.
                State::Connected(call) => State::Answering(Self { call, ..self }),
                state => state,
            },
        }
    }
}

/// Rewrites the callee's SDP for the caller.
fn describe(core: &mut CommonState, offered: bool, sdp: Option<Bytes>) -> Result<Option<Bytes>, SdpError> {
    let offer = core.callers_offer().ok().flatten();
    if let Some(offer) = offer.filter(|offer| !core.media.awaits_answer(MediaSide::A, offer)) {
        // An UPDATE followed a fork's early answer. If it was this fork, the caller's session stands (RFC 3261
        // §13.2.1, RFC 6337 §3.1.1).
        if core.paths[0].is_renegotiated {
            core.follow_final_sdp(sdp.as_ref());
            return Ok(core.media.last(MediaSide::A));
        }
        core.media.reopen(MediaSide::A, offer);
    }
    let Some(body) = sdp.or_else(|| core.paths[0].early.clone().filter(|_| core.has_made_offer())) else {
        // RFC 3261 §13.2.1: the 2xx need not repeat this fork's early SDP. Apply it again, because the caller may have
        // missed it and another fork may have reconfigured the relay since.
        let early = core.paths[0].early.take().filter(|_| offered);
        if let Some(Ok(sdp)) = early.map(|body| core.media.answer(&mut core.out, MediaSide::B, &body, true, true)) {
            return Ok(Some(sdp));
        }
        core.media.close_offer();
        return Ok(core.media.last(MediaSide::A).filter(|_| offered && core.media.is_agreed()));
    };
    if offered {
        return core.media.answer(&mut core.out, MediaSide::B, &body, true, true).map(Some);
    }
    core.media.offer(MediaSide::B, &body).map(Some)
}
