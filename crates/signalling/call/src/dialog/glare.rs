//! Offers that cross each other (RFC 3261 §14.1, RFC 3311 §5.2, RFC 5407 §3.1.5).

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::transactions::{RequestPurpose, UnackedAnswer};
use crate::effect::MediaSide;
use sip::{Message, Method, Name};
use std::time::Duration;

/// Detects glare: returns 491 or 500 if the request's offer would collide with a pending one, or `None` if it may
/// proceed (RFC 3261 §14.2, RFC 3311 §5.2).
pub(crate) fn glare(core: &CommonState, side: MediaSide, path: usize, message: &Message) -> Option<u16> {
    let mut reinvites = core.tx.clients.iter().filter(|client| client.is_reinviting());
    let invite_pending = reinvites.clone().next().is_some();
    // A session refresh re-INVITE of ours repeats our SDP.
    let is_refreshing = reinvites.any(|client| matches!(client.purpose, RequestPurpose::Refresh(_)));
    let late_pending = core.tx.answers.iter().any(|answer| !answer.machine.is_over() && answer.late.is_some());
    let is_invite = message.method() == Method::Invite;
    if !is_invite && !message.has_sdp() {
        return None;
    }
    if core.paths.get(path).is_some_and(|path| path.leg(side).dialog.is_early()) && is_invite {
        return Some(500);
    }
    match core.media.open_offer() {
        Some(from) if from == side => Some(500),
        Some(_) => Some(491),
        None if is_invite && (invite_pending || late_pending) => Some(491),
        None if is_refreshing || comes_too_soon(core, side, message) => Some(491),
        None => None,
    }
}

/// The wait before our request to `side` is repeated after a 491: 2.1–4 s if we chose the Call-ID, and otherwise up to
/// 2 s (RFC 3261 §14.1).
pub(crate) fn back_off(core: &mut CommonState, side: MediaSide) -> Duration {
    let owns = core.paths.first().is_some_and(|path| path.leg(side).attempt > 0);
    Duration::from_millis(core.rng.next() % 1_900 + if owns { 2_100 } else { 0 })
}

pub(crate) fn refuse_glare(core: &mut CommonState, env: &NodeContextWithTime<'_>, server: u32, code: u16) {
    let wait = Some(core.rng.next() % 10).filter(|_| code == 500);
    core.refuse_with(env, server, code, |reply| wait.iter().for_each(|seconds| reply.add(Name::RetryAfter, seconds)));
}

/// Whether a request would reach the other party before that party has acknowledged our 2xx (RFC 5407 §3.1.5). Some
/// user agents send a re-INVITE or REFER right after answering, and a party that has not yet received the 2xx has no
/// dialog (RFC 3261 §14.1). A new offer must also wait for an ACK that carries the answer to the previous one.
fn comes_too_soon(core: &CommonState, side: MediaSide, message: &Message) -> bool {
    let asks = matches!(message.method(), Method::Invite | Method::Refer)
        || (message.method() == Method::Update && message.has_sdp());
    let waits =
        |answer: &UnackedAnswer| !answer.machine.is_over() && (answer.side == side.other() || answer.late.is_some());
    asks && core.tx.answers.iter().any(|answer| waits(answer))
}

impl CommonState {
    /// Defers a request that has overtaken the ACK of our 2xx until that ACK arrives, and returns `None` for it. Other
    /// events are returned unchanged. No response is sent meanwhile, so over UDP the request is retransmitted if this
    /// node fails. Only one request is deferred; [`glare`] handles a second one.
    pub(crate) fn hold_back(&mut self, event: StateMachineEvent) -> Option<StateMachineEvent> {
        if self.deferred.held.is_some() || !self.is_too_soon(&event) {
            return Some(event);
        }
        self.deferred.held = Some(Box::new(event));
        None
    }

    /// Returns the request that was deferred until the ACK of our 2xx, once it may proceed.
    pub(crate) fn let_on(&mut self, env: &NodeContextWithTime<'_>) -> Option<StateMachineEvent> {
        if self.deferred.held.as_ref().is_none_or(|event| self.is_too_soon(event)) {
            return None;
        }
        let event = *self.deferred.held.take()?;
        self.make_room(env, event)
    }

    fn is_too_soon(&self, event: &StateMachineEvent) -> bool {
        let StateMachineEvent::Request(IncomingRequest { side, message, .. }) = event else { return false };
        // An INVITE with Replaces waits until the dialog that it replaces is complete.
        let is_unfinished =
            || self.setup.invite.is_some() || self.tx.answers.iter().any(|answer| !answer.machine.is_over());
        comes_too_soon(self, *side, message) || (message.to_tag().is_none() && is_unfinished())
    }
}
