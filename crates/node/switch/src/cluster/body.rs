//! The encoding of inter-node message bodies: a version byte, then postcard or protobuf. Unknown versions are
//! rejected.

use bytes::Bytes;
use proto::{Body, Convert, Encoding};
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

/// Encodes `value` as the body of an inter-node message.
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

/// Decodes the body of an inter-node message; `None` if it is corrupt or has another version.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (version, rest) = bytes.split_first()?;
    if *version != VERSION {
        return None;
    }
    postcard::from_bytes(rest).ok()
}

/// Encodes a value that also has the protobuf form `W`.
pub(crate) fn encode_as<W: Body, T: Convert<W> + Serialize>(value: T, encoding: Encoding) -> Bytes {
    match encoding {
        Encoding::Legacy => encode(&value),
        Encoding::Protobuf => T::into_wire(value).to_body(),
    }
}

/// Decodes a body from [`encode_as`].
pub(crate) fn decode_either<W: Body, T: Convert<W> + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    match Encoding::of(bytes) {
        Encoding::Legacy => decode(bytes),
        Encoding::Protobuf => T::from_wire(W::from_body(bytes)?),
    }
}
