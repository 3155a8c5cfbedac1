//! The pure core of a media session, which decides where each packet goes. No sockets, no clock, and no allocation on
//! the packet path.

mod arrival;
mod continuity;
mod dtmf;
mod handshake;
mod keepalive;
mod latch;
mod monitor;
mod mos;
mod outgoing;
mod pauses;
mod quality;
mod report;
mod rtcp;
mod rtcp_dtls;
mod rtp;
mod srtp_guard;
mod stream;

use crate::{Component, DropReason, SessionEvent, Side, StreamSdpUpdate};
use arrival::TakeoverMediaCheck;
use dtls::Identity;
use handshake::HandshakeOutcome;
use latch::RtpLatch;
use monitor::AudioMonitor;
use primitives::clock::{Instant, Wall};
use smallvec::SmallVec;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stream::Stream;

/// The most streams (`m=` lines) of one session.
pub const MAX_STREAMS_PER_SESSION: usize = 8;

/// What to do with a received packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketVerdict {
    /// Forward the packet to the other side.
    Forward {
        /// The socket of the opposite side to send from.
        component: Component,
        /// The destination address.
        to: SocketAddr,
        /// A second destination address, used while it is unknown which of two addresses the party listens on.
        also: Option<SocketAddr>,
        /// Whether the packet is readable RTCP, regardless of the port it arrived on.
        is_rtcp: bool,
        /// The RTP payload type to write before sending; `None` leaves it unchanged.
        payload_type: Option<u8>,
    },
    /// Drop the packet; it is already counted.
    Drop(DropReason),
}

/// Where to send a packet that the relay has produced itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GeneratedPacketRoute {
    /// The socket to send from.
    pub(crate) component: Component,
    pub(crate) to: SocketAddr,
    /// A second destination, as in [`PacketVerdict::Forward`].
    pub(crate) also: Option<SocketAddr>,
}

/// RTP that is forwarded unchanged from one address to another, until the session's state changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PassthroughRtpFlow {
    pub(crate) source: SocketAddr,
    pub(crate) to: SocketAddr,
    /// The payload types that this applies to, one bit each.
    pub(crate) payload_types: u128,
}

/// An outgoing ICE or DTLS datagram for one side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingHandshakeDatagram {
    /// The destination side.
    pub side: Side,
    /// The index of the stream's `m=` line.
    pub stream: u8,
    /// The port to send it from.
    pub component: Component,
    /// The destination address.
    pub to: SocketAddr,
    /// The datagram, at most 1,200 bytes.
    pub bytes: Vec<u8>,
}

/// The data that all streams of a session share: the node's clock, DTLS identity and latching networks, and the call's
/// state.
#[derive(Default)]
struct SessionContext {
    /// The wall time at the monotonic clock's origin.
    origin: Wall,
    identity: Option<Arc<Identity>>,
    /// The networks from which media is accepted from unknown hosts; see [`crate::Options::latch_from`].
    latch_from: Arc<[crate::IpNetwork]>,
    /// The call was answered, on this or another node, so both parties have our SDP and act on it.
    is_answered: bool,
    /// The call was taken over: any of its keys may have been used on another node.
    is_resumed: bool,
}

impl SessionContext {
    const fn wall(&self, now: Instant) -> Wall {
        Wall(self.origin.0.saturating_add(now.as_micros() / 1000))
    }
}

/// The media session of one call: two sides, connected by between one and [`MAX_STREAMS_PER_SESSION`] streams.
pub struct Session {
    streams: SmallVec<[Stream; 1]>,
    silence: Duration,
    /// The start of the current silence. Updated only by the timeout check, to keep it off the packet path.
    quiet_since: Instant,
    /// When [`SessionEvent::Silence`] was last reported.
    silence_reported: Instant,
    lost_reported: u64,
    monitor: AudioMonitor,
    arrival: Option<Box<TakeoverMediaCheck>>,
    /// The hosts from which the two parties are expected to send media.
    hosts: Option<[IpAddr; 2]>,
    /// Whether the relay terminates encryption for any side.
    is_guarded: bool,
    own: SessionContext,
}

impl Session {
    /// Creates a session with unconfigured sides, and between one and [`MAX_STREAMS_PER_SESSION`] streams.
    #[must_use]
    pub fn new(now: Instant, streams: usize, silence: Duration) -> Self {
        let streams = (0..streams.clamp(1, MAX_STREAMS_PER_SESSION)).map(|_| Stream::default()).collect();
        let (monitor, hosts, own) = (AudioMonitor::default(), None, SessionContext::default());
        Self {
            streams,
            silence,
            quiet_since: now,
            silence_reported: now,
            lost_reported: 0,
            monitor,
            arrival: None,
            hosts,
            is_guarded: false,
            own,
        }
    }

    /// Supplies the context for encrypted sides: the wall time, because monotonic clocks differ between nodes, and our
    /// DTLS identity.
    pub fn introduce(&mut self, now: Instant, wall: Wall, identity: Option<Arc<Identity>>) {
        let origin = Wall(wall.0.saturating_sub(now.as_micros() / 1000));
        self.own = SessionContext { origin, identity, ..std::mem::take(&mut self.own) };
    }

    /// Sets the networks from which media is accepted even if the source host is not known to be a party's. Takes
    /// effect with the next SDP update.
    pub fn latch_from(&mut self, networks: Arc<[crate::IpNetwork]>) {
        self.own.latch_from = networks;
    }

    /// The latching state of one side of a stream.
    pub(crate) fn latch_mut(&mut self, stream: usize, side: Side) -> Option<&mut RtpLatch> {
        Some(self.streams.get_mut(stream)?.latch_mut(side))
    }

    /// Appends an unconfigured stream, unless there are already [`MAX_STREAMS_PER_SESSION`].
    pub fn add_stream(&mut self) {
        if self.streams.len() < MAX_STREAMS_PER_SESSION {
            let mut stream = Stream::default();
            self.hosts.into_iter().for_each(|hosts| stream.expect(hosts));
            self.streams.push(stream);
        }
    }

    /// Sets the IP addresses from which parties A and B are expected to send media. They apply until a later update
    /// gives a party's SIP source address.
    pub fn expect(&mut self, hosts: [IpAddr; 2]) {
        self.hosts = Some(hosts);
        self.streams.iter_mut().for_each(|stream| stream.expect(hosts));
    }

    /// Supplies the resolved address of a host named in [`crate::RemoteAddress::Unknown`]. Ignored if the side has
    /// since named another host.
    ///
    /// Call [`Self::poll_transmit`] afterwards.
    pub fn locate(&mut self, now: Instant, side: Side, name: &str, address: IpAddr) {
        self.streams.iter_mut().for_each(|stream| stream.locate(now, side, name, address));
    }

    /// Applies SDP parameters. An unknown stream is ignored.
    pub fn handle_update(&mut self, now: Instant, update: StreamSdpUpdate) {
        let expected = self.is_expecting();
        let (both, audio) = (self.expects_both(), self.audio());
        if update.resumes && !self.own.is_answered {
            self.watch_takeover(now);
            self.arrival = Some(Box::default());
        }
        self.own.is_answered |= update.resumes;
        self.own.is_resumed |= update.resumes;
        if let Some(stream) = self.streams.get_mut(usize::from(update.stream)) {
            stream.update(now, &self.own, update);
            self.is_guarded = self.streams.iter().any(Stream::is_guarded);
        }
        self.watch_update(now, both && self.expects_both() && audio == self.audio());
        // The media timeout counts from when media is first expected, not from allocation.
        if !expected {
            self.quiet_since = now;
        }
    }

    /// Handles a non-media datagram (ICE or DTLS, RFC 7983) received from a side, and returns whether it was one. If
    /// so, call [`Self::poll_transmit`] and then [`Self::poll_event`].
    pub fn handle_handshake(
        &mut self,
        now: Instant,
        side: Side,
        stream: u8,
        component: Component,
        source: SocketAddr,
        datagram: &[u8],
    ) -> bool {
        self.guarded(stream).is_some_and(|stream| stream.handle_handshake(now, side, component, source, datagram))
    }

    /// Runs due handshake timers. Poll afterwards as for [`Self::handle_handshake`].
    pub fn drive_handshakes(&mut self, now: Instant) {
        if self.is_guarded {
            self.streams.iter_mut().for_each(|stream| stream.drive_handshakes(now));
        }
    }

    /// The next handshake deadline, if any.
    #[must_use]
    pub fn next_handshake(&self) -> Option<Instant> {
        if self.is_guarded { self.streams.iter().filter_map(Stream::next_handshake).min() } else { None }
    }

    /// The next handshake datagram to send.
    pub fn poll_transmit(&mut self, now: Instant) -> Option<OutgoingHandshakeDatagram> {
        let own = &self.own;
        let take = |(index, stream): (usize, &mut Stream)| {
            let (side, component, to, bytes) = stream.poll_transmit(now, own)?;
            Some(OutgoingHandshakeDatagram {
                side,
                stream: u8::try_from(index).unwrap_or(u8::MAX),
                component,
                to,
                bytes,
            })
        };
        let transmit = self.streams.iter_mut().enumerate().find_map(take);
        self.follow_transports();
        transmit
    }

    /// Decrypts an incoming packet in place if we terminate SRTP for that side, and returns its new length. Must
    /// precede all other processing.
    ///
    /// # Errors
    /// Returns the reason if the packet is dropped. The drop is already counted.
    pub fn open(
        &mut self,
        now: Instant,
        side: Side,
        stream: u8,
        component: Component,
        packet: &mut [u8],
    ) -> Result<usize, DropReason> {
        match self.guarded(stream) {
            Some(stream) => stream.open(now, side, component, packet),
            None => Ok(packet.len()),
        }
    }

    /// Encrypts the first `length` bytes of `buffer` if we terminate SRTP for that side, and returns the new length.
    /// The buffer needs [`srtp::MAX_TRAILER_BYTES`] spare bytes.
    ///
    /// # Errors
    /// Returns the reason if the packet must not be sent.
    pub fn seal(
        &mut self,
        side: Side,
        stream: u8,
        is_rtcp: bool,
        buffer: &mut [u8],
        length: usize,
    ) -> Result<usize, DropReason> {
        match self.guarded(stream) {
            Some(stream) => stream.seal(side, is_rtcp, buffer, length),
            None => Ok(length),
        }
    }

    /// Decides whether and where to forward one packet that arrived from `source` at our socket for that side, stream
    /// and component.
    ///
    /// Call [`Self::poll_event`] afterwards.
    pub fn handle_packet(
        &mut self,
        now: Instant,
        side: Side,
        stream: u8,
        component: Component,
        source: SocketAddr,
        packet: &[u8],
    ) -> PacketVerdict {
        match self.streams.get_mut(usize::from(stream)) {
            Some(stream) => stream.handle_packet(now, side, component, source, packet),
            None => PacketVerdict::Drop(DropReason::Early),
        }
    }

    /// Whether an accepted packet is RTCP rather than RTP (RFC 5761 §4).
    pub(crate) fn is_rtcp(packet: &[u8]) -> bool {
        rtcp::is_muxed(packet)
    }

    /// Parses an RTP packet for the media engine.
    pub(crate) fn parse(packet: &[u8]) -> Option<transcoder::ReceivedRtpPacket<'_>> {
        let header = rtp::RtpHeader::parse(packet)?;
        let rtp::RtpHeader { payload_type, sequence, timestamp, ssrc, .. } = header;
        let (marker, payload) = (packet[1] & 0x80 != 0, header.payload_of(packet));
        Some(transcoder::ReceivedRtpPacket { payload_type, marker, sequence, timestamp, ssrc, payload })
    }

    /// Where to send a packet of the media engine; `None` if the side does not receive it at present.
    pub(crate) fn route(&self, side: Side, stream: u8, is_rtcp: bool) -> Option<GeneratedPacketRoute> {
        self.streams.get(usize::from(stream))?.route(side, is_rtcp)
    }

    /// The side's RTP that [`Self::handle_packet`] would forward unchanged to a single address.
    pub(crate) fn direct(&self, side: Side, stream: u8) -> Option<PassthroughRtpFlow> {
        self.streams.get(usize::from(stream)).filter(|_| !self.is_guarded)?.direct(side)
    }

    /// Whether media is accepted from the side.
    pub(crate) fn may_send(&self, side: Side, stream: u8) -> bool {
        self.streams.get(usize::from(stream)).is_some_and(|stream| stream.may_send(side))
    }

    /// Whether the side has agreed to rtcp-mux.
    pub(crate) fn is_muxed(&self, side: Side, stream: u8) -> bool {
        self.streams.get(usize::from(stream)).is_some_and(|stream| stream.is_muxed(side))
    }

    /// Whether a stream carries video.
    pub(crate) fn is_video(&self, stream: u8) -> bool {
        self.streams.get(usize::from(stream)).is_some_and(Stream::is_video)
    }

    /// Whether a stream is in use for anything but video.
    pub(crate) fn is_audio_or_fax(&self, stream: u8) -> bool {
        self.streams.get(usize::from(stream)).is_some_and(|stream| stream.is_live() && !stream.is_video())
    }

    /// Records the DSCP of a side's RTP, unless it is known. `peek` returns the source and DSCP of the next packet.
    pub(crate) fn sample_dscp(&mut self, side: Side, stream: u8, peek: impl FnOnce() -> Option<(SocketAddr, u8)>) {
        if let Some(stream) = self.streams.get_mut(usize::from(stream)) {
            stream.sample_dscp(side, peek);
        }
    }

    /// Records an RTCP packet that the media engine sends to a side, whose next report then gives the round-trip time.
    pub(crate) fn note_engine_report(&mut self, now: Instant, to: Side, stream: u8, packet: &[u8]) {
        let sent = rtcp::parse(packet).and_then(|reports| reports.sent);
        if let Some((stream, ntp_middle)) = self.streams.get_mut(usize::from(stream)).zip(sent) {
            stream.note_engine_report(now, to, ntp_middle);
        }
    }

    /// Records an RTP packet that the media engine sends to a side in place of the other side's.
    pub(crate) fn note_engine_packet(&mut self, to: Side, stream: u8, packet: &[u8]) {
        if let Some((stream, header)) = self.streams.get_mut(usize::from(stream)).zip(rtp::RtpHeader::parse(packet)) {
            stream.note_engine_packet(to, &header);
        }
    }

    /// Records that the media engine no longer sends a stream.
    pub(crate) fn resume_relaying(&mut self, stream: u8) {
        self.streams.get_mut(usize::from(stream)).into_iter().for_each(Stream::resume_relaying);
        self.consume_digits(stream);
    }

    /// The arrival time, code and timestamp of the last RFC 4733 packet from a side.
    pub(crate) fn last_event(&self, side: Side, stream: u8) -> Option<(Instant, u8, u32)> {
        self.streams.get(usize::from(stream))?.last_event(side)
    }

    /// Drops the remaining packets of each side's last digit, which the media engine has collected or sent. The end of
    /// a digit is retransmitted (RFC 4733 §2.5.1.4), and the receiver would take one such packet for a key press.
    pub(crate) fn consume_digits(&mut self, stream: u8) {
        self.streams.get_mut(usize::from(stream)).into_iter().for_each(Stream::consume_digits);
    }

    /// The highest sequence number of the side's current RTP stream.
    pub(crate) fn last_sequence(&self, side: Side, stream: u8) -> Option<u16> {
        self.streams.get(usize::from(stream))?.last_sequence(side)
    }

    /// Records that a packet from `source` could not be decrypted with the side's keys.
    pub fn handle_undecrypted(&mut self, side: Side, stream: u8, source: SocketAddr, reason: DropReason) {
        if let Some(stream) = self.streams.get_mut(usize::from(stream)) {
            stream.note_dropped(side, source, reason);
        }
    }

    /// Counts a packet from that side that the worker dropped, because it was truncated or sending failed.
    pub fn handle_drop(&mut self, side: Side, stream: u8, reason: DropReason) {
        if let Some(stream) = self.streams.get_mut(usize::from(stream)) {
            stream.drop_packet(side, reason);
        }
    }

    /// The next pending event, if any.
    pub fn poll_event(&mut self) -> Option<SessionEvent> {
        let take = |(index, stream): (usize, &mut Stream)| {
            let number = u8::try_from(index).unwrap_or(u8::MAX);
            if let Some(side) = stream.take_first() {
                return Some(SessionEvent::FirstPacket { side, stream: number });
            }
            Some(match stream.take_outcome()? {
                (side, HandshakeOutcome::Secured([ours, theirs])) => {
                    SessionEvent::Secured { side, stream: number, ours, theirs }
                }
                (side, HandshakeOutcome::Renews) => SessionEvent::Renews { side, stream: number },
                (side, HandshakeOutcome::Failed(reason)) => SessionEvent::Insecure { side, stream: number, reason },
            })
        };
        self.streams.iter_mut().enumerate().find_map(take)
    }

    /// The next `SessionEvent::Progress` that is due, which reports a side's SRTP packet indices. Call this until it
    /// returns `None`.
    pub fn poll_progress(&mut self, now: Instant) -> Option<SessionEvent> {
        if !self.is_guarded {
            return None;
        }
        let wall = self.own.wall(now);
        let take = |(index, stream): (usize, &mut Stream)| {
            let (side, progress) = stream.poll_progress(now, wall)?;
            Some(SessionEvent::Progress { side, stream: u8::try_from(index).unwrap_or(u8::MAX), progress })
        };
        self.streams.iter_mut().enumerate().find_map(take)
    }

    /// Checks the media timeout, and returns [`SessionEvent::Silence`] if no expected sender has sent within it.
    pub fn handle_timeout(&mut self, now: Instant) -> Option<SessionEvent> {
        if !self.is_expecting() {
            self.quiet_since = now;
            return None;
        }
        if let Some(last) = self.streams.iter().filter_map(Stream::last_sign).max() {
            self.quiet_since = self.quiet_since.max(last);
        }
        if now < self.silence_due() {
            return None;
        }
        self.silence_reported = now;
        Some(SessionEvent::Silence { quiet: now.since(self.quiet_since) })
    }

    /// See [`SessionEvent::Quiet`].
    pub(crate) fn quiet(&self, now: Instant) -> [Option<Duration>; 2] {
        self.streams.get(self.audio()).map(|stream| stream.quiet(now)).unwrap_or_default()
    }

    /// When [`Self::handle_timeout`] is due, if nothing arrives before then.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.is_expecting().then(|| self.silence_due())
    }

    fn silence_due(&self) -> Instant {
        self.quiet_since.max(self.silence_reported) + self.silence
    }

    /// Records that the call was answered. Media is expected from both sides from now on, however long it rang.
    ///
    /// Call [`Self::poll_transmit`] afterwards.
    pub fn handle_answer(&mut self, now: Instant) {
        self.quiet_since = now;
        self.own.is_answered = true;
        self.streams.iter_mut().for_each(|stream| stream.reopen(now));
        self.watch(now);
    }

    /// The number of packets lost since this method last ran.
    pub fn take_lost(&mut self) -> u64 {
        let lost: u64 = self.streams.iter().map(Stream::lost).sum();
        let new = lost.saturating_sub(self.lost_reported);
        self.lost_reported = self.lost_reported.max(lost);
        new
    }

    /// The stream with this index, but only if the relay terminates encryption for some side of the session. This one
    /// check is the only cost of encryption for unencrypted calls.
    fn guarded(&mut self, stream: u8) -> Option<&mut Stream> {
        if self.is_guarded { self.streams.get_mut(usize::from(stream)) } else { None }
    }

    /// Whether both sides of the audio stream are known and should send, so neither is on hold.
    fn expects_both(&self) -> bool {
        self.streams.get(self.audio()).is_some_and(Stream::expects_both)
    }

    /// The index of the first stream that is in use, which is the audio in a voice call.
    fn audio(&self) -> usize {
        self.streams.iter().position(Stream::is_live).unwrap_or(0)
    }

    /// Whether both sides should send in any stream.
    fn is_expecting(&self) -> bool {
        self.streams.iter().any(Stream::expects_both)
    }
}

#[cfg(test)]
mod tests;
