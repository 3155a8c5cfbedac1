//! The registrar (RFC 3261 §10.3): the contacts bound to each address of record, with their flows and expiry.
//!
//! [`Aor`] is the state machine for one address of record. [`Registrar`] stores the idle ones as compact [`Row`]s and
//! tracks their expiry in an [`ExpiryWheel`]. Pure: no sockets or clock. Digests are verified elsewhere, and requests
//! carry an already authenticated username.

mod aor;
mod binding;
mod edge_outages;
mod registrar;
mod request;
mod row;
mod uri_comparison;
mod wheel;

pub use aor::owner_of;
pub use aor::{Aor, Effect};
pub use binding::Binding;
pub use edge_outages::EdgeOutages;
pub use registrar::Registrar;
pub use request::{Contact, Contacts, ListedBinding, Register, RegisterResponse, Reject};
pub use row::{Row, VersionStamp};
pub use uri_comparison::same_uri;
pub use wheel::ExpiryWheel;

/// Longest Contact URI, Path or instance, in bytes.
pub const MAX_URI_BYTES: usize = 1024;
/// Longest Call-ID, in bytes.
pub const MAX_CALL_ID_BYTES: usize = 256;
/// Maximum stored length of a User-Agent, in bytes.
pub const MAX_USER_AGENT_BYTES: usize = 128;

/// The shortest expiry that [`Limits::shorten_permille`] applies to, in seconds.
pub const MIN_SHORTENED_EXPIRY_SECONDS: u32 = 900;

/// How a new contact is handled when an AoR is at its contact limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum ContactOverflowPolicy {
    /// Reject the request.
    Refuse,
    /// Evict the least recently refreshed binding, so that a phone with a new port after a restart can still register.
    ReplaceOldest,
}

/// Registration limits per AoR.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Maximum number of contacts.
    pub max_contacts: usize,
    /// Shortest expiry granted, in seconds; shorter ones are answered with 423.
    pub min_expires: u32,
    /// Longest expiry granted, in seconds; longer ones are shortened.
    pub max_expires: u32,
    /// The expiry granted if the request has none, in seconds.
    pub default_expires: u32,
    /// By how many thousandths a requested expiry of [`MIN_SHORTENED_EXPIRY_SECONDS`] seconds or more is shortened. A
    /// different value for each request keeps phones that registered together from refreshing together.
    pub shorten_permille: u16,
    /// The policy when `max_contacts` is exceeded.
    pub overflow: ContactOverflowPolicy,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_contacts: 10,
            min_expires: 60,
            max_expires: 7200,
            default_expires: 3600,
            shorten_permille: 0,
            overflow: ContactOverflowPolicy::ReplaceOldest,
        }
    }
}

/// Why a row cannot be stored or read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The stored bindings are not in a format that this version wrote.
    #[error("a stored registration cannot be decoded")]
    Row,
    /// The limit on idle addresses of record is reached.
    #[error("the limit on the number of registrations is reached")]
    Full,
}
