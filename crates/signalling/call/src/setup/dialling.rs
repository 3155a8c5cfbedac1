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
use crate::core::caller::PreTakeoverEarlyDialog;
use crate::core::encryption::MediaMismatch;
use crate::core::event::StateMachineEvent;
use crate::media::has_fingerprint;
use crate::record::EndedBy;
use crate::records::charging::EndCause;
use crate::records::credit_control;
use crate::setup::fork::AnsweredAttempt;
use crate::setup::outgoing_invite::{CANCEL_REASON_COMPLETED_ELSEWHERE, OutgoingInvite};
use crate::setup::{early_media, lookups};
use primitives::clock::Instant;
use routing::{Attempt, AttemptTarget, MissedCallReason};
use sip::sdp::{SdpError, SessionDescription};
use sip::{q850, status};
use smallvec::SmallVec;
use stage::{AttemptProgress, DialStage, FailoverMode};
use std::collections::VecDeque;
use trunk::AttemptFailure;

/// How the attempt to one member of a group has failed.
#[derive(Clone, Copy, Debug)]
struct MemberFailure {
    failure: AttemptFailure,
    has_rung: bool,
}

/// The destinations that are being called. Never empty until a method returns a final [`DialProgress`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Dialler {
    destinations: SmallVec<[DialledDestination; 1]>,
    /// All attempts of the ring-all group that is being called, with which a node that takes over begins again.
    pub(crate) group: Vec<Attempt>,
    /// The most telling failure of its members so far.
    failure: Option<MemberFailure>,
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
    pub(crate) fn begin_next_attempt(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<Self> {
        let mut dialling = Self { group: core.setup.route.as_mut()?.take_ring_all_group(), ..Self::default() };
        if dialling.group.is_empty() {
            let stage = DialStage::begin_attempt(core.begin_attempt(context)?, core, context);
            dialling.destinations.push(DialledDestination { route: None, stage });
        }
        for member in dialling.group.chunk_by(|one, next| one.member == next.member) {
            let mut route = Some(Box::new(core.setup.route.as_ref()?.for_group_member(member)));
            if let Some(stage) = with_route(core, &mut route, |core| begin_member(core, context)) {
                dialling.destinations.push(DialledDestination { route, stage });
            }
        }
        (!dialling.destinations.is_empty()).then_some(dialling)
    }

    /// Resumes the attempt that was in progress on the call's previous node. Any channel that it held there is already
    /// acquired here. Hops that used that node's connections, and a SIP user's contacts, must be looked up again.
    /// Credit is reserved per node, so an attempt that needs any passes the gate again.
    pub(crate) fn resume_attempt(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        mut attempt: CallAttempt,
    ) -> (Self, DialProgress) {
        attempt.flags = core.attempt_flags(context, &attempt.plan);
        let is_acquired =
            matches!(core.resources.egress_target_of_attempt(attempt.number), Some(AttemptTarget::Trunk(_)))
                && credit_control::initial_reservations(
                    core,
                    context,
                    attempt.forwarding_or_transferring_caller(),
                    &attempt.plan,
                )
                .is_empty()
                && lookups::next_request_for_attempt(
                    core,
                    context,
                    attempt.forwarding_or_transferring_caller(),
                    &attempt.plan,
                )
                .is_none();
        let turn = if is_acquired && !attempt.hops.is_empty() && attempt.hops.iter().all(|hop| hop.flow.is_none()) {
            stage::prepare_offer(core, context, Box::new(attempt))
        } else {
            // The channel is released after the new request, so that no other call takes it in between.
            let mut release = VecDeque::new();
            core.resources.release_egress_channel(&mut release, attempt.number);
            attempt.flags.is_resumed = !release.is_empty();
            let stage = DialStage::begin_attempt(attempt, core, context);
            core.effects.extend(release);
            AttemptProgress::Pending(stage)
        };
        let mut dialling = Self::default();
        let progress = dialling.apply_attempt_progress(core, context, (0, None), turn);
        (dialling, progress)
    }

    /// The current attempt of each destination.
    pub(crate) fn current_attempts(&self) -> impl Iterator<Item = &CallAttempt> {
        self.destinations.iter().map(|destination| destination.stage.attempt())
    }

    /// The previous node's early dialogs whose callees are being asked whether they have answered.
    pub(crate) fn dialogs_being_adopted(&self) -> impl Iterator<Item = &PreTakeoverEarlyDialog> {
        let adoptions = self.destinations.iter().filter_map(|destination| {
            if let DialStage::Adopting(adoption) = &destination.stage { Some(adoption) } else { None }
        });
        adoptions.flat_map(|adoption| adoption.undecided_dialogs())
    }

    /// The outstanding INVITE, unless a ring-all group is being called.
    pub(crate) fn outgoing_invite(&self) -> Option<&OutgoingInvite> {
        let [DialledDestination { stage: DialStage::Trying(outgoing), route: None, .. }] = &*self.destinations else {
            return None;
        };
        Some(outgoing)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.destinations.iter().map(|destination| destination.stage.poll_timeout()).min()
    }

    /// Whether an event is the result of one of the destinations' requests.
    pub(crate) fn awaits_event(&self, event: &StateMachineEvent) -> bool {
        self.destinations.iter().any(|destination| destination.stage.awaits_event(event))
    }

    /// Handles a timer, or an event for which [`Self::awaits_event`] is true.
    pub(crate) fn on_event(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> DialProgress {
        if let StateMachineEvent::Anchored(Some(ports)) = &event {
            match &mut core.change.transfer {
                Some(transfer) if transfer.ports.is_none() && *ports == core.media.ports => {}
                Some(transfer) => transfer.ports = Some(ports.clone()),
                None => core.media.set_relay_ports(ports.clone()),
            }
        }
        // Counted from the end, which stays valid when a member drops out.
        for left in (1..=self.destinations.len()).rev() {
            let at = self.destinations.len() - left;
            let stage = &self.destinations[at].stage;
            let is_due = matches!(event, StateMachineEvent::Timer) && stage.poll_timeout() <= context.now.mono;
            if !is_due && !stage.awaits_event(&event) {
                continue;
            }
            if !matches!(event, StateMachineEvent::Timer | StateMachineEvent::Anchored(_)) {
                return self.pass_event_to_destination(core, context, at, event);
            }
            if let last @ (DialProgress::Failed(_) | DialProgress::Answered(_)) =
                self.pass_event_to_destination(core, context, at, event.clone())
            {
                return last;
            }
        }
        DialProgress::Pending
    }

    fn pass_event_to_destination(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        at: usize,
        event: StateMachineEvent,
    ) -> DialProgress {
        let DialledDestination { mut route, stage } = self.destinations.remove(at);
        let turn = with_route(core, &mut route, |core| stage.on_event(core, context, event));
        self.apply_attempt_progress(core, context, (at, route), turn)
    }

    /// Continues with the destination that was taken from index `at`.
    fn apply_attempt_progress(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        (at, mut route): (usize, Option<Box<RouteProgress>>),
        turn: AttemptProgress,
    ) -> DialProgress {
        let (stage, progress) = match turn {
            AttemptProgress::Rings(stage, code) => {
                let is_group_ringing =
                    core.setup.invite.is_some() && route.is_some() && stage.attempt().ringing.is_some();
                if is_group_ringing && !std::mem::replace(&mut self.is_announced, true) {
                    early_media::send_own_180(core, context);
                    early_media::start_ringback(core, context);
                }
                (stage, DialProgress::Rings(code))
            }
            AttemptProgress::Pending(stage) => (stage, DialProgress::Pending),
            AttemptProgress::Answered(answer) => return self.on_destination_answered(core, context, route, answer),
            AttemptProgress::Failed(failed) if route.is_none() => {
                return self.continue_after_failure(core, context, failed);
            }
            AttemptProgress::Failed(failed) => {
                // The group's fallback may need the channel before a cancelled INVITE has ended.
                core.resources.release_egress_channel(&mut core.effects, failed.attempt.number);
                let next = with_route(core, &mut route, |core| {
                    if fail_over(core, context, &failed) { begin_member(core, context) } else { None }
                });
                let Some(stage) = next else { return self.on_ring_group_member_failed(core, context, failed) };
                (stage, DialProgress::Pending)
            }
        };
        self.destinations.insert(at, DialledDestination { route, stage });
        progress
    }

    /// Cancels the other destinations.
    fn on_destination_answered(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        route: Option<Box<RouteProgress>>,
        answer: AnsweredAttempt,
    ) -> DialProgress {
        if let Some(own) = route {
            self.abandon_attempts(core, context, Some(CANCEL_REASON_COMPLETED_ELSEWHERE));
            self.close_attempt_rows(
                core,
                context,
                &EndCause::new(
                    status::REQUEST_TERMINATED,
                    q850::NON_SELECTED_USER_CLEARING,
                    EndedBy::Switch,
                    "answered elsewhere",
                ),
            );
            // They are needed if the answer turns out to be unusable.
            if let Some(rest) = &mut core.setup.route {
                own.attempts.into_iter().rev().for_each(|attempt| rest.attempts.push_front(attempt));
            }
        }
        *self = Self::default();
        DialProgress::Answered(answer)
    }

    /// Goes on dialling after an answer whose SDP has this `error`. Its dialog has been ended.
    pub(crate) fn continue_after_unusable_answer(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        answer: AnsweredAttempt,
        error: SdpError,
    ) -> DialProgress {
        let AnsweredAttempt { mut attempt, sdp, message, .. } = answer;
        let sdp = sdp.and_then(|received| SessionDescription::from_bytes(received).ok());
        let wants_dtls = context.settings.fingerprint.is_some()
            && !attempt.offers_dtls_srtp()
            && sdp.as_ref().is_some_and(has_fingerprint);
        message.iter().for_each(|_| core.write_cdr_for_unusable_2xx(context, &attempt, !wants_dtls));
        let turn = if error != SdpError::NoKeys {
            let failure = AttemptFailure::with_cause(error.status().max(488), q850::INCOMPATIBLE_DESTINATION);
            stage::abort_attempt(core, *attempt, failure, "answer cannot be used", FailoverMode::ByCause)
        } else if wants_dtls {
            // baresip answers SDES this way when it wants DTLS-SRTP, so call it again with that.
            attempt.offers_handshake = true;
            attempt.is_parallel = false;
            core.drop_early_dialogs(context);
            stage::prepare_offer(core, context, attempt)
        } else {
            // Another carrier may support SRTP.
            core.setup.media_mismatch = Some(MediaMismatch::Called);
            stage::abort_attempt(
                core,
                *attempt,
                AttemptFailure::Unfit,
                MediaMismatch::Called.cdr_reason(),
                FailoverMode::ByCause,
            )
        };
        self.apply_attempt_progress(core, context, (0, None), turn)
    }

    /// Handles a member that has no attempt left. With the last one, the group has failed.
    fn on_ring_group_member_failed(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        mut failed: Box<FailedAttempt>,
    ) -> DialProgress {
        let latest = MemberFailure { failure: failed.failure, has_rung: failed.attempt.has_rung };
        let outcomes = self.failure.into_iter().chain([latest]);
        self.failure = outcomes.min_by_key(|outcome| rank_member_failure(outcome.failure, outcome.has_rung));
        let group_failure = if self.destinations.is_empty() { self.failure } else { None };
        let Some(outcome) = group_failure else {
            core.close_and_count_failed_attempt(context, &failed.attempt, &failed.ending);
            return DialProgress::Pending;
        };
        failed.failure = outcome.failure;
        failed.attempt.has_rung = outcome.has_rung;
        failed.message = None;
        failed.failover = FailoverMode::ByCause;
        self.continue_after_failure(core, context, failed)
    }

    /// Calls what is left of the route, once nothing else is ringing.
    fn continue_after_failure(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        mut failed: Box<FailedAttempt>,
    ) -> DialProgress {
        if fail_over(core, context, &failed) {
            *self = Self::begin_next_attempt(core, context).expect("the route has an attempt left");
            core.drop_early_dialogs(context);
            core.store_informative_refusal(failed.failure, failed.message.as_deref());
            return DialProgress::Pending;
        }
        if failed.failover == FailoverMode::ByCause
            && let Some((failure, message)) = core.take_refusal(failed.failure)
        {
            failed.failure = failure;
            failed.message = Some(message);
        }
        DialProgress::Failed(failed)
    }

    /// Closes the CDR rows of the current attempts.
    pub(crate) fn close_attempt_rows(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        ending: &EndCause,
    ) {
        self.current_attempts().for_each(|attempt| core.close_and_count_failed_attempt(context, attempt, ending));
    }

    /// Abandons the current attempts. `reason` is the Reason header of their CANCELs.
    pub(crate) fn abandon_attempts(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        reason: Option<&str>,
    ) {
        for destination in &self.destinations {
            match &destination.stage {
                DialStage::Inquiring { .. } => {}
                DialStage::Acquiring { attempt, .. } => core.resources.cancel_egress_request(attempt.number),
                DialStage::Anchoring { attempt, .. } => {
                    core.resources.release_egress_channel(&mut core.effects, attempt.number)
                }
                DialStage::Adopting(adoption) => {
                    adoption.end_remaining_dialogs(core, context);
                    core.resources.release_egress_channel(&mut core.effects, adoption.attempt.number);
                }
                DialStage::Trying(outgoing) => outgoing.abandon_all_invites(core, context, reason),
            }
        }
    }
}

/// Advances the route past a failed attempt. If another one is left, closes the CDR row and returns `true`.
fn fail_over(core: &mut CommonState, context: &NodeContextWithTime<'_>, failed: &FailedAttempt) -> bool {
    let attempt = &failed.attempt;
    let requester = failed.attempt.forwarding_or_transferring_caller().or(core.caller.as_deref());
    let dialled = requester.map(|caller| caller.called.clone()).unwrap_or_default();
    match failed.failover {
        FailoverMode::Deferred => core.defer_attempt(attempt),
        FailoverMode::Redirected(code) if core.has_attempt_left(context) => {
            core.close_attempt_cdr_row(context, attempt, &EndCause::new(code, 0, EndedBy::Callee, "redirected"));
        }
        FailoverMode::ByCause
            if core.decide_failover(context, &dialled, attempt, failed.failure) && core.has_attempt_left(context) =>
        {
            core.close_and_count_failed_attempt(context, attempt, &failed.ending);
        }
        FailoverMode::Redirected(_) | FailoverMode::ByCause | FailoverMode::Never => return false,
    }
    true
}

fn begin_member(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<DialStage> {
    Some(DialStage::begin_attempt(CallAttempt { is_parallel: true, ..core.begin_attempt(context)? }, core, context))
}

/// Runs `step` with a member's `own` route, if there is one, in place of the call's.
fn with_route<T>(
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
fn rank_member_failure(failure: AttemptFailure, rang: bool) -> u8 {
    match failure.missed(rang) {
        Some(MissedCallReason::NoAnswer) => 0,
        Some(MissedCallReason::Busy) => 1,
        Some(MissedCallReason::Unreachable) => 2,
        None => 3,
    }
}
