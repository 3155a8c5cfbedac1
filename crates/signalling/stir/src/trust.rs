//! Validates a signer's certificate: its path to a trusted CA, its revocation and its TNAuthList (RFC 8226).

use crate::certificate::{Certificate, CertificateId};
use crate::failure::{LoadError, VerificationFailure};
use crate::list::{TrustList, TrustListKind};
use crate::path::{CERTIFICATE_INVALID, CertificatePath, CertificatePathSearch};
use crate::signature::KeyType;
use primitives::clock::Wall;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The trusted STI-CAs and the revoked certificates.
#[derive(Debug, Default)]
pub struct TrustStore {
    /// The one that expires last is first, so that a renewed root is preferred.
    anchors: Vec<Arc<Certificate>>,
    revoked: BTreeSet<CertificateId>,
    /// When the revocations are too old to rely on, so that no signature passes any more. `None` for never.
    pub deadline: Option<Wall>,
}

impl TrustStore {
    /// Trusts the CAs in a PEM file.
    ///
    /// # Errors
    /// Fails if there is none, or one is damaged.
    pub fn from_pem(pem: &[u8]) -> Result<Self, LoadError> {
        let (list, mut trust) = (TrustList::parse(TrustListKind::Authorities, pem)?, Self::default());
        list.verify(None, None, None)?;
        trust.add(&list);
        Ok(trust)
    }

    /// Adds the CAs or revocations of a list, which the caller has [verified](TrustList::verify) or trusts for its
    /// source.
    pub fn add(&mut self, list: &TrustList) {
        self.anchors.extend_from_slice(&list.authorities);
        self.anchors.sort_by_key(|anchor| Reverse(anchor.not_after));
        self.revoked.extend(list.revoked.iter().cloned());
    }

    /// Validates the contents of a certificate URL: the signer's certificate and its intermediates.
    pub(crate) fn validate(
        &self,
        chain: &[Arc<Certificate>],
        at: Option<Wall>,
    ) -> Result<CertificatePath, VerificationFailure> {
        let own = chain.iter().find(|certificate| certificate.is_ca != Some(true));
        let own = own.ok_or(if chain.is_empty() { VerificationFailure::Unavailable } else { CERTIFICATE_INVALID })?;
        let path = CertificatePathSearch { anchors: &self.anchors, intermediates: chain, revoked: &self.revoked, at }
            .path_of(own)?;
        if !own.has_provider_code() {
            return Err(VerificationFailure::Untrusted("signer's certificate has no service provider code"));
        }
        // A provider's subordinate CA may delegate only its own authority (RFC 8226 §9).
        let mut limits = path.iter().filter_map(|certificate| certificate.provider_codes.as_ref());
        if !limits.all(|limit| own.provider_codes.iter().flatten().all(|code| limit.contains(code))) {
            return Err(VerificationFailure::Untrusted("signer's certificate exceeds the authority of its CA"));
        }
        if own.key.kind != KeyType::P256 || !(own.usage.digital_signature() || own.usage.non_repudiation()) {
            return Err(VerificationFailure::Untrusted("signer's certificate has no key for ES256 signatures"));
        }
        Ok(path)
    }

    /// Validates a path that was valid under other lists, except for its expiry. A path that the change does not affect
    /// costs no signature check.
    pub(crate) fn revalidate(&self, path: &[Arc<Certificate>]) -> Result<CertificatePath, VerificationFailure> {
        let Some(anchor) = path.last() else { return Err(VerificationFailure::Unavailable) };
        let preferred = self.anchors.iter().find(|other| other.key.bytes == anchor.key.bytes);
        let is_unaffected = preferred.is_some_and(|preferred| preferred.signed.message == anchor.signed.message)
            && !path.iter().any(|certificate| self.revoked.contains(&certificate.id));
        if is_unaffected { Ok(path.to_vec()) } else { self.validate(path, None) }
    }
}
