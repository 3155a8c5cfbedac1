//! A token bucket whose tokens can be allocated to other nodes ("lent") before they are spent. It does not track which
//! node has them.
//!
//! Its depth is one second's worth of calls. A lent token occupies the bucket until its spending time is known, so
//! lending never allows a burst larger than the depth.

use primitives::clock::Instant;
use std::time::Duration;

/// One token, in millionths of a call.
const UNITS_PER_TOKEN: u64 = 1_000_000;

/// A token bucket that enforces a limit on calls per second (CPS). Its level is counted in millionths of a call, so
/// that each microsecond adds exactly the CPS value.
#[derive(Clone, Debug)]
pub(crate) struct TokenBucket {
    per_second: u32,
    level: u64,
    lent: u64,
    /// The time up to which the level is computed.
    at: Instant,
    /// The time since which tokens allocated to other nodes have kept the bucket from refilling; equal to `at` if they
    /// have not.
    held_back_from: Instant,
}

impl TokenBucket {
    pub(crate) fn full(per_second: u32, now: Instant) -> Self {
        Self { level: u64::from(per_second) * UNITS_PER_TOKEN, ..Self::empty(per_second, now) }
    }

    pub(crate) const fn empty(per_second: u32, now: Instant) -> Self {
        Self { per_second, level: 0, lent: 0, at: now, held_back_from: now }
    }

    /// Changes the rate, keeping as many tokens as fit.
    pub(crate) fn resize(&mut self, now: Instant, per_second: u32) {
        self.settle(now);
        self.per_second = per_second;
        self.level = self.level.min(self.depth().saturating_sub(self.lent));
        self.held_back_from = self.at;
    }

    /// The whole tokens that can be spent or allocated.
    pub(crate) fn available(&mut self, now: Instant) -> u32 {
        self.settle(now);
        u32::try_from(self.level / UNITS_PER_TOKEN).unwrap_or(u32::MAX)
    }

    /// Spends one token immediately, if available.
    pub(crate) fn take(&mut self, now: Instant) -> bool {
        let there = self.available(now) > 0;
        if there {
            self.level -= UNITS_PER_TOKEN;
        }
        there
    }

    /// Allocates `tokens` to a node that will spend them later. They must be available.
    pub(crate) fn lend(&mut self, tokens: u32) {
        let tokens = u64::from(tokens) * UNITS_PER_TOKEN;
        debug_assert!(tokens <= self.level, "more is lent than there is");
        self.level = self.level.saturating_sub(tokens);
        self.lent += tokens;
    }

    /// Returns allocated tokens that were not spent.
    pub(crate) fn give_back(&mut self, now: Instant, tokens: u32) {
        self.settle(now);
        let tokens = (u64::from(tokens) * UNITS_PER_TOKEN).min(self.lent);
        self.lent -= tokens;
        self.level = (self.level + tokens).min(self.depth().saturating_sub(self.lent));
    }

    /// Records that another node spent `tokens` allocated to it, no later than `when`. Allocated tokens keep the bucket
    /// from refilling, so this also adds the refill that was missed since `when`.
    pub(crate) fn spend(&mut self, now: Instant, tokens: u32, when: Instant) {
        self.settle(now);
        let tokens = (u64::from(tokens) * UNITS_PER_TOKEN).min(self.lent);
        self.lent -= tokens;
        let from = self.held_back_from.max(when).min(self.at);
        let room = self.depth().saturating_sub(self.lent).saturating_sub(self.level);
        let gained = self.gain(self.at - from).min(tokens).min(room);
        if gained > 0 {
            self.level += gained;
            // Do not credit the same interval again for another token spent at the same time.
            self.held_back_from = from + self.time_for(gained);
        }
    }

    fn settle(&mut self, now: Instant) {
        if now <= self.at {
            return;
        }
        let gained = self.gain(now - self.at);
        let room = self.depth().saturating_sub(self.lent).saturating_sub(self.level);
        self.level += gained.min(room);
        if gained <= room {
            self.held_back_from = now;
        } else if room > 0 {
            self.held_back_from = self.at + self.time_for(room);
        }
        self.at = now;
    }

    const fn depth(&self) -> u64 {
        self.per_second as u64 * UNITS_PER_TOKEN
    }

    fn gain(&self, over: Duration) -> u64 {
        u64::try_from(over.as_micros()).unwrap_or(u64::MAX).saturating_mul(self.per_second.into())
    }

    /// The time to refill by `level`, rounded up.
    fn time_for(&self, level: u64) -> Duration {
        Duration::from_micros(level.div_ceil(u64::from(self.per_second).max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ZERO: Instant = Instant::ORIGIN;

    fn at(millis: u64) -> Instant {
        ZERO + Duration::from_millis(millis)
    }

    #[test]
    fn allocated_tokens_count_against_capacity_until_spent() {
        let mut bucket = TokenBucket::full(10, ZERO);
        bucket.lend(10);
        assert_eq!(bucket.available(at(400)), 0, "all ten may still be spent at once");
        bucket.spend(at(400), 10, at(400));
        assert_eq!((bucket.available(at(499)), bucket.available(at(500))), (0, 1));
    }

    #[test]
    fn withheld_refill_is_credited_once_from_the_time_of_spending() {
        let mut bucket = TokenBucket::full(10, ZERO);
        bucket.lend(10);
        bucket.spend(at(500), 5, at(200));
        assert_eq!(bucket.available(at(500)), 3);
        bucket.spend(at(500), 5, at(200));
        assert_eq!(bucket.available(at(500)), 3, "the same 300 ms are not gained twice");
    }

    #[test]
    fn tokens_spent_just_now_do_not_hide_that_others_were_spent_long_ago() {
        let mut bucket = TokenBucket::full(10, ZERO);
        bucket.lend(10);
        bucket.spend(at(500), 0, at(500));
        bucket.spend(at(500), 5, at(500));
        bucket.spend(at(500), 5, at(0));
        assert_eq!(bucket.available(at(500)), 5);
    }

    #[test]
    fn unspent_tokens_come_back_whole() {
        let mut bucket = TokenBucket::full(10, ZERO);
        bucket.lend(10);
        bucket.give_back(at(900), 10);
        assert_eq!(bucket.available(at(900)), 10);
    }
}
