//! The parameters for rewriting SDP for the other leg: addresses, codecs, direction and SRTP keys.

use super::direction::MediaDirection;
use super::keying::SrtpKeying;
use super::media::MediaDescription;
use super::session::SessionDescription;
use std::net::SocketAddr;
use std::sync::Arc;

/// The relay's address for one media stream, as advertised to the recipient of the new SDP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RelayMediaAddress {
    /// The address for RTP, or for the stream's other protocol.
    pub rtp: SocketAddr,
    /// The address for RTCP; `None` for the RTP port plus one.
    pub rtcp: Option<SocketAddr>,
}

/// How one media description is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MediaSectionHandling {
    /// The stream goes through the relay.
    Relay(RelayMediaAddress),
    /// The stream bypasses the relay, with all its lines unchanged.
    Pass,
    /// The stream is rejected with port 0.
    Reject,
}

/// How to rewrite a description.
#[derive(Clone, Copy, Debug, Default)]
pub struct SdpRewritePlan<'a> {
    /// The handling of each media description, by index. One without an entry is rejected, as is one that its sender
    /// rejected.
    pub media: &'a [MediaSectionHandling],
    /// The codecs that may pass, in order of preference; `None` lets all pass.
    pub codecs: Option<&'a [Arc<str>]>,
    /// Overrides the direction of every live stream, for our own hold and resume.
    pub direction: Option<MediaDirection>,
    /// The offer that this SDP answers, which limits each stream's direction (RFC 3264 §6.1). Some user agents ignore a
    /// hold in their answer, and others hang up on such an answer.
    pub offer: Option<&'a SessionDescription>,
    /// The SRTP attributes of each stream on the outgoing leg. A stream without an entry keeps its sender's attributes.
    /// If the list is not empty, the sender's keys are removed from the session part and from all streams.
    pub keying: &'a [Option<SrtpKeying>],
    /// Further attributes of the session, without their `a=`.
    pub session: &'a [String],
    /// Set if the recipient uses DTLS-SRTP, in which case its SDP is written from scratch.
    pub dtls_leg: Option<DtlsLeg<'a>>,
    /// Leaves out the session's name and the other lines that only describe its sender.
    pub is_anonymous: bool,
}

/// What is known of a peer that uses DTLS-SRTP.
#[derive(Clone, Copy, Debug, Default)]
pub struct DtlsLeg<'a> {
    /// The `m=` lines that the new SDP has to keep (RFC 3264 §6, §8): those of the peer's offer, or of our last SDP.
    /// Without it, the SDP has only the audio, and then any video.
    pub layout: Option<&'a SessionDescription>,
    /// The audio in the peer's last SDP. An offer must not reassign any of its payload types (RFC 3264 §8.3.2).
    pub audio: Option<MediaDescription<'a>>,
    /// The video in the peer's last SDP. It shares the audio's port, and so its range of payload types (RFC 8843 §9.1).
    pub video: Option<MediaDescription<'a>>,
    /// The peer is a WebRTC endpoint: it is offered only WebRTC codecs and those that it has listed itself.
    pub is_webrtc: bool,
    /// Whether the active streams form a BUNDLE group (RFC 8843).
    pub bundles: bool,
}
