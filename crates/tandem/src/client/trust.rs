//! The CAs that client commands trust for HTTPS.

use crate::system::why;
use std::sync::Arc;
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};

/// The system CA bundle on Debian and most other distributions.
const SYSTEM: &str = "/etc/ssl/certs/ca-certificates.crt";

/// CA certificates read from a file.
#[derive(Clone, Debug)]
pub(crate) struct Authorities(Arc<Vec<Certificate<'static>>>);

impl Authorities {
    /// Reads the certificates of a PEM file.
    ///
    /// # Errors
    /// What is wrong with the file.
    pub(crate) fn read(path: &str) -> Result<Self, String> {
        let pem = std::fs::read(path).map_err(|error| why(&error))?;
        let certificates: Vec<_> = parse_pem(&pem)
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
pub(crate) fn config(authorities: Option<&Authorities>) -> TlsConfig {
    let known = authorities.cloned().or_else(|| Authorities::read(SYSTEM).ok());
    let roots = RootCerts::Specific(known.map_or_else(Arc::default, |Authorities(known)| known));
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    TlsConfig::builder().root_certs(roots).unversioned_rustls_crypto_provider(provider).build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authorities_are_read_one_after_the_other() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("ca.pem");
        let path = file.to_str().expect("text");
        assert!(Authorities::read(path).expect_err("it is not there").contains("no such file"));
        let make = || rcgen::generate_simple_self_signed(["a".to_owned()]).expect("made");
        let [one, other] = [make(), make()];
        std::fs::write(&file, other.signing_key.serialize_pem()).expect("written");
        assert!(Authorities::read(path).expect_err("a key").contains("no certificate"));
        std::fs::write(&file, one.cert.pem() + &other.signing_key.serialize_pem() + &other.cert.pem())
            .expect("written");
        assert_eq!(Authorities::read(path).expect("read").0.len(), 2);
    }
}
