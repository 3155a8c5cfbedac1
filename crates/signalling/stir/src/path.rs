//! Finds and validates the path from a certificate to a trusted one (RFC 5280 §6.1).
//!
//! `webpki` cannot do this: it implements the profile of the web, and rejects certificates of approved STI-CAs.

use crate::certificate::{Certificate, CertificateId};
use crate::failure::VerificationFailure;
use primitives::clock::Wall;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most issuers tried for one path. Any caller can supply certificates that all name each other.
const MAX_ISSUERS_TRIED_PER_PATH: u32 = 32;

pub(crate) const CERTIFICATE_EXPIRED: VerificationFailure =
    VerificationFailure::Untrusted("signer's certificate has expired");
pub(crate) const CERTIFICATE_INVALID: VerificationFailure =
    VerificationFailure::Untrusted("signer's certificate is invalid");
const CERTIFICATE_VIOLATES_CONSTRAINT: VerificationFailure =
    VerificationFailure::Untrusted("signer's certificate violates a constraint");
const UNKNOWN_CA: VerificationFailure = VerificationFailure::Untrusted("signer's certificate is from an unknown CA");

/// A certificate, followed by its issuers up to a trusted one.
pub(crate) type CertificatePath = Vec<Arc<Certificate>>;

/// The inputs of a validation.
pub(crate) struct CertificatePathSearch<'a> {
    pub(crate) anchors: &'a [Arc<Certificate>],
    /// Untrusted certificates, in any order.
    pub(crate) intermediates: &'a [Arc<Certificate>],
    pub(crate) revoked: &'a BTreeSet<CertificateId>,
    /// `None` ignores validity periods.
    pub(crate) at: Option<Wall>,
}

impl CertificatePathSearch<'_> {
    pub(crate) fn path_of(&self, certificate: &Arc<Certificate>) -> Result<CertificatePath, VerificationFailure> {
        let mut budget = MAX_ISSUERS_TRIED_PER_PATH;
        self.extend(&[], certificate, &mut budget)
    }

    /// Completes a path that begins with `below` and continues with `certificate`.
    fn extend(
        &self,
        below: &[Arc<Certificate>],
        certificate: &Arc<Certificate>,
        budget: &mut u32,
    ) -> Result<CertificatePath, VerificationFailure> {
        let is_anchor = certificate.is_among(self.anchors);
        self.check(certificate)?;
        if let [leaf, cas @ ..] = below {
            // A certificate with which a CA changes its key does not count, and an old root has no basic constraints.
            let cas = cas.iter().filter(|ca| ca.subject != ca.id.issuer);
            let depth = cas.clone().count();
            let may_issue = certificate.is_ca.unwrap_or(is_anchor) && certificate.usage.key_cert_sign();
            if !may_issue || certificate.path_length.is_some_and(|most| depth > most as usize) {
                return Err(CERTIFICATE_INVALID);
            }
            if !cas.chain([leaf]).all(|subject| certificate.names.allow(&subject.names)) {
                return Err(CERTIFICATE_VIOLATES_CONSTRAINT);
            }
        }
        let path: CertificatePath = below.iter().chain([certificate]).cloned().collect();
        if is_anchor {
            let policies: Vec<_> = path.iter().rev().map(|certificate| &certificate.policies).collect();
            return if crate::policies::are_satisfied(&policies) {
                Ok(path)
            } else {
                Err(CERTIFICATE_VIOLATES_CONSTRAINT)
            };
        }
        let mut failure = UNKNOWN_CA;
        let known = self.anchors.iter().chain(self.intermediates);
        for issuer in known.filter(|issuer| issuer.subject == certificate.id.issuer && !issuer.is_among(&path)) {
            *budget = budget.checked_sub(1).ok_or(CERTIFICATE_INVALID)?;
            // The issuer is validated first, so that no time is spent on keys that the caller has made up.
            match self.extend(&path, issuer, budget) {
                Ok(complete) if certificate.signed.is_by(&issuer.key) => return Ok(complete),
                other if failure == UNKNOWN_CA => failure = other.err().unwrap_or(CERTIFICATE_INVALID),
                Ok(_) | Err(_) => {}
            }
        }
        Err(failure)
    }

    fn check(&self, certificate: &Certificate) -> Result<(), VerificationFailure> {
        if self.at.is_some_and(|at| at > certificate.not_after) {
            Err(CERTIFICATE_EXPIRED)
        } else if self.at.is_some_and(|at| at < certificate.not_before) {
            Err(VerificationFailure::Untrusted("signer's certificate is not valid yet"))
        } else if self.revoked.contains(&certificate.id) {
            Err(VerificationFailure::Untrusted("signer's certificate is revoked"))
        } else if certificate.has_unsupported_extension {
            Err(VerificationFailure::Untrusted("signer's certificate has an unsupported extension"))
        } else {
            Ok(())
        }
    }
}
