//! Digest authentication (RFC 3261 §22, RFC 7616, RFC 8760), as both server and client.
//!
//! [`Challenger`] issues challenges statelessly, using signed nonces. [`Challenge`] answers a peer's challenge.
//! `auth-int` and the `-sess` algorithms are neither offered nor answered: no phone or carrier uses them, and a B2BUA
//! rewrites the body that `auth-int` protects.
//!
//! rsip's typed headers are not used, because they keep neither the raw text of quoted values nor unknown parameters,
//! and a digest is computed over the raw text.

mod challenger;
mod client;
mod credentials;
mod params;
mod response;

pub use challenger::{Challenger, DigestVerdict};
pub use client::{Challenge, answer};
pub use credentials::Credentials;
pub use primitives::secret::{DigestAlgorithm, Ha1};

#[cfg(test)]
mod tests;
