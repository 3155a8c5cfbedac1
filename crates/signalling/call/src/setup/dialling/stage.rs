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
use sip::{Message, Method, Name};
use trunk::AttemptFailure;

/// Resource unavailable.
const NO_RELAY_PORTS_FAILURE: AttemptFailure = AttemptFailure::Response { code: 503, q850: Some(47) };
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
    fn refused(core: &CommonState, mut outgoing: OutgoingInvite, failure: AttemptFailure) -> Box<Self> {
        let (message, attempt) = (outgoing.take_refusal(), outgoing.into_attempt());
        let has_credentials = attempt.egress().is_some_and(|egress| egress.credentials().is_some());
        let reason = match (failure, core.setup.unfit) {
            (AttemptFailure::Unfit, Some(unfit)) => unfit.reason(),
            (AttemptFailure::Response { code: 401 | 407, .. }, _) if !has_credentials => {
                "challenged but no credentials are configured"
            }
            (AttemptFailure::Response { .. }, _) if attempt.plan.target.trunk().is_none() => {
                "the phone refused the call"
            }
            _ => failure.reject().reason,
        };
        let is_blocked = message.as_deref().is_some_and(blocking::is_blocked);
        let is_final = is_blocked && !attempt.flags.is_emergency && attempt.plan.member.is_none();
        let mut failed =
            Self::new(attempt, failure, reason, if is_final { FailoverMode::Never } else { FailoverMode::ByCause });
        (failed.message, failed.ending.by) = (message, EndedBy::Callee);
        failed
    }
}

/// Fails an attempt that has no INVITE outstanding, and releases its channel.
pub(super) fn abort(
    core: &mut CommonState,
    attempt: CallAttempt,
    failure: AttemptFailure,
    reason: &str,
    failover: FailoverMode,
) -> AttemptProgress {
    core.resources.forget_acquiring(attempt.number);
    core.resources.release_egress(&mut core.out, attempt.number);
    AttemptProgress::Failed(FailedAttempt::new(attempt, failure, reason, failover))
}

impl DialStage {
    /// Makes the attempt's next lookup, or else requests its channels and credit.
    pub(super) fn begin(attempt: CallAttempt, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Self {
        let attempt = Box::new(attempt);
        if let Some(request) = lookups::next_for(core, env, attempt.payer(), &attempt.plan) {
            let id = core.number();
            core.out.push_back(Effect::Checkpoint(CheckpointKind::Provisional));
            core.out.push_back(Effect::Inquire { id, inquiry: Box::new(ExternalQuery::Lookup(request.clone())) });
            return Self::Inquiring {
                attempt,
                until: env.now.mono + request.timeout(),
                id,
                request: Box::new(request),
            };
        }
        core.note(TraceNote::attempt(attempt.number, &attempt.plan));
        core.reserve(env, &attempt);
        Self::Acquiring { attempt, until: env.now.mono + env.settings.max_admission_wait }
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
    pub(super) fn awaits(&self, event: &StateMachineEvent) -> bool {
        match (event, self) {
            (StateMachineEvent::EgressAcquired { attempt: number, .. }, Self::Acquiring { attempt, .. }) => {
                *number == attempt.number
            }
            (StateMachineEvent::Replied(replied, _), Self::Inquiring { id, .. }) => replied == id,
            (StateMachineEvent::Replied(id, _), Self::Trying(outgoing)) => outgoing.awaits(*id),
            (StateMachineEvent::Anchored(_), Self::Anchoring { .. }) => true,
            (_, Self::Adopting(adoption)) => adoption.awaits(event),
            (
                StateMachineEvent::Response { about, .. } | StateMachineEvent::Lost { about, .. },
                Self::Trying(outgoing),
            ) => outgoing.awaits(about.client),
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

    /// Handles an awaited event or the timeout.
    pub(super) fn on_event(
        self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> AttemptProgress {
        match (self, event) {
            (Self::Adopting(adoption), event) => follow_adoption(adoption.on_event(core, env, event), core, env),
            (Self::Inquiring { mut attempt, request, .. }, event) => {
                let reply = if let StateMachineEvent::Replied(_, reply) = event { Some(*reply) } else { None };
                let Err(why) = lookups::conclude_for(core, env, &mut attempt, (&request, reply)) else {
                    return AttemptProgress::Pending(Self::begin(*attempt, core, env));
                };
                let failure = AttemptFailure::Response { code: why.code, q850: why.q850.try_into().ok() };
                abort(core, *attempt, failure, why.reason, FailoverMode::ByCause)
            }
            (Self::Acquiring { mut attempt, .. }, StateMachineEvent::EgressAcquired { result: Ok(hops), .. }) => {
                attempt.hops = hops;
                core.track_attempt(env, &attempt);
                crate::setup::emergency::prefer_calling_device(env, &mut attempt);
                prepare(core, env, attempt)
            }
            (Self::Acquiring { attempt, .. }, StateMachineEvent::EgressAcquired { result: Err(refused), .. }) => {
                // The credit may be held for a cancelled leg's late answer, which matters less than this attempt.
                if matches!(refused, ChannelRefusal::Credit) && core.waive_late_answers() {
                    return AttemptProgress::Pending(Self::begin(*attempt, core, env));
                }
                let is_down = matches!(refused, ChannelRefusal::Down);
                let failover = if is_down { FailoverMode::Deferred } else { FailoverMode::ByCause };
                let (mut failure, reason) = failure_of(refused);
                if attempt.is_customer_full(env, refused) {
                    failure = AttemptFailure::CustomerFull;
                }
                abort(core, *attempt, failure, reason, failover)
            }
            (Self::Acquiring { attempt, .. }, _) => {
                abort(core, *attempt, AttemptFailure::Transport, "trunk did not answer", FailoverMode::ByCause)
            }
            (Self::Anchoring { attempt, .. }, StateMachineEvent::Timer) => {
                abort(core, *attempt, NO_RELAY_PORTS_FAILURE, "relay did not answer", FailoverMode::Never)
            }
            // If new ports were refused, those of the previous attempt are used.
            (Self::Anchoring { attempt, .. }, _) if core.resources.is_anchored() => send(core, env, *attempt),
            // Audio usually comes first, and a stream without ports is rejected in the SDP.
            (Self::Anchoring { attempt, mut ports, .. }, _) if attempt.flags.is_emergency && ports.len() > 1 => {
                ports.pop();
                request_ports(core, env, attempt, ports)
            }
            (Self::Anchoring { attempt, .. }, _) => {
                abort(core, *attempt, NO_RELAY_PORTS_FAILURE, CDR_REASON_NO_MEDIA_PORT, FailoverMode::Never)
            }
            (Self::Trying(outgoing), StateMachineEvent::Request(request))
                if request.message.method() == Method::Update =>
            {
                answer_update(core, env, outgoing, &request)
            }
            (Self::Trying(outgoing), StateMachineEvent::Request(request)) => pick_up(core, env, outgoing, &request),
            (Self::Trying(mut outgoing), StateMachineEvent::Response { about, message }) => {
                let message =
                    trunk_rules::received_response(core, outgoing.attempt(), &message).map_or(message, Box::new);
                let action = outgoing.on_response(core, env, about.client, &message);
                follow(core, env, outgoing, action, Some(message))
            }
            (Self::Trying(mut outgoing), event) => {
                let action = if let StateMachineEvent::Lost { about, loss } = event {
                    outgoing.on_lost(core, env, about.client, loss)
                } else if let StateMachineEvent::Replied(id, reply) = event
                    && let ExternalQueryReply::Woken(hop) = *reply
                {
                    outgoing.on_woken(id, *hop)
                } else {
                    outgoing.on_timer(core, env)
                };
                follow(core, env, outgoing, action, None)
            }
        }
    }
}

/// Continues an attempt that has its channel and hops.
pub(super) fn prepare(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    mut attempt: Box<CallAttempt>,
) -> AttemptProgress {
    write_invite::prepare(core, env, &mut attempt);
    match offer::prepare(core, env, &mut attempt) {
        Some(ports) => request_ports(core, env, attempt, ports),
        None => send(core, env, *attempt),
    }
}

fn request_ports(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    attempt: Box<CallAttempt>,
    ports: RelayPortRequests,
) -> AttemptProgress {
    // The members of a group share their ports.
    if !(attempt.is_parallel && core.resources.is_anchoring()) {
        core.resources.anchor(&mut core.out, ports.clone());
    }
    AttemptProgress::Pending(DialStage::Anchoring { attempt, until: env.now.mono + env.settings.max_wait, ports })
}

fn answer_update(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    mut outgoing: Box<OutgoingInvite>,
    request: &IncomingRequest,
) -> AttemptProgress {
    let invite = core.paths[request.path].invite;
    let is_ringing = core.tx.client(invite).is_some_and(|it| it.purpose == RequestPurpose::Setup && it.is_needed());
    match outgoing.turn(invite) {
        Some(attempt) if is_ringing => {
            if offers::admit(core, env, request) {
                match fork::answer_update(core, env, attempt, request) {
                    Ok(()) => return AttemptProgress::Rings(DialStage::Trying(outgoing), 183),
                    Err(error) => core.refuse_description(env, request.server, error),
                }
            }
        }
        Some(_) | None => core.refuse(env, request.server, 481),
    }
    AttemptProgress::Pending(DialStage::Trying(outgoing))
}

fn pick_up(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    outgoing: Box<OutgoingInvite>,
    request: &IncomingRequest,
) -> AttemptProgress {
    let Some(answer) = pickup::answer(core, env, outgoing.attempt(), request) else {
        core.refuse(env, request.server, 488);
        return AttemptProgress::Pending(DialStage::Trying(outgoing));
    };
    outgoing.picked_up(core, env);
    AttemptProgress::Answered(answer)
}

fn follow_adoption(
    adopted: CalleeAdoptionResult,
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
) -> AttemptProgress {
    match adopted {
        CalleeAdoptionResult::Pending(adoption) => AttemptProgress::Pending(DialStage::Adopting(adoption)),
        CalleeAdoptionResult::Yes(answer) => AttemptProgress::Answered(answer),
        CalleeAdoptionResult::No(attempt) => send(core, env, *attempt),
    }
}

/// Sends the attempt's INVITE to its first hop. A local party answers at once instead.
fn send(core: &mut CommonState, env: &NodeContextWithTime<'_>, mut attempt: CallAttempt) -> AttemptProgress {
    if TakeoverCalleeAdoption::is_due(core, &attempt) {
        return follow_adoption(TakeoverCalleeAdoption::begin(core, env, attempt), core, env);
    }
    core.out.push_back(Effect::Checkpoint(CheckpointKind::Inviting));
    let is_local = attempt.plan.target.is_local_party();
    if is_local && attempt.plan.target.trunk().is_some_and(|trunk| trunk.is_echo()) {
        // The report would show the network and the number of a party that is not the account's.
        if attempt.requester.is_some() {
            let failure = AttemptFailure::Response { code: 403, q850: Some(21) };
            return abort(core, attempt, failure, "no transfer to the echo test", FailoverMode::Never);
        }
        if env.settings.engine_budget.is_spent()
            || env.settings.engine_budget.utilisation() >= ECHO_TEST_MAX_ENGINE_LOAD
        {
            return abort(core, attempt, NO_RELAY_PORTS_FAILURE, "no capacity for an echo test", FailoverMode::Never);
        }
    }
    let is_room =
        is_local && attempt.plan.target.trunk().is_some_and(|it| it.name.starts_with(schema::Trunk::ROOM_PREFIX));
    if is_room && env.settings.engine_budget.is_spent() {
        return abort(core, attempt, NO_RELAY_PORTS_FAILURE, "no capacity for a conference", FailoverMode::ByCause);
    }
    let sent = if is_local {
        offer::write(core, env, &mut attempt)
    } else {
        write_invite::invite(core, env, &mut attempt).map(|()| None)
    };
    match sent {
        Ok(offer) if is_local => {
            core.count_attempt(&mut attempt);
            let failure = AttemptFailure::Response { code: 488, q850: None };
            let answer = AnsweredAttempt::of_local_party(core, env, &attempt, offer);
            answer.map_or_else(
                || abort(core, attempt, failure, failure.reject().reason, FailoverMode::ByCause),
                AttemptProgress::Answered,
            )
        }
        Ok(_) => AttemptProgress::Pending(DialStage::Trying(Box::new(OutgoingInvite::new(core, env, attempt)))),
        Err(AttemptFailure::Response { code, .. }) => {
            let reason = core.setup.unfit.map_or("offer cannot be passed on", MediaMismatch::reason);
            abort(core, attempt, AttemptFailure::Response { code, q850: Some(0) }, reason, FailoverMode::Never)
        }
        Err(failure) => {
            let unfit = core.setup.unfit.filter(|unfit| *unfit == MediaMismatch::NoBudget);
            abort(
                core,
                attempt,
                failure,
                unfit.map_or(failure.reject().reason, MediaMismatch::reason),
                FailoverMode::ByCause,
            )
        }
    }
}

/// Executes the action that follows from a timeout, or from the response `message`.
fn follow(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    mut outgoing: Box<OutgoingInvite>,
    action: AttemptAction,
    message: Option<Box<Message>>,
) -> AttemptProgress {
    let code = message.as_ref().and_then(|message| message.code()).unwrap_or(0);
    match action {
        AttemptAction::Wait => AttemptProgress::Pending(DialStage::Trying(outgoing)),
        AttemptAction::Rings => {
            let attempt = outgoing.attempt();
            if matches!(code, 180 | 183) && attempt.ringing.is_none() {
                let delay = env.now.mono.since(attempt.since);
                core.track_stage(env, attempt.number, proto::AttemptStage::Ringing);
                core.out.push_back(Effect::Event(Count::Rang { trunk: attempt.metric(), delay }));
                outgoing.rings(env.now);
            }
            message.iter().for_each(|message| provisional::receive(core, env, outgoing.attempt(), message));
            AttemptProgress::Rings(DialStage::Trying(outgoing), code)
        }
        AttemptAction::Answered => {
            let attempt = Box::new(outgoing.into_attempt());
            let Some(path) = message.as_ref().and_then(|message| fork::confirm(core, env, &attempt, message)) else {
                core.record_unusable_answer(env, &attempt, true);
                let failure = AttemptFailure::Response { code: 502, q850: Some(111) };
                return abort(core, *attempt, failure, "answer forms no dialog", FailoverMode::ByCause);
            };
            let sdp = message.as_ref().and_then(|message| core.paths[path].sdp_after(message));
            AttemptProgress::Answered(AnsweredAttempt { attempt, path, sdp, message })
        }
        AttemptAction::Again => {
            core.out.push_back(Effect::Checkpoint(CheckpointKind::Inviting));
            let Err(failure) = outgoing.again(core, env) else {
                return AttemptProgress::Pending(DialStage::Trying(outgoing));
            };
            outgoing.give_up(core, env, None);
            abort(core, outgoing.into_attempt(), failure, failure.reject().reason, FailoverMode::ByCause)
        }
        AttemptAction::Redirected => {
            // This is the result if no further attempt is allowed.
            let failure = AttemptFailure::Response { code: 482, q850: Some(25) };
            abort(core, outgoing.into_attempt(), failure, "too many redirections", FailoverMode::Redirected(code))
        }
        AttemptAction::Refused(failure) => AttemptProgress::Failed(FailedAttempt::refused(core, *outgoing, failure)),
        AttemptAction::Failed(failure, reason) => {
            AttemptProgress::Failed(FailedAttempt::new(outgoing.into_attempt(), failure, reason, FailoverMode::ByCause))
        }
    }
}
