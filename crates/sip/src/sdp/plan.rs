//! What the caller decides about the SDP for the other leg: addresses, codecs, direction and keying.

use super::direction::Direction;
use super::keying::Keying;
use super::media::Media;
use super::session::Session;
use std::net::SocketAddr;
use std::sync::Arc;

/// Where the relay receives one media stream for the side that reads the new description.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MediaAddress {
    /// For RTP, or whatever the stream is.
    pub rtp: SocketAddr,
    /// For RTCP; `None` for the port after RTP's.
    pub rtcp: Option<SocketAddr>,
}

/// What becomes of one media description.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// The relay stands between.
    Relay(MediaAddress),
    /// It bypasses the relay, with all its lines unchanged.
    Pass,
    /// It is refused with port 0.
    Reject,
}

/// How to rewrite a description.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rewrite<'a> {
    /// The handling of each media description, by index. One without an entry is rejected, as is one that its sender
    /// rejected.
    pub media: &'a [Target],
    /// The codecs that may pass, in order of preference; `None` lets all pass.
    pub codecs: Option<&'a [Arc<str>]>,
    /// Overrides the direction of every live stream, for our own hold and resume.
    pub direction: Option<Direction>,
    /// The offer that this SDP answers, which limits each stream's direction (RFC 3264 §6.1). Some user agents ignore a
    /// hold in their answer, and others hang up on such an answer.
    pub offer: Option<&'a Session>,
    /// How each stream is keyed on the leg that the new description is for; what its sender says of that passes where
    /// nothing stands. Unless it is empty, no key of the sender passes, in the session part or in any stream.
    pub keying: &'a [Option<Keying>],
    /// Further attributes of the session, without their `a=`.
    pub session: &'a [String],
    /// The reader uses DTLS-SRTP: its SDP is written from scratch.
    pub dtls_leg: Option<DtlsLeg<'a>>,
}

/// What is known of a peer that uses DTLS-SRTP.
#[derive(Clone, Copy, Debug, Default)]
pub struct DtlsLeg<'a> {
    /// The `m=` lines that the new SDP has to keep (RFC 3264 §6, §8): those of the peer's offer, or of our last SDP.
    /// Without it, the SDP has only the audio.
    pub layout: Option<&'a Session>,
    /// The audio in the peer's last SDP. An offer gives none of its payload types another meaning (RFC 3264 §8.3.2).
    pub audio: Option<Media<'a>>,
    /// The peer is a WebRTC endpoint: it is offered only WebRTC codecs and those that it has listed itself.
    pub is_webrtc: bool,
}
