//! Hashed digest credentials (HA1), the only form in which we store passwords, and their hash algorithms (RFC 8760).

use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use std::fmt;

/// A digest hash algorithm (RFC 8760 §2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash, Serialize, Deserialize)]
pub enum DigestAlgorithm {
    /// `MD5`, which every phone still supports.
    #[default]
    Md5,
    /// `SHA-256`.
    Sha256,
}

impl DigestAlgorithm {
    /// The `algorithm` parameter values of MD5 and SHA-256, the weaker first.
    pub const TOKENS: &'static [&'static str] = &[Self::Md5.token(), Self::Sha256.token()];

    /// Parses a token case-insensitively; `None` if the algorithm is unsupported.
    #[must_use]
    pub fn of_token(token: &str) -> Option<Self> {
        [Self::Md5, Self::Sha256].into_iter().find(|known| known.token().eq_ignore_ascii_case(token))
    }

    /// The token of the `algorithm` parameter.
    #[must_use]
    pub const fn token(self) -> &'static str {
        match self {
            Self::Md5 => "MD5",
            Self::Sha256 => "SHA-256",
        }
    }

    /// The lower-case hexadecimal hash of `data`.
    #[must_use]
    pub fn hex(self, data: &[u8]) -> String {
        match self {
            Self::Md5 => hex(&Md5::digest(data)),
            Self::Sha256 => hex(&Sha256::digest(data)),
        }
    }
}

/// `H(username:realm:password)` under both algorithms: enough to verify a digest, and not the password (RFC 7616
/// §3.4.2).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ha1 {
    /// The HA1 under MD5, as 32 hexadecimal digits.
    pub md5: String,
    /// The HA1 under SHA-256, as 64 hexadecimal digits; absent when only an MD5 value was given.
    pub sha256: Option<String>,
}

impl Ha1 {
    /// Hashes a plaintext password.
    #[must_use]
    pub fn of_password(username: &str, realm: &str, password: &str) -> Self {
        let secret = format!("{username}:{realm}:{password}");
        Self {
            md5: DigestAlgorithm::Md5.hex(secret.as_bytes()),
            sha256: Some(DigestAlgorithm::Sha256.hex(secret.as_bytes())),
        }
    }

    /// The HA1 for `algorithm`, if it is stored.
    #[must_use]
    pub fn under(&self, algorithm: DigestAlgorithm) -> Option<&str> {
        match algorithm {
            DigestAlgorithm::Md5 => Some(&self.md5),
            DigestAlgorithm::Sha256 => self.sha256.as_deref(),
        }
    }
}

/// Omits the value, which is as sensitive as the password.
impl fmt::Debug for Ha1 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ha1(..)")
    }
}

/// Bytes as lower-case hexadecimal digits.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    const HEX_DIGITS: &[u8; 16] = b"0123456789abcdef";
    bytes.iter().flat_map(|b| [b >> 4, b & 15]).map(|nibble| char::from(HEX_DIGITS[usize::from(nibble)])).collect()
}
