//! An INVITE is outstanding on leg B: handles provisional responses, the answer, failures and the caller's CANCEL.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::event::{About, Event};
use crate::core::transactions::Purpose;
use crate::core::trunk_rules;
use crate::dialog::forward;
use crate::effect::{Effect, Event as Count, MediaSide, Point};
use crate::input::Hop;
use crate::record::EndedBy;
use crate::records::charging::Ending;
use crate::setup::caller_probe::CallerProbe;
use crate::setup::outgoing_invite::{AttemptAction, OutgoingInvite};
use crate::setup::reliability::Reliability;
use crate::setup::{fork, provisional, write_invite};
use crate::state::{Acquiring, Answering, Clearing, State};
use crate::transfer::{passing, refer};
use primitives::clock::Instant;
use sip::{Message, Method};
use std::collections::VecDeque;
use std::sync::Arc;
use trunk::Failure;

/// The state of a call whose INVITE to the callee is waiting for a final response.
#[derive(Clone, Debug)]
pub(crate) struct Trying {
    outgoing: OutgoingInvite,
    /// Periodically probes whether the caller is still waiting. Only set after a takeover.
    caller_probe: Option<Box<CallerProbe>>,
    reliability: Reliability,
    /// The callee's 2xx, while it waits for the caller's PRACK.
    held: Option<(About, Box<Message>)>,
}

impl Trying {
    /// Enters the state after an INVITE was sent.
    pub(super) fn enter(core: &mut Core, env: &Env<'_>, attempt: Try) -> State {
        let outgoing =
            OutgoingInvite::new(core, env, attempt, |core, attempt| write_invite::invite(core, env, attempt));
        State::Trying(Box::new(Self {
            outgoing,
            caller_probe: CallerProbe::begin(core, env),
            reliability: Reliability::default(),
            held: None,
        }))
    }

    pub(crate) fn attempt(&self) -> &Try {
        self.outgoing.attempt()
    }

    /// The attempt's next hops that have not been sent an INVITE yet.
    pub(crate) const fn rest(&self) -> &VecDeque<Hop> {
        self.outgoing.rest()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let caller_probe = self.caller_probe.as_deref().and_then(CallerProbe::poll_timeout);
        let resend = self.reliability.poll_timeout();
        if self.held.is_some() {
            return resend;
        }
        caller_probe.into_iter().chain(resend).chain([self.outgoing.poll_timeout()]).min()
    }

    pub(super) fn on_event(mut self: Box<Self>, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        if let Event::Request { side: MediaSide::A, message, .. } = &event
            && message.method() == Method::Prack
        {
            self.reliability.on_prack(core, env, message);
        } else if let Event::Timer = event {
            self.reliability.on_timer(core, env);
        }
        let Some((about, answer)) = self.held.take() else { return self.hold_or_handle(core, env, event) };
        let is_repeated = matches!(&event, Event::Response { about, .. } if self.outgoing.awaits(about.client));
        let is_own_prack = matches!(&event, Event::Response { about, .. } if about.purpose == Purpose::FireAndForget);
        if self.reliability.delays_answer() && (is_repeated || is_own_prack || matches!(event, Event::Timer)) {
            self.held = Some((about, answer));
            return State::Trying(self);
        }
        // Any other event, such as a CANCEL, crossed the answer.
        if let Event::Request { server, side, path, message } = &event
            && message.method() == Method::Prack
        {
            forward::request(core, env, *server, *side, *path, message);
            if self.reliability.delays_answer() {
                self.held = Some((about, answer));
                return State::Trying(self);
            }
        } else if !is_repeated {
            core.events.push_back(event);
        }
        self.handle(core, env, Event::Response { about, message: answer })
    }

    fn hold_or_handle(mut self: Box<Self>, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        let is_answer = |about: &About, message: &Message| {
            self.outgoing.awaits(about.client) && matches!(message.code(), Some(200..300))
        };
        if self.reliability.delays_answer()
            && let Event::Response { about, message } = &event
            && is_answer(about, message)
        {
            self.held = Some((*about, message.clone()));
            return State::Trying(self);
        }
        self.handle(core, env, event)
    }

    fn handle(mut self: Box<Self>, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        match event {
            Event::Response { about, message } if self.outgoing.awaits(about.client) => {
                let message = trunk_rules::received_response(core, self.attempt(), &message).map_or(message, Box::new);
                let step = self.outgoing.on_response(core, env, about.client, &message);
                self.follow(core, env, step, Some((about, &message)))
            }
            Event::Lost { about, loss } if self.outgoing.awaits(about.client) => {
                let step = self.outgoing.on_lost(core, env, about.client, loss);
                self.follow(core, env, step, None)
            }
            Event::Cancelled { reason, .. } => {
                self.give_up(core, env, 487, EndedBy::Caller, "cancelled", reason.as_deref())
            }
            Event::Hangup { reason } => self.give_up(core, env, 503, EndedBy::Switch, reason, None),
            Event::Request { server, side, path, message } => self.on_request(core, env, server, side, path, &message),
            Event::Timer => {
                if let Some(caller_probe) = &mut self.caller_probe {
                    caller_probe.on_timer(core, env);
                }
                let step = self.outgoing.on_timer(core, env);
                self.follow(core, env, step, None)
            }
            Event::Response { about, message } if about.purpose == Purpose::StillWaits => {
                let code = message.code().unwrap_or(0);
                if self.caller_probe.as_mut().is_some_and(|caller_probe| caller_probe.has_gone(core, env, code)) {
                    return self.give_up(core, env, 487, EndedBy::Caller, "cancelled", None);
                }
                State::Trying(self)
            }
            Event::Response { about, message } => {
                if let Purpose::Bridge { server } = about.purpose {
                    forward::response(core, env, about, server, &message);
                }
                State::Trying(self)
            }
            Event::Lost { about, .. } => {
                if let Purpose::Bridge { server } = about.purpose {
                    forward::lost(core, env, server);
                }
                State::Trying(self)
            }
            Event::Invite { .. }
            | Event::Acknowledged { .. }
            | Event::Unacknowledged { .. }
            | Event::Admitted(_)
            | Event::EgressAcquired { .. }
            | Event::Anchored(_)
            | Event::MediaSilent { .. }
            | Event::MediaFreed(_) => State::Trying(self),
        }
    }

    /// Executes the step that follows from a response or timeout.
    fn follow(
        mut self: Box<Self>,
        core: &mut Core,
        env: &Env<'_>,
        step: AttemptAction,
        response: Option<(About, &Message)>,
    ) -> State {
        if let (AttemptAction::Rings | AttemptAction::Answered, Some((about, _))) = (step, response) {
            match_offer(core, env, self.attempt(), about.client);
        }
        match (step, response) {
            (AttemptAction::Rings, Some((_, message))) => {
                if matches!(message.code(), Some(180 | 183)) && self.attempt().ringing.is_none() {
                    let delay = env.now.mono.since(self.attempt().since);
                    core.out.push_back(Effect::Event(Count::Rang { trunk: self.attempt().metric(), delay }));
                    self.outgoing.rings(env.now);
                }
                provisional::relay(core, env, self.outgoing.attempt(), &mut self.reliability, message);
                State::Trying(self)
            }
            (AttemptAction::Answered, Some((_, message))) => answered(core, env, self.outgoing.into_attempt(), message),
            (AttemptAction::Wait | AttemptAction::Rings | AttemptAction::Answered, _) => State::Trying(self),
            (AttemptAction::Again, _) => self.again(core, env),
            (AttemptAction::Redirected, response) => {
                let code = response.and_then(|(_, message)| message.code()).unwrap_or(300);
                self.redirected(core, env, code)
            }
            (AttemptAction::Refused(failure), _) => match self.outgoing.take_refusal() {
                Some(message) => Acquiring::after_refusal(core, env, self.attempt(), failure, &message),
                None => Acquiring::after_failure(core, env, self.attempt(), failure, failure.reject().reason),
            },
            (AttemptAction::Failed(failure, reason), _) => {
                Acquiring::after_failure(core, env, self.attempt(), failure, reason)
            }
        }
    }

    /// Sends another INVITE for the same attempt.
    fn again(mut self: Box<Self>, core: &mut Core, env: &Env<'_>) -> State {
        core.out.push_back(Effect::Checkpoint(Point::C0));
        match self.outgoing.again(core, env, |core, attempt| write_invite::invite(core, env, attempt)) {
            Ok(()) => State::Trying(self),
            Err(failure) => {
                self.outgoing.give_up(core, env, None);
                core.resources.release_egress(&mut core.out, self.attempt().number);
                Acquiring::after_failure(core, env, self.attempt(), failure, failure.reject().reason)
            }
        }
    }

    fn redirected(self: Box<Self>, core: &mut Core, env: &Env<'_>, code: u16) -> State {
        let ending = Ending::new(code, 0, EndedBy::Callee, "redirected");
        match Acquiring::next(core, env) {
            Some(state) => {
                core.out.push_back(Effect::Checkpoint(Point::C1));
                core.close_attempt(env, self.attempt(), &ending);
                core.forget_paths(env);
                state
            }
            None => Clearing::refused_at(core, env, Some(self.attempt()), 482, 25, "too many redirections"),
        }
    }

    /// Ends the call before the callee has answered.
    fn give_up(
        self: Box<Self>,
        core: &mut Core,
        env: &Env<'_>,
        code: u16,
        by: EndedBy,
        reason: &str,
        cancel_reason: Option<&str>,
    ) -> State {
        self.outgoing.give_up(core, env, cancel_reason);
        let attempt = self.attempt();
        Clearing::ended_early_at(core, env, Some(attempt), code, if code == 487 { 16 } else { 41 }, by, reason)
    }

    fn on_request(
        self: Box<Self>,
        core: &mut Core,
        env: &Env<'_>,
        server: u32,
        side: MediaSide,
        path: usize,
        message: &Arc<Message>,
    ) -> State {
        if message.method() == Method::Refer {
            match refer::early_refusal(core, side) {
                Some(code) => core.refuse(env, server, code),
                None if passing::pass(core, env, server, side, path, message) => {}
                // We would have to perform the transfer ourselves, which requires an answered call.
                None => core.refuse(env, server, 491),
            }
            return State::Trying(self);
        }
        if message.method() != Method::Bye {
            forward::request(core, env, server, side, path, message);
            return State::Trying(self);
        }
        core.refuse(env, server, 200);
        match side {
            // RFC 3261 §15.1.2: a BYE in the early dialog ends the call as CANCEL would.
            MediaSide::A => self.give_up(core, env, 487, EndedBy::Caller, "ended early", None),
            MediaSide::B => State::Trying(self),
        }
    }
}

/// With parallel forks, checks each phone's answer against its own offer, which is in the INVITE of transaction `client`.
pub(super) fn match_offer(core: &mut Core, env: &Env<'_>, attempt: &Try, client: u32) {
    attempt.secure_hop(env, &mut core.media, MediaSide::B);
    core.recall_offer(client);
}

/// Handles the attempt's 2xx.
pub(super) fn answered(core: &mut Core, env: &Env<'_>, attempt: Try, message: &Message) -> State {
    let Some(path) = fork::confirm(core, env, &attempt, message) else {
        // Without a dialog we can neither send an ACK nor continue the call.
        let failure = Failure::Response { code: 502, q850: Some(111) };
        core.resources.release_egress(&mut core.out, attempt.number);
        return Acquiring::after_failure(core, env, &attempt, failure, "answer forms no dialog");
    };
    fork::reveal(core, path);
    Answering::enter(core, env, attempt, path, message)
}
