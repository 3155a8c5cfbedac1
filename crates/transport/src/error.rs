//! Why the edge cannot start.

use std::net::SocketAddr;

/// Transport startup errors.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A listener's address is taken or not ours.
    #[error("cannot listen on {transport} {address}: {source}")]
    Listen {
        /// `udp`, `tcp` or `tls`.
        transport: &'static str,
        /// The address of node.toml.
        address: SocketAddr,
        /// What the system said.
        source: std::io::Error,
    },
    /// A file of `[sip.tls]` is of no use.
    #[error(transparent)]
    Certificate(#[from] certificates::Unfit),
    /// An actor did not start.
    #[error("actor: {0}")]
    Spawn(#[from] ractor::SpawnErr),
}
