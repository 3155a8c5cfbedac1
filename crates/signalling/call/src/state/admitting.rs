//! Waiting for a channel of the ingress trunk or calling user, and before that for the check of a forwarded caller ID.

use crate::context::Env;
use crate::core::Core;
use crate::core::event::Event;
use crate::effect::{Delivery, Effect};
use crate::records::charging::Ending;
use crate::state::{Calling, Clearing, Inquiring, State};
use primitives::clock::Instant;

/// Waiting for the ingress channel or the caller ID check.
#[derive(Clone, Debug)]
pub(crate) struct Admitting {
    /// When the caller started waiting.
    since: Instant,
    pub(crate) until: Instant,
    /// The original caller ID of a forwarded call is still being verified, so the ingress channel has not been
    /// requested yet.
    pub(crate) is_checking_delivery: bool,
}

impl Admitting {
    /// Creates the state for a caller that has been waiting since `since`.
    pub(crate) fn new(env: &Env<'_>, since: Instant) -> Self {
        Self { since, until: env.now.mono + env.settings.max_wait, is_checking_delivery: false }
    }

    /// Requests the caller's channel, or routes the call at once if it needs none.
    pub(super) fn enter(core: &mut Core, env: &Env<'_>, since: Instant) -> State {
        let caller = core.caller.as_ref().filter(|caller| caller.needs_channel(env));
        match caller.and_then(|caller| caller.source.place(env.view)) {
            Some(place) => {
                core.resources.admit(&mut core.out, place);
                State::Admitting(Self::new(env, since))
            }
            None => Inquiring::enter(core, env, since),
        }
    }

    /// Asks the cluster to verify the original caller ID of a call that a PBX forwards, before the ingress channel is
    /// requested.
    pub(super) fn check_delivery(core: &mut Core, env: &Env<'_>, claim: Delivery) -> State {
        core.out.push_back(Effect::CheckDelivery(claim));
        State::Admitting(Self { is_checking_delivery: true, ..Self::new(env, env.now.mono) })
    }

    pub(crate) const fn since(&self) -> Instant {
        self.since
    }

    pub(super) fn on_event(self, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        match event {
            Event::Admitted(_) if self.is_checking_delivery => Self::enter(core, env, self.since),
            Event::Admitted(Ok(())) => Inquiring::enter(core, env, self.since),
            Event::Admitted(result) => Calling::plan(core, env, result, self.since),
            Event::Cancelled { .. } => Clearing::ended_early(core, env, None, &Ending::cancelled()),
            Event::Hangup { reason } => Clearing::refused(core, env, 503, 41, reason),
            Event::Timer if env.now.mono >= self.until => Clearing::refused(core, env, 503, 41, "trunk did not answer"),
            Event::Timer
            | Event::Invite { .. }
            | Event::Request { .. }
            | Event::Response { .. }
            | Event::Lost { .. }
            | Event::Acknowledged { .. }
            | Event::Unacknowledged { .. }
            | Event::EgressAcquired { .. }
            | Event::Anchored(_)
            | Event::MediaSilent { .. }
            | Event::Replied(..)
            | Event::MediaFreed(_) => State::Admitting(self),
        }
    }
}
