//! Offers that cross each other (RFC 3261 §14.1, RFC 3311 §5.2, RFC 5407 §3.1.5).

use crate::context::Env;
use crate::core::Core;
use crate::core::event::Event;
use crate::core::transactions::{Answer, Purpose};
use crate::effect::MediaSide;
use sip::{Message, Method, Name};

/// Detects glare: returns 491 or 500 if the request's offer would collide with a pending one, or `None` if it may
/// proceed (RFC 3261 §14.2, RFC 3311 §5.2).
pub(crate) fn glare(core: &Core, side: MediaSide, path: usize, message: &Message) -> Option<u16> {
    // The INVITE of a transfer or to a recorder belongs to another dialog.
    let invite_pending = core.tx.clients.iter().any(|client| {
        let apart = matches!(client.purpose, Purpose::Abandoned | Purpose::Setup | Purpose::Siprec);
        client.method == Method::Invite && !apart && client.is_needed()
    });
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
        None if refreshing(core) || comes_too_soon(core, side, message) => Some(491),
        None => None,
    }
}

/// Whether a session refresh re-INVITE of ours, which repeats our SDP, is pending.
fn refreshing(core: &Core) -> bool {
    core.tx.clients.iter().any(|client| {
        client.method == Method::Invite && matches!(client.purpose, Purpose::Refresh(_)) && client.is_needed()
    })
}

pub(crate) fn refuse_glare(core: &mut Core, env: &Env<'_>, server: u32, code: u16) {
    let seconds = core.rng.next() % 10;
    let Some(mut reply) = core.reply(server, code, "") else { return };
    if code == 500 {
        reply.add(Name::RetryAfter, seconds);
    }
    core.respond(env, server, code, reply.finish());
}

/// Whether a request would reach the other party before that party has acknowledged our 2xx (RFC 5407 §3.1.5). Some
/// user agents send a re-INVITE or REFER right after answering, and a party that has not yet received the 2xx has no
/// dialog (RFC 3261 §14.1). A new offer must also wait for an ACK that carries the answer to the previous one.
fn comes_too_soon(core: &Core, side: MediaSide, message: &Message) -> bool {
    let asks = matches!(message.method(), Method::Invite | Method::Refer)
        || (message.method() == Method::Update && message.has_sdp());
    let waits = |answer: &Answer| !answer.machine.is_over() && (answer.side == side.other() || answer.late.is_some());
    asks && core.tx.answers.iter().any(|answer| waits(answer))
}

impl Core {
    /// Defers a request that has overtaken the ACK of our 2xx until that ACK arrives, and returns `None` for it. Other
    /// events are returned unchanged. No response is sent meanwhile, so over UDP the request is retransmitted if this
    /// node fails. Only one request is deferred; [`glare`] handles a second one.
    pub(crate) fn hold_back(&mut self, event: Event) -> Option<Event> {
        if self.held.is_some() || !self.is_too_soon(&event) {
            return Some(event);
        }
        self.held = Some(Box::new(event));
        None
    }

    /// Returns the request that was deferred until the ACK of our 2xx, once it may proceed.
    pub(crate) fn let_on(&mut self) -> Option<Event> {
        if self.held.as_ref().is_none_or(|event| self.is_too_soon(event)) {
            return None;
        }
        let event = *self.held.take()?;
        self.make_room(event)
    }

    fn is_too_soon(&self, event: &Event) -> bool {
        let Event::Request { side, message, .. } = event else { return false };
        // An INVITE with Replaces waits until the dialog that it replaces is complete.
        let is_unfinished = || self.invite.is_some() || self.tx.answers.iter().any(|answer| !answer.machine.is_over());
        comes_too_soon(self, *side, message) || (message.to_tag().is_none() && is_unfinished())
    }
}
