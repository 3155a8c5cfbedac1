//! A transfer in an answered call (RFC 3515, RFC 5589). The call continues while a new leg is called to replace the
//! transferor, which may also be a menu. Events for the call are handled as in the connected state.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Route;
use crate::core::event::{Event, Incoming};
use crate::core::peer::suppresses_early_media;
use crate::dialog::bye::ByeReason;
use crate::effect::MediaSide;
use crate::record::EndedBy;
use crate::records::answered::Connected;
use crate::records::charging::Ending;
use crate::setup::dialling::{Dialler, Dialling, Progress};
use crate::setup::{emergency, gate};
use crate::state::State;
use crate::transfer::blind::{Transfer, number_of};
use crate::transfer::onward;
use crate::transfer::refer::{self, Refused};
use bytes::Bytes;
use primitives::clock::Instant;
use sip::{Message, Method};
use std::sync::Arc;

/// A call with a transfer in progress.
#[derive(Clone, Debug)]
pub(crate) struct Transferring {
    call: Box<Connected>,
    transfer: Transfer,
    dialling: Dialling<Transfer>,
    /// The target's SDP, while the remaining party hears its early media.
    early: Option<Bytes>,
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
            Ok((transfer, dialling)) => State::Transferring(Box::new(Self { call, transfer, dialling, early: None })),
            Err(refused) => {
                refer::refuse(core, env, server, refused);
                State::Connected(call)
            }
        }
    }

    /// Calls the destination to which the local party sends the call.
    pub(crate) fn begin_onward(call: Box<Connected>, core: &mut Core, env: &Env<'_>) -> State {
        let begun = Transfer::onward(core, env, &call)
            .and_then(|transfer| Some((Dialling::begin(core, env, &transfer)?, transfer)));
        let Some((dialling, transfer)) = begun else {
            core.route = None;
            onward::on_failure(core, env);
            return State::Connected(call);
        };
        State::Transferring(Box::new(Self { call, transfer, dialling, early: None }))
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
        self.call.poll_timeout(core).into_iter().chain(self.dialling.poll_timeout()).min()
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "whatever else happens, happens as in a connected call")]
    pub(super) fn on_event(self, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        match event {
            event if self.dialling.awaits(&event) => self.dial(core, env, event),
            Event::Request(Incoming { server, side, path, message }) => {
                self.on_request(core, env, server, side, path, message)
            }
            Event::Timer => match self.dial(core, env, Event::Timer) {
                // The call's limits and session refreshes keep running during a transfer.
                State::Transferring(state) => state.pass(core, env, Event::Timer),
                state => state,
            },
            Event::MediaSilent { .. } if self.call.has_just_begun(env) => State::Transferring(Box::new(self)),
            event @ Event::MediaSilent { .. } if core.media.has_local_party() => self.pass(core, env, event),
            event @ (Event::Hangup { .. } | Event::MediaSilent { .. }) => self.end_with(core, env, event),
            other => self.pass(core, env, other),
        }
    }

    /// Passes an event to the established call during a transfer. If that ends the call, the leg to the transfer target
    /// ends too.
    fn pass(self, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        let Self { call, transfer, dialling, early } = self;
        let before = core.out.len();
        let state = call.on_event(core, env, event);
        if let State::Connected(call) = state {
            return State::Transferring(Box::new(Self { call, transfer, dialling, early }));
        }
        // Write the new leg's CDR row before the final one, without reordering the SIP messages.
        let end = core.out.split_off(before);
        dialling.close(core, env, &Ending::cancelled());
        core.out.extend(end);
        give_up(core, env, &transfer, &dialling);
        state
    }

    /// Ends the call with this event. The new leg ends first, so that the transferor is notified before the BYE.
    fn end_with(self, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        self.dialling.close(core, env, &Ending::cancelled());
        give_up(core, env, &self.transfer, &self.dialling);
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
            let event = Event::Request(Incoming { server, side, path, message });
            return if method == Method::Bye { self.end_with(core, env, event) } else { self.pass(core, env, event) };
        };
        core.refuse(env, server, code);
        if method == Method::Bye && gone.is_none() {
            core.left(env, side);
            self.dialling.diallers().for_each(|transfer| transfer.await_keys(core));
            self.call.left = Some((side, env.now));
            self.play_progress(core, env);
        }
        State::Transferring(Box::new(self))
    }

    /// Once the transferor has hung up, lets the remaining party hear a single target's early media, or else ringback.
    fn play_progress(&mut self, core: &mut Core, env: &Env<'_>) {
        let rings = self.dialling.attempts().any(|attempt| attempt.ringing.is_some());
        let Some((transfer, attempt)) = self.dialling.diallers().zip(self.dialling.attempts()).next() else { return };
        if self.call.left.is_none() || !rings || !core.media.can_play_progress() {
            return;
        }
        // The keys of a DTLS handshake before the answer would not be stored.
        let is_audible = !attempt.is_parallel
            && !attempt.shakes()
            && !suppresses_early_media(&transfer.payer, attempt.plan.target.trunk());
        let paths = core.paths.iter().filter(|path| is_audible && path.invite == attempt.client);
        let early = paths.rev().find_map(|path| path.early.clone());
        if early != self.early {
            let handover = transfer.offered(core, env, attempt);
            self.early = early.filter(|sdp| core.media.relay_early(&mut core.out, &handover, sdp));
        }
        if self.early.is_none() {
            core.media.ring_in_place_of(&mut core.out, transfer.by);
        }
    }

    /// Handles an event for the new leg.
    fn dial(mut self, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        let progress = self.dialling.on_event(core, env, event);
        self.follow(core, env, progress)
    }

    fn follow(mut self, core: &mut Core, env: &Env<'_>, progress: Progress<Transfer>) -> State {
        match progress {
            Progress::Pending => {}
            Progress::Rings(code) => {
                self.transfer.progress(core, env, code);
                self.play_progress(core, env);
            }
            Progress::Answered(answer) => {
                let Err(error) = self.transfer.join(core, env, &mut self.call, &answer) else {
                    return State::Connected(self.call);
                };
                let progress = self.dialling.reject(core, env, answer, error);
                return self.follow(core, env, progress);
            }
            Progress::Failed(failed) => {
                core.forget_paths(env);
                core.resources.release_egress(&mut core.out, failed.attempt.number);
                self.transfer.close_attempt(core, env, &failed.attempt, &failed.ending);
                return self.end(core, env, failed.failure.reject().code);
            }
        }
        State::Transferring(Box::new(self))
    }

    /// Ends a failed transfer and notifies the transferor. The call continues unchanged unless the transferor has hung
    /// up.
    fn end(self, core: &mut Core, env: &Env<'_>, code: u16) -> State {
        core.route = None;
        core.free_spare_ports();
        if let Some(subscription) = self.transfer.subscription {
            subscription.finish(core, env, code);
        }
        if self.transfer.is_onward() {
            onward::on_failure(core, env);
        }
        match self.call.left {
            Some((side, _)) => {
                let ending = Ending::new(200, 16, EndedBy::Switch, "bye");
                super::Clearing::release(core, env, &self.call, Some(side), &ending, ByeReason::Unspecified)
            }
            None => State::Connected(self.call),
        }
    }
}

/// Abandons the new leg because the call has ended.
fn give_up(core: &mut Core, env: &Env<'_>, transfer: &Transfer, dialling: &Dialling<Transfer>) {
    core.paths.truncate(1);
    dialling.give_up(core, env, None);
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
) -> Result<(Transfer, Dialling<Transfer>), Refused> {
    let asked = refer::read(message)?;
    if refer::is_busy(core) {
        return Err(Refused::Code(491));
    }
    let mut transfer = Transfer::new(core, env, by, &asked, message).map_err(Refused::Code)?;
    plan(core, env, &mut transfer)?;
    let dialling = Dialling::begin(core, env, &transfer).ok_or(Refused::Code(404))?;
    refer::accept(core, env, server, by, &asked);
    transfer.progress(core, env, 100);
    Ok((transfer, dialling))
}

/// Routes the new leg as a call by the transferor, so that it can transfer only to numbers that it may call.
fn plan(core: &mut Core, env: &Env<'_>, transfer: &mut Transfer) -> Result<(), Refused> {
    let seed = core.rng.next();
    let payer = &mut *transfer.payer;
    let plan = gate::plan(env, payer, seed).map_err(|refusal| Refused::Code(refusal.sip_code()))?;
    payer.lrn = plan.lrn.map_or_else(Arc::default, |lrn| lrn.to_string().into());
    payer.emergency = plan.emergency;
    if plan.emergency {
        let known_as = [MediaSide::A, MediaSide::B].map(|side| number_of(core, env, side));
        emergency::prepare_transfer(core, env, &plan, payer, transfer.by, &known_as);
    }
    let transferor = Some(payer.source.clone());
    core.route = Some(Box::new(Route { transferor, ..Route::new(plan.attempts, env.now.mono) }));
    Ok(())
}
