//! Detects one-way audio after the answer, so that it is noticed during the call and not only in the CDR.

use crate::{Event, Side};
use primitives::clock::Instant;

/// The number of undecryptable packets from a side that indicates a key mismatch. It equals one second of audio.
const FOREIGN: u32 = 50;

/// The number of packets received from each side so far, for one-way audio detection.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PacketCounts {
    /// The media packets received from each side.
    pub(super) heard: [u64; 2],
    /// Packets from the party's hosts that failed to decrypt.
    pub(super) foreign: [u32; 2],
}

/// The state of one-way audio detection: the packet counts when it started.
#[derive(Clone, Copy, Debug)]
pub(super) struct OneWayDetector {
    since: Instant,
    before: PacketCounts,
}

impl OneWayDetector {
    pub(super) const fn new(since: Instant, before: PacketCounts) -> Self {
        Self { since, before }
    }

    pub(super) const fn since(self) -> Instant {
        self.since
    }

    /// The event to report given the current counts; `None` if both sides sent media.
    pub(super) fn verdict(self, now: PacketCounts) -> Option<Event> {
        let heard = |side: Side| now.heard[side.index()] > self.before.heard[side.index()];
        let foreign = |side: Side| now.foreign[side.index()].saturating_sub(self.before.foreign[side.index()]);
        if let Some(side) = Side::BOTH.into_iter().find(|side| !heard(*side) && foreign(*side) >= FOREIGN) {
            return Some(Event::Unreadable { side });
        }
        let heard = match (heard(Side::A), heard(Side::B)) {
            (true, true) => return None,
            (true, false) => Some(Side::A),
            (false, true) => Some(Side::B),
            (false, false) => None,
        };
        Some(Event::Unheard { heard })
    }
}
