//! The re-INVITE that moves one leg to the node that has taken over the call, and the handling of its responses. UPDATE
//! is never used, because some user agents reject it.
//!
//! Each leg moves independently, outside the offer/answer exchanges of [`crate::media::Media`]. Nothing is
//! renegotiated.

use crate::context::NodeContextWithTime;
use crate::core::event::NoResponseCause;
use crate::core::negotiation::Negotiation;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::dialog::{abandoned_invite, ack, local};
use crate::effect::{Effect, MediaSide, MetricEvent as Count, TakeoverReinviteResponse};
use bytes::Bytes;
use primitives::clock::Instant;
use sip::session_timer::{SessionTimer, SessionTimerPolicy};
use sip::{Message, Name, status};
use std::time::Duration;

/// The most takeover re-INVITEs sent per leg, unless the party responds 491 for up to 64 T1.
const MAX_TAKEOVER_REINVITES: u8 = 8;

/// The number of transport errors after which the party counts as unreachable.
const MAX_TAKEOVER_TRANSPORT_ERRORS: u8 = 3;

/// The delay before a rejected takeover re-INVITE is retried, if the response has no Retry-After.
const TAKEOVER_REINVITE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long a re-INVITE that is due waits for the end of another exchange (RFC 3261 §14.1).
const PARTY_REQUEST_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The longest Retry-After that is honoured.
const MAX_TAKEOVER_RETRY_AFTER: Duration = Duration::from_secs(32);

/// How long a party stays inactive if the other one does not respond to its pause.
const MAX_TAKEOVER_MEDIA_PAUSE: Duration = Duration::from_secs(2);

/// The time without a response after which a party is assumed to have had no audio since the takeover.
const TAKEOVER_PARTY_MISSING_TIMEOUT: Duration = Duration::from_secs(5);

/// The content of an ACK that the previous node may not have sent.
#[derive(Clone, Debug)]
pub(super) struct MissedAck {
    pub(super) invite_cseq: u32,
    pub(super) body: Bytes,
}

/// The state of the re-INVITE that moves one leg to the node that has taken the call over. By default none is needed.
#[derive(Clone, Debug, Default)]
pub(crate) struct TakeoverReinvite {
    side: MediaSide,
    kind: TakeoverReinviteKind,
    pub(super) stage: TakeoverReinviteStage,
    began: Instant,
    /// The party may have registered at another node while the takeover was postponed.
    was_postponed: bool,
    /// The party has received any 200 that was sent before this node took over.
    has_old_answer: bool,
    tries: u8,
    unreachable: u8,
    /// The session interval adopted from a 422.
    interval: Option<SessionTimerPolicy>,
    /// The party rejected a re-INVITE with only the negotiated codecs, so the next one has all codecs that the other
    /// side offered.
    offers_all_codecs: bool,
    /// The re-INVITE offers a change of the other party that was answered at the relay.
    carries_change: bool,
    /// An ACK that the party may have missed. It is sent before each takeover re-INVITE, because a party
    /// still waiting for the ACK accepts no other INVITE.
    pub(super) owed_ack: Option<MissedAck>,
    /// The offer of a [`TakeoverReinviteKind::Return`].
    former_sdp: Option<Bytes>,
}

/// What the re-INVITE asks of the party.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum TakeoverReinviteKind {
    #[default]
    Move,
    /// To stop its media with `a=inactive`. The session state and the relay do not change.
    Pause,
    /// To end the pause that it has accepted, or the silence that was reported to a linked call.
    Resume,
    /// To undo what it may have accepted: a pause that got no response, or the takeover of another node.
    Undo,
    /// To send its media to the former node again, because the other party has not followed.
    Return,
    /// Nothing: the party has not followed, and is left with the former node.
    Stay,
}

impl TakeoverReinviteKind {
    /// Whether the party may have audio without this re-INVITE, as when its connection has ended with a drained node.
    const fn is_optional(self) -> bool {
        matches!(self, Self::Pause | Self::Undo)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum TakeoverReinviteStage {
    /// The re-INVITE must wait until the other party has answered this party's SDP offer, or has moved.
    Waiting,
    /// The re-INVITE is due at this time.
    Due(Instant),
    /// The re-INVITE is outstanding and times out at `until`.
    Out { client: u32, until: Instant, heard: bool },
    /// The leg has moved to this node.
    #[default]
    Done,
}

/// Why a leg has not moved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LegTakeoverFailure {
    /// The party no longer knows the dialog, so it has hung up.
    Gone,
    /// The party does not respond.
    Silent,
    /// The party rejects the re-INVITE.
    Refused,
}

impl TakeoverReinvite {
    pub(crate) fn new(side: MediaSide, at: Instant) -> Self {
        Self { side, stage: TakeoverReinviteStage::Due(at), began: at, ..Self::default() }
    }

    pub(super) fn for_pause(side: MediaSide, at: Instant) -> Self {
        Self { kind: TakeoverReinviteKind::Pause, ..Self::new(side, at) }
    }

    pub(super) fn for_undo(side: MediaSide, at: Instant) -> Self {
        Self { kind: TakeoverReinviteKind::Undo, has_old_answer: true, ..Self::new(side, at) }
    }

    /// The re-INVITE that offers the former node's SDP again. Without one, the party's media has never moved.
    pub(super) fn for_return_to_relay(side: MediaSide, at: Instant, former_sdp: Option<Bytes>) -> Self {
        Self { kind: TakeoverReinviteKind::Return, has_old_answer: true, former_sdp, ..Self::new(side, at) }
    }

    /// Leaves the party with the former node.
    pub(super) fn for_staying_party(side: MediaSide) -> Self {
        Self { side, kind: TakeoverReinviteKind::Stay, ..Self::default() }
    }

    /// Whether the party sends its media to this node, or there is no such party.
    pub(super) fn has_moved(&self) -> bool {
        self.kind == TakeoverReinviteKind::Move && self.is_done()
    }

    /// Whether the party had moved, and is back at the former node.
    pub(super) fn has_returned(&self) -> bool {
        self.kind == TakeoverReinviteKind::Return && self.is_done()
    }

    /// Whether the party has not followed.
    pub(super) fn has_stayed_with_former_node(&self) -> bool {
        self.kind == TakeoverReinviteKind::Stay
    }

    /// Whether the party is at the former node, or is being sent there.
    pub(super) fn is_with_former_node(&self) -> bool {
        matches!(self.kind, TakeoverReinviteKind::Return | TakeoverReinviteKind::Stay)
    }

    /// Notes that the party has sent an offer, whose answer has this node's addresses.
    pub(super) fn note_offer_from_party(&mut self) {
        if self.has_returned() {
            self.kind = TakeoverReinviteKind::Move;
        }
    }

    /// The re-INVITE that withdraws a report to a linked call. It waits for [`Self::schedule_resume_reinvite`].
    pub(super) fn for_resume_after_silence(side: MediaSide, now: Instant) -> Self {
        Self {
            kind: TakeoverReinviteKind::Resume,
            stage: TakeoverReinviteStage::Waiting,
            has_old_answer: true,
            ..Self::new(side, now)
        }
    }

    /// Stops resending the previous owner's 200, because the party has accepted or sent a re-INVITE. A later 200, to a
    /// linked call's own re-INVITE, must still be resent until its ACK.
    pub(super) fn stop_resending_old_200(&mut self, core: &mut CommonState) {
        if !std::mem::replace(&mut self.has_old_answer, true) {
            core.transactions.answers.retain(|answer| answer.side != self.side);
        }
    }

    /// Notes that the other party has moved.
    pub(super) fn schedule_resume_reinvite(&mut self, now: Instant) {
        if (self.kind, self.stage) == (TakeoverReinviteKind::Resume, TakeoverReinviteStage::Waiting) {
            self.stage = TakeoverReinviteStage::Due(now);
            self.began = now;
        }
    }

    /// Whether the leg has moved, and at most waits for [`Self::schedule_resume_reinvite`].
    pub(super) fn has_finished_moving(&self) -> bool {
        let awaits_resume = self.kind == TakeoverReinviteKind::Resume && self.stage == TakeoverReinviteStage::Waiting;
        awaits_resume || (self.is_done() && !self.is_with_former_node())
    }

    pub(super) fn is_media_pause_pending(&self) -> bool {
        self.kind == TakeoverReinviteKind::Pause && !self.is_done()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.kind == TakeoverReinviteKind::Resume && !self.is_done()
    }

    /// Brings the end of the party's pause forward, if it has accepted one.
    pub(super) fn shorten_pause_to(&mut self, latest: Instant) {
        if let (TakeoverReinviteKind::Resume, TakeoverReinviteStage::Due(at), 0) = (self.kind, self.stage, self.tries) {
            self.stage = TakeoverReinviteStage::Due(at.min(latest));
        }
    }

    pub(super) fn with_postponed_start(self, since: Option<Instant>) -> Self {
        Self { began: since.unwrap_or(self.began), was_postponed: since.is_some(), ..self }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.stage == TakeoverReinviteStage::Done
    }

    /// Whether the party has left the re-INVITE unanswered for so long that it is assumed to have had no audio since
    /// the takeover.
    pub(crate) fn is_party_unresponsive(&self, now: Instant) -> bool {
        !self.kind.is_optional()
            && matches!(self.stage, TakeoverReinviteStage::Out { heard: false, .. })
            && now.since(self.began) >= TAKEOVER_PARTY_MISSING_TIMEOUT
    }

    /// Whether a client transaction is the outstanding re-INVITE.
    pub(crate) fn has_transaction(&self, client: u32) -> bool {
        matches!(self.stage, TakeoverReinviteStage::Out { client: effects, .. } if effects == client)
    }

    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        match self.stage {
            TakeoverReinviteStage::Due(at) => Some(at),
            TakeoverReinviteStage::Out { until, .. } => Some(until),
            TakeoverReinviteStage::Waiting | TakeoverReinviteStage::Done => None,
        }
    }

    /// Handles the caller's ACK of a 200. A caller that processed this node's 200 has moved. One that only repeats its
    /// ACK of the previous node's 200 has ignored ours and may have hung up, so it is re-invited.
    pub(crate) fn on_caller_ack(&mut self, core: &mut CommonState, now: Instant, has_read: bool) {
        let owes_answer = self.party_owes_sdp_answer(core);
        match self.stage {
            TakeoverReinviteStage::Due(_) if has_read && !owes_answer => {
                self.report_outcome(core, TakeoverReinviteResponse::Answered);
                self.stage = TakeoverReinviteStage::Done;
            }
            TakeoverReinviteStage::Due(_) => self.stage = TakeoverReinviteStage::Due(now),
            TakeoverReinviteStage::Waiting | TakeoverReinviteStage::Out { .. } | TakeoverReinviteStage::Done => {}
        }
    }

    /// Whether the party has yet to answer a change that the other party has made at the relay.
    pub(super) fn party_owes_sdp_answer(&self, core: &CommonState) -> bool {
        !self.has_finished_moving()
            && !self.is_with_former_node()
            && (self.carries_change || core.leg(self.side).is_some_and(|leg| leg.is_outdated))
    }

    /// Schedules another re-INVITE if the party has moved, and the other one has changed the session since.
    pub(super) fn reschedule_if_session_changed(&mut self, core: &CommonState, now: Instant) {
        let is_outdated = core
            .leg(self.side)
            .is_some_and(|leg| leg.is_outdated && !leg.has_hung_up && !leg.is_internal_media_endpoint());
        if is_outdated && self.kind == TakeoverReinviteKind::Move && self.is_done() {
            self.stage = TakeoverReinviteStage::Due(now);
        }
    }

    /// Processes expired timers. While the other party [owes an answer](Self::party_owes_sdp_answer), its SDP is not
    /// offered to this one, which could take it for a hold.
    pub(crate) fn on_timer(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        other_owes_answer: bool,
    ) -> Result<(), LegTakeoverFailure> {
        match self.stage {
            TakeoverReinviteStage::Due(at) if context.now.mono >= at => {
                let negotiation = core.leg(self.side).map(|leg| leg.negotiation);
                let is_negotiating =
                    matches!(negotiation, Some(Negotiation::PartyRequest { .. } | Negotiation::AwaitingAnswer));
                let awaits_other =
                    other_owes_answer && !self.party_owes_sdp_answer(core) && !self.is_with_former_node();
                if is_negotiating || awaits_other {
                    self.stage = TakeoverReinviteStage::Due(context.now.mono + PARTY_REQUEST_POLL_INTERVAL);
                } else {
                    self.send_reinvite(core, context);
                }
            }
            TakeoverReinviteStage::Out { client, until, .. } if context.now.mono >= until => {
                abandoned_invite::send_cancel(core, context, client, None);
                return self.on_failure(core, context, LegTakeoverFailure::Silent);
            }
            TakeoverReinviteStage::Waiting
            | TakeoverReinviteStage::Due(_)
            | TakeoverReinviteStage::Out { .. }
            | TakeoverReinviteStage::Done => {}
        }
        Ok(())
    }

    fn send_reinvite(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        let is_absent = core.leg(self.side).is_none_or(|leg| leg.has_hung_up || leg.is_internal_media_endpoint());
        let body = match self.kind {
            TakeoverReinviteKind::Move | TakeoverReinviteKind::Resume | TakeoverReinviteKind::Undo => {
                core.media.repeat_last_sdp_as_offer(self.side, !self.offers_all_codecs)
            }
            TakeoverReinviteKind::Pause => core.media.build_inactive_offer(self.side),
            TakeoverReinviteKind::Return | TakeoverReinviteKind::Stay => {
                self.former_sdp.as_ref().and_then(|sdp| core.media.reoffer_sdp_of_former_node(self.side, sdp))
            }
        };
        let body = if is_absent { None } else { body };
        let Some(body) = body else {
            // There is no remote party, or it was never sent SDP.
            self.stage = TakeoverReinviteStage::Done;
            return;
        };
        self.tries = self.tries.saturating_add(1);
        if self.kind != TakeoverReinviteKind::Pause && !self.is_with_former_node() {
            self.carries_change |= std::mem::take(&mut core.leg_pairs[0].leg_mut(self.side).is_outdated);
        }
        if let Some(missed) = &self.owed_ack {
            ack::acknowledge_lost(core, context, self.side, missed.invite_cseq, &missed.body);
        }
        let purpose = if self.kind.is_optional() {
            RequestPurpose::MediaRestart
        } else {
            RequestPurpose::AfterTakeover(self.side)
        };
        let request = OutgoingDialogRequest::new(context, "INVITE", purpose, &body);
        let min_se = self.interval.map_or(context.settings.min_se, |policy| policy.min_seconds);
        let is_linked = core.is_linked_to_other_call(self.side);
        let sent =
            core.send_dialog_request(context, self.side, OutgoingDialogRequest { min_se, ..request }, |invite| {
                if is_linked {
                    invite.add(Name::Subject, local::TAKEOVER_REINVITE_SUBJECT);
                }
            });
        if let Some(client) = sent
            && self.was_postponed
        {
            core.watch_for_reregistration(context.now.mono, client);
        }
        let recovery = sent.and_then(|client| core.transactions.client_by_id(client)?.recovery.as_deref());
        let until = recovery.map_or(context.now.mono + context.settings.timers.give_up(), |recovery| recovery.until);
        self.stage = sent.map_or(TakeoverReinviteStage::Done, |client| TakeoverReinviteStage::Out {
            client,
            until,
            heard: false,
        });
    }

    /// Handles a response to the outstanding re-INVITE.
    pub(crate) fn on_response(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        message: &Message,
    ) -> Result<(), LegTakeoverFailure> {
        let TakeoverReinviteStage::Out { client, heard, .. } = self.stage else { return Ok(()) };
        let code = message.code().unwrap_or(0);
        if code == status::SERVICE_UNAVAILABLE {
            self.report_outcome(core, TakeoverReinviteResponse::Busy);
        }
        match code {
            // Extend the timeout only once, however many provisional responses follow.
            0..200 if heard => {}
            0..200 => {
                let until = context.now.mono + context.settings.timers.give_up();
                self.stage = TakeoverReinviteStage::Out { client, until, heard: true };
            }
            200..300 if self.kind == TakeoverReinviteKind::Pause => {
                ack::acknowledge_2xx(core, context, client, 0, b"");
                *self = Self {
                    kind: TakeoverReinviteKind::Resume,
                    ..Self::new(self.side, context.now.mono + MAX_TAKEOVER_MEDIA_PAUSE)
                };
            }
            200..300 if self.kind == TakeoverReinviteKind::Return => {
                ack::acknowledge_2xx(core, context, client, 0, b"");
                self.stage = TakeoverReinviteStage::Done;
            }
            status::REQUEST_TIMEOUT if self.kind.is_optional() => {
                return self.on_failure(core, context, LegTakeoverFailure::Silent);
            }
            // The session continues unchanged (RFC 3261 §14.1), and may only have been silent.
            300.. if self.kind == TakeoverReinviteKind::Pause && code != status::CALL_DOES_NOT_EXIST => {
                self.stage = TakeoverReinviteStage::Done
            }
            200..300 => {
                self.on_accepted(core, context, client, message);
            }
            status::SESSION_INTERVAL_TOO_SMALL
                if self.interval.is_none() && self.adopt_longer_session_interval(core, context, message) =>
            {
                self.send_reinvite(core, context)
            }
            _ if status::rejects_media(code) && !std::mem::replace(&mut self.offers_all_codecs, true) => {
                self.send_reinvite(core, context)
            }
            // The party may be waiting for the failed node's response to its own request, until that times out.
            status::REQUEST_PENDING if context.now.mono.since(self.began) <= context.settings.timers.give_up() => {
                self.schedule_retry(core, context, message, code)
            }
            status::REQUEST_PENDING | status::SERVER_INTERNAL_ERROR | status::SERVICE_UNAVAILABLE
                if self.tries < MAX_TAKEOVER_REINVITES =>
            {
                self.schedule_retry(core, context, message, code)
            }
            _ if self.kind != TakeoverReinviteKind::Move
                && code != status::CALL_DOES_NOT_EXIST
                && self.tries < MAX_TAKEOVER_REINVITES =>
            {
                self.schedule_retry(core, context, message, code)
            }
            status::SERVICE_UNAVAILABLE if self.kind == TakeoverReinviteKind::Move => {
                return Err(LegTakeoverFailure::Refused);
            }
            _ if !matches!(code, status::REQUEST_PENDING | status::SERVER_INTERNAL_ERROR)
                && self.fall_back_to_previous_node(core) =>
            {
                self.send_reinvite(core, context)
            }
            status::REQUEST_TIMEOUT | status::CALL_DOES_NOT_EXIST => {
                return self.on_failure(core, context, LegTakeoverFailure::Gone);
            }
            _ => return self.on_failure(core, context, LegTakeoverFailure::Refused),
        }
        Ok(())
    }

    /// Handles the 2xx to the re-INVITE of transaction `client`, which has moved the party.
    fn on_accepted(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        client: u32,
        message: &Message,
    ) {
        self.stop_resending_old_200(core);
        self.owed_ack = None;
        if core.leg(self.side).is_some_and(|leg| leg.is_outdated) {
            // The other party has changed the session since this offer.
            self.stage = TakeoverReinviteStage::Due(context.now.mono);
        } else {
            self.report_outcome(core, TakeoverReinviteResponse::Answered);
            self.stage = TakeoverReinviteStage::Done;
        }
        crate::transfer::reinvite::on_refreshed(core, context, self.side, client, message);
    }

    /// Falls back to the flow through the call's previous node, and returns whether there was one. A party that knows
    /// only that address may reject requests from any other.
    fn fall_back_to_previous_node(&self, core: &mut CommonState) -> bool {
        let Some(leg) = core.leg_pairs.first_mut().map(|path| path.leg_mut(self.side)) else { return false };
        let Some(previous) = leg.previous_node_flow.take() else { return false };
        leg.flow = *previous;
        true
    }

    /// Adopts the session interval that a 422 response requests (RFC 4028 §7.3). Returns whether the response had a
    /// usable one.
    fn adopt_longer_session_interval(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        message: &Message,
    ) -> bool {
        let Some(leg) = core.leg_pairs.first_mut().map(|path| path.leg_mut(self.side)) else { return false };
        let Some(timer) = leg.timer else { return false };
        let policy = SessionTimerPolicy { seconds: timer.seconds(), min_seconds: context.settings.min_se };
        self.interval = policy.after_422(message);
        if let Some(longer) = self.interval {
            leg.start_session_timer(
                context.now.mono,
                Some(SessionTimer::new(context.now.mono, longer.seconds, timer.we_refresh())),
            );
        }
        self.interval.is_some()
    }

    /// Schedules a retry after a temporary rejection.
    fn schedule_retry(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        message: &Message,
        code: u16,
    ) {
        if code == status::SERVER_INTERNAL_ERROR {
            // Another node may have taken over before us and used higher CSeq numbers.
            core.leg_pairs[0].leg_mut(self.side).dialog.take_over(0);
        }
        let asked =
            message.retry_after().map_or(TAKEOVER_REINVITE_RETRY_DELAY, |seconds| Duration::from_secs(seconds.into()));
        let pause = asked.min(MAX_TAKEOVER_RETRY_AFTER) + Duration::from_millis(core.rng.next_u64() % 475);
        let now = context.now.mono;
        let at = if code == status::REQUEST_PENDING {
            core.back_off_after_glare(now, 0, self.side, None)
        } else {
            now + pause
        };
        self.stage = TakeoverReinviteStage::Due(at);
    }

    /// Handles a re-INVITE that got no response.
    pub(crate) fn on_no_response(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        loss: NoResponseCause,
    ) -> Result<(), LegTakeoverFailure> {
        self.unreachable += u8::from(loss != NoResponseCause::Timeout);
        if loss != NoResponseCause::Timeout && self.unreachable < MAX_TAKEOVER_TRANSPORT_ERRORS {
            self.stage = TakeoverReinviteStage::Due(context.now.mono + TAKEOVER_REINVITE_RETRY_DELAY);
            return Ok(());
        }
        self.on_failure(core, context, LegTakeoverFailure::Silent)
    }

    fn on_failure(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        why: LegTakeoverFailure,
    ) -> Result<(), LegTakeoverFailure> {
        match (self.kind, why) {
            (TakeoverReinviteKind::Move | TakeoverReinviteKind::Resume, _) | (_, LegTakeoverFailure::Gone) => {
                self.report_outcome(
                    core,
                    if why == LegTakeoverFailure::Silent {
                        TakeoverReinviteResponse::Silent
                    } else {
                        TakeoverReinviteResponse::Gone
                    },
                );
                return Err(why);
            }
            (TakeoverReinviteKind::Pause, _) => {
                *self = Self {
                    kind: TakeoverReinviteKind::Undo,
                    ..Self::new(self.side, context.now.mono + TAKEOVER_REINVITE_RETRY_DELAY)
                }
            }
            (TakeoverReinviteKind::Undo | TakeoverReinviteKind::Return | TakeoverReinviteKind::Stay, _) => {
                self.stage = TakeoverReinviteStage::Done;
            }
        }
        Ok(())
    }

    fn report_outcome(&self, core: &mut CommonState, outcome: TakeoverReinviteResponse) {
        let is_move = self.kind == TakeoverReinviteKind::Move;
        let remote = if is_move { core.leg(self.side).map(|leg| leg.flow.remote) } else { None };
        core.effects.extend(remote.map(|remote| Effect::Event(Count::Moved { remote, outcome })));
    }
}
