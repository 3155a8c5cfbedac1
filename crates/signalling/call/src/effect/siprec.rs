//! The effects of a call's session with an external recorder (SIPREC).

use schema::Trunk;
use srtp::Keys;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// What a recording session asks of the driver.
#[derive(Clone, Debug)]
pub enum SiprecRequest {
    /// Resolve the recorder's gateways. Answered by [`crate::input::SiprecReply::Located`].
    Locate {
        /// The recorder's trunk.
        trunk: Arc<Trunk>,
        /// The seed for the weighted shuffle of its gateways.
        seed: u64,
    },
    /// Allocate ports for both streams, instead of any earlier ones. Answered by [`crate::input::SiprecReply::Opened`].
    /// The ports are released with the call's own at the latest.
    Open {
        /// The recorder's address, which selects the local one.
        peer: IpAddr,
        /// The SRTP keys that are offered for each stream.
        keys: Option<[Keys; 2]>,
    },
    /// Set the destinations of the streams. May be answered by [`crate::input::SiprecReply::Forbidden`].
    Aim {
        /// The recorder's SIP address.
        host: IpAddr,
        /// Where the audio of legs A and B goes; `None` stops a stream.
        targets: [Option<SiprecStreamTarget>; 2],
    },
    /// Stop both streams and release their ports.
    Close,
    /// Count and log that a session has started or failed.
    Report {
        /// Why the session failed; `None` if it has started.
        failure: Option<SiprecFailure>,
    },
}

/// The destination and format of one stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SiprecStreamTarget {
    /// The RTP destination.
    pub rtp: SocketAddr,
    /// The RTCP destination.
    pub rtcp: SocketAddr,
    /// The codec and its payload type.
    pub encoding: transcoder::Encoding,
    /// Whether the packets are protected with the offered keys.
    pub is_encrypted: bool,
}

/// Why a recording session could not be established, or has ended before its call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SiprecFailure {
    /// The recorder has no gateway that could be sent the request.
    Unreachable,
    /// The recorder did not respond in time.
    Timeout,
    /// The recorder responded with this status.
    Rejected(u16),
    /// The streams cannot be sent: no ports, no common codec, no encryption, or a forbidden address.
    Media,
    /// The recorder sent BYE.
    Ended,
}

impl SiprecFailure {
    /// The `result` label in metrics.
    #[must_use]
    pub const fn metric_label(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Timeout => "timeout",
            Self::Rejected(_) => "rejected",
            Self::Media => "media",
            Self::Ended => "ended",
        }
    }
}
