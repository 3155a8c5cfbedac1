//! A JSON object with a `version` field, in a message of kind 6.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const LEGACY_QUERY_VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct VersionedQuery<T> {
    version: u32,
    #[serde(flatten)]
    what: T,
}

/// Encodes a query or a reply; `None` if it has no JSON form.
pub fn encode<T: Serialize>(what: &T) -> Option<Bytes> {
    serde_json::to_vec(&VersionedQuery { version: LEGACY_QUERY_VERSION, what }).ok().map(Bytes::from)
}

/// Decodes a query or a reply; `None` if it is malformed or has a newer version.
#[must_use]
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let read: VersionedQuery<T> = serde_json::from_slice(bytes).ok()?;
    (read.version <= LEGACY_QUERY_VERSION).then_some(read.what)
}

/// Bytes within JSON, for `#[serde(with)]`.
pub mod as_base64 {
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;
    use bytes::Bytes;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    /// Writes padded Base64.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
    }

    /// Reads padded Base64.
    ///
    /// # Errors
    /// The value is not a string in Base64.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(de::Error::custom)
    }
}
