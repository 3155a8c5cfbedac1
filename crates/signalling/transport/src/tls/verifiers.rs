//! Connects [`TrustStore`] to the TLS library's handshake callbacks.

use super::trust::TrustStore;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

type SignatureResult = Result<HandshakeSignatureValid, Error>;

/// Requests a client certificate and accepts any or none: phones present factory certificates that are not trusted, and
/// then authenticate by digest. [`TrustStore::peer_names`] decides after the handshake whether the certificate
/// identifies the peer.
#[derive(Debug)]
pub(super) struct ClientVerifier(pub(super) Arc<TrustStore>);

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // Send no CA hints: the list could be the whole system bundle, and clients with pinned certificates would not
        // present them.
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureResult {
        if self.0.is_verifiable(own) { self.0.verify_tls12(message, own, signed) } else { Ok(anonymous()) }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureResult {
        if self.0.is_verifiable(own) { self.0.verify_tls13(message, own, signed) } else { Ok(anonymous()) }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.schemes()
    }
}

/// Accepts a signature unchecked. Safe only for a certificate that [`TrustStore::peer_names`] rejects.
fn anonymous() -> HandshakeSignatureValid {
    HandshakeSignatureValid::assertion()
}

/// Accepts a gateway whose certificate is valid for one of `names`.
#[derive(Debug)]
pub(super) struct GatewayVerifier {
    pub(super) trust: Arc<TrustStore>,
    pub(super) names: Vec<ServerName<'static>>,
}

impl ServerCertVerifier for GatewayVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify_gateway(own, intermediates, &self.names, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureResult {
        self.trust.verify_tls12(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> SignatureResult {
        self.trust.verify_tls13(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.schemes()
    }
}
