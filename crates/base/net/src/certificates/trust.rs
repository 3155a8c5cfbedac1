//! The CAs that HTTPS clients trust.

use std::sync::Arc;
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};

/// The system CA bundle on Debian and most other distributions.
const SYSTEM: &str = "/etc/ssl/certs/ca-certificates.crt";

/// CA certificates read from a file.
#[derive(Clone, Debug)]
pub struct Authorities(Arc<Vec<Certificate<'static>>>);

impl Authorities {
    /// Parses the certificates of a PEM file.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub fn from_pem(pem: &[u8]) -> Result<Self, String> {
        let certificates: Vec<_> = parse_pem(pem)
            .filter_map(|item| match item {
                Ok(PemItem::Certificate(certificate)) => Some(certificate),
                Ok(_) | Err(_) => None,
            })
            .collect();
        if certificates.is_empty() {
            Err("holds no certificate in PEM".to_owned())
        } else {
            Ok(Self(Arc::new(certificates)))
        }
    }
}

/// A TLS configuration with these CAs, or else the system's.
#[must_use]
pub fn client_config(authorities: Option<&Authorities>) -> TlsConfig {
    let roots = RootCerts::Specific(trusted(authorities));
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    TlsConfig::builder().root_certs(roots).unversioned_rustls_crypto_provider(provider).build()
}

/// Like [`client_config`], for protocols other than HTTP.
#[must_use]
pub fn rustls_config(authorities: Option<&Authorities>) -> rustls::ClientConfig {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(trusted(authorities).iter().map(|certificate| certificate.der().into()));
    rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

fn trusted(authorities: Option<&Authorities>) -> Arc<Vec<Certificate<'static>>> {
    let known = authorities.cloned().or_else(|| Authorities::from_pem(&std::fs::read(SYSTEM).ok()?).ok());
    known.map_or_else(Arc::default, |Authorities(known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_certificate_of_a_file_is_read_and_keys_are_skipped() {
        let make = || rcgen::generate_simple_self_signed(["a".to_owned()]).expect("made");
        let [one, other] = [make(), make()];
        let key = other.signing_key.serialize_pem();
        assert!(Authorities::from_pem(key.as_bytes()).expect_err("a key").contains("no certificate"));
        let bundle = one.cert.pem() + &key + &other.cert.pem();
        assert_eq!(Authorities::from_pem(bundle.as_bytes()).expect("read").0.len(), 2);
    }
}
