//! Reads from an X.509 certificate what its validation needs (RFC 5280, RFC 8226).

use crate::name_constraints::{NameConstraints, canonical_attributes};
use crate::policies::CertificatePolicyExtensions;
use crate::signature::{PublicKey, SignedMessage};
use primitives::clock::Wall;
use ring::digest::{Context, SHA256};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use std::sync::Arc;
use x509_parser::asn1_rs::{Any, Class, FromDer as _, Oid, Tag, oid};
use x509_parser::parse_x509_certificate;
use x509_parser::prelude::{ASN1Time, KeyUsage, ParsedExtension, X509Certificate, X509Extension, X509Name};

/// The extension that says which calls a certificate may sign (RFC 8226 §9).
const TN_AUTH_LIST: Oid<'static> = oid!(1.3.6.1.5.5.7.1.26);

/// The hash of a distinguished name. It ignores string types, case and spacing (RFC 5280 §7.1), and also the order of
/// attributes, so that a revocation applies however a third party has copied the CA's name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct DistinguishedNameHash([u8; 32]);

/// A certificate as a CRL identifies it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct CertificateId {
    pub(crate) issuer: DistinguishedNameHash,
    serial: Box<[u8]>,
}

#[derive(Debug)]
pub(crate) struct Certificate {
    pub(crate) id: CertificateId,
    pub(crate) subject: DistinguishedNameHash,
    pub(crate) key: PublicKey,
    pub(crate) signed: SignedMessage,
    pub(crate) not_before: Wall,
    pub(crate) not_after: Wall,
    /// `None` without basic constraints.
    pub(crate) is_ca: Option<bool>,
    /// The most CAs below this one.
    pub(crate) path_length: Option<u32>,
    /// Everything, if the certificate does not restrict it.
    pub(crate) usage: KeyUsage,
    /// The service provider codes of its TNAuthList in DER; `None` without that extension.
    pub(crate) provider_codes: Option<Vec<Vec<u8>>>,
    pub(crate) names: NameConstraints,
    pub(crate) policies: CertificatePolicyExtensions,
    pub(crate) has_unsupported_extension: bool,
}

impl DistinguishedNameHash {
    pub(crate) fn new(name: &X509Name<'_>) -> Self {
        let mut attributes = canonical_attributes(name);
        attributes.sort();
        let mut hash = Context::new(&SHA256);
        attributes.iter().for_each(|attribute| hash.update(attribute.as_bytes()));
        Self(hash.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

impl CertificateId {
    /// Leading zeros are dropped, because not every CA pads a serial number whose first bit is set.
    pub(crate) fn new(issuer: DistinguishedNameHash, serial: &[u8]) -> Self {
        Self { issuer, serial: serial.iter().copied().skip_while(|byte| *byte == 0).collect() }
    }
}

impl Certificate {
    /// The certificates in a PEM or DER file, with `None` for each damaged one.
    pub(crate) fn all_in(file: &[u8]) -> impl Iterator<Item = Option<Arc<Self>>> + use<> {
        objects::<CertificateDer<'static>>(file).into_iter().map(|der| Self::parse(&der?).map(Arc::new))
    }

    fn parse(der: &[u8]) -> Option<Self> {
        let (_, parsed) = parse_x509_certificate(der).ok()?;
        // This fails if an extension occurs twice.
        parsed.extensions_map().ok()?;
        let constraints = parsed.basic_constraints().ok()?.map(|extension| extension.value);
        let body = &parsed.tbs_certificate;
        Some(Self {
            id: CertificateId::new(DistinguishedNameHash::new(parsed.issuer()), parsed.raw_serial()),
            subject: DistinguishedNameHash::new(parsed.subject()),
            key: PublicKey::new(parsed.public_key()),
            signed: SignedMessage::x509(body.as_ref(), &body.signature, &parsed.signature_value),
            not_before: wall(parsed.validity().not_before),
            not_after: wall(parsed.validity().not_after),
            is_ca: constraints.map(|constraints| constraints.ca),
            path_length: constraints.and_then(|constraints| constraints.path_len_constraint),
            usage: parsed.key_usage().ok()?.map_or(KeyUsage { flags: u16::MAX }, |extension| *extension.value),
            provider_codes: provider_codes(&parsed),
            names: NameConstraints::of(&parsed)?,
            policies: CertificatePolicyExtensions::of(&parsed),
            has_unsupported_extension: !parsed.extensions().iter().all(is_supported),
        })
    }

    /// Whether its holder may sign for any number. A certificate for single numbers is a delegate certificate, and may
    /// not sign a SHAKEN PASSporT.
    pub(crate) fn has_provider_code(&self) -> bool {
        self.provider_codes.as_ref().is_some_and(|codes| !codes.is_empty())
    }

    pub(crate) fn is_among(&self, others: &[Arc<Self>]) -> bool {
        others.iter().any(|other| other.signed.message == self.signed.message)
    }
}

/// The objects of one type in a PEM file, with `None` for each damaged one. Any other file is one object in DER.
pub(crate) fn objects<T: PemObject + From<Vec<u8>>>(file: &[u8]) -> Vec<Option<T>> {
    let text = String::from_utf8_lossy(file);
    if !text.contains("-----BEGIN") {
        return vec![Some(file.to_vec().into())];
    }
    // Chains are often made by joining files that have a byte order mark, or no final newline.
    let text = text.replace('\u{feff}', "").replace("----------BEGIN", "-----\n-----BEGIN");
    T::pem_slice_iter(text.as_bytes()).map(Result::ok).collect()
}

pub(crate) fn wall(time: ASN1Time) -> Wall {
    Wall(u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1000))
}

/// Whether validation honours an extension, or may ignore it (RFC 5280 §4.2).
fn is_supported(extension: &X509Extension<'_>) -> bool {
    !extension.critical
        || extension.oid == TN_AUTH_LIST
        || matches!(
            extension.parsed_extension(),
            ParsedExtension::BasicConstraints(_)
                | ParsedExtension::KeyUsage(_)
                | ParsedExtension::ExtendedKeyUsage(_)
                | ParsedExtension::SubjectAlternativeName(_)
                | ParsedExtension::CRLDistributionPoints(_)
                | ParsedExtension::CertificatePolicies(_)
                | ParsedExtension::PolicyMappings(_)
                | ParsedExtension::PolicyConstraints(_)
                | ParsedExtension::NameConstraints(_)
                | ParsedExtension::InhibitAnyPolicy(_)
        )
}

fn provider_codes(certificate: &X509Certificate<'_>) -> Option<Vec<Vec<u8>>> {
    let list = certificate.extensions().iter().find(|extension| extension.oid == TN_AUTH_LIST)?;
    let mut entries = Any::from_der(list.value).map(|(_, list)| list.data).unwrap_or_default();
    let mut codes = Vec::new();
    while let Ok((rest, entry)) = Any::from_der(entries) {
        if entry.class() == Class::ContextSpecific && entry.tag() == Tag(0) {
            codes.push(entry.data.to_vec());
        }
        entries = rest;
    }
    Some(codes)
}
