//! Timers for ICE and DTLS handshakes, which cannot wait for the next sweep of all sessions: a lost datagram must be
//! retransmitted within a few hundred milliseconds.

use crate::SessionId;
use primitives::clock::Instant;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// The minimum delay of a handshake timer.
const MIN_HANDSHAKE_TIMER_DELAY: Duration = Duration::from_millis(10);

/// A min-heap of sessions by handshake deadline. A session may appear more than once.
#[derive(Default)]
pub(crate) struct HandshakeTimers(BinaryHeap<Reverse<(Instant, SessionId)>>);

impl HandshakeTimers {
    /// Schedules a session's handshake timer for `due`. A deadline at or after `next` is ignored, because the worker's
    /// periodic check of all sessions at that time covers it.
    pub(crate) fn note(&mut self, (now, next): (Instant, Instant), session: SessionId, due: Option<Instant>) {
        let soon = due.map(|due| due.max(now + MIN_HANDSHAKE_TIMER_DELAY)).filter(|due| *due < next);
        self.0.extend(soon.map(|due| Reverse((due, session))));
    }

    /// The earliest handshake deadline of any session.
    pub(crate) fn first(&self) -> Option<Instant> {
        self.0.peek().map(|Reverse((due, _))| *due)
    }

    /// Pops the next session whose deadline has passed.
    pub(crate) fn take(&mut self, now: Instant) -> Option<SessionId> {
        self.first().filter(|due| *due <= now)?;
        self.0.pop().map(|Reverse((_, session))| session)
    }

    /// Drops all handshake timers. The worker's periodic check of all sessions then schedules them again.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_micros(ms * 1000)
    }

    #[test]
    fn timers_due_before_the_next_sweep_fire_in_order() {
        let (mut deadlines, [a, b]) = (HandshakeTimers::default(), [1, 2].map(|number| SessionId::new(0, number)));
        let look = (at(0), at(1000));
        deadlines.note(look, a, Some(at(300)));
        deadlines.note(look, b, Some(at(0)));
        deadlines.note(look, b, Some(at(1000)));
        deadlines.note(look, b, None);
        assert_eq!((deadlines.first(), deadlines.take(at(9))), (Some(at(10)), None), "none is asked without a pause");
        assert_eq!((deadlines.take(at(10)), deadlines.take(at(299))), (Some(b), None));
        assert_eq!((deadlines.take(at(300)), deadlines.take(at(5000))), (Some(a), None));
    }
}
