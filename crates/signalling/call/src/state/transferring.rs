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
use crate::setup::fork;
use crate::state::State;
use crate::state::join::{JoiningParty, join};
use crate::steps::{self, IvrDialTarget, IvrStep, IvrStepOutcome, action};
use crate::transfer::attended::{self, PendingReplacesInvite};
use crate::transfer::codecs;
use crate::transfer::onward::IvrOnwardTarget;
use crate::transfer::refer;
use crate::transfer::{blind, onward, progress, refused, reinvite};
use bytes::Bytes;
use primitives::clock::Instant;
use schema::Referral;
use sip::Message;
use sip::Method;
use sip::sdp::SdpError;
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
    fn call(core: &mut CommonState, env: &NodeContextWithTime<'_>, call: &ConnectedCall) -> Result<Self, EndCause> {
        let no_target = || refused::because(500, "no route");
        let by = core.change.transfer.as_ref().ok_or_else(no_target)?.by;
        core.media.received(by.other()).ok_or_else(|| refused::because(488, "incompatible media"))?;
        let dial = |core: &mut CommonState, number: &str, referred_by| {
            let caller = blind::transferor(core, env, by, number).ok_or_else(|| refused::because(403, "no route"))?;
            blind::plan(core, env, by, caller, referred_by).map_err(refused::by_gate)
        };
        let route = match steps::current(core, env, by) {
            Some(IvrStep::Join(refer)) => {
                let asked = refer::read(core, env, by, &refer).map_err(refused::unreadable)?;
                return attended::link(core, env, by, &asked).map(Self::Linked).map_err(not_linked);
            }
            Some(IvrStep::Dial(IvrDialTarget::Referred(refer))) => {
                let asked = refer::read(core, env, by, &refer).map_err(refused::unreadable)?;
                dial(core, &asked.number, asked.referred_by)?
            }
            Some(IvrStep::Dial(IvrDialTarget::Number(number))) => dial(core, &number, None)?,
            Some(IvrStep::Dial(IvrDialTarget::Destination(to))) => {
                onward::plan(core, env, call, by, IvrOnwardTarget::Destination(&to)).map_err(refused::by_gate)?
            }
            Some(IvrStep::Dial(IvrDialTarget::Agents(queue, agents))) => {
                onward::plan(core, env, call, by, IvrOnwardTarget::Agents(&queue, &agents)).map_err(refused::by_gate)?
            }
            _ => crate::bridge::stand_in(core, env, call, by).ok_or_else(no_target)?,
        };
        core.setup.route = Some(Box::new(route));
        let is_repeated =
            core.change.transfer.as_ref().is_some_and(|transfer| transfer.codecs != TransferCodecStage::Known);
        core.out.extend((!is_repeated).then_some(Effect::Event(Count::Transferring)));
        Dialler::begin(core, env).map(Box::new).map(Self::Dialled).ok_or_else(|| refused::because(404, "no route"))
    }
}

impl TransferringState {
    /// Handles a REFER that we follow ourselves: sends 202 and the first NOTIFY, or a rejection.
    pub(super) fn refer(
        call: Box<ConnectedCall>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        request: &IncomingRequest,
    ) -> State {
        if local::refuse_unknown(core, env, request.server, &request.message, &["norefersub"]) {
            return State::Connected(call);
        }
        // Its sender tries again, so this is not worth a CDR.
        if core.change.replacement.is_some() || core.change.transfer.is_some() {
            core.refuse(env, request.server, 491);
            return State::Connected(call);
        }
        match accept(core, env, &call, request) {
            Ok(Some(target)) => State::Transferring(Box::new(Self { call, target, until: None })),
            Ok(None) => State::Connected(call),
            Err(why) => {
                refused::reject(core, env, request, &why);
                State::Connected(call)
            }
        }
    }

    /// Begins the transfer that a local party has chosen, or that a takeover has interrupted.
    pub(crate) fn begin(call: Box<ConnectedCall>, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        match PendingTransferTarget::call(core, env, &call) {
            Ok(target) => {
                let seconds = core.action().map(|(_, it)| it.ring_seconds).filter(|seconds| *seconds > 0);
                let until = seconds.map(|seconds| env.now.mono + Duration::from_secs(seconds.into()));
                State::Transferring(Box::new(Self { call, target, until }))
            }
            Err(why) => refuse(call, core, env, &why),
        }
    }

    /// The attempts that are being dialled.
    pub(crate) fn attempts(&self) -> impl Iterator<Item = &CallAttempt> {
        let dialling = if let PendingTransferTarget::Dialled(dialling) = &self.target { Some(dialling) } else { None };
        dialling.into_iter().flat_map(|dialling| dialling.attempts())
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
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let is_due = |at: Instant| matches!(event, StateMachineEvent::Timer) && at <= env.now.mono;
        if self.until.take_if(|until| is_due(*until)).is_some() && self.attempts().all(|it| !it.flags.is_emergency) {
            self.cancel(core, env, &EndCause::new(480, 19, EndedBy::Switch, "no answer"));
            return fail(self.call, core, env, 480);
        }
        if matches!(event, StateMachineEvent::Timer) && action::overrides_dialling(core) {
            return State::Connected(self.suspend(core, env));
        }
        match (&mut self.target, &event) {
            (PendingTransferTarget::Dialled(dialling), _)
                if dialling.awaits(&event) || dialling.poll_timeout().is_some_and(is_due) =>
            {
                let progress = dialling.on_event(core, env, event);
                self.follow(core, env, progress)
            }
            (PendingTransferTarget::Linked(link), StateMachineEvent::Response { about, message })
                if about.client == link.client =>
            {
                match message.code().unwrap_or(0) {
                    180 => {
                        link.until = env.now.mono + env.settings.max_ring + attended::REPLACES_TIMEOUT;
                        self.follow(core, env, DialProgress::Rings(180))
                    }
                    0..200 => State::Transferring(Box::new(self)),
                    200..300 => {
                        let party = JoiningParty { side: link.side, invite: Some(link.client), attempt: None };
                        let (leg, answer) = (attended::new_leg(core, env, link.client, message), message.sdp());
                        connect(core, env, &self.call, party, (leg, Some(link.media.clone()), answer), Some(message))
                            .unwrap_or_else(|_| refuse(self.call, core, env, &not_linked(488)))
                    }
                    488 | 606 if codecs::widen(core, env, Some(&link.media), None) => State::Connected(self.call),
                    code => refuse(self.call, core, env, &not_linked(code)),
                }
            }
            (PendingTransferTarget::Linked(link), StateMachineEvent::Lost { about, .. })
                if about.client == link.client =>
            {
                refuse(self.call, core, env, &not_linked(408))
            }
            (PendingTransferTarget::Linked(link), _) if is_due(link.until) => {
                abandoned_invite::give_up(core, env, link.client, None);
                refuse(self.call, core, env, &not_linked(408))
            }
            // The early dialog of an INVITE that has been cancelled.
            (_, StateMachineEvent::Request(request)) if request.path > 0 => {
                fork::answer_locally(core, env, request);
                State::Transferring(Box::new(self))
            }
            (_, StateMachineEvent::Request(IncomingRequest { message, side, .. }))
                if core.is_program_dialling()
                    && (message.to_tag().is_none()
                        || message.method() == Method::Refer && refer::policy(core, *side) != Referral::Refuse) =>
            {
                self.suspend(core, env).on_event(core, env, event)
            }
            _ => self.pass(core, env, event),
        }
    }

    fn cancel(&self, core: &mut CommonState, env: &NodeContextWithTime<'_>, ending: &EndCause) {
        if let PendingTransferTarget::Dialled(dialling) = &self.target {
            dialling.close(core, env, ending);
            dialling.give_up(core, env, None);
        }
        // The next attempt may need the channel before the cancelled INVITE has ended.
        self.attempts().for_each(|attempt| core.resources.release_egress(&mut core.out, attempt.number));
        core.forget_paths(env);
    }

    /// Cancels the dialling of a menu or queue, because its caller is changing. It dials again once the call is ready.
    fn suspend(self, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> Box<ConnectedCall> {
        self.cancel(core, env, &EndCause::cancelled());
        core.setup.route = None;
        core.change.transfer.take().into_iter().for_each(|transfer| progress::restore_relay(core, env, *transfer));
        reinvite::on_timer(core, env);
        core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        self.call
    }

    /// Passes an event to the established call. If that ends the call, the new leg ends too.
    fn pass(self, core: &mut CommonState, env: &NodeContextWithTime<'_>, event: StateMachineEvent) -> State {
        let (before, had_left) = (core.out.len(), self.call.left.is_some());
        let offerer = if let StateMachineEvent::Request(request) = &event {
            Some((request.side, core.media.codec_of(request.side)))
        } else {
            None
        };
        let stays = core.change.transfer.as_ref().map(|transfer| transfer.by.other()).unwrap_or_default();
        let former_sdp = core.media.legs[stays.index()].remote.clone();
        let state = self.call.on_event(core, env, event);
        if let State::Connected(call) = state {
            let state = Box::new(Self { call, target: self.target, until: self.until });
            // The ringing party may not have been offered the caller's new codec.
            if let Some((side, codec)) = offerer
                && core.is_program_dialling()
                && core.media.codec_of(side) != codec
                && state
                    .attempts()
                    .flat_map(|attempt| &attempt.media)
                    .any(|media| !media.has_offered(side.other(), core.media.codec_of(side)))
            {
                return State::Connected(state.suspend(core, env));
            }
            if let Some((side, _)) = state.call.left.filter(|_| !had_left) {
                // The keys of the new party's early media come with its SDP.
                if state.attempts().flat_map(|attempt| &attempt.media).any(|media| !media.offers_plain(side)) {
                    core.media.block_early_media();
                }
                progress::play(core, env, state.attempts().next());
            }
            // An exchange configures the relay from the SDP of the party that is being replaced.
            if core.media.legs[stays.index()].remote != former_sdp
                && core.change.transfer.as_mut().and_then(|transfer| transfer.early.take()).is_some()
            {
                progress::play(core, env, state.attempts().next());
            }
            return State::Transferring(state);
        }
        core.paths.truncate(1);
        match &self.target {
            PendingTransferTarget::Dialled(dialling) => {
                // Write the new leg's CDR row before the final one, without reordering the SIP messages.
                let end = core.out.split_off(before);
                dialling.close(core, env, &EndCause::cancelled());
                core.out.extend(end);
                dialling.give_up(core, env, None);
            }
            PendingTransferTarget::Linked(link) => abandoned_invite::give_up(core, env, link.client, None),
        }
        state
    }

    fn follow(mut self, core: &mut CommonState, env: &NodeContextWithTime<'_>, progress: DialProgress) -> State {
        match (progress, &mut self.target) {
            (DialProgress::Rings(code), _) => {
                progress::report(core, env, code);
                progress::play(core, env, self.attempts().next());
            }
            (DialProgress::Answered(mut answer), PendingTransferTarget::Dialled(dialling)) => {
                let (path, side) = (core.paths.swap_remove(answer.path), answer.attempt.side());
                let new =
                    (Some(path.leg(side).clone()), answer.attempt.media.take(), answer.sdp.clone().or(path.early));
                let party = JoiningParty { side, invite: Some(answer.attempt.client), attempt: Some(&answer.attempt) };
                let progress = match connect(core, env, &self.call, party, new, answer.message.as_deref()) {
                    Ok(state) => return state,
                    Err(error) => dialling.reject(core, env, answer, error),
                };
                return self.follow(core, env, progress);
            }
            (DialProgress::Failed(failed), _) => {
                core.forget_paths(env);
                core.resources.release_egress(&mut core.out, failed.attempt.number);
                core.fail_attempt(env, &failed.attempt, &failed.ending);
                if matches!(failed.failure.code(), 488 | 606)
                    && codecs::widen(core, env, failed.attempt.media.as_deref(), Some(&failed.attempt.callee()))
                {
                    return State::Connected(self.call);
                }
                return fail(self.call, core, env, failed.failure.reject().code);
            }
            (DialProgress::Pending | DialProgress::Answered(_), _) => {}
        }
        State::Transferring(Box::new(self))
    }
}

/// Accepts a REFER and begins its new leg. Returns `None` if that must wait for an exchange or a takeover, and so
/// begins when the call is ready. The transferor may hang up meanwhile.
fn accept(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    request: &IncomingRequest,
) -> Result<Option<PendingTransferTarget>, EndCause> {
    let IncomingRequest { server, side, ref message, .. } = *request;
    let asked = refer::read(core, env, side, message).map_err(refused::unreadable)?;
    let id = message.cseq().map_or(0, |cseq| cseq.number);
    let subscription = asked.subscribes.then_some(ReferSubscription { side, id, notified: 0 });
    core.change.transfer = Some(Transfer::new(side, Some(message.clone()), subscription));
    let target = if core.blocks_transfer() || core.takeover.unmoved.contains(&true) {
        None
    } else {
        Some(PendingTransferTarget::call(core, env, call).inspect_err(|_| core.change.transfer = None)?)
    };
    refer::accept(core, env, server, side, &asked);
    progress::report(core, env, 100);
    Ok(target)
}

fn not_linked(code: u16) -> EndCause {
    refused::because(code, if code == 488 { "incompatible media" } else { "other call unavailable" })
}

/// Like [`fail`], for a transfer that has no attempt whose CDR row would give the reason.
fn refuse(call: Box<ConnectedCall>, core: &mut CommonState, env: &NodeContextWithTime<'_>, why: &EndCause) -> State {
    let by = core.change.transfer.as_ref().map(|transfer| transfer.by).unwrap_or_default();
    match steps::current(core, env, by) {
        Some(IvrStep::Join(refer) | IvrStep::Dial(IvrDialTarget::Referred(refer))) => {
            refused::record_refer(core, env, by, &refer, why)
        }
        Some(IvrStep::Dial(IvrDialTarget::Number(number))) => refused::record(core, env, by, &number, why),
        Some(IvrStep::Dial(IvrDialTarget::Destination(to))) => refused::record_onward(core, env, (&call, by), &to, why),
        _ => {}
    }
    fail(call, core, env, why.code)
}

/// Ends a failed transfer and notifies the transferor. The call continues unless the transferor has hung up.
fn fail(call: Box<ConnectedCall>, core: &mut CommonState, env: &NodeContextWithTime<'_>, code: u16) -> State {
    core.setup.route = None;
    core.free_spare_ports();
    progress::report(core, env, code);
    let is_requested = action::on_failed_transfer(core, env, code)
        || core.change.transfer.as_ref().is_some_and(|it| it.refer.is_some());
    // If others have joined, the bridge replaces a transferor that has left.
    let has_company = call.left.is_some() && core.media.has_company();
    if let Some(transfer) = core.change.transfer.as_mut().filter(|_| has_company && is_requested) {
        (transfer.refer, transfer.subscription, transfer.early) = (None, None, None);
    } else if let Some(transfer) = core.change.transfer.take().filter(|_| call.left.is_none()) {
        if !is_requested {
            steps::finish(core, env, transfer.by, IvrStepOutcome::Failed("onward leg failed"));
        }
        progress::restore_relay(core, env, *transfer);
    }
    call.unless_left(core, env)
}

/// Applies the SDP answer of the new party to the media that was offered to it, joins its leg and re-invites the
/// remaining party. On error the call is unchanged, and the new leg is ended.
fn connect(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    call: &ConnectedCall,
    party: JoiningParty<'_>,
    (leg, media, sdp): (Option<Leg>, Option<Box<Media>>, Option<Bytes>),
    response: Option<&Message>,
) -> Result<State, SdpError> {
    let (side, stays, invite) = (party.side, party.side.other(), party.invite.unwrap_or_default());
    let sent_sdp =
        core.media.last(stays).filter(|_| core.paths[0].leg(side).is_local() && core.change.reinvite.is_none());
    let former_codec = sent_sdp.as_ref().and_then(|_| core.media.codec_of(stays));
    core.paths.truncate(1);
    let new = leg.zip(media.zip(sdp)).ok_or(SdpError::NoOffer);
    let adopted = new.and_then(|(leg, (media, sdp))| core.media.adopt(&mut core.out, *media, &sdp).map(|()| leg));
    let leg = adopted.inspect_err(|_| match response {
        Some(response) => abandoned_invite::end_fork(core, env, invite, response),
        None => core.refuse(env, invite, 488),
    })?;
    let call = join(core, env, party, Some((call, leg)));
    let keeps_audio = |core: &CommonState| sent_sdp.clone().is_some_and(|sdp| core.media.keeps_audio(stays, sdp));
    let may_be_rejected = keeps_audio(core);
    // Some phones accept a change from G.722 but then lose their audio, and transcoding it is cheap.
    let is_transcoded = !may_be_rejected
        && former_codec == Some(Codec::G722)
        && core.media.keep_codec(&mut core.out, env, stays, Codec::G722).is_some();
    let reinvite = TransferReinvite { may_be_rejected, former_codec, ..TransferReinvite::new(stays, env.now.mono) };
    core.change.reinvite = (!(is_transcoded && keeps_audio(core))).then_some(reinvite);
    reinvite::on_timer(core, env);
    Ok(State::Connected(Box::new(call)))
}
