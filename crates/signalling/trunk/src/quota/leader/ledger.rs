//! The leader's record of each member, and how requests and fencings update it.

use super::{Effect, QuotaLeader};
use crate::quota::{
    CPS_TOKEN_LIFETIME, ChannelsAndCpsTokens, FAILED_NODE_QUOTA_HOLD_TIME, QuotaLeaderNotice, QuotaLeaderReply,
    QuotaMemberRequest, UNREACHABLE_QUOTA_HOLDER_WAIT,
};
use primitives::clock::Instant;
use std::time::Duration;

/// Identifies one run of a node: its node ID and its incarnation (restart counter).
pub(super) type QuotaMemberKey = (u64, u64);

/// A round of queries in which the other nodes report their quota, before a failed node's quota is reallocated.
#[derive(Clone, Copy, Debug)]
pub(super) struct QuotaRecountRound {
    round: u64,
    /// Whether this is the second of the two query rounds that all nodes must answer.
    is_last: bool,
}

impl QuotaRecountRound {
    /// A new leader's first query round.
    pub(super) const FIRST: Self = Self { round: 1, is_last: false };
}

/// The leader's record of the quota held by one incarnation (process run) of a node.
#[derive(Clone, Debug)]
pub(super) struct QuotaMemberRecord {
    pub(super) alive: bool,
    /// Until when quota requests wait for this node's quota, after the node has become unreachable.
    pub(super) missed_until: Option<Instant>,
    /// When the node was fenced. Its quota is not reallocated until [`FAILED_NODE_QUOTA_HOLD_TIME`] has passed.
    pub(super) fenced_at: Option<Instant>,
    /// For a fenced node: the current round of queries to the other nodes. All must answer two consecutive rounds
    /// before its quota is reallocated.
    settling: Option<QuotaRecountRound>,
    /// The sequence number of the node's latest quota request.
    pub(super) sequence: u64,
    /// When that request first arrived.
    pub(super) requested_at: Instant,
    /// Upper bound on the channels that the member holds.
    pub(super) held: u32,
    /// Channels in use, as last reported.
    pub(super) used: u32,
    /// CPS tokens that the member may not have spent yet.
    pub(super) lent: u32,
    pub(super) lent_until: Instant,
    started: u64,
    /// The last query round in which the leader asked this node for its quota. The next field is the last round that it
    /// answered.
    pub(super) asked: u64,
    pub(super) answered: u64,
    /// The quota that the node's latest request needs. The next fields are the spare quota that it asks for, and the
    /// query round that decides the request (0 for none yet).
    pub(super) need: ChannelsAndCpsTokens,
    pub(super) stock: ChannelsAndCpsTokens,
    pub(super) round: u64,
    /// The leader's answer to the node's latest quota request.
    pub(super) answer: Option<QuotaLeaderReply>,
}

impl QuotaMemberRecord {
    pub(super) fn new(answered: u64) -> Self {
        Self {
            alive: false,
            missed_until: None,
            fenced_at: None,
            settling: None,
            sequence: 0,
            requested_at: Instant::ORIGIN,
            held: 0,
            used: 0,
            lent: 0,
            lent_until: Instant::ORIGIN,
            started: 0,
            asked: 0,
            answered,
            need: ChannelsAndCpsTokens::default(),
            stock: ChannelsAndCpsTokens::default(),
            round: 0,
            answer: None,
        }
    }

    /// Records whether the member is reachable.
    pub(super) fn hear(&mut self, now: Instant, alive: bool) {
        if alive {
            self.missed_until = None;
        } else if self.alive {
            self.missed_until = Some(now + UNREACHABLE_QUOTA_HOLDER_WAIT);
        }
        self.alive = alive;
    }

    /// Whether the node's quota is about to be reclaimed, unless the node becomes reachable again.
    pub(super) const fn is_uncertain(&self) -> bool {
        self.held > 0 && (self.fenced_at.is_some() || self.missed_until.is_some())
    }

    /// When the queries that release this fenced node's quota are due to start.
    pub(super) fn settles_at(&self) -> Option<Instant> {
        self.fenced_at.filter(|_| self.settling.is_none()).map(|at| at + FAILED_NODE_QUOTA_HOLD_TIME)
    }

    /// Whether the member has an unanswered query.
    pub(super) const fn owes(&self) -> bool {
        self.fenced_at.is_none() && self.asked > self.answered
    }

    /// Whether this node may hold idle quota of the kind that is lacking: channels or CPS tokens.
    pub(super) const fn could_give(&self, lack: ChannelsAndCpsTokens) -> bool {
        let holds = lack.channels > 0 && self.held > 0 || lack.starts > 0 && self.lent > 0;
        holds && self.alive && self.fenced_at.is_none()
    }

    /// Whether this node was granted quota that it may not have received yet.
    fn has_grant_under_way(&self) -> bool {
        self.answer.as_ref().is_some_and(|answer| match answer.notice {
            QuotaLeaderNotice::Answer { granted, .. } => !granted.is_none(),
            QuotaLeaderNotice::Wait { .. } | QuotaLeaderNotice::Ask { .. } => false,
        })
    }
}

impl QuotaLeader {
    pub(super) fn on_request(&mut self, now: Instant, request: &QuotaMemberRequest) {
        if request.term > self.term {
            if !std::mem::replace(&mut self.superseded, true) {
                self.effects.push_back(Effect::Superseded(request.term));
            }
            return;
        }
        let key = (request.node, request.incarnation);
        let Some(entry) = self.members.get_mut(&key).filter(|entry| entry.fenced_at.is_none()) else { return };
        if request.term < self.term {
            // The previous leader may have changed its quota since. The query announces this leader.
            return self.ask(now, key);
        }
        if request.sequence < entry.sequence {
            return;
        }
        if request.sequence == entry.sequence {
            return self.on_repetition(now, key, request.round);
        }
        self.replace(now, key, request);
        if !self.queue.contains(&key) {
            self.queue.push_back(key);
        }
        self.share(now);
        self.send_wait(key);
    }

    /// Handles a retransmission of the latest request, resending any reply.
    fn on_repetition(&mut self, now: Instant, key: QuotaMemberKey, round: u64) {
        let Some(entry) = self.members.get_mut(&key) else { return };
        if !entry.has_grant_under_way() {
            entry.answered = entry.answered.max(round);
        }
        if let Some(reply) = entry.answer.clone() {
            let owes = entry.owes();
            self.effects.push_back(Effect::Send { to: key.0, reply });
            if owes {
                self.ask(now, key);
            }
            return;
        }
        if !self.queue.contains(&key) {
            entry.round = 0;
            self.queue.push_back(key);
        }
        self.share(now);
        self.send_wait(key);
    }

    fn send_wait(&mut self, key: QuotaMemberKey) {
        let Some(entry) = self.members.get(&key) else { return };
        if entry.answer.is_none() {
            let notice = QuotaLeaderNotice::Wait { sequence: entry.sequence };
            self.send(key, notice);
        }
    }

    /// Replaces the leader's record of a node's quota with the amounts in a newer request.
    fn replace(&mut self, now: Instant, key: QuotaMemberKey, request: &QuotaMemberRequest) {
        let Some(entry) = self.members.get_mut(&key) else { return };
        let first = entry.sequence == 0;
        entry.sequence = request.sequence;
        entry.requested_at = now;
        entry.held = request.held.channels;
        entry.used = request.used;
        entry.answered = entry.answered.max(request.round);
        entry.need = request.need;
        entry.stock = request.stock;
        entry.round = 0;
        entry.answer = None;
        let last_start = request.last_start.map(|ago| time_before(now, ago));
        if self.bucket.is_none() {
            self.last_earlier_start = self.last_earlier_start.max(last_start);
        }
        let spent = if first { 0 } else { request.started.saturating_sub(entry.started) };
        let spent = u32::try_from(spent).unwrap_or(u32::MAX).min(entry.lent);
        let kept = request.held.starts.min(entry.lent - spent);
        let back = entry.lent - spent - kept;
        entry.started = request.started;
        entry.lent = kept;
        if kept > 0 {
            entry.lent_until = now + CPS_TOKEN_LIFETIME;
        }
        if let Some(bucket) = &mut self.bucket {
            bucket.spend(now, spent, last_start.unwrap_or(now));
            bucket.give_back(now, back);
        }
    }

    pub(super) fn on_fenced(&mut self, now: Instant, key: QuotaMemberKey, at: Instant) {
        self.queue.retain(|other| *other != key);
        match self.members.get_mut(&key) {
            Some(entry) if entry.fenced_at.is_some() => {}
            Some(entry) if !self.counting || entry.answered >= self.round => {
                if let Some(bucket) = &mut self.bucket {
                    bucket.spend(now, entry.lent, now);
                }
                entry.lent = 0;
                entry.fenced_at = Some(at);
            }
            Some(_) => {
                self.members.remove(&key);
                self.wait_for_the_unknown(at);
            }
            None if self.counting => self.wait_for_the_unknown(at),
            None => {}
        }
    }

    /// Stops granting channels and call starts for a while, because a node failed before it reported how many it was
    /// using. Other nodes may be taking over its calls right now.
    fn wait_for_the_unknown(&mut self, at: Instant) {
        self.unsettled_until = self.unsettled_until.max(Some(at + FAILED_NODE_QUOTA_HOLD_TIME));
        self.last_earlier_start = self.last_earlier_start.max(Some(at));
    }

    /// Removes state that has expired: fenced nodes whose quota was released, waits for unreachable nodes, and CPS
    /// tokens.
    pub(super) fn forget(&mut self, now: Instant) {
        self.settle(now);
        for entry in self.members.values_mut() {
            entry.missed_until = entry.missed_until.filter(|until| *until > now);
            if entry.lent > 0 && entry.lent_until <= now {
                // Assume that they were spent at the last moment.
                if let Some(bucket) = &mut self.bucket {
                    bucket.spend(now, entry.lent, entry.lent_until);
                }
                entry.lent = 0;
            }
        }
    }

    /// Asks all nodes how much of the trunk's limits they use, once they have had time to take over a failed node's
    /// calls. A node that holds replicas of those calls replies only after it has sent them to their new nodes. The
    /// query is then repeated, because a new node may have replied before the calls reached it.
    fn settle(&mut self, now: Instant) {
        let due = |entry: &QuotaMemberRecord| entry.settles_at().is_some_and(|at| at <= now);
        let unknown = self.unsettled_until.take_if(|until| *until <= now).is_some();
        if unknown || self.members.values().any(due) {
            self.open_round(now, |_, _| true);
            let begun = Some(QuotaRecountRound { round: self.round, is_last: false });
            self.members.values_mut().filter(|entry| due(entry)).for_each(|entry| entry.settling = begun);
            self.settling = if unknown { begun } else { self.settling };
        }
        let living = self.members.values().filter(|entry| entry.fenced_at.is_none());
        let answered = living.map(|entry| entry.answered).min().unwrap_or(u64::MAX);
        let half = |settling: &QuotaRecountRound| !settling.is_last && settling.round <= answered;
        if self.settling.iter().chain(self.members.values().filter_map(|entry| entry.settling.as_ref())).any(half) {
            self.open_round(now, |_, _| true);
            let last = QuotaRecountRound { round: self.round, is_last: true };
            let entries = self.members.values_mut().map(|entry| &mut entry.settling);
            let all = entries.chain(std::iter::once(&mut self.settling)).flatten();
            all.filter(|settling| half(settling)).for_each(|settling| *settling = last);
        }
        let done = |settling: &QuotaRecountRound| settling.is_last && settling.round <= answered;
        self.settling = self.settling.filter(|settling| !done(settling));
        self.members.retain(|_, entry| !entry.settling.as_ref().is_some_and(done));
    }
}

fn time_before(now: Instant, ago: Duration) -> Instant {
    let ago = u64::try_from(ago.as_micros()).unwrap_or(u64::MAX);
    Instant::from_micros(now.as_micros().saturating_sub(ago))
}
