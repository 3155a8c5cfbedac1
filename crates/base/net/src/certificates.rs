//! Loads certificates and keys from PEM files, for presenting them or for verifying peers.
//!
//! An error names the node.toml key of the unusable file, what was expected and how to fix it. The messages are the
//! same at startup, in a configuration check and on certificate reload.

pub mod trust;
mod verifier;

use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, RootCertStore};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A file that does not contain what its node.toml key requires.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("[{section}] {key}: {path} {what}")]
pub struct PemFileError {
    /// The section of node.toml, such as `sip.tls`.
    pub section: &'static str,
    /// The key that names the file.
    pub key: &'static str,
    /// The file.
    pub path: PathBuf,
    /// The problem and its fix, worded to follow the file name.
    pub what: String,
}

/// A file path with its section and key in node.toml.
#[derive(Clone, Copy, Debug)]
pub struct ConfiguredFile<'p> {
    /// The section, such as `sip.tls`.
    pub section: &'static str,
    /// The key.
    pub key: &'static str,
    /// The file.
    pub path: &'p Path,
}

impl ConfiguredFile<'_> {
    /// Creates an error for this file.
    #[must_use]
    pub fn unfit(self, what: impl Into<String>) -> PemFileError {
        PemFileError { section: self.section, key: self.key, path: self.path.to_owned(), what: what.into() }
    }

    /// Reads the file.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn read(self) -> Result<Vec<u8>, PemFileError> {
        std::fs::read(self.path).map_err(|error| {
            let is = |kind| error.kind() == kind;
            self.unfit(match () {
                () if is(ErrorKind::NotFound) => "does not exist; correct the path".to_owned(),
                () if is(ErrorKind::IsADirectory) => "is a directory; name the file".to_owned(),
                () if is(ErrorKind::PermissionDenied) => {
                    "is not readable by this user; grant read access to the user that runs the node".to_owned()
                }
                () => format!("cannot be read: {error}"),
            })
        })
    }

    /// All certificates in the file; at least one.
    ///
    /// # Errors
    /// Fails if the file cannot be read, has no certificate or is truncated within one.
    pub fn certificates(self) -> Result<Vec<CertificateDer<'static>>, PemFileError> {
        let pem = self.read()?;
        let certificates = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>();
        match certificates {
            Ok(certificates) if !certificates.is_empty() => Ok(certificates),
            Ok(_) if holds(&pem, "PRIVATE KEY") => Err(self.unfit("holds a key; name a certificate here")),
            Ok(_) => {
                Err(self.unfit("holds no certificate; name one in PEM, which begins with -----BEGIN CERTIFICATE-----"))
            }
            Err(_) => Err(self.unfit("is damaged or cut off; copy it again")),
        }
    }

    /// The file's certificates as trusted CAs.
    ///
    /// # Errors
    /// As [`ConfiguredFile::certificates`], or if a certificate is corrupt.
    pub fn authorities(self) -> Result<RootCertStore, PemFileError> {
        let mut roots = RootCertStore::empty();
        for authority in self.certificates()? {
            roots.add(authority).map_err(|_| self.unfit("holds a damaged certificate; copy it again"))?;
        }
        Ok(roots)
    }
}

/// Loads a certificate with its intermediates and its private key. Names and expiry are not checked.
///
/// # Errors
/// Names the unusable file, or reports that the key does not match the certificate.
pub fn pair(certificate: ConfiguredFile<'_>, key: ConfiguredFile<'_>) -> Result<Arc<CertifiedKey>, PemFileError> {
    let (chain, pem) = (certificate.certificates()?, key.read()?);
    let Ok(private) = PrivateKeyDer::from_pem_slice(&pem) else {
        return Err(key.unfit(match () {
            () if holds(&pem, "ENCRYPTED") => {
                "is locked by a passphrase, which is not supported; remove it: openssl pkey -in KEY -out NEW"
            }
            () if holds(&pem, "BEGIN CERTIFICATE") => "holds a certificate; name its key here",
            () => "holds no private key; name one in PEM, which begins with -----BEGIN PRIVATE KEY-----",
        }));
    };
    match CertifiedKey::from_der(chain, private, &default_provider()) {
        Ok(pair) => Ok(Arc::new(pair)),
        Err(Error::InconsistentKeys(_)) => {
            Err(key.unfit("is the key of another certificate; name the two that were made together"))
        }
        Err(Error::InvalidCertificate(_)) => Err(certificate.unfit("is damaged; copy it again, or have it reissued")),
        Err(_) => {
            Err(key.unfit("is damaged or of an unsupported type; copy it again, or use an ECDSA, Ed25519 or RSA key"))
        }
    }
}

fn holds(pem: &[u8], word: &str) -> bool {
    pem.windows(word.len()).any(|part| part == word.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn named<'p>(key: &'static str, path: &'p Path) -> ConfiguredFile<'p> {
        ConfiguredFile { section: "sip.tls", key, path }
    }

    #[test]
    fn errors_name_key_file_and_fix() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).expect("written");
            path
        };
        let made = || rcgen::generate_simple_self_signed(["a".to_owned()]).expect("made");
        let (one, other) = (made(), made());
        let certificate = file("a.pem", &one.cert.pem());
        let half = file("half.pem", &(one.cert.pem() + &other.cert.pem()[..200]));
        let (key, foreign) =
            (file("a.key", &one.signing_key.serialize_pem()), file("b.key", &other.signing_key.serialize_pem()));
        let locked =
            file("c.key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----\n");
        let broken = file("d.pem", "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n");
        let (empty, missing) = (file("empty", ""), folder.path().join("missing"));
        let message = |certificate: &Path, key: &Path| {
            pair(named("cert", certificate), named("key", key))
                .err()
                .map_or_else(String::new, |error| error.to_string())
        };
        assert_eq!(message(&certificate, &key), "");
        for (certificate, key, begins, word) in [
            (&key, &certificate, "cert", "holds a key; name"),
            (&certificate, &certificate, "key", "holds a certificate; name"),
            (&certificate, &foreign, "key", "is the key of another certificate; name"),
            (&certificate, &locked, "key", "is locked by a passphrase"),
            (&certificate, &empty, "key", "holds no private key; name"),
            (&certificate, &missing, "key", "does not exist; correct"),
            (&empty, &key, "cert", "holds no certificate; name"),
            (&half, &key, "cert", "is damaged or cut off; copy"),
            (&broken, &key, "cert", "is damaged; copy"),
        ] {
            let blamed = if begins == "cert" { certificate } else { key };
            let begin = format!("[sip.tls] {begins}: {} {word}", blamed.display());
            let message = message(certificate, key);
            assert!(message.starts_with(&begin), "{message}");
        }
        let unreadable = named("client_ca", folder.path()).authorities().expect_err("a folder").to_string();
        assert!(unreadable.ends_with("is a directory; name the file"), "{unreadable}");
        assert_eq!(named("client_ca", &certificate).authorities().expect("one").len(), 1);
    }
}
