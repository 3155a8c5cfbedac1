//! Decides whether missing sequence numbers were lost, or skipped by their sender.
//!
//! RFC 3550 has a sender number only the packets that it sends. A PBX that bridges RTP keeps the numbers of its own
//! source instead, so a hold, another source or a digit that it sends as INFO leaves a hole although nothing was lost.

use super::quality::ReceptionStats;
use super::rtp::RtpHeader;
use primitives::clock::Instant;
use std::time::Duration;

/// An interval without packets that is longer than any packet time.
const MIN_PAUSE: Duration = Duration::from_millis(200);
/// How long after a change of the SDP packets may still be in flight.
const SDP_CHANGE_DELAY: Duration = Duration::from_secs(1);
/// How far the count in a sender report may differ from the packets received, because some are in flight or lost.
const SENDER_REPORT_TOLERANCE_PACKETS: u32 = 5;
/// The end of a digit is sent three times (RFC 4733 §2.5.1.4), which takes two sequence numbers and no time.
const REPEATED_DIGIT_END_PACKETS: u32 = 2;
/// The longest usual key press. A longer hole may also contain lost audio.
const MAX_KEY_PRESS: Duration = Duration::from_millis(250);

/// The counts at the time of a sender report.
#[derive(Clone, Copy, Debug)]
struct SenderCounts {
    sent: u32,
    received: u32,
}

/// What is known of the pauses of one side, besides its RTP.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PauseEvidence {
    /// When a hold last began or ended, or the side signalled another address.
    sdp_changed: Option<Instant>,
    last_report: Option<SenderCounts>,
    /// The sender has counted other packets than have arrived.
    has_count_mismatch: bool,
    /// When the last sender report arrived, if it counted only packets that have arrived.
    idle_report: Option<Instant>,
}

/// A packet that follows missing sequence numbers.
pub(super) struct PacketAfterHole<'h> {
    pub(super) header: &'h RtpHeader,
    pub(super) has_marker: bool,
    /// The clock rate if it is speech or video, and otherwise 0.
    pub(super) clock_hz: u32,
    /// Its sender holds the call, and so need not send.
    pub(super) is_holding: bool,
    /// Its sender has sent digits as RFC 4733 events, so missing events were lost.
    pub(super) sends_events: bool,
}

impl PauseEvidence {
    pub(super) const fn note_sdp_change(&mut self, now: Instant) {
        self.sdp_changed = Some(now);
    }

    /// Records a sender report that counts `sent` packets.
    pub(super) fn record_report(&mut self, now: Instant, sent: u32, reception: &ReceptionStats) {
        let counts = SenderCounts { sent, received: reception.received() as u32 };
        let Some(last) = self.last_report.replace(counts) else { return };
        let arrived = counts.received.wrapping_sub(last.received);
        let is_matching = sent.wrapping_sub(last.sent).abs_diff(arrived) <= SENDER_REPORT_TOLERANCE_PACKETS;
        // A later report in the same pause cannot undo one that has counted missing packets.
        self.has_count_mismatch = !is_matching || (self.has_count_mismatch && arrived == 0);
        self.idle_report = (!self.has_count_mismatch).then_some(now);
    }

    /// How many of the numbers that are missing before a packet count as lost.
    #[cold]
    pub(super) fn count_lost(&self, now: Instant, packet: &PacketAfterHole<'_>, reception: &ReceptionStats) -> u16 {
        if self.were_skipped(now, packet, reception) {
            return 0;
        }
        let missing = reception.missing_before(packet.header);
        let Some(room) = reception.room_before(packet.header, packet.clock_hz) else { return missing };
        // Most phones send no audio during a digit, so the digit also explains the room that its numbers leave.
        let has_digit = u32::from(missing) >= room.packets.saturating_add(REPEATED_DIGIT_END_PACKETS);
        if has_digit && room.duration <= MAX_KEY_PRESS && !packet.sends_events {
            return 0;
        }
        missing.min(u16::try_from(room.packets).unwrap_or(u16::MAX))
    }

    /// Whether a pause or a change of source explains all the numbers that are missing before a packet.
    fn were_skipped(&self, now: Instant, packet: &PacketAfterHole<'_>, reception: &ReceptionStats) -> bool {
        let Some(last_packet) = reception.last() else { return false };
        if reception.is_ahead_of_time(now, packet.header, packet.clock_hz) {
            return true;
        }
        if now.since(last_packet) <= MIN_PAUSE {
            return false;
        }
        let is_signalled = self.sdp_changed.is_some_and(|changed| last_packet <= changed + SDP_CHANGE_DELAY);
        let is_reported = self.idle_report.is_some_and(|reported| reported.since(last_packet) > MIN_PAUSE);
        // If speech was lost before a silence, the timestamps advance further than the numbers.
        let resumes_unbroken_stream = packet.has_marker && reception.has_steady_timestamp(packet.header);
        packet.is_holding || is_signalled || is_reported || resumes_unbroken_stream
    }
}
