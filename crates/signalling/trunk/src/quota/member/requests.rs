//! A member's requests to its leader, one at a time, and the handling of replies.

use super::{Effect, QuotaMember, QuotaWaitTicket};
use crate::quota::{
    CPS_TOKEN_LIFETIME, CapacityRefusal, ChannelsAndCpsTokens, MAX_FAILOVER_TIME, QUOTA_LEADER_PROBE_INTERVAL,
    QUOTA_LEADER_TIMEOUT, QUOTA_MESSAGE_RETRY_INTERVAL, QuotaLeaderNotice, QuotaLeaderTerm, QuotaMemberRequest,
    SPENT_CPS_TOKEN_REPORT_DELAY,
};
use primitives::clock::Instant;
use std::time::Duration;

/// After the leader granted no spare quota, a node waits this long before it sends a request only for spare quota.
const SPARE_QUOTA_REQUEST_BACKOFF: Duration = Duration::from_secs(1);

/// The outstanding request.
#[derive(Clone, Debug)]
pub(super) struct OutstandingQuotaRequest {
    request: QuotaMemberRequest,
    /// When the request was first sent. Granted CPS tokens expire relative to this time.
    sent: Instant,
    /// The time of the leader's last message, or `sent`.
    heard: Instant,
    pub(super) retry_at: Instant,
    /// The last of the waiting calls for which this request asks for quota.
    through: Option<QuotaWaitTicket>,
}

impl OutstandingQuotaRequest {
    pub(super) fn lost_at(&self) -> Instant {
        self.heard + QUOTA_LEADER_TIMEOUT
    }
}

impl QuotaMember {
    /// Switches to a new leader, invalidating the previous one's replies and CPS tokens.
    pub(super) fn follow(&mut self, now: Instant, node: u64, term: QuotaLeaderTerm) {
        self.term = term;
        self.leader = Some(node);
        self.open = None;
        // The previous leader's over-limit flag applies until this one has counted all members' quota.
        self.round = 0;
        self.starts = 0;
        self.heard(now);
        self.report_by(now);
    }

    /// Gives the leader its whole timeout again, because this node has just regained its lease. The leader's silence until
    /// now may have had the same cause. Waiting calls get the time of one failover.
    pub fn restart_leader_timeout(&mut self, now: Instant) {
        if let Some(open) = &mut self.open {
            open.retry_at = now;
        }
        for waiter in &mut self.waiting {
            waiter.until = waiter.until.max(now + MAX_FAILOVER_TIME);
        }
        self.heard(now);
    }

    pub(super) fn heard(&mut self, now: Instant) {
        if let Some(open) = &mut self.open {
            open.heard = now;
        }
        if std::mem::take(&mut self.lost) {
            self.effects.push_back(Effect::Reach(true));
        }
    }

    pub(super) fn lose(&mut self) {
        if !std::mem::replace(&mut self.lost, true) {
            self.effects.push_back(Effect::Reach(false));
        }
    }

    pub(super) fn on_notice(&mut self, now: Instant, notice: QuotaLeaderNotice) {
        match notice {
            QuotaLeaderNotice::Answer { sequence, granted, short, round, over } => {
                let Some(open) = self.open.take_if(|open| open.request.sequence == sequence) else { return };
                if round >= self.round {
                    self.over = over.unwrap_or(self.over);
                }
                self.on_answer(now, &open, granted, (short, over.is_some()));
            }
            QuotaLeaderNotice::Wait { .. } => {}
            QuotaLeaderNotice::Ask { round, recall, over } => self.on_ask(now, round, recall, over),
        }
    }

    fn on_answer(
        &mut self,
        now: Instant,
        open: &OutstandingQuotaRequest,
        granted: ChannelsAndCpsTokens,
        (short, has_counted): (Option<CapacityRefusal>, bool),
    ) {
        self.granted = self.granted.saturating_add(granted.channels);
        if has_counted && self.granted <= open.request.held.channels.saturating_add(granted.channels) {
            // The leader has counted every held channel and reported whether the limit is exceeded.
            self.adopted = 0;
        }
        self.starts = self.starts.saturating_add(granted.starts);
        self.starts_until = open.sent + CPS_TOKEN_LIFETIME;
        if !open.request.stock.is_none() && granted.less(open.request.need).is_none() {
            self.no_stock_until = now + SPARE_QUOTA_REQUEST_BACKOFF;
        }
        self.serve(now);
        if let Some(refusal) = short {
            while let Some(waiter) = self.waiting.pop_front_if(|waiter| Some(waiter.ticket) <= open.through) {
                self.effects.push_back(Effect::Denied(waiter.ticket, refusal));
            }
        }
        if self.over && self.free() > 0 {
            self.give_up_idle();
            self.report_by(now);
        }
    }

    /// Answers the leader's query, returning idle quota if it is recalled.
    fn on_ask(&mut self, now: Instant, round: u64, recall: bool, over: bool) {
        if round < self.round {
            return;
        }
        self.round = round;
        self.over |= over;
        self.serve(now);
        let idle = !ChannelsAndCpsTokens { channels: self.free(), starts: self.starts }.is_none();
        if idle && (recall || over) {
            self.give_up_idle();
        }
        if self.open.is_some() { self.repeat(now) } else { self.ask(now) }
    }

    /// Retransmits the outstanding request, and detects an unreachable leader.
    pub(super) fn check_open(&mut self, now: Instant) {
        let Some(open) = &self.open else { return };
        if open.lost_at() <= now {
            self.lose();
        }
        if self.open.as_ref().is_some_and(|open| open.retry_at <= now) {
            self.repeat(now);
        }
    }

    pub(super) fn wants_to_ask(&self, now: Instant) -> bool {
        self.leader.is_some()
            && (!self.waiting.is_empty() || self.report_at.is_some_and(|at| at <= now) || self.wants_stock(now))
    }

    /// Whether this node should ask for more reserve channels or CPS tokens. It should if half of its reserve is used
    /// and the trunk's leader still had some to spare at the last request.
    fn wants_stock(&self, now: Instant) -> bool {
        let stock = self.limits.stock();
        self.used > 0
            && !self.lost
            && !self.over
            && self.no_stock_until <= now
            && (self.free() < stock.channels.div_ceil(2)
                || self.last_start == Some(now) && self.starts < stock.starts.div_ceil(2))
    }

    /// Sends the leader a new request that reports all quota held by this node. Replies to earlier requests are then
    /// ignored.
    pub(super) fn ask(&mut self, now: Instant) {
        let waiting = u32::try_from(self.waiting.len()).unwrap_or(u32::MAX);
        let held = self.held();
        let need = ChannelsAndCpsTokens {
            channels: if self.limits.channels.is_some() { waiting.saturating_sub(self.free()) } else { 0 },
            starts: if self.limits.cps.is_some() { waiting.saturating_sub(self.starts) } else { 0 },
        };
        // An idle member keeps no spare CPS tokens, which would only be sent back and forth.
        let active = waiting > 0 || self.last_start.is_some_and(|last| now - last <= SPENT_CPS_TOKEN_REPORT_DELAY);
        let mut stock = self.limits.stock().less(ChannelsAndCpsTokens { channels: self.free(), starts: self.starts });
        if self.over || self.used == 0 && waiting == 0 {
            stock = ChannelsAndCpsTokens::default();
        } else if !active {
            stock.starts = 0;
        }
        self.sequence += 1;
        self.report_at = None;
        let request = QuotaMemberRequest {
            term: self.term,
            node: self.node,
            incarnation: self.incarnation,
            sequence: self.sequence,
            round: self.round,
            held,
            used: self.used,
            started: self.started,
            last_start: self.last_start.map(|at| now - at),
            need,
            stock,
        };
        let through = self.waiting.back().map(|waiter| waiter.ticket);
        self.open = Some(OutstandingQuotaRequest { request, sent: now, heard: now, retry_at: now, through });
        self.repeat(now);
    }

    fn repeat(&mut self, now: Instant) {
        if self.open.as_ref().is_some_and(|open| open.request.held.channels < self.granted) {
            // Calls have been adopted since, and a retransmission would omit them.
            return self.ask(now);
        }
        let pause = if self.lost { QUOTA_LEADER_PROBE_INTERVAL } else { QUOTA_MESSAGE_RETRY_INTERVAL };
        let (Some(open), Some(to)) = (&mut self.open, self.leader) else { return };
        open.request.round = self.round;
        open.retry_at = now + pause;
        self.effects.push_back(Effect::Send { to, request: open.request.clone() });
    }
}
