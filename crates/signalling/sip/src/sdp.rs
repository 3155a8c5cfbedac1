//! SDP (RFC 8866) and the offer/answer model (RFC 3264).
//!
//! [`SessionDescription`] parses a body and keeps its bytes, [`rewrite()`] produces the body that a B2BUA with a media
//! relay forwards, and [`OfferAnswer`] enforces the offer/answer rules on one leg. Lines that need no change are
//! forwarded byte for byte. This module never resolves a name, opens a port or chooses an address.

mod address;
mod align;
mod description;
mod direction;
mod dtls_leg;
mod hold;
mod keying;
mod line;
mod media;
mod negotiate;
mod offer_answer;
mod origin;
mod payload;
mod plan;
mod policy;
pub mod preconditions;
mod protocol;
mod recode;
mod rewrite;
mod session;

#[cfg(test)]
mod samples;

pub use address::SdpConnectionHost;
pub use align::{answering, following, media_count, rearranged};
pub use description::LocalDescription;
pub use direction::MediaDirection;
pub use hold::{agreeing, resumed, sending};
pub use keying::{Fingerprint, SdpCryptoAttribute, SrtpKeying, without_keys};
pub use media::MediaDescription;
pub use negotiate::{CommonCodec, NegotiatedStream, common_codec, hold, negotiated};
pub use offer_answer::{OfferAnswer, OfferState, SdpAnswerRepetition};
pub use origin::LocalSdpOrigin;
pub use payload::RtpPayloadFormat;
pub use plan::{DtlsLeg, MediaSectionHandling, RelayMediaAddress, SdpRewritePlan};
pub use primitives::codec::{NO_TELEPHONE_EVENT, SDP_ENCODING_NAMES as CODEC_NAMES, codec_name};
pub use protocol::MediaProtocol;
pub use recode::{ReplacementStreamFormats, recoded};
pub use rewrite::rewrite;
pub use session::{RemoteSdpOrigin, SessionDescription};

/// Longest body that is read, in bytes.
pub const MAX_SDP_BYTES: usize = 64 * 1024;
/// Maximum lines per body.
pub const MAX_SDP_LINES: usize = 512;
/// Maximum media descriptions (`m=` lines) per body.
pub const MAX_SDP_MEDIA_SECTIONS: usize = 16;
/// Maximum formats per media description.
pub const MAX_SDP_FORMATS_PER_MEDIA: usize = 64;
/// Maximum early answers (forks) kept per offer.
pub const MAX_EARLY_ANSWERS_PER_OFFER: usize = 8;

/// Why a session description cannot be read, written or exchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SdpError {
    /// The body is longer than [`MAX_SDP_BYTES`].
    #[error("session description is longer than {MAX_SDP_BYTES} bytes")]
    TooLong,
    /// The body has more lines than [`MAX_SDP_LINES`].
    #[error("session description has more than {MAX_SDP_LINES} lines")]
    TooManyLines,
    /// The body has more `m=` lines than [`MAX_SDP_MEDIA_SECTIONS`].
    #[error("session description has more than {MAX_SDP_MEDIA_SECTIONS} media sections")]
    TooManyMedia,
    /// A media description has more formats than [`MAX_SDP_FORMATS_PER_MEDIA`].
    #[error("line {line}: the m= line has more than {MAX_SDP_FORMATS_PER_MEDIA} formats")]
    TooManyFormats {
        /// Number of the line, from 1.
        line: u16,
    },
    /// The body does not begin with `v=0`.
    #[error("session description does not begin with v=0")]
    Version,
    /// A line is not `letter=value`, or holds a control character that could end it early.
    #[error("line {line}: not a session description line")]
    Line {
        /// Number of the line, from 1.
        line: u16,
    },
    /// An `m=` line cannot be read.
    #[error("line {line}: malformed media description")]
    Media {
        /// Number of the line, from 1.
        line: u16,
    },
    /// A `c=` line cannot be read.
    #[error("line {line}: malformed connection address")]
    Connection {
        /// Number of the line, from 1.
        line: u16,
    },
    /// No usable media remains, because of the codec policy or because it cannot be relayed: 488.
    #[error("no media in common")]
    NoCommonCodec,
    /// Encryption is required, but the SDP has no usable keys: 488.
    #[error("encrypted media is required, but the SDP has no usable keys")]
    NoKeys,
    /// An offer arrived while ours is pending (glare): 491.
    #[error("received an SDP offer while our own offer is unanswered")]
    Glare,
    /// An offer arrived before we answered the previous one: 500 with Retry-After (RFC 3261 §14.2).
    #[error("new SDP offer while an earlier offer is unanswered")]
    Unanswered,
    /// An answer without an offer.
    #[error("SDP answer without a preceding offer")]
    NoOffer,
    /// An answer whose `m=` lines are not those of its offer (RFC 3264 §6).
    #[error("the SDP answer has {answer} media sections, but the offer has {offer}")]
    MediaCount {
        /// `m=` lines of the offer.
        offer: u16,
        /// `m=` lines of the answer.
        answer: u16,
    },
    /// More forks answered one offer than [`MAX_EARLY_ANSWERS_PER_OFFER`].
    #[error("more than {MAX_EARLY_ANSWERS_PER_OFFER} early dialogs answered one SDP offer")]
    TooManyForks,
}

impl SdpError {
    /// The SIP status code for rejecting a request whose body has this error.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::NoCommonCodec | Self::NoKeys | Self::MediaCount { .. } => 488,
            Self::Glare => 491,
            Self::Unanswered | Self::TooManyForks => 500,
            Self::TooLong => 413,
            Self::TooManyLines
            | Self::TooManyMedia
            | Self::TooManyFormats { .. }
            | Self::Version
            | Self::Line { .. }
            | Self::Media { .. }
            | Self::Connection { .. }
            | Self::NoOffer => 400,
        }
    }
}
