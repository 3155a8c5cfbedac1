//! The second DTLS association of a peer that does not multiplex RTP and RTCP (RFC 5764 §4.1).
//!
//! Many such peers run no second handshake and protect RTCP with the keys of RTP, so a failure here ends no call. The
//! keys are not in the checkpoint: after a takeover this peer's RTCP is dropped until it starts new handshakes.

use super::SessionContext;
use super::handshake::srtp_keys;
use super::srtp_guard::SideSrtpState;
use crate::{RemoteAddress, SrtpProtection, StreamSdpUpdate};
use dtls::{Endpoint, EndpointOutput, SdpParameters};
use primitives::clock::Instant;
use std::net::{IpAddr, SocketAddr};

/// DTLS on the RTCP port of one side.
pub(super) struct RtcpDtls {
    endpoint: Endpoint,
    guard: SideSrtpState,
}

impl RtcpDtls {
    /// Returns the RTCP port's DTLS association after an SDP update; `None` unless the side uses DTLS and a separate
    /// RTCP port.
    pub(super) fn updated(
        former: Option<Box<Self>>,
        now: Instant,
        own: &SessionContext,
        update: &StreamSdpUpdate,
    ) -> Option<Box<Self>> {
        let terms = update.handshake.as_deref().filter(|_| !update.rtcp_mux)?;
        // We offer no ICE candidate for this port, so with ICE its address is unverified and we send nothing first.
        let remote = match update.remote {
            RemoteAddress::At(rtp) if terms.ice.is_none() => {
                update.rtcp.or_else(|| Some(SocketAddr::new(rtp.ip(), rtp.port().checked_add(1)?)))
            }
            RemoteAddress::At(_) | RemoteAddress::Nowhere | RemoteAddress::Unknown { .. } => None,
        };
        let terms = SdpParameters { ice: None, ..terms.clone() };
        if let Some(mut dtls) = former {
            dtls.endpoint.update(now, &terms, remote);
            return Some(dtls);
        }
        // With keys from another node the peer expects that node's certificate.
        let identity = own.identity.as_ref().filter(|_| update.protection == SrtpProtection::Awaited)?;
        let mut endpoint = Endpoint::new(identity, &terms, remote);
        if own.is_answered {
            endpoint.expect(now);
        }
        Some(Box::new(Self { endpoint, guard: SideSrtpState::default() }))
    }

    /// Signals that the call is answered, so the handshake may start.
    pub(super) fn expect(&mut self, now: Instant) {
        self.endpoint.expect(now);
    }

    /// Takes a datagram if it is DTLS or STUN, and returns whether it was. `host` is the source of the peer's SIP.
    pub(super) fn handle_datagram(
        &mut self,
        now: Instant,
        host: Option<IpAddr>,
        source: SocketAddr,
        datagram: &[u8],
    ) -> bool {
        let is_taken = dtls::takes(datagram);
        if is_taken {
            self.endpoint.locate(host);
            self.endpoint.handle_datagram(now, source, datagram);
        }
        is_taken
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_some_and(|at| at <= now) {
            self.endpoint.handle_timeout(now);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.endpoint.poll_timeout()
    }

    /// Installs new keys, and returns the next datagram to send.
    pub(super) fn poll_transmit(&mut self, now: Instant, own: &SessionContext) -> Option<(SocketAddr, Vec<u8>)> {
        loop {
            match self.endpoint.poll_output()? {
                EndpointOutput::Send { to, bytes } => return Some((to, bytes)),
                EndpointOutput::Keys(found) => {
                    let Some([ours, theirs]) = srtp_keys(&found) else { continue };
                    self.guard.set(now, own.wall(now), SrtpProtection::Keys { ours, theirs }, None);
                }
                EndpointOutput::Selected(_) | EndpointOutput::Renews | EndpointOutput::Failed(_) => {}
            }
        }
    }

    /// The SRTP state with the keys from the RTCP port's own DTLS handshake; `None` until that handshake is complete.
    pub(super) fn guard(&mut self) -> Option<&mut SideSrtpState> {
        Some(&mut self.guard).filter(|guard| guard.has_keys())
    }
}
