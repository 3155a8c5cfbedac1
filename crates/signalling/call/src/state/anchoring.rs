//! Allocates relay ports once the attempt has a channel, then sends leg B's INVITE. A later attempt needs new ports
//! only if its hop uses another address family.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::encryption::Unfit;
use crate::core::event::Event;
use crate::effect::{Effect, Point, Port, Wanted};
use crate::media::place;
use crate::record::EndedBy;
use crate::setup::write_invite;
use crate::state::{Acquiring, Clearing, State, Trying};
use primitives::clock::Instant;
use trunk::Failure;

/// The state of a call that is waiting for relay ports.
#[derive(Clone, Debug)]
pub(crate) struct Anchoring {
    pub(super) until: Instant,
    pub(crate) attempt: Try,
    /// The number of streams for which ports were requested.
    streams: usize,
}

impl Anchoring {
    /// Requests relay ports if the attempt needs any that the call does not have yet.
    pub(super) fn enter(core: &mut Core, env: &Env<'_>, mut attempt: Try) -> State {
        write_invite::prepare(core, env, &mut attempt);
        let ports = wanted(core, &attempt);
        if ports.iter().flatten().all(Port::fits) {
            return start(core, env, attempt);
        }
        Self::request(core, env, attempt, ports)
    }

    fn request(core: &mut Core, env: &Env<'_>, attempt: Try, ports: Wanted) -> State {
        let streams = ports.len();
        core.resources.anchor(&mut core.out, ports);
        let until = env.now.mono + env.settings.max_wait;
        State::Anchoring(Box::new(Self { until, attempt, streams }))
    }

    pub(super) fn on_event(self: Box<Self>, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        match event {
            Event::Anchored(Some(ports)) => {
                core.media.anchor(ports);
                start(core, env, self.attempt)
            }
            // Fall back to the previous attempt's ports.
            Event::Anchored(None) if core.resources.is_anchored() => start(core, env, self.attempt),
            // Audio usually comes first, and a stream without ports is rejected in the SDP.
            Event::Anchored(None) if self.attempt.flags.is_emergency && self.streams > 1 => {
                let mut ports = wanted(core, &self.attempt);
                ports.truncate(self.streams - 1);
                Self::request(core, env, self.attempt, ports)
            }
            // Do not fail over: another trunk would need ports too.
            Event::Anchored(None) => {
                Clearing::refused_at(core, env, Some(&self.attempt), 503, 47, "no media port free")
            }
            Event::Cancelled { .. } => Clearing::cancelled_at(core, env, &self.attempt),
            Event::Hangup { reason } => {
                Clearing::ended_early_at(core, env, Some(&self.attempt), 503, 41, EndedBy::Switch, reason)
            }
            Event::Timer if env.now.mono >= self.until => {
                Clearing::refused_at(core, env, Some(&self.attempt), 503, 47, "relay did not answer")
            }
            Event::Timer
            | Event::Invite { .. }
            | Event::Request { .. }
            | Event::Response { .. }
            | Event::Lost { .. }
            | Event::Acknowledged { .. }
            | Event::Unacknowledged { .. }
            | Event::Admitted(_)
            | Event::EgressAcquired { .. }
            | Event::MediaSilent { .. }
            | Event::MediaFreed(_) => State::Anchoring(self),
        }
    }
}

/// The ports that an attempt needs; none if the media bypasses the relay.
fn wanted(core: &mut Core, attempt: &Try) -> Wanted {
    let Some(caller) = &core.caller else { return Wanted::new() };
    if !core.resources.is_anchored() && !write_invite::is_relayed(caller.source.trunk(), attempt) {
        return Wanted::new();
    }
    relay_ports(core, attempt)
}

/// The ports for relaying the media of an attempt.
pub(super) fn relay_ports(core: &mut Core, attempt: &Try) -> Wanted {
    let (Some(caller), Some(hop)) = (&core.caller, attempt.hops.front()) else { return Wanted::new() };
    let heard = caller.flow.remote.ip();
    // An unparsable offer is rejected later, when it would be forwarded. A late offer will have at least one stream.
    let offer = core.callers_offer().ok().flatten();
    let streams = offer.as_ref().map_or(1, |offer| offer.media_count());
    let caller = place(heard, offer.as_deref());
    core.media.wanted(streams, [caller, hop.media_peer(caller)])
}

fn start(core: &mut Core, env: &Env<'_>, mut attempt: Try) -> State {
    core.out.push_back(Effect::Checkpoint(Point::C0));
    match write_invite::invite(core, env, &mut attempt) {
        Ok(()) => Trying::enter(core, env, attempt),
        Err(Failure::Response { code, .. }) => {
            core.resources.release_egress(&mut core.out, attempt.number);
            let reason = core.unfit.map_or("offer cannot be passed on", Unfit::reason);
            Clearing::refused_at(core, env, Some(&attempt), code, 0, reason)
        }
        Err(failure) => {
            core.resources.release_egress(&mut core.out, attempt.number);
            let reason =
                core.unfit.filter(|unfit| matches!(unfit, Unfit::NoBudget | Unfit::LateOffer)).map(Unfit::reason);
            Acquiring::after_failure(core, env, &attempt, failure, reason.unwrap_or(failure.reject().reason))
        }
    }
}
