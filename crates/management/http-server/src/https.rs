//! TLS for the HTTP listener. The certificate can be reloaded at run time.

use crate::Error;
use crate::connection::Connection;
use arc_swap::ArcSwap;
use net::certificates::{Named, pair};
use rustls::ServerConfig;
use rustls::sign::SingleCertAndKey;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// `[http.tls]` of node.toml: PEM files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tls {
    /// The certificate, with its intermediates.
    pub cert: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
}

/// The listener's reloadable TLS configuration.
pub(crate) struct Https {
    files: Tls,
    now: ArcSwap<ServerConfig>,
}

impl Https {
    pub(crate) fn load(files: &Tls) -> Result<Self, Error> {
        Ok(Self { now: ArcSwap::from(read(files)?), files: files.clone() })
    }

    /// Reloads the files. Open connections are unaffected.
    pub(crate) fn renew(&self) -> Result<(), Error> {
        self.now.store(read(&self.files)?);
        Ok(())
    }

    pub(crate) async fn accept(&self, connection: Connection) -> io::Result<TlsStream<Connection>> {
        TlsAcceptor::from(self.now.load_full()).accept(connection).await
    }
}

fn read(files: &Tls) -> Result<Arc<ServerConfig>, Error> {
    let named = |key, path| Named { section: "http.tls", key, path };
    let own = pair(named("cert", &files.cert), named("key", &files.key))?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has the usual versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
