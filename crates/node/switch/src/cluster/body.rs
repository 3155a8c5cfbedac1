//! The encoding of inter-node message bodies: a version byte, then protobuf, or postcard for a node before protocol 14.
//! Unknown versions are rejected.

use bytes::Bytes;
use proto::{Body, Encoding};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::Cell;

/// The first byte of a body in postcard.
const VERSION: u8 = 1;

/// The largest buffer for encoding inter-node messages that a thread keeps for reuse, in bytes.
const ROOM: usize = 256 << 10;

thread_local! {
    /// A scratch buffer for encoding, which avoids reallocating repeatedly for each body.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Encodes a body in postcard.
pub(crate) fn encode<T: Serialize>(value: &T) -> Bytes {
    let mut out = SCRATCH.take();
    out.clear();
    out.push(VERSION);
    // Writing plain data to a growing vector cannot fail.
    out = postcard::to_extend(value, out).expect("a body can always be written");
    let body = Bytes::copy_from_slice(&out);
    if out.capacity() <= ROOM {
        SCRATCH.set(out);
    }
    body
}

/// Decodes a body in postcard; `None` if it is corrupt or has another version.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (version, rest) = bytes.split_first()?;
    if *version != VERSION {
        return None;
    }
    postcard::from_bytes(rest).ok()
}

/// A message or an answer. Its serde form is what older nodes read, and must not change.
pub(crate) trait Wire: Serialize + DeserializeOwned {
    /// Its definition in `proto/`.
    type Protobuf: Body;

    fn into_protobuf(self) -> Self::Protobuf;

    /// `None` if a part of the message is out of range or unknown to this release.
    fn from_protobuf(message: Self::Protobuf) -> Option<Self>;

    /// Completes a value that was read from postcard.
    fn after_postcard(self) -> Self {
        self
    }

    fn encode(self, encoding: Encoding) -> Bytes {
        match encoding {
            Encoding::Legacy => encode(&self),
            Encoding::Protobuf => self.into_protobuf().to_body(),
        }
    }

    /// Decodes either encoding; `None` if the body is corrupt or has an unknown version.
    fn decode(body: &[u8]) -> Option<Self> {
        match Encoding::of(body) {
            Encoding::Legacy => decode(body).map(Self::after_postcard),
            Encoding::Protobuf => Self::from_protobuf(Body::from_body(body)?),
        }
    }
}

/// Asserts that bodies of older nodes are still read and written, and lose nothing in protobuf.
#[cfg(test)]
pub(crate) fn assert_compatible<T: Wire>(released: &[&[u8]]) {
    for body in released {
        let protobuf = T::decode(body).unwrap_or_else(|| panic!("{body:?} is unreadable")).encode(Encoding::Protobuf);
        assert_eq!(Encoding::of(&protobuf), Encoding::Protobuf);
        assert_eq!(T::decode(&protobuf).expect("it is readable").encode(Encoding::Legacy), *body);
    }
}
