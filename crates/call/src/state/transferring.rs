//! A transfer in an answered call (RFC 3515, RFC 5589). The call continues while a new leg is called to replace the
//! transferor. Events for the call are handled as in the connected state.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::{Route, Try, failure_of, reason_of};
use crate::core::event::Event;
use crate::dialog::bye::Why;
use crate::effect::MediaSide;
use crate::input::Hop;
use crate::record::EndedBy;
use crate::records::answered::Connected;
use crate::records::charging::Ending;
use crate::setup::gate;
use crate::setup::outgoing_invite::{OutgoingInvite, Step};
use crate::state::State;
use crate::transfer::blind::Transfer;
use crate::transfer::refer::{self, Refused};
use clock::Instant;
use sip::{Message, Method};
use smallvec::SmallVec;
use std::sync::Arc;
use trunk::Failure;

/// A call with a transfer in progress.
#[derive(Clone, Debug)]
pub(crate) struct Transferring {
    call: Box<Connected>,
    transfer: Transfer,
    stage: Stage,
}

/// The setup stage of the new leg.
#[derive(Clone, Debug)]
enum Stage {
    /// The new leg is waiting for an egress channel.
    Seizing { attempt: Box<Try>, until: Instant },
    /// Waiting for relay ports.
    Anchoring { attempt: Box<Try>, until: Instant },
    /// The INVITE is outstanding.
    Trying(Box<OutgoingInvite>),
}

impl Stage {
    fn attempt(&self) -> &Try {
        match self {
            Self::Seizing { attempt, .. } | Self::Anchoring { attempt, .. } => attempt,
            Self::Trying(outgoing) => outgoing.attempt(),
        }
    }
}

impl Transferring {
    /// Handles a REFER that we follow ourselves: sends 202 and the first NOTIFY, or a rejection.
    pub(super) fn begin(
        call: Box<Connected>,
        core: &mut Core,
        env: &Env<'_>,
        server: u32,
        by: MediaSide,
        message: &Arc<Message>,
    ) -> State {
        match accept(core, env, server, by, message) {
            Ok((transfer, attempt)) => {
                let until = env.now.mono + env.settings.max_wait;
                let stage = Stage::Seizing { attempt: Box::new(attempt), until };
                State::Transferring(Box::new(Self { call, transfer, stage }))
            }
            Err(refused) => {
                refer::refuse(core, env, server, refused);
                State::Connected(call)
            }
        }
    }

    pub(crate) const fn call(&self) -> &Connected {
        &self.call
    }

    pub(crate) const fn call_mut(&mut self) -> &mut Connected {
        &mut self.call
    }

    pub(crate) const fn transfer(&self) -> &Transfer {
        &self.transfer
    }

    pub(super) fn poll_timeout(&self, core: &Core) -> Option<Instant> {
        let own = match &self.stage {
            Stage::Seizing { until, .. } | Stage::Anchoring { until, .. } => *until,
            Stage::Trying(outgoing) => outgoing.poll_timeout(),
        };
        self.call.poll_timeout(core).into_iter().chain([own]).min()
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "whatever else happens, happens as in a connected call")]
    pub(super) fn on_event(mut self, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        match (event, &mut self.stage) {
            (Event::Seized { attempt: number, result }, Stage::Seizing { attempt, .. }) if number == attempt.number => {
                match result {
                    Ok(hops) => self.seized(core, env, hops),
                    Err(crate::input::Refused::Down) => self.put_off(core, env),
                    Err(refused) => self.failed(core, env, failure_of(refused), reason_of(refused)),
                }
            }
            (Event::Anchored(ports), Stage::Anchoring { .. }) => match ports {
                Some(ports) => {
                    self.transfer.handover.anchor(ports);
                    self.send(core, env)
                }
                None => self.failed(core, env, Failure::Capacity, "no media port free"),
            },
            (Event::Response { about, message }, Stage::Trying(outgoing)) if outgoing.awaits(about.client) => {
                let step = outgoing.on_response(core, env, about.client, &message);
                self.follow(core, env, step, Some(&message))
            }
            (Event::Lost { about, loss }, Stage::Trying(outgoing)) if outgoing.awaits(about.client) => {
                let step = outgoing.on_lost(core, env, about.client, loss);
                self.follow(core, env, step, None)
            }
            (Event::Request { server, side, path, message }, _) => {
                self.on_request(core, env, server, side, path, message)
            }
            (Event::Alarm, _) => self.on_alarm(core, env),
            (Event::MediaSilent { .. }, _) if self.call.has_just_begun(env) => State::Transferring(Box::new(self)),
            (event @ (Event::Hangup { .. } | Event::MediaSilent { .. }), _) => self.end_with(core, env, event),
            (other, _) => self.pass(core, env, other),
        }
    }

    /// Passes an event to the established call during a transfer. If that ends the call, the leg to the transfer target
    /// ends too.
    fn pass(self, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        let Self { call, transfer, stage } = self;
        let before = core.out.len();
        let state = call.on_event(core, env, event);
        if let State::Connected(call) = state {
            return State::Transferring(Box::new(Self { call, transfer, stage }));
        }
        // Write the new leg's CDR row before the final one, without reordering the SIP messages.
        let end = core.out.split_off(before);
        close(core, env, &transfer, &stage);
        core.out.extend(end);
        give_up(core, env, &transfer, &stage);
        state
    }

    /// Ends the call with this event. The new leg ends first, so that the transferor is notified before the BYE.
    fn end_with(self, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        close(core, env, &self.transfer, &self.stage);
        give_up(core, env, &self.transfer, &self.stage);
        self.call.on_event(core, env, event)
    }

    fn on_request(
        mut self,
        core: &mut Core,
        env: &Env<'_>,
        server: u32,
        side: MediaSide,
        path: usize,
        message: Arc<Message>,
    ) -> State {
        let method = message.method();
        let gone = self.call.left.map(|(side, _)| side);
        // Allow one transfer at a time. This includes an INVITE with Replaces.
        let is_another = method == Method::Refer || message.to_tag().is_none();
        let code = if method == Method::Bye {
            (side == self.transfer.by).then_some(200)
        } else {
            self.call.unheard(side, method).or_else(|| is_another.then_some(491))
        };
        let Some(code) = code else {
            let event = Event::Request { server, side, path, message };
            return if method == Method::Bye { self.end_with(core, env, event) } else { self.pass(core, env, event) };
        };
        core.refuse(env, server, code);
        if method == Method::Bye && gone.is_none() {
            core.left(env, side);
            self.transfer.await_keys(core);
            self.call.left = Some((side, env.now));
        }
        State::Transferring(Box::new(self))
    }

    fn on_alarm(mut self, core: &mut Core, env: &Env<'_>) -> State {
        let state = match &mut self.stage {
            Stage::Seizing { attempt, until } if env.now.mono >= *until => {
                core.resources.forget_seizing(attempt.number);
                self.failed(core, env, Failure::Transport, "trunk did not answer")
            }
            Stage::Anchoring { until, .. } if env.now.mono >= *until => {
                self.failed(core, env, Failure::Capacity, "relay did not answer")
            }
            Stage::Seizing { .. } | Stage::Anchoring { .. } => State::Transferring(Box::new(self)),
            Stage::Trying(outgoing) => {
                let step = outgoing.on_alarm(core, env);
                self.follow(core, env, step, None)
            }
        };
        // The call's limits and session refreshes keep running during a transfer.
        if let State::Transferring(state) = state { state.pass(core, env, Event::Alarm) } else { state }
    }

    fn seized(mut self, core: &mut Core, env: &Env<'_>, hops: SmallVec<[Hop; 1]>) -> State {
        let mut attempt = self.stage.attempt().clone();
        attempt.set_hops(hops);
        let needs_ports = self.transfer.prepare(core, env, &mut attempt);
        let until = env.now.mono + env.settings.max_wait;
        self.stage = Stage::Anchoring { attempt: Box::new(attempt), until };
        if !needs_ports {
            return self.send(core, env);
        }
        let ports = self.transfer.ports(core, self.stage.attempt());
        core.resources.anchor(&mut core.out, ports);
        State::Transferring(Box::new(self))
    }

    /// Sends the attempt's INVITE to its first hop.
    fn send(mut self, core: &mut Core, env: &Env<'_>) -> State {
        let mut attempt = self.stage.attempt().clone();
        let sent = self.transfer.invite(core, env, &mut attempt);
        if let Err(failure) = sent {
            return self.failed(core, env, failure, failure.reject().reason);
        }
        let transfer = &mut self.transfer;
        let outgoing = OutgoingInvite::new(core, env, attempt, |core, attempt| transfer.invite(core, env, attempt));
        self.stage = Stage::Trying(Box::new(outgoing));
        State::Transferring(Box::new(self))
    }

    /// Sends another INVITE for the same attempt.
    fn again(mut self, core: &mut Core, env: &Env<'_>) -> State {
        let Stage::Trying(outgoing) = &mut self.stage else { return State::Transferring(Box::new(self)) };
        let transfer = &mut self.transfer;
        match outgoing.again(core, env, |core, attempt| transfer.invite(core, env, attempt)) {
            Ok(()) => State::Transferring(Box::new(self)),
            Err(failure) => {
                outgoing.give_up(core, env, None);
                self.failed(core, env, failure, failure.reject().reason)
            }
        }
    }

    fn follow(mut self, core: &mut Core, env: &Env<'_>, step: Step, message: Option<&Message>) -> State {
        let code = message.and_then(Message::code).unwrap_or(0);
        match (step, message) {
            (Step::Rings, Some(_)) => {
                if let Stage::Trying(outgoing) = &mut self.stage
                    && matches!(code, 180 | 183)
                {
                    outgoing.rings(env.now);
                }
                self.transfer.progress(core, env, code);
                State::Transferring(Box::new(self))
            }
            (Step::Answered, Some(message)) => self.answered(core, env, message),
            (Step::Wait | Step::Rings | Step::Answered, _) => State::Transferring(Box::new(self)),
            (Step::Again, _) => self.again(core, env),
            (Step::Redirected, _) => self.over(core, env, Failure::Response { code, q850: None }, "redirected", true),
            (Step::Refused(failure), _) => self.failed(core, env, failure, ""),
            (Step::Failed(failure, reason), _) => self.failed(core, env, failure, reason),
        }
    }

    fn answered(self, core: &mut Core, env: &Env<'_>, message: &Message) -> State {
        let attempt = self.stage.attempt().clone();
        match self.transfer.join(core, env, self.call, &attempt, message) {
            Ok(call) => State::Connected(call),
            Err(back) => {
                let (transfer, call) = *back;
                let failure = Failure::Response { code: 488, q850: Some(88) };
                Self { call, transfer, stage: self.stage }.failed(core, env, failure, "answer cannot be used")
            }
        }
    }

    /// Defers an attempt whose carrier is known to be down.
    fn put_off(mut self, core: &mut Core, env: &Env<'_>) -> State {
        core.put_off(self.stage.attempt());
        let Some(next) = core.begin_attempt(env, Some(self.transfer.payer())) else { return self.end(core, env, 503) };
        let until = env.now.mono + env.settings.max_wait;
        self.stage = Stage::Seizing { attempt: Box::new(next), until };
        State::Transferring(Box::new(self))
    }

    /// Handles a failed attempt: fails over, or ends the transfer.
    fn failed(mut self, core: &mut Core, env: &Env<'_>, failure: Failure, reason: &str) -> State {
        let dialled = self.transfer.payer().called.clone();
        let goes_on = core.reroute(env, &dialled, self.stage.attempt(), failure);
        self.over(core, env, failure, reason, goes_on)
    }

    /// Closes the attempt's CDR row and starts the next attempt, if one remains and `goes_on` allows it.
    fn over(mut self, core: &mut Core, env: &Env<'_>, failure: Failure, reason: &str, goes_on: bool) -> State {
        let attempt = self.stage.attempt().clone();
        core.resources.surrender(&mut core.out, attempt.number);
        let by = if reason.is_empty() { EndedBy::Callee } else { EndedBy::Switch };
        let ending = Ending::new(failure.code(), u16::from(failure.q850()), by, reason);
        self.transfer.close_attempt(core, env, &attempt, &ending);
        if goes_on && let Some(next) = core.begin_attempt(env, Some(self.transfer.payer())) {
            let until = env.now.mono + env.settings.max_wait;
            self.stage = Stage::Seizing { attempt: Box::new(next), until };
            return State::Transferring(Box::new(self));
        }
        let code = if reason == "redirected" { 482 } else { failure.reject().code };
        self.end(core, env, code)
    }

    /// Ends a failed transfer and notifies the transferor. The call continues unchanged unless the transferor has hung
    /// up.
    fn end(self, core: &mut Core, env: &Env<'_>, code: u16) -> State {
        core.route = None;
        core.free_spare_ports();
        if let Some(subscription) = self.transfer.subscription {
            subscription.finish(core, env, code);
        }
        match self.call.left {
            Some((side, _)) => {
                let ending = Ending::new(200, 16, EndedBy::Switch, "bye");
                super::Clearing::release(core, env, &self.call, Some(side), &ending, Why::Unsaid)
            }
            None => State::Connected(self.call),
        }
    }
}

/// Closes the CDR row of the attempt to the transfer target as cancelled.
fn close(core: &mut Core, env: &Env<'_>, transfer: &Transfer, stage: &Stage) {
    transfer.close_attempt(core, env, stage.attempt(), &Ending::new(487, 16, EndedBy::Caller, "cancelled"));
}

/// Abandons the new leg because the call has ended.
fn give_up(core: &mut Core, env: &Env<'_>, transfer: &Transfer, stage: &Stage) {
    let attempt = stage.attempt();
    match stage {
        Stage::Seizing { .. } => core.resources.forget_seizing(attempt.number),
        Stage::Anchoring { .. } => {}
        Stage::Trying(outgoing) => outgoing.give_up(core, env, None),
    }
    if let Some(subscription) = transfer.subscription {
        subscription.finish(core, env, 487);
    }
}

/// Parses and routes a REFER, accepts it, and starts the first attempt.
fn accept(
    core: &mut Core,
    env: &Env<'_>,
    server: u32,
    by: MediaSide,
    message: &Message,
) -> Result<(Transfer, Try), Refused> {
    let asked = refer::read(message)?;
    if refer::is_busy(core) {
        return Err(Refused::Code(491));
    }
    let mut transfer = Transfer::new(core, env, by, &asked, message).map_err(Refused::Code)?;
    plan(core, env, &mut transfer)?;
    let attempt = core.begin_attempt(env, Some(transfer.payer())).ok_or(Refused::Code(404))?;
    refer::accept(core, env, server, by, &asked);
    transfer.progress(core, env, 100);
    Ok((transfer, attempt))
}

/// Routes the new leg as a call by the transferor, so that it can transfer only to numbers that it may call.
fn plan(core: &mut Core, env: &Env<'_>, transfer: &mut Transfer) -> Result<(), Refused> {
    let seed = core.chance.next();
    let payer = transfer.payer();
    let plan = gate::plan(env, payer, seed).map_err(|refusal| Refused::Code(refusal.sip_code()))?;
    payer.lrn = plan.lrn.map_or_else(Arc::default, |lrn| lrn.to_string().into());
    payer.emergency = plan.emergency;
    let transferor = Some(payer.source.clone());
    core.route = Some(Box::new(Route { transferor, ..Route::new(plan.attempts, env.now.mono) }));
    Ok(())
}
