//! A version byte, then postcard. Registrations are stored in the same form.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

const LEGACY_POSTCARD_VERSION: u8 = 1;
/// Most messages fit without reallocation.
const TYPICAL_MESSAGE_BYTES: usize = 512;

/// Encodes a message.
///
/// # Panics
/// If the type has no postcard form.
pub fn encode<T: Serialize>(value: &T) -> Bytes {
    let mut body = Vec::with_capacity(TYPICAL_MESSAGE_BYTES);
    body.push(LEGACY_POSTCARD_VERSION);
    postcard::to_extend(value, body).expect("plain data can always be written").into()
}

/// Decodes a message; `None` if it is corrupt or has another version.
#[must_use]
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    postcard::from_bytes(body.strip_prefix(&[LEGACY_POSTCARD_VERSION])?).ok()
}
