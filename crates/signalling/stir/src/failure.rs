//! Why a call is not verified, and why a key or CA cannot be used.

/// Why a call's caller ID is not verified. The text is for CDRs and traces.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    /// There is no SHAKEN PASSporT.
    #[error("no signature")]
    Unsigned,
    /// The call was signed for the number in To and then retargeted without a `div` PASSporT. Forwarding and a replay
    /// look the same then, so the call counts as unsigned.
    #[error("call was forwarded without a signature")]
    Retargeted,
    /// The PASSporT is malformed, forged, or made for another call.
    #[error("{0}")]
    Invalid(&'static str),
    /// The PASSporT's time is too far from ours.
    #[error("signature is stale")]
    Stale,
    /// The signer's certificate could not be obtained.
    #[error("signer's certificate is unavailable")]
    Unavailable,
    /// The signer's certificate is not acceptable.
    #[error("{0}")]
    Untrusted(&'static str),
}

impl Failure {
    /// The status code that rejects the call (RFC 8224 §6.2.2).
    #[must_use]
    pub const fn code(self) -> u16 {
        match self {
            Self::Unsigned | Self::Retargeted => 428,
            Self::Unavailable => 436,
            Self::Untrusted(_) => 437,
            Self::Invalid(_) => 438,
            Self::Stale => 403,
        }
    }

    /// Whether there was nothing to verify, as opposed to a signature that failed.
    #[must_use]
    pub const fn is_unsigned(self) -> bool {
        matches!(self, Self::Unsigned | Self::Retargeted)
    }
}

/// A fault in a configured file, worded to follow the file's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unusable {
    /// The private key is unreadable, not P-256, or not that of the certificate.
    #[error("is not the unencrypted ECDSA P-256 key of the certificate; name the two that were made together")]
    Key,
    /// A certificate is unreadable.
    #[error("holds no certificate in PEM, or a damaged one; copy it again")]
    Certificate,
    /// The signing certificate lacks what verifiers require.
    #[error("has no service provider code (TNAuthList), so verifiers reject it; name the certificate from your STI-CA")]
    NotShaken,
    /// A revocation list is unreadable.
    #[error("is not a certificate revocation list in PEM or DER; copy it again")]
    Crl,
}
