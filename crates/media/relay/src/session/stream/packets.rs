//! The packet path of one side of a stream.

use super::StreamSideState;
use crate::session::latch::{SendTargets, SsrcAndSequence};
use crate::session::rtp::RtpHeader;
use crate::session::{PacketVerdict, keepalive, rtcp};
use crate::{Component, DropReason, NegotiatedPayloadType, PayloadKind, StreamProtocol};
use primitives::clock::Instant;
use std::net::SocketAddr;

/// The clock rate assumed if the SDP lists no payloads; all narrowband codecs use it.
const DEFAULT_CLOCK_HZ: u32 = 8000;

impl StreamSideState {
    /// Handles an RTP packet. Latching comes before the other checks, because a party that is on hold or sends an
    /// unnegotiated payload still reveals its address.
    pub(super) fn handle_rtp(
        &mut self,
        now: Instant,
        source: SocketAddr,
        packet: &[u8],
        to: &Self,
    ) -> Result<PacketVerdict, DropReason> {
        let Some(header) = RtpHeader::parse(packet) else {
            if keepalive::is_one(packet) && self.is_awaited() {
                self.rtp.accept_sign(source, &mut self.probation);
            }
            return Err(DropReason::Malformed);
        };
        if !self.is_awaited() {
            return Err(DropReason::Early);
        }
        let numbers = SsrcAndSequence { ssrc: header.ssrc, sequence: header.sequence };
        if self.guard.proves() {
            self.rtp.prove(numbers);
        }
        let is_new_source = self.rtp.latched().is_some_and(|latched| latched != source);
        if !self.rtp.accept_rtp(now, source, numbers, &mut self.probation) {
            return Err(DropReason::Source);
        }
        self.last_sign = Some(now);
        if !self.sends || is_new_source {
            self.reception.skip();
        }
        if !self.sends {
            return Err(DropReason::Held);
        }
        // Unnegotiated payloads pass as they would without a relay: comfort noise, a codec that was offered but not
        // answered, or a modem codec that two gateways switch to between themselves.
        let payload = self.payload(header.payload_type);
        let kind = payload.map_or(PayloadKind::Other, |payload| payload.kind);
        let skipped = self.measure(now, &header, packet, payload);
        let has_marker = packet[1] & 0x80 != 0;
        match kind {
            PayloadKind::Audio => self.payload = Some(header.payload_type),
            PayloadKind::TelephoneEvent if self.digits.continues_consumed(header.timestamp, has_marker) => {
                return Err(DropReason::Payload);
            }
            PayloadKind::TelephoneEvent => self.digits.record(now, header.timestamp, header.payload_of(packet)),
            PayloadKind::Other => {}
        }
        let (to, also) = to.places()?;
        self.passed = self.passed.saturating_add(1);
        if !self.is_replaced_by_engine {
            self.outgoing.record(numbers, skipped);
        }
        let known_as = payload.map(|payload| payload.forward_as);
        let payload_type =
            known_as.filter(|known| self.protocol == StreamProtocol::Rtp && *known != header.payload_type);
        Ok(PacketVerdict::Forward { component: Component::Rtp, to, also, is_rtcp: false, payload_type })
    }

    pub(super) fn handle_datagram(
        &mut self,
        now: Instant,
        source: SocketAddr,
        packet: &[u8],
        to: &Self,
    ) -> Result<PacketVerdict, DropReason> {
        if packet.is_empty() {
            return Err(DropReason::Malformed);
        }
        if !self.is_awaited() {
            return Err(DropReason::Early);
        }
        // Drop late audio after a switch to fax; the receiver would read it as a fax packet with a wrong sequence
        // number.
        let is_late = |header: RtpHeader| Some(header.ssrc) == self.reception.ssrc();
        if self.reception.ssrc().is_some() && RtpHeader::parse(packet).is_some_and(is_late) {
            return Err(DropReason::Payload);
        }
        if !self.rtp.accept_datagram(now, source, &mut self.probation) {
            return Err(DropReason::Source);
        }
        self.last_sign = Some(now);
        if !self.sends {
            return Err(DropReason::Held);
        }
        self.datagrams.packets += 1;
        self.datagrams.bytes += packet.len() as u64;
        self.datagrams.last = Some(now);
        let (to, also) = to.places()?;
        Ok(PacketVerdict::Forward { component: Component::Rtp, to, also, is_rtcp: false, payload_type: None })
    }

    /// Whether packets are expected from this side: its SDP is negotiated, or it may answer an offer.
    const fn is_awaited(&self) -> bool {
        self.is_described || self.sends
    }

    /// This side's media destinations, if it receives media.
    pub(super) fn places(&self) -> Result<SendTargets, DropReason> {
        if !self.receives {
            return Err(DropReason::Held);
        }
        self.rtp.places().ok_or(DropReason::NoRemote)
    }

    /// The socket from which this side gets RTCP, and its destinations.
    pub(super) fn rtcp_places(&self) -> (Component, Option<SendTargets>) {
        let (component, places) = match self.rtcp_mux {
            true => (Component::Rtp, self.rtp.places()),
            false => (Component::Rtcp, self.rtcp.places(&self.rtp)),
        };
        (component, places.filter(|_| !self.receives_nothing))
    }

    pub(super) fn received(&self) -> u64 {
        self.reception.received() + self.datagrams.packets
    }

    /// Handles an RTCP packet. RTCP is forwarded on hold too (RFC 3264 §5.1), but not to a side without an address
    /// (§8.4).
    pub(super) fn handle_rtcp(
        &mut self,
        now: Instant,
        component: Component,
        source: SocketAddr,
        packet: &[u8],
        to: &mut Self,
    ) -> Result<PacketVerdict, DropReason> {
        let is_readable = self.protocol != StreamProtocol::Srtp;
        let reports = match is_readable {
            true => rtcp::parse(packet).ok_or(DropReason::Malformed)?,
            false if rtcp::is_encrypted(packet) => rtcp::CompoundReport::default(),
            false => return Err(DropReason::Malformed),
        };
        if !self.is_awaited() {
            return Err(DropReason::Early);
        }
        let is_its = match component {
            _ if self.rtcp.is_from_former_party(source, packet, &mut self.rtp) => false,
            Component::Rtp => self.rtp.accept_sign(source, &mut self.probation),
            Component::Rtcp => self.rtcp.accept(now, source, &self.rtp),
        };
        if !is_its {
            return Err(DropReason::Source);
        }
        self.last_sign = Some(now);
        self.reported.count();
        if !reports.has_bye {
            self.continuity.record_report(now, reports.packets);
        }
        if let Some(sent) = reports.packets {
            self.pauses.record_report(now, sent, &self.reception);
        }
        if reports.has_report {
            self.reported.check_progress(reports.heard, to.reception.ssrc(), to.forwarded());
        }
        if let Some(heard) = reports.heard {
            self.reported.record(now, heard, &to.sent, to.unsent_up_to(heard.highest));
            // Discount duplicates that reached the relay, which the party receives twice wherever it listens.
            let repeated = i32::try_from(to.reception.repeated()).unwrap_or(i32::MAX);
            self.rtp.note_lost(heard.lost.saturating_add(repeated));
        }
        let (component, places) = to.rtcp_places();
        let (to, also) = places.ok_or(DropReason::NoRemote)?;
        if let Some(ntp_middle) = reports.sent {
            self.sent.record(now, ntp_middle);
        }
        Ok(PacketVerdict::Forward { component, to, also, is_rtcp: is_readable, payload_type: None })
    }

    /// Whether a packet on the RTP port is RTCP: rtcp-mux was negotiated, or its type matches no payload (RFC 5761 §4).
    /// Some peers multiplex without negotiating, and may send nothing else while muted.
    pub(super) fn multiplexes(&self, packet: &[u8]) -> bool {
        let is_payload = || packet.get(1).is_some_and(|second| self.payload(second & 0x7f).is_some());
        self.protocol != StreamProtocol::Datagrams && rtcp::is_muxed(packet) && (self.rtcp_mux || !is_payload())
    }

    /// Looks up a negotiated payload type. Without a list, every type is treated as audio.
    pub(super) fn payload(&self, number: u8) -> Option<NegotiatedPayloadType> {
        if self.payloads.is_empty() {
            let (kind, clock_hz) = (PayloadKind::Audio, DEFAULT_CLOCK_HZ);
            return Some(NegotiatedPayloadType { number, forward_as: number, kind, clock_hz });
        }
        self.payloads.iter().find(|payload| payload.number == number).copied()
    }
}
