//! The stages of one attempt: its lookups, its egress channel, its relay ports and its INVITE.

use crate::context::NodeContextWithTime;
use crate::core::attempt::{CDR_REASON_NO_MEDIA_PORT, CallAttempt, failure_of};
use crate::core::encryption::MediaMismatch;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, trunk_rules};
use crate::dialog::offers;
use crate::effect::{CheckpointKind, Effect, MetricEvent as Count, RelayPortRequests};
use crate::input::ChannelRefusal;
use crate::inquiry::{ExternalQuery, ExternalQueryReply};
use crate::note::TraceNote;
use crate::record::EndedBy;
use crate::records::charging::EndCause;
use crate::setup::adoption::{CalleeAdoptionResult, TakeoverCalleeAdoption};
use crate::setup::fork::{self, AnsweredAttempt};
use crate::setup::outgoing_invite::{AttemptAction, OutgoingInvite};
use crate::setup::{blocking, lookups, offer, pickup, provisional, write_invite};
use lookup::Request;
use primitives::clock::Instant;
use sip::header::Replaces;
use sip::{Message, Method, Name, q850, status};
use trunk::AttemptFailure;

/// Resource unavailable.
const NO_RELAY_PORTS_FAILURE: AttemptFailure =
    AttemptFailure::with_cause(status::SERVICE_UNAVAILABLE, q850::RESOURCE_UNAVAILABLE);
/// The share of the media engine's budget above which echo tests are rejected, which leaves the rest to paid calls.
const ECHO_TEST_MAX_ENGINE_LOAD: f64 = 0.5;

#[derive(Clone, Debug)]
pub(super) enum DialStage {
    /// Waiting for a lookup of a forwarded or transferred number.
    Inquiring { attempt: Box<CallAttempt>, until: Instant, id: u32, request: Box<Request> },
    /// Waiting for an egress channel.
    Acquiring { attempt: Box<CallAttempt>, until: Instant },
    /// Waiting for these relay ports.
    Anchoring { attempt: Box<CallAttempt>, until: Instant, ports: RelayPortRequests },
    /// Finding out whether the callee has answered the call's previous node.
    Adopting(Box<TakeoverCalleeAdoption>),
    /// The INVITE is outstanding.
    Trying(Box<OutgoingInvite>),
}

/// The result of an event for one attempt.
pub(super) enum AttemptProgress {
    Pending(DialStage),
    /// A provisional response with this status has arrived.
    Rings(DialStage, u16),
    Answered(AnsweredAttempt),
    Failed(Box<FailedAttempt>),
}

/// How the route continues after a failed attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FailoverMode {
    /// As the failure and the DID's fallbacks determine.
    ByCause,
    /// The carrier is known to be down, so the attempt is repeated after the others.
    Deferred,
    /// With the targets of a 3xx that has this status.
    Redirected(u16),
    /// Every other attempt would fail in the same way.
    Never,
}

/// An attempt that has failed. Its CDR row is still to be closed.
#[derive(Clone, Debug)]
pub(crate) struct FailedAttempt {
    pub(crate) attempt: CallAttempt,
    pub(crate) ending: EndCause,
    /// The failure to report, which may be an earlier attempt's.
    pub(crate) failure: AttemptFailure,
    /// The callee's response with that failure.
    pub(crate) message: Option<Box<Message>>,
    pub(super) failover: FailoverMode,
}

impl FailedAttempt {
    /// An attempt that the switch has ended for `reason`.
    pub(super) fn new(
        attempt: CallAttempt,
        failure: AttemptFailure,
        reason: &str,
        failover: FailoverMode,
    ) -> Box<Self> {
        let ending = EndCause::new(failure.code(), u16::from(failure.q850()), EndedBy::Switch, reason);
        Box::new(Self { attempt, ending, failure, message: None, failover })
    }

    /// An attempt that the callee has rejected.
    fn from_rejection(core: &CommonState, mut outgoing: OutgoingInvite, failure: AttemptFailure) -> Box<Self> {
        let message = outgoing.take_refusal();
        let attempt = outgoing.into_attempt();
        let has_credentials = attempt.egress_settings().is_some_and(|egress| egress.credentials().is_some());
        let reason = match (failure, core.setup.media_mismatch) {
            (AttemptFailure::Unfit, Some(unfit)) => unfit.cdr_reason(),
            (
                AttemptFailure::Response { code: status::UNAUTHORIZED | status::PROXY_AUTHENTICATION_REQUIRED, .. },
                _,
            ) if !has_credentials => "challenged but no credentials are configured",
            (AttemptFailure::Response { .. }, _) if attempt.plan.target.trunk().is_none() => {
                "the phone refused the call"
            }
            _ => failure.reject().reason,
        };
        let is_blocked = message.as_deref().is_some_and(blocking::is_blocked);
        let is_final = is_blocked && !attempt.flags.is_emergency && attempt.plan.member.is_none();
        let mut failed =
            Self::new(attempt, failure, reason, if is_final { FailoverMode::Never } else { FailoverMode::ByCause });
        failed.message = message;
        failed.ending.by = EndedBy::Callee;
        failed
    }
}

/// Fails an attempt that has no INVITE outstanding, and releases its channel.
pub(super) fn abort_attempt(
    core: &mut CommonState,
    attempt: CallAttempt,
    failure: AttemptFailure,
    reason: &str,
    failover: FailoverMode,
) -> AttemptProgress {
    core.resources.cancel_egress_request(attempt.number);
    core.resources.release_egress_channel(&mut core.effects, attempt.number);
    AttemptProgress::Failed(FailedAttempt::new(attempt, failure, reason, failover))
}

impl DialStage {
    /// Makes the attempt's next lookup, or else requests its channels and credit.
    pub(super) fn begin_attempt(
        attempt: CallAttempt,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Self {
        let attempt = Box::new(attempt);
        if let Some(request) =
            lookups::next_request_for_attempt(core, context, attempt.forwarding_or_transferring_caller(), &attempt.plan)
        {
            let id = core.allocate_transaction_number();
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
            core.effects.push_back(Effect::Inquire { id, inquiry: Box::new(ExternalQuery::Lookup(request.clone())) });
            return Self::Inquiring {
                attempt,
                until: context.now.mono + request.timeout(),
                id,
                request: Box::new(request),
            };
        }
        core.add_trace_note(TraceNote::for_attempt(attempt.number, &attempt.plan));
        core.reserve_for_attempt(context, &attempt);
        Self::Acquiring { attempt, until: context.now.mono + context.settings.max_admission_wait }
    }

    pub(super) fn attempt(&self) -> &CallAttempt {
        match self {
            Self::Inquiring { attempt, .. } | Self::Acquiring { attempt, .. } | Self::Anchoring { attempt, .. } => {
                attempt
            }
            Self::Adopting(adoption) => &adoption.attempt,
            Self::Trying(outgoing) => outgoing.attempt(),
        }
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        match self {
            Self::Inquiring { until, .. } | Self::Acquiring { until, .. } | Self::Anchoring { until, .. } => *until,
            Self::Adopting(adoption) => adoption.until,
            Self::Trying(outgoing) => outgoing.poll_timeout(),
        }
    }

    /// Whether an event is the result of this attempt's request.
    pub(super) fn awaits_event(&self, event: &StateMachineEvent) -> bool {
        match (event, self) {
            (StateMachineEvent::EgressAcquired { attempt: number, .. }, Self::Acquiring { attempt, .. }) => {
                *number == attempt.number
            }
            (StateMachineEvent::Replied(replied, _), Self::Inquiring { id, .. }) => replied == id,
            (StateMachineEvent::Replied(id, _), Self::Trying(outgoing)) => outgoing.has_transaction(*id),
            (StateMachineEvent::Anchored(_), Self::Anchoring { .. }) => true,
            (_, Self::Adopting(adoption)) => adoption.awaits_event(event),
            (
                StateMachineEvent::Response { about, .. } | StateMachineEvent::Lost { about, .. },
                Self::Trying(outgoing),
            ) => outgoing.has_transaction(about.client),
            (StateMachineEvent::Request(IncomingRequest { message, .. }), Self::Trying(outgoing))
                if message.to_tag().is_none() =>
            {
                message
                    .get(Name::Replaces)
                    .and_then(Replaces::parse)
                    .is_some_and(|it| *it.to_tag == *outgoing.attempt().tag)
            }
            (StateMachineEvent::Request(IncomingRequest { message, .. }), Self::Trying(outgoing))
                if outgoing.attempt().media.is_some() =>
            {
                message.method() == Method::Update
                    && message.has_sdp()
                    && message.to_tag() == Some(&outgoing.attempt().tag)
            }
            _ => false,
        }
    }

    /// Handles the refusal of the attempt's channel or credit.
    fn on_egress_refused(
        attempt: CallAttempt,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        refused: ChannelRefusal,
    ) -> AttemptProgress {
        // The credit may be held for a cancelled leg's late answer, which matters less than this attempt.
        if matches!(refused, ChannelRefusal::Credit) && core.release_credit_for_late_answers() {
            return AttemptProgress::Pending(Self::begin_attempt(attempt, core, context));
        }
        let is_down = matches!(refused, ChannelRefusal::Down);
        let failover = if is_down { FailoverMode::Deferred } else { FailoverMode::ByCause };
        let (mut failure, reason) = failure_of(refused);
        if attempt.is_called_customer_at_channel_limit(context, refused) {
            failure = AttemptFailure::CustomerFull;
        }
        abort_attempt(core, attempt, failure, reason, failover)
    }

    /// Handles an awaited event or the timeout.
    pub(super) fn on_event(
        self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> AttemptProgress {
        match (self, event) {
            (Self::Adopting(adoption), event) => {
                follow_adoption(adoption.on_event(core, context, event), core, context)
            }
            (Self::Inquiring { mut attempt, request, .. }, event) => {
                let reply = if let StateMachineEvent::Replied(_, reply) = event { Some(*reply) } else { None };
                let Err(why) = lookups::apply_reply_for_attempt(core, context, &mut attempt, (&request, reply)) else {
                    return AttemptProgress::Pending(Self::begin_attempt(*attempt, core, context));
                };
                let failure = AttemptFailure::Response { code: why.code, q850: why.q850.try_into().ok() };
                abort_attempt(core, *attempt, failure, why.reason, FailoverMode::ByCause)
            }
            (Self::Acquiring { mut attempt, .. }, StateMachineEvent::EgressAcquired { result: Ok(hops), .. }) => {
                attempt.hops = hops;
                core.report_attempt_to_loop_detector(context, &attempt);
                crate::setup::emergency::prefer_calling_device(context, &mut attempt);
                prepare_offer(core, context, attempt)
            }
            (Self::Acquiring { attempt, .. }, StateMachineEvent::EgressAcquired { result: Err(refused), .. }) => {
                Self::on_egress_refused(*attempt, core, context, refused)
            }
            (Self::Acquiring { attempt, .. }, _) => {
                abort_attempt(core, *attempt, AttemptFailure::Transport, "trunk did not answer", FailoverMode::ByCause)
            }
            (Self::Anchoring { attempt, .. }, StateMachineEvent::Timer) => {
                abort_attempt(core, *attempt, NO_RELAY_PORTS_FAILURE, "relay did not answer", FailoverMode::Never)
            }
            // If new ports were refused, those of the previous attempt are used.
            (Self::Anchoring { attempt, .. }, _) if core.resources.has_relay_ports() => {
                send_invite(core, context, *attempt)
            }
            // Audio usually comes first, and a stream without ports is rejected in the SDP.
            (Self::Anchoring { attempt, mut ports, .. }, _) if attempt.flags.is_emergency && ports.len() > 1 => {
                ports.pop();
                request_ports(core, context, attempt, ports)
            }
            (Self::Anchoring { attempt, .. }, _) => {
                abort_attempt(core, *attempt, NO_RELAY_PORTS_FAILURE, CDR_REASON_NO_MEDIA_PORT, FailoverMode::Never)
            }
            (Self::Trying(outgoing), StateMachineEvent::Request(request))
                if request.message.method() == Method::Update =>
            {
                answer_update(core, context, outgoing, &request)
            }
            (Self::Trying(outgoing), StateMachineEvent::Request(request)) => pick_up(core, context, outgoing, &request),
            (Self::Trying(mut outgoing), StateMachineEvent::Response { about, message }) => {
                let message =
                    trunk_rules::received_response(core, outgoing.attempt(), &message).map_or(message, Box::new);
                let action = outgoing.on_response(core, context, about.client, &message);
                execute_invite_action(core, context, outgoing, action, Some(message))
            }
            (Self::Trying(mut outgoing), event) => {
                let action = if let StateMachineEvent::Lost { about, loss } = event {
                    outgoing.on_no_response(core, context, about.client, loss)
                } else if let StateMachineEvent::Replied(id, reply) = event
                    && let ExternalQueryReply::Woken(hop) = *reply
                {
                    outgoing.on_app_woken(id, *hop)
                } else {
                    outgoing.on_timer(core, context)
                };
                execute_invite_action(core, context, outgoing, action, None)
            }
        }
    }
}

/// Continues an attempt that has its channel and hops.
pub(super) fn prepare_offer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    mut attempt: Box<CallAttempt>,
) -> AttemptProgress {
    write_invite::prepare_attempt(core, context, &mut attempt);
    match offer::prepare_media(core, context, &mut attempt) {
        Some(ports) => request_ports(core, context, attempt, ports),
        None => send_invite(core, context, *attempt),
    }
}

fn request_ports(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    attempt: Box<CallAttempt>,
    ports: RelayPortRequests,
) -> AttemptProgress {
    // The members of a group share their ports.
    if !(attempt.is_parallel && core.resources.awaits_relay_ports()) {
        core.resources.request_relay_ports(&mut core.effects, ports.clone());
    }
    AttemptProgress::Pending(DialStage::Anchoring {
        attempt,
        until: context.now.mono + context.settings.max_wait,
        ports,
    })
}

fn answer_update(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    mut outgoing: Box<OutgoingInvite>,
    request: &IncomingRequest,
) -> AttemptProgress {
    let invite = core.leg_pairs[request.path].invite;
    let is_ringing = core
        .transactions
        .client_by_id(invite)
        .is_some_and(|it| it.purpose == RequestPurpose::Setup && it.awaits_final_response());
    match outgoing.select_branch(invite) {
        Some(attempt) if is_ringing => {
            if offers::begin_exchange(core, context, request) {
                match fork::answer_update(core, context, attempt, request) {
                    Ok(()) => return AttemptProgress::Rings(DialStage::Trying(outgoing), status::SESSION_PROGRESS),
                    Err(error) => core.reject_unacceptable_sdp(context, request.server, error),
                }
            }
        }
        Some(_) | None => core.respond_with_status(context, request.server, status::CALL_DOES_NOT_EXIST),
    }
    AttemptProgress::Pending(DialStage::Trying(outgoing))
}

fn pick_up(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    outgoing: Box<OutgoingInvite>,
    request: &IncomingRequest,
) -> AttemptProgress {
    let Some(answer) = pickup::answer_attempt(core, context, outgoing.attempt(), request) else {
        core.respond_with_status(context, request.server, status::NOT_ACCEPTABLE_HERE);
        return AttemptProgress::Pending(DialStage::Trying(outgoing));
    };
    outgoing.on_picked_up(core, context);
    AttemptProgress::Answered(answer)
}

fn follow_adoption(
    adopted: CalleeAdoptionResult,
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
) -> AttemptProgress {
    match adopted {
        CalleeAdoptionResult::Pending(adoption) => AttemptProgress::Pending(DialStage::Adopting(adoption)),
        CalleeAdoptionResult::Yes(answer) => AttemptProgress::Answered(answer),
        CalleeAdoptionResult::No(attempt) => send_invite(core, context, *attempt),
    }
}

/// Sends the attempt's INVITE to its first hop. A local party answers at once instead.
fn send_invite(core: &mut CommonState, context: &NodeContextWithTime<'_>, mut attempt: CallAttempt) -> AttemptProgress {
    if TakeoverCalleeAdoption::has_untried_former_callee(core, &attempt) {
        return follow_adoption(TakeoverCalleeAdoption::begin_adoption(core, context, attempt), core, context);
    }
    core.effects.push_back(Effect::Checkpoint(CheckpointKind::Inviting));
    let is_local = attempt.plan.target.is_local_party();
    if is_local && attempt.plan.target.trunk().is_some_and(|trunk| trunk.is_echo()) {
        // The report would show the network and the number of a party that is not the account's.
        if attempt.requester.is_some() {
            let failure = AttemptFailure::with_cause(status::FORBIDDEN, q850::CALL_REJECTED);
            return abort_attempt(core, attempt, failure, "no transfer to the echo test", FailoverMode::Never);
        }
        if context.settings.engine_budget.is_spent()
            || context.settings.engine_budget.utilisation() >= ECHO_TEST_MAX_ENGINE_LOAD
        {
            return abort_attempt(
                core,
                attempt,
                NO_RELAY_PORTS_FAILURE,
                "no capacity for an echo test",
                FailoverMode::Never,
            );
        }
    }
    let is_room =
        is_local && attempt.plan.target.trunk().is_some_and(|it| it.name.starts_with(schema::Trunk::ROOM_PREFIX));
    if is_room && context.settings.engine_budget.is_spent() {
        return abort_attempt(
            core,
            attempt,
            NO_RELAY_PORTS_FAILURE,
            "no capacity for a conference",
            FailoverMode::ByCause,
        );
    }
    let sent = if is_local {
        offer::write_offer(core, context, &mut attempt)
    } else {
        write_invite::send_or_wake(core, context, &mut attempt).map(|()| None)
    };
    match sent {
        Ok(offer) if is_local => {
            core.count_attempt(&mut attempt);
            let failure = AttemptFailure::Response { code: status::NOT_ACCEPTABLE_HERE, q850: None };
            let answer = AnsweredAttempt::of_local_party(core, context, &attempt, offer);
            answer.map_or_else(
                || abort_attempt(core, attempt, failure, failure.reject().reason, FailoverMode::ByCause),
                AttemptProgress::Answered,
            )
        }
        Ok(_) => AttemptProgress::Pending(DialStage::Trying(Box::new(OutgoingInvite::new(core, context, attempt)))),
        Err(AttemptFailure::Response { code, .. }) => {
            let reason = core.setup.media_mismatch.map_or("offer cannot be passed on", MediaMismatch::cdr_reason);
            abort_attempt(core, attempt, AttemptFailure::Response { code, q850: Some(0) }, reason, FailoverMode::Never)
        }
        Err(failure) => {
            let unfit = core.setup.media_mismatch.filter(|unfit| *unfit == MediaMismatch::NoBudget);
            abort_attempt(
                core,
                attempt,
                failure,
                unfit.map_or(failure.reject().reason, MediaMismatch::cdr_reason),
                FailoverMode::ByCause,
            )
        }
    }
}

/// Executes the action that follows from a timeout, or from the response `message`.
fn execute_invite_action(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    mut outgoing: Box<OutgoingInvite>,
    action: AttemptAction,
    message: Option<Box<Message>>,
) -> AttemptProgress {
    let code = message.as_ref().and_then(|message| message.code()).unwrap_or(0);
    match action {
        AttemptAction::Wait => AttemptProgress::Pending(DialStage::Trying(outgoing)),
        AttemptAction::Rings => {
            let attempt = outgoing.attempt();
            if matches!(code, status::RINGING | status::SESSION_PROGRESS) && attempt.ringing.is_none() {
                let delay = context.now.mono.since(attempt.since);
                core.report_stage_to_loop_detector(context, attempt.number, proto::AttemptStage::Ringing);
                core.effects.push_back(Effect::Event(Count::Rang { trunk: attempt.trunk_metric_label(), delay }));
                outgoing.note_ringing(context.now);
            }
            message
                .iter()
                .for_each(|message| provisional::forward_to_caller(core, context, outgoing.attempt(), message));
            AttemptProgress::Rings(DialStage::Trying(outgoing), code)
        }
        AttemptAction::Answered => {
            let attempt = Box::new(outgoing.into_attempt());
            let Some(path) =
                message.as_ref().and_then(|message| fork::confirm_dialog(core, context, &attempt, message))
            else {
                core.write_cdr_for_unusable_2xx(context, &attempt, true);
                let failure = AttemptFailure::with_cause(status::BAD_GATEWAY, q850::PROTOCOL_ERROR);
                return abort_attempt(core, *attempt, failure, "answer forms no dialog", FailoverMode::ByCause);
            };
            let sdp = message.as_ref().and_then(|message| core.leg_pairs[path].callee_sdp_after_response(message));
            AttemptProgress::Answered(AnsweredAttempt { attempt, path, sdp, message })
        }
        AttemptAction::Again => {
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::Inviting));
            let Err(failure) = outgoing.resend_invite(core, context) else {
                return AttemptProgress::Pending(DialStage::Trying(outgoing));
            };
            outgoing.abandon_all_invites(core, context, None);
            abort_attempt(core, outgoing.into_attempt(), failure, failure.reject().reason, FailoverMode::ByCause)
        }
        AttemptAction::Redirected => {
            // This is the result if no further attempt is allowed.
            let failure = AttemptFailure::with_cause(status::LOOP_DETECTED, q850::EXCHANGE_ROUTING_ERROR);
            abort_attempt(
                core,
                outgoing.into_attempt(),
                failure,
                "too many redirections",
                FailoverMode::Redirected(code),
            )
        }
        AttemptAction::Refused(failure) => {
            AttemptProgress::Failed(FailedAttempt::from_rejection(core, *outgoing, failure))
        }
        AttemptAction::Failed(failure, reason) => {
            AttemptProgress::Failed(FailedAttempt::new(outgoing.into_attempt(), failure, reason, FailoverMode::ByCause))
        }
    }
}
