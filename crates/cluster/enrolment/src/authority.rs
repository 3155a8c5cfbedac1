//! The cluster's CA with its key.

use crate::{Error, read, read_key};
use rcgen::{Certificate, CertificateParams, Issuer, KeyPair};
use std::path::Path;
use x509_parser::pem::Pem;

/// A CA that can sign.
pub struct SigningCa {
    /// All trusted CA certificates as PEM. There are two while the CA is being replaced.
    pub trusted: String,
    /// The certificate of the CA that signs, as DER.
    pub certificate: Vec<u8>,
    key: KeyPair,
}

impl SigningCa {
    /// Creates a new CA.
    ///
    /// # Errors
    /// The system provides no randomness.
    pub fn generate() -> Result<Self, Error> {
        let key = KeyPair::generate()?;
        let certificate = mesh::certs::authority_parameters().self_signed(&key)?;
        Ok(Self { trusted: certificate.pem(), certificate: certificate.der().to_vec(), key })
    }

    /// Reads the trusted certificates, and the key of one of them.
    ///
    /// # Errors
    /// A file cannot be read, or the two do not belong together.
    pub fn load(certificates: &Path, key_file: &Path) -> Result<Self, Error> {
        let (trusted, key) = (read(certificates)?, read_key(key_file)?);
        let has_key = |pem: &Pem| {
            pem.parse_x509().is_ok_and(|ca| *ca.public_key().subject_public_key.data == *key.public_key_raw())
        };
        let own = Pem::iter_from_buffer(trusted.as_bytes()).map_while(Result::ok).find(has_key);
        let certificate = own.ok_or_else(|| Error::ForeignKey(key_file.to_owned()))?.contents;
        Ok(Self { trusted, certificate, key })
    }

    /// The private key as PEM.
    #[must_use]
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    pub(crate) fn sign(self, parameters: &CertificateParams, subject: &KeyPair) -> Result<Certificate, Error> {
        let issuer = Issuer::from_ca_cert_der(&self.certificate.into(), self.key)?;
        Ok(parameters.signed_by(subject, &issuer)?)
    }
}

/// A new private key for a node, as PEM.
///
/// # Errors
/// The system provides no randomness.
pub fn generate_key() -> Result<String, Error> {
    Ok(KeyPair::generate()?.serialize_pem())
}
