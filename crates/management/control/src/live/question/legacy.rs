//! The form of the queries for nodes before protocol 14: tagged, versioned JSON in a message of [`mesh::Kind::Query`].
//!
//! The serde attributes of [`Question`](super::Question) and [`Answer`](super::Answer) define the fields.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    #[serde(flatten)]
    what: T,
}

/// Encodes a query or a reply; `None` if it has no JSON form.
pub(crate) fn encode<T: Serialize>(what: &T) -> Option<Bytes> {
    serde_json::to_vec(&Versioned { version: VERSION, what }).ok().map(Bytes::from)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let read: Versioned<T> = serde_json::from_slice(bytes).ok()?;
    (read.version <= VERSION).then_some(read.what)
}

pub(super) mod as_base64 {
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;
    use bytes::Bytes;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(de::Error::custom)
    }
}
