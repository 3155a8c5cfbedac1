//! Follows the sequence numbers of the RTP that leaves the relay for one side.
//!
//! The side reports every missing number as lost (RFC 3550 §6.4.1). Those that never left the relay were lost before
//! it, dropped in it, or skipped by their sender, so they must be subtracted from its reports.

use super::latch::SsrcAndSequence;
use super::quality::{MAX_DROPOUT, MAX_MISORDER};

/// So many missing numbers in a row are an interruption, such as a hold, rather than occasional loss.
const MIN_INTERRUPTION_PACKETS: u16 = 5;

/// The sequence numbers that never left the relay, up to some packet. All counts wrap.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UnsentCounts {
    pub(super) missing: u32,
    /// The part of `missing` that belongs to interruptions.
    pub(super) interrupted: u32,
    /// The part of `missing` that the sender skipped outside of interruptions.
    pub(super) skipped: u32,
    /// How often the SSRC or the receiver has changed, or the numbering has restarted.
    pub(super) restarts: u32,
}

/// The RTP stream towards one side.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OutgoingSequence {
    highest: Option<SsrcAndSequence>,
    unsent: UnsentCounts,
    /// The length of the last interruption, and how far the numbers have advanced since its end.
    last_interruption: u16,
    since_interruption: u16,
    /// How far the numbers have advanced since the receiver changed, if it has.
    since_receiver_change: Option<u16>,
}

impl OutgoingSequence {
    /// Notes that the side has signalled another address. Each receiver has its own counts, and one that gets the
    /// stream back reports the packets that went elsewhere as lost.
    pub(super) const fn change_receiver(&mut self) {
        self.unsent.restarts = self.unsent.restarts.wrapping_add(1);
        self.since_receiver_change = Some(0);
    }

    /// Records a packet, before which its sender has `skipped` some numbers.
    pub(super) fn record(&mut self, packet: SsrcAndSequence, skipped: u16) {
        let Some(highest) = self.highest.replace(packet) else { return };
        let ahead = packet.sequence.wrapping_sub(highest.sequence);
        let is_late = ahead > u16::MAX - MAX_MISORDER;
        if packet.ssrc != highest.ssrc || (ahead > MAX_DROPOUT && !is_late) {
            self.unsent.restarts = self.unsent.restarts.wrapping_add(1);
            self.last_interruption = 0;
            self.since_receiver_change = None;
        } else if is_late {
            self.highest = Some(highest);
            // It fills a hole, unless there is none and it is a duplicate.
            if self.unsent.missing != self.unsent.interrupted.wrapping_add(self.unsent.skipped) {
                self.unsent.missing = self.unsent.missing.wrapping_sub(1);
            }
        } else if ahead > 0 {
            let missing = ahead - 1;
            self.unsent.missing = self.unsent.missing.wrapping_add(missing.into());
            self.since_interruption = self.since_interruption.saturating_add(ahead);
            if let Some(advanced) = &mut self.since_receiver_change {
                *advanced = advanced.saturating_add(ahead);
            }
            if missing >= MIN_INTERRUPTION_PACKETS {
                self.unsent.interrupted = self.unsent.interrupted.wrapping_add(missing.into());
                self.last_interruption = missing;
                self.since_interruption = 0;
            } else {
                self.unsent.skipped = self.unsent.skipped.wrapping_add(skipped.min(missing).into());
            }
        }
    }

    /// The counts up to the highest sequence number in a report, which may have been written before the last
    /// interruption ended or the receiver changed.
    pub(super) fn unsent_up_to(&self, reported_highest: u32) -> UnsentCounts {
        let mut unsent = self.unsent;
        let Some(highest) = self.highest else { return unsent };
        let behind = highest.sequence.wrapping_sub(reported_highest as u16);
        if behind > 2 * MAX_DROPOUT {
            return unsent;
        }
        if behind > self.since_interruption {
            unsent.missing = unsent.missing.wrapping_sub(self.last_interruption.into());
            unsent.interrupted = unsent.interrupted.wrapping_sub(self.last_interruption.into());
        }
        if self.since_receiver_change.is_some_and(|advanced| behind >= advanced) {
            unsent.restarts = unsent.restarts.wrapping_sub(1);
        }
        unsent
    }
}
