//! The SRTP keys that a handshake produces.

use std::fmt;

/// The SRTP protection profiles that a handshake can select (RFC 5764 §4.1.2, RFC 7714 §14.2).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SrtpSuite {
    /// AES-128 in counter mode with an 80-bit HMAC-SHA1 tag.
    AesCm128HmacSha1_80,
    /// AES-GCM with 128 bits.
    AeadAes128Gcm,
    /// AES-GCM with 256 bits.
    AeadAes256Gcm,
}

impl SrtpSuite {
    /// The suite's name in `a=crypto` (RFC 4568 §6.2, RFC 7714 §14.2).
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::AesCm128HmacSha1_80 => "AES_CM_128_HMAC_SHA1_80",
            Self::AeadAes128Gcm => "AEAD_AES_128_GCM",
            Self::AeadAes256Gcm => "AEAD_AES_256_GCM",
        }
    }

    /// The lengths of the master key and salt, in bytes.
    #[must_use]
    pub const fn lengths(self) -> (usize, usize) {
        match self {
            Self::AesCm128HmacSha1_80 => (16, 14),
            Self::AeadAes128Gcm => (16, 12),
            Self::AeadAes256Gcm => (32, 12),
        }
    }
}

/// The master keys of both directions, each followed by its salt.
#[derive(Clone, PartialEq, Eq)]
pub struct SrtpMasterKeys {
    /// The suite that the keys are for.
    pub suite: SrtpSuite,
    /// The master key and salt for packets that we send.
    pub ours: Vec<u8>,
    /// The master key and salt for packets that the peer sends.
    pub theirs: Vec<u8>,
}

impl SrtpMasterKeys {
    /// Splits the exported keying material: client key, server key, client salt, server salt (RFC 5764 §4.2). `None` if
    /// its length is wrong.
    pub(crate) fn of_export(suite: SrtpSuite, export: &[u8], we_are_client: bool) -> Option<Self> {
        let (key, salt) = suite.lengths();
        if export.len() != 2 * (key + salt) {
            return None;
        }
        let (keys, salts) = export.split_at(2 * key);
        let client = [&keys[..key], &salts[..salt]].concat();
        let server = [&keys[key..], &salts[salt..]].concat();
        let (ours, theirs) = if we_are_client { (client, server) } else { (server, client) };
        Some(Self { suite, ours, theirs })
    }
}

impl fmt::Debug for SrtpMasterKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("suite", &self.suite).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exported_keys_are_split_by_role_and_hidden_from_debug() {
        let export: Vec<u8> = (0..60).collect();
        let of_client = SrtpMasterKeys::of_export(SrtpSuite::AesCm128HmacSha1_80, &export, true).expect("60 bytes");
        assert_eq!(of_client.ours, (0..16).chain(32..46).collect::<Vec<u8>>());
        assert_eq!(of_client.theirs, (16..32).chain(46..60).collect::<Vec<u8>>());
        let of_server = SrtpMasterKeys::of_export(SrtpSuite::AesCm128HmacSha1_80, &export, false).expect("60 bytes");
        assert_eq!((of_server.ours, of_server.theirs), (of_client.theirs.clone(), of_client.ours.clone()));
        assert_eq!(SrtpMasterKeys::of_export(SrtpSuite::AeadAes128Gcm, &export, true), None);
        assert!(!format!("{of_client:?}").contains("33"));
    }
}
