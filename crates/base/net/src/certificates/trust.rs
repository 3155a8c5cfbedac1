//! The CAs that TLS clients trust.

use super::verifier::ServerCertificateVerifier;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

/// The CAs that this process trusts in addition to the system's.
static PRIVATE_CAS: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();

/// CA certificates read from a file. The default trusts no CA.
#[derive(Clone, Debug, Default)]
pub struct CaCertificates(Arc<Vec<CertificateDer<'static>>>);

impl CaCertificates {
    /// Parses the certificates of a PEM file.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn from_pem(pem: &[u8]) -> Result<Self, String> {
        let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem).flatten().collect();
        if certificates.is_empty() {
            Err("holds no certificate in PEM".to_owned())
        } else {
            Ok(Self(Arc::new(certificates)))
        }
    }
}

/// Makes all later clients that have no CAs of their own trust these as well. Only the first call has an effect.
pub fn add_private(certificates: Vec<CertificateDer<'static>>) {
    PRIVATE_CAS.get_or_init(|| certificates);
}

/// Reads the system's CAs: the file `SSL_CERT_FILE` or else the distribution's bundle, and the directories in
/// `SSL_CERT_DIR`. Logs a warning if there are none.
#[must_use]
pub fn system() -> Vec<CertificateDer<'static>> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let probed = openssl_probe::probe();
    let bundle = variable("SSL_CERT_FILE").map(PathBuf::from).or(probed.cert_file);
    let directories = match variable("SSL_CERT_DIR") {
        Some(list) => std::env::split_paths(&list).collect(),
        None if bundle.is_none() => probed.cert_dir,
        None => Vec::new(),
    };
    let entries = directories.iter().flat_map(std::fs::read_dir).flatten().flatten();
    let files = bundle.iter().cloned().chain(entries.map(|entry| entry.path()));
    let found = files.filter_map(|path| CaCertificates::from_pem(&std::fs::read(path).ok()?).ok());
    let certificates: Vec<_> = found.flat_map(|CaCertificates(known)| Arc::unwrap_or_clone(known)).collect();
    if certificates.is_empty() {
        tracing::warn!(
            ?bundle,
            "tls: found no system CAs, so certificates from public CAs are rejected; install ca-certificates, or set \
             SSL_CERT_FILE to a PEM file"
        );
    }
    certificates
}

/// A TLS configuration with these CAs, or else the system's and the private ones.
#[must_use]
pub fn rustls_config(authorities: Option<&CaCertificates>) -> rustls::ClientConfig {
    config_with(match authorities {
        Some(CaCertificates(own)) => ServerCertificateVerifier::new(own.to_vec(), Vec::new()),
        None => ServerCertificateVerifier::new(PRIVATE_CAS.get().cloned().unwrap_or_default(), system()),
    })
}

/// A TLS configuration that accepts any server with a certificate from these CAs, as libpq's `verify-ca` does.
#[must_use]
pub fn rustls_config_for_any_name(authorities: &CaCertificates) -> rustls::ClientConfig {
    let mut verifier = ServerCertificateVerifier::new(authorities.0.to_vec(), Vec::new());
    verifier.checks_name = false;
    config_with(verifier)
}

fn config_with(verifier: ServerCertificateVerifier) -> rustls::ClientConfig {
    rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_certificate_of_a_file_is_read_and_keys_are_skipped() {
        let make = || rcgen::generate_simple_self_signed(["a".to_owned()]).expect("made");
        let [one, other] = [make(), make()];
        let key = other.signing_key.serialize_pem();
        assert!(CaCertificates::from_pem(key.as_bytes()).expect_err("a key").contains("no certificate"));
        let bundle = one.cert.pem() + &key + &other.cert.pem();
        assert_eq!(CaCertificates::from_pem(bundle.as_bytes()).expect("read").0.len(), 2);
    }
}
