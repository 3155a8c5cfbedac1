//! Verifies the servers of HTTP, mail, audio streams, PostgreSQL and Kafka.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Applies the web's rules to public CAs. From the operator's own, it also accepts what `openssl req -x509` makes by
/// default: a certificate that is marked as a CA, and has its host only as the common name.
#[derive(Debug)]
pub(super) struct ServerCertificateVerifier {
    private: Vec<CertificateDer<'static>>,
    private_roots: RootCertStore,
    all_roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
    pub(super) checks_name: bool,
}

impl ServerCertificateVerifier {
    pub(super) fn new(private: Vec<CertificateDer<'static>>, public: Vec<CertificateDer<'static>>) -> Self {
        let mut private_roots = RootCertStore::empty();
        private_roots.add_parsable_certificates(private.iter().cloned());
        let mut all_roots = private_roots.clone();
        all_roots.add_parsable_certificates(public);
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms;
        Self { private, private_roots, all_roots, algorithms, checks_name: true }
    }
}

impl ServerCertVerifier for ServerCertificateVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let (_, fields) =
            x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let validity = fields.validity().not_before.timestamp()..=fields.validity().not_after.timestamp();
        let is_pinned = validity.contains(&now.as_secs().cast_signed())
            && self.private.iter().any(|trusted| trusted[..] == certificate[..]);
        let verify_path =
            |roots| verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all);
        let is_private = is_pinned || verify_path(&self.private_roots).is_ok();
        if !is_private {
            verify_path(&self.all_roots)?;
        }
        // RFC 6125 §6.4.4: the common name counts only without alternative names.
        let common_name = fields.subject().iter_common_name().next().and_then(|common| common.as_str().ok());
        let is_common_name = is_private
            && matches!(fields.subject_alternative_name(), Ok(None))
            && common_name.is_some_and(|common| common.eq_ignore_ascii_case(&name.to_str()));
        if self.checks_name && !is_common_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};

    #[test]
    fn only_private_certificates_may_be_a_ca_or_lack_alternative_names() {
        for is_ca in [IsCa::Ca(BasicConstraints::Unconstrained), IsCa::NoCa] {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, "relay.example");
            params.is_ca = is_ca;
            let own = vec![params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()];
            let accepts = |verifier: &ServerCertificateVerifier, name: &str| {
                verifier.verify_server_cert(&own[0], &[], &name.try_into().unwrap(), &[], UnixTime::now()).is_ok()
            };
            let private = ServerCertificateVerifier::new(own.clone(), Vec::new());
            assert!(accepts(&private, "relay.example"));
            assert!(!accepts(&private, "other.example"));
            assert!(!accepts(&ServerCertificateVerifier::new(Vec::new(), own.clone()), "relay.example"));
        }
    }
}
