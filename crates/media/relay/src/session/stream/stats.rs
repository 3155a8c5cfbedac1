//! The measurements of a stream, apart from the packet path.

use super::{Stream, StreamSideState};
use crate::session::continuity::{AudioExpectation, AudioGapDetector};
use crate::session::latch::SsrcAndSequence;
use crate::session::mos;
use crate::session::outgoing::UnsentCounts;
use crate::session::pauses::PacketAfterHole;
use crate::session::report::RtcpMeasurements;
use crate::session::rtp::RtpHeader;
use crate::{DropCounts, DropReason, NegotiatedPayloadType, PayloadKind, Side, SideStats, StreamProtocol};
use primitives::clock::Instant;
use std::net::SocketAddr;
use std::time::Duration;

impl Stream {
    pub(in crate::session) fn is_fax(&self) -> bool {
        self.parties.iter().any(|party| party.sends && party.protocol == StreamProtocol::Datagrams)
    }

    /// Whether both parties should be sending RTP to an address that they may have learned from received packets. One
    /// of them must have sent something here, if only RTCP, since some test equipment never sends media.
    pub(in crate::session) fn may_follow_another_relay(&self) -> bool {
        let may_latch = |party: &StreamSideState| !party.receives_nothing && !party.handshake.has_ice();
        let has_sent = |party: &StreamSideState| party.last_sign.is_some() || party.has_tried;
        self.expects_both() && !self.is_fax() && self.parties.iter().all(may_latch) && self.parties.iter().any(has_sent)
    }

    pub(in crate::session) const fn continuity(&self, side: Side) -> &AudioGapDetector {
        &self.parties[side.index()].continuity
    }

    /// Decides which parties must send from now on. `is_audio` means that this is the audio of an answered call.
    pub(in crate::session) fn expect_audio(&mut self, now: Instant, is_audio: bool) {
        let is_talking = is_audio && self.expects_both();
        for side in Side::BOTH {
            // A party without an address that is not on hold is the switch itself, such as a menu.
            let (party, other) = self.of(side);
            let expected = match (is_talking && !party.receives_nothing, other.receives_nothing) {
                (false, _) => AudioExpectation::No,
                (true, true) => AudioExpectation::OnceHeard,
                (true, false) => AudioExpectation::Yes,
            };
            party.continuity.expect(now, expected);
        }
    }

    /// Forgets the figures of both parties, and how the former party on `side` behaved.
    pub(in crate::session) fn restart_figures(&mut self, side: Side) {
        for party in &mut self.parties {
            party.reception.restart();
            party.passed = 0;
            (party.reported, party.dropped) = (RtcpMeasurements::default(), DropCounts::default());
        }
        let (party, other) = self.of(side);
        (party.continuity, party.dscp) = (AudioGapDetector::default(), None);
        other.continuity.restart();
    }

    pub(in crate::session) fn skip_stall(&mut self, now: Instant, since: Instant) -> Duration {
        self.parties.iter_mut().map(|party| party.continuity.skip_stall(now, since)).max().unwrap_or_default()
    }

    pub(in crate::session) fn sample_dscp(&mut self, side: Side, peek: impl FnOnce() -> Option<(SocketAddr, u8)>) {
        let party = &mut self.parties[side.index()];
        if party.dscp.is_none() && party.received() > 0 {
            party.dscp = peek().filter(|(source, _)| party.rtp.is_at(*source)).map(|(_, dscp)| dscp);
        }
    }

    pub(in crate::session) const fn note_engine_report(&mut self, now: Instant, to: Side, ntp_middle: u32) {
        self.parties[to.other().index()].sent.record(now, ntp_middle);
    }

    pub(in crate::session) fn note_engine_packet(&mut self, to: Side, header: &RtpHeader) {
        let replaced = &mut self.parties[to.other().index()];
        replaced.is_replaced_by_engine = true;
        replaced.outgoing.record(SsrcAndSequence { ssrc: header.ssrc, sequence: header.sequence }, 0);
    }

    pub(in crate::session) fn resume_relaying(&mut self) {
        self.parties.iter_mut().for_each(|party| party.is_replaced_by_engine = false);
    }

    pub(in crate::session) fn stats(&self) -> [SideStats; 2] {
        let round_trip = |party: &StreamSideState| party.reported.round_trip_ms().unwrap_or(0.0);
        let one_way_ms = self.parties.iter().map(round_trip).sum::<f32>() / 2.0;
        self.parties.each_ref().map(|party| party.stats(one_way_ms))
    }
}

impl StreamSideState {
    /// The sequence numbers up to `highest` that the other party cannot have received.
    pub(super) fn unsent_up_to(&self, highest: u32) -> UnsentCounts {
        let unsent = self.outgoing.unsent_up_to(highest);
        UnsentCounts { missing: unsent.missing.wrapping_add(self.dropped.of(DropReason::Send)), ..unsent }
    }

    /// This party's packets that the relay has sent on.
    pub(super) const fn forwarded(&self) -> u32 {
        self.passed.saturating_sub(self.dropped.of(DropReason::Send))
    }

    /// Counts a packet that the party may send, and returns how many sequence numbers the party skipped before it.
    /// `payload` is its negotiated type.
    pub(super) fn measure(
        &mut self,
        now: Instant,
        header: &RtpHeader,
        packet: &[u8],
        payload: Option<NegotiatedPayloadType>,
    ) -> u16 {
        let is_event = payload.is_some_and(|payload| payload.kind == PayloadKind::TelephoneEvent);
        let clock_hz = match payload {
            Some(payload) if payload.kind == PayloadKind::Audio => payload.clock_hz,
            Some(_) | None => 0,
        };
        let has_marker = packet[1] & 0x80 != 0 && !is_event;
        let missing = self.reception.missing_before(header);
        let mut lost = 0;
        if missing > 0 {
            let after_hole = PacketAfterHole {
                header,
                has_marker,
                clock_hz,
                is_holding: !self.receives,
                sends_events: self.digits.count() > 0,
            };
            lost = self.pauses.count_lost(now, &after_hole, &self.reception);
            if lost == 0 {
                // The timestamps may have paused too, which is not jitter.
                self.reception.skip();
            } else {
                self.reception.discount(missing - lost);
            }
        }
        if self.continuity.has_paused(now) {
            let is_talkspurt = has_marker && self.reception.ssrc() == Some(header.ssrc);
            self.continuity.end_pause(now, is_talkspurt, lost);
        }
        self.continuity.record(now, header, is_event);
        self.reception.record(now, header, packet.len(), clock_hz);
        missing - lost
    }

    fn stats(&self, one_way_ms: f32) -> SideStats {
        let (jitter_ms, payload) = (self.reception.jitter_ms(), self.payload.unwrap_or(0));
        let missed_percent = self.reception.missed_percent(self.continuity.lost_in_gaps().into());
        let downstream_loss_percent = self.reported.loss_percent();
        let worse_percent = missed_percent.max(downstream_loss_percent.unwrap_or(0.0));
        let mos = match self.reception.received() {
            0 => 0.0,
            _ => mos::estimate(payload, worse_percent, jitter_ms, one_way_ms),
        };
        SideStats {
            packets: self.received(),
            bytes: self.reception.bytes() + self.datagrams.bytes,
            lost: self.reception.lost(),
            loss_percent: self.reception.loss_percent(),
            missed_percent,
            jitter_ms,
            mos,
            round_trip_ms: self.reported.round_trip_ms(),
            downstream_loss_percent,
            acknowledges_nothing: self.reported.acknowledges_nothing(),
            downstream_jitter_ms: self.payload(payload).and_then(|payload| self.reported.jitter_ms(payload.clock_hz)),
            dscp: self.dscp,
            ssrc_changes: self.reception.ssrc_changes(),
            rtcp_packets: self.reported.packets(),
            dropped: self.dropped,
            last_media: self.reception.last().max(self.datagrams.last),
            payload: self.payload,
            digits: self.digits.count(),
        }
    }
}
