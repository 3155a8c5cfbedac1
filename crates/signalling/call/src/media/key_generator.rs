//! Derives our SRTP keys from a node secret with HKDF (RFC 5869). Keys must be unpredictable (RFC 4568 §6.1), and the
//! 64-bit state of the call's own generator is too small for that.

use crate::id::CallId;
use crate::settings::SrtpDerivationSecret;
use hkdf::Hkdf;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use srtp::{Keys, Suite};
use std::fmt;
use std::sync::Arc;

/// The longest master key with its salt, in bytes: AEAD_AES_256_GCM.
const MAX_MASTER_KEY_BYTES: usize = 44;

/// Generates the SRTP keys and ICE credentials of one call, never the same one twice.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MediaKeyGenerator {
    seed: [u8; 32],
    generated_count: u32,
    /// The fingerprint of this node's certificate.
    #[serde(skip)]
    fingerprint: Option<Arc<str>>,
}

impl fmt::Debug for MediaKeyGenerator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyMaker").field("made", &self.generated_count).finish_non_exhaustive()
    }
}

impl MediaKeyGenerator {
    /// Creates a generator for a call. The random value `rng` and the time distinguish it from other generators of
    /// the same call.
    pub(crate) fn new(secret: &SrtpDerivationSecret, call: CallId, rng: u64, now: Wall) -> Self {
        let mut seed = [0; 32];
        let info = [&b"media"[..], &call.to_bits().to_be_bytes(), &rng.to_be_bytes(), &now.0.to_be_bytes()].concat();
        expand_secret(secret.bytes(), &info, &mut seed);
        Self { seed, generated_count: 0, fingerprint: None }
    }

    /// Sets this node's certificate fingerprint.
    pub(crate) fn with_fingerprint(self, fingerprint: Option<Arc<str>>) -> Self {
        Self { fingerprint, ..self }
    }

    pub(super) fn fingerprint(&self) -> Option<&str> {
        self.fingerprint.as_deref()
    }

    /// Generates the next SRTP master key and salt for this suite.
    pub(crate) fn generate_srtp_keys(&mut self, suite: Suite) -> Keys {
        let mut material = [0; MAX_MASTER_KEY_BYTES];
        let length = suite.key_len() + suite.salt_len();
        self.fill_with_random_bytes(&mut material[..length]);
        Keys::from_bytes(suite, &material[..length]).expect("as long as the suite wants it")
    }

    /// Fills `out`, at most 8,160 bytes, with unpredictable bytes.
    pub(super) fn fill_with_random_bytes(&mut self, out: &mut [u8]) {
        self.generated_count = self.generated_count.wrapping_add(1);
        expand_secret(&self.seed, &self.generated_count.to_be_bytes(), out);
    }
}

fn expand_secret(secret: &[u8; 32], info: &[u8], out: &mut [u8]) {
    let source = Hkdf::<Sha256>::from_prk(secret).expect("as long as the hash");
    source.expand(info, out).expect("short enough");
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: CallId = CallId { shard: 1, epoch: 2, call: 3 };

    #[test]
    fn keys_are_unique_and_a_cloned_generator_repeats_them() {
        let key_generator =
            |secret: u8, rng| MediaKeyGenerator::new(&SrtpDerivationSecret::new([secret; 32]), CALL, rng, Wall(5));
        let mut keys = Vec::new();
        for mut key_generator in [key_generator(1, 1), key_generator(1, 2), key_generator(2, 1)] {
            let mut again = key_generator.clone();
            for suite in Suite::ALL {
                keys.push(key_generator.generate_srtp_keys(suite).to_sdes());
                assert_eq!(keys.last(), Some(&again.generate_srtp_keys(suite).to_sdes()));
            }
        }
        let made = keys.len();
        keys.sort_unstable();
        keys.dedup();
        assert_eq!(keys.len(), made);
    }

    #[test]
    fn secrets_are_not_shown() {
        let secret = SrtpDerivationSecret::new([0xab; 32]);
        let key_generator = MediaKeyGenerator::new(&secret, CALL, 1, Wall(1));
        assert_eq!(format!("{secret:?} {key_generator:?}"), "KeySecret(..) KeyMaker { made: 0, .. }");
    }
}
