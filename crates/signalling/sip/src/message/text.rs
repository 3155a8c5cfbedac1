//! A message's bytes, with their UTF-8 status.
//!
//! A message is validated once. If it is all UTF-8, as it nearly always is, no part needs checking again. Otherwise
//! each part is checked on access, so that one odd header or a binary body affects only itself.

use super::Span;
use bytes::Bytes;
use bytestring::ByteString;

#[derive(Clone)]
pub(super) enum MessageText {
    /// The whole message is valid UTF-8.
    Whole(ByteString),
    /// Part of the message is not valid UTF-8.
    Parts(Bytes),
}

impl MessageText {
    pub(super) fn of(bytes: Bytes) -> Self {
        if !bytes.is_ascii() && std::str::from_utf8(&bytes).is_err() {
            return Self::Parts(bytes);
        }
        // Validated above, because a failed conversion would not return the bytes.
        ByteString::try_from(bytes).map_or(Self::Parts(Bytes::new()), Self::Whole)
    }

    pub(super) fn bytes(&self) -> &Bytes {
        match self {
            Self::Whole(text) => text.as_bytes(),
            Self::Parts(bytes) => bytes,
        }
    }

    /// A span's text, if it is UTF-8.
    pub(super) fn get(&self, span: Span) -> Option<&str> {
        match self {
            Self::Whole(text) => text.get(span.range()),
            Self::Parts(bytes) => std::str::from_utf8(span.of(bytes)).ok(),
        }
    }
}
