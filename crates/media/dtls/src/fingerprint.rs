//! The fingerprint that identifies a self-signed certificate: `a=fingerprint` (RFC 8122 §5).

use serde::{Deserialize, Serialize};
use sha1::Sha1;
use sha2::{Digest as _, Sha224, Sha256, Sha384, Sha512};
use std::fmt;
use std::str::FromStr;

/// The hash functions of RFC 8122 that are still usable, weakest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum HashAlgorithm {
    /// `sha-1`, used by old phones.
    Sha1,
    /// `sha-224`.
    Sha224,
    /// `sha-256`, supported by all peers.
    Sha256,
    /// `sha-384`.
    Sha384,
    /// `sha-512`.
    Sha512,
}

impl HashAlgorithm {
    const ALL: [Self; 5] = [Self::Sha1, Self::Sha224, Self::Sha256, Self::Sha384, Self::Sha512];

    const fn name(self) -> &'static str {
        match self {
            Self::Sha1 => "sha-1",
            Self::Sha224 => "sha-224",
            Self::Sha256 => "sha-256",
            Self::Sha384 => "sha-384",
            Self::Sha512 => "sha-512",
        }
    }

    fn digest(self, data: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha1 => Sha1::digest(data).to_vec(),
            Self::Sha224 => Sha224::digest(data).to_vec(),
            Self::Sha256 => Sha256::digest(data).to_vec(),
            Self::Sha384 => Sha384::digest(data).to_vec(),
            Self::Sha512 => Sha512::digest(data).to_vec(),
        }
    }
}

/// The hash of a certificate. It is read from, and written as, the value of `a=fingerprint`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Fingerprint {
    hash: HashAlgorithm,
    digest: Vec<u8>,
}

impl Fingerprint {
    /// Computes the fingerprint of a DER certificate.
    #[must_use]
    pub fn of(hash: HashAlgorithm, certificate: &[u8]) -> Self {
        Self { hash, digest: hash.digest(certificate) }
    }

    /// The hash function of this fingerprint.
    #[must_use]
    pub const fn hash(&self) -> HashAlgorithm {
        self.hash
    }

    pub(crate) fn is_of(&self, certificate: &[u8]) -> bool {
        self.digest == self.hash.digest(certificate)
    }
}

/// A malformed or unsupported fingerprint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FingerprintError {
    /// A hash that is too weak, or unknown.
    #[error("unsupported fingerprint hash: use sha-256")]
    Hash,
    /// The digest is not colon-separated hexadecimal of the hash's length.
    #[error("a fingerprint must be a hash name, a space, and colon-separated hexadecimal bytes")]
    Digest,
}

impl FromStr for Fingerprint {
    type Err = FingerprintError;

    fn from_str(value: &str) -> Result<Self, Self::Err> {
        let (name, digits) = value.trim().split_once(' ').ok_or(FingerprintError::Digest)?;
        let hash = HashAlgorithm::ALL.into_iter().find(|hash| hash.name().eq_ignore_ascii_case(name));
        let hash = hash.ok_or(FingerprintError::Hash)?;
        let is_byte = |two: &&str| two.len() == 2 && two.bytes().all(|digit| digit.is_ascii_hexdigit());
        let byte = |two| Some(two).filter(is_byte).and_then(|two| u8::from_str_radix(two, 16).ok());
        let digest: Option<Vec<u8>> = digits.trim().split(':').map(byte).collect();
        let digest = digest.filter(|digest| digest.len() == hash.digest(&[]).len()).ok_or(FingerprintError::Digest)?;
        Ok(Self { hash, digest })
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.hash.name())?;
        for (index, byte) in self.digest.iter().enumerate() {
            write!(f, "{}{byte:02X}", if index == 0 { ' ' } else { ':' })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_of_each_hash_survives_a_round_trip() {
        for hash in HashAlgorithm::ALL {
            let of = Fingerprint::of(hash, b"certificate");
            assert_eq!(of.to_string().parse(), Ok(of.clone()));
            assert_eq!(of.to_string().to_lowercase().parse(), Ok(of.clone()));
            assert!(of.is_of(b"certificate") && !of.is_of(b"another"));
        }
    }

    #[test]
    fn invalid_fingerprint_is_rejected() {
        for (value, why) in [
            ("sha-1", FingerprintError::Digest),
            ("sha-1 4A:AD", FingerprintError::Digest),
            ("sha-1 +A:AD:B9:B1:3F:82:18:3B:54:02:12:DF:3E:5D:49:6B:19:E5:7C:AB", FingerprintError::Digest),
            ("md5 4A:AD:B9:B1:3F:82:18:3B:54:02:12:DF:3E:5D:49:6B", FingerprintError::Hash),
        ] {
            assert_eq!(value.parse::<Fingerprint>(), Err(why), "{value}");
        }
    }
}
