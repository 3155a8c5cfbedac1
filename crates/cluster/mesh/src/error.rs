//! Errors in sending messages and in joining the cluster.

use placement::NodeId;
use std::net::SocketAddr;
use std::path::PathBuf;

/// An error of the mesh.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The node is not a member that can be reached now.
    #[error("node {0} cannot be reached")]
    Unreachable(NodeId),
    /// The queue for that node is full, so the message was dropped.
    #[error("the send queue for node {0} is full")]
    Full(NodeId),
    /// The body exceeds the size limit of an inter-node message.
    #[error("an inter-node message of {found} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// The body's size in bytes.
        found: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// No response within the timeout. The request may have been processed.
    #[error("node {0} did not answer in time")]
    TimedOut(NodeId),
    /// The node rejected the request.
    #[error("node {0} refused the request")]
    Refused(NodeId),
    /// The gRPC address cannot be bound.
    #[error("cannot listen for other nodes on {address}: {why}")]
    Listen {
        /// The address from `[cluster] listen` in node.toml.
        address: SocketAddr,
        /// Another process uses the address, or the machine does not have it yet.
        taken: bool,
        /// The operating system's error.
        why: String,
    },
    /// This address is not loopback, which all addresses must be without TLS.
    #[error(
        "{0} is not loopback and [cluster.tls] is missing; make certificates with `tandem cluster certs` and name them there"
    )]
    Bare(String),
    /// A file in `[cluster.tls]` is unreadable or invalid.
    #[error(transparent)]
    Tls(#[from] net::certificates::PemFileError),
    /// The node's certificate has expired or is not yet valid by this machine's clock. Another file or a later attempt
    /// may work.
    #[error(transparent)]
    NotInDate(net::certificates::PemFileError),
    /// A certificate could not be generated or written.
    #[error("{path}: {what}")]
    Certificate {
        /// The file or directory.
        path: PathBuf,
        /// Why the certificate could not be generated or written.
        what: String,
    },
    /// The cluster permanently rejects this node.
    #[error("{by} refuses this node: {why}")]
    NotTaken {
        /// The address of the rejecting node.
        by: String,
        /// Why the cluster rejects this node.
        why: String,
    },
    /// The tables returned an error.
    #[error("tables: {0}")]
    Tables(String),
    /// The mesh is not running.
    #[error("the mesh (the connections between nodes) is not running")]
    Stopped,
}
