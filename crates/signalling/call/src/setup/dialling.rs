//! Calls one or several destinations at the same time, until one answers. Each destination fails over through its own
//! attempts, and each attempt has its own channel, credit and CDR.
//!
//! The early dialogs of the called parties end at this node, so this serves transfers and ring groups, but not the
//! ordinary setup of a call.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::{Route, Try, failure_of, reason_of};
use crate::core::caller::Caller;
use crate::core::event::Event;
use crate::effect::Wanted;
use crate::input::{Hop, Refused};
use crate::media::Ports;
use crate::record::EndedBy;
use crate::records::charging::Ending;
use crate::setup::outgoing_invite::{AttemptAction, ELSEWHERE, OutgoingInvite};
use crate::setup::provisional;
use crate::setup::reliability::Reliability;
use primitives::clock::Instant;
use routing::{Attempt, Missed};
use smallvec::SmallVec;
use trunk::Failure;

/// The party on whose behalf the destinations are called. Each destination has its own copy, which holds the media
/// state of its offer.
pub(crate) trait Dialler: Clone {
    /// The party that requested the attempts, unless it is the caller with its INVITE.
    fn payer(&self) -> Option<&Caller>;
    /// Prepares an attempt whose hops are known. Returns the relay ports to allocate first, if any.
    fn prepare(&mut self, core: &mut Core, env: &Env<'_>, attempt: &mut Try) -> Option<Wanted>;
    /// Takes the ports that [`Self::prepare`] has requested.
    fn anchor(&mut self, core: &mut Core, ports: Ports);
    /// Sends the attempt's INVITE to its first hop.
    fn invite(&mut self, core: &mut Core, env: &Env<'_>, attempt: &mut Try) -> Result<(), Failure>;
    /// Closes the CDR row of a failed attempt and counts it in the metrics.
    fn close_attempt(&self, core: &mut Core, env: &Env<'_>, attempt: &Try, ending: &Ending);
}

/// The destinations that are being called. Never empty until [`Self::on_event`] returns a final result.
#[derive(Clone, Debug)]
pub(crate) struct Dialling<D> {
    destinations: Vec<Destination<D>>,
    /// The most telling failure of the destinations so far, and whether that one rang.
    failure: Option<(Failure, bool)>,
}

/// The result of an event.
pub(crate) enum Progress<D> {
    /// Nothing that concerns the other party.
    Pending,
    /// A provisional response with this status has arrived.
    Rings(u16),
    /// The event is this attempt's 2xx. The other destinations have been cancelled.
    Answered(D, Box<Try>),
    /// No destination is left.
    Failed(Box<Failed>),
}

/// An attempt that has failed and released its channel. Its CDR row is still to be closed.
pub(crate) struct Failed {
    pub(crate) attempt: Try,
    pub(crate) ending: Ending,
    /// The failure that decides what happens next. With several destinations it may be an earlier attempt's.
    pub(crate) failure: Failure,
}

/// One destination, with its current attempt.
#[derive(Clone, Debug)]
struct Destination<D> {
    dialler: D,
    /// The attempts that are left. While the destination handles an event, they are swapped with [`Core::route`].
    route: Option<Box<Route>>,
    stage: Stage,
    reliability: Reliability,
}

#[derive(Clone, Debug)]
enum Stage {
    /// Waiting for an egress channel.
    Acquiring { attempt: Box<Try>, until: Instant },
    /// Waiting for relay ports.
    Anchoring { attempt: Box<Try>, until: Instant },
    /// The INVITE is outstanding.
    Trying(Box<OutgoingInvite>),
}

impl Stage {
    fn acquiring(env: &Env<'_>, attempt: Try) -> Self {
        Self::Acquiring { attempt: Box::new(attempt), until: env.now.mono + env.settings.max_wait }
    }
}

/// The result of an event for one destination.
enum Turn {
    Pending,
    Rings(u16),
    Answered,
    Failed(Box<Failed>),
}

impl Route {
    /// The attempts at the front that ring at the same time; empty unless they are those of a ring-all group.
    pub(crate) fn parallel(&self) -> impl Iterator<Item = &Attempt> {
        let group = self.attempts.front().and_then(Attempt::parallel_group);
        self.attempts.iter().take_while(move |attempt| group.is_some() && attempt.parallel_group() == group)
    }

    /// Removes the attempts to call next, and returns one route per destination: each member of a ring-all group, or
    /// else everything before the next such group.
    fn split_front(&mut self) -> Vec<Self> {
        let parallel = self.parallel().count();
        let serial = || self.attempts.iter().take_while(|attempt| attempt.parallel_group().is_none()).count();
        let count = if parallel > 0 { parallel } else { serial() };
        let front: Vec<Attempt> = self.attempts.drain(..count).collect();
        self.put_off = self.put_off.min(self.attempts.len());
        let route = |attempts: &[Attempt]| Self {
            made: if parallel > 0 { 0 } else { self.made },
            redirects: self.redirects,
            missed: self.missed,
            transferor: self.transferor.clone(),
            ..Self::new(attempts.iter().cloned(), self.since)
        };
        front.chunk_by(|one, next| parallel == 0 || one.member == next.member).map(route).collect()
    }

    /// Takes back what is left of a route from [`Self::split_front`].
    fn rejoin(&mut self, front: Self) {
        (self.made, self.redirects) = (front.made, front.redirects);
        front.attempts.into_iter().rev().for_each(|attempt| self.attempts.push_front(attempt));
    }
}

impl<D: Dialler> Dialling<D> {
    /// Begins the next attempts of the call's route; `None` if none is left.
    pub(crate) fn begin(core: &mut Core, env: &Env<'_>, dialler: &D) -> Option<Self> {
        let mut rest = core.route.take()?;
        let mut destinations = Vec::new();
        for route in rest.split_front() {
            core.route = Some(Box::new(route));
            if let Some(attempt) = core.begin_attempt(env, dialler.payer()) {
                let stage = Stage::acquiring(env, attempt);
                let (route, reliability) = (core.route.take(), Reliability::default());
                destinations.push(Destination { dialler: dialler.clone(), route, stage, reliability });
            }
        }
        core.route = Some(rest);
        (!destinations.is_empty()).then_some(Self { destinations, failure: None })
    }

    /// The current attempt of each destination.
    pub(crate) fn attempts(&self) -> impl Iterator<Item = &Try> {
        self.destinations.iter().map(Destination::attempt)
    }

    /// The dialler of each destination.
    pub(crate) fn diallers(&self) -> impl Iterator<Item = &D> {
        self.destinations.iter().map(|destination| &destination.dialler)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let due = |destination: &Destination<D>| match &destination.stage {
            Stage::Acquiring { until, .. } | Stage::Anchoring { until, .. } => *until,
            Stage::Trying(outgoing) => outgoing.poll_timeout(),
        };
        self.destinations.iter().map(due).min()
    }

    /// Whether an event is the result of one of the destinations' requests.
    pub(crate) fn awaits(&self, event: &Event) -> bool {
        self.destinations.iter().any(|destination| match (event, &destination.stage) {
            (Event::EgressAcquired { attempt: number, .. }, Stage::Acquiring { attempt, .. }) => {
                *number == attempt.number
            }
            (Event::Anchored(_), Stage::Anchoring { .. }) => true,
            (Event::Response { about, .. } | Event::Lost { about, .. }, Stage::Trying(outgoing)) => {
                outgoing.awaits(about.client)
            }
            _ => false,
        })
    }

    /// Handles an alarm, or an event for which [`Self::awaits`] is true.
    pub(crate) fn on_event(&mut self, core: &mut Core, env: &Env<'_>, event: &Event) -> Progress<D> {
        let mut at = 0;
        while let Some(destination) = self.destinations.get_mut(at) {
            std::mem::swap(&mut core.route, &mut destination.route);
            let turn = destination.on_event(core, env, event);
            std::mem::swap(&mut core.route, &mut destination.route);
            match turn {
                Turn::Pending => at += 1,
                Turn::Rings(code) => return Progress::Rings(code),
                Turn::Answered => return self.answered(core, env, at),
                Turn::Failed(mut failed) => {
                    let dialler = self.destinations.remove(at).dialler;
                    let outcomes = self.failure.into_iter().chain([(failed.failure, failed.attempt.rang)]);
                    self.failure = outcomes.min_by_key(|(failure, rang)| rank(*failure, *rang));
                    if let Some(outcome) = self.failure.filter(|_| self.destinations.is_empty()) {
                        (failed.failure, failed.attempt.rang) = outcome;
                        return Progress::Failed(failed);
                    }
                    dialler.close_attempt(core, env, &failed.attempt, &failed.ending);
                }
            }
        }
        Progress::Pending
    }

    /// Cancels all destinations but the one at index `at`, which has answered.
    fn answered(&mut self, core: &mut Core, env: &Env<'_>, at: usize) -> Progress<D> {
        let winner = self.destinations.remove(at);
        self.give_up(core, env, Some(ELSEWHERE));
        self.close(core, env, &Ending::new(487, 26, EndedBy::Switch, "answered elsewhere"));
        let attempt = Box::new(winner.attempt().clone());
        // They are needed if the answer turns out to be unusable.
        if let (Some(rest), Some(own)) = (&mut core.route, winner.route) {
            rest.rejoin(*own);
        }
        Progress::Answered(winner.dialler, attempt)
    }

    /// Closes the CDR rows of the current attempts.
    pub(crate) fn close(&self, core: &mut Core, env: &Env<'_>, ending: &Ending) {
        for destination in &self.destinations {
            destination.dialler.close_attempt(core, env, destination.attempt(), ending);
        }
    }

    /// Abandons the current attempts. `reason` is the Reason header of their CANCELs.
    pub(crate) fn give_up(&self, core: &mut Core, env: &Env<'_>, reason: Option<&str>) {
        for destination in &self.destinations {
            match &destination.stage {
                Stage::Acquiring { attempt, .. } => core.resources.forget_acquiring(attempt.number),
                Stage::Anchoring { attempt, .. } => core.resources.release_egress(&mut core.out, attempt.number),
                Stage::Trying(outgoing) => outgoing.give_up(core, env, reason),
            }
        }
    }
}

/// How well a member's failure describes that of its whole group; lower is better.
fn rank(failure: Failure, rang: bool) -> u8 {
    match failure.missed(rang) {
        Some(Missed::NoAnswer) => 0,
        Some(Missed::Busy) => 1,
        Some(Missed::Unreachable) => 2,
        None => 3,
    }
}

impl<D: Dialler> Destination<D> {
    fn attempt(&self) -> &Try {
        match &self.stage {
            Stage::Acquiring { attempt, .. } | Stage::Anchoring { attempt, .. } => attempt,
            Stage::Trying(outgoing) => outgoing.attempt(),
        }
    }

    /// Handles an event, and ignores one that is for another destination.
    fn on_event(&mut self, core: &mut Core, env: &Env<'_>, event: &Event) -> Turn {
        match (event, &mut self.stage) {
            (Event::EgressAcquired { attempt: number, result }, Stage::Acquiring { attempt, .. })
                if *number == attempt.number =>
            {
                match result {
                    Ok(hops) => self.on_acquired(core, env, hops.clone()),
                    Err(Refused::Down) => self.put_off(core, env),
                    Err(refused) => self.failed(core, env, failure_of(*refused), reason_of(*refused)),
                }
            }
            (Event::Anchored(Some(ports)), stage) => {
                let is_waiting = matches!(stage, Stage::Anchoring { .. });
                self.dialler.anchor(core, ports.clone());
                if is_waiting { self.send(core, env) } else { Turn::Pending }
            }
            (Event::Anchored(None), Stage::Anchoring { .. }) => {
                self.failed(core, env, Failure::Capacity, "no media port free")
            }
            (Event::Response { about, message }, Stage::Trying(outgoing)) => {
                let step = outgoing.on_response(core, env, about.client, message);
                if step == AttemptAction::Rings {
                    provisional::absorb(core, env, outgoing.attempt(), &mut self.reliability, message);
                }
                self.follow(core, env, step, message.code().unwrap_or(0))
            }
            (Event::Lost { about, loss }, Stage::Trying(outgoing)) => {
                let step = outgoing.on_lost(core, env, about.client, *loss);
                self.follow(core, env, step, 0)
            }
            (Event::Timer, Stage::Acquiring { attempt, until }) if env.now.mono >= *until => {
                core.resources.forget_acquiring(attempt.number);
                self.failed(core, env, Failure::Transport, "trunk did not answer")
            }
            (Event::Timer, Stage::Anchoring { until, .. }) if env.now.mono >= *until => {
                self.failed(core, env, Failure::Capacity, "relay did not answer")
            }
            (Event::Timer, Stage::Trying(outgoing)) => {
                let step = outgoing.on_timer(core, env);
                self.follow(core, env, step, 0)
            }
            _ => Turn::Pending,
        }
    }

    fn on_acquired(&mut self, core: &mut Core, env: &Env<'_>, hops: SmallVec<[Hop; 1]>) -> Turn {
        let mut attempt = Box::new(self.attempt().clone());
        attempt.set_hops(hops);
        let ports = self.dialler.prepare(core, env, &mut attempt);
        self.stage = Stage::Anchoring { attempt, until: env.now.mono + env.settings.max_wait };
        let Some(ports) = ports else { return self.send(core, env) };
        // All destinations share the ports.
        if !core.resources.is_anchoring() {
            core.resources.anchor(&mut core.out, ports);
        }
        Turn::Pending
    }

    /// Sends the attempt's INVITE to its first hop.
    fn send(&mut self, core: &mut Core, env: &Env<'_>) -> Turn {
        let (mut attempt, dialler) = (self.attempt().clone(), &mut self.dialler);
        if let Err(failure) = dialler.invite(core, env, &mut attempt) {
            return self.failed(core, env, failure, failure.reject().reason);
        }
        let outgoing = OutgoingInvite::new(core, env, attempt, |core, attempt| dialler.invite(core, env, attempt));
        self.stage = Stage::Trying(Box::new(outgoing));
        Turn::Pending
    }

    /// Executes the step that follows from a timeout, or from a response with the status `code`.
    fn follow(&mut self, core: &mut Core, env: &Env<'_>, step: AttemptAction, code: u16) -> Turn {
        let (Stage::Trying(outgoing), dialler) = (&mut self.stage, &mut self.dialler) else { return Turn::Pending };
        match step {
            AttemptAction::Wait => Turn::Pending,
            AttemptAction::Rings => {
                if matches!(code, 180 | 183) {
                    outgoing.rings(env.now);
                }
                Turn::Rings(code)
            }
            AttemptAction::Answered => Turn::Answered,
            AttemptAction::Again => match outgoing.again(core, env, |core, attempt| dialler.invite(core, env, attempt))
            {
                Ok(()) => Turn::Pending,
                Err(failure) => {
                    outgoing.give_up(core, env, None);
                    self.failed(core, env, failure, failure.reject().reason)
                }
            },
            AttemptAction::Redirected => {
                let ending = ending(Failure::Response { code, q850: None }, "redirected");
                self.end_attempt(core, env, (Failure::Response { code: 482, q850: Some(25) }, ending), true)
            }
            AttemptAction::Refused(failure) => self.failed(core, env, failure, ""),
            AttemptAction::Failed(failure, reason) => self.failed(core, env, failure, reason),
        }
    }

    /// Defers an attempt whose carrier is known to be down. That happens only if another attempt is left.
    fn put_off(&mut self, core: &mut Core, env: &Env<'_>) -> Turn {
        core.put_off(self.attempt());
        self.begin_next(core, env)
    }

    fn begin_next(&mut self, core: &mut Core, env: &Env<'_>) -> Turn {
        if let Some(next) = core.begin_attempt(env, self.dialler.payer()) {
            self.stage = Stage::acquiring(env, next);
        }
        Turn::Pending
    }

    /// Handles a failed attempt, and fails over if the failure allows it.
    fn failed(&mut self, core: &mut Core, env: &Env<'_>, failure: Failure, reason: &str) -> Turn {
        let requester = self.dialler.payer().or(core.caller.as_deref());
        let dialled = requester.map(|caller| caller.called.clone()).unwrap_or_default();
        let goes_on = core.reroute(env, &dialled, self.attempt(), failure);
        self.end_attempt(core, env, (failure, ending(failure, reason)), goes_on)
    }

    /// Ends the attempt, and begins the next one if there is one and `goes_on` allows it.
    fn end_attempt(
        &mut self,
        core: &mut Core,
        env: &Env<'_>,
        (failure, ending): (Failure, Ending),
        goes_on: bool,
    ) -> Turn {
        let attempt = self.attempt();
        core.resources.release_egress(&mut core.out, attempt.number);
        if !goes_on || !core.has_attempt_left(env) {
            return Turn::Failed(Box::new(Failed { attempt: attempt.clone(), ending, failure }));
        }
        self.dialler.close_attempt(core, env, attempt, &ending);
        self.begin_next(core, env)
    }
}

/// The end of a failed attempt in its CDR row. `reason` is empty if the callee rejected the call.
pub(crate) fn ending(failure: Failure, reason: &str) -> Ending {
    let by = if reason.is_empty() { EndedBy::Callee } else { EndedBy::Switch };
    Ending::new(failure.code(), u16::from(failure.q850()), by, reason)
}
