//! The re-INVITE that moves one leg to the node that has taken over the call, and the handling of its responses. UPDATE
//! is never used, because some user agents reject it.
//!
//! Each leg moves independently, outside the offer/answer exchanges of [`crate::media::Media`]. Nothing is
//! renegotiated.

use crate::context::Env;
use crate::core::event::Loss;
use crate::core::transactions::Purpose;
use crate::core::{Core, Request};
use crate::dialog::{abandoned_invite, ack, session_timers};
use crate::effect::{Effect, Event as Count, MediaSide, Moved, Point};
use bytes::Bytes;
use primitives::clock::Instant;
use sip::session_timer::{Policy, SessionTimer};
use sip::{Message, Method, Outline};
use std::time::Duration;

/// The most takeover re-INVITEs sent per leg, regardless of the responses.
const MAX_TRIES: u8 = 8;

/// The number of transport errors after which the party counts as unreachable.
const MAX_UNREACHABLE: u8 = 3;

/// The delay before a rejected takeover re-INVITE is retried, if the response has no Retry-After.
const PAUSE: Duration = Duration::from_secs(1);

/// The longest Retry-After that is honoured.
const LONGEST_PAUSE: Duration = Duration::from_secs(32);

/// The time without a response after which a party is assumed to have had no audio since the takeover.
const MISSING: Duration = Duration::from_secs(5);

/// The state of the re-INVITE that moves one leg to the node that has taken the call over.
#[derive(Clone, Debug)]
pub(crate) struct TakeoverReinvite {
    side: MediaSide,
    stage: Stage,
    began: Instant,
    tries: u8,
    unreachable: u8,
    /// The session interval adopted from a 422.
    interval: Option<Policy>,
    /// The party rejected a re-INVITE with only the negotiated codecs, so the next one has all codecs that the other
    /// side offered.
    broad: bool,
    /// An ACK that the party may have missed: the CSeq of its INVITE, and its body. It is sent before each takeover
    /// re-INVITE, because a party still waiting for the ACK accepts no other INVITE.
    owed: Option<(u32, Bytes)>,
    /// The party's answer to the other side's offer.
    pub(crate) answered: Option<Bytes>,
    /// The party's answer changed the session for the other side.
    pub(crate) turned: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The re-INVITE must wait until the other party has answered this party's SDP offer.
    Waiting,
    /// The re-INVITE is due at this time.
    Due(Instant),
    /// The re-INVITE is outstanding and times out at `until`.
    Out { client: u32, until: Instant, heard: bool },
    /// The leg has moved to this node.
    Done,
}

/// The result of a response to a takeover re-INVITE, or of its timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReinviteOutcome {
    /// The re-INVITE is still pending, or will be retried later.
    Wait,
    /// The leg has moved, or needed no re-INVITE.
    Done,
    /// The party has ended the call meanwhile.
    Gone,
    /// The party does not respond.
    Silent,
    /// The party rejects the re-INVITE that would move its leg to this node.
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

    /// The state for a leg that already uses this node.
    pub(crate) fn done(side: MediaSide) -> Self {
        Self { stage: Stage::Done, ..Self::new(side, Instant::ORIGIN) }
    }

    /// Records an ACK that the call's previous node may not have sent, so that it is sent before the re-INVITE.
    /// `invite` is its CSeq number.
    pub(crate) fn owe(&mut self, invite: u32, body: Bytes) {
        self.owed = Some((invite, body));
    }

    /// Suspends the re-INVITE until the other party has answered this party's offer.
    pub(crate) const fn wait(&mut self) {
        self.stage = Stage::Waiting;
    }

    /// Makes the re-INVITE due now, because the other party has answered this party's SDP offer.
    pub(crate) const fn go_on(&mut self, now: Instant) {
        self.stage = Stage::Due(now);
    }

    pub(crate) fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    /// Whether the party has left the re-INVITE unanswered for so long that it is assumed to have had no audio since
    /// the takeover.
    pub(crate) fn is_missing(&self, now: Instant) -> bool {
        matches!(self.stage, Stage::Out { heard: false, .. }) && now.since(self.began) >= MISSING
    }

    /// Whether a client transaction is the outstanding re-INVITE.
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

    /// Handles the caller's ACK of a 200. A caller that processed this node's 200 has moved. One that only repeats its
    /// ACK of the previous node's 200 has ignored ours and may have hung up, so it is re-invited.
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

    /// Processes expired timers.
    pub(crate) fn on_timer(&mut self, core: &mut Core, env: &Env<'_>) -> ReinviteOutcome {
        match self.stage {
            Stage::Due(at) if env.now.mono >= at => self.send(core, env),
            Stage::Out { client, until, .. } if env.now.mono >= until => {
                abandoned_invite::send_cancel(core, env, client, None);
                self.settle(core, Moved::Silent, ReinviteOutcome::Silent)
            }
            Stage::Waiting | Stage::Due(_) | Stage::Out { .. } | Stage::Done => ReinviteOutcome::Wait,
        }
    }

    fn send(&mut self, core: &mut Core, env: &Env<'_>) -> ReinviteOutcome {
        let allowed = core.codecs_to[self.side.index()].clone();
        let Some(body) = core.media.repeat(self.side, !self.broad, &allowed) else {
            // No SDP was ever sent to this party.
            self.stage = Stage::Done;
            return ReinviteOutcome::Done;
        };
        self.tries += 1;
        self.acknowledge_owed(core, env);
        let request = Request::new(env, "INVITE", Purpose::AfterTakeover(self.side), &body);
        let min_se = self.interval.map_or(env.settings.min_se, |policy| policy.min_seconds);
        let sent = core.request(env, self.side, Request { min_se, ..request }, |_| {});
        let recovery = sent.and_then(|client| core.tx.client(client)?.recovery.as_deref());
        let until = recovery.map_or(env.now.mono + env.settings.timers.give_up(), |recovery| recovery.until);
        self.stage = sent.map_or(Stage::Done, |client| Stage::Out { client, until, heard: false });
        ReinviteOutcome::Wait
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

    /// Handles a response to the outstanding re-INVITE.
    pub(crate) fn on_response(&mut self, core: &mut Core, env: &Env<'_>, message: &Message) -> ReinviteOutcome {
        let code = message.code().unwrap_or(0);
        match code {
            0..200 => {
                // Extend the timeout only once, however many provisional responses follow.
                if let Stage::Out { client, heard: false, .. } = self.stage {
                    let until = env.now.mono + env.settings.timers.give_up();
                    self.stage = Stage::Out { client, until, heard: true };
                }
                ReinviteOutcome::Wait
            }
            200..300 => self.accepted(core, env, message),
            422 if self.interval.is_none() && self.lengthen(core, env, message) => self.send(core, env),
            415 | 488 | 606 if !self.broad => {
                self.broad = true;
                self.send(core, env)
            }
            491 | 500 | 503 => self.postpone(core, env, message, code),
            _ if self.turn_to_previous_node(core) => self.send(core, env),
            408 | 481 => self.settle(core, Moved::Gone, ReinviteOutcome::Gone),
            _ => self.settle(core, Moved::Gone, ReinviteOutcome::Refused),
        }
    }

    /// Falls back to the flow through the call's previous node, and returns whether there was one. A party that knows
    /// only that address may reject requests from any other.
    fn turn_to_previous_node(&self, core: &mut Core) -> bool {
        let Some(leg) = core.paths.first_mut().map(|path| path.leg_mut(self.side)) else { return false };
        let Some(previous) = leg.previous.take() else { return false };
        leg.flow = *previous;
        true
    }

    fn accepted(&mut self, core: &mut Core, env: &Env<'_>, message: &Message) -> ReinviteOutcome {
        let Stage::Out { client, .. } = self.stage else { return ReinviteOutcome::Wait };
        self.count(core, Moved::Answered);
        // A party that accepts the re-INVITE has received the previous owner's 200.
        core.tx.answers.retain(|answer| answer.side != self.side);
        session_timers::refreshed(core, env, self.side, message);
        ack::acknowledge(core, env, client, 0, "", b"");
        if let Some(body) = message.sdp() {
            let before = core.media.terms();
            // An incompatible answer changes nothing; the session continues as before.
            self.answered = core.media.repeated(&mut core.out, self.side, &body).ok().flatten();
            self.turned |= !before.is_empty() && core.media.terms() != before;
        }
        core.out.push_back(Effect::Checkpoint(Point::C4));
        self.stage = Stage::Done;
        ReinviteOutcome::Done
    }

    /// Adopts the session interval that a 422 response requests (RFC 4028 §7.3). Returns whether the response had a
    /// usable one.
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

    /// Schedules a retry after a temporary rejection, up to the retry limit.
    fn postpone(&mut self, core: &mut Core, env: &Env<'_>, message: &Message, code: u16) -> ReinviteOutcome {
        if code == 503 {
            self.count(core, Moved::Busy);
        }
        if self.tries >= MAX_TRIES {
            return if code == 503 {
                ReinviteOutcome::Refused
            } else {
                self.settle(core, Moved::Gone, ReinviteOutcome::Refused)
            };
        }
        let Some(leg) = core.paths.first_mut().map(|path| path.leg_mut(self.side)) else {
            return ReinviteOutcome::Refused;
        };
        if code == 500 {
            // Another node may have taken over before us and used higher CSeq numbers.
            leg.dialog.take_over(0);
        }
        let owns = leg.attempt > 0;
        let jitter = Duration::from_millis(core.rng.next() % 1_900);
        let asked = message.retry_after().map(|seconds| Duration::from_secs(u64::from(seconds)));
        let wait = match code {
            // RFC 3261 §14.1: 2.1–4 s for the owner of the Call-ID, up to 2 s for the other side.
            491 if owns => Duration::from_millis(2_100) + jitter,
            491 => jitter,
            _ => asked.unwrap_or(PAUSE).min(LONGEST_PAUSE) + jitter / 4,
        };
        self.stage = Stage::Due(env.now.mono + wait);
        ReinviteOutcome::Wait
    }

    /// Handles a re-INVITE that got no response.
    pub(crate) fn on_lost(&mut self, core: &mut Core, env: &Env<'_>, loss: Loss) -> ReinviteOutcome {
        self.unreachable += u8::from(loss != Loss::Timeout);
        if loss != Loss::Timeout && self.unreachable < MAX_UNREACHABLE {
            self.stage = Stage::Due(env.now.mono + PAUSE);
            return ReinviteOutcome::Wait;
        }
        self.settle(core, Moved::Silent, ReinviteOutcome::Silent)
    }

    fn settle(&mut self, core: &mut Core, outcome: Moved, step: ReinviteOutcome) -> ReinviteOutcome {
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
