//! The engine's RTP stream to one party, and its RTCP (RFC 3550).

use crate::reception::RtpReceiveState;
use crate::{EngineOutput, OutputSink};
use primitives::clock::{Instant, Wall};
use std::time::Duration;

/// The time until the first RTCP report, and between later ones (RFC 3550 §6.2).
const FIRST_RTCP_REPORT_DELAY: Duration = Duration::from_millis(2500);
const RTCP_REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// An SRTP receiver that misses the first packets must not miss a roll-over (RFC 4568 §6.4), so no stream starts later.
const MAX_INITIAL_SEQUENCE: u16 = u16::MAX - 500;
/// The seconds from 1900, where NTP time begins, to 1970.
const NTP_TO_UNIX_SECONDS: u64 = 2_208_988_800;

/// The header fields of an outgoing packet that depend on its source.
#[derive(Clone, Copy)]
pub(crate) struct OutgoingRtpHeader {
    pub(crate) payload_type: u8,
    pub(crate) marker: bool,
    pub(crate) timestamp: u32,
}

/// The latest audio that was sent, which ties the stream's timestamps to the clock.
#[derive(Clone, Copy)]
pub(crate) struct RtpTimestampAnchor {
    pub(crate) at: Instant,
    pub(crate) timestamp: u32,
    pub(crate) length_ms: u32,
    pub(crate) clock_hz: u32,
}

/// The numbering of one outgoing stream.
pub(crate) struct RtpSender {
    ssrc: u32,
    /// The sequence number after the highest one sent.
    pub(crate) sequence: u16,
    /// Whether [`Self::start_at`] has chosen the first sequence number.
    has_start: bool,
    /// The last 64 sequence numbers that were skipped and may still be used, as bits; the lowest is the latest number.
    gaps: u64,
    pub(crate) position: RtpTimestampAnchor,
    packets: u32,
    octets: u32,
    has_sent_since_report: bool,
    pub(crate) report_due: Instant,
    packet: Vec<u8>,
}

impl RtpSender {
    pub(crate) fn new(now: Instant, mut seed: u64) -> Self {
        let mut random = || primitives::splitmix::next(&mut seed) as u32;
        Self {
            ssrc: random(),
            sequence: random() as u16 >> 1,
            has_start: false,
            gaps: 0,
            position: RtpTimestampAnchor { at: now, timestamp: random() >> 1, length_ms: 0, clock_hz: 8000 },
            packets: 0,
            octets: 0,
            has_sent_since_report: false,
            report_due: now + FIRST_RTCP_REPORT_DELAY,
            packet: Vec::new(),
        }
    }

    /// Chooses the first sequence number, unless it has been chosen or used.
    ///
    /// Some jitter buffers, such as that of baresip 1.0, discard a new SSRC's packets for as long as their numbers are
    /// lower than the previous one's. A stream therefore starts about where the relay or the previous node stopped.
    pub(crate) const fn start_at(&mut self, sequence: u16) {
        if !std::mem::replace(&mut self.has_start, true) && self.packets == 0 {
            self.sequence = if sequence > MAX_INITIAL_SEQUENCE { 0 } else { sequence };
        }
    }

    /// Has an unused stream start after a packet that the relay has forwarded.
    pub(crate) const fn start_after(&mut self, sequence: u16) {
        self.has_start = false;
        self.start_at(sequence.wrapping_add(1));
    }

    pub(crate) const fn is_used(&self) -> bool {
        self.packets > 0
    }

    /// The timestamp at which a new source starts: after the audio sent so far, and after the pause since then.
    pub(crate) fn resume_at(&self, now: Instant) -> u32 {
        let elapsed_ms = (now.since(self.position.at).as_millis() as u64 + 5) / 10 * 10;
        self.timestamp_after(elapsed_ms.max(self.position.length_ms.into()))
    }

    fn timestamp_after(&self, ms: u64) -> u32 {
        self.position.timestamp.wrapping_add((ms * u64::from(self.position.clock_hz) / 1000) as u32)
    }

    /// Sends the stream's next packet.
    pub(crate) fn send(&mut self, header: OutgoingRtpHeader, payload: &[u8], out: &mut OutputSink<'_>) {
        self.send_as(self.sequence, header, payload, out);
    }

    /// Sends a packet with this sequence number, which preserves a forwarded stream's loss and reordering.
    pub(crate) fn send_as(
        &mut self,
        sequence: u16,
        header: OutgoingRtpHeader,
        payload: &[u8],
        out: &mut OutputSink<'_>,
    ) {
        if let Ok(skipped) = u32::try_from(sequence.wrapping_sub(self.sequence).cast_signed()) {
            self.gaps = (self.gaps.unbounded_shl(skipped) | !u64::MAX.unbounded_shl(skipped)) << 1;
            self.sequence = sequence.wrapping_add(1);
        }
        self.gaps &= !self.bit_of(sequence);
        self.packets = self.packets.wrapping_add(1);
        self.octets = self.octets.wrapping_add(payload.len() as u32);
        self.has_sent_since_report = true;
        self.packet.clear();
        self.packet.extend([0x80, u8::from(header.marker) << 7 | header.payload_type]);
        self.packet.extend(sequence.to_be_bytes());
        self.extend([header.timestamp, self.ssrc]);
        self.packet.extend_from_slice(payload);
        out(EngineOutput::Rtp(&self.packet));
    }

    /// Whether a late packet may be sent with this sequence number, because the number was skipped.
    pub(crate) fn may_fill(&self, sequence: u16) -> bool {
        self.gaps & self.bit_of(sequence) != 0
    }

    /// Gives up the skipped sequence numbers, when the numbering of forwarded packets changes.
    pub(crate) const fn close_gaps(&mut self) {
        self.gaps = 0;
    }

    fn bit_of(&self, sequence: u16) -> u64 {
        1_u64.unbounded_shl(self.sequence.wrapping_sub(sequence).wrapping_sub(1).into())
    }

    /// Sends a sender or receiver report with a CNAME, if one is due. `reception` is the stream from the same party.
    pub(crate) fn report_if_due(
        &mut self,
        now: Instant,
        wall: Wall,
        reception: &mut RtpReceiveState,
        out: &mut OutputSink<'_>,
    ) {
        if now < self.report_due {
            return;
        }
        self.report_due = now + RTCP_REPORT_INTERVAL;
        let (block, is_sender) = (reception.report_block(now), std::mem::take(&mut self.has_sent_since_report));
        let blocks = u8::from(block.is_some());
        self.packet.clear();
        self.packet.extend([0x80 | blocks, 201 - u8::from(is_sender), 0, 1 + 5 * u8::from(is_sender) + 6 * blocks]);
        self.extend([self.ssrc]);
        if is_sender {
            let (seconds, fraction) = (wall.0 / 1000 + NTP_TO_UNIX_SECONDS, ((wall.0 % 1000) << 32) / 1000);
            let timestamp = self.timestamp_after(now.since(self.position.at).as_millis() as u64);
            self.extend([seconds as u32, fraction as u32, timestamp, self.packets, self.octets]);
        }
        self.extend(block.into_iter().flatten());
        self.packet.extend([0x81, 202, 0, 4]);
        self.extend([self.ssrc]);
        self.packet.extend([1, 8]);
        self.packet.extend(format!("{:08x}\0\0", self.ssrc).bytes());
        out(EngineOutput::Rtcp(&self.packet));
    }

    fn extend(&mut self, words: impl IntoIterator<Item = u32>) {
        self.packet.extend(words.into_iter().flat_map(u32::to_be_bytes));
    }
}
