//! Selects the encoding of a message between actors. Unknown versions are rejected.

use bytes::Bytes;
use proto::legacy::binary;
use proto::{BodyEncoding, FrameBody};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A message or an answer. Its serde form is what older nodes read, and must not change.
pub(crate) trait WireFormat: Serialize + DeserializeOwned {
    /// Its definition in `proto/`.
    type Protobuf: FrameBody;

    fn into_protobuf(self) -> Self::Protobuf;

    /// `None` if a part of the message is out of range or unknown to this release.
    fn from_protobuf(message: Self::Protobuf) -> Option<Self>;

    /// `false` for a message that is newer than postcard, which could not encode it.
    fn has_legacy_form(&self) -> bool;

    /// Completes a value that was read from postcard.
    fn after_postcard(self) -> Self {
        self
    }

    fn encode(self, encoding: BodyEncoding) -> Bytes {
        match encoding {
            BodyEncoding::Legacy if self.has_legacy_form() => binary::encode(&self),
            BodyEncoding::Legacy | BodyEncoding::Protobuf => self.into_protobuf().to_body(),
        }
    }

    /// Decodes either encoding; `None` if the body is corrupt or has an unknown version.
    fn decode(body: &[u8]) -> Option<Self> {
        match BodyEncoding::of(body) {
            BodyEncoding::Legacy => binary::decode(body).map(Self::after_postcard),
            BodyEncoding::Protobuf => Self::from_protobuf(FrameBody::from_body(body)?),
        }
    }
}

/// Asserts that bodies of older nodes are still read and written, and lose nothing in protobuf.
#[cfg(test)]
pub(crate) fn assert_compatible<T: WireFormat>(released: &[&[u8]]) {
    for body in released {
        let protobuf =
            T::decode(body).unwrap_or_else(|| panic!("{body:?} is unreadable")).encode(BodyEncoding::Protobuf);
        assert_eq!(BodyEncoding::of(&protobuf), BodyEncoding::Protobuf);
        assert_eq!(T::decode(&protobuf).expect("it is readable").encode(BodyEncoding::Legacy), *body);
    }
}
