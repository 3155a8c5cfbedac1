//! The dialler: works through the call's route until a destination answers. It serves the caller's INVITE, transfers
//! and menu choices alike.
//!
//! Attempts are made in order, except that the members of a ring-all group are called at once, each with its own
//! failover. Every attempt has its own channel, credit and CDR row.

mod stage;

pub(crate) use stage::FailedAttempt;

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::{CallAttempt, RouteProgress};
use crate::core::encryption::MediaMismatch;
use crate::core::event::StateMachineEvent;
use crate::media::is_certified;
use crate::record::EndedBy;
use crate::records::charging::EndCause;
use crate::records::credit_control;
use crate::setup::fork::AnsweredAttempt;
use crate::setup::outgoing_invite::{CANCEL_REASON_COMPLETED_ELSEWHERE, OutgoingInvite};
use crate::setup::{early_media, lookups};
use primitives::clock::Instant;
use routing::{Attempt, AttemptTarget, MissedCallReason};
use sip::sdp::{SdpError, SessionDescription};
use smallvec::SmallVec;
use stage::{AttemptProgress, DialStage, FailoverMode};
use std::collections::VecDeque;
use trunk::AttemptFailure;

/// The destinations that are being called. Never empty until a method returns a final [`DialProgress`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Dialler {
    destinations: SmallVec<[DialledDestination; 1]>,
    /// All attempts of the ring-all group that is being called, with which a node that takes over begins again.
    pub(crate) group: Vec<Attempt>,
    /// The most telling failure of its members so far, and whether that member rang.
    failure: Option<(AttemptFailure, bool)>,
    /// The caller has been sent the group's 180.
    is_announced: bool,
}

/// One destination, with its current attempt.
#[derive(Clone, Debug)]
struct DialledDestination {
    /// The attempts that a group member has left. They stand in for [`CommonState::route`] while it handles an event.
    route: Option<Box<RouteProgress>>,
    stage: DialStage,
}

/// The result of an event.
pub(crate) enum DialProgress {
    /// The call goes on waiting.
    Pending,
    /// A provisional response with this status has arrived.
    Rings(u16),
    /// The other destinations have been cancelled.
    Answered(AnsweredAttempt),
    /// No attempt is left.
    Failed(Box<FailedAttempt>),
}

impl Dialler {
    /// Begins the next attempt of the call's route, or its next ring-all group; `None` if nothing is left.
    pub(crate) fn begin(core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Option<Self> {
        let mut dialling = Self { group: core.setup.route.as_mut()?.take_group(), ..Self::default() };
        if dialling.group.is_empty() {
            let stage = DialStage::begin(core.begin_attempt(env)?, core, env);
            dialling.destinations.push(DialledDestination { route: None, stage });
        }
        for member in dialling.group.chunk_by(|one, next| one.member == next.member) {
            let mut route = Some(Box::new(core.setup.route.as_ref()?.of_member(member)));
            if let Some(stage) = on_route(core, &mut route, |core| begin_member(core, env)) {
                dialling.destinations.push(DialledDestination { route, stage });
            }
        }
        (!dialling.destinations.is_empty()).then_some(dialling)
    }

    /// Resumes the attempt that was in progress on the call's previous node. Any channel that it held there is already
    /// acquired here. Hops that used that node's connections, and a SIP user's contacts, must be looked up again.
    /// Credit is reserved per node, so an attempt that needs any passes the gate again.
    pub(crate) fn resume(
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        mut attempt: CallAttempt,
    ) -> (Self, DialProgress) {
        attempt.flags = core.flags(env, &attempt.plan);
        let is_acquired = matches!(core.resources.acquired_target(attempt.number), Some(AttemptTarget::Trunk(_)))
            && credit_control::wanted(core, env, attempt.payer(), &attempt.plan).is_empty()
            && lookups::next_for(core, env, attempt.payer(), &attempt.plan).is_none();
        let turn = if is_acquired && !attempt.hops.is_empty() && attempt.hops.iter().all(|hop| hop.flow.is_none()) {
            stage::prepare(core, env, Box::new(attempt))
        } else {
            // The channel is released after the new request, so that no other call takes it in between.
            let mut release = VecDeque::new();
            core.resources.release_egress(&mut release, attempt.number);
            attempt.flags.is_resumed = !release.is_empty();
            let stage = DialStage::begin(attempt, core, env);
            core.out.extend(release);
            AttemptProgress::Pending(stage)
        };
        let mut dialling = Self::default();
        let progress = dialling.follow(core, env, (0, None), turn);
        (dialling, progress)
    }

    /// The current attempt of each destination.
    pub(crate) fn attempts(&self) -> impl Iterator<Item = &CallAttempt> {
        self.destinations.iter().map(|destination| destination.stage.attempt())
    }

    /// The outstanding INVITE, unless a ring-all group is being called.
    pub(crate) fn outgoing(&self) -> Option<&OutgoingInvite> {
        let [DialledDestination { stage: DialStage::Trying(outgoing), route: None, .. }] = &*self.destinations else {
            return None;
        };
        Some(outgoing)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.destinations.iter().map(|destination| destination.stage.poll_timeout()).min()
    }

    /// Whether an event is the result of one of the destinations' requests.
    pub(crate) fn awaits(&self, event: &StateMachineEvent) -> bool {
        self.destinations.iter().any(|destination| destination.stage.awaits(event))
    }

    /// Handles a timer, or an event for which [`Self::awaits`] is true.
    pub(crate) fn on_event(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> DialProgress {
        if let StateMachineEvent::Anchored(Some(ports)) = &event {
            match &mut core.change.transfer {
                Some(transfer) if transfer.ports.is_none() && *ports == core.media.ports => {}
                Some(transfer) => transfer.ports = Some(ports.clone()),
                None => core.media.anchor(ports.clone()),
            }
        }
        // Counted from the end, which stays valid when a member drops out.
        for left in (1..=self.destinations.len()).rev() {
            let at = self.destinations.len() - left;
            let stage = &self.destinations[at].stage;
            let is_due = matches!(event, StateMachineEvent::Timer) && stage.poll_timeout() <= env.now.mono;
            if !is_due && !stage.awaits(&event) {
                continue;
            }
            if !matches!(event, StateMachineEvent::Timer | StateMachineEvent::Anchored(_)) {
                return self.step(core, env, at, event);
            }
            if let last @ (DialProgress::Failed(_) | DialProgress::Answered(_)) =
                self.step(core, env, at, event.clone())
            {
                return last;
            }
        }
        DialProgress::Pending
    }

    fn step(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        at: usize,
        event: StateMachineEvent,
    ) -> DialProgress {
        let DialledDestination { mut route, stage } = self.destinations.remove(at);
        let turn = on_route(core, &mut route, |core| stage.on_event(core, env, event));
        self.follow(core, env, (at, route), turn)
    }

    /// Continues with the destination that was taken from index `at`.
    fn follow(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        (at, mut route): (usize, Option<Box<RouteProgress>>),
        turn: AttemptProgress,
    ) -> DialProgress {
        let (stage, progress) = match turn {
            AttemptProgress::Rings(stage, code) => {
                let is_group_ringing =
                    core.setup.invite.is_some() && route.is_some() && stage.attempt().ringing.is_some();
                if is_group_ringing && !std::mem::replace(&mut self.is_announced, true) {
                    early_media::alert(core, env);
                    early_media::ring(core, env);
                }
                (stage, DialProgress::Rings(code))
            }
            AttemptProgress::Pending(stage) => (stage, DialProgress::Pending),
            AttemptProgress::Answered(answer) => return self.answered(core, env, route, answer),
            AttemptProgress::Failed(failed) if route.is_none() => return self.failed(core, env, failed),
            AttemptProgress::Failed(failed) => {
                // The group's fallback may need the channel before a cancelled INVITE has ended.
                core.resources.release_egress(&mut core.out, failed.attempt.number);
                let next = on_route(core, &mut route, |core| {
                    if fail_over(core, env, &failed) { begin_member(core, env) } else { None }
                });
                let Some(stage) = next else { return self.member_failed(core, env, failed) };
                (stage, DialProgress::Pending)
            }
        };
        self.destinations.insert(at, DialledDestination { route, stage });
        progress
    }

    /// Cancels the other destinations.
    fn answered(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        route: Option<Box<RouteProgress>>,
        answer: AnsweredAttempt,
    ) -> DialProgress {
        if let Some(own) = route {
            self.give_up(core, env, Some(CANCEL_REASON_COMPLETED_ELSEWHERE));
            self.close(core, env, &EndCause::new(487, 26, EndedBy::Switch, "answered elsewhere"));
            // They are needed if the answer turns out to be unusable.
            if let Some(rest) = &mut core.setup.route {
                own.attempts.into_iter().rev().for_each(|attempt| rest.attempts.push_front(attempt));
            }
        }
        *self = Self::default();
        DialProgress::Answered(answer)
    }

    /// Goes on dialling after an answer whose SDP has this `error`. Its dialog has been ended.
    pub(crate) fn reject(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        answer: AnsweredAttempt,
        error: SdpError,
    ) -> DialProgress {
        let AnsweredAttempt { mut attempt, sdp, message, .. } = answer;
        let sdp = sdp.and_then(|received| SessionDescription::from_bytes(received).ok());
        let wants_dtls =
            env.settings.fingerprint.is_some() && !attempt.shakes() && sdp.as_ref().is_some_and(is_certified);
        message.iter().for_each(|_| core.record_unusable_answer(env, &attempt, !wants_dtls));
        let turn = if error != SdpError::NoKeys {
            let failure = AttemptFailure::Response { code: error.status().max(488), q850: Some(88) };
            stage::abort(core, *attempt, failure, "answer cannot be used", FailoverMode::ByCause)
        } else if wants_dtls {
            // baresip answers SDES this way when it wants DTLS-SRTP, so call it again with that.
            (attempt.offers_handshake, attempt.is_parallel) = (true, false);
            core.forget_paths(env);
            stage::prepare(core, env, attempt)
        } else {
            // Another carrier may support SRTP.
            core.setup.unfit = Some(MediaMismatch::Called);
            stage::abort(core, *attempt, AttemptFailure::Unfit, MediaMismatch::Called.reason(), FailoverMode::ByCause)
        };
        self.follow(core, env, (0, None), turn)
    }

    /// Handles a member that has no attempt left. With the last one, the group has failed.
    fn member_failed(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        mut failed: Box<FailedAttempt>,
    ) -> DialProgress {
        let outcomes = self.failure.into_iter().chain([(failed.failure, failed.attempt.rang)]);
        self.failure = outcomes.min_by_key(|(failure, rang)| rank(*failure, *rang));
        let Some(outcome) = self.failure.filter(|_| self.destinations.is_empty()) else {
            core.fail_attempt(env, &failed.attempt, &failed.ending);
            return DialProgress::Pending;
        };
        (failed.failure, failed.attempt.rang) = outcome;
        (failed.message, failed.failover) = (None, FailoverMode::ByCause);
        self.failed(core, env, failed)
    }

    /// Calls what is left of the route, once nothing else is ringing.
    fn failed(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        mut failed: Box<FailedAttempt>,
    ) -> DialProgress {
        if fail_over(core, env, &failed) {
            *self = Self::begin(core, env).expect("the route has an attempt left");
            core.forget_paths(env);
            core.keep_refusal(failed.failure, failed.message.as_deref());
            return DialProgress::Pending;
        }
        if failed.failover == FailoverMode::ByCause
            && let Some((failure, message)) = core.take_refusal(failed.failure)
        {
            (failed.failure, failed.message) = (failure, Some(message));
        }
        DialProgress::Failed(failed)
    }

    /// Closes the CDR rows of the current attempts.
    pub(crate) fn close(&self, core: &mut CommonState, env: &NodeContextWithTime<'_>, ending: &EndCause) {
        self.attempts().for_each(|attempt| core.fail_attempt(env, attempt, ending));
    }

    /// Abandons the current attempts. `reason` is the Reason header of their CANCELs.
    pub(crate) fn give_up(&self, core: &mut CommonState, env: &NodeContextWithTime<'_>, reason: Option<&str>) {
        for destination in &self.destinations {
            match &destination.stage {
                DialStage::Inquiring { .. } => {}
                DialStage::Acquiring { attempt, .. } => core.resources.forget_acquiring(attempt.number),
                DialStage::Anchoring { attempt, .. } => core.resources.release_egress(&mut core.out, attempt.number),
                DialStage::Adopting(adoption) => {
                    adoption.give_up(core, env);
                    core.resources.release_egress(&mut core.out, adoption.attempt.number);
                }
                DialStage::Trying(outgoing) => outgoing.give_up(core, env, reason),
            }
        }
    }
}

/// Advances the route past a failed attempt. If another one is left, closes the CDR row and returns `true`.
fn fail_over(core: &mut CommonState, env: &NodeContextWithTime<'_>, failed: &FailedAttempt) -> bool {
    let (attempt, requester) = (&failed.attempt, failed.attempt.payer().or(core.caller.as_deref()));
    let dialled = requester.map(|caller| caller.called.clone()).unwrap_or_default();
    match failed.failover {
        FailoverMode::Deferred => core.put_off(attempt),
        FailoverMode::Redirected(code) if core.has_attempt_left(env) => {
            core.close_attempt(env, attempt, &EndCause::new(code, 0, EndedBy::Callee, "redirected"));
        }
        FailoverMode::ByCause if core.reroute(env, &dialled, attempt, failed.failure) && core.has_attempt_left(env) => {
            core.fail_attempt(env, attempt, &failed.ending);
        }
        FailoverMode::Redirected(_) | FailoverMode::ByCause | FailoverMode::Never => return false,
    }
    true
}

fn begin_member(core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Option<DialStage> {
    Some(DialStage::begin(CallAttempt { is_parallel: true, ..core.begin_attempt(env)? }, core, env))
}

/// Runs `step` with a member's `own` route, if there is one, in place of the call's.
fn on_route<T>(
    core: &mut CommonState,
    own: &mut Option<Box<RouteProgress>>,
    step: impl FnOnce(&mut CommonState) -> T,
) -> T {
    if own.is_none() {
        return step(core);
    }
    std::mem::swap(&mut core.setup.route, own);
    let result = step(core);
    std::mem::swap(&mut core.setup.route, own);
    result
}

/// How well a member's failure describes that of its whole group; lower is better.
fn rank(failure: AttemptFailure, rang: bool) -> u8 {
    match failure.missed(rang) {
        Some(MissedCallReason::NoAnswer) => 0,
        Some(MissedCallReason::Busy) => 1,
        Some(MissedCallReason::Unreachable) => 2,
        None => 3,
    }
}
