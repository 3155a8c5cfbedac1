//! Validates a signer's certificate: its path to a trusted CA, its revocation and its TNAuthList (RFC 8226).

use crate::failure::{Failure, Unusable};
use primitives::clock::Wall;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, TrustAnchor, UnixTime};
use std::collections::BTreeSet;
use std::time::Duration;
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};
use x509_parser::asn1_rs::{Any, Class, FromDer as _, Oid, Tag, oid};
use x509_parser::prelude::{GeneralName, RevokedCertificate, X509Certificate};
use x509_parser::{parse_x509_certificate, parse_x509_crl};

/// The extension that says which calls a certificate may sign (RFC 8226 §9).
const TN_AUTH_LIST: Oid<'static> = oid!(1.3.6.1.5.5.7.1.26);
/// The extension that names the issuer of an entry in an indirect CRL (RFC 5280 §5.3.3).
const CERTIFICATE_ISSUER: Oid<'static> = oid!(2.5.29.29);

const MALFORMED: Failure = Failure::Untrusted("signer's certificate is malformed");

/// The trusted STI-CAs and the certificates that they have revoked.
#[derive(Debug, Default)]
pub struct Trust {
    anchors: Vec<TrustAnchor<'static>>,
    /// Issuer names in DER, with serial numbers.
    revoked: BTreeSet<(Vec<u8>, Vec<u8>)>,
}

/// A validated certificate.
#[derive(Clone, Debug)]
pub(crate) struct Signer {
    pub(crate) public_key: Box<[u8]>,
    /// When the first certificate of its path expires.
    pub(crate) expires: Wall,
}

/// SHAKEN certificates have no extended key usage.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

impl Trust {
    /// Trusts the CAs in a PEM file.
    ///
    /// # Errors
    /// Fails if there is none, or one is damaged.
    pub fn from_pem(pem: &[u8]) -> Result<Self, Unusable> {
        let anchor = |der: &CertificateDer<'_>| Some(webpki::anchor_from_trusted_cert(der).ok()?.to_owned());
        let anchors = certificates(pem).and_then(|all| all.iter().map(anchor).collect());
        Ok(Self { anchors: anchors.ok_or(Unusable::Certificate)?, revoked: BTreeSet::new() })
    }

    /// Adds the revocation lists in a PEM file, or one in DER. Like the CAs, they are trusted as the operator's files.
    /// `webpki` is not used for them, because it rejects indirect lists such as that of the US policy administrator.
    ///
    /// # Errors
    /// Fails if a list is damaged.
    pub fn revoke(&mut self, file: &[u8]) -> Result<(), Unusable> {
        let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(file).collect();
        let mut lists = lists.map_err(|_| Unusable::Crl)?;
        if lists.is_empty() {
            lists.push(file.into());
        }
        for der in &lists {
            let (_, list) = parse_x509_crl(der).map_err(|_| Unusable::Crl)?;
            let mut issuer = list.issuer().as_raw().to_vec();
            for entry in list.iter_revoked_certificates() {
                // An entry's issuer also applies to the entries that follow it.
                issuer = issuer_of(entry).unwrap_or(issuer);
                self.revoked.insert((issuer.clone(), entry.raw_serial().to_vec()));
            }
        }
        Ok(())
    }

    /// Validates the contents of a certificate URL: the signer's certificate and then its intermediates, in PEM.
    pub(crate) fn validate(&self, pem: &[u8], at: Wall) -> Result<Signer, Failure> {
        let all = certificates(pem).ok_or(Failure::Unavailable)?;
        let (own, intermediates) = all.split_first().ok_or(Failure::Unavailable)?;
        let end_entity = EndEntityCert::try_from(own).map_err(refusal)?;
        let (algorithms, time) =
            (webpki::ALL_VERIFICATION_ALGS, UnixTime::since_unix_epoch(Duration::from_millis(at.0)));
        let path = end_entity
            .verify_for_usage(algorithms, &self.anchors, intermediates, time, AnyUsage, None, None)
            .map_err(refusal)?;
        let mut expires = Wall(u64::MAX);
        for der in path.intermediate_certificates().map(webpki::Cert::der).chain([own.clone()]) {
            let (_, certificate) = parse_x509_certificate(&der).map_err(|_| MALFORMED)?;
            if self.revoked.contains(&(certificate.issuer().as_raw().to_vec(), certificate.raw_serial().to_vec())) {
                return Err(Failure::Untrusted("signer's certificate is revoked"));
            }
            expires = expires.min(expiry(&certificate));
        }
        let (_, own) = parse_x509_certificate(own).map_err(|_| MALFORMED)?;
        if !has_provider_code(&own) {
            return Err(Failure::Untrusted("signer's certificate has no service provider code"));
        }
        Ok(Signer { public_key: own.public_key().subject_public_key.data.as_ref().into(), expires })
    }
}

/// The certificates in a PEM file; `None` if there is none, or the file is cut off.
fn certificates(pem: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().ok().filter(|all| !all.is_empty())
}

#[allow(clippy::wildcard_enum_match_arm, clippy::needless_pass_by_value, reason = "an adapter for a foreign error")]
fn refusal(error: webpki::Error) -> Failure {
    match error {
        webpki::Error::UnknownIssuer => Failure::Untrusted("signer's certificate is from an unknown CA"),
        webpki::Error::CertExpired { .. } => Failure::Untrusted("signer's certificate has expired"),
        webpki::Error::CertNotValidYet { .. } => Failure::Untrusted("signer's certificate is not valid yet"),
        _ => Failure::Untrusted("signer's certificate is invalid"),
    }
}

/// The end of a certificate's validity.
pub(crate) fn expiry(certificate: &X509Certificate<'_>) -> Wall {
    let seconds = u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0);
    Wall(seconds.saturating_mul(1000))
}

/// Whether the TNAuthList begins with a service provider code, which entitles its holder to sign for any number. A
/// certificate for single numbers is a delegate certificate, and may not sign a SHAKEN PASSporT.
pub(crate) fn has_provider_code(certificate: &X509Certificate<'_>) -> bool {
    let list = certificate.extensions().iter().find(|extension| extension.oid == TN_AUTH_LIST);
    let entry = list.and_then(|list| Any::from_der(Any::from_der(list.value).ok()?.1.data).ok());
    entry.is_some_and(|(_, entry)| entry.class() == Class::ContextSpecific && entry.tag() == Tag(0))
}

fn issuer_of(entry: &RevokedCertificate<'_>) -> Option<Vec<u8>> {
    let extension = entry.extensions().iter().find(|extension| extension.oid == CERTIFICATE_ISSUER)?;
    let mut names = Any::from_der(extension.value).ok()?.1.data;
    loop {
        let (rest, name) = GeneralName::from_der(names).ok()?;
        if let GeneralName::DirectoryName(name) = name {
            return Some(name.as_raw().to_vec());
        }
        names = rest;
    }
}
