//! Waiting for external servers before routing, one inquiry at a time and each with its own deadline.
//!
//! The call already has its ingress channel, so a trunk's CPS limit also limits the inquiries. Emergency calls and
//! their callbacks never wait here.

use crate::context::Env;
use crate::core::Core;
use crate::core::event::Event;
use crate::effect::{Effect, Point};
use crate::inquiry::{Inquiry, Reply};
use crate::records::charging::Ending;
use crate::setup::lookups::{self, Rejected};
use crate::setup::portability;
use crate::setup::shaken;
use crate::state::{Calling, Clearing, State};
use primitives::clock::Instant;
use std::time::Duration;

/// The state of a call that is waiting for the reply to an inquiry.
#[derive(Clone, Debug)]
pub(crate) struct Inquiring {
    /// When the caller started waiting.
    since: Instant,
    pub(super) until: Instant,
    id: u32,
    inquiry: Inquiry,
}

impl Inquiring {
    /// Makes the inquiries that apply to a new call, and then routes it. The caller has been waiting since `since`.
    pub(crate) fn enter(core: &mut Core, env: &Env<'_>, since: Instant) -> State {
        let Some(caller) = &core.caller else { return State::Over };
        if caller.emergency || caller.is_callback() || env.view.may_be_emergency(&caller.called) {
            return Calling::plan(core, env, Ok(()), since);
        }
        portability::read_invite(core, env);
        let missing = shaken::missing_certificates(core, env);
        if missing.is_empty() {
            return Self::verify(core, env, since);
        }
        Self::wait(core, env, since, Inquiry::Certificates(missing), shaken::CERTIFICATE_WAIT)
    }

    /// Verifies the caller's signature with the certificates that the node has. This comes before the lookups, which
    /// may cost money.
    fn verify(core: &mut Core, env: &Env<'_>, since: Instant) -> State {
        match shaken::verify(core, env) {
            Ok(()) => Self::proceed(core, env, since),
            Err(failure) => Clearing::refused(core, env, failure.code(), 21, &failure.to_string()),
        }
    }

    /// Makes the next inquiry, or routes the call if there is none. The call's results so far decide which one is next,
    /// so a node that takes over repeats only the one that was pending.
    fn proceed(core: &mut Core, env: &Env<'_>, since: Instant) -> State {
        if let Some(request) = core.caller.as_deref().and_then(|caller| lookups::next(env, caller)) {
            let timeout = request.timeout();
            return Self::wait(core, env, since, Inquiry::Lookup(request), timeout);
        }
        Calling::plan(core, env, Ok(()), since)
    }

    fn wait(core: &mut Core, env: &Env<'_>, since: Instant, inquiry: Inquiry, timeout: Duration) -> State {
        let id = core.number();
        // After our 100 the caller no longer retransmits, so no other node would learn of the call.
        core.out.push_back(Effect::Checkpoint(Point::C1));
        core.out.push_back(Effect::Inquire { id, inquiry: Box::new(inquiry.clone()) });
        State::Inquiring(Box::new(Self { since, until: env.now.mono + timeout, id, inquiry }))
    }

    /// Uses the reply, or its absence at the deadline.
    fn conclude(self, core: &mut Core, env: &Env<'_>, reply: Option<Reply>) -> State {
        let concluded = match (self.inquiry, reply) {
            (Inquiry::Certificates(_), _) => return Self::verify(core, env, self.since),
            (Inquiry::Lookup(request), reply) => lookups::conclude(core, env, &request, reply),
        };
        match concluded {
            Ok(()) => Self::proceed(core, env, self.since),
            Err(Rejected { code, q850, reason }) => Clearing::refused(core, env, code, q850, reason),
        }
    }

    pub(super) fn on_event(self: Box<Self>, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        match event {
            Event::Replied(id, reply) if id == self.id => self.conclude(core, env, Some(*reply)),
            Event::Timer if env.now.mono >= self.until => self.conclude(core, env, None),
            Event::Cancelled { .. } => Clearing::ended_early(core, env, None, &Ending::cancelled()),
            Event::Hangup { reason } => Clearing::refused(core, env, 503, 41, reason),
            Event::Timer
            | Event::Invite { .. }
            | Event::Request { .. }
            | Event::Response { .. }
            | Event::Lost { .. }
            | Event::Acknowledged { .. }
            | Event::Unacknowledged { .. }
            | Event::Admitted(_)
            | Event::EgressAcquired { .. }
            | Event::Anchored(_)
            | Event::MediaSilent { .. }
            | Event::Replied(..)
            | Event::MediaFreed(_) => State::Inquiring(self),
        }
    }
}
