//! Why the switch cannot start or go on. What SIP can say is never an error here.

use std::path::PathBuf;

/// See the variants.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// SIP cannot be listened for.
    #[error(transparent)]
    Transport(#[from] transport::Error),
    /// The node's folder cannot be made or written.
    #[error("data_dir {}: {source}", path.display())]
    DataDir {
        /// The folder of node.toml.
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// Another process has the node's folder.
    #[error("data_dir {}: another node is running on it; stop that node or use another directory", path.display())]
    DataDirTaken {
        /// The folder of node.toml.
        path: PathBuf,
    },
    /// Call records cannot be kept.
    #[error(transparent)]
    Records(#[from] records::Error),
    /// The relay cannot start.
    #[error("media relay: {0}")]
    Relay(#[from] relay::Error),
    /// There is no certificate for the handshakes of encrypted audio.
    #[error(transparent)]
    Identity(#[from] dtls::Error),
    /// The tables cannot be opened.
    #[error("tables: {0}")]
    Tables(#[from] tables::Error),
    /// The other nodes cannot be joined.
    #[error("cluster: {0}")]
    Mesh(#[from] mesh::Error),
    /// An actor did not start.
    #[error("actor: {0}")]
    Spawn(#[from] ractor::SpawnErr),
    /// Anything the system refused.
    #[error("{0}")]
    Io(#[from] std::io::Error),
}
