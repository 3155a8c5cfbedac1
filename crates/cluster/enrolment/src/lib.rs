//! How a new host comes to trust a cluster, and how a node keeps a valid certificate.
//!
//! A [`JoinToken`] pins the cluster's CA, and is exchanged for that CA's key. Every node holds the key, so that any
//! machine can be replaced and a [`NodeCertificate`] is renewed without a quorum.

mod authority;
mod node_certificate;
mod token;

pub use authority::{SigningCa, generate_key};
pub use node_certificate::NodeCertificate;
pub use token::JoinToken;

use std::path::{Path, PathBuf};

/// Why a token, a key or a certificate is unusable.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// A file is not a private key.
    #[error("{0} holds no private key that begins with -----BEGIN PRIVATE KEY-----; copy it again")]
    Key(PathBuf),
    /// The key belongs to none of the CA certificates.
    #[error("{0} is not the key of the cluster's CA; copy ca.pem and ca.key from another node")]
    ForeignKey(PathBuf),
    /// Generating a key or signing failed.
    #[error("cannot create a certificate: {0}")]
    Signing(#[from] rcgen::Error),
    /// A join token is malformed.
    #[error("this is not a complete join token; copy the whole line that `tandem cluster token` prints")]
    Token,
}

fn read(path: &Path) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(|source| Error::File { path: path.to_owned(), source })
}

fn read_key(path: &Path) -> Result<rcgen::KeyPair, Error> {
    rcgen::KeyPair::from_pem(&read(path)?).map_err(|_| Error::Key(path.to_owned()))
}
