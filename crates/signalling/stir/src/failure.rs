//! Why a call is not verified, and why a key or CA cannot be used.

/// Why a call's caller ID is not verified. The text is for CDRs and traces.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum VerificationFailure {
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
    /// The PASSporT's time or the Date header is too far from our time.
    #[error("signature is stale")]
    Stale,
    /// The signer's certificate could not be obtained.
    #[error("signer's certificate is unavailable")]
    Unavailable,
    /// The signer's certificate is not acceptable.
    #[error("{0}")]
    Untrusted(&'static str),
}

impl VerificationFailure {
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

    /// The reason phrase for [`Self::code`]; empty for the code's usual one.
    #[must_use]
    pub const fn phrase(self) -> &'static str {
        if matches!(self, Self::Stale) { "Stale Date" } else { "" }
    }

    /// The failure to report for a request whose headers fail in both ways. It is 436 only if all of them fail so (RFC
    /// 8224 §6.2.2), and a signature that may be valid outweighs invalid ones (§6.2.1).
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        let rank = |failure: Self| match failure {
            Self::Unsigned => 0,
            Self::Unavailable => 1,
            Self::Invalid(_) => 2,
            Self::Stale => 3,
            Self::Untrusted(_) => 4,
            Self::Retargeted => 5,
        };
        if rank(other) > rank(self) { other } else { self }
    }

    /// Whether there was nothing to verify, as opposed to a signature that failed.
    #[must_use]
    pub const fn is_unsigned(self) -> bool {
        matches!(self, Self::Unsigned | Self::Retargeted)
    }
}

/// A fault in a configured file or a downloaded list, worded to follow its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LoadError {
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
    /// A CRL was not signed by the issuer that it names.
    #[error("has a wrong signature; copy it again, or add its issuer's new certificate to `list_signers`")]
    Signature,
    /// No trusted certificate that may sign a list has signed it.
    #[error("is not signed by a trusted signer; add the certificate of its signer to `list_signers`")]
    UnknownSigner,
    /// A list of CAs has expired, or a CRL is dated in the future.
    #[error("has expired or is not valid yet; check its publisher and this node's clock")]
    NotCurrent,
    /// A list would replace a newer one, or an unsigned list a signed one.
    #[error("is older than the one in use, or is no longer signed; check its publisher")]
    Superseded,
    /// A delta CRL would replace a complete one.
    #[error("is a delta CRL; name the complete one")]
    Delta,
}
