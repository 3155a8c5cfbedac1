//! The re-INVITE that moves one leg to the node that has taken the call over, and what the party says to it. Never an
//! UPDATE, which some user agents refuse.
//!
//! Each leg is moved by itself, beside the exchanges of [`crate::media::Media`]: nothing is negotiated anew.

use crate::context::Env;
use crate::core::event::Loss;
use crate::core::transactions::Purpose;
use crate::core::{Core, Request};
use crate::dialog::{abandoned_invite, ack, session_timers};
use crate::effect::{Effect, Event as Count, MediaSide, Moved, Point};
use bytes::Bytes;
use clock::Instant;
use sip::session_timer::{Policy, SessionTimer};
use sip::{Message, Method, Name, Outline};
use std::time::Duration;

/// How often a leg is asked, whatever it answers.
const MAX_TRIES: u8 = 8;

/// How often the network may refuse before nobody is there.
const MAX_UNREACHABLE: u8 = 3;

/// Wait before the next try where the party names none.
const PAUSE: Duration = Duration::from_secs(1);

/// The longest wait that a party may ask for.
const LONGEST_PAUSE: Duration = Duration::from_secs(32);

/// A party that has not responded for so long has had no audio since the takeover.
const MISSING: Duration = Duration::from_secs(5);

/// One leg on its way.
#[derive(Clone, Debug)]
pub(crate) struct TakeoverReinvite {
    side: MediaSide,
    stage: Stage,
    began: Instant,
    tries: u8,
    unreachable: u8,
    /// A 422 was heeded.
    interval: Option<Policy>,
    /// The codecs that were agreed did not do: everything that the other side offered is repeated.
    broad: bool,
    /// The body of an ACK that the party may not have had, with the number of its INVITE. It goes out before each try, since
    /// a party without it takes no other INVITE.
    owed: Option<(u32, Bytes)>,
    /// What it answered to the offer of the other side.
    pub(crate) answered: Option<Bytes>,
    /// The party has answered with what is news to the other one.
    pub(crate) turned: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// It waits for the other leg.
    Waiting,
    /// It goes out then.
    Due(Instant),
    /// It is out, and answered by then.
    Out { client: u32, until: Instant, heard: bool },
    /// The leg has followed.
    Done,
}

/// What an answer or a silence comes to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Nothing yet, or once more later.
    Wait,
    /// The leg has followed, or had nothing to be told.
    Done,
    /// The party has ended the call meanwhile.
    Gone,
    /// It says nothing.
    Silent,
    /// It will not follow.
    Refused,
}

impl TakeoverReinvite {
    pub(crate) const fn new(side: MediaSide, at: Instant) -> Self {
        Self {
            side,
            stage: Stage::Due(at),
            began: at,
            tries: 0,
            unreachable: 0,
            interval: None,
            broad: false,
            owed: None,
            answered: None,
            turned: false,
        }
    }

    /// Of a leg that is on this node already.
    pub(crate) fn done(side: MediaSide) -> Self {
        Self { stage: Stage::Done, ..Self::new(side, Instant::ORIGIN) }
    }

    /// The ACK of an INVITE of the former owner is not known to have gone out.
    pub(crate) fn owe(&mut self, invite: u32, body: Bytes) {
        self.owed = Some((invite, body));
    }

    /// Nothing can be asked of the party before the other one has answered its offer.
    pub(crate) const fn wait(&mut self) {
        self.stage = Stage::Waiting;
    }

    /// The answer that it waits for has come.
    pub(crate) const fn go_on(&mut self, now: Instant) {
        self.stage = Stage::Due(now);
    }

    pub(crate) fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    /// Whether the party has been silent for too long to be merely slow.
    pub(crate) fn is_missing(&self, now: Instant) -> bool {
        matches!(self.stage, Stage::Out { heard: false, .. }) && now.since(self.began) >= MISSING
    }

    /// Whether a response or a silence is about the re-INVITE that is out.
    pub(crate) fn awaits(&self, client: u32) -> bool {
        matches!(self.stage, Stage::Out { client: out, .. } if out == client)
    }

    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        match self.stage {
            Stage::Due(at) => Some(at),
            Stage::Out { until, .. } => Some(until),
            Stage::Waiting | Stage::Done => None,
        }
    }

    /// The caller has acknowledged a 200. One that has read this node's is here; one that had the former node's, and sends its ACK once
    /// more, has read nothing in it and may have hung up: it is asked.
    pub(crate) fn acknowledged(&mut self, core: &mut Core, now: Instant, has_read: bool) {
        match self.stage {
            Stage::Due(_) if has_read => {
                self.count(core, Moved::Answered);
                self.stage = Stage::Done;
            }
            Stage::Due(_) => self.stage = Stage::Due(now),
            Stage::Waiting | Stage::Out { .. } | Stage::Done => {}
        }
    }

    /// Time has passed.
    pub(crate) fn on_alarm(&mut self, core: &mut Core, env: &Env<'_>) -> Step {
        match self.stage {
            Stage::Due(at) if env.now.mono >= at => self.send(core, env),
            Stage::Out { client, until, .. } if env.now.mono >= until => {
                abandoned_invite::send_cancel(core, env, client, None);
                self.settle(core, Moved::Silent, Step::Silent)
            }
            Stage::Waiting | Stage::Due(_) | Stage::Out { .. } | Stage::Done => Step::Wait,
        }
    }

    fn send(&mut self, core: &mut Core, env: &Env<'_>) -> Step {
        let allowed = core.codecs_to[self.side.index()].clone();
        let Some(body) = core.media.repeat(self.side, !self.broad, &allowed) else {
            // Nothing was ever described to it.
            self.stage = Stage::Done;
            return Step::Done;
        };
        self.tries += 1;
        self.acknowledge_owed(core, env);
        let request = Request {
            path: 0,
            method: Method::Invite.token(),
            purpose: Purpose::AfterTakeover(self.side),
            max_forwards: env.settings.max_forwards,
            content_type: "application/sdp",
            body: &body,
        };
        let leg = core.paths.first().map(|path| path.leg(self.side));
        let timer = leg.and_then(|leg| leg.timer);
        let min_se = self.interval.map_or(env.settings.min_se, |policy| policy.min_seconds);
        let sent = core.request(env, self.side, request, |builder| {
            builder.add(Name::Supported, crate::capabilities::SUPPORTED);
            builder.add(Name::Allow, crate::capabilities::ALLOW);
            if let Some(timer) = timer {
                session_timers::write(builder, &timer, min_se);
            }
            Core::sign(env, builder, Name::UserAgent);
        });
        let recovery = sent.and_then(|client| core.tx.client(client)?.recovery.as_deref());
        let until = recovery.map_or(env.now.mono + env.settings.timers.give_up(), |recovery| recovery.until);
        self.stage = sent.map_or(Stage::Done, |client| Stage::Out { client, until, heard: false });
        Step::Wait
    }

    fn acknowledge_owed(&self, core: &mut Core, env: &Env<'_>) {
        let Some((invite, body)) = &self.owed else { return };
        let number = core.number();
        let Some(leg) = core.paths.first().map(|path| path.leg(self.side)) else { return };
        let flow = leg.flow;
        let ack = leg.dialog.ack(*invite, core.via(env, &flow, number), env.settings.max_forwards);
        let ack = ack.finish_with("application/sdp", body);
        core.send(Outline::request(Method::Ack, &ack), ack, flow, 0);
    }

    /// A response to the re-INVITE that is out.
    pub(crate) fn on_response(&mut self, core: &mut Core, env: &Env<'_>, message: &Message) -> Step {
        let code = message.code().unwrap_or(0);
        match code {
            0..200 => {
                // Once more time, and only once, whatever the party goes on to say.
                if let Stage::Out { client, heard: false, .. } = self.stage {
                    let until = env.now.mono + env.settings.timers.give_up();
                    self.stage = Stage::Out { client, until, heard: true };
                }
                Step::Wait
            }
            200..300 => self.accepted(core, env, message),
            422 if self.interval.is_none() && self.lengthen(core, env, message) => self.send(core, env),
            415 | 488 | 606 if !self.broad => {
                self.broad = true;
                self.send(core, env)
            }
            491 | 500 | 503 => self.postpone(core, env, message, code),
            _ if self.turn_to_previous_node(core) => self.send(core, env),
            408 | 481 => self.settle(core, Moved::Gone, Step::Gone),
            _ => self.settle(core, Moved::Gone, Step::Refused),
        }
    }

    /// A party that knows only one address of ours may reject requests from any other. Returns whether the leg had a
    /// flow through the call's previous node left to try.
    fn turn_to_previous_node(&self, core: &mut Core) -> bool {
        let Some(leg) = core.paths.first_mut().map(|path| path.leg_mut(self.side)) else { return false };
        let Some(previous) = leg.previous.take() else { return false };
        leg.flow = *previous;
        true
    }

    fn accepted(&mut self, core: &mut Core, env: &Env<'_>, message: &Message) -> Step {
        let Stage::Out { client, .. } = self.stage else { return Step::Wait };
        if let Some(entry) = core.tx.client(client) {
            entry.won = Some(message.to_tag().unwrap_or("").into());
        }
        self.count(core, Moved::Answered);
        // Who answers this has had its 200 from the former node.
        core.tx.answers.retain(|answer| answer.side != self.side);
        session_timers::refreshed(core, env, self.side, message);
        ack::acknowledge(core, env, client, 0, "", b"");
        if let Some(body) = message.sdp() {
            let before = core.media.terms();
            // An answer that does not fit changes nothing: the party goes on as it was.
            self.answered = core.media.repeated(&mut core.out, self.side, &body).ok().flatten();
            self.turned |= !before.is_empty() && core.media.terms() != before;
        }
        core.out.push_back(Effect::Checkpoint(Point::C4));
        self.stage = Stage::Done;
        Step::Done
    }

    /// 422: the interval that the other side wants (RFC 4028 §7.3), if it names one.
    fn lengthen(&mut self, core: &mut Core, env: &Env<'_>, message: &Message) -> bool {
        let Some(leg) = core.paths.first_mut().map(|path| path.leg_mut(self.side)) else { return false };
        let Some(timer) = leg.timer else { return false };
        let policy = Policy { seconds: timer.seconds(), min_seconds: env.settings.min_se };
        self.interval = policy.after_422(message);
        if let Some(longer) = self.interval {
            leg.start_timer(env.now.mono, Some(SessionTimer::new(env.now.mono, longer.seconds, timer.we_refresh())));
        }
        self.interval.is_some()
    }

    /// Not now: once more a little later, within limits.
    fn postpone(&mut self, core: &mut Core, env: &Env<'_>, message: &Message, code: u16) -> Step {
        if code == 503 {
            self.count(core, Moved::Busy);
        }
        if self.tries >= MAX_TRIES {
            return if code == 503 { Step::Refused } else { self.settle(core, Moved::Gone, Step::Refused) };
        }
        let Some(leg) = core.paths.first_mut().map(|path| path.leg_mut(self.side)) else { return Step::Refused };
        if code == 500 {
            // Perhaps another node has taken the call over before us, and its numbers are behind ours.
            leg.dialog.take_over(0);
        }
        let owns = leg.attempt > 0;
        let jitter = Duration::from_millis(core.chance.next() % 1_900);
        let asked = message.retry_after().map(|seconds| Duration::from_secs(u64::from(seconds)));
        let wait = match code {
            // RFC 3261 §14.1: 2.1–4 s for the owner of the Call-ID, up to 2 s for the other side.
            491 if owns => Duration::from_millis(2_100) + jitter,
            491 => jitter,
            _ => asked.unwrap_or(PAUSE).min(LONGEST_PAUSE) + jitter / 4,
        };
        self.stage = Stage::Due(env.now.mono + wait);
        Step::Wait
    }

    /// The re-INVITE that is out got no answer.
    pub(crate) fn on_lost(&mut self, core: &mut Core, env: &Env<'_>, loss: Loss) -> Step {
        self.unreachable += u8::from(loss != Loss::Timeout);
        if loss != Loss::Timeout && self.unreachable < MAX_UNREACHABLE {
            self.stage = Stage::Due(env.now.mono + PAUSE);
            return Step::Wait;
        }
        self.settle(core, Moved::Silent, Step::Silent)
    }

    fn settle(&mut self, core: &mut Core, outcome: Moved, step: Step) -> Step {
        self.count(core, outcome);
        self.stage = Stage::Done;
        step
    }

    fn count(&self, core: &mut Core, outcome: Moved) {
        if let Some(path) = core.paths.first() {
            let remote = path.leg(self.side).flow.remote;
            core.out.push_back(Effect::Event(Count::Moved { remote, outcome }));
        }
    }
}
