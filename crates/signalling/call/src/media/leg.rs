//! The negotiated SDP of one leg. Its formats, SDES keys and DTLS parameters are read from its two descriptions.

use super::AllowedCodecs;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize as _, Serializer};
use sip::sdp::LocalDescription;

/// What has been negotiated with one party. It is replaced together with that party.
#[derive(Clone, Debug)]
pub(crate) struct LegMedia {
    /// The last SDP sent to the party.
    pub(super) local: LocalDescription,
    /// The last negotiated SDP received from it.
    pub(crate) remote: Option<Bytes>,
    /// The codecs that it may be offered. A node that takes over reads them from the tables.
    pub(super) codecs: AllowedCodecs,
    /// The bits of the codecs that it has offered earlier. A checkpoint stores them in its extension block.
    pub(crate) dropped_codecs: u8,
    /// If the media bypasses the relay: the last SDP sent to the party, once that may differ from the other party's
    /// last. A checkpoint stores it in its extension block.
    pub(crate) last_bypass_sdp: Option<Box<Bytes>>,
}

impl Default for LegMedia {
    fn default() -> Self {
        Self::new(0)
    }
}

impl LegMedia {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            local: LocalDescription::new(seed),
            remote: None,
            codecs: None,
            dropped_codecs: 0,
            last_bypass_sdp: None,
        }
    }
}

/// Writes both legs in the fixed order of a checkpoint.
pub(super) fn serialize<S: Serializer>([a, b]: &[LegMedia; 2], to: S) -> Result<S::Ok, S::Error> {
    (&a.local, &b.local, &a.remote, &b.remote).serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<[LegMedia; 2], D::Error> {
    let (to_a, to_b, of_a, of_b) = Deserialize::deserialize(from)?;
    Ok([(to_a, of_a), (to_b, of_b)].map(|(local, remote)| LegMedia { local, remote, ..LegMedia::new(0) }))
}
