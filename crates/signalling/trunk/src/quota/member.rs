//! One node's quota of a trunk's limits. It does not track which call has a channel.
//!
//! Granted = used + free at all times. Calls that find nothing free wait in order, with one outstanding request for all
//! of them.

mod isolated;
mod requests;

use super::{
    CPS_TOKEN_LIFETIME, CapacityRefusal, ChannelsAndCpsTokens, IDLE_CHANNEL_RETURN_DELAY, Limits,
    MAX_CALLS_AWAITING_QUOTA, MAX_QUOTA_WAIT, QUOTA_MESSAGE_RETRY_INTERVAL, QuotaLeaderReply, QuotaLeaderTerm,
    QuotaMemberRequest, SPENT_CPS_TOKEN_REPORT_DELAY,
};
use isolated::IsolatedNodeLimits;
use primitives::clock::Instant;
use requests::OutstandingQuotaRequest;
use schema::WithoutLeader;
use std::collections::VecDeque;

/// Identifies a call that waits for quota, uniquely among a trunk's waiting calls on this node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct QuotaWaitTicket(u64);

/// The result of [`QuotaMember::try_acquire`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum AcquireOutcome {
    /// The call has its channel.
    Taken,
    /// The call is rejected.
    Refused(CapacityRefusal),
    /// The call waits for [`Effect::Granted`] or [`Effect::Denied`].
    Ask(QuotaWaitTicket),
}

/// An input to the member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuotaMemberInput {
    /// A message from the leader of the trunk's limits.
    Reply(QuotaLeaderReply),
    /// The tables name a new leader for the trunk's limits.
    Leader {
        /// The ID of the new leader's node.
        node: u64,
        /// The new leader's term.
        term: QuotaLeaderTerm,
    },
}

/// An action for the member's host to execute.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Send a message; it may be lost.
    Send {
        /// The node of the trunk's leader.
        to: u64,
        /// The message.
        request: QuotaMemberRequest,
    },
    /// The call has its channel. If the call has ended meanwhile, the host must release the channel.
    Granted(QuotaWaitTicket),
    /// The call is rejected.
    Denied(QuotaWaitTicket, CapacityRefusal),
    /// The leader has become reachable or unreachable, for metrics and logs.
    Reach(bool),
}

#[derive(Clone, Copy, Debug)]
struct CallAwaitingQuota {
    ticket: QuotaWaitTicket,
    until: Instant,
}

/// Tracks one node's share of a trunk's channel and CPS limits, and requests more from the trunk's leader. Each call
/// that acquired a channel, or was restored with one after a takeover, must be matched by one [`QuotaMember::release`].
#[derive(Clone, Debug)]
pub struct QuotaMember {
    node: u64,
    incarnation: u64,
    limits: Limits,
    policy: WithoutLeader,
    leader: Option<u64>,
    term: QuotaLeaderTerm,
    /// The leader has not answered for too long.
    lost: bool,
    /// The reduced limits that apply while this node is cut off from the cluster. They are set when the first call
    /// arrives after the node has lost its lease.
    alone: Option<IsolatedNodeLimits>,
    /// The leader has reported that the nodes together hold more channels than the trunk's limit allows.
    over: bool,
    /// The channels of calls taken over from another node that no leader has counted yet. They may exceed the limit.
    adopted: u32,
    used: u32,
    granted: u32,
    starts: u32,
    /// When the held CPS tokens expire.
    starts_until: Instant,
    started: u64,
    last_start: Option<Instant>,
    waiting: VecDeque<CallAwaitingQuota>,
    tickets: u64,
    sequence: u64,
    round: u64,
    open: Option<OutstandingQuotaRequest>,
    /// When to report this node's quota to the leader, even if it needs no more.
    report_at: Option<Instant>,
    /// This node requests no reserve of channels or CPS tokens before this time, because the trunk's leader had none
    /// left.
    no_stock_until: Instant,
    /// When the current period for measuring unused channels ends, and the lowest number of free channels seen during
    /// it.
    idle: Option<(Instant, u32)>,
    effects: VecDeque<Effect>,
}

impl QuotaMember {
    /// Creates the member of a newly started node, with no quota and no known leader.
    #[must_use]
    pub fn new(node: u64, incarnation: u64, limits: Limits, policy: WithoutLeader) -> Self {
        Self {
            node,
            incarnation,
            limits,
            policy,
            leader: None,
            term: QuotaLeaderTerm::default(),
            lost: false,
            alone: None,
            over: false,
            adopted: 0,
            used: 0,
            granted: 0,
            starts: 0,
            starts_until: Instant::ORIGIN,
            started: 0,
            last_start: None,
            waiting: VecDeque::new(),
            tickets: 0,
            sequence: 0,
            round: 0,
            open: None,
            report_at: None,
            no_stock_until: Instant::ORIGIN,
            idle: None,
            effects: VecDeque::new(),
        }
    }

    /// Acquires a channel and a CPS token for a new call. For a node that holds its cluster lease; an isolated node
    /// uses `try_alone`.
    pub fn try_acquire(&mut self, now: Instant) -> AcquireOutcome {
        self.alone = None;
        let cut_off = self.is_cut_off();
        if cut_off && self.policy == WithoutLeader::Refuse {
            return AcquireOutcome::Refused(CapacityRefusal::Leader);
        }
        if self.waiting.is_empty() && self.can_take(now) {
            self.take(now);
            self.settle(now);
            return AcquireOutcome::Taken;
        }
        if cut_off {
            return AcquireOutcome::Refused(CapacityRefusal::Leader);
        }
        if self.waiting.len() >= MAX_CALLS_AWAITING_QUOTA {
            return AcquireOutcome::Refused(CapacityRefusal::Crowded);
        }
        self.tickets += 1;
        let ticket = QuotaWaitTicket(self.tickets);
        self.waiting.push_back(CallAwaitingQuota { ticket, until: now + MAX_QUOTA_WAIT });
        self.settle(now);
        AcquireOutcome::Ask(ticket)
    }

    /// Cancels a waiting call. Returns `false` if it was already granted or denied a channel.
    pub fn cancel(&mut self, ticket: QuotaWaitTicket) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|waiter| waiter.ticket != ticket);
        before != self.waiting.len()
    }

    /// Takes a channel for a call restored from a checkpoint, regardless of the limits.
    pub fn adopt(&mut self, now: Instant) {
        self.used = self.used.saturating_add(1);
        if self.used > self.granted {
            self.granted = self.used;
            self.adopted = self.adopted.saturating_add(1);
            self.report_by(now);
        }
        self.settle(now);
    }

    /// Gives a channel back.
    pub fn release(&mut self, now: Instant) {
        debug_assert!(self.used > 0, "a channel is given back twice");
        self.used = self.used.saturating_sub(1);
        if self.limits.channels.is_none() {
            self.granted = self.used;
        } else if self.over || self.adopted > 0 {
            self.adopted = self.adopted.saturating_sub(1);
            self.granted = self.used;
            self.report_by(now + SPENT_CPS_TOKEN_REPORT_DELAY);
        }
        self.settle(now);
    }

    /// Applies the trunk's changed limits. Calls above a lowered limit continue, and idle quota returns to the leader.
    pub fn resize(&mut self, now: Instant, limits: Limits, policy: WithoutLeader) {
        let before = std::mem::replace(&mut self.limits, limits);
        self.policy = policy;
        if before != limits {
            self.alone = None;
        }
        if before.channels != limits.channels {
            let lower = |new: u32| before.channels.is_none_or(|old| new < old);
            if limits.channels.is_none_or(lower) {
                self.give_up_idle();
            }
            self.report_by(now);
        }
        if before.cps.is_none() != limits.cps.is_none() {
            self.starts = 0;
        }
        self.settle(now);
    }

    /// Handles an input.
    pub fn handle_input(&mut self, now: Instant, input: QuotaMemberInput) {
        match input {
            QuotaMemberInput::Leader { node, term } if term > self.term => self.follow(now, node, term),
            QuotaMemberInput::Leader { .. } => {}
            QuotaMemberInput::Reply(reply) if reply.incarnation != self.incarnation || reply.term < self.term => return,
            QuotaMemberInput::Reply(reply) => {
                if reply.term > self.term {
                    self.follow(now, reply.leader, reply.term);
                }
                self.heard(now);
                self.on_notice(now, reply.notice);
            }
        }
        self.settle(now);
    }

    /// Handles due timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.check_open(now);
        self.settle(now);
    }

    /// When [`QuotaMember::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let asking = match &self.open {
            Some(open) => Some(if self.lost { open.retry_at } else { open.retry_at.min(open.lost_at()) }),
            None if self.leader.is_some() => self.report_at,
            None => None,
        };
        let starts = (self.starts > 0).then(|| self.starts_back_at());
        let idle = self.idle.map(|(until, _)| until);
        let overdue = self.waiting.front().map(|waiter| waiter.until);
        asking.into_iter().chain(starts).chain(idle).chain(overdue).min()
    }

    /// Returns the next pending effect, if any.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Channels in use.
    #[must_use]
    pub const fn used(&self) -> u32 {
        self.used
    }

    /// Channels that this node holds.
    #[must_use]
    pub const fn granted(&self) -> u32 {
        self.granted
    }

    /// Channels held but not in use.
    #[must_use]
    pub const fn free(&self) -> u32 {
        self.granted - self.used
    }

    /// Calls that wait for the leader.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The limits over the whole cluster.
    #[must_use]
    pub const fn limits(&self) -> Limits {
        self.limits
    }

    /// Whether the leader of the trunk's limits is unknown or does not answer.
    #[must_use]
    pub const fn is_cut_off(&self) -> bool {
        (self.lost || self.leader.is_none()) && !self.limits.is_none()
    }

    fn can_take(&self, now: Instant) -> bool {
        (self.limits.channels.is_none() || self.free() > 0)
            && (self.limits.cps.is_none() || self.starts > 0 && now < self.starts_until)
    }

    fn take(&mut self, now: Instant) {
        self.used = self.used.saturating_add(1);
        if self.limits.channels.is_none() {
            // Count the channel anyway, in case a limit is set later.
            self.granted = self.used;
        }
        if let Some((_, least)) = &mut self.idle {
            *least = (*least).min(self.granted - self.used);
        }
        if self.limits.cps.is_some() {
            self.starts -= 1;
            self.started += 1;
            self.last_start = Some(now);
            self.report_by(now + SPENT_CPS_TOKEN_REPORT_DELAY);
        }
    }

    fn report_by(&mut self, at: Instant) {
        if !self.limits.is_none() || self.round > 0 {
            self.report_at = Some(self.report_at.map_or(at, |before| before.min(at)));
        }
    }

    /// Returns idle quota to the leader. Any outstanding request is replaced, because it now overstates this node's
    /// quota.
    fn give_up_idle(&mut self) {
        self.open = None;
        self.granted = self.used;
        self.starts = 0;
        self.idle = None;
    }

    fn settle(&mut self, now: Instant) {
        self.serve(now);
        let cut_off = self.is_cut_off();
        while let Some(waiter) = self.waiting.pop_front_if(|waiter| cut_off || waiter.until <= now) {
            self.effects.push_back(Effect::Denied(waiter.ticket, CapacityRefusal::Leader));
        }
        self.rest(now);
        if self.open.is_none() && self.wants_to_ask(now) {
            self.ask(now);
        }
    }

    /// Grants available quota to waiting calls, in order.
    fn serve(&mut self, now: Instant) {
        if self.starts > 0 && self.starts_until <= now {
            self.starts = 0;
        }
        while self.can_take(now)
            && let Some(waiter) = self.waiting.pop_front()
        {
            self.take(now);
            self.effects.push_back(Effect::Granted(waiter.ticket));
        }
    }

    /// Returns quota that has been idle for a while to the leader.
    fn rest(&mut self, now: Instant) {
        if self.starts > 0 && self.starts_back_at() <= now {
            self.starts = 0;
            self.report_by(now);
        }
        let stock = self.limits.stock().channels;
        let asking = self.open.is_some() || !self.waiting.is_empty();
        if let Some((until, _)) = &mut self.idle
            && *until <= now
            && asking
        {
            // The outstanding request relies on the quota held.
            *until = now + QUOTA_MESSAGE_RETRY_INTERVAL;
        } else if let Some((until, least)) = self.idle
            && until <= now
        {
            let surplus = least.min(self.free()).saturating_sub(stock);
            self.granted -= surplus;
            if surplus > 0 {
                self.report_by(now);
            }
            self.idle = None;
        }
        if self.limits.channels.is_none() || self.free() <= stock {
            self.idle = None;
        } else if self.idle.is_none() {
            self.idle = Some((now + IDLE_CHANNEL_RETURN_DELAY, self.free()));
        }
    }

    /// When unspent CPS tokens are returned, early enough for the leader to grant them to another member.
    fn starts_back_at(&self) -> Instant {
        let early = u64::try_from((CPS_TOKEN_LIFETIME / 2).as_micros()).unwrap_or(u64::MAX);
        Instant::from_micros(self.starts_until.as_micros().saturating_sub(early))
    }

    fn held(&self) -> ChannelsAndCpsTokens {
        ChannelsAndCpsTokens { channels: self.granted, starts: self.starts }
    }
}
