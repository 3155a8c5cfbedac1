//! Video that shares the port, ICE session and SRTP keys of a side's audio (BUNDLE, RFC 8843).
//!
//! The audio's stream decrypts and encrypts such packets. In between they belong to the video's own stream, so the
//! other side may use a separate port.

use super::Stream;
use crate::Side;
use crate::session::rtp::u32_at;
use crate::session::{Session, rtcp};

impl Session {
    /// The stream to which a decrypted packet belongs that arrived on a side's port for `stream` (RFC 8843 §9.2).
    #[inline]
    #[must_use]
    pub fn demultiplex(&self, side: Side, stream: u8, packet: &[u8]) -> u8 {
        if !self.is_guarded {
            return stream;
        }
        let claims = |other: &Stream| other.parties[side.index()].bundle == Some(stream) && other.claims(side, packet);
        (0..).zip(&self.streams).find(|(_, other)| claims(other)).map_or(stream, |(index, _)| index)
    }

    /// The stream whose keys and port carry the packets of `stream` to a side.
    #[inline]
    #[must_use]
    pub fn transport_of(&self, side: Side, stream: u8) -> u8 {
        let own = self.streams.get(usize::from(stream)).filter(|_| self.is_guarded);
        let bundle = own.and_then(|own| own.parties[side.index()].bundle);
        bundle.filter(|bundle| usize::from(*bundle) < self.streams.len()).unwrap_or(stream)
    }

    /// Gives each bundled stream the address that ICE has selected for its transport.
    pub(in crate::session) fn follow_transports(&mut self) {
        for (index, side) in (0..self.streams.len()).flat_map(|index| [(index, 0), (index, 1)]) {
            let bundle = self.streams[index].parties[side].bundle;
            if let Some(transport) = bundle.and_then(|bundle| self.streams.get(usize::from(bundle))) {
                let address = transport.parties[side].rtp.places().map(|(address, _)| address);
                self.streams[index].parties[side].rtp.choose(address);
            }
        }
    }
}

impl Stream {
    /// Whether a packet from `side` is this video's. Feedback always is, because none is negotiated for audio.
    fn claims(&self, side: Side, packet: &[u8]) -> bool {
        let (from, to) = (&self.parties[side.index()], &self.parties[side.other().index()]);
        if !rtcp::is_muxed(packet) {
            return packet.get(1).is_some_and(|second| from.payloads.iter().any(|it| it.number == second & 0x7f));
        }
        rtcp::parse(packet).is_some_and(|reports| {
            reports.has_feedback
                || u32_at(packet, 4).is_some_and(|sender| from.reception.ssrc() == Some(sender))
                || reports.heard.is_some_and(|heard| to.reception.ssrc() == Some(heard.ssrc))
        })
    }
}
