//! Selects routes and acquires the egress channel for the next attempt.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::{Route, Try, failure_of, reason_of};
use crate::core::event::Event;
use crate::effect::{Effect, MediaSide, Point};
use crate::input::Refused;
use crate::note::Note;
use crate::record::EndedBy;
use crate::records::charging::Ending;
use crate::setup::{blocking, emergency, gate};
use crate::state::{Anchoring, Announcing, Clearing, Ringing, State};
use primitives::clock::Instant;
use routing::Target;
use std::sync::Arc;
use trunk::Failure;

/// The state of a call that is waiting for an egress channel.
#[derive(Clone, Debug)]
pub(crate) struct Acquiring {
    pub(super) until: Instant,
    pub(crate) attempt: Try,
}

impl Acquiring {
    /// Routes the call and requests the first egress channel. `admitted` is the result for the ingress channel; only an
    /// emergency call continues without one. The caller has been waiting since `since`.
    pub(crate) fn plan(core: &mut Core, env: &Env<'_>, admitted: Result<(), Refused>, since: Instant) -> State {
        let seed = core.rng.next();
        let Some(caller) = &mut core.caller else { return State::Over };
        let planned = gate::plan(env, caller, seed);
        if let Err(refused) = admitted
            && !planned.as_ref().is_ok_and(|plan| plan.emergency)
        {
            let (q850, reason) = match refused {
                Refused::Rate => (42, "over the rate"),
                Refused::NoLeader => (41, "the trunk's limits cannot be asked"),
                Refused::Channels | Refused::NotRegistered | Refused::Gone => (34, "no channel free"),
                Refused::Unresolvable | Refused::Unanswered | Refused::Down | Refused::NoService => {
                    (34, "no channel free")
                }
                // Credit is requested per attempt, not at admission.
                Refused::Credit | Refused::NoBooks => (34, "no channel free"),
            };
            return Clearing::refused(core, env, 503, q850, reason);
        }
        match planned {
            Ok(plan) => {
                caller.lrn = plan.lrn.map_or_else(Arc::default, |lrn| lrn.to_string().into());
                caller.emergency = plan.emergency;
                let (lrn, emergency) = (caller.lrn.clone(), plan.emergency);
                let planned = u32::try_from(plan.attempts.len()).unwrap_or(u32::MAX);
                core.note(Note::Planned { attempts: planned, lrn, emergency });
                if emergency {
                    emergency::prepare(core, env, &plan);
                }
                core.route = Some(Box::new(Route::new(plan.attempts, since)));
                Self::next(core, env).unwrap_or_else(|| Clearing::refused(core, env, 404, 3, "no route"))
            }
            Err(refusal) => Announcing::unrouted(core, env, refusal),
        }
    }

    /// Begins the next attempt, if one is left.
    pub(crate) fn next(core: &mut Core, env: &Env<'_>) -> Option<State> {
        if let Some(state) = Ringing::enter(core, env) {
            return Some(state);
        }
        let attempt = core.begin_attempt(env, None)?;
        let until = env.now.mono + env.settings.max_wait;
        Some(State::Acquiring(Box::new(Self { until, attempt })))
    }

    /// Resumes the attempt that was in progress on the call's previous node. Any channel that it held there is already
    /// acquired here. Hops that used that node's connections, and a SIP user's contacts, must be looked up again.
    pub(crate) fn resume(core: &mut Core, env: &Env<'_>, mut attempt: Try) -> State {
        attempt.flags = core.flags(&attempt.plan);
        let number = attempt.number;
        let is_acquired = matches!(core.resources.acquired_target(number), Some(Target::Trunk(_)));
        if is_acquired && !attempt.hops.is_empty() && attempt.hops.iter().all(|hop| hop.flow.is_none()) {
            return Anchoring::enter(core, env, attempt);
        }
        core.resources.release_egress(&mut core.out, number);
        core.reserve(env, None, &attempt);
        State::Acquiring(Box::new(Self { until: env.now.mono + env.settings.max_wait, attempt }))
    }

    /// Handles an attempt that got a failure response: fails over, or forwards the failure to the caller.
    pub(super) fn after_refusal(
        core: &mut Core,
        env: &Env<'_>,
        attempt: &Try,
        failure: Failure,
        message: &sip::Message,
    ) -> State {
        let reason = match (failure, core.unfit) {
            (Failure::Unfit, Some(unfit)) => unfit.reason(),
            (Failure::Response { code: 401 | 407, .. }, _)
                if attempt.egress().is_none_or(|egress| egress.credentials().is_none()) =>
            {
                "challenged but no credentials are configured"
            }
            _ => failure.reject().reason,
        };
        let ending = Ending::new(failure.code(), u16::from(failure.q850()), EndedBy::Callee, reason);
        Self::after(core, env, attempt, failure, Some(message), ending)
    }

    /// Handles an attempt that the switch ended for `reason`, without a failure response from the callee.
    pub(super) fn after_failure(
        core: &mut Core,
        env: &Env<'_>,
        attempt: &Try,
        failure: Failure,
        reason: &str,
    ) -> State {
        let ending = Ending::new(failure.code(), u16::from(failure.q850()), EndedBy::Switch, reason);
        Self::after(core, env, attempt, failure, None, ending)
    }

    /// Fails over after a failed attempt, or ends the call. `message` is the response to forward, if any.
    pub(super) fn after(
        core: &mut Core,
        env: &Env<'_>,
        attempt: &Try,
        failure: Failure,
        message: Option<&sip::Message>,
        ending: Ending,
    ) -> State {
        if message.is_some_and(blocking::is_blocked) && !attempt.flags.is_emergency && attempt.plan.member.is_none() {
            return Clearing::failed(core, env, attempt, failure, message, ending);
        }
        let dialled = core.caller.as_ref().map_or_else(Box::default, |caller| caller.called.clone());
        if core.reroute(env, &dialled, attempt, failure)
            && let Some(state) = Self::next(core, env)
        {
            // Checkpoint, so that a node that takes over does not repeat this attempt.
            core.out.push_back(Effect::Checkpoint(Point::C1));
            core.close_attempt(env, attempt, &ending);
            core.count_failed_attempt(attempt, ending.code);
            core.forget_paths(env);
            core.keep_refusal(failure, message);
            return state;
        }
        match core.take_refusal(failure) {
            Some((failure, message)) => Announcing::failed(core, env, attempt, failure, Some(&*message), ending),
            None => Announcing::failed(core, env, attempt, failure, message, ending),
        }
    }

    pub(super) fn on_event(mut self: Box<Self>, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        match event {
            Event::EgressAcquired { attempt, result } if attempt == self.attempt.number => match result {
                Ok(hops) => {
                    self.attempt.set_hops(hops);
                    Anchoring::enter(core, env, self.attempt)
                }
                Err(Refused::Down) => {
                    core.put_off(&self.attempt);
                    Self::next(core, env).unwrap_or_else(|| Clearing::refused(core, env, 503, 38, "no carrier is up"))
                }
                Err(refused) => Self::after_failure(core, env, &self.attempt, failure_of(refused), reason_of(refused)),
            },
            Event::Cancelled { .. } => Clearing::cancelled_at(core, env, &self.attempt),
            Event::Hangup { reason } => {
                Clearing::ended_early_at(core, env, Some(&self.attempt), 503, 41, EndedBy::Switch, reason)
            }
            Event::Timer if env.now.mono >= self.until => {
                core.resources.forget_acquiring(self.attempt.number);
                Self::after_failure(core, env, &self.attempt, Failure::Transport, "trunk did not answer")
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
            | Event::Anchored(_)
            | Event::MediaSilent { .. }
            | Event::MediaFreed(_) => State::Acquiring(self),
        }
    }
}

impl Core {
    /// Drops a failed attempt's early dialogs. The next attempt appears to the caller as a new fork.
    pub(crate) fn forget_paths(&mut self, env: &Env<'_>) {
        self.refuse_open(env);
        if self.paths.is_empty() {
            return;
        }
        let paths = std::mem::take(&mut self.paths);
        let tag = self.tag(MediaSide::A);
        if let Some(caller) = &mut self.caller {
            caller.tag = tag;
            // The caller may identify the call only by the first early dialog that it received.
            let early_tags =
                paths.iter().filter(|path| path.is_announced).map(|path| path.leg(MediaSide::A).dialog.local_tag());
            caller.remember(early_tags);
        }
    }
}
