//! The members of a ring-all group are being called for a caller that is not answered yet.

use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::caller::Caller;
use crate::core::event::Event;
use crate::core::trunk_rules;
use crate::effect::{Effect, Event as Count, MediaSide, Point, Wanted};
use crate::media::{Codecs, Media, Ports};
use crate::record::EndedBy;
use crate::records::charging::Ending;
use crate::setup::dialling::{Dialler, Dialling, Failed, Progress};
use crate::setup::{early_media, fork, write_invite};
use crate::state::{Acquiring, Clearing, State, anchoring, trying};
use primitives::clock::Instant;
use routing::Attempt;
use sip::Method;
use trunk::Failure;

/// The state of a call that is waiting for the first of several members to answer.
#[derive(Clone, Debug)]
pub(crate) struct Ringing {
    dialling: Dialling<CallersOffer>,
    /// All attempts of the group, with which a node that takes the call over begins again.
    pub(crate) planned: Vec<Attempt>,
    /// The caller has been sent 180.
    is_announced: bool,
}

/// Offers the caller's INVITE to one member.
#[derive(Clone, Debug, Default)]
struct CallersOffer {
    /// The call's media state and codec lists after the offer to this member. They differ between members.
    offered: Option<Box<(Media, [Codecs; 2])>>,
}

impl CallersOffer {
    /// Makes the offer to this member the call's open one. Returns `false` if none has been made.
    fn resume(&mut self, core: &mut Core) -> bool {
        let Some((media, codecs)) = self.offered.take().map(|offered| *offered) else { return false };
        core.media.resume(media);
        core.codecs_to = codecs;
        true
    }
}

impl Dialler for CallersOffer {
    fn payer(&self) -> Option<&Caller> {
        None
    }

    fn prepare(&mut self, core: &mut Core, _: &Env<'_>, attempt: &mut Try) -> Option<Wanted> {
        self.offered = None;
        // New ports would invalidate the offers to the other members.
        if core.resources.is_anchored() { None } else { Some(anchoring::relay_ports(core, attempt)) }
    }

    fn anchor(&mut self, core: &mut Core, ports: Ports) {
        core.media.anchor(ports);
    }

    fn invite(&mut self, core: &mut Core, env: &Env<'_>, attempt: &mut Try) -> Result<(), Failure> {
        if !self.resume(core) {
            write_invite::prepare(core, env, attempt);
        }
        core.out.push_back(Effect::Checkpoint(Point::C0));
        let sent = write_invite::invite(core, env, attempt);
        core.media.omit_early_media();
        self.offered = Some(Box::new((core.media.clone(), core.codecs_to.clone())));
        sent
    }

    fn close_attempt(&self, core: &mut Core, env: &Env<'_>, attempt: &Try, ending: &Ending) {
        // Checkpoint first, so that this row's attempt number is never reused.
        core.out.push_back(Effect::Checkpoint(Point::C1));
        core.close_attempt(env, attempt, ending);
        core.count_failed_attempt(attempt, ending.code);
    }
}

impl Ringing {
    /// Calls the members of the ring-all group that is next in the route; `None` if something else is next.
    pub(super) fn enter(core: &mut Core, env: &Env<'_>) -> Option<State> {
        let planned: Vec<Attempt> = core.route.as_ref()?.parallel().cloned().collect();
        if planned.is_empty() {
            return None;
        }
        let dialling = Dialling::begin(core, env, &CallersOffer::default())?;
        Some(State::Ringing(Box::new(Self { dialling, planned, is_announced: false })))
    }

    /// The current attempt of each member.
    pub(crate) fn attempts(&self) -> impl Iterator<Item = &Try> {
        self.dialling.attempts()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.dialling.poll_timeout()
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "`Dialling::awaits` selects among the other events")]
    pub(super) fn on_event(mut self: Box<Self>, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        let progress = match &event {
            Event::Cancelled { reason, .. } => {
                return self.give_up(core, env, &Ending::new(487, 16, EndedBy::Caller, "cancelled"), reason.as_deref());
            }
            Event::Hangup { reason } => {
                return self.give_up(core, env, &Ending::new(503, 41, EndedBy::Switch, reason), None);
            }
            Event::Request { server, side, message, .. } => {
                fork::answer_locally(core, env, *server, message);
                // RFC 3261 §15.1.2: a BYE in the early dialog ends the call as CANCEL would.
                if (*side, message.method()) == (MediaSide::A, Method::Bye) {
                    return self.give_up(core, env, &Ending::new(487, 16, EndedBy::Caller, "cancelled"), None);
                }
                Progress::Pending
            }
            event if matches!(event, Event::Timer) || self.dialling.awaits(event) => {
                self.dialling.on_event(core, env, event)
            }
            _ => Progress::Pending,
        };
        match (progress, event) {
            (Progress::Answered(mut offer, attempt), Event::Response { about, message }) => {
                offer.resume(core);
                trying::match_offer(core, env, &attempt, about.client);
                let message = trunk_rules::received_response(core, &attempt, &message).map_or(message, Box::new);
                trying::answered(core, env, *attempt, &message)
            }
            (Progress::Failed(failed), _) => {
                let Failed { attempt, ending, failure } = *failed;
                Acquiring::after(core, env, &attempt, failure, None, ending)
            }
            (Progress::Rings(180 | 183), _) => {
                self.alert_caller(core, env);
                State::Ringing(self)
            }
            (Progress::Pending | Progress::Rings(_) | Progress::Answered(..), _) => State::Ringing(self),
        }
    }

    /// Sends the caller 180 when the first member rings.
    fn alert_caller(&mut self, core: &mut Core, env: &Env<'_>) {
        let Some(attempt) = self.dialling.attempts().find(|attempt| attempt.ringing.is_some()) else { return };
        if std::mem::replace(&mut self.is_announced, true) {
            return;
        }
        let delay = env.now.mono.since(attempt.since);
        core.out.push_back(Effect::Event(Count::Rang { trunk: attempt.metric(), delay }));
        if let Some(caller) = core.caller.as_mut().filter(|caller| !caller.required.contains(&"100rel")) {
            let tag = caller.tag.clone();
            caller.remember(std::iter::once(&*tag));
            core.out.push_back(Effect::Checkpoint(Point::C1));
            early_media::send_ringing(core, env);
            early_media::ring(core, env);
        } else {
            early_media::send_reliable_ringing(core, env);
        }
    }

    /// Ends the call. The first member's CDR row becomes the final one.
    fn give_up(&self, core: &mut Core, env: &Env<'_>, ending: &Ending, cancel_reason: Option<&str>) -> State {
        self.dialling.give_up(core, env, cancel_reason);
        let mut attempts = self.dialling.attempts();
        let first = attempts.next();
        attempts.for_each(|attempt| CallersOffer::default().close_attempt(core, env, attempt, ending));
        Clearing::ended_early_at(core, env, first, ending.code, ending.q850, ending.by, &ending.reason)
    }
}
