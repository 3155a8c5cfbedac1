//! Transport startup errors.

use std::net::SocketAddr;

/// Transport startup errors.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A listener's address is in use or not local.
    #[error("cannot listen on {transport} {address}: {source}")]
    Listen {
        /// `udp`, `tcp` or `tls`.
        transport: &'static str,
        /// The address from node.toml.
        address: SocketAddr,
        /// The OS error.
        source: std::io::Error,
    },
    /// A file in `[sip.tls]` is unusable.
    #[error(transparent)]
    Certificate(#[from] net::certificates::PemFileError),
    /// An actor did not start.
    #[error("actor: {0}")]
    Spawn(#[from] ractor::SpawnErr),
}
