//! Takeover of an answered call from a failed node: allocates ports, then re-invites both legs in parallel. Meanwhile
//! events are handled as in a connected call, except that no offer is forwarded to a leg that has not moved.
//!
//! The parties may have hung up long ago. Until both have moved, the checkpoints and the open CDR rows therefore keep
//! the time at which the call was last known to be up, so that a further failure does not bill the time since.

use super::reinvite::MissedAck;
use super::undo::OwedCalleeAck;
use crate::bridge;
use crate::context::NodeContextWithTime;
use crate::core::bye::ByeReason;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::exchanges::Obstacle;
use crate::core::negotiation::Negotiation;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::dialog::{ack, at_relay, local};
use crate::effect::{CheckpointKind, Effect, MediaSide, MetricEvent as Count, SIDES};
use crate::record::{CDR_REASON_ENDED_ELSEWHERE, CDR_REASON_ENDED_WHILE_DOWN, CdrOperation, EndedBy};
use crate::records::answered::{ConnectedCall, answered_legs};
use crate::records::charging::EndCause;
use crate::setup::final_response;
use crate::state::{ClearingState, State};
use crate::takeover::give_back::GiveBack;
use crate::takeover::linked_silence;
use crate::takeover::reinvite::{LegTakeoverFailure, TakeoverReinvite, TakeoverReinviteStage};
use crate::takeover::undo::{InterruptedOperations, RestoreLocation};
use crate::transfer::transferor;
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use sip::{Message, Method, Name, q850, status};
use std::time::Duration;

/// How long to wait for the ACK of a resent 200 before re-inviting the caller.
const RESENT_ANSWER_ACK_WAIT: Duration = Duration::from_millis(300);

/// How long RTP may still be on its way through the previous relay after its sender has paused.
const OLD_RELAY_DRAIN_TIME: Duration = Duration::from_millis(200);

/// The most time that is billed between the failure and the BYE of a party that has not moved.
const MAX_BILLED_TAKEOVER_BYE_DELAY: Duration = Duration::from_secs(2);
/// The body of the OPTIONS that asks a linked call to restart its media. Earlier releases ignore it.
const RESTART_MEDIA_BODY: &[u8] = b"restart media\n";

/// A side that has moved, and when it last talked with joined parties while the other side was missing.
#[derive(Clone, Copy, Debug)]
struct JoinedAudio {
    side: MediaSide,
    at: Now,
}

/// The progress of moving both legs to this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct TakeoverProgress {
    /// The deadline for the port allocation, which precedes any re-INVITE.
    ports_until: Option<Instant>,
    /// When the call was last known to be up.
    last_known_up: Now,
    last_joined_audio: Option<JoinedAudio>,
    /// The parties have already moved, and only their media is being restarted.
    is_restart: bool,
    /// When to check whether a linked call must be told that its party is missing.
    report_at: Option<Instant>,
    legs: [TakeoverReinvite; 2],
    /// As in [`InterruptedOperations`]. Each 2xx is kept until this node has resent it.
    pub(super) answers: [Option<Bytes>; 2],
    pub(super) owed_ack: Option<OwedCalleeAck>,
    /// The 2xx to the caller has no SDP, so it cannot move the caller's media.
    lacks_sdp: bool,
    /// Set while the call may go back to its former node.
    pub(crate) give_back: Option<GiveBack>,
}

impl TakeoverProgress {
    /// Starts the takeover of an answered call. Returns `None` if the call is lost and no leg needs to move.
    pub(crate) fn begin_takeover(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        call: &ConnectedCall,
        interrupted: Option<Box<InterruptedOperations>>,
        last_known_up: Now,
    ) -> Option<Box<Self>> {
        // The rows on the previous node may never be closed.
        call.open_cdr_rows(core, context);
        call.write_cdr_rows(
            core,
            &NodeContextWithTime { now: last_known_up, ..*context },
            CDR_REASON_ENDED_WHILE_DOWN,
            CdrOperation::Revise,
        );
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        let answers = interrupted.as_ref().map(|interrupted| interrupted.answers.clone()).unwrap_or_default();
        let owed_ack = interrupted.as_ref().and_then(|interrupted| interrupted.owed_ack);
        let postponed = interrupted.as_ref().and_then(|interrupted| interrupted.postponed_since);
        let mut legs = SIDES.map(|side| TakeoverReinvite::new(side, context.now.mono).with_postponed_start(postponed));
        // A party may have accepted our re-INVITE, and would hang up without an ACK.
        for exchange in interrupted.iter().flat_map(|interrupted| &interrupted.exchanges) {
            legs[exchange.side().index()].owed_ack = exchange.owed_ack(core);
        }
        // A checkpoint of 1.0.0 shows that only for a forwarded Replaces.
        if let Some(sender) = interrupted.as_ref().and_then(|interrupted| interrupted.waiting.as_ref()?.sender.as_ref())
        {
            let stays = SIDES[usize::from(sender.is_leg_b)].other();
            legs[stays.index()].owed_ack =
                Some(MissedAck { invite_cseq: core.leg(stays)?.dialog.local_seq(), body: Bytes::new() });
        }
        let give_back = core.takeover.is_tentative.then(|| GiveBack::new(core));
        let is_late = owed_ack.is_some_and(|ack| ack.awaits_answer);
        let sequence_gap = core.takeover_cseq_gap();
        // A node that redialled the call may have skipped versions in `Self::for_caller_reinvite` after this
        // checkpoint.
        let spare_versions = if core.takeover.count > 1 { core.total_takeover_cseq_gap() } else { sequence_gap };
        let mut ports = core.media.take_over(is_late, spare_versions);
        for (port, side) in ports.iter_mut().flat_map(|sides| sides.iter_mut().zip(SIDES)) {
            port.peer = core.peer_address_for_ports(context, side, port.peer);
        }
        core.resources.forget_ports();
        Self::take_over_legs(core, context, sequence_gap);
        if let Some(interrupted) = interrupted {
            interrupted.roll_back(core, context, RestoreLocation::Elsewhere);
        }
        transferor::end_now(core, context);
        // The takeover re-INVITE makes a pending transfer re-INVITE redundant.
        core.change.reinvite = None;
        if call.has_lost_party(core) {
            return None;
        }
        if let Some(ack) = owed_ack {
            let callee = &mut legs[MediaSide::B.index()];
            callee.owed_ack = Some(MissedAck { invite_cseq: ack.invite_cseq, body: Bytes::new() });
            if ack.awaits_answer {
                callee.stage = TakeoverReinviteStage::Waiting;
            }
        }
        let mut moving = Self { last_known_up, legs, answers, owed_ack, give_back, ..Self::default() };
        if ports.is_empty() {
            moving.resend_unacknowledged_answer(core, context);
            core.events.push_back(StateMachineEvent::Timer);
        } else {
            core.resources.request_relay_ports(&mut core.effects, ports);
            moving.ports_until = Some(context.now.mono + context.settings.max_wait);
            moving.report_at = SIDES
                .into_iter()
                .any(|side| core.is_linked_to_other_call(side))
                .then(|| context.now.mono + linked_silence::SILENCE_REPORT_INTERVAL);
        }
        Some(Box::new(moving))
    }

    /// Gives each leg a flow from this node, and skips `sequence_gap` CSeq numbers in its dialog.
    fn take_over_legs(core: &mut CommonState, context: &NodeContextWithTime<'_>, sequence_gap: u32) {
        let returning = SIDES.map(|side| {
            let is_behind_nat = core.leg(side).is_some_and(|leg| leg.is_behind_nat);
            core.registered_party(0, side).is_some_and(|party| !party.has_certificate_name())
                || is_behind_nat && core.flow_over_any_inbound_tls(side, context.locals).is_some()
        });
        // Without the trunk's local address here, another one at least gives the call a chance.
        let locals = SIDES.map(|side| context.locals.filter_for_trunk(core.trunk_on_side(side).map(|trunk| &**trunk)));
        let locals = locals.each_ref().map(|own| if own.sip.is_empty() { context.locals } else { &**own });
        if let Some(path) = core.leg_pairs.first_mut() {
            let legs = path.legs.iter_mut().zip(returning).zip(locals);
            legs.for_each(|((leg, returns), locals)| leg.adapt_after_takeover(locals, sequence_gap, returns));
        }
        if let Some(transferor) = &mut core.change.transferor {
            transferor.leg.adapt_after_takeover(context.locals, sequence_gap, false);
        }
    }

    /// Re-invites only the caller, for a call that this node redialled and answered. The call's previous node may also
    /// have answered it after its last checkpoint, in which case the caller ignores this node's 2xx as a
    /// retransmission.
    pub(crate) fn for_caller_reinvite(core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Box<Self> {
        core.media.raise_sdp_version(MediaSide::A, core.total_takeover_cseq_gap());
        core.events.push_back(StateMachineEvent::Timer);
        let legs = [TakeoverReinvite::new(MediaSide::A, context.now.mono), TakeoverReinvite::default()];
        // If the caller does not move, the call ends at its answer time, because no audio has flowed.
        Box::new(Self { last_known_up: Now::default(), legs, ..Self::default() })
    }

    /// Pauses and resumes the media of parties that have returned to the previous relay, because its RTP was the first
    /// to reach them. Another plain re-INVITE would end the same way while either of them still sends there.
    ///
    /// A linked call is asked to restart its party at the same time, unless it is the `requester`.
    pub(crate) fn restart_media(
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        requester: Option<MediaSide>,
    ) -> Box<Self> {
        core.effects.push_back(Effect::Event(Count::MediaRestarted));
        let mut moving = Box::new(Self { last_known_up: context.now, is_restart: true, ..Self::default() });
        for side in SIDES.into_iter().filter(|side| Some(*side) != requester) {
            if core.is_linked_to_other_call(side) {
                let request =
                    OutgoingDialogRequest::new(context, "OPTIONS", RequestPurpose::FireAndForget, RESTART_MEDIA_BODY);
                core.send_dialog_request(
                    context,
                    side,
                    OutgoingDialogRequest { content_type: "text/plain", ..request },
                    |_| {},
                );
            } else {
                moving.legs[side.index()] = TakeoverReinvite::for_pause(side, context.now.mono);
            }
        }
        moving
    }

    /// Offers both parties this node's relay again. The call goes on even if one does not accept.
    pub(crate) fn offer_own_relay_again(now: Now) -> Box<Self> {
        let legs = SIDES.map(|side| TakeoverReinvite::for_undo(side, now.mono));
        Box::new(Self { last_known_up: now, is_restart: true, legs, ..Self::default() })
    }

    /// Whether a linked call asks for [`Self::restart_media`].
    pub(crate) fn is_restart_request(
        core: &CommonState,
        IncomingRequest { side, message, .. }: &IncomingRequest,
    ) -> bool {
        core.is_linked_to_other_call(*side)
            && message.method() == Method::Options
            && message.body() == RESTART_MEDIA_BODY
    }

    /// The time to which a further failure would bill the call, if the parties have not confirmed it since.
    pub(super) fn last_known_up_unless_restart(&self) -> Option<Instant> {
        (!self.is_restart).then_some(self.last_known_up.mono)
    }

    /// Whether only the media is being restarted, and no party has accepted a pause.
    pub(crate) fn is_restart_without_pause(&self) -> bool {
        self.is_restart && !self.legs.iter().any(TakeoverReinvite::is_paused)
    }

    /// Notes that both parties send audio to this node. They have moved, even if a response has been lost.
    pub(crate) fn note_two_way_audio(&mut self, now: Now) {
        self.last_known_up = now;
        if let Some(give_back) = &mut self.give_back {
            give_back.note_two_way_audio(now.mono);
        }
    }

    /// For legs A and B, whether a re-INVITE is due or unanswered.
    pub(crate) fn unmoved_legs(&self) -> [bool; 2] {
        self.legs.each_ref().map(|leg| !leg.has_finished_moving())
    }

    /// Whether both legs have moved to this node.
    pub(crate) fn is_done(&self) -> bool {
        self.ports_until.is_none() && self.legs.iter().all(|leg| leg.is_done() && !leg.is_with_former_node())
    }

    /// Lets the billed time run again, once the parties have moved.
    pub(crate) fn resume_billed_time(core: &mut CommonState, context: &NodeContextWithTime<'_>, call: &ConnectedCall) {
        call.write_cdr_rows(core, context, "", CdrOperation::Revise);
        if !core.effects.iter().any(|effect| matches!(effect, Effect::Checkpoint(CheckpointKind::SessionChanged))) {
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
    }

    pub(crate) fn poll_timeout(&self, call: &ConnectedCall) -> Instant {
        let legs = self.legs.iter().filter_map(TakeoverReinvite::poll_timeout);
        let give_back = self.give_back.as_ref().and_then(GiveBack::poll_timeout);
        let own = self.ports_until.or_else(|| legs.chain(self.report_at).chain(give_back).min());
        own.map_or(call.until, |own| own.min(call.until))
    }

    /// Handles an event while the legs are still moving.
    #[allow(clippy::wildcard_enum_match_arm, reason = "whatever else happens, happens as in a connected call")]
    pub(crate) fn on_event(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        call: Box<ConnectedCall>,
        event: StateMachineEvent,
    ) -> State {
        if self.is_restart_without_pause() {
            self.last_known_up = context.now;
        }
        self.note_joined_party_audio(core, context);
        match event {
            StateMachineEvent::Anchored(ports) if self.ports_until.is_some() => match ports {
                Some(ports) => {
                    self.ports_until = None;
                    core.media.configure_new_relay(&mut core.effects, ports);
                    core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
                    self.resend_unacknowledged_answer(core, context);
                    self.on_timer(core, context, call)
                }
                None => self.on_relay_ports_unavailable(core, context, call, "no media port free"),
            },
            StateMachineEvent::Response { about, message }
                if let Some(side) = self.find_side_of_reinvite(about.client) =>
            {
                let result = self.legs[side.index()].on_response(core, context, &message);
                self.continue_after_leg_result(core, context, call, result.map_err(|why| (side, why)))
            }
            StateMachineEvent::Lost { about, loss } if let Some(side) = self.find_side_of_reinvite(about.client) => {
                let result = self.legs[side.index()].on_no_response(core, context, loss);
                self.continue_after_leg_result(core, context, call, result.map_err(|why| (side, why)))
            }
            StateMachineEvent::Acknowledged { side: MediaSide::A, message, .. }
                if core.leg_pairs[0].legs[0].joined_party.is_none() =>
            {
                // A linked call may have been answered before this node had its ports.
                let is_linked = core.is_linked_to_other_call(MediaSide::A);
                // A caller that gets its first 200 this late may have given up, and acknowledge it only to send BYE.
                let is_late =
                    self.last_known_up.mono == Instant::ORIGIN && self.has_been_silent_for_long(context, &call);
                let has_read =
                    !self.lacks_sdp && !is_linked && !is_late && ack::is_for_this_node(core, context, &message);
                self.legs[MediaSide::A.index()].on_caller_ack(core, context.now.mono, has_read);
                if self.owed_ack.is_some_and(|ack| ack.awaits_answer)
                    && let Some(body) = message.sdp()
                {
                    let _ = core.media.apply_answer_to_own_offer(&mut core.effects, MediaSide::A, &body);
                }
                self.pass_sdp_answer_to_callee(core, context);
                core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
                self.on_timer(core, context, call)
            }
            // An INVITE with Replaces waits until the parties have moved.
            StateMachineEvent::Request(request) if request.message.to_tag().is_none() => {
                core.defer_request(context, request.server, Obstacle::OtherLegBusy);
                State::Connected(call)
            }
            StateMachineEvent::Request(request) => self.on_request(core, context, call, request),
            StateMachineEvent::Timer => self.on_timer(core, context, call),
            // The previous node reports what the response to the re-INVITE would have shown.
            StateMachineEvent::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE } => self
                .end_billing_at_last_audio(call)
                .on_event(core, context, StateMachineEvent::Hangup { reason: CDR_REASON_ENDED_WHILE_DOWN }),
            StateMachineEvent::Hangup { reason }
                if SIDES.into_iter().any(|side| self.is_party_awaiting_reconnect(core, context, side)) =>
            {
                self.end_billing_at_last_audio(call).on_event(core, context, StateMachineEvent::Hangup { reason })
            }
            other => call.on_event(core, context, other),
        }
    }

    /// Leaves the call to its former node if that may still serve it, and otherwise ends it.
    fn on_relay_ports_unavailable(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        call: Box<ConnectedCall>,
        reason: &'static str,
    ) -> State {
        if self.give_back.is_none() {
            return self.end_billing_at_last_audio(call).end_call(core, context, q850::RESOURCE_UNAVAILABLE, reason);
        }
        self.ports_until = None;
        self.legs = SIDES.map(TakeoverReinvite::for_staying_party);
        self.continue_after_leg_result(core, context, call, Ok(()))
    }

    fn note_joined_party_audio(&mut self, core: &CommonState, context: &NodeContextWithTime<'_>) {
        let is_there =
            |side: &MediaSide| core.leg(*side).is_some_and(|leg| !leg.has_hung_up && !leg.is_internal_media_endpoint());
        let moved = SIDES.into_iter().filter(is_there).find(|side| self.legs[side.index()].has_finished_moving());
        if let Some(side) = moved
            && core.media.has_recent_report_of_speaking_member(context.now.mono)
        {
            self.last_joined_audio = Some(JoinedAudio { side, at: context.now });
        }
    }

    fn last_audio(&self, side: MediaSide) -> Now {
        self.last_joined_audio.filter(|audio| audio.side == side).map_or(self.last_known_up, |audio| audio.at)
    }

    /// Ends the billed time of each leg at its last audio.
    fn end_billing_at_last_audio(&self, mut call: Box<ConnectedCall>) -> Box<ConnectedCall> {
        let Some(JoinedAudio { side, at }) = self.last_joined_audio else {
            return call.with_backdated_end(self.last_known_up);
        };
        call.early_end.get_or_insert_default().is_wait_free |= call.departed_party.is_none();
        // `left` dates one side, and `ended_at` the other.
        let (left, _) = *call.departed_party.get_or_insert((side.other(), self.last_known_up));
        call.with_backdated_end(if left == side { self.last_known_up } else { at })
    }

    /// Resends from this node each 200 that the call's previous node sent. A caller that missed the original moves to
    /// this node with this 200; any other party is re-invited.
    fn resend_unacknowledged_answer(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        for (side, answer) in SIDES.into_iter().zip(std::mem::take(&mut self.answers)) {
            let Some(former) = answer.and_then(|bytes| Message::parse(bytes).ok()) else { continue };
            self.lacks_sdp |= side == MediaSide::A && !former.has_sdp();
            final_response::answer_again(core, context, side, &former);
            self.legs[side.index()] = TakeoverReinvite::new(side, context.now.mono + RESENT_ANSWER_ACK_WAIT);
        }
    }

    /// Passes the caller's SDP answer to the callee, if its ACK has waited for that.
    fn pass_sdp_answer_to_callee(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        if let Some(OwedCalleeAck { invite_cseq, awaits_answer: true }) = self.owed_ack {
            self.owed_ack = Some(OwedCalleeAck { invite_cseq, awaits_answer: false });
            let callee = &mut self.legs[MediaSide::B.index()];
            // A callee that has answered an offer of ours expects no SDP in the ACK.
            let answer =
                if core.forbids_late_offer(MediaSide::B) { None } else { core.media.last_sent_sdp(MediaSide::B) };
            callee.owed_ack = Some(MissedAck { invite_cseq, body: answer.unwrap_or_default() });
            callee.stage = TakeoverReinviteStage::Due(context.now.mono);
            core.events.push_back(StateMachineEvent::Timer);
        }
    }

    /// The side whose outstanding re-INVITE is the transaction `client`.
    fn find_side_of_reinvite(&self, client: u32) -> Option<MediaSide> {
        SIDES.into_iter().find(|side| self.legs[side.index()].has_transaction(client))
    }

    fn on_request(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        mut call: Box<ConnectedCall>,
        request: IncomingRequest,
    ) -> State {
        let IncomingRequest { server, side, path, ref message } = request;
        let method = message.method();
        let is_joined = core.leg_pairs.get(path).is_some_and(|path| path.leg(side).flow.is_between_calls());
        let is_move = message.get(Name::Subject) == Some(local::TAKEOVER_REINVITE_SUBJECT);
        if method == Method::Invite && is_joined && is_move {
            self.answer_linked_call_reinvite(core, context, &request);
            return State::Connected(call);
        }
        if self.give_back.is_some() && (method == Method::Invite || (method == Method::Update && message.has_sdp())) {
            self.legs[side.index()].note_offer_from_party();
            core.events.push_back(StateMachineEvent::Timer);
        }
        let is_silent = self.is_party_awaiting_reconnect(core, context, side.other());
        if method == Method::Bye && bridge::continue_without(core, &mut call, side) {
            call.departed_party = call.departed_party.or(is_silent.then(|| (side, self.last_audio(side))));
            self.legs[side.index()].stage = TakeoverReinviteStage::Done;
            self.legs[side.other().index()].schedule_resume_reinvite(context.now.mono);
            return call.on_event(core, context, StateMachineEvent::Request(request));
        }
        if method == Method::Bye && self.may_bye_be_delayed(core, context, &call, side) {
            core.respond_with_status(context, server, status::OK);
            let ending = EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Switch, CDR_REASON_ENDED_WHILE_DOWN);
            return ClearingState::release_answered_call(
                core,
                context,
                &self.end_billing_at_last_audio(call),
                Some(side),
                &ending,
                ByeReason::from_q850_cause(q850::NORMAL_CLEARING),
            );
        }
        // The other party may have left long ago, which only the response to its re-INVITE would have shown.
        let is_alone = self.give_back.is_none() && self.may_bye_be_delayed(core, context, &call, side.other());
        let call =
            if method == Method::Bye && (is_silent || is_alone) { self.end_billing_at_last_audio(call) } else { call };
        call.on_event(core, context, StateMachineEvent::Request(request))
    }

    /// Answers the re-INVITE of a linked call that is being taken over too. Forwarded, each would wait for the other.
    fn answer_linked_call_reinvite(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        request: &IncomingRequest,
    ) {
        let link = &mut self.legs[request.side.index()];
        // Either call may have answered a change at its relay.
        let is_repetition =
            request.message.sdp().is_none_or(|offer| core.media.is_repeated_takeover_offer(request.side, &offer));
        let has_change = !is_repetition || link.party_owes_sdp_answer(core);
        let is_crossing = matches!(link.stage, TakeoverReinviteStage::Out { .. });
        // Only repetitions may cross, because the older offer or its answer could arrive last and undo the change.
        if self.ports_until.is_some() || (is_crossing && has_change) {
            return core.respond_with_status(context, request.server, status::REQUEST_PENDING);
        }
        if !link.is_done() {
            link.stop_resending_old_200(core);
        }
        // Until our re-INVITE is sent, our last SDP has the previous node's address.
        let is_unsent = matches!(link.stage, TakeoverReinviteStage::Due(_));
        if (has_change || is_unsent)
            && let Ok(answer) = at_relay::answer_offer(core, request)
        {
            local::send_response(core, context, request, None, Some(answer), None);
        } else {
            local::confirm_unchanged_session(core, context, request);
        }
    }

    /// Whether a party may have been sending its BYE to the previous node for long. If that node has relayed audio
    /// meanwhile, its own row corrects ours.
    fn may_bye_be_delayed(
        &self,
        core: &CommonState,
        context: &NodeContextWithTime<'_>,
        call: &ConnectedCall,
        side: MediaSide,
    ) -> bool {
        let has_moved =
            self.is_restart || self.legs[side.index()].has_finished_moving() || core.is_linked_to_other_call(side);
        !has_moved && self.has_been_silent_for_long(context, call) && !core.media.bypasses_relay()
    }

    /// Whether the time since the last known audio, or since the answer if there was none, is too long to be billed.
    fn has_been_silent_for_long(&self, context: &NodeContextWithTime<'_>, call: &ConnectedCall) -> bool {
        let since = if self.last_known_up.mono == Instant::ORIGIN { call.answered } else { self.last_known_up.mono };
        context.now.mono.since(since) > MAX_BILLED_TAKEOVER_BYE_DELAY
    }

    /// Whether a party has no audio until it reconnects. That wait is not billed if the call ends first.
    fn is_party_awaiting_reconnect(
        &self,
        core: &CommonState,
        context: &NodeContextWithTime<'_>,
        side: MediaSide,
    ) -> bool {
        self.legs[side.index()].is_party_unresponsive(context.now.mono)
            && (core.is_linked_to_other_call(side)
                || core.is_linked_to_other_call(side.other())
                || core.registered_party(0, side).is_some()
                || core.flow_over_any_inbound_tls(side, context.locals).is_some())
            && core.resources.has_relay_ports()
    }

    /// Processes timers during a takeover. Session timers are suspended: a leg that moves restarts its timer, and one
    /// that does not ends the call.
    fn on_timer(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        call: Box<ConnectedCall>,
    ) -> State {
        if context.now.mono >= call.until {
            return self.end_billing_at_last_audio(call).end_call(
                core,
                context,
                q850::NORMAL_CLEARING,
                "duration limit",
            );
        }
        match self.ports_until {
            Some(until) if context.now.mono < until => return State::Connected(call),
            Some(_) => return self.on_relay_ports_unavailable(core, context, call, "relay did not answer"),
            None => {}
        }
        self.report_silence_to_linked_call(core, context);
        for leg in &mut self.legs {
            leg.reschedule_if_session_changed(core, context.now.mono);
        }
        let mut advance = |side: MediaSide| {
            // A party whose own offer waits for this leg cannot answer first.
            let is_other_waiting =
                core.leg(side.other()).is_some_and(|leg| matches!(leg.negotiation, Negotiation::PartyRequest { .. }));
            let other_owes_answer = !is_other_waiting && self.legs[side.other().index()].party_owes_sdp_answer(core);
            self.legs[side.index()].on_timer(core, context, other_owes_answer).map_err(|why| (side, why))
        };
        let result = advance(MediaSide::A).and_then(|()| advance(MediaSide::B));
        self.continue_after_leg_result(core, context, call, result)
    }

    /// Tells a linked call that the other party is missing. The report must not overtake the link's re-INVITE.
    fn report_silence_to_linked_call(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        let now = context.now.mono;
        if self.report_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let leg = |side: MediaSide| &self.legs[side.index()];
        let is_due = |link: &MediaSide| {
            core.is_linked_to_other_call(*link)
                && leg(*link).has_finished_moving()
                && leg(link.other()).is_party_unresponsive(now)
        };
        if let Some(link) = SIDES.into_iter().find(is_due) {
            linked_silence::report_silence(core, context, link, self.last_audio(link).mono);
            self.legs[link.index()] = TakeoverReinvite::for_resume_after_silence(link, now);
        }
        self.report_at = Some(now + linked_silence::SILENCE_REPORT_INTERVAL);
    }

    /// Goes on after a step of a leg. If its party did not move, the call goes back to its former node, or else ends
    /// when its media was last seen.
    fn continue_after_leg_result(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        mut call: Box<ConnectedCall>,
        mut result: Result<(), (MediaSide, LegTakeoverFailure)>,
    ) -> State {
        if let Err((side, why)) = result
            && why != LegTakeoverFailure::Gone
            && self.give_back.is_some()
        {
            count_failure(core, &call, side, why);
            self.legs[side.index()] = TakeoverReinvite::for_staying_party(side);
            result = Ok(());
        }
        let Err((side, why)) = result else {
            if let Some(give_back) = &mut self.give_back {
                give_back.bring_parties_to_one_relay(core, &mut self.legs, context.now.mono);
            }
            if !self.legs.iter().any(TakeoverReinvite::is_media_pause_pending) {
                self.legs.iter_mut().for_each(|leg| leg.shorten_pause_to(context.now.mono + OLD_RELAY_DRAIN_TIME));
            }
            if self.legs.iter().any(TakeoverReinvite::is_done) {
                self.legs.iter_mut().for_each(|leg| leg.schedule_resume_reinvite(context.now.mono));
            }
            if self.legs[MediaSide::A.index()].is_done()
                && !self.legs.iter().any(TakeoverReinvite::has_stayed_with_former_node)
            {
                self.pass_sdp_answer_to_callee(core, context);
            }
            let legs = core.leg_pairs.iter_mut().flat_map(|path| &mut path.legs).zip(&self.legs);
            legs.filter(|(_, reinvite)| reinvite.is_done()).for_each(|(leg, _)| leg.previous_node_flow = None);
            return State::Connected(call);
        };
        if why == LegTakeoverFailure::Gone && core.is_party_being_replaced(side) {
            return self.drop_party(core, context, call, side);
        }
        let ending = match why {
            LegTakeoverFailure::Gone => {
                EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Switch, CDR_REASON_ENDED_WHILE_DOWN)
            }
            LegTakeoverFailure::Silent => {
                EndCause::new(status::OK, q850::RECOVERY_ON_TIMER_EXPIRY, EndedBy::Switch, CDR_REASON_ENDED_WHILE_DOWN)
            }
            LegTakeoverFailure::Refused => {
                EndCause::new(status::OK, q850::TEMPORARY_FAILURE, EndedBy::Switch, "party does not follow")
            }
        };
        count_failure(core, &call, side, why);
        // Asking this party again before its BYE would show nothing new.
        core.takeover.is_leg_unmoved[side.index()] = false;
        let from = (why == LegTakeoverFailure::Gone).then_some(side);
        if (from.is_some() || core.media.has_recent_report_of_speaking_member(context.now.mono))
            && bridge::continue_without(core, &mut call, side)
        {
            if from.is_none() {
                core.send_bye(context, side, &ByeReason::from_q850_cause(q850::TEMPORARY_FAILURE));
            }
            return self.drop_party(core, context, call, side);
        }
        ClearingState::release_answered_call(
            core,
            context,
            &self.end_billing_at_last_audio(call),
            from,
            &ending,
            ByeReason::from_q850_cause(q850::TEMPORARY_FAILURE),
        )
    }

    /// Goes on without a party that has not moved, and whose replacement is under way.
    fn drop_party(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        mut call: Box<ConnectedCall>,
        side: MediaSide,
    ) -> State {
        core.mark_party_departed(context, side);
        call.departed_party = Some((side, self.last_known_up));
        self.legs[side.index()].stage = TakeoverReinviteStage::Done;
        self.legs[side.other().index()].schedule_resume_reinvite(context.now.mono);
        State::Connected(call)
    }
}

/// Counts a party that has not moved against its trunk.
fn count_failure(core: &mut CommonState, call: &ConnectedCall, side: MediaSide, why: LegTakeoverFailure) {
    let outcome = match why {
        LegTakeoverFailure::Gone => "gone",
        LegTakeoverFailure::Silent => "silent",
        LegTakeoverFailure::Refused => "refused",
    };
    let leg = answered_legs(core, call).find(|(of, ..)| *of == side);
    core.effects.extend(leg.map(|(_, trunk, direction)| Effect::Event(Count::NotMoved { trunk, direction, outcome })));
}
