//! The packet path of one session: reads its sockets, asks the session core, and sends.

use super::PACKET_BUFFER_BYTES;
use crate::counters::UnpublishedWorkerCounters;
use crate::session::{OutgoingHandshakeDatagram, PacketVerdict, Session};
use crate::shared_sockets::PacketSendBatch;
use crate::slots::{SessionSlot, SocketToken};
use crate::{Component, DropReason, RtcpPacket, SessionEvent, Side};
use primitives::clock::Instant;
use std::net::SocketAddr;

/// The most packets read from one socket in one iteration of the worker's loop.
const MAX_SOCKET_READ_BURST_PACKETS: usize = 16;
/// The most packets skipped on one socket after a pause: over a minute of audio. It keeps a flood from holding the
/// worker.
const MAX_PACKETS_SKIPPED_AFTER_STALL: usize = 4096;

/// Where the outcome of a packet goes.
pub(super) struct PacketOutcomeSink<'w> {
    pub(super) tally: &'w mut UnpublishedWorkerCounters,
    /// Takes a packet that leaves through a shared socket. The worker counts it when flushing.
    pub(super) outbox: Option<&'w mut PacketSendBatch<SocketToken>>,
}

/// Shows a session a packet that is not forwarded.
pub(super) fn skip(
    session: &mut Session,
    now: Instant,
    (side, stream, component): (Side, u8, Component),
    source: SocketAddr,
    packet: &mut [u8],
) {
    if !session.handle_handshake(now, side, stream, component, source, packet)
        && let Ok(length) = session.open(now, side, stream, component, packet)
    {
        let stream = session.demultiplex(side, stream, &packet[..length]);
        session.handle_packet(now, side, stream, component, source, &packet[..length]);
    }
}

impl SessionSlot {
    /// Reads a ready socket once, or in a burst if it was also ready in the previous round.
    pub(super) fn read(
        &mut self,
        now: Instant,
        round: u16,
        token: SocketToken,
        buffer: &mut [u8],
        tally: &mut UnpublishedWorkerCounters,
    ) {
        let (stream, side) = (usize::from(token.stream), token.side.index());
        let Some(sides) = self.ready.get_mut(stream) else { return };
        let last = std::mem::replace(&mut sides[side][token.component as usize], round);
        let burst = if last == round.wrapping_sub(1) { MAX_SOCKET_READ_BURST_PACKETS } else { 1 };
        if self.service.is_some() && token.component == Component::Rtp {
            self.session
                .sample_dscp(token.side, token.stream, || self.endpoints[stream][side].rtp.as_ref()?.peek_dscp());
        }
        self.read_burst(now, burst, token, buffer, tally);
    }

    fn read_burst(
        &mut self,
        now: Instant,
        burst: usize,
        token: SocketToken,
        buffer: &mut [u8],
        tally: &mut UnpublishedWorkerCounters,
    ) {
        for _ in 0..burst {
            let endpoint = &self.endpoints[usize::from(token.stream)][token.side.index()];
            let Some(socket) = endpoint.socket(token.component) else { break };
            let Ok((length, source)) = socket.recv_from(&mut buffer[..PACKET_BUFFER_BYTES]) else { break };
            self.pass(now, token, source, buffer, length, PacketOutcomeSink { tally, outbox: None });
        }
    }

    /// Forwards what is left in the sockets of an endpoint that has become shared, and closes them.
    pub(super) fn close_sockets(
        &mut self,
        now: Instant,
        token: SocketToken,
        buffer: &mut [u8],
        tally: &mut UnpublishedWorkerCounters,
    ) {
        for component in [Component::Rtp, Component::Rtcp] {
            self.read_burst(now, MAX_PACKETS_SKIPPED_AFTER_STALL, SocketToken { component, ..token }, buffer, tally);
        }
        let endpoint = &mut self.endpoints[usize::from(token.stream)][token.side.index()];
        (endpoint.rtp, endpoint.rtcp) = (None, None);
    }

    /// Counts a packet that the worker dropped without the session's verdict.
    pub(super) fn count_drop(&mut self, token: SocketToken, reason: DropReason, tally: &mut UnpublishedWorkerCounters) {
        self.session.handle_drop(token.side, token.stream, reason);
        tally.dropped(reason);
    }

    /// Empties all sockets. The session sees the packets, so that the pause does not count as silence or loss.
    pub(super) fn skip_backlog(&mut self, now: Instant, buffer: &mut [u8]) {
        for (stream, sides) in (0_u8..).zip(&self.endpoints) {
            for (side, endpoint) in Side::BOTH.into_iter().zip(sides) {
                for (component, socket) in endpoint.sockets() {
                    for _ in 0..MAX_PACKETS_SKIPPED_AFTER_STALL {
                        let Ok((length, source)) = socket.recv_from(&mut buffer[..PACKET_BUFFER_BYTES]) else { break };
                        skip(&mut self.session, now, (side, stream, component), source, &mut buffer[..length]);
                    }
                }
            }
        }
    }

    /// Processes one packet, held in the first `length` bytes of `buffer`.
    pub(super) fn pass(
        &mut self,
        now: Instant,
        token: SocketToken,
        source: SocketAddr,
        buffer: &mut [u8],
        length: usize,
        PacketOutcomeSink { tally, outbox }: PacketOutcomeSink<'_>,
    ) {
        if length == PACKET_BUFFER_BYTES {
            return self.count_drop(token, DropReason::Malformed, tally);
        }
        let SocketToken { stream, side, component, .. } = token;
        if self.session.handle_handshake(now, side, stream, component, source, &buffer[..length]) {
            self.endpoints[usize::from(stream)][side.index()].confirm(component);
            return self.answer(now);
        }
        let length = match self.session.open(now, side, stream, component, &mut buffer[..length]) {
            Ok(length) => length,
            Err(reason) => {
                self.session.handle_undecrypted(side, stream, source, reason);
                return tally.dropped(reason);
            }
        };
        let stream = self.session.demultiplex(side, stream, &buffer[..length]);
        let token = SocketToken { stream, ..token };
        match self.session.handle_packet(now, side, stream, component, source, &buffer[..length]) {
            PacketVerdict::Forward { is_rtcp, .. }
                if self.service.is_some() && self.serve(now, token, &buffer[..length], is_rtcp, tally) =>
            {
                self.endpoints[usize::from(stream)][side.index()].confirm(component);
                if is_rtcp {
                    self.mirror_rtcp(token, source, &buffer[..length]);
                }
            }
            PacketVerdict::Forward { component, to, also, is_rtcp, payload_type } => {
                self.endpoints[usize::from(stream)][side.index()].confirm(token.component);
                if let (Some(number), Some(byte)) = (payload_type, buffer.get_mut(1)) {
                    // Preserve the marker bit (RFC 3550 §5.1).
                    *byte = *byte & 0x80 | number;
                }
                if is_rtcp {
                    self.mirror_rtcp(token, source, &buffer[..length]);
                }
                let transport = self.session.transport_of(side.other(), stream);
                let sealed = self.session.seal(side.other(), transport, is_rtcp, buffer, length);
                let sent = sealed.and_then(|length| {
                    let from = &self.endpoints[usize::from(transport)][side.other().index()];
                    if let Some(also) = also {
                        // The party listens on one of the two destinations.
                        let _ = from.send_to(component, &buffer[..length], also);
                    }
                    let sent = match from.shared.as_deref().zip(outbox) {
                        Some((port, outbox)) => outbox.push(token, (port, component), &buffer[..length], to),
                        None => from.send_to(component, &buffer[..length], to).map(|bytes| tally.forwarded(bytes)),
                    };
                    sent.map_err(|_| DropReason::Send)
                });
                sent.unwrap_or_else(|reason| self.count_drop(token, reason, tally));
            }
            PacketVerdict::Drop(reason)
                if self.is_for_engine(token, reason)
                    && self.serve(now, token, &buffer[..length], Session::is_rtcp(&buffer[..length]), tally) =>
            {
                self.endpoints[usize::from(stream)][side.index()].confirm(component);
            }
            PacketVerdict::Drop(reason) => tally.dropped(reason),
        }
        if let Some(event) = self.session.poll_event() {
            self.has_new_source |= matches!(event, SessionEvent::FirstPacket { .. });
            (self.events)(event);
        }
    }

    /// Whether the engine needs a packet that cannot be forwarded for this `reason`: the other side is a local party,
    /// which has no address, or it holds while the other calls of a bridge still listen.
    fn is_for_engine(&self, token: SocketToken, reason: DropReason) -> bool {
        let Some(service) = &self.service else { return false };
        let is_mixed = || !service.engine.plan().links.is_empty() && self.session.may_send(token.side, token.stream);
        reason == DropReason::NoRemote || (reason == DropReason::Held && is_mixed())
    }

    /// Runs due handshake timers.
    pub(super) fn shake(&mut self, now: Instant) {
        self.session.drive_handshakes(now);
        self.answer(now);
    }

    /// Sends pending handshake datagrams and emits the resulting events.
    pub(super) fn answer(&mut self, now: Instant) {
        while let Some(OutgoingHandshakeDatagram { side, stream, component, to, bytes }) =
            self.session.poll_transmit(now)
        {
            let endpoint = &self.endpoints[usize::from(stream)][side.index()];
            // Lost datagrams are retransmitted.
            let _ = endpoint.send_to(component, &bytes, to);
        }
        while let Some(event) = self.session.poll_event() {
            (self.events)(event);
        }
        self.due = self.session.next_handshake();
    }

    /// Copies an RTCP packet, with its original addresses, to the session's RTCP receiver (tap), if it has one.
    fn mirror_rtcp(&self, token: SocketToken, from: SocketAddr, packet: &[u8]) {
        let Some(tap) = &self.tap else { return };
        let endpoint = &self.endpoints[usize::from(token.stream)][token.side.index()];
        if let Some(to) = endpoint.local(token.component) {
            tap(RtcpPacket { from, to, packet });
        }
    }
}
