//! TLS for the HTTP listener. The certificate can be reloaded at run time.

use crate::Error;
use crate::connection::Connection;
use arc_swap::ArcSwap;
use net::certificates::{ConfiguredFile, pair};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// `[http.tls]` of node.toml: PEM files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsOptions {
    /// The certificate, with its intermediates.
    pub cert: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The certificate for a joining host, which trusts only the cluster's CA.
    pub cluster: Option<ClusterCertificate>,
}

/// A node's certificate from `[cluster.tls]`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterCertificate {
    /// The name by which a client asks for it (RFC 6066 §3).
    pub server_name: String,
    /// The certificate.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

#[derive(Debug)]
struct SniResolver {
    default: Arc<CertifiedKey>,
    named: Option<(String, Arc<CertifiedKey>)>,
}

impl ResolvesServerCert for SniResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let asked = hello.server_name().unwrap_or_default();
        let named = self.named.as_ref().filter(|(name, _)| name.eq_ignore_ascii_case(asked));
        Some(Arc::clone(named.map_or(&self.default, |(_, certificate)| certificate)))
    }
}

/// The listener's reloadable TLS configuration.
pub(crate) struct ReloadableTlsConfig {
    /// The section of node.toml, for errors.
    section: &'static str,
    files: TlsOptions,
    now: ArcSwap<ServerConfig>,
}

impl ReloadableTlsConfig {
    pub(crate) fn load(section: &'static str, files: &TlsOptions) -> Result<Self, Error> {
        Ok(Self { section, now: ArcSwap::from(read(section, files)?), files: files.clone() })
    }

    /// Reloads the files. Open connections are unaffected.
    pub(crate) fn renew(&self) -> Result<(), Error> {
        self.now.store(read(self.section, &self.files)?);
        Ok(())
    }

    pub(crate) async fn accept(&self, connection: Connection) -> io::Result<TlsStream<Connection>> {
        TlsAcceptor::from(self.now.load_full()).accept(connection).await
    }
}

fn read(section: &'static str, files: &TlsOptions) -> Result<Arc<ServerConfig>, Error> {
    let load = |section, cert: &Path, key: &Path| {
        pair(ConfiguredFile { section, key: "cert", path: cert }, ConfiguredFile { section, key: "key", path: key })
    };
    let mut certificates = SniResolver { default: load(section, &files.cert, &files.key)?, named: None };
    if let Some(ClusterCertificate { server_name, cert, key }) = &files.cluster {
        certificates.named = Some((server_name.clone(), load("cluster.tls", cert, key)?));
    }
    let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has the usual versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certificates));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
