//! Tracks the DTMF digits that a party sends as RFC 4733 events.

use super::rtp::u32_at;
use primitives::clock::Instant;

/// The highest event code that is a DTMF digit. Higher codes are flash hook and other signals (RFC 4733 §3.2).
const MAX_DTMF_EVENT_CODE: u8 = 15;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DtmfTracker {
    count: u32,
    /// The last packet of a digit: its arrival time, its code, and the RTP timestamp of the digit's start, which all
    /// its packets carry (RFC 4733 §2.2.2).
    last: Option<(Instant, u8, u32)>,
    /// The media engine has handled the last digit, so its remaining packets are not relayed.
    is_consumed: bool,
}

impl DtmfTracker {
    /// Processes one telephone-event packet. One digit consists of several packets, including retransmissions.
    pub(super) fn record(&mut self, now: Instant, timestamp: u32, payload: &[u8]) {
        let Some(code @ ..=MAX_DTMF_EVENT_CODE) = u32_at(payload, 0).map(|word| (word >> 24) as u8) else { return };
        if self.last.replace((now, code, timestamp)).is_none_or(|(.., last)| last != timestamp) {
            self.count = self.count.saturating_add(1);
        }
    }

    pub(super) const fn consume(&mut self) {
        self.is_consumed = self.last.is_some();
    }

    pub(super) const fn is_consumed(&self) -> bool {
        self.is_consumed
    }

    /// Whether a telephone-event packet belongs to the consumed digit. The marker begins a new digit even with the same
    /// timestamp, because some senders replay captured packets.
    pub(super) fn continues_consumed(&mut self, timestamp: u32, has_marker: bool) -> bool {
        self.is_consumed &= !has_marker && self.last.is_some_and(|(.., last)| last == timestamp);
        self.is_consumed
    }

    pub(super) const fn last(&self) -> Option<(Instant, u8, u32)> {
        self.last
    }

    pub(super) const fn count(&self) -> u32 {
        self.count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_packets_of_one_event_are_one_digit() {
        let mut digits = DtmfTracker::default();
        for end in [0, 0, 0x80, 0x80, 0x80] {
            digits.record(Instant::ORIGIN, 1000, &[5, end, 0, 160]);
        }
        digits.record(Instant::ORIGIN, 3000, &[5, 0, 0, 160]);
        digits.record(Instant::ORIGIN, 5000, &[16, 0, 0, 160]);
        digits.record(Instant::ORIGIN, 7000, &[1]);
        assert_eq!(digits.count(), 2);
    }
}
