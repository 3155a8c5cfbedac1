//! Which peer certificates are trusted, and for which names (RFC 5922 §7).

use super::{CertificateNames, TlsFiles};
use net::certificates::{ConfiguredFile, PemFileError};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme};
use std::path::PathBuf;
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::public_key::PublicKey;

/// The trust settings of `[sip.tls]`.
#[derive(Debug)]
pub(super) struct TrustStore {
    /// `client_ca`: identifies peers by their certificates.
    clients: TrustAnchors,
    /// `client_ca`, `gateway_ca` and the system's CAs: verifies gateways that this node connects to.
    gateways: TrustAnchors,
    /// Host name or address in lower case, and a certificate that is trusted for it alone.
    pinned: Vec<(Box<str>, CertificateDer<'static>)>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Clone, Debug)]
struct TrustAnchors {
    roots: RootCertStore,
    /// The certificates of the configured files. A peer may present one of them as its own, as self-signed PBXs do.
    listed: Vec<CertificateDer<'static>>,
}

impl TrustAnchors {
    fn add(&mut self, key: &'static str, path: Option<&PathBuf>) -> Result<(), PemFileError> {
        let Some(path) = path else { return Ok(()) };
        let file = ConfiguredFile { section: "sip.tls", key, path };
        self.roots.roots.extend(file.authorities()?.roots);
        self.listed.extend(file.certificates()?);
        Ok(())
    }
}

impl TrustStore {
    pub(super) fn load(files: &TlsFiles, algorithms: WebPkiSupportedAlgorithms) -> Result<Self, PemFileError> {
        let mut clients = TrustAnchors { roots: RootCertStore::empty(), listed: Vec::new() };
        clients.add("client_ca", files.client_ca.as_ref())?;
        let mut gateways = clients.clone();
        gateways.add("gateway_ca", files.gateway_ca.as_ref())?;
        gateways.roots.add_parsable_certificates(net::certificates::trust::system());
        let mut pinned = Vec::new();
        for (host, path) in &files.pinned {
            let file = ConfiguredFile { section: "sip.tls", key: "pinned", path };
            // Several certificates in one file let a peer renew without an outage.
            let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
            pinned.extend(file.certificates()?.into_iter().map(|certificate| (host.as_str().into(), certificate)));
        }
        Ok(Self { clients, gateways, pinned, algorithms })
    }

    /// The names that identify a peer that presented `chain`; empty if it presented none.
    pub(super) fn peer_names(&self, chain: &[CertificateDer<'_>]) -> Result<CertificateNames, Error> {
        let Some((own, intermediates)) = chain.split_first() else { return Ok(CertificateNames::default()) };
        let parsed = parse(own)?;
        // `ClientVerifier` did not check the handshake signature of such a key.
        if !self.supports_key(&parsed) {
            return Err(unsupported_key());
        }
        let pins = self.pinned.iter().filter(|(_, pinned)| pinned == own);
        let pins: CertificateNames = pins.map(|(host, _)| host.clone()).collect();
        if !pins.is_empty() {
            return Ok(pins);
        }
        let verify = |usage| self.verify_chain(&self.clients, (own, &parsed), intermediates, usage, UnixTime::now());
        // Public CAs no longer issue client certificates, so carriers present their server certificates.
        verify(KeyUsage::client_auth()).or_else(|_| verify(KeyUsage::server_auth()))?;
        Ok(sip_domains(&parsed).into_iter().map(|name| name.to_ascii_lowercase().into()).collect())
    }

    /// Checks that a gateway's certificate is valid for one of `names`. A pinned host must present its pinned
    /// certificate, whose issuer, names and dates are then ignored.
    pub(super) fn verify_gateway(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        names: &[ServerName<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let is_wanted = |name: &str| names.iter().any(|wanted| wanted.to_str().eq_ignore_ascii_case(name));
        let mut pins = self.pinned.iter().filter(|(host, _)| is_wanted(host)).peekable();
        if pins.peek().is_some() {
            let is_pinned = pins.any(|(_, pinned)| pinned == own);
            return if is_pinned { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) };
        }
        let parsed = parse(own)?;
        self.verify_chain(&self.gateways, (own, &parsed), intermediates, KeyUsage::server_auth(), now)?;
        let is_for_host = EndEntityCert::try_from(own)
            .is_ok_and(|own| names.iter().any(|name| own.verify_is_valid_for_subject_name(name).is_ok()));
        if is_for_host || sip_domains(&parsed).into_iter().any(is_wanted) {
            return Ok(());
        }
        Err(CertificateError::NotValidForName.into())
    }

    fn verify_chain(
        &self,
        anchors: &TrustAnchors,
        (own, parsed): (&CertificateDer<'_>, &X509Certificate<'_>),
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let (validity, seconds) = (parsed.validity(), i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
        if seconds > validity.not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        if seconds < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if anchors.listed.iter().any(|listed| listed == own) {
            return Ok(());
        }
        // The chain verifier would call this "a CA used as an end entity", which hides the real problem.
        if parsed.issuer() == parsed.subject() && parsed.is_ca() {
            return Err(CertificateError::UnknownIssuer.into());
        }
        let own = EndEntityCert::try_from(own).map_err(certificate_error)?;
        let roots = &anchors.roots.roots;
        own.verify_for_usage(self.algorithms.all, roots, intermediates, now, usage, None, None)
            .map(drop)
            .map_err(certificate_error)
    }

    /// Whether the handshake signature of this certificate can be verified. If not, it never identifies a peer.
    pub(super) fn is_verifiable(&self, certificate: &CertificateDer<'_>) -> bool {
        parse(certificate).is_ok_and(|parsed| self.supports_key(&parsed))
    }

    fn supports_key(&self, certificate: &X509Certificate<'_>) -> bool {
        let key = certificate.public_key();
        if let Ok(PublicKey::RSA(rsa)) = key.parsed() {
            return (2048..=8192).contains(&rsa.key_size());
        }
        // The key's algorithm identifier, which names the curve, follows two short DER headers.
        let head = &key.raw[..key.raw.len().min(32)];
        let is_named = |id: &[u8]| head.windows(id.len()).any(|window| window == id);
        self.algorithms.all.iter().any(|algorithm| is_named(&algorithm.public_key_alg_id()))
    }

    /// Verifies a TLS 1.2 handshake signature by the bare public key, so that the rest of the certificate (X.509
    /// version 1, unknown critical extensions) cannot fail the handshake.
    pub(super) fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = self.public_key(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(certificate_error)?;
        // A TLS 1.2 scheme does not name the curve, so several algorithms may fit.
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        if algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok()) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    /// [`Self::verify_tls12`] for TLS 1.3.
    pub(super) fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &self.public_key(certificate)?, signed, &self.algorithms)
    }

    fn public_key<'c>(&self, certificate: &'c CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'c>, Error> {
        let parsed = parse(certificate)?;
        if !self.supports_key(&parsed) {
            return Err(unsupported_key());
        }
        Ok(parsed.tbs_certificate.subject_pki.raw.into())
    }

    pub(super) fn schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse<'c>(certificate: &'c CertificateDer<'_>) -> Result<X509Certificate<'c>, Error> {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.map(|(_, parsed)| parsed).map_err(|_| CertificateError::BadEncoding.into())
}

/// The SIP domains of a certificate (RFC 5922 §7.1): its `sip:` URIs, else its DNS names, and the common name only if
/// it has no subjectAltName at all.
fn sip_domains<'c>(certificate: &'c X509Certificate<'_>) -> Vec<&'c str> {
    let names = match certificate.subject_alternative_name() {
        Ok(Some(extension)) => &extension.value.general_names,
        Ok(None) => return certificate.subject().iter_common_name().filter_map(|name| name.as_str().ok()).collect(),
        Err(_) => return Vec::new(),
    };
    let uris =
        names.iter().filter_map(|name| if let GeneralName::URI(uri) = name { uri.strip_prefix("sip:") } else { None });
    let domains: Vec<&str> = uris.filter(|domain| !domain.contains('@')).collect();
    if !domains.is_empty() {
        return domains;
    }
    names.iter().filter_map(|name| if let GeneralName::DNSName(host) = name { Some(*host) } else { None }).collect()
}

fn certificate_error(error: webpki::Error) -> Error {
    let cause = if matches!(error, webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey) {
        CertificateError::UnknownIssuer
    } else if matches!(error, webpki::Error::CertExpired { .. } | webpki::Error::CertNotValidYet { .. }) {
        CertificateError::Expired
    } else {
        CertificateError::Other(OtherError(Arc::new(error)))
    };
    cause.into()
}

fn unsupported_key() -> Error {
    CertificateError::Other(OtherError(Arc::new(std::io::Error::other("unsupported key type or size")))).into()
}
