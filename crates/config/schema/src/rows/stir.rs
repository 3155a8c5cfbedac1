//! `[trunk.stir]`: a trunk's STIR/SHAKEN policy (RFC 8224, RFC 8588).

use super::{Name, words};
use crate::column::syntax::{BOOLEAN_SYNTAX, NAME_SYNTAX, keyword, seconds};
use crate::column::table::table;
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

words! {
    /// The header whose number a signature covers, if both have one.
    SignedCaller {
        /// P-Asserted-Identity, as in SHAKEN.
        Asserted = "asserted",
        /// From, as in France.
        From = "from",
    }
}

table! {
    /// The trunk's [STIR/SHAKEN](../routing/stir-shaken.md) policy.
    #[section(heading = "`[trunk.stir]`")]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Stir {
        /// Signs calls to the trunk with this key of [`[stir]`](node-toml.md#stir) in node.toml, unless they are
        /// already signed.
        sign: Option<Name> = NAME_SYNTAX.optional(),
        /// Whether calls to the trunk carry the verification result, as `verstat` in P-Asserted-Identity.
        verstat: bool = BOOLEAN_SYNTAX.or(Stir::DEFAULT.verstat),
        /// The attestation of calls from the trunk whose caller ID is not its account's. If unset,
        /// [B or C](../routing/stir-shaken.md#attestation).
        attestation: Option<Attestation> = keyword().optional(),
        /// [Verifies](../routing/stir-shaken.md#verification) calls from the trunk. `mark` rejects none,
        /// `reject_invalid` those that fail, and `require` also unsigned ones.
        verify: Verification = keyword().or(Stir::DEFAULT.verify),
        /// How far the Date header and the time in a signature may be from the node's clock.
        max_age_seconds: u32 = seconds(1..=3600).or(Stir::DEFAULT.max_age_seconds),
        /// The caller's number that is signed and verified if From and P-Asserted-Identity differ. If unset,
        /// `asserted`. France uses `from`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        orig: Option<SignedCaller> = keyword().optional().since(18),
        /// Whether the `verstat` in calls to the trunk has the verified attestation, as in `TN-Validation-Passed-B`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        verstat_attestation: bool = BOOLEAN_SYNTAX.or(false).since(18),
    }
}

impl Stir {
    /// The policy of a trunk that sets none. The age is that of RFC 8224 §6.2.
    pub const DEFAULT: &'static Self = &Self {
        sign: None,
        verstat: true,
        attestation: None,
        verify: Verification::Off,
        max_age_seconds: 60,
        orig: None,
        verstat_attestation: false,
    };
}
