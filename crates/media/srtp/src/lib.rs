//! SRTP and SRTCP (RFC 3711, RFC 7714): protects and unprotects media packets in place, with keys from SDP (RFC 4568)
//! or from a DTLS handshake (RFC 5764).
//!
//! Ciphers and hashes come from maintained crates. Key derivation, packet layout and the replay window are implemented
//! here: a relay must renumber streams and search for the roll-over counter of a call that it takes over, and the
//! bindings to libsrtp2, which can set that counter, would add a C library to the packet path.
//!
//! Packet processing never allocates. This crate does not generate keys, read a clock or route packets.

mod cipher;
mod header;
mod index_snapshot;
mod keys;
mod protector;
mod rtcp;
mod streams;
mod suite;
mod transform;
mod unprotector;
mod window;

pub use index_snapshot::IndexSnapshot;
pub use keys::Keys;
pub use protector::Protector;
pub use suite::Suite;
pub use transform::MAX_TRAILER_BYTES;
pub use unprotector::Unprotector;

/// Keys that cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A suite that is not known (RFC 4568 §6.2, RFC 7714 §14.1).
    #[error(
        "unsupported crypto suite: use AES_CM_128_HMAC_SHA1_80, AES_CM_128_HMAC_SHA1_32, AEAD_AES_128_GCM or AEAD_AES_256_GCM"
    )]
    Suite,
    /// The key and salt have the wrong length for the suite.
    #[error("the suite needs {wanted} bytes of key and salt, but {given} were given")]
    Length {
        /// The length that the suite requires.
        wanted: usize,
        /// The length received.
        given: usize,
    },
    /// Not key parameters as in RFC 4568 §9.2, or several keys at once.
    #[error(
        "key parameters must be `inline:` and the key in base64, optionally followed by `|` lifetime and `|` MKI:length"
    )]
    Parameters,
}

/// Why a packet could not be protected or unprotected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PacketError {
    /// It is truncated, or not RTP or RTCP.
    #[error("the SRTP packet is truncated")]
    Malformed,
    /// Authentication failed: the packet is unencrypted, uses other keys, or was modified in transit.
    #[error("the SRTP packet has the wrong authentication tag")]
    Forged,
    /// Its index was already seen, or is too old for the replay window (RFC 3711 §3.3.2).
    #[error("the SRTP packet is a replay of an earlier one")]
    Repeated,
    /// The buffer has no room for the trailer, or the keys are exhausted (RFC 3711 §9.2).
    #[error(
        "cannot protect the packet: the buffer has no space for the authentication tag, or the SRTP key has reached its packet limit"
    )]
    Full,
}
