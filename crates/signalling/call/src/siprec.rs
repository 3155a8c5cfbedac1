//! SIPREC (RFC 7866): the call is the client of a recording session, a further dialog that sends each leg's audio to a
//! recorder. It has one session per recorder.
//!
//! The call's states know nothing of it. After each input, [`update_sessions`] compares the session with the call
//! (answered, paused, who the parties are) and sends whatever request brings it up to date.

mod client;
mod participants;
mod server;
mod stored;
mod streams;

pub(crate) use stored::{StoredSiprec, take_over};

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::{NoResponseCause, StateMachineEvent};
use crate::core::siprec::{Participants, SdpOrigin, SiprecSession, SiprecStreams, SiprecWait};
use crate::effect::siprec::{SiprecFailure, SiprecRequest};
use crate::effect::{CheckpointKind, Effect};
use crate::input::SiprecReply as Reply;
use crate::media::CDR_REASON_RECORDING_FAILED;
use primitives::backoff::Backoff;
use primitives::clock::Instant;
use schema::{Name, Trunk};
use sip::{Flow, Message};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use streams::SiprecAcceptedStream;

/// The interval of the OPTIONS requests that check an established session. RTP does not show that a recorder has died.
const SIPREC_OPTIONS_INTERVAL: Duration = Duration::from_secs(20);
/// The longest pause between attempts to reach a recorder.
const MAX_SIPREC_RETRY_DELAY: Duration = Duration::from_secs(30);

fn sessions(core: &CommonState) -> impl Iterator<Item = &SiprecSession> {
    core.siprec.as_deref().into_iter().flatten()
}

fn each_session(core: &mut CommonState, mut act: impl FnMut(&mut SiprecSession, &mut CommonState)) {
    if let Some(mut sessions) = core.siprec.take() {
        sessions.iter_mut().for_each(|session| act(session, core));
        core.siprec = Some(sessions);
    }
}

/// Starts the recording sessions that an answered call needs, and takes each session's next step.
pub(crate) fn update_sessions(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    // The recorder stays with the former node for as long as the call may go back there.
    if core.takeover.is_tentative {
        return;
    }
    for recorder in core.media.recorder_trunks() {
        if sessions(core).all(|session| *session.trunk.name != *recorder) {
            core.siprec.get_or_insert_default().push(SiprecSession::new(context, recorder, Participants::default()));
        }
    }
    each_session(core, |session, core| session.advance_session(core, context));
}

/// When [`update_sessions`] is due.
pub(crate) fn poll_timeout(core: &CommonState) -> Option<Instant> {
    let timers = sessions(core).flat_map(|session| {
        let is_timed = match session.awaited {
            SiprecWait::Time => core.resources.has_relay_ports() && !core.takeover.is_tentative,
            SiprecWait::Response(_) => true,
            SiprecWait::Hops | SiprecWait::Ports => false,
        };
        [is_timed.then_some(session.due), session.answer.as_ref().and_then(|answer| answer.machine.poll_timeout())]
    });
    timers.flatten().min()
}

pub(crate) fn on_reply(core: &mut CommonState, context: &NodeContextWithTime<'_>, (recorder, reply): (Name, Reply)) {
    each_session(core, |session, core| match (&reply, session.awaited) {
        _ if session.trunk.name != recorder => {}
        (Reply::Located(hops), SiprecWait::Hops) => {
            session.hops = hops.clone().into();
            session.awaited = SiprecWait::Time;
            if session.hops.is_empty() {
                session.end_and_schedule_retry(core, context, SiprecFailure::Unreachable);
            }
        }
        (Reply::Opened(Some(ports)), SiprecWait::Ports) => {
            if let Some(streams) = &mut session.streams {
                streams.ports = *ports;
            }
            session.awaited = SiprecWait::Time;
        }
        (Reply::Opened(None), SiprecWait::Ports) | (Reply::Forbidden, _) => {
            session.end_and_schedule_retry(core, context, SiprecFailure::Media)
        }
        (Reply::Located(_) | Reply::Opened(_), _) => {}
    });
}

/// Handles a response to a request with [`crate::core::transactions::RequestPurpose::Siprec`], or the lack of one.
pub(crate) fn on_result(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    result: Result<&Message, NoResponseCause>,
) {
    each_session(core, |session, core| match result {
        _ if session.awaited != SiprecWait::Response(client) => {}
        Ok(response) => session.on_response(core, context, client, response),
        Err(loss) => session.on_no_response(core, context, client, loss),
    });
}

/// Whether a request belongs to a recording session's dialog.
pub(crate) fn belongs_to_a_session(core: &CommonState, request: &Message) -> bool {
    sessions(core).any(|session| session.is_in_dialog(request))
}

/// Handles a new request, or an ACK, for which [`belongs_to_a_session`] holds.
pub(crate) fn on_request(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    request: &Arc<Message>,
    flow: &Flow,
) {
    each_session(core, |session, core| {
        if session.is_in_dialog(request) {
            session.on_request(core, context, request, flow);
        }
    });
}

/// Ends the recording sessions of a call that is ending.
pub(crate) fn end_sessions(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    each_session(core, |session, core| session.hang_up(core, context));
    core.siprec = None;
}

impl SiprecSession {
    fn new(context: &NodeContextWithTime<'_>, recorder: &str, participants: Participants) -> Self {
        Self {
            // The trunk of a long call may have been deleted.
            trunk: context.view.trunk(recorder).cloned().unwrap_or_else(|| Arc::new(Trunk::named(recorder))),
            participants,
            hops: VecDeque::new(),
            leg: None,
            origin: SdpOrigin::default(),
            streams: None,
            awaited: SiprecWait::Time,
            due: context.now.mono,
            is_paused: false,
            is_outdated: true,
            failures: 0,
            answer: None,
        }
    }

    fn send_relay_request(&self, core: &mut CommonState, request: SiprecRequest) {
        core.effects.push_back(Effect::Siprec(Box::new((self.trunk.name.clone(), request))));
    }

    fn is_in_dialog(&self, request: &Message) -> bool {
        self.leg.as_ref().is_some_and(|leg| leg.dialog.matches(request))
    }

    fn advance_session(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        let now = context.now.mono;
        self.retransmit_answer(core, now);
        if let (SiprecWait::Response(client), true) = (self.awaited, self.due <= now) {
            self.on_no_response(core, context, client, NoResponseCause::Timeout);
        }
        let has_new_party = self.participants.note_joined_parties(core, context.now.wall, self.trunk.is_trusted());
        let is_paused = core.media.is_recorder_paused(&self.trunk.name);
        if std::mem::replace(&mut self.is_paused, is_paused) != is_paused || has_new_party {
            self.schedule_reinvite(now);
        }
        if has_new_party && self.leg.is_some() {
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        // After a takeover, the streams need this node's relay session.
        while self.awaited == SiprecWait::Time && self.due <= now && core.resources.has_relay_ports() {
            if let Err(failure) = self.take_next_step(core, context) {
                self.end_and_schedule_retry(core, context, failure);
            }
        }
    }

    /// Schedules a re-INVITE.
    fn schedule_reinvite(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.is_outdated, true) && self.leg.is_some() && self.awaited == SiprecWait::Time {
            self.due = now;
        }
    }

    fn take_next_step(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Result<(), SiprecFailure> {
        let next_hop = self.hops.front().map(|hop| (hop.transport, hop.remote));
        let Some((transport, remote)) = self.leg.as_ref().map(|leg| (leg.flow.transport, leg.flow.remote)).or(next_hop)
        else {
            // The operator may have corrected the trunk since the last attempt.
            self.trunk = context.view.trunk(&self.trunk.name).unwrap_or(&self.trunk).clone();
            if self.trunk.is_disabled(context.now.wall) {
                return Err(SiprecFailure::Unreachable);
            }
            let seed = core.rng.next_u64();
            self.send_relay_request(core, SiprecRequest::Locate { trunk: self.trunk.clone(), seed });
            self.awaited = SiprecWait::Hops;
            return Ok(());
        };
        if self.streams.is_none() {
            let streams = SiprecStreams::new(core, context, &self.trunk, transport).ok_or(SiprecFailure::Media)?;
            self.send_relay_request(core, SiprecRequest::Open { peer: remote.ip(), keys: streams.keys.clone() });
            self.streams = Some(streams);
            self.awaited = SiprecWait::Ports;
            return Ok(());
        }
        if self.leg.is_none() || self.is_outdated {
            self.send_invite(core, context)
        } else {
            self.send_probe(core, context)
        }
    }

    /// Ends the failed session, and schedules the next attempt: at once if another hop remains or an established
    /// session has failed for the first time. Otherwise a call that requires this recorder ends.
    fn end_and_schedule_retry(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        failure: SiprecFailure,
    ) {
        let was_established = self.leg.is_some() || failure == SiprecFailure::Ended;
        self.hang_up(core, context);
        self.send_relay_request(core, SiprecRequest::Report { failure: Some(failure) });
        self.hops.pop_front();
        self.awaited = SiprecWait::Time;
        self.due = context.now.mono;
        if was_established {
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        if !self.hops.is_empty() {
            return;
        }
        self.failures = self.failures.saturating_add(1);
        if !was_established || self.failures > 1 {
            self.due = context.now.mono
                + Backoff::new(Duration::from_secs(2), MAX_SIPREC_RETRY_DELAY).delay_after(self.failures);
            if core.media.is_recorder_required(&self.trunk.name) && !core.has_emergency_exemption() {
                core.events.push_back(StateMachineEvent::Hangup { reason: CDR_REASON_RECORDING_FAILED });
            }
        }
    }

    /// Reads the streams that the SDP of a message from the recorder accepts; `None` if it accepts neither.
    fn read_accepted_streams(&self, message: &Message) -> Option<[Option<SiprecAcceptedStream>; 2]> {
        let sdp = sip::sdp::SessionDescription::from_bytes(message.sdp()?).ok()?;
        self.streams.as_ref()?.read_accepted_streams(&sdp, self.leg.as_ref()?.flow.remote.ip().to_canonical())
    }

    /// Directs the streams as the recorder's SDP asks.
    fn apply_recorder_stream_targets(&self, core: &mut CommonState, accepted: &[Option<SiprecAcceptedStream>; 2]) {
        let Some(leg) = &self.leg else { return };
        let targets = accepted.map(|stream| stream.filter(|stream| stream.receives).map(|stream| stream.target));
        self.send_relay_request(core, SiprecRequest::Aim { host: leg.flow.remote.ip().to_canonical(), targets });
    }
}
