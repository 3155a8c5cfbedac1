//! STIR/SHAKEN: signed caller IDs (RFC 8224, RFC 8225, RFC 8588) and their diversion (RFC 8946).
//!
//! A [`SignerVerifier`] holds a node's signing keys, the CAs that it trusts and the certificates that it has validated.
//! It fetches nothing: it names the URLs that it lacks, and is given their contents. Numbers are digits without `+`.

mod certificate;
mod chain;
mod failure;
mod key;
mod list;
mod name_constraints;
mod passport;
mod path;
mod policies;
mod service;
mod signature;
mod trust;

pub use chain::{Call, PassportChain, Passports};
pub use failure::{LoadError, VerificationFailure};
pub use key::{PassportSigningKey, origid};
pub use list::{TrustList, TrustListKind};
pub use passport::{Passport, is_other_type, is_x5u};
pub use service::SignerVerifier;
pub use trust::TrustStore;
