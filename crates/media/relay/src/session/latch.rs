//! Latching (symmetric RTP, RFC 4961): decides which source a side's packets are accepted from and where we send, while
//! resisting hijacking.
//!
//! The SDP address ranks highest, then the host of the party's SIP: see [`SourceMatch`]. A better-ranked source
//! replaces a worse one; among equals, the first stays latched. It is replaced only by:
//!
//! - its own stream: the same SSRC continues from another address with the next sequence numbers, which only an
//!   observer of the stream can know;
//! - another port of the same host, after a short silence and until the original source resumes, unless that host had
//!   an earlier call on our port;
//! - any other stream in the first seconds after the answer or an SDP change, if the original source has been silent
//!   since, again until it resumes.
//!
//! One gateway or NAT carries many calls, so a host alone does not identify a party. The last two cases therefore do
//! not apply to a party that sends from its SDP address, except for hosts in `latch_from`. The port's
//! [former parties](crate::former_parties) never latch.
//!
//! A new stream from an unknown host is never accepted, unless the host is in one of the operator's `latch_from`
//! networks. There it must first send two consecutive packets of one SSRC, so a port scan never latches.

mod history;

use crate::IpNetwork;
use history::PortMemory;
use primitives::clock::Instant;
use primitives::ip::AddressScope;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// How long after an SDP change or the answer a side may still latch to another source address.
const RELATCH_WINDOW: Duration = Duration::from_secs(3);
/// How long the latched source must be silent before the same RTP stream is accepted from another address.
const SAME_STREAM_RELATCH_SILENCE: Duration = Duration::from_millis(100);
/// How long the latched source must be silent before another port of the same host is accepted.
const SAME_HOST_RELATCH_SILENCE: Duration = Duration::from_millis(500);
/// How long the latched RTCP source must be silent before RTCP is accepted from another port. The usual report interval
/// is 5 s (RFC 3550 §6.2).
const RTCP_RELATCH_SILENCE: Duration = Duration::from_secs(15);
/// The number of duplicates in a party's RTCP reports from which it is assumed to receive our packets at both addresses
/// that we send to. The value equals half a second of audio.
const DUAL_SEND_DUPLICATE_THRESHOLD: i32 = 25;
/// Maximum sequence gap for a stream that continues from another address.
const MAX_RELATCH_SEQUENCE_GAP: u16 = 3000;

/// The address to send a party's media to, plus a second one if it is unknown which of the two the party listens on.
pub(super) type SendTargets = (SocketAddr, Option<SocketAddr>);

/// The SSRC and sequence number that tie a packet to its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SsrcAndSequence {
    pub(super) ssrc: u32,
    pub(super) sequence: u16,
}

impl SsrcAndSequence {
    const fn next(self) -> Self {
        Self { sequence: self.sequence.wrapping_add(1), ..self }
    }

    const fn former(self) -> Self {
        Self { sequence: self.sequence.wrapping_sub(1), ..self }
    }

    /// Whether this packet continues the stream after `last`.
    fn follows(self, last: Self) -> bool {
        self.ssrc == last.ssrc && (1..=MAX_RELATCH_SEQUENCE_GAP).contains(&self.sequence.wrapping_sub(last.sequence))
    }
}

/// The state for confirming a new media source address, which must send two consecutive packets before it is latched.
#[derive(Clone, Debug, Default)]
pub(super) struct NewSourceProbation {
    /// The networks from which media is accepted even if the source host is not known to be the party's.
    latch_from: Arc<[IpNetwork]>,
    /// An unverified source address, and the SSRC and sequence number of the packet that would confirm it. Non-RTP
    /// datagrams have neither.
    expected: Option<(SocketAddr, Option<SsrcAndSequence>)>,
}

/// How well a source matches the side's known addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SourceMatch {
    Stranger,
    /// The host that the party's SIP comes from, or that its audio came from before it signalled another port.
    Known,
    /// Another port of the host in the party's SDP.
    Host,
    /// The address in the party's SDP.
    Exact,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct RtpLatch {
    /// The address in the SDP. It is kept while the side signals no address.
    signalled: Option<SocketAddr>,
    /// The SDP port, while the SDP host is unresolved.
    port: Option<u16>,
    /// The host from which the party's SIP comes.
    sip: Option<IpAddr>,
    /// The latched source.
    source: Option<SocketAddr>,
    /// The party sent from its SDP address and has since moved to another host.
    has_gone: bool,
    /// The party receives our packets at both the latched and the SDP address, so sending to the latched one is enough.
    is_reached: bool,
    /// The highest cumulative packet loss that the party has reported by RTCP since latching.
    lost: i32,
    last: Option<SsrcAndSequence>,
    heard: Instant,
    /// The time of the last SDP change or of the answer.
    signalled_at: Instant,
    extra: Option<Box<ExtraLatchAddresses>>,
    /// Another device behind the party's NAT has the outside port that we would guess for it.
    is_guess_taken: bool,
    memory: PortMemory,
}

/// The addresses that most parties never have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ExtraLatchAddresses {
    /// The public address of the host in the party's SDP, as seen from here. It was learnt by latching before the party
    /// signalled another port.
    outside: Option<IpAddr>,
    /// The destination selected by ICE. The party may send from other addresses.
    chosen: Option<SocketAddr>,
    /// The previously latched source address, while [`RtpLatch::source`] is only a provisional replacement. The next
    /// packet from it latches it again.
    former: Option<SocketAddr>,
    /// The source before the SDP address changed. Its packets still in flight are forwarded but do not latch.
    left: Option<SocketAddr>,
    /// The source address of a keepalive or RTCP packet that arrived before any media. We send there until media
    /// arrives.
    sign: Option<SocketAddr>,
}

impl ExtraLatchAddresses {
    const NONE: Self = Self { outside: None, chosen: None, former: None, left: None, sign: None };
}

impl RtpLatch {
    fn extra(&self) -> &ExtraLatchAddresses {
        self.extra.as_deref().unwrap_or(&ExtraLatchAddresses::NONE)
    }

    /// Allocates only for the first address.
    fn set_extra(&mut self, extra: ExtraLatchAddresses) {
        match &mut self.extra {
            Some(held) => **held = extra,
            None => self.extra = (extra != ExtraLatchAddresses::NONE).then(|| Box::new(extra)),
        }
    }

    /// Sets the party's expected host, unless one is already known.
    pub(super) fn expect(&mut self, host: IpAddr) {
        if !host.is_unspecified() {
            self.sip.get_or_insert(host);
        }
    }

    /// Sets the source host of the party's SIP. A different host means that it has changed networks.
    pub(super) fn meet(&mut self, host: IpAddr) {
        if self.sip.replace(host).is_some_and(|former| former != host) {
            self.set_extra(ExtraLatchAddresses { outside: None, ..*self.extra() });
        }
    }

    /// Applies the RTP address from the party's SDP; `None` changes nothing. A new address resets latching. If only the
    /// port changed, as for a fax, the public address learnt for the party's NAT is kept.
    pub(super) fn signal(&mut self, now: Instant, address: Option<SocketAddr>) {
        let Some(address) = address.filter(is_usable) else { return };
        if self.signalled.is_none() {
            // A source that sent before its SDP arrived stays latched until a better match appears.
            (self.signalled, self.port, self.signalled_at) = (Some(address), None, now);
        } else if self.signalled != Some(address) {
            let is_same_host = Some(address.ip()) == self.signalled_ip();
            let outside = self.bound_ip().or(self.extra().outside).filter(|_| is_same_host);
            let left = self.source.or(self.extra().chosen).filter(|source| *source != address);
            let source = self.source.filter(|source| *source == address);
            *self = Self { signalled: Some(address), source, ..self.restarted(now) };
            self.set_extra(ExtraLatchAddresses { outside, left, ..ExtraLatchAddresses::NONE });
        }
    }

    /// Records that the party's SDP has this port and a host name that is not resolved yet.
    pub(super) fn search(&mut self, now: Instant, port: u16) {
        if self.signalled.is_some() {
            *self = self.restarted(now);
        }
        self.port = Some(port);
    }

    fn restarted(&mut self, now: Instant) -> Self {
        let memory = std::mem::take(&mut self.memory);
        Self { sip: self.sip, last: self.last, signalled_at: now, memory, lost: i32::MIN, ..Self::default() }
    }

    /// Resets the state for a new, unknown party.
    pub(super) fn forget(&mut self) {
        let is_first = self.signalled.is_none() && self.source.is_none();
        self.remember_replaced_party();
        let memory = std::mem::take(&mut self.memory);
        *self = Self { sip: self.sip.filter(|_| is_first), memory, ..Self::default() };
    }

    /// Reopens the latching window after the answer or a change in the party's SDP.
    pub(super) const fn reopen(&mut self, now: Instant) {
        self.signalled_at = now;
    }

    /// Sets the destination selected by ICE (RFC 8445 §8.1.1).
    pub(super) fn choose(&mut self, address: Option<SocketAddr>) {
        self.set_extra(ExtraLatchAddresses { chosen: address, ..*self.extra() });
    }

    /// Whether `source` is on one of the party's known hosts.
    pub(super) fn knows(&self, source: SocketAddr) -> bool {
        self.fit(source) > SourceMatch::Stranger
    }

    /// Whether `source` is on a known host or on the latched one.
    pub(super) fn is_at(&self, source: SocketAddr) -> bool {
        self.knows(source)
            || [self.bound_ip(), self.extra().chosen.map(|chosen| chosen.ip())].contains(&Some(source.ip()))
    }

    /// The host from which the party's SIP comes.
    pub(super) const fn host(&self) -> Option<IpAddr> {
        self.sip
    }

    /// Records the cumulative loss that the party reports for our packets.
    pub(super) fn note_lost(&mut self, lost: i32) {
        self.lost = self.lost.max(lost);
        // Late packets or a new source also lower the count, but never below zero.
        self.is_reached |=
            lost <= self.lost.min(0) - DUAL_SEND_DUPLICATE_THRESHOLD && matches!(self.places(), Some((_, Some(_))));
    }

    /// The address in the SDP.
    pub(super) const fn signalled(&self) -> Option<SocketAddr> {
        self.signalled
    }

    /// The latched source.
    pub(super) const fn latched(&self) -> Option<SocketAddr> {
        self.source
    }

    /// The IP address of the latched source.
    pub(super) fn bound_ip(&self) -> Option<IpAddr> {
        self.source.map(|source| source.ip())
    }

    /// The IP address in the SDP.
    fn signalled_ip(&self) -> Option<IpAddr> {
        self.signalled.map(|signalled| signalled.ip())
    }

    /// The addresses to send this side's media to: the latched source, plus the SDP address unless that is unusable
    /// from here. A host that sends from a port other than the signalled one is either behind a NAT or listens on the
    /// signalled port; if it receives on both, its RTCP reports show duplicates. All loopback addresses are one host,
    /// so the same port is the same socket.
    ///
    /// Before any packet arrives, we send to the host's address outside its NAT. Most NATs preserve the port, and a
    /// party that waits for our first packet would otherwise wait forever.
    pub(super) fn places(&self) -> Option<SendTargets> {
        if let Some(chosen) = self.extra().chosen {
            return Some((chosen, None));
        }
        let Some(source) = self.source.or(self.extra().sign) else { return self.expected() };
        let is_elsewhere = |named: &SocketAddr| {
            let is_other_host = named.ip() != source.ip();
            let is_same_socket = named.port() == source.port() && named.ip().is_loopback() && source.ip().is_loopback();
            let is_left = self.has_gone || is_same_socket || AddressScope::hides(named.ip(), source.ip());
            *named != source && !self.is_reached && !(is_other_host && is_left)
        };
        Some((source, self.signalled.filter(is_elsewhere)))
    }

    fn expected(&self) -> Option<SendTargets> {
        let guess = self.guessed_address();
        let usable_guess = if self.is_guess_taken { None } else { guess };
        match (self.signalled, guess) {
            (Some(named), Some(outside)) if !AddressScope::hides(named.ip(), outside.ip()) => {
                Some((named, usable_guess))
            }
            (Some(named), None) => Some((named, None)),
            (_, _) => Some((usable_guess?, None)),
        }
    }

    /// Where a party that has not sent yet may be reached besides its SDP address.
    fn guessed_address(&self) -> Option<SocketAddr> {
        let Some(named) = self.signalled else { return Some(SocketAddr::new(self.sip?, self.port?)) };
        let outside = self.extra().outside.or(self.sip.filter(|host| AddressScope::hides(named.ip(), *host)))?;
        (outside != named.ip()).then(|| SocketAddr::new(outside, named.port()))
    }

    /// Whether a valid RTP packet from `source` belongs to this side. `probation` holds the last unconfirmed stream.
    pub(super) fn accept_rtp(
        &mut self,
        now: Instant,
        source: SocketAddr,
        numbers: SsrcAndSequence,
        probation: &mut NewSourceProbation,
    ) -> bool {
        // With ICE, the packet has already been authenticated with the party's keys.
        let is_its = self.extra().chosen.is_some() || self.accept(now, source, Some(numbers), probation);
        if is_its {
            self.last = Some(numbers);
        }
        is_its
    }

    /// Marks the packet with this SSRC and sequence number as authenticated by the party's SRTP keys. It then needs
    /// neither a known source host nor confirmation by a second packet.
    pub(super) const fn prove(&mut self, numbers: SsrcAndSequence) {
        self.last = Some(numbers.former());
    }

    /// Whether a non-RTP datagram from `source` belongs to this side, latching onto that source if it may. Two
    /// datagrams from one source count as a stream.
    pub(super) fn accept_datagram(
        &mut self,
        now: Instant,
        source: SocketAddr,
        probation: &mut NewSourceProbation,
    ) -> bool {
        self.accept(now, source, None, probation)
    }

    /// Whether an RTCP report or keepalive (RFC 6263 §4) comes from the party. Such packets only locate a party that
    /// has not sent media yet.
    pub(super) fn accept_sign(&mut self, source: SocketAddr, probation: &mut NewSourceProbation) -> bool {
        if self.extra().chosen.is_some() {
            return true;
        }
        if self.source.is_some() {
            return self.source == Some(source) || self.signalled == Some(source);
        }
        let fit = self.fit(source);
        let has_better_sign = self.extra().sign.is_some_and(|sign| self.fit(sign) > fit);
        if has_better_sign || self.is_former_party(source, None) {
            return false;
        }
        let is_its =
            self.extra().sign == Some(source) || fit > SourceMatch::Stranger || probation.confirms(source, fit, None);
        if is_its {
            self.set_extra(ExtraLatchAddresses { sign: Some(source), ..*self.extra() });
        }
        is_its
    }

    fn accept(
        &mut self,
        now: Instant,
        source: SocketAddr,
        numbers: Option<SsrcAndSequence>,
        probation: &mut NewSourceProbation,
    ) -> bool {
        if self.source != Some(source) {
            let is_late =
                self.source.is_none() && self.extra().left == Some(source) && now < self.signalled_at + RELATCH_WINDOW;
            if is_late || !self.follow(now, source, numbers, probation) {
                return is_late;
            }
        }
        self.heard = now;
        true
    }

    /// Latches onto `source` if it may replace the currently latched address, and returns whether it did.
    fn follow(
        &mut self,
        now: Instant,
        source: SocketAddr,
        numbers: Option<SsrcAndSequence>,
        probation: &mut NewSourceProbation,
    ) -> bool {
        let fit = self.fit(source);
        let goes_on = numbers.zip(self.last).is_some_and(|(numbers, last)| numbers.follows(last));
        if !goes_on && self.is_former_party(source, numbers.map(|numbers| numbers.ssrc)) {
            // Its RTCP may have come first.
            self.set_extra(ExtraLatchAddresses {
                sign: self.extra().sign.filter(|sign| *sign != source),
                ..*self.extra()
            });
            return false;
        }
        let Some(bound) = self.source else {
            return (fit > SourceMatch::Stranger || goes_on || probation.confirms(source, fit, numbers))
                && self.bind(source, None);
        };
        let quiet = now.since(self.heard);
        if fit == SourceMatch::Exact || self.extra().former == Some(source) {
            return self.bind(source, None);
        }
        if goes_on && quiet >= SAME_STREAM_RELATCH_SILENCE {
            // The party's SIP will also come from the new host, or not at all.
            self.sip = Some(source.ip());
            return self.bind(source, None);
        }
        if fit > self.fit(bound) {
            return probation.confirms(source, fit, numbers) && self.bind(source, None);
        }
        let is_symmetric = self.signalled.is_some() && [Some(bound), self.extra().former].contains(&self.signalled);
        if is_symmetric && !probation.permits(source) {
            return false;
        }
        let is_there = (source.ip() == bound.ip() || fit > SourceMatch::Stranger)
            && quiet >= SAME_HOST_RELATCH_SILENCE
            && !self.has_former_party_at(source.ip());
        let is_signalled = self.heard < self.signalled_at && now < self.signalled_at + RELATCH_WINDOW;
        (is_there || is_signalled)
            && probation.confirms(source, fit, numbers)
            && self.bind(source, self.extra().former.or(Some(bound)))
    }

    fn bind(&mut self, source: SocketAddr, former: Option<SocketAddr>) -> bool {
        self.has_gone |= self.source == self.signalled && self.source.is_some_and(|bound| bound.ip() != source.ip());
        self.has_gone &= self.signalled != Some(source);
        if self.source.is_some_and(|bound| bound != source) {
            (self.is_reached, self.lost) = (false, i32::MIN);
        }
        self.source = Some(source);
        self.set_extra(ExtraLatchAddresses { former, ..*self.extra() });
        true
    }

    fn fit(&self, source: SocketAddr) -> SourceMatch {
        let host = Some(source.ip());
        if self.signalled == Some(source) {
            SourceMatch::Exact
        } else if self.signalled_ip() == host || self.signalled.is_some_and(|named| is_unbound(named, source)) {
            SourceMatch::Host
        } else if [self.sip, self.extra().outside].contains(&host) {
            SourceMatch::Known
        } else {
            SourceMatch::Stranger
        }
    }
}

/// Whether a party on this machine sends from the socket that its SDP names, under another of the machine's addresses.
/// The kernel picks 127.0.0.1 as the source for a socket that is bound to no address.
fn is_unbound(named: SocketAddr, source: SocketAddr) -> bool {
    let has_default = [named.ip(), source.ip()].contains(&Ipv4Addr::LOCALHOST.into());
    source.ip().is_loopback() && named.port() == source.port() && has_default
}

impl NewSourceProbation {
    pub(super) fn new(latch_from: &Arc<[IpNetwork]>) -> Self {
        Self { latch_from: Arc::clone(latch_from), expected: None }
    }

    /// Whether media may be accepted from this address although its host is not known to be the party's.
    pub(super) fn permits(&self, source: SocketAddr) -> bool {
        self.latch_from.iter().any(|network| network.holds(source.ip()))
    }

    /// Whether a packet confirms `source` as a new source, because it continues the stream of the previous packet from
    /// there.
    fn confirms(&mut self, source: SocketAddr, fit: SourceMatch, numbers: Option<SsrcAndSequence>) -> bool {
        if fit == SourceMatch::Stranger && !self.permits(source) {
            return false;
        }
        let is_confirmed = self.expected == Some((source, numbers));
        self.expected = (!is_confirmed).then(|| (source, numbers.map(SsrcAndSequence::next)));
        is_confirmed
    }
}

/// Latching for a side's separate RTCP port. It does not affect RTP latching.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RtcpLatch {
    signalled: Option<SocketAddr>,
    source: Option<SocketAddr>,
    heard: Instant,
}

impl RtcpLatch {
    /// Applies the RTCP address from the party's SDP. A new address resets latching.
    pub(super) fn signal(&mut self, address: Option<SocketAddr>) {
        let address = address.filter(is_usable);
        if address.is_some() && address != self.signalled {
            *self = Self { signalled: address, ..Self::default() };
        }
    }

    /// Whether a valid RTCP packet from `source` belongs to this side, because it comes from the host of the side's RTP
    /// or from its SDP address. If so, latches onto that source.
    pub(super) fn accept(&mut self, now: Instant, source: SocketAddr, audio: &RtpLatch) -> bool {
        let host = source.ip();
        let is_host = audio.bound_ip().map_or(audio.fit(source) > SourceMatch::Stranger, |bound| bound == host);
        let is_its = match self.source {
            Some(bound) if bound == source => true,
            Some(bound) => {
                self.signalled == Some(source)
                    || (is_host && (bound.ip() != host || now.since(self.heard) >= RTCP_RELATCH_SILENCE))
            }
            None => is_host || self.signalled.is_some_and(|signalled| signalled.ip() == host),
        };
        if is_its {
            (self.source, self.heard) = (Some(source), now);
        }
        is_its
    }

    /// Whether an RTCP packet is from the party of an earlier call on this port.
    pub(super) fn is_from_former_party(&self, source: SocketAddr, packet: &[u8], audio: &mut RtpLatch) -> bool {
        let Some(&[_, _, _, _, ref ssrc @ ..]) = packet.first_chunk::<8>() else { return false };
        let ssrc = u32::from_be_bytes(*ssrc);
        let is_current =
            [self.signalled, audio.source].contains(&Some(source)) || audio.last.is_some_and(|last| last.ssrc == ssrc);
        let rtp_source = SocketAddr::new(source.ip(), source.port().wrapping_sub(1));
        !is_current
            && audio.source != Some(rtp_source)
            && (audio.is_former_party(source, Some(ssrc)) || audio.is_former_party(rtp_source, None))
    }

    /// The addresses to which this side's RTCP is sent.
    pub(super) fn places(&self, audio: &RtpLatch) -> Option<SendTargets> {
        match (self.source, self.signalled) {
            (Some(source), named) => {
                Some((source, named.filter(|named| *named != source && named.ip() == source.ip())))
            }
            (None, named) => {
                let named = named?;
                let outside = audio.bound_ip().filter(|host| AddressScope::hides(named.ip(), *host));
                Some((SocketAddr::new(outside.unwrap_or(named.ip()), named.port()), None))
            }
        }
    }
}

/// Whether media can be sent to this address. It cannot for an old-style hold address (0.0.0.0, RFC 3264 §8.4), port 0,
/// multicast and broadcast.
fn is_usable(address: &SocketAddr) -> bool {
    let ip = address.ip();
    let broadcast = matches!(ip, IpAddr::V4(v4) if v4.is_broadcast());
    address.port() != 0 && !ip.is_unspecified() && !ip.is_multicast() && !broadcast
}

#[cfg(test)]
mod tests;
