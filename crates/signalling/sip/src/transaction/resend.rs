//! Retransmission with exponential backoff.

use super::Timers;
use bytes::Bytes;
use primitives::clock::Instant;
use std::time::Duration;

/// A message that is retransmitted until it is dropped or times out.
#[derive(Clone, Debug)]
pub(super) struct Retransmission {
    pub(super) bytes: Bytes,
    /// The next retransmission time; `None` over a reliable transport.
    next: Option<Instant>,
    interval_ms: u32,
    /// The longest retransmission interval, in milliseconds.
    cap_ms: u32,
    give_up: Instant,
}

/// The result of a [`Retransmission`] timer expiry.
pub(super) enum RetransmitAction {
    Nothing,
    Send(Bytes),
    GiveUp,
}

impl Retransmission {
    /// Starts the timers for a message that is sent now. `doubling_to` is the longest retransmission interval, in
    /// milliseconds.
    pub(super) fn new(now: Instant, bytes: Bytes, reliable: bool, timers: &Timers, doubling_to: u32) -> Self {
        let next = (!reliable).then(|| now + timers.t1());
        Self { bytes, next, interval_ms: timers.t1_ms, cap_ms: doubling_to, give_up: now + timers.give_up() }
    }

    /// Switches to the longest interval, for a non-INVITE request after a provisional response (RFC 3261 §17.1.2.2).
    pub(super) fn slow_down(&mut self) {
        self.interval_ms = self.cap_ms;
    }

    /// Shortens the timeout.
    pub(super) fn hurry(&mut self, by: Duration) {
        let by = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
        self.give_up = Instant::from_micros(self.give_up.as_micros().saturating_sub(by));
    }

    /// Extends the timeout.
    pub(super) fn prolong(&mut self, by: Duration) {
        self.give_up = self.give_up + by;
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        self.next.map_or(self.give_up, |next| next.min(self.give_up))
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) -> RetransmitAction {
        if now >= self.give_up {
            return RetransmitAction::GiveUp;
        }
        match self.next {
            Some(next) if now >= next => {
                self.interval_ms = self.interval_ms.saturating_mul(2).min(self.cap_ms);
                // Schedule from the due time rather than from now, so that a late timer does not stretch the schedule.
                // A very late one restarts from now to avoid a burst.
                let interval = Duration::from_millis(u64::from(self.interval_ms));
                let due = next + interval;
                self.next = Some(if due > now { due } else { now + interval });
                RetransmitAction::Send(self.bytes.clone())
            }
            Some(_) | None => RetransmitAction::Nothing,
        }
    }
}
