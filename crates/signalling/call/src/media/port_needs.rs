//! Determines the relay ports that an SDP body needs: one per stream and side, on an address that the party can reach.

use crate::effect::{RelayPortRequest, RelayPortRequests};
use crate::media::{MAX_RELAYED_STREAMS, Media};
use primitives::ip::AddressScope;
use sip::sdp::SessionDescription;
use std::net::IpAddr;

impl Media {
    /// Our media addresses towards leg A and leg B; `None` if the media bypasses the relay.
    pub(crate) fn local_media_addresses(&self) -> Option<[IpAddr; 2]> {
        self.ports.first().map(|sides| sides.map(|port| port.ip()))
    }

    /// The ports needed for `streams` streams between parties at these addresses.
    pub(crate) fn needed_ports(&self, streams: usize, peers: [IpAddr; 2]) -> RelayPortRequests {
        let port = |stream, side: usize| RelayPortRequest {
            peer: peers[side],
            held: self.ports.iter().map(|sides| sides[side]).nth(stream),
        };
        (0..streams.max(self.ports.len()).min(MAX_RELAYED_STREAMS))
            .map(|stream| [port(stream, 0), port(stream, 1)])
            .collect()
    }
}

/// A party's media address as seen from this node: the address in its SDP or, behind NAT, its SIP source address
/// `heard`. For another call of ours, `heard` is unspecified.
pub(crate) fn party_media_address(heard: IpAddr, received: Option<&SessionDescription>) -> IpAddr {
    // A dual-stack socket reports IPv4 as `::ffff:192.0.2.1`.
    let heard = heard.to_canonical();
    let declared = received
        .and_then(|received| received.medias().find_map(|media| media.rtp_address()))
        .map(|address| address.ip());
    let is_seen = |declared: &IpAddr| {
        heard.is_unspecified() || declared.is_ipv4() != heard.is_ipv4() || !AddressScope::hides(*declared, heard)
    };
    declared.filter(is_seen).unwrap_or(heard)
}
