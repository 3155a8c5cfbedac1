//! Sequence numbers and statistics of the stream received from a party (RFC 3550 A.1, A.3, A.8).

use crate::{PayloadContent, PayloadFormat, ReceivedRtpPacket};
use primitives::clock::Instant;

/// A sequence number further ahead than this, or further behind than `MAX_MISORDER`, starts a new stream.
const MAX_DROPOUT: u16 = 3000;
const MAX_MISORDER: u16 = 100;
/// Two consecutive packets that are further behind than this are a restart, and not reordering.
const SEQUENCE_RESTART_MISORDER: u16 = 10;

/// Where a packet falls in its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PacketOrder {
    /// The first packet of a stream.
    First,
    /// The packet follows the latest one.
    Next,
    /// Packets between the latest one and this one are missing.
    AfterLoss,
    /// A duplicate, a packet that was overtaken, or an RFC 4733 event that is numbered separately from the audio.
    Late,
}

/// The state of the stream from one party.
#[derive(Default)]
pub(crate) struct RtpReceiveState {
    ssrc: Option<u32>,
    /// The first and the highest sequence number, extended by their wraps.
    first: u32,
    highest: u32,
    /// The timestamp of the latest packet that is not an event.
    timestamp: Option<u32>,
    /// The sequence number that follows the last packet, if that was late.
    after_late: Option<u16>,
    received: u32,
    /// The expected and the received packets at the last report.
    reported: (u32, u32),
    transit: Option<u32>,
    /// The interarrival jitter in sixteenths of a timestamp unit.
    jitter: u32,
    /// The middle of the NTP time in the party's last sender report, and when that arrived.
    sender_report: Option<(u32, Instant)>,
}

pub(crate) fn is_event(format: Option<PayloadFormat>) -> bool {
    format.is_some_and(|format| format.content == PayloadContent::Events)
}

impl RtpReceiveState {
    /// Where a packet's numbers place it, without recording it.
    pub(crate) fn order(&self, packet: &ReceivedRtpPacket<'_>, format: Option<PayloadFormat>) -> PacketOrder {
        let ahead = packet.sequence.wrapping_sub(self.highest as u16);
        let (behind, is_same_source) = (ahead.wrapping_neg(), self.ssrc == Some(packet.ssrc));
        let is_newer = self.timestamp.is_some_and(|latest| packet.timestamp.wrapping_sub(latest).cast_signed() > 0);
        let has_restarted =
            is_newer || (behind > SEQUENCE_RESTART_MISORDER && self.after_late == Some(packet.sequence));
        match ahead {
            1 if is_same_source => PacketOrder::Next,
            2..MAX_DROPOUT if is_same_source => PacketOrder::AfterLoss,
            _ if is_event(format) && self.ssrc.is_some() => PacketOrder::Late,
            _ if is_same_source && behind < MAX_MISORDER && !has_restarted => PacketOrder::Late,
            _ => PacketOrder::First,
        }
    }

    pub(crate) fn record(
        &mut self,
        now: Instant,
        packet: &ReceivedRtpPacket<'_>,
        format: Option<PayloadFormat>,
    ) -> PacketOrder {
        let (order, ahead) = (self.order(packet, format), packet.sequence.wrapping_sub(self.highest as u16));
        match order {
            PacketOrder::First => {
                let first = u32::from(packet.sequence);
                *self = Self { ssrc: Some(packet.ssrc), first, highest: first, ..Self::default() };
            }
            PacketOrder::Next | PacketOrder::AfterLoss => self.highest = self.highest.wrapping_add(ahead.into()),
            PacketOrder::Late if self.ssrc != Some(packet.ssrc) => return order,
            PacketOrder::Late => {}
        }
        self.after_late = (order == PacketOrder::Late).then_some(packet.sequence.wrapping_add(1));
        if order != PacketOrder::Late && !is_event(format) {
            self.timestamp = Some(packet.timestamp);
        }
        self.received = self.received.wrapping_add(1);
        if let Some(format) = format.filter(|format| format.content != PayloadContent::Events) {
            let arrival = (now.as_micros() / 125).wrapping_mul(format.clock_hz.into()) / 8000;
            let transit = (arrival as u32).wrapping_sub(packet.timestamp);
            let change = transit.wrapping_sub(self.transit.replace(transit).unwrap_or(transit));
            self.jitter = (self.jitter - self.jitter / 16).saturating_add(change.cast_signed().unsigned_abs());
        }
        order
    }

    pub(crate) fn record_rtcp(&mut self, now: Instant, packet: &[u8]) {
        if let (Some(200), Some(middle)) = (packet.get(1), packet.get(10..).and_then(<[u8]>::first_chunk)) {
            self.sender_report = Some((u32::from_be_bytes(*middle), now));
        }
    }

    /// The words of an RTCP report block (RFC 3550 §6.4.1); `None` if nothing was received since the last one.
    pub(crate) fn report_block(&mut self, now: Instant) -> Option<[u32; 6]> {
        let expected = self.highest.wrapping_sub(self.first).wrapping_add(1);
        let ssrc = self.ssrc.filter(|_| self.received != self.reported.1)?;
        let before = std::mem::replace(&mut self.reported, (expected, self.received));
        let (new, arrived) = (expected.wrapping_sub(before.0), self.received.wrapping_sub(before.1));
        let fraction = (u64::from(new.saturating_sub(arrived)) * 256 / u64::from(new.max(1))).min(255) as u32;
        let lost = expected.saturating_sub(self.received).min(0x7f_ffff);
        let delay = |at: Instant| (now.since(at).as_micros() * 65_536 / 1_000_000) as u32;
        let (last_report, delay) = self.sender_report.map_or((0, 0), |(middle, at)| (middle, delay(at)));
        Some([ssrc, fraction << 24 | lost, self.highest, self.jitter / 16, last_report, delay])
    }
}
