//! Decides requests, and recalls idle quota when none is left.
//!
//! A request that cannot be met is rejected only after all other members have returned their idle quota in a round
//! started after it arrived. One round serves all waiting requests.

use super::ledger::{QuotaMemberKey, QuotaMemberRecord};
use super::{Effect, QuotaLeader};
use crate::bucket::TokenBucket;
use crate::quota::{
    CPS_TOKEN_LIFETIME, CapacityRefusal, ChannelsAndCpsTokens, QUOTA_MESSAGE_RETRY_INTERVAL, QuotaLeaderNotice,
    QuotaLeaderReply,
};
use primitives::clock::Instant;
use std::time::Duration;

/// During a catch-up, a request waits this long for a CPS token. Its next retransmission is then answered with none, and
/// the member asks anew, because tokens expire relative to the request.
const MAX_CPS_TOKEN_WAIT: Duration = Duration::from_millis(100);

/// The decision on one request.
struct QuotaGrantDecision {
    key: QuotaMemberKey,
    granted: ChannelsAndCpsTokens,
    short: Option<CapacityRefusal>,
}

impl QuotaLeader {
    /// Decides all queued requests that can be decided now.
    pub(super) fn share(&mut self, now: Instant) {
        self.forget(now);
        if self.superseded {
            return;
        }
        self.close_census(now);
        self.watch_limit(now);
        let mut left = ChannelsAndCpsTokens { channels: self.pool(), starts: self.startable(now) };
        self.check_backlog();
        let mut verdicts = Vec::new();
        for key in std::mem::take(&mut self.queue) {
            match self.judge(now, key, &mut left) {
                Some(verdict) => verdicts.push(verdict),
                None => self.queue.push_back(key),
            }
        }
        if self.queue.is_empty() && !self.counting && !self.over {
            self.add_stock(&mut verdicts, left);
        }
        for verdict in verdicts {
            self.answer(now, &verdict);
        }
        self.ask_for_more(now);
    }

    fn close_census(&mut self, now: Instant) {
        let has_reported = |entry: &QuotaMemberRecord| entry.fenced_at.is_some() || entry.answered >= self.round;
        if self.counting
            && self.unsettled_until.is_none()
            && self.settling.is_none()
            && self.members.values().all(has_reported)
        {
            self.counting = false;
        }
        if self.counting || self.bucket.is_some() {
            return;
        }
        let Some(cps) = self.limits.cps else { return };
        match self.last_earlier_start {
            // At worst that call took the last token, and the bucket has been filling since.
            Some(last_start) => {
                self.bucket = Some(TokenBucket::empty(cps, last_start));
                self.catch_up.begin(now);
            }
            None => self.bucket = Some(TokenBucket::full(cps, now)),
        }
    }

    fn check_backlog(&mut self) {
        let Some(cps) = self.limits.cps else { return };
        let requesters = self.queue.iter().filter_map(|key| self.members.get(key));
        let waiting_calls = requesters.map(|entry| u64::from(entry.need.starts)).sum();
        self.catch_up.check_backlog(waiting_calls, cps);
    }

    /// Recalls idle quota, and stops nodes from reusing freed channels, when together they hold more than the trunk's
    /// limit.
    fn watch_limit(&mut self, now: Instant) {
        let held = self.members.values().filter(|entry| entry.fenced_at.is_none()).map(|entry| u64::from(entry.held));
        let over = !self.counting && self.limits.channels.is_some_and(|limit| held.sum::<u64>() > u64::from(limit));
        if over && !std::mem::replace(&mut self.over, over) {
            self.open_round(now, |_, entry| entry.alive && entry.held > 0);
        }
        self.over = over;
    }

    fn pool(&self) -> u32 {
        self.limits.channels.map_or(u32::MAX, |limit| limit.saturating_sub(self.granted()))
    }

    fn startable(&mut self, now: Instant) -> u32 {
        match (&mut self.bucket, self.limits.cps) {
            (Some(bucket), Some(_)) => bucket.available(now),
            (None, Some(_)) => 0,
            (_, None) => u32::MAX,
        }
    }

    /// Decides a node's request for channels and call starts, given the unallocated amount `left`; `None` if it cannot
    /// be decided yet.
    fn judge(
        &mut self,
        now: Instant,
        key: QuotaMemberKey,
        left: &mut ChannelsAndCpsTokens,
    ) -> Option<QuotaGrantDecision> {
        let entry = self.members.get(&key)?;
        if entry.need.is_none() {
            return Some(QuotaGrantDecision { key, granted: ChannelsAndCpsTokens::default(), short: None });
        }
        if self.counting {
            return None;
        }
        let lack = entry.need.less(*left);
        // A call needs both a channel and a CPS token, so it gets neither if one is lacking.
        let calls = lack.channels.max(lack.starts);
        let granted = entry.need.less(ChannelsAndCpsTokens { channels: calls, starts: calls });
        if lack.channels > 0 && self.members.values().any(QuotaMemberRecord::is_uncertain) {
            // A failed node's channels are about to return.
            self.catch_up.begin(now);
            *left = left.less(entry.need);
            return None;
        }
        if lack.starts > lack.channels && self.catch_up.is_running(now) {
            self.catch_up.note_shortage(now);
            if granted.starts == 0 && now.since(entry.requested_at) < MAX_CPS_TOKEN_WAIT {
                return None;
            }
            *left = left.less(granted);
            return Some(QuotaGrantDecision { key, granted, short: None });
        }
        if !lack.is_none() && !self.is_exhausted(key, lack, entry.round) {
            // Reserve the needed quota, so that later requests cannot starve this one.
            *left = left.less(entry.need);
            return None;
        }
        *left = left.less(granted);
        let refusal = if lack.channels > 0 { CapacityRefusal::Channels } else { CapacityRefusal::Rate };
        Some(QuotaGrantDecision { key, granted, short: (!lack.is_none()).then_some(refusal) })
    }

    /// Whether the trunk's limit is really exhausted: every other node has replied, after the request from node `key`
    /// arrived, that it has no unused quota of the kind in `lack` (channels or CPS tokens).
    fn is_exhausted(&self, key: QuotaMemberKey, lack: ChannelsAndCpsTokens, round: u64) -> bool {
        let silent = |entry: &QuotaMemberRecord| entry.could_give(lack) && (round == 0 || entry.answered < round);
        !self.members.iter().any(|(other, entry)| *other != key && silent(entry))
    }

    /// Adds spare channels and CPS tokens to the grants in `verdicts`, for nodes that asked for a reserve. They come
    /// from the unallocated amount `left`, and each node gets at most a fair share of it.
    fn add_stock(&self, verdicts: &mut [QuotaGrantDecision], mut left: ChannelsAndCpsTokens) {
        let alive = self.members.values().filter(|entry| entry.alive).count();
        let alive = u32::try_from(alive).unwrap_or(u32::MAX).max(1);
        for verdict in verdicts.iter_mut().filter(|verdict| verdict.short.is_none()) {
            let Some(entry) = self.members.get(&verdict.key) else { continue };
            let share = ChannelsAndCpsTokens { channels: left.channels / alive, starts: left.starts / alive };
            let stock = entry.stock.min(share);
            verdict.granted = verdict.granted.plus(stock);
            left = left.less(stock);
        }
    }

    fn answer(&mut self, now: Instant, verdict: &QuotaGrantDecision) {
        let QuotaGrantDecision { key, granted, short } = *verdict;
        let (round, over) = (self.round, (!self.counting).then_some(self.over));
        let Some(entry) = self.members.get_mut(&key) else { return };
        entry.held = entry.held.saturating_add(granted.channels);
        if let Some(bucket) = &mut self.bucket {
            bucket.lend(granted.starts);
            entry.lent += granted.starts;
            if granted.starts > 0 {
                entry.lent_until = now + CPS_TOKEN_LIFETIME;
            }
        }
        let sequence = entry.sequence;
        let reply = self.reply(key, QuotaLeaderNotice::Answer { sequence, granted, short, round, over });
        if let Some(entry) = self.members.get_mut(&key) {
            entry.answer = Some(reply.clone());
        }
        self.effects.push_back(Effect::Send { to: key.0, reply });
    }

    /// Asks the nodes to return their unused channels and CPS tokens, for the requests that are waiting. Only one round
    /// of such queries runs at a time.
    fn ask_for_more(&mut self, now: Instant) {
        if self.counting || self.queue.is_empty() {
            return;
        }
        let only = if self.queue.len() == 1 { self.queue.front().copied() } else { None };
        let holds = |key: &QuotaMemberKey, entry: &QuotaMemberRecord| {
            entry.alive && (entry.held > 0 || entry.lent > 0) && only.as_ref() != Some(key)
        };
        let round_of = |key: &QuotaMemberKey| self.members.get(key).map_or(0, |entry| entry.round);
        let under_way = self.members.values().any(|entry| entry.alive && entry.owes());
        if under_way || self.queue.iter().all(|key| round_of(key) > 0) {
            // Include members that have received a grant since the round began.
            self.put(now, self.round, holds);
            return;
        }
        self.open_round(now, holds);
        for key in &self.queue {
            if let Some(entry) = self.members.get_mut(key).filter(|entry| entry.round == 0) {
                entry.round = self.round;
            }
        }
    }

    /// Starts a new round of quota queries to the nodes that `includes` selects.
    pub(super) fn open_round(&mut self, now: Instant, includes: impl Fn(&QuotaMemberKey, &QuotaMemberRecord) -> bool) {
        self.round += 1;
        self.put(now, self.round, includes);
    }

    /// Queries the selected members that have not been queried in this round.
    fn put(&mut self, now: Instant, round: u64, includes: impl Fn(&QuotaMemberKey, &QuotaMemberRecord) -> bool) {
        let unasked = |key: &QuotaMemberKey, entry: &QuotaMemberRecord| {
            entry.fenced_at.is_none() && entry.asked < round && includes(key, entry)
        };
        let keys: Vec<_> =
            self.members.iter().filter(|(key, entry)| unasked(key, entry)).map(|(key, _)| *key).collect();
        for key in keys {
            if let Some(entry) = self.members.get_mut(&key) {
                entry.asked = round;
            }
            self.ask(now, key);
        }
    }

    /// Resends the query to members that have not answered it.
    pub(super) fn ask_owing(&mut self, now: Instant) {
        let owing = |entry: &QuotaMemberRecord| entry.owes() && (entry.alive || self.counting);
        let keys: Vec<_> = self.members.iter().filter(|(_, entry)| owing(entry)).map(|(key, _)| *key).collect();
        for key in keys {
            self.ask(now, key);
        }
    }

    pub(super) fn ask(&mut self, now: Instant, key: QuotaMemberKey) {
        self.retry_at.get_or_insert(now + QUOTA_MESSAGE_RETRY_INTERVAL);
        self.send(
            key,
            QuotaLeaderNotice::Ask { round: self.round, recall: self.round > 1 && !self.counting, over: self.over },
        );
    }

    pub(super) fn send(&mut self, key: QuotaMemberKey, notice: QuotaLeaderNotice) {
        let reply = self.reply(key, notice);
        self.effects.push_back(Effect::Send { to: key.0, reply });
    }

    const fn reply(&self, (_, incarnation): QuotaMemberKey, notice: QuotaLeaderNotice) -> QuotaLeaderReply {
        QuotaLeaderReply { term: self.term, leader: self.node, incarnation, notice }
    }
}
