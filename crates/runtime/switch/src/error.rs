//! Errors that stop the switch from starting or running. Failures that SIP can express are never errors here.

use std::path::PathBuf;

/// A fatal error of the switch.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A SIP listener cannot be opened.
    #[error(transparent)]
    Transport(#[from] transport::Error),
    /// The data directory cannot be created or written.
    #[error("data_dir {}: {source}", path.display())]
    DataDir {
        /// The `data_dir` from node.toml.
        path: PathBuf,
        /// The operating system error.
        source: std::io::Error,
    },
    /// Another process has locked the data directory.
    #[error("data_dir {}: another node is running on it; stop that node or use another directory", path.display())]
    DataDirTaken {
        /// The `data_dir` from node.toml.
        path: PathBuf,
    },
    /// CDRs cannot be stored.
    #[error(transparent)]
    Records(#[from] cdr_log::Error),
    /// The relay cannot start.
    #[error("media relay: {0}")]
    Relay(#[from] relay::Error),
    /// The DTLS certificate could not be generated.
    #[error(transparent)]
    Identity(#[from] dtls::IdentityError),
    /// The tables cannot be opened.
    #[error("tables: {0}")]
    Tables(#[from] raft_store::TableStoreError),
    /// The cluster cannot be joined.
    #[error("cluster: {0}")]
    Mesh(#[from] mesh::Error),
    /// An actor did not start.
    #[error("actor: {0}")]
    Spawn(#[from] ractor::SpawnErr),
    /// Any other operating system error.
    #[error("{0}")]
    Io(#[from] std::io::Error),
}
