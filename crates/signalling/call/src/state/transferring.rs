//! A transfer in an answered call (RFC 3515, RFC 5589). The call continues while a new leg is set up to replace the
//! transferor, which may also be a menu or a stream. Events for the call are handled as in the connected state.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::leg::Leg;
use crate::core::pending::TransferCodecStage;
use crate::core::pending::{ReferSubscription, Transfer, TransferReinvite};
use crate::dialog::{abandoned_invite, local};
use crate::effect::CheckpointKind;
use crate::effect::{Effect, MetricEvent as Count};
use crate::media::Media;
use crate::record::EndedBy;
use crate::records::answered::ConnectedCall;
use crate::records::charging::EndCause;
use crate::setup::dialling::{DialProgress, Dialler};
use crate::setup::{adoption, fork};
use crate::state::State;
use crate::state::join::{JoiningParty, join_party};
use crate::steps::{self, IvrDialTarget, IvrStep, IvrStepOutcome, action};
use crate::transfer::attended::{self, PendingReplacesInvite};
use crate::transfer::codecs;
use crate::transfer::onward::IvrOnwardTarget;
use crate::transfer::refer;
use crate::transfer::{blind, onward, progress, refused, reinvite};
use bytes::Bytes;
use primitives::clock::Instant;
use schema::Referral;
use sip::Method;
use sip::sdp::SdpError;
use sip::{Message, q850, status};
use std::time::Duration;
use transcoder::Codec;

/// A call whose transfer is in progress.
#[derive(Clone, Debug)]
pub(crate) struct TransferringState {
    pub(crate) call: Box<ConnectedCall>,
    target: PendingTransferTarget,
    /// When a transfer by API times out.
    until: Option<Instant>,
}

#[derive(Clone, Debug)]
enum PendingTransferTarget {
    Dialled(Box<Dialler>),
    /// The party of the transferor's other call.
    Linked(PendingReplacesInvite),
}

impl PendingTransferTarget {
    /// Begins the new leg of the call's transfer.
    fn start_new_leg(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        call: &ConnectedCall,
    ) -> Result<Self, EndCause> {
        let no_target = || refused::end_cause(status::SERVER_INTERNAL_ERROR, "no route");
        let by = core.change.transfer.as_ref().ok_or_else(no_target)?.replaced_side;
        core.media
            .last_received_description(by.other())
            .ok_or_else(|| refused::end_cause(status::NOT_ACCEPTABLE_HERE, "incompatible media"))?;
        let dial = |core: &mut CommonState, number: &str, referred_by| {
            let caller = blind::transferor_as_caller(core, context, by, number)
                .ok_or_else(|| refused::end_cause(status::FORBIDDEN, "no route"))?;
            blind::plan_route(core, context, by, caller, referred_by).map_err(refused::end_cause_for_routing_refusal)
        };
        let mut route = match steps::current_step(core, context, by) {
            Some(IvrStep::Join(refer)) => {
                let asked =
                    refer::parse_refer(core, context, by, &refer).map_err(refused::end_cause_for_invalid_refer)?;
                return attended::request_party_of_linked_call(core, context, by, &asked)
                    .map(Self::Linked)
                    .map_err(not_linked);
            }
            Some(IvrStep::Dial(IvrDialTarget::Referred(refer))) => {
                let asked =
                    refer::parse_refer(core, context, by, &refer).map_err(refused::end_cause_for_invalid_refer)?;
                dial(core, &asked.number, asked.referred_by)?
            }
            Some(IvrStep::Dial(IvrDialTarget::Number(number))) => dial(core, &number, None)?,
            Some(IvrStep::Dial(IvrDialTarget::Destination(to))) => {
                onward::plan_route(core, context, call, by, IvrOnwardTarget::Destination(&to))
                    .map_err(refused::end_cause_for_routing_refusal)?
            }
            Some(IvrStep::Dial(IvrDialTarget::Agents(queue, agents))) => {
                onward::plan_route(core, context, call, by, IvrOnwardTarget::Agents(&queue, &agents))
                    .map_err(refused::end_cause_for_routing_refusal)?
            }
            _ => crate::bridge::route_to_bridge(core, context, call, by).ok_or_else(no_target)?,
        };
        adoption::begin_route_with_former_callees(core, context, &mut route);
        core.setup.route = Some(Box::new(route));
        let is_repeated =
            core.change.transfer.as_ref().is_some_and(|transfer| transfer.codecs != TransferCodecStage::Known);
        core.effects.extend((!is_repeated).then_some(Effect::Event(Count::Transferring)));
        Dialler::begin_next_attempt(core, context)
            .map(Box::new)
            .map(Self::Dialled)
            .ok_or_else(|| refused::end_cause(status::NOT_FOUND, "no route"))
    }
}

impl TransferringState {
    /// Handles a REFER that we follow ourselves: sends 202 and the first NOTIFY, or a rejection.
    pub(super) fn follow_refer(
        call: Box<ConnectedCall>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        request: &IncomingRequest,
    ) -> State {
        if local::reject_unknown_extensions(core, context, request.server, &request.message, &["norefersub"]) {
            return State::Connected(call);
        }
        // Its sender tries again, so this is not worth a CDR.
        if core.change.replacement.is_some() || core.change.transfer.is_some() {
            core.respond_with_status(context, request.server, status::REQUEST_PENDING);
            return State::Connected(call);
        }
        match accept_refer(core, context, &call, request) {
            Ok(Some(target)) => State::Transferring(Box::new(Self { call, target, until: None })),
            Ok(None) => State::Connected(call),
            Err(why) => {
                refused::reject_refer(core, context, request, &why);
                State::Connected(call)
            }
        }
    }

    /// Begins the transfer that a local party has chosen, or that a takeover has interrupted.
    pub(crate) fn begin_transfer(
        call: Box<ConnectedCall>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> State {
        match PendingTransferTarget::start_new_leg(core, context, &call) {
            Ok(target) => {
                let seconds = core.running_action().map(|(_, it)| it.ring_seconds).filter(|seconds| *seconds > 0);
                let until = seconds.map(|seconds| context.now.mono + Duration::from_secs(seconds.into()));
                State::Transferring(Box::new(Self { call, target, until }))
            }
            Err(why) => refuse_transfer(call, core, context, &why),
        }
    }

    /// The dialler of the new leg; `None` in an attended transfer.
    pub(crate) fn dialler(&self) -> Option<&Dialler> {
        if let PendingTransferTarget::Dialled(dialler) = &self.target { Some(dialler) } else { None }
    }

    /// The attempts that are being dialled.
    pub(crate) fn dialled_attempts(&self) -> impl Iterator<Item = &CallAttempt> {
        self.dialler().into_iter().flat_map(Dialler::current_attempts)
    }

    pub(super) fn poll_timeout(&self, core: &CommonState) -> Option<Instant> {
        let own = match &self.target {
            PendingTransferTarget::Dialled(dialling) => dialling.poll_timeout(),
            PendingTransferTarget::Linked(link) => Some(link.until),
        };
        self.call.poll_timeout(core).into_iter().chain(own).chain(self.until).min()
    }

    pub(super) fn on_event(
        mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let is_due = |at: Instant| matches!(event, StateMachineEvent::Timer) && at <= context.now.mono;
        if self.until.take_if(|until| is_due(*until)).is_some()
            && self.dialled_attempts().all(|it| !it.flags.is_emergency)
        {
            self.cancel_dialling(
                core,
                context,
                &EndCause::new(status::TEMPORARILY_UNAVAILABLE, q850::NO_ANSWER, EndedBy::Switch, "no answer"),
            );
            return fail_transfer(self.call, core, context, status::TEMPORARILY_UNAVAILABLE);
        }
        if matches!(event, StateMachineEvent::Timer) && action::overrides_dialling(core) {
            return State::Connected(self.suspend_dialling(core, context));
        }
        match (&mut self.target, &event) {
            (PendingTransferTarget::Dialled(dialling), _)
                if dialling.awaits_event(&event) || dialling.poll_timeout().is_some_and(is_due) =>
            {
                let progress = dialling.on_event(core, context, event);
                self.follow_dial_progress(core, context, progress)
            }
            (PendingTransferTarget::Linked(link), StateMachineEvent::Response { about, message })
                if about.client == link.client =>
            {
                self.on_linked_call_response(core, context, message)
            }
            (PendingTransferTarget::Linked(link), StateMachineEvent::Lost { about, .. })
                if about.client == link.client =>
            {
                refuse_transfer(self.call, core, context, &not_linked(status::REQUEST_TIMEOUT))
            }
            (PendingTransferTarget::Linked(link), _) if is_due(link.until) => {
                abandoned_invite::abandon_invite(core, context, link.client, None);
                refuse_transfer(self.call, core, context, &not_linked(status::REQUEST_TIMEOUT))
            }
            // The early dialog of an INVITE that has been cancelled.
            (_, StateMachineEvent::Request(request)) if request.path > 0 => {
                fork::answer_locally(core, context, request);
                State::Transferring(Box::new(self))
            }
            (_, StateMachineEvent::Request(IncomingRequest { message, side, .. }))
                if core.is_program_dialling()
                    && (message.to_tag().is_none()
                        || message.method() == Method::Refer
                            && refer::referral_policy(core, *side) != Referral::Refuse) =>
            {
                self.suspend_dialling(core, context).on_event(core, context, event)
            }
            _ => self.pass_to_connected_call(core, context, event),
        }
    }

    /// Handles the response of the call that an attended transfer joins.
    fn on_linked_call_response(
        mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        message: &Message,
    ) -> State {
        let PendingTransferTarget::Linked(link) = &mut self.target else { return State::Transferring(Box::new(self)) };
        match message.code().unwrap_or(0) {
            status::RINGING => {
                link.until = context.now.mono + context.settings.max_ring + attended::REPLACES_TIMEOUT;
                self.follow_dial_progress(core, context, DialProgress::Rings(status::RINGING))
            }
            0..200 => State::Transferring(Box::new(self)),
            200..300 => {
                let party = JoiningParty { side: link.side, invite: Some(link.client), attempt: None };
                let leg = attended::new_leg(core, context, link.client, message);
                let answer = message.sdp();
                connect_new_party(
                    core,
                    context,
                    &self.call,
                    party,
                    (leg, Some(link.media.clone()), answer),
                    Some(message),
                )
                .unwrap_or_else(|_| refuse_transfer(self.call, core, context, &not_linked(status::NOT_ACCEPTABLE_HERE)))
            }
            status::NOT_ACCEPTABLE_HERE | status::NOT_ACCEPTABLE_ANYWHERE
                if codecs::retry_with_more_codecs(core, context, Some(&link.media), None) =>
            {
                State::Connected(self.call)
            }
            code => refuse_transfer(self.call, core, context, &not_linked(code)),
        }
    }

    fn cancel_dialling(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>, ending: &EndCause) {
        if let PendingTransferTarget::Dialled(dialling) = &self.target {
            dialling.close_attempt_rows(core, context, ending);
            dialling.abandon_attempts(core, context, None);
        }
        // The next attempt may need the channel before the cancelled INVITE has ended.
        self.dialled_attempts()
            .for_each(|attempt| core.resources.release_egress_channel(&mut core.effects, attempt.number));
        core.drop_early_dialogs(context);
    }

    /// Cancels the dialling of a menu or queue, because its caller is changing. It dials again once the call is ready.
    fn suspend_dialling(self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Box<ConnectedCall> {
        self.cancel_dialling(core, context, &EndCause::cancelled());
        core.setup.route = None;
        core.change.transfer.take().into_iter().for_each(|transfer| progress::restore_relay(core, context, *transfer));
        reinvite::on_timer(core, context);
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        self.call
    }

    /// Passes an event to the established call. If that ends the call, the new leg ends too.
    fn pass_to_connected_call(
        self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let before = core.effects.len();
        let had_left = self.call.departed_party.is_some();
        let offerer = if let StateMachineEvent::Request(request) = &event {
            Some((request.side, core.media.codec_of(request.side)))
        } else {
            None
        };
        let stays = core.change.transfer.as_ref().map(|transfer| transfer.replaced_side.other()).unwrap_or_default();
        let former_sdp = core.media.legs[stays.index()].remote.clone();
        let state = self.call.on_event(core, context, event);
        if let State::Connected(call) = state {
            let state = Box::new(Self { call, target: self.target, until: self.until });
            // The ringing party may not have been offered the caller's new codec.
            if let Some((side, codec)) = offerer
                && core.is_program_dialling()
                && core.media.codec_of(side) != codec
                && state
                    .dialled_attempts()
                    .flat_map(|attempt| &attempt.media)
                    .any(|media| !media.last_sent_sdp_has_codec(side.other(), core.media.codec_of(side)))
            {
                return State::Connected(state.suspend_dialling(core, context));
            }
            if let Some((side, _)) = state.call.departed_party
                && !had_left
            {
                // The keys of the new party's early media come with its SDP.
                if state
                    .dialled_attempts()
                    .flat_map(|attempt| &attempt.media)
                    .any(|media| !media.offers_plain_rtp(side))
                {
                    core.media.block_early_media();
                }
                progress::play_to_remaining_party(core, context, state.dialled_attempts().next());
            }
            // An exchange configures the relay from the SDP of the party that is being replaced.
            if core.media.legs[stays.index()].remote != former_sdp
                && core.change.transfer.as_mut().and_then(|transfer| transfer.early_sdp.take()).is_some()
            {
                progress::play_to_remaining_party(core, context, state.dialled_attempts().next());
            }
            return State::Transferring(state);
        }
        core.leg_pairs.truncate(1);
        match &self.target {
            PendingTransferTarget::Dialled(dialling) => {
                // Write the new leg's CDR row before the final one, without reordering the SIP messages.
                let end = core.effects.split_off(before);
                dialling.close_attempt_rows(core, context, &EndCause::cancelled());
                core.effects.extend(end);
                dialling.abandon_attempts(core, context, None);
            }
            PendingTransferTarget::Linked(link) => abandoned_invite::abandon_invite(core, context, link.client, None),
        }
        state
    }

    fn follow_dial_progress(
        mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        progress: DialProgress,
    ) -> State {
        match (progress, &mut self.target) {
            (DialProgress::Rings(code), _) => {
                progress::report_status(core, context, code);
                progress::play_to_remaining_party(core, context, self.dialled_attempts().next());
            }
            (DialProgress::Answered(mut answer), PendingTransferTarget::Dialled(dialling)) => {
                let path = core.leg_pairs.swap_remove(answer.path);
                let side = answer.attempt.new_leg_side();
                let new =
                    (Some(path.leg(side).clone()), answer.attempt.media.take(), answer.sdp.clone().or(path.early_sdp));
                let party = JoiningParty { side, invite: Some(answer.attempt.client), attempt: Some(&answer.attempt) };
                let progress = match connect_new_party(core, context, &self.call, party, new, answer.message.as_deref())
                {
                    Ok(state) => return state,
                    Err(error) => dialling.continue_after_unusable_answer(core, context, answer, error),
                };
                return self.follow_dial_progress(core, context, progress);
            }
            (DialProgress::Failed(failed), _) => {
                core.drop_early_dialogs(context);
                core.resources.release_egress_channel(&mut core.effects, failed.attempt.number);
                core.close_and_count_failed_attempt(context, &failed.attempt, &failed.ending);
                if matches!(failed.failure.code(), status::NOT_ACCEPTABLE_HERE | status::NOT_ACCEPTABLE_ANYWHERE)
                    && codecs::retry_with_more_codecs(
                        core,
                        context,
                        failed.attempt.media.as_deref(),
                        Some(&failed.attempt.callee()),
                    )
                {
                    return State::Connected(self.call);
                }
                return fail_transfer(self.call, core, context, failed.failure.reject().code);
            }
            (DialProgress::Pending | DialProgress::Answered(_), _) => {}
        }
        State::Transferring(Box::new(self))
    }
}

/// Accepts a REFER and begins its new leg. Returns `None` if that must wait for an exchange or a takeover, and so
/// begins when the call is ready. The transferor may hang up meanwhile.
fn accept_refer(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    request: &IncomingRequest,
) -> Result<Option<PendingTransferTarget>, EndCause> {
    let IncomingRequest { server, side, ref message, .. } = *request;
    let asked = refer::parse_refer(core, context, side, message).map_err(refused::end_cause_for_invalid_refer)?;
    let id = message.cseq().map_or(0, |cseq| cseq.number);
    let subscription = asked.subscribes.then_some(ReferSubscription { side, id, notified_status: 0 });
    core.change.transfer = Some(Transfer::new(side, Some(message.clone()), subscription));
    let target = if core.blocks_transfer() || core.takeover.is_leg_unmoved.contains(&true) {
        None
    } else {
        Some(PendingTransferTarget::start_new_leg(core, context, call).inspect_err(|_| core.change.transfer = None)?)
    };
    refer::accept_refer(core, context, server, side, &asked);
    progress::report_status(core, context, status::TRYING);
    Ok(target)
}

fn not_linked(code: u16) -> EndCause {
    refused::end_cause(
        code,
        if code == status::NOT_ACCEPTABLE_HERE { "incompatible media" } else { "other call unavailable" },
    )
}

/// Like [`fail_transfer`], for a transfer that has no attempt whose CDR row would give the reason.
fn refuse_transfer(
    call: Box<ConnectedCall>,
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    why: &EndCause,
) -> State {
    let by = core.change.transfer.as_ref().map(|transfer| transfer.replaced_side).unwrap_or_default();
    match steps::current_step(core, context, by) {
        Some(IvrStep::Join(refer) | IvrStep::Dial(IvrDialTarget::Referred(refer))) => {
            refused::record_refer(core, context, by, &refer, why)
        }
        Some(IvrStep::Dial(IvrDialTarget::Number(number))) => {
            refused::record_rejected_call(core, context, by, &number, why)
        }
        Some(IvrStep::Dial(IvrDialTarget::Destination(to))) => {
            refused::record_onward(core, context, (&call, by), &to, why)
        }
        _ => {}
    }
    fail_transfer(call, core, context, why.code)
}

/// Ends a failed transfer and notifies the transferor. The call continues unless the transferor has hung up.
fn fail_transfer(
    call: Box<ConnectedCall>,
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    code: u16,
) -> State {
    core.setup.route = None;
    adoption::end_remaining(core, context);
    core.free_spare_ports();
    progress::report_status(core, context, code);
    let is_requested = action::on_failed_transfer(core, context, code)
        || core.change.transfer.as_ref().is_some_and(|it| it.refer.is_some());
    // If others have joined, the bridge replaces a transferor that has left.
    let has_company = call.departed_party.is_some() && core.media.has_speaking_member();
    if let Some(transfer) = core.change.transfer.as_mut()
        && has_company
        && is_requested
    {
        transfer.refer = None;
        transfer.subscription = None;
        transfer.early_sdp = None;
    } else if let Some(transfer) = core.change.transfer.take()
        && call.departed_party.is_none()
    {
        if !is_requested {
            steps::finish_step(core, context, transfer.replaced_side, IvrStepOutcome::Failed("onward leg failed"));
        }
        progress::restore_relay(core, context, *transfer);
    }
    call.end_call_if_party_left(core, context)
}

/// Applies the SDP answer of the new party to the media that was offered to it, joins its leg and re-invites the
/// remaining party. On error the call is unchanged, and the new leg is ended.
fn connect_new_party(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    party: JoiningParty<'_>,
    (leg, media, sdp): (Option<Leg>, Option<Box<Media>>, Option<Bytes>),
    response: Option<&Message>,
) -> Result<State, SdpError> {
    let side = party.side;
    let stays = party.side.other();
    let invite = party.invite.unwrap_or_default();
    let replaces_local_party =
        core.leg_pairs[0].leg(side).is_internal_media_endpoint() && core.change.reinvite.is_none();
    let sent_sdp = if replaces_local_party { core.media.last_sent_sdp(stays) } else { None };
    let former_codec = sent_sdp.as_ref().and_then(|_| core.media.codec_of(stays));
    core.leg_pairs.truncate(1);
    let new = leg.zip(media.zip(sdp)).ok_or(SdpError::NoOffer);
    let adopted = new.and_then(|(leg, (media, sdp))| {
        core.media.adopt_answer_of_new_leg(&mut core.effects, *media, &sdp).map(|()| leg)
    });
    let leg = adopted.inspect_err(|_| match response {
        Some(response) => abandoned_invite::end_unwanted_fork(core, context, invite, response),
        None => core.respond_with_status(context, invite, status::NOT_ACCEPTABLE_HERE),
    })?;
    let call = join_party(core, context, party, Some((call, leg)));
    adoption::end_remaining(core, context);
    let keeps_audio =
        |core: &CommonState| sent_sdp.clone().is_some_and(|sdp| core.media.keeps_audio_without_reinvite(stays, sdp));
    let may_be_rejected = keeps_audio(core);
    // Some phones accept a change from G.722 but then lose their audio, and transcoding it is cheap.
    let is_transcoded = !may_be_rejected
        && former_codec == Some(Codec::G722)
        && core.media.transcode_to_keep_codec(&mut core.effects, context, stays, Codec::G722).is_some();
    let reinvite = TransferReinvite { may_be_rejected, former_codec, ..TransferReinvite::new(stays, context.now.mono) };
    core.change.reinvite = (!(is_transcoded && keeps_audio(core))).then_some(reinvite);
    reinvite::on_timer(core, context);
    Ok(State::Connected(Box::new(call)))
}
