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
use crate::state::join::{JoiningParty, join};
use crate::state::{ClearingState, State, TransferringState};
use crate::transfer::{pass_through, refer, refused, reinvite, transferor};
use primitives::clock::Instant;
use schema::Referral;
use sip::{Message, Method};
use std::sync::Arc;
use std::time::Duration;

/// How long after the answer an RTP timeout is ignored, because it may stem from silence during ringing.
const RTP_TIMEOUT_GRACE: Duration = Duration::from_secs(10);
/// How much longer than usual a BYE is retransmitted to a party that a partition may have cut off.
const PARTITION_BYE_EXTRA_TIME: Duration = Duration::from_secs(90);

impl ConnectedCall {
    /// Whether the call was answered so recently that an RTP timeout may stem from the ringing phase and should be
    /// ignored. The relay reports the timeout again if it persists.
    pub(super) fn has_just_begun(&self, env: &NodeContextWithTime<'_>) -> bool {
        env.now.mono.since(self.answered) < RTP_TIMEOUT_GRACE
    }

    pub(super) fn poll_timeout(&self, core: &CommonState) -> Option<Instant> {
        let lost = self.is_lost(core).then_some(Instant::ORIGIN);
        let reinvite = core.change.reinvite.as_ref().and_then(|reinvite| reinvite.at);
        let owed = [lost, reinvite, transferor::poll_timeout(core)].into_iter().flatten();
        session_timers::poll_timeout(core).into_iter().chain(owed).chain([self.until]).min()
    }

    /// Whether the call has lost a party and must end: the party hung up because of a transfer, which was then rolled
    /// back when the call was restored from its checkpoint.
    pub(crate) fn is_lost(&self, core: &CommonState) -> bool {
        self.left.is_none() && core.paths.first().is_some_and(|path| path.legs.iter().any(|leg| leg.gone))
    }

    pub(crate) fn on_event(
        self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> State {
        let state = match event {
            StateMachineEvent::Request(request) => self.on_request(core, env, &request),
            StateMachineEvent::Response { about, message } => self.on_result(core, env, about, Some(&message)),
            StateMachineEvent::Lost { about, .. } => self.on_result(core, env, about, None),
            StateMachineEvent::Acknowledged { side, late, message } => {
                if let Some(client) = late {
                    forward::late_answer(core, env, side, client, &message);
                }
                // A checkpoint has our 2xx to a party that sent Replaces until its ACK.
                let has_changed = late.is_some() || core.paths[0].leg(side).guest.is_some();
                core.out.extend(has_changed.then_some(Effect::Checkpoint(CheckpointKind::SessionChanged)));
                State::Connected(self)
            }
            StateMachineEvent::Unacknowledged { .. } => self.end(core, env, 102, "no ack"),
            StateMachineEvent::Cancelled { server, reason } => {
                forward::cancel(core, env, server, reason.as_deref());
                State::Connected(self)
            }
            StateMachineEvent::MediaSilent { .. } if self.has_just_begun(env) => State::Connected(self),
            // A party with silence suppression sends nothing while it listens to the switch.
            StateMachineEvent::MediaSilent { since } if let Some(side) = core.media.listener() => {
                core.media.note_sign(since);
                caller_probe::ask_in(core, env, side, 0);
                State::Connected(self)
            }
            StateMachineEvent::MediaSilent { since } => self.ended_at(since).end(core, env, 102, "no media"),
            StateMachineEvent::Hangup { reason } => self.cut_off(core, env, reason),
            StateMachineEvent::ForkAnswered { attempt } => {
                self.record_fork(core, env, attempt);
                State::Connected(self)
            }
            StateMachineEvent::Timer => self.on_timer(core, env),
            StateMachineEvent::Invite { .. }
            | StateMachineEvent::Admitted(_)
            | StateMachineEvent::DeliveryChecked(_)
            | StateMachineEvent::EgressAcquired { .. }
            | StateMachineEvent::Anchored(_)
            | StateMachineEvent::Replied(..)
            | StateMachineEvent::MediaFreed(_) => State::Connected(self),
        };
        if let State::Connected(call) = state { call.settle(core, env) } else { state }
    }

    /// Handles the response to a request of ours, or the lack of one, which counts as a 408 (RFC 3261 §8.1.3.1).
    fn on_result(
        mut self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        about: OutgoingRequestRef,
        response: Option<&Message>,
    ) -> State {
        let code = response.map_or(408, |response| response.code().unwrap_or(0));
        match (about.purpose, response) {
            (RequestPurpose::Bridge { server }, None) => forward::lost(core, env, server),
            (RequestPurpose::Bridge { server }, Some(response)) => {
                forward::response(core, env, about.client, server, response);
                // The other leg no longer knows the session, whatever response was forwarded.
                if code == 481 && matches!(response.method(), Method::Invite | Method::Update) {
                    return self.end(core, env, 102, "dialog gone");
                }
            }
            (RequestPurpose::Refresh(side), _) => match (code, response) {
                (0..200, _) => {}
                (200..300, Some(response)) => reinvite::on_refreshed(core, env, side, about.client, response),
                // RFC 4028 §10 would end the call at once, but a single response may have been lost.
                (408, _) if session_timers::unanswered(core, env, side) => {}
                (408, _) | (_, None) => return self.end(core, env, 102, "session refresh unanswered"),
                (481, _) => return self.end(core, env, 102, "dialog gone"),
                (_, Some(response)) => session_timers::refused(core, env, side, response),
            },
            (RequestPurpose::AfterTransfer(side), Some(response)) => {
                if let Err(reason) = reinvite::on_response(core, env, side, about.client, response) {
                    return self.end(core, env, 88, reason);
                }
            }
            (RequestPurpose::AfterTransfer(_), None) if !reinvite::on_lost(core) => {
                return self.end(core, env, 102, "party does not answer");
            }
            (RequestPurpose::Notify, _) => transferor::end(core, env),
            (RequestPurpose::AfterTakeover(_) | RequestPurpose::MediaRestart, Some(response)) => {
                core.meet_stray(env, about.client, response)
            }
            (RequestPurpose::StillWaits, _)
                if let Some(side) = self.audio_watch().and_then(|it| it.probed_side(about.client)) =>
            {
                if code == 481 && core.media.company().next().is_none() {
                    core.paths[0].leg_mut(side).gone = true;
                    return self.end(core, env, 41, CDR_REASON_ENDED_WHILE_DOWN);
                }
                self.audio_watch_mut().on_response(env.now.mono, side, code);
            }
            // The probe of a silent listener. A proxy may respond for a party that is gone.
            (RequestPurpose::StillWaits, _) if let Some(since) = core.media.last_sign().filter(|_| code >= 200) => {
                if matches!(code, 404 | 408 | 410 | 480 | 481 | 502..=504) {
                    return self.ended_at(since).end(core, env, 102, "no media");
                }
                core.media.note_sign(env.now);
            }
            _ => {}
        }
        State::Connected(self)
    }

    fn on_request(
        self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        request: &IncomingRequest,
    ) -> State {
        let IncomingRequest { server, side, ref message, .. } = *request;
        let method = message.method();
        match (method, refer::policy(core, side)) {
            (Method::Bye, _) => return self.on_bye(core, env, request),
            (Method::Invite, _) if message.to_tag().is_none() && self.left.is_none_or(|(gone, _)| gone == side) => {
                forward::request(core, env, request, None);
            }
            _ if let Some(code) = self.unheard(side, method) => core.refuse(env, server, code),
            (Method::Refer, policy)
                if (policy == Referral::Refuse || self.callees().any(CdrCalleeFields::has_most_charges))
                    && !refer::is_emergency(core, env, side, message) =>
            {
                let reason = if policy == Referral::Refuse { "not allowed on the trunk" } else { "too many transfers" };
                refused::reject(core, env, request, &refused::because(603, reason));
            }
            // Allow one transfer at a time.
            (Method::Refer, _) if core.change.transfer.is_some() => core.refuse(env, server, 491),
            (Method::Refer, Referral::Pass)
                if !replaces::names_dialog(message) && pass_through::pass(core, env, request) => {}
            (Method::Refer, _) => return TransferringState::refer(self, core, env, request),
            _ => forward::request(core, env, request, None),
        }
        State::Connected(self)
    }

    fn on_bye(
        mut self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        request: &IncomingRequest,
    ) -> State {
        let IncomingRequest { server, side, ref message, .. } = *request;
        if crate::bridge::continue_without(core, &mut self, side) {
            core.refuse(env, server, 200);
            core.depart(env, side);
            self.left.get_or_insert((side, env.now));
            return State::Connected(self);
        }
        let is_estimate =
            (core.is_linked(side) && self.misses_linked_party(env)) || self.may_have_moved(core, env.now.mono);
        let reason = if is_estimate { CDR_REASON_ENDED_WHILE_DOWN } else { "bye" };
        // `release` determines `ended_by` for each row.
        let ending = EndCause::new(200, message.q850().unwrap_or(16), EndedBy::Switch, reason);
        // Record the end before the 200, so that charging stops even if this node fails.
        ClearingState::note_end(core, env, &self, Some(side), &ending);
        core.refuse(env, server, 200);
        ClearingState::release(core, env, &self, Some(side), &ending, ByeReason::Passed(Arc::clone(message)))
    }

    /// The status for rejecting a request from `side` while one party has hung up and its replacement is pending;
    /// `None` if both parties are present, or if the request can be answered on its own leg.
    pub(super) fn unheard(&self, side: MediaSide, method: Method) -> Option<u16> {
        let (gone, _) = self.left?;
        if gone == side {
            Some(481)
        } else if matches!(method, Method::Invite | Method::Update | Method::Options) {
            None
        } else if method == Method::Refer {
            Some(491)
        } else {
            Some(480)
        }
    }

    /// Joins the sender of an INVITE with Replaces once the other party has accepted it. If the request has failed, the
    /// party that was to be replaced gets its media settings back.
    fn settle(mut self: Box<Self>, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        let Some(pending) = &core.change.replacement else { return State::Connected(self) };
        if pending.accepted.is_some() {
            let (party, leg) =
                (JoiningParty { side: pending.side, invite: Some(pending.server), attempt: None }, pending.leg.clone());
            *self = join(core, env, party, Some((&self, leg)));
        } else if replaces::pending_invite(core).is_none() {
            pending.former.iter().for_each(|former| core.media.revert(pending.side, former));
            core.change.replacement = None;
            core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
            return self.unless_left(core, env);
        }
        State::Connected(self)
    }

    /// Handles a failed attempt to replace a party: ends the call if that party has already hung up.
    pub(super) fn unless_left(self: Box<Self>, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        match self.left.filter(|(side, _)| !core.is_leaving(*side)) {
            Some((side, _)) => {
                let ending = EndCause::new(200, 16, EndedBy::Switch, "bye");
                ClearingState::release(core, env, &self, Some(side), &ending, ByeReason::Unspecified)
            }
            None => State::Connected(self),
        }
    }

    fn on_timer(self: Box<Self>, core: &mut CommonState, env: &NodeContextWithTime<'_>) -> State {
        if self.is_lost(core) {
            return self.end(core, env, 41, "transfer lost");
        }
        if env.now.mono >= self.until {
            return self.end(core, env, 16, "duration limit");
        }
        transferor::end(core, env);
        reinvite::on_timer(core, env);
        match session_timers::on_timer(core, env) {
            Some(_) => self.end(core, env, 102, "session expired"),
            None => State::Connected(self),
        }
    }

    /// Ends the call from the switch. Both legs get a BYE, because a party that seems gone may still be there.
    pub(crate) fn end(
        self: Box<Self>,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        q850: u16,
        reason: &str,
    ) -> State {
        let ending = EndCause::new(200, q850, EndedBy::Switch, reason);
        // A node without a lease holds back the BYEs and all later effects, and may drop the call without them.
        ClearingState::note_end(core, env, &self, None, &ending);
        self.release(core, env, &ending, ByeReason::cause(q850))
    }

    /// Ends the call on the switch's initiative, for example at an operator's request. The BYEs carry `reason` as text,
    /// because neither party caused the end.
    fn cut_off(self: Box<Self>, core: &mut CommonState, env: &NodeContextWithTime<'_>, reason: &str) -> State {
        let ending = EndCause::new(200, 16, EndedBy::Switch, reason);
        let why = ByeReason::Ours(format!("Q.850;cause=16;text=\"{reason}\"").into());
        if !core.end.has_run_dry {
            ClearingState::note_end(core, env, &self, None, &ending);
        }
        self.release(core, env, &ending, why)
    }

    fn release(
        &self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        ending: &EndCause,
        why: ByeReason,
    ) -> State {
        let state = ClearingState::release(core, env, self, None, ending, why);
        if self.audio_watch().is_some_and(|watch| watch.is_interrupted) {
            core.tx
                .clients
                .iter_mut()
                .filter(|it| it.method == Method::Bye)
                .for_each(|bye| bye.prolong(PARTITION_BYE_EXTRA_TIME));
        }
        state
    }
}
