//! Determines the relay ports that an SDP body needs: one per stream and side, on an address that the party can reach.

use crate::effect::{MediaSide, Port, Wanted};
use crate::media::{MAX_STREAMS, Media, Ports};
use primitives::ip::Realm;
use sip::sdp::Session;
use std::net::IpAddr;

impl Media {
    /// Our media addresses towards leg A and leg B; `None` if the media bypasses the relay.
    pub(crate) fn hosts(&self) -> Option<[IpAddr; 2]> {
        self.ports.first().map(|sides| sides.map(|port| port.ip()))
    }

    /// The ports needed for `streams` streams between parties at these addresses.
    pub(crate) fn wanted(&self, streams: usize, peers: [IpAddr; 2]) -> Wanted {
        wanted(&self.ports, streams, peers)
    }
}

/// The ports needed for `streams` streams between parties at these addresses, given those already `held`.
pub(super) fn wanted(held: &Ports, streams: usize, peers: [IpAddr; 2]) -> Wanted {
    let port = |stream: usize, side: MediaSide| Port {
        peer: peers[side.index()],
        held: held.get(stream).map(|sides| sides[side.index()]),
    };
    let streams = streams.max(held.len()).min(MAX_STREAMS);
    (0..streams).map(|stream| [port(stream, MediaSide::A), port(stream, MediaSide::B)]).collect()
}

/// A party's media address as seen from this node: the address in its SDP or, behind NAT, its SIP source address
/// `heard`. For another call of ours, `heard` is unspecified.
pub(crate) fn place(heard: IpAddr, received: Option<&Session>) -> IpAddr {
    // A dual-stack socket reports IPv4 as `::ffff:192.0.2.1`.
    let heard = heard.to_canonical();
    let declared = received
        .and_then(|received| received.medias().find_map(|media| media.rtp_address()))
        .map(|address| address.ip());
    let is_seen = |declared: &IpAddr| {
        heard.is_unspecified() || declared.is_ipv4() != heard.is_ipv4() || !Realm::hides(*declared, heard)
    };
    declared.filter(is_seen).unwrap_or(heard)
}
