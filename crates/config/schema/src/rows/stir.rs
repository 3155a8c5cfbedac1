//! `[trunk.stir]`: a trunk's STIR/SHAKEN policy (RFC 8224, RFC 8588).

use super::{Name, words};
use serde::{Deserialize, Serialize};

words! {
    /// What the signer knows of a caller (RFC 8588 §4).
    Attestation {
        /// Full: the caller is our customer and may use the number.
        A = "A",
        /// Partial: the caller is our customer, but its right to the number is not established.
        B = "B",
        /// Gateway: we know only where the call entered our network.
        C = "C",
    }
}

words! {
    /// Whether the signatures of a trunk's calls are verified, and which calls are rejected.
    Verification {
        /// Do not verify.
        Off = "off",
        /// Verify and report the result, but reject no call.
        Mark = "mark",
        /// Reject calls whose signature fails verification.
        RejectInvalid = "reject_invalid",
        /// Also reject unsigned calls.
        Require = "require",
    }
}

/// A trunk's STIR/SHAKEN policy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stir {
    /// The key in node.toml that signs calls to the trunk; `None` signs none.
    pub sign: Option<Name>,
    /// Whether calls to the trunk carry the verification result.
    pub verstat: bool,
    /// The attestation of calls from the trunk whose number does not belong to its account.
    pub attestation: Option<Attestation>,
    /// The verification of calls from the trunk.
    pub verify: Verification,
    /// How far a signature's time may be from ours, in seconds.
    pub max_age_seconds: u32,
}

impl Stir {
    /// The policy of a trunk that sets none. The age is that of RFC 8224 §6.2.
    pub const DEFAULT: &'static Self =
        &Self { sign: None, verstat: true, attestation: None, verify: Verification::Off, max_age_seconds: 60 };
}
