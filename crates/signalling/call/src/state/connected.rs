//! The established call: forwards requests between the legs and runs session timers and limits until the call ends.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::bye::ByeReason;
use crate::core::event::{IncomingRequest, OutgoingRequestRef, StateMachineEvent};
use crate::core::transactions::RequestPurpose;
use crate::dialog::{forward, replaces, session_timers};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use crate::record::{CDR_REASON_ENDED_WHILE_DOWN, EndedBy};
use crate::records::answered::ConnectedCall;
use crate::records::charging::{CdrCalleeFields, EndCause};
use crate::setup::caller_probe;
use crate::state::join::{JoiningParty, join_party};
use crate::state::{ClearingState, State, TransferringState};
use crate::transfer::{pass_through, refer, refused, reinvite, transferor};
use primitives::clock::Instant;
use schema::Referral;
use sip::{Message, Method, q850, status};
use std::sync::Arc;
use std::time::Duration;

/// How long after the answer an RTP timeout is ignored, because it may stem from silence during ringing.
const RTP_TIMEOUT_GRACE: Duration = Duration::from_secs(10);

impl ConnectedCall {
    /// Whether the call was answered so recently that an RTP timeout may stem from the ringing phase and should be
    /// ignored. The relay reports the timeout again if it persists.
    pub(super) fn has_just_begun(&self, context: &NodeContextWithTime<'_>) -> bool {
        context.now.mono.since(self.answered) < RTP_TIMEOUT_GRACE
    }

    pub(super) fn poll_timeout(&self, core: &CommonState) -> Option<Instant> {
        let lost = self.has_lost_party(core).then_some(Instant::ORIGIN);
        let reinvite = core.change.reinvite.as_ref().and_then(|reinvite| reinvite.at);
        let owed = [lost, reinvite, transferor::poll_timeout(core)].into_iter().flatten();
        session_timers::poll_timeout(core).into_iter().chain(owed).chain([self.until]).min()
    }

    /// Whether the call has lost a party and must end: the party hung up because of a transfer, which was then rolled
    /// back when the call was restored from its checkpoint.
    pub(crate) fn has_lost_party(&self, core: &CommonState) -> bool {
        self.departed_party.is_none()
            && core.leg_pairs.first().is_some_and(|path| path.legs.iter().any(|leg| leg.has_hung_up))
    }

    pub(crate) fn on_event(
        self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let state = match event {
            StateMachineEvent::Request(request) => self.on_request(core, context, &request),
            StateMachineEvent::Response { about, message } => {
                self.on_response_or_timeout(core, context, about, Some(&message))
            }
            StateMachineEvent::Lost { about, .. } => self.on_response_or_timeout(core, context, about, None),
            StateMachineEvent::Acknowledged { side, late, message } => {
                if let Some(client) = late {
                    forward::forward_late_answer(core, context, side, client, &message);
                }
                // A checkpoint has our 2xx to a party that sent Replaces until its ACK.
                let has_changed = late.is_some() || core.leg_pairs[0].leg(side).joined_party.is_some();
                core.effects.extend(has_changed.then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
                State::Connected(self)
            }
            StateMachineEvent::Unacknowledged { .. } => {
                self.end_call(core, context, q850::RECOVERY_ON_TIMER_EXPIRY, "no ack")
            }
            StateMachineEvent::Cancelled { server, reason } => {
                forward::forward_cancel(core, context, server, reason.as_deref());
                State::Connected(self)
            }
            StateMachineEvent::MediaSilent { .. } if self.has_just_begun(context) => State::Connected(self),
            // A party with silence suppression sends nothing while it listens to the switch.
            StateMachineEvent::MediaSilent { since } if let Some(side) = core.media.side_facing_local_party() => {
                core.media.note_listener_present(since);
                caller_probe::probe_dialog(core, context, side, 0);
                State::Connected(self)
            }
            StateMachineEvent::MediaSilent { since } => {
                self.with_backdated_end(since).end_call(core, context, q850::RECOVERY_ON_TIMER_EXPIRY, "no media")
            }
            StateMachineEvent::Hangup { reason } => self.end_call_with_reason_text(core, context, reason),
            StateMachineEvent::ForkAnswered { attempt } => {
                self.record_unused_fork_answer(core, context, attempt);
                State::Connected(self)
            }
            StateMachineEvent::Timer => self.on_timer(core, context),
            StateMachineEvent::Invite { .. }
            | StateMachineEvent::Admitted(_)
            | StateMachineEvent::DeliveryChecked(_)
            | StateMachineEvent::EgressAcquired { .. }
            | StateMachineEvent::Anchored(_)
            | StateMachineEvent::Replied(..)
            | StateMachineEvent::MediaFreed(_) => State::Connected(self),
        };
        if let State::Connected(call) = state { call.complete_replacement(core, context) } else { state }
    }

    /// Handles the response to a request of ours, or the lack of one, which counts as a 408 (RFC 3261 §8.1.3.1).
    fn on_response_or_timeout(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        about: OutgoingRequestRef,
        response: Option<&Message>,
    ) -> State {
        let code = response.map_or(status::REQUEST_TIMEOUT, |response| response.code().unwrap_or(0));
        match (about.purpose, response) {
            (RequestPurpose::Bridge { server }, None) => forward::on_request_lost(core, context, server),
            (RequestPurpose::Bridge { server }, Some(response)) => {
                forward::forward_response(core, context, about.client, server, response);
                // The other leg no longer knows the session, whatever response was forwarded.
                if code == status::CALL_DOES_NOT_EXIST && matches!(response.method(), Method::Invite | Method::Update) {
                    return self.end_call(core, context, q850::RECOVERY_ON_TIMER_EXPIRY, "dialog gone");
                }
            }
            (RequestPurpose::Refresh(side), _) => match (code, response) {
                (0..200, _) => {}
                (200..300, Some(response)) => reinvite::on_refreshed(core, context, side, about.client, response),
                // RFC 4028 §10 would end the call at once, but a single response may have been lost.
                (status::REQUEST_TIMEOUT, _) if session_timers::on_refresh_unanswered(core, context, side) => {}
                (status::REQUEST_TIMEOUT, _) | (_, None) => {
                    return self.end_call(core, context, q850::RECOVERY_ON_TIMER_EXPIRY, "session refresh unanswered");
                }
                (status::CALL_DOES_NOT_EXIST, _) => {
                    return self.end_call(core, context, q850::RECOVERY_ON_TIMER_EXPIRY, "dialog gone");
                }
                (_, Some(response)) => session_timers::on_refresh_rejected(core, context, side, response),
            },
            (RequestPurpose::AfterTransfer(side), Some(response)) => {
                if let Err(reason) = reinvite::on_response(core, context, side, about.client, response) {
                    return self.end_call(core, context, q850::INCOMPATIBLE_DESTINATION, reason);
                }
            }
            (RequestPurpose::AfterTransfer(_), None) if !reinvite::on_lost(core) => {
                return self.end_call(core, context, q850::RECOVERY_ON_TIMER_EXPIRY, "party does not answer");
            }
            (RequestPurpose::Notify, _) => transferor::end_leg_unless_notifying(core, context),
            (RequestPurpose::AfterTakeover(_) | RequestPurpose::MediaRestart, Some(response)) => {
                core.ack_or_cancel_crossed_reinvite(context, about.client, response)
            }
            (RequestPurpose::StillWaits, _)
                if let Some(side) = self.audio_watch().and_then(|it| it.probed_side(about.client)) =>
            {
                if code == status::CALL_DOES_NOT_EXIST && core.media.speaking_members().next().is_none() {
                    core.leg_pairs[0].leg_mut(side).has_hung_up = true;
                    return self.end_call(core, context, q850::TEMPORARY_FAILURE, CDR_REASON_ENDED_WHILE_DOWN);
                }
                self.audio_watch_mut().on_probe_response(context.now.mono, side, code);
            }
            // The probe of a silent listener. A proxy may respond for a party that is gone.
            (RequestPurpose::StillWaits, _)
                if code >= 200
                    && let Some(since) = core.media.listener_last_present() =>
            {
                if matches!(
                    code,
                    status::NOT_FOUND
                        | status::REQUEST_TIMEOUT
                        | status::GONE
                        | status::TEMPORARILY_UNAVAILABLE
                        | status::CALL_DOES_NOT_EXIST
                        | 502..=504
                ) {
                    return self.with_backdated_end(since).end_call(
                        core,
                        context,
                        q850::RECOVERY_ON_TIMER_EXPIRY,
                        "no media",
                    );
                }
                core.media.note_listener_present(context.now);
            }
            _ => {}
        }
        State::Connected(self)
    }

    fn on_request(
        self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        request: &IncomingRequest,
    ) -> State {
        let IncomingRequest { server, side, ref message, .. } = *request;
        let method = message.method();
        match (method, refer::referral_policy(core, side)) {
            (Method::Bye, _) => return self.on_bye(core, context, request),
            (Method::Invite, _)
                if message.to_tag().is_none() && self.departed_party.is_none_or(|(gone, _)| gone == side) =>
            {
                forward::forward_request(core, context, request, None);
            }
            _ if let Some(code) = self.status_while_party_is_absent(side, method) => {
                core.respond_with_status(context, server, code)
            }
            (Method::Refer, policy)
                if (policy == Referral::Refuse
                    || self.called_leg_rows().any(CdrCalleeFields::has_reached_charge_limit))
                    && !refer::is_emergency(core, context, side, message) =>
            {
                let reason = if policy == Referral::Refuse { "not allowed on the trunk" } else { "too many transfers" };
                refused::reject_refer(core, context, request, &refused::end_cause(status::DECLINE, reason));
            }
            // Allow one transfer at a time.
            (Method::Refer, _) if core.change.transfer.is_some() => {
                core.respond_with_status(context, server, status::REQUEST_PENDING)
            }
            (Method::Refer, Referral::Pass)
                if !replaces::names_dialog(message) && pass_through::forward_refer(core, context, request) => {}
            (Method::Refer, _) => return TransferringState::follow_refer(self, core, context, request),
            _ => forward::forward_request(core, context, request, None),
        }
        State::Connected(self)
    }

    fn on_bye(
        mut self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        request: &IncomingRequest,
    ) -> State {
        let IncomingRequest { server, side, ref message, .. } = *request;
        if crate::bridge::continue_without(core, &mut self, side) {
            core.respond_with_status(context, server, status::OK);
            core.mark_party_departed(context, side);
            self.departed_party.get_or_insert((side, context.now));
            return State::Connected(self);
        }
        let is_estimate = (core.is_linked_to_other_call(side) && self.is_linked_call_awaiting_party(context))
            || self.may_have_run_on_another_node(core, context.now.mono);
        let reason = if is_estimate { CDR_REASON_ENDED_WHILE_DOWN } else { "bye" };
        // `release` determines `ended_by` for each row.
        let ending =
            EndCause::new(status::OK, message.q850().unwrap_or(q850::NORMAL_CLEARING), EndedBy::Switch, reason);
        // Record the end before the 200, so that charging stops even if this node fails.
        ClearingState::store_provisional_cdr_end(core, context, &self, Some(side), &ending);
        core.respond_with_status(context, server, status::OK);
        ClearingState::release_answered_call(
            core,
            context,
            &self,
            Some(side),
            &ending,
            ByeReason::Passed(Arc::clone(message)),
        )
    }

    /// The status for rejecting a request from `side` while one party has hung up and its replacement is pending;
    /// `None` if both parties are present, or if the request can be answered on its own leg.
    pub(super) fn status_while_party_is_absent(&self, side: MediaSide, method: Method) -> Option<u16> {
        let (gone, _) = self.departed_party?;
        if gone == side {
            Some(status::CALL_DOES_NOT_EXIST)
        } else if matches!(method, Method::Invite | Method::Update | Method::Options) {
            None
        } else if method == Method::Refer {
            Some(status::REQUEST_PENDING)
        } else {
            Some(status::TEMPORARILY_UNAVAILABLE)
        }
    }

    /// Joins the sender of an INVITE with Replaces once the other party has accepted it. If the request has failed, the
    /// party that was to be replaced gets its media settings back.
    fn complete_replacement(mut self: Box<Self>, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        let Some(pending) = &core.change.replacement else { return State::Connected(self) };
        if pending.accepted.is_some() {
            let party = JoiningParty { side: pending.side, invite: Some(pending.server), attempt: None };
            let leg = pending.leg.clone();
            *self = join_party(core, context, party, Some((&self, leg)));
        } else if replaces::pending_invite(core).is_none() {
            pending.former_media.iter().for_each(|former| core.media.revert_settings(pending.side, former));
            core.change.replacement = None;
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
            return self.end_call_if_party_left(core, context);
        }
        State::Connected(self)
    }

    /// Handles a failed attempt to replace a party: ends the call if that party has already hung up.
    pub(super) fn end_call_if_party_left(
        self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> State {
        match self.departed_party.filter(|(side, _)| !core.is_party_being_replaced(*side)) {
            Some((side, _)) => {
                let ending = EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Switch, "bye");
                ClearingState::release_answered_call(core, context, &self, Some(side), &ending, ByeReason::Unspecified)
            }
            None => State::Connected(self),
        }
    }

    fn on_timer(self: Box<Self>, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> State {
        if self.has_lost_party(core) {
            return self.end_call(core, context, q850::TEMPORARY_FAILURE, "transfer lost");
        }
        if context.now.mono >= self.until {
            return self.end_call(core, context, q850::NORMAL_CLEARING, "duration limit");
        }
        transferor::end_leg_unless_notifying(core, context);
        reinvite::on_timer(core, context);
        match session_timers::on_timer(core, context) {
            Some(_) => self.end_call(core, context, q850::RECOVERY_ON_TIMER_EXPIRY, "session expired"),
            None => State::Connected(self),
        }
    }

    /// Ends the call from the switch. Both legs get a BYE, because a party that seems gone may still be there.
    pub(crate) fn end_call(
        self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        q850: u16,
        reason: &str,
    ) -> State {
        let ending = EndCause::new(status::OK, q850, EndedBy::Switch, reason);
        // A node without a lease holds back the BYEs and all later effects, and may drop the call without them.
        ClearingState::store_provisional_cdr_end(core, context, &self, None, &ending);
        self.release_call(core, context, &ending, ByeReason::from_q850_cause(q850))
    }

    /// Ends the call on the switch's initiative, for example at an operator's request. The BYEs carry `reason` as text,
    /// because neither party caused the end.
    fn end_call_with_reason_text(
        self: Box<Self>,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        reason: &str,
    ) -> State {
        let ending = EndCause::new(status::OK, q850::NORMAL_CLEARING, EndedBy::Switch, reason);
        let why = ByeReason::Ours(format!("Q.850;cause=16;text=\"{reason}\"").into());
        if !core.end.has_run_dry {
            ClearingState::store_provisional_cdr_end(core, context, &self, None, &ending);
        }
        self.release_call(core, context, &ending, why)
    }

    fn release_call(
        &self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        ending: &EndCause,
        why: ByeReason,
    ) -> State {
        let state = ClearingState::release_answered_call(core, context, self, None, ending, why);
        if self.audio_watch().is_some_and(|watch| watch.is_interrupted) {
            core.extend_bye_timeouts(&context.settings.timers);
        }
        state
    }
}
