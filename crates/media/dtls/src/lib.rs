//! The WebRTC media setup: connectivity checks (ICE, RFC 8445) and the handshake that produces the SRTP keys
//! (DTLS-SRTP, RFC 5763 and 5764).
//!
//! An [`Endpoint`] is one local port facing one peer. It takes datagrams and the time, and produces datagrams, the
//! peer's nominated address, and the keys or a failure. Our address is reachable by the peer, so we implement ICE lite,
//! which answers checks and sends none (RFC 8445 §2.5).
//!
//! Randomness is the one input that is not passed in. Handshake secrets come from the system's random source, because
//! anyone who could replay a handshake would know its keys. This crate opens no socket, reads no clock, and leaves SRTP
//! and all cryptography to other crates.

mod action;
mod association;
pub mod binding;
mod credentials;
mod dtls12;
mod dtls13;
mod endpoint;
mod failure;
mod fingerprint;
mod hello;
mod ice_agent;
mod identity;
mod keys;
mod sdp_parameters;
mod settings;
#[cfg(test)]
mod tests;

pub use credentials::IceCredentials;
pub use endpoint::{Endpoint, EndpointOutput, SETUP_TIMEOUT};
pub use failure::KeyExchangeError;
pub use fingerprint::{Fingerprint, FingerprintError, HashAlgorithm};
pub use identity::{Identity, IdentityError};
pub use keys::{SrtpMasterKeys, SrtpSuite};
pub use sdp_parameters::SdpParameters;

/// Whether a datagram is for an [`Endpoint`]: STUN or DTLS by its first byte (RFC 7983 §7). All others are RTP, RTCP or
/// invalid.
#[must_use]
pub fn takes(datagram: &[u8]) -> bool {
    is_stun(datagram) || is_dtls(datagram)
}

fn is_stun(datagram: &[u8]) -> bool {
    matches!(datagram.first(), Some(0..=3))
}

fn is_dtls(datagram: &[u8]) -> bool {
    matches!(datagram.first(), Some(20..=63))
}
