//! SDP (RFC 8866) and the offer/answer model (RFC 3264).
//!
//! [`Session`] parses a body and keeps its bytes, [`rewrite()`] produces the body that a B2BUA with a media relay
//! forwards, and [`OfferAnswer`] enforces the offer/answer rules on one leg. Lines that need no change are forwarded
//! byte for byte. This module never resolves a name, opens a port or chooses an address.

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

pub use address::Host;
pub use align::{answering, following, media_count, rearranged};
pub use description::LocalDescription;
pub use direction::Direction;
pub use hold::{agreeing, resumed, sending};
pub use keying::{Crypto, Fingerprint, Keying, without_keys};
pub use media::Media;
pub use negotiate::{CommonCodec, NegotiatedStream, common_codec, hold, negotiated};
pub use offer_answer::{AnswerKind, OfferAnswer, OfferState};
pub use origin::Origin;
pub use payload::Payload;
pub use plan::{DtlsLeg, MediaAddress, MediaTarget, Rewrite};
pub use primitives::codec::{ENCODING_NAMES as CODEC_NAMES, NO_TELEPHONE_EVENT, codec_name};
pub use protocol::Protocol;
pub use recode::{Recoding, recoded};
pub use rewrite::rewrite;
pub use session::{RemoteOrigin, Session};

/// Longest body that is read, in bytes.
pub const MAX_BYTES: usize = 64 * 1024;
/// Maximum lines per body.
pub const MAX_LINES: usize = 512;
/// Maximum media descriptions (`m=` lines) per body.
pub const MAX_MEDIA: usize = 16;
/// Maximum formats per media description.
pub const MAX_FORMATS: usize = 64;
/// Maximum early answers (forks) kept per offer.
pub const MAX_FORKS: usize = 8;

/// Why a session description cannot be read, written or exchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The body is longer than [`MAX_BYTES`].
    #[error("session description is longer than {MAX_BYTES} bytes")]
    TooLong,
    /// The body has more lines than [`MAX_LINES`].
    #[error("session description has more than {MAX_LINES} lines")]
    TooManyLines,
    /// The body has more `m=` lines than [`MAX_MEDIA`].
    #[error("session description has more than {MAX_MEDIA} media sections")]
    TooManyMedia,
    /// A media description has more formats than [`MAX_FORMATS`].
    #[error("line {line}: the m= line has more than {MAX_FORMATS} formats")]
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
    /// More forks answered one offer than [`MAX_FORKS`].
    #[error("more than {MAX_FORKS} early dialogs answered one SDP offer")]
    TooManyForks,
}

impl Error {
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
