//! Checks that the media of a call that was taken over arrives at this relay.
//!
//! The previous relay may still forward: in a drain, in a partition, or in the kernel after a crash. A party that sends
//! to the source of the RTP that it receives, as PJSIP does, then returns to it right after its re-INVITE. Two such
//! parties keep each other there, and lose their audio when that relay stops.

use super::Session;
use crate::SessionEvent;
use primitives::clock::Instant;
use std::time::Duration;

/// A party that has sent this many packets here stays, and draws the other one over. PJSIP follows after ten.
const TAKEOVER_MIN_ARRIVED_PACKETS: u64 = 25;

/// The silence before each report. It is repeated because the call may have been busy.
const TAKEOVER_SILENCE_REPORT_DELAYS: [Duration; 4] =
    [Duration::from_secs(1), Duration::from_secs(3), Duration::from_secs(9), Duration::from_secs(27)];

/// The wait for the parties' media after a takeover.
#[derive(Clone, Copy, Default)]
pub(super) struct TakeoverMediaCheck {
    /// Since when the number of packets from both parties together has been `packets`.
    silence: Option<Instant>,
    packets: u64,
    reports: u8,
}

impl Session {
    /// Returns [`SessionEvent::Missing`] if a party has contacted this relay after a takeover, but neither sends its
    /// RTP here.
    pub fn poll_missing(&mut self, now: Instant) -> Option<SessionEvent> {
        let mut arrival = self.arrival.take()?;
        let limit = *TAKEOVER_SILENCE_REPORT_DELAYS.get(usize::from(arrival.reports))?;
        let stream = self.streams.get(self.audio())?;
        let [a, b] = stream.received();
        // Parties that alternate between the two relays seem to lose half of their packets.
        if a.max(b) >= TAKEOVER_MIN_ARRIVED_PACKETS + 2 * stream.lost() {
            return None;
        }
        if std::mem::replace(&mut arrival.packets, a + b) != a + b {
            arrival.silence = None;
        }
        arrival.silence = stream.may_follow_another_relay().then(|| arrival.silence.unwrap_or(now));
        let is_due = arrival.silence.take_if(|since| now.since(*since) >= limit).is_some();
        arrival.reports += u8::from(is_due);
        self.arrival = Some(arrival);
        is_due.then_some(SessionEvent::Missing)
    }
}
