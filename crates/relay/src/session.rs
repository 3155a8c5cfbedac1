//! The pure core of a media session: which packet goes where. No socket, no clock, no allocation on a packet's path.

mod dtmf;
mod guard;
mod handshake;
mod hearing;
mod keepalive;
mod learn;
mod mos;
mod quality;
mod report;
mod rtcp;
mod rtcp_dtls;
mod rtp;
mod stream;

use crate::{Component, Event, Reason, Side, Stats, Update};
use clock::{Instant, Wall};
use dtls::Identity;
use handshake::Outcome;
use hearing::{Come, Hearing};
use smallvec::SmallVec;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stream::Stream;

/// The most streams (`m=` lines) of one session.
pub const MAX_STREAMS: usize = 8;

/// What to do with a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send it from this socket of the other side.
    Forward {
        /// The socket of the opposite side to send from.
        component: Component,
        /// Where to.
        to: SocketAddr,
        /// And where else: only the party knows which of the two it hears.
        also: Option<SocketAddr>,
        /// It is RTCP that can be read, on whichever port it came.
        is_rtcp: bool,
        /// The RTP payload type to write into it first; `None` leaves it as it came.
        payload_type: Option<u8>,
    },
    /// Do not send it; it is counted already.
    Drop(Reason),
}

/// A datagram that is no media, to be sent to a side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// To whose party.
    pub side: Side,
    /// The stream.
    pub stream: u8,
    /// The port to send it from.
    pub component: Component,
    /// Where to.
    pub to: SocketAddr,
    /// At most 1,200 bytes.
    pub bytes: Vec<u8>,
}

/// What a session knows of its own node.
#[derive(Default)]
struct Own {
    /// What the calendar said at the origin of the clock.
    origin: Wall,
    identity: Option<Arc<Identity>>,
    /// The call is answered, here or elsewhere: both parties have our descriptions, and heed them.
    is_answered: bool,
    /// The call was taken over: any of its keys may have been used on another node.
    is_resumed: bool,
}

impl Own {
    const fn wall(&self, now: Instant) -> Wall {
        Wall(self.origin.0.saturating_add(now.as_micros() / 1000))
    }
}

/// Two sides joined in one to [`MAX_STREAMS`] streams.
pub struct Session {
    streams: SmallVec<[Stream; 1]>,
    silence: Duration,
    /// Since when nothing has come; moved on by packets only when the timeout looks, so that a packet costs nothing.
    quiet_since: Instant,
    /// When [`Event::Silence`] was last reported.
    silence_told: Instant,
    lost_told: u64,
    /// What both sides have sent since the call was answered, until that is told or there is nothing to tell.
    hearing: Option<Hearing>,
    /// Where the parties should be.
    hosts: Option<[IpAddr; 2]>,
    /// Some side is encrypted between us and its party.
    is_guarded: bool,
    own: Own,
}

impl Session {
    /// A session that knows nothing of its sides yet. It has at least one and at most [`MAX_STREAMS`] streams.
    #[must_use]
    pub fn new(now: Instant, streams: usize, silence: Duration) -> Self {
        let streams = (0..streams.clamp(1, MAX_STREAMS)).map(|_| Stream::default()).collect();
        let (hearing, hosts, own) = (None, None, Own::default());
        Self {
            streams,
            silence,
            quiet_since: now,
            silence_told: now,
            lost_told: 0,
            hearing,
            hosts,
            is_guarded: false,
            own,
        }
    }

    /// What encrypted sides need: the calendar, for other nodes have another clock, and who we are in handshakes.
    pub fn introduce(&mut self, now: Instant, wall: Wall, identity: Option<Arc<Identity>>) {
        let origin = Wall(wall.0.saturating_sub(now.as_micros() / 1000));
        self.own = Own { origin, identity, ..Own::default() };
    }

    /// Another stream behind the others, of which nothing is known yet. [`MAX_STREAMS`] are not passed.
    pub fn add_stream(&mut self) {
        if self.streams.len() < MAX_STREAMS {
            let mut stream = Stream::default();
            self.hosts.into_iter().for_each(|hosts| stream.expect(hosts));
            self.streams.push(stream);
        }
    }

    /// The hosts where the parties should be, A first, as long as nothing better is known of them.
    pub fn expect(&mut self, hosts: [IpAddr; 2]) {
        self.hosts = Some(hosts);
        self.streams.iter_mut().for_each(|stream| stream.expect(hosts));
    }

    /// A host that a side named in [`crate::Remote::Unknown`] is found. Who names another one by now is left alone.
    ///
    /// After it, [`Self::poll_transmit`] may have something.
    pub fn locate(&mut self, now: Instant, side: Side, name: &str, address: IpAddr) {
        self.streams.iter_mut().for_each(|stream| stream.locate(now, side, name, address));
    }

    /// Takes what an SDP says. A stream that does not exist is ignored.
    pub fn handle_update(&mut self, now: Instant, update: Update) {
        let expected = self.is_expecting();
        let (both, audio) = (self.expects_both(), self.audio());
        self.own.is_answered |= update.resumes;
        self.own.is_resumed |= update.resumes;
        if let Some(stream) = self.streams.get_mut(usize::from(update.stream)) {
            stream.update(now, &self.own, update);
            self.is_guarded = self.streams.iter().any(Stream::is_guarded);
        }
        // Nobody is missed while on hold, nor for what was not sent during it.
        if self.hearing.is_some() && !(both && self.expects_both() && audio == self.audio()) {
            self.watch(now);
        }
        // The media timeout counts from the moment at which somebody should send, not from the allocation.
        if !expected {
            self.quiet_since = now;
        }
    }

    /// Takes what came to a port of a side and is no media: ICE, or a handshake of DTLS (RFC 7983). Whether it was that; then
    /// [`Self::poll_transmit`] may have something, and after it [`Self::poll_event`].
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

    /// Does what is due in handshakes, as [`Self::handle_handshake`].
    pub fn drive_handshakes(&mut self, now: Instant) {
        if self.is_guarded {
            self.streams.iter_mut().for_each(|stream| stream.drive_handshakes(now));
        }
    }

    /// When something is due in handshakes, if there are any.
    #[must_use]
    pub fn next_handshake(&self) -> Option<Instant> {
        if self.is_guarded { self.streams.iter().filter_map(Stream::next_handshake).min() } else { None }
    }

    /// The next datagram that a handshake wants sent.
    pub fn poll_transmit(&mut self, now: Instant) -> Option<Transmit> {
        let own = &self.own;
        let take = |(index, stream): (usize, &mut Stream)| {
            let (side, component, to, bytes) = stream.poll_transmit(now, own)?;
            Some(Transmit { side, stream: u8::try_from(index).unwrap_or(u8::MAX), component, to, bytes })
        };
        self.streams.iter_mut().enumerate().find_map(take)
    }

    /// Decrypts what came from a side, if it is encrypted between us and its party, before anything else is done with it; answers how
    /// long it is now.
    ///
    /// # Errors
    /// Why it is dropped; it is counted already.
    pub fn open(
        &mut self,
        now: Instant,
        side: Side,
        stream: u8,
        component: Component,
        packet: &mut [u8],
    ) -> Result<usize, Reason> {
        match self.guarded(stream) {
            Some(stream) => stream.open(now, side, component, packet),
            None => Ok(packet.len()),
        }
    }

    /// Encrypts what is in the first `length` bytes of `buffer` for a side, if it is encrypted between us and its party, with
    /// [`srtp::TRAILER`] bytes of room behind it; answers how long it is now.
    ///
    /// # Errors
    /// Why it must not be sent.
    pub fn seal(
        &mut self,
        side: Side,
        stream: u8,
        is_rtcp: bool,
        buffer: &mut [u8],
        length: usize,
    ) -> Result<usize, Reason> {
        match self.guarded(stream) {
            Some(stream) => stream.seal(side, is_rtcp, buffer, length),
            None => Ok(length),
        }
    }

    /// Decides on one packet that arrived from `source` at our socket for that side, stream and component.
    ///
    /// After it, [`Self::poll_event`] may have something.
    pub fn handle_packet(
        &mut self,
        now: Instant,
        side: Side,
        stream: u8,
        component: Component,
        source: SocketAddr,
        packet: &[u8],
    ) -> Verdict {
        match self.streams.get_mut(usize::from(stream)) {
            Some(stream) => stream.handle_packet(now, side, component, source, packet),
            None => Verdict::Drop(Reason::Early),
        }
    }

    /// Notes that the keys of a side do not open what came from `source` to its port.
    pub fn handle_foreign(&mut self, side: Side, stream: u8, source: SocketAddr) {
        if let Some(stream) = self.streams.get_mut(usize::from(stream)) {
            stream.note_foreign(side, source);
        }
    }

    /// Counts a packet from that side that was dropped outside: cut off, or not taken by the socket.
    pub fn handle_drop(&mut self, side: Side, stream: u8, reason: Reason) {
        if let Some(stream) = self.streams.get_mut(usize::from(stream)) {
            stream.drop_packet(side, reason);
        }
    }

    /// Something that a packet brought, or nothing.
    pub fn poll_event(&mut self) -> Option<Event> {
        let take = |(index, stream): (usize, &mut Stream)| {
            let number = u8::try_from(index).unwrap_or(u8::MAX);
            if let Some(side) = stream.take_first() {
                return Some(Event::FirstPacket { side, stream: number });
            }
            Some(match stream.take_outcome()? {
                (side, Outcome::Secured([ours, theirs])) => Event::Secured { side, stream: number, ours, theirs },
                (side, Outcome::Renews) => Event::Renews { side, stream: number },
                (side, Outcome::Failed(reason)) => Event::Insecure { side, stream: number, reason },
            })
        };
        self.streams.iter_mut().enumerate().find_map(take)
    }

    /// How far the packets of an encrypted side have come, if that is to be told. There may be more than one.
    pub fn poll_progress(&mut self, now: Instant) -> Option<Event> {
        if !self.is_guarded {
            return None;
        }
        let wall = self.own.wall(now);
        let take = |(index, stream): (usize, &mut Stream)| {
            let (side, progress) = stream.poll_progress(now, wall)?;
            Some(Event::Progress { side, stream: u8::try_from(index).unwrap_or(u8::MAX), progress })
        };
        self.streams.iter_mut().enumerate().find_map(take)
    }

    /// Looks at the media timeout: [`Event::Silence`] when nobody who should has sent for so long.
    pub fn handle_timeout(&mut self, now: Instant) -> Option<Event> {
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
        self.silence_told = now;
        Some(Event::Silence { quiet: now.since(self.quiet_since) })
    }

    /// When [`Self::handle_timeout`] has something to decide, if nothing arrives until then.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.is_expecting().then(|| self.silence_due())
    }

    fn silence_due(&self) -> Instant {
        self.quiet_since.max(self.silence_told) + self.silence
    }

    /// The call is answered: both sides are expected from now on, however long it has rung.
    ///
    /// After it, [`Self::poll_transmit`] may have something.
    pub fn handle_answer(&mut self, now: Instant) {
        self.quiet_since = now;
        self.own.is_answered = true;
        self.streams.iter_mut().for_each(|stream| stream.reopen(now));
        self.watch(now);
    }

    /// Looks from now on whether both sides send in the first stream that is in use, which in a voice call is the audio.
    pub fn watch(&mut self, now: Instant) {
        self.hearing = self.streams.get(self.audio()).map(|stream| Hearing::new(now, come(stream)));
    }

    /// [`Event::Unheard`] or [`Event::Unreadable`], when nothing was heard for `patience` of a side that should send, since it was
    /// watched. Once.
    pub fn poll_unheard(&mut self, now: Instant, patience: Duration) -> Option<Event> {
        let hearing = self.hearing?;
        if now.since(hearing.since()) < patience {
            return None;
        }
        if !self.expects_both() {
            self.watch(now);
            return None;
        }
        self.hearing = None;
        hearing.verdict(come(self.streams.get(self.audio())?))
    }

    /// Packets found missing since this was last asked.
    pub fn take_lost(&mut self) -> u64 {
        let lost: u64 = self.streams.iter().map(Stream::lost).sum();
        let new = lost.saturating_sub(self.lost_told);
        self.lost_told = self.lost_told.max(lost);
        new
    }

    /// The figures so far.
    #[must_use]
    pub fn stats(&self) -> Stats {
        Stats { streams: self.streams.iter().map(Stream::stats).collect(), failed: false }
    }

    /// A stream, if some side is encrypted between us and its party: calls without keys pay for no more than this question.
    fn guarded(&mut self, stream: u8) -> Option<&mut Stream> {
        if self.is_guarded { self.streams.get_mut(usize::from(stream)) } else { None }
    }

    /// In the audio both sides are known and should send: nobody is on hold.
    fn expects_both(&self) -> bool {
        self.streams.get(self.audio()).is_some_and(Stream::expects_both)
    }

    /// The first stream that is in use; some are refused.
    fn audio(&self) -> usize {
        self.streams.iter().position(Stream::is_live).unwrap_or(0)
    }

    /// In some stream both sides should send.
    fn is_expecting(&self) -> bool {
        self.streams.iter().any(Stream::expects_both)
    }
}

fn come(stream: &Stream) -> Come {
    Come { heard: stream.received(), foreign: stream.foreign() }
}

#[cfg(test)]
mod tests;
