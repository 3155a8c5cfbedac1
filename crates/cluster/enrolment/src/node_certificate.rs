//! Issues and renews a node's own certificate.

use crate::{Error, SigningCa, read_key};
use mesh::certs::CertificateSubject;
use primitives::clock::Wall;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use time::{Duration, OffsetDateTime};
use x509_parser::pem::parse_x509_pem;

/// A certificate is valid this long after and before it is issued, so that one from a wrong clock is still accepted.
const NODE_CERTIFICATE_VALIDITY: Duration = Duration::days(365);

/// The certificate that a node should have.
#[derive(Clone, Debug)]
pub struct NodeCertificate {
    /// Only `cert` is ever written.
    pub files: mesh::TlsFiles,
    /// The CA's private key.
    pub ca_key: PathBuf,
    /// The names and addresses to certify.
    pub subject: CertificateSubject,
}

impl NodeCertificate {
    /// Replaces the certificate if it is missing, half a year old, or for other names, another key or another CA.
    /// Returns whether it did. Blocks.
    ///
    /// # Errors
    /// A file is unusable. The certificate is then unchanged.
    pub fn renew(&self, now: Wall) -> Result<bool, Error> {
        let (authority, key) = (SigningCa::load(&self.files.ca, &self.ca_key)?, read_key(&self.files.key)?);
        let now = OffsetDateTime::UNIX_EPOCH + Duration::milliseconds(now.0.cast_signed());
        let mut parameters = mesh::certs::parameters(&self.subject, now, NODE_CERTIFICATE_VALIDITY.whole_days())?;
        parameters.not_before = now - NODE_CERTIFICATE_VALIDITY;
        let (fresh, path) = (authority.sign(&parameters, &key)?, &self.files.cert);
        if is_equivalent(&fs::read(path).unwrap_or_default(), fresh.der()) == Some(true) {
            return Ok(false);
        }
        replace(path, &fresh.pem()).map_err(|source| Error::File { path: path.clone(), source })?;
        Ok(true)
    }
}

/// `None` if the stored certificate is unreadable. The extensions hold the names and identify the CA's key.
fn is_equivalent(stored_pem: &[u8], fresh_der: &[u8]) -> Option<bool> {
    let (_, stored) = parse_x509_pem(stored_pem).ok()?;
    let (stored, (_, fresh)) = (stored.parse_x509().ok()?, x509_parser::parse_x509_certificate(fresh_der).ok()?);
    let age = fresh.validity().not_after.timestamp() - stored.validity().not_after.timestamp();
    let is_alike = stored.public_key().raw == fresh.public_key().raw && stored.extensions() == fresh.extensions();
    Some(is_alike && age.abs() < NODE_CERTIFICATE_VALIDITY.whole_seconds() / 2)
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    state_file::replace(path, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u64) -> Wall {
        Wall((20_000 + number) * 86_400_000)
    }

    fn issued(folder: &Path) -> NodeCertificate {
        let [ca, ca_key, key, cert] = ["ca.pem", "ca.key", "node.key", "data/node.pem"].map(|name| folder.join(name));
        let authority = SigningCa::generate().unwrap();
        fs::write(&ca, &authority.trusted).unwrap();
        fs::write(&ca_key, authority.key_pem()).unwrap();
        fs::write(&key, crate::generate_key().unwrap()).unwrap();
        let subject = CertificateSubject { name: "fra-1".to_owned(), hosts: vec!["192.0.2.11".to_owned()] };
        let certificate = NodeCertificate { files: mesh::TlsFiles { ca, cert, key }, ca_key, subject };
        assert!(certificate.renew(day(0)).unwrap());
        certificate
    }

    #[test]
    fn certificate_is_renewed_after_half_a_year_and_after_a_wrong_clock() {
        let folder = tempfile::tempdir().unwrap();
        let certificate = issued(folder.path());
        let renewed = [182, 183, 184, 5_000, 185].map(|number| certificate.renew(day(number)).unwrap());
        assert_eq!(renewed, [false, true, false, true, true]);
    }

    #[test]
    fn certificate_follows_the_address_the_key_and_the_ca() {
        let folder = tempfile::tempdir().unwrap();
        let mut certificate = issued(folder.path());
        certificate.subject.hosts = vec!["192.0.2.12".to_owned()];
        let (renew, files) = (|| certificate.renew(day(0)), &certificate.files);
        assert!(renew().unwrap());
        fs::write(&files.key, crate::generate_key().unwrap()).unwrap();
        assert!(renew().unwrap());
        let next = SigningCa::generate().unwrap();
        fs::write(&certificate.ca_key, next.key_pem()).unwrap();
        assert!(matches!(renew(), Err(Error::ForeignKey(_))));
        fs::write(&files.ca, fs::read_to_string(&files.ca).unwrap() + &next.trusted).unwrap();
        assert_eq!([renew().unwrap(), renew().unwrap()], [true, false]);
    }
}
