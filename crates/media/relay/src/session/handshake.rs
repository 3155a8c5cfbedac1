//! The ICE and DTLS state machine for one side, and its results.

use super::SessionContext;
use super::latch::RtpLatch;
use super::srtp_guard::SideSrtpState;
use crate::{RemoteAddress, SrtpProtection, StreamSdpUpdate};
use dtls::{Endpoint, EndpointOutput, KeyExchangeError};
use primitives::clock::Instant;
use srtp::Keys;
use std::net::{IpAddr, SocketAddr};

/// A side's ICE/DTLS endpoint, if it has one.
#[derive(Default)]
pub(super) struct IceDtlsHandshake {
    endpoint: Option<Box<Endpoint>>,
    /// The handshake result that is still to be reported. It is boxed because most sessions have none.
    outcome: Option<Box<HandshakeOutcome>>,
}

/// The result of a handshake.
pub(super) enum HandshakeOutcome {
    /// The keys for sending and for receiving.
    Secured([Keys; 2]),
    /// The party wants to replace keys that another node negotiated.
    Renews,
    Failed(KeyExchangeError),
}

impl IceDtlsHandshake {
    /// Applies a side's negotiated ICE and DTLS parameters. The handshake timeout does not start before the call is
    /// answered, because many browsers ignore SDP until then.
    pub(super) fn update(&mut self, now: Instant, own: &SessionContext, update: &StreamSdpUpdate) {
        let (Some(terms), Some(identity)) = (&update.handshake, &own.identity) else {
            self.endpoint = None;
            return;
        };
        let remote = if let RemoteAddress::At(address) = update.remote { Some(address) } else { None };
        if let Some(endpoint) = &mut self.endpoint {
            if endpoint.is_foreign() && update.protection == SrtpProtection::Awaited {
                endpoint.renew(now, terms, remote);
            } else {
                endpoint.update(now, terms, remote);
            }
            return;
        }
        let mut endpoint = match update.protection {
            SrtpProtection::Keys { .. } => Endpoint::resumed(now, identity, terms, remote),
            SrtpProtection::Clear | SrtpProtection::Passed | SrtpProtection::Awaited => {
                Endpoint::new(identity, terms, remote)
            }
        };
        if own.is_answered {
            endpoint.expect(now);
        }
        self.endpoint = Some(Box::new(endpoint));
    }

    /// Supplies the resolved address of the party's host.
    pub(super) fn find(&mut self, now: Instant, remote: SocketAddr) {
        if let Some(endpoint) = &mut self.endpoint {
            endpoint.find(now, remote);
        }
    }

    /// Records that the party has received our SDP, so its handshake is expected from now on.
    pub(super) fn expect(&mut self, now: Instant) {
        if let Some(endpoint) = &mut self.endpoint {
            endpoint.expect(now);
        }
    }

    pub(super) fn has_ice(&self) -> bool {
        self.endpoint.as_ref().is_some_and(|endpoint| endpoint.has_ice())
    }

    pub(super) const fn is_some(&self) -> bool {
        self.endpoint.is_some()
    }

    /// Handles a non-media datagram (RFC 7983) and returns whether it was one. `host` is the source of the party's SIP.
    pub(super) fn handle_datagram(
        &mut self,
        now: Instant,
        host: Option<IpAddr>,
        source: SocketAddr,
        datagram: &[u8],
    ) -> bool {
        let Some(endpoint) = self.endpoint.as_mut().filter(|_| dtls::takes(datagram)) else { return false };
        endpoint.locate(host);
        endpoint.handle_datagram(now, source, datagram);
        true
    }

    /// Processes the handshake's expired timers. `last_media` is when RTP or RTCP last came from the party.
    pub(super) fn handle_timeout(&mut self, now: Instant, last_media: Option<Instant>) {
        if let Some(endpoint) = &mut self.endpoint
            && endpoint.poll_timeout().is_some_and(|at| at <= now)
        {
            endpoint.note_media(last_media);
            endpoint.handle_timeout(now);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.endpoint.as_ref()?.poll_timeout()
    }

    /// Applies the endpoint's outputs and returns the next datagram to send, if any.
    pub(super) fn poll_transmit(
        &mut self,
        now: Instant,
        own: &SessionContext,
        guard: &mut SideSrtpState,
        place: &mut RtpLatch,
    ) -> Option<(SocketAddr, Vec<u8>)> {
        while let Some(output) = self.endpoint.as_mut()?.poll_output() {
            match output {
                EndpointOutput::Send { to, bytes } => return Some((to, bytes)),
                EndpointOutput::Selected(address) => place.choose(Some(address)),
                EndpointOutput::Keys(found) => {
                    let Some([ours, theirs]) = srtp_keys(&found) else { continue };
                    self.outcome = Some(Box::new(HandshakeOutcome::Secured([ours.clone(), theirs.clone()])));
                    guard.set(now, own.wall(now), SrtpProtection::Keys { ours, theirs }, None);
                }
                EndpointOutput::Renews => self.outcome = Some(Box::new(HandshakeOutcome::Renews)),
                EndpointOutput::Failed(failure) => self.outcome = Some(Box::new(HandshakeOutcome::Failed(failure))),
            }
        }
        None
    }

    pub(super) fn take_outcome(&mut self) -> Option<HandshakeOutcome> {
        self.outcome.take().map(|outcome| *outcome)
    }
}

/// Converts the keys that a DTLS handshake exported to SRTP keys: ours, then the peer's. They always have the right
/// lengths for their suite.
pub(super) fn srtp_keys(found: &dtls::SrtpMasterKeys) -> Option<[Keys; 2]> {
    let suite = found.suite.name().parse().ok()?;
    Some([Keys::from_bytes(suite, &found.ours).ok()?, Keys::from_bytes(suite, &found.theirs).ok()?])
}
