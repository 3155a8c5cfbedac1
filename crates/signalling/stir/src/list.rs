//! Lists of trusted CAs and of revoked certificates: their formats, who may sign them, and their age.

use crate::certificate::{Certificate, CertificateId, DistinguishedNameHash, objects, wall};
use crate::failure::LoadError;
use crate::path::{CertificatePath, CertificatePathSearch};
use crate::signature::SignedMessage;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use primitives::clock::Wall;
use rustls_pki_types::CertificateRevocationListDer;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use x509_parser::asn1_rs::{Any, FromDer as _, Oid, oid};
use x509_parser::parse_x509_crl;
use x509_parser::prelude::{GeneralName, ParsedExtension, RevokedCertificate, X509Extension};

/// The extension that names the issuer of an entry in an indirect CRL (RFC 5280 §5.3.3).
const CRL_ENTRY_ISSUER_OID: Oid<'static> = oid!(2.5.29.29);
/// The extension of a CRL that has only the changes since another one (RFC 5280 §5.2.4).
const DELTA_CRL_INDICATOR_OID: Oid<'static> = oid!(2.5.29.27);
/// The access method for the certificate of a CRL's signer (RFC 5280 §5.2.7).
const CA_ISSUERS_OID: Oid<'static> = oid!(1.3.6.1.5.5.7.48.2);
/// How far the clock of a CRL's issuer may be ahead of ours.
const MAX_CRL_CLOCK_SKEW_MS: u64 = 300_000;
/// The most certificates that are read with a list. Each may cost a signature check.
const MAX_LIST_ATTACHED_CERTIFICATES: usize = 64;

/// What a list contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrustListKind {
    /// Trusted CAs: certificates in PEM, or the signed JWT of a policy administrator (STI-PA).
    Authorities,
    /// Certificate revocation lists (RFC 5280 §5): any number in PEM, or one in DER.
    Revocations,
}

/// The contents of one file or URL.
#[derive(Debug, Default)]
pub struct TrustList {
    pub(crate) authorities: Vec<Arc<Certificate>>,
    pub(crate) revoked: Vec<CertificateId>,
    signatures: Vec<(SignedMessage, TrustListSignatureScope)>,
    /// Untrusted certificates that may lead from a signature to a trusted one.
    attached: Vec<Arc<Certificate>>,
    signer_url: Option<String>,
    /// The sequence number of a signed list of CAs.
    sequence: Option<u64>,
    /// When the newest CRL was issued.
    issued: Option<Wall>,
    next_update: Option<Wall>,
    is_delta: bool,
}

/// What a signature vouches for.
#[derive(Clone, Copy, Debug)]
enum TrustListSignatureScope {
    Authorities,
    /// A CRL of this issuer with only its own certificates.
    Direct(DistinguishedNameHash),
    /// A CRL of this issuer with certificates of others.
    Indirect(DistinguishedNameHash),
}

impl TrustList {
    /// Reads a list, without checking its signature or age.
    ///
    /// # Errors
    /// Fails if the file is damaged, is of another kind, or has no CA.
    pub fn parse(kind: TrustListKind, file: &[u8]) -> Result<Self, LoadError> {
        match kind {
            TrustListKind::Authorities => {
                let plain =
                    || Some(Self { authorities: Certificate::all_in(file).collect::<Option<_>>()?, ..Self::default() });
                Self::from_jwt(file)
                    .or_else(plain)
                    .filter(|list| !list.authorities.is_empty())
                    .ok_or(LoadError::Certificate)
            }
            TrustListKind::Revocations => {
                let mut list = Self::default();
                for der in objects::<CertificateRevocationListDer<'static>>(file) {
                    der.and_then(|der| list.add_crl(&der)).ok_or(LoadError::Crl)?;
                }
                list.attach(file);
                if list.is_signed() { Ok(list) } else { Err(LoadError::Crl) }
            }
        }
    }

    /// Reads a JWT, which the API of the US policy administrator wraps in JSON.
    fn from_jwt(file: &[u8]) -> Option<Self> {
        let wrapper: Value = serde_json::from_slice(file).unwrap_or_default();
        let token = wrapper["caList"].as_str().or_else(|| str::from_utf8(file).ok())?.trim();
        let (message, signature) = token.rsplit_once('.')?;
        let decode = |part: &str| URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok();
        let json = |part: &str| serde_json::from_slice::<Value>(&decode(part)?).ok();
        let (header, claims) = message.split_once('.').and_then(|(header, claims)| json(header).zip(json(claims)))?;
        let entries = claims["trustList"].as_array()?.iter().filter_map(Value::as_str);
        Some(Self {
            // The operator cannot repair a signed list, so one damaged entry must not cost the others.
            authorities: entries.flat_map(|pem| Certificate::all_in(pem.as_bytes())).flatten().collect(),
            signatures: vec![(SignedMessage::es256(message, decode(signature)?), TrustListSignatureScope::Authorities)],
            signer_url: header["x5u"].as_str().map(str::to_owned),
            sequence: Some(claims["sequence"].as_u64().unwrap_or(0)),
            next_update: Some(Wall(claims["exp"].as_u64()?.saturating_mul(1000))),
            ..Self::default()
        })
    }

    fn add_crl(&mut self, der: &[u8]) -> Option<()> {
        let (_, crl) = parse_x509_crl(der).ok()?;
        let own = DistinguishedNameHash::new(crl.issuer());
        let (mut issuer, mut scope) = (own, TrustListSignatureScope::Direct(own));
        for entry in crl.iter_revoked_certificates() {
            // An entry's issuer also applies to the entries that follow it.
            issuer = issuer_of(entry).unwrap_or(issuer);
            if issuer != own {
                scope = TrustListSignatureScope::Indirect(own);
            }
            self.revoked.push(CertificateId::new(issuer, entry.raw_serial()));
        }
        let body = &crl.tbs_cert_list;
        self.signatures.push((SignedMessage::x509(body.as_ref(), &body.signature, &crl.signature_value), scope));
        self.signer_url = self.signer_url.take().or_else(|| crl.extensions().iter().find_map(signer_url));
        self.issued = self.issued.max(Some(wall(crl.last_update())));
        self.next_update = self.next_update.into_iter().chain(crl.next_update().map(wall)).min();
        self.is_delta |= crl.extensions().iter().any(|extension| extension.oid == DELTA_CRL_INDICATOR_OID);
        Some(())
    }

    /// Whether the list has a signature. Only a file of plain certificates has none.
    #[must_use]
    pub fn is_signed(&self) -> bool {
        !self.signatures.is_empty()
    }

    /// When the list's publisher replaces it at the latest.
    #[must_use]
    pub const fn next_update(&self) -> Option<Wall> {
        self.next_update
    }

    /// Where the list claims that its signer's certificate is published.
    #[must_use]
    pub fn signer_url(&self) -> Option<&str> {
        self.signer_url.as_deref()
    }

    /// Supplies the signer's certificate and its intermediates. They are not trusted for that.
    pub fn attach(&mut self, certificates: &[u8]) {
        self.attached.extend(Certificate::all_in(certificates).flatten());
        self.attached.truncate(MAX_LIST_ATTACHED_CERTIFICATES);
    }

    /// Checks the list's signatures. `signers` and their subordinates may sign any list. `authorities` and their
    /// intermediates may only revoke their own certificates. Without `at`, a signer may have expired.
    ///
    /// # Errors
    /// [`LoadError::Signature`] if a CRL's issuer is known but has not signed it, or else [`LoadError::UnknownSigner`].
    pub fn verify(
        &self,
        signers: Option<&Self>,
        authorities: Option<&Self>,
        at: Option<Wall>,
    ) -> Result<(), LoadError> {
        let mut verdict = Ok(());
        for (signed, scope) in &self.signatures {
            let fits = |signer: &Certificate| match *scope {
                TrustListSignatureScope::Authorities => signer.usage.digital_signature(),
                TrustListSignatureScope::Direct(issuer) | TrustListSignatureScope::Indirect(issuer) => {
                    signer.subject == issuer && signer.usage.crl_sign()
                }
            };
            let mut entitled = self.signers_under(signers, at, fits);
            if let TrustListSignatureScope::Direct(_) = scope {
                entitled
                    .extend(self.signers_under(authorities, at, |signer| fits(signer) && signer.is_ca == Some(true)));
            }
            if entitled.iter().any(|signer| signed.is_by(&signer.key)) {
                continue;
            }
            if !entitled.is_empty() && !matches!(scope, TrustListSignatureScope::Authorities) {
                return Err(LoadError::Signature);
            }
            verdict = Err(LoadError::UnknownSigner);
        }
        verdict
    }

    /// The certificates that `fit` and are among `trusted`, or are attached and have a path to it.
    fn signers_under(
        &self,
        trusted: Option<&Self>,
        at: Option<Wall>,
        fit: impl Fn(&Certificate) -> bool,
    ) -> Vec<Arc<Certificate>> {
        let anchors = trusted.map(|list| list.authorities.as_slice()).unwrap_or_default();
        let search = CertificatePathSearch { anchors, intermediates: &self.attached, revoked: &BTreeSet::new(), at };
        // Providers may be under the same root, but neither they nor their subordinates may sign lists.
        let has_no_provider =
            |path: CertificatePath| path.iter().all(|certificate| certificate.provider_codes.is_none());
        anchors
            .iter()
            .chain(&self.attached)
            .filter(|signer| fit(signer) && search.path_of(signer).is_ok_and(has_no_provider))
            .cloned()
            .collect()
    }

    /// Checks that a downloaded list may replace `current`, so that a replayed one cannot undo a revocation. An overdue
    /// CRL is acceptable, because it revokes more than an older one or none.
    ///
    /// # Errors
    /// Fails for an older, postdated or partial list, and for an expired list of CAs.
    pub fn may_replace(&self, current: Option<&Self>, now: Wall) -> Result<(), LoadError> {
        let has_expired = |list: &Self| list.sequence.is_some() && list.next_update < Some(now);
        // A publisher that restarts its sequence is followed once the last list of the old one has expired.
        let current = current.filter(|current| !(has_expired(current) && self.is_signed()));
        if self.is_delta {
            Err(LoadError::Delta)
        } else if has_expired(self) || self.issued > Some(Wall(now.0 + MAX_CRL_CLOCK_SKEW_MS)) {
            Err(LoadError::NotCurrent)
        } else if current.is_some_and(|current| (self.sequence, self.issued) < (current.sequence, current.issued)) {
            Err(LoadError::Superseded)
        } else {
            Ok(())
        }
    }
}

fn issuer_of(entry: &RevokedCertificate<'_>) -> Option<DistinguishedNameHash> {
    let extension = entry.extensions().iter().find(|extension| extension.oid == CRL_ENTRY_ISSUER_OID)?;
    let mut names = Any::from_der(extension.value).ok()?.1.data;
    loop {
        let (rest, name) = GeneralName::from_der(names).ok()?;
        if let GeneralName::DirectoryName(name) = name {
            return Some(DistinguishedNameHash::new(&name));
        }
        names = rest;
    }
}

fn signer_url(extension: &X509Extension<'_>) -> Option<String> {
    let ParsedExtension::AuthorityInfoAccess(access) = extension.parsed_extension() else { return None };
    access.iter().filter(|entry| entry.access_method == CA_ISSUERS_OID).find_map(|entry| {
        let GeneralName::URI(url) = entry.access_location else { return None };
        url.starts_with("http").then(|| url.to_owned())
    })
}
