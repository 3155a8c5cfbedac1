//! SIP over TLS (RFC 5922): the node's certificate and both sides of the handshake.
//!
//! An incoming connection is accepted with any certificate or none, because the tables decide who may call; only a
//! trusted certificate identifies the peer. A gateway that this node connects to must prove a name from the tables.

pub(crate) mod fault;
mod trust;
mod verifiers;

use crate::Error;
use crate::tcp::TcpConnection;
use arc_swap::ArcSwap;
use net::certificates::{ConfiguredFile, PemFileError, pair};
use rustls::crypto::ring;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, NoClientAuth};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use sip::{Flow, Transport};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, client, server};
use trust::TrustStore;
use verifiers::{ClientVerifier, GatewayVerifier};
use webpki::EndEntityCert;

/// `[sip.tls]` of node.toml. All files are PEM.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TlsFiles {
    /// The node's certificate, followed by its intermediates.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// CAs of partners that are identified by their certificates. Also trusted for gateways.
    pub client_ca: Option<PathBuf>,
    /// CAs that are trusted only for gateways that this node connects to, in addition to the system's.
    pub gateway_ca: Option<PathBuf>,
    /// For a host name or address, the only certificates that it may present.
    pub pinned: BTreeMap<String, PathBuf>,
    /// The TLS and secure WebSocket listeners that request a client certificate. By default all TLS listeners do if
    /// `client_ca` or `pinned` is set, and no WebSocket listener does, because Chromium then drops the connection.
    pub request_certificate: Option<Vec<SocketAddr>>,
    /// The host name to advertise instead of an address; the certificate must cover it.
    pub name: Option<String>,
}

impl TlsFiles {
    fn requests_certificate(&self, flow: &Flow) -> bool {
        match &self.request_certificate {
            Some(listeners) => listeners.contains(&flow.local),
            None => flow.transport == Transport::Tls && (self.client_ca.is_some() || !self.pinned.is_empty()),
        }
    }
}

/// The SIP domains that a peer's certificate proves, in lower case (RFC 5922 §7.1).
pub type CertificateNames = Arc<[Box<str>]>;

/// A running node's certificates, shared between clones.
#[derive(Clone)]
pub struct Certificates {
    files: TlsFiles,
    now: Arc<ArcSwap<LoadedTlsConfig>>,
}

impl Certificates {
    /// Reads the files.
    ///
    /// # Errors
    /// [`Error::Certificate`] names the unusable file and the problem.
    pub fn load(files: TlsFiles) -> Result<Self, Error> {
        let now = Arc::new(ArcSwap::from_pointee(LoadedTlsConfig::load(&files)?));
        Ok(Self { files, now })
    }

    /// Reloads the files for all later handshakes. Open connections are unaffected.
    ///
    /// # Errors
    /// As [`Certificates::load`]; the previous certificates then stay in use.
    pub fn renew(&self) -> Result<(), Error> {
        self.now.store(Arc::new(LoadedTlsConfig::load(&self.files)?));
        Ok(())
    }

    /// The host name to advertise instead of an address, if any.
    pub(crate) fn name(&self) -> Option<&str> {
        self.files.name.as_deref()
    }

    pub(crate) fn now(&self) -> Arc<LoadedTlsConfig> {
        self.now.load_full()
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.files.fmt(f)
    }
}

/// The loaded certificates, ready for handshakes in both directions.
pub(crate) struct LoadedTlsConfig {
    files: TlsFiles,
    /// The TLS configuration for listeners that request a client certificate.
    mutual: Arc<ServerConfig>,
    /// The TLS configuration for listeners that request no client certificate.
    server_only: Arc<ServerConfig>,
    /// Template for outgoing connections; each gets a verifier for its own gateway names.
    client: ClientConfig,
    trust: Arc<TrustStore>,
}

impl LoadedTlsConfig {
    fn load(files: &TlsFiles) -> Result<Self, Error> {
        let provider = Arc::new(ring::default_provider());
        let trust = Arc::new(TrustStore::load(files, provider.signature_verification_algorithms)?);
        let named = |key, path| ConfiguredFile { section: "sip.tls", key, path };
        let cert = named("cert", &files.cert);
        let own = pair(cert, named("key", &files.key))?;
        if let Some(name) = &files.name {
            check_name(cert, &own.cert, name)?;
        }
        let server = |clients: Arc<dyn ClientCertVerifier>| {
            let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
                .with_safe_default_protocol_versions()
                .expect("the provider supports the default versions")
                .with_client_cert_verifier(clients)
                .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&own))));
            Arc::new(config)
        };
        let mutual = server(Arc::new(ClientVerifier(Arc::clone(&trust))));
        let server_only = server(Arc::new(NoClientAuth));
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(GatewayVerifier {
                trust: Arc::clone(&trust),
                names: Vec::new(),
            }))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        Ok(Self { files: files.clone(), mutual, server_only, client, trust })
    }

    /// The server side of a handshake. Its signature costs as much CPU as a hundred SIP messages, so `signing` limits
    /// how many run at once: otherwise thousands of reconnecting phones would starve calls.
    pub(crate) async fn accept(
        &self,
        stream: TcpConnection,
        flow: &Flow,
        signing: &Semaphore,
    ) -> io::Result<server::TlsStream<TcpConnection>> {
        let config = if self.files.requests_certificate(flow) { &self.mutual } else { &self.server_only };
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let permit = signing.acquire().await.map_err(io::Error::other)?;
        // This call signs; the rest of the handshake only waits for the peer.
        let handshake = hello.into_stream(Arc::clone(config));
        drop(permit);
        handshake.await
    }

    /// The client side of a handshake. The peer must prove one of `names`; the first is sent as SNI (RFC 6066 §3).
    pub(crate) async fn connect(
        &self,
        stream: TcpConnection,
        names: &[Box<str>],
    ) -> io::Result<client::TlsStream<TcpConnection>> {
        let names: Vec<ServerName<'static>> =
            names.iter().filter_map(|name| ServerName::try_from(String::from(&**name)).ok()).collect();
        let Some(first) = names.first().cloned() else {
            return Err(io::Error::other(
                "no TLS gateway in the tables has this address, so there is no name to verify its certificate against",
            ));
        };
        let mut config = self.client.clone();
        let verifier = GatewayVerifier { trust: Arc::clone(&self.trust), names };
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        TlsConnector::from(Arc::new(config)).connect(first, stream).await
    }

    /// The names that identify a peer that presented this chain; empty if it presented none.
    ///
    /// # Errors
    /// Returns the reason if the certificate is not trusted.
    pub(crate) fn names(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<CertificateNames, rustls::Error> {
        self.trust.peer_names(chain.unwrap_or_default())
    }
}

/// Checks that the certificate covers the advertised name; otherwise peers connecting to that name would reject it.
fn check_name(cert: ConfiguredFile<'_>, chain: &[CertificateDer<'_>], name: &str) -> Result<(), PemFileError> {
    let Ok(wanted) = ServerName::try_from(name) else {
        return Err(
            cert.unfit(format!("cannot be for `{name}`, which is not a host name; correct `name`, or leave it out"))
        );
    };
    let Some(Ok(own)) = chain.first().map(EndEntityCert::try_from) else {
        return Err(cert.unfit("is damaged; copy it again, or have it reissued"));
    };
    if own.verify_is_valid_for_subject_name(&wanted).is_ok() {
        return Ok(());
    }
    let names = own.valid_dns_names().collect::<Vec<_>>().join(", ");
    let what = format!(
        "is for {names}, not for `{name}`, which is advertised to peers; use another certificate, or correct `name`"
    );
    Err(cert.unfit(what))
}
