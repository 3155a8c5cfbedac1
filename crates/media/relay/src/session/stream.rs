//! One media stream between two sides.

mod bundle;
mod direct;
mod packets;
mod stats;

use super::continuity::AudioGapDetector;
use super::dtmf::DtmfTracker;
use super::handshake::{HandshakeOutcome, IceDtlsHandshake};
use super::latch::{NewSourceProbation, RtcpLatch, RtpLatch};
use super::outgoing::OutgoingSequence;
use super::pauses::PauseEvidence;
use super::quality::ReceptionStats;
use super::report::{RecentSenderReports, RtcpMeasurements};
use super::rtcp_dtls::RtcpDtls;
use super::srtp_guard::SideSrtpState;
use super::{GeneratedPacketRoute, PacketVerdict, SessionContext, keepalive};
use crate::{
    Component, DropCounts, DropReason, NegotiatedPayloadType, NegotiationStage, RemoteAddress, Side, SrtpProtection,
    StreamProtocol, StreamSdpUpdate,
};
use primitives::clock::{Instant, Wall};
use smallvec::SmallVec;
use srtp::IndexSnapshot;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Counters for a side's non-RTP datagrams.
#[derive(Clone, Copy, Default)]
struct NonRtpDatagramCounters {
    packets: u64,
    bytes: u64,
    last: Option<Instant>,
}

/// The state of one side of a stream: its SDP parameters, latched addresses, encryption and statistics.
#[derive(Default)]
struct StreamSideState {
    rtp: RtpLatch,
    rtcp: RtcpLatch,
    probation: NewSourceProbation,
    /// Whether this side's offer/answer exchange is complete.
    is_described: bool,
    /// The host and port in this side's SDP, if the host was unresolved at the time.
    host: Option<(Option<Arc<str>>, u16)>,
    /// This side's SDP has no address, so nothing is sent to it, not even RTCP.
    receives_nothing: bool,
    rtcp_mux: bool,
    receives: bool,
    sends: bool,
    /// The format of this side's packets after decryption.
    protocol: StreamProtocol,
    guard: SideSrtpState,
    handshake: IceDtlsHandshake,
    rtcp_dtls: Option<Box<RtcpDtls>>,
    /// The stream whose port and keys this side uses.
    bundle: Option<u8>,
    payloads: SmallVec<[NegotiatedPayloadType; 8]>,
    reception: ReceptionStats,
    pauses: PauseEvidence,
    /// The RTP that goes to the other side: this side's, or the media engine's.
    outgoing: OutgoingSequence,
    is_replaced_by_engine: bool,
    /// The number of this side's RTP packets that were passed on.
    passed: u32,
    continuity: AudioGapDetector,
    dscp: Option<u8>,
    datagrams: NonRtpDatagramCounters,
    digits: DtmfTracker,
    sent: RecentSenderReports,
    reported: RtcpMeasurements,
    dropped: DropCounts,
    /// The number of packets from this party's known hosts that failed to decrypt.
    foreign: u32,
    /// Whether a packet from one of its hosts was dropped.
    has_tried: bool,
    payload: Option<u8>,
    last_sign: Option<Instant>,
}

/// A stream of a session.
#[derive(Default)]
pub(super) struct Stream {
    parties: [StreamSideState; 2],
    /// The side whose first packet is waiting to be reported.
    first: Option<Side>,
}

impl Stream {
    pub(super) fn update(&mut self, now: Instant, own: &SessionContext, mut update: StreamSdpUpdate) {
        self.parties.iter_mut().for_each(|party| party.probation = NewSourceProbation::new(&own.latch_from));
        let (party, other) = self.of(update.side);
        // DTLS keys that did not come from this stream's own handshake have been used before.
        let has_dtls_keys = update.handshake.is_some() && matches!(update.protection, SrtpProtection::Keys { .. });
        if own.is_resumed || has_dtls_keys {
            party.guard.expect_used_keys();
        }
        update.protocol = readable(update.protocol, &update.protection);
        if let NegotiationStage::Offered { to_new } = update.stage {
            if to_new {
                other.leave(now, own, update.protocol);
            }
            other.sends |= update.receives;
            if party.is_described {
                party.receives |= update.receives;
                return;
            }
        }
        let former_address = party.rtp.signalled();
        party.update(now, own, update);
        if former_address.is_some() && party.rtp.signalled() != former_address {
            other.outgoing.change_receiver();
        }
    }

    /// Whether we terminate, or will terminate, encryption for either party.
    pub(super) fn is_guarded(&self) -> bool {
        self.parties.iter().any(|party| party.handshake.is_some() || !party.guard.is_open())
    }

    /// Handles a DTLS or ICE datagram and returns whether it was one.
    pub(super) fn handle_handshake(
        &mut self,
        now: Instant,
        side: Side,
        component: Component,
        source: SocketAddr,
        datagram: &[u8],
    ) -> bool {
        let party = &mut self.parties[side.index()];
        // A handshake costs a key pair and is answered with a larger flight. ICE authenticates its sender first.
        let has_ice = component == Component::Rtp && party.handshake.has_ice();
        if !has_ice && !party.rtp.is_at(source) && !party.probation.permits(source) {
            return false;
        }
        let host = party.rtp.host();
        match component {
            Component::Rtp => party.handshake.handle_datagram(now, host, source, datagram),
            Component::Rtcp => {
                party.rtcp_dtls.as_mut().is_some_and(|dtls| dtls.handle_datagram(now, host, source, datagram))
            }
        }
    }

    /// Runs due handshake timers.
    pub(super) fn drive_handshakes(&mut self, now: Instant) {
        for party in &mut self.parties {
            party.handshake.handle_timeout(now, party.last_sign);
            party.rtcp_dtls.iter_mut().for_each(|dtls| dtls.handle_timeout(now));
        }
    }

    /// The next handshake deadline.
    pub(super) fn next_handshake(&self) -> Option<Instant> {
        let timers = |party: &StreamSideState| {
            [party.handshake.poll_timeout(), party.rtcp_dtls.as_ref().and_then(|dtls| dtls.poll_timeout())]
        };
        self.parties.iter().flat_map(timers).flatten().min()
    }

    /// The next handshake datagram for a side, and the port to send it from.
    pub(super) fn poll_transmit(
        &mut self,
        now: Instant,
        own: &SessionContext,
    ) -> Option<(Side, Component, SocketAddr, Vec<u8>)> {
        let mut parties = Side::BOTH.into_iter().zip(&mut self.parties);
        parties.find_map(|(side, party)| {
            if let Some((to, bytes)) = party.handshake.poll_transmit(now, own, &mut party.guard, &mut party.rtp) {
                return Some((side, Component::Rtp, to, bytes));
            }
            let (to, bytes) = party.rtcp_dtls.as_mut()?.poll_transmit(now, own)?;
            Some((side, Component::Rtcp, to, bytes))
        })
    }

    /// Takes a handshake's result, if there is one.
    pub(super) fn take_outcome(&mut self) -> Option<(Side, HandshakeOutcome)> {
        let mut parties = Side::BOTH.into_iter().zip(&mut self.parties);
        parties.find_map(|(side, party)| Some((side, party.handshake.take_outcome()?)))
    }

    /// Decrypts a packet from a side.
    pub(super) fn open(
        &mut self,
        now: Instant,
        side: Side,
        component: Component,
        packet: &mut [u8],
    ) -> Result<usize, DropReason> {
        let opened = self.parties[side.index()].open(now, component, packet);
        opened.inspect_err(|reason| self.drop_packet(side, *reason))
    }

    /// Encrypts a packet for a side.
    pub(super) fn seal(
        &mut self,
        side: Side,
        is_rtcp: bool,
        buffer: &mut [u8],
        length: usize,
    ) -> Result<usize, DropReason> {
        let party = &mut self.parties[side.index()];
        party.guard_of(is_rtcp).seal(is_rtcp, buffer, length)
    }

    pub(super) fn poll_progress(&mut self, now: Instant, wall: Wall) -> Option<(Side, Box<[IndexSnapshot; 2]>)> {
        let mut parties = Side::BOTH.into_iter().zip(&mut self.parties);
        parties.find_map(|(side, party)| {
            party.guard.follow_reset(now, wall);
            Some((side, party.guard.poll_progress(now, wall)?))
        })
    }

    /// Sets the parties' expected hosts before any media arrives.
    pub(super) fn expect(&mut self, hosts: [IpAddr; 2]) {
        self.parties.iter_mut().zip(hosts).for_each(|(party, host)| party.rtp.expect(host));
    }

    pub(super) const fn latch_mut(&mut self, side: Side) -> &mut RtpLatch {
        &mut self.parties[side.index()].rtp
    }

    /// Supplies the resolved address of a host in a side's SDP.
    pub(super) fn locate(&mut self, now: Instant, side: Side, name: &str, address: IpAddr) {
        let party = &mut self.parties[side.index()];
        if let Some((Some(host), port)) = &party.host
            && **host == *name
        {
            let remote = SocketAddr::new(address, *port);
            party.signal(now, remote, None);
            party.handshake.find(now, remote);
        }
    }

    /// Reopens latching on answer, because the callee's gateway may replace the early media source.
    pub(super) fn reopen(&mut self, now: Instant) {
        for party in &mut self.parties {
            party.rtp.reopen(now);
            party.handshake.expect(now);
            party.rtcp_dtls.iter_mut().for_each(|dtls| dtls.expect(now));
        }
    }

    pub(super) fn handle_packet(
        &mut self,
        now: Instant,
        side: Side,
        component: Component,
        source: SocketAddr,
        packet: &[u8],
    ) -> PacketVerdict {
        let (from, to) = self.of(side);
        let decided = if from.protocol == StreamProtocol::Srtp && !to.guard.is_open() {
            // An end-to-end encrypted packet cannot be re-encrypted for the other side.
            Err(DropReason::Keyless)
        } else if component == Component::Rtcp || from.multiplexes(packet) {
            from.handle_rtcp(now, component, source, packet, to)
        } else {
            let first = from.received() == 0;
            let decided = match from.protocol {
                StreamProtocol::Rtp | StreamProtocol::Srtp => from.handle_rtp(now, source, packet, to),
                StreamProtocol::Datagrams => from.handle_datagram(now, source, packet, to),
            };
            if first && from.received() > 0 {
                self.first = Some(side);
            }
            decided
        };
        decided.unwrap_or_else(|reason| {
            self.drop_packet(side, reason);
            self.note_dropped(side, source, reason);
            PacketVerdict::Drop(reason)
        })
    }

    pub(super) fn route(&self, side: Side, is_rtcp: bool) -> Option<GeneratedPacketRoute> {
        let party = Some(&self.parties[side.index()]).filter(|party| party.protocol == StreamProtocol::Rtp)?;
        let (component, places) = if is_rtcp { party.rtcp_places() } else { (Component::Rtp, party.places().ok()) };
        places.map(|(to, also)| GeneratedPacketRoute { component, to, also })
    }

    pub(super) const fn last_event(&self, side: Side) -> Option<(Instant, u8, u32)> {
        self.parties[side.index()].digits.last()
    }

    pub(super) fn consume_digits(&mut self) {
        self.parties.iter_mut().for_each(|party| party.digits.consume());
    }

    pub(super) const fn may_send(&self, side: Side) -> bool {
        self.parties[side.index()].sends
    }

    pub(super) fn last_sequence(&self, side: Side) -> Option<u16> {
        self.parties[side.index()].reception.highest()
    }

    /// The given side's state and the opposite side's.
    fn of(&mut self, side: Side) -> (&mut StreamSideState, &mut StreamSideState) {
        let [a, b] = &mut self.parties;
        if side == Side::A { (a, b) } else { (b, a) }
    }

    pub(super) fn drop_packet(&mut self, side: Side, reason: DropReason) {
        self.parties[side.index()].dropped.count(reason);
    }

    pub(super) fn take_first(&mut self) -> Option<Side> {
        self.first.take()
    }

    /// Whether both sides are known and should send. Neither side of a hold needs to send.
    pub(super) fn expects_both(&self) -> bool {
        self.parties.iter().all(|party| party.is_described && party.sends && party.receives)
    }

    /// Whether either side may send.
    pub(super) fn is_live(&self) -> bool {
        self.parties.iter().any(|party| party.sends)
    }

    /// Media packets received from each side so far.
    pub(super) fn received(&self) -> [u64; 2] {
        self.parties.each_ref().map(StreamSideState::received)
    }

    /// The number of packets from each party's known hosts that failed to decrypt. Packets from other sources are not
    /// counted, because they show nothing about the party's keys.
    pub(super) fn foreign(&self) -> [u32; 2] {
        self.parties.each_ref().map(|party| party.foreign)
    }

    pub(super) fn note_dropped(&mut self, side: Side, source: SocketAddr, reason: DropReason) {
        let party = &mut self.parties[side.index()];
        if party.rtp.knows(source) {
            party.has_tried = true;
            party.foreign = party.foreign.saturating_add(u32::from(reason == DropReason::Forged));
        }
    }

    /// When RTP or RTCP last arrived from either side. RTCP counts because a silent party that sends no comfort noise
    /// is still connected.
    pub(super) fn last_sign(&self) -> Option<Instant> {
        self.parties.iter().filter_map(|party| party.last_sign).max()
    }

    pub(super) fn quiet(&self, now: Instant) -> [Option<std::time::Duration>; 2] {
        self.parties.each_ref().map(|party| party.last_sign.filter(|_| self.expects_both()).map(|last| now.since(last)))
    }

    pub(super) fn lost(&self) -> u64 {
        self.parties.iter().map(|party| party.reception.lost()).sum()
    }
}

/// The packet format after any decryption by the relay: RTP if the relay terminates SRTP, and SRTP if the keys pass end
/// to end.
const fn readable(protocol: StreamProtocol, protection: &SrtpProtection) -> StreamProtocol {
    match (protocol, protection) {
        (StreamProtocol::Srtp, SrtpProtection::Awaited | SrtpProtection::Keys { .. }) => StreamProtocol::Rtp,
        (StreamProtocol::Rtp, SrtpProtection::Passed) => StreamProtocol::Srtp,
        (protocol, _) => protocol,
    }
}

impl StreamSideState {
    fn update(&mut self, now: Instant, own: &SessionContext, update: StreamSdpUpdate) {
        let has_shaken = self.handshake.is_some() && self.guard.has_keys();
        self.handshake.update(now, own, &update);
        self.rtcp_dtls = RtcpDtls::updated(self.rtcp_dtls.take(), now, own, &update);
        let is_found = self.handshake.is_some() && update.handshake.as_ref().is_some_and(|terms| terms.ice.is_some());
        let is_found = is_found || update.bundle.is_some();
        self.bundle = update.bundle;
        if let Some(host) = update.host {
            self.rtp.meet(host);
        }
        if update.resumes {
            self.continuity.await_move();
        }
        if !update.sends {
            self.reception.skip();
        }
        let flows = (update.sends, update.receives);
        if self.is_described && flows != (self.sends, self.receives) {
            self.pauses.note_sdp_change(now);
        }
        if flows != (self.sends, self.receives) || update.payloads != self.payloads || update.protocol != self.protocol
        {
            self.rtp.reopen(now);
        }
        // An ICE party often signals no address.
        self.receives_nothing = update.remote == RemoteAddress::Nowhere && !is_found;
        self.is_described = update.stage == NegotiationStage::Agreed;
        self.rtcp_mux = update.rtcp_mux;
        (self.sends, self.receives) = flows;
        self.protocol = update.protocol;
        // Keep the handshake's keys, which the call may not know about yet.
        if !(has_shaken && self.handshake.is_some() && update.protection == SrtpProtection::Awaited) {
            self.guard.set(now, own.wall(now), update.protection, update.progress);
        }
        self.payloads = update.payloads;
        if is_found {
            return;
        }
        self.rtp.choose(None);
        match update.remote {
            RemoteAddress::At(address) => {
                self.host = None;
                self.signal(now, address, update.rtcp);
            }
            RemoteAddress::Nowhere => {}
            RemoteAddress::Unknown { host, port } => {
                let named = Some((host, port));
                if self.host != named {
                    self.rtp.search(now, port);
                    self.host = named;
                }
            }
        }
    }

    fn signal(&mut self, now: Instant, rtp: SocketAddr, rtcp: Option<SocketAddr>) {
        let after = || Some(SocketAddr::new(rtp.ip(), rtp.port().checked_add(1)?));
        let was_latched = self.rtp.latched().is_some();
        self.rtp.signal(now, Some(rtp));
        if was_latched && self.rtp.latched().is_none() {
            self.pauses.note_sdp_change(now);
        }
        self.rtcp.signal(if self.rtcp_mux { Some(rtp) } else { rtcp.or_else(after) });
    }

    /// Resets this side for a new party, keeping its statistics.
    fn leave(&mut self, now: Instant, own: &SessionContext, protocol: StreamProtocol) {
        self.rtp.forget();
        self.rtcp = RtcpLatch::default();
        (self.probation, self.host) = (NewSourceProbation::new(&own.latch_from), None);
        (self.is_described, self.receives_nothing, self.rtcp_mux) = (false, false, false);
        (self.sends, self.receives) = (false, false);
        (self.protocol, self.handshake, self.rtcp_dtls) = (protocol, IceDtlsHandshake::default(), None);
        self.guard.set(now, own.wall(now), SrtpProtection::Clear, None);
        self.payloads.clear();
        self.bundle = None;
    }

    /// Decrypts a packet. NAT keepalives are never encrypted.
    fn open(&mut self, now: Instant, component: Component, packet: &mut [u8]) -> Result<usize, DropReason> {
        if self.protocol != StreamProtocol::Datagrams && keepalive::is_one(packet) {
            return Ok(packet.len());
        }
        let is_rtcp = component == Component::Rtcp || self.multiplexes(packet);
        self.guard_of(component == Component::Rtcp).open(now, is_rtcp, packet)
    }

    /// The SRTP state for packets on the RTP port or, with `is_rtcp_port`, on the RTCP port. The latter has its own
    /// keys if it had its own DTLS handshake.
    fn guard_of(&mut self, is_rtcp_port: bool) -> &mut SideSrtpState {
        let own = self.rtcp_dtls.as_mut().filter(|_| is_rtcp_port).and_then(|dtls| dtls.guard());
        own.unwrap_or(&mut self.guard)
    }
}
