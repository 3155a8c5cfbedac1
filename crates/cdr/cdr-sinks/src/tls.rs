//! TLS for PostgreSQL and Kafka, with libpq's options and its rules for private certificates.

use crate::url::UrlOptions;
use net::certificates::trust::{self, CaCertificates};
use net::certificates::{self, ConfiguredFile};
use rustls::ClientConfig;
use rustls::sign::SingleCertAndKey;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The TLS settings of a sink.
pub(crate) struct TlsSettings {
    /// The file with the CAs that replace the system's, and the setting that names it.
    ca: Option<(&'static str, PathBuf)>,
    /// The client's certificate and key.
    identity: Option<(PathBuf, PathBuf)>,
    checks_name: bool,
    /// Whether any setting asks for TLS.
    pub(crate) is_configured: bool,
}

impl TlsSettings {
    /// Takes `sslrootcert`, `sslcert` and `sslkey` from the options, and checks their files. `mode` is libpq's
    /// `sslmode`.
    pub(crate) fn new(options: &mut UrlOptions, ca: Option<&Path>, mode: &str) -> Result<Self, String> {
        let identity = match (options.take("sslcert"), options.take("sslkey")) {
            (Some(certificate), Some(key)) => Some((PathBuf::from(certificate), PathBuf::from(key))),
            (None, None) => None,
            _ => return Err("`url` needs both `sslcert` and `sslkey`, or neither".to_owned()),
        };
        let root = options.take("sslrootcert");
        if root.is_some() && ca.is_some() {
            return Err("set either `ca` or `sslrootcert`".to_owned());
        }
        let is_configured = root.is_some() || ca.is_some() || identity.is_some();
        let root = root.filter(|path| path != "system").map(|path| ("sslrootcert", PathBuf::from(path)));
        let ignores_name = mode == "verify-ca" || (mode == "require" && root.is_some());
        let ca = root.or_else(|| ca.map(|path| ("ca", path.to_owned())));
        if ignores_name && ca.is_none() {
            return Err("sslmode=verify-ca needs a file in `sslrootcert` or `ca`, because anybody can get a \
                        certificate from a public CA"
                .to_owned());
        }
        let tls = Self { ca, identity, checks_name: !ignores_name, is_configured };
        tls.load()?;
        Ok(tls)
    }

    /// Reads the files. Each connection does so, and thereby uses renewed certificates.
    pub(crate) fn load(&self) -> Result<ClientConfig, String> {
        let ca = self.ca.as_ref().map(|(key, path)| read_authorities(key, path)).transpose()?;
        let mut config = match &ca {
            Some(ca) if !self.checks_name => trust::rustls_config_for_any_name(ca),
            ca => trust::rustls_config(ca.as_ref()),
        };
        if let Some((certificate, key)) = &self.identity {
            let pair = certificates::pair(file("sslcert", certificate)?, file("sslkey", key)?);
            let pair = pair.map_err(|unfit| explain(unfit.key, &unfit.path, &unfit.what))?;
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));
        }
        Ok(config)
    }
}

/// Reads the CAs in the file that the setting `key` names.
pub(crate) fn read_authorities(key: &'static str, path: &Path) -> Result<CaCertificates, String> {
    let pem = file(key, path)?.read().map_err(|unfit| unfit.what);
    pem.and_then(|pem| CaCertificates::from_pem(&pem)).map_err(|what| explain(key, path, &what))
}

/// The tables can name any path, and reading a device or a pipe might never end.
fn file<'p>(key: &'static str, path: &'p Path) -> Result<ConfiguredFile<'p>, String> {
    if path.exists() && !path.is_file() {
        return Err(explain(key, path, "is not a regular file"));
    }
    Ok(ConfiguredFile { section: "records.sink", key, path })
}

fn explain(key: &str, path: &Path, what: &str) -> String {
    format!("`{key}` {}: {what}", path.display())
}
