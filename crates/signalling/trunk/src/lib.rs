//! Per-trunk logic that outlives a call: local and cluster-wide capacity, gateway health, number translation, caller
//! ID, screening, and registration with the carrier.
//!
//! Pure: no sockets, clock or randomness. Time is passed in as [`primitives::clock::Instant`], and randomness as a
//! seed. The state machines return the messages to send as effects.

mod bucket;
pub mod caller;
pub mod capacity;
pub mod cause;
pub mod gateway;
pub mod pacing;
pub mod quota;
pub mod reachability;
pub mod registration;
mod rng;
pub mod screening;
pub mod starvation;
pub mod translate;
pub mod uplink;

pub use caller::OutgoingCallerIdentity;
pub use capacity::StandaloneCapacity;
pub use cause::AttemptFailure;
pub use gateway::{Gateway, GatewaySet};
pub use quota::CapacityRefusal;
pub use registration::Registration;

/// A SIP rejection: the final response and its Q.850 cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reject {
    /// Status code (RFC 3261 §21).
    pub code: u16,
    /// The Q.850 cause, for the Reason header (RFC 3326) and the CDR.
    pub q850: u8,
    /// A short reason for the CDR. It never contains a phone number.
    pub reason: &'static str,
}
